#include "cli/commands.h"
#include "cli/output/terminal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/host/instance.h"
#include "common/base/fd.h"
#include "common/base/quantity.h"

#define CONCURRENCY_MAX 256 /* as the node has it */

enum {
	OPTION_NONE,
#define X(id, ...) OPTION_##id,
	COMMAND_OPTIONS(X)
#undef X
		OPTION_COUNT
};

bool command_is_among(const char *command, const char *commands)
{
	size_t len = strlen(command);

	for (const char *at = commands; (at = strstr(at, command)); at += len)
		if ((at == commands || at[-1] == ' ') && (!at[len] || at[len] == ' '))
			return true;
	return !*commands;
}

static size_t specs_of(const struct command *c, struct option_spec ret[OPTION_COUNT])
{
	static const struct {
		struct option_spec spec;
		const char *commands;
	} rows[] = {
#define X(id, letter, name, value, plugin, offer, help, commands, ...) \
	{{OPTION_##id, letter, name, value, help}, commands},
		COMMAND_OPTIONS(X)
#undef X
	};
	size_t count = 0;

	for (size_t i = 0; i < LENGTH(rows); i++)
		if (command_is_among(c->name, rows[i].commands))
			ret[count++] = rows[i].spec;
	return count;
}

void command_help(const struct command *c)
{
	struct option_spec specs[OPTION_COUNT];

	(void)printf("usage: larder %s%s%s%s\n%s\n\noptions:\n", c->name, c->operands[0] ? " " : "",
		     c->operands, " [options]", c->summary);
	if (c->options)
		options_help(c->options, c->option_count, stdout);
	else
		options_help(specs, specs_of(c, specs), stdout);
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

int command_print_new_json(cJSON *json)
{
	int status = command_print_json(EXIT_GOOD, json);

	cJSON_Delete(json);
	return status == EXIT_GOOD ? 0 : -ENOMEM;
}

/* ---- the types of option_table.h ---- */

static int take_flag(bool *to, UNUSED const char *value, UNUSED struct err *err)
{
	*to = true;
	return 0;
}

static int take_text(const char **to, const char *value, UNUSED struct err *err)
{
	*to = value;
	return 0;
}

static int take_output(bool *to, const char *value, struct err *err)
{
	return options_output(value, to, err);
}

static int take_bandwidth(uint64_t *to, const char *value, struct err *err)
{
	return options_bandwidth(value, to, err);
}

static int take_bytes(uint64_t *to, const char *value, struct err *err)
{
	return bytes_parse(value, to) || *to < UINT64_C(1) << 20 || *to > UINT64_C(1) << 40
		       ? err_set(err, -EINVAL, "--bytes \"%.80s\" must be a size from 1Mi to 1Ti", value)
		       : 0;
}

static int take_count(const char *option, unsigned max, uint64_t *to, const char *value, struct err *err)
{
	return number_parse(value, max, to) || !*to
		       ? err_set(err, -EINVAL, "%s \"%.80s\" must be a number from 1 to %u", option, value,
				 max)
		       : 0;
}

static int take_seconds(uint64_t *to, const char *value, struct err *err)
{
	return take_count("--seconds", 600, to, value, err);
}

static int take_long_seconds(uint64_t *to, const char *value, struct err *err)
{
	return take_count("--seconds", 3600, to, value, err);
}

static int take_concurrency(uint32_t *to, const char *value, struct err *err)
{
	uint64_t count = 0;
	int r = take_count("--concurrency", CONCURRENCY_MAX, &count, value, err);

	*to = (uint32_t)count;
	return r;
}

/* ---- reading ---- */

static int take(struct common_options *o, int id, const char *value, int most, struct err *err)
{
#define X(option, letter, name, value_name, plugin, offer, help, commands, type, field) \
	if (id == OPTION_##option)                                                      \
		return take_##type(&o->field, value, err);
	COMMAND_OPTIONS(X)
#undef X
	if (o->operand_count == most)
		return err_set(err, -EINVAL, "unexpected argument \"%.80s\"%s", value,
			       most == 1 && access(value, F_OK) == 0
				       ? "; give one path, or a pattern in quotes"
				       : "");
	*(o->operand_count ? &o->more[o->operand_count - 1] : &o->operand) = value;
	o->operand_count++;
	return 0;
}

int common_options_read(const struct command *self, int argc, char **argv, int least, int most,
			struct common_options *ret)
{
	struct option_spec specs[OPTION_COUNT];
	struct options words = options_over(specs, specs_of(self, specs), argc, argv);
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
