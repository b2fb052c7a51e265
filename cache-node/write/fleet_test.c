/*
 * Rules 13 and 14 of docs/design/writes.md: several ranks on each of three nodes write a checkpoint beside a sick fourth node.
 */
#define NODES 4u
#include "cache-node/peer/write_health.h"
#include "cache-node/write/lost.h"
#include "cache-node/write/staging/private.h"
#include "cache-node/write/test_faults.h"
#include "common/base/fd.h"

#define SICK           (NODES - 1)
#define RANKS_PER_NODE 2u
#define WRITE_BYTES    (UINT32_C(256) << 10)
#define STAGING_BYTES  (UINT64_C(4) << 20)
#define CLOSE_MAX_NS   (10 * NS_PER_S)
#define STORED_NS      (300 * NS_PER_S)

enum sickness { FULL, HUNG, SLOW, DEAF, MUTE, REFUSED, NO_ROUTE, SICKNESSES };

struct rank {
	struct text path;
	unsigned node, writes;
	uint32_t checksum;
	int64_t close_ns;
};

static bool never(UNUSED const void *ctx)
{
	return false;
}

static void hang_on_sick_node(UNUSED int fd)
{
	while (world.on_sync && fibers.current->group == SICK + 1)
		fiber_sleep(NS_PER_S);
}

/* The seeds take the sicknesses in turn. */
static enum sickness start_fleet(uint64_t staging_bytes)
{
	static const struct volume_waiter mount = {.is_interrupted = never, .is_killed = never};
	enum sickness sickness = world.seed % SICKNESSES;

	world.spec.write.mode = WRITE_BACK;
	world.spec.write.replicas = 2;
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].staging_bytes = sickness == FULL && i == SICK ? 1 : staging_bytes;
	network_start();
	ELSEWHERE(volume_set_waiter(&mount)); /* fibers share thread-local variables */
	save(enter(0), "config", "c");
	fiber_sleep(STALL_TIMEOUT_NS);
	world.on_sync = sickness == HUNG ? hang_on_sick_node : NULL;
	network.delay_ns[SICK] = sickness == SLOW ? 5 * NS_PER_S : 0;
	for (unsigned i = 0; i < SICK; i++) {
		network.is_cut[i][SICK] = sickness == DEAF;
		network.is_cut[SICK][i] = sickness == MUTE;
	}
	world.nodes[SICK].store_error = sickness == REFUSED    ? -EACCES
					: sickness == NO_ROUTE ? -ERR_UNREACHABLE
							       : 0;
	return sickness;
}

static void heal(void)
{
	world.on_sync = NULL;
	world.nodes[SICK].store_error = 0;
	memset(&network, 0, sizeof network);
}

static void write_blocks(struct volume_file *f, struct rank *r)
{
	CLEANUP(mem_free) void *block = mem_alloc(WRITE_BYTES);

	CHECK(block);
	r->checksum = 0;
	for (unsigned i = 0; i < r->writes; i++) {
		memset(block, (int)below(256), WRITE_BYTES);
		r->checksum = crc32c(r->checksum, block, WRITE_BYTES);
		must(volume_write(f, NULL, &(uint64_t){(uint64_t)i * WRITE_BYTES}, block, WRITE_BYTES));
		fiber_sleep((int64_t)below(below(20) ? 5 * NS_PER_MS : 3 * NS_PER_S));
	}
}

static void *run_rank(void *rank)
{
	struct rank *r = rank;
	struct volume_file *f = NULL;

	must(create_file(enter(r->node), r->path.s, &f));
	write_blocks(f, r);
	int64_t began_ns = fibers.now_ns;
	must(volume_sync_closed(f));
	r->close_ns = fibers.now_ns - began_ns;
	volume_close(f, true);
	return NULL;
}

static void await_object(const char *key)
{
	for (int64_t end_ns = fibers.now_ns + STORED_NS; !object_at(key); fiber_sleep(NS_PER_S))
		require(fibers.now_ns < end_ns, "%s was not stored", key);
}

