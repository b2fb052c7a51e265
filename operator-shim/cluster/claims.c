/*
 * A volume and its claim are made for each other, and name each other: nobody else can bind either. Whose they are says a label,
 * since no owner reference reaches from a namespace to a volume or to another namespace.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/bytes.h"
#include "common/base/text.h"
#include "common/kube/quantity.h"
#include "common/kube/volume_members.h"
#include "operator-shim/cluster/internal.h"

#define PODS_NS       (10 * NS_PER_S)
#define SHARED        "'accessModes': [$s], 'storageClassName': '', 'volumeMode': 'Filesystem'"
#define NOMINAL_BYTES (UINT64_C(1) << 30) /* Kubernetes requires a size; it limits nothing */

static const char *owner_of(const cJSON *object)
{
	return json_string(json_member(json_at(object, "metadata.labels"), LABEL_OWNER));
}

static const char *uid_of(const struct work *w)
{
	return json_text(w->object, "metadata.uid");
}

/* Of the claims of the Dataset or DatasetGrant in @w. */
static bool is_writable(struct controller *c, const struct work *w)
{
	const struct key key = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;

	if (w->key.kind == KIND_DATASET)
		return json_at(w->object, "spec.write") != NULL;
	return json_is(w->object, "spec.access", "ReadWrite") && store_get(c->store, &key, &dataset) == 0 &&
	       json_at(dataset, "spec.write");
}

static struct key claim_of(const cJSON *volume)
{
	return key_of(KIND_CLAIM, json_text(volume, "spec.claimRef.namespace"),
		      json_text(volume, "spec.claimRef.name"));
}

/* ---- who uses them ---- */

struct search {
	const char *dataset;
	cJSON *claims; /* by namespace and name: the attributes of the volume */
	int (*visit)(void *ctx, const cJSON *pod, const cJSON *volumes);
	void *ctx;
};

static int note_claim(void *ctx, const cJSON *volume)
{
	const struct search *s = ctx;
	const struct key k = claim_of(volume);

	/* One that was released still names its claim, and a later claim of that name may show anything. */
	if (!k.name[0] || !json_is(volume, "status.phase", "Bound"))
		return 0;
	if (!json_member(s->claims, k.namespace_) && !json_put(s->claims, k.namespace_, cJSON_CreateObject()))
		return -ENOMEM;
	return json_put(cJSON_GetObjectItemCaseSensitive(s->claims, k.namespace_), k.name,
			cJSON_Duplicate(json_at(volume, "spec.csi.volumeAttributes"), true))
		       ? 0
		       : -ENOMEM;
}

/* Its volumes are mounted before its sandbox is made. */
static bool has_mounts(const cJSON *pod)
{
	return json_is(pod, "status.phase", "Running") ||
	       condition_holds(json_at(pod, "status"), "PodReadyToStartContainers");
}

/* The attributes of a pod's @volume, or NULL if it does not show the dataset. */
static const cJSON *attributes_of(const struct search *s, const struct key *pod, const cJSON *volume)
{
	const cJSON *claims = json_member(s->claims, pod->namespace_);
	char name[2 * (KUBE_NAME_MAX + 1)];

	if (json_is(volume, "csi.driver", VOLUME_DRIVER)) {
		(void)snprintf(name, sizeof name, "%s/%s", pod->namespace_,
			       json_text(volume, "csi.volumeAttributes." VOLUME_DATASET));
		const char *members = json_text(volume, "csi.volumeAttributes." VOLUME_DATASETS);
		return strcmp(name, s->dataset) == 0 ||
				       volume_members_include(members, pod->namespace_, s->dataset)
			       ? json_at(volume, "csi.volumeAttributes")
			       : NULL;
	}
	(void)snprintf(name, sizeof name, "%s-%s", pod->name, json_text(volume, "name"));
	return json_member(claims, json_at(volume, "ephemeral")
					   ? name
					   : json_text(volume, "persistentVolumeClaim.claimName"));
}

