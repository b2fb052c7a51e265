/* Each command, with what it refuses, and what goes with the time. */
#include "common/dataset/tag.h"
#include "metadata/state/test_rig.h"

#define DATASET "vision/imagenet"

static int put_dataset(struct rig *r, const char *name, uint64_t generation, uint64_t keep, uint64_t keep_ns)
{
	return ASK(r, DATASET_PUT, dataset_put, .dataset = S(name), .generation = generation,
		   .keep_versions = keep, .keep_ns = keep_ns, .spec = S("spec"));
}

/* A lease, a build and its head: the version that comes of it. */
static uint64_t build(struct rig *r, uint64_t expected)
{
	struct hash256 root = hash256_of(&expected, sizeof expected);

	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("node-1"), 60 * SECOND), 0);
	uint64_t token = r->value;
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), token, expected), 0);
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), r->value, expected, root, 7), 0);
	uint64_t version = r->value;
	assert_int_equal(ASK(r, LEASE_DROP, lease_drop, S(DATASET), token), 0);
	return version;
}

static bool has_version(struct rig *r, uint64_t version)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record record = {.kind = RECORD_VERSION, .name = S(DATASET), .number = version};

	assert_int_equal(state_view_new(r->state, &v), 0);
	return query_get(v, &record);
}

static void tick(struct rig *r, int64_t later_ns)
{
	r->now_ns += later_ns;
	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_TICK}), 0);
}

static void test_a_dataset_comes_and_goes(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), -ENOENT);
	assert_int_equal(put_dataset(r, DATASET, 5, 10, 0), 0);
	uint64_t id = r->value;
	assert_int_equal(put_dataset(r, DATASET, 5, 10, 0), 0);
	assert_int_equal(r->value, id);
	assert_int_equal(put_dataset(r, DATASET, 4, 10, 0), -ESTALE);
	assert_int_equal(r->value, 5);
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 1, S("node-1"), 0), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), -EBUSY);
	assert_int_equal(ASK(r, UNPIN, unpin, S(DATASET), 1, S("node-1")), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
	assert_int_equal(state_status(r->state).records, 0);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_true(r->value > id);
}

static void test_one_builder_at_a_time(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct hash256 root = {{1}};

	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), SECOND), -ENOENT);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), 10 * SECOND), 0);
	uint64_t first = r->value;
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), first, 3), -ENOENT);
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), first, 0), 0);
	uint64_t old_build = r->value;
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("b"), SECOND), -EBUSY);
	assert_int_equal(r->value, r->now_ns + 10 * SECOND);
	r->now_ns += 9 * SECOND;
	assert_int_equal(ASK(r, LEASE_RENEW, lease_renew, S(DATASET), first, 10 * SECOND), 0);
	r->now_ns += 10 * SECOND; /* its last moment has gone by */
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), old_build, 0, root, 7), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, LEASE_RENEW, lease_renew, S(DATASET), first, SECOND), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("b"), 10 * SECOND), 0);
	assert_true(r->value > first);
	uint64_t second = r->value;
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), first, 0), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, LEASE_DROP, lease_drop, S(DATASET), first), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), second, 0), 0);
	uint64_t new_build = r->value;
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), old_build, 0, root, 7), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), new_build, 0, root, 7), 0);
	assert_int_equal(r->value, 1);
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), new_build, 1, root, 7), -ERR_LEASE_LOST);
}

static void test_a_head_moves_from_what_was_expected(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct hash256 root = {{1}};

	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), 1, 0, root, 7), -ENOENT);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), SECOND), 0);
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), r->value, 0), 0);
	uint64_t id = r->value;
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), id, 0, root, 7), -ERR_CONFLICT);
	assert_int_equal(r->value, 1);
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(DATASET), id, 1, root, 7), 0);
}

static bool has_note(struct rig *r, uint64_t version, uint8_t first_byte)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record record = {.kind = RECORD_NOTE, .name = S(DATASET), .number = version};

	assert_int_equal(state_view_new(r->state, &v), 0);
	return query_get(v, &record) && record.note.chunk.bytes[0] == first_byte;
}

static void test_a_note_lives_as_long_as_its_version(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	const struct hash256 root = {{1}}, note = {{2}}, other = {{3}}, none = {{0}};

	assert_int_equal(put_dataset(r, DATASET, 1, 2, 0), 0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), SECOND), 0);
	uint64_t token = r->value, id = 0;
	for (uint64_t version = 0; version < 3; version++) {
		assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), token, 0), 0);
		id = r->value;
		const struct command c = {.kind = COMMAND_HEAD_MOVE_NOTED,
					  .note = note,
					  .head_move = {S(DATASET), id, version, root, 7}};
		assert_int_equal(ask(r, &c), 0);
	}
	assert_true(!has_note(r, 1, 2) && has_note(r, 2, 2) && has_note(r, 3, 2));
	assert_int_equal(ASK(r, VERSION_NOTE, version_note, S(DATASET), id, 3, other), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), token, 0), 0);
	id = r->value;
	assert_int_equal(ASK(r, VERSION_NOTE, version_note, S(DATASET), id, 1, other), -ENOENT);
	assert_int_equal(ASK(r, VERSION_NOTE, version_note, S(DATASET), id, 3, none), 0);
	assert_true(!has_note(r, 3, 2) && !has_note(r, 3, 0));
	assert_int_equal(ASK(r, VERSION_NOTE, version_note, S(DATASET), id, 3, other), 0);
	assert_int_equal(ASK(r, VERSION_DROP, version, S(DATASET), 2), 0);
	assert_true(!has_note(r, 2, 2) && has_note(r, 3, 3));
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
	assert_int_equal(state_status(r->state).records, 0);
}

