/*
 * The previous copies of replaced directories, in the world of simulation_test.c: at every instant, a new cluster finds a whole
 * checkpoint under the name that a job uses again and again (docs/design/upload-order.md).
 */
#include "cache-node/write/test_faults.h"

#define MARKER "run/" NS_MARKER_PREFIX "last"
#define INSIDE "run/last/" NS_PREVIOUS_PREFIX
#define BESIDE "run/" NS_PREVIOUS_PREFIX "last" /* where release 0.6.0 has put it */
#define STEPS  8u

static const char *const files[] = {"config", "model", "ranks/0", "ranks/1"};
static unsigned newest_shown;
static const char *their_copy; /* of the other cluster */

static struct text content_of(unsigned step, size_t file)
{
	return text_of("%u %s", step, files[file]);
}

static void store_step(const char *dir, unsigned step, size_t count)
{
	for (size_t i = 0; i < count; i++)
		store_set(text_of("%s/%s", dir, files[i]).s, content_of(step, i).s, NULL, true);
}

static size_t count_below(const char *prefix)
{
	size_t count = 0;

	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		count += text_after(o->key, prefix) && o->key[strlen(o->key) - 1] != '/';
	return count;
}

/* The step that a new cluster would show as run/last, or 0 unless that is whole. */
static unsigned shown_step(void)
{
	const struct object *marker = object_at(MARKER);
	const char *dir = !marker ? "run/last" : *marker->text ? BESIDE : INSIDE;
	bool is_vouched_for = !marker || *marker->text || strstr(marker->tag, "-0-1-");
	const struct object *first = object_at(text_of("%s/%s", dir, files[0]).s);
	unsigned step = first && is_vouched_for ? (unsigned)strtoul(first->text, NULL, 10) : 0;

	for (size_t i = 0; i < LENGTH(files); i++)
		step = is_stored(text_of("%s/%s", dir, files[i]).s, content_of(step, i).s) ? step : 0;
	size_t count = count_below(text_of("%s/", dir).s) - (marker ? 0 : count_below(INSIDE));

	return count == LENGTH(files) ? step : 0;
}

static void require_whole_checkpoint(UNUSED const struct object *former)
{
	require(shown_step() >= MAX(newest_shown, 1u), "a new cluster would find step %u after step %u",
		shown_step(), newest_shown);
	newest_shown = shown_step();
	require(their_copy || !count_below(BESIDE), "a copy lies outside of its directory");
}

static struct volume *any_client(void)
{
	return enter((unsigned)below(NODES));
}

static void remove_step(const char *dir, struct volume *(*client)(void))
{
	for (size_t i = 0; i < LENGTH(files); i++)
		must(remove_path(client(), text_of("%s/%s", dir, files[i]).s, false));
	must(remove_path(client(), text_of("%s/ranks", dir).s, true));
	must(remove_path(client(), dir, true));
}

static void make_open_or_private(struct volume *v, const char *path)
{
	const struct volume_name name = name_at(v, path);
	NsInode attributes = {NS_INIT(inode), .mode = S_IFDIR | (below(2) ? 0755 : 0700)};

	must(change(v, (NsRequest){NS_REQUEST(CREATE), .inode = name.dir, .path = ns_text(name.path),
				   .attributes = &attributes, .mask = NS_ATTR(MODE)}));
}

/* Its last calls follow each other at once, since a job that pauses between them has no run/last itself. */
static void save_step(unsigned step, struct volume *(*client)(void))
{
	bool moves_aside = below(2);

	make_open_or_private(client(), "run/next.tmp");
	make_open_or_private(client(), "run/next.tmp/ranks");
	for (size_t i = 0; i < LENGTH(files); i++)
		save(client(), text_of("run/next.tmp/%s", files[i]).s, content_of(step, i).s);
	if (moves_aside)
		must(rename_path(any_client(), "run/last", "run/old"));
	else
		remove_step("run/last", any_client);
	must(rename_path(any_client(), "run/next.tmp", "run/last"));
	if (moves_aside)
		remove_step("run/old", any_client);
}

static void require_only_step(unsigned step)
{
	converge();
	require(shown_step() == step && !object_at(MARKER) && !count_below(INSIDE) && !count_below(BESIDE),
		"step %u is not all that is left", step);
}

