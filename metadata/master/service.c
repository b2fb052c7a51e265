/*
 * A call's way: service_on_call() on a thread of gRPC makes an ask, which goes by the mail to the loop; there it is proposed, read
 * or done, and ask_reply() or ask_fail() end it. Whoever closes the service takes what is in the mail, and nothing comes in after.
 */
#include "metadata/master/service.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/kube/objects.h"
#include "common/namespace/wakeups.h"
#include "metadata/master/internal.h"
#include "metadata/node/member.h"
#include "metadata/state/fields.h"

#define WAITING_MAX 8192u            /* calls that are not answered */
#define BYTES_MAX   (64u << 20)      /* of their entries */
#define ASK_MAX_NS  (60 * NS_PER_S)  /* to wait for a call's answer, whatever its own deadline */
#define LOOK_NS     (20 * NS_PER_MS) /* between two looks at an act under way */

#define ANSWERS_A_TURN 256u /* that the loop writes itself */

static const Larder__V1__Empty empty = LARDER__V1__EMPTY__INIT;

/* ---- ends ---- */

struct rpc_call *ask_release(struct ask *a)
{
	struct service *s = a->service;
	struct rpc_call *call = a->call;

	list_remove(&a->node);
	(void)pthread_mutex_lock(&s->lock);
	s->waiting--;
	s->bytes -= a->len;
	(void)pthread_mutex_unlock(&s->lock);
	namespaces_forget(a);
	(void)named_free(a->named);
	(void)mem_free(a->pod);
	(void)mem_free(a->entry);
	(void)mem_free(a);
	return call;
}

/* One sync may commit all that wait. While the loop wrote so many answers, the others would miss its heartbeats. */
static void spare_the_loop(struct ask *a)
{
	if (++a->service->answers > ANSWERS_A_TURN)
		rpc_pass_on(a->call);
}

void ask_reply(struct ask *a, const ProtobufCMessage *reply)
{
	spare_the_loop(a);
	/* The request goes with the call, and may be a part of the reply. */
	rpc_reply(a->call, reply);
	(void)ask_release(a);
}

void ask_fail(struct ask *a, int status, const struct err *err)
{
	spare_the_loop(a);
	rpc_finish(ask_release(a), status, err);
}

bool is_leader(const struct service *s)
{
	return node_status(s->c.node).raft.role == RAFT_LEADER;
}

int not_leader(const struct service *s, struct err *err)
{
	uint64_t leader = node_status(s->c.node).raft.leader;
	const char *raft_address = leader == RAFT_NOBODY ? NULL : node_address(s->c.node, leader);
	char address[ADDRESS_MAX];

	if (!raft_address)
		return err_set(err, -ERR_NOT_LEADER, "there is no leader; try again");
	api_address(s, raft_address, address);
	return err_set(err, -ERR_NOT_LEADER, "the leader is master %llu, at %s",
		       (unsigned long long)member_number(leader), address);
}

/* ---- commands ---- */

/* The words of a refusal. */
static int refuse(const struct ask *a, const struct answer *answer, struct err *err)
{
	if (answer->code == -ERR_SESSION_ENDED)
		return err_set(
			err, -ERR_SESSION_ENDED,
			"the session has expired, and an earlier attempt may have succeeded; check, then open a new session");
	if (answer->code == -ENOSPC)
		return err_set(err, -ENOSPC,
			       "the masters' state has reached its size limit; delete unused objects");
	for (const struct refusal *r = a->method->refusals; r && r->code; r++) {
		if (r->code != answer->code)
			continue;
		return r->with_value
			       ? err_set(err, r->code, "%s %llu", r->text, (unsigned long long)answer->value)
			       : err_set(err, r->code, "%s", r->text);
	}
	return err_set(err, answer->code, "%s", err_text(answer->code));
}

