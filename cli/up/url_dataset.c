#include "cli/up/url_dataset.h"

#include <cjson/cJSON.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/dataset_fields.h"
#include "cli/moment.h"
#include "cli/names.h"
#include "cli/up/aws_settings.h"
#include "cli/up/child.h"
#include "common/base/base64.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/text.h"
#include "common/base/text_file.h"
#include "common/dataset/glob.h"
#include "common/kube/json.h"
#include "common/source/azure/azure_auth.h"
#include "common/source/oci/reference.h"

#define CA_BUNDLE_MAX (1u << 20)
#define KEYTAB_MAX    (512u << 10)

/* The document being built. The helpers below accept a NULL parent and set out_of_memory. */
struct document {
	const struct url_options *options;
	const char *mount;
	cJSON *items;       /* of the List */
	cJSON *source;      /* spec.sources[0] */
	cJSON *credentials; /* the stringData of its Secret, once it has one */
	char name[NAME_LABEL_MAX + 1];
	int64_t expiry_ns; /* of its keys */
	bool out_of_memory;
};

/* Adds @item to an object or, without @key, to an array. Returns it. */
static cJSON *add(struct document *d, cJSON *parent, const char *key, cJSON *item)
{
	if (key ? cJSON_AddItemToObject(parent, key, item) : cJSON_AddItemToArray(parent, item))
		return item;
	cJSON_Delete(item);
	d->out_of_memory = true;
	return NULL;
}

static cJSON *add_map(struct document *d, cJSON *parent, const char *key)
{
	return add(d, parent, key, cJSON_CreateObject());
}

/* Does nothing if @text is NULL. */
static void add_text(struct document *d, cJSON *parent, const char *key, const char *text)
{
	if (text)
		(void)add(d, parent, key, cJSON_CreateString(text));
}

static cJSON *add_object(struct document *d, const char *api_version, const char *kind)
{
	cJSON *object = add_map(d, d->items, NULL);

	add_text(d, object, "apiVersion", api_version);
	add_text(d, object, "kind", kind);
	return object;
}

/* Adds a Secret, which @field of @parent refers to. Returns its stringData. */
static cJSON *add_secret(struct document *d, cJSON *parent, const char *field, const char *name)
{
	cJSON *secret = add_object(d, "v1", "Secret");
	char own[NAME_LABEL_MAX + 32];

	if (d->options->cluster_name && snprintf(own, sizeof own, "%s-%s", d->options->cluster_name,
						 strcmp(field, "secretRef") == 0 ? "keys" : "ca") > 0)
		name = own;
	add_text(d, add_map(d, secret, "metadata"), "name", name);
	add_text(d, add_map(d, parent, field), "name", name);
	return add_map(d, secret, "stringData");
}

/* Names the Dataset after the last component of the first @len bytes of @path, as a DNS label. */
static void set_name(struct document *d, const char *path, size_t len)
{
	char name[sizeof d->name] = "";
	size_t n = 0;

	path = glob_trim(path, &len);
	const char *slash = memrchr(path, '/', len);
	for (const char *p = slash ? slash + 1 : path; p < path + len && n < NAME_LABEL_MAX; p++)
		if (isalnum((unsigned char)*p))
			name[n++] = (char)tolower((unsigned char)*p);
		else if (n && name[n - 1] != '-')
			name[n++] = '-';
	n -= n && name[n - 1] == '-';
	name[n] = 0;
	(void)snprintf(d->name, sizeof d->name, "%s", n ? name : "data");
}

/* ---- stores ---- */

