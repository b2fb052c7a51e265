/*
 * Rule 15 of docs/design/writes.md: counts what up to a thousand real volumes cost the masters and each other, in virtual time.
 *
 * With LARDER_NODES, the scenarios run only at that size. Each prints its counts as a line of JSON, for `make bench`.
 */
#include <sys/resource.h>

#include "cache-node/write/test_cluster.h"
#include "cache-node/write/test_deletions.h"
#include "common/namespace/openers.h"

#define FILES_PER_NODE 16u
#define CLOSED_NS      (900 * NS_PER_S) /* in which a node without a use closes its volume */
#define DAY_NS         (86400 * NS_PER_S)

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
/* Each is counted below. */
WRAP(kv_get);
WRAP(kv_next_within);
WRAP(blob_is_present);

int __wrap_kv_get(const struct kv_view *v, struct slice key, struct slice *ret)
{
	rig.records++;
	return __real_kv_get(v, key, ret);
}

int __wrap_kv_next_within(const struct kv_view *v, struct slice from, size_t prefix_len, bool after,
			  struct kv_record *ret)
{
	rig.records++;
	return __real_kv_next_within(v, from, prefix_len, after, ret);
}

bool __wrap_blob_is_present(const struct staging *s, struct blob_id id, uint32_t size, bool verify)
{
	rig.headers++;
	return __real_blob_is_present(s, id, size, verify);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* ---- a checkpoint ---- */

static struct text rank_path(unsigned rank)
{
	return text_of("step/rank-%u", rank);
}

static void *write_rank(void *number)
{
	unsigned rank = *(unsigned *)number;

	put_file(enter(rank % rig.size), rank_path(rank).s);
	return NULL;
}

static void *read_all_ranks(void *number)
{
	unsigned node = *(unsigned *)number;

	rig.readers[node] = fibers.current;
	for (unsigned rank = 0; rank < rig.size * RANKS_PER_NODE; rank++)
		require_reads(node, rank_path(rank).s, text_of("%*s", FILE_BYTES, rank_path(rank).s).s);
	return NULL;
}

/* As `rm -r` does. */
static void remove_checkpoint(void)
{
	struct volume *v = enter(0);
	NsInode dir;

	must(find(v, "step", &dir));
	for (bool more = true; more;) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;

		must(volume_list(v, dir.id, "", 0, &page));
		for (size_t i = 0; i < page->n_entries; i++)
			must(volume_remove(v, NULL, (struct volume_name){dir.id, page->entries[i]->name},
					   false));
		more = page->more;
	}
	must(remove_path(v, "step", true));
}

static void *find_no_rank(void *number)
{
	NsInode n;

	require(find(enter(*(unsigned *)number), rank_path(rig.size).s, &n) == -ENOENT,
		"a deleted file is seen");
	return NULL;
}

static void write_checkpoint(void)
{
	must(make_directory(enter(0), "step"));
	in_parallel(rig.size * RANKS_PER_NODE, write_rank);
	put_file(enter(0), "step/_SUCCESS");
	await_quiet();
}

static void write_read_and_delete_a_checkpoint(void)
{
	start_cluster(false);
	pause_for(SETTLED_NS);
	const struct counts start = counts_now();

	write_checkpoint();
	report("checkpoint-write", counts_since(start));
	require(count_objects(NULL) == rig.size * RANKS_PER_NODE + 1, "the checkpoint is not stored");
	struct counts phase = counts_now();

	in_parallel(rig.size, read_all_ranks);
	report("checkpoint-read", counts_since(phase));
	phase = counts_now();
	remove_checkpoint();
	in_parallel(rig.size, find_no_rank);
	await_quiet();
	report("checkpoint-delete", counts_since(phase));
	require(!count_objects(NULL), "the checkpoint is still stored");
	report("checkpoint", counts_since(start));
}

