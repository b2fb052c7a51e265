/*
 * pack_cells - records that share a block of a pack (pack.h), so that a tiny object takes little more than its size.
 *
 * Such blocks are written through the page cache. A record that leaves is zeroed, and a block of zeros is punched out. Until then
 * the tier is charged for its unused cells, and no dataset is, so the tier's limit holds in whatever order records leave.
 *
 * Threads: pack_cells_append() of one end from one thread; all else from any.
 */
#ifndef CACHE_NODE_STORAGE_PACK_CELLS_H
#define CACHE_NODE_STORAGE_PACK_CELLS_H

#include "cache-node/storage/pack.h"

#define PACK_CELLS_RECORDS_MAX (PACK_BLOCK / PACK_CELLS_HEAD) /* in one block */

/* Bytes of the cells that the record of an object takes; 0 if it does not fit a block. */
uint32_t pack_cells_bytes(uint64_t size, size_t origin_bytes);

/* Appends a record that fits a block to the buffered @end, and sets its place. Errors as pack_append(). */
MUST_CHECK int pack_cells_append(struct tier *t, struct pack_end *end, struct pack_record *record);

/* Removes a record of @bytes from the pack @fd. 0 or -errno. */
MUST_CHECK int pack_cells_release(struct tier *t, int fd, pack_place at, uint64_t bytes);

struct pack_cells_record {
	pack_place place;
	uint32_t bytes;
	struct sidecar_header header;
};

/* Lists the records of a block that have the tier's mark. Returns their number, or -errno. */
MUST_CHECK int pack_cells_find(const struct tier *t, int fd, pack_place block,
			       struct pack_cells_record ret[PACK_CELLS_RECORDS_MAX]);

/* Charges the tier for the unused cells of a block that another process wrote. Blocks must come in ascending order. */
void pack_cells_count(struct tier *t, int fd, pack_place block);

/* Ends all those charges, because the tier's packs will be counted again. */
void pack_cells_forget(struct tier *t);

/* Reads the encoded origin of the record of an object of @size bytes. Returns its length; 0 if it has none or is unreadable. */
size_t pack_cells_origin(int fd, pack_place at, uint64_t size, uint8_t ret[SIDECAR_ORIGIN_MAX]);

#endif
