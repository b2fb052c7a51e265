/*
 * Whether there is a version the masters say, all else the nodes.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/placement.h"
#include "operator-shim/cluster/internal.h"
#include "operator-shim/cluster/next_sync.h"

/* What a node says, borrowed. */
struct voice {
	const char *node;
	const Larder__V1__DatasetStatus *says; /* NULL: none does */
};

/* What all that live say of the present spec. */
struct view {
	const Larder__V1__KeptDataset *kept;
	uint64_t version; /* that mounts show; 0: there is none */
	bool is_listed;   /* the newest version is of the present sources */
	bool is_outdated; /* the sources or the sync mode changed after the mounted version was listed */
	struct voice sized, failed, unreached, unreadable, unmatched, warned, unloaded;
	const Larder__V1__DatasetStatus *scheduled; /* see next_sync_choose() */
	uint64_t cached_bytes, charged_bytes, listed, reports;
	uint64_t placement, primary_bytes, unshared_bytes; /* see add_cached() */
	size_t loaded;                                     /* nodes whose preload is complete */
	struct human_progress preload;
	struct voice holders[32];
	size_t holder_count;
};

static bool wants_preload(const Larder__V1__Dataset *spec)
{
	return (spec->preload && spec->preload->enabled) ||
	       (spec->cache && spec->cache->placement == LARDER__V1__CACHE_POLICY__PLACEMENT__REPLICATE);
}

/* Known only for a preload of the whole dataset. */
static bool lacks_preloaded_bytes(const struct view *v)
{
	const Larder__V1__Dataset *spec = v->kept->spec;

	return !(spec->preload && spec->preload->n_paths) && v->sized.says &&
	       v->cached_bytes < v->sized.says->bytes;
}

static void hear_preload(struct view *v, struct voice voice)
{
	const Larder__V1__Job *job = voice.says->preload;

	if (!job || !job->spec || !job->progress || job->spec->preload != v->version)
		return;
	v->loaded += job->progress->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	v->preload.counting |= !job->ended_ns && !job->progress->bytes_total && job->progress->bytes_done;
	v->preload.bytes_done += job->progress->bytes_done;
	v->preload.bytes_total += job->progress->bytes_total;
	v->preload.objects_done += job->progress->objects_done;
	v->preload.objects_total += job->progress->objects_total;
	v->preload.bytes_per_second += job->ended_ns ? 0 : job->progress->bytes_per_second;
	if (job->progress->state > LARDER__V1__JOB_PROGRESS__STATE__COMPLETE)
		v->unloaded = voice;
}

/* Stripes add up over the nodes that agree on their owners. What nodes cannot share counts for the node that has most. */
static void add_cached(struct view *v, const Larder__V1__DatasetStatus *s)
{
	if (!s->shown_version) /* it has no versions */
		v->cached_bytes = MAX(v->cached_bytes, s->cached_bytes);
	if (s->shown_version != v->version)
		return;
	if (!v->primary_bytes)
		v->placement = s->placement;
	v->primary_bytes += s->placement == v->placement ? s->primary_bytes : 0;
	v->unshared_bytes = MAX(v->unshared_bytes, s->unshared_bytes);
	v->cached_bytes = MAX(v->cached_bytes, MAX(s->content_bytes, v->primary_bytes + v->unshared_bytes));
}

/* Read errors that have healed do not keep a Dataset degraded. NULL: there is no other warning. */
static const char *current_warning(const Larder__V1__DatasetStatus *s)
{
	for (size_t i = 0; i < s->n_warnings; i++)
		if (i >= 64 || !(s->history_warnings >> i & 1))
			return s->warnings[i];
	return NULL;
}

static void hear(struct view *v, struct voice voice)
{
	const Larder__V1__DatasetStatus *s = voice.says;

	if (s->generation != v->kept->spec->generation)
		return; /* it may be of a former dataset of this name, whose versions had the same numbers */
	if (v->version && s->version == v->version)
		v->sized = voice;
	v->scheduled = next_sync_choose(v->scheduled, s, clock_wall_ns());
	add_cached(v, s);
	v->charged_bytes += s->charged_bytes;
	if (s->content_bytes && s->shown_version == v->version && v->holder_count < LENGTH(v->holders))
		v->holders[v->holder_count++] = voice;
	v->listed = MAX(v->listed, s->sync_objects);
	if (s->code && !v->failed.says)
		v->failed = voice;
	if (s->unreached[0] && !v->unreached.says)
		v->unreached = voice;
	if (s->n_failing && !v->unreadable.says)
		v->unreadable = voice;
	if (s->n_unmatched && s->version == v->version && !v->unmatched.says)
		v->unmatched = voice;
	if (current_warning(s) && !v->warned.says)
		v->warned = voice;
	hear_preload(v, voice);
}

