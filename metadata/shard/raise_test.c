/*
 * Raises and restores of a whole group. LARDER_RAISED_FILES sets the number of pending files in the raise, which prints its cost.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/base/mem.h"
#include "common/namespace/extents.h"
#include "common/namespace/messages.h"
#include "metadata/shard/machine.h"
#include "metadata/shard/snapshot.h"

#define ID                  16u
#define FILES               4000u
#define FILES_PER_DIRECTORY 1000u

static void apply(struct shard_state *s, const uint8_t *entry, size_t len)
{
	struct machine_answer answer;

	assert_int_equal(shard_machine.apply(s, s->index + 1, entry, len, &answer), 0);
}

/* Returns the id of the inode in the reply, or 0. */
static uint64_t mutate(struct shard_state *s, NsRequest q)
{
	uint8_t entry[512];

	q.node = ns_text("n1");
	q.path_max = 1024;
	q.write_back = true;
	shard_entry_head(s->format, SHARD_MUTATE, ID, NS_SECOND, entry);
	apply(s, entry, SHARD_ENTRY_HEAD + larder__ns__request__pack(&q, entry + SHARD_ENTRY_HEAD));

	CLEANUP(ns_reply_free) NsReply *reply = larder__ns__reply__unpack(NULL, s->reply.len, s->reply.bytes);
	assert_int_equal(reply->error, 0);
	return reply->inode ? reply->inode->id : 0;
}

static void write_file(struct shard_state *s, uint64_t directory, char *name, uint64_t lease)
{
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG | 0644, .size = 4096};
	NsBlob *blob = &(NsBlob){NS_INIT(blob),
				 .lease = lease,
				 .sequence = 1,
				 .size = 4096,
				 .holders = (char *[]){ns_text("n1")},
				 .n_holders = 1};
	struct extent extent = {.length = 4096, .blob = {lease, 1}};

	(void)mutate(s, (NsRequest){NS_REQUEST(CREATE), .inode = directory, .path = name, .lease = lease,
				    .attributes = &attributes});
	(void)mutate(s, (NsRequest){NS_REQUEST(COMMIT), .lease = lease, .sequence = 1, .blobs = &blob,
				    .n_blobs = 1, .extents = {sizeof extent, (uint8_t *)&extent},
				    .attributes = &attributes});
	(void)mutate(s, (NsRequest){NS_REQUEST(RELEASE), .lease = lease});
}

static void fill(struct shard_state *s, uint64_t files)
{
	uint64_t directory = 0;
	char name[64];

	(void)mutate(s, (NsRequest){NS_REQUEST(IMPORT), .inode = NS_ROOT, .time_ns = NS_SECOND});
	for (uint64_t i = 0; i < files; i++) {
		(void)snprintf(name, sizeof name, "%llu", (unsigned long long)i);
		if (i % FILES_PER_DIRECTORY == 0)
			directory = mutate(
				s, (NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT, .path = name,
					       .attributes = &(NsInode){NS_INIT(inode), .mode = S_IFDIR}});
		write_file(s, directory, name, i + 1);
	}
}

static void one_entry_raises_all_pending_files_in_memory(void **state)
{
	const char *wanted = getenv("LARDER_RAISED_FILES");
	uint64_t files = wanted ? strtoull(wanted, NULL, 10) : FILES;
	struct namespace_usage before, after;
	uint8_t entry[SHARD_ENTRY_HEAD];
	struct shard_state *s = NULL;

	assert_int_equal(shard_state_new(NULL, &s), 0);
	fill(s, files);
	namespace_usage(kv_now(s->kv), ID, &before);
	assert_true(before.pending_changes >= files);
	assert_false(shard_store.is_used(s));

	clock_t began = clock();
	shard_entry_head(NAMESPACE_FORMAT_SERVED, SHARD_RAISE, 0, 0, entry);
	apply(s, entry, sizeof entry);
	print_message("%llu files, %llu MiB of records: %.2f s of CPU\n", (unsigned long long)files,
		      (unsigned long long)(kv_bytes(kv_now(s->kv)) >> 20),
		      (double)(clock() - began) / CLOCKS_PER_SEC);

	namespace_usage(kv_now(s->kv), ID, &after);
	assert_int_equal(s->format, NAMESPACE_FORMAT_SERVED);
	assert_int_equal(after.files, before.files);
	assert_int_equal(after.pending_changes, before.pending_changes);
	assert_int_equal(after.pending_bytes, files * 4096);
	assert_true(shard_store.is_used(s));
	(void)shard_machine.free(s);
}

/* What nodes are told after a backup of the time NS_SECOND is restored, and its sealed namespace is dropped. */
static int64_t last_restore_of_sealed(int64_t now_ns)
{
	const uint8_t request[] = {1u << 3, NS_OP(LAST_RESTORE)};
	uint8_t entry[SHARD_ENTRY_HEAD];
	struct namespace_reply answer = {};
	struct shard_state *s = nullptr;

	assert_int_equal(shard_state_new(nullptr, &s), 0);
	assert_int_equal(shard_open_namespace(s, ID), 0);
	assert_int_equal(shard_restore(s, 1), 0);
	shard_entry_head(s->format, SHARD_SEAL, ID, NS_SECOND, entry);
	apply(s, entry, sizeof entry);

	assert_int_equal(shard_restore(s, now_ns), 0);
	shard_entry_head(s->format, SHARD_DROP, ID, 0, entry);
	apply(s, entry, sizeof entry);
	assert_int_equal(namespace_query(shard_records(s), s->format, ID, now_ns,
					 (struct slice){request, sizeof request}, &answer),
			 0);
	CLEANUP(ns_reply_free) NsReply *reply = larder__ns__reply__unpack(nullptr, answer.len, answer.bytes);
	(void)mem_free(answer.bytes);
	(void)shard_machine.free(s);
	return reply->oldest_ns;
}

static void each_restore_of_a_deleted_namespace_has_its_own_time(void **state)
{
	assert_int_equal(last_restore_of_sealed(5 * NS_SECOND), 5 * NS_SECOND);
	assert_true(last_restore_of_sealed(100) >= NS_SECOND);
	assert_int_not_equal(last_restore_of_sealed(100), last_restore_of_sealed(200));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(one_entry_raises_all_pending_files_in_memory),
		cmocka_unit_test(each_restore_of_a_deleted_namespace_has_its_own_time)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
