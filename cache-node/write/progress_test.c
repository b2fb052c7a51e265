/*
 * What must happen, in the world of simulation_test.c: the bucket advances, jobs do not wait for each other, and silence destroys
 * nothing (docs/design/upload-order.md).
 */
#include "cache-node/write/test_faults.h"

#include "cache-node/write/attach.h"

/* ---- checkpoints that come faster than they upload ---- */

#define STEPS       18u
#define SAVE_NS     (20 * NS_PER_S)
#define SHARD_BYTES 120

static enum { IN_PLACE, BY_RENAME, BY_PATTERN, REWRITTEN, REPLACED, STYLES } style;
static unsigned newest_stored, other_objects;

static struct text shard(unsigned step)
{
	return text_of("%0*u", SHARD_BYTES, step);
}

static bool is_whole(unsigned step)
{
	return is_stored(text_of("step-%u/model", step).s, shard(step).s) &&
	       is_stored(text_of("step-%u/config", step).s, "c") &&
	       object_at(text_of("step-%u/_SUCCESS", step).s);
}

/* What a new cluster would resume from, by the pointer and by the highest number. */
static void check_resumable(UNUSED const struct object *former)
{
	const struct object *last = object_at(style >= REWRITTEN ? "last" : "latest");
	unsigned step = last ? (unsigned)strtoul(last->text, NULL, 10) : 0;

	require(step >= newest_stored, "the bucket has gone back from step %u", newest_stored);
	newest_stored = step;
	if (style >= REWRITTEN)
		return;
	require(!step || (is_whole(step) && !object_at(text_of(NS_MARKER_PREFIX "step-%u", step).s)),
		"latest names step %u, which cannot be resumed", step);
	for (step++; step <= STEPS; step++) {
		bool is_shown = object_at(text_of("step-%u/config", step).s) &&
				!object_at(text_of(NS_MARKER_PREFIX "step-%u", step).s);
		require(is_whole(step) || (!object_at(text_of("step-%u/_SUCCESS", step).s) &&
					   (style == IN_PLACE || !is_shown)),
			"step %u is shown, but is not whole", step);
	}
}

static void save_step(unsigned step, struct volume *(*client)(void))
{
	static const char *const files[] = {"_SUCCESS", "model", "config"};
	const struct text final = text_of("step-%u", step),
			  dir = text_of("%s%s", final.s, style == BY_RENAME ? ".tmp" : "");

	if (style >= REWRITTEN) {
		save(client(), style == REWRITTEN ? "last" : "last.new", shard(step).s);
		must(style == REWRITTEN ? 0 : rename_path(client(), "last.new", "last"));
		return;
	}
	must(make_directory(client(), dir.s));
	save(client(), text_of("%s/config", dir.s).s, "c");
	save(client(), text_of("%s/model", dir.s).s, shard(step).s);
	save(client(), text_of("%s/_SUCCESS", dir.s).s, "s");
	must(style == BY_RENAME ? rename_path(client(), dir.s, final.s) : 0);
	save(client(), "latest", text_of("%u", step).s);
	for (size_t i = 0; step > 1 && i < LENGTH(files); i++)
		must(remove_path(client(), text_of("step-%u/%s", step - 1, files[i]).s, false));
	must(step > 1 ? remove_path(client(), text_of("step-%u", step - 1).s, true) : 0);
}

static struct volume *any_client(void)
{
	return enter((unsigned)below(NODES));
}

static void rotate(bool is_healthy)
{
	static char pattern[] = "step-*", *patterns[] = {pattern};
	bool logs = below(2);

	world.spec.write.mode = WRITE_BACK;
	style = below(STYLES);
	world.spec.write.commit_directories =
		(struct dataset_list){.items = patterns, .count = style == BY_PATTERN};
	world.upload_ns_per_byte = (is_healthy ? 3 * SAVE_NS : (int64_t)below(3 * SAVE_NS)) / SHARD_BYTES;
	world.check = check_resumable;
	struct fiber none = {0};
	struct fiber *faults = is_healthy ? &none : start_faults(false);
	for (unsigned step = 1; step <= STEPS; step++) {
		int64_t next_ns = fibers.now_ns + (is_healthy ? SAVE_NS : (int64_t)below(SAVE_NS));
		save_step(step, is_healthy ? any_client : next_client);
		must(logs ? write_file(any_client(), "log", ".", false) : 0);
		fiber_sleep(MAX(next_ns - fibers.now_ns, 0));
		require(!is_healthy || step - newest_stored <= 12, "the bucket is still at step %u of %u",
			newest_stored, step);
	}
	faults->alive = false;
	converge();
	require(newest_stored == STEPS &&
			count_objects(NULL) == (style >= REWRITTEN ? 1u : 4u) + logs + other_objects,
		"the last checkpoint is not all that is left");
	require(!logs || strlen(object_at("log")->text) == STEPS, "the log lacks lines");
}