static int look(const struct controller *c, const struct work *w, const Larder__V1__KeptDataset *kept,
		struct view *ret)
{
	CLEANUP(dataset_free) struct dataset *spec = NULL;
	int r = kept->spec ? dataset_from_message(kept->spec, &spec, NULL) : -EPROTO;

	if (r)
		return r;
	const uint64_t config = dataset_config_hash(spec);
	*ret = (struct view){.kept = kept,
			     .is_listed = kept->newest && kept->newest->config == config,
			     .is_outdated = kept->shown && kept->shown->config != config};
	if (kept->shown && (!spec->version || spec->version == kept->shown->version) &&
	    !(spec->version_tag[0] && ret->is_outdated))
		ret->version = kept->shown->version;
	for (const struct fleet_node *n = c->fleet.nodes; n < c->fleet.nodes + c->fleet.count; n++) {
		const struct voice voice = {n->member->name,
					    n->member->live ? fleet_dataset(n, &w->key) : NULL};
		ret->reports += n->member->live && n->report;
		if (voice.says)
			hear(ret, voice);
	}
	return 0;
}

/* ---- what is wrong ---- */

struct trouble {
	enum reason reason;
	char text[900];
};

static bool has_account_trouble(const struct controller *c, const char *home, const char *name,
				struct trouble *ret)
{
	char full[sizeof DATASET_ACCOUNT_PREFIX + DATASET_LABEL_MAX];
	const char *own = c->config->lease;

	(void)snprintf(full, sizeof full, DATASET_ACCOUNT_PREFIX "%s", name);
	const struct err *why = *name ? teller_secret_trouble(c->teller, home, full) : NULL;
	if (!why || why->code == -ERR_UNREACHABLE)
		return false;
	ret->reason = REASON_SecretUnavailable;
	if (why->code == -EACCES)
		(void)snprintf(
			ret->text, sizeof ret->text,
			"Larder may not act as service account %s; to allow it, run: kubectl -n %s create role "
			"larder-account-%s --verb=get,create --resource=serviceaccounts,serviceaccounts/token "
			"--resource-name=%s && kubectl -n %s create rolebinding larder-account-%s "
			"--role=larder-account-%s --serviceaccount=%.*s:larder-operator",
			name, home, name, name, home, name, name, (int)strcspn(own, "/"), own);
	else
		(void)snprintf(ret->text, sizeof ret->text, "service account %s/%s: %s", home, name,
			       why->code == -ENOENT ? "not found" : why->text);
	return true;
}

static bool has_secret_trouble(const struct controller *c, const struct work *w, struct trouble *ret)
{
	static const char *const fields[] = {"secretRef.name", "s3.caSecretRef.name"};
	const char *home = w->key.namespace_, *account = c->config->lease;

	json_for_each (source, json_at(w->object, "spec.sources")) {
		if (has_account_trouble(c, home, json_text(source, "serviceAccountName"), ret))
			return true;
		for (size_t i = 0; i < LENGTH(fields); i++) {
			const char *name = json_text(source, fields[i]);
			const struct err *why = *name ? teller_secret_trouble(c->teller, home, name) : NULL;
			if (!why || why->code == -ERR_UNREACHABLE)
				continue;
			ret->reason = REASON_SecretUnavailable;
			if (why->code == -EACCES)
				(void)snprintf(
					ret->text, sizeof ret->text,
					"Larder may not read Secret %s; to allow it, run: kubectl -n %s create rolebinding "
					"larder-credentials --clusterrole=larder-credentials --serviceaccount=%.*s:larder-operator",
					name, home, (int)strcspn(account, "/"), account);
			else if (why->code == -EPERM)
				(void)snprintf(
					ret->text, sizeof ret->text,
					"Secret %s: %s; kubectl -n %s label secret %s " KUBE_CREDENTIALS_LABEL
					"=",
					name, why->text, home, name);
			else
				(void)snprintf(
					ret->text, sizeof ret->text, "Secret %s/%s: %s", home, name,
					why->code == -ENOENT
						? "not found; create it with the label " KUBE_CREDENTIALS_LABEL
						: why->text);
			return true;
		}
	}
	return false;
}

