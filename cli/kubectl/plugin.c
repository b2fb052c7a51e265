#include "cli/kubectl/plugin.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "api/volume.h"
#include "cli/kubectl/refusal.h"
#include "cli/output/terminal.h"
#include "common/base/nearest.h"

#define NEAREST_AMONG 1024

int plugin_fail(int status, const struct err *err, int code)
{
	(void)fflush(stdout);
	if (code != REFUSAL_SHOWN)
		term_line(stderr, "kubectl larder: %s", err_words(err, code));
	return status;
}

int plugin_print_json(int status, const cJSON *json)
{
	char *text = json ? cJSON_PrintUnformatted(json) : NULL;

	if (!text)
		return plugin_fail(EXIT_FAILED, NULL, -ENOMEM);
	term_json(stdout, text, strlen(text));
	(void)putchar('\n');
	cJSON_free(text);
	return status;
}

int plugin_list(const struct words *w, const char *resource, const char *namespace_, const char *option,
		const char *value, cJSON **ret, struct err *err)
{
	const struct kubectl_call call = {.namespace_ = namespace_, .args = {"get", resource, option, value}};
	CLEANUP(cJSON_Delete) cJSON *list = NULL;
	int r = kubectl_json(w, &call, &list, err);

	if (r)
		return r;
	if (!cJSON_IsArray(json_at(list, "items")))
		return err_set(err, -EPROTO, "kubectl get %s did not return a list", resource);
	*ret = cJSON_DetachItemFromObjectCaseSensitive(list, "items");
	return 0;
}

cJSON *plugin_node_leases(const struct words *w, const cJSON *pods)
{
	cJSON *leases = NULL;

	if (!w->given[WORD_NODE] && cJSON_GetArraySize(pods) > 1)
		(void)!plugin_list(w, "leases.coordination.k8s.io", "kube-node-lease", NULL, NULL, &leases,
				   NULL);
	return leases;
}

const char *plugin_scope(const struct words *w)
{
	return w->given[WORD_ALL_NAMESPACES] ? KUBECTL_ALL : w->namespace_;
}

static int no_dataset(const struct words *w, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *all = NULL;
	const char *names[NEAREST_AMONG], *where = w->namespace_[0] ? w->namespace_ : "of the context";
	size_t count = 0;

	if (plugin_list(w, "datasets.larder.dev", w->namespace_, NULL, NULL, &all, NULL) == 0)
		json_for_each (dataset, all)
			if (count < LENGTH(names))
				names[count++] = json_text(dataset, "metadata.name");
	const char *meant = count ? nearest_word(w->dataset, names, count) : NULL;
	if (meant)
		return err_set(err, -ENOENT,
			       "there is no dataset \"%s\" in the namespace %s; did you mean \"%.63s\"?",
			       w->dataset, where, meant);
	return err_set(
		err, -ENOENT,
		"there is no dataset \"%s\" in the namespace %s; kubectl larder status -A lists all datasets",
		w->dataset, where);
}

int plugin_dataset(const struct words *w, cJSON **ret, struct err *err)
{
	const struct kubectl_call call = {.namespace_ = w->namespace_,
					  .args = {"get", "datasets.larder.dev", w->dataset}};
	int r = kubectl_json(w, &call, ret, err);

	return r == -ENOENT ? no_dataset(w, err) : r;
}

bool plugin_claim(const struct words *w, const char *namespace_, const char *name, struct target *ret)
{
	const struct kubectl_call call = {.namespace_ = namespace_,
					  .args = {"get", "persistentvolumeclaims", name}};
	CLEANUP(cJSON_Delete) cJSON *claim = NULL;
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;

	if (kubectl_json(w, &call, &claim, &(struct err){0}) != 0)
		return false;
	if (target_of_claim(claim, ret))
		return true;
	/* The Dataset of a class with datasetSpec has the name of its volume. */
	const char *home = json_text(claim, "metadata.namespace"),
		   *volume = json_text(claim, "spec.volumeName");
	const struct kubectl_call own = {.namespace_ = home, .args = {"get", "datasets.larder.dev", volume}};
	if (!target_of_name(home, volume, ret))
		return false;
	(void)snprintf(ret->volume, sizeof ret->volume, "%s", volume);
	return kubectl_json(w, &own, &dataset, &(struct err){0}) == 0;
}

