/* Replicas that are given the same entries hold the same, however each of them came to its state. */
#include <inttypes.h>

#include "common/base/rng.h"
#include "metadata/state/save.h"
#include "metadata/state/test_rig.h"

static const char *const datasets[] = {"a/x", "a/y", "b/x", "b/long-name"};
static const char *const names[] = {"n1", "n2", "n3", "a", "b"};

#define PICK(rng, list) slice_of((list)[rng_below(rng, LENGTH(list))])

/* The record that *r names, so that most commands name tokens, builds and ids that there are; else all zero behind its key. */
static void look(const struct rig *rig, struct record *r)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;

	assert_int_equal(state_view_new(rig->state, &v), 0);
	if (r->kind == RECORD_JOB ? query_next(v, RECORD_NAME, true, r) : query_get(v, r))
		r->second = (struct slice){NULL, 0}; /* went with the view, as all texts of the record */
}

/* Mostly @real, else a small number. */
static uint64_t mostly(struct rng *rng, uint64_t real)
{
	return real && rng_below(rng, 8) ? real : 1 + rng_below(rng, 4);
}

static struct command pick_dataset_command(struct rng *rng, const struct rig *r)
{
	struct slice d = PICK(rng, datasets), n = PICK(rng, names);
	struct record head = {.kind = RECORD_HEAD, .name = d};
	look(r, &head);
	uint64_t token = mostly(rng, head.head.token), build = mostly(rng, head.head.build);
	uint64_t few = 1 + rng_below(rng, 4), version = mostly(rng, head.head.version);
	struct hash256 root = hash256_of(&token, sizeof token);

	switch (rng_below(rng, 16)) {
	case 0:
		return (struct command){.kind = COMMAND_DATASET_PUT,
					.dataset_put = {d, few, rng_below(rng, 5), few,
							rng_below(rng, 3) * 20 * SECOND, few, 0, n, 0, 0}};
	case 1:
		if (rng_below(rng, 8) > 0)
			break;
		return (struct command){.kind = COMMAND_DATASET_DELETE, .dataset = {d}};
	case 2:
		return (struct command){.kind = COMMAND_VERSION_DROP,
					.version = {d, mostly(rng, version - 1)}};
	case 3:
		return (struct command){.kind = COMMAND_PIN,
					.pin = {d, version, n, rng_below(rng, 3) * 5 * SECOND}};
	case 4:
		return (struct command){.kind = COMMAND_UNPIN, .unpin = {d, version, n}};
	case 5:
		return (struct command){.kind = COMMAND_LEASE_RENEW, .lease_renew = {d, token, few * SECOND}};
	case 6:
		return (struct command){.kind = COMMAND_LEASE_DROP, .lease_drop = {d, token}};
	case 7:
	case 8:
		return (struct command){.kind = COMMAND_BUILD_BEGIN,
					.build_begin = {d, token, rng_below(rng, 2) * version}};
	case 9:
		return (struct command){.kind = COMMAND_BUILD_END, .build_end = {d, build}};
	case 10:
	case 11:
	case 12:
	case 13:
		return (struct command){
			.kind = COMMAND_HEAD_MOVE,
			.head_move = {d, build, rng_below(rng, 8) ? head.head.version : few, root, few}};
	default:
		break;
	}
	return (struct command){.kind = COMMAND_LEASE_TAKE, .lease_take = {d, n, few * SECOND}};
}

/* One quota or two, and who has them. */
static struct command pick_quotas(struct rng *rng)
{
	static uint8_t quotas[64], owners[64];
	size_t len = quota_row_add(&(struct quota_row){S("a"), 0, rng_below(rng, 5)}, quotas, 0), n = 0;

	if (rng_below(rng, 2))
		len = quota_row_add(&(struct quota_row){S("b"), 0, 0}, quotas, len);
	if (rng_below(rng, 2))
		n = owner_row_add(&(struct owner_row){S("n1"), S("a")}, owners, n);
	if (rng_below(rng, 2))
		n = owner_row_add(&(struct owner_row){S("n2"), S("b")}, owners, n);
	return (struct command){.kind = COMMAND_QUOTAS_PUT,
				.quotas_put = {rng_below(rng, 3), {quotas, len}, {owners, n}}};
}

static struct command pick_other_command(struct rng *rng, const struct rig *r)
{
	struct slice d = PICK(rng, datasets), n = PICK(rng, names), m = PICK(rng, names);
	struct record member = {.kind = RECORD_MEMBER, .name = n}, job = {.kind = RECORD_JOB, .name = d};
	look(r, &member);
	look(r, &job);
	uint64_t few = 1 + rng_below(rng, 3);

