#include "cache-node/storage/pack_cells.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/storage/pack_space.h"
#include "cache-node/storage/tier.h"
#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/lock.h"

#define ORIGIN_BYTES_AT PACK_ORIGIN_AT

static_assert(PACK_BLOCK / PACK_CELL < 1u << (64 - PACK_CELL_SHIFT), "a place can name every cell");

static const uint8_t zeros[PACK_BLOCK];

uint32_t pack_cells_bytes(uint64_t size, size_t origin_bytes)
{
	uint64_t bytes = (PACK_CELLS_HEAD + size + origin_bytes + PACK_CELL - 1) / PACK_CELL * PACK_CELL;

	return bytes <= PACK_BLOCK ? (uint32_t)bytes : 0;
}

static pack_place place_in(pack_place block, uint32_t offset)
{
	return block | (uint64_t)(offset / PACK_CELL + 1) << PACK_CELL_SHIFT;
}

/* The tier's mark is inverted, so that a record in the first cell is not taken for one of whole blocks. */
static void put_mark(const struct tier *t, uint8_t out[PACK_MARK_BYTES])
{
	for (size_t i = 0; i < PACK_MARK_BYTES; i++)
		out[i] = (uint8_t)~t->pack_mark[i];
}

/* This and the next need tier.cells.lock. */
static void add_unused(struct tier *t, uint64_t bytes)
{
	t->cells.unused += bytes;
	(void)atomic_fetch_add(&t->used, bytes);
}

static void drop_unused(struct tier *t, uint64_t bytes)
{
	bytes = MIN(bytes, t->cells.unused); /* a damaged block may have been counted otherwise */
	t->cells.unused -= bytes;
	(void)atomic_fetch_sub(&t->used, bytes);
}

static void encode(const struct tier *t, const struct pack_record *p, uint32_t bytes, uint8_t *out)
{
	memset(out, 0, bytes);
	memcpy(out, p->head, SIDECAR_ONE_BYTES);
	put_mark(t, out + SIDECAR_ONE_BYTES);
	put_le16(out + ORIGIN_BYTES_AT, (uint16_t)p->origin_bytes);
	memcpy(out + PACK_CELLS_HEAD, p->bytes, p->size);
	memcpy(out + PACK_CELLS_HEAD + p->size, p->head + PACK_ORIGIN_AT, p->origin_bytes);
}

/* Returns 1 if it began a new block, 0 or -errno. */
static int write_record(struct tier *t, struct pack_end *end, const uint8_t *record, uint32_t bytes,
			pack_place *ret)
{
	uint64_t number = atomic_load(&end->number);

	LOCK_GUARD(&t->cells.lock);
	bool begins = pack_number(end->block) != number || end->block_used + bytes > PACK_BLOCK;
	if (begins && atomic_load(&t->used) + PACK_BLOCK - bytes > t->bytes_max)
		return -ENOSPC;
	if (begins) {
		end->block = pack_place_of(number, end->bytes);
		end->block_used = 0;
		end->bytes += PACK_BLOCK;
	}
	*ret = place_in(end->block, end->block_used);
	int r = begins ? pack_space_take(t, end->fd, end->block, PACK_BLOCK) : 0;
	if (!r)
		r = fd_pwrite_full(end->fd, record, bytes, pack_offset(*ret));
	if (r && begins)
		(void)!pack_space_release(t, end->fd, end->block, PACK_BLOCK);
	if (r) {
		end->block = 0;
		return r;
	}
	end->block_used += bytes;
	if (pack_is_own(t, number) && begins)
		add_unused(t, PACK_BLOCK - bytes);
	else if (pack_is_own(t, number))
		drop_unused(t, bytes);
	return begins;
}

int pack_cells_append(struct tier *t, struct pack_end *end, struct pack_record *record)
{
	uint32_t bytes = pack_cells_bytes(record->size, record->origin_bytes);
	uint8_t encoded[PACK_BLOCK];

	CHECK(end->buffered && bytes);
	encode(t, record, bytes, encoded);
	int r = pack_make_room(t, end, PACK_BLOCK);
	if (!r)
		r = write_record(t, end, encoded, bytes, &record->place);
	if (r > 0)
		behind_wrote(t, &(struct behind_part){.pack = pack_number(record->place),
						      .from = end->bytes - PACK_BLOCK,
						      .to = end->bytes});
	return r < 0 ? tier_judge(t, r) : 0;
}

