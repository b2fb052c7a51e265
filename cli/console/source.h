/*
 * source - where the console and top get their documents: a node's socket, or kubectl.
 */
#ifndef CLI_CONSOLE_SOURCE_H
#define CLI_CONSOLE_SOURCE_H

#include "cli/names.h"
#include "common/kube/json.h"

/* The calls return 0, and the caller frees *ret; or -errno with a message. One overview runs at a time, and the other calls
 * run beside it and each other. */
struct console_source {
	int (*overview)(void *ctx, cJSON **ret, struct err *err);
	/* @after: the last name of the previous page, or "". @seconds: as in BrowseRequest. */
	int (*browse)(void *ctx, const struct dataset_ref *where, const char *after, uint32_t seconds,
		      cJSON **ret, struct err *err);
	void *ctx;
	/* What larder snapshot list prints as JSON, within @seconds. */
	int (*snapshots)(void *ctx, const struct dataset_ref *of, uint32_t seconds, cJSON **ret,
			 struct err *err);
};

#endif
