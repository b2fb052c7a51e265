/*
 * io - a thread that runs jobs in the order they came and writes files for them.
 *
 * Three engines behind one interface. With io_uring or Linux AIO the thread goes on with other jobs while the kernel writes;
 * else it writes by itself. Either way a write ends in the thread that began it, so nothing is handed over. Which engine a process
 * gets: common/base/uring_offer.h; why only writes past the page cache use the ring: docs/design/storage.md.
 *
 * Threads: io_add() and io_take_back() from any, io_write() and io_drain() from the io's own.
 */
#ifndef CACHE_NODE_STORAGE_IO_IO_H
#define CACHE_NODE_STORAGE_IO_IO_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/workqueue.h"
#include "common/base/attr.h"

enum io_engine { IO_THREAD, IO_AIO, IO_URING };

#define IO_DEPTH 8 /* writes on their way at once, of one io with io_uring or AIO */

/* A write. Its owner keeps it, and the bytes, until done(). */
struct io_write {
	int fd;
	bool direct; /* @fd was opened with O_DIRECT: the write takes as long as the disk does */
	const uint8_t *bytes;
	size_t len;
	uint64_t offset;

	void (*done)(struct io_write *w, int result); /* 0: all is written; -errno. @w may be gone after it */
	size_t written;                               /* the io's */
};

struct io;

/* Starts a thread of the given name (at most 15 bytes). 0 and *ret is the caller's; -errno. */
MUST_CHECK int io_new(enum io_engine engine, const char *name, struct io **ret);

/* Runs what is queued, waits for all writes, joins the thread. NULL is fine; returns NULL. */
struct io *io_free(struct io *io);

/* Queues @job behind the others. It runs once; its owner keeps it until then. */
void io_add(struct io *io, struct work_item *job);

/* Takes @job, whose link was initialized, out of the queue: a disk may keep the thread, or all its writes, for long. False: it is
 * not there, or not any more. */
MUST_CHECK bool io_take_back(struct io *io, struct work_item *job);

/* Writes; done() is called once, in the io's thread, maybe before this returns. Only in a job, or in a done(). */
void io_write(struct io *io, struct io_write *w);

/* Waits until no write is on its way: the done() of each was called. Only in a job. */
void io_drain(struct io *io);

#endif
