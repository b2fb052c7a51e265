/* Writable datasets in the registry: what creating and deleting one requires, and their status. */
#include <errno.h>
#include <stdio.h>

#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/dataset/writable.h"
#include "common/namespace/unused.h"
#include "metadata/master/internal.h"
#include "metadata/master/version_gate.h"
#include "metadata/node/member.h"
#include "metadata/state/fields.h"

#define WRITABLE_FORMAT 2u
#define MOVES_FORMAT    4u

/* ---- creation and deletion ---- */

/* Not before it is needed, because the masters cannot be downgraded afterwards. */
int require_format(struct service *s, const struct state_view *v, uint32_t needed, const char *what,
		   struct err *err)
{
	const struct raft_members members = node_status(s->c.node).members;
	uint32_t format = node_common_format(s->c.node);
	bool possible = !format || format >= needed;

	if (state_view_status(v).format >= needed)
		return 0;
	if (s->c.hold_format && needed == STATE_FORMAT)
		return err_set(err, -ERR_UNSUPPORTED,
			       "a %s needs a newer metadata format than the masters hold for a rollback; "
			       "remove --hold-format (master.holdFormat in the chart)",
			       what);
	for (uint32_t i = 0; i < members.count; i++)
		possible = possible && node_reaches(s->c.node, members.m[i].id);
	if (!possible)
		return err_set(err, -ERR_UNSUPPORTED,
			       "the first %s needs all masters to be running and upgraded", what);
	if (format)
		propose_own(s, &(struct command){.kind = COMMAND_FORMAT, .format = needed});
	return err_set(err, -EAGAIN, "the masters are preparing for %ss; try again", what);
}

/* Up to one group for each master, so that each leads one. */
static void add_group_if_useful(struct service *s, const struct state_view *v)
{
	const struct raft_members members = node_status(s->c.node).members;
	uint8_t founders[8 * RAFT_MEMBERS_MAX];
	size_t voters = 0, groups = query_group_count(v);

	for (uint32_t i = 0; i < members.count; i++)
		if (!members.m[i].learner)
			put_le64(founders + 8 * voters++, members.m[i].id);
	if (!groups || (query_next_group(v).datasets && groups < MIN(voters, DATA_GROUPS_MAX)))
		propose_own(s, &(struct command){.kind = COMMAND_GROUP_ADD,
						 .group_add = {groups + 1, {founders, 8 * voters}}});
}

int view_as_leader(const struct service *s, struct state_view **ret, struct err *err)
{
	if (!is_leader(s))
		return not_leader(s, err);
	if (!node_status(s->c.node).raft.settled)
		return err_set(err, -EAGAIN, "the leader or the membership has just changed; try again");
	return state_view_new(node_state(s->c.node), ret);
}

/*
 * Whether the operator of a Kubernetes object should replace the dataset of @writable with that of @q, which cannot be put.
 * This is only advice, because the replica may be behind. SHARD_SEAL_UNUSED decides.
 */
static bool should_be_replaced(const Larder__V1__PutDatasetRequest *q, const struct state_view *v,
			       const struct record *writable, const struct shard_state *state, int phase)
{
	struct record dataset = {.kind = RECORD_DATASET, .name = writable->name},
		      pin = {.kind = RECORD_PIN, .name = writable->name};
	CLEANUP(dataset_free) struct dataset *spec = NULL;

	if (!q->dataset->uid[0] || state->format < NAMESPACE_FORMAT_SERVED || !query_get(v, &dataset) ||
	    q->dataset->generation < dataset.dataset.generation || query_next(v, RECORD_NAME, true, &pin) ||
	    dataset_from_message(q->dataset, &spec, NULL) != 0)
		return false;
	return (phase == SHARD_SEALED || dataset_write_location(spec) != writable->writable.location) &&
	       namespace_is_unused(shard_records(state), writable->writable.namespace_id) > 0;
}