/* What became of a request that the member took, or refused. */
int say_status(const struct service *s, int status, struct err *err)
{
	switch (status) {
	case -EAGAIN:
		return not_leader(s, err);
	case -EBUSY:
		return err_set(err, -EAGAIN, "the masters are overloaded; try again");
	case -ENOSPC:
		return err_set(
			err, -ENOSPC,
			"the disks of most masters are full, so changes are refused; see larder master status");
	case -ECANCELED:
		return err_set(err, -ETIMEDOUT, "the outcome is unknown; retry with the same request id");
	default:
		return err_set(err, status, "%s", err_text(status));
	}
}

static void on_carried_out(struct node_request *r, int status, const struct machine_answer *said)
{
	struct ask *a = CONTAINER_OF(r, struct ask, r);
	struct answer answer = {0, 0};
	struct err err = {0};

	if (status == 0 && answer_decode(said->bytes, said->len, &answer) != 0)
		answer.code = -EPROTO;
	if (status)
		status = say_status(a->service, status, &err);
	else if (answer.code)
		status = refuse(a, &answer, &err);
	if (status)
		ask_fail(a, status, &err);
	else if (a->method->done)
		a->method->done(a, answer.value);
	else
		ask_reply(a, &empty.base);
}

void ask_propose(struct ask *a)
{
	struct service *s = a->service;
	struct err err = {0};
	int r = a->method->admits ? a->method->admits(a, &err) : 0;

	if (r) {
		ask_fail(a, r, &err);
		return;
	}
	a->r.done = on_carried_out;
	r = group0_propose(s->c.node, &a->r, a->entry, a->len, clock_wall_ns());
	if (r)
		ask_fail(a, err_set(&err, r, "the masters do not support this yet: %s", err_text(r)), &err);
}

/* A session is only for whom it was opened: a request of another would take the number of its next, which would then pass for
 * done. To all others it is as one that has ended. 0, -ERR_SESSION_ENDED, or -ENOENT: not opened so far. */
static int check_session(const struct ask *a)
{
	struct slice name;

	if (!a->session)
		return 0;
	int r = state_session_name(node_state(a->service->c.node), a->session, &name);
	if (r)
		return r;
	name.len = MIN(name.len, sizeof a->owner.text);
	return slice_equal(name, (struct slice){a->owner.text, sizeof a->owner.text}) ? 0
										      : -ERR_SESSION_ENDED;
}

static void on_caught_up(struct node_request *r, int status, const struct machine_answer *none);

/* @is_fresh: the state has all that was acknowledged before the request came. */
static void begin_command(struct ask *a, bool is_fresh)
{
	struct err err = {0};
	int r = check_session(a);

	if (r == -ENOENT && !is_fresh) {
		a->r.done = on_caught_up;
		node_read(a->service->c.node, &a->r);
	} else if (r) {
		ask_fail(a, refuse(a, &(struct answer){-ERR_SESSION_ENDED, 0}, &err), &err);
	} else {
		(a->method->names_chunks ? heads_begin : ask_propose)(a);
	}
}

static void on_caught_up(struct node_request *r, int status, const struct machine_answer *none)
{
	struct ask *a = CONTAINER_OF(r, struct ask, r);
	struct err err = {0};

	(void)none;
	if (status)
		ask_fail(a, say_status(a->service, status, &err), &err);
	else
		begin_command(a, true);
}

/* ---- reads and acts ---- */

static void on_fresh(struct node_request *r, int status, const struct machine_answer *none)
{
	struct ask *a = CONTAINER_OF(r, struct ask, r);
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct err err = {0};

	(void)none;
	if (status)
		status = say_status(a->service, status, &err);
	else if (state_view_new(node_state(a->service->c.node), &v) != 0)
		status = -ENOMEM;
	else
		status = a->method->read(a, v, &err);
	if (status)
		ask_fail(a, status, &err);
}