static uint64_t collect(struct rig *r)
{
	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_COLLECT}), 0);
	return r->value;
}

static void test_a_collection_stops_at_the_oldest_build_that_runs(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	static const char *const names[] = {"a/long", "a/short", "a/none"};
	uint64_t builds[LENGTH(names)];

	for (size_t i = 0; i < LENGTH(names); i++) {
		assert_int_equal(put_dataset(r, names[i], 1, 1, 0), 0);
		assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(names[i]), S("a"), (9 - i) * SECOND), 0);
		assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(names[i]), r->value, 0), 0);
		builds[i] = r->value;
	}
	assert_int_equal(ASK(r, BUILD_END, build_end, S(names[2]), builds[2]), 0);
	assert_int_equal(collect(r), builds[0]);
	assert_int_equal(ASK(r, BUILD_END, build_end, S(names[0]), builds[0]), 0);
	assert_int_equal(collect(r), builds[1]);
	r->now_ns += 8 * SECOND;
	assert_int_equal(collect(r), builds[2] + 1);
}

static void test_a_build_lives_until_it_ends(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct state_view *v = NULL;

	assert_int_equal(put_dataset(r, DATASET, 1, 1, 0), 0);
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), 10 * SECOND), 0);
	uint64_t token = r->value;
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), token, 1), 0);
	uint64_t first = r->value;
	assert_int_equal(state_view_new(r->state, &v), 0);
	assert_true(query_build_runs(v, S(DATASET), first));
	assert_false(query_build_runs(v, S(DATASET), first + 1));
	v = state_view_free(v);
	assert_int_equal(ASK(r, BUILD_END, build_end, S(DATASET), first), 0);
	assert_int_equal(ASK(r, BUILD_END, build_end, S(DATASET), first), -ERR_LEASE_LOST);
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), token, 1), 0);
	uint64_t second = r->value;
	tick(r, 10 * SECOND);
	assert_int_equal(state_view_new(r->state, &v), 0);
	assert_false(query_build_runs(v, S(DATASET), second));
	v = state_view_free(v);
}

static void test_a_pin_that_outlived_its_dataset_is_told_so(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	uint64_t id = r->value;
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 1, S("node-1"), SECOND), 0);
	assert_int_equal(r->value, id);
	tick(r, 2 * SECOND); /* the node is cut off */
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	uint64_t next_id = r->value;
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 1, S("node-1"), SECOND), 0);
	assert_int_equal(r->value, next_id);
	assert_int_not_equal(next_id, id);
}

static void test_versions_that_nobody_needs_go(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(put_dataset(r, DATASET, 1, 2, 0), 0);
	for (uint64_t i = 0; i < 3; i++)
		assert_int_equal(build(r, i), i + 1);
	assert_false(has_version(r, 1));
	assert_true(has_version(r, 2));
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 1, S("node"), 0), -ENOENT);
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 2, S("node"), 0), 0);
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 2, S("other"), 5 * SECOND), 0);
	assert_int_equal(build(r, 3), 4);
	assert_true(has_version(r, 2)); /* pinned, and counts for none of the two */
	assert_true(has_version(r, 3));
	assert_int_equal(ASK(r, UNPIN, unpin, S(DATASET), 2, S("node")), 0);
	assert_int_equal(ASK(r, UNPIN, unpin, S(DATASET), 2, S("node")), -ENOENT);
	assert_int_equal(build(r, 4), 5);
	assert_true(has_version(r, 2)); /* still, by the other */
	assert_false(has_version(r, 3));
	assert_int_equal(state_due_ns(r->state), r->now_ns + 5 * SECOND);
	tick(r, 5 * SECOND);
	assert_false(has_version(r, 2));
	assert_true(has_version(r, 5));
}

static int put_tag(struct rig *r, const char *name, uint64_t version, bool force, uint64_t ttl_ns)
{
	return ASK(r, TAG_PUT, tag_put, S(DATASET), S(name), version, 7, force, ttl_ns, ttl_ns ? 2 : 0);
}

static void start_with_tags(struct rig *r)
{
	assert_int_equal(put_dataset(r, DATASET, 1, 1, 0), 0);
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(put_tag(r, "early", 0, false, 0), -ERR_UNSUPPORTED);
	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_FORMAT, .format = 3}), 0);
}

