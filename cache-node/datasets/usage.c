#include "cache-node/datasets/usage.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"
#include "common/message.h"

#define CHEAP_NS  (200 * NS_PER_MS) /* a count that takes less is repeated whenever it is wanted */
#define OTHERS_NS (60 * NS_PER_S) /* other datasets may cache the same objects; that shows within this time */
#define ENTRIES_PER_OBJECT \
	16u /* of a manifest are scanned in the time that a walk needs for one cached object */
#define SUSPECTS_MAX (1u << 18) /* and changes of one sync; beyond, a count looks up every object again */
#define RECORD_BYTES 40u        /* of a dataset in the answer to PEER_USAGE */

_Static_assert(CACHE_DATASETS_MAX *RECORD_BYTES <= PEER_CHUNK_BYTES, "the answer is one frame");

struct count {
	struct node_dataset *dataset;
	const struct ring *ring;
	uint64_t config;
	bool with_total;
	struct usage *usage;
	struct manifest *manifest; /* NULL: this node does not hold it */
	int64_t current_ns;        /* an object that was used since then is part of the version */
	bool knows_suspects;       /* else this count looks up every object, and collects them */
	bool lost_suspect;         /* there was no room for one */
	size_t changes;            /* that the comparison with the previous version has found */
};

static uint64_t name_hash(const char *name, size_t len)
{
	const struct hash256 hash = hash256_of(name, len);

	return get_le64(hash.bytes);
}

/* ---- suspects ---- */

static int compare_hashes(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return (x > y) - (x < y);
}

static int add_suspect(struct usage_suspects *s, const char *key, size_t len)
{
	if (s->count == s->room) {
		size_t room = MAX(2 * s->room, (size_t)64);
		uint64_t *more = room <= SUSPECTS_MAX ? mem_resize(s->hashes, room, sizeof *more) : NULL;
		if (!more)
			return -ENOMEM;
		s->hashes = more;
		s->room = room;
	}
	s->hashes[s->count++] = name_hash(key, len);
	return 0;
}

static bool is_suspect(const struct usage_suspects *s, const char *key)
{
	uint64_t hash = s->count ? name_hash(key, strlen(key)) : 0;

	return s->count && bsearch(&hash, s->hashes, s->count, sizeof hash, compare_hashes);
}

static int note_change(void *ctx, enum manifest_change kind, const struct manifest_entry *old,
		       const struct manifest_entry *new_)
{
	struct count *c = ctx;

	(void)kind, (void)new_;
	if (++c->changes > SUSPECTS_MAX)
		return -E2BIG;
	if (!old || old->type != MANIFEST_FILE)
		return 0;
	return old->key ? add_suspect(&c->dataset->suspects, old->key, old->key_len)
			: add_suspect(&c->dataset->suspects, old->path, old->path_len);
}

/* The suspects are now complete for @head. */
static void settle_suspects(struct usage_suspects *s, const struct catalog_head *head)
{
	if (s->count)
		qsort(s->hashes, s->count, sizeof *s->hashes, compare_hashes);
	s->version = head->version;
	s->config = head->config;
	s->root = head->root;
}

/* Carries the suspects over from the previous version, at the cost of the chunks that differ. False: they were discarded. */
static bool update_suspects(struct count *c, const struct catalog_head *head)
{
	CLEANUP(manifest_free) struct manifest *old = NULL;
	struct usage_suspects *s = &c->dataset->suspects;
	bool usable = s->version && s->config == head->config;

	if (usable && s->version == head->version && hash256_compare(&s->root, &head->root) == 0)
		return true;
	if (usable && s->version + 1 == head->version &&
	    versions_open_held(c->dataset, &s->root, &old) == 0 &&
	    manifest_diff_run(old, c->manifest, &(struct manifest_diff){note_change, c}, NULL) == 0) {
		settle_suspects(s, head);
		return true;
	}
	(void)mem_free(s->hashes);
	*s = (struct usage_suspects){.version = 0};
	return false;
}

