/*
 * state - what the masters agree on, in memory: datasets, heads, versions, members, leases, builds, jobs, quotas, grants.
 *
 * This is the state machine of group 0. The Raft driver hands it the committed entries, one after the other, and gives the
 * bytes that come back to whoever proposed them. The same entries give the same state, answers and hash on every master:
 * nothing here knows a clock, chance, locale or address; time stands in the entry. docs/design/masters.md draws the whole; how
 * an entry is made and an answer read stands in metadata/state/command.h, what can be asked in metadata/state/query.h.
 *
 * Threads: one thread owns a struct state. A struct state_view may be read, saved and freed by any thread, while the owner
 * applies on.
 */
#ifndef METADATA_STATE_STATE_H
#define METADATA_STATE_STATE_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/kv/kv.h"

#define STATE_ENTRY_MAX  (1u << 20) /* bytes of an entry */
#define STATE_ANSWER_MAX 32u        /* bytes of an answer */

/* The newest format of entries that this program knows. A cluster uses one only after an entry said so, which is
 * proposed when a command first needs it and all members know it. */
#ifndef STATE_FORMAT
#define STATE_FORMAT 4u
#endif

struct state;
struct state_view;

/* Makes an empty state, as a group is born with. 0 and hands *ret to the caller, who ends it with state_free(); -ENOMEM. */
MUST_CHECK int state_new(struct state **ret);

/* Frees @s (NULL is fine), returns NULL. Its views live on. */
struct state *state_free(struct state *s);
DEFINE_CLEANUP(struct state *, state_free)

/* ---- for a leader, before it proposes ---- */

/* Writes the time into an entry of @len bytes; the last thing that happens to it before it is proposed. @now_ns since 1970. An
 * entry that is too short to have one is left as it is. */
void state_stamp(void *entry, size_t len, int64_t now_ns);

/* Whether the entry may be proposed: 0; -EINVAL: it is none; -ERR_UNSUPPORTED: the cluster is not ready for its format. What
 * would be refused must not get into the log, but does no harm there. */
MUST_CHECK int state_admits(const struct state *s, const void *entry, size_t len);

/* The time at which something ends or begins by itself: INT64_MAX, never. It happens with the first entry stamped then or later. A
 * leader that has none to propose then proposes state_tick(). */
int64_t state_due_ns(const struct state *s);

/* Writes an entry that does only that into @out, stamped; returns its bytes. */
#define STATE_TICK_MAX 32u
size_t state_tick(int64_t now_ns, uint8_t out[STATE_TICK_MAX]);

/* ---- applying ---- */

/* What the proposer is told: borrowed from the state until its next call. len 0: nothing (the entry was empty). */
struct state_answer {
	const uint8_t *bytes;
	size_t len;
};

/* Applies the committed entry at @index, which is above that of the last one. Entries that are no commands (those of a new
 * leader, changes of the membership) come with @len 0, or not at all. 0, also where the command is refused: the answer says so.
 * Otherwise nothing changed, *ret neither:
 *   -ENOMEM           try again, or end the process
 *   -ERR_UNSUPPORTED  a newer program must go on from here: its format is not known. Never go past such an entry. */
MUST_CHECK int state_apply(struct state *s, uint64_t index, const void *entry, size_t len,
			   struct state_answer *ret);

struct state_status {
	uint64_t index;   /* of the last entry applied */
	uint64_t hash;    /* over all that the state holds; equal on all masters at equal indexes */
	int64_t time_ns;  /* of the latest entry: never falls */
	uint32_t format;  /* of entries that the cluster uses */
	uint64_t records; /* how many it holds, timers too */
	uint64_t bytes;   /* they take, alike everywhere; at most STATE_BYTES_MAX, an entry and sessions */
};

/* Beyond this, commands that add are answered -ENOSPC. */
#define STATE_BYTES_MAX (UINT64_C(256) << 20)

/* How things stand. O(1). */
struct state_status state_status(const struct state *s);

/* Of the list of those who are revoked; 0: there never was one. Unlike a view, this costs the next entries nothing. */
uint64_t state_revoked_generation(const struct state *s);

/* No entry behind this one has removed a dataset, a node or a job. It is no part of the state, and differs between masters. */
uint64_t state_removed(const struct state *s);

/* The name that @session was opened with, borrowed until the next entry. 0; -ERR_SESSION_ENDED; -ENOENT: no such id has been
 * given yet. Costs the next entries nothing either. */
MUST_CHECK int state_session_name(const struct state *s, uint64_t session, struct slice *ret);

/* ---- reading while entries are applied ---- */

/* The state as it is now, for as long as the view lives. O(1). 0 and hands *ret to the caller, who ends it with
 * state_view_free(); -ENOMEM. */
MUST_CHECK int state_view_new(struct state *s, struct state_view **ret);
struct state_view *state_view_free(struct state_view *v);
DEFINE_CLEANUP(struct state_view *, state_view_free)

/* How things stood then. */
struct state_status state_view_status(const struct state_view *v);

/* ---- snapshots (docs/formats/state.md) ---- */

#define STATE_PIECE_MAX (1u << 19) /* bytes that a saver or loader holds beside the state */

struct state_saver;

/* Writes @v as a stream of bytes, the same for equal states. Takes @v over, also when it fails. 0 or -ENOMEM. */
MUST_CHECK int state_saver_new(struct state_view *v, struct state_saver **ret);
struct state_saver *state_saver_free(struct state_saver *s);
DEFINE_CLEANUP(struct state_saver *, state_saver_free)

/* Writes the next bytes into @out, as many as there are up to @room (at least 1). Returns how many; 0: that was all. */
size_t state_saver_read(struct state_saver *s, void *out, size_t room);

struct state_loader;

/* Makes a state from such a stream. 0 or -ENOMEM. */
MUST_CHECK int state_loader_new(struct state_loader **ret);
struct state_loader *state_loader_free(struct state_loader *l);
DEFINE_CLEANUP(struct state_loader *, state_loader_free)

/* Takes the next bytes, however the stream was cut. 0; -ERR_CORRUPT, -ERR_UNSUPPORTED (a newer program saved it) with words;
 * -ENOMEM. After a failure only state_loader_free() may follow. */
MUST_CHECK int state_loader_write(struct state_loader *l, const void *bytes, size_t len, struct err *err);

/* The stream is over. 0 and hands the whole state to the caller; -ERR_CORRUPT with words: it was not all, or not what was saved. */
MUST_CHECK int state_loader_end(struct state_loader *l, struct state **ret, struct err *err);

/* Aborts if an invariant is broken. O(records): for tests and the simulator. */
void state_check(const struct state *s);

#endif