static void require_stored(const struct rank *r)
{
	const struct object *o = object_at(r->path.s);

	require(o && o->size == (uint64_t)r->writes * WRITE_BYTES &&
			crc32c(0, o->large, o->size) == r->checksum,
		"%s is not stored as it was written", r->path.s);
}

/* Writes one on the first @nodes, and waits until the store has it. Returns the longest close. */
static int64_t checkpoint(unsigned step, unsigned nodes, unsigned writes)
{
	struct rank ranks[NODES * RANKS_PER_NODE];
	struct fiber *running[LENGTH(ranks)];
	const struct text marker = text_of("%u/_SUCCESS", step);
	int64_t longest_ns = 0;

	must(make_directory(enter(0), text_of("%u", step).s));
	for (unsigned i = 0; i < nodes * RANKS_PER_NODE; i++) {
		ranks[i] =
			(struct rank){.path = text_of("%u/%u", step, i), .node = i % nodes, .writes = writes};
		running[i] = fiber_start(0, run_rank, &ranks[i]);
	}
	for (unsigned i = 0; i < nodes * RANKS_PER_NODE; i++)
		fiber_join(running[i]);
	save(enter(0), marker.s, "s");
	await_object(marker.s);
	for (unsigned i = 0; i < nodes * RANKS_PER_NODE; i++) {
		require_stored(&ranks[i]);
		longest_ns = MAX(longest_ns, ranks[i].close_ns);
	}
	return longest_ns;
}

static void require_no_leftovers(void)
{
	heal();
	fiber_sleep(STORED_NS);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	require(!poll->totals->changes && !poll->totals->staged_bytes && !poll->totals->spills,
		"the namespace has leftovers");
	for (unsigned i = 0; i < NODES; i++)
		require(!volume_local_bytes(enter(i)), "node %u keeps staged data", i);
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		require(!text_after(o->key, NS_TEMPORARY_PREFIX), "a temporary object stays");
}

/* A node that only lacks the store runs ranks too. */
static unsigned nodes_with_ranks(enum sickness sickness)
{
	return sickness == REFUSED || sickness == NO_ROUTE ? NODES : SICK;
}

static void outgrow_the_staging_areas(void)
{
	unsigned writes = 3 * STAGING_BYTES / RANKS_PER_NODE / WRITE_BYTES,
		 nodes = nodes_with_ranks(start_fleet(STAGING_BYTES));

	world.upload_ns_per_byte = below(2) ? 1000 : 10;
	(void)checkpoint(0, nodes, writes);
	require(world.stored_bytes < (uint64_t)nodes * 3 * STAGING_BYTES / 10 * 21,
		"spills have cost more than one copy");
	require_no_leftovers();
}

static bool is_reported(void)
{
	bool any = false;

	for (unsigned i = 0; i < SICK; i++)
		any |= write_health_of(world.nodes[i].peers, SICK + 1) != HEALTH_GOOD;
	return any;
}

static void write_beside_a_sick_node(void)
{
	enum sickness sickness = start_fleet(0);
	bool was_reported = sickness == FULL; /* such a node reports itself */
	unsigned step = 0;

	for (; step < 3 || (!was_reported && step < 12); step++) {
		require(checkpoint(step, nodes_with_ranks(sickness), 1) < CLOSE_MAX_NS,
			"a close has waited for the sick node");
		was_reported |= is_reported();
		fiber_sleep(5 * NS_PER_S);
	}
	require(was_reported, "nobody names the sick node");
	require_no_leftovers();
	require(!is_reported(), "a node that has recovered is still reported");
	for (unsigned i = 0; sickness != FULL && !volume_local_bytes(enter(SICK)); i++) {
		require(i < 60, "a node that has recovered gets no copies");
		save(enter(i % SICK), text_of("later-%u", i).s, "x");
	}
}

