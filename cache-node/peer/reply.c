#include "cache-node/peer/reply.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/trace/trace.h"

#define REPLIES_MAX 1024u /* of a channel; more get PEER_BUSY */
#define READING_MAX 8u    /* chunks of a channel that are being read from a tier, or wait to be sent */
#define BUFFERED_MAX \
	((size_t)24  \
	 << 20) /* beyond, a chunk that arrives from the store is dropped and read again in its turn */

/* A reply is runnable, with a worker or the cache, or ready. While `busy`, the loop touches only the fields above `work`. */
struct reply {
	struct list link;             /* channel.all */
	struct list queue;            /* channel.runnable or channel.ready */
	struct peer_channel *channel; /* NULL: cancelled */
	uint64_t call;
	bool busy, counted; /* counted: in channel.reading */
	unsigned events;    /* of `issued` and `finished`, how many ran in this step */

	struct work_item work;
	struct peer_service *service;
	struct loop *loop;
	struct loop_task issued, finished, both;
	struct cache_object *object; /* open */
	struct cache_read read;
	struct cache_load load;
	uint64_t at, end; /* in the object */
	uint8_t *chunk;   /* with PEER_HEADROOM */
	uint32_t chunk_len;
	bool last;
	enum peer_result result;
	uint64_t redirect; /* the node of PEER_REDIRECT */
	struct span *trace;
	struct peer_request request;
	uint8_t encoded[];
};

static _Thread_local struct reply
	*issuing; /* whose step this thread is starting; NULL once that has finished inline */

static void chunk_free(struct reply *r)
{
	(void)atomic_fetch_sub(&r->service->buffered, r->chunk_len);
	r->chunk = mem_free(r->chunk);
	r->chunk_len = 0;
}

static void close_object(struct reply *r)
{
	if (r->object && r->request.kind != PEER_PULL)
		cache_close(r->object);
	r->object = cache_put(r->object);
}

static void reply_free(struct reply *r)
{
	span_end(r->trace, r->result == PEER_FAILED ? -EIO : 0, NULL);
	close_object(r);
	chunk_free(r);
	(void)mem_free(r);
}

/* ---- on workers and the cache's threads ---- */

static void finish_step(struct reply *r, bool last, enum peer_result result)
{
	r->last = last;
	r->result = result;
	(void)atomic_fetch_add(&r->service->buffered, r->chunk_len);
	if (issuing == r)
		issuing = NULL;
	else
		loop_post(r->loop, &r->finished);
}

static void on_read(struct cache_read *read, int status, const struct iovec *iov, int iov_count,
		    const struct err *err)
{
	struct reply *r = read->ctx;

	(void)err; /* the reader asks the store itself, and gets the message there */
	if (r->request.kind ==
	    PEER_PULL_RANGE) { /* the read has cached the bytes, and nobody wants them sent */
		r->at += read->length;
		finish_step(r, status || r->at == r->end, status ? PEER_FAILED : PEER_OK);
		return;
	}
	if (!status && issuing != r && atomic_load(&r->service->buffered) > BUFFERED_MAX) {
		finish_step(r, false, PEER_OK);
		return;
	}
	r->chunk = status ? NULL : mem_alloc(PEER_HEADROOM + read->length);
	for (int i = 0; r->chunk && i < iov_count; i++) {
		memcpy(r->chunk + PEER_HEADROOM + r->chunk_len, iov[i].iov_base, iov[i].iov_len);
		r->chunk_len += (uint32_t)iov[i].iov_len;
	}
	r->at += r->chunk_len;
	finish_step(r, !r->chunk || r->at == r->end, r->chunk ? PEER_OK : PEER_FAILED);
}

static void on_loaded(struct cache_load *load, int status, const struct err *err)
{
	(void)err;
	finish_step(load->ctx, true, status ? PEER_FAILED : PEER_OK);
}

/* Places the sender of a PEER_READ_TO_COPY in its stripe's tree. Unless it is redirected, the request becomes a plain read. */
static bool redirects(struct reply *r)
{
	struct peer_request *q = &r->request;

	if (q->kind != PEER_READ_TO_COPY)
		return false;
	LOCK_GUARD(&r->service->trees_lock);
	r->redirect =
		trees_parent(&r->service->trees, get_le64(q->file.bytes) + q->offset / CACHE_STRIPE_BYTES,
			     q->node, clock_mono_ns());
	q->kind = PEER_READ;
	q->node = 0;
	return r->redirect != 0;
}

