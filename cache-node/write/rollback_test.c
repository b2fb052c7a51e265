/*
 * In the world of simulation_test.c, a rewrite is interrupted while the file has hard links or its directory is renamed.
 */
#include "cache-node/write/test_faults.h"

struct linked_file {
	struct text names[8], text;
	unsigned first, count; /* the names before `first` are removed */
};

static void pause_for_uploads(void)
{
	fiber_sleep((int64_t)below(below(3) ? 20 * NS_PER_MS : 3 * NS_PER_S));
}

/* Its names end up stored, pending, or waiting for a copy in the store, in any mixture. */
static struct linked_file make_linked_file(bool with_edits)
{
	struct linked_file file = {.names = {{"f0"}}, .text = {"v0"}, .count = 1};

	if (below(2))
		store_set("f0", "v0", NULL, true);
	else
		save(enter(0), "f0", "v0");
	for (unsigned step = 1, steps = 2 + (unsigned)below(5); step < steps || file.count == 1; step++) {
		const char *name = file.names[file.first].s;

		pause_for_uploads();
		if (step + 1 >= steps ? file.count == 1 : below(2)) {
			file.names[file.count] = text_of("f%u", file.count);
			make_link(name, file.names[file.count++].s);
		} else if (file.count - file.first > 1 && below(4) == 0) {
			must(remove_path(enter(0), file.names[file.first++].s, false));
		} else if (with_edits && below(2)) {
			must(write_file(enter(0), name, "+", false));
			file.text = text_of("%s+", file.text.s);
		} else if (below(2)) {
			file.text = text_of("v%u", step);
			save(enter(0), name, file.text.s);
		}
	}
	return file;
}

static struct volume_file *write_fragment(unsigned node, const char *path)
{
	struct volume_file *f = NULL;
	NsInode n;

	must(find(enter(node), path, &n));
	must(volume_open(enter(node), n.id, true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "half"));
	return f;
}

static struct volume_file *publish_fragment(unsigned node, const char *path)
{
	struct volume_file *f = write_fragment(node, path);

	must(volume_publish(f));
	return f;
}

static struct volume_file *begin_rewrite(const char *path)
{
	pause_for_uploads();
	struct volume_file *f = write_fragment((unsigned)below(NODES), path);

	must(below(2) ? volume_publish(f) : 0);
	pause_for_uploads();
	return f;
}

/* What a writer sends when the staging area is full. Returns whether it should wait for uploads. */
static bool lack_room(void)
{
	CLEANUP(ns_reply_free) NsReply *reply = ask((NsRequest){NS_REQUEST(FLUSH), .closed_only = true});

	return reply->count != 0;
}

static void end_rewrite(struct volume_file *f, int error)
{
	volume_note_write(f, 4, 1, -error);
	(void)!volume_sync_closed(f);
	volume_close(f, true);
	converge();
}

static void interrupt_rewrite_of_linked_file(void)
{
	const int errors[] = {EOWNERDEAD, ECONNABORTED, ENOSPC}, error = errors[below(LENGTH(errors))];
	const struct linked_file file = make_linked_file(below(3) == 0);
	struct volume_file *f = begin_rewrite(file.names[file.count - 1].s);
	NsInode n;

	volume_note_write(f, 4, 1, -error);
	if (error != ECONNABORTED)
		require(volume_sync_closed(f) == (error == ENOSPC ? -ENOSPC : -EIO),
			"close has the wrong result");
	volume_close(f, true);
	converge();
	for (unsigned i = file.first; i < file.count; i++) {
		const char *name = file.names[i].s;

		require(is_stored(name, file.text.s), "%s is not stored as %s", name, file.text.s);
		must(find(enter(1), name, &n));
		require(MAX(n.links, 1u) == file.count - file.first, "%s has %u links", name, n.links);
	}
	require(count_objects("half") == (error == EOWNERDEAD), "only a kill leaves a conflict copy");
	save(enter(1), file.names[file.first].s, "next");
	converge();
	require(count_objects("next") == file.count - file.first, "a later write misses a name");
}

