/*
 * To the masters an object is what a file is in `larder up`: the same parser reads it, and the same teller tells it.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/fields.h"
#include "operator-shim/cluster/internal.h"

#define PACE_NS  (5 * NS_PER_S)
#define TELL_NS  (50 * NS_PER_MS) /* objects that are applied together are told together */
#define TOLD_NS  (250 * NS_PER_MS)
#define AGAIN_NS (5 * NS_PER_S)

/* Where in a text that nobody has seen a mistake stands is of no use. */
static int drop_place(struct err *err, int r, const char *file)
{
	const char *words = text_after(err->text, file);

	return err_set(err, r, "%s", words ? words + strspn(words, ":0123456789 ") : err->text);
}

#define FILE_NAME_BYTES (sizeof(struct key) + 32)

/* What an object is called among the files of reconcile.h. */
static const char *name_file(const struct key *k, char out[FILE_NAME_BYTES])
{
	(void)snprintf(out, FILE_NAME_BYTES, "%s %s%s%s", resources[k->kind].kind, k->namespace_,
		       k->namespace_[0] ? "/" : "", k->name);
	return out;
}

int datasets_parse(const struct key *k, const cJSON *spec, struct dataset_file **ret, struct err *err)
{
	char file[FILE_NAME_BYTES];
	CLEANUP(kube_json_free)
	cJSON *plain = json_make("{'apiVersion': $s, 'kind': $s, 'metadata': {'name': $s}, 'spec': $j}",
				 resources[k->kind].api_version, resources[k->kind].kind, k->name, spec);
	bool good = !k->namespace_[0] || json_put(cJSON_GetObjectItemCaseSensitive(plain, "metadata"),
						  "namespace", json_make("$s", k->namespace_));
	char *text = good && plain ? cJSON_PrintUnformatted(plain) : NULL;
	int r = text ? dataset_file_parse(name_file(k, file), text, strlen(text), ret, err) : -ENOMEM;

	cJSON_free(text);
	return r ? drop_place(err, r, name_file(k, file)) : 0;
}

/* Whoever may make a Dataset could else read all that the nodes may. */
static int check_credentials(const struct dataset *d, struct err *err)
{
	const struct dataset_source *s;

	for (size_t i = 0; (s = dataset_store_at(d, i)); i++) {
		char path[FIELD_PATH_MAX];

		if (!dataset_source_uses_node_identity(s))
			continue;
		if (i < d->source_count)
			(void)snprintf(path, sizeof path, "spec.sources[%zu]", i);
		else
			field_path(F_SNAPSHOT_DESTINATION, i - d->source_count, path);
		return err_set(err, -EINVAL,
			       "%s needs secretRef, serviceAccountName or anonymous: true; to use the nodes' "
			       "own identity, set the chart's credentials.nodeIdentity",
			       path);
	}
	return 0;
}

/* Its status tells a new operator what the last one decided. */
static bool is_admitted(const cJSON *dataset, const struct memo *memo)
{
	const cJSON *ready = condition_find(json_at(dataset, "status"), "Ready");

	return memo->read || json_at(dataset, "status.version") ||
	       (ready && !json_is(ready, "reason", "QuotaExceeded") && !json_is(ready, "reason", "Invalid"));
}

static int check_count(struct controller *c, const struct key *k, struct err *err)
{
	const struct quota *q = reconcile_quota_of(c->reconcile, k->namespace_);

	if (!q || !q->dataset_limit || reconcile_count_datasets(c->reconcile, q) < q->dataset_limit)
		return 0;
	return err_set(err, -EDQUOT, "CacheQuota %s allows %llu Datasets, and its namespaces have that many",
		       q->name, (unsigned long long)q->dataset_limit);
}

