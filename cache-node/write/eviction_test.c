/*
 * Cache volumes on three simulated nodes, against a model: a file that opens has its own bytes, stat and open agree, the least
 * recently used files go first, and other datasets get the room that they need.
 */
#define NODES 3u

#include "cache-node/write/directories.h"
#include "cache-node/write/file/private.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "cache-node/write/size_limit.h"
#include "cache-node/write/test_faults.h"
#include "cache-node/write/test_power.h"

#define PIECE_BYTES   ((uint32_t)20000)
#define PIECES_MAX    4u
#define KEYS          120u
#define QUOTA_BYTES   (UINT64_C(2) << 20)
#define SCANNED_FILES 1024u /* by one request */
#define SETTLE_NS     (30 * NS_PER_S)
#define SLOW_NS       (3 * NS_PER_S)  /* between the pieces of a slow writer */
#define STALL_NS      (20 * NS_PER_S) /* no fault delays a writer for so long */

static struct {
	int64_t short_until_ns
		[KEYS];        /* it is being written under its name, or its writer has just been lost */
	unsigned writer[KEYS]; /* the node of that writer, plus 1 */
	int64_t troubled_ns;   /* the end of the last fault */
	bool is_down[NODES], stops;
	bool is_committing; /* the open Scratch file, in the background */
	uint64_t names, hits, stores;
	uint64_t room_waits; /* of other modes */
	struct fiber *clients[NODES], *scratch_writer;
} model;

static void start_cache(uint64_t quota_bytes, uint64_t staging_bytes)
{
	world.spec.write.mode = WRITE_CACHE;
	world.spec.source_count = 0;
	world.spec.cache.quota_bytes = quota_bytes;
	world.on_sync = power_note_sync;
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].staging_bytes = staging_bytes;
	network_start();
}

static void pause_for(int64_t ns)
{
	fibers.current->group = 0;
	fiber_sleep(ns);
}

static Larder__Ns__CacheTotals counters(void)
{
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	return poll->totals->cache ? *poll->totals->cache : (Larder__Ns__CacheTotals){0};
}

/* ---- files, whose bytes and sizes follow from their keys ---- */

static unsigned pieces_of(unsigned key)
{
	return 1 + key % PIECES_MAX;
}

static void fill(uint8_t piece[PIECE_BYTES], unsigned key, unsigned index)
{
	for (uint32_t i = 0; i < PIECE_BYTES; i++)
		piece[i] = (uint8_t)(1 + (key * 31 + index * 7 + i) % 251);
}

static struct text name_of(unsigned key)
{
	return text_of("k%u", key);
}

static int add_piece(struct volume_file *f, unsigned key, unsigned index)
{
	uint8_t piece[PIECE_BYTES];
	uint64_t offset = (uint64_t)index * PIECE_BYTES;

	fill(piece, key, index);
	int r = volume_write(f, NULL, &offset, piece, PIECE_BYTES);
	volume_note_write(f, offset, PIECE_BYTES, r);
	return r;
}

enum writer { WRITER_PLAIN, WRITER_SYNCS, WRITER_SLOW, WRITER_KILLED };

static int write_as(struct volume *v, const char *path, unsigned key, enum writer writer)
{
	struct volume_file *f = NULL;
	int r = create_file(v, path, &f);

	if (r)
		return r;
	volume_file_share(f);
	for (unsigned i = 0; !r && i < pieces_of(key) - (writer == WRITER_KILLED); i++) {
		r = add_piece(f, key, i);
		if (!r && (writer == WRITER_SYNCS || (writer == WRITER_KILLED && below(2))))
			r = volume_sync(f);
		if (writer == WRITER_SLOW)
			fiber_sleep(SLOW_NS);
	}
	if (writer == WRITER_KILLED)
		volume_note_write(f, 0, 0, -EOWNERDEAD);
	int closed = volume_sync_closed(f);
	volume_close(f, true);
	return r ? r : writer == WRITER_KILLED ? -EOWNERDEAD : closed;
}

static void store(unsigned node, unsigned key)
{
	must(write_as(enter(node), name_of(key).s, key, WRITER_PLAIN));
}

static bool exists(unsigned node, unsigned key)
{
	NsInode n;
	int r = find(enter(node), name_of(key).s, &n);

	require(!r || r == -ENOENT, "stat of k%u: %s", key, err_text(r));
	return !r;
}