static bool volume_agrees(const struct words *w, const struct target *t)
{
	const struct kubectl_call call = {.args = {"get", "persistentvolumes", t->volume}};
	CLEANUP(cJSON_Delete) cJSON *volume = NULL;
	char shown[2 * sizeof t->name], claimed[sizeof shown];

	(void)snprintf(claimed, sizeof claimed, "%s/%s", t->namespace_, t->name);
	return isalnum((unsigned char)t->volume[0]) &&
	       kubectl_json(w, &call, &volume, &(struct err){0}) == 0 &&
	       json_is(volume, "spec.claimRef.namespace", t->tenant) &&
	       kube_volume_dataset(volume, shown, sizeof shown) && strcmp(shown, claimed) == 0 &&
	       strcmp(json_text(volume, "spec.csi.volumeAttributes." VOLUME_SUB_PATH), t->directory) == 0;
}

/* -ENOENT, and @err stays, if @name is no claim. */
static int find_claim(const struct words *w, const char *namespace_, const char *name, struct target *ret,
		      struct err *err)
{
	if (!plugin_claim(w, namespace_, name, ret))
		return -ENOENT;
	if (strcmp(ret->namespace_, ret->tenant) == 0 || volume_agrees(w, ret))
		return 0;
	return err_set(
		err, -EACCES,
		"claim %s is in Dataset %s/%s, so this needs permission to get its PersistentVolume, and the edit role there",
		name, ret->namespace_, ret->name);
}

int plugin_dataset_or_claim(const struct words *w, struct words *ret_named, struct target *ret_target,
			    cJSON **ret, struct err *err)
{
	int r = plugin_dataset(w, ret, err);

	*ret_named = *w;
	(void)target_of_name(r ? "" : json_text(*ret, "metadata.namespace"), w->dataset, ret_target);
	if (r != -ENOENT || (r = find_claim(w, w->namespace_, w->dataset, ret_target, err)) != 0)
		return r;
	memcpy(ret_named->namespace_, ret_target->namespace_, sizeof ret_named->namespace_);
	memcpy(ret_named->dataset, ret_target->name, sizeof ret_named->dataset);
	return plugin_dataset(ret_named, ret, err);
}

int plugin_find_target(const struct words *w, const char *namespace_, const char *name, struct target *ret,
		       struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
	struct words named = *w;

	(void)snprintf(named.namespace_, sizeof named.namespace_, "%s", namespace_);
	(void)snprintf(named.dataset, sizeof named.dataset, "%s", name);
	int r = plugin_dataset(&named, &dataset, err);
	if (!r)
		(void)target_of_name(json_text(dataset, "metadata.namespace"), name, ret);
	return r == -ENOENT ? find_claim(w, namespace_, name, ret, err) : r;
}

int plugin_driver(const struct words *w, cJSON **ret, struct err *err)
{
	const struct kubectl_call call = {.args = {"get", "csidrivers.storage.k8s.io", VOLUME_DRIVER}};

	return kubectl_json(w, &call, ret, err);
}

const char *plugin_home(const struct words *w, const cJSON *driver)
{
	const cJSON *annotations = json_at(driver, "metadata.annotations"),
		    *by_chart = json_member(annotations, "larder.dev/namespace");
	const char *by_helm =
		json_string(by_chart ? by_chart : json_member(annotations, "meta.helm.sh/release-namespace"));

	if (w->given[WORD_LARDER_NAMESPACE])
		return w->given[WORD_LARDER_NAMESPACE];
	return name_label_valid(by_helm) ? by_helm : PLUGIN_NAMESPACE_DEFAULT;
}

struct kubectl_call plugin_exec(const char *home, const cJSON *pod, const char *const *args)
{
	struct kubectl_call call = {
		.namespace_ = home,
		.args = {"exec", json_text(pod, "metadata.name"), "--container=node", "--", "larder"},
		.lasts = true};

	for (size_t n = 5; *args; n++) {
		CHECK(n < KUBECTL_ARGS_MAX);
		call.args[n] = *args++;
	}
	return call;
}
