/*
 * Files that a delegation has adopted, in the simulated world: node 0 syncs or closes one file again and again, and node 1 has its
 * second log.
 */
#include "cache-node/write/lost.h"
#include "cache-node/write/test_edits.h"
#include "cache-node/write/test_faults.h"
#include "cache-node/write/test_power.h"

/* ---- looking ---- */

static NsReply *ask_replica(NsRequest q)
{
	NsReply *reply = NULL;

	require(volume_send(enter(1), NULL, q, &reply) == 0, "a request failed");
	return reply;
}

static bool is_adopted(void)
{
	CLEANUP(ns_reply_free) NsReply *poll = NULL;
	struct namespace_reply bytes;

	ELSEWHERE(CHECK(namespace_query(kv_now(world.kv), world.format, NAMESPACE, fibers.now_ns,
					(struct slice){"", 0}, &bytes) == 0));
	poll = larder__ns__reply__unpack(NULL, bytes.len, bytes.bytes);
	(void)mem_free(bytes.bytes);
	return poll->totals->delegations != 0;
}

static void write_until_adopted(void)
{
	do {
		require(job.begun < 500, "the file is never adopted");
		keep_writing();
	} while (!is_adopted());
}

static void require_content(unsigned node)
{
	unsigned first = job.first;
	struct text read = {""};
	int r = read_file(enter(node), job.path, &read);

	require(!r && is_state_since(first, read.s), "node %u reads \"%s\" after \"%s\" was acknowledged: %s",
		node, read.s, job.states[first].s, err_text(r));
}

static void require_size(unsigned node)
{
	unsigned first = job.first;
	NsInode n;

	must(find(enter(node), job.path, &n));
	require(is_size_since(first, n.size), "node %u finds an old size", node);
}

static void require_listed_size(unsigned node)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	unsigned first = job.first;
	NsInode dir;

	must(find(enter(node), "dir", &dir));
	must(volume_list(enter(node), dir.id, "", 0, &page));
	require(page->n_entries && is_size_since(first, page->entries[0]->size), "node %u lists an old size",
		node);
}

static void require_stored_since(unsigned first)
{
	const struct object *o = object_at(job.path);

	require(o && is_state_since(first, o->text), "the store lacks \"%s\"", job.states[first].s);
}

static void flush(void)
{
	CLEANUP(ns_reply_free) NsReply *begun = ask_replica((NsRequest){NS_REQUEST(FLUSH)});

	for (bool pending = true; pending; fiber_sleep(NS_PER_S / 2)) {
		CLEANUP(ns_reply_free)
		NsReply *now = ask_replica((NsRequest){NS_REQUEST(FLUSHED), .time_ns = begun->now_ns});
		pending = now->pending;
		require(fibers.now_ns - begun->now_ns < 300 * NS_PER_S, "the flush never ends: %s",
			now->n_changes ? now->changes[0]->message : "");
	}
}

static void flush_and_verify(void)
{
	unsigned first = job.first;

	if (!world.spec.source_count)
		return;
	flush();
	require_stored_since(first);
}

/* The file is new or stored, and its writer does one kind of edit or all. */
static void start(uint32_t replicas)
{
	NsInode n;

	world.spec.write.mode = world.spec.source_count ? WRITE_BACK : WRITE_SCRATCH;
	world.spec.write.replicas = replicas;
	world.one_lost_reply_in = 200;
	world.on_sync = power_note_sync;
	for (unsigned i = 0; i < NODES; i++)
		(void)find(enter(i), "dir", &n);
	fiber_sleep(NS_PER_S); /* both have a session by then */
	must(make_directory(enter(1), "dir"));
	save(enter(0), PATH, "first");
	add_state((struct text){"first"});
	if (below(2))
		flush_and_verify();
	job.edits = below(2) ? (1u << EDITS) - 1 : 1u << below(EDITS);
	job.keeps_open = below(2);
	world_use_delegations();
}

static void finish(void)
{
	fibers.current->group = 0;
	fiber_join(job.writer);
	require_content(1);
	fiber_sleep(3 * NS_LEASE_NS); /* for a rewrite whose writer is gone */
	flush_and_verify();
	require_content(world.nodes[0].is_away);
}