static void rewrite_a_file_that_cannot_be_uploaded_yet(void)
{
	struct rank first = {.path = {"model"}, .writes = 12}, second = first;
	struct volume_file *f = NULL;

	(void)start_fleet(STAGING_BYTES);
	heal();
	world.spec.cache.quota_bytes = STAGING_BYTES;
	world.refused_prefix = "model";
	(void)run_rank(&first);
	fiber_sleep(STALL_TIMEOUT_NS);
	must(open_path(enter(0), "model", true, &f));
	must(volume_truncate(f, NULL, 0, false));
	write_blocks(f, &second);
	volume_note_write(f, 0, 0, -EOWNERDEAD);
	require(volume_sync_closed(f) == -EIO, "a killed rewrite was kept");
	volume_close(f, true);
	world.refused_prefix = NULL;
	await_object("model");
	require_stored(&first);
	require_no_leftovers();
}

static void outgrow_the_staging_areas_without_a_name(void)
{
	struct rank r = {.writes = 3 * STAGING_BYTES / WRITE_BYTES};
	CLEANUP(mem_free) void *block = mem_alloc(WRITE_BYTES);
	bool is_deleted = world.seed % 3;
	struct volume_file *f = NULL;
	uint32_t checksum = 0, len = WRITE_BYTES;

	(void)start_fleet(STAGING_BYTES);
	heal();
	must(create_file(enter(0), is_deleted ? "scratch" : NULL, &f));
	if (is_deleted)
		must(remove_path(enter(world.seed % 3 - 1), "scratch", false));
	(void)enter(0);
	write_blocks(f, &r);
	save(enter(0), "other", "o");
	for (unsigned i = 0; i < r.writes; i++) {
		must(volume_read(f, 0, (uint64_t)i * WRITE_BYTES, block, &len));
		checksum = crc32c(checksum, block, len);
	}
	require(checksum == r.checksum, "the file does not read as it was written");
	volume_close(f, true);
	require_no_leftovers();
}

static void keep_a_log_open_beside_a_bystander(void)
{
	struct volume_file *f = NULL;

	world.spec.write.mode = WRITE_BACK;
	network_start();
	(void)volume_unref(enter(SICK));
	must(create_file(enter(0), "train.log", &f));
	fiber_sleep(STALL_TIMEOUT_NS);
	world.nodes[SICK].calls = 0;
	for (unsigned second = 0; second < 200; second++) {
		must(append(f, second % 2 ? "." : ""));
		fiber_sleep(NS_PER_S);
	}
	require(world.nodes[SICK].calls <= 40, "a bystander has sent %" PRIu64 " calls",
		world.nodes[SICK].calls);
	must(make_directory(enter(0), "last"));
	fibers.current->group = 0;
	for (unsigned i = 0; i < SICK; i++)
		fibers_kill(i + 1);
	await_object("last/");
}

/* ---- Scratch with the default number of copies ---- */

static void start_scratch(uint64_t staging_bytes)
{
	world.spec.write.mode = WRITE_SCRATCH;
	world.spec.write.default_replicas = true;
	world.spec.source_count = 0;
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].staging_bytes = staging_bytes;
	network_start();
	for (unsigned i = 0; i < NODES; i++)
		must(volume_learn_format(enter(i)));
}

static uint64_t single_bytes(void)
{
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	return poll->totals->staged_bytes - poll->totals->doubled_bytes;
}

static void lose_node(unsigned node)
{
	fibers.current->group = 0;
	fibers_kill(node + 1);
	world.nodes[node].gone_ns = fibers.now_ns;
	for (unsigned i = 0; i < NODES; i++) {
		network.is_cut[i][node] = true;
		if (i != node)
			network_tell(i, node, 1, false);
	}
}

static void lose_nodes_one_by_one(void)
{
	start_scratch(0);
	if (below(2))
		world_use_delegations();
	must(make_directory(enter(1), "d"));
	for (unsigned i = 0; i < 24; i++)
		save(enter(i < 12 ? 1 : i % NODES), text_of("d/%u", i).s, text_of("%u", i).s);
	for (unsigned node = 1; node < NODES; node++) {
		lose_node(node);
		fiber_sleep(STORED_NS);
	}
	for (unsigned i = 0; i < 24; i++)
		require_reads(0, text_of("d/%u", i).s, text_of("%u", i).s);
}

