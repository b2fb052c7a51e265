#include <string.h>

#include "common/dataset/glob.h"
#include "common/namespace/paths.h"
#include "common/namespace/policy.h"

/* Part of format 2: replicas must agree on it. docs/guides/writing.md says which program writes each. */
static const char *const commit_names[] = {"_SUCCESS",
					   "_metadata",
					   "_common_metadata",
					   ".metadata",
					   ".snapshot_metadata",
					   "commit_success.txt",
					   "_CHECKPOINT_METADATA",
					   "checkpoint",
					   "latest",
					   "LATEST",
					   "latest_checkpointed_iteration.txt",
					   "trainer_state.json",
					   "version-hint.text",
					   "_latest.manifest"};

static const char *const commit_suffixes[] = {".index", ".index.json", ".metadata.json"};

static const char *const commit_directories[] = {"_delta_log/", "_versions/", ".hoodie/", "_spark_metadata/"};

bool path_is_temporary(const char *path)
{
	static const char *const ends[] = {".tmp",        ".temp",       ".part",     ".partial",
					   ".incomplete", ".inprogress", "._COPYING_"};
	static const char *const parts[] = {"_temporary/", ".tmp/", ".spark-staging-", ".hive-staging",
					    ".orbax-checkpoint-tmp"};

	for (size_t i = 0; i < LENGTH(ends); i++)
		if (path_ends_with(path, ends[i]))
			return true;
	for (size_t i = 0; i < LENGTH(parts); i++)
		if (strstr(path, parts[i]))
			return true;
	return false;
}

static bool has_directory(const char *path, const char *directory)
{
	for (const char *at = path; (at = strstr(at, directory)); at++)
		if (at == path || at[-1] == '/')
			return true;
	return false;
}

static bool has_default_commit_name(const char *path)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

	for (size_t i = 0; i < LENGTH(commit_names); i++)
		if (strcmp(name, commit_names[i]) == 0)
			return true;
	for (size_t i = 0; i < LENGTH(commit_suffixes); i++)
		if (path_ends_with(name, commit_suffixes[i]))
			return true;
	for (size_t i = 0; i < LENGTH(commit_directories); i++)
		if (has_directory(path, commit_directories[i]))
			return true;
	return false;
}

bool path_matches(char *const *patterns, size_t count, const char *path, size_t len)
{
	for (size_t i = 0; i < count; i++)
		if (!glob_error(patterns[i]) && glob_match(patterns[i], path, len))
			return true;
	return false;
}

bool namespace_is_commit_file(char *const *patterns, size_t count, const char *path)
{
	return count ? path_matches(patterns, count, path, strlen(path)) : has_default_commit_name(path);
}

bool policy_is_commit_file(const struct txn *t, const char *path)
{
	return namespace_is_commit_file(t->q->commit_files, t->q->n_commit_files, path);
}

bool request_follows_markers(const struct txn *t)
{
	return t->q->prefixes && t->q->has_markers;
}
