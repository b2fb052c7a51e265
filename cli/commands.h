/*
 * commands - the sub-commands of `larder`: each reads its own words, prints what it found, and answers the exit status.
 */
#ifndef CLI_COMMANDS_H
#define CLI_COMMANDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cli/operand.h"
#include "common/base/attr.h"
#include "common/base/options.h"
#include "common/kube/json.h"

/* The exit statuses. */
enum { EXIT_GOOD = 0, EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_PARTLY = 3 };

struct command {
	const char *name;
	const char *operands; /* for the usage line */
	const char *summary;  /* one line; --help also shows any further ones */
	int (*run)(const struct command *self, int argc, char **argv); /* argv[0] is the command's name */
	const struct option_spec *options;                             /* NULL: the common ones */
	size_t option_count;
};

extern const struct command apply_command;

/* One for each sub-command. The value is the exit status. */
int up_command(const struct command *self, int argc, char **argv);
int down_command(const struct command *self, int argc, char **argv);
int status_command(const struct command *self, int argc, char **argv);
int ls_command(const struct command *self, int argc, char **argv);
int stat_command(const struct command *self, int argc, char **argv);
int cat_command(const struct command *self, int argc, char **argv);
int scrub_command(const struct command *self, int argc, char **argv);
int flush_command(const struct command *self, int argc, char **argv);
int pending_command(const struct command *self, int argc, char **argv);
int drain_command(const struct command *self, int argc, char **argv);
int bench_command(const struct command *self, int argc, char **argv);
int profile_command(const struct command *self, int argc, char **argv);
int lost_command(const struct command *self, int argc, char **argv);
int leftovers_command(const struct command *self, int argc, char **argv);
int jobs_command(const struct command *self, int argc, char **argv);
int job_command(const struct command *self, int argc, char **argv);
int upgrade_command(const struct command *self, int argc, char **argv);
int version_command(const struct command *self, int argc, char **argv);
int doctor_command(const struct command *self, int argc, char **argv);
int master_command(const struct command *self, int argc, char **argv);

/* Prints usage, summary and options. */
void command_help(const struct command *c);

/* Prints "larder: words" on standard error and returns @status. */
int command_fail(int status, const struct err *err, int code);

/* Prints @json on a line. Returns @status, or EXIT_FAILED after a message. */
int command_print_json(int status, const cJSON *json);

/* False, after a message, if the instance @wanted (NULL: the default one) is root's and the caller is not root. */
MUST_CHECK bool command_owns_instance(const struct command *self, const char *wanted);

enum { COMMON_OPERANDS_MAX = 4 };

#define MASTERS_DEFAULT  "127.0.0.1:7070"
#define IDENTITY_DEFAULT "/etc/larder/identity"

/* What most commands take. */
struct common_options {
	const char *instance;                /* NULL: choose */
	uint64_t bandwidth;                  /* bytes a second; 0: no limit */
	uint32_t concurrency;                /* files at once; 0: default */
	const char *list;                    /* file of paths, "-": standard input; NULL: none */
	const char *cancel;                  /* id of a job; NULL: none */
	const char *masters;                 /* "HOST:PORT,..."; NULL, as the next: not given */
	const char *identity;                /* folder of certificate and key */
	const char *state;                   /* folder of a master; NULL: none */
	const char *save;                    /* file to write, "-": standard output; NULL: none */
	const char *orphan;                  /* id of staged data without an owner; NULL: none */
	uint64_t bytes, seconds;             /* of each step of a benchmark; 0: default */
	const char *node;                    /* NULL: this one */
	const char *from;                    /* id of a cluster; NULL: any */
	const char *at, *to, *path, *policy; /* NULL: not given */
	bool merge, dry_run;
	bool retry, discard, consistent;
	bool cluster, detach, names_only, json, long_form, recursive, force, objects, conflicts, tasks, yes,
		help;
	const char *operand;                       /* NULL: none */
	const char *more[COMMON_OPERANDS_MAX - 1]; /* those after it */
	int operand_count;
};

extern const struct option_spec
	common_option_specs[]; /* instance, output, help; then long, recursive; then force */
enum { COMMON_BASIC = 3, COMMON_LIST = 5 };
extern const struct option_spec down_option_specs[], status_option_specs[], scrub_option_specs[],
	drain_option_specs[];
enum { DOWN_OPTIONS = 3, STATUS_OPTIONS = 6, SCRUB_OPTIONS = 4, DRAIN_OPTIONS = 2 };
extern const struct option_spec load_option_specs[], evict_option_specs[], sync_option_specs[],
	jobs_option_specs[];
enum { LOAD_OPTIONS = 9, EVICT_OPTIONS = 6, SYNC_OPTIONS = 4, JOBS_OPTIONS = 4 };
extern const struct option_spec upgrade_option_specs[], master_option_specs[];
enum { UPGRADE_OPTIONS = 4, MASTER_OPTIONS = 6 };
extern const struct option_spec cp_option_specs[], undelete_option_specs[], snapshot_option_specs[];
enum { CP_OPTIONS = 9, UNDELETE_OPTIONS = 9, SNAPSHOT_OPTIONS = 9 };
extern const struct command cp_command, versions_command, diff_command, undelete_command, snapshot_command;
extern const struct option_spec tag_option_specs[];
enum { TAG_OPTIONS = 5 };
extern const struct command tag_command;
extern const struct option_spec lost_option_specs[];
enum { LOST_OPTIONS = 4 };
extern const struct option_spec leftovers_option_specs[];
enum { LEFTOVERS_OPTIONS = 5 };
extern const struct option_spec bench_option_specs[];
enum { BENCH_OPTIONS = 5 };
extern const struct option_spec pending_option_specs[];
enum { PENDING_OPTIONS = 8 };
extern const struct option_spec doctor_option_specs[];
enum { DOCTOR_OPTIONS = 12 };
extern const struct option_spec profile_option_specs[];
enum { PROFILE_OPTIONS = 5 };

/* Reads the words of @self into @ret. Returns -1: go on; otherwise the exit status (help was shown, or the words were wrong).
 * @least, @most: how many operands are needed and allowed, 0 to COMMON_OPERANDS_MAX. */
int common_options_read(const struct command *self, int argc, char **argv, int least, int most,
			struct common_options *ret);

/* The same for a command whose only operand names a Dataset, in any form that operand_resolve() takes with @flags. */
int dataset_options_read(const struct command *self, int argc, char **argv, unsigned flags,
			 struct common_options *ret);

#endif