static int add_aws_settings(struct document *d, cJSON *s3, const struct aws_settings *aws, struct err *err)
{
	CLEANUP(free_str) char *certificates = NULL;
	const char *style = aws->addressing_style ? aws->addressing_style : "auto";
	size_t len;

	add_text(d, s3, "region", aws->region);
	add_text(d, s3, "endpoint", aws->endpoint);
	add_text(d, s3, "addressing",
		 strcmp(style, "path") == 0      ? "Path"
		 : strcmp(style, "virtual") == 0 ? "VirtualHost"
						 : NULL);
	if (aws->keys.access_key) {
		d->expiry_ns = aws->keys.expiry_ns;
		cJSON *data = add_secret(d, d->source, "secretRef", "aws-profile");
		add_text(d, data, "AWS_ACCESS_KEY_ID", aws->keys.access_key);
		add_text(d, data, "AWS_SECRET_ACCESS_KEY", aws->keys.secret_key);
		add_text(d, data, "AWS_SESSION_TOKEN", aws->keys.session_token);
	}
	if (!aws->ca_bundle || (aws->endpoint && text_after(aws->endpoint, "http://")))
		return 0;
	int r = text_file_read(aws->ca_bundle, CA_BUNDLE_MAX, &certificates, &len);
	if (r)
		return err_set(err, r, "CA bundle %s: %s", aws->ca_bundle, file_error(r, CA_BUNDLE_MAX).text);
	add_text(d, add_secret(d, s3, "caSecretRef", "aws-ca-bundle"), "ca.crt", certificates);
	return 0;
}

static int describe_s3(struct document *d, const char *location, struct err *err)
{
	size_t len = strcspn(location, "/");
	CLEANUP(free_str) char *bucket = mem_strndup(location, len);
	cJSON *s3 = add_map(d, d->source, "s3");
	struct aws_settings aws;

	d->out_of_memory |= !bucket;
	add_text(d, s3, "bucket", bucket);
	add_text(d, s3, "prefix", location[len] ? location + len + 1 : NULL);
	int r = aws_settings_find(d->options, &aws, err);
	if (!r)
		r = add_aws_settings(d, s3, &aws, err);
	aws_settings_done(&aws);
	return r;
}

/* Adds @text up to the first of @stops as @key. Returns the rest, from that character on. */
static const char *add_until(struct document *d, cJSON *parent, const char *key, const char *text,
			     const char *stops)
{
	size_t len = strcspn(text, stops);
	CLEANUP(free_str) char *part = mem_strndup(text, len);

	d->out_of_memory |= !part;
	add_text(d, parent, key, part);
	return text + len;
}

/* Adds a key to the source's Secret, unless @value is NULL or no credentials are wanted. */
static void add_credential(struct document *d, const char *key, const char *value)
{
	if (!value || d->options->anonymous)
		return;
	if (!d->credentials)
		d->credentials = add_secret(d, d->source, "secretRef", "credentials");
	add_text(d, d->credentials, key, value);
}

/* Reads the file that @variable names, else @usual in the home directory if that exists. The node runs as another user. */
static int read_login(const struct document *d, const char *variable, const char *usual, char **ret,
		      struct err *err)
{
	CLEANUP(free_str) char *at_home = mem_printf("%s/%s", oauth_env("HOME", ""), usual);
	const char *path = oauth_env(variable, at_home && access(at_home, F_OK) == 0 ? at_home : NULL);

	return path && !d->options->anonymous ? oauth_read_file(path, ret, err) : 0;
}

static int describe_gcs(struct document *d, const char *location, struct err *err)
{
	CLEANUP(text_wipe) char *key = NULL;
	cJSON *gcs = add_map(d, d->source, "gcs");
	const char *rest = add_until(d, gcs, "bucket", location, "/");
	int r = read_login(d, "GOOGLE_APPLICATION_CREDENTIALS",
			   ".config/gcloud/application_default_credentials.json", &key, err);

	add_text(d, gcs, "prefix", *rest ? rest + 1 : NULL);
	add_text(d, gcs, "endpoint", d->options->endpoint);
	if (key && !strstr(key, "\"external_account\"")) /* the node reads such a file itself */
		add_credential(d, "key.json", key);
	return r;
}

/* From the @host of an abfss:// URL, else from the connection string. NULL: the default. */
static char *azure_endpoint(const char *host, const char *account, const char *connection)
{
	CLEANUP(free_str) char *suffix = azure_connection_value(connection, "EndpointSuffix");
	const char *service = host + strcspn(host, "./");

	if (*service == '.') {
		const char *domain = service + 1 + strcspn(service + 1, "./");
		return mem_printf("https://%s.blob%.*s", account, (int)strcspn(domain, "/"), domain);
	}
	char *given = azure_connection_value(connection, "BlobEndpoint");
	return given || !suffix ? given : mem_printf("https://%s.blob.%s", account, suffix);
}

