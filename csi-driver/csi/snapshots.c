#include "csi-driver/csi/snapshots.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/larder/v1/node.pb-c.h"
#include "api/volume.h"
#include "common/base/backoff.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/task.h"
#include "common/base/text.h"
#include "common/message.h"

#define OF_CSI          "csi.storage.k8s.io/"
#define ABANDONED       "the snapshot was deleted before its capture"
#define CSI_STRING_MAX  ((size_t)128) /* bytes, by the specification */
#define HASH_BYTES_MIN  ((size_t)8)
#define CAPTURES_MAX    64
#define DIRECTORIES_MAX 64
#define CAPTURE_WAIT_NS (300 * NS_PER_S) /* that a call waits for the capture, which goes on after it */
#define WATCH_NS        (2 * NS_PER_S)   /* between two reads of the VolumeSnapshotContent during a capture */
#define BACKOFF_MIN_NS  NS_PER_S         /* these two as in csi-snapshotter */
#define BACKOFF_MAX_NS  (300 * NS_PER_S)
#define RETRY_LAST_NS   (3600 * NS_PER_S)
#define UPLOAD_WAIT_NS  (3 * NS_PER_S) /* that a call waits for a captured snapshot to become ready */
#define ASK_NS          (30 * NS_PER_S)
#define DELETE_NS       (300 * NS_PER_S) /* the next call continues a deletion */

typedef Larder__V1__SnapshotSpec__Action action;

/* A running job, or the outcome of one. */
struct capture {
	struct snapshots *all;
	struct snapshot_handle handle;
	struct volume_place source;
	struct snapshot_status status;   /* its handle is "" in a slot that was never used */
	char content[KUBE_NAME_MAX + 1]; /* the name of its VolumeSnapshotContent; "" without Kubernetes */
	uint64_t files_done, files;
	int64_t retry_ns;          /* no new attempt starts before this */
	int64_t backoff_ns;        /* the least pause after the last failure */
	struct rpc_stream *stream; /* its task's, while that waits for the node */
	bool is_running, is_captured, is_canceled;
	struct err error;
};

struct snapshots {
	struct rpc_client *node;
	struct provisioned *volumes;
	pthread_mutex_t lock; /* of the following */
	pthread_cond_t changed;
	bool is_stopping;
	struct capture captures[CAPTURES_MAX];
	size_t next_capture;
	struct snapshot_handle directories[DIRECTORIES_MAX]; /* without names */
	size_t directory_count;
};

int snapshots_new(const char *node, struct provisioned *volumes, struct snapshots **ret, struct err *err)
{
	struct snapshots *s = mem_calloc(1, sizeof *s);
	int r = s ? rpc_client_new(node, &s->node, err) : -ENOMEM;

	if (r) {
		(void)mem_free(s);
		return r;
	}
	s->volumes = volumes;
	(void)pthread_mutex_init(&s->lock, NULL);
	clock_cond_init(&s->changed);
	*ret = s;
	return 0;
}

/* The lock is held. */
static void cancel(struct capture *c)
{
	c->is_canceled = true;
	if (c->stream)
		rpc_stream_cancel(c->stream);
}

void snapshots_stop(struct snapshots *s)
{
	LOCK_GUARD(&s->lock);
	s->is_stopping = true;
	for (struct capture *c = s->captures; c < s->captures + CAPTURES_MAX; c++)
		cancel(c);
	for (const struct capture *c = s->captures; c < s->captures + CAPTURES_MAX; c++)
		while (c->is_running)
			clock_cond_wait_until(&s->changed, &s->lock, INT64_MAX);
}

struct snapshots *snapshots_free(struct snapshots *s)
{
	if (!s)
		return NULL;
	(void)rpc_client_free(s->node);
	(void)pthread_cond_destroy(&s->changed);
	(void)pthread_mutex_destroy(&s->lock);
	return mem_free(s);
}

/* ---- the node's jobs ---- */

