/*
 * Answers requests under this node's delegation. One that it cannot answer or make durable ends the delegation, and then goes
 * to the masters, who recognize it if they have its record.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/delegation/private.h"
#include "common/base/mem.h"

#define QUEUED_MAX 1024u /* records; then writers wait */

int delegations_open(struct volume *v)
{
	struct volume_delegations *all = v->delegations = mem_alloc(sizeof *all);

	if (!all)
		return -ENOMEM;
	*all = (struct volume_delegations){.volume = v,
					   .intake = PTHREAD_MUTEX_INITIALIZER,
					   .order = PTHREAD_MUTEX_INITIALIZER,
					   .lock = PTHREAD_MUTEX_INITIALIZER};
	clock_cond_init(&all->work);
	clock_cond_init(&all->synced);
	list_init(&all->logged);
	return delegations_recover(v);
}

void delegations_close(struct volume *v)
{
	if (v->delegations)
		delegations_free_logged(v);
	v->delegations = mem_free(v->delegations);
}

static struct delegation *current_of(struct volume *v)
{
	LOCK_GUARD(&v->delegations->lock);
	if (v->delegations->current)
		v->delegations->current->refs++;
	return v->delegations->current;
}

static bool drops_last_reference(struct delegation *d)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	return --d->refs == 0;
}

struct delegation *delegation_unref(struct delegation *d)
{
	if (!d || !drops_last_reference(d))
		return NULL;
	(void)delegated_tree_free(d->tree);
	holders_done(&d->logs);
	return mem_free(d);
}

/* ---- ending ---- */

void delegation_stop(struct delegation *d)
{
	ASSERT_LOCKED(&d->volume->delegations->lock);
	if (d->state >= DELEGATION_ENDING)
		return;
	d->state = DELEGATION_ENDING;
	(void)pthread_cond_signal(&d->volume->delegations->work);
}

void delegation_recall_own(struct volume *v, uint64_t id)
{
	LOCK_GUARD(&v->delegations->lock);
	struct delegation *d = v->delegations->current;

	if (!d || (id && d->id != id))
		return;
	d->was_recalled |= d->state == DELEGATION_OPEN;
	delegation_stop(d);
}

/* A new session may have lost a recall, or follows a `larder sync`. */
static bool is_open(struct delegation *d)
{
	if (clock_boot_ns() >= d->until_ns || delegated_tree_is_full(d->tree) ||
	    lease_cache_session(volume_cache(d->volume)) != d->session ||
	    volume_totals(d->volume).restored_ns != d->restored_ns)
		delegation_stop(d);
	return d->state == DELEGATION_OPEN;
}

/* Waits for the sender as a request waits for the masters. */
static int await(struct volume *v, bool (*holds)(void *ctx), void *ctx)
{
	if (holds(ctx))
		return 0;
	int64_t timeout_ns = v->replaced               ? NS_PER_S
			     : volume_current_waiter() ? v->all->config.masters_wait_ns
						       : STALL_TIMEOUT_NS;
	struct wait w = wait_begin(v, EVENT_DELEGATION, timeout_ns);
	int r = 0;

	while (!r && !holds(ctx))
		r = wait_next(&w);
	return r == -ETIMEDOUT ? volume_fail(v, "a metadata request failed",
					     "the masters have not taken this node's earlier changes")
			       : r;
}

static bool has_recovered(void *all)
{
	return !((struct volume_delegations *)all)->is_recovering;
}

static bool stop_and_test(void *delegation)
{
	struct delegation *d = delegation;

	LOCK_GUARD(&d->volume->delegations->lock);
	delegation_stop(d);
	return d->state == DELEGATION_ENDED;
}

static int end(struct delegation *d)
{
	return await(d->volume, stop_and_test, d);
}

int delegation_return_own(struct volume *v)
{
	CLEANUP(delegation_unref) struct delegation *d = current_of(v);

	return d ? end(d) : 0;
}

/* ---- mutations ---- */

static bool owns_lease(const struct delegation *d, uint64_t lease)
{
	ASSERT_LOCKED(&d->volume->delegations->lock);
	return (lease & NS_DELEGATION_BITS) == d->id || delegated_tree_has_lease(d->tree, lease);
}

static bool has_room(void *delegation)
{
	const struct delegation *d = delegation;

	LOCK_GUARD(&d->volume->delegations->lock);
	return d->queued - d->sent < QUEUED_MAX || d->state != DELEGATION_OPEN;
}

static bool changes_names(const NsRequest *q)
{
	return q->op == NS_OP(CREATE) || q->op == NS_OP(REMOVE) || q->op == NS_OP(RENAME);
}

/* A temporary file that is to be published at q->path. */
static bool creates_draft(const NsRequest *q)
{
	return q->op == NS_OP(CREATE) && !q->inode && q->path;
}

