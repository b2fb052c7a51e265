#include "common/source/web/refresher.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RENEW_BEFORE_NS (300 * NS_PER_S)
#define RETRY_NS        (30 * NS_PER_S) /* a renewal failed, the old keys are still good */
#define FRESH_NS (10 * NS_PER_S) /* after a search none follows because the store refuses what there is */

/* The last lookup of any shard of a source, so that a token service is asked once for all of them. */
struct shared_lookup {
	atomic_uint refs;
	pthread_mutex_t lock; /* guards the rest; held during a lookup */
	struct credential *given, *found;
	int64_t expiry_ns, renew_ns; /* since 1970 */
	int64_t ended_ns;            /* of the monotonic clock */
	int status;
	struct err err;
};

struct refresher {
	struct shared_lookup *shared; /* counted; that of the primary, from the first search on */
	struct web_source *source;
	credential_lookup *lookup;
	struct credential *current; /* what requests are sent with */
	struct credential *given;   /* the Secret of the latest lookup */
	struct list parked;         /* fetches; the loop's thread, as all but the five below */
	struct list refused;        /* fetches whose keys the store does not know: they wait for others */
	bool valid;
	int64_t expiry_ns, renew_ns; /* since 1970 */
	int64_t taken_ns, sought_ns; /* of the monotonic clock: when there were keys, when a search ended */
	struct http_task arrived;
	/* From the start of a search until arrived() only the pool's thread looks at found, err and status. */
	struct work_item search;
	struct credential *found;
	int64_t found_expiry_ns;
	int64_t began_ns, ended_ns; /* of the search, and of the lookup that answered it */
	struct err err;
	int status;
	bool searching; /* guarded by lock */
	pthread_mutex_t lock;
	pthread_cond_t ended;
};

int64_t refresher_renew_at(int64_t since_ns, int64_t expiry_ns)
{
	if (expiry_ns == INT64_MAX)
		return INT64_MAX;
	int64_t life_ns = MAX(expiry_ns - since_ns, 0);
	return expiry_ns - MIN(RENEW_BEFORE_NS, life_ns / 4);
}

/* ---- the search: a thread of the pool ---- */

