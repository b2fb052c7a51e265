/*
 * The sending side of the TCP transport. It connects on demand, resumes calls after a reconnect, and remembers which
 * nodes are down.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/peer/tcp.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/frame/resolve.h"
#include "common/message.h"

#define RESTART_NS   (300 * NS_PER_MS) /* calls wait so long for a node whose worker may be restarting */
#define RECONNECT_NS (20 * NS_PER_MS)  /* between attempts meanwhile */
#define TICK_NS \
	(500 * NS_PER_MS) /* between checks of timeouts, and between attempts to reach a node that is down */
#define IDLE_NS (60 * NS_PER_S)

struct client {
	struct peer_transport transport;
	struct loop *loop;
	const struct peer_tcp_config *config;
	struct link_limits limits, quiet_limits;
	struct list connections;
	uint64_t calls;
};

struct connection {
	struct list entry;
	struct client *client;
	Larder__V1__ClusterNode *node; /* owned */
	struct link *link;             /* NULL between attempts */
	struct loop_timer timer;
	struct list unsent, sent; /* calls */
	int64_t used_ns;
	int64_t failing_ns; /* first failure since a call was last answered; 0: none */
	bool quiet;         /* the link has no calls, so the server need not ping often */
	bool down;          /* calls are refused until a link opens */
};

static int64_t now_ns(const struct connection *c)
{
	return loop_now_ns(c->client->loop);
}

static void complete(struct peer_call *call, enum peer_result result)
{
	list_remove(&call->link);
	call->done(call, result);
}

static void send_calls(struct link *l)
{
	struct connection *c = link_owner(l);
	uint8_t request[PEER_REQUEST_MAX];

	while (link_is_open(l) && !list_empty(&c->unsent)) {
		struct peer_call *call = LIST_ENTRY(c->unsent.next, struct peer_call, link);
		if (!peer_tcp_send(l, PEER_REQUEST, call->number, request,
				   peer_request_encode(&call->request, request)))
			return;
		list_remove(&call->link);
		list_push_back(&c->sent, &call->link);
	}
}

static void on_failure(struct connection *c, int why, const struct err *err)
{
	list_for_each_safe (l, next, &c->sent) {
		list_remove(l);
		list_push_back(&c->unsent, l);
	}
	c->link = link_free(c->link);
	c->quiet = false;
	if (!c->failing_ns)
		c->failing_ns = now_ns(c);
	loop_timer_set(c->client->loop, &c->timer, now_ns(c) + TICK_NS);
	if (c->down)
		return;
	if (why != -ETIMEDOUT && now_ns(c) - c->failing_ns < RESTART_NS) {
		loop_timer_set(c->client->loop, &c->timer, now_ns(c) + RECONNECT_NS);
		return;
	}
	c->down = true;
	log_write(list_empty(&c->unsent) ? LOG_INFO : LOG_WARN,
		  "peer is unreachable; its data is read from other nodes or the store",
		  LOG_STR("node", c->node->name), LOG_STR("address", c->node->info->data_address),
		  LOG_STR("error", err_words(err, why)), NULL);
	while (!list_empty(&c->unsent))
		complete(LIST_ENTRY(c->unsent.next, struct peer_call, link), PEER_UNREACHABLE);
}

static void on_closed(struct link *l, int why, const struct err *err)
{
	const struct err copy = *err; /* the original is freed with the link */

	on_failure(link_owner(l), why, &copy);
}

static void on_authenticated(struct link *l)
{
	peer_tcp_send_hello(l, ((struct connection *)link_owner(l))->client->config->plaintext);
}

static int on_hello(struct connection *c, const struct frame *f, struct err *err)
{
	bool plaintext = false;

	int r = peer_tcp_read_hello(f, &plaintext, err);
	if (!r && plaintext && c->client->config->plaintext)
		r = link_stop_encrypting(c->link, err);
	if (r)
		return r;
	link_open(c->link);
	if (c->down)
		log_write(LOG_INFO, "peer is reachable again", LOG_STR("node", c->node->name), NULL);
	c->down = false;
	if (list_empty(&c->unsent))
		c->failing_ns = 0;
	send_calls(c->link);
	return 0;
}

static struct peer_call *find_call(struct connection *c, uint64_t number)
{
	list_for_each (l, &c->sent)
		if (LIST_ENTRY(l, struct peer_call, link)->number == number)
			return LIST_ENTRY(l, struct peer_call, link);
	return NULL;
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct connection *c = link_owner(l);

	if (!link_is_open(l))
		return on_hello(c, f, err);
	if (f->len <= PEER_CALL_BYTES || (f->type != PEER_DATA && f->type != PEER_END))
		return err_set(err, -EPROTO, "unexpected frame of type %u and %u bytes", f->type, f->len);
	struct peer_call *call = find_call(c, get_le64(f->body));
	const uint8_t *bytes = f->body + PEER_CALL_BYTES;
	uint32_t len = f->len - PEER_CALL_BYTES;
	if (!call) /* cancelled */
		return 0;
	if (f->type == PEER_END) {
		c->failing_ns = 0;
		bool redirects = bytes[0] == PEER_REDIRECT && len > sizeof call->redirect;
		call->redirect = redirects ? get_le64(bytes + 1) : 0;
		complete(call, redirects ? PEER_REDIRECT : MIN(bytes[0], (uint8_t)PEER_FAILED));
		return 0;
	}
	if (len > call->request.length)
		return err_set(err, -EPROTO, "the peer sent more data than was requested");
	call->request.offset += len;
	call->request.length -= len;
	call->progress_ns = c->used_ns = now_ns(c);
	call->data(call, bytes, len);
	return 0;
}

