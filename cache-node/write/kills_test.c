/*
 * In the world of simulation_test.c: what is left when a writer is killed or never closes, after a conflict, and when a
 * user gives an upload up.
 */
#include "cache-node/write/control.h"
#include "cache-node/write/test_faults.h"

static struct volume_file *begin_rewrite(unsigned node, const char *path, const char *text)
{
	struct volume_file *f = NULL;

	must(open_path(enter(node), path, true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(*text ? append(f, text) : 0);
	must(below(2) ? volume_publish(f) : 0);
	return f;
}

static void kill_rewrite(const char *path, const char *text)
{
	unsigned node = (unsigned)below(2);
	struct volume_file *f = begin_rewrite(node, path, text);

	fiber_sleep((int64_t)below(2 * NS_PER_S));
	(void)enter(node);
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	(void)!volume_sync_closed(f);
	volume_close(f, true);
}

static size_t count_conflicts(NsReason why)
{
	CLEANUP(ns_reply_free) NsReply *listed = ask((NsRequest){NS_REQUEST(CONFLICTS)});
	size_t count = 0;

	for (size_t i = 0; i < listed->n_conflicts; i++)
		count += listed->conflicts[i]->reason == why;
	return count;
}

static bool fails_flush(void)
{
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	return poll->totals->open_conflicts != 0;
}

static bool has_behavior(enum ns_behavior behavior)
{
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	return ns_format_has(poll->format, behavior);
}

/* ---- kills ---- */

static void require_closed_version(UNUSED const struct object *former)
{
	require(count_objects("closed"), "the store has lost the last closed version");
}

static void use_default_patterns(void)
{
	world.spec.write.atomic_files = (struct dataset_list){};
}

static size_t count_listed(const char *path)
{
	CLEANUP(ns_reply_free) NsReply *page = nullptr;
	NsInode dir;

	must(find(enter(1), path, &dir));
	must(volume_list(enter(1), dir.id, "", 0, &page));
	return page->n_entries;
}

/* docs/semantics.md#a-killed-writer-leaves-what-it-wrote */
static void kill_an_ordinary_writer(void)
{
	bool is_in_store = below(2), keeps_all = has_behavior(NS_KEPT_COPIES);
	const char *path = keeps_all ? "d/r.json" : "d/r.jsonl";
	unsigned kills = 1 + (unsigned)below(4);

	use_default_patterns();
	store_set(path, is_in_store ? "closed" : "older", NULL, true);
	if (is_in_store)
		world.check = require_closed_version;
	else
		save(enter(0), path, "closed");
	for (unsigned i = 1; i <= kills; i++) {
		const struct text text =
			keeps_all && i < kills && below(2) ? text_of("%s", "") : text_of("run %u", i);

		kill_rewrite(path, text.s);
		require_reads(0, path, text.s);
	}
	converge();
	require(is_stored(path, text_of("run %u", kills).s), "what was written is not stored");
	require(count_objects("closed") == 1 && count_objects(NULL) == 2 &&
			count_conflicts(NS_REASON(REPLACED_BY_KILLED)) == 1,
		"the closed version is not the only copy");
	require(!fails_flush(), "a flush fails although nothing was undone");
	require(count_listed("d") == 2u - keeps_all, "the copy is listed");
}

static void what_was_written_stays_and_so_does_the_last_closed_version(void **state)
{
	run_some_schedules(kill_an_ordinary_writer, SCHEDULES / 2);
}

/* The last closed version is an append, whose upload may be under way. */
static void kill_after_an_append(void)
{
	struct volume_file *f = NULL;

	use_default_patterns();
	store_set("r.csv", "one", NULL, true);
	must(open_path(enter(0), "r.csv", true, &f));
	must(append(f, "+two"));
	must(volume_sync_closed(f));
	volume_close(f, true);
	kill_rewrite("r.csv", "half");
	converge();
	require(count_objects("one+two") == 1 && count_objects("half") == 1, "a version is lost");
	require(!has_behavior(NS_KILL_REPORTS) || is_stored("r.csv", "half") != fails_flush(),
		"an undo is silent");
}

static void a_kill_loses_no_appended_version(void **state)
{
	run_some_schedules(kill_after_an_append, SCHEDULES / 2);
}

/* A run that was killed later has synced before, which makes no closed version. */
static void kill_after_a_sync(void)
{
	struct volume_file *f = nullptr;

	if (!has_behavior(NS_KEPT_COPIES))
		return;
	use_default_patterns();
	store_set("r.json", "closed", NULL, true);
	world.check = require_closed_version;
	kill_rewrite("r.json", "first");
	must(open_path(enter(0), "r.json", true, &f));
	must(append(f, "+synced"));
	must(volume_sync(f));
	must(append(f, "+half"));
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	(void)!volume_sync_closed(f);
	volume_close(f, true);
	kill_rewrite("r.json", "third");
	converge();
	require(is_stored("r.json", "third") && count_objects(NULL) == 2, "the copies are wrong");
}

/* As a job does that saves under a temporary name. */
static void rename_a_fragment_onto_a_closed_version(void)
{
	if (!has_behavior(NS_KEPT_COPIES))
		return;
	use_default_patterns();
	store_set("r.json", "closed", NULL, true);
	store_set("next.pt", "next", NULL, true);
	world.check = require_closed_version;
	kill_rewrite("r.json", "half");
	kill_rewrite("next.pt", "fragment");
	require(count_conflicts(NS_REASON(WRITER_KILLED)) == 1, "the fragment is not kept");
	must(rename_path(enter(1), "next.pt", "r.json"));
	converge();
	require(is_stored("r.json", "next") && count_objects(NULL) == 2 &&
			count_conflicts(NS_REASON(REPLACED_BY_KILLED)) == 1,
		"the closed version is not the only copy");
}

/* The prefix of the source leaves room for the path, but not for the name of a copy. */
static void kill_where_no_copy_has_a_name(void)
{
	static char prefix[1000];

	if (!has_behavior(NS_KEPT_COPIES))
		return;
	use_default_patterns();
	memset(prefix, 'p', sizeof prefix - 1);
	world.source_spec.setting[SOURCE_PREFIX] = prefix;
	store_set("r.json", "closed", NULL, true);
	world.check = require_closed_version;
	kill_rewrite("r.json", "half");
	converge();
	require(is_stored("r.json", "closed") && fails_flush(), "the rewrite is not undone and reported");
}

static void a_fragment_never_displaces_the_closed_version(void **state)
{
	run_some_schedules(kill_after_a_sync, SCHEDULES / 10);
	run_some_schedules(rename_a_fragment_onto_a_closed_version, SCHEDULES / 10);
	run_some_schedules(kill_where_no_copy_has_a_name, SCHEDULES / 10);
}

static void kill_another_writer(void)
{
	static const struct {
		const char *path, *text;
	} cases[] = {
		{"model.pt", "half"}, {"My_Model-1.BIN", ""}, {"latest_checkpointed_iteration.txt", "half"}};
	const size_t which = below(LENGTH(cases));
	const char *path = cases[which].path;

	use_default_patterns();
	store_set(path, "closed", NULL, true);
	for (uint64_t kills = 1 + below(2); kills; kills--)
		kill_rewrite(path, cases[which].text);
	save(enter(0), "other", "1");
	converge();
	require(is_stored(path, "closed") && count_conflicts(NS_REASON(REWRITE_UNDONE)) == 1 && fails_flush(),
		"the undo is not reported once");
	if (below(2)) {
		save(enter(1), path, "again");
	} else if (below(2)) {
		must(rename_path(enter(1), "other", path));
	} else {
		must(remove_path(enter(1), path, false));
	}
	converge();
	require(!fails_flush(), "the notice has outlived its file");
}

static void an_undo_fails_a_flush_until_the_path_is_written_again(void **state)
{
	run_some_schedules(kill_another_writer, SCHEDULES / 4);
}

static void kill_beside_an_idle_writer(void)
{
	unsigned node = (unsigned)below(2);
	struct volume_file *idle = NULL;
	bool opens_first = below(2);

	world.spec.write.mode = WRITE_BACK;
	store_set("model", "older", NULL, true);
	world.refused_prefix = "model";
	must(opens_first ? open_path(enter(node), "model", true, &idle) : 0);
	save(enter(0), "model", "closed");
	must(opens_first ? 0 : open_path(enter(node), "model", true, &idle));
	kill_rewrite("model", "half");
	(void)enter(node);
	(void)!volume_sync_closed(idle);
	volume_close(idle, true);
	world.refused_prefix = NULL;
	converge();
	require(count_objects("closed") == 1, "the closed version is lost");
}

static void a_second_writer_costs_no_closed_version(void **state)
{
	run_some_schedules(kill_beside_an_idle_writer, SCHEDULES / 4);
}

/* ---- conflicts ---- */

static void require_winner(UNUSED const struct object *former)
{
	require(count_objects("theirs"), "the other writer's object is gone");
}

static void replace_a_winner(void)
{
	if (!has_behavior(NS_KEPT_WINNERS))
		return;
	store_set("f", "original", NULL, true);
	struct volume_file *f = begin_rewrite(0, "f", "mine");

	store_set("f", "theirs", NULL, true);
	world.check = require_winner;
	(void)enter(0);
	(void)!volume_sync_closed(f);
	volume_close(f, true);
	converge();
	if (below(2)) {
		save(enter((unsigned)below(NODES)), "f", "again");
	} else {
		must(rename_path(enter((unsigned)below(NODES)), "f", "f~"));
		must(remove_path(enter((unsigned)below(NODES)), "f~", false));
	}
	converge();
	require(count_objects("theirs") == 1 && count_objects("mine") == 1 &&
			count_conflicts(NS_REASON(WINNER_REPLACED)) == 1,
		"the winner has no copy");
}

static void the_store_always_has_a_winner_that_nobody_has_read(void **state)
{
	run_some_schedules(replace_a_winner, SCHEDULES / 2);
}

static void put_over_an_unseen_object(void)
{
	if (!has_behavior(NS_KEPT_WINNERS))
		return;
	world.spec.write.mode = WRITE_BACK;
	if (below(2))
		store_set("f", "original", NULL, true);
	must(put_object(enter(0), "first", "first", false));
	converge();
	must(put_object(enter(0), "f", "earlier", false));
	if (below(2))
		converge();
	must(put_object(enter(0), "f", "mine", false));
	store_set("f", "theirs", NULL, true);
	world.check = require_winner;
	converge();
	require(is_stored("f", "mine") && count_objects("theirs") == 1 &&
			count_conflicts(NS_REASON(WINNER_REPLACED)) == 1,
		"the PUT has not won, or the unseen object has no copy");

	/* What is written through a mount afterwards has no such right. */
	save(enter(0), "f", "edit");
	store_set("f", "later", NULL, true);
	converge();
	require(is_stored("f", "later") && count_objects("edit") == 1,
		"an edit has replaced an unseen object");
}

static void a_put_keeps_a_copy_of_an_object_that_it_has_not_seen(void **state)
{
	run_some_schedules(put_over_an_unseen_object, SCHEDULES / 2);
}

/* No worker runs meanwhile, which would take the simulation long. */
static void sweep_after_days(int64_t days)
{
	fibers.current->group = 0;
	for (unsigned node = 0; node < NODES; node++)
		fibers.frozen_until_ns[1 + node] = fibers.now_ns + days * 86400 * NS_PER_S;
	fiber_sleep((days * 86400 + 60) * NS_PER_S);
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(SWEEP)}));
}

