#include "cache-node/cache/table/coverage.h"

#include "common/base/mem.h"

static constexpr uint64_t CELL_BYTES_MIN = UINT64_C(128) << 10;
static constexpr uint64_t CELLS_MAX = UINT64_C(1) << 18;

struct coverage {
	uint64_t cell_bytes;
	uint64_t extents; /* runs of cells that were read */
	uint64_t gaps;    /* jumps that began an extent */
	uint64_t bits[];  /* one for each cell, and an unused one at either end */
};

struct coverage *coverage_new(uint64_t size)
{
	uint64_t cell_bytes = MAX(CELL_BYTES_MIN, size / CELLS_MAX + 1);
	struct coverage *c = mem_calloc(1, sizeof *c + ((size / cell_bytes + 2) / 64 + 1) * sizeof *c->bits);

	if (c)
		c->cell_bytes = cell_bytes;
	return c;
}

static bool was_read(const struct coverage *c, uint64_t cell)
{
	return c->bits[cell / 64] >> cell % 64 & 1;
}

void coverage_note(struct coverage *c, uint64_t offset, uint64_t length, bool is_jump)
{
	uint64_t before = c->extents, last = (offset + length - 1) / c->cell_bytes + 1;

	for (uint64_t cell = offset / c->cell_bytes + 1; cell <= last; cell++) {
		if (was_read(c, cell))
			continue;
		c->bits[cell / 64] |= UINT64_C(1) << cell % 64;
		c->extents = c->extents + 1 - was_read(c, cell - 1) - was_read(c, cell + 1);
	}
	c->gaps += is_jump && c->extents > before;
}

/* One record can take two jumps, since the directory of an archive is at its end. */
bool coverage_fills_gaps(const struct coverage *c)
{
	return c->gaps >= 2 * (c->extents + 1);
}
