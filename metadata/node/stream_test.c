/* Snapshots on their way: at the rate that is allowed, through broken connections, refused, given up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "metadata/node/hello.h"
#include "metadata/node/stream.h"
#include "metadata/node/test_members.h"
#include "metadata/node/transport.h"

#define FILE_BYTES (1u << 20)
#define RATE       (256u << 10)

/* Member 1 sends, member 2 receives. */
struct rig {
	char *dir;
	int from_fd, to_fd;
	struct tls *from, *to;
	struct transport *t; /* of the receiver */
	char address[32];
	struct hash256 digest;

	struct stream_out *out;
	int status, ended;
	char words[sizeof(struct err)];

	struct stream_in *in;
	int offers, refuse;
	uint64_t cut_at; /* the connection breaks when so much is there; 0: never */
	uint64_t wanted; /* bytes that the receiver had at its last offer */
	bool whole;
};

static struct hash256 file_digest(int fd)
{
	static uint8_t bytes[FILE_BYTES];

	assert_int_equal(fd_pread_full(fd, bytes, sizeof bytes, 0), 0);
	return hash256_of(bytes, sizeof bytes);
}

static void on_done(void *owner, struct stream_out *s, int status, const struct err *err)
{
	struct rig *g = owner;

	g->status = status;
	g->ended++;
	(void)snprintf(g->words, sizeof g->words, "%s", err->text);
	g->out = stream_out_free(s);
}

static int on_offer(void *owner, struct stream_in *s, const struct wire_offer *o, int *ret_fd,
		    uint64_t *ret_have, struct err *err)
{
	struct rig *g = owner;

	g->offers++;
	if (g->refuse == STREAM_HAVE_IT)
		return STREAM_HAVE_IT;
	if (g->refuse)
		return err_set(err, g->refuse, "no");
	assert_int_equal(o->bytes, FILE_BYTES);
	assert_int_equal(hash256_compare(&o->digest, &g->digest), 0);
	assert_int_equal(o->message.m.snapshot->index, 99);
	*ret_fd = g->to_fd;
	*ret_have = g->wanted = (uint64_t)lseek(g->to_fd, 0, SEEK_END);
	return 0;
}

static void on_whole(void *owner, struct stream_in *s)
{
	struct rig *g = owner;
	struct hash256 is = file_digest(g->to_fd);

	g->whole = true;
	stream_in_answer(s, hash256_compare(&is, &g->digest) == 0 ? 0 : -ERR_CORRUPT);
}

static void on_gone(void *owner, struct stream_in *s)
{
	((struct rig *)owner)->in = stream_in_free(s);
}

static const struct stream_in_ops in_ops = {on_offer, on_whole, on_gone};

static int on_stream(void *owner, uint64_t peer, struct link *l)
{
	struct rig *g = owner;

	assert_int_equal(peer, 1);
	g->in = stream_in_free(g->in);
	return stream_in_new(l, &in_ops, g, &g->in);
}

static const struct transport_ops ops = {NULL, NULL, NULL, on_stream};

static void listen_at(struct rig *g)
{
	const struct transport_config c = {.loop = loop,
					   .tls = g->to,
					   .resolver = resolver,
					   .limits = &limits,
					   .ops = &ops,
					   .owner = g,
					   .id = 2,
					   .cluster = CLUSTER,
					   .listen = g->address,
					   .retry_min_ns = 100 * MS,
					   .retry_max_ns = 800 * MS};

	assert_int_equal(transport_new(&c, &g->t, NULL), 0);
	(void)snprintf(g->address, sizeof g->address, "127.0.0.1:%u", transport_port(g->t));
}

