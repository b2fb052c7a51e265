/*
 * change_status - what a pending change is, and where it stands (docs/design/namespace.md). The planner and `larder pending` both
 * take it from here. It is derived, because released formats store no state.
 */
#ifndef COMMON_NAMESPACE_CHANGE_STATUS_H
#define COMMON_NAMESPACE_CHANGE_STATUS_H

#include "common/namespace/messages.h"

enum change_kind {
	CHANGE_OF_FILE,
	CHANGE_OF_DELETION,
	CHANGE_OF_DIRECTORY,
	CHANGE_OF_MARKER,
	CHANGE_OF_RESERVATION,  /* a node changes the store directly */
	CHANGE_OF_SPILL,        /* a temporary object for staged data */
	CHANGE_OF_PARKED_COPY,  /* a temporary copy of an object that is in the way */
	CHANGE_OF_LARGE_RENAME, /* the new name of a directory whose changes are still being recorded */
	CHANGE_OF_DELEGATION,   /* stands for the files that only a write-ahead log has yet */
};

enum change_state {
	CHANGE_QUEUED,
	CHANGE_OPEN,    /* its file is still being written */
	CHANGE_WAITING, /* for another change */
	CHANGE_HELD,    /* too expensive, unless a user asks for it */
	CHANGE_RUNNING,
	CHANGE_RETRYING, /* running, after a failure */
	CHANGE_FAILED,
	CHANGE_REFUSED,
	CHANGE_LOST,     /* all nodes with its data are gone */
	CHANGE_BLOCKED,  /* it has waited for a file that was lost */
	CHANGE_RETAINED, /* a temporary object that stays until a deleted file is closed; it is never due */
};

struct change_status {
	enum change_kind kind;
	enum change_state state;
	NsWait wait; /* if it is waiting; unknown before format 4 */
};

#define CHANGE_NEVER_DUE INT64_MAX

/* Of a stored change, or of one in a reply. */
struct change_status change_status(const NsChange *c);

/* As `larder pending` shows them. */
const char *change_state_name(enum change_state state);
const char *change_wait_text(NsWait wait);

/* The invariant that the stored change @c breaks, or NULL. */
const char *change_defect(const NsChange *c);

#endif
