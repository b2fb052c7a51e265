/* The client against two masters that are played here: one leads at a time, answers get lost, sessions end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>

#include "common/base/clock.h"
#include "common/master/masters.h"
#include "common/rpc/rpc.h"
#include "common/tls/test_certs.h"

#define LONG_NS (30 * NS_PER_S)

enum { NOBODY, ONE, TWO };
enum { BREAKS_AT = 100 }; /* a revision that the masters do not remember */

struct master {
	uint32_t id;
	char address[128];
	struct tls *tls;
	struct rpc_server *server;
};

static struct master masters[3]; /* [0] is nobody */
static struct test_cert authority;
static struct tls *own;
static char *dir;

/* What both masters agree on. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* of the following */
static uint32_t leader;
static uint64_t session, number, job; /* the only session, its last request, and what that was answered */
static uint32_t jobs, asked;
static char of_two[128];        /* where they say that master two is; "": it is no member */
static bool swallow;            /* the next answer */
static struct rpc_call *parked; /* whose answer was swallowed */

static void park(struct rpc_call *call)
{
	swallow = false;
	assert_null(parked);
	parked = call;
}

static void open_session(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	Larder__V1__OpenSessionReply reply = LARDER__V1__OPEN_SESSION_REPLY__INIT;
	const struct master *m = ctx;

	(void)pthread_mutex_lock(&lock);
	bool leads = leader == m->id;
	if (leads)
		reply.session = session = session + 10;
	number = 0;
	(void)pthread_mutex_unlock(&lock);
	if (leads)
		rpc_reply(call, &reply.base);
	else
		rpc_finish(call, -ERR_NOT_LEADER, NULL);
}

static void add_job(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	const Larder__V1__AddJobRequest *q = (const void *)request;
	Larder__V1__AddJobReply reply = LARDER__V1__ADD_JOB_REPLY__INIT;
	const struct master *m = ctx;
	int r = 0;

	(void)pthread_mutex_lock(&lock);
	asked++;
	if (leader != m->id)
		r = -ERR_NOT_LEADER;
	else if (!q->spec)
		r = -EINVAL;
	else if (q->id->session != session)
		r = -ERR_SESSION_ENDED;
	else if (q->id->number != number)
		job = ++jobs;
	number = r ? number : q->id->number;
	reply.job = job;
	bool lost = !r && swallow;
	if (lost)
		park(call);
	(void)pthread_mutex_unlock(&lock);
	if (r)
		rpc_finish(call, r, NULL);
	else if (!lost)
		rpc_reply(call, &reply.base);
}

static void group(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	Larder__V1__GroupReply reply = LARDER__V1__GROUP_REPLY__INIT;
	Larder__V1__Member members[2], *list[2] = {&members[0], &members[1]};
	char address[sizeof of_two];

	for (uint32_t i = 0; i < 2; i++) {
		larder__v1__member__init(&members[i]);
		members[i].id = i + 1;
		members[i].address = i ? address : masters[ONE].address;
	}
	(void)pthread_mutex_lock(&lock);
	reply.leader = leader;
	memcpy(address, of_two, sizeof of_two);
	(void)pthread_mutex_unlock(&lock);
	reply.n_members = address[0] ? 2 : 1;
	reply.members = list;
	rpc_reply(call, &reply.base);
}

/* One message, then this master is gone. */
static void watch(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	const Larder__V1__WatchRequest *q = (const void *)request;
	Larder__V1__Changes m = LARDER__V1__CHANGES__INIT;

	m.cluster = 7;
	m.revision = q->revision + 1;
	m.everything = !q->revision;
	if (q->revision == BREAKS_AT) { /* the first part of everything */
		m.everything = true;
		m.revision = 0;
	}
	rpc_reply(call, &m.base);
}

#define METHOD(name, in, out, is_stream, handler)    \
	{.path = "/larder.v1.Master/" name,          \
	 .request = &larder__v1__##in##__descriptor, \
	 .reply = &larder__v1__##out##__descriptor,  \
	 .streams = (is_stream),                     \
	 .roles = TLS_CLIENT,                        \
	 .handle = (handler)}

static const struct rpc_method methods[] = {
	METHOD("OpenSession", open_session_request, open_session_reply, false, open_session),
	METHOD("AddJob", add_job_request, add_job_reply, false, add_job),
	METHOD("Group", empty, group_reply, false, group),
	METHOD("Watch", watch_request, changes, true, watch),
};

static void set_second(const char *address)
{
	(void)pthread_mutex_lock(&lock);
	(void)snprintf(of_two, sizeof of_two, "%s", address);
	(void)pthread_mutex_unlock(&lock);
}

