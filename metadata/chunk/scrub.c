/* Reading chunks whole: roots for their names, and all of them, slowly and again and again, to find those that have rotted. */
#include <errno.h>

#include "metadata/chunk/internal.h"

#define PIECES_A_TICK 4u

void scrub_judge(struct keeper *k, const struct shelf_file *f, int status)
{
	struct chunk *c = keeper_copy(k, f);
	const struct short_hash name = short_hash(&f->hash);
	struct err err = {0};

	if (!c || !shelf_is_damage(status))
		return;
	(void)err_set(&err, -ERR_CORRUPT, "chunk %s is damaged, and will be fetched again: %s", name.text,
		      err_text(status));
	k->c.ops->trouble(k->c.owner, &err);
	k->counts.rotten++;
	keeper_lose(k, c);
	struct keeper_job *j = keeper_job_new(k, SHELF_REMOVE, f);
	if (j)
		keeper_run(k, j);
}

/* ---- roots ---- */

static void read_root(struct keeper *k, const struct chunk *c)
{
	const struct shelf_file file = file_of(c);
	struct keeper_job *j = keeper_job_new(k, SHELF_NAMES, &file);

	if (!j)
		return;
	j->shelf.len = c->bytes;
	k->reads_root = true;
	if (c->state == CHUNK_STAGED)
		intake_seal(k);
	keeper_run(k, j);
}

void scrub_root_read(struct keeper *k, const struct keeper_job *j)
{
	const struct shelf_job *s = &j->shelf;
	struct chunk *c = keeper_copy(k, &s->files[0]);
	int r = s->status;

	k->reads_root = false;
	if (!c || c->place != PLACE_UNREAD)
		return;
	/* One that names more than there may be is taken for none, by every master alike. */
	if (!r || r == -EINVAL)
		r = ledger_read(&k->ledger, c, s->names,
				r || s->name_count > k->c.chunks_max ? 0 : s->name_count);
	if (r && !shelf_is_damage(r))
		k->root_not_before_ns = k->now_ns + KEEPER_TICK_NS;
	scrub_judge(k, &s->files[0], r);
}

/* ---- rot ---- */

void scrub_on_doubt(struct keeper *k, const struct hash256 *hash)
{
	struct scrub *s = &k->scrub;

	for (uint32_t i = 0; i < s->doubt_count; i++)
		if (hash256_compare(&s->doubts[i], hash) == 0)
			return;
	if (s->doubt_count < DOUBTS_MAX)
		s->doubts[s->doubt_count++] = *hash;
}

/* One that somebody doubts, or the one whose turn it is; NULL: none. */
static struct chunk *next_to_look_at(struct keeper *k)
{
	struct scrub *s = &k->scrub;
	struct chunk *c;

	s->is_urgent = true;
	while (s->doubt_count) {
		c = ledger_find(&k->ledger, &s->doubts[--s->doubt_count]);
		if (c && c->state == CHUNK_HELD)
			return c;
	}
	s->is_urgent = false;
	c = ledger_first(&k->ledger, PLACE_KEPT);
	return c && c->state == CHUNK_HELD && (!c->checked_ns || k->now_ns - c->checked_ns >= k->c.scrub_ns)
		       ? c
		       : NULL;
}

static void look_on(struct keeper *k)
{
	struct scrub *s = &k->scrub;
	const struct chunk *c = s->sum ? keeper_copy(k, &s->file) : NULL;

	if (!c || (s->doubt_count && !s->is_urgent)) {
		s->sum = hash256_sum_free(s->sum);
		c = next_to_look_at(k);
		if (!c || hash256_sum_new(&s->sum) != 0)
			return;
		s->file = file_of(c);
		s->offset = 0;
	}
	struct keeper_job *j = s->is_urgent || s->allowance ? keeper_job_new(k, SHELF_SCRUB, &s->file) : NULL;
	if (!j)
		return;
	j->shelf.offset = s->offset;
	j->shelf.length = c->bytes;
	j->shelf.len = (uint32_t)MIN(c->bytes - s->offset, k->c.piece_bytes);
	j->shelf.sum = s->sum;
	s->allowance -= !s->is_urgent;
	s->is_running = true;
	keeper_run(k, j);
}

void scrub_looked(struct keeper *k, const struct keeper_job *j)
{
	struct scrub *s = &k->scrub;
	struct chunk *c = keeper_copy(k, &s->file);

	s->is_running = false;
	s->offset += j->shelf.len;
	if (!j->shelf.status && s->offset < j->shelf.length)
		return;
	s->sum = hash256_sum_free(s->sum);
	if (c && !j->shelf.status) {
		c->checked_ns = MAX(k->now_ns, 1);
		if (c->place == PLACE_KEPT)
			ledger_move(&k->ledger, c, false);
	}
	scrub_judge(k, &s->file, j->shelf.status);
}

void scrub_tick(struct keeper *k)
{
	k->scrub.allowance = PIECES_A_TICK;
}

void scrub_go_on(struct keeper *k)
{
	const struct chunk *root = ledger_first(&k->ledger, PLACE_UNREAD);

	if (root && !k->reads_root && k->now_ns >= k->root_not_before_ns)
		read_root(k, root);
	if (!k->scrub.is_running)
		look_on(k);
}
