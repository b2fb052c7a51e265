/*
 * Adds, replaces and deletes datasets, their credentials and their quotas.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/sync_mode.h"
#include "common/base/mem.h"
#include "common/dataset/limits.h"
#include "common/source/links.h"

static_assert(DATASETS_MAX < CACHE_DATASETS_MAX, "deleted datasets keep their numbers for a while");
static_assert(CACHE_DATASETS_MAX < SHARE_BACKGROUND, "each number has a party");

static _Atomic uint64_t changes; /* raised under datasets.lock */

uint64_t datasets_change_count(void)
{
	return changes;
}

/* A deleted dataset keeps its number until its last user is gone. datasets.lock is held. */
static bool take_number(struct datasets *all, uint32_t *ret)
{
	for (uint32_t i = 0; i < CACHE_DATASETS_MAX; i++) {
		*ret = all->next_number++ % CACHE_DATASETS_MAX;
		if (!atomic_exchange(&all->number_is_used[*ret], true))
			return true;
	}
	return false;
}

/* Takes @set on success. datasets.lock is held. */
static int add(struct datasets *all, struct source_set *set, struct err *err)
{
	struct node_dataset *d =
		parts_allocate(all->part_table, false, sizeof *d, offsetof(struct node_dataset, parts));

	if (!d)
		return err_set(err, -ENOMEM, "out of memory");
	d->all = all;
	dataset_full_name(set->spec, d->name);
	if (!take_number(all, &d->number)) {
		(void)mem_free(d);
		return err_set(err, -EAGAIN, "too many deleted datasets are still being removed; try again");
	}
	d->serial = ++changes;
	d->set = set;
	cleanups_cancel(all, d); /* they would evict what this dataset fetches */
	(void)pthread_mutex_init(&d->lock, NULL);
	clock_cond_init(&d->changed);
	int r = limits_apply(d, set->spec);
	if (!r)
		r = dataset_start(d);
	if (r) {
		d->set = NULL;
		dataset_destroy(d);
		return err_set(err, r, "%s", r == -ENOMEM ? "out of memory" : err_text(r));
	}
	list_push_back(&all->list, &d->link);
	hash_table_add(&all->by_name, &d->by_name, datasets_name_hash(d->name));
	all->count++;
	(void)pthread_cond_broadcast(&all->changed);
	LOCK_GUARD(&d->lock);
	dataset_notify(d, DATASET_CREATED);
	head_adopt(d);
	sources_make(d);
	return 0;
}

/* Takes @set. datasets.lock is held. */
static void replace(struct node_dataset *d, struct source_set *set)
{
	(void)pthread_mutex_lock(&d->lock);
	changes++;
	set->older = d->set;
	d->set = set;
	d->sources_ready = false;
	dataset_notify(d, DATASET_SPEC_REPLACED);
	sources_make(d);
	(void)pthread_mutex_unlock(&d->lock);
	limits_apply_or_warn(d, set->spec);
}

/* datasets.lock is held. */
static bool is_being_deleted(struct datasets *all, const char *name)
{
	hash_table_for_each_with (struct node_dataset, d, by_name, &all->by_name, datasets_name_hash(name))
		if (d->deleting && strcmp(d->name, name) == 0)
			return true;
	return false;
}

/* The tag that a spec names can move without an edit of the spec. */
static bool is_newer(const struct dataset *spec, const struct dataset *current)
{
	return spec->generation > current->generation ||
	       (spec->generation == current->generation && spec->version_tag[0] &&
		spec->version != current->version);
}

/* Takes @set on success, unless *ret_known says that it is not newer than the current spec. datasets.lock is held. */
static int put_locked(struct datasets *all, struct source_set *set, bool is_recreated, bool *ret_known,
		      struct err *err)
{
	char name[DATASET_FULL_MAX];

	dataset_full_name(set->spec, name);
	struct node_dataset *d = datasets_find_locked(all, name);
	if (!d && is_being_deleted(all, name)) /* the two would share a head in the catalog */
		return err_set(err, -EAGAIN, "%s is being deleted; try again", name);
	*ret_known = d && !is_recreated && !is_newer(set->spec, d->set->spec);
	if (!d)
		return add(all, set, err);
	if (!*ret_known)
		replace(d, set);
	return 0;
}

int datasets_put(struct datasets *all, const Larder__V1__Dataset *message, struct err *err)
{
	return registry_put(all, message, false, err);
}