/* CONTAINER[@ACCOUNT[.dfs.core.windows.net]][/PREFIX] */
static int describe_azure(struct document *d, const char *location, struct err *err)
{
	static const char *const keys[] = {"AZURE_STORAGE_CONNECTION_STRING", "AZURE_STORAGE_KEY",
					   "AZURE_STORAGE_SAS_TOKEN"};
	cJSON *azure = add_map(d, d->source, "azure");
	const char *rest = add_until(d, azure, "container", location, "@/"),
		   *host = *rest == '@' ? rest + 1 : "";
	const char *connection = oauth_env(keys[0], NULL), *prefix = strchr(rest, '/');
	CLEANUP(free_str)
	char *named = *host ? mem_strndup(host, strcspn(host, "./"))
			    : azure_connection_value(connection, "AccountName");
	const char *account = named ? named : oauth_env("AZURE_STORAGE_ACCOUNT", NULL);

	if (!account)
		return err_set(
			err, -EINVAL,
			"name the storage account: az://CONTAINER@ACCOUNT/PREFIX, or AZURE_STORAGE_ACCOUNT");
	CLEANUP(free_str) char *endpoint = azure_endpoint(host, account, connection);
	add_text(d, azure, "account", account);
	add_text(d, azure, "prefix", prefix ? prefix + 1 : NULL);
	add_text(d, azure, "endpoint", d->options->endpoint ? d->options->endpoint : endpoint);
	for (size_t i = 0; i < LENGTH(keys); i++)
		add_credential(d, keys[i], oauth_env(keys[i], NULL));
	return 0;
}

static int add_keytab(struct document *d, const char *name, struct err *err)
{
	const char *path = text_after(name, "FILE:");
	CLEANUP(free_str) char *bytes = NULL;
	size_t len;
	int r = fd_read_file(AT_FDCWD, path ? path : name, KEYTAB_MAX, &bytes, &len);

	if (r)
		return err_set(err, r, "keytab %.300s: %s", name, file_error(r, KEYTAB_MAX).text);
	CLEANUP(text_wipe) char *text = base64_encode(bytes, len, false);
	explicit_bzero(bytes, len);
	add_credential(d, "keytab", text);
	return text ? 0 : -ENOMEM;
}

/* [USER@]HOST[:PORT][,HOST[:PORT]...][/PATH] */
static int describe_hdfs(struct document *d, const char *location, struct err *err)
{
	cJSON *hdfs = add_map(d, d->source, "hdfs"), *nodes = add(d, hdfs, "nameNodes", cJSON_CreateArray());
	const char *keytab = oauth_env("KRB5_CLIENT_KTNAME", NULL);
	bool secure = tolower((unsigned char)*d->options->url) == 's';

	if (location[strcspn(location, "@/")] == '@')
		location = add_until(d, hdfs, "user", location, "@") + 1;
	else
		add_text(d, hdfs, "user",
			 oauth_env("HADOOP_USER_NAME", oauth_env("SUDO_USER", oauth_env("USER", NULL))));
	while (*location && *location != '/') {
		size_t len = strcspn(location, ",/");
		const char *port = memchr(location, ':', len) ? "" : secure ? ":9871" : ":9870";
		CLEANUP(free_str)
		char *url = mem_printf("http%s://%.*s%s", secure ? "s" : "", (int)len, location, port);
		d->out_of_memory |= !url;
		add_text(d, nodes, NULL, url);
		location += len + (location[len] == ',');
	}
	add_text(d, hdfs, "path", *location ? location : NULL);
	return keytab ? add_keytab(d, keytab, err) : 0;
}

/* [models/|datasets/|spaces/]OWNER/NAME[@REVISION][/PREFIX], with %2F for a slash in the revision.
 * refs/pr/N and refs/convert/NAME need none, as in huggingface_hub. */
