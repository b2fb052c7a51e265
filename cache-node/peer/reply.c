#include "cache-node/peer/reply.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/storage/sidecar.h"
#include "common/base/bytes.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/trace/trace.h"

#define REPLIES_MAX     1024u              /* of a channel; more get PEER_BUSY */
#define WORKERS         4                  /* threads of a loop that read from the tiers */
#define STEP_COST_LEAST ((size_t)32 << 10) /* of the window, however little a step reads */

/* NOLINTNEXTLINE(misc-redundant-expression): the constants belong to different formats */
static_assert(PEER_CHUNK_BYTES == SIDECAR_BLOCK_BYTES, "a piece has the checksum of a block");

/* A reply is runnable, with a worker or the cache, or ready. While `busy`, the loop touches only the fields above `work`. */
struct reply {
	struct list link;             /* channel.all */
	struct list queue;            /* channel.runnable or channel.ready */
	struct peer_channel *channel; /* NULL: cancelled */
	struct peer_flow *flow;       /* while it has a channel */
	uint64_t call;
	bool busy;
	size_t reserved; /* its part of channel.reading_bytes ... */
	size_t waiting;  /* ... and of channel.ready_bytes */
	unsigned events; /* of `issued` and `finished`, how many ran in this step */

	struct work_item work;
	bool is_local; /* as in its channel */
	bool wants_weight;
	uint32_t weight; /* of its dataset, once a step has looked it up */
	struct peer_service *service;
	struct peer_replier *replier;
	struct loop_task issued, finished, both;
	struct cache_object *object; /* open */
	struct cache_read read;
	struct cache_load load;
	uint64_t at, end;         /* in the object */
	struct peer_chunk *chunk; /* what the step has read; NULL or empty: nothing */
	bool last;
	enum peer_result result;
	uint64_t redirect; /* as in struct peer_call */
	struct span *trace;
	struct peer_request request;
	uint8_t encoded[];
};

static thread_local struct reply
	*issuing; /* whose step this thread is starting; NULL once that has finished inline */

static size_t chunk_bytes(const struct reply *r)
{
	return r->chunk ? r->chunk->capacity : 0;
}

static void close_object(struct reply *r)
{
	if (r->object && r->request.kind != PEER_PULL)
		cache_close(r->object);
	r->object = cache_put(r->object);
}

static void reply_free(struct reply *r)
{
	span_end(r->trace,
		 r->result == PEER_FAILED || r->result == PEER_UNREADABLE ? -EIO
		 : r->result == PEER_DENIED                               ? -EACCES
									  : 0,
		 NULL);
	close_object(r);
	(void)peer_chunk_free(r->chunk);
	(void)mem_free(r);
}

/* ---- on workers and the cache's threads ---- */

static void finish_step(struct reply *r, bool last, enum peer_result result)
{
	r->last = last;
	r->result = result;
	if (r->chunk && result != PEER_OK)
		r->chunk->len = 0;
	(void)atomic_fetch_add(&r->replier->posted, chunk_bytes(r));
	if (issuing == r)
		issuing = NULL;
	else
		loop_post(r->replier->loop, &r->finished);
}

/* Returns the buffer of the step's chunk, which is made at the first call; NULL if memory is exhausted. */
static uint8_t *step_buffer(struct reply *r, uint64_t offset, uint32_t len, uint32_t piece_bytes)
{
	if (!r->chunk)
		r->chunk =
			peer_chunk_new(&r->replier->buffers, &r->service->buffered, offset, len, piece_bytes);
	return r->chunk ? r->chunk->bytes : NULL;
}

static bool is_over_budget(const struct reply *r)
{
	return issuing != r && !r->chunk && atomic_load(&r->service->buffered) > r->service->buffered_max;
}

