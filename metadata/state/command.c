#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/dataset/tag.h"
#include "common/namespace/id.h"
#include "metadata/state/command.h"
#include "metadata/state/fields.h"
#include "metadata/state/internal.h"

#define HEAD_BYTES 12u /* format, kind, time; then the client and its number */
#define TIME_AT    4u

#define ANY                     UINT64_MAX
#define F(kind, name, min, max) FIELD_OF(struct command, kind, name, min, max)

/* ---- what stands in each; docs/formats/state.md has the same tables ---- */

#define DATASET(name)   F(TEXT, name, 3, STATE_DATASET_MAX)
#define NAMED(name)     F(TEXT, name, 1, STATE_NAME_MAX)
#define ID(name)        F(NUMBER, name, 1, ANY)
#define COUNT(name)     F(NUMBER, name, 0, ANY)
#define SPAN(name, min) F(NUMBER, name, min, STATE_SPAN_MAX_NS)
#define LEASE(name)     F(NUMBER, name, 1, STATE_LEASE_MAX_NS)
#define SPEC(name)      F(BYTES, name, 0, STATE_SPEC_MAX)

static const struct field client_open[] = {NAMED(client_open.name)};
static const struct field dataset_put[] = {
	DATASET(dataset_put.dataset),   COUNT(dataset_put.generation),
	COUNT(dataset_put.version),     F(NUMBER, dataset_put.keep_versions, 1, STATE_VERSIONS_MAX),
	SPAN(dataset_put.keep_ns, 0),   COUNT(dataset_put.quota_bytes),
	COUNT(dataset_put.floor_bytes), SPEC(dataset_put.spec),
};
static const struct field writable_put[] = {
	DATASET(dataset_put.dataset),
	COUNT(dataset_put.generation),
	F(NUMBER, dataset_put.keep_versions, 1, STATE_VERSIONS_MAX),
	COUNT(dataset_put.quota_bytes),
	COUNT(dataset_put.floor_bytes),
	SPEC(dataset_put.spec),
	F(NUMBER, dataset_put.random, DATA_GROUPS_MAX, ANY),
	COUNT(dataset_put.location),
};
static const struct field writable_move[] = {
	DATASET(dataset_put.dataset),
	COUNT(dataset_put.generation),
	F(NUMBER, dataset_put.keep_versions, 1, STATE_VERSIONS_MAX),
	COUNT(dataset_put.quota_bytes),
	COUNT(dataset_put.floor_bytes),
	SPEC(dataset_put.spec),
	COUNT(dataset_put.location),
	DATASET(dataset_put.from),
};
static const struct field group_add[] = {F(NUMBER, group_add.number, 1, DATA_GROUPS_MAX),
					 F(BYTES, group_add.founders, 8, STATE_FOUNDERS_MAX)};
static const struct field dataset[] = {DATASET(dataset.dataset)};
static const struct field version[] = {DATASET(version.dataset), ID(version.version)};
static const struct field pin[] = {DATASET(pin.dataset), ID(pin.version), NAMED(pin.holder),
				   SPAN(pin.ttl_ns, 0)};
static const struct field unpin[] = {DATASET(unpin.dataset), ID(unpin.version), NAMED(unpin.holder)};
static const struct field tag_put[] = {
	DATASET(tag_put.dataset),
	F(TEXT, tag_put.name, 1, TAG_NAME_MAX),
	COUNT(tag_put.version),
	COUNT(tag_put.config),
	F(NUMBER, tag_put.force, 0, 1),
	SPAN(tag_put.ttl_ns, 0),
	F(NUMBER, tag_put.limit, 0, TAGS_MAX),
};
static const struct field guest_tag_put[] = {
	DATASET(tag_put.dataset), F(TEXT, tag_put.name, 1, TAG_NAME_MAX),
	COUNT(tag_put.version),   COUNT(tag_put.config),
	SPAN(tag_put.ttl_ns, 1),  F(NUMBER, tag_put.limit, 1, TAGS_MAX),
	NAMED(tag_put.guest),
};
static const struct field tag[] = {DATASET(tag.dataset), F(TEXT, tag.name, 1, TAG_NAME_MAX)};
static const struct field lease_take[] = {DATASET(lease_take.dataset), NAMED(lease_take.holder),
					  LEASE(lease_take.ttl_ns)};
static const struct field lease_renew[] = {DATASET(lease_renew.dataset), ID(lease_renew.token),
					   LEASE(lease_renew.ttl_ns)};
static const struct field lease_drop[] = {DATASET(lease_drop.dataset), ID(lease_drop.token)};
static const struct field build_begin[] = {DATASET(build_begin.dataset), ID(build_begin.token),
					   COUNT(build_begin.base)};
static const struct field build_end[] = {DATASET(build_end.dataset), ID(build_end.build)};
static const struct field head_move[] = {DATASET(head_move.dataset), ID(head_move.build),
					 COUNT(head_move.expected), F(HASH, head_move.root, 0, 0),
					 COUNT(head_move.config)};
