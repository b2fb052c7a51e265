/*
 * Divides a node's staging area between datasets. A tenant is the Kubernetes namespace of a dataset.
 *
 * Scratch data never leaves by itself, so it may not use the area's reserve. With several tenants, uploads use it only while their
 * tenant holds less than half of it. The limit of a CacheQuota applies to what its tenants stage in the whole cluster.
 *
 * A CacheQuota's limit on metadata is divided here too: each dataset may have what the others leave.
 */
#include "cache-node/write/space.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/pending.h"
#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"
#include "common/namespace/id.h"

#define SIBLINGS_MAX 64u /* that a writer opens at a time to free its quota */
#define ANNOUNCE_MS  500u

/* A writable dataset, as it was when the round began. */
struct share {
	uint64_t id;
	char tenant[DATASET_LABEL_MAX + 1], metadata_quota[DATASET_LABEL_MAX + 1];
	bool uploads, evicts;
	uint64_t own_limit, own_metadata_limit, shared_metadata_limit; /* 0: none */
	uint64_t staged_bytes, metadata_bytes;                         /* in the cluster */
	uint64_t local_bytes;

	/* What follows from the other datasets */
	uint64_t limit_group,
		metadata_group; /* the id of one dataset under each shared limit; 0: it has none */
	uint64_t limit, others; /* of its CacheQuota (0: none), and what those stage under it */
	uint64_t quota_group, evictable_others; /* as limit_group, also without a limit; of `others` */
	bool is_within_floor;
	uint64_t metadata_limit;                         /* 0: none */
	uint64_t sibling_bytes, uploading_sibling_bytes; /* that those of its tenant have on this node */
};

struct share_table {
	struct share *items; /* owned; by id */
	size_t count;
	bool has_uploads, has_neighbors; /* any dataset has a store; there are several tenants */
	bool is_incomplete;
};

static uint64_t staged_by(const struct volume *v)
{
	return volume_totals(v).staged_bytes + v->staging->uncommitted_bytes;
}

void volume_count_uncommitted(struct volume *v, uint64_t delta)
{
	v->staging->uncommitted_bytes += delta;
}

uint64_t volume_quota(const struct volume *v)
{
	uint64_t own = volume_spec(v)->cache.quota_bytes, tenant = v->staging->tenant_limit;

	return MIN(own ? own : UINT64_MAX, tenant ? tenant : UINT64_MAX);
}

/* A limit of 0 is none. */
static uint64_t room_below(uint64_t own, uint64_t tenant, uint64_t staged, uint64_t others)
{
	return MIN(own ? own - MIN(own, staged) : UINT64_MAX,
		   tenant ? tenant - MIN(tenant, staged + others) : UINT64_MAX);
}

uint64_t volume_quota_room(const struct volume *v)
{
	return room_below(volume_spec(v)->cache.quota_bytes, v->staging->tenant_limit, staged_by(v),
			  v->staging->tenant_others);
}

struct open_volumes take_volumes(struct volumes *all)
{
	struct open_volumes open = {0};
	size_t count = 0;

	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list)
		count++;
	open.items = count ? mem_calloc(count, sizeof(struct volume *)) : NULL;
	list_for_each (l, &all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		if (!open.items || v->stopping)
			continue;
		v->refs++;
		open.items[open.count++] = v;
	}
	return open;
}

void cleanup_open_volumes(struct open_volumes *open)
{
	for (size_t i = 0; i < open->count; i++)
		(void)volume_unref(open->items[i]);
	(void)mem_free((void *)open->items);
}