static uint8_t *read_buffer(struct cache_read *read)
{
	struct reply *r = read->ctx;
	uint8_t *bytes =
		is_over_budget(r) ? NULL : step_buffer(r, read->offset, read->length, PEER_CHUNK_BYTES);

	if (bytes)
		read->checksums = r->chunk->checksums;
	return bytes;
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
	if (!status && is_over_budget(r)) {
		finish_step(r, false, PEER_OK);
		return;
	}
	uint8_t *to = status ? NULL : step_buffer(r, read->offset, read->length, PEER_CHUNK_BYTES);
	if (to && iov[0].iov_base != to) { /* the bytes were in memory, or are not whole blocks */
		for (int i = 0; i < iov_count; i++)
			to = mempcpy(to, iov[i].iov_base, iov[i].iov_len);
		peer_chunk_sum(r->chunk);
	}
	r->at += read->length;
	finish_step(r, !to || r->at == r->end, to ? PEER_OK : status == -EACCES ? PEER_DENIED : PEER_FAILED);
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
			     q->node, 2, clock_mono_ns());
	q->kind = PEER_READ;
	q->node = 0;
	return r->redirect != 0;
}

/* A blob's first reader gets its bytes without more ado. Later ones are told to keep a copy, and then form a tree for the file. */
static bool redirects_blob_read(struct reply *r)
{
	const struct peer_request *q = &r->request;
	uint64_t lease = get_le64(q->file.bytes),
		 blob = siphash24(q->file.bytes, &q->config, sizeof q->config);

	if (q->kind != PEER_BLOB_READ || !q->node || r->at)
		return false;
	LOCK_GUARD(&r->service->trees_lock);
	if (q->source == PEER_KEEPS_COPY)
		r->redirect = trees_parent(&r->service->trees, lease, q->node, 1, clock_mono_ns());
	else if (sent_blocks_note(&r->service->sent_blocks, blob, q->offset, q->length, q->node))
		r->redirect = q->node;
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
	if (result == PEER_OK && r->request.kind != PEER_PULL &&
	    !cache_open_range(r->object, r->at, r->request.length) && r->request.kind == PEER_READ)
		r->redirect = r->request.length;
	return result;
}

/* Answers PEER_USAGE, PEER_QUERY or PEER_PROBE. */
static void answer_in_one_piece(struct reply *r)
{
	const struct peer_handler *h = &r->service->handler;
	const struct peer_query_handler *queries = r->service->queries;
	const struct peer_request *q = &r->request;
	uint8_t *out = q->kind != PEER_QUERY || queries
			       ? step_buffer(r, 0, PEER_CHUNK_BYTES, PEER_CHUNK_BYTES)
			       : NULL;

	if (!out) {
		finish_step(r, true, PEER_BUSY);
		return;
	}
	if (q->kind == PEER_USAGE) {
		r->chunk->len = (uint32_t)h->usage(h->ctx, out);
	} else if (q->kind == PEER_QUERY) {
		r->chunk->len = (uint32_t)queries->answer(queries->ctx, q->query, q->query_len, out);
	} else {
		r->chunk->len = PEER_BUFFER_LEAST;
		memset(out, (int)(r->call % UINT8_MAX) + 1,
		       r->chunk->len); /* not what the target holds already */
	}
	peer_chunk_sum(r->chunk);
	finish_step(r, true, PEER_OK);
}

/* How much of the @left bytes from @offset on one step reads. */
static uint32_t step_bytes(uint64_t offset, uint64_t left)
{
	return (uint32_t)MIN(left, PEER_BUFFER_BYTES - offset % PEER_BUFFER_BYTES);
}

static void copy_blob(struct work_item *work)
{
	struct reply *r = CONTAINER_OF(work, struct reply, work);

	finish_step(r, true, r->service->blobs(r->service->blobs_ctx, &r->request, NULL, NULL));
}

static void read_blob(struct reply *r)
{
	struct peer_request part = r->request;

	part.offset += r->at;
	part.length = step_bytes(part.offset, part.length - r->at);
	uint8_t *out = step_buffer(r, part.offset, part.length, PEER_BLOB_PIECE_BYTES);
	enum peer_result result =
		out ? r->service->blobs(r->service->blobs_ctx, &part, out, r->chunk->checksums) : PEER_FAILED;
	r->at += part.length;
	finish_step(r, result != PEER_OK || r->at == r->request.length, result);
}

