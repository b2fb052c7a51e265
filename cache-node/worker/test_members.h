/*
 * test_members - one node's datasets, cache and peer cache among simulated members, with a synthetic store.
 *
 * The members hold nothing, and accept every offer without pulling it. The store serves files of zeros over HTTP on loopback.
 * There are no masters. A process has one such node, whose threads live as long as it does. Any failure ends the process.
 */
#ifndef CACHE_NODE_WORKER_TEST_MEMBERS_H
#define CACHE_NODE_WORKER_TEST_MEMBERS_H

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cache-node/catalog/catalog_impl.h"
#include "cache-node/datasets/internal.h"
#include "cache-node/job/job.h"
#include "cache-node/peer/internal.h"
#include "cache-node/storage/test_dir.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RIG_KEY_BYTES     48
#define RIG_CHANGED_FILES 100000u

static struct {
	struct datasets_config config;
	struct datasets *datasets;
	struct err err;
	int listener;
	uint16_t port;
	_Atomic uint64_t file_bytes;      /* of every object in the store */
	_Atomic uint64_t gets, got_bytes; /* requests for objects */
	_Atomic uint64_t gets_allowed;    /* further ones wait */
	_Atomic int64_t first_get_cpu_ns; /* of the process */
	_Atomic uint64_t offers;          /* that members have accepted */
	atomic_bool declines_offers;
} rig;

static const struct validator rig_validator = {.kind = VALIDATOR_STRONG, .len = 4, .bytes = "etag"};

static inline void must(int r, const char *what)
{
	if (r >= 0)
		return;
	(void)fprintf(stderr, "%s: %s\n", what, err_words(&rig.err, r));
	_exit(1);
}

static inline void *rig_allocate(size_t count, size_t size)
{
	void *p = mem_calloc(count, size);

	must(p ? 0 : -ENOMEM, "allocating");
	return p;
}

static inline void rig_start_thread(void *(*run)(void *), void *arg)
{
	pthread_t thread;

	must(-pthread_create(&thread, NULL, run, arg), "starting a thread");
	(void)pthread_detach(thread);
}

/* ---- the store ---- */

static inline bool rig_send(int fd, const void *bytes, size_t len)
{
	return send(fd, bytes, len, MSG_NOSIGNAL) == (ssize_t)len;
}

static inline bool rig_answer(int fd, const char *request)
{
	static const char zeros[64 << 10];
	const char *range = strcasestr(request, "range: bytes=");
	uint64_t size = rig.file_bytes, first = 0, last = size - 1;
	char head[256], *end;

	if (strncmp(request, "GET /bucket/0", 13) != 0)
		return false;
	if (range) {
		first = strtoull(range + 13, &end, 10);
		last = MIN((uint64_t)strtoull(end + 1, NULL, 10), last);
	}
	(void)atomic_compare_exchange_strong(&rig.first_get_cpu_ns, &(int64_t){0}, clock_cpu_ns());
	for (uint64_t number = rig.gets++; number >= rig.gets_allowed;)
		(void)usleep(1000);
	rig.got_bytes += last + 1 - first;
	int len = snprintf(head, sizeof head,
			   "HTTP/1.1 206 Partial Content\r\nETag: \"etag\"\r\nContent-Length: %" PRIu64
			   "\r\nContent-Range: bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64 "\r\n\r\n",
			   last + 1 - first, first, last, size);
	bool sent = rig_send(fd, head, (size_t)len);
	for (; sent && first <= last; first += sizeof zeros)
		sent = rig_send(fd, zeros, MIN(sizeof zeros, last + 1 - first));
	return sent;
}

static inline void *rig_serve(void *arg)
{
	CLEANUP(fd_close) int fd = (int)(intptr_t)arg;
	char request[4096];
	size_t len = 0;

	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	for (ssize_t n; (n = read(fd, request + len, sizeof request - 1 - len)) > 0;) {
		len += (size_t)n;
		request[len] = '\0';
		if (!strstr(request, "\r\n\r\n"))
			continue;
		if (!rig_answer(fd, request))
			break;
		len = 0;
	}
	return NULL;
}

static inline void *rig_accept(void *arg)
{
	for (int fd; (fd = accept4(rig.listener, NULL, NULL, SOCK_CLOEXEC)) >= 0;)
		rig_start_thread(rig_serve, (void *)(intptr_t)fd);
	return arg;
}

static inline void rig_start_store(void)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;

	rig.listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	bool listens = rig.listener >= 0 && bind(rig.listener, (struct sockaddr *)&at, len) == 0 &&
		       listen(rig.listener, 128) == 0 &&
		       getsockname(rig.listener, (struct sockaddr *)&at, &len) == 0;
	must(listens ? 0 : -errno, "starting the store");
	rig.port = ntohs(at.sin_port);
	rig.gets_allowed = UINT64_MAX;
	rig_start_thread(rig_accept, NULL);
}