static int check_content(struct volume_file *f, unsigned key, bool may_be_short)
{
	uint8_t expected[PIECE_BYTES], found[PIECE_BYTES];

	for (unsigned i = 0; i <= pieces_of(key); i++) {
		uint32_t len = PIECE_BYTES;
		int r = volume_read(f, 0, (uint64_t)i * PIECE_BYTES, found, &len);

		if (r || (!len && may_be_short))
			return r;
		fill(expected, key, i);
		require(len == (i < pieces_of(key) ? PIECE_BYTES : 0), "k%u has %u bytes in piece %u", key,
			len, i);
		require(memcmp(expected, found, len) == 0, "k%u has other bytes", key);
	}
	return 0;
}

static int open_to_read(struct volume *v, const char *path, struct volume_file **ret)
{
	NsInode n;
	int r = find(v, path, &n);

	return r ? r : volume_open_to_read(v, n.id, ret);
}

/* Whether it opens. Only a fault since then can fail a read. */
static bool load(unsigned node, unsigned key)
{
	struct volume_file *f = NULL;
	int64_t began_ns = fibers.now_ns;
	int r = below(2) ? open_to_read(enter(node), name_of(key).s, &f)
			 : open_path(enter(node), name_of(key).s, false, &f);

	if (r == -ENOENT || r == -ESTALE)
		return false;
	require(!r, "open of k%u: %s", key, err_text(r));
	r = check_content(f, key, model.short_until_ns[key] >= began_ns);
	require(!r || model.troubled_ns >= began_ns || model.short_until_ns[key] >= began_ns,
		"read of k%u: %s", key, err_text(r));
	volume_close(f, false);
	return true;
}

/* ---- faults ---- */

static void store_somehow(unsigned node, unsigned key)
{
	const enum writer writer = below(4) ? WRITER_PLAIN : (enum writer)below(4);
	bool in_place = below(2) && !model.writer[key];
	const struct text path = in_place ? name_of(key) : text_of("tmp%" PRIu64, model.names++);
	int64_t began_ns = fibers.now_ns, short_until_ns = model.short_until_ns[key];

	if (in_place) {
		model.writer[key] = node + 1;
		model.short_until_ns[key] = INT64_MAX;
	}
	int r = write_as(enter(node), path.s, key, writer);
	if (in_place) {
		model.writer[key] = 0;
		model.short_until_ns[key] = MAX(short_until_ns, fibers.now_ns);
	}
	if (!r && !in_place)
		r = rename_path(enter(node), path.s, name_of(key).s);
	int64_t took_ns = fibers.now_ns - began_ns - (writer == WRITER_SLOW ? pieces_of(key) * SLOW_NS : 0);
	require(took_ns < STALL_NS, "storing k%u on node %u has stalled for %lld s", key, node,
		took_ns / NS_PER_S);
	/* Eviction can take a temporary file before its rename only if nothing older is left. */
	require(!r || r == -EEXIST || r == -EOWNERDEAD || model.troubled_ns + SETTLE_NS >= began_ns,
		"storing k%u: %s", key, err_text(r));
	require(r != -ENOSPC, "no room for k%u", key);
	model.stores += !r;
}

static void *run_client(UNUSED void *unused)
{
	unsigned node = fibers.current->group - 1;

	while (!model.stops) {
		unsigned key = (unsigned)below(1 + below(KEYS));

		if (load(node, key))
			model.hits++;
		else
			store_somehow(node, key);
		fiber_sleep((int64_t)below(200 * NS_PER_MS));
	}
	return NULL;
}

static void lose_clients(unsigned node)
{
	for (unsigned key = 0; key < KEYS; key++)
		if (model.writer[key] == node + 1) {
			model.writer[key] = 0;
			model.short_until_ns[key] = fibers.now_ns + SETTLE_NS;
		}
	fibers_kill(node + 1);
}

/* The others learn of a loss only after a while. */
static void set_down(unsigned node, bool is_down)
{
	for (unsigned i = 0; i < NODES; i++)
		network.is_cut[i][node] = is_down;
	pause_for(is_down ? 10 * NS_PER_S : 0);
	for (unsigned i = 0; i < NODES; i++)
		if (i != node)
			network_tell(i, node, 1, !is_down);
	model.is_down[node] = is_down;
}

static void require_agreement(void)
{
	for (unsigned key = 0; key < KEYS; key++) {
		unsigned node = (unsigned)below(NODES);

		node = model.is_down[node] ? (node + 1) % NODES : node;
		bool is_listed = exists(node, key);
		require(load(node, key) == is_listed, "stat and open of k%u differ on node %u", key, node);
	}
}

static void start_clients(void)
{
	model.stops = false;
	for (unsigned i = 0; i < NODES; i++)
		model.clients[i] = model.is_down[i] ? NULL : fiber_start(i + 1, run_client, NULL);
}

