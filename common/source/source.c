/*
 * What all kinds of sources have in common: making and freeing them, the set of running operations, the counters.
 *
 * Life of an operation: begin (linked in source->ops) -> runs on threads of the loop -> done callback -> end (unlinked,
 * freed). Other threads only set bits in `wants` and poke; the kind looks at the bits on its own thread.
 */
#include "common/source/connections.h"
#include "common/source/kind.h"

#include <errno.h>
#include <string.h>
#include <sys/resource.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/denial.h"
#include "common/source/long_requests.h"
#include "common/workload.h"

enum {
	CONNECTIONS_PER_THREAD = 32,
	CONNECTIONS_DEFAULT_MIN = 128,
	SHARD_CONNECTIONS_MIN = 16,
	BLOCKING_THREADS_MIN = 4,
	DESCRIPTOR_SHARE = 16
};
/* A shard with fewer operations takes the next read, so that a light load stays on few threads and warm connections. */
enum { SHARD_LIGHT_LOAD = 2 };
/* Retries: a fifth of the requests, and ten a second in any case. Hedged requests: one in fifty, ten saved up at most. */
enum { RETRY_SHARE_MILLI = 200, RETRY_FLOOR = 10, RETRY_CAP = 100, HEDGE_SHARE_MILLI = 20, HEDGE_CAP = 10 };
/* Slow bodies that are requested again: one read in twenty, four saved up at most. */
enum { BODY_SHARE_MILLI = 50, BODY_CAP = 4 };
#define BURST_NS (100 * NS_PER_MS)

static uint32_t default_connections(const struct source_loop *loop)
{
	rlim_t count = MAX(loop->count * CONNECTIONS_PER_THREAD, (uint32_t)CONNECTIONS_DEFAULT_MIN);
	struct rlimit files;

	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		count = MIN(count, MAX(files.rlim_cur / DESCRIPTOR_SHARE, (rlim_t)SHARD_CONNECTIONS_MIN));
	return (uint32_t)count;
}

static uint32_t shards_for(uint32_t connections, uint32_t threads)
{
	return MAX(MIN(connections / SHARD_CONNECTIONS_MIN, threads), 1u);
}

static void limits_init(struct source_limits *l, const struct source_config *c, uint32_t connections)
{
	const uint64_t rates[] = {[RATE_REQUESTS] = c->requests_per_second,
				  [RATE_DOWNLOAD] = c->bandwidth,
				  [RATE_UPLOAD] = c->write_bandwidth};

	for (size_t i = 0; i < SOURCE_RATES; i++) {
		bucket_init(&l->rates[i], rates[i], BURST_NS);
		l->has_rate[i] = rates[i] != 0;
	}
	throttle_init(&l->throttle, connections);
	throttle_init(&l->write_throttle, connections);
	budget_init(&l->retry_budget, RETRY_SHARE_MILLI, RETRY_FLOOR, RETRY_CAP);
	budget_init(&l->hedge_budget, c->without_hedging ? 0 : HEDGE_SHARE_MILLI, 0, HEDGE_CAP);
	l->hedge_budget.tokens_micro = 0; /* they must be earned */
	budget_init(&l->body_budget, c->without_hedging ? 0 : BODY_SHARE_MILLI, 0, BODY_CAP);
	if (c->without_hedging)
		l->body_budget.tokens_micro = 0;
}

struct source_limits *source_limits_lock(struct source *s)
{
	pthread_mutex_lock(&s->primary->limits.lock);
	return &s->primary->limits;
}

void source_limits_unlock(struct source *s)
{
	pthread_mutex_unlock(&s->primary->limits.lock);
}

uint32_t source_shard_window(struct source *s, uint32_t window, bool of_writes)
{
	uint32_t open = shards_for(window, s->primary->shard_count);

	atomic_store(&s->primary->shards_open[of_writes], open);
	return MIN((window + open - 1) / open, s->connections);
}

/* Adds a shard to *@primary, or makes the primary if that is NULL. After a failure the caller frees *@primary. */
static int add_shard(struct source_loop *loop, const struct source_config *c, struct source **primary,
		     struct err *err)
{
	struct source *s = NULL;
	int rc = source_constructor_of(c->kind)(loop, c, &s, err);

	if (rc < 0)
		return rc;
	if (*primary) {
		s->next_shard = (*primary)->next_shard;
		(*primary)->next_shard = s;
	} else {
		*primary = s;
	}
	s->primary = *primary;
	s->primary->shard_count++;
	s->loop = loop;
	blocking_pool_init(&s->blocking, MAX(source_loop_default_threads(), (uint32_t)BLOCKING_THREADS_MIN),
			   loop->blocking);
	list_init(&s->ops);
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_mutex_init(&s->limits.lock, NULL);
	(void)pthread_cond_init(&s->idle, NULL);
	s->observer = c->observer;
	s->label = mem_strdup(c->label);
	return s->label ? 0 : -ENOMEM;
}

