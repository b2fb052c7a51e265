/*
 * frame - one message among others on a stream of bytes: what it is, how long, and whether it arrived as it was sent. Pure. The
 * format is docs/formats/frame.md.
 *
 * A reader keeps bytes in a buffer of FRAME_HEADER_BYTES and the longest body it takes, and asks after each read
 * whether a whole frame stands at its front. So no length that somebody sends makes anybody allocate.
 */
#ifndef COMMON_FRAME_FRAME_H
#define COMMON_FRAME_FRAME_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define FRAME_HEADER_BYTES 16u

struct frame {
	uint8_t type; /* of those who speak; any */
	uint32_t len; /* of the body */
	const uint8_t *body;
};

/* Makes a frame of the @len bytes that stand at @out + FRAME_HEADER_BYTES already, by writing the header before them. */
void frame_encode(uint8_t type, uint32_t len, uint8_t *out);

/* The bytes that the frame at the front of @size bytes takes, by its header; FRAME_HEADER_BYTES until that is whole. */
size_t frame_bytes(const uint8_t *bytes, size_t size);

/* Looks for a frame at the front of @size bytes. 0: *ret borrows from @bytes, and FRAME_HEADER_BYTES + ret->len of them
 * are used; -EAGAIN: it is not whole yet; -EMSGSIZE: its body has more than @body_max bytes; -EPROTONOSUPPORT: it is of
 * another version; -EBADMSG: it is no frame, or was changed on the way. After all but the first two the stream is of no
 * more use. */
MUST_CHECK int frame_decode(const uint8_t *bytes, size_t size, uint32_t body_max, struct frame *ret);

#endif
