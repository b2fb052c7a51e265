#include "cache-node/peer/receiver.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/peer/tcp.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define BACKOFF_MIN_NS   (250 * NS_PER_MS)
#define BACKOFF_MAX_NS   (30 * NS_PER_S)
#define QUIET_BACKOFF_NS NS_PER_S /* up to this, failed probes are not logged: the nodes may be starting */
#define PROBE_TIMEOUT_NS (150 * NS_PER_S) /* longer than the server waits for its write */

/* ---- RDMA ---- */

static void probe_after(struct peer_receiver *r, int64_t delay_ns)
{
	r->rdma_state = PEER_RDMA_OFF;
	loop_timer_set(r->loop, &r->reprobe, loop_now_ns(r->loop) + delay_ns);
}

/* The backoff starts anew only after RDMA has worked for a while: probes may pass where real traffic fails, as with a low memlock
 * limit, and each failure retires buffers. */
static void fall_back(struct peer_receiver *r, const char *why)
{
	bool was_on = r->rdma_state == PEER_RDMA_ON;

	if (was_on && loop_now_ns(r->loop) - r->on_since_ns > BACKOFF_MAX_NS)
		r->backoff_ns = 0;
	(void)snprintf(r->fallback, sizeof r->fallback, "%.*s", (int)sizeof r->fallback - 1, why);
	r->backoff_ns = backoff_next(r->backoff_ns, BACKOFF_MIN_NS, BACKOFF_MAX_NS);
	if (was_on || r->backoff_ns == 2 * QUIET_BACKOFF_NS)
		log_write(LOG_WARN, "RDMA from a peer fails; using TCP", LOG_STR("node", r->node),
			  LOG_STR("error", r->fallback), NULL);
	probe_after(r, r->backoff_ns);
}

static void on_probe_data(struct peer_call *call, const uint8_t *bytes, uint32_t len)
{
	(void)call;
	(void)bytes; /* its checksum was verified */
	(void)len;
}

static void on_probe_done(struct peer_call *call, enum peer_result result)
{
	struct peer_receiver *r = CONTAINER_OF(call, struct peer_receiver, probe);

	if (result != PEER_OK && result != PEER_CONTENDED) {
		fall_back(r, "the node did not answer the RDMA probe");
		return;
	}
	log_write(r->backoff_ns > QUIET_BACKOFF_NS ? LOG_INFO : LOG_DEBUG, "RDMA from a peer works",
		  LOG_STR("node", r->node), NULL);
	r->rdma_state = PEER_RDMA_ON;
	r->on_since_ns = loop_now_ns(r->loop);
	r->fallback[0] = 0;
}

static void on_reprobe(struct loop_timer *timer)
{
	struct peer_receiver *r = CONTAINER_OF(timer, struct peer_receiver, reprobe);

	if (!r->rdma->fabric) {
		fall_back(r, r->rdma->error.text);
		return;
	}
	r->rdma_state = PEER_RDMA_PROBING;
	r->probe = (struct peer_call){.request = {.kind = PEER_PROBE, .length = PEER_BUFFER_LEAST},
				      .timeout_ns = PROBE_TIMEOUT_NS,
				      .data = on_probe_data,
				      .done = on_probe_done,
				      .progress_ns = loop_now_ns(r->loop)};
	peer_receiver_add(r, &r->probe);
}

static struct peer_landing *find_landing(struct peer_receiver *r, uint64_t number)
{
	list_for_each (l, &r->landings)
		if (LIST_ENTRY(l, struct peer_landing, link)->call == number)
			return LIST_ENTRY(l, struct peer_landing, link);
	return NULL;
}

/* NULL: the answer comes over the link. */
static struct peer_landing *landing_for(struct peer_receiver *r, const struct peer_call *call)
{
	const struct peer_request *q = &call->request;
	struct peer_landing *landing = NULL;
	struct err err = {0};

	if (call != &r->probe &&
	    (r->rdma_state != PEER_RDMA_ON || !peer_kind_is_read(q->kind) || q->length < PEER_BUFFER_LEAST))
		return NULL;
	int status = peer_landing_new(r->rdma, q->offset, q->length, &landing, &err);
	if (status && status != -ENOBUFS)
		fall_back(r, err_words(&err, status));
	else if (status && call == &r->probe) /* other connections have all buffers */
		probe_after(r, BACKOFF_MIN_NS);
	return landing;
}

/* ---- requests ---- */

