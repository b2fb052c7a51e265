/*
 * The receiving side of the TCP transport.
 */
#include <errno.h>
#include <stdatomic.h>

#include "cache-node/peer/sender.h"
#include "cache-node/peer/tcp.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/frame/listener.h"

#define QUIET_AFTER_NS (2 * NS_PER_S) /* without a call; by then the client expects no pings */
#define STALL_MAX_NS \
	(5 * NS_PER_S) /* of an RDMA write: the fallback must come before the client's call times out */

#define LIMITS(ping)                                                                         \
	{.body_max = PEER_CALL_BYTES + PEER_OFFER_MAX + PEER_REQUEST_MAX + PEER_RECORDS_MAX, \
	 .queue_bytes_max = 64u << 10,                                                       \
	 .greet_ns = 5 * NS_PER_S,                                                           \
	 .frame_ns = 10 * NS_PER_S,                                                          \
	 .silence_ns = PEER_QUIET_SILENCE_NS,                                                \
	 .bulk = true,                                                                       \
	 .ping_ns = (ping)}

static const struct link_limits limits = LIMITS(150 * NS_PER_MS), quiet_limits = LIMITS(PEER_QUIET_PING_NS);

struct connection {
	struct peer_sender sender;
	uint32_t flags; /* that both greetings have */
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
	bool busy = peer_sender_is_busy(&c->sender);

	c->quiet = !c->was_used && !busy;
	c->was_used = busy;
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
	peer_sender_done(&c->sender);
	(void)link_free(l);
	(void)mem_free(c);
}

static void on_authenticated(struct link *l)
{
	(void)forget_handshake(((struct connection *)link_owner(l))->server, l);
}

static size_t encode_addresses(struct peer_tcp_config *config, uint8_t out[PEER_ADDRESSES_BYTES_MAX])
{
	LOCK_GUARD(&config->addresses_lock);
	return peer_addresses_encode(&config->addresses, out);
}

static int on_hello(struct connection *c, const struct frame *f, struct err *err)
{
	uint8_t addresses[PEER_ADDRESSES_BYTES_MAX];

	int r = peer_tcp_read_hello(f, c->server->config, &c->flags, err);
	if (r)
		return r;
	const char *node = link_peer(c->link)->name;
	c->sender.channel.reader = crc32c(0, node, strlen(node));
	peer_tcp_send_hello(c->link, c->flags, addresses, encode_addresses(c->server->config, addresses));
	link_open(c->link);
	loop_timer_set(c->server->loop, &c->idle, loop_now_ns(c->server->loop) + QUIET_AFTER_NS);
	return c->flags & PEER_HELLO_PLAINTEXT ? link_stop_encrypting(c->link, err) : 0;
}

static int on_request(struct connection *c, const struct frame *f, struct err *err)
{
	const uint8_t *body = f->body + PEER_CALL_BYTES;
	size_t len = f->len - PEER_CALL_BYTES, offer_len = 0;
	struct peer_offer offer;

	if (f->type == PEER_OFFER && peer_offer_decode(body, len, &offer, &offer_len) != 0)
		return err_set(err, -EPROTO, "the peer sent an invalid RDMA offer");
	if (len - offer_len > PEER_REQUEST_MAX && body[offer_len] != PEER_LOG_APPEND)
		return err_set(err, -EMSGSIZE, "the peer sent a request longer than %u bytes",
			       PEER_REQUEST_MAX);
	int r = peer_sender_start(&c->sender, get_le64(f->body), offer_len ? &offer : NULL, body + offer_len,
				  len - offer_len);
	return r ? err_set(err, r, "cannot accept more requests: %s", err_text(r)) : 0;
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct connection *c = link_owner(l);
	bool is_request = f->type == PEER_REQUEST || (f->type == PEER_OFFER && c->flags & PEER_HELLO_RDMA);

	if (!link_is_open(l))
		return on_hello(c, f, err);
	if (f->len < PEER_CALL_BYTES || (!is_request && f->type != PEER_CANCEL))
		return err_set(err, -EPROTO, "unexpected frame of type %u and %u bytes", f->type, f->len);
	note_use(c);
	if (is_request)
		return on_request(c, f, err);
	peer_sender_cancel(&c->sender, get_le64(f->body));
	return 0;
}

static void on_room(struct link *l)
{
	peer_sender_resume(&((struct connection *)link_owner(l))->sender);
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
	c->sender.link = c->link;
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
	*c = (struct connection){.server = s, .fd = fd};
	peer_sender_init(&c->sender, s->replier, s->rdma, MIN(2 * s->config->timeout_ns, STALL_MAX_NS));
	loop_timer_init(&c->idle, on_idle);
	loop_task_init(&c->adopt, on_adopt);
	loop_post(s->loop, &c->adopt);
}
