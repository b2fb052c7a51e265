#include "csi-driver/csi/services.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/kubelet/v1/registration.pb-c.h"
#include "api/volume.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/version.h"
#include "common/message.h"
#include "csi-driver/csi/trees.h"

#define NO_SNAPSHOTS "snapshots and clones are turned off; set csi.snapshots in Larder's chart"

/* Replies and returns 0; or a negative code with words. */
struct handler {
	int (*run)(struct services *s, struct rpc_call *call, const void *request, struct err *err);
	bool of_node;
};

static int reply(struct rpc_call *call, const ProtobufCMessage *m)
{
	rpc_reply(call, m);
	return 0;
}

/* Replies nothing, unless @r is an error. */
static int reply_nothing(struct rpc_call *call, int r)
{
	return r ? r : reply(call, &(Csi__V1__Nothing)CSI__V1__NOTHING__INIT.base);
}

static int need(const char *field, const char *value, struct err *err)
{
	return value[0] ? 0 : err_set(err, -EINVAL, "%s is missing", field);
}

static int need_both(const char *volume, const char *field, const char *path, struct err *err)
{
	int r = need("volume_id", volume, err);

	return r ? r : need(field, path, err);
}

/* ---- who it is ---- */

#define ABILITIES_MAX 6

/* @types: the specification's numbers, ended by 0. */
static int reply_abilities(struct rpc_call *call, const uint32_t *types)
{
	Csi__V1__Abilities all = CSI__V1__ABILITIES__INIT;
	Csi__V1__Ability abilities[ABILITIES_MAX], *list[ABILITIES_MAX];
	Csi__V1__AbilityType which[ABILITIES_MAX];

	for (size_t i = 0; types[i]; all.n_abilities = ++i) {
		csi__v1__ability_type__init(&which[i]);
		csi__v1__ability__init(&abilities[i]);
		which[i].type = types[i];
		abilities[i].which = &which[i];
		list[i] = &abilities[i];
	}
	all.abilities = list;
	return reply(call, &all.base);
}

static int plugin_info(UNUSED struct services *s, struct rpc_call *call, UNUSED const void *q,
		       UNUSED struct err *err)
{
	Csi__V1__PluginInfo info = CSI__V1__PLUGIN_INFO__INIT;

	info.name = message_text(VOLUME_DRIVER);
	info.vendor_version = message_text(LARDER_VERSION);
	return reply(call, &info.base);
}

static int plugin_abilities(UNUSED struct services *s, struct rpc_call *call, UNUSED const void *q,
			    UNUSED struct err *err)
{
	enum { CONTROLLER_SERVICE = 1, ONLINE = 1 };
	Csi__V1__AbilityType controller = CSI__V1__ABILITY_TYPE__INIT, online = CSI__V1__ABILITY_TYPE__INIT;
	Csi__V1__Ability service = CSI__V1__ABILITY__INIT, expansion = CSI__V1__ABILITY__INIT,
			 *both[] = {&service, &expansion};
	Csi__V1__Abilities all = CSI__V1__ABILITIES__INIT;

	controller.type = CONTROLLER_SERVICE;
	online.type = ONLINE;
	service.which = &controller;
	expansion.expansion = &online;
	all.abilities = both;
	all.n_abilities = LENGTH(both);
	return reply(call, &all.base);
}

static int controller_abilities(struct services *s, struct rpc_call *call, UNUSED const void *q,
				UNUSED struct err *err)
{
	enum {
		CREATE_DELETE_VOLUME = 1,
		CREATE_DELETE_SNAPSHOT = 5,
		LIST_SNAPSHOTS = 6,
		CLONE_VOLUME = 7,
		SINGLE_NODE_MULTI_WRITER = 13
	};

	return reply_abilities(call, (const uint32_t[]){CREATE_DELETE_VOLUME, SINGLE_NODE_MULTI_WRITER,
							s->snapshots ? CREATE_DELETE_SNAPSHOT : 0,
							LIST_SNAPSHOTS, CLONE_VOLUME, 0});
}

