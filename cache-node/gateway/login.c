/*
 * The STS calls that give temporary keys: for an LDAP user name and password, and for the token of a pod.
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

#define LDAP_ACTION    "AssumeRoleWithLDAPIdentity"
#define POD_ACTION     "AssumeRoleWithWebIdentity"
#define FORM_BYTES_MAX 4096
#define LOGINS_MAX     32 /* in progress */
#define DURATION_S     3600
#define DURATION_MIN_S 900
#define DURATION_MAX_S 43200

#define RESPONSE_START(action) "<" action "Response" STS_NAMESPACE "><" action "Result>"
#define RESPONSE_END(action)   "</" action "Result></" action "Response>"

struct login {
	struct work_item work;
	struct exchange *exchange;
	char form[FORM_BYTES_MAX + 1];
	size_t form_len;
	const char *user, *password;
	const char *pod_token; /* in place of those */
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

static enum s3_code issue_pod_keys(struct login *l)
{
	struct exchange *x = l->exchange;
	const struct gateway_config *c = &x->gateway->config;
	CLEANUP(free_str) char *account = NULL;

	int r = c->identify(c->identify_ctx, l->pod_token, &account, &x->err);
	if (r)
		return r == -EKEYREJECTED ? S3_InvalidIdentityToken : S3_ServiceUnavailable;
	char *namespace_uid = account;
	(void)strsep(&namespace_uid, " ");
	l->token = session_token(account, clock_wall_ns() / NS_PER_S + (int64_t)l->duration_s, namespace_uid);
	r = l->token ? accounts_open_session(x, l->token) : -ENOMEM;
	if (r == -EACCES)
		return S3_FAIL(
			&x->err, S3_AccessDenied,
			"The gateway is not enabled in the namespace of %s. If that has the RoleBinding larder-s3 or is in "
			"s3.namespaces of Larder's chart, try again: a change takes up to two minutes to reach this node.",
			account);
	if (r == -ENOENT || r == -ESTALE)
		return S3_FAIL(
			&x->err, S3_ServiceUnavailable,
			"This node has not received the rights of service accounts from the operator yet.");
	return exchange_error(x, r);
}

static void run(struct work_item *work)
{
	struct login *l = LIST_ENTRY(&work->link, struct login, work.link);
	struct directory_config config = {0};

	l->code = l->pod_token ? issue_pod_keys(l) : issue_keys(l, &config);
	(void)node_free(config.root);
	(void)atomic_fetch_sub(&l->exchange->gateway->logins, 1);
	MHD_resume_connection(l->exchange->connection);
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

/* A password opens other services too, so it needs TLS. A pod's token is good for the gateway alone. */
static enum s3_code read_proof(struct login *l, const char *action)
{
	struct exchange *x = l->exchange;
	const struct gateway_config *c = &x->gateway->config;

	if (c->identify && (!c->ldap || (action && strcmp(action, POD_ACTION) == 0))) {
		l->pod_token = request_query(&x->request, "WebIdentityToken");
		return action && strcmp(action, POD_ACTION) == 0 && l->pod_token
			       ? S3_OK
			       : S3_FAIL(&x->err, S3_InvalidRequest,
					 "Expected Action=" POD_ACTION " and WebIdentityToken.");
	}
	if (!c->tls_cert && !is_from_loopback(x))
		return S3_FAIL(&x->err, S3_AccessDenied,
			       "Logins from other machines need TLS; give the gateway a certificate.");
	x->session.user = l->user = request_query(&x->request, "LDAPUsername");
	l->password = request_query(&x->request, "LDAPPassword");
	if (!action || strcmp(action, LDAP_ACTION) != 0 || !l->user || !l->password)
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "Expected Action=" LDAP_ACTION ", LDAPUsername and LDAPPassword.");
	return S3_OK;
}

static enum s3_code read_parameters(struct login *l)
{
	struct exchange *x = l->exchange;
	const char *action =
		request_add_form(&x->request, l->form) ? request_query(&x->request, "Action") : NULL;
	const char *duration = request_query(&x->request, "DurationSeconds");

	enum s3_code code = read_proof(l, action);
	if (code)
		return code;
	l->duration_s = DURATION_S;
	if (request_query(&x->request, "Policy") || request_query(&x->request, "PolicyArns.member.1.arn"))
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
	bool is_pod = x->login->pod_token != NULL;
	struct markup out = {0};

	markup_text(&out,
		    is_pod ? XML_HEAD RESPONSE_START(POD_ACTION) : XML_HEAD RESPONSE_START(LDAP_ACTION));
	markup_element(&out, "SubjectFromWebIdentityToken", is_pod ? x->session.user : NULL);
	markup_text(&out, "<Credentials>");
	markup_element(&out, "AccessKeyId", x->session.id);
	markup_element(&out, "SecretAccessKey", x->session.secret);
	markup_element(&out, "SessionToken", x->login->token);
	markup_time(&out, "Expiration", x->session.expiry_s);
	markup_text(&out, is_pod ? "</Credentials>" RESPONSE_END(POD_ACTION)
				 : "</Credentials>" RESPONSE_END(LDAP_ACTION));
	return respond_xml(x, 200, &out);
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
