#include "cli/kubectl/words.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "cli/commands.h"
#include "cli/output/terminal.h"
#include "common/base/mem.h"
#include "cli/when.h"
#include "common/base/nearest.h"
#include "common/base/options.h"
#include "common/base/text.h"
#include "common/dataset/tag.h"

#define HELP_COLUMNS 100

static const struct {
	const char *name, *operands;
	int least, most;
	const char *summary, *description;
} commands[] = {
#define X(name, ...) {#name, __VA_ARGS__},
	PLUGIN_COMMANDS(X)
#undef X
};

static const struct {
	struct option_spec spec;
	const char *dashed, *commands, *offer;
} options[WORD_COUNT] = {
#define ROW(id, letter, name, value, commands, offer, help, ...) \
	[WORD_##id] = {{WORD_##id, letter, name, value, help}, "--" name, commands, offer},
#define X(...) ROW(__VA_ARGS__, 0)
	PLUGIN_OPTIONS(X)
#undef X
};

static bool is_in_plugin(int id)
{
	return *options[id].commands != '-';
}

/* The options of @verb, and how many; of VERB_NONE those that all commands have. */
static size_t specs_of(enum verb verb, struct option_spec ret[WORD_COUNT])
{
	size_t count = 0;

	for (int id = 1; id < WORD_COUNT; id++)
		if (!options[id].commands[0] ||
		    (verb != VERB_NONE && command_is_among(commands[verb].name, options[id].commands)))
			ret[count++] = options[id].spec;
	return count;
}

/* ---- reading ---- */

static int refuse_command(const char *word, struct err *err)
{
	const char *names[VERB_NONE];

	for (size_t i = 0; i < LENGTH(names); i++)
		names[i] = commands[i].name;
	const char *meant = nearest_word(word, names, LENGTH(names));
	return meant ? err_set(err, -EINVAL, "unknown command \"%.80s\"; did you mean \"%s\"?", word, meant)
		     : err_set(err, -EINVAL, "unknown command \"%.80s\"; kubectl larder --help lists them",
			       word);
}

/* The command is the first operand. Which options there are depends on it, so until then all are taken. */
static int find_verb(int argc, char **argv, enum verb *ret, struct err *err)
{
	struct option_spec all[WORD_COUNT];
	size_t count = 0;
	int id;

	for (id = 1; id < WORD_COUNT; id++)
		if (is_in_plugin(id))
			all[count++] = options[id].spec;
	struct options o = options_over(all, count, argc, argv);
	do
		id = options_next(&o, err);
	while (id > 0 && id != OPTIONS_OPERAND);
	*ret = VERB_NONE;
	if (id <= 0)
		return id;
	for (enum verb verb = 0; verb < VERB_NONE; verb++)
		if (strcmp(commands[verb].name, o.value) == 0)
			*ret = verb;
	return *ret == VERB_NONE ? refuse_command(o.value, err) : 0;
}

static int take_option(struct words *w, int id, const char *value, struct err *err)
{
	w->given[id] = value ? value : "";
	value = w->given[id];
	switch (id) {
	case WORD_OUTPUT:
		return options_output(value, &w->json, err);
	case WORD_TO:
		w->target = value;
		return 0;
	case WORD_NAMESPACE:
	case WORD_LARDER_NAMESPACE:
		return name_label_valid(value)
			       ? 0
			       : err_set(err, -EINVAL,
					 "%s \"%.80s\" must be lower-case letters, digits and \"-\"",
					 options[id].dashed, value);
	case WORD_CONTEXT:
	case WORD_KUBECONFIG:
	case WORD_AS:
	case WORD_AS_GROUP:
		if (w->passed_count == WORDS_PASSED_MAX)
			return err_set(err, -EINVAL, "at most %d options are passed on to kubectl",
				       WORDS_PASSED_MAX / 2);
		w->passed[w->passed_count++] = options[id].dashed;
		w->passed[w->passed_count++] = value;
		return 0;
	default:
		return 0;
	}
}

const char *words_verb_name(enum verb verb)
{
	return commands[verb].name;
}

static const char *time_in_utc(const char *text, int64_t now_ns, char out[MOMENT_TEXT_BYTES])
{
	int64_t ns;

	return moment_is_relative(text) || moment_parse(text, now_ns, &ns, NULL) ? text
										 : moment_format_utc(ns, out);
}

int words_for_larder(const struct words *w, char **ret, size_t *count)
{
	static const int shared[] = {
#define X(id, ...) WORD_##id,
		COMMAND_OPTIONS(X)
#undef X
	};

	for (size_t i = 0; i < LENGTH(shared); i++) {
		int id = shared[i];
		const char *value = id == WORD_OUTPUT ? w->json ? "json" : "text" : w->given[id];

		if (!value || id == WORD_SAVE || id == WORD_TO)
			continue;
		char time[MOMENT_TEXT_BYTES];
		if (id == WORD_AT)
			value = time_in_utc(value, w->now_ns, time);
		ret[*count] =
			mem_printf("%s%s%s", options[id].dashed, options[id].spec.value ? "=" : "", value);
		if (!ret[*count])
			return -ENOMEM;
		++*count;
	}
	return 0;
}

static bool takes_versions(enum verb verb)
{
	return verb == VERB_tag || verb == VERB_diff;
}

const char *words_time_for_pod(const char *text, int64_t now_ns, char out[MOMENT_TEXT_BYTES])
{
	Larder__V1__When when;

	return when_parse(text, now_ns, &when, NULL) || !when.time_ns ? text : time_in_utc(text, now_ns, out);
}

static int take_dataset(struct words *w, const char *word, struct err *err)
{
	struct dataset_ref ref;
	int r = dataset_ref_parse_at(word, &ref, err);

	if (!r && *ref.when &&
	    !command_is_among(commands[w->verb].name, "ls stat cat du cp diff load undelete snapshot"))
		r = err_set(err, -EINVAL, "\"%.150s\": %s takes no @WHEN", word, commands[w->verb].name);
	else if ((r || !*ref.when) &&
		 (w->verb == VERB_create || w->verb == VERB_status || w->verb == VERB_lost ||
		  w->verb == VERB_doctor || takes_versions(w->verb)))
		r = dataset_ref_parse_name(word, &ref, err);
	if (r)
		return r;
	memcpy(w->dataset, ref.name, sizeof w->dataset);
	(void)snprintf(w->when, sizeof w->when, "%s", /* that of undelete can only be a time */
		       (w->verb == VERB_undelete ? time_in_utc : words_time_for_pod)(
			       ref.when, w->now_ns, (char[MOMENT_TEXT_BYTES]){0}));
	if (word[strcspn(word, "/:")] == '/')
		memcpy(w->namespace_, ref.namespace_, sizeof w->namespace_);
	if (ref.has_path)
		w->paths[w->path_count++] = ref.path;
	return 0;
}

static bool takes_file(enum verb verb)
{
	return verb == VERB_backup || verb == VERB_restore;
}

bool words_is_copy(enum verb verb)
{
	return verb == VERB_cp || verb == VERB_undelete || verb == VERB_snapshot;
}

static int take_copy_operand(struct words *w, int number, const char *word, struct err *err)
{
	int position = number - (w->verb == VERB_snapshot);

	if (position == 1)
		return take_dataset(w, word, err);
	bool is_name = number == 3 && !*w->when;
	word += is_name && *word == '@';
	if (!isalnum((unsigned char)word[0]))
		return err_set(err, -EINVAL, "\"%.80s\" must start with a letter or digit", word);
	*(position == 0 ? &w->action : is_name ? &w->snapshot : &w->target) = word;
	return 0;
}

static int check_version_operand(enum verb verb, int number, const char *word, struct err *err)
{
	if (verb == VERB_tag && number == 2)
		return tag_name_check(word, err);
	if (verb == VERB_diff)
		return when_has_form(word)
			       ? 0
			       : err_set(err, -EINVAL,
					 "\"%.80s\" is not a version number, a tag, a snapshot or a time",
					 word);
	if (tag_name_check(word, NULL) == 0 || (*word && !word[strspn(word, "0123456789")]))
		return 0;
	return err_set(err, -EINVAL, "\"%.80s\" is not a tag or the number of a version", word);
}

/* The second operand of diff DATASET@WHEN. */
static int take_later_state(struct words *w, int number, const char *word, struct err *err)
{
	struct dataset_ref ref;

	if (number > 2 || dataset_ref_parse_at(word, &ref, NULL) != 0 || ref.has_path ||
	    strcmp(ref.name, w->dataset) != 0 ||
	    (word[strcspn(word, "/@")] == '/' && strcmp(ref.namespace_, w->namespace_) != 0))
		return err_set(
			err, -EINVAL,
			"\"%.80s\": compare with %s or %s@WHEN, and give a path only in the first argument",
			word, w->dataset, w->dataset);
	(void)snprintf(w->later, sizeof w->later, "%s",
		       words_time_for_pod(ref.when, w->now_ns, (char[MOMENT_TEXT_BYTES]){0}));
	return 0;
}

/* @number: 0 is the command, 1 the dataset. */
static int take_operand(struct words *w, int number, const char *word, struct err *err)
{
	if (number == 0)
		return 0;
	int most = commands[w->verb].most;
	if (words_is_copy(w->verb) && number <= most)
		return take_copy_operand(w, number, word, err);
	if (w->verb == VERB_diff && *w->when)
		return take_later_state(w, number, word, err);
	if (number > most || (number > 1 && (int)w->path_count == MIN(most - 1, WORDS_PATHS_MAX)))
		return err_set(err, -EINVAL, "unexpected argument \"%.80s\"; %s", word,
			       most > WORDS_PATHS_MAX ? "use --list for this many paths" : "see --help");
	if (takes_file(w->verb)) {
		w->file = word;
		return 0;
	}
	if (w->verb == VERB_profile) {
		w->pod = text_after(word, "pod/") ? text_after(word, "pod/") : word;
		return isalnum((unsigned char)*w->pod)
			       ? 0
			       : err_set(err, -EINVAL, "\"%.80s\" is not the name of a pod", word);
	}
	if (number == 1)
		return take_dataset(w, word, err);
	if (w->verb == VERB_create) {
		w->url = word;
		return strstr(word, "://") && !text_after(word, "file:")
			       ? 0
			       : err_set(err, -EINVAL,
					 "\"%.80s\" is not the URL of a store, like s3://bucket/prefix",
					 word);
	}
	if (takes_versions(w->verb) && check_version_operand(w->verb, number, word, err) != 0)
		return -EINVAL;
	if (!word[0]) /* a variable that is not set must not evict everything */
		return err_set(err, -EINVAL, "a path is empty; omit it, or use /, for the whole dataset");
	w->paths[w->path_count++] = word + strspn(word, "/");
	return 0;
}

/* *ret_operands counts the command too. */
static int take_all(int argc, char **argv, int64_t now_ns, struct words *w, int *ret_operands,
		    struct err *err)
{
	struct option_spec specs[WORD_COUNT];

	*w = (struct words){.now_ns = now_ns};
	*ret_operands = 0;
	int r = find_verb(argc, argv, &w->verb, err);
	struct options o = options_over(specs, specs_of(w->verb, specs), argc, argv);
	for (int id; !r && (id = options_next(&o, err)) != OPTIONS_END;)
		r = id < 0                  ? id
		    : id == OPTIONS_OPERAND ? take_operand(w, (*ret_operands)++, o.value, err)
					    : take_option(w, id, o.value, err);
	if (!w->namespace_[0] && w->given[WORD_NAMESPACE])
		(void)snprintf(w->namespace_, sizeof w->namespace_, "%s", w->given[WORD_NAMESPACE]);
	return r;
}

static int check_together(const struct words *w, int operands, struct err *err)
{
	if (w->verb == VERB_NONE)
		return err_set(err, -EINVAL, "a command is missing; kubectl larder --help lists them");
	const char *name = commands[w->verb].name;
	if (operands <= commands[w->verb].least + (w->verb == VERB_diff && !*w->when))
		return err_set(err, -EINVAL, "%s needs %s; see: kubectl larder %s --help", name,
			       commands[w->verb].operands, name);
	if (w->given[WORD_NAMESPACE] && strcmp(w->given[WORD_NAMESPACE], w->namespace_) != 0)
		return err_set(err, -EINVAL, "the dataset's namespace %s conflicts with --namespace %s",
			       w->namespace_, w->given[WORD_NAMESPACE]);
	if (w->given[WORD_ALL_NAMESPACES] && w->dataset[0])
		return err_set(err, -EINVAL,
			       "--all-namespaces cannot be used with a dataset; write NAMESPACE/%s",
			       w->dataset);
	if (w->verb == VERB_restore && !w->given[WORD_DISCARD_NEWER])
		return err_set(
			err, -EINVAL,
			"a restore loses Scratch files and pending writes that are newer than the backup; "
			"add --discard-newer to confirm");
	if (w->verb == VERB_load && *w->when &&
	    (w->given[WORD_DETACH] || w->given[WORD_LIST] || w->given[WORD_NODE_SELECTOR] ||
	     w->given[WORD_TTL] || w->given[WORD_BACKOFF_LIMIT]))
		return err_set(
			err, -EINVAL,
			"a load of @WHEN creates no DataLoad, so of its options it takes only --bandwidth");
	if (w->verb == VERB_undelete && !w->given[WORD_AT] && !*w->when)
		return err_set(err, -EINVAL,
			       "undelete needs a time at which the files existed, like --at \"10m ago\"");
	if (w->given[WORD_WRITE] && strcmp(w->given[WORD_WRITE], "WriteBack") != 0 &&
	    strcmp(w->given[WORD_WRITE], "WriteThrough") != 0)
		return err_set(err, -EINVAL, "--write takes WriteBack or WriteThrough");
	if (w->given[WORD_LIST] && w->path_count)
		return err_set(err, -EINVAL, "paths and --list cannot be used together");
	return 0;
}

int words_read(int argc, char **argv, int64_t now_ns, struct words *ret, struct err *err)
{
	struct words w;
	int operands, r = take_all(argc, argv, now_ns, &w, &operands, err);

	if (!r && !w.given[WORD_HELP] && !w.given[WORD_VERSION])
		r = check_together(&w, operands, err);
	if (!r)
		*ret = w;
	return r;
}

/* ---- help ---- */

static void print_wrapped(FILE *out, const char *text)
{
	while (strlen(text) > HELP_COLUMNS) {
		const char *blank = memrchr(text, ' ', HELP_COLUMNS);
		CHECK(blank);
		(void)fprintf(out, "%.*s\n", (int)(blank - text), text);
		text = blank + 1;
	}
	(void)fprintf(out, "%s\n", text);
}

void words_help(enum verb verb, FILE *out)
{
	struct option_spec specs[WORD_COUNT];

	if (verb == VERB_NONE) {
		(void)fputs("usage: kubectl larder COMMAND [options]\n\n", out);
		for (size_t i = 0; i < LENGTH(commands); i++)
			(void)fprintf(out, "  %-9s %-24s %s\n", commands[i].name, commands[i].operands,
				      commands[i].summary);
		(void)fputc('\n', out);
		print_wrapped(out, PLUGIN_ABOUT " See kubectl larder COMMAND --help for details.");
	} else {
		(void)fprintf(out, "usage: kubectl larder %s%s%s [options]\n\n", commands[verb].name,
			      commands[verb].operands[0] ? " " : "", commands[verb].operands);
		print_wrapped(out, commands[verb].description);
	}
	(void)fputs("\noptions:\n", out);
	options_help(specs, specs_of(verb, specs), out);
}

/* ---- completion ---- */

void words_offer(FILE *out, const char *begun, const char *word, const char *help)
{
	if (strncmp(word, begun, strlen(begun)) != 0)
		return;
	term_text(out, word, strlen(word));
	(void)fprintf(out, "%s%s\n", help ? "\t" : "", help ? help : "");
}

/* The option with a value that the first @len bytes of @word name, or WORD_NONE. */
static int option_with_value(const char *word, size_t len)
{
	for (int id = 1; id < WORD_COUNT; id++) {
		bool is_long =
			strlen(options[id].dashed) == len && strncmp(word, options[id].dashed, len) == 0;
		bool is_short = len == 2 && word[0] == '-' && word[1] == options[id].spec.letter;
		if (is_in_plugin(id) && options[id].spec.value && (is_long || is_short))
			return id;
	}
	return WORD_NONE;
}

static const char *complete_value(int id, const char *begun, FILE *out)
{
	if (strcmp(options[id].offer, "forms") != 0)
		return options[id].offer;
	words_offer(out, begun, "text", NULL);
	words_offer(out, begun, "json", NULL);
	return "";
}

const char *words_complete(int argc, char **argv, FILE *out, struct words *ret, const char **ret_begun)
{
	struct option_spec specs[WORD_COUNT];
	const char *begun = argc > 1 ? argv[--argc] : "", *equals = strchr(begun, '=');
	int operands, id = argc > 1 ? option_with_value(argv[argc - 1], strlen(argv[argc - 1])) : WORD_NONE;

	*ret_begun = begun;
	if (take_all(id ? argc - 1 : argc, argv, 0, ret, &operands, NULL) != 0)
		return "";
	if (!id && equals && (id = option_with_value(begun, (size_t)(equals - begun))) != WORD_NONE)
		*ret_begun = equals + 1;
	if (id)
		return complete_value(id, *ret_begun, out);
	if (begun[0] == '-') {
		for (size_t i = 0, count = specs_of(ret->verb, specs); i < count; i++)
			words_offer(out, begun, options[specs[i].id].dashed, specs[i].help);
		return "";
	}
	for (size_t i = 0; ret->verb == VERB_NONE && i < LENGTH(commands); i++)
		words_offer(out, begun, commands[i].name, commands[i].summary);
	if (operands == 1 && ret->verb == VERB_profile)
		return "pods";
	if (operands == 1 && takes_file(ret->verb))
		return "files";
	return operands == 1 && commands[ret->verb].most && ret->verb != VERB_create ? "datasets.larder.dev"
										     : "";
}
