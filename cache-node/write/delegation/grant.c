/*
 * Decides when a delegation pays, and asks for it. Nothing here can fail a request, which then goes to the masters.
 */
#include <errno.h>

#include "cache-node/write/delegation/private.h"
#include "common/base/mem.h"

#define HELD_MAX        4u /* by all volumes of a worker, each with up to 12 MiB of memory */
#define DIRECTORIES_MAX 128u
#define MISSES_MAX      6u /* each doubles the burst that the next delegation needs */

enum kind { KIND_NONE, KIND_LOGGED, KIND_SYNCHRONOUS };

static void note_miss(struct delegation_demand *demand)
{
	demand->misses = MIN(demand->misses + 1, MISSES_MAX);
	demand->creates.count = 0;
}

void delegation_note_end(struct delegation *d)
{
	struct volume *v = d->volume;
	struct delegation_demand *demand =
		d->is_synchronous ? &v->delegations->synchronous_demand : &v->delegations->logged_demand;

	ASSERT_LOCKED(&v->delegations->lock);
	/* Others use that directory too, and must not have to recall it again and again. */
	if (d->creates < v->all->config.burst_files || (d->is_synchronous && d->was_recalled))
		note_miss(demand);
	else
		demand->misses = 0;
	d->state = DELEGATION_ENDED;
	v->delegations->current = NULL;
	v->all->delegation_count--;
}

static bool is_burst(const struct volume *v, struct delegation_demand *demand)
{
	if (clock_mono_ns() - demand->creates.last_ns > NS_PER_S)
		demand->misses = 0;
	return write_burst_add(&demand->creates) > v->all->config.burst_files << demand->misses;
}

/* The kernel has just looked the directory up, so it is cached unless it was delegated, or other nodes keep changing it. */
static enum kind kind_for(struct volume *v, uint64_t dir)
{
	struct volume_delegations *all = v->delegations;
	CLEANUP(ns_reply_free) NsReply *known = lease_cache_inode(volume_cache(v), dir, false);

	if (!known)
		return dir == all->synchronous_dir ? KIND_SYNCHRONOUS : KIND_LOGGED;
	if (known->inode->entries > NS_DELEGATED_NAMES_MAX || known->inode->rights_unknown)
		return KIND_NONE;
	if (known->inode->maker == ns_maker(volume_node(v)))
		return KIND_LOGGED;
	all->synchronous_dir = dir;
	return KIND_SYNCHRONOUS;
}

/* A node has one delegation at a time, and a logged one is faster. So it asks for a synchronous one only after a burst that has
 * neither made a directory nor used one of its own, and gives that up for them. */
static enum kind wanted_kind(struct volume *v, const NsRequest *q)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	struct delegation *d = all->current;
	bool is_covered = d && delegated_tree_has(d->tree, q->inode);
	enum kind held = !d ? KIND_NONE : d->is_synchronous ? KIND_SYNCHRONOUS : KIND_LOGGED;
	enum kind kind = is_covered ? held : kind_for(v, q->inode);
	bool pays = is_burst(v, &all->logged_demand);

	if (kind == KIND_SYNCHRONOUS && S_ISDIR(q->attributes->mode))
		kind = KIND_NONE;
	if (kind == KIND_SYNCHRONOUS)
		pays = is_burst(v, &all->synchronous_demand);
	else
		all->synchronous_demand.creates.count = 0;
	if (!d)
		return pays ? kind : KIND_NONE;
	if (held == KIND_SYNCHRONOUS && kind == KIND_LOGGED && pays)
		delegation_stop(d);
	return kind == held && d->state == DELEGATION_OPEN && !is_covered &&
			       d->refused[q->inode % REFUSALS_MAX] != q->inode
		       ? kind
		       : KIND_NONE;
}

/* It has one reference, for its sender. */
static struct delegation *delegation_new(struct volume *v, bool is_synchronous)
{
	struct delegation *d = v->all->delegation_count++ < HELD_MAX ? mem_alloc(sizeof *d) : NULL;
	struct delegated_tree *tree = d ? delegated_tree_new() : NULL;

