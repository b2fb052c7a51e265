/*
 * snapshot_file - the state of a group after one entry, as a file: written from a view, checked and loaded. The format is
 * docs/formats/snapshot.md.
 *
 * These calls take as long as the disk takes. Threads: any.
 */
#ifndef METADATA_NODE_SNAPSHOT_FILE_H
#define METADATA_NODE_SNAPSHOT_FILE_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "metadata/node/machine.h"
#include "metadata/raft/raft.h"

#define SNAPSHOT_HEADER_BYTES 288u
#define SNAPSHOT_BYTES_MIN    (SNAPSHOT_HEADER_BYTES + HASH256_BYTES)

typedef void snapshot_seen(void *arg, const char *name);

/* A folder. Each answers 0 or -errno. */
struct snapshot_ops {
	/* Tells of each file; @seen may remove it. */
	int (*list)(void *folder, snapshot_seen *seen, void *arg);
	/* To be read; or, @anew, empty and to be written. Answers the file's number, good until close(). */
	int (*open)(void *folder, const char *name, bool anew);
	int (*size)(void *folder, int file, uint64_t *ret);
	int (*read)(void *folder, int file, void *ret, size_t len, uint64_t offset);
	int (*append)(void *folder, int file, const void *bytes, size_t len);
	int (*sync)(void *folder, int file); /* its bytes */
	void (*close)(void *folder, int file);
	int (*rename)(void *folder, const char *from, const char *to);
	int (*remove)(void *folder, const char *name);
	int (*sync_names)(void *folder);
};

/* A real one: `folder` points to its descriptor, and a file's number is a descriptor too. */
extern const struct snapshot_ops snapshot_dir_ops;

struct snapshot_folder {
	const struct snapshot_ops *ops;
	void *folder;
	const struct machine *machine; /* whose states lie there */
	const int
		*stores_fd; /* the directory in which loading may make a store; NULL: it loads into memory */
};

/* The header, and back: 0; -ERR_CORRUPT, -ERR_UNSUPPORTED (another version). Pure. */
void snapshot_header_encode(const struct raft_snapshot *s, uint8_t out[SNAPSHOT_HEADER_BYTES]);
MUST_CHECK int snapshot_header_decode(const uint8_t in[SNAPSHOT_HEADER_BYTES], struct raft_snapshot *ret);

/* Writes all of it to @file, an empty one, and makes it durable. Takes @view. 0 or -errno with words. */
MUST_CHECK int snapshot_write(const struct snapshot_folder *f, int file, const struct raft_snapshot *s,
			      void *view, struct err *err);

/* Reads @file, checks every byte, and hands the state to the caller. 0; -ERR_CORRUPT, -ERR_UNSUPPORTED, -ENOMEM,
 * -errno, with words. */
MUST_CHECK int snapshot_read(const struct snapshot_folder *f, int file, struct raft_snapshot *ret,
			     void **ret_state, struct err *err);

/* Its length, and the digest that ends it, unchecked. 0; -ERR_CORRUPT: it is too short; -errno. */
MUST_CHECK int snapshot_measure(const struct snapshot_folder *f, int file, uint64_t *ret_bytes,
				struct hash256 *ret_digest);

#endif
