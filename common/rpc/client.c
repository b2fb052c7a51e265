/*
 * The client: a channel, and for every call a small queue of its own that the calling thread sits in.
 */
#include <dlfcn.h>
#include <errno.h>
#include <grpc/grpc.h>
#include <grpc/grpc_security.h>
#include <grpc/support/alloc.h>
#include <grpc/support/log.h>
#include <grpc/support/time.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/rpc/rpc.h"
#include "common/rpc/secure.h"
#include "common/rpc/wire.h"

enum { CONNECT_MS = 5000 };
/* Somebody who waits for a stream must notice that the other machine is gone. */
enum { PING_EVERY_MS = 10000, PING_TIMEOUT_MS = 5000 };

struct rpc_client {
	grpc_channel *channel;
	char *address;
	bool secure;
};

struct rpc_stream {
	struct rpc_client *client;
	const ProtobufCMessageDescriptor *type;
	grpc_completion_queue *queue;
	grpc_call *call;
	grpc_metadata_array headers, trailers;
	grpc_byte_buffer *out, *in;
	grpc_status_code status;
	grpc_slice words;
	bool first_done, status_done;
	bool is_open;                        /* more requests may come */
	int first_tag, status_tag, step_tag; /* their addresses are the tags */
};

static _Atomic uint64_t
	failed_handshakes; /* the library tells of them only by its log, which is the process's */

uint64_t rpc_failed_handshakes(void)
{
	return atomic_load(&failed_handshakes);
}

static void quiet_log(gpr_log_func_args *args)
{
	if (strstr(args->message, "Handshake failed with"))
		atomic_fetch_add(&failed_handshakes, 1);
	log_write(LOG_DEBUG, "grpc", LOG_STR("message", args->message), NULL);
}

/* Debian builds the locks of gRPC with a search for deadlocks, which keeps a graph of all of them behind one lock. The switch is
 * C++, and has the package's generation in its name. Where it is not found, calls are slower. */
static void stop_deadlock_search(void)
{
	for (int generation = 1; generation <= 9; generation++) {
		char name[96];
		void (*set_mode)(int mode);
		(void)snprintf(name, sizeof name,
			       "_ZN4absl7debian%d29SetMutexDeadlockDetectionModeENS0_15OnDeadlockCycleE",
			       generation);
		void *found = dlsym(RTLD_DEFAULT, name);
		memcpy(&set_mode, &found, sizeof set_mode);
		if (found)
			set_mode(0); /* ignore */
	}
}

void rpc_init(void)
{
	stop_deadlock_search();
	gpr_set_log_function(quiet_log);
	grpc_init();
}

static bool is_always_polled; /* set before the library has threads; a connection must always hear the same */

/* The library asks this whether its sockets are looked after without it, and finds ours before its own, which says no. It would
 * then start a thread that polls for as long as any write waits. That one reads from all connections, too, and makes calls faster
 * than a server takes them (docs/design/masters.md). */
__attribute__((visibility("default"))) bool rpc_is_always_polled(void) __asm__(
	"_Z35grpc_event_engine_run_in_backgroundv");

bool rpc_is_always_polled(void)
{
	return is_always_polled;
}

void rpc_init_serving(void)
{
	is_always_polled = true;
	CHECK(setenv("GRPC_POLL_STRATEGY", "epoll1", 1) ==
	      0); /* the usual one; only there does one thread poll for all */
	rpc_init();
}

void rpc_done(void)
{
	grpc_shutdown();
}

static grpc_arg integer(const char *key, int value)
{
	return (grpc_arg){.type = GRPC_ARG_INTEGER, .key = (char *)(uintptr_t)key, .value.integer = value};
}

