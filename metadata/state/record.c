#include <string.h>

#include "common/base/bytes.h"
#include "metadata/state/command.h"
#include "metadata/state/fields.h"
#include "metadata/state/internal.h"
#include "metadata/state/record.h"

#define ANY                     UINT64_MAX
#define F(kind, name, min, max) FIELD_OF(struct record, kind, name, min, max)

/* ---- values ---- */

static const struct field dataset[] = {
	F(NUMBER, dataset.id, 1, ANY),
	F(NUMBER, dataset.generation, 0, ANY),
	F(NUMBER, dataset.version, 0, ANY),
	F(NUMBER, dataset.keep_versions, 1, STATE_VERSIONS_MAX),
	F(NUMBER, dataset.keep_ns, 0, STATE_SPAN_MAX_NS),
	F(NUMBER, dataset.quota_bytes, 0, ANY),
	F(NUMBER, dataset.floor_bytes, 0, ANY),
	F(BYTES, dataset.spec, 0, STATE_SPEC_MAX),
};
static const struct field head[] = {
	F(NUMBER, head.due_ns, 0, ANY),       F(NUMBER, head.version, 0, STATE_ID_MAX),
	F(NUMBER, head.kept, 0, ANY),         F(NUMBER, head.token, 0, ANY),
	F(NUMBER, head.lease_end_ns, 0, ANY), F(NUMBER, head.build, 0, ANY),
	F(NUMBER, head.base, 0, ANY),         F(TEXT, head.holder, 0, STATE_NAME_MAX),
};
static const struct field version[] = {
	F(HASH, version.root, 0, 0),
	F(NUMBER, version.config, 0, ANY),
	F(NUMBER, version.committed_ns, 0, ANY),
	F(NUMBER, version.replaced_ns, 0, ANY),
};
static const struct field pin[] = {F(NUMBER, pin.end_ns, 0, ANY)};
static const struct field tag[] = {F(NUMBER, tag.end_ns, 0, ANY), F(NUMBER, tag.created_ns, 0, ANY)};
static const struct field tag_guest[] = {F(TEXT, tag_guest.namespace_, 1, STATE_NAME_MAX)};
static const struct field automatic[] = {F(NUMBER, automatic.build, 0, ANY)};
static const struct field note[] = {F(HASH, note.chunk, 0, 0)};
static const struct field collection[] = {F(NUMBER, collection.count, 1, ANY),
					  F(NUMBER, collection.horizon, 1, ANY)};
static const struct field job[] = {
	F(NUMBER, job.kind, JOB_LOAD, JOB_SYNC), F(NUMBER, job.phase, JOB_RUNS, JOB_CANCELLED),
	F(NUMBER, job.began_ns, 0, ANY),         F(NUMBER, job.ended_ns, 0, ANY),
	F(BYTES, job.spec, 0, STATE_SPEC_MAX),   F(BYTES, job.report, 0, STATE_REPORT_MAX),
};
static const struct field schedule[] = {
	F(NUMBER, schedule.next_ns, 1, ANY),
	F(NUMBER, schedule.every_ns, STATE_EVERY_MIN_NS, STATE_SPAN_MAX_NS),
	F(NUMBER, schedule.kind, JOB_LOAD, JOB_SYNC),
	F(NUMBER, schedule.job, 0, ANY),
	F(BYTES, schedule.spec, 0, STATE_SPEC_MAX),
};
static const struct field member[] = {
	F(NUMBER, member.id, 1, ANY),
	F(NUMBER, member.instance, 0, ANY),
	F(NUMBER, member.incarnation, 1, ANY),
	F(NUMBER, member.live, 0, 1),
	F(NUMBER, member.capacity_bytes, 0, ANY),
	F(BYTES, member.info, 0, STATE_SPEC_MAX),
};
static const struct field quotas[] = {F(NUMBER, quotas.generation, 0, ANY)};
static const struct field quota[] = {F(NUMBER, quota.floor_bytes, 0, ANY),
				     F(NUMBER, quota.limit_bytes, 0, ANY)};