static const struct field head_move_noted[] = {DATASET(head_move.dataset), ID(head_move.build),
					       COUNT(head_move.expected),  F(HASH, head_move.root, 0, 0),
					       COUNT(head_move.config),    F(HASH, note, 0, 0)};
static const struct field version_note[] = {DATASET(version_note.dataset), ID(version_note.build),
					    ID(version_note.version), F(HASH, version_note.note, 0, 0)};
static const struct field member_join[] = {NAMED(member_join.name), COUNT(member_join.instance),
					   COUNT(member_join.capacity_bytes), SPEC(member_join.info)};
static const struct field member_lost[] = {NAMED(member_lost.name), ID(member_lost.incarnation)};
static const struct field member[] = {NAMED(member.name)};
static const struct field job_add[] = {DATASET(job_add.dataset), F(NUMBER, job_add.kind, JOB_LOAD, JOB_SYNC),
				       SPEC(job_add.spec)};
static const struct field job_end[] = {DATASET(job_end.dataset), ID(job_end.job),
				       F(NUMBER, job_end.phase, JOB_COMPLETE, JOB_CANCELLED),
				       F(BYTES, job_end.report, 0, STATE_REPORT_MAX)};
static const struct field schedule_put[] = {
	DATASET(schedule_put.dataset),
	NAMED(schedule_put.name),
	F(NUMBER, schedule_put.kind, JOB_LOAD, JOB_SYNC),
	SPAN(schedule_put.every_ns, STATE_EVERY_MIN_NS),
	F(NUMBER, schedule_put.first_ns, 0, STATE_TIME_MAX_NS),
	SPEC(schedule_put.spec),
};
static const struct field schedule[] = {DATASET(schedule.dataset), NAMED(schedule.name)};
static const struct field quotas_put[] = {COUNT(quotas_put.generation),
					  F(BYTES, quotas_put.quotas, 0, STATE_LIST_MAX),
					  F(BYTES, quotas_put.owners, 0, STATE_LIST_MAX)};
static const struct field grant_put[] = {NAMED(grant_put.namespace_), NAMED(grant_put.name),
					 COUNT(grant_put.generation), NAMED(grant_put.dataset),
					 F(LIST, grant_put.to, 0, STATE_LIST_MAX)};
static const struct field grant[] = {NAMED(grant.namespace_), NAMED(grant.name)};
static const struct field holder[] = {F(TEXT, revoke.holder, 1, LIST_TEXT_MAX)};

/* ---- the commands ---- */

struct row {
	enum command_kind kind;
	uint32_t format; /* that brought it */
	bool adds;
	struct layout layout;
};

#define ROW(id, format, adds, fields)           \
	{                                       \
		COMMAND_##id, (format), (adds), \
		{                               \
			fields, LENGTH(fields)  \
		}                               \
	}

static const struct row rows[] = {
	{COMMAND_TICK, 1, false, {NULL, 0}},
	{COMMAND_FORMAT, 1, false, {NULL, 0}},
	ROW(CLIENT_OPEN, 1, false, client_open), /* bounded by their count, and who deletes needs one */
	ROW(DATASET_PUT, 1, true, dataset_put),
	ROW(DATASET_DELETE, 1, false, dataset),
	ROW(VERSION_DROP, 1, false, version),
	ROW(PIN, 1, true, pin),
	ROW(UNPIN, 1, false, unpin),
	ROW(LEASE_TAKE, 1, false, lease_take),
	ROW(LEASE_RENEW, 1, false, lease_renew),
	ROW(LEASE_DROP, 1, false, lease_drop),
	ROW(BUILD_BEGIN, 1, false, build_begin),
	ROW(BUILD_END, 1, false, build_end),
	ROW(HEAD_MOVE, 1, true, head_move),
	ROW(HEAD_MOVE_NOTED, 1, true, head_move_noted),
	ROW(VERSION_NOTE, 1, true, version_note),
	{COMMAND_COLLECT, 1, false, {NULL, 0}},
	ROW(MEMBER_JOIN, 1, true, member_join),
	ROW(MEMBER_LOST, 1, false, member_lost),
	ROW(MEMBER_REMOVE, 1, false, member),
	ROW(JOB_ADD, 1, true, job_add),
	ROW(JOB_END, 1, false, job_end),
	ROW(SCHEDULE_PUT, 1, true, schedule_put),
	ROW(SCHEDULE_DELETE, 1, false, schedule),
	ROW(QUOTAS_PUT, 1, true, quotas_put),
	ROW(GRANT_PUT, 1, true, grant_put),
	ROW(GRANT_DELETE, 1, false, grant),
	ROW(REVOKE, 1, false, holder),
	ROW(READMIT, 1, false, holder),
	ROW(GROUP_ADD, 2, false, group_add),
	ROW(WRITABLE_PUT, 2, true, writable_put),
	ROW(TAG_PUT, 3, true, tag_put),
	ROW(TAG_DELETE, 3, false, tag),
	ROW(WRITABLE_MOVE, 4, false, writable_move),
	ROW(GUEST_TAG_PUT, 4, true, guest_tag_put),
	ROW(HEAD_MOVE_AUTOMATIC, 4, true, head_move_noted),
};

