/*
 * trust - the certificate authorities that a libcurl handle trusts, parsed once per process.
 *
 * libcurl parses the system bundle again for each connection (30 ms of CPU), and a caller's certificates replace the bundle.
 * Here both go into one shared X509_STORE. The system's authorities are libcurl's default bundle and directory, and the file
 * named by SSL_CERT_FILE; a changed file is read again. Thread-safe.
 */
#ifndef COMMON_HTTP_TRUST_H
#define COMMON_HTTP_TRUST_H

#include <curl/curl.h>

#include "common/base/attr.h"

/* Makes @easy trust @ca_pem (NULL or "": none) and the system's authorities; with @ca_only and a @ca_pem, only that.
 * @ca_pem is borrowed until the transfer ends. If it holds no certificate, connecting fails with CURLE_SSL_CACERT_BADFILE. */
MUST_CHECK CURLcode http_trust_apply(CURL *easy, const char *ca_pem, bool ca_only);

#endif
