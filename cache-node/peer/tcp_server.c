/*
 * The receiving side of the TCP transport.
 */
#include <errno.h>
#include <stdatomic.h>

#include "cache-node/peer/tcp.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/frame/listener.h"

#define CONTENDED_READERS 4u             /* from so many connections on, readers are asked to spread out */
#define QUIET_AFTER_NS    (2 * NS_PER_S) /* without a call; by then the client expects no pings */

_Static_assert(FRAME_HEADER_BYTES + PEER_CALL_BYTES <= PEER_HEADROOM,
	       "a frame is built in front of its chunk");

#define LIMITS(ping)                                                                                        \
	{                                                                                                   \
		.body_max = PEER_CALL_BYTES + PEER_REQUEST_MAX, .queue_bytes_max = 2 * PEER_DATA_FRAME_MAX, \
		.greet_ns = 5 * NS_PER_S, .frame_ns = 10 * NS_PER_S, .silence_ns = PEER_QUIET_SILENCE_NS,   \
		.bulk = true, .ping_ns = (ping)                                                             \
	}

static const struct link_limits limits = LIMITS(150 * NS_PER_MS), quiet_limits = LIMITS(PEER_QUIET_PING_NS);

struct connection {
	struct peer_channel channel;
	struct peer_tcp_server *server;
	struct link *link;
	struct loop_task adopt;
	int fd; /* until the link has it */
	struct loop_timer idle;
	bool quiet;    /* pings are rare */
	bool was_used; /* since the timer was set */
};

static void on_idle(struct loop_timer *timer)
{
	struct connection *c = CONTAINER_OF(timer, struct connection, idle);

	c->quiet = !c->was_used && !c->channel.count;
	c->was_used = c->channel.count > 0;
	if (c->quiet)
		link_retime(c->link, &quiet_limits);
	else
		loop_timer_set(c->server->loop, timer, loop_now_ns(c->server->loop) + QUIET_AFTER_NS);
}

static void note_use(struct connection *c)
{
	c->was_used = true;
	if (!c->quiet)
		return;
	c->quiet = false;
	link_retime(c->link, &limits);
	loop_timer_set(c->server->loop, &c->idle, loop_now_ns(c->server->loop) + QUIET_AFTER_NS);
}

static bool send_data(struct peer_channel *ch, uint64_t call, uint8_t *bytes, uint32_t len)
{
	uint8_t *body = bytes - PEER_CALL_BYTES;

	put_le64(body, call);
	if (!link_send_in_place(((struct connection *)ch)->link, PEER_DATA, body - FRAME_HEADER_BYTES,
				PEER_CALL_BYTES + len))
		return false;
	(void)atomic_fetch_add(&ch->service->sent_bytes, len);
	return true;
}

static bool send_end(struct peer_channel *ch, uint64_t call, enum peer_result result, uint64_t redirect)
{
	bool contended = result == PEER_OK && atomic_load(&ch->service->readers) >= CONTENDED_READERS;
	uint8_t body[1 + sizeof redirect] = {(uint8_t)(contended ? PEER_CONTENDED : result)};

	put_le64(body + 1, redirect);
	return peer_tcp_send(((struct connection *)ch)->link, PEER_END, call, body,
			     result == PEER_REDIRECT ? sizeof body : 1);
}

/* Returns whether @l was still in its handshake. */
static bool forget_handshake(struct peer_tcp_server *s, const struct link *l)
{
	size_t before = s->handshake_count;

	s->handshake_count = 0;
	for (size_t i = 0; i < before; i++)
		if (s->handshakes[i] != l)
			s->handshakes[s->handshake_count++] = s->handshakes[i];
	return s->handshake_count < before;
}

static void on_closed(struct link *l, int why, const struct err *err)
{
	struct connection *c = link_owner(l);
	struct peer_tcp_server *s = c->server;
	uint32_t more;

	if ((forget_handshake(s, l) || why == -EPROTO || why == -EMSGSIZE || why == -EBADMSG) &&
	    log_is_due(&s->refusals, loop_now_ns(s->loop), &more))
		log_write(LOG_WARN, "closed a connection to the peer cache port",
			  LOG_STR("address", link_address(l)), LOG_STR("error", err_words(err, why)),
			  LOG_INT("more", more), NULL);
	loop_timer_set(s->loop, &c->idle, LOOP_NEVER);
	peer_channel_done(&c->channel);
	(void)link_free(l);
	(void)mem_free(c);
}

static void on_authenticated(struct link *l)
{
	(void)forget_handshake(((struct connection *)link_owner(l))->server, l);
}

static int on_hello(struct connection *c, const struct frame *f, struct err *err)
{
	bool plaintext = false;

	int r = peer_tcp_read_hello(f, &plaintext, err);
	if (r)
		return r;
	plaintext &= c->server->config->plaintext;
	peer_tcp_send_hello(c->link, plaintext);
	link_open(c->link);
	if (get_le32(f->body + 4) & PEER_HELLO_QUIET)
		loop_timer_set(c->server->loop, &c->idle, loop_now_ns(c->server->loop) + QUIET_AFTER_NS);
	return plaintext ? link_stop_encrypting(c->link, err) : 0;
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct connection *c = link_owner(l);

	if (!link_is_open(l))
		return on_hello(c, f, err);
	if (f->len < PEER_CALL_BYTES || (f->type != PEER_REQUEST && f->type != PEER_CANCEL))
		return err_set(err, -EPROTO, "unexpected frame of type %u and %u bytes", f->type, f->len);
	note_use(c);
	if (f->type == PEER_CANCEL) {
		peer_reply_cancel(&c->channel, get_le64(f->body));
		return 0;
	}
	int r = peer_reply_start(&c->channel, get_le64(f->body), f->body + PEER_CALL_BYTES,
				 f->len - PEER_CALL_BYTES);
	return r ? err_set(err, r, "cannot accept more requests: %s", err_text(r)) : 0;
}

static void on_room(struct link *l)
{
	peer_channel_resume(link_owner(l));
}

static const struct link_ops ops = {
	.greet = on_authenticated, .frame = on_frame, .room = on_room, .closed = on_closed};

static void on_adopt(struct loop_task *task)
{
	struct connection *c = CONTAINER_OF(task, struct connection, adopt);
	struct peer_tcp_server *s = c->server;
	const struct link_config config = {.loop = s->loop,
					   .tls = s->config->tls,
					   .limits = &limits,
					   .ops = &ops,
					   .owner = c,
					   .wanted = {.roles = TLS_NODE}};

	if (link_accept(&config, c->fd, &c->link) != 0) {
		(void)fd_close(c->fd);
		(void)mem_free(c);
		return;
	}
	if (s->handshake_count == LENGTH(s->handshakes))
		on_closed(s->handshakes[listener_whom_to_drop(s->handshakes, s->handshake_count)], -EUSERS,
			  NULL);
	s->handshakes[s->handshake_count++] = c->link;
}

void peer_tcp_server_adopt(struct peer_tcp_server *s, int fd)
{
	struct connection *c = mem_alloc(sizeof *c);

	if (!c) {
		(void)fd_close(fd);
		return;
	}
	*c = (struct connection){
		.channel = {.service = s->service, .loop = s->loop, .data = send_data, .end = send_end},
		.server = s,
		.fd = fd};
	peer_channel_init(&c->channel);
	loop_timer_init(&c->idle, on_idle);
	loop_task_init(&c->adopt, on_adopt);
	loop_post(s->loop, &c->adopt);
}
