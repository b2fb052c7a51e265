/*
 * The rest of files that were opened before they were complete. Who maps such a file keeps the map, perhaps for days, and the
 * kernel asks for each page of it that is touched: a hundred times slower than to find it in memory. So when the file is complete
 * and still open after a while, the kernel is given what it never asked for (FUSE_NOTIFY_STORE), as far as memory allows.
 *
 * Life of a file here: store_add() -> its turn comes -> one part after the other is read from its tier and given to the kernel ->
 * all is given, or nobody has it open, or there is no memory for more: the node is marked, and a worker that takes over does not
 * begin anew.
 *
 * A disk may take for ever to answer, so a thread of its own reads it, into memory of its own, and uses nothing of the session
 * meanwhile: the session ends without it. To give a part waits for READs of the same pages, so that is the teller's
 * (notify.c), which never waits for a disk.
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/storage/uncached.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"

#define AFTER_NS   NS_PER_S            /* who only reads it through is done by then, or nearly */
#define LEAST      (UINT64_C(1) << 20) /* a smaller file takes a few READs, whoever reads it */
#define PART_BYTES (UINT64_C(1) << 20) /* no invalidation, nor a killed reader, waits for more */
#define SHARE      4                   /* of the memory that could be had, the part that all may take */

struct storer {
	struct session *session;
	struct list files;         /* that may have a rest, the first first; guarded by opens_lock */
	_Atomic uint64_t given;    /* bytes, ever */
	_Atomic uint64_t *of_open; /* for files that are open, of all sessions (session_config.stored) */
	_Atomic uint64_t own;      /* that, where there is one session */
	uint8_t *bytes;            /* of a part: the thread's, and the teller's while that tells */
	pthread_mutex_t lock;      /* guards the rest; of others only notify.lock is taken under it */
	pthread_cond_t more;       /* for the thread: look again */
	pthread_cond_t left;       /* for the end of the session: the thread is out */
	uint32_t refs;             /* the session's, and the thread's once there is one */
	bool news;                 /* since the thread looked last */
	bool out;                  /* the thread is at a disk, or there is none: the session may end */
	bool ends;                 /* the session does */
	bool telling, failed;      /* the teller has a part; could not give one */
};

/* ---- what the kernel asked for ---- */

static uint64_t units_of(const struct open_file *f)
{
	return (f->size + STORE_UNIT - 1) / STORE_UNIT;
}

void store_file_init(const struct session *s, struct open_file *f)
{
	if (s->stores && f->size >= LEAST)
		f->asked = mem_calloc((units_of(f) + 63) / 64, sizeof *f->asked);
}

void store_asked(struct open_file *f, uint64_t offset, uint64_t length)
{
	if (!f->asked)
		return;
	uint64_t end = offset + length == f->size ? units_of(f) : (offset + length) / STORE_UNIT;
	for (uint64_t u = (offset + STORE_UNIT - 1) / STORE_UNIT; u < end; u++)
		if (!(atomic_load_explicit(&f->asked[u / 64], memory_order_relaxed) & UINT64_C(1) << u % 64))
			atomic_fetch_or(&f->asked[u / 64], UINT64_C(1) << u % 64);
}

static bool was_asked(const struct open_file *f, uint64_t unit)
{
	return f->asked && atomic_load(&f->asked[unit / 64]) & UINT64_C(1) << unit % 64;
}

/* The next part from @at on that the kernel did not ask for; its length, 0: there is none. */
static uint64_t next_part(const struct open_file *f, uint64_t *at)
{
	uint64_t from = (*at + STORE_UNIT - 1) / STORE_UNIT, all = units_of(f);

	while (from < all && was_asked(f, from))
		from++;
	uint64_t to = from;
	while (to < all && !was_asked(f, to) && (to - from) * STORE_UNIT < PART_BYTES)
		to++;
	*at = from * STORE_UNIT;
	return from == to ? 0 : MIN(to * STORE_UNIT, f->size) - *at;
}

uint64_t store_memory_bytes(void)
{
	return meminfo_left(true) / SHARE;
}

static bool charge(struct session *s, struct open_file *f, uint64_t bytes, uint64_t memory_bytes)
{
	if (atomic_load(s->storer->of_open) + bytes > memory_bytes)
		return false;
	atomic_fetch_add(s->storer->of_open, bytes);
	f->stored += bytes;
	return true;
}

