/*
 * kubectl larder create makes the objects for the Dataset that `larder up URL` would serve. The Dataset is last, so an interrupted
 * run can be repeated. It then owns its Secrets, but not the RoleBinding, which all Datasets of the namespace need.
 */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cli/kubectl/plugin.h"
#include "cli/output/terminal.h"
#include "cli/up/url_dataset.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/dataset/dataset.h"
#include "common/kube/objects.h"

#define BINDING    "larder-credentials"
#define CREATED_BY "app.kubernetes.io/created-by"
#define PLUGIN     "kubectl-larder"

#define SECRET_DELAY_S 20  /* the operator reads Secrets every 15 seconds */
#define UNANSWERED_S   300 /* without a listing in progress */
#define NOTICE_S       10
#define FAILURES_MAX   10 /* polls in a row: an API server may be restarting */

static bool is_kind(const cJSON *object, const char *kind)
{
	return json_is(object, "kind", kind);
}

/* Hands *ret to the caller, who wipes it. */
static int describe(const struct words *w, char **ret, struct err *err)
{
	const struct url_options options = {.url = w->url,
					    .profile = w->given[WORD_PROFILE],
					    .region = w->given[WORD_REGION],
					    .endpoint = w->given[WORD_ENDPOINT],
					    .write = w->given[WORD_WRITE],
					    .anonymous = w->given[WORD_ANONYMOUS] ||
							 w->given[WORD_SERVICE_ACCOUNT],
					    .cluster_name = w->dataset};
	CLEANUP(dataset_file_free) struct dataset_file *checked = NULL;
	int64_t expiry_ns;

	if (!!w->given[WORD_ANONYMOUS] + !!w->given[WORD_SERVICE_ACCOUNT] + !!w->given[WORD_REPLACE_KEYS] > 1)
		return err_set(err, -EINVAL,
			       "give only one of --anonymous, --service-account and --replace-keys");
	int r = url_dataset_make(&options, "", ret, &expiry_ns, err);
	if (r || (r = dataset_file_parse("the URL", *ret, strlen(*ret), &checked, err)) != 0)
		return r;
	if (dataset_source_uses_node_identity(checked->datasets[0]->sources))
		term_line(
			stderr,
			"kubectl larder: found no credentials, so the Dataset needs the chart's credentials.nodeIdentity; "
			"for a public bucket, add --anonymous");
	return 0;
}

static cJSON *make_binding(const struct words *w)
{
	CLEANUP(cJSON_Delete) cJSON *driver = NULL;

	if (!w->given[WORD_LARDER_NAMESPACE])
		(void)!plugin_driver(w, &driver,
				     &(struct err){0}); /* without it, the usual namespace is assumed */
	return json_make(
		"{'apiVersion': 'rbac.authorization.k8s.io/v1', 'kind': 'RoleBinding', 'metadata': {'name': '" BINDING
		"'},"
		" 'roleRef': {'apiGroup': 'rbac.authorization.k8s.io', 'kind': 'ClusterRole', 'name': '" BINDING
		"'},"
		" 'subjects': [{'kind': 'ServiceAccount', 'name': 'larder-operator', 'namespace': $s}]}",
		plugin_home(w, driver));
}

