/*
 * Decodes a request, runs its operation at most once, and encodes the reply.
 */
#include "common/namespace/namespace.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/namespace/batch.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/execute.h"
#include "common/namespace/items.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/retired/retired.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/sweep.h"
#include "common/namespace/tokens.h"
#include "common/namespace/tree/tree.h"
#include "common/namespace/unused.h"
#include "common/namespace/undo/undo.h"
#include "common/namespace/upload/upload.h"

/* The leader's observer replaces this answer. */
static void ns_op_garbage(struct txn *t)
{
	t->reply.stale = true;
}

static struct key last_restore_key(uint64_t dataset)
{
	struct key k = {.len = 1, .bytes = {'R'}};

	key_add_number(&k, dataset);
	return k;
}

static void ns_op_last_restore(struct txn *t)
{
	t->reply.oldest_ns =
		MAX(t->totals->restored_ns, (int64_t)txn_get_number(t, last_restore_key(t->dataset)));
}

static ns_op *const operations[] = {
	[NS_OP(POLL)] = ns_op_poll,
	[NS_OP(LOOKUP)] = ns_op_lookup,
	[NS_OP(LIST)] = ns_op_list,
	[NS_OP(CONTENT)] = ns_op_content,
	[NS_OP(LOCATE)] = ns_op_locate,
	[NS_OP(HELD)] = ns_op_held,
	[NS_OP(LEASES)] = ns_op_leases,
	[NS_OP(PROGRESS)] = ns_op_progress,
	[NS_OP(PENDING)] = ns_op_pending,
	[NS_OP(CONFLICTS)] = ns_op_conflicts,
	[NS_OP(FLUSHED)] = ns_op_flushed,
	[NS_OP(CREATE)] = ns_op_create,
	[NS_OP(SETATTR)] = ns_op_setattr,
	[NS_OP(REMOVE)] = ns_op_remove,
	[NS_OP(RENAME)] = ns_op_rename,
	[NS_OP(ACQUIRE)] = ns_op_acquire,
	[NS_OP(COMMIT)] = ns_op_commit,
	[NS_OP(RELEASE)] = ns_op_release,
	[NS_OP(CONCAT)] = ns_op_concat,
	[NS_OP(MOVE_BLOBS)] = ns_op_move_blobs,
	[NS_OP(RENEW)] = ns_op_renew,
	[NS_OP(CLAIM)] = ns_op_claim,
	[NS_OP(FINISH)] = ns_op_finish,
	[NS_OP(FLUSH)] = ns_op_flush,
	[NS_OP(IMPORT)] = ns_op_import,
	[NS_OP(SWEEP)] = ns_op_sweep,
	[NS_OP(EXPIRE)] = ns_op_expire,
	[NS_OP(RESERVE)] = ns_op_reserve,
	[NS_OP(SETTLE)] = ns_op_settle,
	[NS_OP(UNDO)] = ns_op_undo,
	[NS_OP(DISCARD)] = ns_op_discard,
	[NS_OP(RETRY)] = ns_op_retry,
	[NS_OP(TEST_LOCK)] = ns_op_test_lock,
	[NS_OP(WATCH)] = ns_op_watch,
	[NS_OP(SESSION)] = ns_op_session,
	[NS_OP(LOCK)] = ns_op_lock,
	[NS_OP(DELEGATE_LOCKS)] = ns_op_delegate_locks,
	[NS_OP(RETURN_LOCKS)] = ns_op_return_locks,
	[NS_OP(LINK)] = ns_op_link,
	[NS_OP(XATTR)] = ns_op_xattr,
	[NS_OP(DESCRIBE)] = ns_op_describe,
	[NS_OP(SPILL)] = ns_op_spill,
	[NS_OP(DELETED)] = ns_op_deleted,
	[NS_OP(GARBAGE)] = ns_op_garbage,
	[NS_OP(LAST_RESTORE)] = ns_op_last_restore,
	[NS_OP(HOLD)] = ns_op_hold,
	[NS_OP(SET_SCOPE)] = ns_op_set_scope,
	[NS_OP(MEASURE)] = ns_op_measure,
	[NS_OP(PREPARE_MOVE)] = ns_op_prepare_move,
	[NS_OP(MOVE)] = ns_op_move,
	[NS_OP(UNFENCE)] = ns_op_unfence,
	[NS_OP(GONE)] = ns_op_gone,
	[NS_OP(DELEGATE)] = ns_op_delegate,
	[NS_OP(RETURN)] = ns_op_return,
	[NS_OP(REVALIDATE)] = ns_op_revalidate,
	[NS_OP(ACKNOWLEDGE)] = ns_op_acknowledge,
	[NS_OP(DROP_COPY)] = ns_op_drop_copy,
	[NS_OP(SET_ACCOUNTS)] = ns_op_set_accounts,
	[NS_OP(FILL)] = ns_op_fill,
	[NS_OP(KEEP_WINNER)] = ns_op_keep_winner,
	[NS_OP(READ_WINNER)] = ns_op_read_winner,
	[NS_OP(EVICT)] = ns_op_evict,
	[NS_OP(END_STAND_IN)] = ns_op_end_stand_in,
};

