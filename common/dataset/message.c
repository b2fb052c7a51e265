#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/freshness.h"
#include "common/dataset/secret.h"
#include "common/dataset/snapshot_policy.h"
#include "common/dataset/stores.h"

/* ---- to messages ----
 * A message half made is freed as a whole, so every slot is either empty or owned by the message. */

static int put_text(char **slot, const char *text)
{
	if (!text || !*text)
		return 0; /* the message's own empty string stays */
	char *copy = mem_strdup(text);
	if (copy)
		*slot = copy;
	return copy ? 0 : -ENOMEM;
}

static int put_list(size_t *count, char ***slot, const struct dataset_list *l)
{
	if (l->count == 0)
		return 0;
	*slot = mem_calloc(l->count, sizeof **slot);
	for (size_t i = 0; *slot && i < l->count; i++, ++*count)
		if (!((*slot)[i] = mem_strdup(l->items[i])))
			return -ENOMEM;
	return *slot ? 0 : -ENOMEM;
}

static int put_s3(Larder__V1__Source *m, const struct dataset_source *s)
{
	Larder__V1__S3Source *s3 = mem_calloc(1, sizeof *s3);
	if (!s3)
		return -ENOMEM;
	larder__v1__s3_source__init(s3);
	m->store_case = LARDER__V1__SOURCE__STORE_S3;
	m->s3 = s3;
	s3->addressing = (Larder__V1__S3Source__Addressing)s->s3.addressing;
	s3->connections = s->s3.connections;
	s3->requests_per_second = s->s3.requests_per_second;
	s3->bandwidth = s->s3.bandwidth;
	s3->requester_pays = s->s3.requester_pays;
	s3->skip_archived = s->s3.skip_archived;
	int r = put_text(&s3->bucket, s->s3.bucket);
	if (r == 0)
		r = put_text(&s3->prefix, s->s3.prefix);
	if (r == 0)
		r = put_text(&s3->region, s->s3.region);
	if (r == 0)
		r = put_text(&s3->profile, s->s3.profile);
	if (r == 0)
		r = put_text(&s3->role_arn, s->s3.role_arn);
	if (r == 0)
		r = put_text(&s3->external_id, s->s3.external_id);
	if (r == 0)
		r = put_text(&s3->ca_secret, s->s3.ca_secret);
	if (r == 0)
		r = put_text(&s3->proxy, s->s3.proxy);
	return r == 0 ? put_text(&s3->endpoint, s->s3.endpoint) : r;
}

static int put_http(Larder__V1__Source *m, const struct dataset_source *s)
{
	Larder__V1__HttpSource *http = mem_calloc(1, sizeof *http);
	if (!http)
		return -ENOMEM;
	larder__v1__http_source__init(http);
	m->store_case = LARDER__V1__SOURCE__STORE_HTTP;
	m->http = http;
	http->index = (Larder__V1__HttpSource__Index)s->http.index;
	return put_text(&http->url, s->http.url);
}

static int put_file(Larder__V1__Source *m, const struct dataset_source *s)
{
	Larder__V1__FileSource *file = mem_calloc(1, sizeof *file);
	if (!file)
		return -ENOMEM;
	larder__v1__file_source__init(file);
	m->store_case = LARDER__V1__SOURCE__STORE_FILE;
	m->file = file;
	file->symlinks = (Larder__V1__FileSource__Symlinks)s->file.symlinks;
	return put_text(&file->path, s->file.path);
}

static int add_setting(struct dataset_list *list, const struct field *f, const char *value)
{
	int r = 0;

	for (size_t len; r == 0 && *value; value += len + (value[len] != 0)) {
		len = f->type == FIELD_TYPE_TEXTS ? strcspn(value, " ") : strlen(value);
		CLEANUP(free_str)
		char *pair = mem_printf("%s=%.*s", strrchr(f->path, '.') + 1, (int)len, value);
		r = pair ? dataset_list_add(list, pair, DATASET_LIST_MAX) : -ENOMEM;
	}
	return r;
}

static int put_settings(Larder__V1__Source *m, const struct dataset_source *s)
{
	const struct dataset_store *store = dataset_store_of(s->kind);
	struct dataset_list list = {0};

	m->other = mem_alloc(sizeof *m->other);
	if (!m->other)
		return -ENOMEM;
	larder__v1__store_source__init(m->other);
	m->store_case = LARDER__V1__SOURCE__STORE_OTHER;
	int r = put_text(&m->other->kind, store->name);
	for (size_t i = 0; r == 0 && i < SOURCE_SETTINGS; i++)
		if (s->setting[i])
			r = add_setting(&list, field_get(store->settings[i]), s->setting[i]);
	m->other->settings = list.items;
	m->other->n_settings = list.count;
	return r;
}