static const struct field owner[] = {F(TEXT, owner.quota, 1, STATE_NAME_MAX)};
static const struct field grant[] = {F(NUMBER, grant.generation, 0, ANY),
				     F(TEXT, grant.dataset, 1, STATE_NAME_MAX),
				     F(LIST, grant.to, 0, STATE_LIST_MAX)};
static const struct field revoked[] = {F(NUMBER, revoked.generation, 1, ANY),
				       F(LIST, revoked.holders, 0, STATE_LIST_MAX)};
static const struct field writable[] = {F(NUMBER, writable.namespace_id, 1, ANY),
					F(NUMBER, writable.location, 0, ANY)};
static const struct field group[] = {F(BYTES, group.founders, 8, STATE_FOUNDERS_MAX)};
static const struct field client[] = {F(NUMBER, client.end_ns, 1, ANY), F(NUMBER, client.number, 0, ANY),
				      F(TEXT, client.name, 1, STATE_NAME_MAX),
				      F(BYTES, client.answer, 0, STATE_ANSWER_MAX)};

/* ---- kinds ---- */

struct shape {
	enum record_kind kind;
	uint32_t name_max; /* 0: its key has no name */
	bool has_number, has_second;
	bool has_timer; /* the first field of its value is a time */
	struct layout layout;
};

