/* A sender and a receiver on a real link, with libfabric's tcp provider: every way delivers the right bytes, and a cancelled or
 * late transfer never touches a buffer that is used again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/peer/receiver.h"
#include "cache-node/peer/sender.h"
#include "cache-node/peer/tcp.h"
#include "cache-node/peer/window.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/tls/test_certs.h"

#define MIB       (1u << 20)
#define RANGE_MAX (3 * MIB)
#define POISON    0xa5

static const struct link_limits limits = {.body_max = PEER_CALL_BYTES + PEER_CHUNK_BYTES,
					  .queue_bytes_max = 64u << 10,
					  .greet_ns = 100 * NS_PER_S,
					  .frame_ns = 100 * NS_PER_S,
					  .silence_ns = 100 * NS_PER_S,
					  .bulk = true};
static struct tls *identity;
static struct fabric_devices devices;
static uint8_t content[16 * MIB];

enum way { PIECES, RDMA };

/* The two sides have their own loops, so that one can stand still. */
struct side {
	struct loop *loop;
	struct link *link;
	struct peer_rdma rdma;
};

static struct {
	struct side reader, owner;
	struct peer_service service;
	struct peer_replier replier;
	struct peer_sender sender;
	struct peer_receiver receiver;
	bool lies; /* the owner sends wrong checksums */
	int closed;
} rig;

struct read {
	struct peer_call call;
	uint8_t *bytes;
	uint32_t offset, length, got;
	bool running;
};

static enum peer_result serve(void *ctx, const struct peer_request *q, uint8_t *out, uint32_t *checksums)
{
	memcpy(out, content + q->offset, q->length);
	for (uint32_t at = 0, n; at < q->length; at += n) {
		n = MIN(q->length - at, PEER_BLOB_PIECE_BYTES - (q->offset + at) % PEER_BLOB_PIECE_BYTES);
		*checksums++ = crc32c(0, out + at, n) + rig.lies;
	}
	return PEER_OK;
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct peer_offer offer;
	size_t len = 0;

	if (l == rig.reader.link)
		return peer_receiver_frame(&rig.receiver, f, err);
	if (f->type == PEER_CANCEL) {
		peer_sender_cancel(&rig.sender, get_le64(f->body));
		return 0;
	}
	if (f->type == PEER_OFFER)
		assert_int_equal(peer_offer_decode(f->body + 8, f->len - 8, &offer, &len), 0);
	return peer_sender_start(&rig.sender, get_le64(f->body), len ? &offer : NULL, f->body + 8 + len,
				 f->len - 8 - len);
}

static int on_payload(struct link *l, struct err *err)
{
	return peer_receiver_payload(&rig.receiver, err);
}

static void on_room(struct link *l)
{
	if (l == rig.reader.link)
		peer_receiver_send(&rig.receiver);
	else
		peer_sender_resume(&rig.sender);
}

static void on_closed(struct link *l, int why, const struct err *err)
{
	print_message("closed: %s\n", err->text);
	rig.closed = rig.closed ? rig.closed : why;
}

static const struct link_ops ops = {
	.greet = link_open, .frame = on_frame, .payload = on_payload, .room = on_room, .closed = on_closed};

static void turn(struct side *s)
{
	assert_int_equal(loop_turn(s->loop, 0), 0);
}

