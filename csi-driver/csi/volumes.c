#include "csi-driver/csi/volumes.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/larder/v1/node.pb-c.h"
#include "api/volume.h"
#include "common/admit.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/kube/json.h"
#include "common/message.h"
#include "common/rpc/rpc.h"
#include "csi-driver/csi/ledger.h"

#define READY_NS (10 * NS_PER_S) /* that a pod waits here for its dataset; then its events say why */
#define CALL_NS  (20 * NS_PER_S) /* with that, and with a node that is being replaced */
#define LOOK_NS  (3 * NS_PER_S)
#define SWEEP_NS (2 * NS_PER_S)  /* after a session could not be ended */
#define RENEW_NS (60 * NS_PER_S) /* a sixth of the time after which another node may take a reservation */

#define TAG_RENEW_NS (600 * NS_PER_S) /* a sixth of the shortest TTL of an automatic tag */

/* Starts the name of a read-write session; no namespace can. A lost session thus comes back with the same access. */
#define WRITABLE_PREFIX "rw_"

struct volumes {
	struct volumes_config c;
	struct rpc_client *node;
	pthread_t sweeper;
	bool sweeps;
	pthread_mutex_t
		lock; /* of the following. A record that is busy is changed by its owner alone, and under it too */
	pthread_cond_t changed;
	struct ledger ledger;
	bool ends;
};

static void lock(struct volumes *v)
{
	(void)pthread_mutex_lock(&v->lock);
}

static void unlock(struct volumes *v)
{
	(void)pthread_cond_broadcast(&v->changed);
	(void)pthread_mutex_unlock(&v->lock);
}

/* ---- the node and the mounter ---- */

static int explain_silence(int r, struct err *err)
{
	if (r != -ETIMEDOUT)
		return r;
	return err_set(err, -ERR_UNREACHABLE,
		       "larder-node is not responding on this node; check that its pod is running here");
}

/* A short call does not wait for a node that is away. */
static int ask_node(struct volumes *v, const char *method, const ProtobufCMessage *q,
		    const ProtobufCMessageDescriptor *type, int64_t timeout_ns, ProtobufCMessage **ret,
		    struct err *err)
{
	char path[48];

	(void)snprintf(path, sizeof path, "/larder.v1.Node/%s", method);
	return explain_silence(rpc_unary(v->node, path, q, type, timeout_ns, timeout_ns == CALL_NS, ret, err),
			       err);
}

static int of_mounter(int r, struct err *err)
{
	if (r != -ENOTCONN && r != -ETIMEDOUT)
		return r;
	return err_wrap(err, -ERR_UNREACHABLE, "is the pod of larder-mounter running on this node?");
}

/* Its strings lie in @room. */
static Larder__V1__DatasetName name_of(const char *dataset, char room[DATASET_FULL_MAX])
{
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;

	(void)snprintf(room, DATASET_FULL_MAX, "%s", dataset);
	name.name = room;
	name.namespace_ = strsep(&name.name, "/");
	name.name = name.name ? name.name : room;
	return name;
}

static int ask_status(struct volumes *v, const char *dataset, ProtobufCMessage **ret, struct err *err)
{
	Larder__V1__StatusRequest q = LARDER__V1__STATUS_REQUEST__INIT;
	char room[DATASET_FULL_MAX];
	Larder__V1__DatasetName name = name_of(dataset, room);

	q.dataset = &name;
	return ask_node(v, "Status", &q.base, &larder__v1__status_reply__descriptor, LOOK_NS, ret, err);
}

/* Reserves a single-node volume that shows @directory for this node, or with NULL gives it up. For that, @dataset may be
 * "": the node has recorded it. */
static int ask_attach(struct volumes *v, const char *dataset, const char *volume, const char *directory,
		      int64_t timeout_ns, struct err *err)
{
	Larder__V1__AttachRequest q = LARDER__V1__ATTACH_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	char room[DATASET_FULL_MAX];
	Larder__V1__DatasetName name = name_of(dataset, room);

	q.dataset = name.namespace_[0] ? &name : NULL;
	q.volume = (char *)(uintptr_t)volume; /* only read */
	q.directory = (char *)(uintptr_t)directory;
	q.release = !directory;
	return ask_node(v, "Attach", &q.base, &larder__v1__empty__descriptor, timeout_ns, &reply, err);
}

/* Sets the limit of a directory, or with 0 @bytes measures it. The caller frees the SizeReply. */
static int ask_size(struct volumes *v, const char *dataset, const char *volume, const char *directory,
		    uint64_t bytes, const char *tenant, ProtobufCMessage **ret, struct err *err)
{
	Larder__V1__SizeRequest q = LARDER__V1__SIZE_REQUEST__INIT;
	char room[DATASET_FULL_MAX];
	Larder__V1__DatasetName name = name_of(dataset, room);

	q.dataset = &name;
	q.volume = (char *)(uintptr_t)volume; /* all only read */
	q.directory = (char *)(uintptr_t)directory;
	q.tenant = (char *)(uintptr_t)tenant;
	q.bytes = bytes;
	return ask_node(v, "LimitSize", &q.base, &larder__v1__size_reply__descriptor, CALL_NS, ret, err);
}

