/* Nodes. Each has two errands, which go from master to master with growing pauses as those of common/master do. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "api/larder/v1/master.pb-c.h"
#include "bench/load/load.h"
#include "bench/reader/latency.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/master/masters.h"
#include "common/dataset/features.h"

#define FRAME_BYTES 64u
#define PRINT_NS    (250 * NS_PER_MS)
#define ARRIVING 32u /* nodes that start at a time: machines of their own would not wait for one processor */
#define HEADS_TIMED 1024u /* the first versions of the one dataset that has any */

struct errand {
	struct call call;
	uint32_t server;
	int64_t due_ns; /* of the next call; on its way: when it is given up */
	int64_t pause_ns;
	uint8_t frame[FRAME_BYTES];
};

struct member {
	struct fleet *fleet;
	struct channel *channels[SERVERS_MAX];
	struct errand beat, watch;
	uint64_t incarnation; /* 0: it has to register */
	int64_t sent_ns;      /* the last beat */
	uint64_t cluster, revision;
	uint64_t head;    /* the newest version that it knows */
	uint64_t head_ns; /* when that was asked for */
	bool watching;
};

struct fleet {
	struct load *l;
	struct rng rng;
	struct member *members;
	X509 **certificates;
	int64_t heartbeat_ns;
	uint64_t started;
	uint64_t registered, watching; /* now */
	uint64_t lost, everything;     /* times that a node was told so */
	int wrong;                     /* an answer that no master should give */
	struct latency beats, heads;
	uint64_t asked_ns[HEADS_TIMED]; /* by version; 0: no node has heard of that one by itself */
};

static void call(struct member *m, struct errand *e, const char *path, const ProtobufCMessage *q)
{
	CHECK(protobuf_c_message_get_packed_size(q) <= FRAME_BYTES - CALL_HEADER_BYTES);
	channel_call(m->channels[e->server], &e->call, path, e->frame,
		     protobuf_c_message_pack(q, e->frame + CALL_HEADER_BYTES));
}

static void try_again(struct fleet *f, struct errand *e, int status)
{
	if (!masters_are_worth_a_try(status))
		f->wrong = status;
	if (status != -EAGAIN)
		e->server = (e->server + 1) % f->l->server_count;
	e->pause_ns = MIN(MAX(2 * e->pause_ns, PAUSE_MIN_NS), PAUSE_MAX_NS);
	e->due_ns = clock_mono_ns() + e->pause_ns;
}

/* ---- heartbeats ---- */

static void beat(struct member *m, int64_t now)
{
	Larder__V1__RegisterRequest first = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	Larder__V1__HeartbeatRequest q = LARDER__V1__HEARTBEAT_REQUEST__INIT;

	info.protocol = PROTOCOL_CURRENT;
	first.info = &info;
	first.instance = 1;
	first.capacity_bytes = UINT64_C(1) << 40;
	first.clock_ns = clock_wall_ns();
	q.incarnation = m->incarnation;
	m->sent_ns = now;
	m->beat.due_ns = now + (int64_t)m->fleet->l->try_ms * NS_PER_MS;
	call(m, &m->beat, m->incarnation ? "/larder.v1.Master/Heartbeat" : "/larder.v1.Master/RegisterNode",
	     m->incarnation ? &q.base : &first.base);
}

static void on_beat_message(struct call *c, const uint8_t *bytes, size_t len)
{
	struct member *m = CONTAINER_OF(c, struct member, beat.call);
	struct fleet *f = m->fleet;

	if (m->incarnation) {
		latency_add(&f->beats, (uint64_t)(clock_mono_ns() - m->sent_ns), 1);
		return;
	}
	Larder__V1__RegisterReply *r = larder__v1__register_reply__unpack(NULL, len, bytes);
	if (!r) {
		f->wrong = -EBADMSG;
		return;
	}
	m->incarnation = r->incarnation;
	f->heartbeat_ns = r->heartbeat_ns;
	f->registered++;
	larder__v1__register_reply__free_unpacked(r, NULL);
}

static void on_beat_ended(struct call *c, int status)
{
	struct member *m = CONTAINER_OF(c, struct member, beat.call);
	struct fleet *f = m->fleet;

	if (status == -ESTALE) {
		m->incarnation = 0;
		m->beat.due_ns = 0;
		f->registered--;
		f->lost++;
	} else if (status) {
		try_again(f, &m->beat, status);
	} else {
		m->beat.pause_ns = 0;
		m->beat.due_ns = clock_mono_ns() + f->heartbeat_ns;
	}
}

/* ---- watches ---- */

static void watch(struct member *m)
{
	Larder__V1__WatchRequest q = LARDER__V1__WATCH_REQUEST__INIT;

	q.cluster = m->cluster;
	q.revision = m->revision;
	q.datasets = q.jobs = q.quotas = true;
	m->watch.due_ns = INT64_MAX;
	call(m, &m->watch, "/larder.v1.Master/Watch", &q.base);
}

/* A node that is slow hears of several versions at once, and has waited for each since it was asked for. For one whose time
 * nobody was told, that of the one before counts. */
