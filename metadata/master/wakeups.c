/*
 * Drives the rounds of common/namespace/wakeups.h. The registry's leader reads its own replicas of the data groups, and sends the
 * results with its replies to heartbeats.
 */
#include <errno.h>

#include "common/base/mem.h"
#include "common/namespace/wakeups.h"
#include "metadata/master/internal.h"

#define ROUND_NS        (HEARTBEAT_NS + NS_PER_S) /* at least, so that each node sees the results */
#define PAGE_NS         (20 * NS_PER_MS)
#define PAGE_NAMESPACES 32u

static int begin_round(struct service *s, const struct state_view *v)
{
	struct record m = {.kind = RECORD_MEMBER};
	int r = 0;

	s->waking.last_namespace = 0;
	s->waking.group = 1;
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &m); first = false) {
		CLEANUP(free_str) char *name = m.member.live ? tell_text(m.name) : NULL;

		if (m.member.live)
			r = name ? wakeups_add_node(s->waking.wakeups, name) : -ENOMEM;
	}
	return r;
}

/* Examines the next namespace of the current group. 1 if there is none, else 0 or -errno. */
static int examine_next(struct service *s)
{
	struct waking *w = &s->waking;
	const struct node *replica = shards_replica(s->c.shards, w->group);

	if (!replica)
		return 1;
	const struct shard_state *state = node_state(replica);
	if (state->format < NAMESPACE_FORMAT_SERVED)
		return 1;
	const struct kv_view *records = shard_records(state);
	uint64_t id = shard_next_namespace(state, w->last_namespace);
	int r = id ? wakeups_examine(w->wakeups, records, state->format, id,
				     shards_time_ns(s->c.shards, w->group))
		   : 1;

	if (kv_error(records))
		return kv_error(records); /* it is tried again with the next page */
	w->last_namespace = id;
	return r;
}

static void examine_page(struct service *s)
{
	struct waking *w = &s->waking;
	int r = 0;

	for (unsigned i = 0; r >= 0 && i < PAGE_NAMESPACES && w->group <= DATA_GROUPS_MAX; i++) {
		r = examine_next(s);
		if (r == 1) {
			w->group++;
			w->last_namespace = 0;
		}
	}
}

void waking_on_timer(struct loop_timer *t)
{
	struct service *s = CONTAINER_OF(t, struct service, waking.timer);
	struct waking *w = &s->waking;
	CLEANUP(state_view_free) struct state_view *v = NULL;

	if (!w->wakeups)
		w->wakeups = wakeups_new();
	if (!w->wakeups || !s->c.shards || !is_leader(s) ||
	    (!w->group && (state_view_new(node_state(s->c.node), &v) != 0 || begin_round(s, v) != 0))) {
		w->wakeups = wakeups_free(w->wakeups);
		w->group = 0;
		loop_timer_set(s->c.loop, t, loop_now_ns(s->c.loop) + NS_PER_S);
		return;
	}
	examine_page(s);
	if (w->group > DATA_GROUPS_MAX) {
		wakeups_end_round(w->wakeups);
		w->group = 0;
	}
	loop_timer_set(s->c.loop, t, loop_now_ns(s->c.loop) + (w->group ? PAGE_NS : ROUND_NS));
}

void waking_add_to_reply(const struct service *s, const char *node, Larder__V1__HeartbeatReply *reply)
{
	if (s->waking.wakeups)
		reply->wakeups = wakeups_for(s->waking.wakeups, node, &reply->n_wakeups);
	for (uint32_t number = 1; s->c.shards && number <= DATA_GROUPS_MAX; number++)
		if (!*shards_error(s->c.shards, number))
			reply->watched_groups |= 1u << (number - 1);
}
