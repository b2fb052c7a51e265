/*
 * Access to the store, its names for objects, and its health.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/write/mirror/private.h"
#include "common/dataset/stores.h"
#include "common/manifest/name.h"
#include "common/source/kind.h"
#include "common/source/store_profile.h"
#include "common/source/versions.h"
#include "common/source/web/response.h"

bool store_is_failing(const struct volume *v)
{
	return clock_mono_ns() < v->mirror->failing_until_ns &&
	       volume_totals(v).expired_ns == v->mirror->expired_at_failure_ns;
}

void store_note_failure(struct volume *v)
{
	v->mirror->expired_at_failure_ns = volume_totals(v).expired_ns;
	v->mirror->failing_until_ns = clock_mono_ns() + STALL_TIMEOUT_NS;
}

void store_note_probe(struct volume *v, const NsTotals *totals)
{
	if (totals->conditions_enforced)
		v->mirror->enforcing_store = totals->probed_store;
}

bool store_enforces_conditions(struct volume *v)
{
	uint64_t config;

	return node_dataset_current_spec(v->dataset, &config)->source_count &&
	       v->mirror->enforcing_store == config;
}

int store_key_of(const char *path, char ret[NS_PATH_MAX + 1], struct err *err)
{
	size_t len = strnlen(path, NS_PATH_MAX);
	bool beside;

	if (!len || name_to_key(path, len - (path[len - 1] == '/'), ret, &len, &beside) != 0)
		return err_set(err, -EINVAL, "%s is not the path of an object", path);
	return 0;
}

int store_file_of(struct volume *v, const NsObject *object, struct store_file *ret, struct err *err)
{
	ret->id = (struct peer_request){
		.key = ret->key, .validator = ns_validator(object), .size = object->size};
	int r = store_key_of(object->path, ret->key, err);
	return r ? r : node_dataset_identify(v->dataset, &ret->id, err);
}

struct version_search {
	const char *key;
	uint64_t size;
	struct validator etag, found;
};

/* The versions of the key itself come first. */
static int match_version(void *search, const struct source_version *version)
{
	struct version_search *s = search;

	if (version->key_len != strlen(s->key))
		return -ENOENT;
	if (version->is_deletion || version->size != s->size || !validator_equal(&version->etag, &s->etag))
		return 0;
	s->found = s3_any_version_validator(version->id, version->id_len);
	return 1;
}

int store_find_version(struct volume *v, const struct source_writer *w, const char *key,
		       const NsObject *object, struct validator *ret)
{
	struct version_search s = {.key = key, .size = object->size, .etag = ns_validator(object)};
	struct err err = {0};

	int r = volume_spec(v)->sources->kind == SOURCE_S3
			? source_each_version(w, key, match_version, &s, &err)
			: 0;
	*ret = s.found;
	return r < 0 ? r : s.found.len ? 0 : -ENOENT;
}

int store_writer(struct volume *v, struct source_writer *ret, struct err *err)
{
	uint64_t config;
	const struct dataset *spec = node_dataset_current_spec(v->dataset, &config);

	if (!spec->source_count || spec->write.namespace_id != v->channel->dataset)
		return err_set(err, -EROFS, "the dataset has no store");
	*ret = (struct source_writer){.cancel = &v->stopping,
				      .timeout_ns = spec->sources[0].timeout_ns,
				      .defaults = &spec->write.defaults,
				      .records_fd = &v->records_fd};
	int r = node_dataset_source(v->dataset, config, 0, &ret->source, err);
	if (!r && v->mirror->enforcing_store == config)
		source_trust_conditions(ret->source);
	return r;
}

void store_writer_serve(struct source_writer *w, const struct source_caller *caller)
{
	w->caller = caller;
	w->awaits_credentials = caller && caller->until_ns;
}

struct source_condition store_condition(const NsObject *known)
{
	const struct validator validator = known ? ns_validator(known) : (struct validator){0};

	return (struct source_condition){!known                             ? SOURCE_IF_ABSENT
					 : validator.kind == VALIDATOR_NONE ? SOURCE_IF_ANY
									    : SOURCE_IF_MATCH,
					 validator};
}

int64_t volume_written_ns(const struct volume *v, int64_t time_ns)
{
	const struct dataset *spec = volume_spec(v);

	return spec->source_count && spec->sources->kind == SOURCE_S3 ? time_ns : 0;
}

/* MinIO trims the white space around each name, and then refuses "." and "..". */
static bool has_padded_dots(const char *path)
{
	static const char space[] = " \t\n\v\f\r";

	for (const char *name = path; name; name = strchr(name, '/')) {
		name += *name == '/';
		const char *dots = name + strspn(name, space), *end = dots + strspn(dots, ".");
		if (end > dots && end - dots <= 2 && strchr("/", end[strspn(end, space)]))
			return true;
	}
	return false;
}

int volume_check_new_path(struct volume *v, const char *path)
{
	const struct dataset *spec = volume_spec(v);
	size_t len = path ? strlen(path) : 0;

	if (!len || !spec->source_count)
		return 0;
	if (name_is_marked(path, len) || strstr(path, SOURCE_TEMPORARY_PREFIX) ||
	    strstr(path, NS_SPILL_PREFIX) || strstr(path, NS_KEPT_PREFIX) || ns_is_marker(path) ||
	    ns_is_in_previous_copy(path) || (has_padded_dots(path) && store_lists_empty_prefixes(v)))
		return -EINVAL;
	return dataset_store_check_path(spec->sources[0].kind, path);
}

bool store_lists_empty_prefixes(struct volume *v)
{
	struct source_writer writer;

	return store_writer(v, &writer, NULL) == 0 &&
	       source_capabilities(writer.source) & SOURCE_LISTS_EMPTY_PREFIXES;
}

bool store_probe_empty_prefixes(struct volume *v)
{
	struct source_writer writer;

	if (store_writer(v, &writer, NULL) != 0)
		return false;
	writer.timeout_ns = MIN(writer.timeout_ns, REFRESH_TIMEOUT_NS);
	source_probe_prefixes(&writer);
	return source_capabilities(writer.source) & SOURCE_LISTS_EMPTY_PREFIXES;
}

enum previous_place store_previous_place(const struct source_object *marker)
{
	struct tag_fields tag;

	if (marker->size)
		return PREVIOUS_BESIDE;
	return tag_parse(marker->tag, &tag) && !tag.inode && tag.version == MARKER_TAG_INSIDE
		       ? PREVIOUS_INSIDE
		       : PREVIOUS_NOWHERE;
}