static void lose_holder(void)
{
	fibers_kill(1);
	world.nodes[0].is_away = true;
}

/* ---- scenarios ---- */

static void undisturbed_edits(void)
{
	const unsigned edits = 100;

	world.store_never_stalls = true; /* a file is not adopted during its upload */
	start(1 + (uint32_t)below(2));
	fiber_sleep(3 * NS_PER_S); /* the directory has just changed too often for a lease */
	world.one_lost_reply_in = UINT64_MAX;
	job.must_succeed = true;
	start_writer(edits + 30);
	while (job.ended < 30)
		fiber_sleep(NS_PER_MS);
	uint64_t calls = world.calls, flushes = power.flushes;

	fiber_join(job.writer);
	calls = world.calls - calls;
	flushes = (power.flushes - flushes) / world.spec.write.replicas;
	require(calls <= edits / 5, "%" PRIu64 " calls to the masters", calls);
	require(flushes <= edits * 6 / 5, "%" PRIu64 " flushes for each copy", flushes);
	fiber_sleep(2 * NS_PER_S);
	require(!is_adopted(), "an idle holder keeps the file");
	require_stored_since(job.first);
	fiber_sleep(30 * NS_PER_S);
	require(!volume_local_bytes(enter(0)) && !volume_local_bytes(enter(1)), "blobs or logs are left");
}

static void others_look(void)
{
	static void (*const looks[])(unsigned node) = {require_content, require_size, require_listed_size};
	struct volume_file *reader = NULL;

	world.spec.source_count = below(4) != 0;
	start(2);
	job.must_succeed = true;
	must(open_path(enter(1), PATH, false, &reader));
	for (unsigned round = 0; round < 6; round++) {
		fiber_sleep(1100 * NS_PER_MS); /* earlier recalls are forgotten */
		keep_writing();
		if (below(6) == 0)
			elect_leader();
		looks[below(LENGTH(looks))](below(4) != 0);
		if (below(8) == 0)
			flush_and_verify();
	}
	finish();
}

