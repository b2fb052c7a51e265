#include "cache-node/peer/sender.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/peer/tcp.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define CONTENDED_READERS 4u    /* from so many nodes on, readers are asked to spread out */
#define OFFERS_MAX        4096u /* of a connection */

/* A call whose request came with an offer. It lives until its end is sent. */
struct offer {
	struct list link;
	struct peer_sender *sender;
	uint64_t call;
	struct fabric_target slots[PEER_SLOTS_MAX];
	uint8_t count, used;
	struct list chunks; /* in order; being written, or waiting for the link */
	bool ended;
	enum peer_result result;
	uint64_t redirect;
	char error[PEER_ERROR_MAX + 1]; /* of PEER_RDMA_FAILED */
};

static struct loop *loop_of(const struct peer_sender *s)
{
	return s->channel.replier->loop;
}

/* ---- the link ---- */

static bool send_piece(struct peer_sender *s, const struct peer_chunk *c, const struct peer_piece *piece)
{
	uint8_t body[PEER_CALL_BYTES + PEER_WRITTEN_BYTES];
	enum peer_frame type = c->slot >= 0 ? PEER_WRITTEN : PEER_PIECE;
	size_t len = peer_piece_encode(piece, type, body + PEER_CALL_BYTES);

	if (type == PEER_WRITTEN)
		return peer_tcp_send(s->link, type, c->call, body + PEER_CALL_BYTES, len);
	put_le64(body, c->call);
	const struct frame head = {PEER_PIECE, (uint32_t)(PEER_CALL_BYTES + len), body};
	return link_send_payload(s->link, &head, c->bytes + piece->offset, piece->len);
}

static void free_current(struct peer_sender *s)
{
	s->channel.sending_bytes -= s->current ? s->current->capacity : 0;
	s->current = peer_chunk_free(s->current);
	s->current_at = 0;
}

static void set_current(struct peer_sender *s, struct peer_chunk *c)
{
	s->channel.sending_bytes += c->capacity;
	s->current = c;
}

/* Returns whether the link has taken all of the current chunk, or there is none. */
static bool finish_current(struct peer_sender *s)
{
	while (s->current && !link_holds_payload(s->link)) {
		if (s->current_at == s->current->len) {
			free_current(s);
			break;
		}
		const struct peer_piece piece = peer_chunk_piece(s->current, s->current_at);
		if (!send_piece(s, s->current, &piece))
			break;
		s->current_at += piece.len;
		(void)atomic_fetch_add(&s->channel.replier->service->sent_bytes, piece.len);
	}
	return !s->current;
}

static bool send_end(struct peer_sender *s, uint64_t call, enum peer_result result, uint64_t redirect,
		     const char *error)
{
	bool contended =
		result == PEER_OK && atomic_load(&s->channel.replier->service->readers) >= CONTENDED_READERS;
	uint8_t body[1 + PEER_ERROR_MAX] = {(uint8_t)(contended ? PEER_CONTENDED : result)};
	bool has_number = result == PEER_REDIRECT || (result == PEER_OK && redirect);
	size_t len = has_number ? sizeof redirect : strlen(error);

	if (has_number)
		put_le64(body + 1, redirect);
	else
		memcpy(body + 1, error, len);
	return peer_tcp_send(s->link, PEER_END, call, body, 1 + len);
}

/* ---- offers ---- */

static struct offer *find_offer(struct peer_sender *s, uint64_t call)
{
	list_for_each (l, &s->offers)
		if (LIST_ENTRY(l, struct offer, link)->call == call)
			return LIST_ENTRY(l, struct offer, link);
	return NULL;
}

static void unqueue(struct peer_sender *s, struct peer_chunk *c)
{
	list_remove(&c->link);
	s->channel.sending_bytes -= c->capacity;
	c->owner = NULL;
}

