#include "cache-node/worker/overview.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/base/escape.h"
#include "common/base/text.h"
#include "common/master/differing.h"
#include "common/workload.h"

#define UPLOADS_BEHIND_NS (1800 * NS_PER_S) /* as in the chart's alert */
#define PROBLEMS_MAX      100
#define WORKLOADS_MAX     2000u
#define JOBS_MAX          200
#define RECENT_MS         (UINT64_C(15) * 60 * 1000) /* for which a finished job is shown */
#define NAME_BYTES        128

static cJSON *member_of(cJSON *object, const char *name)
{
	return cJSON_GetObjectItemCaseSensitive(object, name);
}

/* Returns @item, or NULL. */
static cJSON *put(struct overview *o, cJSON *parent, const char *name, cJSON *item)
{
	bool added = json_put(parent, name, item);

	o->failed |= !added;
	return added ? item : NULL;
}

static cJSON *append(struct overview *o, const char *list, cJSON *item)
{
	return put(o, member_of(o->json, list), NULL, item);
}

static cJSON *find(struct overview *o, const char *list, const char *name)
{
	for (cJSON *item = cJSON_GetArrayItem(member_of(o->json, list), 0); item; item = item->next)
		if (strcmp(json_string(item->child), name) == 0) /* the name is the first member */
			return item;
	return NULL;
}

static void add_to(struct overview *o, cJSON *object, const char *name, uint64_t amount)
{
	cJSON *sum = member_of(object, name);

	if (sum)
		(void)cJSON_SetNumberHelper(sum, sum->valuedouble + (double)amount);
	else
		(void)put(o, object, name, cJSON_CreateNumber((double)amount));
}

static uint64_t to_ms(int64_t ns)
{
	return ns > 0 ? (uint64_t)(ns / NS_PER_MS) : 0;
}

static const char *enum_name(const ProtobufCEnumDescriptor *type, unsigned value)
{
	const ProtobufCEnumValue *known = protobuf_c_enum_descriptor_get_value(type, (int)value);

	return known ? known->name : "UNKNOWN";
}

/* ---- problems ---- */

struct origin {
	const char *dataset, *node; /* "": none */
};

#define OUTAGE_REMEDY \
	"Check the store's health, and this node's endpoint, DNS, proxy and network policies. larder doctor DATASET tests them."

static const char *remedy_for(int code)
{
	switch (code) {
	case -EACCES:
	case -EPERM:
		return "Check the credentials of the source, and the store's access policy.";
	case -ESTALE:
		return "The object changed in the store; reopen the file. A reader that is pinned to a tag or version "
		       "needs a newer one. Only a versioned bucket keeps old versions readable.";
	case -ENOENT:
		return "Check the bucket, prefix or path in the Dataset, and then sync it.";
	default:
		return OUTAGE_REMEDY;
	}
}

/* Problems with the same remedy are listed once for a dataset, so that one outage does not crowd out the rest. Returns the
 * problem if it is new, else NULL. */
static cJSON *list_problem(struct overview *o, struct origin from, int64_t time_ns, const char *message,
			   const char *remedy)
{
	size_t count = 0;

	for (cJSON *known = cJSON_GetArrayItem(member_of(o->json, "problems"), 0); known;
	     known = known->next) {
		bool similar =
			json_is(known, "dataset", from.dataset) &&
			(remedy[0] ? json_is(known, "remedy", remedy) : json_is(known, "message", message));
		if (similar)
			add_to(o, known, "similar", 1);
		if (similar || ++count == PROBLEMS_MAX)
			return NULL;
	}
	return append(o, "problems",
		      json_make("{'dataset':$s,'node':$s,'time_ms':$u,'message':$s,'remedy':$s}",
				from.dataset, from.node, to_ms(time_ns), message, remedy));
}

static void add_problem(struct overview *o, struct origin from, int64_t time_ns, const char *message,
			const char *remedy)
{
	(void)list_problem(o, from, time_ns, message, remedy);
}