/* A node that has the file open needs no lookup. */
static void reader_takes_a_lock(void)
{
	const NsLock lock = {.type = NS_LOCK(SHARED), .owner = 1, .handle = 1, .last = INT64_MAX};
	uint32_t len = TEXT_BYTES - 1;
	struct volume_file *reader = NULL;
	struct text read = {""};

	start(2);
	job.must_succeed = true;
	must(open_path(enter(1), PATH, false, &reader));
	write_until_adopted();
	unsigned first = job.first;

	(void)enter(1);
	must(volume_lock(reader, lock, &(NsLock){0}));
	job.limit = 0;
	must(volume_read(reader, 0, 0, (uint8_t *)read.s, &len));
	require(is_state_since(first, read.s), "it reads \"%s\" under its lock", read.s);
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

static void faults_during_edits(void)
{
	world.spec.source_count = below(4) != 0;
	start(1 + (below(3) != 0));
	for (unsigned round = 0; round < 5; round++) {
		keep_writing();
		cause_fault();
		fiber_sleep((int64_t)below(below(2) ? 20 * NS_PER_MS : 10 * NS_PER_S));
		if (below(2))
			require_content(1);
	}
	finish();
}

/* It may first stall, and come back after the takeover, with only its replica in reach. */
static void holder_never_returns(void)
{
	start(2);
	write_until_adopted();
	if (below(2)) {
		world.nodes[0].cut_off_until_ns = INT64_MAX;
		fibers.frozen_until_ns[1] = fibers.now_ns + 5 * NS_PER_S + (int64_t)below(10 * NS_PER_S);
		fiber_sleep(16 * NS_PER_S);
	}
	lose_holder();
	int64_t lost_ns = fibers.now_ns;

	require_content(1);
	require(fibers.now_ns - lost_ns < NS_TAKE_OVER_NS + 2 * NS_PER_S, "the takeover was late");
	job.keeps_open = false;
	job.must_succeed = true;
	edit_once(enter(1), &(struct volume_file *){NULL});
	finish();
}

/* The holder may have given itself a lease that no other log knows. */
static void second_node_appends_during_a_stall(void)
{
	struct volume_file *own = NULL, *other = NULL;
	struct text read = {""};

	start(2);
	job.must_succeed = true;
	job.keeps_open = false;
	job.edits = 1u << EDIT_APPEND;
	edit_and_stop(8);
	fiber_sleep((int64_t)below(200 * NS_PER_MS));
	must(open_for_writing(enter(0), &own));
	must(append(own, "own"));
	fibers.current->group = 0;
	fiber_sleep((int64_t)below(2) * (int64_t)below(100 * NS_PER_MS));
	fibers.frozen_until_ns[1] = fibers.now_ns + 7 * NS_PER_S + (int64_t)below(40 * NS_PER_S);
	must(open_for_writing(enter(1), &other));
	must(append(other, "other"));
	bool closes_first = below(2);

	if (closes_first)
		close_if_open(other);
	(void)enter(0);
	fiber_sleep(NS_PER_MS);
	close_if_open(own);
	(void)enter(1);
	if (!closes_first)
		close_if_open(other);
	for (unsigned node = 0; node < NODES; node++) {
		must(read_file(enter(node), PATH, &read));
		const char *rest = text_after(read.s, job.states[job.first].s);

		require(rest && (strcmp(rest, "ownother") == 0 || strcmp(rest, "otherown") == 0),
			"node %u reads \"%s\"", node, read.s);
	}
}

/* The first write comes before the lock, as with O_TRUNC. */
static void lock_is_taken_during_a_stall(void)
{
	NsLock lock = {.type = NS_LOCK(EXCLUSIVE), .owner = 1, .handle = 1, .last = INT64_MAX},
	       conflict = {0};
	struct volume_file *own = NULL, *other = NULL;

	start(2);
	job.must_succeed = true;
	job.keeps_open = false;
	edit_and_stop(8);
	fiber_sleep(100 * NS_PER_MS);
	must(open_for_writing(enter(0), &own));
	must(append(own, "own"));
	must(volume_lock(own, lock, &conflict));
	fibers.current->group = 0;
	fibers.frozen_until_ns[1] = fibers.now_ns + 2 * NS_LEASE_NS;
	fiber_sleep(NS_LEASE_NS + 5 * NS_PER_S);
	must(open_for_writing(enter(1), &other));
	lock.owner = lock.handle = 2;
	must(volume_lock(other, lock, &conflict));
	(void)enter(0);
	fiber_sleep(NS_PER_MS);
	require(volume_sync_closed(own) != 0, "a write under a lost lock was committed");
	require_content(1);
}

/* The masters have the lock, but only the stalled log has the lease and a commit under it. */
static void lock_is_wanted_while_all_logs_stall(void)
{
	NsLock lock = {.type = NS_LOCK(EXCLUSIVE), .owner = 1, .handle = 1, .last = INT64_MAX}, conflict = {};
	struct volume_file *own = NULL, *other = NULL;
	int r;

	start(1);
	job.must_succeed = true;
	job.keeps_open = false;
	must(open_for_writing(enter(1), &other));
	edit_and_stop(8);
	fiber_sleep(100 * NS_PER_MS);
	must(open_for_writing(enter(0), &own));
	unsigned first = expect_edit(EDIT_APPEND, "own");

	must(append(own, "own"));
	must(volume_lock(own, lock, &conflict));
	must(volume_sync(own));
	job.first = first;
	fibers.current->group = 0;
	fibers.frozen_until_ns[1] = fibers.now_ns + 2 * NS_LEASE_NS;
	fiber_sleep(NS_LEASE_NS + 5 * NS_PER_S);
	lock.owner = lock.handle = 2;
	(void)enter(1);
	while ((r = volume_lock(other, lock, &conflict)) == -EIO)
		fiber_sleep(NS_PER_S / 10);
	require(!r || r == -EAGAIN, "the lock fails: %s", err_text(r));
	/* The holder may have renewed its lock just after the stall, and not yet have returned the file. */
	for (int64_t end_ns = fibers.now_ns + 5 * NS_PER_S; r && is_adopted(); fiber_sleep(NS_PER_S / 10))
		require(fibers.now_ns < end_ns, "the holder keeps the file");
	require_content(1);
	(void)enter(0);
	fiber_sleep(NS_PER_MS);
	require((append(own, "late") == 0 && volume_sync(own) == 0) == (r != 0),
		"the lock has not exactly one owner");
}

static void listing_meets_a_busy_file(void)
{
	start(2);
	job.must_succeed = true;
	write_until_adopted();
	start_writer(1000);
	require_listed_size(1);
	fiber_sleep(100 * NS_PER_MS);
	require(!is_adopted(), "the file was adopted again at once");
	job.limit = 0;
	finish();
}

static struct volume_file *start_with_unfinished_rewrite(void)
{
	struct volume_file *f = NULL;

	start(2);
	job.must_succeed = true;
	job.keeps_open = false;
	edit_and_stop(8);
	must(open_for_writing(enter(0), &f));
	must(apply_edit(f, EDIT_REWRITE, "half"));
	return f;
}

static void rewrite_is_killed(void)
{
	struct volume_file *f = start_with_unfinished_rewrite();

	if (below(2))
		must(volume_publish(f));
	if (below(2)) {
		volume_note_write(f, 0, 0, -EOWNERDEAD);
		require(volume_sync_closed(f) == -EIO, "the killed writer's close succeeded");
		volume_close(f, true);
	} else {
		fibers.current->group = 0;
		power_cut(1);
		fiber_sleep(NS_SWEEP_NS + NS_LEASE_NS);
	}
	require_content(1);
	require_content(0);
}

/* The masters have suspended its lease by then, and a reader on its node is the first to ask for that. */
static void rewriter_reboots_late(void)
{
	struct volume_file *f = start_with_unfinished_rewrite();

	must(volume_publish(f));
	fibers.current->group = 0;
	lose_holder();
	fiber_sleep(AWAY_NS);
	world.nodes[0].is_away = false;
	power_cut(1);
	require_content(0);
}

/* Any node changes the file in a way that the holder cannot decide, between the edits. */
static void change_otherwise(unsigned round)
{
	static struct text path;
	struct volume *v = enter((unsigned)below(NODES));
	NsInode n;

	must(find(v, job.path, &n));
	switch (below(5)) {
	case 0:
		must(rename_path(v, job.path,
				 text_of("%.*s/f%u", (int)strcspn(job.path, "/"), job.path, round).s));
		path = text_of("%.*s/f%u", (int)strcspn(job.path, "/"), job.path, round);
		job.path = path.s;
		break;
	case 1:
		must(rename_path(v, text_of("%.*s", (int)strcspn(job.path, "/"), job.path).s,
				 text_of("d%u", round).s));
		path = text_of("d%u%s", round, strchr(job.path, '/'));
		job.path = path.s;
		break;
	case 2:
		must(remove_path(v, job.path, false));
		save(v, job.path, "new");
		job.first = job.count;
		add_state((struct text){"new"});
		break;
	case 3:
		must(volume_set_attributes(v, NULL, n.id, &(NsInode){NS_INIT(inode), .mode = 0600 + round},
					   NS_ATTR(MODE)));
		for (unsigned node = 0; node < NODES; node++)
			require(find(enter(node), job.path, &n) == 0 && (n.mode & 0777) == 0600 + round,
				"node %u has an old mode", node);
		break;
	default: {
		struct volume_file *f = NULL;

		edit_once(v, &f);
		close_if_open(f);
	}
	}
}

static void other_changes_between_edits(void)
{
	start(1 + (uint32_t)below(2));
	job.must_succeed = true;
	for (unsigned round = 0; round < 8; round++) {
		fiber_sleep((int64_t)below(2) * 1100 * NS_PER_MS);
		edit_and_stop(3 + (unsigned)below(8));
		change_otherwise(round);
		if (below(2))
			require_content((unsigned)below(NODES));
	}
	finish();
}

static void nodes_take_turns(void)
{
	start(2);
	job.must_succeed = true;
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].volume->all->config.burst_files = VOLUME_BURST_FILES;
	for (unsigned turn = 0; turn < 10; turn++) {
		struct volume_file *f = NULL;

		for (uint64_t left = 1 + below(VOLUME_BURST_FILES - 1); left; left--) {
			edit_once(enter(turn % NODES), &f);
			require(!is_adopted(), "a file that two nodes write was adopted");
		}
		close_if_open(f);
	}
	require_content(0);
}

