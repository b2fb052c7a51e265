#include "metadata/master/version_gate.h"

#include <errno.h>

#include "common/dataset/features.h"
#include "metadata/state/fields.h"

static int check(const Larder__V1__Dataset *spec, const Larder__V1__NodeInfo *info, struct slice node,
		 struct err *err)
{
	const char *missing = dataset_missing_feature(spec, info->features, info->n_features);

	if (!missing)
		return 0;
	return err_set(
		err, -ERR_UNSUPPORTED,
		"Dataset %s/%s uses %s, which node %.*s (version %.40s) does not support; upgrade that node",
		spec->namespace_, spec->name, missing, (int)node.len, (const char *)node.p, info->version);
}

int version_gate_dataset(const struct ask *a, struct err *err)
{
	const Larder__V1__PutDatasetRequest *q = a->request;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record m = {.kind = RECORD_MEMBER};

	if (!is_leader(a->service) || !dataset_missing_feature(q->dataset, NULL, 0))
		return 0;
	int r = state_view_new(node_state(a->service->c.node), &v);
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &m); first = false) {
		if (!m.member.live)
			continue;
		Larder__V1__NodeInfo *info =
			larder__v1__node_info__unpack(NULL, m.member.info.len, m.member.info.p);
		r = info ? check(q->dataset, info, m.name, err) : -ENOMEM;
		larder__v1__node_info__free_unpacked(info, NULL);
	}
	return r;
}

int version_gate_node(const struct ask *a, struct err *err)
{
	const Larder__V1__RegisterRequest *q = a->request;
	const Larder__V1__NodeInfo none = LARDER__V1__NODE_INFO__INIT, *info = q->info ? q->info : &none;
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct record d = {.kind = RECORD_DATASET};
	const char *known[DATASET_FEATURES_MAX];

	if (!is_leader(a->service) ||
	    info->n_features >= dataset_features(known)) /* features are only ever added */
		return 0;
	uint32_t format = shards_newest_format(a->service->c.shards);

	if (!dataset_has_write_format(info->features, info->n_features, format))
		return err_set(
			err, -ERR_UNSUPPORTED,
			"the metadata of writable Datasets has a format that node %s (version %.40s) does not support; "
			"upgrade that node",
			rpc_peer(a->call)->name, info->version);
	int r = state_view_new(node_state(a->service->c.node), &v);
	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &d); first = false) {
		Larder__V1__Dataset *spec =
			larder__v1__dataset__unpack(NULL, d.dataset.spec.len, d.dataset.spec.p);
		r = spec ? check(spec, info, slice_of(rpc_peer(a->call)->name), err) : -ENOMEM;
		larder__v1__dataset__free_unpacked(spec, NULL);
	}
	return r;
}