static void all_names_return_to_the_last_closed_version(void **state)
{
	run_some_schedules(interrupt_rewrite_of_linked_file, SCHEDULES);
}

/* The names cannot stay one file then. */
static void take_content_from_one_name(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	make_link("a", "b");
	converge();
	save(enter(0), "a", "new");
	make_link("a", "c");
	struct volume_file *f = begin_rewrite("a");

	must(volume_publish(f));
	if (below(2)) {
		(void)change(enter(0),
			     (NsRequest){NS_REQUEST(DISCARD), .path = ns_text(below(2) ? "a" : "b")});
	} else { /* closed versions that the store refuses are dropped for room */
		world.refused_verbs = VERB_PUT | VERB_COPY;
		(void)lack_room();
		fiber_sleep(3 * NS_PER_S);
		(void)lack_room();
		if (below(2))
			must(remove_path(enter(0), "a", false));
	}
	end_rewrite(f, EOWNERDEAD);
	require(is_stored("b", "old") || is_stored("b", "new"), "a fragment has replaced an object");
	require(object_at("c"), "a name is lost");
}

static void names_that_are_split_during_a_rewrite_are_uploaded(void **state)
{
	run_some_schedules(take_content_from_one_name, SCHEDULES / 3);
}

static void fail_write_after_link(void)
{
	enum { PLAIN, UNLINKED, DISCARDED, KINDS } kind = below(KINDS);

	world.spec.write.mode = WRITE_BACK;
	if (kind == DISCARDED)
		store_set("a", "old", NULL, true);
	else
		save(enter(0), "a", "old");
	struct volume_file *f = publish_fragment(0, "a");

	make_link("a", "b");
	if (kind == UNLINKED)
		must(remove_path(enter(0), "b", false));
	if (kind == DISCARDED) {
		volume_note_write(f, 4, 1, -ENOSPC);
		fiber_sleep(20 * NS_PER_S);
		must(change(enter(0), (NsRequest){NS_REQUEST(DISCARD), .path = ns_text("a")}));
	}
	end_rewrite(f, ENOSPC);
	require(is_stored("a", "old"), "the closed version is lost");
	require(kind == PLAIN ? is_stored("b", "old") : !object_at("b"), "the link has the wrong object");
	require(has_conflict("b") == (kind == DISCARDED), "a flush would report the wrong result");
}

static void a_link_does_not_publish_a_failed_rewrite(void **state)
{
	run_some_schedules(fail_write_after_link, SCHEDULES / 5);
}

static void link_after_failed_write(void)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	save(enter(0), "a", "old");
	converge();
	struct volume_file *f = publish_fragment(0, "a");

	volume_note_write(f, 4, 1, -ENOSPC);
	fiber_sleep(NS_PER_S);
	require(volume_link(enter((unsigned)below(NODES)), NULL, file_id(f), NS_ROOT, "b", &reply) == -EIO,
		"link has the wrong result");
	end_rewrite(f, ENOSPC);
	require(is_stored("a", "old") && !object_at("b"), "the failed link has made an object");
}

static void a_link_that_fails_makes_no_object(void **state)
{
	run_some_schedules(link_after_failed_write, SCHEDULES / 10);
}

/* The writes are committed before the call that has to store them. */
static void write_through_to_linked_file(void)
{
	bool is_renamed = below(2);

	world.spec.write.mode = WRITE_THROUGH;
	save(enter(0), "a", "old");
	make_link("a", "b");
	struct volume_file *f = publish_fragment(0, "a");

	must(is_renamed ? rename_path(enter(0), "a", "c") : volume_sync(f));
	require(is_stored(is_renamed ? "c" : "a", "half") && is_stored("b", "half"), "a name is not stored");
	must(volume_sync_closed(f));
	volume_close(f, true);
	converge();
}

