/*
 * Applies the changes that the masters' watch delivers. Quotas and nodes come before datasets, so that no dataset starts without
 * its limits. Whatever a full snapshot does not list is removed once that snapshot is complete.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/cluster/internal.h"
#include "cache-node/datasets/removed_nodes.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/master/eligibility.h"
#include "common/master/neighbours.h"

#define AGAIN_NS (2 * NS_PER_S)

/* The live nodes. This node has index 0, whether the masters know it or not. */
struct others {
	struct placement_node *nodes;
	struct other {
		struct hash256 name; /* hashed */
		uint64_t eligibility;
	} *facts;
	size_t count;
	bool changed;
};

static void others_drop(struct others *o, const char *name)
{
	const struct hash256 key = hash256_of(name, strlen(name));

	for (size_t i = 1; i < o->count; i++) {
		if (hash256_compare(&o->facts[i].name, &key) != 0)
			continue;
		o->nodes[i] = o->nodes[--o->count];
		o->facts[i] = o->facts[o->count];
		o->changed = true;
	}
}

static int others_add(struct others *o, const char *name, struct placement_node node, uint64_t eligibility)
{
	if (o->count == PLACEMENT_NODES_MAX)
		return 0;
	struct placement_node *nodes = mem_resize(o->nodes, o->count + 1, sizeof *nodes);
	o->nodes = nodes ? nodes : o->nodes;
	struct other *facts = mem_resize(o->facts, o->count + 1, sizeof *facts);
	o->facts = facts ? facts : o->facts;
	if (!nodes || !facts)
		return -ENOMEM;
	facts[o->count] = (struct other){hash256_of(name, strlen(name)), eligibility};
	nodes[o->count++] = node;
	o->changed = true;
	return 0;
}

static struct job_cut cut_of(const struct others *o)
{
	struct job_cut cut = {0};

	for (size_t i = 0; i < o->count; i++) {
		cut.nodes += placement_mark(o->nodes[i].id);
		cut.eligibility += o->facts[i].eligibility;
	}
	return cut;
}

static int apply_nodes(struct member *m, struct others *o, const Larder__V1__Changes *c)
{
	const struct tls_name self = tls_self(m->tls);
	int r = 0;

	if (c->everything || !o->count) {
		o->count = 0;
		r = others_add(o, self.name, (struct placement_node){.share_bytes = m->capacity_bytes}, 0);
	}
	for (size_t i = 0; !r && i < c->n_nodes_gone; i++) {
		others_drop(o, c->nodes_gone[i]);
		datasets_note_removed_node(m->c.datasets, c->nodes_gone[i]);
	}
	for (size_t i = 0; !r && i < c->n_nodes; i++) {
		const Larder__V1__ClusterNode *n = c->nodes[i];
		const struct placement_node node = {.id = n->id, .share_bytes = n->capacity_bytes};
		uint64_t eligibility = eligibility_hash(n->id, n->info);
		others_drop(o, n->name);
		if (strcmp(n->name, self.name) == 0) {
			o->changed = o->changed || o->nodes[0].id != n->id ||
				     o->facts[0].eligibility != eligibility;
			o->facts[0].eligibility = eligibility;
			o->nodes[0].id = n->id;
		} else if (n->live) {
			r = others_add(o, n->name, node, eligibility);
		}
	}
	return r || !o->changed || !c->revision ? r
						: datasets_put_members(m->c.datasets, o->nodes, o->count, 0);
}

static int apply_neighbours(struct member *m, const Larder__V1__Changes *c)
{
	struct neighbours *all = catalog_neighbours(m->c.catalog);
	const struct tls_name self = tls_self(m->tls);
	int r = 0;

	if (c->everything)
		neighbours_drop(all, NULL);
	for (size_t i = 0; i < c->n_nodes_gone; i++)
		neighbours_drop(all, c->nodes_gone[i]);
	for (size_t i = 0; !r && i < c->n_nodes; i++) {
		const Larder__V1__ClusterNode *n = c->nodes[i];
		if (strcmp(n->name, self.name) != 0)
			r = neighbours_put(all, n->name, n->live && n->info ? n->info->chunk_address : "");
	}
	return r;
}

/* Fetches the credentials first, because a stored version is shown at once and must be readable. Returns whether the spec is
 * new. */
