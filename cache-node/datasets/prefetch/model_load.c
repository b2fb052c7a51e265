/*
 * Fetches the shards of a model ahead of the program that loads it (docs/design/fetching.md). Each model has a task while that
 * lasts. Shards that are recognized only by their first bytes belong together if they are open in one directory. A shard of
 * which this node keeps no copy is cached by its owners instead.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/cache/fill/feed.h"
#include "cache-node/cache/table/plan.h"
#include "cache-node/cache/table/weights.h"
#include "cache-node/cache/table/weights_name.h"
#include "cache-node/datasets/prefetch/prefetch.h"
#include "cache-node/datasets/prefetch/shuffle.h"
#include "cache-node/datasets/writable.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"

#define SIBLINGS_AFTER_BYTES (UINT64_C(16) << 20) /* read, before other shards are fetched */
#define UNRECOGNIZED_DIVISOR 12u /* of the credit: such a file gets twice what was read of it */
#define PULLS_MAX            (PLAN_URGENT_BYTES / CACHE_STRIPE_BYTES)
#define POLL_NS              (10 * NS_PER_MS)

struct loading_models {
	struct loading_model {
		const char *path; /* of one of its shards, borrowed; NULL: the entry is free */
		bool is_unnamed;  /* as in the Hugging Face cache, whose files are named by their hashes */
	} items[16];
};

const struct dataset_part model_load_part = {.size = sizeof(struct loading_models)};

struct shard {
	struct cache_object *object; /* a reference */
	struct weights_state state;  /* as of the last poll */
	struct cache_load load;
	enum { SHARD_WAITING, SHARD_LOADING, SHARD_PULLING } phase;
	bool is_read; /* since this load began */
	bool is_held;
	uint64_t next_stripe, stripes_left; /* while it is pulled */
};

struct model_load {
	struct node_dataset *dataset; /* a reference */
	struct ring *ring;            /* a reference; may be NULL */
	struct loading_model *slot;
	const char *path; /* of the first shard that was read */
	struct weights_name name;
	uint64_t bytes; /* of all shards; an estimate until they are listed */
	uint64_t read_bytes;
	int64_t read_ns;
	bool is_awaited; /* an open has waited for a shard, so all of the model is wanted */
	bool is_listed;
	struct prefetcher prefetcher;
	atomic_uint running; /* loads */
	atomic_int error;
	size_t count;
	struct shard shards[]; /* name.shards of them, in the order of loading */
};

static bool is_wanted(const struct model_load *m)
{
	LOCK_GUARD(&m->dataset->lock);
	return warming_is_allowed(m->dataset) && clock_mono_ns() - m->read_ns < SHUFFLE_IDLE_NS;
}

/* The shards of a model that does not fit would evict each other before they are read. */
static bool reserve(struct model_load *m)
{
	struct node_dataset *d = m->dataset;
	uint64_t room = warming_room(d, m->shards->state.is_streamed ? m->ring : NULL);
	uint64_t wanted = m->is_listed ? m->bytes : m->shards->state.file.size;

	return cache_bytes_needed(m->bytes) <= room &&
	       prefetcher_reserve(&m->prefetcher, d->all->config.cache, d->number, cache_bytes_needed(wanted),
				  room);
}

/* ---- finding the other shards ---- */

struct siblings {
	struct model_load *model;
	uint64_t config;
	size_t count;
	size_t own; /* index of the shard that the model has already; SIZE_MAX: it was not found */
	struct cache_object *objects[WEIGHTS_SHARDS_MAX]; /* references */
	size_t entries_left;
};

