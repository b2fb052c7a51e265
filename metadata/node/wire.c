#include "metadata/node/wire.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"

enum {
	MESSAGE_BYTES = 72,
	ENTRY_BYTES = 16,
	SNAPSHOT_BYTES = 20,
	MEMBER_BYTES = 9,
	OFFER_BYTES = 8 + HASH256_BYTES,
	HELLO_BYTES = 28, /* and the address */
	WHERE_BYTES = 8   /* the same */
};

size_t wire_hello_encode(const struct wire_hello *h, uint8_t out[WIRE_HELLO_MAX])
{
	uint8_t *p = out + FRAME_HEADER_BYTES;
	size_t len = strlen(h->address);

	CHECK(len < WIRE_ADDRESS_MAX);
	put_le64(p, h->cluster);
	put_le64(p + 8, h->from);
	put_le64(p + 16, h->to);
	put_le16(p + 24, (uint16_t)h->purpose);
	put_le16(p + 26, h->group);
	memcpy(p + HELLO_BYTES, h->address, len);
	frame_encode(WIRE_HELLO, (uint32_t)(HELLO_BYTES + len), out);
	return FRAME_HEADER_BYTES + HELLO_BYTES + len;
}

/* Letters, digits and signs: it stands in files and logs. */
static bool is_plain(const uint8_t *p, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (p[i] <= ' ' || p[i] > '~')
			return false;
	return true;
}

int wire_hello_decode(const uint8_t *body, size_t len, struct wire_hello *ret)
{
	if (len < HELLO_BYTES || len >= HELLO_BYTES + WIRE_ADDRESS_MAX ||
	    get_le16(body + 24) > WIRE_SNAPSHOT || !is_plain(body + HELLO_BYTES, len - HELLO_BYTES))
		return -EBADMSG;
	*ret = (struct wire_hello){.cluster = get_le64(body),
				   .from = get_le64(body + 8),
				   .to = get_le64(body + 16),
				   .purpose = get_le16(body + 24),
				   .group = get_le16(body + 26)};
	memcpy(ret->address, body + HELLO_BYTES, len - HELLO_BYTES);
	return 0;
}

size_t wire_where_encode(const struct wire_where *w, uint8_t out[WIRE_WHERE_MAX])
{
	size_t len = strlen(w->address);

	CHECK(len < WIRE_ADDRESS_MAX);
	put_le64(out + FRAME_HEADER_BYTES, w->member);
	memcpy(out + FRAME_HEADER_BYTES + WHERE_BYTES, w->address, len);
	frame_encode(WIRE_WHERE, (uint32_t)(WHERE_BYTES + len), out);
	return FRAME_HEADER_BYTES + WHERE_BYTES + len;
}

int wire_where_decode(const uint8_t *body, size_t len, struct wire_where *ret)
{
	if (len < WHERE_BYTES || len >= WHERE_BYTES + WIRE_ADDRESS_MAX || get_le64(body) == RAFT_NOBODY ||
	    !is_plain(body + WHERE_BYTES, len - WHERE_BYTES))
		return -EBADMSG;
	*ret = (struct wire_where){.member = get_le64(body)};
	memcpy(ret->address, body + WHERE_BYTES, len - WHERE_BYTES);
	return 0;
}

void wire_condition_encode(const struct wire_condition *c, uint8_t out[WIRE_CONDITION_BYTES])
{
	put_le64(out + FRAME_HEADER_BYTES, c->sync_ns);
	put_le32(out + FRAME_HEADER_BYTES + 8, c->format);
	put_le32(out + FRAME_HEADER_BYTES + 12,
		 (c->full ? 1u : 0) | (c->repairing ? 2u : 0) | (uint32_t)c->protocol << 8);
	put_le64(out + FRAME_HEADER_BYTES + 16, c->mark.index);
	put_le64(out + FRAME_HEADER_BYTES + 24, c->mark.hash);
	frame_encode(WIRE_CONDITION, WIRE_CONDITION_BYTES - FRAME_HEADER_BYTES, out);
}

int wire_condition_decode(const uint8_t *body, size_t len, struct wire_condition *ret)
{
	if (len < 16)
		return -EBADMSG;
	uint32_t flags = get_le32(body + 12);
	*ret = (struct wire_condition){.sync_ns = get_le64(body),
				       .format = get_le32(body + 8),
				       .full = flags & 1,
				       .repairing = flags & 2,
				       .protocol = (uint8_t)(flags >> 8)};
	if (len >= WIRE_CONDITION_BYTES - FRAME_HEADER_BYTES)
		ret->mark = (struct wire_mark){get_le64(body + 16), get_le64(body + 24)};
	return 0;
}

size_t wire_message_bytes(const struct raft_message *m)
{
	size_t bytes = FRAME_HEADER_BYTES + MESSAGE_BYTES;

	if (m->kind == RAFT_MSG_APPEND) {
		bytes += 4 + (size_t)m->count * ENTRY_BYTES;
		for (uint32_t i = 0; i < m->count; i++)
			bytes += m->entries[i].len;
	} else if (m->kind == RAFT_MSG_SNAPSHOT) {
		bytes += SNAPSHOT_BYTES + (size_t)m->snapshot->members.count * MEMBER_BYTES;
	}
	return bytes;
}

uint64_t wire_append_max(uint64_t data_bytes)
{
	return MESSAGE_BYTES + 4 + RAFT_ENTRIES_MAX * (uint64_t)ENTRY_BYTES + data_bytes;
}

/* ---- encoding: each answers where the next byte goes ---- */

static uint8_t *put_entries(const struct raft_message *m, uint8_t *p)
{
	put_le32(p, m->count);
	p += 4;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct raft_entry *e = &m->entries[i];
		put_le64(p, e->term);
		put_le32(p + 8, e->kind);
		put_le32(p + 12, e->len);
		p += ENTRY_BYTES;
		if (e->len)
			memcpy(p, e->data, e->len);
		p += e->len;
	}
	return p;
}

