/*
 * Blocking requests to other nodes, for background threads.
 */
#include <semaphore.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/peer/internal.h"
#include "common/base/mem.h"

struct batch {
	struct loop_task start;
	struct peer_transport *transport;
	struct peer_exchange *all;
	size_t count, pending;
	sem_t finished;
};

static void count_down(struct batch *b)
{
	if (--b->pending == 0)
		(void)sem_post(&b->finished);
}

static uint8_t *on_space(struct peer_call *call, uint32_t len)
{
	struct peer_exchange *x = CONTAINER_OF(call, struct peer_exchange, call);

	(void)len; /* it is within the requested range */
	return x->into ? x->into + x->reply_len : NULL;
}

static void keep_checksum(struct peer_exchange *x, uint32_t len)
{
	bool is_block =
		len == PEER_BLOB_PIECE_BYTES || (len < PEER_BLOB_PIECE_BYTES && !x->call.request.length);

	if (!x->checksums || !is_block || x->checksummed != x->reply_len)
		return;
	x->checksums[x->checksummed / PEER_BLOB_PIECE_BYTES] = *x->call.checksum;
	x->checksummed += len;
}

static void on_data(struct peer_call *call, const uint8_t *bytes, uint32_t len)
{
	struct peer_exchange *x = CONTAINER_OF(call, struct peer_exchange, call);

	if (x->into) {
		if (bytes != x->into + x->reply_len)
			memcpy(x->into + x->reply_len, bytes, len);
		keep_checksum(x, len);
		x->reply_len += len;
		return;
	}
	(void)mem_free(x->reply); /* of an attempt before a reconnect */
	x->reply = mem_dup(bytes, len);
	x->reply_len = x->reply ? len : 0;
}

static void on_done(struct peer_call *call, enum peer_result result)
{
	struct peer_exchange *x = CONTAINER_OF(call, struct peer_exchange, call);

	x->result = result == PEER_CONTENDED ? PEER_OK : result;
	count_down(x->batch);
}

static void on_start(struct loop_task *task)
{
	struct batch *b = CONTAINER_OF(task, struct batch, start);

	for (size_t i = 0; i < b->count; i++) {
		struct peer_exchange *x = &b->all[i];
		x->batch = b;
		x->result = PEER_UNREACHABLE;
		x->call.space = on_space;
		x->call.data = on_data;
		x->call.done = on_done;
		b->pending += b->transport->start(b->transport, x->node, &x->call);
	}
	count_down(b);
}

void peers_exchange(struct peers *p, struct peer_exchange *all, size_t count)
{
	peers_exchange_during(p, all, count, NULL, NULL);
}

void peers_exchange_during(struct peers *p, struct peer_exchange *all, size_t count,
			   void (*meanwhile)(void *ctx), void *ctx)
{
	struct peer_loop *l =
		&p->loops[count && all->into ? atomic_fetch_add(&p->turn, 1) % p->loop_count : 0];
	struct batch b = {.transport = l->network, .all = all, .count = count, .pending = 1};

	(void)sem_init(&b.finished, 0, 0);
	loop_task_init(&b.start, on_start);
	loop_post(l->loop, &b.start);
	if (meanwhile)
		meanwhile(ctx);
	while (sem_wait(&b.finished) != 0)
		; /* interrupted by a signal */
	(void)sem_destroy(&b.finished);
}

void peers_set_query_handler(struct peers *p, const struct peer_query_handler *handler)
{
	p->service.queries = handler;
}
