/*
 * Small objects on their way to a pack (cache/pack.h): their writer takes what is queued behind the first as one batch, so that a
 * busy disk gets larger ones, and so does a steady stream. What cannot go there, for want of room or of a file system that can
 * punch holes, gets files of its own.
 */
#include <errno.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/fetch.h"
#include "cache-node/storage/pack_cells.h"
#include "common/base/clock.h"
#include "common/base/list.h"

/* Between two batches that are not full. A write costs several times what a record in it does, and so does waking the writer
 * for each: it sleeps meanwhile, and is not woken. Readers do not wait for it, they are answered from the segments.
 * A job does, with a few objects at a time, so nothing of a job is held back. */
#define GATHER_NS (4 * NS_PER_MS)

static struct writer *writer_of(struct packing *p)
{
	return LIST_ENTRY(p, struct writer, packing);
}

/* What became of the record of one; without it, it is tried alone. */
static void packed(struct packing *p, struct segment *s, const struct pack_record *record, int result)
{
	struct cache_object *o = s->object;
	if (result) {
		tier_give(p->tier, s->spec.share, body_record_bytes(&s->spec));
		segment_write_alone(s);
		return;
	}
	s->spec.place = record->place;
	int r = object_take_record(o, p->tier, &s->spec, record->head, s->generation, &s->body);
	s->sealed = r == 0;
	segment_end(s, r);
}

static int append(struct packing *p, struct segment *const *segments, struct pack_record *records, int count,
		  uint8_t *heads)
{
	CHECK(count > 0);
	for (int i = 0; i < count; i++) {
		records[i].head = heads + (size_t)i * PACK_BLOCK;
		(void)body_encode_packed(p->tier, &segments[i]->spec, segments[i]->crcs[0], records[i].head);
	}
	/* Not before readers are about to wait for buffers: until then the copies would take the processors from them. */
	bool buffered = disk_is_behind(writer_of(p)->disk, 3);
	return pack_append(p->tier, &p->ends[buffered], records, count);
}

/* A record in cells costs only a short copy into the page cache, so it waits for no batch. */
static void pack_in_cells_now(struct packing *p, struct segment *s)
{
	uint8_t head[PACK_BLOCK];
	struct pack_record record = {.head = head, .bytes = s->data, .size = s->length};

	record.origin_bytes = body_encode_packed(p->tier, &s->spec, s->crcs[0], head);
	int r = pack_cells_append(p->tier, &p->ends[1], &record);
	if (r == -EOPNOTSUPP)
		atomic_store(&p->tier->without_packs, true);
	packed(p, s, &record, r);
	tier_noted(p->tier);
}

/* Writes what is staged as one batch. */
static void pack_staged(struct packing *p)
{
	struct pack_record records[PACK_BATCH];
	struct segment *segments[PACK_BATCH];
	int count = 0;
	uint8_t *heads = scratch_take(writer_of(p)->disk->cache);
	static_assert(PACK_BATCH * PACK_BLOCK <= SCRATCH_BYTES,
		      "a scratch buffer holds the heads of a batch");
	list_for_each_safe (l, next, &p->staged) {
		struct segment *s = LIST_ENTRY(l, struct segment, queued);
		list_remove(l);
		segments[count] = s;
		records[count++] = (struct pack_record){.bytes = s->data, .size = s->length};
	}
	p->count = 0;
	p->awaited = false;
	int r = heads ? append(p, segments, records, count, heads) : -ENOMEM;
	if (r == -EOPNOTSUPP)
		atomic_store(&p->tier->without_packs, true);
	for (int i = 0; i < count; i++)
		packed(p, segments[i], &records[i], r);
	tier_noted(p->tier);
	if (heads)
		scratch_give(writer_of(p)->disk->cache, heads);
	p->written_ns = clock_mono_ns();
}

static void run_packing(struct work_item *job)
{
	struct packing *p = LIST_ENTRY(job, struct packing, job);
	int64_t left_ns = p->written_ns + GATHER_NS - clock_mono_ns();
	if (p->count && !p->awaited && left_ns > 0) {
		(void)nanosleep(&(struct timespec){.tv_nsec = left_ns},
				NULL); /* early: it comes here again */
		io_add(writer_of(p)->io, job);
		return;
	}
	p->queued = false;
	if (p->count)
		pack_staged(p);
}

bool packing_takes(struct segment *s)
{
	struct cache_object *o = s->object;
	struct packing *p = &s->writer->packing;
	struct tier *t;
	if (s->length != o->size || !object_reserve(o, &s->spec, &t))
		return false;
	if (p->count && p->tier != t)
		pack_staged(p);
	p->tier = t;
	p->ends = &t->ends[(size_t)2 * s->writer->number];
	if (body_record_bytes(&s->spec) < PACK_BLOCK) {
		pack_in_cells_now(p, s);
		return true;
	}
	list_push_back(&p->staged, &s->queued);
	p->awaited |= s->of_job;
	if (++p->count == PACK_BATCH) {
		pack_staged(p);
	} else if (!p->queued) {
		p->queued = true;
		io_add(s->writer->io, &p->job);
	}
	return true;
}

void packing_init(struct packing *p)
{
	*p = (struct packing){.job = {.run = run_packing}};
	list_init(&p->job.link);
	list_init(&p->staged);
}