static bool has_bit(uint64_t bits, size_t warning)
{
	return warning < 64 && bits >> warning & 1;
}

/* What a node says of its own share of the written data. */
static void add_staging_problems(struct overview *o, struct origin from, const Larder__V1__WriteStatus *w)
{
	char text[384];

	(void)snprintf(text, sizeof text,
		       "reads and uploads wait for written data on node %.255s, which is away", w->away_node);
	if (w->away_blobs)
		add_problem(
			o, from, 0, text,
			"Bring the node back. If it is gone for good, delete its Node or run larder master remove-node.");
	if (w->hidden_directories)
		add_problem(
			o, from, 0,
			"directories are hidden, because another cluster has not finished their upload",
			"larder pending lists them, and shows one with --retry. larder leftovers removes one.");
	(void)snprintf(text, sizeof text, "%llu pieces of written data are lost: no running node has them",
		       (unsigned long long)(w->missing_blobs - w->away_blobs));
	if (w->missing_blobs > w->away_blobs)
		add_problem(
			o, from, 0, text,
			"Bring the node or disk back, or delete or rewrite the files that larder lost lists.");
	(void)snprintf(text, sizeof text, "%llu pieces of written data have too few copies",
		       (unsigned long long)w->short_blobs);
	if (w->short_blobs)
		add_problem(o, from, 0, text, "Add nodes, or free their staging space.");
	if (w->delayed_blobs)
		add_problem(o, from, 0, "some written data has too few copies while a node is stopped",
			    "Start that node, or wait for the repair delay.");
	if (w->staging_full)
		add_problem(o, from, 0, "the node's staging area is full for this dataset",
			    "Delete Scratch files, let uploads finish, or enlarge the node's disks.");
}

static void add_dataset_problems(struct overview *o, struct origin from, const Larder__V1__DatasetStatus *s)
{
	char text[1024];

	if (s->write)
		add_staging_problems(o, from, s->write);
	cJSON *failure = s->message[0] ? list_problem(o, from, s->failed_ns, s->message,
						      s->code ? remedy_for(s->code) : "")
				       : NULL;
	if (failure && s->failed_ns && s->next_sync_ns)
		add_to(o, failure, "retry_ms", to_ms(s->next_sync_ns));
	for (size_t i = 0; i < s->n_failing; i++) {
		const Larder__V1__ReadError *e = s->failing[i];
		(void)snprintf(text, sizeof text, "cannot read %s: %s", e->key, e->message);
		add_problem(o, from, e->time_ns, text, remedy_for(e->code));
	}
	for (size_t i = 0; i < s->n_warnings; i++) /* most name their own remedy */
		if (!has_bit(s->history_warnings, i))
			add_problem(o, from, 0, s->warnings[i],
				    has_bit(s->store_warnings, i) ? OUTAGE_REMEDY : "");
}

void overview_add_masters_error(struct overview *o, const char *node, const char *message)
{
	add_problem(o, (struct origin){"", node}, 0, message,
		    "Cached reads go on, but nothing syncs. Run larder master status, and check port 7070.");
	if (!member_of(o->json, "lacks_masters"))
		(void)put(o, o->json, "lacks_masters", cJSON_CreateTrue());
}

/* ---- datasets ---- */

static void add_traffic(struct overview *o, cJSON *to, const Larder__V1__DatasetStatus *s)
{
	add_to(o, to, "read_bytes", s->read_bytes);
	add_to(o, to, "estimated_bytes", s->passthrough_bytes);
	add_to(o, to, "peer_bytes", s->peer_bytes);
	add_to(o, to, "store_bytes", s->source_bytes);
	add_to(o, to, "load_bytes", s->load_bytes);
	add_to(o, to, "written_bytes", s->written_bytes);
}

static void add_store_requests(struct overview *o, cJSON *dataset, const Larder__V1__DatasetStatus *s)
{
	cJSON *sums = member_of(dataset, "store_requests");

	if (!sums && !(sums = put(o, dataset, "store_requests", cJSON_CreateObject())))
		return;
	add_to(o, sums, "get", s->store_gets);
	add_to(o, sums, "head", s->store_heads);
	add_to(o, sums, "list", s->store_lists);
	add_to(o, sums, "write", s->store_writes);
	add_to(o, sums, "delete", s->store_deletes);
}