static void start_step(struct reply *r)
{
	enum peer_result result = r->result;

	TRACE_SCOPE(span_context(r->trace));
	if (result == PEER_OK && peer_kind_is_for_blobs(r->request.kind))
		result = !r->service->blobs ? PEER_REFUSED : redirects_blob_read(r) ? PEER_REDIRECT : PEER_OK;
	else if (result == PEER_OK && r->request.key && !r->object)
		result = open_object(r);
	if (result != PEER_OK) {
		finish_step(r, true, result);
	} else if (r->request.kind == PEER_LOG_APPEND) {
		copy_blob(&r->work);
	} else if (r->request.kind == PEER_DISCARD) {
		const struct peer_handler *h = &r->service->handler;
		finish_step(r, true,
			    h->discard ? h->discard(h->ctx, r->request.query, r->request.query_len)
				       : PEER_REFUSED);
	} else if (!r->request.key) {
		answer_in_one_piece(r);
	} else if (r->request.kind == PEER_BLOB_READ) {
		read_blob(r);
	} else if (r->request.kind == PEER_BLOB_COPY) {
		r->work.run = copy_blob;
		blocking_pool_add(&r->service->copiers, &r->work);
	} else if (r->request.kind == PEER_PULL) {
		r->load = (struct cache_load){.done = on_loaded, .ctx = r};
		cache_load_start(r->object, &r->load);
	} else {
		r->read =
			(struct cache_read){.offset = r->at,
					    .length = step_bytes(r->at, r->end - r->at),
					    .stream = (uintptr_t)r,
					    .until = r->end,
					    .for_peer = true,
					    .for_job = r->request.for_job,
					    .is_local = r->is_local,
					    .done = on_read,
					    .buffer = r->request.kind == PEER_PULL_RANGE ? NULL : read_buffer,
					    .ctx = r};
		cache_read_start(r->object, &r->read);
	}
}

static void run_step(struct work_item *work)
{
	struct reply *r = CONTAINER_OF(work, struct reply, work);
	const struct peer_handler *h = &r->service->handler;

	if (r->wants_weight && h->weight)
		r->weight = h->weight(h->ctx, r->request.dataset);
	issuing = r;
	start_step(r);
	bool finished = !issuing;
	issuing = NULL;
	if (finished && r->last)
		close_object(r); /* it may write to a journal, which the loop should not wait for */
	loop_post(r->replier->loop, finished ? &r->both : &r->issued);
}

/* ---- on the loop ---- */

static void uncount(struct reply *r)
{
	r->channel->reading_bytes -= r->reserved;
	r->channel->ready_bytes -= r->waiting;
	r->reserved = r->waiting = 0;
}

/* A node with several loops or interfaces has several channels, and is one reader. */
static void count_active(struct peer_channel *ch)
{
	struct peer_service *s = ch->replier->service;

	(void)atomic_fetch_add(&s->channels, 1);
	if (atomic_fetch_add(&s->channels_of[ch->reader % PEER_READER_SLOTS], 1) == 0)
		(void)atomic_fetch_add(&s->readers, 1);
}

static void count_inactive(struct peer_channel *ch)
{
	struct peer_service *s = ch->replier->service;

	(void)atomic_fetch_sub(&s->channels, 1);
	if (atomic_fetch_sub(&s->channels_of[ch->reader % PEER_READER_SLOTS], 1) == 1)
		(void)atomic_fetch_sub(&s->readers, 1);
}

static void detach(struct reply *r)
{
	uncount(r);
	peer_turns_leave(&r->channel->turns, r->flow);
	if (--r->channel->count == 0)
		count_inactive(r->channel);
	r->channel = NULL;
	list_remove(&r->link);
	list_remove(&r->queue);
	if (!r->busy)
		reply_free(r);
}

static size_t share_of_buffers(const struct peer_service *s)
{
	return s->buffered_max / MAX(atomic_load(&s->channels), 1u);
}

/* A channel may always use one buffer, so that stalled readers hold up nobody else. */
static bool has_room(const struct peer_channel *ch)
{
	const struct peer_service *s = ch->replier->service;
	size_t held = ch->reading_bytes + ch->ready_bytes + ch->sending_bytes;

	return held < PEER_BUFFER_BYTES || (held < MIN(ch->window.bytes, share_of_buffers(s)) &&
					    atomic_load(&s->buffered) < s->buffered_max);
}

