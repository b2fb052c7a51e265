/*
 * The write path from the FUSE request on, under seeded schedules: open flags, inherited descriptors, hidden thread ids, old
 * kernels and killed workers. SEED and LARDER_HISTORIES work as for cache-node/write/simulation_test.c.
 */
#include "cache-node/fuse/writable/test_model.h"
#include "cache-node/write/test_schedules.h"

#if defined(__SANITIZE_ADDRESS__) || defined(FIBERS_WITH_TSAN)
#define SCHEDULES 8
#else
#define SCHEDULES 48
#endif
#define GOOD            "good"
#define WAITING_WRITERS (RW_BUFFERS + 4)
#define LINES           8u

enum { WRITER = THREADS_PER_PROCESS, READER = 2 * THREADS_PER_PROCESS, CHILD = 3 * THREADS_PER_PROCESS };

/* Mounts also ask the store for modes and owners. */
static void mount_nodes(void)
{
	world_store_metadata();
	for (unsigned i = 0; i < NODES; i++)
		mount_node(i);
}

static struct descriptor must_open(struct kernel *k, uint32_t thread, const char *name, uint32_t flags)
{
	struct descriptor d;
	int r = sys_open(k, thread, name, flags, &d);

	require(!r, "opening %s fails with %s", name, err_text(r));
	return d;
}

static void require_content(struct kernel *k, const char *name, const char *text)
{
	const struct descriptor d = must_open(k, READER, name, O_RDONLY);
	const char *found = sys_read(&d, READER);

	require(strcmp(found, text) == 0, "n%u reads \"%s\" instead of \"%s\"", k->node, found, text);
	(void)sys_close(&d, READER);
}

static void require_synced(const char *name, const char *text)
{
	require(world.spec.write.mode != WRITE_THROUGH || strcmp(object_at(name)->text, text) == 0,
		"\"%s\" was acknowledged, but is not stored", text);
	require_content(&kernels[1], name, text);
}

static void on_both_nodes(void *(*run)(void *kernel))
{
	const struct fiber *first = fiber_start(0, run, &kernels[0]),
			   *second = fiber_start(0, run, &kernels[1]);

	fiber_join(first);
	fiber_join(second);
}

/* ---- a checkpoint is rewritten ---- */

static void require_good_object(UNUSED const struct object *former)
{
	require(object_at("model") && strcmp(object_at("model")->text, GOOD) == 0,
		"an unfinished file was published");
}

static void rewrite_checkpoint(void)
{
	static const uint32_t options[] = {0, 0, O_APPEND, O_SYNC, O_DSYNC, O_APPEND | O_DSYNC};
	uint32_t flags = O_TRUNC | (below(2) ? O_WRONLY : O_RDWR) | options[below(LENGTH(options))];
	struct kernel *k = &kernels[0];
	struct descriptor reader = {0};
	char written[TEXT_BYTES] = "";

	store_set("model", GOOD, NULL, true);
	mount_nodes();
	if (below(2))
		reader = must_open(k, READER, "model", O_RDONLY);
	world.check = flags & O_DSYNC ? NULL : require_good_object;
	const struct descriptor d = must_open(k, WRITER, "model", flags);
	bool can_attribute = !k->is_old || !k->hides_threads || flags & O_WRONLY;
	for (size_t at = 0; at < 16; at += 4) {
		if (can_attribute && below(2))
			require(sys_close_copy(&d, CHILD) == 0, "the close of a child fails");
		(void)snprintf(written + at, sizeof written - at, "<%02zu>", at);
		require(sys_write(&d, WRITER + (uint32_t)below(30), at, written + at) == 0, "a write fails");
		if (flags & O_DSYNC)
			require_synced("model", written);
		require(!reader.kernel || strcmp(sys_read(&reader, READER), written) == 0,
			"a reader misses a write");
		if (below(8) == 0)
			kill_worker(k);
		fiber_sleep((int64_t)below(4 * NS_PER_S));
	}
	if (world.check && !k->hides_threads && !(flags & O_APPEND) && below(2)) {
		killed_process = WRITER / THREADS_PER_PROCESS;
		(void)sys_close(&d, WRITER + 50);
		fiber_sleep(60 * NS_PER_S);
		require_synced("model", GOOD);
		return;
	}
	world.check = NULL;
	require(sys_close_copy(&d, WRITER + (uint32_t)below(2)) == 0, "the writer's close fails");
	require_synced("model", written);
}

