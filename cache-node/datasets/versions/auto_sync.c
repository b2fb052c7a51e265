#include "cache-node/datasets/auto_sync.h"

#include <stdatomic.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/base/mem.h"

#define MOUNT_USE_NS (3 * NS_PER_S)
#define TURN_NS      (10 * NS_PER_S) /* less than the masters wait before they give it to another node */

struct auto_sync {
	_Atomic int64_t used_until_ns[USE_KINDS];
	struct list waiting;   /* of struct waiting_use */
	int64_t turn_until_ns; /* 0: another node has the turn, or none */
	bool is_followed;      /* at the last heartbeat */
	bool has_failed;       /* the dataset's error is that of an automatic sync */
};

static struct auto_sync *auto_sync_of(const struct node_dataset *d)
{
	return d->parts[PART_AUTO_SYNC];
}

void node_dataset_note_use(struct node_dataset *d, enum dataset_use use)
{
	atomic_store_explicit(&auto_sync_of(d)->used_until_ns[use],
			      clock_mono_ns() + (use == USE_REQUEST ? SCHEDULE_PAUSE_MAX_NS : MOUNT_USE_NS),
			      memory_order_relaxed);
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event == DATASET_CREATED)
		list_init(&auto_sync_of(d)->waiting);
}

const struct dataset_part auto_sync_part = {.size = sizeof(struct auto_sync), .on_event = on_event};

/* ---- when to sync; node_dataset.lock is held ---- */

void auto_sync_add_use(struct node_dataset *d, struct waiting_use *w)
{
	list_push_back(&auto_sync_of(d)->waiting, &w->link);
	dataset_wake(d);
}

/* With an interval, only a pin causes a listing, and nothing is held back. */
struct use_plan auto_sync_plan_use(const struct node_dataset *d, const struct first_use *use)
{
	const struct dataset *spec = d->set->spec;
	bool is_periodic = spec->sync.interval_ns && has_listings(spec) && !spec->version &&
			   !spec->sync.paths.count && !dataset_follows_events(spec);

	if (!d->head.version || !(dataset_syncs_automatically(spec) || (is_periodic && use->is_pin)))
		return (struct use_plan){.verdict = USE_GO};
	struct use_plan plan = schedule_plan_use(sync_state_get(d).schedule, use);
	if (is_periodic)
		plan.publish_ns = use->began_ns;
	return plan;
}

/* The earliest times among the uses that wait. */
static struct use_plan plan_waiting(const struct node_dataset *d)
{
	struct use_plan first = {USE_WAIT, TASK_NEVER, TASK_NEVER};

	list_for_each (l, &auto_sync_of(d)->waiting) {
		const struct use_plan plan =
			auto_sync_plan_use(d, &LIST_ENTRY(l, struct waiting_use, link)->use);
		if (plan.verdict != USE_WAIT)
			continue;
		first.list_ns = MIN(first.list_ns, plan.list_ns);
		first.publish_ns = MIN(first.publish_ns, plan.publish_ns);
	}
	return first;
}

/* The node that has seen an upload follows it up, because the one with the turn would learn of it only with its next heartbeat. */
static bool runs_next_sync(const struct node_dataset *d)
{
	const struct auto_sync *a = auto_sync_of(d);
	const struct sync_state_view state = sync_state_get(d);

	if (!d->head.version || !dataset_syncs_automatically(d->set->spec))
		return false;
	return MAX(state.schedule->due_ns, clock_mono_ns()) < a->turn_until_ns ||
	       (state.is_own && (a->is_followed ? state.schedule->phase != PHASE_AT_REST
						: schedule_is_quick(state.schedule)));
}

int64_t auto_sync_due_ns(const struct node_dataset *d)
{
	int64_t due_ns = runs_next_sync(d) ? sync_state_get(d).schedule->due_ns : TASK_NEVER;

	return MAX(MIN(due_ns, plan_waiting(d).list_ns), (int64_t)1);
}

bool auto_sync_is_urgent(const struct node_dataset *d)
{
	return plan_waiting(d).publish_ns <= clock_mono_ns();
}

void auto_sync_ended(struct node_dataset *d, bool has_failed)
{
	auto_sync_of(d)->has_failed = has_failed;
}

/* In whole seconds, so that a status does not change while nothing happens. */
static int64_t wall_time_of(int64_t mono_ns)
{
	return (mono_ns + clock_wall_ns() - clock_mono_ns()) / NS_PER_S * NS_PER_S;
}

static Larder__V1__DatasetStatus__SyncDelay delay_of(const struct schedule *s)
{
	if (s->has_failed)
		return LARDER__V1__DATASET_STATUS__SYNC_DELAY__LISTING_FAILED;
	if (s->phase == PHASE_HOLDING)
		return LARDER__V1__DATASET_STATUS__SYNC_DELAY__UPLOAD;
	if (schedule_is_over_budget(s))
		return LARDER__V1__DATASET_STATUS__SYNC_DELAY__BUDGET;
	return s->idle_ns > SCHEDULE_PAUSE_NS ? LARDER__V1__DATASET_STATUS__SYNC_DELAY__UNCHANGED
					      : LARDER__V1__DATASET_STATUS__SYNC_DELAY__NO_DELAY;
}