static int node_abilities(UNUSED struct services *s, struct rpc_call *call, UNUSED const void *q,
			  UNUSED struct err *err)
{
	enum {
		STAGE_UNSTAGE = 1,
		VOLUME_STATS = 2,
		EXPAND_VOLUME = 3,
		VOLUME_CONDITION = 4,
		SINGLE_NODE_MULTI_WRITER = 5,
		MOUNT_GROUP = 6
	};

	return reply_abilities(call, (const uint32_t[]){STAGE_UNSTAGE, VOLUME_STATS, EXPAND_VOLUME,
							VOLUME_CONDITION, SINGLE_NODE_MULTI_WRITER,
							MOUNT_GROUP, 0});
}

static int probe(UNUSED struct services *s, struct rpc_call *call, UNUSED const void *q,
		 UNUSED struct err *err)
{
	Csi__V1__Readiness readiness = CSI__V1__READINESS__INIT;
	Csi__V1__Truth truth = CSI__V1__TRUTH__INIT;

	truth.value = true;
	readiness.ready = &truth;
	return reply(call, &readiness.base);
}

static int node_info(struct services *s, struct rpc_call *call, UNUSED const void *q, UNUSED struct err *err)
{
	Csi__V1__NodeInfo info = CSI__V1__NODE_INFO__INIT;

	info.node_id = message_text(s->config->node_name);
	return reply(call, &info.base);
}

/* ---- the kubelet's registration ---- */

static int plugin(struct services *s, struct rpc_call *call, UNUSED const void *q, UNUSED struct err *err)
{
	Pluginregistration__Plugin p = PLUGINREGISTRATION__PLUGIN__INIT;
	char *versions[] = {message_text("1.0.0")};

	s->registered = false; /* each attempt begins here, also that of a restarted kubelet */
	p.type = message_text("CSIPlugin");
	p.name = message_text(VOLUME_DRIVER);
	p.endpoint = message_text(s->config->endpoint);
	p.supported_versions = versions;
	p.n_supported_versions = LENGTH(versions);
	return reply(call, &p.base);
}

static int registered(struct services *s, struct rpc_call *call, const void *request, UNUSED struct err *err)
{
	const Pluginregistration__Outcome *q = request;

	s->registered = q->registered;
	if (q->registered)
		log_write(LOG_INFO, "the kubelet has registered the driver", NULL);
	else
		log_write(LOG_ERROR, "the kubelet refused to register the driver", LOG_STR("why", q->error),
			  NULL);
	return reply_nothing(call, 0);
}

/* ---- the controller: a volume is its attributes, and nothing is made or kept for it ---- */

static int check_uses(Csi__V1__Use *const *uses, size_t count, struct err *err)
{
	int r = count ? 0 : err_set(err, -EINVAL, "volume_capabilities are missing");

	for (size_t i = 0; !r && i < count; i++)
		r = terms_of_use(uses[i], &(struct terms){.gid = 0}, err);
	return r;
}

/* The attributes that say where a new volume's files come from; "" if they do not apply. */
struct origin {
	const char *snapshot;
	char directory[DATASET_FULL_MAX + TERMS_FOLDER_MAX + 2];
};

static int64_t bytes_of(const Csi__V1__CreateRequest *q)
{
	return q->capacity_range ? MAX(q->capacity_range->required_bytes, 0) : 0;
}

