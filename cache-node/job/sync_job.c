#include "cache-node/job/sync_job.h"

#include <errno.h>
#include <stdio.h>

#include "cache-node/tree/change.h"
#include "cache-node/tree/tree.h"

struct sync_watch {
	job_progress_fn progress;
	void *ctx;
	char *id;
};

static bool on_progress(void *ctx, const struct node_sync *now)
{
	const struct sync_watch *w = ctx;
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;

	p.id = w->id;
	p.state = LARDER__V1__JOB_PROGRESS__STATE__RUNNING;
	p.objects_done = now->objects;
	p.objects_total = now->expected;
	p.bytes_done = now->bytes;
	return w->progress(w->ctx, &p);
}

static bool proceeds(void *watch)
{
	return on_progress(watch, &(struct node_sync){0});
}

static int remove_directory(struct node_dataset *d, struct volumes *volumes, const char *path,
			    struct sync_watch *w, struct err *err)
{
	CLEANUP(tree_close) struct file_tree *tree = NULL;
	int r = tree_open(volumes, d, 0, 0, &tree, err);

	return r ? r : tree_remove_directory(tree, path, proceeds, w, err);
}

int sync_job_run(struct node_dataset *d, struct volumes *volumes, const Larder__V1__JobSpec *spec,
		 job_progress_fn progress, void *ctx, struct cancel_token *cancel, struct err *err)
{
	struct sync_watch w = {.progress = progress, .ctx = ctx, .id = spec->id};
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	struct node_sync_request request = {.globs = spec->globs,
					    .count = spec->n_globs,
					    .progress = on_progress,
					    .ctx = &w,
					    .cancel = cancel};
	bool removes = spec->cluster && *spec->remove_directory;
	struct node_sync done = {
		.changed = removes}; /* which tells it from the sync that an older node would run */

	int r = removes ? remove_directory(d, volumes, spec->remove_directory, &w, err)
			: tree_refresh(volumes, d, spec->lists_only, proceeds, &w, err);
	if (!r && !removes)
		r = node_dataset_sync(d, &request, &done, err);
	if (!removes && !tree_refresh_mounts(d, cancel) && !*done.warning)
		(void)snprintf(
			done.warning, sizeof done.warning,
			"a mount may show old files until its pending lookups in the store have ended");
	if (r)
		return r;
	p.id = spec->id;
	p.state = LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	p.objects_done = p.objects_total = done.objects;
	p.bytes_done = p.bytes_total = done.bytes;
	p.version = done.version;
	p.changed = done.changed;
	p.message = done.warning;
	(void)progress(ctx, &p);
	return 0;
}
