#include "common/namespace/change_status.h"

#include <errno.h>
#include <string.h>

/* The strings of a change that was not decoded may be NULL. */
static bool is_set(const char *text)
{
	return text && *text;
}

static enum change_kind kind_of(const NsChange *c)
{
	if (c->claimed_ns && c->action == NS_ACTION(RESERVED))
		return CHANGE_OF_RESERVATION;
	if (is_set(c->moves_to) && strcmp(c->path, c->moves_to) == 0)
		return CHANGE_OF_LARGE_RENAME;
	if (c->delegation)
		return CHANGE_OF_DELEGATION;
	if (is_set(c->marks))
		return CHANGE_OF_MARKER;
	if (c->parks)
		return c->spills ? CHANGE_OF_SPILL : CHANGE_OF_PARKED_COPY;
	if (is_set(c->path) && c->path[strlen(c->path) - 1] == '/')
		return CHANGE_OF_DIRECTORY;
	return c->removed ? CHANGE_OF_DELETION : CHANGE_OF_FILE;
}

static enum change_state state_of(const NsChange *c)
{
	if (c->lost)
		return CHANGE_LOST;
	if (c->error == EFBIG && !c->refused)
		return CHANGE_HELD;
	if (c->claimed_ns)
		return c->error ? CHANGE_RETRYING : CHANGE_RUNNING;
	if (c->blocked)
		return CHANGE_BLOCKED;
	if (c->due_ns == CHANGE_NEVER_DUE)
		return CHANGE_RETAINED;
	if (c->error)
		return c->refused ? CHANGE_REFUSED : CHANGE_FAILED;
	if (is_set(c->waits_for))
		return CHANGE_WAITING;
	return is_set(c->message) || c->unfinished ? CHANGE_OPEN : CHANGE_QUEUED;
}

struct change_status change_status(const NsChange *c)
{
	enum change_state state = state_of(c);

	return (struct change_status){kind_of(c), state,
				      state == CHANGE_WAITING ? c->wait : NS_WAIT(NO_WAIT)};
}

const char *change_state_name(enum change_state state)
{
	static const char *const names[] = {
		[CHANGE_QUEUED] = "queued",   [CHANGE_OPEN] = "open",         [CHANGE_WAITING] = "waiting",
		[CHANGE_HELD] = "held",       [CHANGE_RUNNING] = "running",   [CHANGE_RETRYING] = "retrying",
		[CHANGE_FAILED] = "failed",   [CHANGE_REFUSED] = "refused",   [CHANGE_LOST] = "lost",
		[CHANGE_BLOCKED] = "blocked", [CHANGE_RETAINED] = "retained",
	};

	return names[state];
}

const char *change_wait_text(NsWait wait)
{
	static const char *const texts[] = {
		[NS_WAIT(NO_WAIT)] = "",
		[NS_WAIT(FOR_READER)] = "that still needs this path's object",
		[NS_WAIT(FOR_STRUCTURE)] = "the directory or name is not ready in the store",
		[NS_WAIT(FOR_ORDER)] = "that was closed or deleted earlier",
		[NS_WAIT(FOR_CONTENTS)] = "the directory is incomplete without that",
		[NS_WAIT(FOR_BANDWIDTH)] = "an earlier checkpoint gets the bandwidth first",
		[NS_WAIT(FOR_SPILL)] = "a part of the file is already on its way to the store",
		[NS_WAIT(FOR_PARTNER)] = "a database and its log are uploaded together",
	};

	return (size_t)wait < LENGTH(texts) ? texts[wait] : "";
}

const char *change_defect(const NsChange *c)
{
	enum change_kind kind = kind_of(c);

	if (c->object && strcmp(c->object->path, c->path) != 0)
		return "a change has the object of another path";
	if (c->claimed_ns && c->action == NS_ACTION(NOTHING))
		return "a claimed change has no action";
	if (c->claimed_ns && (kind == CHANGE_OF_DELEGATION || kind == CHANGE_OF_LARGE_RENAME))
		return "a change that stands for others is claimed";
	if ((c->refused || c->lost || c->blocked) && !c->error)
		return "a refused, lost or blocked change has no error";
	if (state_of(c) == CHANGE_RETAINED && (!c->parks || !c->object))
		return "a retained change has no temporary object";
	if (c->spills && !c->parks)
		return "a spill has no content";
	if (c->sealed && kind != CHANGE_OF_FILE && kind != CHANGE_OF_DELETION)
		return "a change that is not of a file has a sealed version";
	if (c->sealed && (!c->sealed->inode || !c->sealed->cut_ns))
		return "a sealed version has no content or no cut";
	if (c->joint && (!c->claimed_ns || c->joint->claimed_ns != c->claimed_ns))
		return "a joint claim has outlived its claim";
	if (c->kept && c->removed)
		return "a deletion keeps a version for a rewrite";
	return NULL;
}
