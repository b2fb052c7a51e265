/*
 * append_order - the order of appends with O_DIRECT. The kernel sends the pieces of an asynchronous one at the same time, and any
 * thread may finish reading its piece first. Their offsets say nothing, since another node may have appended. But the kernel
 * numbers all requests in turn, so a piece can run once every request before it has arrived, and its file has no earlier piece.
 *
 * Pure; the caller serializes the calls.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_APPEND_ORDER_H
#define CACHE_NODE_FUSE_WRITABLE_APPEND_ORDER_H

#include <stdint.h>

struct ordered_append {
	struct ordered_append *next;
	uint64_t number, nodeid; /* number 0: the request is no such append */
	bool is_overtaken; /* it was given up before it arrived, so a later piece may have been written */
};

/* Starts as all zeros. */
struct append_order {
	bool has_begun;
	uint64_t complete; /* all requests up to this number have arrived, or were given up */
	uint64_t given_up;
	uint64_t arrived[1024]; /* by number */
	struct ordered_append *appends;
};

enum append_turn : uint8_t { APPEND_RUNS, APPEND_AWAITS_PIECE, APPEND_AWAITS_ARRIVAL };

/* The first call names the first request that this worker has read, which no other read may overlap. */
void append_order_begin(struct append_order *o, uint64_t unique);
/* The request with the id @unique was read from the device. */
void append_order_note_arrival(struct append_order *o, uint64_t unique);
/* Borrows @a until append_order_remove(). Returns whether a later piece is waiting for it. */
bool append_order_add(struct append_order *o, struct ordered_append *a, uint64_t unique, uint64_t nodeid);
void append_order_remove(struct append_order *o, struct ordered_append *a);
enum append_turn append_order_turn(const struct append_order *o, const struct ordered_append *a);
/* Ends the wait for the requests before @a. The kernel withdraws those whose callers were killed. */
void append_order_give_up(struct append_order *o, const struct ordered_append *a);

#endif
