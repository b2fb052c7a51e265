/*
 * larder load, evict, sync, scrub - a job on the node, watched until it ends. Ctrl-C ends the watching and with it the job. One
 * that is detached is not watched: jobs.c.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cli/commands/job_watch.h"
#include "cli/node_client.h"
#include "cli/path_list.h"
#include "cli/when.h"
#include "common/base/mem.h"
#include "common/dataset/dataset.h"
#include "common/dataset/glob.h"

/* @ref: NULL for a scrub, which is of everything; @list: none, or in place of its path. */
static int run(const struct common_options *o, struct dataset_ref *ref, const struct path_list *list,
	       Larder__V1__JobSpec__Kind kind)
{
	Larder__V1__JobSpec q;
	Larder__V1__When when;
	struct job_watch w = {.spec = &q,
			      .json = o->json,
			      .may_repeat =
				      o->cluster && !o->detach && kind == LARDER__V1__JOB_SPEC__KIND__LOAD};
	char name[NAME_LABEL_MAX + 1], below[PATH_MAX + 8], *globs[2];
	CLEANUP(rpc_client_free) struct rpc_client *c = NULL;
	CLEANUP(free_str) char *literal = NULL;
	struct err err = {0};

	larder__v1__job_spec__init(&q);
	q.kind = kind;
	q.lists_only = o->names_only || kind == LARDER__V1__JOB_SPEC__KIND__SYNC;
	q.bandwidth = o->bandwidth;
	q.concurrency = o->concurrency;
	q.detached = o->detach;
	q.cluster = o->cluster;
	q.paths = list->paths;
	q.n_paths = list->count;
	if (ref) {
		q.namespace_ = ref->namespace_;
		q.dataset = ref->name;
		q.globs = globs;
		q.n_globs = path_globs(ref->path, below, globs);
	}
	int r = ref ? when_read(ref->when, &when, &err) : 0;
	q.when = ref && *ref->when ? &when : NULL;
	if (!r)
		r = node_connect(o->instance, name, &c, &err);
	if (!r && ref && path_is_glob(ref->path) && !node_path_is_pattern(c, ref)) {
		globs[0] = literal = glob_escape(ref->path);
		r = literal ? 0 : -ENOMEM;
	}
	w.is_unversioned = !r && ref && kind == LARDER__V1__JOB_SPEC__KIND__SYNC && !w.json && !o->detach &&
			   node_why_unversioned(c, ref);
	int status = JOB_REPEAT;
	for (; !r && status == JOB_REPEAT; w.may_repeat = false)
		status = job_watch_run(&w, c);
	return r ? command_fail(EXIT_FAILED, &err, r) : status;
}

/* A long list becomes several jobs, each with its own result: a later one may evict what an earlier one has loaded. */
static int run_in_parts(const struct common_options *o, struct dataset_ref *ref, const struct path_list *list,
			Larder__V1__JobSpec__Kind kind)
{
	int status = EXIT_GOOD;
	size_t done = 0;

	do {
		const struct path_list part = path_list_part(list, done);
		if (part.count < list->count)
			term_line(stderr, "larder: paths %zu to %zu of %zu", done + 1, done + part.count,
				  list->count);
		int one = run(o, ref, &part, kind);
		(void)fflush(stdout);
		status = !done || one == status ? one : EXIT_PARTLY;
		done += part.count;
	} while (done < list->count);
	return status;
}

int scrub_command(const struct command *self, int argc, char **argv)
{
	struct common_options o;
	int status = common_options_read(self, argc, argv, 0, 0, &o);

	if (status >= 0)
		return status;
	rpc_init();
	status = run(&o, NULL, &(struct path_list){.count = 0}, LARDER__V1__JOB_SPEC__KIND__SCRUB);
	rpc_done();
	return status;
}

int job_command(const struct command *self, int argc, char **argv)
{
	struct common_options o;
	struct dataset_ref ref;
	struct path_list list = {.count = 0};
	struct err err = {0};
	int status = dataset_options_read(
		self, argc, argv, OPERAND_NEEDED | (strcmp(self->name, "load") == 0 ? OPERAND_WHEN : 0), &o);

	if (status >= 0)
		return status;
	int r = strcmp(self->name, "load") == 0 ? dataset_ref_parse_at(o.operand, &ref, &err)
						: dataset_ref_parse(o.operand, &ref, &err);
	if (!r && *ref.when && (o.cluster || o.names_only))
		r = err_set(&err, -EINVAL, "@WHEN cannot be combined with --cluster or --names-only");
	if (!r && o.list && ref.has_path)
		r = err_set(&err, -EINVAL, "\"%.150s\" has a path, which cannot be combined with --list",
			    o.operand);
	if (!r && o.names_only && o.cluster)
		r = err_set(
			&err, -EINVAL,
			"--names-only cannot be combined with --cluster; all nodes share the names of a writable dataset");
	if (!r && o.list)
		r = path_list_read(o.list, &list, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	rpc_init();
	status = run_in_parts(&o, &ref, &list,
			      strcmp(self->name, "load") == 0   ? LARDER__V1__JOB_SPEC__KIND__LOAD
			      : strcmp(self->name, "sync") == 0 ? LARDER__V1__JOB_SPEC__KIND__SYNC
								: LARDER__V1__JOB_SPEC__KIND__EVICT);
	rpc_done();
	path_list_done(&list);
	return status;
}
