#include "cache-node/worker/metrics.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/gateway.h"
#include "cache-node/datasets/placement.h"
#include "cache-node/peer/sick_nodes.h"
#include "cache-node/worker/workloads.h"
#include "cache-node/write/report.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/master/masters.h"
#include "common/message.h"
#include "common/trace/exporter.h"
#include "common/tls/tls.h"

#define LABEL "program=\"larder-node\""

static void histogram(struct page *p, const char *name, const char *help, const struct cache_histogram *h)
{
	uint64_t sum = 0;

	page_head(p, name, "histogram", help);
	for (int i = 0; i < CACHE_LATENCY_BUCKETS - 1; i++) {
		sum += h->count[i];
		page_put(p, "larder_%s_bucket{" LABEL ",le=\"%g\"} %" PRIu64 "\n", name,
			 (double)(1u << i) / 1e6, sum);
	}
	page_put(p, "larder_%s_bucket{" LABEL ",le=\"+Inf\"} %" PRIu64 "\n", name, h->total);
	page_put(p, "larder_%s_sum{" LABEL "} %.9f\nlarder_%s_count{" LABEL "} %" PRIu64 "\n", name,
		 (double)h->sum_ns / 1e9, name, h->total);
}

struct tiers_seen {
	struct cache_tier_stats *tiers;
	size_t count;
};

static void tier_rows(struct page *p, const struct tiers_seen *s, const char *name, const char *type,
		      const char *help, size_t offset)
{
	page_head(p, name, type, help);
	for (size_t i = 0; i < s->count; i++) {
		uint64_t value;
		memcpy(&value, (const char *)&s->tiers[i] + offset, sizeof value);
		page_put(p, "larder_%s{" LABEL ",tier=\"%s\"} %" PRIu64 "\n", name, s->tiers[i].name, value);
	}
}

static void put_tier_rows(struct page *p, const struct tiers_seen *s)
{
	tier_rows(p, s, "tier_used_bytes", "gauge", "Physical bytes a tier uses.",
		  offsetof(struct cache_tier_stats, bytes_used));
	tier_rows(p, s, "tier_limit_bytes", "gauge", "Physical bytes a tier may use.",
		  offsetof(struct cache_tier_stats, bytes_max));
	tier_rows(p, s, "tier_high_bytes", "gauge", "Used bytes above which eviction begins.",
		  offsetof(struct cache_tier_stats, bytes_high));
	tier_rows(p, s, "tier_low_bytes", "gauge", "Used bytes at which eviction stops.",
		  offsetof(struct cache_tier_stats, bytes_low));
	tier_rows(p, s, "tier_lingering_bytes", "gauge",
		  "Bytes of evicted files that are still open; included in used bytes.",
		  offsetof(struct cache_tier_stats, lingering));
	tier_rows(p, s, "tier_write_behind_bytes", "gauge",
		  "Bytes written to the page cache and not yet flushed to disk.",
		  offsetof(struct cache_tier_stats, behind));
	tier_rows(p, s, "tier_objects", "gauge", "Objects in a tier.",
		  offsetof(struct cache_tier_stats, objects));
	tier_rows(p, s, "tier_claimed_objects", "gauge", "Objects restored from the tier's index at startup.",
		  offsetof(struct cache_tier_stats, claimed));
	tier_rows(p, s, "tier_evictions_total", "counter", "Objects evicted from a tier.",
		  offsetof(struct cache_tier_stats, evicted));
	tier_rows(p, s, "tier_evicted_bytes_total", "counter", "Bytes evicted from a tier.",
		  offsetof(struct cache_tier_stats, evicted_bytes));
	tier_rows(p, s, "tier_new_objects", "gauge", "Objects in the probationary eviction queue.",
		  offsetof(struct cache_tier_stats, newcomers));
	tier_rows(p, s, "tier_resident_objects", "gauge", "Objects in the main eviction queue.",
		  offsetof(struct cache_tier_stats, residents));
	tier_rows(p, s, "tier_held_objects", "gauge", "Objects that eviction skipped because they are open.",
		  offsetof(struct cache_tier_stats, held));
	tier_rows(p, s, "tier_ghosts", "gauge", "Evicted objects in the ghost queue.",
		  offsetof(struct cache_tier_stats, ghosts));
	tier_rows(p, s, "tier_ghost_hits_total", "counter", "Objects fetched again while in the ghost queue.",
		  offsetof(struct cache_tier_stats, ghost_hits));
	tier_rows(p, s, "tier_moved_objects_total", "counter", "Objects moved into this tier from another.",
		  offsetof(struct cache_tier_stats, moved));
	tier_rows(p, s, "tier_moved_bytes_total", "counter",
		  "Physical bytes moved into this tier from another.",
		  offsetof(struct cache_tier_stats, moved_bytes));
	tier_rows(p, s, "tier_spared_objects_total", "counter",
		  "Objects spared from eviction because the page cache showed recent reads.",
		  offsetof(struct cache_tier_stats, spared));
	tier_rows(p, s, "tier_failed", "gauge", "1 if the tier is offline because of I/O errors.",
		  offsetof(struct cache_tier_stats, failed));
	tier_rows(p, s, "tier_failures_total", "counter", "Times that the device of a tier failed.",
		  offsetof(struct cache_tier_stats, failures));
	tier_rows(p, s, "tier_read_only", "gauge",
		  "1 if the tier serves cached data but accepts no new data.",
		  offsetof(struct cache_tier_stats, read_only));
}

