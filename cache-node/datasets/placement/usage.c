/*
 * Counts how much of a dataset's current version is cached.
 *
 * The cache's own counters cannot tell: they include older versions and file system overhead. One task counts, only when a status
 * is wanted and the cache has changed. A large dataset is counted once for each version, by walking what is cached or,
 * where that is about as short, by scanning the manifest. From then on its sums follow the cache's log of changes.
 * Where they cannot, the task spends at most a tenth of its time on counting the dataset again.
 */
#include "cache-node/datasets/placement/stripes.h"
#include "cache-node/datasets/placement/usage_sums.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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

/* Guarded by node_dataset.lock. */
struct usage_state {
	struct usage last;
	struct hash256 root;
	struct cache_dataset_stats before; /* when the count began */
	uint64_t node_changes;             /* the same for the whole cache */
	int64_t counted_ns, took_ns;       /* of the last full count */
	bool is_stale;                     /* the running sums were given up since */
};

/* The running sums of a large dataset. Only the task uses it. */
struct usage_running {
	const void *set; /* the sources that they are for; NULL: there are none */
	struct usage_sums sums;
	struct ring *ring;  /* a reference, or NULL */
	uint64_t position;  /* in the cache's log of changes */
	bool was_scanned;   /* so they include objects that only other datasets are charged for ... */
	bool others_cached; /* ... and there may be more of those now */
};

/* The keys that may be cached although a version lacks them, so that a count looks only those up in its manifest.
 * Only the task uses it. */
struct usage_suspects {
	uint64_t version, config; /* that they are complete for; version 0: none */
	struct hash256 root;
	uint64_t *hashes; /* of the keys; owned */
	size_t count, room;
};

struct dataset_usage {
	struct usage_state state;
	struct usage_running running;
	struct usage_suspects suspects;
};

static struct dataset_usage *usage_of(const struct node_dataset *d)
{
	return d->parts[PART_USAGE];
}

static struct task *task_of(const struct datasets *all)
{
	return all->parts[PART_USAGE];
}

struct count {
	struct node_dataset *dataset;
	const struct ring *ring;
	uint64_t config;
	bool with_total;
	struct usage *usage;
	struct usage_sums *sums;
	uint64_t *
		position; /* unless NULL, gets the end of the cache's log before a large dataset is counted */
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
	return old->key ? add_suspect(&usage_of(c->dataset)->suspects, old->key, old->key_len)
			: add_suspect(&usage_of(c->dataset)->suspects, old->path, old->path_len);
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
	struct usage_suspects *s = &usage_of(c->dataset)->suspects;
	bool usable = s->version && s->config == head->config;

	if (usable && s->version == head->version && hash256_compare(&s->root, &head->root) == 0)
		return true;
	if (usable && s->version + 1 == head->version &&
	    dataset_open_manifest(c->dataset, &s->root, &old) == 0 &&
	    manifest_diff_run(old, c->manifest, &(struct manifest_diff){note_change, c}, NULL) == 0) {
		settle_suspects(s, head);
		return true;
	}
	(void)mem_free(s->hashes);
	*s = (struct usage_suspects){.version = 0};
	return false;
}

/* ---- counting ---- */

static int count_peeked(const struct count *c, struct usage_object *o)
{
	o->cached = cache_peek(c->dataset->all->config.cache, &o->id, o->size);
	return o->cached ? usage_sums_put(c->sums, o, c->ring) : 0;
}

