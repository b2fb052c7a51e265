/*
 * It keeps the tree of the directories that the program has seen or that were fetched, and follows it depth first from the last
 * listing on.
 */
#include "cache-node/vfs/walk_ahead.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/task.h"

#define WEIGHT_MAX 16u
#define STALLS_MIN 3u /* within BEAT_NS or two, before anything is fetched */
#define CREDIT_EACH \
	4u /* fetches that each directory earns which the program has waited for, or got from a fetch */
#define CREDIT_MAX   64u
#define NEEDLESS_MAX 32u
#define WINDOW_EACH  16u /* directories to look ahead at most, for each that was listed lately */
#define WINDOW_MAX   256u
#define WINDOW_NS \
	(4 *      \
	 NS_PER_S) /* in which the program gets through the window; a listing usually lasts for ten seconds */
#define WEIGHT_ENTRIES 128u  /* that count as one more directory there */
#define STEPS_MAX      4096u /* of one search for the next directories */
#define CHILDREN_MAX   32768u
#define NODES_MAX      65536u
#define PATH_BYTES     4096u
#define BEAT_NS        NS_PER_S
#define FORGET_NS      (10 * NS_PER_S) /* without a listing; by then those that were fetched have expired */
#define WAIT_NS        NS_PER_S

struct walk_node {
	struct walk_node *parent;
	struct walk_node *
		*children; /* owned: `count` in the order of names, then the same in the order of cookies */
	uint32_t count;
	uint32_t rank[2]; /* its index in each of those orders */
	uint32_t depth;
	uint32_t weight; /* in the window, beyond 1 */
	uint64_t cookie;
	bool is_listed;  /* by the program */
	bool is_started; /* a fetch of it */
	bool is_fetched;
	bool is_running;
	bool is_postponed;          /* by the fetch that is running */
	bool is_descended;          /* the program has listed it and one of its children */
	uint8_t descended_children; /* up to 2 */
	char name[];
};

enum order { BY_NAME, BY_COOKIE };

/* Events of the current and the previous BEAT_NS. */
struct rate {
	int64_t began_ns;
	unsigned current, previous;
};

struct walk_ahead {
	walk_fetch_fn *fetch;
	void *ctx;
	unsigned fetches_max;
	atomic_uint running; /* fetchers; changed under the lock */

	pthread_mutex_t lock; /* a leaf; guards the rest */
	pthread_cond_t progress;
	bool stopping;
	struct walk_node *root, *cursor; /* the second was listed last; NULL: there is no walk */
	size_t node_count;
	int64_t listed_ns;
	struct rate listings, stalls;
	bool is_walk;
	enum order order;
	unsigned credit;
	unsigned needless; /* fetches in a row */
	uint32_t deepest;  /* of the listed directories; `find -maxdepth` and globs go no further */
};

static unsigned rate_add(struct rate *r, int64_t now_ns, unsigned events)
{
	int64_t age_ns = now_ns - r->began_ns;

	if (age_ns >= BEAT_NS)
		*r = (struct rate){.began_ns = now_ns, .previous = age_ns < 2 * BEAT_NS ? r->current : 0};
	r->current += events;
	return r->current + r->previous;
}

/* ---- the tree ---- */

static struct walk_node *node_new(const char *name, size_t len, uint64_t cookie)
{
	struct walk_node *n = mem_calloc(1, sizeof *n + len + 1);

	if (n) {
		memcpy(n->name, name, len);
		n->cookie = cookie;
	}
	return n;
}

void subdirectories_add(struct subdirectories *s, const char *name, size_t len, uint64_t cookie)
{
	if (s->count == s->capacity) {
		size_t capacity = MAX(2 * s->capacity, (size_t)16);
		struct walk_node **items = capacity <= CHILDREN_MAX
						   ? mem_resize((void *)s->items, capacity, sizeof *items)
						   : NULL;

		if (!items)
			return;
		s->items = items;
		s->capacity = capacity;
	}
	s->items[s->count] = node_new(name, len, cookie);
	s->count += s->items[s->count] != NULL;
}

void cleanup_subdirectories(struct subdirectories *s)
{
	while (s->count)
		(void)mem_free(s->items[--s->count]);
	(void)mem_free((void *)s->items);
	*s = (struct subdirectories){0};
}

static void drop_children(struct walk_ahead *w, struct walk_node *top)
{
	for (struct walk_node *n = top; n != top || n->count;) {
		if (n->count) {
			n = n->children[--n->count];
			continue;
		}
		struct walk_node *parent = n->parent;

		w->cursor = w->cursor == n ? top : w->cursor;
		(void)mem_free((void *)n->children);
		(void)mem_free(n);
		w->node_count--;
		n = parent;
	}
	top->children = mem_free((void *)top->children);
}