static int restore_kept(const char *path)
{
	Larder__V1__PendingRequest q = LARDER__V1__PENDING_REQUEST__INIT;
	Larder__V1__PendingReply *reply = nullptr;
	struct volume *v = enter(0);

	q.action = LARDER__V1__PENDING_REQUEST__ACTION__RESTORE;
	q.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)ns_text(path)};
	int r = volumes_pending(v->all, v->dataset, &q, &reply, &(struct err){});
	larder__v1__pending_reply__free_unpacked(reply, nullptr);
	return r;
}

/* The model is a path, and whether it has a copy. Each step may come before or after the uploads of the earlier ones. */
static void move_a_kept_copy_around(void)
{
	struct text dir = {"d0"}, path = {"d0/f0"};

	if (!has_behavior(NS_KEPT_COPIES))
		return;
	use_default_patterns();
	world_store_metadata();
	world.store_never_stalls = true;
	store_set(path.s, "closed", NULL, true);
	if (below(2))
		world_use_delegations();
	kill_rewrite(path.s, "half");
	struct fiber *faults = start_faults(false);

	world.one_fault_in = 0;
	for (unsigned step = 1, steps = (unsigned)below(5); step <= steps; step++) {
		struct volume *v = next_client();
		const struct text from = path, from_dir = dir;
		uint64_t what = below(3);

		world.one_fault_in = world.spec.write.mode == WRITE_BACK ? world.one_fault_in : 0;
		if (what == 0) {
			path = text_of("%s/f%u", dir.s, step);
			must(rename_path(v, from.s, path.s));
		} else if (what == 1) {
			dir = text_of("d%u", step);
			path = text_of("%s%s", dir.s, strchr(from.s, '/'));
			must(rename_path(v, from_dir.s, dir.s));
		} else {
			save(v, path.s, "later");
		}
	}
	heal_and_converge(faults);
	require(count_objects("closed") == 1 && count_objects(NULL) == 2 && count_listed(dir.s) == 1,
		"the copy is lost or listed");
	uint64_t end = below(4);

	if (end == 0) {
		must(restore_kept(path.s));
		require_reads(1, path.s, "closed");
	} else if (end == 1) {
		must(remove_path(enter(1), path.s, false));
	} else if (end == 2) {
		store_set(path.s, NULL, NULL, true);
		converge();
		require(count_listed(dir.s) == 0, "the deleted file is listed");
		must(remove_path(enter(1), dir.s, true));
	} else {
		sweep_after_days(6);
		require(count_conflicts(NS_REASON(REPLACED_BY_KILLED)) == 1, "the copy has expired early");
		sweep_after_days(2);
	}
	converge();
	require(count_objects(NULL) == (end == 0 || end == 3) && count_objects("closed") == (end == 0) &&
			!count_conflicts(NS_REASON(REPLACED_BY_KILLED)),
		"the copy has stayed");
}