static int new_file(const char *dir, const char *name)
{
	int at = folder_open(dir), fd = openat(at, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	assert_true(fd >= 0);
	(void)close(at);
	return fd;
}

static void rig_begin(struct rig *g)
{
	static uint8_t bytes[FILE_BYTES];

	*g = (struct rig){
		.dir = folder_new(), .from = member_tls(1), .to = member_tls(2), .address = "127.0.0.1:0"};
	g->from_fd = new_file(g->dir, "from");
	g->to_fd = new_file(g->dir, "to");
	for (uint32_t i = 0; i < FILE_BYTES; i += 4)
		put_le32(bytes + i, i * 2654435761u);
	assert_int_equal(fd_write_full(g->from_fd, bytes, sizeof bytes), 0);
	g->digest = file_digest(g->from_fd);
	listen_at(g);
}

static void rig_end(struct rig *g)
{
	g->out = stream_out_free(g->out);
	g->in = stream_in_free(g->in);
	g->t = transport_free(g->t);
	(void)tls_free(g->from);
	(void)tls_free(g->to);
	(void)close(g->from_fd);
	(void)close(g->to_fd);
	folder_free(g->dir);
}

static void send_it(struct rig *g)
{
	static const struct raft_snapshot snapshot = {99, 7, {2, {{1, false}, {2, true}}}};
	const struct raft_message m = {
		.kind = RAFT_MSG_SNAPSHOT, .from = 1, .to = 2, .term = 7, .snapshot = &snapshot};
	const struct stream_file f = {g->from_fd, FILE_BYTES, g->digest};
	const struct stream_out_config c = {.loop = loop,
					    .tls = g->from,
					    .resolver = resolver,
					    .limits = &limits,
					    .id = 1,
					    .cluster = CLUSTER,
					    .bytes_a_second = RATE,
					    .retry_min_ns = 100 * MS,
					    .retry_max_ns = 800 * MS,
					    .give_up_ns = 10000 * MS,
					    .done = on_done,
					    .owner = g};

	assert_int_equal(stream_out_new(&c, g->address, &f, 0, &m, &g->out), 0);
	assert_int_equal(stream_out_peer(g->out), 2);
}

/* Lets time pass until the stream has ended, @seconds at most. */
static int64_t wait_for_end(struct rig *g, int seconds)
{
	int64_t since = now;

	while (!g->ended && now - since < seconds * NS_PER_S) {
		pass(10 * MS);
		if (g->cut_at && (uint64_t)lseek(g->to_fd, 0, SEEK_END) >= g->cut_at) {
			g->in = stream_in_free(g->in);
			g->cut_at = 0;
		}
	}
	assert_int_equal(g->ended, 1);
	return now - since;
}

static void a_snapshot_arrives_at_the_rate_that_is_allowed(void **state)
{
	struct rig g;

	rig_begin(&g);
	send_it(&g);
	int64_t took = wait_for_end(&g, 60);
	assert_int_equal(g.status, 0);
	assert_true(g.whole);
	/* The first piece has no other before it. */
	assert_in_range(took / MS, 1000 * (FILE_BYTES - STREAM_PIECE_BYTES) / RATE,
			1000 * FILE_BYTES / RATE + 2000);
	rig_end(&g);
}

static void a_broken_connection_costs_only_what_was_on_its_way(void **state)
{
	struct rig g;

	rig_begin(&g);
	g.cut_at = FILE_BYTES / 2;
	send_it(&g);
	(void)wait_for_end(&g, 60);
	assert_int_equal(g.status, 0);
	assert_int_equal(g.offers, 2);
	assert_true(g.wanted >= FILE_BYTES / 2);
	rig_end(&g);
}

static void a_receiver_that_restarts_goes_on_with_what_its_disk_has(void **state)
{
	struct rig g;

	rig_begin(&g);
	send_it(&g);
	pass(2000 * MS);
	assert_true(lseek(g.to_fd, 0, SEEK_END) > 0);
	g.in = stream_in_free(g.in);
	g.t = transport_free(g.t);
	pass(5000 * MS);
	assert_int_equal(g.ended, 0);
	listen_at(&g);
	(void)wait_for_end(&g, 60);
	assert_int_equal(g.status, 0);
	assert_true(g.wanted > 0);
	rig_end(&g);
}

static void a_receiver_that_cannot_take_it_says_why(void **state)
{
	struct rig g;

	rig_begin(&g);
	g.refuse = -ENOSPC;
	send_it(&g);
	(void)wait_for_end(&g, 10);
	assert_int_equal(g.status, -ECANCELED);
	assert_string_equal(g.words, "the peer rejected the snapshot: No space left on device");
	assert_int_equal(g.offers, 1);
	rig_end(&g);
}

static void a_receiver_that_has_it_already_gets_no_byte(void **state)
{
	struct rig g;

	rig_begin(&g);
	g.refuse = STREAM_HAVE_IT;
	send_it(&g);
	(void)wait_for_end(&g, 10);
	assert_int_equal(g.status, 0);
	assert_int_equal(lseek(g.to_fd, 0, SEEK_END), 0);
	rig_end(&g);
}

static void bytes_that_rotted_on_the_way_are_noticed(void **state)
{
	struct rig g;

	rig_begin(&g);
	assert_int_equal(fd_pwrite_full(g.from_fd, "?", 1, 5000), 0);
	send_it(&g);
	(void)wait_for_end(&g, 60);
	assert_int_equal(g.status, -ECANCELED);
	assert_string_equal(g.words, "the peer rejected the snapshot: Input/output error");
	assert_int_equal(g.offers, 1);
	assert_true(g.whole);
	rig_end(&g);
}

static void a_receiver_that_is_gone_is_given_up(void **state)
{
	struct rig g;

	rig_begin(&g);
	g.t = transport_free(g.t);
	send_it(&g);
	int64_t took = wait_for_end(&g, 30);
	assert_int_equal(g.status, -ECONNREFUSED);
	assert_string_equal(g.words, "aborted: Connection refused");
	assert_in_range(took / MS, 10000, 12000);
	rig_end(&g);
}

/* ---- a sender with bad manners ---- */

struct rude {
	struct link *link;
	uint8_t frame[WIRE_OFFER_MAX]; /* said after the greeting */
	size_t len;
	int ended;
};

static void rude_greet(struct link *l)
{
}

static int rude_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct rude *r = link_owner(l);
	const struct wire_hello own = {.cluster = CLUSTER, .from = 1, .to = 2, .purpose = WIRE_SNAPSHOT};

	if (f->type != WIRE_HELLO)
		return 0;
	hello_send(l, &own);
	link_open(l);
	uint8_t *out = link_reserve(l, r->len);
	memcpy(out, r->frame, r->len);
	link_commit(l);
	return 0;
}

