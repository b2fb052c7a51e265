#include "bench/load/channel.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/frame/resolve.h"

#define WINDOW_BYTES     (1 << 30) /* so that no server waits for this side */
#define PIECE_BYTES      (64u << 10)
#define GRPC_UNAVAILABLE 14

struct channel {
	struct list node; /* of those that are due */
	struct wires *wires;
	const char *address;
	X509 *certificate;
	struct list calls;
	struct loop_watch watch;
	int fd;
	SSL *tls;
	nghttp2_session *session; /* NULL: no connection */
	bool broken;
	uint8_t *out; /* that the socket has not taken yet */
	size_t out_len;
};

static void make_due(struct channel *ch)
{
	list_remove(&ch->node);
	list_push_back(&ch->wires->due, &ch->node);
}

/* Appends to the *len bytes at *bytes. False: out of memory. */
static bool append(uint8_t **bytes, size_t *len, const uint8_t *more, size_t more_len)
{
	uint8_t *all = mem_resize(*bytes, *len + more_len + 1, 1);

	if (!all)
		return false;
	memcpy(all + *len, more, more_len);
	*bytes = all;
	*len += more_len;
	return true;
}

/* ---- calls ---- */

static void call_forget(struct call *c)
{
	list_remove(&c->node);
	c->channel = NULL;
	c->in = mem_free(c->in);
	c->in_len = 0;
}

static ssize_t on_wanted(nghttp2_session *s, int32_t stream, uint8_t *out, size_t room, uint32_t *flags,
			 nghttp2_data_source *source, void *arg)
{
	struct call *c = nghttp2_session_get_stream_user_data(s, stream);

	(void)source, (void)arg;
	if (!c)
		return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
	size_t len = MIN(room, c->out_left);
	memcpy(out, c->out, len);
	c->out += len;
	c->out_left -= len;
	if (!c->out_left)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	return (ssize_t)len;
}

static int on_header(nghttp2_session *s, const nghttp2_frame *f, const uint8_t *name, size_t name_len,
		     const uint8_t *value, size_t value_len, uint8_t flags, void *arg)
{
	struct call *c = nghttp2_session_get_stream_user_data(s, f->hd.stream_id);

	(void)name_len, (void)value_len, (void)flags, (void)arg; /* both end with a NUL */
	if (c && strcmp((const char *)name, "grpc-status") == 0)
		c->status = (int)strtol((const char *)value, NULL, 10);
	else if (c && strcmp((const char *)name, "larder-code") == 0)
		c->code = (int)strtol((const char *)value, NULL, 10);
	return 0;
}

/* Tells the messages that are whole; returns their bytes. */
static size_t tell_messages(struct call *c, const uint8_t *bytes, size_t len)
{
	size_t at = 0;

	while (len - at >= CALL_HEADER_BYTES) {
		const uint8_t *h = bytes + at;
		size_t body = (size_t)h[1] << 24 | (size_t)h[2] << 16 | (size_t)h[3] << 8 | h[4];
		if (len - at - CALL_HEADER_BYTES < body)
			break;
		c->message(c, h + CALL_HEADER_BYTES, body);
		at += CALL_HEADER_BYTES + body;
	}
	return at;
}

static int on_data(nghttp2_session *s, uint8_t flags, int32_t stream, const uint8_t *bytes, size_t len,
		   void *arg)
{
	struct call *c = nghttp2_session_get_stream_user_data(s, stream);

	(void)flags, (void)arg;
	size_t told = !c ? len : c->in_len ? 0 : tell_messages(c, bytes, len);
	if (told == len)
		return 0;
	if (!append(&c->in, &c->in_len, bytes + told, len - told))
		return NGHTTP2_ERR_CALLBACK_FAILURE;
	told = tell_messages(c, c->in, c->in_len);
	c->in_len -= told;
	memmove(c->in, c->in + told, c->in_len);
	return 0;
}

static int on_close(nghttp2_session *s, int32_t stream, uint32_t why, void *arg)
{
	struct call *c = nghttp2_session_get_stream_user_data(s, stream);

	(void)why, (void)arg;
	if (!c)
		return 0;
	call_forget(c);
	c->ended(c, c->code ? c->code : c->status ? err_from_grpc(c->status) : 0);
	return 0;
}

/* ---- the connection ---- */

static int open_session(struct channel *ch)
{
	const nghttp2_settings_entry window = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES};
	nghttp2_session_callbacks *ops;

	if (nghttp2_session_callbacks_new(&ops) != 0)
		return -ENOMEM;
	nghttp2_session_callbacks_set_on_header_callback(ops, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(ops, on_data);
	nghttp2_session_callbacks_set_on_stream_close_callback(ops, on_close);
	int r = nghttp2_session_client_new(&ch->session, ops, NULL);
	nghttp2_session_callbacks_del(ops);
	if (!r)
		r = nghttp2_submit_settings(ch->session, 0, &window, 1);
	return r || nghttp2_session_set_local_window_size(ch->session, 0, 0, WINDOW_BYTES) ? -ENOMEM : 0;
}

