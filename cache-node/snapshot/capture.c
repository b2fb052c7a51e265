/*
 * The first walk secures everything. Each round then reads the busy entries until two reads in a row agree, secures them, and walks
 * the tree to verify that no other entry has changed. Those that have are busy from then on.
 *
 * The moment lies between the two reads. The busy entries were the same before and after it, and the others were the same from an
 * earlier read until the walk. A busy directory is read by listing it, which covers its files in one request.
 */
#include "cache-node/snapshot/capture.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/snapshot/index.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

#define CHUNK_ENTRIES  1024u
#define CHUNKS_MAX     (SNAPSHOT_ENTRIES_MAX / CHUNK_ENTRIES + 1)
#define LISTED_MAX     1000u /* entries; in a larger directory, a busy file is read by itself */
#define NAMED_MAX      3u
#define NAMED_BYTES    100u
#define NO_FINGERPRINT 0u

/* What only directories and busy files need. */
struct capture_place {
	uint32_t listed, listed_before; /* the last two reads that listed it */
	uint32_t children;
	char path[];
};

enum phase { FIRST_WALK, READING, VERIFYING };

struct capture {
	const struct capture_ops *ops;
	void *ctx;
	uint8_t keys[2][16];
	bool per_file;
	enum phase phase;
	uint32_t read;    /* counts the first walk and the reads of busy entries */
	uint32_t changes; /* in this read or walk */
	uint32_t count, bucket_count;
	uint32_t *buckets; /* as with `next`, an entry's number plus one */
	struct capture_entry **busy;
	size_t busy_count;
	char named[NAMED_MAX][NAMED_BYTES]; /* the paths that changed last, the newest first */
	struct capture_entry *chunks[CHUNKS_MAX];
};

struct capture *capture_new(const struct capture_ops *ops, void *ctx, const uint8_t key[16])
{
	struct capture *c = mem_calloc(1, sizeof *c);

	if (!c)
		return NULL;
	c->ops = ops;
	c->ctx = ctx;
	memcpy(c->keys[0], key, sizeof c->keys[0]);
	memcpy(c->keys[1], key, sizeof c->keys[1]);
	c->keys[1][0] ^= 1;
	return c;
}

struct capture *capture_free(struct capture *c)
{
	if (!c)
		return NULL;
	for (uint32_t i = 0; i < c->count; i++)
		(void)mem_free(capture_at(c, i)->place);
	for (size_t i = 0; i < CHUNKS_MAX; i++)
		(void)mem_free(c->chunks[i]);
	(void)mem_free(c->buckets);
	(void)mem_free(c->busy);
	return mem_free(c);
}

/* ---- the table. It identifies a path by 96 bits of hashes ---- */

static struct capture_entry *entry_at(const struct capture *c, uint32_t index)
{
	return &c->chunks[index / CHUNK_ENTRIES][index % CHUNK_ENTRIES];
}

struct capture_entry *capture_at(const struct capture *c, uint32_t index)
{
	return index < c->count ? entry_at(c, index) : NULL;
}

/* Returns the entry's number plus one, or 0. */
static uint32_t find_number(const struct capture *c, const char *path, size_t len)
{
	uint64_t hash = siphash24(c->keys[0], path, len);
	uint32_t at = c->bucket_count ? c->buckets[hash % c->bucket_count] : 0;

	while (at && (entry_at(c, at - 1)->hash != hash ||
		      entry_at(c, at - 1)->check != (uint32_t)siphash24(c->keys[1], path, len)))
		at = entry_at(c, at - 1)->next;
	return at;
}

static struct capture_entry *find(const struct capture *c, const char *path)
{
	uint32_t number = find_number(c, path, strlen(path));

	return number ? entry_at(c, number - 1) : NULL;
}

static uint32_t find_parent_number(const struct capture *c, const char *path)
{
	const char *slash = strrchr(path, '/');

	return *path ? find_number(c, path, slash ? (size_t)(slash - path) : 0) : 0;
}

/* NULL for the top. */
static struct capture_entry *parent_of(const struct capture *c, const struct capture_entry *e)
{
	return e->parent ? entry_at(c, e->parent - 1) : NULL;
}

static void link_entry(struct capture *c, uint32_t index)
{
	uint32_t *bucket = &c->buckets[entry_at(c, index)->hash % c->bucket_count];

	entry_at(c, index)->next = *bucket;
	*bucket = index + 1;
}

static int make_room(struct capture *c)
{
	struct capture_entry **chunk = &c->chunks[c->count / CHUNK_ENTRIES];

	if (c->count == SNAPSHOT_ENTRIES_MAX)
		return -E2BIG;
	if (!*chunk && !(*chunk = mem_calloc(CHUNK_ENTRIES, sizeof **chunk)))
		return -ENOMEM;
	if (c->count < c->bucket_count)
		return 0;
	uint32_t count = MAX(2 * c->bucket_count, CHUNK_ENTRIES),
		 *buckets = mem_calloc(count, sizeof *buckets);
	if (!buckets)
		return -ENOMEM;
	(void)mem_free(c->buckets);
	c->buckets = buckets;
	c->bucket_count = count;
	for (uint32_t i = 0; i < c->count; i++)
		link_entry(c, i);
	return 0;
}

