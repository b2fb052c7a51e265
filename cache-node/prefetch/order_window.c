/*
 * A mount's thread, which starts with its first list, takes the lists in turn and fills one window. An item stays in the window,
 * safe from eviction, until a reader gets to it or has passed it by.
 */
#include "cache-node/prefetch/order_window.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define LISTS               64u                /* of a mount */
#define QUEUED_MAX          ((size_t)4 << 20)  /* bytes of the lists of a mount ... */
#define NODE_QUEUED_MAX     ((size_t)32 << 20) /* ... and of all mounts */
#define ITEMS               1024u              /* in the window of a mount ... */
#define NODE_ITEMS          8192u              /* ... and of all mounts, beyond RUNNING_MAX each */
#define RUNNING_MAX         128u               /* items of a mount that are being fetched */
#define WINDOW_PART         8                  /* of the dataset's cache space that the window may take ... */
#define WINDOW_MAX          (UINT64_C(4) << 30)   /* ... up to this */
#define WINDOW_WITHOUT_TIER (UINT64_C(256) << 20) /* the window then lies on other nodes */
#define RANGE_MAX           (UINT64_C(4) << 20)   /* the rest of a longer range is left to read-ahead */
#define RANGES_RUNNING_MAX \
	(UINT64_C(8) << 20) /* bytes; unlike loads, ranges are fetched regardless of the cache's budget */
#define BLOCK_BYTES (UINT64_C(256) << 10) /* the least that a range takes on a tier */
#define IDLE_NS     (300 * NS_PER_S)      /* without a read or a new list, after which all is dropped */

/* The lines of one ioctl. */
struct chunk {
	struct list link;
	size_t size; /* of this allocation */
	uint64_t dir;
	const char *at, *end; /* the lines that are left */
	char text[];          /* the directory's path and a NUL, then the lines */
};

struct order_queue {
	uint32_t number;
	struct list chunks; /* empty: the entry is free */
};

enum item_state { ITEM_FREE, ITEM_RUNNING, ITEM_STEPPED, ITEM_READY };

struct item {
	struct prefetch *all;
	struct cache_object *object; /* held open */
	uint64_t key;
	uint32_t list;
	enum item_state state; /* STEPPED: a part of its range has come, and the thread starts the next */
	bool done_with;        /* by the reader, or since its list was replaced */
	bool cancelled;
	bool is_range, is_load;
	uint64_t offset, at, end;
	uint64_t born; /* prefetch.opens, or prefetch.reads for a range, when it was started */
	struct prefetcher prefetcher;
	struct cache_load load;
	struct cache_read read;
};

struct prefetch {
	order_find_fn *find;
	void *mount;
	pthread_t thread;
	atomic_uint item_count;

	pthread_mutex_t lock; /* guards the rest, and the states of the items; a leaf */
	pthread_cond_t changed;
	bool stop, again;
	int64_t used_ns;
	uint64_t opens, reads; /* of the mount, while there were items */
	struct order_queue lists[LISTS];
	size_t queued;
	uint32_t turn; /* of the lists */
	uint32_t running;
	uint64_t bytes, range_bytes, window; /* of all items; of the running ranges; the limit of the first */
	struct item items[ITEMS];
};

static atomic_size_t node_queued;
static atomic_uint node_items;

static void wake(struct prefetch *p)
{
	p->again = true;
	(void)pthread_cond_signal(&p->changed);
}

/* ---- the lists; under prefetch.lock ---- */

static void chunk_drop(struct prefetch *p, struct chunk *c)
{
	list_remove(&c->link);
	p->queued -= c->size;
	(void)atomic_fetch_sub(&node_queued, c->size);
	(void)mem_free(c);
}

/* Drops the list @number, or with @all every list. */
static void drop_lists(struct prefetch *p, uint32_t number, bool all)
{
	for (struct order_queue *q = p->lists; q < p->lists + LISTS; q++)
		while ((all || q->number == number) && !list_empty(&q->chunks))
			chunk_drop(p, LIST_ENTRY(q->chunks.next, struct chunk, link));
	for (struct item *i = p->items; i < p->items + ITEMS; i++)
		i->done_with |= all || i->list == number;
}

/* Takes @c on success. 0 or -ENOBUFS. */
static int append(struct prefetch *p, uint32_t number, struct chunk *c)
{
	struct order_queue *found = NULL;

	for (struct order_queue *q = p->lists; q < p->lists + LISTS; q++)
		if (list_empty(&q->chunks) ? !found : q->number == number)
			found = q;
	if (!found || p->queued + c->size > QUEUED_MAX ||
	    atomic_load(&node_queued) + c->size > NODE_QUEUED_MAX)
		return -ENOBUFS;
	found->number = number;
	list_push_back(&found->chunks, &c->link);
	p->queued += c->size;
	(void)atomic_fetch_add(&node_queued, c->size);
	return 0;
}