/* Each unlink waits for the store, and so for its survey. */
static void delete_a_checkpoint_in_write_through(void)
{
	start_cluster(false);
	world.spec.write.mode = WRITE_THROUGH;
	write_checkpoint();
	save(enter(0), "input", "text");
	for (unsigned i = 0; i < rig.size; i++) /* so that all stay readers */
		must(open_path(enter(i), "input", false, &(struct volume_file *){NULL}));
	in_parallel(rig.size, read_all_ranks);
	const struct counts start = counts_now();
	const int64_t start_ns = fibers.now_ns;

	remove_checkpoint();
	struct counts deletion = counts_since(start);
	const struct counts end = counts_now();

	/* More files take longer, and every idle reader calls the masters about once a second. Those calls are not counted. */
	pause_for(fibers.now_ns - start_ns);
	const struct counts idle = counts_since(end);

	deletion.calls -= idle.calls;
	deletion.requests -= idle.requests;
	report("write-through-delete", deletion);
	require(count_objects(NULL) == 1, "the checkpoint is still stored");
}

/* ---- a full Cache volume ---- */

#define CACHE_STAGING_BYTES (UINT64_C(1) << 20)
#define CACHED_FILE_BYTES   (2u * BLOB_DATA_OFFSET) /* on the disk */
#define EVICTING_NS         (60 * NS_PER_S)

static void *fill_own_disk(void *number)
{
	unsigned node = *(unsigned *)number;

	for (unsigned i = 0; i < CACHE_STAGING_BYTES * 5 / 8 / CACHED_FILE_BYTES; i++)
		put_file(enter(node), text_of("%u-old%u", node, i).s);
	return NULL;
}

/* Half a margin lasts for longer than the period of the rounds, which grows with the cluster. */
static void *go_on_storing(void *number)
{
	unsigned node = *(unsigned *)number;
	int64_t pause_ns = MAX(rig.size, 100u) * 4 * NS_PER_MS, end_ns = fibers.now_ns + EVICTING_NS;

	for (unsigned i = 0; fibers.now_ns < end_ns; i++) {
		fiber_sleep(pause_ns + (int64_t)below((uint64_t)pause_ns));
		put_file(enter(node), text_of("%u-new%u", node, i).s);
	}
	return NULL;
}

static struct {
	unsigned early, late;
} surveys;

/* With up to 107 readers, the period is 2^29 ns. */
static void *watch_surveys(UNUSED void *unused)
{
	for (int64_t last_ns = 0;; fiber_sleep(20 * NS_PER_MS)) {
		CLEANUP(ns_reply_free) NsReply *poll = poll_from(0);
		bool is_early = poll->totals->survey_ns % (1 << 29) < 1 << 27;

		if (poll->totals->survey_ns != last_ns)
			++*(is_early ? &surveys.early : &surveys.late);
		last_ns = poll->totals->survey_ns;
	}
	return NULL;
}

static void evict_on_every_node(void)
{
	for (unsigned i = 0; i < rig.size; i++)
		world.nodes[i].staging_bytes = CACHE_STAGING_BYTES;
	world.spec.write.mode = WRITE_CACHE;
	world.spec.source_count = 0;
	world.one_lost_reply_in = UINT64_MAX;
	world.only_counts = true;
	network_start();
	in_parallel(rig.size, fill_own_disk);
	const struct counts start = counts_now();

	(void)fiber_start(1, watch_surveys, NULL);
	in_parallel(rig.size, go_on_storing);
	report("cache-evict", counts_since(start));
	require(surveys.early > 20 && surveys.early > 5 * surveys.late,
		"%u surveys began with a period, and %u later", surveys.early, surveys.late);
	for (unsigned i = 0; i < rig.size; i++)
		require(volume_local_bytes(world.nodes[i].volume) > CACHE_STAGING_BYTES / 2,
			"node %u has evicted too many of its small files", i);
}

/* ---- deleting open files ---- */

static void *read_shared_file(void *number)
{
	require_reads(*(unsigned *)number, "shared", "text");
	return NULL;
}

