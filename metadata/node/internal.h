/*
 * What the files of the driver share:
 *   node.c     starting from a disk, ending, status
 *   driver.c   one step of the core, and what it says must be done; the log
 *   outbox.c   messages to the others, and appends that can wait
 *   request.c  proposals and reads
 *   handing.c  snapshots: when to take one, to and from other members
 *   checkpoints.c  in their place, for a machine with a store
 *   condition.c  disks that are full or slow, formats that programs know
 */
#ifndef METADATA_NODE_INTERNAL_H
#define METADATA_NODE_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/base/list.h"
#include "common/frame/loop.h"
#include "metadata/node/node.h"
#include "metadata/node/slew.h"
#include "metadata/node/snapshots.h"
#include "metadata/node/stream.h"
#include "metadata/node/transport.h"
#include "metadata/wal/syncer.h"

/* Reads that were asked for in one turn, and are answered together. */
struct read_group {
	struct list node;
	struct list requests;
	uint64_t number; /* for the core */
	uint64_t index;  /* 0: not told yet */
	int64_t since_ns;
};

/* A snapshot on its way to a member. */
struct handing {
	struct stream_out *stream; /* NULL: this place is free */
	int fd;
};

#define MARK_EVERY 1024u /* entries, after which all members note the hash of their state */
#define MARKS      64u   /* that they keep */

/* An append that waits. Its entries are looked up when it goes. */
struct held {
	struct raft_message m;
	uint64_t bytes; /* of its entries */
};

struct outbox {
	struct held held[RAFT_MEMBERS_MAX]; /* one for a member at most */
	uint32_t held_count;
	struct loop_timer timer; /* then all of them go */
	uint64_t commit;         /* the last one, when it was made, and who had no part in it */
	int64_t commit_ns;
	uint64_t spare[RAFT_MEMBERS_MAX];
	uint32_t spare_count;
};

struct condition {
	struct loop_timer timer;
	struct wire_condition own;
	int64_t sync_began_ns;
	int64_t fastest_ns; /* of the last .syncs, which were not judged yet */
	uint32_t syncs;
	uint32_t slow_times;  /* judgements in a row */
	bool most_are_full;   /* as of the last look */
	bool stands_still;    /* entries found no space: no read would be answered here */
	int64_t hand_over_ns; /* not before */
	int64_t give_up_ns;   /* all logs were seen to have lost entries: then this member ends; 0: not */
	struct wire_mark marks[MARKS]; /* a ring */
	uint64_t looked_at;            /* the entry that was applied last, at the last look */
	uint64_t differs_from;         /* a member whose state was another after the same entry; 0: none */
};

/* Work on a view, on a thread of its own. The thread owns the fields from .view on until it has been joined. */
struct store_job {
	pthread_t thread;
	bool running;
	struct loop_task ended;
	struct raft_snapshot what;
	void *view;
	int status;
	struct err err;
};

struct checkpoints {
	int dir_fd; /* of the snapshots; -1 for a machine without a store */

	struct store_job checkpoint;
	char current
		[MACHINE_STORE_NAME_BYTES]; /* that the pointer names, or ""; this and the next two are the job's */
	bool is_written;                    /* the store has the checkpoint */
	bool is_first;                      /* the pointer did not name that store */
	bool is_overtaken;                  /* a leader's snapshot has replaced the state meanwhile */

	struct store_job export;
	struct stream_file file; /* the job's result; .fd -1: none */
	atomic_bool cancel;
	int64_t export_used_ns, export_not_before_ns;

	pthread_t disposer; /* the last one, which joins the one before it */
	bool has_disposer;
};

struct node {
	struct node_config c;
	uint64_t id, cluster;
	int dir_fd;
	struct raft *core;
	bool stepping;
	bool leads; /* as of the last step */
	struct transport *transport;
	bool moved; /* members are elsewhere than the disk says */
	void *state;
	bool read_only; /* it only salvages */
	uint64_t applied;
	uint64_t applicable; /* the last entry that the core has handed out; with a store, .applied can lag */
	struct loop_timer resume; /* applying goes on then */
	int64_t stalled_ns;       /* since when the next entry has been waiting for the disk; 0: it is not */
	struct loop_timer deadline; /* of the core */
	struct loop_timer work;     /* what may not be done inside a step: soon after */