static int put_source(Larder__V1__Source *m, const struct dataset_source *s)
{
	m->anonymous = s->anonymous;
	m->allow_incomplete = s->allows_incomplete;
	m->timeout_ns = s->has_timeout ? s->timeout_ns : 0;
	m->requests_per_second = s->kind == SOURCE_S3 ? 0 : s->s3.requests_per_second;
	m->bandwidth = s->kind == SOURCE_S3 ? 0 : s->s3.bandwidth;
	int r = s->kind == SOURCE_S3     ? put_s3(m, s)
		: s->kind == SOURCE_HTTP ? put_http(m, s)
		: s->kind == SOURCE_FILE ? put_file(m, s)
					 : put_settings(m, s);
	if (r == 0)
		r = put_text(&m->mount_path, s->mount_path);
	if (r == 0)
		r = put_text(&m->secret, s->secret);
	if (r == 0)
		r = put_text(&m->snapshot, s->snapshot);
	if (r == 0)
		r = put_text(&m->at, s->at);
	if (r == 0)
		r = put_list(&m->n_include, &m->include, &s->include);
	return r == 0 ? put_list(&m->n_exclude, &m->exclude, &s->exclude) : r;
}

static int put_sources(Larder__V1__Dataset *m, const struct dataset *d)
{
	int r = 0;

	m->sources = mem_calloc(d->source_count, sizeof *m->sources);
	if (!m->sources)
		return -ENOMEM;
	for (size_t i = 0; i < d->source_count && r == 0; i++) {
		Larder__V1__Source *source = mem_calloc(1, sizeof *source);
		if (!source)
			return -ENOMEM;
		larder__v1__source__init(source);
		m->sources[m->n_sources++] = source;
		r = put_source(source, &d->sources[i]);
	}
	return r;
}

static int put_snapshot_policy(Larder__V1__Dataset *m, const struct snapshot_policy *from)
{
	Larder__V1__SnapshotPolicy *to = mem_alloc(sizeof *to);

	if (!to)
		return -ENOMEM;
	larder__v1__snapshot_policy__init(to);
	m->snapshots[m->n_snapshots++] = to;
	to->method = (Larder__V1__SnapshotPolicy__Method)from->by_versions;
	to->consistency = (Larder__V1__SnapshotPolicy__Consistency)from->per_file;
	to->max_bytes = from->max_bytes;
	to->keep = from->keep;
	to->destination = mem_alloc(sizeof *to->destination);
	if (!to->destination)
		return -ENOMEM;
	larder__v1__source__init(to->destination);
	int r = put_source(to->destination, from->store->sources);
	if (r == 0)
		r = put_text(&to->name, from->name);
	if (r == 0)
		r = put_text(&to->schedule, from->schedule);
	if (r == 0)
		r = put_text(&to->encryption_key, from->encryption_key);
	return r ? r : put_text(&to->path, from->path);
}

static int put_snapshot_policies(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->snapshots = mem_calloc(d->snapshot_count, sizeof *m->snapshots);
	int r = m->snapshots ? 0 : -ENOMEM;

	for (size_t i = 0; r == 0 && i < d->snapshot_count; i++)
		r = put_snapshot_policy(m, &d->snapshots[i]);
	return r;
}

static int put_cache(Larder__V1__Dataset *m, const struct dataset *d)
{
	Larder__V1__CachePolicy *cache = mem_calloc(1, sizeof *cache);
	if (!cache)
		return -ENOMEM;
	larder__v1__cache_policy__init(cache);
	m->cache = cache;
	cache->quota_bytes = d->cache.quota_bytes;
	cache->floor_bytes = d->cache.floor_bytes;
	cache->weight = d->cache.weight_limit ? MIN(d->cache.weight, d->cache.weight_limit) : d->cache.weight;
	cache->pin = d->cache.pin;
	cache->placement = d->cache.placement;
	cache->replicas = d->cache.replicas;
	cache->span_bytes = d->cache.span_bytes;
	cache->share_node_sources = d->cache.share_node_sources;
	cache->never_share_node_sources = d->cache.has_share_node_sources && !d->cache.share_node_sources;
	cache->background_load = d->cache.background_load;
	if (put_list(&cache->n_node_selector, &cache->node_selector, &d->cache.node_selector))
		return -ENOMEM;
	cache->ttl_ns = d->cache.ttl_ns;
	if (d->cache.tier_count == 0)
		return 0;
	cache->tiers = mem_calloc(d->cache.tier_count, sizeof *cache->tiers);
	if (!cache->tiers)
		return -ENOMEM;
	cache->n_tiers = d->cache.tier_count;
	for (size_t i = 0; i < d->cache.tier_count; i++)
		cache->tiers[i] = (Larder__V1__Tier)d->cache.tiers[i];
	return 0;
}

