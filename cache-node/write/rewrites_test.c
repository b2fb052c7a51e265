/*
 * In the world of simulation_test.c, a file stays open in the middle of a rewrite, while its last finished content is renamed,
 * replaced, refused or lost.
 */
#include "cache-node/write/test_faults.h"

#define PATIENCE_NS (120 * NS_PER_S) /* far less than an open file is held */

static struct volume_file *begin_rewrite(unsigned node, const char *path, const char *text)
{
	struct volume_file *f = NULL;

	must(open_path(enter(node), path, true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, text));
	must(volume_publish(f));
	return f;
}

static void close_rewrite(unsigned node, struct volume_file *f)
{
	(void)enter(node);
	must(volume_sync_closed(f));
	volume_close(f, true);
}

static void kill_rewrite(unsigned node, struct volume_file *f)
{
	(void)enter(node);
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	(void)!volume_sync_closed(f);
	volume_close(f, true);
}

static void put_directory(void)
{
	world_store_metadata();
	store_set("d/a", "a1", NULL, true);
	store_set("d/b", "b1", NULL, true);
}

static void await_absence(const char *key)
{
	for (int64_t end_ns = fibers.now_ns + PATIENCE_NS; object_at(key); fiber_sleep(NS_PER_S))
		require(fibers.now_ns < end_ns, "%s waits for the close of another file", key);
}

/* ---- renames ---- */

static struct {
	struct volume_file *file;
	int64_t delay_ns;
} racer;

static void *truncate_later(UNUSED void *unused)
{
	fiber_sleep(racer.delay_ns);
	(void)enter(1);
	must(volume_truncate(racer.file, NULL, 0, false));
	must(append(racer.file, "half"));
	must(volume_publish(racer.file));
	return NULL;
}

static void require_one_whole_directory(UNUSED const struct object *former)
{
	require((object_at("d/a") && object_at("d/b")) ||
			(object_at("e/a") && object_at("e/b") && !object_at(".larder-incomplete-e")),
		"the directory is whole under neither name");
}

/* The truncation comes before, during or after the copy. The job then writes a pointer, and deletes an old file. */
static void rename_around_truncation(void)
{
	const char *closed = below(3) ? "a1" : "a2";

	put_directory();
	store_set("old", "o1", NULL, true);
	world.check = require_one_whole_directory;
	if (strcmp(closed, "a1") != 0)
		save(enter(0), "d/a", closed);
	must(open_path(enter(1), "d/a", true, &racer.file));
	racer.delay_ns = (int64_t)below(below(2) ? 150 * NS_PER_MS : 1500 * NS_PER_MS);
	struct fiber *truncation = fiber_start(0, truncate_later, NULL);

	fiber_sleep((int64_t)below(50 * NS_PER_MS));
	must(rename_path(enter(0), "d", "e"));
	fiber_join(truncation);
	save(enter(0), "latest", "e");
	must(remove_path(enter(0), "old", false));
	await_absence("old");
	await_absence("d/a");
	await_absence("d/b");
	await_absence(".larder-incomplete-e");
	require(is_stored("e/a", closed) && is_stored("e/b", "b1") && object_at("latest"),
		"a closed file waits for the close of another");
	bool kills = below(2);

	(kills ? kill_rewrite : close_rewrite)(1, racer.file);
	require_reads(0, "e/a", kills ? closed : "half");
	converge();
	require(is_stored("e/a", kills ? closed : "half"), "the file ends with the wrong content");
}

static void a_renamed_directory_is_stored_while_a_file_in_it_stays_open(void **state)
{
	run_some_schedules(rename_around_truncation, SCHEDULES);
}

/* The copy of the renamed file may end after the file was changed and truncated. Another file replaces the old directory. */
static void replace_renamed_directory(void)
{
	bool edits = below(2);
	struct volume_file *f = NULL;

	put_directory();
	must(rename_path(enter(0), "d", "e"));
	fiber_sleep((int64_t)below(below(2) ? 150 * NS_PER_MS : 1200 * NS_PER_MS));
	save(enter(0), "d", "file");
	if (edits) {
		must(open_path(enter(1), "e/a", true, &f));
		must(append(f, "+"));
		close_rewrite(1, f);
	} else {
		save(enter(1), "e/a", "a2");
	}
	f = begin_rewrite(1, "e/a", "half");
	await_absence("d/a");
	kill_rewrite(1, f);
	converge();
	require(is_stored("e/a", edits ? "a1+" : "a2") && is_stored("d", "file"),
		"a closed file is not stored");
}