int writable_admit_put(const struct ask *a, struct err *err)
{
	const Larder__V1__PutDatasetRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	char name[DATASET_FULL_MAX];
	int r = version_gate_dataset(a, err);

	if (r || !q->dataset->write)
		return r;
	r = view_as_leader(a->service, &v, err);
	if (r)
		return r;
	r = require_format(a->service, v, WRITABLE_FORMAT, "writable Dataset", err);
	if (r)
		return r;
	(void)snprintf(name, sizeof name, "%s/%s", q->dataset->namespace_, q->dataset->name);
	struct record record = {.kind = RECORD_WRITABLE, .name = slice_of(name)};
	if (!query_get(v, &record)) {
		add_group_if_useful(a->service, v);
		return 0;
	}
	uint64_t id = record.writable.namespace_id;
	const struct node *replica = shards_replica(a->service->c.shards, namespace_group(id));
	int phase = replica ? shard_phase_of(node_state(replica), id) : SHARD_OPEN;
	if (phase < 0)
		return say_unreadable(id, phase, err);
	if (replica && should_be_replaced(q, v, &record, node_state(replica), phase))
		return err_set(err, -EEXIST,
			       "%s has never held a file, and is being moved to its new bucket or prefix",
			       name);
	bool is_cache = q->dataset->write->mode == LARDER__V1__WRITE_POLICY__MODE__CACHE;

	if (is_cache != (record.writable.location == WRITE_LOCATION_CACHE))
		return err_set(
			err, -ERR_CONFLICT,
			"%s cannot change to or from write.mode: Cache; delete it, or use another name",
			name);
	if (phase == SHARD_SEALED)
		return err_set(err, -ERR_CONFLICT, "the deletion of %s was interrupted; delete it again",
			       name);
	return 0;
}

int writable_admit_delete(const struct ask *a, struct err *err)
{
	const Larder__V1__DeleteDatasetRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record record = {.kind = RECORD_WRITABLE, .name = slice_of(q->dataset)},
		      pin = {.kind = RECORD_PIN, .name = record.name};
	int r = view_as_leader(a->service, &v, err);

	if (r || q->discard_writes || !query_get(v, &record))
		return r;
	if (query_next(v, RECORD_NAME, true, &pin))
		return err_set(err, -EBUSY, "%s is mounted", q->dataset);
	return err_set(err, -ENOTEMPTY, "%s is writable; seal its namespace first", q->dataset);
}

static int admit_move(const struct ask *a, struct err *err)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	int r = view_as_leader(a->service, &v, err);

	return r ? r : require_format(a->service, v, MOVES_FORMAT, "moved volume", err);
}

const struct method move_dataset = {
	.draft = draft_move_dataset,
	.admits = admit_move,
	.refusals = REFUSALS({-ENOENT, "there is no such writable dataset", false},
			     {-EEXIST, "the masters already have a dataset of the new name", false},
			     {-EBUSY, "it is still mounted or open on a node", false},
			     {-ERR_CONFLICT, "its bucket or prefix was changed", false}),
};

int writable_admit_removal(const struct ask *a, struct err *err)
{
	const Larder__V1__RemoveNodeRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record record = {.kind = RECORD_WRITABLE};
	int r = q->only_if_empty ? view_as_leader(a->service, &v, err) : 0;

	for (bool is_first = true; !r && v && query_next(v, RECORD_ALL, is_first, &record);
	     is_first = false) {
		uint64_t id = record.writable.namespace_id;
		const struct node *replica = shards_replica(a->service->c.shards, namespace_group(id));

		if (record.writable.location == WRITE_LOCATION_CACHE)
			continue;
		if (!replica || node_status(replica).raft.leader == RAFT_NOBODY ||
		    ((const struct shard_state *)node_state(replica))->format < NAMESPACE_FORMAT_SERVED)
			return err_set(err, -EBUSY,
				       "data group %u cannot tell whether the node holds written data",
				       namespace_group(id));
		r = namespace_has_holder(shard_records(node_state(replica)), id, q->node);
		if (r)
			return r < 0 ? say_unreadable(id, r, err)
				     : err_set(err, -ENOTEMPTY, "the node holds written data");
	}
	return r;
}

/* ---- status ---- */

