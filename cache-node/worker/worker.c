/*
 * The order of starting is that of need: what mounts wait for comes before what people ask for, so that a worker that
 * takes over answers reads within milliseconds.
 */
#include "cache-node/worker/worker.h"

#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/cache/cache.h"
#include "cache-node/catalog/catalog.h"
#include "cache-node/cluster/kube_node.h"
#include "cache-node/cluster/member.h"
#include "cache-node/datasets/datasets.h"
#include "cache-node/gateway/gateway.h"
#include "cache-node/job/jobs.h"
#include "cache-node/peer/peers.h"
#include "cache-node/supervisor/control.h"
#include "cache-node/supervisor/node_memory.h"
#include "cache-node/tree/tree.h"
#include "cache-node/worker/console.h"
#include "cache-node/worker/metrics.h"
#include "cache-node/worker/mounts.h"
#include "cache-node/worker/service.h"
#include "cache-node/worker/sizing.h"
#include "cache-node/worker/staging_places.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/task.h"
#include "common/rpc/rpc.h"
#include "common/trace/exporter.h"
#include "common/trace/trace.h"
#include "common/base/cpus.h"

#define GRACE_NS \
	(300 * NS_PER_MS) /* an idle client closes its connection late; calls that matter are short */

#define TRIM_S           30             /* between returning freed memory to the kernel */
#define NOTIFICATIONS_NS (8 * NS_PER_S) /* within the time that the supervisor allows for stopping */
#define LEAVE_NS         (3 * NS_PER_S) /* for two commits on a busy disk, by masters that may be gone */

struct worker {
	const struct worker_start *start;
	struct control control;
	struct node_memory *memory;
	struct mounter_client *mounter;
	int state_fd;
	struct catalog *catalog;
	struct source_loop *read_loop, *sync_loop;
	struct cache *cache;
	struct peers *peers;
	struct mounts *mounts;
	struct datasets *datasets;
	struct volumes *volumes;
	struct stranded_disk stranded;
	struct jobs *jobs;
	struct member *_Atomic member;
	struct service *service;
	struct status_sources parts;
	struct metrics_config figures;
	struct monitor *monitor;
	struct console console;
};

static void on_sealed(void *ctx, const struct hash256 *id)
{
	struct worker *w = ctx;

	if (w->mounts)
		mounts_sealed(w->mounts, id);
}

static void on_spoiled(void *ctx, const struct hash256 *id)
{
	struct worker *w = ctx;

	if (w->mounts)
		mounts_spoiled(w->mounts, id);
}

static void on_wanted(void *ctx, const struct hash256 *id)
{
	struct worker *w = ctx;

	if (w->mounts)
		mounts_wanted(w->mounts, id);
}

static void on_moved(void *ctx, struct node_dataset *d)
{
	struct worker *w = ctx;
	struct member *member = w->member;

	(void)mounts_follow(w->mounts, d, NULL);
	if (member)
		member_has_news(member);
}

static void on_preload(void *ctx, struct node_dataset *d)
{
	const struct worker *w = ctx;

	jobs_preload(w->jobs, d);
}

static int on_schedule(void *ctx, const Larder__V1__JobSpec *spec, struct err *err)
{
	const struct worker *w = ctx;

	return jobs_start(w->jobs, spec, err);
}

static void on_leaving(void *ctx, const char *dataset)
{
	const struct worker *w = ctx;

	if (w->jobs)
		jobs_leaving(w->jobs, dataset);
}

static int open_state(struct worker *w, struct err *err)
{
	const char *path = w->start->config->state;

	w->state_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (w->state_fd < 0)
		return err_set(err, -errno, "state directory %s: %s", path, err_text(errno));
	return catalog_new(w->state_fd, &w->catalog, err);
}

