/*
 * tls_buffer - reads the TLS records of a large response from the socket in bulk. OpenSSL alone makes two system calls for each
 * record of 16 KiB, and its own read-ahead moves the rest of its buffer after every record.
 */
#ifndef COMMON_HTTP_TLS_BUFFER_H
#define COMMON_HTTP_TLS_BUFFER_H

#include <curl/curl.h>

/* Call it with the first bytes of a body. It does nothing without TLS, a known length, or memory. */
void http_tls_buffer_body(CURL *easy);

#endif
