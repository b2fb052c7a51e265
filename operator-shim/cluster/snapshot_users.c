/*
 * Deleting a VolumeSnapshot needs the Dataset that has its destination. Without that, the snapshot and its namespace could not be
 * deleted, so the Dataset stays. VolumeSnapshotContents are listed only during such a deletion, and their CRD may be missing.
 */
#include <errno.h>
#include <string.h>

#include "common/kube/fill.h"
#include "operator-shim/cluster/internal.h"

struct snapshot_users {
	struct key dataset, first;
	uint64_t count;
};

static int note_content(void *ctx, cJSON *content)
{
	struct snapshot_users *u = ctx;
	const char *handle = json_text(content, "status.snapshotHandle");
	struct snapshot_handle h;

	if (!json_is(content, "spec.driver", VOLUME_DRIVER) ||
	    !json_is(content, "spec.deletionPolicy", "Delete") ||
	    snapshot_handle_parse(*handle ? handle : json_text(content, "spec.source.snapshotHandle"), &h,
				  NULL) != 0 ||
	    strcmp(h.namespace_, u->dataset.namespace_) != 0 || strcmp(h.dataset, u->dataset.name) != 0)
		return 0;
	if (!u->count++)
		u->first =
			key_of(KIND_SNAPSHOT_CONTENT, json_text(content, "spec.volumeSnapshotRef.namespace"),
			       json_text(content, "spec.volumeSnapshotRef.name"));
	return 0;
}

int snapshot_users_check(struct controller *c, const cJSON *dataset, struct err *err)
{
	const struct key all = key_of(KIND_SNAPSHOT_CONTENT, "", "");
	struct snapshot_users u = {.dataset = key_of_object(KIND_DATASET, dataset)};
	char version[32];

	if (!json_first(json_at(dataset, "spec.snapshots")))
		return 0;
	int r = reflector_list(c->kube, &all, false, note_content, &u, version, err);
	if (r || !u.count)
		return r == -ENOENT ? 0 : r;
	return err_set(err, -EBUSY,
		       "it has the destination of %llu VolumeSnapshots, such as %s/%.100s; delete them, "
		       "or set deletionPolicy: Retain in their VolumeSnapshotContents",
		       (unsigned long long)u.count, u.first.namespace_, u.first.name);
}

int snapshot_users_apply_dataset(struct controller *c, struct err *err)
{
	const struct key key =
		key_of(KIND_DATASET, key_of_dataset(c->config->lease).namespace_, "larder-snapshots");
	CLEANUP(kube_json_free) cJSON *policy = cJSON_Parse(c->config->snapshots);

	return api_apply(
		c, &key,
		json_make(
			"{'metadata': {}, 'spec': {'write': {'mode': 'Scratch'}, 'volume': {'create': false}, 'snapshots': [$j]}}",
			policy),
		err);
}
