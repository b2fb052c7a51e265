/*
 * Azure Blob Storage and Data Lake Storage Gen2, both by the Blob API. Reads are pinned by ETag.
 */
#include <errno.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/base64.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/source/azure/azure_auth.h"
#include "common/source/rest/rest.h"
#include "common/source/s3/s3_error.h"
#include "common/source/web/http_url.h"
#include "common/source/write/driver.h"

#define API_VERSION "2021-12-02"

enum { KEY_TEXT_MAX = 256, SAS_LIFE_S = 3600 };

/* The parameters are in alphabetical order, which canonical_resource() relies on. */
static char *page_url(struct rest_source *s, const struct rest_query *q)
{
	CLEANUP(free_str) char *prefix = http_url_escape(q->prefix);
	CLEANUP(free_str) char *marker = http_url_escape(q->token);

	if (!prefix || !marker)
		return NULL;
	return mem_printf("%s/%s?comp=list%s&include=metadata%s%s&maxresults=%d%s%s&restype=container",
			  s->web.origin, s->setting[SOURCE_CONTAINER], q->shallow ? "&delimiter=%2F" : "",
			  *marker ? "&marker=" : "", marker, q->first_only ? 1 : 5000,
			  *prefix ? "&prefix=" : "", prefix);
}

/* @validator may be NULL. */
static int blob_request(struct web_op *op, struct web_fetch *f, const struct validator *validator)
{
	char version[3 * VALIDATOR_BYTES_MAX + 1] = "";
	size_t len = 0;
	const char *id = validator ? s3_version_of(validator, &len) : NULL;

	if (f->redirect)
		return web_fetch_url(f, mem_strdup(f->redirect));
	if (id)
		(void)http_url_encode(id, len, 0, version);
	CLEANUP(free_str) char *name = rest_object_name(op, true);
	return web_fetch_url(f, name ? mem_printf("%s/%s/%s%s%s", f->source->origin,
						  rest_of(f->source)->setting[SOURCE_CONTAINER], name,
						  id ? "?versionid=" : "", version)
				     : NULL);
}

static int read_request(struct web_op *op, struct web_fetch *f)
{
	return blob_request(op, f, &op->want.read.validator);
}

/* Azure drops dots at the end of a name's components and changes slashes, so that the URL would name another blob. */
static bool survives_in_url(const char *key)
{
	return *key && *key != '/' && !strchr("./", key[strlen(key) - 1]) && !strchr(key, '\\') &&
	       !strstr(key, "//") && !strstr(key, "./");
}

/* Get Blob Properties. */
static int object_request(struct web_op *op, struct web_fetch *f)
{
	f->head_only = survives_in_url(op->key);
	return f->head_only ? blob_request(op, f, NULL) : 1;
}

static int parse_properties(struct rest_page *page, struct err *err)
{
	const struct response *head = page->head;
	const struct source_entry e = {.type = page->is_directory && !head->length ? SOURCE_TYPE_DIR
										   : SOURCE_TYPE_FILE,
				       .size = head->length,
				       .has_link_mode = page->has_link_mode,
				       .mtime_ns = head->mtime_ns,
				       .validator = head->validator};

	if (e.type == SOURCE_TYPE_FILE && (!head->has_length || e.validator.kind == VALIDATOR_NONE))
		return err_set(err, -ERR_CORRUPT, "the response has no Content-Length or ETag");
	return rest_page_add(page, "", page->prefix, &e, err);
}

/* The path as it is sent, then a line "name:value" for each decoded parameter. */
static char *canonical_resource(const char *url)
{
	char *resource = mem_strdup(http_url_path(url)), *query = resource ? strchr(resource, '?') : NULL;

	if (!query)
		return resource;
	for (char *p = query; (p = strpbrk(p, "?&="));)
		*p = *p == '=' ? ':' : '\n';
	query[percent_decode(query, strlen(query))] = '\0';
	return resource;
}

