#include "metadata/shard/shards.h"

#include <errno.h>
#include <stdlib.h>

#include "api/larder/v1/master.pb-c.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/features.h"
#include "metadata/node/slew.h"
#include "metadata/node/transport.h"
#include "metadata/shard/directory.h"
#include "metadata/shard/membership.h"
#include "metadata/state/query.h"
#include "metadata/store/scrubber.h"

#define MAINTAIN_NS  (100 * NS_PER_MS)
#define SWEEP_NS     NS_PER_S
#define RESTART_NS   (30 * NS_PER_S)
#define SETTLE_NS    (5 * NS_PER_S) /* that a new leader stays: the previous one may be shutting down */
#define REBALANCE_NS (60 * NS_PER_S)
#define SLOW_SYNC_NS (20 * NS_PER_MS) /* more than the leader's: such a disk gets no leadership */
#define LAG_ENTRIES  1000u            /* that a member may lack and still count as caught up */

#define DISK_WAIT_NS (50 * NS_PER_MS) /* for each group in one turn of the loop */

/* The log between two checkpoints, unless its changes fill the memory of the store first. */
#define SNAPSHOT_ENTRIES (1u << 17)
#define SNAPSHOT_BYTES   (UINT64_C(32) << 20)

struct shard {
	struct shards *all;
	uint32_t number;
	struct node *node; /* NULL: not running */
	struct err error;
	struct slew clock;
	struct store_scrubber scrubber;
	int64_t restart_ns, rebalance_ns, sweep_ns; /* not before */
	uint64_t orphan; /* a namespace that the registry does not seem to have; 0: none */
	bool busy;       /* the request is in use */
	struct node_request request;
	uint8_t entry[SHARD_ENTRY_HEAD];
};

struct shards {
	struct node *registry;
	struct node_config config;
	struct shards_policy policy;
	struct {
		bool any;
		uint32_t oldest_protocol; /* UINT32_MAX without any */
		int64_t checked_ns;       /* 0: never */
	} live_nodes;
	int64_t maintain_ns;
	struct shard groups[DATA_GROUPS_MAX];
};

static int64_t now_ns(const struct shards *all)
{
	return loop_now_ns(all->config.loop);
}

/* ---- starting and stopping ---- */

static void on_failed(void *owner, int why, const struct err *err)
{
	struct shard *g = owner;
	bool permanent = why == -ERR_CORRUPT || why == -ERR_UNSUPPORTED || why == -ENOENT;

	if (g->node && g->error.code)
		return; /* the store and the driver can both report one failure */
	(void)err_set(&g->error, why, "%s", err_words(err, why));
	g->restart_ns = permanent ? LOOP_NEVER : now_ns(g->all) + RESTART_NS;
	log_write(LOG_ERROR, "this master's replica of a data group has stopped", LOG_INT("group", g->number),
		  LOG_STR("error", g->error.text), NULL);
}

static void stop(struct shard *g)
{
	if (g->busy)
		node_forget(g->node, &g->request);
	g->busy = false;
	store_scrubber_stop(&g->scrubber);
	g->node = node_free(g->node);
}

/* Stops the replica if its store has failed, and renews its time to wait for the disk. */
static void tend_store(struct shard *g)
{
	struct shard_state *state = node_state(g->node);
	struct err err;
	int r = store_failure(state->store, &err);

	if (r) {
		on_failed(g, r, &err);
		stop(g); /* at once: the driver would still answer requests */
		return;
	}
	state->is_running = true;
	store_set_budget(state->store, DISK_WAIT_NS);
	store_release(state->store);
	store_scrubber_tick(&g->scrubber, state->store, now_ns(g->all));
}