static void put_tiers(struct page *p, struct cache *cache)
{
	struct tiers_seen seen = {.count = cache_tier_count(cache)};

	seen.tiers = mem_calloc(seen.count, sizeof *seen.tiers);
	if (!seen.tiers) {
		p->failed = true;
		return;
	}
	for (size_t i = 0; i < seen.count; i++)
		cache_tier_stats_get(cache, i, &seen.tiers[i]);
	put_tier_rows(p, &seen);
	(void)mem_free(seen.tiers);
}

static void put_departures(struct page *p, const struct cache_stats *s)
{
	static const char *const causes[CACHE_CAUSES] = {
		[CACHE_CAUSE_ROOM] = "room",     [CACHE_CAUSE_QUOTA] = "quota",
		[CACHE_CAUSE_UNUSED] = "unused", [CACHE_CAUSE_ASKED] = "asked",
		[CACHE_CAUSE_BAD] = "bad",       [CACHE_CAUSE_DEVICE] = "device"};

	page_head(p, "objects_left_total", "counter", "Objects removed from the cache, by cause.");
	for (size_t i = CACHE_CAUSE_ROOM; i < CACHE_CAUSES; i++)
		page_put(p, "larder_objects_left_total{" LABEL ",cause=\"%s\"} %" PRIu64 "\n", causes[i],
			 s->left[i]);
}

static void put_cache(struct page *p, struct cache *cache)
{
	struct cache_stats s;

	cache_stats_get(cache, &s);
	put_tiers(p, cache);
	put_departures(p, &s);
	page_single(p, "pinned_bytes", "gauge", "Physical bytes of datasets that are pinned.",
		    s.pinned_bytes);
	page_head(p, "restore_seconds", "gauge",
		  "Time taken to restore the cache index at startup; 0 while in progress.");
	page_put(p, "larder_restore_seconds{" LABEL "} %.6f\n", (double)s.restore_ns / 1e9);
	gateway_metrics(p);
	workloads_metrics(p);
	page_single(p, "reads_total", "counter", "Reads served by the daemon, excluding passthrough reads.",
		    s.reads);
	page_single(p, "read_bytes_total", "counter",
		    "Bytes served by the daemon, excluding passthrough reads.", s.read_bytes);
	page_single(p, "read_hit_bytes_total", "counter", "Bytes served by the daemon from a cache tier.",
		    s.hit_bytes);
	page_single(p, "read_miss_bytes_total", "counter", "Bytes served by the daemon after a cache miss.",
		    s.miss_bytes);
	page_single(p, "fetches_total", "counter", "Ranges fetched from sources.", s.fetches);
	page_single(p, "fetched_bytes_total", "counter", "Bytes fetched from sources.", s.fetched_bytes);
	page_single(p, "fetches_cancelled_total", "counter",
		    "Fetches cancelled because no reader needed them.", s.cancelled);
	page_single(p, "read_ahead_bytes_total", "counter", "Bytes requested by read-ahead.", s.ahead_bytes);
	page_single(p, "objects_sealed_total", "counter", "Objects completed, verified and sealed.",
		    s.sealed);
	page_single(p, "corrupt_blocks_total", "counter",
		    "Blocks that failed their checksum and were dropped.", s.corrupt_blocks);
	page_single(p, "scrubbed_objects_total", "counter", "Objects read and verified on their tiers.",
		    s.scrubbed);
	page_single(p, "scrubbed_bytes_total", "counter", "Physical bytes of the objects that were verified.",
		    s.scrubbed_bytes);
	page_single(p, "passed_by_bytes_total", "counter", "Bytes that bypassed the cache.",
		    s.passed_by_bytes);
	page_single(p, "reread_bytes_total", "counter", "Bytes read back from a tier to answer reads.",
		    s.reread_bytes);
	page_single(p, "warmed_bytes_total", "counter", "Bytes of completed files read into the page cache.",
		    s.warmed_bytes);
	page_single(p, "io_uring", "gauge",
		    "1 if cache writes use io_uring, 0 if they use Linux AIO or block.", s.uring);
	page_single(p, "io_uring_buffers", "gauge",
		    "Deprecated and always 0: registered buffers are not used.", 0);
	page_single(p, "fetch_buffer_used_bytes", "gauge", "Memory in use for fetch buffers.",
		    s.buffers_used);
	page_single(p, "fetch_buffer_limit_bytes", "gauge", "Memory limit for fetch buffers.", s.buffers_max);
	histogram(p, "read_duration_seconds", "Latency of reads served by the daemon.", &s.read_latency);
	histogram(p, "fill_duration_seconds", "Time of a fetch from request to last byte.", &s.fill_latency);
}