static void cluster_has_one_log(void)
{
	world.knows_other_nodes = true;
	start(1);
	job.must_succeed = true;
	edit_and_stop(10);
	require(!is_adopted(), "the file depends on the log of one node");
}

/* The state that the store must have before it gets the commit file or loses the old checkpoint. */
static unsigned awaited_state;

static void check_order(UNUSED const struct object *former)
{
	if (object_at("_SUCCESS") || !object_at("old"))
		require_stored_since(awaited_state);
}

static void checkpoint_follows_edits(void)
{
	start(2);
	save(enter(1), "old", "old");
	flush();
	job.must_succeed = true;
	job.keeps_open = false;
	world.check = check_order;
	edit_and_stop(4 + (unsigned)below(8));
	awaited_state = job.first;
	world.nodes[0].cut_off_until_ns = fibers.now_ns + (int64_t)below(2) * (int64_t)below(20 * NS_PER_S);
	struct volume *v = enter(below(4) != 0);
	uint64_t how = below(3);

	must(how == 0   ? remove_path(v, "old", false)
	     : how == 1 ? write_file(v, "_SUCCESS", "done", true)
			: put_object(v, "_SUCCESS", "done", true));
	fiber_sleep(60 * NS_PER_S);
	require(object_at("_SUCCESS") || !object_at("old"), "the bucket does not advance");
	finish();
}

