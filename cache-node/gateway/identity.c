/*
 * Who is asking: the gateway's access keys. The credentials of a dataset's sources never authorize a client.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/signature.h"
#include "common/base/base64.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"

struct key_set {
	atomic_uint refs;
	struct hash256 hash; /* of the file */
	char *text;
	size_t text_len;
	struct access_key *keys; /* sorted by id */
	size_t count;
	struct err mistake; /* in the file, which has cost it some keys */
};

static struct key_set *key_set_unref(struct key_set *s)
{
	if (!s || atomic_fetch_sub(&s->refs, 1) > 1)
		return NULL;
	if (s->text)
		explicit_bzero(s->text, s->text_len);
	(void)mem_free(s->text);
	(void)mem_free(s->keys);
	return mem_free(s);
}
DEFINE_CLEANUP(struct key_set *, key_set_unref)

/* Fills @s from its text. After a mistake it has what remains of the gateway's keys, or at startup the intact sections. */
static void parse_keys(struct key_set *s, const struct gateway *g)
{
	CLEANUP(text_wipe) char *original = mem_strdup(s->text);
	int r = access_keys_parse(s->text, &s->keys, &s->count, &s->mistake);

	if (!r)
		return;
	s->count = 0;
	if (r != -EINVAL || !original)
		return;
	memcpy(s->text, original, strlen(original) + 1);
	if (g->keys)
		(void)!access_keys_parse_unchanged(s->text, g->keys->keys, g->keys->count, &s->keys,
						   &s->count);
	else if (!g->has_had_keys)
		(void)!access_keys_parse_intact(s->text, &s->keys, &s->count);
}

static int report_mistake(const struct gateway *g, const struct key_set *s, struct err *err)
{
	if (!s->mistake.code)
		return 0;
	return err_set(err, s->mistake.code,
		       "S3 key file %s: %s; until that is fixed, the gateway accepts %s%zu of its keys",
		       g->config.keys, s->mistake.text, s->count ? "only " : "", s->count);
}

int identity_reload(struct gateway *g, struct err *err)
{
	CLEANUP(key_set_unref) struct key_set *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	atomic_init(&s->refs, 1);
	int r = text_file_read(g->config.keys, ACCESS_KEYS_FILE_MAX, &s->text, &s->text_len);
	if (r) {
		(void)err_set(&s->mistake, r, "%s", err_text(r));
	} else {
		s->hash = hash256_of(s->text, s->text_len);
		if (g->keys && hash256_compare(&s->hash, &g->keys->hash) == 0)
			return report_mistake(g, g->keys, err);
		parse_keys(s, g);
	}
	r = report_mistake(g, s, err);
	LOCK_GUARD(&g->lock);
	(void)key_set_unref(g->keys);
	g->keys = r && !s->count ? NULL : TAKE(s);
	g->has_had_keys |= g->keys != NULL;
	return r;
}

/* Sets exchange.key if the request has a session token that belongs to the access key. */
static void find_temporary_key(struct exchange *x, const struct signature *signature)
{
	struct gateway *g = x->gateway;
	const char *token = request_header(&x->request, "x-amz-security-token");

	if (!token)
		token = request_query(&x->request, signature_is_v2(&x->request) ? "x-amz-security-token"
										: "X-Amz-Security-Token");

	(void)pthread_mutex_lock(&g->lock);
	const struct hash256 key = g->signing_key;
	bool enabled = g->has_signing_key;
	(void)pthread_mutex_unlock(&g->lock);
	if (token && enabled && !session_open(token, &key, &x->session) &&
	    strcmp(x->session.id, signature->access_key) == 0) {
		x->key = &x->session.key;
		return;
	}
	identity_end_session(x);
	if (token && accounts_open_session(x, token) == 0 &&
	    strcmp(x->session.id, signature->access_key) == 0)
		return;
	identity_end_session(x);
	x->key = NULL;
}

