#include "common/dataset/secret.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/assign.h"

enum { SECRET_VALUE_MAX = 1 << 20 };

const char *secret_key_name(enum secret_key key)
{
	static const char *const names[] = {
#define X(id, name) name,
		SECRET_KEYS(X)
#undef X
	};
	CHECK(key < SECRET_KEY_COUNT);
	return names[key];
}

static char *wipe(char *value)
{
	if (value)
		explicit_bzero(value, strlen(value));
	return mem_free(value);
}

struct secret *secret_free(struct secret *s)
{
	if (!s)
		return NULL;
	for (size_t i = 0; i < SECRET_KEY_COUNT; i++)
		s->value[i] = wipe(s->value[i]);
	(void)mem_free(s->namespace_);
	(void)mem_free(s->name);
	return mem_free(s);
}

void secret_credential(const struct secret *s, struct source_credential *ret)
{
	*ret = (struct source_credential){0};
	if (!s)
		return;
	ret->access_key = s->value[SECRET_ACCESS_KEY];
	ret->secret_key = s->value[SECRET_SECRET_KEY];
	ret->session_token = s->value[SECRET_SESSION_TOKEN];
	ret->username = s->value[SECRET_USERNAME];
	ret->password = s->value[SECRET_PASSWORD];
	ret->token = s->value[SECRET_TOKEN];
	ret->ca_pem = s->value[SECRET_CA_CRT];
#define X(id, name) ret->store[STORE_KEY_##id] = s->value[SECRET_##id];
	SOURCE_STORE_KEYS(X)
#undef X
}

const char *dataset_account_of(const char *name)
{
	return name ? text_after(name, DATASET_ACCOUNT_PREFIX) : NULL;
}

static int replace(char **slot, const char *text, struct err *err)
{
	char *copy = mem_strdup(text);

	if (!copy)
		return err_set(err, -ENOMEM, "out of memory");
	(void)mem_free(*slot);
	*slot = copy;
	return 0;
}

int secret_assign_name(struct secret *s, bool is_namespace, const char *text, struct err *err)
{
	if (is_namespace && !dataset_label_valid(text))
		return err_set(err, -EINVAL, "\"%.64s\" is not a DNS label: 1 to 63 of a-z, 0-9 and '-'",
			       text);
	if (!is_namespace && !dataset_subdomain_valid(text))
		return err_set(err, -EINVAL, "\"%.64s\" is not the name of a Secret: a-z, 0-9, '-' and '.'",
			       text);
	return replace(is_namespace ? &s->namespace_ : &s->name, text, err);
}

int secret_assign_credential_name(struct secret *s, const char *text, struct err *err)
{
	const char *account = dataset_account_of(text);

	return account && dataset_label_valid(account) ? replace(&s->name, text, err)
						       : secret_assign_name(s, false, text, err);
}

static int find_key(const char *key, enum secret_key *ret, struct err *err)
{
	struct nearest n = {.name = key};
	char words[400];

	for (size_t i = 0; i < SECRET_KEY_COUNT; i++) {
		const char *name = secret_key_name((enum secret_key)i);
		if (strcmp(name, key) == 0) {
			*ret = (enum secret_key)i;
			return 0;
		}
		nearest_offer(&n, name);
	}
	nearest_words(&n, words, sizeof words);
	if (text_after(words, "has: "))
		return err_set(err, -EINVAL,
			       "unknown key \"%.64s\"; Larder expects credentials under the keys %s", key,
			       n.has);
	return err_set(err, -EINVAL, "unknown key \"%.64s\"; %s", key, words);
}

/* The key that @key is, or is a likely typo of; else NULL. GH_TOKEN is no typo of HF_TOKEN. */
static const char *intended_key(const char *key)
{
	struct nearest n = {.name = key};

	for (size_t i = 0; i < SECRET_KEY_COUNT; i++)
		nearest_offer(&n, secret_key_name((enum secret_key)i));
	return n.best_distance < 2 || (n.best_distance == 2 && strncasecmp(key, n.best, 1) == 0) ? n.best
												 : NULL;
}

static bool suggests_credentials(const char *key)
{
	return strcasestr(key, "access") || strcasestr(key, "secret") || strcasestr(key, "token") ||
	       strcasestr(key, "passw");
}

void secret_survey_add(struct secret_survey *survey, const char *key)
{
	const char *intended = intended_key(key);

	if (intended && strcmp(intended, secret_key_name(SECRET_CA_CRT)) == 0)
		survey->has_ca = true;
	else if (intended && strcmp(intended, secret_key_name(SECRET_SESSION_TOKEN)) != 0)
		survey->has_credentials = true;
	if (intended && text_after(intended, "AWS_") && strcasestr(intended, "access"))
		survey->has_aws_keys = true;
}

