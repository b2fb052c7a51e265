#include "cache-node/worker/service.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/benchmark/benchmark.h"
#include "cache-node/cache/overlay_room.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/doctor.h"
#include "cache-node/datasets/pending.h"
#include "cache-node/datasets/placement.h"
#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/fuse/readonly/nodes.h"
#include "cache-node/worker/attachments.h"
#include "cache-node/worker/callers.h"
#include "cache-node/worker/console.h"
#include "cache-node/worker/listing.h"
#include "cache-node/worker/listing_earlier.h"
#include "cache-node/worker/profiling.h"
#include "cache-node/worker/service_volumes.h"
#include "cache-node/worker/tagging.h"
#include "cache-node/worker/task_list.h"
#include "cache-node/write/control.h"
#include "cache-node/write/directories.h"
#include "cache-node/write/fill.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/version.h"
#include "common/capability/capability.h"
#include "common/message.h"
#include "common/rpc/tasks.h"
#include "common/trace/trace.h"

#define TASKS_MAX       64
#define ADMIT_QUIET_NS  (2 * NS_PER_S)       /* that a pod waits for a version before the stores are asked */
#define PUBLISH_WAIT_NS (15 * 60 * NS_PER_S) /* the caller's own deadline is usually shorter */

struct service {
	atomic_int admitting;
	enum callers callers;
	struct service_config config;
	struct rpc_server *server;
	struct rpc_tasks tasks;
	struct service
		*next; /* owned, or NULL; it has its own tasks, so that its callers cannot keep others out */
	struct rpc_method methods[];
};

static struct service *service_of(const struct rpc_task *t)
{
	return t->ctx;
}

static struct masters *masters_of(const struct rpc_task *t)
{
	return service_of(t)->config.member ? member_masters(service_of(t)->config.member) : NULL;
}

static void spawn(struct service *s, struct rpc_call *call, const ProtobufCMessage *request,
		  void (*run)(struct rpc_task *t))
{
	rpc_tasks_spawn(&s->tasks, call, request, run);
}

/* Defines the handler of a call that may block. */
#define SPAWNING_HANDLER(name, run)                                                         \
	static void name(void *ctx, struct rpc_call *call, const ProtobufCMessage *request) \
	{                                                                                   \
		spawn(ctx, call, request, run);                                             \
	}

static void reply_empty(struct rpc_call *call, int r, const struct err *err)
{
	Larder__V1__Empty empty = LARDER__V1__EMPTY__INIT;

	if (r)
		rpc_finish(call, r, err);
	else
		rpc_reply(call, &empty.base);
}

static int full_name(const Larder__V1__DatasetName *name, char out[DATASET_FULL_MAX], struct err *err)
{
	if (!name || !dataset_label_valid(name->namespace_) || !dataset_label_valid(name->name))
		return err_set(
			err, -EINVAL,
			"a dataset is named [NAMESPACE/]NAME, in lower-case letters, digits and \"-\"");
	(void)snprintf(out, DATASET_FULL_MAX, "%s/%s", name->namespace_, name->name);
	return 0;
}

static struct node_dataset *find(struct service *s, const Larder__V1__DatasetName *name, struct err *err)
{
	char full[DATASET_FULL_MAX];

	if (full_name(name, full, err) != 0)
		return NULL;
	struct node_dataset *d = datasets_find(s->config.parts.datasets, full);
	if (!d)
		(void)err_set(err, -ENOENT, "there is no dataset %s on this node", full);
	return d;
}

static void incarnation(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	struct service *s = ctx;
	char version[] = LARDER_VERSION;
	Larder__V1__IncarnationReply reply = LARDER__V1__INCARNATION_REPLY__INIT;

	(void)request;
	reply.incarnation = s->config.parts.memory->incarnation;
	reply.version = version;
	rpc_reply(call, &reply.base);
}

/* ---- mounts ---- */

static bool call_is_gone(void *ctx)
{
	return rpc_cancelled(ctx);
}

static int check_capability(const struct service *s, const Larder__V1__PublishRequest *q, const char *dataset,
			    uint64_t version, struct err *err)
{
	struct tls *tls = member_identity(s->config.member);
	int64_t now_s = clock_wall_ns() / NS_PER_S;
	struct capability c;

	if (!q->capability.len)
		return err_set(
			err, -EKEYREJECTED,
			"this node requires a capability to mount; the masters issue one for a pod's token");
	if (!tls)
		return err_set(err, -EAGAIN,
			       "this node has no certificate yet and cannot verify capabilities; try again");
	int r = capability_open(tls, q->capability.data, q->capability.len, now_s, &c, err);
	if (!r && q->writable && !(c.rights & CAPABILITY_WRITE))
		return err_set(err, -EACCES, "this pod may not write to %s", dataset);
	return r ? r : capability_allows(&c, dataset, version, now_s, err);
}

