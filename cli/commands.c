#include "cli/commands.h"
#include "cli/output/terminal.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/host/instance.h"
#include "common/base/fd.h"
#include "common/base/quantity.h"

#define CONCURRENCY_MAX 256 /* as the node has it */

enum {
	OPTION_INSTANCE = 1,
	OPTION_OUTPUT,
	OPTION_HELP,
	OPTION_LONG,
	OPTION_RECURSIVE,
	OPTION_FORCE,
	OPTION_OBJECTS,
	OPTION_MERGE,
	OPTION_DRY_RUN,
	OPTION_CONFLICTS,
	OPTION_TASKS,
	OPTION_YES,
	OPTION_BANDWIDTH,
	OPTION_CONCURRENCY,
	OPTION_LIST,
	OPTION_DETACH,
	OPTION_NAMES_ONLY,
	OPTION_CLUSTER,
	OPTION_CANCEL,
	OPTION_MASTERS,
	OPTION_IDENTITY,
	OPTION_STATE,
	OPTION_RETRY,
	OPTION_DISCARD,
	OPTION_SAVE,
	OPTION_ORPHAN,
	OPTION_FROM,
	OPTION_BYTES,
	OPTION_SECONDS,
	OPTION_NODE,
	OPTION_AT,
	OPTION_TO,
	OPTION_PATH,
	OPTION_POLICY,
	OPTION_CONSISTENT
};

#define INSTANCE_SPEC                                                                     \
	{                                                                                 \
		OPTION_INSTANCE, 0, "instance", "NAME",                                   \
			"instance to use (default: the only running one, or \"default\")" \
	}
#define OUTPUT_SPEC                                                                        \
	{                                                                                  \
		OPTION_OUTPUT, 'o', "output", "text|json", "output format (default: text)" \
	}
#define HELP_SPEC                                                \
	{                                                        \
		OPTION_HELP, 'h', "help", NULL, "show this help" \
	}
#define BANDWIDTH_SPEC                                                              \
	{                                                                           \
		OPTION_BANDWIDTH, 0, "bandwidth", "SIZE",                           \
			"maximum bytes per second, like 200Mi (default: unlimited)" \
	}
#define LIST_SPEC                                                                                           \
	{                                                                                                   \
		OPTION_LIST, 0, "list", "FILE", "read paths from FILE, one per line (- for standard input)" \
	}
#define DETACH_SPEC                                                                       \
	{                                                                                 \
		OPTION_DETACH, 0, "detach", NULL,                                         \
			"run in the background, surviving restarts, and print the job id" \
	}

#define CLUSTER_SPEC                                                                  \
	{                                                                             \
		OPTION_CLUSTER, 0, "cluster", NULL, "run on all nodes of the cluster" \
	}

const struct option_spec common_option_specs[] = {
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
	{OPTION_LONG, 'l', "long", NULL, "show mode, size, time and percent cached"},
	{OPTION_RECURSIVE, 'R', "recursive", NULL, "list subdirectories recursively"},
};

const struct option_spec down_option_specs[] = {
	{OPTION_INSTANCE, 0, "instance", "NAME", "instance to use; same as the argument"},
	{OPTION_FORCE, 0, "force", NULL,
	 "detach mounts even if they are in use, and do not wait for uploads"},
	HELP_SPEC,
};

