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
#include "common/kube/volume_members.h"

enum { VOLUMES_MAX = 16 };

struct mounted {
	struct target targets[VOLUMES_MAX];
	size_t count, skipped;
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

static void skip(struct mounted *m, const cJSON *volume, const char *why)
{
	term_line(stderr, "kubectl larder: volume %s is left out: %s", json_text(volume, "name"), why);
	m->skipped++;
}

static void add(struct mounted *m, const cJSON *pod, const cJSON *volume, struct target *t)
{
	const char *account = json_text(pod, "spec.serviceAccountName");

	for (const struct target *other = m->targets; other < m->targets + m->count; other++)
		if (strcmp(other->name, t->name) == 0 && strcmp(other->namespace_, t->namespace_) == 0 &&
		    strcmp(other->directory, t->directory) == 0)
			return;
	if (*account && strcmp(t->tenant, t->namespace_) != 0) /* the grant may name only that account */
		(void)snprintf(t->account, sizeof t->account, "%s", account);
	if (m->count == VOLUMES_MAX)
		skip(m, volume, "a profile covers at most 16 volumes");
	else
		m->targets[m->count++] = *t;
}

static void add_csi(struct mounted *m, const cJSON *pod, const cJSON *volume, const cJSON *csi)
{
	struct volume_members members;
	char dataset[DATASET_FULL_MAX];
	struct target t;

	if (!json_is(csi, "driver", VOLUME_DRIVER))
		return;
	(void)!volume_members_parse(json_text(csi, "volumeAttributes." VOLUME_DATASETS), &members,
				    NULL); /* else none */
	for (size_t i = 0; i < members.count; i++) {
		volume_member_dataset(&members.items[i], json_text(pod, "metadata.namespace"), dataset);
		if (target_of_name(json_text(pod, "metadata.namespace"), dataset, &t))
			add(m, pod, volume, &t);
	}
	if (target_of_name(json_text(pod, "metadata.namespace"),
			   json_text(csi, "volumeAttributes." VOLUME_DATASET), &t))
		add(m, pod, volume, &t);
}

static void add_claim(const struct words *w, struct mounted *m, const cJSON *pod, const cJSON *volume,
		      const char *name)
{
	CLEANUP(cJSON_Delete) cJSON *claim = get(w, "persistentvolumeclaims", name);
	const char *provisioner = json_string(json_member(json_at(claim, "metadata.annotations"),
							  "volume.kubernetes.io/storage-provisioner"));
	struct target t;

	if (target_of_claim(claim, &t)) {
		add(m, pod, volume, &t);
		return;
	}
	if (!*name || (*provisioner && strcmp(provisioner, VOLUME_DRIVER) != 0))
		return;
	CLEANUP(cJSON_Delete) cJSON *bound = get(w, "persistentvolumes", json_text(claim, "spec.volumeName"));
	if (bound)
		add_csi(m, pod, volume, json_at(bound, "spec.csi"));
	else
		skip(m, volume,
		     "its PersistentVolume cannot be read; if it is Larder's, annotate the claim with " ANNOTATION_SHOWS
		     "=NAMESPACE/NAME");
}

static void find_datasets(const struct words *w, const cJSON *pod, struct mounted *m)
{
	char claim[512];

	json_for_each (volume, json_at(pod, "spec.volumes")) {
		(void)snprintf(claim, sizeof claim, "%s-%s", w->pod, json_text(volume, "name"));
		add_csi(m, pod, volume, json_at(volume, "csi"));
		add_claim(w, m, pod, volume,
			  json_at(volume, "ephemeral")
				  ? claim
				  : json_text(volume, "persistentVolumeClaim.claimName"));
	}
}

/* Appends to the datasets of @profile. */
static int record(const struct words *w, const cJSON *pod, const struct target *t, cJSON *profile,
		  struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *part = NULL;
	char name[sizeof *t], seconds[32], node[300];

	(void)snprintf(name, sizeof name, "%s/%s%s%s", t->namespace_, t->name, *t->directory ? ":/" : "",
		       t->directory);
	(void)snprintf(seconds, sizeof seconds, "--seconds=%u", (unsigned)json_number(profile, "seconds"));
	(void)snprintf(node, sizeof node, "--node=%s", json_text(pod, "spec.nodeName"));
	if (!w->json)
		term_line(stderr, "recording %s on node %s", name, json_text(pod, "spec.nodeName"));
	int r = plugin_ask_node(w, t, (const char *[]){"profile", name, "--output=json", seconds, node, NULL},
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
		if ((r = record(w, pod, &m.targets[i], profile, &err)) == 0)
			continue;
		(void)plugin_fail(EXIT_FAILED, &err, r);
		failures++;
	}
	if (failures == m.count)
		return EXIT_FAILED;
	int status = failures || m.skipped ? EXIT_PARTLY : EXIT_GOOD;
	if (w->json)
		return plugin_print_json(status, profile);
	profile_report_print(stdout, profile);
	return status;
}