static void a_kept_copy_follows_its_file_and_goes_with_it(void **state)
{
	run_some_schedules(move_a_kept_copy_around, SCHEDULES / 2);
}

static bool flush_fails(const char *path)
{
	NsInode n = {.id = NS_ROOT};

	must(*path ? find(enter(0), path, &n) : 0);
	return volume_flush(enter((unsigned)below(NODES)), n.id) != 0;
}

static void flush_at_each_depth(void)
{
	static const char *const paths[] = {"", "a", "a/b", "a/b/c", "a/b/c/model.pt"};
	bool has_run[LENGTH(paths)] = {};

	if (!has_behavior(NS_NOTICE_DEPTHS))
		return;
	store_set("a/b/c/model.pt", "closed", NULL, true);
	store_set("a/b/cc/other", "other", NULL, true);
	kill_rewrite("a/b/c/model.pt", "half");
	for (unsigned i = 0; i < 12; i++) {
		size_t depth = below(LENGTH(paths));

		require(flush_fails(paths[depth]) == (depth >= 3 || !has_run[depth]),
			"the flush of /%s is wrong", paths[depth]);
		has_run[depth] = true;
	}
	require(!flush_fails("a/b/cc"), "another directory is affected");
}

static void no_flush_hides_an_undo_from_another(void **state)
{
	run_some_schedules(flush_at_each_depth, SCHEDULES / 10);
}

