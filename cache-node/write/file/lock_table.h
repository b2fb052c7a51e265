/*
 * lock_table - the locks of one file while this node arbitrates them (docs/design/leases.md#delegated-locks).
 *
 * Each change is written to a file, so that the next worker can return the locks. That needs no sync, since a reboot ends their
 * holders too. The owner serializes all calls.
 */
#ifndef CACHE_NODE_WRITE_FILE_LOCK_TABLE_H
#define CACHE_NODE_WRITE_FILE_LOCK_TABLE_H

#include "common/namespace/messages.h"

#define LOCK_TABLE_MAX 48u /* locks; they fit into one page, whose write kill -9 cannot tear */

struct lock_table {
	int fd;
	int64_t until_ns; /* for the owner: the end of the delegation */
	size_t count;
	NsLock locks[LOCK_TABLE_MAX];
};

/* Creates the file of the @delegation of @inode in @dir_fd, with @count @locks. The caller frees *ret. 0 or -errno. */
MUST_CHECK int lock_table_new(int dir_fd, uint64_t inode, uint64_t delegation, NsLock *const *locks,
			      size_t count, struct lock_table **ret);

/* Leaves the file. Accepts NULL; returns NULL. */
struct lock_table *lock_table_free(struct lock_table *t);

/* The lowest lock that conflicts with @wanted, or NULL. */
const NsLock *lock_table_conflict(const struct lock_table *t, const NsLock *wanted);

/* Takes or releases @wanted, which conflicts with none. After an error, such as -ENOLCK if it is full, nothing has changed. */
MUST_CHECK int lock_table_set(struct lock_table *t, NsLock wanted);

/* Releases all locks of @handle, with the same errors. */
MUST_CHECK int lock_table_close(struct lock_table *t, uint64_t handle);

/* Reads a file that this or a former worker has written. The caller frees *ret with message_free(). It is NULL if the table was
 * never used, or has not survived a power cut. 0 or -errno. */
MUST_CHECK int lock_table_read(int dir_fd, uint64_t inode, uint64_t delegation, NsLocks **ret);

/* Deletes the file, once the masters have its locks. */
void lock_table_delete(int dir_fd, uint64_t inode, uint64_t delegation);

/* Whether @name is that of such a file. */
bool lock_table_parse_name(const char *name, uint64_t *ret_inode, uint64_t *ret_delegation);

#endif
