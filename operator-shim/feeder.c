#include "operator-shim/feeder.h"

#include <errno.h>
#include <pthread.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/keyring.h"
#include "common/master/errand.h"

#define PUT_NS  (5 * NS_PER_S)
#define NEED_NS (60 * NS_PER_S) /* without news; then it is asked again */
#define REST_NS (250 * NS_PER_MS)

/* What one master is fed by. */
struct spoon {
	struct feeder *feeder;
	uint32_t place;
	struct errand *errand;
	pthread_t thread;
	Larder__V1__NeedRequest knows; /* the thread's, as the next */
	struct keyring put;            /* names and generations that the master holds */
	uint64_t fed;                  /* feeder.lock: the last change that it has, or was tried with */
};

struct feeder {
	struct masters *masters;
	struct spoon spoons[MASTERS_KNOWN_MAX];
	pthread_mutex_t lock; /* of the following */
	pthread_cond_t fed;
	uint32_t count;
	struct keyring all;
	uint64_t change; /* counts those of .all, from 1 */
};

/* The lock is held. */
static void changed(struct feeder *f)
{
	f->change++;
	for (uint32_t i = 0; i < f->count; i++)
		errand_wake(f->spoons[i].errand);
}

/* ---- one master ---- */

/* The next thing to put, from place *at of ours and then of the master's on. The lock is held. 1 with @q filled, whose credential
 * is the caller's; 0: nothing; -ENOMEM. */
static int next_put(const struct spoon *s, size_t *at, Larder__V1__VaultPutRequest *q)
{
	const struct keyring *all = &s->feeder->all;

	for (; *at < all->count + s->put.count; ++*at) {
		q->gone = *at >= all->count;
		const Larder__V1__Credential *c = q->gone ? s->put.items[*at - all->count] : all->items[*at];
		const Larder__V1__Credential *other =
			keyring_get(q->gone ? all : &s->put, c->namespace_, c->secret);
		if (other && (q->gone || other->generation == c->generation))
			continue;
		q->credential = credential_copy(c);
		return q->credential ? 1 : -ENOMEM;
	}
	return 0;
}

static int put_one(struct spoon *s, const Larder__V1__VaultPutRequest *q, struct err *err)
{
	const struct errand_call c = {s->place, "/larder.v1.Vault/Put", &q->base,
				      &larder__v1__empty__descriptor, PUT_NS};
	ProtobufCMessage *reply = NULL;
	int r = errand_ask(s->errand, &c, &reply, err);

	if (r)
		return r;
	protobuf_c_message_free_unpacked(reply, NULL);
	if (!q->gone)
		return keyring_note(&s->put, q->credential);
	keyring_drop(&s->put, q->credential->namespace_, q->credential->secret);
	return 0;
}

/* What changes meanwhile wakes the errand, so that this begins anew. */
static int put_all(struct spoon *s, struct err *err)
{
	for (size_t at = 0;;) {
		Larder__V1__VaultPutRequest q = LARDER__V1__VAULT_PUT_REQUEST__INIT;
		(void)pthread_mutex_lock(&s->feeder->lock);
		int r = next_put(s, &at, &q);
		(void)pthread_mutex_unlock(&s->feeder->lock);
		if (r <= 0)
			return r;
		r = put_one(s, &q, err);
		(void)secret_message_free(q.credential);
		if (r)
			return r;
	}
}

/* A node may have a generation of an operator whose clock was ahead of this one's. The lock is held. */
static void note_need(struct spoon *s, const Larder__V1__Credential *need)
{
	struct feeder *f = s->feeder;
	const Larder__V1__Credential *have = keyring_get(&f->all, need->namespace_, need->secret);

	if (!have) {
		log_write(LOG_WARN, "a dataset names a Secret that the operator does not have",
			  LOG_STR("namespace", need->namespace_), LOG_STR("name", need->secret), NULL);
		return;
	}
	keyring_drop(&s->put, need->namespace_, need->secret);
	Larder__V1__Credential raised = *have;
	raised.generation = need->generation + 1;
	if (have->generation < need->generation && keyring_put(&f->all, &raised) == 0)
		changed(f);
}

