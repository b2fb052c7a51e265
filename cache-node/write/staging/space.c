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
#include <string.h>

#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"

/* A volume, as it was when the round began. */
struct share {
	struct volume *volume; /* a reference */
	const struct dataset *spec;
	uint64_t staged_bytes, limit, others;
};

struct shares {
	struct share *items;
	size_t count;
};

static uint64_t staged_by(const struct volume *v)
{
	return volume_totals(v).staged_bytes + v->staging->uncommitted_bytes;
}

uint64_t volume_count_uncommitted(struct volume *v, uint64_t delta)
{
	return atomic_fetch_add(&v->staging->uncommitted_bytes, delta) + delta;
}

uint64_t volume_quota(const struct volume *v)
{
	uint64_t own = volume_spec(v)->cache.quota_bytes, tenant = v->staging->tenant_limit;

	return MIN(own ? own : UINT64_MAX, tenant ? tenant : UINT64_MAX);
}

uint64_t volume_quota_room(const struct volume *v)
{
	uint64_t own = volume_spec(v)->cache.quota_bytes, tenant = v->staging->tenant_limit;
	uint64_t staged = staged_by(v), together = staged + v->staging->tenant_others;

	return MIN(own ? own - MIN(own, staged) : UINT64_MAX,
		   tenant ? tenant - MIN(tenant, together) : UINT64_MAX);
}

static struct shares take_shares(struct volumes *all)
{
	struct shares s = {0};
	size_t count = 0;

	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list)
		count++;
	s.items = count ? mem_calloc(count, sizeof *s.items) : NULL;
	list_for_each (l, &all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		if (!s.items)
			break;
		v->refs++;
		s.items[s.count++] = (struct share){.volume = v, .staged_bytes = staged_by(v)};
	}
	return s;
}

static void shares_done(struct shares *s)
{
	for (size_t i = 0; i < s->count; i++)
		(void)volume_unref(s->items[i].volume);
	(void)mem_free(s->items);
}

static void apply_quota(void *shares, const struct quota *q, UNUSED const struct cache_group_stats *held)
{
	const struct shares *s = shares;
	uint64_t total = 0;

	for (size_t i = 0; q->limit_bytes && i < s->count; i++)
		total += quota_has(q, s->items[i].spec->namespace_) ? s->items[i].staged_bytes : 0;
	for (struct share *one = s->items; q->limit_bytes && one < s->items + s->count; one++)
		if (quota_has(q, one->spec->namespace_)) {
			one->limit = q->limit_bytes;
			one->others = total - one->staged_bytes;
		}
}

static uint64_t guarantee_for(const struct shares *s, const struct share *one, bool has_tenants)
{
	bool has_uploads = false, has_neighbors = false;
	uint64_t siblings = 0;

	for (const struct share *other = s->items; other < s->items + s->count; other++) {
		bool same_tenant = strcmp(other->spec->namespace_, one->spec->namespace_) == 0;
		has_uploads |= other->spec->source_count != 0;
		has_neighbors |= !same_tenant;
		if (other != one && same_tenant && other->spec->source_count)
			siblings += other->volume->staging->blobs.bytes;
	}
	if (!one->spec->source_count)
		return has_tenants || has_uploads ? 0 : UINT64_MAX;
	if (!has_tenants || !has_neighbors)
		return UINT64_MAX;
	uint64_t half = staging_reserve(&one->volume->staging->blobs) / 2;
	return half - MIN(half, siblings);
}

static uint64_t bytes_of_siblings(const struct shares *s, const struct share *one)
{
	uint64_t bytes = 0;

	for (const struct share *other = s->items; other < s->items + s->count; other++)
		if (other != one && strcmp(other->spec->namespace_, one->spec->namespace_) == 0)
			bytes += other->volume->staging->blobs.bytes;
	return bytes;
}

/* 0: none. */
static uint64_t metadata_quota_for(const struct shares *s, const struct share *one)
{
	uint64_t own = one->spec->write.metadata_limit, shared = one->spec->write.quota_metadata_limit;

	if (!shared)
		return own;
	for (const struct share *other = s->items; other < s->items + s->count; other++) {
		uint64_t used = volume_totals(other->volume).metadata_bytes;
		if (other != one && strcmp(other->spec->write.quota, one->spec->write.quota) == 0)
			shared -= MIN(shared - 1, used);
	}
	return own ? MIN(own, shared) : shared;
}

uint64_t volume_metadata_limit(const struct volume *v)
{
	uint64_t quota = client_metadata_quota(v), share = volume_totals(v).metadata_share;

	return quota ? MIN(quota, share) : share;
}

void volumes_share_space(struct volumes *all)
{
	struct shares s = take_shares(all);

	if (!s.items)
		return;
	for (size_t i = 0; i < s.count; i++)
		s.items[i].spec = volume_spec(s.items[i].volume);
	datasets_each_quota(all->config.datasets, apply_quota, &s);
	for (const struct share *one = s.items; one < s.items + s.count; one++) {
		one->volume->staging->tenant_limit = one->limit;
		one->volume->staging->tenant_others = one->others;
		client_set_metadata_quota(one->volume, metadata_quota_for(&s, one));
		one->volume->staging->blobs.sibling_bytes = bytes_of_siblings(&s, one);
		one->volume->staging->blobs.guaranteed_bytes =
			guarantee_for(&s, one, all->config.has_tenants);
	}
	shares_done(&s);
}

/* The waiters of a node share an answer for a second. Until the masters have given one, there may be something to free. */
static bool reclaim(struct volume *holder, bool lacks_quota)
{
	NsRequest q = {NS_REQUEST(FLUSH), .closed_only = true, .reclaims = true, .lacks_quota = lacks_quota};
	uint64_t count;

	if (!volume_spec(holder)->source_count || !ns_format_has(holder->format, NS_RECLAIM))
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

bool volumes_reclaim_for(struct volume *v)
{
	const struct dataset *spec = volume_spec(v);
	struct shares s = spec->source_count ? take_shares(v->all) : (struct shares){0};
	bool lacks_quota = volume_quota_room(v) < VOLUME_IO_MAX, can_free = false;

	for (size_t i = 0; i < s.count; i++) {
		struct volume *other = s.items[i].volume;
		bool shares_quota =
			other == v || (v->staging->tenant_limit &&
				       strcmp(volume_spec(other)->namespace_, spec->namespace_) == 0);
		if (lacks_quota ? shares_quota : volume_local_bytes(other) != 0)
			can_free |= reclaim(other, lacks_quota);
	}
	shares_done(&s);
	return can_free;
}
