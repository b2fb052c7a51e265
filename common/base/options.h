/*
 * options - reads the words of a command line by a table, so that help and refusals come from the same place.
 *
 * --name VALUE, --name=VALUE, -f VALUE, flags, -lR for -l -R; options and operands may be mixed; "--" ends the options.
 */
#ifndef COMMON_BASE_OPTIONS_H
#define COMMON_BASE_OPTIONS_H

#include <stdint.h>
#include <stdio.h>

#include "common/base/attr.h"
#include "common/base/err.h"

struct option_spec {
	int id;           /* what options_next() answers; above 0, unique in its table */
	char letter;      /* of the short form; 0: none */
	const char *name; /* without dashes */
	const char *
		value; /* how help names the value; NULL: takes none. In brackets, as "[=WHEN]", it is optional */
	const char *help; /* for options_help(); NULL if the program has a usage text of its own */
};

enum { OPTIONS_END = 0, OPTIONS_OPERAND = 1 << 20 };

struct options {
	const struct option_spec *specs; /* borrowed */
	size_t spec_count;
	int argc, at;
	char **argv; /* borrowed; argv[0] is not looked at */
	int operands_only;
	bool abbreviations; /* set by options_scan() */
	char *cluster;      /* letters left of a word like -lR; NULL: none */
	char *value;        /* of the option or operand just read; argv's memory */
	char **operands;    /* collected by options_scan(), in argv's memory */
	int operand_count;
};

/* A reader of @argv by the table @specs; both are borrowed for its life. */
struct options options_over(const struct option_spec *specs, size_t count, int argc, char **argv);

/* The next option's id, OPTIONS_OPERAND, or OPTIONS_END; -EINVAL with words. */
MUST_CHECK int options_next(struct options *o, struct err *err);

/* For daemons: the next option's id, or OPTIONS_END. Operands are moved to the front of argv, into @o->operands. A mistake is
 * printed to standard error under the name @program, and gives '?'. As with getopt_long(), a long option may be
 * shortened to an unambiguous prefix. */
MUST_CHECK int options_scan(struct options *o, const char *program);

/* The table as help shows it. */
void options_help(const struct option_spec *specs, size_t count, FILE *out);

/* The values of --output and of --bandwidth. 0; -EINVAL with words. */
MUST_CHECK int options_output(const char *value, bool *ret_json, struct err *err);
MUST_CHECK int options_bandwidth(const char *value, uint64_t *ret, struct err *err);

#endif
