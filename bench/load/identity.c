#include "bench/load/identity.h"

#include <errno.h>
#include <limits.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>

static const char *in_folder(const char *folder, const char *name, char out[PATH_MAX])
{
	(void)snprintf(out, PATH_MAX, "%s/%s", folder, name);
	return out;
}

int identity_read(const char *folder, SSL_CTX **ret, struct err *err)
{
	SSL_CTX *tls = SSL_CTX_new(TLS_client_method());
	char path[PATH_MAX];

	if (!tls || SSL_CTX_use_certificate_chain_file(tls, in_folder(folder, "tls.crt", path)) != 1 ||
	    SSL_CTX_use_PrivateKey_file(tls, in_folder(folder, "tls.key", path), SSL_FILETYPE_PEM) != 1 ||
	    SSL_CTX_load_verify_file(tls, in_folder(folder, "ca.crt", path)) != 1 ||
	    SSL_CTX_set_alpn_protos(tls, (const unsigned char *)"\2h2", 3) != 0) {
		SSL_CTX_free(tls);
		return err_set(err, -EINVAL, "%s has no tls.crt, tls.key and ca.crt that fit each other",
			       folder);
	}
	SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, NULL);
	SSL_CTX_set_read_ahead(tls, 1);
	(void)SSL_CTX_set_mode(tls, SSL_MODE_NO_AUTO_CHAIN | SSL_MODE_RELEASE_BUFFERS);
	*ret = tls;
	return 0;
}

/* @model with another name. Its key was encoded once, which is what takes long. */
static X509 *certify(const X509 *model, EVP_PKEY *signer, const char *domain, uint32_t number)
{
	char name[256];

	(void)snprintf(name, sizeof name, "URI:spiffe://%s/node/n%u", domain, number);
	X509 *c = X509_dup(model);
	X509_EXTENSION *names = X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, name);
	if (c)
		X509_EXTENSION_free(X509_delete_ext(c, X509_get_ext_by_NID(c, NID_subject_alt_name, -1)));
	bool good = c && names && X509_add_ext(c, names, -1) == 1 && X509_sign(c, signer, EVP_sha256()) > 0;
	X509_EXTENSION_free(names);
	if (good)
		return c;
	X509_free(c);
	return NULL;
}

int identity_of_nodes(SSL_CTX *tls, const char *authority, const char *domain, uint32_t count, X509 **ret,
		      struct err *err)
{
	char path[PATH_MAX];
	BIO *file = BIO_new_file(in_folder(authority, "ca.key", path), "r");
	EVP_PKEY *signer = file ? PEM_read_bio_PrivateKey(file, NULL, NULL, NULL) : NULL;
	uint32_t made = 0;

	(void)BIO_free(file);
	while (signer && made < count &&
	       (ret[made] = certify(SSL_CTX_get0_certificate(tls), signer, domain, made)))
		made++;
	EVP_PKEY_free(signer);
	return made == count ? 0 : err_set(err, -EINVAL, "%.200s is no key that can sign certificates", path);
}
