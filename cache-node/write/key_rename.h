/*
 * key_rename - a rename by an S3 client (docs/design/engines.md). Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_KEY_RENAME_H
#define CACHE_NODE_WRITE_KEY_RENAME_H

#include "cache-node/write/volume.h"

/* All pointers are borrowed. */
struct key_rename {
	const char *from, *to; /* paths; missing parents of the second are made */
	NsInode *source;       /* as Request.expected_source */
	NsInode *target;       /* the id and version that it replaces; NULL: any */
	bool if_absent;
	bool keeps_parent;
	bool store_decides; /* it succeeds only once the store has accepted the target */
	uint64_t token, fingerprint;
};

/* Errors are those of rename(2). -ECANCELED: the source or the target is not the expected one. -EBADR: one is the directory of a
 * claim. -EBADE: the token was used for another rename. After -EIO it may have taken effect. */
MUST_CHECK int volume_rename_key(struct volume *v, const struct key_rename *c);

#endif