static void stop_clients(void)
{
	model.stops = true;
	for (unsigned i = 0; i < NODES; i++)
		if (model.clients[i])
			fiber_join(model.clients[i]);
}

/* Returns the node if it stays down, else NODES. */
static unsigned strike(void)
{
	unsigned node = (unsigned)below(NODES), kind = (unsigned)below(4);

	model.troubled_ns = INT64_MAX - SETTLE_NS;
	if (kind == 0) {
		elect_leader();
	} else {
		lose_clients(node);
		model.clients[node] = NULL;
	}
	if (kind == 1) {
		pause_for(NS_PER_S / 4); /* a lease that is younger than the next worker counts as its own */
		node_restart(node);
	}
	if (kind == 2)
		power_cut(1u << node);
	if (kind == 3)
		set_down(node, true);
	model.troubled_ns = fibers.now_ns;
	return kind == 3 ? node : NODES;
}

static void work_through_faults(void)
{
	bool has_quota = below(2);

	world.only_counts = world.seed % 4; /* checking the tables takes most of the time */
	start_cache(has_quota ? QUOTA_BYTES : 0, has_quota ? 0 : QUOTA_BYTES / 2 + (256u << 10));
	for (unsigned round = 0; round < 4; round++) {
		start_clients();
		pause_for((int64_t)below(40 * NS_PER_S));
		unsigned down = strike();
		pause_for((int64_t)below(2) * (int64_t)below(10 * NS_PER_S));
		stop_clients();
		pause_for(SETTLE_NS + NS_PER_S);
		require_agreement();
		if (down == NODES)
			continue;
		power_cut(1u << down);
		set_down(down, false);
	}
	start_clients();
	pause_for(40 * NS_PER_S);
	stop_clients();
	pause_for(SETTLE_NS);
	require(model.hits > 50 && counters().evicted_files > 0, "%" PRIu64 " hits, and no eviction?",
		model.hits);
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});
	uint64_t on_disks = 0;
	for (unsigned i = 0; i < NODES; i++)
		on_disks += volume_local_bytes(world.nodes[i].volume);
	require(!has_quota || poll->totals->staged_bytes <= QUOTA_BYTES, "the quota is exceeded");
	require(on_disks <= poll->totals->staged_bytes * 3 / 2, "evicted data is still on the disks");
}

static void files_are_whole_or_absent_after_kills_power_cuts_and_lost_nodes(void **state)
{
	run_some_schedules(work_through_faults, SCHEDULES / 5);
}

/* ---- what stores and reads cost ---- */

struct requests {
	uint64_t lookups, locates, reports, others; /* the last two are logged */
};

static void add_requests(void *requests, const char *operation, uint64_t count)
{
	struct requests *sum = requests;
	const ProtobufCEnumValue *op =
		protobuf_c_enum_descriptor_get_value_by_name(&larder__ns__request__op__descriptor, operation);

	if (op->value == NS_OP(LOOKUP) || op->value == NS_OP(CONTENT))
		sum->lookups += count;
	else if (op->value == NS_OP(LOCATE))
		sum->locates += count;
	else if (op->value == NS_OP(EVICT) || op->value == NS_OP(HOLD) || op->value == NS_OP(RENEW))
		sum->reports += count;
	else if (ns_is_mutation(&(NsRequest){.op = (Larder__Ns__Request__Op)op->value}))
		sum->others += count;
}

static struct requests requests_since(struct requests start)
{
	struct requests now = {-start.lookups, -start.locates, -start.reports, -start.others};

	volumes_count_requests(add_requests, &now);
	return now;
}

static NsReply *list_directory(unsigned node, uint64_t dir)
{
	NsReply *page = NULL;

	must(volume_list(enter(node), dir, "", 0, &page));
	return page;
}

static int64_t time_of(unsigned node, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	must(volume_lookup(enter(node), dir, "", &found));
	return found->inode->mtime;
}