bool store_claim(struct session *s, struct open_file *f, struct cache_loan *loan, uint64_t memory_bytes)
{
	uint64_t from = loan->offset, to = from + loan->length;

	while (from < to && was_asked(f, from / STORE_UNIT))
		from = (from / STORE_UNIT + 1) * STORE_UNIT;
	while (from < to && was_asked(f, (to - 1) / STORE_UNIT))
		to = (to - 1) / STORE_UNIT * STORE_UNIT;
	if (from >= to || !charge(s, f, to - from, memory_bytes))
		return false;
	loan->bytes += from - loan->offset;
	loan->offset = from;
	loan->length = to - from;
	store_asked(f, from, to - from);
	return true;
}

void store_count_given(struct session *s, uint64_t bytes)
{
	atomic_fetch_add(&s->storer->given, bytes);
}

/* ---- whose turn it is ---- */

static void *storer_main(void *arg);

/* Has the thread look again, which the first file starts; without a thread the kernel asks as ever. */
static void poke(struct storer *r)
{
	pthread_t thread;

	(void)pthread_mutex_lock(&r->lock);
	r->news = true;
	(void)pthread_cond_signal(&r->more);
	if (r->refs == 1 && pthread_create(&thread, NULL, storer_main, r) == 0) {
		(void)pthread_detach(thread);
		r->refs = 2;
		r->out = false;
	}
	(void)pthread_mutex_unlock(&r->lock);
}

void store_add(struct session *s, struct shm_node *node, struct open_file *f)
{
	if (!s->stores || f->size < LEAST || !atomic_load(&node->opens_cached))
		return;
	if (node->flags & SHM_NODE_STORED)
		return;
	if (list_empty(&f->store))
		f->refs++;
	list_remove(&f->store);
	f->store_ns = clock_mono_ns() + AFTER_NS;
	list_push_back(&s->storer->files, &f->store);
	poke(s->storer);
}

void store_anew(struct session *s, struct shm_node *node, struct open_file *f)
{
	node->flags &= (uint16_t)~SHM_NODE_STORED;
	store_file_closed(s, f);
	store_add(s, node, f);
}

void store_adopt(struct session *s, struct shm_node *node, struct open_file *f)
{
	if (s->stores && node->flags & SHM_NODE_STORED && atomic_load(&node->opens_cached)) {
		/* Nobody wrote down how much it was: all of it, or what there was memory for. */
		f->stored = MIN(f->size, store_memory_bytes());
		atomic_fetch_add(s->storer->of_open, f->stored);
	}
	store_add(s, node, f);
}

void store_file_closed(struct session *s, struct open_file *f)
{
	atomic_fetch_sub(s->storer->of_open, atomic_exchange(&f->stored, 0));
}

/* ---- the thread ---- */

/* The first file whose turn has come, with its reference; NULL, and when that of the next one does. */
static struct open_file *take(struct session *s, int64_t *ret_ns)
{
	struct open_file *f = NULL;

	*ret_ns = INT64_MAX;
	(void)pthread_mutex_lock(&s->opens_lock);
	if (!list_empty(&s->storer->files))
		f = LIST_ENTRY(s->storer->files.next, struct open_file, store);
	if (f && f->store_ns > clock_mono_ns()) {
		*ret_ns = f->store_ns;
		f = NULL;
	}
	if (f)
		list_remove(&f->store);
	(void)pthread_mutex_unlock(&s->opens_lock);
	return f;
}

/* The next file, when its turn has come, with its reference. NULL: the session ends. */
static struct open_file *next_file(struct storer *r)
{
	struct open_file *f = NULL;
	int64_t next_ns;

	(void)pthread_mutex_lock(&r->lock);
	while (!r->ends && !f) {
		r->news = false;
		(void)pthread_mutex_unlock(&r->lock);
		f = take(r->session, &next_ns);
		(void)pthread_mutex_lock(&r->lock);
		if (f || r->news || r->ends)
			continue;
		r->bytes = mem_free(r->bytes);
		clock_cond_wait_until(&r->more, &r->lock, next_ns);
	}
	(void)pthread_mutex_unlock(&r->lock);
	return f;
}

/* From here on to come_in() the session may end, and be gone. */
static void go_out(struct storer *r)
{
	(void)pthread_mutex_lock(&r->lock);
	r->out = true;
	(void)pthread_cond_signal(&r->left);
	(void)pthread_mutex_unlock(&r->lock);
}

/* False: the session has ended, or does. */
static bool come_in(struct storer *r)
{
	(void)pthread_mutex_lock(&r->lock);
	bool is_there = !r->ends;
	r->out = !is_there;
	(void)pthread_mutex_unlock(&r->lock);
	return is_there;
}

/* Counts bytes that the file is to get. False: nobody has it open, or it is to begin anew, or there is no memory for more. */
static bool may_get(struct session *s, struct open_file *f, uint64_t bytes)
{
	uint64_t most = store_memory_bytes(); /* each time: others need memory, too */

	(void)pthread_mutex_lock(&s->opens_lock);
	bool may = f->resident && list_empty(&f->store) && charge(s, f, bytes, most);
	(void)pthread_mutex_unlock(&s->opens_lock);
	return may;
}

