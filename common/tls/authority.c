#include "common/tls/authority.h"

#include <errno.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/tls/internal.h"

#define ROOT_LIFE_S  (3650 * 86400LL)
#define EARLY_S      300 /* that a certificate holds before it was made: clocks differ */
#define EARLY_PART   16  /* of its life, at most */
#define HOST_MAX     253
#define SERIAL_BYTES 16
#define ENCODED_MAX  (1 << 16)

struct authority {
	EVP_PKEY *key;
	X509 *root;
	X509 *bridge,
		*old; /* the root as the one before it has signed it, and that one; NULL: there is none */
	char domain[TLS_LABEL_MAX + 1];
};

static int no_memory(struct err *err)
{
	ERR_clear_error();
	return err_set(err, -ENOMEM, "out of memory");
}

/* ---- making certificates ---- */

static bool extend(X509 *x, X509 *by, int nid, const char *value)
{
	X509V3_CTX ctx;

	X509V3_set_ctx(&ctx, by, x, NULL, NULL, 0);
	X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
	bool good = e && X509_add_ext(x, e, -1) == 1;
	X509_EXTENSION_free(e);
	return good;
}

/* A serial number that nobody can guess (CA/Browser Forum 7.1), and that is not negative. */
static bool number(X509 *x)
{
	uint8_t bytes[SERIAL_BYTES];

	if (RAND_bytes(bytes, sizeof bytes) != 1)
		return false;
	bytes[0] = (uint8_t)((bytes[0] & 0x7f) | 0x40);
	BIGNUM *n = BN_bin2bn(bytes, sizeof bytes, NULL);
	bool good = n && BN_to_ASN1_INTEGER(n, X509_get_serialNumber(x));
	BN_free(n);
	return good;
}

static bool set_times(X509 *x, int64_t from_s, int64_t to_s)
{
	return ASN1_TIME_set(X509_getm_notBefore(x), (time_t)from_s) &&
	       ASN1_TIME_set(X509_getm_notAfter(x), (time_t)to_s);
}

static bool set_subject(X509 *x, const char *name)
{
	return X509_NAME_add_entry_by_txt(X509_get_subject_name(x), "CN", MBSTRING_ASC, (const uint8_t *)name,
					  -1, -1, 0) == 1;
}

/* What all certificates have, with the key @key; NULL: out of memory. */
static X509 *begin(EVP_PKEY *key, int64_t from_s, int64_t to_s)
{
	X509 *x = X509_new();

	if (x && X509_set_version(x, X509_VERSION_3) == 1 && number(x) && set_times(x, from_s, to_s) &&
	    X509_set_pubkey(x, key) == 1)
		return x;
	X509_free(x);
	return NULL;
}

/* Adds what makes @x a root of @domain, and signs it by @by, which may be itself. */
static bool finish_root(X509 *x, X509 *by, EVP_PKEY *by_key, const char *domain)
{
	char names[TLS_URI_MAX + 8];

	(void)snprintf(names, sizeof names, "URI:spiffe://%s", domain);
	return X509_set_issuer_name(x, X509_get_subject_name(by)) == 1 &&
	       extend(x, by, NID_subject_key_identifier, "hash") &&
	       (x == by || extend(x, by, NID_authority_key_identifier, "keyid")) &&
	       extend(x, by, NID_basic_constraints, "critical,CA:TRUE") &&
	       extend(x, by, NID_key_usage, "critical,keyCertSign,cRLSign") &&
	       extend(x, by, NID_subject_alt_name, names) && X509_sign(x, by_key, EVP_sha256()) > 0;
}

/* A root's name must be its own: who builds a chain finds the authority by it. */
static X509 *make_root(EVP_PKEY *key, const char *domain, int64_t now_s)
{
	X509 *x = begin(key, now_s - EARLY_S, now_s + ROOT_LIFE_S);
	char chance[2 * 8 + 1], name[64];
	uint8_t bytes[8];

	if (x && RAND_bytes(bytes, sizeof bytes) == 1) {
		hex_encode(bytes, sizeof bytes, chance);
		(void)snprintf(name, sizeof name, "Larder authority %s", chance);
		if (set_subject(x, name) && finish_root(x, x, key, domain))
			return x;
	}
	X509_free(x);
	return NULL;
}

/* ---- life ---- */

static int check_domain(const char *domain, struct err *err)
{
	char uri[TLS_URI_MAX];
	struct tls_name name;

	(void)snprintf(uri, sizeof uri, "spiffe://%s/master/1", domain);
	return strlen(domain) <= TLS_LABEL_MAX && tls_name_parse(uri, strlen(uri), &name) == 0
		       ? 0
		       : err_set(err, -EINVAL,
				 "\"%.100s\" is not a valid domain: use lower-case letters, digits, '.', '-' and '_'",
				 domain);
}

