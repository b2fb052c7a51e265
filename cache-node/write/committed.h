/*
 * committed - files as the masters have them, without the writes that are yet to be committed.
 *
 * Threads and blocking: as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_COMMITTED_H
#define CACHE_NODE_WRITE_COMMITTED_H

#include "cache-node/write/volume.h"

/* As volume_lookup() from the root. */
MUST_CHECK int volume_lookup_committed(struct volume *v, const char *path, NsReply **ret);

/* One version of a regular file. Several threads may read it at once. */
struct committed_file;

/* Opens the version that @n describes, or its base if it is being rewritten. The caller frees *ret. -ESTALE if it has changed. */
MUST_CHECK int committed_open(struct volume *v, const NsInode *n, struct committed_file **ret);

/* The record of that version, which lives as long as @f. */
const NsInode *committed_inode(const struct committed_file *f);

/* Reads at most VOLUME_IO_MAX bytes within the file. -ESTALE if the file has changed and they are gone. */
MUST_CHECK int committed_read(struct committed_file *f, uint64_t offset, uint8_t *buffer, uint32_t len,
			      struct err *err);

/* Gives the empty file @to this content. With @may_share, it shares staged data where it can: 1. With @may_copy, it otherwise
 * copies the bytes: 0. -EXDEV if it may do neither; -ESTALE as above. */
MUST_CHECK int committed_copy_to(struct committed_file *f, struct volume_file *to, bool may_share,
				 bool may_copy, struct cancel_token *cancel, struct err *err);

/* Keeps the content readable whatever happens to the file, in a file without a name. Arguments and errors are as above. */
MUST_CHECK int committed_clone(struct committed_file *f, bool may_copy, struct cancel_token *cancel,
			       struct err *err);

/* Whether it has a clone whose data the file no longer needs. */
bool committed_holds_space(struct committed_file *f);

/* Whether a writer on any node has waited for staging space that @v may hold since the call that has set *@mark, which
 * starts as -1. False if the masters do not answer soon. */
bool volume_room_was_wanted(struct volume *v, int64_t *mark);

/* The store no longer has the object of @f: has the namespace find out what it has. */
void committed_expire(struct committed_file *f);

/* Accepts NULL; returns NULL. */
struct committed_file *committed_free(struct committed_file *f);

#endif
