/*
 * snapshot_files - puts the files of one attempt into its destination. The functions are those of struct securing_config.
 */
#ifndef CACHE_NODE_JOB_SNAPSHOT_FILES_H
#define CACHE_NODE_JOB_SNAPSHOT_FILES_H

#include "cache-node/job/history.h"
#include "cache-node/job/securing.h"
#include "cache-node/job/snapshot_store.h"
#include "cache-node/snapshot/path_map.h"
#include "common/source/store_profile.h"

#define SNAPSHOT_EARLIER_MAX 2u

struct snapshot_files {
	struct snapshot_store *store;
	struct node_dataset *dataset; /* that has the files */
	const struct snapshot_header *header;
	char directory[SNAPSHOT_DIRECTORY_BYTES];
	/* Earlier attempts, which may have some of the same files. */
	struct earlier_attempt {
		char directory[SNAPSHOT_DIRECTORY_BYTES], id[SNAPSHOT_ATTEMPT_BYTES];
		bool has_index;
	} earlier[SNAPSHOT_EARLIER_MAX];
	size_t earlier_count;
	struct path_map unversioned; /* the keys of objects that have no version to refer to */
	uint64_t planned_bytes;      /* that will be copied */
	atomic_bool refuses_copies;  /* the store has refused to copy from the dataset's source */
	atomic_bool refuses_aes256;
	_Atomic uint32_t refused_key; /* the checksum of the last encryption key that the store has refused */
	pthread_mutex_t lock;         /* guards the rest */
	enum store_fact has_default_key;
	bool has_read_index;       /* of the earlier attempt that has one */
	struct index_file *index;  /* NULL if that has failed */
	struct path_map positions; /* in it, of the files that are worth reusing */
};

/* Frees what the functions below have allocated. */
void snapshot_files_done(struct snapshot_files *f);

/* Before the plan of a snapshot by versions of the directory @h: finds the objects that are older than the bucket's versioning. */
MUST_CHECK int snapshot_files_find_unversioned(struct snapshot_files *f, const struct history *h,
					       struct err *err);

/* The functions of a securing_config. */
void snapshot_files_plan(void *files, const struct tree_attr *a);
MUST_CHECK int snapshot_files_save(void *files, struct tree_content **content, struct snapshot_entry *e,
				   char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err);
MUST_CHECK int snapshot_files_discard(void *files, const char *path, struct err *err);

#endif