static void test_a_tag_retains_its_version_until_it_moves(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	start_with_tags(r);
	assert_int_equal(put_tag(r, "prod", 0, false, 0), 0);
	assert_int_equal(r->value, 1);
	assert_int_equal(put_tag(r, "prod", 1, false, 0), 0);
	assert_int_equal(build(r, 1), 2);
	assert_int_equal(build(r, 2), 3);
	assert_true(has_version(r, 1));
	assert_int_equal(put_tag(r, "other", 2, false, 0), -ENOENT);
	assert_int_equal(ASK(r, TAG_PUT, tag_put, S(DATASET), S("other"), 3, 8), -ESTALE);
	assert_int_equal(ASK(r, VERSION_DROP, version, S(DATASET), 1), -EBUSY);
	assert_int_equal(put_tag(r, "prod", 0, false, 0), -EEXIST);
	assert_int_equal(r->value, 1);
	assert_int_equal(put_tag(r, "prod", 0, true, 0), 0);
	assert_false(has_version(r, 1));
	assert_int_equal(build(r, 3), 4);
	assert_true(has_version(r, 3));
	assert_int_equal(ASK(r, TAG_DELETE, tag, S(DATASET), S("prod")), 0);
	assert_false(has_version(r, 3));
	assert_int_equal(ASK(r, TAG_DELETE, tag, S(DATASET), S("prod")), -ENOENT);
	assert_int_equal(put_tag(r, "last", 0, false, 0), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
}

static void test_an_automatic_tag_expires_after_its_last_use(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	start_with_tags(r);
	assert_int_equal(put_tag(r, "job", 0, false, 10 * SECOND), 0);
	assert_int_equal(build(r, 1), 2);
	tick(r, 8 * SECOND);
	assert_int_equal(put_tag(r, "job", 0, false, 10 * SECOND), 0); /* the next pod */
	assert_int_equal(r->value, 1);
	assert_int_equal(put_tag(r, "second", 0, false, 10 * SECOND), 0);
	assert_int_equal(put_tag(r, "third", 0, false, 10 * SECOND), -EDQUOT);
	assert_int_equal(r->value, 2);
	assert_int_equal(put_tag(r, "second", 2, false, 0), 0);           /* now it is kept for good, */
	assert_int_equal(put_tag(r, "second", 0, false, 10 * SECOND), 0); /* whoever uses it */
	assert_int_equal(build(r, 2), 3);
	tick(r, 8 * SECOND);
	assert_true(has_version(r, 1));
	tick(r, 3 * SECOND);
	assert_false(has_version(r, 1));
	assert_true(has_version(r, 2));
}

static void move_head_as(struct rig *r, enum command_kind kind, uint64_t token, uint64_t newest)
{
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(DATASET), token, 0), 0);
	const struct command c = {
		.kind = kind, .note = {{2}}, .head_move = {S(DATASET), r->value, newest, {{1}}, 7}};
	assert_int_equal(ask(r, &c), 0);
}

static void test_automatic_versions_push_out_only_each_other(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_FORMAT, .format = 4}), 0);
	assert_int_equal(put_dataset(r, DATASET, 1, 2, 0), 0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), SECOND), 0);
	uint64_t token = r->value;
	for (uint64_t newest = 0; newest < 7; newest++)
		move_head_as(r, newest < 2 ? COMMAND_HEAD_MOVE_NOTED : COMMAND_HEAD_MOVE_AUTOMATIC, token,
			     newest);
	for (uint64_t version = 1; version <= 7; version++)
		assert_int_equal(has_version(r, version), version <= 2 || version >= 6);
	move_head_as(r, COMMAND_HEAD_MOVE_NOTED, token, 7);
	for (uint64_t version = 1; version <= 8; version++)
		assert_int_equal(has_version(r, version), version == 2 || version >= 7);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
}

static int put_guest_tag(struct rig *r, const char *guest, unsigned number, uint64_t limit)
{
	char name[32];

	(void)snprintf(name, sizeof name, "%s-%u", guest, number);
	return ASK(r, GUEST_TAG_PUT, tag_put, S(DATASET), S(name), 0, 7, false, 10 * SECOND, limit, S(guest));
}

static void test_guests_cannot_use_up_the_tags_of_others(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	start_with_tags(r);
	assert_int_equal(put_guest_tag(r, "a", 0, 2), -ERR_UNSUPPORTED);
	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_FORMAT, .format = 4}), 0);
	for (unsigned i = 0; i < 3; i++) {
		assert_int_equal(put_guest_tag(r, "a", i, 2), i < 2 ? 0 : -EDQUOT);
		assert_int_equal(put_guest_tag(r, "b", i, 2), i < 2 ? 0 : -EDQUOT);
	}
	assert_int_equal(put_tag(r, "a-0", 1, false, 0), 0); /* kept for good, so it is the owner's */
	assert_int_equal(ASK(r, TAG_DELETE, tag, S(DATASET), S("b-0")), 0);
	assert_int_equal(put_guest_tag(r, "a", 2, 2), 0);
	assert_int_equal(put_guest_tag(r, "b", 2, 2), 0);
	for (unsigned i = 4; i <= tag_limit_of_guests(200); i++)
		assert_int_equal(put_guest_tag(r, "c", i, 200), i < tag_limit_of_guests(200) ? 0 : -EDQUOT);
	assert_int_equal(put_tag(r, "own", 0, false, 10 * SECOND), 0);
	tick(r, 11 * SECOND);
	assert_int_equal(put_guest_tag(r, "a", 3, 1), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
}

static uint64_t namespace_of(struct rig *r, const char *dataset)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record found = {.kind = RECORD_WRITABLE, .name = S(dataset)};

	assert_int_equal(state_view_new(r->state, &v), 0);
	return query_get(v, &found) ? found.writable.namespace_id : 0;
}

static int put_writable(struct rig *r, const char *name, uint64_t random, const char *from)
{
	return ask(r, &(struct command){.kind = from ? COMMAND_WRITABLE_MOVE : COMMAND_WRITABLE_PUT,
					.dataset_put = {.dataset = S(name),
							.keep_versions = 1,
							.spec = S("spec"),
							.random = random,
							.location = random ? 1 : 2,
							.from = S(from ? from : "")}});
}

