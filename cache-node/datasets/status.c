/*
 * Status of a dataset, as the service sends it.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/hub/hub_refusals.h"
#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/pending.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/effect.h"
#include "common/dataset/write_patterns.h"
#include "common/source/denial.h"
#include "common/source/fallback.h"
#include "common/source/rates.h"
#include "common/source/store_profile.h"

#define SILENCE_SECONDS    10   /* a third of a source's default timeout */
#define CONFLICT_SHOWN_MAX 1024 /* bytes of a path: four hundred of them go into one message */

struct status_counters {
	uint64_t slow_publishes;
};

const struct dataset_part status_part = {.size = sizeof(struct status_counters)};

static struct status_counters *counters_of(const struct node_dataset *d)
{
	return d->parts[PART_STATUS];
}

void node_dataset_note_slow_publish(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	counters_of(d)->slow_publishes++;
}

static void set_text(char **field, const char *text)
{
	char *copy = mem_strdup(text);

	if (copy) /* otherwise the field stays empty, which is better than no status */
		*field = copy;
}

static void copy_list(const struct dataset_list *from, char ***items, size_t *count)
{
	*items = from->count ? mem_calloc(from->count, sizeof **items) : NULL;
	for (size_t i = 0; *items && i < from->count; i++)
		if (((*items)[*count] = mem_strdup(from->items[i])) != NULL)
			++*count;
}

static void count_requests(struct source *source, Larder__V1__DatasetStatus *s)
{
	struct source_stats stats = {0};

	if (source)
		source_stats_get(source, &stats);
	s->store_gets += stats.by_kind[SOURCE_REQUEST_GET];
	s->store_heads += stats.by_kind[SOURCE_REQUEST_HEAD];
	s->store_lists += stats.by_kind[SOURCE_REQUEST_LIST];
	s->store_writes += stats.by_kind[SOURCE_REQUEST_WRITE];
	s->store_deletes += stats.by_kind[SOURCE_REQUEST_DELETE];
}

/* Each new generation of the spec has sources of its own, also if nothing in it has changed. */
static void add_requests(const struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	for (const struct source_set *set = d->set; set; set = set->older)
		for (size_t i = 0; i < set->spec->source_count; i++) {
			count_requests(set->list[i], s);
			count_requests(set->read[i], s);
		}
}

static void add_store_profile(const struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	if (!d->set->spec->write.enabled || !d->set->read[0] || !(s->store = mem_alloc(sizeof *s->store)))
		return;
	const struct store_profile p = store_profile_of(d->set->read[0]);
	larder__v1__store_profile__init(s->store);
#define X(name, text) s->store->name = mem_strdup(store_fact_text(p.name));
	STORE_FACTS(X)
#undef X
	for (enum source_fallback kind = 0; kind < FALLBACK_KINDS; kind++) {
		CLEANUP(free_str) char *text = source_fallback_text(d->set->read[0], kind);
		if (text)
			dataset_status_recount(s, mem_printf("%s; %s", text, source_fallback_remedy(kind)));
	}
}

/* Whether @source denied its latest request, or the latest read of some object. @s has the failing reads. */
static bool is_denied(const struct node_dataset *d, size_t source, const Larder__V1__DatasetStatus *s)
{
	int64_t denied_ns = source_denied_ns(d->set->read[source]);

	for (size_t i = 0; i < s->n_failing; i++)
		if (s->failing[i]->source == source && s->failing[i]->code == -EACCES)
			return true;
	return denied_ns && clock_mono_ns() - denied_ns < READ_ERRORS_KEEP_NS;
}

/* The caller owns the text; NULL without memory. */
static char *denial_text(const struct dataset_source *source)
{
	char url[256];

	(void)dataset_source_text(source, url, sizeof url);
	if (source->kind == SOURCE_PVC)
		return mem_printf("reads of %s are denied: make the files readable by uid 65532", url);
	if (source->kind == SOURCE_FILE)
		return mem_printf("reads of %s are denied: make the files readable by uid 65532, or choose "
				  "another user with --run-as",
				  source->file.path);
	if (source->kind == SOURCE_HF) /* the Hub does not reveal whether a repository exists */
		return mem_printf("the Hub denied a request for %s: check the repository's name; "
				  "a private or gated one needs an HF_TOKEN with access",
				  url);
	return mem_printf("requests to %s are denied: check its Secret", url);
}