static int count_file(void *ctx, const struct manifest_found *f)
{
	const struct count *c = ctx;
	struct usage_object o = {.file_size = f->e.size};

	if (f->e.type != MANIFEST_FILE || !o.file_size)
		return 0;
	int r = node_dataset_file_id(c->dataset, c->config, f, &o.file, &o.shared);
	for (uint64_t i = 0; !r && i < stripe_count(o.file_size); i++) {
		o.id = stripe_id(&o.file, o.file_size, i);
		o.base = i * CACHE_STRIPE_BYTES;
		o.size = stripe_bytes(o.file_size, i);
		r = count_peeked(c, &o);
		if (c->with_total && o.shared && c->ring && ring_is_among(c->ring, &o.file, i, 1))
			c->usage->primary_total += o.size;
	}
	if (!r && o.file_size > CACHE_STRIPE_BYTES)
		r = count_peeked(
			c, &(struct usage_object){o.file, o.file, o.file_size, 0, o.file_size, 0, o.shared});
	c->usage->total += o.file_size;
	return cancel_is_requested(&task_of(c->dataset->all)->cancel) ? -ECANCELED : r;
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
	if (s->kind == SOURCE_HTTP || s->kind == SOURCE_OCI) /* the key does not tell the path */
		return true;
	(void)snprintf(key, sizeof key, "%s%s%s", s->mount_path + 1, s->mount_path[1] ? "/" : "", file->key);
	return name_of_key(key, strlen(key), false, path, &len) == 0 &&
	       manifest_lookup(c->manifest, path, len, &f) == 0 && f.e.size == file->size &&
	       validator_equal(&f.e.validator, &file->validator);
}

static bool is_outdated(struct count *c, const struct peer_request *file)
{
	struct usage_suspects *s = &usage_of(c->dataset)->suspects;

	if ((c->knows_suspects && !is_suspect(s, file->key)) || is_listed(c, file))
		return false;
	if (!c->knows_suspects && add_suspect(s, file->key, strlen(file->key)) != 0)
		c->lost_suspect = true;
	return true;
}

static int put_entry(const struct count *c, const struct cache_entry *e, const struct peer_request *file,
		     enum identity identity)
{
	uint64_t cached = e->complete ? e->size : cache_peek(c->dataset->all->config.cache, &e->id, e->size);

	return usage_sums_put(c->sums,
			      &(struct usage_object){e->id, file->file, e->size, e->base, file->size, cached,
						     identity == IDENTITY_SHARED},
			      c->ring);
}

/* If the manifest is not here, every object is taken to be part of the version. */
static int count_object(void *ctx, const struct cache_entry *e)
{
	struct count *c = ctx;
	struct peer_request file;

	if (cancel_is_requested(&task_of(c->dataset->all)->cancel))
		return -ECANCELED;
	enum identity identity = objects_identify(c->dataset, e, &file);
	if (identity == IDENTITY_UNKNOWN ||
	    (c->manifest && e->used_ns < c->current_ns && is_outdated(c, &file)))
		return 0;
	return put_entry(c, e, &file, identity);
}

static struct count count_of(struct node_dataset *d, const struct catalog_head *head, const struct ring *ring,
			     struct usage_sums *sums, struct usage *usage)
{
	return (struct count){.dataset = d,
			      .ring = ring,
			      .config = head->config,
			      .usage = usage,
			      .sums = sums,
			      /* Readers may still be at an older version, unless there is none. */
			      .current_ns = head->version == 1 ? head->committed_ns : INT64_MAX};
}

/* Leaves count.manifest NULL if this node does not hold it. *ret_stats describes the version. */
static int open_manifest(struct count *c, const struct catalog_head *head, struct manifest_stats *ret_stats)
{
	struct node_dataset *d = c->dataset;

	(void)pthread_mutex_lock(&d->lock);
	bool detached = d->detached;
	*ret_stats = d->stats;
	(void)pthread_mutex_unlock(&d->lock);
	int r = detached ? 0 : dataset_open_manifest(d, &head->root, &c->manifest);
	if (c->manifest)
		manifest_stats_get(c->manifest, ret_stats);
	return r;
}

static void take_sums(struct count *c)
{
	c->usage->placement = c->ring ? c->ring->mark : 0;
	c->usage->local = MIN(c->sums->local, c->usage->total);
	c->usage->unshared = c->sums->unshared;
	c->usage->primary = c->sums->primary;
}

static int count_by_walk(struct count *c, const struct catalog_head *head, bool holds_any)
{
	struct cache_walk walk = {
		.dataset = c->dataset->number, .since_ns = INT64_MIN, .visit = count_object, .ctx = c};

	c->knows_suspects = c->manifest && update_suspects(c, head);
	int r = holds_any ? cache_walk(c->dataset->all->config.cache, &walk) : 0;
	if (c->manifest && !r && !c->knows_suspects && !c->lost_suspect)
		settle_suspects(&usage_of(c->dataset)->suspects, head);
	return r;
}

enum method { COUNTED = 0 /* without a place in the log */, SCANNED, WALKED };

