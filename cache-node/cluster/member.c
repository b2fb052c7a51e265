#include "cache-node/cluster/member.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/datasets/auto_sync.h"
#include "cache-node/cluster/internal.h"
#include "cache-node/datasets/channel.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/version.h"
#include "common/dataset/features.h"
#include "common/message.h"
#include "common/rpc/rpc.h"

#define FIRST_NS (500 * NS_PER_MS) /* to register before the watch begins, so that it includes this node */
#define DRAINING_FILE "draining"   /* in the state directory; empty */
#define ASK_NS        (3 * NS_PER_S)
#define AGAIN_NS      NS_PER_S
#define SHARES_NS     (500 * NS_PER_MS) /* between two heartbeats while a job of the cluster runs */
#define SERVE_TRIES   3u /* before a failure is logged: a former worker may still have the port */
#define BEAT_MAX_NS   (60 * NS_PER_S)
#define QUIET_NS \
	(30 * NS_PER_S) /* of failures before they are logged, since elections and restarts cause some */

static uint64_t tier_bytes(const struct member *m, bool used)
{
	uint64_t bytes = 0;

	for (size_t i = 0; i < cache_tier_count(m->c.cache); i++) {
		struct cache_tier_stats s;
		cache_tier_stats_get(m->c.cache, i, &s);
		bytes += used ? s.bytes_used : s.bytes_max;
	}
	return bytes;
}

/* ---- heartbeats ---- */

static void set_incarnation(struct member *m, uint64_t incarnation)
{
	(void)pthread_mutex_lock(&m->lock);
	m->incarnation = incarnation;
	(void)pthread_mutex_unlock(&m->lock);
}

static int register_node(struct member *m, int64_t timeout_ns, int64_t *ret_next_ns, struct err *err)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	ProtobufCMessage *reply = NULL;
	char version[] = LARDER_VERSION;

	info.address = (char *)(uintptr_t)m->c.address; /* only read */
	if (m->c.chunks)
		info.chunk_address = (char *)(uintptr_t)m->c.chunks;
	info.version = version;
	info.protocol = PROTOCOL_CURRENT;
	if (m->c.peers)
		info.data_address = (char *)(uintptr_t)m->c.peer_address;
	(void)pthread_mutex_lock(&m->lock);
	uint64_t changes = m->info_changes;
	CLEANUP(message_free) ProtobufCMessage *copy = m->facts ? message_copy(&m->facts->base) : NULL;
	const Larder__V1__NodeInfo *facts = (const void *)copy;
	(void)pthread_mutex_unlock(&m->lock);
	info.labels = facts ? facts->labels : (char **)(uintptr_t)m->c.labels;
	info.n_labels = facts ? facts->n_labels : m->c.label_count;
	info.draining = atomic_load(&m->draining) || (facts && facts->draining);
	q.instance = m->c.instance;
	q.capacity_bytes = m->capacity_bytes;
	q.info = &info;
	q.clock_ns = clock_wall_ns();
	int r = masters_ask(m->masters, "RegisterNode", &q.base, &larder__v1__register_reply__descriptor,
			    timeout_ns, &reply, err);
	if (r)
		return r;
	const Larder__V1__RegisterReply *is = (const void *)reply;
	log_write(is->warning[0] ? LOG_WARN : LOG_INFO, is->warning[0] ? is->warning : "registered",
		  LOG_INT("incarnation", is->incarnation), NULL);
	set_incarnation(m, is->incarnation);
	m->registered_changes = changes;
	*ret_next_ns = is->heartbeat_ns;
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

/* Puts a report into @q, whose bytes are the caller's, unless the leader wants none or has this one. Returns its hash. */
static struct hash256 add_report(struct member *m, Larder__V1__HeartbeatRequest *q)
{
	Larder__V1__StatusReply *status;

