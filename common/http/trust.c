#include "common/http/trust.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/ca_bundle.h"
#include "common/base/hash.h"

enum { STORES_MAX = 64 };

typedef STACK_OF(X509_INFO) pem_list;

struct bundle {
	struct stat stat; /* of the file when it was parsed; zero if there was none */
	pem_list *certificates;
};

struct cached_store {
	struct hash256 pem_hash;
	bool ca_only;
	X509_STORE *store;
};

static struct {
	pthread_mutex_t lock; /* guards all */
	struct bundle bundles[2];
	struct cached_store stores[STORES_MAX];
	size_t next; /* stores are replaced round robin */
} cache = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Frees @in. NULL if it is NULL or malformed. */
static pem_list *parse_pem(BIO *in)
{
	pem_list *list = in ? PEM_X509_INFO_read_bio(in, NULL, NULL, NULL) : NULL;

	(void)BIO_free(in);
	ERR_clear_error();
	return list;
}

static void refresh_bundle(struct bundle *b, const char *path)
{
	struct stat now;

	if (!path || stat(path, &now) < 0)
		now = (struct stat){0};
	if (now.st_ino == b->stat.st_ino && now.st_size == b->stat.st_size &&
	    now.st_mtime == b->stat.st_mtime)
		return;
	BIO *file = now.st_ino ? BIO_new_file(path, "re") : NULL;
	if (now.st_ino && !file) { /* perhaps out of descriptors: the next connection tries again */
		ERR_clear_error();
		return;
	}
	sk_X509_INFO_pop_free(b->certificates, X509_INFO_free);
	*b = (struct bundle){.stat = now, .certificates = parse_pem(file)};
	for (size_t i = 0; i < STORES_MAX; i++) {
		X509_STORE_free(cache.stores[i].store);
		cache.stores[i].store = NULL;
	}
}

/* Returns how many were added. @list may be NULL. */
static int add_certificates(X509_STORE *store, const pem_list *list)
{
	int added = 0;

	for (int i = 0; i < sk_X509_INFO_num(list); i++) {
		X509 *certificate = sk_X509_INFO_value(list, i)->x509;
		added += certificate && X509_STORE_add_cert(store, certificate);
	}
	return added;
}

static X509_STORE *build_store(const char *pem, bool ca_only, const char *system_dir)
{
	X509_STORE *store = X509_STORE_new();
	pem_list *own = *pem ? parse_pem(BIO_new_mem_buf(pem, -1)) : NULL;
	bool good = store && (!*pem || add_certificates(store, own) > 0);

	sk_X509_INFO_pop_free(own, X509_INFO_free);
	if (!good) {
		X509_STORE_free(store);
		return NULL;
	}
	for (size_t i = 0; !ca_only && i < LENGTH(cache.bundles); i++)
		(void)add_certificates(store, cache.bundles[i].certificates);
	if (!ca_only && system_dir)
		(void)X509_STORE_load_path(store, system_dir);
	/* As in libcurl, an intermediate certificate may be a trust anchor. */
	(void)X509_STORE_set_flags(store, X509_V_FLAG_TRUSTED_FIRST | X509_V_FLAG_PARTIAL_CHAIN);
	return store;
}

/* Borrowed while cache.lock is held. NULL: @pem holds no certificate. */
static X509_STORE *find_store(const char *pem, bool ca_only)
{
	const curl_version_info_data *curl = curl_version_info(CURLVERSION_NOW);
	const struct hash256 hash = hash256_of(pem, strlen(pem));
	const char *extra = getenv("SSL_CERT_FILE");

	if (!ca_only) {
		const char *host = ca_bundle_path();
		refresh_bundle(&cache.bundles[0], host);
		refresh_bundle(&cache.bundles[1], extra && strcmp(extra, host) == 0 ? NULL : extra);
	}
	for (size_t i = 0; i < STORES_MAX; i++) {
		const struct cached_store *c = &cache.stores[i];
		if (c->store && c->ca_only == ca_only && hash256_compare(&c->pem_hash, &hash) == 0)
			return c->store;
	}
	struct cached_store *slot = &cache.stores[cache.next++ % STORES_MAX];
	X509_STORE_free(slot->store);
	*slot = (struct cached_store){hash, ca_only, build_store(pem, ca_only, curl->capath)};
	return slot->store;
}

/* Sets the verify store, which libcurl leaves alone. It replaces the context's ordinary store after this callback. */
static CURLcode install(SSL_CTX *context, const char *pem, bool ca_only)
{
	pthread_mutex_lock(&cache.lock);
	X509_STORE *store = find_store(pem, ca_only);
	bool installed = store && SSL_CTX_set1_verify_cert_store(context, store);
	pthread_mutex_unlock(&cache.lock);
	return installed ? CURLE_OK : CURLE_SSL_CACERT_BADFILE;
}

static CURLcode install_with_system(CURL *easy, void *context, void *pem)
{
	(void)easy;
	return install(context, pem, false);
}

static CURLcode install_alone(CURL *easy, void *context, void *pem)
{
	(void)easy;
	return install(context, pem, true);
}

CURLcode http_trust_apply(CURL *easy, const char *ca_pem, bool ca_only)
{
	const char *pem = ca_pem ? ca_pem : "";
	const struct hash256 hash = hash256_of(pem, strlen(pem));
	curl_ssl_ctx_callback callback = ca_only && *pem ? install_alone : install_with_system;
	char hex[HASH256_HEX], identity[HASH256_HEX + 16];

	/* libcurl reuses a connection or TLS session only under the same CA path. A path that cannot exist and names the
	 * authorities keeps it from reusing one that was verified against others. */
	hash256_hex(&hash, hex);
	(void)snprintf(identity, sizeof identity, "/dev/null/%d%s", ca_only, hex);
	CURLcode rc = curl_easy_setopt(easy, CURLOPT_CAPATH, identity);
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(easy, CURLOPT_CAINFO, NULL);
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, callback);
	return rc == CURLE_OK ? curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, pem) : rc;
}
