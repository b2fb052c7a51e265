/*
 * Writes parts of a file again. They take the path of any write, so the old blobs stay until the new ones
 * are synced, replicated and committed.
 */
#include <errno.h>
#include <stdlib.h>

#include "cache-node/write/file/compaction.h"
#include "cache-node/write/file/private.h"
#include "common/base/mem.h"
#include "common/namespace/borrow.h"

#define STAGED_OBJECT_BYTES_MAX (UINT64_C(1) << 20)
/* These bound one commit, whose request must fit into NAMESPACE_REQUEST_MAX. */
#define COMMIT_EXTENTS_MAX  ((size_t)9000)
#define REWRITTEN_BYTES_MAX (UINT64_C(1) << 30)

struct extents file_merged_extents(struct volume_file *f, const struct content *c)
{
	struct extents e = {mem_calloc(c->extents.count + 2 * f->overlay.count + 1, sizeof *e.items), 0};

	if (e.items)
		extents_overlay(&e, &c->extents, f->keep_bytes, &f->overlay);
	return e;
}

/* Writes a range of the file again, so that it lies in as few blobs as possible. */
static bool rewrite(struct volume_file *f, struct extent range)
{
	CLEANUP(mem_free)
	void *buffer = range.length ? mem_alloc(MIN(range.length, VOLUME_IO_MAX)) : NULL;

	for (uint64_t at = range.offset; buffer && at < extent_end(&range); at += VOLUME_IO_MAX) {
		uint32_t len = (uint32_t)MIN(VOLUME_IO_MAX, extent_end(&range) - at);
		if (volume_read(f, 0, at, buffer, &len) != 0 || !len ||
		    file_append(f, (struct journal_entry){.mtime = f->mtime, .offset = at, .length = len},
				buffer) != 0)
			return false;
	}
	return buffer != NULL;
}

/* An edit that is acknowledged before its upload should not depend on an object that someone else may replace meanwhile. */
void file_stage_small_object(struct volume_file *f)
{
	struct volume *v = f->volume;
	CLEANUP(content_unref) struct content *c = file_content(f);
	const NsObject *object = c->reply->inode->object;

	if (!object || (object->spilled && !ns_is_borrowing(c->reply->inode)) ||
	    object->size > STAGED_OBJECT_BYTES_MAX || !f->keep_bytes || !c->extents.count ||
	    volume_writes_through(v) || volume_spec(v)->write.exclusive)
		return;
	const struct extents e = file_merged_extents(f, c);
	bool is_needed = false;

	for (size_t i = 0; i < e.count; i++)
		is_needed |= !e.items[i].blob.lease;
	(void)mem_free(e.items);
	int64_t began_ns = clock_mono_ns();
	if (is_needed && staging_room(volume_blobs(v)) > object->size &&
	    (!store_is_failing(v) || content_is_at_hand(c)) &&
	    !rewrite(f, (struct extent){.length = MIN(object->size, f->keep_bytes)}) &&
	    clock_mono_ns() - began_ns > NS_PER_S) /* the next commits do not wait for a store that is down */
		store_note_failure(v);
}

/* ---- compaction ---- */

static struct blob_usage *usage_of(const struct volume_file *f, struct blob_id id)
{
	return f->usage_count ? bsearch(&id, f->usage, f->usage_count, sizeof *f->usage, blob_id_compare)
			      : NULL;
}

static int note_size(void *file, struct blob_id id, const NsBlob *record, UNUSED const NsTotals *totals)
{
	struct blob_usage *usage = usage_of(file, id);

	if (usage && record)
		usage->size = record->size;
	return record ? 0 : -ESTALE;
}

/* Makes f->usage the blobs of @e. The masters are asked once for the size of each that was committed before. */
static int update_usage(struct volume_file *f, const struct extents *e)
{
	CLEANUP(mem_free) void *memory = mem_calloc(e->count + 1, sizeof(struct blob_id));
	struct blob_id *ids = memory;
	size_t count = ids ? extents_blobs(e, ids) : 0, unknown = 0;
	struct blob_usage *usage = ids ? mem_calloc(count + 1, sizeof *usage) : NULL;

	if (!usage)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++) {
		const struct blob_usage *known = usage_of(f, ids[i]);

		usage[i] = (struct blob_usage){.id = ids[i], .size = known ? known->size : 0};
	}
	(void)mem_free(f->usage);
	f->usage = usage;
	f->usage_count = count;
	list_for_each (l, &f->blobs) {
		const struct blob_header *h = &LIST_ENTRY(l, struct staged, link)->writer.header;
		struct blob_usage *own = usage_of(f, h->id);

		if (own)
			own->size = h->size;
	}
	for (size_t i = 0; i < count; i++)
		if (!usage[i].size)
			ids[unknown++] = usage[i].id;
	return blobs_locate(f->volume, ids, unknown, note_size, f);
}

static void compact(struct volume_file *f, bool for_space)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	const struct extents e = file_merged_extents(f, c);
	struct extents ranges = {mem_calloc(e.count + 1, sizeof(struct extent)), 0};
	struct compaction_budget budget = {
		.bytes = MIN(staging_room(volume_blobs(f->volume)) / 8 * 7, REWRITTEN_BYTES_MAX),
		.ranges = COMMIT_EXTENTS_MAX - MIN(COMMIT_EXTENTS_MAX, f->overlay.count)};
	int r = !e.items || !ranges.items ? -ENOMEM : for_space ? update_usage(f, &e) : 0;

	if (!r)
		r = for_space ? compaction_plan_space(&e, f->usage, f->usage_count, &budget, &ranges)
			      : compaction_plan_extents(&e, &budget, &ranges);
	if (!r && ranges.count && f->active) /* it may be one of those that are to be emptied */
		file_sync_blob(TAKE(f->active));
	for (size_t i = 0; !r && i < ranges.count && rewrite(f, ranges.items[i]);)
		i++;
	f->compact_at_bytes = MIN(extents_bytes(&e) / 16, REWRITTEN_BYTES_MAX / 8);
	(void)mem_free(ranges.items);
	(void)mem_free(e.items);
}

void file_compact(struct volume_file *f, bool has_dead_data)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	ASSERT_LOCKED(&f->op);
	/* WriteThrough does not sync its blobs, so they must not take the place of synced ones. */
	if (volume_writes_through(f->volume) && c->reply->inode->must_keep)
		return;
	if (c->extents.count > COMPACTION_EXTENTS_MIN)
		compact(f, false);
	if (has_dead_data || f->overwritten_bytes)
		compact(f, true);
}