	switch (rng_below(rng, 13)) {
	case 0:
		return (struct command){.kind = COMMAND_MEMBER_JOIN, .member_join = {n, few, few * 1000, m}};
	case 1:
		return (struct command){.kind = COMMAND_MEMBER_LOST,
					.member_lost = {n, mostly(rng, member.member.incarnation)}};
	case 2:
		return (struct command){.kind = COMMAND_MEMBER_REMOVE, .member = {n}};
	case 3:
		return (struct command){.kind = COMMAND_JOB_ADD, .job_add = {d, few, n}};
	case 4:
		return (struct command){.kind = COMMAND_JOB_END,
					.job_end = {d, mostly(rng, job.number), 1 + few, n}};
	case 5:
		return (struct command){.kind = COMMAND_SCHEDULE_PUT,
					.schedule_put = {d, n, few, few * 3 * SECOND, 0, m}};
	case 6:
		return (struct command){.kind = COMMAND_SCHEDULE_DELETE, .schedule = {d, n}};
	case 7:
		return (struct command){.kind = COMMAND_GRANT_PUT, .grant_put = {n, m, few, m, {NULL, 0}}};
	case 8:
		return (struct command){.kind = COMMAND_GRANT_DELETE, .grant = {n, m}};
	case 9:
		return (struct command){.kind = COMMAND_CLIENT_OPEN, .client_open = {n}};
	case 10:
		return pick_quotas(rng);
	case 11:
		return (struct command){.kind = few > 1 ? COMMAND_REVOKE : COMMAND_READMIT, .revoke = {n}};
	default:
		return (struct command){.kind = COMMAND_TICK};
	}
}

static struct command pick(struct rng *rng, const struct rig *r, uint64_t client)
{
	struct command c = rng_below(rng, 4) ? pick_dataset_command(rng, r) : pick_other_command(rng, r);
	struct record session = {.kind = RECORD_CLIENT, .number = client};

	if (client && rng_below(rng, 2)) {
		look(r, &session);
		c.client = client;
		c.number = session.client.number + (rng_below(rng, 8) > 0);
	}
	return c;
}

/* Its next life begins with what it saved. */
static void restore(struct state **s, struct rng *rng)
{
	size_t len;
	uint8_t *bytes = save(*s, 1 + rng_below(rng, 5000), &len);
	struct state *new = NULL;

	assert_int_equal(load(bytes, len, 1 + rng_below(rng, 5000), &new), 0);
	(void)state_free(*s);
	*s = new;
	(void)mem_free(bytes);
}

/* One is restored at random points, and has no memory at others; the other just goes on. */
static void test_replicas_agree_after_every_entry(void **state)
{
	const char *text = getenv("SEED");
	uint64_t seed = text ? strtoull(text, NULL, 10) : 1, client = 0, done[256] = {0};
	struct rng rng = rng_seeded(seed);
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct state *other = NULL;

	print_message("seed %" PRIu64 ": SEED=%" PRIu64 " repeats it\n", seed, seed);
	assert_int_equal(state_new(&other), 0);
	for (uint32_t i = 0; i < 60000; i++) {
		struct state_answer a;
		struct command c = pick(&rng, r, client);
		r->now_ns += (int64_t)rng_below(&rng, SECOND / 4) - SECOND / 100;
		done[c.kind] += ask(r, &c) == 0;
		if (c.kind == COMMAND_CLIENT_OPEN)
			client = r->value;
		assert_int_equal(state_apply(r->state, ++r->index, NULL, 0, &a), 0);
		if (i % 8 == 0)
			mem_fail_after((int64_t)rng_below(&rng, 60), 0);
		int rc = state_apply(other, r->index - 1, r->entry, r->len, &a);
		mem_fail_after(-1, 0);
		if (rc == -ENOMEM)
			rc = state_apply(other, r->index - 1, r->entry, r->len, &a);
		assert_int_equal(rc, 0);
		struct answer is;
		assert_int_equal(answer_decode(a.bytes, a.len, &is), 0);
		assert_int_equal(is.value, r->value);
		assert_int_equal(state_apply(other, r->index, NULL, 0, &a), 0);
		struct state_status want = state_status(r->state);
		assert_same(other, &want);
		if (rng_below(&rng, 300) == 0)
			restore(&other, &rng);
		if (i % 500 == 0)
			state_check(other);
	}
	(void)state_free(other);
	for (uint32_t kind = COMMAND_TICK; kind <= COMMAND_READMIT; kind++)
		if (done[kind])
			print_message("%" PRIu32 ": %" PRIu64 ", ", kind, done[kind]);
	print_message("commands of each kind done\n");
	assert_true(done[COMMAND_HEAD_MOVE] > 100 && done[COMMAND_BUILD_END] > 100 &&
		    done[COMMAND_JOB_END] > 100);
}

