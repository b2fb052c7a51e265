/*
 * test_burst - node 0 writes small files without pause, through a mount or the gateway, and node 1 is its replica.
 */
#ifndef CACHE_NODE_WRITE_TEST_BURST_H
#define CACHE_NODE_WRITE_TEST_BURST_H

#include "cache-node/write/test_faults.h"
#include "cache-node/write/test_power.h"

#define FILES_MAX           120u
#define FILES_PER_DIRECTORY 25u

static struct {
	bool acknowledged[FILES_MAX];
	unsigned begun, ended, limit;
	bool must_succeed, has_temporaries;
	bool is_guest; /* the directory is from the store, and gets all files */
	bool puts;     /* they come through the gateway */
	struct fiber *writer;
} job;

static struct text directory_of(unsigned file)
{
	return file < FILES_PER_DIRECTORY || job.is_guest ? text_of("out")
							  : text_of("out/d%u", file / FILES_PER_DIRECTORY);
}

static struct text path_of(unsigned file)
{
	return text_of("%s/f%u", directory_of(file).s, file);
}

static struct text content_of(unsigned file)
{
	return file % 7 == 6 ? text_of("%s", "") : text_of("content %u", file);
}

static int write_new(struct volume *v, const char *path, const char *text)
{
	struct volume_file *f = NULL;
	int r = create_file(v, path, &f);

	if (r)
		return traced(r, "create", path, "");
	r = append(f, text);
	fiber_sleep((int64_t)below(NS_PER_MS));
	if (!r)
		r = volume_sync_closed(f);
	volume_close(f, true);
	return traced(r, "write", path, text);
}

/* As a database does with its journal. */
static int write_and_remove(struct volume *v, const char *path)
{
	int r = write_new(v, path, "temporary");

	return r ? r : remove_path(v, path, false);
}

/* Every third file is written as rsync does it. With temporary files, some names have had one before. */
static void *write_files(UNUSED void *arg)
{
	struct volume *v = enter(0);
	NsInode dir;

	while (job.begun < job.limit) {
		unsigned i = job.begun++;
		const struct text path = path_of(i), first = i % 3 ? path : text_of("%s.new", path.s);
		int r = find(v, directory_of(i).s, &dir) == -ENOENT ? make_directory(v, directory_of(i).s)
								    : 0;
		if (!r && job.has_temporaries && i % 2)
			r = write_and_remove(v, first.s);
		if (!r && job.has_temporaries && i % 6 == 0)
			r = write_new(v, path.s, "replaced");
		if (!r)
			r = job.puts ? put_object(v, path.s, content_of(i).s, false)
				     : write_new(v, first.s, content_of(i).s);
		if (!r && i % 3 == 0 && !job.puts)
			r = rename_path(v, first.s, path.s);
		require(!r || !job.must_succeed, "writing %s failed: %s", path.s, err_text(r));
		job.acknowledged[i] = !r;
		job.ended = i + 1;
	}
	return NULL;
}

/* Returns somewhere within the next few files. */
static void keep_writing(void)
{
	fibers.current->group = 0;
	job.limit = MIN(job.begun + 20, FILES_MAX);
	if (!job.writer || !job.writer->alive)
		job.writer = fiber_start(1, write_files, NULL);
	for (unsigned until = job.begun + 3 + (unsigned)below(8); job.writer->alive && job.begun < until;)
		fiber_sleep((int64_t)below(world.nodes[0].cut_off_until_ns > fibers.now_ns ? NS_PER_S
											   : 5 * NS_PER_MS));
}

static void start(uint32_t replicas)
{
	NsInode n;

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.replicas = replicas;
	world.one_lost_reply_in = 200;
	world.on_sync = power_note_sync;
	world_use_delegations();
	if (job.is_guest) {
		CLEANUP(ns_reply_free) NsReply *described = NULL;

		world_store_metadata();
		store_set("out/stored", "stored", NULL, true);
		must(volume_lookup_with_rights(enter(0), NS_ROOT, "out", &described));
	}
	for (unsigned i = 0; i < NODES; i++)
		(void)find(enter(i), "out", &n);
	fiber_sleep(NS_PER_S); /* both have a session by then */
	require(job.is_guest || make_directory(enter(0), "out") == 0, "mkdir failed");
}

