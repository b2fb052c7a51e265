/*
 * Decides when a delegation pays, and asks for it. Nothing here can fail a request, which then goes to the masters.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/peer/peers.h"
#include "cache-node/write/delegation/private.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/namespace/grants.h"

#define HELD_MAX    4u /* by all volumes of a worker, each with up to 12 MiB of memory */
#define GRANTS_MAX  128u
#define FIRST_FILES 128u /* stored ones, that the first grant of a directory asks for */
#define MISSES_MAX  6u   /* each doubles the burst that the next delegation needs */
#define PAUSE_NS \
	(250 * NS_PER_MS) /* after a recall. Misses double it too, so a request for many finds all free */

/* A recall costs another node a wait, so one that comes early counts against the grant however busy it was. */
static void note_outcome(struct delegation_demand *demand, const struct delegation *d, bool was_idle,
			 bool was_recalled)
{
	bool is_miss = was_idle || (was_recalled && clock_boot_ns() - d->began_ns < NS_PER_S);

	demand->misses = is_miss ? MIN(demand->misses + 1, MISSES_MAX) : 0;
	demand->has_paid = !is_miss;
	if (is_miss || was_recalled)
		demand->requests.count = 0;
	if (was_recalled)
		demand->recalled_ns = clock_mono_ns();
}

void delegation_note_end(struct delegation *d)
{
	struct volume *v = d->volume;
	struct volume_delegations *all = v->delegations;
	unsigned least = v->all->config.burst_files;

	ASSERT_LOCKED(&all->lock);
	for (enum grant_kind kind = 0; kind < GRANT_KINDS; kind++)
		if (d->has_kind[kind]) /* others rarely wait for a directory that this node has made */
			note_outcome(&all->demands[kind], d,
				     d->changes <
					     (kind == GRANT_REMOVALS ? MAX(least, 2 * d->grants) : least),
				     d->was_recalled && kind != GRANT_OWN);
	for (struct busy_file *b = all->busy_files; b < all->busy_files + BUSY_FILES_MAX; b++) {
		if (b->delegation != d->id)
			continue;
		note_outcome(&b->demand, d, b->commits < least, d->was_recalled);
		b->delegation = 0;
	}
	d->state = DELEGATION_ENDED;
	all->current = NULL;
	v->all->delegation_count--;
}

/* Counts a request. Returns whether more than @least have come in quick succession, or more after misses. */
static bool is_burst(struct delegation_demand *demand, unsigned least)
{
	if (clock_mono_ns() - demand->requests.last_ns > NS_PER_S) {
		demand->misses = 0;
		demand->has_paid = false;
	}
	return write_burst_add(&demand->requests) > least << demand->misses &&
	       clock_mono_ns() - demand->recalled_ns >= PAUSE_NS << demand->misses;
}

/* Counts a request. Returns whether a grant of that @kind is worth asking for. */
static bool pays(struct volume *v, enum grant_kind kind)
{
	struct volume_delegations *all = v->delegations;
	const struct delegation *d = all->current;

	ASSERT_LOCKED(&all->lock);
	bool is_in_burst = is_burst(&all->demands[kind], v->all->config.burst_files);

	return d ? d->state == DELEGATION_OPEN && (is_in_burst || d->has_kind[kind]) : is_in_burst;
}

/* It has one reference, for its sender. */
static struct delegation *delegation_new(struct volume *v)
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
	uint64_t lease;       /* 0: it is a directory */
	enum grant_kind kind; /* of that */
	char *name;           /* for removals: the stored file to begin with; may be NULL */
};

static uint64_t hash_of_grant(struct wanted_grant g)
{
	return g.inode * GRANT_KINDS + g.kind;
}

static bool was_refused(const struct delegation *d, struct wanted_grant g)
{
	return d->refused[hash_of_grant(g) % REFUSALS_MAX] == hash_of_grant(g);
}

/* A reference to the delegation that is to get @g, or NULL. */
static struct delegation *join_or_make(struct volume *v, struct wanted_grant g, bool *ret_is_new)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	*ret_is_new = !all->current;
	struct delegation *d = all->current = all->current ? all->current : delegation_new(v);
	if (!d || was_refused(d, g))
		return NULL;
	if (++d->grants > GRANTS_MAX)
		delegation_stop(d);
	if (!*ret_is_new && d->state != DELEGATION_OPEN)
		return NULL;
	if (g.lease) {
		struct busy_file *b = find_busy_file(all, g.inode);

		b->delegation = d->id;
		b->commits = 0;
	} else {
		d->has_kind[g.kind] = true;
	}
	if (!g.lease && g.kind != GRANT_OWN)
		all->existing_dir = g.inode;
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
	size_t logs = MAX(volume_copies(v), replicas_pool(v).others ? 2u : 1u);
	int r = replicas_choose(v, placement_key(v), logs, &d->logs);

	if (!r)
		r = write_log_add(v, &begin, &batch, NULL);
	begin.is_holder = true;
	begin.boot = v->all->boot;
	if (!r)
		r = write_log_add(v, &begin, NULL, &range);
	if (!r)
		r = write_log_replicate(v, &d->logs, (struct slice){batch.bytes, batch.len}, range);
	(void)mem_free(batch.bytes);
	return r;
}

