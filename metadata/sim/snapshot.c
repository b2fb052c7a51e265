/* The snapshots of a member: the server's own files (metadata/node/snapshot_folder.h), in a folder that fails. */
#include <errno.h>
#include <inttypes.h>

#include "metadata/node/group0.h"
#include "metadata/sim/sim.h"

#define CAME        "came.part"
#define CHANGES_MAX 9u /* of the folder, for one snapshot */

static struct snapshot_folder folder_of(struct node *n)
{
	return (struct snapshot_folder){&album_ops, &n->album, &group0_machine, NULL};
}

/* Before a file is written: there may be no space, and the process may end between any two steps. */
static void begin_writing(struct sim *s, struct node *n)
{
	bool ends = !s->calm && !n->wounded && sim_chance(s, 2 * (s->p.kill + s->p.power));

	n->album.full = n->disk.full;
	n->album.ends_in = ends ? 1 + (uint32_t)rng_below(&s->rng, CHANGES_MAX) : 0;
}

/* Whether it is durable, and the process goes on. */
static bool end_writing(struct sim *s, struct node *n, int rc, const struct err *err)
{
	bool ends = n->album.ends_in || n->album.has_ended;

	n->album.ends_in = 0;
	n->album.has_ended = false;
	if (ends)
		node_crash(s, n, sim_chance(s, 500));
	else if (rc != 0 && rc != -ENOSPC)
		sim_fail(s, "node %" PRIu64 " cannot keep a snapshot: %s", n->id, err_words(err, rc));
	return !ends && rc == 0;
}

void snapshot_at_birth(struct sim *s, struct node *n, const struct raft_members *first)
{
	const struct snapshot_folder f = folder_of(n);
	CLEANUP(state_free) struct state *empty = NULL;
	struct state_view *view = NULL;

	n->snapshot = (struct raft_snapshot){1, 1, *first};
	if (state_new(&empty) != 0 || state_view_new(empty, &view) != 0 ||
	    snapshot_folder_save(&f, &n->snapshot, view, NULL) != 0)
		sim_fail(s, "out of memory");
}

bool snapshot_save(struct sim *s, struct node *n)
{
	const struct snapshot_folder f = folder_of(n);
	struct err err = {0};

	begin_writing(s, n);
	int rc = snapshot_folder_save(&f, &n->taking, TAKE(n->view), &err);
	return end_writing(s, n, rc, &err);
}

int snapshot_load(struct sim *s, struct node *n, struct err *err)
{
	const struct snapshot_folder f = folder_of(n);
	struct raft_snapshot is = {0};
	void *state = NULL;
	int rc = snapshot_folder_load(&f, NULL, &is, &state, err);

	n->machine = state;
	if (rc == -ENOENT)
		rc = state_new(&n->machine);
	if (rc == 0 && is.index < n->snapshot.index && !n->wounded)
		sim_fail(s, "node %" PRIu64 " starts from snapshot %" PRIu64 ", its disk had %" PRIu64, n->id,
			 is.index, n->snapshot.index);
	n->snapshot = is;
	return rc;
}

const struct album_file *snapshot_newest(struct node *n, struct raft_snapshot *ret)
{
	const struct snapshot_folder f = folder_of(n);
	struct hash256 digest;
	uint64_t bytes;
	int file = snapshot_folder_newest(&f, ret, &bytes, &digest);

	return file < 0 ? NULL : &n->album.files[file];
}

bool snapshot_rot(struct sim *s, struct node *n)
{
	struct raft_snapshot is;
	const struct album_file *file = snapshot_newest(n, &is);

	if (file)
		album_rot(&n->album, (int)(file - n->album.files), &s->rng);
	return file != NULL;
}

bool snapshot_take(struct sim *s, struct node *n, const struct raft_snapshot *what, const uint8_t *bytes,
		   size_t len)
{
	const struct snapshot_folder f = folder_of(n);
	bool rots = !s->calm && sim_chance(s, s->p.wound / 2);
	struct err err = {0};
	void *state = NULL;

	begin_writing(s, n);
	int file = album_ops.open(&n->album, CAME, true);
	int rc = file < 0 ? file : album_ops.append(&n->album, file, bytes, len);
	if (rc != 0)
		return end_writing(s, n, rc, &err);
	if (rots)
		album_rot(&n->album, file, &s->rng);
	rc = snapshot_folder_take(&f, CAME, what, &state, &err);
	n->incoming = state;
	if (rots && rc == 0)
		sim_fail(s, "node %" PRIu64 " takes a snapshot in which a bit has flipped", n->id);
	if (rc == 0 || n->album.has_ended)
		oracle_given(n, what);
	return end_writing(s, n, rots ? 0 : rc, &err) && !rots;
}