static void start(struct shard *g)
{
	struct node_config c = g->all->config;
	struct err err = {0};
	CLEANUP(fd_close) int fd = shard_directory_open(c.dir_fd, g->number, &err);

	c.dir_fd = fd;
	c.machine = &shard_machine;
	c.host = node_transport(g->all->registry);
	c.group = (uint16_t)g->number;
	c.snapshot_entries = SNAPSHOT_ENTRIES;
	c.snapshot_bytes = SNAPSHOT_BYTES;
	c.raft.log_entries_max = 8 * SNAPSHOT_ENTRIES;
	c.raft.log_bytes_max = 8 * SNAPSHOT_BYTES;
	c.seed = member_draw();
	c.failed = on_failed;
	c.owner = g;
	g->error = (struct err){0};
	g->clock = (struct slew){clock_wall_ns(), clock_boot_ns()};
	int r = fd < 0 ? fd : node_new(&c, &g->node, &err);
	if (r)
		on_failed(g, r, &err);
	else
		tend_store(g);
}

/* A disk that is not among the founders starts empty, and waits for the leader to add it. */
static int create(const struct shard *g, struct slice founders, struct err *err)
{
	const struct node_status registry = node_status(g->all->registry);
	const struct member self = {registry.raft.id, registry.cluster};
	struct raft_members first = {0};

	for (struct reader r = reader_over(founders.p, founders.len);
	     reader_left(&r) >= 8 && first.count < RAFT_MEMBERS_MAX;)
		first.m[first.count++].id = read_le64(&r);
	const struct node_birth birth = {.members = membership_find(&first, self.id) ? &first : NULL};
	return shard_directory_create(g->all->config.dir_fd, g->number, &self, &birth, err);
}

static void start_if_registered(struct shard *g, const struct state_view *registry)
{
	struct record record = {.kind = RECORD_GROUP, .number = g->number};
	struct err err = {0};

	if (now_ns(g->all) < g->restart_ns || !query_get(registry, &record))
		return;
	int r = shard_directory_exists(g->all->config.dir_fd, g->number)
			? 0
			: create(g, record.group.founders, &err);
	if (r)
		on_failed(g, r, &err);
	else
		start(g);
}

/* ---- leadership ---- */

static bool is_caught_up(const struct shard *g, const struct node_status *status, uint64_t id)
{
	uint64_t index = 0;

	return id == status->raft.id ||
	       (node_reaches(g->node, id) && node_progress(g->node, id, &index) == 0 && index &&
		index + LAG_ENTRIES >= status->raft.commit);
}

static bool transfer(struct shard *g, const struct node_status *status, uint64_t to)
{
	return to != status->raft.id && membership_has_voter(&status->members, to) &&
	       is_caught_up(g, status, to) && node_transfer(g->node, to) == 0;
}

static bool step_down(struct shard *g)
{
	const struct node_status status = node_status(g->node), registry = node_status(g->all->registry);
	bool started = status.raft.transferee != RAFT_NOBODY;

	/* Clients would see another state. A master that is being removed has to go all the same. */
	if (status.raft.role != RAFT_LEADER ||
	    (status.differs_from && membership_find(&registry.members, status.raft.id)))
		return false;
	for (uint32_t i = 0; !started && i < registry.members.count; i++)
		started = transfer(g, &status, registry.members.m[i].id);
	return started;
}

static void rebalance(struct shard *g, const struct node_status *status)
{
	const struct node_status registry = node_status(g->all->registry);
	uint64_t to = membership_preferred_leader(&registry.members, g->number);
	const struct wire_condition *disk = to ? transport_condition(node_transport(g->node), to) : NULL;

	if (!membership_find(&registry.members, status->raft.id))
		(void)step_down(g);
	else if (now_ns(g->all) >= g->rebalance_ns && !status->differs_from && disk && !disk->full &&
		 disk->sync_ns <= status->sync_ns + SLOW_SYNC_NS && transfer(g, status, to))
		g->rebalance_ns = now_ns(g->all) + REBALANCE_NS;
}

/* ---- formats ---- */