/* Only the node that ran a sync knows of it, if it made no version. */
static void add_sync_time(struct overview *o, cJSON *dataset, const Larder__V1__DatasetStatus *s)
{
	uint64_t known_ms = json_number(dataset, "synced_ms"), ms = to_ms(MAX(s->synced_ns, s->committed_ns));

	if (ms > known_ms && !s->on_demand && !s->write)
		add_to(o, dataset, "synced_ms", ms - known_ms);
}

static void add_write(struct overview *o, cJSON *dataset, const Larder__V1__WriteStatus *w)
{
	const struct origin from = {json_text(dataset, "name"), ""};
	char text[1024];

	(void)put(o, dataset, "uploads",
		  json_make("{'bytes':$u,'changes':$u,'oldest_ms':$u,'conflicts':$u,'staged_bytes':$u}",
			    w->pending_bytes, w->pending_changes, to_ms(w->oldest_pending_ns), w->conflicts,
			    w->staged_bytes));
	(void)put(o, dataset, "mode", json_make("$s", w->mode));
	add_to(o, member_of(dataset, "uploads"), "files", w->files);
	if (strcmp(w->mode, "Cache") == 0)
		(void)put(
			o, dataset, "evictions",
			json_make(
				"{'opens':$u,'stored':$u,'files':$u,'bytes':$u,'age_ms':$u,'expired':$u,'lost':$u}",
				w->opens, w->stored_files, w->evicted_files, w->evicted_bytes,
				to_ms(w->evicted_age_ns), w->expired_files, w->lost_files));
	(void)snprintf(
		text, sizeof text,
		"writes that were undone, or that lost against another writer: %llu; the last is %.800s",
		(unsigned long long)w->open_conflicts, w->last_conflict);
	if (w->open_conflicts)
		add_problem(
			o, from, 0, text,
			"Run larder pending. Compare each conflict copy with its file, and then rename or delete the copy.");
	if (!w->available)
		add_problem(o, from, 0,
			    "the masters have no quorum for this dataset, so calls on its mounts wait",
			    "Run larder master status, and start the masters that are down.");
	if (w->oldest_pending_ns &&
	    json_number(o->json, "time_ms") > to_ms(w->oldest_pending_ns + UPLOADS_BEHIND_NS))
		add_problem(o, from, w->oldest_pending_ns,
			    "losing the cluster would cost more than 30 minutes of work",
			    "larder pending shows what the uploads wait for.");
	if (w->quota_full)
		add_problem(o, from, 0, "its written data has reached its quota",
			    "Delete files, or raise cache.quota or the limit of its CacheQuota.");
	if (w->metadata_full)
		add_problem(o, from, 0, "its metadata has reached its limit, so no file can be created",
			    "Delete files, or raise the metadataLimit of the Dataset or its CacheQuota.");
	if (w->last_error[0])
		add_problem(
			o, from, 0, w->last_error,
			"Uploads are retried. Check that the store is reachable, and that the credentials may write.");
}

void overview_init(struct overview *o, const Larder__V1__StatusReply *status, int64_t now_ns)
{
	const Larder__V1__DatasetStatus idle = LARDER__V1__DATASET_STATUS__INIT;
	char name[NAME_BYTES];

	*o = (struct overview){
		.json = json_make(
			"{'time_ms':$u,'datasets':[],'nodes':[],'masters':[],'jobs':[],'gateway':[],'workloads':[],'problems':[]}",
			to_ms(now_ns))};
	for (size_t i = 0; i < status->n_datasets; i++) {
		const Larder__V1__DatasetStatus *s = status->datasets[i];
		(void)snprintf(name, sizeof name, "%s/%s", s->namespace_, s->name);
		cJSON *dataset =
			append(o, "datasets",
			       json_make("{'name':$s,'phase':$s,'version':$u,'space_bytes':0}", name,
					 enum_name(&larder__v1__dataset_status__phase__descriptor, s->phase),
					 s->shown_version));
		if (!s->on_demand) {
			add_to(o, dataset, "files", s->files);
			add_to(o, dataset, "bytes", s->shown_bytes);
			add_to(o, dataset, "cached_percent", s->cached_percent);
		}
		add_traffic(o, dataset, &idle);
		add_store_requests(o, dataset, &idle);
		add_sync_time(o, dataset, s);
		if (s->write)
			add_write(o, dataset, s->write);
	}
}

