/*
 * blobs - the blobs of one dataset on this node's disk: checksummed files that are appended to, sealed, and never changed again.
 * They lie outside the cache, so nothing evicts them. The format is docs/formats/staging.md.
 *
 * Threads: all calls from any thread; a struct blob_writer belongs to one thread at a time.
 */
#ifndef CACHE_NODE_WRITE_STAGING_BLOBS_H
#define CACHE_NODE_WRITE_STAGING_BLOBS_H

#include <errno.h>
#include <stdatomic.h>

#include "cache-node/write/layout.h"
#include "cache-node/write/staging/delete.h"
#include "cache-node/write/staging/label_format.h"
#include "common/base/attr.h"
#include "common/namespace/extents.h"

#define BLOB_BLOCK_BYTES (UINT32_C(64) << 10)
#define BLOB_DATA_OFFSET 4096

struct staging;
struct staging_space;

struct blob_header {
	uint32_t checksum; /* of the rest */
	uint32_t magic;
	struct blob_id id;
	uint32_t size;
	uint32_t boot; /* in a Cache volume: that of the writer, which has not synced it. Else 0 */
	uint32_t blocks[BLOB_BYTES_MAX / BLOB_BLOCK_BYTES]; /* CRC32C */
};

struct blob_writer {
	struct staging *staging;
	int fd;
	size_t place;
	bool in_transit; /* it uses the allowance of a full disk */
	char name[64];
	struct blob_header header;
};

/* Opens or makes the directory of @dataset below @parent_fd, and counts what it holds there and in the other places. Journals are
 * moved from those at once. 0 or -errno. */
MUST_CHECK int staging_open(struct staging *s, int parent_fd, uint64_t dataset, struct staging_space *space);
void staging_close(struct staging *s);

/* Moves the sealed blobs to the places that take new ones, if the layout says so, until @stop is set. 0 if none
 * is left to move; else -errno. Blobs stay readable throughout. */
MUST_CHECK int staging_gather(struct staging *s, const atomic_bool *stop);

/* Moves the blob @name from the directory @from_fd into @place, on the same file system. 0 or -errno. */
MUST_CHECK int staging_adopt(struct staging *s, size_t place, int from_fd, const char *name);

/* Calls @is_deleted for each dataset that has a directory below @parent_fd. If that returns true, with the time of the
 * masters' last restore, the directory is removed. */
typedef bool staging_prune_fn(void *ctx, uint64_t dataset, int64_t *ret_restored_ns);
void staging_prune(int parent_fd, staging_prune_fn *is_deleted, void *ctx);

/* Calls @visit for each dataset that has a directory below @parent_fd, until it returns non-zero. Returns that, 0 or -errno. */
int staging_each_dataset(int parent_fd, int (*visit)(void *ctx, uint64_t dataset), void *ctx);

/* Whether no file of @s can be found in any place. */
bool staging_is_empty(const struct staging *s);

/* Removes the directory of @dataset, which is not open, unless it has files. */
void staging_remove_if_empty(int parent_fd, uint64_t dataset);

/* Calls @visit with each name in a directory until it returns non-zero. Returns that, 0 or -errno. */
int staging_each_name(int dir_fd, int (*visit)(void *ctx, const char *name), void *ctx);

/* A visitor for it that returns 1 for the name of a blob. */
int staging_stop_at_blob(void *ctx, const char *name);

/* As staging_each_name(), for the files of @s in all places. */
int staging_each_file(const struct staging *s, int (*visit)(void *ctx, const char *name), void *ctx);

/* The configured size of all disks together. */
uint64_t staging_space_limit(const struct staging_space *space);

/* The last part of the staging area, which is kept for datasets that upload and hold little. */
uint64_t staging_reserve(const struct staging *s);

/* The bytes that this dataset can still stage. */
uint64_t staging_room(const struct staging *s);

struct blob_name {
	char text[40];
};

/* The name of its file. */
struct blob_name blob_name_of(struct blob_id id);

/* False if @name is not that of a blob. */
bool blob_parse_name(const char *name, struct blob_id *ret);

/* Starts a blob. A @copy of another node's is synced and named when it is sealed. These and the next return 0 or -errno. */
MUST_CHECK int blob_create(struct blob_writer *w, struct staging *s, struct blob_id id, bool copy);
/* The same on a disk that has no room, for a blob that is going to leave it; see staging_room_in_transit(). */
MUST_CHECK int blob_create_in_transit(struct blob_writer *w, struct staging *s, struct blob_id id);
/* Takes over the blob of a worker that died. */
MUST_CHECK int blob_resume(struct blob_writer *w, struct staging *s, struct blob_id id);
/* All or nothing; -ENOSPC if the staging area or its disk is full. */
MUST_CHECK int blob_append(struct blob_writer *w, const uint8_t *bytes, uint32_t len);
/* The same at the start of a block, with the CRC32C of each block of @bytes. Whole blocks at an address that is a multiple of
 * BLOB_DATA_OFFSET bypass the page cache where they can. */
MUST_CHECK int blob_append_summed(struct blob_writer *w, const uint8_t *bytes, uint32_t len,
				  const uint32_t *checksums);
/* Reads and verifies all of a blob of one block. */
MUST_CHECK int blob_read_back(const struct blob_writer *w, uint8_t *buffer);
MUST_CHECK int blob_seal(struct blob_writer *w);
/* The same, and stores @label, which may be NULL, with the same write. */
MUST_CHECK int blob_seal_labeled(struct blob_writer *w, const struct blob_label *label);
/* Makes a sealed blob survive a power cut. */
MUST_CHECK int blob_sync(struct staging *s, struct blob_id id);
/* Start to write it to the disk; take it out of the page cache after its sync. */
void blob_start_sync(const struct staging *s, struct blob_id id);
void blob_drop_pages(const struct staging *s, struct blob_id id);

/* Writes a sealed blob of one block, which a log makes durable, whatever room there is. An intact one stays unless @replaces. */
MUST_CHECK int blob_put(struct staging *s, struct blob_id id, const uint8_t *bytes, uint32_t len,
			const struct blob_label *label, bool replaces);

/* Deletes a blob that is not sealed. */
void blob_abandon(struct blob_writer *w);

/* Reads and verifies a range. With @growing, the blob need not be sealed. 0, -ENOENT, -ERR_CORRUPT or -errno. */
MUST_CHECK int blob_read(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer,
			 size_t len, bool growing);
/* The same for a sealed blob. @ret_checksums, which may be NULL, gets the CRC32C of the range's part of each block. */
MUST_CHECK int blob_read_summed(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer,
				size_t len, uint32_t *ret_checksums);
/* False if the blob has no intact label; @ret is then unchanged. */
bool blob_read_label(const struct staging *s, struct blob_id id, struct blob_label *ret);
/* Whether the blob is here and has @size bytes, all of them intact if @verify. */
bool blob_is_present(const struct staging *s, struct blob_id id, uint32_t size, bool verify);
/* Whether it is here, and is intact if it was left unsynced before the present @boot. */
bool blob_has_survived(const struct staging *s, struct blob_id id, uint32_t boot);

/* Whether a file of that name is here, in any state. */
bool blob_exists(const struct staging *s, struct blob_id id);
/* As staging_delete(), in all places. 0 also if it is in none. */
int blob_delete(struct staging *s, struct blob_id id, struct proof why);

#endif