static void an_open_file_does_not_delay_the_uploads_that_a_call_awaits(void **state)
{
	run_some_schedules(write_through_to_linked_file, SCHEDULES / 10);
}

static void lack_room_during_rewrite(void)
{
	bool has_link = below(2);

	world.spec.write.mode = WRITE_BACK;
	store_set("a", below(2) ? "old" : NULL, NULL, true);
	save(enter(0), "a", "new");
	if (has_link)
		make_link("a", "b");
	struct volume_file *f = publish_fragment(0, "a");

	(void)lack_room();
	fiber_sleep((int64_t)below(NS_PER_S));
	end_rewrite(f, below(2) ? EOWNERDEAD : ENOSPC);
	require(is_stored("a", "new") && (!has_link || is_stored("b", "new")), "the closed version is lost");
}

static void a_closed_version_is_uploaded_to_make_room(void **state)
{
	run_some_schedules(lack_room_during_rewrite, SCHEDULES / 5);
}

/* The upload of the second version has to follow that of the first file, which is still being rewritten. */
static void lack_room_behind_open_file(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	save(enter(0), "first.tmp", "closed");
	(void)publish_fragment(0, "first.tmp");
	(void)lack_room();
	save(enter(0), "a", "new");
	(void)publish_fragment(0, "a");
	(void)lack_room();
	fiber_sleep(STALL_TIMEOUT_NS); /* the store is sometimes slow */
	require(!lack_room(), "a writer waits for an upload that waits for an open file");
}

static void no_writer_waits_for_room_that_an_open_file_holds_back(void **state)
{
	run_some_schedules(lack_room_behind_open_file, SCHEDULES / 15);
}

/* The older change waits for the younger, whose node is too busy to claim it. */
static void lack_room_during_two_rewrites(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	struct volume_file *a = publish_fragment(0, "a");

	save(enter(1), "b", "new");
	(void)enter(0);
	must(volume_truncate(a, NULL, 0, false));
	must(append(a, "new"));
	must(volume_sync_closed(a));
	volume_close(a, true);
	struct volume_file *b = publish_fragment(1, "b");
	a = publish_fragment(0, "a");
	fibers.frozen_until_ns[2] = fibers.now_ns + 6 * NS_PER_S;
	fiber_sleep((int64_t)below(5 * NS_PER_S));
	(void)lack_room();
	volume_note_write(a, 4, 1, -ENOSPC);
	(void)!volume_sync_closed(a);
	volume_close(a, true);
	(void)enter(1);
	end_rewrite(b, ENOSPC);
	require(is_stored("a", "new") && is_stored("b", "new"), "a closed version is lost");
}

static void a_version_that_waits_for_another_is_uploaded_to_make_room(void **state)
{
	run_some_schedules(lack_room_during_two_rewrites, SCHEDULES / 10);
}

static unsigned store_changes;

static void count_store_change(UNUSED const struct object *former)
{
	store_changes++;
}

/* While the link's writer is away, the object of the deleted original is copied to the link's name. */
static void remove_original_while_writer_is_away(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	make_link("a", "b");
	struct volume_file *f = publish_fragment(1, "b");

	must(remove_path(enter(0), "a", false));
	world.check = count_store_change;
	fibers.current->group = 0;
	fibers.frozen_until_ns[2] = fibers.now_ns + 200 * NS_PER_S;
	fiber_sleep(210 * NS_PER_S);
	require(store_changes == 2, "the store was changed %u times", store_changes);
	(void)enter(1);
	end_rewrite(f, EOWNERDEAD);
	require(is_stored("b", "old") && count_objects("old") == 1, "the link is not the only copy");
}

static void a_link_returns_to_the_one_copy_of_its_deleted_original(void **state)
{
	run_some_schedules(remove_original_while_writer_is_away, SCHEDULES / 15);
}

