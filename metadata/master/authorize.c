/*
 * Authorize (docs/design/security.md). The call leaves the loop while the API server says whose the token is, and comes back as a
 * question about the state: so the grants that count are those of after the review, whichever master is asked.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/kube/fill.h"
#include "common/kube/objects.h"
#include "common/master/masters.h"
#include "common/message.h"
#include "metadata/master/internal.h"
#include "metadata/state/fields.h"

/* A call that waits for the API server. */
struct review {
	struct service *service;
	struct kube *kube;
	struct rpc_call *call;
	const Larder__V1__AuthorizeRequest *request; /* lives as long as the call */
	struct kube_pod pod;                         /* once the token is reviewed */
};

/* Each decision is one line. @pod: NULL where nobody knows whose the token is. Returns @status. */
static int note(const struct rpc_call *call, const char *dataset, const struct kube_pod *pod, int status,
		const struct err *err)
{
	log_write(status ? LOG_WARN : LOG_INFO, status ? "pod access denied" : "pod access granted",
		  LOG_STR("dataset", dataset), LOG_STR("node", rpc_peer(call)->name),
		  LOG_STR("namespace", pod ? pod->namespace_ : ""),
		  LOG_STR("account", pod ? pod->account : ""), LOG_STR("pod", pod ? pod->name : ""),
		  status ? LOG_STR("why", err_words(err, status)) : NULL, NULL);
	return status;
}

/* ---- when it is known who asks ---- */

/* Who may not read a dataset is not told whether it is there. */
static int decide(const struct ask *a, const struct state_view *v, struct capability *ret, struct err *err)
{
	const Larder__V1__AuthorizeRequest *q = a->request;
	struct record d = {.kind = RECORD_DATASET, .name = slice_of(q->dataset)};
	const struct slice account = slice_of(a->pod->account);
	char claimant[sizeof GRANTEE_CLAIMS + sizeof a->pod->namespace_];

	(void)snprintf(claimant, sizeof claimant, GRANTEE_CLAIMS "%s", a->pod->namespace_);
	bool reads_all = query_may_read(v, d.name, slice_of(a->pod->namespace_), account);
	bool reads_claims = query_may_read(v, d.name, slice_of(claimant), account);
	if (!reads_all && reads_claims && !q->own_claim)
		return err_set(
			err, -EACCES,
			"namespace %s may mount only its own claims in %s; use a StorageClass whose subPath has "
			"${pv.name}, or ${pvc.namespace} as a directory",
			a->pod->namespace_, q->dataset);
	if (!reads_all && !reads_claims) /* resource_reports_no_grant() looks for this text */
		return err_set(
			err, -EACCES,
			"pods of service account %s/%.200s may not read %s; create a DatasetGrant in the dataset's namespace",
			a->pod->namespace_, a->pod->account, q->dataset);
	if (!query_get(v, &d))
		return err_set(err, -ENOENT, "there is no dataset %s", q->dataset);
	*ret = (struct capability){.first_version = d.dataset.version ? d.dataset.version : 1,
				   .last_version = d.dataset.version ? d.dataset.version : UINT64_MAX,
				   .rights = CAPABILITY_READ,
				   .expires_s = clock_wall_ns() / NS_PER_S + CAPABILITY_LIFE_S};
	if (query_may_write(v, d.name, slice_of(a->pod->namespace_), account) ||
	    (q->own_claim && query_may_write(v, d.name, slice_of(claimant), account)))
		ret->rights |= CAPABILITY_WRITE;
	(void)snprintf(ret->dataset, sizeof ret->dataset, "%s", q->dataset);
	(void)snprintf(ret->node, sizeof ret->node, "%s", rpc_peer(a->call)->name);
	return 0;
}

static const char *explain_unreadable(const struct kube_pod *pod)
{
	return pod->annotations_error == -EACCES ? "the masters' service account needs permission to get pods"
						 : err_text(pod->annotations_error);
}