static char *folder_of(const struct volumes *v, const char *session, char out[MOUNTER_PATH_MAX])
{
	(void)snprintf(out, MOUNTER_PATH_MAX, "%s/%s", v->c.mounts, session);
	return out;
}

/* ---- sessions ---- */

/* The lock is held. */
static bool is_used(const struct volumes *v, const struct record *session)
{
	list_for_each (at, &v->ledger.records)
		if (strcmp(LIST_ENTRY(at, struct record, link)->session, session->path) == 0)
			return true;
	return false;
}

/* One that the node does not know has died, or was never made. */
static int end_session(struct volumes *v, const struct record *session, struct err *err)
{
	Larder__V1__UnpublishRequest q = LARDER__V1__UNPUBLISH_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	char folder[MOUNTER_PATH_MAX];

	q.target = folder_of(v, session->path, folder);
	int r = ask_node(v, "Unpublish", &q.base, &larder__v1__empty__descriptor, LOOK_NS, &reply, err);
	if (r == -ENOENT)
		r = mounter_abort(v->c.mounter, session->id, err);
	return r && r != -ENOENT ? r : mounter_unstage(v->c.mounter, folder, err);
}

/* Ends a session that nobody uses. 0: there is none; 1; or why it stays for now. The lock is held, and given up meanwhile. */
static int sweep_one(struct volumes *v, struct err *err)
{
	list_for_each (at, &v->ledger.records) {
		struct record *s = LIST_ENTRY(at, struct record, link);
		if (s->kind != RECORD_SESSION || s->busy || is_used(v, s))
			continue;
		s->busy = true;
		unlock(v);
		int r = end_session(v, s, err);
		lock(v);
		s->busy = false;
		list_remove(&s->link); /* others come first the next time */
		list_push_back(&v->ledger.records, &s->link);
		if (!r)
			ledger_remove(&v->ledger, s);
		(void)pthread_cond_broadcast(&v->changed);
		return r ? r : 1;
	}
	return 0;
}

/* The published, writable volume whose reservation is to be renewed next; NULL if there is none. The lock is held. */
static struct record *next_to_renew(const struct volumes *v)
{
	struct record *first = NULL;

	list_for_each (at, &v->ledger.records) {
		struct record *p = LIST_ENTRY(at, struct record, link);
		if (p->done && text_after(p->session, WRITABLE_PREFIX) &&
		    (!first || p->renew_ns < first->renew_ns))
			first = p;
	}
	return first;
}

/* Renews one reservation if it is due, and returns when the next is. The kubelet's republish is not enough: it ends when a pod
 * begins to terminate, or the kubelet stops. The node ignores volumes without a reservation. The lock is held, and given up
 * meanwhile. */
static int64_t renew_one(struct volumes *v)
{
	struct record *p = next_to_renew(v);
	char volume[LEDGER_VOLUME_MAX];

	if (!p || p->renew_ns > clock_mono_ns())
		return p ? p->renew_ns : clock_mono_ns() + RENEW_NS;
	memcpy(volume, p->volume, sizeof volume);
	unlock(v);
	int r = ask_attach(v, "", volume, "", LOOK_NS, NULL);
	lock(v);
	list_for_each (at, &v->ledger.records) {
		p = LIST_ENTRY(at, struct record, link);
		if (strcmp(p->volume, volume) == 0)
			p->renew_ns = clock_mono_ns() + (r ? SWEEP_NS : RENEW_NS);
	}
	return 0;
}

static void *sweep(void *arg)
{
	struct volumes *v = arg;
	int said = 0;

	lock(v);
	while (!v->ends) {
		struct err err = {0};
		int64_t renew_ns = renew_one(v);
		int r = sweep_one(v, &err);
		if (r < 0 && r != said)
			log_write(LOG_WARN, "cannot unmount an unused dataset; will retry",
				  LOG_STR("why", err_words(&err, r)), NULL);
		said = r;
		if (!r && renew_ns)
			clock_cond_wait_until(&v->changed, &v->lock, renew_ns);
		for (int64_t until = clock_mono_ns() + SWEEP_NS;
		     r < 0 && !v->ends && clock_mono_ns() < until;)
			clock_cond_wait_until(&v->changed, &v->lock, until);
	}
	unlock(v);
	return NULL;
}

/* For a reader, the pod's group is of no use where all have access, and would only keep it from sharing the others' page cache. A
 * writer's new files get that group. */
static uint32_t group_of(const struct terms *t, const Larder__V1__AdmitReply *admitted)
{
	return !admitted->writable && admitted->access->mode & S_IROTH ? 0 : t->gid;
}

/* Kubernetes gives existing files to the pod's group too, but by default only on volumes of a single node. */
static bool forces_group(const struct terms *t, const Larder__V1__AdmitReply *admitted)
{
	return admitted->writable && t->gid && t->single_node;
}