static int reply_volume(struct rpc_call *call, const Csi__V1__CreateRequest *q, const struct terms *t,
			const struct volume_place *place, const struct origin *from)
{
	Csi__V1__CreateReply made = CSI__V1__CREATE_REPLY__INIT;
	Csi__V1__Volume volume = CSI__V1__VOLUME__INIT;
	char size[24] = "", overlay[24] = "";
	const char *const attributes[][2] = {
		{VOLUME_DATASET, t->members[0] ? "" : place->dataset},
		{VOLUME_DATASETS, t->members},
		{VOLUME_SUB_PATH, t->folder},
		{VOLUME_READ_ONLY, t->read_only ? "true" : ""},
		{VOLUME_SPEC, t->spec},
		{VOLUME_ENFORCE_SIZE, t->enforces_size ? "true" : ""},
		{VOLUME_SIZE, size},
		{VOLUME_FROM_SNAPSHOT, from->snapshot},
		{VOLUME_FROM_DIRECTORY, from->directory},
		{VOLUME_OVERLAY, overlay},
		{VOLUME_OVERLAY_MEDIUM, t->overlay_on_disk ? "Disk" : ""},
		{VOLUME_ON_DELETE, t->deletes_directory ? "delete" : ""},
		{VOLUME_PROFILE, t->profile ? terms_profile_name(t->profile) : ""}};
	Csi__V1__Pair pairs[LENGTH(attributes)], *list[LENGTH(attributes)];

	if (t->overlay_bytes)
		(void)snprintf(overlay, sizeof overlay, "%" PRIu64, t->overlay_bytes);
	if (terms_limit_directory(t))
		(void)snprintf(size, sizeof size, "%" PRId64, bytes_of(q));
	for (size_t i = 0; i < LENGTH(attributes); i++) {
		csi__v1__pair__init(&pairs[i]);
		pairs[i].key = message_text(attributes[i][0]);
		pairs[i].value = message_text(attributes[i][1]);
		if (pairs[i].value[0])
			list[volume.n_context++] = &pairs[i];
	}
	volume.context = list;
	volume.volume_id = message_text(place->id);
	volume.capacity_bytes = bytes_of(q);
	volume.content_source = q->content_source;
	made.volume = &volume;
	return reply(call, &made.base);
}

static struct volume_place place_of(const Csi__V1__CreateRequest *q, const struct terms *t)
{
	const char *tenant =
		pairs_get((struct pairs){q->parameters, q->n_parameters}, "csi.storage.k8s.io/pvc/namespace");
	struct volume_place p = {.is_writable = !t->members[0] && !t->overlay_bytes && !t->read_only};

	(void)snprintf(p.name, sizeof p.name, "%s", q->name);
	(void)snprintf(p.tenant, sizeof p.tenant, "%s", tenant ? tenant : t->namespace_);
	(void)snprintf(p.dataset, sizeof p.dataset, "%s%s%s", t->namespace_, t->namespace_[0] ? "/" : "",
		       t->name);
	(void)snprintf(p.directory, sizeof p.directory, "%s", t->folder);
	(void)snprintf(p.id, sizeof p.id, "%.110s/%016" PRIx64, p.dataset,
		       get_le64(hash256_of(q->name, strlen(q->name)).bytes));
	return p;
}

/* Without --extra-create-metadata, the name of the request still is that of the volume. */
static int read_class(const Csi__V1__CreateRequest *q, struct terms *ret, struct err *err)
{
	CLEANUP(mem_free) void *room = mem_calloc(q->n_parameters + 1, sizeof(Csi__V1__Pair *));
	Csi__V1__Pair name = CSI__V1__PAIR__INIT, **all = room;

	if (!all)
		return -ENOMEM;
	name.key = message_text("csi.storage.k8s.io/pv/name");
	name.value = q->name;
	for (size_t i = 0; i <= q->n_parameters; i++)
		all[i] = i < q->n_parameters ? q->parameters[i] : &name;
	return terms_of_class((struct pairs){all, q->n_parameters + 1}, ret, err);
}

static int check_snapshot(struct services *s, const Csi__V1__CreateRequest *q, struct origin *ret,
			  struct err *err)
{
	uint64_t bytes = 0;

	ret->snapshot = q->content_source->snapshot->id;
	int r = snapshots_measure(s->snapshots, ret->snapshot, &bytes, err);
	if (!r && bytes_of(q) && bytes > (uint64_t)bytes_of(q))
		return err_set(err, -ERANGE, "the snapshot has %" PRIu64 " bytes; request at least that",
			       bytes);
	return r;
}

static int check_original(struct services *s, const char *id, const struct volume_place *clone,
			  struct origin *ret, struct err *err)
{
	struct volume_place original;
	int r = provisioned_find(&s->provisioned, id, &original, err);

	if (r)
		return r;
	if (strcmp(original.tenant, clone->tenant) != 0)
		return err_set(err, -EACCES, "only a claim of the same namespace can be cloned");
	(void)snprintf(ret->directory, sizeof ret->directory, "%s:/%s", original.dataset, original.directory);
	return provisioned_check_access(&s->provisioned, &original, false, err);
}

