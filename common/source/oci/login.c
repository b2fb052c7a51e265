/*
 * Logging in to a registry. Requests are anonymous until it sends a challenge, which names the scheme and the token service.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/http/call.h"
#include "common/source/oci/registry.h"
#include "common/source/web/http_url.h"

enum { TOKEN_CALL_MS = 10000, TOKEN_LIFE_MIN_S = 60, TOKEN_LIFE_MAX_S = 86400 };

#define LOGIN_ADVICE \
	"check the repository's name, and that the Secret, or the config.json of docker login, has a login for "

/* What the Secret has for this registry. The strings are borrowed, and "" if they are missing. */
struct login {
	const char *username, *password;
	const char *refresh_token, *token;
	char *decoded; /* owned */
};

static const char *or_empty(const char *text)
{
	return text ? text : "";
}

static int find_login(struct registry *s, const struct credential *given, const cJSON *config,
		      struct login *ret, struct err *err)
{
	const cJSON *entry = oci_find_login(config, s->rest.web.origin, s->reference.repository);
	const char *auth = json_text(entry, "auth");
	size_t len = 0;

	*ret = entry ? (struct login){json_text(entry, "username"), json_text(entry, "password"),
				      json_text(entry, "identitytoken"), json_text(entry, "registrytoken"),
				      NULL}
		     : (struct login){or_empty(given->username), or_empty(given->password), "",
				      or_empty(given->token), NULL};
	if (given->store[STORE_KEY_DOCKER_CONFIG] && !cJSON_IsObject(config))
		return err_set(err, -EACCES, "the .dockerconfigjson of the Secret is not a JSON object");
	if (!*auth)
		return 0;
	if (!(ret->decoded = mem_calloc(BASE64_DECODED_MAX(strlen(auth)) + 1, 1)))
		return -ENOMEM;
	char *colon = base64_decode(auth, ret->decoded, &len) == 0 ? memchr(ret->decoded, ':', len) : NULL;
	if (!colon)
		return err_set(err, -EACCES, "\"auth\" in .dockerconfigjson is not USER:PASSWORD in base64");
	*colon = ret->decoded[len] = '\0';
	ret->username = ret->decoded;
	ret->password = colon + 1;
	return 0;
}

/* The caller wipes it. NULL without memory. */
static char *basic_header(const struct login *login)
{
	CLEANUP(text_wipe) char *pair = mem_printf("%s:%s", login->username, login->password);
	CLEANUP(text_wipe) char *code = pair ? base64_encode(pair, strlen(pair), false) : NULL;

	return code ? mem_printf("Authorization: Basic %s", code) : NULL;
}

static int call_token_service(struct registry *s, const struct oci_challenge *c, const struct login *login,
			      const char *ca_pem, struct http_reply *ret, struct err *err)
{
	CLEANUP(free_str) char *service = http_url_escape(c->service);
	CLEANUP(free_str) char *repository = http_url_escape(s->reference.repository);
	CLEANUP(text_wipe) char *refresh = http_url_escape(login->refresh_token);
	CLEANUP(text_wipe) char *header = basic_header(login);

	if (!service || !repository || !refresh || !header)
		return -ENOMEM;
	CLEANUP(text_wipe)
	char *form = mem_printf(
		"scope=repository%%3A%s%%3Apull%s%s%s%s", repository, *service ? "&service=" : "", service,
		*refresh ? "&grant_type=refresh_token&client_id=larder&refresh_token=" : "", refresh);
	CLEANUP(free_str)
	char *url = *refresh || !form
			    ? mem_strdup(c->realm)
			    : mem_printf("%s%c%s", c->realm, strchr(c->realm, '?') ? '&' : '?', form);
	if (!form || !url)
		return -ENOMEM;
	return http_call_run(&(struct http_call){.method = *refresh ? "POST" : "GET",
						 .url = url,
						 .header = *login->username && !*refresh ? header : NULL,
						 .body = *refresh ? form : NULL,
						 .ca_pem = ca_pem,
						 .time_ms = TOKEN_CALL_MS,
						 .guard = &s->rest.web.guard},
			     ret, err);
}

