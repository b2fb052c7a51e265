#include "metadata/node/group0.h"

#include <errno.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "metadata/node/internal.h"
#include "metadata/state/command.h"
#include "metadata/state/state.h"

#define LOOK_NS NS_PER_S        /* between two looks at the time */
#define TICK_NS (60 * NS_PER_S) /* without a command, before a tick tells the others the time */

/* ---- the table: each function has a twin in state.h ---- */

static int op_make(void **ret)
{
	struct state *s = NULL;
	int r = state_new(&s);

	if (r == 0)
		*ret = s;
	return r;
}

static void *op_free(void *state)
{
	return state_free(state);
}

static int op_apply(void *state, uint64_t index, const void *entry, size_t len, struct machine_answer *ret)
{
	struct state_answer a = {0};
	int r = state_apply(state, index, entry, len, &a);

	if (r == 0)
		*ret = (struct machine_answer){a.bytes, a.len};
	return r;
}

static uint64_t op_hash(const void *state)
{
	return state_status(state).hash;
}

static int64_t op_time_ns(const void *state)
{
	return state_status(state).time_ns;
}

static int op_view(void *state, void **ret)
{
	struct state_view *v = NULL;
	int r = state_view_new(state, &v);

	if (r == 0)
		*ret = v;
	return r;
}

static void *op_view_free(void *view)
{
	return state_view_free(view);
}

static int op_saver_new(void *view, void **ret)
{
	struct state_saver *s = NULL;
	int r = state_saver_new(view, &s);

	if (r == 0)
		*ret = s;
	return r;
}

static size_t op_saver_read(void *saver, void *out, size_t room)
{
	return state_saver_read(saver, out, room);
}

static void *op_saver_free(void *saver)
{
	return state_saver_free(saver);
}

static int op_loader_new(void **ret)
{
	struct state_loader *l = NULL;
	int r = state_loader_new(&l);

	if (r == 0)
		*ret = l;
	return r;
}

static int op_loader_write(void *loader, const void *bytes, size_t len, struct err *err)
{
	return state_loader_write(loader, bytes, len, err);
}

static int op_loader_end(void *loader, void **ret_state, struct err *err)
{
	struct state *s = NULL;
	int r = state_loader_end(loader, &s, err);

	if (r == 0)
		*ret_state = s;
	return r;
}

static void *op_loader_free(void *loader)
{
	return state_loader_free(loader);
}

const struct machine group0_machine = {
	.format = STATE_FORMAT,
	.make = op_make,
	.free = op_free,
	.apply = op_apply,
	.hash = op_hash,
	.time_ns = op_time_ns,
	.view = op_view,
	.view_free = op_view_free,
	.saver_new = op_saver_new,
	.saver_read = op_saver_read,
	.saver_free = op_saver_free,
	.loader_new = op_loader_new,
	.loader_write = op_loader_write,
	.loader_end = op_loader_end,
	.loader_free = op_loader_free,
};

/* ---- the time ---- */

/* The time of the group at this moment. It goes on from what the last command said, by a clock that nobody can set: if the wall
 * clock of whoever leads were believed, all leases would end when it jumps. Only a member that has heard no command since
 * it started cannot know how long ago the last one was, and asks the wall clock. */
static int64_t group_time(struct node *n, int64_t wall_ns)
{
	uint64_t term = raft_status(n->core).term;
	int64_t latest_ns = state_status(n->state).time_ns, now_ns = loop_now_ns(n->c.loop);

	if (n->time_term != term)
		n->time = n->heard.at_ns ? n->heard : (struct slew){MAX(latest_ns, wall_ns), now_ns};
	n->time_term = term;
	return MAX(latest_ns, slew_to(&n->time, wall_ns, now_ns));
}

/* ---- proposing ---- */

int group0_propose(struct node *n, struct node_request *r, void *entry, uint32_t len, int64_t wall_ns)
{
	int rc = state_admits(node_state(n), entry, len);

	if (rc)
		return rc;
	state_stamp(entry, len, group_time(n, wall_ns));
	r->entry = entry;
	r->len = len;
	node_propose(n, r);
	return 0;
}

/* ---- what is due by time ---- */

struct group0_ticker {
	struct loop *loop;
	struct node *node;
	int64_t (*wall_ns)(void *arg);
	void *arg;
	struct loop_timer timer;
	struct node_request request;
	bool asked; /* the last one was not answered yet */
	uint8_t entry[STATE_TICK_MAX];
};

static void on_answer(struct node_request *r, int status, const struct machine_answer *a)
{
	(void)status, (void)a; /* if it failed, the next look finds the same */
	CONTAINER_OF(r, struct group0_ticker, request)->asked = false;
}

static void on_look(struct loop_timer *timer)
{
	struct group0_ticker *t = CONTAINER_OF(timer, struct group0_ticker, timer);
	const struct state *s = node_state(t->node);

	loop_timer_set(t->loop, timer, loop_now_ns(t->loop) + LOOK_NS);
	if (t->asked || node_status(t->node).raft.role != RAFT_LEADER)
		return;
	int64_t now = group_time(t->node, t->wall_ns(t->arg));
	if (state_due_ns(s) > now && now - state_status(s).time_ns < TICK_NS)
		return;
	size_t len = state_tick(now, t->entry);
	t->request = (struct node_request){.entry = t->entry, .len = (uint32_t)len, .done = on_answer};
	t->asked = true;
	node_propose(t->node, &t->request);
}

int group0_ticker_new(struct loop *l, struct node *n, int64_t (*wall_ns)(void *arg), void *arg,
		      struct group0_ticker **ret)
{
	struct group0_ticker *t = mem_calloc(1, sizeof *t);

	if (!t)
		return -ENOMEM;
	t->loop = l;
	t->node = n;
	t->wall_ns = wall_ns;
	t->arg = arg;
	loop_timer_init(&t->timer, on_look);
	loop_timer_set(l, &t->timer, loop_now_ns(l) + LOOK_NS);
	*ret = t;
	return 0;
}

struct group0_ticker *group0_ticker_free(struct group0_ticker *t)
{
	if (!t)
		return NULL;
	loop_timer_set(t->loop, &t->timer, LOOP_NEVER);
	if (t->asked)
		node_forget(t->node, &t->request);
	return mem_free(t);
}