static int visit_pod(void *ctx, cJSON *pod)
{
	const struct search *s = ctx;
	const struct key k = key_of_object(KIND_POD, pod);
	CLEANUP(kube_json_free) cJSON *names = cJSON_CreateArray();
	bool is_user = false;

	json_for_each (volume, json_at(pod, "spec.volumes")) {
		const cJSON *attributes = attributes_of(s, &k, volume);
		is_user |= attributes != NULL;
		if (attributes && !json_member(attributes, VOLUME_OVERLAY) &&
		    !json_put(names, NULL, json_make("$s", json_text(volume, "name"))))
			return -ENOMEM;
	}
	return is_user ? s->visit(s->ctx, pod, names) : 0;
}

int users_each(struct kube *kube, struct store *store, const char *dataset, const cJSON *namespaces,
	       int (*visit)(void *ctx, const cJSON *pod, const cJSON *volumes), void *ctx, struct err *err)
{
	CLEANUP(kube_json_free)
	cJSON *claims = json_make("{$s: {}}", key_of_dataset(dataset).namespace_); /* for inline volumes */
	struct search s = {.dataset = dataset, .claims = claims, .visit = visit, .ctx = ctx};
	char version[32];
	int r = claims ? store_each(store, KIND_VOLUME, dataset, note_claim, &s) : -ENOMEM;

	json_for_each (of_namespace, claims) {
		const struct key all = key_of(KIND_POD, of_namespace->string, "");
		if (!r && (!namespaces || json_member(namespaces, all.namespace_)))
			r = reflector_list(kube, &all, false, visit_pod, &s, version, err);
	}
	return r;
}

int users_each_listed(struct controller *c, const char *dataset, pod_list_fn *list,
		      int (*visit)(void *ctx, const cJSON *pod, const cJSON *volumes), void *ctx)
{
	CLEANUP(kube_json_free) cJSON *claims = json_make("{$s: {}}", key_of_dataset(dataset).namespace_);
	struct search s = {.dataset = dataset, .claims = claims, .visit = visit, .ctx = ctx};
	int r = claims ? store_each(c->store, KIND_VOLUME, dataset, note_claim, &s) : -ENOMEM;

	json_for_each (of_namespace, claims) {
		const cJSON *pods = NULL;
		r = r ? r : list(c, of_namespace->string, &pods);
		for (cJSON *pod = pods ? pods->child : NULL; pod && !r; pod = pod->next)
			r = visit_pod(&s, pod);
	}
	return r;
}

static int note_user(void *ctx, const cJSON *pod, UNUSED const cJSON *volumes)
{
	struct users *u = ctx;
	const struct key k = key_of_object(KIND_POD, pod);
	size_t len = strlen(u->names);

	if (!has_mounts(pod))
		return 0;
	u->count++;
	memcpy(u->namespace_, k.namespace_, sizeof k.namespace_);
	if (len + strlen(k.namespace_) + strlen(k.name) + 40 > sizeof u->names)
		return 0;
	(void)snprintf(u->names + len, sizeof u->names - len, "%s%s/%s", len ? ", " : "", k.namespace_,
		       k.name);
	u->named++;
	return 0;
}

int users_find(struct kube *kube, struct store *store, const char *dataset, const cJSON *namespaces,
	       struct users *ret, struct err *err)
{
	*ret = (struct users){0};
	int r = users_each(kube, store, dataset, namespaces, note_user, ret, err);
	size_t len = strlen(ret->names);
	if (ret->count > ret->named)
		(void)snprintf(ret->names + len, sizeof ret->names - len, " and %llu more",
			       (unsigned long long)(ret->count - ret->named));
	return r;
}

void users_tell(struct controller *c, struct work *w, const struct users *u, struct status *s)
{
	if (!u->count) {
		status_no_condition(s, "InUse");
		return;
	}
	status_condition(s, "InUse", true, REASON_PodsRemain, "pods still have %s mounted: %s", w->dataset,
			 u->names);
	reflectors_watch_pods(c->reflectors);
	/* Nothing goes on before all have ended, so it is enough to hear of one namespace at a time. */
	memcpy(w->awaited, u->namespace_, sizeof w->awaited);
	work_again(w, PODS_NS);
}

/* ---- making ---- */