static int add_sibling(void *ctx, const struct manifest_found *f)
{
	struct siblings *s = ctx;
	struct cache_object *o;

	if (!s->entries_left-- || s->count == s->model->name.shards)
		return -E2BIG;
	bool is_unnamed = s->model->slot->is_unnamed;

	if (!f || (is_unnamed ? f->e.size < WEIGHTS_FILE_BYTES_MIN
			      : !weights_name_same_model(f->e.path, s->model->path)))
		return 0;
	int r = node_dataset_object(s->model->dataset, s->config, f, &o, NULL);
	if (r)
		return r;
	if (is_unnamed && !(weights_is_open(o) && weights_state_of(o).is_recognized)) {
		(void)cache_put(o);
		return 0;
	}
	weights_watch(o, f->e.path);
	s->own = o == s->model->shards->object ? s->count : s->own;
	s->objects[s->count++] = o;
	return 0;
}

/* A listing without the file that is being read shows another version of the model, and is ignored. */
static void list_siblings(struct model_load *m)
{
	const struct dataset_walker *walker = warming_walker(m->dataset);
	CLEANUP(free_str) char *prefix = mem_strndup(m->path, m->name.number_at);
	struct siblings s = {.model = m, .own = SIZE_MAX, .entries_left = (size_t)8 * WEIGHTS_SHARDS_MAX};

	(void)node_dataset_current_spec(m->dataset, &s.config);
	if (prefix && walker->list) /* after an error, the shards found so far are loaded */
		(void)walker->list(walker->ctx, m->dataset, prefix, add_sibling, &s);
	m->is_listed = true;
	m->bytes = m->shards->state.file.size;
	for (size_t i = 1; s.own != SIZE_MAX && i < s.count; i++) {
		struct shard *shard = &m->shards[m->count++];
		shard->object = cache_ref(s.objects[(s.own + i) % s.count]);
		shard->state = weights_state_of(shard->object);
		m->bytes += shard->state.file.size;
	}
	for (size_t i = 0; i < s.count; i++)
		(void)cache_put(s.objects[i]);
	if (!reserve(m))
		m->error = -ENOSPC;
}

/* ---- fetching ---- */

/* A reader of the file gets the message from its own fetch. */
static void on_loaded(struct cache_load *load, int status, UNUSED const struct err *err)
{
	struct model_load *m = load->ctx;

	if (status)
		m->error = status;
	m->running--;
}

static void start_shard(struct model_load *m, struct shard *s)
{
	s->phase = s->state.is_streamed ? SHARD_PULLING : SHARD_LOADING;
	if (s->phase == SHARD_PULLING) {
		s->next_stripe = s->state.offset / CACHE_STRIPE_BYTES;
		s->stripes_left = ring_is_striped(m->ring) && !s->state.file.route.split
					  ? stripe_count(s->state.file.size)
					  : 0;
		return;
	}
	s->load = (struct cache_load){.done = on_loaded,
				      .ctx = m,
				      .stays_in_memory = m->is_awaited && m->bytes <= meminfo_left(true) / 4};
	m->running++;
	cache_use(s->object, m->dataset->number);
	s->is_held = !s->is_read;
	if (s->is_held)
		cache_hold(s->object); /* a full cache evicts unread files first */
	prefetcher_load(&m->prefetcher, s->object, &s->load);
}

/* Has the owners cache the next stripes, and waits for that. */
static void pull_stripes(struct model_load *m)
{
	struct peer_exchange pulls[PULLS_MAX];
	size_t count = 0, failed = 0;

	for (struct shard *s = m->shards; s < m->shards + m->count; s++) {
		for (; s->stripes_left && count < PULLS_MAX &&
		       prefetcher_spend(&m->prefetcher, CACHE_STRIPE_BYTES);
		     s->stripes_left--) {
			uint64_t stripe = s->next_stripe++ % stripe_count(s->state.file.size);
			prefetcher_note_guess(PREFETCH_MODEL, s->object, CACHE_STRIPE_BYTES);
			count += warming_prepare_pull(m->dataset, m->ring, &s->state.file, stripe,
						      &pulls[count]);
		}
	}
	if (count)
		peers_exchange(m->dataset->all->config.peers, pulls, count);
	for (size_t i = 0; i < count; i++) {
		failed += pulls[i].result != PEER_OK && pulls[i].result != PEER_PRESENT;
		(void)mem_free(pulls[i].reply);
	}
	if (2 * failed > count)
		m->error = -EIO;
}

