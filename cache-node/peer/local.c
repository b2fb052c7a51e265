/*
 * The transport from a node to itself: a whole file is filled from the stripes that this node owns, which other nodes read too.
 */
#include "cache-node/peer/transport.h"
#include "common/base/mem.h"

struct local {
	struct peer_transport transport;
	struct peer_channel channel; /* a call's number is its address */
};

static bool on_data(struct peer_channel *ch, uint64_t number, uint8_t *bytes, uint32_t len)
{
	struct peer_call *call = (struct peer_call *)(uintptr_t)number;

	(void)ch;
	call->data(call, bytes, len);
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
	peer_reply_cancel(&((struct local *)t)->channel, (uintptr_t)call);
}

struct peer_transport *peer_local_transport_new(struct loop *loop, struct peer_service *service)
{
	struct local *l = mem_alloc(sizeof *l);

	if (!l)
		return NULL;
	*l = (struct local){.transport = {local_start, local_cancel},
			    .channel = {.service = service, .loop = loop, .data = on_data, .end = on_end}};
	peer_channel_init(&l->channel);
	return &l->transport;
}
