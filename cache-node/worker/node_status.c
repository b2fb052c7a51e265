#include "cache-node/worker/node_status.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/datasets/placement.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/gateway/gateway.h"
#include "cache-node/peer/status.h"
#include "cache-node/worker/sizing.h"
#include "cache-node/worker/tier_status.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/message.h"
#include "common/base/version.h"

struct status_work {
	Larder__V1__StatusReply reply;
	struct jobs *jobs;
	const char *only; /* full name, or NULL */
	bool named;       /* conflicts by name */
	bool sources;
	bool is_report;
	int error;
};

static int grow(void *list, size_t count)
{
	void **items = *(void ***)list;
	void **more = mem_resize(items, count + 1, sizeof *more);

	if (!more)
		return -ENOMEM;
	*(void ***)list = more;
	return 0;
}

/* Every node has every dataset; most have nothing to say of most. */
static bool is_worth_a_report(struct node_dataset *d, const Larder__V1__DatasetStatus *s)
{
	return s->message[0] || s->cached_bytes || s->content_bytes || s->peer_bytes || s->source_bytes ||
	       s->local_bytes || s->preload || s->denied || s->read_errors || s->n_unmatched ||
	       s->slow_publishes || s->unreached[0] || s->unreached_admits || s->events || s->written_bytes ||
	       s->store_heads || s->store_lists || s->store_writes || s->store_deletes || s->write ||
	       node_dataset_is_builder(d);
}

/* In the place of the newest version, where the spec pins another. */
static void tell_shown(struct node_dataset *d, Larder__V1__DatasetStatus *s)
{
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct manifest_stats stats;
	struct catalog_head head;

	if (node_dataset_head(d, &head, NULL) != 0 || head.version == s->version ||
	    node_dataset_open(d, &head.root, &m, NULL) != 0)
		return;
	manifest_stats_get(m, &stats);
	s->version = head.version;
	s->files = stats.files;
	s->bytes = stats.bytes;
}

void node_status_use_shown(struct datasets *all, Larder__V1__StatusReply *reply)
{
	for (size_t i = 0; i < reply->n_datasets; i++) {
		Larder__V1__DatasetStatus *s = reply->datasets[i];
		char full[DATASET_FULL_MAX];
		(void)snprintf(full, sizeof full, "%s/%s", s->namespace_, s->name);
		CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, full);
		if (d)
			tell_shown(d, s);
	}
}

static int add_sources(const struct dataset *spec, Larder__V1__DatasetStatus *s)
{
	s->source_urls = mem_calloc(spec->source_count + 1, sizeof *s->source_urls);
	s->source_paths = mem_calloc(spec->source_count + 1, sizeof *s->source_paths);
	for (size_t i = 0; i < spec->source_count; i++) {
		size_t size = dataset_source_text(&spec->sources[i], NULL, 0) + 1;
		CLEANUP(free_str) char *url = mem_alloc(size);
		CLEANUP(free_str) char *path = mem_strdup(spec->sources[i].mount_path);

		if (!s->source_urls || !s->source_paths || !url || !path)
			return -ENOMEM;
		(void)dataset_source_text(&spec->sources[i], url, size);
		s->source_urls[s->n_source_urls++] = TAKE(url);
		s->source_paths[s->n_source_paths++] = TAKE(path);
	}
	return 0;
}

static void add_dataset(void *ctx, struct node_dataset *d)
{
	struct status_work *w = ctx;
	Larder__V1__DatasetStatus *s;

	if (w->error || (w->only && strcmp(w->only, node_dataset_name(d)) != 0))
		return;
	w->error = node_dataset_status(d, w->named, &s);
	if (w->error)
		return;
	s->preload = jobs_preload_get(w->jobs, node_dataset_name(d));
	w->error = w->sources ? add_sources(node_dataset_current_spec(d, NULL), s) : 0;
	if (!w->error)
		w->error = grow(&w->reply.datasets, w->reply.n_datasets);
	if (w->error)
		larder__v1__dataset_status__free_unpacked(s, NULL);
	else
		w->reply.datasets[w->reply.n_datasets++] = s;
}

