/*
 * Sync requests. When a Dataset's annotation differs from status.sync.request, the masters get a sync job, and its outcome becomes
 * status.sync. The job's owner is derived from the object, so a new leader finds the job and does not start a second one.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "operator-shim/cluster/internal.h"

#define POLL_NS   (500 * NS_PER_MS)
#define RETRY_NS  (5 * NS_PER_S)
#define OWNER_MAX (sizeof "sync-" + HASH256_HEX)

/* The previous outcome is part of it, so that going back to an earlier value is a new request. */
static void name_owner(const struct work *w, const char *request, char out[OWNER_MAX])
{
	const char *uid = json_text(w->object, "metadata.uid"),
		   *previous = json_text(w->object, "status.sync.request"),
		   *completed = json_text(w->object, "status.sync.completionTime");
	const struct hash_part parts[] = {{uid, strlen(uid)},
					  {request, strlen(request)},
					  {previous, strlen(previous)},
					  {completed, strlen(completed)}};
	const struct hash256 hash = hash256_of_parts(parts, LENGTH(parts));
	char hex[HASH256_HEX];

	hash256_hex(&hash, hex);
	(void)snprintf(out, OWNER_MAX, "sync-%s", hex);
}

static int start_job(struct controller *c, struct work *w, char *owner, bool lists_only)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	int r = operations_cancel_job(c, w, NULL); /* of a superseded request: a Dataset has one at a time */

	spec.kind = LARDER__V1__JOB_SPEC__KIND__SYNC;
	spec.namespace_ = w->key.namespace_;
	spec.dataset = w->key.name;
	spec.owner = owner;
	spec.lists_only = lists_only;
	q.spec = &spec;
	if (!r)
		r = ask_masters(c, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, &reply, NULL);
	if (!r)
		w->memo->job = ((const Larder__V1__AddJobReply *)(const void *)reply)->job;
	return r;
}

/* Secrets are polled, but a sync that follows a change of keys must use the new ones. */
static bool refresh_secrets(struct controller *c, const struct work *w)
{
	json_for_each (source, json_at(w->object, "spec.sources")) {
		const char *name = json_text(source, "secretRef.name");

		if (*name && (!c->teller || !teller_refresh_secret(c->teller, w->key.namespace_, name)))
			return false;
	}
	return true;
}

static void put_outcome(struct status *s, const char *request, const Larder__V1__ClusterJob *job)
{
	const Larder__V1__JobProgress none = LARDER__V1__JOB_PROGRESS__INIT,
				      *result = job->result ? job->result : &none;
	bool complete = job->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	char time[JSON_TIME_MAX];
	const char *message = complete ? (result->changed ? "created a new version" : "found no changes")
			      : result->message[0] ? result->message
						   : "the sync was cancelled";

	status_put(
		s, "sync",
		json_make("{'request': $s, 'result': $s, 'version': $u, 'message': $s, 'completionTime': $s}",
			  request, complete ? "Complete" : "Failed", result->version, message,
			  json_time_format(job->ended_ns, false, time)));
}

void sync_reconcile(struct controller *c, struct work *w, struct status *s)
{
	/* By json_make(), so that it equals what the status will contain. */
	CLEANUP(kube_json_free)
	cJSON *value = json_make(
		"$s", json_string(json_member(json_at(w->object, "metadata.annotations"), ANNOTATION_SYNC)));
	CLEANUP(message_free) ProtobufCMessage *found = NULL;
	const char *request = json_string(value);
	char owner[OWNER_MAX];

	if (!*request || json_is(w->object, "status.sync.request", request) ||
	    !reconcile_has_told(c->reconcile, w->key.namespace_, w->key.name))
		return;
	name_owner(w, request, owner);
	int r = operations_find_job(c, w, owner, &found, NULL);
	const Larder__V1__ClusterJob *job = (const void *)found;
	if (!r && !job)
		r = refresh_secrets(c, w) ? start_job(c, w, owner, strstr(request, SYNC_LISTS_ONLY) != NULL)
					  : -EAGAIN;
	if (job && job->ended_ns)
		put_outcome(s, request, job);
	else
		work_again(w, r ? RETRY_NS : POLL_NS);
}

void sync_before_deletion(struct controller *c, struct work *w)
{
	char owner[] = "sync-before-deletion";

	if (!w->memo->flushed)
		w->memo->flushed = start_job(c, w, owner, false) == 0;
}