/* Hands on what @object says, or with NULL that it is gone. Of one that is refused the last good spec stays. */
static int hand_on(struct controller *c, const struct key *k, const cJSON *object, struct memo *memo,
		   struct err *err)
{
	uint64_t generation = json_number(object, "metadata.generation");
	uint64_t now_ms = (uint64_t)(clock_wall_ns() / NS_PER_MS);
	CLEANUP(dataset_file_free) struct dataset_file *content = NULL;
	char file[FILE_NAME_BYTES], name[sizeof *k];

	(void)snprintf(name, sizeof name, "%s/%s", k->namespace_, k->name);
	bool has_gateway = object && k->kind == KIND_DATASET && c->config->s3_endpoint;
	CLEANUP(free_str) char *unfilled = has_gateway ? fill_list_unfilled(c, name) : mem_strdup("");
	if (!unfilled)
		return -ENOMEM;
	uint64_t unfilled_hash = get_le64(hash256_of(unfilled, strlen(unfilled)).bytes);
	if (object && memo->read == generation && memo->unfilled == unfilled_hash)
		return 0;
	(void)name_file(k, file);
	int r = object ? datasets_parse(k, json_at(object, "spec"), &content, err) : 0;
	if (!r && content && has_gateway) {
		content->datasets[0]->unfilled = TAKE(unfilled);
		content->datasets[0]->namespace_uid = mem_strdup(memo->namespace_uid);
		r = content->datasets[0]->namespace_uid ? 0 : -ENOMEM;
	}
	if (!r && content && content->dataset_count && !c->config->lends_identity)
		r = check_credentials(content->datasets[0], err);
	if (!r && object && k->kind == KIND_DATASET && !is_admitted(object, memo))
		r = check_count(c, k, err);
	if (!r)
		r = reconcile_file(c->reconcile, file, content, now_ms, err);
	bool replaces =
		object && k->kind == KIND_DATASET &&
		reconcile_identify(c->reconcile, k->namespace_, k->name, json_text(object, "metadata.uid"));
	if (r && replaces) /* the last good spec is not its own; to take a file away cannot fail */
		(void)!reconcile_file(c->reconcile, file, NULL, now_ms, NULL);
	if (r)
		return r;
	(void)TAKE(content);
	memo->read = generation;
	memo->unfilled = unfilled_hash;
	int64_t soon_ns = clock_mono_ns() + TELL_NS;
	c->tell_ns = MIN(c->tell_ns, soon_ns);
	return 0;
}

/* Gives the @memo of a Dataset the uid of its namespace, which the gateway compares. @known may be NULL; it saves requests. */
static int identify_namespace(struct controller *c, const char *namespace_, struct memo *memo, cJSON *known,
			      struct err *err)
{
	CLEANUP(kube_json_free) cJSON *found = NULL;

	if (!c->config->s3_endpoint || memo->namespace_uid[0])
		return 0;
	int r = json_member(known, namespace_) ? 0 : api_get_namespace(c, namespace_, &found, err);
	if (r)
		return r == -ENOENT ? 0 : r;
	(void)snprintf(memo->namespace_uid, sizeof memo->namespace_uid, "%s",
		       found ? json_text(found, "metadata.uid")
			     : json_string(json_member(known, namespace_)));
	return !known || json_put(known, namespace_, json_make("$s", memo->namespace_uid)) ? 0 : -ENOMEM;
}

struct reading {
	struct controller *c;
	enum kind kind;
	bool ready; /* those alone */
	cJSON *namespace_uids;
};

static int read_one(void *ctx, const cJSON *object)
{
	const struct reading *of = ctx;
	const struct key k = key_of_object(of->kind, object);
	struct err err = {0};

	if (of->ready && !(of->kind == KIND_DATASET ? is_admitted(object, memo_of(of->c, of->kind, object))
						    : condition_holds(json_at(object, "status"), "Ready")))
		return 0;
	struct memo *memo = memo_of(of->c, of->kind, object);
	int r = of->kind == KIND_DATASET
			? identify_namespace(of->c, k.namespace_, memo, of->namespace_uids, &err)
			: 0;
	return r ? r : hand_on(of->c, &k, object, memo, &err) == -ENOMEM ? -ENOMEM : 0;
}