/* Whether the publish of the task @ctx may be shown @version (0: some). A capability that is shown must be good, also where none
 * is needed. */
static int admit(void *ctx, const char *dataset, uint64_t version, struct err *err)
{
	const struct rpc_task *t = ctx;
	const Larder__V1__PublishRequest *q = (const void *)t->request;

	if (!service_of(t)->config.parts.node->capabilities && !q->capability.len)
		return 0;
	int r = check_capability(service_of(t), q, dataset, version, err);
	if (r)
		log_write(LOG_WARN, "mount request denied", LOG_STR("target", q->target),
			  LOG_STR("why", err->text), NULL);
	return r;
}

/* The masters may have told the pod's kubelet of a dataset a moment before they tell this node. */
static struct node_dataset *find_soon(struct rpc_task *t, const Larder__V1__DatasetName *name,
				      int64_t until_ns, struct err *err)
{
	struct node_dataset *d;

	while (!(d = find(service_of(t), name, err)) && clock_mono_ns() < until_ns && !rpc_cancelled(t->call))
		(void)usleep(50000);
	return d;
}

static bool may_write(const struct service *s, ProtobufCBinaryData capability)
{
	struct capability c;

	if (!capability.len)
		return !s->config.parts.node->capabilities;
	return capability_open(member_identity(s->config.member), capability.data, capability.len,
			       clock_wall_ns() / NS_PER_S, &c, NULL) == 0 &&
	       (c.rights & CAPABILITY_WRITE);
}

/* 0 unless the dataset is a snapshot, which an overlay needs. */
static uint64_t listed_version(struct node_dataset *d)
{
	struct catalog_head head;

	return node_dataset_head(d, &head, NULL) == 0 &&
			       node_dataset_sync_mode(d, head.config) == SYNC_SNAPSHOT
		       ? head.version
		       : 0;
}

static void reply_admitted(const struct service *s, struct rpc_call *call, struct node_dataset *d,
			   const Larder__V1__AuthorizeReply *granted, const struct overlay_layer *layer,
			   struct pod_version tagged, char *notice)
{
	const ProtobufCBinaryData capability = granted ? granted->capability : (ProtobufCBinaryData){0};
	Larder__V1__AdmitReply reply = LARDER__V1__ADMIT_REPLY__INIT;
	Larder__V1__Access access = LARDER__V1__ACCESS__INIT;
	Larder__V1__Volume volume = LARDER__V1__VOLUME__INIT;
	struct node_dataset_access now;

	node_dataset_access_get(d, &now);
	access.uid = now.uid;
	access.gid = now.gid;
	access.mode = now.mode;
	volume.profile = now.profile;
	volume.open_wait_ns = now.open_wait_ns;
	volume.noexec = now.noexec;
	reply.capability = capability;
	reply.notice = notice;
	reply.is_filled = granted && granted->is_filled;
	reply.writable = node_dataset_channel(d) && may_write(s, capability);
	reply.listed_version = tagged.tag ? tagged.version : listed_version(d);
	reply.tag = (char *)(uintptr_t)tagged.tag;           /* only read */
	reply.overlay_disk = (char *)(uintptr_t)layer->disk; /* only read */
	reply.overlay_limit = layer->disk_limit;
	reply.access = &access;
	reply.volume = &volume;
	rpc_reply(call, &reply.base);
}

/* One node lists, and tries a silent store for half a minute: the pods of all others would not learn what they wait for. */
static int wait_for_version(struct rpc_task *t, struct node_dataset *d, int64_t until_ns, struct err *err)
{
	struct catalog_head head;
	int r = node_dataset_wait(d, MIN(until_ns, clock_mono_ns() + ADMIT_QUIET_NS), call_is_gone, t->call,
				  &head, err);

	if (r != -ETIMEDOUT)
		return r;
	r = node_dataset_reach(d, until_ns - ADMIT_QUIET_NS, err);
	return r ? r : node_dataset_wait(d, until_ns, call_is_gone, t->call, &head, err);
}

/* On a new node, a pod can be scheduled before the claim of a pvc source is mounted there. */
static int wait_for_claims(struct rpc_task *t, struct node_dataset *d, int64_t until_ns, struct err *err)
{
	const struct dataset *spec = node_dataset_current_spec(d, NULL);

	for (size_t i = 0; i < spec->source_count; i++)
		if (spec->sources[i].kind == SOURCE_PVC)
			return node_dataset_wait_sources(d, until_ns, call_is_gone, t->call, err);
	return 0;
}