/* An exclusive Dataset does not stage an edited object whole, just as other Datasets do not stage a large one. */
static void kill_rewriter_of_edited_file(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.spec.write.exclusive = true;
	store_set("a", "old", NULL, true);
	make_link("a", "b");
	must(write_file(enter(0), "a", "+", false));
	end_rewrite(publish_fragment(0, "a"), EOWNERDEAD);
	require(is_stored("a", "old+") && is_stored("b", "old+"), "the edit is lost");
}

static void a_pending_link_keeps_a_closed_edit(void **state)
{
	run_some_schedules(kill_rewriter_of_edited_file, SCHEDULES / 10);
}

/* The closed version was refused once, so it is dropped for room while its second upload under one name is running. */
static void finish_upload_after_rollback(void)
{
	struct text a, b;
	NsInode file_a, file_b;

	world.spec.write.mode = WRITE_BACK;
	store_set("fa", "old", NULL, true);
	make_link("fa", "fb");
	converge();
	world.refused_prefix = "f";
	save(enter(0), "fa", "new");
	fiber_sleep(3 * NS_PER_S);
	world.refused_prefix = NULL;
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(FLUSH), .path = ns_text(below(2) ? "fa" : "fb")}));
	fiber_sleep((int64_t)below(60 * NS_PER_MS));
	struct volume_file *f = publish_fragment(0, "fa");

	(void)lack_room();
	end_rewrite(f, below(2) ? EOWNERDEAD : ENOSPC);
	must(find(enter(1), "fa", &file_a));
	must(find(enter(1), "fb", &file_b));
	must(read_file(enter(1), "fa", &a));
	must(read_file(enter(1), "fb", &b));
	require(is_stored("fa", a.s) && is_stored("fb", b.s), "a name does not read as it is stored");
	require(file_a.id != file_b.id || strcmp(a.s, b.s) == 0, "the names of one file differ");
}

static void a_late_upload_splits_its_name_off(void **state)
{
	run_some_schedules(finish_upload_after_rollback, SCHEDULES / 5);
}

/* All of the rewrite's data is committed before the rename, so its close brings none. */
static void kill_next_writer_after_rename(void)
{
	world.spec.write.mode = WRITE_BACK;
	must(make_directory(enter(0), "d"));
	save(enter(0), "d/a", "old");
	pause_for_uploads();
	struct volume_file *f = publish_fragment(0, "d/a");

	must(rename_path(enter((unsigned)below(NODES)), "d", "e"));
	(void)enter(0);
	must(below(2) ? volume_sync(f) : 0);
	must(volume_sync_closed(f));
	volume_close(f, true);
	f = write_fragment((unsigned)below(NODES), "e/a");
	must(append(f, " of the next"));
	must(volume_publish(f));
	end_rewrite(f, EOWNERDEAD);
	require(is_stored("e/a", "half"), "the file has returned to a version before its last close");
}

static void a_close_after_a_rename_replaces_the_version_to_return_to(void **state)
{
	run_some_schedules(kill_next_writer_after_rename, SCHEDULES / 5);
}

static void kill_after_sync_of_rewrite(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "a", "old");
	must(open_path(enter(0), "a", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(volume_sync(f));
	must(append(f, "synced"));
	must(volume_sync(f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "half"));
	must(volume_publish(f));
	end_rewrite(f, EOWNERDEAD);
	require(is_stored("a", "synced"), "the file has returned to a version before its last sync");
}

static void fail_second_rewrite_after_link(void)
{
	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "a", "old");
	struct volume_file *f = publish_fragment(0, "a");

	make_link("a", "b");
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "more"));
	must(volume_publish(f));
	end_rewrite(f, ENOSPC);
	require(is_stored("a", "old"), "a link has counted as a sync");
}

