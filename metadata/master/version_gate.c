#include "metadata/master/version_gate.h"

#include <errno.h>

#include "common/dataset/features.h"
#include "metadata/state/fields.h"

#define AUTOMATIC_FORMAT 4u

static int refuse_field(const Larder__V1__Dataset *spec, const Larder__V1__NodeInfo *info, struct slice node,
			struct err *err)
{
	return err_set(
		err, -ERR_UNSUPPORTED,
		"Dataset %s/%s uses %s, which node %.*s (version %.40s) does not support; upgrade that node",
		spec->namespace_, spec->name, dataset_new_field(spec), (int)node.len, (const char *)node.p,
		info->version);
}

int version_gate_dataset(const struct ask *a, struct err *err)
{
	const Larder__V1__Dataset *spec = ((const Larder__V1__PutDatasetRequest *)a->request)->dataset;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record m = {.kind = RECORD_MEMBER};

	if (!is_leader(a->service) || !dataset_new_field(spec))
		return 0;
	if (node_oldest_protocol(a->service->c.node) < PROTOCOL_CURRENT)
		return err_set(err, -ERR_UNSUPPORTED,
			       "Dataset %s/%s uses %s, which needs all masters to be upgraded",
			       spec->namespace_, spec->name, dataset_new_field(spec));
	int r = state_view_new(node_state(a->service->c.node), &v);
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &m); first = false) {
		if (!m.member.live)
			continue;
		Larder__V1__NodeInfo *info =
			larder__v1__node_info__unpack(NULL, m.member.info.len, m.member.info.p);
		if (!info)
			return -ENOMEM;
		if (info->protocol < PROTOCOL_CURRENT)
			r = refuse_field(spec, info, m.name, err);
		larder__v1__node_info__free_unpacked(info, NULL);
	}
	return r;
}

int version_gate_node(const struct ask *a, struct err *err)
{
	const Larder__V1__RegisterRequest *q = a->request;
	const Larder__V1__NodeInfo none = LARDER__V1__NODE_INFO__INIT, *info = q->info ? q->info : &none;
	const char *name = rpc_peer(a->call)->name;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record d = {.kind = RECORD_DATASET};
	uint32_t protocol = info->protocol;

	if (!is_leader(a->service) || protocol >= PROTOCOL_CURRENT)
		return 0;
	if (protocol < PROTOCOL_PREVIOUS)
		return err_set(
			err, -ERR_UNSUPPORTED,
			"node %s (version %.40s) is older than 0.6.0, and cannot join these masters; stop "
			"it and its mounts, and start the masters' release there",
			name, info->version);
	if (protocol < protocol_for_format(shards_newest_format(a->service->c.shards)))
		return err_set(
			err, -ERR_UNSUPPORTED,
			"the metadata of writable Datasets has a format that node %s (version %.40s) does not support; "
			"upgrade that node",
			name, info->version);
	int r = state_view_new(node_state(a->service->c.node), &v);
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &d); first = false) {
		Larder__V1__Dataset *spec =
			larder__v1__dataset__unpack(NULL, d.dataset.spec.len, d.dataset.spec.p);
		if (!spec)
			return -ENOMEM;
		if (dataset_new_field(spec))
			r = refuse_field(spec, info, slice_of(name), err);
		larder__v1__dataset__free_unpacked(spec, NULL);
	}
	return r;
}

int version_gate_head(const struct ask *a, struct err *err)
{
	const Larder__V1__MoveHeadRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *v = NULL;

	if (!is_leader(a->service) || !q->automatic)
		return 0;
	int r = state_view_new(node_state(a->service->c.node), &v);
	return r ? r : require_format(a->service, v, AUTOMATIC_FORMAT, "automatic version", err);
}
