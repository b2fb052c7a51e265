#include "cache-node/peer/landing.h"

#include <errno.h>

#include "common/base/mem.h"

static int add_buffer(struct peer_landing *l, struct err *err)
{
	struct peer_rdma *rdma = l->rdma;
	bool allowed = rdma->offered < rdma->landing_buffers.idle_max;
	struct peer_buffer *b = allowed ? peer_buffers_take(&rdma->landing_buffers) : NULL;

	int r = b ? 0 : -ENOBUFS;
	if (b && !b->region.handle)
		r = fabric_register(rdma->fabric, b->bytes, PEER_BUFFER_BYTES, FABRIC_TARGET, &b->region,
				    err);
	if (!r) {
		l->buffers[l->count++] = b;
		rdma->offered++;
		return 0;
	}
	if (b)
		peer_buffers_give(&rdma->landing_buffers, b);
	return r;
}

int peer_landing_new(struct peer_rdma *rdma, uint64_t offset, uint32_t length, struct peer_landing **ret,
		     struct err *err)
{
	uint64_t wanted = (offset % PEER_BUFFER_BYTES + length + PEER_BUFFER_BYTES - 1) / PEER_BUFFER_BYTES;
	struct peer_landing *l = mem_calloc(1, sizeof *l);
	int r = 0;

	CHECK(length > 0);
	if (!l)
		return -ENOBUFS;
	l->rdma = rdma;
	list_init(&l->link);
	while (!r && l->count < MIN(wanted, (uint64_t)PEER_SLOTS_MAX))
		r = add_buffer(l, err);
	if (r && !l->count) {
		(void)mem_free(l);
		return r;
	}
	fabric_expect(rdma->fabric, 1);
	*ret = l;
	return 0;
}

void peer_landing_offer(const struct peer_landing *l, struct peer_offer *ret)
{
	*ret = (struct peer_offer){.address = *fabric_own_address(l->rdma->fabric), .count = l->count};
	for (size_t i = 0; i < l->count; i++)
		ret->slots[i] = l->buffers[i]->region.target;
}

static void release_before(struct peer_landing *l, uint32_t slot)
{
	for (; l->released < slot; l->released++) {
		peer_buffers_give(&l->rdma->landing_buffers, l->buffers[l->released]);
		l->rdma->offered--;
	}
}

const uint8_t *peer_landing_written(struct peer_landing *l, const struct peer_piece *piece)
{
	if (piece->slot < l->released || piece->slot >= l->count)
		return NULL;
	release_before(l, piece->slot);
	return l->buffers[piece->slot]->bytes + piece->offset;
}

void peer_landing_retire(struct peer_landing *l)
{
	for (size_t i = l->released; i < l->count; i++) {
		peer_buffer_retire(l->buffers[i]);
		l->rdma->offered--;
	}
	fabric_expect(l->rdma->fabric, -1);
	list_remove(&l->link);
	(void)mem_free(l);
}

void peer_landing_release(struct peer_landing *l)
{
	release_before(l, l->count);
	peer_landing_retire(l);
}
