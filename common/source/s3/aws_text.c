#include "common/source/s3/aws_text.h"

#include <cjson/cJSON.h>
#include <errno.h>
#include <expat.h>
#include <string.h>
#include <time.h>

#include "common/base/clock.h"
#include "common/base/ini.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/base/timestamp.h"
#include "common/source/web/response.h"

static char *wipe(char *secret)
{
	if (secret)
		explicit_bzero(secret, strlen(secret));
	return mem_free(secret);
}

void aws_keys_done(struct aws_keys *k)
{
	mem_free(k->access_key);
	wipe(k->secret_key);
	wipe(k->session_token);
	*k = (struct aws_keys){0};
}

void aws_profile_done(struct aws_profile *p)
{
	char *const plain[] = {p->access_key, p->role_arn, p->token_file, p->session_name, p->region};

	for (size_t i = 0; i < LENGTH(plain); i++)
		mem_free(plain[i]);
	wipe(p->secret_key);
	wipe(p->session_token);
	*p = (struct aws_profile){0};
}

/* ---- profiles ---- */

static const char *find_setting(const char *text, const char *name, bool config, const char *key,
				size_t *ret_len)
{
	const char *value =
		config ? ini_find(text, &(struct ini_query){"profile", name, NULL, key}, ret_len) : NULL;

	if (value || (config && strcmp(name, "default") != 0))
		return value;
	return ini_find(text, &(struct ini_query){NULL, name, NULL, key}, ret_len);
}

int aws_profile_parse(const char *bytes, size_t len, const char *name, bool config, struct aws_profile *p,
		      bool *ret_found)
{
	const struct {
		const char *key;
		char **value;
	} settings[] = {
		{"aws_access_key_id", &p->access_key},
		{"aws_secret_access_key", &p->secret_key},
		{"aws_session_token", &p->session_token},
		{"role_arn", &p->role_arn},
		{"web_identity_token_file", &p->token_file},
		{"role_session_name", &p->session_name},
		{"region", &p->region},
	};
	CLEANUP(text_wipe) char *text = NULL;

	*ret_found = false;
	int rc = text_decode(bytes, len, &text, &len);
	if (rc)
		return rc == -ENOMEM ? rc : 0;
	*ret_found = find_setting(text, name, config, NULL, &len) != NULL;
	for (size_t i = 0; i < LENGTH(settings); i++) {
		const char *value = find_setting(text, name, config, settings[i].key, &len);
		if (value && len <= AWS_VALUE_MAX && !*settings[i].value &&
		    !(*settings[i].value = mem_strndup(value, len)))
			return -ENOMEM;
	}
	return 0;
}

/* ---- answers ---- */

static bool plain(const char *value)
{
	size_t len = strlen(value);

	for (size_t i = 0; i < len; i++)
		if (value[i] <= ' ' || value[i] > '~')
			return false;
	return len > 0 && len <= AWS_VALUE_MAX;
}

static int make_keys(const char *access, const char *secret, const char *token, const char *expiry,
		     struct aws_keys *ret, struct err *err)
{
	if (!access || !secret || !token || !expiry || !plain(access) || !plain(secret) || !plain(token) ||
	    timestamp_parse(expiry, strlen(expiry)) == 0)
		return err_set(err, -ERR_CORRUPT, "the response has no credentials or no expiration time");
	struct aws_keys k = {.access_key = mem_strdup(access),
			     .secret_key = mem_strdup(secret),
			     .session_token = mem_strdup(token),
			     .expiry_ns = timestamp_parse(expiry, strlen(expiry))};
	if (!k.access_key || !k.secret_key || !k.session_token) {
		aws_keys_done(&k);
		return -ENOMEM;
	}
	*ret = k;
	return 0;
}

int aws_metadata_parse(const char *text, size_t len, struct aws_keys *ret, struct err *err)
{
	cJSON *j = cJSON_ParseWithLength(text, len);
	const char *names[] = {"AccessKeyId", "SecretAccessKey", "Token", "Expiration"}, *values[4];

	for (size_t i = 0; i < LENGTH(names); i++)
		values[i] = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(j, names[i]));
	int rc = make_keys(values[0], values[1], values[2], values[3], ret, err);
	cJSON_Delete(j);
	return rc;
}

