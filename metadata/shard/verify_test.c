/*
 * The check of a data group's records notices each one that is missing, except in a namespace that is being deleted.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/namespace/extents.h"
#include "common/namespace/messages.h"
#include "metadata/shard/machine.h"
#include "metadata/shard/verify.h"

#define ID 16u

static void apply(struct shard_state *s, enum shard_command command, uint64_t id, NsRequest q)
{
	uint8_t entry[512];
	struct machine_answer answer;

	q.node = ns_text("n1");
	q.path_max = 100;
	q.write_back = true;
	q.format = SHARD_FORMAT;
	shard_entry_head(SHARD_FORMAT, command, id, NS_SECOND, entry);
	size_t len = SHARD_ENTRY_HEAD + larder__ns__request__pack(&q, entry + SHARD_ENTRY_HEAD);
	assert_int_equal(shard_machine.apply(s, s->index + 1, entry, len, &answer), 0);
}

static void write_file(struct shard_state *s, uint64_t id)
{
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG, .size = 3};
	NsBlob *blob = &(NsBlob){
		NS_INIT(blob), .lease = 5, .sequence = 1, .size = 3, .holders = (char *[]){ns_text("n1")},
		.n_holders = 1};
	struct extent extent = {.length = 3, .blob = {5, 1}};

	apply(s, SHARD_MUTATE, id, (NsRequest){NS_REQUEST(IMPORT), .inode = NS_ROOT});
	apply(s, SHARD_MUTATE, id,
	      (NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT, .path = ns_text("f"), .lease = 5,
			  .attributes = &attributes});
	apply(s, SHARD_MUTATE, id,
	      (NsRequest){NS_REQUEST(COMMIT), .lease = 5, .sequence = 1, .blobs = &blob, .n_blobs = 1,
			  .extents = {sizeof extent, (uint8_t *)&extent}, .attributes = &attributes});
	apply(s, SHARD_MUTATE, id, (NsRequest){NS_REQUEST(RELEASE), .lease = 5, .closed = true});
}

static struct shard_defect verify_without(const struct shard_state *s, char table, bool is_sealed)
{
	const uint8_t seal[9] = {'T', [8] = ID};
	struct shard_verifier v = {0};

	for (struct kv_record r = {.key = {"", 0}}; kv_next(kv_now(s->kv), r.key, true, &r) == 0;)
		if (namespace_of_key(r.key) != ID || ((const char *)r.key.p)[9] != table)
			shard_verifier_add(&v, &r);
	if (is_sealed)
		shard_verifier_add(&v, &(struct kv_record){.key = {seal, sizeof seal}});
	return shard_verifier_end(&v);
}

static void a_missing_record_is_found(void **state)
{
	struct shard_state *s;

	assert_int_equal(shard_state_new(NULL, &s), 0);
	apply(s, SHARD_RAISE, 0, (NsRequest){NS_INIT(request)});
	write_file(s, ID);
	write_file(s, ID + 16);
	assert_null(verify_without(s, 0, false).text);
	for (const char *table = "ABCDEHIOQT"; *table; table++) {
		assert_int_equal(verify_without(s, *table, false).namespace_id, ID);
		assert_null(verify_without(s, *table, true).text);
	}
	(void)shard_machine.free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(a_missing_record_is_found)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
