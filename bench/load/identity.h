/*
 * identity - who the load says that it is, and whom it believes. Not common/tls: etcd 3.4 speaks no TLS 1.3, and thousands of
 * nodes get their certificates here in a moment.
 */
#ifndef BENCH_LOAD_IDENTITY_H
#define BENCH_LOAD_IDENTITY_H

#include <openssl/ssl.h>

#include "common/base/attr.h"
#include "common/base/err.h"

/* Of tls.crt, tls.key and ca.crt in @folder, for HTTP/2. 0 and hands *ret to the caller (SSL_CTX_free()); -EINVAL with words. */
MUST_CHECK int identity_read(const char *folder, SSL_CTX **ret, struct err *err);

/* @count certificates like that of @tls, but for the nodes n0, n1... of @domain, and signed by ca.key in the folder
 * @authority. Those in @ret are the caller's (X509_free()), also after a failure. 0; -EINVAL with words. */
MUST_CHECK int identity_of_nodes(SSL_CTX *tls, const char *authority, const char *domain, uint32_t count,
				 X509 **ret, struct err *err);

#endif