static void hear_head(struct member *m, const Larder__V1__KeptVersion *v)
{
	struct fleet *f = m->fleet;

	if (!v || v->version <= m->head || v->version >= HEADS_TIMED)
		return;
	f->asked_ns[v->version] = v->config;
	while (m->head < v->version) {
		m->head++;
		m->head_ns = MAX(m->head_ns, f->asked_ns[m->head]);
		if (m->revision)
			latency_add(&f->heads,
				    (uint64_t)clock_mono_ns() - (m->head_ns ? m->head_ns : v->config), 1);
	}
}

static void on_changes(struct call *c, const uint8_t *bytes, size_t len)
{
	struct member *m = CONTAINER_OF(c, struct member, watch.call);
	struct fleet *f = m->fleet;
	Larder__V1__Changes *changes = larder__v1__changes__unpack(NULL, len, bytes);

	if (!changes) {
		f->wrong = -EBADMSG;
		return;
	}
	f->everything += changes->everything != 0;
	for (size_t i = 0; i < changes->n_datasets; i++)
		hear_head(m, changes->datasets[i]->newest);
	if (changes->revision) {
		m->cluster = changes->cluster;
		m->revision = changes->revision;
		f->watching += !m->watching;
		m->watching = true;
	}
	m->watch.pause_ns = 0;
	larder__v1__changes__free_unpacked(changes, NULL);
}

static void on_watch_ended(struct call *c, int status)
{
	struct member *m = CONTAINER_OF(c, struct member, watch.call);

	m->fleet->watching -= m->watching;
	m->watching = false;
	try_again(m->fleet, &m->watch, status ? status : -ECANCELED);
}

/* ---- all of them ---- */

static void sweep(struct fleet *f, int64_t now)
{
	f->started = MIN(f->l->nodes, MAX(f->started, MIN(f->registered, f->watching) + ARRIVING));
	for (struct member *m = f->members; m < f->members + f->started; m++) {
		if (m->watch.due_ns <= now)
			watch(m);
		if (m->beat.due_ns > now)
			continue;
		if (m->beat.call.channel) {
			call_cancel(&m->beat.call);
			on_beat_ended(&m->beat.call, -ETIMEDOUT);
		} else {
			beat(m, now);
		}
	}
}

static void print(const struct fleet *f)
{
	(void)printf("{\"registered\": %" PRIu64 ", \"watching\": %" PRIu64 ", \"lost\": %" PRIu64
		     ", \"everything\": %" PRIu64 ", \"calls\": %" PRIu64 ", \"connects\": %" PRIu64
		     ", \"beats\": %" PRIu64 ", \"beats_p50_ns\": %" PRIu64 ", \"beats_p99_ns\": %" PRIu64
		     ", \"heads\": %" PRIu64 ", \"heads_p50_ns\": %" PRIu64 ", \"heads_p99_ns\": %" PRIu64
		     ", \"cpu_seconds\": %.3f}\n",
		     f->registered, f->watching, f->lost, f->everything, f->l->wires.calls,
		     f->l->wires.connects, f->beats.total, latency_at(&f->beats, 0.5),
		     latency_at(&f->beats, 0.99), f->heads.total, latency_at(&f->heads, 0.5),
		     latency_at(&f->heads, 0.99), (double)clock_cpu_ns() / 1e9);
	(void)fflush(stdout); /* who does not read it has ended this */
}

static int work(struct fleet *f)
{
	int64_t sweep_ns = 0, print_ns = 0;
	int r = 0;

	while (!r && !f->wrong && !*f->l->ends) {
		int64_t now = clock_mono_ns();
		if (now >= sweep_ns) {
			sweep(f, now);
			sweep_ns = now + SWEEP_NS;
		}
		if (now >= print_ns) {
			print(f);
			print_ns = now + PRINT_NS;
		}
		r = wires_turn(&f->l->wires, clock_boot_ns() + sweep_ns - now);
	}
	return r ? r : f->wrong;
}

static int gather(struct fleet *f)
{
	struct load *l = f->l;

	for (uint64_t i = 0; i < l->nodes; i++) {
		struct member *m = &f->members[i];
		m->fleet = f;
		m->beat.call = (struct call){.message = on_beat_message, .ended = on_beat_ended};
		m->watch.call = (struct call){.message = on_changes, .ended = on_watch_ended};
		m->watch.server = (uint32_t)rng_below(&f->rng, l->server_count);
		for (uint32_t k = 0; k < l->server_count; k++)
			if (!(m->channels[k] = channel_new(&l->wires, l->servers[k], f->certificates[i])))
				return -ENOMEM;
	}
	return 0;
}

int fleet_run(struct load *l, struct err *err)
{
	struct fleet f = {.l = l,
			  .rng = rng_seeded(l->seed),
			  .members = mem_calloc(l->nodes, sizeof *f.members),
			  .certificates = mem_calloc(l->nodes, sizeof(X509 *))};
	int r = f.members && f.certificates ? identity_of_nodes(l->wires.tls, l->authority, l->domain,
								(uint32_t)l->nodes, f.certificates, err)
					    : -ENOMEM;

	if (!r)
		r = gather(&f);
	if (!r)
		r = work(&f);
	for (uint64_t i = 0; f.members && f.certificates && i < l->nodes; i++) {
		for (uint32_t k = 0; k < l->server_count; k++)
			(void)channel_free(f.members[i].channels[k]);
		X509_free(f.certificates[i]);
	}
	(void)mem_free(f.members);
	(void)mem_free(f.certificates);
	return f.wrong ? err_set(err, r, "a master answers: %s", err_text(r)) : r;
}
