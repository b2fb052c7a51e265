/*
 * refresher - the credentials that requests are sent with, where those must be looked up or obtained from a token service.
 *
 * A lookup runs on the source's blocking pool, one at a time: before the first request, before the credentials expire, after the
 * source got another Secret, and after the store rejected them. Requests are parked while there are no valid credentials.
 * The shards of a source share its result. Everything else runs on the loop's thread.
 */
#ifndef COMMON_SOURCE_WEB_REFRESHER_H
#define COMMON_SOURCE_WEB_REFRESHER_H

#include <errno.h>

#include "common/source/web/web_fetch.h"

/* Blocks to get credentials for the source's Secret @given. 0 with a reference in *ret, and *ret_expiry_ns (since 1970) set if
 * they expire; or an error of source.h with a message. */
typedef int credential_lookup(struct web_source *s, const struct credential *given, struct credential **ret,
			      int64_t *ret_expiry_ns, struct err *err);

/* Sets s->refresher. 0 or -ENOMEM. */
MUST_CHECK int refresher_attach(struct web_source *s, credential_lookup *lookup);

/* Waits for a lookup that runs. No fetch may be parked. Accepts NULL; returns NULL. */
struct refresher *refresher_free(struct refresher *k);

/* Whether @f may be sent now; else it was parked. Starts a lookup if one is due. */
MUST_CHECK bool refresher_ready(struct refresher *k, struct web_fetch *f);

/* A reference to the newest credentials, once refresher_ready() has returned true. */
struct credential *refresher_credential(struct refresher *k);

/* The store rejected the credentials of @f, as f->err says. If they have @expired, all requests wait for new ones; else only
 * this one does. True: repeat the fetch at once. It then fails with f->err if the lookup finds nothing new. */
MUST_CHECK bool refresher_refused(struct refresher *k, struct web_fetch *f, bool expired);

/* The credentials of @f are of no use, however new they are: the next request waits for a lookup. */
void refresher_discard(struct refresher *k, const struct web_fetch *f);

/* Gets credentials once more on the calling thread, and drops them. The source must be idle. Returns as a lookup does. */
MUST_CHECK int refresher_test(struct refresher *k, int64_t *ret_expiry_ns, bool *ret_is_token,
			      struct err *err);

/* When to renew credentials: five minutes before they expire, or with a quarter of their life left. Pure. */
int64_t refresher_renew_at(int64_t since_ns, int64_t expiry_ns);

#endif