static enum reason reason_of(int code)
{
	switch (-code) {
	case EACCES:
	case EPERM:
	case EKEYREJECTED:
		return REASON_SourceDenied;
	case ENOENT:
	case ENOTDIR:
		return REASON_SourceNotFound;
	case ENOMEDIUM:
		return REASON_SourceMounting;
	case ERR_UNREACHABLE:
	case ETIMEDOUT:
		return REASON_SourceUnreachable;
	default:
		return REASON_SourceFailed;
	}
}

/* Why the sources cannot be listed. */
static bool has_trouble(const struct controller *c, const struct work *w, const struct view *v,
			struct trouble *ret)
{
	if (has_secret_trouble(c, w, ret))
		return true;
	if (v->failed.says) {
		ret->reason = reason_of(v->failed.says->code);
		(void)snprintf(ret->text, sizeof ret->text, "node %s: %s", v->failed.node,
			       v->failed.says->message);
		return true;
	}
	*ret = (struct trouble){REASON_NoNodes, "no cache node is running; see kubectl get cachenodes"};
	return !c->fleet.live;
}

/* ---- conditions ---- */

static void tell_ready(struct status *s, const struct view *v, const struct trouble *t, const char *listing)
{
	if (v->version && json_number(s->json, "version") == v->version)
		status_condition(s, "Ready", true, REASON_Committed, "version %llu can be mounted",
				 (unsigned long long)v->version);
	else if (v->version && condition_holds(s->json, "Ready"))
		return; /* the next one, until a node has told its size */
	else if (!v->version && v->kept->newest && tag_name_check(v->kept->spec->version, NULL) == 0)
		status_condition(
			s, "Ready", false, REASON_VersionMissing, "the tag %s %s", v->kept->spec->version,
			v->kept->spec->tagged_version ? "is invalid, because the sources have changed"
						      : "does not exist");
	else if (!v->version && v->kept->newest)
		status_condition(s, "Ready", false, REASON_VersionMissing,
				 "version %s is not retained; the latest is %llu", v->kept->spec->version,
				 (unsigned long long)v->kept->newest->version);
	else
		status_condition(s, "Ready", false, t ? t->reason : REASON_Listing, "%s",
				 t ? t->text : listing);
}

static void tell_warm(struct status *s, const struct view *v, size_t live)
{
	const Larder__V1__JobProgress *failed = v->unloaded.says ? v->unloaded.says->preload->progress : NULL;
	char line[200];

	human_progress_line(&v->preload, line, sizeof line);
	if (!v->version || !condition_holds(s->json, "Ready"))
		status_condition(s, "Warm", false, REASON_DatasetNotReady, "there is no version yet");
	else if (!wants_preload(v->kept->spec))
		status_condition(s, "Warm", true, REASON_NoPreload, "no preload is requested");
	else if (failed)
		status_condition(
			s, "Warm", false, REASON_PreloadFailed, "node %s: %s", v->unloaded.node,
			failed->message[0]
				? failed->message
				: "some files could not be read; larder jobs on that node names them");
	else if (live && v->loaded == live && lacks_preloaded_bytes(v))
		status_condition(
			s, "Warm", false, REASON_Running,
			"part of the preloaded data is no longer cached: a node was lost, or it was evicted");
	else if (live && v->loaded == live)
		status_condition(s, "Warm", true, REASON_Done, "the preload is complete on every node");
	else
		status_condition(s, "Warm", false, REASON_Running, "%zu of %zu nodes are done; %s", v->loaded,
				 live, line);
}

static void tell_unreadable(struct status *s, struct voice voice)
{
	const Larder__V1__ReadError *first = voice.says->failing[voice.says->n_failing - 1];

	status_condition(s, "Degraded", true, REASON_ReadFailed,
			 "node %s cannot read \"%s\" of spec.sources[%u]%s: %s", voice.node, first->key,
			 first->source, voice.says->n_failing > 1 ? " and other objects" : "",
			 first->message);
}

static void tell_degraded(struct status *s, const struct view *v, const struct trouble *t)
{
	if (t && v->version)
		status_condition(s, "Degraded", true, t->reason, "%s", t->text);
	else if (v->version && v->unreached.says)
		status_condition(s, "Degraded", true, REASON_SourceUnreachable, "node %s: %s",
				 v->unreached.node, v->unreached.says->unreached);
	else if (v->unreadable.says)
		tell_unreadable(s, v->unreadable);
	else if (v->unmatched.says)
		status_condition(s, "Degraded", true, REASON_NothingMatches, "%s",
				 v->unmatched.says->unmatched[0]);
	else if (v->warned.says && !v->unreached.says)
		status_condition(s, "Degraded", true, REASON_SourceWarning, "node %s: %s", v->warned.node,
				 current_warning(v->warned.says));
	else
		status_condition(s, "Degraded", false, REASON_Healthy, "%s", "");
}

