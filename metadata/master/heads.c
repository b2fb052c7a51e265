/*
 * Commands that name chunks wait until a majority holds those. One whose build has ended goes into the log at once: it cannot be
 * carried out any more, but may be a retry of one that was, and is then answered as that one.
 */
#include <errno.h>

#include "common/base/mem.h"
#include "metadata/master/internal.h"

struct named {
	struct keeper_head head;
	struct ask *ask;
	struct slice dataset; /* in the ask's entry */
};

struct named *named_free(struct named *n)
{
	if (n)
		keeper_forget(&n->head);
	return mem_free(n);
}

static struct named *named_new(struct ask *a)
{
	struct named *n = mem_calloc(1, sizeof *n);
	struct command c;
	int r = command_decode(a->entry, a->len, &c);

	CHECK(r == 0);
	if (!n)
		return NULL;
	n->ask = a;
	if (c.kind == COMMAND_VERSION_NOTE) {
		n->dataset = c.version_note.dataset;
		n->head = (struct keeper_head){.build = c.version_note.build, .note = c.version_note.note};
	} else {
		n->dataset = c.head_move.dataset;
		n->head = (struct keeper_head){.build = c.head_move.build, .root = c.head_move.root};
		if (c.kind != COMMAND_HEAD_MOVE)
			n->head.note = c.note;
	}
	list_init(&n->head.node);
	return n;
}

/* 1: its build runs; 0: it has ended; or a negative code with words. */
static int look_at_build(const struct service *s, const struct named *n, struct err *err)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;

	if (state_view_new(node_state(s->c.node), &v) != 0)
		return err_set(err, -ENOMEM, "out of memory");
	if (n->head.build < query_next_id(v))
		return query_build_runs(v, n->dataset, n->head.build);
	/* It must not get into the log: it may have begun by the time it is applied. */
	return err_set(err, -ERR_LEASE_LOST, "there is no build %llu", (unsigned long long)n->head.build);
}

static void go_on(struct ask *a)
{
	struct service *s = a->service;
	struct err err = {0};
	int r = look_at_build(s, a->named, &err);

	if (r < 0)
		ask_fail(a, r, &err);
	else if (r)
		keeper_secure(s->c.keeper, &a->named->head, loop_now_ns(s->c.loop));
	else
		ask_propose(a);
}

static void on_fresh(struct node_request *r, int status, const struct machine_answer *none)
{
	struct ask *a = CONTAINER_OF(r, struct ask, r);
	struct err err = {0};

	(void)none;
	if (status)
		ask_fail(a, not_leader(a->service, &err), &err);
	else
		go_on(a);
}

void heads_begin(struct ask *a)
{
	struct service *s = a->service;
	struct err err = {0};

	a->named = named_new(a);
	if (!a->named) {
		ask_fail(a, err_set(&err, -ENOMEM, "out of memory"), &err);
	} else if (!is_leader(s)) {
		ask_fail(a, not_leader(s, &err), &err);
	} else if (look_at_build(s, a->named, &err) >= 0) {
		go_on(a);
	} else { /* a new leader may not have applied its beginning yet */
		a->r.done = on_fresh;
		node_read(s->c.node, &a->r);
	}
}

void heads_turn(struct service *s)
{
	int64_t now_ns = loop_now_ns(s->c.loop);
	struct err err;
	int r;

	for (struct keeper_head *h; (h = keeper_decided(s->c.keeper, now_ns, &r, &err));) {
		const struct named *n = CONTAINER_OF(h, struct named, head);
		if (r == -EPERM)
			ask_fail(n->ask, not_leader(s, &err), &err);
		else if (r && look_at_build(s, n, NULL) != 0)
			ask_fail(n->ask, r, &err);
		else
			ask_propose(n->ask);
	}
	if (keeper_wants_collection(s->c.keeper, now_ns) && is_leader(s))
		propose_own(s, &(struct command){.kind = COMMAND_COLLECT});
}