/* A chunk whose write the provider has accepted is freed by its completion, because the device may still read it. */
static void drop_chunks(struct offer *o)
{
	list_for_each_safe (l, next, &o->chunks) {
		struct peer_chunk *c = LIST_ENTRY(l, struct peer_chunk, link);
		unqueue(o->sender, c);
		o->sender->writing -= c->writing;
		c->writing = c->writing && !fabric_withdraw(&c->write);
		if (c->writing)
			peer_chunk_discharge(c);
		else
			(void)peer_chunk_free(c);
	}
}

static void offer_free(struct offer *o)
{
	drop_chunks(o);
	o->sender->offer_count--;
	list_remove(&o->link);
	(void)mem_free(o);
}

/* The client repeats the rest of the call without an offer. */
static void offer_fail(struct offer *o, const char *error)
{
	drop_chunks(o);
	o->ended = true;
	o->result = PEER_RDMA_FAILED;
	(void)snprintf(o->error, sizeof o->error, "%.*s", (int)PEER_ERROR_MAX, error);
	peer_reply_cancel(&o->sender->channel, o->call);
}

/* Sends what is next in @o and needs no more waiting, and frees @o after its end. False if the link is full. */
static bool drain_offer(struct peer_sender *s, struct offer *o)
{
	while (finish_current(s)) {
		if (list_empty(&o->chunks)) {
			if (!o->ended)
				return true;
			if (!send_end(s, o->call, o->result, o->redirect, o->error))
				return false;
			offer_free(o);
			return true;
		}
		struct peer_chunk *c = LIST_ENTRY(o->chunks.next, struct peer_chunk, link);
		if (c->writing)
			return true;
		unqueue(s, c);
		set_current(s, c);
	}
	return false;
}

static void drain_offers(struct peer_sender *s)
{
	list_for_each_safe (l, next, &s->offers)
		if (!drain_offer(s, LIST_ENTRY(l, struct offer, link)))
			return;
}

void peer_sender_resume(struct peer_sender *s)
{
	if (finish_current(s))
		drain_offers(s);
	peer_channel_resume(&s->channel);
}

static void restart_stall_timer(struct peer_sender *s)
{
	loop_timer_set(loop_of(s), &s->stall,
		       s->writing ? loop_now_ns(loop_of(s)) + s->stall_ns : LOOP_NEVER);
}

static void on_stall(struct loop_timer *timer)
{
	struct peer_sender *s = CONTAINER_OF(timer, struct peer_sender, stall);
	struct err err = {0};

	if (!s->writing)
		return;
	(void)err_set(&err, -ETIMEDOUT, "no RDMA write completed within %d ms",
		      (int)(s->stall_ns / NS_PER_MS));
	list_for_each (l, &s->offers)
		offer_fail(LIST_ENTRY(l, struct offer, link), err.text);
	peer_sender_resume(s);
}

static void on_written(struct fabric_write *w, const char *error)
{
	struct peer_chunk *c = CONTAINER_OF(w, struct peer_chunk, write);
	struct offer *o = c->owner;

	c->writing = false;
	if (!o) {
		(void)peer_chunk_free(c);
		return;
	}
	struct peer_sender *s = o->sender;
	s->writing--;
	if (error)
		offer_fail(o, error);
	restart_stall_timer(s);
	peer_sender_resume(s);
}

/* Queues @c, and starts to write it if the offer has a buffer left. */
static void offer_add(struct offer *o, struct peer_chunk *c)
{
	struct peer_sender *s = o->sender;
	struct err err = {0};

	c->owner = o;
	list_push_back(&o->chunks, &c->link);
	s->channel.sending_bytes += c->capacity;
	if (!c->buffer || o->used == o->count)
		return;
	if (!c->buffer->region.handle && fabric_register(s->rdma->fabric, c->bytes, PEER_BUFFER_BYTES,
							 FABRIC_SOURCE, &c->buffer->region, &err) != 0) {
		offer_fail(o, err.text);
		return;
	}
	c->slot = o->used++;
	c->writing = true;
	c->write = (struct fabric_write){.peer = s->peer,
					 .source = &c->buffer->region,
					 .bytes = c->bytes,
					 .len = c->len,
					 .target = o->slots[c->slot],
					 .done = on_written};
	fabric_write(s->rdma->fabric, &c->write);
	if (s->writing++ == 0)
		restart_stall_timer(s);
}