static void put_chunks(struct page *p, struct catalog *catalog)
{
	const struct catalog_traffic t = catalog_traffic(catalog);

	page_head(p, "manifest_chunks_fetched_total", "counter", "Manifest chunks fetched, by origin.");
	page_put(p, "larder_manifest_chunks_fetched_total{" LABEL ",from=\"master\"} %" PRIu64 "\n",
		 t.of_masters);
	page_put(p, "larder_manifest_chunks_fetched_total{" LABEL ",from=\"node\"} %" PRIu64 "\n",
		 t.of_nodes);
	page_single(p, "manifest_chunks_wrong_total", "counter",
		    "Manifest chunks rejected for a hash mismatch.", t.wrong);
	page_single(p, "manifest_given_bytes_total", "counter",
		    "Bytes of manifest chunks sent to other nodes.", t.given_bytes);
}

/* ---- datasets and mounts ---- */

struct rows {
	Larder__V1__DatasetStatus **items;
	size_t count;
};

static void collect(void *ctx, struct node_dataset *d)
{
	struct rows *r = ctx;
	Larder__V1__DatasetStatus **more = mem_resize(r->items, r->count + 1, sizeof *more);

	if (!more)
		return;
	r->items = more;
	if (node_dataset_status(d, false, &r->items[r->count]) == 0)
		r->count++;
}

static void dataset_rows(struct page *p, const struct rows *rows, const char *name, const char *type,
			 const char *help, size_t offset)
{
	page_head(p, name, type, help);
	for (size_t i = 0; i < rows->count; i++) {
		uint64_t value;
		memcpy(&value, (const char *)rows->items[i] + offset, sizeof value);
		page_put(p, "larder_%s{" LABEL ",namespace=\"%s\",dataset=\"%s\"} %" PRIu64 "\n", name,
			 rows->items[i]->namespace_, rows->items[i]->name, value);
	}
}

static void put_dataset_reads(struct page *p, const struct rows *rows)
{
	dataset_rows(p, rows, "dataset_read_bytes_total", "counter",
		     "Bytes that applications read; a passthrough open counts the whole file.",
		     offsetof(Larder__V1__DatasetStatus, read_bytes));
	dataset_rows(p, rows, "dataset_load_bytes_total", "counter",
		     "Bytes that loads and larder bench fetched; part of dataset_source_bytes_total.",
		     offsetof(Larder__V1__DatasetStatus, load_bytes));
	dataset_rows(p, rows, "dataset_read_errors_total", "counter",
		     "Reads from the dataset's sources that failed.",
		     offsetof(Larder__V1__DatasetStatus, read_errors));
}

