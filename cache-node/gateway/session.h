/*
 * session - temporary credentials that any node can check without shared state. Pure.
 *
 * The session token states the user, the expiry, and the readable datasets or the uid of a pod's namespace. The secret key is an
 * HMAC of the token, so a request with a valid signature proves the token.
 */
#ifndef CACHE_NODE_GATEWAY_SESSION_H
#define CACHE_NODE_GATEWAY_SESSION_H

#include "common/access_keys.h"
#include "common/base/hash.h"

#define SESSION_TOKEN_MAX 8192

struct session {
	char *claims; /* owned; backs `user` and `key.datasets` */
	const char *user;
	char *rights; /* owned, or NULL; of a service account, it backs `key.datasets` instead */
	int64_t expiry_s;
	char id[21], secret[41];
	struct access_key key; /* points into this struct */
};

/* A token that the caller frees; NULL if out of memory. @user has no blank, and @datasets is as in struct access_key. */
MUST_CHECK char *session_token(const char *user, int64_t expiry_s, const char *datasets);

/* Derives the keys of @token into the zeroed *ret, whose `claims` the caller frees in any case. 0, -EINVAL or -ENOMEM. */
MUST_CHECK int session_open(const char *token, const struct hash256 *signing_key, struct session *ret);

#endif
