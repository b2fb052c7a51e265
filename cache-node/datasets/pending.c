#include "cache-node/datasets/pending.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "cache-node/datasets/internal.h"
#include "common/base/clock.h"
#include "common/base/escape.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/writable.h"
#include "common/master/masters.h"
#include "common/message.h"
#include "common/namespace/id.h"

#define STATUS_MS 500u /* heartbeats wait for these calls */
#define FLUSH_MS  5000u

/* The last status from the masters. */
struct pending {
	struct namespace_usage usage;
	char format_obstacle[96]; /* as in WriteStatus */
	bool is_available;
};

const struct dataset_part pending_part = {.size = sizeof(struct pending)};

static struct pending *pending_of(const struct node_dataset *d)
{
	return d->parts[PART_PENDING];
}

/* ---- status ---- */

struct answers {
	const uint64_t *asked; /* sorted */
	size_t asked_count;
	Larder__V1__WriteStatus **items; /* sorted */
	size_t count;
	bool lacks_one;
};

static int compare_statuses(const void *a, const void *b)
{
	return namespace_id_compare(&(*(Larder__V1__WriteStatus *const *)a)->namespace_id,
				    &(*(Larder__V1__WriteStatus *const *)b)->namespace_id);
}

static void store_usage(void *answers, struct node_dataset *d)
{
	struct answers *a = answers;

	LOCK_GUARD(&d->lock);
	const Larder__V1__WriteStatus *key =
		&(Larder__V1__WriteStatus){.namespace_id = d->set->spec->write.namespace_id};
	if (!key->namespace_id ||
	    !bsearch(&key->namespace_id, a->asked, a->asked_count, sizeof *a->asked, namespace_id_compare))
		return;
	Larder__V1__WriteStatus **found =
		a->count ? bsearch(&key, a->items, a->count, sizeof *a->items, compare_statuses) : NULL;
	pending_of(d)->is_available = false;
	if (found) {
		const Larder__V1__WriteStatus *s = *found;
		pending_of(d)->is_available = s->available;
		pending_of(d)->usage = (struct namespace_usage){.files = s->files,
								.bytes = s->bytes,
								.pending_changes = s->pending_changes,
								.pending_bytes = s->pending_bytes,
								.oldest_pending_ns = s->oldest_pending_ns,
								.conflicts = s->conflicts,
								.open_conflicts = s->open_conflicts,
								.failed_changes = s->failed_changes,
								.refuses_writes = s->refuses_writes,
								.metadata_bytes = s->metadata_used,
								.metadata_share = s->metadata_allowed,
								.staged_bytes = s->staged_bytes,
								.hidden_directories = s->hidden_directories,
								.marked_directories = s->marked_directories,
								.quiet_conflicts = s->quiet_conflicts};
		pending_of(d)->usage.cache = (struct cache_usage){.stored_files = s->stored_files,
								  .opens = s->opens,
								  .evicted_files = s->evicted_files,
								  .evicted_bytes = s->evicted_bytes,
								  .expired_files = s->expired_files,
								  .lost_files = s->lost_files,
								  .evicted_age_ns = s->evicted_age_ns};
		(void)snprintf(pending_of(d)->format_obstacle, sizeof pending_of(d)->format_obstacle, "%s",
			       s->format_obstacle);
		(void)snprintf(pending_of(d)->usage.last_conflict, sizeof pending_of(d)->usage.last_conflict,
			       "%s", s->last_conflict);
		(void)snprintf(pending_of(d)->usage.last_error, sizeof pending_of(d)->usage.last_error, "%s",
			       s->last_error);
	}
	a->lacks_one |= !pending_of(d)->is_available;
}

bool pending_refresh(struct datasets *all, uint64_t *ids, size_t count)
{
	Larder__V1__WritesRequest q = LARDER__V1__WRITES_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct masters *masters = atomic_load(&all->masters);
	struct answers a = {.asked = ids, .asked_count = count};

	if (!count || !masters)
		return !count;
	q.namespaces = ids;
	q.n_namespaces = count;
	if (masters_ask(masters, "Writes", &q.base, &larder__v1__writes_reply__descriptor,
			STATUS_MS * NS_PER_MS, &reply, NULL) == 0) {
		const Larder__V1__WritesReply *writes = (const void *)reply;
		a.items = writes->datasets;
		a.count = writes->n_datasets;
	}
	if (a.count)
		qsort(a.items, a.count, sizeof *a.items, compare_statuses);
	datasets_each(all, store_usage, &a);
	return !a.lacks_one;
}

void pending_usage(struct node_dataset *d, uint64_t *ret_staged_bytes, uint64_t *ret_metadata_bytes)
{
	LOCK_GUARD(&d->lock);
	*ret_staged_bytes = pending_of(d)->usage.staged_bytes;
	*ret_metadata_bytes = pending_of(d)->usage.metadata_bytes;
}

struct builder_walk {
	void (*visit)(void *ctx, uint64_t id);
	void *ctx;
};

