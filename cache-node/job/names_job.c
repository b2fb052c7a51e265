#include "cache-node/job/names_job.h"

#include <errno.h>

#include "cache-node/job/selection.h"
#include "common/base/clock.h"

#define REPORT_NS (200 * NS_PER_MS)

struct names_job {
	Larder__V1__JobProgress state;
	job_progress_fn progress;
	void *ctx;
	int64_t reported_ns;
	struct err *err;
};

static bool proceeds(void *job)
{
	struct names_job *j = job;

	if (clock_mono_ns() - j->reported_ns < REPORT_NS)
		return true;
	j->reported_ns = clock_mono_ns();
	return j->progress(j->ctx, &j->state);
}

static int count_file(void *job, UNUSED uint64_t config, const struct manifest_found *f)
{
	struct names_job *j = job;

	if (!f->e.type)
		return err_set(j->err, -ENOENT, "there is no \"%.200s\"", f->e.path);
	j->state.objects_done++;
	return 0;
}

int names_job_run(struct node_dataset *d, struct volumes *volumes, int temp_dir_fd,
		  const Larder__V1__JobSpec *spec, job_progress_fn progress, void *ctx, struct err *err)
{
	CLEANUP(tree_close) struct file_tree *tree = NULL;
	struct names_job j = {LARDER__V1__JOB_PROGRESS__INIT, progress, ctx, 0, err};

	j.state.id = spec->id;
	j.state.state = LARDER__V1__JOB_PROGRESS__STATE__RUNNING;
	int r = tree_open(volumes, d, 0, TREE_WITH_MODES, &tree, err);
	struct selection s = {.tree = tree, .spec = spec};

	if (!r)
		r = selection_prepare(&s, temp_dir_fd, proceeds, &j, err);
	if (!r)
		r = selection_visit(&s, &(struct selection_visitor){proceeds, count_file, &j});
	selection_done(&s);
	if (r)
		return r;
	if (spec->n_globs && !j.state.objects_done)
		return err_set(err, -ENOENT, "no file of %s matches", node_dataset_name(d));
	j.state.state = LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	j.state.objects_total = j.state.objects_done;
	(void)progress(ctx, &j.state);
	return 0;
}