static void add_share(void *table, struct node_dataset *d)
{
	const size_t step = 64;
	struct share_table *t = table;
	const struct dataset *spec = node_dataset_current_spec(d, NULL);

	if (!spec->write.namespace_id)
		return;
	struct share *items =
		t->count % step ? t->items : mem_resize(t->items, t->count + step, sizeof *items);
	if (!items) {
		t->is_incomplete = true;
		return;
	}
	struct share *one = &items[t->count++];
	t->items = items;
	*one = (struct share){.id = spec->write.namespace_id,
			      .uploads = spec->source_count != 0,
			      .evicts = spec->write.mode == WRITE_CACHE,
			      .own_limit = spec->cache.quota_bytes,
			      .own_metadata_limit = spec->write.metadata_limit,
			      .shared_metadata_limit = spec->write.quota_metadata_limit};
	(void)snprintf(one->tenant, sizeof one->tenant, "%s", spec->namespace_);
	memcpy(one->metadata_quota, spec->write.quota, sizeof one->metadata_quota);
	pending_usage(d, &one->staged_bytes, &one->metadata_bytes);
	t->has_uploads |= one->uploads;
	t->has_neighbors |= strcmp(one->tenant, items->tenant) != 0;
}

static struct share *find_share(const struct share_table *t, uint64_t id)
{
	return t && t->count ? bsearch(&id, t->items, t->count, sizeof *t->items, namespace_id_compare)
			     : NULL;
}

static void count_evictable(const struct share_table *t, const struct quota *q)
{
	uint64_t total = 0, group = 0;

	for (const struct share *one = t->items; one < t->items + t->count; one++)
		total += one->evicts && quota_has(q, one->tenant) ? one->staged_bytes : 0;
	for (struct share *one = t->items; one < t->items + t->count; one++)
		if (quota_has(q, one->tenant)) {
			one->quota_group = group = group ? group : one->id;
			one->evictable_others = total - (one->evicts ? one->staged_bytes : 0);
			one->is_within_floor = q->floor_bytes && total <= q->floor_bytes;
		}
}

static void apply_quota(void *table, const struct quota *q, UNUSED const struct cache_group_stats *held)
{
	const struct share_table *t = table;
	uint64_t total = 0, group = 0;

	count_evictable(t, q);
	for (size_t i = 0; q->limit_bytes && i < t->count; i++)
		total += quota_has(q, t->items[i].tenant) ? t->items[i].staged_bytes : 0;
	for (struct share *one = t->items; q->limit_bytes && one < t->items + t->count; one++)
		if (quota_has(q, one->tenant)) {
			one->limit_group = group = group ? group : one->id;
			one->limit = q->limit_bytes;
			one->others = total - one->staged_bytes;
		}
}

static int compare_tenants(const void *a, const void *b)
{
	return strcmp(((const struct share *)a)->tenant, ((const struct share *)b)->tenant);
}

static int compare_metadata_quotas(const void *a, const void *b)
{
	return strcmp(((const struct share *)a)->metadata_quota, ((const struct share *)b)->metadata_quota);
}

/* Sorts the table, and calls @divide for each run of shares that @compare finds equal. */
static void each_group(struct share_table *t, int (*compare)(const void *, const void *),
		       void (*divide)(struct share *first, const struct share *end))
{
	qsort(t->items, t->count, sizeof *t->items, compare);
	for (struct share *first = t->items, *end = first; first < t->items + t->count; first = end) {
		while (end < t->items + t->count && compare(first, end) == 0)
			end++;
		divide(first, end);
	}
}

static void count_siblings(struct share *first, const struct share *end)
{
	uint64_t bytes = 0, uploading_bytes = 0;

	for (const struct share *one = first; one < end; one++) {
		bytes += one->local_bytes;
		uploading_bytes += one->uploads ? one->local_bytes : 0;
	}
	for (struct share *one = first; one < end; one++) {
		one->sibling_bytes = bytes - one->local_bytes;
		one->uploading_sibling_bytes = uploading_bytes - (one->uploads ? one->local_bytes : 0);
	}
}

static void divide_metadata(struct share *first, const struct share *end)
{
	uint64_t used = 0;

	for (const struct share *one = first; one < end; one++)
		used += one->metadata_bytes;
	for (struct share *one = first; one < end; one++) {
		uint64_t own = one->own_metadata_limit, shared = one->shared_metadata_limit;
		uint64_t left = shared ? shared - MIN(shared - 1, used - one->metadata_bytes) : 0;

		one->metadata_group = shared ? first->id : 0;
		one->metadata_limit = own && left ? MIN(own, left) : MAX(own, left);
	}
}