	/* The log. */
	struct wal_files *files;
	struct wal *wal;
	struct wal_syncer *syncer;
	int synced_fd;
	struct loop_watch synced;
	bool syncing;
	struct raft_batch written,
		covered; /* the newest one; the newest that the sync under way makes durable */

	struct condition condition;

	/* Requests. */
	struct list asked;     /* proposals that the core has not seen */
	struct list taken;     /* ... those of this turn */
	struct list waiting;   /* ... that are in the log, by index */
	uint64_t applied_term; /* nothing that was proposed in an older one waits */
	struct list reads;     /* not asked yet */
	struct list groups;    /* of reads, by number */
	uint64_t
		last_group; /* numbers differ from those of earlier processes, whose answers may still come */
	struct loop_timer patience;       /* a leader's answer to a read may be lost */
	uint64_t proposed, proposed_term; /* by the last step: its first new entry, 0: none */

	/* The time that commands are stamped with (group0.c). */
	struct slew time;
	uint64_t time_term;  /* in which this member began to tell it */
	uint64_t recovered;  /* the log's last entry at start: when those were stamped, nobody knows */
	struct slew heard;   /* by the last command behind it that was applied; .at_ns 0: none was */
	uint64_t heard_term; /* that command's */

	struct outbox outbox;

	/* To tell the core: what was sent to them may be lost. */
	uint64_t lost[RAFT_MEMBERS_MAX];
	uint32_t lost_count;

	/* Snapshots. */
	struct snapshots *snapshots;
	struct checkpoints checkpoints;
	struct raft_snapshot loaded; /* that the state was last loaded from */
	uint64_t saved_index;        /* of the newest one */
	uint32_t segments_found;     /* at its start */
	bool has_segments;           /* too many, at its start: a snapshot is due behind .recovered */
	uint64_t since_bytes;        /* applied since the newest */
	bool saving;
	int64_t save_not_before_ns; /* after one that failed */
	int64_t renewed_ns;         /* when one was taken last because a member refused the newest */
	struct handing out[RAFT_MEMBERS_MAX];
	uint64_t unhanded[RAFT_MEMBERS_MAX]; /* members to whom one could not even be begun */
	uint32_t unhanded_count;
	int64_t complained_ns; /* of such, in the log: the core tries again with every heartbeat */
	struct stream_in *in;
	int in_fd;
	bool checking;               /* all of it came */
	struct raft_message offered; /* its message, and what that points to */
	struct raft_snapshot offered_snapshot;
	void *incoming; /* the state that came, until the core says what to do with it */

	bool failed;
	int why;
	struct err err;
};

/* ---- driver.c ---- */

/* Steps the core with @e at this time and carries out what comes back. Never from inside itself. 0 or what the core said. */
int driver_step(struct node *n, struct raft_event *e);

/* Something that ends the process: told soon, and nothing is done any more. */
void driver_fail(struct node *n, int why, const char *what);

/* Soon, behind all that is under way: see node.work. */
void driver_work_soon(struct node *n);

/* A sync has ended. */
void driver_on_synced(struct loop_watch *w, uint32_t events);

/* Adds @peer to a list, once. */
void driver_note(uint64_t list[RAFT_MEMBERS_MAX], uint32_t *count, uint64_t peer);

/* Notes that @peer may miss something. */
void driver_note_lost(struct node *n, uint64_t peer);

/* ---- outbox.c ---- */

/* Sends the messages of @d, or holds them back a moment. */
void outbox_send(struct node *n, const struct raft_ready *d);

/* Sends all that was held back. */
void outbox_release(struct node *n);
void outbox_on_timer(struct loop_timer *t);

/* ---- request.c ---- */

/* Gives the core what was asked for since. */
void node_ask(struct node *n);