/* The path of @item from the root of the mount. False if it is too long. */
static bool full_path(const struct chunk *c, const struct order_list_item *item, char ret[VFS_PATH_MAX + 1])
{
	size_t len = strlen(c->text);

	if (len + 1 + item->path_len > VFS_PATH_MAX)
		return false;
	char *at = mempcpy(ret, c->text, len);
	if (len)
		*at++ = '/';
	*(char *)mempcpy(at, item->path, item->path_len) = 0;
	return true;
}

/* Takes the next line of the list whose turn it is. False if all lists are empty. */
static bool take_line(struct prefetch *p, uint32_t *ret_list, uint64_t *ret_dir, struct order_list_item *ret,
		      char path[VFS_PATH_MAX + 1])
{
	for (uint32_t n = 0; n < LISTS; n++) {
		struct order_queue *q = &p->lists[p->turn++ % LISTS];
		if (list_empty(&q->chunks))
			continue;
		struct chunk *c = LIST_ENTRY(q->chunks.next, struct chunk, link);
		bool valid = order_list_next(&c->at, c->end, ret) > 0 && full_path(c, ret, path);
		CHECK(valid); /* see check_chunk() */
		*ret_list = q->number;
		*ret_dir = c->dir;
		if (c->at == c->end)
			chunk_drop(p, c);
		return true;
	}
	return false;
}

/* ---- the window ---- */

static uint64_t weight_of(const struct item *i)
{
	return i->is_load ? i->end : MAX(i->end - i->offset, BLOCK_BYTES);
}

/* Under prefetch.lock. */
static void end_fetch(struct item *i)
{
	i->state = ITEM_READY;
	i->all->running--;
	i->all->range_bytes -= i->is_load ? 0 : weight_of(i);
}

/* Errors are left to the reader, who gets them with a message. */
static void on_loaded(struct cache_load *load, int status, const struct err *err)
{
	struct item *i = load->ctx;

	(void)status, (void)err;
	LOCK_GUARD(&i->all->lock);
	end_fetch(i);
	wake(i->all);
}

static void on_read(struct cache_read *read, int status, const struct iovec *iov, int iov_count,
		    const struct err *err)
{
	struct item *i = read->ctx;

	(void)iov, (void)iov_count, (void)err;
	LOCK_GUARD(&i->all->lock);
	i->at += read->length;
	if (status || i->at == i->end)
		end_fetch(i);
	else
		i->state = ITEM_STEPPED;
	wake(i->all);
}

/* Under no lock. */
static void fetch(struct item *i)
{
	if (i->is_load) {
		i->load = (struct cache_load){.done = on_loaded, .ctx = i};
		prefetcher_load(&i->prefetcher, i->object, &i->load);
		return;
	}
	i->read = (struct cache_read){.offset = i->at,
				      .length = (uint32_t)MIN(i->end - i->at, VFS_READ_MAX),
				      .until = i->end,
				      .done = on_read,
				      .ctx = i};
	prefetcher_read(&i->prefetcher, i->object, &i->read);
}

/* Opens the file of a line, unless there is nothing to fetch. Under no lock. */
static bool prepare(struct prefetch *p, uint64_t dir, const char *path, const struct order_list_item *line,
		    struct item *ret, uint64_t *ret_window)
{
	struct order_file file = {.object = NULL};
	int r = p->find(p->mount, dir, path, true, &file);
	CLEANUP(cache_put) struct cache_object *o = file.object;

	if (r || !o || line->offset >= file.size)
		return false;
	uint64_t size = file.size, room = cache_object_room(o);
	*ret_window = room ? MIN(room / WINDOW_PART, WINDOW_MAX) : WINDOW_WITHOUT_TIER;
	*ret = (struct item){.all = p,
			     .prefetcher.kind = PREFETCH_ORDER,
			     .key = file.key,
			     .state = ITEM_RUNNING,
			     .is_range = line->length > 0,
			     .offset = line->offset,
			     .at = line->offset};
	ret->is_load = !ret->is_range && room && size <= *ret_window / 2;
	ret->end =
		ret->is_load
			? size
			: MIN(line->offset + (line->length ? MIN(line->length, RANGE_MAX) : RANGE_MAX), size);
	if (cache_has_range(o, ret->offset, ret->end - ret->offset))
		return false;
	if (size < CACHE_PASSTHROUGH_MIN)
		cache_share_files(o);
	(void)prefetcher_admit(&ret->prefetcher, o, weight_of(ret));
	cache_hold(o);
	ret->object = TAKE(o);
	return true;
}

