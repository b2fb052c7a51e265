/*
 * Delegations and the write-ahead log in the simulated world: node 0 writes small files without pause, and node 1 is its replica.
 */
#include "cache-node/write/lost.h"
#include "cache-node/write/report.h"
#include "cache-node/write/staging/log_format.h"
#include "cache-node/write/test_burst.h"

/* ---- scenarios ---- */

static void undisturbed_burst(void)
{
	start(1 + (uint32_t)below(2));
	world.one_lost_reply_in = UINT64_MAX;
	job.must_succeed = true;
	job.limit = 1;
	(void)write_files(NULL);
	uint64_t calls = world.calls, flushes = power.flushes;
	job.limit = FILES_MAX;
	fiber_join(job.writer = fiber_start(1, write_files, NULL));
	calls = world.calls - calls;
	flushes = (power.flushes - flushes) / world.spec.write.replicas;
	require(calls <= FILES_MAX / 10, "%" PRIu64 " calls to the masters", calls);
	require(flushes <= FILES_MAX * 6 / 5 + FILES_MAX / 3, "%" PRIu64 " flushes for each copy", flushes);
	require(!count_objects(NULL), "an upload has not yielded to the burst");
	finish();
	fiber_sleep(20 * NS_PER_S);
	require(!volume_local_bytes(enter(0)) && !volume_local_bytes(enter(1)), "blobs or logs are left");
}

static int note_lost(void *found, const char *path, UNUSED uint64_t size, UNUSED bool removed)
{
	*(bool *)found |= strcmp(path, "out/.") == 0;
	return 0;
}

static void only_log_is_lost(void)
{
	bool is_named = false;
	struct text old;
	NsInode n;

	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	require(write_new(enter(1), "out/old", "old") == 0, "the first job failed");
	keep_writing();
	lose_holder();
	require(write_new(enter(1), "_SUCCESS", "done") == 0, "the commit failed");
	require(find(enter(1), "out/absent", &n) == -EIO, "the directory looks complete");
	world.nodes[0].gone_ns = fibers.now_ns;
	require(find(enter(1), "out/other", &n) == -EIO &&
			fibers.now_ns - world.nodes[0].gone_ns < 10 * NS_PER_S,
		"the waits add up");
	fiber_sleep(60 * NS_PER_S);
	require(find(enter(1), "out/absent", &n) == -EIO && !object_at("_SUCCESS"), "the job looks complete");
	require(read_file(enter(1), "out/old", &old) == 0, "an older file is unavailable");
	require(volume_each_lost(enter(1), LOST_LIST, note_lost, &is_named, NULL) == 0 && is_named,
		"the directory is not listed as lost");

	require(make_directory(enter(1), "next") == 0 && write_new(enter(1), "next/_SUCCESS", "done") == 0,
		"the next job failed");
	fiber_sleep(60 * NS_PER_S);
	require(object_at("next/_SUCCESS"), "the bucket does not advance");
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text("out/.")}));
	require(find(enter(1), "out/absent", &n) == -ENOENT, "the directory stays unavailable");
}

static void burst_beyond_quota(void)
{
	const uint64_t quota = 8u << 10;

	start(1);
	client_set_metadata_quota(enter(0), quota);
	for (unsigned i = 0; i < 40; i++) {
		struct volume_file *f;
		if (create_file(enter(0), text_of("out/%u", i).s, &f) == 0)
			volume_close(f, true);
	}
	fiber_sleep(NS_DELEGATION_NS);
	require(volume_totals(enter(0)).files < 20, "the metadata quota was exceeded");
}

/* The name of an open file is lost in a takeover, and then a copy cannot be made. */
static void scratch_reports_failures(void)
{
	struct volume_file *first, *second;

	world.spec.source_count = 0;
	start(2);
	world.spec.write.mode = WRITE_SCRATCH;
	require(create_file(enter(0), "out/lock", &first) == 0, "the first create failed");
	fibers.frozen_until_ns[1] = fibers.now_ns + 20 * NS_PER_S;
	int other = create_file(enter(1), "out/lock", &second);
	(void)enter(0);
	fiber_sleep(NS_PER_S);
	require(!volume_sync_closed(first) != !other, "the lock file has not exactly one owner");

	fiber_sleep(NS_DELEGATION_NS);
	require(create_file(enter(0), "out/data", &first) == 0 && append(first, "data") == 0,
		"the write failed");
	world.nodes[1].is_down = true;
	require(volume_sync_closed(first) == -EIO, "close succeeded with one copy");
}

