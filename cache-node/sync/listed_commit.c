#include "cache-node/sync/listed_commit.h"

#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"
#include "common/source/web/response.h"

/* The path at which the tree shows @key of a source, or with "" its mountPath. False if there is none. */
static bool path_of(const struct dataset_source *s, const char *key, char ret[MANIFEST_PATH_MAX + 1],
		    size_t *ret_len)
{
	const char *mount = s->mount_path + 1;
	CLEANUP(free_str) char *whole = mem_printf("%s%s%s", mount, *mount && *key ? "/" : "", key);

	*ret_len = 0;
	*ret = '\0';
	return whole && (!*whole || name_of_key(whole, strlen(whole), false, ret, ret_len) == 0);
}

static bool find(struct manifest *m, const struct dataset *spec, size_t index, const char *key,
		 struct manifest_found *ret)
{
	char path[MANIFEST_PATH_MAX + 1];
	size_t len;

	return path_of(&spec->sources[index], key, path, &len) && manifest_lookup(m, path, len, ret) == 0 &&
	       ret->e.source == index;
}

int listed_commit_add(struct manifest_builder *b, const struct dataset *spec, size_t index,
		      const struct hf_commit *commit, struct err *err)
{
	char path[MANIFEST_PATH_MAX + 1];
	struct manifest_entry e = {.type = MANIFEST_DIR,
				   .source = (uint16_t)index,
				   .validator = s3_version_validator(commit->id, strlen(commit->id)),
				   .path = path};

	if (e.validator.kind == VALIDATOR_NONE || !path_of(&spec->sources[index], "", path, &e.path_len))
		return 0;
	return manifest_builder_add(b, &e, err);
}

struct hf_commit listed_commit_get(struct manifest *m, const struct dataset *spec, size_t index)
{
	struct hf_commit commit = {""};
	struct manifest_found dir;
	size_t len = 0;
	const char *id = find(m, spec, index, "", &dir) && dir.e.type == MANIFEST_DIR
				 ? s3_version_of(&dir.e.validator, &len)
				 : NULL;

	if (id && len < sizeof commit.id)
		memcpy(commit.id, id, len);
	return commit;
}

bool listed_commit_has_file(struct manifest *m, const struct dataset *spec, size_t index, const char *key,
			    const struct validator *content)
{
	struct manifest_found file;

	return find(m, spec, index, key, &file) && validator_equal(&file.e.validator, content);
}

uint64_t listed_commit_hash(struct source *source)
{
	const struct hf_commit commit = hf_listed_commit(source);

	return get_le64(hash256_of(commit.id, strlen(commit.id)).bytes) | 1;
}

void listed_commits_note(const struct sync_request *q, const struct hash256 *root)
{
	*q->commits = (struct sync_commits){.root = *root, .config = dataset_config_hash(q->dataset)};
	for (size_t i = 0; i < q->dataset->source_count; i++)
		if (q->dataset->sources[i].kind == SOURCE_HF && !dataset_hub_patterns(q->dataset))
			q->commits->hashes[i] = listed_commit_hash(q->sources[i]);
}
