/*
 * grants - what nodes and masters both know of the grants of a delegation (docs/design/delegation.md).
 */
#ifndef COMMON_NAMESPACE_GRANTS_H
#define COMMON_NAMESPACE_GRANTS_H

#include <sys/stat.h>

#include "common/namespace/format.h"
#include "common/namespace/messages.h"

#define NS_DELEGATED_FILES_MAX 512u  /* stored files of one grant; each can cost every node two notices */
#define NS_RELISTED_NAMES_MAX  4096u /* a larger directory is not listed again for the sake of a grant */

/* How many entries one request may revoke. Each costs every session two notices, which the masters have to make at once. */
static inline size_t ns_revocable_entries(size_t sessions)
{
	return ((size_t)1 << 17) / (sessions ? sessions : 1);
}

/* As far as its record tells, whether @n can be granted for its removal. */
static inline bool ns_is_plain_stored_file(const NsInode *n)
{
	return (n->whole || S_ISLNK(n->mode)) && n->object && !n->object->spilled && !n->lease &&
	       !n->suspended_lease && !n->link_id && !n->conflict_ns && !n->is_winner && !n->archived_ns &&
	       !n->rights_unknown && !n->rights_pending;
}

/* Whether the masters apply only a prefix of the log of @d, and nothing once that was abandoned. */
static inline bool ns_takes_prefix(uint32_t format, const NsDelegation *d)
{
	return ns_format_has(format, NS_ADOPTIONS) && !d->synchronous;
}

#endif