static void a_base_does_not_hold_an_object_that_was_copied_meanwhile(void **state)
{
	run_some_schedules(replace_renamed_directory, SCHEDULES);
}

static void rename_after_foreign_overwrite(void)
{
	struct text read;

	put_directory();
	struct volume_file *f = begin_rewrite(1, "d/a", "new");

	must(read_file(enter(0), "d/b", &read));
	store_set("d/a", "theirs", NULL, true);
	must(rename_path(enter(0), "d", "e"));
	await_absence("d/b");
	await_absence(".larder-incomplete-e");
	close_rewrite(1, f);
	converge();
	require(is_stored("e/a", "new") && !has_conflict("e"), "the rewrite has lost its name");
	require(is_stored("d/a", "theirs"), "another client's object is gone");
}

static void a_rewrite_outlives_the_object_of_its_base(void **state)
{
	run_some_schedules(rename_after_foreign_overwrite, SCHEDULES / 4);
}

static void refuse_copy_of_base(void)
{
	bool target_is_taken = below(2);

	put_directory();
	world.spec.write.mode = WRITE_THROUGH;
	struct volume_file *f = begin_rewrite(1, "d/a", "new");

	require(find(enter(0), "e", &(NsInode){0}) == -ENOENT, "the new name exists");
	if (target_is_taken)
		store_set("e/a", "theirs", NULL, true);
	else
		world.refused_prefix = "e/a";
	require(rename_path(enter(0), "d", "e") != 0, "the rename has succeeded without one of its files");
	world.refused_prefix = NULL;
	close_rewrite(1, f);
	converge();
	require(is_stored("d/a", "new") && is_stored("d/b", "b1") && !object_at("e/b"),
		"the rename was not undone");
	require(!target_is_taken || is_stored("e/a", "theirs"), "another client's object is gone");
}

static void a_refused_copy_undoes_the_rename_and_the_writer_goes_on(void **state)
{
	run_some_schedules(refuse_copy_of_base, SCHEDULES / 4);
}

/* ---- uploads ---- */

static void refuse_base_for_a_while(void)
{
	bool kills = below(2);

	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "a", "closed");
	world.refused_prefix = "a";
	struct volume_file *f = begin_rewrite(1, "a", "new");

	fiber_sleep(10 * NS_PER_S);
	world.refused_prefix = NULL;
	(kills ? kill_rewrite : close_rewrite)(1, f);
	converge();
	require(is_stored("a", kills ? "closed" : "new"), "the file ends with the wrong content");
}

static void a_refused_base_costs_no_version(void **state)
{
	run_some_schedules(refuse_base_for_a_while, SCHEDULES / 5);
}

/* The first write of the rewrite is committed only after the flush has begun. */
static void flush_during_rewrite(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "a", "closed");
	must(open_path(enter(0), "a", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "half"));
	must(below(2) ? volume_publish(f) : 0);
	CLEANUP(ns_reply_free) NsReply *flush = ask((NsRequest){NS_REQUEST(FLUSH)});

	fiber_sleep(PATIENCE_NS);
	CLEANUP(ns_reply_free)
	NsReply *left = ask((NsRequest){NS_REQUEST(FLUSHED), .time_ns = flush->now_ns});
	require(is_stored("a", "closed"), "the closed version waits for the rewrite");
	require(left->pending && left->n_changes && strstr(left->changes[0]->message, "still open"),
		"a flush succeeds without the open file");
	close_rewrite(0, f);
	converge();
}

static void a_flush_stores_the_base_and_names_the_open_file(void **state)
{
	run_some_schedules(flush_during_rewrite, SCHEDULES / 10);
}

#define SAVES 40u

static unsigned uploads;

static void count_upload(UNUSED const struct object *former)
{
	uploads++;
}

/* Each save takes 0.7 s, and each upload 4 s. */
static void save_onto_one_name(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	world.upload_ns_per_byte = NS_PER_S;
	world.check = count_upload;
	for (unsigned i = 0; i < SAVES; i++) {
		struct volume_file *f = begin_rewrite(1, "model", text_of("%04u", i).s);

		fiber_sleep(NS_PER_S / 2);
		close_rewrite(1, f);
		fiber_sleep(NS_PER_S / 5);
	}
	const struct object *stored = object_at("model");

	require(stored && strtoul(stored->text, NULL, 10) >= SAVES / 2, "the bucket does not advance");
	converge();
	require(is_stored("model", text_of("%04u", SAVES - 1).s), "the last save is not stored");
	require(uploads <= SAVES / 4, "%u saves have caused %u uploads", SAVES, uploads);
}

