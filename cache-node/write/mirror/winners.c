/*
 * After a conflict, a program may go on to replace or delete the file, as an editor does with its backup. It has never seen the
 * other writer's object, so that is copied aside first.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"

static struct winner *winner_at(struct volume_mirror *m, const char *path)
{
	ASSERT_LOCKED(&m->lock);
	for (struct winner *w = m->winners; w < m->winners + WINNERS_MAX; w++)
		if (path ? w->path && strcmp(w->path, path) == 0 : !w->path)
			return w;
	return NULL;
}

/* Takes @path. NULL frees the slot. */
static void set_path(struct volume_mirror *m, struct winner *w, char *path)
{
	m->winner_count += (unsigned)((path != NULL) - (w->path != NULL));
	(void)mem_free(w->path);
	w->path = path;
}

void winner_note(struct volume *v, const char *path, const NsObject *loser)
{
	struct volume_mirror *m = v->mirror;

	LOCK_GUARD(&m->lock);
	struct winner *w = winner_at(m, path);
	if (!w && !(w = winner_at(m, NULL)))
		w = &m->winners[m->next_winner++ % WINNERS_MAX];
	set_path(m, w, mem_strdup(path));
	w->loser = loser ? ns_validator(loser) : (struct validator){0};
}

void winner_note_rename(struct volume *v, const char *from, const char *to)
{
	struct volume_mirror *m = v->mirror;
	size_t len = strlen(from);

	if (!m->winner_count || !len || !*to)
		return;
	LOCK_GUARD(&m->lock);
	for (struct winner *w = m->winners; w < m->winners + WINNERS_MAX; w++)
		if (w->path && strncmp(w->path, from, len) == 0 && (!w->path[len] || from[len - 1] == '/'))
			set_path(m, w, mem_printf("%s%s", to, w->path + len));
}

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* Spares the other files a lookup. An empty @name is not known. */
static bool may_be_winner(struct volume_mirror *m, const char *name)
{
	if (!m->winner_count)
		return false;
	LOCK_GUARD(&m->lock);
	for (const struct winner *w = m->winners; w < m->winners + WINNERS_MAX; w++)
		if (w->path && (!*name || strcmp(last_name(w->path), last_name(name)) == 0))
			return true;
	return false;
}

void volume_note_seen(struct volume *v, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	struct volume_mirror *m = v->mirror;
	char path[NS_PATH_MAX + 1];

	if (!m->winner_count || mirror_lookup(v, NULL, inode, "", &found) != 0 || !found->inode->whole ||
	    !may_be_winner(m, found->inode->name) || volume_path(v, inode, path) != 0)
		return;
	const struct validator seen = ns_validator(found->inode->object);

	LOCK_GUARD(&m->lock);
	struct winner *w = winner_at(m, path);
	if (w && !validator_equal(&seen, &w->loser))
		set_path(m, w, NULL);
}

static bool is_winner(struct volume_mirror *m, const char *path)
{
	LOCK_GUARD(&m->lock);
	return winner_at(m, path) != NULL;
}

int winner_keep(struct volume *v, struct volume_name name)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	struct wait w = wait_begin(v, EVENT_NONE, STALL_TIMEOUT_NS);
	char path[NS_PATH_MAX + 1];

	if (!may_be_winner(v->mirror, name.path) || !ns_format_has(v->format, NS_KEPT_WINNERS))
		return 0;
	int r = mirror_lookup(v, NULL, name.dir, name.path, &found);
	if (!r)
		r = volume_path(v, found->inode->id, path);
	if (r || !is_winner(v->mirror, path))
		return r == -ENOENT || r == -ESTALE ? 0 : r;
	do {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		r = volume_send(v, NULL, (NsRequest){NS_REQUEST(KEEP_WINNER), .inode = found->inode->id},
				&reply);
	} while (r == -EBUSY && wait_next(&w) == 0);
	if (r && r != -EXDEV)
		return r == -ESTALE ? 0 : r;
	LOCK_GUARD(&v->mirror->lock);
	struct winner *kept = winner_at(v->mirror, path);
	if (kept)
		set_path(v->mirror, kept, NULL);
	return 0;
}
