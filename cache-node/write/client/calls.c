/*
 * Requests to the namespace.
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/write/client/private.h"
#include "cache-node/write/report.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/namespace/batch.h"

#define CLAIM_PAUSE_NS (50 * NS_PER_MS) /* lets the files of a steady writer be claimed together */
#define REPLACED_MS    1000u            /* the timeout once the masters no longer list the namespace */
#define ATTEMPT_MS     5000u            /* of a request that has a waiter; then it is sent again */

#define OLD_FORMAT_PAUSE_US    1000000u
#define REPLACEMENT_WARNING_NS (86400 * NS_PER_S)

static _Atomic uint64_t request_counts[NS_OP(RETURN_LOCKS) + 1];
static thread_local uint64_t own_requests;

uint64_t volumes_count_own_requests(void)
{
	return own_requests;
}

void volumes_count_requests(volumes_count_fn *visit, void *ctx)
{
	const ProtobufCEnumDescriptor *ops = &larder__ns__request__op__descriptor;

	for (const ProtobufCEnumValue *op = ops->values; op < ops->values + ops->n_values; op++)
		visit(ctx, op->name, request_counts[op->value]);
}

int client_open(struct volume *v)
{
	struct volume_client *c = v->client = mem_calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	c->volume = v;
	c->metadata_quota = volume_spec(v)->write.metadata_limit;
	c->in_contact_since_ns = clock_mono_ns();
	batcher_init(&c->batcher, v->channel);
	lease_cache_init(&c->cache, &v->all->leased_bytes);
	list_init(&c->listeners);
	(void)pthread_rwlock_init(&c->listeners_lock, NULL);
	(void)pthread_mutex_init(&c->lock, NULL);
	(void)pthread_mutex_init(&c->patterns.lock, NULL);
	return 0;
}

void client_close(struct volume *v)
{
	if (!v->client)
		return;
	volume_free_lifetimes(v);
	volume_free_policies(v);
	glob_cache_done(&v->client->patterns.cache);
	(void)mem_free(v->client->patterns.warning);
	lease_cache_done(&v->client->cache);
	v->client = mem_free(v->client);
}

int64_t client_contact_ns(const struct volume *v)
{
	return clock_mono_ns() - v->client->in_contact_since_ns;
}

bool client_is_cut_off(const struct volume *v)
{
	return v->client->silent_since_ns != 0;
}

bool client_is_forgotten(const struct volume *v)
{
	return v->client->unanswered && !v->client->deleted;
}

struct volume_totals volume_totals(const struct volume *v)
{
	LOCK_GUARD(&v->client->lock);
	return v->client->totals;
}

char *volume_replacement_warning(struct volume *v)
{
	LOCK_GUARD(&v->client->lock);
	return *v->client->replaced_directory
		       ? mem_printf(
				 "the directory %s was replaced without a previous copy, so the store has no whole version of it "
				 "during its upload; give each checkpoint a new name",
				 v->client->replaced_directory)
		       : NULL;
}

static struct sender take_sender(struct volume *v)
{
	LOCK_GUARD(&v->client->lock);
	struct sender c = v->client->sender_count ? v->client->senders[--v->client->sender_count]
						  : (struct sender){.id = random_id()};
	c.sequence++;
	return c;
}

static void return_sender(struct volume *v, struct sender c)
{
	LOCK_GUARD(&v->client->lock);
	if (v->client->sender_count < SENDERS_MAX)
		v->client->senders[v->client->sender_count++] = c;
}