#define SHAPE(id, name, number, second, timer, fields) \
	[RECORD_##id - 'A'] = {RECORD_##id, (name), (number), (second), (timer), {fields, LENGTH(fields)}}

/* By the letter of the kind. */
static const struct shape shapes[] = {
	SHAPE(DATASET, STATE_DATASET_MAX, 0, 0, 0, dataset),
	SHAPE(HEAD, STATE_DATASET_MAX, 0, 0, 1, head),
	SHAPE(VERSION, STATE_DATASET_MAX, 1, 0, 0, version),
	SHAPE(PIN, STATE_DATASET_MAX, 1, 1, 1, pin),
	SHAPE(TAG, STATE_DATASET_MAX, 1, 1, 1, tag),
	SHAPE(TAG_GUEST, STATE_DATASET_MAX, 1, 1, 0, tag_guest),
	SHAPE(NOTE, STATE_DATASET_MAX, 1, 0, 0, note),
	SHAPE(AUTOMATIC, STATE_DATASET_MAX, 1, 0, 0, automatic),
	SHAPE(COLLECTION, 0, 0, 0, 0, collection),
	SHAPE(JOB, STATE_DATASET_MAX, 1, 0, 0, job),
	SHAPE(SCHEDULE, STATE_DATASET_MAX, 0, 1, 1, schedule),
	SHAPE(MEMBER, STATE_NAME_MAX, 0, 0, 0, member),
	SHAPE(QUOTAS, 0, 0, 0, 0, quotas),
	SHAPE(QUOTA, STATE_NAME_MAX, 0, 0, 0, quota),
	SHAPE(OWNER, STATE_NAME_MAX, 0, 0, 0, owner),
	SHAPE(GRANT, STATE_NAME_MAX, 0, 1, 0, grant),
	SHAPE(REVOKED, 0, 0, 0, 0, revoked),
	SHAPE(WRITABLE, STATE_DATASET_MAX, 0, 0, 0, writable),
	SHAPE(GROUP, 0, 1, 0, 0, group),
	SHAPE(CLIENT, 0, 1, 0, 1, client),
};

static const struct shape *shape_of(int kind)
{
	size_t i = (size_t)(kind - 'A');

	return i < LENGTH(shapes) && shapes[i].layout.fields ? &shapes[i] : NULL;
}

static const struct shape *shape_known(enum record_kind kind)
{
	const struct shape *s = shape_of((int)kind);

	CHECK(s != NULL);
	return s;
}

/* ---- keys: kind, name and NUL, big-endian number, second name ---- */

static inline void add(struct key *k, const void *bytes, size_t len)
{
	CHECK(k->len + len <= sizeof k->bytes);
	memcpy(k->bytes + k->len, bytes, len);
	k->len += (uint32_t)len;
}

static void add_number(struct key *k, uint64_t v)
{
	uint8_t bytes[8];

	put_le64(bytes, __builtin_bswap64(v));
	add(k, bytes, sizeof bytes);
}

static uint64_t read_number(struct reader *r)
{
	const uint8_t *p = read_bytes(r, 8);

	return p ? __builtin_bswap64(get_le64(p)) : 0;
}

void record_prefix(const struct record *r, enum record_depth depth, struct key *ret)
{
	const struct shape *s = shape_known(r->kind);

	ret->bytes[0] = (uint8_t)r->kind;
	ret->len = 1;
	if (s->name_max && depth >= RECORD_NAME) {
		add(ret, r->name.p, r->name.len);
		add(ret, "", 1);
	}
	if (s->has_number && depth >= RECORD_NUMBER)
		add_number(ret, r->number);
}

void record_key(const struct record *r, struct key *ret)
{
	record_prefix(r, RECORD_NUMBER, ret);
	if (shape_known(r->kind)->has_second)
		add(ret, r->second.p, r->second.len);
}

static bool key_decode(const struct shape *s, struct slice key, struct record *ret)
{
	struct reader r = reader_over((const uint8_t *)key.p + 1, key.len - 1);

	if (s->name_max) {
		const uint8_t *end = memchr(r.p, 0, reader_left(&r));
		if (!end || end == r.p || end - r.p > (ptrdiff_t)s->name_max)
			return false;
		ret->name = (struct slice){r.p, (size_t)(end - r.p)};
		r.p = end + 1;
	}
	if (s->has_number)
		ret->number = read_number(&r);
	if (s->has_second) {
		ret->second = (struct slice){r.p, reader_left(&r)};
		if (r.bad || !ret->second.len || ret->second.len > STATE_NAME_MAX ||
		    memchr(r.p, 0, ret->second.len))
			return false;
		r.p = r.end;
	}
	return !r.bad && r.p == r.end;
}

/* ---- records ---- */

size_t record_size(const struct record *r)
{
	return fields_size(&shape_known(r->kind)->layout, r);
}

size_t record_encode(const struct record *r, uint8_t *out)
{
	return fields_encode(&shape_known(r->kind)->layout, r, out);
}

bool record_decode(struct slice key, struct slice value, struct record *ret)
{
	const struct shape *s = key.len ? shape_of(*(const uint8_t *)key.p) : NULL;
	struct reader r = reader_over(value.p, value.len);
	struct record record = {0};

	if (!s || !key_decode(s, key, &record))
		return false;
	record.kind = s->kind;
	if (!fields_decode(&s->layout, &r, &record) || reader_left(&r) > 0)
		return false;
	*ret = record;
	return true;
}

/* ---- timers ---- */

uint64_t record_due_ns(struct slice key, struct slice value)
{
	const struct shape *s = shape_of(*(const uint8_t *)key.p);
	struct reader r = reader_over(value.p, value.len);

	return s && s->has_timer ? read_varint(&r) : 0;
}

void timer_prefix(enum record_kind kind, struct key *ret)
{
	ret->bytes[0] = RECORD_TIMER;
	ret->bytes[1] = (uint8_t)kind;
	ret->len = 2;
}

void timer_key(struct slice key, uint64_t due_ns, struct key *ret)
{
	timer_prefix(*(const uint8_t *)key.p, ret);
	add_number(ret, due_ns);
	add(ret, (const uint8_t *)key.p + 1, key.len - 1);
}

bool timer_decode(struct slice key, uint64_t *ret_due_ns, struct key *ret_of)
{
	struct reader r = reader_over(key.p, key.len);

	if (read_u8(&r) != RECORD_TIMER)
		return false;
	ret_of->bytes[0] = read_u8(&r);
	ret_of->len = 1;
	*ret_due_ns = read_number(&r);
	if (r.bad || key.len > sizeof ret_of->bytes)
		return false;
	add(ret_of, r.p, reader_left(&r));
	return true;
}