static void check_overwrite(UNUSED const struct object *former)
{
	require(!is_state_since(awaited_state, object_at(PATH)->text) || object_at("data"),
		"the overwrite was stored before an earlier file");
}

static void edit_follows_a_new_file(void)
{
	start(2);
	flush();
	job.must_succeed = true;
	job.keeps_open = false;
	job.edits = 1u << EDIT_REWRITE;
	edit_and_stop(6);
	world.upload_ns_per_byte = 100 * NS_PER_MS;
	struct volume_file *f = NULL;

	must(create_file(enter(1), "data", &f));
	must(append(f, "a new file that takes longer to upload"));
	close_if_open(f);
	edit_and_stop(1);
	awaited_state = job.first;
	world.check = check_overwrite;
	finish();
}

static unsigned stored_pointers;

static void check_pointer(const struct object *former)
{
	const struct object *o = object_at(PATH);

	require(strcmp(o->text, "first") == 0 || object_at(o->text), "the pointer names the missing %s",
		o->text);
	stored_pointers += former && strcmp(former->key, PATH) == 0;
}

/* Only cuts get anything into the store. */
static void checkpoints_rotate(void)
{
	start(2);
	flush();
	world.store_never_stalls = true;
	world.upload_ns_per_byte = (int64_t)below(600 * NS_PER_MS);
	world.check = check_pointer;
	for (unsigned i = 0; i < 400 && stored_pointers < 2; i++) {
		const struct text path = text_of("c%u", i);
		struct volume_file *f = NULL;

		must(create_file(enter(0), path.s, &f));
		must(append(f, "checkpoint"));
		close_if_open(f);
		must(open_for_writing(enter(0), &f));
		must(apply_edit(f, EDIT_REWRITE, path.s));
		close_if_open(f);
		if (i)
			must(remove_path(enter(0), text_of("c%u", i - 1).s, false));
		fiber_sleep(100 * NS_PER_MS + (int64_t)below(140 * NS_PER_MS));
	}
	require(stored_pointers >= 2, "the bucket does not advance");
}

