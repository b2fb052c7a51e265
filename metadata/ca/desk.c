#include "metadata/ca/desk.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "api/larder/v1/master.pb-c.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/rpc.h"
#include "metadata/ca/store.h"
#include "metadata/ca/tokens.h"

#define AT_ONCE 10

struct desk {
	struct desk_config c;
	struct rpc_server *server;
	_Atomic uint64_t given, refused;
	pthread_mutex_t lock; /* of the following */
	int64_t next_ns; /* when the next token would be looked at if they came evenly; it may lie ahead a little */
	int64_t told_ns; /* when a refusal was last logged: whoever likes can cause them */
};

/* Whether one more token may be looked at now (the generic cell rate algorithm, ITU-T I.371). */
static bool take_turn(struct desk *d)
{
	int64_t now = clock_mono_ns(), each = NS_PER_S / d->c.a_second;

	(void)pthread_mutex_lock(&d->lock);
	bool may = d->next_ns <= now + each * (AT_ONCE * (int64_t)d->c.a_second - 1);
	if (may)
		d->next_ns = MAX(d->next_ns, now) + each;
	(void)pthread_mutex_unlock(&d->lock);
	return may;
}

static bool may_tell(struct desk *d)
{
	int64_t now = clock_mono_ns();

	(void)pthread_mutex_lock(&d->lock);
	bool may = !d->told_ns || now - d->told_ns >= NS_PER_S;
	if (may)
		d->told_ns = now;
	(void)pthread_mutex_unlock(&d->lock);
	return may;
}

/* ---- answers ---- */

static void note_refusal(struct desk *d, const char *who, int status, const struct err *err)
{
	uint64_t count = atomic_fetch_add(&d->refused, 1) + 1;

	if (may_tell(d))
		log_write(LOG_WARN, "a certificate was refused", LOG_STR("node", who),
			  LOG_STR("why", err_words(err, status)), LOG_INT("refused-in-all", count), NULL);
}

static void refuse(struct desk *d, struct rpc_call *call, const char *who, int status, const struct err *err)
{
	note_refusal(d, who, status, err);
	rpc_finish(call, status, err);
}

static void on_refused(void *ctx, const struct rpc_method *method, const struct err *why)
{
	(void)method;
	note_refusal(ctx, "", why->code, why);
}

/* Certifies the key of @q for @w. 0 with *ret_certificates and *ret_authorities owned by the caller. */
static int certify(const struct desk *d, const Larder__V1__CertificateRequest *q,
		   const struct authority_wish *w, char **ret_certificates, char **ret_authorities,
		   struct err *err)
{
	CLEANUP(authority_free) struct authority *a = NULL;
	int r = store_read(d->c.dir, &a, err);

	if (!r)
		r = authority_certify(a, q->request.data, q->request.len, w, ret_certificates, err);
	if (r)
		return r;
	*ret_authorities = authority_bundle(a, w->now_s);
	if (*ret_authorities)
		return 0;
	*ret_certificates = mem_free(*ret_certificates);
	return err_set(err, -ENOMEM, "out of memory");
}

/* @token: told in the log, not which one. */
static void answer(struct desk *d, struct rpc_call *call, const Larder__V1__CertificateRequest *q,
		   const char *node, bool token)
{
	const struct authority_wish w = {
		.role = TLS_NODE, .name = node, .now_s = clock_wall_ns() / NS_PER_S, .life_s = d->c.life_s};
	Larder__V1__CertificateReply reply = LARDER__V1__CERTIFICATE_REPLY__INIT;
	struct err err = {0};
	int r = certify(d, q, &w, &reply.certificates, &reply.authorities, &err);

	if (r) {
		refuse(d, call, node, r, &err);
		return;
	}
	(void)atomic_fetch_add(&d->given, 1);
	log_write(LOG_INFO, "a certificate was given out", LOG_STR("node", node),
		  LOG_STR("by", token ? "token" : "certificate"), NULL);
	rpc_reply(call, &reply.base);
	(void)mem_free(reply.certificates);
	(void)mem_free(reply.authorities);
}

void desk_renew(struct desk *d, struct rpc_call *call, const ProtobufCMessage *request)
{
	answer(d, call, (const void *)request, rpc_peer(call)->name, false);
}

static void on_certify(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	struct desk *d = ctx;
	const Larder__V1__CertificateRequest *q = (const void *)request;
	char node[TLS_LABEL_MAX + 1] = "";
	struct hash256 key;
	struct err err = {0};

	if (!take_turn(d)) {
		(void)atomic_fetch_add(&d->refused, 1);
		rpc_finish(call,
			   err_set(&err, -EAGAIN,
				   "too many nodes ask for certificates; ask again a little later"),
			   &err);
		return;
	}
	/* The key first: a token is not used up by a request that cannot be answered. */
	int r = authority_check(q->request.data, q->request.len, &key, &err);
	if (!r)
		r = tokens_take(d->c.dir, q->token, &key, clock_wall_ns() / NS_PER_S, node, &err);
	if (r)
		refuse(d, call, node, r, &err);
	else
		answer(d, call, q, node, true);
}

/* ---- life ---- */

static const struct rpc_method methods[] = {{.path = "/larder.v1.Authority/Certify",
					     .request = &larder__v1__certificate_request__descriptor,
					     .reply = &larder__v1__certificate_reply__descriptor,
					     .handle = on_certify}};

int desk_new(const struct desk_config *c, struct desk **ret, struct err *err)
{
	const char *const addresses[] = {c->listen, NULL};
	CLEANUP(authority_free) struct authority *a = NULL;
	int r = store_read(c->dir, &a, err);

	if (r)
		return r;
	struct desk *d = mem_calloc(1, sizeof *d);
	if (!d)
		return err_set(err, -ENOMEM, "out of memory");
	d->c = *c;
	(void)pthread_mutex_init(&d->lock, NULL);
	const struct rpc_server_config server = {.methods = methods,
						 .method_count = LENGTH(methods),
						 .ctx = d,
						 .addresses = addresses,
						 .tls = c->tls,
						 .open = true,
						 .refused = on_refused,
						 .second = c->beside_api};
	r = rpc_server_new(&server, &d->server, err);
	if (r)
		(void)desk_free(d);
	else
		*ret = d;
	return r;
}

struct desk_counts desk_counts(struct desk *d)
{
	return (struct desk_counts){.given = atomic_load(&d->given), .refused = atomic_load(&d->refused)};
}

struct desk *desk_free(struct desk *d)
{
	if (!d)
		return NULL;
	d->server = rpc_server_free(d->server, NS_PER_S);
	(void)pthread_mutex_destroy(&d->lock);
	return mem_free(d);
}
