/*
 * Takes the records of a delegation to the replicas, then in batches to the masters, and returns the delegation.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/delegation/private.h"
#include "common/base/mem.h"
#include "common/message.h"

#define BATCH_NS (50 * NS_PER_MS) /* that a record waits for its batch to fill */
#define IDLE_NS  NS_PER_S

static_assert(BLOB_BLOCK_BYTES + DELEGATED_REQUEST_MAX + BLOB_LABEL_MAX + 1024 <= PEER_RECORDS_MAX,
	      "any record can be pushed");

struct record *record_new(size_t len)
{
	struct record *r = mem_alloc(sizeof *r + len);

	if (r)
		*r = (struct record){.len = len};
	return r;
}

void record_free(struct volume *v, struct record *r)
{
	list_remove(&r->link);
	volume_count_uncommitted(v, -r->staged_bytes);
	(void)mem_free(r->batch.bytes);
	(void)mem_free(r);
}

static struct record *record_at(struct list *l)
{
	return LIST_ENTRY(l, struct record, link);
}

/* ---- to the logs ---- */

/* Moves as many records as fit from the queue to @out. Returns the sequence number of the last. */
static uint64_t take_unpushed(struct delegation *d, uint8_t *out, size_t *ret_len)
{
	struct list *l = d->queue.prev;
	uint64_t last = d->durable;

	while (record_at(l)->sequence > d->durable + 1)
		l = l->prev;
	for (*ret_len = 0; l != &d->queue && *ret_len + record_at(l)->batch.len <= PEER_RECORDS_MAX;
	     l = l->next) {
		struct namespace_reply *part = &record_at(l)->batch;
		if (part->len)
			memcpy(out + *ret_len, part->bytes, part->len);
		*ret_len += part->len;
		*part = (struct namespace_reply){.bytes = mem_free(part->bytes)};
		last++;
	}
	return last;
}

static void end_sync(struct delegation *d, bool has_succeeded, uint64_t last)
{
	if (!has_succeeded || d->logs_state == LOGS_FAILED) {
		d->logs_state = LOGS_FAILED;
		delegation_stop(d);
	} else {
		d->logs_state = LOGS_IDLE;
		d->durable = last;
	}
	(void)pthread_cond_broadcast(&d->volume->delegations->synced);
}

/* One thread does this for all that wait. It releases the lock meanwhile. */
static void sync_logs(struct delegation *d)
{
	struct volume_delegations *all = d->volume->delegations;
	const struct log_range range = d->range;
	size_t len;
	uint64_t last = take_unpushed(d, d->pushed, &len);

	d->logs_state = LOGS_SYNCING;
	(void)pthread_mutex_unlock(&all->lock);
	int r = write_log_replicate(d->volume, &d->logs, (struct slice){d->pushed, len}, range);
	(void)pthread_mutex_lock(&all->lock);
	end_sync(d, !r, last);
	if (d->durable >= d->sent + BATCH_PARTS_MAX)
		(void)pthread_cond_signal(&all->work);
}

static bool make_durable(struct delegation *d, uint64_t sequence)
{
	struct volume_delegations *all = d->volume->delegations;

	while (d->durable < sequence && d->logs_state != LOGS_FAILED) {
		if (d->logs_state == LOGS_SYNCING)
			(void)pthread_cond_wait(&all->synced, &all->lock);
		else
			sync_logs(d);
	}
	return d->durable >= sequence;
}

bool delegation_make_durable(struct delegation *d, uint64_t sequence)
{
	PROFILE_WAIT(WAIT_LOCAL); /* the log is synced and replicated */
	LOCK_GUARD(&d->volume->delegations->lock);
	return make_durable(d, sequence);
}

/* Copies the records up to @sequence that the replicas may lack to d->pushed, after one that spares them the flush. Returns the
 * length, or 0 if they do not fit. */
static size_t copy_unpushed(struct delegation *d, uint64_t sequence)
{
	const NsLogRecord first = {NS_INIT(log_record), .skips_sync = true};
	struct namespace_reply batch = {0};
	size_t len = write_log_add(d->volume, &first, &batch, NULL) == 0 ? batch.len : 0;

	if (len)
		memcpy(d->pushed, batch.bytes, len);
	(void)mem_free(batch.bytes);
	for (struct list *l = d->queue.next; len && l != &d->queue && record_at(l)->sequence <= sequence;
	     l = l->next) {
		const struct namespace_reply *part = &record_at(l)->batch;

		if (len + part->len > PEER_RECORDS_MAX)
			return 0;
		if (part->len)
			memcpy(d->pushed + len, part->bytes, part->len);
		len += part->len;
	}
	return len;
}