/* Runs the owner, and unless @owner_only the reader, until @holds. */
#define RUN(owner_only, holds)                                                   \
	for (int64_t deadline_ns = clock_mono_ns() + 60 * NS_PER_S; !(holds);) { \
		if (rig.closed || clock_mono_ns() > deadline_ns)                 \
			fail_msg("never came true: %s", #holds);                 \
		turn(&rig.owner);                                                \
		if (!(owner_only))                                               \
			turn(&rig.reader);                                       \
	}

static struct link_config open_side(struct side *s, enum way way)
{
	assert_int_equal(loop_new(NULL, &s->loop), 0);
	peer_buffers_init(&s->rdma.landing_buffers, s->loop, 16);
	if (way == RDMA && fabric_open(&devices, 0, s->loop, &s->rdma.fabric, &s->rdma.error) != 0)
		fail_msg("%s", s->rdma.error.text);
	return (struct link_config){.loop = s->loop,
				    .tls = identity,
				    .limits = &limits,
				    .ops = &ops,
				    .wanted = {.roles = TLS_NODE}};
}

static void start(enum way way)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;
	int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	memset(&rig, 0, sizeof rig);
	rig.service.blobs = serve;
	rig.service.buffered_max = 24 * MIB;
	const struct link_config reader = open_side(&rig.reader, way), owner = open_side(&rig.owner, way);
	assert_true(bind(listener, (struct sockaddr *)&at, len) == 0 && listen(listener, 1) == 0 &&
		    getsockname(listener, (struct sockaddr *)&at, &len) == 0);
	assert_int_equal(link_connect(&reader, (struct sockaddr *)&at, len, &rig.reader.link), 0);
	assert_int_equal(link_accept(&owner, accept4(listener, NULL, NULL, SOCK_NONBLOCK), &rig.owner.link),
			 0);
	(void)close(listener);
	assert_int_equal(peer_replier_init(&rig.replier, &rig.service, rig.owner.loop, 2), 0);
	peer_sender_init(&rig.sender, &rig.replier, &rig.owner.rdma, 100 * NS_PER_S);
	rig.sender.link = rig.owner.link;
	peer_receiver_init(&rig.receiver, rig.reader.loop, &rig.reader.rdma, "owner");
	RUN(false, link_is_open(rig.reader.link) && link_is_open(rig.owner.link));
	peer_receiver_open(&rig.receiver, rig.reader.link, way == RDMA);
	RUN(false, way != RDMA || rig.receiver.rdma_state == PEER_RDMA_ON);
}

static void close_side(struct side *s)
{
	peer_buffers_done(&s->rdma.landing_buffers);
	(void)fabric_close(s->rdma.fabric);
	(void)loop_free(s->loop);
}

static void stop(void)
{
	peer_sender_done(&rig.sender);
	peer_receiver_close(&rig.receiver);
	peer_receiver_done(&rig.receiver);
	rig.owner.link = link_free(rig.owner.link);
	rig.reader.link = link_free(rig.reader.link);
	workqueue_done(&rig.replier.workers);
	turn(&rig.owner);
	assert_int_equal(rig.service.buffered, 0);
	assert_int_equal(rig.reader.rdma.offered, 0);
	assert_int_equal(rig.sender.channel.sending_bytes, 0);
	assert_true(rig.replier.buffers.idle_count <= 2);
	peer_buffers_done(&rig.replier.buffers);
	close_side(&rig.owner);
	close_side(&rig.reader);
}

static uint8_t *on_space(struct peer_call *call, uint32_t len)
{
	struct read *r = (struct read *)call;

	return r->bytes + r->got;
}

static void on_data(struct peer_call *call, const uint8_t *bytes, uint32_t len)
{
	struct read *r = (struct read *)call;

	/* the bytes were verified where they stay */
	assert_ptr_equal(bytes, r->bytes + r->got);
	memmove(r->bytes + r->got, bytes, len);
	r->got += len;
}

static void on_done(struct peer_call *call, enum peer_result result)
{
	struct read *r = (struct read *)call;

	assert_int_equal(result, PEER_OK);
	assert_int_equal(r->got, r->length);
	assert_true(memcmp(r->bytes, content + r->offset, r->length) == 0);
	r->running = false;
}

static void begin(struct read *r, uint32_t offset, uint32_t length)
{
	static uint8_t buffers[8][RANGE_MAX];
	static size_t next;

	*r = (struct read){.call = {.space = on_space, .data = on_data, .done = on_done},
			   .bytes = r->bytes ? r->bytes : buffers[next++ % LENGTH(buffers)],
			   .offset = offset,
			   .length = length,
			   .running = true};
	r->call.request = (struct peer_request){.kind = PEER_BLOB_READ,
						.dataset = "default/data",
						.key = "",
						.validator.kind = VALIDATOR_STRONG,
						.size = sizeof content,
						.offset = offset,
						.length = length};
	peer_receiver_add(&rig.receiver, &r->call);
}