static struct key volume_for(const struct work *w, const struct key *claim)
{
	const struct hash_part parts[] = {{uid_of(w), strlen(uid_of(w))},
					  {claim->namespace_, strlen(claim->namespace_)},
					  {claim->name, strlen(claim->name)}};
	struct key k = {.kind = KIND_VOLUME};
	char hex[HASH256_HEX];

	hex_encode(hash256_of_parts(parts, LENGTH(parts)).bytes, 6, hex);
	(void)snprintf(k.name, sizeof k.name, "larder-%.63s-%s", key_of_dataset(w->dataset).name, hex);
	return k;
}

/* Takes @spec. */
static int make(struct controller *c, const struct work *w, const struct key *k, cJSON *spec, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *taken = spec;
	char owner[sizeof w->key.name + 16];

	(void)snprintf(owner, sizeof owner, "%s/%s", resources[w->key.kind].kind, w->key.name);
	return api_apply(c, k,
			 taken ? json_make("{'metadata': {'labels': {'" LABEL_OWNER
					   "': $s, 'app.kubernetes.io/managed-by': 'larder'},"
					   " 'annotations': {'" ANNOTATION_OWNER "': $s, '" ANNOTATION_SHOWS
					   "': $s}}, 'spec': $j}",
					   uid_of(w), owner, w->dataset, taken)
			       : NULL,
			 err);
}

struct blockers {
	const char *claim;
	char pods[260]; /* the first of them */
};

/* Kubernetes keeps a claim while a scheduled pod refers to it, even a finished one. */
static int note_blocker(void *ctx, cJSON *pod)
{
	struct blockers *b = ctx;
	const char *name = json_text(pod, "metadata.name");
	size_t len = strlen(b->pods);

	json_for_each (volume, json_at(pod, "spec.volumes"))
		if (json_is(volume, "persistentVolumeClaim.claimName", b->claim) &&
		    *json_text(pod, "spec.nodeName") && len + strlen(name) + sizeof ", " <= sizeof b->pods)
			(void)snprintf(b->pods + len, sizeof b->pods - len, "%s%s", len ? ", " : "", name);
	return 0;
}

static int explain_terminating(struct controller *c, const struct key *claim, struct err *err)
{
	const struct key pods = key_of(KIND_ANY_POD, claim->namespace_, "");
	struct blockers b = {.claim = claim->name};
	char version[32];
	int r = reflector_list(c->kube, &pods, false, note_blocker, &b, version, err);

	return r ? r
		 : err_set(err, -EBUSY, "claim %s/%s is being deleted, so new pods cannot use it%s%s",
			   claim->namespace_, claim->name,
			   b.pods[0] ? "; it is recreated once you delete these pods: " : "", b.pods);
}

/* Whether the operator made @claim for an earlier object with the name of @w, as after a restore from a backup. Such a claim holds
 * no data. A copy of it that was pointed at other storage does not count. */
static bool is_of_predecessor(const struct work *w, const cJSON *claim)
{
	char owner[sizeof w->key.name + 16], volume[DATASET_LABEL_MAX + 16];

	(void)snprintf(owner, sizeof owner, "%s/%s", resources[w->key.kind].kind, w->key.name);
	(void)snprintf(volume, sizeof volume, "larder-%.63s-", key_of_dataset(w->dataset).name);
	return *owner_of(claim) && strcmp(resource_annotation(claim, ANNOTATION_OWNER), owner) == 0 &&
	       strcmp(resource_annotation(claim, ANNOTATION_SHOWS), w->dataset) == 0 &&
	       text_after(json_text(claim, "spec.volumeName"), volume) &&
	       !json_is(claim, "status.phase", "Bound");
}