static const char *header(const struct web_fetch *f, const char *name)
{
	const char *value = web_fetch_find_header(f, name);

	return value ? value : "";
}

/* Azure sorts an underscore before digits. */
static int name_rank(char c)
{
	return c == ':' ? 0 : c == '_' ? '0' - 1 : c;
}

static int by_name(const void *left, const void *right)
{
	const char *a = *(char *const *)left, *b = *(char *const *)right;

	for (; *a == *b && *a != ':'; a++)
		b++;
	return name_rank(*a) - name_rank(*b);
}

/* Sorts the headers of @f. NULL: out of memory. */
static char *string_to_sign(struct web_fetch *f)
{
	CLEANUP(free_str) char *resource = canonical_resource(f->url);
	char length[24] = "";

	if (f->upload_bytes)
		(void)snprintf(length, sizeof length, "%llu", (unsigned long long)f->upload_bytes);
	CLEANUP(free_str)
	char *text = mem_printf("%s\n\n\n%s\n%s\n\n\n\n%s\n%s\n\n%s\n",
				f->head_only ? "HEAD"
				: f->method  ? f->method
					     : "GET",
				length, header(f, "Content-MD5: "), header(f, "If-Match: "),
				header(f, "If-None-Match: "), header(f, "Range: "));
	qsort(f->headers, f->header_count, sizeof *f->headers, by_name);
	for (size_t i = 0; text && i < f->header_count; i++) {
		const char *line = f->headers[i];
		int name_len = (int)strcspn(line, ":");
		if (strncmp(line, "x-ms-", 5) != 0)
			continue;
		CLEANUP(free_str) char *before = text;
		text = mem_printf("%s%.*s:%s\n", before, name_len, line, line + name_len + 2);
	}
	return text && resource ? mem_printf("%s/%s%s", text, f->credential->access_key, resource) : NULL;
}

/* The signature of @text in base64, owned by the caller. @text NULL: out of memory. */
static int signature_of(struct web_fetch *f, const char *text, char **ret)
{
	const struct credential *c = f->credential;
	char key[BASE64_DECODED_MAX(KEY_TEXT_MAX)];
	uint8_t mac[32];
	size_t key_len;

	if (strlen(c->secret_key) > KEY_TEXT_MAX || base64_decode(c->secret_key, key, &key_len) != 0)
		return err_set(&f->err, -EACCES, "%.80s: the account key is not valid base64",
			       f->source->base.label);
	bool good =
		text && HMAC(EVP_sha256(), key, (int)key_len, (const uint8_t *)text, strlen(text), mac, NULL);
	explicit_bzero(key, sizeof key);
	*ret = good ? base64_encode(mac, sizeof mac, false) : NULL;
	return *ret ? 0 : -ENOMEM;
}

static int sign_with_key(struct web_fetch *f)
{
	CLEANUP(free_str) char *text = string_to_sign(f);
	CLEANUP(free_str) char *signature = NULL;
	int rc = signature_of(f, text, &signature);

	return rc ? rc
		  : web_fetch_header(f, mem_printf("Authorization: SharedKey %s:%s",
						   f->credential->access_key, signature));
}

int azure_read_sas(struct web_fetch *f, const char *key, char **ret)
{
	char *const *setting = rest_of(f->source)->setting, expiry[24];
	time_t until = f->wall_ns / NS_PER_S + SAS_LIFE_S;
	struct tm tm;

	(void)strftime(expiry, sizeof expiry, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&until, &tm));
	CLEANUP(free_str)
	char *text =
		mem_printf("r\n\n%s\n/blob/%s/%s/%s%s\n\n\n\n" API_VERSION "\nb\n\n\n\n\n\n\n", expiry,
			   f->credential->access_key, setting[SOURCE_CONTAINER], setting[SOURCE_PREFIX], key);
	CLEANUP(free_str) char *signature = NULL;
	int rc = signature_of(f, text, &signature);
	CLEANUP(free_str) char *escaped = rc ? NULL : http_url_escape(signature);
	*ret = escaped ? mem_printf("sv=" API_VERSION "&sr=b&sp=r&se=%s&sig=%s", expiry, escaped) : NULL;
	return rc || *ret ? rc : -ENOMEM;
}

