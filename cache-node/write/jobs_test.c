/*
 * Rule 12 of docs/design/writes.md, in the world of simulation_test.c: Larder delays uploads, but leaves a job's files as they are.
 */
#include "cache-node/write/test_faults.h"

#include "cache-node/write/attach.h"
#include "cache-node/write/control.h"
#include "cache-node/write/file/file.h"
#include "common/namespace/change_status.h"

#define SETTLED_NS (90 * NS_PER_S) /* in which a healthy store gets all that does not wait */

static void close_file(struct volume_file *f)
{
	must(volume_sync_closed(f));
	volume_close(f, true);
}

static void require_state(const char *path, enum change_state state)
{
	CLEANUP(ns_reply_free)
	NsReply *pending = ask((NsRequest){NS_REQUEST(PENDING), .path = ns_text(path)});

	require(pending->n_changes && change_status(pending->changes[0]).state == state, "%s is not %s", path,
		change_state_name(state));
}

static void retry(const char *path, bool force)
{
	Larder__V1__PendingRequest q = LARDER__V1__PENDING_REQUEST__INIT;
	Larder__V1__PendingReply *reply = NULL;
	struct volume *v = enter(0);
	struct err err = {0};

	q.action = LARDER__V1__PENDING_REQUEST__ACTION__RETRY;
	q.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)ns_text(path)};
	q.force = force;
	must(volumes_pending(v->all, v->dataset, &q, &reply, &err));
	larder__v1__pending_reply__free_unpacked(reply, NULL);
}

static void kill_a_rewrite(const char *path)
{
	struct volume_file *f = NULL;

	must(open_path(enter(0), path, true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "half"));
	must(volume_publish(f));
	fiber_sleep(SETTLED_NS);
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	require(volume_sync_closed(f) == -EIO, "a killed rewrite was kept");
	volume_close(f, true);
}

/* ---- a lost file, and a job that goes on beside it ---- */

static void save_step(unsigned step)
{
	must(make_directory(enter(0), text_of("b/step-%u", step).s));
	save(enter(0), text_of("b/step-%u/model", step).s, "m");
	save(enter(0), text_of("b/step-%u/.metadata", step).s, "c");
	save(enter(0), "b/last.ckpt", text_of("%u", step).s);
	save(enter(0), "b/latest", text_of("%u", step).s);
	if (step == 1)
		return;
	must(remove_path(enter(0), text_of("b/step-%u/.metadata", step - 1).s, false));
	must(remove_path(enter(0), text_of("b/step-%u/model", step - 1).s, false));
	must(remove_path(enter(0), text_of("b/step-%u", step - 1).s, true));
}

static void require_resumable(UNUSED const struct object *former)
{
	const char *step = object_at("b/latest")->text;

	require(object_at(text_of("b/step-%s/model", step).s) &&
			object_at(text_of("b/step-%s/.metadata", step).s),
		"the stored pointer names step %s, which is not whole", step);
	require(object_at("b/a-first") || !is_stored("b/latest", "1"),
		"a deletion has overtaken a commit file");
}

