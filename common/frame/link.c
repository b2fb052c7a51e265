#include "common/frame/link.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/plug.h"
#include "common/tls/batch.h"

#define IDLE_NS     (10 * NS_PER_S)     /* of only pings, before the buffers give their pages back */
#define READS_MAX   64                  /* of one link in one turn; others want their turn too */
#define BATCH_BYTES ((size_t)256 << 10) /* of TLS records in one system call, on a bulk link */
#define PEEK_BYTES \
	((size_t)1 << 10) /* read beyond a frame where a payload may follow, which are then copied */

enum link_state { LINK_CONNECTS, LINK_SHAKES, LINK_GREETS, LINK_OPEN, LINK_ENDED };

static const struct {
	const char *missed; /* what had not happened when greet_ns were over */
	unsigned next;      /* bits of the states that may follow */
} states[] = {
	[LINK_CONNECTS] = {"no response", 1u << LINK_SHAKES | 1u << LINK_ENDED},
	[LINK_SHAKES] = {"the TLS handshake did not finish", 1u << LINK_GREETS | 1u << LINK_ENDED},
	[LINK_GREETS] = {"the peer did not identify itself", 1u << LINK_OPEN | 1u << LINK_ENDED},
	[LINK_OPEN] = {"", 1u << LINK_ENDED},
	[LINK_ENDED] = {"", 0},
};

struct link {
	struct link_config c;
	enum link_state state;
	bool accepted;
	bool plaintext; /* see link_stop_encrypting() */
	char address[NI_MAXHOST + NI_MAXSERV + 3];
	struct tls_conn *tls;
	struct loop_watch watch;
	struct loop_timer soon;  /* something to do at the end of this turn */
	struct loop_timer check; /* all the limits of time */

	uint8_t *in; /* what came and is no whole frame yet */
	size_t in_len, in_room;
	bool read_more;         /* the last turn did not read all there is */
	uint8_t *in_payload;    /* where the next byte of the expected payload goes; NULL: it is dropped */
	size_t in_payload_left; /* while it is not 0, `in` is empty between reads */

	uint8_t *out; /* [out_head, out_tail) waits to be sent */
	size_t out_head, out_tail, reserved;
	const uint8_t *
		out_payload; /* borrowed; the rest of it, which follows the first `before_payload` bytes of the queue */
	size_t out_payload_left, before_payload;
	bool blocked;    /* the socket takes nothing now */
	bool wants_room; /* somebody was told that the queue is full */

	int64_t began_ns, heard_ns, wrote_ns;
	int64_t frame_ns; /* when the frame at the front of .in began */
	int64_t used_ns;  /* of the last frame other than a ping; 0: the pages were released since */
	int64_t queue_ns; /* when the queue last moved, or began */

	bool ending; /* closed() comes at the end of this turn, or the next */
	bool broken; /* the connection cannot be used any more */
	int why;
	struct err err;
};

static void set_state(struct link *l, enum link_state s)
{
	CHECK(states[l->state].next & 1u << s);
	l->state = s;
}

static int64_t now_ns(const struct link *l)
{
	return loop_now_ns(l->c.loop);
}

static void do_soon(struct link *l)
{
	loop_timer_set(l->c.loop, &l->soon, now_ns(l));
}

/* ---- the end ---- */

void link_end(struct link *l, int why, const struct err *err)
{
	if (l->ending)
		return;
	l->ending = true;
	l->why = why;
	l->err = *err;
	do_soon(l);
}

/* The connection itself failed, so nothing more can be sent either. */
static void fail(struct link *l, int why, const struct err *err)
{
	l->broken = true;
	link_end(l, why, err);
}

static void fail_late(struct link *l, const char *what, int64_t limit_ns)
{
	struct err err = {0};
	int r = err_set(&err, -ETIMEDOUT, "%s within %d ms", what, (int)(limit_ns / NS_PER_MS));

	fail(l, r, &err);
}

static void let_go(struct link *l)
{
	loop_unwatch(l->c.loop, &l->watch);
	loop_timer_set(l->c.loop, &l->soon, LOOP_NEVER);
	loop_timer_set(l->c.loop, &l->check, LOOP_NEVER);
	if (l->state != LINK_ENDED)
		set_state(l, LINK_ENDED);
}