static enum peer_result open_object(struct reply *r)
{
	const struct peer_handler *h = &r->service->handler;
	uint64_t base = 0;

	if (redirects(r))
		return PEER_REDIRECT;
	enum peer_result result = h->open(h->ctx, &r->request, &r->object, &base);

	r->at = r->request.offset - base;
	r->end = r->at + r->request.length;
	if (result == PEER_OK && r->request.kind != PEER_PULL)
		(void)cache_open_range(r->object, r->at, r->request.length);
	return result;
}

static void answer_query(struct reply *r)
{
	const struct peer_query_handler *h = r->service->queries;

	r->chunk = h ? mem_alloc(PEER_HEADROOM + PEER_CHUNK_BYTES) : NULL;
	if (r->chunk)
		r->chunk_len = (uint32_t)h->answer(h->ctx, r->request.query, r->request.query_len,
						   r->chunk + PEER_HEADROOM);
	finish_step(r, true, r->chunk ? PEER_OK : PEER_BUSY);
}

static void copy_blob(struct work_item *work)
{
	struct reply *r = CONTAINER_OF(work, struct reply, work);

	finish_step(r, true, r->service->blobs(r->service->blobs_ctx, &r->request, NULL));
}

static void read_blob(struct reply *r)
{
	struct peer_request part = r->request;

	part.offset += r->at;
	part.length = (uint32_t)MIN(part.length - r->at, PEER_CHUNK_BYTES);
	r->chunk = mem_alloc(PEER_HEADROOM + part.length);
	enum peer_result result =
		r->chunk ? r->service->blobs(r->service->blobs_ctx, &part, r->chunk + PEER_HEADROOM)
			 : PEER_FAILED;
	r->chunk_len = result == PEER_OK ? part.length : 0;
	r->at += part.length;
	finish_step(r, result != PEER_OK || r->at == r->request.length, result);
}

static void start_step(struct reply *r)
{
	const struct peer_handler *h = &r->service->handler;
	enum peer_result result = r->result;

	TRACE_SCOPE(span_context(r->trace));
	if (result == PEER_OK && peer_kind_is_for_blobs(r->request.kind))
		result = r->service->blobs ? PEER_OK : PEER_REFUSED;
	else if (result == PEER_OK && r->request.key && !r->object)
		result = open_object(r);
	if (result != PEER_OK) {
		finish_step(r, true, result);
	} else if (r->request.kind == PEER_USAGE) {
		r->chunk = mem_alloc(PEER_HEADROOM + PEER_CHUNK_BYTES);
		r->chunk_len = r->chunk ? (uint32_t)h->usage(h->ctx, r->chunk + PEER_HEADROOM) : 0;
		finish_step(r, true, r->chunk ? PEER_OK : PEER_BUSY);
	} else if (r->request.kind == PEER_BLOB_READ) {
		read_blob(r);
	} else if (r->request.kind == PEER_BLOB_COPY) {
		r->work.run = copy_blob;
		blocking_pool_add(&r->service->copiers, &r->work);
	} else if (r->request.kind == PEER_QUERY) {
		answer_query(r);
	} else if (r->request.kind == PEER_PULL) {
		r->load = (struct cache_load){.done = on_loaded, .ctx = r};
		cache_load_start(r->object, &r->load);
	} else {
		r->read = (struct cache_read){
			.offset = r->at,
			.length = (uint32_t)MIN(r->end - r->at, PEER_CHUNK_BYTES - r->at % PEER_CHUNK_BYTES),
			.stream = (uintptr_t)r,
			.until = r->end,
			.for_peer = true,
			.done = on_read,
			.ctx = r};
		cache_read_start(r->object, &r->read);
	}
}

static void run_step(struct work_item *work)
{
	struct reply *r = CONTAINER_OF(work, struct reply, work);

	issuing = r;
	start_step(r);
	bool finished = !issuing;
	issuing = NULL;
	if (finished && r->last)
		close_object(r); /* it may write to a journal, which the loop should not wait for */
	loop_post(r->loop, finished ? &r->both : &r->issued);
}

/* ---- on the loop ---- */

static void uncount(struct reply *r)
{
	if (r->counted)
		r->channel->reading--;
	r->counted = false;
}

static void detach(struct reply *r)
{
	uncount(r);
	if (--r->channel->count == 0)
		(void)atomic_fetch_sub(&r->service->readers, 1);
	r->channel = NULL;
	list_remove(&r->link);
	list_remove(&r->queue);
	if (!r->busy)
		reply_free(r);
}