static void lose_a_file_of_another_job(void)
{
	static char pattern[] = "b/step-*", *patterns[] = {pattern};
	enum { RETURNS, IS_RETRIED, IS_SUPERSEDED, ENDINGS } ending = below(ENDINGS);

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.commit_directories = (struct dataset_list){.items = patterns, .count = below(2)};
	must(make_directory(enter(0), "a"));
	must(make_directory(enter(0), "b"));
	must(make_directory(enter(0), "c"));
	save_step(1);
	save(enter(0), "b/a-first", "1");
	converge();
	world.check = require_resumable;
	save(enter(1), "a/sample", "x");
	leave(4 * AWAY_NS);
	fiber_sleep(35 * NS_PER_S);
	for (unsigned step = 2; step <= 4; step++) {
		save_step(step);
		fiber_sleep((int64_t)below(10 * NS_PER_S));
	}
	must(remove_path(enter(0), "b/a-first", false)); /* its name makes it the first to be planned */
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(SETTLED_NS);
	save(enter(0), "c/_SUCCESS", "s");
	fiber_sleep(SETTLED_NS);

	require_reads(0, "b/latest", "4");
	require_reads(0, "b/last.ckpt", "4");
	require_reads(0, "b/step-4/.metadata", "c");
	require(find(enter(0), "b/step-1", &(NsInode){0}) == -ENOENT && !has_conflict(""),
		"a healthy job was rolled back");
	require(is_stored("b/latest", "1") && object_at("c/_SUCCESS"), "the loss has the wrong reach");
	require_state("b/latest", CHANGE_BLOCKED);
	require_state("b/step-1/model", CHANGE_BLOCKED);

	if (below(2)) {
		kill_a_rewrite("b/last.ckpt");
		require_reads(0, "b/last.ckpt", "4");
		if (ending ==
		    IS_RETRIED) { /* a retry of the directory covers only what is listed as blocked */
			fiber_sleep(SETTLED_NS);
			require_state("b/last.ckpt", CHANGE_BLOCKED);
		}
	}
	world.upload_ns_per_byte = (int64_t)below(10 * NS_PER_S);
	if (ending == RETURNS) {
		(void)come_back();
		retry("a/sample", false);
	} else if (ending == IS_RETRIED) {
		retry("b", false);
	} else {
		save_step(5);
	}
	fiber_sleep(2 * SETTLED_NS);
	require(is_stored("b/latest", ending == IS_SUPERSEDED ? "5" : "4") &&
			!object_at("b/" NS_MARKER_PREFIX "step-4"),
		"ending %d has left the job blocked", (int)ending);
	require(!object_at("b/step-1/model") == (ending != IS_SUPERSEDED),
		"ending %d has the wrong effect on a deletion", (int)ending);
}

static void rotate(const char *job, unsigned step)
{
	save(enter(0), text_of("%s/model-%u", job, step).s, "m");
	save(enter(0), text_of("%s/latest", job).s, text_of("%u", step).s);
	must(step > 1 ? remove_path(enter(0), text_of("%s/model-%u", job, step - 1).s, false) : 0);
	fiber_sleep((int64_t)below(10 * NS_PER_S));
}

static void require_the_named_model(UNUSED const struct object *former)
{
	require(object_at(text_of("a/model-%s", object_at("a/latest")->text).s),
		"the stored pointer names a deleted model");
}

static void go_on_beside_a_blocked_file(void)
{
	world.spec.write.mode = WRITE_BACK;
	must(make_directory(enter(0), "a"));
	must(make_directory(enter(0), "b"));
	save(enter(0), "a/best", "1");
	rotate("a", 1);
	converge();
	world.check = require_the_named_model;
	save(enter(1), "sample", "x");
	leave(10 * AWAY_NS);
	fiber_sleep(35 * NS_PER_S);
	save(enter(0), "a/best", "2");
	rotate("a", 2);
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(SETTLED_NS);
	retry("a/model-1", false);
	for (unsigned step = 1; step <= 3; step++) {
		rotate("a", step + 2);
		rotate("b", step);
	}
	fiber_sleep(SETTLED_NS);
	require(is_stored("b/latest", "3") && !object_at("b/model-2"),
		"a blocked file holds back another job");
	retry(below(2) ? "a" : "a/best", false);
	fiber_sleep(SETTLED_NS);
	require(is_stored("a/latest", "5") && !object_at("a/model-1") && !object_at("a/model-4"),
		"the job stays blocked");
}

