/*
 * Authorize (docs/design/security.md). The call leaves the loop while the API server says whose the token is, and comes back as a
 * question about the state: so the grants that count are those of after the review, whichever master is asked.
 */
#include <errno.h>
#include <stdio.h>

#include "api/volume.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/kube/objects.h"
#include "common/master/masters.h"
#include "metadata/master/internal.h"
#include "metadata/state/fields.h"

/* A call that waits for the API server. */
struct review {
	struct service *service;
	struct rpc_call *call;
	const Larder__V1__AuthorizeRequest *request; /* lives as long as the call */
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
	if (!reads_all && !reads_claims)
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

static int give(struct ask *a, const struct state_view *v, struct err *err)
{
	const Larder__V1__AuthorizeRequest *q = a->request;
	Larder__V1__AuthorizeReply reply = LARDER__V1__AUTHORIZE_REPLY__INIT;
	struct capability c = {0};
	int r = decide(a, v, &c, err);

	if (!r)
		r = capability_sign(a->service->signer, &c, &reply.capability.data, &reply.capability.len);
	if (note(a->call, q->dataset, a->pod, r, err) != 0)
		return r;
	reply.expires_ns = c.expires_s * NS_PER_S;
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

static void on_review(void *arg, int status, cJSON *answer, const struct err *why)
{
	const struct review w = *(struct review *)arg;
	struct kube_pod pod;
	struct err err = {0};
	int r = status ? say_unreviewed(status, why, &err)
		       : kube_review_read(answer, w.request->token, &pod, &err);

	(void)kube_json_free(answer);
	(void)mem_free(arg);
	if (r)
		rpc_finish(w.call, note(w.call, w.request->dataset, NULL, r, &err), &err);
	else
		service_ask(w.service, w.call, w.request, &reviewed, &pod);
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
	struct review *w = mem_dup(&(struct review){a->service, a->call, q}, sizeof *w);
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