static void act(struct ask *a)
{
	struct service *s = a->service;
	struct err err = {0};
	int r = a->method->act(a, &err);

	if (r && r != -EINPROGRESS)
		ask_fail(a, r, &err);
	else if (r)
		loop_timer_set(s->c.loop, &s->look, loop_now_ns(s->c.loop) + LOOK_NS);
}

static void on_look(struct loop_timer *t)
{
	struct service *s = CONTAINER_OF(t, struct service, look);

	list_for_each_safe (at, next, &s->acts)
		act(LIST_ENTRY(at, struct ask, node));
	if (promote_heir(s))
		loop_timer_set(s->c.loop, t, loop_now_ns(s->c.loop) + LOOK_NS);
}

/* ---- the mail ---- */

static void begin(struct ask *a)
{
	struct service *s = a->service;

	a->until_ns = loop_now_ns(s->c.loop) + ASK_MAX_NS;
	if (a->entry) {
		list_push_back(&s->asks, &a->node);
		list_init(&a->r.node);
		begin_command(a, false);
	} else if (a->method->start) {
		struct err err = {0};
		list_push_back(&s->asks, &a->node);
		list_init(&a->r.node);
		int r = a->method->start(a, &err);
		if (r)
			ask_fail(a, r, &err);
	} else if (a->method->read) {
		list_push_back(&s->asks, &a->node);
		a->r.done = on_fresh;
		node_read(s->c.node, &a->r);
	} else {
		list_push_back(&s->acts, &a->node);
		act(a);
	}
}

static void on_mail(struct loop_task *t)
{
	struct service *s = CONTAINER_OF(t, struct service, mail_task);
	struct list mail, sent;

	list_init(&mail);
	list_init(&sent);
	(void)pthread_mutex_lock(&s->lock);
	list_splice(&mail, &s->mail);
	list_splice(&sent, &s->sent);
	(void)pthread_mutex_unlock(&s->lock);
	while (!list_empty(&mail)) {
		struct list *first = mail.next;
		list_remove(first);
		begin(LIST_ENTRY(first, struct ask, node));
	}
	while (!list_empty(&sent)) {
		struct list *first = sent.next;
		list_remove(first);
		feed_sent(s, first);
	}
}

static int draft(struct ask *a, struct err *err)
{
	const struct tls_name *who = rpc_peer(a->call);
	struct draft d = {.request = a->request, .caller = slice_of(who->name), .owner = draft_owner_of(who)};
	size_t len = 0;
	int r = a->method->draft(&d, err);

	if (!r)
		r = draft_entry(&d, &a->entry, &len, err);
	a->len = (uint32_t)len;
	a->owner = d.owner;
	a->session = d.c.client;
	a->number = d.c.number;
	draft_done(&d);
	return r;
}

static int post(struct ask *a, struct err *err)
{
	struct service *s = a->service;
	int r = 0;

	(void)pthread_mutex_lock(&s->lock);
	if (s->closed) {
		r = err_set(err, -ERR_NOT_LEADER, "this master is shutting down; try another");
	} else if (
		a->method ==
		&heartbeat) { /* it is answered at once, and a node must not be lost to the load of others */
		s->waiting++;
		list_push_front(&s->mail, &a->node);
	} else if (s->waiting >= WAITING_MAX + s->held_count || s->bytes + a->len > BYTES_MAX) {
		r = err_set(err, -EAGAIN, "the masters are overloaded; try again");
		s->refused++;
	} else {
		s->waiting++;
		s->bytes += a->len;
		list_push_back(&s->mail, &a->node);
	}
	(void)pthread_mutex_unlock(&s->lock); /* the loop wants it at once */
	if (!r)
		loop_post(s->c.loop, &s->mail_task);
	return r;
}