/* All nodes are readers, and only node 1 opens the files that are deleted. */
static void delete_beside_other_readers(void)
{
	const unsigned files = 8; /* which are gone before the session of the silent node expires */
	NsInode shared, first, own;

	start_cluster(false);
	world.store_never_stalls = true;
	world.spec.write.mode = WRITE_THROUGH;
	save(enter(0), "shared", "text");
	must(make_directory(enter(0), "own"));
	for (unsigned i = 0; i < files; i++)
		save(enter(0), text_of("own/%u", i).s, "text");
	in_parallel(rig.size, read_shared_file);
	must(find(enter(0), "shared", &shared));
	must(find(enter(0), "own/0", &first));
	pause_for(2 * NS_PER_S);
	must(remove_path(enter(0), "own/0", false)); /* the new sessions count for all files, once */
	world.nodes[2].cut_off_until_ns = fibers.now_ns + SETTLED_NS;
	uint64_t calls = world.nodes[3].calls;
	int64_t began_ns = fibers.now_ns;

	for (unsigned i = 1; i < files; i++) {
		must(find(enter(0), text_of("own/%u", i).s, &own));
		if (openers_slot_of(own.id) == openers_slot_of(shared.id) ||
		    openers_slot_of(own.id) == openers_slot_of(first.id))
			continue; /* the silent reader may have to be asked */
		require_reads(1, text_of("own/%u", i).s, "text");
		must(remove_path(enter(0), text_of("own/%u", i).s, false));
	}
	require(fibers.now_ns - began_ns < NS_SESSION_NS, "the deletions have waited for a silent reader");
	require(world.nodes[3].calls - calls < files, "another reader has made %" PRIu64 " calls",
		world.nodes[3].calls - calls);
}

#define RACED_FILES 40u

static unsigned raced_file; /* the next to be deleted */

static struct text raced_path(unsigned file)
{
	return text_of("%u/%u", file % 4, file);
}

/* Takes a lease on one of the next files, or opens it: with a lease or without, and for longer than its deletion takes. */
static void use_a_raced_file(struct volume *v)
{
	const struct text path = raced_path(raced_file + (unsigned)below(below(2) ? 2 : 8));
	struct volume_file *f = NULL;
	struct text read = {""};
	uint32_t len = TEXT_BYTES - 1;
	NsInode n;

	if (find(v, path.s, &n) != 0 || below(3) == 0)
		return;
	fiber_sleep((int64_t)below(below(2) ? 300 * NS_PER_MS : 1));
	if (volume_open_shared(v, n.id, false, &f) != 0)
		return;
	fiber_sleep((int64_t)below(2 * NS_PER_S));
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = n.id}, &reply);

	if (!r)
		r = volume_read(f, 0, 0, (uint8_t *)read.s, &len);
	require(!r && strcmp(read.s, path.s) == 0, "the open file %s is lost: %s", path.s, err_text(r));
	volume_close(f, false);
}

/* Revokes the leases on the next files in one of several ways, and deletes one. */
static void delete_a_raced_file(struct volume *v)
{
	NsInode n;

	if (below(12) == 0)
		elect_leader();
	else if (below(12) == 0)
		must(change(v, (NsRequest){NS_REQUEST(EXPIRE)}));
	for (uint64_t i = below(4); i && find(v, raced_path(raced_file + (unsigned)below(2)).s, &n) == 0;
	     i--) {
		NsInode wanted = {NS_INIT(inode), .atime = fibers.now_ns};

		must(volume_set_attributes(v, NULL, n.id, &wanted, NS_ATTR(ATIME)));
	}
	fiber_sleep((int64_t)below(400 * NS_PER_MS));
	must(remove_path(v, raced_path(raced_file).s, false));
	raced_file++;
}

static void *open_or_delete(void *number)
{
	unsigned thread = *(unsigned *)number;

	while (raced_file < RACED_FILES) {
		if (thread)
			use_a_raced_file(enter(thread % rig.size));
		else
			delete_a_raced_file(enter(0));
		fiber_sleep((int64_t)below(thread ? NS_PER_S : 1));
	}
	return NULL;
}

static void open_files_during_their_deletion(void)
{
	start_cluster(world.seed % 3 == 0);
	world.spec.write.mode = world.seed % 3 == 1 ? WRITE_THROUGH : WRITE_BACK;
	world.one_lost_reply_in = 30;
	for (unsigned file = 0; file < RACED_FILES; file++) {
		if (file < 4)
			must(make_directory(enter(0), text_of("%u", file).s));
		save(enter(0), raced_path(file).s, raced_path(file).s);
	}
	in_parallel(rig.size + 1, open_or_delete);
	await_quiet();
}

