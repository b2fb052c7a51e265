/*
 * Requests to the namespace, and the waits that are built on them.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "cache-node/write/internal.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/dataset/freshness.h"
#include "cache-node/datasets/channel.h"

#define IMPORT_ROUNDS_MAX 4096u
#define CHECKED_MAX       4u     /* names of one request that are remembered as checked */
#define RENAME_LISTED_MAX 30000u /* entries; the namespace renames no larger directory */
#define REMOVE_LISTED_MAX 2000u
#define CLAIM_PAUSE_NS    (50 * NS_PER_MS) /* lets the files of a steady writer be claimed together */
#define KILLED_WAIT_NS \
	NS_PER_S          /* also a dying process sees a quick upload through, and undoes a refused one */
#define REPLACED_MS 1000u /* the timeout once the masters no longer list the namespace */
#define ATTEMPT_MS  5000u /* of a request that has a waiter; then it is sent again */

static _Thread_local const struct volume_waiter *current_waiter;

uint64_t random_id(void)
{
	uint64_t id = 0;

	while (getrandom(&id, sizeof id, 0) != sizeof id || !id)
		;
	return id;
}

int volume_fail(struct volume *v, const char *message, const char *cause)
{
	uint32_t more;

	LOCK_GUARD(&v->lock);
	(void)err_set(&v->failure, -EIO, "%s: %s", message, cause);
	v->failure_ns = clock_mono_ns();
	if (!v->stopping && log_is_due(&v->warnings, clock_mono_ns(), &more))
		log_write(LOG_WARN, message, LOG_STR("dataset", node_dataset_name(v->dataset)),
			  LOG_STR("error", cause), LOG_INT("more", more), NULL);
	return -EIO;
}

void volume_name_cause(struct volume *v, struct err *err)
{
	LOCK_GUARD(&v->lock);
	if (v->failure.code && clock_mono_ns() - v->failure_ns < STALL_TIMEOUT_NS)
		(void)err_set(err, -EIO, "%s", v->failure.text);
}

bool volume_pause(struct volume *v, int64_t deadline_ns)
{
	if (v->stopping || clock_mono_ns() >= deadline_ns)
		return false;
	(void)usleep(20000);
	return true;
}

const char *volume_node(const struct volume *v)
{
	return datasets_node_name(v->all->config.datasets);
}

static struct volume_client take_client(struct volume *v)
{
	LOCK_GUARD(&v->lock);
	struct volume_client c =
		v->client_count ? v->clients[--v->client_count] : (struct volume_client){.id = random_id()};
	c.sequence++;
	return c;
}

static void return_client(struct volume *v, struct volume_client c)
{
	LOCK_GUARD(&v->lock);
	if (v->client_count < CLIENTS_MAX)
		v->clients[v->client_count++] = c;
}

static void note_reply(struct volume *v, const NsRequest *q, const NsReply *reply)
{
	v->staged_bytes = reply->totals->staged_bytes;
	v->total_bytes = reply->totals->bytes;
	v->total_files = reply->totals->files;
	v->metadata_bytes = reply->totals->metadata_bytes -
			    MIN(reply->totals->metadata_bytes, reply->totals->imported_bytes);
	/* The reply's limit includes the quota of the last create, which may have been raised since. */
	bool hides_share = reply->metadata_limit && reply->metadata_limit == reply->totals->metadata_quota;
	v->metadata_share =
		hides_share ? MAX(NAMESPACE_BYTES_MAX, reply->metadata_limit) : reply->metadata_limit;
	if (!reply->due_ns)
		return;
	int64_t wait_ns = reply->due_ns - reply->now_ns;
	int64_t at_ns =
		clock_mono_ns() + (wait_ns > 0 && q->write_back ? MAX(wait_ns, CLAIM_PAUSE_NS) : wait_ns);
	LOCK_GUARD(&v->lock);
	if (at_ns < v->claim_at_ns) {
		v->claim_at_ns = at_ns;
		(void)pthread_cond_signal(&v->wake);
	}
}

void volume_set_waiter(const struct volume_waiter *waiter)
{
	current_waiter = waiter;
}

struct volume_listener *volume_current_listener(void)
{
	return current_waiter ? current_waiter->listener : NULL;
}

bool volume_is_interrupted(void)
{
	return current_waiter && current_waiter->is_interrupted(current_waiter->ctx);
}

