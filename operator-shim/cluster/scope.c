/*
 * A DatasetGrant without a scope opens only a namespace's own claims, if its Dataset holds those of several namespaces.
 *
 * Both facts are written into the objects. So they hold after the class and its claims are gone, whose directories may remain.
 */
#include <errno.h>
#include <string.h>

#include "common/kube/grant.h"
#include "operator-shim/cluster/internal.h"

static int gives_private_directories(UNUSED void *ctx, const cJSON *class)
{
	return grant_directory_is_private(json_text(class, "parameters." VOLUME_SUB_PATH), "${pv.name}",
					  "${pvc.namespace}");
}

static int is_claim_of_guest(void *owner, const cJSON *volume)
{
	const char *namespace_ = json_text(volume, "spec.claimRef.namespace");

	return strcmp(namespace_, owner) != 0 && grant_claim_directory(volume, namespace_);
}

/* 1, 0 or -ENOMEM. */
static int holds_claims(const struct controller *c, const char *dataset)
{
	struct key key = key_of_dataset(dataset);
	int r = store_each(c->store, KIND_CLASS, dataset, gives_private_directories, NULL);

	return r ? r : store_each(c->store, KIND_VOLUME, dataset, is_claim_of_guest, key.namespace_);
}

static bool is_recorded(const cJSON *dataset)
{
	return *resource_annotation(dataset, ANNOTATION_HOLDS_CLAIMS);
}

int scope_record(struct controller *c, const struct work *w, struct err *err)
{
	int r = is_recorded(w->object) ? 0 : holds_claims(c, w->dataset);

	return r <= 0 ? r
		      : api_merge(c, &w->key,
				  json_make("{'metadata': {'uid': $s, 'annotations': {$s: 'true'}}}",
					    json_text(w->object, "metadata.uid"), ANNOTATION_HOLDS_CLAIMS),
				  err);
}

int scope_apply_default(struct controller *c, const struct work *w, struct err *err)
{
	const struct key key = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;

	if (json_at(w->object, "spec.scope"))
		return 0;
	int r = store_get(c->store, &key, &dataset);
	if (!r || r == -ENOENT)
		r = is_recorded(dataset) ? 1 : holds_claims(c, w->dataset);
	if (r <= 0)
		return r;
	r = api_merge(c, &w->key,
		      json_make("{'metadata': {'resourceVersion': $s}, 'spec': {'scope': 'Claims'}}",
				json_text(w->object, "metadata.resourceVersion")),
		      err);
	if (r)
		return r;
	(void)api_event(
		c,
		&(struct event){
			&w->key, json_text(w->object, "metadata.uid"), "ScopeLimited",
			"the grant opens only each namespace's own claims, because the Dataset holds those of "
			"several; set scope: Dataset to open all files",
			true});
	return 1;
}