/* The operator fills the volume, and creates the Dataset of a datasetSpec in the claim's namespace. */
static int check_source(struct services *s, const Csi__V1__CreateRequest *q, const struct terms *t,
			const struct volume_place *place, struct origin *ret, struct err *err)
{
	const Csi__V1__ContentSource *from = q->content_source;

	if (!s->snapshots)
		return err_set(err, -EINVAL, NO_SNAPSHOTS);
	if (!from->snapshot == !from->volume)
		return err_set(err, -EINVAL, "volume_content_source needs either a snapshot or a volume");
	int r = terms_check_fillable(t, q->name, err);
	if (!r && !t->spec[0])
		r = provisioned_check_access(&s->provisioned, place, true, err);
	if (r)
		return r;
	return from->snapshot ? check_snapshot(s, q, ret, err)
			      : check_original(s, from->volume->id, place, ret, err);
}

static int create_volume(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__CreateRequest *q = request;
	struct terms t = {.gid = 0};
	struct origin from = {.snapshot = ""};
	int r = need("name", q->name, err);

	if (!r)
		r = check_uses(q->uses, q->n_uses, err);
	if (!r && q->n_mutable_parameters)
		r = err_set(err, -EINVAL, "Larder volumes do not support a VolumeAttributesClass");
	if (!r)
		r = read_class(q, &t, err);
	if (!r && t.enforces_size && !bytes_of(q))
		r = err_set(err, -EINVAL, VOLUME_ENFORCE_SIZE " needs a request for a size");
	if (r)
		return r;
	const struct volume_place place = place_of(q, &t);
	r = q->content_source ? check_source(s, q, &t, &place, &from, err) : 0;
	const char *source = *from.snapshot ? from.snapshot : from.directory;
	uint64_t salt = (uint64_t)bytes_of(q) ^ get_le64(hash256_of(source, strlen(source)).bytes);
	if (!r)
		r = provisioned_add(&s->provisioned, &place, terms_hash(&t, salt), err);
	return r ? r : reply_volume(call, q, &t, &place, &from);
}

/* The id of a volume that was made here ends with a hash of its name. */
static bool is_own_id(const char *id)
{
	const char *slash = strrchr(id, '/');
	uint8_t bytes[8];

	return slash && strlen(slash + 1) == 2 * sizeof bytes &&
	       hex_decode(slash + 1, bytes, sizeof bytes) == 0;
}

static int delete_volume(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__VolumeAt *q = request;

	provisioned_forget(&s->provisioned, q->volume_id);
	return reply_nothing(call, need("volume_id", q->volume_id, err));
}

static int validate(UNUSED struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__ValidateRequest *q = request;
	const struct pairs context = {q->context, q->n_context};
	Csi__V1__ValidateReply verdict = CSI__V1__VALIDATE_REPLY__INIT;
	Csi__V1__Confirmed confirmed = CSI__V1__CONFIRMED__INIT;
	int r = need("volume_id", q->volume_id, err);

	if (r || !q->n_uses)
		return r ? r : check_uses(q->uses, 0, err);
	if (!is_own_id(q->volume_id) && !pairs_get(context, VOLUME_DATASET) &&
	    !pairs_get(context, VOLUME_DATASETS))
		return err_set(err, -ENOENT, "%.140s is not a Larder volume", q->volume_id);
	r = check_uses(q->uses, q->n_uses, err);
	if (!r && context.count)
		r = terms_of_volume(context, &(struct terms){.gid = 0}, err);
	confirmed.context = q->context;
	confirmed.n_context = q->n_context;
	confirmed.uses = q->uses;
	confirmed.n_uses = q->n_uses;
	confirmed.parameters = q->parameters;
	confirmed.n_parameters = q->n_parameters;
	verdict.confirmed = r ? NULL : &confirmed;
	verdict.message = err->text;
	return reply(call, &verdict.base);
}

/* ---- snapshots ---- */

struct told_snapshot {
	Csi__V1__SnapshotEntry entry;
	Csi__V1__Snapshot snapshot;
	Csi__V1__Timestamp time;
};

