/*
 * This node's copy of a dataset's schedule (schedule.h), and its exchange with the leading master.
 *
 * A node fetches the schedule after it has taken the lease, and sends the changed one before it drops the lease. Without an answer
 * it goes on with its own copy, which costs at most a further listing.
 */
#include <string.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/base/bytes.h"
#include "common/master/masters.h"
#include "common/message.h"

#define ASK_NS (2 * NS_PER_S)

struct sync_state {
	struct schedule schedule;
	uint64_t key, life, stamp; /* as in SharedSchedule */
	uint64_t version;          /* as in SyncSchedule */
	bool is_own;               /* this node has run the last sync */
};

static struct sync_state *state_of(const struct node_dataset *d)
{
	return d->parts[PART_SYNC_STATE];
}

struct sync_state_view sync_state_get(const struct node_dataset *d)
{
	const struct sync_state *s = state_of(d);

	return (struct sync_state_view){&s->schedule, s->key, s->version, s->is_own, s->is_own || s->stamp};
}

void sync_state_postpone(struct node_dataset *d, int64_t due_ns)
{
	state_of(d)->schedule.due_ns = MAX(state_of(d)->schedule.due_ns, due_ns);
}

static uint64_t hash_of(const void *bytes, size_t len)
{
	return get_le64(hash256_of(bytes, len).bytes);
}

static uint64_t life_of(const struct node_dataset *d)
{
	const struct catalog_life life = catalog_life_get(d->all->config.catalog, d->name);

	return hash_of(&life, sizeof life);
}

/* The newest version is all that is known until a schedule arrives. */
static void guess(struct node_dataset *d)
{
	struct sync_state *s = state_of(d);
	int64_t now_ns = clock_mono_ns();
	int64_t age_ns = d->head.version ? MAX(clock_wall_ns() - d->head.committed_ns, (int64_t)0) : 0;

	*s = (struct sync_state){.schedule = schedule_guess(now_ns - age_ns, d->stats.files, now_ns),
				 .key = hash_of(d->name, strlen(d->name)),
				 .life = life_of(d)};
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event == DATASET_CREATED || event == DATASET_RECREATED ||
	    ((event == DATASET_SOURCES_READY || event == DATASET_NEW_VERSION) && !sync_state_get(d).is_known))
		guess(d);
}

const struct dataset_part sync_state_part = {.size = sizeof(struct sync_state), .on_event = on_event};

void sync_state_record(struct node_dataset *d, const struct sync_run *run, uint64_t version, uint64_t token)
{
	struct sync_state *s = state_of(d);

	schedule_record(&s->schedule, run);
	s->version = version;
	s->stamp = token ? token : s->stamp;
	s->is_own = true;
}

void sync_state_encode(const struct node_dataset *d, bool with_schedule, struct encoded_schedule *ret)
{
	const struct sync_state *s = state_of(d);
	Larder__V1__SyncSchedule m = LARDER__V1__SYNC_SCHEDULE__INIT;
	int64_t now_ns = clock_mono_ns();

	larder__v1__shared_schedule__init(&ret->message);
	ret->message.dataset = s->key;
	ret->message.life = s->life;
	ret->message.stamp = s->stamp;
	if (!with_schedule || !s->stamp)
		return;
#define X(name) m.name = s->schedule.name - now_ns;
	SCHEDULE_TIMES(X)
#undef X
#define X(name) m.name = s->schedule.name;
	SCHEDULE_VALUES(X)
#undef X
	m.held = s->schedule.held;
	m.held_deletions = s->schedule.held_deletions;
	m.phase = s->schedule.phase;
	m.has_failed = s->schedule.has_failed;
	m.version = s->version;
	if (larder__v1__sync_schedule__get_packed_size(&m) <= sizeof ret->bytes)
		ret->message.schedule =
			(ProtobufCBinaryData){larder__v1__sync_schedule__pack(&m, ret->bytes), ret->bytes};
}

void sync_state_adopt(struct node_dataset *d, const Larder__V1__SharedSchedule *shared)
{
	struct sync_state *s = state_of(d);
	int64_t encoded_ns = clock_mono_ns() - shared->age_ns;

	if (shared->life != s->life || shared->stamp <= s->stamp)
		return;
	Larder__V1__SyncSchedule *m =
		larder__v1__sync_schedule__unpack(NULL, shared->schedule.len, shared->schedule.data);
	if (!m)
		return;
#define X(name) s->schedule.name = encoded_ns + m->name;
	SCHEDULE_TIMES(X)
#undef X
#define X(name) s->schedule.name = m->name;
	SCHEDULE_VALUES(X)
#undef X
	s->schedule.held = m->held;
	s->schedule.held_deletions = m->held_deletions;
	s->schedule.phase = (enum schedule_phase)MIN(m->phase, (uint32_t)PHASE_CHANGING);
	s->schedule.has_failed = m->has_failed;
	s->version = m->version;
	s->stamp = shared->stamp;
	s->is_own = false;
	larder__v1__sync_schedule__free_unpacked(m, NULL);
	dataset_wake(d);
}

bool sync_state_exchange(struct node_dataset *d, bool wants_to_run)
{
	struct masters *masters = atomic_load(&d->all->masters);
	Larder__V1__ShareScheduleRequest q = LARDER__V1__SHARE_SCHEDULE_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *message = NULL;
	struct encoded_schedule own;

	if (!masters || !has_listings(d->set->spec))
		return true;
	if (state_of(d)->life != life_of(d))
		guess(d);
	sync_state_encode(d, true, &own);
	q.schedule = &own.message;
	q.runner = wants_to_run ? hash_of(d->all->node_name, strlen(d->all->node_name)) | 1 : 0;
	(void)pthread_mutex_unlock(&d->lock);
	int r = masters_ask(masters, "ShareSchedule", &q.base, &larder__v1__share_schedule_reply__descriptor,
			    ASK_NS, &message, NULL);
	(void)pthread_mutex_lock(&d->lock);
	const Larder__V1__ShareScheduleReply *reply = (const void *)message;
	if (!r && reply->newer)
		sync_state_adopt(d, reply->newer);
	return r || reply->may_run;
}