static void warn_denials(const struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	for (size_t i = 0; s->denied && i < d->set->spec->source_count; i++)
		if (d->set->read[i] && is_denied(d, i, s))
			dataset_status_recount(s, denial_text(&d->set->spec->sources[i]));
}

/* Requests are retried, so a store that hangs causes no error for a long time. @source may be NULL. */
static bool is_silent(const struct source *source)
{
	return source && source_silence_ns(source, clock_mono_ns()) > SILENCE_SECONDS * NS_PER_S;
}

/* The caller owns the text; NULL without memory. */
static char *silence_text(const struct dataset_source *source)
{
	char url[256];

	(void)dataset_source_text(source, url, sizeof url);
	return mem_printf(
		"%s has not responded for over %d seconds, and requests wait for it; check the store and the network",
		url, SILENCE_SECONDS);
}

static void add_warnings(const struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	if (head_notes(d)->incomplete) /* uploads are routine, so they do not degrade the dataset */
		dataset_status_recount(s, mem_strdup(head_notes(d)->incomplete));
	if (*reach_error(d))
		dataset_status_warn_of_outage(s, mem_strdup(reach_error(d)));
	if (d->stats.no_validator)
		dataset_status_warn(
			s,
			mem_printf(
				"%llu files have no ETag or modification time, so changes during a read cannot be detected",
				(unsigned long long)d->stats.no_validator));
	if (d->stats.skipped)
		dataset_status_warn(s,
				    mem_printf("%llu names exceed the maximum path length and were skipped",
					       (unsigned long long)d->stats.skipped));
	for (size_t i = 0; i < d->set->spec->source_count; i++) {
		struct source_stats st;
		if (!d->set->read[i])
			continue;
		for (enum source_notice_kind kind = 0; kind < SOURCE_NOTICE_KINDS; kind++) {
			if (d->set->list[i])
				dataset_status_warn(s, source_notice_text(d->set->list[i], kind, i));
			dataset_status_warn(s, source_notice_text(d->set->read[i], kind, i));
		}
		if (is_silent(d->set->read[i]) || is_silent(d->set->list[i]))
			dataset_status_warn_of_outage(s, silence_text(&d->set->spec->sources[i]));
		source_stats_get(d->set->read[i], &st);
		s->denied += st.denied;
		s->retries += st.retries;
		s->hedges += st.hedges;
		s->request_bytes = MAX(s->request_bytes, source_request_bytes(d->set->read[i]));
	}
}

/* Such a field does not degrade the dataset. */
static void warn_ineffective(void *status, const char *field, const char *reason)
{
	dataset_status_recount(status, mem_printf("spec.%s has no effect %s", field, reason));
}

/* More is promised than the tiers hold. */
static void warn_floor(Larder__V1__DatasetStatus *s, struct node_dataset *d,
		       const struct cache_dataset_stats *c)
{
	uint64_t wanted = members_dataset_share(d, d->set->spec, d->set->spec->cache.floor_bytes);

	if (c->floor < wanted)
		dataset_status_warn(
			s,
			mem_printf(
				"cache.floor of %llu bytes is reduced to %llu: the sum of all floors exceeds the "
				"cache size; add cache space or lower the floors",
				(unsigned long long)wanted, (unsigned long long)c->floor));
}

#define SICK_NAMED_MAX 3 /* nodes in the warnings of a dataset */