static int sign(struct web_fetch *f)
{
	const struct credential *c = f->credential;
	time_t now = f->wall_ns / NS_PER_S;
	struct tm tm;
	char date[40];

	(void)strftime(date, sizeof date, "%a, %d %b %Y %H:%M:%S GMT", gmtime_r(&now, &tm));
	int rc = web_fetch_header(f, mem_strdup("x-ms-version: " API_VERSION));
	if (rc == 0)
		rc = web_fetch_header(f, mem_printf("x-ms-date: %s", date));
	if (rc || f->redirect) /* Azure itself never redirects */
		return rc;
	if (c->session_token)
		return web_fetch_url(
			f, mem_printf("%s%c%s", f->url, strchr(f->url, '?') ? '&' : '?', c->session_token));
	return c->secret_key ? sign_with_key(f) : rest_sign_bearer(f);
}

/* The XML has the same form as S3's. After its first line, the message repeats the request id and the time. The Data Lake
 * endpoint answers in JSON. */
static void parse_error(const char *body, size_t len, struct rest_error *ret)
{
	struct s3_error e;

	if (*body == '{') {
		CLEANUP(json_free) cJSON *json = cJSON_ParseWithLength(body, len);
		rest_error_set(ret, json_text(json, "error.code"), json_text(json, "error.message"));
		return;
	}
	s3_error_parse(body, len, &e);
	e.message[strcspn(e.message, "?")] = '\0';
	rest_error_set(ret, e.code, e.message);
}

static const struct rest_remedy remedies[] = {
	{"AuthenticationFailed", 0, REST_LOG_IN,
	 "check the account key, the expiry of the SAS, and this machine's clock"},
	{"AuthorizationPermissionMismatch", 0, REST_BY_STATUS,
	 "grant the role Storage Blob Data Reader, or a SAS with read and list (to write: Contributor, or write and delete)"},
	{"InvalidAuthenticationInfo", 0, REST_LOG_IN,
	 "check the account key, or that the token's tenant owns the account"},
	{"PublicAccessNotPermitted", 0, REST_DENIED, "set secretRef or serviceAccountName"},
	{"ContainerNotFound", 0, REST_BY_STATUS, "check azure.account and azure.container"},
	{"ResourceNotFound", 0, REST_BY_STATUS, "check azure.container; a private one needs credentials"},
	{"BlobArchived", 0, REST_ARCHIVED, "rehydrate the blob"},
	{"BlobBeingRehydrated", 0, REST_ARCHIVED, "wait until the blob is rehydrated"},
	{NULL, 401, REST_LOG_IN, "check the credentials, and that their tenant owns the account"},
	{NULL, 403, REST_LOG_IN, "check the credentials and the account's firewall rules"},
	{0},
};

static const struct rest_kind azure = {
	.web = {.request = read_request,
		.sign = sign,
		.refused = rest_refused,
		.list = rest_list_start,
		.stop = rest_list_stop,
		.writes = &azure_writes,
		.done = rest_done},
	.size = sizeof(struct rest_source),
	.layout = REST_FLAT,
	.page_url = page_url,
	.parse_page = azure_page_parse,
	.object_request = object_request,
	.parse_object = parse_properties,
	.parse_error = parse_error,
	.remedies = remedies,
	.lookup = azure_credential_lookup,
};

int source_azure_new(struct source_loop *loop, const struct source_config *config, struct source **ret,
		     struct err *err)
{
	CLEANUP(free_str)
	char *endpoint = mem_printf("https://%s.blob.core.windows.net", config->setting[SOURCE_ACCOUNT]);

	return endpoint ? rest_source_new(&azure, endpoint, loop, config, ret, err) : -ENOMEM;
}