static int put_sync(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->sync = mem_calloc(1, sizeof *m->sync);
	if (!m->sync)
		return -ENOMEM;
	larder__v1__sync__init(m->sync);
	m->sync->mode = (Larder__V1__Sync__Mode)d->sync.mode;
	m->sync->interval_ns = d->sync.interval_ns;
	m->sync->never = d->sync.never;
	m->sync->webhook = d->sync.webhook;
	int r = put_text(&m->sync->queue, d->sync.queue);
	return r ? r : put_list(&m->sync->n_paths, &m->sync->paths, &d->sync.paths);
}

static int put_lifetimes(size_t *count, int64_t **slot, const int64_t lifetimes_ns[LIFETIME_KINDS])
{
	*slot = mem_dup(lifetimes_ns, LIFETIME_KINDS * sizeof *lifetimes_ns);
	*count = *slot ? LIFETIME_KINDS : 0;
	return *slot ? 0 : -ENOMEM;
}

static int put_rule(Larder__V1__Freshness *m, const struct freshness_rule *from)
{
	Larder__V1__Freshness__Rule *rule = mem_alloc(sizeof *rule);

	if (!rule)
		return -ENOMEM;
	larder__v1__freshness__rule__init(rule);
	m->rules[m->n_rules++] = rule;
	int r = put_list(&rule->n_paths, &rule->paths, &from->paths);
	return r ? r : put_lifetimes(&rule->n_lifetimes_ns, &rule->lifetimes_ns, from->lifetimes_ns);
}

static int put_freshness(Larder__V1__Dataset *m, const struct freshness *from)
{
	Larder__V1__Freshness *to = m->freshness = mem_alloc(sizeof *to);

	if (!to)
		return -ENOMEM;
	larder__v1__freshness__init(to);
	to->preset = (Larder__V1__Freshness__Preset)from->for_tables;
	if (from->rule_count && !(to->rules = mem_calloc(from->rule_count, sizeof *to->rules)))
		return -ENOMEM;
	int r = put_lifetimes(&to->n_lifetimes_ns, &to->lifetimes_ns, from->lifetimes_ns);
	for (size_t i = 0; r == 0 && i < from->rule_count; i++)
		r = put_rule(to, &from->rules[i]);
	return r;
}

static int put_gateway(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->gateway = mem_alloc(sizeof *m->gateway);
	if (!m->gateway)
		return -ENOMEM;
	larder__v1__gateway_policy__init(m->gateway);
	m->gateway->hides_headers = d->gateway.hides_headers;
	int r = put_text(&m->gateway->bucket, d->gateway.bucket);
	return r ? r : put_text(&m->gateway->prefix, d->gateway.prefix);
}

static int put_retention(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->retention = mem_calloc(1, sizeof *m->retention);
	if (!m->retention)
		return -ENOMEM;
	larder__v1__retention__init(m->retention);
	m->retention->versions = d->retention.versions;
	m->retention->age_ns = d->retention.age_ns;
	return 0;
}

static int put_preload(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->preload = mem_calloc(1, sizeof *m->preload);
	if (!m->preload)
		return -ENOMEM;
	larder__v1__preload__init(m->preload);
	m->preload->enabled = d->preload.enabled;
	m->preload->bandwidth = d->preload.bandwidth;
	return put_list(&m->preload->n_paths, &m->preload->paths, &d->preload.paths);
}

static int put_access_and_volume(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->access = mem_calloc(1, sizeof *m->access);
	if (!m->access)
		return -ENOMEM;
	larder__v1__access__init(m->access);
	m->access->uid = d->access.uid;
	m->access->gid = d->access.gid;
	m->access->mode = d->access.mode;
	m->access->stored_modes = d->access.stored_modes;
	m->access->skips_links = d->access.skips_links;
	m->volume = mem_calloc(1, sizeof *m->volume);
	if (!m->volume)
		return -ENOMEM;
	larder__v1__volume__init(m->volume);
	m->volume->profile = d->volume.profile;
	m->volume->open_wait_ns = d->volume.open_wait_ns;
	m->volume->noexec = d->volume.noexec;
	m->volume->direct_reads = d->volume.direct_reads;
	m->volume->pin = d->volume.pin;
	return 0;
}

