/*
 * libcurl waits on the socket, and does not know of bytes that are buffered here. So the end of a body is never buffered: until
 * the buffer is empty, the socket is readable or will be.
 */
#include "common/http/tls_buffer.h"

#include <openssl/ssl.h>
#include <pthread.h>
#include <string.h>
#include <sys/socket.h>

#include "common/base/mem.h"

#define BUFFER_BYTES     (128u << 10)
#define RECORD_BYTES_MAX (18u << 10)
#define TAIL_BYTES \
	(192u << 10) /* more than libcurl and OpenSSL can hold of a body when its first bytes are delivered */

struct buffer {
	uint64_t allowed; /* bytes that may still be read ahead */
	char *bytes;      /* NULL while nothing may be */
	size_t start, end;
	bool peeking;
	bool batches; /* the socket's low-water mark is raised */
	int fd;       /* valid while `batches` */
};

static BIO_METHOD *method;
static int method_type;

static int read_socket(BIO *bio, char *out, int len)
{
	int n = BIO_read(BIO_next(bio), out, len);

	BIO_copy_next_retry(bio);
	return n;
}

/* The mark must never exceed what the server has yet to send, or the socket would not become readable. */
static void set_batching(struct buffer *b, bool batches)
{
	int bytes = batches ? (int)BUFFER_BYTES : 1;

	if (b->batches != batches && setsockopt(b->fd, SOL_SOCKET, SO_RCVLOWAT, &bytes, sizeof bytes) == 0)
		b->batches = batches;
}

static int buffer_read(BIO *bio, char *out, int len)
{
	struct buffer *b = BIO_get_data(bio);

	BIO_clear_retry_flags(bio);
	if (b->start == b->end && b->peeking) {
		BIO_set_retry_read(bio);
		return -1;
	}
	if (b->start == b->end && (!b->bytes || !b->allowed)) {
		b->bytes = mem_free(b->bytes);
		return read_socket(bio, out, len);
	}
	if (b->start == b->end) {
		int n = read_socket(bio, b->bytes, (int)MIN(b->allowed, BUFFER_BYTES));
		if (n <= 0)
			return n;
		b->allowed -= (size_t)n;
		if (b->allowed < BUFFER_BYTES)
			set_batching(b, false);
		b->start = 0;
		b->end = (size_t)n;
	}
	size_t n = MIN((size_t)len, b->end - b->start);
	memcpy(out, b->bytes + b->start, n);
	b->start += n;
	return (int)n;
}

static long buffer_control(BIO *bio, int command, long number, void *pointer)
{
	const struct buffer *b = BIO_get_data(bio);

	if (command == BIO_CTRL_EOF && b->start < b->end)
		return 0;
	return BIO_next(bio) ? BIO_ctrl(BIO_next(bio), command, number, pointer) : 0;
}

static int buffer_destroy(BIO *bio)
{
	struct buffer *b = BIO_get_data(bio);

	(void)mem_free(b->bytes);
	(void)mem_free(b);
	return 1;
}

static void make_method(void)
{
	method_type = BIO_get_new_index() | BIO_TYPE_FILTER;
	method = BIO_meth_new(method_type, "larder buffer");
	if (!method)
		return;
	(void)BIO_meth_set_read(method, buffer_read);
	(void)BIO_meth_set_ctrl(method, buffer_control);
	(void)BIO_meth_set_destroy(method, buffer_destroy);
}

/* The buffer of a connection, which is added at first use and freed with it. NULL: out of memory. */
static struct buffer *buffer_of(SSL *ssl)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	BIO *socket = SSL_get_rbio(ssl);

	(void)pthread_once(&once, make_method);
	if (!method || !socket)
		return NULL;
	if (BIO_method_type(socket) == method_type)
		return BIO_get_data(socket);
	struct buffer *b = mem_calloc(1, sizeof *b);
	BIO *filter = b ? BIO_new(method) : NULL;
	if (!filter)
		return mem_free(b);
	BIO_set_data(filter, b);
	BIO_set_init(filter, 1);
	(void)BIO_up_ref(socket);
	SSL_set0_rbio(ssl, filter); /* this drops its reference to the socket's BIO */
	(void)BIO_push(filter, socket);
	return b;
}

void *http_tls_buffer_body(CURL *easy, int fd)
{
	struct curl_tlssessioninfo *tls = NULL;
	curl_off_t bytes = 0;

	if (curl_easy_getinfo(easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &bytes) != CURLE_OK ||
	    bytes < (curl_off_t)2 * TAIL_BYTES ||
	    curl_easy_getinfo(easy, CURLINFO_TLS_SSL_PTR, &tls) != CURLE_OK || !tls ||
	    tls->backend != CURLSSLBACKEND_OPENSSL || !tls->internals)
		return NULL;
	struct buffer *b = buffer_of(tls->internals);
	if (!b || b->start < b->end)
		return NULL;
	b->allowed = (uint64_t)bytes - TAIL_BYTES;
	if (!b->bytes)
		b->bytes = mem_alloc(BUFFER_BYTES);
	b->fd = fd;
	set_batching(b, fd >= 0 && b->bytes && b->allowed >= BUFFER_BYTES);
	(void)SSL_clear_mode(tls->internals,
			     SSL_MODE_RELEASE_BUFFERS); /* it would allocate for each record */
	return tls->internals;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): the type is OpenSSL's */
static long refuse(BIO *bio, int operation, const char *data, size_t len, int number, long large, int result,
		   size_t *done)
{
	(void)bio, (void)operation, (void)data, (void)len, (void)number, (void)large, (void)result,
		(void)done;
	return -1;
}

/* Decrypts a buffered record without touching the socket: outside of libcurl's own calls, its BIO crashes on a socket error.
 * OpenSSL would read on after a record without data, and send an alert after a bad one. */
static void peek(SSL *ssl, struct buffer *b)
{
	BIO *socket = BIO_next(SSL_get_rbio(ssl));
	char byte;

	b->peeking = true;
	BIO_set_callback_ex(socket, refuse);
	(void)SSL_peek(ssl, &byte, 1);
	BIO_set_callback_ex(socket, NULL);
	b->peeking = false;
}

void http_tls_buffer_stop_batching(void *connection)
{
	set_batching(BIO_get_data(SSL_get_rbio(connection)), false);
}

void *http_tls_buffer_next(void *connection)
{
	struct buffer *b = BIO_get_data(SSL_get_rbio(connection));

	if (!b->allowed && b->start == b->end) {
		(void)SSL_set_mode(connection, SSL_MODE_RELEASE_BUFFERS);
		return NULL;
	}
	/* A failure stays with the connection, and libcurl meets it at its next read. */
	if (b->end - b->start >= RECORD_BYTES_MAX)
		peek(connection, b);
	return connection;
}
