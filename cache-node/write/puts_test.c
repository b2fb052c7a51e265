/*
 * Bursts of small PUTs in the simulated world, which a delegation answers.
 */
#include "cache-node/write/test_burst.h"

/* No mount has looked at the directory. The store has objects that its listing lacks. */
static void burst_of_puts(void)
{
	const unsigned unseen = FILES_MAX / 2;
	struct text read = {""};

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.replicas = 1 + (uint32_t)below(2);
	world.one_lost_reply_in = UINT64_MAX;
	world.store_never_stalls = true;
	world_use_delegations();
	world_store_metadata();
	store_set("out/stored", "stored", NULL, true);
	must(put_object(enter(0), "first", "first", false));
	fiber_sleep(10 * NS_PER_S); /* the store's conditions have been tested by then */
	for (unsigned i = 0; i < 3; i++)
		must(put_object(enter(0), text_of("out/f%u", i).s, content_of(i).s, false));
	store_set(text_of("out/f%u", unseen).s, "unseen", NULL, true);
	uint64_t calls = world.calls;

	for (unsigned i = 3; i < FILES_MAX; i++)
		must(put_object(enter(0), text_of("out/f%u", i).s, content_of(i).s, false));
	calls = world.calls - calls;
	require(calls <= FILES_MAX / 2, "%" PRIu64 " calls to the masters", calls);
	must(put_object(enter(0), "out/f3", content_of(3).s, false));
	must(put_object(enter(0), "out/stored", "replaced", false));
	must(read_file(enter(1), "out/stored", &read));
	require(strcmp(read.s, "replaced") == 0, "the replaced object reads as \"%s\"", read.s);
	job.is_guest = true;
	job.ended = FILES_MAX;
	memset(job.acknowledged, true, sizeof job.acknowledged);
	flush_and_verify();
	require(is_stored("out/stored", "replaced"), "an older object was not replaced");
	require(count_objects("unseen") == 1, "the unseen object has no conflict copy");
}

/* Its client waits for the RELEASE, and no other request will come to take that along. */
static void single_put(void)
{
	struct volume_file *f = NULL;

	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	must(create_file(enter(0), NULL, &f));
	must(change(enter(0), (NsRequest){NS_REQUEST(RENAME), .inode = file_id(f), .to_inode = NS_ROOT,
					  .to_path = ns_text("key"), .prefixes = true}));
	require(closes_at_once(0, f), "the RELEASE has waited");
}

static void put_is_abandoned(void)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	struct volume_file *f = NULL;

	job.is_guest = job.puts = true;
	start(2);
	world.one_lost_reply_in = UINT64_MAX;
	write_burst_and_stop();
	must(volume_create_file(enter(0), NULL, (struct volume_name){0, "out/abandoned"},
				&(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}, &created, &f));
	require(created->answered_by, "nothing was delegated");
	must(append(f, "fragment"));
	if (below(2))
		must(volume_sync(f));
	if (below(2))
		volume_close(f, true);
	else
		node_restart(0);
	finish();
	fiber_sleep(15 * 60 *
		    NS_PER_S); /* a lease that the next worker has replayed ends at its second tidying */
	require(find(enter(1), "out/abandoned", &(NsInode){NS_INIT(inode)}) == -ENOENT &&
			!count_objects("fragment"),
		"the object has appeared");
	require(!volume_local_bytes(enter(0)) && !volume_local_bytes(enter(1)), "blobs or logs are left");
}

/* The masters have the file, but its delegation is given up before they get its data. */
static void put_outlives_its_log(void)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	struct volume_file *f = NULL;

	job.is_guest = job.puts = true;
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	write_burst_and_stop();
	must(volume_create_file(enter(0), NULL, (struct volume_name){0, "out/late"},
				&(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}, &created, &f));
	require(created->answered_by, "nothing was delegated");
	fiber_sleep(NS_PER_S / 2);
	world.nodes[0].cut_off_until_ns = fibers.now_ns + 25 * NS_PER_S;
	must(append(f, "late"));
	must(volume_sync(f));
	fibers.current->group = 0;
	fiber_sleep(20 * NS_PER_S);
	(void)ns_reply_free(ask_replica(
		(NsRequest){NS_REQUEST(RETURN), .delegation = created->answered_by, .exclusive = true}));
	fiber_sleep(10 * NS_PER_S);
	require(change(enter(0), (NsRequest){NS_REQUEST(RENAME), .inode = file_id(f), .to_inode = NS_ROOT,
					     .to_path = ns_text("out/late"), .prefixes = true}) != 0,
		"an object was published without its data");
}

static struct volume_file *begin_put(const char *key, uint64_t *ret_delegation)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	struct volume_file *f = NULL;

	must(volume_create_file(enter(0), NULL, (struct volume_name){0, key},
				&(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}, &created, &f));
	require(created->answered_by, "nothing was delegated");
	*ret_delegation = created->answered_by;
	return f;
}

static int publish(struct volume_file *f, const char *key)
{
	return change(enter(0), (NsRequest){NS_REQUEST(RENAME), .inode = file_id(f), .to_inode = NS_ROOT,
					    .to_path = ns_text(key), .prefixes = true});
}