static int add(struct capture *c, const char *path, struct capture_entry **ret)
{
	int r = make_room(c);

	if (r)
		return r;
	*ret = entry_at(c, c->count);
	**ret = (struct capture_entry){.hash = siphash24(c->keys[0], path, strlen(path)),
				       .check = (uint32_t)siphash24(c->keys[1], path, strlen(path)),
				       .parent = find_parent_number(c, path)};
	CHECK(!*path || ((*ret)->parent && parent_of(c, *ret)->place));
	link_entry(c, c->count++);
	return 0;
}

static int add_place(struct capture_entry *e, const char *path)
{
	if (!e->place && (e->place = mem_calloc(1, sizeof *e->place + strlen(path) + 1)))
		memcpy(e->place->path, path, strlen(path));
	return e->place ? 0 : -ENOMEM;
}

static bool is_in_parent(const struct capture *c, const struct capture_entry *e)
{
	const struct capture_entry *parent = parent_of(c, e);

	return !e->is_gone && (!parent || (parent->is_directory && e->seen >= parent->place->listed));
}

bool capture_is_present(const struct capture *c, const struct capture_entry *e)
{
	while (e && is_in_parent(c, e))
		e = parent_of(c, e);
	return !e;
}

/* ---- busy entries ---- */

/* @e has a place. */
static int mark_busy(struct capture *c, struct capture_entry *e)
{
	if (e->is_busy)
		return 0;
	struct capture_entry **busy = c->busy_count % 256 ? c->busy
							  : mem_resize(c->busy, c->busy_count + 256,
								       sizeof(struct capture_entry *));
	if (!busy)
		return -ENOMEM;
	c->busy = busy;
	busy[c->busy_count++] = e;
	e->is_busy = true;
	return 0;
}

static void count_change(struct capture *c, const char *path)
{
	char name[NAMED_BYTES];
	size_t at = 0;

	c->changes++;
	(void)snprintf(name, sizeof name, "%s", *path ? path : ".");
	while (at < NAMED_MAX - 1 && strcmp(c->named[at], name) != 0)
		at++;
	memmove(c->named[1], c->named[0], at * sizeof name);
	memcpy(c->named[0], name, sizeof name);
}

/* Has the next reads cover @e. */
static int note_change(struct capture *c, struct capture_entry *e, const char *path)
{
	struct capture_entry *parent = parent_of(c, e);

	count_change(c, path);
	if (e->is_busy)
		return 0;
	if (parent && !e->is_directory && !c->per_file &&
	    (parent->is_busy || parent->place->children <= LISTED_MAX))
		return mark_busy(c, parent);
	int r = add_place(e, path);
	return r ? r : mark_busy(c, e);
}

void capture_forget(struct capture_entry *e)
{
	e->fingerprint = NO_FINGERPRINT;
}

int capture_retry(struct capture *c, const char *path)
{
	struct capture_entry *e = find(c, path);

	CHECK(e);
	capture_forget(e);
	return note_change(c, e, path);
}

/* Whether it was read at the moment itself, so that later changes do not matter. */
static bool is_covered(const struct capture *c, const struct capture_entry *e)
{
	return e->is_busy || (!e->is_directory && e->parent && parent_of(c, e)->is_busy);
}

/* ---- what the driver reports ---- */

static int verify(struct capture *c, const char *path, bool is_directory, uint64_t fingerprint)
{
	struct capture_entry *e = find(c, path);

	if (!e || !is_in_parent(c, e)) {
		uint32_t number = find_parent_number(c, path);

		if (!number || entry_at(c, number - 1)->is_busy)
			return 0;
		count_change(c, path);
		return mark_busy(c, entry_at(c, number - 1));
	}
	e->is_verified = true;
	bool is_same = e->is_directory == is_directory && e->fingerprint == fingerprint;
	int r = is_same || is_covered(c, e) ? 0 : note_change(c, e, path);
	return r ? r : is_directory && e->is_directory ? CAPTURE_DESCEND : 0;
}

static int update(struct capture *c, const char *path, bool is_directory, uint64_t fingerprint,
		  struct capture_entry **ret)
{
	struct capture_entry *e = find(c, path);
	int r = e ? 0 : add(c, path, &e);

	if (r || (is_directory && (r = add_place(e, path)) != 0))
		return r;
	struct capture_place *parent = e->parent ? parent_of(c, e)->place : NULL;
	bool is_same = e->fingerprint == fingerprint && e->is_directory == is_directory && !e->is_gone &&
		       (!parent || e->seen >= parent->listed_before);

