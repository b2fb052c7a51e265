/*
 * lobby - the connections of those who come for chunks, at whoever has some. There is a fixed number of places; a guest that was
 * idle for a while gives way to the next. One name has a share of them at most: beyond that only its own guests give way to it.
 *
 * Threads: the loop's.
 */
#ifndef COMMON_MASTER_LOBBY_H
#define COMMON_MASTER_LOBBY_H

#include <stdint.h>

#include "common/master/chunk_wire.h"

#define LOBBY_SHARES 4u

struct lobby;

/* A guest is known by a number that is never given again. */
struct lobby_ops {
	/* It says @m, borrowed until return. 0, or a negative code with words sends it away. */
	int (*hear)(void *owner, uint64_t guest, const struct tls_name *who, const struct chunk_message *m,
		    struct err *err);
	/* It is gone. NULL: of no interest. */
	void (*left)(void *owner, uint64_t guest);
};

struct lobby_config {
	struct loop *loop; /* as all of these, the owner's, for the lobby's life */
	const struct link_limits *limits;
	const struct lobby_ops *ops;
	void *owner;
	uint32_t places; /* a multiple of LOBBY_SHARES */
};

/* 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int lobby_new(const struct lobby_config *c, struct lobby **ret);

/* Ends all connections without left(), frees @l (NULL is fine), returns NULL. */
struct lobby *lobby_free(struct lobby *l);

/* In greet() of @link: welcomes who is there. 0 and takes @link; -EBUSY with words. */
MUST_CHECK int lobby_admit(struct lobby *l, struct link *link, struct err *err);

/* 0; -ENOTCONN: it is gone; -EBUSY: it has asked for more than it takes, and is sent away. */
int lobby_send(struct lobby *l, uint64_t guest, const struct chunk_message *m);

#endif
