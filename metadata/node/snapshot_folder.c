#include "metadata/node/snapshot_folder.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/failpoint.h"
#include "metadata/raft/mutant.h"

#define KEPT    2
#define DAMAGED "damaged" /* the last such one, for whoever wants to know why */

/* ---- names ---- */

struct names {
	char newest[KEPT][SNAPSHOT_NAME_MAX]; /* in falling order; "": there are fewer */
	int count;                            /* of all */
};

static bool has_end(const char *name, const char *end)
{
	size_t len = strlen(name), end_len = strlen(end);

	return len >= end_len && strcmp(name + len - end_len, end) == 0;
}

static bool is_snapshot(const char *name)
{
	return strlen(name) < SNAPSHOT_NAME_MAX && has_end(name, ".snap") &&
	       strcmp(name, SNAPSHOT_POINTER) != 0;
}

static void note_name(void *arg, const char *name)
{
	struct names *n = arg;
	int at = KEPT;

	if (!is_snapshot(name))
		return;
	n->count++;
	for (; at > 0 && strcmp(n->newest[at - 1], name) < 0; at--)
		if (at < KEPT)
			memcpy(n->newest[at], n->newest[at - 1], SNAPSHOT_NAME_MAX);
	if (at < KEPT)
		(void)snprintf(n->newest[at], SNAPSHOT_NAME_MAX, "%s", name);
}

static int list_names(const struct snapshot_folder *f, struct names *ret)
{
	*ret = (struct names){.count = 0};
	return f->ops->list(f->folder, note_name, ret);
}

/* All with .end go, but for .keep. */
struct pruning {
	const struct snapshot_folder *f;
	const char *end, *keep[KEPT];
};

/* What stays for an error goes next time. */
static void prune_one(void *arg, const char *name)
{
	const struct pruning *p = arg;
	bool kept = !has_end(name, p->end) || strcmp(name, SNAPSHOT_POINTER) == 0;

	for (int i = 0; i < KEPT; i++)
		kept = kept || (p->keep[i] && strcmp(name, p->keep[i]) == 0);
	if (!kept)
		(void)p->f->ops->remove(p->f->folder, name);
}

void snapshot_folder_drop_parts(const struct snapshot_folder *f, const char *part)
{
	(void)f->ops->list(f->folder, prune_one, &(struct pruning){f, ".part", {part, NULL}});
}

struct obsolete {
	const struct snapshot_folder *f;
	uint64_t until;
};

static void drop_if_obsolete(void *arg, const char *name)
{
	const struct obsolete *o = arg;

	if (is_snapshot(name) && strtoull(name, NULL, 16) <= o->until)
		(void)o->f->ops->remove(o->f->folder, name);
}

void snapshot_folder_drop_until(const struct snapshot_folder *f, uint64_t index)
{
	(void)f->ops->list(f->folder, drop_if_obsolete, &(struct obsolete){f, index});
}

/* Gives a whole and durable file its name, durably, and lets the old ones go. */
static int publish(const struct snapshot_folder *f, const char *part, const struct raft_snapshot *what,
		   struct err *err)
{
	char name[SNAPSHOT_NAME_MAX];
	struct names all;

	(void)snprintf(name, sizeof name, "%016" PRIx64 "-%016" PRIx64 ".snap", what->index, what->term);
	FAILPOINT(SNAPSHOT_NAME);
	int r = f->ops->rename(f->folder, part, name);
	FAILPOINT(SNAPSHOT_NAMED);
	if (r == 0 && !MUTANT(SNAPSHOT_NAME_UNSYNCED))
		r = f->ops->sync_names(f->folder);
	if (r)
		return err_set(err, r, "renaming a snapshot: %s", err_text(r));
	FAILPOINT(SNAPSHOT_KEPT);
	if (list_names(f, &all) == 0 && all.count > KEPT)
		(void)f->ops->list(f->folder, prune_one,
				   &(struct pruning){f, ".snap", {all.newest[0], all.newest[1]}});
	return 0;
}

/* ---- new ones ---- */

int snapshot_folder_save(const struct snapshot_folder *f, const struct raft_snapshot *what, void *view,
			 struct err *err)
{
	int file = f->ops->open(f->folder, SNAPSHOT_NEW_PART, true);

