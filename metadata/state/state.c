/*
 * One entry after the other. Its time comes first, then what fell due, then the memory of its client, then the command. All
 * of it is one transaction of the map; the facts beside the map are copied back when it is undone.
 */
#include <errno.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/mem.h"
#include "metadata/state/internal.h"

/* ---- the life of a state ---- */

int state_new(struct state **ret)
{
	CLEANUP(state_free) struct state *s = mem_calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	s->facts.format = 1;
	s->value = mem_alloc(STATE_VALUE_MAX);
	if (!s->value || kv_new(&s->kv) != 0)
		return -ENOMEM;
	*ret = TAKE(s);
	return 0;
}

struct state *state_free(struct state *s)
{
	if (s) {
		(void)kv_free(s->kv);
		(void)mem_free(s->value);
	}
	return mem_free(s);
}

/* ---- what fell due ---- */

static int attend(struct state *s, const struct key *of)
{
	struct record r;
	struct slice value;
	int rc = kv_get(kv_now(s->kv), key_slice(of), &value);

	CHECK(rc == 0);
	bool is_record = record_decode(key_slice(of), value, &r);
	CHECK(is_record);
	if (r.kind == RECORD_CLIENT)
		return client_due(s, &r);
	if (r.kind == RECORD_HEAD)
		return head_due(s, &r);
	if (r.kind == RECORD_TAG)
		return tag_due(s, &r);
	return r.kind == RECORD_PIN ? pin_due(s, &r) : schedule_due(s, &r);
}

static int attend_all(struct state *s)
{
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < STATE_DUE_MAX && s->quiet_ns <= s->facts.time_ns; i++) {
		struct key of;
		if (timer_first_of_all(kv_now(s->kv), &s->quiet_ns, &of) && s->quiet_ns <= s->facts.time_ns)
			rc = attend(s, &of);
	}
	return rc;
}

int64_t state_due_ns(const struct state *s)
{
	struct key of;
	uint64_t due_ns;

	return timer_first_of_all(kv_now(s->kv), &due_ns, &of) ? (int64_t)MIN(due_ns, INT64_MAX) : INT64_MAX;
}

/* ---- commands ---- */

static int do_format(struct state *s, const struct command *c, uint64_t *ret_value)
{
	*ret_value = s->facts.format;
	if (c->format <= s->facts.format)
		return -ERR_CONFLICT;
	*ret_value = s->facts.format = c->format;
	return 0;
}

static command_handler *handler_of(enum command_kind kind)
{
	switch (kind) {
	case COMMAND_TICK:
		return NULL;
	case COMMAND_FORMAT:
		return do_format;
	case COMMAND_CLIENT_OPEN:
		return do_client_open;
	case COMMAND_GROUP_ADD:
		return do_group_add;
	case COMMAND_WRITABLE_PUT:
	case COMMAND_DATASET_PUT:
		return do_dataset_put;
	case COMMAND_DATASET_DELETE:
		return do_dataset_delete;
	case COMMAND_VERSION_DROP:
		return do_version_drop;
	case COMMAND_PIN:
		return do_pin;
	case COMMAND_UNPIN:
		return do_unpin;
	case COMMAND_WRITABLE_MOVE:
		return do_writable_move;
	case COMMAND_TAG_PUT:
	case COMMAND_GUEST_TAG_PUT:
		return do_tag_put;
	case COMMAND_TAG_DELETE:
		return do_tag_delete;
	case COMMAND_LEASE_TAKE:
		return do_lease_take;
	case COMMAND_LEASE_RENEW:
		return do_lease_renew;
	case COMMAND_LEASE_DROP:
		return do_lease_drop;
	case COMMAND_BUILD_BEGIN:
		return do_build_begin;
	case COMMAND_BUILD_END:
		return do_build_end;
	case COMMAND_HEAD_MOVE:
	case COMMAND_HEAD_MOVE_NOTED:
	case COMMAND_HEAD_MOVE_AUTOMATIC:
		return do_head_move;
	case COMMAND_VERSION_NOTE:
		return do_version_note;
	case COMMAND_COLLECT:
		return do_collect;
	case COMMAND_MEMBER_JOIN:
		return do_member_join;
	case COMMAND_MEMBER_LOST:
		return do_member_lost;
	case COMMAND_MEMBER_REMOVE:
		return do_member_remove;
	case COMMAND_JOB_ADD:
		return do_job_add;
	case COMMAND_JOB_END:
		return do_job_end;
	case COMMAND_SCHEDULE_PUT:
		return do_schedule_put;
	case COMMAND_SCHEDULE_DELETE:
		return do_schedule_delete;
	case COMMAND_QUOTAS_PUT:
		return do_quotas_put;
	case COMMAND_GRANT_PUT:
		return do_grant_put;
	case COMMAND_GRANT_DELETE:
		return do_grant_delete;
	case COMMAND_REVOKE:
		return do_revoke;
	case COMMAND_READMIT:
		return do_readmit;
	}
	return NULL;
}

