/*
 * keeper - the chunk store of one master (docs/design/chunk-store.md): takes chunks from builds, gives them to who asks,
 * fetches what versions name and it lacks, scrubs, collects garbage; and, where it leads, tells when a head may move or
 * the voters may change.
 *
 * It only decides: it knows no clock, socket or thread. Its owner tells it what happened and when, sends its messages and runs its
 * jobs; so the same objects work in the server and in the simulator. Messages may be lost, doubled and late.
 *
 * Threads: one owns a struct keeper. The functions of its owner do not call it.
 */
#ifndef METADATA_CHUNK_KEEPER_H
#define METADATA_CHUNK_KEEPER_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/list.h"
#include "common/master/chunk_wire.h"
#include "metadata/chunk/shelf.h"
#include "metadata/raft/raft.h"
#include "metadata/state/state.h"

#define KEEPER_TICK_NS    INT64_C(100000000)
#define KEEPER_GUESTS_MAX 64u /* whom it can answer at a time */

struct keeper;

/* Somebody to speak with: a member of the group, or a guest by a number of the owner's. */
struct keeper_party {
	uint64_t id;
	bool is_guest;
};

/* A job for the disk. */
struct keeper_job {
	struct shelf_job shelf;
	struct list queue; /* the owner's */
	/* Private from here. */
	struct list node;
	void *of;
	struct keeper_party party;
	uint64_t call;
};

struct keeper_group {
	struct raft_status raft;
	struct raft_members members;
};

struct keeper_ops {
	/* Sends a copy. 0; -ENOTCONN: there is no way there now; -EBUSY. */
	int (*send)(void *owner, struct keeper_party to, const struct chunk_message *m);
	/* Lets shelf_run() do @j after all earlier ones, then calls keeper_done(). @j stays the keeper's. */
	void (*run)(void *owner, struct keeper_job *j);
	/* The state and the group as they are now. */
	struct state *(*state)(void *owner);
	void (*group)(void *owner, struct keeper_group *ret);
	/* Something that a person should know. */
	void (*trouble)(void *owner, const struct err *err);
};

struct keeper_config {
	const struct keeper_ops *ops;
	void *owner;
	uint64_t id;          /* of this member */
	uint32_t piece_bytes; /* at most CHUNK_PIECE_MAX */
	uint64_t chunks_max;  /* beyond so many, puts and heads are refused */
	int64_t scrub_ns;     /* from one look at a chunk's bytes to the next */
	uint64_t seed;
};

/* Takes up what lies on @shelf, which is used during the call alone. 0 and hands *ret to the caller; -ENOMEM, an error of the
 * disk. */
MUST_CHECK int keeper_new(const struct keeper_config *c, const struct shelf *shelf, int64_t now_ns,
			  struct keeper **ret);

/* Frees @k (NULL is fine) with its jobs, of which none may be running; returns NULL. */
struct keeper *keeper_free(struct keeper *k);
DEFINE_CLEANUP(struct keeper *, keeper_free)

/* ---- what happened ---- */

/* A message came. @node: the name of the guest if it is a node, else NULL. 0; -EPROTO with words: it may not say that, and its
 * connection should end. */
MUST_CHECK int keeper_hear(struct keeper *k, struct keeper_party from, const char *node,
			   const struct chunk_message *m, int64_t now_ns, struct err *err);

/* A guest's connection has ended. */
void keeper_guest_left(struct keeper *k, uint64_t guest);

/* The job has run. */
void keeper_done(struct keeper *k, struct keeper_job *j, int64_t now_ns);

/* Every KEEPER_TICK_NS. 0; -ENOMEM: it cannot follow the state any more, and the process must end. */
MUST_CHECK int keeper_tick(struct keeper *k, int64_t now_ns);

/* The state holds all that was committed before keeper_new(), as a linearizable read has shown. Until then nothing is collected:
 * what an earlier process promised to builds is written nowhere. */
void keeper_caught_up(struct keeper *k);

/* While @on, nothing is collected: somebody reads the chunks of an older state. */
void keeper_keep_all(struct keeper *k, bool on);

/* ---- for a leader ---- */

/* An entry that names chunks, and waits for a majority to have them. In its asker's memory, which stays until keeper_forget(). */
struct keeper_head {
	uint64_t build;            /* which has begun */
	struct hash256 root, note; /* all zero: none */
	/* Private from here. */
	struct list node;
	uint64_t call;
	uint64_t secured[RAFT_MEMBERS_MAX], refused[RAFT_MEMBERS_MAX],
		away[RAFT_MEMBERS_MAX]; /* members; 0: free */
	int64_t asked_ns;
	struct err why; /* of the first that refused */
};

/* Asks all members to make durable what @h names. */
void keeper_secure(struct keeper *k, struct keeper_head *h, int64_t now_ns);

/* One that waits no longer, NULL: there is none. *ret_status 0: it must be proposed now, or never. Else with words: -ENODATA (no
 * majority can get a chunk), -EINVAL (the root is none), -ENOSPC or another error of disks; -EPERM (this member does not lead). */
struct keeper_head *keeper_decided(struct keeper *k, int64_t now_ns, int *ret_status, struct err *err);

/* Its entry is in the log, or never will be. */
void keeper_forget(struct keeper_head *h);

/* Whether a majority will still have every chunk after @c. 0: it must be proposed now, or asked for anew; -EINPROGRESS: ask again
 * within a tick; -EAGAIN with words: a member lacks something, ask again later. */
MUST_CHECK int keeper_admits(struct keeper *k, const struct raft_change *c, int64_t now_ns, struct err *err);

/* Whether COMMAND_COLLECT should be proposed now. */
bool keeper_wants_collection(struct keeper *k, int64_t now_ns);

/* ---- how it stands ---- */

struct keeper_counts {
	uint64_t held, bytes;
	uint64_t lacking; /* 0: it has all that the versions of its state name */
	uint64_t fetched, rotten, collected;
};

/* As of the state that is applied now. */
struct keeper_counts keeper_counts(struct keeper *k);

#endif