/* ---- counting ---- */

static int count_file(void *ctx, const struct manifest_found *f)
{
	const struct count *c = ctx;
	struct cache *cache = c->dataset->all->config.cache;
	uint64_t size = f->e.size, in_stripes = 0;
	struct hash256 id;
	bool shared;

	if (f->e.type != MANIFEST_FILE || !size)
		return 0;
	int r = node_dataset_file_id(c->dataset, c->config, f, &id, &shared);
	if (r)
		return r;
	uint64_t whole = cache_peek(cache, &id, size);
	bool placed = shared && c->ring;
	for (uint64_t i = 0; (placed || size > CACHE_STRIPE_BYTES) && i < stripe_count(size); i++) {
		const struct hash256 stripe = stripe_id(&id, size, i);
		uint64_t bytes = stripe_bytes(size, i),
			 cached = whole == size ? bytes : cache_peek(cache, &stripe, bytes);
		in_stripes += cached;
		if (!placed || (!cached && !c->with_total) || !ring_is_among(c->ring, &id, i, 1))
			continue;
		c->usage->primary += cached;
		c->usage->primary_total += bytes;
	}
	c->usage->total += size;
	c->usage->local += MAX(whole, in_stripes);
	c->usage->unshared += shared ? 0 : MAX(whole, in_stripes);
	return atomic_load(&c->dataset->all->usage.stop) ? -ECANCELED : 0;
}

/* Whether the version has @file, as far as its key tells its path. */
static bool is_listed(const struct count *c, const struct peer_request *file)
{
	char key[MANIFEST_PATH_MAX + 1], path[MANIFEST_PATH_MAX + 1];
	struct manifest_found f;
	size_t len;

	(void)pthread_mutex_lock(&c->dataset->lock);
	const struct dataset_source *s =
		&sources_of_config(c->dataset, file->config)->spec->sources[file->source];
	(void)pthread_mutex_unlock(&c->dataset->lock);
	if (s->kind == SOURCE_HTTP) /* its index may give a file any path */
		return true;
	(void)snprintf(key, sizeof key, "%s%s%s", s->mount_path + 1, s->mount_path[1] ? "/" : "", file->key);
	return name_of_key(key, strlen(key), false, path, &len) == 0 &&
	       manifest_lookup(c->manifest, path, len, &f) == 0 && f.e.size == file->size &&
	       validator_equal(&f.e.validator, &file->validator);
}

static bool is_outdated(struct count *c, const struct peer_request *file)
{
	struct usage_suspects *s = &c->dataset->suspects;

	if ((c->knows_suspects && !is_suspect(s, file->key)) || is_listed(c, file))
		return false;
	if (!c->knows_suspects && add_suspect(s, file->key, strlen(file->key)) != 0)
		c->lost_suspect = true;
	return true;
}

/* If the manifest is not here, every object is taken to be part of the version. */
static int count_object(void *ctx, const struct cache_entry *e)
{
	struct count *c = ctx;
	struct cache *cache = c->dataset->all->config.cache;
	struct peer_request file;

	if (atomic_load(&c->dataset->all->usage.stop))
		return -ECANCELED;
	enum identity identity = objects_identify(c->dataset, e, &file);
	if (identity == IDENTITY_UNKNOWN ||
	    (e->size != file.size && cache_peek(cache, &file.file, file.size) == file.size) ||
	    (c->manifest && e->used_ns < c->current_ns && is_outdated(c, &file)))
		return 0;
	uint64_t cached = e->complete ? e->size : cache_peek(cache, &e->id, e->size);
	c->usage->local += cached;
	c->usage->unshared += identity == IDENTITY_UNSHARED ? cached : 0;
	if (identity != IDENTITY_SHARED || !c->ring || (!e->complete && e->size > CACHE_STRIPE_BYTES))
		return 0;
	for (uint64_t i = e->base / CACHE_STRIPE_BYTES; i < stripe_count(e->base + e->size); i++)
		if (ring_is_among(c->ring, &file.file, i, 1))
			c->usage->primary += MIN(cached, stripe_bytes(file.size, i));
	return 0;
}

