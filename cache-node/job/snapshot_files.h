/*
 * snapshot_files - puts the files of one attempt into its destination. The functions are those of struct securing_config.
 */
#ifndef CACHE_NODE_JOB_SNAPSHOT_FILES_H
#define CACHE_NODE_JOB_SNAPSHOT_FILES_H

#include "cache-node/job/securing.h"
#include "cache-node/job/snapshot_store.h"

#define SNAPSHOT_EARLIER_MAX 2u

struct snapshot_files {
	struct snapshot_store *store;
	struct node_dataset *dataset; /* that has the files */
	const struct snapshot_header *header;
	char directory[SNAPSHOT_DIRECTORY_BYTES];
	/* "DIRECTORY/ATTEMPT" of earlier attempts, which may have some of the same files. */
	char earlier[SNAPSHOT_EARLIER_MAX][SNAPSHOT_DIRECTORY_BYTES + SNAPSHOT_ATTEMPT_BYTES];
	size_t earlier_count;
	uint64_t planned_bytes;     /* that will be copied */
	atomic_bool refuses_copies; /* the store has refused to copy from the dataset's source */
};

/* The functions of a securing_config. */
void snapshot_files_plan(void *files, const struct tree_attr *a);
MUST_CHECK int snapshot_files_save(void *files, struct tree_content **content, struct snapshot_entry *e,
				   char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err);
MUST_CHECK int snapshot_files_discard(void *files, const char *path, struct err *err);

#endif
