#include "cache-node/datasets/pending.h"

#include <stdatomic.h>
#include <stdio.h>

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

/* ---- status ---- */

static void note_writable(void *found, struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	*(bool *)found |= d->set->spec->write.enabled;
}

static void store_usage(void *writes, struct node_dataset *d)
{
	const Larder__V1__WritesReply *reply = writes;

	LOCK_GUARD(&d->lock);
	d->writes_available = false;
	for (size_t i = 0; reply && i < reply->n_datasets; i++) {
		const Larder__V1__WriteStatus *s = reply->datasets[i];
		if (s->namespace_id != d->set->spec->write.namespace_id)
			continue;
		d->writes_available = s->available;
		d->writes = (struct namespace_usage){.files = s->files,
						     .bytes = s->bytes,
						     .pending_changes = s->pending_changes,
						     .pending_bytes = s->pending_bytes,
						     .oldest_pending_ns = s->oldest_pending_ns,
						     .conflicts = s->conflicts,
						     .open_conflicts = s->open_conflicts,
						     .failed_changes = s->failed_changes,
						     .refuses_writes = s->refuses_writes};
		(void)snprintf(d->format_obstacle, sizeof d->format_obstacle, "%s", s->format_obstacle);
		(void)snprintf(d->writes.last_conflict, sizeof d->writes.last_conflict, "%s",
			       s->last_conflict);
		(void)snprintf(d->writes.last_error, sizeof d->writes.last_error, "%s", s->last_error);
	}
}

void pending_refresh(struct datasets *all)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct masters *masters = atomic_load(&all->masters);
	bool any = false;

	datasets_each(all, note_writable, &any);
	if (!any || !masters)
		return;
	int r = masters_ask(masters, "Writes", &q.base, &larder__v1__writes_reply__descriptor,
			    STATUS_MS * NS_PER_MS, &reply, NULL);
	datasets_each(all, store_usage, r ? NULL : reply);
}

Larder__V1__WriteStatus *pending_describe(const struct node_dataset *d)
{
	const struct dataset *spec = d->set->spec;
	Larder__V1__WriteStatus s = LARDER__V1__WRITE_STATUS__INIT;
	struct namespace_usage usage = d->writes;

	if (!spec->write.enabled)
		return NULL;
	s.mode = (char *)(uintptr_t)write_mode_name(spec->write.mode); /* only read */
	s.replicas = spec->write.replicas;
	s.namespace_id = spec->write.namespace_id;
	s.group = namespace_group(s.namespace_id);
	s.available = d->writes_available;
	s.files = usage.files;
	s.bytes = usage.bytes;
	s.pending_changes = usage.pending_changes;
	s.pending_bytes = usage.pending_bytes;
	s.oldest_pending_ns = usage.oldest_pending_ns;
	s.conflicts = usage.conflicts;
	s.open_conflicts = usage.open_conflicts;
	s.failed_changes = usage.failed_changes;
	s.refuses_writes = usage.refuses_writes;
	s.format_obstacle = (char *)(uintptr_t)d->format_obstacle; /* only read */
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
	d->writes = usage;
	d->writes_available = true;
	reply->finished = !usage.oldest_pending_ns || usage.oldest_pending_ns > reply->started_ns;
	reply->status = pending_describe(d);
	return reply->status ? 0 : err_set(err, -ENOMEM, "out of memory");
}

/* ---- draining ---- */

struct search {
	const char *node;
	bool or_mounted;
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

	if (!channel)
		return;
	bool holds = s->or_mounted && is_mounted(d);
	int r = holds ? 0 : namespace_node_holds_data(channel, s->node, STATUS_MS, &holds, NULL);
	if (r ? r != -ENOENT : holds)
		(void)snprintf(s->found, DATASET_FULL_MAX, "%s", d->name);
}

bool pending_find_staged(struct datasets *all, const char *node, bool or_mounted, char ret[DATASET_FULL_MAX])
{
	(void)snprintf(ret, DATASET_FULL_MAX, "%s",
		       all->caught_up ? "" : "a dataset that it has not heard of yet");
	registry_each_unlocked(all, check_staged, &(struct search){node, or_mounted, ret});
	return ret[0] != 0;
}
