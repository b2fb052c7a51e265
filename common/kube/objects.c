#include "common/kube/objects.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/mem.h"
#include "common/dataset/secret.h"
#include "common/kube/json.h"

#define ACCOUNT_PREFIX "system:serviceaccount:"
#define POD_NAME       "authentication.kubernetes.io/pod-name"
#define NODE_NAME      "authentication.kubernetes.io/node-name"

static int code_of(int status)
{
	switch (status) {
	case 404:
		return -ENOENT;
	case 403:
		return -EACCES;
	case 409:
		return -ERR_CONFLICT;
	case 410:
		return -ESTALE;
	case 400:
	case 413:
	case 422:
		return -EINVAL;
	default:
		return -ERR_UNREACHABLE;
	}
}

/* @json: a Status, if the API server itself has answered. */
static int say_refused(int status, const cJSON *json, struct err *err)
{
	const cJSON *cause = cJSON_GetArrayItem(json_at(json, "details.causes"), 0);
	int r = code_of(status);

	if (status / 100 == 2)
		return err_set(err, r, "the API server's response is not a JSON object");
	if (status == 401)
		return err_set(
			err, r,
			"the API server does not accept the token of this program's own service account");
	/* Of a request that it finds wrong it may repeat a part. */
	const char *words = r == -EINVAL ? json_text(cause, "field") : json_text(json, "message");
	return err_set(err, r, "the API server answers %d%s%.300s", status,
		       !words[0]      ? ""
		       : r == -EINVAL ? " about "
				      : ": ",
		       words);
}

int kube_answer_read(int status, const char *body, size_t len, cJSON **ret, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *json = cJSON_ParseWithLength(body, len);

	if (status / 100 != 2 || !cJSON_IsObject(json))
		return say_refused(status, json, err);
	*ret = TAKE(json);
	return 0;
}

void kube_answer_explain(int status, const char *body, size_t len, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *json = cJSON_ParseWithLength(body, len);

	if (*json_text(json, "message"))
		(void)err_set(err, -EINVAL, "the API server answers %d: %s", status,
			      json_text(json, "message"));
}

int kube_event_read(const char *line, size_t len, cJSON **ret, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *json = cJSON_ParseWithLength(line, len);
	const cJSON *object = json_at(json, "object");

	if (!cJSON_IsObject(object))
		return say_refused(200, NULL, err);
	if (json_is(json, "type", "ERROR"))
		return say_refused((int)MIN(json_number(object, "code"), 999u), object, err);
	*ret = TAKE(json);
	return 0;
}

/* ---- TokenReview ---- */