static void write_model(struct kernel *k, const char *text)
{
	const struct descriptor d = must_open(k, CHILD, "model", O_WRONLY | O_CREAT | O_TRUNC);

	require(sys_write(&d, CHILD, 0, text) == 0 && sys_close(&d, CHILD) == 0, "cannot write \"%s\"", text);
}

static struct descriptor begin_rewrite(struct kernel *k)
{
	k->hides_threads = false;
	const struct descriptor d = must_open(k, WRITER, "model", O_WRONLY | O_TRUNC);

	require(sys_write(&d, WRITER, 0, "half") == 0, "a write fails");
	return d;
}

static void kill_writer(const struct descriptor *d)
{
	killed_process = WRITER / THREADS_PER_PROCESS;
	(void)sys_close(d, WRITER);
}

static void kill_rewriter_before_upload(void)
{
	mount_nodes();
	write_model(&kernels[0], GOOD);
	const struct descriptor d = begin_rewrite(&kernels[below(NODES)]);

	kill_writer(&d);
	fiber_sleep(60 * NS_PER_S);
	require_synced("model", GOOD);
	require_good_object(NULL);
}

static void kill_rewriter_after_sync(void)
{
	world.upload_ns_per_byte = (int64_t)below(2) * NS_PER_S;
	mount_nodes();
	write_model(&kernels[0], GOOD);
	const struct descriptor d = begin_rewrite(&kernels[0]);
	struct call sync = {ARG(fuse_fsync_in, .fh = d.handle.fh)};
	struct call empty = {ARG(fuse_setattr_in, .valid = FATTR_SIZE | FATTR_FH, .fh = d.handle.fh)};

	require(send_call(d.kernel, WRITER, FUSE_FSYNC, d.nodeid, &sync) == 0 &&
			send_call(d.kernel, WRITER, FUSE_SETATTR, d.nodeid, &empty) == 0,
		"fsync or ftruncate fails");
	kill_writer(&d);
	require_synced("model", "half");
}

/* Another handle's close has committed everything, so the kill finds nothing to undo. */
static void rewrite_after_kill(void)
{
	struct kernel *k = &kernels[0];

	store_set("model", GOOD, NULL, true);
	mount_nodes();
	const struct descriptor d = begin_rewrite(k);
	const struct descriptor log = must_open(k, READER, "model", O_WRONLY | O_APPEND);

	require(sys_write(&log, READER, 4, "++") == 0 && sys_close_copy(&log, READER) == 0,
		"an append fails");
	kill_writer(&d);
	write_model(k, "better");
	require_synced("model", "better");
}

/* ---- a log is written for the second time ---- */

static void stop_second_run(void)
{
	static const struct {
		const char *name;
		uint32_t flags;
		const char *expected;
	} rows[] = {{"train.log", 0, "run 2"},
		    {"progress", O_APPEND, "run 2"},
		    {"table.bin", 0, GOOD},
		    {"latest", O_APPEND, GOOD}};
	size_t i = below(LENGTH(rows));
	struct kernel *k = &kernels[0];

	store_set(rows[i].name, GOOD, NULL, true);
	mount_nodes();
	k->hides_threads = false;
	const struct descriptor d = must_open(k, WRITER, rows[i].name, O_WRONLY | O_TRUNC | rows[i].flags);
	require(sys_write(&d, WRITER, 0, "run 2") == 0, "a write fails");
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	if (below(3) == 0)
		kill_worker(k);
	kill_writer(&d);
	fiber_sleep(60 * NS_PER_S);
	require_content(&kernels[1], rows[i].name, rows[i].expected);
	require(strcmp(object_at(rows[i].name)->text, rows[i].expected) == 0,
		"the store differs from the mount");
}

/* ---- an append lands while another handle empties the file ---- */

static bool is_emptied;

static void *append_until_emptied(void *descriptor)
{
	for (unsigned i = 0; i < 2 * LINES && !is_emptied; i++)
		require(send_write(descriptor, READER, 0, (struct slice){"+", 1}, false) == 0,
			"an append fails");
	return NULL;
}