/* Returns false if the link is full. */
static bool send_call(struct peer_receiver *r, struct peer_call *call)
{
	uint8_t body[PEER_OFFER_MAX + PEER_REQUEST_MAX];
	struct peer_landing *landing = landing_for(r, call);
	struct peer_offer offer;
	size_t len = 0;

	if (call == &r->probe && !landing) {
		list_remove(&call->link);
		return true;
	}
	if (landing) {
		peer_landing_offer(landing, &offer);
		len = peer_offer_encode(&offer, body);
	}
	len += peer_request_encode(&call->request, body + len);
	size_t records_len = call->request.kind == PEER_LOG_APPEND ? call->request.query_len : 0;
	call->number = ++r->calls;
	if (!peer_tcp_send_two(r->link, landing ? PEER_OFFER : PEER_REQUEST, call->number, body, len,
			       call->request.query, records_len)) {
		if (landing)
			peer_landing_release(landing);
		return false;
	}
	if (landing) {
		landing->call = call->number;
		list_push_back(&r->landings, &landing->link);
	}
	list_remove(&call->link);
	list_push_back(&r->sent, &call->link);
	return true;
}

void peer_receiver_send(struct peer_receiver *r)
{
	while (r->link && link_is_open(r->link) && !list_empty(&r->unsent))
		if (!send_call(r, LIST_ENTRY(r->unsent.next, struct peer_call, link)))
			return;
}

void peer_receiver_add(struct peer_receiver *r, struct peer_call *call)
{
	call->connection = r;
	call->number = 0;
	list_push_back(&r->unsent, &call->link);
	peer_receiver_send(r);
}

void peer_receiver_cancel(struct peer_receiver *r, struct peer_call *call)
{
	list_remove(&call->link);
	if (r->arriving.call == call) {
		r->arriving.call = NULL;
		link_discard_payload(r->link);
	}
	if (call->number && r->link &&
	    link_is_open(r->link)) /* if the queue is full, the data arrives and is ignored */
		(void)peer_tcp_send(r->link, PEER_CANCEL, call->number, NULL, 0);
}

/* ---- answers ---- */

/* NULL: it was cancelled. */
static struct peer_call *find_call(struct peer_receiver *r, uint64_t number)
{
	list_for_each (l, &r->sent)
		if (LIST_ENTRY(l, struct peer_call, link)->number == number)
			return LIST_ENTRY(l, struct peer_call, link);
	return NULL;
}

static int check_length(const struct peer_call *call, uint32_t len, struct err *err)
{
	return call && len > call->request.length
		       ? err_set(err, -EPROTO, "the peer sent more data than was requested")
		       : 0;
}

/* @checksum is NULL if a frame's own has covered the bytes. */
static int deliver(struct peer_receiver *r, struct peer_call *call, const uint8_t *bytes, uint32_t len,
		   const uint32_t *checksum, struct err *err)
{
	if (crc32c(0, bytes, len) != *checksum)
		return err_set(err, -EBADMSG, "data from the peer does not match its checksum");
	call->request.offset += len;
	call->request.length -= len;
	call->progress_ns = loop_now_ns(r->loop);
	call->checksum = checksum;
	call->data(call, bytes, len);
	return 0;
}

/* Where the next @len bytes of @call go. NULL if memory is exhausted. */
static uint8_t *space_for(struct peer_receiver *r, struct peer_call *call, uint32_t len)
{
	uint8_t *to = call->space ? call->space(call, len) : NULL;

	if (!to && !r->spare)
		r->spare = mem_alloc(PEER_CHUNK_BYTES);
	return to ? to : r->spare;
}

static int on_piece(struct peer_receiver *r, struct peer_call *call, const struct peer_piece *piece,
		    struct err *err)
{
	uint8_t *to = call ? space_for(r, call, piece->len) : NULL;

	if (call && !to)
		return err_set(err, -ENOMEM, "out of memory");
	r->arriving.call = call;
	r->arriving.bytes = to;
	r->arriving.piece = *piece;
	link_expect_payload(r->link, to, piece->len);
	return 0;
}

int peer_receiver_payload(struct peer_receiver *r, struct err *err)
{
	struct peer_call *call = TAKE(r->arriving.call);

	return call ? deliver(r, call, r->arriving.bytes, r->arriving.piece.len, &r->arriving.piece.checksum,
			      err)
		    : 0;
}

/* The copy is verified, not the offered buffer: whoever has the key can still change that. */
static int on_written(struct peer_receiver *r, uint64_t number, struct peer_call *call,
		      const struct peer_piece *piece, struct err *err)
{
	struct peer_landing *landing = find_landing(r, number);
	const uint8_t *bytes = landing ? peer_landing_written(landing, piece) : NULL;

	if (!bytes)
		return err_set(err, -EPROTO, "the peer wrote to a buffer that was not offered");
	if (call != &r->probe)
		r->rdma_bytes += piece->len;
	if (!call)
		return 0;
	uint8_t *to = space_for(r, call, piece->len);
	if (!to)
		return err_set(err, -ENOMEM, "out of memory");
	int status = deliver(r, call, memcpy(to, bytes, piece->len), piece->len, &piece->checksum, err);
	if (status)
		fall_back(r, err->text);
	return status;
}