static const struct row *row_of(uint32_t kind)
{
	for (uint32_t i = 0; i < LENGTH(rows); i++)
		if ((uint32_t)rows[i].kind == kind)
			return &rows[i];
	return NULL;
}

bool command_adds(enum command_kind kind)
{
	const struct row *row = row_of(kind);

	return row && row->adds;
}

/* ---- entries ---- */

int command_encode(const struct command *c, uint8_t *out, size_t room, size_t *ret_len)
{
	const struct row *row = row_of(c->kind);
	uint8_t varints[2 * VARINT_MAX];

	if (!row || !fields_valid(&row->layout, c) || c->time_ns < 0 || c->time_ns > STATE_TIME_MAX_NS ||
	    (row->kind == COMMAND_FORMAT && (c->format == 0 || c->format > STATE_FORMAT)))
		return -EINVAL;
	size_t n = put_varint(varints, c->client);
	n += put_varint(varints + n, c->number);
	size_t len = HEAD_BYTES + n + fields_size(&row->layout, c);
	if (len > MIN(room, STATE_ENTRY_MAX))
		return -EFBIG;
	put_le16(out, (uint16_t)(c->kind == COMMAND_FORMAT ? c->format : row->format));
	put_le16(out + 2, (uint16_t)c->kind);
	put_le64(out + TIME_AT, (uint64_t)c->time_ns);
	memcpy(out + HEAD_BYTES, varints, n);
	(void)fields_encode(&row->layout, c, out + HEAD_BYTES + n);
	*ret_len = len;
	return 0;
}

int command_decode(const void *bytes, size_t len, struct command *ret)
{
	struct reader r = reader_over(bytes, len);
	struct command c;

	memset(&c, 0, sizeof c); /* an initializer need not clear the whole union */
	c.format = read_le16(&r);
	if (!r.bad && c.format > STATE_FORMAT)
		return -ERR_UNSUPPORTED; /* whatever follows */
	const struct row *row = row_of(read_le16(&r));
	uint64_t time = read_le64(&r);
	c.client = read_varint(&r);
	c.number = read_varint(&r);
	if (r.bad || len > STATE_ENTRY_MAX || !row || time > STATE_TIME_MAX_NS || c.format == 0 ||
	    (row->kind != COMMAND_FORMAT && c.format != row->format))
		return -EINVAL;
	c.kind = row->kind;
	c.time_ns = (int64_t)time;
	if (!fields_decode(&row->layout, &r, &c) || reader_left(&r) > 0)
		return -EINVAL;
	*ret = c;
	return 0;
}

void state_stamp(void *entry, size_t len, int64_t now_ns)
{
	if (len >= HEAD_BYTES)
		put_le64((uint8_t *)entry + TIME_AT, (uint64_t)MIN(MAX(now_ns, 0), STATE_TIME_MAX_NS));
}

size_t state_tick(int64_t now_ns, uint8_t out[STATE_TICK_MAX])
{
	size_t len = 0;
	int rc = command_encode(&(struct command){.kind = COMMAND_TICK}, out, STATE_TICK_MAX, &len);

	CHECK(rc == 0);
	state_stamp(out, len, now_ns);
	return len;
}

/* ---- rows of quotas ---- */

static const struct field quota_fields[] = {
	FIELD_OF(struct quota_row, TEXT, name, 1, STATE_NAME_MAX),
	FIELD_OF(struct quota_row, NUMBER, floor_bytes, 0, ANY),
	FIELD_OF(struct quota_row, NUMBER, limit_bytes, 0, ANY),
};
static const struct field owner_fields[] = {
	FIELD_OF(struct owner_row, TEXT, namespace_, 1, STATE_NAME_MAX),
	FIELD_OF(struct owner_row, TEXT, quota, 1, STATE_NAME_MAX),
};
const struct layout quota_row_layout = {quota_fields, LENGTH(quota_fields)};
const struct layout owner_row_layout = {owner_fields, LENGTH(owner_fields)};

size_t quota_row_add(const struct quota_row *q, uint8_t *rows_, size_t len)
{
	return len + fields_encode(&quota_row_layout, q, rows_ + len);
}

size_t owner_row_add(const struct owner_row *o, uint8_t *rows_, size_t len)
{
	return len + fields_encode(&owner_row_layout, o, rows_ + len);
}

/* ---- answers ---- */

size_t answer_encode(const struct answer *a, uint8_t out[STATE_ANSWER_MAX])
{
	CHECK(a->code <= 0);
	size_t n = put_varint(out, (uint64_t)-a->code);

	return n + put_varint(out + n, a->value);
}

int answer_decode(const void *bytes, size_t len, struct answer *ret)
{
	struct reader r = reader_over(bytes, len);
	uint64_t code = read_varint(&r), value = read_varint(&r);

	if (r.bad || reader_left(&r) > 0 || code > INT32_MAX)
		return -EINVAL;
	*ret = (struct answer){-(int)code, value};
	return 0;
}