static void a_sync_replaces_the_version_to_return_to(void **state)
{
	run_some_schedules(kill_after_sync_of_rewrite, SCHEDULES / 10);
	run_some_schedules(fail_second_rewrite_after_link, SCHEDULES / 10);
}

/* A cut is still uploading the first version under the old name when the file comes back to it. */
static void kill_after_renaming_back(void)
{
	const struct text slow = text_of("%0100u", 1u);

	world.spec.write.mode = WRITE_BACK;
	world.upload_ns_per_byte = NS_PER_S;
	must(make_directory(enter(0), "d"));
	save(enter(0), "d/a", slow.s);
	save(enter(0), "other", slow.s); /* or the cut would be dissolved as too costly */
	save(enter(0), "scratch", "s");
	must(remove_path(enter(0), "scratch", false));
	fiber_sleep(3 * NS_PER_S);
	must(rename_path(enter(0), "d", "e"));
	save(enter(0), "e/a", "new");
	fiber_sleep(30 * NS_PER_S);
	struct volume_file *f = publish_fragment(0, "e/a");

	must(rename_path(enter(0), "e", "d"));
	end_rewrite(f, EOWNERDEAD);
	require(is_stored("d/a", "new"), "the file has returned to a version before its last close");
}

static void a_sealed_version_at_a_former_name_is_none_to_return_to(void **state)
{
	run_some_schedules(kill_after_renaming_back, SCHEDULES / 10);
}

/* Sends the requests that a node sends for a large directory, except for MOVE. */
static void begin_large_rename(unsigned node, const char *from, const char *to)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	NsRequest q = {NS_REQUEST(PREPARE_MOVE), .inode = NS_ROOT, .path = ns_text(from), .to_inode = NS_ROOT,
		       .to_path = ns_text(to)};

	must(volume_call(enter(node), NULL, q, &page));
	q.op = NS_OP(RENAME);
	q.more = true;
	page = ns_reply_free(page);
	must(volume_call(enter(node), NULL, q, &page));
}

static void end_rewrite_during_large_rename(void)
{
	NsInode directory = {NS_INIT(inode), .mode = S_IFDIR | 0755};
	bool has_link = below(2);

	world.spec.write.mode = WRITE_BACK;
	must(change(enter(0), (NsRequest){NS_REQUEST(CREATE), .inode = NS_ROOT, .path = ns_text("d"),
					  .attributes = &directory}));
	save(enter(0), "d/a", "old");
	if (has_link)
		make_link("d/a", "b");
	converge();
	struct volume_file *f = publish_fragment(0, "d/a");

	begin_large_rename(0, "d", "e");
	end_rewrite(f, below(2) ? EOWNERDEAD : ENOSPC);
	require(is_stored("e/a", "old") && (!has_link || is_stored("b", "old")),
		"a fragment has replaced an object");
}

static void a_rollback_waits_for_the_rename_of_a_large_directory(void **state)
{
	run_some_schedules(end_rewrite_during_large_rename, SCHEDULES / 5);
}

static void take_lease_of_silent_writer_during_large_rename(void)
{
	NsInode n;

	world.spec.write.mode = WRITE_BACK;
	must(make_directory(enter(0), "d"));
	save(enter(0), "d/a", "old");
	converge();
	(void)publish_fragment(1, "d/a");
	must(find(enter(0), "d/a", &n));
	fibers.frozen_until_ns[2] = fibers.now_ns + 3600 * NS_PER_S;
	fiber_sleep(NS_LEASE_NS + NS_PER_S);
	begin_large_rename(0, "d", "e");
	CLEANUP(ns_reply_free)
	NsReply *acquired = ask((NsRequest){NS_REQUEST(ACQUIRE), .inode = n.id, .lease = 77});
	require(acquired->inode->size == strlen("old"), "the next writer has got the fragment");
}

static void the_next_writer_inherits_no_fragment_during_that_rename(void **state)
{
	run_some_schedules(take_lease_of_silent_writer_during_large_rename, SCHEDULES / 10);
}

