/*
 * Files that are read without having been opened (SHM_NO_OPEN): the kernel tells neither who opens a file nor who closes it.
 *
 * A file that is here, or that one READ takes, needs nothing but its READs; the one of its first bytes counts as its use. One that
 * is being fetched piece by piece is taken to be open while READs come: what is read ahead of them goes on, and nothing of it makes
 * room for others. It is let go when its last bytes were read, when it is complete, when no READ came for a while, or when many
 * others were read since.
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define HELD_MAX        64
#define IDLE_DEFAULT_NS (10 * NS_PER_S)

/* Guarded by opens_lock. */
struct unopened_files {
	struct list files; /* the one read longest ago first */
	_Atomic uint32_t count;
	int64_t idle_ns; /* constant */
};

int unopened_new(struct session *s, int64_t idle_ns)
{
	s->unopened = mem_calloc(1, sizeof *s->unopened);
	if (!s->unopened)
		return -ENOMEM;
	list_init(&s->unopened->files);
	s->unopened->idle_ns = idle_ns ? idle_ns : IDLE_DEFAULT_NS;
	return 0;
}

/* opens_lock is held, and given back. */
static void let_go(struct session *s, struct open_file *f)
{
	list_remove(&f->unopened);
	s->unopened->count--;
	f->refs++;
	open_file_let_go(s, f);
	bool last = open_file_drop(s, f);
	(void)pthread_mutex_unlock(&s->opens_lock);
	if (last)
		open_file_free(f);
}

static struct open_file *oldest(struct session *s)
{
	return list_empty(&s->unopened->files)
		       ? NULL
		       : LIST_ENTRY(s->unopened->files.next, struct open_file, unopened);
}

bool unopened_read(struct session *s, struct open_file *f, uint64_t off)
{
	if (f->size <= s->shm.h->max_read || cache_object_state(f->object) == CACHE_COMPLETE)
		return off == 0;
	(void)pthread_mutex_lock(&s->opens_lock);
	bool first = !s->unopened->count;
	f->read_ns = clock_mono_ns();
	if (f->resident) {
		list_remove(&f->unopened);
	} else {
		open_file_hold(f);
		s->unopened->count++;
	}
	list_push_back(&s->unopened->files, &f->unopened);
	if (s->unopened->count > HELD_MAX)
		let_go(s, oldest(s));
	else
		(void)pthread_mutex_unlock(&s->opens_lock);
	if (first)
		notify_at(s, clock_mono_ns() + s->unopened->idle_ns);
	return false;
}

void unopened_read_end(struct session *s, struct open_file *f)
{
	(void)pthread_mutex_lock(&s->opens_lock);
	if (f->resident)
		let_go(s, f);
	else
		(void)pthread_mutex_unlock(&s->opens_lock);
}

static struct open_file *find(struct session *s, const struct hash256 *object)
{
	list_for_each (l, &s->unopened->files) {
		struct open_file *f = LIST_ENTRY(l, struct open_file, unopened);
		if (hash256_compare(cache_object_hash(f->object), object) == 0)
			return f;
	}
	return NULL;
}

void unopened_sealed(struct session *s, const struct hash256 *object)
{
	struct open_file *f;

	if (!s->unopened->count) /* as ever with small files, of which thousands a second come to this */
		return;
	do {
		(void)pthread_mutex_lock(&s->opens_lock);
		f = find(s, object);
		if (f)
			let_go(s, f);
		else
			(void)pthread_mutex_unlock(&s->opens_lock);
	} while (f); /* it may be the file of several nodes */
}

int64_t unopened_expire(struct session *s)
{
	int64_t now = clock_mono_ns();

	for (;;) {
		(void)pthread_mutex_lock(&s->opens_lock);
		struct open_file *f = oldest(s);
		int64_t next = f ? f->read_ns + s->unopened->idle_ns : 0;
		if (!f || next > now) {
			(void)pthread_mutex_unlock(&s->opens_lock);
			return next;
		}
		let_go(s, f);
	}
}
