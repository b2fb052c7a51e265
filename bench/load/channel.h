/*
 * channel - calls of gRPC over one connection, by nghttp2 on a loop: a fifth of what gRPC's own client takes of a processor, which
 * a load shares with the servers that it measures.
 *
 * A channel connects when it is called, and again at the next call after it has failed. Callbacks never come from inside a call.
 * Threads: the loop's.
 */
#ifndef BENCH_LOAD_CHANNEL_H
#define BENCH_LOAD_CHANNEL_H

#include <stddef.h>
#include <stdint.h>

#include "bench/load/identity.h"
#include "common/base/list.h"
#include "common/frame/loop.h"

#define CALL_HEADER_BYTES 5u /* before each message */

/* What all channels share. */
struct wires {
	struct loop *loop;
	SSL_CTX *tls;
	struct list due;          /* channels that have something to do */
	uint64_t calls, connects; /* so far */
};

struct channel;

struct call {
	/* The caller's. One message has come, borrowed until return. It is over: 0, or a negative code as rpc_unary() has them. */
	void (*message)(struct call *c, const uint8_t *bytes, size_t len);
	void (*ended)(struct call *c, int status);
	/* Private, all zero at first. */
	struct channel *channel; /* NULL: it is not under way */
	struct list node;
	int32_t stream;
	int status, code; /* as the trailers say: gRPC's, and Larder's own */
	const uint8_t *out;
	size_t out_left;
	uint8_t *in; /* of a message that has not come whole */
	size_t in_len;
};

/* One turn of the loop; what was asked for since the last one goes out together. 0 or -errno. */
MUST_CHECK int wires_turn(struct wires *w, int64_t until_ns);

/* To @address, numeric, showing @certificate (NULL: that of w->tls); all are borrowed. The caller's; NULL: out of memory. */
struct channel *channel_new(struct wires *w, const char *address, X509 *certificate);

/* Frees @ch (NULL is fine), returns NULL. Its calls hear no more. */
struct channel *channel_free(struct channel *ch);

/* Calls @path with the message of @len bytes that stands behind CALL_HEADER_BYTES of @frame, which stays until the call is over. */
void channel_call(struct channel *ch, struct call *c, const char *path, uint8_t *frame, size_t len);

/* Ends @c if it is under way; it hears no more. Not from its own callbacks. */
void call_cancel(struct call *c);

#endif