static void put_writes(struct page *p, const struct rows *rows)
{
	static const struct {
		const char *name, *type, *help;
	} metrics[] = {
		{"write_pending_bytes", "gauge",
		 "Written bytes that are not uploaded yet, in the whole cluster."},
		{"write_pending_changes", "gauge",
		 "Uploads, renames and deletions that the store still lacks."},
		{"write_oldest_pending_seconds", "gauge",
		 "Age of the oldest change that the store lacks; 0 if none."},
		{"write_conflicts_total", "counter",
		 "Files renamed because someone else changed their object."},
		{"write_available", "gauge", "1 if the masters can serve the dataset's metadata."},
		{"write_staged_bytes", "gauge",
		 "Bytes that are on cache nodes and in no store, in the whole cluster."},
		{"write_free_bytes", "gauge", "Bytes that can still be written on this node."},
		{"write_missing_blobs", "gauge",
		 "Pieces of written data that this node should hold and no node has."},
		{"write_underreplicated_blobs", "gauge",
		 "Pieces of written data on this node that have too few copies."},
		{"write_metadata_bytes", "gauge", "Bytes of the dataset's metadata on the masters."},
		{"write_metadata_limit_bytes", "gauge",
		 "Most metadata that it can have now, given its own limit and its CacheQuota."},
	};
	int64_t now_ns = clock_wall_ns();

	dataset_rows(p, rows, "dataset_written_bytes_total", "counter",
		     "Bytes that applications wrote on this node.",
		     offsetof(Larder__V1__DatasetStatus, written_bytes));
	for (size_t m = 0; m < LENGTH(metrics); m++) {
		page_head(p, metrics[m].name, metrics[m].type, metrics[m].help);
		for (size_t i = 0; i < rows->count; i++) {
			const Larder__V1__WriteStatus *w = rows->items[i]->write;
			if (!w)
				continue;
			int64_t age_ns = w->oldest_pending_ns ? MAX(now_ns - w->oldest_pending_ns, 0) : 0;
			const uint64_t values[] = {
				w->pending_bytes, w->pending_changes, (uint64_t)(age_ns / NS_PER_S),
				w->conflicts,     w->available != 0,  w->staged_bytes,
				w->free_bytes,    w->missing_blobs,   w->short_blobs,
				w->metadata_used, w->metadata_allowed};
			page_put(p, "larder_%s{" LABEL ",namespace=\"%s\",dataset=\"%s\"} %" PRIu64 "\n",
				 metrics[m].name, rows->items[i]->namespace_, rows->items[i]->name,
				 values[m]);
		}
	}
}

static void put_cache_volumes(struct page *p, const struct rows *rows)
{
	static const struct {
		const char *name, *type, *help;
	} metrics[] = {
		{"write_cache_opens_total", "counter",
		 "Opens for reading in a Cache volume, in the whole cluster."},
		{"write_cache_stored_files_total", "counter",
		 "Files that were stored in it, which programs do after a miss."},
		{"write_cache_evicted_files_total", "counter", "Files that it has evicted to make room."},
		{"write_cache_evicted_bytes_total", "counter", "Bytes of those files."},
		{"write_cache_evicted_age_seconds", "gauge",
		 "For how long the last of those files had been unused."},
		{"write_cache_expired_files_total", "counter", "Files that it has removed after cache.ttl."},
		{"write_cache_lost_files_total", "counter",
		 "Files that it has removed because their node, data or writer was lost."},
	};

	for (size_t m = 0; m < LENGTH(metrics); m++) {
		page_head(p, metrics[m].name, metrics[m].type, metrics[m].help);
		for (size_t i = 0; i < rows->count; i++) {
			const Larder__V1__WriteStatus *w = rows->items[i]->write;
			if (!w || strcmp(w->mode, "Cache") != 0)
				continue;
			const uint64_t values[] = {w->opens,
						   w->stored_files,
						   w->evicted_files,
						   w->evicted_bytes,
						   (uint64_t)(w->evicted_age_ns / NS_PER_S),
						   w->expired_files,
						   w->lost_files};
			page_put(p, "larder_%s{" LABEL ",namespace=\"%s\",dataset=\"%s\"} %" PRIu64 "\n",
				 metrics[m].name, rows->items[i]->namespace_, rows->items[i]->name,
				 values[m]);
		}
	}
}

