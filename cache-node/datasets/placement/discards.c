/*
 * Takes objects that Larder has deleted or replaced in the store out of the caches (docs/design/peer-cache.md).
 *
 * A lost message costs space, which a pinned dataset never gets back. A late one may cost a fetch: where the validator is a
 * hash of the content, the same bytes under the same key have the same id again.
 */
#include <string.h>

#include "cache-node/datasets/placement/discard_log.h"
#include "cache-node/datasets/placement/stripes.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/storage/sidecar.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RECORD_BYTES   (HASH256_BYTES + 8u)
#define BATCH          100u /* files in a request */
#define TIMEOUT_NS     (2 * NS_PER_S)
#define TICK_NS        (500 * NS_PER_MS)    /* for which records are collected before a round */
#define INBOX_MAX      4096u                /* requests, of 4 KiB at most */
#define BYTES_PER_CALL (UINT64_C(64) << 10) /* that make a broadcast worthwhile for a pin or a floor */

static_assert(1 + PEER_DATASET_MAX + 1 + BATCH * RECORD_BYTES <= PEER_REQUEST_MAX, "a batch fits a request");

/* The files that other nodes have not been sent yet. Only the sender changes anything but the log. */
struct discards {
	struct discard_log log; /* guarded by node_dataset.lock, like the next */
	uint64_t sent;          /* the last record that was offered to the nodes that should have it */
	/* The nodes that have missed a record, and are to get all from there on. Owned. */
	struct laggard {
		uint64_t node, delivered; /* its id, and the last record before that one */
	} *laggards;
	size_t laggard_count;
};

struct discard_tasks {
	struct task sender, receiver;
	pthread_mutex_t lock; /* guards the rest; a leaf */
	struct list requests; /* of other nodes, which have been answered and not carried out yet */
	size_t count;
};

static struct discards *discards_of(const struct node_dataset *d)
{
	return d->parts[PART_DISCARDS];
}

static struct discard_tasks *tasks_of(const struct datasets *all)
{
	return all->parts[PART_DISCARDS];
}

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
	if (d->all->config.peers && discard_log_add(&discards_of(d)->log, f, discards_of(d)->sent))
		task_wake_at(&tasks_of(d->all)->sender, clock_mono_ns() + TICK_NS);
}

void node_dataset_keep_object(struct node_dataset *d, const struct peer_request *object)
{
	LOCK_GUARD(&d->lock);
	discard_log_withdraw(&discards_of(d)->log, &object->file);
}

uint64_t discards_count(struct node_dataset *d, bool unsent)
{
	const struct discards *q = discards_of(d);

	LOCK_GUARD(&d->lock);
	return q->log.last - (unsent ? q->sent : q->log.trimmed);
}

static void destroy(struct node_dataset *d)
{
	struct discards *q = discards_of(d);

	discard_log_trim(&q->log, q->log.last);
	(void)mem_free(q->laggards);
}

/* ---- receiving ---- */

struct request {
	struct list link; /* discard_tasks.requests */
	size_t len;
	uint8_t bytes[]; /* the dataset's name, a NUL and the records */
};

enum peer_result datasets_peer_discard(void *ctx, const uint8_t *bytes, size_t len)
{
	struct discard_tasks *inbox = tasks_of(ctx);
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
	task_wake(&inbox->receiver);
	return PEER_OK;
}

/* Returns NULL if there is none. */
static struct request *next_request(struct discard_tasks *inbox)
{
	LOCK_GUARD(&inbox->lock);
	if (!inbox->count)
		return NULL;
	struct request *q = LIST_ENTRY(inbox->requests.next, struct request, link);
	list_remove(&q->link);
	inbox->count--;
	return q;
}

static int64_t run_receiver(void *arg)
{
	struct datasets *all = arg;

	for (struct request *q; (q = next_request(tasks_of(all)));) {
		const char *name = (const char *)q->bytes;
		CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, name);

		for (size_t at = strlen(name) + 1; d && at < q->len; at += RECORD_BYTES) {
			struct discard f = {.size = get_le64(q->bytes + at + HASH256_BYTES)};
			memcpy(f.file.bytes, q->bytes + at, HASH256_BYTES);
			discard_here(d, &f);
		}
		(void)mem_free(q);
	}
	return TASK_NEVER;
}

/* ---- sending ---- */

/* One round through all datasets. */
struct sending {
	struct peer_members *members; /* a reference; NULL until a dataset has something to send */
	struct recipient {
		bool has_failed;     /* so it is not called again in this round */
		bool is_chosen;      /* for the batch */
		bool lags;           /* in this dataset, */
		uint64_t delivered;  /* as struct laggard says */
	} *nodes;                    /* owned; by member */
	struct peer_exchange *calls; /* owned */
	bool has_records;            /* some dataset had any, so another round follows */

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
	const struct discard_log *log = &discards_of(s->dataset)->log;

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
	struct discards *q = discards_of(s->dataset);

