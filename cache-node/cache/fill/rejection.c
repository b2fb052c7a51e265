#include "cache-node/cache/fill/rejection.h"

#include <errno.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "common/base/bytes.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

static constexpr int64_t PAUSE_MIN_NS = NS_PER_S;
static constexpr int64_t PAUSE_MAX_NS = 3600 * NS_PER_S;
/* Every retry fetches the whole file. */
static constexpr uint64_t BYTES_PER_FIRST_SECOND = UINT64_C(16) << 20;

static uint64_t key_of(const struct cache_object *o)
{
	return get_le64(o->id.bytes);
}

static struct rejection *rejection_of(const struct cache_object *o)
{
	return &o->cache->rejected[key_of(o) % LENGTH(o->cache->rejected)];
}

bool object_fails_checksum(const struct cache_object *o)
{
	return o->has_checksum && atomic_load(&rejection_of(o)->key) == key_of(o);
}

bool cache_object_awaits_checksum(struct cache_object *o)
{
	return o->has_checksum && cache_object_state(o) != CACHE_COMPLETE;
}

void rejection_add(struct cache_object *o)
{
	struct rejection *r = rejection_of(o);
	int64_t first_ns = PAUSE_MIN_NS * (int64_t)(1 + o->size / BYTES_PER_FIRST_SECOND);
	int64_t pause_ns =
		MIN(object_fails_checksum(o) ? 2 * atomic_load(&r->pause_ns) : first_ns, PAUSE_MAX_NS);

	atomic_store(&r->pause_ns, pause_ns);
	atomic_store(&r->retry_ns, clock_mono_ns() + pause_ns);
	atomic_store(&r->key, key_of(o));
}

void rejection_remove(struct cache_object *o)
{
	if (object_fails_checksum(o))
		atomic_store(&rejection_of(o)->key, 0);
}

int object_report_checksum(struct cache_object *o, struct err *err)
{
	int r = err_set(err, -EIO, "%s: the file does not have the checksum that its source gives", o->key);

	LOCK_GUARD(&o->lock);
	if (o->source)
		source_report_read(o->source, o->key, r, err);
	return r;
}

static void on_retried(struct cache_load *load, UNUSED int status, UNUSED const struct err *err)
{
	(void)mem_free(load);
}

void rejection_retry(struct cache_object *o)
{
	struct rejection *r = rejection_of(o);
	int64_t now_ns = clock_mono_ns(), due_ns = atomic_load(&r->retry_ns);

	if (now_ns < due_ns || prefetcher_is_loading(o) ||
	    !atomic_compare_exchange_strong(&r->retry_ns, &due_ns, now_ns + atomic_load(&r->pause_ns)))
		return;
	struct cache_load *load = mem_dup(
		&(struct cache_load){.done = on_retried, .guess = true, .certain = true}, sizeof *load);
	if (load)
		cache_load_start(o, load);
}
