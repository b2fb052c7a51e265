/*
 * history - the versions of a dataset's files in a versioned bucket. Calls block, and return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_JOB_HISTORY_H
#define CACHE_NODE_JOB_HISTORY_H

#include "cache-node/datasets/datasets.h"
#include "cache-node/snapshot/versions_at.h"

#define FILE_VERSIONS_MAX 1000u

/* A path of a dataset in the store that has it. */
struct history {
	struct source_writer writer;
	const struct dataset_source *source;
	struct source_past bucket;
	const char *mount_path;          /* of the source, without slashes at its ends */
	char key[MANIFEST_PATH_MAX + 2]; /* "" for the source's root */
};

/* -ERR_UNSUPPORTED if that store keeps no versions. @cancel may be NULL. */
MUST_CHECK int history_open(struct node_dataset *d, const char *path, struct cancel_token *cancel,
			    struct history *ret, struct err *err);

/* As source_each_version(), for exactly @key. @visit returns 0 or -errno. */
MUST_CHECK int history_each_of_key(const struct history *h, const char *key,
				   int (*visit)(void *ctx, const struct source_version *version), void *ctx,
				   struct err *err);

/* Calls @visit with the key that the marker of h->key would have, and that of each directory above it. These lie outside h->key. */
MUST_CHECK int history_each_marker_key(const struct history *h, int (*visit)(void *ctx, const char *key),
				       void *ctx);

/* Moves *at_ns back to the latest time at which none of those markers existed. */
MUST_CHECK int history_unmarked_time(const struct history *h, int64_t *at_ns, struct err *err);

/* Writes the path of the first @len bytes of @key. False if no mount shows it. */
bool history_path_of(const struct history *h, const char *key, size_t len,
		     char ret[2 * (MANIFEST_PATH_MAX + 1)]);

/* Lists the newest FILE_VERSIONS_MAX versions of the file at @path, and as many bursts of changes below it. The caller frees *ret
 * with message_free(). Without @force, it fails if the bucket may keep no versions. */
MUST_CHECK int history_of_file(struct node_dataset *d, const char *path, bool force,
			       Larder__V1__FileVersionsReply **ret, struct err *err);

#endif