static void warn_placement(Larder__V1__DatasetStatus *s, struct node_dataset *d)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);

	if (ring && !ring->count && d->set->spec->cache.node_selector.count)
		dataset_status_warn(
			s,
			mem_strdup(
				"spec.cache.nodeSelector matches no node that has a cache tier; every node reads from the store"));
	bool reads = d->used || s->cached_bytes || s->source_bytes;
	for (size_t i = 0, named = 0; reads && ring && i < ring->count && named < SICK_NAMED_MAX; i++) {
		uint32_t node = ring->nodes[i].node;
		enum health_state state = peers_health(d->all->config.peers, ring->members->weights[node].id);
		if (state == HEALTH_GOOD)
			continue;
		named++;
		dataset_status_warn(
			s,
			mem_printf(
				"node %s %s, so its share is read from other nodes or the store; check its network, "
				"its disks and its access to the store",
				ring->members->list->nodes[node]->name,
				state == HEALTH_SLOW ? "answers reads slowly"
						     : "fails reads that succeed elsewhere"));
	}
}

static const char *sharing_advice(struct node_dataset *d)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	const struct dataset *spec = d->set->spec;
	const char *advice = NULL;

	if (!ring_is_striped(ring) || spec->cache.share_node_sources ||
	    spec->cache.placement == LARDER__V1__CACHE_POLICY__PLACEMENT__LOCAL)
		return NULL;
	for (size_t i = 0; i < spec->source_count; i++) {
		if (spec->sources[i].kind == SOURCE_FILE)
			return "if all nodes see the same files in its file sources, set spec.cache.shareNodeSources: true";
		if (!dataset_source_is_shared(spec, &spec->sources[i], getenv))
			advice =
				"if all nodes have the same identity at the store, set spec.cache.shareNodeSources: true";
	}
	return advice;
}

const char *node_dataset_sharing_advice(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return sharing_advice(d);
}

static void warn_unshared(Larder__V1__DatasetStatus *s, struct node_dataset *d)
{
	const char *advice = sharing_advice(d);

	if (advice)
		dataset_status_recount(s, mem_printf("each node fetches for itself; %s", advice));
}

/* ---- conflicts ---- */

static void add_conflict(Larder__V1__Conflicts *to, const struct conflict *from)
{
	Larder__V1__Conflict *c = to->first ? mem_alloc(sizeof *c) : NULL;
	size_t len = MIN(from->len, (size_t)CONFLICT_SHOWN_MAX);

	if (!c)
		return;
	larder__v1__conflict__init(c);
	c->path.data = mem_dup(from->path, MAX(len, (size_t)1));
	c->path.len = c->path.data ? len : 0;
	c->source = from->source;
	to->first[to->n_first++] = c;
}

static Larder__V1__Conflicts *conflicts_message(const struct conflicts *all, int kind, bool named)
{
	static const Larder__V1__Conflicts__Kind kinds[CONFLICT_KINDS] = {
		[CONFLICT_COVERED] = LARDER__V1__CONFLICTS__KIND__COVERED,
		[CONFLICT_BESIDE] = LARDER__V1__CONFLICTS__KIND__BESIDE,
		[CONFLICT_ESCAPED] = LARDER__V1__CONFLICTS__KIND__ESCAPED,
		[CONFLICT_LEFT_OUT] = LARDER__V1__CONFLICTS__KIND__LEFT_OUT,
	};
	const struct conflicts_of_kind *from = &all->of[kind];
	Larder__V1__Conflicts *to = mem_alloc(sizeof *to);

	if (!to)
		return NULL;
	larder__v1__conflicts__init(to);
	to->kind = kinds[kind];
	to->count = from->count;
	to->earlier = from->earlier;
	if (named && from->named)
		to->first = mem_calloc(from->named, sizeof *to->first);
	for (size_t i = 0; named && i < from->named; i++)
		add_conflict(to, &from->first[i]);
	return to;
}

static void add_conflicts(const struct node_dataset *d, bool named, Larder__V1__DatasetStatus *s)
{
	s->conflicts = head_notes(d)->conflicts ? mem_calloc(CONFLICT_KINDS, sizeof *s->conflicts) : NULL;
	for (int i = 0; s->conflicts && i < CONFLICT_KINDS; i++)
		if ((s->conflicts[s->n_conflicts] = conflicts_message(head_notes(d)->conflicts, i, named)) !=
		    NULL)
			s->n_conflicts++;
}