/* Copies the share of the dataset @id, and sets the limits of its @blobs. False if the last round has not seen it. */
static bool apply_share(struct volumes *all, uint64_t id, struct staging *blobs, struct share *ret)
{
	(void)pthread_mutex_lock(&all->table_lock);
	const struct share *found = find_share(all->shares, id);
	bool has_uploads = found && all->shares->has_uploads,
	     has_neighbors = found && all->shares->has_neighbors;

	*ret = found ? *found : (struct share){0};
	(void)pthread_mutex_unlock(&all->table_lock);
	if (!ret->id)
		return false;
	blobs->sibling_bytes = ret->sibling_bytes;
	if (!ret->uploads) {
		blobs->guaranteed_bytes =
			all->config.has_tenants || has_uploads || ret->evicts ? 0 : UINT64_MAX;
	} else if (all->config.has_tenants && has_neighbors) {
		uint64_t half = staging_reserve(blobs) / 2;
		blobs->guaranteed_bytes = half - MIN(half, ret->uploading_sibling_bytes);
	} else {
		blobs->guaranteed_bytes = UINT64_MAX;
	}
	return true;
}

void volume_take_share(struct volume *v)
{
	struct share one;

	if (!apply_share(v->all, v->channel->dataset, &v->staging->blobs, &one))
		return;
	v->staging->tenant_limit = one.limit;
	v->staging->tenant_others = one.others;
	v->staging->tenant_evictable = one.limit ? one.evictable_others : 0;
	v->staging->quota_group = one.quota_group;
	v->staging->is_within_floor = one.is_within_floor;
	client_set_metadata_quota(v, one.metadata_limit);
}

struct allowance volumes_allowance(struct volumes *all, uint64_t id, uint64_t staged_bytes)
{
	const struct staging_layout *layout = &all->config.layout;
	struct staging empty = {.dir_fd = all->config.disk_fd,
				.other_count = layout->other_count,
				.space = all->space,
				.guaranteed_bytes = UINT64_MAX};
	struct share one;

	memcpy(empty.other_fds, layout->other_fds, sizeof empty.other_fds);
	(void)apply_share(all, id, &empty, &one);
	return (struct allowance){.room = staging_room(&empty),
				  .quota_room =
					  room_below(one.own_limit, one.limit, staged_bytes, one.others),
				  .metadata_quota = one.metadata_limit};
}

bool volumes_share_quota(struct volumes *all, uint64_t id)
{
	LOCK_GUARD(&all->table_lock);
	const struct share *one = find_share(all->shares, id);

	return one && (one->limit || one->shared_metadata_limit);
}

int volumes_add_quota_sharers(struct volumes *all, struct id_set *ids)
{
	CLEANUP(id_set) struct id_set groups = {0};
	int r = 0;

	LOCK_GUARD(&all->table_lock);
	for (size_t i = 0; !r && i < ids->count; i++) {
		const struct share *one = find_share(all->shares, ids->ids[i]);

		if (one && one->limit_group)
			r = id_set_add(&groups, one->limit_group);
		if (!r && one && one->metadata_group)
			r = id_set_add(&groups, one->metadata_group);
	}
	id_set_sort(&groups);
	for (size_t i = 0; !r && groups.count && i < all->shares->count; i++) {
		const struct share *one = &all->shares->items[i];

		if (id_set_has(&groups, one->limit_group) || id_set_has(&groups, one->metadata_group))
			r = id_set_add(ids, one->id);
	}
	id_set_sort(ids);
	return r;
}

uint64_t volume_metadata_limit(const struct volume *v)
{
	uint64_t quota = client_metadata_quota(v), share = volume_totals(v).metadata_share;

	return quota ? MIN(quota, share) : share;
}

