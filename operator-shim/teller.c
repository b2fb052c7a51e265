#include "operator-shim/teller.h"

#include <errno.h>

#include <stdio.h>

#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "operator-shim/deletion.h"
#include "operator-shim/fetcher.h"

#define ASK_EVERY_NS   (2 * NS_PER_S)
#define LOOK_NS        NS_PER_S /* for anybody to answer; the loop hears no signal meanwhile */
#define CALL_NS        (5 * NS_PER_S)
#define FEED_NS        (2 * NS_PER_S) /* that datasets wait for their credentials to be with all masters */
#define BACKOFF_MIN_NS (250 * NS_PER_MS)
#define BACKOFF_MAX_NS (2 * NS_PER_S)

struct teller {
	struct masters *masters;
	struct reconcile *reconcile;
	struct credential_pusher *pusher;
	struct fetcher *fetcher; /* NULL: there is no API server */
	struct rng rng;
	bool complained, has_told, discards, stops_at_obstacle;
	struct err obstacle;
	bool looked_whole;                  /* at what the masters hold, while all files could be read */
	uint64_t cluster;                   /* 0: none was looked at yet */
	int64_t backoff_ns;                 /* 0: all goes well */
	credential_pusher_left_fn *left_ns; /* NULL: without end */
	bool (*is_gone)(void *ctx, const char *namespace_,
			const char *name); /* NULL: what no file names is */
	const struct teller_guard *guard;  /* NULL: datasets come from files */
	void *ctx;
};

int teller_new(struct masters *masters, struct kube *kube, struct reconcile *reconcile, uint64_t seed,
	       struct teller **ret)
{
	struct teller *t = mem_calloc(1, sizeof *t);
	if (!t || credential_pusher_new(masters, &t->pusher) != 0 ||
	    (kube && fetcher_new(kube, reconcile, t->pusher, &t->fetcher) != 0)) {
		(void)teller_free(t);
		return -ENOMEM;
	}
	t->masters = masters;
	t->reconcile = reconcile;
	t->rng = rng_seeded(seed);
	*ret = t;
	return 0;
}

struct teller *teller_free(struct teller *t)
{
	if (!t)
		return NULL;
	(void)fetcher_free(t->fetcher);
	(void)credential_pusher_free(t->pusher);
	return mem_free(t);
}

/* ---- what the masters hold ---- */

/* They outlive operators: what a former one told may be in no file any more, or of a clock that was ahead. */
static int look_at_datasets(struct teller *t, bool whole, struct err *err)
{
	Larder__V1__DatasetsRequest q = LARDER__V1__DATASETS_REQUEST__INIT;
	char after[DATASET_FULL_MAX] = "";
	int r = 0;

	q.after = after;
	for (bool more = true; more && !r;) {
		ProtobufCMessage *reply = NULL;
		r = masters_ask(t->masters, "Datasets", &q.base, &larder__v1__datasets_reply__descriptor,
				CALL_NS, &reply, err);
		if (r)
			break;
		const Larder__V1__DatasetsReply *page = (const void *)reply;
		reconcile_found_quotas(t->reconcile, page->quotas_generation);
		for (size_t i = 0; !r && i < page->n_datasets; i++) {
			const Larder__V1__Dataset *d = page->datasets[i]->spec;
			(void)snprintf(after, sizeof after, "%s", page->datasets[i]->name);
			if (d)
				reconcile_adopt(t->reconcile, d);
			r = d ? reconcile_found(t->reconcile, d->namespace_, d->name, d->uid, d->generation,
						whole)
			      : 0;
		}
		more = page->more && page->n_datasets;
		protobuf_c_message_free_unpacked(reply, NULL);
	}
	return r;
}

/* When they are another cluster, all is to be told again. */
static int look(struct teller *t, bool whole, struct err *err)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	ProtobufCMessage *reply = NULL;
	int r = masters_ask(t->masters, "Group", &q.base, &larder__v1__group_reply__descriptor, LOOK_NS,
			    &reply, err);

	if (r)
		return r;
	uint64_t cluster = ((const Larder__V1__GroupReply *)(const void *)reply)->cluster;
	protobuf_c_message_free_unpacked(reply, NULL);
	masters_are_of(t->masters, cluster);
	if (cluster == t->cluster && (t->looked_whole || !whole))
		return 0;
	if (cluster != t->cluster)
		reconcile_forget(t->reconcile);
	r = look_at_datasets(t, whole, err);
	if (r)
		return r;
	log_write(LOG_INFO, "masters reached", NULL);
	t->cluster = cluster;
	t->looked_whole = whole;
	return 0;
}

static bool ask(struct teller *t, bool whole)
{
	struct err err = {0};
	int r = look(t, whole, &err);

	if (r && !t->complained)
		log_write(LOG_WARN, "masters do not answer", LOG_STR("error", err_words(&err, r)), NULL);
	t->complained = r != 0;
	return r == 0;
}

/* ---- telling ---- */