static void require_file(unsigned node, unsigned file)
{
	struct text read = {""};
	bool is_acknowledged = job.acknowledged[file];

	/* An object never appears in part. */
	if (!is_acknowledged && (!job.puts || job.has_temporaries))
		return;
	int r = read_file(enter(node), path_of(file).s, &read);
	if (r == -ENOENT && !is_acknowledged)
		return;
	require(!r && strcmp(read.s, content_of(file).s) == 0,
		"node %u reads the closed file %s as \"%s\": %s", node, path_of(file).s, read.s, err_text(r));
}

static void require_stored(unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		const struct object *o = object_at(path_of(i).s);
		require(!job.acknowledged[i] || (o && strcmp(o->text, content_of(i).s) == 0),
			"the store lacks the closed file %s", path_of(i).s);
	}
}

static NsReply *ask_replica(NsRequest q)
{
	NsReply *reply = NULL;

	require(volume_send(enter(1), NULL, q, &reply) == 0, "a request failed");
	return reply;
}

/* A flush on the other node covers all files that were closed before it began. */
static void flush_and_verify(void)
{
	unsigned closed = job.ended;
	CLEANUP(ns_reply_free) NsReply *begun = ask_replica((NsRequest){NS_REQUEST(FLUSH)});

	for (bool pending = true; pending; fiber_sleep(NS_PER_S / 2)) {
		CLEANUP(ns_reply_free)
		NsReply *now = ask_replica((NsRequest){NS_REQUEST(FLUSHED), .time_ns = begun->now_ns});
		pending = now->pending;
		require(fibers.now_ns - begun->now_ns < 300 * NS_PER_S, "the flush never ends: %s",
			now->n_changes ? now->changes[0]->message : "");
	}
	require_stored(closed);
}

static void finish(void)
{
	fibers.current->group = 0;
	fiber_join(job.writer);
	flush_and_verify();
	for (unsigned i = 0; i < job.ended; i++)
		require_file(world.nodes[0].is_away ? 1 : i % NODES, i);
}

static void write_burst_and_stop(void)
{
	job.must_succeed = true;
	job.limit = 5 + (unsigned)below(10);
	fibers.current->group = 0;
	fiber_join(job.writer = fiber_start(1, write_files, NULL));
}

static void *close_file(void *file)
{
	volume_close(file, true);
	return NULL;
}

/* Begins to close @f. Returns whether that calls the masters without waiting for another request. */
static bool closes_at_once(unsigned node, struct volume_file *f)
{
	uint64_t calls = world.nodes[node].calls;

	(void)fiber_start(1 + node, close_file, f);
	fiber_sleep(NS_PER_MS / 10);
	return world.nodes[node].calls > calls;
}

/* ---- scenarios for both kinds of writer ---- */

static void second_node_looks(void)
{
	struct volume_file *f;
	NsInode n;

	start(2);
	job.must_succeed = true;
	for (unsigned round = 0; round < 6; round++) {
		unsigned awaited = MIN(job.begun + 4, FILES_MAX - 1);
		(void)find(enter(1), path_of(awaited).s, &n); /* it may cache that this is absent */
		keep_writing();
		if (below(4) == 0)
			elect_leader();
		unsigned last = job.ended - 1;
		if (below(2))
			require(create_file(enter(1), path_of(last).s, &f) == -EEXIST, "%s was created twice",
				path_of(last).s);
		require_file(1, awaited);
		require_file(1, last);
	}
	finish();
}

static void cause_fault(void)
{
	unsigned node = below(3) == 0;

	switch (below(6)) {
	case 0:
		node_restart(node);
		break;
	case 1:
		power_cut(1u << node);
		break;
	case 2:
		power_cut(3);
		break;
	case 3:
		fibers.frozen_until_ns[1 + node] = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
		break;
	case 4:
		world.nodes[0].cut_off_until_ns = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
		break;
	default:
		elect_leader();
	}
}