static void remove_node_during_its_large_rename(void)
{
	bool has_link = below(2); /* then the lease cannot be suspended, and the next sweep ends it */

	world.spec.write.mode = WRITE_BACK;
	must(make_directory(enter(0), "d"));
	save(enter(0), "d/a", "old");
	if (has_link)
		make_link("d/a", "b");
	converge();
	(void)publish_fragment(1, "d/a");
	begin_large_rename(1, "d", "e");
	fibers.current->group = 0;
	fibers.frozen_until_ns[2] = fibers.now_ns + 3600 * NS_PER_S;
	fiber_sleep(2 * NS_PER_S);
	world.nodes[1].gone_ns = fibers.now_ns;
	save(enter(0), "first", "1");
	fiber_sleep(5 * NS_PER_S);
	save(enter(0), "second", "2");
	fiber_sleep(10 * NS_PER_S);
	require(is_stored("second", "2"), "the removal holds up other uploads");
	fiber_sleep(has_link ? 3 * NS_SWEEP_NS : 4 * NS_LEASE_NS);
	require(is_stored("e/a", "old") && (!has_link || is_stored("b", "old")),
		"the renamed file is not stored as it was");
}

static void a_removed_node_holds_up_no_upload_during_that_rename(void **state)
{
	run_some_schedules(remove_node_during_its_large_rename, SCHEDULES / 15);
}

static void restore_during_rewrite(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("a", "old", NULL, true);
	make_link("a", "b");
	converge();
	make_link("a", "c");
	struct volume_file *f = publish_fragment(0, "a");

	must(below(2) ? volume_sync(f) : 0);
	make_link("a", "d");
	struct kv *backup = copy_of_records();
	fibers.current->group = 0;
	for (unsigned node = 0; node < NODES; node++)
		fibers_kill(node + 1);
	world.kv = backup;
	elect_leader();
	must(namespace_restore(backup, NAMESPACE, fibers.now_ns));
	for (unsigned node = 0; node < NODES; node++)
		node_restart(node);
	converge();
	require(is_stored("a", "old") && is_stored("b", "old"), "an open file has replaced an object");
}

static void a_restore_replaces_no_object_with_an_open_file(void **state)
{
	run_some_schedules(restore_during_rewrite, SCHEDULES / 10);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(all_names_return_to_the_last_closed_version),
		cmocka_unit_test(names_that_are_split_during_a_rewrite_are_uploaded),
		cmocka_unit_test(a_link_does_not_publish_a_failed_rewrite),
		cmocka_unit_test(a_link_that_fails_makes_no_object),
		cmocka_unit_test(an_open_file_does_not_delay_the_uploads_that_a_call_awaits),
		cmocka_unit_test(a_closed_version_is_uploaded_to_make_room),
		cmocka_unit_test(a_version_that_waits_for_another_is_uploaded_to_make_room),
		cmocka_unit_test(no_writer_waits_for_room_that_an_open_file_holds_back),
		cmocka_unit_test(a_link_returns_to_the_one_copy_of_its_deleted_original),
		cmocka_unit_test(a_pending_link_keeps_a_closed_edit),
		cmocka_unit_test(a_late_upload_splits_its_name_off),
		cmocka_unit_test(a_close_after_a_rename_replaces_the_version_to_return_to),
		cmocka_unit_test(a_sync_replaces_the_version_to_return_to),
		cmocka_unit_test(a_sealed_version_at_a_former_name_is_none_to_return_to),
		cmocka_unit_test(a_rollback_waits_for_the_rename_of_a_large_directory),
		cmocka_unit_test(the_next_writer_inherits_no_fragment_during_that_rename),
		cmocka_unit_test(a_removed_node_holds_up_no_upload_during_that_rename),
		cmocka_unit_test(a_restore_replaces_no_object_with_an_open_file),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
