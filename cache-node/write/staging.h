/*
 * staging - the blobs of one dataset on this node's disk: checksummed files that are appended to, sealed, and never changed again.
 * They lie outside the cache, so nothing evicts them. The format is docs/formats/staging.md.
 *
 * Threads: all calls from any thread; a struct blob_writer belongs to one thread at a time.
 */
#ifndef CACHE_NODE_WRITE_STAGING_H
#define CACHE_NODE_WRITE_STAGING_H

#include <errno.h>
#include <stdatomic.h>

#include "common/base/attr.h"
#include "common/base/staged_data.h"
#include "common/namespace/extents.h"

#define BLOB_BLOCK_BYTES (UINT32_C(64) << 10)
#define BLOB_DATA_OFFSET 4096

#define STAGING_OTHERS_MAX 32u
#define STAGING_PLACES_MAX (STAGING_OTHERS_MAX + 1)

/* Where a node has staged data besides the main place, and how the places may be filled. */
struct staging_layout {
	int other_fds
		[STAGING_OTHERS_MAX]; /* directories like the parent_fd of staging_open(); borrowed for good */
	size_t other_count;
	size_t disk_count; /* so many of them, the first, take new blobs too */
	uint64_t disk_bytes_max[STAGING_OTHERS_MAX];
	bool gathers;               /* blobs are moved from the rest to those that do */
	uint32_t keep_free_percent; /* of each file system, as for the cache; 0: only a small margin */
};

/* Shared by the datasets of a node. */
struct staging_space {
	uint64_t bytes_max; /* of the main place */
	struct staging_layout layout;
	bool has_tenants;          /* no namespace may take all of the area */
	_Atomic uint64_t bytes;    /* in all places */
	_Atomic uint64_t progress; /* advances while uploads or deletions make room */
	struct {
		_Atomic uint64_t bytes;
		_Atomic int64_t avoided_until_ns;
	} places[STAGING_PLACES_MAX];
};

struct staging {
	int dir_fd;                        /* in the main place */
	int other_fds[STAGING_OTHERS_MAX]; /* its directories in the other places, or -1; owned */
	size_t other_count;
	struct staging_space *space;
	atomic_bool
		spreads; /* false: only the main place is written, which is all that older releases read. Never reset */
	_Atomic uint64_t bytes, place_bytes[STAGING_PLACES_MAX];
	_Atomic uint64_t
		guaranteed_bytes;       /* beyond so many it leaves the reserve alone; at first UINT64_MAX */
	_Atomic uint64_t sibling_bytes; /* of the other datasets of its namespace on this node */
};

struct blob_header {
	uint32_t checksum; /* of the rest */
	uint32_t magic;
	struct blob_id id;
	uint32_t size, reserved;
	uint32_t blocks[BLOB_BYTES_MAX / BLOB_BLOCK_BYTES]; /* CRC32C */
};

struct blob_writer {
	struct staging *staging;
	int fd;
	size_t place;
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

/* Calls @visit for each dataset that has a directory below @parent_fd, and deletes it if that returns true. */
void staging_prune(int parent_fd, bool (*visit)(void *ctx, uint64_t dataset), void *ctx);

/* Whether there is a staged file or an orphan below @parent_fd. A directory that cannot be listed counts as having one. */
bool staging_has_files(int parent_fd);

/* Whether two directories may be one, as with a bind mount. Moving data between them would then delete it. */
bool staging_is_same_place(int a, int b);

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
/* Takes over the blob of a worker that died. */
MUST_CHECK int blob_resume(struct blob_writer *w, struct staging *s, struct blob_id id);
/* All or nothing; -ENOSPC if the staging area or its disk is full. */
MUST_CHECK int blob_append(struct blob_writer *w, const uint8_t *bytes, uint32_t len);
/* The same at the start of a block, with the CRC32C of each block of @bytes. */
MUST_CHECK int blob_append_summed(struct blob_writer *w, const uint8_t *bytes, uint32_t len,
				  const uint32_t *checksums);
MUST_CHECK int blob_seal(struct blob_writer *w);
/* Makes a sealed blob survive a power cut. */
MUST_CHECK int blob_sync(struct staging *s, struct blob_id id);
/* Deletes a blob that is not sealed. */
void blob_abandon(struct blob_writer *w);

/* Reads and verifies a range. With @growing, the blob need not be sealed. 0, -ENOENT, -ERR_CORRUPT or -errno. */
MUST_CHECK int blob_read(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer,
			 size_t len, bool growing);
/* The same for a sealed blob. @ret_checksums, which may be NULL, gets the CRC32C of the range's part of each block. */
MUST_CHECK int blob_read_summed(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer,
				size_t len, uint32_t *ret_checksums);
/* Whether the blob is here and has @size bytes, all of them intact if @verify. */
bool blob_is_present(const struct staging *s, struct blob_id id, uint32_t size, bool verify);
void blob_delete(struct staging *s, struct blob_id id);

#endif
