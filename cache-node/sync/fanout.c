#include "cache-node/sync/fanout.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"

#define WIDTH   32u /* listings at once */
#define POLL_NS (100 * NS_PER_MS)

/* Each directory costs a request, so a listing is divided only if they seem to be large. */
#define FIRST_PAGE_NAMES_MAX 4u
#define DIRECTORIES_MAX      10000u /* in all, and one more for every 1,000 entries */
#define FILES_MAX            32u    /* beside the directories; each costs a request too */

enum part_kind {
	PART_TREE,  /* all keys with the prefix */
	PART_KEY,   /* the one key */
	PART_SCOUT, /* the names below the prefix of a PART_TREE that is running */
};

/* Guarded by fanout.lock. */
struct part {
	struct list link; /* in one list of the fanout, or in a scout's `found` */
	struct fanout *fanout;
	enum part_kind kind;
	struct source_op *op;
	struct part *partner; /* a tree's scout or a scout's tree, while both run */
	bool is_root, has_enough;
	unsigned pages, names, files, directories;
	uint32_t last_name; /* a hash */
	struct list found;  /* of a scout: the parts that replace its tree */
	size_t len;
	char prefix[];
};

struct fanout {
	const struct fanout_request *request;
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t changed;
	struct list waiting, running;
	unsigned running_count;
	uint64_t entries, directories;
	bool was_divided;
	int status;
	struct err err;
};

static struct part *part_at(struct list *l)
{
	return LIST_ENTRY(l, struct part, link);
}

static struct part *add_part(struct fanout *f, struct list *to, enum part_kind kind, const char *key,
			     size_t len, const char *suffix)
{
	struct part *p = mem_calloc(1, sizeof *p + len + strlen(suffix) + 1);

	if (!p) {
		f->status = f->status ? f->status : err_set(&f->err, -ENOMEM, "out of memory");
		return NULL;
	}
	*p = (struct part){.fanout = f, .kind = kind, .len = len + strlen(suffix)};
	memcpy(mempcpy(p->prefix, key, len), suffix, strlen(suffix) + 1);
	list_init(&p->found);
	list_push_back(to, &p->link);
	return p;
}

static void free_parts(struct list *parts)
{
	list_for_each_safe (l, next, parts)
		(void)mem_free(part_at(l));
	list_init(parts);
}

/* ---- on the source's thread ---- */

/* The length of the name directly below the part's prefix that @e is or lies in; 0 for the prefix's own marker. */
static size_t name_length(const struct part *p, const struct source_entry *e)
{
	const char *slash = e->key_len > p->len ? memchr(e->key + p->len, '/', e->key_len - p->len) : NULL;

	return slash ? (size_t)(slash - e->key) - p->len : e->key_len - MIN(e->key_len, p->len);
}

/* Some servers refuse or rewrite a prefix with anything unusual. */
static bool is_safe_prefix(const char *key, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if ((uint8_t)key[i] < ' ' || key[i] == '\\' || key[i] == '\x7f')
			return false;
	return name_is_plain(key, len);
}

static void note_scouted(struct part *p, const struct source_entry *e)
{
	struct fanout *f = p->fanout;
	bool is_directory = e->type == SOURCE_TYPE_DIR;

	if (e->key_len < p->len)
		return;
	p->files += !is_directory;
	p->directories += is_directory;
	p->has_enough |= p->files > FILES_MAX ||
			 f->directories + p->directories > DIRECTORIES_MAX + f->entries / 1000 ||
			 p->len + name_length(p, e) != e->key_len || !is_safe_prefix(e->key, e->key_len);
	if (!p->has_enough)
		(void)add_part(f, &p->found, is_directory ? PART_TREE : PART_KEY, e->key, e->key_len,
			       is_directory ? "/" : "");
}

static void note_listed(struct part *p, const struct source_entry *entries, size_t count)
{
	LOCK_GUARD(&p->fanout->lock);
	p->fanout->entries += p->kind == PART_TREE ? count : 0;
	for (size_t i = 0; i < count && (p->kind == PART_SCOUT || !p->pages); i++) {
		size_t len = name_length(p, &entries[i]);
		uint32_t name = len ? crc32c(0, entries[i].key + p->len, len) : p->last_name;
		if (p->kind == PART_SCOUT)
			note_scouted(p, &entries[i]);
		p->names += name != p->last_name;
		p->last_name = name;
	}
}

static int on_entries(void *ctx, const struct source_entry *entries, size_t count)
{
	struct part *p = ctx;
	const struct source_list_request *list = p->fanout->request->list;
	int r = 0;

	if (p->kind != PART_KEY) {
		note_listed(p, entries, count);
		return p->kind == PART_TREE ? list->entries(list->ctx, entries, count) : 0;
	}
	/* Some servers list the keys below a directory before the file of its name. */
	for (const struct source_entry *e = entries; !r && e < entries + count; e++) {
		if (e->key_len == p->len)
			r = list->entries(list->ctx, e, 1);
		LOCK_GUARD(&p->fanout->lock);
		p->has_enough |= e->key_len > p->len ? e->key[p->len] != '/' : e->type != SOURCE_TYPE_DIR;
	}
	return r;
}

static bool is_wanted(void *ctx, const char *path, size_t len)
{
	const struct part *p = ctx;
	const struct source_list_request *list = p->fanout->request->list;

	return (p->kind == PART_TREE || (p->kind == PART_KEY && len == p->len)) &&
	       list->wanted(list->ctx, path, len);
}

