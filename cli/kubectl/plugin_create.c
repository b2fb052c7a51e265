/*
 * kubectl larder create makes the objects for the Dataset that `larder up URL` would serve. The Dataset is last, so an interrupted
 * run can be repeated.
 */
#include <errno.h>
#include <string.h>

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
					    .anonymous = w->given[WORD_ANONYMOUS] != NULL,
					    .cluster_name = w->dataset};
	CLEANUP(dataset_file_free) struct dataset_file *checked = NULL;
	int64_t expiry_ns;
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
	bool good = !json_first(items) || json_put(items, NULL, make_binding(w));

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
			term_line(stderr,
				  "kubectl larder: these keys are temporary; before they expire, update "
				  "Secret %s or use serviceAccountName",
				  json_text(object, "metadata.name"));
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

/* Only a Secret from an earlier run is replaced. */
static int check_free(const struct words *w, const cJSON *object, struct err *err)
{
	CLEANUP(json_free) cJSON *existing = NULL;
	int r = is_kind(object, "RoleBinding") ? -ENOENT : get_existing(w, object, &existing, err);

	if (r)
		return r == -ENOENT ? 0 : r;
	if (is_kind(object, "Secret") &&
	    strcmp(json_string(json_member(json_at(existing, "metadata.labels"), CREATED_BY)), PLUGIN) == 0)
		return 0;
	return err_set(err, -EEXIST, "%s %s already exists; choose another name, or delete it first",
		       json_text(object, "kind"), json_text(object, "metadata.name"));
}

/* A client-side apply would copy the keys into an annotation. */
static int send_object(const struct words *w, const cJSON *object, struct err *err)
{
	CLEANUP(free_str) char *output = NULL;
	char *text = cJSON_PrintUnformatted(object);
	const struct kubectl_call create = {
		.namespace_ = w->namespace_, .args = {"create", "--filename=-"}, .input = text};
	const struct kubectl_call apply = {
		.namespace_ = w->namespace_,
		.args = {"apply", "--server-side", "--force-conflicts", "--filename=-"},
		.input = text};
	int r = text ? kubectl_text(w, is_kind(object, "Secret") ? &apply : &create, &output, err) : -ENOMEM;

	if (text)
		explicit_bzero(text, strlen(text));
	cJSON_free(text);
	if (!r && !w->json)
		term_line(stdout, "created %s %s", json_text(object, "kind"),
			  json_text(object, "metadata.name"));
	return r;
}

/* The role edit may not even read RoleBindings, and the administrator may have created this one. */
static int bind_operator(const struct words *w, const cJSON *binding, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *existing = NULL;
	int r = get_existing(w, binding, &existing, err);

	if (r == -ENOENT)
		r = send_object(w, binding, err);
	if (r == -EACCES)
		term_line(stderr, "kubectl larder: you may not manage RoleBindings; if " BINDING
				  " is missing, the Dataset's "
				  "conditions have the command for an administrator");
	return r == -EACCES ? 0 : r;
}

static int create_all(const struct words *w, const cJSON *items, struct err *err)
{
	int r = 0;

	json_for_each (object, items)
		r = r ? r : check_free(w, object, err);
	json_for_each (object, items)
		r = r                                ? r
		    : is_kind(object, "RoleBinding") ? bind_operator(w, object, err)
						     : send_object(w, object, err);
	return r;
}

int plugin_create(const struct words *w)
{
	CLEANUP(text_wipe) char *text = NULL;
	struct err err = {0};
	int r = describe(w, &text, &err);

	if (r)
		return plugin_fail(r == -EINVAL ? EXIT_USAGE : EXIT_FAILED, &err, r);
	CLEANUP(json_free) cJSON *list = cJSON_Parse(text);
	r = list && complete(w, list) ? 0 : -ENOMEM;
	if (!r && w->given[WORD_DRY_RUN])
		return plugin_print_json(EXIT_GOOD, list);
	if (r || (r = create_all(w, json_at(list, "items"), &err)) != 0)
		return plugin_fail(EXIT_FAILED, &err, r);
	if (w->json) {
		CLEANUP(cJSON_Delete)
		cJSON *result = json_make("{'dataset': $s, 'created': true}", w->dataset);
		return plugin_print_json(EXIT_GOOD, result);
	}
	term_line(stdout,
		  "pods can mount the claim %s once the Dataset is Ready; see: kubectl larder status %s%s%s",
		  w->dataset, w->namespace_, w->namespace_[0] ? "/" : "", w->dataset);
	return EXIT_GOOD;
}