static void flush_all(void)
{
	require(!flush_fails(""), "a flush has failed");
}

/* The store carries out the first upload of a journal after its deletion. An object with any other tag stays. */
static void deliver_an_upload_late(void)
{
	uint64_t arrival = below(4);

	if (!has_behavior(NS_LATE_UPLOADS))
		return;
	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	store_set("d/db", "rows", NULL, true);
	world.delayed_key = "d/db-journal";
	world.repeats_delayed = below(2);
	world.fails_after_repeat = world.seed % 2;
	save(enter(0), "d/db-journal", "hot");
	flush_all();
	const struct object answered = *object_at("d/db-journal");

	must(remove_path(enter(1), "d/db-journal", false));
	flush_all();
	const struct object *late = arrival == 0 ? &answered : &world.delayed;

	store_set("d/db-journal", late->text, arrival == 1 ? "" : late->tag, true);
	if (arrival == 2) {
		save(enter(0), "d/db-journal", "next");
		converge();
		require(is_stored("d/db-journal", "next") && count_objects(NULL) == 2,
			"a late upload has won");
		return;
	}
	fiber_sleep(60 * NS_PER_S);
	require(count_listed("d") == 1u + (arrival < 2), "the listing is wrong");
	converge();
	require(is_stored("d/db-journal", "hot") == (arrival < 2), "the object has the wrong fate");
	sweep_after_days(1);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(!poll->totals->unanswered, "the attempt is remembered for good");
}