static void take_turns_in_one_directory(void)
{
	NsInode dir, n;

	world.delegates = true; /* then each call looks the directory up, as the kernel does */
	world.one_lost_reply_in = UINT64_MAX;
	start_cache(0, 0);
	must(make_directory(enter(0), "d"));
	for (unsigned node = 0; node < NODES; node++)
		store(node, node);
	pause_for(2 * NS_SESSION_NS);
	must(find(enter(0), "d", &dir));
	struct requests start = requests_since((struct requests){0});
	uint64_t flushes = power.flushes;

	for (unsigned key = 0; key < KEYS; key++) {
		struct volume *v = enter(key % NODES);
		const struct text path = text_of("d/k%u", key), temporary = text_of("d/t%u", key);

		require(find(v, path.s, &n) == -ENOENT && find(v, temporary.s, &n) == -ENOENT, "no miss");
		must(write_as(v, temporary.s, key, WRITER_PLAIN));
		must(rename_path(v, temporary.s, path.s));
	}
	struct requests cost = requests_since(start);
	require(power.flushes == flushes && !network.read_bytes, "a store has waited for a disk or a copy");
	require(cost.others == 4 * KEYS && cost.lookups < 2 * KEYS + 10,
		"the stores took %" PRIu64 " logged requests and %" PRIu64 " lookups", cost.others,
		cost.lookups);

	pause_for(NS_SESSION_NS);
	start = requests_since((struct requests){0});
	int64_t began_ns = fibers.now_ns;
	for (unsigned i = 0; i < 5 * KEYS; i++) {
		struct volume_file *f = NULL;

		must(open_path(enter((i + 1) % NODES), text_of("d/k%u", i % KEYS).s, false, &f));
		must(check_content(f, i % KEYS, false));
		volume_close(f, false);
	}
	cost = requests_since(start);
	require(!cost.others && !cost.locates && cost.lookups <= KEYS &&
			cost.reports <= 2 * NODES * (uint64_t)(1 + (fibers.now_ns - began_ns) / NS_PER_S),
		"the reads took %" PRIu64 " lookups, %" PRIu64 " reports and %" PRIu64 " other requests",
		cost.lookups, cost.reports, cost.others + cost.locates);

	struct volume_file *small = NULL;
	must(open_to_read(enter(1), "d/k0", &small));
	uint64_t read_bytes = network.read_bytes;
	must(check_content(small, 0, false));
	require(network.read_bytes == read_bytes, "the open has not brought the bytes of a small file");
	volume_close(small, false);
	require(!enter(1)->all->fetched_bytes, "they are kept after the close");

	/* Only the times of a directory can be late. */
	(void)ns_reply_free(list_directory(1, dir.id));
	int64_t before_ns = time_of(1, dir.id);
	must(write_as(enter(0), "d/last", 0, WRITER_PLAIN));
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	require(time_of(0, dir.id) > before_ns && find(enter(1), "d/absent", &n) == -ENOENT, "no change");
	pause_for(world.seed % 2 ? 30 * NS_PER_S : 0);
	require(world.seed % 2 == 0 || time_of(1, dir.id) == time_of(0, dir.id), "the time stays behind");
	page = list_directory(1, dir.id);
	require(page->n_entries == KEYS + 1, "the listing lacks a file");
}

static void stores_and_reads_in_a_shared_directory_are_cheap(void **state)
{
	run_some_schedules(take_turns_in_one_directory, 2);
}

/* ---- the order of eviction ---- */

static void close_long_after_the_last_write(void)
{
	struct volume_file *f = NULL;
	unsigned key = 1;

	start_cache(QUOTA_BYTES, 0);
	must(create_file(enter(0), "k0", &f));
	must(add_piece(f, 0, 0));
	must(volume_sync(f));
	for (; key < 20; key++)
		store(1, key);
	pause_for(2 * NS_PER_S);
	(void)enter(0);
	must(volume_sync_closed(f));
	volume_close(f, true);
	while (!counters().evicted_files)
		store(1, key++);
	require(exists(2, 0) && !exists(2, 1), "a file was evicted just after its close");
}

static void a_close_counts_as_a_use(void **state)
{
	run_some_schedules(close_long_after_the_last_write, 1);
}

static void outgrow_the_quota(void)
{
	const NsLock lock = {NS_INIT(lock), .type = NS_LOCK(EXCLUSIVE), .last = INT64_MAX, .owner = 1,
			     .handle = 1};
	struct volume_file *open = NULL, *locked = NULL;

	start_cache(QUOTA_BYTES, 0);
	for (unsigned key = 0; key < 3; key++)
		store(key, key);
	must(open_path(enter(2), "k1", false, &open));
	must(open_path(enter(1), "k2", true, &locked));
	must(volume_lock(locked, lock, &(NsLock){0}));
	uint64_t flushes = power.flushes;
	for (unsigned key = 3; key < KEYS; key++) {
		store((unsigned)below(NODES), key);
		require(load(2, 0), "a file in use was evicted");
		pause_for(NS_PER_S / 4);
	}
	require(power.flushes == flushes, "a close has waited for a disk");
	require(!exists(0, 1) && exists(0, 2), "only a locked file keeps its name");
	(void)enter(2);
	must(check_content(open, 1, false));
	uint64_t bytes = 0;
	for (unsigned key = 3; key < KEYS; key++) {
		require(exists(0, key) || !bytes, "k%u went before an older file", key);
		bytes += exists(0, key) ? pieces_of(key) * PIECE_BYTES : 0;
	}
	require(bytes > QUOTA_BYTES * 3 / 4 && bytes <= QUOTA_BYTES, "%" PRIu64 " bytes are left", bytes);
	require(counters().evicted_age_ns > 5 * NS_PER_S && counters().opens >= KEYS - 10,
		"the counters are wrong");
}

