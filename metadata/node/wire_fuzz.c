/*
 * Any bytes as the body of a frame between masters: what is taken is encoded the same again, and the core answers it,
 * whatever it says, and stays sound.
 *
 * Decoders: metadata/node/wire.c
 */
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/node/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void encode_again(const struct wire_message *w, const uint8_t *body, size_t len)
{
	size_t bytes = wire_message_bytes(&w->m);
	uint8_t *out = mem_alloc(bytes);

	CHECK(out && bytes == FRAME_HEADER_BYTES + len);
	wire_message_encode(w->group, &w->m, out);
	CHECK(memcmp(out + FRAME_HEADER_BYTES, body, len) == 0);
	(void)mem_free(out);
}

/* A member of three, who gets the message. */
static void step(const struct raft_message *m)
{
	static const struct raft_config config = {
		.id = 2,
		.election_ns = 1000000000,
		.heartbeat_ns = 100000000,
		.log_entries_max = 1024,
		.entry_bytes_max = 256,
		.log_bytes_max = 4096,
		.uncommitted_bytes_max = 2048,
		.message_bytes_max = 512,
		.inflight_max = 4,
		.inflight_bytes_max = 2048,
		.seed = 1,
	};
	static const struct raft_start start = {
		{1, 0, 1}, {1, 1, {3, {{1, false}, {2, false}, {3, false}}}}, 0, 0};
	struct raft_event e = {.kind = RAFT_MESSAGE, .now_ns = 5000000000, .message = m};
	struct raft_ready ready;
	struct raft *r = NULL;

	CHECK(raft_new(&config, &start, 0, &r) == 0);
	int rc = raft_step(r, &e, &ready); /* any answer is right */
	CHECK(rc <= 0);
	raft_check(r);
	(void)raft_free(r);
}

static void try_offer(const uint8_t *data, size_t size)
{
	static struct wire_offer o;
	uint8_t out[WIRE_OFFER_MAX];

	if (wire_offer_decode(data, size, &o) != 0)
		return;
	CHECK(wire_offer_encode(o.bytes, &o.digest, o.message.group, &o.message.m, out) ==
	      FRAME_HEADER_BYTES + size);
	CHECK(memcmp(out + FRAME_HEADER_BYTES, data, size) == 0);
}

static void try_short_ones(const uint8_t *data, size_t size)
{
	uint8_t out[WIRE_HELLO_MAX];
	struct wire_condition c;
	struct wire_hello h;
	struct wire_where w;

	if (wire_hello_decode(data, size, &h) == 0) {
		CHECK(wire_hello_encode(&h, out) == FRAME_HEADER_BYTES + size);
		CHECK(memcmp(out + FRAME_HEADER_BYTES, data, size) == 0);
	}
	if (wire_where_decode(data, size, &w) == 0) {
		CHECK(wire_where_encode(&w, out) == FRAME_HEADER_BYTES + size);
		CHECK(memcmp(out + FRAME_HEADER_BYTES, data, size) == 0);
	}
	if (wire_condition_decode(data, size, &c) == 0) {
		wire_condition_encode(&c, out);
		CHECK(memcmp(out + FRAME_HEADER_BYTES, data, 12) == 0);
	}
	if (size == 8) {
		wire_number_encode(WIRE_WANT, get_le64(data), 0, out);
		CHECK(memcmp(out + FRAME_HEADER_BYTES, data, size) == 0);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct wire_message w;

	try_short_ones(data, size);
	try_offer(data, size);
	if (wire_message_decode(data, size, &w) != 0)
		return 0;
	encode_again(&w, data, size);
	step(&w.m);
	return 0;
}
