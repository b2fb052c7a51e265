/*
 * A loader reads the headers of a model's shards one after another, at a round trip or two each. So when it reads one header, the
 * same range of the next eight shards is prefetched. Only every eighth shard starts that, so each header is prefetched once.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/cache/table/weights.h"
#include "cache-node/cache/table/weights_name.h"
#include "cache-node/datasets/prefetch/prefetch.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

static constexpr uint64_t READ_BYTES_MAX = UINT64_C(1) << 20; /* of a cache_read */

struct headers {
	struct node_dataset *dataset; /* a reference */
	struct cache_object *object;  /* a reference to the shard that is being read */
	struct weights_state state;
	uint64_t config;
	size_t entries_left;
	bool is_past_shard;
	unsigned shards; /* that were visited after it */
};

struct header_read {
	struct prefetcher prefetcher;
	struct cache_read read;
};

/* A reader of the file gets any error from its own fetch. */
static void on_read(struct cache_read *r, UNUSED int status, UNUSED const struct iovec *iov,
		    UNUSED int iov_count, UNUSED const struct err *err)
{
	struct header_read *h = r->ctx;

	prefetcher_release(&h->prefetcher);
	(void)mem_free(h);
}

static int fetch(struct cache_object *o, uint64_t offset, uint64_t end)
{
	struct header_read *h = mem_alloc(sizeof *h);
	uint32_t length = (uint32_t)MIN(end - offset, READ_BYTES_MAX);

	if (!h)
		return -ENOMEM;
	*h = (struct header_read){.prefetcher.kind = PREFETCH_NEXT_FILE,
				  .read = {.offset = offset,
					   .length = length,
					   .until = offset + length,
					   .done = on_read,
					   .ctx = h}};
	if (!prefetcher_admit(&h->prefetcher, o, length)) {
		(void)mem_free(h);
		return -ENOSPC;
	}
	prefetcher_read(&h->prefetcher, o, &h->read);
	return 0;
}

static int visit(void *headers, const struct manifest_found *f)
{
	struct headers *h = headers;
	CLEANUP(cache_put) struct cache_object *o = nullptr;

	if (!h->entries_left-- || h->shards == WEIGHTS_HEADERS_AHEAD)
		return -E2BIG;
	if (!f || !weights_name_same_model(f->e.path, h->state.path))
		return 0;
	if (!h->is_past_shard) {
		h->is_past_shard = strcmp(f->e.path, h->state.path) == 0;
		return 0;
	}
	uint64_t end = MIN(h->state.header_end, f->e.size);
	int r = node_dataset_object(h->dataset, h->config, f, &o, nullptr);

	h->shards++;
	if (r || cache_object_cached_bytes(o) >= end)
		return r;
	cache_use(o, h->dataset->number);
	for (uint64_t offset = 0; !r && offset < end; offset += READ_BYTES_MAX)
		r = fetch(o, offset, end);
	return r;
}

static void headers_free(struct headers *h)
{
	(void)cache_put(h->object);
	(void)datasets_unref(h->dataset);
	(void)mem_free(h);
}

static bool is_allowed(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return warming_is_allowed(d);
}

static void run(void *headers)
{
	struct headers *h = headers;
	const struct dataset_walker *walker = warming_walker(h->dataset);
	struct weights_name name;

	(void)weights_name_parse(h->state.path, &name);
	CLEANUP(free_str) char *prefix = mem_strndup(h->state.path, name.number_at);

	(void)node_dataset_current_spec(h->dataset, &h->config);
	if (prefix && walker->list &&
	    is_allowed(h->dataset)) /* after an error, the loader asks for the rest itself */
		(void)walker->list(walker->ctx, h->dataset, prefix, visit, h);
	headers_free(h);
}

void model_headers_start(struct node_dataset *d, struct cache_object *o)
{
	struct headers *h = mem_alloc(sizeof *h);

	if (!h) {
		(void)datasets_unref(d);
		return;
	}
	*h = (struct headers){.dataset = d,
			      .object = cache_ref(o),
			      .state = weights_state_of(o),
			      .entries_left = (size_t)8 * WEIGHTS_SHARDS_MAX};
	if (task_spawn("model-headers", d->name, run, h) != 0)
		headers_free(h);
}
