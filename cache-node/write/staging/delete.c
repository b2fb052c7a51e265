#include "cache-node/write/staging/delete.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "cache-node/write/staging/blobs.h"
#include "common/base/fd.h"
#include "common/base/text.h"
#include "common/dataset/dataset.h"

#define SORTED_MARKER "complete"

static _Atomic uint64_t counts[DELETION_REASONS];

/* Opens or makes the directory for the orphans of one restore, on the disk of the staging directory @dir_fd. */
static int open_orphans(int dir_fd, uint64_t dataset, int64_t restored_ns)
{
	char path[64];

	(void)mkdirat(dir_fd, "../../" STAGING_ORPHANS, 0700); /* the open below reports a failure */
	(void)snprintf(path, sizeof path, "../../" STAGING_ORPHANS "/%016" PRIx64 "-%" PRIx64, dataset,
		       (uint64_t)restored_ns);
	(void)mkdirat(dir_fd, path, 0700);
	int fd = openat(dir_fd, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return fd < 0 ? -errno : fd;
}

bool restore_is_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns)
{
	CLEANUP(fd_close) int fd = open_orphans(dir_fd, dataset, restored_ns);

	return fd >= 0 && faccessat(fd, SORTED_MARKER, F_OK, 0) == 0;
}

int restore_mark_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns)
{
	CLEANUP(fd_close) int dir = open_orphans(dir_fd, dataset, restored_ns);
	CLEANUP(fd_close)
	int fd = dir < 0 ? -1 : openat(dir, SORTED_MARKER, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	return fd >= 0 ? 0 : dir < 0 ? dir : -errno;
}

/* Syncs a directory of orphans, and the two above it, which may be new as well. */
static int sync_orphans(int orphans_fd)
{
	static const char *const levels[] = {".", "..", "../.."};

	for (size_t i = 0; i < LENGTH(levels); i++) {
		CLEANUP(fd_close) int fd = openat(orphans_fd, levels[i], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		if (fd < 0 || fsync(fd) != 0)
			return -errno;
	}
	return 0;
}

/* If this fails, the orphans cannot be selected by the name of their dataset. */
static void copy_label(int dir_fd, int orphans_fd)
{
	char label[DATASET_FULL_MAX];
	ssize_t len = fgetxattr(dir_fd, STAGING_NAME_XATTR, label, sizeof label);

	if (len > 0)
		(void)fsetxattr(orphans_fd, STAGING_NAME_XATTR, label, (size_t)len, XATTR_CREATE);
}

static int keep_if_in_doubt(int dir_fd, const char *name, const struct deletion *why)
{
	struct blob_id id;

	if (!why->dataset)
		return -EPERM;
	if (!why->restored_ns || !blob_parse_name(name, &id) ||
	    restore_is_sorted(dir_fd, why->dataset, why->restored_ns))
		return 0;
	CLEANUP(fd_close) int fd = open_orphans(dir_fd, why->dataset, why->restored_ns);

	if (fd < 0)
		return fd;
	copy_label(dir_fd, fd);
	return linkat(dir_fd, name, fd, name, 0) != 0 && errno != EEXIST ? -errno : sync_orphans(fd);
}

static int check_evidence(int dir_fd, const char *name, const struct deletion *why)
{
	struct blob_id id;

	switch (why->reason) {
	case DELETE_JOURNAL:
		return blob_parse_name(name, &id) ? -EPERM : 0;
	case DELETE_CHECKPOINTED:
		return text_after(name, STAGING_LOG_PREFIX) ? 0 : -EPERM;
	case DELETE_MOVED:
		return staging_is_same_place(dir_fd, why->copy_fd) ||
				       faccessat(why->copy_fd, name, F_OK, 0) != 0
			       ? -EPERM
			       : 0;
	case DELETE_FORWARDED:
		return why->other_copies ? 0 : -EPERM;
	case DELETE_UNREFERENCED:
	case DELETE_DATASET:
		return keep_if_in_doubt(dir_fd, name, why);
	default:
		return 0;
	}
}

int staging_delete(int dir_fd, const char *name, struct deletion why)
{
	int r = check_evidence(dir_fd, name, &why);

	if (r || unlinkat(dir_fd, name, 0) != 0)
		return r ? r : -errno;
	counts[why.reason]++;
	return 0;
}

void volumes_count_deletions(volumes_count_fn *visit, void *ctx)
{
	static const char *const names[DELETION_REASONS] = {"unacknowledged", "journal",         "moved",
							    "unreferenced",   "dataset_deleted", "discarded",
							    "forwarded",      "checkpointed"};

	for (size_t i = 0; i < DELETION_REASONS; i++)
		visit(ctx, names[i], counts[i]);
}