static void load_totals(struct txn *t)
{
	t->policy = NULL;
	t->totals = txn_get(t, key_table(t, TABLE_TOTALS), NS_TYPE(totals));
	if (!t->totals)
		t->totals = txn_new(t, NS_TYPE(totals));
	t->reply.now_ns = t->now = MAX(t->now, t->totals->clock_ns + 1);
}

static void decode_request(struct txn *t)
{
	txn_require(t, t->request.len <= NAMESPACE_REQUEST_MAX, -E2BIG);
	NsRequest *q = txn_decode(t, NS_TYPE(request), t->request);
	txn_require(t, (size_t)q->op < LENGTH(operations) && operations[q->op] && !q->base.n_unknown_fields,
		    -EOPNOTSUPP);
	txn_require(t, ns_format_accepts(t->format, q), -EOPNOTSUPP);
	txn_require(t,
		    ns_is_mutation(q) == (t->kv != NULL) && strlen(q->node) <= NS_NAME_MAX &&
			    q->path_max <= NS_PATH_MAX,
		    -EINVAL);
	if (!q->attributes)
		q->attributes = txn_new(t, NS_TYPE(inode));
	t->q = q;
}

/* A record of a delegation may follow later requests of its client. If it is refused, its holder sends it again as a request. */
static bool remembers_reply(struct txn *t)
{
	if (!t->q->client || !t->q->delegation_sequence)
		return t->q->client != 0;
	const NsClient *last = txn_get(t, key_id(t, TABLE_CLIENT, t->q->client), NS_TYPE(client));
	return t->delegation && !t->reply.error && (!last || last->sequence < t->q->client_sequence);
}

static void save(struct txn *t)
{
	const NsClient client = {NS_INIT(client), .sequence = t->q->client_sequence, .time_ns = t->now,
				 .reply = &t->reply};

	if (remembers_reply(t))
		txn_put(t, key_id(t, TABLE_CLIENT, t->q->client), &client.base);
	if (t->delegation)
		delegation_end_record(t);
	if (!t->totals->failing)
		t->totals->refusal = 0;
	t->totals->clock_ns = t->now;
	txn_put(t, key_table(t, TABLE_TOTALS), &t->totals->base);
}

static void execute(struct txn *t)
{
	load_totals(t);
	decode_request(t);
	if (t->q->delegation_sequence && !delegation_begin_record(t)) {
		save(t);
		return;
	}
	const NsClient *last = t->kv && !t->delegation
				       ? txn_get(t, key_id(t, TABLE_CLIENT, t->q->client), NS_TYPE(client))
				       : NULL;
	if (last && last->sequence >= t->q->client_sequence) {
		txn_require(t, last->sequence == t->q->client_sequence, -EALREADY);
		t->reply = *last->reply;
		t->replayed = true;
		return;
	}
	if (token_begin(t)) {
		t->replayed = true;
		return;
	}
	if (t->kv && !is_delegated_request(t)) {
		policy_update(t);
		fence_check(t);
		fill_check(t);
		blobs_note_contact(t);
	}
	operations[t->q->op](t);
	accounts_admit(t);
	spills_delete_emptied(t);
	if (!t->kv)
		return;
	token_end(t);
	save(t);
}

/* A refusal is remembered too, so that a late duplicate cannot succeed; but not one that invites a retry. */
static void refuse(struct txn *t)
{
	int error = t->reply.error;

	load_totals(t);
	if (t->delegation ||
	    (t->kv && t->q && error != EAGAIN && error != EBUSY && error != EALREADY &&
	     error != EINPROGRESS && error != ENOKEY && !(error == ENOSPC && t->q->evictable)))
		save(t);
}

static int run(struct txn *t)
{
	t->reply = (NsReply){NS_INIT(reply)};
	int r = txn_run(t, execute);
	if (r && r != -ENOMEM && !kv_error(t->view)) {
		if (t->kv)
			kv_abort(t->kv);
		for (struct txn_item *i = t->items; i; i = i->next)
			i->item.changed = false;
		t->reply = (NsReply){NS_INIT(reply),
				     .error = -r,
				     .n_imports = t->reply.n_imports,
				     .imports = t->reply.imports,
				     .stale = t->reply.stale,
				     .n_delegations = t->reply.n_delegations,
				     .delegations = t->reply.delegations,
				     .import_name = t->reply.import_name,
				     .check_marker = t->reply.check_marker,
				     .stand_in = t->reply.stand_in,
				     .import_entries = t->reply.import_entries};
		r = txn_run(t, refuse);
	}
	if (!r)
		r = txn_run(t, reasons_explain);
	t->reply.totals = t->totals;
	t->reply.format = txn_has(t, NS_FORMAT_FIELD) ? t->format : 0;
	t->reply.metadata_limit =
		r || (t->format && !txn_has(t, NS_METADATA_LIMITS)) ? 0 : limits_of_dataset(t);
	return r;
}