static grpc_channel *make_channel(const char *address, grpc_channel_credentials *credentials, bool secure)
{
	grpc_arg args[] = {
		integer(GRPC_ARG_ENABLE_HTTP_PROXY, 0), /* that of the environment is for stores */
		integer(GRPC_ARG_MAX_RECEIVE_MESSAGE_LENGTH, RPC_MESSAGE_MAX),
		integer(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 500),
		integer(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 50),
		/* Not a pause, whatever its name says: how long one attempt to connect may take, greetings and all. Who was
		 * refused tries again as the two above say; who is slow is not nobody. */
		integer(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS, CONNECT_MS),
		integer(GRPC_ARG_KEEPALIVE_TIME_MS, PING_EVERY_MS),
		integer(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, PING_TIMEOUT_MS),
		integer(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0),
	};
	grpc_channel_args channel = {.num_args = secure ? LENGTH(args) : 5, .args = args};

	return grpc_channel_create(address, credentials, &channel);
}

/* Takes over @credentials. */
static int client_new(const char *address, grpc_channel_credentials *credentials, bool secure,
		      struct rpc_client **ret, struct err *err)
{
	struct rpc_client *c = credentials ? mem_calloc(1, sizeof *c) : NULL;

	if (c)
		c->address = mem_strdup(address);
	if (c && c->address) {
		c->secure = secure;
		c->channel = make_channel(address, credentials, secure);
	}
	if (credentials)
		grpc_channel_credentials_release(credentials);
	if (!c || !c->channel) {
		(void)mem_free(c);
		return err_set(err, -ENOMEM, "out of memory");
	}
	*ret = c;
	return 0;
}

int rpc_client_new(const char *address, struct rpc_client **ret, struct err *err)
{
	return client_new(address, grpc_insecure_credentials_create(), false, ret, err);
}

int rpc_client_new_secure(const char *address, struct tls *tls, unsigned roles, struct rpc_client **ret,
			  struct err *err)
{
	return client_new(address, secure_channel_credentials(tls, roles), true, ret, err);
}

int rpc_client_new_unknown(const char *address, const char *authorities, unsigned roles,
			   struct rpc_client **ret, struct err *err)
{
	return client_new(address, secure_unknown_credentials(authorities, roles), true, ret, err);
}

struct rpc_client *rpc_client_free(struct rpc_client *c)
{
	if (!c)
		return NULL;
	grpc_channel_destroy(c->channel);
	(void)mem_free(c->address);
	return mem_free(c);
}

static gpr_timespec deadline_in(int64_t timeout_ns)
{
	return timeout_ns <= 0 ? gpr_inf_future(GPR_CLOCK_MONOTONIC)
			       : gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
					      gpr_time_from_nanos(timeout_ns, GPR_TIMESPAN));
}

void rpc_client_pause(struct rpc_client *c, int64_t ns)
{
	grpc_completion_queue *queue = grpc_completion_queue_create_for_pluck(NULL);
	gpr_timespec until = deadline_in(MAX(ns, 1));

	while (gpr_time_cmp(gpr_now(GPR_CLOCK_MONOTONIC), until) < 0) {
		grpc_connectivity_state is = grpc_channel_check_connectivity_state(c->channel, 1);
		grpc_channel_watch_connectivity_state(c->channel, is, until, queue, c);
		(void)grpc_completion_queue_pluck(queue, c, gpr_inf_future(GPR_CLOCK_MONOTONIC), NULL);
	}
	grpc_completion_queue_shutdown(queue);
	grpc_completion_queue_destroy(queue);
}

static void wait_for(struct rpc_stream *s, void *tag)
{
	(void)grpc_completion_queue_pluck(s->queue, tag, gpr_inf_future(GPR_CLOCK_MONOTONIC), NULL);
}

static void start(struct rpc_stream *s, const grpc_op *ops, size_t count, void *tag)
{
	CHECK(grpc_call_start_batch(s->call, ops, count, tag, NULL) == GRPC_CALL_OK);
}

