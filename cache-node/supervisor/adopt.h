/*
 * adopt - what a supervisor finds when it starts: the memory of the node and its mounts, held by the mounter and the keeper
 * since a former supervisor, or one that serves them still and is to be succeeded
 * (docs/design/recovery.md).
 */
#ifndef CACHE_NODE_SUPERVISOR_ADOPT_H
#define CACHE_NODE_SUPERVISOR_ADOPT_H

#include <stddef.h>

#include "csi-driver/mounter_client.h"
#include "cache-node/supervisor/node_memory.h"
#include "cache-node/supervisor/supervisor.h"
#include "common/base/attr.h"
#include "common/base/err.h"

/* What must outlive the worker. Begins with memory_fd -1 and zeros. */
struct kept {
	int memory_fd;
	struct node_memory *memory; /* the same, mapped */
	struct kept_session sessions[SUPERVISOR_SESSIONS_MAX];
	size_t session_count;
};

/* Who may hold it. The mounter knows which mounts there are. */
struct holders {
	struct mounter_client *mounter;
	struct mounter_client *keeper; /* NULL: there is none, or it hangs */
	bool mounter_lacks;            /* out: the keeper had something that the mounter had not */
};

/* Takes descriptors of all that is held and not in @k yet; makes the memory where there is none, and ends what nobody can have
 * read from. 0, -errno with words. */
MUST_CHECK int adopt_all(struct kept *k, struct holders *from, struct err *err);

/* The same while a former supervisor serves: makes and ends nothing. @drained: what cannot be read is no error.
 * -ERR_UNSUPPORTED when a memory is laid out as another version of the program does it; -EAGAIN when the mounter lacks
 * something that the former one holds. */
MUST_CHECK int adopt_beside(struct kept *k, struct holders *from, bool drained, struct err *err);

/* Ids of all sessions that one of them has; for mem_free(). */
struct id_list {
	uint8_t (*ids)[MOUNTER_SESSION_BYTES];
	size_t count;
};
MUST_CHECK int adopt_list(struct mounter_client *c, struct id_list *ret, struct err *err);

/* Gives @k a new node memory, which no other process holds. */
MUST_CHECK int adopt_make_memory(struct kept *k, struct err *err);
bool adopt_is_listed(const struct id_list *list, const uint8_t *id);

/* Closes all. */
void adopt_done(struct kept *k);

#endif
