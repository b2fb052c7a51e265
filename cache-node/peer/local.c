/*
 * The transport from a node to itself: a whole file is filled from the stripes that this node owns, which other nodes read too.
 */
#include "cache-node/peer/transport.h"
#include "common/base/mem.h"

struct local {
	struct peer_transport transport;
	struct peer_channel channel;  /* a call's number is its address */
	struct peer_call *delivering; /* gets the pieces of a chunk; NULL once it is cancelled */
};

static bool on_data(struct peer_channel *ch, uint64_t number, struct peer_chunk *chunk)
{
	struct local *l = CONTAINER_OF(ch, struct local, channel);

	l->delivering = (struct peer_call *)(uintptr_t)number;
	for (uint32_t at = 0; l->delivering && at < chunk->len;) {
		const struct peer_piece piece = peer_chunk_piece(chunk, at);
		l->delivering->checksum = &piece.checksum;
		l->delivering->data(l->delivering, chunk->bytes + at, piece.len);
		at += piece.len;
	}
	l->delivering = NULL;
	(void)peer_chunk_free(chunk);
	return true;
}

static bool on_end(struct peer_channel *ch, uint64_t number, enum peer_result result, uint64_t redirect)
{
	struct peer_call *call = (struct peer_call *)(uintptr_t)number;

	(void)ch;
	call->redirect = redirect;
	call->done(call, result);
	return true;
}

static bool local_start(struct peer_transport *t, const Larder__V1__ClusterNode *node, struct peer_call *call)
{
	uint8_t request[PEER_REQUEST_MAX];
	size_t len = peer_request_encode(&call->request, request);

	(void)node;
	return peer_reply_start(&((struct local *)t)->channel, (uintptr_t)call, request, len) == 0;
}

static void local_cancel(struct peer_transport *t, struct peer_call *call)
{
	struct local *l = (struct local *)t;

	if (l->delivering == call)
		l->delivering = NULL;
	peer_reply_cancel(&l->channel, (uintptr_t)call);
}

struct peer_transport *peer_local_transport_new(struct peer_replier *replier)
{
	struct local *l = mem_alloc(sizeof *l);

	if (!l)
		return NULL;
	*l = (struct local){
		.transport = {local_start, local_cancel},
		.channel = {.replier = replier, .data = on_data, .end = on_end, .is_local = true}};
	peer_channel_init(&l->channel);
	return &l->transport;
}