static uint32_t format_of(const struct shard *g)
{
	const struct shard_state *state = node_state(g->node);

	return state->format;
}

static uint32_t protocol_of(struct slice packed_info)
{
	Larder__V1__NodeInfo *info = larder__v1__node_info__unpack(NULL, packed_info.len, packed_info.p);
	uint32_t protocol = info ? info->protocol : 0;

	larder__v1__node_info__free_unpacked(info, NULL);
	return protocol;
}

/* The result is reused for a moment, but never that there are none: the first call of a node follows its registration at once. */
static void check_live_nodes(struct shards *all)
{
	CLEANUP(state_view_free) struct state_view *registry = NULL;
	struct record m = {.kind = RECORD_MEMBER};

	if ((all->live_nodes.any && now_ns(all) - all->live_nodes.checked_ns < MAINTAIN_NS) ||
	    state_view_new(node_state(all->registry), &registry) != 0)
		return;
	all->live_nodes.any = false;
	all->live_nodes.oldest_protocol = UINT32_MAX;
	all->live_nodes.checked_ns = now_ns(all);
	for (bool first = true; query_next(registry, RECORD_ALL, first, &m); first = false) {
		if (!m.member.live)
			continue;
		all->live_nodes.any = true;
		all->live_nodes.oldest_protocol =
			MIN(all->live_nodes.oldest_protocol, protocol_of(m.member.info));
	}
}

/* The group is out of service until this raise, so a master that has lost its disk must not prevent it. */
static const char *obstacle_to_served_format(const struct shard *g)
{
	if (!node_majority_knows_format(g->node, NAMESPACE_FORMAT_SERVED))
		return "most masters are not running and upgraded";
	check_live_nodes(g->all);
	return g->all->live_nodes.oldest_protocol < PROTOCOL_PREVIOUS
		       ? "a node older than 0.6.0 is still running"
		       : "";
}

/* This raise ends the way back to the previous release, so it waits until the whole upgrade has succeeded. */
static const char *obstacle_to_newest_format(const struct shard *g)
{
	struct shards *all = g->all;

	if (all->policy.hold_format)
		return "the masters run with --hold-format";
	bool any_is_raised = shards_newest_format(all) == SHARD_FORMAT;
	/* The first group that is raised ends the way back for all. */
	if (node_status(g->node).differs_from ||
	    (!any_is_raised && (node_status(all->registry).differs_from || shards_health(all).differing)))
		return "the state differs between masters; see larder master status";
	uint32_t masters_format = node_common_format(g->node);
	if (!masters_format && any_is_raised) /* the silent master was upgraded already */
		return "";
	if (masters_format < SHARD_FORMAT)
		return "not all masters are running and upgraded";
	if (any_is_raised)
		return "";
	check_live_nodes(all);
	/* With no live node at all, the old ones may only be out of reach. */
	return all->live_nodes.any && all->live_nodes.oldest_protocol >= protocol_for_format(SHARD_FORMAT)
		       ? ""
		       : "not all live nodes are upgraded";
}

const char *shards_format_obstacle(struct shards *all, uint32_t number)
{
	const struct shard *g = &all->groups[number - 1];

	if (format_of(g) == SHARD_FORMAT)
		return "";
	return format_of(g) < NAMESPACE_FORMAT_SERVED ? obstacle_to_served_format(g)
						      : obstacle_to_newest_format(g);
}

/* The format that the group is to be raised to now; 0: none. */
static uint32_t due_format(const struct shard *g)
{
	if (format_of(g) == SHARD_FORMAT || *shards_format_obstacle(g->all, g->number))
		return 0;
	return format_of(g) < NAMESPACE_FORMAT_SERVED ? NAMESPACE_FORMAT_SERVED : SHARD_FORMAT;
}

