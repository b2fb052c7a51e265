#include "common/source/azure/azure_auth.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/source/rest/rest.h"
#include "common/source/web/http_url.h"

#define RESOURCE "https://storage.azure.com/"

static const char scope[] = RESOURCE ".default";

char *azure_connection_value(const char *connection, const char *name)
{
	size_t len = strlen(name);

	for (const char *p = connection; p && *(p += strspn(p, "; ")); p += strcspn(p, ";"))
		if (strncasecmp(p, name, len) == 0 && p[len] == '=')
			return mem_strndup(p + len + 1, strcspn(p + len + 1, ";"));
	return NULL;
}

static int ask_entra(const char *tenant, const char *const *form, struct oauth_token *ret, struct err *err)
{
	const char *host = oauth_env("AZURE_AUTHORITY_HOST", "https://login.microsoftonline.com");
	CLEANUP(free_str) char *name = http_url_escape(tenant);
	CLEANUP(free_str)
	char *url = name ? mem_printf("%s%s%s%s/oauth2/v2.0/token", strstr(host, "://") ? "" : "https://",
				      host, host[strlen(host) - 1] == '/' ? "" : "/", name)
			 : NULL;

	return oauth_post(url, form, ret, err);
}

int azure_token_federated(const char *tenant, const char *client, const char *jwt, struct oauth_token *ret,
			  struct err *err)
{
	const char *const form[] = {"grant_type",
				    "client_credentials",
				    "scope",
				    scope,
				    "client_id",
				    client,
				    "client_assertion_type",
				    "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
				    "client_assertion",
				    jwt,
				    NULL};

	if (!tenant || !client)
		return err_set(err, -EACCES, "workload identity needs a tenant id and a client id");
	return ask_entra(tenant, form, ret, err);
}

static int from_client_secret(const char *tenant, const char *client, const char *secret,
			      struct oauth_token *ret, struct err *err)
{
	const char *const form[] = {"grant_type", "client_credentials", "scope", scope, "client_id",
				    client,       "client_secret",      secret,  NULL};

	if (!tenant || !client)
		return err_set(err, -EACCES, "AZURE_CLIENT_SECRET needs AZURE_TENANT_ID and AZURE_CLIENT_ID");
	return ask_entra(tenant, form, ret, err);
}

static int from_managed_identity(const char *client, struct oauth_token *ret, struct err *err)
{
	CLEANUP(free_str)
	char *url = mem_printf("%s/metadata/identity/oauth2/token?api-version=2018-02-01&resource=" RESOURCE
			       "%s%s",
			       oauth_env("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://169.254.169.254"),
			       client ? "&client_id=" : "", client ? client : "");
	int rc = oauth_request((struct http_call){.url = url, .header = "Metadata: true", .no_proxy = true},
			       ret, err);

	return rc ? err_wrap(err, rc == -ERR_UNREACHABLE ? rc : -EACCES,
			     "no Azure credentials; set secretRef or anonymous: true")
		  : 0;
}

static int token_of_node(struct oauth_token *ret, struct err *err)
{
	const char *tenant = oauth_env("AZURE_TENANT_ID", NULL), *client = oauth_env("AZURE_CLIENT_ID", NULL);
	const char *secret = oauth_env("AZURE_CLIENT_SECRET", NULL),
		   *file = oauth_env("AZURE_FEDERATED_TOKEN_FILE", NULL);
	CLEANUP(text_wipe) char *jwt = NULL;

	if (secret)
		return from_client_secret(tenant, client, secret, ret, err);
	if (!file)
		return from_managed_identity(client, ret, err);
	int rc = oauth_read_file(file, &jwt, err);
	return rc ? rc : azure_token_federated(tenant, client, jwt, ret, err);
}

/* An account key or a SAS, alone or in a connection string. */
static int from_storage_secret(const char *account, const struct credential *given, struct credential **ret,
			       struct err *err)
{
	const char *connection = given->store[STORE_KEY_AZURE_CONNECTION];
	CLEANUP(text_wipe) char *inner_key = azure_connection_value(connection, "AccountKey");
	CLEANUP(text_wipe) char *inner_sas = azure_connection_value(connection, "SharedAccessSignature");
	const char *key = connection ? inner_key : given->store[STORE_KEY_AZURE_KEY];
	const char *sas = connection ? inner_sas : given->store[STORE_KEY_AZURE_SAS];
	struct source_credential found = {.ca_pem = given->ca_pem};

	if (key && *key) {
		found.access_key = account;
		found.secret_key = key;
	} else if (sas) {
		found.session_token = sas + (*sas == '?');
	} else {
		return err_set(err, -EACCES,
			       "the connection string has neither AccountKey nor SharedAccessSignature");
	}
	return credential_new(&found, ret);
}

int azure_credential_lookup(struct web_source *web, const struct credential *given, struct credential **ret,
			    int64_t *ret_expiry_ns, struct err *err)
{
	static const char *const domains[] = {".blob.core.windows.net",       ".blob.storage.azure.net",
					      ".blob.core.usgovcloudapi.net", ".blob.core.chinacloudapi.cn",
					      ".queue.core.windows.net",      ".queue.core.usgovcloudapi.net",
					      ".queue.core.chinacloudapi.cn", NULL};
	const struct rest_source *s = rest_of(web);
	char *const *keys = given->store;
	const char *issued = keys[STORE_KEY_AZURE_TOKEN];
	struct oauth_token token = {.expiry_ns = INT64_MAX};

	if (keys[STORE_KEY_AZURE_CONNECTION] || keys[STORE_KEY_AZURE_KEY] || keys[STORE_KEY_AZURE_SAS])
		return from_storage_secret(s->setting[SOURCE_ACCOUNT], given, ret, err);
	int rc = s->node_identity || issued ? oauth_check_endpoint(web->origin, domains, err) : 0;
	if (rc == 0 && s->node_identity)
		rc = token_of_node(&token, err);
	else if (rc == 0 && keys[STORE_KEY_AZURE_SECRET])
		rc = from_client_secret(keys[STORE_KEY_AZURE_TENANT], keys[STORE_KEY_AZURE_CLIENT],
					keys[STORE_KEY_AZURE_SECRET], &token, err);
	CLEANUP(text_wipe) char *fresh = token.value;
	const struct source_credential found = {.token = fresh    ? fresh
							 : issued ? issued
								  : given->token,
						.ca_pem = given->ca_pem};
	*ret_expiry_ns = token.expiry_ns;
	return rc ? rc : credential_new(&found, ret);
}
