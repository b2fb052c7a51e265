#include "cache-node/datasets/discards.h"

#include <string.h>
#include <unistd.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/storage/sidecar.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RECORD_BYTES   (HASH256_BYTES + 8u)
#define BATCH          100u       /* files in a request */
#define QUEUED_MAX     (1u << 18) /* further ones are left to eviction on other nodes */
#define TIMEOUT_NS     (2 * NS_PER_S)
#define TICK_NS        (500 * NS_PER_MS)
#define RETRY_NS       (600 * NS_PER_S)     /* for how long */
#define INBOX_MAX      4096u                /* requests, of 4 KiB at most */
#define BYTES_PER_CALL (UINT64_C(64) << 10) /* that make a broadcast worthwhile for a pin or a floor */

_Static_assert(1 + PEER_DATASET_MAX + 1 + BATCH * RECORD_BYTES <= PEER_REQUEST_MAX, "a batch fits a request");

static void discard_here(struct node_dataset *d, const struct discard *f)
{
	cache_discard(d->all->config.cache, &f->file, d->number);
	for (uint64_t i = 0; f->size > CACHE_STRIPE_BYTES && i < stripe_count(f->size); i++) {
		const struct hash256 id = stripe_id(&f->file, f->size, i);
		cache_discard(d->all->config.cache, &id, d->number);
	}
}

/* node_dataset.lock is held. */
static void enqueue(struct discards *q, struct discard f)
{
	if (q->count == q->room && q->room < QUEUED_MAX) {
		struct discard *more = mem_resize(q->items, 2 * q->room + 16, sizeof *more);
		q->items = more ? more : q->items;
		q->room = more ? 2 * q->room + 16 : q->room;
	}
	if (q->count < q->room)
		q->items[q->count++] = f;
}

void node_dataset_discard_object(struct node_dataset *d, const struct peer_request *object)
{
	const struct discard f = {
		.file = object->file, .size = object->size, .expires_ns = clock_mono_ns() + RETRY_NS};

	discard_here(d, &f);
	LOCK_GUARD(&d->lock);
	if (d->all->config.peers)
		enqueue(&d->discards, f);
}

void node_dataset_keep_object(struct node_dataset *d, const struct peer_request *object)
{
	LOCK_GUARD(&d->lock);
	for (size_t i = 0; i < d->discards.count; i++)
		if (hash256_compare(&d->discards.items[i].file, &object->file) == 0)
			d->discards.items[i].size = 0;
}

/* ---- being told ---- */

struct request {
	struct list link; /* discard_inbox.requests */
	size_t len;
	uint8_t bytes[]; /* the dataset's name, a NUL and the records */
};

void discard_inbox_init(struct discard_inbox *inbox)
{
	(void)pthread_mutex_init(&inbox->lock, NULL);
	clock_cond_init(&inbox->filled);
	list_init(&inbox->requests);
}

enum peer_result datasets_peer_discard(void *ctx, const uint8_t *bytes, size_t len)
{
	struct discard_inbox *inbox = &((struct datasets *)ctx)->discard_inbox;
	const uint8_t *end = bytes + len, *nul = memchr(bytes, 0, len);

	if (!nul || (size_t)(end - nul - 1) % RECORD_BYTES)
		return PEER_REFUSED;
	for (const uint8_t *at = nul + 1; at < end; at += RECORD_BYTES)
		if (get_le64(at + HASH256_BYTES) > SIDECAR_SIZE_MAX)
			return PEER_REFUSED;
	LOCK_GUARD(&inbox->lock);
	struct request *q = inbox->count < INBOX_MAX ? mem_alloc(sizeof *q + len) : NULL;
	if (!q)
		return PEER_BUSY;
	q->len = len;
	memcpy(q->bytes, bytes, len);
	list_push_back(&inbox->requests, &q->link);
	inbox->count++;
	(void)pthread_cond_signal(&inbox->filled);
	return PEER_OK;
}

static struct request *next_request(struct discard_inbox *inbox)
{
	LOCK_GUARD(&inbox->lock);
	while (!inbox->count)
		(void)pthread_cond_wait(&inbox->filled, &inbox->lock);
	struct request *q = LIST_ENTRY(inbox->requests.next, struct request, link);
	list_remove(&q->link);
	inbox->count--;
	return q;
}

static void *run_receiver(void *arg)
{
	struct datasets *all = arg;

	(void)pthread_setname_np(pthread_self(), "discard-recv");
	for (;;) {
		struct request *q = next_request(&all->discard_inbox);
		const char *name = (const char *)q->bytes;
		CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, name);

		for (size_t at = strlen(name) + 1; d && at < q->len; at += RECORD_BYTES) {
			struct discard f = {.size = get_le64(q->bytes + at + HASH256_BYTES)};
			memcpy(f.file.bytes, q->bytes + at, HASH256_BYTES);
			discard_here(d, &f);
		}
		(void)mem_free(q);
	}
	return NULL;
}

/* ---- telling the others ---- */

struct sending {
	struct node_dataset *dataset;
	const struct ring *ring;
	bool is_protected; /* from eviction, by a pin or a floor */
	struct recipient {
		bool is_chosen;  /* for the batch */
		bool has_failed; /* so it is not called again in this tick */
	} * nodes;               /* by member */
	struct peer_exchange *calls;
	/* The batch: the records of the queue from `first` to `end`, which are for `node`, and a copy of those that still count. */
	size_t first, end, count;
	uint64_t node;
	struct discard files[BATCH];
};