void overview_add_spec(struct overview *o, const char *name, const struct dataset *spec)
{
	static const char *const modes[] = {
		[SYNC_SNAPSHOT] = "Snapshot", [SYNC_LOOKUP] = "Lookup", [SYNC_ON_DEMAND] = "OnDemand"};
	cJSON *dataset = find(o, "datasets", name);
	cJSON *sources = dataset ? put(o, dataset, "sources", cJSON_CreateArray()) : NULL;
	char text[256];

	for (size_t i = 0; sources && i < spec->source_count; i++) {
		(void)dataset_source_text(&spec->sources[i], text, sizeof text);
		(void)put(o, sources, NULL, json_make("$s", text));
	}
	if (dataset && spec->cache.quota_bytes)
		add_to(o, dataset, "quota_bytes", spec->cache.quota_bytes);
	if (dataset && !member_of(dataset, "mode"))
		(void)put(o, dataset, "mode", json_make("$s", modes[spec->sync.mode]));
}

void overview_add_tag(struct overview *o, const char *name, const Larder__V1__Tag *tag, uint64_t bytes)
{
	cJSON *dataset = find(o, "datasets", name);

	if (dataset && !member_of(dataset, "tags"))
		(void)put(o, dataset, "tags", cJSON_CreateArray());
	if (member_of(dataset, "tags"))
		(void)put(o, member_of(dataset, "tags"), NULL,
			  json_make("{'name':$s,'version':$u,'bytes':$u,'created_ms':$u,'state':$s}",
				    tag->name, tag->version, bytes, to_ms(tag->created_ns),
				    tag->invalid      ? "INVALID"
				    : tag->expires_ns ? "AUTOMATIC"
						      : "KEPT"));
}

static void add_gateway_use(struct overview *o, const Larder__V1__GatewayUse *use)
{
	char name[2 * NAME_BYTES + 2];

	(void)snprintf(name, sizeof name, "%s %s", *use->dataset ? use->dataset : "(no dataset)",
		       *use->key ? use->key : "(no key)");
	cJSON *sum = find(o, "gateway", name);
	if (!sum &&
	    !(sum = append(o, "gateway",
			   json_make("{'name':$s,'dataset':$s,'key':$s}", name, use->dataset, use->key))))
		return;
	add_to(o, sum, "requests", use->requests);
	add_to(o, sum, "errors", use->errors);
	add_to(o, sum, "sent_bytes", use->sent_bytes);
	add_to(o, sum, "received_bytes", use->received_bytes);
	add_to(o, sum, "waited_us", use->waited_ns / 1000);
}

/* The kubelet and the container runtime look up paths in a mount while they start a pod. They are no workloads, unless they also
 * move data. A name is that of a program or of a service, like "runc:[2:INIT]", "containerd-shim" or "kubelet.service". */
static bool only_starts_pods(const Larder__V1__WorkloadUse *use)
{
	static const char *const programs[] = {"containerd", "crio", "crun", "k3s",
					       "kubelet",    "rke2", "runc"};
	bool is_listed = false;

	for (size_t i = 0; i < LENGTH(programs); i++) {
		const char *rest = text_after(use->name, programs[i]);
		is_listed |= rest && (!*rest || strchr(".-:", *rest));
	}
	return is_listed && !*use->namespace_ && use->n_counters >= WORKLOAD_COUNTERS &&
	       !use->counters[WORKLOAD_STORE_BYTES] && !use->counters[WORKLOAD_PEER_BYTES] &&
	       !use->counters[WORKLOAD_WRITTEN_BYTES];
}

