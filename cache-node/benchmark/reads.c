/*
 * Cold and warm reads through the cache, as a mount makes them, without the kernel's part.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/benchmark/internal.h"
#include "common/base/fd.h"

#define READ_BYTES         (UINT64_C(1) << 20)
#define LARGE_FILE_READERS 8u
#define SMALL_FILE_READERS 64u

enum pass {
	PASS_UNCACHED, /* from the store, whatever is cached, and nothing is kept */
	PASS_FILL,     /* as a first read */
	PASS_WARM
};

static int open_sample(const struct benchmark *b, const struct sample *s, enum pass pass,
		       struct cache_object **ret, struct err *err)
{
	struct cache_object_spec spec = s->spec;

	if (pass == PASS_FILL || (pass == PASS_WARM && s->is_filled))
		return node_dataset_object(b->config->dataset, s->config,
					   &(struct manifest_found){.e = s->entry}, ret, err);
	spec.inspects = pass == PASS_WARM;
	if (pass == PASS_UNCACHED) { /* another id, so that other readers of the file are not affected */
		spec.id = hash256_of(s->spec.id.bytes, sizeof s->spec.id.bytes);
		spec.route = (struct cache_route){0};
		spec.keep = CACHE_KEEP_NEVER;
	}
	return cache_get(b->config->cache, &spec, ret);
}

static void read_done(struct cache_read *read, int status, const struct iovec *iov, int count,
		      const struct err *err)
{
	(void)iov;
	(void)count;
	completion_finish(read->ctx, status, err);
}

static int read_range(const struct meter *m, struct cache_object *o, struct cache_read *read, struct err *err)
{
	struct completion completion;

	completion_init(&completion, err);
	read->done = read_done;
	read->ctx = &completion;
	cache_read_start(o, read);
	if (!completion_wait(&completion, m))
		cache_read_cancel(read);
	(void)completion_wait(&completion, NULL);
	read->ctx = NULL;
	return completion_done(&completion);
}

static int read_file(struct meter *m, uint8_t *buffer, struct err *err)
{
	enum pass pass = *(const enum pass *)m->ctx;
	uint64_t i = atomic_fetch_add(&m->next, 1), at = 0;
	CLEANUP(cache_put) struct cache_object *o = NULL;

	if (i >= m->benchmark->sample_count)
		return 0;
	struct sample *s = &m->benchmark->samples[i];
	uint64_t end = pass == PASS_WARM ? s->cached : s->length;
	int r = end ? open_sample(m->benchmark, s, pass, &o, err) : 0;
	if (r || !o)
		return r ? r : 1;
	cache_hold(o);
	cache_count_as_benchmark(o, true);
	CLEANUP(fd_close) int fd = pass == PASS_WARM ? cache_object_file(o) : -1;
	while (!r && at < end && !atomic_load(&m->over)) {
		struct cache_read read = {.offset = at,
					  .length = (uint32_t)MIN(READ_BYTES, end - at),
					  .stream = (uintptr_t)s,
					  .until = end < s->spec.size ? end : 0,
					  .prefetch = true};
		r = fd >= 0 ? fd_pread_full(fd, buffer, read.length, at) : read_range(m, o, &read, err);
		at += r ? 0 : read.length;
		(void)atomic_fetch_add(&m->bytes, r ? 0 : read.length);
		(void)atomic_fetch_add(&m->transfers, r == 0);
	}
	cache_count_as_benchmark(o, false);
	cache_close(o);
	if (pass == PASS_FILL) {
		s->cached = at;
		s->is_filled = true;
	}
	return r ? r : 1;
}

static void run_pass(struct benchmark *b, enum pass pass)
{
	char uncached[] = "without caching", fill[] = "into the cache", warm[] = "from the cache";
	struct meter m = meter_of(b,
				  pass == PASS_WARM ? LARDER__V1__BENCH_STEP__KIND__WARM_READ
						    : LARDER__V1__BENCH_STEP__KIND__COLD_READ,
				  pass == PASS_WARM   ? warm
				  : pass == PASS_FILL ? fill
						      : uncached);
	uint64_t bytes = 0;

	for (const struct sample *s = b->samples; s < b->samples + b->sample_count; s++) {
		uint64_t length = pass == PASS_WARM ? s->cached : s->length;
		m.step.files += length > 0;
		bytes += length;
	}
	if (!m.step.files) {
		meter_skip(
			&m,
			b->samples->is_filled
				? "the cold read has cached nothing"
				: "this node has none of these files in full, and caching them could evict others");
		return;
	}
	m.step.parallel = (uint32_t)MIN(
		bytes / m.step.files < READ_BYTES ? SMALL_FILE_READERS : LARGE_FILE_READERS, m.step.files);
	m.transfer = read_file;
	m.buffer_bytes = READ_BYTES;
	m.ctx = &pass;
	(void)meter_run(&m);
}

/* Sets s->cached. True if this node has any of the file. */
static bool look_at_cache(const struct benchmark *b, struct sample *s)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;

	if (open_sample(b, s, PASS_WARM, &o, NULL) != 0)
		return true;
	s->cached = cache_has_range(o, 0, s->length) ? s->length : 0;
	return cache_file_usage(o).bytes > 0;
}

void measure_reads(struct benchmark *b, bool has_room)
{
	bool is_any_cached = false;

	for (size_t i = 0; i < b->sample_count; i++)
		is_any_cached |= look_at_cache(b, &b->samples[i]);
	run_pass(b, has_room && !is_any_cached ? PASS_FILL : PASS_UNCACHED);
	run_pass(b, PASS_WARM);
}
