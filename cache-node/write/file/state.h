/*
 * state - the state of an open file on this node, its transitions, and what a write or a sync has to do in it. Pure.
 */
#ifndef CACHE_NODE_WRITE_FILE_STATE_H
#define CACHE_NODE_WRITE_FILE_STATE_H

#include <stdint.h>

enum file_lease {
	LEASE_NONE,
	LEASE_UNUSABLE, /* this node has to release it, and a write needs a new one */
	LEASE_HELD,
};

enum file_data {
	DATA_UNLOADED, /* a former worker may have left a journal */
	DATA_CLEAN,    /* the namespace has all writes */
	DATA_STORED,   /* so has the store; only in WriteThrough */
	DATA_SPILLING, /* clean, and being moved to a temporary object */
	DATA_DIRTY,    /* only this node has some writes */
	DATA_IN_DOUBT, /* a commit got no reply, and is repeated before anything else is written */
	DATA_FAILED,   /* writes were lost; it lasts until the last writer closes the file */
};

enum file_name {
	NAME_LINKED,    /* as far as this node knows */
	NAME_TEMPORARY, /* it was created without one */
	NAME_REMOVING,  /* the store may still refuse the unlink */
	NAME_REMOVED,
};

/* All zero at first. It fits into an atomic word. */
struct file_state {
	alignas(4) uint8_t lease;
	uint8_t data, name, unused;
};

enum file_event {
	FILE_LEASE_UNUSABLE, /* one was found or granted, or is about to be released */
	FILE_LEASE_READY,    /* the content is known as of that lease */
	FILE_LEASE_RELEASED,
	FILE_LOADED,    /* without uncommitted writes */
	FILE_RECOVERED, /* with some */
	FILE_WRITTEN,
	FILE_COMMIT_UNANSWERED,
	FILE_COMMITTED,
	FILE_UPLOADED,
	FILE_SPILL_BEGAN,
	FILE_SPILL_ENDED,
	FILE_WRITES_LOST,
	FILE_WRITERS_GONE, /* what was not committed has been dropped */
	FILE_CREATED_TEMPORARY,
	FILE_LINKED,
	FILE_UNLINK_BEGAN,
	FILE_UNLINKED,
	FILE_EVENTS
};

/* False, with @s unchanged, if @event cannot happen in that state. */
bool file_state_apply(struct file_state *s, enum file_event event);

/* Why writes are committed. Each includes the one before. */
enum commit_reason { COMMIT_PERIODIC, COMMIT_SYNC, COMMIT_CLOSE };

enum file_step {
	FILE_PROCEED, /* nothing is left to do */
	FILE_FAIL,    /* with EIO */
	FILE_LOAD,
	FILE_ACQUIRE,
	FILE_COMMIT,
	FILE_UPLOAD, /* commit, and wait for the store */
	FILE_AWAIT_NAME,
};

/* The next step before a write. */
enum file_step file_step_for_write(struct file_state s);

struct sync_context {
	enum commit_reason reason;
	bool writes_through;
	bool has_writers;
	bool has_other_readers; /* another node may have it open */
	bool leases_on_demand;  /* a writer that has no lease has not written */
	bool reason_is_new;     /* the namespace orders uploads by it, and has not heard of it */
};

/* The next step of a sync or a close. */
enum file_step file_step_for_sync(struct file_state s, struct sync_context c);

#endif