/* Whether the pod's tag applies to this dataset: 1, 0, or a negative code with a message. */
static int wants_tag(const struct ask *a, const struct state_view *v, struct err *err)
{
	const Larder__V1__AuthorizeRequest *q = a->request;
	struct record d = {.kind = RECORD_DATASET, .name = slice_of(q->dataset)};
	struct record any_tag = {.kind = RECORD_TAG, .name = d.name};

	if (a->pod->annotations_error && query_next(v, RECORD_NAME, true, &any_tag))
		return err_set(err, -ERR_UNREACHABLE,
			       "%s has tags, and the pod's annotations cannot be read: %s", q->dataset,
			       explain_unreadable(a->pod));
	if (!a->pod->tag[0] || !query_get(v, &d))
		return 0;
	int r = dataset_can_have_tags(&d);
	if (!r && a->pod->is_tag_of_dataset)
		return err_set(
			err, -EINVAL,
			"the pod names a tag of %s, which has no versions because it is writable or OnDemand",
			q->dataset);
	if (r > 0 && tag_name_check(a->pod->tag, err) != 0)
		return err_wrap(err, -EINVAL, "the pod's annotation");
	return r;
}

/* The same for a pin, where the pod names no tag. A dataset without versions is not pinned. */
static int wants_pin(const struct ask *a, const struct state_view *v, struct err *err)
{
	const Larder__V1__AuthorizeRequest *q = a->request;
	struct record d = {.kind = RECORD_DATASET, .name = slice_of(q->dataset)};

	if (a->pod->pin == PIN_INVALID)
		return err_set(err, -EINVAL,
			       "the pod's annotation " ANNOTATION_PIN " must be \"true\" or \"false\"");
	if (a->pod->pin == PIN_FALSE || !query_get(v, &d))
		return 0;
	int r = a->pod->pin == PIN_TRUE ? 1 : dataset_pins_pods(&d);
	if (r > 0)
		r = dataset_can_have_tags(&d);
	if (r > 0 && a->pod->annotations_error)
		return err_set(err, -ERR_UNREACHABLE,
			       "%s has spec.volume.pin, and the pod cannot be read: %s", q->dataset,
			       explain_unreadable(a->pod));
	return r;
}

/* Hands reply->tag to the caller if the pod names a tag, or shares the pin of a Job. Its volume keeps its version if the tag
 * moves, so @c must allow any. */
static int add_tag(const struct ask *a, const struct state_view *v, struct capability *c,
		   Larder__V1__AuthorizeReply *reply, struct err *err)
{
	Larder__V1__Tag **ret = &reply->tag;
	char of_job[sizeof PIN_OF_JOB + sizeof a->pod->job];
	struct record tag;
	int r = wants_tag(a, v, err);

	if (!r)
		reply->pins = (r = wants_pin(a, v, err)) > 0;
	if (r <= 0)
		return r;
	c->first_version = 1;
	c->last_version = UINT64_MAX;
	if (reply->pins && !a->pod->job[0])
		return 0;
	(void)snprintf(of_job, sizeof of_job, PIN_OF_JOB "%s", a->pod->job);
	const struct slice name = slice_of(reply->pins ? of_job : a->pod->tag);
	if (!query_tag(v, slice_of(c->dataset), name, &tag))
		tag = (struct record){.name = slice_of(c->dataset), .second = name};
	*ret = tell_tag(v, &tag);
	if (!*ret)
		return -ENOMEM;
	const char *rest = text_after(c->dataset, a->pod->namespace_);
	if (tag.number || (rest && *rest == '/'))
		return 0;
	(void)mem_free((*ret)->guest);
	(*ret)->guest = mem_strdup(a->pod->namespace_); /* for the node, which may create the tag */
	return (*ret)->guest ? 0 : -ENOMEM;
}

static int give(struct ask *a, const struct state_view *v, struct err *err)
{
	const Larder__V1__AuthorizeRequest *q = a->request;
	Larder__V1__AuthorizeReply reply = LARDER__V1__AUTHORIZE_REPLY__INIT;
	struct capability c = {0};
	int r = decide(a, v, &c, err);

	if (!r)
		r = add_tag(a, v, &c, &reply, err);
	CLEANUP(message_free) ProtobufCMessage *tag = reply.tag ? &reply.tag->base : NULL;
	if (!r)
		r = capability_sign(a->service->signer, &c, &reply.capability.data, &reply.capability.len);
	if (note(a->call, q->dataset, a->pod, r, err) != 0)
		return r;
	reply.expires_ns = c.expires_s * NS_PER_S;
	reply.is_filled = q->filled_volume[0] != 0;
	ask_reply(a, &reply.base);
	(void)mem_free(reply.capability.data);
	return 0;
}

