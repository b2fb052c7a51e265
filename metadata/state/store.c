/* Records into the map and out of it. The hash and the timers follow every put and delete, so that no command can forget them. */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "metadata/state/fields.h"
#include "metadata/state/internal.h"

/* ---- the hash ---- */

/* Known to all: it tells accidents and bugs, not enemies. */
static const uint8_t hash_key[] = "larder state 1..";

static uint64_t hash_with(uint64_t of_key, struct slice value)
{
	uint8_t bytes[16];

	put_le64(bytes, of_key);
	put_le64(bytes + 8, siphash24(hash_key, value.p, value.len));
	return siphash24(hash_key, bytes, sizeof bytes);
}

uint64_t store_hash(struct slice key, struct slice value)
{
	return hash_with(siphash24(hash_key, key.p, key.len), value);
}

uint64_t facts_hash(const struct facts *f)
{
	uint8_t bytes[40];

	put_le64(bytes, f->last_id);
	put_le64(bytes + 8, f->time_ns);
	put_le64(bytes + 16, f->format);
	put_le64(bytes + 24, f->clients);
	put_le64(bytes + 32, f->sum);
	return siphash24(hash_key, bytes, sizeof bytes);
}

/* ---- writing ---- */

static int timer_move(struct state *s, struct slice key, uint64_t old_ns, uint64_t new_ns)
{
	if (old_ns == new_ns)
		return 0;
	struct key timer; /* not before: the compiler fills it with zeros */
	int rc = 0;
	if (old_ns) {
		timer_key(key, old_ns, &timer);
		rc = kv_delete(s->kv, key_slice(&timer));
		CHECK(rc != -ENOENT);
	}
	if (new_ns && rc == 0) {
		s->quiet_ns = MIN(s->quiet_ns, new_ns);
		timer_key(key, new_ns, &timer);
		rc = kv_put(s->kv, key_slice(&timer), (struct slice){NULL, 0});
	}
	return rc;
}

int store_put_bytes(struct state *s, struct slice key, struct slice value)
{
	struct slice old;
	uint64_t old_ns = 0, new_ns = record_due_ns(key, value), sum = s->facts.sum;
	bool is_new = kv_get(kv_now(s->kv), key, &old) != 0;

	if (!is_new && slice_equal(old, value))
		return 0; /* most heads after most commands */
	uint64_t of_key = siphash24(hash_key, key.p, key.len);
	if (!is_new) {
		old_ns = record_due_ns(key, old);
		sum -= hash_with(of_key, old);
	}
	int rc = kv_put(s->kv, key, value);
	if (rc != 0)
		return rc;
	s->facts.sum = sum + hash_with(of_key, value);
	s->facts.clients += is_new && *(const uint8_t *)key.p == RECORD_CLIENT;
	s->writes++;
	return timer_move(s, key, old_ns, new_ns);
}

int store_put(struct state *s, const struct record *r)
{
	struct key key;

	record_key(r, &key);
	CHECK(record_size(r) <= STATE_VALUE_MAX);
	size_t len = record_encode(r, s->value);
	return store_put_bytes(s, key_slice(&key), (struct slice){s->value, len});
}

static int delete_key(struct state *s, struct slice key)
{
	struct slice old;

	if (kv_get(kv_now(s->kv), key, &old) != 0)
		return 0;
	uint64_t old_ns = record_due_ns(key, old), sum = s->facts.sum - store_hash(key, old);
	int rc = kv_delete(s->kv, key);
	if (rc != 0)
		return rc;
	s->facts.sum = sum;
	uint8_t kind = *(const uint8_t *)key.p;
	s->facts.clients -= kind == RECORD_CLIENT;
	if (kind == RECORD_DATASET || kind == RECORD_MEMBER || kind == RECORD_JOB)
		s->removed = s->index + 1;
	s->writes++;
	return timer_move(s, key, old_ns, 0);
}

int store_delete(struct state *s, const struct record *r)
{
	struct key key;

	record_key(r, &key);
	return delete_key(s, key_slice(&key));
}

int store_delete_all(struct state *s, enum record_depth depth, const struct record *r)
{
	struct key prefix, key;
	struct kv_record found;
	int rc = 0;

	record_prefix(r, depth, &prefix);
	while (rc == 0 && kv_next(kv_now(s->kv), key_slice(&prefix), false, &found) == 0 &&
	       found.key.len >= prefix.len && memcmp(found.key.p, prefix.bytes, prefix.len) == 0) {
		memcpy(key.bytes, found.key.p, found.key.len); /* what is found goes with the record */
		key.len = (uint32_t)found.key.len;
		rc = delete_key(s, key_slice(&key));
	}
	return rc;
}

/* ---- reading ---- */

/* What the caller has of the key it keeps, for that outlives the record. */
static void take(struct record *r, enum record_depth depth, struct slice key, struct slice value)
{
	struct slice name = r->name;
	bool is_record = record_decode(key, value, r);

	CHECK(is_record); /* store_valid() let it in */
	if (depth >= RECORD_NAME)
		r->name = name;
}

bool store_get(const struct kv_view *v, struct record *r)
{
	struct slice value, second = r->second;
	struct key key;

	record_key(r, &key);
	if (kv_get(v, key_slice(&key), &value) != 0)
		return false;
	take(r, RECORD_NAME, key_slice(&key), value);
	r->second = second;
	return true;
}

bool store_next(const struct kv_view *v, enum record_depth depth, bool first, struct record *r)
{
	struct key prefix, from;
	struct kv_record found;

	record_prefix(r, depth, &prefix);
	if (first)
		from = prefix;
	else
		record_key(r, &from);
	if (kv_next(v, key_slice(&from), !first, &found) != 0 || found.key.len < prefix.len ||
	    memcmp(found.key.p, prefix.bytes, prefix.len) != 0)
		return false;
	take(r, depth, found.key, found.value);
	return true;
}