/* After each page that is not the last. A tree goes on while its scout runs, so a flat one loses no time. */
static bool has_enough(void *ctx)
{
	struct part *p = ctx;
	struct fanout *f = p->fanout;

	LOCK_GUARD(&f->lock);
	if (!p->pages++ && p->kind == PART_TREE && f->request->may_divide && p->names &&
	    p->names <= FIRST_PAGE_NAMES_MAX && list_empty(&f->waiting) && f->running_count < WIDTH &&
	    (p->partner = add_part(f, &f->waiting, PART_SCOUT, p->prefix, p->len, ""))) {
		p->partner->partner = p;
		(void)pthread_cond_signal(&f->changed);
	}
	return p->has_enough || (p->kind == PART_SCOUT && !p->partner);
}

static void divide(struct fanout *f, struct part *scout)
{
	scout->partner->has_enough = f->was_divided = true;
	f->directories += scout->directories;
	list_for_each_safe (l, next, &scout->found) {
		list_remove(l);
		list_push_back(&f->waiting, l);
	}
}

static void on_done(void *ctx, int status, const struct err *err)
{
	struct part *p = ctx;
	struct fanout *f = p->fanout;

	LOCK_GUARD(&f->lock);
	if (p->kind == PART_SCOUT && !status && p->partner && !p->has_enough && p->directories)
		divide(f, p);
	if (p->kind != PART_SCOUT && status && !f->status)
		f->status = err_set(&f->err, status, "%s", err_words(err, status));
	if (p->partner)
		p->partner->partner = NULL;
	list_remove(&p->link);
	f->running_count--;
	free_parts(&p->found);
	(void)mem_free(p);
	(void)pthread_cond_signal(&f->changed);
}

/* ---- on the calling thread ---- */

static void start(struct fanout *f, struct part *p)
{
	struct source_list_request list = *f->request->list;

	list.prefix = p->prefix;
	list.shallow = p->kind == PART_SCOUT;
	list.pins_versions = true;
	list.continues = !p->is_root;
	list.wanted = is_wanted;
	list.skips = NULL;
	list.entries = on_entries;
	list.has_enough = has_enough;
	list.done = on_done;
	list.ctx = p;
	list_remove(&p->link);
	list_push_back(&f->running, &p->link);
	f->running_count++;
	(void)pthread_mutex_unlock(&f->lock);
	int r = source_list(f->request->source, &list, &p->op);
	if (r)
		on_done(p, r, NULL);
	(void)pthread_mutex_lock(&f->lock);
}

static void add_first_parts(struct fanout *f)
{
	const struct changed_keys *keys = f->request->keys;
	const char *prefix = f->request->list->prefix;

	if (!keys && add_part(f, &f->waiting, PART_TREE, prefix, strlen(prefix), ""))
		part_at(f->waiting.next)->is_root = true;
	for (size_t i = 0; keys && i < keys->count; i++) {
		const struct changed_key *k = &keys->items[i];
		(void)add_part(f, &f->waiting, PART_KEY, k->key, strlen(k->key), "");
		if (k->is_directory) {
			(void)add_part(f, &f->waiting, PART_KEY, k->key, strlen(k->key),
				       HADOOP_MARKER_SUFFIX);
			(void)add_part(f, &f->waiting, PART_TREE, k->key, strlen(k->key), "/");
		}
	}
}

static int run(struct fanout *f)
{
	LOCK_GUARD(&f->lock);
	add_first_parts(f);
	while (f->running_count || (!f->status && !list_empty(&f->waiting))) {
		if (*f->request->stop && !f->status)
			f->status = err_set(&f->err, -ECANCELED, "the listing was canceled");
		if (!f->status && f->running_count < WIDTH && !list_empty(&f->waiting)) {
			start(f, part_at(f->waiting.next));
			continue;
		}
		list_for_each (l, &f->running) /* their end needs the lock, so they are alive */
			if (f->status || (part_at(l)->kind == PART_SCOUT && !part_at(l)->partner))
				source_op_cancel(part_at(l)->op);
		if (f->running_count)
			clock_cond_wait(&f->changed, &f->lock, POLL_NS);
	}
	free_parts(&f->waiting);
	return f->status;
}

static int list_once(const struct fanout_request *request, bool *ret_divided, struct err *err)
{
	struct fanout f = {.request = request, .lock = PTHREAD_MUTEX_INITIALIZER};

	clock_cond_init(&f.changed);
	list_init(&f.waiting);
	list_init(&f.running);
	int r = run(&f);
	(void)pthread_cond_destroy(&f.changed);
	*ret_divided = f.was_divided;
	return r ? err_set(err, r, "%s", f.err.text) : 0;
}

/* A store or a policy may refuse a prefix that it includes in a wider listing. */
int fanout_list(const struct fanout_request *request, struct err *err)
{
	struct fanout_request undivided = *request;
	struct err why = {0};
	bool divided;

	undivided.may_divide = false;
	int r = list_once(request, &divided, &why);
	if (divided && (r == -EACCES || r == -ENOENT || r == -ERR_CORRUPT))
		return list_once(&undivided, &divided, err);
	return r ? err_set(err, r, "%s", why.text) : 0;
}
