/*
 * order - tells who opens the files of a tree one after the other, as tar, cp -r, rsync and many a data loader do, and how far
 * ahead the next ones are worth fetching.
 *
 * It knows places in the table of entries (ordinals) alone. Several readers that share the work open a little out of order.
 * Threads: the owner's lock.
 */
#ifndef CACHE_NODE_PREFETCH_ORDER_H
#define CACHE_NODE_PREFETCH_ORDER_H

#include <stdint.h>

#define ORDER_STREAMS   8   /* told apart; the one that opened longest ago is forgotten */
#define ORDER_EARLY     32  /* entries that an open may be before its turn */
#define ORDER_LATE      512 /* and behind it: what is there was met by who is ahead */
#define ORDER_SURE      3   /* steps forward until it is believed */
#define ORDER_AHEAD_MAX 128 /* entries */

struct order_stream {
	uint64_t next;  /* behind the furthest entry that was opened */
	uint64_t ahead; /* entries before this one were given out */
	uint64_t steps; /* forward */
	uint64_t last;  /* the entry that was opened last */
	uint32_t late;  /* opens behind it since the last step forward; those in order count for several */
	uint64_t used;  /* number of its last open; 0: free */
};

struct order { /* zeroed at first */
	struct order_stream streams[ORDER_STREAMS];
	uint64_t opens;
	int32_t trust; /* steps forward raise it, jumps lower it; nothing is given out while it is negative */
};

/* The file at @ordinal was opened. True: the entries [*ret_from, *ret_to) are worth fetching; they are given out once. */
bool order_opened(struct order *o, uint64_t ordinal, uint64_t *ret_from, uint64_t *ret_to);

/* Of what was given out, the entries from @ordinal on were not taken: they come again. */
void order_back(struct order *o, uint64_t ordinal);

#endif