/* Beyond WORKLOADS_MAX rows, the rest of the cluster's are added up. */
static void add_workload(struct overview *o, const Larder__V1__WorkloadUse *use)
{
	static const char *const counters[] = {"store_bytes", "store_requests", "peer_bytes", "peer_requests",
					       "written_bytes"};
	char name[3 * NAME_BYTES];

	(void)snprintf(name, sizeof name, "%s%s%s %s", use->namespace_, *use->namespace_ ? "/" : "",
		       use->name, use->dataset);
	cJSON *sum = find(o, "workloads", name);
	bool is_other = !sum && o->workloads >= WORKLOADS_MAX;
	if (is_other)
		sum = find(o, "workloads", "(other)");
	if (!sum) {
		o->workloads++;
		sum = append(o, "workloads",
			     json_make("{'name':$s,'namespace':$s,'workload':$s,'dataset':$s}",
				       is_other ? "(other)" : name, is_other ? "" : use->namespace_,
				       is_other ? "(other)" : use->name, is_other ? "" : use->dataset));
	}
	for (size_t i = 0; sum && i < MIN(LENGTH(counters), use->n_counters); i++)
		add_to(o, sum, counters[i], use->counters[i]);
}

static void add_datasets(struct overview *o, cJSON *node, const Larder__V1__PeerReport *report)
{
	static const char *const sample[] = {"read", "half", "current", "double", "quadruple"};
	char name[NAME_BYTES];

	for (size_t i = 0; i < report->status->n_datasets; i++) {
		const Larder__V1__DatasetStatus *s = report->status->datasets[i];
		(void)snprintf(name, sizeof name, "%s/%s", s->namespace_, s->name);
		cJSON *dataset = find(o, "datasets", name);
		if (!dataset)
			continue;
		add_traffic(o, dataset, s);
		add_traffic(o, node, s);
		add_store_requests(o, dataset, s);
		add_sync_time(o, dataset, s);
		add_to(o, dataset, "space_bytes", s->charged_bytes);
		add_dataset_problems(o, (struct origin){name, json_text(node, "name")}, s);
		if (!member_of(dataset, "sample"))
			(void)put(o, dataset, "sample", cJSON_CreateObject());
		for (size_t k = 0; k < LENGTH(sample) && (i + 1) * LENGTH(sample) <= report->n_sizing; k++)
			add_to(o, member_of(dataset, "sample"), sample[k],
			       report->sizing[i * LENGTH(sample) + k]);
	}
}

/* ---- jobs, nodes and masters ---- */

/* Whether the outcome of a dataset's job goes to whoever asked for it: a waiting client, or the status of a Kubernetes object. */
static bool has_requester(const Larder__V1__JobSpec *spec)
{
	bool is_scheduled = spec->snapshot && spec->snapshot->is_scheduled;

	if (spec->remove_directory[0] ||
	    (spec->copy && spec->copy->fill)) /* a volume has no status for these */
		return false;
	return spec->dataset[0] && (spec->owner[0] || !(spec->detached || spec->cluster || is_scheduled));
}

/* A list of snapshots, or a request that failed before it found any file, as for a mistyped name. */
static bool did_no_work(const Larder__V1__JobSpec *spec, const Larder__V1__JobProgress *p)
{
	if (spec->snapshot && !spec->copy &&
	    spec->snapshot->action == LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST)
		return true;
	return has_requester(spec) && p->state == LARDER__V1__JOB_PROGRESS__STATE__FAILED &&
	       !p->objects_total && !p->objects_done;
}