/* The notices for node 1 take two seconds. */
static int delay_notices(struct namespace_channel *channel, bool mutation, struct slice request,
			 unsigned timeout_ms, struct namespace_reply *ret, struct err *err)
{
	int r = call_namespace(channel, mutation, request, timeout_ms, ret, err);
	NsRequest *q = larder__ns__request__unpack(NULL, request.len, request.p);
	bool is_watch = !r && q && q->op == NS_OP(WATCH) && strcmp(q->node, world.nodes[1].name) == 0;
	CLEANUP(ns_reply_free)
	NsReply *reply = is_watch ? larder__ns__reply__unpack(NULL, ret->len, ret->bytes) : NULL;

	if (reply && reply->n_items)
		fiber_sleep(2 * NS_PER_S);
	larder__ns__request__free_unpacked(q, NULL);
	return r;
}

static struct volume_file *written_log;

/* Node 0 deletes the file, node 2 closes it, and node 1 learns of that survey before its lease is revoked. */
static void *delete_close_or_open(void *number)
{
	unsigned node = *(unsigned *)number;
	struct volume *v = enter(node);
	struct volume_file *f = NULL;
	NsInode n;

	must(find(v, "dir/log", &n));
	fiber_sleep((node ? 400 : 200) * NS_PER_MS);
	if (node == 0)
		must(remove_path(v, "dir/log", false));
	if (node == 2)
		volume_close(written_log, true);
	if (node != 1)
		return NULL;
	fiber_sleep(200 * NS_PER_MS);
	volume_poll_soon(v, 0);
	fiber_sleep(500 * NS_PER_MS);
	must(volume_open_shared(v, n.id, false, &f));
	fiber_sleep(2 * NS_SESSION_NS);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = n.id}, &reply);

	require(!r, "the open file is lost: %s", err_text(r));
	volume_close(f, false);
	return NULL;
}

static void open_under_a_lease_that_is_being_revoked(void)
{
	struct volume_file *f = NULL;

	start_cluster(false);
	must(make_directory(enter(0), "dir"));
	save(enter(2), "dir/log", "text");
	await_quiet();
	must(open_path(enter(1), "dir/log", false, &f));
	must(open_path(enter(2), "dir/log", true, &written_log));
	must(append(written_log, "more"));
	pause_for(NS_SESSION_NS);
	/* As a stat() that is under way. A file that is not in the table would be opened with a request. */
	CLEANUP(file_put) struct volume_file *in_table = file_get(enter(1), file_id(f), false);

	volume_close(f, false);
	pause_for(2 * NS_SESSION_NS);
	require_reads(1, "dir/log", "textmore");
	pause_for(NS_SESSION_NS);
	world.channel.call = delay_notices;
	pause_for(2 * NS_PER_S);
	in_parallel(3, delete_close_or_open);
}

/* ---- bystanders ---- */

static void keep_a_log_open_among_bystanders(void)
{
	struct volume_file *f = NULL;

	start_cluster(false);
	world.spec.write.replicas = 1;
	for (unsigned i = 1; i < rig.size; i++)
		unmount(i);
	must(create_file(enter(0), "train.log", &f));
	pause_for(3 * SETTLED_NS);
	for (unsigned i = 1; i < rig.size; i++)
		require(!is_open(i), "node %u keeps the dataset open", i);
	const struct counts start = counts_now();
	uint64_t own_calls = world.nodes[0].calls;

	for (unsigned second = 0; second < 100; second++) {
		must(append(f, "."));
		pause_for(NS_PER_S);
	}
	struct counts c = counts_since(start);

	c.calls -= world.nodes[0].calls - own_calls;
	report("bystanders", c);
	require(!c.calls, "bystanders have called the masters");

	must(make_directory(enter(0), "last"));
	stop_node(0, false);
	for (int64_t end_ns = fibers.now_ns + 2 * SETTLED_NS; !object_at("last/"); pause_for(NS_PER_S))
		require(fibers.now_ns < end_ns, "no node has taken the upload over");
}

static void leave_work_to_sick_bystanders(void)
{
	start_cluster(false);
	for (unsigned i = 1; i < rig.size; i++)
		unmount(i);
	pause_for(3 * SETTLED_NS);
	must(make_directory(enter(0), "last"));
	stop_node(0, false);
	for (unsigned i = 1; i < rig.size; i++)
		if (i != 1 + world.seed % (rig.size - 1))
			fibers.frozen_until_ns[i + 1] = INT64_MAX / 2; /* but they count as live */
	for (int64_t end_ns = fibers.now_ns + 3 * SETTLED_NS; !object_at("last/"); pause_for(NS_PER_S))
		require(fibers.now_ns < end_ns, "the healthy node has not taken the upload over");
	pause_for(CLOSED_NS);
	require(!is_open(1 + world.seed % (rig.size - 1)), "it keeps the dataset open");
}

