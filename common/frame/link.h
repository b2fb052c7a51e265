/*
 * link - one connection that carries frames both ways over TLS: an outgoing queue with a bound, and an end for whoever
 * is silent, too slow or too long.
 *
 *   CONNECTS -> SHAKES -> GREETS -> OPEN     the TCP connection; TLS; the two tell each other who they are, in frames of
 *         \________\_________\______\-> ENDED      their owners; anything
 *
 * The owner gets frames from GREETS on and says link_open() when it knows enough of the other side; until then little
 * is taken, and all must happen within greet_ns. Frames of type LINK_PING are the link's own: they tell that somebody
 * is there.
 *
 * Whatever ends a link, closed() tells it once, with words, from the loop and never from inside a call of the owner's;
 * then the owner frees it. The owner may also free it at any other time, but in a callback of the link itself only in
 * closed().
 */
#ifndef COMMON_FRAME_LINK_H
#define COMMON_FRAME_LINK_H

#include <stdint.h>
#include <sys/socket.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/frame/frame.h"
#include "common/frame/loop.h"
#include "common/tls/tls.h"

#define LINK_PING         0u    /* the type of frames that say nothing */
#define LINK_GREETING_MAX 1024u /* bytes of a body before link_open() */

struct link;

struct link_limits {
	uint32_t body_max;        /* bytes of a body that is taken, at least LINK_GREETING_MAX */
	uint32_t queue_bytes_max; /* of frames that wait to be sent; at least one of the longest */
	int64_t greet_ns;         /* from the beginning to link_open() */
	int64_t frame_ns; /* from the first byte of a frame to its last; also without any byte of ours taken */
	int64_t silence_ns; /* without a byte of the other side; a quarter of it without one of ours: a ping */
	int64_t ping_ns;    /* not 0: replaces that quarter */
	bool bulk;          /* the accepting side sends much: see tls_tune_for_bulk() and tls_set_batch() */
};

struct link_ops {
	/* TLS is there and tls_peer() known: greet, if it is your turn to speak first. */
	void (*greet)(struct link *l);
	/* A frame came, borrowed until return. 0, or a negative code with words ends the link. */
	int (*frame)(struct link *l, const struct frame *f, struct err *err);
	/* All bytes of link_expect_payload() have come. Its result is like that of frame(). NULL: the owner expects none. */
	int (*payload)(struct link *l, struct err *err);
	/* At most half of the queue is taken after a link_reserve() that answered NULL, or the link no longer holds a payload.
	 * NULL: of no interest. */
	void (*room)(struct link *l);
	/* It has ended: 0, the other side said farewell, or a negative code. @err has words in any case, and is freed
	 * with the link. */
	void (*closed)(struct link *l, int why, const struct err *err);
};

struct link_config {
	struct loop *loop; /* as all of these, the owner's, for the link's life */
	struct tls *tls;   /* outlives the link */
	const struct link_limits *limits;
	const struct link_ops *ops;
	void *owner;              /* for link_owner() */
	struct tls_wanted wanted; /* whom to speak with */
};

/* Connects to @to. 0 and hands *ret to the caller; -ENOMEM, or an error of the socket. That nobody answers is told by
 * closed(). */
MUST_CHECK int link_connect(const struct link_config *c, const struct sockaddr *to, socklen_t to_len,
			    struct link **ret);

/* Takes the accepted socket @fd, which must not block. 0; -ENOMEM or another error, and @fd is still the caller's. */
MUST_CHECK int link_accept(const struct link_config *c, int fd, struct link **ret);

/* Ends it without closed(), whatever is under way; frees it (NULL is fine), returns NULL. */
struct link *link_free(struct link *l);
DEFINE_CLEANUP(struct link *, link_free)

/* The owner is content with the other side: from here on frames may have any length, and silence ends the link. */
void link_open(struct link *l);

/* From here on another owner gets all that @l tells; in a callback of frames too, which then still speaks to the old one. */
void link_hand_over(struct link *l, const struct link_ops *ops, void *owner);

/* In greet(): @limits, which are borrowed and allow no longer queue, hold from here on. */
void link_narrow(struct link *l, const struct link_limits *limits);

/* @limits, which are borrowed and differ only in their times, hold from here on. Silence is counted from now. */
void link_retime(struct link *l, const struct link_limits *limits);

/* Room for a frame of @bytes, header included, at the end of the queue; NULL: it is full, or the link has ended. What
 * is written there is sent by link_commit(), which must follow before any other call. */
MUST_CHECK uint8_t *link_reserve(struct link *l, size_t bytes);
void link_commit(struct link *l);

/* Both, for a whole frame that lies elsewhere. False: it is not sent. */
bool link_send(struct link *l, const uint8_t *frame, size_t bytes);

/* Sends @head, which is copied, and after that frame the @len bytes of @payload, which are borrowed while link_holds_payload().
 * False, and nothing is sent, if the queue is full or the link still holds a payload. No callback comes from it. */
MUST_CHECK bool link_send_payload(struct link *l, const struct frame *head, const uint8_t *payload,
				  uint32_t len);

/* Whether a payload has not been sent completely. room() tells when it is. */
bool link_holds_payload(const struct link *l);

/* In frame(): @len bytes, at least 1, follow this frame. They are read straight into @to, or dropped if it is NULL. */
void link_expect_payload(struct link *l, uint8_t *to, uint32_t len);

/* Drops the rest of the expected payload: its buffer is not touched any more. payload() still comes. */
void link_discard_payload(struct link *l);

/* Sends what is queued, then carries frames without TLS. Both sides call it at the same point of their protocol, when only pings
 * can be on the way. 0 or -errno with a message. */
MUST_CHECK int link_stop_encrypting(struct link *l, struct err *err);

/* Sends what is queued now, as far as the socket takes it, and not at the end of the turn. No callback comes from it. */
void link_hurry(struct link *l);

/* Ends the link soon, after what is queued now was tried once; closed() tells @why and the words. */
void link_end(struct link *l, int why, const struct err *err);

/* What it was made with, and how it stands. */
void *link_owner(const struct link *l);
bool link_is_open(const struct link *l);
bool link_was_accepted(const struct link *l);

/* From greet() on: who is there. */
const struct tls_name *link_peer(const struct link *l);

/* Bytes that wait to be sent. */
size_t link_queued(const struct link *l);

/* "10.0.0.2:7069" of the other side, for logs. */
const char *link_address(const struct link *l);

#endif