/* Pods share a session if one that was made for either would be the same. */
static void name_session(const char *dataset, const struct terms *t, const Larder__V1__AdmitReply *admitted,
			 char out[LEDGER_SESSION_MAX])
{
	const Larder__V1__Access *a = admitted->access;
	uint32_t gid = group_of(t, admitted);
	/* A mount that was made for a snapshot cannot ask the store for names later. */
	uint64_t asks_store = !admitted->writable && !admitted->listed_version;
	const uint64_t made_of[] = {a->uid,
				    gid ? gid : a->gid,
				    a->mode | (gid && admitted->writable ? S_ISGID : 0) |
					    (forces_group(t, admitted) ? S_ISVTX : 0),
				    (uint64_t)(t->profile ? t->profile : admitted->volume->profile),
				    (uint64_t)admitted->volume->open_wait_ns,
				    (admitted->volume->noexec != 0) | asks_store << 63 |
					    (t->overlay_bytes ? admitted->listed_version << 1 : 0),
				    admitted->listed_version};
	size_t size = sizeof made_of -
		      (admitted->tag[0] ? 0 : sizeof *made_of); /* the last counts only with a tag */

	(void)snprintf(out, LEDGER_SESSION_MAX, "%s%.*s.%s.%016" PRIx64,
		       admitted->writable ? WRITABLE_PREFIX : "", (int)strcspn(dataset, "/"), dataset,
		       t->name, get_le64(hash256_of(made_of, size).bytes));
}

/* The session of @p, for the caller alone; @p keeps it from being ended. The lock is held, and given up meanwhile. */
static int take_session(struct volumes *v, const struct record *p, struct record **ret, struct err *err)
{
	struct record *s;

	while ((s = ledger_find(&v->ledger, RECORD_SESSION, p->session)) && s->busy)
		(void)pthread_cond_wait(&v->changed, &v->lock);
	int r = ledger_save(&v->ledger, p, err);
	if (!r && !s && (r = ledger_add(&v->ledger, RECORD_SESSION, p->session, &s, err)) == 0)
		r = ledger_save(&v->ledger, s, err);
	if (r)
		return r;
	s->busy = true;
	*ret = s;
	return 0;
}

/* Has the node mount it, unless it has; either way it looks at the capability. */
static int open_session(struct volumes *v, const struct record *p, const struct terms *t,
			const Larder__V1__AdmitReply *admitted, uint8_t ret_id[MOUNTER_SESSION_BYTES],
			struct err *err)
{
	Larder__V1__PublishRequest q = LARDER__V1__PUBLISH_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	char folder[MOUNTER_PATH_MAX], room[DATASET_FULL_MAX];
	Larder__V1__DatasetName name = name_of(p->dataset, room);

	q.dataset = &name;
	q.target = folder_of(v, p->session, folder);
	q.capability = admitted->capability;
	q.writable = text_after(p->session, WRITABLE_PREFIX) != NULL;
	q.profile = t->profile;
	q.version = p->version;
	q.overlay_mode = t->overlay_bytes ? 0222 : 0;
	q.gid = group_of(t, admitted);
	q.force_gid = forces_group(t, admitted);
	q.directory = (char *)(uintptr_t)t->folder; /* only read */
	int r = of_mounter(mounter_stage(v->c.mounter, folder, err), err);
	if (!r)
		r = ask_node(v, "Publish", &q.base, &larder__v1__publish_reply__descriptor, CALL_NS, &reply,
			     err);
	if (r)
		return r;
	const Larder__V1__PublishReply *published = (const void *)reply;
	const ProtobufCBinaryData id = published->session;
	if (id.len != MOUNTER_SESSION_BYTES)
		return err_set(err, -EAGAIN, "%s was unmounted while it was being mounted; try again",
			       p->dataset);
	memcpy(ret_id, id.data, id.len);
	return 0;
}

static int join_session(struct volumes *v, struct record *p, const struct terms *t,
			const Larder__V1__AdmitReply *admitted, uint8_t ret_id[MOUNTER_SESSION_BYTES],
			struct err *err)
{
	struct record *s = NULL;

	lock(v);
	if (!p->session[0]) {
		name_session(p->dataset, t, admitted, p->session);
		(void)snprintf(p->tag, sizeof p->tag, "%s", admitted->tag);
		p->version = p->tag[0] ? admitted->listed_version : 0;
	}
	int r = take_session(v, p, &s, err);
	unlock(v);
	if (r)
		return r;
	r = open_session(v, p, t, admitted, ret_id, err);
	lock(v);
	if (!r && memcmp(s->id, ret_id, sizeof s->id) != 0) {
		memcpy(s->id, ret_id, sizeof s->id);
		s->mounted_ns = clock_wall_ns();
		r = ledger_save(&v->ledger, s, err);
	}
	s->busy = false;
	unlock(v);
	return r;
}

/* ---- staging ---- */

/* Whether @r was made for @w, apart from the mount options and the access mode, which can be edited in a PersistentVolume that is
 * in use. *ret then has the terms that @r was made with. */
