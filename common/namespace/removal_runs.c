#include "common/namespace/removal_runs.h"

#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/records/records.h"

#define GAP_NS          (2 * NS_SECOND) /* ends a series */
#define RUN_MIN         4u
#define ENTRIES_PER_ONE 64u /* that are predicted for each deletion since the last prediction */

static struct scan scan_after(struct txn *t, uint64_t dir, const char *name, bool is_directory)
{
	struct scan s = entry_scan(t, dir);

	key_add(&s.at, name, strlen(name));
	key_add(&s.at, "/", is_directory);
	s.after = true;
	return s;
}

/* Visits up to @limit entries below @top, depth first from @name in @dir on. Returns how many more it could have. */
static size_t walk(struct txn *t, uint64_t top, uint64_t dir, const char *name, size_t limit,
		   void (*visit)(struct txn *t, const NsInode *n))
{
	for (struct scan s = scan_after(t, dir, name, false); limit;) {
		if (scan_next(t, &s)) {
			const NsInode *n = inode_get(t, get_le64(s.value.p));

			visit(t, n);
			limit--;
			if (S_ISDIR(n->mode))
				s = entry_scan(t, dir = n->id);
			continue;
		}
		const NsInode *done = inode_get(t, dir);

		if (dir == top || !done->parent)
			break;
		s = scan_after(t, dir = done->parent, done->name, true);
	}
	return limit;
}

/* The deepest directory that contains both. @top may have been deleted, and then was in @dir or nearby. */
static uint64_t common_directory(struct txn *t, uint64_t top, uint64_t dir)
{
	const NsInode *n = top == dir ? NULL : inode_find(t, top);

	while (n && n->parent && !inode_is_within(t, dir, n->id))
		n = inode_get(t, n->parent);
	return n ? n->id : dir;
}

static const NsCacheItem *removed_name(const struct txn *t)
{
	for (const struct txn_item *i = t->items; i; i = i->next)
		if (i->item.kind == NS_ITEM(NAME) && i->item.changed)
			return &i->item;
	return NULL;
}

void removal_runs_note(struct removal_runs *runs, struct txn *t, int64_t mono_ns, size_t limit,
		       void (*visit)(struct txn *t, const NsInode *n))
{
	const NsCacheItem *removed = removed_name(t);
	uint64_t node = key_hash(t->q->node);
	struct removal_run *run = &runs->items[node % REMOVAL_RUNS_MAX];

	if (!removed)
		return;
	if (run->node != node || mono_ns - run->last_ns > GAP_NS)
		*run = (struct removal_run){.node = node, .top = removed->id};
	run->top = common_directory(t, run->top, removed->id);
	run->last_ns = mono_ns;
	uint64_t unused = ++run->count - run->predicted;

	if (!limit || unused < RUN_MIN)
		return;
	run->predicted = run->count;
	size_t left =
		walk(t, run->top, removed->id, removed->name, MIN(unused * ENTRIES_PER_ONE, limit), visit);

	(void)walk(t, run->top, run->top, "", left,
		   visit); /* programs need not delete in the order of names */
}