static void the_least_recently_used_files_go_first(void **state)
{
	run_some_schedules(outgrow_the_quota, 3);
}

static void fill_it_with_one_open_file(void)
{
	struct volume_file *f = NULL;
	unsigned pieces = 0;
	int r;

	start_cache(below(2) ? QUOTA_BYTES : 0, 2 * QUOTA_BYTES);
	store(0, 1);
	must(create_file(enter(0), "k0", &f));
	int64_t began_ns = fibers.now_ns;
	while ((r = add_piece(f, 0, pieces)) == 0)
		pieces++;
	require(r == -ENOSPC && pieces * PIECE_BYTES > QUOTA_BYTES * 9 / 10 &&
			fibers.now_ns - began_ns < SETTLE_NS,
		"%s after %u pieces", err_text(r), pieces);
	require(volume_sync_closed(f) == -ENOSPC, "the close has not failed");
	volume_close(f, true);
	require(!exists(1, 0) && !exists(1, 1), "a file is left");
	store(0, 0);
}

static void only_open_files_cause_enospc(void **state)
{
	run_some_schedules(fill_it_with_one_open_file, 4);
}

/* Each such file moves to the end of the order, where the next request would find it again. */
static void keep_more_files_open_than_one_request_scans(void)
{
	CLEANUP(ns_reply_free) NsReply *claim = NULL;
	bool is_claim = world.seed % 2;
	struct volume_file *f = NULL;
	int r;

	start_cache(is_claim ? 0 : QUOTA_BYTES, 0);
	world.only_counts = true;
	world.nodes[0].volumes->config.has_tenants = is_claim;
	must(make_directory(enter(0), "claim"));
	must(volume_lookup(enter(0), NS_ROOT, "claim", &claim));
	if (is_claim)
		must(size_limit_set(enter(0), claim->inode, "volume", QUOTA_BYTES, ""));
	for (unsigned i = 0; i < SCANNED_FILES + 50; i++) {
		must(create_file(enter(0), text_of("claim/open%u", i).s, &f));
		if (i < 10) /* so that the last one does not exceed the limit by itself */
			must(add_piece(f, 0, 0));
	}
	int64_t began_ns = fibers.now_ns;
	for (unsigned i = 0; (r = add_piece(f, 0, i)) == 0; i++)
		;
	require(r == -ENOSPC && fibers.now_ns - began_ns < SETTLE_NS, "%s after %lld s", err_text(r),
		(fibers.now_ns - began_ns) / NS_PER_S);
	pause_for(5 * NS_PER_S);
	require(!job_is_running(world.nodes[0].volume, JOB_EVICT), "the search goes on");
}

static void the_search_for_closed_files_ends(void **state)
{
	run_some_schedules(keep_more_files_open_than_one_request_scans, 2);
}

static void outgrow_the_metadata_limit(void)
{
	world.spec.write.metadata_limit = 40000;
	start_cache(0, 0);
	for (unsigned key = 0; key < 3 * KEYS; key++)
		store((unsigned)below(NODES), key * PIECES_MAX);
	require(!exists(0, 0) && exists(0, (3 * KEYS - 1) * PIECES_MAX),
		"the oldest file has not gone first");
}

static void the_metadata_limit_evicts_too(void **state)
{
	run_some_schedules(outgrow_the_metadata_limit, 3);
}

static void outgrow_a_claim(void)
{
	CLEANUP(ns_reply_free) NsReply *claim = NULL;

	start_cache(0, 0);
	world.nodes[0].volumes->config.has_tenants = true;
	store(0, 0);
	must(make_directory(enter(0), "claim"));
	must(volume_lookup(enter(0), NS_ROOT, "claim", &claim));
	must(size_limit_set(enter(0), claim->inode, "volume", QUOTA_BYTES, ""));
	for (unsigned key = 0; key < KEYS; key++)
		must(write_as(enter(0), text_of("claim/k%u", key).s, key, WRITER_PLAIN));
	CLEANUP(ns_reply_free)
	NsReply *usage = ask((NsRequest){NS_REQUEST(MEASURE), .inode = claim->inode->id});
	require(usage->count <= QUOTA_BYTES && usage->count > QUOTA_BYTES * 3 / 4,
		"the claim has %" PRIu64 " bytes", usage->count);
	require(find(enter(1), "claim/k0", &(NsInode){0}) == -ENOENT && exists(1, 0),
		"the wrong file has gone");
}