/* @source is NULL except for CREATE. */
static int open_job(struct snapshots *s, action what, const struct snapshot_handle *h,
		    const struct volume_place *source, struct rpc_stream **ret, struct err *err)
{
	Larder__V1__JobSpec job = LARDER__V1__JOB_SPEC__INIT;
	Larder__V1__SnapshotSpec spec = LARDER__V1__SNAPSHOT_SPEC__INIT;
	char dataset[DATASET_FULL_MAX];

	job.kind = LARDER__V1__JOB_SPEC__KIND__SNAPSHOT;
	job.namespace_ = message_text(h->namespace_);
	job.dataset = message_text(h->dataset);
	job.snapshot = &spec;
	spec.action = what;
	spec.name = message_text(h->name);
	spec.policy = message_text(h->policy);
	spec.scope = message_text(h->scope);
	spec.confirmed = spec.may_repeat = true;
	if (source) {
		(void)snprintf(dataset, sizeof dataset, "%s", source->dataset);
		spec.data_dataset = dataset;
		spec.data_namespace = strsep(&spec.data_dataset, "/");
		spec.path = message_text(source->directory);
	}
	int64_t timeout_ns = source                                              ? 0
			     : what == LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE ? DELETE_NS
										 : ASK_NS;
	return rpc_stream_open(s->node, "/larder.v1.Node/Run", &job.base,
			       &larder__v1__job_progress__descriptor, timeout_ns, false, ret, err);
}

/* The result of a job whose stream has ended with @status. A missing Dataset must not pass for a missing snapshot. */
static int job_result(int status, const Larder__V1__JobProgress *last, struct err *err)
{
	if (status)
		return err_wrap(err, status == -ENOENT ? -EBUSY : status, "larder-node");
	if (last && last->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE)
		return 0;
	if (last && last->n_failures && !last->message[0])
		return err_set(err, -EIO, "%.200s: %s", last->failures[0]->path, last->failures[0]->message);
	return err_set(err, -EIO, "%s", last && last->message[0] ? last->message : "the job was canceled");
}

/* Hands the last progress to the caller, also after an error. */
static int run_job(struct snapshots *s, action what, const struct snapshot_handle *h, ProtobufCMessage **ret,
		   struct err *err)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	ProtobufCMessage *next = NULL;
	int r = open_job(s, what, h, NULL, &stream, err);

	while (stream && (r = rpc_stream_next(stream, &next, err)) > 0) {
		(void)message_free(*ret);
		*ret = next;
	}
	return job_result(r, (const void *)*ret, err);
}

/* A snapshot as its destination has it. */
struct stored {
	bool exists; /* at least an attempt */
	struct snapshot_status status;
	char dataset[DATASET_FULL_MAX], directory[TERMS_FOLDER_MAX];
};

/* What a restore needs of a claim's size. Nodes of 0.5.0 report only the sum of the files' sizes. */
static uint64_t restore_size(const Larder__V1__SnapshotInfo *info)
{
	return info->used_bytes ? info->used_bytes : info->bytes;
}

static struct stored read_stored(struct snapshot_handle h, const Larder__V1__SnapshotInfo *info)
{
	struct stored one = {.exists = true,
			     .status = {.created_ns = info->created_ns,
					.bytes = info->complete ? restore_size(info) : 0,
					.is_ready = info->complete && !info->error[0]}};

	(void)snprintf(h.name, sizeof h.name, "%s", info->name);
	(void)snapshot_handle_format(&h, one.status.handle);
	(void)snprintf(one.dataset, sizeof one.dataset, "%s", info->dataset);
	(void)snprintf(one.directory, sizeof one.directory, "%.*s",
		       (int)MIN(info->path.len, sizeof one.directory),
		       info->path.len ? (const char *)info->path.data : "");
	return one;
}

