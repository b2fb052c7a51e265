#include "common/dataset/write_patterns.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/glob.h"

/* Of all patterns that are applied to each written file, once their braces are expanded. */
#define ALTERNATIVES_MAX   320u
#define EXPANDED_BYTES_MAX 8192u

/* The same files as namespace_is_commit_file() selects without patterns. */
static char default_commit_files[] =
	"**/{_SUCCESS,_metadata,_common_metadata,.metadata,.snapshot_metadata,commit_success.txt,"
	"_CHECKPOINT_METADATA,checkpoint,latest,LATEST,latest_checkpointed_iteration.txt,trainer_state.json,"
	"version-hint.text,_latest.manifest,*.index,*.index.json,*.metadata.json,"
	"{_delta_log,_versions,.hoodie,_spark_metadata}/**}";

static char default_stream_files[] =
	"**/{*.log,*.out,*.err,log,log.txt,logs.txt,stdout,stderr,stdout.txt,stderr.txt,"
	"*.log.[0-9],log[_-]*.txt,*[_-]log.txt,{log,logs}/*.txt,"
	"metrics.csv,metrics.jsonl,events.out.tfevents.*,*.wandb}";

/* Half of such a file is useless, and the libraries that write them close them. */
static char default_atomic_files[] =
	"**/*{.pt,.pth,.pth.tar,.ckpt,.safetensors,.gguf,.distcp,.npy,.npz,.pkl,.h5,.keras,.msgpack,model*.bin}";

/* ---- limits ---- */

struct cost {
	size_t alternatives, bytes;
};

static bool exceeds_limits(void *ctx, const char *alternative)
{
	struct cost *sum = ctx;

	sum->bytes += strlen(alternative);
	return ++sum->alternatives > ALTERNATIVES_MAX || sum->bytes > EXPANDED_BYTES_MAX;
}

static int add_cost(struct cost *sum, const char *field, const struct dataset_list *list, struct err *err)
{
	for (size_t i = 0; i < list->count; i++)
		if (glob_each_alternative(list->items[i], exceeds_limits, sum))
			return err_set(
				err, -EINVAL,
				"%s is too large: with their braces expanded, a writable Dataset can have %u patterns "
				"of %u bytes in all; use wildcards instead of listing names",
				field, ALTERNATIVES_MAX, EXPANDED_BYTES_MAX);
	return 0;
}

int dataset_check_pattern_limits(const struct dataset *d, struct err *err)
{
	const struct {
		enum field_id id;
		const struct dataset_list *list;
	} fields[] = {{F_WRITE_SCOPES, &d->write.scopes},
		      {F_WRITE_COMMIT_DIRECTORIES, &d->write.commit_directories},
		      {F_WRITE_COMMIT_FILES, &d->write.commit_files},
		      {F_WRITE_STREAM_FILES, &d->write.stream_files},
		      {F_WRITE_ATOMIC_FILES, &d->write.atomic_files}};
	struct cost sum = {0};
	int r = 0;

	for (size_t i = 0; !r && i < LENGTH(fields); i++) {
		const struct field *f = field_get(fields[i].id);
		r = fields[i].list->count > (size_t)f->max
			    ? err_set(err, -EINVAL, "%s has more than %d patterns", f->path, (int)f->max)
			    : add_cost(&sum, f->path, fields[i].list, err);
	}
	for (size_t i = 0; !r && d->write.enabled && i < d->freshness.rule_count; i++)
		r = add_cost(&sum, "spec.freshness.rules", &d->freshness.rules[i].paths, err);
	return r;
}

/* ---- resolving ---- */

struct resolution {
	const char *defaults; /* NULL: the list has scopes, not files */
	struct dataset_list list;
};

/* The length of @pattern without its final "**" components. */
static size_t scope_length(const char *pattern)
{
	for (size_t len = strlen(pattern);;) {
		size_t end = len - (len && pattern[len - 1] == '/');
		if (end < 2 || memcmp(pattern + end - 2, "**", 2) != 0 ||
		    (end > 2 && pattern[end - 3] != '/'))
			return len;
		len = end - MIN(end, (size_t)3);
	}
}

static bool needs_change(void *resolution, const char *alternative)
{
	const struct resolution *r = resolution;
	size_t len = strlen(alternative);

	return r->defaults ? alternative[len - 1] == '/' : scope_length(alternative) < len;
}

/* True if memory is exhausted. The root is always a scope, so "**" adds nothing. */
static bool add_changed(void *resolution, const char *alternative)
{
	struct resolution *r = resolution;
	CLEANUP(free_str)
	char *pattern = r->defaults
				? mem_printf("%s%s", alternative, needs_change(r, alternative) ? "**" : "")
				: mem_strndup(alternative, scope_length(alternative));

	return !pattern || (!glob_error(pattern) && dataset_list_add(&r->list, pattern, SIZE_MAX) != 0);
}