/* The first path or pattern of a job, cut to a length that a table can show. */
static cJSON *job_path(const Larder__V1__JobSpec *spec)
{
	const ProtobufCBinaryData *path = spec->n_paths ? spec->paths : NULL;
	const char *more = spec->n_paths + spec->n_globs > 1 ? ", ..." : "";
	char text[256];

	if (path)
		(void)snprintf(text, sizeof text, "/%.*s%s", (int)MIN(path->len, 200u),
			       path->len ? (const char *)path->data : "", more);
	else
		(void)snprintf(text, sizeof text, "/%.200s%s",
			       spec->copy      ? spec->copy->from
			       : spec->n_globs ? spec->globs[0]
					       : "",
			       more);
	return json_make("$s", escape_printable(text));
}

static void add_job(struct overview *o, const char *node, const Larder__V1__Job *job)
{
	const Larder__V1__JobProgress *p = job->progress;
	int shown = cJSON_GetArraySize(member_of(o->json, "jobs"));
	char dataset[NAME_BYTES] = "", failure[1024];

	if (!job->spec || !p || shown >= (job->ended_ns ? JOBS_MAX / 2 : JOBS_MAX) ||
	    (job->ended_ns && to_ms(job->ended_ns) + RECENT_MS < json_number(o->json, "time_ms")))
		return;
	if (job->ended_ns && did_no_work(job->spec, p))
		return;
	if (job->spec->dataset[0])
		(void)snprintf(dataset, sizeof dataset, "%s/%s", job->spec->namespace_, job->spec->dataset);
	cJSON *item = append(
		o, "jobs",
		json_make(
			"{'id':$s,'dataset':$s,'node':$s,'kind':$s,'state':$s,'time_ms':$u,'bytes':$u,'bytes_done':$u,"
			"'files':$u,'files_done':$u,'files_failed':$u}",
			job->spec->id, dataset, node,
			enum_name(&larder__v1__job_spec__kind__descriptor, job->spec->kind),
			enum_name(&larder__v1__job_progress__state__descriptor, p->state),
			to_ms(job->started_ns), p->bytes_total, p->bytes_done, p->objects_total,
			p->objects_done, p->objects_failed));
	(void)put(o, item, "path", job_path(job->spec));
	if (job->spec->snapshot && !job->spec->copy)
		(void)put(o, item, "action",
			  json_make("$s", enum_name(&larder__v1__snapshot_spec__action__descriptor,
						    job->spec->snapshot->action)));
	(void)snprintf(failure, sizeof failure, "job %s: %s", job->spec->id,
		       p->message[0] ? p->message : "some files failed");
	if (!has_requester(job->spec) &&
	    (p->state == LARDER__V1__JOB_PROGRESS__STATE__FAILED || p->objects_failed))
		add_problem(o, (struct origin){dataset, node}, job->ended_ns, failure,
			    "Run larder jobs ID on that node to see the files and their errors.");
}

static cJSON *add_node(struct overview *o, const char *name, const char *state)
{
	return append(o, "nodes", json_make("{'name':$s,'state':$s,'tiers':[]}", name, state));
}

static void add_tier(struct overview *o, cJSON *node, const Larder__V1__TierStatus *t)
{
	char text[1024];

	(void)put(o, member_of(node, "tiers"), NULL,
		  json_make("{'name':$s,'kind':$s,'state':$s,'used_bytes':$u,'bytes':$u,'evicted':$u}",
			    t->name, t->kind,
			    t->failed      ? "FAILED"
			    : t->read_only ? "READ_ONLY"
					   : "READY",
			    t->bytes_used, t->bytes_max, t->evicted));
	if (!t->error[0])
		return;
	(void)snprintf(text, sizeof text, "cache tier %s: %s", t->name, t->error);
	add_problem(o, (struct origin){"", json_text(node, "name")}, t->since_ns, text,
		    "Reads continue. A disk that was just added works once larder-mounter is replaced. "
		    "Otherwise check dmesg, and replace the disk if it has failed.");
}

static void add_drain(struct overview *o, const char *node, const Larder__V1__NodeStatus *status)
{
	const char *dataset = status->drain_waits_for;
	bool orphans = status->orphaned_bytes && !dataset[0];
	char text[512];

	(void)snprintf(text, sizeof text, "the drain of %.253s waits for %s", node,
		       orphans      ? "orphaned writes"
		       : dataset[0] ? dataset
				    : "a writable dataset");
	add_problem(
		o, (struct origin){"", node}, 0, text,
		orphans ? "Save and discard them with larder pending --orphan on that node."
			: "Stop what mounts the dataset there, fix its uploads, or give another node room for its data.");
}