	if (parent && (!e->seen || e->seen < parent->listed))
		parent->children++;
	e->seen = c->read;
	e->fingerprint = fingerprint;
	e->is_directory = is_directory;
	e->is_gone = false;
	*ret = e;
	if (!is_same && c->phase == READING && (is_directory || !c->per_file))
		r = note_change(c, e, path);
	return r ? r : (is_same ? 0 : CAPTURE_CHANGED) | (is_directory ? CAPTURE_DESCEND : 0);
}

int capture_see(struct capture *c, const char *path, bool is_directory, uint64_t fingerprint,
		struct capture_entry **ret)
{
	fingerprint += fingerprint == NO_FINGERPRINT;
	*ret = NULL;
	return c->phase == VERIFYING ? verify(c, path, is_directory, fingerprint)
				     : update(c, path, is_directory, fingerprint, ret);
}

bool capture_is_settling(const struct capture *c)
{
	return c->phase != FIRST_WALK;
}

/* ---- rounds ---- */

static int list_directory(struct capture *c, struct capture_place *p)
{
	uint32_t before = p->children;

	p->listed_before = p->listed;
	p->listed = ++c->read;
	p->children = 0;
	int r = c->ops->list(c->ctx, p->path);
	p->listed_before = p->listed;
	if (p->children != before)
		count_change(c, p->path);
	return r;
}

static int read_entry(struct capture *c, struct capture_entry *e)
{
	if (!capture_is_present(c, e))
		return 0;
	c->read++;
	int r = c->ops->stat(c->ctx, e->place->path);
	if (r || e->seen == c->read)
		return r || !e->is_directory ? r : list_directory(c, e->place);
	e->is_gone = true;
	count_change(c, e->place->path);
	return e->parent && !c->per_file ? mark_busy(c, parent_of(c, e)) : 0;
}

/* Reads the busy entries from number @first on, including those that become busy meanwhile. */
static int read_busy(struct capture *c, size_t first)
{
	int r = 0;

	c->phase = READING;
	c->changes = 0;
	for (size_t i = first; !r && i < c->busy_count; i++)
		r = read_entry(c, c->busy[i]);
	return r;
}

static int secure(struct capture *c)
{
	c->changes = 0;
	return c->ops->secure(c->ctx);
}

static int settle(struct capture *c)
{
	for (uint32_t reads = 0; c->ops->may_retry(c->ctx, reads); reads++) {
		int r = read_busy(c, 0);

		if (!r && !c->changes)
			r = secure(c);
		if (r || !c->changes)
			return r;
	}
	return -EAGAIN;
}

static int verify_all(struct capture *c)
{
	c->phase = VERIFYING;
	c->changes = 0;
	for (uint32_t i = 0; i < c->count; i++)
		entry_at(c, i)->is_verified = false;
	int r = c->ops->walk(c->ctx);

	for (uint32_t i = 0; !r && i < c->count; i++) {
		struct capture_entry *e = entry_at(c, i), *parent = e->parent ? parent_of(c, e) : e;

		if (e->is_verified || is_covered(c, e) || !capture_is_present(c, e))
			continue;
		count_change(c, parent->place->path);
		r = mark_busy(c, parent);
	}
	return r;
}

static int find_moment(struct capture *c)
{
	for (uint32_t rounds = 0; c->ops->may_repeat(c->ctx, rounds); rounds++) {
		int r = settle(c);

		if (r || (r = verify_all(c)) != 0 || !c->changes)
			return r;
	}
	return -EAGAIN;
}

/* An entry that has been secured is not read again. */
static int retry_each(struct capture *c)
{
	size_t first = 0;

	for (uint32_t reads = 0; first < c->busy_count; reads++) {
		int r = c->ops->may_retry(c->ctx, reads) ? read_busy(c, first) : -EAGAIN;

		while (first < c->busy_count)
			c->busy[first++]->is_busy = false;
		if (r || (r = secure(c)) != 0)
			return r;
	}
	return 0;
}

int capture_run(struct capture *c, bool per_file, struct err *err)
{
	c->per_file = per_file;
	c->read = 1;
	int r = c->ops->walk(c->ctx);

	if (!r)
		r = secure(c);
	if (!r && c->count && entry_at(c, 0)->is_directory)
		r = per_file ? retry_each(c) : find_moment(c);
	if (r == -EAGAIN && c->named[0][0] && !(err && err->code))
		return err_set(err, -EBUSY, "the files keep changing, last %s%s%s%s%s; pause their writers%s",
			       c->named[0], c->named[1][0] ? ", " : "", c->named[1],
			       c->named[2][0] ? ", " : "", c->named[2],
			       per_file ? "" : ", or use the consistency PerFile");
	if (!r && (!c->count || entry_at(c, 0)->is_gone || !entry_at(c, 0)->is_directory))
		return err_set(err, -ENOENT, "the directory was removed meanwhile");
	return r;
}
