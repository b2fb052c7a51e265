/*
 * daemon_options - a daemon's command line, from one table that has the name, help, type and destination of each option.
 */
#ifndef COMMON_BASE_DAEMON_OPTIONS_H
#define COMMON_BASE_DAEMON_OPTIONS_H

#include "common/base/log.h"
#include "common/base/options.h"

/* A row has at most one destination. Without any it only appears in the help, and without a name it is a line of text there. */
struct daemon_option {
	const char *name;  /* without dashes */
	const char *value; /* how the help names the value; NULL: it takes none */
	const char *help;
	char letter; /* of a short form; 0: none */

	bool *flag;
	const char **text;       /* borrows from argv */
	uint64_t *number, *size; /* from min to max */
	bool *is_second;         /* .value is "FIRST|SECOND" */
	enum log_level *level;
	/* Parses any other type into .to. Returns NULL, what is wrong with @value, or "" if it has printed an error itself. */
	const char *(*parse)(const struct daemon_option *o, char *value);
	void *to;
	int id; /* for a .parse that serves several options */

	uint64_t min, max;
	const char *rule; /* the error for a number or size that is invalid or out of range */
};

/* clang-format off */
#define DAEMON_LOG_OPTIONS(json, log_level) \
	{"log-format", "text|json", "log format (default: text)", .is_second = (json)}, \
	{"log-level", "LEVEL", "debug, info, warn or error (default: info)", .level = (log_level)}
/* clang-format on */

struct daemon_usage {
	const char *program;
	const char *synopsis; /* whole lines, starting with "usage: " */
	const struct daemon_option *options;
	size_t count;
	char **operands; /* set by daemon_options_parse(), in argv's memory */
	int operand_count;
};

enum daemon_parsed { DAEMON_PROCEED = 0, DAEMON_ANSWERED = 1, DAEMON_MISUSED = 2 };

/* Stores the options of @argv. DAEMON_ANSWERED: --help or --version was printed. DAEMON_MISUSED: an error was. */
MUST_CHECK enum daemon_parsed daemon_options_parse(struct daemon_usage *u, int argc, char **argv);

/* Print an error to standard error, and return DAEMON_MISUSED: the whole help, or what is wrong with one option. */
int daemon_misuse(const struct daemon_usage *u);
int daemon_refuse(const struct daemon_usage *u, const char *option, const char *value, const char *why);

#endif
