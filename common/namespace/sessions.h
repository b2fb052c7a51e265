/*
 * sessions - the read leases that the leader of a data group has granted (docs/design/leases.md).
 *
 * A node has one session for each dataset, which it keeps alive with WATCH requests. Replies come with cache items, and the node
 * may rely on each until a WATCH brings the notice that it has changed. The host holds every reply back until the nodes have
 * acknowledged the notices that it depends on, or their sessions have expired.
 *
 * Nothing here is logged or changes a record, so a host that is not the leader uses namespace.h alone. Pure; not thread-safe.
 */
#ifndef COMMON_NAMESPACE_SESSIONS_H
#define COMMON_NAMESPACE_SESSIONS_H

#include "common/namespace/namespace.h"

struct sessions;

/* Sequence numbers. It is empty if `last` is 0. */
struct notice_range {
	uint64_t first, last;
};

/* What a reply waits for. All zero: nothing. */
struct sessions_wait {
	uint64_t dataset, node;
	uint64_t dropped;            /* all nodes have dropped the resets up to this one, */
	struct notice_range depends; /* and what these notices name */
	uint64_t importer;           /* not 0: the number of the import that it waits for, */
	uint64_t import_slot;        /* and where that is noted */
	uint64_t settled_from,
		settled_upto;   /* the kernels of other nodes have too, for the notices in this range */
	int64_t watch_until_ns; /* not 0: it is a WATCH, which waits for a notice until then */
	uint64_t watch_session; /* the session that this WATCH has named */
	bool awaits_sender;     /* its sender has dropped every notice up to .dropped */
};

/* For one term of a leader, which has begun by @mono_ns of a monotonic clock. Owned by the caller; NULL: out of memory. */
MUST_CHECK struct sessions *sessions_new(int64_t mono_ns);

/* Accepts NULL; returns NULL. */
struct sessions *sessions_free(struct sessions *s);

/* Tells the time, and ends the sessions that have expired. Call it before a WATCH is answered, and often while replies are held. */
void sessions_advance(struct sessions *s, int64_t mono_ns);

/* As namespace_apply(). Every entry that the leader applies has to come through here. */
MUST_CHECK int sessions_apply(struct sessions *s, struct kv *kv, uint32_t format, uint64_t dataset,
			      int64_t now_ns, struct slice request, struct namespace_reply *ret,
			      struct sessions_wait *ret_wait);

/* As namespace_query(), once a majority has confirmed the leadership. */
MUST_CHECK int sessions_query(struct sessions *s, const struct kv_view *view, uint32_t format,
			      uint64_t dataset, int64_t now_ns, struct slice request,
			      struct namespace_reply *ret, struct sessions_wait *ret_wait);

/* 1 if @reply may be sent now, which it may have extended; 0 if it has to wait; or -ENOMEM. */
MUST_CHECK int sessions_release(struct sessions *s, const struct sessions_wait *wait,
				struct namespace_reply *reply);

/* Changes whenever a held reply may have become ready for another reason than time. */
uint64_t sessions_progress(const struct sessions *s);

#endif
