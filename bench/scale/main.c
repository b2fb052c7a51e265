/*
 * larder-scale - the work of one node in a large cluster, with the node's own code among simulated members (test_members.h).
 *
 * `work` builds a manifest of FILES files, and caches OBJECTS files that the node owns. Then it measures the CPU time of counting
 * them, of a rebalancing pass, and of counting after a sync.
 * `join` caches OBJECTS files, and counts the sidecars that are read for the join of one node.
 * `index` puts OBJECTS entries into an index and an eviction policy, and measures their memory and the longest call.
 * `load` starts a cluster load of FILES files of 8 GiB while a node joins every 10 s, and measures the CPU time until
 * its first GET.
 */
#include "cache-node/cache/table/policy.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/storage/index.h"
#include "cache-node/worker/test_members.h"
#include "common/base/quantity.h"
#include "common/base/rng.h"

#define FILE_BYTES  1000u
#define SHARD_BYTES (UINT64_C(8) << 30)
#define JOIN_NS     (10 * NS_PER_S)
#define JOINS       2

/* ---- filling the cache ---- */

/* One read of the cache at a time, which the main thread answers in place of a store. */
static struct source_read_request asked;

static int note_read(const struct cache_route *route, const struct source_read_request *request, void **ret)
{
	(void)route;
	asked = *request;
	*ret = &asked;
	return 0;
}

static void ignore(void *handle)
{
	(void)handle;
}

static void on_loaded(struct cache_load *load, int status, const struct err *why)
{
	(void)why;
	must(status, "caching a file");
	(void)!write(*(const int *)load->ctx, "", 1);
}

static void cache_file(struct node_dataset *d, const struct peer_request *file, int done[2])
{
	static struct cache_remote filler = {.read = note_read, .cancel = ignore, .resume = ignore};
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct cache_load load = {.done = on_loaded, .ctx = &done[1]};
	size_t room;
	char byte;

	must(node_dataset_key_object(d, file, &filler, &o, &rig.err), "opening a file");
	cache_load_start(o, &load);
	memset(asked.sink->space(asked.ctx, &room), 'x', FILE_BYTES);
	asked.sink->filled(asked.ctx, FILE_BYTES);
	asked.sink->done(asked.ctx, 0, NULL);
	must(read(done[0], &byte, 1) == 1 ? 0 : -EIO, "waiting for a file");
}

/* Caches the first file that this node owns in each of @objects equal parts of the listing. Returns how many there were, and
 * adds those that the second version overwrites to *@changed. */
static uint64_t fill(struct node_dataset *d, const struct ring *ring, uint64_t files, uint64_t objects,
		     uint64_t *changed)
{
	char key[RIG_KEY_BYTES];
	struct peer_request file = {.key = key, .validator = rig_validator, .size = FILE_BYTES};
	uint64_t cached = 0;
	int done[2];

	must(pipe2(done, O_CLOEXEC) ? -errno : 0, "a pipe");
	for (uint64_t i = 0; i < files && cached < objects; i++) {
		(void)rig_key(i, key);
		must(node_dataset_identify(d, &file, &rig.err), "identifying a file");
		if (!ring_is_among(ring, &file.file, 0, 1))
			continue;
		cache_file(d, &file, done);
		cached++;
		*changed += i < RIG_CHANGED_FILES;
		i = MAX(i, cached * (files / objects) - 1);
	}
	return cached;
}

/* ---- measuring ---- */

static double count_seconds(struct node_dataset *d, const struct catalog_head *head, const struct ring *ring,
			    uint64_t cached)
{
	int64_t began_ns = clock_cpu_ns();
	struct usage u;

	must(usage_count(d, head, ring, false, &u), "counting");
	if (u.local != cached * FILE_BYTES || u.primary != u.local)
		must(err_set(&rig.err, -ERR_CORRUPT,
			     "%" PRIu64 " and %" PRIu64 " bytes for %" PRIu64 " files", u.local, u.primary,
			     cached),
		     "counting");
	return (double)(clock_cpu_ns() - began_ns) / 1e9;
}

static double rebalance_seconds(struct node_dataset *d)
{
	int64_t began_ns = clock_cpu_ns();

	rig_rebalance(d);
	return (double)(clock_cpu_ns() - began_ns) / 1e9;
}

static void measure_work(uint64_t files, uint64_t objects)
{
	struct catalog_head head;
	struct node_dataset *d = rig_add_dataset("data", files, FILE_BYTES, &head);
	const struct ring *ring = node_dataset_ring(d);
	uint64_t changed = 0, cached = fill(d, ring, files, objects, &changed);
	double count = count_seconds(d, &head, ring, cached), rebalance = rebalance_seconds(d);

	head = rig_build_version(node_dataset_current_spec(d, NULL), files, &head);
	(void)printf("{\"objects\": %" PRIu64
		     ", \"count\": %.6f, \"rebalance\": %.6f, \"count_after_sync\": %.6f}\n",
		     cached, count, rebalance, count_seconds(d, &head, ring, cached - changed));
}

