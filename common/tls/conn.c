/* One connection: handshake, judging the other side, bytes, and what went wrong in words. */
#include <errno.h>
#include <openssl/err.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/tls/batch.h"
#include "common/tls/internal.h"

#define BATCH_LEAST_BYTES ((size_t)8 << 10) /* OpenSSL ignores sizes up to 4 KiB */

struct tls_conn {
	SSL *ssl;
	int fd;
	short events;
	bool done, failed; /* done: the handshake */
	struct tls_wanted wanted;
	char domain[TLS_LABEL_MAX + 1]; /* the own one */
	struct tls_name peer;
	int64_t peer_expiry_s;
	struct err refusal; /* why this side refuses the other */
	BIO *batch;         /* a buffer in front of the socket, which `ssl` owns; NULL: none */
	size_t batch_bytes;
};

/* ---- judging ---- */

static int judge_name(struct tls_conn *c, const X509 *x)
{
	char is[TLS_URI_MAX], roles[TLS_ROLES_MAX];
	int r = tls_certificate_name(x, &c->peer, &c->refusal);

	if (r)
		return err_wrap(&c->refusal, r, "its certificate");
	tls_name_format(&c->peer, is);
	if (strcmp(c->peer.domain, c->domain) != 0)
		return err_set(&c->refusal, -EACCES, "the peer %.200s is not in the trust domain %.200s", is,
			       c->domain);
	if (!(c->peer.role & c->wanted.roles))
		return err_set(&c->refusal, -EACCES, "the peer is %s, but only a %s may connect here", is,
			       tls_roles_text(c->wanted.roles, roles));
	if (c->wanted.name && strcmp(c->peer.name, c->wanted.name) != 0)
		return err_set(&c->refusal, -EACCES, "the peer is %.250s, not %.200s", is, c->wanted.name);
	return 0;
}

int tls_judge(int good, X509_STORE_CTX *store)
{
	const SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
	struct tls_conn *c = SSL_get_app_data(ssl);
	const X509 *x = X509_STORE_CTX_get_current_cert(store);
	char fault[128];

	if (!good) {
		tls_certificate_fault(x, X509_STORE_CTX_get_error(store), fault, sizeof fault);
		(void)err_set(&c->refusal, -EACCES, "its certificate %s", fault);
		return 0;
	}
	if (X509_STORE_CTX_get_error_depth(store) > 0)
		return 1;
	if (judge_name(c, x) != 0) {
		X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED);
		return 0;
	}
	c->peer_expiry_s = tls_certificate_expiry_s(x);
	return 1;
}

/* ---- errors ---- */

/* An alert that the other side sent; OpenSSL counts them from SSL_AD_REASON_OFFSET. */
static int explain_alert(int alert, struct err *err)
{
	switch (alert) {
	case SSL_AD_BAD_CERTIFICATE:
		return err_set(err, -EACCES,
			       "the peer rejected the name or role in our certificate; see its log");
	case SSL_AD_CERTIFICATE_EXPIRED:
		return err_set(err, -EACCES, "the peer rejected our certificate as expired");
	case SSL_AD_UNKNOWN_CA:
	case SSL_AD_DECRYPT_ERROR:
		return err_set(err, -EACCES, "the peer does not trust the CA of our certificate");
	default:
		return err_set(err, -EPROTO, "the peer aborted the connection: %s",
			       SSL_alert_desc_string_long(alert));
	}
}

static int explain(const struct tls_conn *c, struct err *err)
{
	unsigned long e = ERR_peek_error();
	int reason = ERR_GET_REASON(e);

	if (c->refusal.code) {
		if (err)
			*err = c->refusal;
		return c->refusal.code;
	}
	if (ERR_GET_LIB(e) != ERR_LIB_SSL)
		return err_set(err, -EPROTO, "TLS failed: %s", ERR_reason_error_string(e));
	if (reason > SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256)
		return explain_alert(reason - SSL_AD_REASON_OFFSET, err);
	switch (reason) {
	case SSL_R_UNEXPECTED_EOF_WHILE_READING:
		return err_set(err, -ECONNRESET, "the peer closed the connection unexpectedly");
	case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
		return err_set(err, -EACCES, "the peer sent no certificate");
	case SSL_R_UNSUPPORTED_PROTOCOL:
	case SSL_R_WRONG_VERSION_NUMBER:
	case SSL_R_HTTP_REQUEST:
		return err_set(err, -EPROTO, "the peer does not support TLS 1.3");
	default:
		return err_set(err, -EPROTO, "TLS failed: %s", ERR_reason_error_string(e));
	}
}

/* What a call of OpenSSL's that gave @r <= 0 means: 0 (the other side has ended), -EAGAIN, or an error. */
static int result_of(struct tls_conn *c, int r, struct err *err)
{
	int eno = errno, code = SSL_get_error(c->ssl, r);

	switch (code) {
	case SSL_ERROR_WANT_READ:
		c->events = POLLIN;
		return -EAGAIN;
	case SSL_ERROR_WANT_WRITE:
		c->events = POLLOUT;
		return -EAGAIN;
	case SSL_ERROR_ZERO_RETURN:
		return 0;
	case SSL_ERROR_SYSCALL:
		c->failed = true;
		eno = eno ? eno : ECONNRESET;
		return err_set(err, -eno, "%s", err_text(-eno));
	default:
		c->failed = true;
		return explain(c, err);
	}
}