/* Records stay in the queue while they are sent, so that they can be withdrawn before a retry. */
static void next_batch(struct sending *s, size_t queued)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&s->dataset->lock);
	const struct discard *items = s->dataset->discards.items;
	s->first = s->end;
	s->node = items[s->first].node;
	for (s->count = 0; s->end < queued && s->count < BATCH && items[s->end].node == s->node; s->end++)
		if (items[s->end].size && (!s->node || now_ns < items[s->end].expires_ns))
			s->files[s->count++] = items[s->end];
}

/* Retries leave half of the queue to new records. @queued records are about to leave it. */
static void retry_batch(struct sending *s, uint64_t node, size_t queued)
{
	struct discards *q = &s->dataset->discards;
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&s->dataset->lock);
	for (size_t i = s->first; s->is_protected && i < s->end && q->count - queued < QUEUED_MAX / 2; i++) {
		struct discard f = q->items[i];
		f.node = node;
		if (f.size && now_ns < f.expires_ns)
			enqueue(q, f);
	}
}

/* Nobody knows who has written or copied a file. All nodes are told where that costs little more than telling the owners, or where
 * eviction would not remove such copies and they are large. */
static void choose_nodes(struct sending *s)
{
	size_t members = s->ring->members->list->n_nodes;
	uint64_t stripes = 0, bytes = 0;
	struct ring_order o;

	for (size_t i = 0; i < s->count; i++) {
		stripes += stripe_count(s->files[i].size);
		bytes += s->files[i].size;
	}
	bool all = 4 * stripes >= members || (s->is_protected && bytes >= members * BYTES_PER_CALL);
	for (size_t i = 0; i < members; i++)
		s->nodes[i].is_chosen = s->node ? s->ring->members->weights[i].id == s->node : all;
	for (const struct discard *f = s->files; !s->node && !all && f < s->files + s->count; f++)
		for (uint64_t stripe = 0; stripe < stripe_count(f->size); stripe++) {
			ring_rank(s->ring, &f->file, stripe, &o);
			for (size_t i = 0; i < o.count; i++)
				s->nodes[o.nodes[i]].is_chosen |= o.owns[i];
		}
}

static void send_batch(struct sending *s, size_t queued)
{
	const Larder__V1__Changes *members = s->ring->members->list;
	uint8_t body[PEER_REQUEST_MAX], *at = mempcpy(body, s->ring->dataset, strlen(s->ring->dataset) + 1);
	size_t calls = 0;

	for (size_t i = 0; i < s->count; i++, at += RECORD_BYTES) {
		memcpy(at, s->files[i].file.bytes, HASH256_BYTES);
		put_le64(at + HASH256_BYTES, s->files[i].size);
	}
	const struct peer_call call = {
		.request = {.kind = PEER_DISCARD, .query = body, .query_len = (size_t)(at - body)},
		.timeout_ns = TIMEOUT_NS};
	choose_nodes(s);
	for (size_t i = 1; i < members->n_nodes; i++)
		if (s->nodes[i].is_chosen && !s->nodes[i].has_failed)
			s->calls[calls++] = (struct peer_exchange){.node = members->nodes[i], .call = call};
	peers_exchange(s->dataset->all->config.peers, s->calls, calls);
	for (size_t i = 1, k = 0; i < members->n_nodes; i++) {
		struct recipient *n = &s->nodes[i];
		if (n->is_chosen && !n->has_failed) {
			const struct peer_exchange *x = &s->calls[k++];
			(void)mem_free(x->reply);
			n->has_failed =
				x->result != PEER_OK && x->result != PEER_REFUSED; /* as older versions do */
		}
		if (n->is_chosen && n->has_failed)
			retry_batch(s, s->ring->members->weights[i].id, queued);
	}
}

/* Blocks for up to two seconds for each hundred files, but only once for a node that does not answer. */
static void send_queued(void *ctx, struct node_dataset *d)
{
	struct discards *q = &d->discards;

	(void)ctx;
	(void)pthread_mutex_lock(&d->lock);
	size_t queued = q->count;
	bool is_protected = queued && (d->set->spec->cache.pin || d->set->spec->cache.floor_bytes);
	(void)pthread_mutex_unlock(&d->lock);
	CLEANUP(ring_unref) struct ring *ring = queued ? node_dataset_ring(d) : NULL;
	if (!ring)
		return;
	size_t members = ring->members->list->n_nodes;
	struct sending s = {.dataset = d,
			    .ring = ring,
			    .is_protected = is_protected,
			    .nodes = mem_calloc(members, sizeof *s.nodes),
			    .calls = mem_calloc(members, sizeof *s.calls)};
	while (s.nodes && s.calls && s.end < queued) {
		next_batch(&s, queued);
		if (s.count)
			send_batch(&s, queued);
	}
	(void)mem_free(s.calls);
	(void)mem_free(s.nodes);
	LOCK_GUARD(&d->lock);
	q->count -= s.end;
	memmove(q->items, q->items + s.end, q->count * sizeof *q->items);
	if (!q->count)
		*q = (struct discards){.items = mem_free(q->items)};
}

static void *run_sender(void *all)
{
	(void)pthread_setname_np(pthread_self(), "discard-send");
	for (;;) {
		(void)usleep(TICK_NS / 1000);
		registry_each_unlocked(all, send_queued, NULL);
	}
	return NULL;
}

int discards_start(struct datasets *all)
{
	pthread_t thread;
	int r = pthread_create(&thread, NULL, run_receiver, all);

	return r ? -r : -pthread_create(&thread, NULL, run_sender, all);
}