static int look_up(struct snapshots *s, const struct snapshot_handle *h, struct stored *ret, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *last = NULL;
	int r = run_job(s, LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST, h, &last, err);
	const Larder__V1__JobProgress *list = (const void *)last;

	*ret = (struct stored){.exists = false};
	for (size_t i = 0; !r && list && !ret->status.is_ready && i < list->n_snapshots; i++) {
		*ret = read_stored(*h, list->snapshots[i]);
		if (list->snapshots[i]->error[0])
			r = err_set(err, -EIO, "snapshot %s cannot be read: %s", h->name,
				    list->snapshots[i]->error);
	}
	return r;
}

static int delete_stored(struct snapshots *s, const struct snapshot_handle *h, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *last = NULL;

	return run_job(s, LARDER__V1__SNAPSHOT_SPEC__ACTION__DELETE, h, &last, err);
}

/* Kubernetes deletes only snapshots whose handle it was told. */
static int delete_attempts(struct snapshots *s, const struct snapshot_handle *h, struct err *err)
{
	struct stored stored;
	int r = look_up(s, h, &stored, err);

	return r || !stored.exists || stored.status.is_ready ? r : delete_stored(s, h, err);
}

/* After any other error, Kubernetes assumes that nothing exists, and may forget the snapshot without a further call. */
static bool is_retried(int error)
{
	return err_to_grpc(error) == err_to_grpc(-ERR_UNREACHABLE) || error == -EAGAIN ||
	       error == -ETIMEDOUT || error == -ECANCELED;
}

static int cleanup_failed(struct err *err)
{
	return err_wrap(err, -ERR_UNREACHABLE, "cannot delete the unfinished snapshot yet");
}

/* What Kubernetes has recorded of a snapshot. */
struct content {
	bool is_deleted;
	bool has_handle; /* it was told that the state is captured, so the application may have resumed */
};

static int read_content(const struct snapshots *s, const char *name, struct content *ret, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *object = NULL;
	char path[KUBE_NAME_MAX + 80];

	*ret = (struct content){.is_deleted = false};
	if (!*name)
		return 0;
	(void)snprintf(path, sizeof path, "/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents/%s", name);
	int r = kube_ask(s->volumes->kube, &(struct kube_request){.path = path, .timeout_ns = ASK_NS},
			 &object, err);
	if (r && r != -ENOENT)
		return err_wrap(err, -ERR_UNREACHABLE, "cannot read VolumeSnapshotContent %s", name);
	ret->is_deleted = r || *json_text(object, "metadata.deletionTimestamp");
	ret->has_handle = !r && *json_text(object, "status.snapshotHandle");
	return 0;
}

/* ---- captures ---- */

static void note_progress(struct capture *c, const Larder__V1__JobProgress *p)
{
	bool is_complete = p->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;

	LOCK_GUARD(&c->all->lock);
	c->is_captured = c->is_captured || p->captured || is_complete;
	c->status.is_ready = is_complete;
	/* csi-snapshotter keeps the first size above 0, so it gets no estimate. used_bytes is exact from the capture on. */
	c->status.bytes = !p->n_snapshots ? 0
			  : is_complete   ? restore_size(p->snapshots[0])
			  : p->captured   ? p->snapshots[0]->used_bytes
					  : 0;
	if (p->n_snapshots && p->snapshots[0]->created_ns)
		c->status.created_ns = p->snapshots[0]->created_ns;
	c->files_done = p->objects_done;
	c->files = p->objects_total;
	(void)pthread_cond_broadcast(&c->all->changed);
}

static void set_stream(struct capture *c, struct rpc_stream *stream)
{
	LOCK_GUARD(&c->all->lock);
	c->stream = stream;
	if (c->is_canceled)
		cancel(c);
}

/* Cancels the job @id if its VolumeSnapshotContent is deleted. It waits for the end, so nothing is written after the cleanup. */
static bool cancel_if_abandoned(const struct capture *c, char *id)
{
	Larder__V1__JobRequest q = LARDER__V1__JOB_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct content content;
	struct err ignored = {0}; /* the next progress tries again */

	if (read_content(c->all, c->content, &content, &ignored) != 0 || !content.is_deleted)
		return false;
	q.id = id;
	return rpc_unary(c->all->node, "/larder.v1.Node/CancelJob", &q.base, &larder__v1__job__descriptor,
			 ASK_NS, false, &reply, &ignored) == 0;
}