static int create_exclusive(unsigned node, const char *path)
{
	CLEANUP(ns_reply_free) NsReply *reply = nullptr;
	struct volume_file *f = nullptr;

	return volume_create_exclusive(enter(node), nullptr, name_at(enter(node), path),
				       &(NsInode){NS_INIT(inode), .mode = S_IFREG | 0644}, &reply, &f);
}

/* The holder stalls right after its answer, and is taken over. */
static void create_a_lock_file_twice(void)
{
	start(2);
	world.one_lost_reply_in = UINT64_MAX;
	must(write_new(enter(0), "out/first", "1"));
	uint64_t flushes = power.flushes;

	must(create_exclusive(0, "out/lock"));
	require(power.flushes == flushes, "the create has waited for a flush");
	fibers.frozen_until_ns[1] = fibers.now_ns + 20 * NS_PER_S;
	require(create_exclusive(1, "out/lock") == -EEXIST, "both nodes have created the file");
}

static int damage_segment(const char *path, UNUSED const struct stat *st, UNUSED int type,
			  struct FTW *position)
{
	CLEANUP(fd_close)
	int fd =
		text_after(path + position->base, STAGING_LOG_PREFIX) ? open(path, O_WRONLY | O_CLOEXEC) : -1;

	return fd < 0 ? 0 : fd_pwrite_full(fd, "damage", 6, below(job.ended + 1) * DISK_BLOCK_BYTES);
}

static void one_log_is_damaged(void)
{
	unsigned node = (unsigned)below(NODES);

	start(2);
	keep_writing();
	fibers_kill(1);
	fibers_kill(2);
	CHECK(nftw(path_of_fd(world.nodes[node].dir_fd).s, damage_segment, 4, FTW_PHYS) == 0);
	CHECK(nftw(path_of_fd(world.nodes[node].dir_fd).s, keep_content, 4, FTW_PHYS) == 0);
	power_cut(3);
	fiber_sleep(30 * NS_PER_S);
	finish();
}

static void names_in_a_burst(void)
{
	struct volume_file *f;
	struct text read = {""};

	start(2);
	job.must_succeed = true;
	require(write_new(enter(1), "out/older", "old") == 0, "the first job failed");
	keep_writing();
	require(create_file(enter(0), "out/older", &f) == -EEXIST, "an older name was created again");
	keep_writing();
	require(write_new(enter(0), "out/newer", "new") == 0 &&
			rename_path(enter(0), "out/newer", "out/older") == 0 &&
			read_file(enter(1), "out/older", &read) == 0 && strcmp(read.s, "new") == 0,
		"an older file was not replaced");
	finish();
}

static int damage_last_record(const char *path, UNUSED const struct stat *st, UNUSED int type,
			      struct FTW *position)
{
	CLEANUP(free_str) char *bytes = NULL;
	size_t len = 0;

	if (!text_after(path + position->base, STAGING_LOG_PREFIX))
		return 0;
	CHECK(fd_read_file(AT_FDCWD, path, SIZE_MAX / 2, &bytes, &len) == 0);
	const char *found = memmem(bytes, len, "last record", strlen("last record"));
	CLEANUP(fd_close) int fd = open(path, O_WRONLY | O_CLOEXEC);

	return found ? fd_pwrite_full(fd, "damage", 6, (uint64_t)(found - bytes)) : 0;
}

/* It looks like one that was never synced, so that log seems complete. */
static void last_record_is_damaged(void)
{
	const struct text dir = path_of_fd(world.nodes[below(NODES)].dir_fd);
	struct volume_file *f = NULL;

	start(2);
	write_burst_and_stop();
	must(create_file(enter(0), "out/last", &f));
	must(append(f, "last record"));
	must(volume_sync(f));
	fibers.current->group = 0;
	fibers_kill(1);
	fibers_kill(2);
	CHECK(nftw(dir.s, damage_last_record, 4, FTW_PHYS) == 0);
	CHECK(nftw(dir.s, keep_content, 4, FTW_PHYS) == 0);
	power_cut(3);
	fiber_sleep(30 * NS_PER_S);
	require_reads(1, "out/last", "last record");
}

