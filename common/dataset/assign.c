#include "common/dataset/assign.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/text_forms.h"
#include "common/base/label.h"
#include "common/base/mem.h"
#include "common/base/open_as.h"
#include "common/dataset/glob.h"
#include "common/dataset/limits.h"
#include "common/dataset/snapshot_policy.h"
#include "common/dataset/snapshot_policy.h"
#include "common/dataset/stores.h"
#include "common/dataset/writable.h"
#include "common/manifest/key.h"
#include "common/source/events/queue.h"
#include "common/source/hf/hub_names.h"
#include "common/source/oci/reference.h"
#include "common/source/web/http_url.h"

enum { TEXT_MAX = 4095 };

/* ---- what a text may be ---- */

static bool is_alnum(char c)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
}

static bool label_of(const char *text, size_t len)
{
	if (len == 0 || len > DATASET_LABEL_MAX || !is_alnum(text[0]) || !is_alnum(text[len - 1]))
		return false;
	for (size_t i = 0; i < len; i++)
		if (!is_alnum(text[i]) && text[i] != '-')
			return false;
	return true;
}

static bool label_valid(const char *text)
{
	return label_of(text, strlen(text));
}

static bool subdomain_valid(const char *text)
{
	if (strlen(text) > 253)
		return false;
	for (size_t n;; text += n + 1) {
		n = strcspn(text, ".");
		if (!label_of(text, n))
			return false;
		if (!text[n])
			return true;
	}
}

/* 1 to @max letters, digits and characters of @extra. */
static bool is_word(const char *text, size_t max, const char *extra)
{
	for (const char *p = text; *p; p++)
		if (!is_alnum(*p) && !(*p >= 'A' && *p <= 'Z') && !strchr(extra, *p))
			return false;
	return *text && strlen(text) <= max;
}

/* Wider than Amazon's rule for new buckets: old ones have up to 255 characters, and Ceph writes "tenant:bucket". */
static bool bucket_valid(const char *text)
{
	return is_word(text, 255, "-._:");
}

bool dataset_label_valid(const char *text)
{
	return label_valid(text);
}

bool dataset_subdomain_valid(const char *text)
{
	return subdomain_valid(text);
}

/* http(s)://host[:port]: a path, query or user in it would end up in requests nobody asked for. */
static bool endpoint_valid(const char *text)
{
	size_t scheme = strncmp(text, "https://", 8) == 0 ? 8 : strncmp(text, "http://", 7) == 0 ? 7 : 0;
	size_t len = strlen(text);

	if (scheme == 0 || len > 300)
		return false;
	while (len > scheme && text[len - 1] == '/')
		len--;
	if (len == scheme)
		return false;
	for (size_t i = scheme; i < len; i++)
		if (!is_alnum(text[i]) && !(text[i] >= 'A' && text[i] <= 'Z') && !strchr("-.:[]_", text[i]))
			return false;
	return true;
}

/* An endpoint with an optional path. */
static bool base_url_valid(const char *text)
{
	const char *host = strstr(text, "://");
	char origin[301] = "";

	if (!host || strlen(text) >= sizeof origin)
		return false;
	const char *path = strchrnul(host + 3, '/');
	memcpy(origin, text, (size_t)(path - text));
	for (; *path; path++)
		if (!is_alnum(*path) && !(*path >= 'A' && *path <= 'Z') && !strchr("-._~%/", *path))
			return false;
	return endpoint_valid(origin);
}

/* "/", "/a", "/a/b". */
static bool mount_path_valid(const char *text)
{
	if (text[0] != '/')
		return false;
	return strcmp(text, "/") == 0 || (text[1] && manifest_path_valid(text + 1, strlen(text + 1)));
}

static bool folder_valid(const char *text)
{
	return text[0] == '/' && strlen(text) <= TEXT_MAX;
}

static bool profile_valid(const char *text)
{
	return is_word(text, 128, "-_./@+=,: ");
}

static bool aws_name_valid(const char *text)
{
	return is_word(text, 1224, "-_./@+=,:");
}

