#include "cli/kubectl/operation.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "api/operation_fields.h"
#include "cli/commands.h"
#include "cli/output/terminal.h"
#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/dataset/fields.h"
#include "common/dataset/glob.h"

#define TTL_WATCHED_NS INT64_C(10000000000) /* under this it may be gone before a watch has seen its end */

enum {
#define X(id, ...) id,
	LOAD_FIELDS(X)
#undef X
};

static const int64_t most[] = {
#define X(id, path, type, fallback, min, max, ...) max,
	LOAD_FIELDS(X)
#undef X
};

/* ---- making ---- */

/* Takes @item. */
static int put(cJSON *object, const char *name, cJSON *item, struct err *err)
{
	return json_put(object, name, item) ? 0 : err_set(err, -ENOMEM, "out of memory");
}

/* Appends to the list of that @name, which is made when it is first needed. */
static int put_path(cJSON *spec, const char *name, const char *path, struct err *err)
{
	cJSON *list = cJSON_GetObjectItemCaseSensitive(spec, name), *item = json_make("$s", path);

	if (item && strcmp(json_string(item), path) != 0) {
		cJSON_Delete(item);
		return err_set(
			err, -EINVAL,
			"\"%.150s\" has bytes that Kubernetes cannot store; use a glob with ? for each",
			path);
	}
	return put(list ? list : cJSON_AddArrayToObject(spec, name), NULL, item, err);
}

static int put_globs(cJSON *spec, const char *path, struct err *err)
{
	char trimmed[PATH_MAX], below[PATH_MAX + 8], *globs[2];
	size_t len = strlen(path);

	while (len && path[len - 1] == '/')
		len--;
	if (len + sizeof "/**" > sizeof trimmed)
		return err_set(err, -EINVAL, "\"%.80s...\" is longer than a path can be", path);
	(void)snprintf(trimmed, sizeof trimmed, "%.*s", len ? (int)len : 2, len ? path : "**");
	if (glob_error(trimmed))
		return err_set(err, -EINVAL, "\"%.150s\": %s", path, glob_error(trimmed));
	int r = 0;
	for (size_t i = 0, count = path_globs(trimmed, below, globs); !r && i < count; i++)
		r = put_path(spec, "paths", globs[i], err);
	return r;
}

static int put_selection(cJSON *spec, const struct words *w, const struct path_list *list, struct err *err)
{
	int r = 0;

	if (list->count > (size_t)most[DL_LIST])
		return err_set(err, -EINVAL,
			       "--list has %zu paths, but the limit is %" PRId64
			       "; split the list, or use directories or globs",
			       list->count, most[DL_LIST]);
	for (size_t i = 0; !r && i < list->count; i++) {
		CLEANUP(free_str)
		char *path = mem_strndup((const char *)list->paths[i].data, list->paths[i].len);
		r = path ? put_path(spec, "list", path, err) : err_set(err, -ENOMEM, "out of memory");
	}
	for (size_t i = 0; !r && i < w->path_count; i++)
		r = put_globs(spec, w->paths[i], err);
	return r;
}

/* Of what kubectl's selectors can say, a map has only equality. */
static int put_selector(cJSON *spec, const char *text, struct err *err)
{
	static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./";
	CLEANUP(free_str) char *copy = mem_strdup(text);
	cJSON *labels = cJSON_AddObjectToObject(spec, "nodeSelector");
	int r = copy ? 0 : err_set(err, -ENOMEM, "out of memory");

	for (char *rest = copy, *key; !r && (key = strsep(&rest, ",")) != NULL;) {
		char *equals = key + strspn(key, allowed);
		if (equals == key || *equals != '=' || equals[1 + strspn(equals + 1, allowed)])
			return err_set(
				err, -EINVAL,
				"--node-selector \"%.150s\" must be labels with their values, like pool=gpu,zone=a",
				text);
		*equals = 0;
		r = put(labels, key, json_make("$s", equals + 1), err);
	}
	return r;
}

static int put_bandwidth(cJSON *spec, const char *text, struct err *err)
{
	uint64_t bytes;
	int r = options_bandwidth(text, &bytes, err);

	if (!r && bytes > (uint64_t)most[DL_BANDWIDTH])
		r = err_set(err, -EINVAL, "--bandwidth \"%.80s\" is too large; omit it for no limit", text);
	if (r || !bytes)
		return r;
	char quantity[32]; /* Kubernetes has no "B" or "/s" */
	(void)snprintf(quantity, sizeof quantity, "%.*s", (int)strcspn(text, "B/"), text);
	return put(spec, "bandwidth", json_make("$s", quantity), err);
}

static int put_backoff_limit(cJSON *spec, const char *text, struct err *err)
{
	uint64_t limit;

	if (number_parse(text, (uint64_t)most[DL_BACKOFF_LIMIT], &limit) != 0)
		return err_set(err, -EINVAL, "--backoff-limit \"%.80s\" must be a number from 0 to %" PRId64,
			       text, most[DL_BACKOFF_LIMIT]);
	return put(spec, "backoffLimit", json_make("$u", limit), err);
}

static int put_ttl(cJSON *spec, const struct words *w, struct err *err)
{
	const char *text = w->given[WORD_TTL] ? w->given[WORD_TTL] : PLUGIN_TTL_DEFAULT;
	int64_t ns;

	if (strcmp(text, "none") == 0)
		return 0;
	if (field_duration(text, &ns) != 0 || ns > most[DL_TTL])
		return err_set(
			err, -EINVAL,
			"--ttl \"%.80s\" must be a duration like 30s, 10m or 1h30m, of at most ten years, or none",
			text);
	if (ns < TTL_WATCHED_NS && !w->given[WORD_DETACH])
		return err_set(
			err, -EINVAL,
			"with --ttl %.80s the object may be deleted before its result is seen; use 10s or more, or "
			"--detach",
			text);
	return put(spec, "ttlAfterFinished", json_make("$s", text), err);
}

