#include "common/base/options.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/nearest.h"
#include "common/base/quantity.h"

#define SPECS_MAX 96

struct options options_over(const struct option_spec *specs, size_t count, int argc, char **argv)
{
	CHECK(count <= SPECS_MAX);
	return (struct options){.specs = specs,
				.spec_count = count,
				.argc = argc,
				.argv = argv,
				.at = 1,
				.operands = argv + 1};
}

static int take_value(struct options *o, const struct option_spec *s, char *attached, struct err *err)
{
	o->value = attached;
	if (!s->value)
		return attached ? err_set(err, -EINVAL, "--%s takes no value", s->name) : s->id;
	if (*s->value == '[')
		return s->id;
	if (!attached && o->at < o->argc)
		o->value = o->argv[o->at++];
	return o->value ? s->id
			: err_set(err, -EINVAL, "--%s needs a value: --%s %s", s->name, s->name, s->value);
}

static int unknown(const struct options *o, const char *name, struct err *err)
{
	const char *names[SPECS_MAX];

	for (size_t i = 0; i < o->spec_count; i++)
		names[i] = o->specs[i].name;
	const char *meant = nearest_word(name, names, o->spec_count);
	for (size_t i = 0; i < o->spec_count; i++) /* larder up calls the instance --name */
		if ((strcmp(name, "name") == 0 && strcmp(names[i], "instance") == 0) ||
		    (strcmp(name, "instance") == 0 && strcmp(names[i], "name") == 0))
			meant = names[i];
	return meant ? err_set(err, -EINVAL, "unknown option \"--%.80s\"; did you mean \"--%s\"?", name,
			       meant)
		     : err_set(err, -EINVAL, "unknown option \"--%.80s\"", name);
}

static int read_long(struct options *o, char *word, struct err *err)
{
	size_t len = strcspn(word, "=");
	char name[64], *attached = word[len] ? word + len + 1 : NULL;
	const struct option_spec *match = NULL, *other = NULL;

	for (size_t i = 0; i < o->spec_count; i++) {
		if (strncmp(o->specs[i].name, word, len) != 0)
			continue;
		if (!o->specs[i].name[len])
			return take_value(o, &o->specs[i], attached, err);
		if (o->abbreviations && len) {
			other = match;
			match = &o->specs[i];
		}
	}
	if (match && other)
		return err_set(err, -EINVAL, "option \"--%.*s\" is ambiguous: --%s or --%s", (int)len, word,
			       other->name, match->name);
	if (match)
		return take_value(o, match, attached, err);
	(void)snprintf(name, sizeof name, "%.*s", (int)MIN(len, sizeof name - 1), word);
	return unknown(o, name, err);
}

static int read_short(struct options *o, char *word, struct err *err)
{
	o->cluster = NULL;
	for (size_t i = 0; i < o->spec_count; i++) {
		if (o->specs[i].letter != word[0])
			continue;
		if (o->specs[i].value)
			return take_value(o, &o->specs[i], word[1] ? word + 1 : NULL, err);
		o->cluster = word[1] ? word + 1 : NULL;
		return o->specs[i].id;
	}
	return err_set(err, -EINVAL, "unknown option \"-%.1s\"", word);
}

int options_next(struct options *o, struct err *err)
{
	o->value = NULL;
	if (o->cluster)
		return read_short(o, o->cluster, err);
	if (o->at >= o->argc)
		return OPTIONS_END;
	char *word = o->argv[o->at++];
	if (!o->operands_only && strcmp(word, "--") == 0) {
		o->operands_only = 1;
		return options_next(o, err);
	}
	if (o->operands_only || word[0] != '-' || !word[1]) {
		o->value = word;
		return OPTIONS_OPERAND;
	}
	return word[1] == '-' ? read_long(o, word + 2, err) : read_short(o, word + 1, err);
}

int options_scan(struct options *o, const char *program)
{
	struct err err = {0};
	int id;

	o->abbreviations = true;
	while ((id = options_next(o, &err)) == OPTIONS_OPERAND)
		o->operands[o->operand_count++] = o->value;
	if (id >= 0)
		return id;
	(void)fprintf(stderr, "%s: %s\n", program, err.text);
	return '?';
}

void options_help(const struct option_spec *specs, size_t count, FILE *out)
{
	for (size_t i = 0; i < count; i++) {
		char left[64], letter[8] = "    ";
		if (specs[i].letter)
			(void)snprintf(letter, sizeof letter, "-%c, ", specs[i].letter);
		(void)snprintf(left, sizeof left, "%s--%s%s%s", letter, specs[i].name,
			       specs[i].value && *specs[i].value != '[' ? " " : "",
			       specs[i].value ? specs[i].value : "");
		(void)fprintf(out, "  %-32s %s\n", left, specs[i].help);
	}
}

int options_output(const char *value, bool *ret_json, struct err *err)
{
	if (strcmp(value, "json") != 0 && strcmp(value, "text") != 0)
		return err_set(err, -EINVAL, "--output \"%.80s\" must be text or json", value);
	*ret_json = strcmp(value, "json") == 0;
	return 0;
}

int options_bandwidth(const char *value, uint64_t *ret, struct err *err)
{
	size_t len = strlen(value);
	char size[32];

	len -= len > 2 && strcmp(value + len - 2, "/s") == 0 ? 2 : 0;
	(void)snprintf(size, sizeof size, "%.*s", (int)MIN(len, sizeof size), value);
	if (len >= sizeof size || bytes_parse(size, ret) != 0)
		return err_set(err, -EINVAL, "--bandwidth \"%.80s\" is not a size; write 200Mi", value);
	return 0;
}