static int open_cache(struct worker *w, struct err *err)
{
	const struct node_config *c = w->start->config;
	CLEANUP(mem_free) void *memory = mem_calloc(w->start->tier_count, sizeof(struct cache_tier_config));
	struct cache_tier_config *tiers = memory;

	if (!tiers)
		return err_set(err, -ENOMEM, "out of memory");
	for (size_t i = 0; i < w->start->tier_count; i++)
		tiers[i] =
			i < c->disk_count
				? (struct cache_tier_config){.kind = CACHE_TIER_DISK,
							     .dir_fd = w->start->tier_fds[i],
							     .bytes_max = node_config_disk_bytes(
								     c, i, w->start->tier_fds[i]),
							     .name = c->disks[i].path,
							     .keep_free_percent = c->cache.keep_free_percent,
							     .keep_free_max = c->cache.keep_free_max}
				: (struct cache_tier_config){.kind = CACHE_TIER_DRAM,
							     .dir_fd = w->start->tier_fds[i],
							     .bytes_max = c->dram_bytes,
							     .name = "dram"};
	struct cache_config config = {.tiers = tiers,
				      .tier_count = w->start->tier_count,
				      .memory_max = c->memory_bytes,
				      .objects_max = cache_objects_for_memory(node_config_usable_memory(c)),
				      .sealed = on_sealed,
				      .spoiled = on_spoiled,
				      .wanted = on_wanted,
				      .without_uring = (c->without & WITHOUT_IO_URING) != 0,
				      .scrub_ns = (int64_t)c->scrub_days * 24 * 3600 * NS_PER_S,
				      .ctx = w};
	return cache_new(&config, &w->cache, err);
}

static uint32_t features_of(const struct node_config *c)
{
	return (c->without & WITHOUT_PASSTHROUGH ? 0u : SHM_PASSTHROUGH) |
	       (c->without & WITHOUT_READDIRPLUS ? 0u : SHM_READDIRPLUS) |
	       (c->without & WITHOUT_RESEND ? 0u : SHM_RESEND) |
	       (c->without & WITHOUT_NOTIFY_STORE ? 0u : SHM_STORE) |
	       (c->without & WITHOUT_NO_OPEN ? 0u : SHM_NO_OPEN) |
	       (c->without & WITHOUT_DIRECT_MMAP ? SHM_WITHOUT_DIRECT_MMAP : 0u) |
	       (c->without & WITHOUT_EXPIRE_ONLY ? SHM_WITHOUT_EXPIRE_ONLY : 0u) |
	       (c->without & WITHOUT_NO_FLUSH ? SHM_WITHOUT_NO_FLUSH : 0u) |
	       (c->without & WITHOUT_TMPFILE ? SHM_WITHOUT_TMPFILE : 0u) |
	       (c->without & WITHOUT_IDMAP ? SHM_WITHOUT_IDMAP : 0u);
}

/* The peer transport's buffers grow with --memory only as far as the memory limit leaves room. The chart requires 128 MiB beside
 * --memory, which covers the process and the transport's least limits. */
static uint64_t peer_memory(const struct node_config *c)
{
	uint64_t taken = c->memory_bytes + (UINT64_C(128) << 20);

	return MIN(c->memory_bytes, c->memory_limit - MIN(c->memory_limit, taken));
}

/* What mounts need. */
static int start_core(struct worker *w, struct err *err)
{
	struct mounts_config m = {.control = &w->control, .features = features_of(w->start->config)};
	int r = node_memory_map(w->start->memory_fd, &w->memory, err);

	if (!r)
		r = mounter_client_new(w->start->config->mounter, &w->mounter);
	if (!r)
		r = open_state(w, err);
	if (!r)
		r = source_loop_new_threads("read", source_loop_default_threads(), &w->read_loop);
	if (!r)
		r = source_loop_new("sync", &w->sync_loop);
	m.mounter = w->mounter;
	m.state_fd = w->state_fd;
	if (!r)
		r = mounts_new(&m, &w->mounts);
	if (!r)
		r = open_cache(w, err);
	const struct peers_config peers = {.address = w->start->config->cache.peers,
					   .timeout_ns = w->start->config->cache.peer_timeout_ns,
					   .interfaces = w->start->config->cache.peer_interfaces,
					   .memory_bytes = peer_memory(w->start->config),
					   .rdma = w->start->config->cache.rdma,
					   .plaintext = w->start->config->cache.peer_plaintext,
					   .without_hedging =
						   (w->start->config->without & WITHOUT_HEDGING) != 0,
					   .state_fd = w->state_fd,
					   .cache = w->cache};
	return r || !peers.address ? r : peers_new(&peers, &w->peers);
}