/* What lies beyond the end of the file reads as zeros. */
static int read_block(int fd, pack_place block, uint8_t ret[PACK_BLOCK])
{
	ssize_t len = pread(fd, ret, PACK_BLOCK, (off_t)pack_offset(block));

	if (len < 0)
		return -errno;
	memset(ret + len, 0, PACK_BLOCK - (size_t)len);
	return 0;
}

int pack_cells_release(struct tier *t, int fd, pack_place at, uint64_t bytes)
{
	pack_place block = pack_block_of(at);
	uint64_t start = pack_offset(block), offset = pack_offset(at) - start;
	uint8_t content[PACK_BLOCK];

	if (offset + bytes > PACK_BLOCK) /* the index is wrong */
		return 0;
	LOCK_GUARD(&t->cells.lock);
	int r = read_block(fd, block, content);
	if (r || memcmp(content + offset, zeros, bytes) == 0)
		return r;
	memset(content + offset, 0, bytes);
	bool empty = memcmp(content, zeros, PACK_BLOCK) == 0;
	r = empty ? pack_space_release(t, fd, block, PACK_BLOCK)
		  : fd_pwrite_full(fd, zeros, bytes, start + offset);
	for (size_t i = 0; empty && i < PACK_ENDS; i++)
		if (t->ends[i].block == block)
			t->ends[i].block = 0;
	if (!pack_is_own(t, pack_number(at)) && block >= t->cells.counted)
		return r;
	if (empty && !r)
		drop_unused(t, PACK_BLOCK - bytes);
	else
		add_unused(t, bytes);
	return r;
}

int pack_cells_find(const struct tier *t, int fd, pack_place block,
		    struct pack_cells_record ret[PACK_CELLS_RECORDS_MAX])
{
	uint8_t content[PACK_BLOCK], mark[PACK_MARK_BYTES];
	int count = 0, r = read_block(fd, block, content);

	put_mark(t, mark);
	for (uint32_t at = 0, bytes; !r && at + PACK_CELLS_HEAD < PACK_BLOCK; at += MAX(bytes, PACK_CELL)) {
		const uint8_t *record = content + at;
		struct sidecar_header h;
		bool valid = memcmp(record + SIDECAR_ONE_BYTES, mark, sizeof mark) == 0 &&
			     sidecar_decode_header(record, &h) == 0 && h.sealed && h.size;
		bytes = valid ? pack_cells_bytes(h.size, get_le16(record + ORIGIN_BYTES_AT)) : 0;
		if (bytes && at + bytes <= PACK_BLOCK)
			ret[count++] = (struct pack_cells_record){place_in(block, at), bytes, h};
	}
	return r < 0 ? r : count;
}

void pack_cells_count(struct tier *t, int fd, pack_place block)
{
	struct pack_cells_record records[PACK_CELLS_RECORDS_MAX];
	uint64_t unused = PACK_BLOCK;

	LOCK_GUARD(&t->cells.lock);
	if (block < t->cells.counted)
		return;
	t->cells.counted = block + 1;
	int count = pack_cells_find(t, fd, block, records);
	for (int i = 0; i < count; i++)
		unused -= records[i].bytes;
	if (count > 0)
		add_unused(t, unused);
}

void pack_cells_forget(struct tier *t)
{
	LOCK_GUARD(&t->cells.lock);
	drop_unused(t, UINT64_MAX);
	t->cells.counted = 0;
}

size_t pack_cells_origin(int fd, pack_place at, uint64_t size, uint8_t ret[SIDECAR_ORIGIN_MAX])
{
	uint8_t field[2];

	if (fd_pread_full(fd, field, sizeof field, pack_offset(at) + ORIGIN_BYTES_AT) != 0)
		return 0;
	size_t len = MIN(get_le16(field), SIDECAR_ORIGIN_MAX);
	return fd_pread_full(fd, ret, len, pack_data_offset(at) + size) == 0 ? len : 0;
}
