#include "cache-node/peer/peers.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/peer/internal.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/message.h"

#define MEMBERS_FILE     "peers" /* docs/formats/peer.md */
#define MEMBERS_FILE_MAX ((size_t)64 << 20)

/* The least limits of the transport's buffers. With a large --memory they are parts of that (docs/design/peer-cache.md). */
#define SEND_BUFFERS_LEAST ((size_t)24 << 20)
#define OVERFLOW_LEAST     ((size_t)32 << 20)
#define LANDING_LEAST      ((size_t)32 << 20)
#define LOOP_BUFFERS_LEAST ((size_t)4) /* of each kind, however many loops share a limit */

/* ---- membership ---- */

static void load_members(struct peers *p)
{
	CLEANUP(free_str) char *bytes = NULL;
	size_t len = 0;

	if (fd_read_file(p->config.state_fd, MEMBERS_FILE, MEMBERS_FILE_MAX, &bytes, &len) != 0)
		return;
	Larder__V1__Changes *saved = larder__v1__changes__unpack(NULL, len, (const uint8_t *)bytes);
	if (!saved)
		return;
	if (saved->n_nodes)
		p->members = peer_members_apply(NULL, saved, saved->nodes[PEER_SELF]->name);
	if (p->members && !p->members->has_self)
		p->members = peer_members_unref(p->members);
	larder__v1__changes__free_unpacked(saved, NULL);
}

static void save_members(const struct peers *p, const struct peer_members *m)
{
	CLEANUP(mem_free) void *bytes = mem_alloc(larder__v1__changes__get_packed_size(m->list));

	int r = bytes ? fd_write_file(p->config.state_fd, MEMBERS_FILE, bytes,
				      larder__v1__changes__pack(m->list, bytes), 0600)
		      : -ENOMEM;
	if (r)
		log_write(LOG_WARN, "cannot save the list of peers", LOG_STR("error", err_text(r)), NULL);
}

void peers_publish_members(struct peers *p, struct peer_members *m)
{
	LOCK_GUARD(&p->lock);
	(void)peer_members_unref(p->members);
	p->members = peer_members_ref(m);
	p->ring_of_all = ring_unref(p->ring_of_all);
	for (size_t i = 0; i < CACHE_DATASETS_MAX; i++)
		if (p->datasets[i].ring)
			p->datasets[i].ring = ring_unref(p->datasets[i].ring);
}

int peers_update(struct peers *p, const Larder__V1__Changes *changes)
{
	if (changes->everything || changes->n_nodes || changes->n_nodes_gone) {
		const struct tls_name self = tls_self(p->tcp.tls);
		struct peer_members *next = peer_members_apply(p->staged, changes, self.name);
		if (!next)
			return -ENOMEM;
		(void)peer_members_unref(p->staged);
		p->staged = next;
	}
	if (!changes->revision || !p->staged || !p->staged->has_self || p->staged == p->members)
		return 0;
	peers_publish_members(p, p->staged);
	save_members(p, p->staged);
	return 1;
}

struct peer_members *peers_members(struct peers *p)
{
	if (!p)
		return NULL;
	LOCK_GUARD(&p->lock);
	return peer_members_ref(p->members);
}

/* ---- datasets ---- */

void peers_set_dataset(struct peers *p, uint32_t number, const char *name, char *const *selector,
		       size_t selector_count, uint32_t replicas, uint64_t span_bytes, bool by_zone)
{
	Larder__V1__NodeInfo wanted = LARDER__V1__NODE_INFO__INIT;

	if (!p)
		return;
	LOCK_GUARD(&p->lock);
	struct peer_dataset *d = &p->datasets[number];
	d->ring = ring_unref(d->ring);
	(void)mem_free(d->name);
	if (d->selector)
		larder__v1__node_info__free_unpacked(d->selector, NULL);
	wanted.labels = (char **)(uintptr_t)selector; /* only read */
	wanted.n_labels = selector_count;
	d->selector = name ? message_copy(&wanted.base) : NULL;
	d->name = d->selector ? mem_strdup(name) : NULL;
	d->replicas = replicas;
	d->span_bytes = span_bytes;
	d->by_zone = by_zone;
	if (!name) {
		atomic_store(&d->received_bytes, 0);
		atomic_store(&d->cross_zone_bytes, 0);
		atomic_store(&d->cut_off, false);
	}
}

void peers_set_cut_off(struct peers *p, uint32_t number, bool cut_off)
{
	if (p)
		atomic_store(&p->datasets[number].cut_off, cut_off);
}

bool peers_is_cut_off(struct peers *p, uint32_t number)
{
	return p && atomic_load(&p->datasets[number].cut_off);
}

enum health_state peers_health(struct peers *p, uint64_t node)
{
	LOCK_GUARD(&p->health_lock);
	return health_state_of(&p->health, node, clock_mono_ns());
}

