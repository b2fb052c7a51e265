/*
 * monitor - what every program tells the kubelet and Prometheus over HTTP: /healthz, /readyz, and /metrics in the text format.
 * Names follow the field's rules: base units, _total for counters, histograms with le. All begin with larder_.
 *
 * Threads: the server has one of its own, on which the callbacks come.
 */
#ifndef COMMON_MONITOR_MONITOR_H
#define COMMON_MONITOR_MONITOR_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

/* The text of /metrics, while it is written. */
struct page {
	const char *program; /* the label of that name */
	char *text;
	size_t len, size;
	bool failed; /* out of memory: nobody gets it */
};

/* Appends any text; the two lines that stand before the samples of a figure; a whole figure with one sample. */
void page_put(struct page *p, const char *fmt, ...) PRINTF(2, 3);
void page_head(struct page *p, const char *name, const char *type, const char *help);
void page_single(struct page *p, const char *name, const char *type, const char *help, uint64_t value);

struct monitor;

struct monitor_config {
	const char *address; /* ADDR:PORT; ADDR is a numeric address */
	const char *program; /* constant */
	void (*fill)(void *ctx, struct page *p);
	/* NULL while the program is ready, else why not (constant). Itself NULL: it is, as long as it answers. */
	const char *(*unready)(void *ctx);
	void *ctx;
};

/* Serves. 0 and hands *ret to the caller; with words: -EINVAL, -EADDRINUSE, -ENOMEM. */
MUST_CHECK int monitor_new(const struct monitor_config *c, struct monitor **ret, struct err *err);

/* Waits for a callback that runs, frees @m (NULL is fine), returns NULL. */
struct monitor *monitor_free(struct monitor *m);
DEFINE_CLEANUP(struct monitor *, monitor_free)

#endif
