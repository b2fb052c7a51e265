/*
 * callers - what the callers of each of a node's sockets may ask for. Pure.
 */
#ifndef CACHE_NODE_WORKER_CALLERS_H
#define CACHE_NODE_WORKER_CALLERS_H

#include "api/larder/v1/node.pb-c.h"
#include "common/base/err.h"

enum callers {
	CALLERS_ROOT,
	CALLERS_USER,  /* who ran sudo larder up */
	CALLERS_GROUP, /* its --group */
};

/* For the method @name, other than those below. */
bool callers_may_call(enum callers callers, const char *name);

/* For the methods Run, RunAt and Pending, which depend on the request. */
bool callers_may_run(enum callers callers, const Larder__V1__JobSpec *q);
bool callers_may_ask_pending(enum callers callers, const Larder__V1__PendingRequest *q);

/* Returns -EACCES, with a message that says what to do instead. */
[[nodiscard]] int callers_deny(enum callers callers, struct err *err);

#endif
