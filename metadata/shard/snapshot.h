/*
 * snapshot - a struct shard_state as a stream of bytes. Snapshot files and backups add the checksum.
 */
#ifndef METADATA_SHARD_SNAPSHOT_H
#define METADATA_SHARD_SNAPSHOT_H

#include "metadata/shard/machine.h"
#include "metadata/shard/verify.h"

/* The members of struct machine with these names. */
MUST_CHECK int shard_view(void *state, void **ret);
void *shard_view_free(void *view);
MUST_CHECK int shard_saver_new(void *view, void **ret);
size_t shard_saver_read(void *saver, void *out, size_t room);
int shard_saver_error(const void *saver);
void *shard_saver_free(void *saver);
MUST_CHECK int shard_loader_new(void **ret);
MUST_CHECK int shard_loader_write(void *loader, const void *bytes, size_t len, struct err *err);
MUST_CHECK int shard_loader_end(void *loader, void **ret_state, struct err *err);
void *shard_loader_free(void *loader);

/* As shard_loader_new(), for a stream that is only checked: the state that it makes has no records. */
MUST_CHECK int shard_checker_new(void **ret);
/* After shard_loader_end(): the first namespace whose tables disagree. Other loaders find none. */
struct shard_defect shard_checker_defect(void *loader);

/* How a data group is kept on disk. */
extern const struct machine_store shard_store;

#endif