static uint64_t missing_bytes(const struct shard *s)
{
	uint64_t size = s->state.file.size;

	return s->phase == SHARD_LOADING ? size - MIN(size, cache_object_cached_bytes(s->object))
					 : s->stripes_left * CACHE_STRIPE_BYTES;
}

/* Turns what was read since the last call into credit. */
static void follow_readers(struct model_load *m)
{
	for (struct shard *s = m->shards; s < m->shards + m->count; s++) {
		const struct weights_state now = weights_state_of(s->object);
		uint64_t bytes = now.read_bytes - s->state.read_bytes;
		bool has_waited = now.waits != s->state.waits;

		s->state = now;
		if (!bytes && !has_waited)
			continue;
		s->is_read = true;
		m->is_awaited |= has_waited;
		m->read_bytes += bytes;
		prefetcher_earn(&m->prefetcher, has_waited          ? now.file.size
						: now.is_recognized ? bytes
								    : bytes / UNRECOGNIZED_DIVISOR);
		m->read_ns = clock_mono_ns();
	}
}

/* Starts the shards that are being read, and the next ones as the earlier ones come to their end. False: all work is done. */
static bool advance(struct model_load *m)
{
	bool wants_siblings = m->is_awaited || m->read_bytes >= SIBLINGS_AFTER_BYTES,
	     has_more = !m->is_listed;
	uint64_t missing = 0;

	for (const struct shard *s = m->shards; s < m->shards + m->count; s++)
		missing += missing_bytes(s);
	for (struct shard *s = m->shards; s < m->shards + m->count; s++) {
		if (s->phase == SHARD_WAITING &&
		    (s->is_read || (wants_siblings && missing < PLAN_URGENT_BYTES))) {
			start_shard(m, s);
			missing += missing_bytes(s);
		}
		has_more |= s->phase == SHARD_WAITING || s->stripes_left;
	}
	if (wants_siblings && !m->is_listed)
		list_siblings(m);
	else
		pull_stripes(m);
	return has_more || m->running;
}

/* What a reader is fed earns no credit, because it makes no request for it. So feeding pauses when the credit is spent. */
static void feed_readers(struct model_load *m)
{
	bool is_enabled = m->read_bytes >= SIBLINGS_AFTER_BYTES && m->prefetcher.credit > 0;

	for (const struct shard *s = m->shards; s < m->shards + m->count; s++) {
		cache_feed_enable(s->object, is_enabled && s->phase == SHARD_LOADING);
		if (feed_is_running(s->object))
			m->read_ns = clock_mono_ns();
	}
}