static void put_store_requests(struct page *p, const struct rows *rows)
{
	static const char *const kinds[] = {"get", "head", "list", "write", "delete"};

	page_head(p, "dataset_store_requests_total", "counter",
		  "HTTP requests to the dataset's stores, by kind.");
	for (size_t i = 0; i < rows->count; i++) {
		const Larder__V1__DatasetStatus *d = rows->items[i];
		const uint64_t counts[] = {d->store_gets, d->store_heads, d->store_lists, d->store_writes,
					   d->store_deletes};
		for (size_t k = 0; k < LENGTH(kinds); k++)
			page_put(p,
				 "larder_dataset_store_requests_total{" LABEL
				 ",namespace=\"%s\",dataset=\"%s\",kind=\"%s\"} %" PRIu64 "\n",
				 d->namespace_, d->name, kinds[k], counts[k]);
	}
}

static void put_sync_times(struct page *p, const struct rows *rows)
{
	page_head(p, "dataset_last_sync_timestamp_seconds", "gauge",
		  "When this node last synced the dataset, or its newest version was made.");
	for (size_t i = 0; i < rows->count; i++) {
		const Larder__V1__DatasetStatus *d = rows->items[i];
		if (d->version && !d->on_demand && !d->write)
			page_put(p,
				 "larder_dataset_last_sync_timestamp_seconds{" LABEL
				 ",namespace=\"%s\",dataset=\"%s\"} %" PRId64 "\n",
				 d->namespace_, d->name,
				 (int64_t)(MAX(d->synced_ns, d->committed_ns) / NS_PER_S));
	}
}

static void put_events(struct page *p, const struct rows *rows)
{
	dataset_rows(p, rows, "dataset_events_total", "counter",
		     "Change event messages that this node received.",
		     offsetof(Larder__V1__DatasetStatus, events));
	page_head(p, "dataset_event_lag_seconds", "gauge",
		  "Time from a change in the store to the version that has it.");
	for (size_t i = 0; i < rows->count; i++)
		if (rows->items[i]->follows_events)
			page_put(p,
				 "larder_dataset_event_lag_seconds{" LABEL
				 ",namespace=\"%s\",dataset=\"%s\"} %.3f\n",
				 rows->items[i]->namespace_, rows->items[i]->name,
				 (double)rows->items[i]->event_lag_ns / 1e9);
}

static void put_schedule_rows(struct page *p, const struct rows *rows, const char *name, bool are_failures)
{
	for (size_t i = 0; i < rows->count; i++) {
		const Larder__V1__DatasetStatus *s = rows->items[i];

		for (size_t k = 0; k < s->n_schedules; k++) {
			const Larder__V1__ScheduleStatus *one = s->schedules[k];
			int64_t value = are_failures ? one->error[0] != 0 : one->succeeded_ns / NS_PER_S;

			page_put(p,
				 "larder_%s{" LABEL ",namespace=\"%s\",dataset=\"%s\",policy=\"%s\"} %" PRId64
				 "\n",
				 name, s->namespace_, s->name, one->policy, value);
		}
	}
}

static void put_schedules(struct page *p, const struct rows *rows)
{
	page_head(p, "snapshot_schedule_failing", "gauge",
		  "1 if the last run of a schedule in spec.snapshots has failed.");
	put_schedule_rows(p, rows, "snapshot_schedule_failing", true);
	page_head(p, "snapshot_schedule_success_timestamp_seconds", "gauge",
		  "Scheduled time of the newest snapshot that exists; 0 before the first run has succeeded.");
	put_schedule_rows(p, rows, "snapshot_schedule_success_timestamp_seconds", false);
}

static void put_peer_reads(struct page *p, const struct rows *rows)
{
	dataset_rows(p, rows, "dataset_peer_bytes_total", "counter", "Bytes received from other nodes.",
		     offsetof(Larder__V1__DatasetStatus, peer_bytes));
	dataset_rows(p, rows, "dataset_cross_zone_bytes_total", "counter",
		     "Bytes read from the caches of nodes in other zones.",
		     offsetof(Larder__V1__DatasetStatus, cross_zone_bytes));
}

/* A writable dataset has series only on the nodes that use it or cache its data, and on one more for its cluster-wide values. */
static void describe_writes(struct rows *rows, struct volumes *volumes)
{
	size_t kept = 0;

	for (size_t i = 0; i < rows->count; i++) {
		Larder__V1__DatasetStatus *s = rows->items[i];
		bool is_unused = s->write && !volumes_report_on(volumes, s->write->namespace_id);

		if (is_unused && !s->cached_bytes && !s->source_bytes && !s->read_bytes && !s->n_schedules) {
			larder__v1__dataset_status__free_unpacked(s, NULL);
			continue;
		}
		if (is_unused)
			s->write = (void *)message_free(&s->write->base);
		volumes_describe(volumes, s);
		rows->items[kept++] = s;
	}
	rows->count = kept;
}

