/*
 * commands - the sub-commands of `larder`: each reads its own words, prints what it found, and answers the exit status.
 */
#ifndef CLI_COMMANDS_H
#define CLI_COMMANDS_H

#include <stddef.h>
#include <stdint.h>

#include "cli/operand.h"
#include "cli/option_table.h"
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
	const struct option_spec *options;                             /* NULL: its rows of option_table.h */
	size_t option_count;
};

extern const struct command apply_command, mount_command, unmount_command;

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

/* Prints and frees @json, which is NULL if there was no memory for it. 0 or -ENOMEM. */
int command_print_new_json(cJSON *json);

/* False, after a message, if the instance @wanted (NULL: the default one) is root's and the caller is not root. */
MUST_CHECK bool command_owns_instance(const struct command *self, const char *wanted);

enum { COMMON_OPERANDS_MAX = 4 };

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
	const char *after, *interval, *updates, *namespace_, *listen, *listen_fd, *keys, *tls_cert,
		*tls_key; /* the same */
	bool merge, dry_run, raw, pin;
	bool retry, restore, discard, consistent;
	bool cluster, detach, names_only, json, long_form, recursive, force, objects, conflicts, tasks, yes,
		help;
	const char *operand;                       /* NULL: none */
	const char *more[COMMON_OPERANDS_MAX - 1]; /* those after it */
	int operand_count;
};

extern const struct command cp_command, versions_command, diff_command, undelete_command, snapshot_command,
	tag_command;
extern const struct option_spec doctor_option_specs[];
enum { DOCTOR_OPTIONS = 12 };

/* Whether @command is among the @commands of a row of option_table.h. */
bool command_is_among(const char *command, const char *commands);

/* Reads the words of @self into @ret. Returns -1: go on; otherwise the exit status (help was shown, or the words were wrong).
 * @least, @most: how many operands are needed and allowed, 0 to COMMON_OPERANDS_MAX. */
int common_options_read(const struct command *self, int argc, char **argv, int least, int most,
			struct common_options *ret);

/* The same for a command whose only operand names a Dataset, in any form that operand_resolve() takes with @flags. */
int dataset_options_read(const struct command *self, int argc, char **argv, unsigned flags,
			 struct common_options *ret);

#endif
