/*
 * append_order - the order of appends. The kernel sends the pieces of an asynchronous one at the same time, and any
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
	uint64_t number, nodeid; /* number 0: the request is no append */
	bool is_overtaken; /* it was given up before it arrived, so a later piece may have been written */
};

/* Starts as all zeros. */
struct append_order {
	bool has_begun;         /* append_order_note_only_reader() has been called */
	uint64_t complete;      /* all requests up to this number have arrived, or were given up */
	uint64_t given_up[251]; /* by node: the last append that has stopped waiting */
	uint64_t arrived[1024]; /* by number */
	struct ordered_append *appends;
};

enum append_turn : uint8_t { APPEND_RUNS, APPEND_AWAITS_PIECE, APPEND_AWAITS_ARRIVAL };

/* The request with the id @unique was read while no other read was under way, so no earlier one can follow. */
void append_order_note_only_reader(struct append_order *o, uint64_t unique);
/* The request with the id @unique was read from the device. */
void append_order_note_arrival(struct append_order *o, uint64_t unique);
/* Borrows @a until append_order_remove(). */
void append_order_add(struct append_order *o, struct ordered_append *a, uint64_t unique, uint64_t nodeid);
/* Whether a later piece has arrived. */
bool append_order_is_awaited(const struct append_order *o, const struct ordered_append *a);
void append_order_remove(struct append_order *o, struct ordered_append *a);
enum append_turn append_order_turn(const struct append_order *o, const struct ordered_append *a);
/* Ends the wait for the requests before @a. The kernel withdraws those whose callers were killed. */
void append_order_give_up(struct append_order *o, const struct ordered_append *a);

#endif
