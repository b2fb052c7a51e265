#include "common/master/chunk_wire.h"

#include <string.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"

#define BODY_MAX (CHUNK_FIXED_BYTES + CHUNK_PIECE_MAX)
#define CODE_MAX 65535u

const struct link_limits chunk_link_limits = {
	.body_max = BODY_MAX,
	.queue_bytes_max = (CHUNK_PUT_WINDOW + 1) * (FRAME_HEADER_BYTES + BODY_MAX),
	.greet_ns = 3 * NS_PER_S,
	.frame_ns = 10 * NS_PER_S,
	.silence_ns = 10 * NS_PER_S,
};

struct chunk_message chunk_refusal(const struct chunk_message *to_what, const struct err *err)
{
	return (struct chunk_message){.kind = CHUNK_FAILED,
				      .code = err->code,
				      .call = to_what->call,
				      .build = to_what->build,
				      .hash = to_what->hash,
				      .data = err->text,
				      .len = (uint32_t)strnlen(err->text, CHUNK_WORDS_MAX)};
}

size_t chunk_wire_bytes(const struct chunk_message *m)
{
	return FRAME_HEADER_BYTES + CHUNK_FIXED_BYTES + m->len;
}

void chunk_wire_encode(const struct chunk_message *m, uint8_t *out)
{
	uint8_t *body = out + FRAME_HEADER_BYTES;

	put_le32(body, m->kind);
	put_le32(body + 4, (uint32_t)-m->code);
	put_le64(body + 8, m->call);
	put_le64(body + 16, m->offset);
	put_le64(body + 24, m->length);
	put_le64(body + 32, m->build);
	memcpy(body + 40, m->hash.bytes, HASH256_BYTES);
	if (m->len)
		memcpy(body + CHUNK_FIXED_BYTES, m->data, m->len);
	frame_encode(CHUNK_FRAME, CHUNK_FIXED_BYTES + m->len, out);
}

/* Words go into logs and onto terminals. */
static bool are_words(const struct chunk_message *m)
{
	const uint8_t *p = m->data;

	for (uint32_t i = 0; i < m->len; i++)
		if (p[i] < ' ' || p[i] == 127)
			return false;
	return m->len <= CHUNK_WORDS_MAX;
}

static bool makes_sense(const struct chunk_message *m)
{
	if ((m->code != 0) != (m->kind == CHUNK_FAILED))
		return false;
	switch (m->kind) {
	case CHUNK_FAILED:
		return are_words(m);
	case CHUNK_PIECE:
		return m->len && m->len <= CHUNK_PIECE_MAX && m->length <= CHUNK_BYTES_MAX &&
		       m->offset < m->length && m->len <= m->length - m->offset;
	case CHUNK_OFFER:
		return m->length && m->length <= CHUNK_BYTES_MAX && m->build && are_words(m);
	case CHUNK_SECURE:
	case CHUNK_SECURED:
		return m->build && (m->len == 0 || m->len == HASH256_BYTES);
	default:
		return m->kind >= CHUNK_WELCOME && m->kind <= CHUNK_WISH && !m->len;
	}
}

int chunk_wire_decode(const struct frame *f, struct chunk_message *ret)
{
	if (f->type != CHUNK_FRAME || f->len < CHUNK_FIXED_BYTES || get_le32(f->body + 4) > CODE_MAX)
		return -EBADMSG;
	struct chunk_message m = {.kind = get_le32(f->body),
				  .code = -(int)get_le32(f->body + 4),
				  .call = get_le64(f->body + 8),
				  .offset = get_le64(f->body + 16),
				  .length = get_le64(f->body + 24),
				  .build = get_le64(f->body + 32),
				  .data = f->body + CHUNK_FIXED_BYTES,
				  .len = f->len - CHUNK_FIXED_BYTES};
	memcpy(m.hash.bytes, f->body + 40, HASH256_BYTES);
	if (!makes_sense(&m))
		return -EBADMSG;
	*ret = m;
	return 0;
}