/* The next sync pushes these records again, and a replica takes each only once. */
bool delegation_share(struct delegation *d, uint64_t sequence)
{
	struct volume_delegations *all = d->volume->delegations;

	PROFILE_WAIT(WAIT_LOCAL);
	LOCK_GUARD(&all->lock);
	while (d->logs.count > 1 && d->logs_state == LOGS_SYNCING && d->durable < sequence)
		(void)pthread_cond_wait(&all->synced, &all->lock);
	if (d->logs.count == 1 || d->logs_state == LOGS_FAILED || d->durable >= sequence)
		return d->logs_state != LOGS_FAILED;
	size_t len = copy_unpushed(d, sequence);

	if (!len)
		return make_durable(d, sequence);
	d->logs_state = LOGS_SYNCING;
	(void)pthread_mutex_unlock(&all->lock);
	int r = replicas_push(d->volume, &d->logs, (struct slice){d->pushed, len}, NULL, NULL);
	(void)pthread_mutex_lock(&all->lock);
	end_sync(d, !r, d->durable);
	return d->logs_state != LOGS_FAILED;
}

/* ---- to the masters ---- */

/* It waits for a node that restarts, unless there are too few anyway and an upload can make up for that. */
static bool make_copies(struct volume *v, const NsBlob *b, struct holders *h, struct wait *w)
{
	if (blob_sync(volume_blobs(v), (struct blob_id){b->lease, b->sequence}) == 0 &&
	    holders_add(h, volume_node(v)) != 0)
		return false;
	while (replicas_spread(v, b, b->n_holders, SPREAD_FOR_WRITER, h) != 0)
		if ((volume_spec(v)->source_count && replicas_pool(v).others + 1 < b->n_holders) ||
		    wait_next(w) != 0)
			return false;
	return true;
}

/* The COMMIT @r names holders that may lack its blob. Adds it to @batch with those that have confirmed a copy instead, or if
 * those are too few, so that its writer waits for the upload, or fails without a store. */
static int add_with_copies(struct volume *v, const struct record *r, struct namespace_reply *batch,
			   struct wait *w)
{
	NsRequest *logged = larder__ns__request__unpack(NULL, r->len, r->request);
	struct holders h = {0};

	if (!logged)
		return -ENOMEM;
	NsRequest q = *logged;
	NsBlob blob = *q.blobs[0];
	q.blobs = &(NsBlob *){&blob};
	blob.n_holders =
		MIN(blob.n_holders, (size_t)volume_spec(v)->write.replicas); /* there may be more logs */
	if (make_copies(v, &blob, &h, w)) {
		(void)second_copy_add(v, &blob, &h);
		blob.holders = h.names;
		blob.n_holders = h.count;
	} else {
		q.few_copies = true;
	}
	CLEANUP(mem_free) void *bytes = mem_alloc(larder__ns__request__get_packed_size(&q));
	int result = bytes ? batch_add(batch, (struct slice){bytes, larder__ns__request__pack(&q, bytes)})
			   : -ENOMEM;
	holders_done(&h);
	(void)message_free(&logged->base);
	return result;
}

int record_keep_blob(struct volume *v, const NsBlob *blob, int64_t time_ns)
{
	int r = blob_delete(volume_blobs(v), (struct blob_id){blob->lease, blob->sequence},
			    proof_of_orphan(v->channel->dataset, time_ns));

	return r ? volume_fail(v, "cannot set the data of a refused change aside, so its log is kept",
			       err_text(r))
		 : 0;
}

/* This can happen to an acknowledged record only after its logs were given up. After an error the record has to stay in the log,
 * which keeps the collection from its blob. */
static int keep_refused(struct volume *v, const struct record *r, const NsReply *reply)
{
	NsRequest *q = larder__ns__request__unpack(NULL, r->len, r->request);
	int result = 0;

	if (!q)
		return -ENOMEM;
	(void)volume_fail(v,
			  "the masters refused a logged change; larder pending lists its data as an orphan",
			  err_text(-reply->error));
	delegation_recall_own(v, q->delegation); /* its further records would be refused too */
	for (size_t i = 0; !result && i < q->n_blobs; i++)
		result = record_keep_blob(v, q->blobs[i], reply->now_ns);
	(void)message_free(&q->base);
	return result;
}

struct sending {
	struct volume *volume;
	struct list *records;
	uint64_t durable;
	struct wait for_copies;
};

static int note_reply(void *sending, const NsReply *reply)
{
	struct sending *s = sending;
	struct record *r = list_empty(s->records) ? NULL : record_at(s->records->next);

	if (!r || (!reply->lost && reply->sequence < r->sequence))
		return volume_fail(s->volume, "the masters did not take a logged change",
				   err_text(-reply->error));
	/* A directory stays if the deletion of one of its files was canceled. */
	int result = reply->error && reply->error != ENOTEMPTY && r->sequence <= s->durable
			     ? keep_refused(s->volume, r, reply)
			     : 0;

	if (!result)
		record_free(s->volume, r);
	return result;
}

