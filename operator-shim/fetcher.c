#include "operator-shim/fetcher.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/kube/objects.h"
#include "operator-shim/identity.h"

#define CALL_NS  (5 * NS_PER_S)
#define ROUND_NS (2 * NS_PER_S) /* then no further call is begun: the operator has more to do */
#define AGAIN_NS (5 * NS_PER_S) /* for one that was not to be had */

struct wanted {
	struct list node;
	char namespace_[DATASET_LABEL_MAX + 1], name[KUBE_NAME_MAX + 1];
	bool named;               /* by a dataset, at the last look */
	bool is_gone;             /* as the API server said last */
	struct hash256 held;      /* of what the pusher has; all zero: nothing */
	struct identity identity; /* of a service account */
	int64_t due_ns;
	struct err why; /* it was not to be had the last time; code 0: it was */
};

struct fetcher {
	struct kube *kube;
	struct reconcile *reconcile;
	struct credential_pusher *pusher;
	struct list all; /* who was read last stands last */
	size_t count;
	int64_t rest_ns; /* until then the API server is left alone: it did not answer */
	int64_t sts_rest_ns[SOURCE_AZURE + 1]; /* the same of each cloud's token service */
	fetcher_rescue_fn *rescue;             /* may be NULL */
	void *rescue_ctx;
};

int fetcher_new(struct kube *kube, struct reconcile *reconcile, struct credential_pusher *pusher,
		struct fetcher **ret)
{
	struct fetcher *f = mem_calloc(1, sizeof *f);

	if (!f)
		return -ENOMEM;
	*f = (struct fetcher){.kube = kube, .reconcile = reconcile, .pusher = pusher};
	list_init(&f->all);
	*ret = f;
	return 0;
}

struct fetcher *fetcher_free(struct fetcher *f)
{
	if (!f)
		return NULL;
	list_for_each_safe (at, next, &f->all)
		(void)mem_free(LIST_ENTRY(at, struct wanted, node));
	return mem_free(f);
}

void fetcher_set_rescue(struct fetcher *f, fetcher_rescue_fn *rescue, void *ctx)
{
	f->rescue = rescue;
	f->rescue_ctx = ctx;
}

/* ---- which ---- */

static struct wanted *find(const struct fetcher *f, const char *namespace_, const char *name)
{
	list_for_each (at, &f->all) {
		struct wanted *w = LIST_ENTRY(at, struct wanted, node);
		if (strcmp(w->name, name) == 0 && strcmp(w->namespace_, namespace_) == 0)
			return w;
	}
	return NULL;
}

bool fetcher_has(const struct fetcher *f, const char *namespace_, const char *name)
{
	const struct wanted *w = f ? find(f, namespace_, name) : NULL;

	return w && !hash256_is_zero(&w->held);
}

bool fetcher_may_get(const struct fetcher *f, const char *namespace_, const char *name)
{
	const struct wanted *w = f ? find(f, namespace_, name) : NULL;

	return w && !w->is_gone;
}

const struct err *fetcher_trouble(const struct fetcher *f, const char *namespace_, const char *name)
{
	const struct wanted *w = f ? find(f, namespace_, name) : NULL;

	return w && w->why.code ? &w->why : NULL;
}

/* Without room it is left out, and the pusher says that it is lacking. */
static void want(void *ctx, const char *namespace_, const char *name)
{
	struct fetcher *f = ctx;
	struct wanted *w = find(f, namespace_, name);

	if (!w && f->count < RECONCILE_ITEMS_MAX && (w = mem_calloc(1, sizeof *w))) {
		(void)snprintf(w->namespace_, sizeof w->namespace_, "%s", namespace_);
		(void)snprintf(w->name, sizeof w->name, "%s", name);
		list_push_front(&f->all, &w->node);
		f->count++;
	}
	if (w)
		w->named = true;
}

static void look(struct fetcher *f)
{
	list_for_each (at, &f->all)
		LIST_ENTRY(at, struct wanted, node)->named = false;
	reconcile_each_missing(f->reconcile, want, f);
	list_for_each_safe (at, next, &f->all) {
		struct wanted *w = LIST_ENTRY(at, struct wanted, node);
		if (w->named)
			continue;
		list_remove(at);
		(void)mem_free(w);
		f->count--;
	}
}

/* ---- reading ---- */