static void note_totals(struct volume_client *c, const NsReply *reply)
{
	const NsTotals *t = reply->totals;

	LOCK_GUARD(&c->lock);
	if (t->clock_ns < c->totals.clock_ns && t->restored_ns == c->totals.restored_ns)
		return;
	(void)snprintf(c->replaced_directory, sizeof c->replaced_directory, "%s",
		       reply->now_ns - t->replaced_ns < REPLACEMENT_WARNING_NS ? t->replaced_directory : "");
	c->totals = (struct volume_totals){.policy = t->policy,
					   .staged_bytes = t->staged_bytes,
					   .bytes = t->bytes,
					   .files = t->files,
					   .readers = t->readers,
					   .unlinked = t->unlinked,
					   .hidden = t->hidden,
					   .quiet_conflicts = t->quiet_conflicts,
					   .markers = t->markers,
					   .winners = t->winners,
					   .unanswered = t->unanswered,
					   .doubled_bytes = t->doubled_bytes,
					   .failing = t->failing,
					   .fences = t->fences,
					   .metadata_bytes = t->metadata_bytes -
							     MIN(t->metadata_bytes, t->imported_bytes),
					   .metadata_share = ns_metadata_share(reply),
					   .clock_ns = t->clock_ns,
					   .restored_ns = t->restored_ns,
					   .expired_ns = t->expired_ns,
					   .survey_ns = t->survey_ns,
					   .surveyed_ns = t->surveyed_ns,
					   .last_survey_ns = ns_last_survey_ns(t)};
}

int64_t volume_report_wanted_ns(const struct volume *v)
{
	return v->client->report_wanted_ns;
}

static void note_reply(struct volume *v, const NsRequest *q, const NsReply *reply)
{
	int64_t wait_ns = reply->due_ns - reply->now_ns;

	note_totals(v->client, reply);
	/* A claim goes into the log. The change's own node will most likely have taken it by then, so a bystander looks first. */
	if (reply->due_ns && wait_ns > 0 && q->op == NS_OP(POLL) && !reply->pending && !reply->count)
		volume_poll_soon(v, wait_ns);
	else if (reply->due_ns)
		volume_claim_soon(v, wait_ns > 0 && q->write_back ? MAX(wait_ns, CLAIM_PAUSE_NS) : wait_ns);
}

/* Nobody waits for the result of a write-back. */
static struct namespace_channel *channel_for(struct volume *v, const NsRequest *q, bool is_lazy)
{
	if (q->op == NS_OP(WATCH) || q->op == NS_OP(SESSION) || q->op == NS_OP(LIST) ||
	    q->op == NS_OP(DELETED) || q->op == NS_OP(DELEGATE) || q->op == NS_OP(POLL) ||
	    q->op == NS_OP(RENEW) || q->op == NS_OP(REVALIDATE) || (q->op == NS_OP(LOOKUP) && q->count))
		return v->channel;
	if (q->op == NS_OP(FINISH) && q->write_back && agenda_count_ending(v, 0)) /* a CLAIM follows */
		return &v->client->batcher.patient;
	return q->write_back && (is_lazy || q->op == NS_OP(FINISH)) ? &v->client->batcher.lazy
								    : &v->client->batcher.prompt;
}

/* Masters of the previous release may hold a format that this node does not serve. That is waited out like an outage. */
static int call_once(struct volume *v, const NsRequest *q, bool is_lazy, unsigned timeout_ms, NsReply **ret,
		     struct err *err)
{
	int r = ns_call(v->format ? channel_for(v, q, is_lazy) : v->channel, q, timeout_ms, ret, err);

	if (!*ret || volume_note_format(v, *ret, err) == 0)
		return r;
	*ret = ns_reply_free(*ret);
	(void)volume_fail(v, "waiting for the masters", err->text);
	(void)usleep(OLD_FORMAT_PAUSE_US);
	return -ETIMEDOUT;
}