static void forget(struct walk_ahead *w)
{
	drop_children(w, w->root);
	*w->root = (struct walk_node){0};
	w->cursor = NULL;
	w->is_walk = false;
	w->credit = w->deepest = 0;
}

/* Drops what lies below the directories that the walk has left. */
static void prune(struct walk_ahead *w)
{
	for (struct walk_node *n = w->cursor; n && n->parent; n = n->parent)
		for (uint32_t i = 0; i < n->parent->count; i++)
			if (n->parent->children[i] != n && n->parent->children[i]->is_listed)
				drop_children(w, n->parent->children[i]);
	if (w->node_count > NODES_MAX * 3 / 4)
		forget(w);
}

static struct walk_node *child_of(const struct walk_node *n, const char *name, size_t len)
{
	for (size_t low = 0, high = n->count; low < high;) {
		size_t middle = low + (high - low) / 2;
		const char *other = n->children[middle]->name;
		int order = strncmp(other, name, len);

		if (!order && !other[len])
			return n->children[middle];
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return NULL;
}

static int compare_names(const void *a, const void *b)
{
	return strcmp((*(struct walk_node *const *)a)->name, (*(struct walk_node *const *)b)->name);
}

static int compare_cookies(const void *left, const void *right)
{
	uint64_t a = (*(struct walk_node *const *)left)->cookie,
		 b = (*(struct walk_node *const *)right)->cookie;

	return a == b ? compare_names(left, right) : a < b ? -1 : 1;
}

/* Adds those of @more that @n lacks, and empties @more. */
static void add_children(struct walk_ahead *w, struct walk_node *n, struct subdirectories *more)
{
	struct walk_node **all = more->count ? mem_calloc(2 * (n->count + more->count), sizeof *all) : NULL;
	uint32_t count = n->count;

	for (size_t i = 0; all && i < more->count; i++) {
		struct walk_node *child = more->items[i],
				 *known = child_of(n, child->name, strlen(child->name));

		if (known) {
			known->cookie = child->cookie;
			continue;
		}
		child->parent = n;
		child->depth = n->depth + 1;
		all[count++] = TAKE(more->items[i]);
		w->node_count++;
	}
	cleanup_subdirectories(more);
	if (!all)
		return;
	for (uint32_t i = 0; i < n->count; i++)
		all[i] = n->children[i];
	memcpy((void *)(all + count), (void *)all, count * sizeof *all);
	qsort((void *)all, count, sizeof *all, compare_names);
	qsort((void *)(all + count), count, sizeof *all, compare_cookies);
	for (uint32_t i = 0; i < count; i++)
		all[i]->rank[BY_NAME] = all[count + i]->rank[BY_COOKIE] = i;
	(void)mem_free((void *)n->children);
	n->children = all;
	n->count = count;
}

/* The deepest node on *@path, which it advances to the rest. */
static struct walk_node *nearest(const struct walk_ahead *w, const char **path)
{
	struct walk_node *n = w->root;

	for (struct walk_node *child; **path; n = child) {
		size_t len = strcspn(*path, "/");

		if (!(child = child_of(n, *path, len)))
			break;
		*path += len + ((*path)[len] == '/');
	}
	return n;
}

/* NULL without memory, or in a directory with so many children that adding them singly would be slow. */
static struct walk_node *find_or_add(struct walk_ahead *w, const char *path)
{
	struct walk_node *n = nearest(w, &path);

	while (n && *path) {
		struct subdirectories one = {0};
		size_t len = strcspn(path, "/");

		if (n->count < WINDOW_MAX)
			subdirectories_add(&one, path, len, 0);
		add_children(w, n, &one);
		n = child_of(n, path, len);
		path += len + (path[len] == '/');
	}
	return n;
}

/* Returns its start in @buffer, or NULL if it is too long. */
static const char *path_of(const struct walk_node *n, char buffer[PATH_BYTES])
{
	char *start = buffer + PATH_BYTES - 1;

	for (*start = '\0'; n->parent; n = n->parent) {
		size_t len = strlen(n->name);

		if (len + 1 > (size_t)(start - buffer))
			return NULL;
		start = memcpy(start - len, n->name, len);
		if (n->parent->parent)
			*--start = '/';
	}
	return start;
}

/* ---- predicting ---- */

static struct walk_node *child_at(const struct walk_ahead *w, const struct walk_node *n, uint32_t rank)
{
	return n->children[(w->order == BY_COOKIE ? n->count : 0) + rank % n->count];
}

struct search {
	const struct walk_ahead *walk;
	unsigned window, steps; /* that are left */
};

/* A running fetch may bring what lies below its directory. */
static bool may_descend(const struct walk_ahead *w, const struct walk_node *n)
{
	return n->count && !n->is_running && n->depth < w->deepest;
}

/* The first directory in the subtree of @top that is yet to be fetched. */
static struct walk_node *search_below(struct search *s, struct walk_node *top)
{
	const struct walk_ahead *w = s->walk;