/* Puts @prefix and a slash before each item of @list. */
static bool put_below(cJSON *list, const char *prefix)
{
	for (cJSON *item = list ? list->child : NULL; item; item = item->next) {
		CLEANUP(free_str)
		char *path = mem_printf("%s/%s", prefix, item->valuestring + strspn(item->valuestring, "/"));

		if (!path || !cJSON_SetValuestring(item, path))
			return false;
	}
	return true;
}

int operation_aim_at(cJSON *object, const char *dataset, const char *directory, struct err *err)
{
	cJSON *spec = cJSON_GetObjectItemCaseSensitive(object, "spec");
	cJSON *globs = cJSON_GetObjectItemCaseSensitive(spec, "paths"),
	      *list = cJSON_GetObjectItemCaseSensitive(spec, "list");
	CLEANUP(free_str) char *literal = glob_escape(directory);
	int r = put(spec, "dataset", json_make("$s", dataset), err);

	if (r || !*directory)
		return r;
	if (!globs && !list)
		return put_path(spec, "list", directory, err);
	return literal && put_below(globs, literal) && put_below(list, directory)
		       ? 0
		       : err_set(err, -ENOMEM, "out of memory");
}

int operation_make(const struct words *w, const struct path_list *list, cJSON **ret, struct err *err)
{
	char prefix[NAME_LABEL_MAX + 2];

	(void)snprintf(prefix, sizeof prefix, "%s-", w->dataset);
	cJSON *object = json_make(
		"{'apiVersion': 'larder.dev/v1alpha1', 'kind': $s, 'metadata': {'generateName': $s},"
		" 'spec': {'dataset': $s}}",
		w->verb == VERB_load ? "DataLoad" : "DataEvict", prefix, w->dataset);
	cJSON *spec = cJSON_GetObjectItemCaseSensitive(object, "spec");
	int r = spec ? put_selection(spec, w, list, err) : err_set(err, -ENOMEM, "out of memory");

	if (!r && w->given[WORD_NODE_SELECTOR])
		r = put_selector(spec, w->given[WORD_NODE_SELECTOR], err);
	if (!r && w->given[WORD_BANDWIDTH])
		r = put_bandwidth(spec, w->given[WORD_BANDWIDTH], err);
	if (!r && w->given[WORD_BACKOFF_LIMIT])
		r = put_backoff_limit(spec, w->given[WORD_BACKOFF_LIMIT], err);
	if (!r)
		r = put_ttl(spec, w, err);
	if (r)
		cJSON_Delete(object);
	else
		*ret = object;
	return r;
}

/* ---- its status ---- */

const char *operation_kind(const cJSON *object)
{
	return json_is(object, "kind", "DataLoad") ? "dataload" : "dataevict";
}

int operation_outcome(const cJSON *object)
{
	const cJSON *status = json_at(object, "status");

	if (condition_holds(status, "Complete"))
		return EXIT_GOOD;
	if (!condition_holds(status, "Failed"))
		return -1;
	return json_number(status, "objectsDone") ? EXIT_PARTLY : EXIT_FAILED;
}

const char *operation_progress(const cJSON *object, char out[OPERATION_LINE_MAX])
{
	const cJSON *status = json_at(object, "status");
	const struct human_progress h = {.objects_done = json_number(status, "objectsDone"),
					 .objects_total = json_number(status, "objects"),
					 .objects_failed = json_number(status, "objectsFailed"),
					 .bytes_done = json_number(status, "bytesDone"),
					 .bytes_total = json_number(status, "bytes"),
					 .bytes_per_second = json_number(status, "bytesPerSecond")};
	bool is_load = json_is(object, "kind", "DataLoad");
	char done[HUMAN_COUNT_MAX], all[HUMAN_COUNT_MAX], bytes[16];

	out[0] = 0;
	bytes_format(is_load ? h.bytes_done : json_number(status, "bytesFreed"), bytes);
	(void)human_count(h.objects_done, done);
	if (operation_outcome(object) >= 0)
		(void)snprintf(out, OPERATION_LINE_MAX, "%s, %s %s",
			       human_amount(h.objects_done, "file").text, bytes,
			       is_load ? "cached" : "evicted");
	else if (h.objects_total && is_load)
		human_progress_line(&h, out, OPERATION_LINE_MAX);
	else if (h.objects_total)
		(void)snprintf(out, OPERATION_LINE_MAX, "%s of %s files (%u%%), %s evicted", done,
			       human_count(h.objects_total, all),
			       human_percent(h.objects_done, h.objects_total), bytes);
	return out;
}

void operation_print_failures(FILE *out, const char *before, const cJSON *object)
{
	uint64_t failed = json_number(object, "status.objectsFailed"), named = 0;

	json_for_each (f, json_at(object, "status.failures")) {
		const char *message = json_text(f, "message"), *key = json_text(f, "key");
		char http[32] = "";
		if (json_number(f, "httpStatus") && !strstr(message, "HTTP "))
			(void)snprintf(http, sizeof http, "HTTP %" PRIu64 ": ", json_number(f, "httpStatus"));
		term_line(out, "%s/%s: %s%s (%s%s%snode %s)", before, json_text(f, "path"), http, message,
			  *key ? "key " : "", key, *key ? ", " : "", json_text(f, "node"));
		named++;
	}
	if (failed > named)
		term_line(out, "%sand %" PRIu64 " more", before, failed - named);
}