bool secret_survey_ignores(const struct secret_survey *survey, const char *key, bool is_empty)
{
	if (!is_empty && intended_key(key))
		return false;
	/* Such as AWS_SECRET_KEY beside HF_TOKEN, with which an S3 source would be anonymous. */
	if (!is_empty && !survey->has_aws_keys && strncasecmp(key, "AWS", 3) == 0 &&
	    (strcasestr(key, "access") || strcasestr(key, "secret")))
		return false;
	return survey->has_credentials || (survey->has_ca && !suggests_credentials(key));
}

static bool is_multiline(enum secret_key key)
{
	return key == SECRET_TLS_CRT || key == SECRET_TLS_KEY || key == SECRET_CA_CRT ||
	       key == SECRET_GOOGLE_KEY || key == SECRET_DOCKER_CONFIG;
}

/* A line break inside a key would break the headers it is put into. */
static const char *value_error(enum secret_key key, const char *value, size_t len)
{
	if (len == 0)
		return "is empty";
	if (len > SECRET_VALUE_MAX)
		return "is over 1 MiB";
	if (memchr(value, 0, len))
		return "contains a NUL byte";
	if (is_multiline(key))
		return NULL;
	for (size_t i = 0; i < len; i++)
		if ((unsigned char)value[i] < ' ' || value[i] == 127)
			return "contains a control character";
	return NULL;
}

/* A keytab file starts with the byte 5, and its base64 with "BQ". */
static int assign_keytab(struct secret *s, const char *value, size_t len, struct err *err)
{
	bool raw = len && *value == 5;

	if (len > SECRET_VALUE_MAX / (raw ? 2 : 1) || (!raw && (len < 2 || memcmp(value, "BQ", 2) != 0)))
		return err_set(err, -EINVAL,
			       "the value of \"keytab\" is not a keytab file of at most 512 KiB");
	(void)wipe(s->value[SECRET_KEYTAB]);
	s->value[SECRET_KEYTAB] = raw ? base64_encode(value, len, false) : mem_strndup(value, len);
	return s->value[SECRET_KEYTAB] ? 0 : err_set(err, -ENOMEM, "out of memory");
}

int secret_assign(struct secret *s, const char *key, const char *value, size_t len, struct err *err)
{
	enum secret_key k;
	int r = find_key(key, &k, err);
	if (r != 0)
		return r;
	if (k == SECRET_KEYTAB)
		return assign_keytab(s, value, len, err);
	/* Editors and `echo` end a value with a line break. */
	while (!is_multiline(k) && len && (value[len - 1] == '\n' || value[len - 1] == '\r'))
		len--;
	const char *wrong = value_error(k, value, len);
	if (wrong)
		return err_set(err, -EINVAL, "the value of \"%s\" %s", key, wrong);
	char *copy = mem_strndup(value, len);
	if (!copy)
		return err_set(err, -ENOMEM, "out of memory");
	(void)wipe(s->value[k]);
	s->value[k] = copy;
	return 0;
}

int secret_assign_base64(struct secret *s, const char *key, const char *text, struct err *err)
{
	size_t size = BASE64_DECODED_MAX(strlen(text)), len;
	char *value = mem_alloc(size);
	if (!value)
		return err_set(err, -ENOMEM, "out of memory");
	int r = base64_decode(text, value, &len);
	if (r == 0)
		r = secret_assign(s, key, value, len, err);
	else
		r = err_set(err, r, "the value of \"%.64s\" is not base64; plain text goes into stringData",
			    key);
	explicit_bzero(value, size);
	(void)mem_free(value);
	return r;
}

static int check_pair(const struct secret *s, enum secret_key a, enum secret_key b, struct err *err)
{
	if (!s->value[a] == !s->value[b])
		return 0;
	return err_set(err, -EINVAL, "has \"%s\" without \"%s\"", secret_key_name(s->value[a] ? a : b),
		       secret_key_name(s->value[a] ? b : a));
}

int secret_check(const struct secret *s, struct err *err)
{
	if (!s->name || !s->namespace_)
		return err_set(err, -EINVAL, "metadata.name is missing");
	int r = check_pair(s, SECRET_ACCESS_KEY, SECRET_SECRET_KEY, err);
	if (r == 0)
		r = check_pair(s, SECRET_USERNAME, SECRET_PASSWORD, err);
	return r == 0 ? check_pair(s, SECRET_TLS_CRT, SECRET_TLS_KEY, err) : r;
}