static void rotate_just_after_a_removal(void)
{
	const char *names[] = {"run/1/model", "run/1/.metadata"};
	size_t first = below(2);

	world.spec.write.mode = WRITE_BACK;
	store_set(names[0], "m", NULL, true);
	store_set(names[1], "c", NULL, true);
	store_set("run/logs/old", "l", NULL, true);
	save(enter(1), "sample", "x");
	leave(4 * AWAY_NS);
	fiber_sleep(35 * NS_PER_S);
	must(make_directory(enter(0), "run/2"));
	save(enter(0), "run/2/model", "m");
	save(enter(0), "run/2/.metadata", "c");
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(SETTLED_NS);
	require_state("run/2/.metadata", CHANGE_BLOCKED);
	must(remove_path(enter(0), "run/logs/old", false));
	must(remove_path(enter(0), names[first], false));
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	must(remove_path(enter(0), names[!first], false));
	fiber_sleep(SETTLED_NS);
	require(object_at(names[0]) && object_at(names[1]), "the only stored checkpoint was deleted");
	require(!object_at("run/logs/old"), "a blocked checkpoint holds back other deletions");
	retry("run/2", false);
	fiber_sleep(SETTLED_NS);
	require(object_at("run/2/.metadata") && !object_at(names[0]) && !object_at(names[1]),
		"the deletions stay blocked");
}