static int begin(void **state)
{
	dir = folder_new();
	own = test_tls(&authority, "spiffe://larder.example/client/c");
	for (uint32_t i = ONE; i <= TWO; i++) {
		struct master *m = &masters[i];
		const char *addresses[] = {m->address, NULL};
		*m = (struct master){.id = i,
				     .tls = test_tls(&authority, "spiffe://larder.example/master/1")};
		(void)snprintf(m->address, sizeof m->address, "unix:%s/%u.sock", dir, i);
		const struct rpc_server_config c = {.methods = methods,
						    .method_count = LENGTH(methods),
						    .ctx = m,
						    .addresses = addresses,
						    .tls = m->tls};
		assert_int_equal(rpc_server_new(&c, &m->server, NULL), 0);
	}
	(void)pthread_mutex_lock(&lock);
	leader = ONE;
	session = number = job = jobs = asked = 0;
	(void)pthread_mutex_unlock(&lock);
	set_second(masters[TWO].address);
	return 0;
}

static int end(void **state)
{
	(void)pthread_mutex_lock(&lock);
	struct rpc_call *call = TAKE(parked);
	(void)pthread_mutex_unlock(&lock);
	if (call)
		rpc_finish(call, -ECANCELED, NULL);
	for (uint32_t i = ONE; i <= TWO; i++) {
		masters[i].server = rpc_server_free(masters[i].server, NS_PER_S);
		(void)tls_free(masters[i].tls);
	}
	(void)tls_free(own);
	folder_free(dir);
	return 0;
}

static void set_leader(uint32_t id)
{
	(void)pthread_mutex_lock(&lock);
	leader = id;
	(void)pthread_mutex_unlock(&lock);
}

/* It was not used for long. */
static void end_session(void)
{
	(void)pthread_mutex_lock(&lock);
	session += 1000;
	(void)pthread_mutex_unlock(&lock);
}

static uint32_t count(const uint32_t *counter)
{
	(void)pthread_mutex_lock(&lock);
	uint32_t n = *counter;
	(void)pthread_mutex_unlock(&lock);
	return n;
}

static struct masters *client_that_learns(int64_t every_ns)
{
	const char *addresses[] = {masters[ONE].address, NULL};
	const struct masters_config c = {.addresses = addresses, .tls = own, .learn_ns = every_ns};
	struct masters *m = NULL;

	assert_int_equal(masters_new(&c, &m, NULL), 0);
	return m;
}

static struct masters *client(void)
{
	return client_that_learns(0);
}

/* The job's number, or a negative code. */
static int64_t ask_job(struct masters *m, int64_t timeout_ns)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	ProtobufCMessage *reply;

	q.spec = &spec;
	int r = masters_ask(m, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, timeout_ns, &reply,
			    NULL);
	assert_null(q.id);
	if (r)
		return r;
	int64_t got = (int64_t)((const Larder__V1__AddJobReply *)(const void *)reply)->job;
	protobuf_c_message_free_unpacked(reply, NULL);
	return got;
}

static void a_call_follows_the_leader(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();

	assert_int_equal(ask_job(m, LONG_NS), 1);
	set_leader(TWO); /* whom the client was never told */
	assert_int_equal(ask_job(m, LONG_NS), 2);
	masters[TWO].server = rpc_server_free(masters[TWO].server, 0);
	set_leader(ONE);
	assert_int_equal(ask_job(m, LONG_NS), 3);
	assert_int_equal(count(&jobs), 3);
}

static void a_master_that_came_later_is_found_when_the_first_is_gone(void **state)
{
	CLEANUP(masters_free) struct masters *m = client_that_learns(1);

	set_second("");
	assert_int_equal(ask_job(m, LONG_NS), 1);
	assert_int_equal(masters_count(m), 1);
	set_second(masters[TWO].address);
	assert_int_equal(ask_job(m, LONG_NS), 2);
	masters[ONE].server = rpc_server_free(masters[ONE].server, 0);
	set_leader(TWO);
	assert_int_equal(ask_job(m, LONG_NS), 3);
}

static void masters_that_have_left_leave_their_places_to_new_ones(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	ProtobufCMessage *reply;
	char address[32];

	for (uint32_t i = 0; i < 2 * MASTERS_KNOWN_MAX; i++) {
		(void)snprintf(address, sizeof address, "unix:/nowhere/%u", i);
		set_second(address);
		assert_int_equal(masters_ask(m, "Group", &q.base, &larder__v1__group_reply__descriptor,
					     LONG_NS, &reply, NULL),
				 0);
		protobuf_c_message_free_unpacked(reply, NULL);
		assert_int_equal(masters_count(m), 2);
	}
	set_second(masters[TWO].address);
	set_leader(TWO);
	assert_int_equal(ask_job(m, LONG_NS), 1);
}

static void what_is_done_without_an_answer_is_not_done_again(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();

	assert_int_equal(ask_job(m, LONG_NS), 1);
	(void)pthread_mutex_lock(&lock);
	swallow = true;
	(void)pthread_mutex_unlock(&lock);
	assert_int_equal(ask_job(m, LONG_NS), 2);
	assert_int_equal(count(&jobs), 2);
	assert_true(count(&asked) >= 3);
}