static int hear_needs(struct spoon *s, struct err *err)
{
	const struct errand_call c = {s->place, "/larder.v1.Vault/Need", &s->knows.base,
				      &larder__v1__needs__descriptor, s->knows.life ? NEED_NS : PUT_NS};
	ProtobufCMessage *reply = NULL;
	int r = errand_ask(s->errand, &c, &reply, err);

	if (r)
		return r == -ETIMEDOUT && s->knows.life ? 0 : r;
	const Larder__V1__Needs *m = (const void *)reply;
	if (m->life != s->knows.life)
		keyring_done(&s->put);
	s->knows.life = m->life;
	s->knows.turn = m->turn;
	(void)pthread_mutex_lock(&s->feeder->lock);
	for (size_t i = 0; i < m->n_lacking; i++)
		note_need(s, m->lacking[i]);
	(void)pthread_mutex_unlock(&s->feeder->lock);
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

static int feed(struct spoon *s, struct err *err)
{
	struct feeder *f = s->feeder;
	int r = s->knows.life ? 0 : hear_needs(s, err);

	(void)pthread_mutex_lock(&f->lock);
	uint64_t change = f->change;
	(void)pthread_mutex_unlock(&f->lock);
	if (!r)
		r = put_all(s, err);
	if (r == -EINTR)
		return r;
	(void)pthread_mutex_lock(&f->lock);
	s->fed = change;
	(void)pthread_cond_broadcast(&f->fed);
	(void)pthread_mutex_unlock(&f->lock);
	return r ? r : hear_needs(s, err);
}

static void *spoon_main(void *arg)
{
	struct spoon *s = arg;
	int said = 0;

	for (;;) {
		struct err err = {0};
		int r = feed(s, &err);
		if (r == -EINTR)
			continue;
		if (r && r != said && r != -ECANCELED)
			log_write(r == -ERR_UNREACHABLE || r == -ERR_NOT_LEADER ? LOG_INFO : LOG_WARN,
				  "a master gets no credentials now", LOG_STR("error", err_words(&err, r)),
				  NULL);
		said = r;
		if (r && !errand_rest(s->errand, s->place, REST_NS))
			return NULL;
	}
}

/* The lock is held. */
static bool add_spoon(struct feeder *f)
{
	struct spoon *s = &f->spoons[f->count];

	*s = (struct spoon){.feeder = f, .place = f->count, .knows = LARDER__V1__NEED_REQUEST__INIT};
	if (errand_new(f->masters, &s->errand) == 0 && pthread_create(&s->thread, NULL, spoon_main, s) == 0) {
		f->count++;
		return true;
	}
	s->errand = errand_free(s->errand);
	return false;
}

/* ---- all ---- */

int feeder_put(struct feeder *f, const struct secret *s, uint64_t now)
{
	Larder__V1__Credential *m;
	int r = secret_to_message(s, &m);

	if (r)
		return r;
	(void)pthread_mutex_lock(&f->lock);
	const Larder__V1__Credential *old = keyring_get(&f->all, s->namespace_, s->name);
	m->generation = MAX(old ? old->generation + 1 : 1, now);
	r = keyring_put(&f->all, m);
	if (!r)
		changed(f);
	(void)pthread_mutex_unlock(&f->lock);
	(void)secret_message_free(m);
	return r;
}

void feeder_keep(struct feeder *f, bool (*stays)(void *ctx, const char *namespace_, const char *name),
		 void *ctx)
{
	(void)pthread_mutex_lock(&f->lock);
	for (size_t i = f->all.count; i-- > 0;) {
		const Larder__V1__Credential *c = f->all.items[i];
		if (stays(ctx, c->namespace_, c->secret))
			continue;
		keyring_drop(&f->all, c->namespace_, c->secret);
		changed(f);
	}
	(void)pthread_mutex_unlock(&f->lock);
}

void feeder_flush(struct feeder *f, int64_t timeout_ns)
{
	int64_t until_ns = clock_mono_ns() + timeout_ns;
	uint32_t known = masters_count(f->masters);

	(void)pthread_mutex_lock(&f->lock);
	while (f->count < known && add_spoon(f)) /* else the next flush tries again */
		;
	for (uint32_t i = 0; i < f->count && f->all.count; i++)
		while (f->spoons[i].fed < f->change && clock_mono_ns() < until_ns)
			clock_cond_wait_until(&f->fed, &f->lock, until_ns);
	(void)pthread_mutex_unlock(&f->lock);
}

int feeder_new(struct masters *m, struct feeder **ret)
{
	struct feeder *f = mem_calloc(1, sizeof *f);

	if (!f)
		return -ENOMEM;
	f->masters = m;
	f->change = 1;
	(void)pthread_mutex_init(&f->lock, NULL);
	clock_cond_init(&f->fed);
	*ret = f;
	return 0;
}

struct feeder *feeder_free(struct feeder *f)
{
	if (!f)
		return NULL;
	for (uint32_t i = 0; i < f->count; i++)
		errand_end(f->spoons[i].errand);
	for (uint32_t i = 0; i < f->count; i++)
		(void)pthread_join(f->spoons[i].thread, NULL);
	for (uint32_t i = 0; i < f->count; i++) {
		(void)errand_free(f->spoons[i].errand);
		keyring_done(&f->spoons[i].put);
	}
	keyring_done(&f->all);
	(void)pthread_mutex_destroy(&f->lock);
	(void)pthread_cond_destroy(&f->fed);
	return mem_free(f);
}