int shards_check_serving(struct shards *all, uint32_t number, struct err *err)
{
	const struct shard *g = &all->groups[number - 1];

	if (due_format(g))
		return err_set(err, -EAGAIN, "the data group is changing its format; try again");
	if (format_of(g) < NAMESPACE_FORMAT_SERVED)
		return err_set(err, -EAGAIN,
			       "data group %u has format %u, and cannot be raised to %u yet: %s", number,
			       format_of(g), NAMESPACE_FORMAT_SERVED, obstacle_to_served_format(g));
	return 0;
}

/* A replica that cannot be read is left to the start, which reports it. One without namespaces is new. */
int shards_check_held_format(int dir_fd, struct err *err)
{
	for (uint32_t number = 1; number <= DATA_GROUPS_MAX; number++) {
		CLEANUP(fd_close)
		int fd = shard_directory_exists(dir_fd, number) ? shard_directory_open(dir_fd, number, NULL)
								: -1;
		uint64_t cluster;
		void *found = NULL;

		if (fd < 0 || node_salvage(fd, &shard_machine, &cluster, &found, NULL) != 0)
			continue;
		const struct shard_state *state = found;
		uint32_t format = shard_next_namespace(state, 0) ? state->format : NAMESPACE_FORMAT_SERVED;

		(void)shard_machine.free(found);
		if (format < NAMESPACE_FORMAT_SERVED)
			return err_set(
				err, -ERR_UNSUPPORTED,
				"data group %u has format %u, and --hold-format can hold only format %u. To keep a way "
				"back, upgrade to 0.6.0 first. Otherwise back up the masters, stop all daemons, and "
				"start without --hold-format",
				number, format, NAMESPACE_FORMAT_SERVED);
	}
	return 0;
}

uint32_t shards_newest_format(const struct shards *all)
{
	uint32_t format = 0;

	for (const struct shard *g = all->groups; g < all->groups + DATA_GROUPS_MAX; g++)
		if (g->node)
			format = MAX(format, format_of(g));
	return format;
}

static void on_raised(struct node_request *r, int status, const struct machine_answer *answer)
{
	struct shard *g = CONTAINER_OF(r, struct shard, request);

	(void)answer;
	g->busy = false;
	g->all->maintain_ns = 0; /* the next raise may be due */
	if (!status)
		log_write(LOG_INFO, "raised the format of a data group; older releases cannot read it",
			  LOG_INT("group", g->number), LOG_INT("format", format_of(g)), NULL);
}

static void propose_raise(struct shard *g, uint32_t format)
{
	g->busy = true;
	shard_entry_head(format, SHARD_RAISE, 0, 0, g->entry);
	g->request = (struct node_request){.entry = g->entry, .len = sizeof g->entry, .done = on_raised};
	node_propose(g->node, &g->request);
}

/* ---- the size limit ---- */

static bool limit_is_outdated(const struct shard *g)
{
	const struct kv_view *records = shard_records(node_state(g->node));

	return format_of(g) >= NAMESPACE_FORMAT_SERVED &&
	       namespace_limit(records) != g->all->policy.metadata_limit && !kv_error(records);
}

static void on_limit_set(struct node_request *r, int status, const struct machine_answer *answer)
{
	(void)status; /* retried by maintain() */
	(void)answer;
	CONTAINER_OF(r, struct shard, request)->busy = false;
}

static void propose_limit(struct shard *g)
{
	g->busy = true;
	shard_entry_head(format_of(g), SHARD_LIMIT, g->all->policy.metadata_limit, 0, g->entry);
	g->request = (struct node_request){.entry = g->entry, .len = sizeof g->entry, .done = on_limit_set};
	node_propose(g->node, &g->request);
}

/* ---- following the registry ---- */

static bool next_change(const struct shard *g, struct raft_change *ret)
{
	const struct node_status status = node_status(g->node), registry = node_status(g->all->registry);
	struct raft_members caught_up = {0};

	for (uint32_t i = 0; i < status.members.count; i++)
		if (is_caught_up(g, &status, status.members.m[i].id))
			caught_up.m[caught_up.count++] = status.members.m[i];
	return status.raft.settled &&
	       membership_next_change(&registry.members, &status.members, &caught_up, ret) &&
	       ret->member != status.raft.id;
}