static bool has_room(const struct prefetch *p)
{
	uint32_t count = atomic_load(&p->item_count);

	return !count || (count < ITEMS && p->running < RUNNING_MAX && p->bytes < p->window &&
			  p->range_bytes < RANGES_RUNNING_MAX &&
			  (count < RUNNING_MAX || atomic_load(&node_items) < NODE_ITEMS));
}

/* Starts the next item if the window has room. The lock is held, and given up meanwhile. */
static bool start_next(struct prefetch *p)
{
	char path[VFS_PATH_MAX + 1];
	struct order_list_item line;
	struct item fresh, *i = p->items;
	uint64_t window, dir;
	uint32_t list;

	if (!has_room(p) || !take_line(p, &list, &dir, &line, path))
		return false;
	(void)pthread_mutex_unlock(&p->lock);
	bool wanted = prepare(p, dir, path, &line, &fresh, &window);
	(void)pthread_mutex_lock(&p->lock);
	if (!wanted)
		return true;
	while (i->state != ITEM_FREE)
		i++;
	*i = fresh;
	i->list = list;
	i->born = i->is_range ? p->reads : p->opens;
	p->window = window;
	p->running++;
	p->bytes += weight_of(i);
	p->range_bytes += i->is_load ? 0 : weight_of(i);
	(void)atomic_fetch_add(&p->item_count, 1);
	(void)atomic_fetch_add(&node_items, 1);
	(void)pthread_mutex_unlock(&p->lock);
	fetch(i);
	(void)pthread_mutex_lock(&p->lock);
	return true;
}

/* Readers skip items, and the kernel serves others from its page cache. Workers of a data loader read out of order, though. */
static bool was_passed_by(const struct prefetch *p, const struct item *i)
{
	uint64_t patience = 4 * (uint64_t)MAX(atomic_load(&p->item_count), 16u);

	return i->is_range ? p->reads - i->born > patience * (weight_of(i) / BLOCK_BYTES)
			   : p->opens - i->born > patience;
}

/* Continues, cancels or releases an item. The lock is held, and given up meanwhile. */
static void tend(struct prefetch *p, struct item *i)
{
	struct cache_object *o = i->object;

	if (i->state == ITEM_STEPPED && i->done_with)
		end_fetch(i);
	bool continues = i->state == ITEM_STEPPED,
	     cancels = i->state == ITEM_RUNNING && p->stop && !i->cancelled;
	bool releases = i->state == ITEM_READY && (i->done_with || was_passed_by(p, i));
	if (!continues && !cancels && !releases)
		return;
	i->cancelled = cancels;
	i->state = releases ? ITEM_FREE : ITEM_RUNNING;
	if (releases) {
		prefetcher_release(&i->prefetcher);
		p->bytes -= weight_of(i);
		(void)atomic_fetch_sub(&p->item_count, 1);
		(void)atomic_fetch_sub(&node_items, 1);
	}
	(void)pthread_mutex_unlock(&p->lock);
	if (continues) {
		fetch(i);
	} else if (releases) {
		cache_close(o);
		(void)cache_put(o);
	} else if (i->is_load) {
		cache_load_cancel(o, &i->load);
	} else {
		cache_read_cancel(&i->read);
	}
	(void)pthread_mutex_lock(&p->lock);
}

static void *run(void *arg)
{
	struct prefetch *p = arg;

	(void)pthread_setname_np(pthread_self(), "fuse-prefetch");
	LOCK_GUARD(&p->lock);
	for (;;) {
		p->again = false;
		bool is_idle = clock_mono_ns() - p->used_ns >= IDLE_NS;
		if (p->stop || is_idle)
			drop_lists(p, 0, true);
		for (struct item *i = p->items; i < p->items + ITEMS; i++)
			tend(p, i);
		if (p->stop && !atomic_load(&p->item_count))
			return NULL;
		for (unsigned n = 0; n < RUNNING_MAX && !p->stop && start_next(p); n++)
			p->again = true;
		if (!p->again)
			clock_cond_wait_until(&p->changed, &p->lock,
					      is_idle ? INT64_MAX : p->used_ns + IDLE_NS);
	}
}

bool order_window_is_active(struct prefetch *_Atomic *slot)
{
	const struct prefetch *p = atomic_load(slot);

	return p && atomic_load(&p->item_count);
}

