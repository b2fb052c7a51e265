#include "common/namespace/garbage_log.h"

#include "common/base/bytes.h"
#include "common/base/mem.h"

#define CAPACITY_MAX ((size_t)65536)
#define PAGE_BLOBS   ((size_t)1024)
#define CURSOR_BYTES 16u /* the log's id, and a count */

void garbage_log_add(struct garbage_log *log, const struct txn *t)
{
	for (const struct txn_garbage *g = t->garbage; g; g = g->next) {
		size_t larger = MAX(2 * log->capacity, (size_t)64);
		struct blob_id *ring = log->count == log->capacity && larger <= CAPACITY_MAX
					       ? mem_resize(log->ring, larger, sizeof *ring)
					       : NULL;

		if (ring) {
			log->ring = ring;
			log->capacity = larger;
		}
		if (log->capacity)
			log->ring[log->count % log->capacity] = g->id;
		log->count++;
	}
}

void garbage_log_answer(const struct garbage_log *log, struct txn *t)
{
	const ProtobufCBinaryData from = t->q->cursor;
	uint64_t at = from.len == CURSOR_BYTES && get_le64(from.data) == log->id ? get_le64(from.data + 8)
										 : UINT64_MAX;
	uint8_t *cursor = txn_alloc(t, CURSOR_BYTES);

	t->reply.stale = at > log->count || log->count - at > log->capacity;
	if (t->reply.stale)
		at = log->count;
	t->reply.blobs = txn_alloc(t, PAGE_BLOBS * sizeof(NsBlob *));
	for (; at < log->count && t->reply.n_blobs < PAGE_BLOBS; at++) {
		NsBlob *b = txn_new(t, NS_TYPE(blob));

		b->lease = log->ring[at % log->capacity].lease;
		b->sequence = log->ring[at % log->capacity].sequence;
		t->reply.blobs[t->reply.n_blobs++] = b;
	}
	put_le64(cursor, log->id);
	put_le64(cursor + 8, at);
	t->reply.cursor = (ProtobufCBinaryData){CURSOR_BYTES, cursor};
	t->reply.more = at < log->count;
}

void garbage_log_done(struct garbage_log *log)
{
	log->ring = mem_free(log->ring);
}