void overview_add_report(void *overview, const char *name, const Larder__V1__PeerReport *report)
{
	const Larder__V1__StatusReply *s =
		report && report->status && report->status->node ? report->status : NULL;
	struct overview *o = overview;
	cJSON *node = add_node(o, name, s ? "READY" : "UNREACHABLE");

	if (!s) {
		add_problem(o, (struct origin){"", name}, 0,
			    "the node sent no report, so its traffic is not counted",
			    "Check that the node runs, and that port 7071 is open between nodes.");
		return;
	}
	o->epoch += (uint32_t)s->node->started_ns;
	(void)put(o, node, "version", json_make("$s", s->node->version));
	add_to(o, node, "started_ms", to_ms(s->node->started_ns));
	add_to(o, node, "staged_bytes", s->node->staged_bytes);
	for (size_t i = 0; i < s->n_tiers; i++)
		add_tier(o, node, s->tiers[i]);
	if (s->node->masters[0])
		overview_add_masters_error(o, name, s->node->masters);
	if (s->node->draining && !s->node->writes_drained)
		add_drain(o, name, s->node);
	if (s->node->gateway_file_error[0])
		add_problem(o, (struct origin){"", name}, 0, s->node->gateway_file_error,
			    "Correct the file. The S3 gateway reads it again within two seconds.");
	if (s->node->gateway_failures[0])
		add_problem(
			o, (struct origin){"", name}, 0, s->node->gateway_failures,
			"The metric larder_s3_dataset_requests_total and the audit log name the Datasets and keys.");
	add_datasets(o, node, report);
	for (size_t i = 0; i < report->n_gateway; i++)
		add_gateway_use(o, report->gateway[i]);
	for (size_t i = 0; i < report->n_workloads; i++)
		if (!only_starts_pods(report->workloads[i]))
			add_workload(o, report->workloads[i]);
	for (size_t i = 0; report->jobs && i < report->jobs->n_jobs; i++)
		add_job(o, name, report->jobs->jobs[i]);
}

void overview_add_member(struct overview *o, const Larder__V1__ClusterNode *member)
{
	cJSON *node = find(o, "nodes", member->name);

	if (!member->live)
		add_problem(o, (struct origin){"", member->name}, member->heard_ns,
			    "the node has stopped or sends no heartbeats",
			    "Start it again; until then, the data that it cached is read from elsewhere.");
	if (!node)
		(void)add_node(o, member->name, member->live ? "NOT_A_PEER" : "DOWN");
	else if (member->info && member->info->draining && json_is(node, "state", "READY"))
		(void)put(o, node, "state", cJSON_CreateString("DRAINING"));
}

void overview_add_masters(struct overview *o, const Larder__V1__GroupReply *group)
{
	if (master_differs(group))
		add_problem(o, (struct origin){"", ""}, 0, MASTERS_DIFFER,
			    "Run larder master status, and replace the master that differs from all others.");
	for (size_t i = 0; i < group->n_members; i++) {
		const Larder__V1__Member *m = group->members[i];
		const char *role = m->id == group->leader ? "LEADER" : m->learner ? "LEARNER" : "FOLLOWER";
		if (!m->reached)
			add_problem(o, (struct origin){"", m->address}, 0, "a master is unreachable",
				    "Run larder master status, and check that master and port 7069.");
		(void)append(o, "masters",
			     json_make("{'id':$u,'address':$s,'state':$s}", m->id, m->address,
				       m->reached ? role : "UNREACHABLE"));
	}
}

cJSON *overview_finish(struct overview *o)
{
	add_to(o, o->json, "epoch", o->epoch);
	if (!o->failed)
		return o->json;
	cJSON_Delete(o->json);
	return NULL;
}