static void put_datasets(struct page *p, struct datasets *datasets, struct volumes *volumes)
{
	struct rows rows = {0};

	datasets_refresh_usage(datasets, NS_PER_S);
	volumes_refresh_reported(volumes, false);
	datasets_each(datasets, collect, &rows);
	describe_writes(&rows, volumes);
	put_dataset_reads(p, &rows);
	put_writes(p, &rows);
	put_cache_volumes(p, &rows);
	put_events(p, &rows);
	put_schedules(p, &rows);
	dataset_rows(p, &rows, "dataset_version", "gauge",
		     "Latest version of the dataset; 0 if there is none yet.",
		     offsetof(Larder__V1__DatasetStatus, version));
	dataset_rows(p, &rows, "dataset_files", "gauge", "Files in the latest version.",
		     offsetof(Larder__V1__DatasetStatus, files));
	dataset_rows(p, &rows, "dataset_bytes", "gauge", "Size of the latest version in bytes.",
		     offsetof(Larder__V1__DatasetStatus, bytes));
	dataset_rows(p, &rows, "dataset_cached_bytes", "gauge",
		     "Physical bytes of the dataset cached on this node.",
		     offsetof(Larder__V1__DatasetStatus, cached_bytes));
	dataset_rows(p, &rows, "dataset_content_bytes", "gauge",
		     "Content of the current version that is cached on this node.",
		     offsetof(Larder__V1__DatasetStatus, content_bytes));
	dataset_rows(p, &rows, "dataset_primary_bytes", "gauge",
		     "Cached content whose primary owner is this node; sum it over nodes.",
		     offsetof(Larder__V1__DatasetStatus, primary_bytes));
	put_peer_reads(p, &rows);
	dataset_rows(p, &rows, "dataset_local_bytes_total", "counter",
		     "Bytes read from this node's cache; a passthrough open counts the whole file.",
		     offsetof(Larder__V1__DatasetStatus, local_bytes));
	dataset_rows(p, &rows, "dataset_charged_bytes", "gauge",
		     "Bytes charged to the dataset's quota; shared objects are split equally.",
		     offsetof(Larder__V1__DatasetStatus, charged_bytes));
	dataset_rows(p, &rows, "dataset_source_bytes_total", "counter",
		     "Bytes fetched from the dataset's sources.",
		     offsetof(Larder__V1__DatasetStatus, source_bytes));
	dataset_rows(p, &rows, "dataset_served_bytes_total", "counter",
		     "Bytes of the dataset served by the daemon.",
		     offsetof(Larder__V1__DatasetStatus, served_bytes));
	dataset_rows(p, &rows, "dataset_floor_bytes", "gauge",
		     "Effective cache.floor on this node; 0 if unset.",
		     offsetof(Larder__V1__DatasetStatus, floor_bytes));
	dataset_rows(p, &rows, "dataset_quota_bytes", "gauge",
		     "Effective cache.quota on this node; 0 if unset.",
		     offsetof(Larder__V1__DatasetStatus, quota_bytes));
	dataset_rows(p, &rows, "dataset_reading_bytes", "gauge", "Fetch buffer bytes in use for readers.",
		     offsetof(Larder__V1__DatasetStatus, reading_bytes));
	dataset_rows(p, &rows, "dataset_loading_bytes", "gauge", "Fetch buffer bytes in use for loads.",
		     offsetof(Larder__V1__DatasetStatus, loading_bytes));
	dataset_rows(p, &rows, "dataset_denied_total", "counter",
		     "Requests that the dataset's sources denied.",
		     offsetof(Larder__V1__DatasetStatus, denied));
	dataset_rows(p, &rows, "dataset_retries_total", "counter", "Source requests that were retried.",
		     offsetof(Larder__V1__DatasetStatus, retries));
	dataset_rows(p, &rows, "dataset_hedges_total", "counter",
		     "Hedged requests sent because the first was slow.",
		     offsetof(Larder__V1__DatasetStatus, hedges));
	put_store_requests(p, &rows);
	put_sync_times(p, &rows);
	dataset_rows(p, &rows, "dataset_request_bytes", "gauge",
		     "Largest request size chosen from the sources' latency and bandwidth.",
		     offsetof(Larder__V1__DatasetStatus, request_bytes));
	for (size_t i = 0; i < rows.count; i++)
		larder__v1__dataset_status__free_unpacked(rows.items[i], NULL);
	(void)mem_free(rows.items);
}

