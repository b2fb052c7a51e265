/*
 * Classifies paths by the patterns of spec.write, and keeps a warning if a path shows that one of them is a mistake.
 */
#include <string.h>

#include "cache-node/write/client/private.h"
#include "common/base/mem.h"
#include "common/dataset/write_patterns.h"
#include "common/namespace/paths.h"

bool volume_is_commit_file(struct volume *v, const char *path)
{
	const struct dataset_list list = write_patterns_commit_files(volume_spec(v), &(bool){false});
	struct client_patterns *p = &v->client->patterns;

	LOCK_GUARD(&p->lock);
	return glob_cache_match(&p->cache, list.items, list.count, path, strlen(path));
}

bool volume_is_stream(struct volume *v, const char *path, bool appends)
{
	const struct dataset *spec = volume_spec(v);
	struct client_patterns *p = &v->client->patterns;

	if (volume_is_commit_file(v, path))
		return false;
	LOCK_GUARD(&p->lock);
	return appends || path_database_log_suffix(path) ||
	       write_patterns_match_stream(spec, &p->cache, path);
}

void volume_check_patterns(struct volume *v, const char *path)
{
	const struct dataset *spec = volume_spec(v);
	struct client_patterns *p = &v->client->patterns;

	LOCK_GUARD(&p->lock);
	if (p->warning && p->warned_spec == spec)
		return;
	(void)mem_free(p->warning);
	p->warning = write_patterns_warning_for(spec, &p->cache, path);
	p->warned_spec = spec;
}

char *volume_pattern_warning(struct volume *v)
{
	const struct dataset *spec = volume_spec(v);
	struct client_patterns *p = &v->client->patterns;

	LOCK_GUARD(&p->lock);
	return p->warning && p->warned_spec == spec ? mem_strdup(p->warning) : NULL;
}