/* Whether @claim exists; -EEXIST, -EBUSY: it does, but cannot be used. */
static int has_claim(struct controller *c, const struct work *w, const struct key *claim, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *there = NULL;
	int r = store_get(c->store, claim, &there);

	/* The store has only the labels of a claim. */
	if (r == -ENOENT || (!r && strcmp(owner_of(there), uid_of(w)) != 0)) {
		there = kube_json_free(there);
		r = api_get(c, claim, &there, err);
	}
	if (r)
		return r == -ENOENT ? 0 : r;
	if (resource_is_leaving(there))
		return explain_terminating(c, claim, err);
	if (strcmp(owner_of(there), uid_of(w)) == 0)
		return 1;
	if (is_of_predecessor(w, there)) { /* a Bound one is deleted with its volume */
		r = api_delete(c, KIND_CLAIM, there, err);
		return r ? r : explain_terminating(c, claim, err);
	}
	return err_set(
		err, -EEXIST,
		"claim %s/%s already exists and belongs to something else; delete it, or set spec.volume.create: false",
		claim->namespace_, claim->name);
}

/* In whole bytes, within a LimitRange's bounds. False: there is none. */
static bool read_storage(const cJSON *limit, const char *path, uint64_t *ret)
{
	return kube_quantity_parse(json_text(limit, path),
				   strcmp(path, "min.storage") == 0 ? QUANTITY_UP : QUANTITY_DOWN, ret) == 0;
}

static int fit_limit_range(void *ctx, cJSON *range)
{
	uint64_t *bytes = ctx, bound;

	json_for_each (limit, json_at(range, "spec.limits")) {
		if (!json_is(limit, "type", "PersistentVolumeClaim"))
			continue;
		if (read_storage(limit, "min.storage", &bound))
			*bytes = MAX(*bytes, bound);
		if (read_storage(limit, "max.storage", &bound))
			*bytes = MIN(*bytes, bound);
	}
	return 0;
}

/* The nominal size, or the nearest that the LimitRanges of the claim's namespace allow. */
static int choose_size(struct controller *c, const struct key *claim, char out[32], struct err *err)
{
	const struct key ranges = key_of(KIND_LIMIT_RANGE, claim->namespace_, "");
	uint64_t bytes = NOMINAL_BYTES;
	char version[32];
	int r = reflector_list(c->kube, &ranges, false, fit_limit_range, &bytes, version, err);
	bool in_kib = bytes % 1024 == 0; /* the API server then picks the largest binary unit */

	(void)snprintf(out, 32, "%llu%s", (unsigned long long)(in_kib ? bytes / 1024 : bytes),
		       in_kib ? "Ki" : "");
	return r;
}

/* Who may edit one namespace is not to make claims in every other. -EPERM: this one has not agreed, or is not there. */
static int check_accepts(struct controller *c, const char *namespace_, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *there = NULL;
	int r = api_get_namespace(c, namespace_, &there, err);

	if (r && r != -ENOENT)
		return r;
	if (json_member(json_at(there, "metadata.labels"), LABEL_ACCEPTS))
		return 0;
	return err_set(
		err, -EPERM,
		"the grant is in effect, but no claim is created in namespace %s until you run: kubectl label"
		" namespace %s " LABEL_ACCEPTS "=",
		namespace_, namespace_);
}

/* Whether it exists, and a claim of @size can bind it: a LimitRange may have come since it was made. */
static bool volume_fits(struct controller *c, const struct key *volume, const char *size)
{
	CLEANUP(kube_json_free) cJSON *there = NULL;
	uint64_t capacity, wanted;

	return store_get(c->store, volume, &there) == 0 &&
	       read_storage(there, "spec.capacity.storage", &capacity) &&
	       kube_quantity_parse(size, QUANTITY_UP, &wanted) == 0 && capacity >= wanted;
}

