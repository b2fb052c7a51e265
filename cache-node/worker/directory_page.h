/*
 * directory_page - lists one page of a directory for the console.
 *
 * Threads: all calls from any thread. A listing may wait for the masters or a store.
 */
#ifndef CACHE_NODE_WORKER_DIRECTORY_PAGE_H
#define CACHE_NODE_WORKER_DIRECTORY_PAGE_H

#include "cache-node/tree/tree.h"

#define PAGE_ENTRIES 100u

struct page_entry {
	const char *name;
	const char *type; /* "file", "directory", "symlink" or "special" */
	uint64_t size;
	int64_t mtime_ns;
	const struct hash256 *id; /* of its cache object; NULL: it has none */
	uint64_t inode;           /* of a writable dataset */
	bool staged;              /* it has written data that is only on cache nodes */
};

struct directory_page {
	struct node_dataset *dataset;
	const char *path;  /* of a directory; any other entry is a page by itself */
	const char *after; /* the last name of the previous page, or "" */
	void (*add)(void *ctx, const struct page_entry *e); /* @e is borrowed for the call */
	void *ctx;
	uint64_t version; /* result; 0 for a writable dataset */
	bool more;        /* result: another page follows */
};

/* Calls page->add() for at most PAGE_ENTRIES entries. 0, or -errno, possibly with a message. */
MUST_CHECK int directory_page_list(struct volumes *volumes, struct directory_page *page, struct err *err);

#endif