static void neighbor_of_silent_holder(void)
{
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	keep_writing();
	lose_holder();
	int64_t began_ns = fibers.now_ns;
	require(make_directory(enter(1), "other") == 0 && write_new(enter(1), "other/f", "data") == 0 &&
			fibers.now_ns - began_ns < 25 * NS_PER_S,
		"another job was held up");
	fiber_sleep(60 * NS_PER_S);
	require(object_at("other/f"), "another job's file is not stored");
}

/* ---- records that arrive after the end of their delegation ---- */

static int set_mode(struct volume *v, const char *path, uint32_t mode)
{
	NsInode n;
	int r = find(v, path, &n);

	return r ? r
		 : volume_set_attributes(v, NULL, n.id, &(NsInode){NS_INIT(inode), .mode = mode},
					 NS_ATTR(MODE));
}

static uint32_t mode_of(const char *path)
{
	NsInode n;

	must(find(enter(1), path, &n));
	return n.mode & 07777;
}

static bool has_closed_journal;

static void *change_mode_or_name(UNUSED void *arg)
{
	uint64_t what = below(3);

	(void)(what == 0   ? set_mode(enter(0), "out", 0777)
	       : what == 1 ? rename_path(enter(0), "out/a", "out/b")
			   : write_new(enter(0), "out/journal", "old page"));
	has_closed_journal = what == 2;
	return NULL;
}

/* Only the holder's log has its last record. A worker that was only killed may still have the caller of that. */
static void log_of_own_directory_is_late(void)
{
	enum { DISCARDED, REBOOTED, KILLED, FATES } fate = below(FATES);
	bool is_changed = fate == KILLED || below(2);

	start(fate == DISCARDED ? 1 : 2);
	world.one_lost_reply_in = UINT64_MAX;
	write_burst_and_stop();
	must(write_new(enter(0), "out/a", "own"));
	fibers.current->group = 0;
	fiber_sleep(NS_PER_S / 4);
	world.nodes[0].cut_off_until_ns = INT64_MAX;
	world.nodes[1].is_down = true;
	(void)fiber_start(1, change_mode_or_name, NULL);
	fiber_sleep(NS_PER_S / 10);
	lose_holder();
	world.nodes[1].is_down = false;
	fiber_sleep(20 * NS_PER_S);
	if (fate == DISCARDED)
		(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text("out/.")}));
	if (is_changed) {
		must(set_mode(enter(1), "out", 0700));
		must(write_new(enter(1), "out/theirs", "theirs"));
		must(rename_path(enter(1), "out/theirs", "out/a"));
	}
	fibers.current->group = 0;
	world.nodes[0].cut_off_until_ns = 0;
	world.nodes[0].is_away = false;
	world.nodes[0].reboots += fate == REBOOTED;
	node_restart(0);
	fiber_sleep(30 * NS_PER_S);
	require(mode_of("out") == (is_changed ? 0700 : 0755), "a late record has changed the mode");
	require_reads(1, "out/a", is_changed ? "theirs" : "own");
	require(fate == KILLED || find(enter(1), "out/journal", &(NsInode){}) == -ENOENT,
		"a late record has made a name");
	require(!has_closed_journal || has_orphan("old page"), "a closed file is lost");
}

/* The holder has answered the chmod of an open file from its memory. */
static void chmod_is_late(void)
{
	bool is_changed = below(2);
	struct volume_file *f = NULL;

	start(2);
	write_burst_and_stop();
	must(create_file(enter(0), "out/open", &f));
	must(write_new(enter(0), "out/closed", "closed"));
	must(set_mode(enter(0), "out/open", 0666));
	fibers.frozen_until_ns[1] = fibers.now_ns + 20 * NS_PER_S;
	(void)mode_of("out/open");
	if (is_changed)
		must(set_mode(enter(1), "out/open", 0600));
	(void)enter(0);
	fiber_sleep(NS_PER_S);
	must(volume_sync_closed(f));
	require(mode_of("out/open") == (is_changed ? 0600 : 0666), "the earlier chmod has won");
}

