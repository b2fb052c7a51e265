#include "cache-node/cache/table/weights.h"

#include <stdlib.h>
#include <string.h>

#include "cache-node/cache/table/coverage.h"
#include "cache-node/cache/table/object.h"
#include "cache-node/cache/table/shuffled_rows.h"
#include "cache-node/cache/table/weights_name.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

/* A read of a header fetches the first; the kernel's read-ahead for a mapping of it fetches the second. */
static constexpr uint64_t HEADER_READ_BYTES = UINT64_C(256) << 10;
static constexpr uint64_t HEADER_MAPPED_BYTES = UINT64_C(2) << 20;

/* Guarded by object.lock. The counters are those of struct weights_state. */
struct weights {
	struct weights_name name;
	bool is_recognized;
	bool is_warming;
	struct coverage *coverage; /* of any other file, from the first jump on */
	uint64_t unproven_bytes;   /* read while its coverage had gaps */
	uint64_t read_bytes, reported_bytes, offset, header_end;
	uint32_t waits;
	bool has_missed; /* since the last report */
	int64_t muted_until_ns;
	char path[];
};

void weights_watch(struct cache_object *o, const char *path)
{
	if (o->size < WEIGHTS_FILE_BYTES_MIN || shuffled_rows_is_columnar(path))
		return;
	LOCK_GUARD(&o->lock);
	if (o->weights || !(o->weights = mem_calloc(1, sizeof *o->weights + strlen(path) + 1)))
		return;
	o->weights->is_recognized = weights_name_parse(path, &o->weights->name);
	memcpy(o->weights->path, path, strlen(path) + 1);
}

void weights_free(struct weights *w)
{
	if (w)
		(void)mem_free(w->coverage);
	(void)mem_free(w);
}

void weights_note_start(struct cache_object *o, const uint8_t *start, size_t length)
{
	if (o->size < WEIGHTS_FILE_BYTES_MIN)
		return;
	LOCK_GUARD(&o->lock);
	if (o->weights && !o->weights->is_recognized)
		o->weights->is_recognized = weights_name_sniff(start, length, &o->weights->name);
}

struct weights_state weights_state_of(struct cache_object *o)
{
	LOCK_GUARD(&o->lock);
	struct weights_state s = {.file = {.id = o->id,
					   .size = o->size,
					   .key = o->key,
					   .validator = o->validator,
					   .dataset = o->dataset,
					   .route = o->route},
				  .is_streamed = o->streamed};

	if (o->weights) {
		s.path = o->weights->path;
		s.read_bytes = o->weights->read_bytes;
		s.is_recognized = o->weights->is_recognized;
		s.reported_bytes = o->weights->reported_bytes;
		s.offset = o->weights->offset;
		s.header_end = o->weights->header_end;
		s.waits = o->weights->waits;
	}
	return s;
}

void weights_mute(struct cache_object *o, int64_t until_ns)
{
	LOCK_GUARD(&o->lock);
	if (o->weights)
		o->weights->muted_until_ns = until_ns;
}

/* How many bytes this read adds to what counts as the loading of tensors. */
static uint64_t count_loaded(struct cache_object *o, const struct cache_read *r)
{
	struct weights *w = o->weights;

	if (w->is_recognized)
		return r->offset < w->name.header_bytes || r->offset >= o->size - w->name.footer_bytes
			       ? 0
			       : r->length;
	bool is_jump = o->plan && !object_is_sealed(o) && plan_is_random(o->plan, r->offset, r->stream);
	if (is_jump && !w->coverage)
		w->coverage = coverage_new(o->size);
	if (!w->coverage)
		return 0;
	coverage_note(w->coverage, r->offset, r->length, is_jump);
	uint64_t bytes = w->unproven_bytes + r->length;
	w->unproven_bytes = coverage_fills_gaps(w->coverage) ? 0 : bytes;
	return bytes - w->unproven_bytes;
}

bool weights_note_read(struct cache_object *o, const struct cache_read *r, bool hit)
{
	struct weights *w = o->weights;
	uint64_t bytes = w && !r->until ? count_loaded(o, r) : 0;

	if (!bytes)
		return false;
	uint64_t before = w->read_bytes;
	w->read_bytes += bytes;
	w->offset = r->offset;
	w->has_missed |= !hit;
	if (before / WEIGHTS_START_BYTES == w->read_bytes / WEIGHTS_START_BYTES || !w->has_missed)
		return false;
	w->has_missed = false;
	w->reported_bytes = bytes;
	return !o->bypass && !object_is_sealed(o) && clock_mono_ns() >= w->muted_until_ns;
}

bool weights_note_header(struct cache_object *o, const struct cache_read *r)
{
	struct weights *w = o->weights;
	uint64_t end = r->offset + r->length <= HEADER_READ_BYTES ? HEADER_READ_BYTES : HEADER_MAPPED_BYTES;

	if (!w || w->name.shards < 2 || r->offset >= HEADER_MAPPED_BYTES || w->header_end >= end ||
	    strtoul(w->path + w->name.number_at, nullptr, 10) % WEIGHTS_HEADERS_AHEAD != 1)
		return false;
	w->header_end = end;
	return !o->bypass && !object_is_sealed(o);
}

bool weights_note_wait(struct cache_object *o)
{
	if (!o->weights || !o->weights->is_recognized)
		return false;
	o->weights->waits++;
	return true;
}

void weights_note_passthrough(struct cache_object *o)
{
	if (o->size < WEIGHTS_FILE_BYTES_MIN)
		return;
	LOCK_GUARD(&o->lock);
	if (o->weights)
		o->weights->read_bytes += o->size;
}

bool weights_begin_warming(struct cache_object *o)
{
	LOCK_GUARD(&o->lock);
	if (!o->weights || o->weights->is_warming)
		return false;
	o->weights->is_warming = true;
	return true;
}

void weights_end_warming(struct cache_object *o)
{
	LOCK_GUARD(&o->lock);
	o->weights->is_warming = false;
}

bool weights_is_open(const struct cache_object *o)
{
	return atomic_load(&o->openers) > 0;
}

uint64_t weights_header_bytes(struct cache_object *o)
{
	if (o->size < WEIGHTS_FILE_BYTES_MIN)
		return 0;
	LOCK_GUARD(&o->lock);
	return o->weights ? o->weights->name.header_bytes : 0;
}