/* RFC 7515, 7.1 */
static bool is_token(const char *token)
{
	size_t len = strspn(token, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.");

	return len > 0 && len <= KUBE_TOKEN_MAX && !token[len];
}

int kube_review_new(const char *token, cJSON **ret, struct err *err)
{
	return kube_review_new_for(KUBE_AUDIENCE, token, ret, err);
}

int kube_review_new_for(const char *audience, const char *token, cJSON **ret, struct err *err)
{
	if (!is_token(token))
		return err_set(
			err, -EKEYREJECTED,
			"the request has no valid service account token (at most %u letters, digits, \"-\", \"_\" and"
			" \".\")",
			KUBE_TOKEN_MAX);
	CLEANUP(kube_json_free)
	cJSON *review = json_make("{'apiVersion': 'authentication.k8s.io/v1', 'kind': 'TokenReview',"
				  " 'spec': {'audiences': [$s], 'token': $s}}",
				  audience, token);
	if (!review)
		return err_set(err, -ENOMEM, "out of memory");
	*ret = TAKE(review);
	return 0;
}

/* The API server passes on what its authenticators say, and those may be anybody's. */
static bool repeats_token(const char *words, const char *token)
{
	for (size_t len; *token; token += len + (token[len] != 0)) {
		len = strcspn(token, ".");
		if (len && memmem(words, strlen(words), token, MIN(len, (size_t)16)))
			return true;
	}
	return false;
}

/* "system:serviceaccount:NAMESPACE:NAME" */
static bool read_account(const char *user, struct kube_pod *ret)
{
	if (strncmp(user, ACCOUNT_PREFIX, strlen(ACCOUNT_PREFIX)) != 0)
		return false;
	user += strlen(ACCOUNT_PREFIX);
	size_t len = strcspn(user, ":");
	if (len > DATASET_LABEL_MAX || !user[len] || !dataset_subdomain_valid(user + len + 1))
		return false;
	(void)snprintf(ret->namespace_, sizeof ret->namespace_, "%.*s", (int)len, user);
	(void)snprintf(ret->account, sizeof ret->account, "%s", user + len + 1);
	return dataset_label_valid(ret->namespace_);
}

int kube_review_read(const cJSON *answer, const char *token, struct kube_pod *ret, struct err *err)
{
	return kube_review_read_for(KUBE_AUDIENCE, answer, token, ret, err);
}

int kube_review_read_for(const char *audience, const cJSON *answer, const char *token, struct kube_pod *ret,
			 struct err *err)
{
	const cJSON *status = json_member(answer, "status"), *user = json_member(status, "user");
	const char *why = json_string(json_member(status, "error"));
	const char *name =
		json_string(cJSON_GetArrayItem(json_member(json_member(user, "extra"), POD_NAME), 0));
	const char *node =
		json_string(cJSON_GetArrayItem(json_member(json_member(user, "extra"), NODE_NAME), 0));
	struct kube_pod pod = {0};

	if (!cJSON_IsTrue(json_member(status, "authenticated")))
		return err_set(err, -EKEYREJECTED, "the API server does not accept the token: %.300s",
			       why[0] && !repeats_token(why, token) ? why : "it is not valid");
	/* An authenticator that knows nothing of audiences names none. */
	if (!json_lists(json_member(status, "audiences"), audience))
		return err_set(err, -EKEYREJECTED, "the token is not for the audience \"%s\"", audience);
	if (!read_account(json_string(json_member(user, "username")), &pod))
		return err_set(err, -EKEYREJECTED, "the token is not that of a service account");
	if (!dataset_subdomain_valid(name))
		return err_set(
			err, -EKEYREJECTED,
			"the token of %s/%.253s is not bound to a pod; use a token issued by the kubelet",
			pod.namespace_, pod.account);
	(void)snprintf(pod.name, sizeof pod.name, "%s", name);
	(void)snprintf(pod.node, sizeof pod.node, "%s", dataset_subdomain_valid(node) ? node : "");
	*ret = pod;
	return 0;
}

void kube_pod_read_tag(const cJSON *pod, const char *name, struct kube_pod *ret)
{
	const cJSON *annotations = json_at(pod, "metadata.annotations");
	char key[sizeof ANNOTATION_TAG_OF + DATASET_LABEL_MAX];

	(void)snprintf(key, sizeof key, ANNOTATION_TAG_OF "%s", name);
	ret->is_tag_of_dataset = json_member(annotations, key) != NULL;
	(void)snprintf(ret->tag, sizeof ret->tag, "%s",
		       json_string(json_member(annotations, ret->is_tag_of_dataset ? key : ANNOTATION_TAG)));
	const char *pin = json_string(json_member(annotations, ANNOTATION_PIN));
	ret->pin = !*pin                       ? PIN_UNSET
		   : strcmp(pin, "true") == 0  ? PIN_TRUE
		   : strcmp(pin, "false") == 0 ? PIN_FALSE
					       : PIN_INVALID;
	json_for_each (owner, json_at(pod, "metadata.ownerReferences"))
		if (json_is(owner, "apiVersion", "batch/v1") && json_is(owner, "kind", "Job") &&
		    cJSON_IsTrue(json_member(owner, "controller")))
			(void)snprintf(ret->job, sizeof ret->job, "%s", json_text(owner, "uid"));
}

/* ---- Secrets ---- */

int kube_secret_read(const cJSON *answer, struct secret **ret, struct err *err)
{
	const cJSON *metadata = json_member(answer, "metadata"), *data = json_member(answer, "data");

	if (!json_member(json_member(metadata, "labels"), KUBE_CREDENTIALS_LABEL))
		return err_set(err, -EPERM,
			       "it lacks the label " KUBE_CREDENTIALS_LABEL ", which lets Larder use it");
	CLEANUP(secret_free) struct secret *s = mem_calloc(1, sizeof *s);
	int r = s ? secret_assign_name(s, true, json_string(json_member(metadata, "namespace")), err)
		  : err_set(err, -ENOMEM, "out of memory");
	if (!r)
		r = secret_assign_name(s, false, json_string(json_member(metadata, "name")), err);
	const cJSON *first = cJSON_IsObject(data) ? data->child : NULL;
	struct secret_survey survey = {0};
	for (const cJSON *m = first; m; m = m->next)
		if (*json_string(m))
			secret_survey_add(&survey, m->string);
	for (const cJSON *m = first; m && !r; m = m->next)
		if (!secret_survey_ignores(&survey, m->string, !*json_string(m)))
			r = secret_assign_base64(s, m->string, json_string(m), err);
	if (!r)
		r = secret_check(s, err);
	if (!r)
		*ret = TAKE(s);
	return r;
}