static void test_a_moved_dataset_keeps_its_namespace(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_FORMAT, .format = 4}), 0);
	assert_int_equal(ASK(r, GROUP_ADD, group_add, 1, S("12345678")), 0);
	assert_int_equal(put_writable(r, DATASET, 1 << 20, NULL), 0);
	assert_int_equal(put_writable(r, "new/taken", 2 << 20, NULL), 0);
	uint64_t id = namespace_of(r, DATASET);
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(put_writable(r, "new/name", 1, "old/missing"), -ENOENT);
	assert_int_equal(put_writable(r, "new/taken", 1, DATASET), -EEXIST);
	assert_int_equal(put_writable(r, "new/name", 0, DATASET), -ERR_CONFLICT);
	assert_int_equal(ASK(r, PIN, pin, S(DATASET), 1, S("node"), 0), 0);
	assert_int_equal(put_writable(r, "new/name", 1, DATASET), -EBUSY);
	assert_int_equal(ASK(r, UNPIN, unpin, S(DATASET), 1, S("node")), 0);
	assert_int_equal(put_writable(r, "new/name", 1, DATASET), 0);
	assert_int_equal(put_writable(r, "new/name", 3 << 20, NULL), 0);
	assert_int_equal(namespace_of(r, "new/name"), id);
	assert_int_equal(namespace_of(r, DATASET), 0);
}

static void test_versions_grow_old(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 100 * SECOND), 0);
	assert_int_equal(build(r, 0), 1);
	r->now_ns += 1000 * SECOND; /* the newest does not */
	assert_int_equal(build(r, 1), 2);
	r->now_ns += 10 * SECOND;
	assert_int_equal(build(r, 2), 3);
	tick(r, 89 * SECOND);
	assert_true(has_version(r, 1));
	tick(r, SECOND);
	assert_false(has_version(r, 1));
	assert_true(has_version(r, 2));
	tick(r, 10 * SECOND);
	assert_false(has_version(r, 2));
	assert_int_equal(state_due_ns(r->state), INT64_MAX);
}

static void test_the_version_that_the_spec_names_stays(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct command c = {
		.kind = COMMAND_DATASET_PUT,
		.dataset_put = {.dataset = S(DATASET), .generation = 2, .version = 1, .keep_versions = 1}};

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(build(r, 0), 1);
	assert_int_equal(build(r, 1), 2);
	assert_int_equal(build(r, 2), 3);
	assert_int_equal(ask(r, &c), 0);
	assert_true(has_version(r, 1));
	assert_false(has_version(r, 2));
	assert_int_equal(ASK(r, VERSION_DROP, version, S(DATASET), 1), -EBUSY);
	assert_int_equal(put_dataset(r, DATASET, 3, 10, 0), 0);
	assert_int_equal(ASK(r, VERSION_DROP, version, S(DATASET), 1), 0);
	assert_int_equal(ASK(r, VERSION_DROP, version, S(DATASET), 1), -ENOENT);
	assert_int_equal(ASK(r, VERSION_DROP, version, S(DATASET), 3), -EBUSY);
}

static void test_a_second_live_incarnation_is_refused(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 11, 100, S("")), 0);
	uint64_t first = r->value;
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 11, 200, S("")), 0);
	assert_int_equal(r->value, first);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 12, 100, S("")), -EEXIST);
	assert_int_equal(r->value, first);
	assert_int_equal(ASK(r, MEMBER_REMOVE, member, S("node-1")), -EBUSY);
	assert_int_equal(ASK(r, MEMBER_LOST, member_lost, S("node-1"), first), 0);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 12, 100, S("")), 0);
	assert_true(r->value > first);
	assert_int_equal(ASK(r, MEMBER_LOST, member_lost, S("node-1"), first), -ESTALE);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 11, 100, S("")), -EEXIST);
	assert_int_equal(ASK(r, MEMBER_LOST, member_lost, S("node-1"), r->value), 0);
	assert_int_equal(ASK(r, MEMBER_REMOVE, member, S("node-1")), 0);
	assert_int_equal(ASK(r, MEMBER_REMOVE, member, S("node-1")), -ENOENT);
}

static void test_a_loss_told_twice_does_not_end_who_came_back(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 11, 100, S("")), 0);
	uint64_t first = r->value;
	assert_int_equal(ASK(r, MEMBER_LOST, member_lost, S("node-1"), first), 0);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 11, 100, S("")), 0);
	assert_int_equal(ASK(r, MEMBER_LOST, member_lost, S("node-1"), first), -ESTALE);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("node-1"), 12, 100, S("")), -EEXIST);
}

static void test_jobs_end_once_and_are_forgotten(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	uint64_t first = 0;

	assert_int_equal(ASK(r, JOB_ADD, job_add, S(DATASET), JOB_LOAD, S("spec")), -ENOENT);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	for (uint32_t i = 0; i < STATE_JOBS_MAX; i++) {
		assert_int_equal(ASK(r, JOB_ADD, job_add, S(DATASET), JOB_LOAD, S("spec")), 0);
		first = first ? first : r->value;
	}
	assert_int_equal(ASK(r, JOB_ADD, job_add, S(DATASET), JOB_SYNC, S("spec")), -EBUSY);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), first, JOB_PARTLY, S("why")), 0);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), first, JOB_FAILED, S("why")), -ERR_CONFLICT);
	assert_int_equal(r->value, JOB_PARTLY);
	assert_int_equal(ASK(r, JOB_ADD, job_add, S(DATASET), JOB_SYNC, S("spec")), 0);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), first, JOB_FAILED, S("why")), -ENOENT);
}

static uint32_t count_jobs(struct rig *r, struct record *ret_last)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record j = {.kind = RECORD_JOB, .name = S(DATASET)};
	uint32_t count = 0;

	assert_int_equal(state_view_new(r->state, &v), 0);
	for (bool first = true; query_next(v, RECORD_NAME, first, &j); first = false)
		count++;
	*ret_last = j;
	return count;
}