static int put_dataset(struct teller *t, const struct reconcile_action *a, struct err *err)
{
	Larder__V1__PutDatasetRequest q = LARDER__V1__PUT_DATASET_REQUEST__INIT;
	ProtobufCMessage *reply = NULL;
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", a->namespace_, a->name);
	int r = t->guard ? t->guard->check_put(t->ctx, name, err) : 0;
	if (r != 0)
		return r;
	r = dataset_to_message(a->dataset, &q.dataset);
	if (r != 0)
		return err_set(err, r, "out of memory");
	q.dataset->uid = (char *)(uintptr_t)a->uid; /* lent to a request, which only reads it */
	r = masters_ask(t->masters, "PutDataset", &q.base, &larder__v1__put_dataset_reply__descriptor,
			CALL_NS, &reply, err);
	if (r == 0)
		protobuf_c_message_free_unpacked(reply, NULL);
	q.dataset->uid = NULL;
	larder__v1__dataset__free_unpacked(q.dataset, NULL);
	return r;
}

/* The mere absence of a file or an object never deletes data that exists nowhere else. */
static int delete_dataset(struct teller *t, const struct reconcile_action *a, struct err *err)
{
	struct written_dataset found = {0};
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", a->namespace_, a->name);
	int r = t->discards ? 0 : deletion_look_up(t->masters, name, CALL_NS, &found, err);
	if (r)
		return r;
	if (t->guard && found.namespace_id) {
		if (!a->is_replaced) /* else the new object takes it over */
			t->guard->retained(t->ctx, name);
		return -EALREADY;
	}
	if (!t->guard && found.tags) {
		(void)err_set(
			&t->obstacle, -ENOTEMPTY,
			"%s of an earlier run has %s, which would be deleted with it. Keep it among the Datasets, "
			"use another --name, or add --discard-pending",
			name, human_amount(found.tags, "tag").text);
		return err_set(err, -ENOTEMPTY, "it has tags");
	}
	r = found.is_scratch ? deletion_run_if_empty(t->masters, name, CALL_NS, err)
			     : deletion_run(t->masters, name, t->discards, CALL_NS, err);
	if (r == -ENOTEMPTY && (a->is_replaced || found.is_scratch))
		(void)err_set(&t->obstacle, r,
			      "%s was writable in an earlier run, and %s. "
			      "Start it as before to flush or copy its files, or add --discard-pending",
			      name, err->text);
	return r;
}

/* After the masters have answered a put with -EEXIST. The next round puts it again, whatever came of this. */
static void replace_unused(struct teller *t, const struct reconcile_action *a)
{
	char name[DATASET_FULL_MAX];
	struct err err = {0};

	(void)snprintf(name, sizeof name, "%s/%s", a->namespace_, a->name);
	if (!t->guard || !t->guard->may_replace(t->ctx, name) || (t->left_ns && t->left_ns(t->ctx) < CALL_NS))
		return;
	int r = deletion_run_if_unused(t->masters, name, CALL_NS, &err);
	if (r)
		log_write(LOG_WARN, "cannot replace an unused dataset", LOG_STR("namespace", a->namespace_),
			  LOG_STR("name", a->name), LOG_STR("error", err_words(&err, r)), NULL);
	reconcile_replace(t->reconcile, a);
}

static int put_quotas(struct teller *t, const struct reconcile_action *a, struct err *err)
{
	Larder__V1__PutQuotasRequest q = LARDER__V1__PUT_QUOTAS_REQUEST__INIT;
	int r = quotas_to_message(a->quotas, a->quota_count, a->generation, &q.quotas);
	if (r != 0)
		return err_set(err, r, "out of memory");
	r = masters_tell(t->masters, "PutQuotas", &q.base, CALL_NS, err);
	larder__v1__quotas__free_unpacked(q.quotas, NULL);
	return r;
}

static int carry_out(struct teller *t, const struct reconcile_action *a, struct err *err)
{
	switch (a->kind) {
	case RECONCILE_PUT_QUOTAS:
		return put_quotas(t, a, err);
	case RECONCILE_PUT_SECRET:
		return credential_pusher_put(t->pusher, a->secret, (uint64_t)(clock_wall_ns() / NS_PER_MS));
	case RECONCILE_PUT_DATASET:
		return put_dataset(t, a, err);
	case RECONCILE_DELETE_DATASET:
		break;
	}
	return delete_dataset(t, a, err);
}

static int tell(struct teller *t, const struct reconcile_action *a)
{
	static const char *const said[] = {"", "quotas told", "credential told", "dataset deleted",
					   "dataset told"};
	struct err err = {0};
	int r = carry_out(t, a, &err);
	const struct err *before = reconcile_refusal(t->reconcile, a->namespace_, a->name);

	/* A file has no identity, so one that changes spec.write or its bucket describes another dataset. */
	if (r == -ERR_CONFLICT && a->kind == RECONCILE_PUT_DATASET && !a->uid[0]) {
		reconcile_replace(t->reconcile, a);
		return r;
	}
	if (r == -EEXIST && a->kind == RECONCILE_PUT_DATASET)
		replace_unused(t, a);
	if (r == -EALREADY && a->kind == RECONCILE_DELETE_DATASET) { /* it is kept on purpose */
		reconcile_told(t->reconcile, a, true);
		return 0;
	}
	if (r == 0)
		log_write(LOG_INFO, said[a->kind], LOG_STR("namespace", a->namespace_),
			  LOG_STR("name", a->name), NULL);
	else if ((r != -ENOTEMPTY && r != -ENODATA && r != -EDQUOT && r != -EEXIST && r != -EINVAL) ||
		 !before || before->code != r)
		log_write(LOG_WARN, "masters refuse", LOG_STR("call", said[a->kind]),
			  LOG_STR("namespace", a->namespace_), LOG_STR("name", a->name),
			  LOG_STR("error", err_words(&err, r)), NULL);
	if (r && !masters_gave_no_answer(r) && r != -ESTALE)
		reconcile_refused(t->reconcile, a, r, err_words(&err, r));
	reconcile_told(t->reconcile, a, r == 0);
	return r;
}

