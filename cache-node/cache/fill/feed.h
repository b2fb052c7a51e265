/*
 * feed - lends the bytes of a model, as they arrive, to the mount whose reader is loading it. They reach that reader's page cache
 * straight from the fetch buffers, and not by its own page faults and a read from the tier (docs/design/fuse.md).
 *
 * A loan counts against the budget for read-ahead, so a slow borrower slows the load, and no read.
 *
 * Threads: any, under no lock of the cache unless stated.
 */
#ifndef CACHE_NODE_CACHE_FILL_FEED_H
#define CACHE_NODE_CACHE_FILL_FEED_H

#include "cache-node/cache/cache.h"
#include "common/base/list.h"

struct segment;

struct cache_loan {
	const uint8_t *bytes;
	uint64_t offset, length; /* in the object; the borrower may narrow all three */
	struct list link;        /* the borrower's, as is the next */
	uint64_t tag;
};

struct cache_borrower {
	/* True: it takes @loan, and gives it back later. It runs under a lock of the object, and must not block. */
	bool (*offer)(struct cache_borrower *b, struct cache_loan *loan);
};

/* Whether what arrives of @o is offered. False at first. */
void cache_feed_enable(struct cache_object *o, bool is_enabled);

/* @b replaces the borrower of @o, and must live until it is detached. No offer reaches it after that. */
void cache_feed_attach(struct cache_object *o, struct cache_borrower *b);
void cache_feed_detach(struct cache_object *o, struct cache_borrower *b);

/* May be NULL. The result is only for comparing. Under any lock. */
const struct cache_borrower *cache_feed_borrower(const struct cache_object *o);

/* With @was_used its bytes count as read. It takes only a leaf lock, and uses no file descriptor. */
void cache_loan_return(struct cache_loan *loan, bool was_used);

/* Whether @o is enabled and has a borrower. Under any lock. */
bool feed_is_running(const struct cache_object *o);

/* For the cache: offers the full @s, and says whether it was taken. Under object.lock. */
bool feed_offer(struct segment *s);

#endif
