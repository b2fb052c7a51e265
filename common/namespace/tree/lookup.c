/*
 * Resolves paths and lists directories.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/tree/private.h"
#include "common/namespace/undo/undo.h"

#define LIST_BYTES_MAX (1u << 20)

/* Gives the hidden directory @n a conflict name. */
static void tree_set_hidden_aside(struct txn *t, NsInode *n)
{
	char *from = inode_path(t, n), *name = conflict_name(t, from, n);

	marker_reveal(t, n);
	conflict_count(t, from);
	entry_add(t, entry_remove(t, n)->id, name, n);
	tree_record_moves(t, from, inode_path(t, n), n);
}

static NsInode *directory_get(struct txn *t, uint64_t id)
{
	NsInode *dir = inode_find(t, id);

	txn_require(t, dir, -ENOENT);
	txn_require(t, S_ISDIR(dir->mode), -ENOTDIR);
	return dir;
}

/* A hidden directory counts as absent. It makes way for a request that may use its name. */
static NsInode *find_visible(struct txn *t, uint64_t dir, const char *name)
{
	NsInode *n = entry_find(t, dir, name);

	if (n && n->stands_in)
		stand_in_check(t, n);
	if (!n || !ns_is_invisible(n))
		return n;
	if (t->kv && t->q->op != NS_OP(REMOVE)) {
		listing_need_marker(t, n);
		tree_set_hidden_aside(t, n);
	}
	return NULL;
}

/* A directory on the way to a name is confirmed with that name. A change follows the kernel's lookup. */
static bool needs_confirmation(struct txn *t, const NsInode *found, bool is_last)
{
	return !found || !S_ISDIR(found->mode) ||
	       (is_last && t->q->op == NS_OP(LOOKUP) && listing_covers_directories(t) &&
		!delegation_covers(t, found));
}

struct place tree_resolve(struct txn *t, uint64_t start, const char *path, bool make_parents)
{
	struct place p = {.dir = directory_get(t, start)};
	char *rest = txn_printf(t, "%s", path);

	stand_in_check(t, p.dir);
	for (;; p.dir = p.found) {
		p.name = strsep(&rest, "/");
		p.found = find_visible(t, p.dir->id, p.name);
		if (p.found)
			delegation_check_found(t, p.found);
		else
			delegation_check(t, p.dir);
		if (needs_confirmation(t, p.found, !rest) && !is_delegated_request(t) &&
		    !delegation_covers(t, p.dir))
			listing_need_name(t, p.dir, p.name, p.found);
		items_note_name(t, p.dir->id, p.name, p.found);
		if (!rest)
			return p;
		if (!p.found) {
			txn_require(t, make_parents, -ENOENT);
			p.found = inode_new(t, S_IFDIR);
			p.found->implicit = true;
			entry_add(t, p.dir->id, p.name, p.found);
		}
		txn_require(t, S_ISDIR(p.found->mode), -ENOTDIR);
	}
}

static void lease_entries(struct txn *t, uint64_t dir)
{
	size_t bytes = 0;

	for (struct scan s = entry_scan(t, dir); bytes < LIST_BYTES_MAX / 2 && scan_next(t, &s);) {
		const NsInode *n = inode_get(t, get_le64(s.value.p));
		if (ns_is_unlisted(n))
			continue;
		bytes += larder__ns__inode__get_packed_size(n);
		(void)txn_note(t, NS_ITEM(NAME), dir, n->name, false);
		(void)txn_note(t, NS_ITEM(INODE), n->id, "", false);
	}
}

void ns_op_lookup(struct txn *t)
{
	const struct place p = *t->q->path ? tree_resolve(t, t->q->inode, t->q->path, false)
					   : (struct place){.found = links_get(t, t->q->inode)};

	t->reply.inode = p.found;
	txn_require(t, p.found, -ENOENT);
	delegation_check_found(t, p.found);
	if (!p.dir)
		(void)txn_note(t, NS_ITEM(INODE), t->q->inode, "", false);
	else if (t->q->session && !t->reply.n_imports && p.dir->entries > 1 &&
		 p.dir->entries <= MIN(t->q->count, PAGE_RECORDS))
		lease_entries(t, p.dir->id);
}

void ns_op_list(struct txn *t)
{
	struct scan s = entry_scan(t, t->q->inode);
	size_t limit = t->q->count ? MIN(t->q->count, PAGE_RECORDS) : PAGE_RECORDS, bytes = 0;
	const NsInode *adopted = NULL;

	t->reply.inode = directory_get(t, t->q->inode);
	delegation_check_listing(t, t->reply.inode);
	t->reply.path = (t->q->importing ? stand_in_store_path : inode_path)(t, t->reply.inode);
	if (!t->q->importing)
		listing_need(t, t->reply.inode);
	key_add(&s.at, t->q->path, strnlen(t->q->path, NS_NAME_MAX + 2));
	t->reply.entries = txn_alloc(t, limit * sizeof(NsInode *));
	while ((t->reply.more = scan_next(t, &s)) && t->reply.n_entries < limit && bytes < LIST_BYTES_MAX) {
		NsInode *n = inode_get(t, get_le64(s.value.p));
		if (n->is_kept || (ns_is_invisible(n) && !t->q->importing))
			continue;
		adopted = delegation_recall_listed(t, n) ? n : adopted;
		bytes += larder__ns__inode__get_packed_size(n);
		t->reply.entries[t->reply.n_entries++] = n;
		if (t->q->with_items && !ns_is_invisible(n) && bytes < LIST_BYTES_MAX / 2)
			items_note_name(t, n->parent, n->name, n);
	}
	if (adopted)
		delegation_check(t, adopted);
	if (t->q->with_items && t->q->session &&
	    !t->reply.more) { /* the node can then list it from its leases */
		(void)txn_note(t, NS_ITEM(INODE), t->q->inode, "", false);
		(void)txn_note(t, NS_ITEM(NAMES), t->q->inode, "", false);
	}
}

void tree_check_expected(struct txn *t, const NsInode *found)
{
	const NsInode *e = t->q->expected;

	txn_require(t, !found || !t->q->exclusive, -EEXIST);
	txn_require(t, !e || (found && found->id == e->id && found->version == e->version), -ECANCELED);
}

NsInode *tree_find_key(struct txn *t, const char *path)
{
	NsInode *n = inode_get(t, NS_ROOT);

	for (char *rest = txn_printf(t, "%s", path); n && rest;) {
		txn_require(t, S_ISDIR(n->mode), -ENOTDIR);
		n = tree_resolve(t, n->id, strsep(&rest, "/"), false).found;
	}
	txn_require(t, !n || !S_ISDIR(n->mode), -EISDIR);
	return n;
}

void tree_need_for_removal(struct txn *t, const struct place *p)
{
	/* tree_resolve() has done that for other entries. */
	if (txn_has(t, NS_EMPTIED_PARENTS) && S_ISDIR(p->found->mode) && p->dir->parent &&
	    p->dir->entries == 1 && (!t->q->prefixes || t->q->keeps_parent) && !t->q->n_changes)
		listing_need_name(t, p->dir, p->name, p->found);
}
