#include "cli/kubectl/tenant_view.h"

#include <stdio.h>
#include <string.h>

#include "cli/kubectl/report.h"
#include "cli/kubectl/target.h"
#include "common/base/clock.h"
#include "common/base/quantity.h"

#define NOTE \
	"Figures are estimates from the status of your Datasets. Rates and sizing need pods/exec in Larder's namespace."

static uint64_t time_ms(const cJSON *object, const char *path)
{
	return (uint64_t)(json_time(object, path) / NS_PER_MS);
}

static bool add_problems(cJSON *view, const char *dataset, const cJSON *status)
{
	json_for_each (c, json_at(status, "conditions")) {
		bool bad = json_is(c, "status", "True")
				   ? json_is(c, "type", "Degraded") || json_is(c, "type", "Failed")
				   : json_is(c, "type", "Ready") || json_is(c, "type", "Synced");
		if (bad &&
		    !json_put(cJSON_GetObjectItem(view, "problems"), NULL,
			      json_make("{'dataset':$s,'node':'','time_ms':$u,'message':$s,'remedy':$s}",
					dataset, time_ms(c, "lastTransitionTime"), json_text(c, "message"),
					report_remedy(c))))
			return false;
	}
	return true;
}

static bool add_dataset(cJSON *view, const cJSON *dataset)
{
	static const char *const fields[][2] = {
		{"version", "version"},
		{"files", "files"},
		{"bytes", "bytes"},
		{"cached_percent", "cachedPercent"},
		{"space_bytes", "cachedBytes"},
		{"read_bytes", "bytesRead"},
		{"load_bytes", "bytesLoaded"},
		{"peer_bytes", "bytesFrom.peer"},
		{"store_bytes", "bytesFrom.source"},
	};
	const cJSON *s = json_at(dataset, "status"), *w = json_at(s, "write");
	char name[128];

	(void)snprintf(name, sizeof name, "%s/%s", json_text(dataset, "metadata.namespace"),
		       json_text(dataset, "metadata.name"));
	cJSON *d =
		json_make("{'name':$s,'phase':$s}", name, condition_holds(s, "Ready") ? "READY" : "PENDING");
	bool good = json_put(cJSON_GetObjectItem(view, "datasets"), NULL, d);
	for (size_t i = 0; good && i < LENGTH(fields); i++)
		good = !json_at(s, fields[i][1]) ||
		       json_put(d, fields[i][0], json_make("$u", json_number(s, fields[i][1])));
	if (good && w)
		good = json_put(d, "uploads",
				json_make("{'bytes':$u,'changes':$u,'oldest_ms':$u,'conflicts':$u}",
					  json_number(w, "pendingBytes"), json_number(w, "pendingChanges"),
					  time_ms(w, "oldestPendingTime"), json_number(w, "conflicts")));
	return good && add_problems(view, name, s);
}

static bool add_job(cJSON *view, const cJSON *job)
{
	const cJSON *s = json_at(job, "status");
	const char *state =
		json_is(condition_find(s, "Complete"), "reason", "Running") ? "RUNNING" : "WAITING";
	char dataset[128];

	if (condition_holds(s, "Complete"))
		state = "COMPLETE";
	if (condition_holds(s, "Failed"))
		state = "FAILED";
	(void)snprintf(dataset, sizeof dataset, "%s/%s", json_text(job, "metadata.namespace"),
		       json_text(job, "spec.dataset"));
	cJSON *j = json_make(
		"{'id':$s,'dataset':$s,'node':'','kind':$s,'state':$s,'time_ms':$u,'bytes':$u,'bytes_done':$u,"
		"'files':$u,'files_done':$u,'files_failed':$u}",
		json_text(job, "metadata.name"), dataset, json_is(job, "kind", "DataLoad") ? "LOAD" : "EVICT",
		state, time_ms(s, "startTime"), json_number(s, "bytes"), json_number(s, "bytesDone"),
		json_number(s, "objects"), json_number(s, "objectsDone"), json_number(s, "objectsFailed"));
	return json_put(cJSON_GetObjectItem(view, "jobs"), NULL, j) && add_problems(view, dataset, s);
}

