/*
 * Reads a cached file of a model into memory ahead of the program that has mapped it. Page faults read little at a time.
 *
 * The file is passed through, so no read is seen. Its pages in memory show instead when a program goes on from the header to the
 * tensors.
 */
#include <sys/mman.h>

#include "cache-node/cache/table/weights.h"
#include "cache-node/datasets/prefetch/prefetch.h"
#include "cache-node/storage/residency.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"

static constexpr uint32_t START_SHARE = RESIDENCY_ALL / 16; /* of the file, that a program has brought in */
static constexpr uint64_t STEP_BYTES = UINT64_C(32) << 20;
static constexpr int64_t POLL_MIN_NS = 5 * NS_PER_MS;
static constexpr int64_t POLL_MAX_NS = 100 * NS_PER_MS;
static constexpr int64_t WATCH_NS =
	600 * NS_PER_S; /* a loader may open all shards long before it reads the last */

struct model_warm {
	struct task task;
	struct node_dataset *dataset; /* a reference, as is the object */
	struct cache_object *object;
	uint64_t size;
	int64_t began_ns;
	uint32_t start_at; /* the share in memory from which on the rest is read; 0 before the first look */
	bool is_reading;
	uint64_t offset;
};

static bool is_wanted(const struct model_warm *w)
{
	LOCK_GUARD(&w->dataset->lock);
	return warming_is_allowed(w->dataset) && weights_is_open(w->object);
}

static int64_t watch(struct model_warm *w, int fd)
{
	int64_t now_ns = clock_mono_ns(), age_ns = now_ns - w->began_ns;
	uint32_t share;

	if (residency_of(fd, w->size, residency_has_cachestat(), &share) != 0 || age_ns > WATCH_NS)
		return TASK_DONE;
	if (!w->start_at)
		w->start_at = share + START_SHARE +
			      (uint32_t)(weights_header_bytes(w->object) * RESIDENCY_ALL / w->size);
	if (w->start_at >= RESIDENCY_ALL)
		return TASK_DONE;
	if (share < w->start_at)
		return now_ns + MIN(MAX(age_ns / 64, POLL_MIN_NS), POLL_MAX_NS);
	w->is_reading = true;
	return w->size <= meminfo_left(true) / 4 ? TASK_NOW : TASK_DONE;
}

/* Through a map the kernel reads into huge pages, and copies nothing. A disk error fails the call, and raises no signal. */
static int64_t read_on(struct model_warm *w, int fd)
{
	size_t length = (size_t)MIN(STEP_BYTES, w->size - w->offset);
	void *map = mmap(NULL, length, PROT_READ, MAP_SHARED, fd, (off_t)w->offset);

	if (map == MAP_FAILED)
		return TASK_DONE;
	(void)madvise(map, length, MADV_HUGEPAGE); /* small pages serve too */
	bool is_read = madvise(map, length, MADV_POPULATE_READ) == 0;
	(void)munmap(map, length);
	w->offset += length;
	return is_read && w->offset < w->size ? TASK_NOW : TASK_DONE;
}

/* The file is opened for each run, so that an eviction frees its space at once. */
static int64_t run(void *ctx)
{
	struct model_warm *w = ctx;
	CLEANUP(fd_close) int fd = is_wanted(w) ? cache_object_file(w->object) : -1;

	return fd < 0 ? TASK_DONE : w->is_reading ? read_on(w, fd) : watch(w, fd);
}

static void model_warm_free(void *ctx)
{
	struct model_warm *w = ctx;

	weights_end_warming(w->object);
	(void)cache_put(w->object);
	(void)datasets_unref(w->dataset);
	(void)mem_free(w);
}

void model_warm_start(struct node_dataset *d, struct cache_object *o)
{
	struct model_warm *w = mem_calloc(1, sizeof *w);

	if (!w || !weights_begin_warming(o)) {
		(void)mem_free(w);
		(void)datasets_unref(d);
		return;
	}
	w->dataset = d;
	w->object = cache_ref(o);
	w->size = prefetcher_size_of(o);
	w->began_ns = clock_mono_ns();
	const struct task_config config = {
		.name = "model-warm", .subject = d->name, .run = run, .finish = model_warm_free, .ctx = w};
	if (task_start(&w->task, &config, TASK_NOW) != 0)
		model_warm_free(w);
}
