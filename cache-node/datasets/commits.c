/*
 * Tells a Hugging Face source at which commits the retained versions listed a file.
 */
#include "cache-node/datasets/internal.h"
#include "cache-node/sync/listed_commit.h"
#include "common/base/mem.h"

static size_t find_commits(void *ctx, const char *key, const struct validator *content, struct hf_commit *ret,
			   size_t max)
{
	const struct source_place *at = ctx;
	const struct source_set *set = at->set;
	struct node_dataset *d = at->dataset;
	struct catalog_head *versions = NULL;
	size_t version_count = 0, count = 0;

	(void)!catalog_versions(d->all->config.catalog, d->name, &versions, &version_count);
	for (size_t i = 0; i < version_count && count < max; i++) {
		CLEANUP(manifest_free) struct manifest *m = NULL;
		if (versions[i].config != set->config || versions_open_held(d, &versions[i].root, &m) != 0 ||
		    !listed_commit_has_file(m, set->spec, at->index, key, content))
			continue;
		ret[count] = listed_commit_get(m, set->spec, at->index);
		count += ret[count].id[0] != '\0';
	}
	(void)mem_free(versions);
	return count;
}

void commits_pin_reads(struct node_dataset *d, struct source_set *set, size_t i)
{
	if (set->spec->sources[i].kind != SOURCE_HF)
		return;
	set->places[i] = (struct source_place){d, set, i};
	hf_set_commit_finder(set->read[i], find_commits, &set->places[i]);
}