/* NULL: the gateway has no keys. */
static const struct key_set *hold_keys(struct exchange *x)
{
	if (x->key_set)
		return x->key_set;
	LOCK_GUARD(&x->gateway->lock);
	x->key_set = x->gateway->keys;
	if (x->key_set)
		(void)atomic_fetch_add(&x->key_set->refs, 1);
	return x->key_set;
}

const struct access_key *identity_key_of_namespace(struct exchange *x, const char *namespace_)
{
	const struct key_set *s = hold_keys(x);

	for (size_t i = 0; s && i < s->count; i++)
		if (s->keys[i].namespace_ && strcmp(s->keys[i].namespace_, namespace_) == 0)
			return &s->keys[i];
	return NULL;
}

/* Sets exchange.key if the key file has @id. */
static enum s3_code find_key(struct exchange *x, const char *id)
{
	const struct key_set *s = hold_keys(x);

	/* Only as much as an id of AWS has, in case the client has sent its secret in place of the id. */
	(void)snprintf(x->claimed_key, sizeof x->claimed_key, "%.20s", id);
	if (!s)
		return S3_FAIL(&x->err, S3_ServiceUnavailable,
			       "The gateway cannot read its keys; see the node's log.");
	x->key = bsearch(&(struct access_key){.id = id}, s->keys, s->count, sizeof *s->keys,
			 access_key_compare);
	return S3_OK;
}

enum s3_code identity_authenticate_plain(struct exchange *x)
{
	const char *header = request_header(&x->request, "authorization");
	const char *bearer = header ? text_after(header, "Bearer ") : NULL,
		   *basic = header ? text_after(header, "Basic ") : NULL;
	CLEANUP(text_wipe)
	char *id = bearer ? mem_strdup(bearer) : basic ? mem_calloc(strlen(basic) + 4, 1) : NULL;
	size_t len;

	char *colon = id && (bearer || base64_decode(basic, id, &len) == 0) ? strchr(id, ':') : NULL;
	if (!colon)
		return S3_FAIL(&x->err, S3_AccessDenied,
			       "Expected the header Authorization: Bearer ACCESS_KEY_ID:SECRET_ACCESS_KEY.");
	*colon = '\0';
	const struct hash256 given = hash256_of(colon + 1, strlen(colon + 1));
	enum s3_code code = find_key(x, id);
	*colon = ':';
	if (code)
		return code;
	const struct hash256 expected =
		x->key ? hash256_of(x->key->secret, strlen(x->key->secret)) : (struct hash256){0};
	if (gnutls_memcmp(&given, &expected, sizeof given) == 0)
		return S3_OK;
	x->key = NULL;
	return S3_FAIL(&x->err, S3_AccessDenied, "The access key id or its secret is wrong.");
}

enum s3_code identity_authenticate(struct exchange *x)
{
	struct signature signature;

	enum s3_code code = signature_parse(&x->request, clock_wall_ns() / NS_PER_S, &signature, &x->err);
	if (code || (code = find_key(x, signature.access_key)) != S3_OK)
		return code;
	if (!x->key)
		find_temporary_key(x, &signature);
	if (x->session.user && x->session.expiry_s <= clock_wall_ns() / NS_PER_S)
		return S3_FAIL(&x->err, S3_ExpiredToken, "The temporary keys have expired; log in again.");
	if (!x->key)
		return S3_FAIL(&x->err, S3_InvalidAccessKeyId,
			       "The access key id is unknown, or was revoked.");
	if (!request_is_read(&x->request) && !signature_chain_init(&x->chain, &signature, x->key->secret))
		return exchange_error(x, -ENOMEM);
	code = signature_verify(&x->request, &signature, x->key->secret, &x->err);
	return code || !signature.presigned ? code : request_add_query_headers(&x->request, &x->err);
}

void identity_end_session(struct exchange *x)
{
	(void)mem_free(x->session.claims);
	(void)mem_free(x->session.rights);
	x->session = (struct session){0};
}

void identity_release(struct exchange *x)
{
	x->key_set = key_set_unref(x->key_set);
	identity_end_session(x);
}