static void test_schedules_begin_jobs(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct record job;

	assert_int_equal(
		ASK(r, SCHEDULE_PUT, schedule_put, S(DATASET), S("nightly"), JOB_SYNC, 10 * SECOND, 0, S("")),
		-ENOENT);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(
		ASK(r, SCHEDULE_PUT, schedule_put, S(DATASET), S("nightly"), JOB_SYNC, 10 * SECOND, 0, S("")),
		0);
	tick(r, 9 * SECOND);
	assert_int_equal(count_jobs(r, &job), 0);
	tick(r, SECOND);
	assert_int_equal(count_jobs(r, &job), 1);
	assert_int_equal(job.job.kind, JOB_SYNC);
	tick(r, 35 * SECOND); /* it still runs */
	assert_int_equal(count_jobs(r, &job), 1);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), job.number, JOB_COMPLETE, S("")), 0);
	tick(r, 4 * SECOND);
	assert_int_equal(count_jobs(r, &job), 1);
	tick(r, SECOND); /* the beat is kept */
	assert_int_equal(count_jobs(r, &job), 2);
	assert_int_equal(ASK(r, SCHEDULE_DELETE, schedule, S(DATASET), S("nightly")), 0);
	assert_int_equal(ASK(r, SCHEDULE_DELETE, schedule, S(DATASET), S("nightly")), -ENOENT);
	for (char name[] = "a"; name[0] < 'a' + (int)STATE_SCHEDULES_MAX; name[0]++)
		assert_int_equal(
			ASK(r, SCHEDULE_PUT, schedule_put, S(DATASET), S(name), JOB_LOAD, SECOND, 0, S("")),
			0);
	assert_int_equal(ASK(r, SCHEDULE_PUT, schedule_put, S(DATASET), S("z"), JOB_LOAD, SECOND, 0, S("")),
			 -EBUSY);
}

static int put_schedule(struct rig *r, int64_t every_ns, int64_t first_ns)
{
	return ASK(r, SCHEDULE_PUT, schedule_put, S(DATASET), S("nightly"), JOB_SYNC, (uint64_t)every_ns,
		   (uint64_t)first_ns, S(""));
}

static void test_a_schedule_that_is_put_again_keeps_its_beat(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct record job;
	int64_t first_ns = r->now_ns - 5 * SECOND;

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	for (int i = 0; i < 3; i++) { /* more often than it comes */
		assert_int_equal(put_schedule(r, 10 * SECOND, 0), 0);
		tick(r, 4 * SECOND);
	}
	assert_int_equal(count_jobs(r, &job), 1);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), job.number, JOB_COMPLETE, S("")), 0);
	assert_int_equal(put_schedule(r, 100 * SECOND, first_ns), 0);
	tick(r, 0);
	assert_int_equal(count_jobs(r, &job), 2);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), job.number, JOB_COMPLETE, S("")), 0);
	assert_int_equal(put_schedule(r, 100 * SECOND, first_ns), 0); /* that time is over */
	tick(r, 0);
	assert_int_equal(count_jobs(r, &job), 2);
}

static int put_quotas(struct rig *r, uint64_t generation, const char *const *quotas,
		      const char *const (*owners)[2])
{
	uint8_t q[1000], o[1000];
	size_t q_len = 0, o_len = 0;

	for (; *quotas; quotas++)
		q_len = quota_row_add(&(struct quota_row){S(*quotas), 0, 1000}, q, q_len);
	for (; (*owners)[0]; owners++)
		o_len = owner_row_add(&(struct owner_row){S((*owners)[0]), S((*owners)[1])}, o, o_len);
	return ASK(r, QUOTAS_PUT, quotas_put, generation, {q, q_len}, {o, o_len});
}

static void test_quotas_change_hands_in_one_step(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record owner = {.kind = RECORD_OWNER, .name = S("vision")};
	const char *const ab[] = {"a", "b", NULL}, *const ba[] = {"b", "a", NULL}, *const b[] = {"b", NULL};
	const char *const good[][2] = {{"speech", "a"}, {"vision", "b"}, {NULL}};
	const char *const twice[][2] = {{"vision", "a"}, {"vision", "b"}, {NULL}};

	assert_int_equal(put_quotas(r, 3, ab, good), 0);
	assert_int_equal(put_quotas(r, 2, ab, good), -ESTALE);
	assert_int_equal(r->value, 3);
	assert_int_equal(put_quotas(r, 4, ba, good), -EINVAL);
	assert_int_equal(put_quotas(r, 4, ab, twice), -EINVAL);
	assert_int_equal(put_quotas(r, 4, b, good), -EINVAL); /* "a" is nobody's */
	assert_int_equal(state_view_new(r->state, &v), 0);
	assert_true(query_get(v, &owner));
	assert_true(slice_equal(owner.owner.quota, S("b")));
	assert_int_equal(put_quotas(r, 4, b, good + 2), 0);
	assert_int_equal(state_status(r->state).records, 2);
}

static void test_as_many_quotas_as_there_may_be_each_have_their_namespaces(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	CLEANUP(state_view_free) struct state_view *v = NULL;
	static uint8_t quotas[STATE_LIST_MAX], owners[STATE_LIST_MAX];
	size_t quotas_len = 0, owners_len = 0, most_len = 0;
	char name[8], namespace_[8];

	for (unsigned i = 0; i <= STATE_QUOTAS_MAX; i++) {
		most_len = quotas_len;
		(void)snprintf(name, sizeof name, "q%03u", i);
		quotas_len = quota_row_add(&(struct quota_row){S(name), 0, 1000}, quotas, quotas_len);
	}
	for (unsigned i = 0; i < 4000; i++) {
		(void)snprintf(name, sizeof name, "q%03u", i % STATE_QUOTAS_MAX);
		(void)snprintf(namespace_, sizeof namespace_, "n%04u", i);
		owners_len = owner_row_add(&(struct owner_row){S(namespace_), S(name)}, owners, owners_len);
	}
	assert_int_equal(ASK(r, QUOTAS_PUT, quotas_put, 1, {quotas, quotas_len}, {owners, owners_len}),
			 -EINVAL);
	assert_int_equal(ASK(r, QUOTAS_PUT, quotas_put, 1, {quotas, most_len}, {owners, owners_len}), 0);
	assert_int_equal(state_view_new(r->state, &v), 0);
	for (unsigned i = 0; i < 4000; i++) {
		(void)snprintf(name, sizeof name, "q%03u", i % STATE_QUOTAS_MAX);
		(void)snprintf(namespace_, sizeof namespace_, "n%04u", i);
		struct record owner = {.kind = RECORD_OWNER, .name = S(namespace_)};
		assert_true(query_get(v, &owner) && slice_equal(owner.owner.quota, S(name)));
	}
}

