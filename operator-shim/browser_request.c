#include "operator-shim/browser_request.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/access_keys.h"
#include "common/base/text.h"
#include "common/dataset/glob.h"
#include "common/kube/grant.h"

static bool is_among(const char *word, const char *const *words)
{
	while (*words && strcmp(*words, word) != 0)
		words++;
	return *words != NULL;
}

/* Copies the DNS label before the first of @ends. Returns what follows the label, or NULL if there is none. */
static const char *take_label(const char *text, const char *ends, char out[DATASET_LABEL_MAX + 1])
{
	size_t len = strcspn(text, ends);

	if (len > DATASET_LABEL_MAX)
		return NULL;
	memcpy(out, text, len);
	out[len] = 0;
	return dataset_label_valid(out) ? text + len : NULL;
}

static bool take_dataset(const char *text, char namespace_[DATASET_LABEL_MAX + 1])
{
	char name[DATASET_LABEL_MAX + 1];
	const char *rest = take_label(text, "/", namespace_);

	return rest && *rest && take_label(rest + 1, ":", name);
}

/* None of these names a file, an instance or another dataset, or takes the next argument as its value. */
static bool is_allowed_option(const char *word)
{
	static const char *const options[] = {
		"--output=text", "--output=json", "--long",    "--recursive", "--remove",
		"--retry",       "--force",       "--discard", "--delete",    NULL};

	return is_among(word, options) || text_after(word, "--after=") || text_after(word, "--seconds=") ||
	       text_after(word, "--node=");
}

/* A tag or a number. */
static bool is_version_operand(const char *command, const char *word)
{
	return is_among(command, (const char *const[]){"tag", "diff", NULL}) &&
	       (tag_name_check(word, NULL) == 0 || (*word && !word[strspn(word, "0123456789")]));
}

/* `top --namespace=NAME` shows what that namespace may see. */
static bool take_top(struct browser_request *q, size_t count)
{
	const char *name =
		count == 3 && strcmp(q->argv[1], "top") == 0 ? text_after(q->argv[2], "--namespace=") : NULL;

	if (!name || !take_label(name, "", q->namespace_))
		return false;
	q->argv[count] = "--raw";
	q->tenant = q->namespace_;
	q->volume = "";
	return true;
}

int browser_request_parse(const char *text, size_t len, struct browser_request *ret, struct err *err)
{
	static const char *const commands[] = {"ls",      "where",  "du",       "pending", "lost", "flush",
					       "profile", "doctor", "versions", "diff",    "tag",  NULL};
	size_t count = 1;

	*ret = (struct browser_request){.json = cJSON_ParseWithLength(text, len), .argv = {"larder"}};
	ret->token = json_text(ret->json, "token");
	json_for_each (arg, json_at(ret->json, "args")) {
		if (count > BROWSER_ARGS_MAX)
			return err_set(err, -EINVAL, "the request has more than %d arguments",
				       BROWSER_ARGS_MAX);
		if (count > 2 && !is_allowed_option(json_string(arg)) &&
		    !is_version_operand(ret->argv[1], json_string(arg)))
			return err_set(err, -EINVAL, "\"%.40s\" needs pods/exec in Larder's namespace",
				       json_string(arg));
		ret->argv[count++] = json_string(arg);
	}
	if (take_top(ret, count))
		return 0;
	if (count < 3 || !is_among(ret->argv[1], commands) || !take_dataset(ret->argv[2], ret->namespace_))
		return err_set(
			err, -EINVAL,
			"the request must name a command like ls or flush, and NAMESPACE/NAME[:/PATH]");
	(void)snprintf(ret->dataset, sizeof ret->dataset, "%.*s", (int)strcspn(ret->argv[2], ":"),
		       ret->argv[2]);
	ret->tenant = *json_text(ret->json, "tenant") ? json_text(ret->json, "tenant") : ret->namespace_;
	ret->volume = json_text(ret->json, "volume");
	if (!dataset_label_valid(ret->tenant) || (*ret->volume && !dataset_subdomain_valid(ret->volume)))
		return err_set(err, -EINVAL, "the request's tenant or volume is not a valid name");
	return 0;
}

int browser_check_review(const cJSON *review, const char *namespace_, struct err *err)
{
	char prefix[DATASET_LABEL_MAX + 32];

	(void)snprintf(prefix, sizeof prefix, "system:serviceaccount:%s:", namespace_);
	if (cJSON_IsTrue(json_at(review, "status.authenticated")) &&
	    json_lists(json_at(review, "status.audiences"), BROWSER_NAME) &&
	    text_after(json_text(review, "status.user.username"), prefix))
		return 0;
	return err_set(
		err, -EACCES,
		"the request needs a token of a service account in namespace %s, for the audience " BROWSER_NAME,
		namespace_);
}

static bool is_in_own_claim(const struct browser_request *q, const cJSON *volume)
{
	const char *directory = grant_claim_directory(volume, q->tenant);
	const char *path = text_after(q->argv[2] + strlen(q->dataset), ":/");
	const char *rest = directory && path ? text_after(path, directory) : NULL;

	return rest && (!*rest || *rest == '/') && access_path_is_plain(path) &&
	       !strpbrk(directory, GLOB_SPECIAL) &&
	       json_is(volume, "spec.csi.volumeAttributes." VOLUME_DATASET, q->dataset);
}

int browser_check_guest(const struct browser_request *q, const cJSON *review, const cJSON *grants,
			const cJSON *volume, struct err *err)
{
	static const char *const commands[] = {"ls", "where", "du", "flush", "profile", NULL};
	const char *colon = strrchr(json_text(review, "status.user.username"), ':');

	if (!is_among(q->argv[1], commands))
		return err_set(err, -EACCES, "%s needs the edit role in namespace %s, which owns the Dataset",
			       q->argv[1], q->namespace_);
	json_for_each (grant, grants)
		if (json_is(grant, "spec.dataset", q->dataset + strlen(q->namespace_) + 1) &&
		    grant_names(grant, q->tenant, colon ? colon + 1 : NULL) &&
		    (strcmp(q->argv[1], "flush") != 0 || json_is(grant, "spec.access", "ReadWrite")) &&
		    (!grant_is_for_claims(grant) || is_in_own_claim(q, volume)))
			return 0;
	return err_set(err, -EACCES, "no DatasetGrant lets namespace %s run %s on that path of %s", q->tenant,
		       q->argv[1], q->dataset);
}