/* A signal does not end a short outage: the caller could not tell whether its change was made. */
static int call_patiently(struct volume *v, const NsRequest *q, bool is_lazy, NsReply **ret, struct err *err)
{
	const struct volume_waiter *waiter = volume_current_waiter();
	int64_t began_ns = clock_mono_ns();
	PROFILE_WAIT(WAIT_MASTERS);

	for (unsigned attempt = 0;; attempt++) {
		/* The second attempt is longer, for an overloaded master. */
		bool is_long = attempt == 1 && v->all->config.masters_wait_ns > STALL_TIMEOUT_NS;
		unsigned attempt_ms = is_long ? 2 * ATTEMPT_MS : ATTEMPT_MS,
			 stall_ms = STALL_TIMEOUT_NS / NS_PER_MS;
		unsigned timeout_ms = v->replaced ? REPLACED_MS : waiter ? attempt_ms : stall_ms;
		int r = call_once(v, q, is_lazy, timeout_ms, ret, err);
		if (!*ret && r == -ENOENT)
			v->client->deleted = true;
		if (v->replaced || v->client->unanswered)
			v->client->unanswered = !*ret && r == -ETIMEDOUT;
		int64_t now_ns = clock_mono_ns(), none = 0;
		if (!*ret || now_ns - began_ns > NS_LEASE_NS / 4)
			v->client->in_contact_since_ns = now_ns;
		if (*ret && v->client->silent_since_ns)
			v->client->silent_since_ns = 0;
		if (*ret || r != -ETIMEDOUT)
			return r;
		(void)atomic_compare_exchange_strong(&v->client->silent_since_ns, &none, began_ns);
		if (!waiter || v->stopping || v->replaced ||
		    now_ns - began_ns >= v->all->config.masters_wait_ns)
			return r;
		int64_t since_ns = v->client->silent_since_ns;
		if (now_ns - (since_ns ? since_ns : began_ns) >= STALL_TIMEOUT_NS &&
		    waiter->is_interrupted(waiter->ctx))
			return -EINTR;
	}
}

/* The masters usually have the policy already. */
static int call_with_policy(struct volume *v, NsRequest *q, bool is_lazy, NsReply **ret, struct err *err)
{
	NsPolicy *omitted = q->policy && q->policy_id == volume_totals(v).policy ? TAKE(q->policy) : NULL;
	int r = call_patiently(v, q, is_lazy, ret, err);

	if (r != -ENOKEY || !omitted)
		return r;
	*ret = ns_reply_free(*ret);
	q->policy = omitted;
	return call_patiently(v, q, is_lazy, ret, err);
}

static bool may_cause_work(const NsRequest *q, const NsTotals *after)
{
	if (q->op == NS_OP(HOLD) && q->holds->kind == NS_REPORT(CHANGES))
		return after->unlinked || after->changes || after->surveyed_ns < ns_last_survey_ns(after);
	return ns_is_mutation(q) && q->op != NS_OP(SESSION);
}

static int send_once(struct volume *v, const struct volume_once *once, NsRequest q, bool is_lazy,
		     NsReply **ret)
{
	bool pooled = !once && ns_is_mutation(&q);
	struct sender client = {0};
	struct err err = {0};

	*ret = NULL;
	for (struct wait w = wait_begin(v, EVENT_NONE, STALL_TIMEOUT_NS); !volume_node(v);)
		if (wait_next(&w) != 0)
			return volume_fail(v, "a metadata request failed",
					   "this node has no certificate yet");
	if (once || pooled)
		client = once ? (struct sender){once->client, once->sequence} : take_sender(v);
	q.client = client.id;
	q.client_sequence = client.sequence;
	q.node = ns_text(volume_node(v));
	volume_fit_request(v, &q);
	int r = v->hooks->answer(v, &q, once && once->repeated, ret);
	if (r || *ret) {
		if (pooled)
			return_sender(v, client);
		return r;
	}
	CHECK((size_t)q.op < LENGTH(request_counts));
	request_counts[q.op]++;
	own_requests++;
	if (q.op != NS_OP(WATCH))
		q.session = lease_cache_session(&v->client->cache);
	int64_t asked_ns = clock_boot_ns();
	r = call_with_policy(v, &q, is_lazy, ret, &err);
	watch_note_reply(v, &q, *ret, asked_ns);
	if (pooled)
		return_sender(v, client);
	if (!*ret) {
		(void)volume_fail(v, "a metadata request failed", err_words(&err, r));
		return r == -EINTR ? r : -EIO;
	}
	if (q.op != NS_OP(WATCH)) /* its totals are as old as its wait */
		note_reply(v, &q, *ret);
	if (may_cause_work(&q, (*ret)->totals))
		volume_poll_soon(v, NS_PER_S);
	return r;
}