/* Makes the List of `larder up`, which begins with the Dataset, one for Kubernetes. False: out of memory. */
static bool complete(const struct words *w, cJSON *list)
{
	cJSON *items = cJSON_GetObjectItemCaseSensitive(list, "items"),
	      *dataset = cJSON_DetachItemFromArray(items, 0);
	cJSON *source = cJSON_GetArrayItem(json_at(dataset, "spec.sources"), 0);
	const char *account = w->given[WORD_SERVICE_ACCOUNT];
	bool good = (!json_first(items) && !account) || json_put(items, NULL, make_binding(w));

	if (account) {
		cJSON_DeleteItemFromObjectCaseSensitive(source, "anonymous");
		good = json_put(source, "serviceAccountName", cJSON_CreateString(account)) && good;
	}
	good = json_put(items, NULL, dataset) && json_put(list, "apiVersion", cJSON_CreateString("v1")) &&
	       good;
	for (cJSON *object = items ? items->child : NULL; good && object; object = object->next) {
		cJSON *metadata = cJSON_GetObjectItemCaseSensitive(object, "metadata");

		good = !w->namespace_[0] ||
		       json_put(metadata, "namespace", cJSON_CreateString(w->namespace_));
		if (good && is_kind(object, "Secret"))
			good = json_put(
				metadata, "labels",
				json_make("{$s: '', $s: $s}", KUBE_CREDENTIALS_LABEL, CREATED_BY, PLUGIN));
		if (json_at(object, "stringData.AWS_SESSION_TOKEN"))
			term_line(
				stderr,
				"kubectl larder: these keys are temporary; before they expire, repeat this with "
				"--replace-keys, or use --service-account");
	}
	return good;
}

/* 0 with the existing object of the kind and name of @object, which the caller frees; -ENOENT; another -errno. */
static int get_existing(const struct words *w, const cJSON *object, cJSON **ret, struct err *err)
{
	const struct kubectl_call call = {
		.namespace_ = w->namespace_,
		.args = {"get",
			 is_kind(object, "Dataset") ? "datasets.larder.dev" : json_text(object, "kind"),
			 json_text(object, "metadata.name")}};

	return kubectl_json(w, &call, ret, err);
}

/* Only a Secret from an earlier run is replaced. 1 if it exists, 0, or -errno with a message. */
static int check_free(const struct words *w, const cJSON *object, struct err *err)
{
	CLEANUP(json_free) cJSON *existing = NULL;
	int r = is_kind(object, "RoleBinding") ? -ENOENT : get_existing(w, object, &existing, err);

	if (r)
		return r == -ENOENT ? 0 : r;
	if (is_kind(object, "Secret") &&
	    strcmp(json_string(json_member(json_at(existing, "metadata.labels"), CREATED_BY)), PLUGIN) == 0)
		return 1;
	return err_set(err, -EEXIST, "%s %s already exists; choose another name%s", json_text(object, "kind"),
		       json_text(object, "metadata.name"),
		       is_kind(object, "Secret") ? ", or delete it first"
						 : ", delete it first, or add --replace-keys");
}

/* An apply would keep the keys that @object lacks, such as a session token, and on the client also copy them into an annotation. */
static int send_object(const struct words *w, const cJSON *object, bool replaces, struct err *err)
{
	CLEANUP(free_str) char *output = NULL;
	char *text = cJSON_PrintUnformatted(object);
	const struct kubectl_call call = {.namespace_ = w->namespace_,
					  .args = {replaces ? "replace" : "create", "--filename=-"},
					  .input = text};
	int r = text ? kubectl_text(w, &call, &output, err) : -ENOMEM;

	if (text)
		explicit_bzero(text, strlen(text));
	cJSON_free(text);
	if (!r && !w->json)
		term_line(stdout, "%s %s %s", replaces ? "replaced" : "created", json_text(object, "kind"),
			  json_text(object, "metadata.name"));
	return r;
}

/* The role edit may not even read RoleBindings, and the administrator may have created this one. */
static int bind_operator(const struct words *w, const cJSON *binding, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *existing = NULL;
	int r = get_existing(w, binding, &existing, err);

	if (r == -ENOENT)
		r = send_object(w, binding, false, err);
	if (r == -EACCES)
		term_line(stderr, "kubectl larder: you may not manage RoleBindings; if " BINDING
				  " is missing, the Dataset's "
				  "conditions have the command for an administrator");
	return r == -EACCES ? 0 : r;
}

static const char *keys_of(const cJSON *dataset)
{
	return json_text(json_first(json_at(dataset, "spec.sources")), "secretRef.name");
}

static const cJSON *dataset_in(const cJSON *items)
{
	return cJSON_GetArrayItem(items, cJSON_GetArraySize(items) - 1);
}

