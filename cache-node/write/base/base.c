/*
 * The threads of a volume, and its last failure.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/write/base/private.h"
#include "cache-node/write/direct.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/source/write/upload_window.h"

#define BURST_GAP_NS (NS_PER_S / 4)

int base_open(struct volume *v)
{
	struct workqueue *fallback = &v->all->fallback;
	struct volume_base *b = v->base = mem_calloc(1, sizeof *b);

	blocking_pool_init(&v->watcher, 1, fallback);
	blocking_pool_init(&v->refreshes, 8, fallback);
	blocking_pool_init(&v->jobs, JOB_COUNT, fallback);
	v->upload_limit = UPLOADS_MIN;
	blocking_pool_init(&v->uploads, 2 * UPLOADS_MAX, fallback);
	blocking_pool_init(&v->tasks, upload_scale(1, 16, 64), fallback);
	blocking_pool_init(&v->blob_syncs, upload_scale(1, 8, 32), fallback);
	blocking_pool_init(&v->heads, 96, fallback);
	blocking_pool_init(&v->probes, 16, fallback);
	blocking_pool_init(&v->streams, STREAMED_PARTS_MIN, fallback);
	blocking_pool_init(&v->transfers, upload_scale(4, 64, 256), fallback);
	blocking_pool_init(&v->sender, 1, fallback);
	if (!b)
		return -ENOMEM;
	(void)pthread_mutex_init(&b->lock, NULL);
	clock_cond_init(&b->wake);
	for (size_t i = 0; i < EVENT_COUNT; i++)
		clock_cond_init(&b->events[i].wake);
	for (size_t i = 0; i < JOB_COUNT; i++)
		b->jobs[i].volume = v;
	b->claim_at_ns = INT64_MAX;
	return 0;
}

void base_drain(struct volume *v)
{
	struct blocking_pool *pools[] = {&v->watcher, &v->refreshes,  &v->jobs,  &v->uploads,
					 &v->tasks,   &v->blob_syncs, &v->heads, &v->probes,
					 &v->streams, &v->transfers,  &v->sender};

	for (size_t i = 0; i < LENGTH(pools); i++)
		blocking_pool_done(pools[i]);
}

struct volume *volumes_find(struct volumes *all, uint64_t id)
{
	ASSERT_LOCKED(&all->lock);
	list_for_each (l, &all->list)
		if (LIST_ENTRY(l, struct volume, link)->channel->dataset == id)
			return LIST_ENTRY(l, struct volume, link);
	return NULL;
}

bool volumes_has_open(struct volumes *all, uint64_t id)
{
	LOCK_GUARD(&all->lock);
	return volumes_find(all, id) != NULL;
}

uint64_t random_id(void)
{
	uint64_t id = 0;

	while (getrandom(&id, sizeof id, 0) != sizeof id || !id)
		;
	return id;
}

unsigned write_burst_add(struct write_burst *b)
{
	int64_t now_ns = clock_mono_ns();

	if (now_ns - atomic_exchange(&b->last_ns, now_ns) > BURST_GAP_NS)
		b->count = 0;
	return ++b->count;
}

int volume_fail(struct volume *v, const char *message, const char *cause)
{
	uint32_t more;

	LOCK_GUARD(&v->base->lock);
	(void)err_set(&v->base->failure, -EIO, "%s: %s", message, cause);
	v->base->failure_ns = clock_mono_ns();
	if (!v->stopping && log_is_due(&v->base->warnings, clock_mono_ns(), &more))
		log_write(LOG_WARN, message, LOG_STR("dataset", node_dataset_name(v->dataset)),
			  LOG_STR("error", cause), LOG_INT("more", more), NULL);
	return -EIO;
}

void volume_name_cause(struct volume *v, struct err *err)
{
	LOCK_GUARD(&v->base->lock);
	if (v->base->failure.code && clock_mono_ns() - v->base->failure_ns < STALL_TIMEOUT_NS)
		(void)err_set(err, -EIO, "%s", v->base->failure.text);
}

const char *volume_node(const struct volume *v)
{
	return datasets_node_name(v->all->config.datasets);
}

struct volume *volume_unref(struct volume *v)
{
	if (v)
		v->refs--;
	return NULL;
}

bool volume_has_flat_keys(struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return spec->source_count && dataset_store_of(spec->sources->kind)->flat;
}