static int open_call(struct rpc_client *c, const char *path, const ProtobufCMessage *request,
		     int64_t timeout_ns, struct rpc_stream **ret)
{
	struct rpc_stream *s = mem_calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	s->client = c;
	s->words = grpc_empty_slice();
	s->queue = grpc_completion_queue_create_for_pluck(NULL);
	grpc_slice method = grpc_slice_from_copied_string(path);
	s->call = grpc_channel_create_call(c->channel, NULL, GRPC_PROPAGATE_DEFAULTS, s->queue, method, NULL,
					   deadline_in(timeout_ns), NULL);
	grpc_slice_unref(method); /* the call took a reference; short names lie in the slice itself */
	grpc_metadata_array_init(&s->headers);
	grpc_metadata_array_init(&s->trailers);
	s->out = request ? wire_encode(request) : NULL;
	*ret = s;
	return 0;
}

/* The operations of a call; @ops has room for 6. Streams leave RECV_MESSAGE out and send the status apart. */
static void fill_ops(struct rpc_stream *s, bool wait, grpc_op ops[6])
{
	memset(ops, 0, 6 * sizeof *ops);
	ops[0].op = GRPC_OP_SEND_INITIAL_METADATA;
	ops[0].flags = wait ? GRPC_INITIAL_METADATA_WAIT_FOR_READY |
				       GRPC_INITIAL_METADATA_WAIT_FOR_READY_EXPLICITLY_SET
			    : 0;
	ops[1].op = GRPC_OP_SEND_MESSAGE;
	ops[1].data.send_message.send_message = s->out;
	ops[2].op = GRPC_OP_SEND_CLOSE_FROM_CLIENT;
	ops[3].op = GRPC_OP_RECV_INITIAL_METADATA;
	ops[3].data.recv_initial_metadata.recv_initial_metadata = &s->headers;
	ops[4].op = GRPC_OP_RECV_MESSAGE;
	ops[4].data.recv_message.recv_message = &s->in;
	ops[5].op = GRPC_OP_RECV_STATUS_ON_CLIENT;
	ops[5].data.recv_status_on_client.trailing_metadata = &s->trailers;
	ops[5].data.recv_status_on_client.status = &s->status;
	ops[5].data.recv_status_on_client.status_details = &s->words;
}

static int status_code(const struct rpc_stream *s, struct err *err)
{
	if (s->status == GRPC_STATUS_OK)
		return 0;
	int code = wire_code_get(s->status, &s->trailers);
	if (s->status == GRPC_STATUS_UNAVAILABLE && code == -ESHUTDOWN && s->client->secure)
		return err_set(err, -ERR_UNREACHABLE, "request to %s failed: %.*s", s->client->address,
			       (int)GRPC_SLICE_LENGTH(s->words),
			       (const char *)GRPC_SLICE_START_PTR(s->words));
	if (s->status == GRPC_STATUS_UNAVAILABLE && code == -ESHUTDOWN)
		return err_set(err, -ERR_UNREACHABLE, "cannot connect to %s", s->client->address);
	/* A trailer comes from the server, which then says what it has waited for. */
	if (s->status == GRPC_STATUS_DEADLINE_EXCEEDED &&
	    (!s->trailers.count || GRPC_SLICE_IS_EMPTY(s->words)))
		return err_set(err, -ETIMEDOUT, "request to %s timed out", s->client->address);
	return err_set(err, code, "%.*s", (int)GRPC_SLICE_LENGTH(s->words),
		       (const char *)GRPC_SLICE_START_PTR(s->words));
}

int rpc_unary(struct rpc_client *c, const char *path, const ProtobufCMessage *request,
	      const ProtobufCMessageDescriptor *reply_type, int64_t timeout_ns, bool wait,
	      ProtobufCMessage **ret, struct err *err)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	grpc_op ops[6];

	int r = open_call(c, path, request, timeout_ns, &s);
	if (r)
		return err_set(err, r, "out of memory");
	fill_ops(s, wait, ops);
	start(s, ops, 6, &s->status_tag);
	wait_for(s, &s->status_tag);
	s->status_done = s->first_done = true;
	r = status_code(s, err);
	if (r)
		return r;
	*ret = wire_decode(reply_type, s->in);
	return *ret ? 0 : err_set(err, -EPROTO, "cannot parse the response from %s", c->address);
}