static int take(struct fetcher *f, struct wanted *w, const struct secret *s, struct err *err)
{
	struct hash256 hash;

	if (strcmp(s->namespace_, w->namespace_) != 0 || strcmp(s->name, w->name) != 0)
		return err_set(err, -EINVAL, "the API server returned a different object");
	int r = reconcile_hash_secret(s, &hash);
	if (r || hash256_compare(&hash, &w->held) == 0)
		return r;
	r = credential_pusher_put(f->pusher, s, (uint64_t)(clock_wall_ns() / NS_PER_MS));
	if (r)
		return r;
	w->held = hash;
	log_write(LOG_INFO, "credential read from the API server", LOG_STR("namespace", w->namespace_),
		  LOG_STR("name", w->name), NULL);
	return 0;
}

static int read_secret(struct fetcher *f, const struct wanted *w, struct secret **ret, struct err *err)
{
	char path[sizeof w->namespace_ + sizeof w->name + 32];
	CLEANUP(kube_json_free) cJSON *answer = NULL;

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/secrets/%s", w->namespace_, w->name);
	int r = kube_ask(f->kube, &(struct kube_request){.path = path, .timeout_ns = CALL_NS}, &answer, err);
	return r ? r : kube_secret_read(answer, ret, err);
}

/* Returns what takes the place of the error @r. */
static int try_rescue(struct fetcher *f, struct wanted *w, int r, struct secret **ret, struct err *err)
{
	struct err why = {0};
	int rescued = f->rescue ? f->rescue(f->rescue_ctx, w->namespace_, w->name, ret, &why) : -ENOENT;

	if (rescued == -ENOENT)
		return r;
	return rescued ? err_set(err, -ENOKEY, "%s", err_words(&why, rescued)) : 0;
}

/* One that is gone, or not ours to read any more, is forgotten; of one that went bad the last good state stays, as of a file. */
static int fetch(struct fetcher *f, struct wanted *w)
{
	CLEANUP(secret_free) struct secret *s = NULL;
	struct identity identity = w->identity;
	struct err err = {0};
	const struct identity_request request = {f->kube,
						 w->namespace_,
						 w->name,
						 reconcile_region_of(f->reconcile, w->namespace_, w->name),
						 reconcile_kinds_of(f->reconcile, w->namespace_, w->name),
						 f->sts_rest_ns};
	int r = dataset_account_of(w->name) ? identity_renew(&identity, &request, &s, &err)
					    : read_secret(f, w, &s, &err);

	if (!s && (r == -ENOENT || r == -EACCES))
		r = try_rescue(f, w, r, &s, &err);
	int taken = s ? take(f, w, s, &err) : 0;
	if (taken)
		r = taken;
	else
		w->identity = identity;
	if (r == -EAGAIN &&
	    dataset_account_of(w->name)) { /* keeps the last error, and its place in the queue */
		w->due_ns = clock_mono_ns() + AGAIN_NS;
		return r;
	}
	w->is_gone = r == -ENOENT || r == -EPERM || r == -EACCES || (r && w->is_gone);
	if (w->is_gone) {
		w->held = (struct hash256){{0}};
		w->identity = (struct identity){0};
	}
	if (r && r != w->why.code)
		log_write(LOG_WARN, "cannot read a dataset's Secret", LOG_STR("namespace", w->namespace_),
			  LOG_STR("name", w->name), LOG_STR("error", err_words(&err, r)), NULL);
	w->why = (struct err){0};
	if (r)
		(void)err_set(&w->why, r, "%s", err_words(&err, r));
	w->due_ns = clock_mono_ns() + (r && r != -EKEYREJECTED ? AGAIN_NS : FETCH_EVERY_NS);
	return r;
}

bool fetcher_refresh(struct fetcher *f, const char *namespace_, const char *name)
{
	struct wanted *w = f ? find(f, namespace_, name) : NULL;

	if (!w)
		return true;
	if (clock_mono_ns() < f->rest_ns)
		return false;
	int r = fetch(f, w);
	if (r == -ERR_UNREACHABLE)
		f->rest_ns = w->due_ns;
	return r != -ERR_UNREACHABLE;
}

void fetcher_run(struct fetcher *f)
{
	int64_t began_ns = clock_mono_ns();

	look(f);
	list_for_each_safe (at, next, &f->all) {
		struct wanted *w = LIST_ENTRY(at, struct wanted, node);
		if (began_ns < f->rest_ns || clock_mono_ns() >= began_ns + ROUND_NS)
			return;
		if (w->due_ns > began_ns)
			continue;
		int r = fetch(f, w);
		if (r == -ERR_UNREACHABLE)
			f->rest_ns = w->due_ns;
		if (r == -EAGAIN)
			continue;
		list_remove(at);
		list_push_back(&f->all, at);
	}
}