static void empty_beside_appender(void)
{
	struct kernel *k = &kernels[0];
	const struct fiber *appenders[3];
	bool at_open = below(2);

	store_set("model", GOOD, NULL, true);
	mount_nodes();
	k->hides_threads = false;
	world.check = require_good_object;
	struct descriptor log = must_open(k, READER, "model", O_WRONLY | O_APPEND);
	for (size_t i = 0; i < LENGTH(appenders); i++)
		appenders[i] = fiber_start(0, append_until_emptied, &log);
	const struct descriptor d = must_open(k, WRITER, "model", O_WRONLY | (at_open ? O_TRUNC : 0));
	struct call empty = {ARG(fuse_setattr_in, .valid = FATTR_SIZE | FATTR_FH, .fh = d.handle.fh)};
	require(at_open || send_call(k, WRITER, FUSE_SETATTR, d.nodeid, &empty) == 0, "ftruncate fails");
	is_emptied = true;
	for (size_t i = 0; i < LENGTH(appenders); i++)
		fiber_join(appenders[i]);
	kill_writer(&d);
	(void)sys_close(&log, READER);
	fiber_sleep(60 * NS_PER_S);
	require_synced("model", GOOD);
}

/* ---- two nodes append beside readers ---- */

static void *append_lines(void *kernel)
{
	struct kernel *k = kernel;

	if (below(2))
		(void)must_open(k, READER, "log", O_RDONLY | O_CREAT);
	const struct descriptor d =
		must_open(k, WRITER, "log", O_CREAT | O_APPEND | (k->is_old || below(2) ? O_WRONLY : O_RDWR));
	for (unsigned i = 0; i < LINES; i++) {
		require(sys_write(&d, WRITER, 0, k->node ? "[bb]" : "[aa]") == 0, "an append fails");
		fiber_sleep((int64_t)below(50 * NS_PER_MS));
	}
	require(sys_close(&d, WRITER) == 0, "closing the log fails");
	return NULL;
}

static void share_log(void)
{
	mount_nodes();
	on_both_nodes(append_lines);
	const struct descriptor d = must_open(&kernels[0], READER, "log", O_RDONLY);
	const char *log = sys_read(&d, READER);
	require(strlen(log) == NODES * LINES * 4, "appends are lost: %s", log);
	for (const char *at = log; *at; at += 4)
		require(strncmp(at, "[aa]", 4) == 0 || strncmp(at, "[bb]", 4) == 0, "an append is torn: %s",
			log);
}

/* ---- a worker is down for longer than its leases last ---- */

static bool has_conflict_copy(const char *text)
{
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (strstr(o->key, "conflict") && strcmp(o->text, text) == 0)
			return true;
	return false;
}

static void restart_slowly(void)
{
	bool appends = below(3), other_stays_open = appends && below(2);

	store_set("f", "0", NULL, true);
	mount_nodes();
	const struct descriptor away =
		must_open(&kernels[1], WRITER, "f", O_WRONLY | (appends ? O_APPEND : O_TRUNC));
	require(sys_write(&away, WRITER, 0, "b1") == 0 && sys_write(&away, WRITER, 2, "b2") == 0,
		"a write fails");
	fiber_sleep((int64_t)below(2) * 10 *
		    NS_PER_S); /* then they are committed, and the journal is empty */
	fibers_kill(2);
	const struct descriptor other = must_open(&kernels[0], WRITER, "f", O_WRONLY | O_APPEND);
	require(sys_write(&other, WRITER, 0, "aaaaaa") == 0 &&
			(other_stays_open || sys_close(&other, WRITER) == 0),
		"the other node gets no turn");
	kill_worker(&kernels[1]);
	fiber_sleep((int64_t)below(2) * 10 * NS_PER_S);
	int r = sys_write(&away, WRITER, 4, "b3");
	require(r == (appends ? 0 : -EIO) && sys_close(&away, WRITER) == r, "the returning writer gets %d",
		r);
	require_synced("f", appends ? "0aaaaaab1b2b3" : "0aaaaaa");
	fiber_sleep(60 * NS_PER_S);
	require(appends || has_conflict_copy("b1b2"), "the writes before the restart are lost");
}

/* ---- writers wait for the leases of a stalled node ---- */

static void *append_large(void *descriptor)
{
	require(send_write(descriptor, WRITER, 0, (struct slice){"+0", 2}, true) == 0 &&
			sys_close(descriptor, WRITER) == 0,
		"a write that had to wait fails");
	return NULL;
}

