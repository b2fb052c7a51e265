/*
 * The write-ahead log of a dataset that the masters have forgotten or deleted. No volume opens it, but after a power cut it has
 * the only copy of small blobs, which may be orphans.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cache-node/write/staging/private.h"
#include "common/base/fd.h"
#include "common/base/text.h"

static int stop_at_segment(UNUSED void *ctx, const char *name)
{
	return text_after(name, STAGING_LOG_PREFIX) != nullptr;
}

bool write_log_is_left(struct volumes *all, uint64_t dataset, int64_t unsorted_since_ns)
{
	char path[32];

	if (volumes_has_open(all, dataset))
		return false;
	(void)snprintf(path, sizeof path, "staging/%016" PRIx64, dataset);
	for (size_t place = 0; place <= all->space->layout.other_count; place++) {
		CLEANUP(fd_close)
		int fd = openat(volumes_place_fd(all, place), path,
				O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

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
			? staging_delete(s->dir_fd, name, (struct deletion){.reason = DELETE_CHECKPOINTED})
			: 0;

	return r == -ENOENT ? 0 : r;
}

static int delete_segments(struct staging *s)
{
	for (size_t place = 0; place <= s->other_count; place++)
		if (s->place_bytes[place] && syncfs(staging_place_fd(s, place)) != 0)
			return -errno;
	return staging_each_name(s->dir_fd, delete_segment, s);
}

int write_log_salvage(struct volumes *all, uint64_t dataset, bool deletes)
{
	struct staging s;
	int r = staging_open(&s, all->config.disk_fd, dataset, all->space);

	if (r)
		return r;
	r = staging_each_name(s.dir_fd, write_log_unpack_segment, &s);
	if (!r && deletes)
		r = delete_segments(&s);
	staging_close(&s);
	for (size_t place = 0; place <= all->space->layout.other_count; place++)
		staging_remove_if_empty(volumes_place_fd(all, place), dataset);
	return r;
}
