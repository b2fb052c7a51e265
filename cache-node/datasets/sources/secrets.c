/*
 * Stores the credentials from the masters, and gives new ones to the sources that use them, also those of replaced specs.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/sources/sources.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/keyring.h"
#include "common/message.h"

static bool is_named(const char *name, const struct source_set *set, const struct secret *secret)
{
	return name && strcmp(name, secret->name) == 0 &&
	       strcmp(set->spec->namespace_, secret->namespace_) == 0;
}

/* Whether store @i of @set takes its keys or its CA from @secret. */
static bool uses(const struct source_set *set, size_t i, const struct secret *secret)
{
	const struct dataset_source *s = dataset_store_at(set->spec, i);

	return is_named(s->secret, set, secret) || is_named(s->s3.ca_secret, set, secret);
}

/* Gives @secret to the existing sources of @set. Returns whether its spec names the secret. Both locks are held. */
static bool give_secret(struct datasets *all, const struct source_set *set, const struct secret *secret)
{
	bool used = false;

	for (size_t i = 0; i < set->spec->source_count; i++) {
		struct source_credential c;
		if (!uses(set, i, secret))
			continue;
		used = true;
		if (sources_credential(all, set, i, &c, NULL))
			continue; /* its other secret has not arrived, so the source does not exist */
		if ((set->read[i] && source_set_credential(set->read[i], &c)) ||
		    (set->list[i] && source_set_credential(set->list[i], &c)) ||
		    (set->queue && source_set_credential(set->queue, &c)))
			log_write(LOG_ERROR, "cannot apply new credentials: out of memory",
				  LOG_STR("dataset", set->spec->name), NULL);
	}
	return used;
}

/* Gives @secret to the sources that use it, and creates those that were waiting for it. datasets.lock is held. */
static void use_secret(struct datasets *all, const struct secret *secret, bool is_changed)
{
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		bool used = false;
		if (d->deleted) /* its namespace may have a new owner */
			continue;
		(void)pthread_mutex_lock(&d->lock);
		/* Open files may still read from the sources of replaced specs. */
		for (const struct source_set *set = d->set; set; set = set->older)
			used |= give_secret(all, set, secret);
		for (size_t i = 0; is_changed && d->set && i < d->set->spec->source_count; i++)
			if (uses(d->set, i, secret))
				dataset_health_new_credentials(d, i);
		if (used && (!d->sources_ready || d->last_error))
			sources_make(d); /* this also requests a sync, which may succeed now */
		(void)pthread_mutex_unlock(&d->lock);
	}
}

void stored_secret_free(struct stored_secret *t)
{
	(void)secret_free(t->secret);
	(void)secret_message_free(t->message);
	(void)mem_free(t);
}

bool secrets_named_by(const struct node_dataset *d, const struct secret *secret)
{
	for (const struct source_set *set = d->set; set; set = set->older)
		for (size_t i = 0; dataset_store_at(set->spec, i); i++)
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
		struct stored_secret *t = LIST_ENTRY(l, struct stored_secret, link);
		if (!secrets_named_by(d, t->secret) || is_needed(d->all, t->secret))
			continue;
		list_remove(l);
		stored_secret_free(t);
	}
}

int secrets_put(struct datasets *all, const Larder__V1__Credential *message, struct err *err)
{
	struct stored_secret *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	int r = secret_from_message(message, &s->secret, err);
	if (!r && !(s->message = credential_copy(message)))
		r = err_set(err, -ENOMEM, "out of memory");
	struct stored_secret *old = r ? NULL : secrets_find(all, s->secret->namespace_, s->secret->name);
	if (r || (old && old->message->generation > message->generation)) {
		stored_secret_free(s);
		return r;
	}
	bool is_changed = !old || old->message->generation != message->generation;
	if (old) {
		list_remove(&old->link);
		stored_secret_free(old);
	}
	list_push_back(&all->secrets, &s->link);
	use_secret(all, s->secret, is_changed);
	return 1;
}

/* ---- what to ask for ---- */

/* datasets.lock is held. */
static int want(struct datasets *all, Larder__V1__VaultPullRequest *q, const Larder__V1__Dataset *spec,
		char *secret)
{
	Larder__V1__Want w = LARDER__V1__WANT__INIT;
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", spec->namespace_, spec->name);
	/* Each dataset asks separately, because the masters may have deleted another that names the same secret. */
	for (size_t i = q->n_wants; i-- > 0 && strcmp(q->wants[i]->dataset, name) == 0;)
		if (strcmp(q->wants[i]->secret, secret) == 0)
			return 0;
	const struct stored_secret *stored = secrets_find(all, spec->namespace_, secret);
	w.dataset = name;
	w.secret = secret;
	w.generation = stored ? stored->message->generation : 0;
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
	const Larder__V1__Source *s;
	int r = 0;

	for (size_t i = 0; !r && (s = dataset_message_store_at(spec, i)); i++) {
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
		if (!d->deleted && !d->withdrawn)
			r = want_all(all, q, d->set->message);
	}
	(void)pthread_mutex_unlock(&all->lock);
	if (r)
		larder__v1__vault_pull_request__free_unpacked(q, NULL);
	else
		*ret = q;
	return r;
}
