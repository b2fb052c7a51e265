/*
 * destination - the objects of snapshots in a store (docs/formats/snapshot-index.md).
 *
 * Calls block, may come from any thread, and return 0 or -errno with a message. A @directory is that of one snapshot, relative to
 * the source, and ends in a slash.
 */
#ifndef CACHE_NODE_SNAPSHOT_DESTINATION_H
#define CACHE_NODE_SNAPSHOT_DESTINATION_H

#include "cache-node/snapshot/index_file.h"
#include "common/base/cancel.h"

#define SNAPSHOT_INDEX_NAME   "index.jsonl"
#define SNAPSHOTS_MAX         5000u /* in one directory of a destination; more are still listed */
#define SNAPSHOT_ATTEMPTS_MAX 64u   /* of one snapshot that are looked at */
#define SNAPSHOT_READERS_MAX  64u   /* the same of its restores; the newest are kept */
#define SNAPSHOT_KEY_BYTES    (SOURCE_KEY_MAX + 1400)

struct destination {
	struct source_writer writer;
	struct cancel_token *cancel;
};

struct stored_record {
	uint64_t size; /* 0: there is none */
	struct validator validator;
};

/* What a snapshot's directory has. */
struct snapshot_directory {
	struct stored_record index;
	struct stored_attempt {
		char id[SNAPSHOT_ATTEMPT_BYTES];
		struct stored_record record;
	} attempts[SNAPSHOT_ATTEMPTS_MAX];
	size_t attempt_count;
	struct stored_reader {
		char id[SNAPSHOT_ATTEMPT_BYTES];
		int64_t written_ns;
	} readers[SNAPSHOT_READERS_MAX]; /* the records of restores */
	size_t reader_count;
};

/* Appends the names of the directories below @parent that may be snapshots to @ret, which the caller frees also after an error. */
MUST_CHECK int destination_list(const struct destination *d, const char *parent, struct dataset_list *ret,
				struct err *err);

/* A missing directory is empty. */
MUST_CHECK int destination_look(const struct destination *d, const char *directory,
				struct snapshot_directory *ret, struct err *err);

/* Reads the first line of the index, or the record of @attempt if that is not NULL. -ERR_CORRUPT is about the object's content,
 * and never about a response. */
MUST_CHECK int destination_read_header(const struct destination *d, const char *directory,
				       const char *attempt, const struct stored_record *record,
				       struct snapshot_header *ret, struct err *err);

/* Whether the tag of the index, or of the record of @attempt if that is not NULL, names an attempt. It needs no GET. */
bool destination_read_attempt_id(const struct destination *d, const char *directory, const char *attempt,
				 char ret[SNAPSHOT_ATTEMPT_BYTES]);

/* Whether the record of @attempt is encrypted with a key that its owner manages. */
MUST_CHECK int destination_record_has_key(const struct destination *d, const char *directory,
					  const char *attempt, bool *ret, struct err *err);

/* Downloads an index into a file in @temp_dir_fd, and checks all of it. The caller frees *ret. -ENOENT if there is none. */
MUST_CHECK int destination_fetch_index(const struct destination *d, const char *directory, int temp_dir_fd,
				       struct snapshot_header *ret_header, struct index_file **ret,
				       struct err *err);

/* Writes the record of the attempt that @h names. */
MUST_CHECK int destination_put_attempt(const struct destination *d, const char *directory,
				       const struct snapshot_header *h, struct stored_record *ret,
				       struct err *err);

/* Writes the index unless there is one: -ERR_CONFLICT. */
MUST_CHECK int destination_put_index(const struct destination *d, const char *directory,
				     const struct snapshot_header *h, const struct index_file *entries,
				     struct stored_record *ret, struct err *err);

/* Deletes the index, if it still is @record, or the record of @attempt if that is not NULL. */
MUST_CHECK int destination_delete_record(const struct destination *d, const char *directory,
					 const char *attempt, const struct stored_record *record,
					 struct err *err);

/* These write and delete the record of the restore @id, which has the form of an attempt's id. */
MUST_CHECK int destination_put_reader(const struct destination *d, const char *directory, const char *id,
				      struct err *err);
MUST_CHECK int destination_delete_reader(const struct destination *d, const char *directory, const char *id,
					 struct err *err);

#endif
