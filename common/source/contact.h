/*
 * contact - for people who look for what is wrong with a source: how far its server can be reached, and what it last refused.
 */
#ifndef COMMON_SOURCE_CONTACT_H
#define COMMON_SOURCE_CONTACT_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/cancel.h"
#include "common/base/err.h"
#include "common/http/http.h"
#include "common/source/source.h"

struct source_contact {
	enum http_stage stage; /* of a failure: what failed */
	char peer[64];         /* "ADDRESS port N" of the server or its proxy, once it was reached; else "" */
	bool secure;           /* by https */
	bool has_skew;         /* the answer had a date */
	int64_t skew_ns;       /* how far its clock is ahead of ours; good to a second */
};

/* Asks the server of @s for the head of its first page, without a credential, by the same connections, certificates and proxy
 * as all else; whatever the status, an answer is an answer. Once, and waits for it, at most twice the connect timeout. Not on a
 * thread of the loop. 0; -ERR_UNREACHABLE with words, @ret says how far it came; -ERR_UNSUPPORTED (a file source), -ENOMEM;
 * -ECANCELED after @cancel, which may be NULL. */
MUST_CHECK int source_contact(struct source *s, struct cancel_token *cancel, struct source_contact *ret,
			      struct err *err);

/* How far the server's clock is ahead of ours at least, by the date of its last listing; 0 if that had none. Any thread. */
int64_t source_skew_ns(struct source *s);

/* What the server last said no with. */
struct source_refusal {
	int status;         /* of HTTP */
	const char *remedy; /* static; NULL if the kind gives none */
	char code[64];      /* the store's own, like NoSuchBucket; "" where there was none */
};

/* The last refusal since the last call; all zero: there was none. Any thread. */
void source_refusal_take(struct source *s, struct source_refusal *ret);

#endif