static int follow_job(struct capture *c, struct err *err)
{
	CLEANUP(rpc_stream_free) struct rpc_stream *stream = NULL;
	CLEANUP(message_free) ProtobufCMessage *last = NULL;
	ProtobufCMessage *next = NULL;
	int64_t watch_ns = clock_mono_ns() + WATCH_NS;
	bool is_abandoned = false;
	int r = open_job(c->all, LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE, &c->handle, &c->source, &stream,
			 err);

	set_stream(c, stream);
	while (stream && (r = rpc_stream_next(stream, &next, err)) > 0) {
		const Larder__V1__JobProgress *progress = (const void *)next;

		(void)message_free(last);
		last = next;
		note_progress(c, progress);
		if (!c->is_captured && !is_abandoned && clock_mono_ns() >= watch_ns) {
			is_abandoned = cancel_if_abandoned(c, progress->id);
			watch_ns = clock_mono_ns() + WATCH_NS;
		}
	}
	set_stream(c, NULL);
	r = job_result(r, (const void *)last, err);
	return r && is_abandoned ? err_set(err, -EIO, ABANDONED) : r;
}

/* An attempt that Kubernetes will ask for again stays, so that the next one can reuse its files. */
static void run_capture(void *ctx)
{
	struct capture *c = ctx;
	struct err err = {0}, cleanup = {0};
	int64_t began_ns = clock_mono_ns();
	int r = follow_job(c, &err);
	int64_t pause_ns = MIN(4 * (clock_mono_ns() - began_ns), RETRY_LAST_NS);

	log_write(r ? LOG_WARN : LOG_INFO, r ? "snapshot failed" : "snapshot is ready",
		  LOG_STR("handle", c->status.handle), LOG_STR("volume", c->source.name),
		  r ? LOG_STR("why", err_words(&err, r)) : NULL, NULL);
	bool has_leftovers = r && (is_retried(r) || delete_attempts(c->all, &c->handle, &cleanup) != 0);
	LOCK_GUARD(&c->all->lock);
	if (r)
		(void)err_set(&c->error, has_leftovers && !is_retried(r) ? -ERR_UNREACHABLE : r, "%s",
			      err_words(&err, r));
	c->backoff_ns = r ? backoff_next(c->backoff_ns, BACKOFF_MIN_NS, BACKOFF_MAX_NS) : 0;
	/* Without leftovers, the next attempt copies everything again. */
	c->retry_ns = r ? clock_mono_ns() + MAX(c->backoff_ns, has_leftovers ? 0 : pause_ns) : 0;
	c->is_running = false;
	(void)pthread_cond_broadcast(&c->all->changed);
}

/* The lock is held. NULL if there is none. */
static struct capture *find_capture(struct snapshots *s, const char *handle)
{
	for (struct capture *c = s->captures; c < s->captures + CAPTURES_MAX; c++)
		if (strcmp(c->status.handle, handle) == 0)
			return c;
	return NULL;
}

/* The lock is held. */
static void remember_directory(struct snapshots *s, struct snapshot_handle h)
{
	char wanted[SNAPSHOT_HANDLE_BYTES], known[SNAPSHOT_HANDLE_BYTES];

	h.name[0] = 0;
	(void)snapshot_handle_format(&h, wanted);
	for (size_t i = 0; i < s->directory_count; i++)
		if (strcmp(snapshot_handle_format(&s->directories[i], known), wanted) == 0)
			return;
	if (s->directory_count < DIRECTORIES_MAX)
		s->directories[s->directory_count++] = h;
}

