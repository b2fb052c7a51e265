/*
 * Decides when a delegation pays, and asks for it. Nothing here can fail a request, which then goes to the masters.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/delegation/private.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

#define HELD_MAX   4u /* by all volumes of a worker, each with up to 12 MiB of memory */
#define GRANTS_MAX 128u
#define MISSES_MAX 6u /* each doubles the burst that the next delegation needs */
#define PAUSE_NS \
	(250 *   \
	 NS_PER_MS) /* after the recall of a file. Misses double it too, so a request for many finds all free */

/* Of a directory: this node has made it, or has not. */
enum kind { KIND_NONE, KIND_OWN, KIND_EXISTING };

static void note_miss(struct delegation_demand *demand)
{
	demand->misses = MIN(demand->misses + 1, MISSES_MAX);
	demand->requests.count = 0;
}

/* A recall costs the other node a wait, so one that comes early counts against the file however busy it was. */
static void note_end_for_file(const struct delegation *d, struct busy_file *b)
{
	bool was_short = d->was_recalled && clock_boot_ns() - d->began_ns < NS_PER_S;

	if (was_short || b->commits < d->volume->all->config.burst_files)
		note_miss(&b->demand);
	else
		b->demand.misses = 0;
	if (d->was_recalled) {
		b->demand.requests.count = 0;
		b->recalled_ns = clock_mono_ns();
	}
	b->delegation = 0;
}

static void note_outcome(struct delegation_demand *demand, bool is_miss)
{
	if (is_miss)
		note_miss(demand);
	else
		demand->misses = 0;
}

void delegation_note_end(struct delegation *d)
{
	struct volume *v = d->volume;
	bool was_idle = d->creates < v->all->config.burst_files;

	ASSERT_LOCKED(&v->delegations->lock);
	if (d->has_own)
		note_outcome(&v->delegations->own_demand, was_idle);
	if (d->has_existing) /* others use that directory too, and must not have to recall it again and again */
		note_outcome(&v->delegations->existing_demand, was_idle || d->was_recalled);
	for (size_t i = 0; i < BUSY_FILES_MAX; i++)
		if (v->delegations->busy_files[i].delegation == d->id)
			note_end_for_file(d, &v->delegations->busy_files[i]);
	d->state = DELEGATION_ENDED;
	v->delegations->current = NULL;
	v->all->delegation_count--;
}

/* Counts a request. Returns whether more than @least have come in quick succession, or more after misses. */
static bool is_burst(struct delegation_demand *demand, unsigned least)
{
	if (clock_mono_ns() - demand->requests.last_ns > NS_PER_S)
		demand->misses = 0;
	return write_burst_add(&demand->requests) > least << demand->misses;
}

/* The kernel has just looked the directory up, so it is cached unless it was delegated, or other nodes keep changing it. */
static enum kind kind_for(struct volume *v, uint64_t dir)
{
	struct volume_delegations *all = v->delegations;
	CLEANUP(ns_reply_free) NsReply *known = lease_cache_inode(volume_cache(v), dir, false);

	if (!known)
		return dir == all->existing_dir ? KIND_EXISTING : KIND_OWN;
	if (known->inode->entries > NS_DELEGATED_NAMES_MAX || known->inode->rights_unknown)
		return KIND_NONE;
	if (known->inode->maker == ns_maker(volume_node(v)))
		return KIND_OWN;
	all->existing_dir = dir;
	return KIND_EXISTING;
}

/* Unless it @adopts one, an existing directory needs a synchronous delegation. A node has one delegation at a time, and a logged
 * one is faster. So it asks for a synchronous one only after a burst that has neither made a directory nor used one of its own,
 * and gives that up for them. */
static enum kind wanted_kind(struct volume *v, const NsRequest *q, bool adopts)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	struct delegation *d = all->current;
	bool is_covered = d && delegated_tree_has(d->tree, q->inode);
	enum kind kind = !is_covered ? kind_for(v, q->inode) : d->has_existing ? KIND_EXISTING : KIND_OWN;
	bool is_synchronous = kind == KIND_EXISTING && !adopts;
	bool pays = is_burst(&all->own_demand, v->all->config.burst_files);

	if (is_synchronous && S_ISDIR(q->attributes->mode))
		kind = KIND_NONE;
	if (kind == KIND_EXISTING)
		pays = is_burst(&all->existing_demand, v->all->config.burst_files);
	else if (!adopts)
		all->existing_demand.requests.count = 0;
	if (!d || kind == KIND_NONE)
		return pays ? kind : KIND_NONE;
	if (d->is_synchronous && !is_synchronous && pays)
		delegation_stop(d);
	bool joins = pays || (kind == KIND_EXISTING ? d->has_existing : d->has_own);

	return joins && is_synchronous == d->is_synchronous && d->state == DELEGATION_OPEN && !is_covered &&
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
				 .began_ns = clock_boot_ns(),
				 .until_ns = clock_boot_ns() + NS_DELEGATION_NS,
				 .used_ns = clock_boot_ns(),
				 .clock_offset_ns = INT64_MIN};
	list_init(&d->queue);
	return d;
}

static struct busy_file *find_busy_file(struct volume_delegations *all, uint64_t id)
{
	struct busy_file *oldest = all->busy_files;

	ASSERT_LOCKED(&all->lock);
	for (struct busy_file *b = all->busy_files; b < all->busy_files + BUSY_FILES_MAX; b++) {
		if (b->id == id)
			return b;
		if (b->demand.requests.last_ns < oldest->demand.requests.last_ns)
			oldest = b;
	}
	*oldest = (struct busy_file){.id = id};
	return oldest;
}

/* What to ask for. */
struct wanted_grant {
	uint64_t inode;
	uint64_t lease; /* 0: it is a directory */
	enum kind kind; /* of that */
	bool is_synchronous;
};

