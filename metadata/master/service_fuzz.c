/*
 * Any bytes as a request to a running master, by somebody who may ask it: whatever the answer, the master lives on. What earlier
 * inputs have made stays, so questions find something. Input: the method's name, as "Master/Homes", a newline, the request's bytes.
 * It names no decoder, since how far a call gets depends on time; what takes requests apart is measured with draft_fuzz.c.
 */
#include <stdlib.h>
#include <string.h>

#include "common/message.h"
#include "metadata/master/internal.h"
#include "metadata/master/test_master.h"
#include "metadata/state/fields.h"

#define PACKAGE    "/larder.v1."
#define MEMORY_MAX (8u << 20)       /* of a request */
#define ANSWER_NS  (20 * NS_PER_MS) /* some calls wait for what never comes */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tls *identities[3];
static struct rpc_client *clients[3];
static const enum tls_role roles[] = {TLS_NODE, TLS_OPERATOR, TLS_MASTER};

static void end(void)
{
	for (size_t i = 0; i < LENGTH(clients); i++) {
		(void)rpc_client_free(clients[i]);
		(void)tls_free(identities[i]);
	}
	CHECK(stop(NULL) == 0);
}

static void await_answer(struct rpc_client *c)
{
	const Larder__V1__DatasetsRequest q = LARDER__V1__DATASETS_REQUEST__INIT;
	ProtobufCMessage *reply;
	int r;

	do
		r = rpc_unary(c, PACKAGE "Master/Datasets", &q.base, &larder__v1__datasets_reply__descriptor,
			      60 * NS_PER_S, true, &reply, NULL);
	while (r == -ERR_NOT_LEADER);
	CHECK(r == 0);
	protobuf_c_message_free_unpacked(reply, NULL);
}

static void begin(void)
{
	static const char *const names[] = {"spiffe://larder.example/node/n1",
					    "spiffe://larder.example/operator/o",
					    "spiffe://larder.example/master/2"};

	CHECK(start(NULL) == 0);
	for (size_t i = 0; i < LENGTH(clients); i++) {
		identities[i] = test_tls(&authority, names[i]);
		CHECK(rpc_client_new_secure(api, identities[i], TLS_MASTER, &clients[i], NULL) == 0);
		await_answer(clients[i]);
	}
	CHECK(atexit(end) == 0);
}

/* Not ChangeMember, which would have the master dial any address, nor Revoke, which would shut the callers out. */
static const struct rpc_method *method_named(const uint8_t *name, size_t len)
{
	for (const struct rpc_method *m = service_methods; m < service_methods + service_method_count; m++)
		if (slice_equal(slice_of(m->path + strlen(PACKAGE)), (struct slice){name, len}))
			return m->more == &change_member || m->more == &revoke_holder ? NULL : m;
	return NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	const uint8_t *newline = memchr(data, '\n', size);
	const struct rpc_method *m = newline ? method_named(data, (size_t)(newline - data)) : NULL;
	ProtobufCMessage *reply = NULL;
	size_t who = 0;

	if (!clients[0])
		begin();
	ProtobufCMessage *request =
		m ? message_unpack(m->request, newline + 1, size - (size_t)(newline + 1 - data), MEMORY_MAX)
		  : NULL;
	if (!request)
		return 0;
	while (who + 1 < LENGTH(roles) && !(m->roles & roles[who]))
		who++;
	if (rpc_stream_open(clients[who], m->path, request, m->reply, ANSWER_NS, false, &stream, NULL) == 0 &&
	    rpc_stream_next(stream, &reply, NULL) == 1)
		protobuf_c_message_free_unpacked(reply, NULL);
	protobuf_c_message_free_unpacked(request, NULL);
	return 0;
}
