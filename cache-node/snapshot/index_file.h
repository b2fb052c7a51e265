/*
 * index_file - entries of an index in a temporary file, so that a job's memory does not grow with their names.
 *
 * Calls return 0 or -errno with a message. Several threads may append and read at once.
 */
#ifndef CACHE_NODE_SNAPSHOT_INDEX_FILE_H
#define CACHE_NODE_SNAPSHOT_INDEX_FILE_H

#include <stdatomic.h>

#include "cache-node/snapshot/index.h"

struct index_file {
	int fd;
	_Atomic uint64_t size;
};

/* Creates an empty one in the directory @dir_fd. The caller frees *ret. */
MUST_CHECK int index_file_new(int dir_fd, struct index_file **ret, struct err *err);

/* Accepts NULL; returns NULL. */
struct index_file *index_file_free(struct index_file *f);
DEFINE_CLEANUP(struct index_file *, index_file_free)

/* Appends @e. @ret_position may be NULL. */
MUST_CHECK int index_file_add(struct index_file *f, const struct snapshot_entry *e, uint64_t *ret_position,
			      struct err *err);

/* Appends bytes of lines. */
MUST_CHECK int index_file_write(struct index_file *f, const void *bytes, size_t len, struct err *err);

/* Reads the entry at @position. *ret is as for snapshot_entry_parse(). */
MUST_CHECK int index_file_get(const struct index_file *f, uint64_t position, struct snapshot_entry *ret,
			      struct err *err);

/* Visits the entries in order. A result other than 0 ends the call, which returns it. */
typedef int index_visit_fn(void *ctx, const struct snapshot_entry *e, uint64_t position);
MUST_CHECK int index_file_each(const struct index_file *f, index_visit_fn *visit, void *ctx, struct err *err);

#endif
