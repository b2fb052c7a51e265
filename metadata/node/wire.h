/*
 * wire - what masters say to each other, as bodies of frames. Pure. The format is docs/formats/frame.md.
 *
 * What is decoded is well-formed, no more: whether a message makes sense, raft_step() says.
 */
#ifndef METADATA_NODE_WIRE_H
#define METADATA_NODE_WIRE_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/hash.h"
#include "common/frame/frame.h"
#include "metadata/raft/raft.h"

/* Types of frames. */
enum wire_type {
	WIRE_RAFT = 1,  /* a message of one group's members */
	WIRE_HELLO = 2, /* the first each way: who speaks, and what for */
	/* On a connection for a snapshot. */
	WIRE_OFFER = 3, /* what the sender has: struct wire_offer */
	WIRE_WANT = 4,  /* a number: the receiver has the bytes before this one */
	WIRE_PIECE = 5, /* a number, where the bytes behind it belong */
	WIRE_TAKEN = 6, /* a number: 0, the receiver has it durably; else it could not take it */
	/* Between members. 7 is CHUNK_FRAME (common/master/chunk_wire.h). */
	WIRE_CONDITION = 32,
	WIRE_WHERE = 33,
};

/* What a connection is for. */
enum wire_purpose { WIRE_MESSAGES = 0, WIRE_SNAPSHOT = 1 };

#define WIRE_ADDRESS_MAX 272u /* with its NUL */

struct wire_hello {
	uint64_t cluster;               /* a number drawn when the group was born */
	uint64_t from, to;              /* members; to 0: whoever it is, from the side that was called */
	uint32_t purpose;               /* enum wire_purpose; the caller's counts */
	uint16_t group;                 /* that the connection is for; the caller's counts */
	char address[WIRE_ADDRESS_MAX]; /* where others find the speaker; "": it does not say */
};
#define WIRE_HELLO_MAX (FRAME_HEADER_BYTES + 28u + WIRE_ADDRESS_MAX)

/* The hash that a state had after an entry. */
struct wire_mark {
	uint64_t index, hash; /* index 0: nothing is said */
};

/* How a member is. */
struct wire_condition {
	uint64_t sync_ns; /* that its disk takes at best, lately; 0: not known yet */
	uint32_t format;  /* the newest one of entries that its program knows */
	bool full;        /* its disk has no space for the next segment of the log */
	struct wire_mark mark;
	bool repairing;   /* its log has lost entries, and it has no vote */
	uint8_t protocol; /* common/dataset/features.h; 0: a release up to 0.5.0 */
};
#define WIRE_CONDITION_BYTES (FRAME_HEADER_BYTES + 32u)

/* Where a third member is found. */
struct wire_where {
	uint64_t member;
	char address[WIRE_ADDRESS_MAX]; /* "": the speaker asks */
};
#define WIRE_WHERE_MAX (FRAME_HEADER_BYTES + 8u + WIRE_ADDRESS_MAX)

/* A message as it came, for one group. It points into itself and into the frame, so it stays where it is. */
struct wire_message {
	uint32_t group;
	struct raft_message m;
	struct raft_snapshot snapshot;
	struct raft_entry entries[RAFT_ENTRIES_MAX];
};

/* A snapshot that is handed over: a file, and the message that is delivered when the receiver has all of it. */
struct wire_offer {
	uint64_t bytes; /* of the file */
	struct hash256 digest;
	struct wire_message message; /* RAFT_MSG_SNAPSHOT */
};
#define WIRE_OFFER_MAX (FRAME_HEADER_BYTES + 1024u)

/* An offer as a whole frame; returns its bytes. @m is a RAFT_MSG_SNAPSHOT. Back from a body: 0 or -EBADMSG. */
size_t wire_offer_encode(uint64_t bytes, const struct hash256 *digest, uint32_t group,
			 const struct raft_message *m, uint8_t out[WIRE_OFFER_MAX]);
MUST_CHECK int wire_offer_decode(const uint8_t *body, size_t len, struct wire_offer *ret);

/* WANT and TAKEN as whole frames, and the header of a PIECE of @len bytes, which stand behind it. */
#define WIRE_NUMBER_BYTES (FRAME_HEADER_BYTES + 8u)
void wire_number_encode(enum wire_type type, uint64_t n, uint32_t len, uint8_t *out);

/* A greeting as a whole frame; returns its bytes. Back from the body of one: 0 or -EBADMSG. */
size_t wire_hello_encode(const struct wire_hello *h, uint8_t out[WIRE_HELLO_MAX]);
MUST_CHECK int wire_hello_decode(const uint8_t *body, size_t len, struct wire_hello *ret);

/* A condition as a whole frame. Back from the body of one, of which later versions may say more: 0 or -EBADMSG. */
void wire_condition_encode(const struct wire_condition *c, uint8_t out[WIRE_CONDITION_BYTES]);
MUST_CHECK int wire_condition_decode(const uint8_t *body, size_t len, struct wire_condition *ret);

/* A question for an address, or its answer, as a whole frame; returns its bytes. Back from the body of one: 0 or -EBADMSG. */
size_t wire_where_encode(const struct wire_where *w, uint8_t out[WIRE_WHERE_MAX]);
MUST_CHECK int wire_where_decode(const uint8_t *body, size_t len, struct wire_where *ret);

/* The bytes that @m takes as a whole frame. */
size_t wire_message_bytes(const struct raft_message *m);

/* The longest body that an append with @data_bytes in its entries has. */
uint64_t wire_append_max(uint64_t data_bytes);

/* Encodes @m for @group as a frame into @out of wire_message_bytes(). */
void wire_message_encode(uint32_t group, const struct raft_message *m, uint8_t *out);

/* Decodes the body of a WIRE_RAFT frame. 0, and ret->m borrows from it and from *ret; -EBADMSG. */
MUST_CHECK int wire_message_decode(const uint8_t *body, size_t len, struct wire_message *ret);

#endif
