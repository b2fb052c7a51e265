/*
 * download_urls - where the content with a hash was last found, for all shards of a source.
 *
 * The Hub limits resolve requests, and a large file has many ranges. So the first read of a file resolves it, and the others wait
 * for its answer. A zeroed struct is empty. Each call comes from the thread of its read.
 */
#ifndef COMMON_SOURCE_WEB_DOWNLOAD_URLS_H
#define COMMON_SOURCE_WEB_DOWNLOAD_URLS_H

#include "common/source/web/web.h"

struct download_urls {
	struct download_url {
		struct validator hash;
		char *url;                  /* owned; NULL: not known */
		struct web_op *resolver;    /* the read that is finding it out, or NULL */
		struct url_waiter *waiters; /* for that read */
	} items[512];
	unsigned replaced;
};

/* The URL for the read @op, owned by the caller; NULL if none is known. */
MUST_CHECK char *download_urls_get(struct download_urls *all, const struct web_op *op);

/* Copies @url, and wakes the reads that wait for it. NULL forgets it. */
void download_urls_set(struct download_urls *all, const struct web_op *op, const char *url);

/* As join() of struct web_kind: true if @op waits for another read. It then uses op->data. */
bool download_urls_join(struct download_urls *all, struct web_op *op);

/* As resume() and stop() of struct web_kind. */
void download_urls_resume(struct web_op *op);
void download_urls_stop(struct download_urls *all, struct web_op *op);

/* No read runs any more. */
void download_urls_done(struct download_urls *all);

#endif