static uint8_t *put_snapshot(const struct raft_snapshot *s, uint8_t *p)
{
	put_le64(p, s->index);
	put_le64(p + 8, s->term);
	put_le32(p + 16, s->members.count);
	p += SNAPSHOT_BYTES;
	for (uint32_t i = 0; i < s->members.count; i++, p += MEMBER_BYTES) {
		put_le64(p, s->members.m[i].id);
		p[8] = s->members.m[i].learner;
	}
	return p;
}

/* Writes the body; returns where it ends. */
static uint8_t *put_message(uint32_t group, const struct raft_message *m, uint8_t *p)
{
	const uint64_t numbers[] = {m->from,  m->to,     m->term,        m->log_term,
				    m->index, m->commit, m->reject_hint, m->context};

	CHECK(m->kind > 0 && m->kind < 256);
	put_le32(p, group);
	put_le32(p + 4, m->kind | (m->reject ? 1u << 8 : 0));
	p += 8;
	for (size_t i = 0; i < LENGTH(numbers); i++, p += 8)
		put_le64(p, numbers[i]);
	if (m->kind == RAFT_MSG_APPEND)
		return put_entries(m, p);
	return m->kind == RAFT_MSG_SNAPSHOT ? put_snapshot(m->snapshot, p) : p;
}

void wire_message_encode(uint32_t group, const struct raft_message *m, uint8_t *out)
{
	uint8_t *body = out + FRAME_HEADER_BYTES;
	size_t len = (size_t)(put_message(group, m, body) - body);

	CHECK(len <= UINT32_MAX);
	frame_encode(WIRE_RAFT, (uint32_t)len, out);
}

size_t wire_offer_encode(uint64_t bytes, const struct hash256 *digest, uint32_t group,
			 const struct raft_message *m, uint8_t out[WIRE_OFFER_MAX])
{
	uint8_t *body = out + FRAME_HEADER_BYTES;

	CHECK(m->kind == RAFT_MSG_SNAPSHOT && wire_message_bytes(m) + OFFER_BYTES <= WIRE_OFFER_MAX);
	put_le64(body, bytes);
	memcpy(body + 8, digest->bytes, HASH256_BYTES);
	size_t len = (size_t)(put_message(group, m, body + OFFER_BYTES) - body);
	frame_encode(WIRE_OFFER, (uint32_t)len, out);
	return FRAME_HEADER_BYTES + len;
}

void wire_number_encode(enum wire_type type, uint64_t n, uint32_t len, uint8_t *out)
{
	put_le64(out + FRAME_HEADER_BYTES, n);
	frame_encode((uint8_t)type, WIRE_NUMBER_BYTES - FRAME_HEADER_BYTES + len, out);
}

/* ---- decoding ---- */

static void read_entries(struct reader *r, struct wire_message *w)
{
	w->m.count = read_le32(r);
	if (w->m.count > RAFT_ENTRIES_MAX) {
		reader_fail(r);
		return;
	}
	for (uint32_t i = 0; i < w->m.count; i++) {
		struct raft_entry *e = &w->entries[i];
		e->index = w->m.index + i + 1;
		e->term = read_le64(r);
		e->kind = read_le32(r);
		e->len = read_le32(r);
		e->data = read_bytes(r, e->len);
		if (e->len == 0)
			e->data = NULL;
	}
	w->m.entries = w->m.count ? w->entries : NULL;
}

static void read_snapshot(struct reader *r, struct wire_message *w)
{
	struct raft_snapshot *s = &w->snapshot;

	memset(s, 0, sizeof *s);
	s->index = read_le64(r);
	s->term = read_le64(r);
	s->members.count = read_le32(r);
	if (s->members.count > RAFT_MEMBERS_MAX) {
		reader_fail(r);
		return;
	}
	for (uint32_t i = 0; i < s->members.count; i++) {
		s->members.m[i].id = read_le64(r);
		uint8_t learner = read_u8(r);
		s->members.m[i].learner = learner == 1;
		if (learner > 1)
			reader_fail(r);
	}
	w->m.snapshot = s;
}

int wire_message_decode(const uint8_t *body, size_t len, struct wire_message *ret)
{
	struct reader r = reader_over(body, len);
	struct raft_message *m = &ret->m;

	ret->group = read_le32(&r);
	uint32_t kind = read_le32(&r);
	*m = (struct raft_message){.kind = kind & 255, .reject = kind >> 8 == 1};
	if (kind >> 9 || m->kind == 0)
		return -EBADMSG;
	uint64_t *const numbers[] = {&m->from,  &m->to,     &m->term,        &m->log_term,
				     &m->index, &m->commit, &m->reject_hint, &m->context};
	for (size_t i = 0; i < LENGTH(numbers); i++)
		*numbers[i] = read_le64(&r);
	if (m->kind == RAFT_MSG_APPEND)
		read_entries(&r, ret);
	else if (m->kind == RAFT_MSG_SNAPSHOT)
		read_snapshot(&r, ret);
	return r.bad || reader_left(&r) ? -EBADMSG : 0;
}

int wire_offer_decode(const uint8_t *body, size_t len, struct wire_offer *ret)
{
	if (len < OFFER_BYTES ||
	    wire_message_decode(body + OFFER_BYTES, len - OFFER_BYTES, &ret->message) != 0 ||
	    ret->message.m.kind != RAFT_MSG_SNAPSHOT)
		return -EBADMSG;
	ret->bytes = get_le64(body);
	memcpy(ret->digest.bytes, body + 8, HASH256_BYTES);
	return 0;
}
