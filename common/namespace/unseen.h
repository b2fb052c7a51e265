/*
 * unseen - the `replaceable` of a PUT that was acknowledged without a look at the store. See docs/design/writes.md.
 */
#ifndef COMMON_NAMESPACE_UNSEEN_H
#define COMMON_NAMESPACE_UNSEEN_H

#include "common/namespace/messages.h"

/* Stands for any object that the first upload of the file @inode meets. In a Change, that right stays with
 * `version`, also beside an object that was seen. Format 6. */
static inline NsObject ns_unseen_object(uint64_t inode)
{
	return (NsObject){NS_INIT(object), .size = UINT64_MAX, .version = inode};
}

static inline bool ns_is_unseen(const NsObject *o)
{
	return o && o->size == UINT64_MAX;
}

#endif
