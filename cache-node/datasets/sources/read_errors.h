/*
 * read_errors - the objects of a dataset whose reads failed most recently. Pure; the caller locks.
 */
#ifndef CACHE_NODE_DATASETS_SOURCES_READ_ERRORS_H
#define CACHE_NODE_DATASETS_SOURCES_READ_ERRORS_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/clock.h"

#define READ_ERRORS_MAX     8
#define READ_ERRORS_KEEP_NS (900 * NS_PER_S) /* after an object's last failure */

struct read_error {
	uint32_t source;
	char key[256]; /* its end, if it is longer */
	int code;
	char message[512];
	int64_t first_ns, last_ns; /* since 1970 */
	uint64_t version;          /* -ESTALE: the dataset's newest version at the last failure */
	bool recovered;            /* a later read succeeded */
	bool superseded;           /* access was denied to credentials that have been replaced since */
};

struct read_errors {
	uint64_t total;
	size_t count;
	struct read_error recent[READ_ERRORS_MAX]; /* newest first */
};

/* Records a failure and returns its entry. While an object keeps failing with one code, its first message stays: request ids
 * differ each time, and every change of a status is sent to the masters. */
struct read_error *read_errors_add(struct read_errors *log, uint32_t source, const char *key, int code,
				   const char *message, int64_t now_ns);

/* Records a successful read. It also ends an outage, which is several objects of @source that timed out or could not be
 * reached: this node may never read those again. A single such object may be at fault itself, and stays. */
void read_errors_recover(struct read_errors *log, uint32_t source, const char *key);

/* Records that @source has new credentials. */
void read_errors_supersede(struct read_errors *log, uint32_t source);

/* Drops entries older than READ_ERRORS_KEEP_NS. */
void read_errors_expire(struct read_errors *log, int64_t now_ns);

#endif