static void on_stored(struct session *s, uint64_t length, bool failed)
{
	struct storer *r = s->storer;

	store_count_given(s, failed ? 0 : length);
	(void)pthread_mutex_lock(&r->lock);
	r->telling = false;
	r->failed = failed;
	(void)pthread_cond_signal(&r->more);
	(void)pthread_mutex_unlock(&r->lock);
}

/* Has the teller give the part that was read, and waits for that, or for the end of the session. False: it could not be given. */
static bool give(struct storer *r, const struct open_file *f, uint64_t at, uint64_t length)
{
	(void)pthread_mutex_lock(&r->lock);
	r->failed = !notify_store(r->session, f->node_id, r->bytes, at, length, on_stored);
	r->telling = !r->failed;
	while (r->telling && !r->ends)
		(void)pthread_cond_wait(&r->more, &r->lock);
	bool given = !r->telling && !r->failed;
	(void)pthread_mutex_unlock(&r->lock);
	return given;
}

/* It has what it may have: a successor does not begin anew. */
static void mark_stored(struct session *s, struct open_file *f)
{
	(void)pthread_mutex_lock(&s->opens_lock);
	struct shm_node *node = nodes_get(s->nodes, f->node_id);
	if (node && f->resident && list_empty(&f->store))
		node->flags |= SHM_NODE_STORED;
	(void)pthread_mutex_unlock(&s->opens_lock);
}

/* False: the session has ended, and @f with it. */
static bool give_rest(struct storer *r, struct open_file *f)
{
	CLEANUP(cache_put) struct cache_object *object = cache_ref(f->object);
	struct session *s = r->session;
	uint64_t at = 0, length;

	if (!r->bytes)
		r->bytes = mem_alloc(PART_BYTES);
	go_out(r);
	CLEANUP(fd_close) int fd = r->bytes ? cache_object_file(object) : -ENOMEM;
	if (!come_in(r))
		return false;
	bool goes_on = fd >= 0, moves = !s->passthrough;
	while (goes_on && (length = next_part(f, &at)) && may_get(s, f, length)) {
		go_out(r);
		goes_on = fd_pread_full(fd, r->bytes, length, at) == 0;
		if (moves)
			uncached_drop_file(fd, at, length);
		if (!come_in(r))
			return false;
		goes_on = goes_on && give(r, f, at, length);
		at += length;
	}
	if (fd >= 0) /* else it is not complete: store_add() comes again */
		mark_stored(s, f);
	open_file_put(s, f);
	return true;
}

static void storer_unref(struct storer *r)
{
	(void)pthread_mutex_lock(&r->lock);
	bool last = --r->refs == 0;
	(void)pthread_mutex_unlock(&r->lock);
	if (!last)
		return;
	(void)pthread_mutex_destroy(&r->lock);
	(void)pthread_cond_destroy(&r->more);
	(void)pthread_cond_destroy(&r->left);
	(void)mem_free(r->bytes);
	(void)mem_free(r);
}

static void *storer_main(void *arg)
{
	struct storer *r = arg;
	struct open_file *f;

	(void)pthread_setname_np(pthread_self(), "fuse-store"); /* only for people */
	while ((f = next_file(r)) && give_rest(r, f))
		;
	go_out(r);
	storer_unref(r);
	return NULL;
}

/* ---- beside it ---- */

int store_new(struct session *s, _Atomic uint64_t *stored)
{
	struct storer *r = mem_calloc(1, sizeof *r);

	if (!r)
		return -ENOMEM;
	list_init(&r->files);
	r->of_open = stored ? stored : &r->own;
	r->session = s;
	r->out = true;
	r->refs = 1;
	(void)pthread_mutex_init(&r->lock, NULL);
	clock_cond_init(&r->more);
	(void)pthread_cond_init(&r->left, NULL);
	s->storer = r;
	return 0;
}

uint64_t store_given_bytes(const struct session *s)
{
	return atomic_load(&s->storer->given);
}

void store_stop(struct session *s)
{
	struct storer *r = s->storer;

	if (!r)
		return;
	(void)pthread_mutex_lock(&r->lock);
	r->ends = true;
	(void)pthread_cond_signal(&r->more);
	while (!r->out)
		(void)pthread_cond_wait(&r->left, &r->lock);
	(void)pthread_mutex_unlock(&r->lock);
}

void store_done(struct session *s)
{
	if (s->storer)
		storer_unref(s->storer);
}
