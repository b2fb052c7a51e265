/*
 * Where requests lie while they are answered, in memory that outlives this process.
 *
 * A slot's life: free -> marked READING before read(2) -> holds a request -> answered -> free. Whoever starts after a kill
 * finds the marked ones; an answer given twice gets ENOENT from the kernel, which does no harm.
 *
 * A READ or OPEN that waits for bytes moves to a parking place: it is copied, the place marked, then the slot freed, so
 * that at any moment one of the two holds it. So slots are held by request threads at work alone, and a source that hangs
 * leaves them to lookups, opens and hits. docs/design/fuse.md.
 */
#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cache-node/fuse/base/callers.h"
#include "cache-node/fuse/base/private.h"
#include "cache-node/fuse/base/profiled.h"
#include "cache-node/fuse/readonly/internal.h"
#include "common/base/mem.h"
#include "common/fuse_kernel.h"

#define NO_HOLDER UINT32_MAX

struct slots {
	struct {
		pthread_mutex_t lock; /* guards free */
		pthread_cond_t more;
		uint32_t free[SHM_SLOTS], count;
	} idle;
	struct {
		pthread_mutex_t lock; /* guards free, count, high */
		pthread_cond_t more;
		uint32_t *free, count;
		uint32_t high; /* places at and above were never used */
	} parking;
	struct read_op *read_ops; /* one for each of the SHM_PARKED parking places */
};

/* libfuse hands its callbacks a request and nothing of the thread: what holds the request being processed is remembered
 * here. */
static thread_local uint32_t current_holder = NO_HOLDER;

uint32_t slots_take_holder(void)
{
	uint32_t holder = current_holder;

	CHECK(holder != NO_HOLDER);
	current_holder = NO_HOLDER;
	return holder;
}

struct shm_slot *session_current_slot(struct session *s)
{
	CHECK(current_holder < SHM_SLOTS);
	return &s->shm.slots[current_holder];
}

_Atomic uint32_t *session_current_effect(struct session *s)
{
	CHECK(current_holder != NO_HOLDER);
	return current_holder < SHM_SLOTS ? &s->shm.slots[current_holder].effect
					  : &s->shm.parked[current_holder - SHM_SLOTS].effect;
}

/* ---- slots ---- */

void slots_free(struct session *s, uint32_t slot)
{
	atomic_store(&s->shm.slots[slot].state, SHM_SLOT_FREE);
	(void)pthread_mutex_lock(&s->slots->idle.lock);
	s->slots->idle.free[s->slots->idle.count++] = slot;
	(void)pthread_cond_signal(&s->slots->idle.more);
	(void)pthread_mutex_unlock(&s->slots->idle.lock);
}

/* There is one for each thread: only a READ that does not fit a parking place keeps one while it waits. */
uint32_t slots_get(struct session *s)
{
	(void)pthread_mutex_lock(&s->slots->idle.lock);
	while (!s->slots->idle.count)
		(void)pthread_cond_wait(&s->slots->idle.more, &s->slots->idle.lock);
	uint32_t slot = s->slots->idle.free[--s->slots->idle.count];
	(void)pthread_mutex_unlock(&s->slots->idle.lock);
	return slot;
}

/* ---- parking places, and the read_op that belongs to each ---- */

/* Waits for one. */
static uint32_t take_place(struct session *s)
{
	uint32_t place;

	(void)pthread_mutex_lock(&s->slots->parking.lock);
	while (!s->slots->parking.count && s->slots->parking.high == SHM_PARKED)
		(void)pthread_cond_wait(&s->slots->parking.more, &s->slots->parking.lock);
	if (s->slots->parking.count) {
		place = s->slots->parking.free[--s->slots->parking.count];
	} else {
		place = s->slots->parking.high++;
		atomic_store(&s->shm.h->parked_high, s->slots->parking.high);
	}
	(void)pthread_mutex_unlock(&s->slots->parking.lock);
	return place;
}

struct read_op *slots_read_op(struct session *s, uint32_t holder)
{
	uint32_t place = holder < SHM_SLOTS ? take_place(s) : holder - SHM_SLOTS;