static void rotate_on_healthy_store(void)
{
	rotate(true);
}

/* It keeps its log, and is opened for each transaction. */
static void *use_database(UNUSED void *unused)
{
	while (newest_stored < STEPS) {
		struct volume_file *f = nullptr;

		must(open_path(enter(0), "metrics.db", true, &f));
		must(volume_write(f, nullptr, &(uint64_t){0}, (const uint8_t *)"m", 1));
		must(volume_sync_closed(f));
		volume_close(f, true);
		fiber_sleep((int64_t)below(4 * NS_PER_S));
	}
	return nullptr;
}

static void rotate_beside_a_database(void)
{
	world.spec.write.mode = WRITE_BACK;
	save(enter(0), "metrics.db", "0");
	save(enter(0), "metrics.db-wal", "w");
	converge();
	other_objects = 2;
	(void)fiber_start(1, use_database, nullptr);
	rotate(true);
}

static void rotate_under_faults(void)
{
	rotate(false);
}

/* ---- directories that replace others of the same name ---- */

static unsigned slots; /* the names that the job uses in turn */
static bool is_renamed, has_own_file, must_show_one, deletes_slowly;
static unsigned dropped_step[2]; /* deleted with a file that no round keeps; 0 once that name has caught up */

static struct text slot_file(const char *dir, unsigned step, unsigned i)
{
	static const char *const files[] = {"config", "model", "_SUCCESS"};

	return i ? text_of("%s/%s", dir, files[i - 1]) : text_of("%s/state-%u", dir, has_own_file ? step : 0);
}

#define SLOT_FILES 4u

/* The step that a new cluster would find complete under that name, or 0. */
static unsigned shown_step(unsigned slot)
{
	unsigned step = 0, count = 0;

	if (object_at(text_of(NS_MARKER_PREFIX "slot%u", slot).s))
		return 0;
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++) {
		if (!text_after(o->key, text_of("slot%u/", slot).s) || !*o->text ||
		    ns_is_in_previous_copy(o->key))
			continue;
		unsigned found = (unsigned)strtoul(o->text, NULL, 10);
		require(!count++ || found == step, "slot%u shows a mixture of two steps", slot);
		step = found;
	}
	return count == SLOT_FILES ? step : 0;
}

static void check_slots(UNUSED const struct object *former)
{
	unsigned step = MAX(shown_step(0), shown_step(1));

	for (unsigned slot = 0; slot < 2; slot++)
		if (shown_step(slot) >= dropped_step[slot])
			dropped_step[slot] = 0;
	require(step || !must_show_one || dropped_step[0] || dropped_step[1], "no checkpoint is shown");
	newest_stored = MAX(newest_stored, step);
}

static bool has_step(const char *key, unsigned step)
{
	return object_at(key) && strtoul(object_at(key)->text, NULL, 10) == step;
}

/* A round does not keep a file that was uploaded under its temporary name. Without a pattern or a rename, it also does not keep
 * one that replaces no object. */
static bool may_be_dropped(const char *dir, unsigned step, unsigned i)
{
	if (!is_renamed)
		return !world.spec.write.commit_directories.count && !object_at(slot_file(dir, step, i).s);
	return has_step(slot_file("next.tmp", step, i).s, step) &&
	       !has_step(slot_file(text_of("slot%u", step % 2).s, step, i).s, step);
}

static void remove_slot(const char *dir, unsigned step, struct volume *(*client)(void))
{
	for (unsigned i = 0; must_show_one && i < SLOT_FILES; i++)
		if (may_be_dropped(dir, step, i))
			dropped_step[step % 2] = step;
	for (unsigned i = SLOT_FILES; i--;) {
		must(remove_path(client(), slot_file(dir, step, i).s, false));
		if (deletes_slowly)
			fiber_sleep((int64_t)below(700 * NS_PER_MS));
	}
	must(remove_path(client(), dir, true));
}

static void write_slot(const char *dir, unsigned step, struct volume *(*client)(void))
{
	must(make_directory(client(), dir));
	for (unsigned i = 0; i < SLOT_FILES; i++)
		save(client(), slot_file(dir, step, i).s, (i == 2 ? shard(step) : text_of("%u", step)).s);
}

