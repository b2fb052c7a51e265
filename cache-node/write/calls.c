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
#include "common/dataset/stores.h"
#include "cache-node/datasets/channel.h"

#define OBJECT_KEY_MAX    ((size_t)1024)
#define IMPORT_ROUNDS_MAX 4096u
#define ATTEMPT_MS        5000u /* of a request that has a waiter; then it is sent again */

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
	if (!v->stopping && log_is_due(&v->warnings, clock_mono_ns(), &more))
		log_write(LOG_WARN, message, LOG_STR("dataset", node_dataset_name(v->dataset)),
			  LOG_STR("error", cause), LOG_INT("more", more), NULL);
	return -EIO;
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

static uint32_t path_max_of(const struct dataset *spec)
{
	if (!spec->source_count)
		return 0;
	const struct dataset_source *s = &spec->sources[0];
	const char *prefix = s->kind == SOURCE_S3 ? s->s3.prefix : s->setting[SOURCE_PREFIX];
	if (!dataset_store_of(s->kind)->flat)
		return NS_PATH_MAX;
	return (uint32_t)(OBJECT_KEY_MAX - (prefix ? strnlen(prefix, OBJECT_KEY_MAX - 1) : 0));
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

static void note_reply(struct volume *v, const NsReply *reply)
{
	v->staged_bytes = reply->totals->staged_bytes;
	v->total_bytes = reply->totals->bytes;
	v->total_files = reply->totals->files;
	if (!reply->due_ns)
		return;
	int64_t at_ns = clock_mono_ns() + (reply->due_ns - reply->now_ns);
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

/* A signal does not end a short outage: the caller could not tell whether its change was made. */
static int call_patiently(struct volume *v, const NsRequest *q, NsReply **ret, struct err *err)
{
	const struct volume_waiter *waiter = current_waiter;
	int64_t began_ns = clock_mono_ns();

	for (;;) {
		int r = ns_call(v->channel, q, waiter ? ATTEMPT_MS : STALL_TIMEOUT_NS / NS_PER_MS, ret, err);
		int64_t now_ns = clock_mono_ns(), none = 0;
		if (*ret && v->silent_since_ns)
			v->silent_since_ns = 0;
		if (*ret || r != -ETIMEDOUT)
			return r;
		(void)atomic_compare_exchange_strong(&v->silent_since_ns, &none, began_ns);
		if (!waiter || v->stopping || now_ns - began_ns >= v->all->config.masters_wait_ns)
			return r;
		int64_t since_ns = v->silent_since_ns;
		if (now_ns - (since_ns ? since_ns : began_ns) >= STALL_TIMEOUT_NS &&
		    waiter->is_interrupted(waiter->ctx))
			return -EINTR;
	}
}

int volume_send(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	const struct dataset *spec = volume_spec(v);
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
	q.path_max = path_max_of(spec);
	q.write_back = spec->write.mode != WRITE_THROUGH;
	int r = call_patiently(v, &q, ret, &err);
	if (pooled)
		return_client(v, client);
	if (!*ret) {
		(void)volume_fail(v, "a metadata request failed", err_words(&err, r));
		return r == -EINTR ? r : -EIO;
	}
	note_reply(v, *ret);
	directory_cache_note(&v->directories, &q, *ret);
	if (ns_is_mutation(&q))
		volume_poll_soon(v, NS_PER_S);
	return r;
}

int volume_call(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	uint64_t refreshed = 0;

	for (unsigned round = 0; round < IMPORT_ROUNDS_MAX; round++) {
		int r = volume_send(v, once, q, ret);
		const NsReply *reply = *ret;
		if (!reply || !reply->n_imports ||
		    (r != -EAGAIN && (ns_is_mutation(&q) || refreshed == reply->imports[0])))
			return r;
		refreshed = reply->imports[0];
		for (size_t i = 0; i < reply->n_imports; i++) {
			int failure = volume_import(v, reply->imports[i], r == -EAGAIN);
			if (failure)
				return r == -EAGAIN ? failure : r;
		}
		*ret = ns_reply_free(*ret);
	}
	return -EIO;
}

static uint64_t *ended_at(struct volume *v, const char *path)
{
	return &v->ended_by_path[crc32c(0, path, strlen(path)) % LENGTH(v->ended_by_path)];
}

void volume_upload_ended(struct volume *v, const char *path)
{
	LOCK_GUARD(&v->lock);
	*ended_at(v, path) = ++v->uploads_ended;
	(void)pthread_cond_broadcast(&v->changed);
}

/* Not for long, because another node may be doing the upload. */
static void await_path(struct volume *v, const char *path, uint64_t ended_before)
{
	int64_t until_ns = clock_mono_ns() + 100 * NS_PER_MS;

	LOCK_GUARD(&v->lock);
	while (*ended_at(v, path) <= ended_before && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&v->changed, &v->lock, until_ns);
}

int volume_await_upload(struct volume *v, NsRequest q)
{
	uint64_t fewest = UINT64_MAX;

	for (int64_t active_ns = clock_mono_ns();
	     !v->stopping && clock_mono_ns() - active_ns < STALL_TIMEOUT_NS + NS_LEASE_NS / 2;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		uint64_t ended = v->uploads_ended, progress = v->all->space.progress;
		int64_t asked_ns = clock_mono_ns();
		int r = volume_send(v, NULL, q, &reply);
		if (r || !reply->pending)
			return r;
		if (clock_mono_ns() - asked_ns >
		    ATTEMPT_MS * NS_PER_MS) /* no upload could end without the masters */
			active_ns = clock_mono_ns();
		await_path(v, reply->path, ended);
		bool works = ended != v->uploads_ended || progress != v->all->space.progress;
		if (reply->count || reply->totals->changes < fewest || (works && !reply->totals->failing))
			active_ns = clock_mono_ns();
		fewest = MIN(fewest, reply->totals->changes);
	}
	return volume_fail(v, "a write-through timed out",
			   "it waits for another upload that makes no progress");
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
	return volume_pause(v, MIN(w->since_ns + (w->uploads ? STALL_TIMEOUT_NS : 3 * NS_PER_S),
				   w->began_ns + 20 * STALL_TIMEOUT_NS));
}
