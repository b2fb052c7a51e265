#include "cache-node/worker/service_volumes.h"

#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/job/history.h"
#include "cache-node/write/leftovers.h"
#include "cache-node/write/lost.h"
#include "cache-node/write/size_limit.h"
#include "common/base/mem.h"
#include "common/message.h"

#define LEFT_MAX 32u /* datasets that a reply to HandOver names */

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

	const enum lost_action removal = q->force ? LOST_REMOVE_FORCED : LOST_REMOVE;
	int r = volumes_get(all, d, &v, &err);
	if (!r)
		r = volume_each_lost(v, q->remove ? removal : LOST_LIST, send_lost, call, &err);
	rpc_finish(call, r, &err);
}

static int send_leftover(void *call, const Larder__V1__Leftover *leftover)
{
	return rpc_send(call, &leftover->base);
}

void service_leftovers(struct volumes *all, struct node_dataset *d, const Larder__V1__LeftoversRequest *q,
		       struct rpc_call *call)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	struct err err = {0};

	int r = volumes_get(all, d, &v, &err);
	if (!r)
		r = volume_each_leftover(v, q, send_leftover, call, &err);
	rpc_finish(call, r, &err);
}

char *service_leftovers_warning(struct volumes *all, struct node_dataset *d)
{
	CLEANUP(volume_unref) struct volume *v = NULL;

	return all && node_dataset_channel(d) && volumes_get(all, d, &v, NULL) == 0
		       ? volume_leftovers_warning(v)
		       : NULL;
}

void service_file_versions(struct node_dataset *d, const Larder__V1__PathRequest *q, struct rpc_call *call)
{
	CLEANUP(free_str)
	char *path = mem_strndup(q->path.len ? (const char *)q->path.data : "", q->path.len);
	Larder__V1__FileVersionsReply *reply = NULL;
	struct err err = {0};
	int r = path ? history_of_file(d, path, q->force, &reply, &err) : -ENOMEM;

	if (r)
		rpc_finish(call, r, &err);
	else
		rpc_reply(call, &reply->base);
	(void)message_free((ProtobufCMessage *)reply);
}

struct left {
	Larder__V1__HandOverReply__Item items[LEFT_MAX], *pointers[LEFT_MAX];
	char names[LEFT_MAX][DATASET_FULL_MAX];
	size_t count;
};

static void add_left(void *left, const char *dataset, uint64_t bytes)
{
	struct left *l = left;
	size_t i = MIN(l->count, LEFT_MAX - 1);

	if (i == l->count) {
		larder__v1__hand_over_reply__item__init(&l->items[i]);
		l->pointers[l->count++] = &l->items[i];
	}
	(void)snprintf(l->names[i], sizeof l->names[i], "%s", l->items[i].bytes ? "other datasets" : dataset);
	l->items[i].dataset = l->names[i];
	l->items[i].bytes += bytes;
}

void service_hand_over(struct volumes *all, struct rpc_call *call)
{
	Larder__V1__HandOverReply reply = LARDER__V1__HAND_OVER_REPLY__INIT;
	struct left left = {.count = 0};

	volumes_hand_over(all, add_left, &left);
	reply.left = left.pointers;
	reply.n_left = left.count;
	rpc_reply(call, &reply.base);
}
