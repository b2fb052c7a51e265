/*
 * The vault: credentials that the operator put, in the memory of this master alone. It needs no leader and tells no other master.
 * One that hears that it was removed from the group forgets them, and takes no more.
 *
 * Who waits, a node for a newer credential or the operator for what is lacking, is answered once and asks again: nothing is queued.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/dataset.h"
#include "metadata/master/internal.h"
#include "metadata/node/member.h"
#include "metadata/state/fields.h"

#define WAITERS_MAX  16384u
#define WANTS_MAX    8192u      /* of one pull */
#define PULLED_BYTES (1u << 20) /* then an answer ends */
#define HELD_PAGE    128u       /* names in one answer */
#define FORGET_S     60u        /* what is lacking: who still wants it says so again */

struct waiter {
	struct list node;
	struct rpc_call *call;
	const void *request; /* lives as long as the call */
};

static void waiter_free(struct vault *v, struct waiter *w)
{
	list_remove(&w->node);
	v->waiters--;
	(void)mem_free(w);
}

static int wait_in(struct ask *a, struct list *list, struct err *err)
{
	struct vault *v = &a->service->vault;

	if (v->waiters >= WAITERS_MAX)
		return err_set(err, -EAGAIN,
			       "%u clients are already waiting for credentials; try another master",
			       WAITERS_MAX);
	struct waiter *w = mem_calloc(1, sizeof *w);
	if (!w)
		return -ENOMEM;
	w->request = a->request;
	w->call = ask_release(a);
	list_push_back(list, &w->node);
	v->waiters++;
	return 0;
}

/* One that only has not caught up with its own addition is no such case. 0; -ERR_NOT_LEADER with words. */
static int check_not_removed(struct service *s, struct err *err)
{
	struct vault *v = &s->vault;
	bool is = is_member(s), had_left = v->has_left;

	v->was_member = v->was_member || is;
	v->has_left = v->was_member && !is;
	if (v->has_left && !had_left) {
		log_write(LOG_WARN, "this master was removed from its group; discarding all credentials",
			  NULL);
		vault_done(v);
		v->life++; /* should it be added again */
	}
	return v->has_left
		       ? err_set(err, -ERR_NOT_LEADER, "this master was removed from its group; try another")
		       : 0;
}

/* ---- the operator ---- */

static int put(struct ask *a, struct err *err)
{
	const Larder__V1__VaultPutRequest *q = a->request;
	const Larder__V1__Credential *c = q->credential;
	const Larder__V1__Empty empty = LARDER__V1__EMPTY__INIT;
	CLEANUP(secret_free) struct secret *checked = NULL;
	struct vault *v = &a->service->vault;

	if (!c || (!q->gone && !c->generation))
		return err_set(err, -EINVAL,
			       "the request has no credential, or the credential has no generation");
	int r = check_not_removed(a->service, err);
	if (!r && !q->gone)
		r = secret_from_message(c, &checked, err);
	if (r)
		return r;
	if (q->gone)
		keyring_drop(&v->held, c->namespace_, c->secret);
	else
		r = keyring_put(&v->held, c);
	if (r)
		return r == -ENOSPC ? err_set(err, r, "this master has reached its limit of credentials") : r;
	keyring_drop(&v->lacking, c->namespace_, c->secret);
	v->look = true;
	ask_reply(a, &empty.base);
	return 0;
}

const struct method vault_put = {.act = put};

struct held_page {
	Larder__V1__Credential names[HELD_PAGE], *list[HELD_PAGE];
};

/* @m borrows from @page, and that from the vault. */
static void tell_held(const struct vault *v, const Larder__V1__Credential *after, struct held_page *page,
		      Larder__V1__Needs *m)
{
	size_t first = after ? keyring_after(&v->held, after) : 0;

	m->held = page->list;
	m->n_held = MIN(v->held.count - first, LENGTH(page->list));
	m->more = first + m->n_held < v->held.count;
	for (size_t i = 0; i < m->n_held; i++) {
		page->list[i] = &page->names[i];
		larder__v1__credential__init(page->list[i]);
		page->names[i].namespace_ = v->held.items[first + i]->namespace_;
		page->names[i].secret = v->held.items[first + i]->secret;
	}
}

static bool tell_needs(const struct service *s, struct rpc_call *call, const Larder__V1__NeedRequest *q)
{
	const struct vault *v = &s->vault;
	Larder__V1__Needs m = LARDER__V1__NEEDS__INIT;
	struct held_page page = {.list = {NULL}};

	if (q->life == v->life && q->turn == v->turn)
		return false;
	const struct node_status is = node_status(s->c.node);
	m.cluster = is.cluster;
	m.self = member_number(is.raft.id);
	m.life = v->life;
	m.turn = v->turn;
	m.lacking = v->lacking.items;
	m.n_lacking = v->lacking.count;
	if (!q->life)
		tell_held(v, q->after, &page, &m);
	rpc_reply(call, &m.base);
	return true;
}

static int need(struct ask *a, struct err *err)
{
	struct vault *v = &a->service->vault;
	int r = check_not_removed(a->service, err);

	if (r)
		return r;
	if (!tell_needs(a->service, a->call, a->request))
		return wait_in(a, &v->needs, err);
	(void)ask_release(a);
	return 0;
}

const struct method vault_need = {.act = need};

/* ---- nodes ---- */