static void fill_table(struct volumes *all, const struct open_volumes *open, struct share_table *t)
{
	datasets_each(all->config.datasets, add_share, t);
	if (!t->count)
		return;
	qsort(t->items, t->count, sizeof *t->items, namespace_id_compare);
	for (size_t i = 0; i < open->count; i++) {
		const struct volume *v = open->items[i];
		struct share *one = find_share(t, v->channel->dataset);

		if (one)
			one->local_bytes = volume_local_bytes(v);
		if (one && v->format) { /* it has had a reply */
			one->staged_bytes = staged_by(v);
			one->metadata_bytes = volume_totals(v).metadata_bytes;
		}
	}
	datasets_each_quota(all->config.datasets, apply_quota, t);
	each_group(t, compare_tenants, count_siblings);
	each_group(t, compare_metadata_quotas, divide_metadata);
	qsort(t->items, t->count, sizeof *t->items, namespace_id_compare);
}

void volumes_share_space(struct volumes *all)
{
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(all);
	struct share_table *t = mem_calloc(1, sizeof *t);

	if (t)
		fill_table(all, &open, t);
	if (t && !t->is_incomplete) {
		LOCK_GUARD(&all->table_lock);
		struct share_table *old = all->shares;

		all->shares = t;
		t = old;
	}
	if (t)
		(void)mem_free(t->items);
	(void)mem_free(t);
	for (size_t i = 0; i < open.count; i++) {
		volume_take_share(open.items[i]);
		if (volume_local_bytes(open.items[i]) && volume_is_nearly_full(open.items[i]))
			volume_poll_soon(open.items[i], NS_PER_S / 2); /* it may have garbage */
	}
}

/* The waiters of a node share an answer for a second. Until the masters have given one, there may be something to free. */
static bool reclaim(struct volume *holder, bool lacks_quota)
{
	NsRequest q = {NS_REQUEST(FLUSH), .closed_only = true, .reclaims = true, .lacks_quota = lacks_quota};
	uint64_t count;

	if (!volume_spec(holder)->source_count)
		return false;
	struct reclaim *last = &holder->staging->reclaims[lacks_quota];
	int64_t answered_ns = last->answered_ns;
	if (last->can_free && (clock_mono_ns() - answered_ns < NS_PER_S ||
			       !atomic_compare_exchange_strong(&last->answered_ns, &answered_ns, INT64_MAX)))
		return true;
	volume_fit_request(holder, &q);
	int r = ns_flush(holder->channel, &q, STALL_TIMEOUT_NS / NS_PER_MS, &count, NULL);
	job_run_now(holder, JOB_COLLECT);
	volume_poll_soon(holder, 0);
	bool can_free = count || r == -ETIMEDOUT;
	last->can_free = can_free;
	last->answered_ns = clock_mono_ns();
	return can_free;
}

struct sibling_search {
	struct volume *volume;
	bool wants_evictable;
	char names[SIBLINGS_MAX][DATASET_FULL_MAX];
	size_t count;
};

static bool is_wanted_sibling(const struct sibling_search *s, const struct dataset *spec)
{
	struct volume *v = s->volume;

	if (!s->wants_evictable)
		return spec->source_count && strcmp(spec->namespace_, volume_spec(v)->namespace_) == 0;
	LOCK_GUARD(&v->all->table_lock);
	const struct share *one = find_share(v->all->shares, spec->write.namespace_id);
	return one && one->evicts && one->quota_group == v->staging->quota_group;
}

static void add_if_staging(void *search, struct node_dataset *d)
{
	struct sibling_search *s = search;
	const struct dataset *spec = node_dataset_current_spec(d, NULL);
	uint64_t staged_bytes, metadata_bytes;

	pending_usage(d, &staged_bytes, &metadata_bytes);
	if (staged_bytes && is_wanted_sibling(s, spec) && s->count < SIBLINGS_MAX)
		(void)snprintf(s->names[s->count++], DATASET_FULL_MAX, "%s", node_dataset_name(d));
}