/* ---- out ---- */

static void watch_for(struct link *l, uint32_t events)
{
	struct err err = {0};
	int r = loop_watch(l->c.loop, &l->watch, tls_fd(l->tls), events);

	if (r)
		fail(l, err_set(&err, r, "%s", err_text(r)), &err);
}

static ssize_t socket_result(ssize_t n, struct err *err)
{
	if (n >= 0)
		return n;
	return errno == EAGAIN || errno == EINTR ? -EAGAIN : err_set(err, -errno, "%s", err_text(-errno));
}

static ssize_t write_some(struct link *l, const uint8_t *bytes, size_t len, struct err *err)
{
	int flags = MSG_NOSIGNAL | (l->before_payload ? MSG_MORE : 0);

	return l->plaintext ? socket_result(send(tls_fd(l->tls), bytes, len, flags), err)
			    : tls_write(l->tls, bytes, len, err);
}

static ssize_t read_some(struct link *l, uint8_t *bytes, size_t len, struct err *err)
{
	return l->plaintext ? socket_result(recv(tls_fd(l->tls), bytes, len, 0), err)
			    : tls_read(l->tls, bytes, len, err);
}

/* Returns whether the write that gave @n made progress. */
static bool note_write(struct link *l, ssize_t n, const struct err *err)
{
	l->blocked = n == -EAGAIN && (l->plaintext || tls_events(l->tls) == POLLOUT);
	if (n < 0 && n != -EAGAIN)
		fail(l, (int)n, err);
	if (n >= 0)
		l->wrote_ns = l->queue_ns = now_ns(l);
	return n >= 0;
}

/* Passes the queue and the payload to the socket, or to TLS, which may collect them. Returns whether all was taken. */
static bool write_pending(struct link *l)
{
	struct err err;

	while ((link_queued(l) || l->out_payload_left) && !l->broken) {
		bool is_payload = l->out_payload_left && !l->before_payload;
		ssize_t n =
			is_payload ? write_some(l, l->out_payload, l->out_payload_left, &err)
				   : write_some(l, l->out + l->out_head,
						l->before_payload ? l->before_payload : link_queued(l), &err);
		if (!note_write(l, n, &err))
			return false;
		if (is_payload) {
			l->out_payload += n;
			l->out_payload_left -= (size_t)n;
		} else {
			l->out_head += (size_t)n;
			l->before_payload -= MIN(l->before_payload, (size_t)n);
		}
	}
	if (l->out_head == l->out_tail)
		l->out_head = l->out_tail = 0;
	return !l->broken;
}

static bool has_unsent(const struct link *l)
{
	return link_queued(l) || l->out_payload_left || tls_holds_unsent(l->tls);
}

static void flush(struct link *l)
{
	struct err err;

	(void)write_pending(l);
	if (l->wants_room && !l->out_payload_left && 2 * link_queued(l) <= l->c.limits->queue_bytes_max &&
	    !l->ending) {
		l->wants_room = false;
		l->c.ops->room(l);
	}
	if (!link_queued(l) && !l->out_payload_left && !l->broken && tls_holds_unsent(l->tls))
		(void)note_write(l, tls_flush(l->tls, &err), &err);
}

uint8_t *link_reserve(struct link *l, size_t bytes)
{
	size_t max = l->c.limits->queue_bytes_max;

	CHECK(l->reserved == 0 && bytes >= FRAME_HEADER_BYTES);
	if (l->ending || l->state < LINK_GREETS || l->state == LINK_ENDED)
		return NULL;
	if (link_queued(l) + bytes > max) {
		l->wants_room = l->c.ops->room != NULL;
		return NULL;
	}
	if (l->out_tail + bytes > max) {
		memmove(l->out, l->out + l->out_head, link_queued(l));
		l->out_tail -= l->out_head;
		l->out_head = 0;
	}
	l->reserved = bytes;
	return l->out + l->out_tail;
}

void link_commit(struct link *l)
{
	CHECK(l->reserved > 0);
	if (!has_unsent(l))
		l->queue_ns = now_ns(l);
	l->out_tail += l->reserved;
	l->reserved = 0;
	/* At the end of the turn, so that all frames of a turn go together. */
	if (!l->blocked)
		do_soon(l);
}

