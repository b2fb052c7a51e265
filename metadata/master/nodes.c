/* Heartbeats: soft state of the master that leads. What all masters must agree on of it, that a node is lost and that a job is
 * over, it puts into the log itself. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/master/eligibility.h"
#include "metadata/master/internal.h"
#include "metadata/node/member.h"
#include "metadata/state/fields.h"

#define LOSSES_MAX   64u                        /* told at once */
#define SHARES_MAX   1024u                      /* of jobs, in a heartbeat */
#define FOLLOWED_MAX 16384u                     /* datasets, likewise */
#define OWN_MAX      (STATE_REPORT_MAX + 1024u) /* bytes of an entry */
#define WANTED_NS    (120 * NS_PER_S)           /* reports, after they were asked for */

/* What nodes told another leader is not known here. */
static bool begin_to_lead(struct service *s)
{
	struct tally *t = NULL;

	if (tally_new(&t) != 0 || roster_begin(s->roster, loop_now_ns(s->c.loop)) != 0) {
		(void)tally_free(t);
		return false; /* the next one who asks tries again */
	}
	(void)tally_free(s->tally);
	s->tally = t;
	sync_turns_begin(&s->sync_turns, loop_now_ns(s->c.loop));
	s->reports = reports_free(s->reports);
	return true;
}

/* Whether this master leads; the first who asks makes it ready for what nodes tell their leader. */
static bool leads(struct service *s)
{
	s->leads = is_leader(s) && (s->leads || begin_to_lead(s));
	return s->leads;
}

static int hear(struct service *s, struct slice name, uint64_t incarnation, uint64_t used_bytes)
{
	const struct heard h = {.incarnation = incarnation,
				.used_bytes = used_bytes,
				.at_ns = loop_now_ns(s->c.loop),
				.wall_ns = clock_wall_ns()};

	return roster_hear(s->roster, name, &h);
}

void node_registered(struct service *s, struct slice name, uint64_t incarnation)
{
	if (leads(s))
		(void)hear(s, name, incarnation, 0); /* without memory its first heartbeat tells */
}

void node_left(struct service *s, struct slice name, uint64_t incarnation)
{
	const struct heard h = {.incarnation = incarnation,
				.at_ns = loop_now_ns(s->c.loop),
				.wall_ns = clock_wall_ns(),
				.has_left = true};

	if (leads(s))
		(void)!roster_hear(s->roster, name, &h); /* without memory it counts as lost */
}

/* How far the node is with what runs; of other jobs nothing is kept. */
static int hear_jobs(struct service *s, const struct state_view *v, struct slice name,
		     const Larder__V1__HeartbeatRequest *q)
{
	int r = 0;

	for (size_t i = 0; !r && i < MIN(q->n_jobs, SHARES_MAX); i++) {
		const Larder__V1__JobShare *share = q->jobs[i];
		struct record job = {
			.kind = RECORD_JOB, .name = slice_of(share->dataset), .number = share->job};
		if (!share->progress || (share->cut_for && share->cut_for != s->cut_for) ||
		    (share->eligibility && share->eligibility != s->eligibility) || !query_get(v, &job) ||
		    job.job.phase != JOB_RUNS)
			continue;
		s->has_cuts = s->has_cuts || share->cut_for || share->eligibility;
		r = tally_hear(s->tally, share->job, job.name, name, share->progress);
	}
	return r;
}

/* Returns HeartbeatReply.reports_life. A node is not lost for a report that has no room. */
static uint64_t hear_report(struct service *s, struct slice name, const Larder__V1__HeartbeatRequest *q)
{
	if (s->reports && loop_now_ns(s->c.loop) > s->reports_until_ns)
		s->reports = reports_free(s->reports);
	if (!s->reports)
		return 0;
	int r = q->report.len ? reports_hear(s->reports, name, (struct slice){q->report.data, q->report.len})
			      : 0;
	return r ? 0 : s->reports_life;
}

/* A schedule of a reply, with the memory of its bytes. */
struct schedule_reply {
	Larder__V1__SharedSchedule message;
	uint8_t bytes[SYNC_SCHEDULE_MAX];
};