static int make_pair(struct controller *c, const struct work *w, const struct key *claim, struct err *err)
{
	const struct key volume = volume_for(w, claim);
	char handle[DATASET_FULL_MAX + 16], size[32];
	bool is_made = store_has(c->store, &volume) && store_has(c->store, claim);
	bool is_at_home = strcmp(claim->namespace_, w->key.namespace_) == 0;
	int r = is_made || is_at_home ? 0 : check_accepts(c, claim->namespace_, err);

	if (r)
		return r;
	int has = has_claim(c, w, claim, err);
	if (has < 0 || (has && store_has(c->store, &volume)))
		return MIN(has, 0);
	bool writable = is_writable(c, w);
	const char *mode = writable ? "ReadWriteMany" : "ReadOnlyMany";
	const cJSON read_only = {.type = writable ? cJSON_False : cJSON_True};
	r = choose_size(c, claim, size, err);
	(void)snprintf(handle, sizeof handle, "%.110s/%.12s", w->dataset, strrchr(volume.name, '-') + 1);
	if (!r && !volume_fits(c, &volume, size))
		r = make(
			c, w, &volume,
			json_make(
				"{" SHARED ", 'capacity': {'storage': $s}"
				", 'persistentVolumeReclaimPolicy': 'Retain',"
				" 'claimRef': {'namespace': $s, 'name': $s}, 'csi': {'driver': '" VOLUME_DRIVER
				"', 'readOnly': $j,"
				" 'volumeHandle': $s, 'volumeAttributes': {'" VOLUME_DATASET "': $s}}}",
				mode, size, claim->namespace_, claim->name, &read_only, handle, w->dataset),
			err);
	if (r == -EACCES || r == -EINVAL)
		return err_wrap(err, -EDQUOT, "cannot create the claim's volume");
	if (r || has)
		return r;
	r = make(c, w, claim,
		 json_make("{" SHARED ", 'resources': {'requests': {'storage': $s}}, 'volumeName': $s}", mode,
			   size, volume.name),
		 err);
	/* Its namespace is not there, or has a quota or a policy. */
	return r == -ENOENT || r == -EACCES || r == -EINVAL
		       ? err_wrap(err, -EDQUOT, "cannot create the claim in namespace %s", claim->namespace_)
		       : r;
}

bool claims_need_user(int code)
{
	return code == -EEXIST || code == -EBUSY || code == -EDQUOT || code == -EPERM;
}

enum reason claims_reason(int code)
{
	switch (-code) {
	case EBUSY:
		return REASON_ClaimTerminating;
	case EDQUOT:
		return REASON_ClaimRejected;
	case EPERM:
		return REASON_ClaimNotAccepted;
	default:
		return REASON_ClaimTaken;
	}
}

int claims_make(struct controller *c, const struct work *w, const cJSON *namespaces, const char *name,
		struct err *err)
{
	int result = 0;

	json_for_each (one, namespaces) {
		const struct key claim = key_of(KIND_CLAIM, one->string, name);
		struct err why = {0};
		int r = make_pair(c, w, &claim, &why);
		if (r)
			result = err_set(err, r, "%s", err_words(&why, r));
		if (r && !claims_need_user(r))
			break;
	}
	return result;
}

/* ---- deleting ---- */

/* The claim first: the volume is what leads to it. Kubernetes keeps either as long as it is used. */
static int delete_pair(struct controller *c, const cJSON *volume, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *claim = NULL;
	const struct key k = claim_of(volume);

	int r = api_get(c, &k, &claim, err);
	if (!r && strcmp(owner_of(claim), owner_of(volume)) == 0)
		r = api_delete(c, KIND_CLAIM, claim, err);
	return r && r != -ENOENT ? r : api_delete(c, KIND_VOLUME, volume, err);
}

struct others {
	struct controller *c;
	const struct work *w;
	const cJSON *namespaces;
	const char *name;
	cJSON *found; /* NULL: they are deleted */
	struct err *err;
};

static int visit_other(void *ctx, const cJSON *volume)
{
	const struct others *o = ctx;
	const struct key claim = claim_of(volume);

	if (strcmp(owner_of(volume), uid_of(o->w)) != 0 ||
	    (json_member(o->namespaces, claim.namespace_) && strcmp(claim.name, o->name) == 0 &&
	     is_writable(o->c, o->w) == !cJSON_IsTrue(json_at(volume, "spec.csi.readOnly"))))
		return 0;
	if (!o->found)
		return delete_pair(o->c, volume, o->err);
	return json_put(o->found, claim.namespace_, cJSON_CreateTrue()) ? 0 : -ENOMEM;
}

int claims_find_others(struct controller *c, const struct work *w, const cJSON *namespaces, const char *name,
		       cJSON *ret)
{
	return ret ? store_each(c->store, KIND_VOLUME, w->dataset, visit_other,
				&(struct others){c, w, namespaces, name, ret, NULL})
		   : -ENOMEM;
}

