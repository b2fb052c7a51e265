/*
 * Credentials as told. A new one is given to the sources that use it, of replaced specs too.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/keyring.h"
#include "common/message.h"

/* datasets.lock is held. */
struct told_secret *secrets_find(struct datasets *all, const char *namespace_, const char *name)
{
	list_for_each (l, &all->secrets) {
		struct told_secret *s = LIST_ENTRY(l, struct told_secret, link);
		if (strcmp(s->secret->namespace_, namespace_) == 0 && strcmp(s->secret->name, name) == 0)
			return s;
	}
	return NULL;
}

static bool is_named(const char *name, const struct source_set *set, const struct secret *secret)
{
	return name && strcmp(name, secret->name) == 0 &&
	       strcmp(set->spec->namespace_, secret->namespace_) == 0;
}

/* Whether source @i of @set has its keys or its authority of @secret. */
static bool uses(const struct source_set *set, size_t i, const struct secret *secret)
{
	const struct dataset_source *s = &set->spec->sources[i];

	return is_named(s->secret, set, secret) || is_named(s->s3.ca_secret, set, secret);
}

/* Whether a source of @set uses @secret; those that exist sign with it from here on. Both locks
 * are held. */
static bool give_secret(struct datasets *all, const struct source_set *set, const struct secret *secret)
{
	bool used = false;

	for (size_t i = 0; i < set->spec->source_count; i++) {
		struct source_credential c;
		if (!uses(set, i, secret))
			continue;
		used = true;
		if (sources_credential(all, set, i, &c, NULL))
			continue; /* its other secret was not told yet: no source is made */
		if ((set->read[i] && source_set_credential(set->read[i], &c)) ||
		    (set->list[i] && source_set_credential(set->list[i], &c)) ||
		    (set->queue && source_set_credential(set->queue, &c)))
			log_write(LOG_ERROR, "cannot apply new credentials: out of memory",
				  LOG_STR("dataset", set->spec->name), NULL);
	}
	return used;
}

/* Gives a secret to the sources that use it: new ones are made, live ones sign with it from here on. datasets.lock is
 * held. */
static void use_secret(struct datasets *all, const struct secret *secret, bool is_changed)
{
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		bool used = false;
		if (d->deleted) /* the name may be somebody else's by now */
			continue;
		(void)pthread_mutex_lock(&d->lock);
		/* Open files read from the sources of replaced specs: these sign anew as well. */
		for (const struct source_set *set = d->set; set; set = set->older)
			used |= give_secret(all, set, secret);
		for (size_t i = 0; is_changed && d->set && i < d->set->spec->source_count; i++)
			if (uses(d->set, i, secret))
				dataset_health_new_credentials(d, i);
		if (used && (!d->sources_ready || d->last_error))
			sources_make(d); /* also asks for a sync: what failed may work now */
		(void)pthread_mutex_unlock(&d->lock);
	}
}

void told_secret_free(struct told_secret *t)
{
	(void)secret_free(t->secret);
	(void)secret_message_free(t->message);
	(void)mem_free(t);
}

/* By its spec or a former one. Sets come under datasets.lock, which is held. */
bool secrets_named_by(const struct node_dataset *d, const struct secret *secret)
{
	for (const struct source_set *set = d->set; set; set = set->older)
		for (size_t i = 0; i < set->spec->source_count; i++)
			if (uses(set, i, secret))
				return true;
	return false;
}

static bool is_needed(struct datasets *all, const struct secret *secret)
{
	list_for_each (l, &all->list) {
		const struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->deleted && secrets_named_by(d, secret))
			return true;
	}
	return false;
}

void secrets_drop_of(struct node_dataset *d)
{
	list_for_each_safe (l, next, &d->all->secrets) {
		struct told_secret *t = LIST_ENTRY(l, struct told_secret, link);
		if (!secrets_named_by(d, t->secret) || is_needed(d->all, t->secret))
			continue;
		list_remove(l);
		told_secret_free(t);
	}
}

int datasets_put_credential(struct datasets *all, const Larder__V1__Credential *message, struct err *err)
{
	struct told_secret *t = mem_calloc(1, sizeof *t);

	if (!t)
		return err_set(err, -ENOMEM, "out of memory");
	int r = secret_from_message(message, &t->secret, err);
	if (!r) {
		t->message = credential_copy(message);
		r = t->message ? 0 : err_set(err, -ENOMEM, "out of memory");
	}
	if (r) {
		told_secret_free(t);
		return r;
	}
	(void)pthread_mutex_lock(&all->lock);
	struct told_secret *old = secrets_find(all, t->secret->namespace_, t->secret->name);
	if (old && old->message->generation > message->generation) {
		(void)pthread_mutex_unlock(&all->lock);
		told_secret_free(t);
		return 0;
	}
	bool is_changed = !old || old->message->generation != message->generation;
	if (old) {
		list_remove(&old->link);
		told_secret_free(old);
	}
	list_push_back(&all->secrets, &t->link);
	use_secret(all, t->secret, is_changed);
	if (!all->loading)
		saved_write(all);
	(void)pthread_mutex_unlock(&all->lock);
	return 0;
}

/* ---- what to ask for ---- */

/* datasets.lock is held. */
static int want(struct datasets *all, Larder__V1__VaultPullRequest *q, const Larder__V1__Dataset *spec,
		char *secret)
{
	Larder__V1__Want w = LARDER__V1__WANT__INIT;
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", spec->namespace_, spec->name);
	/* Each dataset asks for itself, as another that names the same may be one that the masters have no more. */
	for (size_t i = q->n_wants; i-- > 0 && strcmp(q->wants[i]->dataset, name) == 0;)
		if (strcmp(q->wants[i]->secret, secret) == 0)
			return 0;
	const struct told_secret *told = secrets_find(all, spec->namespace_, secret);
	w.dataset = name;
	w.secret = secret;
	w.generation = told ? told->message->generation : 0;
	Larder__V1__Want **more = mem_resize(q->wants, q->n_wants + 1, sizeof(Larder__V1__Want *));
	if (!more)
		return -ENOMEM;
	q->wants = more;
	more[q->n_wants] = message_copy(&w.base);
	if (!more[q->n_wants])
		return -ENOMEM;
	q->n_wants++;
	return 0;
}

/* datasets.lock is held. */
static int want_all(struct datasets *all, Larder__V1__VaultPullRequest *q, const Larder__V1__Dataset *spec)
{
	int r = 0;

	for (size_t i = 0; !r && i < spec->n_sources; i++) {
		const Larder__V1__Source *s = spec->sources[i];
		if (s->secret[0])
			r = want(all, q, spec, s->secret);
		if (!r && s->store_case == LARDER__V1__SOURCE__STORE_S3 && s->s3->ca_secret[0])
			r = want(all, q, spec, s->s3->ca_secret);
	}
	return r;
}

int datasets_wants(struct datasets *all, const Larder__V1__Dataset *spec, Larder__V1__VaultPullRequest **ret)
{
	Larder__V1__VaultPullRequest *q = mem_alloc(sizeof *q);

	if (!q)
		return -ENOMEM;
	larder__v1__vault_pull_request__init(q);
	(void)pthread_mutex_lock(&all->lock);
	int r = spec ? want_all(all, q, spec) : 0;
	for (struct list *l = all->list.next; !spec && !r && l != &all->list; l = l->next) {
		const struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->deleted && !d->unnamed)
			r = want_all(all, q, d->set->message);
	}
	(void)pthread_mutex_unlock(&all->lock);
	if (r)
		larder__v1__vault_pull_request__free_unpacked(q, NULL);
	else
		*ret = q;
	return r;
}