static void edits_never_pause(void)
{
	world.policy.hold_ns = 20 * NS_PER_S;
	for (unsigned i = 0; i < NODES; i++) /* a worker makes its policy once */
		node_restart(i);
	start(1);
	world.only_counts = true;
	world.on_sync = NULL;
	job.must_succeed = true;
	job.pause_ns = 100 * NS_PER_MS;
	start_writer(STATES_MAX / 4);
	for (unsigned round = 0; round < 2; round++) {
		unsigned first = job.first;

		fiber_sleep(2 * world.policy.hold_ns);
		require_stored_since(first);
	}
}

static int note_lost(void *found, const char *path, UNUSED uint64_t size, UNUSED bool removed)
{
	*(bool *)found |= strcmp(path, PATH "/.") == 0;
	return 0;
}

/* The holder may come back after all. */
static void only_log_is_lost(void)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	struct volume_file *f = NULL;
	bool is_named = false;
	NsInode dir, n;

	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	save(enter(1), "dir/other", "other");
	must(find(enter(1), PATH, &n));
	write_until_adopted();
	lose_holder();
	require(volume_open(enter(1), n.id, false, &f) == -EIO, "an older version was opened");
	must(find(enter(1), "dir", &dir));
	must(volume_list(enter(1), dir.id, "", 0, &page));
	require_reads(1, "dir/other", "other");
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	require(find(enter(1), PATH, &n) == -EIO, "an older version was found");
	require(volume_each_lost(enter(1), LOST_LIST, note_lost, &is_named, NULL) == 0 && is_named,
		"the file is not listed as lost");
	must(make_directory(enter(1), "next"));
	save(enter(1), "next/_SUCCESS", "done");
	fiber_sleep(60 * NS_PER_S);
	require(object_at("next/_SUCCESS"), "the bucket does not advance");
	if (below(2)) {
		world.nodes[0].is_away = false;
		world.nodes[0].gone_ns = 0;
		node_restart(0);
		fiber_sleep(60 * NS_PER_S);
		unsigned stored = 0; /* the rewrite of a stored file has become a conflict copy */

		for (unsigned i = job.first; i < job.count; i++)
			stored += (unsigned)count_objects(job.states[i].s);
		require(stored, "the returning node's writes are not stored");
		return;
	}
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text(PATH "/.")}));
	save(enter(1), PATH, "again");
	fiber_sleep(60 * NS_PER_S);
	require(is_stored(PATH, "again"), "the file stays unusable");
}

/* The next upload finds its data gone while the writer has the lease. */
static void rewrite_follows_a_discard(void)
{
	struct volume_file *f = NULL;

	start(1);
	flush_and_verify();
	write_until_adopted();
	lose_holder();
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text(PATH "/.")}));
	fiber_sleep((int64_t)below(2) * (int64_t)below(100 * NS_PER_MS));
	must(open_for_writing(enter(1), &f));
	must(apply_edit(f, EDIT_REWRITE, "again"));
	if (below(3) == 0)
		must(volume_publish(f));
	fiber_sleep((int64_t)below(10 * NS_PER_S));
	must(volume_sync_closed(f));
	volume_close(f, true);
	fiber_sleep(60 * NS_PER_S);
	require(is_stored(PATH, "again"), "the rewrite is not stored");
}

/* Cuts the holder off for 20 s. False if the sync has waited for that, as it does just after the end of a delegation. */
static bool sync_only_to_log(struct volume_file *f, bool closes)
{
	world.nodes[0].cut_off_until_ns = fibers.now_ns + 20 * NS_PER_S;
	must(append(f, "logged"));
	must(closes ? volume_sync_closed(f) : volume_sync(f));
	return fibers.now_ns < world.nodes[0].cut_off_until_ns;
}

