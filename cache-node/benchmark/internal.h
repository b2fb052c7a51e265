/*
 * internal - what the steps of a benchmark share.
 */
#ifndef CACHE_NODE_BENCHMARK_INTERNAL_H
#define CACHE_NODE_BENCHMARK_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/benchmark/benchmark.h"

#define METER_THREADS_MAX 256u

/* One of the files that the steps read. */
struct sample {
	struct manifest_entry entry; /* of its object; borrows key */
	char *key;                   /* owned */
	uint64_t config;
	struct cache_object_spec spec; /* of the whole file */
	uint64_t length;               /* of its start that is read */
	uint64_t cached;               /* of that, the bytes that can be read without the store */
	bool is_filled;                /* the benchmark cached them, here or on other nodes */
};

struct benchmark {
	const struct benchmark_config *config;
	uint64_t step_bytes;
	int64_t step_ns;
	bool cancelled; /* the caller is gone */
	struct sample *samples;
	size_t sample_count;
};

/* One step: threads that each call transfer() until it returns 0, fails, or the time is over. */
struct meter {
	struct benchmark *benchmark;
	Larder__V1__BenchStep step; /* set its kind, subject and parallel */
	/* Moves some bytes and adds them to `bytes`. @buffer has buffer_bytes, is page-aligned and belongs to the thread.
	 * 1: call again; 0: nothing is left; -errno with a message. */
	int (*transfer)(struct meter *m, uint8_t *buffer, struct err *err);
	size_t buffer_bytes;
	void *ctx;
	atomic_uint_fast64_t next; /* for transfer() to number its work */
	atomic_uint_fast64_t bytes, transfers;
	_Atomic int64_t first_byte_ns; /* the shortest; 0: none */
	atomic_bool was_answered;      /* a peer replied, if only that it has nothing */
	atomic_bool over;              /* transfers that run should end now */
};

/* A meter whose other fields are zero. @subject is borrowed. */
struct meter meter_of(struct benchmark *b, Larder__V1__BenchStep__Kind kind, char *subject);

/* Runs the step, and sends its progress and its result. Returns the first error of a transfer, or 0. */
int meter_run(struct meter *m);

/* Sends that the step measured nothing, and why. */
void meter_skip(struct meter *m, const char *reason);

/* The end of an asynchronous operation, for the thread that waits for it. */
struct completion {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool done;
	int status;
	struct err *err;
};

/* Prepares @c. The message of a failure goes to @err. */
void completion_init(struct completion *c, struct err *err);

/* Ends the wait. From any thread. */
void completion_finish(struct completion *c, int status, const struct err *err);

/* Waits until @c is finished, and returns true; or returns false once m->over is set. With a NULL @m it waits on. */
bool completion_wait(struct completion *c, const struct meter *m);

/* Frees @c, which is finished, and returns its status. */
int completion_done(struct completion *c);

/* Writes and reads a temporary file on each disk. */
void measure_disks(struct benchmark *b);

/* Reads the samples from their stores with many requests at once, past the cache. */
void measure_store(struct benchmark *b, char *subject);

/* Reads from some other nodes what they have cached of the samples. */
void measure_peers(struct benchmark *b);

/* Reads the samples from the store and then from the cache. They are cached if @has_room and none was before. */
void measure_reads(struct benchmark *b, bool has_room);

#endif