/* ---- the members ---- */

struct rig_transport {
	struct peer_transport transport;
	struct loop *loop;
};

struct rig_answer {
	struct loop_task task;
	struct peer_call *call; /* NULL: it was cancelled */
};

static inline void rig_on_answer(struct loop_task *task)
{
	CLEANUP(mem_free) void *answer = task;
	struct peer_call *call = ((struct rig_answer *)answer)->call;

	if (!call)
		return;
	bool accepts = peer_kind_is_pull(call->request.kind) && !rig.declines_offers;

	rig.offers += accepts;
	call->done(call, accepts ? PEER_PRESENT : PEER_MISS);
}

static inline bool rig_call(struct peer_transport *t, const Larder__V1__ClusterNode *node,
			    struct peer_call *call)
{
	struct rig_answer *a = rig_allocate(1, sizeof *a);

	(void)node;
	a->call = call;
	call->connection = a;
	loop_task_init(&a->task, rig_on_answer);
	loop_post(((struct rig_transport *)t)->loop, &a->task);
	return true;
}

static inline void rig_cancel(struct peer_transport *t, struct peer_call *call)
{
	(void)t;
	((struct rig_answer *)call->connection)->call = NULL;
}

/* The cluster now has the first @count of an endless row of equal nodes. This node is the first. */
static inline void rig_set_members(uint64_t count)
{
	Larder__V1__Changes list = LARDER__V1__CHANGES__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	char address[] = "peer.invalid:7071";
	struct member {
		Larder__V1__ClusterNode node;
		char name[RIG_KEY_BYTES];
	} *members = rig_allocate(count, sizeof *members);

	info.data_address = address;
	list.nodes = rig_allocate(count, sizeof(void *));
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
	CLEANUP(peer_members_unref) struct peer_members *m = peer_members_apply(NULL, &list, "n0");
	must(m ? 0 : -ENOMEM, "listing the members");
	peers_publish_members(rig.config.peers, m);
	if (rig.datasets)
		datasets_peers_changed(rig.datasets);
	(void)mem_free(list.nodes);
	(void)mem_free(members);
}

/* ---- the node ---- */

/* Starts it in the empty directory @path, among @members. */
static inline void rig_start(const char *path, uint64_t members)
{
	struct datasets_config *c = &rig.config;
	int dir_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	must(dir_fd < 0 || mkdirat(dir_fd, "tier", 0700) ? -errno : 0, path);
	*c = (struct datasets_config){.temp_dir_fd = dir_fd, .repair_delay_ns = 3600 * NS_PER_S};
	const struct cache_tier_config tier = {
		.kind = CACHE_TIER_DISK,
		.dir_fd = openat(dir_fd, "tier", O_RDONLY | O_DIRECTORY | O_CLOEXEC),
		.bytes_max = UINT64_C(4) << 30,
		.name = "tier"};
	must(cache_new(&(struct cache_config){.tiers = &tier, .tier_count = 1, .memory_max = 64u << 20},
		       &c->cache, &rig.err),
	     "the cache");
	must(catalog_new(dir_fd, &c->catalog, &rig.err), "the catalog");
	must(peers_new(&(struct peers_config){.timeout_ns = NS_PER_S, .state_fd = dir_fd, .cache = c->cache},
		       &c->peers),
	     "the peers");
	for (struct peer_loop *l = c->peers->loops; l < c->peers->loops + c->peers->loop_count; l++) {
		struct rig_transport *t = rig_allocate(1, sizeof *t);
		*t = (struct rig_transport){{rig_call, rig_cancel}, l->loop};
		(void)mem_free(l->network);
		l->network = &t->transport;
	}
	rig_set_members(members);
	must(node_memory_create(&c->memory_fd), "the node memory");
	must(node_memory_map(c->memory_fd, &c->memory, &rig.err), "the node memory");
	must(source_loop_new("read", &c->read_loop), "a loop");
	must(source_loop_new("sync", &c->sync_loop), "a loop");
	must(datasets_new(c, &rig.datasets, &rig.err), "the datasets");
	rig_start_store();
}