bool volume_wait_is_canceled(int64_t began_ns)
{
	const struct volume_waiter *w = current_waiter;
	int64_t waited_ns = clock_mono_ns() - began_ns;

	if (!w || waited_ns < KILLED_WAIT_NS)
		return false;
	return (w->patience_ns && waited_ns >= w->patience_ns && w->is_interrupted(w->ctx)) ||
	       w->is_killed(w->ctx);
}

/* Nobody waits for the end of a lease after a close, nor for the result of a write-back. */
static struct namespace_channel *channel_for(struct volume *v, const NsRequest *q)
{
	if (!q->format || q->op == NS_OP(WATCH) || q->op == NS_OP(SESSION) || q->op == NS_OP(LIST) ||
	    q->op == NS_OP(DELETED) || q->op == NS_OP(POLL) || q->op == NS_OP(RENEW))
		return v->channel;
	bool is_lazy =
		q->write_back && (q->op == NS_OP(FINISH) || (q->op == NS_OP(RELEASE) && !q->still_open));
	return is_lazy ? &v->batcher.lazy : &v->batcher.prompt;
}

/* A signal does not end a short outage: the caller could not tell whether its change was made. */
static int call_patiently(struct volume *v, const NsRequest *q, NsReply **ret, struct err *err)
{
	const struct volume_waiter *waiter = current_waiter;
	int64_t began_ns = clock_mono_ns();

	for (;;) {
		unsigned timeout_ms = v->replaced ? REPLACED_MS
				      : waiter    ? ATTEMPT_MS
						  : STALL_TIMEOUT_NS / NS_PER_MS;
		int r = ns_call(channel_for(v, q), q, timeout_ms, ret, err);
		if (!*ret && r == -ENOENT)
			v->deleted = true;
		if (v->replaced || v->unanswered)
			v->unanswered = !*ret && r == -ETIMEDOUT;
		int64_t now_ns = clock_mono_ns(), none = 0;
		if (!*ret || now_ns - began_ns > NS_LEASE_NS / 4)
			v->in_contact_since_ns = now_ns;
		if (*ret && v->silent_since_ns)
			v->silent_since_ns = 0;
		if (*ret || r != -ETIMEDOUT)
			return r;
		(void)atomic_compare_exchange_strong(&v->silent_since_ns, &none, began_ns);
		if (!waiter || v->stopping || v->replaced ||
		    now_ns - began_ns >= v->all->config.masters_wait_ns)
			return r;
		int64_t since_ns = v->silent_since_ns;
		if (now_ns - (since_ns ? since_ns : began_ns) >= STALL_TIMEOUT_NS &&
		    waiter->is_interrupted(waiter->ctx))
			return -EINTR;
	}
}

static int send_once(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	bool pooled = !once && ns_is_mutation(&q);
	struct volume_client client = {0};
	struct err err = {0};

	*ret = NULL;
	for (int64_t deadline_ns = clock_mono_ns() + STALL_TIMEOUT_NS; !volume_node(v);)
		if (!volume_pause(v, deadline_ns))
			return volume_fail(v, "a metadata request failed",
					   "this node has no certificate yet");
	if (once || pooled)
		client = once ? (struct volume_client){once->client, once->sequence} : take_client(v);
	q.client = client.id;
	q.client_sequence = client.sequence;
	q.node = ns_text(volume_node(v));
	volume_fit_request(v, &q);
	if (q.op != NS_OP(WATCH))
		q.session = lease_cache_session(&v->cache);
	int64_t asked_ns = clock_boot_ns();
	int r = call_patiently(v, &q, ret, &err);
	watch_note_reply(v, &q, *ret, asked_ns);
	if (pooled)
		return_client(v, client);
	if (!*ret) {
		(void)volume_fail(v, "a metadata request failed", err_words(&err, r));
		return r == -EINTR ? r : -EIO;
	}
	if (q.op != NS_OP(WATCH)) /* its totals are as old as its wait */
		note_reply(v, &q, *ret);
	volume_note_format(v, *ret);
	if (ns_is_mutation(&q) && q.op != NS_OP(SESSION))
		volume_poll_soon(v, NS_PER_S);
	return r;
}