/* Fills count.sums, which is empty, and count.usage. Returns the method, or -errno. */
static int count_all(struct count *c, const struct catalog_head *head)
{
	struct cache_dataset_stats held;
	struct manifest_stats stats;

	*c->usage = (struct usage){.version = head->version};
	int r = open_manifest(c, head, &stats);
	if (r)
		return r;
	cache_dataset_stats_get(c->dataset->all->config.cache, c->dataset->number, &held);
	uint64_t steps = stats.entries + stats.bytes / CACHE_STRIPE_BYTES;
	bool scans = c->manifest && (c->with_total || steps <= MAX(SMALL_ENTRIES_MAX,
								   ENTRIES_PER_OBJECT * held.cached_objects));
	bool runs = c->position && steps > SMALL_ENTRIES_MAX && held.cached_objects &&
		    cache_changes_begin(c->dataset->all->config.cache, c->position) == 0;
	c->usage->total = scans ? 0 : stats.bytes;
	r = scans ? manifest_scan(c->manifest, 0, UINT64_MAX, count_file, c)
		  : count_by_walk(c, head, held.cached_objects > 0);
	c->manifest = manifest_free(c->manifest);
	take_sums(c);
	return r ? r : !runs ? COUNTED : scans ? SCANNED : WALKED;
}

int usage_count(struct node_dataset *d, const struct catalog_head *head, const struct ring *ring,
		bool with_total, struct usage *ret)
{
	struct usage_sums sums = {.local = 0};
	struct count c = count_of(d, head, ring, &sums, ret);

	c.with_total = with_total;
	int r = count_all(&c, head);
	usage_sums_done(&sums);
	return MIN(r, 0);
}

/* ---- running sums ---- */

struct update {
	struct count count;
	const struct catalog_head *head;
	struct usage_running *running;
	struct ring_change change;
	bool found; /* the object that was asked for */
};

static void usage_running_done(struct usage_running *r)
{
	usage_sums_done(&r->sums);
	(void)ring_unref(r->ring);
	*r = (struct usage_running){.set = NULL};
}

static const void *current_set(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return d->set;
}

/* As usage_count(), and keeps the sums of a large dataset of which something is cached. */
static int start_running(struct node_dataset *d, const struct catalog_head *head, struct ring *ring,
			 struct usage *ret)
{
	struct usage_running *running = &usage_of(d)->running;
	struct count c = count_of(d, head, ring, &running->sums, ret);

	running->set = current_set(d);
	running->ring = ring_ref(ring);
	c.position = &running->position;
	int r = count_all(&c, head);
	running->was_scanned = r == SCANNED;
	if (r <= COUNTED)
		usage_running_done(running);
	return MIN(r, 0);
}

/* -ESTALE where only a scan can tell whether the version has the object. */
static int update_object(void *ctx, const struct cache_entry *e)
{
	struct update *u = ctx;
	struct count *c = &u->count;
	struct peer_request file;
	enum identity identity = objects_identify(c->dataset, e, &file);
	bool counts = identity != IDENTITY_UNKNOWN;

	u->found = true;
	if (counts && e->used_ns < c->current_ns && !usage_sums_has(c->sums, &e->id)) {
		int r = c->manifest ? 0 : open_manifest(c, u->head, &(struct manifest_stats){.entries = 0});
		if (r)
			return r;
		counts = !c->manifest || is_listed(c, &file);
	}
	if (counts)
		return put_entry(c, e, &file, identity);
	return u->running->was_scanned ? -ESTALE : usage_sums_remove(c->sums, &e->id);
}

static int update_changed(void *ctx, const struct hash256 *id, bool owned)
{
	struct update *u = ctx;
	struct datasets *all = u->count.dataset->all;

	if (!owned && !usage_sums_has(u->count.sums, id)) {
		u->running->others_cached = true;
		return 0;
	}
	u->found = false;
	int r = cancel_is_requested(&task_of(all)->cancel)
			? -ECANCELED
			: cache_visit(all->config.cache, id, update_object, u);
	return r || u->found ? r : usage_sums_remove(u->count.sums, id);
}