/* 0 also without memory. */
static uint64_t find_orphan(const struct shard *g, const struct state_view *registry)
{
	const size_t step = 1024;
	struct record r = {.kind = RECORD_WRITABLE};
	CLEANUP(mem_free) void *ids = NULL;
	uint64_t id = 0;
	size_t count = 0;

	for (bool first = true; query_next(registry, RECORD_ALL, first, &r); first = false) {
		uint64_t *more = count % step ? ids : mem_resize(ids, count + step, sizeof id);
		if (!more)
			return 0;
		ids = more;
		more[count++] = r.writable.namespace_id;
	}
	if (ids)
		qsort(ids, count, sizeof id, namespace_id_compare);
	do
		id = shard_next_namespace(node_state(g->node), id);
	while (id && ids && bsearch(&id, ids, count, sizeof id, namespace_id_compare));
	return id;
}

/* Proposes one DROP after the other until the orphan has no records. */
static void drop_orphan(struct node_request *r, int status, const struct machine_answer *answer)
{
	struct shard *g = CONTAINER_OF(r, struct shard, request);

	(void)answer;
	g->busy = !status && shard_next_namespace(node_state(g->node), g->orphan - 1) == g->orphan;
	if (!g->busy)
		return;
	shard_entry_head(format_of(g), SHARD_DROP, g->orphan, 0, g->entry);
	*r = (struct node_request){.entry = g->entry, .len = sizeof g->entry, .done = drop_orphan};
	node_propose(g->node, r);
}

/* Only now may the local registry be acted on: one that lags would remove new members, and drop new datasets. */
static void on_registry_current(struct node_request *r, int status, const struct machine_answer *answer)
{
	struct shard *g = CONTAINER_OF(r, struct shard, request);
	CLEANUP(state_view_free) struct state_view *registry = NULL;
	struct raft_change change;
	struct record record;

	g->busy = false;
	if (status || state_view_new(node_state(g->all->registry), &registry) != 0)
		return;
	if (next_change(g, &change))
		(void)!node_change(g->node, &change); /* retried by maintain() */
	g->all->live_nodes.checked_ns = 0;
	uint32_t format = due_format(g);
	if (format)
		propose_raise(g, format);
	else if (g->orphan && !query_namespace(registry, g->orphan, &record))
		drop_orphan(r, 0, answer);
}

static void copy_addresses(struct shard *g, const struct raft_members *members)
{
	for (uint32_t i = 0; i < members->count; i++) {
		const char *address = node_address(g->all->registry, members->m[i].id);
		if (address)
			(void)!node_set_address(g->node, members->m[i].id,
						address); /* the registry has checked it */
	}
}

static void maintain(struct shard *g, const struct state_view *registry)
{
	const struct node_status status = node_status(g->node);
	int64_t now = now_ns(g->all);
	struct raft_change change;

	copy_addresses(g, &status.members);
	if (status.raft.role != RAFT_LEADER) {
		g->rebalance_ns = MAX(g->rebalance_ns, now + SETTLE_NS);
		return;
	}
	rebalance(g, &status);
	if (g->busy)
		return;
	g->orphan = 0;
	if (now >= g->sweep_ns && format_of(g) >= NAMESPACE_FORMAT_SERVED) {
		g->sweep_ns = now + SWEEP_NS;
		g->orphan = find_orphan(g, registry);
	}
	g->busy = g->orphan || next_change(g, &change) || due_format(g);
	g->request.done = on_registry_current;
	if (g->busy)
		node_read(g->all->registry, &g->request);
	else if (limit_is_outdated(g))
		propose_limit(g);
}

/* ---- interface ---- */