static const struct method reviewed = {.read = give};

/* ---- on the thread of the API server's client ---- */

/* None of that is the pod's fault, and another master may fare better. */
static int say_unreviewed(int status, const struct err *why, struct err *err)
{
	if (status == -ECANCELED)
		return err_set(err, -ERR_NOT_LEADER, "this master is shutting down; try another");
	return err_set(err, -ERR_UNREACHABLE, "the token cannot be reviewed: %s%s", err_words(why, status),
		       status == -EACCES
			       ? "; the masters' service account needs permission to create tokenreviews"
			       : "");
}

/* Masters that may not read pods still serve datasets without tags. */
static void on_pod(void *arg, int status, cJSON *answer, const struct err *why)
{
	struct review *w = arg;
	struct err err = {0};

	w->pod.annotations_error = status;
	kube_pod_read_tag(answer, strchr(w->request->dataset, '/') + 1, &w->pod);
	(void)kube_json_free(answer);
	if (status && status != -EACCES && status != -ENOENT) {
		int r = err_set(&err, -ERR_UNREACHABLE, "the pod's annotations cannot be read: %s",
				err_words(why, status));
		rpc_finish(w->call, note(w->call, w->request->dataset, &w->pod, r, &err), &err);
	} else {
		service_ask(w->service, w->call, w->request, &reviewed, &w->pod);
	}
	(void)mem_free(w);
}

/* The CSI driver gets no annotations from the kubelet. Takes @w on success. */
static int ask_for_pod(struct review *w, struct err *err)
{
	char path[sizeof w->pod.namespace_ + sizeof w->pod.name + 32];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/pods/%s", w->pod.namespace_, w->pod.name);
	return kube_start(w->kube, &(struct kube_request){.path = path, .timeout_ns = MASTERS_REVIEW_NS},
			  on_pod, w, err);
}

static void on_volume(void *arg, int status, cJSON *answer, const struct err *why)
{
	struct review *w = arg;
	struct err err = {0};
	int r = status ? err_set(&err, -ERR_UNREACHABLE, "cannot check whether the volume has its files: %s",
				 err_words(why, status))
		: fill_is_pending(answer)
			? err_set(&err, -EBUSY,
				  "the volume is still being filled from its dataSource; the claim's events show any problem")
			: ask_for_pod(w, &err);

	(void)kube_json_free(answer);
	if (!r)
		return;
	rpc_finish(w->call, r, &err);
	(void)mem_free(w);
}

/* A volume's attributes cannot change, so only its annotation says that it is filled. Takes @w on success. */
static int ask_for_volume(struct review *w, struct err *err)
{
	char path[KUBE_NAME_MAX + 32];

	if (!dataset_subdomain_valid(w->request->filled_volume))
		return err_set(err, -EINVAL, "\"%.200s\" is not the name of a PersistentVolume",
			       w->request->filled_volume);
	(void)snprintf(path, sizeof path, "/api/v1/persistentvolumes/%s", w->request->filled_volume);
	return kube_start(w->kube, &(struct kube_request){.path = path, .timeout_ns = MASTERS_REVIEW_NS},
			  on_volume, w, err);
}

static void on_review(void *arg, int status, cJSON *answer, const struct err *why)
{
	struct review *w = arg;
	struct err err = {0};
	int r = status ? say_unreviewed(status, why, &err)
		       : kube_review_read(answer, w->request->token, &w->pod, &err);

	(void)kube_json_free(answer);
	if (!r)
		r = w->request->filled_volume[0] ? ask_for_volume(w, &err) : ask_for_pod(w, &err);
	if (!r)
		return;
	rpc_finish(w->call, note(w->call, w->request->dataset, NULL, r, &err), &err);
	(void)mem_free(w);
}

/* ---- when the call comes ---- */

