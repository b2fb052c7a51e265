#include "operator-shim/browser_request.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/access_keys.h"
#include "common/base/text.h"
#include "common/dataset/glob.h"
#include "common/kube/fill.h"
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

	return rest && *rest && take_label(rest + 1, "@:", name);
}

/* None of these names a file, an instance or another dataset, or takes the next argument as its value. */
static bool is_allowed_option(const char *word)
{
	static const char *const options[] = {
		"--output=text", "--output=json", "--long",    "--recursive", "--remove",
		"--retry",       "--force",       "--discard", "--delete",    NULL};

	return is_among(word, options) || text_after(word, "--after=") || text_after(word, "--seconds=") ||
	       text_after(word, "--node=") || text_after(word, "--bandwidth=");
}

static bool is_version_operand(const char *command, const char *word)
{
	if (strcmp(command, "diff") == 0)
		return when_has_form(word);
	return strcmp(command, "tag") == 0 &&
	       (tag_name_check(word, NULL) == 0 || (*word && !word[strspn(word, "0123456789")]));
}

static bool is_in_namespace(const char *operand, const char *namespace_)
{
	char its[DATASET_LABEL_MAX + 1];

	return operand && take_dataset(operand, its) && strcmp(its, namespace_) == 0;
}

/* Checks the arguments of cp, undelete or snapshot after the one at @first, which names a Dataset. A target must name the same
 * namespace, because one without a namespace is in "default". */
static int check_copy(const struct browser_request *q, size_t first, struct err *err)
{
	static const char *const flags[] = {"--output=text", "--output=json", "--recursive", "--consistent",
					    "--yes",         "--merge",       "--dry-run",   NULL};

	if (first == 3 && !dataset_label_valid(q->argv[2]))
		return err_set(err, -EINVAL, "\"%.40s\" is not an action of larder snapshot", q->argv[2]);
	for (size_t i = first + 1; q->argv[i]; i++) {
		const char *word = q->argv[i];
		/* After DATASET@NAME, the next operand is the target. */
		bool is_name =
			first == 3 && i == 4 && *word != '-' && q->argv[first][strlen(q->dataset)] != '@';
		if (is_name && !snapshot_handle_accepts(word))
			return err_set(
				err, -EINVAL,
				"\"%.130s\" is not a valid name for a snapshot; use up to %d letters, digits, \".\", \"_\" "
				"and \"-\", starting with a letter or digit",
				word, (int)HANDLE_NAME_MAX);
		if (!is_name && !is_among(word, flags) && !text_after(word, "--at=") &&
		    !text_after(word, "--policy=") && !text_after(word, "--path=") &&
		    !is_in_namespace(text_after(word, "--to="), q->namespace_) &&
		    !is_in_namespace(word, q->namespace_))
			return err_set(err, -EINVAL, "\"%.40s\" needs pods/exec in Larder's namespace", word);
	}
	return 0;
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

static bool has_only_options(const struct browser_request *q, size_t from, size_t count)
{
	while (from < count && is_allowed_option(q->argv[from]))
		from++;
	return from == count;
}

int browser_request_parse(const char *text, size_t len, struct browser_request *ret, struct err *err)
{
	static const char *const commands[] = {"ls",    "where",   "du",     "pending",  "lost",
					       "flush", "profile", "doctor", "versions", "diff",
					       "tag",   "stat",    "load",   NULL};
	size_t count = 1;

	*ret = (struct browser_request){.json = cJSON_ParseWithLength(text, len), .argv = {"larder"}};
	ret->token = json_text(ret->json, "token");
	ret->wants_stderr = cJSON_IsTrue(json_at(ret->json, "stderr"));
	json_for_each (arg, json_at(ret->json, "args")) {
		if (count > BROWSER_ARGS_MAX)
			return err_set(err, -EINVAL, "the request has more than %d arguments",
				       BROWSER_ARGS_MAX);
		if (count == 1)
			ret->is_copy = is_among(json_string(arg),
						(const char *const[]){"cp", "undelete", "snapshot", NULL});
		if (count > 2 && !ret->is_copy && !is_allowed_option(json_string(arg)) &&
		    !is_version_operand(ret->argv[1], json_string(arg)))
			return err_set(err, -EINVAL, "\"%.40s\" needs pods/exec in Larder's namespace",
				       json_string(arg));
		ret->argv[count++] = json_string(arg);
	}
	if (take_top(ret, count))
		return 0;
	size_t first = ret->is_copy && strcmp(ret->argv[1], "snapshot") == 0 ? 3 : 2;
	if (count <= first || (!ret->is_copy && !is_among(ret->argv[1], commands)) ||
	    !take_dataset(ret->argv[first], ret->namespace_))
		return err_set(
			err, -EINVAL,
			"the request must name a command like ls or flush, and NAMESPACE/NAME[:/PATH]");
	(void)snprintf(ret->dataset, sizeof ret->dataset, "%.*s", (int)strcspn(ret->argv[first], "@:"),
		       ret->argv[first]);
	/* After a state or a path, diff would take its next operand for another Dataset. */
	if (strcmp(ret->argv[1], "diff") == 0 && strcmp(ret->argv[first], ret->dataset) != 0 &&
	    !has_only_options(ret, first + 1, count))
		return err_set(
			err, -EINVAL,
			"a diff of a path between two earlier states needs pods/exec; leave out the path");
	ret->tenant = *json_text(ret->json, "tenant") ? json_text(ret->json, "tenant") : ret->namespace_;
	ret->volume = json_text(ret->json, "volume");
	if (!dataset_label_valid(ret->tenant) || (*ret->volume && !dataset_subdomain_valid(ret->volume)))
		return err_set(err, -EINVAL, "the request's tenant or volume is not a valid name");
	return ret->is_copy ? check_copy(ret, first, err) : 0;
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
	char dataset[DATASET_FULL_MAX];

	return rest && (!*rest || *rest == '/') && access_path_is_plain(path) &&
	       !strpbrk(directory, GLOB_SPECIAL) && kube_volume_dataset(volume, dataset, sizeof dataset) &&
	       strcmp(dataset, q->dataset) == 0;
}

int browser_check_guest(const struct browser_request *q, const cJSON *review, const cJSON *grants,
			const cJSON *volume, struct err *err)
{
	static const char *const commands[] = {"ls", "stat", "where", "du", "flush", "profile", NULL};
	const char *colon = strrchr(json_text(review, "status.user.username"), ':');

	if (!is_among(q->argv[1], commands))
		return err_set(err, -EACCES, "%s needs the edit role in namespace %s, which owns the Dataset",
			       q->argv[1], q->namespace_);
	if (q->argv[2][strlen(q->dataset)] == '@') /* a grant does not reach what has been deleted */
		return err_set(err, -EACCES,
			       "@WHEN needs the edit role in namespace %s, which owns the Dataset",
			       q->namespace_);
	json_for_each (grant, grants)
		if (json_is(grant, "spec.dataset", q->dataset + strlen(q->namespace_) + 1) &&
		    grant_names(grant, q->tenant, colon ? colon + 1 : NULL) &&
		    (strcmp(q->argv[1], "flush") != 0 || json_is(grant, "spec.access", "ReadWrite")) &&
		    (grant_opens_dataset(grant) || is_in_own_claim(q, volume)))
			return 0;
	return err_set(err, -EACCES, "no DatasetGrant lets namespace %s run %s on that path of %s", q->tenant,
		       q->argv[1], q->dataset);
}