	for (struct walk_node *n = top; s->window && s->steps;) {
		s->steps--;
		s->window -= n->is_listed ? 0 : MIN(s->window, 1 + n->weight);
		if (!n->is_listed && !n->is_started && !n->is_fetched)
			return n;
		if (may_descend(w, n) && (!n->is_listed || n == w->cursor)) {
			n = child_at(w, n, 0);
			continue;
		}
		while (n != top && n->rank[w->order] + 1 == n->parent->count)
			n = n->parent;
		if (n == top)
			break;
		n = child_at(w, n->parent, n->rank[w->order] + 1);
	}
	return NULL;
}

/* A program that has walked two subdirectories of a directory, as `du -s a b c` does, counts as walking that. */
static bool is_walked(const struct walk_node *n)
{
	return n->is_listed || n->descended_children >= 2;
}

static unsigned window_of(struct walk_ahead *w)
{
	int64_t now_ns = clock_mono_ns();
	int64_t listings = rate_add(&w->listings, now_ns, 0);
	int64_t took_ns = now_ns - w->listings.began_ns + (w->listings.previous ? BEAT_NS : 0);

	return (unsigned)MIN(listings * WINDOW_NS / MAX(took_ns, WINDOW_NS / WINDOW_EACH), WINDOW_MAX);
}

/* The directory to fetch next, or NULL. */
static struct walk_node *predict(struct walk_ahead *w)
{
	if (!w->is_walk || !w->credit || w->stopping)
		return NULL;
	struct search s = {w, window_of(w), STEPS_MAX};
	struct walk_node *found = search_below(&s, w->cursor);

	for (const struct walk_node *n = w->cursor; !found && n->parent && is_walked(n->parent);
	     n = n->parent) {
		struct walk_node *parent = n->parent;

		if (!parent->is_listed && !parent->is_started && !parent->is_fetched)
			return parent;
		for (uint32_t i = 1;
		     !found && i < parent->count && s.window && s.steps && !parent->is_running; i++)
			found = search_below(&s, child_at(w, parent, n->rank[w->order] + i));
	}
	return found;
}

/* Programs take subdirectories either as they were listed, or sorted. */
static void learn_order(struct walk_ahead *w, const struct walk_node *n)
{
	const struct walk_node *before = w->cursor;

	while (before && before->depth > n->depth)
		before = before->parent;
	if (!n->parent || !before || (before != n->parent && before->parent != n->parent))
		return;
	bool fits[2];

	for (size_t order = 0; order < LENGTH(fits); order++)
		fits[order] = n->rank[order] == (before == n->parent ? 0 : before->rank[order] + 1);
	if (fits[BY_NAME] != fits[BY_COOKIE])
		w->order = fits[BY_NAME] ? BY_NAME : BY_COOKIE;
}

/* ---- fetching ---- */

struct fetcher {
	struct walk_ahead *walk;
	const char *path; /* in the buffer; NULL: there is nothing more to fetch */
	char buffer[PATH_BYTES];
};

static void claim(struct fetcher *f, struct walk_node *n)
{
	f->path = n ? path_of(n, f->buffer) : NULL;
	if (!n)
		return;
	n->is_started = true;
	n->is_running = f->path != NULL;
	f->walk->credit--;
}

static void start_fetchers(struct walk_ahead *w);

static void run_fetcher(void *fetcher)
{
	struct fetcher *f = fetcher;
	struct walk_ahead *w = f->walk;

	(void)pthread_mutex_lock(&w->lock);
	while (f->path) {
		const char *rest = f->path;

		(void)pthread_mutex_unlock(&w->lock);
		bool is_ok = w->fetch(w->ctx, w, f->path);
		(void)pthread_mutex_lock(&w->lock);
		struct walk_node *n = nearest(w, &rest);

		if (!*rest) {
			n->is_started &= !n->is_postponed;
			n->is_running = n->is_postponed = false;
		}
		w->credit = is_ok ? w->credit : 0;
		(void)pthread_cond_broadcast(&w->progress);
		claim(f, predict(w));
		start_fetchers(w);
	}
	w->running--;
	(void)pthread_cond_broadcast(&w->progress);
	(void)pthread_mutex_unlock(&w->lock);
	(void)mem_free(f);
}

static void start_fetchers(struct walk_ahead *w)
{
	for (struct walk_node *n; w->running < w->fetches_max && (n = predict(w));) {
		struct fetcher *f = mem_alloc(sizeof *f);

		if (!f)
			return;
		f->walk = w;
		claim(f, n);
		if (task_spawn("walk-ahead", NULL, run_fetcher, f) != 0) {
			n->is_running = false;
			(void)mem_free(f);
			return;
		}
		w->running++;
	}
}

/* ---- events ---- */

static void earn(struct walk_ahead *w)
{
	w->credit = MIN(w->credit + CREDIT_EACH, CREDIT_MAX);
}

static void note_descent(struct walk_node *parent)
{
	if (!parent || !parent->is_listed || parent->is_descended)
		return;
	parent->is_descended = true;
	if (parent->parent && parent->parent->descended_children < 2)
		parent->parent->descended_children++;
}

void walk_ahead_listed(struct walk_ahead *w, const char *path, struct subdirectories *children)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&w->lock);
	if (now_ns - w->listed_ns > FORGET_NS)
		forget(w);
	else if (w->node_count > NODES_MAX)
		prune(w);
	w->listed_ns = now_ns;
	struct walk_node *n = find_or_add(w, path);

	if (!n) {
		cleanup_subdirectories(children);
		return;
	}
	if (n->is_descended && n != w->cursor) { /* another walk begins */
		drop_children(w, n);
		n->is_descended = false;
	}
	if (n->is_fetched && !n->is_listed)
		earn(w);
	add_children(w, n, children);
	learn_order(w, n);
	note_descent(n->parent);
	n->is_listed = true;
	w->cursor = n;
	w->deepest = MAX(w->deepest, n->depth);
	(void)rate_add(&w->listings, now_ns, 1);
	start_fetchers(w);
}