static int resolve(struct dataset_list *list, const char *defaults)
{
	struct resolution r = {.defaults = defaults};
	bool failed = false, wants_defaults = false;

	for (size_t i = 0; !failed && i < list->count; i++) {
		const char *pattern = list->items[i];
		if (defaults && strcmp(pattern, PATTERNS_DEFAULTS) == 0)
			wants_defaults = true;
		else if (glob_each_alternative(pattern, needs_change, &r))
			failed = glob_each_alternative(pattern, add_changed, &r);
		else
			failed = dataset_list_add(&r.list, pattern, SIZE_MAX) != 0;
	}
	if (failed || (wants_defaults && dataset_list_add(&r.list, defaults, SIZE_MAX) != 0)) {
		dataset_list_done(&r.list);
		return -ENOMEM;
	}
	dataset_list_done(list);
	*list = r.list;
	return 0;
}

int write_patterns_resolve(struct dataset *d)
{
	int r = resolve(&d->write.commit_files, default_commit_files);

	if (!r)
		r = resolve(&d->write.stream_files, default_stream_files);
	if (!r)
		r = resolve(&d->write.atomic_files, default_atomic_files);
	return r ? r : resolve(&d->write.scopes, NULL);
}

static bool matches(struct glob_cache *cache, struct dataset_list list, const char *path, size_t len)
{
	return glob_cache_match(cache, list.items, list.count, path, len);
}

static size_t copy_in_lower_case(char to[GLOB_MAX + 1], const char *text)
{
	size_t len = strnlen(text, GLOB_MAX);

	for (size_t i = 0; i < len; i++)
		to[i] = (char)tolower((unsigned char)text[i]);
	to[len] = '\0';
	return len;
}

bool write_patterns_match_stream(const struct dataset *d, struct glob_cache *cache, const char *path)
{
	const struct dataset_list defaults = {.items = (char *[]){default_stream_files}, .count = 1};

	return matches(cache, d->write.stream_files.count ? d->write.stream_files : defaults, path,
		       strlen(path));
}

bool write_patterns_match_atomic(const struct dataset *d, const char *path)
{
	const struct dataset_list list =
		d->write.atomic_files.count
			? d->write.atomic_files
			: (struct dataset_list){.items = (char *[]){default_atomic_files}, .count = 1};
	char lower[GLOB_MAX + 1], pattern[GLOB_MAX + 1];
	size_t len = copy_in_lower_case(lower, path);

	for (size_t i = 0; i < list.count; i++) {
		(void)copy_in_lower_case(pattern, list.items[i]);
		if (glob_match(list.items[i], path, strlen(path)) ||
		    (!glob_error(pattern) && glob_match(pattern, lower, len)))
			return true;
	}
	return false;
}

bool write_patterns_match_line_records(const char *path)
{
	static const char *const suffixes[] = {".jsonl", ".ndjson", ".csv", ".tsv", ".txt"};
	const char *suffix = strrchr(path, '.');

	for (size_t i = 0; suffix && i < LENGTH(suffixes); i++)
		if (strcmp(suffix, suffixes[i]) == 0)
			return true;
	return false;
}

struct dataset_list write_patterns_commit_files(const struct dataset *d, bool *ret_has_defaults)
{
	static char *defaults[] = {default_commit_files};
	const struct dataset_list list = d->write.commit_files.count
						 ? d->write.commit_files
						 : (struct dataset_list){.items = defaults, .count = 1};

	*ret_has_defaults = strcmp(list.items[list.count - 1], default_commit_files) == 0;
	return list;
}

/* ---- warnings ---- */

static bool find_mistake(void *ret_advice, const char *alternative)
{
	const char **advice = ret_advice;
	size_t len = strlen(alternative);
	const char *p = glob_trim(alternative, &len), *end = p + len;

	if (strstr(p, ", ") || strstr(p, "*,") || *p == ' ')
		*advice =
			"matches only names with that comma or space; make each pattern an item of the list";
	if (*alternative == '+' || *alternative == '!')
		*advice = "matches only names that begin with that character; there is no negation, "
			  "and the only special item is " PATTERNS_DEFAULTS " in a list of files";
	for (size_t n; p < end; p += n + (p[n] != '\0')) {
		n = strcspn(p, "/");
		if (n <= 2 && strncmp(p, "..", n) == 0)
			*advice = "matches nothing, because no path has . or .. in it";
	}
	return *advice != NULL;
}

static bool ends_in_any_depth(UNUSED void *ctx, const char *alternative)
{
	return scope_length(alternative) < strlen(alternative);
}