static int describe_repository(struct document *d, cJSON *hub, const char *location)
{
	const char *type = text_after(location, "datasets/") ? "Dataset"
			   : text_after(location, "spaces/") ? "Space"
			   : text_after(location, "models/") ? "Model"
							     : NULL;
	const char *start = type ? location + strcspn(location, "/") + 1 : location,
		   *end = start + strcspn(start, "@/");

	if (*end == '/' && end[1])
		end += 1 + strcspn(end + 1, "@/");
	const char *special = text_after(end, "@refs/pr/") ? text_after(end, "@refs/pr/")
							   : text_after(end, "@refs/convert/");
	const char *prefix = strchrnul(special ? special : end, '/');
	CLEANUP(free_str) char *repo = mem_strndup(start, (size_t)(end - start));
	CLEANUP(free_str) char *revision = mem_strndup(end, (size_t)(prefix - end));
	if (!repo || !revision)
		return -ENOMEM;
	revision[percent_decode(revision, strlen(revision))] = '\0';
	set_name(d, repo, strlen(repo));
	add_text(d, hub, "repo", repo);
	add_text(d, hub, "type", type);
	add_text(d, hub, "revision", *revision ? revision + 1 : NULL);
	add_text(d, hub, "prefix", *prefix ? prefix + 1 : NULL);
	return 0;
}

/* One repository, or patterns that are separated by commas. */
static int describe_hub(struct document *d, const char *location, struct err *err)
{
	cJSON *hub = add_map(d, d->source, "huggingFace");
	CLEANUP(text_wipe) char *saved = NULL;

	if (strpbrk(location, "*?,")) {
		cJSON *patterns = add(d, hub, "repos", cJSON_CreateArray());
		while (*(location = add_until(d, patterns, NULL, location, ",")))
			location++;
		set_name(d, "hub", strlen("hub"));
	} else if (describe_repository(d, hub, location) != 0) {
		return -ENOMEM;
	}
	add_text(d, hub, "endpoint",
		 d->options->endpoint ? d->options->endpoint : oauth_env("HF_ENDPOINT", NULL));
	int r = read_login(d, "HF_TOKEN_PATH", ".cache/huggingface/token", &saved, err);
	add_credential(d, "HF_TOKEN", oauth_env("HF_TOKEN", saved));
	return r;
}

/* Adds the login for this registry from Docker's file, and no other. */
static int add_docker_login(struct document *d, const char *endpoint, const char *repository, struct err *err)
{
	const char *directory = oauth_env("DOCKER_CONFIG", NULL);
	CLEANUP(free_str)
	char *path = mem_printf("%s%s/config.json", directory ? directory : oauth_env("HOME", ""),
				directory ? "" : "/.docker");
	CLEANUP(text_wipe) char *text = NULL;

	if (!path || d->options->anonymous || access(path, F_OK) != 0)
		return path ? 0 : -ENOMEM;
	int r = oauth_read_file(path, &text, err);
	if (r || !*text)
		return r;
	CLEANUP(json_free) cJSON *config = cJSON_Parse(text + (text_after(text, "\xef\xbb\xbf") ? 3 : 0));
	const cJSON *login = oci_find_login(config, endpoint, repository);
	if (!login)
		return cJSON_IsObject(config) ? 0
					      : err_set(err, -EINVAL, "%.300s is not a JSON object", path);
	CLEANUP(json_free) cJSON *own = json_make("{'auths': {$s: $j}}", login->string, login);
	char *printed = own ? cJSON_PrintUnformatted(own) : NULL;
	add_credential(d, ".dockerconfigjson", printed);
	if (printed)
		explicit_bzero(printed, strlen(printed));
	d->out_of_memory |= !printed;
	cJSON_free(printed);
	return 0;
}

/* REGISTRY/REPOSITORY[:TAG][@DIGEST] */
static int describe_oci(struct document *d, const char *location, struct err *err)
{
	cJSON *oci = add_map(d, d->source, "oci");
	struct oci_reference reference;

	if (!oci_reference_parse(location, &reference))
		return err_set(
			err, -EINVAL,
			"the URL is not like oci://REGISTRY/REPOSITORY:TAG or oci://REGISTRY/REPOSITORY@sha256:DIGEST, "
			"with the repository in lower case");
	CLEANUP(free_str) char *usual = oci_default_endpoint(&reference);
	set_name(d, reference.repository, strlen(reference.repository));
	add_text(d, oci, "reference", location);
	add_text(d, oci, "endpoint", d->options->endpoint);
	return usual ? add_docker_login(d, d->options->endpoint ? d->options->endpoint : usual,
					reference.repository, err)
		     : -ENOMEM;
}