bool link_send(struct link *l, const uint8_t *frame, size_t bytes)
{
	uint8_t *out = link_reserve(l, bytes);

	if (!out)
		return false;
	memcpy(out, frame, bytes);
	link_commit(l);
	return true;
}

bool link_send_payload(struct link *l, const struct frame *head, const uint8_t *payload, uint32_t len)
{
	uint8_t *out = l->out_payload_left ? NULL : link_reserve(l, FRAME_HEADER_BYTES + head->len);

	CHECK(len > 0 && l->c.ops->room);
	if (!out)
		return false;
	memcpy(out + FRAME_HEADER_BYTES, head->body, head->len);
	frame_encode(head->type, head->len, out);
	link_commit(l);
	l->used_ns = now_ns(l);
	l->out_payload = payload;
	l->out_payload_left = len;
	l->before_payload = link_queued(l);
	if (l->c.limits->bulk && l->accepted && !l->plaintext)
		tls_set_batch(l->tls, BATCH_BYTES);
	if (!l->blocked)
		(void)write_pending(l);
	l->wants_room |= l->out_payload_left > 0;
	return true;
}

bool link_holds_payload(const struct link *l)
{
	return l->out_payload_left > 0;
}

int link_stop_encrypting(struct link *l, struct err *err)
{
	flush(l);
	if (has_unsent(l))
		return err_set(err, -EIO, "cannot send the greeting");
	l->plaintext = true;
	return 0;
}

void link_hurry(struct link *l)
{
	if (!link_is_open(l) || l->blocked || l->wants_room)
		return;
	flush(l);
	if (!has_unsent(l) && !l->ending && !l->read_more) /* nothing is left for the end of the turn */
		loop_timer_set(l->c.loop, &l->soon, LOOP_NEVER);
}

static void release_pages(uint8_t *buffer, size_t len)
{
	size_t page = (size_t)sysconf(_SC_PAGESIZE), skip = page - (uintptr_t)buffer % page;

	if (len > skip + page)
		(void)madvise(buffer + skip, (len - skip) / page * page, MADV_DONTNEED);
}

static void release_if_idle(struct link *l)
{
	if (!l->used_ns || now_ns(l) - l->used_ns < IDLE_NS || l->in_len || has_unsent(l))
		return;
	l->used_ns = 0;
	tls_set_batch(l->tls, 0);
	release_pages(l->in, l->in_room);
	release_pages(l->out, l->c.limits->queue_bytes_max);
}

static void ping(struct link *l)
{
	release_if_idle(l);
	uint8_t *out = link_reserve(l, FRAME_HEADER_BYTES);

	if (!out)
		return;
	frame_encode(LINK_PING, 0, out);
	link_commit(l);
}

/* ---- in ---- */

static uint32_t body_max(const struct link *l)
{
	return l->state == LINK_OPEN ? l->c.limits->body_max : LINK_GREETING_MAX;
}

static int explain_frame(const struct link *l, int r, struct err *err)
{
	if (r == -EMSGSIZE)
		return err_set(err, r, "the peer sent a frame longer than %u bytes", (unsigned)body_max(l));
	if (r == -EPROTONOSUPPORT)
		return err_set(err, r, "the peer uses an unsupported frame version");
	return err_set(err, r, "the peer sent an invalid or corrupt frame");
}

void link_expect_payload(struct link *l, uint8_t *to, uint32_t len)
{
	CHECK(len > 0 && !l->in_payload_left && l->c.ops->payload);
	l->in_payload = to;
	l->in_payload_left = len;
	if (l->c.limits->bulk && !l->accepted && !l->plaintext)
		tls_set_batch(l->tls, BATCH_BYTES);
}

void link_discard_payload(struct link *l)
{
	l->in_payload = NULL;
}

/* @len more bytes of the payload are in place. */
static int advance_payload(struct link *l, size_t len, struct err *err)
{
	if (l->in_payload)
		l->in_payload += len;
	l->in_payload_left -= len;
	return l->in_payload_left ? 0 : l->c.ops->payload(l, err);
}