static bool find_terms(const struct record *r, const struct volume_wish *w, struct terms *ret)
{
	*ret = *w->terms;
	ret->exclusive = r->exclusive;
	if (r->terms != terms_hash(ret, w->read_only))
		ret->noexec = !ret->noexec;
	if (r->done)
		ret->read_only = !text_after(r->session, WRITABLE_PREFIX);
	return r->terms == terms_hash(ret, w->read_only);
}

static int check_same(const struct record *r, const struct volume_wish *w, struct terms *ret, struct err *err)
{
	if (strcmp(r->volume, w->volume) != 0)
		return err_set(err, -EEXIST, "volume %s is already mounted at %.200s", r->volume, w->path);
	if (!find_terms(r, w, ret))
		return err_set(err, -EEXIST, "the volume is already mounted at %.200s with different options",
			       w->path);
	return 0;
}

/* The lock is held. */
static int add(struct volumes *v, enum record_kind kind, const struct volume_wish *w, struct record **ret,
	       struct err *err)
{
	if (strlen(w->volume) >= LEDGER_VOLUME_MAX)
		return err_set(err, -EINVAL, "volume_id has more than %d bytes", LEDGER_VOLUME_MAX - 1);
	int r = ledger_add(&v->ledger, kind, w->path, ret, err);
	if (r)
		return r;
	(void)snprintf((*ret)->volume, sizeof(*ret)->volume, "%s", w->volume);
	(void)snprintf((*ret)->dataset, sizeof(*ret)->dataset, "%s/%s", w->terms->namespace_, w->terms->name);
	(*ret)->terms = terms_hash(w->terms, w->read_only);
	(*ret)->exclusive = w->terms->exclusive;
	return 0;
}

int volumes_stage(struct volumes *v, const struct volume_wish *w, struct err *err)
{
	lock(v);
	struct record *s = ledger_find(&v->ledger, RECORD_STAGED, w->path);
	int r = s ? check_same(s, w, &(struct terms){.gid = 0}, err) : add(v, RECORD_STAGED, w, &s, err);
	if (!r)
		r = ledger_save(&v->ledger, s, err);
	unlock(v);
	return r;
}

/* The lock is held. */
static bool has_record(const struct volumes *v, const char *volume)
{
	list_for_each (at, &v->ledger.records)
		if (strcmp(LIST_ENTRY(at, struct record, link)->volume, volume) == 0)
			return true;
	return false;
}

int volumes_unstage(struct volumes *v, const char *volume, const char *path, struct err *err)
{
	char dataset[DATASET_FULL_MAX] = ""; /* a reboot has cleared the ledger, but not the reservation */

	lock(v);
	struct record *s = ledger_find(&v->ledger, RECORD_STAGED, path);
	if (s && strcmp(s->volume, volume) == 0) {
		memcpy(dataset, s->dataset, sizeof dataset);
		ledger_remove(&v->ledger, s);
	}
	bool is_in_use = has_record(v, volume);
	unlock(v);
	int r = is_in_use ? 0 : ask_attach(v, dataset, volume, NULL, LOOK_NS, err);
	if (!r || r == -ENOENT) /* the dataset was deleted */
		return 0;
	return err_wrap(err, -ERR_UNREACHABLE, "cannot release the volume for other nodes yet");
}

/* ---- publishing ---- */

/* The lock is held. */
static int check_new(const struct volumes *v, const struct volume_wish *w, struct err *err)
{
	const struct record *staged = ledger_find(&v->ledger, RECORD_STAGED, w->staged);

	if (!w->terms->is_inline && (!staged || strcmp(staged->volume, w->volume) != 0))
		return err_set(err, -EBUSY, "the volume is not staged at \"%.200s\"", w->staged);
	list_for_each (at, &v->ledger.records) {
		const struct record *p = LIST_ENTRY(at, struct record, link);
		if (p->kind == RECORD_PUBLISHED && (p->exclusive || w->terms->exclusive) &&
		    strcmp(p->volume, w->volume) == 0)
			return err_set(err, -EBUSY,
				       "the volume is ReadWriteOncePod and already published at %.300s",
				       p->path);
	}
	return 0;
}

static int say_busy(const char *path, struct err *err)
{
	return err_set(err, -EAGAIN, "another operation on %.300s is in progress; try again", path);
}

/* Its record, for the caller alone, and the terms that hold for it. */
static int take_publish(struct volumes *v, const struct volume_wish *w, struct record **ret,
			struct terms *ret_terms, struct err *err)
{
	*ret_terms = *w->terms;
	lock(v);
	struct record *p = ledger_find(&v->ledger, RECORD_PUBLISHED, w->path);
	int r = !p        ? check_new(v, w, err)
		: p->busy ? say_busy(w->path, err)
			  : check_same(p, w, ret_terms, err);
	if (!r && !p)
		r = add(v, RECORD_PUBLISHED, w, &p, err);
	if (!r) {
		p->busy = true;
		*ret = p;
	}
	unlock(v);
	return r;
}

