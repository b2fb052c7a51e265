/*
 * A dataset follows the masters: it holds the versions that they keep, whichever node built them, and its mounts show the newest.
 * A large manifest is fetched only once this node uses the dataset; until then the node knows just its head and totals.
 * Nothing is asked unless they said that there is news, so that a node without them never waits for them.
 */
#include <errno.h>

#include "cache-node/datasets/internal.h"
#include "common/base/clock.h"
#include "common/base/log.h"

#define IN_USE_RETRY_NS (10 * NS_PER_S) /* one that leaves as soon as its mount has moved on */
#define FAILED_RETRY_NS (2 * NS_PER_S)

#define DATASETS_PER_COLLECT \
	16u /* a collection looks at all datasets, so among many only some follows make one */

/* The lock is held. Only the manifest says what a pinned dataset should hold. */
static bool needs_manifest(const struct node_dataset *d)
{
	return d->used || d->set->spec->version || d->set->spec->cache.pin;
}

/* The lock is held. */
static void note_skipped(struct node_dataset *d, const struct catalog_followed *done)
{
	if (needs_manifest(d)) { /* since it was asked */
		d->follow_ns = 1;
		return;
	}
	if (!sources_of_config(d, done->skipped.config))
		return;
	if (d->sources_ready && done->skipped.config == d->set->config) {
		d->last_error = 0;
		d->message_text[0] = 0;
	}
	d->head = done->skipped;
	d->stats = done->stats;
	d->conflicts = conflicts_free(d->conflicts);
	d->detached = true;
	if (d->sources_ready || !d->last_error)
		d->phase = LARDER__V1__DATASET_STATUS__PHASE__READY;
}

void following_note(struct node_dataset *d, const struct catalog_followed *done)
{
	uint64_t before = d->head.version;

	if (done->anew && before) { /* mounts stay as they are until the new life has a version */
		d->head = (struct catalog_head){0};
		d->stats = (struct manifest_stats){0};
		d->detached = false;
		d->conflicts = conflicts_free(d->conflicts);
		d->phase = LARDER__V1__DATASET_STATUS__PHASE__PENDING;
		syncing_want(d);
	}
	versions_adopt_head(d);
	if (done->skipped.version)
		note_skipped(d, done);
	if (done->added || done->anew || d->head.version != before)
		d->announce = d->ahead = true;
	syncing_wake(d);
}

/* Also without a drop: a build that was killed leaves chunks that nothing names. */
static void collect(const struct node_dataset *d, uint64_t dropped)
{
	struct catalog_collected gone = {0};
	struct err err = {0};

	(void)pthread_mutex_lock(&d->all->lock);
	bool due = dropped || ++d->all->follows_uncollected > d->all->count / DATASETS_PER_COLLECT;
	if (due)
		d->all->follows_uncollected = 0;
	(void)pthread_mutex_unlock(&d->all->lock);
	if (!due)
		return;
	if (catalog_collect(d->all->config.catalog, &gone, &err))
		log_write(LOG_WARN, "cannot remove unused manifest chunks", LOG_STR("error", err.text), NULL);
	if (dropped || gone.chunks)
		log_write(LOG_INFO, "removed old versions", LOG_STR("dataset", d->name),
			  LOG_INT("versions", dropped), LOG_INT("chunks", gone.chunks),
			  LOG_INT("bytes", gone.bytes), NULL);
}

void following_run(struct node_dataset *d)
{
	struct catalog_followed done;
	struct err err = {0};
	uint64_t entries_max = needs_manifest(d) ? UINT64_MAX : SMALL_ENTRIES_MAX;

	d->follow_ns = 0;
	(void)pthread_mutex_unlock(&d->lock);
	int r = catalog_follow_small(d->all->config.catalog, d->name, entries_max, &done, &err);
	collect(d, done.dropped);
	if (r == -ENOENT) /* it is being deleted, or they are another cluster that was not told yet */
		r = 0;
	if (r && r != d->follow_error)
		log_write(LOG_WARN, "cannot fetch all retained versions from the masters",
			  LOG_STR("dataset", d->name), LOG_STR("error", err_words(&err, r)), NULL);
	(void)pthread_mutex_lock(&d->lock);
	d->follow_error = r;
	if (r && d->detached && !done.added && !done.anew) /* what this node holds is older than its head */
		syncing_wake(d);
	else
		following_note(d, &done);
	if (!d->follow_ns && (r || done.open))
		d->follow_ns = clock_mono_ns() + (r && r != -ENODATA ? FAILED_RETRY_NS : IN_USE_RETRY_NS);
}