static void tell_conditions(const struct controller *c, const struct work *w, const struct view *v,
			    struct status *s)
{
	struct trouble trouble;
	const struct trouble *t = has_trouble(c, w, v, &trouble) ? &trouble : NULL;
	char listing[80], count[HUMAN_COUNT_MAX], time[JSON_TIME_MAX];

	(void)snprintf(listing, sizeof listing, "the sources are being listed: %s objects so far",
		       human_count(v->listed, count));
	tell_ready(s, v, t, listing);
	if (t || !v->is_listed)
		status_condition(s, "Synced", false, t ? t->reason : REASON_Listing, "%s",
				 t ? t->text : listing);
	else
		status_condition(s, "Synced", true, REASON_Listed,
				 "the last listing succeeded; version %llu was created at %s",
				 (unsigned long long)v->kept->newest->version,
				 json_time_format(v->kept->newest->committed_ns, false, time));
	tell_warm(s, v, c->fleet.live);
	tell_degraded(s, v, t);
	if (v->is_listed)
		status_no_condition(s, "Reconciling");
	else
		status_condition(s, "Reconciling", true, t ? t->reason : REASON_Listing, "%s",
				 t ? t->text : listing);
}

/* OnDemand has an empty version, which stays after a change of mode until the first listing ends. */
static bool totals_are_unknown(const struct view *v)
{
	const Larder__V1__Sync *sync = v->kept && v->kept->spec ? v->kept->spec->sync : NULL;

	return (sync && sync->mode == LARDER__V1__SYNC__MODE__ON_DEMAND) ||
	       (v->is_outdated && v->sized.says && !v->sized.says->files);
}

/* writable_report() sets the totals of a Scratch Dataset. They keep their last values while its data group has no leader. */
static void tell_sizes(struct status *s, const struct view *v, bool is_scratch)
{
	static const char *const totals[] = {"files", "bytes", "size", "cachedPercent"};

	if (v->sized.says)
		status_number(s, "version", v->version);
	if (totals_are_unknown(v)) {
		for (size_t i = 0; !is_scratch && i < LENGTH(totals); i++)
			cJSON_DeleteItemFromObjectCaseSensitive(s->json, totals[i]);
		status_number(s, "cachedBytes", v->charged_bytes);
		return;
	}
	if (v->sized.says) {
		status_number(s, "files", v->sized.says->files);
		status_number(s, "bytes", v->sized.says->bytes);
		status_size(s, "size", v->sized.says->bytes);
	}
	uint64_t bytes = json_number(s->json, "bytes"), cached = MIN(v->cached_bytes, bytes);
	if (!json_at(s->json, "bytes"))
		return;
	status_number(s, "cachedBytes", cached);
	status_number(s, "cachedPercent", human_percent(cached, bytes));
}

/* ---- asking ---- */

static void put_holders(struct status *s, const struct view *v)
{
	cJSON *list = cJSON_CreateArray();

	for (const struct voice *h = v->holders; h < v->holders + v->holder_count; h++)
		s->failed |= !json_put(
			list, NULL, json_make("{'node': $s, 'bytes': $u}", h->node, h->says->content_bytes));
	status_put(s, "holders", list);
}

/* The nodes that have their own copy of nearly all that is cached, one per line. The caller frees the text. */
static char *nodes_with_copies(const struct controller *c, const struct work *w, const struct view *v)
{
	char *names = mem_strdup("");

	for (const struct fleet_node *n = c->fleet.nodes; names && n < c->fleet.nodes + c->fleet.count; n++) {
		const Larder__V1__DatasetStatus *s = n->member->live ? fleet_dataset(n, &w->key) : NULL;
		if (!s || s->shown_version != v->version || s->content_bytes <= s->primary_bytes ||
		    s->content_bytes < v->cached_bytes / 10 * 9 ||
		    json_member(c->closed_nodes, n->member->name))
			continue;
		CLEANUP(free_str) char *before = names;
		names = mem_printf("%s%s\n", before, n->member->name);
	}
	return names;
}

/* The nodes that the masters name, without closed ones; further ones take their place.
 * As nodes_with_copies(); NULL after an error. */