static void fill_the_group_of_a_closed_dataset(void)
{
	start_cluster(false);
	write_checkpoint();
	for (unsigned i = 0; i < rig.size; i++)
		unmount(i);
	pause_for(CLOSED_NS);
	uint64_t calls = world.calls, bytes = kv_bytes(kv_now(world.kv));

	pause_for(7 * NS_SWEEP_NS);
	require(world.calls == calls, "a node was woken while the group had room");
	must(namespace_set_limit(world.kv, bytes / 2));
	pause_for(SETTLED_NS);
	require(kv_bytes(kv_now(world.kv)) < bytes / 2, "the records of uploaded files stay");
	pause_for(CLOSED_NS);
	for (unsigned i = 0; i < rig.size; i++)
		require(!is_open(i), "node %u keeps the dataset open", i);
}

/* ---- changes of the membership ---- */

static void *write_scratch_files(void *number)
{
	unsigned node = *(unsigned *)number;

	for (unsigned i = 0; !rig.is_down[node] && i < FILES_PER_NODE; i++)
		put_file(enter(node), text_of("%u-%u", node, i).s);
	return NULL;
}

/* Returns the bytes of all copies. */
static uint64_t fill_scratch(void)
{
	in_parallel(rig.size, write_scratch_files);
	for (unsigned i = 1; i < rig.size; i++)
		if (!rig.is_down[i])
			unmount(i);
	pause_for(4 * SETTLED_NS);
	return staged_everywhere();
}

static void require_scratch_files(void)
{
	for (unsigned i = 0; i < rig.size * FILES_PER_NODE; i++) {
		const struct text path = text_of("%u-%u", i % rig.size, i / rig.size);

		require_reads(0, path.s, text_of("%*s", FILE_BYTES, path.s).s);
	}
}

/* What a minute costs beyond an idle one. */
static struct counts cost_of(void (*event)(unsigned node), unsigned node)
{
	struct counts start = counts_now();

	pause_for(SETTLED_NS);
	const struct counts idle = counts_since(start);

	start = counts_now();
	event(node);
	pause_for(SETTLED_NS);
	struct counts c = counts_since(start);

	c.calls -= MIN(c.calls, idle.calls);
	c.records -= MIN(c.records, idle.records);
	return c;
}

static void join_an_empty_node(void)
{
	start_cluster(true);
	stop_node(rig.size - 1, false);
	(void)fill_scratch();
	const struct counts c = cost_of(start_node, rig.size - 1);

	report("join", c);
	require(!c.headers && !c.moved_bytes && c.records < 100, "a join has made nodes look at their blobs");
}

static void crash(unsigned node)
{
	stop_node(node, false);
}

static void lose_a_node_that_returns(void)
{
	start_cluster(true);
	uint64_t bytes = fill_scratch();

	report("loss", cost_of(crash, 1));
	require(staged_everywhere() == bytes, "the lost copies were not replaced");
	start_node(1);
	pause_for(SETTLED_NS);
	require(staged_everywhere() == bytes, "surplus copies stay");
	stop_node(2, false);
	require_scratch_files();
}

static bool is_held_by(const NsBlob *record, unsigned node)
{
	for (size_t i = 0; i < record->n_holders; i++)
		if (strcmp(record->holders[i], world.nodes[node].name) == 0)
			return true;
	return false;
}

static int check_surplus_copy(void *kept, struct blob_id id, const NsBlob *record,
			      UNUSED const NsTotals *totals)
{
	bool exists = blob_exists(volume_blobs(world.nodes[1].volume), id);

	require(!is_held_by(record, 1), "a lost copy was not replaced");
	require(exists == is_held_by(record, 2), "%s",
		exists ? "a surplus copy stays" : "a copy was deleted without the word of a holder");
	*(unsigned *)kept += exists;
	return 0;
}