static bool is_poisoned(const uint8_t *bytes, size_t len)
{
	return bytes && bytes[0] == POISON && memcmp(bytes, bytes + 1, len - 1) == 0;
}

/* A write into a landing buffer that another call has by then would fail that call's checksum. */
static void cancelled_reads_leave_their_buffers_and_other_reads_alone(void **state)
{
	for (enum way way = PIECES; way <= RDMA; way++) {
		struct rng rng = rng_seeded(way + 1);
		struct read reads[6] = {0};
		bool poisoned[LENGTH(reads)] = {0};
		print_message("seed %u\n", way + 1);
		start(way);
		for (int step = 0; step < 150; step++) {
			size_t i = rng_below(&rng, LENGTH(reads));
			struct read *r = &reads[i];
			if (r->running && rng_below(&rng, 2)) {
				peer_receiver_cancel(&rig.receiver, &r->call);
				memset(r->bytes, POISON, r->length);
				r->running = false;
				poisoned[i] = true;
			} else if (!r->running) {
				assert_true(!poisoned[i] || is_poisoned(r->bytes, r->length));
				poisoned[i] = false;
				begin(r, rng_below(&rng, sizeof content - RANGE_MAX),
				      1 + rng_below(&rng, RANGE_MAX));
			}
			uint64_t sent = rig.service.sent_bytes;
			RUN(false, !r->running || rig.service.sent_bytes != sent);
		}
		RUN(false, list_empty(&rig.receiver.sent) && list_empty(&rig.receiver.landings));
		for (size_t i = 0; i < LENGTH(reads); i++)
			assert_true(!poisoned[i] || is_poisoned(reads[i].bytes, reads[i].length));
		assert_int_equal(rig.receiver.rdma_bytes > 0, way == RDMA);
		assert_string_equal(rig.receiver.fallback, "");
		stop();
	}
}

static struct peer_landing *first_landing(void)
{
	return LIST_ENTRY(rig.receiver.landings.next, struct peer_landing, link);
}

static void a_cancelled_call_keeps_its_landing_until_the_owner_ends_it(void **state)
{
	struct read first = {0}, second = {0};

	start(RDMA);
	begin(&first, 0, MIB);
	const uint8_t *offered = first_landing()->buffers[0]->bytes;
	turn(&rig.reader);
	RUN(true, rig.sender.writing);
	peer_receiver_cancel(&rig.receiver, &first.call);
	begin(&second, MIB, MIB);
	assert_int_equal(rig.reader.rdma.offered, 2);
	assert_ptr_not_equal(
		LIST_ENTRY(rig.receiver.landings.prev, struct peer_landing, link)->buffers[0]->bytes,
		offered);
	RUN(false, !second.running && rig.reader.rdma.offered == 0);
	stop();
}

static void a_write_that_stalls_falls_back_to_the_link_and_its_buffers_are_never_reused(void **state)
{
	struct read r = {0};
	const uint8_t *offered[3];

	start(RDMA);
	rig.sender.stall_ns = 20 * NS_PER_MS;
	begin(&r, 0, 3 * MIB);
	for (size_t i = 0; i < LENGTH(offered); i++)
		offered[i] = first_landing()->buffers[i]->bytes;
	turn(&rig.reader);
	RUN(true, rig.sender.writing);
	RUN(true, !rig.sender.channel.count);
	assert_int_equal(peer_sender_is_busy(&rig.sender), rig.sender.offer_count > 0);
	RUN(true, !rig.sender.offer_count);
	rig.sender.stall_ns = 100 * NS_PER_S;
	RUN(false, rig.receiver.rdma_state == PEER_RDMA_OFF);
	assert_non_null(strstr(rig.receiver.fallback, "no RDMA write completed within 20 ms"));
	RUN(false, !r.running);
	assert_int_equal(rig.receiver.rdma_bytes, 0);

	RUN(false, rig.receiver.rdma_state == PEER_RDMA_ON);
	begin(&r, 5 * MIB, 3 * MIB);
	for (size_t i = 0; i < 9; i++)
		assert_ptr_not_equal(first_landing()->buffers[i / 3]->bytes, offered[i % 3]);
	RUN(false, !r.running);
	assert_int_equal(rig.receiver.rdma_bytes, 3 * MIB);
	assert_true(rig.receiver.backoff_ns > 0); /* one good read does not reset it */
	stop();
}