static int send_batch(struct sending *s)
{
	struct namespace_reply batch = {0};
	unsigned count = 0;
	int result = 0;

	for (struct list *l = s->records->next; !result && l != s->records && count++ < BATCH_PARTS_MAX;
	     l = l->next) {
		const struct record *r = record_at(l);
		result = r->has_blob && r->sequence > s->durable
				 ? add_with_copies(s->volume, r, &batch, &s->for_copies)
				 : batch_add(&batch, (struct slice){r->request, r->len});
	}
	if (!result)
		result = volume_send_batch(s->volume, (struct slice){batch.bytes, batch.len}, note_reply, s);
	(void)mem_free(batch.bytes);
	return result;
}

int records_send(struct volume *v, struct list *records, uint64_t durable)
{
	struct sending s = {v, records, durable, wait_begin(v, EVENT_NONE, REPLICA_WAIT_NS)};
	int r = 0;

	while (!r && !list_empty(records))
		r = send_batch(&s);
	return r;
}

int delegation_send_return(struct volume *v, uint64_t id, uint64_t sequence)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_send(v, &(struct volume_once){0},
			   (NsRequest){NS_REQUEST(RETURN), .delegation = id, .sequence = sequence}, &reply);
}

/* ---- the thread ---- */

static void take_records(struct delegation *d, uint64_t last, struct list *ret)
{
	list_for_each_safe (l, next, &d->queue) {
		if (record_at(l)->sequence > last)
			break;
		list_remove(l);
		list_push_back(ret, l);
	}
	d->sent = last;
}

/* Waits for a batch of durable records. False once the delegation ends. */
static bool next_batch(struct delegation *d, struct list *ret)
{
	struct volume_delegations *all = d->volume->delegations;

	LOCK_GUARD(&all->lock);
	while (d->state == DELEGATION_OPEN) {
		int64_t now_ns = clock_boot_ns(), end_ns = MIN(d->until_ns, d->used_ns + IDLE_NS);
		int64_t due_ns =
			list_empty(&d->queue) ? INT64_MAX : record_at(d->queue.next)->queued_ns + BATCH_NS;

		if (now_ns >= end_ns) {
			delegation_stop(d);
		} else if (now_ns < due_ns && d->durable < d->sent + BATCH_PARTS_MAX) {
			clock_cond_wait_until(&all->work, &all->lock,
					      clock_mono_ns() + MIN(due_ns, end_ns) - now_ns);
		} else if (make_durable(d, d->sent + 1)) {
			take_records(d, MIN(d->durable, d->sent + BATCH_PARTS_MAX), ret);
			return true;
		}
	}
	return false;
}

/* Returns the last record that all logs have. */
static uint64_t take_rest(struct delegation *d, struct list *ret)
{
	struct volume_delegations *all = d->volume->delegations;

	(void)pthread_mutex_lock(&all->order); /* the last mutation is queued by then */
	LOCK_GUARD(&all->lock);
	(void)pthread_mutex_unlock(&all->order);
	(void)make_durable(d, d->queued);
	take_records(d, d->queued, ret);
	return d->durable;
}

/* Only the end of the volume gives up on the masters, and then the records stay in the log. */
static bool send_rest(struct delegation *d, struct list *records)
{
	struct volume *v = d->volume;
	struct wait w = wait_begin(v, EVENT_NONE, INT64_MAX / 2);
	uint64_t durable = take_rest(d, records);

	while (records_send(v, records, durable) != 0 || delegation_send_return(v, d->id, d->queued) != 0)
		if (wait_next(&w) != 0)
			return false;
	if (durable < d->queued)
		repair_request(v);
	else if (durable)
		repair_check_holders(v, &d->logs);
	const NsLogRecord returned = {NS_INIT(log_record), .delegation = d->id, .returned = true};
	struct log_range unsynced = {0};
	if (durable) /* this only spares the next worker a request */
		(void)!write_log_add(v, &returned, NULL, &unsynced);
	return true;
}

void delegation_run_sender(struct work_item *work)
{
	CLEANUP(delegation_unref) struct delegation *d = CONTAINER_OF(work, struct delegation, sender);
	struct volume *v = d->volume;
	struct list records;

	list_init(&records);
	while (next_batch(d, &records) && records_send(v, &records, UINT64_MAX) == 0)
		wait_signal(v, EVENT_DELEGATION);
	delegation_recall_own(v, d->id);
	v->delegations->is_recovering = !send_rest(d, &records);
	list_for_each_safe (l, next, &records)
		record_free(v, record_at(l));
	write_log_unpin(v, &d->pin);

	(void)pthread_mutex_lock(&v->delegations->lock);
	delegation_note_end(d);
	(void)pthread_mutex_unlock(&v->delegations->lock);
	wait_signal(v, EVENT_DELEGATION);
}
