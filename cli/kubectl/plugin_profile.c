/*
 * kubectl larder profile runs larder profile for each Dataset that a pod mounts.
 */
#include <errno.h>
#include <string.h>

#include "api/volume.h"
#include "cli/commands.h"
#include "cli/commands/profile_report.h"
#include "cli/kubectl/plugin.h"
#include "cli/output/terminal.h"
#include "common/base/quantity.h"

enum { DATASETS_MAX = 16, NAME_SIZE = 2 * NAME_LABEL_MAX + 2 };

struct mounted {
	struct dataset_ref refs[DATASETS_MAX];
	size_t count;
};

/* NULL if it cannot be read. */
static cJSON *get(const struct words *w, const char *resource, const char *name)
{
	cJSON *object = NULL;

	return *name && kubectl_json(w,
				     &(struct kubectl_call){.namespace_ = w->namespace_,
							    .args = {"get", resource, name}},
				     &object, &(struct err){0}) == 0
		       ? object
		       : NULL;
}

static void add(struct mounted *m, const cJSON *pod, const char *name)
{
	struct dataset_ref *ref = &m->refs[m->count];

	if (m->count == DATASETS_MAX || dataset_ref_parse_name(name, ref, NULL) != 0)
		return;
	if (!strchr(name, '/'))
		(void)snprintf(ref->namespace_, sizeof ref->namespace_, "%s",
			       json_text(pod, "metadata.namespace"));
	for (const struct dataset_ref *other = m->refs; other < ref; other++)
		if (strcmp(other->name, ref->name) == 0 && strcmp(other->namespace_, ref->namespace_) == 0)
			return;
	m->count++;
}

static const char *dataset_of_csi(const cJSON *csi)
{
	return json_is(csi, "driver", VOLUME_DRIVER) ? json_text(csi, "volumeAttributes.dataset") : "";
}

/* Tenants may not read volumes, but a StorageClass names the Dataset after the volume. */
static void add_claim(const struct words *w, struct mounted *m, const cJSON *pod, const char *name)
{
	CLEANUP(cJSON_Delete) cJSON *claim = get(w, "persistentvolumeclaims", name);
	const char *shown =
		json_string(json_member(json_at(claim, "metadata.annotations"), "larder.dev/dataset"));
	const char *volume_name = *shown ? "" : json_text(claim, "spec.volumeName");
	CLEANUP(cJSON_Delete) cJSON *volume = get(w, "persistentvolumes", volume_name);
	CLEANUP(cJSON_Delete) cJSON *dataset = volume ? NULL : get(w, "datasets.larder.dev", volume_name);

	add(m, pod, *shown ? shown : dataset ? volume_name : dataset_of_csi(json_at(volume, "spec.csi")));
}

static void find_datasets(const struct words *w, const cJSON *pod, struct mounted *m)
{
	char claim[512];

	json_for_each (volume, json_at(pod, "spec.volumes")) {
		(void)snprintf(claim, sizeof claim, "%s-%s", w->pod, json_text(volume, "name"));
		add(m, pod, dataset_of_csi(json_at(volume, "csi")));
		add_claim(w, m, pod,
			  json_at(volume, "ephemeral")
				  ? claim
				  : json_text(volume, "persistentVolumeClaim.claimName"));
	}
}

/* Appends to the datasets of @profile. */
static int record(const struct words *w, const cJSON *pod, const struct dataset_ref *ref, cJSON *profile,
		  struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *part = NULL;
	char name[NAME_SIZE], seconds[32], node[300];
	struct words about = *w;

	memcpy(about.dataset, ref->name, sizeof about.dataset);
	(void)snprintf(name, sizeof name, "%s/%s", ref->namespace_, ref->name);
	(void)snprintf(seconds, sizeof seconds, "--seconds=%u", (unsigned)json_number(profile, "seconds"));
	(void)snprintf(node, sizeof node, "--node=%s", json_text(pod, "spec.nodeName"));
	if (!w->json)
		term_line(stderr, "recording %s on node %s", name, json_text(pod, "spec.nodeName"));
	int r = plugin_ask_node(&about, ref->namespace_,
				(const char *[]){"profile", name, "--output=json", seconds, node, NULL},
				&part, err);
	json_for_each (dataset, json_at(part, "datasets"))
		if (!json_put(cJSON_GetObjectItem(profile, "datasets"), NULL, cJSON_Duplicate(dataset, true)))
			return -ENOMEM;
	return r ? err_wrap(err, r, "%s", name) : 0;
}

static int find_pod(const struct words *w, cJSON **ret, struct mounted *m, struct err *err)
{
	int r = kubectl_json(
		w, &(struct kubectl_call){.namespace_ = w->namespace_, .args = {"get", "pods", w->pod}}, ret,
		err);

	if (r)
		return r;
	if (!*json_text(*ret, "spec.nodeName"))
		return err_set(err, -EAGAIN, "pod %.253s is on no node yet", w->pod);
	find_datasets(w, *ret, m);
	return m->count ? 0
			: err_set(err, -ENOENT,
				  "pod %.253s mounts no Dataset; for a client of the gateway, "
				  "run larder profile in the larder-node pod of its node",
				  w->pod);
}

int plugin_profile(const struct words *w)
{
	CLEANUP(cJSON_Delete) cJSON *pod = NULL;
	uint64_t seconds = PROFILE_SECONDS_DEFAULT;
	struct mounted m = {0};
	struct err err = {0};
	size_t failures = 0;

	if (w->given[WORD_SECONDS] && (number_parse(w->given[WORD_SECONDS], 600, &seconds) || !seconds))
		return plugin_fail(EXIT_USAGE, &err,
				   err_set(&err, -EINVAL, "--seconds must be a whole number from 1 to 600"));
	CLEANUP(cJSON_Delete) cJSON *profile = json_make("{'seconds': $u, 'datasets': []}", seconds);
	int r = profile ? find_pod(w, &pod, &m, &err) : -ENOMEM;
	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	for (size_t i = 0; i < m.count; i++) {
		if ((r = record(w, pod, &m.refs[i], profile, &err)) == 0)
			continue;
		(void)plugin_fail(EXIT_FAILED, &err, r);
		failures++;
	}
	if (failures == m.count)
		return EXIT_FAILED;
	int status = failures ? EXIT_PARTLY : EXIT_GOOD;
	if (w->json)
		return plugin_print_json(status, profile);
	profile_report_print(stdout, profile);
	return status;
}