/* Of two quotas with a namespace in common, the one that holds goes on to. Admitted Datasets count before those that wait. */
int datasets_read_all(struct controller *c)
{
	CLEANUP(kube_json_free) cJSON *uids = cJSON_CreateObject();
	struct reading all[] = {{c, KIND_QUOTA, true, uids},
				{c, KIND_QUOTA, false, uids},
				{c, KIND_DATASET, true, uids},
				{c, KIND_DATASET, false, uids}};
	int r = 0;

	for (size_t i = 0; !r && i < LENGTH(all); i++)
		r = store_each(c->store, all[i].kind, NULL, read_one, &all[i]);
	return r;
}

/* Hands the spec on, and says in @s where it cannot be. Whether it could. */
static bool check_spec(struct controller *c, struct work *w, struct status *s)
{
	struct err why = {0};
	int r = hand_on(c, &w->key, w->object, w->memo, &why);
	const struct err *refusal = reconcile_refusal(c->reconcile, w->key.namespace_, w->key.name);

	if (!r && refusal && (refusal->code == -EINVAL || refusal->code == -EFBIG))
		r = err_set(&why, refusal->code, "the masters refuse this spec, which may be too large: %s",
			    refusal->text);
	if (!r && refusal && refusal->code == -EDQUOT)
		r = err_copy(&why, refusal->code, refusal);
	if (!r && refusal && refusal->code == -ERR_CONFLICT)
		r = err_set(&why, refusal->code, "%s%s", refusal->text,
			    s->generation == 1
				    ? "; the masters retain the data of an earlier Dataset of this name, "
				      "so use its spec or another name"
				    : "");
	s->failed = s->failed || r == -ENOMEM;
	if (!r) {
		status_no_condition(s, "Stalled");
		return true;
	}
	if (r == -EDQUOT) {
		status_condition(s, "Ready", false, REASON_QuotaExceeded, "%s", why.text);
		status_no_condition(s, "Stalled");
		return false;
	}
	status_condition(s, "Ready", false, REASON_Invalid, "%s", err_words(&why, r));
	status_condition(s, "Stalled", true, REASON_Invalid, "%s", err_words(&why, r));
	status_no_condition(s, "Reconciling");
	return false;
}

/* ---- Datasets ---- */

/* Pods that read a dataset which was deleted by mistake go on as if it was not. Only pending writes need the masters. */
static int leave(struct controller *c, struct work *w, struct err *err)
{
	struct users users;
	struct err pending = {0};
	struct status s;

	if (!json_lists(json_at(w->object, "metadata.finalizers"), FINALIZER))
		return 0;
	int r = users_find(c->kube, c->store, w->dataset, NULL, &users, err);
	if (r)
		return r;
	bool is_claimed = writable_has_bound_claim(c, w->object);
	int reclaiming = users.count || is_claimed ? 0 : reclaim_check_finished(c, w, &pending);
	int snapshots =
		users.count || is_claimed || reclaiming ? 0 : snapshot_users_check(c, w->object, &pending);
	if (!users.count && !is_claimed && !reclaiming && !snapshots &&
	    (r = writable_release(c, w, &pending)) == 0) {
		r = claims_delete_others(c, w, NULL, "", err);
		return r ? r : api_finalizer(c, w, false, err);
	}
	status_init(&s, w->object, clock_wall_ns());
	if (users.count) {
		users_tell(c, w, &users, &s);
	} else if (is_claimed) {
		status_condition(
			&s, "InUse", true, REASON_ClaimBound,
			"its files belong to a Bound claim; delete that, or keep them with the annotation " ANNOTATION_RETAIN
			"=true");
		work_again(w, 2 * NS_PER_S);
	} else if (reclaiming) {
		status_condition(&s, "InUse", true, REASON_ReclaimPending, "%s",
				 err_words(&pending, reclaiming));
		work_again(w, 2 * NS_PER_S);
	} else if (snapshots) {
		status_condition(&s, "InUse", true, REASON_SnapshotsRemain, "%s",
				 err_words(&pending, snapshots));
		work_again(w, AGAIN_NS);
	} else {
		status_condition(
			&s, "InUse", true, REASON_UploadsPending,
			"%s; to give up pending writes, annotate the Dataset with " ANNOTATION_DISCARD
			"=true",
			err_words(&pending, r));
		work_again(w, 2 * NS_PER_S);
	}
	writable_report(c, w, &s);
	if (!users.count)
		health_tell_secrets(c, w, &s);
	r = api_status(c, w, &s, NS_PER_S, err);
	return MIN(r, 0);
}

