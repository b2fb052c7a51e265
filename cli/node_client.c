#include "cli/node_client.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/host/instance.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/dataset/glob.h"

#define SUCCESSOR_NS (3 * NS_PER_S)

int node_connect(const char *instance, char ret_name[NAME_LABEL_MAX + 1], struct rpc_client **ret,
		 struct err *err)
{
	char socket[INSTANCE_PATH_MAX], address[INSTANCE_PATH_MAX + 8];

	instance_root_select(instance);
	CLEANUP(fd_close) int root = instance_root_open();
	int r = instance_choose(root, instance, ret_name, err);
	if (r)
		return r;
	enum instance_state state = instance_look(root, ret_name);
	if (state == INSTANCE_ABSENT)
		return err_set(err, -ENOENT,
			       "instance %s is not running; start it: larder up -f dataset.yaml --mount DIR",
			       ret_name);
	instance_path(ret_name, "node/node.sock", socket);
	if (access(socket, R_OK | W_OK) < 0 && errno == EACCES) {
		instance_path(ret_name, INSTANCE_USER_SOCKET, socket);
		if (access(socket, R_OK | W_OK) < 0)
			instance_path(ret_name, INSTANCE_GROUP_SOCKET, socket);
		if (access(socket, R_OK | W_OK) < 0)
			return err_set(
				err, -EACCES,
				"instance %s belongs to root; run this with sudo. Members of its --group may inspect and load, "
				"and any writer can flush a path with setfattr -n user.larder.flush PATH",
				ret_name);
	}
	if (access(socket, R_OK | W_OK) < 0)
		return err_set(
			err, -errno,
			state == INSTANCE_LEFT
				? "instance %s was left behind by a larder up that was killed; clean up: "
				  "larder down %s"
				: "instance %s is starting or stopping",
			ret_name, ret_name);
	(void)snprintf(address, sizeof address, "unix:%s", socket);
	r = rpc_client_new(address, ret, err);
	/* A restarted worker answers readers before it listens for commands. If none comes, the next call says so. */
	if (!r && state == INSTANCE_RUNNING)
		(void)!node_ping(*ret, SUCCESSOR_NS, NULL);
	return r;
}

int node_status(struct rpc_client *c, const struct dataset_ref *only, struct node_status_more more,
		int64_t timeout_ns, Larder__V1__StatusReply **ret, struct err *err)
{
	Larder__V1__StatusRequest q;
	Larder__V1__DatasetName name;
	struct dataset_ref copy;
	ProtobufCMessage *reply;

	larder__v1__status_request__init(&q);
	q.objects = more.objects;
	q.conflicts = more.conflicts;
	larder__v1__dataset_name__init(&name);
	if (only) {
		copy = *only;
		name.namespace_ = copy.namespace_;
		name.name = copy.name;
		q.dataset = &name;
	}
	int r = rpc_unary(c, "/larder.v1.Node/Status", &q.base, &larder__v1__status_reply__descriptor,
			  timeout_ns, false, &reply, err);
	if (!r)
		*ret = (Larder__V1__StatusReply *)(void *)reply;
	return r;
}