	if (!m->reports_life || !m->c.report || m->c.report(m->c.report_ctx, m, &status) != 0)
		return m->reported;
	size_t len = larder__v1__status_reply__get_packed_size(status);
	uint8_t *bytes =
		len < RPC_MESSAGE_MAX / 2 ? mem_alloc(len) : NULL; /* the heartbeat must get through */
	struct hash256 hash =
		bytes ? hash256_of(bytes, larder__v1__status_reply__pack(status, bytes)) : m->reported;
	larder__v1__status_reply__free_unpacked(status, NULL);
	if (hash256_compare(&hash, &m->reported) != 0)
		q->report = (ProtobufCBinaryData){len, TAKE(bytes)};
	(void)mem_free(bytes);
	return hash;
}

/* A new leader, which has another @life, may have no report and gets one at once. */
static void note_reported(struct member *m, uint64_t life, const struct hash256 *report)
{
	m->reported = life == m->reports_life ? *report : (struct hash256){{0}};
	if (life && life != m->reports_life)
		task_wake(&m->heartbeat_task);
	(void)pthread_mutex_lock(&m->lock);
	m->reports_life = life;
	(void)pthread_mutex_unlock(&m->lock);
}

void member_has_news(struct member *m)
{
	LOCK_GUARD(&m->lock);
	if (m->reports_life)
		task_wake(&m->heartbeat_task);
}