static bool has_inode(struct delegation *d, uint64_t id)
{
	LOCK_GUARD(&d->volume->delegations->lock);
	return delegated_tree_has(d->tree, id);
}

/* A burst that has outlasted one grant is likely to go on, and waits for each further one. */
static uint32_t stored_files_wanted(struct volume *v, bool has_grant)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	size_t affordable =
		ns_revocable_entries(members ? members->list->n_nodes + members->absent->n_nodes : 0);

	return has_grant ? (uint32_t)MAX(MIN(affordable, NS_DELEGATED_FILES_MAX), FIRST_FILES) : FIRST_FILES;
}

static int send_request(struct delegation *d, struct wanted_grant g, NsReply **ret)
{
	bool removes = g.kind == GRANT_REMOVALS, has_grant = removes && has_inode(d, g.inode);

	/* The cluster may have grown since the logs were chosen. */
	if ((g.lease || g.kind != GRANT_OWN) && d->logs.count < 2 && !replicas_node_is_alone(d->volume))
		return -EPERM;
	return volume_send(d->volume, &(struct volume_once){0},
			   (NsRequest){NS_REQUEST(DELEGATE), .delegation = d->id, .inode = g.inode,
				       .lease = g.lease, .directory = g.kind != GRANT_OWN, .path = g.name,
				       .count = removes ? stored_files_wanted(d->volume, has_grant) : 0,
				       .more = has_grant, .logs = d->logs.names, .n_logs = d->logs.count},
			   ret);
}

