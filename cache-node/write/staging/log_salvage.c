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

struct sweep {
	struct staging staging;
	struct proof proof;
};

static int delete_segment(void *sweep, const char *name)
{
	const struct sweep *s = sweep;
	int r = stop_at_segment(nullptr, name) ? staging_delete(s->staging.dir_fd, name, s->proof) : 0;

	return r == -ENOENT ? 0 : r;
}

static int unpack(struct sweep *s)
{
	return staging_each_name(s->staging.dir_fd, write_log_unpack_segment, &s->staging);
}

static int discard(struct sweep *s)
{
	s->proof = proof_of_discard();
	return staging_each_name(s->staging.dir_fd, delete_segment, s);
}

static int sync_places(const struct staging *s)
{
	for (size_t place = 0; place <= s->other_count; place++)
		if (staging_place_fd(s, place) >= 0 && syncfs(staging_place_fd(s, place)) != 0)
			return -errno;
	return 0;
}

static int retire(struct sweep *s)
{
	int written = unpack(s), synced = written ? 0 : sync_places(&s->staging);

	s->proof = proof_of_checkpoint(written, synced);
	int r = staging_each_name(s->staging.dir_fd, delete_segment, s);

	return written ? written : synced ? synced : r;
}

/* Keeps the dataset's volume from opening until the next call, which has the @dataset 0. False if it is open. */
static bool set_salvaging(struct volumes *all, uint64_t dataset)
{
	LOCK_GUARD(&all->lock);
	bool is_free = !dataset || !volumes_find(all, dataset);

	all->salvaging = is_free ? dataset : 0;
	(void)pthread_cond_broadcast(&all->closed);
	return is_free;
}

static int work_on_log(struct volumes *all, uint64_t dataset, int (*work)(struct sweep *s))
{
	struct sweep s = {};

	LOCK_GUARD(&all->salvage_lock);
	if (!set_salvaging(all, dataset))
		return -EBUSY;
	int r = staging_open(&s.staging, all->config.disk_fd, dataset, all->space);

	if (!r) {
		r = work(&s);
		staging_close(&s.staging);
	}
	for (size_t place = 0; place <= all->space->layout.other_count; place++)
		staging_remove_if_empty(volumes_place_fd(all, place), dataset);
	(void)set_salvaging(all, 0);
	return r;
}

int write_log_salvage(struct volumes *all, uint64_t dataset)
{
	return work_on_log(all, dataset, unpack);
}

int write_log_discard(struct volumes *all, uint64_t dataset)
{
	return work_on_log(all, dataset, discard);
}

int write_log_retire(struct volumes *all, uint64_t dataset)
{
	return work_on_log(all, dataset, retire);
}