/* Others have been shown the file without the last writes. Its writer has only stalled, and may have closed it. */
static void discarded_log_returns(void)
{
	bool rewrites = below(2), closes = below(2);
	struct volume_file *f = NULL;
	struct text shown = {""};

	world.store_never_stalls = true; /* a file is not adopted during its upload */
	start(1);
	world.one_lost_reply_in = UINT64_MAX;
	job.must_succeed = true;
	do
		edit_and_stop(8);
	while (!is_adopted());
	must(open_for_writing(enter(0), &f));
	must(apply_edit(f, rewrites ? EDIT_REWRITE : EDIT_APPEND, "half"));
	must(volume_publish(f));
	fiber_sleep(NS_PER_S / 4);
	if (!sync_only_to_log(f, closes))
		return;
	if (closes)
		volume_close(TAKE(f), true);
	fiber_sleep(15 * NS_PER_S);
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text(PATH "/.")}));
	must(read_file(enter(1), PATH, &shown));
	fibers.current->group = 0;
	if (closes && below(2))
		power_cut(1);
	fiber_sleep(30 * NS_PER_S);
	(void)enter(0);
	require(!f || append(f, "later") != 0 || volume_sync(f) != 0, "the writer goes on after a gap");
	require_reads(1, PATH, rewrites ? job.states[job.first].s : shown.s);
	require(has_orphan("logged"), "synced data is lost");
}

/* The masters have given the lease before the grant, and have ended it since, so they know nothing of the logged blobs. */
static void discarded_log_has_an_older_lease(void)
{
	struct volume_file *f = NULL;

	world.store_never_stalls = true; /* a file is not adopted during its upload */
	start(1);
	flush_and_verify();
	job.must_succeed = job.keeps_open = true;
	do
		edit_once(enter(0), &f);
	while (!is_adopted());
	if (!sync_only_to_log(f, false))
		return;
	fibers.current->group = 0;
	lose_holder();
	world.nodes[0].gone_ns = fibers.now_ns;
	fiber_sleep(60 * NS_PER_S);
	(void)ns_reply_free(ask_replica((NsRequest){NS_REQUEST(DISCARD), .path = ns_text(PATH "/.")}));
	fiber_sleep(60 * NS_PER_S);
	fibers.current->group = 0;
	world.nodes[0].gone_ns = 0;
	world.nodes[0].is_away = false;
	world.nodes[0].reboots += (uint32_t)below(2);
	node_restart(0);
	fiber_sleep(30 * NS_PER_S);
	require(has_orphan("logged"), "synced data is lost");
}

static void restore_during_edits(void)
{
	struct text read = {""};

	start(2);
	job.edits = 1u << EDIT_REWRITE;
	write_until_adopted();
	struct kv *backup = copy_of_records();

	keep_writing();
	job.limit = 0;
	CHECK(namespace_restore(backup, NAMESPACE, fibers.now_ns) == 0);
	world.kv = backup;
	elect_leader();
	fiber_join(job.writer);
	fiber_sleep(60 * NS_PER_S);
	const char *last = job.states[job.first].s;

	require(count_objects(last) || has_orphan(last), "\"%s\" is neither stored nor an orphan", last);
	int r = read_file(enter(1), PATH, &read);

	require(r == -ENOENT || (!r && is_state_since(0, read.s)), "it reads \"%s\": %s", read.s,
		err_text(r));
}

static void logged_syncs_survive_kills_power_cuts_and_partitions(UNUSED void **state)
{
	run_some_schedules(faults_during_edits, SCHEDULES / 3);
	run_regression_seed(faults_during_edits, 5150017);
}