static void add_cache_counters(const struct cache_dataset_stats *c, Larder__V1__DatasetStatus *s)
{
	s->local_bytes = c->local_bytes;
	s->read_bytes = c->read_bytes;
	s->passthrough_bytes = c->passthrough_bytes;
	s->load_bytes = c->load_bytes + c->benchmark_bytes; /* neither lowers the hit ratio */
	s->cached_bytes = c->cached_bytes;
	s->charged_bytes = c->charged_bytes;
	s->source_bytes = c->source_bytes;
	s->served_bytes = c->served_bytes;
	s->floor_bytes = c->floor;
	s->reading_bytes = c->reading_bytes;
	s->loading_bytes = c->loading_bytes;
}

int node_dataset_status(struct node_dataset *d, bool named, Larder__V1__DatasetStatus **ret)
{
	Larder__V1__DatasetStatus *s = mem_alloc(sizeof *s);
	struct cache_dataset_stats c;

	if (!s)
		return -ENOMEM;
	larder__v1__dataset_status__init(s);
	cache_dataset_stats_get(d->all->config.cache, d->number, &c);
	(void)pthread_mutex_lock(&d->lock);
	const struct sync_status sync = syncing_status(d);
	const struct dataset_list *unmatched = &head_notes(d)->unmatched;
	set_text(&s->namespace_, d->set->spec->namespace_);
	set_text(&s->name, d->set->spec->name);
	if (d->message_text[0])
		set_text(&s->message, d->message_text);
	s->code = d->last_error;
	s->generation = d->set->spec->generation;
	add_cache_counters(&c, s);
	s->slow_publishes = counters_of(d)->slow_publishes;
	if (*reach_error(d))
		set_text(&s->unreached, reach_error(d));
	s->unreached_admits = reach_affected_pods(d);
	s->phase = d->phase;
	s->version = d->head.version;
	s->committed_ns = d->head.committed_ns;
	s->synced_ns = sync.synced_ns;
	auto_sync_report(d, sync.due_ns, s);
	s->files = d->stats.files;
	s->bytes = d->stats.bytes;
	s->quota_bytes = members_dataset_share(d, d->set->spec, d->set->spec->cache.quota_bytes);
	s->sync_objects = sync.objects;
	s->root.data = mem_dup(d->head.root.bytes, HASH256_BYTES);
	s->root.len = s->root.data ? HASH256_BYTES : 0;
	copy_list(&d->set->spec->unacted, &s->unacted, &s->n_unacted);
	s->syncing = sync.began_ns || (d->sources_ready ? sync.is_requested : !d->last_error);
	copy_list(unmatched, &s->unmatched, &s->n_unmatched);
	for (size_t i = 0; i < unmatched->count; i++)
		dataset_status_warn(s, mem_strdup(unmatched->items[i]));
	s->on_demand = d->set->spec->sync.mode == SYNC_ON_DEMAND;
	if (!s->on_demand && d->head.version && d->stats.entries <= 1 &&
	    !unmatched->count) /* another worker listed it */
		dataset_status_warn(s, mem_strdup("the dataset is empty; check its prefixes and patterns"));
	add_warnings(d, s);
	add_requests(d, s);
	dataset_each_ineffective(d->set->spec, warn_ineffective, s);
	dataset_status_recount(s, write_patterns_warning(d->set->spec));
	dataset_health_report(d, sync.began_ns, s);
	if (s->n_failing)
		recheck_schedule(d);
	warn_denials(d, s);
	event_consumer_report(d, s);
	events_report(d, s);
	add_store_profile(d, s);
	add_conflicts(d, named, s);
	warn_floor(s, d, &c);
	warn_placement(s, d);
	warn_unshared(s, d);
	hub_refusals_report(d, s);
	schedules_report(d, s);
	s->write = pending_describe(d);
	usage_describe(d, s);
	(void)pthread_mutex_unlock(&d->lock);
	*ret = s;
	return 0;
}