static int start_volumes(struct worker *w)
{
	const struct node_config *n = w->start->config;
	struct volumes_config c = {.datasets = w->datasets,
				   .peers = w->peers,
				   .masters_wait_ns = n->cache.masters_wait_ns,
				   .scrub_ns = (int64_t)n->scrub_days * 24 * 3600 * NS_PER_S,
				   .repair_delay_ns = n->cache.repair_delay_ns,
				   .burst_files = VOLUME_BURST_FILES,
				   .without_delegation = (n->without & WITHOUT_DELEGATION) != 0,
				   .has_tenants = n->capabilities};

	staging_places_find(&(struct staging_search){n, w->start->tier_fds, w->state_fd, w->mounter}, &c,
			    &w->stranded);
	int r = volumes_new(&c, &w->volumes);
	mounts_attach_volumes(w->mounts, w->volumes);
	datasets_set_walker(w->datasets,
			    (struct dataset_walker){tree_walk_objects, tree_list_objects,
						    tree_list_directories, tree_prefetch_names, w->volumes});
	return r;
}

static void on_heartbeat(void *sources, const Larder__V1__HeartbeatReply *reply)
{
	volumes_note_wakeups(((struct status_sources *)sources)->volumes, reply->wakeups, reply->n_wakeups,
			     reply->watched_groups);
}

static void note_uses(void *sources)
{
	mounts_note_uses(((struct status_sources *)sources)->mounts);
}

static int start_datasets(struct worker *w, struct err *err)
{
	struct datasets_config c = {.catalog = w->catalog,
				    .cache = w->cache,
				    .mounter = w->mounter,
				    .memory = w->memory,
				    .memory_fd = w->start->memory_fd,
				    .peers = w->peers,
				    .repair_delay_ns = w->start->config->cache.repair_delay_ns,
				    .read_loop = w->read_loop,
				    .sync_loop = w->sync_loop,
				    .temp_dir_fd = w->state_fd,
				    .options = &w->start->config->cache,
				    .without_hedging = (w->start->config->without & WITHOUT_HEDGING) != 0,
				    .moved = on_moved,
				    .preload = on_preload,
				    .start_job = on_schedule,
				    .leaving = on_leaving,
				    .ctx = w};
	int r = datasets_new(&c, &w->datasets, err);

	if (!r)
		r = start_volumes(w);
	if (r)
		return r;
	mounts_attach(w->mounts, w->datasets);
	mounts_attach_cache(w->mounts, w->cache);
	mounts_adopt(w->mounts, w->start->sessions, w->start->session_count);
	/* Sessions have their own. A mount whose last descriptor is closed ends; these would keep one that nobody serves. */
	for (size_t i = 0; i < w->start->session_count; i++) {
		(void)fd_close(w->start->sessions[i].dev_fd);
		(void)fd_close(w->start->sessions[i].memory_fd);
	}
	r = jobs_new(w->datasets, w->volumes, w->cache, w->state_fd, !w->start->died_ns, &w->jobs);
	if (!r)
		r = volumes_start(w->volumes);
	if (r)
		return r;
	datasets_retain(w->datasets);
	if (w->start->died_ns)
		log_write(LOG_INFO, "mounts taken over", LOG_INT("mounts", w->start->session_count),
			  LOG_INT("after_us", (clock_mono_ns() - w->start->died_ns) / 1000), NULL);
	return 0;
}