static int write_block_file(unsigned node, unsigned number, uint8_t *block)
{
	struct volume_file *f = NULL;

	memset(block, (int)number, WRITE_BYTES);
	must(create_file(enter(node), text_of("%u", number).s, &f));
	int r = volume_write(f, NULL, &(uint64_t){0}, block, WRITE_BYTES);

	r = r ? r : volume_sync_closed(f);
	volume_close(f, true);
	return r;
}

static void require_block_file(unsigned number, uint8_t *block)
{
	struct volume_file *f = NULL;
	uint32_t len = WRITE_BYTES;

	must(open_path(enter((unsigned)below(NODES)), text_of("%u", number).s, false, &f));
	must(volume_read(f, 0, 0, block, &len));
	volume_close(f, false);
	require(len == WRITE_BYTES && block[0] == number && memcmp(block, block + 1, len - 1) == 0,
		"file %u does not read as it was written", number);
}

/* Both holders of a blob often give their copies up at once. Workers are killed meanwhile, and replies are lost. */
static void fill_all_nodes(void)
{
	const unsigned capacity = NODES * STAGING_BYTES / WRITE_BYTES;
	CLEANUP(mem_free) void *block = mem_alloc(WRITE_BYTES);
	unsigned count = 0, writers = 1 + (unsigned)below(NODES);

	start_scratch(STAGING_BYTES);
	for (int r; (r = write_block_file((unsigned)below(writers), count, block)) != -ENOSPC; count++) {
		must(r);
		require(count > capacity / 8 || !single_bytes(),
			"a file has one copy although there is room");
		(void)next_client();
	}
	/* With replicas: 1 they take between a half and all of that, and about three quarters on average. */
	require(count >= capacity / 8 * 5 && single_bytes() >= (uint64_t)(count - NODES) * WRITE_BYTES,
		"second copies have left room for only %u files of %u, %u of them single", count, capacity,
		(unsigned)(single_bytes() / WRITE_BYTES));
	fiber_sleep(STORED_NS);
	for (unsigned i = 0; i < count; i++)
		require_block_file(i, block);
	for (unsigned i = capacity / 8; i < count; i++)
		must(remove_path(enter(0), text_of("%u", i).s, false));
	fiber_sleep(3 * NS_SWEEP_NS);
	require(!single_bytes(), "the second copies have not come back with the room");
}

static void write_scratch_beside_a_sick_node(void)
{
	CLEANUP(mem_free) void *block = mem_alloc(WRITE_BYTES);

	start_scratch(0);
	for (unsigned i = 1; i < NODES; i++)
		network.delay_ns[i] = i == SICK || world.seed % 2 ? 60 * NS_PER_S : 0;
	for (unsigned i = 0; i < 12; i++) {
		int64_t began_ns = fibers.now_ns;

		must(write_block_file(0, i, block));
		require(fibers.now_ns - began_ns < 2 * CLOSE_MAX_NS, "a close has waited for a second copy");
	}
	heal();
	fiber_sleep(3 * NS_SWEEP_NS);
	require(!single_bytes(), "the second copies were not made up for");
}

static int count_lost(void *count, UNUSED const char *path, UNUSED uint64_t size, UNUSED bool removed)
{
	++*(unsigned *)count;
	return 0;
}

static void start_single_copies(void)
{
	world.spec.write.mode = WRITE_SCRATCH;
	world.spec.write.replicas = 1;
	world.spec.source_count = 0;
	network_start();
}

