/*
 * backup - all that a group of masters holds, as one stream of bytes (docs/formats/backup.md): a state, and the chunks that its
 * versions name.
 *
 * These calls take as long as the disk takes, and hold one chunk in memory at a time. Threads: any.
 */
#ifndef METADATA_BACKUP_BACKUP_H
#define METADATA_BACKUP_BACKUP_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/dataset/dataset.h"
#include "common/namespace/id.h"
#include "metadata/shard/verify.h"
#include "metadata/state/state.h"

#define BACKUP_PIECE_MAX (1u << 20) /* bytes that a sink is given at once */

/* Takes the next bytes. 0, or a negative code that ends it all. */
typedef int backup_sink(void *arg, const void *bytes, size_t len);

/* Views or states of shard_machine, from data group 1 on; owned. */
struct backup_groups {
	void *views[DATA_GROUPS_MAX], *states[DATA_GROUPS_MAX];
	const int *
		stores_fd; /* for backup_read(): the directory for temporary stores; NULL: states are in memory */
};

/* Frees them. */
void backup_groups_done(struct backup_groups *g);

/* Writes @v, which it takes in any case, as of the group @cluster, with the views of @groups (NULL: none), and with chunks
 * from the folder @chunks_fd. Those that are not there, or damaged, are left out: a reader tells.
 * 0, or a negative code with words. */
MUST_CHECK int backup_write(struct state_view *v, struct backup_groups *groups, uint64_t cluster,
			    int chunks_fd, backup_sink *sink, void *arg, struct err *err);

struct backup_summary {
	struct shard_defect defect; /* only if the groups were not asked for */
	uint64_t cluster;
	struct state_status state;
	uint64_t versions, chunks, chunk_bytes;
	uint64_t incomplete;          /* versions that name a chunk which is not there */
	char first[DATASET_FULL_MAX]; /* the dataset of the first of them */
};

/* Reads the file @fd from its beginning and checks every byte. Chunks go durably into the folder @chunks_fd; -1: nowhere. 0 and
 * hands *ret_state and the states of @ret_groups (NULL: not wanted) to the caller;
 * with words: -ERR_CORRUPT, -ERR_UNSUPPORTED, -ENOMEM, or an error of a disk. */
MUST_CHECK int backup_read(int fd, int chunks_fd, struct backup_summary *ret, struct state **ret_state,
			   struct backup_groups *ret_groups, struct err *err);

#endif
