#include "common/source/hf/hub_names.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "common/base/attr.h"
#include "common/base/text.h"

static const char *const types[] = {"models", "datasets", "spaces"};

const char *const hub_area_names[HUB_AREAS] = {"", "refs", "snapshots", ".no_exist", "blobs"};

bool hub_is_commit(const char *text)
{
	return strspn(text, "0123456789abcdef") == HUB_COMMIT_LEN && !text[HUB_COMMIT_LEN];
}

static const char *take_type(const char **text, const char *separator)
{
	for (size_t i = 0; i < LENGTH(types); i++) {
		const char *rest = text_after(*text, types[i]);
		if (rest && (rest = text_after(rest, separator))) {
			*text = rest;
			return types[i];
		}
	}
	return NULL;
}

const char *hub_take_type(const char **text)
{
	const char *type = take_type(text, "/");

	return type ? type : types[0];
}

/* The Hub's rules, which make the name of a directory unambiguous. */
static bool is_name(const char *name, size_t len)
{
	for (size_t i = 0; i < len; i++) {
		bool is_inner = i && i + 1 < len && name[i] != name[i - 1];
		if (!isalnum((unsigned char)name[i]) && name[i] != '_' &&
		    !(is_inner && (name[i] == '-' || name[i] == '.')))
			return false;
	}
	return len > 0;
}

bool hub_repo_init(struct hub_repo *ret, const char *type, const char *id, size_t len)
{
	const char *slash = memchr(id, '/', len), *name = slash ? slash + 1 : id;
	size_t owner_len = slash ? (size_t)(slash - id) : 0, name_len = len - (size_t)(name - id);

	if (len > HUB_ID_MAX || !is_name(name, name_len) || (slash && !is_name(id, owner_len)))
		return false;
	ret->type = type;
	*(char *)mempcpy(ret->id, id, len) = '\0';
	return snprintf(ret->directory, sizeof ret->directory, "%s--%.*s%s%.*s", type, (int)owner_len, id,
			slash ? "--" : "", (int)name_len, name) < (int)sizeof ret->directory;
}

/* Returns the type of the next pattern, or NULL at the end. */
static const char *next_pattern(const char **patterns, char ret[HUB_ID_MAX + 1])
{
	const char *type = hub_take_type(patterns);
	size_t len = strcspn(*patterns, " ");

	*(char *)mempcpy(ret, *patterns, MIN(len, (size_t)HUB_ID_MAX)) = '\0';
	*patterns += len + ((*patterns)[len] != '\0');
	return len ? type : NULL;
}

static bool matches(const struct hub_repo *repo, const char *patterns, bool with_any_owner)
{
	char pattern[HUB_ID_MAX + 1];

	for (const char *type; (type = next_pattern(&patterns, pattern));) {
		const char *slash = strchr(repo->id, '/') ? NULL : strchr(pattern, '/');
		bool skips_owner = slash && (with_any_owner || text_after(pattern, "*/"));

		if (strcmp(type, repo->type) == 0 &&
		    fnmatch(skips_owner ? slash + 1 : pattern, repo->id, FNM_PATHNAME | FNM_CASEFOLD) == 0)
			return true;
	}
	return false;
}

bool hub_repo_matches(const struct hub_repo *repo, const char *patterns)
{
	return matches(repo, patterns, false);
}

bool hub_repo_may_match(const struct hub_repo *repo, const char *patterns)
{
	return matches(repo, patterns, true);
}

const char *hub_take_repo(const char *text, struct hub_repo *ret)
{
	const char *type = hub_take_type(&text), *first = strchrnul(text, '/');
	const char *end = *first ? strchrnul(first + 1, '/') : first;

	if (hub_repo_init(ret, type, text, (size_t)(end - text)))
		return end + (*end != '\0');
	return hub_repo_init(ret, type, text, (size_t)(first - text)) ? first + (*first != '\0') : NULL;
}

bool hub_next_named(const char **patterns, struct hub_repo *ret)
{
	char pattern[HUB_ID_MAX + 1];

	for (const char *type; (type = next_pattern(patterns, pattern));)
		if (hub_repo_init(ret, type, pattern, strlen(pattern)))
			return true;
	return false;
}

/* Copies the first component of *@path and skips it. False if it does not fit. */
static bool take_component(const char **path, char *ret, size_t size)
{
	size_t len = strcspn(*path, "/");

	if (len >= size)
		return false;
	*(char *)mempcpy(ret, *path, len) = '\0';
	*path += len + ((*path)[len] != '\0');
	return true;
}

bool hub_path_parse(const char *path, struct hub_path *ret)
{
	const char *type = take_type(&path, "--");
	char name[HUB_ID_MAX + 2];

	*ret = (struct hub_path){.rest = ""};
	if (!type || !take_component(&path, name, sizeof name))
		return false;
	char *dashes = strstr(name, "--");
	if (dashes) {
		*dashes = '/';
		memmove(dashes + 1, dashes + 2, strlen(dashes + 2) + 1);
	}
	if (!hub_repo_init(&ret->repo, type, name, strlen(name)) || !take_component(&path, name, sizeof name))
		return false;
	while (ret->area < HUB_AREAS && strcmp(hub_area_names[ret->area], name) != 0)
		ret->area++;
	bool has_commit = *path && (ret->area == HUB_SNAPSHOTS || ret->area == HUB_NO_EXIST);
	if (has_commit &&
	    !(take_component(&path, ret->commit, sizeof ret->commit) && hub_is_commit(ret->commit)))
		return false;
	ret->rest = path;
	return has_commit || ret->area == HUB_REFS || (ret->area < HUB_AREAS && !*path);
}
