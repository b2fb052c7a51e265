#include "common/kube/objects.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/secret.h"

#define ACCOUNT_PREFIX "system:serviceaccount:"
#define POD_NAME       "authentication.kubernetes.io/pod-name"

static const cJSON *member(const cJSON *object, const char *name)
{
	return cJSON_IsObject(object) ? cJSON_GetObjectItemCaseSensitive(object, name) : NULL;
}

/* "" where it is no string. */
static const char *text_of(const cJSON *json)
{
	const char *text = cJSON_GetStringValue(json);

	return text ? text : "";
}

/* No deeper than the parser went, which has a limit. */
static void wipe(cJSON *json)
{
	for (; json; json = json->next) {
		if (json->valuestring)
			explicit_bzero(json->valuestring, strlen(json->valuestring));
		wipe(json->child);
	}
}

cJSON *kube_json_free(cJSON *json)
{
	wipe(json);
	cJSON_Delete(json);
	return NULL;
}

static int code_of(int status)
{
	switch (status) {
	case 404:
		return -ENOENT;
	case 403:
		return -EACCES;
	case 400:
	case 413:
	case 422:
		return -EINVAL;
	default:
		return -ERR_UNREACHABLE;
	}
}

int kube_answer_read(int status, const char *body, size_t len, cJSON **ret, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *json = cJSON_ParseWithLength(body, len);
	int r = code_of(status);

	if (status / 100 == 2 && cJSON_IsObject(json)) {
		*ret = TAKE(json);
		return 0;
	}
	if (status / 100 == 2)
		return err_set(err, r, "the API server's answer is no object in JSON");
	if (status == 401)
		return err_set(
			err, r,
			"the API server does not accept the token of this program's own service account");
	/* Of a request that it finds wrong it may repeat a part. */
	const char *words = r == -EINVAL ? "" : text_of(member(json, "message"));
	return err_set(err, r, "the API server answers %d%s%.300s", status, words[0] ? ": " : "", words);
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
	if (!is_token(token))
		return err_set(err, -EKEYREJECTED,
			       "the request has no token of a service account: one is at most %u letters, "
			       "digits, \"-\", \"_\" and \".\"",
			       KUBE_TOKEN_MAX);
	CLEANUP(kube_json_free)
	cJSON *review = cJSON_Parse("{\"apiVersion\":\"authentication.k8s.io/v1\",\"kind\":\"TokenReview\","
				    "\"spec\":{\"audiences\":[\"" KUBE_AUDIENCE "\"]}}");
	if (!cJSON_AddStringToObject(cJSON_GetObjectItemCaseSensitive(review, "spec"), "token", token))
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

static bool lists(const cJSON *list, const char *text)
{
	for (const cJSON *item = cJSON_IsArray(list) ? list->child : NULL; item; item = item->next)
		if (strcmp(text_of(item), text) == 0)
			return true;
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
	const cJSON *status = member(answer, "status"), *user = member(status, "user");
	const char *why = text_of(member(status, "error"));
	const char *name = text_of(cJSON_GetArrayItem(member(member(user, "extra"), POD_NAME), 0));
	struct kube_pod pod;

	if (!cJSON_IsTrue(member(status, "authenticated")))
		return err_set(err, -EKEYREJECTED, "the API server does not accept the token: %.300s",
			       why[0] && !repeats_token(why, token) ? why : "it is not valid");
	/* An authenticator that knows nothing of audiences names none. */
	if (!lists(member(status, "audiences"), KUBE_AUDIENCE))
		return err_set(err, -EKEYREJECTED, "the token is not for the audience \"" KUBE_AUDIENCE "\"");
	if (!read_account(text_of(member(user, "username")), &pod))
		return err_set(err, -EKEYREJECTED, "the token is not that of a service account");
	if (!dataset_subdomain_valid(name))
		return err_set(err, -EKEYREJECTED,
			       "the token of %s/%.253s is bound to no pod; those that the kubelet gives are",
			       pod.namespace_, pod.account);
	(void)snprintf(pod.name, sizeof pod.name, "%s", name);
	*ret = pod;
	return 0;
}

/* ---- Secrets ---- */

int kube_secret_read(const cJSON *answer, struct secret **ret, struct err *err)
{
	const cJSON *metadata = member(answer, "metadata"), *data = member(answer, "data");

	if (!member(member(metadata, "labels"), KUBE_CREDENTIALS_LABEL))
		return err_set(err, -EPERM,
			       "it lacks the label " KUBE_CREDENTIALS_LABEL ", which lets Larder use it");
	CLEANUP(secret_free) struct secret *s = mem_calloc(1, sizeof *s);
	int r = s ? secret_assign_name(s, true, text_of(member(metadata, "namespace")), err)
		  : err_set(err, -ENOMEM, "out of memory");
	if (!r)
		r = secret_assign_name(s, false, text_of(member(metadata, "name")), err);
	for (const cJSON *m = cJSON_IsObject(data) ? data->child : NULL; m && !r; m = m->next)
		r = secret_assign_base64(s, m->string, text_of(m), err);
	if (!r)
		r = secret_check(s, err);
	if (!r)
		*ret = TAKE(s);
	return r;
}