/* ---- the cluster that writes ---- */

static void begin_with_stored_step(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	world_store_metadata();
	world.policy.settle_ns = 5 * NS_PER_S; /* longer than those last calls */
	store_step("run/last", 1, LENGTH(files));
	world.check = require_whole_checkpoint;
}

static void replace_again_and_again(void)
{
	begin_with_stored_step();
	world.upload_ns_per_byte = (int64_t)below(NS_PER_S);
	for (unsigned step = 2; step <= STEPS; step++) {
		world.one_fault_in = 0;
		save_step(step, any_client);
		world.one_fault_in = below(2) * 12;
		for (unsigned i = 0; i < 3; i++) {
			fiber_sleep((int64_t)below(15 * NS_PER_S));
			(void)next_client();
		}
		if (below(2))
			converge();
	}
	require_only_step(STEPS);
}

/* The objects of the directories have their modes, and the store has none for step 1. */
static void require_modes_after_copy(const struct object *former)
{
	require_whole_checkpoint(former);
	require(object_at(MARKER) || shown_step() > 1 ||
			(!object_at("run/last/") && !object_at("run/last/ranks/")),
		"the old directory has the mode of the new one");
}

static void replace_once(void)
{
	begin_with_stored_step();
	world.check = require_modes_after_copy;
	save_step(2, any_client);
	world.one_fault_in = below(2) * 12;
	require_only_step(2);
	require(object_at("run/last/") && object_at("run/last/ranks/"), "the new modes are not stored");
}

static void replace_in_full_store(void)
{
	begin_with_stored_step();
	world.full_prefix = INSIDE "/ranks";
	save_step(2, any_client);
	fiber_sleep(100 * NS_PER_S);
	require(shown_step() == 1 && !object_at(MARKER), "a full store has given up its checkpoint");
	if (below(2)) {
		world.full_prefix = NULL;
	} else {
		world.check = NULL;
		(void)ns_reply_free(
			ask((NsRequest){NS_REQUEST(RETRY), .path = ns_text("run/last"), .exclusive = true}));
	}
	require_only_step(2);
}

static void replace_without_the_right_to_copy(void)
{
	begin_with_stored_step();
	world.check = NULL;
	world.refused_prefix = INSIDE;
	save_step(2, any_client);
	require_only_step(2);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(strcmp(poll->totals->replaced_directory, "run/last/") == 0, "status does not say so");
}

/* The other cluster has removed the marker again before this one looks, and no file is missing. */
static void replace_while_another_cluster_restores(void)
{
	begin_with_stored_step();
	world.check = NULL;
	world.refused_prefix = "run/last/ranks/1";
	save_step(2, any_client);
	fiber_sleep(100 * NS_PER_S);
	require(object_at(MARKER) && is_stored("run/last/model", content_of(2, 1).s), "no round has begun");
	store_step("run/last", 1, LENGTH(files) - 1);
	store_set(MARKER, NULL, NULL, true);
	world.refused_prefix = NULL;
	converge();
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(poll->totals->conflicts == 1, "nothing says that the directory is a mixture");
}

static void require_deleted(void)
{
	NsInode n;

	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(EXPIRE)}));
	int r = find(any_client(), "run/last", &n);

	require(r == -ENOENT || r == -EIO, "a lookup of the deleted directory gives %s", err_text(r));
}

/* The store lists the directory for as long as it has the copy inside it. */
static void delete_during_a_round(void)
{
	begin_with_stored_step();
	world.check = NULL;
	world.refused_prefix = "run/last/ranks/1";
	save(any_client(), "run/log", "1");
	save_step(2, any_client);
	fiber_sleep(100 * NS_PER_S);
	require(object_at(MARKER) && count_below(INSIDE) == LENGTH(files), "no round has begun");
	remove_step("run/last", any_client);
	world.refused_prefix = NULL;
	world.one_fault_in = below(2) * 12;
	for (unsigned i = 0; i < 3000 && count_below("run/last/"); i++) {
		require_deleted();
		fiber_sleep((int64_t)below(100 * NS_PER_MS));
	}
	converge();
	require_deleted();
	require(!count_below("run/last/") && !object_at("run/last/") && !object_at(MARKER),
		"the store has keys of the deleted directory");
}

static bool has_stored_mode;

