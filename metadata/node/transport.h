/*
 * transport - the connections to the other masters: messages of the core out and in.
 *
 * A master is known by its id in the group, and its certificate has the number in that id as its name; so whoever sends as
 * a disk of master 2 is master 2. Whoever lacks a connection to a member dials it, again and again with growing pauses; a
 * connection that is there serves both. If two dial at once, there are two, which does no harm. Nothing here blocks,
 * and nothing waits without a bound: a message that has no place is refused, and the core sends it again.
 *
 * Threads: all calls on the loop's thread; all callbacks come on it, never from inside a call.
 */
#ifndef METADATA_NODE_TRANSPORT_H
#define METADATA_NODE_TRANSPORT_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/frame/link.h"
#include "common/frame/resolve.h"
#include "metadata/node/wire.h"

#define TRANSPORT_PEERS_MAX 32u /* members known at a time; then who was gone longest gives way */
#define TRANSPORT_PENDING_MAX \
	32u /* accepted, but have not said who they are; then one of the host with the most goes */

struct transport;

struct transport_ops {
	/* A message for this member, from whom it says; borrowed until return. */
	void (*message)(void *owner, const struct wire_message *m);
	/* What was sent to @peer lately may be lost. */
	void (*lost)(void *owner, uint64_t peer);
	/* @peer is found at another address than was known: transport_address(). NULL: of no interest. */
	void (*moved)(void *owner, uint64_t peer);
	/* @peer wants to hand over a snapshot over @l, which is open. 0 takes it, after link_hand_over(); else it ends. */
	int (*stream)(void *owner, uint64_t peer, struct link *l);
};

struct transport_config {
	struct loop *loop; /* as all of these but the address, the owner's, for the transport's life */
	struct tls *tls;
	struct resolver *resolver;
	const struct link_limits *limits;
	const struct transport_ops *ops;
	void *owner;
	uint64_t id;         /* the own number, as the own certificate says */
	uint64_t cluster;    /* a number drawn when the group was born; others are refused */
	const char *address; /* where others find this member, which it tells them; NULL: they know */
	const char *listen;  /* "ADDRESS:PORT", numeric; port 0: any */
	/* A data group does not listen. It gets its callers from the transport of group 0, which has the same loop, id and
	 * cluster, and outlives it. */
	struct transport *host;
	uint16_t group;
	int64_t retry_min_ns, retry_max_ns; /* between two tries to reach a member */
	uint64_t seed;
};

/* Listens. 0 and hands *ret to the caller; with words: -EINVAL (the address; the certificate is another's),
 * -EADDRINUSE, -ENOMEM... */
MUST_CHECK int transport_new(const struct transport_config *c, struct transport **ret, struct err *err);

/* Ends all connections, frees @t (NULL is fine), returns NULL. */
struct transport *transport_free(struct transport *t);
DEFINE_CLEANUP(struct transport *, transport_free)

/* The port that it listens on. */
uint16_t transport_port(const struct transport *t);

/* Member @peer is at @address ("HOST:PORT") from now on; NULL: it is none any more, and its connections end. 0; -E2BIG,
 * -ENOMEM, -EINVAL: too long. */
MUST_CHECK int transport_set_peer(struct transport *t, uint64_t peer, const char *address);

/* Asks all who are reached where those of @group are of whom nothing was ever heard: a snapshot names members without
 * addresses. moved() tells of an answer. */
void transport_look_for(struct transport *t, const struct raft_members *group);

/* Sends @m of @group to m->to. 0: it is on its way; -EBUSY: the queue is full; -ENOTCONN: there is no connection now. */
MUST_CHECK int transport_send(struct transport *t, uint32_t group, const struct raft_message *m);

/* What was sent to @peer goes now, and not at the end of the loop's turn. */
void transport_hurry(struct transport *t, uint64_t peer);

/* The chunk store shares the port and the connections (docs/design/chunk-store.md). */
struct transport_chunks {
	/* A frame of type CHUNK_FRAME came from @peer. 0; a negative code with words ends the connection. */
	int (*frame)(void *owner, uint64_t peer, const struct frame *f, struct err *err);
	/* A node or an operator has called, and @l is in its greet(). 0 takes it, after link_hand_over(); else, with words, it
	 * ends. */
	int (*guest)(void *owner, struct link *l, struct err *err);
	void *owner;
};

/* From now on those go to @c, which is copied; NULL: nowhere, and only masters are let in. */
void transport_serve_chunks(struct transport *t, const struct transport_chunks *c);

/* The connection to send frames to @peer by, NULL: there is none. Borrowed until the loop goes on. */
struct link *transport_link(const struct transport *t, uint64_t peer);

/* Tells @peer how this member is, if that can be done now. */
void transport_tell(struct transport *t, uint64_t peer, const struct wire_condition *c);

/* What @peer told last; NULL: nothing since it connected, or it is not reached. Borrowed until the loop's next turn. */
const struct wire_condition *transport_condition(const struct transport *t, uint64_t peer);

/* Where @peer is, NULL: unknown. Borrowed until the next transport_set_peer(). */
const char *transport_address(const struct transport *t, uint64_t peer);

/* The own number; and the member at place @i, below TRANSPORT_PEERS_MAX, of all that are known: RAFT_NOBODY, none. */
uint64_t transport_self(const struct transport *t);
uint64_t transport_peer(const struct transport *t, uint32_t i);

/* For status: whether there is a connection. */
bool transport_reaches(const struct transport *t, uint64_t peer);

#endif
