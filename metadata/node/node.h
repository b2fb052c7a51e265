/*
 * node - one member of a Raft group at work: core, log, snapshots, connections and state machine, put together as
 * docs/design/raft.md asks ("The driver's contract").
 *
 * All of it runs on one loop; the disk has threads beside it. A request is a struct of whoever asks, who may lie anywhere and
 * gets exactly one done(), unless node_forget() takes it back.
 *
 * The folder of a member holds log/, snapshots/ and the file `member`, which says whose disk it is
 * (docs/formats/member.md): an empty disk cannot start as a member that had one.
 *
 * Threads: the loop's. Callbacks come on it; they may propose, read and forget, and nothing else with the node.
 */
#ifndef METADATA_NODE_NODE_H
#define METADATA_NODE_NODE_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/frame/link.h"
#include "common/frame/resolve.h"
#include "metadata/node/machine.h"
#include "metadata/raft/raft.h"

struct node;
struct transport;

struct node_config {
	struct loop *loop; /* as all of these but .listen, the owner's, for the node's life */
	struct tls *tls;
	struct resolver *resolver;
	const struct machine *machine;
	const struct link_limits *links;
	int dir_fd;             /* duplicated */
	const char *address;    /* where others find this member, "HOST:PORT"; NULL: they are told */
	const char *listen;     /* "ADDRESS:PORT", numeric; port 0: any */
	struct transport *host; /* these two as in struct transport_config */
	uint16_t group;
	struct raft_config raft;   /* .id and .seed are filled in */
	uint64_t segment_bytes;    /* of the log; see struct wal_config */
	uint64_t snapshot_entries; /* a snapshot after so many; at most an eighth of raft.log_entries_max */
	uint64_t snapshot_bytes;   /* ... or so many bytes of them; at most an eighth of raft.log_bytes_max */
	uint32_t
		snapshot_segments; /* ... or when it starts with more segments, as each start makes one; 0: not */
	uint64_t bytes_a_second;            /* of a snapshot to another member */
	int64_t retry_min_ns, retry_max_ns; /* between two tries to reach a member */
	uint64_t seed;
	/* The disk or the state machine failed: nothing is done any more, and the process must end. With words. */
	void (*failed)(void *owner, int why, const struct err *err);
	void *owner;
};

/* Makes the empty folder @dir_fd that of member @id of the group @cluster (any number, drawn when the group is born).
 * @first: the members with which it is born, the same for each of them; NULL: it joins a group that is there. 0; with
 * words: -EEXIST (it is a member's already), or an error of the disk. */
MUST_CHECK int node_format(int dir_fd, const struct machine *m, uint64_t id, uint64_t cluster,
			   const struct raft_members *first, struct err *err);

/* The same for a group that is born with a state: one that has applied all up to .index, borrowed until return. */
struct node_birth {
	const struct raft_members *members;
	void *state; /* NULL: an empty one */
	uint64_t index;
};
MUST_CHECK int node_format_from(int dir_fd, const struct machine *m, uint64_t id, uint64_t cluster,
				const struct node_birth *birth, struct err *err);

/* The newest state that the folder of a member which does not run can give, for a group that has no majority any more: with all
 * entries of its log, for any of them may have been acknowledged. 0 and hands *ret_state to the caller; or as node_new(). */
MUST_CHECK int node_salvage(int dir_fd, const struct machine *m, uint64_t *ret_cluster, void **ret_state,
			    struct err *err);

/* Reads the folder and takes part. 0 and hands *ret to the caller; with words: -ENOENT (the disk is nobody's),
 * -ERR_CORRUPT (its log is gone or damaged: it must come back under a new id), -EBUSY (another process has it), -EINVAL
 * (the certificate, the address, links too narrow for an append or a piece of a snapshot), or an error of the disk. */
MUST_CHECK int node_new(const struct node_config *c, struct node **ret, struct err *err);

/* Stops where it is, as a crash would; frees @n (NULL is fine), returns NULL. Requests are forgotten. */
struct node *node_free(struct node *n);
DEFINE_CLEANUP(struct node *, node_free)

/* Where member @id is to be found; NULL: nowhere. Members also learn this from each other, and write it down. 0;
 * -EINVAL, -E2BIG as transport_set_peer(). */
MUST_CHECK int node_set_address(struct node *n, uint64_t id, const char *address);

/* Where it is found, NULL: nobody told. Borrowed until the loop's next turn. */
const char *node_address(const struct node *n, uint64_t id);

/* Whether there is a connection to it; a member reaches itself. */
bool node_reaches(const struct node *n, uint64_t id);

/* Its connections, which the chunk store shares. Borrowed. */
struct transport *node_transport(const struct node *n);

/* ---- requests ---- */

struct node_request {
	/* Private: its place in a queue, and what it waits for. */
	struct list node;
	uint64_t index, term;
	/* The asker's. */
	const void *entry; /* a proposal's; borrowed until done() */
	uint32_t len;
	/* 0; or -EAGAIN (this member does not lead, or no longer: it was not applied, ask the leader), -EBUSY (a limit
	 * is reached), -ENOSPC (most disks are full), -EINVAL (too long), -ECANCELED (nobody knows any more whether it was
	 * applied). @a: what the state machine answers. */
	void (*done)(struct node_request *r, int status, const struct machine_answer *a);
};

/* Proposes r->entry. */
void node_propose(struct node *n, struct node_request *r);

/* Tells when node_state() is new enough to answer a read that began now: linearizable, also on followers. On one that lags
 * it waits until the entries, or a snapshot in their place, have come; after two election timeouts it is -EAGAIN. */
void node_read(struct node *n, struct node_request *r);

/* Takes back a request that was not answered; it may be applied all the same. */
void node_forget(struct node *n, struct node_request *r);

/* ---- the group ---- */

/* Adds, promotes, demotes or removes a member; the context of @c is its address. 0: it is on its way; or as RAFT_CHANGE
 * says. */
MUST_CHECK int node_change(struct node *n, const struct raft_change *c);

/* Makes @peer the leader, if it can. 0, or as RAFT_TRANSFER says. */
MUST_CHECK int node_transfer(struct node *n, uint64_t peer);

/* The last entry that a member has acknowledged, as the leader knows. 0; or as raft_progress() says. */
MUST_CHECK int node_progress(const struct node *n, uint64_t id, uint64_t *ret_index);

/* The newest format of entries (machine.format) that the programs of all members know; 0 while one of them has not said. */
uint32_t node_common_format(const struct node *n);
/* Whether a majority of the voters are connected and know the entries of @format. */
bool node_majority_knows_format(const struct node *n, uint32_t format);
/* The lowest protocol number among the connected members (common/dataset/features.h); 0 if one has none. */
uint32_t node_oldest_protocol(const struct node *n);

/* Takes a snapshot now, unless one is being taken, or the newest is of this very state. */
void node_snapshot(struct node *n);

/* The state as it is, to be read at once. */
void *node_state(const struct node *n);

struct node_status {
	struct raft_status raft;
	struct raft_members members;
	uint64_t applied;
	/* the last entry that was written to its log, before a hole if that has one */
	uint64_t logged, logged_term;
	uint64_t cluster;
	bool disk_full;
	bool beyond_repair;    /* the logs of all members have lost entries: it fails by -ERR_CORRUPT */
	uint64_t sync_ns;      /* that its disk takes at best, lately; 0: not known yet */
	uint64_t differs_from; /* a member whose state was another after the same entry; 0: none */
};
/* How it stands. */
struct node_status node_status(const struct node *n);

#endif