int volume_send_batch(struct volume *v, struct slice batch, int (*visit)(void *ctx, const NsReply *reply),
		      void *ctx)
{
	struct namespace_reply replies = {0};
	struct err err = {0};

	request_counts[NS_OP(DELEGATE)]++;
	int r = v->channel->call(v->channel, true, batch, STALL_TIMEOUT_NS / NS_PER_MS, &replies, &err);
	if (r)
		return volume_fail(v, "a metadata request failed", err_words(&err, r));

	struct slice rest = {replies.bytes, replies.len}, part;
	for (r = batch_is(rest) ? 0 : -EBADMSG; !r && batch_next(&rest, &part);) {
		CLEANUP(ns_reply_free) NsReply *reply = larder__ns__reply__unpack(NULL, part.len, part.p);
		if (reply && reply->totals)
			note_reply(v, &(NsRequest){.write_back = true}, reply);
		r = reply && reply->totals ? visit(ctx, reply) : -EBADMSG;
	}
	(void)mem_free(replies.bytes);
	volume_poll_soon(v, NS_PER_S);
	return r;
}

static int fail_for_delegation(struct volume *v, const NsDelegation *d)
{
	struct err err = {0};

	(void)err_set(&err, -EIO, "its newest changes are only on node %s; see larder lost", d->node);
	return volume_fail(v, "a directory or file is unavailable", err.text);
}

int volume_end_synchronous(struct volume *v, uint64_t id)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return send_once(v, NULL, (NsRequest){NS_REQUEST(RETURN), .delegation = id, .synchronous = true},
			 false, &reply);
}

/* Waits before the request is sent again to which @reply says EINPROGRESS. */
static int await_turn(struct volume *v, struct wait *w, const NsReply *reply)
{
	const NsDelegation *d = reply && reply->n_delegations ? reply->delegations[0] : NULL;

	if (d) {
		v->hooks->recall_delegation(v, d->id);
		if (d->synchronous && reply->now_ns - d->granted_ns >= NS_TAKE_OVER_NS &&
		    volume_end_synchronous(v, d->id) == 0)
			return 0;
		/* All calls share one wait for a silent holder. Time without the masters does not count. */
		int64_t silent_ns = MIN(reply->now_ns - d->granted_ns, client_contact_ns(v));
		w->deadline_ns =
			clock_mono_ns() - silent_ns +
			MAX(STALL_TIMEOUT_NS, volume_current_waiter() ? v->all->config.masters_wait_ns : 0);
		if (d->adoptions) /* there may always be a younger one */
			w->deadline_ns = MIN(w->deadline_ns, w->began_ns + OUTAGE_TIMEOUT_NS +
								     v->all->config.masters_wait_ns);
	}
	int r = wait_next(w);
	if (r != -ETIMEDOUT)
		return r;
	return d ? fail_for_delegation(v, d)
		 : volume_fail(v, "a metadata request timed out",
			       "another operation is still changing that path in the store");
}

/* A reservation ends with its operation, or expires with its node. */
static int send_request(struct volume *v, const struct volume_once *once, NsRequest q, bool is_lazy,
			NsReply **ret)
{
	int r = ns_is_mutation(&q) ? volume_learn_format(v) : 0;

	*ret = NULL;
	if (!r)
		r = send_once(v, once, q, is_lazy, ret);
	for (struct wait w = wait_begin(v, EVENT_NONE, OUTAGE_TIMEOUT_NS); r == -EINPROGRESS;) {
		r = await_turn(v, &w, *ret);
		*ret = ns_reply_free(*ret);
		if (!r)
			r = send_once(v, once, q, is_lazy, ret);
	}
	for (struct wait w = wait_begin(v, EVENT_ROOM, 0);
	     r == -ENOSPC && volume_evicts(v) && (r = v->hooks->await_metadata(&w, &q)) == 0;) {
		*ret = ns_reply_free(*ret);
		r = send_once(v, once, q, is_lazy, ret);
	}
	return r == -EIO && *ret && (*ret)->n_delegations ? fail_for_delegation(v, (*ret)->delegations[0])
							  : r;
}

int volume_send(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	return send_request(v, once, q, false, ret);
}

int volume_send_lazily(struct volume *v, NsRequest q, NsReply **ret)
{
	return send_request(v, NULL, q, true, ret);
}