/* Who may not read a dataset is told nothing of it. */
static void run_admit(struct rpc_task *t)
{
	const Larder__V1__AdmitRequest *q = (const void *)t->request;
	/* The pods of a dataset that is never ready must leave tasks to the others. */
	bool may_wait = atomic_fetch_add(&service_of(t)->admitting, 1) < TASKS_MAX / 2;
	int64_t now_ns = clock_mono_ns();
	int64_t until_ns = now_ns + (may_wait ? MIN(MAX(q->wait_ns, 0), PUBLISH_WAIT_NS) : 0);
	CLEANUP(datasets_unref) struct node_dataset *d = NULL;
	CLEANUP(message_free) ProtobufCMessage *authorized = NULL;
	struct pod_version tagged = {0};
	struct err err = {0}, notice = {0};
	char full[DATASET_FULL_MAX];

	int r = full_name(q->dataset, full, &err);
	if (!r && q->token[0])
		r = member_authorize(service_of(t)->config.member, full, q, &authorized, &err);
	else if (!r && service_of(t)->config.parts.node->capabilities)
		r = err_set(
			&err, -EKEYREJECTED,
			"the request has no pod token; the CSIDriver must request one for the audience \"larder\"");
	const Larder__V1__AuthorizeReply *granted = (const void *)authorized;
	const ProtobufCBinaryData capability = granted ? granted->capability : (ProtobufCBinaryData){0};
	if (!r && !(d = find_soon(t, q->dataset, capability.len ? until_ns : now_ns, &err)))
		r = err.code;
	if (!r && ((r = wait_for_version(t, d, until_ns, &err)) != 0 ||
		   (r = wait_for_claims(t, d, until_ns, &err)) != 0))
		r = err_wrap(&err, r == -ETIMEDOUT ? -ERR_UNREACHABLE : r, "dataset %s is not ready", full);
	struct fresh_request fresh = {.began_ns = now_ns - MIN(MAX(q->waited_ns, 0), PUBLISH_WAIT_NS),
				      .until_ns = until_ns,
				      .is_abandoned = call_is_gone,
				      .ctx = t->call};
	if (!r && tagging_needs_fresh(d, q, granted, &fresh))
		r = node_dataset_await_fresh(d, &fresh, &notice, &err);
	if (!r)
		r = tagging_admit(masters_of(t), d, q, granted, until_ns, &tagged, &err);
	/* An administrator may have declared it filled while an attempt is running. */
	if (!r && granted && granted->is_filled && node_dataset_channel(d) &&
	    may_write(service_of(t), capability))
		r = volumes_end_fill(service_of(t)->config.parts.volumes, d, q->filled_directory, &err);
	struct overlay_layer layer = {.bytes = q->overlay_bytes};
	if (!r && layer.bytes && (tagged.tag || listed_version(d)))
		r = cache_make_overlay_room(service_of(t)->config.parts.cache, &layer, until_ns, &err);
	(void)atomic_fetch_sub(&service_of(t)->admitting, 1);
	if (r == -EINPROGRESS) {
		Larder__V1__AdmitReply reply = LARDER__V1__ADMIT_REPLY__INIT;
		reply.is_waiting = true;
		rpc_reply(t->call, &reply.base);
	} else if (r) {
		rpc_finish(t->call, r, &err);
	} else {
		node_dataset_note_admit(d);
		reply_admitted(service_of(t), t->call, d, granted, &layer, tagged, notice.text);
	}
}

SPAWNING_HANDLER(admit_pod, run_admit)

struct session_at {
	bool writable;
	const char *target;
	uint8_t id[MOUNTER_SESSION_BYTES];
	bool found, is_slow;
	char readers[sizeof((struct session_stats){}).readers],
		writers[sizeof((struct session_stats){}).writers];
};

static void look_for_session(void *ctx, const struct session_stats *stats)
{
	struct session_at *at = ctx;

	if (strcmp(stats->target, at->target) != 0)
		return;
	memcpy(at->id, stats->session, sizeof at->id);
	memcpy(at->readers, stats->readers, sizeof at->readers);
	memcpy(at->writers, stats->writers, sizeof at->writers);
	at->found = true;
	at->writable = stats->writable;
	at->is_slow = !stats->of_volume && !stats->small_files && !stats->passthrough;
}

