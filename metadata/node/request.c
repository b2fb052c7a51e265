/* Proposals and reads: those of one turn go to the core together, and each gets one answer. */
#include <errno.h>

#include "common/base/mem.h"
#include "metadata/node/internal.h"

#define BATCH_MAX 64u /* proposals in one step */

static struct node_request *first_of(const struct list *l)
{
	return LIST_ENTRY(l->next, struct node_request, node);
}

/* The last thing that is done with @r here. */
static void finish(struct node_request *r, int status, const struct machine_answer *a)
{
	static const struct machine_answer none = {NULL, 0};

	list_remove(&r->node);
	r->done(r, status, a ? a : &none);
}

/* Those that are in @l now; what their askers ask next is for later. */
static void finish_all(struct list *l, int status)
{
	struct list all;

	list_init(&all);
	list_splice(&all, l);
	while (!list_empty(&all))
		finish(first_of(&all), status, NULL);
}

static void forget_all(struct list *l)
{
	while (!list_empty(l))
		list_remove(l->next);
}

void node_propose(struct node *n, struct node_request *r)
{
	list_init(&r->node);
	list_push_back(&n->asked, &r->node);
	driver_work_soon(n);
}

void node_read(struct node *n, struct node_request *r)
{
	list_init(&r->node);
	list_push_back(&n->reads, &r->node);
	driver_work_soon(n);
}

void node_forget(struct node *n, struct node_request *r)
{
	(void)n; /* whichever queue of it @r is in */
	list_remove(&r->node);
}

/* ---- proposals ---- */

/* Lets @batch wait for its entries. Older ones may wait for higher indexes: other leaders cut their entries meanwhile. */
static void wait_by_index(struct node *n, struct list *batch)
{
	while (!list_empty(batch)) {
		struct node_request *r = first_of(batch);
		struct list *at = &n->waiting;
		while (at->prev != &n->waiting &&
		       LIST_ENTRY(at->prev, struct node_request, node)->index > r->index)
			at = at->prev;
		list_remove(&r->node);
		list_add_before(at, &r->node);
	}
}

/* Proposes the first @count. 0, and they wait for their entries; or what the core said, and nothing happened. */
static int propose_some(struct node *n, uint32_t count)
{
	struct raft_entry entries[BATCH_MAX];
	struct raft_event e = {.kind = RAFT_PROPOSE, .propose = {entries, count}};
	struct list batch;

	list_init(&batch);
	for (uint32_t i = 0; i < count; i++) {
		struct node_request *r = first_of(&n->taken);
		entries[i] = (struct raft_entry){.kind = RAFT_NORMAL, .len = r->len, .data = r->entry};
		r->index = i; /* in the batch, for others may be forgotten while this steps */
		list_remove(&r->node);
		list_push_back(&batch, &r->node);
	}
	int rc = node_admits(n, entries, count);
	if (!rc)
		rc = driver_step(n, &e);
	list_for_each (at, &batch) {
		struct node_request *r = LIST_ENTRY(at, struct node_request, node);
		r->index += n->proposed;
		r->term = n->proposed_term;
	}
	if (rc) { /* in front again */
		list_splice(&batch, &n->taken);
		list_splice(&n->taken, &batch);
	} else {
		wait_by_index(n, &batch);
	}
	return rc;
}

/* At most as many as one step takes. */
static uint32_t count_asked(const struct node *n)
{
	uint32_t count = 0;

	for (const struct list *at = n->taken.next; at != &n->taken && count < BATCH_MAX; at = at->next)
		count++;
	return count;
}

/* What callbacks ask meanwhile waits for the next turn: one that tries again at once would keep all others waiting. */
static void propose_all(struct node *n)
{
	list_splice(&n->taken, &n->asked);
	while (!list_empty(&n->taken) && !n->failed) {
		uint32_t count = count_asked(n);
		int rc = propose_some(n, count);
		/* All are taken or none: perhaps some would fit, or all but one are good. */
		while (count > 1 && (rc == -EBUSY || rc == -EINVAL)) {
			count = MIN(count / 2, count_asked(n));
			rc = count ? propose_some(n, count) : 0;
		}
		if (rc == -EPERM || rc == -EBUSY || rc == -ENOSPC)
			finish_all(&n->taken, rc == -EPERM ? -EAGAIN : rc);
		else if (rc && !list_empty(&n->taken))
			finish(first_of(&n->taken), rc, NULL);
	}
}