void walk_ahead_note_need(struct walk_ahead *w, bool was_needed)
{
	LOCK_GUARD(&w->lock);
	w->needless = was_needed ? 0 : w->needless + 1;
	if (w->needless < NEEDLESS_MAX)
		return;
	w->is_walk = false;
	w->needless = 0;
}

void walk_ahead_stalled(struct walk_ahead *w)
{
	LOCK_GUARD(&w->lock);
	if (!w->cursor)
		return;
	earn(w);
	w->is_walk |= rate_add(&w->stalls, clock_mono_ns(), 1) >= STALLS_MIN && w->cursor->parent &&
		      w->cursor->parent->is_listed;
	start_fetchers(w);
}

void walk_ahead_fetched(struct walk_ahead *w, const char *path, struct subdirectories *children)
{
	LOCK_GUARD(&w->lock);
	struct walk_node *n = nearest(w, &path);

	if (*path || w->node_count > 2 * NODES_MAX) {
		cleanup_subdirectories(children);
		return;
	}
	n->is_fetched = true;
	n->weight = (uint32_t)MIN(children->entries / WEIGHT_ENTRIES, WEIGHT_MAX);
	add_children(w, n, children);
	(void)pthread_cond_broadcast(&w->progress);
}

void walk_ahead_postpone(struct walk_ahead *w, const char *path)
{
	LOCK_GUARD(&w->lock);
	struct walk_node *n = nearest(w, &path);

	n->is_postponed |= !*path;
}

bool walk_ahead_is_busy(const struct walk_ahead *w)
{
	return w->running != 0;
}

static bool may_yet_come(const struct walk_ahead *w, const char *path)
{
	const struct walk_node *n = nearest(w, &path);

	if (!*path && (n->is_fetched || n->is_listed))
		return false;
	while (n && !n->is_running)
		n = n->parent;
	return n != NULL;
}

void walk_ahead_wait(struct walk_ahead *w, const char *path)
{
	int64_t until_ns = clock_mono_ns() + WAIT_NS;

	LOCK_GUARD(&w->lock);
	while (may_yet_come(w, path) && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&w->progress, &w->lock, until_ns);
}

/* ---- life ---- */

struct walk_ahead *walk_ahead_new(walk_fetch_fn *fetch, void *ctx, unsigned fetches_max)
{
	struct walk_ahead *w = mem_calloc(1, sizeof *w);

	if (!w || !(w->root = node_new("", 0, 0)))
		return mem_free(w);
	w->fetch = fetch;
	w->ctx = ctx;
	w->fetches_max = fetches_max;
	(void)pthread_mutex_init(&w->lock, NULL);
	clock_cond_init(&w->progress);
	return w;
}

struct walk_ahead *walk_ahead_free(struct walk_ahead *w)
{
	if (!w)
		return NULL;
	(void)pthread_mutex_lock(&w->lock);
	w->stopping = true;
	while (w->running)
		(void)pthread_cond_wait(&w->progress, &w->lock);
	(void)pthread_mutex_unlock(&w->lock);
	drop_children(w, w->root);
	(void)pthread_cond_destroy(&w->progress);
	(void)pthread_mutex_destroy(&w->lock);
	(void)mem_free(w->root);
	return mem_free(w);
}