/* Before a call whose failure is explained. To empty the thread's queue of errors takes its time also when it is empty. */
static void forget_errors(void)
{
	if (ERR_peek_error())
		ERR_clear_error();
	errno = 0;
}

/* ---- connections ---- */

static int conn_new(struct tls *t, int fd, const struct tls_wanted *wanted, bool is_server,
		    struct tls_conn **ret)
{
	struct tls_conn *c = mem_calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	c->fd = -1;
	c->wanted = *wanted;
	c->events = is_server ? POLLIN : POLLOUT;
	c->ssl = tls_session(t, c->domain);
	if (!c->ssl || SSL_set_fd(c->ssl, fd) != 1 || SSL_set_app_data(c->ssl, c) != 1) {
		(void)tls_conn_free(c);
		return -ENOMEM;
	}
	if (is_server)
		SSL_set_accept_state(c->ssl);
	else
		SSL_set_connect_state(c->ssl);
	c->fd = fd;
	*ret = c;
	return 0;
}

int tls_connect(struct tls *t, int fd, const struct tls_wanted *wanted, struct tls_conn **ret)
{
	return conn_new(t, fd, wanted, false, ret);
}

int tls_accept(struct tls *t, int fd, const struct tls_wanted *wanted, struct tls_conn **ret)
{
	return conn_new(t, fd, wanted, true, ret);
}

struct tls_conn *tls_conn_free(struct tls_conn *c)
{
	if (!c)
		return NULL;
	if (c->done && !c->failed) {
		ERR_clear_error();
		(void)SSL_shutdown(c->ssl); /* a courtesy */
	}
	SSL_free(c->ssl);
	ERR_clear_error();
	(void)fd_close(c->fd);
	return mem_free(c);
}

int tls_handshake(struct tls_conn *c, struct err *err)
{
	CHECK(!c->failed);
	forget_errors();
	int r = SSL_do_handshake(c->ssl);
	if (r == 1) {
		c->done = true;
		c->wanted.name = NULL;
		return 0;
	}
	r = result_of(c, r, err);
	return r ? r : err_set(err, -ECONNRESET, "the peer closed the connection during the handshake");
}

ssize_t tls_read(struct tls_conn *c, void *buf, size_t len, struct err *err)
{
	size_t n;

	CHECK(c->done && !c->failed && len > 0);
	forget_errors();
	int r = SSL_read_ex(c->ssl, buf, len, &n);
	return r == 1 ? (ssize_t)n : result_of(c, r, err);
}

ssize_t tls_write(struct tls_conn *c, const void *buf, size_t len, struct err *err)
{
	size_t n;

	CHECK(c->done && !c->failed && len > 0);
	forget_errors();
	int r = SSL_write_ex(c->ssl, buf, len, &n);
	if (r == 1)
		return (ssize_t)n;
	r = result_of(c, r, err);
	return r ? r : err_set(err, -ECONNRESET, "the peer has closed the connection");
}

bool tls_holds_more(const struct tls_conn *c)
{
	return SSL_has_pending(c->ssl) == 1 || (c->batch && BIO_ctrl_pending(c->batch) > 0);
}

short tls_events(const struct tls_conn *c)
{
	return c->events;
}

const struct tls_name *tls_peer(const struct tls_conn *c)
{
	return &c->peer;
}

int64_t tls_peer_expiry_s(const struct tls_conn *c)
{
	return c->peer_expiry_s;
}

int tls_fd(const struct tls_conn *c)
{
	return c->fd;
}

void tls_tune_for_bulk(struct tls_conn *c)
{
	/* If that fails, the default order holds. */
	(void)SSL_set_ciphersuites(
		c->ssl, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256");
	(void)SSL_clear_mode(c->ssl, SSL_MODE_RELEASE_BUFFERS);
}

static bool add_batch(struct tls_conn *c)
{
	BIO *socket = SSL_get_rbio(c->ssl), *buffer = BIO_new(BIO_f_buffer());

	if (!buffer || BIO_up_ref(socket) != 1) {
		(void)BIO_free(buffer);
		return false;
	}
	c->batch = BIO_push(buffer, socket);
	if (SSL_is_server(c->ssl)) {
		SSL_set0_wbio(c->ssl, c->batch);
	} else {
		SSL_set0_rbio(c->ssl, c->batch);
		SSL_set_read_ahead(c->ssl,
				   0); /* it would move all unread bytes to the front for each record */
	}
	return true;
}

void tls_set_batch(struct tls_conn *c, size_t bytes)
{
	CHECK(c->done);
	if (bytes == c->batch_bytes || (!c->batch && !add_batch(c)) || BIO_ctrl_pending(c->batch) ||
	    BIO_ctrl_wpending(c->batch))
		return;
	long size = (long)MAX(bytes, BATCH_LEAST_BYTES);
	if ((SSL_is_server(c->ssl) ? BIO_set_write_buffer_size(c->batch, size)
				   : BIO_set_read_buffer_size(c->batch, size)) == 1)
		c->batch_bytes = bytes;
}

bool tls_holds_unsent(const struct tls_conn *c)
{
	return c->batch && BIO_ctrl_wpending(c->batch) > 0;
}

int tls_flush(struct tls_conn *c, struct err *err)
{
	errno = 0;
	if (!tls_holds_unsent(c) || BIO_flush(c->batch) == 1)
		return 0;
	if (BIO_should_retry(c->batch)) {
		c->events = POLLOUT;
		return -EAGAIN;
	}
	int eno = errno ? errno : ECONNRESET;
	c->failed = true;
	return err_set(err, -eno, "%s", err_text(-eno));
}
