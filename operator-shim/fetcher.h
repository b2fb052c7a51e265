/*
 * fetcher - the Secrets that datasets name and no file has, read from Kubernetes' API server and handed to the pusher, which
 * answers the masters' needs with them (docs/design/security.md).
 *
 * So are the keys of the service accounts that they name (identity.h).
 *
 * Each is read again every FETCH_EVERY_NS. While the API server does not answer, what it said last stays.
 *
 * Threads: one.
 */
#ifndef OPERATOR_SHIM_FETCHER_H
#define OPERATOR_SHIM_FETCHER_H

#include "common/base/clock.h"
#include "common/kube/kube.h"
#include "operator-shim/credential_pusher.h"
#include "operator-shim/reconcile.h"

#define FETCH_EVERY_NS (15 * NS_PER_S)

struct fetcher;

/* All three are borrowed for its life. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int fetcher_new(struct kube *kube, struct reconcile *reconcile, struct credential_pusher *pusher,
			   struct fetcher **ret);

/* NULL is fine; returns NULL. */
struct fetcher *fetcher_free(struct fetcher *f);

/* Reads those that are new or due, for some seconds at most; forgets those that are not wanted any more. */
void fetcher_run(struct fetcher *f);

/* Reads that Secret now, if a dataset names it. False if the API server gave no answer. NULL has nothing to read. */
bool fetcher_refresh(struct fetcher *f, const char *namespace_, const char *name);

/* Whether the pusher has that one from here. NULL has none. */
bool fetcher_has(const struct fetcher *f, const char *namespace_, const char *name);

/* Whether a dataset names it, and the API server has not said that it is not to be had. */
bool fetcher_may_get(const struct fetcher *f, const char *namespace_, const char *name);

/* Why it was not to be had the last time, borrowed until the next run; NULL: it was, or was not asked for yet. */
const struct err *fetcher_trouble(const struct fetcher *f, const char *namespace_, const char *name);

/* Is asked about a credential that is missing or may not be read. 0 with a substitute in *ret, which the fetcher frees; -ENOENT if
 * the credential is to be forgotten; or another error with a message, and then the last one stays in use. */
typedef int fetcher_rescue_fn(void *ctx, const char *namespace_, const char *name, struct secret **ret,
			      struct err *err);

/* Sets that callback. Without one, such credentials are forgotten. */
void fetcher_set_rescue(struct fetcher *f, fetcher_rescue_fn *rescue, void *ctx);

#endif