int aws_process_parse(const char *text, size_t len, struct aws_keys *ret, struct err *err)
{
	cJSON *j = cJSON_ParseWithLength(text, len);
	const char *names[] = {"AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"}, *values[4];

	for (size_t i = 0; i < LENGTH(names); i++)
		values[i] = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(j, names[i]));
	bool has_token = values[2] && *values[2];
	int rc = cJSON_GetNumberValue(cJSON_GetObjectItemCaseSensitive(j, "Version")) == 1
			 ? make_keys(values[0], values[1], has_token ? values[2] : "-",
				     values[3] ? values[3] : "2000-01-01T00:00:00Z", ret, err)
			 : err_set(err, -ERR_CORRUPT, "its output is not a JSON object with \"Version\": 1");
	if (rc == 0 && !has_token)
		ret->session_token = wipe(ret->session_token);
	if (rc == 0 && !values[3])
		ret->expiry_ns = INT64_MAX;
	cJSON_Delete(j);
	return rc;
}

enum { STS_ACCESS, STS_SECRET, STS_TOKEN, STS_EXPIRY, STS_CODE, STS_MESSAGE, STS_FIELDS };

struct sts {
	XML_Parser xml;
	int field; /* -1: none */
	size_t len[STS_FIELDS];
	char text[STS_FIELDS][AWS_VALUE_MAX + 1];
};

static void sts_start(void *arg, const XML_Char *name, const XML_Char **attrs)
{
	static const char *const names[] = {"AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration",
					    "Code",        "Message"};
	struct sts *s = arg;

	(void)attrs;
	s->field = -1;
	for (int i = 0; i < STS_FIELDS; i++)
		if (strcmp(name, names[i]) == 0 && s->len[i] == 0)
			s->field = i;
}

static void sts_end(void *arg, const XML_Char *name)
{
	(void)name;
	((struct sts *)arg)->field = -1;
}

static void sts_text(void *arg, const XML_Char *text, int len)
{
	struct sts *s = arg;

	if (s->field < 0)
		return;
	size_t *used = &s->len[s->field], n = MIN((size_t)len, (size_t)AWS_VALUE_MAX - *used);
	memcpy(s->text[s->field] + *used, text, n);
	*used += n;
}

static void sts_doctype(void *arg, const XML_Char *name, const XML_Char *sys, const XML_Char *pub,
			int internal)
{
	(void)name;
	(void)sys;
	(void)pub;
	(void)internal;
	(void)XML_StopParser(((struct sts *)arg)->xml, XML_FALSE);
}

static int read_sts(struct sts *s, const char *text, size_t len, struct aws_keys *ret, struct err *err)
{
	XML_SetUserData(s->xml, s);
	XML_SetElementHandler(s->xml, sts_start, sts_end);
	XML_SetCharacterDataHandler(s->xml, sts_text);
	XML_SetStartDoctypeDeclHandler(s->xml, sts_doctype);
	s->field = -1;
	(void)XML_Parse(s->xml, text, (int)MIN(len, (size_t)AWS_TEXT_MAX), XML_TRUE);
	if (s->len[STS_CODE] > 0) {
		char code[80], message[200];
		response_copy_clean(code, sizeof code, s->text[STS_CODE], s->len[STS_CODE]);
		response_copy_clean(message, sizeof message, s->text[STS_MESSAGE], s->len[STS_MESSAGE]);
		(void)err_set(err, -EACCES, "%s: %s", code, message);
		err_set_response(err, 0, code);
		return -EACCES;
	}
	return make_keys(s->text[STS_ACCESS], s->text[STS_SECRET], s->text[STS_TOKEN], s->text[STS_EXPIRY],
			 ret, err);
}

int aws_sts_parse(const char *text, size_t len, struct aws_keys *ret, struct err *err)
{
	struct sts *s = mem_calloc(1, sizeof *s);
	int rc = -ENOMEM;

	if (!s)
		return rc;
	s->xml = XML_ParserCreate(NULL);
	if (s->xml) {
		rc = read_sts(s, text, len, ret, err);
		XML_ParserFree(s->xml);
	}
	explicit_bzero(s->text, sizeof s->text);
	mem_free(s);
	return rc;
}
