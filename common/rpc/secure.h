/*
 * secure - gRPC's own TLS with the identities of common/tls: both sides show a certificate of one authority, and the name in it
 * says who they are. Host names are not looked at. Private to rpc/.
 */
#ifndef COMMON_RPC_SECURE_H
#define COMMON_RPC_SECURE_H

#include <grpc/grpc_security.h>
#include <stdatomic.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/tls.h"

/* What the credentials of one port look at: for the server's life. */
struct secure_port {
	struct tls *tls;
	bool open;             /* asks callers for no certificate */
	_Atomic uint64_t turn; /* of the identity that the library has; 0: none yet */
};

/* Credentials that follow tls_refresh(): new connections get the new certificate. Released by the caller. */
grpc_server_credentials *secure_port_credentials(struct secure_port *p);

/* Credentials with the identity as it is now, for servers of one of @roles. NULL when out of memory; released by the caller. */
grpc_channel_credentials *secure_channel_credentials(struct tls *t, unsigned roles);

/* The same for who has none yet, and trusts @authorities (PEM), of whichever domain. */
grpc_channel_credentials *secure_unknown_credentials(const char *authorities, unsigned roles);

/* Who calls, if it is of one of @roles and of the domain of @own; else -EACCES with words for the caller. */
MUST_CHECK int secure_peer(grpc_call *call, struct tls *own, unsigned roles, struct tls_name *ret,
			   struct err *err);

/* Until when the caller's certificate holds (seconds since 1970); 0: that is not known. It is noted at the connection, so not while
 * this or secure_peer() runs for another call of the same server. */
int64_t secure_peer_expiry_s(grpc_call *call);

#endif
