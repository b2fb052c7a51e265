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
#include "cache-node/write/staging/disks.h"
#include "common/base/fd.h"
#include "common/base/text.h"
#include "common/dataset/dataset.h"
#include "common/namespace/paths.h"

#define SORTED_MARKER "complete"

enum reason {
	DELETE_UNACKNOWLEDGED,
	DELETE_JOURNAL,
	DELETE_MOVED,
	DELETE_UNREFERENCED,
	DELETE_DATASET,
	DELETE_DISCARDED,
	DELETE_FORWARDED,
	DELETE_CHECKPOINTED,
	REASONS
};

struct proof_kind {
	enum reason reason;
	/* 0 if the file may go now. NULL: making the proof was the check. */
	int (*check)(int dir_fd, const char *name, const struct proof *p);
};

static _Atomic uint64_t counts[REASONS];

static bool is_segment(const char *name)
{
	return text_after(name, STAGING_LOG_PREFIX) != nullptr;
}

static bool is_blob(const char *name)
{
	return blob_parse_name(name, &(struct blob_id){});
}

static int unlink_for(int dir_fd, const char *name, enum reason reason)
{
	if (unlinkat(dir_fd, name, 0) != 0)
		return -errno;
	counts[reason]++;
	return 0;
}

/* ---- orphans ---- */

struct orphans_path {
	char text[80];
};

/* From a staging directory to the orphans of one time on its disk, or to the file @name among them. */
static struct orphans_path orphans_path(uint64_t dataset, int64_t time_ns, const char *name)
{
	struct orphans_path p;

	(void)snprintf(p.text, sizeof p.text, "../../" STAGING_ORPHANS "/%016" PRIx64 "-%" PRIx64 "%s",
		       dataset, (uint64_t)time_ns, name);
	return p;
}

/* Opens or makes that directory. */
static int open_orphans(int dir_fd, uint64_t dataset, int64_t time_ns)
{
	const struct orphans_path path = orphans_path(dataset, time_ns, "");

	if ((mkdirat(dir_fd, "../../" STAGING_ORPHANS, 0700) != 0 && errno != EEXIST) ||
	    (mkdirat(dir_fd, path.text, 0700) != 0 && errno != EEXIST))
		return -errno;
	int fd = openat(dir_fd, path.text, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return fd < 0 ? -errno : fd;
}

bool restore_is_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns)
{
	return faccessat(dir_fd, orphans_path(dataset, restored_ns, "/" SORTED_MARKER).text, F_OK, 0) == 0;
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

/* ---- checks ---- */

static int check_copy(int dir_fd, const char *name, const struct proof *p)
{
	CLEANUP(fd_close) int fd = openat(p->copy_fd, name, O_RDONLY | O_CLOEXEC);
	struct stat original, copy;

	if (fd < 0)
		return errno == ENOENT ? -EPERM : -errno;
	if (fstatat(dir_fd, name, &original, 0) != 0 || fstat(fd, &copy) != 0)
		return -errno;
	if (staging_is_same_place(dir_fd, p->copy_fd) || copy.st_size < original.st_size)
		return -EPERM;
	return fdatasync(fd) != 0 || fsync(p->copy_fd) != 0 ? -errno : 0;
}

static bool is_intact(int dir_fd, const char *name, const struct stat *st)
{
	struct blob_id id;

	return blob_parse_name(name, &id) && st->st_size >= BLOB_DATA_OFFSET &&
	       blob_is_present(&(struct staging){.dir_fd = dir_fd}, id,
			       (uint32_t)(st->st_size - BLOB_DATA_OFFSET), true);
}

/* An orphan of that name may be the fragment that a failed write from the log has left. It gives way to an intact blob. */
static int remove_fragment(int dir_fd, int orphans_fd, const char *name)
{
	struct stat own, orphan;

	if (fstatat(orphans_fd, name, &orphan, 0) != 0)
		return errno == ENOENT ? 0 : -errno;
	if (fstatat(dir_fd, name, &own, 0) != 0)
		return -errno;
	if (own.st_ino == orphan.st_ino || is_intact(orphans_fd, name, &orphan))
		return 0;
	if (!is_intact(dir_fd, name, &own))
		return -EPERM;
	return fsync(dir_fd) != 0 ? -errno : unlink_for(orphans_fd, name, DELETE_MOVED);
}

/* Its content may be durable only in a log so far. */
static int link_as_orphan(int dir_fd, const char *name, const struct proof *p)
{
	CLEANUP(fd_close) int blob = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);

	if (blob < 0 || fdatasync(blob) != 0)
		return -errno;
	CLEANUP(fd_close) int fd = open_orphans(dir_fd, p->dataset, p->restored_ns);

	if (fd < 0)
		return fd;
	copy_label(dir_fd, fd);
	int r = remove_fragment(dir_fd, fd, name);

	if (r)
		return r;
	if (linkat(dir_fd, name, fd, name, 0) != 0 && errno != EEXIST)
		return errno == ENOENT ? -EIO : -errno; /* which must not pass for a blob that is gone */
	return sync_orphans(fd);
}

