/*
 * rpc - unary calls, server and client streams of protobuf-c messages over gRPC. The only module that includes gRPC headers.
 *
 * Addresses: "unix:/path", "127.0.0.1:port", "[::1]:port". Deadlines are honoured on both sides, a client that goes away
 * cancels its call, messages are at most 4 MiB and not compressed, statuses carry words. Call rpc_init() once in main, before
 * any thread and after the process blocked its signals; rpc_done() last.
 *
 * Where a struct tls is given, both sides show certificates of one authority, and their names say who they are
 * (common/tls/name.h); without one, whoever reaches the address may call. A server that is .open shows its own and asks for none.
 *
 * Server threads: a handler runs on one of the server's queue threads and must not block for long there; it may keep
 * the call and answer later from any thread. Each call must be ended exactly once by rpc_reply() or rpc_finish().
 */
#ifndef COMMON_RPC_RPC_H
#define COMMON_RPC_RPC_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/name.h"

#define RPC_MESSAGE_MAX (4 << 20) /* bytes of a message on the wire */

/* Once each in a process, see above. No client or server may be left at rpc_done(). */
void rpc_init(void);
void rpc_done(void);

/* In place of rpc_init(), in a process that has a server all its life. Requests are then read only while a thread of a server has
 * nothing else to do: what is too much waits in sockets, not in memory. */
void rpc_init_serving(void);

/* How many handshakes of TLS have failed in this process. The library does not say whose. */
uint64_t rpc_failed_handshakes(void);

/* ---- server ---- */

struct tls;
struct rpc_server;
struct rpc_call; /* one call at the server; lives until it is ended and the library has let go of it */

struct rpc_method {
	const char *path; /* "/larder.v1.Node/Status" */
	const ProtobufCMessageDescriptor *request, *reply;
	bool streams;     /* the reply is a stream */
	bool is_fed;      /* the request is one: each is handled when the one before has its rpc_reply() */
	unsigned roles;   /* of enum tls_role: who may call it, where the server has an identity */
	const void *more; /* the owner's: rpc_method() */
	/* @request is borrowed until it is answered. */
	void (*handle)(void *ctx, struct rpc_call *call, const ProtobufCMessage *request);
};

struct rpc_server_config {
	const struct rpc_method *methods; /* borrowed for the server's life */
	size_t method_count;
	void *ctx;                    /* handed to every handler */
	const char *const *addresses; /* NULL-ended */
	mode_t socket_mode;           /* of unix sockets; 0: 0600 */
	uint32_t threads;             /* queue threads; 0: 1 */
	struct tls *tls;              /* the identity, borrowed; NULL: none, and anybody may call */
	bool open;                    /* with an identity: callers show none, and are held short */
	bool brief; /* unary calls are mostly answered soon: each takes one event less, see rpc_cancelled() */
	bool second; /* after rpc_init_serving(): another server's threads read its sockets, while they run */
	/* On any thread: a call was refused for who made it or for its size, and is told @why. NULL: nobody cares. */
	void (*refused)(void *ctx, const struct rpc_method *method, const struct err *why);
};

/* Starts serving. 0; -EADDRINUSE (a lock file beside the socket tells that another process serves it), -EINVAL with
 * words, -ENOMEM. */
MUST_CHECK int rpc_server_new(const struct rpc_server_config *config, struct rpc_server **ret,
			      struct err *err);

/* The TCP port of its last address, for a server that was given port 0. */
uint16_t rpc_server_port(const struct rpc_server *s);

/* Serves a connection that somebody else has accepted, without TLS. Takes @fd, which does not block. Any thread. */
void rpc_server_adopt(struct rpc_server *s, int fd);

/* Refuses new calls, gives running ones @grace_ns to end, cancels the rest, joins, removes sockets. */
struct rpc_server *rpc_server_free(struct rpc_server *s, int64_t grace_ns);

/* Ends a unary call with its reply (packed before it returns), or a stream after a last message. One that .is_fed goes on with its
 * next request; the client gets the reply to its last. */
void rpc_reply(struct rpc_call *call, const ProtobufCMessage *reply);

/* Ends a call with @status 0 (streams only) or a negative code and its words. */
void rpc_finish(struct rpc_call *call, int status, const struct err *err);

/* Before one of those two, which mostly write to the socket themselves: a queue thread is to do that. It is later, and takes little
 * of the caller's time. */
void rpc_pass_on(struct rpc_call *call);

