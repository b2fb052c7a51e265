/* What write.c and read.c share: the format, and lists of chunks (names.c). */
#ifndef METADATA_BACKUP_INTERNAL_H
#define METADATA_BACKUP_INTERNAL_H

#include "common/base/hash.h"
#include "metadata/backup/backup.h"

#define BACKUP_MAGIC      0x4b41424cu /* "LBAK" */
#define BACKUP_VERSION    1u
#define BACKUP_HEAD_BYTES 16u
#define BLOCK_HEAD_BYTES  8u

enum block { BLOCK_STATE = 1, BLOCK_CHUNK = 2, BLOCK_END = 3, BLOCK_GROUP = 4, BLOCK_CLAIMS = 5 };

/* All zero: empty. */
struct names {
	struct hash256 *at;
	size_t count, room;
};

/* Appends to the struct names at @names; fits manifest_root_names(). 0 or -ENOMEM. */
MUST_CHECK int names_add(void *names, const struct hash256 *hash);

/* Sorts them and leaves one of each; then names_find() tells the place of one, NULL: it is not there. */
void names_sort(struct names *n);
const struct hash256 *names_find(const struct names *n, const struct hash256 *hash);

/* Frees what is in it. */
void names_done(struct names *n);

/* Adds the roots of all versions of @v, and sorts. 0 or -ENOMEM. */
MUST_CHECK int names_of_roots(const struct state_view *v, struct names *n);

#endif