	s->slots->read_ops[place].slot = holder < SHM_SLOTS ? holder : NO_HOLDER;
	return &s->slots->read_ops[place];
}

uint32_t slots_reads(struct session *s)
{
	(void)pthread_mutex_lock(&s->slots->parking.lock);
	uint32_t reads = s->slots->parking.high - s->slots->parking.count;
	(void)pthread_mutex_unlock(&s->slots->parking.lock);
	return reads;
}

static uint32_t place_of(const struct read_op *op)
{
	return (uint32_t)(op - op->session->slots->read_ops);
}

void slots_park(struct read_op *op)
{
	struct session *s = op->session;

	op->profile = profile_wait(TAKE(profile_current), WAIT_DATA);
	if (op->slot == NO_HOLDER || !shm_park(&s->shm.slots[op->slot], &s->shm.parked[place_of(op)]))
		return;
	slots_free(s, op->slot);
	op->slot = NO_HOLDER;
}

static void free_place(struct session *s, uint32_t place)
{
	atomic_store(&s->shm.parked[place].state, SHM_SLOT_FREE);
	(void)pthread_mutex_lock(&s->slots->parking.lock);
	s->slots->parking.free[s->slots->parking.count++] = place;
	(void)pthread_cond_broadcast(&s->slots->parking.more);
	(void)pthread_mutex_unlock(&s->slots->parking.lock);
}

uint32_t slots_park_held(struct session *s, uint32_t holder)
{
	if (holder >= SHM_SLOTS)
		return holder;
	uint32_t place = take_place(s);
	if (!shm_park(&s->shm.slots[holder], &s->shm.parked[place])) {
		free_place(s, place);
		return holder;
	}
	slots_free(s, holder);
	return SHM_SLOTS + place;
}

static void end_read(struct read_op *op)
{
	struct session *s = op->session;

	profile_end(TAKE(op->profile));
	if (op->slot != NO_HOLDER)
		slots_free(s, op->slot);
	free_place(s, place_of(op));
}

/* The last reference frees the slot: one that is gone must not come back. */
bool read_op_ref(struct read_op *op)
{
	uint32_t refs = atomic_load(&op->refs);

	while (refs && !atomic_compare_exchange_weak(&op->refs, &refs, refs + 1))
		;
	return refs != 0;
}

void read_op_unref(struct read_op *op)
{
	if (atomic_fetch_sub(&op->refs, 1) == 1)
		end_read(op);
}

struct read_op *slots_read_op_at(struct session *s, uint32_t place)
{
	return place < MIN(atomic_load(&s->shm.h->parked_high), SHM_PARKED) ? &s->slots->read_ops[place]
									    : NULL;
}

void slots_wait_for_reads(struct session *s)
{
	(void)pthread_mutex_lock(&s->slots->parking.lock);
	while (s->slots->parking.count < s->slots->parking.high)
		(void)pthread_cond_wait(&s->slots->parking.more, &s->slots->parking.lock);
	(void)pthread_mutex_unlock(&s->slots->parking.lock);
}

/* ---- processing ---- */

static void release_holder(struct session *s, uint32_t holder)
{
	if (holder < SHM_SLOTS)
		slots_free(s, holder);
	else
		free_place(s, holder - SHM_SLOTS);
}

static void begin_profile(struct session *s, const struct fuse_in_header *in)
{
	struct vfs_entry f;

	fuse_profile_begin(s->shm.h->dataset, in, 0,
			   session_entry_of(s, in->nodeid, &f) == 0 ? f.e.path : "");
}