static void measure_join(uint64_t nodes, uint64_t objects)
{
	struct catalog_head head;
	uint64_t files = MAX(4 * nodes * objects, UINT64_C(2) * SMALL_ENTRIES_MAX);
	struct node_dataset *d = rig_add_dataset("data", files, FILE_BYTES, &head);
	uint64_t cached = fill(d, node_dataset_ring(d), files, objects, &(uint64_t){0});

	rig_rebalance(d);
	(void)rig_usage(d);
	uint64_t before = rig_walked_headers();
	rig_set_members(nodes + 1);
	rig_rebalance(d);
	must(rig_usage(d).primary == (cached - rig.offers) * FILE_BYTES ? 0 : -ERR_CORRUPT,
	     "counting after the join");
	(void)printf("{\"objects\": %" PRIu64 ", \"moved\": %" PRIu64 ", \"headers\": %" PRIu64 "}\n", cached,
		     (uint64_t)rig.offers, rig_walked_headers() - before);
}

static uint64_t resident_bytes(void)
{
	char text[128] = "";
	CLEANUP(fd_close) int fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);

	must(fd < 0 || read(fd, text, sizeof text - 1) <= 0 ? -EIO : 0, "reading statm");
	return strtoull(strchrnul(text, ' '), NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* The longest call is in CPU time, by batches of 256, so that other processes do not count. */
static void measure_index(uint64_t objects)
{
	struct index index = {.count = 0};
	struct policy *policy = NULL;
	uint64_t before = resident_bytes();
	int64_t longest_ns = 0;
	struct rng rng = rng_seeded(1);

	must(policy_new(&POLICY_DEFAULT, &policy), "the policy");
	for (uint64_t i = 0; i < objects;) {
		int64_t began_ns = clock_cpu_ns();
		for (uint64_t end = MIN(i + 256, objects); i < end; i++) {
			struct index_entry e = {.bytes = FILE_BYTES};
			put_le64(e.id.bytes, rng_next(&rng));
			must(index_put(&index, &e), "the index");
			must(policy_put(policy, index_key(&e.id), e.bytes), "the policy");
		}
		longest_ns = MAX(longest_ns, clock_cpu_ns() - began_ns);
	}
	(void)printf("{\"bytes\": %.1f, \"longest_ms\": %.1f}\n",
		     (double)(resident_bytes() - before) / (double)objects, (double)longest_ns / 1e6);
}

struct churn {
	uint64_t nodes, joins;
	int64_t due_ns;
	uint64_t gets; /* until the last join */
};

/* The store answers eight requests a report, so that the load cannot fill the cache. */
static bool join_when_due(void *ctx, const Larder__V1__JobProgress *progress)
{
	struct churn *c = ctx;

	(void)progress;
	rig.gets_allowed += 8;
	if (clock_mono_ns() < c->due_ns)
		return true;
	if (c->joins == JOINS)
		return false;
	rig_set_members(c->nodes + ++c->joins);
	c->due_ns += JOIN_NS;
	c->gets = rig.gets;
	return true;
}

static void measure_load(uint64_t nodes, uint64_t files)
{
	struct catalog_head head;
	struct node_dataset *d = rig_add_dataset("data", files, SHARD_BYTES, &head);
	struct churn churn = {.nodes = nodes, .due_ns = clock_mono_ns() + JOIN_NS};
	int64_t began_ns = clock_cpu_ns();

	rig.gets_allowed = 0;
	int r = rig_load(d, join_when_due, &churn);
	must(r == -ECANCELED ? 0 : r, "loading");
	must(rig.gets > churn.gets ? 0 : -ETIMEDOUT, "waiting for a GET after the last join");
	(void)printf("{\"first_get\": %.6f, \"gets\": %" PRIu64 ", \"joins\": %" PRIu64 "}\n",
		     (double)(rig.first_get_cpu_ns - began_ns) / 1e9, (uint64_t)rig.gets, churn.joins);
}

int main(int argc, char **argv)
{
	uint64_t n[3] = {0};
	const char *command = argc > 3 && argc <= 6 ? argv[1] : "";

	for (int i = 3; i < MIN(argc, 6); i++)
		if (number_parse(argv[i], UINT32_MAX, &n[i - 3]) || !n[i - 3])
			command = "";
	bool indexes = argc == 4 && strcmp(command, "index") == 0,
	     works = argc == 6 && strcmp(command, "work") == 0;
	bool joins = argc == 5 && strcmp(command, "join") == 0,
	     loads = argc == 5 && strcmp(command, "load") == 0;
	if (!indexes && (!(works || joins || loads) || n[0] > PLACEMENT_NODES_MAX - JOINS || n[2] > n[1])) {
		(void)fputs("usage: larder-scale work EMPTY-DIRECTORY NODES FILES OBJECTS\n"
			    "       larder-scale join EMPTY-DIRECTORY NODES OBJECTS\n"
			    "       larder-scale index EMPTY-DIRECTORY OBJECTS\n"
			    "       larder-scale load EMPTY-DIRECTORY NODES FILES\n",
			    stderr);
		return 2;
	}
	if (indexes)
		measure_index(n[0]);
	else
		rig_start(argv[2], n[0]);
	if (works)
		measure_work(n[1], n[2]);
	if (joins)
		measure_join(n[0], n[1]);
	if (loads)
		measure_load(n[0], n[1]);
	_exit(fflush(stdout) != 0); /* the threads of a node live as long as its process */
}