/* Copies @wanted, which has the handle, the source and the content. */
static int start_capture(struct snapshots *s, const struct capture *wanted, struct err *err)
{
	const struct snapshot_handle *h = &wanted->handle;
	char handle[SNAPSHOT_HANDLE_BYTES];

	LOCK_GUARD(&s->lock);
	struct capture *c = find_capture(s, snapshot_handle_format(h, handle));
	if (c && c->is_running)
		return 0;
	for (size_t i = 0; i < CAPTURES_MAX && (!c || c->is_running); i++)
		c = &s->captures[s->next_capture++ % CAPTURES_MAX];
	if (c->is_running || s->is_stopping)
		return err_set(err, -EAGAIN, "too many snapshots are being taken; this one waits");
	*c = *wanted;
	c->status.created_ns = clock_wall_ns();
	memcpy(c->status.handle, handle, sizeof handle);
	memcpy(c->status.volume, c->source.id, sizeof c->source.id);
	remember_directory(s, *h);
	int r = task_spawn("snapshot", h->name, run_capture, c);
	c->is_running = r == 0;
	return r;
}

/* Copies the state of @handle, after a short wait for its job to end. False if it is unknown. */
static bool peek_capture(struct snapshots *s, const char *handle, struct capture *ret)
{
	int64_t until_ns = clock_mono_ns() + UPLOAD_WAIT_NS;
	const struct capture *c;

	LOCK_GUARD(&s->lock);
	while ((c = find_capture(s, handle)) && c->is_running && c->is_captured && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&s->changed, &s->lock, until_ns);
	*ret = c ? *c : (struct capture){.all = s};
	return c != NULL;
}

static int wait_for_capture(struct snapshots *s, const char *handle, const struct rpc_call *call,
			    struct snapshot_status *ret, struct err *err)
{
	int64_t until_ns = clock_mono_ns() + CAPTURE_WAIT_NS;
	const struct capture *c;

	LOCK_GUARD(&s->lock);
	while ((c = find_capture(s, handle)) && c->is_running && !c->is_captured && !rpc_cancelled(call) &&
	       clock_mono_ns() < until_ns)
		clock_cond_wait_until(&s->changed, &s->lock, clock_mono_ns() + NS_PER_S);
	if (c && c->error.code)
		return err_copy(err, c->error.code, &c->error);
	if (!c || !c->is_captured)
		return err_set(err, -EAGAIN,
			       "the snapshot is still being captured; %" PRIu64 " of %" PRIu64
			       " files are done",
			       c ? c->files_done : 0, c ? c->files : 0);
	*ret = c->status;
	return 0;
}

/* ---- CreateSnapshot ---- */

static int read_class(struct pairs parameters, struct snapshot_handle *ret, struct err *err)
{
	const char *dataset = pairs_get(parameters, VOLUME_DATASET),
		   *policy = pairs_get(parameters, SNAPSHOT_CLASS_POLICY);
	char text[SNAPSHOT_HANDLE_BYTES];

	for (size_t i = 0; i < parameters.count; i++) {
		const char *key = parameters.items[i]->key;
		if (!text_after(key, OF_CSI) && strcmp(key, VOLUME_DATASET) != 0 &&
		    strcmp(key, SNAPSHOT_CLASS_POLICY) != 0)
			return err_set(
				err, -EINVAL,
				"a VolumeSnapshotClass has no parameter \"%.80s\"; it takes " VOLUME_DATASET
				" and " SNAPSHOT_CLASS_POLICY,
				key);
	}
	(void)snprintf(text, sizeof text, "%.140s%s%.70s/name", dataset ? dataset : "", policy ? ":" : "",
		       policy ? policy : "");
	if (snapshot_handle_parse(text, ret, NULL) == 0 && !ret->scope[0])
		return 0;
	return err_set(err, -EINVAL,
		       "the VolumeSnapshotClass needs the parameter \"" VOLUME_DATASET
		       ": NAMESPACE/NAME\", a Dataset with spec.snapshots; \"" SNAPSHOT_CLASS_POLICY
		       "\" may name an item there");
}