/* When the mounts are served: none of them waits for a master. */
static int start_member(struct worker *w)
{
	const struct node_config *n = w->start->config;
	const struct member_config c = {.masters = n->masters,
					.identity = n->identity,
					.desks = n->token ? n->desks : NULL,
					.token = n->token,
					.authorities = n->authorities,
					.report = node_status_for_heartbeat,
					.heard = on_heartbeat,
					.note_uses = note_uses,
					.report_ctx = &w->parts,
					.address = n->addresses[n->address_count - 1],
					.chunks = n->chunks,
					.has_platform = n->kube_node != NULL,
					.peers = w->peers,
					.peer_address = n->cache.peers,
					.labels = n->cache.labels,
					.label_count = n->cache.label_count,
					.state_fd = w->state_fd,
					.instance = w->memory->incarnation,
					.catalog = w->catalog,
					.datasets = w->datasets,
					.cache = w->cache,
					.jobs = w->jobs};
	struct member *member = NULL;

	w->parts = (struct status_sources){.node = n,
					   .datasets = w->datasets,
					   .mounts = w->mounts,
					   .volumes = w->volumes,
					   .stranded = &w->stranded,
					   .peers = w->peers,
					   .cache = w->cache,
					   .jobs = w->jobs,
					   .memory = w->memory,
					   .started_ns = clock_wall_ns()};
	int r = member_new(&c, &member);
	w->member = member;
	return r || !n->kube_node ? r : kube_node_watch(member, n->kube_node, n->kube_pod);
}

/* Takes @config, a gateway_config. */
static void retry_gateway(void *config)
{
	struct err err = {0};

	while (gateway_start(config, &err) == -EADDRINUSE)
		(void)sleep(1);
	(void)mem_free(config);
}

static int start_gateway_later(const struct gateway_config *c, const struct err *why)
{
	struct gateway_config *copy = mem_dup(c, sizeof *c);

	log_write(LOG_ERROR, "the S3 gateway waits for its port", LOG_STR("error", why->text), NULL);
	int r = copy ? task_spawn("s3-listen", c->address, retry_gateway, copy) : -ENOMEM;
	if (r)
		(void)mem_free(copy);
	return r;
}

static int identify_pod(void *member, const char *token, char **ret, struct err *err)
{
	return member_identify(member, token, ret, err);
}

static int start_gateway(struct worker *w, struct err *err)
{
	const struct cache_options *o = &w->start->config->cache;
	const struct gateway_config c = {.address = o->s3,
					 .keys = o->s3_keys,
					 .domain = o->s3_domain,
					 .tls_cert = o->s3_tls_cert,
					 .tls_key = o->s3_tls_key,
					 .ldap = o->s3_ldap,
					 .cors = o->s3_cors,
					 .audit = o->s3_audit,
					 .identify = w->start->config->capabilities ? identify_pod : NULL,
					 .identify_ctx = w->member,
					 .volumes = w->volumes,
					 .datasets = w->datasets};
	int r;

	if (!o->s3)
		return 0;
	if (!o->s3_keys)
		return err_set(err, -EINVAL, "--s3 needs --s3-keys");
	if (!o->s3_tls_cert != !o->s3_tls_key)
		return err_set(err, -EINVAL, "--s3-tls-cert and --s3-tls-key go together");
	for (int tries = 0; (r = gateway_start(&c, err)) == -EADDRINUSE && tries < 100; tries++)
		(void)usleep(20000); /* the previous worker's socket may still be closing */
	/* Live mounts must not depend on a port that another process has taken. */
	return r == -EADDRINUSE && w->start->session_count ? start_gateway_later(&c, err) : r;
}

/* While the node is not ready, the operator keeps the mounter that still offers the disk. */
static const char *why_unready(void *figures)
{
	const struct metrics_config *c = figures;

	return *stranded_disk_path(c->stranded)
		       ? "a removed cache disk has written data; add it to node.retiredDisks"
		       : NULL;
}

