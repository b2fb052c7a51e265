#include "common/dataset/stores.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/utf8.h"
#include "common/source/oci/reference.h"

static void hash_more(struct hash256 *h, const void *p, size_t len)
{
	const struct hash_part parts[] = {{h, sizeof *h}, {p, len}};
	*h = hash256_of_parts(parts, LENGTH(parts));
}

static void hash_text(struct hash256 *h, const char *text)
{
	hash_more(h, text ? text : "", text ? strlen(text) : 0);
}

static void hash_list(struct hash256 *h, const struct dataset_list *l)
{
	uint64_t count = l->count;

	hash_more(h, &count, sizeof count);
	for (size_t i = 0; i < l->count; i++)
		hash_text(h, l->items[i]);
}

static const char *or_empty(const char *text)
{
	return text ? text : "";
}

/* ---- S3, HTTP and file ---- */

static int s3_text(const struct dataset_source *s, char *out, size_t len)
{
	return snprintf(out, len, "s3://%s/%s", s->s3.bucket, s->s3.prefix);
}

/* Identities must not depend on a node's environment. */
static const char *s3_region(const struct dataset_source *s)
{
	return s->s3.region ? s->s3.region : "us-east-1";
}

/* Keys are relative to the prefix, so one key is another object under each. */
static char *s3_domain(const struct dataset_source *s)
{
	const char *prefix = or_empty(s->s3.prefix);

	return mem_printf("s3|%s|%s|%s%s%s", or_empty(s->s3.endpoint), s->s3.endpoint ? "" : s3_region(s),
			  s->s3.bucket, *prefix ? "/" : "", prefix);
}

static void s3_hash(const struct dataset_source *s, struct hash256 *h)
{
	hash_text(h, s->s3.bucket);
	hash_text(h, s->s3.prefix);
	hash_text(h, s->s3.endpoint ? s->s3.endpoint : s3_region(s));
	if (s->s3.skip_archived)
		hash_text(h, "skipArchived");
}

/* A query may hold a token. */
static int http_text(const struct dataset_source *s, char *out, size_t len)
{
	return snprintf(out, len, "%.*s", (int)strcspn(s->http.url, "?"), s->http.url);
}

static char *http_domain(const struct dataset_source *s)
{
	return mem_printf("http|%s", s->http.url);
}

static void http_hash(const struct dataset_source *s, struct hash256 *h)
{
	uint8_t index = (uint8_t)s->http.index;

	hash_text(h, s->http.url);
	hash_more(h, &index, sizeof index);
}

static int file_text(const struct dataset_source *s, char *out, size_t len)
{
	return snprintf(out, len, "file:%s", s->file.path);
}

static char *file_domain(const struct dataset_source *s)
{
	return mem_printf("file|%s", s->file.path);
}

static void file_hash(const struct dataset_source *s, struct hash256 *h)
{
	uint8_t symlinks = (uint8_t)s->file.symlinks;

	hash_text(h, s->file.path);
	if (symlinks) /* unless they are kept, as they were before there was a choice */
		hash_more(h, &symlinks, sizeof symlinks);
}

/* ---- stores with settings ---- */

static int settings_text(const struct dataset_source *s, char *out, size_t len)
{
	const char *scheme = dataset_store_of(s->kind)->scheme, *prefix = or_empty(s->setting[SOURCE_PREFIX]);

	if (s->setting[SOURCE_PATTERNS])
		return snprintf(out, len, "%s://%s", scheme, s->setting[SOURCE_PATTERNS]);
	if (s->setting[SOURCE_CONTAINER])
		return snprintf(out, len, "%s://%s/%s", scheme, s->setting[SOURCE_CONTAINER], prefix);
	const char *host = strchrnul(s->setting[SOURCE_ENDPOINT], ':');
	return snprintf(out, len, "%s%.*s%s", scheme, (int)strcspn(host, " "), host, prefix);
}

static void settings_hash(const struct dataset_source *s, struct hash256 *h)
{
	for (size_t i = 0; i < SOURCE_SETTINGS; i++) {
		if (!s->setting[i] || !*s->setting[i] || i == SOURCE_NAMESPACE || i == SOURCE_PATTERNS)
			continue;
		hash_more(h, &(uint8_t){(uint8_t)i}, 1);
		hash_text(h, s->setting[i]);
	}
}

/* Hashed, so that no text in a setting can pose as a principal. */
static char *settings_domain(const struct dataset_source *s)
{
	struct hash256 h = {{0}};
	char hex[HASH256_HEX];

	settings_hash(s, &h);
	hash256_hex(&h, hex);
	return mem_printf("%s|%s", dataset_store_of(s->kind)->name, hex);
}

static int oci_text(const struct dataset_source *s, char *out, size_t len)
{
	return snprintf(out, len, "oci://%s", s->setting[SOURCE_CONTAINER]);
}

/* Keys name layers by their digests, so the tags of a repository share what they have in common. */
static char *oci_domain(const struct dataset_source *s)
{
	struct oci_reference r;

	CHECK(oci_reference_parse(s->setting[SOURCE_CONTAINER], &r));
	return mem_printf("oci|%s|%s/%s", or_empty(s->setting[SOURCE_ENDPOINT]), r.registry, r.repository);
}