static int put_write(Larder__V1__Dataset *m, const struct dataset *d)
{
	m->write = mem_alloc(sizeof *m->write);
	if (!m->write)
		return -ENOMEM;
	larder__v1__write_policy__init(m->write);
	m->write->mode = (Larder__V1__WritePolicy__Mode)d->write.mode;
	/* Only the default of WriteBack depends on the cluster. */
	m->write->replicas =
		d->write.mode == WRITE_SCRATCH && d->write.default_replicas ? 0 : d->write.replicas;
	m->write->drop_uploaded = !d->write.cache;
	m->write->namespace_id = d->write.namespace_id;
	m->write->exclusive = d->write.exclusive;
	m->write->skips_posix_metadata = d->write.skips_posix_metadata;
	m->write->bandwidth = d->write.bandwidth;
	m->write->metadata_limit = d->write.metadata_limit;
	m->write->quota_metadata_limit = d->write.quota_metadata_limit;
	int r = put_text(&m->write->encryption, d->write.defaults.encryption);
	if (r == 0)
		r = put_text(&m->write->quota, d->write.quota);
	if (r == 0)
		r = put_text(&m->write->encryption_key, d->write.defaults.encryption_key);
	if (r == 0)
		r = put_text(&m->write->storage_class, d->write.defaults.storage_class);
	if (r == 0)
		r = put_text(&m->write->acl, d->write.defaults.acl);
	if (r == 0)
		r = put_list(&m->write->n_stream_files, &m->write->stream_files, &d->write.stream_files);
	if (r == 0)
		r = put_list(&m->write->n_atomic_files, &m->write->atomic_files, &d->write.atomic_files);
	if (r == 0)
		r = put_list(&m->write->n_scopes, &m->write->scopes, &d->write.scopes);
	if (r == 0)
		r = put_list(&m->write->n_commit_directories, &m->write->commit_directories,
			     &d->write.commit_directories);
	return r ? r : put_list(&m->write->n_commit_files, &m->write->commit_files, &d->write.commit_files);
}

static int put_version(Larder__V1__Dataset *m, const struct dataset *d)
{
	char *text = d->version_tag[0] ? mem_strdup(d->version_tag)
		     : d->version      ? mem_printf("%llu", (unsigned long long)d->version)
				       : mem_strdup("Latest");
	if (!text)
		return -ENOMEM;
	m->version = text;
	if (!d->automatic_tags.enabled)
		return 0;
	m->automatic_tags = mem_calloc(1, sizeof *m->automatic_tags);
	if (!m->automatic_tags)
		return -ENOMEM;
	larder__v1__automatic_tags__init(m->automatic_tags);
	m->automatic_tags->limit = d->automatic_tags.limit;
	m->automatic_tags->ttl_ns = d->automatic_tags.ttl_ns;
	return 0;
}

int dataset_to_message(const struct dataset *d, Larder__V1__Dataset **ret)
{
	Larder__V1__Dataset *m = mem_calloc(1, sizeof *m);
	if (!m)
		return -ENOMEM;
	larder__v1__dataset__init(m);
	m->generation = d->generation;
	int r = put_text(&m->namespace_, d->namespace_);
	if (r == 0)
		r = put_text(&m->name, d->name);
	if (r == 0)
		r = put_text(&m->namespace_uid, d->namespace_uid);
	if (r == 0)
		r = put_text(&m->unfilled, d->unfilled);
	if (r == 0)
		r = put_version(m, d);
	if (r == 0)
		r = put_sources(m, d);
	if (r == 0)
		r = put_sync(m, d);
	if (r == 0 && freshness_is_set(&d->freshness))
		r = put_freshness(m, &d->freshness);
	if (r == 0 && (d->gateway.bucket || d->gateway.prefix || d->gateway.hides_headers))
		r = put_gateway(m, d);
	if (r == 0)
		r = put_retention(m, d);
	if (r == 0)
		r = put_cache(m, d);
	if (r == 0)
		r = put_preload(m, d);
	if (r == 0 && d->write.enabled)
		r = put_write(m, d);
	if (r == 0 && d->snapshot_count)
		r = put_snapshot_policies(m, d);
	if (r == 0)
		r = put_access_and_volume(m, d);
	if (r == 0)
		r = put_list(&m->n_unacted, &m->unacted, &d->unacted);
	if (r != 0) {
		larder__v1__dataset__free_unpacked(m, NULL);
		return r;
	}
	*ret = m;
	return 0;
}