int authority_new(const char *domain, int64_t now_s, struct authority **ret, struct err *err)
{
	int r = check_domain(domain, err);

	if (r)
		return r;
	CLEANUP(authority_free) struct authority *a = mem_calloc(1, sizeof *a);
	if (!a)
		return no_memory(err);
	memcpy(a->domain, domain, strlen(domain));
	a->key = EVP_EC_gen("P-256");
	a->root = a->key ? make_root(a->key, domain, now_s) : NULL;
	if (!a->root)
		return no_memory(err);
	*ret = TAKE(a);
	return 0;
}

struct authority *authority_free(struct authority *a)
{
	if (!a)
		return NULL;
	EVP_PKEY_free(a->key); /* cleans it */
	X509_free(a->root);
	X509_free(a->bridge);
	X509_free(a->old);
	return mem_free(a);
}

int authority_rotate(struct authority *a, int64_t now_s, int64_t until_s, struct err *err)
{
	if (a->old && tls_certificate_expiry_s(a->bridge) > now_s)
		return err_set(
			err, -EBUSY,
			"the CA was already rotated, and the old one is still trusted; \"ca show\" says until when");
	EVP_PKEY *key = EVP_EC_gen("P-256");
	X509 *root = key ? make_root(key, a->domain, now_s) : NULL;
	X509 *bridge = root ? begin(key, now_s - EARLY_S, until_s) : NULL;
	if (!bridge || X509_set_subject_name(bridge, X509_get_subject_name(root)) != 1 ||
	    !finish_root(bridge, a->root, a->key, a->domain)) {
		X509_free(bridge);
		X509_free(root);
		EVP_PKEY_free(key);
		return no_memory(err);
	}
	EVP_PKEY_free(a->key);
	X509_free(a->old);
	X509_free(a->bridge);
	a->old = a->root;
	a->key = key;
	a->root = root;
	a->bridge = bridge;
	return 0;
}

struct authority_status authority_status(const struct authority *a)
{
	struct authority_status is = {.domain = a->domain,
				      .begin_s = tls_certificate_begin_s(a->root),
				      .end_s = tls_certificate_expiry_s(a->root),
				      .old_end_s = a->bridge ? tls_certificate_expiry_s(a->bridge) : 0};

	(void)X509_digest(a->root, EVP_sha256(), is.fingerprint.bytes, NULL); /* it was encoded before */
	return is;
}

/* ---- as text ---- */

static bool put(BIO *bio, X509 *x)
{
	return !x || PEM_write_bio_X509(bio, x) == 1;
}

char *authority_encode(const struct authority *a)
{
	BIO *bio = BIO_new(BIO_s_mem());

	return tls_take_text(bio,
			     bio && PEM_write_bio_PrivateKey(bio, a->key, NULL, NULL, 0, NULL, NULL) == 1 &&
				     put(bio, a->root) && put(bio, a->bridge) && put(bio, a->old));
}

char *authority_bundle(const struct authority *a, int64_t now_s)
{
	BIO *bio = BIO_new(BIO_s_mem());
	bool both = a->old && tls_certificate_expiry_s(a->bridge) > now_s;

	return tls_take_text(bio, bio && put(bio, a->root) && (!both || put(bio, a->old)));
}

/* The domain that a root is for. */
static int read_domain(const X509 *root, char out[TLS_LABEL_MAX + 1])
{
	static const char scheme[] = "spiffe://";
	GENERAL_NAMES *names = X509_get_ext_d2i(root, NID_subject_alt_name, NULL, NULL);
	const GENERAL_NAME *first = sk_GENERAL_NAME_num(names) == 1 ? sk_GENERAL_NAME_value(names, 0) : NULL;
	int r = -EINVAL;

	if (first && first->type == GEN_URI) {
		const ASN1_IA5STRING *uri = first->d.uniformResourceIdentifier;
		const char *text = (const char *)ASN1_STRING_get0_data(uri);
		size_t len = (size_t)ASN1_STRING_length(uri), skip = sizeof scheme - 1;
		if (len > skip && len - skip <= TLS_LABEL_MAX && memcmp(text, scheme, skip) == 0) {
			memcpy(out, text + skip, len - skip);
			out[len - skip] = 0;
			r = check_domain(out, NULL);
		}
	}
	GENERAL_NAMES_free(names);
	return r;
}

static bool is_signed_by(X509 *x, X509 *by)
{
	return X509_verify(x, X509_get0_pubkey(by)) == 1;
}

