/*
 * flock(2) and fcntl(2). A request that has to wait moves to a parking place of the session memory, so that it takes no thread and
 * survives the worker. One thread tries those again.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/clock.h"

#define RELEASE_WAIT_US 16000 /* the last of the pauses for a lock whose file was just closed */
#define RETRY_MIN_NS    (2 * NS_PER_MS)
#define RETRY_MAX_NS    (250 * NS_PER_MS)

/* Bits of shm_parked.effect. The errno of an answered request is in the rest. */
enum { PARKED_INTERRUPTED = 1u << 16, PARKED_ANSWERED = 1u << 17, PARKED_ERRNO = 0xffff };

struct lock_request {
	struct fuse_in_header in;
	struct fuse_lk_in arg;
};
static_assert(sizeof(struct lock_request) <= SHM_PARKED_BYTES, "it can be parked");

static NsLock lock_of(const struct rw_session *s, const struct rw_open *o, const struct fuse_lk_in *in)
{
	return (NsLock){.type = in->lk.type == F_RDLCK   ? NS_LOCK(SHARED)
				: in->lk.type == F_WRLCK ? NS_LOCK(EXCLUSIVE)
							 : NS_LOCK(UNLOCKED),
			.flock = (in->lk_flags & FUSE_LK_FLOCK) != 0,
			.owner = in->owner ^ s->mount_id,
			.handle = o->lock_handle,
			.first = in->lk.start,
			.last = in->lk.end,
			.pid = in->lk.pid};
}

static void wake_waiters(struct rw_session *s)
{
	LOCK_GUARD(&s->waiters.lock);
	s->waiters.has_news = true;
	(void)pthread_cond_signal(&s->waiters.wake);
}

/* Makes the kernel show what the last holder has written. The file behind a passthrough handle cannot change. */
static int refresh_pages(struct rw_session *s, struct rw_open *o, uint64_t nodeid)
{
	const struct rw_backing *backing = &rw_handle_of(s, o)->backing;
	uint64_t remote_changes = volume_file_remote_changes(o->file), version = volume_file_version(o->file);

	if (backing->id)
		return backing->version == version ? 0 : -ESTALE;
	/* The pages have this mount's own writes. Dropping them would write a mapping back, and so change the file again. */
	uint64_t streak = volume_file_write_streak(o->file, kernel_cache_listener(s->kernel_cache));
	bool has_only_own_writes = atomic_exchange(&o->write_streak, streak) == streak && streak;

	if (atomic_exchange(&o->pages_version, version) != version && !has_only_own_writes)
		kernel_cache_drop_pages(s->kernel_cache, nodeid, 0, 0, true);
	o->remote_changes = remote_changes;
	return 0;
}

static int try_lock(struct rw_session *s, struct rw_open *o, const struct lock_request *q,
		    NsLock *ret_conflict)
{
	NsLock lock = lock_of(s, o, &q->arg);

	rw_handle_of(s, o)->flags |= RW_HANDLE_LOCKS;
	int r = volume_lock(o->file, lock, ret_conflict);
	if (!r && lock.type != NS_LOCK(UNLOCKED) && (r = refresh_pages(s, o, q->in.nodeid)) != 0)
		volume_unlock_handle(o->file, o->lock_handle);
	if (!r && lock.type != NS_LOCK(EXCLUSIVE))
		wake_waiters(s);
	return r;
}

/* A test needs no log entry. */
static int retry_lock(struct rw_session *s, struct rw_open *o, const struct lock_request *q,
		      NsLock *ret_conflict)
{
	int r = volume_test_lock(o->file, lock_of(s, o, &q->arg), ret_conflict);

	return r ? r : try_lock(s, o, q, ret_conflict);
}

/* ---- waiting ---- */

static struct lock_request request_at(const struct shm_parked *p)
{
	struct lock_request q;

	memcpy(&q, p->request, sizeof q);
	return q;
}

