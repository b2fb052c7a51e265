#include "cache-node/datasets/discards.h"

#include <string.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/storage/sidecar.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RECORD_BYTES (HASH256_BYTES + 8u)
#define BATCH        100u       /* files in a request */
#define QUEUED_MAX   (1u << 18) /* further ones are left to eviction on other nodes */
#define TIMEOUT_NS   (2 * NS_PER_S)

_Static_assert(1 + PEER_DATASET_MAX + 1 + BATCH * RECORD_BYTES <= PEER_REQUEST_MAX, "a batch fits a request");

static void discard_here(struct node_dataset *d, const struct discard *f)
{
	cache_discard(d->all->config.cache, &f->file, d->number);
	for (uint64_t i = 0; f->size > CACHE_STRIPE_BYTES && i < stripe_count(f->size); i++) {
		const struct hash256 id = stripe_id(&f->file, f->size, i);
		cache_discard(d->all->config.cache, &id, d->number);
	}
}

void node_dataset_discard_object(struct node_dataset *d, const struct peer_request *object)
{
	const struct discard f = {object->file, object->size};
	struct discards *q = &d->discards;

	discard_here(d, &f);
	LOCK_GUARD(&d->lock);
	if (d->all->config.peers && q->count == q->room && q->room < QUEUED_MAX) {
		struct discard *more = mem_resize(q->items, 2 * q->room + 16, sizeof *more);
		q->items = more ? more : q->items;
		q->room = more ? 2 * q->room + 16 : q->room;
	}
	if (q->count < q->room)
		q->items[q->count++] = f;
}

enum peer_result datasets_peer_discard(void *ctx, const uint8_t *bytes, size_t len)
{
	const uint8_t *end = bytes + len, *nul = memchr(bytes, 0, len);
	CLEANUP(datasets_unref) struct node_dataset *d = nul ? datasets_find(ctx, (const char *)bytes) : NULL;

	if (!d || (size_t)(end - nul - 1) % RECORD_BYTES)
		return PEER_REFUSED;
	for (const uint8_t *at = nul + 1; at < end; at += RECORD_BYTES) {
		struct discard f = {.size = get_le64(at + HASH256_BYTES)};
		memcpy(f.file.bytes, at, HASH256_BYTES);
		if (f.size > SIDECAR_SIZE_MAX)
			return PEER_REFUSED;
		discard_here(d, &f);
	}
	return PEER_OK;
}

/* ---- telling the others ---- */

struct sending {
	struct node_dataset *dataset;
	const struct ring *ring;
	bool is_protected;                           /* from eviction, by a pin or a floor */
	enum { SPARED = 0, CHOSEN, SILENT } * nodes; /* by member */
	struct peer_exchange *calls;
};

/* Nobody knows who has written or copied a file. All nodes are told where eviction would not remove such copies, or where that
 * costs little more than telling the owners. */
static void choose_nodes(struct sending *s, const struct discard *files, size_t count)
{
	size_t members = s->ring->members->list->n_nodes;
	uint64_t stripes = 0;
	struct ring_order o;

	for (size_t i = 0; i < count; i++)
		stripes += stripe_count(files[i].size);
	bool all = s->is_protected || 4 * stripes >= members;
	for (size_t i = 0; i < members; i++)
		s->nodes[i] = s->nodes[i] == SILENT ? SILENT : all ? CHOSEN : SPARED;
	for (const struct discard *f = files; !all && f < files + count; f++)
		for (uint64_t stripe = 0; stripe < stripe_count(f->size); stripe++) {
			ring_rank(s->ring, &f->file, stripe, &o);
			for (size_t i = 0; i < o.count; i++)
				if (o.owns[i] && s->nodes[o.nodes[i]] == SPARED)
					s->nodes[o.nodes[i]] = CHOSEN;
		}
}

static void send_batch(struct sending *s, const struct discard *files, size_t count)
{
	const Larder__V1__Changes *members = s->ring->members->list;
	uint8_t body[PEER_REQUEST_MAX], *at = mempcpy(body, s->ring->dataset, strlen(s->ring->dataset) + 1);
	size_t calls = 0;

	for (size_t i = 0; i < count; i++, at += RECORD_BYTES) {
		memcpy(at, files[i].file.bytes, HASH256_BYTES);
		put_le64(at + HASH256_BYTES, files[i].size);
	}
	const struct peer_call call = {
		.request = {.kind = PEER_DISCARD, .query = body, .query_len = (size_t)(at - body)},
		.timeout_ns = TIMEOUT_NS};
	choose_nodes(s, files, count);
	for (size_t i = 1; i < members->n_nodes; i++)
		if (s->nodes[i] == CHOSEN)
			s->calls[calls++] = (struct peer_exchange){.node = members->nodes[i], .call = call};
	peers_exchange(s->dataset->all->config.peers, s->calls, calls);
	for (size_t i = 1, k = 0; i < members->n_nodes; i++) {
		if (s->nodes[i] != CHOSEN)
			continue;
		(void)mem_free(s->calls[k].reply);
		if (s->calls[k++].result != PEER_OK)
			s->nodes[i] = SILENT;
	}
}

void discards_send(struct node_dataset *d, const struct ring *ring)
{
	size_t members = ring->members->list->n_nodes;
	struct sending s = {.dataset = d, .ring = ring};

	(void)pthread_mutex_lock(&d->lock);
	const struct discards taken = d->discards;
	d->discards = (struct discards){.count = 0};
	s.is_protected = d->set->spec->cache.pin || d->set->spec->cache.floor_bytes;
	(void)pthread_mutex_unlock(&d->lock);
	s.nodes = taken.count ? mem_calloc(members, sizeof *s.nodes) : NULL;
	s.calls = s.nodes ? mem_calloc(members, sizeof *s.calls) : NULL;
	for (size_t i = 0; s.calls && i < taken.count; i += BATCH)
		send_batch(&s, taken.items + i, MIN(taken.count - i, (size_t)BATCH));
	(void)mem_free(s.calls);
	(void)mem_free(s.nodes);
	(void)mem_free(taken.items);
}
