/*
 * Opens the staging area of a volume, and keeps its queues.
 */
#include <errno.h>
#include <stdlib.h>

#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"

#define QUEUE_MAX  ((size_t)65536)
#define QUEUE_STEP ((size_t)256)

struct staging_space *staging_space_new(const struct volumes_config *config)
{
	struct staging_space *space = mem_alloc(sizeof *space);

	if (space)
		*space = (struct staging_space){.bytes_max = config->bytes_max,
						.layout = config->layout,
						.has_tenants = config->has_tenants};
	return space;
}

int volume_staging_open(struct volume *v)
{
	struct volume_staging *s = mem_calloc(1, sizeof *s);
	int r = s ? staging_open(&s->blobs, v->all->config.disk_fd, v->channel->dataset, v->all->space)
		  : -ENOMEM;

	if (r) {
		(void)mem_free(s);
		return r;
	}
	(void)pthread_mutex_init(&s->lock, NULL);
	s->blobs.is_evictable = volume_evicts(v);
	v->all->space->evictable_bytes += s->blobs.is_evictable ? s->blobs.bytes : 0;
	s->blobs.guaranteed_bytes = v->all->config.has_tenants || volume_evicts(v) ? 0 : UINT64_MAX;
	s->blobs.sibling_bytes = v->all->space->bytes; /* the worst case, until the next round */
	v->staging = s;
	v->records_fd = s->blobs.dir_fd;
	orphans_label(v);
	return write_log_open(v);
}

void volume_staging_close(struct volume *v)
{
	struct volume_staging *s = TAKE(v->staging);

	if (!s)
		return;
	write_log_free(s->log);
	staging_close(&s->blobs);
	(void)ns_reply_free(s->garbage);
	(void)mem_free(s->watched.ids);
	(void)mem_free(s->damaged.ids);
	(void)mem_free(s->transit.ids);
	(void)mem_free(s->surplus.ids);
	cleanup_id_set(&s->evictor.opened);
	(void)mem_free(s);
}

struct staging *volume_blobs(struct volume *v)
{
	return &v->staging->blobs;
}

uint64_t volume_local_bytes(const struct volume *v)
{
	return v->staging->blobs.bytes;
}

void blob_queue_add(struct volume *v, struct blob_queue *q, const struct blob_id *id)
{
	LOCK_GUARD(&v->staging->lock);
	struct blob_id *ids = !id || q->count == QUEUE_MAX ? NULL
			      : q->count % QUEUE_STEP
				      ? q->ids
				      : mem_resize(q->ids, q->count + QUEUE_STEP, sizeof *ids);

	if (!ids) {
		q->is_incomplete = true;
		return;
	}
	q->ids = ids;
	ids[q->count++] = *id;
}

struct blob_queue blob_queue_take(struct volume *v, struct blob_queue *q)
{
	(void)pthread_mutex_lock(&v->staging->lock);
	struct blob_queue taken = *q;

	*q = (struct blob_queue){0};
	(void)pthread_mutex_unlock(&v->staging->lock);
	taken.count = blob_ids_sort(taken.ids, taken.count);
	return taken;
}

int volumes_place_fd(const struct volumes *all, size_t place)
{
	return place ? all->space->layout.other_fds[place - 1] : all->config.disk_fd;
}

void volumes_usage(struct volumes *all, uint64_t *ret_bytes, uint64_t *ret_limit)
{
	*ret_bytes = all ? MAX(atomic_load(&all->space->bytes), atomic_load(&all->unpruned_bytes)) : 0;
	*ret_limit =
		all && staging_space_limit(all->space) != UINT64_MAX ? staging_space_limit(all->space) : 0;
}
