/*
 * openers - which readers may have opened which files since their last report (docs/design/write-scale.md).
 *
 * A node enters a file in its table before it checks the inode, by a request or under a read lease. A report that begins after the
 * last such check therefore covers the file. The leader keeps the time of that check for each reader and each hash of a file, so it
 * can only err towards naming a reader. Nothing here is logged. Pure; not thread-safe.
 */
#ifndef COMMON_NAMESPACE_OPENERS_H
#define COMMON_NAMESPACE_OPENERS_H

#include "common/namespace/txn.h"

struct openers;

/* Takes in a request that has been executed. From the first call on, it has to see every one. It creates *@o, which the caller
 * owns, and frees it if memory is exhausted. At first, any reader may have any file open. */
void openers_observe(struct openers **o, struct txn *t);

/* Accepts NULL; returns NULL. */
struct openers *openers_free(struct openers *o);

/* The leader cannot tell files with the same slot apart. */
size_t openers_slot_of(uint64_t file);

/* Until now, the node whose name has the hash @node could open that file, or any. Both accept a NULL @o. */
void openers_note_file(struct openers *o, uint64_t node, uint64_t file);
void openers_note_any_file(struct openers *o, uint64_t node);

/* Sets Reply.openers for the @files that the request has unlinked or delegated, unless there are too many. */
void openers_add_to_reply(const struct openers *o, struct txn *t, const uint64_t *files, size_t count);

#endif