static void remove_lost_files_of_silent_nodes(void)
{
	const unsigned survivor = NODES - 1;
	unsigned removed = 0;

	start_single_copies();
	save(enter(survivor), "here", "h");
	if (world.seed % 2) /* the last names are then only in the logs of two nodes */
		world_use_delegations();
	must(make_directory(enter(1), "d"));
	for (unsigned i = 0; i < 12; i++)
		save(enter(1), text_of("d/%u", i).s, "t");
	for (unsigned i = 0; i < survivor; i++) {
		lose_node(i);
		world.nodes[i].gone_ns = 0;
	}
	fiber_sleep(STORED_NS);
	int r = volume_each_lost(enter(survivor), LOST_REMOVE, count_lost, &removed, NULL);
	require(r == -EBUSY && !removed, "silence has deleted %u files, with result %d", removed, r);
	for (unsigned i = 0; i < survivor; i++)
		world.nodes[i].gone_ns = fibers.now_ns;
	must(volume_each_lost(enter(survivor), world.seed % 2 ? LOST_REMOVE_FORCED : LOST_REMOVE, count_lost,
			      &removed, NULL));
	require(removed, "nothing was removed");
	removed = 0;
	must(volume_each_lost(enter(survivor), LOST_LIST, count_lost, &removed, NULL));
	require(!removed, "%u lost files are left", removed);
	require_reads(survivor, "here", "h");
}

static int note_directory(void *found, const char *path, UNUSED uint64_t size, UNUSED bool removed)
{
	*(bool *)found |= strcmp(path, "d/.") == 0;
	return 0;
}

/* The masters cannot tell this from nodes that have come back without their disks. */
static void remove_a_lost_log(void)
{
	const unsigned survivor = NODES - 1;
	bool is_removed = false;

	start_single_copies();
	save(enter(survivor), "here", "h");
	save(enter(0), "lost", "l");
	world.one_lost_reply_in = UINT64_MAX; /* any pause would end the delegation */
	world_use_delegations();
	must(make_directory(enter(1), "d"));
	for (unsigned i = 0; i < 12; i++) {
		struct volume_file *f = nullptr;

		must(create_file(enter(1), text_of("d/%u", i).s, &f));
		must(append(f, "t"));
		must(volume_sync_closed(f));
		volume_close(f, true);
	}
	for (unsigned i = 0; i < survivor; i++)
		lose_node(i);
	fiber_sleep(STORED_NS);
	int r = volume_each_lost(enter(survivor), LOST_REMOVE, note_directory, &is_removed, NULL);
	require(r == -EBUSY && !is_removed, "a log that may come back was given up, with result %d", r);
	require(find(enter(survivor), "lost", &(NsInode){}) == -ENOENT, "that log keeps another file too");
	(void)!volume_each_lost(enter(survivor), LOST_REMOVE_FORCED, note_directory, &is_removed, NULL);
	require(is_removed, "the log cannot be given up");
}

/* A directory in the place of its blob gives an error at each read, as a failing disk does. */
static int spoil_blob(const char *path, UNUSED const struct stat *st, int type, struct FTW *position)
{
	if (type == FTW_F && blob_parse_name(path + position->base, &(struct blob_id){}))
		CHECK(unlink(path) == 0 && mkdir(path, 0700) == 0);
	return 0;
}

static void read_from_a_failing_disk(void)
{
	struct text read;

	start_single_copies();
	save(enter(1), "file", "f");
	fiber_sleep(STORED_NS);
	CHECK(nftw(text_of("/proc/self/fd/%d/", world.nodes[1].root_fd).s, spoil_blob, 8, 0) == 0);
	int64_t began_ns = fibers.now_ns;

	volume_set_waiter(&(struct volume_waiter){.is_interrupted = never, .is_killed = never});
	int r = read_file(enter(world.seed % 2), "file", &read);

	volume_set_waiter(nullptr);
	require(r == -EIO && fibers.now_ns - began_ns < 10 * NS_PER_S, "%s after %lld s", err_text(r),
		(fibers.now_ns - began_ns) / NS_PER_S);
}

static void a_read_fails_soon_if_no_holder_can_read(void **state)
{
	run_some_schedules(read_from_a_failing_disk, 2);
}