static char *ask_homes(struct controller *c, struct work *w, uint64_t bytes)
{
	Larder__V1__HomesRequest q = LARDER__V1__HOMES_REQUEST__INIT;
	char *homes = mem_strdup("");
	size_t wanted = 0;

	q.dataset = w->dataset;
	q.bytes = bytes;
	for (q.replicas = 1; homes && !*homes && q.replicas <= PLACEMENT_REPLICAS_MAX; q.replicas *= 4) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;
		if (ask_masters(c, "Homes", &q.base, &larder__v1__homes_reply__descriptor, &reply, NULL) != 0)
			return mem_free(homes);
		const Larder__V1__HomesReply *is = (const void *)reply;
		if (!is->n_homes)
			break;
		wanted = wanted ? wanted : is->n_homes;
		for (size_t i = 0, found = 0; homes && i < is->n_homes && found < wanted; i++) {
			if (json_member(c->closed_nodes, is->homes[i]->node))
				continue;
			CLEANUP(free_str) char *before = homes;
			homes = mem_printf("%s%s\n", before, is->homes[i]->node);
			found++;
		}
	}
	return homes;
}

/* While no node has a copy, pods prefer the nodes that the masters name, so that they share the copy that arises there. */
static void find_homes(struct controller *c, struct work *w, const struct view *v, uint64_t bytes)
{
	CLEANUP(free_str) char *homes = nodes_with_copies(c, w, v);

	if (bytes && homes && !*homes) {
		(void)mem_free(homes);
		homes = ask_homes(c, w, bytes);
	}
	if (!homes || (w->memo->homes && strcmp(homes, w->memo->homes) == 0))
		return;
	(void)mem_free(w->memo->homes);
	w->memo->homes = TAKE(homes);
	c->nodes_are_due = true;
}

void health_tell_secrets(const struct controller *c, const struct work *w, struct status *s)
{
	struct trouble trouble;

	if (c->teller && has_secret_trouble(c, w, &trouble))
		status_condition(s, "Degraded", true, trouble.reason, "%s", trouble.text);
}

/* One that was ready is so without masters, too. */
static void tell_pending(const struct controller *c, const struct work *w, struct status *s)
{
	const cJSON *ready = condition_find(s->json, "Ready");
	const struct err *refusal = reconcile_refusal(c->reconcile, w->key.namespace_, w->key.name);
	const char *why = c->masters_away.code ? c->masters_away.text
			  : refusal            ? refusal->text
					       : "the request is in progress";

	if (!ready || json_is(ready, "reason", "Invalid") || json_is(ready, "reason", "Pending"))
		status_condition(s, "Ready", false, REASON_Pending,
				 "the masters have not accepted the Dataset yet: %s", why);
	else if (json_number(ready, "observedGeneration") != s->generation)
		status_condition(s, "Reconciling", true, REASON_Pending,
				 "the masters have not accepted this spec yet: %s", why);
}

void health_tell(struct controller *c, struct work *w, struct status *s)
{
	Larder__V1__DatasetsRequest q = LARDER__V1__DATASETS_REQUEST__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	struct view v;

	q.dataset = w->dataset;
	bool is_told =
		c->fleet.is_known && reconcile_has_told(c->reconcile, w->key.namespace_, w->key.name) &&
		ask_masters(c, "Datasets", &q.base, &larder__v1__datasets_reply__descriptor, &reply, NULL) ==
			0;
	const Larder__V1__DatasetsReply *kept = (const void *)reply;
	if (!is_told || !kept->n_datasets || look(c, w, kept->datasets[0], &v) != 0) {
		tell_pending(c, w, s);
		return;
	}
	tags_report(v.kept, s);
	pins_release(c, w, v.kept);
	if (v.kept->spec->write) {
		retention_record(s, v.kept->spec->write->namespace_id);
		accounts_reconcile(c, w, v.kept->spec->write->namespace_id);
	}
	/* A new operator has heard nothing for some seconds, which is not that nothing is cached. */
	if (v.reports == c->fleet.live || clock_wall_ns() - c->fleet.began_ns > RESYNC_NS / 4 ||
	    !condition_holds(s->json, "Ready")) {
		tell_sizes(s, &v, !json_at(w->object, "spec.sources"));
		put_holders(s, &v);
		tell_conditions(c, w, &v, s);
		next_sync_report(s, v.scheduled);
	} else {
		work_again(w, NS_PER_S);
	}
	find_homes(c, w, &v, json_number(s->json, "bytes"));
}