int registry_put(struct datasets *all, const Larder__V1__Dataset *message, bool is_recreated, struct err *err)
{
	struct source_set *set = NULL;
	bool known = false;

	int r = source_set_new(message, &set, err);
	if (r)
		return r;
	(void)pthread_mutex_lock(&all->lock);
	r = put_locked(all, set, is_recreated, &known, err);
	if (!known && !r)
		saved_write(all);
	(void)pthread_mutex_unlock(&all->lock);
	if (r || known)
		(void)source_set_free(set, all->config.cache);
	return r;
}

int registry_put_older(struct datasets *all, const Larder__V1__Dataset *message, struct err *err)
{
	char name[DATASET_FULL_MAX];
	struct source_set *set = NULL;

	int r = source_set_new(message, &set, err);
	if (r)
		return r;
	dataset_full_name(set->spec, name);
	LOCK_GUARD(&all->lock);
	struct node_dataset *d = datasets_find_locked(all, name);
	if (!d) {
		(void)source_set_free(set, all->config.cache);
		return err_set(err, -ENOENT, "spec for an unknown dataset");
	}
	(void)pthread_mutex_lock(&d->lock);
	set->older = d->set->older; /* they come oldest first */
	d->set->older = set;
	if (!d->head.version) /* a version of the older spec serves until the newest is listed */
		head_adopt(d);
	(void)pthread_mutex_unlock(&d->lock);
	return 0;
}

int datasets_put_credential(struct datasets *all, const Larder__V1__Credential *message, struct err *err)
{
	LOCK_GUARD(&all->lock);
	int r = secrets_put(all, message, err);
	if (r > 0)
		saved_write(all);
	return MIN(r, 0);
}

int datasets_put_quotas(struct datasets *all, const Larder__V1__Quotas *message, struct err *err)
{
	LOCK_GUARD(&all->lock);
	int r = quotas_put(all, message, err);
	if (r > 0)
		saved_write(all);
	return MIN(r, 0);
}

int registry_remove(struct datasets *all, const char *full_name, bool evicts, struct err *err)
{
	(void)pthread_mutex_lock(&all->lock);
	struct node_dataset *d = datasets_find_locked(all, full_name);
	int r = !d          ? err_set(err, -ENOENT, "there is no dataset %s", full_name)
		: d->mounts ? err_set(err, -EBUSY, "%s is mounted %d times; unmount it first", full_name,
				      d->mounts)
			    : 0;
	if (!r) {
		changes++;
		d->deleted = d->deleting = true;
		d->refs++;
		all->count--;
		secrets_drop_of(d);
		/* Its floor and pin end now, and another quota may get its group before its data is evicted. */
		(void)!cache_dataset_tell(all->config.cache, d->number, full_name, &(struct cache_limits){0});
		saved_write(all);
	}
	(void)pthread_mutex_unlock(&all->lock);
	if (r)
		return r;
	dataset_stop(d);
	if (all->config.leaving)
		all->config.leaving(all->config.ctx, full_name);
	struct cleanup *cleanup = evicts ? cleanup_new(d) : NULL;
	r = catalog_dataset_delete(all->config.catalog, full_name, err);
	(void)pthread_mutex_lock(&all->lock);
	d->deleting = false;
	if (cleanup) /* otherwise its data stays until the space is needed */
		cleanup_begin(cleanup);
	(void)pthread_mutex_unlock(&all->lock);
	(void)datasets_unref(d);
	return r;
}

int datasets_delete(struct datasets *all, const char *namespace_, const char *name, struct err *err)
{
	char full_name[DATASET_FULL_MAX];

	(void)snprintf(full_name, sizeof full_name, "%s/%s", namespace_, name);
	return registry_remove(all, full_name, true, err);
}

void datasets_retain(struct datasets *all)
{
	atomic_store(&all->retains, true);
	(void)pthread_mutex_lock(&all->lock);
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		(void)pthread_mutex_lock(&d->lock);
		dataset_wake(d);
		(void)pthread_mutex_unlock(&d->lock);
	}
	(void)pthread_mutex_unlock(&all->lock);
}

int node_dataset_mount(struct node_dataset *d)
{
	(void)pthread_mutex_lock(&d->all->lock);
	int r = d->deleted ? -ENOENT : 0;
	if (!r) {
		d->all->is_unsaved |= d->all->saves_some && !d->mounts;
		d->mounts++;
		saved_flush(d->all); /* the next worker must know what it takes over */
		d->refs++;
	}
	(void)pthread_mutex_unlock(&d->all->lock);
	return r;
}

struct node_dataset *node_dataset_unmount(struct node_dataset *d)
{
	if (!d)
		return NULL;
	(void)pthread_mutex_lock(&d->all->lock);
	CHECK(d->mounts > 0);
	d->mounts--;
	(void)pthread_mutex_unlock(&d->all->lock);
	return datasets_unref(d);
}
