/* Calls that change the state: what they are answered, and why they are refused. What they ask for: draft.c. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/dataset/limits.h"
#include "metadata/master/internal.h"
#include "metadata/state/fields.h"
#include "metadata/master/version_gate.h"

#define SKEW_MAX_NS (300 * NS_PER_S)

/* ---- sessions ---- */

static void session_opened(struct ask *a, uint64_t value)
{
	Larder__V1__OpenSessionReply reply = LARDER__V1__OPEN_SESSION_REPLY__INIT;

	reply.session = value;
	ask_reply(a, &reply.base);
}

const struct method open_session = {.draft = draft_open_session, .done = session_opened};

/* ---- datasets ---- */

static void dataset_was_put(struct ask *a, uint64_t value)
{
	Larder__V1__PutDatasetReply reply = LARDER__V1__PUT_DATASET_REPLY__INIT;

	reply.dataset = value;
	ask_reply(a, &reply.base);
}

/* Each new dataset takes an id, so they are counted again only when the ids given since could have reached the limit. */
static bool has_room_for_dataset(struct service *s, const struct state_view *v)
{
	struct record r = {.kind = RECORD_DATASET};
	uint64_t next_id = query_next_id(v);

	if (s->counted_at_id && next_id >= s->counted_at_id && next_id - s->counted_at_id < s->dataset_room)
		return true;
	s->counted_at_id = next_id;
	s->dataset_room = DATASETS_MAX;
	for (bool first = true; s->dataset_room && query_next(v, RECORD_ALL, first, &r); first = false)
		s->dataset_room--;
	return s->dataset_room != 0;
}

static uint64_t span_of(const Larder__V1__Dataset *spec)
{
	return spec->cache && spec->cache->span_bytes ? spec->cache->span_bytes : DATASET_STRIPE_BYTES;
}

/* Another span would move almost every cached stripe. After -ERR_CONFLICT, an operator of files would delete the Dataset. */
static int check_span(const struct record *known, const Larder__V1__Dataset *wanted, struct err *err)
{
	Larder__V1__Dataset *spec =
		larder__v1__dataset__unpack(NULL, known->dataset.spec.len, known->dataset.spec.p);

	if (!spec)
		return err_set(err, -ENOMEM, "out of memory");
	bool is_allowed = span_of(spec) == span_of(wanted) || strcmp(spec->uid, wanted->uid) != 0;

	larder__v1__dataset__free_unpacked(spec, NULL);
	return is_allowed
		       ? 0
		       : err_set(err, -EINVAL,
				 "spec.cache.span cannot be added, removed or changed; create another Dataset");
}

static int admit_dataset(const struct ask *a, struct err *err)
{
	const Larder__V1__PutDatasetRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	char name[DATASET_FULL_MAX];

	if (state_view_new(node_state(a->service->c.node), &v) != 0)
		return err_set(err, -ENOMEM, "out of memory");
	(void)snprintf(name, sizeof name, "%s/%s", q->dataset->namespace_, q->dataset->name);
	struct record known = {.kind = RECORD_DATASET, .name = slice_of(name)};
	bool exists = query_get(v, &known);

	if (!exists && !has_room_for_dataset(a->service, v))
		return err_set(err, -EDQUOT, "the cluster has %u Datasets, which is its limit; delete one",
			       DATASETS_MAX);
	int r = exists ? check_span(&known, q->dataset, err) : 0;
	return r ? r : writable_admit_put(a, err);
}

const struct method put_dataset = {
	.draft = draft_put_dataset,
	.admits = admit_dataset,
	.done = dataset_was_put,
	.refusals = REFUSALS(
		{-ESTALE, "a newer spec exists: generation", true},
		{-ERR_CONFLICT,
		 "spec.write cannot be added or removed, and a writable Dataset cannot change its bucket or prefix "
		 "while it is mounted or once it has held a file; create another Dataset",
		 false}),
};

const struct method delete_dataset = {
	.draft = draft_delete_dataset,
	.admits = writable_admit_delete,
	.refusals = REFUSALS(NO_DATASET, {-EBUSY, "one of its versions is pinned", false}),
};

/* ---- quotas ---- */

const struct method put_quotas = {
	.draft = draft_put_quotas,
	.refusals = REFUSALS({-ESTALE, "newer quotas exist: generation", true}),
};

/* ---- leases and builds ---- */

#define LEASE_LOST {-ERR_LEASE_LOST, "the lease has expired, or another node holds it", false}

static void lease_taken(struct ask *a, uint64_t value)
{
	Larder__V1__TakeLeaseReply reply = LARDER__V1__TAKE_LEASE_REPLY__INIT;

	reply.token = value;
	ask_reply(a, &reply.base);
}