/* A reservation ends with its operation, or expires with its node. */
int volume_send(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	if (ns_is_mutation(&q))
		(void)volume_format(v);
	int r = send_once(v, once, q, ret);
	while (r == -EINPROGRESS && volume_pause(v, INT64_MAX)) {
		(void)ns_reply_free(*ret);
		r = send_once(v, once, q, ret);
	}
	return r;
}

/* Lists the directories that @reply asks for. Sets q->importing if the request can do without one that has failed. */
static int import_directories(struct volume *v, NsRequest *q, const NsReply *reply)
{
	bool required = reply->error == EAGAIN && !reply->stale;
	size_t limit = v->format < 2            ? 0
		       : q->op == NS_OP(REMOVE) ? REMOVE_LISTED_MAX
		       : q->to_path             ? RENAME_LISTED_MAX
						: 0;

	if (reply->stale && !q->time_ns)
		q->time_ns = reply->now_ns;
	for (size_t i = 0; i < reply->n_imports; i++) {
		int r = volume_import_small(v, reply->imports[i], required, limit);
		if (r == -EOVERFLOW)
			return q->op == NS_OP(REMOVE) ? -ENOTEMPTY : -EXDEV;
		q->importing |= r && reply->stale;
		if (r && !reply->stale)
			return r;
		if (limit == RENAME_LISTED_MAX && !rights_describe_directory(v, reply->imports[i]))
			return -EXDEV;
	}
	return 0;
}

static int call_importing(struct volume *v, struct flat_listing *flat, const struct volume_once *once,
			  NsRequest q, NsReply **ret)
{
	uint64_t refreshed = 0, checked[CHECKED_MAX];

	watch_use(v);
	q.checked = checked;
	for (unsigned round = 0, checks = 0; round < IMPORT_ROUNDS_MAX; round++) {
		int r = volume_send(v, once, q, ret);
		const NsReply *reply = *ret;
		bool has_found = !r && q.op == NS_OP(LOOKUP);
		if (has_found && round)
			volume_note_confirmed(v, reply);
		if (has_found && *reply->import_name && volume_trusts_lookup(v, reply))
			return 0;
		if (!reply || !reply->n_imports ||
		    (r != -EAGAIN && (ns_is_mutation(&q) || refreshed == reply->imports[0])))
			return r;
		refreshed = reply->imports[0];
		int result = *reply->import_name   ? volume_import_name(v, flat, &q, reply)
			     : q.op == NS_OP(LIST) ? volume_import_for_listing(v, flat, reply)
						   : import_directories(v, &q, reply);
		if (result == -EIO && freshness_is_set(&volume_spec(v)->freshness))
			return result; /* the expired answer could deny a file that others have committed */
		if (result < 0)
			return r == -EAGAIN || (result == -EOVERFLOW && q.op == NS_OP(LIST)) ? result : r;
		if (result)
			checked[checks++ % CHECKED_MAX] =
				ns_item_key(NS_ITEM(NAME), refreshed, reply->import_name);
		q.n_checked = MIN(checks, CHECKED_MAX);
		*ret = ns_reply_free(*ret);
	}
	return -EIO;
}

int volume_call(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	return call_importing(v, NULL, once, q, ret);
}

int volume_call_flat(struct volume *v, struct flat_listing *flat, NsRequest q, NsReply **ret)
{
	return call_importing(v, flat, NULL, q, ret);
}

bool volume_wait_for_space(struct volume *v, struct space_wait *w)
{
	uint64_t progress = v->all->space.progress;
	int64_t now_ns = clock_mono_ns();

	if (!w->since_ns || (progress != w->progress && now_ns - w->since_ns > NS_PER_S)) {
		NsRequest q = {NS_REQUEST(FLUSH), .closed_only = true};
		if (!w->began_ns)
			w->began_ns = now_ns;
		if (ns_flush(v->channel, &q, STALL_TIMEOUT_NS / NS_PER_MS, &w->uploads, NULL) != 0)
			return false;
		w->since_ns = now_ns;
		w->progress = progress;
		v->collect.wanted = true;
		v->collect.earliest_ns = 0;
		volume_poll_soon(v, 0);
	}
	return !volume_wait_is_canceled(w->began_ns) &&
	       volume_pause(v, MIN(w->since_ns + (w->uploads ? STALL_TIMEOUT_NS : 3 * NS_PER_S),
				   w->began_ns + 20 * STALL_TIMEOUT_NS));
}