static int dial(struct channel *ch)
{
	struct sockaddr_storage to;
	socklen_t len;
	int on = 1, r = resolve_numeric(ch->address, &to, &len, NULL);

	if (r)
		return r;
	ch->wires->connects++;
	ch->fd = socket(to.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (ch->fd < 0 || setsockopt(ch->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) < 0 ||
	    (connect(ch->fd, (const struct sockaddr *)&to, len) < 0 && errno != EINPROGRESS))
		return -errno;
	/* Edges: both ways are worked at until they would block. */
	r = loop_watch(ch->wires->loop, &ch->watch, ch->fd, EPOLLIN | EPOLLOUT | EPOLLET);
	return r ? r : open_session(ch);
}

/* Not before somebody has answered: a try that is refused shall cost little. */
static bool begin_tls(struct channel *ch)
{
	ch->tls = SSL_new(ch->wires->tls);
	if (!ch->tls || SSL_set_fd(ch->tls, ch->fd) != 1 ||
	    (ch->certificate && SSL_use_certificate(ch->tls, ch->certificate) != 1))
		return false;
	(void)SSL_set_mode(ch->tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	SSL_set_connect_state(ch->tls);
	return true;
}

static void hang_up(struct channel *ch)
{
	list_remove(&ch->node);
	nghttp2_session_del(TAKE(ch->session));
	SSL_free(TAKE(ch->tls));
	ERR_clear_error();
	loop_unwatch(ch->wires->loop, &ch->watch);
	ch->fd = fd_close(ch->fd);
	ch->out = mem_free(ch->out);
	ch->out_len = 0;
	ch->broken = false;
}

static void fail(struct channel *ch)
{
	struct list calls;

	hang_up(ch);
	list_init(&calls);
	list_splice(&calls, &ch->calls);
	while (!list_empty(&calls)) {
		struct call *c = LIST_ENTRY(calls.next, struct call, node);
		call_forget(c);
		c->ended(c, -ERR_UNREACHABLE);
	}
}

static bool would_block(const struct channel *ch, int said)
{
	int why = SSL_get_error(ch->tls, said);

	return why == SSL_ERROR_WANT_READ || why == SSL_ERROR_WANT_WRITE;
}

static bool receive(struct channel *ch)
{
	uint8_t in[16 << 10];
	int len;

	while ((len = SSL_read(ch->tls, in, sizeof in)) > 0)
		if (nghttp2_session_mem_recv(ch->session, in, (size_t)len) < 0)
			return false;
	return would_block(ch, len) && nghttp2_session_want_read(ch->session);
}

static bool transmit(struct channel *ch)
{
	for (;;) {
		const uint8_t *more;
		ssize_t len = 0;
		while (ch->out_len < PIECE_BYTES && (len = nghttp2_session_mem_send(ch->session, &more)) > 0)
			if (!append(&ch->out, &ch->out_len, more, (size_t)len))
				return false;
		if (len < 0 || !ch->out_len)
			return len == 0;
		int sent = SSL_write(ch->tls, ch->out, (int)ch->out_len);
		if (sent <= 0)
			return would_block(ch, sent);
		ch->out_len -= (size_t)sent;
		memmove(ch->out, ch->out + sent, ch->out_len);
	}
}

static void on_ready(struct loop_watch *w, uint32_t events)
{
	struct channel *ch = CONTAINER_OF(w, struct channel, watch);

	if (events & EPOLLERR || (!ch->tls && !begin_tls(ch)) || !receive(ch))
		fail(ch);
	else
		make_due(ch);
}

int wires_turn(struct wires *w, int64_t until_ns)
{
	while (!list_empty(&w->due)) {
		struct channel *ch = LIST_ENTRY(w->due.next, struct channel, node);
		list_remove(&ch->node);
		if (ch->broken || (ch->tls && SSL_is_init_finished(ch->tls) && !transmit(ch)))
			fail(ch);
	}
	return loop_turn(w->loop, until_ns);
}

/* ---- for the owner ---- */

struct channel *channel_new(struct wires *w, const char *address, X509 *certificate)
{
	struct channel *ch = mem_calloc(1, sizeof *ch);

	if (!ch)
		return NULL;
	*ch = (struct channel){.wires = w, .address = address, .certificate = certificate, .fd = -1};
	list_init(&ch->node);
	list_init(&ch->calls);
	loop_watch_init(&ch->watch, on_ready);
	return ch;
}

struct channel *channel_free(struct channel *ch)
{
	if (!ch)
		return NULL;
	while (!list_empty(&ch->calls))
		call_forget(LIST_ENTRY(ch->calls.next, struct call, node));
	hang_up(ch);
	return mem_free(ch);
}

static nghttp2_nv header(const char *name, const char *value)
{
	return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
			    strlen(value), NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE};
}

void channel_call(struct channel *ch, struct call *c, const char *path, uint8_t *frame, size_t len)
{
	const nghttp2_nv headers[] = {header(":method", "POST"),
				      header(":scheme", "https"),
				      header(":path", path),
				      header(":authority", ch->address),
				      header("content-type", "application/grpc"),
				      header("te", "trailers")};
	const nghttp2_data_provider body = {.read_callback = on_wanted};
	const uint32_t length = htonl((uint32_t)len);

	CHECK(!c->channel);
	frame[0] = 0; /* not compressed */
	memcpy(frame + 1, &length, sizeof length);
	*c = (struct call){.message = c->message,
			   .ended = c->ended,
			   .channel = ch,
			   .status = GRPC_UNAVAILABLE,
			   .out = frame,
			   .out_left = CALL_HEADER_BYTES + len};
	list_init(&c->node);
	list_push_back(&ch->calls, &c->node);
	ch->wires->calls++;
	if (!ch->broken && !ch->session)
		ch->broken = dial(ch) != 0;
	if (!ch->broken)
		c->stream = nghttp2_submit_request(ch->session, NULL, headers, LENGTH(headers), &body, c);
	ch->broken = c->stream <= 0;
	make_due(ch);
}

void call_cancel(struct call *c)
{
	struct channel *ch = c->channel;

	if (!ch)
		return;
	call_forget(c);
	if (c->stream > 0 && (nghttp2_session_set_stream_user_data(ch->session, c->stream, NULL) != 0 ||
			      nghttp2_submit_rst_stream(ch->session, 0, c->stream, NGHTTP2_CANCEL) != 0))
		ch->broken = true;
	make_due(ch);
}