static void replace_slot(unsigned step, bool moves_aside, struct volume *(*client)(void))
{
	const struct text final = text_of("slot%u", step % slots);
	const char *dir = is_renamed ? "next.tmp" : final.s;

	if (!is_renamed)
		remove_slot(dir, step - slots, client);
	write_slot(dir, step, client);
	if (!is_renamed)
		return;
	if (moves_aside)
		must(rename_path(client(), final.s, "old"));
	else
		remove_slot(final.s, step - slots, client);
	must(rename_path(client(), dir, final.s));
	if (moves_aside)
		remove_slot("old", step - slots, client);
}

static void replace_directories(void)
{
	static char pattern[] = "slot*", *patterns[] = {pattern};
	bool is_healthy = below(2) || deletes_slowly, moves_aside = below(3) == 0;
	struct fiber none = {0};

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.commit_directories = (struct dataset_list){.items = patterns, .count = below(2)};
	world.upload_ns_per_byte = (int64_t)below(2 * SAVE_NS) / SHARD_BYTES;
	slots = 1 + (unsigned)below(2);
	is_renamed = below(2);
	has_own_file = below(2);
	if (deletes_slowly) {
		slots = 2;
		has_own_file = false;
	}
	must_show_one = is_healthy && slots == 2 && !has_own_file;
	for (unsigned step = 1; step <= slots; step++)
		write_slot(text_of("slot%u", step % slots).s, step, any_client);
	converge();
	world.check = check_slots;
	struct fiber *faults = is_healthy ? &none : start_faults(false);
	for (unsigned step = slots + 1; step <= STEPS; step++) {
		replace_slot(step, moves_aside, is_healthy ? any_client : next_client);
		fiber_sleep(is_healthy ? SAVE_NS : (int64_t)below(SAVE_NS));
	}
	require(!is_healthy || !is_renamed || newest_stored > STEPS / 3, "the bucket is still at step %u",
		newest_stored);
	faults->alive = false;
	converge();
	require(shown_step(STEPS % slots) == STEPS && count_objects(NULL) == (size_t)slots * SLOT_FILES,
		"the last checkpoints are not all that is left");
}

/* The upload of one directory often ends while the job is in the middle of deleting the other. */
static void replace_directories_slowly(void)
{
	deletes_slowly = true;
	replace_directories();
}

static void log_into_replaced_directory(void)
{
	struct volume_file *log = NULL;

	world.spec.write.mode = WRITE_BACK;
	for (unsigned i = 0; i < SLOT_FILES; i++)
		store_set(slot_file("slot0", 1, i).s, "1", NULL, true);
	world.check = check_slots;
	remove_slot("slot0", 1, any_client);
	must(make_directory(enter(0), "slot0"));
	must(create_file(enter(0), "slot0/config", &log));
	must(append(log, "2"));
	save(any_client(), "slot0/model", "2");
	save(any_client(), "latest", "2");
	fiber_sleep(60 * NS_PER_S);
	require(count_objects("2") == 2 && count_objects(NULL) == 2, "an open log holds back other files");
	(void)enter(0);
	must(volume_sync_closed(log));
	volume_close(log, true);
	converge();
	require(is_stored("slot0/config", "2"), "the log is not stored");
}

static void keep_replaced_directory_busy(void)
{
	enum { APPENDS, REWRITES, RENAMES, ROTATES, KINDS } kind = below(KINDS);
	int64_t pause_ns = NS_PER_S / 2 + (int64_t)below(3 * NS_PER_S);

	world.spec.write.mode = WRITE_BACK;
	world.upload_ns_per_byte = (int64_t)below(kind == APPENDS ? NS_PER_S / 4 : 6 * NS_PER_S);
	for (unsigned i = 0; i < SLOT_FILES; i++)
		store_set(slot_file("out", 1, i).s, "1", NULL, true);
	remove_slot("out", 1, any_client);
	must(make_directory(enter(0), "out"));
	save(enter(0), "out/config", "2");
	for (unsigned i = 0; i < 60; i++) {
		const struct text next = text_of("out/state-%u", i);
		must(write_file(enter(0), kind >= RENAMES ? next.s : "out/model", "2", kind != APPENDS));
		if (kind == RENAMES)
			must(rename_path(enter(0), next.s, "out/model"));
		if (kind == ROTATES && i)
			must(remove_path(enter(0), text_of("out/state-%u", i - 1).s, false));
		fiber_sleep(pause_ns);
	}
	require(!object_at(NS_MARKER_PREFIX "out"), "job %d keeps its directory hidden", (int)kind);
	converge();
}

