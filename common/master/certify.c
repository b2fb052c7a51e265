#include "common/master/certify.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/task.h"
#include "common/base/text_file.h"
#include "common/master/masters.h"
#include "common/rpc/rpc.h"
#include "common/tls/request.h"

#define ASK_NS       (5 * NS_PER_S)
#define PAUSE_MIN_NS (100 * NS_PER_MS)
#define PAUSE_MAX_NS (5 * NS_PER_S)
#define LOOK_MAX_NS  (60 * NS_PER_S) /* between two looks at the time, which may be set */
#define TRIES        64              /* in a certificate's life, where nobody answers */

struct certify {
	struct certify_config c;
	struct tls *tls;
	struct masters *masters;
	struct task task;
};

/* Writes the answer of a master. Takes @reply. */
static int take_answer(const struct certify_config *c, ProtobufCMessage *reply, struct err *err)
{
	const Larder__V1__CertificateReply *is = (const void *)reply;
	int r = tls_request_done(c->dir_fd, is->certificates, is->authorities, err);

	protobuf_c_message_free_unpacked(reply, NULL);
	return r;
}

/* ---- by a token ---- */

static int read_text(int dir_fd, const char *path, char **ret, struct err *err)
{
	size_t len;
	CLEANUP(text_wipe) char *bytes = NULL;
	int r = fd_read_file(dir_fd, path, TLS_FILE_MAX, &bytes, &len);

	if (!r)
		r = text_decode(bytes, len, ret, &len);
	return r ? err_set(err, r, "%s: %s", path, err_text(r)) : 0;
}

static int ask_desk(const struct certify_config *c, const char *address, const char *authorities,
		    const Larder__V1__CertificateRequest *q, struct err *err)
{
	CLEANUP(rpc_client_free) struct rpc_client *desk = NULL;
	ProtobufCMessage *reply = NULL;
	int r = rpc_client_new_unknown(address, authorities, TLS_MASTER, &desk, err);

	if (!r)
		r = rpc_unary(desk, "/larder.v1.Authority/Certify", &q->base,
			      &larder__v1__certificate_reply__descriptor, ASK_NS, false, &reply, err);
	return r ? r : take_answer(c, reply, err);
}

/* -ENOSPC: others have filled the buffers of that port. */
static bool may_change(int r)
{
	return r == -ERR_UNREACHABLE || r == -EAGAIN || r == -ETIMEDOUT || r == -ENOSPC;
}

/* Asks each master once, for a token may be known to one of them alone. 0; or what the first said that may yet say something else;
 * or what the last one said. */
static int ask_each(const struct certify_config *c, const char *authorities,
		    const Larder__V1__CertificateRequest *q, struct err *err)
{
	int said = err_set(err, -EINVAL, "no master address to request a certificate from");

	for (size_t i = 0; c->desks[i]; i++) {
		struct err words = {0};
		int r = ask_desk(c, c->desks[i], authorities, q, &words);
		if (!r)
			return 0;
		if (!may_change(said))
			said = err_set(err, r, "%s: %s", c->desks[i], err_words(&words, r));
	}
	return said;
}

static int ask_desks(const struct certify_config *c, struct err *err)
{
	Larder__V1__CertificateRequest q = LARDER__V1__CERTIFICATE_REQUEST__INIT;
	CLEANUP(free_str) char *authorities = NULL;
	CLEANUP(free_str) char *token = NULL;
	int r = c->authorities ? read_text(AT_FDCWD, c->authorities, &authorities, err)
			       : read_text(c->dir_fd, "ca.crt", &authorities, err);

	if (!r)
		r = read_text(AT_FDCWD, c->token, &token, err);
	if (!r)
		r = tls_request_new(c->dir_fd, &q.request.data, &q.request.len, err);
	if (r)
		return r;
	token[strcspn(token, "\r\n")] = 0;
	q.token = token;
	r = ask_each(c, authorities, &q, err);
	explicit_bzero(token, strlen(token));
	(void)mem_free(q.request.data);
	return r;
}

/* Whether the folder holds a certificate that others accept. */
static bool is_certified(int dir_fd)
{
	struct tls *t = NULL;
	bool is = tls_new(dir_fd, &t, NULL) == 0;

	(void)tls_free(t);
	return is;
}

int certify_first(const struct certify_config *c, int64_t timeout_ns, struct err *err)
{
	int64_t until = clock_mono_ns() + timeout_ns, pause = PAUSE_MIN_NS;
	int r = is_certified(c->dir_fd) ? 0 : ask_desks(c, err);

	while (may_change(r) && clock_mono_ns() + pause < until) {
		(void)cancel_sleep_until(NULL, clock_mono_ns() + pause);
		pause = backoff_next(pause, PAUSE_MIN_NS, PAUSE_MAX_NS);
		r = ask_desks(c, err);
	}
	return r;
}

/* ---- by the certificate ---- */

static int ask_masters(struct certify *c, struct err *err)
{
	Larder__V1__CertificateRequest q = LARDER__V1__CERTIFICATE_REQUEST__INIT;
	ProtobufCMessage *reply = NULL;
	int r = tls_request_new(c->c.dir_fd, &q.request.data, &q.request.len, err);

	if (r)
		return r;
	r = masters_ask(c->masters, "RenewCertificate", &q.base, &larder__v1__certificate_reply__descriptor,
			ASK_NS, &reply, err);
	(void)mem_free(q.request.data);
	return r ? r : take_answer(&c->c, reply, err);
}

/* Who has let the certificate expire is unknown again. */
static void renew(struct certify *c, int64_t left_ns, int64_t life_ns)
{
	struct err err = {0};
	int r = left_ns > 0 && !c->c.by_token ? ask_masters(c, &err) : ask_desks(&c->c, &err);

	if (!r)
		r = tls_refresh(c->tls, &err);
	if (r < 0 && left_ns < life_ns / 8)
		c->c.ends_soon(c->c.owner, left_ns / NS_PER_S, &err);
}

/* What is to be done now; how long to wait until the next look. */
static int64_t look(struct certify *c, int64_t now_ns)
{
	int64_t begin = tls_begin_s(c->tls) * NS_PER_S, end = tls_expiry_s(c->tls) * NS_PER_S;
	int64_t life = end - begin, half = begin + life / 2;

	if (now_ns < half)
		return MIN(half - now_ns, LOOK_MAX_NS);
	renew(c, end - now_ns, life);
	return MIN(MAX(life / TRIES, PAUSE_MIN_NS), LOOK_MAX_NS);
}

static int64_t run(void *certify)
{
	return clock_mono_ns() + look(certify, clock_wall_ns());
}

/* ---- life ---- */

int certify_new(const struct certify_config *config, struct tls *tls, struct certify **ret)
{
	const struct masters_config m = {.addresses = config->masters, .tls = tls};
	struct certify *c = mem_calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	c->c = *config;
	c->tls = tls;
	int r = masters_new(&m, &c->masters, NULL);
	if (!r)
		r = task_start(&c->task, &(struct task_config){.name = "certificate", .run = run, .ctx = c},
			       TASK_NOW);
	if (!r) {
		*ret = c;
		return 0;
	}
	(void)masters_free(c->masters);
	(void)mem_free(c);
	return r;
}

struct certify *certify_free(struct certify *c)
{
	if (!c)
		return NULL;
	task_stop(&c->task);
	(void)masters_free(c->masters);
	return mem_free(c);
}