SCENARIO(a_sync_or_close_needs_one_flush_and_no_call, undisturbed_edits, SCHEDULES / 10)
SCENARIO(every_node_sees_each_sync_and_close, others_look, SCHEDULES / 7)
SCENARIO(a_lock_brings_the_logged_writes, reader_takes_a_lock, SCHEDULES / 15)
SCENARIO(the_replica_takes_over_from_a_lost_holder, holder_never_returns, SCHEDULES / 7)
SCENARIO(appends_of_a_stalled_holder_go_to_the_end, second_node_appends_during_a_stall, SCHEDULES / 5)
SCENARIO(a_lost_lock_fences_a_lease_of_the_delegation, lock_is_taken_during_a_stall, SCHEDULES / 15)
SCENARIO(a_lock_is_taken_over_only_after_the_logs, lock_is_wanted_while_all_logs_stall, SCHEDULES / 7)
SCENARIO(a_recalled_file_stays_free_for_a_while, listing_meets_a_busy_file, SCHEDULES / 15)
SCENARIO(a_killed_rewrite_returns_to_the_last_close, rewrite_is_killed, SCHEDULES / 10)
SCENARIO(a_reader_resumes_no_rewrite_from_before_a_reboot, rewriter_reboots_late, SCHEDULES / 10)
SCENARIO(other_changes_recall_the_file, other_changes_between_edits, SCHEDULES / 7)
SCENARIO(nodes_that_take_turns_stay_with_the_masters, nodes_take_turns, SCHEDULES / 15)
SCENARIO(a_cluster_needs_a_second_log, cluster_has_one_log, 2)
SCENARIO(commit_files_and_deletions_wait_for_logged_closes, checkpoint_follows_edits, SCHEDULES / 5)
SCENARIO(a_logged_overwrite_waits_for_earlier_files, edit_follows_a_new_file, SCHEDULES / 15)
SCENARIO(a_busy_pointer_names_only_stored_checkpoints, checkpoints_rotate, SCHEDULES / 10)
SCENARIO(a_file_that_stays_busy_is_uploaded, edits_never_pause, SCHEDULES / 15)
SCENARIO(a_file_without_a_log_is_never_silently_older, only_log_is_lost, SCHEDULES / 10)
SCENARIO(a_file_can_be_rewritten_right_after_a_discard, rewrite_follows_a_discard, SCHEDULES / 4)
SCENARIO(a_discarded_log_changes_no_content, discarded_log_returns, SCHEDULES / 4)
SCENARIO(the_data_of_a_discarded_log_is_not_collected, discarded_log_has_an_older_lease, SCHEDULES / 4)
SCENARIO(a_restore_keeps_the_logged_data, restore_during_edits, SCHEDULES / 15)

static void seeds_that_have_failed(UNUSED void **state)
{
	run_regression_seed(second_node_appends_during_a_stall, 1783828544);
	run_regression_seed(rewrite_is_killed, 1783828539);
	run_regression_seed(lock_is_wanted_while_all_logs_stall, 663446645);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_sync_or_close_needs_one_flush_and_no_call),
		cmocka_unit_test(every_node_sees_each_sync_and_close),
		cmocka_unit_test(a_lock_brings_the_logged_writes),
		cmocka_unit_test(logged_syncs_survive_kills_power_cuts_and_partitions),
		cmocka_unit_test(the_replica_takes_over_from_a_lost_holder),
		cmocka_unit_test(appends_of_a_stalled_holder_go_to_the_end),
		cmocka_unit_test(a_lost_lock_fences_a_lease_of_the_delegation),
		cmocka_unit_test(a_lock_is_taken_over_only_after_the_logs),
		cmocka_unit_test(a_recalled_file_stays_free_for_a_while),
		cmocka_unit_test(a_killed_rewrite_returns_to_the_last_close),
		cmocka_unit_test(a_reader_resumes_no_rewrite_from_before_a_reboot),
		cmocka_unit_test(other_changes_recall_the_file),
		cmocka_unit_test(nodes_that_take_turns_stay_with_the_masters),
		cmocka_unit_test(a_cluster_needs_a_second_log),
		cmocka_unit_test(commit_files_and_deletions_wait_for_logged_closes),
		cmocka_unit_test(a_logged_overwrite_waits_for_earlier_files),
		cmocka_unit_test(a_busy_pointer_names_only_stored_checkpoints),
		cmocka_unit_test(a_file_that_stays_busy_is_uploaded),
		cmocka_unit_test(a_file_without_a_log_is_never_silently_older),
		cmocka_unit_test(a_file_can_be_rewritten_right_after_a_discard),
		cmocka_unit_test(a_discarded_log_changes_no_content),
		cmocka_unit_test(the_data_of_a_discarded_log_is_not_collected),
		cmocka_unit_test(a_restore_keeps_the_logged_data),
		cmocka_unit_test(seeds_that_have_failed),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
