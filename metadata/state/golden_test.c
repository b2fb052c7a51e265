/* Entries, hash and saved state are a contract between masters of different versions: other bytes are another format. */
#include "common/base/bytes.h"
#include "metadata/state/test_rig.h"

#define D {"ns/set", 6}
#define N {"node-1", 6}
#define T 1767225600000000000 /* 2026-01-01 */

/* Of the state after all of them, and SHA-256 of what it saves. */
#define HASH  UINT64_C(0x0b86304ce9a982fa)
#define SAVED "aa58e3e58d09d9d090d8ca10268bf417763910df6dc5e4514077250baf067fa6"

/* One of each, in an order in which all are done. */
static const struct {
	const char *hex; /* the entry */
	struct command c;
} golden[] = {
	{"010001000000faed517286180000", {.kind = COMMAND_TICK}},
	{"010003000000faed517286180000066e6f64652d31", {.kind = COMMAND_CLIENT_OPEN, .client_open = {N}}},
	{"01000a000000faed5172861802ac02066e732f73657407000a80c0e285e3688080808004808040040a026e73",
	 {.kind = COMMAND_DATASET_PUT,
	  .client = 2,
	  .number = 300,
	  .dataset_put = {D, 7, 0, 10, 3600000000000, 1 << 30, 1 << 20, {"\x0a\x02ns", 4}, 0, 0}}},
	{"010014000000faed517286180000066e732f736574066e6f64652d3180d88ee16f",
	 {.kind = COMMAND_LEASE_TAKE, .lease_take = {D, N, 30000000000}}},
	{"010015000000faed517286180000066e732f7365740480b09dc2df01",
	 {.kind = COMMAND_LEASE_RENEW, .lease_renew = {D, 4, 60000000000}}},
	{"010017000000faed517286180000066e732f7365740400",
	 {.kind = COMMAND_BUILD_BEGIN, .build_begin = {D, 4, 0}}},
	{"010018000000faed517286180000066e732f73657405", {.kind = COMMAND_BUILD_END, .build_end = {D, 5}}},
	{"010017000000faed517286180000066e732f7365740400",
	 {.kind = COMMAND_BUILD_BEGIN, .build_begin = {D, 4, 0}}},
	{"010019000000faed517286180000066e732f7365740600010203000000000000000000000000000000000000"
	 "000000000000000000000091c4cca1d4cad9bb8801",
	 {.kind = COMMAND_HEAD_MOVE, .head_move = {D, 6, 0, {{1, 2, 3}}, 0x8877665544332211}}},
	{"010017000000faed517286180000066e732f7365740401",
	 {.kind = COMMAND_BUILD_BEGIN, .build_begin = {D, 4, 1}}},
	{"010019000000faed517286180000066e732f7365740701040506000000000000000000000000000000000000"
	 "000000000000000000000009",
	 {.kind = COMMAND_HEAD_MOVE, .head_move = {D, 7, 1, {{4, 5, 6}}, 9}}},
	{"010016000000faed517286180000066e732f73657404", {.kind = COMMAND_LEASE_DROP, .lease_drop = {D, 4}}},
	{"01000d000000faed517286180000066e732f73657401066e6f64652d3180e497d012",
	 {.kind = COMMAND_PIN, .pin = {D, 1, N, 5000000000}}},
	{"01000e000000faed517286180000066e732f73657401066e6f64652d31",
	 {.kind = COMMAND_UNPIN, .unpin = {D, 1, N}}},
	{"01000c000000faed517286180000066e732f73657401", {.kind = COMMAND_VERSION_DROP, .version = {D, 1}}},
	{"01001e000000faed517286180000066e6f64652d3163808080800404696e666f",
	 {.kind = COMMAND_MEMBER_JOIN, .member_join = {N, 99, 1 << 30, {"info", 4}}}},
	{"01001f000000faed517286180000066e6f64652d3109",
	 {.kind = COMMAND_MEMBER_LOST, .member_lost = {N, 9}}},
	{"010020000000faed517286180000066e6f64652d31", {.kind = COMMAND_MEMBER_REMOVE, .member = {N}}},
	{"010028000000faed517286180000066e732f736574010473706563",
	 {.kind = COMMAND_JOB_ADD, .job_add = {D, JOB_LOAD, {"spec", 4}}}},
	{"010029000000faed517286180000066e732f7365740a04067265706f7274",
	 {.kind = COMMAND_JOB_END, .job_end = {D, 10, JOB_PARTLY, {"report", 6}}}},
	{"01002a000000faed517286180000066e732f736574076e696768746c79038094ebdc038080e8ef9eca9cc318"
	 "00",
	 {.kind = COMMAND_SCHEDULE_PUT,
	  .schedule_put = {D, {"nightly", 7}, JOB_SYNC, 1000000000, T, {"", 0}}}},
	{"01002a000000faed517286180000066e732f736574067765656b6c79028094ebdc038080e8ef9eca9cc31800",
	 {.kind = COMMAND_SCHEDULE_PUT,
	  .schedule_put = {D, {"weekly", 6}, JOB_EVICT, 1000000000, T, {"", 0}}}},
	{"01002b000000faed517286180000066e732f736574076e696768746c79",
	 {.kind = COMMAND_SCHEDULE_DELETE, .schedule = {D, {"nightly", 7}}}},
	{"010032000000faed51728618000002040171000a05026e730171",
	 {.kind = COMMAND_QUOTAS_PUT, .quotas_put = {2, {"\001q\000\012", 4}, {"\002ns\001q", 5}}}},
	{"01003c000000faed517286180000026e730167030373657406056f74686572",
	 {.kind = COMMAND_GRANT_PUT, .grant_put = {{"ns", 2}, {"g", 1}, 3, {"set", 3}, {"\005other", 6}}}},
	{"01003c000000faed517286180000026e730168030373657406056f74686572",
	 {.kind = COMMAND_GRANT_PUT, .grant_put = {{"ns", 2}, {"h", 1}, 3, {"set", 3}, {"\005other", 6}}}},
	{"01003d000000faed517286180000026e730167",
	 {.kind = COMMAND_GRANT_DELETE, .grant = {{"ns", 2}, {"g", 1}}}},
	{"01000b000000faed517286180000086e732f6f74686572",
	 {.kind = COMMAND_DATASET_DELETE, .dataset = {{"ns/other", 8}}}},
};