/* Something of @term is committed. What was proposed in an older one and still waits would stand behind it, which no log has. */
static void give_up_older(struct node *n, uint64_t term)
{
	struct list lost;

	if (term <= n->applied_term)
		return;
	n->applied_term = term;
	list_init(&lost);
	list_for_each_safe (at, next, &n->waiting) {
		if (LIST_ENTRY(at, struct node_request, node)->term < term) {
			list_remove(at);
			list_push_back(&lost, at);
		}
	}
	finish_all(&lost, -EAGAIN);
}

void node_answer(struct node *n, const struct raft_entry *e, const struct machine_answer *a)
{
	while (!list_empty(&n->waiting) && first_of(&n->waiting)->index <= e->index) {
		struct node_request *r = first_of(&n->waiting);
		bool is_it = r->index == e->index && r->term == e->term;
		finish(r, is_it ? 0 : -EAGAIN, is_it ? a : NULL);
	}
	give_up_older(n, e->term);
}

void node_jumped(struct node *n, uint64_t term)
{
	while (!list_empty(&n->waiting) && first_of(&n->waiting)->index <= n->applied)
		finish(first_of(&n->waiting), -ECANCELED, NULL);
	give_up_older(n, term);
}

/* ---- reads ---- */

static struct read_group *group_of(struct list *at)
{
	return LIST_ENTRY(at, struct read_group, node);
}

static void finish_group(struct read_group *g, int status)
{
	list_remove(&g->node);
	finish_all(&g->requests, status);
	(void)mem_free(g);
}

static void read_all(struct node *n)
{
	if (n->condition.stands_still && !n->leads) {
		finish_all(&n->reads, -EAGAIN);
		return;
	}
	struct read_group *g = mem_calloc(1, sizeof *g);
	if (!g) {
		finish_all(&n->reads, -EBUSY);
		return;
	}
	g->number = ++n->last_group;
	g->since_ns = loop_now_ns(n->c.loop);
	list_init(&g->requests);
	list_splice(&g->requests, &n->reads);
	list_push_back(&n->groups, &g->node);
	struct raft_event e = {.kind = RAFT_READ, .read = g->number};
	if (n->patience.at_ns == LOOP_NEVER)
		loop_timer_set(n->c.loop, &n->patience, g->since_ns + 2 * n->c.raft.election_ns);
	int rc = driver_step(n, &e);
	/* It may have been answered in the step itself. */
	if (rc && !list_empty(&n->groups) && group_of(n->groups.prev)->number == n->last_group)
		finish_group(group_of(n->groups.prev), rc == -EPERM ? -EAGAIN : rc);
}

void node_read_told(struct node *n, const struct raft_read *r)
{
	list_for_each (at, &n->groups) {
		struct read_group *g = group_of(at);
		if (g->number != r->read)
			continue;
		if (r->status || r->index <= n->applied)
			finish_group(g, r->status);
		else
			g->index = r->index;
		return;
	}
}

void node_moved(struct node *n)
{
	list_for_each_safe (at, next, &n->groups) {
		struct read_group *g = group_of(at);
		if (g->index && g->index <= n->applied)
			finish_group(g, 0);
	}
}

void node_on_patience(struct loop_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, patience);
	int64_t limit_ns = 2 * n->c.raft.election_ns;

	list_for_each_safe (at, next, &n->groups) {
		struct read_group *g = group_of(at);
		if (g->since_ns + limit_ns > loop_now_ns(n->c.loop)) {
			loop_timer_set(n->c.loop, t, g->since_ns + limit_ns);
			return;
		}
		finish_group(g, -EAGAIN);
	}
}

void node_requests_done(struct node *n)
{
	while (!list_empty(&n->groups)) {
		struct read_group *g = group_of(n->groups.next);
		list_remove(&g->node);
		forget_all(&g->requests);
		(void)mem_free(g);
	}
	forget_all(&n->asked);
	forget_all(&n->taken);
	forget_all(&n->waiting);
	forget_all(&n->reads);
}

void node_ask(struct node *n)
{
	if (!list_empty(&n->asked))
		propose_all(n);
	if (!list_empty(&n->reads) && !n->failed)
		read_all(n);
}