static bool may_read(struct rig *r, const char *dataset, const char *namespace_, const char *account)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;

	assert_int_equal(state_view_new(r->state, &v), 0);
	return query_may_read(v, S(dataset), S(namespace_), S(account));
}

static void test_who_may_read(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	uint8_t to[100];
	size_t len = list_add(to, list_add(to, 0, S("speech/trainer")), S("audio"));

	assert_false(may_read(r, DATASET, "speech", "trainer"));
	assert_int_equal(ASK(r, GRANT_PUT, grant_put, S("vision"), S("g"), 2, S("imagenet"), {to, len}), 0);
	assert_int_equal(ASK(r, GRANT_PUT, grant_put, S("vision"), S("g"), 1, S("x"), {to, len}), -ESTALE);
	assert_true(may_read(r, DATASET, "vision", "anybody"));
	assert_true(may_read(r, DATASET, "speech", "trainer"));
	assert_false(may_read(r, DATASET, "speech", "other"));
	assert_false(may_read(r, DATASET, "speech", "trainer2"));
	assert_true(may_read(r, DATASET, "audio", "other"));
	assert_false(may_read(r, DATASET, "audi", "other"));
	assert_false(may_read(r, "vision/other", "audio", "other"));
	assert_false(may_read(r, "vision", "vision", "other"));
	assert_int_equal(ASK(r, GRANT_DELETE, grant, S("vision"), S("g")), 0);
	assert_int_equal(ASK(r, GRANT_DELETE, grant, S("vision"), S("g")), -ENOENT);
	assert_false(may_read(r, DATASET, "audio", "other"));
}

static void test_the_list_of_who_is_revoked_has_each_once_and_an_end(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	char holder[256];
	unsigned count = 0;

	assert_int_equal(ASK(r, READMIT, revoke, S("node/a")), -ENOENT);
	assert_int_equal(state_revoked_generation(r->state), 0);
	assert_int_equal(ASK(r, REVOKE, revoke, S("node/a")), 0);
	uint64_t first = state_revoked_generation(r->state);
	assert_int_equal(ASK(r, REVOKE, revoke, S("node/a")), 0);
	assert_true(first && state_revoked_generation(r->state) == first);
	do
		(void)snprintf(holder, sizeof holder, "node/%0249u", count++);
	while (ASK(r, REVOKE, revoke, S(holder)) == 0);
	assert_int_equal(count, STATE_LIST_MAX / 256);
	assert_int_equal(ASK(r, REVOKE, revoke, S(holder)), -EFBIG);
	uint64_t full = state_revoked_generation(r->state);
	assert_int_equal(ASK(r, READMIT, revoke, S("node/a")), 0);
	assert_int_equal(ASK(r, READMIT, revoke, S("node/a")), -ENOENT);
	assert_true(state_revoked_generation(r->state) > full);
	assert_int_equal(ASK(r, REVOKE, revoke, S(holder)), 0);
}

static void test_shares_of_a_quota(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct placement_node nodes[4];
	struct placement_rank ranks[4];
	struct hash256 key = hash256_of(DATASET, sizeof DATASET - 1);

	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("a"), 1, 1000, S("")), 0);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("b"), 1, 3000, S("")), 0);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("c"), 1, UINT64_MAX, S("")), 0);
	assert_int_equal(ASK(r, MEMBER_LOST, member_lost, S("c"), r->value), 0);
	assert_int_equal(state_view_new(r->state, &v), 0);
	assert_int_equal(query_shares(v, 400, nodes, 4), 2);
	assert_int_equal(nodes[0].share_bytes, 100);
	assert_int_equal(nodes[1].share_bytes, 300);
	assert_int_equal(placement_order(&key, nodes, 2, ranks), 2);
	assert_int_equal(placement_home_count(nodes, ranks, 2, 400, 1), 2);
	assert_int_equal(query_shares(v, 9000, nodes, 4), 2); /* more than there is */
	assert_int_equal(nodes[1].share_bytes, 3000);
	assert_int_equal(query_shares(v, 0, nodes, 1), 2);
	assert_int_equal(nodes[0].share_bytes, 1000);
}

struct news {
	char text[256];
	int left;
};

/* "+d -h ~m ": records that came, went and changed, by their kinds. */
static bool on_news(void *arg, const struct record *was, const struct record *is)
{
	struct news *n = arg;
	size_t len = strlen(n->text);
	char sign = '-', kind;

	if (is) {
		sign = was ? '~' : '+';
		kind = (char)is->kind;
	} else {
		kind = (char)was->kind;
	}
	(void)snprintf(n->text + len, sizeof n->text - len, "%c%c ", sign, kind);
	return --n->left > 0;
}

