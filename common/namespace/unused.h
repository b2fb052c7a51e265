/*
 * unused - whether a namespace has never had a file, so that its Dataset can still get another bucket or prefix,
 * and whether it has no use for a node. Pure.
 */
#ifndef COMMON_NAMESPACE_UNUSED_H
#define COMMON_NAMESPACE_UNUSED_H

#include "common/namespace/format.h"
#include "common/namespace/namespace.h"

/* As the request of SealNamespace: seal the namespace only if it is unused. Masters without NS_UNUSED_SEALS would seal any. */
#define SEAL_UNUSED_REQUEST "unused"

/* 1 if no inode number was ever given out or delegated, and no restore can have hidden that; 0 if not; -errno. */
MUST_CHECK int namespace_is_unused(const struct kv_view *view, uint64_t dataset);

/* The same if it has no entry and nothing pending now. */
[[nodiscard]] int namespace_is_empty(const struct kv_view *view, uint64_t dataset);

/* 1 if @node is a holder of any blob, 0 if not, or -errno. */
MUST_CHECK int namespace_has_holder(const struct kv_view *view, uint64_t dataset, const char *node);

#endif
