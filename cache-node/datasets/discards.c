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
#define BATCH          100u /* files in a request */
#define TIMEOUT_NS     (2 * NS_PER_S)
#define TICK_NS        (500 * NS_PER_MS)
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

/* What finds no room is left to eviction on other nodes. */
void node_dataset_discard_object(struct node_dataset *d, const struct peer_request *object)
{
	const struct discard f = {.file = object->file, .size = object->size};

	discard_here(d, &f);
	LOCK_GUARD(&d->lock);
	if (d->all->config.peers)
		(void)discard_log_add(&d->discards.log, f, d->discards.sent);
}

void node_dataset_keep_object(struct node_dataset *d, const struct peer_request *object)
{
	LOCK_GUARD(&d->lock);
	discard_log_withdraw(&d->discards.log, &object->file);
}

void discards_done(struct discards *q)
{
	discard_log_trim(&q->log, q->log.last);
	(void)mem_free(q->laggards);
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

/* One round through all datasets. */
struct sending {
	struct peer_members *members; /* a reference; NULL until a dataset has something to send */
	struct recipient {
		bool has_failed;     /* so it is not called again in this round */
		bool is_chosen;      /* for the batch */
		bool lags;           /* in this dataset, */
		uint64_t told;       /* as struct laggard says */
	} * nodes;                   /* owned; by member */
	struct peer_exchange *calls; /* owned */

	struct node_dataset *dataset;
	const struct ring *ring;
	bool is_protected; /* from eviction, by a pin or a floor */
	/* The batch: a copy of the records up to `last` that still count. */
	uint64_t last;
	size_t count;
	struct discard files[BATCH];
};

/* Records stay in the log while they are sent, so that they can be withdrawn before a retry. */
static void take_batch(struct sending *s, uint64_t after, uint64_t limit)
{
	const struct discard_log *log = &s->dataset->discards.log;

	LOCK_GUARD(&s->dataset->lock);
	s->last = MAX(after, log->trimmed);
	for (s->count = 0; s->last < limit && s->count < BATCH; s->count += s->files[s->count].size != 0)
		s->files[s->count] = discard_log_get(log, ++s->last);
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
		s->nodes[i].is_chosen = all;
	for (const struct discard *f = s->files; !all && f < s->files + s->count; f++)
		for (uint64_t stripe = 0; stripe < stripe_count(f->size); stripe++) {
			ring_rank(s->ring, &f->file, stripe, &o);
			for (size_t i = 0; i < o.count; i++)
				s->nodes[o.nodes[i]].is_chosen |= o.owns[i];
		}
	for (size_t i = 0; i < members; i++) /* those get the records in their order */
		s->nodes[i].is_chosen &= !s->nodes[i].lags;
}

/* Blocks for up to two seconds. */
static void send_batch(struct sending *s)
{
	const Larder__V1__Changes *members = s->members->list;
	uint8_t body[PEER_REQUEST_MAX], *at = mempcpy(body, s->ring->dataset, strlen(s->ring->dataset) + 1);
	size_t calls = 0;

	for (size_t i = 0; i < s->count; i++, at += RECORD_BYTES) {
		memcpy(at, s->files[i].file.bytes, HASH256_BYTES);
		put_le64(at + HASH256_BYTES, s->files[i].size);
	}
	const struct peer_call call = {
		.request = {.kind = PEER_DISCARD, .query = body, .query_len = (size_t)(at - body)},
		.timeout_ns = TIMEOUT_NS};
	for (size_t i = 1; s->count && i < members->n_nodes; i++)
		if (s->nodes[i].is_chosen && !s->nodes[i].has_failed)
			s->calls[calls++] = (struct peer_exchange){.node = members->nodes[i], .call = call};
	peers_exchange(s->dataset->all->config.peers, s->calls, calls);
	for (size_t i = 1, k = 0; k < calls; i++) {
		struct recipient *n = &s->nodes[i];
		if (n->is_chosen && !n->has_failed) {
			const struct peer_exchange *x = &s->calls[k++];
			(void)mem_free(x->reply);
			n->has_failed =
				x->result != PEER_OK && x->result != PEER_REFUSED; /* as older versions do */
		}
	}
}

static void send_new_records(struct sending *s, uint64_t limit)
{
	struct discards *q = &s->dataset->discards;

	while (q->sent < limit) {
		take_batch(s, q->sent, limit);
		choose_nodes(s);
		send_batch(s);
		for (struct recipient *n = s->nodes + 1; n < s->nodes + s->members->list->n_nodes; n++)
			if (s->count && s->is_protected && n->is_chosen && n->has_failed)
				*n = (struct recipient){.has_failed = true, .lags = true, .told = q->sent};
		LOCK_GUARD(&s->dataset->lock);
		q->sent = s->last;
	}
}

/* Sends the oldest records that a member lacks. False if none is left to try. */
static bool resend_batch(struct sending *s)
{
	const struct recipient *end = s->nodes + s->members->list->n_nodes;
	uint64_t sent = s->dataset->discards.sent, after = UINT64_MAX;

	for (const struct recipient *n = s->nodes + 1; n < end; n++)
		after = n->lags && !n->has_failed ? MIN(after, n->told) : after;
	if (after == UINT64_MAX)
		return false;
	take_batch(s, after, sent);
	for (struct recipient *n = s->nodes + 1; n < end; n++)
		n->is_chosen = n->lags && n->told < s->last;
	send_batch(s);
	for (struct recipient *n = s->nodes + 1; n < end; n++)
		if (n->is_chosen && !n->has_failed)
			*n = (struct recipient){.lags = s->last < sent, .told = s->last};
	return true;
}

/* The last record that @node does not lack, or @otherwise if it is no laggard. */
static uint64_t told_to(const struct discards *q, uint64_t node, uint64_t otherwise)
{
	for (size_t i = 0; i < q->laggard_count; i++)
		if (q->laggards[i].node == node)
			return q->laggards[i].told;
	return otherwise;
}

/* Only a protected dataset has laggards. A node that is down has missed all records after @before, and stays one until it has
 * returned or the masters have removed it. Returns the last record that none of them lacks. */
static uint64_t note_laggards(const struct sending *s, uint64_t before)
{
	struct discards *q = &s->dataset->discards;
	const Larder__V1__Changes *absent = s->members->absent;
	struct laggard *all = mem_calloc(s->members->list->n_nodes + absent->n_nodes, sizeof *all);
	uint64_t told = q->sent;
	size_t count = 0;

	for (size_t i = 1; all && i < s->members->list->n_nodes; i++)
		if (s->nodes[i].lags)
			all[count++] = (struct laggard){s->members->weights[i].id, s->nodes[i].told};
	for (size_t i = 0; all && s->is_protected && i < absent->n_nodes; i++) {
		all[count] = (struct laggard){absent->nodes[i]->id, told_to(q, absent->nodes[i]->id, before)};
		count += all[count].told < q->sent;
	}
	for (size_t i = 0; i < count; i++)
		told = MIN(told, all[i].told);
	(void)mem_free(q->laggards);
	q->laggards = count ? all : mem_free(all);
	q->laggard_count = count;
	return told;
}

static void forget_members(struct sending *s)
{
	s->calls = mem_free(s->calls);
	s->nodes = mem_free(s->nodes);
	s->members = peer_members_unref(s->members);
}

static bool use_members(struct sending *s, struct peer_members *members)
{
	if (s->members != members) {
		forget_members(s);
		s->members = peer_members_ref(members);
		s->nodes = mem_calloc(members->list->n_nodes, sizeof *s->nodes);
		s->calls = mem_calloc(members->list->n_nodes, sizeof *s->calls);
	}
	return s->nodes && s->calls;
}

static void send_queued(void *sending, struct node_dataset *d)
{
	struct sending *s = sending;
	struct discards *q = &d->discards;

	(void)pthread_mutex_lock(&d->lock);
	uint64_t before = q->sent, limit = q->log.last;
	bool is_empty = q->log.trimmed == limit;
	s->is_protected = !is_empty && (d->set->spec->cache.pin || d->set->spec->cache.floor_bytes);
	(void)pthread_mutex_unlock(&d->lock);
	CLEANUP(ring_unref) struct ring *ring = is_empty ? NULL : node_dataset_ring(d);
	if (!ring || !use_members(s, ring->members))
		return;
	s->dataset = d;
	s->ring = ring;
	for (size_t i = 1; i < s->members->list->n_nodes; i++) {
		s->nodes[i].told = told_to(q, s->members->weights[i].id, before);
		s->nodes[i].lags = s->is_protected && s->nodes[i].told < before;
	}
	send_new_records(s, limit);
	while (resend_batch(s))
		;
	uint64_t told = note_laggards(s, before);

	LOCK_GUARD(&d->lock);
	discard_log_trim(&q->log, told);
}

static void *run_sender(void *all)
{
	(void)pthread_setname_np(pthread_self(), "discard-send");
	for (;;) {
		struct sending s = {0};

		(void)usleep(TICK_NS / 1000);
		registry_each_unlocked(all, send_queued, &s);
		forget_members(&s);
	}
	return NULL;
}

int discards_start(struct datasets *all)
{
	pthread_t thread;
	int r = pthread_create(&thread, NULL, run_receiver, all);

	return r ? -r : -pthread_create(&thread, NULL, run_sender, all);
}