/* Node 1 returns with surplus copies, and cannot reach node 2, which counts as live. */
static void return_beside_a_sick_holder(void)
{
	CLEANUP(ns_reply_free) NsReply *held = NULL;
	struct blob_id ids[8 * FILES_PER_NODE];
	unsigned kept = 0;

	start_cluster(true);
	uint64_t bytes = fill_scratch();

	stop_node(1, true);
	start_node(1); /* which mounts the dataset again */
	must(volume_send(enter(1), NULL, (NsRequest){NS_REQUEST(HELD)}, &held));
	CHECK(held->n_blobs <= LENGTH(ids));
	for (size_t i = 0; i < held->n_blobs; i++)
		ids[i] = (struct blob_id){held->blobs[i]->lease, held->blobs[i]->sequence};
	(void)cost_of(crash, 1);
	start_node(1);
	network.is_cut[1][2] = true;
	network.unanswered = 0;
	pause_for(SETTLED_NS);
	must(blobs_locate(enter(1), ids, held->n_blobs, check_surplus_copy, &kept));
	require(kept > 4 && kept < held->n_blobs, "the scenario needs copies of both kinds");
	require(network.unanswered <= 2, "the sick node was asked %" PRIu64 " times", network.unanswered);
	network.is_cut[1][2] = false;
	pause_for(CLOSED_NS);
	require(staged_everywhere() == bytes, "surplus copies stay after the holder has recovered");
	stop_node(2, false);
	require_scratch_files();
}

static void pause_nodes(void)
{
	start_cluster(true);
	uint64_t bytes = fill_scratch();

	for (unsigned i = 0; i < 6; i++) {
		unsigned node = 1 + (unsigned)below(rig.size - 1);
		int64_t away_ns = (int64_t)below(below(2) ? 30 * NS_PER_S : 12 * NS_PER_S);

		set_down(node, true);
		fibers.frozen_until_ns[node + 1] = fibers.now_ns + away_ns;
		pause_for(away_ns);
		set_down(node, false);
		pause_for((int64_t)below(below(2) ? 2 * NS_PER_S : 20 * NS_PER_S));
	}
	pause_for(CLOSED_NS);
	require(staged_everywhere() == bytes, "%" PRIu64 " bytes have become %" PRIu64, bytes,
		staged_everywhere());
	stop_node(1 + (unsigned)below(rig.size - 1), false);
	require_scratch_files();
}

static void restart_nodes_in_turn(void)
{
	start_cluster(true);
	uint64_t bytes = fill_scratch();
	const struct counts start = counts_now();
	unsigned count = MIN(rig.size - 1, 4u);

	for (unsigned i = 1; i <= count; i++) {
		stop_node(i, true);
		pause_for(20 * NS_PER_S);
		start_node(i);
	}
	pause_for(NS_PER_S * 150);
	const struct counts c = counts_since(start);

	report("restarts", c);
	require(!c.moved_bytes && staged_everywhere() == bytes, "a rolling restart has moved data");
	require(c.headers <= (uint64_t)count * 4 * FILES_PER_NODE, "other nodes have looked at their blobs");
	stop_node(1, true);
	pause_for(6 * SETTLED_NS);
	require(staged_everywhere() == bytes, "the copies of a node that stays down were not replaced");
}

static void stop_a_node_for_good(void)
{
	start_cluster(true);
	uint64_t bytes = fill_scratch();

	stop_node(1, true);
	pause_for(SETTLED_NS);
	require(staged_everywhere() < bytes, "the copies were replaced before the delay was over");
	pause_for(5 * SETTLED_NS);
	require(staged_everywhere() == bytes, "the copies of a node that stays down were not replaced");
}

/* ---- a silent node, and a directory of the store ---- */

static void *remove_seen_file(UNUSED void *unused)
{
	must(remove_path(enter(0), "a/seen", false));
	return NULL;
}

static void delete_beside_a_silent_node(void)
{
	NsInode n;

	start_cluster(true);
	must(make_directory(enter(0), "a"));
	must(make_directory(enter(0), "b"));
	put_file(enter(0), "a/seen");
	for (unsigned round = 0; round < 2; round++, pause_for(NS_PER_S))
		for (unsigned i = 0; i < rig.size; i++)
			require(find(enter(i), "a/seen", &n) == 0 && (i == 1 || find(enter(i), "b", &n) == 0),
				"a lookup failed");
	int64_t began_ns = fibers.now_ns;

	world.nodes[1].cut_off_until_ns = began_ns + SETTLED_NS;
	pause_for(NS_PER_S + NS_PER_S / 4); /* its WATCH has returned */
	(void)fiber_start(1, remove_seen_file, NULL);
	pause_for(NS_PER_S / 4);
	must(make_directory(enter(2), "b/new"));
	require(fibers.now_ns - began_ns < 2 * NS_PER_S, "another directory has waited for the silent node");
	require(find(enter(2), "a/seen", &n) == -ENOENT, "the file was not deleted");
	require(lease_cache_session_end(volume_cache(enter(1))) < fibers.now_ns,
		"a node has seen the deletion while another could still see the file");
}