static void ask_for(struct delegation *d, struct wanted_grant g)
{
	CLEANUP(ns_reply_free) NsReply *grant = NULL;
	int64_t asked_ns = clock_boot_ns();
	int r = send_request(d, g, &grant);

	if (r && grant && grant->n_imports &&
	    d->volume->hooks->import(d->volume, g.inode, false, NS_RELISTED_NAMES_MAX) == 0) {
		grant = ns_reply_free(grant);
		asked_ns = clock_boot_ns();
		r = send_request(d, g, &grant);
	}
	LOCK_GUARD(&d->volume->delegations->lock);
	if (r && grant && d->state == DELEGATION_OPEN) {
		d->refused[hash_of_grant(g) % REFUSALS_MAX] = hash_of_grant(g);
	} else if (r || delegated_tree_add(d->tree, grant, g.kind == GRANT_REMOVALS) != 0) {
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

/* ---- for new names ---- */

/* GRANT_KINDS if @dir cannot be granted. The kernel has just looked it up, so it is @known unless it was delegated, or other
 * nodes keep changing it. */
static enum grant_kind kind_for(struct volume *v, uint64_t dir, const NsReply *known)
{
	struct volume_delegations *all = v->delegations;

	if (!known)
		return dir == all->existing_dir ? GRANT_EXISTING : GRANT_OWN;
	if (known->inode->entries > NS_DELEGATED_NAMES_MAX)
		return GRANT_KINDS;
	if (known->inode->maker == ns_maker(volume_node(v)))
		return GRANT_OWN;
	all->existing_dir = dir;
	return GRANT_EXISTING;
}

/* GRANT_KINDS if nothing is to be asked for. Every new name counts for the node's own directories, which may follow a mkdir.
 * Nodes that take turns get no read lease on their directory, and stay with the masters. One that was merely looked at goes on. */
static enum grant_kind wanted_for_create(struct volume *v, uint64_t dir, const NsReply *known, bool adopts)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	const struct delegation *d = all->current;
	bool is_covered = d && delegated_tree_has(d->tree, dir);
	enum grant_kind kind = !is_covered ? kind_for(v, dir, known)
			       : d->has_kind[GRANT_EXISTING] || d->has_kind[GRANT_REMOVALS] ? GRANT_EXISTING
											    : GRANT_OWN;

	if (!is_covered && !known && !all->demands[kind].has_paid)
		all->demands[kind].requests.count = 0;
	bool wants_own = pays(v, GRANT_OWN);
	bool is_wanted = kind == GRANT_EXISTING ? pays(v, kind) && adopts : wants_own;

	return is_wanted && !is_covered ? kind : GRANT_KINDS;
}

/* The directory in which @key would be a new name, as far as the holder and the read leases know; else 0. */
static uint64_t directory_for_key(struct volume *v, const char *key)
{
	LOCK_GUARD(&v->delegations->lock);
	const struct delegation *d = v->delegations->current;
	uint64_t dir = d ? delegated_tree_parent_of(d->tree, key) : 0, found;
	char name[NS_NAME_MAX + 1];

	if (dir)
		return dir;
	dir = NS_ROOT;
	for (size_t len; dir && key[len = strcspn(key, "/")]; key += len + 1) {
		(void)snprintf(name, sizeof name, "%.*s", (int)len, key);
		dir = lease_cache_last_name(volume_cache(v), dir, name);
	}
	return dir > NS_UPLOADS && !(lease_cache_name(volume_cache(v), dir, key, &found) && found) ? dir : 0;
}

static void consider_create(struct volume *v, const NsRequest *q)
{
	bool adopts = may_adopt(v);
	uint64_t dir = q->inode ? q->inode : adopts ? directory_for_key(v, q->path) : 0;

	if (!dir)
		return;
	CLEANUP(ns_reply_free) NsReply *known = lease_cache_inode(volume_cache(v), dir, false);
	enum grant_kind kind = wanted_for_create(v, dir, known, adopts);
	bool lacks_rights = known && known->inode->rights_unknown;

	if (kind == GRANT_KINDS || (lacks_rights && q->inode))
		return;
	if (lacks_rights) /* no kernel has asked for them. After a failure the grant is refused, which is a miss */
		(void)v->hooks->describe(v, dir);
	obtain(v, (struct wanted_grant){dir, .kind = kind});
}

/* ---- for removals and renames ---- */

/* What the holder and the read leases know of a name. */
struct known_name {
	bool is_held;        /* the holder answers for it, also if it is absent */
	bool is_removable;   /* by the holder */
	bool may_be_granted; /* it is absent or a stored file, as far as is known */
	uint64_t directory;  /* that it names, or 0 */
	bool is_in_held_parent;
};

static struct known_name inspect_name(struct volume *v, uint64_t dir, char *name)
{
	LOCK_GUARD(&v->delegations->lock);
	struct delegation *d = v->delegations->current;
	CLEANUP(ns_reply_free)
	NsReply *found = d ? delegated_tree_query(
				     d->tree, &(NsRequest){NS_REQUEST(LOOKUP), .inode = dir, .path = name})
			   : NULL;
	struct known_name known = {.is_held = found != NULL,
				   .is_in_held_parent = d && delegated_tree_has(d->tree, dir)};
	uint64_t id;

	if (!found && lease_cache_name(volume_cache(v), dir, name, &id) && id)
		found = lease_cache_inode(volume_cache(v), id, false);
	const NsInode *n = found ? found->inode : NULL;

	known.is_removable = known.is_held && n && delegated_tree_may_remove(d->tree, n->id);
	known.may_be_granted = !known.is_held && (!n || ns_is_plain_stored_file(n));
	known.directory = n && S_ISDIR(n->mode) ? n->id : 0;
	return known;
}

static void obtain_removals(struct volume *v, uint64_t dir, char *name)
{
	if (dir > NS_UPLOADS)
		obtain(v, (struct wanted_grant){dir, .kind = GRANT_REMOVALS, .name = name});
}

/* That needs both the directory and its parent, and is worth one further grant. */
static void consider_rmdir(struct volume *v, const NsRequest *q)
{
	const struct known_name known = inspect_name(v, q->inode, q->path);

	if (known.is_removable && !known.is_in_held_parent)
		obtain_removals(v, q->inode, NULL);
	else if (!known.is_removable && known.is_in_held_parent)
		obtain_removals(v, known.directory, NULL);
}

static void consider_unlink_or_rename(struct volume *v, const NsRequest *q)
{
	if (inspect_name(v, q->inode, q->path).may_be_granted)
		obtain_removals(v, q->inode, q->path);
	if (q->op != NS_OP(RENAME))
		return;
	const struct known_name from = inspect_name(v, q->inode, q->path);

	if (from.is_removable && !from.directory && inspect_name(v, q->to_inode, q->to_path).may_be_granted)
		obtain_removals(v, q->to_inode, q->to_path);
}

static bool wants_removals(struct volume *v, const NsRequest *q)
{
	LOCK_GUARD(&v->delegations->lock);
	return q->path && !q->n_changes && !q->filler && q->path_max && pays(v, GRANT_REMOVALS);
}

void delegation_consider(struct volume *v, const NsRequest *q)
{
	if (!may_delegate(v))
		return;
	if (q->op == NS_OP(CREATE))
		consider_create(v, q);
	else if (may_adopt(v) && wants_removals(v, q))
		(q->directory ? consider_rmdir : consider_unlink_or_rename)(v, q);
}

/* ---- for busy files ---- */

/* Only this node's commits in a row count, so nodes that take turns stay with the masters. */
static bool wants_file(struct volume *v, uint64_t id, uint64_t base, uint64_t version)
{
	struct volume_delegations *all = v->delegations;

	LOCK_GUARD(&all->lock);
	struct delegation *d = all->current;
	struct busy_file *b = find_busy_file(all, id);

	if (b->version != base)
		b->demand.requests.count = 0;
	b->version = version;
	bool is_busy = is_burst(&b->demand, MAX(v->all->config.burst_files, 1u));

	if (!d)
		return is_busy;
	b->commits += delegated_tree_has_adopted(d->tree, id);
	return is_busy && d->state == DELEGATION_OPEN && !delegated_tree_has(d->tree, id);
}

void delegation_note_commit(struct volume *v, uint64_t id, uint64_t lease, uint64_t base, uint64_t version)
{
	if (may_delegate(v) && may_adopt(v) && wants_file(v, id, base, version))
		obtain(v, (struct wanted_grant){id, .lease = lease});
}
