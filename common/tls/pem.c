/* An identity as text, for gRPC, which has a TLS of its own. */
#include <errno.h>
#include <openssl/pem.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/tls/internal.h"

char *tls_take_text(BIO *bio, bool good)
{
	char *bytes = NULL, *text = NULL;
	long len = bio ? BIO_get_mem_data(bio, &bytes) : 0;

	if (good && len > 0)
		text = mem_strndup(bytes, (size_t)len);
	BIO_free(bio);
	return text;
}

static char *own_text(SSL_CTX *ctx)
{
	BIO *bio = BIO_new(BIO_s_mem());
	STACK_OF(X509) *chain = NULL;
	bool good = bio && PEM_write_bio_X509(bio, SSL_CTX_get0_certificate(ctx)) == 1;

	(void)SSL_CTX_get0_chain_certs(ctx, &chain);
	for (int i = 0; good && i < sk_X509_num(chain); i++)
		good = PEM_write_bio_X509(bio, sk_X509_value(chain, i)) == 1;
	return tls_take_text(bio, good);
}

int tls_no_passphrase(char *buf, int size, int writing, void *arg)
{
	(void)buf, (void)size, (void)writing, (void)arg;
	return 0;
}

EVP_PKEY *tls_key_read(const char *text, size_t len)
{
	BIO *bio = BIO_new_mem_buf(text, (int)len);
	EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, NULL, tls_no_passphrase, NULL) : NULL;

	BIO_free(bio);
	return key;
}

int64_t tls_pem_expiry_s(const char *pem, size_t len)
{
	BIO *bio = BIO_new_mem_buf(pem, (int)len);
	X509 *x = bio ? PEM_read_bio_X509(bio, NULL, tls_no_passphrase, NULL) : NULL;
	int64_t expiry_s = x ? tls_certificate_expiry_s(x) : 0;

	X509_free(x);
	BIO_free(bio);
	return expiry_s;
}

char *tls_key_text(const EVP_PKEY *key)
{
	BIO *bio = BIO_new(BIO_s_mem());

	return tls_take_text(bio, bio && PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL) == 1);
}

static char *authorities_text(const SSL_CTX *ctx)
{
	BIO *bio = BIO_new(BIO_s_mem());
	STACK_OF(X509) *all = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(ctx));
	bool good = bio && all;

	for (int i = 0; good && i < sk_X509_num(all); i++)
		good = PEM_write_bio_X509(bio, sk_X509_value(all, i)) == 1;
	sk_X509_pop_free(all, X509_free);
	return tls_take_text(bio, good);
}

int tls_pem_get(struct tls *t, struct tls_pem *ret)
{
	struct tls_pem p = {0};
	SSL_CTX *ctx = tls_context(t, &p.turn);

	p.certificates = own_text(ctx);
	p.key = tls_key_text(SSL_CTX_get0_privatekey(ctx));
	p.authorities = authorities_text(ctx);
	SSL_CTX_free(ctx);
	if (!p.certificates || !p.key || !p.authorities) {
		tls_pem_done(&p);
		return -ENOMEM;
	}
	*ret = p;
	return 0;
}

void tls_pem_done(struct tls_pem *p)
{
	if (p->key)
		OPENSSL_cleanse(p->key, strlen(p->key));
	(void)mem_free(p->certificates);
	(void)mem_free(p->key);
	(void)mem_free(p->authorities);
	*p = (struct tls_pem){0};
}