int claims_delete_others(struct controller *c, const struct work *w, const cJSON *namespaces,
			 const char *name, struct err *err)
{
	return store_each(c->store, KIND_VOLUME, w->dataset, visit_other,
			  &(struct others){c, w, namespaces, name, NULL, err});
}

/* Whether the owner of @volume is gone. A store may be behind: only the API server is believed that it is. */
static int is_orphan(struct controller *c, const struct work *w, struct err *err)
{
	const char *owner =
		json_string(json_member(json_at(w->object, "metadata.annotations"), ANNOTATION_OWNER));
	const char *slash = strchr(owner, '/');
	CLEANUP(kube_json_free) cJSON *kept = NULL;
	CLEANUP(kube_json_free) cJSON *there = NULL;

	if (!slash || !dataset_subdomain_valid(slash + 1))
		return 0;
	const struct key k = key_of(strncmp(owner, "Dataset/", 8) == 0 ? KIND_DATASET : KIND_GRANT,
				    key_of_dataset(w->dataset).namespace_, slash + 1);
	if (store_get(c->store, &k, &kept) == 0 && json_is(kept, "metadata.uid", owner_of(w->object)))
		return 0;
	int r = api_get(c, &k, &there, err);
	return r == -ENOENT ? 1 : r ? r : !json_is(there, "metadata.uid", owner_of(w->object));
}

int claims_get_provisioned(const struct controller *c, const cJSON *volume, cJSON **ret)
{
	struct key key = claim_of(volume);

	key.kind = KIND_PROVISIONED_CLAIM;
	int r = store_get(c->store, &key, ret);
	if (r || json_is(*ret, "spec.volumeName", json_text(volume, "metadata.name")))
		return r;
	*ret = kube_json_free(*ret);
	return -ENOENT;
}

int reconcile_provisioned_claim(struct controller *c, struct work *w, UNUSED struct err *err)
{
	const struct key volume = key_of(KIND_VOLUME, "", json_text(w->object, "spec.volumeName"));

	store_want_one(c->store, &volume);
	return 0;
}

/* Tenants may not read PersistentVolumes. */
static int annotate_claim(struct controller *c, const struct work *w, struct err *err)
{
	const char *directory = json_text(w->object, "spec.csi.volumeAttributes." VOLUME_SUB_PATH);
	CLEANUP(kube_json_free) cJSON *claim = NULL;
	int r = claims_get_provisioned(c, w->object, &claim);

	if (r || (strcmp(resource_annotation(claim, ANNOTATION_SHOWS), w->dataset) == 0 &&
		  strcmp(resource_annotation(claim, ANNOTATION_DIRECTORY), directory) == 0))
		return r == -ENOENT ? 0 : r;
	const struct key key = key_of_object(KIND_PROVISIONED_CLAIM, claim);
	return api_merge(c, &key,
			 json_make("{'metadata': {'resourceVersion': $s, 'annotations': {$s: $s, $s: $s}}}",
				   json_text(claim, "metadata.resourceVersion"), ANNOTATION_SHOWS, w->dataset,
				   ANNOTATION_DIRECTORY, directory),
			 err);
}

/* A volume whose claim was deleted binds no other: it goes, and its owner makes both anew. */
int reconcile_volume(struct controller *c, struct work *w, struct err *err)
{
	if (!w->object)
		return 0;
	if (w->dataset[0] == '/') /* it has several Datasets, or none until it is bound */
		return api_finalizer(c, w, false, err);
	if (!*owner_of(w->object)) {
		int r = move_reconcile(c, w, err);
		if (r > 0)
			return 0;
		if (!r)
			r = writable_provision(c, w, err);
		if (!r && (r = fill_reconcile(c, w, err)) > 0)
			return 0;
		if (!r)
			r = reclaim_reconcile(c, w, err);
		if (!r)
			r = capacity_reconcile(c, w, err);
		return r ? r : annotate_claim(c, w, err);
	}
	if (json_is(w->object, "status.phase", "Released"))
		return api_delete(c, KIND_VOLUME, w->object, err);
	int r = is_orphan(c, w, err);
	return r > 0 ? delete_pair(c, w->object, err) : r;
}
