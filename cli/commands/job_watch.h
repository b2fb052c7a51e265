/*
 * job_watch - runs a job on the node, shows its progress, and reports its end. Ctrl-C ends the call, and with it the job.
 */
#ifndef CLI_COMMANDS_JOB_WATCH_H
#define CLI_COMMANDS_JOB_WATCH_H

#include "api/larder/v1/types.pb-c.h"
#include "cli/commands.h"
#include "cli/output/terminal.h"
#include "common/rpc/rpc.h"

#define JOB_REPEAT (-1) /* in place of an exit status */

struct job_watch {
	const Larder__V1__JobSpec *spec;
	const char *instance; /* as the user has named it; may be NULL */
	bool json;
	bool may_repeat; /* a job that met only replaced objects ends with JOB_REPEAT, and without a report */
	bool is_unversioned; /* a sync then only expires what is cached of the store's listings */

	/* Private */
	struct progress_line line;
	bool has_shown_wait, has_shown_plan;
	int64_t started_ns;
};

/* Returns the exit status, or JOB_REPEAT. */
int job_watch_run(struct job_watch *w, struct rpc_client *node);

/* Connects to the instance of @o for one job. Returns the exit status. */
int job_watch_once(const struct common_options *o, const Larder__V1__JobSpec *spec);

#endif