/* The result lies in @room, and borrows from @status. */
static Csi__V1__SnapshotEntry *tell_snapshot(const struct snapshot_status *status, struct told_snapshot *room)
{
	*room = (struct told_snapshot){CSI__V1__SNAPSHOT_ENTRY__INIT, CSI__V1__SNAPSHOT__INIT,
				       CSI__V1__TIMESTAMP__INIT};
	room->time.seconds = status->created_ns / NS_PER_S;
	room->time.nanos = (int32_t)(status->created_ns % NS_PER_S);
	room->snapshot.snapshot_id = message_text(status->handle);
	room->snapshot.source_volume_id = message_text(status->volume);
	room->snapshot.size_bytes = (int64_t)MIN(status->bytes, (uint64_t)INT64_MAX);
	room->snapshot.ready_to_use = status->is_ready;
	room->snapshot.creation_time = &room->time;
	room->entry.snapshot = &room->snapshot;
	return &room->entry;
}

static int create_snapshot(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__SnapshotRequest *q = request;
	struct snapshot_status status;
	struct told_snapshot room;
	int r = s->snapshots ? need("name", q->name, err) : err_set(err, -ENOSYS, NO_SNAPSHOTS);

	if (!r)
		r = need("source_volume_id", q->source_volume_id, err);
	if (!r)
		r = snapshots_create(s->snapshots, q, call, &status, err);
	return r ? r : reply(call, &tell_snapshot(&status, &room)->base);
}

static int delete_snapshot(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__Id *q = request;
	int r = s->snapshots ? need("snapshot_id", q->id, err) : err_set(err, -ENOSYS, NO_SNAPSHOTS);

	return reply_nothing(call, r ? r : snapshots_delete(s->snapshots, q->id, err));
}

/* A token is the position of the next entry. */
static int reply_snapshots(struct rpc_call *call, const Csi__V1__SnapshotsRequest *q,
			   const struct snapshot_status *all, size_t count, struct err *err)
{
	CLEANUP(mem_free) void *rooms = mem_calloc(count + 1, sizeof(struct told_snapshot));
	CLEANUP(mem_free) void *entries = mem_calloc(count + 1, sizeof(Csi__V1__SnapshotEntry *));
	Csi__V1__SnapshotsReply page = CSI__V1__SNAPSHOTS_REPLY__INIT;
	uint64_t at = 0;
	char next[24];

	if (q->starting_token[0] && number_parse(q->starting_token, count, &at) != 0)
		return err_set(err, -EAGAIN, "starting_token is not valid; list from the beginning");
	if (!rooms || !entries)
		return -ENOMEM;
	page.entries = entries;
	for (; at < count && (q->max_entries <= 0 || page.n_entries < (size_t)q->max_entries); at++)
		if (!q->source_volume_id[0] || strcmp(q->source_volume_id, all[at].volume) == 0)
			page.entries[page.n_entries++] =
				tell_snapshot(&all[at], (struct told_snapshot *)rooms + at);
	(void)snprintf(next, sizeof next, "%" PRIu64, at);
	page.next_token = at < count ? next : message_text("");
	return reply(call, &page.base);
}

static int list_snapshots(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__SnapshotsRequest *q = request;
	struct snapshot_status *all = NULL;
	size_t count = 0;
	int r = s->snapshots ? snapshots_list(s->snapshots, q->snapshot_id, &all, &count, err)
			     : err_set(err, -ENOSYS, NO_SNAPSHOTS);

	if (!r)
		r = reply_snapshots(call, q, all, count, err);
	(void)mem_free(all);
	return r;
}

/* ---- the node ---- */

/* A volume that is in use keeps its mount options, so an invalid one that was added later affects only new pods. */
static int read_use(struct services *s, const Csi__V1__Use *use, const char *volume, const char *path,
		    struct terms *ret, struct err *err)
{
	if (!use || !use->mount || !trees_has(s->volumes, volume, path))
		return terms_of_use(use, ret, err);
	Csi__V1__MountUse mount = *use->mount;
	Csi__V1__Use without_options = *use;

	mount.n_mount_flags = 0;
	without_options.mount = &mount;
	return terms_of_use(&without_options, ret, err);
}

static int stage(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__StageRequest *q = request;
	struct terms t = {.gid = 0};
	const struct volume_wish w = {.volume = q->volume_id, .path = q->staging_target_path, .terms = &t};
	int r = need_both(w.volume, "staging_target_path", w.path, err);

	if (!r)
		r = read_use(s, q->use, w.volume, w.path, &t, err);
	if (!r)
		r = terms_of_volume((struct pairs){q->context, q->n_context}, &t, err);
	return reply_nothing(call, r ? r : trees_stage(s->volumes, &w, err));
}