static void dispatch(struct peer_channel *ch)
{
	while (ch->reading < READING_MAX && !list_empty(&ch->runnable)) {
		struct reply *r = LIST_ENTRY(ch->runnable.next, struct reply, queue);
		list_remove(&r->queue);
		r->busy = r->counted = true;
		r->events = 0;
		ch->reading++;
		workqueue_add(&ch->service->workers, &r->work);
	}
}

/* Sends what a step produced. False if the channel is full. */
static bool send_ready(struct peer_channel *ch, struct reply *r)
{
	r->busy = true; /* a callback may cancel it */
	bool sent = !r->chunk_len || ch->data(ch, r->call, r->chunk + PEER_HEADROOM, r->chunk_len);
	if (sent)
		chunk_free(r);
	if (sent && r->channel && r->last)
		sent = ch->end(ch, r->call, r->result, r->redirect);
	r->busy = false;
	if (!r->channel) {
		reply_free(r);
	} else if (sent && r->last) {
		detach(r);
	} else if (sent) {
		uncount(r);
		list_remove(&r->queue);
		list_push_front(&ch->runnable, &r->queue); /* the oldest requests finish first */
	}
	return sent;
}

void peer_channel_resume(struct peer_channel *ch)
{
	list_for_each_safe (l, next, &ch->ready)
		if (!send_ready(ch, LIST_ENTRY(l, struct reply, queue)))
			break;
	dispatch(ch);
}

static void on_events(struct reply *r, unsigned events)
{
	struct peer_channel *ch = r->channel;

	r->events += events;
	r->busy = r->events < 2;
	if (!ch && !r->busy)
		reply_free(r);
	if (!ch)
		return;
	if (r->busy)
		uncount(r); /* a miss must not hold up the hits behind it */
	else
		list_push_back(&ch->ready, &r->queue);
	peer_channel_resume(ch);
}

static void on_issued(struct loop_task *t)
{
	on_events(CONTAINER_OF(t, struct reply, issued), 1);
}

static void on_finished(struct loop_task *t)
{
	on_events(CONTAINER_OF(t, struct reply, finished), 1);
}

static void on_both(struct loop_task *t)
{
	on_events(CONTAINER_OF(t, struct reply, both), 2);
}

int peer_reply_start(struct peer_channel *ch, uint64_t call, const uint8_t *request, size_t len)
{
	if (ch->count >= 16 * REPLIES_MAX)
		return -EBUSY;
	bool busy = ch->count >= REPLIES_MAX;
	struct reply *r = mem_calloc(1, sizeof *r + (busy ? 0 : len));
	if (!r)
		return -ENOMEM;
	r->channel = ch;
	r->service = ch->service;
	r->loop = ch->loop;
	r->call = call;
	r->work.run = run_step;
	loop_task_init(&r->issued, on_issued);
	loop_task_init(&r->finished, on_finished);
	loop_task_init(&r->both, on_both);
	if (busy)
		r->result = PEER_BUSY;
	else if (peer_request_decode(memcpy(r->encoded, request, len), len, &r->request))
		r->result = PEER_REFUSED;
	else if (r->request.trace.state == TRACE_SAMPLED)
		r->trace = span_start(r->request.kind == PEER_READ || r->request.kind >= PEER_READ_TO_COPY
					      ? "peer serve"
					      : "peer probe",
				      SPAN_SERVER, r->request.trace);
	if (ch->count++ == 0)
		(void)atomic_fetch_add(&ch->service->readers, 1);
	list_push_back(&ch->all, &r->link);
	list_push_back(&ch->runnable, &r->queue);
	dispatch(ch);
	return 0;
}

void peer_reply_cancel(struct peer_channel *ch, uint64_t call)
{
	list_for_each (l, &ch->all)
		if (LIST_ENTRY(l, struct reply, link)->call == call) {
			detach(LIST_ENTRY(l, struct reply, link));
			break;
		}
	dispatch(ch);
}

void peer_channel_init(struct peer_channel *ch)
{
	list_init(&ch->all);
	list_init(&ch->runnable);
	list_init(&ch->ready);
}

void peer_channel_done(struct peer_channel *ch)
{
	list_for_each_safe (l, next, &ch->all)
		detach(LIST_ENTRY(l, struct reply, link));
}