static void a_late_upload_brings_no_deleted_file_back(void **state)
{
	run_some_schedules(deliver_an_upload_late, SCHEDULES / 4);
}

static void leave_a_winner_alone(void)
{
	NsInode n;

	if (!has_behavior(NS_KEPT_WINNERS))
		return;
	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	store_set("d/f", "original", NULL, true);
	struct volume_file *f = begin_rewrite(0, "d/f", "mine");

	store_set("d/f", "theirs", NULL, true);
	must(volume_sync_closed(f));
	volume_close(f, true);
	fiber_sleep(60 * NS_PER_S);
	sweep_after_days(30);
	if (world.seed % 2) {
		world.check = require_winner;
		save(enter(1), "d/f", "again");
		converge();
		require(is_stored("d/f", "again"), "the new file is not stored");
		return;
	}
	store_set("d/f", NULL, NULL, true);
	must(find(enter(1), "d", &n));
	CLEANUP(ns_reply_free) NsReply *listed = NULL;
	must(volume_call(enter(1), NULL, (NsRequest){NS_REQUEST(LIST), .inode = n.id}, &listed));
	CLEANUP(ns_reply_free) NsReply *swept = ask((NsRequest){NS_REQUEST(SWEEP)});
	require(!swept->totals->winners, "the record has outlived its object");
}

static void a_winner_is_remembered_for_as_long_as_the_store_has_it(void **state)
{
	run_some_schedules(leave_a_winner_alone, 4);
}

static void read_an_edit_that_loses_its_original(void)
{
	struct volume_file *writer = NULL, *reader = NULL;
	unsigned node = (unsigned)below(NODES);
	uint8_t first[4];
	uint32_t len = sizeof first;

	if (!has_behavior(NS_WHOLE_COPIES))
		return;
	world.spec.write.mode = WRITE_BACK;
	store_set("f", "original", NULL, true);
	must(open_path(enter(node), "f", false, &reader));
	must(open_path(enter(0), "f", true, &writer));
	must(append(writer, "mine"));
	store_set("f", "theirs", NULL, true);
	must(volume_set_xattr(enter(0), NULL, file_id(writer),
			      &(NsXattr){NS_INIT(xattr), .name = ns_text("user.a")}, 0));
	must(volume_sync_closed(writer));
	volume_close(writer, true);
	converge();
	require(count_objects("mine") == 1 && count_conflicts(NS_REASON(PARTIAL_EDIT)) == 1,
		"the written range has no copy");
	CLEANUP(ns_reply_free) NsReply *listed = ask((NsRequest){NS_REQUEST(CONFLICTS)});
	CLEANUP(ns_reply_free)
	NsReply *copy = ask((NsRequest){NS_REQUEST(LOOKUP), .inode = listed->conflicts[0]->inode});
	require(copy->inode->n_xattrs == 1, "the copy has lost its attributes");
	(void)enter(node);
	int r = volume_read(reader, 0, 0, first, &len);

	require(r == -ESTALE, "the open file gives %s", r ? err_text(r) : "bytes of another offset");
	volume_close(reader, false);
}

static void the_ranges_of_an_edit_do_not_move_under_an_open_file(void **state)
{
	run_some_schedules(read_an_edit_that_loses_its_original, SCHEDULES / 10);
}

/* ---- files that stay open ---- */

static void keep_a_log_open(void)
{
	struct volume_file *log = NULL, *other = NULL;

	world.spec.write.mode = WRITE_THROUGH;
	must(create_file(enter(0), "train.log", &log));
	must(create_file(enter(0), "model", &other));
	must(append(other, "half"));
	for (unsigned i = 1; i <= 2; i++) {
		(void)enter(0);
		must(append(log, "x"));
		fiber_sleep(world.policy.hold_ns + 60 * NS_PER_S);
		require(is_stored("train.log", i == 1 ? "x" : "xx") == has_behavior(NS_OPEN_LOGS),
			"the open log is not stored");
	}
	require(!object_at("model"), "an unfinished file is stored");
	(void)enter(0);
	must(append(log, "y"));
	must(volume_sync_closed(log));
	require(is_stored("train.log", "xxy"), "the close has not stored the log");
}