/* One row of a quota; @offset is that of a number in struct quota, or SIZE_MAX: what is held. */
struct quota_rows {
	struct page *page;
	const char *name;
	size_t offset;
};

static void put_quota(void *ctx, const struct quota *q, const struct cache_group_stats *held)
{
	const struct quota_rows *r = ctx;
	uint64_t value = held->bytes;

	if (r->offset != SIZE_MAX)
		memcpy(&value, (const char *)q + r->offset, sizeof value);
	page_put(r->page, "larder_%s{" LABEL ",quota=\"%s\"} %" PRIu64 "\n", r->name, q->name, value);
}

static void put_quotas(struct page *p, struct datasets *datasets)
{
	static const struct {
		const char *name, *help;
		size_t offset;
	} rows[] = {
		{"quota_used_bytes", "Physical bytes that the datasets of a CacheQuota hold.", SIZE_MAX},
		{"quota_floor_bytes", "Floor of the CacheQuota in bytes.",
		 offsetof(struct quota, floor_bytes)},
		{"quota_limit_bytes", "Limit of the CacheQuota in bytes; 0 if unlimited.",
		 offsetof(struct quota, limit_bytes)},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct quota_rows r = {.page = p, .name = rows[i].name, .offset = rows[i].offset};
		page_head(p, rows[i].name, "gauge", rows[i].help);
		datasets_each_quota(datasets, put_quota, &r);
	}
}

/* Jobs that wait or run. */
static void put_jobs(struct page *p, struct jobs *jobs)
{
#define FIELD(name) offsetof(Larder__V1__JobProgress, name)
	static const struct {
		const char *name, *help;
		size_t offset;
	} rows[] = {
		{"job_objects", "Files selected by a job.", FIELD(objects_total)},
		{"job_objects_done", "Files that a job has finished.", FIELD(objects_done)},
		{"job_objects_failed", "Files that a job failed on.", FIELD(objects_failed)},
		{"job_bytes", "Bytes selected by a job.", FIELD(bytes_total)},
		{"job_bytes_done", "Bytes that a job has finished.", FIELD(bytes_done)},
	};
#undef FIELD
	Larder__V1__JobsReply *all = NULL;
	struct err err;

	if (jobs_list(jobs, "", &all, &err) != 0)
		return; /* the next page has them */
	for (size_t i = 0; i < LENGTH(rows); i++) {
		page_head(p, rows[i].name, "gauge", rows[i].help);
		for (size_t j = 0; j < all->n_jobs; j++) {
			const Larder__V1__Job *job = all->jobs[j];
			uint64_t value;
			if (job->ended_ns)
				continue;
			memcpy(&value, (const char *)job->progress + rows[i].offset, sizeof value);
			page_put(p, "larder_%s{" LABEL ",job=\"%s\"} %" PRIu64 "\n", rows[i].name,
				 job->spec->id, value);
		}
	}
	larder__v1__jobs_reply__free_unpacked(all, NULL);
}

struct mount_totals {
	uint64_t mounts, nodes, opens, requests, reads, passthrough, cached, errors, stored;
};

static void add_mount(void *ctx, const struct session_stats *s)
{
	struct mount_totals *t = ctx;

	t->mounts++;
	t->nodes += s->nodes;
	t->opens += s->opens;
	t->requests += s->requests;
	t->reads += s->reads;
	t->passthrough += s->opens_passthrough;
	t->cached += s->opens_cached;
	t->errors += s->errors;
	t->stored += s->stored_bytes;
}