static void run_publish(struct rpc_task *t)
{
	const Larder__V1__PublishRequest *q = (const void *)t->request;
	Larder__V1__PublishReply reply = LARDER__V1__PUBLISH_REPLY__INIT;
	struct catalog_head head = {0};
	struct err err = {0};
	char full[DATASET_FULL_MAX];
	bool may = full_name(q->dataset, full, &err) == 0 && admit(t, full, 0, &err) == 0;
	CLEANUP(datasets_unref) struct node_dataset *d = may ? find(service_of(t), q->dataset, &err) : NULL;
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct manifest_stats stats;
	struct span *span = span_start("publish", SPAN_SERVER, trace_current);

	TRACE_SCOPE(span_context(span));
	span_text(span, "larder.dataset", may ? full : NULL);
	span_text(span, "larder.target", q->target);
	int r = !d              ? err.code
		: q->version    ? node_dataset_version(d, q->version, &head, &err)
		: q->wait_ready ? node_dataset_wait(d, clock_mono_ns() + PUBLISH_WAIT_NS, call_is_gone,
						    t->call, &head, &err)
				: node_dataset_head(d, &head, &err);
	if (!r && q->overlay_mode && !q->version && node_dataset_sync_mode(d, head.config) != SYNC_SNAPSHOT)
		r = err_set(
			&err, -EINVAL,
			"an overlay needs a version to pin, and %s has none because it is writable, Lookup or OnDemand",
			full);
	/* Nothing is published that was not read through first: the root and its statistics at least. */
	if (!r)
		r = node_dataset_open(d, &head.root, &m, &err);
	if (!r)
		r = mounts_publish(service_of(t)->config.parts.mounts, d, q->target, &head,
				   &(struct mounts_permit){admit, t, q->profile, q->gid, q->writable,
							   q->force_gid, q->overlay_mode, q->overlay_uid,
							   q->version != 0, q->is_private, q->private_uid,
							   q->admits_group, q->ignores_owner},
				   &err);
	if (!r && q->directory[0] && q->writable && node_dataset_channel(d) &&
	    may_write(service_of(t), q->capability))
		r = volumes_make_directories(service_of(t)->config.parts.volumes, d, q->directory, &err);
	span_end(span, r, &err);
	if (r) {
		rpc_finish(t->call, r, &err);
		return;
	}
	manifest_stats_get(m, &stats);
	struct session_at at = {.target = q->target};
	mounts_each(service_of(t)->config.parts.mounts, look_for_session, &at);
	if (at.is_slow)
		node_dataset_note_slow_publish(d);
	reply.session = (ProtobufCBinaryData){at.found ? sizeof at.id : 0, at.id};
	reply.writable = at.writable;
	reply.readers = at.readers;
	reply.writers = at.writers;
	CLEANUP(volume_unref) struct volume *volume = NULL;
	struct err refusal = {0};
	if (q->check_store && at.writable &&
	    volumes_get(service_of(t)->config.parts.volumes, d, &volume, NULL) == 0)
		volume_check_store(volume, &refusal);
	reply.store_refusal = refusal.text;
	reply.version = head.version;
	reply.files = stats.files;
	reply.bytes = stats.bytes;
	rpc_reply(t->call, &reply.base);
}

SPAWNING_HANDLER(publish, run_publish)

static void run_unpublish(struct rpc_task *t)
{
	const Larder__V1__UnpublishRequest *q = (const void *)t->request;
	struct err err = {0};
	int r = mounts_unpublish(service_of(t)->config.parts.mounts, q->target, q->lazy, &err);

	reply_empty(t->call, r, &err);
}

SPAWNING_HANDLER(unpublish, run_unpublish)

/* ---- status ---- */

static void run_status(struct rpc_task *t)
{
	const Larder__V1__StatusRequest *q = (const void *)t->request;
	const struct service_config *c = &service_of(t)->config;
	Larder__V1__StatusReply *reply = NULL;
	struct err err = {0};
	bool of_one = q->dataset && q->dataset->name[0];
	CLEANUP(datasets_unref)
	struct node_dataset *d = of_one ? find(service_of(t), q->dataset, &err) : NULL;
	int r = of_one && !d
			? err.code
			: node_status_make(&c->parts, c->member, d ? node_dataset_name(d) : NULL, q, &reply);

	if (r) {
		rpc_finish(t->call, r, &err);
		return;
	}
	rpc_reply(t->call, &reply->base);
	larder__v1__status_reply__free_unpacked(reply, NULL);
}

SPAWNING_HANDLER(status, run_status)

/* It is answered on the server's own thread, so that it works even when too many calls are in progress. */
static void list_tasks(UNUSED void *ctx, struct rpc_call *call, UNUSED const ProtobufCMessage *request)
{
	Larder__V1__Document reply = LARDER__V1__DOCUMENT__INIT;
	CLEANUP(json_free) cJSON *tasks = task_list_make();

	reply.json = tasks ? cJSON_PrintUnformatted(tasks) : NULL;
	if (reply.json)
		rpc_reply(call, &reply.base);
	else
		rpc_finish(call, -ENOMEM, NULL);
	cJSON_free(reply.json);
}

/* ---- trees ---- */