/* ---- in a directory that the writer has not made ---- */

/* As a worker of release 0.5 does. */
static void delegate_synchronously(const char *path)
{
	CLEANUP(ns_reply_free) NsReply *grant = NULL;
	NsInode dir;

	must(find(enter(0), path, &dir));
	must(volume_send(enter(0), NULL,
			 (NsRequest){NS_REQUEST(DELEGATE), .delegation = 1, .inode = dir.id,
				     .synchronous = true, .logs = &(char *){world.nodes[0].name},
				     .n_logs = 1},
			 &grant));
}

/* There is no second log. Neither a listing nor a new file needs the writer, and every closed file has its name. */
static void guest_is_lost(void)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	bool is_named = false;
	struct text old;
	NsInode dir, n;

	job.is_guest = world.knows_other_nodes = true;
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	keep_writing();
	if (below(2))
		delegate_synchronously("out");
	lose_holder();
	int64_t lost_ns = fibers.now_ns;

	if (below(2))
		world.nodes[0].gone_ns = lost_ns;
	require(find(enter(1), "out", &dir) == 0 && read_file(enter(1), "out/stored", &old) == 0 &&
			fibers.now_ns - lost_ns < NS_PER_S,
		"an older file was held up");
	require(volume_list(enter(1), dir.id, "", 0, &page) == 0 &&
			write_new(enter(1), "out/next", "next") == 0 &&
			fibers.now_ns - lost_ns < NS_TAKE_OVER_NS + NS_PER_S,
		"the directory was unusable");
	for (unsigned i = 0; i < job.ended; i++)
		require(!job.acknowledged[i] || find(enter(1), path_of(i).s, &n) == 0,
			"the closed file %s has no name", path_of(i).s);
	fiber_sleep(60 * NS_PER_S);
	require(volume_each_lost(enter(1), LOST_LIST, note_lost, &is_named, NULL) == 0 && !is_named,
		"the directory is listed as lost");
}

static void logged_guest_burst(void)
{
	job.is_guest = job.must_succeed = job.has_temporaries = true;
	start(1 + (uint32_t)below(2));
	world.one_lost_reply_in = UINT64_MAX;
	job.limit = 3;
	(void)write_files(NULL);
	uint64_t calls = world.calls;
	job.limit = FILES_MAX;
	fiber_join(job.writer = fiber_start(1, write_files, NULL));
	calls = world.calls - calls;
	require(calls <= FILES_MAX / 4, "%" PRIu64 " calls to the masters", calls);
	finish();
	require(!count_objects("temporary") && !count_objects("replaced"), "a removed file was stored");
	fiber_sleep(30 * NS_PER_S);
	require(!volume_local_bytes(enter(0)) && !volume_local_bytes(enter(1)), "blobs or logs are left");
}

/* Reports of open files depend on their timing, and no commit waits for them. */
static void count_awaited(void *sum, const char *operation, uint64_t count)
{
	if (strstr("CREATE COMMIT RELEASE REMOVE DELEGATE RETURN", operation))
		*(uint64_t *)sum += count;
}

/* It lasts for one delegation, and long enough for a cut. */
static void database_commits(void)
{
	const unsigned commits = 120;
	struct volume_file *db = NULL;

	job.is_guest = true;
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	world.on_sync = NULL;
	must(create_file(enter(0), "out/db", &db));
	uint64_t calls = 0;

	for (unsigned i = 0; i < commits; i++) {
		struct volume_file *journal = NULL;

		must(create_file(enter(0), "out/db-journal", &journal));
		must(append(journal, "old page"));
		must(volume_sync(journal));
		must(volume_write(db, NULL, &(uint64_t){0}, (const uint8_t *)"page", 4));
		must(volume_sync(db));
		fiber_sleep(20 * NS_PER_MS);
		must(volume_sync_closed(journal));
		volume_close(journal, true);
		must(remove_path(enter(0), "out/db-journal", false));
	}
	volumes_count_requests(count_awaited, &calls);
	require(calls <= commits / 2, "%" PRIu64 " calls to the masters", calls);
	require(!count_objects("old page"), "a journal was stored");
}