static void a_probe_that_finds_no_buffer_is_repeated_and_no_failure(void **state)
{
	struct peer_landing *all;
	struct read r = {0};

	start(RDMA);
	assert_int_equal(peer_landing_new(&rig.reader.rdma, 0, 16 * MIB, &all, NULL), 0);
	peer_receiver_close(&rig.receiver);
	peer_receiver_open(&rig.receiver, rig.reader.link, true);
	begin(&r, 0, MIB);
	RUN(false, !r.running);
	assert_int_equal(rig.receiver.rdma_bytes, 0);
	assert_string_equal(rig.receiver.fallback, "");
	peer_landing_release(all);
	RUN(false, rig.receiver.rdma_state == PEER_RDMA_ON);
	stop();
}

static void on_late_write(struct fabric_write *w, const char *error)
{
	w->len = error ? 0 : 1;
}

static void a_write_after_its_link_is_lost_is_refused(void **state)
{
	struct fabric_region source;
	struct peer_landing *lost, *next;
	struct err err = {0};

	start(RDMA);
	assert_int_equal(peer_landing_new(&rig.reader.rdma, 0, MIB, &lost, &err), 0);
	assert_int_equal(fabric_register(rig.owner.rdma.fabric, content, MIB, FABRIC_SOURCE, &source, &err),
			 0);
	struct fabric_write w = {.peer = rig.sender.peer,
				 .source = &source,
				 .bytes = content,
				 .len = MIB,
				 .target = lost->buffers[0]->region.target,
				 .done = on_late_write};
	peer_landing_retire(lost);
	assert_int_equal(peer_landing_new(&rig.reader.rdma, 0, MIB, &next, &err), 0);
	memset(next->buffers[0]->bytes, POISON, MIB);
	fabric_write(rig.owner.rdma.fabric, &w);
	RUN(false, w.len != MIB);
	assert_int_equal(w.len, 0);
	assert_true(is_poisoned(next->buffers[0]->bytes, MIB));
	w.target = next->buffers[0]->region.target; /* the failure does not outlast the write */
	w.len = MIB;
	fabric_write(rig.owner.rdma.fabric, &w);
	RUN(false, w.len != MIB);
	assert_true(w.len == 1 && memcmp(next->buffers[0]->bytes, content, MIB) == 0);
	peer_landing_release(next);
	fabric_unregister(&source);
	stop();
}

static void data_with_a_wrong_checksum_is_not_delivered(void **state)
{
	for (enum way way = PIECES; way <= RDMA; way++) {
		struct read r = {0};
		start(way);
		rig.lies = true;
		begin(&r, 0, MIB);
		RUN(false, rig.closed);
		assert_int_equal(rig.closed, -EBADMSG);
		assert_int_equal(r.got, 0);
		peer_receiver_cancel(&rig.receiver, &r.call);
		stop();
	}
}

static bool refuse_data(struct peer_channel *ch, uint64_t call, struct peer_chunk *chunk)
{
	return false;
}

static bool all_have_read(const struct peer_channel *channels, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (channels[i].reading_bytes || !channels[i].ready_bytes)
			return false;
	return rig.replier.posted == 0;
}

