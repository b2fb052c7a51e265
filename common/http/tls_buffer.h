/*
 * tls_buffer - reads the TLS records of a large response from the socket in bulk. OpenSSL alone makes two system calls for each
 * record of 16 KiB, and its own read-ahead moves the rest of its buffer after every record.
 */
#ifndef COMMON_HTTP_TLS_BUFFER_H
#define COMMON_HTTP_TLS_BUFFER_H

#include <curl/curl.h>

/* Call with the first bytes of a body. If it is large and comes over TLS, the socket is read in bulk from now on, and the result
 * is the connection, which libcurl owns. Otherwise NULL. @fd is its socket, or -1; it is then reported as readable only
 * when a batch has arrived. */
void *http_tls_buffer_body(CURL *easy, int fd);

/* Call after each part of that body. It decrypts the next record, so that libcurl goes on without a turn of the event loop.
 * Returns @connection, or NULL when only the end of the body is left. */
void *http_tls_buffer_next(void *connection);

/* Has the socket of @connection reported as readable for any bytes again, for the rest of this body. */
void http_tls_buffer_stop_batching(void *connection);

#endif