void order_window_note(struct prefetch *_Atomic *slot, uint64_t key, uint64_t offset, uint64_t length)
{
	struct prefetch *p = atomic_load(slot);
	bool found = false;

	if (!p || !order_window_is_active(slot))
		return;
	LOCK_GUARD(&p->lock);
	uint64_t count = length ? ++p->reads : ++p->opens;
	for (struct item *i = p->items; i < p->items + ITEMS; i++) {
		if (i->state == ITEM_FREE || i->key != key || i->done_with)
			continue;
		i->done_with = !i->is_range || (offset < i->end && offset + length > i->offset);
		found |= i->done_with;
	}
	if (found)
		p->used_ns = clock_mono_ns();
	if (found || count % 16 == 0)
		wake(p);
}

/* ---- the ioctl ---- */

/* NULL if there is no memory or thread. */
static struct prefetch *prefetch_of(struct prefetch *_Atomic *slot, const struct order_directory *dir)
{
	static pthread_mutex_t starting = PTHREAD_MUTEX_INITIALIZER;

	LOCK_GUARD(&starting);
	if (atomic_load(slot))
		return atomic_load(slot);
	struct prefetch *p = mem_calloc(1, sizeof *p);
	if (!p)
		return NULL;
	p->find = dir->find;
	p->mount = dir->mount;
	(void)pthread_mutex_init(&p->lock, NULL);
	clock_cond_init(&p->changed);
	for (uint32_t i = 0; i < LISTS; i++)
		list_init(&p->lists[i].chunks);
	if (pthread_create(&p->thread, NULL, run, p) != 0)
		return mem_free(p);
	atomic_store(slot, p);
	return p;
}

void order_window_free(struct prefetch *_Atomic *slot)
{
	struct prefetch *p = atomic_exchange(slot, NULL);

	if (!p)
		return;
	(void)pthread_mutex_lock(&p->lock);
	p->stop = true;
	wake(p);
	(void)pthread_mutex_unlock(&p->lock);
	(void)pthread_join(p->thread, NULL);
	(void)pthread_cond_destroy(&p->changed);
	(void)pthread_mutex_destroy(&p->lock);
	(void)mem_free(p);
}

/* Names that only a store knows are not checked. 0 or the error for the caller. */
static int check_chunk(const struct prefetch *p, const struct chunk *c)
{
	char path[VFS_PATH_MAX + 1];
	struct order_list_item line;
	int r;

	for (const char *at = c->at; (r = order_list_next(&at, c->end, &line)) > 0;) {
		struct order_file file = {.object = NULL};
		r = full_path(c, &line, path) ? p->find(p->mount, c->dir, path, false, &file) : -ENAMETOOLONG;
		if (!r && line.offset + line.length > file.size)
			r = -ERANGE;
		if (r && r != -EWOULDBLOCK)
			break;
	}
	return r;
}

int order_window_take(struct prefetch *_Atomic *slot, const struct order_directory *dir, const uint8_t *in)
{
	const char *lines = (const char *)in + ORDER_LIST_TEXT_AT;
	size_t len = strnlen(lines, ORDER_LIST_BYTES - ORDER_LIST_TEXT_AT);
	if (len == ORDER_LIST_BYTES - ORDER_LIST_TEXT_AT &&
	    lines[len - 1] != '\n') /* the last line may be cut */
		return -EINVAL;
	while (len && (lines[len - 1] == '\n' || lines[len - 1] == '\r')) /* a chunk must have a path */
		len--;
	uint32_t number = get_le32(in), flags = get_le32(in + 4);
	size_t path_len = strlen(dir->path), size = sizeof(struct chunk) + path_len + 1 + len;

	if (flags & ~ORDER_LIST_REPLACE)
		return -EINVAL;
	struct prefetch *p = prefetch_of(slot, dir);
	struct chunk *c = p ? mem_calloc(1, size) : NULL;
	if (!c)
		return -ENOMEM;
	c->size = size;
	c->dir = dir->id;
	memcpy(c->text, dir->path, path_len);
	c->at = memcpy(c->text + path_len + 1, lines, len);
	c->end = c->at + len;
	int r = check_chunk(p, c);
	LOCK_GUARD(&p->lock);
	if (!r && flags & ORDER_LIST_REPLACE)
		drop_lists(p, number, false);
	if (!r && len)
		r = append(p, number, c);
	if (r || !len)
		(void)mem_free(c);
	if (!r)
		p->used_ns = clock_mono_ns();
	wake(p);
	return r;
}