void service_ask(struct service *s, struct rpc_call *call, const void *request, const struct method *method,
		 const struct kube_pod *pod)
{
	struct ask *a = mem_calloc(1, sizeof *a);
	struct err err = {0};

	if (!a) {
		rpc_finish(call, -ENOMEM, NULL);
		return;
	}
	a->service = s;
	a->call = call;
	a->request = request;
	a->method = method;
	a->came_ns = clock_wall_ns();
	a->pod = pod ? mem_dup(pod, sizeof *pod) : NULL;
	int r = pod && !a->pod ? -ENOMEM : 0;
	if (!r && method->draft)
		r = draft(a, &err);
	if (!r)
		r = post(a, &err);
	if (!r)
		return;
	(void)mem_free(a->pod);
	(void)mem_free(a->entry);
	(void)mem_free(a);
	rpc_finish(call, r, &err);
}

void service_on_call(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	service_ask(ctx, call, request, rpc_method(call)->more, NULL);
}

/* ---- once a second ---- */

/* Nobody waits for these any more. What was proposed may be done all the same. */
static void drop_late(struct service *s, struct list *asks)
{
	struct err err = {0};
	int r = err_set(&err, -ETIMEDOUT, "the outcome is unknown; retry with the same request id");

	list_for_each_safe (at, next, asks) {
		struct ask *a = LIST_ENTRY(at, struct ask, node);
		if (a->until_ns > loop_now_ns(s->c.loop) && !rpc_cancelled(a->call))
			continue;
		if (asks == &s->asks)
			node_forget(s->c.node, &a->r);
		ask_fail(a, r, &err);
	}
}

static void tell_refused(struct service *s)
{
	(void)pthread_mutex_lock(&s->lock);
	uint64_t count = s->refused;
	s->refused = 0;
	(void)pthread_mutex_unlock(&s->lock);
	if (count)
		log_write(LOG_WARN, "rejecting calls: too many are pending", LOG_INT("count", count), NULL);
}

/* On any thread. */
static void on_stranger(void *ctx, const struct rpc_method *method, const struct err *why)
{
	struct service *s = ctx;

	(void)pthread_mutex_lock(&s->lock);
	s->strangers++;
	(void)err_set(&s->stranger, why->code, "%s: %s", method->path, why->text);
	(void)pthread_mutex_unlock(&s->lock);
}

static void tell_strangers(struct service *s)
{
	uint64_t failed = rpc_failed_handshakes();

	(void)pthread_mutex_lock(&s->lock);
	uint64_t count = s->strangers;
	const struct err last = s->stranger;
	s->strangers = 0;
	(void)pthread_mutex_unlock(&s->lock);
	if (count)
		log_write(LOG_WARN, "rejected unauthorized or oversized calls", LOG_INT("count", count),
			  LOG_STR("last", last.text), NULL);
	if (failed != s->failed_handshakes)
		log_write(
			LOG_WARN,
			"client TLS handshakes failed: a certificate is missing, expired or from another CA",
			LOG_INT("count", failed - s->failed_handshakes), NULL);
	s->failed_handshakes = failed;
}

static void on_second(struct loop_timer *t)
{
	struct service *s = CONTAINER_OF(t, struct service, second);

	loop_timer_set(s->c.loop, t, loop_now_ns(s->c.loop) + NS_PER_S);
	drop_late(s, &s->asks);
	drop_late(s, &s->acts);
	on_look(&s->look);
	tell_refused(s);
	tell_strangers(s);
	feed_second(s);
	vault_second(s);
	nodes_second(s);
}

/* ---- life ---- */

static int start_server(struct service *s, struct err *err)
{
	const char *addresses[] = {s->address, NULL};
	const struct rpc_server_config c = {.methods = service_methods,
					    .method_count = service_method_count,
					    .ctx = s,
					    .addresses = addresses,
					    .threads = 1, /* two would wake each other at every event */
					    .brief = true,
					    .tls = s->c.tls,
					    .refused = on_stranger};

	return rpc_server_new(&c, &s->server, err);
}

