#include "cache-node/job/sync_job.h"

#include <errno.h>
#include <unistd.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/write/control.h"
#include "common/base/clock.h"

#define FLUSH_POLL_US    200000
#define FLUSH_FAILING_NS (60 * NS_PER_S) /* of continuous errors, before the job fails */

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

/* Waits while uploads are under way. Then it fails if something is not in the store under its own name. */
static int flush(struct volumes *volumes, struct node_dataset *d, int64_t failing_ns, struct sync_watch *w,
		 struct err *err)
{
	Larder__V1__FlushReply state = LARDER__V1__FLUSH_REPLY__INIT;

	for (int64_t active_ns = clock_mono_ns();; (void)usleep(FLUSH_POLL_US)) {
		struct err why = {0};
		int r = volumes_flush(volumes, d, "", &state, &why);
		bool ended = r == -ENOENT || (!r && (state.finished || state.given_up));
		if (state.active)
			active_ns = clock_mono_ns();
		if (!r && state.obstacle)
			r = err_set(&why, -EIO, "%s; see larder pending", state.obstacle);
		volumes_flush_reply_done(&state);
		if (ended || (r && clock_mono_ns() - active_ns > failing_ns))
			return r ? err_set(err, r, "%s", err_words(&why, r)) : 0;
		if (!on_progress(w, &(struct node_sync){0}))
			return err_set(err, -ECANCELED, "cancelled; the uploads continue");
	}
}

/* The listings expire even if an upload is stuck. */
static int sync_writable(struct volumes *volumes, struct node_dataset *d, bool lists_only,
			 struct sync_watch *w, struct err *err)
{
	struct err why = {0};
	int flushed = flush(volumes, d, lists_only ? 0 : FLUSH_FAILING_NS, w, &why);

	int r = flushed && flushed != -EIO ? 0
					   : namespace_expire_listings(node_dataset_channel(d),
								       FLUSH_FAILING_NS / NS_PER_MS, err);
	return r || !flushed || (lists_only && flushed == -EIO) ? r : err_set(err, flushed, "%s", why.text);
}

int sync_job_run(struct node_dataset *d, struct volumes *volumes, const Larder__V1__JobSpec *spec,
		 job_progress_fn progress, void *ctx, struct err *err)
{
	struct sync_watch w = {.progress = progress, .ctx = ctx, .id = spec->id};
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	struct node_sync_request request = {
		.globs = spec->globs, .count = spec->n_globs, .progress = on_progress, .ctx = &w};
	struct node_sync done;

	int r = node_dataset_channel(d) ? sync_writable(volumes, d, spec->lists_only, &w, err) : 0;
	if (!r)
		r = node_dataset_sync(d, &request, &done, err);
	if (r)
		return r;
	p.id = spec->id;
	p.state = LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	p.objects_done = p.objects_total = done.objects;
	p.bytes_done = p.bytes_total = done.bytes;
	p.version = done.version;
	p.changed = done.changed;
	(void)progress(ctx, &p);
	return 0;
}