/* Moves what was read of the payload together with its frame, from l->in at *@at. */
static int take_payload(struct link *l, size_t *at, struct err *err)
{
	size_t len = MIN(l->in_len - *at, l->in_payload_left);

	if (l->in_payload)
		memcpy(l->in_payload, l->in + *at, len);
	*at += len;
	return advance_payload(l, len, err);
}

/* Hands on the whole frames in l->in. */
static int take_frames(struct link *l, struct err *err)
{
	struct frame f;
	size_t at = 0;
	int r;

	while ((r = frame_decode(l->in + at, l->in_len - at, body_max(l), &f)) == 0) {
		at += FRAME_HEADER_BYTES + f.len;
		if (f.type != LINK_PING) {
			l->used_ns = now_ns(l);
			r = l->c.ops->frame(l, &f, err);
		}
		if (!r && !l->ending && l->in_payload_left)
			r = take_payload(l, &at, err);
		if (r || l->ending)
			return r;
	}
	if (r != -EAGAIN)
		return explain_frame(l, r, err);
	if (at)
		l->frame_ns = now_ns(l);
	l->in_len -= at;
	memmove(l->in, l->in + at, l->in_len);
	return 0;
}

/* Room for the longest frame that may come now. */
static int make_room(struct link *l, struct err *err)
{
	size_t room = FRAME_HEADER_BYTES + body_max(l);

	if (l->in_room >= room)
		return 0;
	uint8_t *in = mem_resize(l->in, room, 1);
	if (!in)
		return err_set(err, -ENOMEM, "out of memory");
	l->in = in;
	l->in_room = room;
	return 0;
}

/* Reads into the payload's buffer, or into l->in. */
static ssize_t read_next(struct link *l, struct err *err)
{
	size_t room = l->in_room - l->in_len;

	if (l->in_payload_left)
		return l->in_payload ? read_some(l, l->in_payload, l->in_payload_left, err)
				     : read_some(l, l->in, MIN(room, l->in_payload_left), err);
	if (l->c.ops->payload)
		room = MIN(room, frame_bytes(l->in, l->in_len) - l->in_len + PEEK_BYTES);
	return read_some(l, l->in + l->in_len, room, err);
}

static void read_frames(struct link *l)
{
	struct err err = {0};

	l->read_more = false;
	for (int i = 0; i < READS_MAX && !l->ending; i++) {
		int r = make_room(l, &err);
		ssize_t n = r ? r : read_next(l, &err);
		if (n == -EAGAIN)
			return;
		if (n <= 0) {
			if (n == 0)
				(void)err_set(&err, -EPIPE, "the peer shut down the connection");
			fail(l, (int)n, &err);
			return;
		}
		if (!l->in_len && !l->in_payload_left)
			l->frame_ns = now_ns(l);
		l->heard_ns = now_ns(l);
		l->in_len += l->in_payload_left ? 0 : (size_t)n;
		r = l->in_payload_left ? advance_payload(l, (size_t)n, &err) : take_frames(l, &err);
		if (r)
			link_end(l, r, &err);
		if (!l->in_len && !l->in_payload_left && (l->plaintext || !tls_holds_more(l->tls)))
			return; /* mostly that was all; if not, the loop says so */
	}
	/* TLS may hold bytes that the socket has no more, so nobody else would say that there are some. */
	l->read_more = true;
	do_soon(l);
}

/* On a bulk link, the threads that wait for its data are woken once for all that has come. */
static void read_all(struct link *l)
{
	bool plugs = l->c.limits->bulk && !l->accepted;

	if (plugs)
		plug_begin();
	read_frames(l);
	if (plugs)
		plug_end();
}

/* ---- the way to OPEN ---- */

static int check_revoked(const struct link *l, struct err *err)
{
	char holder[TLS_HOLDER_MAX];

	if (!tls_is_revoked(l->c.tls, tls_peer(l->tls)))
		return 0;
	tls_holder_format(tls_peer(l->tls), holder);
	return err_set(err, -EACCES, "the peer %.200s is revoked", holder);
}

