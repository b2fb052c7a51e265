/*
 * The write-ahead log of a dataset that the masters have forgotten or deleted. No volume opens it, but after a power cut it has
 * the only copy of small blobs, which may be orphans.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cache-node/write/orphans.h"
#include "cache-node/write/staging/private.h"
#include "common/base/fd.h"
#include "common/base/text.h"

static int stop_at_segment(UNUSED void *ctx, const char *name)
{
	return text_after(name, STAGING_LOG_PREFIX) != nullptr;
}

static int open_directory(const struct volumes *all, size_t place, uint64_t dataset)
{
	char path[32];

	(void)snprintf(path, sizeof path, "staging/%016" PRIx64, dataset);
	int fd = openat(volumes_place_fd(all, place), path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

bool write_log_is_left(struct volumes *all, uint64_t dataset, int64_t unsorted_since_ns)
{
	if (volumes_has_open(all, dataset))
		return false;
	for (size_t place = 0; place <= all->space->layout.other_count; place++) {
		CLEANUP(fd_close) int fd = open_directory(all, place, dataset);

		if (fd >= 0 && staging_each_name(fd, stop_at_segment, nullptr) == 1 &&
		    (!unsorted_since_ns || !restore_is_sorted(fd, dataset, unsorted_since_ns)))
			return true;
	}
	return false;
}

static int delete_segment(void *staging, const char *name)
{
	const struct staging *s = staging;
	int r = stop_at_segment(nullptr, name)
			? staging_delete(s->dir_fd, name, (struct deletion){.reason = DELETE_DISCARDED})
			: 0;

	return r == -ENOENT ? 0 : r;
}

/* The lock keeps a volume from opening meanwhile. */
static int visit_main_directory(struct volumes *all, uint64_t dataset,
				int (*visit)(void *staging, const char *name))
{
	struct staging s;

	LOCK_GUARD(&all->lock);
	int r = volumes_find(all, dataset) ? -EBUSY
					   : staging_open(&s, all->config.disk_fd, dataset, all->space);
	if (r)
		return r;
	r = staging_each_name(s.dir_fd, visit, &s);
	staging_close(&s);
	for (size_t place = 0; place <= all->space->layout.other_count; place++)
		staging_remove_if_empty(volumes_place_fd(all, place), dataset);
	return r;
}

int write_log_salvage(struct volumes *all, uint64_t dataset)
{
	return visit_main_directory(all, dataset, write_log_unpack_segment);
}

int write_log_discard(struct volumes *all, uint64_t dataset)
{
	return visit_main_directory(all, dataset, delete_segment);
}

int write_log_retire(struct volumes *all, uint64_t dataset)
{
	int r = write_log_salvage(all, dataset);

	for (size_t place = 0; !r && place <= all->space->layout.other_count; place++) {
		CLEANUP(fd_close) int fd = open_directory(all, place, dataset);

		if (fd >= 0 && syncfs(fd) != 0)
			r = -errno;
		else if (orphans_error_is_transient(fd))
			r = fd;
	}
	return r ? r : write_log_discard(all, dataset);
}