/* A claim that is not wanted any more stays while pods name it, by Kubernetes' own protection. */
static int keep_claim(struct controller *c, struct work *w, struct err *err)
{
	bool wanted = !c->config->lacks_driver && !cJSON_IsFalse(json_at(w->object, "spec.volume.create"));
	CLEANUP(kube_json_free)
	cJSON *namespaces = json_make(wanted ? "{$s: true}" : "{}", w->key.namespace_);
	int r = namespaces ? claims_delete_others(c, w, namespaces, w->key.name, err) : -ENOMEM;

	return r ? r : claims_make(c, w, namespaces, w->key.name, err);
}

static void tell_traffic(struct work *w, struct status *s)
{
	uint64_t source = json_number(s->json, "bytesFrom.source") + w->memo->source_bytes;
	uint64_t local = json_number(s->json, "bytesFrom.local") + w->memo->local_bytes;
	uint64_t peer = json_number(s->json, "bytesFrom.peer") + w->memo->peer_bytes;

	w->memo->traffic = source + local;
	status_put(s, "bytesRead", json_make("$u", json_number(s->json, "bytesRead") + w->memo->read_bytes));
	status_put(s, "bytesLoaded",
		   json_make("$u", json_number(s->json, "bytesLoaded") + w->memo->load_bytes));
	status_put(s, "bytesFrom", json_make("{'source': $u, 'peer': $u, 'local': $u}", source, peer, local));
}

static int tell(struct controller *c, struct work *w, const struct err *of_claim, struct err *err)
{
	struct status s;

	status_init(&s, w->object, clock_wall_ns());
	retention_follow_replacement(c, w, &s);
	if (check_spec(c, w, &s) && !retention_report_loss(c, w, &s)) {
		health_tell(c, w, &s);
		writable_report(c, w, &s);
		source_claims_reconcile(c, w, &s);
		sync_reconcile(c, w, &s);
	} else if (!w->memo->homes) {
		w->memo->homes = mem_strdup("");
	}
	if (of_claim->code)
		status_condition(&s, "Degraded", true, claims_reason(of_claim->code), "%s", of_claim->text);
	if (of_claim->code && status_has_version(s.json))
		status_condition(&s, "Ready", false, claims_reason(of_claim->code), "%s", of_claim->text);
	if (c->config->lacks_driver)
		status_condition(
			&s, "Mountable", false, REASON_Restricted,
			"this installation has no CSI driver, so the Dataset has no claim; read it through the S3 gateway");
	else
		status_no_condition(&s, "Mountable");
	tell_traffic(w, &s);
	pods_tell(c, w);
	w->memo->ready = condition_holds(s.json, "Ready");
	bool is_settled = reconcile_has_told(c->reconcile, w->key.namespace_, w->key.name) ||
			  reconcile_refusal(c->reconcile, w->key.namespace_, w->key.name);
	work_again(w, !is_settled && w->memo->read && !c->masters_away.code    ? TOLD_NS
		      : !w->memo->ready || condition_holds(s.json, "Degraded") ? AGAIN_NS
									       : RESYNC_NS);
	int r = api_status(c, w, &s, PACE_NS, err);
	if (!r)
		w->memo->source_bytes = w->memo->peer_bytes = w->memo->local_bytes = w->memo->read_bytes =
			w->memo->load_bytes = 0;
	return MIN(r, 0);
}