/* Accepts a URL as a browser shows it: with spaces, characters outside ASCII, a fragment, or no path. */
static int describe_http(struct document *d, const char *location, struct err *err)
{
	CLEANUP(free_str) char *url = mem_calloc(strlen(d->options->url) + 1, 3);
	char *out = url;

	if (location[strcspn(location, "@/?#")] == '@')
		return err_set(
			err, -EINVAL,
			"a URL must not contain a user name; write a Dataset with a secretRef, and use -f");
	if (!url)
		return -ENOMEM;
	for (const char *p = d->options->url; *p && *p != '#'; p++)
		if (isgraph((unsigned char)*p))
			*out++ = *p;
		else
			out += snprintf(out, 4, "%%%02X", (unsigned)(unsigned char)*p);
	if (!strpbrk(location, "/?"))
		*out = '/';
	set_name(d, location, strcspn(location, "?#"));
	add_text(d, add_map(d, d->source, "http"), "url", url);
	return 0;
}

static void add_filter(struct document *d, const char *field, const char *path)
{
	CLEANUP(free_str) char *pattern = glob_escape(path);

	d->out_of_memory |= !pattern;
	add_text(d, add(d, d->source, field, cJSON_CreateArray()), NULL, pattern);
}

static int describe_path(struct document *d, const char *location, struct err *err)
{
	char path[PATH_MAX];
	struct stat st;

	if (!realpath(location, path) || stat(path, &st) < 0)
		return err_set(err, -errno, "%.300s: %s", location, err_text(-errno));
	set_name(d, path, strlen(path));
	char *slash = strrchr(path, '/');
	const char *suffix = strrchr(path, '.'), *inside = text_after(d->mount, path[1] ? path : "");
	if (slash && !S_ISDIR(st.st_mode)) {
		if (suffix && (strcmp(suffix, ".yaml") == 0 || strcmp(suffix, ".yml") == 0))
			return err_set(err, -EINVAL,
				       "%.300s is a YAML file; to mount the Datasets in it, use -f",
				       location);
		add_filter(d, "include", slash + 1);
		slash[slash == path] = 0;
	} else if (inside && !*inside) {
		return err_set(err, -EINVAL, "%.300s cannot be mounted on itself", location);
	} else if (inside && *inside == '/') {
		add_filter(d, "exclude", inside + 1); /* or the next sync would list the mount itself */
	}
	add_text(d, add_map(d, d->source, "file"), "path", path);
	return 0;
}

static const struct {
	const char *prefix;
	int (*describe)(struct document *d, const char *location,
			struct err *err); /* @location follows the prefix */
} schemes[] = {
	{"s3://", describe_s3},       {"s3a://", describe_s3},       {"https://", describe_http},
	{"http://", describe_http},   {"file://", describe_path},    {"gs://", describe_gcs},
	{"az://", describe_azure},    {"abfs://", describe_azure},   {"abfss://", describe_azure},
	{"wasbs://", describe_azure}, {"webhdfs://", describe_hdfs}, {"swebhdfs://", describe_hdfs},
	{"hf://", describe_hub},      {"oci://", describe_oci},
};

static int describe_source(struct document *d, struct err *err)
{
	const char *url = d->options->url;
	char known[200] = "";

	if (!strstr(url, "://"))
		return describe_path(d, url, err);
	for (size_t i = 0; i < LENGTH(schemes); i++) {
		size_t len = strlen(schemes[i].prefix), used = strlen(known);
		if (strncasecmp(url, schemes[i].prefix, len) == 0)
			return schemes[i].describe(d, url + len, err);
		(void)snprintf(known + used, sizeof known - used, "%s, ", schemes[i].prefix);
	}
	return err_set(err, -EINVAL, "unknown URL scheme \"%.*s\"; use %sor a path",
		       (int)MIN(strcspn(url, ":"), (size_t)40), url, known);
}