/* A node that is away will come back to it. */
static bool has_died(struct volumes *v, const struct record *p)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	char folder[MOUNTER_PATH_MAX];

	if (ask_status(v, p->dataset, &reply, NULL) != 0)
		return false;
	const Larder__V1__StatusReply *status = (const void *)reply;
	(void)folder_of(v, p->session, folder);
	for (size_t i = 0; i < status->n_mounts; i++)
		if (strcmp(status->mounts[i]->target, folder) == 0)
			return false;
	return true;
}

/* @admitted: NULL to confirm an existing bind. A layer on disk is then not created. */
static int bind_target(struct volumes *v, const struct record *p, const struct terms *t, const uint8_t *id,
		       const Larder__V1__AdmitReply *admitted, struct err *err)
{
	int r = mounter_stage(v->c.mounter, p->path, err);

	if (r)
		return of_mounter(r, err);
	struct overlay_layer layer = {.bytes = t->overlay_bytes};
	if (t->overlay_on_disk) {
		layer.disk = admitted ? admitted->overlay_disk : "";
		layer.disk_limit = admitted ? admitted->overlay_limit : 0;
	}
	r = mounter_bind(v->c.mounter, id, t->folder, p->path, t->noexec, layer, err);
	if (t->folder[0] && (r == -ENOENT || r == -ENOTDIR || r == -ELOOP))
		return err_set(
			err, -ENOENT,
			"dataset %s has no directory \"%.200s\"; the subPath attribute must name a directory, without"
			" symbolic links",
			p->dataset, t->folder);
	return of_mounter(r, err);
}

/* Binds it again if somebody took the bind away, or if its session has a successor. A mounter that is away changes nothing. */
static bool stays_bound(struct volumes *v, const struct record *p, const struct terms *t)
{
	uint8_t id[MOUNTER_SESSION_BYTES] = {0};
	struct err err = {0};

	lock(v);
	const struct record *s = ledger_find(&v->ledger, RECORD_SESSION, p->session);
	if (s)
		memcpy(id, s->id, sizeof id);
	unlock(v);
	int r = bind_target(v, p, t, id, NULL, &err);
	return r == 0 || r == -ERR_UNREACHABLE;
}

/* The staging record may lack the dataset's namespace, which unstaging needs to give the volume up. */
static int attach(struct volumes *v, const struct record *p, const struct volume_wish *w, struct err *err)
{
	int r = 0;

	if (!w->terms->single_node || w->terms->is_inline)
		return 0;
	lock(v);
	struct record *staged = ledger_find(&v->ledger, RECORD_STAGED, w->staged);
	if (staged && strcmp(staged->dataset, p->dataset) != 0) {
		memcpy(staged->dataset, p->dataset, sizeof staged->dataset);
		r = ledger_save(&v->ledger, staged, err);
	}
	unlock(v);
	if (r)
		return r;
	/* The kubelet doubles its pause after each refusal, and would come back long after the volume is free. */
	for (int64_t until_ns = clock_mono_ns() + READY_NS;; (void)sleep(1)) {
		r = ask_attach(v, p->dataset, w->volume, w->terms->folder, p->done ? LOOK_NS : CALL_NS, err);
		if (r != -EBUSY || p->done || clock_mono_ns() >= until_ns)
			return r;
	}
}

static bool has_limit(const struct record *p, const struct terms *t)
{
	return t->size && text_after(p->session, WRITABLE_PREFIX);
}

static int limit_size(struct volumes *v, const struct record *p, const struct terms *t, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	return has_limit(p, t)
		       ? ask_size(v, p->dataset, p->volume, t->folder, t->size, t->tenant, &reply, err)
		       : 0;
}

/* The lock is held. */
static void note_limit(struct record *p, const struct terms *t)
{
	if (has_limit(p, t) && !p->limited)
		p->limited = mem_strdup(t->folder);
	memcpy(p->tenant, t->tenant, sizeof p->tenant);
	p->knows_limit = p->limited || !has_limit(p, t);
}

static int admit_once(struct volumes *v, const Larder__V1__AdmitRequest *q, ProtobufCMessage **ret,
		      struct err *err)
{
	return explain_silence(admit_call(v->node, q, CALL_NS, ret, err), err);
}

/* The Dataset of a datasetSpec follows its volume to another namespace, but the attributes still name the first. So the pod's own
 * namespace is tried first, and @p records it. */
static int admit_moved(struct volumes *v, struct record *p, const Larder__V1__AdmitRequest *q,
		       const struct terms *t, ProtobufCMessage **ret, struct err *err)
{
	Larder__V1__AdmitRequest at_home = *q;
	Larder__V1__DatasetName name = *q->dataset;

	name.namespace_ = message_text(t->tenant);
	at_home.dataset = &name;
	int r = admit_once(v, &at_home, ret, err);
	if (!r) {
		lock(v);
		(void)snprintf(p->dataset, sizeof p->dataset, "%s/%s", t->tenant, t->name);
		unlock(v);
	}
	if (r == -ENOENT && (r = admit_once(v, q, ret, err)) == -EACCES)
		return err_set(
			err, -ENOENT,
			"the volume's Dataset has not moved from namespace %s to %s; the claim's events show any problem",
			t->namespace_, t->tenant);
	return r;
}

