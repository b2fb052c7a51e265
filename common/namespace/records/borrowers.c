/*
 * The index of the files that read another file's object.
 */
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/records/records.h"

/* A directory's key is a prefix of those below it. */
static struct key lender_key(struct txn *t, const char *path)
{
	struct key k = key_table(t, TABLE_BORROWER);

	key_add(&k, path, strnlen(path, KEY_PATH_BYTES));
	key_add(&k, "", !path_ends_with(path, "/"));
	return k;
}

static struct key borrower_key(struct txn *t, const NsInode *n)
{
	struct key k = lender_key(t, n->borrowed_from);

	key_add_number(&k, n->id);
	return k;
}

void borrow_end(struct txn *t, NsInode *n)
{
	if (!n->borrowed_from || !*n->borrowed_from)
		return;
	txn_delete(t, borrower_key(t, n));
	n->borrowed_from = ns_text("");
}

bool borrow_is_unused(struct txn *t, const NsInode *n)
{
	if (!ns_is_borrowing(n) || !n->object->of_link)
		return false;
	const struct extents e = content_get(t, n);
	return extents_are_staged(&e, n->size);
}

NsInode *borrow_first(struct txn *t, const char *path, const NsObject *object, const NsInode *except)
{
	for (struct scan s = scan_prefix(lender_key(t, path));
	     txn_has(t, NS_BORROWING) && scan_next(t, &s);) {
		NsInode *n = inode_find(t, txn_get_number(t, s.at));
		if (n && ns_is_borrowing(n) && (!except || n->id != except->id) &&
		    (object ? same_object(n->object, object)
			    : n->parent && path_is_within(n->object->path, path)))
			return n;
	}
	return NULL;
}

void borrow_register(struct txn *t, const NsInode *n)
{
	txn_put_number(t, borrower_key(t, n), n->id);
}