/* Sends one message of a stream and waits until flow control took it (so not on a queue thread: give streams a thread of
 * their own). 0, -ECANCELED when the client is gone or the deadline passed, -ENOMEM. */
MUST_CHECK int rpc_send(struct rpc_call *call, const ProtobufCMessage *message);

/* The same without waiting: sent() comes on a queue thread, and says whether flow control took the message; else the client is
 * gone. One message at a time. 0; -ENOMEM, -ECANCELED, and then sent() does not come. */
MUST_CHECK int rpc_send_start(struct rpc_call *call, const ProtobufCMessage *message,
			      void (*sent)(void *arg, bool ok), void *arg);

/* Whether the client wants no answer any more, or has expired or been revoked (tls_revoke()) and gets none. Of a call that is
 * .brief, the first question only begins to find out the former. */
bool rpc_cancelled(const struct rpc_call *call);

/* What was called, and by whom where the server has an identity. Borrowed until the call is ended. */
const struct rpc_method *rpc_method(const struct rpc_call *call);
const struct tls_name *rpc_peer(const struct rpc_call *call);

/* A hash of the caller's network address, without its port. */
uint64_t rpc_peer_host(const struct rpc_call *call);

/* ---- client ---- */

struct rpc_client; /* one channel; reconnects by itself */

/* Connects at the first call, not here. 0, -ENOMEM with words. Free only after all its calls have ended (NULL is fine;
 * returns NULL). */
MUST_CHECK int rpc_client_new(const char *address, struct rpc_client **ret, struct err *err);

/* The same with the identity @tls as it is now, to a server whose certificate is for one of @roles. */
MUST_CHECK int rpc_client_new_secure(const char *address, struct tls *tls, unsigned roles,
				     struct rpc_client **ret, struct err *err);

/* The same for who has no identity yet, and trusts @authorities (PEM): to a server that is .open. */
MUST_CHECK int rpc_client_new_unknown(const char *address, const char *authorities, unsigned roles,
				      struct rpc_client **ret, struct err *err);
struct rpc_client *rpc_client_free(struct rpc_client *c);
DEFINE_CLEANUP(struct rpc_client *, rpc_client_free)

/* A unary call; blocks until the reply, at most @timeout_ns. @wait: wait for the server to come up rather than fail at
 * once with -ERR_UNREACHABLE. 0 with *ret owned by the caller (protobuf_c_message_free_unpacked); or the server's code
 * and words; -ETIMEDOUT. Any thread. */
MUST_CHECK int rpc_unary(struct rpc_client *c, const char *path, const ProtobufCMessage *request,
			 const ProtobufCMessageDescriptor *reply_type, int64_t timeout_ns, bool wait,
			 ProtobufCMessage **ret, struct err *err);

/* Sleeps for @ns, while the connection is made. gRPC works at it only as long as somebody waits, and calls that do not wait fail at
 * once after the first refusal: who only asks again and sleeps may never be connected. Any thread. */
void rpc_client_pause(struct rpc_client *c, int64_t ns);

struct rpc_stream;

/* Opens a server stream; timeout 0: none. */
MUST_CHECK int rpc_stream_open(struct rpc_client *c, const char *path, const ProtobufCMessage *request,
			       const ProtobufCMessageDescriptor *reply_type, int64_t timeout_ns, bool wait,
			       struct rpc_stream **ret, struct err *err);

/* Opens a client stream, which fails at once where nobody answers. Its requests go by rpc_stream_send(); rpc_stream_next() says
 * that they were all, and brings the answer. */
MUST_CHECK int rpc_stream_begin(struct rpc_client *c, const char *path,
				const ProtobufCMessageDescriptor *reply_type, int64_t timeout_ns,
				struct rpc_stream **ret, struct err *err);

/* Waits until flow control took @request, or the call has ended: how, rpc_stream_next() tells. 0, -ENOMEM. */
MUST_CHECK int rpc_stream_send(struct rpc_stream *s, const ProtobufCMessage *request);

/* The next message (owned by the caller). 1: one came; 0: the stream ended well; negative: it failed, with words. */
MUST_CHECK int rpc_stream_next(struct rpc_stream *s, ProtobufCMessage **ret, struct err *err);

/* From any thread (a signal watcher): ends the stream; rpc_stream_next() then answers -ECANCELED. */
void rpc_stream_cancel(struct rpc_stream *s);
struct rpc_stream *rpc_stream_free(struct rpc_stream *s);
DEFINE_CLEANUP(struct rpc_stream *, rpc_stream_free)

#endif
