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

#define MACHINE_STORE_NAME_BYTES 32u /* with the NUL */

/* For a machine that can keep its state in a store on disk: a subdirectory of @dir_fd. Errors come with a message. */
struct machine_store {
	/* Whether @state is saved by checkpoints, and not as snapshot files. It never stops being so. */
	bool (*is_used)(const void *state);
	/* Whether such a state needs a checkpoint, however short the log is. */
	bool (*is_due)(const void *state);
	/* Opens the store @name as of its last checkpoint, and copies that checkpoint's label. 0 or -errno. */
	int (*open)(int dir_fd, const char *name, bool read_only, void *ret_label, size_t label_len,
		    void **ret_state, struct err *err);
	/* As machine.loader_new(), but the state may go into a new store. Any thread. */
	int (*loader_new)(int dir_fd, void **ret);
	/* Makes @view durable together with @label, and returns the name of its store. 0 or -errno. Any thread. */
	int (*checkpoint)(void *view, int dir_fd, const void *label, size_t label_len,
			  char ret_name[MACHINE_STORE_NAME_BYTES], struct err *err);
	/* Tells @state that the checkpoint of its @view is done. 0 or -ENOMEM, after which it may not go on. */
	int (*adopt)(void *state, void *view);
	/* Deletes the store @name. Any thread. */
	void (*remove)(int dir_fd, const char *name);
	/* Deletes all stores but @keep. */
	void (*remove_others)(int dir_fd, const char *keep);
};

struct machine {
	uint32_t format;                   /* the newest one of entries that it knows */
	const struct machine_store *store; /* NULL: its state is always in memory */

	/* ---- on the thread that applies ---- */

	/* An empty state, as a group is born with. 0 or -ENOMEM. */
	int (*make)(void **ret);
	/* Frees @state (NULL is fine), returns NULL. */
	void *(*free)(void *state);
	/* Applies the entry at @index, above all before; @len 0: one that is no command. 0 also where a command is
	 * refused; otherwise nothing changed and the process must end: it may not go past the entry. With a store
	 * also -EINPROGRESS: nothing changed because the disk is slow, and the entry is to be applied again soon. */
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
	/* After that: 0, or the error that has cut the stream short. NULL: there never is one. */
	int (*saver_error)(const void *saver);
	void *(*saver_free)(void *saver);

	/* Makes a state of such a stream, however it is cut. 0 or a negative code with words; after that only loader_free(). */
	int (*loader_new)(void **ret);
	int (*loader_write)(void *loader, const void *bytes, size_t len, struct err *err);
	int (*loader_end)(void *loader, void **ret_state, struct err *err);
	void *(*loader_free)(void *loader);
};

#endif