static bool container_valid(const char *text)
{
	return is_word(text, 63, "-$") && !strpbrk(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
}

static bool user_valid(const char *text)
{
	return is_word(text, 255, "-_.@$");
}

static bool repo_valid(const char *text)
{
	const char *slash = strchr(text, '/'), *name = slash ? slash + 1 : text;

	return is_word(text, 200, "-_./") && !strchr("-./", *text) && !strchr("-.", *name) &&
	       !strchr(name, '/');
}

static bool repo_pattern_valid(const char *text)
{
	const char *id = text;

	(void)hub_take_type(&id);
	const char *slash = strchr(id, '/');
	return is_word(text, HUB_ID_MAX, "-_./*?") && *id && slash != id &&
	       (!slash || (slash[1] && !strchr(slash + 1, '/')));
}

static bool reference_valid(const char *text)
{
	return oci_reference_parse(text, &(struct oci_reference){0});
}

static bool identity_valid(const char *text)
{
	struct file_identity identity;

	return file_identity_parse(text, &identity);
}

static bool revision_valid(const char *text)
{
	return is_word(text, 255, "-_./+=@");
}

static bool option_valid(const char *text)
{
	return is_word(text, 1000, "-_./:");
}

static bool url_valid(const char *text)
{
	return http_url_wrong(text) == NULL;
}

static bool prefix_valid(const char *text)
{
	return strlen(text) <= 1024;
}

static bool directory_valid(const char *text)
{
	if (strlen(text) > 1024)
		return false;
	text += *text == '/';
	for (size_t n; *text; text += n + (text[n] != 0)) {
		n = strcspn(text, "/");
		if (n <= 2 && strncmp(text, "..", n) == 0)
			return false;
	}
	return true;
}

static bool time_valid(const char *text)
{
	return dataset_time_parse(text) > 0;
}

static bool region_valid(const char *text)
{
	return is_word(text, 63, "-_");
}

static bool glob_valid(const char *text)
{
	return glob_error(text) == NULL;
}

static const struct text_form {
	const char *name, *right;
	bool (*valid)(const char *text);
} text_forms[] = {
#define X(name, characters, pattern, right) {#name, right, name##_valid},
	TEXT_FORMS(X)
#undef X
};

int field_text(enum field_id id, const char *text, struct err *err)
{
	const char *form = field_get(id)->words;

	for (const struct text_form *f = text_forms; form && f < text_forms + LENGTH(text_forms); f++)
		if (f->name[0] == form[0] && strcmp(f->name, form) == 0 && !f->valid(text))
			return err_set(err, -EINVAL, "\"%.64s\" is not %s", text, f->right);
	return 0;
}

/* ---- where a value lies ---- */

static struct snapshot_policy *last_policy(struct dataset *d)
{
	CHECK(d->snapshot_count);
	return &d->snapshots[d->snapshot_count - 1];
}

static char **text_slot(struct dataset *d, struct dataset_source *s, enum field_id id)
{
	switch ((int)id) {
	case F_NAME:
		return &d->name;
	case F_NAMESPACE:
		return &d->namespace_;
	case F_MOUNT_PATH:
		return &s->mount_path;
	case F_BUCKET:
		return &s->s3.bucket;
	case F_PREFIX:
		return &s->s3.prefix;
	case F_REGION:
		return &s->s3.region;
	case F_ENDPOINT:
		return &s->s3.endpoint;
	case F_PROFILE_NAME:
		return &s->s3.profile;
	case F_ROLE_ARN:
		return &s->s3.role_arn;
	case F_EXTERNAL_ID:
		return &s->s3.external_id;
	case F_CA_SECRET_NAME:
		return &s->s3.ca_secret;
	case F_PROXY:
		return &s->s3.proxy;
	case F_HTTP_URL:
		return &s->http.url;
	case F_FILE_PATH:
		return &s->file.path;
	case F_WRITE_ENCRYPTION:
		return &d->write.defaults.encryption;
	case F_WRITE_ENCRYPTION_KEY:
		return &d->write.defaults.encryption_key;
	case F_WRITE_STORAGE_CLASS:
		return &d->write.defaults.storage_class;
	case F_SYNC_QUEUE:
		return &d->sync.queue;
	case F_GATEWAY_BUCKET:
		return &d->gateway.bucket;
	case F_GATEWAY_PREFIX:
		return &d->gateway.prefix;
	case F_WRITE_ACL:
		return &d->write.defaults.acl;
	case F_SOURCE_SNAPSHOT:
		return &s->snapshot;
	case F_SOURCE_AT:
		return &s->at;
	case F_SNAPSHOT_ENCRYPTION_KEY:
		return &last_policy(d)->encryption_key;
	case F_SNAPSHOT_NAME:
		return &last_policy(d)->name;
	case F_SNAPSHOT_SCHEDULE:
		return &last_policy(d)->schedule;
	case F_SNAPSHOT_PATH:
		return &last_policy(d)->path;
	case F_SECRET_NAME:
	case F_SERVICE_ACCOUNT:
		return &s->secret;
	default:
		return NULL;
	}
}

static struct freshness_rule *last_rule(struct dataset *d)
{
	CHECK(d->freshness.rule_count);
	return &d->freshness.rules[d->freshness.rule_count - 1];
}

static struct dataset_list *list_slot(struct dataset *d, struct dataset_source *s, enum field_id id)
{
	switch ((int)id) {
	case F_INCLUDE:
		return &s->include;
	case F_EXCLUDE:
		return &s->exclude;
	case F_SYNC_PATHS:
		return &d->sync.paths;
	case F_WRITE_COMMIT_FILES:
		return &d->write.commit_files;
	case F_WRITE_COMMIT_DIRECTORIES:
		return &d->write.commit_directories;
	case F_WRITE_STREAM_FILES:
		return &d->write.stream_files;
	case F_WRITE_ATOMIC_FILES:
		return &d->write.atomic_files;
	case F_WRITE_SCOPES:
		return &d->write.scopes;
	case F_RULE_PATHS:
		return &last_rule(d)->paths;
	case F_PRELOAD_PATHS:
		return &d->preload.paths;
	default:
		CHECK(false); /* a list of the table without a place here */
		return NULL;
	}
}

static void put_number(struct dataset *d, struct dataset_source *s, enum field_id id, int64_t v)
{
	switch ((int)id) {
	case F_ADDRESSING:
		s->s3.addressing = (enum source_addressing)v;
		break;
	case F_CONNECTIONS:
		s->s3.connections = (uint32_t)v;
		break;
	case F_REQUESTER_PAYS:
		s->s3.requester_pays = v != 0;
		break;
	case F_SKIP_ARCHIVED:
		s->s3.skip_archived = v != 0;
		break;
	case F_REQUESTS_PER_SECOND:
	case F_SOURCE_REQUESTS:
		s->s3.requests_per_second =
			MIN(s->s3.requests_per_second - 1, (uint64_t)v - 1) + 1; /* 0 is no limit */
		break;
	case F_BANDWIDTH:
	case F_SOURCE_BANDWIDTH:
		s->s3.bandwidth = MIN(s->s3.bandwidth - 1, (uint64_t)v - 1) + 1;
		break;
	case F_SYMLINKS:
		s->file.symlinks = (enum source_symlinks)v;
		break;
	case F_HTTP_INDEX:
		s->http.index = (enum source_index)v;
		break;
	case F_SOURCE_INCOMPLETE:
		s->allows_incomplete = v != 0;
		break;
	case F_ANONYMOUS:
		s->anonymous = v != 0;
		break;
	case F_TIMEOUT:
		s->timeout_ns = v;
		s->has_timeout = true;
		break;
	case F_VERSION:
		d->version = (uint64_t)v;
		d->version_tag[0] = 0;
		break;
	case F_SYNC_MODE:
		d->sync.mode = (enum sync_mode)v;
		break;
	case F_SYNC_WEBHOOK:
		d->sync.webhook = v != 0;
		break;
	case F_SYNC_INTERVAL:
		d->sync.interval_ns = v;
		d->sync.never = v == 0;
		break;
	case F_FRESHNESS_PRESET:
		d->freshness.for_tables = v != 0;
		break;
	case F_LISTINGS:
	case F_ATTRIBUTES:
	case F_MISSES:
		d->freshness.lifetimes_ns[id - F_LISTINGS] = v;
		break;
	case F_RULE_LISTINGS:
	case F_RULE_ATTRIBUTES:
	case F_RULE_MISSES:
		last_rule(d)->lifetimes_ns[id - F_RULE_LISTINGS] = v;
		break;
	case F_GATEWAY_HEADERS:
		d->gateway.hides_headers = v != 0;
		break;
	case F_TAGS_LIMIT:
		d->automatic_tags.limit = (uint32_t)v;
		break;
	case F_TAGS_TTL:
		d->automatic_tags.ttl_ns = v;
		break;
	case F_RETENTION_VERSIONS:
		d->retention.versions = (uint32_t)v;
		break;
	case F_RETENTION_AGE:
		d->retention.age_ns = v;
		break;
	case F_QUOTA:
		d->cache.quota_bytes = (uint64_t)v;
		break;
	case F_FLOOR:
		d->cache.floor_bytes = (uint64_t)v;
		break;
	case F_WEIGHT:
		d->cache.weight = (uint32_t)v;
		break;
	case F_PLACEMENT:
		d->cache.placement = (Larder__V1__CachePolicy__Placement)v;
		break;
	case F_REPLICAS:
		d->cache.replicas = (uint32_t)v;
		break;
	case F_SPAN:
		d->cache.span_bytes = (uint64_t)v;
		break;
	case F_SHARE_NODE_SOURCES:
		d->cache.share_node_sources = v != 0;
		d->cache.has_share_node_sources = true;
		break;
	case F_BACKGROUND_LOAD:
		d->cache.background_load = (uint8_t)v;
		break;
	case F_PIN:
		d->cache.pin = v != 0;
		break;
	case F_TTL:
		d->cache.ttl_ns = v;
		break;
	case F_PRELOAD_BANDWIDTH:
		d->preload.bandwidth = (uint64_t)v;
		break;
	case F_WRITE_MODE:
		d->write.mode = (enum write_mode)v;
		break;
	case F_WRITE_REPLICAS:
		d->write.replicas = (uint32_t)v;
		break;
	case F_WRITE_BANDWIDTH:
		d->write.bandwidth = (uint64_t)v;
		break;
	case F_WRITE_METADATA_LIMIT:
		d->write.metadata_limit = (uint64_t)v;
		break;
	case F_WRITE_EXCLUSIVE:
		d->write.exclusive = v != 0;
		break;
	case F_READ_POSIX_METADATA:
	case F_WRITE_READ_POSIX_METADATA:
		d->access.stored_modes |= v != 0;
		d->access.skips_links |= v == 0;
		d->write.skips_posix_metadata |= v == 0;
		break;
	case F_WRITE_CACHE:
		d->write.cache = v != 0;
		break;
	case F_SNAPSHOT_METHOD:
		last_policy(d)->by_versions = v != 0;
		break;
	case F_SNAPSHOT_MAX_BYTES:
		last_policy(d)->max_bytes = (uint64_t)v;
		break;
	case F_SNAPSHOT_CONSISTENCY:
		last_policy(d)->per_file = v != 0;
		break;
	case F_SNAPSHOT_KEEP:
		last_policy(d)->keep = (uint32_t)v;
		break;
	case F_UID:
		d->access.uid = (uint32_t)v;
		break;
	case F_GID:
		d->access.gid = (uint32_t)v;
		break;
	case F_MODE:
		d->access.mode = (uint16_t)v;
		break;
	case F_PROFILE:
		d->volume.profile = (Larder__V1__Volume__Profile)v;
		break;
	case F_OPEN_WAIT:
		d->volume.open_wait_ns = v;
		break;
	case F_PIN_VERSION:
		d->volume.pin = v != 0;
		break;
	case F_DIRECT_READS:
		d->volume.direct_reads = v != 0;
		break;
	case F_NOEXEC:
		d->volume.noexec = v != 0;
		break;
	default: /* nothing that masters or nodes act on */
		break;
	}
}

static struct dataset_source *source_at(struct dataset *d, size_t source, enum field_id id)
{
	if (!field_of_source(id))
		return NULL;
	CHECK(source < d->source_count);
	return &d->sources[source];
}

/* ---- assigning ---- */

/* The form that is kept: a prefix ends in a slash, endpoints and folders do not. */
static char *normal_text(enum field_id id, const char *text)
{
	enum source_setting setting = dataset_setting_by_field(id);

	text += (id == F_PVC_PATH || id == F_SNAPSHOT_PATH || id == F_SOURCE_SNAPSHOT) && *text == '/';
	size_t len = strlen(text);
	if (id == F_SERVICE_ACCOUNT)
		return mem_printf(DATASET_ACCOUNT_PREFIX "%s", text);
	if ((id == F_PREFIX || id == F_GATEWAY_PREFIX || id == F_SOURCE_SNAPSHOT ||
	     setting == SOURCE_PREFIX) &&
	    len > 0 && text[len - 1] != '/')
		return mem_printf("%s/", text);
	while ((id == F_ENDPOINT || setting == SOURCE_ENDPOINT || id == F_FILE_PATH ||
		id == F_SNAPSHOT_PATH) &&
	       len > 1 && text[len - 1] == '/')
		len--;
	return mem_strndup(text, len);
}

static int assign_text(struct dataset *d, size_t source, enum field_id id, const char *text, struct err *err)
{
	char **slot = text_slot(d, source_at(d, source, id), id);
	int r = field_text(id, text, err);
	if (r != 0 || !slot)
		return r;
	if (id == F_SOURCE_SNAPSHOT && !text[*text == '/'])
		return err_set(err, -EINVAL, "the name of a snapshot is missing");
	if (*slot && (id == F_SECRET_NAME || id == F_SERVICE_ACCOUNT))
		return err_set(err, -EINVAL, "a source has secretRef or serviceAccountName, not both");
	char *copy = normal_text(id, text);
	if (!copy)
		return err_set(err, -ENOMEM, "out of memory");
	(void)mem_free(*slot);
	*slot = copy;
	return 0;
}

/* Sets a setting of any type, or adds an item to one that is a list. */
static int assign_setting(struct dataset_source *s, enum field_id id, const char *text, struct err *err)
{
	const struct field *f = field_get(id);
	char **slot = &s->setting[dataset_setting_by_field(id)];
	const char *list = f->type == FIELD_TYPE_TEXTS ? *slot : NULL;
	int64_t place, items = 0;
	int r = f->type == FIELD_TYPE_ENUM ? field_enum(id, text, &place, err) : field_text(id, text, err);

	if (r != 0)
		return r;
	for (const char *p = list; p; p = strchr(p + 1, ' '))
		if (++items == f->max)
			return err_set(err, -EINVAL, "has more than %d items", (int)f->max);
	CLEANUP(free_str) char *item = normal_text(id, text);
	char *value = item && list ? mem_printf("%s %s", list, item) : TAKE(item);
	if (!value)
		return err_set(err, -ENOMEM, "out of memory");
	(void)mem_free(*slot);
	*slot = value;
	return 0;
}

int dataset_assign_number(struct dataset *d, size_t source, enum field_id id, int64_t v, struct err *err)
{
	int r = field_number_check(id, v, err);
	if (r == 0)
		put_number(d, source_at(d, source, id), id, v);
	return r;
}

int dataset_assign(struct dataset *d, size_t source, enum field_id id, const char *text, struct err *err)
{
	int64_t v;
	int r;

	if (dataset_setting_by_field(id) < SOURCE_SETTINGS)
		return assign_setting(&d->sources[source], id, text, err);
	if (field_get(id)->type == FIELD_TYPE_TEXT)
		return assign_text(d, source, id, text, err);
	if (id == F_VERSION && tag_name_check(text, NULL) == 0) {
		(void)snprintf(d->version_tag, sizeof d->version_tag, "%s", text);
		d->version = VERSION_OF_MISSING_TAG;
		return 0;
	}
	r = field_get(id)->type == FIELD_TYPE_ENUM ? field_enum(id, text, &v, err)
						   : field_number(id, text, &v, err);
	if (r == 0)
		put_number(d, source_at(d, source, id), id, v);
	return r;
}

int dataset_list_add(struct dataset_list *l, const char *text, size_t max)
{
	if (l->count >= max)
		return -E2BIG;
	char **items = mem_resize(l->items, l->count + 1, sizeof *items);
	if (!items)
		return -ENOMEM;
	l->items = items;
	l->items[l->count] = mem_strdup(text);
	if (!l->items[l->count])
		return -ENOMEM;
	l->count++;
	return 0;
}

static int add_tier(struct dataset *d, const char *text, struct err *err)
{
	int64_t place;
	int r = field_enum(F_TIERS, text, &place, err);
	if (r != 0)
		return r;
	enum dataset_tier tier = place == 0 ? DATASET_TIER_NVME : DATASET_TIER_DRAM;
	for (size_t i = 0; i < d->cache.tier_count; i++)
		if (d->cache.tiers[i] == tier)
			return err_set(err, -EINVAL, "%s is listed twice", text);
	d->cache.tiers[d->cache.tier_count++] = tier;
	return 0;
}

static int add_selector(struct dataset *d, const char *label, struct err *err)
{
	if (!label_is_valid(label))
		return err_set(err, -EINVAL, "\"%.64s\" is not a valid node label", label);
	int r = dataset_list_add(&d->cache.node_selector, label, LABELS_PER_NODE_MAX);
	if (r == -E2BIG)
		return err_set(err, -EINVAL, "has more than %d labels", LABELS_PER_NODE_MAX);
	return r ? err_set(err, r, "out of memory") : 0;
}

int dataset_assign_item(struct dataset *d, size_t source, enum field_id id, const char *text, struct err *err)
{
	if (dataset_setting_by_field(id) < SOURCE_SETTINGS)
		return assign_setting(&d->sources[source], id, text, err);
	if (id == F_TIERS)
		return add_tier(d, text, err);
	if (id == F_NODE_SELECTOR)
		return add_selector(d, text, err);
	const char *wrong = glob_error(text);
	if (wrong)
		return err_set(err, -EINVAL, "the pattern \"%.64s\" %s", text, wrong);
	int r = dataset_list_add(list_slot(d, source_at(d, source, id), id), text, DATASET_LIST_MAX);
	if (r == -E2BIG)
		return err_set(err, -EINVAL, "has more than %d patterns", DATASET_LIST_MAX);
	return r == 0 ? 0 : err_set(err, r, "out of memory");
}

int dataset_assign_kind(struct dataset *d, size_t source, enum field_id id, struct err *err)
{
	struct dataset_source *s = &d->sources[source];
	enum source_kind kind = dataset_store_by_field(id);
	const enum field_id *settings = dataset_store_of(kind)->settings;
	int r = 0;

	if (s->kind && s->kind != kind)
		return err_set(err, -EINVAL, "a source has exactly one store; this one has %s and %s",
			       dataset_store_of(MIN(s->kind, kind))->name,
			       dataset_store_of(MAX(s->kind, kind))->name);
	s->kind = kind;
	for (size_t i = 0; r == 0 && i < SOURCE_SETTINGS; i++)
		if (settings[i] && !s->setting[i] && field_get(settings[i])->fallback)
			r = assign_setting(s, settings[i], field_get(settings[i])->fallback, err);
	return r;
}

int dataset_note_unacted(struct dataset *d, const char *path)
{
	return dataset_list_add(&d->unacted, path, FIELD_COUNT * DATASET_SOURCES_MAX);
}

/* ---- making ---- */

static int assign_defaults(struct dataset *d, size_t source, bool of_source)
{
	for (size_t i = 0; i < F_CQ_API_VERSION; i++) { /* where another kind's fields begin */
		enum field_id id = (enum field_id)i;
		const char *fallback = field_get(id)->fallback;
		if (!fallback || field_of_source(id) != of_source ||
		    dataset_setting_by_field(id) < SOURCE_SETTINGS)
			continue;
		int r = dataset_assign(d, source, id, fallback, NULL);
		CHECK(r == 0 || r == -ENOMEM); /* the table's own defaults are valid */
		if (r != 0)
			return r;
	}
	return 0;
}

struct dataset *dataset_new(void)
{
	CLEANUP(dataset_free) struct dataset *d = mem_calloc(1, sizeof *d);
	if (!d || assign_defaults(d, 0, false) != 0)
		return NULL;
	for (size_t i = 0; i < LIFETIME_KINDS; i++)
		d->freshness.lifetimes_ns[i] = LIFETIME_UNSET;
	return TAKE(d);
}

int dataset_add_rule(struct dataset *d, struct err *err)
{
	struct freshness *f = &d->freshness;

	if (f->rule_count >= (size_t)field_get(F_RULES)->max)
		return err_set(err, -EINVAL, "has more than %d rules", (int)field_get(F_RULES)->max);
	struct freshness_rule *rules = mem_resize(f->rules, f->rule_count + 1, sizeof *rules);
	if (!rules)
		return err_set(err, -ENOMEM, "out of memory");
	f->rules = rules;
	rules[f->rule_count++] =
		(struct freshness_rule){.lifetimes_ns = {LIFETIME_UNSET, LIFETIME_UNSET, LIFETIME_UNSET}};
	return 0;
}

int dataset_add_source(struct dataset *d, struct err *err)
{
	if (d->source_count >= DATASET_SOURCES_MAX)
		return err_set(err, -EINVAL, "has more than %d sources", DATASET_SOURCES_MAX);
	struct dataset_source *sources = mem_resize(d->sources, d->source_count + 1, sizeof *sources);
	if (!sources)
		return err_set(err, -ENOMEM, "out of memory");
	d->sources = sources;
	sources[d->source_count++] = (struct dataset_source){.timeout_ns = 30 * FIELD_S};
	int r = assign_defaults(d, d->source_count - 1, true);
	return r == 0 ? 0 : err_set(err, r, "out of memory");
}

/* ---- what no single field tells ---- */

static int check_http(const struct dataset_source *s, size_t i, struct err *err)
{
	const char *url = s->http.url;

	if (!url)
		return err_set(err, -EINVAL, "spec.sources[%zu].http.url is missing", i);
	bool folder = url[strlen(url) - 1] == '/';
	if (s->http.index == SOURCE_INDEX_NGINX && !folder)
		return err_set(err, -EINVAL,
			       "spec.sources[%zu].http.url must end in a slash, because index is Nginx", i);
	if (s->http.index == SOURCE_INDEX_SINGLE && folder)
		return err_set(err, -EINVAL,
			       "spec.sources[%zu].http.url must name a file, because index is Single", i);
	return 0;
}

static int check_settings(const struct dataset_source *s, size_t index, struct err *err)
{
	const enum field_id *settings = dataset_store_of(s->kind)->settings;
	char path[FIELD_PATH_MAX];

	for (size_t i = 0; i < SOURCE_SETTINGS; i++) {
		if (!settings[i] || s->setting[i] || field_get(settings[i])->state != FIELD_NEEDED)
			continue;
		field_path(settings[i], index, path);
		return err_set(err, -EINVAL, "%s is missing", path);
	}
	return 0;
}

static int check_hub(const struct dataset *d, size_t i, struct err *err)
{
	const struct dataset_source *s = &d->sources[i];

	if (!s->setting[SOURCE_PATTERNS])
		return s->setting[SOURCE_CONTAINER]
			       ? 0
			       : err_set(err, -EINVAL, "spec.sources[%zu].huggingFace.repo is missing", i);
	if (s->setting[SOURCE_CONTAINER] || s->setting[SOURCE_PREFIX] ||
	    strcmp(s->setting[SOURCE_REPO_TYPE], "Model") != 0 ||
	    strcmp(s->setting[SOURCE_REVISION], HUB_DEFAULT_REVISION) != 0 || s->mount_path[1] ||
	    s->include.count || s->exclude.count)
		return err_set(
			err, -EINVAL,
			"huggingFace.repos cannot be combined with repo, type, revision, prefix, mountPath, include or exclude");
	if (d->source_count > 1 || d->write.enabled)
		return err_set(err, -EINVAL,
			       "huggingFace.repos must be the only source of a read-only Dataset");
	return 0;
}

static int check_store(const struct dataset *d, size_t i, struct err *err)
{
	const struct dataset_source *s = &d->sources[i];

	switch ((int)s->kind) {
	case SOURCE_S3:
		if (!s->s3.bucket)
			return err_set(err, -EINVAL, "spec.sources[%zu].s3.bucket is missing", i);
		if (s->s3.profile && (s->secret || s->anonymous))
			return err_set(err, -EINVAL,
				       "spec.sources[%zu] has both s3.profile and %s; use only one", i,
				       s->secret ? "secretRef" : "anonymous: true");
		if (s->s3.role_arn ? s->anonymous : s->s3.external_id != NULL)
			return err_set(err, -EINVAL, "spec.sources[%zu].s3.%s", i,
				       s->s3.role_arn ? "roleArn cannot be combined with anonymous: true"
						      : "externalId requires roleArn");
		return 0;
	case SOURCE_HTTP:
		return check_http(s, i, err);
	case SOURCE_HF:
		return check_hub(d, i, err);
	case SOURCE_FILE:
		return s->file.path ? 0 : err_set(err, -EINVAL, "spec.sources[%zu].file.path is missing", i);
	default:
		if (s->kind)
			return check_settings(s, i, err);
		return err_set(err, -EINVAL,
			       "spec.sources[%zu] has no store; it needs exactly one of: "
			       "s3, http, file, gcs, azure, hdfs, huggingFace, oci, pvc",
			       i);
	}
}

static int check_source(const struct dataset *d, size_t i, struct err *err)
{
	const struct dataset_source *s = &d->sources[i];

	if (dataset_account_of(s->secret) && s->kind &&
	    (!dataset_store_of(s->kind)->has_identity || s->s3.profile || s->anonymous))
		return err_set(
			err, -EINVAL,
			"spec.sources[%zu].serviceAccountName requires s3, gcs or azure, and cannot be "
			"combined with s3.profile or anonymous: true",
			i);
	int r = check_store(d, i, err);
	if (r != 0)
		return r;
	if (d->sync.mode != SYNC_SNAPSHOT && dataset_store_of(s->kind)->snapshot_only &&
	    !s->setting[SOURCE_PATTERNS])
		return err_set(err, -EINVAL, "spec.sources[%zu].%s needs spec.sync.mode: Snapshot", i,
			       dataset_store_of(s->kind)->name);
	if (s->secret && s->kind == SOURCE_PVC)
		return err_set(err, -EINVAL, "spec.sources[%zu] is a pvc, which takes no secretRef", i);
	if (s->secret && s->anonymous)
		return err_set(err, -EINVAL,
			       "spec.sources[%zu] has both secretRef and anonymous: true; use only one", i);
	for (size_t j = 0; j < i; j++)
		if (strcmp(d->sources[j].mount_path, s->mount_path) == 0)
			return err_set(
				err, -EINVAL,
				"spec.sources[%zu].mountPath \"%s\" is already used by spec.sources[%zu]", i,
				s->mount_path, j);
	return 0;
}

static int check_events(const struct dataset *d, struct err *err)
{
	if (!d->sync.queue && !d->sync.webhook)
		return 0;
	if (d->source_count != 1 || !dataset_store_of(d->sources->kind)->flat)
		return err_set(err, -EINVAL,
			       "spec.sync.events needs exactly one source, of the kind s3, gcs or azure");
	const char *wrong = d->sync.queue ? queue_url_error(d->sources->kind, d->sync.queue) : NULL;
	return wrong ? err_set(err, -EINVAL, "spec.sync.events.queue %s", wrong) : 0;
}

int dataset_check(struct dataset *d, size_t *ret_source, struct err *err)
{
	*ret_source = SIZE_MAX;
	if (!d->name)
		return err_set(err, -EINVAL, "metadata.name is missing");
	if (d->source_count == 0 && write_mode_has_store(d->write.mode))
		return err_set(err, -EINVAL, "spec.sources is missing; a Dataset needs at least one source");
	if (dataset_hub_patterns(d))
		d->sync.mode = SYNC_ON_DEMAND;
	/* Mapped weights that are only partly touched would never be complete, and so never be passed through. */
	if (dataset_hub_patterns(d) && !d->volume.open_wait_ns)
		d->volume.open_wait_ns = FIELD_H / 6;
	if (d->sync.mode == SYNC_ON_DEMAND && d->version)
		return err_set(err, -EINVAL,
			       "spec.version needs a listing, which spec.sync.mode: OnDemand does not make");
	for (size_t i = 0; i < d->freshness.rule_count; i++)
		if (!d->freshness.rules[i].paths.count)
			return err_set(err, -EINVAL, "spec.freshness.rules[%zu].paths is empty", i);
	if (d->cache.quota_bytes && d->cache.floor_bytes > d->cache.quota_bytes)
		return err_set(
			err, -EINVAL,
			"spec.cache.floor is %llu bytes and spec.cache.quota %llu; the floor must not exceed the quota",
			(unsigned long long)d->cache.floor_bytes, (unsigned long long)d->cache.quota_bytes);
	if (d->cache.span_bytes % DATASET_STRIPE_BYTES)
		return err_set(err, -EINVAL, "spec.cache.span must be a multiple of 16Mi, such as 128Mi");
	for (size_t i = 0; i < d->source_count; i++) {
		*ret_source = i;
		int r = check_source(d, i, err);
		if (r != 0)
			return r;
	}
	d->write.skips_posix_metadata &= d->write.enabled;
	int r = check_events(d, err);
	if (!r)
		r = dataset_complete_snapshots(d, err);
	if (r)
		*ret_source = SIZE_MAX;
	return !r && d->write.enabled ? dataset_complete_write(d, err) : r;
}