static int put_value(Larder__V1__Credential *m, const char *key, const char *value)
{
	Larder__V1__KeyValue *kv = mem_calloc(1, sizeof *kv);
	if (!kv)
		return -ENOMEM;
	larder__v1__key_value__init(kv);
	m->data[m->n_data++] = kv;
	kv->value.data = mem_dup(value, strlen(value));
	if (!kv->value.data)
		return -ENOMEM;
	kv->value.len = strlen(value);
	return put_text(&kv->key, key);
}

int secret_to_message(const struct secret *s, Larder__V1__Credential **ret)
{
	Larder__V1__Credential *m = mem_calloc(1, sizeof *m);
	if (!m)
		return -ENOMEM;
	larder__v1__credential__init(m);
	m->data = mem_calloc(SECRET_KEY_COUNT, sizeof *m->data);
	int r = m->data ? put_text(&m->namespace_, s->namespace_) : -ENOMEM;
	if (r == 0)
		r = put_text(&m->secret, s->name);
	for (size_t i = 0; i < SECRET_KEY_COUNT && r == 0; i++)
		if (s->value[i])
			r = put_value(m, secret_key_name((enum secret_key)i), s->value[i]);
	if (r != 0)
		(void)secret_message_free(m);
	else
		*ret = m;
	return r;
}

Larder__V1__Credential *secret_message_free(Larder__V1__Credential *m)
{
	if (!m)
		return NULL;
	for (size_t i = 0; m->data && i < m->n_data; i++)
		if (m->data[i]->value.data)
			explicit_bzero(m->data[i]->value.data, m->data[i]->value.len);
	larder__v1__credential__free_unpacked(m, NULL);
	return NULL;
}

/* ---- from messages ---- */

struct taking {
	struct dataset *d;
	size_t source;
	struct err *err;
	int status; /* the first failure; nothing is taken after it */
};

static void named(struct taking *t, enum field_id id, int status)
{
	char path[FIELD_PATH_MAX];

	t->status = status;
	if (status == 0)
		return;
	field_path(id, t->source, path);
	(void)err_wrap(t->err, status, "%s", path);
}

static void take_text(struct taking *t, enum field_id id, const char *text)
{
	if (t->status == 0 && text && *text)
		named(t, id, dataset_assign(t->d, t->source, id, text, t->err));
}

static void take_number(struct taking *t, enum field_id id, uint64_t v)
{
	if (t->status == 0 && v != 0)
		named(t, id,
		      dataset_assign_number(t->d, t->source, id, v > INT64_MAX ? INT64_MAX : (int64_t)v,
					    t->err));
}

static void take_duration(struct taking *t, enum field_id id, int64_t v)
{
	if (t->status == 0 && v != 0)
		named(t, id, dataset_assign_number(t->d, t->source, id, v, t->err));
}

static void take_list(struct taking *t, enum field_id id, size_t count, char *const *items)
{
	for (size_t i = 0; i < count && t->status == 0; i++)
		named(t, id, dataset_assign_item(t->d, t->source, id, items[i], t->err));
}

static void take_settings(struct taking *t, const Larder__V1__StoreSource *m)
{
	enum field_id store = field_find(FIELDS_OF_DATASET, "spec.sources[]", m->kind);

	if (!dataset_store_by_field(store)) {
		t->status = err_set(t->err, -ERR_UNSUPPORTED, "this version does not support %.40s sources",
				    m->kind);
		return;
	}
	named(t, store, dataset_assign_kind(t->d, t->source, store, t->err));
	for (size_t i = 0; t->status == 0 && i < m->n_settings; i++) {
		const char *pair = m->settings[i], *value = strchrnul(pair, '=');
		char name[FIELD_PATH_MAX];
		(void)snprintf(name, sizeof name, "%.*s", (int)(value - pair), pair);
		enum field_id id = field_find(FIELDS_OF_DATASET, field_get(store)->path, name);
		if (*value && dataset_setting_by_field(id) < SOURCE_SETTINGS)
			take_text(t, id, value + 1);
		else
			t->status = err_set(t->err, -ERR_UNSUPPORTED,
					    "this version does not support %.40s.%s", m->kind, name);
	}
}