static void stalled_readers_hold_one_buffer_each_beyond_the_limit_and_count_by_node(void **state)
{
	static struct peer_channel channels[40];
	const struct peer_request whole = {.kind = PEER_BLOB_READ,
					   .dataset = "default/data",
					   .key = "",
					   .validator.kind = VALIDATOR_STRONG,
					   .size = sizeof content,
					   .length = sizeof content};
	uint8_t request[PEER_REQUEST_MAX];
	size_t len = peer_request_encode(&whole, request);
	struct read r = {0};

	start(PIECES);
	for (size_t i = 0; i < LENGTH(channels); i++) {
		channels[i] =
			(struct peer_channel){.replier = &rig.replier, .data = refuse_data, .reader = i % 2};
		peer_channel_init(&channels[i]);
		for (uint64_t call = 0; call < 8; call++)
			assert_int_equal(peer_reply_start(&channels[i], call, request, len), 0);
		RUN(true, all_have_read(channels, i + 1));
	}
	assert_in_range(rig.service.buffered, rig.service.buffered_max,
			rig.service.buffered_max + LENGTH(channels) * MIB);
	assert_int_equal(channels[LENGTH(channels) - 1].ready_bytes, MIB);
	assert_int_equal(rig.service.readers, 2);
	begin(&r, 1, RANGE_MAX);
	RUN(false, !r.running);
	for (size_t i = 0; i < LENGTH(channels); i++)
		peer_channel_done(&channels[i]);
	assert_int_equal(rig.service.readers, 0);
	RUN(false, !rig.service.buffered);
	stop();
}

/* In each tick the network takes at most 4 MiB, and a read takes @delay ticks. */
static size_t settled_window(size_t delay, size_t max, size_t *ret_rate)
{
	struct peer_window window = {.bytes = PEER_WINDOW_MIN};
	size_t arriving[1000] = {0}, held = 0, backlog = 0;

	for (size_t tick = 0; tick + delay < LENGTH(arriving); tick++) {
		backlog += arriving[tick];
		if (tick % delay == 0)
			*ret_rate = 0;
		for (int i = 0; i < 4 && backlog; i++, held -= MIB, *ret_rate += MIB) {
			backlog -= MIB;
			peer_window_adjust(&window, &(struct peer_window_sample){MIB, backlog, true, max});
		}
		for (; held < window.bytes; held += MIB)
			arriving[tick + delay] += MIB;
	}
	*ret_rate /= delay;
	return window.bytes;
}

static void the_window_follows_rate_times_delay_within_its_share(void **state)
{
	size_t rate = 0;

	for (size_t delay = 1; delay <= 25; delay *= 5) {
		assert_in_range(settled_window(delay, 1024 * MIB, &rate), 3 * delay * MIB, 9 * delay * MIB);
		assert_in_range(rate, 3 * MIB, 4 * MIB);
	}
	assert_int_equal(settled_window(25, 24 * MIB, &rate), 24 * MIB);
}

/* Arguments: another provider, and a pattern of the tests to run on it. */
int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(cancelled_reads_leave_their_buffers_and_other_reads_alone),
		cmocka_unit_test(a_cancelled_call_keeps_its_landing_until_the_owner_ends_it),
		cmocka_unit_test(a_write_that_stalls_falls_back_to_the_link_and_its_buffers_are_never_reused),
		cmocka_unit_test(a_probe_that_finds_no_buffer_is_repeated_and_no_failure),
		cmocka_unit_test(a_write_after_its_link_is_lost_is_refused),
		cmocka_unit_test(data_with_a_wrong_checksum_is_not_delivered),
		cmocka_unit_test(stalled_readers_hold_one_buffer_each_beyond_the_limit_and_count_by_node),
		cmocka_unit_test(the_window_follows_rate_times_delay_within_its_share),
	};
	struct sockaddr_storage loopback = {0};
	struct test_cert authority = test_authority_new();
	struct rng rng = rng_seeded(1);
	struct err err = {0};

	(void)signal(SIGPIPE, SIG_IGN);
	for (size_t i = 0; i < sizeof content; i += 8)
		put_le64(content + i, rng_next(&rng));
	*(struct sockaddr_in *)&loopback =
		(struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	CHECK(setenv("FI_PROVIDER", argc > 2 ? argv[1] : "tcp", 1) == 0);
	if (argc > 2)
		cmocka_set_test_filter(argv[2]);
	fabric_prepare_process();
	CHECK(fabric_devices_find(&(struct fabric_preference){.fallback = &loopback}, &devices, &err) == 0);
	identity = test_tls(&authority, "spiffe://larder.example/node/n1");
	int r = cmocka_run_group_tests(tests, NULL, NULL);
	(void)tls_free(identity);
	test_cert_free(&authority);
	fabric_devices_done(&devices);
	return r;
}
