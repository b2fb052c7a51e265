/*
 * negative_entries - which missing names the kernel of a writable mount may cache, and which it has yet to drop
 * (docs/design/leases.md#missing-names).
 *
 * Pure: the caller locks, passes the time and tells the kernel.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_NEGATIVE_ENTRIES_H
#define CACHE_NODE_FUSE_WRITABLE_NEGATIVE_ENTRIES_H

#include "common/base/clock.h"
#include "common/namespace/messages.h"

#define NEGATIVE_TIMEOUT_NS (100 * NS_PER_MS)

enum { NEGATIVE_SETS = 512, NEGATIVE_WAYS = 4 };

struct negative_entry {
	uint64_t key, dir, dir_nodeid;
	int64_t first_missed_ns, missed_ns; /* of a series of lookups */
	int64_t until_ns;                   /* the kernel may have it so long */
	char *name;                         /* owned; NULL before the first grant */
	enum { NEGATIVE_GRANTED, NEGATIVE_REVOKED, NEGATIVE_NOTIFIED } state;
};

/* All zeros is an empty table. */
struct negative_entries {
	int64_t until_ns;         /* the end of all grants */
	int64_t revoked_until_ns; /* no revoked one lasts longer */
	int64_t paused_until_ns;
	struct negative_entry entries[NEGATIVE_SETS * NEGATIVE_WAYS];
};

/* What to tell the kernel. */
struct negative_notification {
	uint64_t key, dir_nodeid;
	int64_t until_ns;
	char name[NS_NAME_MAX + 1];
};

/* Frees the names. */
void negative_entries_done(struct negative_entries *t);

/* Counts a lookup that has not found @name in @dir. Returns its entry if that is worth caching and can be, else NULL. */
struct negative_entry *negative_entries_note_miss(struct negative_entries *t, uint64_t dir,
						  uint64_t dir_nodeid, const char *name, int64_t now_ns);

/* The kernel gets @e, and has forgotten it by @until_ns. */
void negative_entries_grant(struct negative_entries *t, struct negative_entry *e, int64_t until_ns);

/* A request has had to wait until an entry timed out. For a while, none is worth caching. */
void negative_entries_pause(struct negative_entries *t, int64_t now_ns);

/* Revokes @name in @dir; with a NULL @name all of @dir, and with a @dir of 0 all. Returns whether the kernel has to be told. */
bool negative_entries_revoke(struct negative_entries *t, uint64_t dir, const char *name, int64_t now_ns);

/* Whether the kernel may still have a revoked entry for @name in @dir. */
bool negative_entries_is_revoked(struct negative_entries *t, uint64_t dir, const char *name, int64_t now_ns);

/* The kernel itself creates @name under @dir_nodeid. Revokes an entry under another node id of @dir, and returns as above. */
bool negative_entries_note_created(struct negative_entries *t, uint64_t dir, uint64_t dir_nodeid,
				   const char *name, int64_t now_ns);

/* Takes the next notification; false if there is none. Its entry has to time out unless the next call confirms it. */
bool negative_entries_next(struct negative_entries *t, int64_t now_ns, struct negative_notification *ret);
void negative_entries_confirm(struct negative_entries *t, const struct negative_notification *n);

/* When the last revoked entry that the kernel may still have times out; 0 if there is none. */
int64_t negative_entries_revoked_until(struct negative_entries *t, int64_t now_ns);

#endif