static void take_store(struct taking *t, const Larder__V1__Source *m)
{
	switch ((int)m->store_case) {
	case LARDER__V1__SOURCE__STORE_S3:
		named(t, F_S3, dataset_assign_kind(t->d, t->source, F_S3, t->err));
		take_text(t, F_BUCKET, m->s3->bucket);
		take_text(t, F_PREFIX, m->s3->prefix);
		take_text(t, F_REGION, m->s3->region);
		take_text(t, F_ENDPOINT, m->s3->endpoint);
		take_number(t, F_ADDRESSING, (uint64_t)m->s3->addressing);
		take_number(t, F_CONNECTIONS, m->s3->connections);
		take_number(t, F_REQUESTS_PER_SECOND, m->s3->requests_per_second);
		take_number(t, F_BANDWIDTH, m->s3->bandwidth);
		take_number(t, F_REQUESTER_PAYS, m->s3->requester_pays ? 1 : 0);
		take_number(t, F_SKIP_ARCHIVED, m->s3->skip_archived ? 1 : 0);
		take_text(t, F_PROFILE_NAME, m->s3->profile);
		take_text(t, F_ROLE_ARN, m->s3->role_arn);
		take_text(t, F_EXTERNAL_ID, m->s3->external_id);
		take_text(t, F_CA_SECRET_NAME, m->s3->ca_secret);
		take_text(t, F_PROXY, m->s3->proxy);
		break;
	case LARDER__V1__SOURCE__STORE_FILE:
		named(t, F_FILE, dataset_assign_kind(t->d, t->source, F_FILE, t->err));
		take_text(t, F_FILE_PATH, m->file->path);
		take_number(t, F_SYMLINKS, (uint64_t)m->file->symlinks);
		break;
	case LARDER__V1__SOURCE__STORE_HTTP:
		named(t, F_HTTP, dataset_assign_kind(t->d, t->source, F_HTTP, t->err));
		take_text(t, F_HTTP_URL, m->http->url);
		take_number(t, F_HTTP_INDEX, (uint64_t)m->http->index);
		break;
	case LARDER__V1__SOURCE__STORE_OTHER:
		take_settings(t, m->other);
		break;
	default: /* dataset_check() says what is missing */
		break;
	}
}

static void take_source(struct taking *t, const Larder__V1__Source *m)
{
	take_store(t, m);
	take_text(t, F_SOURCE_SNAPSHOT, m->snapshot);
	take_text(t, F_SOURCE_AT, m->at);
	take_number(t, F_SOURCE_INCOMPLETE, m->allow_incomplete ? 1 : 0);
	take_text(t, F_MOUNT_PATH, m->mount_path);
	const char *account = dataset_account_of(m->secret);
	take_text(t, account ? F_SERVICE_ACCOUNT : F_SECRET_NAME, account ? account : m->secret);
	take_number(t, F_ANONYMOUS, m->anonymous ? 1 : 0);
	take_list(t, F_INCLUDE, m->n_include, m->include);
	take_list(t, F_EXCLUDE, m->n_exclude, m->exclude);
	take_duration(t, F_TIMEOUT, m->timeout_ns);
	take_number(t, F_SOURCE_REQUESTS, m->requests_per_second);
	take_number(t, F_SOURCE_BANDWIDTH, m->bandwidth);
}

static void take_snapshot_policy(struct taking *t, const Larder__V1__SnapshotPolicy *m)
{
	named(t, F_SNAPSHOTS, dataset_add_snapshot_policy(t->d, t->err));
	take_text(t, F_SNAPSHOT_NAME, m->name);
	take_number(t, F_SNAPSHOT_METHOD, (uint64_t)m->method);
	take_number(t, F_SNAPSHOT_MAX_BYTES, m->max_bytes);
	take_number(t, F_SNAPSHOT_CONSISTENCY, (uint64_t)m->consistency);
	take_text(t, F_SNAPSHOT_SCHEDULE, m->schedule);
	take_number(t, F_SNAPSHOT_KEEP, m->keep);
	take_text(t, F_SNAPSHOT_PATH, m->path);
	take_text(t, F_SNAPSHOT_ENCRYPTION_KEY, m->encryption_key);
	if (t->status != 0 || !m->destination)
		return;
	struct taking inner = {.d = t->d->snapshots[t->source].store, .err = t->err};
	take_source(&inner, m->destination);
	t->status = inner.status ? snapshot_destination_error(t->err, inner.status, t->source) : 0;
}

static void take_tiers(struct taking *t, const Larder__V1__CachePolicy *m)
{
	for (size_t i = 0; i < m->n_tiers && t->status == 0; i++) {
		int tier = (int)m->tiers[i];
		const char *name = tier == LARDER__V1__TIER__TIER_NVME ? "NVMe" : "DRAM";
		if (tier != LARDER__V1__TIER__TIER_NVME && tier != LARDER__V1__TIER__TIER_DRAM)
			t->status =
				err_set(t->err, -EINVAL, "spec.cache.tiers: %d is not a valid tier", tier);
		else
			named(t, F_TIERS, dataset_assign_item(t->d, 0, F_TIERS, name, t->err));
	}
}