	if (!d || !tree) {
		v->all->delegation_count--;
		return mem_free(d);
	}
	*d = (struct delegation){.sender.run = delegation_run_sender,
				 .volume = v,
				 .id = (random_id() & NS_DELEGATION_BITS) | 1,
				 .session = lease_cache_session(volume_cache(v)),
				 .restored_ns = volume_totals(v).restored_ns,
				 .is_synchronous = is_synchronous,
				 .refs = 1,
				 .tree = tree,
				 .until_ns = clock_boot_ns() + NS_DELEGATION_NS,
				 .used_ns = clock_boot_ns(),
				 .clock_offset_ns = INT64_MIN};
	list_init(&d->queue);
	return d;
}

/* A reference to the delegation that is to get a directory, or NULL. */
static struct delegation *join_or_make(struct volume *v, bool is_synchronous, bool *ret_is_new)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	*ret_is_new = !all->current;
	struct delegation *d = all->current = all->current ? all->current : delegation_new(v, is_synchronous);
	if (d && ++d->directories > DIRECTORIES_MAX)
		delegation_stop(d);
	if (!d || d->is_synchronous != is_synchronous || (!*ret_is_new && d->state != DELEGATION_OPEN))
		return NULL;
	d->refs++;
	return d;
}

/* All logs learn of it before the masters do, so a log that lacks it has been lost. */
static int begin_logs(struct delegation *d)
{
	struct volume *v = d->volume;
	NsLogRecord begin = {NS_INIT(log_record), .delegation = d->id};
	struct namespace_reply batch = {0};
	struct log_range range = {0};
	/* With one log, its directories would be unusable while this node is away. */
	size_t logs = MAX(volume_copies(v), replicas_pool(v).others && !d->is_synchronous ? 2u : 1u);
	int r = replicas_choose(v, d->id, logs, &d->logs);

	if (!r)
		r = write_log_add(v, &begin, &batch, NULL);
	begin.is_holder = true;
	begin.boot = v->all->boot;
	if (!r)
		r = write_log_add(v, &begin, NULL, &range);
	if (!r && !d->is_synchronous)
		r = write_log_replicate(v, &d->logs, (struct slice){batch.bytes, batch.len}, range);
	(void)mem_free(batch.bytes);
	return r;
}

static void ask_for(struct delegation *d, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *grant = NULL;
	int64_t asked_ns = clock_boot_ns();
	int r = volume_send(d->volume, &(struct volume_once){0},
			    (NsRequest){NS_REQUEST(DELEGATE), .delegation = d->id, .inode = dir,
					.logs = d->logs.names,
					.n_logs = d->is_synchronous ? 1 : d->logs.count,
					.synchronous = d->is_synchronous},
			    &grant);

	LOCK_GUARD(&d->volume->delegations->lock);
	if (r && grant && d->state == DELEGATION_OPEN) {
		d->refused[dir % REFUSALS_MAX] = dir;
	} else if (r || delegated_tree_add(d->tree, grant) != 0) {
		delegation_stop(d);
	} else if (d->state < DELEGATION_ENDING) {
		d->state = DELEGATION_OPEN;
		d->until_ns = MIN(d->until_ns, asked_ns + grant->lifetime_ns);
		d->clock_offset_ns = MAX(d->clock_offset_ns, grant->now_ns - clock_boot_ns());
	}
}

void delegation_consider(struct volume *v, const NsRequest *q)
{
	bool is_new;

	if (v->all->config.without_delegation || volume_writes_through(v) || volume_evicts(v))
		return;
	enum kind kind = wanted_kind(v, q);

	if (kind == KIND_NONE || !lease_cache_session(volume_cache(v)) || !replicas_pool(v).has_self ||
	    volume_is_nearly_full(v))
		return;
	CLEANUP(delegation_unref) struct delegation *d = join_or_make(v, kind == KIND_SYNCHRONOUS, &is_new);
	if (!d)
		return;
	if (is_new)
		write_log_pin(v, &d->pin, false);
	if (!is_new || begin_logs(d) == 0)
		ask_for(d, q->inode);
	else
		delegation_recall_own(v, d->id);
	if (is_new)
		blocking_pool_add(&v->sender, &d->sender);
}
