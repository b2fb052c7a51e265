/*
 * wakeups - which nodes have to open which namespaces (docs/design/write-scale.md).
 *
 * A node opens a writable dataset only when it has a use for it. The registry's leader therefore examines all namespaces in rounds,
 * and names a node for the work that nobody does. The results are hints: a wrong one only opens a volume, and a missing one comes
 * with a later round. Pure; not thread-safe.
 */
#ifndef COMMON_NAMESPACE_WAKEUPS_H
#define COMMON_NAMESPACE_WAKEUPS_H

#include "common/namespace/namespace.h"

struct wakeups;

/* Owned by the caller; NULL: out of memory. */
MUST_CHECK struct wakeups *wakeups_new(void);
/* Accepts NULL; returns NULL. */
struct wakeups *wakeups_free(struct wakeups *w);

/* A round begins with one call for each live node, in the order of their names. 0 or -ENOMEM. */
MUST_CHECK int wakeups_add_node(struct wakeups *w, const char *name);
/* Then come the namespaces. 0, -ENOMEM or kv_error(). */
MUST_CHECK int wakeups_examine(struct wakeups *w, const struct kv_view *view, uint32_t format,
			       uint64_t dataset, int64_t now_ns);
/* Its results replace those of the last round. */
void wakeups_end_round(struct wakeups *w);

/* The sorted ids of the namespaces that @node is to open. The caller frees them; NULL if there are none, or memory is exhausted. */
MUST_CHECK uint64_t *wakeups_for(const struct wakeups *w, const char *node, size_t *ret_count);

#endif