static bool is_same_store(const cJSON *a, const cJSON *b)
{
	static const char *const fields[] = {"endpoint",  "account",   "bucket",
					     "container", "reference", "nameNodes"};

	for (size_t i = 0; i < LENGTH(fields); i++) {
		const cJSON *x = json_member(a, fields[i]), *y = json_member(b, fields[i]);

		if ((x || y) && !cJSON_Compare(x, y, true))
			return false;
	}
	return true;
}

/* The keys for one URL must not go to the endpoint of another. */
static int check_replacement(const struct words *w, const cJSON *wanted, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *existing = NULL;
	int r = plugin_dataset(w, &existing, err);

	if (!r && !*keys_of(wanted))
		return err_set(err, -EINVAL, "found no keys for %s", w->url);
	if (!r && strcmp(keys_of(existing), keys_of(wanted)) != 0)
		return err_set(err, -EINVAL, "Dataset %s does not use Secret %s", w->dataset,
			       keys_of(wanted));
	json_for_each (store, json_first(json_at(wanted, "spec.sources"))) {
		const cJSON *present =
			json_member(json_first(json_at(existing, "spec.sources")), store->string);

		if (!r && cJSON_IsObject(store) && (!present || !is_same_store(present, store)))
			r = err_set(err, -EINVAL, "Dataset %s has another store or endpoint than %s",
				    w->dataset, w->url);
	}
	return r;
}

static int own_secrets(const struct words *w, const cJSON *items, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
	int r = is_kind(json_first(items), "Secret") ? plugin_dataset(w, &dataset, err) : 0;
	CLEANUP(free_str)
	char *patch = mem_printf(
		"--patch={\"metadata\": {\"ownerReferences\": [{\"apiVersion\": \"%s\", \"kind\": \"Dataset\", "
		"\"name\": \"%s\", \"uid\": \"%s\"}]}}",
		json_text(dataset, "apiVersion"), w->dataset, json_text(dataset, "metadata.uid"));

	json_for_each (object, items) {
		CLEANUP(free_str) char *output = NULL;
		const struct kubectl_call call = {.namespace_ = w->namespace_,
						  .args = {"patch", "Secret",
							   json_text(object, "metadata.name"), "--type=merge",
							   patch}};

		if (!r && is_kind(object, "Secret"))
			r = patch ? kubectl_text(w, &call, &output, err) : -ENOMEM;
	}
	return r;
}

static int create_all(const struct words *w, const cJSON *items, struct err *err)
{
	const cJSON *kept = w->given[WORD_REPLACE_KEYS] ? dataset_in(items) : NULL;
	int r = kept ? check_replacement(w, kept, err) : 0;

	json_for_each (object, items)
		if (r >= 0 && object != kept)
			r = check_free(w, object, err);
	json_for_each (object, items) {
		if (r < 0 || object == kept)
			continue;
		if (is_kind(object, "RoleBinding"))
			r = bind_operator(w, object, err);
		else if ((r = is_kind(object, "Secret") ? check_free(w, object, err) : 0) >= 0)
			r = send_object(w, object, r, err);
	}
	return r < 0 ? r : own_secrets(w, items, err);
}

/* The condition that says why the Dataset will not become ready, or NULL. *@ret_may_pass: the operator may lag behind. */
static const cJSON *find_failure(const cJSON *status, bool *ret_may_pass)
{
	static const char *const types[] = {"Synced", "Ready"};

	for (size_t i = 0; i < LENGTH(types); i++) {
		const cJSON *c = condition_find(status, types[i]);
		const char *reason = json_text(c, "reason");

		*ret_may_pass = strcmp(reason, "SourceDenied") != 0 &&
				strcmp(reason, "SourceNotFound") != 0 && strcmp(reason, "Invalid") != 0;
		if (json_is(c, "status", "False") && strcmp(reason, "Pending") != 0 &&
		    strcmp(reason, "Listing") != 0 && strcmp(reason, "NoNodes") != 0)
			return c;
	}
	return NULL;
}