/* ---- saved states that are damaged ---- */

static void test_a_damaged_stream_is_refused(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	struct state *s = NULL;
	size_t len;

	assert_int_equal(ASK(r, DATASET_PUT, dataset_put, .dataset = S("a/x"), .keep_versions = 1), 0);
	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("n1"), 1, 1000, S("")), 0);
	uint8_t *bytes = save(r->state, 100, &len);
	for (size_t at = 0; at < len; at++) {
		assert_int_not_equal(load(bytes, at, 7, &s), 0);
		bytes[at] ^= 1;
		assert_int_not_equal(load(bytes, len, 1000, &s), 0);
		bytes[at] ^= 1;
	}
	assert_int_equal(load(bytes, len, 1, &s), 0);
	assert_int_equal(state_status(s).hash, state_status(r->state).hash);
	(void)state_free(s);
	(void)mem_free(bytes);
}

/* Sets the checksums right. */
static void seal(uint8_t *bytes, size_t len)
{
	uint32_t crc = 0;

	for (size_t at = SAVE_BEGIN; at < len;) {
		size_t rest = get_le32(bytes + at);
		crc = crc32c(crc, bytes + at + SAVE_FRAME_HEAD, rest);
		put_le32(bytes + at + 4, crc);
		at += SAVE_FRAME_HEAD + rest;
	}
}

static void test_a_saved_state_that_would_give_ids_twice_is_refused(void **state)
{
	CLEANUP(rig_free) struct rig *r = rig_new();
	CLEANUP(state_free) struct state *s = NULL;
	size_t len, last_id_at = SAVE_BEGIN + SAVE_FRAME_HEAD + 8;

	assert_int_equal(ASK(r, MEMBER_JOIN, member_join, S("n1"), 1, 1000, S("")), 0);
	uint64_t last_id = r->value;
	CLEANUP(mem_free) void *p = save(r->state, 100, &len);
	uint8_t *bytes = p;
	put_le64(bytes + last_id_at, last_id - 1);
	seal(bytes, len);
	assert_int_equal(load(bytes, len, len, &s), -ERR_CORRUPT);
	put_le64(bytes + last_id_at, last_id);
	seal(bytes, len);
	assert_int_equal(load(bytes, len, len, &s), 0);
}

/* ---- how much it takes ---- */

static uint64_t rss_anon_kib(void)
{
	FILE *f = fopen("/proc/self/status", "re");
	char line[256];
	unsigned long long kib = 0;

	assert_non_null(f);
	while (fgets(line, sizeof line, f))
		(void)sscanf(line, "RssAnon: %llu kB", &kib);
	(void)fclose(f);
	return kib;
}

/* As the operator would: a spec of some 200 bytes, a first version, its own sync. */
static void add_dataset(struct rig *r, uint32_t i, const uint8_t spec[200])
{
	char name[64];
	struct hash256 root = hash256_of(&i, sizeof i);

	(void)snprintf(name, sizeof name, "team-%u/dataset-%06u", i % 500, i);
	assert_int_equal(ASK(r, DATASET_PUT, dataset_put, .dataset = S(name), .generation = 1,
			     .keep_versions = 10, .spec = {spec, 200}),
			 0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(name), S("node-1"), SECOND), 0);
	uint64_t token = r->value;
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(name), token, 0), 0);
	assert_int_equal(ASK(r, HEAD_MOVE, head_move, S(name), r->value, 0, root, 7), 0);
	assert_int_equal(ASK(r, LEASE_DROP, lease_drop, S(name), token), 0);
}

static void test_a_hundred_thousand_datasets(void **state)
{
	uint64_t before = rss_anon_kib();
	CLEANUP(rig_free) struct rig *r = rig_new();
	uint8_t spec[200];

	memset(spec, 'x', sizeof spec);
	for (uint32_t i = 0; i < 100000; i++)
		add_dataset(r, i, spec);
	struct state_status st = state_status(r->state);
	uint64_t kib = rss_anon_kib() - before;
	print_message("100,000 datasets: %" PRIu64 " MiB of RssAnon, %" PRIu64 " MiB as counted, %" PRIu64
		      " records\n",
		      kib >> 10, st.bytes >> 20, st.records);
#ifndef LARDER_SANITIZE
	assert_true(kib < 256u << 10); /* the goal is 96 MiB for the whole master */
	assert_true(kib << 10 < st.bytes * 5 / 4);
#endif
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_hundred_thousand_datasets), /* first: the heap is still empty */
		cmocka_unit_test(test_replicas_agree_after_every_entry),
		cmocka_unit_test(test_a_damaged_stream_is_refused),
		cmocka_unit_test(test_a_saved_state_that_would_give_ids_twice_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