/* Returns whether the leader has a newer schedule than @offered, and then sets *ret. */
static bool exchange_schedule(struct service *s, const Larder__V1__SharedSchedule *offered,
			      struct schedule_reply *ret)
{
	struct shared_schedule own = {
		.life = offered->life, .stamp = offered->stamp, .at_ns = loop_now_ns(s->c.loop)};

	if (offered->schedule.len && offered->schedule.len <= sizeof own.bytes) {
		own.len = offered->schedule.len;
		memcpy(own.bytes, offered->schedule.data, own.len);
	}
	const struct shared_schedule *newer = sync_turns_share(&s->sync_turns, offered->dataset, &own);
	if (!newer)
		return false;
	larder__v1__shared_schedule__init(&ret->message);
	ret->message.dataset = offered->dataset;
	ret->message.life = newer->life;
	ret->message.stamp = newer->stamp;
	ret->message.age_ns = own.at_ns - newer->at_ns;
	ret->message.schedule =
		(ProtobufCBinaryData){newer->len, memcpy(ret->bytes, newer->bytes, newer->len)};
	return true;
}

static int answer_share_schedule(struct ask *a, struct err *err)
{
	const Larder__V1__ShareScheduleRequest *q = a->request;
	Larder__V1__ShareScheduleReply reply = LARDER__V1__SHARE_SCHEDULE_REPLY__INIT;
	struct service *s = a->service;
	struct schedule_reply newer;

	if (!leads(s))
		return not_leader(s, err);
	if (!q->schedule)
		return err_set(err, -EINVAL, "the request has no schedule");
	if (exchange_schedule(s, q->schedule, &newer))
		reply.newer = &newer.message;
	else if (q->runner)
		reply.may_run = sync_turns_may_run(&s->sync_turns, q->schedule->dataset, q->runner,
						   loop_now_ns(s->c.loop));
	ask_reply(a, &reply.base);
	return 0;
}

const struct method share_schedule = {.act = answer_share_schedule};

/* The caller frees reply->schedules with one mem_free(). Without memory there are none. */
static void give_schedules(struct service *s, const Larder__V1__HeartbeatRequest *q,
			   Larder__V1__HeartbeatReply *reply)
{
	size_t count = MIN(q->n_followed, FOLLOWED_MAX);

	reply->schedules = count ? mem_calloc(count, sizeof(void *) + sizeof(struct schedule_reply)) : NULL;
	if (!reply->schedules)
		return;
	struct schedule_reply *next = (void *)(reply->schedules + count);
	for (size_t i = 0; i < count; i++)
		if (q->followed[i]->schedule && exchange_schedule(s, q->followed[i]->schedule, next))
			reply->schedules[reply->n_schedules++] = &(next++)->message;
}

/* The reply borrows the turns from the request. Without memory the node gets none. */
static void give_turns(struct service *s, const Larder__V1__HeartbeatRequest *q,
		       Larder__V1__HeartbeatReply *reply)
{
	int64_t now_ns = loop_now_ns(s->c.loop);

	reply->turns = q->n_followed ? mem_calloc(q->n_followed, sizeof(Larder__V1__SyncTurn *)) : NULL;
	for (size_t i = 0; reply->turns && i < MIN(q->n_followed, FOLLOWED_MAX); i++) {
		Larder__V1__SyncTurn *turn = q->followed[i];
		if (turn->suspends) /* a node of 0.6, whose syncs would detach a mount */
			sync_turns_suspend(&s->sync_turns, turn->dataset, now_ns, SYNC_SUSPEND_NS);
		else if (sync_turns_claim(&s->sync_turns, turn->dataset, q->incarnation, now_ns,
					  &turn->wait_ns))
			reply->turns[reply->n_turns++] = turn;
	}
}

