#include "cache-node/storage/storage.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <string.h>
#include <sys/resource.h>

#include "cache-node/storage/residency.h"
#include "common/base/cpus.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define TRAILER_BYTES 4096u /* behind a scratch buffer; its first byte is the number of the shard */

/* Three eighths of what this process may have beside those of its @tiers: with connections and mounts it holds less than half,
 * also while much is open. */
static long descriptors_max(size_t tiers)
{
	struct rlimit files;
	if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur > LONG_MAX)
		return LONG_MAX;
	return (long)((files.rlim_cur - MIN(files.rlim_cur, tiers * TIER_DESCRIPTORS)) / 8 * 3);
}

int storage_init(struct storage *s, const struct cache_tier_config *tiers, size_t count,
		 const uint8_t boot[SIDECAR_BOOT_BYTES], struct err *err)
{
	uint64_t reservable = 0; /* floors beyond the low watermarks would leave nothing to evict */

	s->scratch_shards = MIN(MAX(cpus_available() / 2, 1u), SCRATCH_SHARDS_MAX);
	for (unsigned i = 0; i < s->scratch_shards; i++) {
		(void)pthread_mutex_init(&s->scratch[i].lock, NULL);
		s->scratch[i].pool =
			pool_of(SCRATCH_BYTES + TRAILER_BYTES, SIZE_MAX); /* one for each thread that reads */
	}
	memcpy(s->boot, boot, sizeof s->boot);
	s->has_cachestat = residency_has_cachestat();
	s->descriptors.max = descriptors_max(count);
	for (size_t i = 0; i < count; i++)
		reservable += watermark_low(tiers[i].bytes_max);
	s->tiers = mem_calloc(count, sizeof *s->tiers);
	if (shares_init(&s->shares, reservable) || !s->tiers)
		return err_set(err, -ENOMEM, "out of memory");
	for (size_t i = 0; i < count; i++) {
		struct tier *t = &s->tiers[s->tier_count++];
		int r = tier_init(t, &tiers[i], err);
		if (r)
			return r;
		t->shares = &s->shares;
		t->descriptors = &s->descriptors;
		behind_share(&t->behind, count);
	}
	return 0;
}

void storage_done(struct storage *s)
{
	for (unsigned i = 0; i < s->scratch_shards; i++) {
		pool_done(&s->scratch[i].pool);
		(void)pthread_mutex_destroy(&s->scratch[i].lock);
	}
	for (size_t i = 0; i < s->tier_count; i++)
		tier_done(&s->tiers[i]);
	s->tiers = mem_free(s->tiers);
	shares_done(&s->shares);
}

bool storage_is_suspect(const struct storage *s)
{
	for (size_t i = 0; i < s->tier_count; i++)
		if (tier_state(&s->tiers[i]) == TIER_DOUBTED)
			return true;
	return false;
}

uint8_t *storage_scratch_take(struct storage *s, bool *ret_first)
{
	unsigned number = thread_number() % s->scratch_shards;
	struct scratch_shard *shard = &s->scratch[number];

	LOCK_GUARD(&shard->lock);
	*ret_first = shard->pool.used == 0 && shard->pool.warm == 0;
	uint8_t *buf = pool_take(&shard->pool, SIZE_MAX);
	if (buf)
		buf[SCRATCH_BYTES] = (uint8_t)number;
	return buf;
}

void storage_scratch_give(struct storage *s, uint8_t *buf)
{
	CHECK(buf[SCRATCH_BYTES] < s->scratch_shards);
	struct scratch_shard *shard = &s->scratch[buf[SCRATCH_BYTES]];

	LOCK_GUARD(&shard->lock);
	pool_give(&shard->pool, buf);
}

bool storage_trim(struct storage *s)
{
	bool remain = false;

	for (unsigned i = 0; i < s->scratch_shards; i++) {
		LOCK_GUARD(&s->scratch[i].lock);
		remain |= pool_trim(&s->scratch[i].pool);
	}
	return remain;
}

uint64_t storage_object_bytes(const struct storage *s, uint64_t size)
{
	uint64_t bytes = size;

	for (size_t i = 0; i < s->tier_count; i++)
		bytes = MAX(bytes, tier_object_bytes(&s->tiers[i], size));
	return bytes;
}