static int send_heartbeat(struct member *m, uint64_t incarnation, int64_t *ret_next_ns, struct err *err)
{
	Larder__V1__HeartbeatRequest q = LARDER__V1__HEARTBEAT_REQUEST__INIT;
	ProtobufCMessage *reply = NULL;

	q.incarnation = incarnation;
	q.used_bytes = tier_bytes(m, true);
	bool shares_run = member_shares_report(m, &q);
	if (m->c.note_uses)
		m->c.note_uses(m->c.report_ctx);
	datasets_claim_turns(m->c.datasets, &q);
	const struct hash256 report = add_report(m, &q);
	int r = masters_ask(m->masters, "Heartbeat", &q.base, &larder__v1__heartbeat_reply__descriptor,
			    ASK_NS, &reply, err);
	for (size_t i = 0; i < q.n_jobs; i++)
		larder__v1__job_share__free_unpacked(q.jobs[i], NULL);
	(void)mem_free(q.jobs);
	(void)mem_free(q.followed);
	(void)mem_free(q.report.data);
	if (r) {
		m->reported = (struct hash256){{0}}; /* it may have come or not */
		return r;
	}
	const Larder__V1__HeartbeatReply *is = (const void *)reply;
	note_reported(m, is->reports_life, &report);
	datasets_take_turns(m->c.datasets, is);
	if (m->c.heard)
		m->c.heard(m->c.report_ctx, is);
	*ret_next_ns = shares_run ? SHARES_NS : is->heartbeat_ns;
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

/* Sends a heartbeat, or registers if that is needed. Returns 0 with the time until the next. */
static int heartbeat_or_register(struct member *m, int64_t *ret_next_ns, struct err *err)
{
	(void)pthread_mutex_lock(&m->lock);
	uint64_t incarnation = m->incarnation;
	bool left = m->left;
	(void)pthread_mutex_unlock(&m->lock);
	if (left)
		return 0;
	bool registered = incarnation && m->registered_changes == m->info_changes;
	int r = registered ? send_heartbeat(m, incarnation, ret_next_ns, err) : -ESTALE;
	return r == -ESTALE ? register_node(m, ASK_NS, ret_next_ns, err) : r;
}

/* ---- starting ---- */

static void on_ends_soon(void *owner, int64_t left_s, const struct err *why)
{
	(void)owner;
	log_write(left_s > 0 ? LOG_WARN : LOG_ERROR, "cannot renew the certificate",
		  LOG_INT("seconds", left_s), LOG_STR("why", why->text), NULL);
}

static struct certify_config certifying(const struct member *m)
{
	return (struct certify_config){.masters = m->c.masters,
				       .desks = m->c.desks,
				       .token = m->c.token,
				       .dir_fd = m->identity_fd,
				       .authorities = m->c.authorities,
				       .ends_soon = on_ends_soon};
}

static int open_identity(struct member *m, struct err *err)
{
	if (m->c.desks && m->identity_fd < 0)
		m->identity_fd = open(m->c.identity, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const struct certify_config c = certifying(m);
	int r = m->identity_fd < 0 ? 0 : certify_first(&c, AGAIN_NS, err);
	return r ? r : tls_open(m->c.identity, &m->tls, err);
}

/* What was created stays for the next attempt. */
static int connect_all(struct member *m, struct err *err)
{
	int r = m->tls ? 0 : open_identity(m, err);
	const struct certify_config c = certifying(m);

	if (!r && tls_self(m->tls).role != TLS_NODE) {
		m->tls = tls_free(m->tls);
		r = err_set(err, -EINVAL, "--identity %s: not a node certificate", m->c.identity);
	}
	if (!r && m->identity_fd >= 0 && !m->certify)
		r = certify_new(&c, m->tls, &m->certify);
	if (!r && !m->masters)
		r = masters_new(&(struct masters_config){.addresses = m->c.masters, .tls = m->tls},
				&m->masters, err);
	if (!r && !m->pull_call)
		r = master_call_new(m->masters, &m->pull_task.cancel, &m->pull_call);
	if (!r && !m->watch_call)
		r = master_call_new(m->masters, &m->watch_task.cancel, &m->watch_call);
	return r ? r : catalog_attach(m->c.catalog, m->masters, m->tls);
}

/* A failure does not keep the node from doing anything else. */
static void serve_chunks(struct member *m)
{
	struct err err = {0};

	if (!m->c.chunks || m->serves)
		return;
	m->serves = catalog_serve(m->c.catalog, m->c.chunks, m->tls, &err) == 0;
	if (!m->serves && ++m->serve_tries == SERVE_TRIES)
		log_write(LOG_WARN, "cannot serve manifest chunks to other nodes; retrying",
			  LOG_STR("error", err.text), NULL);
}

static int start_others(struct member *m)
{
	const struct task_config watch = {.name = "member-watch", .run = member_watch, .ctx = m};
	const struct task_config pull = {.name = "member-pull", .run = member_pull, .ctx = m};
	int r = m->is_watching ? 0 : task_start(&m->watch_task, &watch, TASK_NOW);

	m->is_watching = r == 0;
	if (!r && !m->is_pulling)
		r = task_start(&m->pull_task, &pull, TASK_NOW);
	m->is_pulling = r == 0;
	return r;
}

/* The status shows a failure at once. The log shows it if it lasts, and then also its end. */
static void record_result(struct member *m, int r, const struct err *err)
{
	int64_t *since_ns = &m->failing_since_ns;
	int64_t now = clock_mono_ns();

	(void)pthread_mutex_lock(&m->lock);
	m->trouble = (struct err){0};
	if (r)
		(void)err_set(&m->trouble, r, "%s", err_words(err, r));
	(void)pthread_mutex_unlock(&m->lock);
	if (!r && *since_ns < 0)
		log_write(LOG_WARN, "heartbeats to the masters have resumed", NULL);
	*since_ns = !r ? 0 : *since_ns ? *since_ns : now;
	if (*since_ns > 0 && (now - *since_ns >= QUIET_NS || !m->masters)) {
		log_write(LOG_WARN, "heartbeats to the masters are failing; still serving known datasets",
			  LOG_STR("why", err_words(err, r)), NULL);
		*since_ns = -1;
	}
}

/* Gets an identity, attaches the other modules to the masters, and tries to register. */
static int connect_member(struct member *m, struct err *err)
{
	m->capacity_bytes = m->capacity_bytes ? m->capacity_bytes : MAX(tier_bytes(m, false), UINT64_C(1));
	int r = connect_all(m, err);
	if (r)
		return r;
	(void)pthread_mutex_lock(&m->lock);
	m->connected = true;
	(void)pthread_mutex_unlock(&m->lock);
	const struct tls_name self = tls_self(m->tls);
	datasets_attach_masters(m->c.datasets, m->masters, self.name);
	if (m->c.peers)
		peers_attach(m->c.peers, m->tls);
	serve_chunks(m);
	(void)register_node(m, FIRST_NS, &(int64_t){0}, NULL); /* the first heartbeat tries again */
	return 0;
}

static int64_t run_heartbeat(void *member)
{
	struct member *m = member;
	int64_t next_ns = AGAIN_NS;
	struct err err = {0};
	int r = m->connected ? 0 : connect_member(m, &err);

	if (!r) {
		(void)!tls_refresh(m->tls, NULL); /* files that are being replaced will match next time */
		serve_chunks(m);
		r = start_others(m);
	}
	if (!r)
		r = heartbeat_or_register(m, &next_ns, &err);
	record_result(m, r, &err);
	return clock_mono_ns() + MIN(MAX(next_ns, SHARES_NS), BEAT_MAX_NS);
}

/* ---- life ---- */

int member_new(const struct member_config *c, struct member **ret)
{
	struct member *m = mem_calloc(1, sizeof *m);

	if (!m)
		return -ENOMEM;
	m->c = *c;
	m->identity_fd = -1;
	m->draining = c->peers && faccessat(c->state_fd, DRAINING_FILE, F_OK, 0) == 0;
	CLEANUP(peer_members_unref)
	struct peer_members *saved = c->has_platform ? peers_members(c->peers) : NULL;
	if (saved)
		m->facts = message_copy(&saved->list->nodes[PEER_SELF]->info->base);
	list_init(&m->shares);
	(void)pthread_mutex_init(&m->lock, NULL);
	int r = task_start(&m->heartbeat_task,
			   &(struct task_config){.name = "member", .run = run_heartbeat, .ctx = m}, TASK_NOW);
	if (r) {
		(void)member_free(m);
		return r;
	}
	m->runs = true;
	*ret = m;
	return 0;
}

int member_set_draining(struct member *m, bool draining, struct err *err)
{
	if (!m->c.peers)
		return err_set(err, -EINVAL,
			       "this node is not part of a peer cache, so there is nothing to hand over");
	LOCK_GUARD(&m->lock);
	if (m->trouble.code)
		return err_set(err, -EAGAIN, "this node cannot reach the masters: %s", m->trouble.text);
	if (atomic_load(&m->draining) == draining)
		return 0;
	int r = draining ? fd_write_file(m->c.state_fd, DRAINING_FILE, "", 0, 0600) : 0;
	if (!draining && unlinkat(m->c.state_fd, DRAINING_FILE, 0) != 0 && errno != ENOENT)
		r = -errno;
	if (r)
		return err_set(err, r, "cannot write to the state directory: %s", err_text(r));
	atomic_store(&m->draining, draining);
	m->info_changes++;
	task_wake(&m->heartbeat_task);
	return 0;
}

bool member_is_draining(struct member *m)
{
	LOCK_GUARD(&m->lock);
	return atomic_load(&m->draining) || (m->facts && m->facts->draining);
}

int member_set_platform_facts(struct member *m, const Larder__V1__NodeInfo *facts)
{
	LOCK_GUARD(&m->lock);
	bool same =
		m->facts && m->facts->draining == facts->draining && m->facts->n_labels == facts->n_labels;
	for (size_t i = 0; same && i < facts->n_labels; i++)
		same = strcmp(m->facts->labels[i], facts->labels[i]) == 0;
	if (same)
		return 0;
	Larder__V1__NodeInfo *copy = message_copy(&facts->base);
	if (!copy)
		return -ENOMEM;
	(void)message_free((ProtobufCMessage *)m->facts);
	m->facts = copy;
	m->info_changes++;
	task_wake(&m->heartbeat_task);
	return 0;
}

struct tls *member_identity(struct member *m)
{
	(void)pthread_mutex_lock(&m->lock);
	struct tls *tls = m->connected ? m->tls : NULL;
	(void)pthread_mutex_unlock(&m->lock);
	return tls;
}

struct masters *member_masters(struct member *m)
{
	return member_identity(m) ? m->masters : NULL;
}

int member_identify(struct member *m, const char *token, char **ret, struct err *err)
{
	Larder__V1__IdentifyRequest q = LARDER__V1__IDENTIFY_REQUEST__INIT;
	ProtobufCMessage *reply = NULL;

	if (!member_identity(m))
		return err_set(err, -ERR_UNREACHABLE, "this node is not registered with the masters yet");
	q.token = (char *)(uintptr_t)token; /* only read */
	int r = masters_ask(m->masters, "Identify", &q.base, &larder__v1__identify_reply__descriptor,
			    2 * MASTERS_REVIEW_NS + ASK_NS, &reply, err);
	if (r)
		return r;
	const Larder__V1__IdentifyReply *is = (const void *)reply;
	*ret = mem_printf("%s/%s %s", is->namespace_, is->account, is->namespace_uid);
	protobuf_c_message_free_unpacked(reply, NULL);
	return *ret ? 0 : -ENOMEM;
}

int member_authorize(struct member *m, char *dataset, const Larder__V1__AdmitRequest *admit,
		     ProtobufCMessage **ret, struct err *err)
{
	Larder__V1__AuthorizeRequest q = LARDER__V1__AUTHORIZE_REQUEST__INIT;

	if (!member_identity(m))
		return err_set(err, -ERR_UNREACHABLE, "this node is not registered with the masters yet: %s",
			       member_trouble(m).text);
	q.dataset = dataset;
	q.own_claim = admit->own_claim;
	q.filled_volume = admit->filled_volume;
	q.token = admit->token;
	int r = masters_ask(m->masters, "Authorize", &q.base, &larder__v1__authorize_reply__descriptor,
			    MASTERS_REVIEW_NS + ASK_NS, ret, err);
	return masters_gave_no_answer(r)
		       ? err_wrap(err, -ERR_UNREACHABLE,
				  "cannot check with the masters whether this pod may read %s", dataset)
		       : r;
}

struct err member_trouble(struct member *m)
{
	(void)pthread_mutex_lock(&m->lock);
	struct err trouble = m->trouble;
	(void)pthread_mutex_unlock(&m->lock);
	return trouble;
}

void member_leave(struct member *m, int64_t timeout_ns)
{
	Larder__V1__LeaveRequest q = LARDER__V1__LEAVE_REQUEST__INIT;

	(void)pthread_mutex_lock(&m->lock);
	m->left = true;
	q.incarnation = m->incarnation;
	(void)pthread_mutex_unlock(&m->lock);
	catalog_settle(m->c.catalog, timeout_ns / 2);
	if (q.incarnation)
		(void)!masters_tell(m->masters, "Leave", &q.base, timeout_ns / 2,
				    NULL); /* else it is lost soon */
}

void member_stop(struct member *m)
{
	if (!m->runs)
		return;
	task_stop(&m->heartbeat_task); /* first, because it starts the others */
	task_stop(&m->watch_task);
	task_stop(&m->pull_task);
	member_shares_done(m);
	m->runs = false;
}

struct member *member_free(struct member *m)
{
	if (!m)
		return NULL;
	CHECK(!m->runs);
	(void)master_call_free(m->pull_call);
	(void)master_call_free(m->watch_call);
	(void)masters_free(m->masters);
	(void)certify_free(m->certify);
	(void)tls_free(m->tls);
	(void)fd_close(m->identity_fd);
	(void)message_free((ProtobufCMessage *)m->facts);
	(void)pthread_mutex_destroy(&m->lock);
	return mem_free(m);
}