static bool add_write_status(struct shards *shards, const struct node *replica, uint64_t id,
			     Larder__V1__WritesReply *reply)
{
	const struct shard_state *state = node_state(replica);
	const struct raft_status raft = node_status(replica).raft;
	Larder__V1__WriteStatus *m = mem_alloc(sizeof *m);
	struct namespace_usage usage;

	if (!tell_add(&reply->datasets, &reply->n_datasets, m)) {
		(void)mem_free(m);
		return false;
	}
	namespace_usage(shard_records(state), id, &usage);
	larder__v1__write_status__init(m);
	m->namespace_id = id;
	m->group = namespace_group(id);
	m->available = raft.leader != RAFT_NOBODY;
	m->files = usage.files;
	m->bytes = usage.bytes;
	m->pending_changes = usage.pending_changes;
	m->pending_bytes = usage.pending_bytes;
	m->oldest_pending_ns = usage.oldest_pending_ns;
	m->conflicts = usage.conflicts;
	m->open_conflicts = usage.open_conflicts;
	m->failed_changes = usage.failed_changes;
	m->refuses_writes = usage.refuses_writes;
	m->staged_bytes = usage.staged_bytes;
	m->metadata_used = usage.metadata_bytes;
	m->metadata_allowed = usage.metadata_share;
	m->hidden_directories = usage.hidden_directories;
	m->marked_directories = usage.marked_directories;
	m->quiet_conflicts = usage.quiet_conflicts;
	m->stored_files = usage.cache.stored_files;
	m->opens = usage.cache.opens;
	m->evicted_files = usage.cache.evicted_files;
	m->evicted_bytes = usage.cache.evicted_bytes;
	m->expired_files = usage.cache.expired_files;
	m->lost_files = usage.cache.lost_files;
	m->evicted_age_ns = usage.cache.evicted_age_ns;
	const char *obstacle = shards_format_obstacle(shards, m->group);
	/* larder upgrade reads the number from this text. */
	m->format_obstacle =
		*obstacle ? mem_printf("format %u: %s", state->format, obstacle) : mem_strdup("");
	m->last_conflict = mem_strdup(escape_printable(usage.last_conflict));
	m->last_error = mem_strdup(escape_printable(usage.last_error));
	return m->format_obstacle && m->last_conflict && m->last_error;
}

/* Takes the next namespace that the request @q asks about. @i counts them, and @r has the position among all. */
static uint64_t next_asked(const Larder__V1__WritesRequest *q, const struct state_view *v, size_t i,
			   struct record *r)
{
	if (q->n_namespaces)
		return i < q->n_namespaces ? q->namespaces[i] : 0;
	return query_next(v, RECORD_ALL, i == 0, r) ? r->writable.namespace_id : 0;
}

static int read_writes(struct ask *a, const struct state_view *v, struct err *err)
{
	Larder__V1__WritesReply *reply = mem_alloc(sizeof *reply);
	struct record r = {.kind = RECORD_WRITABLE};
	bool good = true;

	if (!reply)
		return -ENOMEM;
	larder__v1__writes_reply__init(reply);
	for (uint64_t i = 0, id; good && (id = next_asked(a->request, v, i, &r)) != 0; i++) {
		const struct node *replica = shards_replica(a->service->c.shards, namespace_group(id));
		if (!replica)
			continue;
		const struct shard_state *state = node_state(replica);
		good = add_write_status(a->service->c.shards, replica, id, reply);
		int error = kv_error(kv_now(state->kv));
		if (error) {
			larder__v1__writes_reply__free_unpacked(reply, NULL);
			return say_unreadable(id, error, err);
		}
	}
	return ask_answer(a, &reply->base, good, err);
}

const struct method writes = {.read = read_writes};

static bool describe_replica(const struct node *replica, Larder__V1__DataGroup *m)
{
	const struct node_status status = node_status(replica);
	const struct shard_state *state = node_state(replica);

	m->leader = member_number(status.raft.leader);
	m->applied = status.applied;
	m->differs_from = member_number(status.differs_from);
	m->state_bytes = kv_bytes(kv_now(state->kv));
	m->hash = shard_machine.hash(state);
	m->voters = mem_calloc(status.members.count, sizeof *m->voters);
	for (uint32_t i = 0; m->voters && i < status.members.count; i++)
		if (!status.members.m[i].learner)
			m->voters[m->n_voters++] = member_number(status.members.m[i].id);
	return m->voters != NULL;
}

bool describe_data_groups(const struct service *s, const struct state_view *v, Larder__V1__GroupReply *reply)
{
	bool good = true;

	for (uint32_t number = 1, count = query_group_count(v); good && number <= count; number++) {
		const struct node *replica = shards_replica(s->c.shards, number);
		Larder__V1__DataGroup *m = mem_alloc(sizeof *m);
		if (!tell_add(&reply->data_groups, &reply->n_data_groups, m)) {
			(void)mem_free(m);
			return false;
		}
		larder__v1__data_group__init(m);
		m->number = number;
		m->error = mem_strdup(shards_error(s->c.shards, number));
		good = m->error && (!replica || describe_replica(replica, m));
	}
	return good;
}