static void a_claim_evicts_only_its_own_files(void **state)
{
	run_some_schedules(outgrow_a_claim, 2);
}

static void make_claim(const char *path, const char *tenant)
{
	CLEANUP(ns_reply_free) NsReply *claim = NULL;

	must(make_directory(enter(0), path));
	must(volume_lookup(enter(0), NS_ROOT, path, &claim));
	must(size_limit_set(enter(0), claim->inode, path, 100 * QUOTA_BYTES, tenant));
}

static void *fill_the_second_claim(UNUSED void *unused)
{
	unsigned node = fibers.current->group - 1;

	for (unsigned i = 0; i < KEYS; i++)
		must(write_as(enter(node), text_of("second/%u-%u", node, i).s, 0, WRITER_PLAIN));
	return NULL;
}

static void outgrow_the_file_limit_of_a_tenant(void)
{
	NsAccount *a = &(NsAccount){NS_INIT(account), .tenant = ns_text("a"), .files_max = 40};
	struct volume_file *f = NULL;
	unsigned open = 0;
	int r;

	world.delegates = world.seed % 2; /* then a request names its directory, as the kernel's do */
	start_cache(0, 0);
	for (unsigned i = 0; i < NODES; i++)
		world.nodes[i].volumes->config.has_tenants = true;
	make_claim("first", "a");
	make_claim("second", "a");
	make_claim("other", "b");
	(void)ns_reply_free(ask((NsRequest){NS_REQUEST(SET_ACCOUNTS), .accounts = &a, .n_accounts = 1}));
	must(write_as(enter(0), "other/k", 0, WRITER_PLAIN));
	for (unsigned i = 0; i < a->files_max; i++)
		must(write_as(enter(0), text_of("first/k%u", i).s, 0, WRITER_PLAIN));
	for (unsigned i = 0; i < NODES; i++)
		model.clients[i] = fiber_start(i + 1, fill_the_second_claim, NULL);
	stop_clients();
	CLEANUP(ns_reply_free)
	NsReply *sums = ask((NsRequest){NS_REQUEST(POLL), .accounts = &a, .n_accounts = 1});
	require(sums->accounts[0]->files <= a->files_max && sums->accounts[0]->files > a->files_max * 3 / 4,
		"the tenant has %" PRIu64 " files", sums->accounts[0]->files);
	require(find(enter(1), "first/k39", &(NsInode){0}) == -ENOENT &&
			find(enter(1), "other/k", &(NsInode){0}) == 0,
		"the wrong files have gone");
	while ((r = create_file(enter(0), text_of("first/open%u", open).s, &f)) == 0)
		open++;
	require(r == -ENOSPC && open == a->files_max, "%s with %u open files", err_text(r), open);
}

static void the_file_limit_of_a_tenant_evicts_only_its_own_files(void **state)
{
	run_some_schedules(outgrow_the_file_limit_of_a_tenant, 4);
}

static uint64_t metadata_bytes(void)
{
	CLEANUP(ns_reply_free) NsReply *poll = ask((NsRequest){NS_REQUEST(POLL)});

	return poll->totals->metadata_bytes;
}

static void let_time_pass(void)
{
	NsInode n;

	world.spec.cache.ttl_ns = 60 * NS_PER_S;
	world.spec.write.metadata_limit = 40000;
	start_cache(0, 0);
	must(make_directory(enter(0), "top"));
	must(make_directory(enter(0), "top/idle"));
	must(volumes_make_directories(world.nodes[0].volumes, (void *)&world.nodes[0], "top/claim", NULL));
	must(make_directory(enter(0), "top/claim/mounted"));
	store(1, 0);
	store(1, 1);
	for (unsigned i = 0; i < 4; i++) {
		pause_for(25 * NS_PER_S);
		require(load(2, 0) && exists(0, 1) == (i < 2), "the wrong file has expired after %u pauses",
			i + 1);
	}
	pause_for(70 * NS_PER_S);
	require(!exists(0, 0) && counters().expired_files == 2, "an unused file has stayed");
	pause_for(3600 * NS_PER_S + 2 * NS_SWEEP_NS);
	require(find(enter(0), "top/idle", &n) == 0, "a directory that a pod may have mounted is gone");
	for (unsigned i = 0; metadata_bytes() < world.spec.write.metadata_limit / 5 * 4; i++)
		must(make_directory(enter(0), text_of("top/%u", i).s));
	pause_for(2 * NS_SWEEP_NS);
	require(find(enter(0), "top/idle", &n) == -ENOENT, "an idle directory has kept its room");
	must(find(enter(0), "top/claim/mounted", &n));
}

