/*
 * Leases, builds and heads: one builder at a time, and no head that names a chunk which was taken for garbage.
 *
 * A lease that ran out has ended at that very time, whether or not anybody noticed: head_settle() runs first wherever
 * the time may have come, for every entry attends to what fell due, and what it did not get to is looked at here.
 */
#include <errno.h>
#include <string.h>

#include "metadata/raft/mutant.h"
#include "metadata/state/internal.h"

/* Whether a lease runs, that of @token if one is given. */
static bool lease_runs(const struct state *s, const struct record *head, uint64_t token)
{
	return head->head.token && (!token || head->head.token == token) &&
	       head->head.lease_end_ns > MUTANT_TIME(MUTANT(LOCAL_CLOCK), s->facts.time_ns);
}

int do_lease_take(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head;

	if (!head_get(s, c->lease_take.dataset, &head))
		return -ENOENT;
	if (lease_runs(s, &head, 0)) {
		*ret_value = head.head.lease_end_ns;
		return -EBUSY;
	}
	head.head.token = *ret_value = state_id(s);
	head.head.lease_end_ns = s->facts.time_ns + c->lease_take.ttl_ns;
	head.head.build = 0;
	head.head.holder = c->lease_take.holder;
	return head_settle(s, &head);
}

int do_lease_renew(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head;

	(void)ret_value;
	if (!head_get(s, c->lease_renew.dataset, &head) || !lease_runs(s, &head, c->lease_renew.token))
		return -ERR_LEASE_LOST;
	head.head.lease_end_ns = s->facts.time_ns + c->lease_renew.ttl_ns;
	return head_settle(s, &head);
}

int do_lease_drop(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head;

	(void)ret_value;
	if (!head_get(s, c->lease_drop.dataset, &head) || !lease_runs(s, &head, c->lease_drop.token))
		return -ERR_LEASE_LOST;
	head.head.token = 0;
	return head_settle(s, &head);
}

int do_build_begin(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head, base = {.kind = RECORD_VERSION,
				    .name = c->build_begin.dataset,
				    .number = c->build_begin.base};

	if (!head_get(s, c->build_begin.dataset, &head) || !lease_runs(s, &head, c->build_begin.token))
		return -ERR_LEASE_LOST;
	if (base.number && !store_get(kv_now(s->kv), &base))
		return -ENOENT;
	head.head.build = *ret_value = state_id(s);
	head.head.base = base.number;
	return head_settle(s, &head);
}

int do_build_end(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head;

	(void)ret_value;
	if (!head_get(s, c->build_end.dataset, &head) ||
	    !build_runs(&head, c->build_end.build, s->facts.time_ns))
		return -ERR_LEASE_LOST;
	head.head.build = 0;
	return head_settle(s, &head);
}

/* The version that was the newest begins to age. */
static int replace(struct state *s, const struct record *head)
{
	struct record old = {.kind = RECORD_VERSION, .name = head->name, .number = head->head.version};

	if (!store_get(kv_now(s->kv), &old))
		return 0;
	old.version.replaced_ns = s->facts.time_ns;
	return store_put(s, &old);
}

static int set_note(struct state *s, const struct record *version, const struct hash256 *chunk)
{
	const struct record note = {
		.kind = RECORD_NOTE, .name = version->name, .number = version->number, .note = {*chunk}};

	return hash256_is_zero(chunk) ? store_delete(s, &note) : store_put(s, &note);
}

int do_head_move(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head, v = {.kind = RECORD_VERSION, .name = c->head_move.dataset};

	if (!head_get(s, c->head_move.dataset, &head))
		return -ENOENT;
	if (!build_runs(&head, c->head_move.build, s->facts.time_ns))
		return -ERR_LEASE_LOST;
	if (head.head.version != c->head_move.expected) {
		*ret_value = head.head.version;
		return -ERR_CONFLICT;
	}
	v.number = *ret_value = head.head.version + 1;
	v.version.root = c->head_move.root;
	v.version.config = c->head_move.config;
	v.version.committed_ns = s->facts.time_ns;
	int rc = replace(s, &head);
	if (rc == 0)
		rc = store_put(s, &v);
	if (rc == 0 && c->kind != COMMAND_HEAD_MOVE)
		rc = set_note(s, &v, &c->note);
	if (rc == 0 && c->kind == COMMAND_HEAD_MOVE_AUTOMATIC)
		rc = store_put(s, &(struct record){.kind = RECORD_AUTOMATIC,
						   .name = v.name,
						   .number = v.number,
						   .automatic = {c->head_move.build}});
	head.head.version = v.number;
	head.head.kept++;
	head.head.build = 0;
	return rc == 0 ? head_settle(s, &head) : rc;
}

int do_version_note(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record head, v = {.kind = RECORD_VERSION,
				 .name = c->version_note.dataset,
				 .number = c->version_note.version};

	(void)ret_value;
	if (!head_get(s, c->version_note.dataset, &head) ||
	    !build_runs(&head, c->version_note.build, s->facts.time_ns))
		return -ERR_LEASE_LOST;
	return store_get(kv_now(s->kv), &v) ? set_note(s, &v, &c->version_note.note) : -ENOENT;
}

/* ---- garbage ---- */

/* A build has a lease and so its head a timer: those are few where datasets are many. */
uint64_t build_horizon(const struct kv_view *v, const struct facts *f)
{
	uint64_t horizon = f->last_id + 1, due_ns;
	struct key prefix, of;
	struct record head;
	struct slice value;

	timer_prefix(RECORD_HEAD, &prefix);
	struct kv_record at = {.key = key_slice(&prefix)};
	while (kv_next(v, at.key, true, &at) == 0 && at.key.len > prefix.len &&
	       memcmp(at.key.p, prefix.bytes, prefix.len) == 0) {
		bool is_there = timer_decode(at.key, &due_ns, &of) &&
				kv_get(v, key_slice(&of), &value) == 0 &&
				record_decode(key_slice(&of), value, &head);
		CHECK(is_there);
		if (head.head.build && build_runs(&head, head.head.build, f->time_ns))
			horizon = MIN(horizon, head.head.build);
	}
	return horizon;
}

int do_collect(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct record r = {.kind = RECORD_COLLECTION};

	(void)c;
	uint64_t count = store_get(kv_now(s->kv), &r) ? r.collection.count : 0;
	r.collection.count = count % STATE_ID_MAX + 1;
	r.collection.horizon = *ret_value = build_horizon(kv_now(s->kv), &s->facts);
	return store_put(s, &r);
}
