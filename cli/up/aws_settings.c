#include "cli/up/aws_settings.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "cli/up/aws_process.h"
#include "common/base/clock.h"
#include "common/base/ini.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/source/s3/aws_chain.h"

#define SHARED_FILE_MAX     (1u << 20)
#define SOURCE_PROFILES_MAX 8

struct lookup {
	const char *profile;
	const char *credentials, *config; /* the files' texts */
	bool out_of_memory;
};

/* @given, or else the environment variable @name; NULL if that is empty too. */
static const char *or_env(const char *given, const char *name)
{
	const char *value = given ? given : getenv(name);

	return value && *value ? value : NULL;
}

/* Owned by the caller. NULL: out of memory. */
static char *shared_file_path(const char *variable, const char *name)
{
	const char *given = or_env(NULL, variable), *home = or_env(NULL, "HOME");

	return given ? mem_strdup(given) : mem_printf("%s/.aws/%s", home ? home : "", name);
}

/* *ret stays NULL if there is no such file. */
static int read_shared_file(const char *variable, const char *name, char **ret, struct err *err)
{
	CLEANUP(free_str) char *path = shared_file_path(variable, name);
	size_t len;

	int r = path ? text_file_read(path, SHARED_FILE_MAX, ret, &len) : -ENOMEM;
	return r && r != -ENOENT && r != -ENOTDIR
		       ? err_set(err, r, "%s: %s", path ? path : name, file_error(r, SHARED_FILE_MAX).text)
		       : 0;
}

static const char *in_profile(const struct lookup *l, const char *parent, const char *key, size_t *ret_len)
{
	const struct ini_query bare = {NULL, l->profile, parent, key},
			       typed = {"profile", l->profile, parent, key};
	const char *value = ini_find(l->credentials, &bare, ret_len);

	if (!value)
		value = ini_find(l->config, &typed, ret_len);
	return value || strcmp(l->profile, "default") != 0 ? value : ini_find(l->config, &bare, ret_len);
}

static char *copy(struct lookup *l, const char *value, size_t len)
{
	char *text = value ? mem_strndup(value, len) : NULL;

	l->out_of_memory |= value && !text;
	return text;
}

/* A copy of @given, or else of the profile's setting. */
static char *setting(struct lookup *l, const char *given, const char *parent, const char *key)
{
	size_t len = given ? strlen(given) : 0;
	const char *value = given ? given : in_profile(l, parent, key, &len);

	return copy(l, value, len);
}

static char *find_endpoint(struct lookup *l, const char *option)
{
	CLEANUP(free_str)
	char *ignore = setting(l, or_env(NULL, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), NULL,
			       "ignore_configured_endpoint_urls");
	CLEANUP(free_str) char *services = setting(l, NULL, NULL, "services");
	const char *url = or_env(or_env(option, "AWS_ENDPOINT_URL_S3"), "AWS_ENDPOINT_URL");
	size_t len = url ? strlen(url) : 0;

	if (!option && ignore && strcasecmp(ignore, "true") == 0)
		return NULL;
	if (!url && services)
		url = ini_find(l->config, &(struct ini_query){"services", services, "s3", "endpoint_url"},
			       &len);
	return url ? copy(l, url, len) : setting(l, NULL, NULL, "endpoint_url");
}

static bool has_setting(const struct lookup *l, const char *key)
{
	size_t len;

	return in_profile(l, NULL, key, &len) != NULL;
}

/* A misspelt name would send the requests and their keys to AWS, and not to the endpoint of that section. */
static int check_services(struct lookup *l, struct err *err)
{
	CLEANUP(free_str) char *name = setting(l, NULL, NULL, "services");
	size_t len;

	if (!name || ini_find(l->config, &(struct ini_query){"services", name, NULL, NULL}, &len))
		return 0;
	return err_set(
		err, -ENOENT,
		"AWS profile \"%.80s\" names the section [services %.80s], which is not in ~/.aws/config",
		l->profile, name);
}

static bool is_quoted(const char *value)
{
	return value && (*value == '"' || *value == '\'');
}