static void *list_stored_directory(void *number)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	must(volume_list(enter(*(unsigned *)number), NS_ROOT, "", 0, &page));
	require(page->n_entries == 1, "the listing is wrong");
	return NULL;
}

static void list_one_directory_everywhere(void)
{
	start_cluster(false);
	store_set("file", "x", NULL, true);
	for (unsigned i = 0; i < rig.size; i++)
		watch_use(enter(i));
	pause_for(NS_PER_S);
	int64_t began_ns = fibers.now_ns;

	in_parallel(rig.size, list_stored_directory);
	require(world.listings == 1 || fibers.now_ns - began_ns > NS_PER_S * 9 / 10,
		"%" PRIu64 " nodes have listed the store", world.listings);
}

/* ---- ninety days ---- */

static void count_tables(uint64_t ret[UINT8_MAX + 1])
{
	for (struct kv_record r = {.key = {"", 0}}; kv_next(kv_now(world.kv), r.key, true, &r) == 0;)
		ret[namespace_of_key(r.key) ? ((const uint8_t *)r.key.p)[9] : 0]++;
}

/* Each day a node is replaced by one with a new name, a log is written, and a checkpoint comes and goes. Nothing happens in the
 * rest of the day, so the clock skips it. */
static void live_a_day(unsigned day)
{
	unsigned node = 1 + day % 2;
	struct node *n = &world.nodes[node];

	stop_node(node, true);
	(void)snprintf(n->name, sizeof n->name, "n%u-%u", node, day % 100);
	network_tell(node, 0, rig.size, true);
	start_node(node);
	save(enter(node), "train.log", "step");
	write_checkpoint();
	in_parallel(rig.size, read_all_ranks);
	remove_checkpoint();
	await_quiet();
	fibers.now_ns += DAY_NS;
	pause_for(SETTLED_NS / 4);
}

static void run_for_ninety_days(void)
{
	uint64_t early[UINT8_MAX + 1] = {0}, late[UINT8_MAX + 1] = {0};

	start_cluster(false);
	world.only_counts = true;
	for (unsigned day = 1; day <= 90; day++) {
		live_a_day(day);
		if (day > 20 && day <= 30)
			count_tables(early);
		if (day > 80)
			count_tables(late);
	}
	/* These are sums over ten days. */
	for (unsigned table = 0; table <= UINT8_MAX; table++)
		require(late[table] <= early[table] + early[table] / 4 + 10,
			"table %c has grown from %" PRIu64 " to %" PRIu64, (int)table, early[table],
			late[table]);
}

/* ---- running them ---- */

static struct counts run_at(unsigned size, void (*scenario)(void), unsigned seeds)
{
	const char *given = getenv("LARDER_NODES");

#ifdef FIBERS_WITH_TSAN
	skip(); /* it has room for fewer threads */
#endif
#ifdef LARDER_SANITIZE
	seeds = (seeds + 3) / 4; /* it would take minutes; write-sim runs all */
#endif
	rig.size = given ? (unsigned)strtoul(given, NULL, 10) : size;
	assert_in_range(rig.size, 3, NODES);
	world.unused_nodes = NODES - rig.size;
	run_some_schedules(scenario, given ? 1 : seeds);
	return *rig.result;
}

static void a_checkpoint_costs_files_plus_nodes(void **state)
{
	const struct counts small = run_at(3, write_read_and_delete_a_checkpoint, 1);

	if (getenv("LARDER_NODES"))
		return;
	const struct counts large = run_at(30, write_read_and_delete_a_checkpoint, 1);

	assert_in_range(large.calls, 1, 20 * small.calls);
	assert_in_range(large.log_entries, 1, 20 * small.log_entries);
}

static void write_through_deletes_at_the_cost_of_files_plus_nodes(void **state)
{
	const struct counts small = run_at(3, delete_a_checkpoint_in_write_through, 1);

	if (!getenv("LARDER_NODES"))
		assert_in_range(run_at(30, delete_a_checkpoint_in_write_through, 1).calls, 1,
				15 * small.calls);
}