static void put_mounts(struct page *p, struct mounts *mounts, struct node_memory *memory)
{
	struct mount_totals t = {0};

	mounts_each(mounts, add_mount, &t);
	page_single(p, "mounts", "gauge", "FUSE mounts served.", t.mounts);
	page_single(p, "mount_nodes", "gauge", "Inodes referenced by the kernel.", t.nodes);
	page_single(p, "mount_open_files", "gauge", "Open files.", t.opens);
	page_single(p, "fuse_requests_total", "counter", "FUSE requests since the worker started.",
		    t.requests);
	page_single(p, "fuse_reads_total", "counter", "FUSE READ requests since the worker started.",
		    t.reads);
	page_single(p, "fuse_errors_total", "counter", "Requests answered with an error.", t.errors);
	page_single(p, "fuse_stored_bytes_total", "counter",
		    "Bytes pushed to the page cache for files opened before they were fully cached.",
		    t.stored);
	page_head(p, "opens_total", "counter", "Files opened, by mode.");
	page_put(p, "larder_opens_total{" LABEL ",mode=\"passthrough\"} %" PRIu64 "\n", t.passthrough);
	page_put(p, "larder_opens_total{" LABEL ",mode=\"cached\"} %" PRIu64 "\n", t.cached);
	page_single(p, "worker_restarts_total", "counter", "Worker restarts.",
		    atomic_load(&memory->worker_restarts));
	page_single(p, "requests_recovered_total", "counter",
		    "FUSE requests replayed after a worker restart.", atomic_load(&memory->recovered));
}

static void put_deletions(void *page, const char *reason, uint64_t count)
{
	page_put(page, "larder_staging_deleted_files_total{" LABEL ",reason=\"%s\"} %" PRIu64 "\n", reason,
		 count);
}

static void put_namespace_requests(void *page, const char *operation, uint64_t count)
{
	page_put(page, "larder_namespace_requests_total{" LABEL ",operation=\"%s\"} %" PRIu64 "\n", operation,
		 count);
}

static void put_staging(struct page *p, struct volumes *volumes)
{
	uint64_t bytes, limit;

	volumes_usage(volumes, &bytes, &limit);
	page_single(p, "staging_used_bytes", "gauge", "Written data on this node's disks.", bytes);
	page_single(p, "staging_limit_bytes", "gauge",
		    "Most written data that this node takes; 0 if unlimited.", limit);
	page_head(p, "staging_deleted_files_total", "counter",
		  "Files removed from the staging area, by reason.");
	volumes_count_deletions(put_deletions, p);
	page_head(p, "namespace_requests_total", "counter",
		  "Requests to the masters about writable datasets, by operation.");
	volumes_count_requests(put_namespace_requests, p);
	page_single(p, "calls_to_masters_total", "counter",
		    "Calls of any kind to the masters, including retries.", masters_count_calls());
}

/* The name of a node is that of its certificate, which needs no escaping. */
static void put_sick_node(void *page, const struct sick_node *node)
{
	page_put(page, "larder_peer_sick{" LABEL ",peer=\"%s\",work=\"%s\"} 1\n", node->name, node->work);
}

static void put_certificate(struct page *p, struct member *member)
{
	struct tls *tls = member ? member_identity(member) : NULL;

	if (tls)
		page_single(p, "certificate_end_timestamp_seconds", "gauge",
			    "Expiry time of the certificate of this master or node.",
			    (uint64_t)tls_expiry_s(tls));
}

void metrics_fill(void *config, struct page *p)
{
	const struct metrics_config *c = config;

	put_cache(p, c->cache);
	put_chunks(p, c->catalog);
	put_datasets(p, c->datasets, c->volumes);
	put_staging(p, c->volumes);
	put_quotas(p, c->datasets);
	put_jobs(p, c->jobs);
	put_mounts(p, c->mounts, c->memory);
	put_certificate(p, c->member);
	page_single(p, "spans_exported_total", "counter", "Spans that the trace collector accepted.",
		    exporter_stats().exported);
	page_single(p, "spans_dropped_total", "counter", "Spans lost to a full queue or a failing collector.",
		    exporter_stats().dropped);
	page_single(p, "peer_sent_bytes_total", "counter", "Bytes sent to other nodes.",
		    peers_sent_bytes(c->peers));
	page_single(p, "peer_failovers_total", "counter", "Reads that an owner did not serve.",
		    peers_failovers(c->peers));
	page_head(p, "peer_sick", "gauge",
		  "1 for each other node that fails or delays reads, copies or uploads.");
	sick_nodes_each(c->peers, SICK_FOR_READS | SICK_FOR_WRITES, HEALTH_TROUBLES, put_sick_node, p);
}
