/*
 * machine - a replicated state machine as a table of functions: what committed entries are applied to, and what
 * snapshots are taken of. metadata/state/state.h is one; its functions fit one by one.
 */
#ifndef METADATA_NODE_MACHINE_H
#define METADATA_NODE_MACHINE_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

/* What whoever proposed an entry is told: borrowed until the next call. */
struct machine_answer {
	const uint8_t *bytes;
	size_t len;
};

struct machine {
	uint32_t format; /* the newest one of entries that it knows */

	/* ---- on the thread that applies ---- */

	/* An empty state, as a group is born with. 0 or -ENOMEM. */
	int (*make)(void **ret);
	/* Frees @state (NULL is fine), returns NULL. */
	void *(*free)(void *state);
	/* Applies the entry at @index, above all before; @len 0: one that is no command. 0 also where a command is
	 * refused; otherwise nothing changed and the process must end: it may not go past the entry. */
	int (*apply)(void *state, uint64_t index, const void *entry, size_t len, struct machine_answer *ret);
	/* Of all that it holds: equal where the same entries were applied. Costs next to nothing. */
	uint64_t (*hash)(const void *state);
	/* The latest time that a command has carried. NULL: they carry none. */
	int64_t (*time_ns)(const void *state);
	/* The state as it is now, while entries are applied on. Costs next to nothing. 0 or -ENOMEM. */
	int (*view)(void *state, void **ret);

	/* ---- on any thread ---- */

	void *(*view_free)(void *view);
	/* Writes a view as a stream of bytes, and takes it over, also when this fails. 0 or -ENOMEM. */
	int (*saver_new)(void *view, void **ret);
	/* The next bytes, up to @room; 0: that was all. */
	size_t (*saver_read)(void *saver, void *out, size_t room);
	void *(*saver_free)(void *saver);

	/* Makes a state of such a stream, however it is cut. 0 or a negative code with words; after that only loader_free(). */
	int (*loader_new)(void **ret);
	int (*loader_write)(void *loader, const void *bytes, size_t len, struct err *err);
	int (*loader_end)(void *loader, void **ret_state, struct err *err);
	void *(*loader_free)(void *loader);
};

#endif