#define BY_SETTINGS .text = settings_text, .domain = settings_domain, .hash = settings_hash

static const struct dataset_store stores[] = {
	[SOURCE_S3] = {.name = "s3",
		       .field = F_S3,
		       .flat = true,
		       .seekable = true,
		       .has_identity = true,
		       .signs_time = true,
		       .text = s3_text,
		       .domain = s3_domain,
		       .hash = s3_hash},
	[SOURCE_HTTP] = {.name = "http",
			 .field = F_HTTP,
			 .snapshot_only = true,
			 .text = http_text,
			 .domain = http_domain,
			 .hash = http_hash},
	[SOURCE_FILE] = {.name = "file",
			 .field = F_FILE,
			 .any_encoding = true,
			 .text = file_text,
			 .domain = file_domain,
			 .hash = file_hash},
	[SOURCE_GCS] = {.name = "gcs",
			.scheme = "gs",
			.field = F_GCS,
			.settings = {[SOURCE_ENDPOINT] = F_GCS_ENDPOINT,
				     [SOURCE_CONTAINER] = F_GCS_BUCKET,
				     [SOURCE_PREFIX] = F_GCS_PREFIX},
			.forbidden = "\r\n",
			.flat = true,
			.seekable = true,
			.has_identity = true,
			BY_SETTINGS},
	[SOURCE_AZURE] = {.name = "azure",
			  .scheme = "az",
			  .field = F_AZURE,
			  .settings = {[SOURCE_ENDPOINT] = F_AZURE_ENDPOINT,
				       [SOURCE_ACCOUNT] = F_AZURE_ACCOUNT,
				       [SOURCE_CONTAINER] = F_AZURE_CONTAINER,
				       [SOURCE_PREFIX] = F_AZURE_PREFIX,
				       [SOURCE_NAMESPACE] = F_AZURE_NAMESPACE},
			  .forbidden = "\\",
			  .drops_final_dot = true,
			  .flat = true,
			  .has_identity = true,
			  .signs_time = true,
			  BY_SETTINGS},
	[SOURCE_HDFS] = {.name = "hdfs",
			 .scheme = "webhdfs",
			 .field = F_HDFS,
			 .settings = {[SOURCE_ENDPOINT] = F_HDFS_NAME_NODES,
				      [SOURCE_ACCOUNT] = F_HDFS_USER,
				      [SOURCE_PREFIX] = F_HDFS_PATH},
			 .forbidden = ":",
			 BY_SETTINGS},
	[SOURCE_HF] = {.name = "huggingFace",
		       .scheme = "hf",
		       .field = F_HF,
		       .snapshot_only = true,
		       .settings = {[SOURCE_ENDPOINT] = F_HF_ENDPOINT,
				    [SOURCE_CONTAINER] = F_HF_REPO,
				    [SOURCE_PREFIX] = F_HF_PREFIX,
				    [SOURCE_REVISION] = F_HF_REVISION,
				    [SOURCE_REPO_TYPE] = F_HF_TYPE,
				    [SOURCE_PATTERNS] = F_HF_REPOS},
		       BY_SETTINGS},
	[SOURCE_PVC] = {.name = "pvc",
			.scheme = "pvc",
			.field = F_PVC,
			.settings = {[SOURCE_ACCOUNT] = F_PVC_READ_AS,
				     [SOURCE_CONTAINER] = F_PVC_CLAIM,
				     [SOURCE_PREFIX] = F_PVC_PATH},
			.any_encoding = true,
			BY_SETTINGS},
	[SOURCE_OCI] = {.name = "oci",
			.scheme = "oci",
			.field = F_OCI,
			.snapshot_only = true,
			.settings = {[SOURCE_ENDPOINT] = F_OCI_ENDPOINT,
				     [SOURCE_CONTAINER] = F_OCI_REFERENCE},
			.text = oci_text,
			.domain = oci_domain,
			.hash = settings_hash},
};

const struct dataset_store *dataset_store_of(enum source_kind kind)
{
	CHECK(kind >= SOURCE_S3 && (size_t)kind < LENGTH(stores));
	return &stores[kind];
}

enum source_kind dataset_store_by_field(enum field_id id)
{
	size_t kind = LENGTH(stores) - 1;

	while (kind && stores[kind].field != id)
		kind--;
	return (enum source_kind)kind;
}

enum source_setting dataset_setting_by_field(enum field_id id)
{
	for (size_t kind = 0; id && kind < LENGTH(stores); kind++)
		for (enum source_setting i = 0; i < SOURCE_SETTINGS; i++)
			if (stores[kind].settings[i] == id)
				return i;
	return SOURCE_SETTINGS;
}

/* ---- what follows from the table ---- */

int dataset_store_check_path(enum source_kind kind, const char *path)
{
	const struct dataset_store *store = dataset_store_of(kind);
	size_t len = strlen(path);

	if (strpbrk(path, or_empty(store->forbidden)))
		return -EINVAL;
	if (store->drops_final_dot && len && (path[len - 1] == '.' || strstr(path, "./")))
		return -EINVAL;
	for (size_t at = 0, n; !store->any_encoding && at < len; at += n)
		if ((n = utf8_length((const uint8_t *)path + at, len - at)) == 0)
			return -EILSEQ;
	return 0;
}