/* A claim of another namespace's Dataset appears under its own name, so that its files can be browsed. */
static bool add_claim(cJSON *view, const cJSON *claim)
{
	struct target t;
	char name[128];

	if (!target_of_claim(claim, &t) || strcmp(t.tenant, t.namespace_) == 0 ||
	    !name_label_valid(json_text(claim, "metadata.name")))
		return true;
	(void)snprintf(name, sizeof name, "%s/%s", t.tenant, json_text(claim, "metadata.name"));
	return json_put(cJSON_GetObjectItem(view, "datasets"), NULL,
			json_make("{'name':$s,'phase':$s}", name,
				  json_is(claim, "status.phase", "Bound") ? "READY" : "PENDING"));
}

cJSON *tenant_view(const cJSON *datasets, const cJSON *jobs, const cJSON *claims, int64_t now_ns)
{
	cJSON *view = json_make("{'time_ms':$u,'note':$s,'datasets':[],'jobs':[],'problems':[]}",
				(uint64_t)(now_ns / NS_PER_MS), NOTE);
	bool good = true;

	json_for_each (dataset, datasets)
		good = good && add_dataset(view, dataset);
	json_for_each (claim, claims)
		good = good && add_claim(view, claim);
	json_for_each (job, jobs)
		good = good && add_job(view, job);
	if (good)
		return view;
	cJSON_Delete(view);
	return NULL;
}

bool tenant_view_add_tags(cJSON *view, const cJSON *overview)
{
	json_for_each (known, json_at(overview, "datasets")) {
		const cJSON *tags = json_at(known, "tags");

		for (cJSON *d = tags ? cJSON_GetObjectItem(view, "datasets")->child : NULL; d; d = d->next)
			if (json_is(d, "name", json_text(known, "name")) &&
			    !json_put(d, "tags", cJSON_Duplicate(tags, true)))
				return false;
	}
	return true;
}

/* Whether the claim @name is shown as @of, or has its files there. */
static bool is_claim_of(const cJSON *claims, const char *namespace_, const char *name,
			const struct dataset_ref *of)
{
	struct target t;

	json_for_each (claim, claims)
		if (json_is(claim, "metadata.namespace", namespace_) &&
		    json_is(claim, "metadata.name", name) && target_of_claim(claim, &t) &&
		    strcmp(t.namespace_, of->namespace_) == 0 && strcmp(t.name, of->name) == 0)
			return true;
	return strcmp(namespace_, of->namespace_) == 0 && strcmp(name, of->name) == 0;
}

bool tenant_view_add_snapshots(cJSON *list, const cJSON *volume_snapshots, const cJSON *claims,
			       const struct dataset_ref *of)
{
	json_for_each (one, volume_snapshots) {
		const char *namespace_ = json_text(one, "metadata.namespace");
		const char *name = json_text(one, "spec.source.persistentVolumeClaimName");
		char claim[NAME_LABEL_MAX + 256];
		uint64_t bytes;

		if (!is_claim_of(claims, namespace_, name, of))
			continue;
		if (bytes_parse(json_text(one, "status.restoreSize"), &bytes) != 0)
			bytes = 0;
		(void)snprintf(claim, sizeof claim, "%s/%s", namespace_, name);
		cJSON *row = json_make(
			"{'name':$s,'claim':$s,'method':'VolumeSnapshot','created_ns':$u,'bytes':$u,'error':$s}",
			json_text(one, "metadata.name"), claim,
			(uint64_t)json_time(one, "status.creationTime"), bytes,
			json_text(one, "status.error.message"));
		if (!json_put(list, NULL, row) ||
		    !json_put(row, "complete",
			      cJSON_CreateBool(cJSON_IsTrue(json_at(one, "status.readyToUse")))))
			return false;
	}
	return true;
}