int node_ping(struct rpc_client *c, int64_t timeout_ns, struct err *err)
{
	Larder__V1__Empty q;
	ProtobufCMessage *reply;
	const int64_t end_ns = clock_mono_ns() + timeout_ns;
	struct err why;
	int r;

	larder__v1__empty__init(&q);
	/* The call waits for a connection, but fails if it is sent on that of a worker that has just died. */
	do {
		why = (struct err){0};
		r = rpc_unary(c, "/larder.v1.Node/Incarnation", &q.base,
			      &larder__v1__incarnation_reply__descriptor, timeout_ns, true, &reply, &why);
		timeout_ns = end_ns - clock_mono_ns();
	} while (r == -ERR_UNREACHABLE && timeout_ns > 0);
	if (r)
		return err_set(err, r, "%s", why.text);
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

int node_make_overlay_room(struct rpc_client *c, const char *dataset, uint64_t bytes, char *ret_disk,
			   uint64_t *ret_limit, struct err *err)
{
	Larder__V1__AdmitRequest q = LARDER__V1__ADMIT_REQUEST__INIT;
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	struct dataset_ref ref;
	ProtobufCMessage *reply;

	name.namespace_ = ref.namespace_;
	name.name = ref.name;
	q.dataset = &name;
	q.overlay_bytes = bytes;
	q.wait_ns = NODE_CALL_NS;
	int r = dataset_ref_parse_name(dataset, &ref, err);
	if (r || (r = rpc_unary(c, "/larder.v1.Node/Admit", &q.base, &larder__v1__admit_reply__descriptor,
				2 * NODE_CALL_NS, false, &reply, err)) != 0)
		return r;
	const Larder__V1__AdmitReply *admitted = (const void *)reply;
	(void)snprintf(ret_disk, PATH_MAX, "%s", admitted->overlay_disk);
	*ret_limit = admitted->overlay_limit;
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

int node_publish(struct rpc_client *c, const char *dataset, const char *target,
		 const struct node_mount_options *o, struct node_published *ret, struct err *err)
{
	Larder__V1__PublishRequest q;
	Larder__V1__DatasetName name;
	struct dataset_ref ref;
	char path[PATH_MAX];
	ProtobufCMessage *reply;

	larder__v1__publish_request__init(&q);
	larder__v1__dataset_name__init(&name);
	int r = dataset_ref_parse_name(dataset, &ref, err);
	if (r)
		return r;
	(void)snprintf(path, sizeof path, "%s", target);
	name.namespace_ = ref.namespace_;
	name.name = ref.name;
	q.dataset = &name;
	q.target = path;
	q.writable = true;
	q.version = o->version;
	q.check_store = o->check_store;
	q.is_private = o->is_private;
	q.private_uid = o->user;
	q.admits_group = o->admits_group;
	q.ignores_owner = o->ignores_owner;
	q.overlay_mode = o->has_overlay ? 0200 : 0;
	/* A mount without root admits only its user, who could not otherwise read the private files in it. */
	q.overlay_uid = o->has_overlay ? o->user : geteuid();
	r = rpc_unary(c, "/larder.v1.Node/Publish", &q.base, &larder__v1__publish_reply__descriptor,
		      NODE_CALL_NS, false, &reply, err);
	if (r)
		return r;
	const Larder__V1__PublishReply *p = (const void *)reply;
	*ret = (struct node_published){
		.version = p->version, .files = p->files, .bytes = p->bytes, .writable = p->writable};
	(void)snprintf(ret->store_refusal, sizeof ret->store_refusal, "%s", p->store_refusal);
	(void)snprintf(ret->readers, sizeof ret->readers, "%s", p->readers);
	(void)snprintf(ret->writers, sizeof ret->writers, "%s", p->writers);
	protobuf_c_message_free_unpacked(reply, NULL);
	return 0;
}

int node_unpublish(struct rpc_client *c, const char *target, bool lazy, struct err *err)
{
	Larder__V1__UnpublishRequest q;
	char path[PATH_MAX];
	ProtobufCMessage *reply;

	larder__v1__unpublish_request__init(&q);
	(void)snprintf(path, sizeof path, "%s", target);
	q.target = path;
	q.lazy = lazy;
	int r = rpc_unary(c, "/larder.v1.Node/Unpublish", &q.base, &larder__v1__empty__descriptor,
			  NODE_UNMOUNT_NS, true, &reply, err);
	if (!r)
		protobuf_c_message_free_unpacked(reply, NULL);
	return r;
}

bool node_path_is_pattern(struct rpc_client *c, const struct dataset_ref *ref)
{
	Larder__V1__DatasetName name = LARDER__V1__DATASET_NAME__INIT;
	Larder__V1__PathRequest q = LARDER__V1__PATH_REQUEST__INIT;
	struct dataset_ref names = *ref;
	ProtobufCMessage *entry;

	if (!path_is_glob(ref->path))
		return false;
	name.namespace_ = names.namespace_;
	name.name = names.name;
	q.dataset = &name;
	q.path.len = strlen(ref->path);
	q.path.data = (uint8_t *)(uintptr_t)glob_trim(ref->path, &q.path.len); /* only read */
	if (rpc_unary(c, "/larder.v1.Node/Stat", &q.base, &larder__v1__entry__descriptor, NODE_CALL_NS, false,
		      &entry, NULL))
		return true;
	protobuf_c_message_free_unpacked(entry, NULL);
	return false;
}

int node_cat(struct rpc_client *c, Larder__V1__DatasetName *dataset, ProtobufCBinaryData path, int fd,
	     struct err *err)
{
	Larder__V1__PathRequest where = LARDER__V1__PATH_REQUEST__INIT;

	where.dataset = dataset;
	where.path = path;
	return node_cat_at(c, &where, fd, err);
}

int node_cat_at(struct rpc_client *c, const Larder__V1__PathRequest *where, int fd, struct err *err)
{
	Larder__V1__CatRequest q = LARDER__V1__CAT_REQUEST__INIT;
	CLEANUP(rpc_stream_free) struct rpc_stream *s = NULL;
	ProtobufCMessage *m;

	q.dataset = where->dataset;
	q.path = where->path;
	q.when = where->when;
	int r = rpc_stream_open(c, q.when ? "/larder.v1.Node/CatAt" : "/larder.v1.Node/Cat", &q.base,
				&larder__v1__data_chunk__descriptor, 0, false, &s, err);
	while (!r && (r = rpc_stream_next(s, &m, err)) > 0) {
		const Larder__V1__DataChunk *chunk = (const void *)m;
		r = fd_write_full(fd, chunk->data.data, chunk->data.len);
		if (r)
			(void)err_set(err, r, "writing: %s", err_text(r));
		protobuf_c_message_free_unpacked(m, NULL);
	}
	return r;
}

const char *node_why_unversioned(struct rpc_client *c, const struct dataset_ref *ref)
{
	Larder__V1__StatusReply *reply;

	if (node_status(c, ref, (struct node_status_more){0}, NODE_CALL_NS, &reply, NULL) != 0)
		return NULL;
	const Larder__V1__DatasetStatus *s = reply->n_datasets == 1 ? reply->datasets[0] : NULL;
	const char *why = s && s->write ? "is writable" : s && s->on_demand ? "is listed on demand" : NULL;
	larder__v1__status_reply__free_unpacked(reply, NULL);
	return why;
}

int node_document(const char *instance, const char *method, const ProtobufCMessage *request,
		  int64_t timeout_ns, cJSON **ret, struct err *err)
{
	char name[NAME_LABEL_MAX + 1];
	struct rpc_client *node = NULL;
	ProtobufCMessage *reply = NULL;

	int r = node_connect(instance, name, &node, err);
	if (!r)
		r = rpc_unary(node, method, request, &larder__v1__document__descriptor, timeout_ns, false,
			      &reply, err);
	if (!r && !(*ret = cJSON_Parse(((Larder__V1__Document *)reply)->json)))
		r = err_set(err, -EPROTO, "the node's reply is not JSON");
	protobuf_c_message_free_unpacked(reply, NULL);
	(void)rpc_client_free(node);
	return r;
}

int node_explain_timeout(struct rpc_client *c, int r, struct err *err)
{
	if (r != -ETIMEDOUT || node_ping(c, NODE_UNMOUNT_NS, &(struct err){0}) != 0)
		return r;
	return err_set(err, r,
		       "the node is still waiting for the store or the masters; larder status says which");
}
