/*
 * snapshots - the snapshots of a member, as files of one folder, and the thread that writes, checks and loads them
 * while the loop goes on. The two newest are kept (docs/formats/snapshot.md).
 *
 * Threads: all calls on the loop's thread; the callbacks come on it, never from inside a call.
 */
#ifndef METADATA_NODE_SNAPSHOTS_H
#define METADATA_NODE_SNAPSHOTS_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/frame/loop.h"
#include "metadata/node/machine.h"
#include "metadata/node/stream.h"
#include "metadata/raft/raft.h"

struct snapshots;

struct snapshots_ops {
	/* snapshots_save() ended: 0, it is durable under its name; or a negative code with words, and nothing is left of it. */
	void (*saved)(void *owner, int status, const struct raft_snapshot *s, const struct err *err);
	/* snapshots_take() ended: 0, it is durable and @state is the owner's; or a negative code with words, and what
	 * came is gone. */
	void (*taken)(void *owner, int status, void *state, const struct err *err);
};

/* Takes the folder @dir_fd (duplicated). 0 and hands *ret to the caller; with words: -ENOMEM, -EAGAIN, or an error of
 * the disk. */
MUST_CHECK int snapshots_open(int dir_fd, struct loop *l, const struct machine *m,
			      const struct snapshots_ops *ops, void *owner, struct snapshots **ret,
			      struct err *err);

/* Waits for what is under way, frees @s (NULL is fine), returns NULL. */
struct snapshots *snapshots_free(struct snapshots *s);
DEFINE_CLEANUP(struct snapshots *, snapshots_free)

/* Lets loading put a state into a new store in the directory. Call it before any other function. */
void snapshots_allow_stores(struct snapshots *s);

/* At start: loads the newest that is whole. 0 and hands the state to the caller; -ENOENT: there never was one; with
 * words: -ERR_CORRUPT (none is whole), -ERR_UNSUPPORTED, -ENOMEM, or an error of the disk. */
MUST_CHECK int snapshots_load(struct snapshots *s, struct raft_snapshot *ret, void **ret_state,
			      struct err *err);

/* At birth: writes the first one, of @state (borrowed; NULL: an empty one), and waits for it. 0 or -errno with words. */
MUST_CHECK int snapshots_begin(struct snapshots *s, const struct raft_snapshot *first, void *state,
			       struct err *err);

/* Begins to write @view, which it takes in any case, as @what. 0; -EBUSY: one is being written. */
MUST_CHECK int snapshots_save(struct snapshots *s, const struct raft_snapshot *what, void *view);

/* Opens the newest one for another member; ret->fd is the caller's. 0 or -errno. */
MUST_CHECK int snapshots_newest(struct snapshots *s, struct stream_file *ret, struct raft_snapshot *ret_what);

/* Opens the file for what @o offers, *ret_have bytes of which are there already; *ret_fd is the caller's. What came of
 * other offers goes. 0; -EBUSY: one that came is being checked; or -errno. */
MUST_CHECK int snapshots_receive(struct snapshots *s, const struct wire_offer *o, int *ret_fd,
				 uint64_t *ret_have);

/* All bytes of that offer came: begins to check and load them. */
void snapshots_take(struct snapshots *s);

#endif
