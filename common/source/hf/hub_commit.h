/*
 * hub_commit - what the Hub's API says about one commit, as a string of bytes and as a sorted table. Pure.
 * The format is docs/formats/hub-index.md. Calls return 0, -ENOMEM, or -ERR_CORRUPT or -EOVERFLOW with a message.
 */
#ifndef COMMON_SOURCE_HF_HUB_COMMIT_H
#define COMMON_SOURCE_HF_HUB_COMMIT_H

#include <stdint.h>

#include "common/base/err.h"
#include "common/source/hf/hub_names.h"

#define HUB_BYTES_MAX ((size_t)32 << 20)

/* A growing buffer. Zero is empty. */
struct hub_bytes {
	char *data; /* owned */
	size_t len, capacity;
};

/* Appends to @b. 0, -ENOMEM, or -EOVERFLOW beyond HUB_BYTES_MAX. */
MUST_CHECK int hub_bytes_add(struct hub_bytes *b, const void *data, size_t len, struct err *err);

/* Frees the data, and leaves @b empty. */
void hub_bytes_done(struct hub_bytes *b);
#define HUB_BYTES_CLEANUP __attribute__((cleanup(hub_bytes_done)))

/* Starts the empty @b with a response to /api/TYPE/ID/revision/REVISION. Its data then begins with the commit's id, as a string. */
MUST_CHECK int hub_encode_info(struct hub_bytes *b, const char *json, size_t len, struct err *err);

/* Adds a page of the recursive tree. */
MUST_CHECK int hub_encode_tree(struct hub_bytes *b, const char *json, size_t len, struct err *err);

struct hub_file {
	const char *path; /* that of a directory ends in a slash */
	const char *oid;  /* in Git */
	const char *lfs;  /* the SHA-256 of a file in LFS, else "" */
	uint64_t size, pointer_size;
};

/* The ETag that the Hub gives it. */
static inline const char *hub_file_hash(const struct hub_file *f)
{
	return *f->lfs ? f->lfs : f->oid;
}

struct hub_commit {
	const char *id;
	const char *info; /* a JSON object, without the list of files */
	int64_t mtime_ns;
	struct hub_file *files; /* sorted by path */
	size_t count;
};

/* *ret borrows from @b. The caller frees ret->files, also after a failure. */
MUST_CHECK int hub_commit_decode(const struct hub_bytes *b, struct hub_commit *ret, struct err *err);

/* The file at @path, or the first entry in the directory of that name, whose path is longer; else NULL. */
const struct hub_file *hub_commit_find(const struct hub_commit *c, const char *path);

/* The first @len bytes of f->path are the entry's path. If more follow, it is a directory. A non-zero result ends the listing. */
typedef int hub_visit_fn(void *ctx, const struct hub_file *f, size_t len);

/* Visits the children of @directory ("": the root), or all that is below it. Returns what @visit did. */
int hub_commit_list(const struct hub_commit *c, const char *directory, bool recursive, hub_visit_fn *visit,
		    void *ctx);

#endif