	if (file < 0) {
		(void)f->machine->view_free(view);
		return err_set(err, file, "creating a snapshot: %s", err_text(file));
	}
	int r = snapshot_write(f, file, what, view, err);
	f->ops->close(f->folder, file);
	if (r == 0)
		r = publish(f, SNAPSHOT_NEW_PART, what, err);
	if (r)
		(void)f->ops->remove(f->folder, SNAPSHOT_NEW_PART);
	return r;
}

static bool is_same(const struct raft_snapshot *a, const struct raft_snapshot *b)
{
	uint8_t x[SNAPSHOT_HEADER_BYTES], y[SNAPSHOT_HEADER_BYTES];

	snapshot_header_encode(a, x);
	snapshot_header_encode(b, y);
	return memcmp(x, y, sizeof x) == 0;
}

/* *ret_state may be set though it fails. */
static int check_part(const struct snapshot_folder *f, int file, const struct raft_snapshot *what,
		      void **ret_state, struct err *err)
{
	struct raft_snapshot is;
	int r = snapshot_read(f, file, &is, ret_state, err);

	if (r)
		return r;
	if (!is_same(&is, what))
		return err_set(err, -ERR_CORRUPT, "the snapshot does not match its message");
	r = f->ops->sync(f->folder, file);
	return r ? err_set(err, r, "saving a snapshot: %s", err_text(r)) : 0;
}

int snapshot_folder_take(const struct snapshot_folder *f, const char *part, const struct raft_snapshot *what,
			 void **ret_state, struct err *err)
{
	int file = f->ops->open(f->folder, part, false);
	void *state = NULL;

	if (file < 0)
		return err_set(err, file, "%s", err_text(file));
	int r = check_part(f, file, what, &state, err);
	f->ops->close(f->folder, file);
	if (r == 0)
		r = publish(f, part, what, err);
	if (r) {
		(void)f->ops->remove(f->folder, part);
		state = f->machine->free(state);
	}
	*ret_state = state;
	return r;
}

/* ---- those that are there ---- */

static int read_named(const struct snapshot_folder *f, const char *name, struct raft_snapshot *ret,
		      void **ret_state, struct err *err)
{
	int file = f->ops->open(f->folder, name, false);

	if (file < 0)
		return err_set(err, file, "%s", err_text(file));
	int r = snapshot_read(f, file, ret, ret_state, err);
	f->ops->close(f->folder, file);
	return r;
}

int snapshot_folder_load(const struct snapshot_folder *f, snapshot_damaged *damaged,
			 struct raft_snapshot *ret, void **ret_state, struct err *err)
{
	struct names all;
	int r = list_names(f, &all), bad = 0;

	if (r == 0 &&
	    all.count) /* a process may have ended between naming one and syncing that; this one will count on it */
		r = f->ops->sync_names(f->folder);
	if (r)
		return err_set(err, r, "the snapshots directory: %s", err_text(r));
	if (!all.count)
		return -ENOENT;
	for (; bad < MIN(all.count, KEPT); bad++) {
		r = read_named(f, all.newest[bad], ret, ret_state, err);
		if (r != -ERR_CORRUPT && r != -EIO)
			break;
		if (damaged)
			damaged(all.newest[bad], err_words(err, r));
	}
	/* As the newest it would be handed to others, and be kept in place of a good one. */
	for (int i = 0; r == 0 && i < bad; i++)
		(void)f->ops->rename(f->folder, all.newest[i], DAMAGED);
	return r ? err_wrap(err, r, "snapshot %s", all.newest[0]) : 0;
}

int snapshot_folder_newest(const struct snapshot_folder *f, struct raft_snapshot *ret, uint64_t *ret_bytes,
			   struct hash256 *ret_digest)
{
	uint8_t header[SNAPSHOT_HEADER_BYTES];
	struct names all;
	int r = list_names(f, &all);

	if (r || !all.count)
		return r ? r : -ENOENT;
	int file = f->ops->open(f->folder, all.newest[0], false);
	if (file < 0)
		return file;
	r = snapshot_measure(f, file, ret_bytes, ret_digest);
	if (r == 0)
		r = f->ops->read(f->folder, file, header, sizeof header, 0);
	if (r == 0)
		r = snapshot_header_decode(header, ret);
	if (r)
		f->ops->close(f->folder, file);
	return r ? r : file;
}