/* Fills in @r and @entry if it returns a reply. */
static NsReply *apply(struct delegation *d, NsRequest q, struct record *r, NsLogRecord *entry)
{
	int64_t known_ns = volume_totals(d->volume).clock_ns;

	LOCK_GUARD(&d->volume->delegations->lock);
	if (!is_open(d))
		return NULL;
	r->queued_ns = d->used_ns = clock_boot_ns();
	q.session = d->session;
	q.delegation_sequence = entry->sequence = r->sequence = d->queued + 1;
	q.stamp_ns = d->stamp_ns = MAX(MAX(d->stamp_ns, known_ns) + 1, d->used_ns + d->clock_offset_ns);
	entry->acknowledged = d->durable;
	d->changes += changes_names(&q);
	return delegated_tree_apply(d->tree, q, r->request, &r->len);
}

/* Takes @r. */
static void enqueue(struct delegation *d, struct record *r, const NsLogRecord *entry)
{
	struct volume_delegations *all = d->volume->delegations;
	struct log_range range = d->range;
	int logged = write_log_add(d->volume, entry, d->logs.count > 1 ? &r->batch : NULL, &range);
	struct record *smaller = mem_resize(r, 1, sizeof *r + r->len);

	r = smaller ? smaller : r;
	volume_count_uncommitted(d->volume, r->staged_bytes);
	LOCK_GUARD(&all->lock);
	if (list_empty(&d->queue))
		(void)pthread_cond_signal(&all->work);
	list_push_back(&d->queue, &r->link);
	d->queued = r->sequence;
	d->range = range;
	if (logged) {
		d->logs_state = LOGS_FAILED;
		delegation_stop(d);
	}
}

static NsReply *apply_and_enqueue(struct delegation *d, const NsRequest *q, NsLogRecord *entry)
{
	struct record *r = record_new(DELEGATED_REQUEST_MAX);

	LOCK_GUARD(&d->volume->delegations->order);
	NsReply *reply = r ? apply(d, *q, r, entry) : NULL;
	if (!reply)
		return mem_free(r);
	for (size_t i = 0; i < q->n_blobs; i++)
		r->staged_bytes += q->blobs[i]->size;
	r->has_blob = entry->blob != NULL;
	entry->delegation = d->id;
	entry->request = (ProtobufCBinaryData){r->len, r->request};
	enqueue(d, r, entry);
	return reply;
}

/* Nothing is promised for a new file or a write before the next close or fsync, and nobody waits for a RELEASE. */
static bool needs_flush(const NsRequest *q, const NsReply *reply)
{
	if (q->op == NS_OP(CREATE) || q->op == NS_OP(SETATTR))
		return !reply->inode->unfinished;
	return q->op != NS_OP(ACQUIRE) && q->op != NS_OP(RELEASE);
}

static bool is_logged(struct delegation *d)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	return d->logs_state != LOGS_FAILED;
}

static NsReply *mutate(struct delegation *d, const NsRequest *q, NsLogRecord entry, bool *ret_recorded)
{
	NsReply *reply = await(d->volume, has_room, d) == 0 ? apply_and_enqueue(d, q, &entry) : NULL;

	*ret_recorded = reply != NULL;
	if (!reply)
		return NULL;
	/* Or a replica that takes over would let another node create the same name. */
	bool is_safe = needs_flush(q, reply)                    ? delegation_make_durable(d, entry.sequence)
		       : q->op == NS_OP(CREATE) && q->exclusive ? delegation_share(d, entry.sequence)
								: is_logged(d);
	if (q->op != NS_OP(ACQUIRE) && q->op != NS_OP(RELEASE))
		watch_note_own_change(d->volume, reply);
	return is_safe ? reply : ns_reply_free(reply);
}

bool delegation_has_lease(struct volume *v, uint64_t lease)
{
	LOCK_GUARD(&v->delegations->lock);
	return v->delegations->current && owns_lease(v->delegations->current, lease);
}

NsReply *delegation_commit(struct volume *v, NsRequest q, void *data, struct blob_label *label,
			   bool *ret_recorded)
{
	CLEANUP(delegation_unref) struct delegation *d = current_of(v);
	NsBlob held = *q.blobs[0];
	const NsLogRecord entry = {NS_INIT(log_record), .blob = q.blobs[0], .data = {held.size, data},
				   .label = {label->len, label->bytes}};

	*ret_recorded = false;
	if (!d || !delegation_has_lease(v, q.lease) || d->logs.count < volume_spec(v)->write.replicas)
		return NULL;
	held.holders = d->logs.names;
	held.n_holders = d->logs.count;
	q.blobs = &(NsBlob *){&held};
	q.node = ns_text(volume_node(v));
	volume_fit_request(v, &q);
	return mutate(d, &q, entry, ret_recorded);
}