/* A reference to the delegation that is to get @g, or NULL. */
static struct delegation *join_or_make(struct volume *v, struct wanted_grant g, bool *ret_is_new)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	*ret_is_new = !all->current;
	struct delegation *d = all->current =
		all->current ? all->current : delegation_new(v, g.is_synchronous);
	if (d && ++d->grants > GRANTS_MAX)
		delegation_stop(d);
	if (!d || d->is_synchronous != g.is_synchronous || (!*ret_is_new && d->state != DELEGATION_OPEN))
		return NULL;
	if (g.lease) {
		struct busy_file *b = find_busy_file(all, g.inode);

		b->delegation = d->id;
		b->commits = 0;
	}
	d->has_own |= g.kind == KIND_OWN;
	d->has_existing |= g.kind == KIND_EXISTING;
	d->refs++;
	return d;
}

/* The same for all delegations of a node, so that the second copies of a busy file stay together. */
static uint64_t placement_key(struct volume *v)
{
	const char *node = volume_node(v), *dataset = node_dataset_name(v->dataset);

	return crc32c(crc32c(0, node, strlen(node)), dataset, strlen(dataset));
}

/* All logs learn of it before the masters do, so a log that lacks it has been lost. */
static int begin_logs(struct delegation *d)
{
	struct volume *v = d->volume;
	NsLogRecord begin = {NS_INIT(log_record), .delegation = d->id};
	struct namespace_reply batch = {0};
	struct log_range range = {0};
	/* With one log, what it covers would be unusable while this node is away. */
	size_t logs = MAX(volume_copies(v), replicas_pool(v).others && !d->is_synchronous ? 2u : 1u);
	int r = replicas_choose(v, placement_key(v), logs, &d->logs);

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

static void ask_for(struct delegation *d, struct wanted_grant g)
{
	CLEANUP(ns_reply_free) NsReply *grant = NULL;
	int64_t asked_ns = clock_boot_ns();
	int r = volume_send(
		d->volume, &(struct volume_once){0},
		(NsRequest){NS_REQUEST(DELEGATE), .delegation = d->id, .inode = g.inode, .lease = g.lease,
			    .directory = g.kind == KIND_EXISTING && !d->is_synchronous, .logs = d->logs.names,
			    .n_logs = d->is_synchronous ? 1 : d->logs.count,
			    .synchronous = d->is_synchronous},
		&grant);

	LOCK_GUARD(&d->volume->delegations->lock);
	if (r && grant && d->state == DELEGATION_OPEN) {
		d->refused[g.inode % REFUSALS_MAX] = g.inode;
	} else if (r || delegated_tree_add(d->tree, grant) != 0) {
		delegation_stop(d);
	} else if (d->state < DELEGATION_ENDING) {
		d->state = DELEGATION_OPEN;
		d->until_ns = MIN(d->until_ns, asked_ns + grant->lifetime_ns);
		d->clock_offset_ns = MAX(d->clock_offset_ns, grant->now_ns - clock_boot_ns());
	}
}

static void obtain(struct volume *v, struct wanted_grant g)
{
	bool is_new;

	if (!lease_cache_session(volume_cache(v)) || !replicas_pool(v).has_self || volume_is_nearly_full(v))
		return;
	CLEANUP(delegation_unref) struct delegation *d = join_or_make(v, g, &is_new);
	if (!d)
		return;
	if (is_new)
		write_log_pin(v, &d->pin, false);
	if (!is_new || begin_logs(d) == 0)
		ask_for(d, g);
	else
		delegation_recall_own(v, d->id);
	if (is_new)
		blocking_pool_add(&v->sender, &d->sender);
}

static bool may_delegate(const struct volume *v)
{
	return !v->all->config.without_delegation && !volume_writes_through(v) && !volume_evicts(v);
}

/* What this node has not made must stay usable for the others if it is lost, which takes a second log. */
static bool may_adopt(struct volume *v)
{
	return ns_format_has(v->format, NS_ADOPTIONS) &&
	       (volume_copies(v) > 1 || replicas_pool(v).others || replicas_node_is_alone(v));
}

void delegation_consider(struct volume *v, const NsRequest *q)
{
	bool adopts = may_adopt(v);
	enum kind kind = may_delegate(v) ? wanted_kind(v, q, adopts) : KIND_NONE;

	if (kind != KIND_NONE)
		obtain(v, (struct wanted_grant){q->inode, .kind = kind,
						.is_synchronous = kind == KIND_EXISTING && !adopts});
}

/* Only this node's commits in a row count, so nodes that take turns stay with the masters. A synchronous delegation makes way. */
static bool wants_file(struct volume *v, uint64_t id, uint64_t base, uint64_t version)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	struct delegation *d = all->current;
	struct busy_file *b = find_busy_file(all, id);

	if (b->version != base)
		b->demand.requests.count = 0;
	b->version = version;
	bool pays = is_burst(&b->demand, MAX(v->all->config.burst_files, 1u)) &&
		    clock_mono_ns() - b->recalled_ns >= PAUSE_NS << b->demand.misses;

	if (!d)
		return pays;
	if (d->is_synchronous && pays)
		delegation_stop(d);
	b->commits += delegated_tree_has_adopted(d->tree, id);
	return pays && d->state == DELEGATION_OPEN && !delegated_tree_has(d->tree, id) &&
	       d->refused[id % REFUSALS_MAX] != id;
}

void delegation_note_commit(struct volume *v, uint64_t id, uint64_t lease, uint64_t base, uint64_t version)
{
	if (may_delegate(v) && may_adopt(v) && wants_file(v, id, base, version))
		obtain(v, (struct wanted_grant){id, .lease = lease});
}
