/*
 * shelf - chunks as the files of one folder (docs/formats/chunks.md), and all that is done to them, as jobs.
 *
 * A chunk comes under a temporary name and gets its own, the hash, only when it is whole, checked and synced. So a file with such a
 * name was right once; whether it still is shows when it is read whole.
 *
 * Threads: jobs of one folder run one after the other, in the order in which they were made, on any thread.
 */
#ifndef METADATA_CHUNK_SHELF_H
#define METADATA_CHUNK_SHELF_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/hash.h"

#define SHELF_BATCH 32u /* files of one job */

typedef int shelf_seen(void *arg, const char *name, uint64_t bytes);

/* A folder. Each answers 0 or -errno. */
struct shelf_ops {
	/* Tells of each file, until @seen answers other than 0. It may remove that file. */
	int (*list)(void *folder, shelf_seen *seen, void *arg);
	/* At offset 0 the file is made. What @is_urgent may take some of the room that is kept free. */
	int (*write)(void *folder, const char *name, uint64_t offset, const void *bytes, size_t len,
		     bool is_urgent);
	/* -ENODATA: the file is shorter. */
	int (*read)(void *folder, const char *name, uint64_t offset, void *ret, size_t len);
	int (*sync)(void *folder, const char *name); /* its bytes */
	int (*rename)(void *folder, const char *from, const char *to);
	int (*remove)(void *folder, const char *name);
	int (*sync_names)(void *folder);
};

struct shelf {
	const struct shelf_ops *ops;
	void *folder;
};

/* Removes what an earlier process left half done, makes the names of the rest durable, and tells of each chunk. 0, -errno, or what
 * @found answered. */
typedef int shelf_found(void *arg, const struct hash256 *hash, uint64_t bytes);
MUST_CHECK int shelf_open(const struct shelf *s, shelf_found *found, void *arg);

struct shelf_file {
	struct hash256 hash;
	uint64_t life; /* tells this copy from earlier and later ones, and names its temporary file */
};

enum shelf_work {
	SHELF_WRITE, /* .bytes into the temporary file and into .sum; -ERR_CORRUPT after the last ones: the hash is another */
	SHELF_DISCARD, /* removes the temporary file */
	SHELF_SEAL,    /* makes all of .files durable under their names; or fails, and removes them all */
	SHELF_READ,    /* .len bytes into .bytes */
	SHELF_SCRUB,   /* .len bytes into .sum; -ERR_CORRUPT as above */
	SHELF_NAMES,   /* what a root names into .names; -ERR_CORRUPT as above; -EINVAL: it is no root */
	SHELF_REMOVE,  /* all of .files */
};

struct shelf_job {
	enum shelf_work work;
	int status; /* when it has run */
	struct shelf_file files[SHELF_BATCH];
	uint32_t count;
	uint64_t offset, length; /* of .bytes in the chunk, and of the whole */
	uint32_t len;
	bool is_urgent;          /* of a write */
	uint8_t *bytes;          /* the job's owner frees it, and .names */
	struct hash256_sum *sum; /* borrowed */
	struct hash256 *names;
	size_t name_count;
};

/* Does it, and sets .status. */
void shelf_run(const struct shelf *s, struct shelf_job *j);

/* Whether a job that read failed because the chunk is no more what it was, and not for want of means. */
bool shelf_is_damage(int status);

#endif