static int beat(struct ask *a, struct err *err)
{
	const Larder__V1__HeartbeatRequest *q = a->request;
	struct service *s = a->service;
	struct record m = {.kind = RECORD_MEMBER, .name = slice_of(rpc_peer(a->call)->name)};
	Larder__V1__HeartbeatReply reply = LARDER__V1__HEARTBEAT_REPLY__INIT;
	CLEANUP(state_view_free) struct state_view *v = NULL;

	if (!leads(s))
		return not_leader(s, err);
	if (state_view_new(node_state(s->c.node), &v) != 0)
		return -ENOMEM;
	if (!query_get(v, &m) || !m.member.live || m.member.incarnation != q->incarnation)
		return err_set(err, -ESTALE, "this node's registration is out of date; register again");
	int r = hear(s, m.name, q->incarnation, q->used_bytes);
	if (!r)
		r = hear_jobs(s, v, m.name, q);
	if (r)
		return r;
	reply.heartbeat_ns = HEARTBEAT_NS;
	reply.reports_life = hear_report(s, m.name, q);
	waking_add_to_reply(s, rpc_peer(a->call)->name, &reply);
	give_turns(s, q, &reply);
	give_schedules(s, q, &reply);
	ask_reply(a, &reply.base);
	(void)mem_free(reply.wakeups);
	(void)mem_free(reply.turns);
	(void)mem_free(reply.schedules);
	return 0;
}

const struct method heartbeat = {.act = beat};

static bool add_report(Larder__V1__ReportsReply *reply, const struct kv_record *r)
{
	Larder__V1__Report *m = mem_alloc(sizeof *m);

	if (!m)
		return false;
	larder__v1__report__init(m);
	m->node = tell_text(r->key);
	m->status.data = mem_dup(r->value.p, r->value.len);
	m->status.len = m->status.data ? r->value.len : 0;
	if (m->node && m->status.data && tell_add(&reply->reports, &reply->n_reports, m))
		return true;
	larder__v1__report__free_unpacked(m, NULL);
	return false;
}

static int tell_reports(struct ask *a, struct err *err)
{
	const Larder__V1__ReportsRequest *q = a->request;
	struct service *s = a->service;
	struct kv_record r = {.key = slice_of(q->after)};
	bool good = true;

	if (!leads(s))
		return not_leader(s, err);
	if (r.key.len > KV_KEY_MAX)
		return err_set(err, -EINVAL, "after must be a node name, or empty");
	if (!s->reports)
		s->reports_life = member_draw() | 1;
	Larder__V1__ReportsReply *reply = mem_alloc(sizeof *reply);
	if (!reply || (!s->reports && reports_new(&s->reports) != 0)) {
		(void)mem_free(reply);
		return -ENOMEM;
	}
	s->reports_until_ns = loop_now_ns(s->c.loop) + WANTED_NS;
	larder__v1__reports_reply__init(reply);
	reply->life = s->reports_life;
	reply->turn = reports_turn(s->reports);
	for (size_t bytes = 0; good && !reply->more &&
			       reports_next(s->reports, r.key, q->life == reply->life ? q->turn : 0, &r);) {
		good = add_report(reply, &r);
		bytes += r.value.len;
		reply->more = reply->n_reports == PAGE_ITEMS || bytes > PAGE_BYTES;
	}
	return ask_answer(a, &reply->base, good, err);
}

const struct method node_reports = {.act = tell_reports};

/* ---- what the leader finds necessary ---- */

struct own_command {
	struct list node;
	struct node_request r;
	uint8_t entry[];
};

static void on_told(struct node_request *r, int status, const struct machine_answer *a)
{
	struct own_command *o = CONTAINER_OF(r, struct own_command, r);

	(void)status, (void)a; /* if it failed, the next look finds the same */
	list_remove(&o->node);
	(void)mem_free(o);
}

void propose_own(struct service *s, const struct command *c)
{
	struct own_command *o = mem_alloc(sizeof *o + OWN_MAX);
	size_t len;

	if (!o)
		return;
	o->r = (struct node_request){.done = on_told};
	if (command_encode(c, o->entry, OWN_MAX, &len) != 0 ||
	    group0_propose(s->c.node, &o->r, o->entry, (uint32_t)len, clock_wall_ns()) != 0) {
		(void)mem_free(o);
		return;
	}
	list_push_back(&s->own, &o->node);
}

