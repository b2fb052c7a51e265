/*
 * borrow - a new hard link or copy reads the object of another file until it has its own. See borrow.c.
 */
#ifndef COMMON_NAMESPACE_BORROW_H
#define COMMON_NAMESPACE_BORROW_H

#include "common/namespace/messages.h"

static inline bool ns_is_borrowing(const NsInode *n)
{
	return n->borrowed_from && *n->borrowed_from && n->object && n->object->spilled;
}

/* Whether it takes only the bytes, and not the attributes of that object. */
static inline bool ns_is_borrowed_copy(const NsInode *n)
{
	return ns_is_borrowing(n) && !n->whole && !n->link_id;
}

#endif
