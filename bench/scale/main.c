/*
 * larder-scale - the background work of one node in a large cluster, with the node's own code in one process.
 *
 * It builds a manifest of FILES files, gives the node a membership of NODES nodes, and caches OBJECTS files that the node owns.
 * Then it measures the CPU time of counting them, of a rebalancing pass, and of counting after a sync.
 * It has no masters and opens no connection.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/catalog/catalog_impl.h"
#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/writable.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define NAME          "default/data"
#define FILE_BYTES    1000u
#define KEY_BYTES     48
#define CHANGED_FILES 100000u

static const char document[] =
	"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: data}\nspec:\n  sources:\n"
	"    - {mountPath: /, anonymous: true, s3: {bucket: bucket, endpoint: 'http://store.invalid'}}\n";
static const struct validator validator = {.kind = VALIDATOR_STRONG, .len = 4, .bytes = "etag"};

static struct err err;

static void must(int r, const char *what)
{
	if (r >= 0)
		return;
	(void)fprintf(stderr, "larder-scale: %s: %s\n", what, err_words(&err, r));
	_exit(1);
}

static void *allocate(size_t count, size_t size)
{
	void *p = mem_calloc(count, size);

	must(p ? 0 : -ENOMEM, "allocating");
	return p;
}

static size_t key_of(uint64_t file, char ret[KEY_BYTES])
{
	return (size_t)snprintf(ret, KEY_BYTES, "%06" PRIu64 "/%04" PRIu64, file / 10000, file % 10000);
}

/* The version after @previous, in which the first CHANGED_FILES files are overwritten; with NULL, the first version. */
static struct catalog_head build_version(struct catalog *catalog, int dir_fd, const struct dataset *spec,
					 uint64_t files, const struct catalog_head *previous)
{
	CLEANUP(manifest_free) struct manifest *before = NULL;
	CLEANUP(manifest_builder_free) struct manifest_builder *b = NULL;
	const struct manifest_sink sink = catalog_chunk_sink(catalog);
	struct catalog_head head = {.version = previous ? previous->version + 1 : 1,
				    .config = dataset_config_hash(spec),
				    .committed_ns = clock_wall_ns()};
	struct manifest_stats stats;
	char key[KEY_BYTES];
	struct manifest_entry e = {
		.type = MANIFEST_FILE, .size = FILE_BYTES, .validator = validator, .path = key};

	must(previous ? catalog_open(catalog, NAME, &previous->root, &before, &err) : 0,
	     "the previous version");
	must(manifest_builder_new(&(struct manifest_builder_config){.temp_dir_fd = dir_fd,
								    .memory_max = 256u << 20,
								    .before = before},
				  &b),
	     "a builder");
	for (uint64_t i = 0; i < files; i++) {
		e.path_len = key_of(i, key);
		e.validator.bytes[0] = previous && i < CHANGED_FILES ? 'E' : validator.bytes[0];
		must(manifest_builder_add(b, &e, &err), "adding a file");
	}
	must(manifest_builder_finish(b, &sink, &head.root, &stats, &err), "building the manifest");
	must(catalog_hold(catalog, NAME, &head, &err), "holding the version");
	return head;
}

/* As a node saves its membership (docs/formats/peer.md). The first one is this node. */
static void save_members(int dir_fd, uint64_t count)
{
	Larder__V1__Changes list = LARDER__V1__CHANGES__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	char address[] = "peer.invalid:7071";
	struct member {
		Larder__V1__ClusterNode node;
		char name[KEY_BYTES];
	} *members = allocate(count, sizeof *members);

	info.data_address = address;
	list.nodes = allocate(count, sizeof(void *));
	for (struct member *m = members; m < members + count; m++) {
		larder__v1__cluster_node__init(&m->node);
		(void)snprintf(m->name, sizeof m->name, "n%zu", list.n_nodes);
		m->node.name = m->name;
		m->node.id = list.n_nodes + 1;
		m->node.live = true;
		m->node.capacity_bytes = UINT64_C(1) << 40;
		m->node.info = &info;
		list.nodes[list.n_nodes++] = &m->node;
	}
	CLEANUP(mem_free) void *bytes = allocate(larder__v1__changes__get_packed_size(&list), 1);
	must(fd_write_file(dir_fd, "peers", bytes, larder__v1__changes__pack(&list, bytes), 0600),
	     "saving the members");
	(void)mem_free(list.nodes);
	(void)mem_free(members);
}

static struct datasets_config start_parts(int dir_fd)
{
	struct datasets_config c = {.temp_dir_fd = dir_fd, .repair_delay_ns = 3600 * NS_PER_S};
	int memory_fd = -1;