/* The store was slow, so the file had been closed long before its node fell silent. */
static void lose_a_file_late(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("latest", "1", NULL, true);
	must(make_directory(enter(1), "2"));
	world.upload_ns_per_byte = AWAY_NS;
	save(enter(1), "2/model", "two");
	fiber_sleep(AWAY_NS);
	save(enter(0), "latest", "2");
	leave(4 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep(SETTLED_NS);
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(SETTLED_NS);
	require_reads(0, "latest", "1");
}

/* ---- streams ---- */

static void continue_the_log_of_a_silent_node(void)
{
	bool was_stored = below(2), returns = below(2);
	struct volume_file *old = NULL, *resumed = NULL;

	if (was_stored)
		store_set("train.log", "0", NULL, true);
	must(open_path(enter(1), "train.log", true, &old));
	must(append(old, "1"));
	must(volume_publish(old));
	leave(2 * AWAY_NS);
	fiber_sleep(SETTLED_NS);
	must(open_path(enter(0), "train.log", true, &resumed));
	must(append(resumed, "2"));
	must(volume_publish(resumed));
	if (!returns)
		world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(SETTLED_NS);
	must(append(resumed, "3"));
	close_file(resumed);
	fiber_sleep(SETTLED_NS);
	require(is_stored("train.log", was_stored ? "023" : "23"),
		"the log of the resumed job is not stored");
	if (!returns)
		return;
	(void)come_back();
	bool writes_more = below(2);
	must(writes_more ? append(old, "4") : 0);
	close_file(old);
	converge();
	require(is_stored("train.log", text_of("%s231%s", was_stored ? "0" : "", writes_more ? "4" : "").s),
		"the returning node has lost a line");
}

static void continue_a_log_that_was_uploaded_while_open(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	world.upload_ns_per_byte = 20 * NS_PER_S;
	must(open_path(enter(1), "train.log", true, &f));
	must(append(f, "1"));
	must(volume_publish(f));
	retry("train.log", false);
	fiber_sleep(10 * NS_PER_S);
	(void)enter(1);
	must(append(f, "2"));
	must(volume_publish(f));
	while (!object_at("train.log"))
		fiber_sleep(NS_PER_S);
	fiber_sleep(NS_PER_S);
	leave(4 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep(SETTLED_NS);
	must(write_file(enter(0), "train.log", "3", false));
	fiber_sleep(SETTLED_NS);
	require(is_stored("train.log", "13"), "a stored line was erased");
}

/* Its blobs stay readable, as with a second copy. */
static void lose_the_writer_of_a_rewrite(void)
{
	bool is_stream = below(2);
	const char *path = is_stream ? "train.log" : "model.pt";
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	store_set(path, "old", NULL, true);
	must(open_path(enter(1), path, true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "new"));
	must(volume_publish(f));
	leave(4 * AWAY_NS);
	world.nodes[1].is_away = false;
	fiber_sleep((int64_t)below(AWAY_NS));
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(SETTLED_NS);
	require_reads(0, path, is_stream ? "new" : "old");
	require(is_stored(path, is_stream ? "new" : "old"), "%s is not stored as it reads", path);
}

static struct volume_file *begin_rewrite(const char *path)
{
	struct volume_file *f = NULL;

	must(open_path(enter(1), path, true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "new"));
	return f;
}

static void require_stream(struct volume_file *f, bool is_stream, const char *path)
{
	(void)enter(1);
	require(volume_file_is_stream(f) == is_stream, "%s is %s stream", path, is_stream ? "no" : "a");
}

/* The patterns match logs/train.bin, and not out/train.bin. */
static void rename_the_directory_of_a_rewrite(void)
{
	bool is_log = below(2);
	const char *from = is_log ? "logs" : "out", *to = is_log ? "out" : "logs";
	const struct text before = text_of("%s/train.bin", from), after = text_of("%s/train.bin", to);
	static char pattern[] = "logs/*", *patterns[] = {pattern};

	world.spec.write.stream_files = (struct dataset_list){.items = patterns, .count = 1};
	world.spec.write.mode = below(2) ? WRITE_BACK : WRITE_THROUGH;
	must(make_directory(enter(1), from));
	save(enter(1), before.s, "old");
	fiber_sleep(SETTLED_NS);
	struct volume_file *f = begin_rewrite(before.s);

	must(rename_path(enter((unsigned)below(2)), from, to));
	fiber_sleep(SETTLED_NS);
	require_stream(f, is_log, after.s);
	if (!is_log) /* as a mount reports a kill */
		volume_note_write(f, 0, 0, -EOWNERDEAD);
	require(volume_sync_closed(f) == (is_log ? 0 : -EIO), "the kill has the wrong result");
	volume_close(f, true);
	fiber_sleep(SETTLED_NS);
	require_reads(0, after.s, is_log ? "new" : "old");
	require(is_stored(after.s, is_log ? "new" : "old"), "%s is not stored as it reads", after.s);
}

static void rename_a_written_file(void)
{
	static const struct {
		const char *from, *to;
		bool is_stream, is_stream_when_emptied;
	} cases[] = {{"train.log", "train.log-1", true, false},
		     {"model.pt", "model.out", false, true},
		     {"train.log", "_SUCCESS", false, false}};

	world.spec.write.mode = below(2) ? WRITE_BACK : WRITE_THROUGH;
	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct volume_file *f = NULL;

		if (below(2))
			save(enter(1), cases[i].from, "old");
		must(open_path(enter(1), cases[i].from, true, &f));
		must(append(f, "new"));
		if (below(2)) {
			must(rename_path(enter(1), cases[i].from, cases[i].to));
		} else {
			CLEANUP(ns_reply_free) NsReply *linked = NULL;

			must(volume_link(enter(1), NULL, file_id(f), NS_ROOT, cases[i].to, &linked));
			must(remove_path(enter(1), cases[i].from, false));
		}
		require_stream(f, cases[i].is_stream, cases[i].to);
		must(volume_truncate(f, NULL, 0, false));
		require_stream(f, cases[i].is_stream_when_emptied, cases[i].to);
		close_file(f);
	}
}

static void lose_a_part_of_an_edit(void)
{
	struct volume_file *old = NULL, *resumed = NULL;

	world.spec.write.mode = WRITE_THROUGH;
	must(open_path(enter(1), "table", true, &old));
	must(append(old, "1"));
	must(volume_publish(old));
	leave(4 * AWAY_NS);
	fiber_sleep(SETTLED_NS);
	must(open_path(enter(0), "table", true, &resumed));
	must(append(resumed, "2"));
	world.nodes[1].gone_ns = fibers.now_ns;
	require(volume_sync_closed(resumed) != 0, "a file with a lost part was acknowledged");
	volume_close(resumed, true);
	fiber_sleep(SETTLED_NS);
	require(has_conflict("table") && count_objects("_2") == 1, "the readable part was dropped");
}

/* ---- open files ---- */

static void delete_an_open_file(void)
{
	bool replaces = below(2), can_copy = below(3);
	struct volume_file *f = NULL;
	uint8_t bytes[3];
	uint32_t len = sizeof bytes;

	world.policy.staged_reader_bytes = 0;
	world.refused_prefix = can_copy ? NULL : NS_TEMPORARY_PREFIX;
	store_set("model", "old", NULL, true);
	must(open_path(enter(1), "model", false, &f));
	if (replaces)
		save(enter(0), "next", "new");
	must(replaces ? rename_path(enter(0), "next", "model") : remove_path(enter(0), "model", false));
	fiber_sleep(SETTLED_NS);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(!is_stored("model", "old") && !poll->totals->changes, "a change waits for a reader");
	require(!poll->totals->staged_bytes == can_copy && count_objects("old") == can_copy,
		"the reader's copy is in the wrong place");
	(void)enter(1);
	require(volume_read(f, 0, 0, bytes, &len) == 0 && memcmp(bytes, "old", sizeof bytes) == 0,
		"the reader has lost its file");
	volume_close(f, false);
	fiber_sleep(SETTLED_NS);
	require(count_objects(NULL) == replaces, "the copy outlives its reader");
	converge();
}

static void require_a_state_file(UNUSED const struct object *former)
{
	require(object_at(text_of("state-%s", object_at("latest")->text).s), "a synced file was overtaken");
}

static void sync_and_stay_open(void)
{
	struct volume_file *f = NULL;

	store_set("state-1", "1", NULL, true);
	store_set("latest", "1", NULL, true);
	world.check = require_a_state_file;
	must(create_file(enter(1), "state-2", &f));
	must(below(2) ? volume_sync(f) : 0);
	must(append(f, "2"));
	must(volume_sync(f));
	save(enter(0), "latest", "2");
	must(remove_path(enter(0), "state-1", false));
	(void)enter(1);
	for (unsigned i = 0; i < 90; i++) {
		must(append(f, "."));
		must(volume_sync(f));
		fiber_sleep(NS_PER_S);
	}
	require(!object_at("state-1"), "a deletion waits for the close of a file");
	require(world.spec.write.mode == WRITE_THROUGH || strlen(object_at("state-2")->text) < 60,
		"each sync causes an upload");
	close_file(f);
	converge();
}

static void reuse_the_name_of_a_moved_open_file(void)
{
	struct volume_file *f = NULL;
	bool is_killed = below(2);

	world_store_metadata();
	store_set("run/result", "0", NULL, true);
	must(open_path(enter(1), "run/result", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, "1"));
	must(volume_publish(f));
	must(rename_path(enter(0), "run", "old"));
	const char *path = below(2) ? "run" : "run/result";
	must(strchr(path, '/') ? make_directory(enter(0), "run") : 0);
	save(enter(0), path, "2");
	fiber_sleep(SETTLED_NS);
	require(is_stored(path, "2"), "a closed file waits for an open one");
	(void)enter(1);
	if (is_killed)
		volume_note_write(f, 0, 0, -EOWNERDEAD);
	require(volume_sync_closed(f) == (is_killed ? -EIO : 0), "the close has the wrong result");
	volume_close(f, true);
	converge();
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(is_stored("old/result", is_killed ? "0" : "1") && has_conflict("old") == is_killed,
		"the moved file is wrong");
	bool is_reported = is_killed && ns_format_has(poll->format, NS_KILL_REPORTS);
	require(poll->totals->open_conflicts == is_reported && poll->totals->conflicts == is_reported,
		"only the notice of a kill counts as a conflict");
}

/* docs/semantics.md#writeback-uploads-a-closed-file-promptly */
static void save_under_a_final_and_a_temporary_name(void)
{
	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "model.tmp", "1");
	save(enter(0), "model", "2");
	fiber_sleep(30 * NS_PER_S);
	require(is_stored("model", "2") && !object_at("model.tmp"), "the wrong file was uploaded first");
	fiber_sleep(600 * NS_PER_S);
	require(is_stored("model.tmp", "1"), "a temporary name is never uploaded");
}