static const struct link_ops ops = {
	.greet = on_authenticated, .frame = on_frame, .room = send_calls, .closed = on_closed};

static void connect_link(struct connection *c)
{
	const struct link_config config = {.loop = c->client->loop,
					   .tls = c->client->config->tls,
					   .limits = &c->client->limits,
					   .ops = &ops,
					   .owner = c,
					   .wanted = {.roles = TLS_NODE, .name = c->node->name}};
	struct sockaddr_storage to;
	socklen_t len = 0;
	struct err err = {0};

	int r = config.tls ? resolve_numeric(c->node->info->data_address, &to, &len, &err)
			   : err_set(&err, -EAGAIN, "this node has no certificate yet");
	if (!r)
		r = link_connect(&config, (const struct sockaddr *)&to, len, &c->link);
	if (r)
		on_failure(c, r, &err);
}

static void client_cancel(struct peer_transport *t, struct peer_call *call)
{
	struct connection *c = call->connection;

	(void)t;
	list_remove(&call->link);
	if (c->link && link_is_open(c->link)) /* if the queue is full, the data arrives and is ignored */
		(void)peer_tcp_send(c->link, PEER_CANCEL, call->number, NULL, 0);
}

static void expire_calls(struct connection *c, struct list *calls)
{
	list_for_each_safe (l, next, calls) {
		struct peer_call *call = LIST_ENTRY(l, struct peer_call, link);
		if (now_ns(c) - call->progress_ns < call->timeout_ns)
			continue;
		client_cancel(NULL, call);
		call->done(call, PEER_FAILED);
	}
}

static void on_timer(struct loop_timer *timer)
{
	struct connection *c = CONTAINER_OF(timer, struct connection, timer);

	if (now_ns(c) - c->used_ns > IDLE_NS && list_empty(&c->sent) && list_empty(&c->unsent)) {
		list_remove(&c->entry);
		(void)link_free(c->link);
		larder__v1__cluster_node__free_unpacked(c->node, NULL);
		(void)mem_free(c);
		return;
	}
	if (!c->quiet && c->link && link_is_open(c->link) && list_empty(&c->sent) && list_empty(&c->unsent)) {
		c->quiet = true;
		link_retime(c->link, &c->client->quiet_limits);
	}
	loop_timer_set(c->client->loop, timer, now_ns(c) + (c->quiet ? PEER_QUIET_PING_NS : TICK_NS));
	expire_calls(c, &c->sent);
	expire_calls(c, &c->unsent);
	if (!c->link)
		connect_link(c);
}

static struct connection *connection_to(struct client *client, const Larder__V1__ClusterNode *node)
{
	list_for_each (l, &client->connections) {
		struct connection *c = LIST_ENTRY(l, struct connection, entry);
		if (c->node->id == node->id && c->node->incarnation == node->incarnation &&
		    strcmp(c->node->info->data_address, node->info->data_address) == 0)
			return c;
	}
	struct connection *c = mem_calloc(1, sizeof *c);
	if (c)
		c->node = message_copy(&node->base);
	if (!c || !c->node)
		return mem_free(c);
	c->client = client;
	list_init(&c->unsent);
	list_init(&c->sent);
	list_push_front(&client->connections, &c->entry);
	loop_timer_init(&c->timer, on_timer);
	loop_timer_set(client->loop, &c->timer, now_ns(c));
	return c;
}

static bool client_start(struct peer_transport *t, const Larder__V1__ClusterNode *node,
			 struct peer_call *call)
{
	struct client *client = (struct client *)t;
	struct connection *c = connection_to(client, node);

	if (!c)
		return false;
	c->used_ns = call->progress_ns = now_ns(c);
	if (c->down)
		return false;
	if (c->quiet) {
		c->quiet = false;
		link_retime(c->link, &client->limits);
		loop_timer_set(client->loop, &c->timer, now_ns(c) + TICK_NS);
	}
	call->connection = c;
	call->number = ++client->calls;
	list_push_back(&c->unsent, &call->link);
	if (c->link)
		send_calls(c->link);
	return true;
}

struct peer_transport *peer_tcp_client_new(struct loop *loop, const struct peer_tcp_config *config)
{
	struct client *c = mem_alloc(sizeof *c);

	if (!c)
		return NULL;
	*c = (struct client){.transport = {client_start, client_cancel}, .loop = loop, .config = config};
	c->limits = (struct link_limits){.body_max = PEER_CALL_BYTES + PEER_CHUNK_BYTES,
					 .queue_bytes_max = 64u << 10,
					 .greet_ns = 2 * config->timeout_ns,
					 .frame_ns = 10 * config->timeout_ns,
					 .silence_ns = config->timeout_ns,
					 .bulk = true,
					 .ping_ns = 5 * NS_PER_S};
	c->quiet_limits = c->limits;
	c->quiet_limits.silence_ns = MAX(config->timeout_ns, PEER_QUIET_SILENCE_NS);
	list_init(&c->connections);
	return &c->transport;
}
