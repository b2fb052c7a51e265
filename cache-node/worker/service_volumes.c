#include "cache-node/worker/service_volumes.h"

#include <string.h>

#include "cache-node/write/lost.h"
#include "cache-node/write/size_limit.h"

void service_limit_size(struct volumes *all, struct node_dataset *d, const Larder__V1__SizeRequest *q,
			struct rpc_call *call)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	Larder__V1__SizeReply reply = LARDER__V1__SIZE_REPLY__INIT;
	struct err err = {0};
	uint64_t files;

	int r = volumes_get(all, d, &v, &err);
	if (!r)
		r = volume_lookup(v, NS_ROOT, q->directory, &found);
	if (!r && q->bytes) {
		r = size_limit_set(v, found->inode, q->volume, q->bytes, q->tenant);
	} else if (!r) {
		volume_space(v, &reply.used_bytes, &reply.free_bytes, &files);
		size_limit_apply(v, found->inode->id, &reply.used_bytes, &reply.free_bytes);
	}
	if (r)
		rpc_finish(call,
			   err_set(&err, r, "size of %s:/%.200s: %s", node_dataset_name(d), q->directory,
				   err_words(&err, r)),
			   &err);
	else
		rpc_reply(call, &reply.base);
}

static int send_lost(void *call, const char *path, uint64_t size, bool removed)
{
	Larder__V1__LostFile file = LARDER__V1__LOST_FILE__INIT;

	file.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)ns_text(path)};
	file.size = size;
	file.removed = removed;
	return rpc_send(call, &file.base);
}

void service_lost(struct volumes *all, struct node_dataset *d, const Larder__V1__LostRequest *q,
		  struct rpc_call *call)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	struct err err = {0};

	int r = volumes_get(all, d, &v, &err);
	if (!r)
		r = volume_each_lost(v, q->remove, send_lost, call, &err);
	rpc_finish(call, r, &err);
}
