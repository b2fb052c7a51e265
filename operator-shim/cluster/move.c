/*
 * A volume with a datasetSpec takes its Dataset along when an administrator, or a backup tool, binds it in another namespace.
 *
 * The masters rename the dataset first, so its files are never without a name. Then the old object goes, which by then has
 * no data to delete, and last the volume records its new namespace, where writable.c creates the object. Each step can be repeated.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "operator-shim/cluster/internal.h"
#include "operator-shim/deletion.h"

#define CALL_NS  (3 * NS_PER_S)
#define AGAIN_NS (2 * NS_PER_S)

/* The spec is the volume's own. That of the old object could send the new namespace's Secret anywhere. */
static int rename_at_masters(struct controller *c, struct work *w, const struct key *to, struct err *err)
{
	Larder__V1__MoveDatasetRequest q = LARDER__V1__MOVE_DATASET_REQUEST__INIT;
	CLEANUP(kube_json_free) cJSON *spec = NULL;
	CLEANUP(dataset_file_free) struct dataset_file *parsed = NULL;
	int r = writable_spec_of(w->object, &spec, err);

	if (r || (r = datasets_parse(to, spec, &parsed, err)) != 0 ||
	    (r = dataset_to_message(parsed->datasets[0], &q.to)) != 0)
		return r;
	q.from = w->dataset;
	r = ask_masters(c, "MoveDataset", &q.base, &larder__v1__empty__descriptor, NULL, err);
	larder__v1__dataset__free_unpacked(q.to, NULL);
	return r;
}

/* The old name is also free if the masters have lost the dataset. Its object must then stay, to say so and to take a backup's. */
static int check_renamed(struct controller *c, const cJSON *old, const struct key *to, struct err *err)
{
	struct written_dataset found;
	char name[DATASET_FULL_MAX];

	if (resource_is_leaving(old) || retention_expects(old, 0))
		return 0;
	(void)snprintf(name, sizeof name, "%.63s/%.63s", to->namespace_, to->name);
	int r = deletion_look_up(c->masters, name, CALL_NS, &found, err);

	return r || retention_expects(old, found.namespace_id)
		       ? r
		       : err_set(err, -ENODATA,
				 "the masters have lost its metadata; see its condition Ready");
}

/* 0 once the masters have no written data under the old name. @old is its object, or NULL. */
static int move_data(struct controller *c, struct work *w, const cJSON *old, const struct key *to,
		     struct err *err)
{
	struct written_dataset found;

	if (c->masters_away.code)
		return err_copy(err, c->masters_away.code, &c->masters_away);
	/* Only with that id does retention.c keep the old object from creating an empty dataset in the place of the moved one. */
	if (json_at(old, "spec.write") && !resource_is_leaving(old) && !json_at(old, "status.metadataId"))
		return err_set(err, -EAGAIN, "the masters have not accepted it yet");
	int r = deletion_look_up(c->masters, w->dataset, CALL_NS, &found, err);
	if (r)
		return r;
	if (!found.namespace_id)
		return check_renamed(c, old, to, err);
	if (store_has(c->store, to))
		return err_set(err, -EEXIST, "this namespace has another Dataset of that name");
	return rename_at_masters(c, w, to, err);
}

static int move(struct controller *c, struct work *w, const struct key *to, struct err *err)
{
	const struct key from = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *old = NULL;
	int r = store_get(c->store, &from, &old);

	if (!r || r == -ENOENT)
		r = fill_check_unused(c, w->dataset, NULL, err);
	if (!r)
		r = move_data(c, w, old, to, err);
	bool is_of_volume =
		json_at(old, "metadata.ownerReferences") || *resource_annotation(old, ANNOTATION_RETAINED_BY);
	if (!r && is_of_volume) /* one that a user has created is theirs to delete */
		r = api_delete(c, KIND_DATASET, old, err);
	if (r)
		return r;
	/* Without the second annotation, the Dataset is created again. */
	return api_merge(c, &w->key,
			 json_make("{'metadata': {'resourceVersion': $s, 'annotations': {$s: $s, $s: $j}}}",
				   json_text(w->object, "metadata.resourceVersion"), ANNOTATION_MOVED,
				   to->namespace_, ANNOTATION_CREATED, (const cJSON *)NULL),
			 err);
}

int move_reconcile(struct controller *c, struct work *w, struct err *err)
{
	const struct key from = key_of_dataset(w->dataset),
			 to = key_of(KIND_DATASET, json_text(w->object, "spec.claimRef.namespace"),
				     from.name);
	struct err why = {0};

	/* A copy of a volume has another name, and must not take the Dataset from the original. */
	if (!json_at(w->object, "spec.csi.volumeAttributes." VOLUME_SPEC) ||
	    !json_is(w->object, "status.phase", "Bound") || strcmp(from.namespace_, to.namespace_) == 0 ||
	    strcmp(from.name, w->key.name) != 0)
		return 0;
	if (*resource_annotation(w->object, "pv.kubernetes.io/bound-by-controller")) {
		api_claim_event(
			c, w->object, "MoveBlocked",
			"Dataset %s stays in its namespace, because Kubernetes chose this claim for its volume; to move it, "
			"an administrator removes the annotation pv.kubernetes.io/bound-by-controller from PersistentVolume %s",
			w->dataset, w->key.name);
		return 0;
	}
	int r = move(c, w, &to, &why);
	if (!r) {
		api_claim_event(c, w->object, "Moved",
				"Dataset %s has moved to this namespace with its volume", w->dataset);
		return 1;
	}
	if (r == -ENOMEM)
		return err_copy(err, r, &why);
	if (r != -EAGAIN)
		api_claim_event(c, w->object, "MoveBlocked",
				"Dataset %s cannot move to this namespace yet: %s", w->dataset,
				err_words(&why, r));
	work_again(w, AGAIN_NS);
	return 0;
}
