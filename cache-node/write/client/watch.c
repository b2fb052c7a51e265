/*
 * The session in which this node holds read leases. While the dataset is in use, one thread keeps a WATCH at the leader, drops what
 * its notices name from the cache and from the mounts' kernels, and acknowledges that with the next one.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/write/client/private.h"
#include "common/base/backoff.h"

#define IDLE_NS            (60 * NS_PER_S)  /* then the session ends */
#define RECORD_NS          (600 * NS_PER_S) /* the log's record of it is renewed so often */
#define KERNEL_WAIT_NS     (5 * NS_PER_MS)  /* before notices are acknowledged as only dropped, */
#define KERNEL_WAIT_MAX_NS (50 * NS_PER_MS) /* and what that grows to while no further ones come */
#define CACHE_DIRECTORY_NS \
	(30 * NS_PER_S)   /* for so long, the times of a directory can lack its newest files */
#define QUIET_NS NS_PER_S /* since the last change of a directory, before kernels cache its missing names */
#define RETRY_US 200000

/* ---- listeners ---- */

void volume_add_listener(struct volume *v, struct volume_listener *l)
{
	(void)pthread_rwlock_wrlock(&v->client->listeners_lock);
	list_push_back(&v->client->listeners, &l->link);
	(void)pthread_rwlock_unlock(&v->client->listeners_lock);
	watch_use(v); /* others wait for the session of a former worker until there is a new one */
}

void volume_remove_listener(struct volume *v, struct volume_listener *l)
{
	(void)pthread_rwlock_wrlock(&v->client->listeners_lock);
	list_remove(&l->link);
	(void)pthread_rwlock_unlock(&v->client->listeners_lock);
}

static void invalidate(struct volume *v, const NsCacheItem *item, const struct volume_listener *except)
{
	(void)pthread_rwlock_rdlock(&v->client->listeners_lock);
	list_for_each (at, &v->client->listeners) {
		struct volume_listener *l = LIST_ENTRY(at, struct volume_listener, link);
		if (!except || l != except)
			l->invalidate(l, item);
	}
	(void)pthread_rwlock_unlock(&v->client->listeners_lock);
}

/* As volume_listener.await, for all of them. */
static int64_t await_listeners(struct volume *v, int64_t until_ns, const struct volume_listener *except)
{
	int64_t expiry_ns = 0;

	(void)pthread_rwlock_rdlock(&v->client->listeners_lock);
	list_for_each (at, &v->client->listeners) {
		struct volume_listener *l = LIST_ENTRY(at, struct volume_listener, link);
		int64_t own_ns = except && l == except ? 0 : l->await(l, until_ns);
		expiry_ns = MAX(expiry_ns, own_ns);
	}
	(void)pthread_rwlock_unlock(&v->client->listeners_lock);
	return expiry_ns;
}

static void await_negative(struct volume *v, const struct volume_listener *except)
{
	(void)pthread_rwlock_rdlock(&v->client->listeners_lock);
	list_for_each (at, &v->client->listeners) {
		struct volume_listener *l = LIST_ENTRY(at, struct volume_listener, link);
		if (!except || l != except)
			l->await_negative(l);
	}
	(void)pthread_rwlock_unlock(&v->client->listeners_lock);
}

/* The masters' clock may differ from this node's, which only costs time. */
static bool is_about_now(int64_t time_ns)
{
	int64_t now_ns = clock_wall_ns();

	return time_ns > now_ns - QUIET_NS && time_ns < now_ns + QUIET_NS;
}

int64_t volume_absence_end(struct volume *v, uint64_t dir, const char *name)
{
	CLEANUP(ns_reply_free) NsReply *known = lease_cache_inode(&v->client->cache, dir, false);
	uint64_t found;

	if (!known || is_about_now(known->inode->ctime) || is_about_now(known->inode->mtime))
		return 0;
	int64_t end_ns = lease_cache_name(&v->client->cache, dir, name, &found);

	return found ? 0 : end_ns;
}

int64_t volume_lease_end(struct volume *v, uint64_t dir, const char *name, uint64_t id, const NsReply *reply)
{
	if (reply->answered_by)
		return v->hooks->lease_end(v, id, reply);
	uint64_t found = id;
	int64_t name_ns = name ? lease_cache_name(&v->client->cache, dir, name, &found) : INT64_MAX;
	int64_t inode_ns = lease_cache_inode_end(&v->client->cache, id, reply->totals->clock_ns);

	return found == id ? MIN(name_ns, inode_ns) : 0;
}

