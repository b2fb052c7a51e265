/*
 * The STS call AssumeRoleWithLDAPIdentity: temporary keys for an LDAP user name and password.
 */
#include <errno.h>
#include <netinet/in.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/gateway/directory.h"
#include "cache-node/gateway/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text_file.h"

#define ACTION         "AssumeRoleWithLDAPIdentity"
#define FORM_BYTES_MAX 4096
#define LOGINS_MAX     32 /* in progress */
#define DURATION_S     3600
#define DURATION_MIN_S 900
#define DURATION_MAX_S 43200

struct login {
	struct work_item work;
	struct exchange *exchange;
	char form[FORM_BYTES_MAX + 1];
	size_t form_len;
	const char *user, *password;
	uint64_t duration_s;
	bool queued;
	enum s3_code code;
	char *token; /* owned */
};

static int read_config(const struct gateway *g, struct directory_config *ret, struct hash256 *ret_key,
		       struct err *err)
{
	CLEANUP(text_wipe) char *text = NULL;
	size_t len = 0;

	int r = text_file_read(g->config.ldap, DIRECTORY_CONFIG_MAX, &text, &len);
	if (r)
		(void)err_set(err, r, "%s", err_text(r));
	else
		r = directory_config_parse(text, len, ret, err);
	if (!r)
		*ret_key = hash256_of(ret->signing_key, strlen(ret->signing_key));
	return r;
}

int login_reload(struct gateway *g, struct err *err)
{
	struct directory_config config = {0};
	struct hash256 key = {0};

	if (!g->config.ldap)
		return 0;
	int r = read_config(g, &config, &key, err);
	(void)node_free(config.root);
	LOCK_GUARD(&g->lock);
	g->has_signing_key = !r;
	g->signing_key = key;
	return r ? err_wrap(err, r, "LDAP settings") : 0;
}

static enum s3_code issue_keys(struct login *l, struct directory_config *config)
{
	struct exchange *x = l->exchange;
	struct markup datasets = {0};
	struct hash256 key;

	if (read_config(x->gateway, config, &key, NULL))
		return S3_FAIL(&x->err, S3_ServiceUnavailable,
			       "The LDAP settings are invalid; see the node's log.");
	int r = directory_login(config, l->user, l->password, &datasets, &x->err);
	CLEANUP(free_str) char *list = datasets.text;
	if (r)
		return r == -EACCES ? S3_AccessDenied : S3_ServiceUnavailable;
	if (!list)
		return S3_FAIL(&x->err, S3_AccessDenied, "The user is in no group that may read a Dataset.");
	l->token = session_token(l->user, clock_wall_ns() / NS_PER_S + (int64_t)l->duration_s, list);
	if (datasets.failed || !l->token || session_open(l->token, &key, &x->session))
		return S3_FAIL(&x->err, S3_InternalError,
			       "The user's Datasets do not fit into a session token.");
	x->key = &x->session.key;
	return S3_OK;
}

static void run(struct work_item *work)
{
	struct login *l = LIST_ENTRY(&work->link, struct login, work.link);
	struct directory_config config = {0};

	l->code = issue_keys(l, &config);
	(void)node_free(config.root);
	(void)atomic_fetch_sub(&l->exchange->gateway->logins, 1);
	MHD_resume_connection(l->exchange->connection);
}

static enum s3_code read_parameters(struct login *l)
{
	struct exchange *x = l->exchange;
	const char *action =
		request_add_form(&x->request, l->form) ? request_query(&x->request, "Action") : NULL;
	const char *duration = request_query(&x->request, "DurationSeconds");

	x->session.user = l->user = request_query(&x->request, "LDAPUsername");
	l->password = request_query(&x->request, "LDAPPassword");
	l->duration_s = DURATION_S;
	if (!action || strcmp(action, ACTION) != 0 || !l->user || !l->password)
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "Expected Action=" ACTION ", LDAPUsername and LDAPPassword.");
	if (request_query(&x->request, "Policy"))
		return S3_FAIL(&x->err, S3_NotImplemented, "Session policies are not implemented.");
	if (duration &&
	    (number_parse(duration, DURATION_MAX_S, &l->duration_s) || l->duration_s < DURATION_MIN_S))
		return S3_FAIL(&x->err, S3_InvalidArgument, "DurationSeconds must be %d to %d.",
			       DURATION_MIN_S, DURATION_MAX_S);
	return atomic_load(&x->gateway->logins) < LOGINS_MAX
		       ? S3_OK
		       : S3_FAIL(&x->err, S3_SlowDown, "Too many logins are in progress.");
}

static enum MHD_Result respond_keys(struct exchange *x)
{
	struct markup out = {0};

	markup_text(&out, XML_HEAD "<" ACTION "Response" STS_NAMESPACE "><" ACTION "Result><Credentials>");
	markup_element(&out, "AccessKeyId", x->session.id);
	markup_element(&out, "SecretAccessKey", x->session.secret);
	markup_element(&out, "SessionToken", x->login->token);
	markup_time(&out, "Expiration", x->session.expiry_s);
	markup_text(&out, "</Credentials></" ACTION "Result></" ACTION "Response>");
	return respond_xml(x, 200, &out);
}

static bool is_from_loopback(const struct exchange *x)
{
	const void *address =
		MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
	const struct sockaddr_in *v4 = address;

	if (v4->sin_family == AF_INET)
		return ntohl(v4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
	const struct in6_addr *v6 = &((const struct sockaddr_in6 *)address)->sin6_addr;
	return IN6_IS_ADDR_LOOPBACK(v6) || (IN6_IS_ADDR_V4MAPPED(v6) && v6->s6_addr[12] == IN_LOOPBACKNET);
}

enum MHD_Result login_start(struct exchange *x)
{
	const char *length = request_header(&x->request, "content-length");
	uint64_t bytes;

	x->login = mem_calloc(1, sizeof *x->login);
	if (!x->login)
		return MHD_NO;
	x->login->exchange = x;
	x->login->work.run = run;
	if (!x->gateway->config.tls_cert && !is_from_loopback(x))
		return respond_error(
			x, S3_FAIL(&x->err, S3_AccessDenied,
				   "Logins from other machines need TLS; give the gateway a certificate."));
	if (length && number_parse(length, FORM_BYTES_MAX, &bytes))
		return respond_error(x, S3_FAIL(&x->err, S3_InvalidRequest,
						"The form is longer than %d bytes.", FORM_BYTES_MAX));
	return x->begun ? login_continue(x, "", 0) : MHD_YES;
}

enum MHD_Result login_continue(struct exchange *x, const char *body, size_t len)
{
	struct login *l = x->login;

	if (len > FORM_BYTES_MAX - l->form_len)
		return MHD_NO;
	if (len) {
		memcpy(l->form + l->form_len, body, len);
		l->form_len += len;
		return MHD_YES;
	}
	if (!l->queued)
		l->code = read_parameters(l);
	if (l->code)
		return respond_error(x, l->code);
	if (l->queued)
		return respond_keys(x);
	l->queued = true;
	(void)atomic_fetch_add(&x->gateway->logins, 1);
	MHD_suspend_connection(x->connection);
	workqueue_add(&x->gateway->login_queue, &l->work);
	return MHD_YES;
}

void login_release(struct exchange *x)
{
	if (!x->login)
		return;
	(void)mem_free(x->login->token);
	explicit_bzero(x->login, sizeof *x->login);
	x->login = mem_free(x->login);
}
