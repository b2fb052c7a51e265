/*
 * listed_commit - the commit that a Hugging Face source was listed at, kept as the validator of the directory at its mountPath.
 */
#ifndef CACHE_NODE_SYNC_LISTED_COMMIT_H
#define CACHE_NODE_SYNC_LISTED_COMMIT_H

#include "cache-node/sync/sync.h"
#include "common/dataset/dataset.h"
#include "common/manifest/manifest.h"
#include "common/source/hf/hf.h"

/* Records @commit for source @index of @spec, unless it is empty or too long for a validator. As manifest_builder_add(). */
MUST_CHECK int listed_commit_add(struct manifest_builder *b, const struct dataset *spec, size_t index,
				 const struct hf_commit *commit, struct err *err);

/* The commit that @m records for that source; empty if there is none, as in the manifests of earlier releases. */
struct hf_commit listed_commit_get(struct manifest *m, const struct dataset *spec, size_t index);

/* Whether @m has the file @key of that source with the validator @content. */
bool listed_commit_has_file(struct manifest *m, const struct dataset *spec, size_t index, const char *key,
			    const struct validator *content);

/* A hash of the commit that @source has listed last; not 0. */
uint64_t listed_commit_hash(struct source *source);

/* Sets q->commits after a full listing whose result is @root. */
void listed_commits_note(const struct sync_request *q, const struct hash256 *root);

#endif