	while (q->sent < limit) {
		take_batch(s, q->sent, limit);
		choose_nodes(s);
		send_batch(s);
		for (struct recipient *n = s->nodes + 1; n < s->nodes + s->members->list->n_nodes; n++)
			if (s->count && s->is_protected && n->is_chosen && n->has_failed)
				*n = (struct recipient){
					.has_failed = true, .lags = true, .delivered = q->sent};
		LOCK_GUARD(&s->dataset->lock);
		q->sent = s->last;
	}
}

/* Sends the oldest records that a member lacks. False if none is left to try. */
static bool resend_batch(struct sending *s)
{
	const struct recipient *end = s->nodes + s->members->list->n_nodes;
	uint64_t sent = discards_of(s->dataset)->sent, after = UINT64_MAX;

	for (const struct recipient *n = s->nodes + 1; n < end; n++)
		after = n->lags && !n->has_failed ? MIN(after, n->delivered) : after;
	if (after == UINT64_MAX)
		return false;
	take_batch(s, after, sent);
	for (struct recipient *n = s->nodes + 1; n < end; n++)
		n->is_chosen = n->lags && n->delivered < s->last;
	send_batch(s);
	for (struct recipient *n = s->nodes + 1; n < end; n++)
		if (n->is_chosen && !n->has_failed)
			*n = (struct recipient){.lags = s->last < sent, .delivered = s->last};
	return true;
}

/* The last record that @node does not lack, or @otherwise if it is no laggard. */
static uint64_t delivered_to(const struct discards *q, uint64_t node, uint64_t otherwise)
{
	for (size_t i = 0; i < q->laggard_count; i++)
		if (q->laggards[i].node == node)
			return q->laggards[i].delivered;
	return otherwise;
}

/* Only a protected dataset has laggards. A node that is down has missed all records after @before, and stays one until it has
 * returned or the masters have removed it. Returns the last record that none of them lacks. */
static uint64_t note_laggards(const struct sending *s, uint64_t before)
{
	struct discards *q = discards_of(s->dataset);
	const Larder__V1__Changes *absent = s->members->absent;
	struct laggard *all = mem_calloc(s->members->list->n_nodes + absent->n_nodes, sizeof *all);
	uint64_t delivered = q->sent;
	size_t count = 0;

	for (size_t i = 1; all && i < s->members->list->n_nodes; i++)
		if (s->nodes[i].lags)
			all[count++] = (struct laggard){s->members->weights[i].id, s->nodes[i].delivered};
	for (size_t i = 0; all && s->is_protected && i < absent->n_nodes; i++) {
		all[count] =
			(struct laggard){absent->nodes[i]->id, delivered_to(q, absent->nodes[i]->id, before)};
		count += all[count].delivered < q->sent;
	}
	for (size_t i = 0; i < count; i++)
		delivered = MIN(delivered, all[i].delivered);
	(void)mem_free(q->laggards);
	q->laggards = count ? all : mem_free(all);
	q->laggard_count = count;
	return delivered;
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
	struct discards *q = discards_of(d);

	(void)pthread_mutex_lock(&d->lock);
	uint64_t before = q->sent, limit = q->log.last;
	bool is_empty = q->log.trimmed == limit;
	s->has_records |= !is_empty;
	s->is_protected = !is_empty && (d->set->spec->cache.pin || d->set->spec->cache.floor_bytes);
	(void)pthread_mutex_unlock(&d->lock);
	CLEANUP(ring_unref) struct ring *ring = is_empty ? NULL : node_dataset_ring(d);
	if (!ring || !use_members(s, ring->members))
		return;
	s->dataset = d;
	s->ring = ring;
	for (size_t i = 1; i < s->members->list->n_nodes; i++) {
		s->nodes[i].delivered = delivered_to(q, s->members->weights[i].id, before);
		s->nodes[i].lags = s->is_protected && s->nodes[i].delivered < before;
	}
	send_new_records(s, limit);
	while (resend_batch(s))
		;
	uint64_t delivered = note_laggards(s, before);

	LOCK_GUARD(&d->lock);
	discard_log_trim(&q->log, delivered);
}

static int64_t run_sender(void *all)
{
	struct sending s = {0};

	datasets_each_unlocked(all, send_queued, &s);
	forget_members(&s);
	return s.has_records ? clock_mono_ns() + TICK_NS : TASK_NEVER;
}

/* With a peer cache the datasets live as long as the process, so the tasks never stop. */
static int start_tasks(struct datasets *all)
{
	struct discard_tasks *t = tasks_of(all);
	const struct task_config receiver = {.name = "discard-recv", .run = run_receiver, .ctx = all};
	const struct task_config sender = {.name = "discard-send", .run = run_sender, .ctx = all};

	if (!all->config.peers)
		return 0;
	(void)pthread_mutex_init(&t->lock, NULL);
	list_init(&t->requests);
	int r = task_start(&t->receiver, &receiver, TASK_NEVER);
	return r ? r : task_start(&t->sender, &sender, TASK_NEVER);
}

const struct dataset_part discards_part = {.size = sizeof(struct discards),
					   .shared_size = sizeof(struct discard_tasks),
					   .destroy = destroy,
					   .start_shared = start_tasks};