static bool send_batch(void *ctx, const Larder__V1__EntryBatch *batch)
{
	return rpc_send(ctx, &batch->base) == 0;
}

static void run_list(struct rpc_task *t)
{
	const Larder__V1__PathRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);
	int r = d ? listing_run(service_of(t)->config.parts.volumes, d, 0, q, send_batch, t->call, &err)
		  : err.code;

	rpc_finish(t->call, r, &err);
}

SPAWNING_HANDLER(list, run_list)

static void run_stat(struct rpc_task *t)
{
	const Larder__V1__PathRequest *q = (const void *)t->request;
	struct err err = {0};
	Larder__V1__Entry *e = NULL;
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);
	int r = d ? listing_stat(service_of(t)->config.parts.volumes, d, 0, q, &e, &err) : err.code;

	if (r)
		rpc_finish(t->call, r, &err);
	else
		rpc_reply(t->call, &e->base);
	if (e)
		larder__v1__entry__free_unpacked(e, NULL);
}

SPAWNING_HANDLER(stat_path, run_stat)

static void run_file_versions(struct rpc_task *t)
{
	const Larder__V1__PathRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);

	if (d)
		service_file_versions(d, q, t->call);
	else
		rpc_finish(t->call, err.code, &err);
}

SPAWNING_HANDLER(file_versions, run_file_versions)

static bool send_changes(void *ctx, const Larder__V1__ChangeBatch *batch)
{
	return rpc_send(ctx, &batch->base) == 0;
}

static void run_diff(struct rpc_task *t)
{
	const Larder__V1__DiffRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);
	int r = d ? listing_diff(d, q, send_changes, t->call, &err) : err.code;

	rpc_finish(t->call, r, &err);
}

SPAWNING_HANDLER(diff, run_diff)

struct mount_count {
	const char *dataset;
	Larder__V1__VersionsReply *reply;
};

static void count_mount(void *ctx, const struct session_stats *stats)
{
	const struct mount_count *c = ctx;

	for (size_t i = 0; i < c->reply->n_versions && strcmp(stats->dataset, c->dataset) == 0; i++)
		c->reply->versions[i]->mounts += c->reply->versions[i]->version == stats->version;
}

static void run_versions(struct rpc_task *t)
{
	const Larder__V1__DatasetName *q = (const void *)t->request;
	Larder__V1__VersionsReply *reply = NULL;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q, &err);
	int r = d ? listing_versions(d, &reply, &err) : err.code;

	if (r) {
		rpc_finish(t->call, r, &err);
		return;
	}
	struct mount_count c = {.dataset = node_dataset_name(d), .reply = reply};
	mounts_each(service_of(t)->config.parts.mounts, count_mount, &c);
	rpc_reply(t->call, &reply->base);
	larder__v1__versions_reply__free_unpacked(reply, NULL);
}

SPAWNING_HANDLER(versions, run_versions)

static void run_tags(struct rpc_task *t)
{
	const Larder__V1__TagsRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);

	if (d)
		tagging_answer(masters_of(t), d, q, t->call);
	else
		rpc_finish(t->call, err.code, &err);
}

SPAWNING_HANDLER(tags, run_tags)

static bool send_chunk(void *ctx, const Larder__V1__DataChunk *chunk)
{
	return rpc_send(ctx, &chunk->base) == 0;
}

static void run_cat(struct rpc_task *t)
{
	const Larder__V1__CatRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);
	int r = d ? listing_cat(service_of(t)->config.parts.volumes, d, 0, q, send_chunk, t->call, &err)
		  : err.code;

	rpc_finish(t->call, r, &err);
}

SPAWNING_HANDLER(cat, run_cat)

