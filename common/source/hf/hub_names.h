/*
 * hub_names - repositories of the Hugging Face Hub, patterns of them, and paths in its client's cache directory. Pure.
 *
 *   models--OWNER--NAME/refs/REVISION            a file that contains the id of a commit
 *   models--OWNER--NAME/snapshots/COMMIT/PATH    a file of that commit
 *   models--OWNER--NAME/.no_exist/COMMIT/PATH    an empty file if that commit lacks PATH
 */
#ifndef COMMON_SOURCE_HF_HUB_NAMES_H
#define COMMON_SOURCE_HF_HUB_NAMES_H

#include <stddef.h>

#define HUB_COMMIT_LEN       40
#define HUB_ID_MAX           200
#define HUB_DEFAULT_REVISION "main"

struct hub_repo {
	const char *type;        /* "models", "datasets" or "spaces"; static */
	char id[HUB_ID_MAX + 1]; /* "OWNER/NAME", or "NAME" */
	char directory[HUB_ID_MAX + 12];
};

enum hub_area { HUB_REPO, HUB_REFS, HUB_SNAPSHOTS, HUB_NO_EXIST, HUB_BLOBS, HUB_AREAS };

extern const char *const hub_area_names[HUB_AREAS];

struct hub_path {
	struct hub_repo repo;
	enum hub_area area;
	char commit[HUB_COMMIT_LEN + 1]; /* "" if the path names none */
	const char *rest;                /* the revision, or the path in the commit; borrowed, may be "" */
};

/* Whether @text is the full id of a commit. */
bool hub_is_commit(const char *text);

/* Skips "models/", "datasets/" or "spaces/" at *@text, and returns that type. The default is "models". */
const char *hub_take_type(const char **text);

/* False if the @len bytes at @id are not a valid id. */
bool hub_repo_init(struct hub_repo *ret, const char *type, const char *id, size_t len);

/* @patterns: separated by spaces, each [TYPE/]OWNER/NAME with * and ?. Case is ignored, as on the Hub. */
bool hub_repo_matches(const struct hub_repo *repo, const char *patterns);

/* The same, or it is a short name like gpt2 that matches if the Hub gives it the right owner. */
bool hub_repo_may_match(const struct hub_repo *repo, const char *patterns);

/* Parses [TYPE/][OWNER/]NAME[/REST], and returns REST, which may be "". NULL if @text starts with no such name. */
const char *hub_take_repo(const char *text, struct hub_repo *ret);

/* Advances *@patterns past the next one that has no wildcard. False at the end. */
bool hub_next_named(const char **patterns, struct hub_repo *ret);

/* False if no cache directory can have @path. */
bool hub_path_parse(const char *path, struct hub_path *ret);

#endif
