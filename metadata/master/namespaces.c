/* Requests to the namespaces of writable datasets, which the leader of their data group serves. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/namespace/unused.h"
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

/* 0 if the registry has the namespace; else @code, with a message. */
static int check_registered(const struct ask *a, int code, struct err *err)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record record;

	int r = state_view_new(node_state(a->service->c.node), &v);
	if (!r && !query_namespace(v, id_of(a), &record))
		return err_set(err, code, "the masters have no writable dataset with the id %016" PRIx64,
			       id_of(a));
	return r;
}

/* 0 if this master leads the group and serves it; 1 if the call was answered with the leader's address; else an error. */
static int redirect(struct ask *a, struct err *err)
{
	Larder__V1__DataGroupReply reply = LARDER__V1__DATA_GROUP_REPLY__INIT;
	const struct node *replica = replica_of(a);
	char address[ADDRESS_MAX] = "";

	if (!replica)
		return check_registered(a, -ERR_NOT_LEADER, err) == -ERR_NOT_LEADER ? -ERR_NOT_LEADER
										    : no_leader(a, err);
	const struct raft_status raft = node_status(replica).raft;
	if (raft.role == RAFT_LEADER)
		return shards_check_serving(a->service->c.shards, namespace_group(id_of(a)), err);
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

int say_unreadable(uint64_t id, int status, struct err *err)
{
	if (status == -EINPROGRESS)
		return err_set(err, -EAGAIN, "data group %u is waiting for its disk; try again",
			       namespace_group(id));
	return err_set(err, -ERR_NOT_LEADER, "data group %u cannot read its store on this master: %s",
		       namespace_group(id), err_text(status));
}

/* An unknown id is not reported as deleted, because nodes would then discard their staged data. The masters may merely be behind,
 * or have been restored from an older backup. */
static int check_open(const struct ask *a, struct err *err)
{
	int phase = shard_phase_of(node_state(replica_of(a)), id_of(a));

	if (phase < 0)
		return say_unreadable(id_of(a), phase, err);
	if (phase != SHARD_UNUSED)
		return phase == SHARD_OPEN ? 0 : err_set(err, -ENOENT, "the dataset was deleted");
	return check_registered(a, -EAGAIN, err);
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

/* ---- replies that wait for nodes ---- */

#define HELD_CHECK_NS (50 * NS_PER_MS)

struct held_reply {
	struct list link; /* service.held */
	struct ask *ask;
	struct namespace_reply reply; /* owned */
	struct sessions_wait wait;
	uint64_t sessions_ended; /* of the group, when the reply was made */
};

void namespaces_forget(struct ask *a)
{
	if (!a->held)
		return;
	list_remove(&a->held->link);
	a->service->held_count--;
	(void)mem_free(a->held->reply.bytes);
	a->held = mem_free(a->held);
}

/* Answers the call if its reply is ready, or will never be. */
static bool release(struct held_reply *h)
{
	const struct node *replica = replica_of(h->ask);
	const struct shard_state *state = replica ? node_state(replica) : NULL;
	struct err err = {0};
	int r = state && state->sessions && state->sessions_ended == h->sessions_ended
			? sessions_release(state->sessions, &h->wait, &h->reply)
			: no_leader(h->ask, &err);

	if (r > 0)
		respond(h->ask, h->reply.bytes, h->reply.len);
	else if (r)
		ask_fail(h->ask, r, &err);
	return r != 0;
}

/* Takes the bytes of @reply. */
static int respond_when_ready(struct ask *a, struct namespace_reply reply, const struct sessions_wait *wait)
{
	const struct shard_state *state = node_state(replica_of(a));
	struct service *s = a->service;

	a->held = reply.bytes ? mem_alloc(sizeof *a->held) : NULL;
	if (!a->held) {
		(void)mem_free(reply.bytes);
		return -ENOMEM;
	}
	*a->held = (struct held_reply){
		.ask = a, .reply = reply, .wait = *wait, .sessions_ended = state->sessions_ended};
	list_push_back(&s->held, &a->held->link);
	s->held_count++;
	if (!release(a->held) && s->held_timer.at_ns == LOOP_NEVER)
		loop_timer_set(s->c.loop, &s->held_timer, loop_now_ns(s->c.loop) + HELD_CHECK_NS);
	return 0;
}

/* Tells all sessions the time, and ends those of groups that this master no longer leads. Returns the sum of their progress. */
static uint64_t advance_sessions(const struct service *s)
{
	uint64_t progress = 0;

	for (uint32_t number = 1; number <= DATA_GROUPS_MAX; number++) {
		const struct node *replica = shards_replica(s->c.shards, number);
		struct shard_state *state = replica ? node_state(replica) : NULL;
		if (state && state->sessions && node_status(replica).raft.role != RAFT_LEADER)
			shard_end_sessions(state);
		if (state && state->sessions)
			sessions_advance(state->sessions, loop_now_ns(s->c.loop));
		if (state)
			progress += (state->sessions_ended << 32) +
				    (state->sessions ? sessions_progress(state->sessions) : 0);
	}
	return progress;
}

static void release_all(struct service *s)
{
	list_for_each_safe (l, next, &s->held)
		(void)release(LIST_ENTRY(l, struct held_reply, link));
}

void namespaces_turn(struct service *s)
{
	uint64_t before = s->held_progress;

	s->held_progress = s->c.shards ? advance_sessions(s) : 0;
	if (s->held_progress != before)
		release_all(s);
}

void namespaces_on_timer(struct loop_timer *t)
{
	struct service *s = CONTAINER_OF(t, struct service, held_timer);

	s->held_progress = advance_sessions(s);
	release_all(s);
	if (s->held_count)
		loop_timer_set(s->c.loop, t, loop_now_ns(s->c.loop) + HELD_CHECK_NS);
}

/* ---- CallNamespace ---- */

static int answer_query(struct ask *a, struct err *err)
{
	const Larder__V1__DataGroupRequest *q = a->request;
	const struct shard_state *state = node_state(replica_of(a));
	struct namespace_reply reply = {0};
	struct sessions_wait wait;

	sessions_advance(state->sessions, clock_mono_ns());
	int r = sessions_query(state->sessions, shard_records(state), state->format, q->namespace_id,
			       time_of(a), (struct slice){q->request.data, q->request.len}, &reply, &wait);
	if (r && kv_error(kv_now(state->kv)))
		return say_unreadable(id_of(a), r, err);
	return r ? r : respond_when_ready(a, reply, &wait);
}

static bool asks_last_restore(const struct ask *a)
{
	const Larder__V1__DataGroupRequest *q = a->request;

	return !q->mutation && namespace_asks_last_restore((struct slice){q->request.data, q->request.len});
}

static void on_call_done(struct node_request *request, int status, const struct machine_answer *answer)
{
	struct ask *a = CONTAINER_OF(request, struct ask, r);
	struct err err = {0};
	int r = status ? explain(a, status, &err) : asks_last_restore(a) ? 0 : check_open(a, &err);
	const struct shard_state *state = r ? NULL : node_state(replica_of(a));

	/* The term has changed. The client repeats the call, and then gets the first reply. */
	if (state && !state->sessions)
		r = err_set(&err, -EAGAIN, "the data group's leader has changed; try again");
	else if (state && a->entry)
		r = respond_when_ready(
			a, (struct namespace_reply){mem_dup(answer->bytes, answer->len), answer->len},
			&state->wait);
	else if (state)
		r = answer_query(a, &err);
	if (r)
		ask_fail(a, r, &err);
}

static int start_call(struct ask *a, struct err *err)
{
	const Larder__V1__DataGroupRequest *q = a->request;

	if (q->request.len > NAMESPACE_REQUEST_MAX)
		return err_set(err, -EINVAL, "a namespace request has at most %u bytes",
			       NAMESPACE_REQUEST_MAX);
	/* After a long wait in the queue, its sender may have given up and sent it again. */
	if (clock_wall_ns() - a->came_ns > NS_PER_S && rpc_cancelled(a->call))
		return -ECANCELED;
	int r = redirect(a, err);
	if (r)
		return MIN(r, 0);
	struct shard_state *state = node_state(replica_of(a));
	if (!state->sessions && !(state->sessions = sessions_new(clock_mono_ns())))
		return -ENOMEM;
	a->r.done = on_call_done;
	if (!q->mutation) {
		node_read(replica_of(a), &a->r);
		return 0;
	}
	r = check_open(a, err);
	return r ? r : propose(a, SHARD_MUTATE, q->request);
}

const struct method call_namespace = {.start = start_call};

/* ---- SetAccounts ---- */

/* The operator may neither read nor change files. */
static int start_set_accounts(struct ask *a, struct err *err)
{
	const Larder__V1__DataGroupRequest *q = a->request;

	return namespace_is_about_accounts((struct slice){q->request.data, q->request.len})
		       ? start_call(a, err)
		       : err_set(err, -EINVAL, "SetAccounts takes only requests about accounts");
}

const struct method set_accounts = {.start = start_set_accounts};

/* ---- SealNamespace ---- */

static bool seals_only_unused(const struct ask *a)
{
	const Larder__V1__DataGroupRequest *q = a->request;

	return q->request.len == strlen(SEAL_UNUSED_REQUEST) &&
	       memcmp(q->request.data, SEAL_UNUSED_REQUEST, q->request.len) == 0;
}

static int check_sealed(const struct ask *a, struct err *err)
{
	const struct shard_state *state = node_state(replica_of(a));
	struct namespace_usage usage;
	char bytes[16];

	if (shard_phase_of(state, id_of(a)) == SHARD_SEALED)
		return 0;
	namespace_usage(kv_now(state->kv), id_of(a), &usage);
	if (kv_error(kv_now(state->kv)))
		return say_unreadable(id_of(a), kv_error(kv_now(state->kv)), err);
	if (seals_only_unused(a))
		return err_set(err, -ENOTEMPTY, "the dataset has held files");
	bytes_format(usage.pending_bytes, bytes);
	return err_set(err, -ENOTEMPTY, "%s (%s) %s not uploaded yet",
		       human_amount(usage.pending_changes, "change").text, bytes,
		       usage.pending_changes == 1 ? "is" : "are");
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
	return propose(a, seals_only_unused(a) ? SHARD_SEAL_UNUSED : SHARD_SEAL, (ProtobufCBinaryData){0});
}

const struct method seal_namespace = {.start = start_seal};