/* ---- a restored file that its holder cannot read ---- */

enum defect { READ_ERROR, DAMAGED_HEADER, DAMAGED_DATA, UNOPENED_DISK, DEFECTS };

static struct {
	enum defect defect;
	struct text path, aside;
} spoiled;

static int find_blob(const char *path, UNUSED const struct stat *st, int type, struct FTW *position)
{
	if (type == FTW_F && blob_parse_name(path + position->base, &(struct blob_id){}))
		spoiled.path = text_of("%s", path);
	return 0;
}

static void flip_byte(uint64_t offset)
{
	CLEANUP(fd_close) int fd = open(spoiled.path.s, O_RDWR | O_CLOEXEC);
	uint8_t byte;

	must(fd_pread_full(fd, &byte, 1, offset));
	byte ^= 1;
	must(fd_pwrite_full(fd, &byte, 1, offset));
}

static void set_defect(bool has_it)
{
	if (spoiled.defect == DAMAGED_HEADER || spoiled.defect == DAMAGED_DATA) {
		flip_byte(spoiled.defect == DAMAGED_DATA ? BLOB_DATA_OFFSET : 0);
		return;
	}
	bool uses_directory = spoiled.defect == READ_ERROR;

	volume_blobs(world.nodes[1].volume)->has_unopened_place = has_it && !uses_directory;
	if (has_it)
		CHECK(rename(spoiled.path.s, spoiled.aside.s) == 0 &&
		      (!uses_directory || mkdir(spoiled.path.s, 0700) == 0));
	else
		CHECK((!uses_directory || rmdir(spoiled.path.s) == 0) &&
		      rename(spoiled.aside.s, spoiled.path.s) == 0);
}

/* The disk recovers after an upload has given up reading, and before it asks why. */
static int64_t recover_at_the_probe(const NsRequest *q)
{
	static int64_t first_ns;

	first_ns = first_ns || q->op != NS_OP(LOCATE) ? first_ns : fibers.now_ns;
	if (q->op == NS_OP(LOCATE) && fibers.now_ns - first_ns >= NS_PER_S + (int64_t)below(NS_PER_S / 4)) {
		set_defect(false);
		world.delay_ns = nullptr;
	}
	return 0;
}

static void require_advice(void)
{
	CLEANUP(ns_reply_free) NsReply *left = ask((NsRequest){NS_REQUEST(PENDING)});

	require(left->n_changes == 1 && left->changes[0]->error == EIO &&
			strstr(left->changes[0]->message, "larder pending --discard"),
		"the file is not listed with advice: %s", left->n_changes ? left->changes[0]->message : "");
}

/* Failed uploads move on to other nodes, so both the holder and those meet the defect. */
static void restore_an_unreadable_file(void)
{
	enum {
		RECOVERS_SOON,
		RECOVERS_LATER,
		CONFLICTS,
		IS_DISCARDED,
		ENDS
	} end = world.seed / DEFECTS % ENDS;

	world.spec.write.mode = WRITE_BACK;
	network_start();
	world.refused_prefix = "file";
	save(enter(1), "file", "acknowledged");
	fibers.current->group = 0;
	fiber_sleep(10 * NS_PER_S);
	CHECK(nftw(text_of("/proc/self/fd/%d/", world.nodes[1].root_fd).s, find_blob, 8, 0) == 0);
	spoiled.defect = world.seed % DEFECTS;
	spoiled.aside = text_of("/proc/self/fd/%d/aside", world.nodes[1].root_fd);
	set_defect(true);
	struct kv *backup = copy_of_records();

	ELSEWHERE(must(namespace_restore(backup, NAMESPACE, fibers.now_ns)));
	world.kv = backup;
	elect_leader();
	world.refused_prefix = nullptr;
	world.delay_ns = end == RECOVERS_SOON ? recover_at_the_probe : nullptr;
	if (end == CONFLICTS)
		store_set("file", "theirs", nullptr, true);
	fiber_sleep(STORED_NS);
	if (end != RECOVERS_SOON)
		require_advice();
	if (end == IS_DISCARDED) {
		must(discard_pending("file", false, nullptr));
		heal_and_converge(&(struct fiber){});
		require(!count_objects(nullptr), "a discarded file is stored");
		return;
	}
	if (end != RECOVERS_SOON)
		set_defect(false);
	heal_and_converge(&(struct fiber){});
	require(count_objects("acknowledged") > 0, "the file was given up");
}