static void unused_files_and_directories_expire(void **state)
{
	run_some_schedules(let_time_pass, 2);
}

static void open_a_file_that_is_being_written(void)
{
	struct volume_file *f = nullptr, *own = nullptr;

	start_cache(0, 0);
	must(create_file(enter(0), name_of(1).s, &f));
	volume_file_share(f);
	must(add_piece(f, 1, 0));
	pause_for(world.seed % 2 ? 0 : 10 * NS_PER_S); /* by then the masters have that piece */
	require(open_to_read(enter(1), name_of(1).s, &own) == -ENOENT, "another node reads half a file");
	must(open_to_read(enter(0), name_of(1).s, &own));
	volume_close(own, false);
	must(add_piece(f, 1, 1));
	must(volume_sync_closed(f));
	volume_close(f, true);
	require(load(1, 1), "the closed file is missing");
}

static void only_its_own_node_opens_an_unfinished_file(void **state)
{
	run_some_schedules(open_a_file_that_is_being_written, 4);
}

/* ---- nodes, backups and other datasets ---- */

static void restart_in_order(void)
{
	start_cache(0, 0);
	store(1, 0);
	store(1, 1);
	for (unsigned stop = 0; stop < 2; stop++) {
		pause_for(NS_PER_S);
		world.nodes[1].stopped_ns = fibers.now_ns;
		lose_clients(1);
		set_down(1, true);
		pause_for(100 * NS_PER_S);
		require(exists(0, 0), "a restart has cost a file");
		if (stop)
			break;
		require(!load(2, 1) && !exists(0, 1), "an open does not miss while the holder restarts");
		node_restart(1);
		set_down(1, false);
		require(load(2, 0), "the file has not survived the restart");
	}
	pause_for(220 * NS_PER_S);
	require(!exists(0, 0), "the file has outlasted the repair delay");
}

static void an_orderly_restart_gets_the_repair_delay(void **state)
{
	run_some_schedules(restart_in_order, 2);
}

static void restore_a_backup(void)
{
	struct volume_file *f = NULL;

	start_cache(QUOTA_BYTES, 0);
	for (unsigned key = 0; key < 20; key++)
		store(key % NODES, key);
	must(create_file(enter(1), "k119", &f));
	must(add_piece(f, 119, 0));
	must(volume_sync(f));
	pause_for(NS_PER_S);
	struct kv *backup = copy_of_records();
	for (unsigned key = 20; key < 50; key++)
		store(key % NODES, key);
	pause_for(SETTLE_NS);
	world.kv = backup;
	world.only_counts = true;
	must(namespace_restore(world.kv, NAMESPACE, fibers.now_ns));
	elect_leader();
	for (unsigned i = 0; i < NODES; i++)
		node_restart(i);
	pause_for(SETTLE_NS);
	require_agreement();
	require(!exists(0, 0) && exists(0, 19) && !exists(0, 119), "the wrong files are left");
	require(!volumes_may_have_orphans(world.nodes[0].volumes), "evictable data was kept as an orphan");
	fail_on_defect(NAMESPACE, namespace_check(kv_now(world.kv), NAMESPACE));
}