/* Updates an object of one stripe at once, without its sidecar. */
static bool needs_update(void *ctx, const struct hash256 *id, const struct placement_key *key,
			 int64_t used_ns)
{
	struct update *u = ctx;

	(void)used_ns;
	if (!usage_sums_has(u->count.sums, id) || !ring_change_affects(&u->change, key))
		return false;
	if (key->count == 1)
		usage_sums_set_primary(u->count.sums, id,
				       ring_is_among(u->count.ring, &key->file, key->first, 1));
	return key->count > 1;
}

static int update_if_counted(void *ctx, const struct cache_entry *e)
{
	struct update *u = ctx;

	return usage_sums_has(u->count.sums, &e->id) ? update_object(u, e) : 0;
}

static int follow_ring(struct update *u, struct ring *ring)
{
	struct usage_running *running = u->running;
	struct node_dataset *d = u->count.dataset;
	struct cache_walk walk = {.dataset = running->was_scanned ? CACHE_NO_DATASET : d->number,
				  .since_ns = INT64_MIN,
				  .selects = needs_update,
				  .visit = update_if_counted,
				  .ctx = u};

	if (!ring || !running->ring)
		return ring == running->ring ? 0 : -ESTALE;
	if (ring->mark == running->ring->mark)
		return 0;
	ring_change_init(&u->change, running->ring, ring);
	int r = cache_walk(d->all->config.cache, &walk);
	ring_change_done(&u->change);
	(void)ring_unref(running->ring);
	running->ring = ring_ref(ring);
	return r;
}

/* Brings the sums up to date, and puts them into @usage. After an error they are wrong. */
static int update_running(struct node_dataset *d, const struct catalog_head *head, struct ring *ring,
			  struct usage *usage)
{
	struct update u = {.count = count_of(d, head, ring, &usage_of(d)->running.sums, usage),
			   .head = head,
			   .running = &usage_of(d)->running};

	int r = usage_of(d)->running.set == current_set(d) ? follow_ring(&u, ring) : -ESTALE;
	if (!r)
		r = cache_changes(d->all->config.cache, d->number, &usage_of(d)->running.position,
				  update_changed, &u);
	(void)manifest_free(u.count.manifest);
	take_sums(&u.count);
	return r;
}

/* ---- the task ---- */

/* What one round over all datasets shares. */
struct round {
	uint64_t node_changes;
	int64_t others_ns; /* OTHERS_NS, or more if there are many datasets */
};

static bool is_same_version(const struct usage_state *a, const struct usage_state *b)
{
	return a->last.version == b->last.version && hash256_compare(&a->root, &b->root) == 0;
}

static bool is_due(const struct usage_state *was, const struct usage_state *now, const struct round *round)
{
	int64_t age_ns = now->counted_ns - was->counted_ns;

	if (!is_same_version(was, now))
		return true;
	if (was->took_ns > CHEAP_NS && age_ns < 10 * was->took_ns)
		return false;
	return was->is_stale || (was->last.placement != now->last.placement && was->last.local) ||
	       was->before.writes != now->before.writes ||
	       was->before.cached_bytes != now->before.cached_bytes ||
	       (was->node_changes != now->node_changes && (was->last.local || age_ns > round->others_ns));
}