int usage_count(struct node_dataset *d, const struct catalog_head *head, const struct ring *ring,
		bool with_total, struct usage *ret)
{
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct cache_dataset_stats held;

	*ret = (struct usage){.version = head->version, .placement = ring ? ring->mark : 0};
	(void)pthread_mutex_lock(&d->lock);
	bool detached = d->detached;
	struct manifest_stats stats = d->stats;
	(void)pthread_mutex_unlock(&d->lock);
	int r = detached ? 0 : versions_open_held(d, &head->root, &m);
	if (r)
		return r;
	if (m)
		manifest_stats_get(m, &stats);
	cache_dataset_stats_get(d->all->config.cache, d->number, &held);
	struct count c = {.dataset = d,
			  .ring = ring,
			  .config = head->config,
			  .with_total = with_total,
			  .usage = ret,
			  .manifest = m,
			  /* Readers may still be at an older version, unless there is none. */
			  .current_ns = head->version == 1 ? head->committed_ns : INT64_MAX};
	if (m &&
	    (with_total || stats.entries <= MAX(SMALL_ENTRIES_MAX, ENTRIES_PER_OBJECT * held.cached_objects)))
		return manifest_scan(m, 0, UINT64_MAX, count_file, &c);
	c.knows_suspects = m && update_suspects(&c, head);
	if (held.cached_objects)
		r = cache_walk(d->all->config.cache, d->number, INT64_MIN, &(size_t){0}, count_object, &c);
	if (m && !r && !c.knows_suspects && !c.lost_suspect)
		settle_suspects(&d->suspects, head);
	ret->total = stats.bytes;
	ret->local = MIN(ret->local, ret->total);
	return r;
}

/* What one round over all datasets shares. */
struct round {
	uint64_t node_changes;
	int64_t others_ns; /* OTHERS_NS, or more if there are many datasets */
};

static bool is_due(const struct usage_state *was, const struct usage_state *now, const struct round *round)
{
	int64_t age_ns = now->counted_ns - was->counted_ns;

	if (was->last.version != now->last.version || hash256_compare(&was->root, &now->root) != 0)
		return true;
	if (was->took_ns > CHEAP_NS && age_ns < 10 * was->took_ns)
		return false;
	return (was->last.placement != now->last.placement && was->last.local) ||
	       was->before.writes != now->before.writes ||
	       was->before.cached_bytes != now->before.cached_bytes ||
	       (was->node_changes != now->node_changes && (was->last.local || age_ns > round->others_ns));
}

static void refresh(void *ctx, struct node_dataset *d)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	const struct round *round = ctx;
	struct usage_state now = {.node_changes = round->node_changes, .counted_ns = clock_mono_ns()};
	struct catalog_head head;

	if (node_dataset_head(d, &head, NULL) != 0)
		return;
	now.root = head.root;
	now.last = (struct usage){.version = head.version, .placement = ring ? ring->mark : 0};
	cache_dataset_stats_get(d->all->config.cache, d->number, &now.before);
	if (!is_due(&d->usage, &now, round)) { /* only this thread writes it */
		LOCK_GUARD(&d->lock);
		if (!d->usage.last.local) /* nothing counts the same under any placement */
			d->usage.last.placement = now.last.placement;
		return;
	}
	if (now.node_changes && usage_count(d, &head, ring, false, &now.last) != 0)
		return;
	now.took_ns = clock_mono_ns() - now.counted_ns;
	LOCK_GUARD(&d->lock);
	d->usage = now;
}