const struct option_spec upgrade_option_specs[] = {
	{OPTION_FORCE, 0, "force", NULL, "if a remount is needed, do not wait for open files to be closed"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec status_option_specs[] = {
	{OPTION_OBJECTS, 0, "objects", NULL, "also show recent evictions and the next candidates"},
	{OPTION_CONFLICTS, 0, "conflicts", NULL,
	 "also list renamed, hidden and skipped keys (100 of each kind)"},
	{OPTION_TASKS, 0, "tasks", NULL,
	 "instead show the background tasks, and how long each has been running"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

#define YES_SPEC                                                                     \
	{                                                                            \
		OPTION_YES, 0, "yes", NULL, "allow more than 10 GiB or 10,000 files" \
	}
#define FILES_AT_ONCE_SPEC                                                                       \
	{                                                                                        \
		OPTION_CONCURRENCY, 0, "concurrency", "N", "files to copy at once (default: 32)" \
	}

#define MERGE_SPEC                                                                             \
	{                                                                                      \
		OPTION_MERGE, 0, "merge", NULL,                                                \
			"add the missing files even if the target has other or different ones" \
	}
#define DRY_RUN_SPEC                                                               \
	{                                                                          \
		OPTION_DRY_RUN, 0, "dry-run", NULL,                                \
			"compare the target and print the plan, but write nothing" \
	}

const struct option_spec cp_option_specs[] = {
	{OPTION_RECURSIVE, 'r', "recursive", NULL, "copy a directory with all that is in it"},
	{OPTION_CONSISTENT, 0, "consistent", NULL,
	 "copy a state that the directory had at one moment, while programs write to it"},
	MERGE_SPEC,
	DRY_RUN_SPEC,
	YES_SPEC,
	FILES_AT_ONCE_SPEC,
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec undelete_option_specs[] = {
	{OPTION_AT, 0, "at", "TIME", "when the files were there, like \"10m ago\" or \"2027-01-04 15:04\""},
	{OPTION_TO, 0, "to", "DATASET:/PATH", "where to put them (default: where they were)"},
	MERGE_SPEC,
	DRY_RUN_SPEC,
	YES_SPEC,
	FILES_AT_ONCE_SPEC,
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec snapshot_option_specs[] = {
	{OPTION_POLICY, 0, "policy", "NAME",
	 "the item of spec.snapshots to use (default: the first for create, otherwise any)"},
	{OPTION_PATH, 0, "path", "PATH", "restore only this file or directory of the snapshot"},
	MERGE_SPEC,
	DRY_RUN_SPEC,
	YES_SPEC,
	FILES_AT_ONCE_SPEC,
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec drain_option_specs[] = {INSTANCE_SPEC, HELP_SPEC};

const struct option_spec tag_option_specs[] = {
	{OPTION_FORCE, 0, "force", NULL, "move the tag if it names another version"},
	{OPTION_DISCARD, 0, "delete", NULL, "delete the tag"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec lost_option_specs[] = {
	{OPTION_FORCE, 0, "remove", NULL,
	 "delete them from a Scratch dataset, even if their node might come back"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec leftovers_option_specs[] = {
	{OPTION_FROM, 0, "from", "CLUSTER", "only those of the cluster with this id"},
	{OPTION_FORCE, 0, "remove", NULL,
	 "delete the one at PATH, or with --from all below it, even if their writer is still running"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec bench_option_specs[] = {
	{OPTION_BYTES, 0, "bytes", "SIZE", "the most that each step reads or writes (default: 1Gi)"},
	{OPTION_SECONDS, 0, "seconds", "N", "the longest that each step takes (default: 5)"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec profile_option_specs[] = {
	{OPTION_SECONDS, 0, "seconds", "N", "how long to record (default: 10)"},
	{OPTION_NODE, 0, "node", "NAME", "record on this node of the cluster (default: this one)"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec pending_option_specs[] = {
	{OPTION_RETRY, 0, "retry", NULL, "try the change at PATH again now"},
	{OPTION_FORCE, 0, "force", NULL,
	 "with --retry: do not wait for earlier files; with --discard: release what waits for it"},
	{OPTION_SAVE, 0, "save", "FILE", "copy the data to the new FILE (- for standard output)"},
	{OPTION_DISCARD, 0, "discard", NULL,
	 "give the change up and lose its data, after --save if that is given"},
	{OPTION_ORPHAN, 0, "orphan", "ID",
	 "act on staged data that has no owner: one ID, a dataset's NAMESPACE/NAME, or \"all\""},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec scrub_option_specs[] = {
	BANDWIDTH_SPEC,
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec load_option_specs[] = {
	LIST_SPEC,
	BANDWIDTH_SPEC,
	{OPTION_CONCURRENCY, 0, "concurrency", "N",
	 "files to process in parallel (default: 8 to 256, by size)"},
	{OPTION_NAMES_ONLY, 0, "names-only", NULL,
	 "import names and modes from the store, and fetch no data"},
	DETACH_SPEC,
	CLUSTER_SPEC,
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec evict_option_specs[] = {
	LIST_SPEC, DETACH_SPEC, CLUSTER_SPEC, INSTANCE_SPEC, OUTPUT_SPEC, HELP_SPEC,
};

const struct option_spec sync_option_specs[] = {
	CLUSTER_SPEC,
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec jobs_option_specs[] = {
	{OPTION_CANCEL, 0, "cancel", "ID", "cancel this job; data that it cached is kept"},
	INSTANCE_SPEC,
	OUTPUT_SPEC,
	HELP_SPEC,
};

const struct option_spec master_option_specs[] = {
	{OPTION_MASTERS, 0, "masters", "HOST:PORT,...", "master addresses (default: " MASTERS_DEFAULT ")"},
	{OPTION_IDENTITY, 0, "identity", "DIR",
	 "directory with tls.crt, tls.key and ca.crt (default: " IDENTITY_DEFAULT ")"},
	{OPTION_STATE, 0, "state", "DIR",
	 "state directory of a stopped master to back up, or to restore into"},
	{OPTION_INSTANCE, 0, "instance", "NAME",
	 "use the masters of this local instance (default: the running one)"},
	OUTPUT_SPEC,
	HELP_SPEC,
};

void command_help(const struct command *c)
{
	(void)printf("usage: larder %s%s%s%s\n%s\n\noptions:\n", c->name, c->operands[0] ? " " : "",
		     c->operands, " [options]", c->summary);
	options_help(c->options, c->option_count, stdout);
}

bool command_owns_instance(const struct command *self, const char *wanted)
{
	char name[NAME_LABEL_MAX + 1];

	instance_root_select(wanted);
	if (geteuid() == 0 || instance_root_is_private())
		return true;
	CLEANUP(fd_close) int root = instance_root_open();
	if (instance_choose(root, wanted, name, NULL) != 0 || instance_look(root, name) == INSTANCE_ABSENT)
		return true; /* the command reports that */
	(void)fprintf(stderr, "larder: instance %s belongs to root; run larder %s with sudo\n", name,
		      self->name);
	return false;
}

int command_fail(int status, const struct err *err, int code)
{
	term_line(stderr, "larder: %s", err_words(err, code));
	return status;
}

int command_print_json(int status, const cJSON *json)
{
	char *text = cJSON_PrintUnformatted(json);

	if (!text)
		return command_fail(EXIT_FAILED, NULL, -ENOMEM);
	term_json(stdout, text, strlen(text));
	(void)putchar('\n');
	cJSON_free(text);
	return status;
}

static int take_concurrency(struct common_options *o, const char *value, struct err *err)
{
	char *end;
	unsigned long n = strtoul(value, &end, 10);

	if (!isdigit((unsigned char)value[0]) || *end || n < 1 || n > CONCURRENCY_MAX)
		return err_set(err, -EINVAL, "--concurrency \"%.80s\" must be a number from 1 to %d", value,
			       CONCURRENCY_MAX);
	o->concurrency = (uint32_t)n;
	return 0;
}

static int take(struct common_options *o, int id, const char *value, int most, struct err *err)
{
	switch (id) {
	case OPTION_INSTANCE:
		o->instance = value;
		return 0;
	case OPTION_OUTPUT:
		return options_output(value, &o->json, err);
	case OPTION_HELP:
		o->help = true;
		return 0;
	case OPTION_LONG:
		o->long_form = true;
		return 0;
	case OPTION_RECURSIVE:
		o->recursive = true;
		return 0;
	case OPTION_BANDWIDTH:
		return options_bandwidth(value, &o->bandwidth, err);
	case OPTION_CONCURRENCY:
		return take_concurrency(o, value, err);
	case OPTION_BYTES:
		return bytes_parse(value, &o->bytes) || o->bytes < UINT64_C(1) << 20 ||
				       o->bytes > UINT64_C(1) << 40
			       ? err_set(err, -EINVAL, "--bytes \"%.80s\" must be a size from 1Mi to 1Ti",
					 value)
			       : 0;
	case OPTION_SECONDS:
		return number_parse(value, 600, &o->seconds) || !o->seconds
			       ? err_set(err, -EINVAL,
					 "--seconds \"%.80s\" must be a whole number from 1 to 600", value)
			       : 0;
	case OPTION_NODE:
		o->node = value;
		return 0;
	case OPTION_LIST:
		o->list = value;
		return 0;
	case OPTION_NAMES_ONLY:
		o->names_only = true;
		return 0;
	case OPTION_DETACH:
		o->detach = true;
		return 0;
	case OPTION_CLUSTER:
		o->cluster = true;
		return 0;
	case OPTION_CANCEL:
		o->cancel = value;
		return 0;
	case OPTION_MASTERS:
		o->masters = value;
		return 0;
	case OPTION_IDENTITY:
		o->identity = value;
		return 0;
	case OPTION_STATE:
		o->state = value;
		return 0;
	case OPTION_RETRY:
		o->retry = true;
		return 0;
	case OPTION_DISCARD:
		o->discard = true;
		return 0;
	case OPTION_SAVE:
		o->save = value;
		return 0;
	case OPTION_FROM:
		o->from = value;
		return 0;
	case OPTION_AT:
		o->at = value;
		return 0;
	case OPTION_TO:
		o->to = value;
		return 0;
	case OPTION_PATH:
		o->path = value;
		return 0;
	case OPTION_POLICY:
		o->policy = value;
		return 0;
	case OPTION_MERGE:
		o->merge = true;
		return 0;
	case OPTION_DRY_RUN:
		o->dry_run = true;
		return 0;
	case OPTION_CONSISTENT:
		o->consistent = true;
		return 0;
	case OPTION_ORPHAN:
		o->orphan = value;
		return 0;
	case OPTION_OBJECTS:
		o->objects = true;
		return 0;
	case OPTION_YES:
		o->yes = true;
		return 0;
	case OPTION_TASKS:
		o->tasks = true;
		return 0;
	case OPTION_CONFLICTS:
		o->conflicts = true;
		return 0;
	case OPTION_FORCE:
		o->force = true;
		return 0;
	default:
		if (o->operand_count == most)
			return err_set(err, -EINVAL, "unexpected argument \"%.80s\"%s", value,
				       most == 1 && access(value, F_OK) == 0
					       ? "; give one path, or a pattern in quotes"
					       : "");
		if (o->operand_count == 0)
			o->operand = value;
		else
			o->more[o->operand_count - 1] = value;
		o->operand_count++;
		return 0;
	}
}

int common_options_read(const struct command *self, int argc, char **argv, int least, int most,
			struct common_options *ret)
{
	struct options words = options_over(self->options, self->option_count, argc, argv);
	struct err err = {0};
	int r = 0;

	*ret = (struct common_options){.operand = NULL};
	for (int id; !r && (id = options_next(&words, &err)) != OPTIONS_END;)
		r = id < 0 ? id : take(ret, id, words.value, most, &err);
	if (!r && ret->help) {
		command_help(self);
		return EXIT_GOOD;
	}
	if (!r && ret->operand_count < least)
		r = err_set(&err, -EINVAL, "%s needs %s; see: larder %s --help", self->name, self->operands,
			    self->name);
	return r ? command_fail(EXIT_USAGE, &err, r) : -1;
}

int dataset_options_read(const struct command *self, int argc, char **argv, unsigned flags,
			 struct common_options *ret)
{
	int status = common_options_read(self, argc, argv, 0, 1, ret);

	return status >= 0 ? status : operand_resolve(&ret->instance, &ret->operand, flags);
}