static int read_keys(struct lookup *l, bool required, struct aws_keys *ret, struct err *err)
{
	ret->access_key = setting(l, NULL, NULL, "aws_access_key_id");
	ret->secret_key = setting(l, NULL, NULL, "aws_secret_access_key");
	ret->session_token = setting(l, NULL, NULL, "aws_session_token");
	if (!ret->access_key != !ret->secret_key || (required && !ret->access_key))
		return err_set(err, -EINVAL,
			       "AWS profile \"%.80s\" needs both aws_access_key_id and aws_secret_access_key",
			       l->profile);
	if (is_quoted(ret->access_key) || is_quoted(ret->secret_key) || is_quoted(ret->session_token))
		return err_set(
			err, -EINVAL,
			"AWS profile \"%.80s\": remove the quotes around its keys; they count as part of the value",
			l->profile);
	return 0;
}

/* The keys of a profile that assumes no role with those of another. */
static int find_own_keys(struct lookup *l, const struct aws_chain *chain, bool is_source, bool required,
			 struct aws_keys *ret, struct err *err)
{
	static const char *const by_aws_cli[] = {"role_arn", "sso_session", "sso_start_url", "login_session"};
	CLEANUP(free_str) char *process = setting(l, NULL, NULL, "credential_process");
	bool has_keys = has_setting(l, "aws_access_key_id");
	int r;

	if (is_source && has_keys)
		return read_keys(l, true, ret, err);
	if (has_setting(l, "role_arn") && has_setting(l, "web_identity_token_file")) {
		const struct aws_chain own = {l->profile, chain->region, chain->ca_pem, chain->env};
		return aws_chain_find(&own, ret, err);
	}
	for (size_t i = 0; i < LENGTH(by_aws_cli); i++) {
		if (!has_setting(l, by_aws_cli[i]))
			continue;
		r = aws_process_run("exec aws configure export-credentials --format process --profile \"$1\"",
				    l->profile, ret, err);
		return r ? err_wrap(
				   err, r,
				   "AWS profile \"%.80s\" needs AWS CLI 2 and a login: aws configure export-credentials",
				   l->profile)
			 : 0;
	}
	if (has_keys || !process)
		return read_keys(l, required || is_source, ret, err);
	r = aws_process_run(process, l->profile, ret, err);
	return r ? err_wrap(err, r, "AWS profile \"%.80s\": credential_process", l->profile) : 0;
}

static int assume_role(struct lookup *l, const struct aws_chain *chain, const char *store,
		       struct aws_keys *keys, struct err *err)
{
	CLEANUP(free_str) char *arn = setting(l, NULL, NULL, "role_arn");
	CLEANUP(free_str) char *external_id = setting(l, NULL, NULL, "external_id");
	CLEANUP(free_str) char *session = setting(l, NULL, NULL, "role_session_name");
	struct aws_keys source = *keys;
	const struct source_credential with = {.access_key = source.access_key,
					       .secret_key = source.secret_key,
					       .session_token = source.session_token};

	*keys = (struct aws_keys){0};
	int r = arn ? aws_chain_assume(chain,
				       &(struct aws_role){.arn = arn,
							  .external_id = external_id,
							  .session = session,
							  .store = store},
				       &with, keys, err)
		    : -ENOMEM;
	aws_keys_done(&source);
	return r ? err_wrap(err, r, "AWS profile \"%.80s\"", l->profile) : 0;
}

/* A source profile's own keys take precedence over its role, so a profile can be its own source. */
static bool uses_source_profile(const struct lookup *l, bool is_source)
{
	return has_setting(l, "role_arn") && has_setting(l, "source_profile") &&
	       !has_setting(l, "mfa_serial") && !(is_source && has_setting(l, "aws_access_key_id"));
}

static int find_keys(struct lookup *l, bool required, struct aws_settings *ret, struct err *err)
{
	CLEANUP(free_str) char *certificates = NULL;
	char *sources[SOURCE_PROFILES_MAX] = {0};
	const char *first = l->profile;
	size_t depth = 0, len;

	int r = ret->ca_bundle ? text_file_read(ret->ca_bundle, SHARED_FILE_MAX, &certificates, &len) : 0;
	if (r)
		return err_set(err, r, "CA bundle %s: %s", ret->ca_bundle,
			       file_error(r, SHARED_FILE_MAX).text);
	const struct aws_chain chain = {NULL, ret->region ? ret->region : "us-east-1", certificates,
					aws_chain_getenv};
	while (!r && uses_source_profile(l, depth > 0)) {
		if (depth == LENGTH(sources))
			r = err_set(
				err, -ELOOP,
				"AWS profile \"%.80s\": source_profile forms a loop, or a chain of over %d",
				first, SOURCE_PROFILES_MAX);
		else if ((sources[depth] = setting(l, NULL, NULL, "source_profile")))
			l->profile = sources[depth++];
		else
			r = -ENOMEM;
	}
	if (!r)
		r = find_own_keys(l, &chain, depth > 0, required, &ret->keys, err);
	while (depth--) {
		l->profile = depth ? sources[depth - 1] : first;
		(void)mem_free(sources[depth]);
		if (!r)
			r = assume_role(l, &chain, ret->endpoint, &ret->keys, err);
	}
	return r;
}