int reconcile_dataset(struct controller *c, struct work *w, struct err *err)
{
	struct err of_claim = {0};

	if (!w->object) {
		accounts_forget(c, w->dataset);
		return hand_on(c, &w->key, NULL, w->memo, err);
	}
	if (resource_is_leaving(w->object)) {
		w->memo->homes = w->memo->homes ? w->memo->homes : mem_strdup("");
		return leave(c, w, err);
	}
	retention_forget(c, w->dataset);
	int r = api_finalizer(c, w, true, err);
	if (r || (r = identify_namespace(c, w->key.namespace_, w->memo, NULL, err)) != 0 ||
	    (r = scope_record(c, w, err)) != 0)
		return r;
	if ((r = keep_claim(c, w, &of_claim)) != 0)
		(void)err_set(err, r, "%s", err_words(&of_claim, r));
	if (r && !claims_need_user(r))
		return r;
	of_claim.code = r;
	return tell(c, w, &of_claim, err);
}

/* ---- CacheQuotas ---- */

static uint64_t used_of(const struct fleet *f, const char *quota)
{
	uint64_t bytes = 0;

	for (const struct fleet_node *n = f->nodes; n < f->nodes + f->count; n++)
		for (size_t i = 0; n->member->live && n->report && i < n->report->n_quotas; i++)
			bytes += strcmp(n->report->quotas[i]->name, quota) == 0
					 ? n->report->quotas[i]->used_bytes
					 : 0;
	return bytes;
}

static void tell_tenant_usage(struct controller *c, struct work *w, struct status *s)
{
	const cJSON *namespaces = json_at(w->object, "spec.namespaces");
	const struct written_totals written = writable_totals(&c->fleet, namespaces);
	const struct quota *q = reconcile_quota_of(c->reconcile, json_string(json_first(namespaces)));
	const struct written_totals claimed = q ? accounts_totals(c, q) : (struct written_totals){0};

	w->memo->staged_bytes = written.staged_bytes;
	w->memo->metadata_bytes = written.metadata_bytes;
	status_number(s, "stagedBytes", written.staged_bytes + claimed.staged_bytes);
	status_number(s, "metadataBytes", written.metadata_bytes + claimed.metadata_bytes);
	if (q)
		status_number(s, "datasets", reconcile_count_datasets(c->reconcile, q));
	work_again(w, RESYNC_NS / 2);
}

int reconcile_quota(struct controller *c, struct work *w, struct err *err)
{
	struct status s;

	if (!w->object)
		return hand_on(c, &w->key, NULL, w->memo, err);
	status_init(&s, w->object, clock_wall_ns());
	const cJSON *ready = condition_find(s.json, "Ready");
	bool was_told =
		condition_holds(s.json, "Ready") && json_number(ready, "observedGeneration") == s.generation;
	if (!check_spec(c, w, &s)) {
		work_again(w, AGAIN_NS); /* the one in its way may go */
	} else if (was_told || reconcile_has_told_quotas(c->reconcile)) {
		status_condition(&s, "Ready", true, REASON_Enforced,
				 "each node enforces its share of the quota");
		status_number(&s, "usedBytes", used_of(&c->fleet, w->key.name));
		tell_tenant_usage(c, w, &s);
		status_size(&s, "used", used_of(&c->fleet, w->key.name));
	} else {
		status_condition(&s, "Ready", false, REASON_Pending,
				 "the masters have not accepted the quota yet");
		work_again(w, TOLD_NS);
	}
	int r = api_status(c, w, &s, 2 * PACE_NS, err);
	return MIN(r, 0);
}