/* Changes when objects come or go; 0 while the cache has never held one. */
static uint64_t node_changes(struct cache *cache)
{
	struct cache_tier_stats tier;
	struct cache_stats stats;

	cache_stats_get(cache, &stats);
	uint64_t sum = stats.sealed;
	for (size_t i = 0; i < cache_tier_count(cache); i++) {
		cache_tier_stats_get(cache, i, &tier);
		sum += tier.bytes_used;
	}
	return sum;
}

static void refresh_all(struct datasets *all)
{
	struct round round = {.node_changes = node_changes(all->config.cache)};

	(void)pthread_mutex_lock(&all->lock);
	round.others_ns = OTHERS_NS * (1 + all->count / 16);
	(void)pthread_mutex_unlock(&all->lock);
	registry_each_unlocked(all, refresh, &round);
}

static void *run(void *arg)
{
	struct datasets *all = arg;
	struct usage_counter *c = &all->usage;

	(void)pthread_setname_np(pthread_self(), "usage");
	LOCK_GUARD(&c->lock);
	while (!atomic_load(&c->stop)) {
		uint64_t round = c->wanted;
		if (round == c->done) {
			(void)pthread_cond_wait(&c->changed, &c->lock);
			continue;
		}
		(void)pthread_mutex_unlock(&c->lock);
		refresh_all(all);
		(void)pthread_mutex_lock(&c->lock);
		c->done = round;
		(void)pthread_cond_broadcast(&c->changed);
	}
	return NULL;
}

void datasets_refresh_usage(struct datasets *all, int64_t timeout_ns)
{
	struct usage_counter *c = &all->usage;
	int64_t deadline_ns = clock_mono_ns() + timeout_ns;

	LOCK_GUARD(&c->lock);
	uint64_t round = ++c->wanted;
	c->runs = c->runs || pthread_create(&c->thread, NULL, run, all) == 0;
	(void)pthread_cond_broadcast(&c->changed);
	while (c->done < round && clock_mono_ns() < deadline_ns)
		clock_cond_wait_until(&c->changed, &c->lock, deadline_ns);
}

void usage_init(struct usage_counter *c)
{
	(void)pthread_mutex_init(&c->lock, NULL);
	clock_cond_init(&c->changed);
}

void usage_stop(struct usage_counter *c)
{
	(void)pthread_mutex_lock(&c->lock);
	atomic_store(&c->stop, true);
	(void)pthread_cond_broadcast(&c->changed);
	(void)pthread_mutex_unlock(&c->lock);
	if (c->runs)
		(void)pthread_join(c->thread, NULL);
}

static void set_available(Larder__V1__DatasetStatus *s, uint64_t bytes)
{
	s->available_bytes = MIN(MAX(bytes, s->content_bytes), s->shown_bytes);
	s->cached_percent = s->shown_bytes ? human_percent(s->available_bytes, s->shown_bytes) : 0;
}

void usage_describe(struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	const struct usage *u = &d->usage.last;
	struct cache_dataset_stats now;

	ASSERT_LOCKED(&d->lock);
	s->shown_version = d->set->spec->version ? d->set->spec->version : d->head.version;
	s->shown_bytes = u->version == s->shown_version && u->total ? u->total : d->stats.bytes;
	s->cross_zone_bytes = peers_cross_zone_bytes(d->all->config.peers, d->number);
	s->peer_bytes = peers_received_bytes(d->all->config.peers, d->number);
	if (u->version != s->shown_version)
		return;
	/* Whatever was evicted since the count may have been part of it. */
	cache_dataset_stats_get(d->all->config.cache, d->number, &now);
	uint64_t evicted = d->usage.before.cached_bytes - MIN(d->usage.before.cached_bytes, now.cached_bytes);
	s->content_bytes = u->local - MIN(u->local, evicted);
	s->primary_bytes = u->primary - MIN(u->primary, evicted);
	s->unshared_bytes = u->unshared - MIN(u->unshared, evicted);
	s->placement = u->placement;
	set_available(s, 0);
}