/* It takes no changes until the loss is discarded. */
static void logs_of_guest_are_lost(void)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	struct volume_file *f = NULL;
	NsInode dir;

	job.is_guest = true;
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	keep_writing();
	lose_holder();
	fiber_sleep(20 * NS_PER_S);
	must(find(enter(1), "out", &dir));
	require(volume_list(enter(1), dir.id, "", 0, &page) == -EIO, "the directory looks complete");
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	page = ns_reply_free(page);
	must(volume_list(enter(1), dir.id, "", 0, &page));
	require_reads(1, "out/stored", "stored");
	require(create_file(enter(1), "out/next", &f) == -EIO, "the directory takes changes");
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text("out/.")}));
	must(write_new(enter(1), "out/next", "next"));
}

static void removal_is_seen_and_survives(void)
{
	struct volume_file *reader = NULL;
	struct text read = {""};
	NsInode n;

	job.is_guest = below(2);
	start(2);
	write_burst_and_stop();
	must(write_new(enter(0), "out/gone", "gone"));
	if (below(2))
		must(open_path(enter(0), "out/gone", false, &reader));
	must(remove_path(enter(0), "out/gone", false));
	fibers.current->group = 0;
	if (reader) {
		fiber_sleep((int64_t)below(2) * 30 * NS_PER_S);
		(void)enter(0);
		must(volume_read(reader, 0, 0, (uint8_t *)read.s, &(uint32_t){4}));
		require(strcmp(read.s, "gone") == 0, "the open file reads \"%s\"", read.s);
	} else if (below(4)) {
		cause_fault();
	} else {
		lose_holder();
	}
	require(find(enter(1), "out/gone", &n) == -ENOENT, "a removed file is back");
	finish();
	require(!object_at("out/gone"), "a removed file is stored");
}

static void check_pointer(UNUSED const struct object *former)
{
	const struct object *o = object_at("pointer");

	require(strcmp(o->text, "none") == 0 || object_at(o->text), "the pointer names the missing %s",
		o->text);
}

/* The cuts keep what the job has deleted, although the masters learn of the file and its deletion at once. */
static void checkpoints_rotate(void)
{
	job.is_guest = below(2);
	start(2);
	save(enter(0), "pointer", "none");
	fiber_sleep(10 * NS_PER_S);
	world.upload_ns_per_byte = (int64_t)below(50 * NS_PER_MS);
	world.check = check_pointer;
	for (unsigned i = 0; i < 60; i++) {
		struct volume_file *f = NULL;

		must(write_new(enter(0), text_of("out/c%u", i).s, "checkpoint"));
		must(open_path(enter(0), "pointer", true, &f));
		must(volume_truncate(f, NULL, 0, false));
		must(append(f, text_of("out/c%u", i).s));
		must(volume_sync_closed(f));
		volume_close(f, true);
		if (i)
			must(remove_path(enter(0), text_of("out/c%u", i - 1).s, false));
		fiber_sleep((int64_t)below(400 * NS_PER_MS));
	}
	require(strcmp(object_at("pointer")->text, "none") != 0, "the bucket does not advance");
}

static void guest_is_lost_unnoticed(void)
{
	job.is_guest = true;
	start(2);
	keep_writing();
	lose_holder();
	fiber_sleep(60 * NS_PER_S);
	require_stored(job.ended);
}