static int look_up_with_rights(const char *name)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	return volume_lookup_with_rights(enter(1), NS_ROOT, name, &found);
}

static void *sync_without_end(UNUSED void *unused)
{
	for (;;)
		(void)ns_reply_free(ask((NsRequest){NS_REQUEST(EXPIRE), .mask = NS_ATTR(MODE)}));
	return NULL;
}

static void look_up_beside_syncs(void)
{
	world_store_metadata();
	must(make_directory(enter(0), "run"));
	converge();
	(void)fiber_start(0, sync_without_end, NULL);
	for (unsigned i = 0; i < 10; i++)
		must(look_up_with_rights("run"));
}

static void look_up_a_renamed_object_that_vanished(void)
{
	world_store_metadata();
	store_set("old", "0", NULL, true);
	world.spec.write.mode = WRITE_BACK;
	must(rename_path(enter(0), "old", "new"));
	store_set("old", NULL, NULL, true);
	int r = look_up_with_rights("new");
	require(r == (object_at("new") ? 0 : -ENOENT), "the lookup gives %s", err_text(r));
}

static struct volume_file *write_and_spill(const char *text, bool whole)
{
	struct volume_file *f = NULL;

	must(open_path(enter(0), "model", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	must(append(f, text));
	must(volume_publish(f));
	CLEANUP(ns_reply_free) NsReply *file = ask((NsRequest){NS_REQUEST(CONTENT), .inode = file_id(f)});
	(void)ns_reply_free(
		ask((NsRequest){NS_REQUEST(SPILL), .lease = file->lease->id, .whole_file = whole}));
	fiber_sleep(SETTLED_NS);
	require(count_objects(text) == 1, "%s was not spilled", text);
	return f;
}

static void kill_the_second_of_two_spilled_saves(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.refused_prefix = "model";
	close_file(write_and_spill("first", below(2)));
	bool keeps_fragment = below(2);
	struct volume_file *f = write_and_spill("second", !keeps_fragment);
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	require(volume_sync_closed(f) == -EIO, "a killed rewrite was kept");
	volume_close(f, true);
	require_reads(1, "model", "first");
	world.refused_prefix = NULL;
	converge();
	require(is_stored("model", "first") && count_objects(NULL) == 1u + keeps_fragment,
		"the closed version is not all that is stored");
}

/* ---- the store and the format ---- */

static void fill_the_bucket(void)
{
	world.spec.write.mode = WRITE_BACK;
	store_set("1/model", "1", NULL, true);
	world.is_full = true;
	save(enter(0), "model", "2");
	must(remove_path(enter(0), "1/model", false));
	must(below(2) ? remove_path(enter(0), "1", true) : 0);
	fiber_sleep(SETTLED_NS);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(object_at("1/model") && strstr(poll->totals->last_error, "--retry --force"),
		"the last checkpoint was deleted, or the error has no advice");
	retry(below(2) ? "1" : "1/model", true);
	fiber_sleep(SETTLED_NS);
	require(!object_at("1/model"), "a forced deletion waits");
	world.is_full = false;
	converge();
}

static void raise_the_format_under_a_delegation(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	world.format = NAMESPACE_FORMAT_SERVED;
	world_use_delegations();
	must(make_directory(enter(1), "d"));
	fiber_sleep(NS_PER_S);
	must(create_file(enter(1), "d/first", &f));
	close_file(f);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(poll->totals->delegations && poll->format == world.format,
		"nothing was delegated at the old format");
	world.nodes[1].cut_off_until_ns = fibers.now_ns + (int64_t)below(2) * SETTLED_NS;
	must(create_file(enter(1), "d/logged", &f));
	must(append(f, "1"));
	close_file(f);
	world_raise_format(NAMESPACE_FORMAT);
	save(enter(0), "other", "2");
	fiber_sleep(MAX(world.nodes[1].cut_off_until_ns - fibers.now_ns, 0));
	if (below(2))
		node_restart(1);
	save(enter(1), "d/later", "3");
	converge();
	require(is_stored("d/logged", "1") && is_stored("d/later", "3"), "the upgrade has lost a file");
}

/* ---- the tests ---- */

static void a_loss_blocks_later_changes_and_undoes_none(void **state)
{
	run_some_schedules(lose_a_file_of_another_job, SCHEDULES / 5);
	run_regression_seed(lose_a_file_of_another_job, 151068979);
	run_some_schedules(rotate_just_after_a_removal, 8);
	run_some_schedules(go_on_beside_a_blocked_file, SCHEDULES / 10);
}

static void the_job_that_lost_a_file_is_rolled_back(void **state)
{
	run_some_schedules(lose_a_file_late, 4);
}

static void a_log_outlives_its_writers_node(void **state)
{
	run_some_schedules(continue_the_log_of_a_silent_node, SCHEDULES / 4);
	run_some_schedules(lose_the_writer_of_a_rewrite, 8);
	run_some_schedules(continue_a_log_that_was_uploaded_while_open, 4);
}

static void a_rename_neither_makes_nor_ends_a_log(void **state)
{
	run_some_schedules(rename_the_directory_of_a_rewrite, 16);
	run_some_schedules(rename_a_written_file, 16);
}

static void a_rollback_keeps_what_is_readable(void **state)
{
	run_some_schedules(lose_a_part_of_an_edit, 4);
}

static void a_deleted_open_file_is_copied_inside_the_store(void **state)
{
	run_some_schedules(delete_an_open_file, SCHEDULES / 5);
}

static void a_synced_file_is_not_overtaken(void **state)
{
	run_some_schedules(sync_and_stay_open, 8);
}

static void nothing_waits_for_the_close_of_another_file(void **state)
{
	run_some_schedules(reuse_the_name_of_a_moved_open_file, SCHEDULES / 5);
}

static void only_temporary_names_wait_for_their_upload(void **state)
{
	run_some_schedules(save_under_a_final_and_a_temporary_name, 4);
}

static void a_lookup_outlasts_syncs_and_pending_changes(void **state)
{
	run_some_schedules(look_up_beside_syncs, 4);
	run_some_schedules(look_up_a_renamed_object_that_vanished, 8);
}

static void a_spill_keeps_the_last_closed_version(void **state)
{
	run_some_schedules(kill_the_second_of_two_spilled_saves, 4);
}

static void a_full_bucket_keeps_its_last_checkpoint(void **state)
{
	run_some_schedules(fill_the_bucket, 4);
}

static void a_delegation_survives_a_new_format(void **state)
{
	run_some_schedules(raise_the_format_under_a_delegation, 12);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_loss_blocks_later_changes_and_undoes_none),
		cmocka_unit_test(the_job_that_lost_a_file_is_rolled_back),
		cmocka_unit_test(a_log_outlives_its_writers_node),
		cmocka_unit_test(a_rename_neither_makes_nor_ends_a_log),
		cmocka_unit_test(a_rollback_keeps_what_is_readable),
		cmocka_unit_test(a_deleted_open_file_is_copied_inside_the_store),
		cmocka_unit_test(a_synced_file_is_not_overtaken),
		cmocka_unit_test(nothing_waits_for_the_close_of_another_file),
		cmocka_unit_test(only_temporary_names_wait_for_their_upload),
		cmocka_unit_test(a_lookup_outlasts_syncs_and_pending_changes),
		cmocka_unit_test(a_spill_keeps_the_last_closed_version),
		cmocka_unit_test(a_full_bucket_keeps_its_last_checkpoint),
		cmocka_unit_test(a_delegation_survives_a_new_format),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