/* The oldest runnable reply of the dataset whose turn it is. */
static struct reply *next_runnable(const struct peer_channel *ch)
{
	struct reply *next = LIST_ENTRY(ch->runnable.next, struct reply, queue);

	for (struct list *l = next->queue.next; ch->turns.count > 1 && l != &ch->runnable; l = l->next)
		if (LIST_ENTRY(l, struct reply, queue)->flow->time < next->flow->time)
			next = LIST_ENTRY(l, struct reply, queue);
	return next;
}

static void dispatch(struct peer_channel *ch)
{
	while (has_room(ch) && !list_empty(&ch->runnable)) {
		struct reply *r = next_runnable(ch);
		list_remove(&r->queue);
		r->busy = true;
		r->events = 0;
		r->reserved = MAX(peer_chunk_cost(r->request.length), STEP_COST_LEAST);
		ch->reading_bytes += r->reserved;
		r->wants_weight = ch->turns.count > 1 && r->request.key && !r->weight;
		peer_turns_take(&ch->turns, r->flow, r->reserved);
		if (r->request.kind == PEER_LOG_APPEND) /* it waits for the disk */
			blocking_pool_add(&r->service->copiers, &r->work);
		else
			workqueue_add(&ch->replier->workers, &r->work);
	}
}

static void adjust_window(struct peer_channel *ch, size_t sent)
{
	const struct peer_window_sample sample = {.sent = sent,
						  .backlog = ch->ready_bytes - MIN(ch->ready_bytes, sent) +
							     atomic_load(&ch->replier->posted),
						  .limited = !list_empty(&ch->runnable),
						  .max = share_of_buffers(ch->replier->service)};

	peer_window_adjust(&ch->window, &sample);
}

/* Passes the chunk of @r to the transport, if there is one. False if the channel is full. */
static bool send_chunk(struct peer_channel *ch, struct reply *r)
{
	size_t bytes = chunk_bytes(r);

	if (!r->chunk || !r->chunk->len) {
		r->chunk = peer_chunk_free(r->chunk);
		return true;
	}
	if (!ch->data(ch, r->call, r->chunk))
		return false;
	r->chunk = NULL;
	adjust_window(ch, bytes);
	return true;
}

/* Sends what a step produced. False if the channel is full. */
static bool send_ready(struct peer_channel *ch, struct reply *r)
{
	r->busy = true; /* a callback may cancel it */
	bool sent = send_chunk(ch, r);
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
	if (!r->busy)
		(void)atomic_fetch_sub(&r->replier->posted, chunk_bytes(r));
	if (!ch && !r->busy)
		reply_free(r);
	if (!ch)
		return;
	uncount(r); /* also while it is busy: a miss must not hold up the hits behind it */
	if (!r->busy) {
		r->flow->weight = r->weight ? r->weight : r->flow->weight;
		r->waiting = chunk_bytes(r);
		ch->ready_bytes += r->waiting;
		list_push_back(&ch->ready, &r->queue);
	}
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
	r->service = ch->replier->service;
	r->replier = ch->replier;
	r->call = call;
	r->is_local = ch->is_local;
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
	r->flow = peer_turns_join(&ch->turns, r->request.dataset ? r->request.dataset : "");
	if (!r->flow) {
		reply_free(r);
		return -ENOMEM;
	}
	if (ch->count++ == 0)
		count_active(ch);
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

int peer_replier_init(struct peer_replier *replier, struct peer_service *service, struct loop *loop,
		      size_t idle_max)
{
	*replier = (struct peer_replier){.service = service, .loop = loop};
	peer_buffers_init(&replier->buffers, loop, idle_max);
	return workqueue_init(&replier->workers, WORKERS, "peer-read");
}

void peer_channel_init(struct peer_channel *ch)
{
	ch->window.bytes = PEER_WINDOW_MIN;
	peer_turns_init(&ch->turns);
	list_init(&ch->all);
	list_init(&ch->runnable);
	list_init(&ch->ready);
}

void peer_channel_done(struct peer_channel *ch)
{
	list_for_each_safe (l, next, &ch->all)
		detach(LIST_ENTRY(l, struct reply, link));
}
