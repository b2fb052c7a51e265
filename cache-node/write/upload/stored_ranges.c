/*
 * Finds the bytes of a file that an upload need not send.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"

struct spill_original {
	struct spill_original *next;
	struct source_original object;
	char key[];
};

struct location {
	struct blob_id id;
	const struct source_original *spill;
	uint64_t offset;
};

struct search {
	struct stored_ranges *result;
	struct location *spilled; /* sorted */
	size_t count;
};

struct stored_ranges *stored_ranges_free(struct stored_ranges *s)
{
	while (s && s->originals) {
		struct spill_original *first = s->originals;
		s->originals = first->next;
		(void)mem_free(first);
	}
	return mem_free(s);
}

/* NULL: out of memory. */
static const struct source_original *original_of(struct stored_ranges *s, const NsObject *spill)
{
	size_t size = strlen(spill->path) + 1;

	for (const struct spill_original *o = s->originals; o; o = o->next)
		if (strcmp(o->key, spill->path) == 0)
			return &o->object;
	struct spill_original *o = mem_alloc(sizeof *o + size);
	if (!o)
		return NULL;
	o->next = s->originals;
	o->object = (struct source_original){
		.key = o->key, .size = spill->size, .validator = ns_validator(spill)};
	memcpy(o->key, spill->path, size);
	s->originals = o;
	return &o->object;
}

static int note_location(void *search, struct blob_id id, const NsBlob *record, UNUSED const NsTotals *totals)
{
	struct search *s = search;

	if (!record || !record->spill)
		return 0;
	s->spilled[s->count] =
		(struct location){id, original_of(s->result, record->spill), record->spill_offset};
	return s->spilled[s->count++].spill ? 0 : -ENOMEM;
}

static void add_range(struct stored_ranges *s, struct source_range r)
{
	struct source_range *last = s->reuse.range_count ? &s->ranges[s->reuse.range_count - 1] : NULL;

	s->bytes += r.length;
	if (last && last->from == r.from && last->offset + last->length == r.offset &&
	    last->from_offset + last->length == r.from_offset)
		last->length += r.length;
	else
		s->ranges[s->reuse.range_count++] = r;
}

static void add_extent(const struct search *search, const NsObject *object, const struct extent *x)
{
	const struct location *at =
		bsearch(&x->blob, search->spilled, search->count, sizeof *at, blob_id_compare);
	struct stored_ranges *s = search->result;

	if (at)
		add_range(s, (struct source_range){x->offset, x->length, at->spill,
						   at->offset + x->blob_offset});
	if (x->blob.lease || !object || extent_end(x) > object->size ||
	    store_key_of(object->path, s->base_key, NULL) != 0)
		return;
	s->reuse.base = (struct source_original){
		.key = s->base_key, .size = object->size, .validator = ns_validator(object)};
	add_range(s, (struct source_range){x->offset, x->length, NULL, x->offset});
}

int stored_ranges_find(const struct content *c, struct stored_ranges **ret)
{
	const NsInode *n = c->reply->inode;
	size_t count = n->whole ? 0 : c->extents.count;
	CLEANUP(stored_ranges_free)
	struct stored_ranges *s = mem_calloc(1, sizeof *s + count * sizeof *s->ranges);
	CLEANUP(mem_free) void *ids = mem_calloc(count + 1, sizeof(struct blob_id));
	CLEANUP(mem_free) void *locations = mem_calloc(count + 1, sizeof(struct location));
	struct search search = {.result = s, .spilled = locations};

	if (!s || !ids || !locations)
		return -ENOMEM;
	bool may_have_spills = count && n->size > VOLUME_IO_MAX && c->reply->totals->spills;
	int r = may_have_spills ? blobs_locate(c->volume, ids, extents_blobs(&c->extents, ids), note_location,
					       &search)
				: 0;
	if (r)
		return r;
	s->reuse.ranges = s->ranges;
	for (size_t i = 0; i < count; i++)
		add_extent(&search, n->object, &c->extents.items[i]);
	*ret = TAKE(s);
	return 0;
}