static int copy_environment_keys(struct lookup *l, struct aws_keys *ret, struct err *err)
{
	const char *id = or_env(NULL, "AWS_ACCESS_KEY_ID"), *secret = or_env(NULL, "AWS_SECRET_ACCESS_KEY"),
		   *token = or_env(NULL, "AWS_SESSION_TOKEN");

	if (!id || !secret)
		return err_set(
			err, -EINVAL,
			"the environment needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; or use --profile");
	ret->access_key = copy(l, id, strlen(id));
	ret->secret_key = copy(l, secret, strlen(secret));
	ret->session_token = copy(l, token, token ? strlen(token) : 0);
	return 0;
}

int aws_settings_find(const struct url_options *options, struct aws_settings *ret, struct err *err)
{
	CLEANUP(text_wipe) char *credentials = NULL;
	CLEANUP(text_wipe) char *config = NULL;
	const char *named = or_env(or_env(options->profile, "AWS_PROFILE"), "AWS_DEFAULT_PROFILE");
	size_t len;

	*ret = (struct aws_settings){.keys.expiry_ns = INT64_MAX};
	int r = read_shared_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", &credentials, err);
	if (!r)
		r = read_shared_file("AWS_CONFIG_FILE", "config", &config, err);
	if (r)
		return r;
	struct lookup l = {.profile = named ? named : "default",
			   .credentials = credentials ? credentials : "",
			   .config = config ? config : ""};
	if (named && !in_profile(&l, NULL, NULL, &len))
		return err_set(
			err, -ENOENT,
			"AWS profile \"%.80s\" is not in ~/.aws/config or ~/.aws/credentials (sudo -E keeps your HOME)",
			named);
	ret->region = setting(&l, or_env(or_env(options->region, "AWS_REGION"), "AWS_DEFAULT_REGION"), NULL,
			      "region");
	ret->endpoint = find_endpoint(&l, options->endpoint);
	if (!ret->endpoint && (r = check_services(&l, err)) != 0)
		return r;
	ret->addressing_style = setting(&l, NULL, "s3", "addressing_style");
	ret->ca_bundle = setting(&l, or_env(NULL, "AWS_CA_BUNDLE"), NULL, "ca_bundle");
	/* --profile overrides keys in the environment; AWS_PROFILE does not. */
	bool in_environment =
		or_env(NULL, "AWS_ACCESS_KEY_ID") || or_env(NULL, "AWS_WEB_IDENTITY_TOKEN_FILE");
	if (!options->anonymous && (options->profile || !in_environment))
		r = find_keys(&l, in_environment, ret, err);
	else if (!options->anonymous && options->cluster_name)
		r = copy_environment_keys(&l, &ret->keys, err);
	return l.out_of_memory ? err_set(err, -ENOMEM, "out of memory") : r;
}

void aws_settings_done(struct aws_settings *s)
{
	char *const owned[] = {s->region, s->endpoint, s->addressing_style, s->ca_bundle};

	for (size_t i = 0; i < LENGTH(owned); i++)
		(void)text_wipe(owned[i]);
	aws_keys_done(&s->keys);
}

uint64_t aws_settings_stamp(void)
{
	static const char *const files[][2] = {{"AWS_SHARED_CREDENTIALS_FILE", "credentials"},
					       {"AWS_CONFIG_FILE", "config"}};
	uint64_t stamp = 1;

	for (size_t i = 0; i < LENGTH(files); i++) {
		CLEANUP(free_str) char *path = shared_file_path(files[i][0], files[i][1]);
		struct stat st;
		if (path && stat(path, &st) == 0 && S_ISREG(st.st_mode))
			stamp = 31 * stamp + st.st_ino +
				(uint64_t)(st.st_size + st.st_ctim.tv_sec * NS_PER_S + st.st_ctim.tv_nsec);
	}
	return stamp;
}