static const char *news_of(const struct state_view *from, const struct state_view *to, int step,
			   struct news *n)
{
	struct key after = {.len = 0};

	*n = (struct news){.left = step};
	while (!query_diff(from, to, &after, on_news, n))
		n->left = step;
	return n->text;
}

static void test_what_changed_between_two_views(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	CLEANUP(state_view_free) struct state_view *first = NULL, *second = NULL;
	struct news n;

	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("a"), 1, 1000, S("")), 0);
	assert_int_equal(ASK(r, DATASET_PUT, dataset_put, .dataset = S(DATASET), .keep_versions = 2), 0);
	assert_int_equal(state_view_new(r->state, &first), 0);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("a"), 1, 2000, S("")), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S(DATASET)), 0);
	assert_int_equal(ASK(r, CLIENT_OPEN, client_open, S("operator")), 0);
	assert_int_equal(state_view_new(r->state, &second), 0);
	for (int step = 1; step < 5; step++) {
		assert_string_equal(news_of(NULL, first, step, &n), "+d +h +m ");
		assert_string_equal(news_of(first, second, step, &n), "+c -d -h ~m ");
		assert_string_equal(news_of(second, second, step, &n), "");
	}
}

static int retry(struct rig *r, uint64_t client, uint64_t number)
{
	return ask(r, &(struct command){.kind = COMMAND_JOB_ADD,
					.client = client,
					.number = number,
					.job_add = {S(DATASET), JOB_LOAD, S("")}});
}

static void test_a_retry_does_not_double(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct record job;

	assert_int_equal(ASK(r, CLIENT_OPEN, client_open, S("operator")), 0);
	uint64_t client = r->value;
	assert_int_equal(retry(r, client, 1), -ENOENT);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(retry(r, client, 1), -ENOENT); /* what it was told, it is told again */
	assert_int_equal(retry(r, client, 2), 0);
	uint64_t id = r->value;
	assert_int_equal(retry(r, client, 2), 0);
	assert_int_equal(r->value, id);
	assert_int_equal(count_jobs(r, &job), 1);
	assert_int_equal(retry(r, client, 1), -ERR_SESSION_ENDED);
	assert_int_equal(retry(r, client, 0), -ERR_SESSION_ENDED);
	assert_int_equal(retry(r, client + 1000, 1), -ERR_SESSION_ENDED); /* nobody's */
	r->now_ns += (int64_t)STATE_CLIENT_NS / 2;
	assert_int_equal(retry(r, client, 3), 0);
	r->now_ns += (int64_t)STATE_CLIENT_NS - 1;
	assert_int_equal(retry(r, client, 3), 0);
	r->now_ns += SECOND;
	assert_int_equal(retry(r, client, 3), -ERR_SESSION_ENDED); /* long ago */
	assert_int_equal(count_jobs(r, &job), 2);
}

static void test_the_session_unused_for_longest_gives_way(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	uint64_t first = 0;

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	for (uint32_t i = 0; i <= STATE_CLIENTS_MAX; i++) {
		assert_int_equal(ASK(r, CLIENT_OPEN, client_open, S("operator")), 0);
		first = first ? first : r->value;
		r->now_ns++;
	}
	assert_int_equal(retry(r, first, 1), -ERR_SESSION_ENDED);
	assert_int_equal(retry(r, first + 1, 1), 0);
}

static void test_time_never_falls(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("a"), 10 * SECOND), 0);
	tick(r, 10 * SECOND);
	tick(r, -5 * SECOND); /* another leader, whose clock is behind */
	assert_int_equal(state_status(r->state).time_ns, r->now_ns + 5 * SECOND);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("b"), 10 * SECOND), 0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(DATASET), S("c"), 10 * SECOND), -EBUSY);
	assert_int_equal(r->value, r->now_ns + 15 * SECOND);
}

static void test_an_entry_of_a_newer_format_stops_the_program(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct state_answer a = {NULL, 77};

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	struct state_status before = state_status(r->state);
	for (size_t len = 2; len <= r->len; len++) { /* whatever follows the number of the format */
		r->entry[0] = STATE_FORMAT + 1;
		assert_int_equal(state_apply(r->state, r->index + 1, r->entry, len, &a), -ERR_UNSUPPORTED);
		assert_int_equal(state_admits(r->state, r->entry, len), -ERR_UNSUPPORTED);
	}
	assert_same(r->state, &before);
	assert_int_equal(a.len, 77);
	assert_int_equal(ask(r, &(struct command){.kind = COMMAND_FORMAT, .format = 1}), -ERR_CONFLICT);
}

static void test_what_is_no_command_changes_nothing(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct state_answer bytes;
	struct answer a;

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	uint64_t hash = state_status(r->state).hash;
	for (size_t len = 1; len < r->len; len++) {
		assert_int_equal(state_admits(r->state, r->entry, len), -EINVAL);
		assert_int_equal(state_apply(r->state, ++r->index, r->entry, len, &bytes), 0);
		assert_int_equal(answer_decode(bytes.bytes, bytes.len, &a), 0);
		assert_int_equal(a.code, -EINVAL);
	}
	assert_int_equal(state_apply(r->state, ++r->index, NULL, 0, &bytes), 0);
	assert_int_equal(bytes.len, 0);
	assert_int_equal(state_status(r->state).hash, hash);
	assert_int_equal(state_status(r->state).index, r->index);
}