static void test_entries_hash_and_saved_state(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct command other = golden[2].c;
	char hex[1000];
	size_t len;

	other.dataset_put.dataset = slice_of("ns/other");
	other.client = 0;
	r->now_ns = T;
	assert_int_equal(ask(r, &other), 0);
	for (uint32_t i = 0; i < LENGTH(golden); i++) {
		assert_int_equal(ask(r, &golden[i].c), 0);
		hex_encode(r->entry, r->len, hex);
		assert_string_equal(hex, golden[i].hex);
	}
	assert_int_equal(state_status(r->state).hash, HASH);
	uint8_t *bytes = save(r->state, 1000, &len);
	struct hash256 saved = hash256_of(bytes, len);
	hash256_hex(&saved, hex);
	(void)mem_free(bytes);
	assert_string_equal(hex, SAVED);
}

static void test_entries_that_revoke(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	char hex[100];

	r->now_ns = T;
	assert_int_equal(ASK(r, REVOKE, revoke, S("node/a")), 0);
	hex_encode(r->entry, r->len, hex);
	assert_string_equal(hex, "010046000000faed517286180000066e6f64652f61");
	assert_int_equal(ASK(r, REVOKE, revoke, S("node/b")), 0);
	assert_int_equal(ASK(r, READMIT, revoke, S("node/a")), 0);
	hex_encode(r->entry, r->len, hex);
	assert_string_equal(hex, "010047000000faed517286180000066e6f64652f61");
	assert_int_equal(state_status(r->state).hash, UINT64_C(0x640fbb693c34f8f4));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_entries_hash_and_saved_state),
		cmocka_unit_test(test_entries_that_revoke),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