int source_new(struct source_loop *loop, const struct source_config *config, struct source **ret,
	       struct err *err)
{
	struct source_config c = *config;
	CLEANUP(source_free) struct source *s = NULL;
	uint32_t connections = c.connections_max ? c.connections_max : default_connections(loop);
	uint32_t shards = shards_for(connections, loop->count), first = atomic_fetch_add(&loop->next, 1),
		 i = 0;

	if (!c.label || !*c.label)
		c.label = "source";
	if (connections > HTTP_CONNECTIONS_MAX)
		return err_set(err, -EINVAL, "%s: at most %d connections, not %u", c.label,
			       HTTP_CONNECTIONS_MAX, connections);
	if (!source_constructor_of(c.kind))
		return err_set(err, -ERR_UNSUPPORTED,
			       "%s: this version of Larder does not support this kind of source", c.label);
	do {
		c.connections_max = connections / shards + (i < connections % shards);
		int rc = add_shard(&loop[(first + i) % loop->count], &c, &s, err);
		if (rc < 0)
			return rc == -ENOMEM ? err_set(err, rc, "%s: out of memory", c.label) : rc;
	} while (++i < shards && s->kind->can_spread);
	limits_init(&s->limits, &c, connections);
	s->shards_open[0] = s->shards_open[1] = s->shard_count;
	s->party = c.party;
	atomic_store(&s->request_bytes, pace_bytes(&s->pace, SOURCE_REQUEST_MIN, SOURCE_REQUEST_MAX));
	*ret = TAKE(s);
	return 0;
}

/* Cancels the operations of a shard, and those that start later, and waits for them. */
static void drain_shard(struct source *s)
{
	pthread_mutex_lock(&s->lock);
	s->closing = true;
	list_for_each (pos, &s->ops)
		source_op_cancel(LIST_ENTRY(pos, struct source_op, node));
	while (!list_empty(&s->ops))
		pthread_cond_wait(&s->idle, &s->lock);
	pthread_mutex_unlock(&s->lock);
}

struct source *source_free(struct source *s)
{
	/* A callback may start another operation. That runs on the primary now, which is therefore drained last. */
	if (!s)
		return NULL;
	atomic_store(&s->freeing, true);
	for (int pass = 0; pass < 2;
	     pass++) { /* a callback of the first pass may have chosen its shard earlier */
		for (struct source *shard = s->next_shard; shard; shard = shard->next_shard)
			drain_shard(shard);
		drain_shard(s);
	}
	while (s) {
		struct source *next = s->next_shard;
		s->kind->done(s);
		blocking_pool_done(&s->blocking);
		(void)pthread_cond_destroy(&s->idle);
		(void)pthread_mutex_destroy(&s->limits.lock);
		(void)pthread_mutex_destroy(&s->lock);
		mem_free(s->label);
		mem_free(s->notices);
		mem_free(s);
		s = next;
	}
	return NULL;
}

static bool name_starts_with(const char *key, size_t len, const char *prefix)
{
	const char *slash = memrchr(key, '/', len), *name = slash ? slash + 1 : key;

	return (size_t)(key + len - name) >= strlen(prefix) && memcmp(name, prefix, strlen(prefix)) == 0;
}

bool source_is_temporary(const char *key, size_t len)
{
	return name_starts_with(key, len, SOURCE_TEMPORARY_PREFIX);
}

bool source_is_hidden(const char *key, size_t len)
{
	return source_is_temporary(key, len) || name_starts_with(key, len, SOURCE_SPILL_PREFIX) ||
	       name_starts_with(key, len, SOURCE_KEPT_PREFIX);
}

struct source *source_idle_shard(struct source *s, bool for_write)
{
	struct source *best = s;

	if (atomic_load(&s->freeing))
		return s;
	for (uint32_t left = atomic_load(&s->shards_open[for_write]); s && left > 0;
	     s = s->next_shard, left--) {
		uint32_t load = atomic_load(&s->load);
		if (load < SHARD_LIGHT_LOAD)
			return s;
		if (load < atomic_load(&best->load))
			best = s;
	}
	return best;
}

void source_op_begin(struct source *s, struct source_op *op)
{
	op->source = s;
	workload_charge(workload_claim(), WORKLOAD_STORE_REQUESTS, 1);
	pthread_mutex_lock(&s->lock);
	list_push_back(&s->ops, &op->node);
	atomic_fetch_add(&s->load, 1);
	if (s->closing)
		atomic_fetch_or(&op->wants, WANT_CANCEL);
	pthread_mutex_unlock(&s->lock);
}

void source_op_count(struct source_op *op, int status)
{
	struct source *s = op->source;

	if (status < 0 && status != -ECANCELED)
		atomic_fetch_add(&s->errors, 1);
	if (status == -EACCES && !op->archived) {
		atomic_fetch_add(&s->denied, 1);
		atomic_store(&s->primary->denied_ns, clock_mono_ns());
	} else if ((status >= 0 || status == -ENOENT) && source_denied_ns(s)) {
		source_denial_forget(s);
	}
}

int64_t source_denied_ns(struct source *s)
{
	return atomic_load(&s->primary->denied_ns);
}

void source_denial_forget(struct source *s)
{
	atomic_store(&s->primary->denied_ns, 0);
}

