/*
 * test_certs - an authority and certificates for tests, made by OpenSSL: real ones, with all that may be wrong with them.
 * Included by tests only.
 */
#ifndef COMMON_TLS_TEST_CERTS_H
#define COMMON_TLS_TEST_CERTS_H

#include <openssl/ec.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/fd.h"
#include "common/base/test_folder.h"
#include "common/tls/tls.h"

struct test_cert {
	EVP_PKEY *key;
	X509 *x;
};

struct test_cert_wish {
	const struct test_cert *by; /* NULL: by itself */
	bool is_authority;
	const char *names;    /* the subject's alternative names as x509v3_config(5) has them, or NULL */
	int64_t from_s, to_s; /* from now */
};

static inline void test_cert_add(X509 *x, X509 *by, int nid, const char *value)
{
	X509V3_CTX ctx;
	X509V3_set_ctx(&ctx, by, x, NULL, NULL, 0);
	X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
	CHECK(e && X509_add_ext(x, e, -1) == 1);
	X509_EXTENSION_free(e);
}

static inline struct test_cert test_cert_new(const struct test_cert_wish *w)
{
	static long serial;
	struct test_cert c = {EVP_EC_gen("P-256"), X509_new()};
	const struct test_cert *by = w->by ? w->by : &c;
	X509_NAME *name = X509_get_subject_name(c.x);
	CHECK(c.key && X509_set_version(c.x, 2) == 1 && X509_set_pubkey(c.x, c.key) == 1);
	CHECK(ASN1_INTEGER_set(X509_get_serialNumber(c.x), ++serial) == 1);
	CHECK(X509_gmtime_adj(X509_getm_notBefore(c.x), w->from_s) &&
	      X509_gmtime_adj(X509_getm_notAfter(c.x), w->to_s));
	/* All authorities have one name, as one that was renewed has. */
	CHECK(X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC,
					 (const uint8_t *)(w->is_authority ? "authority" : "x"), -1, -1,
					 0) == 1);
	CHECK(X509_set_issuer_name(c.x, X509_get_subject_name(by->x)) == 1);
	test_cert_add(c.x, by->x, NID_subject_key_identifier, "hash");
	if (w->by)
		test_cert_add(c.x, by->x, NID_authority_key_identifier, "keyid");
	test_cert_add(c.x, by->x, NID_basic_constraints,
		      w->is_authority ? "critical,CA:TRUE" : "critical,CA:FALSE");
	if (w->names)
		test_cert_add(c.x, by->x, NID_subject_alt_name, w->names);
	CHECK(X509_sign(c.x, by->key, EVP_sha256()) > 0);
	return c;
}

static inline struct test_cert test_authority_new(void)
{
	return test_cert_new(&(struct test_cert_wish){.is_authority = true, .from_s = -3600, .to_s = 86400});
}

/* A certificate for @uri, good for an hour. */
static inline struct test_cert test_cert_for(const struct test_cert *by, const char *uri)
{
	char names[512];
	(void)snprintf(names, sizeof names, "URI:%s", uri);
	return test_cert_new(&(struct test_cert_wish){.by = by, .names = names, .from_s = -60, .to_s = 3600});
}

static inline void test_cert_free(struct test_cert *c)
{
	EVP_PKEY_free(c->key);
	X509_free(c->x);
	*c = (struct test_cert){NULL, NULL};
}

/* Puts a file of PEM into the folder @dir in place of what was there: @key, or else the certificates that are not NULL. */
static inline void test_pem_write(const char *dir, const char *name, EVP_PKEY *key, X509 *a, X509 *b)
{
	BIO *bio = BIO_new(BIO_s_mem());
	char *text;
	int fd = folder_open(dir);
	CHECK(!key || PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL) == 1);
	CHECK(!a || PEM_write_bio_X509(bio, a) == 1);
	CHECK(!b || PEM_write_bio_X509(bio, b) == 1);
	long len = BIO_get_mem_data(bio, &text);
	CHECK(fd_write_file(fd, name, text, (size_t)len, 0600) == 0);
	BIO_free(bio);
	(void)fd_close(fd);
}

/* An identity as tls_new() reads it: @own, which trusts @authority. */
static inline void test_identity_write(const char *dir, const struct test_cert *own,
				       const struct test_cert *authority)
{
	test_pem_write(dir, "tls.crt", NULL, own->x, NULL);
	test_pem_write(dir, "tls.key", own->key, NULL, NULL);
	test_pem_write(dir, "ca.crt", NULL, authority->x, NULL);
}

/* Who shows @own and trusts @authority. */
static inline struct tls *test_tls_of(const struct test_cert *authority, const struct test_cert *own)
{
	char *dir = folder_new();
	int fd = folder_open(dir);
	struct tls *t = NULL;
	test_identity_write(dir, own, authority);
	CHECK(tls_new(fd, &t, NULL) == 0);
	(void)fd_close(fd);
	folder_free(dir);
	return t;
}

/* Who @uri names, with a certificate of @authority. */
static inline struct tls *test_tls(const struct test_cert *authority, const char *uri)
{
	struct test_cert own = test_cert_for(authority, uri);
	struct tls *t = test_tls_of(authority, &own);
	test_cert_free(&own);
	return t;
}

#endif
