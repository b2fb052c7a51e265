/*
 * writes - the S3 calls that change objects: conditional put, copy and delete, and multipart uploads.
 *
 * Metadata is an extended attribute of the file. Uploads in progress are directories below ROOT/.uploads. A directory goes with its
 * last entry unless it was put as a marker.
 */
#ifndef BENCH_ORIGIN_WRITES_H
#define BENCH_ORIGIN_WRITES_H

#include "bench/origin/request.h"
#include "bench/origin/store.h"

#define WRITES_METADATA_SIZE 4096

struct write_reply {
	int status;
	const char *error; /* S3's code, or NULL */
	char headers[128];
	char *body;            /* owned by the caller; may be NULL */
	uint64_t copied_bytes; /* from another object */
};

/* Whether @q is for writes_serve(). */
bool writes_wanted(const struct request *q);

/* The body of @q is in the file @temp_name, from store_temp(). */
struct write_reply writes_serve(struct store *store, const struct request *q, int temp_fd,
				const char *temp_name, bool ignore_conditions);

/* The header lines stored with the file @fd; "" if there are none. */
void writes_metadata(int fd, char ret[WRITES_METADATA_SIZE]);

#endif
