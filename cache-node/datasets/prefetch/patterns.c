/*
 * Starts the background load that fits a pattern of opens, or of reads which the cache has recognized.
 */
#include "cache-node/cache/table/weights.h"
#include "cache-node/datasets/prefetch/prefetch.h"

void node_dataset_note_open(struct node_dataset *d, const struct manifest_entry *e, struct cache_object *o)
{
	bool is_cold = cache_object_state(o) == CACHE_ABSENT;

	weights_watch(o, e->path);
	/* The order in which a program opens its code would pass for a shuffle, and start a load of the whole dataset. */
	if (!code_load_note_open(d, e->path, o, is_cold))
		warming_note_open(d, e, is_cold);
}

struct pattern_observer {
	struct prefetch_observer base;
	struct datasets *all;
};

static void on_pattern(struct prefetch_observer *self, enum prefetch_kind kind, struct cache_object *o,
		       const struct cache_object_spec *file)
{
	struct datasets *all = CONTAINER_OF(self, struct pattern_observer, base)->all;
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find_by_number(all, file->dataset);

	if (d && kind == PREFETCH_MODEL && cache_object_state(o) == CACHE_COMPLETE)
		model_warm_start(TAKE(d), o);
	else if (d && kind == PREFETCH_MODEL)
		model_load_start(TAKE(d), o);
	else if (d && kind == PREFETCH_NEXT_FILE)
		model_headers_start(TAKE(d), o);
	else if (d && kind == PREFETCH_LIBRARY)
		code_load_library(d, o);
	else if (d)
		warming_start(d, o, file);
}

static int start_observing(struct datasets *all)
{
	struct pattern_observer *observer = all->parts[PART_PATTERNS];

	*observer = (struct pattern_observer){.base.report = on_pattern, .all = all};
	prefetcher_observe(all->config.cache, &observer->base);
	return 0;
}

static void stop_observing(struct datasets *all)
{
	prefetcher_observe(all->config.cache, NULL);
}

const struct dataset_part patterns_part = {.shared_size = sizeof(struct pattern_observer),
					   .start_shared = start_observing,
					   .stop_shared = stop_observing};
