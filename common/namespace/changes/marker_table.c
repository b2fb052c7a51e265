/*
 * The records of markers, and which changes each one waits for. See markers.c.
 */
#include "common/namespace/changes/private.h"

struct key marker_key(struct txn *t, const char *directory)
{
	return key_with_path(key_table(t, TABLE_MARKER), directory);
}

NsMarker *marker_find(struct txn *t, const char *directory)
{
	return t->totals->markers && directory ? txn_get(t, marker_key(t, directory), NS_TYPE(marker)) : NULL;
}

NsMarker *marker_above(struct txn *t, const char *path)
{
	NsMarker *m = NULL;

	while (!m && t->totals->markers && *(path = path_parent(t, path)))
		m = marker_find(t, path);
	return m;
}

bool marker_covers_present(const NsMarker *m)
{
	return m->round_ns >= m->replaced_ns;
}

bool change_is_of_object(const NsChange *c)
{
	return !*c->marks && !path_ends_with(c->path, "/");
}

/* An upload of an earlier version of the directory can end in the middle of a round. */
static bool has_earlier_version(const NsMarker *m, const NsChange *c)
{
	return c->stored_as_of_ns && c->stored_as_of_ns < MIN(m->began_ns, m->round_ns);
}

bool marker_waits_for(const NsMarker *m, const NsChange *c)
{
	const NsChange step = cut_next_step(c);

	if (m->abandoned)
		return c->removed || c->sealed || *c->moves_to;
	bool may_have_object = change_is_of_object(c) && (c->object || c->claimed_ns || c->uncertain);
	bool is_of_cut = m->round_ns && !marker_covers_present(m);
	/* A renamed file brings its age along, so that does not tell whether this round has stored the path. */
	bool is_stored = is_of_cut && (!c->removed || c->closed_ns > m->round_ns) && c->object &&
			 c->settled_ns > MAX(m->began_ns, m->round_ns) && !has_earlier_version(m, c);
	if (m->replaced_ns && may_have_object && !is_stored &&
	    c->since_ns <= (m->round_ns ? m->round_ns : m->replaced_ns))
		return true;
	if (is_of_cut)
		return c->sealed && step.closed_ns < m->replaced_ns;
	return step.first_closed_ns && step.first_closed_ns <= MAX(m->published_ns, m->replaced_ns);
}

int64_t marker_round_of(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_above(t, c->path);

	while (m && (!m->round_ns || m->abandoned || !marker_waits_for(m, c)))
		m = marker_above(t, m->directory);
	return m ? m->round_ns : 0;
}

bool marker_exists_within(struct txn *t, const char *directory)
{
	struct scan s = scan_paths(t, TABLE_MARKER, directory);

	return scan_next(t, &s);
}
