/*
 * order_window - fetches ahead of a job along the lists that it gave (order_list.h), for a mount of any kind.
 *
 * A mount has a slot for its window, which is NULL until the first list comes. Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_PREFETCH_ORDER_WINDOW_H
#define CACHE_NODE_PREFETCH_ORDER_WINDOW_H

#include "cache-node/prefetch/order_list.h"
#include "cache-node/vfs/vfs.h"

struct prefetch;

struct order_file {
	uint64_t size;               /* UINT64_MAX: it is no regular file */
	struct cache_object *object; /* the caller's to put; NULL: there is nothing to fetch */
	uint64_t key;                /* by which order_window_note() names it */
};

/* Finds @path below the directory @dir. With @open it may block, and opens the file. 0, -EISDIR, another -errno, or without @open
 * -EWOULDBLOCK if only the store knows. */
typedef int order_find_fn(void *mount, uint64_t dir, const char *path, bool open, struct order_file *ret);

/* The directory on which a job calls the ioctl. */
struct order_directory {
	order_find_fn *find; /* this and the next are the same in all calls for one slot */
	void *mount;
	uint64_t id;      /* for find() */
	const char *path; /* put before the job's paths; "" for none */
};

/* Takes the ORDER_LIST_BYTES of an ioctl. 0 or the error for the job. */
MUST_CHECK int order_window_take(struct prefetch *_Atomic *slot, const struct order_directory *dir,
				 const uint8_t *in);

/* A reader reads a range of the file @key, or with @length 0 has opened or closed it. The file can be evicted from here on, so
 * call this after the read has started or the open holds the file. */
void order_window_note(struct prefetch *_Atomic *slot, uint64_t key, uint64_t offset, uint64_t length);

/* Whether files are being fetched along an order. */
bool order_window_is_active(struct prefetch *_Atomic *slot);

/* Cancels the fetches and ends the thread. No other call may run. */
void order_window_free(struct prefetch *_Atomic *slot);

#endif