static int unstage(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__VolumeAt *q = request;
	int r = need_both(q->volume_id, "staging_target_path", q->path, err);

	return reply_nothing(call, r ? r : trees_unstage(s->volumes, q->volume_id, q->path, err));
}

static int publish(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__PublishRequest *q = request;
	struct terms t = {.gid = 0};
	int r = need_both(q->volume_id, "target_path", q->target_path, err);

	if (!r)
		r = read_use(s, q->use, q->volume_id, q->target_path, &t, err);
	if (!r)
		r = terms_of_volume((struct pairs){q->context, q->n_context}, &t, err);
	if (!r && t.is_inline && s->config->refuses_inline)
		r = err_set(err, -EINVAL,
			    "inline volumes are turned off; set csi.inlineVolumes in Larder's chart");
	if (!r && !t.namespace_[0])
		r = err_set(err, -EINVAL, "the namespace of dataset %s is unknown; write NAMESPACE/NAME",
			    t.name);
	if (r)
		return r;
	terms_of_target((struct pairs){q->context, q->n_context}, q->target_path, &t);
	CLEANUP(free_str) char *token = terms_token(q);
	if (!token)
		return -ENOMEM;
	r = trees_publish(s->volumes,
			  &(struct volume_wish){q->volume_id, q->target_path, &t, q->staging_target_path,
						token, q->readonly},
			  err);
	explicit_bzero(token, strlen(token));
	return reply_nothing(call, r);
}

static int unpublish(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__VolumeAt *q = request;
	int r = need_both(q->volume_id, "target_path", q->path, err);

	return reply_nothing(call, r ? r : trees_unpublish(s->volumes, q->volume_id, q->path, err));
}

static int measure(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__VolumeAt *q = request;
	Csi__V1__Usage bytes = CSI__V1__USAGE__INIT, inodes = CSI__V1__USAGE__INIT,
		       *both[] = {&bytes, &inodes};
	Csi__V1__Stats stats = CSI__V1__STATS__INIT;
	Csi__V1__Condition condition = CSI__V1__CONDITION__INIT;
	struct volume_usage usage = {0};
	int r = need_both(q->volume_id, "volume_path", q->path, err);

	if (!r)
		r = trees_measure(s->volumes, q->volume_id, q->path, &usage, err);
	bytes.unit = CSI__V1__USAGE__UNIT__BYTES;
	bytes.used = (int64_t)usage.bytes;
	bytes.available = (int64_t)usage.free_bytes;
	bytes.total = bytes.used + bytes.available;
	inodes.unit = CSI__V1__USAGE__UNIT__INODES;
	inodes.used = (int64_t)usage.files;
	inodes.available = (int64_t)usage.free_files;
	inodes.total = inodes.used + inodes.available;
	condition.abnormal = usage.problem[0] != 0;
	condition.message = condition.abnormal ? usage.problem : message_text("healthy");
	stats.condition = &condition;
	stats.usage = both;
	stats.n_usage = LENGTH(both);
	return r ? r : reply(call, &stats.base);
}

static int expand(struct services *s, struct rpc_call *call, const void *request, struct err *err)
{
	const Csi__V1__ExpandRequest *q = request;
	Csi__V1__ExpandReply expanded = CSI__V1__EXPAND_REPLY__INIT;
	int r = need_both(q->volume_id, "volume_path", q->path, err);

	expanded.capacity_bytes = q->capacity_range ? MAX(q->capacity_range->required_bytes, 0) : 0;
	if (!r)
		r = volumes_expand(s->volumes, q->volume_id, q->path, (uint64_t)expanded.capacity_bytes, err);
	return r ? r : reply(call, &expanded.base);
}

/* ---- all of them ---- */

static const char *name_of(const struct rpc_method *m)
{
	return strrchr(m->path, '/') + 1;
}