/* Not while datasets_each() holds the lock of all: this takes it, and may wait for a manifest. */
static void make_report_of(struct datasets *all, Larder__V1__StatusReply *reply)
{
	size_t kept = 0;

	for (size_t i = 0; i < reply->n_datasets; i++) {
		Larder__V1__DatasetStatus *s = reply->datasets[i];
		char full[DATASET_FULL_MAX];
		(void)snprintf(full, sizeof full, "%s/%s", s->namespace_, s->name);
		CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all, full);
		if (d && is_worth_a_report(d, s))
			reply->datasets[kept++] = s;
		else
			larder__v1__dataset_status__free_unpacked(s, NULL);
	}
	reply->n_datasets = kept;
	node_status_use_shown(all, reply);
}

static char *text_or_empty(const char *text)
{
	char *copy = mem_strdup(text);
	return copy ? copy : (char *)(uintptr_t)protobuf_c_empty_string;
}

static const char *profile_name(bool small_files)
{
	return small_files ? "SmallFiles" : "LargeFiles";
}

static void add_mount(void *ctx, const struct session_stats *stats)
{
	struct status_work *w = ctx;
	Larder__V1__Mount *m = w->error ? NULL : mem_alloc(sizeof *m);

	if (!m || grow(&w->reply.mounts, w->reply.n_mounts)) {
		(void)mem_free(m);
		w->error = -ENOMEM;
		return;
	}
	larder__v1__mount__init(m);
	m->target = text_or_empty(stats->target);
	m->dataset = text_or_empty(stats->dataset);
	m->readers = text_or_empty(stats->readers);
	m->writers = text_or_empty(stats->writers);
	m->version = stats->version;
	m->passthrough = stats->passthrough;
	m->nodes = stats->nodes;
	m->opens = stats->opens;
	m->profile = text_or_empty(profile_name(stats->small_files));
	m->profile_anew = text_or_empty(profile_name(stats->small_files_anew));
	w->reply.mounts[w->reply.n_mounts++] = m;
}

static void add_quota(void *ctx, const struct quota *q, const struct cache_group_stats *held)
{
	struct status_work *w = ctx;
	Larder__V1__QuotaStatus *s = w->error ? NULL : mem_alloc(sizeof *s);

	if (!s || grow(&w->reply.quotas, w->reply.n_quotas)) {
		(void)mem_free(s);
		w->error = -ENOMEM;
		return;
	}
	larder__v1__quota_status__init(s);
	s->name = text_or_empty(q->name);
	s->namespaces = mem_calloc(q->namespaces.count, sizeof *s->namespaces);
	while (s->namespaces && s->n_namespaces < q->namespaces.count) {
		s->namespaces[s->n_namespaces] = text_or_empty(q->namespaces.items[s->n_namespaces]);
		s->n_namespaces++;
	}
	s->floor_bytes = q->floor_bytes;
	s->limit_bytes = q->limit_bytes;
	s->used_bytes = held->bytes;
	s->floor_counts_bytes = held->floor;
	w->reply.quotas[w->reply.n_quotas++] = s;
}

static void add_drain(Larder__V1__NodeStatus *n, const struct status_sources *c)
{
	char dataset[DATASET_FULL_MAX];

	n->draining = true;
	n->writes_drained = !volumes_find_staged(c->volumes, c->datasets, true, dataset) &&
			    !volumes_may_have_orphans(c->volumes);
	n->drain_waits_for = text_or_empty(dataset);
}