static void faults_during_burst(void)
{
	job.has_temporaries = below(2);
	world.knows_other_nodes = below(2);
	start(1 + (below(3) != 0));
	for (unsigned round = 0; round < 5; round++) {
		keep_writing();
		cause_fault();
		fiber_sleep((int64_t)below(below(2) ? 20 * NS_PER_MS : 10 * NS_PER_S));
		if (below(2))
			require_file(1, job.ended - 1);
	}
	finish();
}

static void lose_holder(void)
{
	fibers_kill(1);
	world.nodes[0].is_away = true;
}

/* It may first stall, and come back after the takeover, with only its replica in reach. */
static void holder_never_returns(void)
{
	start(2);
	keep_writing();
	if (below(2)) {
		world.nodes[0].cut_off_until_ns = INT64_MAX;
		fibers.frozen_until_ns[1] = fibers.now_ns + 5 * NS_PER_S + (int64_t)below(10 * NS_PER_S);
		fiber_sleep(16 * NS_PER_S);
	}
	lose_holder();
	require_file(1, job.ended - 1);
	finish();
}

static void holder_stalls(void)
{
	start(2);
	job.must_succeed = true;
	keep_writing();
	fibers.frozen_until_ns[1] = fibers.now_ns + 20 * NS_PER_S;
	require_file(1, job.ended - 1);
	require(fibers.now_ns < fibers.frozen_until_ns[1], "the replica has not taken over");
	finish();
}

static void check_commit_file(UNUSED const struct object *former)
{
	const struct object *o = object_at("_SUCCESS");

	require_stored(o ? (unsigned)strtoul(o->text, NULL, 10) : 0);
}

static void commit_by_second_node(void)
{
	start(2);
	world.check = check_commit_file;
	keep_writing();
	world.nodes[0].cut_off_until_ns = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
	fiber_sleep(10 * NS_PER_MS);
	if (below(4) == 0)
		flush_and_verify();
	require(write_new(enter(1), "_SUCCESS", text_of("%u", job.ended).s) == 0, "the commit failed");
	finish();
	require(object_at("_SUCCESS"), "the commit file is not stored");
}

static void restore_during_burst(void)
{
	start(2);
	keep_writing();
	struct kv *backup = copy_of_records();
	keep_writing();
	CHECK(namespace_restore(backup, NAMESPACE, fibers.now_ns) == 0);
	world.kv = backup;
	elect_leader();
	fiber_join(job.writer);
	fiber_sleep(60 * NS_PER_S);

	for (unsigned i = 0; i < job.ended; i++) {
		const struct text content = content_of(i);
		require(!job.acknowledged[i] || !*content.s || count_objects(content.s) ||
				has_orphan(content.s),
			"%s is neither stored nor an orphan", path_of(i).s);
		job.acknowledged[i] = false;
	}
	/* The store wins, so a directory that it never got is gone, unless the backup has files in it. */
	if (find(enter(0), "out", &(NsInode){NS_INIT(inode)}) == -ENOENT)
		must(make_directory(enter(0), "out"));
	job.must_succeed = true;
	keep_writing();
	finish();
}

static void parent_is_renamed(void)
{
	NsInode n;

	start(2);
	write_burst_and_stop();
	require(rename_path(enter((unsigned)below(NODES)), "out", "done") == 0, "the rename failed");
	require(find(enter(0), "out", &n) == -ENOENT, "the holder still shows the old name");
	memset(job.acknowledged, 0, sizeof job.acknowledged);
	flush_and_verify();
	for (unsigned i = 0; i < job.ended; i++)
		require(object_at(text_of("done/f%u", i).s) && !object_at(path_of(i).s),
			"file %u was left behind", i);
}

static void check_deletion(UNUSED const struct object *former)
{
	require_stored(object_at("old") ? 0 : job.ended);
}

static void old_checkpoint_is_deleted(void)
{
	start(2);
	require(write_new(enter(1), "old", "old") == 0, "the first job failed");
	flush_and_verify();
	world.check = check_deletion;
	write_burst_and_stop();
	world.nodes[0].cut_off_until_ns = fibers.now_ns + (int64_t)below(20 * NS_PER_S);
	require(remove_path(enter(1), "old", false) == 0, "the deletion failed");
	finish();
	require(!object_at("old"), "the old checkpoint stays");
}

#endif