static void visit_if_built(void *walk, struct node_dataset *d)
{
	const struct builder_walk *w = walk;
	const struct namespace_channel *channel = node_dataset_channel(d);

	if (channel && node_dataset_is_builder(d))
		w->visit(w->ctx, channel->dataset);
}

void pending_each_built(struct datasets *all, void (*visit)(void *ctx, uint64_t id), void *ctx)
{
	datasets_each_unlocked(all, visit_if_built, &(struct builder_walk){visit, ctx});
}

Larder__V1__WriteStatus *pending_describe(const struct node_dataset *d)
{
	const struct dataset *spec = d->set->spec;
	Larder__V1__WriteStatus s = LARDER__V1__WRITE_STATUS__INIT;
	struct namespace_usage usage = pending_of(d)->usage;

	if (!spec->write.enabled)
		return NULL;
	s.mode = (char *)(uintptr_t)write_mode_name(spec->write.mode); /* only read */
	s.replicas = spec->write.replicas;
	s.second_copies = spec->write.mode == WRITE_SCRATCH && spec->write.default_replicas;
	s.namespace_id = spec->write.namespace_id;
	s.group = namespace_group(s.namespace_id);
	s.available = pending_of(d)->is_available;
	s.files = usage.files;
	s.bytes = usage.bytes;
	s.pending_changes = usage.pending_changes;
	s.pending_bytes = usage.pending_bytes;
	s.oldest_pending_ns = usage.oldest_pending_ns;
	s.conflicts = usage.conflicts;
	s.open_conflicts = usage.open_conflicts;
	s.failed_changes = usage.failed_changes;
	s.refuses_writes = usage.refuses_writes;
	s.staged_bytes = usage.staged_bytes;
	s.metadata_used = usage.metadata_bytes;
	s.metadata_allowed = usage.metadata_share;
	s.hidden_directories = usage.hidden_directories;
	s.marked_directories = usage.marked_directories;
	s.quiet_conflicts = usage.quiet_conflicts;
	s.stored_files = usage.cache.stored_files;
	s.opens = usage.cache.opens;
	s.evicted_files = usage.cache.evicted_files;
	s.evicted_bytes = usage.cache.evicted_bytes;
	s.expired_files = usage.cache.expired_files;
	s.lost_files = usage.cache.lost_files;
	s.evicted_age_ns = usage.cache.evicted_age_ns;
	s.format_obstacle = (char *)(uintptr_t)pending_of(d)->format_obstacle; /* only read */
	s.last_conflict = escape_printable(usage.last_conflict);
	s.last_error = escape_printable(usage.last_error);
	return message_copy(&s.base);
}

/* ---- flushing ---- */

int pending_flush(struct node_dataset *d, const char *path, Larder__V1__FlushReply *reply, struct err *err)
{
	struct namespace_channel *channel = node_dataset_channel(d);
	struct namespace_usage usage;

	if (!channel)
		return err_set(err, -EROFS, "%s is read-only, so there is nothing to flush", d->name);
	int r = reply->started_ns ? 0
				  : namespace_start_flush(channel, path, FLUSH_MS, &reply->started_ns, err);
	if (!r)
		r = namespace_get_usage(channel, FLUSH_MS, &usage, err);
	if (r)
		return r;
	LOCK_GUARD(&d->lock);
	pending_of(d)->usage = usage;
	pending_of(d)->is_available = true;
	reply->finished = !usage.oldest_pending_ns || usage.oldest_pending_ns > reply->started_ns;
	reply->status = pending_describe(d);
	return reply->status ? 0 : err_set(err, -ENOMEM, "out of memory");
}

/* ---- draining ---- */

struct search {
	const char *node;
	bool or_mounted;
	bool (*may_hold)(void *ctx, uint64_t id);
	void *ctx;
	char *found;
};

static bool is_mounted(struct node_dataset *d)
{
	LOCK_GUARD(&d->all->lock);
	return d->mounts > 0;
}

static void check_staged(void *ctx, struct node_dataset *d)
{
	const struct search *s = ctx;
	struct namespace_channel *channel = s->found[0] ? NULL : node_dataset_channel(d);

	if (!channel || node_dataset_current_spec(d, NULL)->write.mode == WRITE_CACHE)
		return;
	bool holds = s->or_mounted && is_mounted(d);
	int r = holds || !s->may_hold(s->ctx, channel->dataset)
			? 0
			: namespace_node_holds_data(channel, s->node, STATUS_MS, &holds, NULL);
	if (r ? r != -ENOENT : holds)
		(void)snprintf(s->found, DATASET_FULL_MAX, "%s", d->name);
}

bool pending_find_staged(struct datasets *all, bool or_mounted, bool (*may_hold)(void *ctx, uint64_t id),
			 void *ctx, char ret[DATASET_FULL_MAX])
{
	const char *node = datasets_node_name(all);

	(void)snprintf(ret, DATASET_FULL_MAX, "%s",
		       all->caught_up ? "" : "a dataset that it has not heard of yet");
	datasets_each_unlocked(all, check_staged,
			       &(struct search){node ? node : "", or_mounted, may_hold, ctx, ret});
	return ret[0] != 0;
}