static void wait_for_leases(void)
{
	struct descriptor files[WAITING_WRITERS];
	const struct fiber *writers[WAITING_WRITERS];

	mount_nodes();
	for (unsigned i = 0; i < WAITING_WRITERS; i++) {
		const struct descriptor holder =
			must_open(&kernels[1], WRITER, text_of("f%u", i).s, O_WRONLY | O_CREAT);
		require(sys_write(&holder, WRITER, 0, "+1") == 0, "cannot begin");
		files[i] = must_open(&kernels[0], WRITER, text_of("f%u", i).s, O_WRONLY | O_APPEND);
	}
	for (uint64_t i = 40 * below(2); i > 0; i--) /* then one thread serves the mount */
		(void)send_call(&kernels[0], WRITER, FUSE_GETATTR, NS_ROOT, &(struct call){0});
	int64_t thaw_ns = fibers.frozen_until_ns[2] = fibers.now_ns + 2 * NS_PER_S;
	for (unsigned i = 0; i < WAITING_WRITERS; i++)
		writers[i] = fiber_start(0, append_large, &files[i]);
	fiber_sleep((int64_t)below(NS_PER_S));
	if (below(2))
		kill_worker(&kernels[0]);
	require(send_call(&kernels[0], READER, FUSE_OPENDIR, NS_ROOT, &(struct call){0}) == 0 &&
			fibers.now_ns < thaw_ns,
		"waiting writers hold up another request");
	for (unsigned i = 0; i < WAITING_WRITERS; i++) {
		fiber_join(writers[i]);
		require_synced(text_of("f%u", i).s, "+1+0");
	}
}

/* ---- races for names ---- */

static unsigned winners;

static void *claim_item(void *kernel)
{
	int r = sys_rename(kernel, WRITER, "todo", "taken");

	require(!r || r == -ENOENT, "a rename fails with %s", err_text(r));
	winners += !r;
	return NULL;
}

static void *use_lock_file(void *kernel)
{
	for (unsigned i = 0; i < 10; i++) {
		const struct descriptor d = must_open(kernel, WRITER, "lock", O_RDWR | O_CREAT | O_TRUNC);
		int r = send_call(kernel, WRITER, FUSE_UNLINK, NS_ROOT,
				  &(struct call){.rest = {"lock", sizeof "lock"}});
		require(!r || r == -ENOENT, "an unlink fails with %s", err_text(r));
		require(sys_close(&d, WRITER) == 0, "closing a lock file fails");
	}
	return NULL;
}

static void race_for_names(void)
{
	store_set(below(2) ? "todo" : "todo/", "", NULL, true);
	mount_nodes();
	on_both_nodes(claim_item);
	require(winners == 1, "a rename has %u winners", winners);
	on_both_nodes(use_lock_file);
}

static void only_its_writer_publishes_a_rewrite(void **state)
{
	run_some_schedules(rewrite_checkpoint, SCHEDULES);
}

static void a_killed_rewrite_keeps_a_pending_version(void **state)
{
	run_some_schedules(kill_rewriter_before_upload, SCHEDULES / 2);
}

static void a_kill_does_not_bring_back_a_version_from_before_a_sync(void **state)
{
	run_some_schedules(kill_rewriter_after_sync, SCHEDULES / 2);
}

static void a_kill_does_not_fail_the_next_rewrite(void **state)
{
	run_some_schedules(rewrite_after_kill, SCHEDULES / 2);
}

static void an_append_does_not_hide_a_rewrite(void **state)
{
	run_some_schedules(empty_beside_appender, SCHEDULES);
}

static void only_streams_keep_the_output_of_a_killed_writer(void **state)
{
	run_some_schedules(stop_second_run, SCHEDULES);
}

static void a_restarted_worker_returns_as_a_paused_one_does(void **state)
{
	run_some_schedules(restart_slowly, SCHEDULES);
}

static void appends_stay_whole(void **state)
{
	run_some_schedules(share_log, SCHEDULES);
}

static void waiting_writers_hold_up_nobody(void **state)
{
	run_some_schedules(wait_for_leases, SCHEDULES / 8);
}

static void races_for_names_end_as_on_one_node(void **state)
{
	run_some_schedules(race_for_names, SCHEDULES);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_its_writer_publishes_a_rewrite),
		cmocka_unit_test(a_killed_rewrite_keeps_a_pending_version),
		cmocka_unit_test(a_kill_does_not_bring_back_a_version_from_before_a_sync),
		cmocka_unit_test(a_kill_does_not_fail_the_next_rewrite),
		cmocka_unit_test(an_append_does_not_hide_a_rewrite),
		cmocka_unit_test(only_streams_keep_the_output_of_a_killed_writer),
		cmocka_unit_test(a_restarted_worker_returns_as_a_paused_one_does),
		cmocka_unit_test(appends_stay_whole),
		cmocka_unit_test(waiting_writers_hold_up_nobody),
		cmocka_unit_test(races_for_names_end_as_on_one_node),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