static int answer(struct txn *t, struct namespace_reply *ret)
{
	int r = run(t);

	if (!r && t->observe && t->q)
		t->observe(t);
	if (kv_error(t->view))
		r = kv_error(t->view);
	t->encoded.len = 0;
	if (!r)
		r = codec_encode(&t->encoded, &t->reply.base);
	ret->bytes = r ? NULL : TAKE(t->encoded.bytes);
	ret->len = r ? 0 : t->encoded.len;
	txn_done(t);
	return r;
}

static int answer_and_commit(struct txn *t, struct namespace_reply *ret)
{
	int r = answer(t, ret);

	if (t->kv && !r)
		return kv_commit(t->kv);
	if (t->kv)
		kv_abort(t->kv);
	return r;
}

/* Each request is a transaction of its own. A reply that does not fit is left empty, and its sender asks again. */
static int answer_batch(const struct txn *model, struct namespace_reply *ret)
{
	struct slice rest = model->request;
	struct txn t = *model;
	int r = 0;

	*ret = (struct namespace_reply){0};
	for (unsigned i = 0; !r && i < BATCH_PARTS_MAX && batch_next(&rest, &t.request); i++, t = *model) {
		struct namespace_reply part = {0};
		r = answer_and_commit(&t, &part);
		if (!r)
			r = batch_add(ret, (struct slice){part.bytes,
							  ret->len + part.len < NAMESPACE_REPLY_MAX ? part.len
												    : 0});
		(void)mem_free(part.bytes);
	}
	if (r)
		ret->bytes = mem_free(ret->bytes);
	return r;
}

int txn_answer(struct txn *t, struct namespace_reply *ret)
{
	struct slice rest = t->request, first;

	return txn_has(t, NS_BATCHES) && batch_next(&rest, &first) ? answer_batch(t, ret)
								   : answer_and_commit(t, ret);
}

int namespace_apply(struct kv *kv, uint32_t format, uint64_t dataset, int64_t now_ns, struct slice request,
		    struct namespace_reply *ret)
{
	return txn_answer(&(struct txn){.kv = kv,
					.view = kv_now(kv),
					.format = format,
					.dataset = dataset,
					.now = now_ns,
					.request = request},
			  ret);
}

int namespace_query(const struct kv_view *view, uint32_t format, uint64_t dataset, int64_t now_ns,
		    struct slice request, struct namespace_reply *ret)
{
	return txn_answer(&(struct txn){.view = view,
					.format = format,
					.dataset = dataset,
					.now = now_ns,
					.request = request},
			  ret);
}

static void run_own_step(struct txn *t)
{
	load_totals(t);
	t->own_step(t); /* the spills that a restore releases stay, since a newer backup may need them */
	save(t);
}

/* Runs a step that no request caused, with one transaction for each page of it. */
static int run_pages(struct kv *kv, uint32_t format, uint64_t dataset, int64_t now_ns, ns_op *step)
{
	uint8_t cursor[KV_KEY_MAX];
	NsRequest q = LARDER__NS__REQUEST__INIT;

	q.format = format;
	q.path_max = NS_PATH_MAX;
	q.write_back = true;
	q.cursor.data = cursor;
	for (bool more = true; more;) {
		struct txn t = {.kv = kv,
				.view = kv_now(kv),
				.format = format,
				.dataset = dataset,
				.now = now_ns,
				.q = &q,
				.reply = LARDER__NS__REPLY__INIT,
				.own_step = step};
		int r = txn_run(&t, run_own_step);
		more = t.reply.more;
		q.cursor.len = t.reply.cursor.len;
		if (q.cursor.len)
			memcpy(cursor, t.reply.cursor.data, q.cursor.len);
		txn_done(&t);
		if (r)
			kv_abort(kv);
		if (r || (r = kv_commit(kv)) != 0)
			return r;
	}
	return 0;
}

int namespace_upgrade(struct kv *kv, uint64_t dataset, uint32_t from, uint32_t to)
{
	static const struct {
		enum ns_behavior behavior;
		ns_op *step;
	} conversions[] = {{NS_UPLOAD_ORDER, order_adopt_changes},
			   {NS_METADATA_LIMITS, limits_estimate_usage},
			   {NS_BASES, rewrites_adopt_bases}};
	int r = 0;

	for (size_t i = 0; !r && i < LENGTH(conversions); i++) {
		enum ns_behavior behavior = conversions[i].behavior;
		if (!ns_format_has(from, behavior) && ns_format_has(to, behavior))
			r = run_pages(kv, ns_format_of(behavior), dataset, 0, conversions[i].step);
	}
	return r;
}