/* The job keeps writing and deleting a file, in a replaced directory and in one below it. */
static void delete_again_and_again(bool is_name_stored, int64_t limit_ns)
{
	static const char *const locks[] = {"out/lock", "out/sub/lock"};
	int64_t pause_ns = NS_PER_S / 10 + (int64_t)below(NS_PER_S / 5);

	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	world.upload_ns_per_byte = 5 * NS_PER_S / SHARD_BYTES;
	store_set("out/sub/config", "1", NULL, true);
	for (unsigned i = 0; is_name_stored && i < 2; i++)
		store_set(locks[i], "1", NULL, true);
	save(enter(0), "earlier", shard(1).s); /* the directory is not marked before this is stored */
	for (unsigned i = 0; is_name_stored && i < 2; i++)
		must(remove_path(enter(0), locks[i], false));
	must(remove_path(enter(0), "out/sub/config", false));
	must(remove_path(enter(0), "out/sub", true));
	must(remove_path(enter(0), "out", true));
	must(make_directory(enter(0), "out"));
	must(make_directory(enter(0), "out/sub"));
	save(enter(0), "out/sub/config", "2");
	for (unsigned i = 0; !is_stored("out/sub/config", "2"); i++) {
		require(i * pause_ns < limit_ns, "a job that keeps deleting files holds its directory back");
		must(i < 2 ? 0 : remove_path(enter(0), locks[i % 2], false));
		save(enter(0), locks[i % 2], "");
		fiber_sleep(pause_ns);
	}
	converge();
}

static void delete_stored_names_again_and_again(void)
{
	world.policy.settle_ns = 10 * NS_PER_S; /* longer than the random delays of the job */
	delete_again_and_again(true, 60 * NS_PER_S);
}

static void delete_new_names_again_and_again(void)
{
	delete_again_and_again(false, 15 * NS_PER_S);
}

static void remove_eval_newest_first(void)
{
	must(remove_path(any_client(), "eval/late", false));
	must(remove_path(any_client(), "eval/early", false));
	must(remove_path(any_client(), "eval", true));
	must(make_directory(any_client(), "eval"));
}

/* Another job replaces a directory, either before the cut has a version of the checkpoint or afterwards. */
static void rotate_beside_replaced_directory(void)
{
	bool is_afterwards = below(2);

	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	style = IN_PLACE;
	world.upload_ns_per_byte = 3 * SAVE_NS / SHARD_BYTES;
	store_set("eval/early", "0", NULL, true);
	store_set("eval/late", "0", NULL, true);
	world.check = check_resumable;
	save(any_client(), "scratch", shard(0).s); /* the first deletions wait for it */
	remove_eval_newest_first();
	save_step(1, any_client);
	save(any_client(), "eval/early", "1");
	must(remove_path(any_client(), "scratch", false)); /* so the next cut covers eval/early */
	fiber_sleep(SAVE_NS / 4);
	save(any_client(), "eval/late", "1");
	if (!is_afterwards)
		remove_eval_newest_first();
	save_step(2, any_client);
	if (is_afterwards)
		remove_eval_newest_first();
	for (unsigned i = 0; !newest_stored; i++) {
		require(i < 600, "no checkpoint is stored");
		fiber_sleep(NS_PER_S);
	}
	require(newest_stored == 1, "the first checkpoint was not kept");
	converge();
}

static void require_any_model(UNUSED const struct object *former)
{
	bool found = false;

	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		found |= strstr(o->key, "/model-") != NULL;
	require(found, "the only stored checkpoint was deleted");
}

/* Nothing overwrites the old model, so only the order of its deletion protects it. */
static void replace_numbered_files(void)
{
	world.spec.write.mode = WRITE_BACK;
	world.upload_ns_per_byte = (int64_t)below(4 * SAVE_NS) / SHARD_BYTES;
	store_set("last/config", "0", NULL, true);
	store_set("last/model-0", "0", NULL, true);
	world.check = require_any_model;
	for (unsigned step = 1; step <= STEPS / 2; step++) {
		must(make_directory(any_client(), "next.tmp"));
		save(any_client(), "next.tmp/config", text_of("%u", step).s);
		save(any_client(), text_of("next.tmp/model-%u", step).s, shard(step).s);
		must(remove_path(any_client(), text_of("last/model-%u", step - 1).s, false));
		fiber_sleep((int64_t)below(2) * 3 * NS_PER_S);
		must(remove_path(any_client(), "last/config", false));
		must(remove_path(any_client(), "last", true));
		must(rename_path(any_client(), "next.tmp", "last"));
		fiber_sleep((int64_t)below(below(3) ? SAVE_NS : NS_PER_S));
	}
	converge();
}