/* The rest of @call, if it is still wanted, is requested again and comes over the link. */
static void on_rdma_failed(struct peer_receiver *r, struct peer_call *call, const uint8_t *text, uint32_t len)
{
	char why[sizeof r->fallback] = "that node reports: ";
	size_t at = strlen(why);

	for (uint32_t i = 0; i < MIN(len, PEER_ERROR_MAX); i++)
		why[at++] = (char)(text[i] >= ' ' && text[i] <= '~' ? text[i] : '?');
	if (r->rdma_state == PEER_RDMA_ON || call == &r->probe)
		fall_back(r, why);
	if (!call)
		return;
	list_remove(&call->link);
	if (call == &r->probe)
		return;
	if (call->request.length)
		peer_receiver_add(r, call);
	else
		call->done(call, PEER_OK);
}

static void on_end(struct peer_receiver *r, uint64_t number, struct peer_call *call, const uint8_t *bytes,
		   uint32_t len)
{
	struct peer_landing *landing = find_landing(r, number);

	if (landing && bytes[0] == PEER_RDMA_FAILED) {
		peer_landing_retire(landing);
		on_rdma_failed(r, call, bytes + 1, len - 1);
		return;
	}
	if (landing)
		peer_landing_release(landing);
	if (!call)
		return;
	bool redirects = bytes[0] == PEER_REDIRECT && len > sizeof call->redirect;
	call->redirect = len > sizeof call->redirect && (redirects || bytes[0] <= PEER_CONTENDED)
				 ? get_le64(bytes + 1)
				 : 0;
	r->answered = true;
	list_remove(&call->link);
	uint8_t result = bytes[0] == PEER_DENIED || bytes[0] == PEER_UNREADABLE
				 ? bytes[0]
				 : MIN(bytes[0], (uint8_t)PEER_FAILED);
	call->done(call, redirects ? PEER_REDIRECT : result);
}

int peer_receiver_frame(struct peer_receiver *r, const struct frame *f, struct err *err)
{
	bool has_piece = f->type == PEER_PIECE || f->type == PEER_WRITTEN;
	struct peer_piece piece = {0};

	if (f->len <= PEER_CALL_BYTES || (!has_piece && f->type != PEER_END) ||
	    (has_piece &&
	     peer_piece_decode(f->body + PEER_CALL_BYTES, f->len - PEER_CALL_BYTES, f->type, &piece)))
		return err_set(err, -EPROTO, "unexpected frame of type %u and %u bytes", f->type, f->len);
	uint64_t number = get_le64(f->body);
	struct peer_call *call = find_call(r, number);
	const uint8_t *bytes = f->body + PEER_CALL_BYTES;
	uint32_t len = f->len - PEER_CALL_BYTES;
	if (f->type == PEER_END) {
		on_end(r, number, call, bytes, len);
		return 0;
	}
	int status = check_length(call, piece.len, err);
	if (status)
		return status;
	return f->type == PEER_PIECE ? on_piece(r, call, &piece, err)
				     : on_written(r, number, call, &piece, err);
}

/* ---- life ---- */

void peer_receiver_init(struct peer_receiver *r, struct loop *loop, struct peer_rdma *rdma, const char *node)
{
	*r = (struct peer_receiver){.loop = loop, .rdma = rdma, .node = node};
	list_init(&r->unsent);
	list_init(&r->sent);
	list_init(&r->landings);
	list_init(&r->probe.link);
	loop_timer_init(&r->reprobe, on_reprobe);
}

void peer_receiver_open(struct peer_receiver *r, struct link *l, bool tries_rdma)
{
	r->link = l;
	if (tries_rdma && r->backoff_ns)
		probe_after(r, r->backoff_ns);
	else if (tries_rdma)
		on_reprobe(&r->reprobe);
	peer_receiver_send(r);
}

void peer_receiver_close(struct peer_receiver *r)
{
	r->link = NULL;
	r->arriving.call = NULL;
	if (r->rdma_state == PEER_RDMA_ON) /* it was not RDMA that failed */
		r->backoff_ns = 0;
	r->rdma_state = PEER_RDMA_OFF;
	loop_timer_set(r->loop, &r->reprobe, LOOP_NEVER);
	list_remove(&r->probe.link);
	list_for_each_safe (l, next, &r->landings)
		peer_landing_retire(LIST_ENTRY(l, struct peer_landing, link));
	list_splice(&r->unsent, &r->sent);
	list_for_each (l, &r->unsent)
		LIST_ENTRY(l, struct peer_call, link)->number = 0;
}

void peer_receiver_trim(struct peer_receiver *r)
{
	if (!r->arriving.call)
		r->spare = mem_free(r->spare);
}

void peer_receiver_done(struct peer_receiver *r)
{
	CHECK(!r->link && list_empty(&r->unsent) && list_empty(&r->sent));
	r->spare = mem_free(r->spare);
}