static void a_read_error_is_no_proof_of_a_loss(UNUSED void **state)
{
	run_some_schedules(restore_an_unreadable_file, 4 * DEFECTS);
}

static void *pause_the_search_and_drain(UNUSED void *unused)
{
	fiber_sleep(NS_PER_S / 2);
	fibers.frozen_until_ns[2 + 1] = fibers.now_ns + 3 * NS_SWEEP_NS;
	network.delay_ns[1] = 0;
	network.is_draining[1] = true;
	for (unsigned i = 0; i < NODES; i++)
		network_tell(i, 0, NODES, true);
	return NULL;
}

/* Node 1 has given the file away by the time that the question of node 2 arrives. */
static void remove_lost_files_during_a_drain(void)
{
	unsigned removed = 0;

	start_single_copies();
	save(enter(1), "moves", "m");
	fiber_sleep(STORED_NS);
	network.delay_ns[1] = NS_PER_S;
	struct fiber *drain = fiber_start(0, pause_the_search_and_drain, NULL);
	int r = volume_each_lost(enter(2), LOST_REMOVE, count_lost, &removed, NULL);

	fiber_join(drain);
	require(!volume_local_bytes(enter(1)), "the drain has not ended");
	require(r == -EAGAIN && !removed, "a file that has moved was taken for lost");
	require_reads(0, "moves", "m");
}

static void only_files_that_cannot_return_are_removed(void **state)
{
	run_some_schedules(remove_lost_files_of_silent_nodes, 4);
	run_some_schedules(remove_a_lost_log, 2);
	run_some_schedules(remove_lost_files_during_a_drain, 2);
}

static void scratch_survives_the_loss_of_a_node(void **state)
{
	run_some_schedules(lose_nodes_one_by_one, 6);
	run_some_schedules(write_scratch_beside_a_sick_node, 4);
}

static void second_copies_cost_no_room(void **state)
{
	run_some_schedules(fill_all_nodes, SCHEDULES / 10);
}

static void a_bystander_is_quiet_but_takes_over(void **state)
{
	run_some_schedules(keep_a_log_open_beside_a_bystander, 4);
}

static void a_checkpoint_larger_than_the_staging_areas_goes_through(void **state)
{
	run_some_schedules(outgrow_the_staging_areas_without_a_name, 6);
	run_some_schedules(outgrow_the_staging_areas, SICKNESSES * (1 + SCHEDULES / 50));
}

static void a_sick_node_holds_up_no_writer(void **state)
{
	run_some_schedules(write_beside_a_sick_node, SICKNESSES * (1 + SCHEDULES / 50));
}

static void a_full_staging_area_keeps_the_last_closed_version(void **state)
{
	run_some_schedules(rewrite_a_file_that_cannot_be_uploaded_yet, 4);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_checkpoint_larger_than_the_staging_areas_goes_through),
		cmocka_unit_test(a_sick_node_holds_up_no_writer),
		cmocka_unit_test(scratch_survives_the_loss_of_a_node),
		cmocka_unit_test(only_files_that_cannot_return_are_removed),
		cmocka_unit_test(a_read_fails_soon_if_no_holder_can_read),
		cmocka_unit_test(a_read_error_is_no_proof_of_a_loss),
		cmocka_unit_test(second_copies_cost_no_room),
		cmocka_unit_test(a_bystander_is_quiet_but_takes_over),
		cmocka_unit_test(a_full_staging_area_keeps_the_last_closed_version),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
