/*
 * tree - many readers of the small files below a folder: each takes the next file, opens it, reads it to its end and closes it.
 */
#ifndef BENCH_FILES_TREE_H
#define BENCH_FILES_TREE_H

#include <stdint.h>

#include "bench/reader/latency.h"
#include "common/base/attr.h"

enum { TREE_JOBS_MAX = 256 };

struct tree_config {
	const char *folder; /* borrowed */
	uint32_t jobs;      /* threads, 1 to TREE_JOBS_MAX */
	uint64_t seed;      /* of a random order; 0: by path */
	bool checksum;      /* also sum what was read */
};

struct tree_result {
	uint64_t files, bytes;
	int64_t start_ns,
		end_ns; /* CLOCK_MONOTONIC: around opens, reads and closes; the files were looked up before */
	uint64_t sum;   /* of the CRC32C of all files, in any order; 0 without checksum */
	struct latency latency; /* of a file */
};

/* 0; -EINVAL; -ENODATA: there is no file; -ENOMEM; -EAGAIN: no thread; -errno of the first that failed. */
MUST_CHECK int tree_read(const struct tree_config *config, struct tree_result *ret);

#endif
