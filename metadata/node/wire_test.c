/* Messages of the core survive their way as frames, and nothing else is taken for one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>

#include "common/base/bytes.h"
#include "metadata/node/wire.h"

static const struct raft_entry entries[] = {
	{8, 3, RAFT_NORMAL, 5, "first"}, {9, 3, RAFT_NORMAL, 0, NULL}, {10, 4, RAFT_CONF, 6, "second"}};
static const struct raft_snapshot snapshot = {99, 7, {3, {{1, false}, {4, true}, {UINT64_MAX, false}}}};

static const struct raft_message messages[] = {
	{.kind = RAFT_MSG_APPEND,
	 .from = 1,
	 .to = 2,
	 .term = 4,
	 .log_term = 3,
	 .index = 7,
	 .commit = 6,
	 .entries = entries,
	 .count = 3},
	{.kind = RAFT_MSG_APPEND, .from = 1, .to = 2, .term = 4},
	{.kind = RAFT_MSG_APPEND_RESP,
	 .reject = true,
	 .from = 2,
	 .to = 1,
	 .term = 4,
	 .index = 7,
	 .reject_hint = 5,
	 .log_term = 2,
	 .context = RAFT_LOST},
	{.kind = RAFT_MSG_SNAPSHOT, .from = 1, .to = 3, .term = 7, .snapshot = &snapshot},
	{.kind = RAFT_MSG_HEARTBEAT, .from = 1, .to = 2, .term = 4, .commit = 7, .context = UINT64_MAX},
	{.kind = RAFT_MSG_PRE_VOTE_RESP, .reject = true, .from = UINT64_MAX, .to = 1, .term = 9},
};

static void assert_same(const struct raft_message *a, const struct raft_message *b)
{
	assert_int_equal(a->kind, b->kind);
	assert_int_equal(a->reject, b->reject);
	assert_memory_equal(&a->from, &b->from,
			    offsetof(struct raft_message, entries) - offsetof(struct raft_message, from));
	assert_int_equal(a->count, b->count);
	for (uint32_t i = 0; i < a->count; i++) {
		assert_int_equal(a->entries[i].index, b->entries[i].index);
		assert_int_equal(a->entries[i].term, b->entries[i].term);
		assert_int_equal(a->entries[i].kind, b->entries[i].kind);
		assert_int_equal(a->entries[i].len, b->entries[i].len);
		assert_int_equal(a->entries[i].data == NULL, b->entries[i].data == NULL);
		if (a->entries[i].len)
			assert_memory_equal(a->entries[i].data, b->entries[i].data, a->entries[i].len);
	}
	assert_int_equal(a->snapshot == NULL, b->snapshot == NULL);
	if (!a->snapshot || !b->snapshot)
		return;
	assert_int_equal(a->snapshot->index, b->snapshot->index);
	assert_int_equal(a->snapshot->term, b->snapshot->term);
	assert_int_equal(a->snapshot->members.count, b->snapshot->members.count);
	for (uint32_t i = 0; i < a->snapshot->members.count; i++) {
		assert_int_equal(a->snapshot->members.m[i].id, b->snapshot->members.m[i].id);
		assert_int_equal(a->snapshot->members.m[i].learner, b->snapshot->members.m[i].learner);
	}
}

static void messages_arrive_as_they_were_sent(void **state)
{
	struct wire_message *got = test_malloc(sizeof *got);

	for (size_t i = 0; i < LENGTH(messages); i++) {
		size_t len = wire_message_bytes(&messages[i]);
		uint8_t *bytes = test_malloc(len);
		struct frame f;
		wire_message_encode(5, &messages[i], bytes);
		assert_int_equal(frame_decode(bytes, len, 1 << 16, &f), 0);
		assert_int_equal(f.type, WIRE_RAFT);
		assert_int_equal(f.len, len - FRAME_HEADER_BYTES);
		assert_int_equal(wire_message_decode(f.body, f.len, got), 0);
		assert_int_equal(got->group, 5);
		assert_same(&messages[i], &got->m);
		for (uint32_t cut = 0; cut < f.len; cut++)
			assert_int_equal(wire_message_decode(f.body, cut, got), -EBADMSG);
		test_free(bytes);
	}
	test_free(got);
}

/* A body whose 32 bits at @at are @value instead. */
static int decode_with(const struct raft_message *m, size_t at, uint32_t value)
{
	static struct wire_message got;
	uint8_t bytes[1024];
	size_t len = wire_message_bytes(m);

	assert_true(len <= sizeof bytes);
	wire_message_encode(0, m, bytes);
	put_le32(bytes + FRAME_HEADER_BYTES + at, value);
	return wire_message_decode(bytes + FRAME_HEADER_BYTES, len - FRAME_HEADER_BYTES, &got);
}