static struct shm_parked *find_parked(struct rw_session *s, uint64_t unique)
{
	ASSERT_LOCKED(&s->waiters.lock);
	for (uint32_t i = 0; i < s->shm.h->parked_high; i++)
		if (s->shm.parked[i].state && request_at(&s->shm.parked[i]).in.unique == unique)
			return &s->shm.parked[i];
	return NULL;
}

/* The last conflict of a round, which spares the other waiters for that file their requests. */
struct last_conflict {
	uint64_t nodeid;
	NsLock lock;
};

static bool is_blocked_by(const struct last_conflict *c, const struct lock_request *q, const NsLock *wanted)
{
	return c->nodeid == q->in.nodeid && c->lock.flock == wanted->flock &&
	       c->lock.owner != wanted->owner && c->lock.first <= wanted->last &&
	       wanted->first <= c->lock.last &&
	       (c->lock.type == NS_LOCK(EXCLUSIVE) || wanted->type == NS_LOCK(EXCLUSIVE));
}

/* -EAGAIN while it has to go on waiting, which includes an outage of the masters. */
static int retry_parked(struct rw_session *s, const struct lock_request *q, bool interrupted,
			struct last_conflict *last)
{
	struct rw_open *o = rw_handle_get(s, q->arg.fh);
	NsLock conflict = {0};

	if (!o)
		return -EBADF;
	const NsLock wanted = lock_of(s, o, &q->arg);
	int r = interrupted                       ? -EINTR
		: is_blocked_by(last, q, &wanted) ? -EAGAIN
						  : retry_lock(s, o, q, &conflict);
	if (conflict.type != NS_LOCK(UNLOCKED) || !r)
		*last = (struct last_conflict){q->in.nodeid, r ? conflict : wanted};
	if (r == -EIO && !volume_lock_is_lost(o->file, o->lock_handle))
		r = -EAGAIN;
	rw_handle_put(s, o);
	return r;
}

/* The result is stored first, or a successor could take the lock again after its holder has released it. */
static bool serve_parked(struct rw_session *s, struct shm_parked *p, struct last_conflict *last)
{
	const struct lock_request q = request_at(p);

	if (!(p->effect & PARKED_ANSWERED)) {
		int r = retry_parked(s, &q, p->effect & PARKED_INTERRUPTED, last);
		if (r == -EAGAIN)
			return false;
		p->effect |= PARKED_ANSWERED | (r ? (uint32_t)err_to_errno(r) : 0);
	}
	const struct fuse_out_header out = {
		.len = sizeof out, .error = -(int)(p->effect & PARKED_ERRNO), .unique = q.in.unique};
	(void)!write(s->dev_fd, &out, sizeof out);
	LOCK_GUARD(&s->waiters.lock);
	p->state = SHM_SLOT_FREE;
	return true;
}

/* Returns whether any request still waits. */
static bool serve_all(struct rw_session *s)
{
	struct last_conflict last = {0};
	bool any = false;

	for (uint32_t i = 0; i < s->shm.h->parked_high; i++)
		if (s->shm.parked[i].state && !serve_parked(s, &s->shm.parked[i], &last))
			any = true;
	return any;
}

static void *run_waiters(void *session)
{
	struct rw_session *s = session;
	struct rw_lock_waiters *w = &s->waiters;

	(void)pthread_setname_np(pthread_self(), "fuse-locks");
	for (int64_t news_ns = clock_mono_ns();;) {
		bool any = serve_all(s);
		int64_t now_ns = clock_mono_ns();
		LOCK_GUARD(&w->lock);
		if (!w->has_news && !w->stopping)
			clock_cond_wait_until(
				&w->wake, &w->lock,
				any ? now_ns + MIN(RETRY_MIN_NS + (now_ns - news_ns) / 8, RETRY_MAX_NS)
				    : INT64_MAX);
		if (w->stopping)
			return NULL;
		news_ns = w->has_news ? clock_mono_ns() : news_ns;
		w->has_news = false;
	}
}