static int meet_kubernetes(struct service *s, struct err *err)
{
	if (!s->c.kubernetes.server)
		return 0;
	return capability_signer_new(s->c.tls, &s->signer) == 0 ? kube_new(&s->c.kubernetes, &s->kube, err)
								: err_set(err, -ENOMEM, "out of memory");
}

int service_new(const struct service_config *c, struct service **ret, struct err *err)
{
	struct service *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	s->c = *c;
	s->address = mem_strdup(c->listen);
	(void)pthread_mutex_init(&s->lock, NULL);
	list_init(&s->mail);
	list_init(&s->sent);
	list_init(&s->asks);
	list_init(&s->acts);
	list_init(&s->own);
	list_init(&s->held);
	loop_timer_init(&s->held_timer, namespaces_on_timer);
	loop_timer_init(&s->waking.timer, waking_on_timer);
	feed_init(&s->feed);
	vault_init(&s->vault, (uint64_t)clock_wall_ns());
	loop_task_init(&s->mail_task, on_mail);
	loop_timer_init(&s->second, on_second);
	loop_timer_init(&s->look, on_look);
	int r = s->address && roster_new(&s->roster) == 0 && tally_new(&s->tally) == 0
			? meet_kubernetes(s, err)
			: err_set(err, -ENOMEM, "out of memory");
	if (!r) {
		revoking_turn(s);
		r = start_server(s, err);
	}
	if (r) {
		(void)service_free(s);
		return r;
	}
	loop_timer_set(c->loop, &s->second, loop_now_ns(c->loop) + NS_PER_S);
	loop_timer_set(c->loop, &s->waking.timer, loop_now_ns(c->loop) + NS_PER_S);
	*ret = s;
	return 0;
}

void service_turn(struct service *s)
{
	s->answers = 0;
	revoking_turn(s);
	heads_turn(s);
	feed_turn(s);
	vault_turn(s);
	namespaces_turn(s);
}

bool service_is_busy(struct service *s)
{
	(void)pthread_mutex_lock(&s->lock);
	bool busy = s->waiting > s->held_count;
	(void)pthread_mutex_unlock(&s->lock);
	return busy;
}

static void refuse_all(struct service *s, struct list *asks)
{
	struct err err = {0};
	int r = err_set(&err, -ETIMEDOUT,
			"this master is shutting down; retry on another with the same request id");

	while (!list_empty(asks)) {
		struct ask *a = LIST_ENTRY(asks->next, struct ask, node);
		if (asks == &s->asks)
			node_forget(s->c.node, &a->r);
		ask_fail(a, r, &err);
	}
}

struct service *service_free(struct service *s)
{
	if (!s)
		return NULL;
	(void)pthread_mutex_lock(&s->lock);
	s->closed = true;
	list_splice(&s->acts, &s->mail);
	(void)pthread_mutex_unlock(&s->lock);
	loop_timer_set(s->c.loop, &s->second, LOOP_NEVER);
	loop_timer_set(s->c.loop, &s->look, LOOP_NEVER);
	loop_timer_set(s->c.loop, &s->held_timer, LOOP_NEVER);
	loop_timer_set(s->c.loop, &s->waking.timer, LOOP_NEVER);
	refuse_all(s, &s->asks);
	refuse_all(s, &s->acts);
	forget_own(s);
	feed_done(s);
	vault_done(&s->vault);
	s->kube = kube_free(s->kube);
	s->signer = capability_signer_free(s->signer);
	s->server = rpc_server_free(s->server, NS_PER_S);
	loop_unpost(s->c.loop, &s->mail_task); /* nobody posts it any more */
	backing_done(s);
	s->roster = roster_free(s->roster);
	s->tally = tally_free(s->tally);
	sync_turns_done(&s->sync_turns);
	s->waking.wakeups = wakeups_free(s->waking.wakeups);
	s->reports = reports_free(s->reports);
	(void)pthread_mutex_destroy(&s->lock);
	(void)mem_free(s->address);
	return mem_free(s);
}
