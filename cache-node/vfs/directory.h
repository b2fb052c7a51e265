/*
 * directory - the entries of one directory, merged from several sources by the rules of a sync.
 *
 * Entries are ordered by a hash of their path. That hash is the readdir cookie, so a listing can resume in a newer copy of the
 * directory, or in another process, without losing or repeating a name.
 */
#ifndef CACHE_NODE_VFS_DIRECTORY_H
#define CACHE_NODE_VFS_DIRECTORY_H

#include <errno.h>

#include "cache-node/vfs/record.h"

#define DIRECTORY_BYTES_MAX (160u << 20)
/* What directories hold beyond this size counts against one budget of DIRECTORY_BYTES_MAX for the whole process. */
#define DIRECTORY_SMALL_BYTES (512u << 10)

struct directory {
	struct directory_item {
		uint64_t cookie;           /* 3 to 2^62 + 2 */
		struct vfs_record *record; /* owned */
	} *items;
	size_t count, capacity, bytes;
};

/* The cookie of the entry with that path. */
uint64_t directory_cookie(const char *path, size_t len);

/* Adds a copy of @e. 0; -ENOMEM; -EOVERFLOW beyond DIRECTORY_BYTES_MAX; -ENOBUFS while others hold the budget. */
MUST_CHECK int directory_add(struct directory *d, const struct vfs_attr *e);

/* Sorts and leaves one entry per path: a directory, else the file of the last source. A file that loses to a directory gets the
 * suffix of name.h, unless it is an empty object. Returns as directory_add(). */
MUST_CHECK int directory_merge(struct directory *d);

/* Only sorts, which is enough for the functions that need a merged directory if the paths are distinct. */
void directory_sort(struct directory *d);

/* Keeps the entries that @keeps accepts. */
void directory_filter(struct directory *d, bool (*keeps)(void *ctx, const struct vfs_record *r), void *ctx);

/* Keeps only the children of @path; deeper entries become the directory that holds them. Returns as directory_add(). */
MUST_CHECK int directory_narrow(struct directory *d, const char *path, size_t len);

/* Moves the entries of @more whose paths @d lacks into @d. Both are merged. Returns as directory_add(). */
MUST_CHECK int directory_complete(struct directory *d, struct directory *more);

/* In a merged directory: the index of the first entry after @cookie; the entry of a path, or NULL. */
size_t directory_after(const struct directory *d, uint64_t cookie);
const struct vfs_record *directory_find(const struct directory *d, const char *path, size_t len);

/* Bytes of the process's budget that are in use. */
size_t directory_budget_used(void);

/* Frees the entries. */
void directory_done(struct directory *d);

#endif