/* The Dataset of a datasetSpec is created after its volume, so the pod may be first. */
static int ask_admit(struct volumes *v, struct record *p, const Larder__V1__AdmitRequest *q,
		     const struct terms *t, ProtobufCMessage **ret, struct err *err)
{
	bool may_have_moved =
		t->spec[0] && !p->session[0] && t->tenant[0] && strcmp(t->tenant, t->namespace_) != 0;

	for (int64_t until_ns = clock_mono_ns() + READY_NS;; (void)sleep(1)) {
		int r = may_have_moved ? admit_moved(v, p, q, t, ret, err) : admit_once(v, q, ret, err);
		if (r != -ENOENT || !t->spec[0] || clock_mono_ns() >= until_ns)
			return r;
	}
}

/* It borrows from all arguments. */
static Larder__V1__AdmitRequest admit_request(struct record *p, const struct volume_wish *w,
					      Larder__V1__DatasetName *name)
{
	Larder__V1__AdmitRequest q = LARDER__V1__ADMIT_REQUEST__INIT;

	q.dataset = name;
	q.token = w->token;
	q.own_claim = w->terms->is_own_claim;
	q.tag = p->tag;
	q.tagged_version = p->version;
	return q;
}

/* Admitting the pod again counts as a use of its tag, which thus does not expire under a long job. */
static void renew_tag(struct volumes *v, struct record *p, const struct volume_wish *w)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	char room[DATASET_FULL_MAX];
	Larder__V1__DatasetName name = name_of(p->dataset, room);
	const Larder__V1__AdmitRequest q = admit_request(p, w, &name);

	if (p->version && p->tag_renew_ns <= clock_mono_ns() &&
	    ask_node(v, "Admit", &q.base, &larder__v1__admit_reply__descriptor, LOOK_NS, &reply, NULL) == 0)
		p->tag_renew_ns = clock_mono_ns() + TAG_RENEW_NS;
}

static int publish(struct volumes *v, struct record *p, const struct volume_wish *w, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	uint8_t id[MOUNTER_SESSION_BYTES];
	char room[DATASET_FULL_MAX];
	Larder__V1__DatasetName name = name_of(p->dataset, room);
	Larder__V1__AdmitRequest q = admit_request(p, w, &name);

	q.overlay_bytes = w->terms->overlay_on_disk ? w->terms->overlay_bytes : 0;
	q.wait_ns = READY_NS;
	q.begins_use = !p->session[0];
	bool must_be_filled = w->terms->has_source && !p->done;
	q.filled_volume = (char *)(uintptr_t)(must_be_filled ? w->terms->volume : ""); /* only read */
	q.filled_directory = (char *)(uintptr_t)(must_be_filled ? w->terms->folder : "");
	int r = ask_admit(v, p, &q, w->terms, &reply, err);
	if (r)
		return must_be_filled && r == -EBUSY ? -ERR_UNREACHABLE : r;
	Larder__V1__AdmitReply *admitted = (void *)reply;
	if (!admitted->access || !admitted->volume)
		return err_set(err, -EPROTO, "larder-node returned no mount options for %s", p->dataset);
	(void)snprintf(p->notice, sizeof p->notice, "%s", admitted->notice);
	if (must_be_filled && !admitted->is_filled)
		return err_set(
			err, -ERR_UNREACHABLE,
			"cannot check whether the volume has the files of its dataSource; upgrade the masters and this node");
	if (w->terms->overlay_bytes && !admitted->listed_version)
		return err_set(
			err, -EINVAL,
			"an overlay needs a version to pin, and %s has none because it is writable, Lookup or OnDemand",
			p->dataset);
	if (w->read_only || w->terms->read_only || w->terms->overlay_bytes)
		admitted->writable = false;
	else if (w->terms->needs_write && !admitted->writable)
		return err_set(
			err, -EACCES,
			"the volume is ReadWriteMany, but this pod may not write to %s; that needs spec.write in the Dataset "
			"and, from another namespace, access: ReadWrite in the DatasetGrant",
			p->dataset);
	r = admitted->writable && !p->done ? attach(v, p, w, err) : 0;
	if (!r)
		r = join_session(v, p, w->terms, admitted, id, err);
	if (!r)
		r = limit_size(v, p, w->terms, err);
	return r ? r : bind_target(v, p, w->terms, id, admitted, err);
}

/* Whatever lies at a path outside the mounter's folders is not ours. A directory of a tree goes with the tree. */
static int clear(struct volumes *v, const char *path, struct err *err)
{
	int r = mounter_unbind(v->c.mounter, path, err);

	if (!r || r == -ENOENT)
		r = mounter_unstage(v->c.mounter, path, err);
	return r == -ENOENT || r == -EXDEV || r == -EROFS ? 0 : of_mounter(r, err);
}

/* Records which session @p is bound to. If that has changed, the pod's running containers still have the dead mount. The kubelet's
 * periodic republish then fails once, because an error is the only way for the driver to give a pod an event. The lock is held. */