/* ---- this node's own requests ---- */

/* Whether the kernel that has asked for @q knows its effect. */
static bool is_what_was_asked(const NsRequest *q, const NsReply *reply)
{
	return !reply->reverted &&
	       (q->op == NS_OP(CREATE) || q->op == NS_OP(REMOVE) || q->op == NS_OP(RENAME) ||
		q->op == NS_OP(LINK) || q->op == NS_OP(SETATTR) || q->op == NS_OP(COMMIT));
}

void watch_note_reply(struct volume *v, const NsRequest *q, const NsReply *reply, int64_t asked_ns)
{
	const struct volume_waiter *waiter = volume_current_waiter();
	const struct volume_listener *origin = waiter ? waiter->listener : NULL;
	bool any = false, any_name = false;

	if (!reply && q->session && ns_is_mutation(q)) { /* it may have changed anything */
		lease_cache_done(&v->client->cache);
		invalidate(v, NULL, NULL);
	}
	for (size_t i = 0; reply && q->op != NS_OP(WATCH) && i < reply->n_items; i++) {
		NsCacheItem *item = reply->items[i];
		if (volume_evicts(v) && item->inode && S_ISDIR(item->inode->mode))
			item->lifetime_ns = MIN(item->lifetime_ns, CACHE_DIRECTORY_NS);
		bool differs = lease_cache_put(&v->client->cache, q->session, item, asked_ns);
		/* The reply to a listing may have brought a changed name first, and has told no kernel. */
		if (!item->changed || (!differs && item->kind != NS_ITEM(NAME)))
			continue;
		/* The kernels keep what this node is granted. It tells them of its own changes, and the masters of later ones. */
		if (q->op == NS_OP(DELEGATE) && q->count && item->kind != NS_ITEM(ABSENCES))
			continue;
		bool is_known =
			is_what_was_asked(q, reply) && (item->lifetime_ns || item->kind == NS_ITEM(NAME));
		invalidate(v, item, is_known ? origin : NULL);
		any = true;
		any_name |= item->kind == NS_ITEM(NAME);
	}
	if (any_name)
		await_negative(v, is_what_was_asked(q, reply) ? origin : NULL);
	if (any && reply->reverted) /* the kernel that has asked does not expect it either */
		(void)await_listeners(v, await_listeners(v, 0, NULL), NULL);
	else if (any && (is_what_was_asked(q, reply) || q->op == NS_OP(SETTLE) || q->op == NS_OP(XATTR)))
		(void)await_listeners(v, await_listeners(v, 0, origin), origin);
}

void watch_note_own_change(struct volume *v, const NsReply *reply)
{
	const struct volume_waiter *waiter = volume_current_waiter();
	const struct volume_listener *origin = waiter ? waiter->listener : NULL;

	for (size_t i = 0; i < reply->n_items; i++)
		invalidate(v, reply->items[i], origin);
	await_negative(v, origin);
	(void)await_listeners(v, await_listeners(v, 0, origin), origin);
}

/* ---- the thread ---- */

struct watcher {
	struct volume *volume;
	uint64_t dropped, settled; /* as in a WATCH */
	uint64_t expiring;         /* the kernels have forgotten the notices up to this one by themselves */
	int64_t expiry_ns;         /* at this time; 0: nothing is waited for */
	int64_t kernel_wait_ns;    /* the last one */
	int64_t recorded_ns;
};

static int record_session(struct watcher *w, bool ended)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	w->recorded_ns = clock_mono_ns();
	return volume_send(w->volume, NULL, (NsRequest){NS_REQUEST(SESSION), .closed = ended}, &reply);
}

/* The leader answers at once while notices are not settled, and a name that has to time out keeps them so for a second. */
static void settle(struct watcher *w, bool has_new_notices)
{
	w->kernel_wait_ns =
		backoff_next(has_new_notices ? 0 : w->kernel_wait_ns, KERNEL_WAIT_NS, KERNEL_WAIT_MAX_NS);
	int64_t expiry_ns = w->settled < w->dropped
				    ? await_listeners(w->volume, clock_boot_ns() + w->kernel_wait_ns, NULL)
				    : 0;

	if (!expiry_ns || (w->expiry_ns && clock_boot_ns() >= w->expiry_ns)) {
		w->settled = expiry_ns ? w->expiring : w->dropped;
		w->expiry_ns = 0;
	}
	if (expiry_ns && !w->expiry_ns) {
		w->expiring = w->dropped;
		w->expiry_ns = expiry_ns;
	}
}