/* Many of these calls fail, which does not matter. */
static void reuse_names_at_random(void)
{
	static const char *const dirs[] = {"a", "b", "a/c", "b/c"}, *const files[] = {"x", "y", "latest"};

	world.spec.write.mode = WRITE_BACK;
	world.upload_ns_per_byte = (int64_t)below(2 * NS_PER_S);
	for (unsigned number = 0; number < 50; number++) {
		const char *dir = dirs[below(LENGTH(dirs))];
		uint64_t dice = below(5);
		if (dice < 2)
			(void)!make_directory(any_client(), dir);
		for (size_t i = 0; i < LENGTH(files); i++) {
			const struct text path = text_of("%s/%s", dir, files[i]);
			if (dice >= 2)
				(void)!remove_path(any_client(), path.s, false);
			else if (below(4))
				(void)!write_file(any_client(), path.s, text_of("%u", number).s, true);
		}
		if (dice >= 2)
			(void)!remove_path(any_client(), dir, true);
		if (dice >= 3)
			(void)!rename_path(any_client(), dirs[below(LENGTH(dirs))], dir);
		fiber_sleep(below(2) ? 0 : (int64_t)below(6 * NS_PER_S));
	}
	converge();
}

/* ---- any modifications, while cuts come and go ---- */

static void modify_at_random(void)
{
	static const char *const names[] = {"a/x", "a/y", "a/latest", "b/x", "b/latest", "latest", "z"};
	static char pattern[] = "*", *patterns[] = {pattern};
	struct text expected[LENGTH(names)] = {0};

	world.spec.write.mode = WRITE_BACK;
	world.upload_ns_per_byte = (int64_t)below(NS_PER_S);
	must(make_directory(enter(0), "a"));
	must(make_directory(enter(0), "b"));
	struct fiber *faults = start_faults(false);
	for (unsigned number = 0; number < 80; number++) {
		size_t i = below(LENGTH(names)), k = below(LENGTH(names));
		uint64_t dice = below(*expected[i].s ? 5 : 2);
		if (below(20) == 0)
			world.spec.write.scopes = (struct dataset_list){.items = patterns, .count = below(2)};
		if (dice < 2) {
			must(write_file(next_client(), names[i], text_of("%u;", number).s, dice));
			expected[i] = text_of("%s%u;", dice ? "" : expected[i].s, number);
		} else if (i != k) {
			must(dice == 2 ? remove_path(next_client(), names[i], false)
				       : rename_path(next_client(), names[i], names[k]));
			expected[k] = expected[dice == 2 ? k : i];
			expected[i] = (struct text){""};
		}
	}
	faults->alive = false;
	converge();
	for (size_t i = 0; i < LENGTH(names); i++)
		require(*expected[i].s ? is_stored(names[i], expected[i].s) : !object_at(names[i]),
			"%s is not stored as %s", names[i], expected[i].s);
}

/* ---- scopes ---- */

static void refuse_one_job(void)
{
	static char pattern[] = "*", *patterns[] = {pattern};
	bool is_scoped_first = below(4);

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.scopes = (struct dataset_list){.items = patterns, .count = is_scoped_first};
	world.refused_prefix = "a/data";
	store_set("a/old", "1", NULL, true);
	store_set("b/old", "1", NULL, true);
	save(any_client(), "a/data", "2");
	world.spec.write.scopes.count = 1;
	save(any_client(), "b/_SUCCESS", "s");
	must(remove_path(any_client(), "a/old", false));
	must(remove_path(any_client(), "b/old", false));
	save(any_client(), "_SUCCESS", "s");
	fiber_sleep(60 * NS_PER_S);
	require(object_at("a/old") && !object_at("_SUCCESS"), "a change has overtaken the refused file");
	require(!object_at("b/old") == is_scoped_first && is_stored("b/_SUCCESS", "s") == is_scoped_first,
		"the refused file has the wrong reach");
	world.refused_prefix = NULL;
	converge();
}

/* ---- nodes that are away or gone ---- */