static int start_service(struct worker *w, struct err *err)
{
	struct service_config c = {
		.parts = w->parts, .member = w->member, .console = &w->console, .state_fd = w->state_fd};
	int r;

	console_init(&w->console, &w->parts, w->member, w->peers);
	for (int tries = 0;
	     (r = service_new(&c, &w->service, err)) == -EADDRINUSE && w->start->died_ns && tries < 100;
	     tries++)
		(void)usleep(20000); /* the kernel is still closing a dead worker's sockets */
	if (r || !w->start->config->metrics)
		return r;
	w->figures = (struct metrics_config){.peers = w->peers,
					     .catalog = w->catalog,
					     .cache = w->cache,
					     .datasets = w->datasets,
					     .jobs = w->jobs,
					     .mounts = w->mounts,
					     .volumes = w->volumes,
					     .stranded = &w->stranded,
					     .member = w->member,
					     .memory = w->memory};
	const struct monitor_config m = {.address = w->start->config->metrics,
					 .program = "larder-node",
					 .fill = metrics_fill,
					 .unready = why_unready,
					 .ctx = &w->figures};
	return monitor_new(&m, &w->monitor, err);
}

static void count_mount(void *ctx, const struct session_stats *stats)
{
	(void)stats;
	++*(size_t *)ctx;
}

static void log_unavailable(UNUSED void *ctx, const char *dataset, uint64_t bytes)
{
	log_write(LOG_INFO,
		  "some written data is on no other running node, and unavailable until this one returns",
		  LOG_STR("dataset", dataset), LOG_INT("bytes", bytes), NULL);
}

/* The mounts stay: sessions are left as they are and end with the process, for the next one to take over. So what they use
 * is not taken apart either; only files are brought to rest. */
static void stop(struct worker *w)
{
	size_t mounts = 0;

	mounts_each(w->mounts, count_mount, &mounts);
	if (!mounts) { /* else a successor is coming, which is the same node to the masters */
		volumes_hand_over(w->volumes, log_unavailable, NULL);
		member_leave(w->member, LEAVE_NS);
	}
	jobs_stop_attached(w->jobs);
	(void)monitor_free(w->monitor);
	(void)service_free(w->service, GRACE_NS);
	cache_write_notes(w->cache);
	mounts_prepare_exit(w->mounts, clock_mono_ns() + NOTIFICATIONS_NS);
	exporter_flush(mounts ? 0 : GRACE_NS); /* readers wait for the successor */
}

/* A script may mount the local disks long after the node has started. */
static void look_at_machine(const struct worker *w)
{
	if (sizing_look(w->start->config, w->start->tier_fds, w->mounter))
		(void)kill(getppid(), SUPERVISOR_NEW_DISK);
	if (sizing_needs_fallback(w->start->config, w->cache))
		(void)kill(getppid(), SUPERVISOR_DISKS_FAILED);
}

int worker_main(const struct worker_start *start)
{
	struct worker *w = &(struct worker){.start = start, .state_fd = -1};
	struct err err = {0};
	sigset_t signals;

	/* Each arena keeps freed memory that malloc_trim() cannot return, and the default is eight for each CPU. */
	(void)mallopt(M_ARENA_MAX, (int)cpus_available() + 1);
	rpc_init();
	trace_setup("larder-node", start->config->cache.peers);
	control_init(&w->control, start->control_fd);
	int r = start_core(w, &err);
	if (!r)
		r = start_datasets(w, &err);
	if (!r)
		r = start_member(w);
	if (!r)
		r = start_gateway(w, &err);
	if (!r)
		r = start_service(w, &err);
	if (r) {
		log_write(LOG_ERROR, "the node cannot serve", LOG_STR("error", err_words(&err, r)), NULL);
		return start->session_count ? 1
					    : SUPERVISOR_CANNOT_START; /* with mounts to serve: try again */
	}
	log_write(LOG_INFO, "node ready", LOG_STR("address", start->config->addresses[0]), NULL);
	(void)sigemptyset(&signals);
	(void)sigaddset(&signals, SIGTERM);
	(void)sigaddset(&signals, SIGINT);
	look_at_machine(w);
	while (sigtimedwait(&signals, NULL, &(struct timespec){.tv_sec = TRIM_S}) < 0) {
		look_at_machine(w);
		trees_trim();
		(void)malloc_trim(0);
	}
	stop(w);
	return 0;
}