struct holder_name dataset_claim_holder(const char *claim)
{
	const struct hash256 hash = hash256_of(claim, strlen(claim));
	struct holder_name name;
	char hex[HASH256_HEX];

	hash256_hex(&hash, hex);
	(void)snprintf(name.text, sizeof name.text, "larder-source-%.16s", hex);
	return name;
}

size_t dataset_source_text(const struct dataset_source *s, char *out, size_t len)
{
	int n = stores[s->kind].text(s, out, len);

	CHECK(n >= 0);
	return (size_t)n;
}

bool dataset_source_uses_node_identity(const struct dataset_source *s)
{
	return stores[s->kind].has_identity && !s->secret && !s->anonymous;
}

static bool is_set(char *(*env)(const char *name), const char *name)
{
	const char *value = env(name);

	return value && *value;
}

/* With any of these, the search for credentials ends before it asks the machine, whose role may differ from node to node. */
static bool has_identity_of_pod(const struct dataset_source *s, char *(*env)(const char *name))
{
	if (s->kind == SOURCE_GCS)
		return is_set(env, "GOOGLE_APPLICATION_CREDENTIALS");
	if (s->kind == SOURCE_AZURE)
		return is_set(env, "AZURE_CLIENT_SECRET") || is_set(env, "AZURE_FEDERATED_TOKEN_FILE");
	return s->kind == SOURCE_S3 &&
	       (s->s3.profile || is_set(env, "AWS_ACCESS_KEY_ID") ||
		(is_set(env, "AWS_ROLE_ARN") && is_set(env, "AWS_WEB_IDENTITY_TOKEN_FILE")) ||
		(is_set(env, "AWS_CONTAINER_CREDENTIALS_FULL_URI") &&
		 is_set(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")));
}

bool dataset_source_is_shared(const struct dataset *d, const struct dataset_source *s,
			      char *(*env)(const char *name))
{
	if (d->cache.share_node_sources || (s->kind != SOURCE_FILE && !dataset_source_uses_node_identity(s)))
		return true;
	const char *is_same = d->cache.has_share_node_sources ? NULL : env("LARDER_SAME_ENVIRONMENT");
	return is_same && strcmp(is_same, "true") == 0 && has_identity_of_pod(s, env);
}

void dataset_assume_same_identity(struct dataset *d)
{
	bool uses_identity = false, has_files = false;

	for (size_t i = 0; i < d->source_count; i++) {
		uses_identity |= dataset_source_uses_node_identity(&d->sources[i]);
		has_files |= d->sources[i].kind == SOURCE_FILE;
	}
	if (!d->cache.has_share_node_sources &&
	    d->cache.placement != LARDER__V1__CACHE_POLICY__PLACEMENT__LOCAL)
		d->cache.share_node_sources = uses_identity && !has_files;
}

char *dataset_trust_domain(const struct dataset *d, size_t source)
{
	CHECK(source < d->source_count);
	const struct dataset_source *s = &d->sources[source];
	CLEANUP(free_str) char *place = stores[s->kind].domain(s);

	if (!place || s->kind == SOURCE_FILE)
		return TAKE(place);
	if (s->s3.role_arn) { /* in front, since the place ends in a prefix of any text */
		CLEANUP(free_str) char *plain = place;
		place = mem_printf("role|%s|%s|%s", s->s3.role_arn, or_empty(s->s3.external_id), plain);
		if (!place)
			return NULL;
	}
	if (s->kind == SOURCE_PVC)
		return mem_printf("%s|namespace|%s", place, d->namespace_);
	if (dataset_source_uses_node_identity(s))
		return mem_printf("%s|node|%s", place, or_empty(s->s3.profile));
	return s->secret ? mem_printf("%s|secret|%s|%s", place, d->namespace_, s->secret)
			 : mem_printf("%s|anonymous", place);
}

uint64_t dataset_config_hash(const struct dataset *d)
{
	struct hash256 h = {{0}};
	uint64_t result;

	for (size_t i = 0; i < d->source_count; i++) {
		const struct dataset_source *s = &d->sources[i];
		uint8_t kind = (uint8_t)s->kind;
		hash_more(&h, &kind, sizeof kind);
		hash_text(&h, s->mount_path);
		stores[s->kind].hash(s, &h);
		hash_list(&h, &s->include);
		hash_list(&h, &s->exclude);
		if (s->snapshot)
			hash_text(&h, s->snapshot);
		if (s->at)
			hash_text(&h, s->at);
	}
	if (d->sync.mode == SYNC_ON_DEMAND) /* its manifest is empty */
		hash_text(&h, "OnDemand");
	if (d->write.enabled)
		hash_text(&h, "write");
	if (d->access.stored_modes)
		hash_text(&h, "readPosixMetadata");
	if (d->access.skips_links)
		hash_text(&h, "no links");
	memcpy(&result, h.bytes, sizeof result);
	return result;
}