static void shake(struct link *l)
{
	struct err err = {0};
	int r = tls_handshake(l->tls, &err);

	if (r == -EAGAIN) {
		watch_for(l, tls_events(l->tls) == POLLOUT ? EPOLLOUT : EPOLLIN);
		return;
	}
	if (!r)
		r = check_revoked(l, &err);
	if (!r)
		l->out = mem_alloc(l->c.limits->queue_bytes_max);
	if (!r && !l->out)
		r = err_set(&err, -ENOMEM, "out of memory");
	if (r) {
		fail(l, r, &err);
		return;
	}
	set_state(l, LINK_GREETS);
	l->c.ops->greet(l);
	read_all(l); /* what came with the end of the handshake */
}

static void on_connected(struct link *l)
{
	socklen_t len = sizeof(int);
	struct err err = {0};
	int eno = 0;

	if (getsockopt(tls_fd(l->tls), SOL_SOCKET, SO_ERROR, &eno, &len) < 0)
		eno = errno;
	if (eno) {
		fail(l, err_set(&err, -eno, "%s", err_text(-eno)), &err);
		return;
	}
	set_state(l, LINK_SHAKES);
	shake(l);
}

static void on_ready(struct loop_watch *w, uint32_t events)
{
	struct link *l = CONTAINER_OF(w, struct link, watch);

	if (l->ending) {
		do_soon(l);
		return;
	}
	if (l->state == LINK_CONNECTS) {
		on_connected(l);
	} else if (l->state == LINK_SHAKES) {
		shake(l);
	} else {
		if (events & EPOLLOUT)
			l->blocked = false;
		read_all(l);
	}
	if (l->state >= LINK_GREETS && !l->broken) {
		flush(l); /* also what waited for bytes of the other side */
		if (!l->broken)
			watch_for(l, EPOLLIN | (l->blocked ? (uint32_t)EPOLLOUT : 0));
	}
}

static void on_soon(struct loop_timer *t)
{
	struct link *l = CONTAINER_OF(t, struct link, soon);

	if (l->read_more && !l->ending)
		read_all(l);
	if (l->state >= LINK_GREETS && !l->broken)
		flush(l);
	if (l->ending) {
		let_go(l);
		l->c.ops->closed(l, l->why, &l->err);
		return;
	}
	if (l->state >= LINK_GREETS)
		watch_for(l, EPOLLIN | (l->blocked ? (uint32_t)EPOLLOUT : 0));
}

/* ---- limits of time ---- */

static void check_open(struct link *l)
{
	const struct link_limits *m = l->c.limits;
	int64_t now = now_ns(l);
	struct err err = {0};

	if ((l->in_len || l->in_payload_left) && now - l->frame_ns > m->frame_ns)
		fail_late(l, "the peer did not finish a frame", m->frame_ns);
	else if (has_unsent(l) && now - l->queue_ns > m->frame_ns)
		fail_late(l, "the peer accepted no data", m->frame_ns);
	else if (now - l->heard_ns > m->silence_ns)
		fail_late(l, "nothing was received", m->silence_ns);
	else if (clock_wall_ns() / NS_PER_S >= tls_peer_expiry_s(l->tls))
		link_end(l, err_set(&err, -EACCES, "its certificate has expired since it connected"), &err);
	else if (check_revoked(l, &err) != 0)
		link_end(l, -EACCES, &err);
	else if (now - l->wrote_ns >= (m->ping_ns ? m->ping_ns : m->silence_ns / 4))
		ping(l);
}

static void set_check(struct link *l)
{
	const struct link_limits *m = l->c.limits;
	int64_t every = l->state == LINK_OPEN ? MIN(m->silence_ns, m->frame_ns) / 4 : m->greet_ns;

	if (l->state == LINK_OPEN && m->ping_ns)
		every = MIN(every, m->ping_ns);
	loop_timer_set(l->c.loop, &l->check, now_ns(l) + every);
}

static void on_check(struct loop_timer *t)
{
	struct link *l = CONTAINER_OF(t, struct link, check);

	if (l->ending)
		return;
	if (l->state == LINK_OPEN)
		check_open(l);
	else
		fail_late(l, states[l->state].missed, l->c.limits->greet_ns);
	set_check(l);
}

/* ---- life ---- */