	must(mkdirat(dir_fd, "tier", 0700) ? -errno : 0, "the tier");
	const struct cache_tier_config tier = {
		.kind = CACHE_TIER_DISK,
		.dir_fd = openat(dir_fd, "tier", O_RDONLY | O_DIRECTORY | O_CLOEXEC),
		.bytes_max = UINT64_C(4) << 30,
		.name = "tier"};
	must(cache_new(&(struct cache_config){.tiers = &tier, .tier_count = 1, .memory_max = 64u << 20},
		       &c.cache, &err),
	     "the cache");
	must(catalog_new(dir_fd, &c.catalog, &err), "the catalog");
	must(peers_new(&(struct peers_config){.timeout_ns = NS_PER_S, .state_fd = dir_fd, .cache = c.cache},
		       &c.peers),
	     "the peers");
	must(node_memory_create(&memory_fd), "the node memory");
	must(node_memory_map(memory_fd, &c.memory, &err), "the node memory");
	must(source_loop_new("read", &c.read_loop), "a loop");
	must(source_loop_new("sync", &c.sync_loop), "a loop");
	return c;
}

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

	must(node_dataset_key_object(d, file, &filler, &o, &err), "opening a file");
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
	char key[KEY_BYTES];
	struct peer_request file = {.key = key, .validator = validator, .size = FILE_BYTES};
	uint64_t cached = 0;
	int done[2];

	must(pipe2(done, O_CLOEXEC) ? -errno : 0, "a pipe");
	for (uint64_t i = 0; i < files && cached < objects; i++) {
		(void)key_of(i, key);
		must(node_dataset_identify(d, &file, &err), "identifying a file");
		if (!ring_is_among(ring, &file.file, 0, 1))
			continue;
		cache_file(d, &file, done);
		cached++;
		*changed += i < CHANGED_FILES;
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
		must(err_set(&err, -ERR_CORRUPT, "%" PRIu64 " and %" PRIu64 " bytes for %" PRIu64 " files",
			     u.local, u.primary, cached),
		     "counting");
	return (double)(clock_cpu_ns() - began_ns) / 1e9;
}

/* Makes the pass due that follows a change of the membership. */
static double rebalance_seconds(struct node_dataset *d)
{
	while (!__atomic_load_n(&d->rebalance.due_ns, __ATOMIC_ACQUIRE))
		(void)usleep(100000);
	int64_t began_ns = clock_cpu_ns();
	__atomic_store_n(&d->rebalance.due_ns, 1, __ATOMIC_RELEASE);
	while (__atomic_load_n(&d->rebalance.due_ns, __ATOMIC_ACQUIRE) == 1)
		(void)usleep(100000);
	must(d->rebalance.offered_all ? 0 : -EIO, "the rebalancing pass");
	return (double)(clock_cpu_ns() - began_ns) / 1e9;
}

int main(int argc, char **argv)
{
	uint64_t nodes = 0, files = 0, objects = 0;
	struct dataset_file *parsed = NULL;
	Larder__V1__Dataset *message = NULL;
	struct datasets *all = NULL;

	if (argc != 5 || number_parse(argv[2], PLACEMENT_NODES_MAX, &nodes) ||
	    number_parse(argv[3], UINT32_MAX, &files) || number_parse(argv[4], files, &objects) || !nodes ||
	    !objects) {
		(void)fputs("usage: larder-scale EMPTY-DIRECTORY NODES FILES OBJECTS\n", stderr);
		return 2;
	}
	int dir_fd = open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	must(dir_fd < 0 ? -errno : 0, argv[1]);
	save_members(dir_fd, nodes);
	const struct datasets_config config = start_parts(dir_fd);
	must(dataset_file_parse("spec", document, sizeof document - 1, &parsed, &err), "the spec");
	struct catalog_head head = build_version(config.catalog, dir_fd, parsed->datasets[0], files, NULL);
	must(dataset_to_message(parsed->datasets[0], &message), "the spec");
	must(datasets_new(&config, &all, &err), "the datasets");
	must(datasets_put(all, message, &err), "the dataset");

	struct node_dataset *d = datasets_find(all, NAME);
	const struct ring *ring = node_dataset_ring(d);
	uint64_t changed = 0, cached = fill(d, ring, files, objects, &changed);
	double count = count_seconds(d, &head, ring, cached), rebalance = rebalance_seconds(d);
	head = build_version(config.catalog, dir_fd, parsed->datasets[0], files, &head);
	(void)printf("{\"objects\": %" PRIu64
		     ", \"count\": %.6f, \"rebalance\": %.6f, \"count_after_sync\": %.6f}\n",
		     cached, count, rebalance, count_seconds(d, &head, ring, cached - changed));
	_exit(fflush(stdout) != 0); /* the threads of a node live as long as its process */
}