static bool same_text(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

static bool same_credential(const struct credential *a, const struct credential *b)
{
	return same_text(a->access_key, b->access_key) && same_text(a->secret_key, b->secret_key) &&
	       same_text(a->session_token, b->session_token) && same_text(a->token, b->token) &&
	       same_text(a->username, b->username) && same_text(a->password, b->password) &&
	       same_text(a->ca_pem, b->ca_pem);
}

static bool same_secret(const struct credential *a, const struct credential *b)
{
	for (size_t i = 0; i < STORE_KEY_COUNT; i++)
		if (!same_text(a->store[i], b->store[i]))
			return false;
	return same_credential(a, b);
}

static struct shared_lookup *shared_unref(struct shared_lookup *l)
{
	if (!l || --l->refs)
		return NULL;
	(void)credential_unref(l->given);
	(void)credential_unref(l->found);
	(void)pthread_mutex_destroy(&l->lock);
	return mem_free(l);
}

/* Whether the last lookup answers the search of @k: it ended meanwhile, or found valid credentials that @k has not tried. */
static bool answers(const struct shared_lookup *l, const struct refresher *k)
{
	if (!l->given || !same_secret(l->given, k->given))
		return false;
	return l->ended_ns >= k->began_ns || (!l->status && clock_wall_ns() < l->renew_ns &&
					      (!k->current || !same_credential(k->current, l->found)));
}

static void look_up(struct shared_lookup *l, const struct refresher *k)
{
	(void)credential_unref(l->given);
	l->given = credential_ref(k->given);
	l->found = credential_unref(l->found);
	l->err = (struct err){0};
	l->expiry_ns = INT64_MAX;
	l->status = k->lookup(k->source, l->given, &l->found, &l->expiry_ns, &l->err);
	l->renew_ns = refresher_renew_at(clock_wall_ns(), l->expiry_ns);
	l->ended_ns = clock_mono_ns();
}

static void run_search(struct work_item *task)
{
	struct refresher *k = CONTAINER_OF(task, struct refresher, search);
	struct source_loop *loop = k->source->base.loop;
	struct shared_lookup *l = k->shared;

	pthread_mutex_lock(&l->lock);
	if (!answers(l, k))
		look_up(l, k);
	k->status = l->status;
	k->err = l->err;
	k->found = l->found ? credential_ref(l->found) : NULL;
	k->found_expiry_ns = l->expiry_ns;
	k->ended_ns = l->ended_ns;
	pthread_mutex_unlock(&l->lock);
	http_post(loop->http, &k->arrived);
}

/* False: one runs already. */
static bool start_search(struct refresher *k)
{
	pthread_mutex_lock(&k->lock);
	bool start = !k->searching;
	k->searching = true;
	pthread_mutex_unlock(&k->lock);
	if (start) {
		struct shared_lookup *shared = web_source_cast(k->source->base.primary)->refresher->shared;
		if (k->shared != shared) {
			(void)shared_unref(k->shared);
			shared->refs++;
			k->shared = shared;
		}
		k->began_ns = clock_mono_ns();
		k->search.run = run_search;
		struct credential *given = web_credential_now(k->source);
		k->valid &= given == k->given;
		(void)credential_unref(k->given);
		k->given = given;
		blocking_pool_add(&k->source->base.blocking, &k->search);
	}
	return start;
}

/* ---- the loop's thread ---- */

static bool secret_changed(struct refresher *k)
{
	LOCK_GUARD(&k->source->base.lock);
	return k->source->credential != k->given;
}

struct credential *refresher_credential(struct refresher *k)
{
	return credential_ref(k->current);
}

static int take_keys(struct refresher *k)
{
	int64_t now_ns = clock_wall_ns();

	if (k->found_expiry_ns <= now_ns)
		return err_set(&k->err, -EACCES,
			       "the credentials have expired already; check the system clock");
	/* Requests tell by the pointer whether there are new credentials. */
	if (!k->current || !same_credential(k->current, k->found)) {
		(void)credential_unref(k->current);
		k->current = TAKE(k->found);
	}
	k->valid = true;
	k->taken_ns = k->ended_ns;
	k->expiry_ns = k->found_expiry_ns;
	k->renew_ns = refresher_renew_at(now_ns, k->expiry_ns);
	return 0;
}

/* The first of @list, unlinked; NULL: it is empty. */
static struct web_fetch *pop(struct list *list)
{
	if (list_empty(list))
		return NULL;
	struct web_fetch *f = LIST_ENTRY(list->next, struct web_fetch, node);
	list_remove(&f->node);
	return f;
}

/* What waited goes on or ends. What comes meanwhile waits for another search. */
static void let_go(struct refresher *k, int status)
{
	const struct err err = k->err;
	struct list parked, refused;

	list_init(&parked);
	list_init(&refused);
	list_splice(&parked, &k->parked);
	list_splice(&refused, &k->refused);
	for (struct web_fetch *f; (f = pop(&parked));)
		web_fetch_unpark(f, status, &err);
	for (struct web_fetch *f; (f = pop(&refused));) {
		if (f->credential == k->current && !f->outlasts_refusal)
			web_fetch_end(f, f->err.code); /* with the store's words */
		else
			web_fetch_unpark(f, 0, NULL);
	}
}

static void on_arrived(struct http_task *task)
{
	struct refresher *k = CONTAINER_OF(task, struct refresher, arrived);
	int status = k->status == 0 ? take_keys(k) : k->status;

	k->found = credential_unref(k->found);
	k->sought_ns = k->ended_ns;
	if (status < 0)
		k->renew_ns = clock_wall_ns() + RETRY_NS;
	let_go(k, secret_changed(k) ? 0 : status); /* a newer Secret gets its own lookup */
	pthread_mutex_lock(&k->lock);
	bool more = !list_empty(&k->parked) || !list_empty(&k->refused); /* their source cannot go */
	k->searching = false;
	pthread_cond_broadcast(&k->ended);
	pthread_mutex_unlock(&k->lock);
	if (more)
		(void)start_search(k);
	/* Else @k may be gone. */
}

bool refresher_ready(struct refresher *k, struct web_fetch *f)
{
	int64_t now_ns = clock_wall_ns();

	if (!list_empty(&f->node)) /* refresher_refused() parked it */
		return false;
	if (now_ns >= k->expiry_ns || secret_changed(k))
		k->valid = false;
	if (k->valid) {
		if (now_ns >= k->renew_ns)
			(void)start_search(k); /* one may run already */
		return true;
	}
	list_push_back(&k->parked, &f->node);
	(void)start_search(k);
	return false;
}

bool refresher_refused(struct refresher *k, struct web_fetch *f, bool expired)
{
	int64_t last_ns = expired ? k->taken_ns : k->sought_ns;

	if (f->credential != k->current || !k->valid || secret_changed(k) ||
	    clock_wall_ns() >= k->expiry_ns) /* there are others, or they are looked for */
		return true;
	if (clock_mono_ns() - last_ns < FRESH_NS)
		return false;
	if (expired) {
		k->valid = false;
	} else {
		list_push_back(&k->refused, &f->node);
		(void)start_search(k); /* one may run already */
	}
	return true;
}

void refresher_discard(struct refresher *k, const struct web_fetch *f)
{
	k->valid &= f->credential != k->current;
}

/* ---- */

int refresher_test(struct refresher *k, int64_t *ret_expiry_ns, bool *ret_is_token, struct err *err)
{
	struct credential *given = web_credential_now(k->source), *found = NULL;

	*ret_expiry_ns = INT64_MAX;
	int rc = k->lookup(k->source, given, &found, ret_expiry_ns, err);
	*ret_is_token = found && (found->token || found->session_token);
	(void)credential_unref(found);
	(void)credential_unref(given);
	return rc;
}

int refresher_attach(struct web_source *s, credential_lookup *lookup)
{
	struct refresher *k = mem_calloc(1, sizeof *k);

	if (!k || !(k->shared = mem_calloc(1, sizeof *k->shared))) {
		(void)mem_free(k);
		return -ENOMEM;
	}
	k->shared->refs = 1;
	(void)pthread_mutex_init(&k->shared->lock, NULL);
	k->source = s;
	list_init(&k->parked);
	list_init(&k->refused);
	http_task_init(&k->arrived, on_arrived);
	(void)pthread_mutex_init(&k->lock, NULL);
	(void)pthread_cond_init(&k->ended, NULL);
	k->lookup = lookup;
	s->refresher = k;
	return 0;
}

struct refresher *refresher_free(struct refresher *k)
{
	if (!k)
		return NULL;
	pthread_mutex_lock(&k->lock);
	while (k->searching)
		pthread_cond_wait(&k->ended, &k->lock);
	pthread_mutex_unlock(&k->lock);
	CHECK(list_empty(&k->parked) && list_empty(&k->refused));
	(void)credential_unref(k->current);
	(void)credential_unref(k->given);
	(void)shared_unref(k->shared);
	(void)pthread_cond_destroy(&k->ended);
	(void)pthread_mutex_destroy(&k->lock);
	return mem_free(k);
}
