#include "operator-shim/cluster/warm_plan.h"

#include <errno.h>
#include <string.h>

#include "common/access_keys.h"
#include "common/base/mem.h"
#include "common/dataset/glob.h"
#include "common/source/hf/hub_names.h"
#include "operator-shim/cluster/resources.h"

#define BLANKS " \t\r\n"

/* Entries end at a line break, or at a comma outside braces. */
static size_t entry_length(const char *text)
{
	size_t len = 0;

	for (int depth = 0; text[len] && text[len] != '\n' && (text[len] != ',' || depth > 0); len++)
		depth += (text[len] == '{') - (text[len] == '}');
	while (len && strchr(BLANKS, text[len - 1]))
		len--;
	return len;
}

/* [TYPE/]OWNER/NAME[:PATTERN]. Returns the pattern, or NULL if @entry is no model. */
static const char *parse_model(const char *entry, struct hub_repo *ret)
{
	const char *type = hub_take_type(&entry);
	size_t len = strcspn(entry, ":");

	return *entry == '/' || !hub_repo_init(ret, type, entry, len) ? NULL
	       : entry[len]                                           ? entry + len + 1
								      : "**";
}

static int read_annotation(const cJSON *pod, bool has_models, cJSON *entries, struct err *err)
{
	const char *name = has_models ? ANNOTATION_MODELS : ANNOTATION_PATHS,
		   *text = resource_annotation(pod, name);
	struct hub_repo repo;

	for (size_t len; *(text += strspn(text, BLANKS ",")); text += len) {
		len = entry_length(text);
		CLEANUP(free_str) char *entry = mem_strndup(text, len);
		if (!entry)
			return -ENOMEM;
		const char *glob = has_models ? parse_model(entry, &repo) : *entry == '/' ? entry + 1 : NULL;
		if (!glob || glob_error(glob) || !access_path_is_plain(glob))
			return err_set(err, -EINVAL, "%s: \"%.200s\" is not %s", name, entry,
				       has_models ? "OWNER/NAME or OWNER/NAME:PATTERN"
						  : "an absolute path or pattern without . and ..");
		if (cJSON_GetArraySize(entries) == WARM_ENTRIES_MAX)
			return err_set(err, -EINVAL,
				       "a pod can name at most %d paths and models; use patterns",
				       WARM_ENTRIES_MAX);
		if (!json_put(entries, entry, cJSON_CreateFalse()))
			return -ENOMEM;
	}
	return 0;
}

int warm_entries_read(const cJSON *pod, cJSON *entries, struct err *err)
{
	int r = read_annotation(pod, false, entries, err);

	return r ? r : read_annotation(pod, true, entries, err);
}

/* Adds DIRECTORY/SUB_PATH/PATTERN, of which only the last part may have wildcards. False: out of memory. */
static bool add_glob(cJSON *globs, const char *directory, const char *sub_path, const char *pattern)
{
	size_t first = strlen(directory), second = strlen(sub_path);

	directory = glob_trim(directory, &first);
	sub_path = glob_trim(sub_path, &second);
	CLEANUP(free_str)
	char *path = mem_printf("%.*s%s%.*s", (int)first, directory, first && second ? "/" : "", (int)second,
				sub_path);
	CLEANUP(free_str) char *escaped = path ? glob_escape(path) : NULL;
	CLEANUP(free_str)
	char *glob = escaped ? mem_printf("%s%s%s", escaped, *escaped && *pattern ? "/" : "", pattern) : NULL;
	return glob && json_put(globs, glob, cJSON_CreateTrue());
}

/* The innermost mount of @container that has the absolute @path, and the rest of the path; or NULL. */
static const cJSON *find_mount(const cJSON *container, const char *path, const char **ret_rest)
{
	const cJSON *best = NULL;
	size_t longest = 0;

	path++;
	json_for_each (mount, json_at(container, "volumeMounts")) {
		size_t len = strlen(json_text(mount, "mountPath"));
		const char *at = glob_trim(json_text(mount, "mountPath"), &len);
		if (len > longest && strncmp(path, at, len) == 0 && (!path[len] || path[len] == '/')) {
			best = mount;
			longest = len;
		}
	}
	*ret_rest = path + longest + (path[longest] == '/');
	return best;
}

static const cJSON *repos_of(const cJSON *dataset)
{
	return json_at(json_first(json_at(dataset, "spec.sources")), "huggingFace.repos");
}

static const char *const container_lists[] = {"spec.initContainers", "spec.containers"};

static bool add_path(const struct warm_volume *v, cJSON *entry, cJSON *globs)
{
	for (size_t i = 0; i < LENGTH(container_lists); i++)
		json_for_each (container, json_at(v->pod, container_lists[i])) {
			const char *rest;
			const cJSON *mount = find_mount(container, entry->string, &rest);
			if (!mount || !json_is(mount, "name", v->name) || json_at(mount, "subPathExpr"))
				continue;
			entry->type = cJSON_True;
			if (!add_glob(globs, v->directory, json_text(mount, "subPath"), rest))
				return false;
		}
	return true;
}

static bool add_model(const struct warm_volume *v, cJSON *entry, cJSON *globs)
{
	struct hub_repo repo;
	const char *files = parse_model(entry->string, &repo);

	json_for_each (pattern, files && !*v->directory ? repos_of(v->dataset) : NULL)
		if (hub_repo_matches(&repo, json_string(pattern))) {
			CLEANUP(free_str) char *glob = mem_printf("snapshots/*/%s", files);
			entry->type = cJSON_True;
			return glob && add_glob(globs, repo.directory, "", glob);
		}
	return true;
}

/* Adds all that the containers see, except where they can write: that may be output, and of any size. */
static int add_mounts(const struct warm_volume *v, cJSON *globs, struct err *err)
{
	bool is_writable = json_at(v->dataset, "spec.write") && !v->read_only, skips = false;

	for (size_t i = 0; i < LENGTH(container_lists); i++)
		json_for_each (container, json_at(v->pod, container_lists[i]))
			json_for_each (mount, json_at(container, "volumeMounts")) {
				if (!json_is(mount, "name", v->name))
					continue;
				if (is_writable && !cJSON_IsTrue(json_at(mount, "readOnly")))
					skips = true;
				else if (!add_glob(globs, v->directory, json_text(mount, "subPath"), ""))
					return -ENOMEM;
			}
	if (skips && !*resource_annotation(v->pod, ANNOTATION_PATHS))
		return err_set(
			err, -ECANCELED,
			"volume %s is writable and was not loaded; mount it readOnly, or list the pod's input in " ANNOTATION_PATHS,
			v->name);
	return 0;
}

int warm_plan(const struct warm_volume *v, cJSON *entries, cJSON *globs, struct err *err)
{
	for (cJSON *entry = entries->child; entry; entry = entry->next)
		if (!(*entry->string == '/' ? add_path : add_model)(v, entry, globs))
			return -ENOMEM;
	int r = json_first(globs) ? 0 : add_mounts(v, globs, err);
	json_for_each (pattern, !r && json_member(globs, "") ? repos_of(v->dataset) : NULL)
		if (strpbrk(json_string(pattern), "*?"))
			return err_set(
				err, -ECANCELED,
				"the repositories %s of volume %s were not loaded; list the pod's models in " ANNOTATION_MODELS,
				json_string(pattern), v->name);
	return r;
}