/* Whether the spec of the dataset names the secret, as far as this master knows. */
static bool is_named(const struct state_view *view, const Larder__V1__Want *w)
{
	struct record d = {.kind = RECORD_DATASET, .name = slice_of(w->dataset)};
	bool named = false;

	if (d.name.len > STATE_DATASET_MAX || !query_get(view, &d))
		return false;
	Larder__V1__Dataset *spec = larder__v1__dataset__unpack(NULL, d.dataset.spec.len, d.dataset.spec.p);
	const Larder__V1__Source *s;
	for (size_t i = 0; spec && w->secret[0] && (s = dataset_message_store_at(spec, i)); i++) {
		named = named || strcmp(s->secret, w->secret) == 0 ||
			(s->store_case == LARDER__V1__SOURCE__STORE_S3 &&
			 strcmp(s->s3->ca_secret, w->secret) == 0);
	}
	if (spec)
		larder__v1__dataset__free_unpacked(spec, NULL);
	return named;
}

/* The credential that is newer than the node's, or NULL; notes what this master lacks. */
static Larder__V1__Credential *newer(struct vault *v, const struct state_view *view,
				     const Larder__V1__Want *w)
{
	Larder__V1__Credential wanted = LARDER__V1__CREDENTIAL__INIT;
	char namespace_[DATASET_LABEL_MAX + 1];

	(void)snprintf(namespace_, sizeof namespace_, "%.*s", (int)strcspn(w->dataset, "/"), w->dataset);
	Larder__V1__Credential *held = keyring_get(&v->held, namespace_, w->secret);
	const Larder__V1__Credential *noted = keyring_get(&v->lacking, namespace_, w->secret);
	bool has_newer = held && held->generation > w->generation;
	if ((held && held->generation == w->generation) ||
	    (!has_newer && noted && noted->generation >= w->generation))
		return NULL;
	if (!is_named(view, w)) {
		v->unsure = true;
		return NULL;
	}
	if (has_newer)
		return held;
	wanted.namespace_ = namespace_;
	wanted.secret = w->secret;
	wanted.generation = w->generation;
	if (keyring_note(&v->lacking, &wanted) == 0)
		v->turn++;
	return NULL;
}

/* Whether the call was ended. */
static bool give(struct vault *v, const struct state_view *view, struct rpc_call *call,
		 const Larder__V1__VaultPullRequest *q)
{
	Larder__V1__Pulled m = LARDER__V1__PULLED__INIT;
	size_t bytes = 0;

	for (size_t i = 0; i < q->n_wants && bytes < PULLED_BYTES; i++) {
		Larder__V1__Credential *c = newer(v, view, q->wants[i]);
		if (tell_add(&m.credentials, &m.n_credentials, c))
			bytes += larder__v1__credential__get_packed_size(c);
	}
	bool ends = m.n_credentials || !q->wait;
	if (ends)
		rpc_reply(call, &m.base);
	(void)mem_free(m.credentials);
	return ends;
}

static int pull(struct ask *a, struct err *err)
{
	const Larder__V1__VaultPullRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *view = NULL;
	struct vault *v = &a->service->vault;
	int r = check_not_removed(a->service, err);

	if (r)
		return r;
	if (q->n_wants > WANTS_MAX)
		return err_set(err, -EINVAL, "a request may have at most %u credentials", WANTS_MAX);
	if (state_view_new(node_state(a->service->c.node), &view) != 0)
		return -ENOMEM;
	if (!give(v, view, a->call, q))
		return wait_in(a, &v->pulls, err);
	(void)ask_release(a);
	return 0;
}

const struct method vault_pull = {.act = pull};

/* ---- life ---- */

void vault_init(struct vault *v, uint64_t life)
{
	v->life = life;
	list_init(&v->pulls);
	list_init(&v->needs);
}

void vault_turn(struct service *s)
{
	CLEANUP(state_view_free) struct state_view *view = NULL;
	struct vault *v = &s->vault;

	if (v->look && state_view_new(node_state(s->c.node), &view) == 0) {
		v->look = v->unsure = false;
		list_for_each_safe (at, next, &v->pulls) {
			struct waiter *w = LIST_ENTRY(at, struct waiter, node);
			if (give(v, view, w->call, w->request))
				waiter_free(v, w);
		}
	}
	list_for_each_safe (at, next, &v->needs) {
		struct waiter *w = LIST_ENTRY(at, struct waiter, node);
		if (tell_needs(s, w->call, w->request))
			waiter_free(v, w);
	}
}

static void end_waiters(struct vault *v, struct list *list, bool all)
{
	struct err err = {0};
	int r = err_set(&err, -ERR_NOT_LEADER, "this master is shutting down or was removed; try another");

	list_for_each_safe (at, next, list) {
		struct waiter *w = LIST_ENTRY(at, struct waiter, node);
		if (!all && !rpc_cancelled(w->call))
			continue;
		rpc_finish(w->call, all ? r : -ECANCELED, all ? &err : NULL);
		waiter_free(v, w);
	}
}

void vault_second(struct service *s)
{
	struct vault *v = &s->vault;

	(void)check_not_removed(s, NULL);
	end_waiters(v, &v->pulls, false);
	end_waiters(v, &v->needs, false);
	v->look = v->look || v->unsure;
	if (++v->seconds % FORGET_S || !v->lacking.count)
		return;
	keyring_done(&v->lacking);
	v->look = true;
}

void vault_done(struct vault *v)
{
	end_waiters(v, &v->pulls, true);
	end_waiters(v, &v->needs, true);
	keyring_done(&v->held);
	keyring_done(&v->lacking);
}