static void note_stored_mode(const struct object *former)
{
	has_stored_mode |= former && strcmp(former->key, "d/") == 0;
}

static void set_mode(const char *path, uint32_t mode)
{
	NsInode n;

	must(find(enter(0), path, &n));
	must(volume_set_attributes(enter(0), NULL, n.id, &(NsInode){NS_INIT(inode), .mode = mode},
				   NS_ATTR(MODE)));
}

/* The store refuses more new files than the masters look at in one step. The deletion sorts after them. */
static void open_a_directory_with_a_backlog(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = world.only_counts = true;
	world_store_metadata();
	must(make_directory(enter(0), "d"));
	set_mode("d", 0700);
	save(enter(0), "d/fz", "1");
	converge();
	world.refused_prefix = "d/f";
	world.check = note_stored_mode;
	must(remove_path(enter(0), "d/fz", false));
	set_mode("d", 0755);
	for (unsigned i = 0; i < 1100; i++) {
		struct volume_file *f = NULL;

		must(create_file(enter(0), text_of("d/f-%u", i).s, &f));
		must(volume_sync_closed(f));
		volume_close(f, true);
	}
	fiber_sleep(10 * NS_PER_S);
	require(!has_stored_mode, "the mode has not waited for the deletion");
	world.refused_prefix = "d/f-";
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(RETRY), .path = ns_text("d/fz")}));
	fiber_sleep(15 * NS_PER_S);
	require(has_stored_mode, "the mode waits for new files");
}

/* ---- a new cluster, while another one's upload of step 2 has stopped ---- */

static void begin_after_half_an_upload(void)
{
	world.store_never_stalls = true;
	world_store_metadata();
	world.policy.settle_ns = 5 * NS_PER_S;
	bool is_inside = below(2);

	their_copy = is_inside ? INSIDE : BESIDE;
	store_step(their_copy, 1, LENGTH(files));
	store_step("run/last", 1, LENGTH(files));
	store_step("run/last", 2, 3);
	store_set("run/last/extra", "2 extra", NULL, true);
	store_set(MARKER, is_inside ? "" : NS_PREVIOUS_PREFIX "last",
		  is_inside ? "abcdef0100000000-0-1-0" : "abcdef0100000000-0-0-0", true);
	world.check = require_whole_checkpoint;
}

static void require_mount_shows(unsigned step)
{
	NsInode n;

	for (size_t i = 0; i < LENGTH(files); i++)
		require_reads((unsigned)below(NODES), text_of("run/last/%s", files[i]).s,
			      content_of(step, i).s);
	require(find(any_client(), "run/last/extra", &n) == -ENOENT &&
			find(any_client(), their_copy, &n) == -ENOENT,
		"the mount shows more than one checkpoint");
}

static void resume_and_save(void)
{
	begin_after_half_an_upload();
	world.spec.write.mode = WRITE_BACK;
	require_mount_shows(1);
	fiber_sleep(60 * NS_PER_S);
	require(!world.stored_bytes && object_at(MARKER), "reading has changed the store");
	save_step(3, any_client);
	require_mount_shows(3);
	require_only_step(3);
	require(count_objects("2 extra") == 1 && count_objects(content_of(2, 1).s) == 1,
		"what the other cluster has uploaded is gone");
}

/* As the kernel does, it looks a name up again after ESTALE. A call may fail while the store does. */
static void modify_until_done(unsigned kind)
{
	for (unsigned i = 0;; i++) {
		struct volume *v = next_client();
		int r = kind == 0   ? write_file(v, "run/last/ranks/new", "n", true)
			: kind == 1 ? write_file(v, "run/last/model", "+", false)
			: kind == 2 ? remove_path(v, "run/last/ranks/0", false)
				    : rename_path(v, "run", "moved");
		if (!r)
			return;
		require(i < 50 && (r == -ESTALE || r == -EIO), "the change gives %s", err_text(r));
	}
}

static void require_whole_while_marked(UNUSED const struct object *former)
{
	require(shown_step() == 1, "the previous checkpoint was not put back whole");
	if (!object_at(MARKER))
		world.check = NULL;
}