static int watch_once(struct watcher *w)
{
	struct volume *v = w->volume;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const NsRequest q = {NS_REQUEST(WATCH), .session = lease_cache_session(&v->client->cache),
			     .sequence = w->dropped, .settled = w->settled};
	int64_t asked_ns = clock_boot_ns();

	int r = volume_send(v, NULL, q, &reply);
	if (r)
		return r == -ENOENT ? record_session(w, false) : r;
	int64_t wanted_ns = reply->wanted_ns;
	/* The notices come first: the session may have lapsed here, and would make what they name count again. */
	for (size_t i = 0; i < reply->n_items; i++) {
		if (reply->items[i]->kind == NS_ITEM(RECALL)) {
			v->hooks->recall(v, reply->items[i]->id);
			continue;
		}
		if (reply->items[i]->kind == NS_ITEM(RECALL_LOCKS)) {
			v->hooks->recall_locks(v, reply->items[i]->id, reply->items[i]->file);
			continue;
		}
		if (reply->items[i]->kind == NS_ITEM(RETURN)) {
			v->hooks->recall_delegation(v, reply->items[i]->id);
			continue;
		}
		if (reply->items[i]->kind == NS_ITEM(SURVEY)) {
			/* In WriteBack nobody waits for a survey of all, and a slower one covers more deletions. */
			if (reply->items[i]->id || volume_writes_through(v))
				wanted_ns = MAX(wanted_ns, reply->items[i]->clock_ns);
			else
				job_run_now(v, JOB_REPORT_HOLDS);
			continue;
		}
		(void)lease_cache_put(&v->client->cache, q.session, reply->items[i], asked_ns);
		invalidate(v, reply->items[i], NULL);
	}
	if (atomic_exchange(&v->client->report_wanted_ns, wanted_ns) < wanted_ns)
		job_run_now(v, JOB_REPORT_HOLDS);
	if (!lease_cache_renew(&v->client->cache, q.session, reply->session, asked_ns + NS_SESSION_NS))
		return 0;
	if (reply->session != q.session) {
		invalidate(v, NULL, NULL);
		w->settled = w->expiring = 0;
		w->expiry_ns = 0;
	}
	if (reply->totals->survey_ns > volume_totals(v).survey_ns) /* a reset drops notices */
		volume_poll_soon(v, 0);
	bool has_new_notices = reply->n_items || reply->session != q.session;
	if (has_new_notices) /* no node may see a new file while this one denies it */
		await_negative(v, NULL);
	w->dropped = reply->sequence;
	settle(w, has_new_notices);
	return clock_mono_ns() - w->recorded_ns > RECORD_NS ? record_session(w, false) : 0;
}

static bool is_in_use(const struct volume *v)
{
	return !v->stopping && clock_mono_ns() - v->client->used_ns < IDLE_NS;
}

static void run_watcher(struct work_item *work)
{
	struct volume *v = CONTAINER_OF(work, struct volume_client, watch)->volume;
	struct watcher w = {.volume = v, .recorded_ns = clock_mono_ns() - RECORD_NS};

	while (is_in_use(v))
		if (volume_learn_format(v) != 0 || watch_once(&w) != 0)
			(void)usleep(RETRY_US);
	lease_cache_done(&v->client->cache);
	if (!v->stopping && v->format)
		(void)record_session(&w, true); /* else the session expires */
	v->client->watching = false;
}

void watch_use(struct volume *v)
{
	v->client->used_ns = clock_mono_ns();
	if (v->client->watching || v->stopping || atomic_exchange(&v->client->watching, true))
		return;
	v->client->watch = (struct work_item){.run = run_watcher};
	blocking_pool_add(&v->watcher, &v->client->watch);
}

bool watch_is_running(const struct volume *v)
{
	return v->client->watching;
}

struct lease_cache *volume_cache(struct volume *v)
{
	return &v->client->cache;
}