char *write_patterns_warning(const struct dataset *d)
{
	const struct {
		const char *name;
		struct dataset_list list;
	} fields[] = {{"scopes", d->write.scopes},
		      {"commitDirectories", d->write.commit_directories},
		      {"commitFiles", d->write.commit_files},
		      {"streamFiles", d->write.stream_files},
		      {"atomicFiles", d->write.atomic_files}};
	const char *advice = NULL;

	for (size_t f = 0; f < LENGTH(fields); f++)
		for (size_t i = 0; i < fields[f].list.count; i++)
			if (glob_each_alternative(fields[f].list.items[i], find_mistake, (void *)&advice))
				return mem_printf("spec.write.%s: \"%.100s\" %s", fields[f].name,
						  fields[f].list.items[i], advice);
	for (size_t i = 0; i < d->write.commit_directories.count; i++)
		if (glob_each_alternative(d->write.commit_directories.items[i], ends_in_any_depth, NULL))
			return mem_printf(
				"spec.write.commitDirectories: \"%.100s\" matches the directories inside a checkpoint, "
				"and not the checkpoint; leave out the final **",
				d->write.commit_directories.items[i]);
	return NULL;
}

/* The length of the deepest directory above @path that @list matches, or 0. */
static int matching_directory(struct glob_cache *cache, struct dataset_list list, const char *path)
{
	for (const char *slash = strrchr(path, '/'); slash;
	     slash = memrchr(path, '/', (size_t)(slash - path)))
		if (matches(cache, list, path, (size_t)(slash - path)))
			return (int)(slash - path);
	return 0;
}

/* Directories are often named like default files, such as "latest" or "log". */
static char *warn_of_directory(struct glob_cache *cache, const char *field, struct dataset_list list,
			       const char *defaults, const char *path)
{
	if (!list.count || matches(cache, list, path, strlen(path)))
		return NULL;
	list.count -= strcmp(list.items[list.count - 1], defaults) == 0;
	int len = matching_directory(cache, list, path);
	return len ? mem_printf("spec.write.%s matches the directory %.*s, but not the files in it; "
				"to include them, end the pattern with a slash",
				field, len, path)
		   : NULL;
}

/* Warns if @scope would cover @path without its first components, which are then probably the mount point. */
static char *warn_of_mount_point(char *scope, const char *path)
{
	for (char *rest = scope; *scope == '/' && (rest = strchr(rest + 1, '/'));)
		if (!strchr(GLOB_SPECIAL, rest[1]) &&
		    matching_directory(NULL, (struct dataset_list){.items = &rest, .count = 1}, path))
			return mem_printf(
				"spec.write.scopes: \"%.100s\" does not cover %s; patterns start at the "
				"root of the Dataset, so leave out the mount point",
				scope, path);
	return NULL;
}

/* Warns if the commit file @path lies beside directories that are scopes whatever their names. */
static char *warn_of_split_job(const struct dataset *d, struct glob_cache *cache, const char *path,
			       const char *name)
{
	if (!d->write.scopes.count || !matches(cache, d->write.scopes, path, strlen(path)) ||
	    !matches(cache, write_patterns_commit_files(d, &(bool){false}), path, strlen(path)))
		return NULL;
	return mem_printf(
		"spec.write.scopes gives each directory in /%.*s a scope of its own, so one can be deleted while the stored "
		"%s still names it; name the directory of the job instead",
		(int)(name - path), path, name);
}

static char *warn_of_depth(struct glob_cache *cache, const char *field, struct dataset_list list,
			   const char *path, const char *name)
{
	return list.count && name != path && matches(cache, list, name, strlen(name)) &&
			       !matches(cache, list, path, strlen(path))
		       ? mem_printf("spec.write.%s matches %s, but not %s; "
				    "to match in every directory, begin the pattern with **/",
				    field, name, path)
		       : NULL;
}

char *write_patterns_warning_for(const struct dataset *d, struct glob_cache *cache, const char *path)
{
	int scope_len = matching_directory(cache, d->write.scopes, path);
	int commit_len = scope_len ? matching_directory(cache, d->write.commit_directories, path) : 0;

	if (commit_len && commit_len <= scope_len)
		return mem_printf(
			"spec.write.scopes gives the commit directory %.*s a scope of its own, so an older one can be "
			"deleted before it is stored; name the directory of the job instead",
			commit_len, path);
	char *text =
		warn_of_directory(cache, "commitFiles", d->write.commit_files, default_commit_files, path);
	for (size_t i = 0; !text && !scope_len && i < d->write.scopes.count; i++)
		text = warn_of_mount_point(d->write.scopes.items[i], path);
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	text = text ? text : warn_of_split_job(d, cache, path, name);
	text = text ? text : warn_of_depth(cache, "streamFiles", d->write.stream_files, path, name);
	text = text ? text : warn_of_depth(cache, "atomicFiles", d->write.atomic_files, path, name);
	text = text ? text
		    : warn_of_directory(cache, "atomicFiles", d->write.atomic_files, default_atomic_files,
					path);
	return text ? text
		    : warn_of_directory(cache, "streamFiles", d->write.stream_files, default_stream_files,
					path);
}