int rpc_stream_open(struct rpc_client *c, const char *path, const ProtobufCMessage *request,
		    const ProtobufCMessageDescriptor *reply_type, int64_t timeout_ns, bool wait,
		    struct rpc_stream **ret, struct err *err)
{
	struct rpc_stream *s;
	grpc_op ops[6];

	int r = open_call(c, path, request, timeout_ns, &s);
	if (r)
		return err_set(err, r, "out of memory");
	s->type = reply_type;
	fill_ops(s, wait, ops);
	start(s, &ops[5], 1, &s->status_tag); /* apart: it ends last */
	start(s, ops, 4, &s->first_tag);
	*ret = s;
	return 0;
}

int rpc_stream_begin(struct rpc_client *c, const char *path, const ProtobufCMessageDescriptor *reply_type,
		     int64_t timeout_ns, struct rpc_stream **ret, struct err *err)
{
	struct rpc_stream *s;
	grpc_op ops[6];

	int r = open_call(c, path, NULL, timeout_ns, &s);
	if (r)
		return err_set(err, r, "out of memory");
	s->type = reply_type;
	s->is_open = true;
	fill_ops(s, false, ops);
	start(s, &ops[5], 1, &s->status_tag);
	start(s, (grpc_op[]){ops[0], ops[3]}, 2, &s->first_tag); /* the headers of both sides */
	*ret = s;
	return 0;
}

static void step(struct rpc_stream *s, const grpc_op *op)
{
	start(s, op, 1, &s->step_tag);
	wait_for(s, &s->step_tag);
}

int rpc_stream_send(struct rpc_stream *s, const ProtobufCMessage *request)
{
	grpc_op op = {.op = GRPC_OP_SEND_MESSAGE};

	CHECK(s->is_open);
	grpc_byte_buffer_destroy(s->out);
	op.data.send_message.send_message = s->out = wire_encode(request);
	if (!s->out)
		return -ENOMEM;
	step(s, &op);
	return 0;
}

int rpc_stream_next(struct rpc_stream *s, ProtobufCMessage **ret, struct err *err)
{
	grpc_op op = {.op = GRPC_OP_RECV_MESSAGE};

	if (s->status_done)
		return status_code(s, err);
	if (s->is_open)
		step(s, &(grpc_op){.op = GRPC_OP_SEND_CLOSE_FROM_CLIENT});
	s->is_open = false;
	op.data.recv_message.recv_message = &s->in;
	step(s, &op);
	if (!s->in) { /* the end, well or not: the status tells */
		wait_for(s, &s->status_tag);
		s->status_done = true;
		return status_code(s, err);
	}
	*ret = wire_decode(s->type, s->in);
	grpc_byte_buffer_destroy(s->in);
	s->in = NULL;
	return *ret ? 1 : err_set(err, -EPROTO, "cannot parse a message from %s", s->client->address);
}

void rpc_stream_cancel(struct rpc_stream *s)
{
	(void)grpc_call_cancel(s->call, NULL);
}

struct rpc_stream *rpc_stream_free(struct rpc_stream *s)
{
	if (!s)
		return NULL;
	if (!s->status_done) {
		rpc_stream_cancel(s);
		wait_for(s, &s->status_tag);
	}
	if (!s->first_done)
		wait_for(s, &s->first_tag);
	grpc_byte_buffer_destroy(s->in);
	grpc_byte_buffer_destroy(s->out);
	grpc_metadata_array_destroy(&s->headers);
	grpc_metadata_array_destroy(&s->trailers);
	grpc_slice_unref(s->words);
	grpc_call_unref(s->call);
	grpc_completion_queue_shutdown(s->queue);
	grpc_completion_queue_destroy(s->queue);
	return mem_free(s);
}