/* Runs @tests in a child process that has a node, and removes its directory afterwards. Returns an exit status. */
static inline int rig_run_tests(int (*tests)(void))
{
	char *dir = test_dir_new();
	int status = 1;
	pid_t child = fork();

	if (child == 0) {
		(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
		rig_start(dir, 1);
		status = tests() != 0;
		_exit(fflush(NULL) != 0 || status);
	}
	if (child > 0)
		(void)waitpid(child, &status, 0);
	test_dir_free(dir);
	return status != 0;
}

static inline size_t rig_key(uint64_t file, char ret[RIG_KEY_BYTES])
{
	return (size_t)snprintf(ret, RIG_KEY_BYTES, "%06" PRIu64 "/%04" PRIu64, file / 10000, file % 10000);
}

/* The version after @previous, in which the first RIG_CHANGED_FILES files are overwritten; with NULL, the first version. */
static inline struct catalog_head rig_build_version(const struct dataset *spec, uint64_t files,
						    const struct catalog_head *previous)
{
	CLEANUP(manifest_free) struct manifest *before = NULL;
	CLEANUP(manifest_builder_free) struct manifest_builder *b = NULL;
	struct catalog *catalog = rig.config.catalog;
	const struct manifest_sink sink = catalog_chunk_sink(catalog);
	struct catalog_head head = {.version = previous ? previous->version + 1 : 1,
				    .config = dataset_config_hash(spec),
				    .committed_ns = clock_wall_ns()};
	struct manifest_stats stats;
	char key[RIG_KEY_BYTES], name[DATASET_FULL_MAX];
	struct manifest_entry e = {
		.type = MANIFEST_FILE, .size = rig.file_bytes, .validator = rig_validator, .path = key};

	dataset_full_name(spec, name);
	must(previous ? catalog_open(catalog, name, &previous->root, &before, &rig.err) : 0,
	     "the previous version");
	must(manifest_builder_new(&(struct manifest_builder_config){.temp_dir_fd = rig.config.temp_dir_fd,
								    .memory_max = 256u << 20,
								    .before = before},
				  &b),
	     "a builder");
	for (uint64_t i = 0; i < files; i++) {
		e.path_len = rig_key(i, key);
		e.validator.bytes[0] = previous && i < RIG_CHANGED_FILES ? 'E' : rig_validator.bytes[0];
		must(manifest_builder_add(b, &e, &rig.err), "adding a file");
	}
	must(manifest_builder_finish(b, &sink, &head.root, &stats, &rig.err), "building the manifest");
	must(catalog_hold(catalog, name, &head, &rig.err), "holding the version");
	return head;
}

static inline bool rig_never(void *ctx)
{
	(void)ctx;
	return false;
}

/* Adds default/@name, whose first version has @files of @file_bytes. The caller never gives its reference back. */
static inline struct node_dataset *rig_add_dataset(const char *name, uint64_t files, uint64_t file_bytes,
						   struct catalog_head *ret_head)
{
	struct dataset_file *parsed = NULL;
	Larder__V1__Dataset *message = NULL;
	char text[512];
	int len = snprintf(
		text, sizeof text,
		"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: %s}\nspec:\n  sources:\n"
		"    - {mountPath: /, anonymous: true, s3: {bucket: bucket, endpoint: 'http://127.0.0.1:%u', connections: 64}}\n",
		name, rig.port);

	rig.file_bytes = file_bytes;
	must(dataset_file_parse("spec", text, (size_t)len, &parsed, &rig.err), "the spec");
	*ret_head = rig_build_version(parsed->datasets[0], files, NULL);
	must(dataset_to_message(parsed->datasets[0], &message), "the spec");
	must(datasets_put(rig.datasets, message, &rig.err), "the dataset");
	dataset_full_name(parsed->datasets[0], text);
	larder__v1__dataset__free_unpacked(message, NULL);
	(void)dataset_file_free(parsed);
	struct node_dataset *d = datasets_find(rig.datasets, text);
	must(node_dataset_wait_sources(d, clock_mono_ns() + 60 * NS_PER_S, rig_never, NULL, &rig.err),
	     "the sources");
	return d;
}

/* Waits until the rebalancer has seen the current members. */
static inline void rig_await_schedule(struct node_dataset *d)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);

	while (rebalance_seen_mark(d) != ring->mark)
		(void)usleep(10000);
}

/* Makes the pass due that follows a start or a change of the members, and waits for it. */
static inline void rig_rebalance(struct node_dataset *d)
{
	rig_await_schedule(d);
	while (rebalance_hurry(d))
		(void)usleep(10000);
}

/* What a status would report of @d now. */
static inline struct usage rig_usage(struct node_dataset *d)
{
	datasets_refresh_usage(rig.datasets, 3600 * NS_PER_S);
	return usage_last(d);
}

static inline uint64_t rig_walked_headers(void)
{
	struct cache_stats stats;

	cache_stats_get(rig.config.cache, &stats);
	return stats.walked_headers;
}

/* Runs this node's part of a load of all of @d by the cluster. As job_run(). */
static inline int rig_load(struct node_dataset *d, job_progress_fn progress, void *ctx)
{
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	char namespace_[] = "default";

	spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	spec.cluster = true;
	spec.namespace_ = namespace_;
	spec.dataset = strchr(d->name, '/') + 1;
	return job_run(d, NULL, rig.config.temp_dir_fd, &spec, progress, ctx, NULL, &rig.err);
}

#endif