static void the_bucket_advances_when_saves_are_faster_than_uploads(void **state)
{
	run_some_schedules(save_onto_one_name, SCHEDULES / 10);
}

/* ---- losses ---- */

/* Node 1 closes a checkpoint and deletes the last one, and dies before the upload. Node 0 rewrites that checkpoint. */
static struct volume_file *lose_base(void)
{
	bool rewrites_first = below(2);

	world.spec.write.mode = WRITE_BACK;
	store_set("one", "1", NULL, true);
	world.upload_ns_per_byte = AWAY_NS;
	save(enter(1), "two", "two");
	must(remove_path(enter(0), "one", false));
	fiber_sleep(2 * NS_PER_S);
	struct volume_file *f = rewrites_first ? begin_rewrite(0, "two", "half") : NULL;

	leave(40 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	if (!f) {
		fiber_sleep(60 * NS_PER_S);
		f = begin_rewrite(0, "two", "half");
	}
	fiber_sleep(100 * NS_PER_S);
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(100 * NS_PER_S);
	require(object_at("one") && !object_at("two"), "an unfinished file has replaced the last checkpoint");
	return f;
}

static void end_rewrite_after_loss(void)
{
	struct volume_file *f = lose_base();
	bool kills = below(2);

	(kills ? kill_rewrite : close_rewrite)(0, f);
	fiber_sleep(AWAY_NS);
	if (kills)
		require(object_at("one") && !object_at("two"), "a fragment has replaced the last checkpoint");
	else
		require(is_stored("two", "half") && !object_at("one"), "the finished rewrite is not stored");
}

static void a_lost_base_does_not_take_the_last_checkpoint_with_it(void **state)
{
	run_some_schedules(end_rewrite_after_loss, SCHEDULES / 5);
}

static void stay_open_after_loss(void)
{
	(void)lose_base();
	fiber_sleep(world.policy.hold_ns);
	require(is_stored("two", "half") && !object_at("one"), "a lost base holds up a file that stays open");
}

static void a_lost_base_does_not_hold_up_its_scope_for_good(void **state)
{
	run_some_schedules(stay_open_after_loss, SCHEDULES / 10);
}

/* ---- restores ---- */

static struct {
	struct kv *records;
	uint64_t at_call;
} backup;

static void back_up_when_due(void)
{
	if (!backup.records && world.calls >= backup.at_call)
		backup.records = copy_of_records();
}

static void restore_during_rename(void)
{

	put_directory();
	world.spec.write.mode = WRITE_BACK;
	backup.at_call = world.calls + below(50);
	world.on_call = back_up_when_due;
	if (below(2))
		save(enter(0), "d/a", "a2");
	(void)begin_rewrite(1, "d/a", "half");
	must(rename_path(enter(0), "d", "e"));
	fiber_sleep((int64_t)below(2 * NS_PER_S));
	backup.at_call = 0;
	back_up_when_due();
	fibers.current->group = 0;
	for (unsigned node = 0; node < NODES; node++)
		fibers_kill(node + 1);
	world.kv = backup.records;
	elect_leader();
	must(namespace_restore(world.kv, NAMESPACE, fibers.now_ns));
	for (unsigned node = 0; node < NODES; node++)
		node_restart(node);
	fiber_sleep(PATIENCE_NS);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	require(!poll->totals->bases && !poll->totals->changes,
		"a base or a change has outlived the restore");
	require(!count_objects("half") && count_objects("a1") + count_objects("a2") && count_objects("b1"),
		"a fragment has replaced an object");
}

static void a_restore_at_any_step_stores_no_fragment(void **state)
{
	run_some_schedules(restore_during_rename, SCHEDULES / 2);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_renamed_directory_is_stored_while_a_file_in_it_stays_open),
		cmocka_unit_test(a_base_does_not_hold_an_object_that_was_copied_meanwhile),
		cmocka_unit_test(a_rewrite_outlives_the_object_of_its_base),
		cmocka_unit_test(a_refused_copy_undoes_the_rename_and_the_writer_goes_on),
		cmocka_unit_test(a_refused_base_costs_no_version),
		cmocka_unit_test(a_flush_stores_the_base_and_names_the_open_file),
		cmocka_unit_test(the_bucket_advances_when_saves_are_faster_than_uploads),
		cmocka_unit_test(a_lost_base_does_not_take_the_last_checkpoint_with_it),
		cmocka_unit_test(a_lost_base_does_not_hold_up_its_scope_for_good),
		cmocka_unit_test(a_restore_at_any_step_stores_no_fragment),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