/* A hash stands for a name that cannot be in a handle, or would make it too long. */
static int name_snapshot(struct snapshot_handle *h, const char *name, struct err *err)
{
	char text[SNAPSHOT_HANDLE_BYTES];

	h->name[0] = 0;
	size_t used = strlen(snapshot_handle_format(h, text));
	if (used + 2 * HASH_BYTES_MIN > CSI_STRING_MAX)
		return err_set(
			err, -EINVAL,
			"the snapshot's handle would exceed %zu bytes; give the Dataset or policy of the "
			"VolumeSnapshotClass a name that is %zu characters shorter",
			CSI_STRING_MAX, used + 2 * HASH_BYTES_MIN - CSI_STRING_MAX);
	size_t room = CSI_STRING_MAX - used;
	if (snapshot_handle_accepts(name) && strlen(name) <= MIN(room, (size_t)HASH256_HEX - 1))
		(void)snprintf(h->name, sizeof h->name, "%s", name);
	else
		hex_encode(hash256_of(name, strlen(name)).bytes, MIN(room / 2, (size_t)16), h->name);
	return 0;
}

static int make_handle(struct snapshots *s, const Csi__V1__SnapshotRequest *q, struct snapshot_handle *ret,
		       struct err *err)
{
	const struct pairs parameters = {q->parameters, q->n_parameters};
	const char *scope = pairs_get(parameters, OF_CSI "volumesnapshot/namespace");
	struct volume_place source;
	int r = read_class(parameters, ret, err);

	if (!r && !scope && (r = provisioned_find(s->volumes, q->source_volume_id, &source, err)) == 0)
		scope = source.tenant;
	if (r)
		return r;
	if (!dataset_label_valid(scope))
		return err_set(err, -EINVAL, "the namespace of the snapshot is unknown");
	(void)snprintf(ret->scope, sizeof ret->scope, "%s", scope);
	return name_snapshot(ret, q->name, err);
}

static int other_volume(const Csi__V1__SnapshotRequest *q, struct err *err)
{
	return err_set(err, -EEXIST, "snapshot %.140s already exists, of another volume", q->name);
}

/* The volume may have been deleted since. */
static int check_same_volume(struct snapshots *s, const Csi__V1__SnapshotRequest *q,
			     const struct stored *stored, struct err *err)
{
	struct volume_place source;
	int r = provisioned_find(s->volumes, q->source_volume_id, &source, err);

	if (r)
		return r == -ENOENT ? 0 : r;
	return strcmp(source.dataset, stored->dataset) == 0 &&
			       strcmp(source.directory, stored->directory) == 0
		       ? 0
		       : other_volume(q, err);
}

/* NULL unless the request has a valid one. */
static const char *content_name(const Csi__V1__SnapshotRequest *q)
{
	const char *name = pairs_get((struct pairs){q->parameters, q->n_parameters},
				     OF_CSI "volumesnapshotcontent/name");

	return name && dataset_subdomain_valid(name) ? name : NULL;
}

/* Finds the volume for a new attempt, unless there must be none. @last is the previous one of this process, or zeros. */
static int check_attempt(struct snapshots *s, const Csi__V1__SnapshotRequest *q, const struct capture *last,
			 struct capture *ret, struct err *err)
{
	const char *name = content_name(q);
	bool has_cause = last->error.code && last->error.code != -ECANCELED;
	struct content content;

	if (s->volumes->kube && !name)
		return err_set(err, -EINVAL, "csi-snapshotter must run with --extra-create-metadata");
	(void)snprintf(ret->content, sizeof ret->content, "%s", s->volumes->kube ? name : "");
	int r = read_content(s, ret->content, &content, err);
	if (r)
		return r;
	if (content.is_deleted)
		return err_set(err, -EIO, ABANDONED);
	if (content.has_handle) /* a new attempt would capture a later state than the application has prepared */
		return err_set(
			err, -EIO,
			"the snapshot was interrupted after its capture; delete the VolumeSnapshot and create another%s%.350s",
			has_cause ? ": " : "", has_cause ? last->error.text : "");
	if (clock_mono_ns() < last->retry_ns)
		return err_copy(err, last->error.code, &last->error);
	r = provisioned_find(s->volumes, q->source_volume_id, &ret->source, err);
	if (!r)
		r = provisioned_check_access(s->volumes, &ret->source, false, err);
	if (!r && strcmp(ret->source.tenant, ret->handle.scope) != 0)
		r = err_set(err, -EACCES, "the volume does not belong to namespace %s", ret->handle.scope);
	return r;
}