/* Whether the parts belong together. */
static bool fits(struct authority *a)
{
	if (!a->key || !a->root || X509_check_private_key(a->root, a->key) != 1 ||
	    !is_signed_by(a->root, a->root) || read_domain(a->root, a->domain) != 0)
		return false;
	return !a->bridge ||
	       (a->old && X509_check_private_key(a->bridge, a->key) == 1 && is_signed_by(a->bridge, a->old));
}

int authority_decode(const char *text, size_t len, struct authority **ret, struct err *err)
{
	CLEANUP(authority_free) struct authority *a = mem_calloc(1, sizeof *a);
	BIO *bio = len <= ENCODED_MAX ? BIO_new_mem_buf(text, (int)len) : NULL;

	if (a && bio) {
		a->key = PEM_read_bio_PrivateKey(bio, NULL, tls_no_passphrase, NULL);
		a->root = PEM_read_bio_X509(bio, NULL, tls_no_passphrase, NULL);
		a->bridge = PEM_read_bio_X509(bio, NULL, tls_no_passphrase, NULL);
		a->old = PEM_read_bio_X509(bio, NULL, tls_no_passphrase, NULL);
	}
	BIO_free(bio);
	bool good = a && fits(a);
	ERR_clear_error();
	if (!good)
		return err_set(
			err, a ? -EINVAL : -ENOMEM,
			"not a valid CA file: expected a key, its certificate and those of the previous CA");
	*ret = TAKE(a);
	return 0;
}

/* ---- requests ---- */

int authority_check(const uint8_t *request, size_t len, struct hash256 *ret_key, struct err *err)
{
	EVP_PKEY *key;
	uint8_t *der = NULL;
	int r = tls_request_read(request, len, &key, err);

	if (r)
		return r;
	int bytes = i2d_PUBKEY(key, &der);
	EVP_PKEY_free(key);
	if (bytes <= 0)
		return no_memory(err);
	*ret_key = hash256_of(der, (size_t)bytes);
	OPENSSL_free(der);
	return 0;
}

/* ---- certificates ---- */

