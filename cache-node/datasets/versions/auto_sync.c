#include "cache-node/datasets/auto_sync.h"

#include <stdatomic.h>
#include <string.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"

#define MOUNT_USE_NS  (3 * NS_PER_S)
#define TURN_NS       (10 * NS_PER_S) /* less than the masters wait before they give it to another node */
#define KEYS_PER_PAGE 1000u

struct auto_sync {
	_Atomic int64_t used_until_ns[USE_KINDS];
	uint64_t key;          /* as in SyncTurn */
	int64_t due_ns;        /* of the next one */
	int64_t idle_ns;       /* for sync_pace_next() */
	int64_t turn_until_ns; /* 0: another node has the turn, or none */
	bool is_suspended;     /* at the last heartbeat */
	bool has_failed;       /* the dataset's error is that of an automatic sync */
};

static struct auto_sync *auto_sync_of(const struct node_dataset *d)
{
	return d->parts[PART_AUTO_SYNC];
}

void node_dataset_note_use(struct node_dataset *d, enum dataset_use use)
{
	atomic_store_explicit(&auto_sync_of(d)->used_until_ns[use],
			      clock_mono_ns() + (use == USE_GATEWAY ? PACE_MAX_NS : MOUNT_USE_NS),
			      memory_order_relaxed);
}

/* ---- the schedule; node_dataset.lock is held ---- */

int64_t auto_sync_due_ns(const struct node_dataset *d)
{
	const struct auto_sync *a = auto_sync_of(d);

	return MAX(a->due_ns, clock_mono_ns()) < a->turn_until_ns && d->head.version &&
			       dataset_syncs_automatically(d->set->spec)
		       ? MAX(a->due_ns, (int64_t)1)
		       : TASK_NEVER;
}

void auto_sync_listed(struct node_dataset *d, struct sync_cost cost, bool found_changes, bool has_failed)
{
	struct auto_sync *a = auto_sync_of(d);

	a->due_ns = clock_mono_ns() + sync_pace_next(&a->idle_ns, cost, found_changes);
	a->has_failed = has_failed;
}

Larder__V1__DatasetStatus__Following auto_sync_state(const struct node_dataset *d)
{
	const struct dataset *spec = d->set->spec;

	if (dataset_syncs_automatically(spec))
		return auto_sync_of(d)->is_suspended ? LARDER__V1__DATASET_STATUS__FOLLOWING__SUSPENDED
						     : LARDER__V1__DATASET_STATUS__FOLLOWING__AUTOMATIC;
	return spec->sync.never && !dataset_sync_interval(spec) && !spec->version
		       ? LARDER__V1__DATASET_STATUS__FOLLOWING__NEVER
		       : LARDER__V1__DATASET_STATUS__FOLLOWING__NOT_STATED;
}

/* New sources have just been listed, or are about to be, perhaps by another node. */
static void on_event(struct node_dataset *d, enum dataset_event event)
{
	struct auto_sync *a = auto_sync_of(d);

	if (event == DATASET_CREATED)
		a->key = get_le64(hash256_of(d->name, strlen(d->name)).bytes);
	if (event == DATASET_SOURCES_READY)
		auto_sync_listed(d, (struct sync_cost){.requests = d->stats.files / KEYS_PER_PAGE}, true,
				 false);
}

const struct dataset_part auto_sync_part = {.size = sizeof(struct auto_sync), .on_event = on_event};

/* ---- heartbeats ---- */

static bool is_used(const struct auto_sync *a, enum dataset_use use, int64_t now_ns)
{
	return atomic_load_explicit(&a->used_until_ns[use], memory_order_relaxed) > now_ns;
}

/* False if this node has nothing to say about @d. */
static bool make_claim(struct node_dataset *d, Larder__V1__SyncTurn *ret)
{
	struct auto_sync *a = auto_sync_of(d);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&d->lock);
	a->is_suspended = is_used(a, USE_NESTED_MOUNT, now_ns);
	if (!d->sources_ready || !dataset_syncs_automatically(d->set->spec) ||
	    !(a->is_suspended || is_used(a, USE_MOUNT, now_ns) || is_used(a, USE_GATEWAY, now_ns)))
		return false;
	larder__v1__sync_turn__init(ret);
	ret->dataset = a->key;
	ret->wait_ns = MAX(a->due_ns - now_ns, (int64_t)0);
	ret->suspends = a->is_suspended;
	return true;
}

void datasets_claim_turns(struct datasets *all, Larder__V1__HeartbeatRequest *q)
{
	LOCK_GUARD(&all->lock);
	size_t room = all->count;
	q->followed =
		room ? mem_calloc(room, sizeof(Larder__V1__SyncTurn *) + sizeof(Larder__V1__SyncTurn)) : NULL;
	if (!q->followed)
		return;
	Larder__V1__SyncTurn *next = (void *)(q->followed + room);
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->deleted && q->n_followed < room && make_claim(d, next))
			q->followed[q->n_followed++] = next++;
	}
}

/* The reply has the order of the request, so the search begins where the last one ended. */
struct turn_search {
	const Larder__V1__HeartbeatReply *reply;
	size_t next;
};

static const Larder__V1__SyncTurn *find_turn(struct turn_search *s, uint64_t key)
{
	for (size_t i = 0, count = s->reply->n_turns; i < count; i++) {
		size_t at = (s->next + i) % count;
		if (s->reply->turns[at]->dataset == key) {
			s->next = at + 1;
			return s->reply->turns[at];
		}
	}
	return NULL;
}

static void take_turn(void *search, struct node_dataset *d)
{
	struct auto_sync *a = auto_sync_of(d);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&d->lock);
	const Larder__V1__SyncTurn *turn = find_turn(search, a->key);
	if (turn && a->turn_until_ns < now_ns)
		a->due_ns = MAX(a->due_ns, now_ns + turn->wait_ns);
	a->turn_until_ns = turn ? now_ns + TURN_NS : 0;
	if (!turn && a->has_failed && d->sources_ready) { /* this node will not try again */
		d->last_error = 0;
		d->message_text[0] = 0;
		a->has_failed = false;
	}
	if (auto_sync_due_ns(d) != TASK_NEVER)
		dataset_wake(d);
}

void datasets_take_turns(struct datasets *all, const Larder__V1__HeartbeatReply *reply)
{
	datasets_each(all, take_turn, &(struct turn_search){reply, 0});
}