#define EARLIER_STATE_HANDLER(name, answer)                                              \
	static void run_##name(struct rpc_task *t)                                       \
	{                                                                                \
		answer(&service_of(t)->config.parts, (const void *)t->request, t->call); \
	}                                                                                \
	SPAWNING_HANDLER(name, run_##name)

EARLIER_STATE_HANDLER(list_at, earlier_list)
EARLIER_STATE_HANDLER(stat_at, earlier_stat)
EARLIER_STATE_HANDLER(cat_at, earlier_cat)
EARLIER_STATE_HANDLER(diff_at, earlier_diff)

static bool send_bench_step(void *ctx, const Larder__V1__BenchStep *step)
{
	return rpc_send(ctx, &step->base) == 0;
}

static void run_bench(struct rpc_task *t)
{
	const Larder__V1__BenchRequest *q = (const void *)t->request;
	const struct service_config *c = &service_of(t)->config;
	struct err err = {0};
	CLEANUP(datasets_unref)
	struct node_dataset *d = q->dataset ? find(service_of(t), q->dataset, &err) : NULL;
	const struct benchmark_config config = {.cache = c->parts.cache,
						.volumes = c->parts.volumes,
						.dataset = d,
						.masters = c->member ? member_masters(c->member) : NULL,
						.send = send_bench_step,
						.ctx = t->call};

	rpc_finish(t->call, q->dataset && !d ? err.code : benchmark_run(&config, q, &err), &err);
}

SPAWNING_HANDLER(bench, run_bench)

/* ---- jobs ---- */

static bool send_progress(void *ctx, const Larder__V1__JobProgress *progress)
{
	return rpc_send(ctx, &progress->base) == 0;
}

static void run_job(struct rpc_task *t)
{
	const Larder__V1__JobSpec *q = (const void *)t->request;
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	struct err err = {0};
	int r = 0;

	if (q->kind != LARDER__V1__JOB_SPEC__KIND__SCRUB) {
		name.namespace_ = q->namespace_;
		name.name = q->dataset;
		(void)datasets_unref(find(service_of(t), &name, &err)); /* a job finds it by itself */
		r = err.code;
	}
	if (!r)
		r = q->cluster ? member_run(service_of(t)->config.member, q, send_progress, t->call, &err)
			       : jobs_run(service_of(t)->config.parts.jobs, q, send_progress, t->call, &err);
	/* The caller may look at a mount next, and the switch in the background takes a moment. */
	if (!r && q->kind == LARDER__V1__JOB_SPEC__KIND__SYNC && service_of(t)->config.parts.mounts) {
		CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), &name, &(struct err){});

		if (d)
			r = mounts_follow(service_of(t)->config.parts.mounts, d, &err);
	}
	rpc_finish(t->call, r, &err);
}

SPAWNING_HANDLER(run, run_job)

static void jobs(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	const struct service *s = ctx;
	const Larder__V1__JobRequest *q = (const void *)request;
	Larder__V1__JobsReply *reply;
	struct err err = {0};
	int r = jobs_list(s->config.parts.jobs, q->id, &reply, &err);

	if (r) {
		rpc_finish(call, r, &err);
		return;
	}
	rpc_reply(call, &reply->base);
	larder__v1__jobs_reply__free_unpacked(reply, NULL);
}

static void run_cancel_job(struct rpc_task *t)
{
	const Larder__V1__JobRequest *q = (const void *)t->request;
	struct err err = {0};
	Larder__V1__JobsReply *reply = NULL;
	int r = jobs_cancel(service_of(t)->config.parts.jobs, q->id, &err);

	if (!r)
		r = jobs_list(service_of(t)->config.parts.jobs, q->id, &reply, &err);
	if (r)
		rpc_finish(t->call, r, &err);
	else
		rpc_reply(t->call, &reply->jobs[0]->base);
	if (reply)
		larder__v1__jobs_reply__free_unpacked(reply, NULL);
}

SPAWNING_HANDLER(cancel_job, run_cancel_job)

static void run_drain(struct rpc_task *t)
{
	const Larder__V1__DrainRequest *q = (const void *)t->request;
	Larder__V1__DrainReply reply = LARDER__V1__DRAIN_REPLY__INIT;
	struct err err = {0};
	char staged[DATASET_FULL_MAX];
	uint64_t handed_over = volumes_handed_over_bytes(); /* the first reply is the client's baseline */
	int r = member_set_draining(service_of(t)->config.member, !q->undo, &err);

	datasets_drain_status(service_of(t)->config.parts.datasets, &reply);
	if (!r && !q->undo &&
	    volumes_find_staged(service_of(t)->config.parts.volumes, service_of(t)->config.parts.datasets,
				false, staged)) {
		reply.staged = staged;
		reply.finished = false;
	} else if (!r && !q->undo && reply.finished) {
		reply.orphans = volumes_may_have_orphans(service_of(t)->config.parts.volumes);
		reply.finished = !reply.orphans;
	}
	reply.moved_bytes += reply.finished ? volumes_handed_over_bytes() : handed_over;
	if (r)
		rpc_finish(t->call, r, &err);
	else
		rpc_reply(t->call, &reply.base);
}

SPAWNING_HANDLER(drain, run_drain)

static void run_console(struct rpc_task *t)
{
	console_answer(service_of(t)->config.console, t->call, t->request);
}

SPAWNING_HANDLER(console, run_console)

static void run_profile(struct rpc_task *t)
{
	profiling_answer(service_of(t)->config.console, t->call, (const void *)t->request);
}

SPAWNING_HANDLER(profile, run_profile)