static void guest_loses_a_name(void)
{
	struct volume_file *first, *second;
	struct text read = {""};

	job.is_guest = job.must_succeed = true;
	start(2);
	write_burst_and_stop();
	require(create_file(enter(0), "out/lock", &first) == 0 && append(first, "first") == 0,
		"the first create failed");
	fibers.frozen_until_ns[1] = fibers.now_ns + 20 * NS_PER_S;
	bool is_taken = below(2) && create_file(enter(1), "out/lock", &second) == 0;

	require(!is_taken || (append(second, "second") == 0 && volume_sync_closed(second) == 0),
		"the second writer failed");
	(void)find(enter(1), "out/absent", &(NsInode){NS_INIT(inode)});
	(void)enter(0);
	fiber_sleep(NS_PER_S);
	require((volume_sync_closed(first) == 0) == !is_taken, "the lock file has not exactly one owner");
	require(read_file(enter(1), "out/lock", &read) == 0 &&
			strcmp(read.s, is_taken ? "second" : "first") == 0,
		"it has \"%s\"", read.s);
}

static bool was_made_by_holder(const char *path)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	const struct volume_name name = name_at(enter(0), path);

	must(volume_lookup(enter(0), name.dir, name.path, &found));
	return found->inode->delegation != 0;
}

/* The new file replaces an object, so it must not count as closed before the files of the burst. */
static void guest_reuses_a_deleted_name(void)
{
	struct volume_file *f;
	NsInode n;

	job.is_guest = job.must_succeed = true;
	start(2);
	world.one_lost_reply_in = UINT64_MAX;
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].store_error = -ERR_UNREACHABLE;
	require(find(enter(1), "out/stored", &n) == 0 && remove_path(enter(1), "out/stored", false) == 0,
		"the deletion failed");
	write_burst_and_stop();
	require(object_at("out/stored"), "the deletion is not pending");
	require(was_made_by_holder(path_of(job.ended - 1).s), "nothing was delegated");
	require(create_file(enter(0), "out/stored", &f) == 0, "the create failed");
	require(!was_made_by_holder("out/stored"),
		"the holder has answered for a name whose deletion is pending");
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].store_error = 0;
	require(append(f, "new") == 0 && volume_sync_closed(f) == 0, "the write failed");
	volume_close(f, true);
	finish();
	require(strcmp(object_at("out/stored")->text, "new") == 0, "the store has the old object");
}

static unsigned spare_segments;

static void count_spare_segment(int fd)
{
	struct stat st;

	spare_segments += fstat(fd, &st) == 0 && !st.st_nlink && st.st_size == LOG_SEGMENT_BYTES;
}

/* Each flush takes a block of the log, and none of them a spare file for a blob. */
static void names_fill_segments(void)
{
	const unsigned segments = 3;

	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	world.on_sync = count_spare_segment;
	must(write_new(enter(0), "out/0", ""));
	for (unsigned i = 0; i < segments * LOG_SEGMENT_BYTES / LOG_BLOCK_BYTES; i++) {
		must(rename_path(enter(0), text_of("out/%u", i).s, text_of("out/%u", i + 1).s));
		fiber_sleep(NS_PER_MS);
	}
	require(spare_segments >= segments, "only %u segments were made ahead", spare_segments);
}

/* ---- two nodes in turn ---- */

static void count_returns(void *sum, const char *operation, uint64_t count)
{
	if (strcmp(operation, "RETURN") == 0)
		*(uint64_t *)sum += count;
}

static void appends_in_turn(void)
{
	const unsigned turns = 40;
	struct text expected = {""};

	start(2);
	world.one_lost_reply_in = UINT64_MAX;
	must(write_new(enter(0), "out/log", ""));
	unsigned prompt = 0;

	for (unsigned i = 0; i < turns; i++) {
		struct volume_file *f = NULL;

		must(open_path(enter(i % NODES), "out/log", true, &f));
		must(append(f, i % NODES ? "b" : "a"));
		must(volume_sync_closed(f));
		expected.s[i] = i % NODES ? 'b' : 'a';
		prompt += closes_at_once(i % NODES, f);
	}
	require(prompt >= turns * 3 / 4, "only %u leases were released at once", prompt);
	require_reads(0, "out/log", expected.s);
}