static int await_ready(const struct words *w, struct err *err)
{
	for (int polls = 0, failures = 0, failing = 0, idle = 0;; polls++, (void)sleep(1)) {
		CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
		int r = plugin_dataset(w, &dataset, err);
		const cJSON *status = json_at(dataset, "status");
		bool may_pass;
		const cJSON *failure = find_failure(status, &may_pass);

		failures = r ? failures + 1 : 0;
		failing = failure ? failing + 1 : 0;
		if (r == -ENOENT || r == -EACCES || failures == FAILURES_MAX)
			return r;
		if (failure && (!may_pass || failing > SECRET_DELAY_S))
			return err_set(err, -EIO,
				       "Dataset %s was created, but does not work: %.300s; %sdelete it",
				       w->dataset, json_text(failure, "message"),
				       json_is(failure, "reason", "SourceDenied")
					       ? "repeat this with other keys and --replace-keys, or "
					       : "correct that, or ");
		if (!failure && condition_holds(status, "Ready"))
			return 0;
		const cJSON *ready = condition_find(status, "Ready");

		idle = json_is(ready, "reason", "Listing") ? 0 : idle + 1;
		if (idle > UNANSWERED_S)
			return err_set(err, -ETIMEDOUT, "Dataset %s was created, but is not ready: %.300s",
				       w->dataset,
				       ready ? json_text(ready, "message") : "the operator has not answered");
		if (polls == NOTICE_S && !w->json)
			term_line(stderr, "waiting for the Dataset, which stays after Ctrl-C: %s",
				  json_text(ready, "message"));
	}
}

/* `kubectl apply` would copy the keys into an annotation, where every tool shows them. */
static int print_without_keys(cJSON *list)
{
	cJSON *items = cJSON_GetObjectItemCaseSensitive(list, "items");
	const char *name = keys_of(dataset_in(items));

	for (cJSON *object = items->child; object; object = object->next)
		if (is_kind(object, "Secret") && json_is(object, "metadata.name", name)) {
			term_line(
				stderr,
				"kubectl larder: Secret %s is left out; once these objects exist, --replace-keys adds it",
				name);
			(void)json_free(cJSON_DetachItemViaPointer(items, object));
			break;
		}
	return plugin_print_json(EXIT_GOOD, list);
}

int plugin_create(const struct words *w)
{
	CLEANUP(text_wipe) char *text = NULL;
	struct err err = {0};
	bool waits = !w->given[WORD_DETACH];
	int r = describe(w, &text, &err);

	if (r)
		return plugin_fail(r == -EINVAL ? EXIT_USAGE : EXIT_FAILED, &err, r);
	CLEANUP(json_free) cJSON *list = cJSON_Parse(text);
	r = list && complete(w, list) ? 0 : -ENOMEM;
	if (!r && w->given[WORD_DRY_RUN])
		return print_without_keys(list);
	if (r || (r = create_all(w, json_at(list, "items"), &err)) != 0)
		return plugin_fail(EXIT_FAILED, &err, r);
	if (waits && w->given[WORD_REPLACE_KEYS]) /* the operator reads the Secret before it starts a sync */
		return plugin_sync(w);
	if (waits && (r = await_ready(w, &err)) != 0)
		return plugin_fail(EXIT_FAILED, &err, r);
	if (w->json) {
		CLEANUP(cJSON_Delete)
		cJSON *result = json_make(w->given[WORD_REPLACE_KEYS] ? "{'dataset': $s, 'created': false}"
								      : "{'dataset': $s, 'created': true}",
					  w->dataset);
		return plugin_print_json(EXIT_GOOD, result);
	}
	if (waits)
		term_line(stdout, "pods can mount the claim %s", w->dataset);
	else
		term_line(
			stdout,
			"pods can mount the claim %s once the Dataset is Ready; see: kubectl larder status %s%s%s",
			w->dataset, w->namespace_, w->namespace_[0] ? "/" : "", w->dataset);
	return EXIT_GOOD;
}