static void take_version(struct taking *t, const Larder__V1__Dataset *m)
{
	take_text(t, F_VERSION, m->version);
	if (t->d->version_tag[0] && m->tagged_version)
		t->d->version = m->tagged_version;
	if (m->automatic_tags) {
		t->d->automatic_tags.enabled = true;
		take_number(t, F_TAGS_LIMIT, m->automatic_tags->limit);
		take_duration(t, F_TAGS_TTL, m->automatic_tags->ttl_ns);
	}
}

static void take_write(struct taking *t, const Larder__V1__WritePolicy *m)
{
	t->d->write.enabled = true;
	take_number(t, F_WRITE_MODE, (uint64_t)m->mode);
	take_number(t, F_WRITE_REPLICAS, m->replicas);
	t->d->write.cache = !m->drop_uploaded;
	t->d->write.exclusive = m->exclusive;
	t->d->write.skips_posix_metadata = m->skips_posix_metadata;
	take_list(t, F_WRITE_COMMIT_FILES, m->n_commit_files, m->commit_files);
	take_list(t, F_WRITE_COMMIT_DIRECTORIES, m->n_commit_directories, m->commit_directories);
	take_list(t, F_WRITE_STREAM_FILES, m->n_stream_files, m->stream_files);
	take_list(t, F_WRITE_ATOMIC_FILES, m->n_atomic_files, m->atomic_files);
	take_list(t, F_WRITE_SCOPES, m->n_scopes, m->scopes);
	take_text(t, F_WRITE_ENCRYPTION, m->encryption);
	take_text(t, F_WRITE_ENCRYPTION_KEY, m->encryption_key);
	take_text(t, F_WRITE_STORAGE_CLASS, m->storage_class);
	take_text(t, F_WRITE_ACL, m->acl);
	take_number(t, F_WRITE_BANDWIDTH, m->bandwidth);
	take_number(t, F_WRITE_METADATA_LIMIT, m->metadata_limit);
	(void)snprintf(t->d->write.quota, sizeof t->d->write.quota, "%s", m->quota);
	t->d->write.quota_metadata_limit = m->quota_metadata_limit;
	t->d->write.namespace_id = m->namespace_id;
}

static void take_policies(struct taking *t, const Larder__V1__Dataset *m)
{
	if (m->sync) {
		take_number(t, F_SYNC_MODE, (uint64_t)m->sync->mode);
		take_duration(t, F_SYNC_INTERVAL, m->sync->interval_ns);
		take_list(t, F_SYNC_PATHS, m->sync->n_paths, m->sync->paths);
		take_text(t, F_SYNC_QUEUE, m->sync->queue);
		t->d->sync.never = m->sync->never && !m->sync->interval_ns;
		t->d->sync.webhook = m->sync->webhook;
	}
	if (m->retention) {
		take_number(t, F_RETENTION_VERSIONS, m->retention->versions);
		take_duration(t, F_RETENTION_AGE, m->retention->age_ns);
	}
	if (m->cache) {
		take_number(t, F_QUOTA, m->cache->quota_bytes);
		take_number(t, F_FLOOR, m->cache->floor_bytes);
		take_number(t, F_WEIGHT, m->cache->weight);
		take_tiers(t, m->cache);
		take_number(t, F_PIN, m->cache->pin ? 1 : 0);
		take_number(t, F_PLACEMENT, (uint64_t)m->cache->placement);
		take_number(t, F_BACKGROUND_LOAD, (uint64_t)m->cache->background_load);
		take_number(t, F_REPLICAS, m->cache->replicas);
		take_number(t, F_SPAN, m->cache->span_bytes);
		take_number(t, F_SHARE_NODE_SOURCES, m->cache->share_node_sources ? 1 : 0);
		t->d->cache.has_share_node_sources =
			m->cache->share_node_sources || m->cache->never_share_node_sources;
		take_list(t, F_NODE_SELECTOR, m->cache->n_node_selector, m->cache->node_selector);
		take_duration(t, F_TTL, m->cache->ttl_ns);
	}
	if (m->preload) {
		t->d->preload.enabled = m->preload->enabled;
		take_list(t, F_PRELOAD_PATHS, m->preload->n_paths, m->preload->paths);
		take_number(t, F_PRELOAD_BANDWIDTH, m->preload->bandwidth);
	}
	if (m->write)
		take_write(t, m->write);
	if (m->access) {
		take_number(t, F_UID, m->access->uid);
		take_number(t, F_GID, m->access->gid);
		take_number(t, F_MODE, m->access->mode);
		t->d->access.stored_modes = m->access->stored_modes;
		t->d->access.skips_links = m->access->skips_links;
	}
	if (m->volume) {
		take_number(t, F_PROFILE, (uint64_t)m->volume->profile);
		take_duration(t, F_OPEN_WAIT, m->volume->open_wait_ns);
		t->d->volume.noexec = m->volume->noexec;
		t->d->volume.direct_reads = m->volume->direct_reads;
		t->d->volume.pin = m->volume->pin;
	}
}

