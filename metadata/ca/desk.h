/*
 * desk - where nodes get their certificates from a master that has the authority's folder.
 *
 * Who has none yet comes to a port of its own, which asks for none, and shows a token; who has one renews it at the masters' API.
 * In Kubernetes the token is that of a pod, whose service account says its role: a node is named as the one that its pod runs on.
 * Both send a request that proves their key. Nothing here knows the group: each master does it alone, also when none leads.
 *
 * Threads: those of gRPC.
 */
#ifndef METADATA_CA_DESK_H
#define METADATA_CA_DESK_H

#include <protobuf-c/protobuf-c.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/kube/kube.h"
#include "common/tls/tls.h"

struct desk;
struct rpc_call;

struct desk_config {
	const char *dir;    /* of the authority (store.h); as all of these, the owner's for the desk's life */
	const char *listen; /* "ADDRESS:PORT" for those without a certificate */
	struct tls *tls;    /* of the master */
	int64_t life_s;     /* of a node's certificate */
	uint32_t a_second;  /* tokens looked at; ten times as many may come at once */
	bool beside_api;    /* whose thread then reads for it: rpc_server_config.second */
	/* Service accounts, "NAMESPACE/NAME", whose pods are nodes or operators; NULL: none. With one of them: who reviews their
	 * tokens. */
	const char *nodes, *operators;
	const char *pool; /* with those: likewise, for the members of a pool on claims */
	struct kube_config kubernetes;
};

/* Serves. 0 and hands *ret to the caller, or an error with words: the folder holds no authority, the port is taken... */
MUST_CHECK int desk_new(const struct desk_config *c, struct desk **ret, struct err *err);

/* Answers RenewCertificate: another certificate for who calls, whom the connection has told. */
void desk_renew(struct desk *d, struct rpc_call *call, const ProtobufCMessage *request);

/* Since it began to serve. */
struct desk_counts {
	uint64_t given, refused;
};
struct desk_counts desk_counts(struct desk *d); /* any thread */

/* Ends all calls, frees @d (NULL is fine), returns NULL. */
struct desk *desk_free(struct desk *d);
DEFINE_CLEANUP(struct desk *, desk_free)

#endif