static void a_session_that_was_not_used_for_long_is_replaced(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();

	assert_int_equal(ask_job(m, LONG_NS), 1);
	end_session();
	assert_int_equal(ask_job(m, LONG_NS), 2);
}

static void who_cannot_know_whether_it_was_done_says_so(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();

	assert_int_equal(ask_job(m, LONG_NS), 1);
	masters[ONE].server = rpc_server_free(masters[ONE].server, 0);
	end_session();
	set_leader(TWO);
	assert_int_equal(ask_job(m, LONG_NS), -ERR_SESSION_ENDED);
	assert_int_equal(ask_job(m, LONG_NS), 2);
}

static void a_call_ends_at_its_time_though_nobody_leads(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();
	int64_t began_ns = clock_mono_ns();

	set_leader(NOBODY);
	int64_t r = ask_job(m, NS_PER_S / 2);
	int64_t took_ns = clock_mono_ns() - began_ns;
	/* The time may run out during the last try; gRPC counts it in milliseconds. */
	if (r == -ETIMEDOUT)
		assert_true(took_ns >= NS_PER_S / 2 - NS_PER_MS);
	else
		assert_int_equal(r, -ERR_NOT_LEADER);
}

static void what_is_refused_is_asked_once(void **state)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	CLEANUP(masters_free) struct masters *m = client();
	ProtobufCMessage *reply;

	assert_int_equal(masters_ask(m, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, LONG_NS,
				     &reply, NULL),
			 -EINVAL);
	assert_int_equal(count(&asked), 1);
}

static void a_watch_goes_on_at_another_master(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();
	Larder__V1__WatchRequest wants = LARDER__V1__WATCH_REQUEST__INIT;
	struct masters_watch *w = NULL;
	Larder__V1__Changes *c;

	assert_int_equal(ask_job(m, LONG_NS), 1);
	assert_int_equal(masters_watch_new(m, &wants, &w), 0);
	for (uint64_t i = 1; i <= 4; i++) {
		assert_int_equal(masters_watch_next(w, &c, NULL), 0);
		assert_int_equal(c->revision, i);
		assert_int_equal(c->everything, i == 1);
		larder__v1__changes__free_unpacked(c, NULL);
	}
	masters_watch_cancel(w);
	assert_int_equal(masters_watch_next(w, &c, NULL), -ECANCELED);
	(void)masters_watch_free(w);
}

static void a_watch_that_breaks_in_the_middle_of_everything_hears_everything_again(void **state)
{
	CLEANUP(masters_free) struct masters *m = client();
	CLEANUP(masters_watch_free) struct masters_watch *w = NULL;
	Larder__V1__WatchRequest wants = LARDER__V1__WATCH_REQUEST__INIT;
	Larder__V1__Changes *c;

	wants.cluster = 7;
	wants.revision = BREAKS_AT;
	assert_int_equal(masters_watch_new(m, &wants, &w), 0);
	for (uint64_t revision = 0; revision <= 1; revision++) {
		assert_int_equal(masters_watch_next(w, &c, NULL), 0);
		assert_int_equal(c->revision, revision);
		assert_true(c->everything);
		larder__v1__changes__free_unpacked(c, NULL);
	}
}

static void a_new_certificate_is_used(void **state)
{
	char *identity = folder_new();
	struct test_cert first = test_cert_for(&authority, "spiffe://larder.example/client/c"),
			 second = test_cert_for(&authority, "spiffe://larder.example/client/c");

	test_identity_write(identity, &first, &authority);
	(void)tls_free(own);
	int fd = folder_open(identity);
	assert_int_equal(tls_new(fd, &own, NULL), 0);
	(void)fd_close(fd);
	struct masters *m = client();
	assert_int_equal(ask_job(m, LONG_NS), 1);
	test_identity_write(identity, &second, &authority);
	assert_int_equal(tls_refresh(own, NULL), 1);
	assert_int_equal(ask_job(m, LONG_NS), 2);
	(void)masters_free(m);
	test_cert_free(&first);
	test_cert_free(&second);
	folder_free(identity);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
	const struct CMUnitTest tests[] = {
		TEST(a_call_follows_the_leader),
		TEST(a_master_that_came_later_is_found_when_the_first_is_gone),
		TEST(masters_that_have_left_leave_their_places_to_new_ones),
		TEST(what_is_done_without_an_answer_is_not_done_again),
		TEST(a_session_that_was_not_used_for_long_is_replaced),
		TEST(who_cannot_know_whether_it_was_done_says_so),
		TEST(a_call_ends_at_its_time_though_nobody_leads),
		TEST(what_is_refused_is_asked_once),
		TEST(a_watch_goes_on_at_another_master),
		TEST(a_watch_that_breaks_in_the_middle_of_everything_hears_everything_again),
		TEST(a_new_certificate_is_used),
	};

	(void)signal(SIGPIPE, SIG_IGN);
	authority = test_authority_new();
	rpc_init();
	int r = cmocka_run_group_tests(tests, NULL, NULL);
	rpc_done();
	test_cert_free(&authority);
	return r;
}