/* Full jitter between the least wait and twice the last. */
static int64_t back_off(struct teller *t)
{
	t->backoff_ns = backoff_next(t->backoff_ns, BACKOFF_MIN_NS, BACKOFF_MAX_NS);
	return BACKOFF_MIN_NS + (int64_t)rng_below(&t->rng, (uint64_t)t->backoff_ns);
}

static bool is_anywhere(void *ctx, const char *namespace_, const char *name)
{
	const struct teller *t = ctx;

	return reconcile_has_secret(t->reconcile, namespace_, name) ||
	       fetcher_has(t->fetcher, namespace_, name);
}

static bool may_be_anywhere(void *ctx, const char *namespace_, const char *name)
{
	const struct teller *t = ctx;

	return reconcile_has_secret(t->reconcile, namespace_, name) ||
	       fetcher_may_get(t->fetcher, namespace_, name);
}

/* One that is refused does not hold up the others; masters that do not answer do. Whether all went well. */
static bool tell_all(struct teller *t)
{
	struct reconcile_action a;
	bool well = true, fed = false, all_put = true;

	reconcile_round(t->reconcile);
	while (reconcile_next(t->reconcile, &a)) {
		if (a.kind == RECONCILE_PUT_DATASET && !fed) {
			credential_pusher_flush(t->pusher, FEED_NS);
			fed = true;
		}
		if (a.kind == RECONCILE_DELETE_DATASET && !a.is_replaced && t->is_gone &&
		    !t->is_gone(t->ctx, a.namespace_, a.name))
			continue;
		if (t->left_ns && t->left_ns(t->ctx) < CALL_NS)
			return false;
		int r = tell(t, &a);
		if (masters_gave_no_answer(r) || (t->stops_at_obstacle && t->obstacle.code))
			return false;
		if (r == -ESTALE) /* somebody else told them since they were looked at */
			t->cluster = 0;
		well = well && !r;
		all_put = all_put &&
			  (!r || (a.kind == RECONCILE_DELETE_DATASET && !a.is_replaced && !t->obstacle.code));
	}
	t->has_told = t->has_told || all_put;
	return well;
}

int64_t teller_run(struct teller *t, bool whole, int64_t now_ns)
{
	int64_t began_ns = clock_mono_ns();

	if (t->fetcher)
		fetcher_run(t->fetcher);
	int64_t fetched_ns =
		clock_mono_ns() - began_ns; /* however long, the operator gets its time for all else */
	bool well = ask(t, whole) && tell_all(t);
	/* What a former operator gave may stand in a file that cannot be read. */
	credential_pusher_keep(t->pusher, is_anywhere, whole ? may_be_anywhere : NULL, t);
	credential_pusher_flush(t->pusher, 0);
	if (!well)
		return clock_mono_ns() + back_off(t);
	t->backoff_ns = 0;
	return now_ns + fetched_ns + ASK_EVERY_NS;
}

bool teller_has_told(const struct teller *t)
{
	return t->has_told;
}

void teller_asks_first(struct teller *t, credential_pusher_left_fn *left_ns,
		       bool (*is_gone)(void *ctx, const char *namespace_, const char *name), void *ctx)
{
	credential_pusher_fence(t->pusher, left_ns, ctx);
	t->left_ns = left_ns;
	t->is_gone = is_gone;
	t->ctx = ctx;
}

void teller_set_guard(struct teller *t, const struct teller_guard *guard)
{
	t->guard = guard;
	if (t->fetcher)
		fetcher_set_rescue(t->fetcher, guard->rescue, t->ctx);
}

uint64_t teller_cluster(const struct teller *t)
{
	return t->cluster;
}

const struct err *teller_secret_trouble(const struct teller *t, const char *namespace_, const char *name)
{
	return fetcher_trouble(t->fetcher, namespace_, name);
}

bool teller_refresh_secret(struct teller *t, const char *namespace_, const char *name)
{
	if (!fetcher_refresh(t->fetcher, namespace_, name))
		return false;
	credential_pusher_flush(t->pusher, FEED_NS);
	return true;
}

void teller_discard_pending(struct teller *t)
{
	t->discards = true;
}

void teller_stop_at_obstacle(struct teller *t)
{
	t->stops_at_obstacle = true;
}

const struct err *teller_obstacle(const struct teller *t)
{
	return t->obstacle.code ? &t->obstacle : NULL;
}
