/*
 * Decides whether a written file is a stream. The path under which its writers began counts, so that a rename neither undoes
 * a log nor publishes half a checkpoint.
 */
#include <stdio.h>

#include "cache-node/write/file/private.h"
#include "common/base/mem.h"
#include "common/dataset/write_patterns.h"

static bool look_up_path(struct volume_file *f, char ret[NS_PATH_MAX + 1])
{
	return !client_is_cut_off(f->volume) && volume_path(f->volume, f->id, ret) == 0;
}

char *file_find_path(struct volume_file *f)
{
	char path[NS_PATH_MAX + 1];

	return volume_spec(f->volume)->source_count && look_up_path(f, path) && *path ? mem_strdup(path)
										      : NULL;
}

bool file_outlives_writer(struct volume_file *f)
{
	CLEANUP(free_str) char *path = file_find_path(f);

	if (!path || write_patterns_match_atomic(volume_spec(f->volume), path))
		return false;
	return ns_format_has(f->volume->format, NS_KEPT_COPIES) || write_patterns_match_line_records(path);
}

void file_set_first_path(struct volume_file *f, char *path)
{
	LOCK_GUARD(&f->lock);
	(void)mem_free(f->first_path);
	f->first_path = path;
}

static bool has_first_path(struct volume_file *f)
{
	LOCK_GUARD(&f->lock);
	return f->first_path != NULL;
}

void file_note_writer(struct volume_file *f)
{
	CLEANUP(free_str) char *path = has_first_path(f) ? NULL : file_find_path(f);

	LOCK_GUARD(&f->lock);
	if (!f->first_path)
		f->first_path = TAKE(path);
}

bool volume_file_is_stream(struct volume_file *f)
{
	char path[NS_PATH_MAX + 1], first[NS_PATH_MAX + 1];

	if (volume_evicts(f->volume))
		return false;
	bool is_current = look_up_path(f, path);

	(void)pthread_mutex_lock(&f->lock);
	if (!is_current)
		(void)snprintf(path, sizeof path, "%s", f->path ? f->path : "");
	else if (!f->first_path && f->writers && *path) /* as after a restart of the worker */
		f->first_path = mem_strdup(path);
	(void)snprintf(first, sizeof first, "%s", f->first_path ? f->first_path : path);
	(void)pthread_mutex_unlock(&f->lock);
	return *path && volume_is_stream(f->volume, first, file_has_only_appenders(f)) &&
	       !volume_is_commit_file(f->volume, path);
}