static bool is_host(const char *host)
{
	size_t len = strspn(host, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:*");

	return len > 0 && len <= HOST_MAX && !host[len];
}

static bool is_address(const char *host)
{
	ASN1_OCTET_STRING *ip = a2i_IPADDRESS(host);

	ASN1_OCTET_STRING_free(ip);
	return ip != NULL;
}

/* Writes the URI of who @w names. */
static int format_uri(const struct authority *a, const struct authority_wish *w, char out[TLS_URI_MAX],
		      struct err *err)
{
	struct tls_name is = {.role = w->role}, same;

	(void)snprintf(is.domain, sizeof is.domain, "%s", a->domain);
	(void)snprintf(is.name, sizeof is.name, "%s", w->name);
	tls_name_format(&is, out);
	return strlen(w->name) <= TLS_LABEL_MAX && tls_name_parse(out, strlen(out), &same) == 0
		       ? 0
		       : err_set(err, -EINVAL,
				 "\"%.100s\" is not a valid name: use letters, digits, '.', '-' and '_'",
				 w->name);
}

/* The names of a certificate as x509v3_config(5) has them. 0 with *ret owned by the caller. */
static int format_names(const struct authority *a, const struct authority_wish *w, char **ret,
			struct err *err)
{
	char uri[TLS_URI_MAX];
	int r = format_uri(a, w, uri, err);

	if (r)
		return r;
	CLEANUP(free_str) char *text = mem_printf("URI:%s", uri);
	for (size_t i = 0; text && w->hosts && w->hosts[i]; i++) {
		const char *host = w->hosts[i];
		if (i == AUTHORITY_HOSTS_MAX)
			return err_set(err, -EINVAL, "at most %d hosts are allowed", AUTHORITY_HOSTS_MAX);
		if (!is_host(host))
			return err_set(err, -EINVAL, "\"%.100s\" is not a valid host name or address", host);
		char *more = mem_printf("%s,%s:%s", text, is_address(host) ? "IP" : "DNS", host);
		(void)mem_free(text);
		text = more;
	}
	if (!text)
		return no_memory(err);
	*ret = TAKE(text);
	return 0;
}

/* The first certificate of a text; NULL: there is none. */
static X509 *read_certificate(const char *text)
{
	BIO *bio = BIO_new_mem_buf(text, -1);
	X509 *x = bio ? PEM_read_bio_X509(bio, NULL, tls_no_passphrase, NULL) : NULL;

	BIO_free(bio);
	ERR_clear_error();
	return x;
}

int authority_recognize(const struct authority *a, const char *certificate, struct authority_holder *ret,
			struct err *err)
{
	X509 *x = read_certificate(certificate);
	struct authority_holder is;
	int r = x ? tls_certificate_name(x, &is.name, err) : err_set(err, -EINVAL, "is not a certificate");

	if (!r && !is_signed_by(x, a->root) && !(a->old && is_signed_by(x, a->old)))
		r = err_set(err, -EACCES, "was issued by another CA");
	if (!r) {
		is.begin_s = tls_certificate_begin_s(x);
		is.life_s = tls_certificate_expiry_s(x) - is.begin_s;
		is.life_s -= MIN(EARLY_S, is.life_s / (EARLY_PART + 1));
		*ret = is;
	}
	X509_free(x);
	ERR_clear_error();
	return r;
}

/* Gives @x the names of the certificate @like (PEM). */
static bool copy_names(X509 *x, const char *like)
{
	X509 *old = read_certificate(like);
	int at = old ? X509_get_ext_by_NID(old, NID_subject_alt_name, -1) : -1;
	bool good = at >= 0 && X509_add_ext(x, X509_get_ext(old, at), -1) == 1;

	X509_free(old);
	return good;
}

static X509 *make_certificate(const struct authority *a, EVP_PKEY *key, const struct authority_wish *w,
			      const char *names)
{
	char role[TLS_ROLES_MAX], subject[TLS_ROLES_MAX + 8];
	/* What lives for seconds holds from now on: its half is reckoned from its beginning. */
	X509 *x = begin(key, w->now_s - MIN(EARLY_S, w->life_s / EARLY_PART), w->now_s + w->life_s);

	(void)snprintf(subject, sizeof subject, "Larder %s", tls_roles_text(w->role, role));
	if (x && set_subject(x, subject) && X509_set_issuer_name(x, X509_get_subject_name(a->root)) == 1 &&
	    extend(x, a->root, NID_subject_key_identifier, "hash") &&
	    extend(x, a->root, NID_authority_key_identifier, "keyid") &&
	    extend(x, a->root, NID_basic_constraints, "critical,CA:FALSE") &&
	    extend(x, a->root, NID_key_usage, "critical,digitalSignature") &&
	    extend(x, a->root, NID_ext_key_usage, "serverAuth,clientAuth") &&
	    (w->like ? copy_names(x, w->like) : extend(x, a->root, NID_subject_alt_name, names)) &&
	    X509_sign(x, a->key, EVP_sha256()) > 0)
		return x;
	X509_free(x);
	return NULL;
}

int authority_certify(const struct authority *a, const uint8_t *request, size_t len,
		      const struct authority_wish *w, char **ret, struct err *err)
{
	CLEANUP(free_str) char *names = NULL;
	EVP_PKEY *key = NULL;
	int r = format_names(a, w, &names, err);

	if (!r)
		r = tls_request_read(request, len, &key, err);
	if (r)
		return r;
	X509 *x = make_certificate(a, key, w, names);
	BIO *bio = x ? BIO_new(BIO_s_mem()) : NULL;
	bool bridged = a->bridge && tls_certificate_expiry_s(a->bridge) > w->now_s;
	char *text = tls_take_text(bio, bio && put(bio, x) && (!bridged || put(bio, a->bridge)));
	X509_free(x);
	EVP_PKEY_free(key);
	if (!text)
		return no_memory(err);
	*ret = text;
	return 0;
}

int authority_new_for_server(const char *const *hosts, int64_t now_s, struct server_identity *ret,
			     struct err *err)
{
	const struct authority_wish w = {
		.role = TLS_NODE, .name = "server", .hosts = hosts, .now_s = now_s, .life_s = ROOT_LIFE_S};
	CLEANUP(authority_free) struct authority *a = NULL;
	CLEANUP(free_str) char *names = NULL;
	int r = authority_new("server.invalid", now_s, &a, err);

	if (r || (r = format_names(a, &w, &names, err)) != 0)
		return r;
	EVP_PKEY *key = EVP_EC_gen("P-256");
	X509 *x = key ? make_certificate(a, key, &w, names) : NULL;
	BIO *public = x ? BIO_new(BIO_s_mem()) : NULL, *secret = x ? BIO_new(BIO_s_mem()) : NULL;
	ret->root = authority_bundle(a, now_s);
	ret->certificate = tls_take_text(public, public && put(public, x));
	ret->key = tls_take_text(
		secret, secret && PEM_write_bio_PrivateKey(secret, key, NULL, NULL, 0, NULL, NULL) == 1);
	X509_free(x);
	EVP_PKEY_free(key);
	return ret->root && ret->certificate && ret->key ? 0 : no_memory(err);
}