static int track_session(struct volumes *v, struct record *p, struct err *err)
{
	static const uint8_t unknown[MOUNTER_SESSION_BYTES];
	const struct record *s = ledger_find(&v->ledger, RECORD_SESSION, p->session);
	char time[JSON_TIME_MAX];

	if (!s || memcmp(p->id, s->id, sizeof p->id) == 0)
		return 0;
	bool was_lost = memcmp(p->id, unknown, sizeof unknown) != 0;
	memcpy(p->id, s->id, sizeof p->id);
	(void)!ledger_save(&v->ledger, p, NULL); /* at worst, the next driver repeats the event */
	if (!was_lost)
		return 0;
	return err_set(
		err, -ERR_UNREACHABLE,
		"the mount of dataset %s " VOLUME_LOST_MARKER "%s; containers that started earlier get "
		"\"Transport endpoint is not connected\", so restart this pod",
		p->dataset, json_time_format(s->mounted_ns ? s->mounted_ns : clock_wall_ns(), false, time));
}

bool volumes_has(struct volumes *v, const char *volume, const char *path)
{
	lock(v);
	const struct record *p = ledger_find(&v->ledger, RECORD_PUBLISHED, path);
	const struct record *r = p && p->done ? p : ledger_find(&v->ledger, RECORD_STAGED, path);
	bool has = r && strcmp(r->volume, volume) == 0;
	unlock(v);
	return has;
}

static int publish_record(struct volumes *v, struct record *p, const struct volume_wish *w, struct err *err)
{
	/* Unlike a renewal, this also takes the reservation back once another node has released it. */
	bool renews = !p->done || (text_after(p->session, WRITABLE_PREFIX) && attach(v, p, w, NULL) == 0 &&
				   w->terms->single_node);
	bool has_work = !p->done || has_died(v, p) || !stays_bound(v, p, w->terms);
	if (has_work && p->done)
		log_write(LOG_WARN, "a volume's mount was lost, along with its open files; mounting it again",
			  LOG_STR("dataset", p->dataset), LOG_STR("target", p->path), NULL);
	if (!has_work)
		renew_tag(v, p, w);
	int r = has_work ? publish(v, p, w, err) : 0;
	/* After any other code a kubelet takes the volume for unmounted. */
	if (r && p->done)
		r = err_wrap(err, -ERR_UNREACHABLE, "the mount was lost and cannot be restored yet");
	bool goes = r && !p->done && (!p->session[0] || clear(v, p->path, NULL) == 0);
	lock(v);
	p->busy = false;
	if (renews)
		p->renew_ns = clock_mono_ns() + RENEW_NS;
	if (!r && !p->done) {
		p->done = true;
		r = ledger_save(&v->ledger, p, err);
		log_write(LOG_INFO, "published", LOG_STR("dataset", p->dataset), LOG_STR("target", p->path),
			  NULL);
	}
	if (p->done)
		note_limit(p, w->terms);
	if (!r)
		r = track_session(v, p, err);
	if (!r && !has_work && p->notice[0]) { /* it becomes an event in the same way */
		r = err_set(err, -ERR_UNREACHABLE, "the volume is mounted, but %s", p->notice);
		p->notice[0] = 0;
	}
	if (goes)
		ledger_remove(&v->ledger, p);
	unlock(v);
	return r;
}

int volumes_publish(struct volumes *v, const struct volume_wish *w, struct err *err)
{
	struct volume_wish kept = *w;
	struct record *p = NULL;
	struct terms terms;
	int r = take_publish(v, w, &p, &terms, err);

	kept.terms = &terms;
	return r ? r : publish_record(v, p, &kept, err);
}

int volumes_unpublish(struct volumes *v, const char *volume, const char *path, struct err *err)
{
	const struct volume_wish w = {.volume = volume, .path = path, .terms = &(struct terms){.gid = 0}};

	lock(v);
	struct record *p = ledger_find(&v->ledger, RECORD_PUBLISHED, path);
	bool is_new = !p, is_others = p && strcmp(p->volume, volume) != 0;
	/* Where nothing is known a folder may be left, by a machine that went down. */
	int r = !p ? add(v, RECORD_PUBLISHED, &w, &p, err) : p->busy ? say_busy(path, err) : 0;
	if (!r && !is_others)
		p->busy = true;
	unlock(v);
	if (r || is_others)
		return r;
	r = clear(v, path, err);
	lock(v);
	p->busy = false;
	if (!r && p->done)
		log_write(LOG_INFO, "unpublished", LOG_STR("dataset", p->dataset), LOG_STR("target", path),
			  NULL);
	if (!r || is_new)
		ledger_remove(&v->ledger, p);
	unlock(v);
	return r;
}

int volumes_mount_tree(struct volumes *v, const char *path, const char *directories, struct err *err)
{
	int r = mounter_stage(v->c.mounter, path, err);

	return of_mounter(r ? r : mounter_tree(v->c.mounter, path, directories, err), err);
}

/* ---- looking ---- */

