/*
 * The sending side of the TCP transport. It connects on demand to each address of a node, spreads calls over these connections,
 * resumes calls after a reconnect, and remembers which nodes are down.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/peer/receiver.h"
#include "cache-node/peer/tcp.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/jitter.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/frame/resolve.h"
#include "common/message.h"

#define RESTART_NS   (300 * NS_PER_MS) /* calls wait so long for a node whose worker may be restarting */
#define RECONNECT_NS (20 * NS_PER_MS)  /* between attempts meanwhile */
#define TICK_NS \
	(500 * NS_PER_MS) /* between checks of timeouts, and between attempts to reach a node that is down */
#define OTHER_ADDRESS_NS (3 * NS_PER_S) /* between attempts to reach another address of a node */
#define BACKOFF_MAX_NS   (3 * NS_PER_S)
#define IDLE_NS          (60 * NS_PER_S)

struct client {
	struct peer_transport transport;
	struct loop *loop;
	const struct peer_tcp_config *config;
	struct peer_rdma *rdma;
	struct link_limits limits, quiet_limits;
	struct list peers;
};

struct connection {
	struct peer_receiver receiver;
	struct peer *peer;
	char *address;     /* owned */
	struct link *link; /* NULL between attempts */
	struct loop_timer timer;
	int64_t failing_ns; /* first failure since a call was last answered; 0: none */
	bool quiet;         /* the link has no calls, so the server need not ping often */
	bool down;          /* calls are refused until a link opens */
	uint32_t flags;     /* that both greetings have */
};

struct peer {
	struct list entry;
	struct client *client;
	Larder__V1__ClusterNode *node; /* owned */
	int64_t used_ns;
	/* The first goes to the address that the masters know, and decides whether the node is down. */
	struct connection *connections[1 + PEER_ADDRESSES_MAX];
	size_t count;
};

static int64_t now_ns(const struct connection *c)
{
	return loop_now_ns(c->receiver.loop);
}

static void set_timer(struct connection *c, int64_t after_ns)
{
	loop_timer_set(c->receiver.loop, &c->timer, now_ns(c) + after_ns);
}

static bool has_calls(const struct connection *c)
{
	return !list_empty(&c->receiver.sent) || !list_empty(&c->receiver.unsent);
}

static bool is_open(const struct connection *c)
{
	return c->link && link_is_open(c->link);
}

static void add_call(struct connection *c, struct peer_call *call)
{
	if (c->quiet) {
		c->quiet = false;
		link_retime(c->link, &c->peer->client->limits);
		set_timer(c, TICK_NS);
	}
	peer_receiver_add(&c->receiver, call);
}

/* Moves the calls of a connection that is down to the node's first one, or fails them if that is down too. */
static void give_up_calls(struct connection *c)
{
	struct connection *first = c->peer->connections[0];

	while (!list_empty(&c->receiver.unsent)) {
		struct peer_call *call = LIST_ENTRY(c->receiver.unsent.next, struct peer_call, link);
		list_remove(&call->link);
		if (first->down)
			call->done(call, PEER_UNREACHABLE);
		else
			add_call(first, call);
	}
}

static void drop_link(struct connection *c)
{
	peer_receiver_close(&c->receiver);
	c->link = link_free(c->link);
	c->quiet = false;
}

static void on_failure(struct connection *c, int why, const struct err *err)
{
	bool is_first = c == c->peer->connections[0];

	drop_link(c);
	if (!c->failing_ns || c->receiver.answered)
		c->failing_ns = now_ns(c);
	c->receiver.answered = false;
	/* A node that does not answer in time may be overloaded, and each handshake adds to that. */
	int64_t backoff_ns =
		why == -ETIMEDOUT ? with_jitter(MIN((now_ns(c) - c->failing_ns) / 2, BACKOFF_MAX_NS)) : 0;
	set_timer(c, is_first ? TICK_NS + backoff_ns : OTHER_ADDRESS_NS);
	if (c->down)
		return;
	if (is_first && why != -ETIMEDOUT && now_ns(c) - c->failing_ns < RESTART_NS) {
		set_timer(c, RECONNECT_NS);
		return;
	}
	c->down = true;
	log_write(
		has_calls(c) || !is_first ? LOG_WARN : LOG_INFO,
		is_first
			? "peer is unreachable; its data is read from other nodes or the store"
			: "peer is unreachable at one of its --peer-interfaces; its other addresses are used",
		LOG_STR("node", c->peer->node->name), LOG_STR("address", c->address),
		LOG_STR("error", err_words(err, why)), NULL);
	give_up_calls(c);
}

static void on_closed(struct link *l, int why, const struct err *err)
{
	const struct err copy = *err; /* the original is freed with the link */

	on_failure(link_owner(l), why, &copy);
}

