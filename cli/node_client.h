/*
 * node_client - a connection of the CLI to the node of an instance.
 */
#ifndef CLI_NODE_CLIENT_H
#define CLI_NODE_CLIENT_H

#include "api/larder/v1/node.pb-c.h"
#include "cli/names.h"
#include "common/base/clock.h"
#include "common/kube/json.h"
#include "common/rpc/rpc.h"

#define NODE_CALL_NS    (30 * NS_PER_S)
#define NODE_UNMOUNT_NS (5 * NS_PER_S) /* also waits for a worker that is just being restarted */

/* Connects to the instance chosen by @instance (NULL: see instance_choose()). rpc_init() was called. Waits some seconds
 * for a worker that is being replaced. 0 with *ret owned by the caller (rpc_client_free()) and its name in @ret_name;
 * -ENOENT, -EACCES, -EINVAL with words. */
MUST_CHECK int node_connect(const char *instance, char ret_name[NAME_LABEL_MAX + 1], struct rpc_client **ret,
			    struct err *err);

struct node_status_more {
	bool objects;   /* what left the tiers, and what would go next */
	bool conflicts; /* the first names that are not shown as their store has them */
};

/* 0 with *ret owned by the caller (larder__v1__status_reply__free_unpacked()). @only: NULL, or the dataset
 * wanted. @more: what is not told unless asked for. */
MUST_CHECK int node_status(struct rpc_client *c, const struct dataset_ref *only, struct node_status_more more,
			   int64_t timeout_ns, Larder__V1__StatusReply **ret, struct err *err);

/* Returns why the dataset has no versions, such as "is writable"; NULL if it has some, or that is unknown. */
const char *node_why_unversioned(struct rpc_client *c, const struct dataset_ref *ref);

/* Connects, and calls a @method that replies with a Document. 0 with *ret owned by the caller, or -errno with a message. */
MUST_CHECK int node_document(const char *instance, const char *method, const ProtobufCMessage *request,
			     int64_t timeout_ns, cJSON **ret, struct err *err);

/* Whether the node's worker, or its successor, answers within @timeout_ns. 0 or the error. */
MUST_CHECK int node_ping(struct rpc_client *c, int64_t timeout_ns, struct err *err);

/* Returns @r. If a call has timed out although the node responds, the message says what the node waits for. */
MUST_CHECK int node_explain_timeout(struct rpc_client *c, int r, struct err *err);

/* Whether the path of @ref is a pattern: it has special characters, and no file or directory has exactly that name. */
bool node_path_is_pattern(struct rpc_client *c, const struct dataset_ref *ref);

struct node_published {
	uint64_t version, files, bytes;
	bool writable;
	char store_refusal[512];         /* why the store refuses writes or deletes; usually empty */
	char readers[128], writers[128]; /* in words; "": not stated */
};

/* Has the node free @bytes for an overlay. @ret_disk, of PATH_MAX bytes, and *ret_limit are as in struct overlay_layer. */
MUST_CHECK int node_make_overlay_room(struct rpc_client *c, const char *dataset, uint64_t bytes,
				      char *ret_disk, uint64_t *ret_limit, struct err *err);

struct node_mount_options {
	bool check_store;   /* tests writing if the mount is writable */
	bool has_overlay;   /* to which `user` is to write */
	bool is_private;    /* only root, and access.uid or else `user`, may use it, */
	bool admits_group;  /* and access.gid */
	bool ignores_owner; /* as in PublishRequest */
	uint32_t user;
	uint64_t version; /* that the mount keeps; 0: none */
};

/* @dataset: "namespace/name". */
MUST_CHECK int node_publish(struct rpc_client *c, const char *dataset, const char *target,
			    const struct node_mount_options *o, struct node_published *ret, struct err *err);
MUST_CHECK int node_unpublish(struct rpc_client *c, const char *target, bool lazy, struct err *err);

/* Writes the content of a file to @fd. 0, or -errno with a message. */
MUST_CHECK int node_cat(struct rpc_client *c, Larder__V1__DatasetName *dataset, ProtobufCBinaryData path,
			int fd, struct err *err);

/* As node_cat(), also for an earlier state. */
MUST_CHECK int node_cat_at(struct rpc_client *c, const Larder__V1__PathRequest *where, int fd,
			   struct err *err);

#endif
