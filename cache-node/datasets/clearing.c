/*
 * What the cache holds of deleted datasets goes by a thread of its own: it takes minutes where there are many files, and who
 * deletes has to go on hearing the masters (docs/design/eviction.md). The catalog has forgotten them by then; their manifests stay
 * readable because they are open. A walk over the cache then finds what no manifest on this node lists.
 */
#include <errno.h>
#include <string.h>
#include <sys/prctl.h>

#include "cache-node/datasets/hub_records.h"
#include "cache-node/datasets/internal.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define TURN_ENTRIES \
	256 /* between two looks for one that was called off, whose open manifests would pin versions */

struct former_version {
	struct manifest *manifest;
	uint64_t config;
};

struct clearing {
	struct list link;             /* guarded by datasets.lock */
	struct node_dataset *dataset; /* a reference */
	_Atomic bool called_off;
	int64_t deleted_ns; /* since 1970; what is used later belongs to a dataset of the same name */
	uint64_t next;      /* the ordinal in the last version */
	size_t count;       /* of versions that are left */
	struct former_version versions[];
};

struct clearing *clearing_new(struct node_dataset *d)
{
	struct catalog_head *heads = NULL;
	size_t count = 0;

	if (catalog_versions(d->all->config.catalog, d->name, &heads, &count))
		count = 0;
	struct clearing *c = mem_calloc(1, sizeof *c + count * sizeof *c->versions);
	for (size_t i = 0; c && i < count; i++) {
		struct former_version *v = &c->versions[c->count];
		v->config = heads[i].config;
		c->count += versions_open_held(d, &heads[i].root, &v->manifest) == 0;
	}
	(void)mem_free(heads);
	if (c) {
		c->dataset = d;
		c->deleted_ns = clock_wall_ns();
	}
	return c;
}

void clearing_begin(struct clearing *c)
{
	struct datasets *all = c->dataset->all;

	c->dataset->refs++;
	list_push_back(&all->clearings, &c->link);
	(void)pthread_cond_broadcast(&all->to_clear);
}

void clearings_call_off(struct datasets *all, const struct node_dataset *heir)
{
	list_for_each_safe (l, next, &all->clearings) {
		struct clearing *c = LIST_ENTRY(l, struct clearing, link);
		if (heir && (strcmp(c->dataset->name, heir->name) != 0 ||
			     c->dataset->set->config != heir->set->config))
			continue;
		atomic_store(&c->called_off, true);
		list_remove(l);
		list_push_front(&all->clearings, l);
	}
}

static int evict_entry(void *ctx, const struct manifest_found *f)
{
	struct clearing *c = ctx;

	if (atomic_load(&c->called_off))
		return -ECANCELED;
	c->next++;
	if (f->e.type == MANIFEST_FILE && f->e.size) /* what another dataset uses or has open stays */
		(void)!node_dataset_evict(c->dataset, c->versions[c->count - 1].config, f, true,
					  &(uint64_t){0}, NULL);
	return 0;
}

static void take_turn(struct clearing *c)
{
	struct manifest *m = c->versions[c->count - 1].manifest;
	uint64_t end = c->next + TURN_ENTRIES;

	if (manifest_scan(m, c->next, end, evict_entry, c) == 0 && c->next == end)
		return;
	(void)manifest_free(m);
	c->count--;
	c->next = 0;
}

static int evict_unlisted(void *ctx, const struct cache_entry *e)
{
	struct clearing *c = ctx;

	if (atomic_load(&c->called_off))
		return -ECANCELED;
	if (e->used_ns <= c->deleted_ns)
		objects_evict_cached(c->dataset, e);
	return 0;
}

static void finish(struct clearing *c)
{
	struct catalog_collected collected;
	struct err err = {0};
	int r = catalog_collect(c->dataset->all->config.catalog, &collected, &err);

	if (r)
		log_write(LOG_WARN, "cannot remove the manifests of a deleted dataset",
			  LOG_STR("dataset", c->dataset->name), LOG_STR("error", err_words(&err, r)), NULL);
	if (!atomic_load(&c->called_off))
		hub_records_remove(c->dataset, "");
	(void)datasets_unref(c->dataset);
	(void)mem_free(c);
}

/* Of the first alone: what two have in common each would leave to the other. datasets.lock is held, and given up meanwhile. */
static void clear_some(struct datasets *all)
{
	struct clearing *c = LIST_ENTRY(all->clearings.next, struct clearing, link);

	(void)pthread_mutex_unlock(&all->lock);
	if (c->count)
		take_turn(c);
	if (!c->count) /* what it misses stays until room is needed */
		(void)!cache_walk(all->config.cache, &(struct cache_walk){.dataset = c->dataset->number,
									  .since_ns = INT64_MIN,
									  .visit = evict_unlisted,
									  .ctx = c});
	(void)pthread_mutex_lock(&all->lock);
	if (c->count)
		return;
	list_remove(&c->link);
	(void)pthread_mutex_unlock(&all->lock);
	finish(c);
	(void)pthread_mutex_lock(&all->lock);
}

static void *clearer_main(void *arg)
{
	struct datasets *all = arg;

	(void)prctl(PR_SET_NAME, "clear");
	(void)pthread_mutex_lock(&all->lock);
	while (!all->ends || !list_empty(&all->clearings)) {
		if (list_empty(&all->clearings))
			(void)pthread_cond_wait(&all->to_clear, &all->lock);
		else
			clear_some(all);
	}
	(void)pthread_mutex_unlock(&all->lock);
	return NULL;
}

int clearer_start(struct datasets *all, struct err *err)
{
	list_init(&all->clearings);
	(void)pthread_cond_init(&all->to_clear, NULL);
	int r = pthread_create(&all->clearer, NULL, clearer_main, all);
	if (r)
		(void)pthread_cond_destroy(&all->to_clear);
	return r ? err_set(err, -r, "cannot start the dataset cleanup thread: %s", err_text(r)) : 0;
}

void clearer_stop(struct datasets *all)
{
	(void)pthread_mutex_lock(&all->lock);
	all->ends = true;
	clearings_call_off(all, NULL);
	(void)pthread_cond_broadcast(&all->to_clear);
	(void)pthread_mutex_unlock(&all->lock);
	(void)pthread_join(all->clearer, NULL);
	(void)pthread_cond_destroy(&all->to_clear);
}
