/*
 * pack - small objects of a disk tier that share a file, since making a file costs more than writing one of theirs.
 *
 * A pack only grows, by whole batches that its one writer appends: past the page cache or, where the disk does not keep up, through
 * it (behind.h). No pack is written both ways. What is in it are records: an object's sidecar in a block of its own, then its
 * bytes. Who leaves is punched out, and a pack without records is removed. Records smaller than a block share one (pack_cells.h).
 * The layout is docs/formats/pack.md; why: docs/design/storage.md.
 *
 * Threads: pack_append() and pack_close() of one end from one thread; all else from any.
 */
#ifndef CACHE_NODE_STORAGE_PACK_H
#define CACHE_NODE_STORAGE_PACK_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/uio.h>

#include "cache-node/storage/sidecar.h"
#include "common/base/attr.h"

#define PACK_BLOCK      4096u               /* records fill whole blocks, or cells of one */
#define PACK_BYTES_MAX  (UINT64_C(1) << 28) /* of a pack */
#define PACK_OBJECT_MAX SIDECAR_BLOCK_BYTES /* larger objects have files of their own */
#define PACK_ENDS       4                   /* packs that grow at once */
#define PACK_CELL       136u                /* bytes; a record of 1 KiB takes a third of a block */
#define PACK_CELL_SHIFT 59                  /* of a pack_place */
#define PACK_NUMBER_MAX ((UINT64_C(1) << (PACK_CELL_SHIFT - 16)) - 1)

struct tier;

/* Where a record stands: its first cell plus one, or 0 if it has whole blocks (5 bits); the number of its pack, which no other ever
 * had; its first block there (16 bits). 0: the object has files of its own. */
typedef uint64_t pack_place;

static inline uint64_t pack_number(pack_place p)
{
	return p >> 16 & PACK_NUMBER_MAX;
}

static inline bool pack_in_cells(pack_place p)
{
	return p >> PACK_CELL_SHIFT != 0;
}

/* The place of the first block of a record. */
static inline pack_place pack_block_of(pack_place p)
{
	return p & ((UINT64_C(1) << PACK_CELL_SHIFT) - 1);
}

static inline uint64_t pack_offset(pack_place p)
{
	return (p & 0xffff) * PACK_BLOCK + (pack_in_cells(p) ? ((p >> PACK_CELL_SHIFT) - 1) * PACK_CELL : 0);
}

static inline pack_place pack_place_of(uint64_t number, uint64_t offset)
{
	return number << 16 | offset / PACK_BLOCK;
}

/* @bytes in whole blocks. */
static inline uint64_t pack_round(uint64_t bytes)
{
	return (bytes + PACK_BLOCK - 1) / PACK_BLOCK * PACK_BLOCK;
}

/* Bytes of the record of an object of @size bytes, in whole blocks. */
static inline uint64_t pack_record_bytes(uint64_t size)
{
	return PACK_BLOCK + pack_round(size);
}

/*
 * The head of a record: the object's sidecar, then the mark of the tier. Who looks for records knows them by that mark, which
 * nobody outside of the node has seen: bytes of objects are other people's, and may look like a sidecar.
 */
#define PACK_MARK_BYTES 16
#define PACK_ORIGIN_AT  (SIDECAR_ONE_BYTES + PACK_MARK_BYTES) /* in the head of a record */
static_assert(PACK_ORIGIN_AT + SIDECAR_ORIGIN_MAX <= PACK_BLOCK, "an origin fits the head of a record");
#define PACK_CELLS_HEAD (PACK_ORIGIN_AT + 2) /* bytes before the object's, in a record in cells */

/* Offset of the object's bytes in its pack. */
static inline uint64_t pack_data_offset(pack_place p)
{
	return pack_offset(p) + (pack_in_cells(p) ? PACK_CELLS_HEAD : PACK_BLOCK);
}

/* Reads the tier's mark, or makes one, and finds numbers for its packs. 0; -errno: it can have no new ones. */
MUST_CHECK int pack_start(struct tier *t);

/*
 * Packs with numbers from tier.own_packs on are this process's own: it knows what is in them, so nobody has to look. Others are of
 * former processes, or were forgotten with all that their tier held when that failed, and get no record any more.
 */
void pack_disown(struct tier *t);
bool pack_is_own(const struct tier *t, uint64_t number);

/* A pack that grows by a writer. At first fd is -1, and number and bytes are 0. */
struct pack_end {
	int fd;
	bool buffered;           /* its packs are written through the page cache; set for good */
	_Atomic uint64_t number; /* 0: none */
	uint64_t bytes;
	pack_place block;    /* the one whose cells are being filled; 0: none. Guarded by tier.cells.lock */
	uint32_t block_used; /* its bytes that were given out */
};

/* A tier's account of blocks that are divided into cells. */
struct pack_cells {
	pthread_mutex_t
		lock;    /* before pack_space.lock; guards the rest, and is held while such a block changes */
	uint64_t unused; /* bytes of those blocks that no record takes; tier.used contains them */
	pack_place
		counted; /* of packs that are not this process's own, blocks before this one are in `unused` */
};

/* A tier's account of allocation units that are larger than a block (pack_space.h). */
struct pack_space {
	uint32_t unit;        /* the larger of the file system's block and a page; constant */
	pthread_mutex_t lock; /* a leaf; guards the rest, and is held while a unit is freed */
	void *bitmaps;        /* owned; a tree of tsearch(3) */
	uint64_t unused;      /* bytes of allocated units that no record takes; tier.used contains them */
};

struct pack_record {
	uint8_t *head; /* PACK_BLOCK bytes: the sidecar, then zeros, where the mark comes */
	uint8_t *
		bytes; /* of the object; there is room behind them up to the next block, and zeros come there */
	uint32_t size, origin_bytes;
	pack_place place; /* set by pack_append() */
};
#define PACK_BATCH 32 /* records at once, at most */

/* Appends records; all memory is aligned to PACK_BLOCK. 0; -EOPNOTSUPP: the file system cannot have packs; -errno: nothing of them
 * counts, and the next go to another pack. */
MUST_CHECK int pack_append(struct tier *t, struct pack_end *end, struct pack_record *records, int count);
/* Makes sure that the pack of @end has room for @bytes more, by starting another if need be. Errors as pack_append(). */
MUST_CHECK int pack_make_room(struct tier *t, struct pack_end *end, uint64_t bytes);
/* It grows no more. */
void pack_close(struct tier *t, struct pack_end *end);

/* A pack, as open(2) does it. The caller's; -errno. */
MUST_CHECK int pack_open(const struct tier *t, uint64_t number, int flags);

/* Takes a record of @bytes out. */
void pack_release(struct tier *t, pack_place at, uint64_t bytes);

/* Whether nothing is in it. */
bool pack_is_empty(int fd);

/* The header of the sidecar at @at. 0, -ERR_CORRUPT, -errno. */
MUST_CHECK int pack_header(int fd, pack_place at, struct sidecar_header *ret);
/* The same of a record that nobody knows of: it has the mark of the tier. */
MUST_CHECK int pack_find(const struct tier *t, int fd, pack_place at, struct sidecar_header *ret);

/* The number of a file in the folder of packs; 0: it is none. */
uint64_t pack_parse(const char *name);

#define PACK_FOLDER "packs" /* below objects_fd */

#endif