static void add_node(struct status_work *w, const struct status_sources *c, struct member *member)
{
	Larder__V1__NodeStatus *n = w->error ? NULL : mem_alloc(sizeof *n);

	if (!n) {
		w->error = -ENOMEM;
		return;
	}
	larder__v1__node_status__init(n);
	n->version = text_or_empty(LARDER_VERSION);
	const struct err trouble = member_trouble(member);
	n->masters = text_or_empty(trouble.text);
	n->started_ns = c->started_ns;
	n->worker_pid = (uint32_t)getpid();
	n->supervisor_pid = (uint32_t)getppid();
	n->worker_restarts = atomic_load(&c->memory->worker_restarts);
	n->kills_with_read = atomic_load(&c->memory->kills_with_read);
	n->requests_recovered = atomic_load(&c->memory->recovered);
	n->reads_recovered = atomic_load(&c->memory->recovered_reads);
	volumes_usage(c->volumes, &n->staged_bytes, &n->staging_limit_bytes);
	n->orphaned_bytes = orphans_bytes(c->volumes);
	n->stranded_disk = text_or_empty(stranded_disk_path(c->stranded));
	const struct err file_error = gateway_file_error(), failures = gateway_recent_failures();
	n->gateway_file_error = text_or_empty(file_error.text);
	n->gateway_failures = text_or_empty(failures.text);
	sizing_describe(n);
	peers_describe(c->peers, !w->is_report, n);
	struct cache_stats s;
	cache_stats_get(c->cache, &s);
	uint32_t without = c->node->without | (s.uring ? 0u : WITHOUT_IO_URING);
	for (size_t i = 0; i < SWITCH_COUNT; i++)
		if (without & 1u << i && !grow(&n->without, n->n_without))
			n->without[n->n_without++] = text_or_empty(node_switches[i]);
	if (member_is_draining(member))
		add_drain(n, c);
	w->reply.node = n;
}

static int make(const struct status_sources *c, struct member *member, struct status_work *w, bool objects,
		Larder__V1__StatusReply **ret)
{
	Larder__V1__StatusReply *reply = mem_alloc(sizeof *reply);

	if (!reply)
		return -ENOMEM;
	larder__v1__status_reply__init(&w->reply);
	w->jobs = c->jobs;
	datasets_refresh_usage(c->datasets, w->is_report ? 100 * NS_PER_MS : 3 * NS_PER_S);
	datasets_each(c->datasets, add_dataset, w);
	for (size_t i = 0; i < w->reply.n_datasets; i++) {
		Larder__V1__WriteStatus *write = w->reply.datasets[i]->write;
		if (write && w->is_report && !volumes_report_on(c->volumes, write->namespace_id))
			write = w->reply.datasets[i]->write = (void *)message_free(&write->base);
		volumes_describe(c->volumes, w->reply.datasets[i]);
		if (write)
			mounts_add_warnings(c->mounts, w->reply.datasets[i]);
		if (write && w->is_report) /* these change with any use of the disk or the group */
			write->free_bytes = write->free_files = 0;
	}
	if (w->is_report)
		make_report_of(c->datasets, &w->reply);
	else
		datasets_add_cluster_usage(c->datasets, w->reply.datasets, w->reply.n_datasets);
	if (!w->error)
		w->error = tier_status_add(c->cache, c->datasets, objects, &w->reply);
	if (!w->error)
		datasets_each_quota(c->datasets, add_quota, w);
	if (!w->error && !w->is_report)
		mounts_each(c->mounts, add_mount, w);
	if (!w->error)
		add_node(w, c, member);
	*reply = w->reply;
	if (w->error)
		larder__v1__status_reply__free_unpacked(reply, NULL);
	else
		*ret = reply;
	return w->error;
}

int node_status_make(const struct status_sources *c, struct member *member, const char *only,
		     const Larder__V1__StatusRequest *q, Larder__V1__StatusReply **ret)
{
	volumes_refresh_status(c->volumes, only);
	return make(c, member,
		    &(struct status_work){.only = only, .named = only && q->conflicts, .sources = q->sources},
		    q->objects, ret);
}

static int make_report(const struct status_sources *c, struct member *member, bool may_be_old,
		       Larder__V1__StatusReply **ret)
{
	volumes_refresh_reported(c->volumes, may_be_old);
	return make(c, member, &(struct status_work){.is_report = true}, false, ret);
}

int node_status_report(void *sources, struct member *member, Larder__V1__StatusReply **ret)
{
	return make_report(sources, member, false, ret);
}

int node_status_for_heartbeat(void *sources, struct member *member, Larder__V1__StatusReply **ret)
{
	return make_report(sources, member, true, ret);
}