static void modify_what_stands_in(void)
{
	static const char *const keys[] = {"run/last/ranks/new", "run/last/model", "run/last/ranks/1",
					   "moved/last/config"};
	static const char *const texts[] = {"n", "1 model+", "1 ranks/1", "1 config"};
	unsigned kind = world.seed % LENGTH(keys);

	begin_after_half_an_upload();
	world.spec.write.mode = WRITE_BACK;
	world.check = require_whole_while_marked;
	if (below(2))
		require_mount_shows(1);
	world.one_fault_in = below(2) * 30;
	modify_until_done(kind);
	converge();
	require(is_stored(keys[kind], texts[kind]) && !object_at("run/last/extra") &&
			!count_below(their_copy),
		"the change has not met the previous checkpoint");
}

static void restore_elsewhere_once_set_aside(UNUSED const struct object *former)
{
	if (count_below("run/.last.conflict-") <= LENGTH(files))
		return;
	world.check = NULL;
	store_step("run/last", 1, LENGTH(files));
	store_set("run/last/extra", NULL, NULL, true);
	store_set(MARKER, NULL, NULL, true);
	for (size_t i = 0; i < LENGTH(files); i++)
		store_set(text_of("%s/%s", their_copy, files[i]).s, NULL, NULL, true);
}

static void restore_while_a_third_cluster_does(void)
{
	begin_after_half_an_upload();
	world.spec.write.mode = WRITE_BACK;
	world.check = restore_elsewhere_once_set_aside;
	modify_until_done(0);
	require(!world.check, "the third cluster has not acted");
	must(remove_path(any_client(), "run/last/ranks/new", false));
	require_only_step(1);
}

static void watch_the_other_cluster_finish(void)
{
	NsInode n;

	begin_after_half_an_upload();
	must(find(any_client(), "run/last/config", &n));
	store_step("run/last", 2, LENGTH(files));
	store_set("run/last/extra", NULL, NULL, true);
	store_set(MARKER, NULL, NULL, true);
	store_set(text_of("%s/ranks/0", their_copy).s, NULL, NULL, true);
	if (below(2))
		fiber_sleep(60 * NS_PER_S);
	must(find(any_client(), "run/last/ranks/0", &n));
	fiber_sleep(NS_PER_S);
	require_mount_shows(2);
	require(!world.stored_bytes, "reading has changed the store");
}

static void a_new_cluster_always_finds_a_whole_checkpoint(void **state)
{
	run_some_schedules(replace_again_and_again, SCHEDULES / 5);
}

static void the_copy_brings_no_deleted_directory_back(void **state)
{
	run_some_schedules(delete_during_a_round, SCHEDULES / 10);
}

static void a_new_mode_waits_for_the_previous_copy(void **state)
{
	run_some_schedules(replace_once, SCHEDULES / 10);
}

static void a_mode_does_not_wait_for_a_backlog_of_new_files(void **state)
{
	run_some_schedules(open_a_directory_with_a_backlog, 1);
}

static void a_full_store_keeps_its_checkpoint(void **state)
{
	run_some_schedules(replace_in_full_store, 6);
	run_some_schedules(replace_without_the_right_to_copy, 2);
}

static void a_new_cluster_shows_the_previous_copy(void **state)
{
	run_some_schedules(resume_and_save, 6);
	run_some_schedules(watch_the_other_cluster_finish, 6);
}

static void a_change_puts_the_previous_copy_back_first(void **state)
{
	run_some_schedules(modify_what_stands_in, SCHEDULES / 5);
}

static void a_writer_learns_that_its_upload_was_undone(void **state)
{
	run_some_schedules(replace_while_another_cluster_restores, 6);
}

static void a_deleted_copy_is_not_put_back(void **state)
{
	run_some_schedules(restore_while_a_third_cluster_does, 6);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_new_cluster_always_finds_a_whole_checkpoint),
		cmocka_unit_test(the_copy_brings_no_deleted_directory_back),
		cmocka_unit_test(a_new_mode_waits_for_the_previous_copy),
		cmocka_unit_test(a_mode_does_not_wait_for_a_backlog_of_new_files),
		cmocka_unit_test(a_full_store_keeps_its_checkpoint),
		cmocka_unit_test(a_new_cluster_shows_the_previous_copy),
		cmocka_unit_test(a_change_puts_the_previous_copy_back_first),
		cmocka_unit_test(a_writer_learns_that_its_upload_was_undone),
		cmocka_unit_test(a_deleted_copy_is_not_put_back),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