static void run_doctor(struct rpc_task *t)
{
	const struct source_caller caller = {call_is_gone, t->call, 0};
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), (const void *)t->request, &err);
	cJSON *reports = NULL;
	CLEANUP(free_str)
	char *warning = d ? service_leftovers_warning(service_of(t)->config.parts.volumes, d) : NULL;
	int r = d ? node_dataset_doctor(d, &caller, warning, &reports, &err) : err.code;

	console_reply(t->call, reports, r, &err);
}

SPAWNING_HANDLER(doctor, run_doctor)

static void run_flush(struct rpc_task *t)
{
	const Larder__V1__FlushRequest *q = (const void *)t->request;
	Larder__V1__FlushReply reply = LARDER__V1__FLUSH_REPLY__INIT;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);
	char path[NS_PATH_MAX + 1];

	reply.started_ns = q->started_ns;
	reply.obstacle = reply.warning = NULL;
	int r = d ? volumes_parse_path(q->path, path, &err) : err.code;
	if (!r)
		r = volumes_await_flush(service_of(t)->config.parts.volumes, d, path, &reply, &err);
	if (r)
		rpc_finish(t->call, r, &err);
	else
		rpc_reply(t->call, &reply.base);
	volumes_flush_reply_done(&reply);
}

static void run_pending(struct rpc_task *t)
{
	const Larder__V1__PendingRequest *q = (const void *)t->request;
	struct volumes *volumes = service_of(t)->config.parts.volumes;
	Larder__V1__PendingReply *reply = NULL;
	struct err err = {0};
	CLEANUP(datasets_unref)
	struct node_dataset *d = q->dataset ? find(service_of(t), q->dataset, &err) : NULL;

	int r = !q->dataset ? orphans_handle(volumes, q, &reply, &err)
		: d         ? volumes_pending(volumes, d, q, &reply, &err)
			    : err.code;
	if (r || !reply)
		rpc_finish(t->call, r, &err);
	else
		rpc_reply(t->call, &reply->base);
	larder__v1__pending_reply__free_unpacked(reply, NULL);
}

SPAWNING_HANDLER(pending, run_pending)

SPAWNING_HANDLER(flush, run_flush)

static void run_attach(struct rpc_task *t)
{
	const Larder__V1__AttachRequest *q = (const void *)t->request;
	const struct service_config *c = &service_of(t)->config;
	char dataset[DATASET_FULL_MAX] = "";
	const struct attachment wanted = {c->parts.datasets, c->parts.volumes, c->state_fd, q->volume,
					  dataset};
	struct err err = {0};

	int r = q->dataset ? full_name(q->dataset, dataset, &err) : 0;
	if (!r)
		r = q->release ? attachment_release(&wanted, &err)
			       : attachment_take(&wanted, q->directory, &err);
	reply_empty(t->call, r, &err);
}

SPAWNING_HANDLER(attach, run_attach)

static void run_lost(struct rpc_task *t)
{
	const Larder__V1__LostRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);

	if (d)
		service_lost(service_of(t)->config.parts.volumes, d, q, t->call);
	else
		rpc_finish(t->call, err.code, &err);
}

static void run_leftovers(struct rpc_task *t)
{
	const Larder__V1__LeftoversRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);

	if (d)
		service_leftovers(service_of(t)->config.parts.volumes, d, q, t->call);
	else
		rpc_finish(t->call, err.code, &err);
}

SPAWNING_HANDLER(leftovers, run_leftovers)

static void run_hand_over(struct rpc_task *t)
{
	service_hand_over(service_of(t)->config.parts.volumes, t->call);
}

SPAWNING_HANDLER(hand_over, run_hand_over)

static void run_limit_size(struct rpc_task *t)
{
	const Larder__V1__SizeRequest *q = (const void *)t->request;
	struct err err = {0};
	CLEANUP(datasets_unref) struct node_dataset *d = find(service_of(t), q->dataset, &err);

	if (d)
		service_limit_size(service_of(t)->config.parts.volumes, d, q, t->call);
	else
		rpc_finish(t->call, err.code, &err);
}

SPAWNING_HANDLER(limit_size, run_limit_size)

SPAWNING_HANDLER(lost, run_lost)

/* ---- the service ---- */

#define METHOD(name, in, out, is_stream, handler)    \
	{.path = "/larder.v1.Node/" name,            \
	 .request = &larder__v1__##in##__descriptor, \
	 .reply = &larder__v1__##out##__descriptor,  \
	 .streams = (is_stream),                     \
	 .handle = (handler)}