static struct ring *make_ring(struct peers *p, const struct peer_dataset *d)
{
	if (d->selector->n_labels || d->by_zone)
		return ring_new(p->members, d->name, d->selector->labels, d->selector->n_labels, d->replicas,
				d->by_zone);
	if (!p->ring_of_all)
		p->ring_of_all = ring_new(p->members, "", NULL, 0, 1, false);
	return p->ring_of_all ? ring_derive(p->ring_of_all, d->name, d->replicas) : NULL;
}

struct ring *peers_ring(struct peers *p, uint32_t number)
{
	if (!p)
		return NULL;
	LOCK_GUARD(&p->lock);
	struct peer_dataset *d = &p->datasets[number];
	if (!d->ring && d->name && p->members && (d->ring = make_ring(p, d)) != NULL)
		ring_set_span(d->ring, d->span_bytes);
	return ring_ref(d->ring);
}

/* ---- threads ---- */

static void *run_loop(void *loop)
{
	(void)pthread_setname_np(pthread_self(), "peer-net");
	for (;;) {
		int r = loop_turn(loop, LOOP_NEVER);
		CHECK(r == 0); /* the next worker takes over, whereas without this thread reads would hang */
	}
	return NULL;
}

/* The buffers of one loop, if all have @bytes together. */
static size_t buffers_per_loop(const struct peers *p, size_t bytes)
{
	return MAX(bytes / PEER_BUFFER_BYTES / p->loop_count, LOOP_BUFFERS_LEAST);
}

static int start_loop(struct peers *p, struct peer_loop *l)
{
	pthread_t thread;

	int r = loop_new(NULL, &l->loop);
	if (r)
		return r;
	r = peer_replier_init(&l->replier, &p->service, l->loop,
			      buffers_per_loop(p, p->service.buffered_max));
	if (r)
		return r;
	l->peers = p;
	(void)err_set(&l->rdma.error, -EAGAIN, "libfabric is still loading");
	peer_buffers_init(&l->rdma.landing_buffers, l->loop,
			  buffers_per_loop(p, MAX(p->config.memory_bytes / 2, LANDING_LEAST)));
	l->server = (struct peer_tcp_server){
		.loop = l->loop, .config = &p->tcp, .replier = &l->replier, .rdma = &l->rdma};
	l->network = peer_tcp_client_new(l->loop, &p->tcp, &l->rdma);
	l->local = peer_local_transport_new(&l->replier);
	return l->network && l->local ? -pthread_create(&thread, NULL, run_loop, l->loop) : -ENOMEM;
}

int peers_new(const struct peers_config *config, struct peers **ret)
{
	struct peers *p = mem_calloc(1, sizeof *p);

	if (!p)
		return -ENOMEM;
	*ret = p;
	p->remote = peer_fetch_ops;
	p->config = *config;
	p->tcp.timeout_ns = config->timeout_ns;
	p->tcp.plaintext = config->plaintext;
	p->tcp.rdma = config->rdma;
	p->loop_count = MAX(cpus_available() / 2, 1u);
	p->service.buffered_max = MAX(config->memory_bytes / 8, SEND_BUFFERS_LEAST);
	p->overflow_max = MAX(config->memory_bytes / 8, OVERFLOW_LEAST);
	(void)pthread_mutex_init(&p->tcp.addresses_lock, NULL);
	(void)pthread_mutex_init(&p->lock, NULL);
	(void)pthread_mutex_init(&p->health_lock, NULL);
	(void)pthread_mutex_init(&p->service.trees_lock, NULL);
	call_gate_init(&p->gate);
	load_members(p);
	p->loops = mem_calloc(p->loop_count, sizeof *p->loops);
	int r = p->loops ? 0 : -ENOMEM;
	for (unsigned i = 0; !r && i < p->loop_count; i++)
		r = start_loop(p, &p->loops[i]);
	if (r)
		return r;
	peer_listeners_init(p);
	return config->rdma ? peer_rdma_start(p) : 0;
}

void peers_set_handler(struct peers *p, const struct peer_handler *handler)
{
	p->service.handler = *handler;
}

void peers_set_blob_handler(struct peers *p, peer_blob_fn *serve, void *ctx)
{
	blocking_pool_init(&p->service.copiers, MAX(32u, 2 * p->loop_count), &p->loops[0].replier.workers);
	p->service.blobs = serve;
	p->service.blobs_ctx = ctx;
}

void peers_attach(struct peers *p, struct tls *tls)
{
	p->tcp.tls = tls;
	loop_post(p->loops[0].loop, &p->listen);
}

struct cache_remote *peers_remote(struct peers *p)
{
	return &p->remote;
}

uint64_t peers_received_bytes(struct peers *p, uint32_t number)
{
	return p ? atomic_load(&p->datasets[number].received_bytes) : 0;
}

uint64_t peers_cross_zone_bytes(struct peers *p, uint32_t number)
{
	return p ? atomic_load(&p->datasets[number].cross_zone_bytes) : 0;
}

uint64_t peers_sent_bytes(struct peers *p)
{
	return p ? atomic_load(&p->service.sent_bytes) : 0;
}

uint64_t peers_failovers(struct peers *p)
{
	return p ? atomic_load(&p->failovers) : 0;
}