static void pause_a_writer(void)
{
	bool rewrites = below(2), is_contended = below(2);
	struct volume_file *f = NULL;
	NsInode n;

	if (rewrites) {
		store_set("f", "old", NULL, true);
		must(find(enter(1), "f", &n));
		must(volume_open_shared(enter(1), n.id, true, &f));
	}
	must(rewrites ? volume_truncate(f, NULL, 0, false) : create_file(enter(1), "f", &f));
	must(append(f, "1"));
	must(volume_publish(f));
	must(append(f, "2"));
	leave(AWAY_NS);
	fiber_sleep(AWAY_NS / 4 * 3);
	if (rewrites)
		require_reads(0, "f", "old");
	is_contended &=
		rewrites || world.spec.write.mode == WRITE_BACK; /* else its close needs the absent data */
	must(is_contended ? write_file(enter(0), "f", "x", false) : 0);
	(void)come_back();
	int r = volume_sync_closed(f);
	volume_close(f, true);
	require(r == (rewrites && is_contended ? -EIO : 0), "the returning writer gets %d", r);
	converge();
	require(is_stored("f", !is_contended ? "12"
			       : rewrites    ? "oldx"
					     : "1x2") &&
			(!r || count_objects("12") == 1),
		"the pause has cost data");
}

static void lose_a_checkpoint(void)
{
	unsigned committer = (unsigned)below(NODES);

	world.spec.write.mode = WRITE_BACK;
	store_set("1/model", "one", NULL, true);
	store_set("latest", "1", NULL, true);
	must(make_directory(enter(1), "2"));
	world.upload_ns_per_byte = 10 * NS_PER_S;
	save(enter(1), "2/model", "two");
	save(enter(committer), "latest", "2");
	must(remove_path(enter(0), "1/model", false));
	leave(3 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep((int64_t)below(AWAY_NS) + 20 * NS_PER_S);
	require(is_stored("latest", "1") && object_at("1/model"), "silence has released what waits");
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(NS_PER_S);
	must(make_directory(enter(0), "3"));
	save(enter(0), "3/model", "three");
	save(enter(0), "3/_SUCCESS", "s");
	save(enter(0), "2/_SUCCESS", "s");
	fiber_sleep(AWAY_NS / 2);
	require(object_at("3/_SUCCESS") != NULL, "later work waits for a lost file");
	require(is_stored("latest", "1") && !object_at("2/_SUCCESS"), "a lost checkpoint was committed");
	require_reads(0, "latest", "1");
	require_reads(0, "1/model", "one");
	(void)come_back();
	converge();
	require(is_stored("2/model", "two") && count_objects("2") == 1, "data that has returned was erased");
}

/* The store has earlier logs of two databases. One has deleted its log, and the other's next log is lost. */
static void lose_data_beside_databases(void)
{
	struct text content;

	world.spec.write.mode = WRITE_BACK;
	store_set("a-journal", "old", NULL, true);
	store_set("b-wal", "old", NULL, true);
	world.upload_ns_per_byte = 10 * NS_PER_S;
	save(enter(1), "b-wal", "lost");
	must(remove_path(enter(0), "a-journal", false));
	leave(3 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep((int64_t)below(AWAY_NS) + 20 * NS_PER_S);
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(AWAY_NS / 2);
	require(read_file(enter(0), "a-journal", &content) == -ENOENT, "a deleted journal has returned");
	require(read_file(enter(0), "b-wal", &content) == -EIO, "an earlier log has returned");
	(void)come_back();
	converge();
	require(!object_at("a-journal") && is_stored("b-wal", "lost"), "the logs have not caught up");
}

/* The store has the state of a database in the middle of a transaction, and its next state is lost. */
static void lose_a_database(void)
{
	const char *log = below(2) ? "db-journal" : "db-wal";
	bool deletes_log = below(2), discards = below(2);
	unsigned log_writer = (unsigned)below(2);
	struct err err = {};
	struct text content;

	world.spec.write.mode = WRITE_BACK;
	store_set("db", "old", NULL, true);
	store_set(log, "old", NULL, true);
	world.upload_ns_per_byte = 10 * NS_PER_S;
	save(enter(1), "db", "lost");
	if (deletes_log)
		must(remove_path(enter(log_writer), log, false));
	else
		save(enter(log_writer), log, "next");
	leave(3 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep((int64_t)below(AWAY_NS) + 20 * NS_PER_S);
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(AWAY_NS / 2);
	require(read_file(enter(0), "db", &content) == -EIO, "an earlier database has returned");
	require(!deletes_log || is_stored(log, "old"), "the stored database has lost its log");
	if (!deletes_log)
		require(discard_pending("db", false, &err) == -EBUSY,
			"an earlier database has got a later log");
	if (deletes_log && discards) {
		require(discard_pending("db", false, &err) == -EBUSY,
			"the database was discarded without its log");
		must(discard_pending(log, false, &err));
		must(discard_pending("db", true, &err));
		require_reads(0, "db", "old");
		require_reads(0, log, "old");
		(void)come_back();
		return;
	}
	(void)come_back();
	converge();
	require(is_stored("db", "lost") && (deletes_log ? !object_at(log) : is_stored(log, "next")),
		"the database and its log do not fit");
}

/* A checkpoint with a database is deleted after the next one, which is lost. */
static void lose_the_successor_of_a_database(void)
{
	static const char *const paths[] = {"1/db", "1/db-wal"};
	size_t first = below(2);

	world.spec.write.mode = WRITE_BACK;
	for (size_t i = 0; i < LENGTH(paths); i++)
		store_set(paths[i], "old", NULL, true);
	must(make_directory(enter(1), "2"));
	world.upload_ns_per_byte = 10 * NS_PER_S;
	save(enter(1), "2/db", "lost");
	for (size_t i = 0; i < LENGTH(paths); i++)
		must(remove_path(enter(0), paths[i ^ first], false));
	leave(3 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep((int64_t)below(AWAY_NS) + 20 * NS_PER_S);
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep(AWAY_NS / 2);
	for (size_t i = 0; i < LENGTH(paths); i++)
		require_reads(0, paths[i], "old");
	(void)come_back();
}

/* The next job has taken the leases, and has committed nothing yet, when the loss is found. */
static void rewrite_during_a_loss(void)
{
	static const char *const paths[] = {"model", "latest"};
	struct volume_file *files[LENGTH(paths)] = {};

	world.spec.write.mode = WRITE_BACK;
	world.store_never_stalls = true;
	for (size_t i = 0; i < LENGTH(paths); i++)
		store_set(paths[i], "old", NULL, true);
	world.upload_ns_per_byte = 10 * NS_PER_S;
	save(enter(1), "model", "lost");
	save(enter(0), "latest", "lost");
	leave(3 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	if (below(2)) /* otherwise a lease puts off the next attempt */
		(void)ns_reply_free(ask((NsRequest){NS_REQUEST(FLUSH)}));
	fiber_sleep(AWAY_NS / 2);
	for (size_t i = 0; i < LENGTH(paths); i++) {
		must(open_path(enter(0), paths[i], true, &files[i]));
		must(volume_truncate(files[i], NULL, 0, false));
	}
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	for (size_t i = 0; i < LENGTH(paths); i++) {
		must(append(files[i], "new"));
		must(volume_sync_closed(files[i]));
		volume_close(files[i], true);
	}
	fiber_sleep(AWAY_NS / 2);
	require(is_stored("model", "new") && is_stored("latest", "new"), "the next job is not stored");
}

static void *save_model(UNUSED void *arg)
{
	save(enter(1), "model", "lost");
	return NULL;
}

/* The same while the lost writer still waits for its upload. */
static void rewrite_during_a_rollback(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_THROUGH;
	world.store_never_stalls = true;
	store_set("model", "old", NULL, true);
	world.upload_ns_per_byte = 10 * NS_PER_S;
	(void)fiber_start(2, save_model, NULL);
	fiber_sleep(15 * NS_PER_S);
	leave(3 * AWAY_NS);
	world.upload_ns_per_byte = 0;
	fiber_sleep(AWAY_NS / 2);
	must(open_path(enter(0), "model", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	world.nodes[1].gone_ns = fibers.now_ns;
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	must(append(f, "new"));
	must(volume_sync_closed(f));
	require(is_stored("model", "new"), "the rewrite is not stored");
}

static bool never(UNUSED const void *unused)
{
	return false;
}

static void take_over_a_volume(void)
{
	static const struct volume_waiter mount = {.is_interrupted = never, .is_killed = never};
	struct volume_file *f = NULL;

	must(make_directory(enter(1), "claim"));
	must(volume_attach(enter(1), "pv", "claim", NULL));
	must(create_file(enter(1), "claim/log", &f));
	require(volume_attach(enter(0), "pv", "claim", NULL) == -EBUSY, "two nodes have one volume");
	for (int i = 0; i < 4; i++) {
		fiber_sleep(100 * NS_PER_S);
		must(volume_renew(enter(1), "pv"));
		must(volume_renew(enter(0), "pv"));
	}
	require(volume_attach(enter(0), "pv", "claim", NULL) == -EBUSY, "a renewed reservation was taken");
	if (below(2))
		world.nodes[1].gone_ns = fibers.now_ns;
	else
		fiber_sleep(2 * AWAY_NS);
	must(volume_attach(enter(0), "pv", "claim", NULL));
	world.nodes[1].gone_ns = 0;
	ELSEWHERE(volume_set_waiter(&mount)); /* fibers share thread-local variables */
	require(remove_path(enter(1), "claim/log", false) == -EROFS &&
			(append(f, "late") != 0 || volume_sync(f) != 0),
		"a fenced mount has changed the volume");
	must(make_directory(enter(1), "other"));
	must(volume_detach(enter(1), "pv"));
	must(make_directory(enter(1), "claim/later"));
}

/* ---- the tests ---- */

static void a_database_holds_back_no_checkpoint(UNUSED void **state)
{
	run_some_schedules(rotate_beside_a_database, SCHEDULES / 10);
}

static void the_bucket_advances_when_saves_come_too_fast(void **state)
{
	run_some_schedules(rotate_on_healthy_store, SCHEDULES / 5);
}

static void cuts_and_markers_keep_a_whole_checkpoint_under_faults(void **state)
{
	run_some_schedules(rotate_under_faults, SCHEDULES / 5);
}

static void replaced_directories_show_no_mixture(void **state)
{
	run_regression_seed(replace_directories, 1301);
	run_regression_seed(replace_directories, 1568);
	run_regression_seed(replace_directories, 1543939024);
	run_some_schedules(replace_directories_slowly, SCHEDULES / 5);
	run_some_schedules(replace_directories, SCHEDULES / 7);
	run_some_schedules(log_into_replaced_directory, 4);
}

static void a_busy_replaced_directory_is_shown(void **state)
{
	run_some_schedules(keep_replaced_directory_busy, 4);
}

static void deletions_delay_a_round_for_a_limited_time(void **state)
{
	run_some_schedules(delete_stored_names_again_and_again, 4);
}

static void temporary_files_delay_no_round(void **state)
{
	run_some_schedules(delete_new_names_again_and_again, 4);
}

static void deleting_a_directory_holds_back_no_other_job(void **state)
{
	run_some_schedules(rotate_beside_replaced_directory, 8);
}

static void a_replaced_checkpoint_waits_for_its_successor(void **state)
{
	run_some_schedules(replace_numbered_files, 16);
}

static void reused_names_cause_no_deadlock(void **state)
{
	run_some_schedules(reuse_names_at_random, 6);
}

static void every_change_ends_with_the_last_content(void **state)
{
	run_some_schedules(modify_at_random, SCHEDULES / 3);
}

static void a_stuck_scope_delays_only_what_it_must(void **state)
{
	run_some_schedules(refuse_one_job, SCHEDULES / 5);
}

static void silence_destroys_nothing(void **state)
{
	run_some_schedules(pause_a_writer, SCHEDULES / 3);
}

static void later_work_uploads_after_a_loss(void **state)
{
	run_some_schedules(lose_a_checkpoint, SCHEDULES / 5);
}

static void a_loss_brings_back_no_database_log(void **state)
{
	run_some_schedules(lose_data_beside_databases, SCHEDULES / 5);
}

static void a_loss_never_separates_a_database_from_its_log(void **state)
{
	run_some_schedules(lose_a_database, SCHEDULES / 5);
	run_some_schedules(lose_the_successor_of_a_database, SCHEDULES / 5);
}

static void a_loss_fails_no_rewrite(void **state)
{
	run_some_schedules(rewrite_during_a_loss, SCHEDULES / 5);
	run_some_schedules(rewrite_during_a_rollback, SCHEDULES / 5);
}

static void a_fenced_mount_changes_nothing(void **state)
{
	run_some_schedules(take_over_a_volume, 6);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_bucket_advances_when_saves_come_too_fast),
		cmocka_unit_test(a_database_holds_back_no_checkpoint),
		cmocka_unit_test(cuts_and_markers_keep_a_whole_checkpoint_under_faults),
		cmocka_unit_test(replaced_directories_show_no_mixture),
		cmocka_unit_test(a_busy_replaced_directory_is_shown),
		cmocka_unit_test(deletions_delay_a_round_for_a_limited_time),
		cmocka_unit_test(temporary_files_delay_no_round),
		cmocka_unit_test(deleting_a_directory_holds_back_no_other_job),
		cmocka_unit_test(a_replaced_checkpoint_waits_for_its_successor),
		cmocka_unit_test(reused_names_cause_no_deadlock),
		cmocka_unit_test(every_change_ends_with_the_last_content),
		cmocka_unit_test(a_stuck_scope_delays_only_what_it_must),
		cmocka_unit_test(silence_destroys_nothing),
		cmocka_unit_test(later_work_uploads_after_a_loss),
		cmocka_unit_test(a_loss_brings_back_no_database_log),
		cmocka_unit_test(a_loss_never_separates_a_database_from_its_log),
		cmocka_unit_test(a_loss_fails_no_rewrite),
		cmocka_unit_test(a_fenced_mount_changes_nothing),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