static void creates_in_turn(void)
{
	job.is_guest = true;
	start(2);
	world.one_lost_reply_in = UINT64_MAX;
	for (unsigned i = 0; i < NODES; i++)
		enter(i)->all->config.burst_files = VOLUME_BURST_FILES;
	uint64_t returns = 0;
	NsInode dir;

	for (unsigned i = 0; i < FILES_MAX; i++) {
		must(find(enter(i % NODES), "out", &dir));
		require(i < 10 || !lease_cache_inode_end(volume_cache(enter(i % NODES)), dir.id, INT64_MAX),
			"the directory is leased again at turn %u", i);
		must(write_new(enter(i % NODES), path_of(i).s, ""));
		fiber_sleep(20 * NS_PER_MS);
	}
	volumes_count_requests(count_returns, &returns);
	require(!returns, "%" PRIu64 " delegations", returns);
}

#define GUEST_SCENARIO(name, scenario, count) \
	static void name##_as_guest(void)     \
	{                                     \
		job.is_guest = true;          \
		scenario();                   \
	}                                     \
	SCENARIO(name, name##_as_guest, count)

SCENARIO(a_burst_needs_few_calls_and_flushes, undisturbed_burst, SCHEDULES / 15)
SCENARIO(another_node_sees_each_closed_file, second_node_looks, SCHEDULES / 7)
SCENARIO(closed_files_survive_kills_power_cuts_and_partitions, faults_during_burst, SCHEDULES / 3)
SCENARIO(the_replica_takes_over_from_a_lost_holder, holder_never_returns, SCHEDULES / 4)
SCENARIO(a_stalled_holder_goes_on_after_a_takeover, holder_stalls, SCHEDULES / 7)
SCENARIO(commit_files_and_flushes_wait_for_queued_files, commit_by_second_node, SCHEDULES / 7)
SCENARIO(a_directory_without_a_log_never_looks_complete, only_log_is_lost, SCHEDULES / 15)
SCENARIO(a_damaged_log_is_made_up_for_by_the_other, one_log_is_damaged, SCHEDULES / 15)
SCENARIO(a_damaged_last_record_comes_from_the_other_log, last_record_is_damaged, SCHEDULES / 10)
SCENARIO(the_holder_checks_names_as_the_masters_do, names_in_a_burst, SCHEDULES / 15)
SCENARIO(a_renamed_parent_takes_the_queued_files_along, parent_is_renamed, SCHEDULES / 15)
SCENARIO(a_deletion_waits_for_queued_files, old_checkpoint_is_deleted, SCHEDULES / 15)
SCENARIO(a_silent_holder_delays_no_other_directory, neighbor_of_silent_holder, SCHEDULES / 15)
SCENARIO(a_late_record_changes_no_name_or_mode, log_of_own_directory_is_late, SCHEDULES / 3)
SCENARIO(the_chmod_of_a_stalled_holder_yields_to_a_later_one, chmod_is_late, SCHEDULES / 10)
SCENARIO(quotas_hold_in_a_burst, burst_beyond_quota, 1)
SCENARIO(close_fails_without_the_name_or_the_copies, scratch_reports_failures, SCHEDULES / 15)
SCENARIO(a_restore_ends_delegations_and_keeps_their_data, restore_during_burst, SCHEDULES / 15)
SCENARIO(an_adopted_directory_needs_few_calls, logged_guest_burst, SCHEDULES / 15)
SCENARIO(an_adopted_directory_without_a_log_stays_readable, logs_of_guest_are_lost, SCHEDULES / 15)
SCENARIO(a_logged_removal_is_seen_and_survives_faults, removal_is_seen_and_survives, SCHEDULES / 5)
SCENARIO(cuts_keep_files_that_a_delegation_has_removed, checkpoints_rotate, SCHEDULES / 10)
SCENARIO(an_exclusive_create_has_one_winner, create_a_lock_file_twice, SCHEDULES / 15)
SCENARIO(a_rollback_journal_needs_few_calls, database_commits, SCHEDULES / 15)
SCENARIO(an_existing_directory_outlives_its_only_writer, guest_is_lost, SCHEDULES / 7)
SCENARIO(files_in_an_existing_directory_are_stored_without_their_writer, guest_is_lost_unnoticed,
	 SCHEDULES / 15)
SCENARIO(close_fails_if_the_name_in_an_existing_directory_was_taken, guest_loses_a_name, SCHEDULES / 7)
SCENARIO(the_masters_create_a_name_whose_deletion_is_pending, guest_reuses_a_deleted_name, SCHEDULES / 15)
GUEST_SCENARIO(another_node_sees_each_file_in_an_existing_directory, second_node_looks, SCHEDULES / 15)
GUEST_SCENARIO(files_in_an_existing_directory_survive_faults, faults_during_burst, SCHEDULES / 5)
GUEST_SCENARIO(a_stalled_writer_goes_on_in_an_existing_directory, holder_stalls, SCHEDULES / 15)
GUEST_SCENARIO(commit_files_wait_for_files_in_an_existing_directory, commit_by_second_node, SCHEDULES / 15)
GUEST_SCENARIO(an_existing_directory_is_renamed_with_its_new_files, parent_is_renamed, SCHEDULES / 15)
GUEST_SCENARIO(a_restore_keeps_the_data_in_an_existing_directory, restore_during_burst, SCHEDULES / 15)
SCENARIO(segments_are_made_before_they_are_needed, names_fill_segments, 1)
SCENARIO(nodes_that_append_in_turn_release_at_once, appends_in_turn, SCHEDULES / 15)
SCENARIO(nodes_that_create_in_turn_stop_asking, creates_in_turn, SCHEDULES / 15)

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_burst_needs_few_calls_and_flushes),
		cmocka_unit_test(another_node_sees_each_closed_file),
		cmocka_unit_test(closed_files_survive_kills_power_cuts_and_partitions),
		cmocka_unit_test(the_replica_takes_over_from_a_lost_holder),
		cmocka_unit_test(a_stalled_holder_goes_on_after_a_takeover),
		cmocka_unit_test(commit_files_and_flushes_wait_for_queued_files),
		cmocka_unit_test(a_directory_without_a_log_never_looks_complete),
		cmocka_unit_test(a_damaged_log_is_made_up_for_by_the_other),
		cmocka_unit_test(a_damaged_last_record_comes_from_the_other_log),
		cmocka_unit_test(the_holder_checks_names_as_the_masters_do),
		cmocka_unit_test(a_renamed_parent_takes_the_queued_files_along),
		cmocka_unit_test(a_deletion_waits_for_queued_files),
		cmocka_unit_test(a_silent_holder_delays_no_other_directory),
		cmocka_unit_test(a_late_record_changes_no_name_or_mode),
		cmocka_unit_test(the_chmod_of_a_stalled_holder_yields_to_a_later_one),
		cmocka_unit_test(quotas_hold_in_a_burst),
		cmocka_unit_test(close_fails_without_the_name_or_the_copies),
		cmocka_unit_test(a_restore_ends_delegations_and_keeps_their_data),
		cmocka_unit_test(an_adopted_directory_needs_few_calls),
		cmocka_unit_test(an_adopted_directory_without_a_log_stays_readable),
		cmocka_unit_test(a_logged_removal_is_seen_and_survives_faults),
		cmocka_unit_test(cuts_keep_files_that_a_delegation_has_removed),
		cmocka_unit_test(an_exclusive_create_has_one_winner),
		cmocka_unit_test(a_rollback_journal_needs_few_calls),
		cmocka_unit_test(an_existing_directory_outlives_its_only_writer),
		cmocka_unit_test(files_in_an_existing_directory_are_stored_without_their_writer),
		cmocka_unit_test(close_fails_if_the_name_in_an_existing_directory_was_taken),
		cmocka_unit_test(the_masters_create_a_name_whose_deletion_is_pending),
		cmocka_unit_test(another_node_sees_each_file_in_an_existing_directory),
		cmocka_unit_test(files_in_an_existing_directory_survive_faults),
		cmocka_unit_test(a_stalled_writer_goes_on_in_an_existing_directory),
		cmocka_unit_test(commit_files_wait_for_files_in_an_existing_directory),
		cmocka_unit_test(an_existing_directory_is_renamed_with_its_new_files),
		cmocka_unit_test(a_restore_keeps_the_data_in_an_existing_directory),
		cmocka_unit_test(segments_are_made_before_they_are_needed),
		cmocka_unit_test(nodes_that_append_in_turn_release_at_once),
		cmocka_unit_test(nodes_that_create_in_turn_stop_asking),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
