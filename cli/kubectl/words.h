/*
 * words - the command line of kubectl-larder, by table.h: what it says, its help, and how a word that is begun may go on. Pure.
 *
 * Options may stand before the command, as they may for kubectl. All that is read points into the words that were given.
 */
#ifndef CLI_KUBECTL_WORDS_H
#define CLI_KUBECTL_WORDS_H

#include <stdio.h>

#include "cli/kubectl/table.h"
#include "cli/moment.h"
#include "cli/names.h"

#define WORDS_PATHS_MAX  128 /* each is up to two of the globs that an object holds */
#define WORDS_PASSED_MAX 64

enum verb {
#define X(name, ...) VERB_##name,
	PLUGIN_COMMANDS(X)
#undef X
		VERB_NONE
};

enum word {
	WORD_NONE,
#define X(id, ...) WORD_##id,
	PLUGIN_OPTIONS(X)
#undef X
		WORD_COUNT
};

struct words {
	enum verb verb;                /* VERB_NONE only with --help or --version, and in completion */
	const char *given[WORD_COUNT]; /* the last value of each option; "" of a flag; NULL: not given */
	bool json;                     /* --output json */
	char namespace_[NAME_LABEL_MAX + 1]; /* by -n or by the dataset; "": that of the context */
	char dataset[NAME_LABEL_MAX + 1];    /* "": none */
	const char *url;                     /* of create; else NULL */
	char when[WHEN_TEXT_MAX + 1];        /* after the dataset's "@"; "": none */
	char later[WHEN_TEXT_MAX + 1];       /* the same in the second operand of diff */
	const char *pod;                     /* of profile; else NULL */
	const char *file;                    /* of backup and restore; else NULL */
	const char *action, *snapshot;       /* of snapshot; NULL: not given */
	const char *target; /* of cp, undelete and snapshot restore: [NAMESPACE/]NAME[:/PATH], or NULL */
	const char *paths[WORDS_PATHS_MAX]; /* without slashes at their starts */
	size_t path_count;
	const char *passed[WORDS_PASSED_MAX]; /* words for each run of kubectl */
	size_t passed_count;
	int64_t now_ns; /* for times that name no date */
};

/* Reads @argv, whose first is not looked at. 0; -EINVAL with words. */
MUST_CHECK int words_read(int argc, char **argv, int64_t now_ns, struct words *ret, struct err *err);

/* The name of a command; static. */
const char *words_verb_name(enum verb verb);

/* Appends the options for the larder command of the same name to the *count items of @ret, which the caller frees. No
 * command has more than six. --save and --to are left to the caller, since they name a local file and a Dataset. 0 or -ENOMEM. */
MUST_CHECK int words_for_larder(const struct words *w, char **ret, size_t *count);

/* Whether @verb is cp, undelete or snapshot. */
bool words_is_copy(enum verb verb);

/* Of one command; with VERB_NONE of all. */
void words_help(enum verb verb, FILE *out);

/* The last of @argv is begun, maybe with nothing. Writes the commands, options or fixed values that it may become, a line each and
 * with a tab before their help, and returns "". Or returns what else fits there: "files", "contexts", or a kind of objects; then
 * *ret is what the words before it say, and *ret_begun the part of the last one that is the value. */
const char *words_complete(int argc, char **argv, FILE *out, struct words *ret, const char **ret_begun);

/* Such a line, if @word begins with @begun. @help: NULL for none. */
void words_offer(FILE *out, const char *begun, const char *word, const char *help);

/* Returns a date and time in UTC, in @out, because the pod does not know the user's zone. Any other @text is returned as it is. */
const char *words_time_for_pod(const char *text, int64_t now_ns, char out[MOMENT_TEXT_BYTES]);

#endif