const struct method take_lease = {
	.draft = draft_take_lease,
	.done = lease_taken,
	.refusals =
		REFUSALS(NO_DATASET,
			 {-EBUSY, "another node holds the lease; its expiry in Unix nanoseconds is", true}),
};

const struct method renew_lease = {.draft = draft_renew_lease, .refusals = REFUSALS(LEASE_LOST)};

const struct method drop_lease = {.draft = draft_drop_lease, .refusals = REFUSALS(LEASE_LOST)};

static void build_began(struct ask *a, uint64_t value)
{
	Larder__V1__BeginBuildReply reply = LARDER__V1__BEGIN_BUILD_REPLY__INIT;

	reply.build = value;
	ask_reply(a, &reply.base);
}

const struct method begin_build = {
	.draft = draft_begin_build,
	.done = build_began,
	.refusals = REFUSALS(LEASE_LOST, {-ENOENT, "the base version is not retained", false}),
};

const struct method end_build = {
	.draft = draft_end_build,
	.refusals = REFUSALS({-ERR_LEASE_LOST, "the build has ended already", false}),
};

static void head_moved(struct ask *a, uint64_t value)
{
	Larder__V1__MoveHeadReply reply = LARDER__V1__MOVE_HEAD_REPLY__INIT;

	reply.version = value;
	ask_reply(a, &reply.base);
}

const struct method move_head = {
	.draft = draft_move_head,
	.admits = version_gate_head,
	.done = head_moved,
	.names_chunks = true,
	.refusals = REFUSALS(
		NO_DATASET, {-ERR_LEASE_LOST, "the build has ended, or its lease has expired", false},
		{-ERR_CONFLICT, "another node committed a version first: the latest version is", true}),
};

/* ---- versions ---- */

const struct method note_version = {
	.draft = draft_note_version,
	.names_chunks = true,
	.refusals = REFUSALS({-ENOENT, "that version is not retained", false},
			     {-ERR_LEASE_LOST, "the build has ended, or its lease has expired", false}),
};

static void version_pinned(struct ask *a, uint64_t value)
{
	Larder__V1__PinVersionReply reply = LARDER__V1__PIN_VERSION_REPLY__INIT;

	reply.dataset = value;
	ask_reply(a, &reply.base);
}

const struct method pin_version = {
	.draft = draft_pin_version,
	.done = version_pinned,
	.refusals = REFUSALS({-ENOENT, "that version is not retained", false}),
};

const struct method unpin_version = {
	.draft = draft_unpin_version,
	.refusals = REFUSALS({-ENOENT, "the caller has not pinned that version", false}),
};

const struct method drop_version = {
	.draft = draft_drop_version,
	.refusals = REFUSALS({-ENOENT, "that version is not retained", false},
			     {-EBUSY, "that version is the latest, or is in use", false}),
};

/* ---- nodes ---- */

static void registered(struct ask *a, uint64_t value)
{
	const Larder__V1__RegisterRequest *q = a->request;
	Larder__V1__RegisterReply reply = LARDER__V1__REGISTER_REPLY__INIT;
	int64_t off_ns = q->clock_ns - a->came_ns;
	char warning[160] = "";

	if (off_ns > SKEW_MAX_NS || off_ns < -SKEW_MAX_NS)
		(void)snprintf(
			warning, sizeof warning,
			"the clock of this node is %lld s %s that of the masters; the limit is five minutes",
			(long long)((off_ns < 0 ? -off_ns : off_ns) / NS_PER_S),
			off_ns < 0 ? "behind" : "ahead of");
	reply.incarnation = value;
	reply.clock_off_ns = off_ns;
	reply.warning = warning;
	reply.heartbeat_ns = HEARTBEAT_NS;
	node_registered(a->service, slice_of(rpc_peer(a->call)->name), value);
	ask_reply(a, &reply.base);
}

const struct method register_node = {
	.draft = draft_register,
	.admits = version_gate_node,
	.done = registered,
	.refusals = REFUSALS(
		{-EEXIST,
		 "another process is registered as this node until it exits or misses heartbeats for 20 s; its incarnation is",
		 true}),
};

static void left(struct ask *a, UNUSED uint64_t value)
{
	const Larder__V1__LeaveRequest *q = a->request;
	Larder__V1__Empty reply = LARDER__V1__EMPTY__INIT;

	node_left(a->service, slice_of(rpc_peer(a->call)->name), q->incarnation);
	ask_reply(a, &reply.base);
}

const struct method leave = {
	.draft = draft_leave,
	.done = left,
	.refusals = REFUSALS({-ESTALE, "this node has another incarnation now", false}),
};

const struct method remove_node = {
	.draft = draft_remove_node,
	.admits = writable_admit_removal,
	.refusals = REFUSALS({-ENOENT, "there is no such node", false},
			     {-EBUSY, "the node is still alive", false}),
};