static void many_nodes_share_the_surveys_of_their_evictions(void **state)
{
	(void)run_at(34, evict_on_every_node, 1);
}

static void a_survey_asks_only_who_may_have_the_file_open(void **state)
{
	(void)run_at(4, delete_beside_other_readers, 8);
}

static void no_open_file_is_destroyed(void **state)
{
	(void)run_at(4, open_files_during_their_deletion, 60);
}

static void a_report_waits_for_the_notices_of_its_node(void **state)
{
	(void)run_at(3, open_under_a_lease_that_is_being_revoked, 8);
}

static void bystanders_do_nothing(void **state)
{
	(void)run_at(30, keep_a_log_open_among_bystanders, 1);
}

static void work_finds_a_healthy_node(void **state)
{
	(void)run_at(5, leave_work_to_sick_bystanders, 4);
}

static void a_closed_dataset_is_swept_when_room_is_short(void **state)
{
	(void)run_at(3, fill_the_group_of_a_closed_dataset, 2);
}

static void a_join_reads_no_blob(void **state)
{
	(void)run_at(12, join_an_empty_node, 1);
}

static void a_loss_costs_what_it_moves(void **state)
{
	(void)run_at(12, lose_a_node_that_returns, 1);
}

static void a_sick_holder_keeps_only_its_own_surplus_copies(void **state)
{
	(void)run_at(5, return_beside_a_sick_holder, 6);
}

static void pauses_leave_no_surplus_copies(void **state)
{
	(void)run_at(4, pause_nodes, 20);
}

static void a_rolling_restart_moves_nothing(void **state)
{
	(void)run_at(12, restart_nodes_in_turn, 1);
}

static void a_stopped_node_is_replaced(void **state)
{
	(void)run_at(4, stop_a_node_for_good, 2);
}

static void a_silent_node_delays_only_what_it_has_seen(void **state)
{
	(void)run_at(3, delete_beside_a_silent_node, 8);
}

static void no_node_sees_a_file_that_another_has_found_deleted(void **state)
{
	(void)run_at(4, delete_ahead_of_a_series, 8);
	(void)run_at(6, look_during_deletions, 40);
}

static void one_node_imports_a_directory(void **state)
{
	(void)run_at(12, list_one_directory_everywhere, 8);
}

static void tables_do_not_grow_with_time(void **state)
{
	(void)run_at(3, run_for_ninety_days, 1);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_checkpoint_costs_files_plus_nodes),
		cmocka_unit_test(write_through_deletes_at_the_cost_of_files_plus_nodes),
		cmocka_unit_test(many_nodes_share_the_surveys_of_their_evictions),
		cmocka_unit_test(a_survey_asks_only_who_may_have_the_file_open),
		cmocka_unit_test(no_open_file_is_destroyed),
		cmocka_unit_test(a_report_waits_for_the_notices_of_its_node),
		cmocka_unit_test(bystanders_do_nothing),
		cmocka_unit_test(work_finds_a_healthy_node),
		cmocka_unit_test(a_closed_dataset_is_swept_when_room_is_short),
		cmocka_unit_test(a_join_reads_no_blob),
		cmocka_unit_test(a_loss_costs_what_it_moves),
		cmocka_unit_test(a_sick_holder_keeps_only_its_own_surplus_copies),
		cmocka_unit_test(pauses_leave_no_surplus_copies),
		cmocka_unit_test(a_rolling_restart_moves_nothing),
		cmocka_unit_test(a_stopped_node_is_replaced),
		cmocka_unit_test(a_silent_node_delays_only_what_it_has_seen),
		cmocka_unit_test(no_node_sees_a_file_that_another_has_found_deleted),
		cmocka_unit_test(one_node_imports_a_directory),
		cmocka_unit_test(tables_do_not_grow_with_time),
	};
	struct rlimit files;

	CHECK(getrlimit(RLIMIT_NOFILE, &files) == 0);
	files.rlim_cur = files.rlim_max;
	CHECK(setrlimit(RLIMIT_NOFILE, &files) == 0);
	rig.result =
		mmap(NULL, sizeof *rig.result, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	CHECK(rig.result != MAP_FAILED);
	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