/* The registry chooses the token service, which gets the login. It could as well ask for the login itself. */
static int get_token(struct registry *s, const struct oci_challenge *c, const struct login *login,
		     const char *ca_pem, struct credential **ret, int64_t *ret_expiry_ns, struct err *err)
{
	CLEANUP(http_reply_free) struct http_reply *reply = mem_calloc(1, sizeof *reply);
	char shown[120];

	http_url_clean(c->realm, shown, sizeof shown);
	if (http_url_wrong(c->realm) || (http_url_secure(s->rest.web.origin) && !http_url_secure(c->realm)))
		return err_set(err, -EACCES, "the registry names the token service %s, which is no https URL",
			       shown);
	int rc = reply ? call_token_service(s, c, login, ca_pem, reply, err) : -ENOMEM;
	if (rc)
		return err_wrap(err, rc, "the token service %s", shown);
	if (reply->status >= 500 || reply->status == 429)
		return err_set(err, -ERR_UNREACHABLE, "HTTP %ld from the token service %s", reply->status,
			       shown);
	if (reply->status != 200)
		return err_set(err, -EACCES, "HTTP %ld from the token service %s; " LOGIN_ADVICE "%.100s",
			       reply->status, shown, s->rest.web.origin);
	CLEANUP(json_free) cJSON *json = cJSON_Parse(reply->text);
	const char *token = json_text(json, *json_text(json, "token") ? "token" : "access_token");
	uint64_t life_s = json_number(json, "expires_in");
	*ret_expiry_ns =
		clock_wall_ns() + (int64_t)MIN(MAX(life_s, TOKEN_LIFE_MIN_S), TOKEN_LIFE_MAX_S) * NS_PER_S;
	rc = token[strspn(token, " \t\r\n\v\f")]
		     ? credential_new(&(struct source_credential){.token = token, .ca_pem = ca_pem}, ret)
		     : -EINVAL;
	return rc == -EINVAL ? err_set(err, -ERR_CORRUPT, "the response of the token service %s has no token",
				       shown)
			     : rc;
}

static struct oci_challenge last_challenge(struct registry *primary)
{
	LOCK_GUARD(&primary->rest.web.base.lock);
	return primary->challenge;
}

int registry_log_in(struct web_source *web, const struct credential *given, struct credential **ret,
		    int64_t *ret_expiry_ns, struct err *err)
{
	struct registry *s = registry_of(web);
	const struct oci_challenge c = last_challenge(registry_primary(web));
	CLEANUP(json_free) cJSON *config = cJSON_Parse(or_empty(given->store[STORE_KEY_DOCKER_CONFIG]));
	struct source_credential found = {.ca_pem = given->ca_pem};
	struct login login;
	int rc = find_login(s, given, config, &login, err);
	CLEANUP(text_wipe) char *decoded = login.decoded;

	if (rc || (c.scheme == OCI_BEARER && !*login.token)) {
		rc = rc ? rc : get_token(s, &c, &login, given->ca_pem, ret, ret_expiry_ns, err);
	} else {
		found.token = c.scheme == OCI_BEARER ? login.token : NULL;
		found.username = c.scheme == OCI_BASIC ? login.username : NULL;
		found.password = c.scheme == OCI_BASIC ? login.password : NULL;
		rc = credential_new(&found, ret);
		if (!rc && c.scheme && !(*ret)->token && !(*ret)->username) {
			*ret = credential_unref(*ret);
			rc = -EINVAL;
		}
	}
	if (decoded && login.username == decoded)
		explicit_bzero(decoded + strlen(decoded) + 1, strlen(login.password));
	return rc == -EINVAL ? err_set(err, -EACCES, "the registry wants a login; " LOGIN_ADVICE "%.100s",
				       web->origin)
			     : rc;
}

int registry_sign(struct web_fetch *f)
{
	return f->credential->username && rest_at_endpoint(f) ? web_fetch_basic_auth(f) : rest_sign_bearer(f);
}

/* A lookup after a challenge gives credentials or fails, so an anonymous request is not repeated for ever. */
int registry_refused(struct web_op *op, struct web_fetch *f, enum web_verdict *ret)
{
	struct registry *primary = registry_primary(f->source);
	const struct oci_challenge c = oci_challenge_parse(f->head.challenge);

	if (f->head.status != 401 || !c.scheme || !rest_at_endpoint(f))
		return rest_refused(op, f, ret);
	pthread_mutex_lock(&primary->rest.web.base.lock);
	primary->challenge = c;
	pthread_mutex_unlock(&primary->rest.web.base.lock);
	if (f->credential->token || f->credential->username)
		return rest_refused(op, f, ret);
	refresher_discard(f->source->refresher, f);
	return rest_next_step(f, 0, ret);
}