/* An acknowledged PUT is only in a log that is given up. The masters may have its CREATE. */
static void acknowledged_put_is_canceled(void)
{
	bool is_put_again = below(2);
	uint64_t delegation;

	job.is_guest = job.puts = true;
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	write_burst_and_stop();
	struct volume_file *f = begin_put("out/late", &delegation);

	fiber_sleep(below(2) ? NS_PER_S / 2 : 0);
	world.nodes[0].cut_off_until_ns = fibers.now_ns + 25 * NS_PER_S;
	must(append(f, "late"));
	must(volume_sync(f));
	must(publish(f, "out/late"));
	volume_close(f, true);
	require(fibers.now_ns < world.nodes[0].cut_off_until_ns, "the PUT has waited for the masters");
	fibers.current->group = 0;
	fiber_sleep(20 * NS_PER_S);
	(void)ns_reply_free(
		ask_replica((NsRequest){NS_REQUEST(RETURN), .delegation = delegation, .exclusive = true}));
	if (is_put_again)
		must(put_object(enter(1), "out/late", "newer", false));
	if (below(2))
		power_cut(1);
	fibers.current->group = 0;
	fiber_sleep(120 * NS_PER_S);

	if (is_put_again)
		require_reads(0, "out/late", "newer");
	else
		require(find(enter(0), "out/late", &(NsInode){NS_INIT(inode)}) == -ENOENT,
			"a canceled PUT has appeared");
	require(is_put_again ? is_stored("out/late", "newer") : !object_at("out/late"),
		"a canceled PUT has changed the store");
	require(has_orphan("late"), "the data of a canceled PUT is no orphan");
}

static void *publish_late(void *file)
{
	must(publish(file, "out/late"));
	volume_close(file, true);
	return NULL;
}

/* Only the holder has the RENAME when its replica takes over, and another node then renames the directory. */
static void directory_moves_before_late_put(void)
{
	NsInode n;

	job.is_guest = below(2);
	job.puts = true;
	start(2);
	world.one_lost_reply_in = UINT64_MAX;
	write_burst_and_stop();
	struct volume_file *f = begin_put("out/late", &(uint64_t){0});

	must(append(f, "late"));
	must(volume_sync(f));
	fibers.current->group = 0;
	world.nodes[0].cut_off_until_ns = fibers.now_ns + 9 * NS_PER_S + (int64_t)below(5 * NS_PER_S);
	world.nodes[1].is_away = true;
	struct fiber *client = fiber_start(1, publish_late, f);

	fiber_sleep(NS_PER_S);
	world.nodes[1].is_away = false;
	must(rename_path(enter(1), "out", "done"));
	require(find(enter(1), "done/late", &n) == -ENOENT, "the replica had the RENAME");
	fiber_join(client);
	require(find(enter(1), "done/late", &n) == -ENOENT, "the PUT has landed on another key");
	require_reads(1, "out/late", "late");
	memset(job.acknowledged, 0, sizeof job.acknowledged);
	flush_and_verify();
	require(is_stored("out/late", "late") && count_objects("late") == 1,
		"the PUT is not stored at its key");
}

#define PUT_SCENARIO(name, scenario, count) \
	static void name##_with_puts(void)  \
	{                                   \
		job.puts = true;            \
		job.is_guest = below(3);    \
		scenario();                 \
	}                                   \
	SCENARIO(name, name##_with_puts, count)

SCENARIO(a_burst_of_puts_needs_few_calls, burst_of_puts, SCHEDULES / 15)
SCENARIO(a_single_put_releases_its_file_at_once, single_put, 1)
SCENARIO(an_abandoned_put_leaves_nothing, put_is_abandoned, SCHEDULES / 15)
SCENARIO(a_put_fails_if_its_log_was_given_up, put_outlives_its_log, SCHEDULES / 15)
SCENARIO(a_canceled_put_leaves_only_an_orphan, acknowledged_put_is_canceled, SCHEDULES / 15)
SCENARIO(a_late_put_keeps_its_key, directory_moves_before_late_put, SCHEDULES / 15)
PUT_SCENARIO(another_node_sees_each_put, second_node_looks, SCHEDULES / 15)
PUT_SCENARIO(puts_survive_faults, faults_during_burst, SCHEDULES / 5)
PUT_SCENARIO(puts_survive_their_node, holder_never_returns, SCHEDULES / 7)
PUT_SCENARIO(puts_go_on_after_a_takeover, holder_stalls, SCHEDULES / 15)
PUT_SCENARIO(commit_files_wait_for_puts, commit_by_second_node, SCHEDULES / 15)
PUT_SCENARIO(deletions_wait_for_puts, old_checkpoint_is_deleted, SCHEDULES / 15)
PUT_SCENARIO(a_renamed_directory_takes_puts_along, parent_is_renamed, SCHEDULES / 15)
PUT_SCENARIO(a_restore_keeps_the_data_of_puts, restore_during_burst, SCHEDULES / 15)

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_burst_of_puts_needs_few_calls),
		cmocka_unit_test(a_single_put_releases_its_file_at_once),
		cmocka_unit_test(an_abandoned_put_leaves_nothing),
		cmocka_unit_test(a_put_fails_if_its_log_was_given_up),
		cmocka_unit_test(a_canceled_put_leaves_only_an_orphan),
		cmocka_unit_test(a_late_put_keeps_its_key),
		cmocka_unit_test(another_node_sees_each_put),
		cmocka_unit_test(puts_survive_faults),
		cmocka_unit_test(puts_survive_their_node),
		cmocka_unit_test(puts_go_on_after_a_takeover),
		cmocka_unit_test(commit_files_wait_for_puts),
		cmocka_unit_test(deletions_wait_for_puts),
		cmocka_unit_test(a_renamed_directory_takes_puts_along),
		cmocka_unit_test(a_restore_keeps_the_data_of_puts),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