static void rude_closed(struct link *l, int why, const struct err *err)
{
	struct rude *r = link_owner(l);

	r->ended++;
	r->link = link_free(l);
}

static const struct link_ops rude_ops = {.greet = rude_greet, .frame = rude_frame, .closed = rude_closed};

static void what_is_no_offer_ends_the_connection(void **state)
{
	static const struct raft_snapshot snapshot = {99, 7, {1, {{1, false}}}};
	struct raft_message m = {
		.kind = RAFT_MSG_SNAPSHOT, .from = 3, .to = 2, .term = 7, .snapshot = &snapshot};
	struct sockaddr_storage at;
	socklen_t len;
	struct rig g;

	rig_begin(&g);
	assert_int_equal(resolve_numeric(g.address, &at, &len, NULL), 0);
	for (int i = 0; i < 2; i++) {
		struct rude r = {0};
		const struct link_config c = {.loop = loop,
					      .tls = g.from,
					      .limits = &limits,
					      .ops = &rude_ops,
					      .owner = &r,
					      .wanted = {.roles = TLS_MASTER}};
		if (i == 0) { /* a piece of nothing */
			wire_number_encode(WIRE_PIECE, 0, 0, r.frame);
			r.len = WIRE_NUMBER_BYTES;
		} else { /* somebody else's snapshot */
			r.len = wire_offer_encode(FILE_BYTES, &g.digest, 0, &m, r.frame);
		}
		assert_int_equal(link_connect(&c, (struct sockaddr *)&at, len, &r.link), 0);
		UNTIL(loop, r.ended);
		assert_int_equal(g.offers, 0);
	}
	UNTIL(loop, !g.in);
	rig_end(&g);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_snapshot_arrives_at_the_rate_that_is_allowed),
		cmocka_unit_test(a_broken_connection_costs_only_what_was_on_its_way),
		cmocka_unit_test(a_receiver_that_restarts_goes_on_with_what_its_disk_has),
		cmocka_unit_test(a_receiver_that_cannot_take_it_says_why),
		cmocka_unit_test(a_receiver_that_has_it_already_gets_no_byte),
		cmocka_unit_test(bytes_that_rotted_on_the_way_are_noticed),
		cmocka_unit_test(a_receiver_that_is_gone_is_given_up),
		cmocka_unit_test(what_is_no_offer_ends_the_connection),
	};

	members_begin();
	int r = cmocka_run_group_tests(tests, NULL, NULL);
	members_end();
	return r;
}
