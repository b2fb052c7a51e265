/*
 * Applies the desired state that the masters' watch delivers: which datasets exist, and with which specs. From one thread.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/log.h"

struct desired {
	bool may_have_strays; /* the catalog may hold versions of datasets that the masters no longer have */
};

/* Identifies the dataset at the masters whose spec @d has. Its versions may already be those of a successor. */
static struct catalog_life *life_of(const struct node_dataset *d)
{
	return d->parts[PART_DESIRED];
}

static struct desired *desired_of(const struct datasets *all)
{
	return all->parts[PART_DESIRED];
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event == DATASET_CREATED)
		*life_of(d) = catalog_life_get(d->all->config.catalog, d->name);
}

const struct dataset_part desired_part = {
	.size = sizeof(struct catalog_life), .shared_size = sizeof(struct desired), .on_event = on_event};

static bool is_of_life(const struct node_dataset *d, struct catalog_life life)
{
	return life_of(d)->cluster == life.cluster && life_of(d)->dataset == life.dataset;
}

bool datasets_have(struct datasets *all, uint64_t cluster, const Larder__V1__KeptDataset *kept)
{
	(void)pthread_mutex_lock(&all->lock);
	const struct node_dataset *d = datasets_find_locked(all, kept->name);
	bool have = d && kept->spec && d->set->spec->generation >= kept->spec->generation &&
		    is_of_life(d, (struct catalog_life){cluster, kept->id});
	(void)pthread_mutex_unlock(&all->lock);
	return have;
}

int datasets_announce(struct datasets *all, uint64_t cluster, const Larder__V1__KeptDataset *kept,
		      struct err *err)
{
	const struct catalog_life life = {cluster, kept->id};
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, kept->name);
	/* For a known dataset, its own task updates the catalog. */
	int r = d ? 0 : catalog_life_set(all->config.catalog, kept->name, life);

	if (r < 0) /* its task will try again, and the stored versions are shown meanwhile */
		log_write(LOG_WARN, "cannot write to the state directory", LOG_STR("dataset", kept->name),
			  LOG_STR("error", err_text(r)), NULL);
	r = kept->spec ? registry_put(all, kept->spec, d && !is_of_life(d, life), err)
		       : err_set(err, -EPROTO, "it has no spec");
	if (!d)
		d = datasets_find(all, kept->name);
	if (!d)
		return r;
	(void)pthread_mutex_lock(&all->lock);
	d->withdrawn = false;
	if (!r)
		*life_of(d) = life;
	(void)pthread_mutex_lock(&d->lock);
	tags_set(d, kept);
	following_request(d);
	(void)pthread_mutex_unlock(&d->lock);
	(void)pthread_mutex_unlock(&all->lock);
	return r;
}

void datasets_withdraw(struct datasets *all, const char *full_name)
{
	(void)pthread_mutex_lock(&all->lock);
	struct node_dataset *d = full_name ? datasets_find_locked(all, full_name) : NULL;
	if (d)
		d->withdrawn = true;
	for (struct list *l = all->list.next; !full_name && l != &all->list; l = l->next)
		LIST_ENTRY(l, struct node_dataset, link)->withdrawn = true;
	desired_of(all)->may_have_strays = desired_of(all)->may_have_strays || !full_name;
	(void)pthread_mutex_unlock(&all->lock);
}

/* Finds a withdrawn dataset that can be removed. Masters that never had it may be new ones that have not received it yet, so they
 * cause no eviction, and a read-only dataset stays. A writable one is unusable without its metadata, and would hide its staged data
 * from the list of orphans; masters that have it again will announce it again. */
static bool find_gone(struct datasets *all, uint64_t cluster, char ret[DATASET_FULL_MAX], bool *ret_deleted)
{
	bool found = false;

	(void)pthread_mutex_lock(&all->lock);
	for (struct list *l = all->list.next; !found && l != &all->list; l = l->next) {
		const struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->withdrawn || d->deleted || d->mounts)
			continue;
		*ret_deleted = catalog_life_get(all->config.catalog, d->name).cluster == cluster;
		found = *ret_deleted || d->set->spec->write.enabled;
		if (found)
			memcpy(ret, d->name, DATASET_FULL_MAX);
	}
	(void)pthread_mutex_unlock(&all->lock);
	return found;
}

static bool is_known(void *ctx, const char *name)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(ctx, name);

	return d != NULL;
}

/* Removes the versions of datasets that were deleted while this node was down. */
static void drop_strays(struct datasets *all)
{
	struct catalog_collected gone;
	int r = catalog_keep(all->config.catalog, is_known, all);

	if (!r && !all->count) /* otherwise the task of some dataset will */
		r = catalog_collect(all->config.catalog, &gone, NULL);
	if (r)
		log_write(LOG_WARN, "cannot remove the versions of deleted datasets",
			  LOG_STR("error", err_text(r)), NULL);
}

static void remove_one(struct datasets *all, const char *name, bool is_deleted)
{
	struct err err = {0};

	int r = registry_remove(all, name, is_deleted, &err);
	if (r)
		log_write(LOG_WARN, "cannot remove a deleted dataset", LOG_STR("dataset", name),
			  LOG_STR("error", err_words(&err, r)), NULL);
	else if (is_deleted)
		log_write(LOG_INFO, "dataset deleted", LOG_STR("dataset", name), NULL);
	else
		log_write(LOG_WARN,
			  "dropping a writable dataset that is unknown to the masters; its data is kept",
			  LOG_STR("dataset", name), NULL);
}

void datasets_sweep(struct datasets *all, uint64_t cluster)
{
	char name[DATASET_FULL_MAX];
	bool is_deleted;

	while (find_gone(all, cluster, name, &is_deleted))
		remove_one(all, name, is_deleted);
	if (desired_of(all)->may_have_strays)
		drop_strays(all);
	desired_of(all)->may_have_strays = false;
	all->caught_up = true;
}
