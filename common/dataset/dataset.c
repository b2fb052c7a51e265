#include "common/dataset/dataset.h"

#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/dataset/assign.h"
#include "common/dataset/glob.h"

void dataset_list_done(struct dataset_list *l)
{
	for (size_t i = 0; i < l->count; i++)
		(void)mem_free(l->items[i]);
	l->items = mem_free(l->items);
	l->count = 0;
}

static void source_done(struct dataset_source *s)
{
	char *const owned[] = {
		s->mount_path, s->s3.bucket,    s->s3.prefix,      s->s3.region, s->s3.endpoint,
		s->s3.profile, s->s3.ca_secret, s->s3.proxy,       s->http.url,  s->file.path,
		s->secret,     s->s3.role_arn,  s->s3.external_id, s->snapshot,  s->at};
	for (size_t i = 0; i < LENGTH(owned); i++)
		(void)mem_free(owned[i]);
	for (size_t i = 0; i < SOURCE_SETTINGS; i++)
		(void)mem_free(s->setting[i]);
	dataset_list_done(&s->include);
	dataset_list_done(&s->exclude);
}

struct dataset *dataset_free(struct dataset *d)
{
	if (!d)
		return NULL;
	for (size_t i = 0; i < d->source_count; i++)
		source_done(&d->sources[i]);
	(void)mem_free(d->sources);
	dataset_list_done(&d->sync.paths);
	(void)mem_free(d->sync.queue);
	for (size_t i = 0; i < d->freshness.rule_count; i++)
		dataset_list_done(&d->freshness.rules[i].paths);
	(void)mem_free(d->freshness.rules);
	(void)mem_free(d->freshness.tables);
	(void)mem_free(d->namespace_uid);
	(void)mem_free(d->unfilled);
	(void)mem_free(d->gateway.bucket);
	(void)mem_free(d->gateway.prefix);
	dataset_list_done(&d->cache.node_selector);
	dataset_list_done(&d->preload.paths);
	dataset_list_done(&d->write.commit_files);
	dataset_list_done(&d->write.commit_directories);
	dataset_list_done(&d->write.stream_files);
	dataset_list_done(&d->write.atomic_files);
	dataset_list_done(&d->write.scopes);
	(void)mem_free(d->write.defaults.encryption);
	(void)mem_free(d->write.defaults.encryption_key);
	(void)mem_free(d->write.defaults.storage_class);
	(void)mem_free(d->write.defaults.acl);
	for (size_t i = 0; i < d->snapshot_count; i++) {
		(void)mem_free(d->snapshots[i].name);
		(void)dataset_free(d->snapshots[i].store);
		(void)mem_free(d->snapshots[i].schedule);
		(void)mem_free(d->snapshots[i].path);
		(void)mem_free(d->snapshots[i].encryption_key);
	}
	(void)mem_free(d->snapshots);
	dataset_list_done(&d->unacted);
	(void)mem_free(d->namespace_);
	(void)mem_free(d->name);
	return mem_free(d);
}

const struct dataset_source *dataset_store_at(const struct dataset *d, size_t index)
{
	if (index < d->source_count)
		return &d->sources[index];
	index -= d->source_count;
	return index < d->snapshot_count ? d->snapshots[index].store->sources : NULL;
}

const Larder__V1__Source *dataset_message_store_at(const Larder__V1__Dataset *m, size_t index)
{
	if (index < m->n_sources)
		return m->sources[index];
	index -= m->n_sources;
	return index < m->n_snapshots ? m->snapshots[index]->destination : NULL;
}

int64_t dataset_outage_ns(const struct dataset *d)
{
	for (size_t i = 0; i < d->source_count; i++)
		if (d->sources[i].has_timeout)
			return 0;
	return DATASET_OUTAGE_NS;
}

bool dataset_follows_events(const struct dataset *d)
{
	return d->sync.queue || d->sync.webhook;
}

/* Events can be lost, or expire. */
int64_t dataset_sync_interval(const struct dataset *d)
{
	return d->sync.interval_ns || !dataset_follows_events(d) || d->sync.mode == SYNC_ON_DEMAND
		       ? d->sync.interval_ns
		       : 24 * FIELD_H;
}

bool dataset_syncs_automatically(const struct dataset *d)
{
	size_t past = 0;

	for (size_t i = 0; i < d->source_count; i++) {
		if (d->sources[i].snapshot)
			return false;
		past += d->sources[i].at != NULL;
	}
	return (!past || past < d->source_count) && !d->sync.never && !dataset_sync_interval(d) &&
	       !d->write.enabled && !d->version && !d->version_tag[0] && d->sync.mode != SYNC_ON_DEMAND;
}

const char *dataset_gateway_prefix(const struct dataset *d)
{
	if (d->gateway.prefix && *d->gateway.prefix)
		return d->gateway.prefix + (*d->gateway.prefix == '/');
	if (d->source_count != 1 || strcmp(d->sources->mount_path, "/") != 0)
		return "";
	const char *prefix =
		d->sources->kind == SOURCE_S3 ? d->sources->s3.prefix : d->sources->setting[SOURCE_PREFIX];
	return prefix && dataset_store_of(d->sources->kind)->flat ? prefix : "";
}

void dataset_full_name(const struct dataset *d, char out[DATASET_FULL_MAX])
{
	(void)snprintf(out, DATASET_FULL_MAX, "%s/%s", d->namespace_, d->name);
}

void dataset_source_config(const struct dataset_source *s, const struct secret *secret,
			   const struct secret *ca, struct source_config *ret)
{
	*ret = (struct source_config){
		.kind = s->kind == SOURCE_PVC ? SOURCE_FILE : s->kind,
		.s3 = {.bucket = s->s3.bucket,
		       .prefix = s->s3.prefix,
		       .region = s->s3.region,
		       .endpoint = s->s3.endpoint,
		       .addressing = s->s3.addressing,
		       .find_keys = dataset_source_uses_node_identity(s),
		       .profile = s->s3.profile,
		       .role_arn = s->s3.role_arn,
		       .external_id = s->s3.external_id,
		       .requester_pays = s->s3.requester_pays,
		       .skip_archived = s->s3.skip_archived,
		       .proxy = s->s3.proxy},
		.http = {.url = s->http.url, .index = s->http.index},
		.file = {.root_fd = -1, .symlinks = s->file.symlinks},
		.node_identity = dataset_source_uses_node_identity(s),
		.connections_max = s->s3.connections,
		.requests_per_second = s->s3.requests_per_second,
		.bandwidth = s->s3.bandwidth,
	};
	for (size_t i = 0; i < SOURCE_SETTINGS; i++)
		ret->setting[i] = s->setting[i];
	secret_credential(s->anonymous ? NULL : secret, &ret->credential);
	if (ca)
		ret->credential.ca_pem = ca->value[SECRET_CA_CRT];
}

/* ---- include and exclude ---- */

static bool any_matches(const struct dataset_list *l, const char *path, size_t len)
{
	for (size_t i = 0; i < l->count; i++)
		if (glob_selects(l->items[i], path, len))
			return true;
	return false;
}

bool dataset_source_takes(const struct dataset_source *s, const char *path, size_t len)
{
	return (s->include.count == 0 || any_matches(&s->include, path, len)) &&
	       !any_matches(&s->exclude, path, len);
}