void forget_own(struct service *s)
{
	list_for_each_safe (at, next, &s->own) {
		struct own_command *o = LIST_ENTRY(at, struct own_command, node);
		node_forget(s->c.node, &o->r);
		list_remove(at);
		(void)mem_free(o);
	}
}

static void lose(struct service *s, const struct record *member)
{
	struct command c = {.kind = COMMAND_MEMBER_LOST};
	CLEANUP(free_str) char *name = tell_text(member->name);

	c.member_lost.name = member->name;
	c.member_lost.incarnation = member->member.incarnation;
	propose_own(s, &c);
	log_write(LOG_WARN, "node lost: its heartbeats timed out", LOG_STR("node", name),
		  LOG_INT("incarnation", member->member.incarnation), NULL);
}

/* Shares are cut by who lives, drains and has which labels: after a change, progress is void and all report again.
 * False: out of memory. */
static bool forget_other_shares(struct service *s, const struct state_view *v)
{
	struct record m = {.kind = RECORD_MEMBER};
	struct tally *t = NULL;
	uint64_t cut_for = 0, eligibility = 0;

	for (bool first = true; query_next(v, RECORD_ALL, first, &m); first = false) {
		if (!m.member.live)
			continue;
		Larder__V1__NodeInfo *info =
			larder__v1__node_info__unpack(NULL, m.member.info.len, m.member.info.p);
		cut_for += placement_mark(m.member.id);
		eligibility += eligibility_hash(m.member.id, info);
		larder__v1__node_info__free_unpacked(info, NULL);
	}
	if ((cut_for != s->cut_for || eligibility != s->eligibility) && s->has_cuts) {
		if (tally_new(&t) != 0)
			return false;
		(void)tally_free(s->tally);
		s->tally = t;
		s->has_cuts = false;
	}
	s->cut_for = cut_for;
	s->eligibility = eligibility;
	return true;
}

/* Returns how many live. */
static uint32_t lose_silent(struct service *s, const struct state_view *v)
{
	struct record m = {.kind = RECORD_MEMBER};
	int64_t now = loop_now_ns(s->c.loop);
	uint32_t live = 0, lost = 0;

	for (bool first = true; lost < LOSSES_MAX && query_next(v, RECORD_ALL, first, &m); first = false) {
		live += m.member.live != 0;
		if (!m.member.live || !roster_is_lost(s->roster, m.name, m.member.incarnation, now, LOST_NS))
			continue;
		lose(s, &m);
		lost++;
	}
	return live;
}

/* Whether all nodes that live told that they are done with it. */
static bool is_done(const struct service *s, const struct state_view *v, uint64_t job)
{
	struct record m = {.kind = RECORD_MEMBER};

	for (bool first = true; query_next(v, RECORD_ALL, first, &m); first = false)
		if (m.member.live && !tally_has_ended(s->tally, job, m.name))
			return false;
	return true;
}

/* A node that is away keeps its cache, so its part of an eviction has failed. 0 or -ENOMEM. */
static int fail_absent_nodes(struct service *s, const struct state_view *v, const struct tally_job *j)
{
	struct record m = {.kind = RECORD_MEMBER};
	Larder__V1__JobProgress part = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__Failure failure = LARDER__V1__FAILURE__INIT;
	char message[400];
	int r = 0;

	part.state = LARDER__V1__JOB_PROGRESS__STATE__FAILED;
	part.failures = &(Larder__V1__Failure *){&failure};
	part.n_failures = 1;
	part.message = failure.message = message;
	failure.code = -EHOSTDOWN;
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &m); first = false) {
		if (tally_has_ended(s->tally, j->job, m.name))
			continue;
		(void)snprintf(
			message, sizeof message,
			"node %.*s is away and keeps its cached data; evict again when it is back, or remove it",
			(int)m.name.len, (const char *)m.name.p);
		r = tally_hear(s->tally, j->job, j->dataset, m.name, &part);
	}
	return r;
}