/* Carries the command out, or refuses it and leaves no trace. 0 with the answer, or -ENOMEM. */
static int carry_out(struct state *s, const struct command *c, struct answer *ret)
{
	command_handler *handler = handler_of(c->kind);
	uint64_t writes = s->writes, last_id = s->facts.last_id;

	*ret = (struct answer){0, 0};
	if (c->kind != COMMAND_FORMAT && c->format > s->facts.format)
		ret->code = -ERR_UNSUPPORTED;
	else if (command_adds(c->kind) && state_is_full(s))
		ret->code = -ENOSPC;
	else if (handler)
		ret->code = handler(s, c, &ret->value);
	if (ret->code == -ENOMEM)
		return -ENOMEM;
	CHECK(ret->code == 0 || (s->writes == writes && s->facts.last_id == last_id));
	return 0;
}

static int run(struct state *s, const struct command *c, struct answer *ret)
{
	s->facts.time_ns = MAX(s->facts.time_ns, (uint64_t)c->time_ns);
	int rc = attend_all(s);
	if (rc != 0 || (c->client && client_recall(s, c, ret)))
		return rc;
	rc = carry_out(s, c, ret);
	return rc == 0 && c->client ? client_remember(s, c, ret) : rc;
}

int state_admits(const struct state *s, const void *entry, size_t len)
{
	struct command c;
	int rc = command_decode(entry, len, &c);

	if (rc != 0)
		return rc;
	return c.kind == COMMAND_FORMAT || c.format <= s->facts.format ? 0 : -ERR_UNSUPPORTED;
}

int state_apply(struct state *s, uint64_t index, const void *entry, size_t len, struct state_answer *ret)
{
	struct facts before = s->facts;
	struct answer a = {0, 0};
	struct command c;

	CHECK(index > s->index);
	int rc = len ? command_decode(entry, len, &c) : 0;
	if (rc == -ERR_UNSUPPORTED)
		return rc;
	if (rc != 0)
		a.code = rc;
	else if (len)
		rc = run(s, &c, &a);
	if (rc != -ENOMEM)
		rc = kv_commit(s->kv);
	if (rc != 0) {
		kv_abort(s->kv);
		s->facts = before;
		s->quiet_ns = 0;
		return rc;
	}
	s->index = index;
	*ret = (struct state_answer){s->answer, len ? answer_encode(&a, s->answer) : 0};
	return 0;
}

/* ---- how things stand ---- */

static struct state_status status_of(const struct facts *f, const struct kv_view *map, uint64_t index)
{
	return (struct state_status){
		.index = index,
		.hash = facts_hash(f),
		.time_ns = (int64_t)f->time_ns,
		.format = f->format,
		.records = kv_count(map),
		.bytes = kv_bytes(map),
	};
}

struct state_status state_status(const struct state *s)
{
	return status_of(&s->facts, kv_now(s->kv), s->index);
}

uint64_t state_removed(const struct state *s)
{
	return s->removed;
}

struct state_status state_view_status(const struct state_view *v)
{
	return status_of(&v->facts, v->map, v->index);
}

int state_view_new(struct state *s, struct state_view **ret)
{
	CLEANUP(state_view_free) struct state_view *v = mem_calloc(1, sizeof *v);

	if (!v || kv_view_new(s->kv, &v->map) != 0)
		return -ENOMEM;
	v->facts = s->facts;
	v->index = s->index;
	*ret = TAKE(v);
	return 0;
}

struct state_view *state_view_free(struct state_view *v)
{
	if (v)
		(void)kv_view_free(v->map);
	return mem_free(v);
}

void state_check(const struct state *s)
{
	kv_check(kv_now(s->kv));
	CHECK(store_valid(kv_now(s->kv), &s->facts));
}