static bool start_waiters(struct rw_session *s)
{
	ASSERT_LOCKED(&s->waiters.lock);
	if (!s->waiters.started)
		s->waiters.started = pthread_create(&s->waiters.thread, NULL, run_waiters, s) == 0;
	s->waiters.has_news = true;
	(void)pthread_cond_signal(&s->waiters.wake);
	return s->waiters.started;
}

static int park(struct rw_request *r, const struct lock_request *q)
{
	struct rw_session *s = r->session;
	uint32_t i = 0;

	LOCK_GUARD(&s->waiters.lock);
	while (i < SHM_PARKED && s->shm.parked[i].state)
		i++;
	if (i == SHM_PARKED || !start_waiters(s))
		return -ENOLCK;
	struct shm_parked *p = &s->shm.parked[i];
	memcpy(p->request, q, sizeof *q);
	p->effect = *r->interrupted ? PARKED_INTERRUPTED : 0;
	s->shm.h->parked_high = MAX(s->shm.h->parked_high, i + 1);
	p->state = SHM_SLOT_READING;
	r->parked = true;
	return 0;
}

void rw_lock_interrupt(struct rw_session *s, uint64_t unique)
{
	LOCK_GUARD(&s->waiters.lock);
	struct shm_parked *p = find_parked(s, unique);
	if (!p)
		return;
	p->effect |= PARKED_INTERRUPTED;
	(void)start_waiters(s);
}

void rw_lock_waiters_init(struct rw_session *s)
{
	(void)pthread_mutex_init(&s->waiters.lock, NULL);
	clock_cond_init(&s->waiters.wake);
}

void rw_lock_waiters_resume(struct rw_session *s)
{
	LOCK_GUARD(&s->waiters.lock);
	if (s->shm.h->parked_high)
		(void)start_waiters(s); /* else the next waiter starts it */
}

void rw_lock_waiters_stop(struct rw_session *s)
{
	(void)pthread_mutex_lock(&s->waiters.lock);
	s->waiters.stopping = true;
	(void)pthread_cond_signal(&s->waiters.wake);
	(void)pthread_mutex_unlock(&s->waiters.lock);
	if (s->waiters.started)
		(void)pthread_join(s->waiters.thread, NULL);
}

/* ---- SQLite's WAL index, which is shared memory and so works only within one mount ---- */

#define WAL_USER_BYTE 128u                /* each user of the index tests and locks it first */
#define WAL_CLAIMS_AT (UINT64_C(1) << 62) /* from here on, each mount has a byte */

static bool joins_wal_index(struct rw_request *r)
{
	const struct fuse_lk_in *in = r->arg;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (in->lk.start != WAL_USER_BYTE || in->lk.end != WAL_USER_BYTE || in->lk.type == F_UNLCK ||
	    volume_lookup(r->session->volume, r->inode, "", &reply) != 0)
		return false;
	const char *suffix = strrchr(reply->inode->name, '-');
	return suffix && strcmp(suffix, "-shm") == 0;
}

static int test_range(struct rw_request *r, uint64_t first, uint64_t last)
{
	const struct fuse_lk_in range = {.lk = {.start = first, .end = last, .type = F_WRLCK}};
	NsLock unused;

	return volume_test_lock(r->open->file, lock_of(r->session, r->open, &range), &unused);
}

static int test_other_claims(struct rw_request *r, uint64_t own)
{
	int result = test_range(r, WAL_CLAIMS_AT, own - 1);

	return result ? result : test_range(r, own + 1, INT64_MAX);
}

/* The claim is one more lock of the caller, and ends with its others. -ENOLCK if another mount has one. */
static int claim_wal_index(struct rw_request *r)
{
	struct lock_request claim = {r->in, *(const struct fuse_lk_in *)r->arg};
	uint64_t own = WAL_CLAIMS_AT + 1 + (r->session->mount_id >> 3);
	NsLock unused;

	if (!joins_wal_index(r))
		return 0;
	claim.arg.lk = (struct fuse_file_lock){own, own, F_RDLCK, claim.arg.lk.pid};
	int result = test_other_claims(r, own);
	if (!result && r->in.opcode != FUSE_GETLK &&
	    (result = try_lock(r->session, r->open, &claim, &unused)) == 0)
		result = test_other_claims(r, own); /* two may have passed the first test together */
	if (result != -EAGAIN)
		return result;
	rw_report(r, RW_WAL_REFUSED);
	return -ENOLCK;
}