static void end_one(struct service *s, const struct state_view *v, struct tally_job j, bool evicts)
{
	struct command c = {.kind = COMMAND_JOB_END};
	uint8_t dataset[KV_KEY_MAX];

	j.dataset.p = memcpy(dataset, j.dataset.p, j.dataset.len); /* a change to the tally frees it */
	if (evicts && fail_absent_nodes(s, v, &j) != 0)
		return;
	Larder__V1__JobProgress *sum = tally_sum(s->tally, j.job, evicts, NULL);
	size_t len = sum ? protobuf_c_message_get_packed_size(&sum->base) : 0;
	CLEANUP(mem_free) void *report = len ? mem_alloc(len) : NULL;

	if (report && sum->state >= LARDER__V1__JOB_PROGRESS__STATE__COMPLETE) {
		c.job_end.dataset = j.dataset;
		c.job_end.job = j.job;
		c.job_end.phase = (uint64_t)sum->state; /* the same numbers */
		c.job_end.report = (struct slice){report, protobuf_c_message_pack(&sum->base, report)};
		propose_own(s, &c);
	}
	if (sum)
		larder__v1__job_progress__free_unpacked(sum, NULL);
}

/* Loads and evictions are everybody's, and end when everybody is done; who makes a new version says himself how that ended. */
static void end_jobs(struct service *s, const struct state_view *v, uint32_t live)
{
	struct tally_job j = {.job = 0};

	while (tally_next(s->tally, &j)) {
		struct record r = {.kind = RECORD_JOB, .name = j.dataset, .number = j.job};
		if (!query_get(v, &r) || r.job.phase != JOB_RUNS)
			tally_forget(s->tally, j.job);
		else if (r.job.kind != JOB_SYNC && live && j.ended >= live && is_done(s, v, j.job))
			end_one(s, v, j, r.job.kind == JOB_EVICT);
	}
}

/* Where nodes come and go, the reports of those that were removed would leave no room for others. */
static void forget_removed(struct reports *reports, const struct state_view *v)
{
	uint8_t name[KV_KEY_MAX];
	struct slice after = {name, 0};

	for (struct kv_record r; reports_next(reports, after, 0, &r);) {
		after.len = r.key.len;
		memcpy(name, r.key.p, after.len);
		if (!query_get(v, &(struct record){.kind = RECORD_MEMBER, .name = after}) &&
		    reports_forget(reports, after) != 0)
			return; /* in the next second */
	}
}

/* A node that was removed holds no version, and so keeps no dataset from being deleted. Returns whether it has found a pin. */
static bool unpin_removed(struct service *s, const struct state_view *v)
{
	struct record pin = {.kind = RECORD_PIN};
	uint32_t count = 0;

	for (bool first = true; count < LOSSES_MAX && query_next(v, RECORD_ALL, first, &pin); first = false) {
		if (query_get(v, &(struct record){.kind = RECORD_MEMBER, .name = pin.second}))
			continue;
		propose_own(s, &(struct command){.kind = COMMAND_UNPIN,
						 .unpin = {.dataset = pin.name,
							   .version = pin.number,
							   .holder = pin.second}});
		count++;
	}
	return count != 0;
}

static void follow_removals(struct service *s, const struct state_view *v)
{
	struct record m = {.kind = RECORD_MEMBER};
	uint64_t kept = 0, count = 0, newest = s->newest_member;

	for (bool first = true; query_next(v, RECORD_ALL, first, &m); first = false) {
		count++;
		kept += m.member.id <= s->newest_member;
		newest = MAX(newest, m.member.id);
	}
	if (kept < s->member_count && unpin_removed(s, v))
		return;
	s->member_count = count;
	s->newest_member = newest;
}

void nodes_second(struct service *s)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;

	roster_tick(s->roster, loop_now_ns(s->c.loop), HEARTBEAT_NS);
	if (!leads(s) || !list_empty(&s->own) || state_view_new(node_state(s->c.node), &v) != 0)
		return;
	if (s->reports)
		forget_removed(s->reports, v);
	follow_removals(s, v);
	uint32_t live = lose_silent(s, v);
	if (forget_other_shares(s, v))
		end_jobs(s, v, live);
}