static uint64_t last_record_for(struct delegation *d, uint64_t id)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	return !id || delegated_tree_has_made(d->tree, id) || delegated_tree_has_adopted(d->tree, id)
		       ? d->queued
		       : 0;
}

int delegation_sync(struct volume *v, uint64_t id)
{
	CLEANUP(delegation_unref) struct delegation *d = current_of(v);

	if (!d)
		return await(v, has_recovered, v->delegations);
	return delegation_make_durable(d, last_record_for(d, id)) ? 0 : end(d);
}

/* ---- routing ---- */

static bool is_about_locks(const NsRequest *q)
{
	return q->op == NS_OP(LOCK) || q->op == NS_OP(TEST_LOCK) || q->op == NS_OP(DELEGATE_LOCKS) ||
	       q->op == NS_OP(RETURN_LOCKS);
}

/* The masters would recall the delegation too, but not for files that they have yet to hear of. They can look up the older names
 * of its directories, and locks are no part of an inode. */
static bool must_end_for_inode(struct delegation *d, const NsRequest *q, uint64_t id)
{
	if (delegated_tree_has_adopted(d->tree, id) || delegated_tree_has_stored_file(d->tree, id))
		return !is_about_locks(q);
	return is_open(d) && !changes_names(q) && q->op != NS_OP(LIST) ? delegated_tree_has_made(d->tree, id)
								       : delegated_tree_has(d->tree, id);
}

/* The directory of a granted entry need not be granted. */
static bool must_end_for_entry(struct delegation *d, const NsRequest *q)
{
	const NsRequest lookup = {NS_REQUEST(LOOKUP), .inode = q->inode, .path = q->path};
	CLEANUP(ns_reply_free)
	NsReply *found = changes_names(q) ? delegated_tree_query(d->tree, &lookup) : NULL;

	return found != NULL;
}

static bool must_end_for(struct delegation *d, const NsRequest *q)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	return q->op == NS_OP(MEASURE) || must_end_for_inode(d, q, q->inode) ||
	       must_end_for_inode(d, q, q->to_inode) || owns_lease(d, q->lease) ||
	       (q->n_entries && must_end_for_inode(d, q, q->entries[0]->id)) ||
	       (q->n_leases && owns_lease(d, q->leases[0])) || must_end_for_entry(d, q);
}

static NsReply *query(struct delegation *d, const NsRequest *q)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	return is_open(d) ? delegated_tree_query(d->tree, q) : NULL;
}

NsReply *delegation_inode(struct volume *v, uint64_t id)
{
	const NsRequest q = {NS_REQUEST(LOOKUP), .inode = id};

	LOCK_GUARD(&v->delegations->lock);
	struct delegation *d = v->delegations->current;

	return d && d->tree && delegated_tree_has(d->tree, id) ? delegated_tree_query(d->tree, &q) : NULL;
}

/* Only the masters know whether a filler is still the current one. */
static bool may_apply(struct delegation *d, const NsRequest *q)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	if (creates_draft(q))
		return !q->filler && ns_format_has(q->format, NS_ADOPTIONS) &&
		       delegated_tree_parent_of(d->tree, q->path);
	return !q->filler && !is_about_locks(q) &&
	       (owns_lease(d, q->lease) || delegated_tree_has(d->tree, q->inode));
}

static bool is_about_files(const NsRequest *q)
{
	return !q->ignores_delegations && !q->delegation &&
	       (q->inode || q->lease || q->op == NS_OP(LEASES) ||
		(q->op == NS_OP(RENEW) && (q->time_ns || q->error)));
}

int delegation_answer(struct volume *v, const NsRequest *q, bool is_repeated, NsReply **ret)
{
	bool recorded = false;

	if (!is_about_files(q))
		return 0;
	int r = await(v, has_recovered, v->delegations);
	if (!r && changes_names(q) && (q->inode > NS_UPLOADS || creates_draft(q)) && !q->prefixes &&
	    !is_repeated)
		delegation_consider(v, q);
	CLEANUP(delegation_unref) struct delegation *d = r ? NULL : current_of(v);
	if (!d)
		return r;

	if (!ns_is_mutation(q) || q->op == NS_OP(RESERVE))
		*ret = query(d, q);
	else if (!is_repeated && may_apply(d, q))
		*ret = mutate(d, q, (NsLogRecord){NS_INIT(log_record)}, &recorded);
	if (*ret)
		return -(*ret)->error;
	return recorded || must_end_for(d, q) ? end(d) : 0;
}

int64_t delegation_lease_end(struct volume *v, uint64_t id, const NsReply *reply)
{
	LOCK_GUARD(&v->delegations->lock);
	struct delegation *d = v->delegations->current;

	if (!d || d->id != reply->answered_by || !is_open(d) ||
	    !delegated_tree_is_unchanged(d->tree, id, reply->totals->clock_ns))
		return 0;
	return MIN(d->until_ns, lease_cache_session_end(volume_cache(v)));
}