void volumes_list_below(struct volumes *v, const char *path, struct volume_members *ret)
{
	ret->count = 0;
	lock(v);
	list_for_each (at, &v->ledger.records) {
		const char *rest = text_after(LIST_ENTRY(at, struct record, link)->path, path);
		if (rest && *rest == '/' && ret->count < VOLUME_MEMBERS_MAX)
			(void)snprintf(ret->items[ret->count++].directory, sizeof ret->items->directory, "%s",
				       rest + 1);
	}
	unlock(v);
}

static void measure_writable(const Larder__V1__WriteStatus *w, struct volume_usage *ret)
{
	ret->bytes = w->bytes;
	ret->files = w->files;
	ret->free_bytes = w->free_bytes;
	ret->free_files = w->free_files;
	(void)snprintf(ret->problem, sizeof ret->problem, "%s",
		       !w->available      ? "the masters cannot serve the dataset"
		       : w->missing_blobs ? "some written data is on no running node"
		       : w->metadata_full ? "the dataset has reached its limit on metadata"
					  : w->last_error);
}

/* What a call needs of a record once the lock is given up. */
struct published {
	char dataset[DATASET_FULL_MAX], directory[TERMS_FOLDER_MAX], tenant[DATASET_LABEL_MAX + 1];
	bool knows_limit, has_limit;
};

static int find_published(struct volumes *v, const char *volume, const char *path, struct published *ret,
			  struct err *err)
{
	*ret = (struct published){.has_limit = false};
	lock(v);
	const struct record *p = ledger_find(&v->ledger, RECORD_PUBLISHED, path);
	if (p && p->done && strcmp(p->volume, volume) == 0) {
		memcpy(ret->dataset, p->dataset, sizeof ret->dataset);
		(void)snprintf(ret->directory, sizeof ret->directory, "%s", p->limited ? p->limited : "");
		memcpy(ret->tenant, p->tenant, sizeof ret->tenant);
		ret->knows_limit = p->knows_limit;
		ret->has_limit = p->limited != NULL;
	}
	unlock(v);
	return ret->dataset[0]
		       ? 0
		       : err_set(err, -ENOENT, "volume %.140s is not published at %.300s", volume, path);
}

int volumes_measure(struct volumes *v, const char *volume, const char *path, struct volume_usage *ret,
		    struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	CLEANUP(message_free) ProtobufCMessage *measured = NULL;
	struct published p;

	int r = find_published(v, volume, path, &p, err);
	if (!r)
		r = ask_status(v, p.dataset, &reply, err);
	if (r)
		return r;
	const Larder__V1__StatusReply *status = (const void *)reply;
	const Larder__V1__DatasetStatus *d = status->n_datasets ? status->datasets[0] : NULL;
	*ret = (struct volume_usage){.bytes = d ? d->bytes : 0, .files = d ? d->files : 0};
	if (d && d->write)
		measure_writable(d->write, ret);
	if (p.has_limit && d && d->write && d->write->available)
		r = ask_size(v, p.dataset, volume, p.directory, 0, p.tenant, &measured, err);
	const Larder__V1__SizeReply *size = (const void *)measured;
	if (size) {
		ret->bytes = size->used_bytes;
		ret->free_bytes = size->free_bytes;
	}
	return r;
}

int volumes_expand(struct volumes *v, const char *volume, const char *path, uint64_t bytes, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct published p;

	int r = find_published(v, volume, path, &p, err);
	if (!r && !p.knows_limit)
		return err_set(err, -EAGAIN, "larder-csi has just restarted; try again in a minute");
	return r || !p.has_limit || !bytes
		       ? r
		       : ask_size(v, p.dataset, volume, p.directory, bytes, p.tenant, &reply, err);
}

struct volume_counts volumes_count(struct volumes *v)
{
	struct volume_counts n = {0};

	lock(v);
	list_for_each (at, &v->ledger.records) {
		n.published += LIST_ENTRY(at, struct record, link)->done;
		n.sessions += LIST_ENTRY(at, struct record, link)->kind == RECORD_SESSION;
	}
	unlock(v);
	return n;
}

/* ---- life ---- */

int volumes_new(const struct volumes_config *c, struct volumes **ret, struct err *err)
{
	CLEANUP(volumes_free) struct volumes *v = mem_calloc(1, sizeof *v);

	if (!v)
		return err_set(err, -ENOMEM, "out of memory");
	v->c = *c;
	(void)pthread_mutex_init(&v->lock, NULL);
	clock_cond_init(&v->changed);
	int r = ledger_init(&v->ledger, c->state, err);
	if (!r)
		r = rpc_client_new(c->node, &v->node, err);
	if (!r)
		r = -pthread_create(&v->sweeper, NULL, sweep, v);
	if (r)
		return r;
	v->sweeps = true;
	*ret = TAKE(v);
	return 0;
}

struct volumes *volumes_free(struct volumes *v)
{
	if (!v)
		return NULL;
	lock(v);
	v->ends = true;
	unlock(v);
	if (v->sweeps)
		(void)pthread_join(v->sweeper, NULL);
	(void)rpc_client_free(v->node);
	ledger_done(&v->ledger);
	(void)pthread_cond_destroy(&v->changed);
	(void)pthread_mutex_destroy(&v->lock);
	return mem_free(v);
}