/* Starts an attempt. It returns a final error only once the destination has no earlier one. */
static int begin(struct snapshots *s, const Csi__V1__SnapshotRequest *q, const struct snapshot_handle *h,
		 const struct capture *last, bool has_attempts, struct err *err)
{
	struct capture next = {.all = s, .handle = *h, .backoff_ns = last->backoff_ns};
	struct err cleanup = {0};
	int r = check_attempt(s, q, last, &next, err);

	if (!r)
		return start_capture(s, &next, err);
	if (is_retried(r) || !has_attempts || delete_stored(s, h, &cleanup) == 0)
		return r;
	*err = cleanup;
	return cleanup_failed(err);
}

/* An attempt may exist, also one from before a restart, so the sidecar has to call again. But a deletion must not wait for that:
 * the Dataset or the Secret may have been in the namespace that is being deleted. */
static int look_up_refused(struct snapshots *s, const Csi__V1__SnapshotRequest *q, const char *handle,
			   struct err *err)
{
	const char *name = content_name(q);
	struct content content;

	if (!s->volumes->kube || !name || read_content(s, name, &content, NULL) != 0 || !content.is_deleted)
		return err_wrap(err, -ERR_UNREACHABLE, "cannot look for an earlier attempt");
	log_write(LOG_WARN, "an unfinished snapshot may be left at its destination",
		  LOG_STR("handle", handle), LOG_STR("why", err_words(err, err->code)), NULL);
	return err_set(err, -EIO, ABANDONED);
}

int snapshots_create(struct snapshots *s, const Csi__V1__SnapshotRequest *q, const struct rpc_call *call,
		     struct snapshot_status *ret, struct err *err)
{
	char handle[SNAPSHOT_HANDLE_BYTES];
	struct snapshot_handle h;
	struct capture known;
	struct stored stored;
	int r = make_handle(s, q, &h, err);

	if (r)
		return r;
	if (peek_capture(s, snapshot_handle_format(&h, handle), &known) && known.is_running)
		return strcmp(known.status.volume, q->source_volume_id) != 0
			       ? other_volume(q, err)
			       : wait_for_capture(s, handle, call, ret, err);
	r = look_up(s, &h, &stored, err);
	if (r) /* The node reports a missing Secret as -EAGAIN, but it may never be created. */
		return is_retried(r) && r != -EAGAIN ? r : look_up_refused(s, q, handle, err);
	if (stored.status.is_ready) {
		*ret = stored.status;
		(void)snprintf(ret->volume, sizeof ret->volume, "%s", q->source_volume_id);
		return check_same_volume(s, q, &stored, err);
	}
	r = begin(s, q, &h, &known, stored.exists, err);
	return r ? r : wait_for_capture(s, handle, call, ret, err);
}

/* ---- the other calls ---- */

static void end_capture(struct snapshots *s, const char *handle)
{
	struct capture *c;

	LOCK_GUARD(&s->lock);
	while ((c = find_capture(s, handle)) && c->is_running) {
		cancel(c);
		clock_cond_wait_until(&s->changed, &s->lock, INT64_MAX);
	}
	if (c)
		c->status.handle[0] = 0;
}

int snapshots_delete(struct snapshots *s, const char *handle, struct err *err)
{
	struct snapshot_handle h;

	if (snapshot_handle_parse(handle, &h, NULL) != 0)
		return 0;
	int r = provisioned_check_unused(s->volumes, handle, err);
	if (r)
		return r;
	end_capture(s, handle);
	return delete_stored(s, &h, err);
}