/* Requests hold tokens, and are never logged. */
static void run(struct rpc_task *t)
{
	struct services *s = t->ctx;
	const struct rpc_method *m = rpc_method(t->call);
	const struct handler *h = m->more;
	struct err err = {0};
	int r = h->of_node && !s->volumes
			? err_set(&err, -ENOSYS, "this process runs only the CSI controller service")
			: h->run(s, t->call, t->request, &err);

	s->calls[m - services_methods]++;
	if (!r)
		return;
	s->failures[m - services_methods]++;
	log_write(LOG_WARN, "CSI call failed", LOG_STR("call", name_of(m)),
		  LOG_STR("why", err_words(&err, r)), NULL);
	rpc_finish(t->call, r, &err);
}

static void on_call(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	rpc_tasks_spawn(&((struct services *)ctx)->tasks, call, request, run);
}

#define METHOD(name, in, handler_, node)                  \
	{.path = (name),                                  \
	 .request = &in##__descriptor,                    \
	 .more = &(const struct handler){handler_, node}, \
	 .handle = on_call}

const struct rpc_method services_methods[SERVICES_METHODS] = {
	METHOD("/csi.v1.Identity/GetPluginInfo", csi__v1__nothing, plugin_info, false),
	METHOD("/csi.v1.Identity/GetPluginCapabilities", csi__v1__nothing, plugin_abilities, false),
	METHOD("/csi.v1.Identity/Probe", csi__v1__nothing, probe, false),
	METHOD("/csi.v1.Controller/ControllerGetCapabilities", csi__v1__nothing, controller_abilities, false),
	METHOD("/csi.v1.Controller/CreateVolume", csi__v1__create_request, create_volume, false),
	METHOD("/csi.v1.Controller/DeleteVolume", csi__v1__volume_at, delete_volume, false),
	METHOD("/csi.v1.Controller/ValidateVolumeCapabilities", csi__v1__validate_request, validate, false),
	METHOD("/csi.v1.Controller/CreateSnapshot", csi__v1__snapshot_request, create_snapshot, false),
	METHOD("/csi.v1.Controller/DeleteSnapshot", csi__v1__id, delete_snapshot, false),
	METHOD("/csi.v1.Controller/ListSnapshots", csi__v1__snapshots_request, list_snapshots, false),
	METHOD("/csi.v1.Node/NodeGetCapabilities", csi__v1__nothing, node_abilities, true),
	METHOD("/csi.v1.Node/NodeGetInfo", csi__v1__nothing, node_info, true),
	METHOD("/csi.v1.Node/NodeStageVolume", csi__v1__stage_request, stage, true),
	METHOD("/csi.v1.Node/NodeUnstageVolume", csi__v1__volume_at, unstage, true),
	METHOD("/csi.v1.Node/NodePublishVolume", csi__v1__publish_request, publish, true),
	METHOD("/csi.v1.Node/NodeUnpublishVolume", csi__v1__volume_at, unpublish, true),
	METHOD("/csi.v1.Node/NodeGetVolumeStats", csi__v1__volume_at, measure, true),
	METHOD("/csi.v1.Node/NodeExpandVolume", csi__v1__expand_request, expand, true),
	METHOD("/pluginregistration.Registration/GetInfo", pluginregistration__nothing, plugin, true),
	METHOD("/pluginregistration.Registration/NotifyRegistrationStatus", pluginregistration__outcome,
	       registered, true),
};

static void put_calls(struct page *p, const char *name, const char *help, const _Atomic uint64_t *counts)
{
	page_head(p, name, "counter", help);
	for (size_t i = 0; i < SERVICES_METHODS; i++)
		page_put(p, "larder_%s{program=\"%s\",call=\"%s\"} %" PRIu64 "\n", name, p->program,
			 name_of(&services_methods[i]), (uint64_t)counts[i]);
}

void services_fill(void *services, struct page *p)
{
	struct services *s = services;

	put_calls(p, "csi_calls_total", "CSI calls handled.", s->calls);
	put_calls(p, "csi_failures_total", "CSI calls that failed.", s->failures);
	if (!s->volumes)
		return;
	const struct volume_counts n = volumes_count(s->volumes);
	page_single(p, "csi_published_volumes", "gauge", "Volumes published to pods on this node.",
		    n.published);
	page_single(p, "csi_sessions", "gauge", "FUSE mounts that those volumes share.", n.sessions);
}