static void bodies_that_contradict_themselves_are_refused(void **state)
{
	enum { AT_KIND = 4, AT_COUNT = 72, AT_LEN = 76 + 12, AT_MEMBERS = 72 + 16, AT_LEARNER = 72 + 20 + 8 };

	assert_int_equal(decode_with(&messages[0], AT_KIND, RAFT_MSG_APPEND), 0);
	assert_int_equal(decode_with(&messages[0], AT_KIND, 0), -EBADMSG);
	assert_int_equal(decode_with(&messages[0], AT_KIND, 1u << 8), -EBADMSG);
	assert_int_equal(decode_with(&messages[0], AT_KIND, 1u << 9 | RAFT_MSG_APPEND), -EBADMSG);
	assert_int_equal(decode_with(&messages[0], AT_KIND, RAFT_MSG_HEARTBEAT),
			 -EBADMSG); /* bytes are left */
	assert_int_equal(decode_with(&messages[0], AT_COUNT, RAFT_ENTRIES_MAX + 1), -EBADMSG);
	assert_int_equal(decode_with(&messages[0], AT_COUNT, 4), -EBADMSG);
	assert_int_equal(decode_with(&messages[0], AT_LEN, UINT32_MAX), -EBADMSG);
	assert_int_equal(decode_with(&messages[3], AT_MEMBERS, RAFT_MEMBERS_MAX + 1), -EBADMSG);
	assert_int_equal(decode_with(&messages[3], AT_LEARNER, 2), -EBADMSG);
}

static void the_longest_append_is_as_long_as_is_said(void **state)
{
	static struct raft_entry all[RAFT_ENTRIES_MAX];
	struct raft_message m = {.kind = RAFT_MSG_APPEND, .entries = all, .count = RAFT_ENTRIES_MAX};

	all[7].len = 1000;
	assert_int_equal(wire_message_bytes(&m), FRAME_HEADER_BYTES + wire_append_max(1000));
}

static void greetings_arrive_as_they_were_sent(void **state)
{
	const struct wire_hello in = {.cluster = UINT64_MAX,
				      .from = 1,
				      .to = 2,
				      .purpose = WIRE_SNAPSHOT,
				      .address = "master-0.larder:7069"};
	uint8_t bytes[WIRE_HELLO_MAX];
	struct wire_hello out;
	struct frame f;

	size_t len = wire_hello_encode(&in, bytes);
	assert_int_equal(frame_decode(bytes, len, 64, &f), 0);
	assert_int_equal(f.type, WIRE_HELLO);
	assert_int_equal(wire_hello_decode(f.body, f.len, &out), 0);
	assert_true(out.cluster == in.cluster && out.from == 1 && out.to == 2 &&
		    out.purpose == WIRE_SNAPSHOT);
	assert_string_equal(out.address, in.address);
	assert_int_equal(wire_hello_decode(f.body, 27, &out), -EBADMSG);
	bytes[FRAME_HEADER_BYTES + 30] = '\n';
	assert_int_equal(wire_hello_decode(f.body, f.len, &out), -EBADMSG);
	bytes[FRAME_HEADER_BYTES + 30] = 'x';
	put_le32(bytes + FRAME_HEADER_BYTES + 24, WIRE_SNAPSHOT + 1);
	assert_int_equal(wire_hello_decode(f.body, f.len, &out), -EBADMSG);
}

static void addresses_of_others_arrive_as_they_were_sent(void **state)
{
	const struct wire_where in = {.member = 4, .address = "master-3.larder:7069"};
	uint8_t bytes[WIRE_WHERE_MAX];
	struct wire_where out;
	struct frame f;

	size_t len = wire_where_encode(&in, bytes);
	assert_int_equal(frame_decode(bytes, len, 64, &f), 0);
	assert_int_equal(f.type, WIRE_WHERE);
	assert_int_equal(wire_where_decode(f.body, f.len, &out), 0);
	assert_int_equal(out.member, 4);
	assert_string_equal(out.address, in.address);
	assert_int_equal(wire_where_decode(f.body, 8, &out), 0);
	assert_string_equal(out.address, "");
	assert_int_equal(wire_where_decode(f.body, 7, &out), -EBADMSG);
	bytes[FRAME_HEADER_BYTES + 10] = '\n';
	assert_int_equal(wire_where_decode(f.body, f.len, &out), -EBADMSG);
	put_le64(bytes + FRAME_HEADER_BYTES, RAFT_NOBODY);
	assert_int_equal(wire_where_decode(f.body, 8, &out), -EBADMSG);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(messages_arrive_as_they_were_sent),
		cmocka_unit_test(the_longest_append_is_as_long_as_is_said),
		cmocka_unit_test(greetings_arrive_as_they_were_sent),
		cmocka_unit_test(addresses_of_others_arrive_as_they_were_sent),
		cmocka_unit_test(bodies_that_contradict_themselves_are_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