/* ---- timers ---- */

bool timer_first(const struct kv_view *v, enum record_kind kind, uint64_t *ret_due_ns, struct key *ret_of)
{
	struct key prefix;
	struct kv_record found;

	timer_prefix(kind, &prefix);
	return kv_next(v, key_slice(&prefix), false, &found) == 0 && found.key.len > prefix.len &&
	       memcmp(found.key.p, prefix.bytes, prefix.len) == 0 &&
	       timer_decode(found.key, ret_due_ns, ret_of);
}

bool timer_first_of_all(const struct kv_view *v, uint64_t *ret_due_ns, struct key *ret_of)
{
	static const enum record_kind kinds[] = {RECORD_CLIENT, RECORD_HEAD, RECORD_PIN, RECORD_SCHEDULE,
						 RECORD_TAG};
	struct key of;
	uint64_t due_ns, first_ns = UINT64_MAX;

	for (uint32_t i = 0; i < LENGTH(kinds); i++)
		if (timer_first(v, kinds[i], &due_ns, &of) && due_ns < first_ns) {
			first_ns = due_ns;
			*ret_of = of;
		}
	*ret_due_ns = first_ns;
	return first_ns != UINT64_MAX;
}

/* ---- validity ---- */

static bool timer_valid(const struct kv_view *v, struct slice key)
{
	struct key of;
	struct slice value;
	uint64_t due_ns;

	return timer_decode(key, &due_ns, &of) && kv_get(v, key_slice(&of), &value) == 0 &&
	       record_due_ns(key_slice(&of), value) == due_ns;
}

static bool head_valid(const struct kv_view *v, const struct record *head)
{
	struct record d = {.kind = RECORD_DATASET, .name = head->name};
	struct record i = {.kind = RECORD_VERSION, .name = head->name};
	uint64_t count = 0, last = 0;

	for (bool first = true; store_next(v, RECORD_NAME, first, &i); first = false) {
		count++;
		last = i.number;
	}
	return store_get(v, &d) && count == head->head.kept && last == head->head.version;
}

/* Whether the ids in the record were given: if not, they would be given again. */
static bool ids_valid(const struct record *r, uint64_t last_id)
{
	switch (r->kind) {
	case RECORD_DATASET:
		return r->dataset.id <= last_id;
	case RECORD_HEAD:
		return r->head.token <= last_id && r->head.build <= last_id;
	case RECORD_COLLECTION:
		return r->collection.horizon - 1 <= last_id;
	case RECORD_MEMBER:
		return r->member.id <= last_id && r->member.incarnation <= last_id;
	case RECORD_REVOKED:
		return r->revoked.generation <= last_id;
	case RECORD_JOB:
	case RECORD_CLIENT:
		return r->number <= last_id;
	default:
		return true;
	}
}

/* Whether what the record belongs to is there. */
static bool owner_valid(const struct kv_view *v, const struct record *r)
{
	struct record owner = {.kind = RECORD_HEAD, .name = r->name, .number = r->number};
	struct answer answer;

	switch (r->kind) {
	case RECORD_HEAD:
		return head_valid(v, r);
	case RECORD_PIN:
	case RECORD_TAG:
	case RECORD_NOTE:
	case RECORD_AUTOMATIC:
		owner.kind = RECORD_VERSION;
		return store_get(v, &owner);
	case RECORD_TAG_GUEST:
		owner.kind = RECORD_TAG;
		owner.second = r->second;
		return store_get(v, &owner);
	case RECORD_DATASET:
	case RECORD_VERSION:
	case RECORD_JOB:
	case RECORD_SCHEDULE:
	case RECORD_WRITABLE:
		return store_get(v, &owner);
	case RECORD_OWNER:
		owner = (struct record){.kind = RECORD_QUOTA, .name = r->owner.quota};
		return store_get(v, &owner);
	case RECORD_MEMBER:
	case RECORD_QUOTAS:
	case RECORD_QUOTA:
	case RECORD_GRANT:
	case RECORD_REVOKED:
	case RECORD_GROUP:
	case RECORD_COLLECTION:
		return true;
	case RECORD_CLIENT:
		return !r->client.number ||
		       answer_decode(r->client.answer.p, r->client.answer.len, &answer) == 0;
	}
	return false;
}

static bool record_valid(const struct kv_view *v, const struct kv_record *found, uint64_t last_id)
{
	struct record r;
	struct key timer;
	struct slice nothing;

	if (!record_decode(found->key, found->value, &r))
		return false;
	uint64_t due_ns = record_due_ns(found->key, found->value);
	timer_key(found->key, due_ns, &timer);
	return (!due_ns || kv_get(v, key_slice(&timer), &nothing) == 0) && ids_valid(&r, last_id) &&
	       owner_valid(v, &r);
}

bool store_valid(const struct kv_view *v, const struct facts *f)
{
	struct kv_record found = {{"", 0}, {NULL, 0}};
	uint64_t sum = 0, clients = 0;

	while (kv_next(v, found.key, true, &found) == 0) {
		uint8_t kind = *(const uint8_t *)found.key.p;
		if (kind == RECORD_TIMER) {
			if (!timer_valid(v, found.key))
				return false;
			continue;
		}
		if (!record_valid(v, &found, f->last_id))
			return false;
		clients += kind == RECORD_CLIENT;
		sum += store_hash(found.key, found.value);
	}
	return sum == f->sum && clients == f->clients;
}