static void note_address(struct link *l, const struct sockaddr *a, socklen_t len)
{
	char host[NI_MAXHOST], port[NI_MAXSERV];

	if (getnameinfo(a, len, host, sizeof host, port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV) != 0)
		(void)snprintf(l->address, sizeof l->address, "a socket");
	else
		(void)snprintf(l->address, sizeof l->address, strchr(host, ':') ? "[%s]:%s" : "%s:%s", host,
			       port);
}

/* Takes @fd on success. */
static int link_new(const struct link_config *c, int fd, bool accepted, const struct sockaddr *peer,
		    socklen_t len, struct link **ret)
{
	struct link *l = mem_calloc(1, sizeof *l);
	int on = 1;

	CHECK(c->limits->body_max >= LINK_GREETING_MAX);
	if (!l)
		return -ENOMEM;
	l->c = *c;
	l->accepted = accepted;
	l->state = accepted ? LINK_SHAKES : LINK_CONNECTS;
	l->began_ns = l->heard_ns = l->wrote_ns = loop_now_ns(c->loop);
	loop_watch_init(&l->watch, on_ready);
	loop_timer_init(&l->soon, on_soon);
	loop_timer_init(&l->check, on_check);
	note_address(l, peer, len);
	/* Small frames that others wait for; a socket that is no TCP has no such thing. */
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	int r = loop_watch(c->loop, &l->watch, fd, accepted ? EPOLLIN : EPOLLOUT);
	if (r == 0)
		r = (accepted ? tls_accept : tls_connect)(c->tls, fd, &l->c.wanted, &l->tls);
	if (r) {
		loop_unwatch(c->loop, &l->watch);
		(void)mem_free(l);
		return r;
	}
	if (c->limits->bulk)
		tls_tune_for_bulk(l->tls);
	set_check(l);
	*ret = l;
	return 0;
}

int link_connect(const struct link_config *c, const struct sockaddr *to, socklen_t to_len, struct link **ret)
{
	CLEANUP(fd_close) int fd = socket(to->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

	if (fd < 0 || (connect(fd, to, to_len) < 0 && errno != EINPROGRESS))
		return -errno;
	int r = link_new(c, fd, false, to, to_len, ret);
	if (r == 0)
		(void)fd_take(&fd);
	return r;
}

int link_accept(const struct link_config *c, int fd, struct link **ret)
{
	struct sockaddr_storage peer = {0};
	socklen_t len = sizeof peer;

	if (getpeername(fd, (struct sockaddr *)&peer, &len) < 0)
		return -errno;
	return link_new(c, fd, true, (const struct sockaddr *)&peer, len, ret);
}

struct link *link_free(struct link *l)
{
	if (!l)
		return NULL;
	let_go(l);
	if (l->plaintext) /* the other side could not read a TLS alert */
		(void)shutdown(tls_fd(l->tls), SHUT_RDWR);
	l->tls = tls_conn_free(l->tls);
	l->in = mem_free(l->in);
	l->out = mem_free(l->out);
	return mem_free(l);
}

void link_open(struct link *l)
{
	if (l->ending)
		return;
	set_state(l, LINK_OPEN);
	l->heard_ns = now_ns(l);
	set_check(l);
}

void link_hand_over(struct link *l, const struct link_ops *ops, void *owner)
{
	l->c.ops = ops;
	l->c.owner = owner;
}

void link_narrow(struct link *l, const struct link_limits *limits)
{
	CHECK(l->state == LINK_GREETS && limits->queue_bytes_max <= l->c.limits->queue_bytes_max);
	l->c.limits = limits;
}

void link_retime(struct link *l, const struct link_limits *limits)
{
	CHECK(limits->queue_bytes_max == l->c.limits->queue_bytes_max);
	l->c.limits = limits;
	l->heard_ns = now_ns(l);
	if (l->state == LINK_OPEN && !l->ending)
		set_check(l);
}

void *link_owner(const struct link *l)
{
	return l->c.owner;
}

bool link_is_open(const struct link *l)
{
	return l->state == LINK_OPEN && !l->ending;
}

bool link_was_accepted(const struct link *l)
{
	return l->accepted;
}

const struct tls_name *link_peer(const struct link *l)
{
	return tls_peer(l->tls);
}

size_t link_queued(const struct link *l)
{
	return l->out_tail - l->out_head;
}

const char *link_address(const struct link *l)
{
	return l->address;
}
