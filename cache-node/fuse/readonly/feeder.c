/*
 * Gives the kernel the bytes of a model while they arrive (cache/fill/feed.h), by FUSE_NOTIFY_STORE.
 *
 * That takes about half a second of CPU time for each GB, so several threads share it. They exist only while there is work. A store
 * can wait for a READ of the same page, so like the teller (notify.c) they keep no descriptor but the device.
 */
#include <errno.h>

#include "cache-node/cache/table/weights.h"
#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

static constexpr unsigned THREADS_MIN = 2;
static constexpr unsigned THREADS_MAX = 16;
static constexpr int64_t IDLE_NS = NS_PER_S;   /* after which a thread ends */
static constexpr int64_t MEMORY_NS = NS_PER_S; /* between two looks at the free memory */

struct feeder {
	struct session *session;
	_Atomic uint64_t memory_bytes; /* store_memory_bytes() ... */
	_Atomic int64_t memory_ns;     /* ... at this time */
	pthread_mutex_t lock;          /* guards the rest */
	pthread_cond_t more, ended;
	struct list queued, storing; /* loans, whose tags are node ids */
	unsigned threads, idle;
	bool stop;
};

/* feeder.lock is held, but not meanwhile. */
static void store_first(struct feeder *d)
{
	struct cache_loan *loan = LIST_ENTRY(d->queued.next, struct cache_loan, link);

	list_remove(&loan->link);
	list_push_back(&d->storing, &loan->link);
	(void)pthread_mutex_unlock(&d->lock);
	bool is_stored = notify_store_now(d->session, loan->tag, loan->bytes, loan->offset, loan->length);
	store_count_given(d->session, is_stored ? loan->length : 0);
	(void)pthread_mutex_lock(&d->lock);
	list_remove(&loan->link);
	cache_loan_return(loan, is_stored);
}

static void *feeder_main(void *feeder)
{
	struct feeder *d = feeder;

	(void)pthread_setname_np(pthread_self(), "fuse-feed"); /* only for people */
	notify_keep_device_only(d->session);
	LOCK_GUARD(&d->lock);
	do {
		while (!list_empty(&d->queued))
			store_first(d);
		d->idle++;
		if (!d->stop)
			clock_cond_wait_until(&d->more, &d->lock, clock_mono_ns() + IDLE_NS);
		d->idle--;
	} while (!list_empty(&d->queued));
	d->threads--;
	(void)pthread_cond_signal(&d->ended);
	return NULL;
}

/* Whether a thread will take one more loan. feeder.lock is held. */
static bool find_thread(struct feeder *d)
{
	unsigned most = MIN(MAX(cpus_available() / 4, THREADS_MIN), THREADS_MAX);
	pthread_t thread;

	if (d->idle) {
		(void)pthread_cond_signal(&d->more);
	} else if (d->threads < most && pthread_create(&thread, NULL, feeder_main, d) == 0) {
		(void)pthread_detach(thread);
		d->threads++;
	}
	return d->threads > 0;
}

static bool on_offer(struct cache_borrower *b, struct cache_loan *loan)
{
	struct open_file *f = CONTAINER_OF(b, struct open_file, borrower);
	struct feeder *d = f->feeder;

	LOCK_GUARD(&d->lock);
	if (d->stop || !find_thread(d) || !store_claim(d->session, f, loan, atomic_load(&d->memory_bytes)))
		return false;
	loan->tag = f->node_id;
	list_push_back(&d->queued, &loan->link);
	return true;
}

void feeder_note_read(struct session *s, struct open_file *f)
{
	struct feeder *d = s->feeder;

	if (!s->stores || f->size < WEIGHTS_FILE_BYTES_MIN)
		return;
	int64_t now_ns = clock_mono_ns();
	if (now_ns >= atomic_load(&d->memory_ns) + MEMORY_NS) {
		atomic_store(&d->memory_ns, now_ns);
		atomic_store(&d->memory_bytes, store_memory_bytes());
	}
	if (cache_feed_borrower(f->object) == &f->borrower)
		return;
	LOCK_GUARD(&s->opens_lock);
	if (!f->feeder) {
		f->feeder = d;
		f->borrower.offer = on_offer;
	}
	if (f->resident)
		cache_feed_attach(f->object, &f->borrower);
}

void feeder_file_closed(struct open_file *f)
{
	struct feeder *d = f->feeder;

	if (!d)
		return;
	cache_feed_detach(f->object, &f->borrower);
	LOCK_GUARD(&d->lock);
	list_for_each_safe (l, next, &d->queued) {
		struct cache_loan *loan = LIST_ENTRY(l, struct cache_loan, link);
		if (loan->tag != f->node_id)
			continue;
		list_remove(l);
		cache_loan_return(loan, false);
	}
}

bool feeder_is_storing(struct session *s, uint64_t node_id)
{
	struct feeder *d = s->feeder;

	LOCK_GUARD(&d->lock);
	list_for_each (l, &d->storing)
		if (LIST_ENTRY(l, struct cache_loan, link)->tag == node_id)
			return true;
	return false;
}

int feeder_new(struct session *s)
{
	struct feeder *d = s->feeder = mem_calloc(1, sizeof *d);

	if (!d)
		return -ENOMEM;
	d->session = s;
	list_init(&d->queued);
	list_init(&d->storing);
	(void)pthread_mutex_init(&d->lock, NULL);
	clock_cond_init(&d->more);
	(void)pthread_cond_init(&d->ended, NULL);
	return 0;
}

void feeder_stop(struct session *s)
{
	struct feeder *d = s->feeder;

	if (!d)
		return;
	LOCK_GUARD(&d->lock);
	d->stop = true;
	(void)pthread_cond_broadcast(&d->more);
	while (d->threads)
		(void)pthread_cond_wait(&d->ended, &d->lock);
}