static int begin_review(struct ask *a, struct err *err)
{
	const Larder__V1__AuthorizeRequest *q = a->request;
	CLEANUP(kube_json_free) cJSON *body = NULL;
	struct slice name;

	if (!a->service->kube)
		return err_set(err, -ERR_UNSUPPORTED,
			       "this master has no API server to review tokens; start it with --kubernetes");
	int r = draft_dataset_name(q->dataset, &name, err);
	if (r)
		return r;
	r = kube_review_new(q->token, &body, err);
	if (r)
		return note(a->call, q->dataset, NULL, r, err);
	struct review *w = mem_dup(
		&(struct review){
			.service = a->service, .kube = a->service->kube, .call = a->call, .request = q},
		sizeof *w);
	const struct kube_request request = {
		.path = KUBE_REVIEWS, .body = body, .timeout_ns = MASTERS_REVIEW_NS};
	r = w ? kube_start(a->service->kube, &request, on_review, w, err) : -ENOMEM;
	if (r)
		(void)mem_free(w);
	else
		(void)ask_release(a);
	return r;
}

const struct method authorize = {.act = begin_review};

/* ---- Identify ---- */

#define LOGINS_MAX 32u /* anybody who reaches a gateway can cause one, and mounts must not wait behind them */

struct login {
	struct service *service;
	struct rpc_call *call;
	const Larder__V1__IdentifyRequest *request; /* lives as long as the call */
	struct kube_pod pod;                        /* once the token is reviewed */
};

/* Takes @l. */
static void end_login(struct login *l, int status, const char *namespace_uid, const struct err *err)
{
	Larder__V1__IdentifyReply reply = LARDER__V1__IDENTIFY_REPLY__INIT;

	l->service->logins--;
	reply.namespace_ = l->pod.namespace_;
	reply.account = l->pod.account;
	reply.namespace_uid = message_text(namespace_uid);
	if (status)
		rpc_finish(l->call, status, err);
	else
		rpc_reply(l->call, &reply.base);
	(void)mem_free(l);
}

static void on_login_namespace(void *arg, int status, cJSON *answer, const struct err *why)
{
	struct err err = {0};
	int r = status ? err_set(&err, -ERR_UNREACHABLE, "the masters cannot get the pod's namespace: %s",
				 err_words(why, status))
		       : 0;

	end_login(arg, r, json_text(answer, "metadata.uid"), &err);
	(void)kube_json_free(answer);
}

/* The keys are for this namespace, and not for a later one of its name. */
static void on_login_review(void *arg, int status, cJSON *answer, const struct err *why)
{
	struct login *l = arg;
	char path[sizeof l->pod.namespace_ + 32];
	struct err err = {0};
	int r = status ? say_unreviewed(status, why, &err)
		       : kube_review_read_for(KUBE_S3_AUDIENCE, answer, l->request->token, &l->pod, &err);

	(void)kube_json_free(answer);
	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s", l->pod.namespace_);
	if (!r)
		r = kube_start(l->service->kube,
			       &(struct kube_request){.path = path, .timeout_ns = MASTERS_REVIEW_NS},
			       on_login_namespace, l, &err);
	if (r)
		end_login(l, r, "", &err);
}

static int begin_login(struct ask *a, struct err *err)
{
	const Larder__V1__IdentifyRequest *q = a->request;
	struct service *s = a->service;
	CLEANUP(kube_json_free) cJSON *body = NULL;

	if (!s->kube)
		return err_set(err, -ERR_UNSUPPORTED,
			       "this master has no API server to review tokens; start it with --kubernetes");
	if (s->logins >= LOGINS_MAX)
		return err_set(err, -EAGAIN, "too many logins are in progress; try again");
	int r = kube_review_new_for(KUBE_S3_AUDIENCE, q->token, &body, err);
	if (r)
		return r;
	struct login *l = mem_dup(&(struct login){.service = s, .call = a->call, .request = q}, sizeof *l);
	const struct kube_request request = {
		.path = KUBE_REVIEWS, .body = body, .timeout_ns = MASTERS_REVIEW_NS};
	s->logins++;
	r = l ? kube_start(s->kube, &request, on_login_review, l, err) : -ENOMEM;
	if (!r) {
		(void)ask_release(a);
		return 0;
	}
	s->logins--;
	(void)mem_free(l);
	return r;
}

const struct method identify = {.act = begin_login};
