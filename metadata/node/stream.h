/*
 * stream - hands a snapshot to another master over a connection of its own, at a limited rate, so that neither
 * heartbeats nor entries wait behind it. When the connection breaks, it goes on where the receiver says, also after a
 * restart of either side.
 *
 *   sender                                     receiver
 *     OFFER bytes, digest, message  ------>      looks what it has of a file with that digest
 *                                   <------      WANT from here on
 *     PIECE ... PIECE               ------>      writes it
 *                                   <------      TAKEN: it is checked and durable; or it cannot be taken
 *
 * What a snapshot's file holds is none of this module's business. Threads: all on the loop's.
 */
#ifndef METADATA_NODE_STREAM_H
#define METADATA_NODE_STREAM_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/frame/link.h"
#include "common/frame/resolve.h"
#include "metadata/node/wire.h"

#define STREAM_PIECE_BYTES (64u << 10)
#define STREAM_BODY_MAX    (WIRE_NUMBER_BYTES - FRAME_HEADER_BYTES + STREAM_PIECE_BYTES) /* of a frame */

/* ---- sending ---- */

struct stream_out;

struct stream_out_config {
	struct loop *loop; /* as all of these, the owner's, for the stream's life */
	struct tls *tls;
	struct resolver *resolver;
	const struct link_limits *limits;
	uint64_t id, cluster;               /* the own ones */
	uint16_t data_group;                /* 0: the registry */
	uint64_t bytes_a_second;            /* at most */
	int64_t retry_min_ns, retry_max_ns; /* between two tries */
	int64_t give_up_ns;                 /* without a step forward */
	uint64_t seed;
	/* It is over: 0, the receiver has it; or a negative code, with words. Never from inside stream_out_new(). The
	 * owner then frees it. */
	void (*done)(void *owner, struct stream_out *s, int status, const struct err *err);
	void *owner;
};

/* A snapshot's file as it was written. */
struct stream_file {
	int fd; /* the owner's, until done() or stream_out_free() */
	uint64_t bytes;
	struct hash256 digest;
};

/* Begins to hand @f to the member m->to at @address. @m is its RAFT_MSG_SNAPSHOT, copied. 0 and hands *ret to the
 * caller; -ENOMEM. */
MUST_CHECK int stream_out_new(const struct stream_out_config *c, const char *address,
			      const struct stream_file *f, uint32_t group, const struct raft_message *m,
			      struct stream_out **ret);

/* Ends it where it is, without done(); NULL is fine; returns NULL. */
struct stream_out *stream_out_free(struct stream_out *s);
DEFINE_CLEANUP(struct stream_out *, stream_out_free)

/* To whom. */
uint64_t stream_out_peer(const struct stream_out *s);

/* ---- receiving ---- */

struct stream_in;

#define STREAM_HAVE_IT 1

struct stream_in_ops {
	/* STREAM_HAVE_IT: it is not needed any more, which is as good as taken. Else: that is what is offered: to be
	 * written to *ret_fd (the owner's, until gone() or stream_in_free()), which holds the first *ret_have bytes
	 * already. 0; or a negative code with words: it is not taken. */
	int (*offer)(void *owner, struct stream_in *s, const struct wire_offer *o, int *ret_fd,
		     uint64_t *ret_have, struct err *err);
	/* All bytes are written. The owner looks whether they are right, makes them durable and says stream_in_answer(). */
	void (*whole)(void *owner, struct stream_in *s);
	/* The connection is gone, whatever became of the stream. The owner then frees it. */
	void (*gone)(void *owner, struct stream_in *s);
};

/* Takes the open connection @l, on which a snapshot is about to be offered. 0; -ENOMEM: @l is still the caller's. */
MUST_CHECK int stream_in_new(struct link *l, const struct stream_in_ops *ops, void *owner,
			     struct stream_in **ret);

/* Ends it where it is, without gone(); NULL is fine; returns NULL. */
struct stream_in *stream_in_free(struct stream_in *s);
DEFINE_CLEANUP(struct stream_in *, stream_in_free)

/* Tells the sender, after whole(): @status 0, it is taken; or that it is not. */
void stream_in_answer(struct stream_in *s, int status);

#endif