static void write_through_stores_a_log_that_stays_open(void **state)
{
	run_some_schedules(keep_a_log_open, SCHEDULES / 20);
}

/* ---- discarding ---- */

static void discard_a_refused_checkpoint(void)
{
	bool deletes = below(2), forces = below(2);
	const char *waiter = deletes ? "old" : "_SUCCESS";
	struct err err = {0};

	world.spec.write.mode = WRITE_BACK;
	store_set("old", "1", NULL, true);
	save(enter(0), "first", "0");
	converge();
	world.refused_prefix = "new";
	save(enter(0), "new", "2");
	if (deletes)
		must(remove_path(enter(1), waiter, false));
	else
		save(enter(1), waiter, "done");
	fiber_sleep((int64_t)below(below(2) ? NS_PER_S : 60 * NS_PER_S));
	require(discard_pending("new", false, &err) == -EBUSY && strstr(err_words(&err, -EBUSY), waiter),
		"the discard does not name what waits");
	must(forces ? 0 : discard_pending(waiter, false, &err));
	must(discard_pending("new", forces, &err));
	converge();
	require(!object_at("new") && (object_at(waiter) != NULL) == (deletes != forces),
		"the waiting change has the wrong fate");
}

static void discarding_an_upload_releases_what_waits_only_by_force(void **state)
{
	run_some_schedules(discard_a_refused_checkpoint, SCHEDULES / 5);
}

static void give_up_the_copy_of_an_unseen_object(void)
{
	char copy[NS_PATH_MAX + 1] = "";
	struct err err = {0};
	uint64_t how = below(3);

	if (!has_behavior(NS_KEPT_WINNERS))
		return;
	world.spec.write.mode = WRITE_BACK;
	must(put_object(enter(0), "first", "first", false));
	converge();
	must(put_object(enter(0), "first", "again", false));
	converge();
	world.refused_prefix = ".f.conflict-";
	must(put_object(enter(0), "f", "mine", false));
	store_set("f", "theirs", NULL, true);
	world.check = require_winner;
	fiber_sleep(60 * NS_PER_S);
	CLEANUP(ns_reply_free) NsReply *page = ask((NsRequest){NS_REQUEST(LIST), .inode = NS_ROOT});
	for (size_t i = 0; i < page->n_entries; i++)
		if (page->entries[i]->conflict_ns)
			(void)snprintf(copy, sizeof copy, "%s", page->entries[i]->name);
	require(*copy && is_stored("f", "theirs"), "the PUT does not wait for the copy");
	if (how == 2) {
		ELSEWHERE(must(namespace_restore(world.kv, NAMESPACE, fibers.now_ns)));
		elect_leader();
	} else {
		must(discard_pending(how ? copy : "f", true, &err));
	}
	world.refused_prefix = NULL;
	converge();
	require(is_stored("f", "theirs") && count_objects("theirs") == 1 &&
			count_objects("mine") == (how != 0),
		"an object has the wrong fate");
}

static void an_unseen_object_stays_if_its_copy_is_given_up(void **state)
{
	run_some_schedules(give_up_the_copy_of_an_unseen_object, SCHEDULES / 2);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_was_written_stays_and_so_does_the_last_closed_version),
		cmocka_unit_test(a_kept_copy_follows_its_file_and_goes_with_it),
		cmocka_unit_test(no_flush_hides_an_undo_from_another),
		cmocka_unit_test(a_late_upload_brings_no_deleted_file_back),
		cmocka_unit_test(a_kill_loses_no_appended_version),
		cmocka_unit_test(a_fragment_never_displaces_the_closed_version),
		cmocka_unit_test(an_undo_fails_a_flush_until_the_path_is_written_again),
		cmocka_unit_test(a_second_writer_costs_no_closed_version),
		cmocka_unit_test(the_store_always_has_a_winner_that_nobody_has_read),
		cmocka_unit_test(a_put_keeps_a_copy_of_an_object_that_it_has_not_seen),
		cmocka_unit_test(a_winner_is_remembered_for_as_long_as_the_store_has_it),
		cmocka_unit_test(the_ranges_of_an_edit_do_not_move_under_an_open_file),
		cmocka_unit_test(write_through_stores_a_log_that_stays_open),
		cmocka_unit_test(discarding_an_upload_releases_what_waits_only_by_force),
		cmocka_unit_test(an_unseen_object_stays_if_its_copy_is_given_up),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
