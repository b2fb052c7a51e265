#include "common/base/daemon_options.h"

#include <string.h>

#include "common/base/quantity.h"
#include "common/base/version.h"

enum { ROWS_MAX = 94, HELP_COLUMN = 28, ID_HELP = 1000, ID_VERSION, ID_FIRST_ROW };

static int print_help(const struct daemon_usage *u, FILE *out)
{
	(void)fputs(u->synopsis, out);
	for (const struct daemon_option *o = u->options; o < u->options + u->count; o++) {
		char left[64];

		if (!o->name) {
			(void)fprintf(out, "%s\n", o->help);
			continue;
		}
		(void)snprintf(left, sizeof left, "--%s %s", o->name, o->value ? o->value : "");
		(void)fprintf(out, "  %-*s %s\n", HELP_COLUMN, left, o->help);
	}
	return fputs("  --version, --help\n", out);
}

int daemon_misuse(const struct daemon_usage *u)
{
	(void)print_help(u, stderr);
	return DAEMON_MISUSED;
}

int daemon_refuse(const struct daemon_usage *u, const char *option, const char *value, const char *why)
{
	(void)fprintf(stderr, "%s: --%s \"%s\": %s\n", u->program, option, value, why);
	return DAEMON_MISUSED;
}

static bool has_destination(const struct daemon_option *o)
{
	return o->flag || o->text || o->number || o->size || o->is_second || o->level || o->parse;
}

static int choose(const struct daemon_usage *u, const struct daemon_option *o, const char *value)
{
	int first_len = (int)strcspn(o->value, "|");
	const char *second = o->value + first_len + 1;
	char why[80];

	*o->is_second = strcmp(value, second) == 0;
	if (*o->is_second || (strncmp(value, o->value, (size_t)first_len) == 0 && !value[first_len]))
		return DAEMON_PROCEED;
	(void)snprintf(why, sizeof why, "must be %.*s or %s", first_len, o->value, second);
	return daemon_refuse(u, o->name, value, why);
}

static const char *parse_quantity(const struct daemon_option *o, const char *value)
{
	uint64_t *to = o->size ? o->size : o->number;
	int r = o->size ? bytes_parse(value, to) : number_parse(value, UINT64_MAX, to);

	return r || *to < o->min || *to > o->max ? o->rule : NULL;
}

static int store(const struct daemon_usage *u, const struct daemon_option *o, char *value)
{
	const char *why = NULL;

	if (o->is_second)
		return choose(u, o, value);
	if (o->flag)
		*o->flag = true;
	else if (o->text)
		*o->text = value;
	else if (o->level)
		why = log_level_parse(value, o->level) ? "must be debug, info, warn or error" : NULL;
	else
		why = o->parse ? o->parse(o, value) : parse_quantity(o, value);
	if (why && *why)
		return daemon_refuse(u, o->name, value ? value : "", why);
	return why ? DAEMON_MISUSED : DAEMON_PROCEED;
}

enum daemon_parsed daemon_options_parse(struct daemon_usage *u, int argc, char **argv)
{
	struct option_spec specs[ROWS_MAX + 2] = {{.id = ID_HELP, .name = "help"},
						  {.id = ID_VERSION, .name = "version"}};
	size_t count = 2;

	CHECK(u->count <= ROWS_MAX);
	for (size_t i = 0; i < u->count; i++) {
		const struct daemon_option *o = &u->options[i];
		if (has_destination(o))
			specs[count++] = (struct option_spec){ID_FIRST_ROW + (int)i, o->letter, o->name,
							      o->value, NULL};
	}
	struct options args = options_over(specs, count, argc, argv);
	for (int id; (id = options_scan(&args, u->program)) != OPTIONS_END;) {
		if (id == ID_HELP || id == ID_VERSION)
			return (id == ID_HELP ? print_help(u, stdout) : version_print(u->program, false)) < 0
				       ? DAEMON_MISUSED
				       : DAEMON_ANSWERED;
		if (id < ID_FIRST_ROW || store(u, &u->options[id - ID_FIRST_ROW], args.value))
			return DAEMON_MISUSED;
	}
	u->operands = args.operands;
	u->operand_count = args.operand_count;
	return DAEMON_PROCEED;
}