/* The entry @e was applied, and @a is the answer; the state has moved on, by entries or a snapshot; the core told of a read; a
 * snapshot of @term took the place of what proposals waited for. */
void node_answer(struct node *n, const struct raft_entry *e, const struct machine_answer *a);
void node_moved(struct node *n);
void node_read_told(struct node *n, const struct raft_read *r);
void node_jumped(struct node *n, uint64_t term);

/* Reads that nobody will answer any more end. */
void node_on_patience(struct loop_timer *t);

/* Forgets them all. */
void node_requests_done(struct node *n);

/* ---- condition.c ---- */

/* The sync under way has ended. */
void node_synced(struct node *n);

/* The entry n->applied, a multiple of MARK_EVERY, was applied. */
void node_mark(struct node *n);

/* Whether the log's disk has space for these. */
bool node_log_takes(struct node *n, const struct raft_entry *entries, uint32_t count);

/* Whether these may be proposed, as the disks are: 0; -ENOSPC; -EBUSY: not here, but another member will lead soon. */
int node_admits(struct node *n, const struct raft_entry *entries, uint32_t count);

/* Looks at the own disk, tells the others, and hands the leadership to one that is fitter. */
void node_on_condition(struct loop_timer *t);

/* ---- pack.c ---- */

/* Opens the folder @name of the folder @dir_fd, made if it is not there. The descriptor, or -errno. */
MUST_CHECK int node_open_folder(int dir_fd, const char *name);

/* Removes the files in it. 0 or -errno. */
MUST_CHECK int node_clear_folder(int dir_fd);

/* Between wal_open() and wal_begin(), where @s is the snapshot: puts a log of few segments in the place of one that has many
 * with little in them. 1: it did, and the log must be opened anew; 0: it is as it was; -errno with words. */
MUST_CHECK int node_pack_log(struct node *n, const struct raft_snapshot *s, struct err *err);

/* ---- checkpoints.c ---- */

/* As snapshots_load() into n->state, for a machine with a store. @dir_fd is the snapshots directory. */
MUST_CHECK int checkpoints_load(struct node *n, int dir_fd, struct raft_snapshot *ret, struct err *err);

/* Waits for the threads, and closes the files. */
void checkpoints_done(struct node *n);

/* Whether the state is saved by checkpoints. */
bool node_uses_store(const struct node *n);

/* Calls @free_garbage; on another thread for a machine with a store, because it can take seconds. */
void node_dispose(struct node *n, void *(*free_garbage)(void *garbage), void *garbage);

/* As snapshots_save(), for a state that uses a store. */
MUST_CHECK int checkpoint_start(struct node *n, const struct raft_snapshot *what, void *view);

/* As snapshots_newest(), for such a state. -EINPROGRESS: the file is not ready; ask again. */
MUST_CHECK int export_open(struct node *n, struct stream_file *ret, struct raft_snapshot *ret_what);

/* The last entry in the exported snapshot, ready or not; 0: there is none. */
uint64_t export_index(const struct node *n);

/* Deletes the exported snapshot, unless it is still being written. */
void export_drop(struct node *n);

/* Deletes it if no member has needed it for a while. */
void export_expire(struct node *n);

/* ---- handing.c ---- */

extern const struct snapshots_ops node_snapshots_ops;

/* Describes the state as a snapshot. Returns whether that is possible now. */
bool node_describe_applied(const struct node *n, struct raft_snapshot *ret);

/* Takes a snapshot if enough was applied since the last. */
void node_save_if_due(struct node *n);

/* Begins to hand a snapshot to m->to, as the core asks. */
void node_hand_over(struct node *n, const struct raft_message *m);

/* Tells the core of those that could not be begun; lets go of all when this member does not lead any more. */
void node_settle_handings(struct node *n);

/* Another member wants to hand one over: 0, or not now. */
int node_on_stream(void *owner, uint64_t peer, struct link *l);

/* Ends all streams. */
void node_drop_streams(struct node *n);

#endif