static void process(struct session *s, uint32_t holder, const void *request)
{
	const struct fuse_in_header *in = request;
	struct fuse_buf buf = {.size = in->len, .mem = (void *)(uintptr_t)request};
	uint32_t thread = in->pid;

	WORKLOAD_SCOPE(fuse_caller(s->shm.h->session, thread));
	current_holder = holder;
	if (profile_is_on && fuse_is_profiled(s->shm.h->dataset, in))
		begin_profile(s, in);
	if (private_refuses(s->shm.h, in, in + 1))
		(void)!write(s->dev_fd,
			     &(struct fuse_out_header){sizeof(struct fuse_out_header), -EACCES, in->unique},
			     sizeof(struct fuse_out_header));
	else
		fuse_session_process_buf(s->fuse, &buf);
	if (profile_current)
		profile_end(TAKE(profile_current));
	if (current_holder != NO_HOLDER)
		release_holder(s, holder);
	current_holder = NO_HOLDER;
	if (workload_needs_name())
		fuse_name_caller(s->mounter, s->shm.h->session, s->shm.h->dataset, thread, false);
}

void slots_answer_held(struct session *s, uint32_t holder, void (*answer)(void *ctx), void *ctx)
{
	current_holder = holder;
	answer(ctx);
	if (current_holder != NO_HOLDER)
		release_holder(s, holder);
	current_holder = NO_HOLDER;
}

void slots_process(struct session *s, uint32_t slot)
{
	process(s, slot, s->shm.slots[slot].request);
}

void slots_answer_leftovers(struct session *s)
{
	shm_count_requests(&s->shm, &s->recovered, &s->recovered_reads);
	/* Parked ones first: they have their places already, and those in slots may have to wait for one. */
	uint32_t high = s->slots->parking.high;
	for (uint32_t i = 0; i < high; i++)
		if (shm_parked_request(&s->shm.parked[i]))
			process(s, SHM_SLOTS + i, s->shm.parked[i].request);
	for (uint32_t i = 0; i < SHM_SLOTS; i++)
		if (shm_slot_request(&s->shm.slots[i]))
			process(s, i, s->shm.slots[i].request);
}

void slots_ask_for_lost(struct session *s)
{
	const struct fuse_out_header resend = {.len = sizeof resend, .error = NOTIFY_RESEND};

	(void)pthread_mutex_lock(&s->slots->idle.lock);
	bool waits = s->slots->idle.count < SHM_SLOTS;
	(void)pthread_mutex_unlock(&s->slots->idle.lock);
	(void)pthread_mutex_lock(&s->slots->parking.lock);
	waits |= s->slots->parking.count < s->slots->parking.high;
	(void)pthread_mutex_unlock(&s->slots->parking.lock);
	if (!waits)
		(void)!write(s->dev_fd, &resend, sizeof resend); /* an older kernel refuses */
}

/* ---- life ---- */

int slots_init(struct session *s)
{
	s->slots = mem_calloc(1, sizeof *s->slots);
	if (!s->slots)
		return -ENOMEM;
	(void)pthread_mutex_init(&s->slots->idle.lock, NULL);
	(void)pthread_cond_init(&s->slots->idle.more, NULL);
	(void)pthread_mutex_init(&s->slots->parking.lock, NULL);
	(void)pthread_cond_init(&s->slots->parking.more, NULL);
	s->slots->read_ops = mem_calloc(SHM_PARKED, sizeof *s->slots->read_ops);
	s->slots->parking.free = mem_calloc(SHM_PARKED, sizeof *s->slots->parking.free);
	if (!s->slots->read_ops || !s->slots->parking.free)
		return -ENOMEM;
	for (uint32_t i = SHM_SLOTS; i-- > 0;) /* the first places are used most: fewer pages are touched */
		if (!shm_slot_request(&s->shm.slots[i]))
			s->slots->idle.free[s->slots->idle.count++] = i;
	s->slots->parking.high = atomic_load(&s->shm.h->parked_high);
	for (uint32_t i = s->slots->parking.high; i-- > 0;)
		if (!shm_parked_request(&s->shm.parked[i]))
			s->slots->parking.free[s->slots->parking.count++] = i;
	/* A fault while the kernel copies a request into a slot, in a process being killed, would lose the request. */
	(void)madvise(s->shm.slots, s->shm.h->slot_count * sizeof(struct shm_slot), MADV_POPULATE_WRITE);
	return 0;
}

void slots_done(struct session *s)
{
	if (!s->slots)
		return;
	(void)mem_free(s->slots->read_ops);
	(void)mem_free(s->slots->parking.free);
	s->slots = mem_free(s->slots);
}