static const struct rpc_method methods[] = {
	METHOD("Incarnation", empty, incarnation_reply, false, incarnation),
	METHOD("Admit", admit_request, admit_reply, false, admit_pod),
	METHOD("Publish", publish_request, publish_reply, false, publish),
	METHOD("Unpublish", unpublish_request, empty, false, unpublish),
	METHOD("Attach", attach_request, empty, false, attach),
	METHOD("LimitSize", size_request, size_reply, false, limit_size),
	METHOD("Lost", lost_request, lost_file, true, lost),
	METHOD("Status", status_request, status_reply, false, status),
	METHOD("List", path_request, entry_batch, true, list),
	METHOD("Stat", path_request, entry, false, stat_path),
	METHOD("Cat", cat_request, data_chunk, true, cat),
	METHOD("Versions", dataset_name, versions_reply, false, versions),
	METHOD("Tags", tags_request, tags_reply, false, tags),
	METHOD("FileVersions", path_request, file_versions_reply, false, file_versions),
	METHOD("Diff", diff_request, change_batch, true, diff),
	METHOD("Run", job_spec, job_progress, true, run),
	METHOD("RunAt", job_spec, job_progress, true, run),
	METHOD("ListAt", path_request, entry_batch, true, list_at),
	METHOD("StatAt", path_request, entry, false, stat_at),
	METHOD("CatAt", cat_request, data_chunk, true, cat_at),
	METHOD("DiffAt", diff_at_request, change_batch, true, diff_at),
	METHOD("Jobs", job_request, jobs_reply, false, jobs),
	METHOD("CancelJob", job_request, job, false, cancel_job),
	METHOD("Overview", empty, document, false, console),
	METHOD("Browse", browse_request, document, false, console),
	METHOD("Tasks", empty, document, false, list_tasks),
	METHOD("Profile", profile_request, document, false, profile),
	METHOD("Doctor", dataset_name, document, false, doctor),
	METHOD("Pending", pending_request, pending_reply, false, pending),
	METHOD("Flush", flush_request, flush_reply, false, flush),
	METHOD("Bench", bench_request, bench_step, true, bench),
	METHOD("Drain", drain_request, drain_reply, false, drain),
	METHOD("HandOver", empty, hand_over_reply, false, hand_over),
	METHOD("Leftovers", leftovers_request, leftover, true, leftovers),
};

static void deny(void *ctx, struct rpc_call *call, UNUSED const ProtobufCMessage *request)
{
	const struct service *s = ctx;
	struct err err = {};

	rpc_finish(call, callers_deny(s->callers, &err), &err);
}

static void run_limited(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	const struct service *s = ctx;

	(callers_may_run(s->callers, (const void *)request) ? run : deny)(ctx, call, request);
}

static void pending_limited(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	const struct service *s = ctx;

	(callers_may_ask_pending(s->callers, (const void *)request) ? pending : deny)(ctx, call, request);
}

static void limit_method(struct rpc_method *m, enum callers callers)
{
	if (m->handle == run)
		m->handle = run_limited;
	else if (m->handle == pending)
		m->handle = pending_limited;
	else if (!callers_may_call(callers, strrchr(m->path, '/') + 1))
		m->handle = deny;
}

/* Puts a new service in front of the list *@first. */
static int start(const struct service_config *config, enum callers callers, const char *const *addresses,
		 struct service **first, struct err *err)
{
	struct service *s = mem_calloc(1, sizeof *s + sizeof methods);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	s->config = *config;
	s->callers = callers;
	memcpy(s->methods, methods, sizeof methods);
	for (size_t i = 0; i < LENGTH(methods); i++)
		limit_method(&s->methods[i], callers);
	rpc_tasks_init(&s->tasks, s, TASKS_MAX);
	struct rpc_server_config c = {.methods = s->methods,
				      .method_count = LENGTH(methods),
				      .ctx = s,
				      .addresses = addresses,
				      .socket_mode = callers == CALLERS_ROOT ? 0600 : 0666};
	int r = rpc_server_new(&c, &s->server, err);
	if (r) {
		(void)mem_free(s);
		return r;
	}
	s->next = *first;
	*first = s;
	return 0;
}

int service_new(const struct service_config *config, struct service **ret, struct err *err)
{
	const struct node_config *node = config->parts.node;
	struct service *first = NULL;
	int r = node->limited_addresses[0]
			? start(config, CALLERS_GROUP, node->limited_addresses, &first, err)
			: 0;

	if (!r && node->user_addresses[0])
		r = start(config, CALLERS_USER, node->user_addresses, &first, err);
	if (!r)
		r = start(config, CALLERS_ROOT, node->addresses, &first, err);
	if (r)
		(void)service_free(first, 0);
	else
		*ret = first;
	return r;
}

struct service *service_free(struct service *s, int64_t grace_ns) /* NOLINT(misc-no-recursion): twice */
{
	if (!s)
		return NULL;
	(void)service_free(s->next, 0);
	(void)rpc_server_free(s->server, grace_ns);
	rpc_tasks_done(&s->tasks);
	return mem_free(s);
}