int snapshots_measure(struct snapshots *s, const char *handle, uint64_t *ret_bytes, struct err *err)
{
	struct snapshot_handle h;
	struct capture known;
	struct stored stored;

	if (snapshot_handle_parse(handle, &h, err) != 0)
		return err_wrap(err, -ENOENT, "there is no such snapshot");
	if (peek_capture(s, handle, &known) && known.is_running)
		return err_set(err, -ERR_UNREACHABLE, "snapshot %s is not ready yet", handle);
	int r = look_up(s, &h, &stored, err);
	*ret_bytes = stored.status.bytes;
	return r || stored.status.is_ready ? r : err_set(err, -ENOENT, "there is no snapshot %s", handle);
}

struct listing {
	struct stored *items; /* owned */
	size_t count;
};

static int list_directory(struct snapshots *s, const struct snapshot_handle *h, struct listing *l,
			  struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *last = NULL;
	int r = run_job(s, LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST, h, &last, err);
	const Larder__V1__JobProgress *list = (const void *)last;

	if (r || !list || !list->n_snapshots)
		return r;
	struct stored *more = mem_resize(l->items, l->count + list->n_snapshots, sizeof *more);
	if (!more)
		return -ENOMEM;
	l->items = more;
	for (size_t i = 0, first = l->count; i < list->n_snapshots; i++) {
		const struct stored attempt = read_stored(*h, list->snapshots[i]);
		struct stored *one = l->items + first;

		/* All attempts of a snapshot have one handle, and so one entry. */
		while (one < l->items + l->count && strcmp(one->status.handle, attempt.status.handle) != 0)
			one++;
		if (one == l->items + l->count)
			l->count++;
		else if (one->status.is_ready)
			continue;
		*one = attempt;
		(void)snprintf(one->status.volume, sizeof one->status.volume, "%.63s:/%.62s", one->dataset,
			       one->directory);
	}
	return 0;
}

/* A snapshot whose volume is gone, or in another cluster, keeps its directory as the name of its source. */
static int name_sources(void *ctx, const struct volume_place *place)
{
	const struct listing *l = ctx;

	for (struct stored *one = l->items; one < l->items + l->count; one++)
		if (strcmp(one->dataset, place->dataset) == 0 &&
		    strcmp(one->directory, place->directory) == 0)
			memcpy(one->status.volume, place->id, sizeof place->id);
	return 0;
}

/* Copies the directory number @index, after a short wait for the captured snapshots. False after the last. */
static bool directory_at(struct snapshots *s, size_t index, struct snapshot_handle *ret)
{
	int64_t until_ns = clock_mono_ns() + UPLOAD_WAIT_NS;

	LOCK_GUARD(&s->lock);
	for (const struct capture *c = s->captures; !index && c < s->captures + CAPTURES_MAX; c++)
		while (c->is_running && c->is_captured && clock_mono_ns() < until_ns)
			clock_cond_wait_until(&s->changed, &s->lock, until_ns);
	if (index < s->directory_count)
		*ret = s->directories[index];
	return index < s->directory_count;
}

int snapshots_list(struct snapshots *s, const char *handle, struct snapshot_status **ret, size_t *ret_count,
		   struct err *err)
{
	struct listing l = {.count = 0};
	struct snapshot_handle h;
	struct capture known;
	int r = 0;

	if (*handle && snapshot_handle_parse(handle, &h, NULL) == 0) {
		(void)peek_capture(s, handle, &known);
		r = list_directory(s, &h, &l, err);
	}
	for (size_t i = 0; !r && !*handle && directory_at(s, i, &h); i++)
		r = list_directory(s, &h, &l, err);
	if (!r && l.count)
		r = provisioned_each(s->volumes, name_sources, &l, err);
	if (!r && !(*ret = mem_calloc(l.count + 1, sizeof **ret)))
		r = -ENOMEM;
	for (*ret_count = 0; !r && *ret_count < l.count; ++*ret_count)
		(*ret)[*ret_count] = l.items[*ret_count].status;
	(void)mem_free(l.items);
	return r;
}