static int keep_if_forgotten(int dir_fd, const char *name, const struct proof *p)
{
	if (!p->restored_ns || restore_is_sorted(dir_fd, p->dataset, p->restored_ns))
		return 0;
	return is_segment(name) ? -EPERM : is_blob(name) ? link_as_orphan(dir_fd, name, p) : 0;
}

static int check_is_segment(UNUSED int dir_fd, const char *name, UNUSED const struct proof *p)
{
	return is_segment(name) ? 0 : -EPERM;
}

/* ---- proofs ---- */

struct proof proof_of_draft(void)
{
	static const struct proof_kind kind = {DELETE_UNACKNOWLEDGED, nullptr};

	return (struct proof){.kind = &kind};
}

struct proof proof_of_copy(int copy_fd)
{
	static const struct proof_kind kind = {DELETE_MOVED, check_copy};

	return (struct proof){.kind = &kind, .copy_fd = copy_fd};
}

struct proof proof_of_holders(char *const *holders, size_t count, const char *own_node)
{
	static const struct proof_kind kind = {DELETE_FORWARDED, nullptr};

	return (struct proof){.kind = count && !names_contain(holders, count, own_node) ? &kind : nullptr};
}

struct proof proof_of_release(uint64_t dataset, const NsBlob *record, int64_t restored_ns)
{
	static const struct proof_kind kind = {DELETE_UNREFERENCED, keep_if_forgotten};

	return (struct proof){.kind = dataset && (!record || record->spill) ? &kind : nullptr,
			      .dataset = dataset,
			      .restored_ns = restored_ns};
}

struct proof proof_of_deleted_dataset(uint64_t dataset, int64_t restored_ns)
{
	static const struct proof_kind kind = {DELETE_DATASET, keep_if_forgotten};

	return (struct proof){
		.kind = dataset ? &kind : nullptr, .dataset = dataset, .restored_ns = restored_ns};
}

struct proof proof_of_checkpoint(int written, int synced)
{
	static const struct proof_kind kind = {DELETE_CHECKPOINTED, check_is_segment};

	return (struct proof){.kind = !written && !synced ? &kind : nullptr};
}

struct proof proof_of_discard(void)
{
	static const struct proof_kind kind = {DELETE_DISCARDED, nullptr};

	return (struct proof){.kind = &kind};
}

struct proof proof_of_orphan(uint64_t dataset, int64_t time_ns)
{
	static const struct proof_kind kind = {DELETE_MOVED, link_as_orphan};

	return (struct proof){.kind = &kind, .dataset = dataset, .restored_ns = time_ns};
}

/* ---- the gate ---- */

int staging_delete(int dir_fd, const char *name, struct proof proof)
{
	int r = !proof.kind ? -EPERM : proof.kind->check ? proof.kind->check(dir_fd, name, &proof) : 0;

	return r ? r : unlink_for(dir_fd, name, proof.kind->reason);
}

int staging_delete_record(int dir_fd, const char *name)
{
	return is_blob(name) || is_segment(name) ? -EPERM : unlink_for(dir_fd, name, DELETE_JOURNAL);
}

void volumes_count_deletions(volumes_count_fn *visit, void *ctx)
{
	static const char *const names[REASONS] = {"unacknowledged", "journal",         "moved",
						   "unreferenced",   "dataset_deleted", "discarded",
						   "forwarded",      "checkpointed"};

	for (size_t i = 0; i < REASONS; i++)
		visit(ctx, names[i], counts[i]);
}