/* ---- requests ---- */

static bool was_parked_before(struct rw_request *r)
{
	LOCK_GUARD(&r->session->waiters.lock);
	return r->slot->once.repeated && find_parked(r->session, r->in.unique);
}

int rw_setlk(struct rw_request *r)
{
	const struct lock_request q = {r->in, *(const struct fuse_lk_in *)r->arg};
	NsLock conflict;

	if ((r->parked = was_parked_before(r)))
		return 0;
	if (!(q.arg.lk_flags & FUSE_LK_FLOCK))
		r->session->extension->flags |= RW_MOUNT_RECORD_LOCKS;
	int result = claim_wal_index(r);
	if (result)
		return result;
	result = try_lock(r->session, r->open, &q, &conflict);
	if (result == -EAGAIN && r->in.opcode == FUSE_SETLKW)
		return park(r, &q);
	/* A lock can end with a RELEASE, which the kernel sends after close(2) has returned. */
	for (useconds_t us = 2000; result == -EAGAIN && us <= RELEASE_WAIT_US; us *= 2) {
		(void)usleep(us);
		result = retry_lock(r->session, r->open, &q, &conflict);
	}
	return result;
}

/* Whether the RELEASE that ends @lock may be on its way. A holder that has closed nothing costs a test no wait. */
static bool may_end_soon(struct rw_session *s, const NsLock *lock)
{
	struct rw_open *holder = rw_handle_get(s, lock->handle ^ s->mount_id);
	bool may_end = holder && holder->may_be_closed;

	if (holder)
		rw_handle_put(s, holder);
	return may_end;
}

static int test_lock(struct rw_request *r, NsLock *ret_conflict)
{
	const NsLock wanted = lock_of(r->session, r->open, r->arg);
	int result = volume_test_lock(r->open->file, wanted, ret_conflict);

	/* A lock that is held on this node is tested again, since its handle may have gone between the two looks. */
	for (useconds_t us = 2000; result == -EAGAIN && ret_conflict->pid && us <= RELEASE_WAIT_US; us *= 2) {
		bool waits = may_end_soon(r->session, ret_conflict);

		if (waits)
			(void)usleep(us);
		result = volume_test_lock(r->open->file, wanted, ret_conflict);
		if (!waits)
			break;
	}
	return result;
}

int rw_getlk(struct rw_request *r)
{
	struct fuse_lk_out out = {.lk.type = F_UNLCK};
	NsLock conflict;

	int result = claim_wal_index(r);
	if (result)
		return result;
	result = test_lock(r, &conflict);
	if (result == -EAGAIN)
		out.lk = (struct fuse_file_lock){conflict.first, conflict.last,
						 conflict.type == NS_LOCK(SHARED) ? F_RDLCK : F_WRLCK,
						 conflict.pid};
	rw_reply_add(r, &out, sizeof out);
	return result == -EAGAIN ? 0 : result;
}

void rw_unlock_owner(struct rw_request *r, uint64_t owner)
{
	const struct fuse_lk_in all = {.owner = owner, .lk = {.end = INT64_MAX, .type = F_UNLCK}};
	NsLock unused;

	/* If this fails, they end with their handles. */
	if (volume_has_locks(r->open->file) &&
	    volume_lock(r->open->file, lock_of(r->session, r->open, &all), &unused) == 0)
		wake_waiters(r->session);
}

void rw_unlock_handle(struct rw_session *s, const struct rw_open *o)
{
	if (!(rw_handle_of(s, o)->flags & RW_HANDLE_LOCKS))
		return;
	volume_unlock_handle(o->file, o->lock_handle);
	wake_waiters(s);
}