static bool apply_dataset(struct member *m, uint64_t cluster, const Larder__V1__KeptDataset *d)
{
	bool is_new = d->spec && !datasets_have(m->c.datasets, cluster, d);
	struct err err = {0};

	if (is_new)
		member_pull_for(m, d->spec);
	int r = datasets_announce(m->c.datasets, cluster, d, &err);
	if (r)
		log_write(LOG_ERROR, "cannot apply a dataset", LOG_STR("dataset", d->name),
			  LOG_STR("error", err_words(&err, r)), NULL);
	return is_new;
}

/* A requested sync may be the test of new keys, which the masters then have already. */
static void pull_for_sync(struct member *m, const Larder__V1__ClusterJob *job)
{
	bool is_sync = job->spec && job->spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC && !job->ended_ns;
	CLEANUP(datasets_unref)
	struct node_dataset *d = is_sync ? datasets_find(m->c.datasets, job->dataset) : NULL;

	if (d && node_dataset_is_builder(d))
		member_pull_for(m, NULL);
}

/* *@wants becomes true if other credentials may be needed than at the last revision. */
static int apply_changes(struct member *m, struct others *o, bool *wants, const Larder__V1__Changes *c,
			 struct err *err)
{
	struct err why = {0};
	int r = apply_nodes(m, o, c);

	if (!r)
		r = apply_neighbours(m, c);
	if (!r && m->c.peers)
		r = peers_update(m->c.peers, c);
	if (r > 0) {
		o->changed = true; /* cluster loads start again, also if it is this node that drains */
		datasets_peers_changed(m->c.datasets);
	}
	if (r < 0)
		return err_set(err, r, "%s", err_text(r));
	r = c->quotas ? datasets_put_quotas(m->c.datasets, c->quotas, &why) : 0;
	if (r)
		log_write(LOG_ERROR, "cannot apply quotas", LOG_STR("error", err_words(&why, r)), NULL);
	if (c->everything)
		datasets_withdraw(m->c.datasets, NULL);
	for (size_t i = 0; i < c->n_datasets_gone; i++)
		datasets_withdraw(m->c.datasets, c->datasets_gone[i]);
	*wants = *wants || c->everything || c->n_datasets_gone;
	for (size_t i = 0; i < c->n_datasets; i++)
		*wants = apply_dataset(m, c->cluster, c->datasets[i]) || *wants;
	for (size_t i = 0; i < c->n_jobs; i++)
		pull_for_sync(m, c->jobs[i]);
	r = member_shares_apply(m, c, o->changed && c->revision ? cut_of(o) : (struct job_cut){0});
	if (r)
		log_write(LOG_ERROR, "cannot start a cluster job", LOG_STR("error", err_text(r)), NULL);
	if (!c->revision)
		return 0;
	o->changed = false;
	if (*wants) {
		master_call_interrupt(m->pull_call);
		task_wake(&m->pull_task);
	}
	*wants = false;
	datasets_sweep(m->c.datasets, c->cluster);
	return 0;
}

static void cancel_watch(void *watch)
{
	masters_watch_cancel(watch);
}

/* Starts with a full snapshot, and follows the changes until an error. */
static int watch(struct member *m, struct err *err)
{
	Larder__V1__WatchRequest q = LARDER__V1__WATCH_REQUEST__INIT;
	CLEANUP(masters_watch_free) struct masters_watch *w = NULL;
	struct others o = {.count = 0};
	bool wants = false;

	q.datasets = q.nodes = q.jobs = q.quotas = true;
	int r = masters_watch_new(m->masters, &q, &w);
	if (r)
		return r;
	struct cancel_callback on_cancel = {.run = cancel_watch, .ctx = w};
	cancel_callback_add(&m->watch_task.cancel, &on_cancel);
	while (!r) {
		Larder__V1__Changes *c;
		r = masters_watch_next(w, &c, err);
		if (r)
			break;
		datasets_defer_saving(m->c.datasets, true);
		r = apply_changes(m, &o, &wants, c, err);
		datasets_defer_saving(m->c.datasets, false);
		larder__v1__changes__free_unpacked(c, NULL);
	}
	cancel_callback_remove(&m->watch_task.cancel, &on_cancel);
	(void)mem_free(o.nodes);
	(void)mem_free(o.facts);
	return r;
}

int64_t member_watch(void *member)
{
	struct member *m = member;
	struct err err = {0};
	int r = watch(m, &err);

	if (r != m->watch_error && r != -ECANCELED)
		log_write(LOG_ERROR, "cannot watch the masters for changes",
			  LOG_STR("error", err_words(&err, r)), NULL);
	m->watch_error = r;
	return clock_mono_ns() + AGAIN_NS;
}