static void pause_briefly(void)
{
	(void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
}

static void stop_loads(struct model_load *m)
{
	for (struct shard *s = m->shards; s < m->shards + m->count; s++) {
		if (s->phase != SHARD_LOADING)
			continue;
		cache_feed_enable(s->object, false);
		cache_load_cancel(s->object, &s->load);
		if (s->is_held)
			cache_close(s->object);
	}
	while (m->running)
		pause_briefly();
}

/* ---- the task ---- */

static void model_load_free(struct model_load *m)
{
	prefetcher_release(&m->prefetcher);
	(void)pthread_mutex_lock(&m->dataset->lock);
	m->slot->path = NULL;
	(void)pthread_mutex_unlock(&m->dataset->lock);
	for (size_t i = 0; i < m->count; i++)
		(void)cache_put(m->shards[i].object);
	(void)ring_unref(m->ring);
	(void)datasets_unref(m->dataset);
	(void)mem_free(m);
}

static void run(void *arg)
{
	struct model_load *m = arg;

	log_write(LOG_DEBUG, "a model is being read; fetching it ahead of the reader",
		  LOG_STR("dataset", m->dataset->name), LOG_STR("path", m->path), NULL);
	for (follow_readers(m); is_wanted(m) && !m->error && advance(m); follow_readers(m)) {
		feed_readers(m);
		pause_briefly();
	}
	int error = m->error;
	stop_loads(m);
	if (error)
		log_write(LOG_INFO, "stopped fetching a model ahead of its reader",
			  LOG_STR("dataset", m->dataset->name), LOG_STR("path", m->path),
			  LOG_STR("reason", err_text(error)), NULL);
	/* These readers would start the same work again at once. */
	for (size_t i = 0; i < m->count; i++)
		if (error || (m->shards[i].phase == SHARD_PULLING && !m->shards[i].stripes_left))
			weights_mute(m->shards[i].object, clock_mono_ns() + SHUFFLE_IDLE_NS);
	model_load_free(m);
}

static size_t directory_len(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) + 1 : 0;
}

static bool is_same_model(struct loading_model a, struct loading_model b)
{
	size_t len = directory_len(a.path);

	return a.is_unnamed && b.is_unnamed ? len == directory_len(b.path) && memcmp(a.path, b.path, len) == 0
					    : weights_name_same_model(a.path, b.path);
}

/* A free entry of loading_models; NULL if there is none, or @model has one already. */
static struct loading_model *find_slot(struct node_dataset *d, struct loading_model model)
{
	struct loading_models *models = d->parts[PART_MODEL_LOAD];
	struct loading_model *slot = NULL;

	for (size_t i = 0; warming_is_allowed(d) && i < LENGTH(models->items); i++) {
		if (!models->items[i].path)
			slot = &models->items[i];
		else if (is_same_model(models->items[i], model))
			return NULL;
	}
	return slot;
}

/* Takes a slot and the reference of @d, unless it returns NULL. */
static struct model_load *model_load_new(struct node_dataset *d, const struct weights_state *first)
{
	struct weights_name name;
	const struct loading_model model = {first->path,
					    !weights_name_parse(first->path, &name) && first->is_recognized};
	uint64_t bytes = first->file.size * name.shards;

	if (model.is_unnamed)
		name = (struct weights_name){.shards = WEIGHTS_SHARDS_MAX,
					     .number_at = directory_len(model.path)};
	LOCK_GUARD(&d->lock);
	struct loading_model *slot = find_slot(d, model);
	struct model_load *m = slot ? mem_calloc(1, sizeof *m + name.shards * sizeof *m->shards) : NULL;
	if (!m)
		return NULL;
	*slot = model;
	m->dataset = d;
	m->prefetcher.kind = PREFETCH_MODEL;
	m->slot = slot;
	m->path = model.path;
	m->name = name;
	m->bytes = bytes;
	m->is_listed = name.shards == 1;
	return m;
}

void model_load_start(struct node_dataset *d, struct cache_object *o)
{
	struct weights_state state = weights_state_of(o);
	struct model_load *m = model_load_new(d, &state);

	if (!m) {
		(void)datasets_unref(d);
		return;
	}
	/* The rest of a file that is half read costs less than what was read. */
	bool is_trusted = state.waits || state.read_bytes >= state.file.size / 2 ||
			  prefetcher_is_trusted(&m->prefetcher, o, state.read_bytes);
	/* Only what caused this report earns credit: an earlier load may have spent the rest. */
	state.read_bytes -= MIN(state.read_bytes, MAX(state.reported_bytes, WEIGHTS_START_BYTES));
	state.waits = 0;
	m->shards[m->count++] = (struct shard){.object = cache_ref(o), .state = state};
	m->ring = node_dataset_ring(d);
	if (!is_trusted || !reserve(m) || task_spawn("model-load", d->name, run, m) != 0)
		model_load_free(m);
}
