/*
 * Protects written data from objects that come and go. Only the finalizer of a Dataset deletes its data, so the masters retain a
 * writable dataset whose object has vanished in any other way, and a new Dataset of the same name takes it over. In the other
 * direction, a Dataset whose metadata the masters have lost is not created again empty.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "operator-shim/cluster/internal.h"
#include "operator-shim/deletion.h"

#define CALL_NS    (3 * NS_PER_S)
#define LISTED_MAX 100
#define ID_BYTES   17

#define RESCUE_SECRET       "larder-upload-credentials"
#define ANNOTATION_REPLACES "larder.dev/replaces"

/* ---- lost metadata ---- */

static const char *format_id(uint64_t id, char out[ID_BYTES])
{
	(void)snprintf(out, ID_BYTES, "%016" PRIx64, id);
	return out;
}

void retention_record(struct status *s, uint64_t namespace_id)
{
	char id[ID_BYTES];

	status_text(s, "metadataId", format_id(namespace_id, id));
}

bool retention_expects(const cJSON *dataset, uint64_t namespace_id)
{
	const char *recorded = json_text(dataset, "status.metadataId");
	char id[ID_BYTES];

	return !*recorded || strcmp(recorded, resource_annotation(dataset, ANNOTATION_ACCEPT_LOSS)) == 0 ||
	       strcmp(recorded, format_id(namespace_id, id)) == 0;
}

static int check_put(void *ctx, char *dataset, struct err *err)
{
	struct controller *c = ctx;
	const struct key k = key_of_dataset(dataset);
	CLEANUP(kube_json_free) cJSON *object = NULL;
	struct written_dataset found;
	char id[ID_BYTES];

	int r = store_get(c->store, &k, &object);
	const char *recorded = json_text(object, "status.metadataId");
	bool is_expected =
		*recorded && strcmp(recorded, resource_annotation(object, ANNOTATION_ACCEPT_LOSS)) != 0;
	bool is_leaving = json_at(object, "spec.write") && resource_is_leaving(object);
	if (r || (!is_expected && !is_leaving))
		return r;
	r = deletion_look_up(c->masters, dataset, CALL_NS, &found, err);
	if (!r && is_leaving && !found.namespace_id) /* its finalizer may have run already */
		return err_set(err, -ENODATA, "the Dataset is being deleted");
	if (r || !is_expected || strcmp(recorded, format_id(found.namespace_id, id)) == 0)
		return r;
	return err_set(err, -ENODATA,
		       "the masters %s; restore a backup with kubectl larder restore, or %s: "
		       "kubectl -n %s annotate --overwrite dataset %s " ANNOTATION_ACCEPT_LOSS "=%s",
		       found.namespace_id ? "have the metadata of another Dataset of this name"
					  : "have lost the metadata of this Dataset",
		       found.namespace_id ? "continue with theirs" : "give up all that is not in a store",
		       k.namespace_, k.name, recorded);
}

static bool may_replace(void *ctx, const char *dataset)
{
	struct controller *c = ctx;
	const struct key k = key_of_dataset(dataset);
	CLEANUP(kube_json_free) cJSON *object = NULL;

	return store_get(c->store, &k, &object) == 0 && !resource_is_leaving(object) &&
	       !*json_text(object, "status.metadataId");
}

void retention_follow_replacement(struct controller *c, struct work *w, struct status *s)
{
	const struct err *refusal = reconcile_refusal(c->reconcile, w->key.namespace_, w->key.name);
	struct written_dataset found;
	struct err err = {0};

	if (refusal && refusal->code == -EEXIST) {
		cJSON_DeleteItemFromObjectCaseSensitive(s->json, "metadataId");
		work_again(w, NS_PER_S);
	} else if (refusal && refusal->code == -ERR_CONFLICT && !json_at(s->json, "metadataId") &&
		   !c->masters_away.code &&
		   deletion_look_up(c->masters, w->dataset, CALL_NS, &found, &err) == 0 &&
		   found.namespace_id && json_is(w->object, "metadata.uid", found.uid)) {
		retention_record(s, found.namespace_id); /* a first write came before the replacement */
	}
}

bool retention_report_loss(struct controller *c, const struct work *w, struct status *s)
{
	const struct err *refusal = reconcile_refusal(c->reconcile, w->key.namespace_, w->key.name);

	if (!refusal || refusal->code != -ENODATA)
		return false;
	status_condition(s, "Ready", false, REASON_MetadataLost, "%s", refusal->text);
	status_condition(s, "Degraded", true, REASON_MetadataLost, "%s", refusal->text);
	return true;
}