/* Puts datasets ns/d0, ... until there is room for no more; @name is the one that was refused. */
static void fill(struct rig *r, char name[32])
{
	CLEANUP(mem_free) void *spec = mem_calloc(1, STATE_SPEC_MAX);
	int rc = 0;

	for (uint32_t i = 0; rc == 0; i++) {
		(void)snprintf(name, 32, "ns/d%u", i);
		rc = ASK(r, DATASET_PUT, dataset_put, .dataset = S(name), .keep_versions = 1,
			 .spec = {spec, STATE_SPEC_MAX});
	}
	assert_int_equal(rc, -ENOSPC);
	assert_true(state_status(r->state).bytes < STATE_BYTES_MAX + STATE_ENTRY_MAX);
}

static void test_a_full_state_still_forgets(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	char name[32];

	fill(r, name);
	assert_int_equal(ASK(r, CLIENT_OPEN, client_open, S("who deletes needs a session")), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S("ns/d1")), 0);
	assert_int_equal(ASK(r, DATASET_DELETE, dataset, S("ns/d2")), 0);
	assert_int_equal(put_dataset(r, name, 1, 1, 0), 0);
}

static void test_a_full_state_does_not_grow_by_its_jobs(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	CLEANUP(mem_free) void *report = mem_calloc(1, STATE_REPORT_MAX);
	char name[32];

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(put_schedule(r, 10 * SECOND, 0), 0);
	assert_int_equal(ASK(r, JOB_ADD, job_add, S(DATASET), JOB_LOAD, S("")), 0);
	uint64_t job = r->value;
	fill(r, name);
	uint64_t bytes = state_status(r->state).bytes;
	tick(r, 10 * SECOND);
	assert_int_equal(ASK(r, JOB_END, job_end, S(DATASET), job, JOB_FAILED, {report, STATE_REPORT_MAX}),
			 0);
	assert_true(state_status(r->state).bytes <= bytes + 16);
}

static void test_a_record_that_stays_the_same_takes_no_memory(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();

	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	mem_fail_after(0, 1);
	int rc = put_dataset(r, DATASET, 1, 10, 0);
	mem_fail_after(-1, 0);
	assert_int_equal(rc, 0);
}

static void test_a_tick_does_what_is_due(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	uint8_t entry[STATE_TICK_MAX];
	struct state_answer a;

	assert_int_equal(state_due_ns(r->state), INT64_MAX);
	assert_int_equal(put_dataset(r, DATASET, 1, 10, 0), 0);
	assert_int_equal(build(r, 0), 1);
	for (uint32_t i = 0; i < 40; i++) {
		char holder[] = {(char)('A' + i), 0};
		assert_int_equal(ASK(r, PIN, pin, S(DATASET), 1, S(holder), SECOND), 0);
	}
	assert_int_equal(state_due_ns(r->state), r->now_ns + SECOND);
	uint32_t ticks = 0;
	for (; state_due_ns(r->state) != INT64_MAX; ticks++) {
		size_t len = state_tick(state_due_ns(r->state), entry);
		assert_int_equal(state_admits(r->state, entry, len), 0);
		assert_int_equal(state_apply(r->state, ++r->index, entry, len, &a), 0);
	}
	assert_int_equal(ticks, 3); /* not more at once than an entry may cost */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_dataset_comes_and_goes),
		cmocka_unit_test(test_one_builder_at_a_time),
		cmocka_unit_test(test_a_head_moves_from_what_was_expected),
		cmocka_unit_test(test_a_note_lives_as_long_as_its_version),
		cmocka_unit_test(test_a_collection_stops_at_the_oldest_build_that_runs),
		cmocka_unit_test(test_a_build_lives_until_it_ends),
		cmocka_unit_test(test_a_pin_that_outlived_its_dataset_is_told_so),
		cmocka_unit_test(test_versions_that_nobody_needs_go),
		cmocka_unit_test(test_a_tag_retains_its_version_until_it_moves),
		cmocka_unit_test(test_an_automatic_tag_expires_after_its_last_use),
		cmocka_unit_test(test_automatic_versions_push_out_only_each_other),
		cmocka_unit_test(test_guests_cannot_use_up_the_tags_of_others),
		cmocka_unit_test(test_a_moved_dataset_keeps_its_namespace),
		cmocka_unit_test(test_versions_grow_old),
		cmocka_unit_test(test_the_version_that_the_spec_names_stays),
		cmocka_unit_test(test_a_second_live_incarnation_is_refused),
		cmocka_unit_test(test_a_loss_told_twice_does_not_end_who_came_back),
		cmocka_unit_test(test_jobs_end_once_and_are_forgotten),
		cmocka_unit_test(test_schedules_begin_jobs),
		cmocka_unit_test(test_a_schedule_that_is_put_again_keeps_its_beat),
		cmocka_unit_test(test_quotas_change_hands_in_one_step),
		cmocka_unit_test(test_as_many_quotas_as_there_may_be_each_have_their_namespaces),
		cmocka_unit_test(test_who_may_read),
		cmocka_unit_test(test_the_list_of_who_is_revoked_has_each_once_and_an_end),
		cmocka_unit_test(test_shares_of_a_quota),
		cmocka_unit_test(test_what_changed_between_two_views),
		cmocka_unit_test(test_a_retry_does_not_double),
		cmocka_unit_test(test_the_session_unused_for_longest_gives_way),
		cmocka_unit_test(test_time_never_falls),
		cmocka_unit_test(test_an_entry_of_a_newer_format_stops_the_program),
		cmocka_unit_test(test_what_is_no_command_changes_nothing),
		cmocka_unit_test(test_a_full_state_still_forgets),
		cmocka_unit_test(test_a_full_state_does_not_grow_by_its_jobs),
		cmocka_unit_test(test_a_record_that_stays_the_same_takes_no_memory),
		cmocka_unit_test(test_a_tick_does_what_is_due),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