/* @first is the field of the first lifetime. */
static void take_lifetimes(struct taking *t, enum field_id first, size_t count, const int64_t *lifetimes_ns)
{
	for (unsigned i = 0; i < MIN(count, (size_t)LIFETIME_KINDS) && t->status == 0; i++)
		if (lifetimes_ns[i] != LIFETIME_UNSET)
			named(t, first + i,
			      dataset_assign_number(t->d, 0, first + i, lifetimes_ns[i], t->err));
}

static void take_freshness(struct taking *t, const Larder__V1__Freshness *m)
{
	take_number(t, F_FRESHNESS_PRESET, (uint64_t)m->preset);
	take_lifetimes(t, F_LISTINGS, m->n_lifetimes_ns, m->lifetimes_ns);
	for (t->source = 0; t->source < m->n_rules && t->status == 0; t->source++) {
		const Larder__V1__Freshness__Rule *rule = m->rules[t->source];
		named(t, F_RULES, dataset_add_rule(t->d, t->err));
		take_list(t, F_RULE_PATHS, rule->n_paths, rule->paths);
		take_lifetimes(t, F_RULE_LISTINGS, rule->n_lifetimes_ns, rule->lifetimes_ns);
	}
}

static void take_gateway(struct taking *t, const Larder__V1__GatewayPolicy *m)
{
	take_text(t, F_GATEWAY_BUCKET, m->bucket);
	take_text(t, F_GATEWAY_PREFIX, m->prefix);
	t->d->gateway.hides_headers = m->hides_headers;
}

static void take_unacted(struct taking *t, const Larder__V1__Dataset *m)
{
	for (size_t i = 0; i < m->n_unacted && t->status == 0; i++) {
		if (strlen(m->unacted[i]) >= FIELD_PATH_MAX)
			t->status = err_set(t->err, -EINVAL, "unacted: a path is over %d bytes",
					    FIELD_PATH_MAX - 1);
		else if ((t->status = dataset_note_unacted(t->d, m->unacted[i])) != 0)
			(void)err_set(t->err, t->status, "unacted: %s", err_text(t->status));
	}
}

int dataset_from_message(const Larder__V1__Dataset *m, struct dataset **ret, struct err *err)
{
	CLEANUP(dataset_free) struct dataset *d = dataset_new();
	struct taking t = {.d = d, .err = err};
	size_t source;

	if (!d)
		return err_set(err, -ENOMEM, "out of memory");
	d->generation = m->generation;
	if (put_text(&d->namespace_uid, m->namespace_uid) != 0 || put_text(&d->unfilled, m->unfilled) != 0)
		return err_set(err, -ENOMEM, "out of memory");
	take_text(&t, F_NAMESPACE, m->namespace_);
	take_text(&t, F_NAME, m->name);
	take_version(&t, m);
	for (; t.source < m->n_sources && t.status == 0; t.source++)
		if ((t.status = dataset_add_source(d, err)) == 0)
			take_source(&t, m->sources[t.source]);
	for (t.source = 0; t.source < m->n_snapshots && t.status == 0; t.source++)
		take_snapshot_policy(&t, m->snapshots[t.source]);
	take_policies(&t, m);
	if (m->freshness)
		take_freshness(&t, m->freshness);
	if (m->gateway)
		take_gateway(&t, m->gateway);
	take_unacted(&t, m);
	int r = t.status == 0 ? dataset_check(d, &source, err) : t.status;
	if (r == 0)
		*ret = TAKE(d);
	return r;
}

int secret_from_message(const Larder__V1__Credential *m, struct secret **ret, struct err *err)
{
	CLEANUP(secret_free) struct secret *s = mem_calloc(1, sizeof *s);
	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	int r = secret_assign_name(s, true, m->namespace_, err);
	if (r == 0)
		r = secret_assign_credential_name(s, m->secret, err);
	for (size_t i = 0; i < m->n_data && r == 0; i++)
		r = secret_assign(s, m->data[i]->key, (const char *)m->data[i]->value.data,
				  m->data[i]->value.len, err);
	if (r == 0)
		r = secret_check(s, err);
	if (r == 0)
		*ret = TAKE(s);
	return r;
}