/* Other users of the machine must not write to the store with the credentials of the one who ran sudo. */
static void describe_write(struct document *d, cJSON *spec)
{
	add_text(d, add_map(d, spec, "write"), "mode", d->options->write);
	if (d->options->lets_others_write)
		return;
	cJSON *access = add_map(d, spec, "access");

	add_text(d, access, "mode", "0644");
	(void)add(d, access, "uid", cJSON_CreateNumber(sudo_caller_uid()));
	(void)add(d, access, "gid", cJSON_CreateNumber(sudo_caller_gid()));
}

/* S3 clients then need no change but the endpoint. Without a mount they are the only users, and expect a store's consistency. */
static void describe_gateway(struct document *d, cJSON *spec)
{
	const char *bucket = json_text(d->source, "s3.bucket");

	if (!*bucket)
		return;
	if (!bucket[strspn(bucket, "abcdefghijklmnopqrstuvwxyz0123456789.-")] &&
	    (!*d->mount || strcmp(bucket, d->name) != 0))
		add_text(d, add_map(d, spec, "gateway"), "bucket", bucket);
	if (*d->mount || d->options->at_ns)
		return;
	add_text(d, add_map(d, spec, "freshness"), "preset", "Tables");
	if (!d->options->write)
		add_text(d, add_map(d, spec, "sync"), "mode", "OnDemand");
}

/* The name has the time, so that it does not replace the Dataset of the present. */
static void describe_time(struct document *d)
{
	char time[MOMENT_TEXT_BYTES], suffix[24];
	size_t len = MIN(strlen(d->name), NAME_LABEL_MAX - strlen("-20270104-150405"));

	add_text(d, d->source, "at", moment_format_utc(d->options->at_ns, time));
	if (d->options->force)
		(void)add(d, d->source, "allowIncomplete", cJSON_CreateTrue());
	(void)snprintf(suffix, sizeof suffix, "-%.4s%.2s%.2s-%.2s%.2s%.2s", time, time + 5, time + 8,
		       time + 11, time + 14, time + 17);
	memcpy(d->name + len, suffix, strlen(suffix) + 1);
}

int url_dataset_make(const struct url_options *options, const char *mount, char **ret, int64_t *ret_expiry_ns,
		     struct err *err)
{
	struct document d = {.options = options, .mount = mount, .expiry_ns = INT64_MAX};
	cJSON *list = cJSON_CreateObject();

	add_text(&d, list, "kind", "List");
	d.items = add(&d, list, "items", cJSON_CreateArray());
	cJSON *dataset = add_object(&d, DATASET_API_VERSION, "Dataset");
	cJSON *spec = add_map(&d, dataset, "spec");
	int r = 0;
	if (options->write && options->cluster_name)
		add_text(&d, add_map(&d, spec, "write"), "mode", options->write);
	else if (options->write || overrides_make_writable(&options->overrides))
		describe_write(&d, spec);
	if (options->url) {
		d.source = add_map(&d, add(&d, spec, "sources", cJSON_CreateArray()), NULL);
		if (options->anonymous)
			(void)add(&d, d.source, "anonymous", cJSON_CreateTrue());
		set_name(&d, options->url, strlen(options->url));
		r = describe_source(&d, err);
		if (options->at_ns)
			describe_time(&d);
		if (!r && options->serves_s3)
			describe_gateway(&d, spec);
	}
	cJSON *metadata = add_map(&d, dataset, "metadata");
	add_text(&d, metadata, "name",
		 options->cluster_name                                    ? options->cluster_name
		 : options->url                                           ? d.name
		 : options->write && strcmp(options->write, "Cache") == 0 ? "cache"
									  : "scratch");
	if (!options->cluster_name)
		add_text(&d, add_map(&d, metadata, "annotations"), USER_GROUP_ANNOTATION,
			 overrides_set_group(&options->overrides) ? "true" : "false");
	char *text = r || d.out_of_memory ? NULL : cJSON_PrintUnformatted(list);
	*ret = text && !options->overrides.count ? mem_strdup(text) : NULL;
	if (text && options->overrides.count)
		r = overrides_apply(&options->overrides, "the URL", text, strlen(text), ret, err);
	*ret_expiry_ns = d.expiry_ns;
	cJSON_free(text);
	cJSON_Delete(list);
	if (r && r != -ENOMEM)
		return r;
	return *ret ? 0 : err_set(err, -ENOMEM, "out of memory");
}