void auto_sync_report(const struct node_dataset *d, int64_t periodic_ns, Larder__V1__DatasetStatus *s)
{
	const struct dataset *spec = d->set->spec;
	const struct schedule *schedule = sync_state_get(d).schedule;

	if (schedule->has_failed && d->last_error && d->sources_ready)
		s->failed_ns = wall_time_of(schedule->ended_ns);
	if (periodic_ns && has_listings(spec))
		s->next_sync_ns = wall_time_of(periodic_ns);
	if (is_listed_on_request(spec) && !spec->version)
		s->following = LARDER__V1__DATASET_STATUS__FOLLOWING__NEVER;
	if (!dataset_syncs_automatically(spec))
		return;
	s->following = LARDER__V1__DATASET_STATUS__FOLLOWING__AUTOMATIC;
	if (!d->head.version || s->next_sync_ns)
		return;
	s->next_sync_ns = wall_time_of(schedule->due_ns);
	s->sync_delay = delay_of(schedule);
}

/* ---- heartbeats ---- */

static bool is_used(const struct auto_sync *a, enum dataset_use use, int64_t now_ns)
{
	return atomic_load_explicit(&a->used_until_ns[use], memory_order_relaxed) > now_ns;
}

struct claim {
	Larder__V1__SyncTurn turn;
	struct encoded_schedule schedule;
};

/* False if this node has nothing to say about @d. */
static bool make_claim(struct node_dataset *d, struct claim *ret)
{
	struct auto_sync *a = auto_sync_of(d);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&d->lock);
	const struct sync_state_view state = sync_state_get(d);
	a->is_followed = is_used(a, USE_MOUNT, now_ns) || is_used(a, USE_REQUEST, now_ns);
	if (!d->sources_ready || !dataset_syncs_automatically(d->set->spec) || !a->is_followed)
		return false;
	larder__v1__sync_turn__init(&ret->turn);
	sync_state_encode(d, state.is_own, &ret->schedule);
	ret->turn.dataset = state.key;
	ret->turn.wait_ns = MAX(state.schedule->due_ns - now_ns, (int64_t)0);
	ret->turn.schedule = &ret->schedule.message;
	return true;
}

void datasets_claim_turns(struct datasets *all, Larder__V1__HeartbeatRequest *q)
{
	LOCK_GUARD(&all->lock);
	size_t room = all->count;
	q->followed = room ? mem_calloc(room, sizeof(Larder__V1__SyncTurn *) + sizeof(struct claim)) : NULL;
	if (!q->followed)
		return;
	struct claim *next = (void *)(q->followed + room);
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->deleted && q->n_followed < room && make_claim(d, next))
			q->followed[q->n_followed++] = &(next++)->turn;
	}
}

/* The reply has the order of the request, so each search begins where the last one ended. */
struct turn_search {
	const Larder__V1__HeartbeatReply *reply;
	size_t next_turn, next_schedule;
};

static const Larder__V1__SyncTurn *find_turn(struct turn_search *s, uint64_t key)
{
	for (size_t i = 0, count = s->reply->n_turns; i < count; i++) {
		size_t at = (s->next_turn + i) % count;
		if (s->reply->turns[at]->dataset == key) {
			s->next_turn = at + 1;
			return s->reply->turns[at];
		}
	}
	return NULL;
}

static const Larder__V1__SharedSchedule *find_schedule(struct turn_search *s, uint64_t key)
{
	for (size_t i = 0, count = s->reply->n_schedules; i < count; i++) {
		size_t at = (s->next_schedule + i) % count;
		if (s->reply->schedules[at]->dataset == key) {
			s->next_schedule = at + 1;
			return s->reply->schedules[at];
		}
	}
	return NULL;
}

static void take_turn(void *search, struct node_dataset *d)
{
	struct auto_sync *a = auto_sync_of(d);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&d->lock);
	const Larder__V1__SyncTurn *turn = find_turn(search, sync_state_get(d).key);
	const Larder__V1__SharedSchedule *newer = find_schedule(search, sync_state_get(d).key);
	if (newer)
		sync_state_adopt(d, newer);
	if (turn && a->turn_until_ns < now_ns && !sync_state_get(d).is_known)
		sync_state_postpone(d, now_ns + turn->wait_ns);
	a->turn_until_ns = turn ? now_ns + TURN_NS : 0;
	/* This node will not try again, or another one has succeeded. */
	if (a->has_failed && d->sources_ready && (!turn || !sync_state_get(d).schedule->has_failed)) {
		d->last_error = 0;
		d->message_text[0] = 0;
		a->has_failed = false;
	}
	if (auto_sync_due_ns(d) != TASK_NEVER)
		dataset_wake(d);
}

void datasets_take_turns(struct datasets *all, const Larder__V1__HeartbeatReply *reply)
{
	datasets_each(all, take_turn, &(struct turn_search){.reply = reply});
}
