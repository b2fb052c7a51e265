/* The receiver's half of stream.h. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "metadata/node/hello.h"
#include "metadata/node/stream.h"

enum in_state { IN_WAITS, IN_WRITES, IN_WHOLE };

struct stream_in {
	struct link *link;
	const struct stream_in_ops *ops;
	void *owner;
	enum in_state state;
	int fd;
	uint64_t have;
	struct wire_offer offer;
};

static void send_number(struct link *l, enum wire_type type, uint64_t n)
{
	uint8_t *out = link_reserve(l, WIRE_NUMBER_BYTES);

	if (!out) /* it has ended meanwhile: the sender asks again */
		return;
	wire_number_encode(type, n, 0, out);
	link_commit(l);
}

/* 0: it is taken; or why not. Own codes are none of errno.h, and would be no answer. */
static void send_taken(struct link *l, int status)
{
	send_number(l, WIRE_TAKEN, status ? (uint64_t)err_to_errno(status) : 0);
}

static void note_progress(struct stream_in *s)
{
	if (s->have < s->offer.bytes)
		return;
	s->state = IN_WHOLE;
	s->ops->whole(s->owner, s);
}

static int take_offer(struct stream_in *s, const struct frame *f, struct err *err)
{
	char name[HELLO_NAME_MAX];

	if (f->type != WIRE_OFFER || wire_offer_decode(f->body, f->len, &s->offer) != 0)
		return err_set(err, -EBADMSG, "the peer did not offer a snapshot");
	hello_name(s->offer.message.m.from, name);
	if (strcmp(name, link_peer(s->link)->name) != 0)
		return err_set(err, -EACCES, "the peer offered a snapshot of member %s", name);
	int r = s->ops->offer(s->owner, s, &s->offer, &s->fd, &s->have, err);
	if (r == STREAM_HAVE_IT) {
		s->state = IN_WHOLE;
		send_taken(s->link, 0);
		return 0;
	}
	if (r) {
		send_taken(s->link, r);
		return r;
	}
	CHECK(s->have <= s->offer.bytes);
	s->state = IN_WRITES;
	send_number(s->link, WIRE_WANT, s->have);
	note_progress(s);
	return 0;
}

static int take_piece(struct stream_in *s, const struct frame *f, struct err *err)
{
	uint64_t at = f->len > 8 ? get_le64(f->body) : 0, len = f->len - 8;

	if (f->type != WIRE_PIECE || f->len <= 8 || at != s->have || len > s->offer.bytes - s->have)
		return err_set(err, -EBADMSG, "expected the snapshot piece at offset %" PRIu64, s->have);
	int r = fd_pwrite_full(s->fd, f->body + 8, (size_t)len, at);
	if (r) {
		send_taken(s->link, r);
		return err_set(err, r, "writing the snapshot: %s", err_text(r));
	}
	s->have += len;
	note_progress(s);
	return 0;
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct stream_in *s = link_owner(l);

	switch (s->state) {
	case IN_WAITS:
		return take_offer(s, f, err);
	case IN_WRITES:
		return take_piece(s, f, err);
	case IN_WHOLE:
		break;
	}
	return err_set(err, -EBADMSG, "the peer sent more than it offered");
}

static void on_closed(struct link *l, int why, const struct err *err)
{
	struct stream_in *s = link_owner(l);

	(void)why, (void)err; /* the sender has the words, and comes back */
	s->ops->gone(s->owner, s);
}

static const struct link_ops ops = {.frame = on_frame, .closed = on_closed};

int stream_in_new(struct link *l, const struct stream_in_ops *in_ops, void *owner, struct stream_in **ret)
{
	struct stream_in *s = mem_calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	s->link = l;
	s->ops = in_ops;
	s->owner = owner;
	s->fd = -1;
	link_hand_over(l, &ops, s);
	*ret = s;
	return 0;
}

struct stream_in *stream_in_free(struct stream_in *s)
{
	if (!s)
		return NULL;
	s->link = link_free(s->link);
	return mem_free(s);
}

void stream_in_answer(struct stream_in *s, int status)
{
	CHECK(s->state == IN_WHOLE && status <= 0);
	send_taken(s->link, status);
}
