#include "cache-node/cache/table/shuffled_rows.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/cache/table/jumps.h"
#include "cache-node/cache/table/object.h"
#include "common/base/bytes.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

enum { SETS = 256, WAYS = 8, MISSES_PER_REPORT = 8 };
#define FORGET_NS (60 * NS_PER_S) /* without a read, so that occasional lookups do not add up to a shuffle */

struct watched_file {
	uint64_t key;
	int64_t read_ns;
	struct jumps jumps;
};

struct shuffled_rows {
	pthread_mutex_t locks[SETS]; /* leaves */
	struct watched_file files[SETS][WAYS];
};

int shuffled_rows_init(struct cache *c)
{
	c->shuffled_rows = mem_calloc(1, sizeof *c->shuffled_rows);
	for (size_t i = 0; c->shuffled_rows && i < SETS; i++)
		(void)pthread_mutex_init(&c->shuffled_rows->locks[i], NULL);
	return c->shuffled_rows ? 0 : -ENOMEM;
}

/* The entry of @key, else the least recently read one of its set. The set's lock is held. */
static struct watched_file *find(struct shuffled_rows *rows, uint64_t key)
{
	struct watched_file *set = rows->files[key % SETS], *oldest = set;

	for (struct watched_file *f = set; f < set + WAYS; f++) {
		if (f->key == key)
			return f;
		oldest = f->read_ns < oldest->read_ns ? f : oldest;
	}
	return oldest;
}

static bool is_shuffled(const struct cache_object *o, const struct cache_read *r, bool hit)
{
	struct shuffled_rows *rows = o->cache->shuffled_rows;
	uint64_t key = get_le64(o->id.bytes);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&rows->locks[key % SETS]);
	struct watched_file *f = find(rows, key);
	if (f->key != key || now_ns - f->read_ns > FORGET_NS)
		*f = (struct watched_file){.key = key};
	f->read_ns = now_ns;
	return jumps_note(&f->jumps, r->offset / SIDECAR_BLOCK_BYTES,
			  (r->offset + r->length - 1) / SIDECAR_BLOCK_BYTES, sidecar_blocks(o->size), hit) &&
	       f->jumps.count % MISSES_PER_REPORT == 0;
}

bool shuffled_rows_is_columnar(const char *key)
{
	const char *suffix = strrchr(key, '.');

	return suffix && (strcmp(suffix, ".parquet") == 0 || strcmp(suffix, ".orc") == 0);
}

bool shuffled_rows_note(struct cache_object *o, const struct cache_read *r, bool hit)
{
	return !r->until && sidecar_blocks(o->size) > JUMPS_MIN && is_shuffled(o, r, hit) &&
	       !shuffled_rows_is_columnar(o->key);
}

int64_t shuffled_rows_read_ns(const struct cache_object *o)
{
	struct shuffled_rows *rows = o->cache->shuffled_rows;
	uint64_t key = get_le64(o->id.bytes);

	LOCK_GUARD(&rows->locks[key % SETS]);
	const struct watched_file *f = find(rows, key);
	return f->key == key ? f->read_ns : 0;
}

void shuffled_rows_reset(const struct cache_object *o)
{
	struct shuffled_rows *rows = o->cache->shuffled_rows;
	uint64_t key = get_le64(o->id.bytes);

	LOCK_GUARD(&rows->locks[key % SETS]);
	struct watched_file *f = find(rows, key);
	if (f->key == key)
		f->jumps = (struct jumps){0};
}