static void on_authenticated(struct link *l)
{
	const struct connection *c = link_owner(l);

	peer_tcp_send_hello(l, peer_tcp_flags(c->peer->client->config), NULL, 0);
}

static void on_timer(struct loop_timer *timer);

/* Does nothing if there is one already, or if memory is exhausted. */
static void add_connection(struct peer *p, const char *address)
{
	for (size_t i = 0; i < p->count; i++)
		if (strcmp(p->connections[i]->address, address) == 0)
			return;
	struct connection *c = p->count < LENGTH(p->connections) ? mem_calloc(1, sizeof *c) : NULL;
	if (c)
		c->address = mem_strdup(address);
	if (!c || !c->address) {
		(void)mem_free(c);
		return;
	}
	c->peer = p;
	peer_receiver_init(&c->receiver, p->client->loop, p->client->rdma, p->node->name);
	loop_timer_init(&c->timer, on_timer);
	set_timer(c, 0);
	p->connections[p->count++] = c;
}

static int on_hello(struct connection *c, const struct frame *f, struct err *err)
{
	struct peer_addresses others = {0};

	int r = peer_tcp_read_hello(f, c->peer->client->config, &c->flags, err);
	if (!r && peer_addresses_decode(f->body + PEER_HELLO_BYTES, f->len - PEER_HELLO_BYTES, &others) != 0)
		r = err_set(err, -EPROTO, "the peer's greeting has an invalid list of addresses");
	if (!r && c->flags & PEER_HELLO_PLAINTEXT)
		r = link_stop_encrypting(c->link, err);
	if (r)
		return r;
	link_open(c->link);
	if (c->down)
		log_write(LOG_INFO, "peer is reachable again", LOG_STR("node", c->peer->node->name),
			  LOG_STR("address", c->address), NULL);
	c->down = false;
	if (!has_calls(c))
		c->failing_ns = 0;
	set_timer(c, TICK_NS);
	peer_receiver_open(&c->receiver, c->link, c->flags & PEER_HELLO_RDMA);
	for (size_t i = 0; i < others.count; i++)
		if (!resolve_socket_path(others.items[i]))
			add_connection(c->peer, others.items[i]);
	return 0;
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct connection *c = link_owner(l);

	return link_is_open(l) ? peer_receiver_frame(&c->receiver, f, err) : on_hello(c, f, err);
}

static int on_payload(struct link *l, struct err *err)
{
	return peer_receiver_payload(&((struct connection *)link_owner(l))->receiver, err);
}

static void on_room(struct link *l)
{
	peer_receiver_send(&((struct connection *)link_owner(l))->receiver);
}

static const struct link_ops ops = {.greet = on_authenticated,
				    .frame = on_frame,
				    .payload = on_payload,
				    .room = on_room,
				    .closed = on_closed};

static void connect_link(struct connection *c)
{
	const struct client *client = c->peer->client;
	const struct link_config config = {.loop = client->loop,
					   .tls = client->config->tls,
					   .limits = &client->limits,
					   .ops = &ops,
					   .owner = c,
					   .wanted = {.roles = TLS_NODE, .name = c->peer->node->name}};
	struct sockaddr_storage to;
	socklen_t len = 0;
	struct err err = {0};

	int r = config.tls ? resolve_numeric(c->address, &to, &len, &err)
			   : err_set(&err, -EAGAIN, "this node has no certificate yet");
	if (!r)
		r = link_connect(&config, (const struct sockaddr *)&to, len, &c->link);
	if (r)
		on_failure(c, r, &err);
}