void shards_turn(struct shards *all)
{
	CLEANUP(state_view_free) struct state_view *registry = NULL;

	for (struct shard *g = all->groups; g < all->groups + DATA_GROUPS_MAX; g++)
		if (g->node)
			tend_store(g);
	if (now_ns(all) < all->maintain_ns || state_view_new(node_state(all->registry), &registry) != 0)
		return;
	all->maintain_ns = now_ns(all) + MAINTAIN_NS;
	for (struct shard *g = all->groups; g < all->groups + DATA_GROUPS_MAX; g++) {
		if (g->error.code)
			stop(g);
		if (!g->node)
			start_if_registered(g, registry);
		if (g->node)
			maintain(g, registry);
	}
}

struct node *shards_replica(const struct shards *all, uint32_t number)
{
	const struct shard *g = &all->groups[number - 1];

	return g->error.code ? NULL : g->node;
}

const char *shards_error(const struct shards *all, uint32_t number)
{
	return all->groups[number - 1].error.text;
}

int64_t shards_time_ns(struct shards *all, uint32_t number)
{
	struct shard *g = &all->groups[number - 1];
	const struct shard_state *state = node_state(g->node);
	int64_t time_ns = slew_to(&g->clock, clock_wall_ns(), clock_boot_ns());

	g->clock.time_ns = MAX(time_ns, state->time_ns); /* the previous leader's clock may be ahead */
	return g->clock.time_ns;
}

bool shards_agree(const struct shards *all, uint64_t master_number, bool votes)
{
	for (const struct shard *g = all->groups; g < all->groups + DATA_GROUPS_MAX; g++) {
		if (!g->node)
			continue;
		const struct node_status status = node_status(g->node);
		const struct raft_member *m = member_find(&status.members, master_number);
		if ((m && !m->learner) != votes)
			return false;
	}
	return true;
}

struct shards_health shards_health(const struct shards *all)
{
	struct shards_health h = {0};

	for (const struct shard *g = all->groups; g < all->groups + DATA_GROUPS_MAX; g++) {
		h.groups += g->node || g->error.code;
		h.stopped += g->error.code != 0;
		if (!g->node)
			continue;
		const struct node_status s = node_status(g->node);
		const struct shard_state *state = node_state(g->node);
		h.differing += s.differs_from != 0;
		h.leaderless += !s.raft.leader;
		h.joining +=
			s.raft.leader && (s.raft.repairing || !membership_has_voter(&s.members, s.raft.id));
		if (kv_bytes(kv_now(state->kv)) < h.largest_bytes)
			continue;
		h.largest_bytes = kv_bytes(kv_now(state->kv));
		h.limit_bytes = all->policy.metadata_limit;
	}
	return h;
}

bool shards_hand_over(struct shards *all)
{
	bool busy = false;

	for (struct shard *g = all->groups; g < all->groups + DATA_GROUPS_MAX; g++)
		if (g->node && step_down(g))
			busy = true;
	return busy;
}

int shards_new(struct node *registry, const struct node_config *config, struct shards_policy policy,
	       struct shards **ret)
{
	struct shards *all = mem_calloc(1, sizeof *all);

	if (!all)
		return -ENOMEM;
	all->registry = registry;
	all->config = *config;
	all->policy = policy;
	if (!policy.metadata_limit)
		all->policy.metadata_limit = NAMESPACE_BYTES_MAX;
	for (uint32_t i = 0; i < DATA_GROUPS_MAX; i++) {
		all->groups[i] = (struct shard){.all = all, .number = i + 1};
		/* Loading takes seconds, which would stall the loop later. */
		if (shard_directory_exists(config->dir_fd, i + 1))
			start(&all->groups[i]);
	}
	*ret = all;
	return 0;
}

struct shards *shards_free(struct shards *all)
{
	for (uint32_t i = 0; all && i < DATA_GROUPS_MAX; i++)
		stop(&all->groups[i]);
	return mem_free(all);
}
