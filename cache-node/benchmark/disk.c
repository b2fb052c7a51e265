/*
 * The rates of the cache disks, with an unnamed file that the page cache does not hold.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/benchmark/internal.h"
#include "common/base/fd.h"
#include "common/base/rng.h"

#define BLOCK_BYTES (UINT64_C(1) << 20)
#define PARALLEL    16u /* as many writes as the cache keeps in flight */
#define BYTES_LEAST (PARALLEL * BLOCK_BYTES)

struct test_file {
	int fd;
	uint64_t size;
};

/* Some disks compress or deduplicate, so the bytes are random and each sector is numbered. */
static void fill_block(uint8_t *buffer, uint64_t offset)
{
	struct rng rng = rng_seeded(offset);
	uint64_t word;

	memcpy(&word, buffer + sizeof word, sizeof word);
	for (size_t at = 0, step = word ? 4096 : sizeof word; at < BLOCK_BYTES; at += step) {
		word = rng_next(&rng) | 1;
		memcpy(buffer + at, &word, sizeof word);
	}
}

static int transfer_block(struct meter *m, uint8_t *buffer, struct err *err)
{
	const struct test_file *file = m->ctx;
	uint64_t offset = atomic_fetch_add(&m->next, 1) * BLOCK_BYTES;
	bool writes = m->step.kind == LARDER__V1__BENCH_STEP__KIND__DISK_WRITE;

	if (offset >= file->size)
		return 0;
	if (writes)
		fill_block(buffer, offset);
	int r = writes ? fd_pwrite_full(file->fd, buffer, BLOCK_BYTES, offset)
		       : fd_pread_full(file->fd, buffer, BLOCK_BYTES, offset);
	if (r)
		return err_set(err, r, "%s", err_text(r));
	(void)atomic_fetch_add(&m->bytes, BLOCK_BYTES);
	(void)atomic_fetch_add(&m->transfers, 1);
	return 1;
}

static struct meter disk_meter(struct benchmark *b, Larder__V1__BenchStep__Kind kind, char *name,
			       struct test_file *file)
{
	struct meter m = meter_of(b, kind, name);

	m.step.parallel = PARALLEL;
	m.transfer = transfer_block;
	m.buffer_bytes = BLOCK_BYTES;
	m.ctx = file;
	return m;
}

static void measure_disk(struct benchmark *b, size_t tier, char *name)
{
	uint64_t spare = 0;
	CLEANUP(fd_close) int fd = cache_tier_test_file(b->config->cache, tier, &spare);
	struct test_file file = {fd, MIN(MAX(b->step_bytes, BYTES_LEAST), spare) / BLOCK_BYTES * BLOCK_BYTES};
	struct meter writes = disk_meter(b, LARDER__V1__BENCH_STEP__KIND__DISK_WRITE, name, &file);

	if (fd < 0 || file.size < BYTES_LEAST) {
		meter_skip(&writes,
			   fd == -EINVAL || fd == -EOPNOTSUPP
				   ? "its file system has no direct I/O or no unnamed files"
			   : fd < 0 ? err_text(fd)
				    : "a test file would take space that the cache or written data needs");
		return;
	}
	file.size = MIN(file.size, MAX(b->step_bytes / BLOCK_BYTES, 1u) * BLOCK_BYTES);
	/* Writes that extend a file run one at a time. */
	if (ftruncate(fd, (off_t)file.size) != 0) {
		meter_skip(&writes, err_text(-errno));
		return;
	}
	if (meter_run(&writes) != 0)
		return;
	file.size = atomic_load(&writes.bytes); /* every block that was begun was written */
	struct meter reads = disk_meter(b, LARDER__V1__BENCH_STEP__KIND__DISK_READ, name, &file);
	(void)meter_run(&reads);
}

void measure_disks(struct benchmark *b)
{
	for (size_t i = 0; i < cache_tier_count(b->config->cache) && !b->cancelled; i++) {
		struct cache_tier_stats tier;
		cache_tier_stats_get(b->config->cache, i, &tier);
		if (tier.kind == CACHE_TIER_DISK)
			measure_disk(b, i, tier.name);
	}
}