/* Whether the running sums gave the figures for @now. */
static bool refresh_running(struct node_dataset *d, const struct catalog_head *head, struct ring *ring,
			    const struct round *round, struct usage_state now)
{
	const struct usage_state *was = &usage_of(d)->state;
	/* Only a scan finds what other datasets have cached of this one. It may take a hundredth of the time. */
	bool scans = usage_of(d)->running.was_scanned && usage_of(d)->running.others_cached &&
		     now.counted_ns - was->counted_ns > MAX(round->others_ns, 100 * was->took_ns);

	now.last = was->last;
	now.counted_ns = was->counted_ns;
	now.took_ns = was->took_ns;
	bool updated = !scans && update_running(d, head, ring, &now.last) == 0;
	if (!updated)
		usage_running_done(&usage_of(d)->running);
	LOCK_GUARD(&d->lock);
	if (updated)
		usage_of(d)->state = now;
	usage_of(d)->state.is_stale = !updated;
	return updated;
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
	if (usage_of(d)->running.set && is_same_version(&usage_of(d)->state, &now) &&
	    refresh_running(d, &head, ring, round, now))
		return;
	if (!is_due(&usage_of(d)->state, &now, round)) { /* only this task writes it */
		LOCK_GUARD(&d->lock);
		if (!usage_of(d)->state.last.local) /* nothing counts the same under any placement */
			usage_of(d)->state.last.placement = now.last.placement;
		return;
	}
	usage_running_done(&usage_of(d)->running);
	if (now.node_changes && start_running(d, &head, ring, &now.last) != 0)
		return;
	now.took_ns = clock_mono_ns() - now.counted_ns;
	LOCK_GUARD(&d->lock);
	usage_of(d)->state = now;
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

static int64_t refresh_all(void *datasets)
{
	struct datasets *all = datasets;
	struct round round = {.node_changes = node_changes(all->config.cache)};

	(void)pthread_mutex_lock(&all->lock);
	round.others_ns = OTHERS_NS * (1 + all->count / 16);
	(void)pthread_mutex_unlock(&all->lock);
	datasets_each_unlocked(all, refresh, &round);
	return TASK_NEVER;
}

void datasets_refresh_usage(struct datasets *all, int64_t timeout_ns)
{
	task_flush(task_of(all), clock_mono_ns() + timeout_ns);
}

static int start_task(struct datasets *all)
{
	return task_start(task_of(all),
			  &(struct task_config){.name = "usage", .run = refresh_all, .ctx = all}, TASK_NEVER);
}

static void stop_task(struct datasets *all)
{
	task_stop(task_of(all));
}

static void destroy(struct node_dataset *d)
{
	(void)mem_free(usage_of(d)->suspects.hashes);
	usage_running_done(&usage_of(d)->running);
}

const struct dataset_part usage_part = {.size = sizeof(struct dataset_usage),
					.shared_size = sizeof(struct task),
					.destroy = destroy,
					.start_shared = start_task,
					.stop_shared = stop_task};

bool usage_has_running_sums(const struct node_dataset *d)
{
	return usage_of(d)->running.set != NULL;
}

struct usage usage_last(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return usage_of(d)->state.last;
}

static void set_available(Larder__V1__DatasetStatus *s, uint64_t bytes)
{
	s->available_bytes = MIN(MAX(bytes, s->content_bytes), s->shown_bytes);
	s->cached_percent = s->shown_bytes ? human_percent(s->available_bytes, s->shown_bytes) : 0;
}

void usage_describe(struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	const struct usage *u = &usage_of(d)->state.last;
	struct cache_dataset_stats now;

	ASSERT_LOCKED(&d->lock);
	s->shown_version = d->set->spec->version ? d->set->spec->version : d->head.version;
	if (s->shown_version == VERSION_OF_MISSING_TAG)
		s->shown_version = 0;
	s->shown_bytes = u->version == s->shown_version ? u->total : 0;
	if (!s->shown_bytes && s->shown_version == d->head.version)
		s->shown_bytes = d->stats.bytes;
	s->cross_zone_bytes = peers_cross_zone_bytes(d->all->config.peers, d->number);
	s->peer_bytes = peers_received_bytes(d->all->config.peers, d->number);
	if (u->version != s->shown_version)
		return;
	/* Whatever was evicted since the count may have been part of it. */
	cache_dataset_stats_get(d->all->config.cache, d->number, &now);
	uint64_t evicted = usage_of(d)->state.before.cached_bytes -
			   MIN(usage_of(d)->state.before.cached_bytes, now.cached_bytes);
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

	if (a->len + RECORD_BYTES > PEER_CHUNK_BYTES) /* the cached share of the rest shows too low */
		return;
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

bool usage_has_holders(struct node_dataset *d)
{
	Larder__V1__DatasetStatus own = LARDER__V1__DATASET_STATUS__INIT;

	(void)pthread_mutex_lock(&d->lock);
	own.namespace_ = d->set->message->namespace_;
	own.name = d->set->message->name;
	usage_describe(d, &own);
	(void)pthread_mutex_unlock(&d->lock);
	CLEANUP(message_free) ProtobufCMessage *copy = message_copy(&own.base);
	Larder__V1__DatasetStatus *s = (void *)copy;
	if (s)
		datasets_add_cluster_usage(d->all, &s, 1);
	return s && s->n_holders > 0;
}
