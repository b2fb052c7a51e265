#include "cache-node/write/file/state.h"

#define BIT(value)  (1u << (value))
#define COMMITTED   (BIT(DATA_CLEAN) | BIT(DATA_STORED))
#define COMMITTABLE (COMMITTED | BIT(DATA_DIRTY) | BIT(DATA_IN_DOUBT))

/* A failure can be noted by another thread at any time, and no other event takes it back. */
static bool move_data(struct file_state *s, unsigned from, enum file_data to)
{
	bool is_allowed = BIT(s->data) & (from | BIT(DATA_FAILED));

	if (s->data != DATA_FAILED)
		s->data = (uint8_t)to;
	return is_allowed;
}

static bool make_lease_ready(struct file_state *s, unsigned from, enum file_data to)
{
	bool was_granted = s->lease == LEASE_UNUSABLE;

	s->lease = LEASE_HELD;
	return was_granted && move_data(s, from, to);
}

static void forget_writers(struct file_state *s)
{
	if (s->data != DATA_UNLOADED)
		s->data = DATA_CLEAN;
	if (s->lease == LEASE_HELD)
		s->lease = LEASE_UNUSABLE;
	if (s->name == NAME_TEMPORARY)
		s->name = NAME_LINKED;
}

static bool transition(struct file_state *s, enum file_event event)
{
	switch (event) {
	case FILE_LEASE_UNUSABLE:
		s->lease = LEASE_UNUSABLE;
		return true;
	case FILE_LEASE_READY:
		return make_lease_ready(s, COMMITTED, DATA_CLEAN);
	case FILE_LEASE_RELEASED:
		s->lease = LEASE_NONE;
		return true;
	case FILE_LOADED:
		return move_data(s, BIT(DATA_UNLOADED), DATA_CLEAN);
	case FILE_RECOVERED:
		return make_lease_ready(s, BIT(DATA_UNLOADED), DATA_IN_DOUBT);
	case FILE_WRITTEN:
		return move_data(s, COMMITTED | BIT(DATA_DIRTY), DATA_DIRTY);
	case FILE_COMMIT_UNANSWERED:
		return move_data(s, COMMITTABLE, DATA_IN_DOUBT);
	case FILE_COMMITTED:
		return move_data(s, COMMITTABLE, DATA_CLEAN);
	case FILE_UPLOADED:
		return s->data != DATA_CLEAN || move_data(s, COMMITTED, DATA_STORED);
	case FILE_SPILL_BEGAN:
		return move_data(s, COMMITTED, DATA_SPILLING);
	case FILE_SPILL_ENDED:
		return move_data(s, BIT(DATA_SPILLING), DATA_CLEAN);
	case FILE_WRITES_LOST:
		s->data = DATA_FAILED;
		return true;
	case FILE_WRITERS_GONE:
		forget_writers(s);
		return true;
	case FILE_CREATED_TEMPORARY:
		s->name = NAME_TEMPORARY;
		return true;
	case FILE_LINKED:
		s->name = NAME_LINKED;
		return true;
	case FILE_UNLINK_BEGAN:
		s->name = NAME_REMOVING;
		return true;
	case FILE_UNLINKED:
		s->name = NAME_REMOVED;
		return true;
	default:
		return false;
	}
}

static bool is_consistent(struct file_state s)
{
	if (s.data == DATA_DIRTY || s.data == DATA_SPILLING)
		return s.lease == LEASE_HELD;
	if (s.data == DATA_IN_DOUBT)
		return s.lease != LEASE_NONE;
	return s.data != DATA_UNLOADED || s.lease != LEASE_HELD;
}

bool file_state_apply(struct file_state *s, enum file_event event)
{
	struct file_state next = *s;

	if (!transition(&next, event) || !is_consistent(next))
		return false;
	*s = next;
	return true;
}

enum file_step file_step_for_write(struct file_state s)
{
	switch (s.data) {
	case DATA_UNLOADED:
		return FILE_LOAD;
	case DATA_FAILED:
		return FILE_FAIL;
	case DATA_IN_DOUBT:
		return FILE_COMMIT;
	default:
		return s.lease == LEASE_HELD ? FILE_PROCEED : FILE_ACQUIRE;
	}
}

enum file_step file_step_for_sync(struct file_state s, struct sync_context c)
{
	bool is_uncommitted = s.data == DATA_DIRTY || s.data == DATA_IN_DOUBT;

	if (s.data == DATA_UNLOADED || s.data == DATA_FAILED)
		return s.data == DATA_FAILED ? FILE_FAIL : FILE_LOAD;
	if (s.name == NAME_REMOVING && c.has_writers)
		return FILE_AWAIT_NAME;
	if (s.name == NAME_REMOVED && !c.has_other_readers)
		return FILE_PROCEED;
	if (s.name != NAME_LINKED)
		return is_uncommitted ? FILE_COMMIT : FILE_PROCEED;
	if (!c.writes_through || c.reason == COMMIT_PERIODIC)
		return is_uncommitted || (s.lease != LEASE_NONE && c.has_writers && c.reason_is_new)
			       ? FILE_COMMIT
			       : FILE_PROCEED;
	if (s.data == DATA_STORED ||
	    (!is_uncommitted && (!c.has_writers || (c.leases_on_demand && s.lease == LEASE_NONE))))
		return FILE_PROCEED;
	return FILE_UPLOAD;
}