static void a_restore_leaves_only_whole_files(void **state)
{
	run_some_schedules(restore_a_backup, 3);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
/* Each is observed below. */
WRAP(room_wait_next);
WRAP(file_commit);

int __wrap_room_wait_next(struct room_wait *w)
{
	model.room_waits += !volume_evicts(w->wait.volume);
	return __real_room_wait_next(w);
}

int __wrap_file_commit(struct volume_file *f, NsRequest *progress)
{
	bool is_periodic = fibers.current != model.scratch_writer && !volume_file_is_evictable(f);

	model.is_committing |= is_periodic;
	int r = __real_file_commit(f, progress);

	model.is_committing &= !is_periodic;
	return r;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void share_a_disk_with_scratch(void)
{
	const uint64_t staging_bytes = 4 * QUOTA_BYTES;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume *scratch = NULL;
	struct volume_file *f = NULL;
	unsigned key = KEYS;

	start_cache(0, staging_bytes);
	while (!counters().evicted_files)
		store(0, key++);
	world.neighbor_spec = world.spec;
	world.neighbor_spec.write.mode = WRITE_SCRATCH;
	world.neighbor_spec.write.namespace_id = NAMESPACE + 1;
	world.neighbor_channel = (struct namespace_channel){NAMESPACE + 1, call_namespace};
	world.only_counts = true;
	must(volumes_get(world.nodes[0].volumes, (void *)&world.nodes[0].neighbor, &scratch, NULL));
	must(create_file(scratch, "k0", &f));
	bool is_paced = world.seed % 2;
	model.scratch_writer = fibers.current;
	for (unsigned i = 0; (uint64_t)i * PIECE_BYTES < staging_bytes * 9 / 10; i++) {
		int64_t began_ns = fibers.now_ns;
		bool meets_commit = model.is_committing; /* which delays a write also on an empty disk */

		must(add_piece(f, 0, i));
		require(!is_paced || (!model.room_waits &&
				      (meets_commit || fibers.now_ns - began_ns < NS_PER_MS / 4)),
			"piece %u has waited for %lld us, and %" PRIu64 " times for room", i,
			(fibers.now_ns - began_ns) / 1000LL, model.room_waits);
		if (is_paced)
			fiber_sleep(50 * NS_PER_MS);
		if (is_paced && (uint64_t)i * PIECE_BYTES < staging_bytes / 2)
			store(0, key++);
	}
	int r = write_as(enter(0), "more", 0, WRITER_PLAIN);
	/* A commit on a nearly full node passes its blob on to other nodes, which can leave room outside the reserve. */
	require(r == -ENOSPC || (!r && volume_local_bytes(scratch) < staging_bytes * 3 / 4),
		"a Cache writer gets %s beside %" PRIu64 " bytes of Scratch", err_text(r),
		volume_local_bytes(scratch));
	must(volume_sync_closed(f));
	volume_close(f, true);

	/* Whatever a node asks for, the masters evict only files that were created as evictable. */
	NsEviction all = {NS_INIT(eviction), .has_staged_max = true, .ttl_ns = 1};
	must(volume_send(scratch, NULL, (NsRequest){NS_REQUEST(EVICT), .evictable = true, .eviction = &all},
			 &reply));
	require(!reply->count && reply->totals->files == 1, "a Scratch file was evicted");
}

static void other_modes_get_the_room(void **state)
{
	run_some_schedules(share_a_disk_with_scratch, 4);
}

/* A node that has missed the deletion or move of a Dataset gives its open volume the spec of the next one of that name. */
static void reuse_the_name_for_a_cache(void)
{
	NsInode n;

	world.spec.write.mode = WRITE_SCRATCH;
	world.spec.source_count = 0;
	world.on_sync = power_note_sync;
	network_start();
	store(0, 0);
	world.spec.write.mode = WRITE_CACHE;
	world.spec.cache.ttl_ns = NS_PER_S;
	uint64_t flushes = power.flushes;
	store(0, 1);
	must(find(enter(0), "k1", &n));
	require(!n.evictable && power.flushes > flushes, "a Scratch file was written as in a Cache volume");
	pause_for(SETTLE_NS);
	require(load(1, 0) && load(1, 1), "a Scratch file has expired");
}

static void an_open_volume_never_becomes_a_cache(void **state)
{
	run_some_schedules(reuse_the_name_for_a_cache, 1);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(files_are_whole_or_absent_after_kills_power_cuts_and_lost_nodes),
		cmocka_unit_test(stores_and_reads_in_a_shared_directory_are_cheap),
		cmocka_unit_test(a_close_counts_as_a_use),
		cmocka_unit_test(the_least_recently_used_files_go_first),
		cmocka_unit_test(only_open_files_cause_enospc),
		cmocka_unit_test(the_search_for_closed_files_ends),
		cmocka_unit_test(the_metadata_limit_evicts_too),
		cmocka_unit_test(a_claim_evicts_only_its_own_files),
		cmocka_unit_test(the_file_limit_of_a_tenant_evicts_only_its_own_files),
		cmocka_unit_test(unused_files_and_directories_expire),
		cmocka_unit_test(only_its_own_node_opens_an_unfinished_file),
		cmocka_unit_test(an_orderly_restart_gets_the_repair_delay),
		cmocka_unit_test(a_restore_leaves_only_whole_files),
		cmocka_unit_test(other_modes_get_the_room),
		cmocka_unit_test(an_open_volume_never_becomes_a_cache),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
