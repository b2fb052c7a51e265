#include "cache-node/write/client/batcher.h"

#include <errno.h>

#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/namespace/batch.h"

#define REQUEST_BYTES_MAX 4096u
#define OVERTAKE_NS \
	(10 * NS_PER_MS) /* a call that takes longer may be held for another node, and delays nobody else */
#define LAZY_NS    (5 * NS_PER_MS)
#define PATIENT_NS (25 * NS_PER_MS)
#define ASK_ALONE  1 /* as a result: the batch's reply had no room for it */

struct queued_call {
	struct list link; /* batch_lane.queue, or the batch that it is in */
	struct slice request;
	int64_t not_before_ns, deadline_ns;
	pthread_cond_t wake;
	bool taken, done;
	int result;
	struct namespace_reply reply;
	struct err *err;
};

static struct queued_call *call_at(struct list *l)
{
	return LIST_ENTRY(l, struct queued_call, link);
}

static void distribute(struct list *calls, int result, const struct namespace_reply *reply,
		       const struct err *err)
{
	struct slice rest = {reply->bytes, reply->len}, part = {0};

	list_for_each (l, calls) {
		struct queued_call *c = call_at(l);
		if (result)
			c->result = err_set(c->err, result, "%s", err_words(err, result));
		else if (!batch_next(&rest, &part) || !part.len)
			c->result = ASK_ALONE;
		else if (!(c->reply = (struct namespace_reply){mem_dup(part.p, part.len), part.len}).bytes)
			c->result = err_set(c->err, -ENOMEM, "out of memory");
		else
			c->result = 0;
	}
}

static unsigned ms_until(int64_t deadline_ns)
{
	return (unsigned)MAX((deadline_ns - clock_mono_ns()) / NS_PER_MS + 1, 1);
}

static void send_calls(struct batcher *b, bool mutation, struct list *calls)
{
	struct namespace_reply batch = {0}, reply = {0};
	int64_t deadline_ns = INT64_MAX;
	struct err err = {0};
	int r = 0;

	list_for_each (l, calls) {
		r = r ? r : batch_add(&batch, call_at(l)->request);
		deadline_ns = MIN(deadline_ns, call_at(l)->deadline_ns);
	}
	if (!r)
		r = b->next->call(b->next, mutation, (struct slice){batch.bytes, batch.len},
				  ms_until(deadline_ns), &reply, &err);
	distribute(calls, r, &reply, &err);
	(void)mem_free(batch.bytes);
	(void)mem_free(reply.bytes);
}

/* Wakes the caller that is to send the next batch. */
static void pass_turn(struct batch_lane *lane)
{
	list_for_each (l, &lane->queue) {
		if (l->next != &lane->queue && call_at(l)->not_before_ns)
			continue;
		(void)pthread_cond_signal(&call_at(l)->wake);
		return;
	}
}

/* Sends @own and what is queued with it. Releases the lock meanwhile. */
static void send_queued(struct batcher *b, bool mutation, struct queued_call *own)
{
	struct batch_lane *lane = &b->lanes[mutation];
	struct list calls;

	list_init(&calls);
	list_remove(&own->link);
	list_push_front(&lane->queue, &own->link);
	for (unsigned count = 0; count < BATCH_PARTS_MAX && !list_empty(&lane->queue); count++) {
		struct queued_call *c = call_at(lane->queue.next);
		list_remove(&c->link);
		list_push_back(&calls, &c->link);
		c->taken = true;
	}
	lane->calls++;
	lane->sent_ns = clock_mono_ns();
	(void)pthread_mutex_unlock(&b->lock);
	send_calls(b, mutation, &calls);
	(void)pthread_mutex_lock(&b->lock);
	lane->calls--;
	pass_turn(lane);
	while (!list_empty(&calls)) {
		struct queued_call *c = call_at(calls.next);
		list_remove(&c->link);
		c->done = true;
		(void)pthread_cond_signal(&c->wake);
	}
}

static void await_reply(struct batcher *b, bool mutation, struct queued_call *c)
{
	struct batch_lane *lane = &b->lanes[mutation];

	LOCK_GUARD(&b->lock);
	c->taken = c->done = false;
	list_push_back(&lane->queue, &c->link);
	while (!c->done) {
		int64_t turn_ns =
			c->taken ? INT64_MAX
				 : MAX(c->not_before_ns, lane->calls ? lane->sent_ns + OVERTAKE_NS : 0);
		if (turn_ns <= clock_mono_ns())
			send_queued(b, mutation, c);
		else
			clock_cond_wait_until(&c->wake, &b->lock, turn_ns);
	}
}

static int call(struct batcher *b, bool mutation, struct queued_call *c, struct namespace_reply *ret)
{
	c->result = ASK_ALONE;
	clock_cond_init(&c->wake);
	/* A batch has the shortest timeout of its requests. */
	for (bool again = c->request.len <= REQUEST_BYTES_MAX; again;) {
		await_reply(b, mutation, c);
		again = c->result == -ETIMEDOUT && c->deadline_ns - clock_mono_ns() > NS_PER_S;
	}
	(void)pthread_cond_destroy(&c->wake);
	*ret = c->reply;
	return c->result == ASK_ALONE
		       ? b->next->call(b->next, mutation, c->request, ms_until(c->deadline_ns), ret, c->err)
		       : c->result;
}

static int call_prompt(struct namespace_channel *channel, bool mutation, struct slice request,
		       unsigned timeout_ms, struct namespace_reply *ret, struct err *err)
{
	struct queued_call c = {
		.request = request, .deadline_ns = clock_mono_ns() + timeout_ms * NS_PER_MS, .err = err};

	return call(CONTAINER_OF(channel, struct batcher, prompt), mutation, &c, ret);
}

static struct queued_call delayed_call(struct slice request, int64_t delay_ns, unsigned timeout_ms,
				       struct err *err)
{
	int64_t now_ns = clock_mono_ns();

	return (struct queued_call){.request = request,
				    .not_before_ns = now_ns + delay_ns,
				    .deadline_ns = now_ns + timeout_ms * NS_PER_MS,
				    .err = err};
}

static int call_lazy(struct namespace_channel *channel, bool mutation, struct slice request,
		     unsigned timeout_ms, struct namespace_reply *ret, struct err *err)
{
	struct queued_call c = delayed_call(request, LAZY_NS, timeout_ms, err);

	return call(CONTAINER_OF(channel, struct batcher, lazy), mutation, &c, ret);
}

static int call_patient(struct namespace_channel *channel, bool mutation, struct slice request,
			unsigned timeout_ms, struct namespace_reply *ret, struct err *err)
{
	struct queued_call c = delayed_call(request, PATIENT_NS, timeout_ms, err);

	return call(CONTAINER_OF(channel, struct batcher, patient), mutation, &c, ret);
}

void batcher_init(struct batcher *b, struct namespace_channel *next)
{
	*b = (struct batcher){.prompt = {next->dataset, call_prompt},
			      .lazy = {next->dataset, call_lazy},
			      .patient = {next->dataset, call_patient},
			      .next = next,
			      .lock = PTHREAD_MUTEX_INITIALIZER};
	for (size_t i = 0; i < LENGTH(b->lanes); i++)
		list_init(&b->lanes[i].queue);
}