static void client_cancel(struct peer_transport *t, struct peer_call *call)
{
	(void)t;
	peer_receiver_cancel(call->connection, call);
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

static bool is_idle(const struct peer *p)
{
	for (size_t i = 0; i < p->count; i++)
		if (has_calls(p->connections[i]))
			return false;
	return loop_now_ns(p->client->loop) - p->used_ns > IDLE_NS;
}

static void peer_free(struct peer *p)
{
	for (size_t i = 0; i < p->count; i++) {
		struct connection *c = p->connections[i];
		drop_link(c);
		peer_receiver_done(&c->receiver);
		loop_timer_set(p->client->loop, &c->timer, LOOP_NEVER);
		(void)mem_free(c->address);
		(void)mem_free(c);
	}
	list_remove(&p->entry);
	if (p->node)
		larder__v1__cluster_node__free_unpacked(p->node, NULL);
	(void)mem_free(p);
}

static void on_timer(struct loop_timer *timer)
{
	struct connection *c = CONTAINER_OF(timer, struct connection, timer);

	if (is_idle(c->peer)) {
		peer_free(c->peer);
		return;
	}
	if (!c->quiet && is_open(c) && !has_calls(c)) {
		c->quiet = true;
		link_retime(c->link, &c->peer->client->quiet_limits);
		peer_receiver_trim(&c->receiver);
	}
	set_timer(c, c->quiet ? PEER_QUIET_PING_NS : TICK_NS);
	expire_calls(c, &c->receiver.sent);
	expire_calls(c, &c->receiver.unsent);
	if (!c->link)
		connect_link(c);
}

static struct peer *peer_for(struct client *client, const Larder__V1__ClusterNode *node)
{
	list_for_each (l, &client->peers) {
		struct peer *p = LIST_ENTRY(l, struct peer, entry);
		if (p->node->id == node->id && p->node->incarnation == node->incarnation &&
		    strcmp(p->node->info->data_address, node->info->data_address) == 0)
			return p;
	}
	struct peer *p = mem_calloc(1, sizeof *p);
	if (!p)
		return NULL;
	p->client = client;
	p->node = message_copy(&node->base);
	list_push_front(&client->peers, &p->entry);
	if (p->node)
		add_connection(p, node->info->data_address);
	if (p->count)
		return p;
	peer_free(p);
	return NULL;
}

static uint64_t bytes_due(const struct connection *c)
{
	uint64_t bytes = 0;

	list_for_each (l, &c->receiver.sent)
		bytes += LIST_ENTRY(l, struct peer_call, link)->request.length;
	return list_empty(&c->receiver.unsent) ? bytes : UINT64_MAX;
}

/* The connection with the fewest bytes to come, so that a faster interface gets more calls. */
static struct connection *choose_connection(const struct peer *p)
{
	struct connection *best = p->connections[0];
	uint64_t least = p->count > 1 ? bytes_due(best) : 0;

	for (size_t i = 1; least && i < p->count; i++) {
		uint64_t bytes = is_open(p->connections[i]) ? bytes_due(p->connections[i]) : UINT64_MAX;
		if (bytes < least) {
			best = p->connections[i];
			least = bytes;
		}
	}
	return best;
}

static bool client_start(struct peer_transport *t, const Larder__V1__ClusterNode *node,
			 struct peer_call *call)
{
	struct client *client = (struct client *)t;
	struct peer *p = peer_for(client, node);

	if (!p)
		return false;
	p->used_ns = call->progress_ns = loop_now_ns(client->loop);
	if (p->connections[0]->down)
		return false;
	add_call(choose_connection(p), call);
	return true;
}

static const char *fallback_of(const struct connection *c)
{
	if (!c->peer->client->config->rdma || c->receiver.rdma_state == PEER_RDMA_ON)
		return "";
	if (!(c->flags & PEER_HELLO_RDMA))
		return "that node runs without --rdma";
	return c->receiver.fallback[0] ? c->receiver.fallback : "the RDMA probe has not finished";
}

void peer_tcp_client_visit(struct peer_transport *t, peer_link_visit_fn *visit, void *ctx)
{
	list_for_each (l, &((struct client *)t)->peers) {
		const struct peer *p = LIST_ENTRY(l, struct peer, entry);
		for (size_t i = 0; i < p->count; i++) {
			const struct connection *c = p->connections[i];
			const char *transport = c->receiver.rdma_state == PEER_RDMA_ON ? "rdma"
						: c->flags & PEER_HELLO_PLAINTEXT      ? "tcp"
										       : "tls";
			if (is_open(c))
				visit(ctx, &(struct peer_link_info){p->node->name, c->address, transport,
								    fallback_of(c), c->receiver.rdma_bytes});
		}
	}
}

struct peer_transport *peer_tcp_client_new(struct loop *loop, const struct peer_tcp_config *config,
					   struct peer_rdma *rdma)
{
	struct client *c = mem_alloc(sizeof *c);

	if (!c)
		return NULL;
	*c = (struct client){
		.transport = {client_start, client_cancel}, .loop = loop, .config = config, .rdma = rdma};
	c->limits = (struct link_limits){.body_max = PEER_CALL_BYTES + PEER_CHUNK_BYTES,
					 .queue_bytes_max = 2 * (PEER_REQUEST_MAX + PEER_RECORDS_MAX),
					 .greet_ns = 2 * config->timeout_ns,
					 .frame_ns = 10 * config->timeout_ns,
					 .silence_ns = config->timeout_ns,
					 .bulk = true,
					 .ping_ns = 5 * NS_PER_S};
	c->quiet_limits = c->limits;
	c->quiet_limits.silence_ns = MAX(config->timeout_ns, PEER_QUIET_SILENCE_NS);
	list_init(&c->peers);
	return &c->transport;
}