void source_report_read(struct source *s, const char *key, int status, const struct err *err)
{
	if (s->observer.read_ended)
		s->observer.read_ended(s->observer.ctx, s->observer.tag, key, status, err);
}

void source_op_end(struct source_op *op)
{
	struct source *s = op->source;

	pthread_mutex_lock(&s->lock);
	list_remove(&op->node);
	atomic_fetch_sub(&s->load, 1);
	if (list_empty(&s->ops))
		pthread_cond_broadcast(&s->idle);
	pthread_mutex_unlock(&s->lock); /* @s may be gone from here */
}

void source_op_cancel(struct source_op *op)
{
	atomic_fetch_or(&op->wants, WANT_CANCEL);
	op->source->kind->poke(op);
}

void source_op_resume(struct source_op *op)
{
	atomic_fetch_or(&op->wants, WANT_RESUME);
	op->source->kind->poke(op);
}

void source_op_hurry(struct source_op *op)
{
	atomic_fetch_or(&op->wants, WANT_HURRY);
	op->source->kind->poke(op);
}

int source_set_credential(struct source *s, const struct source_credential *c)
{
	int rc = 0;

	for (; s && rc == 0; s = s->next_shard)
		rc = s->kind->set_credential(s, c);
	return rc;
}

int source_list(struct source *s, const struct source_list_request *request, struct source_op **ret)
{
	pthread_mutex_lock(&s->lock);
	if (!request->continues)
		memset(s->noticed, 0, sizeof s->noticed);
	if (!request->continues && (!request->prefix || !*request->prefix))
		s->notices = mem_free(s->notices);
	pthread_mutex_unlock(&s->lock);
	return s->kind->list(s, request, ret);
}

int source_stat(struct source *s, const struct source_stat_request *request, struct source_op **ret)
{
	return s->kind->stat(s, request, ret);
}

int source_read(struct source *s, const struct source_read_request *request, struct source_op **ret)
{
	CHECK(request->length > 0);
	CHECK(request->offset <= request->object_size &&
	      request->length <= request->object_size - request->offset);
	bool spread = s->next_shard && s->kind->can_spread(s, request);
	return s->kind->read(spread ? source_idle_shard(s, false) : s, request, ret);
}

void source_took(struct source *s, uint64_t bytes, int64_t first_ns, int64_t whole_ns)
{
	pthread_mutex_lock(&s->lock);
	pace_took(&s->pace, clock_mono_ns(), bytes, first_ns, whole_ns);
	atomic_store(&s->request_bytes, pace_bytes(&s->pace, SOURCE_REQUEST_MIN, SOURCE_REQUEST_MAX));
	atomic_store(&s->doublings, pace_doublings(&s->pace));
	atomic_store(&s->far, pace_is_far(&s->pace));
	pthread_mutex_unlock(&s->lock);
}

uint64_t source_round_trip_bytes(const struct source *s)
{
	return s->costly_requests ? SOURCE_REQUEST_MAX : atomic_load(&s->request_bytes);
}

uint64_t source_request_bytes(const struct source *s)
{
	if (atomic_load(&s->wants_large_reads))
		return SOURCE_REQUEST_MAX;
	return MIN(source_round_trip_bytes(s) << atomic_load(&s->doublings), SOURCE_REQUEST_MAX);
}

uint32_t source_reads_beside(const struct source *s)
{
	enum { LEAST = 2, MOST = 16 }; /* one is under way while another ends; more would be tiny */

	if (s->costly_requests || atomic_load(&s->wants_large_reads))
		return MAX(s->shard_count, (uint32_t)LEAST);
	if (!atomic_load(&s->far))
		return LEAST;
	uint32_t reads =
		s->connections ? MIN(s->connections, (uint32_t)MOST) * MAX(s->shard_count / 2, 1u) : MOST;
	return MAX(reads >> atomic_load(&s->doublings), (uint32_t)LEAST);
}

uint32_t source_connections(const struct source *s)
{
	enum { NOMINAL = 32 };

	return s->connections ? s->connections * s->shard_count : NOMINAL;
}

uint32_t source_long_requests(const struct source *s)
{
	return s->costly_requests ? s->connections / 2 : 0; /* all may be on one shard */
}

void source_stats_get(struct source *s, struct source_stats *ret)
{
	*ret = (struct source_stats){.left_out = source_notice_get(s, SOURCE_NOTICE_SPECIAL).count,
				     .too_long = source_notice_get(s, SOURCE_NOTICE_TOO_LONG).count};
	for (; s; s = s->next_shard) {
		ret->requests += atomic_load(&s->requests);
		for (size_t i = 0; i < SOURCE_REQUEST_KINDS; i++)
			ret->by_kind[i] += atomic_load(&s->by_kind[i]);
		ret->retries += atomic_load(&s->retries);
		ret->hedges += atomic_load(&s->hedges);
		ret->errors += atomic_load(&s->errors);
		ret->bytes += atomic_load(&s->bytes);
		ret->denied += atomic_load(&s->denied);
		ret->first_byte_ns_sum += atomic_load(&s->first_byte_ns_sum);
		ret->first_byte_count += atomic_load(&s->first_byte_count);
	}
}
