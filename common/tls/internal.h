/* What identity.c and conn.c share. */
#ifndef COMMON_TLS_INTERNAL_H
#define COMMON_TLS_INTERNAL_H

#include <openssl/ssl.h>

#include "common/tls/tls.h"

/* A new session of the identity as it is now, and the domain its peers must be of; NULL when out of memory. */
SSL *tls_session(struct tls *t, char domain[TLS_LABEL_MAX + 1]);

/* The identity as it is now, and how often it has changed; the caller's until SSL_CTX_free(). */
SSL_CTX *tls_context(struct tls *t, uint64_t *ret_turn);

/* Reads who @x is for. 0; -EINVAL with words: it has no name, or several. */
MUST_CHECK int tls_certificate_name(const X509 *x, struct tls_name *ret, struct err *err);

/* From and until when @x holds, in seconds since 1970. */
int64_t tls_certificate_begin_s(const X509 *x);
int64_t tls_certificate_expiry_s(const X509 *x);

/* What is wrong with @x where its check ended in @code (X509_V_ERR_...): "has expired on 2026-12-20 10:00 UTC". */
void tls_certificate_fault(const X509 *x, int code, char *out, size_t size);

/* For PEM_read_bio_...(): a program without a terminal has nobody to ask for a passphrase. */
int tls_no_passphrase(char *buf, int size, int writing, void *arg);

/* What was written into @bio, as a string; frees @bio, whose memory OpenSSL cleans. NULL: out of memory, or @good is false. */
char *tls_take_text(BIO *bio, bool good);

/* A private key out of PEM without a passphrase, and back; NULL: it is none, or out of memory. The caller cleans the text. */
EVP_PKEY *tls_key_read(const char *text, size_t len);
char *tls_key_text(const EVP_PKEY *key);

/* The key that a request (request.h) proves: 0 and *ret is the caller's, until EVP_PKEY_free(); -EINVAL with words. */
MUST_CHECK int tls_request_read(const uint8_t *request, size_t len, EVP_PKEY **ret, struct err *err);

/* For SSL_CTX_set_verify(): judges the other side of a struct tls_conn. */
int tls_judge(int good, X509_STORE_CTX *store);

#endif
