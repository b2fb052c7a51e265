/* Requests to the namespaces of writable datasets, which the leader of their data group serves. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "metadata/master/internal.h"

static uint64_t id_of(const struct ask *a)
{
	const Larder__V1__DataGroupRequest *q = a->request;

	return q->namespace_id;
}

static struct node *replica_of(const struct ask *a)
{
	return shards_replica(a->service->c.shards, namespace_group(id_of(a)));
}

static int64_t time_of(const struct ask *a)
{
	return shards_time_ns(a->service->c.shards, namespace_group(id_of(a)));
}

static void respond(struct ask *a, const uint8_t *bytes, size_t len)
{
	Larder__V1__DataGroupReply reply = LARDER__V1__DATA_GROUP_REPLY__INIT;

	reply.reply = (ProtobufCBinaryData){len, (uint8_t *)(uintptr_t)bytes}; /* only read */
	ask_reply(a, &reply.base);
}

static int no_leader(const struct ask *a, struct err *err)
{
	uint32_t number = namespace_group(id_of(a));
	const char *why = shards_error(a->service->c.shards, number);

	return err_set(err, -ERR_NOT_LEADER, "data group %u has no leader; %s", number,
		       why[0] ? why : "see larder master status");
}

/* 0 if this master leads the group; 1 if the call was answered with the leader's address; else an error. */
static int redirect(struct ask *a, struct err *err)
{
	Larder__V1__DataGroupReply reply = LARDER__V1__DATA_GROUP_REPLY__INIT;
	const struct node *replica = replica_of(a);
	char address[ADDRESS_MAX] = "";

	if (!replica)
		return no_leader(a, err);
	const struct raft_status raft = node_status(replica).raft;
	if (raft.role == RAFT_LEADER)
		return 0;
	if (raft.leader && node_address(replica, raft.leader))
		api_address(a->service, node_address(replica, raft.leader), address);
	if (!address[0])
		return no_leader(a, err);
	reply.leader = address;
	ask_reply(a, &reply.base);
	return 1;
}

static int explain(const struct ask *a, int status, struct err *err)
{
	return status == -EAGAIN ? no_leader(a, err) : say_status(a->service, status, err);
}

/* An unknown id is not reported as deleted, because nodes would then discard their staged data. The masters may merely be behind,
 * or have been restored from an older backup. */
static int check_open(const struct ask *a, struct err *err)
{
	enum shard_phase phase = shard_phase_of(node_state(replica_of(a)), id_of(a));
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record record;

	if (phase != SHARD_UNUSED)
		return phase == SHARD_OPEN ? 0 : err_set(err, -ENOENT, "the dataset was deleted");
	int r = state_view_new(node_state(a->service->c.node), &v);
	if (!r && !query_namespace(v, id_of(a), &record))
		return err_set(err, -EAGAIN, "the masters have no writable dataset with the id %016" PRIx64,
			       id_of(a));
	return r;
}

static int propose(struct ask *a, enum shard_command command, ProtobufCBinaryData request)
{
	const struct shard_state *state = node_state(replica_of(a));

	a->entry = mem_alloc(SHARD_ENTRY_HEAD + request.len);
	if (!a->entry)
		return -ENOMEM;
	shard_entry_head(state->format, command, id_of(a), time_of(a), a->entry);
	if (request.len)
		memcpy(a->entry + SHARD_ENTRY_HEAD, request.data, request.len);
	a->r.entry = a->entry;
	a->r.len = (uint32_t)(SHARD_ENTRY_HEAD + request.len);
	node_propose(replica_of(a), &a->r);
	return 0;
}

/* ---- CallNamespace ---- */

static int answer_query(struct ask *a)
{
	const Larder__V1__DataGroupRequest *q = a->request;
	const struct shard_state *state = node_state(replica_of(a));
	struct namespace_reply reply = {0};
	int r = namespace_query(kv_now(state->kv), state->format, q->namespace_id, time_of(a),
				(struct slice){q->request.data, q->request.len}, &reply);

	if (!r)
		respond(a, reply.bytes, reply.len);
	(void)mem_free(reply.bytes);
	return r;
}

static void on_call_done(struct node_request *request, int status, const struct machine_answer *answer)
{
	struct ask *a = CONTAINER_OF(request, struct ask, r);
	struct err err = {0};
	int r = status ? explain(a, status, &err) : check_open(a, &err);

	if (!r && a->entry)
		respond(a, answer->bytes, answer->len);
	else if (!r)
		r = answer_query(a);
	if (r)
		ask_fail(a, r, &err);
}

static int start_call(struct ask *a, struct err *err)
{
	const Larder__V1__DataGroupRequest *q = a->request;

	if (q->request.len > NAMESPACE_REQUEST_MAX)
		return err_set(err, -EINVAL, "a namespace request has at most %u bytes",
			       NAMESPACE_REQUEST_MAX);
	int r = redirect(a, err);
	if (r)
		return MIN(r, 0);
	if (shards_raise_is_due(a->service->c.shards, namespace_group(id_of(a))))
		return err_set(err, -EAGAIN, "the data group is changing its format; try again");
	a->r.done = on_call_done;
	if (!q->mutation) {
		node_read(replica_of(a), &a->r);
		return 0;
	}
	r = check_open(a, err);
	return r ? r : propose(a, SHARD_MUTATE, q->request);
}

const struct method call_namespace = {.start = start_call};

/* ---- SealNamespace ---- */

static int check_sealed(const struct ask *a, struct err *err)
{
	const struct shard_state *state = node_state(replica_of(a));
	struct namespace_usage usage;
	char bytes[16];

	if (shard_phase_of(state, id_of(a)) == SHARD_SEALED)
		return 0;
	namespace_usage(kv_now(state->kv), id_of(a), &usage);
	bytes_format(usage.pending_bytes, bytes);
	return err_set(err, -ENOTEMPTY, "%" PRIu64 " changes (%s) are not uploaded yet",
		       usage.pending_changes, bytes);
}

static void on_seal_done(struct node_request *request, int status, const struct machine_answer *answer)
{
	struct ask *a = CONTAINER_OF(request, struct ask, r);
	struct err err = {0};
	int r = status ? explain(a, status, &err) : check_sealed(a, &err);

	(void)answer;
	if (r)
		ask_fail(a, r, &err);
	else
		respond(a, NULL, 0);
}

static int start_seal(struct ask *a, struct err *err)
{
	int r = redirect(a, err);

	if (r)
		return MIN(r, 0);
	a->r.done = on_seal_done;
	return propose(a, SHARD_SEAL, (ProtobufCBinaryData){0});
}

const struct method seal_namespace = {.start = start_seal};