/* Datasets that only other nodes use may fill the tenant's quota. */
static void open_siblings(struct volume *v, bool wants_evictable)
{
	struct datasets *datasets = v->all->config.datasets;
	struct sibling_search s = {.volume = v, .wants_evictable = wants_evictable};

	datasets_each(datasets, add_if_staging, &s);
	for (size_t i = 0; i < s.count; i++) {
		CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(datasets, s.names[i]);
		CLEANUP(volume_unref) struct volume *sibling = NULL;

		if (d && v->hooks->open_volume(v->all, d, &sibling, NULL) == 0)
			(void)!volume_learn_format(sibling); /* the reply has its totals */
	}
}

void volume_open_evictable_siblings(struct volume *v)
{
	open_siblings(v, true);
}

uint64_t volume_own_quota_room(const struct volume *v)
{
	return room_below(volume_spec(v)->cache.quota_bytes, 0, staged_by(v), 0);
}

static bool is_short_of_quota(const struct volume *v)
{
	return volume_quota_room(v) < VOLUME_IO_MAX;
}

static bool shares_quota(const struct volume *v, const struct volume *other)
{
	return other == v || (v->staging->tenant_limit &&
			      strcmp(volume_spec(other)->namespace_, volume_spec(v)->namespace_) == 0);
}

/* Nothing that other datasets free can help it then. */
static bool is_short_of_own_quota(const struct volume *v)
{
	return volume_own_quota_room(v) < VOLUME_IO_MAX;
}

bool volumes_can_upload_for(struct volume *v)
{
	if (is_short_of_own_quota(v))
		return false;
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(v->all);
	bool lacks_quota = is_short_of_quota(v);
	uint64_t bytes = 0;

	for (size_t i = 0; i < open.count; i++)
		if (volume_spec(open.items[i])->source_count &&
		    (!lacks_quota || shares_quota(v, open.items[i])))
			bytes += volume_local_bytes(open.items[i]);
	return bytes > (lacks_quota ? volume_quota(v) / 4 : staging_reserve(volume_blobs(v)));
}

/* A FLUSH of the changes up to the first nanosecond hurries none. */
void volumes_announce_wait(struct volume *v)
{
	if (is_short_of_own_quota(v))
		return;
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(v->all);
	bool lacks_quota = is_short_of_quota(v);

	for (size_t i = 0; i < open.count; i++) {
		struct volume *other = open.items[i];
		NsRequest q = {NS_REQUEST(FLUSH), .closed_only = true, .time_ns = 1};

		if (other == v ||
		    !(lacks_quota ? shares_quota(v, other) : volume_local_bytes(other) >= VOLUME_IO_MAX) ||
		    clock_mono_ns() - other->staging->announced_ns < NS_PER_S)
			continue;
		other->staging->announced_ns = clock_mono_ns();
		volume_fit_request(other, &q);
		if (ns_flush(other->channel, &q, ANNOUNCE_MS, &(uint64_t){0}, NULL) == -ETIMEDOUT)
			return; /* the writer goes first */
		job_run_now(other, JOB_COLLECT);
		volume_poll_soon(other, 0);
	}
}

bool volumes_shed_copies(struct volumes *all)
{
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(all);
	bool may_free = false;

	for (size_t i = 0; i < open.count; i++)
		may_free |= second_copies_make_room(open.items[i]);
	return may_free;
}

bool volumes_reclaim_for(struct volume *v)
{
	bool lacks_quota = is_short_of_quota(v), can_free = false;

	if (!volume_spec(v)->source_count)
		return false;
	if (lacks_quota && v->staging->tenant_limit)
		open_siblings(v, false);
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(v->all);
	for (size_t i = 0; i < open.count; i++) {
		struct volume *other = open.items[i];
		if (lacks_quota ? shares_quota(v, other) : volume_local_bytes(other) != 0)
			can_free |= reclaim(other, lacks_quota);
	}
	return can_free;
}