int namespace_restore(struct kv *kv, uint64_t dataset, int64_t now_ns)
{
	ns_op *const steps[] = {restore_delegations, restore_bases,  restore_moves,   restore_markers,
				restore_changes,     restore_leases, restore_readers, restore_totals};
	int r = 0;

	for (size_t i = 0; !r && i < LENGTH(steps); i++)
		r = run_pages(kv, NAMESPACE_FORMAT, dataset, now_ns, steps[i]);
	return r;
}

static void find_last_restore(struct txn *t)
{
	load_totals(t);
	ns_op_last_restore(t);
}

int namespace_keep_last_restore(struct kv *kv, uint64_t dataset, int64_t least_ns)
{
	struct txn t = {.view = kv_now(kv), .dataset = dataset};
	const struct key k = last_restore_key(dataset);
	uint8_t value[8];
	int r = txn_run(&t, find_last_restore);
	int64_t restored_ns = r ? 0 : MAX(t.reply.oldest_ns, least_ns);

	txn_done(&t);
	if (!restored_ns)
		return r;
	put_le64(value, (uint64_t)restored_ns);
	r = kv_put(kv, (struct slice){k.bytes, k.len}, (struct slice){value, sizeof value});
	return r ? r : kv_commit(kv);
}

static void count_entries(struct txn *t)
{
	load_totals(t);
	t->reply.count = t->totals->files + t->totals->changes + t->totals->delegations +
			 inode_get(t, NS_ROOT)->entries;
}

int namespace_is_empty(const struct kv_view *view, uint64_t dataset)
{
	struct txn t = {.view = view, .dataset = dataset};
	int r = txn_run(&t, count_entries);

	txn_done(&t);
	if (!r)
		r = kv_error(view);
	return r ? r : !t.reply.count;
}

int namespace_is_unused(const struct kv_view *view, uint64_t dataset)
{
	struct txn t = {.view = view, .dataset = dataset};
	int r = txn_run(&t, load_totals);
	bool is_unused = !r && !t.totals->last_inode && !t.totals->changes && !t.totals->restored_ns;

	txn_done(&t);
	if (!r)
		r = kv_error(view);
	return r ? r : is_unused;
}

static void count_blobs_of_sender(struct txn *t)
{
	t->reply.count = blobs_held_by(t, t->q->node);
}

int namespace_has_holder(const struct kv_view *view, uint64_t dataset, const char *node)
{
	NsRequest q = {NS_INIT(request), .node = ns_text(node)};
	struct txn t = {.view = view, .dataset = dataset, .q = &q};
	int r = txn_run(&t, count_blobs_of_sender);
	bool holds = t.reply.count != 0;

	txn_done(&t);
	if (!r)
		r = kv_error(view);
	return r ? r : holds;
}

bool namespace_asks_last_restore(struct slice request)
{
	const uint8_t encoded[] = {1u << 3, NS_OP(LAST_RESTORE)}; /* only the field `op` */

	return request.len == sizeof encoded && memcmp(request.p, encoded, sizeof encoded) == 0;
}

bool namespace_is_about_accounts(struct slice request)
{
	NsRequest *q = batch_is(request) ? NULL : larder__ns__request__unpack(NULL, request.len, request.p);
	bool is = q && (q->op == NS_OP(SET_ACCOUNTS) || (q->op == NS_OP(POLL) && q->n_accounts));

	larder__ns__request__free_unpacked(q, NULL);
	return is;
}

int namespace_drop(struct kv *kv, uint64_t dataset, unsigned limit)
{
	struct txn t = {.view = kv_now(kv), .dataset = dataset};
	struct key all = key_table(&t, TABLE_TOTALS);
	bool more;

	all.len--;
	for (struct scan s = scan_prefix(all); (more = scan_next(&t, &s)) && limit; limit--) {
		int r = kv_delete(kv, (struct slice){s.at.bytes, s.at.len});
		if (r) {
			kv_abort(kv);
			return r;
		}
	}
	int r = kv_commit(kv);
	return r ? r : more;
}

void namespace_usage(const struct kv_view *view, uint64_t dataset, struct namespace_usage *ret)
{
	struct txn t = {.view = view, .dataset = dataset}; /* the empty request is POLL */

	/* Callers must not conclude from a failure that nothing is pending. */
	*ret = (struct namespace_usage){
		.pending_changes = 1, .oldest_pending_ns = 1, .last_error = "out of memory"};
	if (run(&t) == 0)
		ns_usage_of(&t.reply, ret);
	txn_done(&t);
}