/* ---- retained datasets ---- */

bool retention_applies(const cJSON *dataset)
{
	return json_is(dataset, "spec.write.mode", "Scratch") && !writable_is_discarded(dataset) &&
	       strcmp(resource_annotation(dataset, ANNOTATION_RETAIN), "true") == 0;
}

const cJSON *retention_datasets(const struct controller *c)
{
	return c->teller && teller_cluster(c->teller) == c->retained_cluster ? c->retained : NULL;
}

static void note_retained(void *ctx, const char *dataset)
{
	struct controller *c = ctx;

	if (!retention_datasets(c)) {
		(void)kube_json_free(c->retained);
		c->retained = cJSON_CreateObject();
		c->retained_cluster = teller_cluster(c->teller);
	}
	log_write(json_put(c->retained, dataset, cJSON_CreateTrue()) ? LOG_INFO : LOG_WARN,
		  "retaining a writable dataset that has no Dataset object", LOG_STR("dataset", dataset),
		  NULL);
	store_want(c->store, KIND_CACHE_NODE, NULL);
}

void retention_forget(struct controller *c, const char *dataset)
{
	if (!json_member(c->retained, dataset))
		return;
	cJSON_DeleteItemFromObjectCaseSensitive(c->retained, dataset);
	store_want(c->store, KIND_CACHE_NODE, NULL);
}

void retention_list(const struct controller *c, struct status *s)
{
	CLEANUP(kube_json_free) cJSON *names = cJSON_CreateArray();
	size_t count = 0;

	json_for_each (one, retention_datasets(c))
		if (count++ < LISTED_MAX)
			s->failed |= !json_put(names, NULL, json_make("$s", one->string));
	if (count)
		status_put(s, "retainedDatasets", TAKE(names));
	else
		cJSON_DeleteItemFromObjectCaseSensitive(s->json, "retainedDatasets");
}

/* ---- credentials of a deleted namespace ---- */

static int uploads_from(void *namespace_, const cJSON *dataset)
{
	return json_is(dataset, "metadata.namespace", namespace_) && json_at(dataset, "spec.write") &&
	       json_at(dataset, "spec.sources");
}

/* Reads the administrator's Secret as if it were the one that is missing. -ENOENT if it is not meant for that one. */
static int read_substitute(struct controller *c, const struct key *missing, const char *full_name,
			   struct secret **ret, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *secret = NULL;
	int r = api_get_secret(c, key_of_dataset(c->config->lease).namespace_, RESCUE_SECRET, &secret, err);

	if (r || strcmp(resource_annotation(secret, ANNOTATION_REPLACES), full_name) != 0)
		return r ? r : -ENOENT;
	if (!json_put(secret, "metadata",
		      json_make("{'namespace': $s, 'name': $s, 'labels': {'" KUBE_CREDENTIALS_LABEL "': ''}}",
				missing->namespace_, missing->name)))
		return -ENOMEM;
	return kube_secret_read(secret, ret, err);
}

/* A namespace's Secrets are deleted at once, and no new ones can be created there while its Datasets wait for their uploads. */
static int rescue_credential(void *ctx, const char *namespace_, const char *name, struct secret **ret,
			     struct err *err)
{
	struct controller *c = ctx;
	struct key missing = key_of(KIND_DATASET, namespace_, name);
	CLEANUP(kube_json_free) cJSON *home = NULL;
	char full_name[sizeof missing];

	if (store_each(c->store, KIND_DATASET, NULL, uploads_from, missing.namespace_) <= 0)
		return -ENOENT;
	int r = api_get_namespace(c, namespace_, &home, err);
	if (r || !resource_is_leaving(home))
		return r ? r : -ENOENT;
	(void)snprintf(full_name, sizeof full_name, "%s/%s", missing.namespace_, missing.name);
	r = read_substitute(c, &missing, full_name, ret, err);
	if (r != -ENOENT)
		return r;
	return err_set(err, -ENOKEY,
		       "deleted with its namespace; if the uploads fail, create the Secret " RESCUE_SECRET
		       " in namespace %s with the same keys and the annotation " ANNOTATION_REPLACES "=%s",
		       key_of_dataset(c->config->lease).namespace_, full_name);
}

const struct teller_guard retention_guard = {.check_put = check_put,
					     .may_replace = may_replace,
					     .retained = note_retained,
					     .rescue = rescue_credential};