/* ---- the other nodes ---- */

struct answer {
	uint8_t *bytes;
	size_t len;
};

static void add_record(void *ctx, struct node_dataset *d)
{
	Larder__V1__DatasetStatus s = LARDER__V1__DATASET_STATUS__INIT;
	struct answer *a = ctx;

	LOCK_GUARD(&d->lock);
	usage_describe(d, &s);
	const uint64_t fields[RECORD_BYTES / 8] = {name_hash(d->name, strlen(d->name)), s.shown_version,
						   s.placement, s.content_bytes, s.primary_bytes};
	for (size_t i = 0; s.content_bytes && i < LENGTH(fields); i++, a->len += 8)
		put_le64(a->bytes + a->len, fields[i]);
}

size_t datasets_peer_usage(void *ctx, uint8_t out[PEER_CHUNK_BYTES])
{
	struct answer a = {.bytes = out};

	datasets_refresh_usage(ctx, NS_PER_S);
	datasets_each(ctx, add_record, &a);
	return a.len;
}

static void add_holder(Larder__V1__DatasetStatus *s, const char *node, uint64_t bytes)
{
	Larder__V1__Holder holder = LARDER__V1__HOLDER__INIT;
	Larder__V1__Holder **more = bytes ? mem_resize(s->holders, s->n_holders + 1, sizeof *more) : NULL;

	if (!more)
		return;
	holder.node = (char *)(uintptr_t)node; /* only read */
	holder.bytes = bytes;
	s->holders = more;
	more[s->n_holders] = message_copy(&holder.base);
	s->n_holders += more[s->n_holders] != NULL;
}

/* Each stripe has one primary owner among nodes that agree on the placement, so their sum counts no byte twice. */
static void add_answers(Larder__V1__DatasetStatus *s, const struct peer_exchange *answers, size_t count)
{
	uint64_t available = s->primary_bytes + s->unshared_bytes;
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", s->namespace_, s->name);
	uint64_t hash = name_hash(name, strlen(name));
	for (size_t i = 0; i < count; i++)
		for (size_t at = 0; at + RECORD_BYTES <= answers[i].reply_len; at += RECORD_BYTES) {
			const uint8_t *record = answers[i].reply + at;
			if (get_le64(record) != hash || get_le64(record + 8) != s->shown_version)
				continue;
			add_holder(s, answers[i].node->name, get_le64(record + 24));
			available += get_le64(record + 16) == s->placement ? get_le64(record + 32) : 0;
		}
	set_available(s, available);
}

void datasets_add_cluster_usage(struct datasets *all, Larder__V1__DatasetStatus *const *statuses,
				size_t count)
{
	CLEANUP(peer_members_unref) struct peer_members *m = peers_members(all->config.peers);
	bool has_data =
		false; /* else no node holds any, and nodes that are starting need not connect to all others */

	for (size_t i = 0; i < count; i++)
		has_data |= statuses[i]->shown_bytes > 0;
	size_t others = m && has_data ? m->list->n_nodes - 1 : 0;
	struct peer_exchange *x = others ? mem_calloc(others, sizeof *x) : NULL;

	if (!x)
		return;
	for (size_t i = 0; i < others; i++)
		x[i] = (struct peer_exchange){
			.node = m->list->nodes[i + 1],
			.call = {.request = {.kind = PEER_USAGE, .length = PEER_CHUNK_BYTES},
				 .timeout_ns = 2 * NS_PER_S}};
	peers_exchange(all->config.peers, x, others);
	for (size_t i = 0; i < count; i++) {
		add_holder(statuses[i], m->list->nodes[PEER_SELF]->name, statuses[i]->content_bytes);
		add_answers(statuses[i], x, others);
	}
	for (size_t i = 0; i < others; i++)
		(void)mem_free(x[i].reply);
	(void)mem_free(x);
}