/* All offers of a connection come from one endpoint. */
static int find_peer(struct peer_sender *s, const struct fabric_address *address, struct err *err)
{
	if (!s->rdma->fabric)
		return err_set(err, -ENODEV, "%.400s", s->rdma->error.text);
	if (s->peer_address.len)
		return memcmp(address, &s->peer_address, sizeof *address) == 0
			       ? 0
			       : err_set(err, -EPROTO, "the RDMA address of the connection changed");
	int r = fabric_add_peer(s->rdma->fabric, address, &s->peer, err);
	if (!r)
		s->peer_address = *address;
	return r;
}

/* ---- the channel ---- */

static bool on_data(struct peer_channel *ch, uint64_t call, struct peer_chunk *c)
{
	struct peer_sender *s = CONTAINER_OF(ch, struct peer_sender, channel);
	struct offer *o = find_offer(s, call);

	c->call = call;
	if (o) {
		offer_add(o, c);
		(void)drain_offer(s, o);
		return true;
	}
	if (s->current)
		return false;
	set_current(s, c);
	(void)finish_current(s);
	return true;
}

static bool on_end(struct peer_channel *ch, uint64_t call, enum peer_result result, uint64_t redirect)
{
	struct peer_sender *s = CONTAINER_OF(ch, struct peer_sender, channel);
	struct offer *o = find_offer(s, call);

	if (!o)
		return !s->current && send_end(s, call, result, redirect, "");
	o->ended = true;
	o->result = result;
	o->redirect = redirect;
	(void)drain_offer(s, o);
	return true;
}

int peer_sender_start(struct peer_sender *s, uint64_t call, const struct peer_offer *offer,
		      const uint8_t *request, size_t len)
{
	struct err err = {0};

	if (!offer)
		return peer_reply_start(&s->channel, call, request, len);
	if (s->offer_count == OFFERS_MAX || find_offer(s, call))
		return -EBUSY;
	struct offer *o = mem_alloc(sizeof *o);
	if (!o)
		return -ENOMEM;
	*o = (struct offer){.sender = s, .call = call, .count = offer->count};
	memcpy(o->slots, offer->slots, sizeof o->slots);
	list_init(&o->chunks);
	list_push_back(&s->offers, &o->link);
	s->offer_count++;
	if (find_peer(s, &offer->address, &err) == 0)
		return peer_reply_start(&s->channel, call, request, len);
	offer_fail(o, err.text);
	(void)drain_offer(s, o);
	return 0;
}

void peer_sender_cancel(struct peer_sender *s, uint64_t call)
{
	struct offer *o = find_offer(s, call);

	peer_reply_cancel(&s->channel, call);
	if (!o || o->ended)
		return;
	o->ended = true;
	o->result = PEER_FAILED;
	peer_sender_resume(s);
}

bool peer_sender_is_busy(const struct peer_sender *s)
{
	return s->channel.count || s->offer_count || s->current;
}

void peer_sender_init(struct peer_sender *s, struct peer_replier *replier, struct peer_rdma *rdma,
		      int64_t stall_ns)
{
	*s = (struct peer_sender){.channel = {.replier = replier, .data = on_data, .end = on_end},
				  .rdma = rdma,
				  .stall_ns = stall_ns};
	peer_channel_init(&s->channel);
	list_init(&s->offers);
	loop_timer_init(&s->stall, on_stall);
}

void peer_sender_done(struct peer_sender *s)
{
	peer_channel_done(&s->channel);
	list_for_each_safe (l, next, &s->offers)
		offer_free(LIST_ENTRY(l, struct offer, link));
	free_current(s);
	loop_timer_set(loop_of(s), &s->stall, LOOP_NEVER);
}
