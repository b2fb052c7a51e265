/*
 * The calls of write.h on single objects and directories.
 */
#include <stdio.h>
#include <sys/random.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/link_object.h"
#include "common/source/web/web.h"
#include "common/source/write/description.h"
#include "common/source/write/driver.h"
#include "common/source/write/repeats.h"

enum { METADATA_BYTES_MAX = 2048, CONTENT_TYPE_MAX = 1024, FIELD_BYTES_MAX = 12 << 10 };
#define HAS_DATA   "the object has data, so it is no directory marker"
#define CLEANUP_NS (2 * NS_PER_S)
#define AGE_ERROR_NS \
	(3 * NS_PER_S) /* an age is the difference of two rounded times, and takes a while to arrive */

int write_fail(const struct write_job *job, int code, const char *why)
{
	return err_set(job->err, code, "%.80s: %.200s: %s", job->writer->source->label, job->key,
		       why ? why : err_text(code));
}

bool source_is_refusal(int code)
{
	static const int refusals[] = {EACCES, EPERM,  EROFS,  ENOSPC,  EDQUOT, EFBIG,     ENAMETOOLONG,
				       EINVAL, EILSEQ, ENOENT, ENOTDIR, EISDIR, EOPNOTSUPP};

	for (size_t i = 0; i < LENGTH(refusals); i++)
		if (code == -refusals[i])
			return true;
	return false;
}

int write_after_change(const struct write_job *job, int rc)
{
	return source_is_refusal(rc) ? err_wrap(job->err, -EIO, "the change was made, but not confirmed")
				     : rc;
}

struct source_writer write_cleanup_writer(const struct source_writer *w)
{
	return (struct source_writer){
		.source = w->source, .timeout_ns = CLEANUP_NS, .records_fd = w->records_fd};
}

void write_temporary_name(char ret[WRITE_NAME_SIZE])
{
	uint8_t bytes[12];
	char hex[2 * sizeof bytes + 1];
	ssize_t got = getrandom(bytes, sizeof bytes, 0);

	CHECK(got == sizeof bytes);
	hex_encode(bytes, sizeof bytes, hex);
	(void)snprintf(ret, WRITE_NAME_SIZE, SOURCE_TEMPORARY_PREFIX "%s", hex);
}

/* ---- validation ---- */

/* Servers and proxies may resolve "." and "..", which would lead out of the source's prefix. */
static bool has_plain_components(const char *key)
{
	for (;;) {
		size_t len = strcspn(key, "/");
		if ((len <= 2 && strspn(key, ".") == len) || source_is_temporary(key, len))
			return false;
		if (!key[len])
			return true;
		key += len + 1;
	}
}

/* Whether a header can carry @text unchanged. NULL is fine. */
static bool is_header_value(const char *text, size_t len_max, unsigned char low, unsigned char high)
{
	size_t len = text ? strlen(text) : 0;

	for (size_t i = 0; i < len; i++)
		if ((unsigned char)text[i] < low || (unsigned char)text[i] > high || text[i] == 0x7f)
			return false;
	return len == 0 || (len <= len_max && text[0] != ' ' && text[len - 1] != ' ');
}

static bool is_valid_metadata(const struct source_attributes *a)
{
	size_t bytes = 0;

	if (a->metadata_count > SOURCE_METADATA_MAX)
		return false;
	for (size_t i = 0; i < a->metadata_count; i++) {
		const char *name = a->metadata[i].name, *value = a->metadata[i].value;
		bytes += strlen(name) + strlen(value);
		if (!*name || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.!#$%&'*+^`|~")] ||
		    strcmp(name, WRITE_TAG_NAME) == 0 ||
		    !is_header_value(value, METADATA_BYTES_MAX, ' ', 0xff))
			return false;
		for (size_t j = 0; j < i; j++)
			if (strcmp(name, a->metadata[j].name) == 0)
				return false;
	}
	return bytes <= METADATA_BYTES_MAX;
}

int write_validate(const struct write_job *job)
{
	const struct source_attributes *a = &job->attributes;

	if (!write_driver_of(job))
		return write_fail(
			job, -EROFS,
			"the source is read-only; a file source needs --writable-file-root (chart: node.writableFileRoots)");
	if (strlen(job->key) >= SOURCE_KEY_MAX)
		return write_fail(job, -ENAMETOOLONG, NULL);
	if (!has_plain_components(job->key) || (a->like && !has_plain_components(a->like)))
		return write_fail(
			job, -EINVAL,
			"a name must not be empty, . or .., or start with " SOURCE_TEMPORARY_PREFIX);
	if (!is_header_value(a->tag, SOURCE_TAG_MAX, '!', '~') ||
	    !is_header_value(a->content_type, CONTENT_TYPE_MAX, ' ', '~'))
		return write_fail(job, -EINVAL, "the tag or content type is too long or not printable ASCII");
	for (enum source_field f = 0; f < SOURCE_FIELDS; f++)
		if (!is_header_value(a->field[f], f < SOURCE_GRANTS ? FIELD_BYTES_MAX : 0, ' ', 0xff))
			return write_fail(job, -EINVAL, "a header is too long or has a control character");
	if (!is_valid_metadata(a))
		return write_fail(
			job, -EINVAL,
			"metadata must be at most 32 distinct, lower-case HTTP headers of 2 KiB in all");
	return write_canceled(job->writer) ? write_fail(job, -ECANCELED, NULL) : 0;
}

/* ---- conditions ---- */

/* @found is the job of a head(), or NULL if there is no object. */
static int compare(struct write_job *job, const struct write_job *found)
{
	struct source_condition *c = &job->condition;

	if (c->kind == SOURCE_IF_ABSENT && found)
		return write_fail(job, -ERR_CONFLICT, "the object already exists in the store");
	if (c->kind != SOURCE_IF_MATCH)
		return 0;
	if (!found)
		return write_fail(job, -ERR_CONFLICT, "the object was deleted from the store");
	if (found->version.len && validator_equal(&c->validator, &found->version))
		c->validator = found->result.validator;
	return validator_equal(&c->validator, &found->result.validator)
		       ? 0
		       : write_fail(job, -ERR_CONFLICT, "the object was changed in the store");
}

int write_check_condition(struct write_job *job)
{
	struct write_job now = write_job_for(job, job->key);

	if (job->condition.kind == SOURCE_IF_ANY)
		return 0;
	int rc = write_driver_of(job)->head(&now);
	return rc && rc != -ENOENT ? rc : compare(job, rc ? NULL : &now);
}

bool write_store_decides(const struct write_job *job)
{
	const struct source_condition *c = &job->condition;

	if (write_driver_of(job)->conditions != CONDITIONS_UNKNOWN ||
	    atomic_load(&job->writer->source->conditions) != CONDITIONS_ENFORCED)
		return false;
	return c->kind != SOURCE_IF_MATCH ||
	       (job->original && web_can_match(&c->validator) &&
		strcmp(job->attributes.like, job->key) == 0 &&
		validator_equal(&c->validator, &job->original->description.object.validator));
}

int write_finish(struct write_job *job, int rc, uint64_t size, struct source_object *ret)
{
	const char *tag = job->attributes.tag ? job->attributes.tag : "";
	struct err why = {0};
	struct write_job now = {.writer = job->writer, .key = job->key, .err = &why};

	job->is_refused_wrongly = false;
	if (rc == 0 && job->result.validator.len) {
		*ret = (struct source_object){.type = SOURCE_TYPE_FILE,
					      .size = size,
					      .validator = job->result.validator,
					      .written_ns = job->result.written_ns};
		(void)snprintf(ret->tag, sizeof ret->tag, "%s", tag);
		return 0;
	}
	/* These are also the answers to a repeated request whose first reply was lost. */
	if (rc && rc != -ERR_CONFLICT && rc != -ENOENT && rc != -ESTALE)
		return rc;
	int found = write_driver_of(job)->head(&now);
	if (found && found != -ENOENT) {
		found = err_copy(job->err, found, &why);
		return rc ? found : write_after_change(job, found);
	}
	if (found == 0 && (rc == 0 || *tag) && !now.result.incomplete && now.result.size == size &&
	    tag_is_of_call(now.result.tag, tag)) {
		*ret = now.result;
		return 0;
	}
	if (rc == 0)
		return write_fail(job, -ERR_CONFLICT,
				  "the object was changed in the store right after it was written");
	if (compare(job, found ? NULL : &now))
		return -ERR_CONFLICT;
	job->is_refused_wrongly = rc == -ERR_CONFLICT;
	return rc;
}

/* ---- objects ---- */

struct write_job write_job_of(const struct source_writer *w, const char *key,
			      const struct source_condition *condition,
			      const struct source_attributes *attributes, struct err *err)
{
	struct write_job job = {.writer = w, .key = key, .err = err};

	if (condition)
		job.condition = *condition;
	if (attributes)
		job.attributes = *attributes;
	return job;
}

unsigned source_capabilities(struct source *s)
{
	const struct write_driver *d = s->writes;

	if (!d)
		return 0;
	return SOURCE_CAN_WRITE | (d->complete ? SOURCE_CAN_MULTIPART : 0u) |
	       (d->copy ? SOURCE_CAN_COPY : 0u) | (d->mkdir ? SOURCE_HAS_DIRECTORIES : 0u) |
	       (d->rename && !d->discover ? SOURCE_CAN_RENAME : 0u) | atomic_load(&s->discovered);
}

int source_discover(const struct source_writer *w, struct err *err)
{
	struct write_job job = {.writer = w, .key = "account information", .err = err};
	unsigned found = 0;
	int rc = write_validate(&job);

	if (rc || !w->source->writes->discover || atomic_load(&w->source->discovered) & SOURCE_CAN_WRITE ||
	    clock_mono_ns() < w->source->discover_after_ns)
		return rc;
	rc = w->source->writes->discover(&job, &found);
	if (rc >= 0)
		atomic_store(&w->source->discovered, found | (rc ? 0u : SOURCE_CAN_WRITE));
	if (rc > 0)
		w->source->discover_after_ns = clock_mono_ns() + PROBE_RETRY_NS;
	return MIN(rc, 0);
}

int source_check_acl_endpoint(const struct source_writer *w, struct err *err)
{
	int rc = w->source->writes == &azure_writes ? source_discover(w, err) : 0;

	if (rc || !(w->source->discovered & SOURCE_DATA_LAKE_IS_SILENT))
		return rc;
	return err_set(err, -ERR_UNREACHABLE,
		       "overwrites and renames wait for ACLs, because the account's dfs endpoint does not "
		       "respond; allow access to that, or set azure.namespace: Flat");
}

int source_head(const struct source_writer *w, const char *key, struct source_object *ret, struct err *err)
{
	struct write_job job = write_job_of(w, key, NULL, NULL, err);
	int rc = write_validate(&job);

	if (rc == 0)
		rc = w->source->writes->head(&job);
	if (rc == 0)
		*ret = job.result;
	return rc;
}

int source_describe(const struct source_writer *w, const char *key, struct source_description *ret,
		    struct err *err)
{
	struct write_job job = write_job_of(w, key, NULL, NULL, err);
	int rc = write_validate(&job);

	description_init(ret);
	if (rc == 0)
		rc = w->source->writes->describe
			     ? w->source->writes->describe(&job, false, ret)
			     : write_fail(&job, -EOPNOTSUPP, "this kind of store has no headers");
	ret->object = job.result;
	return rc;
}

int source_describe_marker(const struct source_writer *w, const char *key, struct source_description *ret,
			   struct err *err)
{
	const struct write_job job = write_job_of(w, key, NULL, NULL, err);
	CLEANUP(free_str) char *marker_key = mem_printf("%s/", key);
	struct write_job marker = write_job_for(&job, marker_key);
	int rc = write_validate(&job);

	description_init(ret);
	if (rc || !marker_key || !w->source->writes->describe)
		return rc ? rc : write_fail(&job, marker_key ? -EOPNOTSUPP : -ENOMEM, NULL);
	return w->source->writes->describe(&marker, false, ret);
}

int source_describe_rights(const struct source_writer *w, const char *key, bool is_directory,
			   struct source_description *ret, struct err *err)
{
	struct write_job job = write_job_of(w, key, NULL, NULL, err);
	int rc = write_validate(&job);

	description_init(ret);
	if (rc)
		return rc;
	return w->source->writes->describe_rights
		       ? w->source->writes->describe_rights(&job, ret)
		       : (is_directory ? source_describe_marker : source_describe)(w, key, ret, err);
}

static enum metadata_change change_of(const struct source_attributes *own,
				      const struct source_attributes *stored)
{
	enum metadata_change change = CHANGES_NOTHING;

	for (size_t i = 0; i < own->metadata_count; i++) {
		const char *value = attributes_metadata(stored, own->metadata[i].name);
		if (value && (strcmp(value, own->metadata[i].value) == 0 ||
			      attributes_keep(own, own->metadata[i].name)))
			continue;
		if (!value || strcmp(own->metadata[i].name, "mtime") != 0)
			return CHANGES_METADATA;
		change = CHANGES_ONLY_MTIME;
	}
	return change;
}

int write_resolve(struct write_job *job, const struct source_original *copy_of, void **ret)
{
	const struct write_driver *d = write_driver_of(job);
	struct write_job like = write_job_for(job, job->attributes.like);
	bool is_small = copy_of && copy_of->size <= WRITE_SMALL_BYTES && job->condition.kind != SOURCE_IF_ANY;

	if (!d->describe)
		return 0;
	if (like.key) {
		struct write_original *o = *ret = like.original =
			mem_alloc(sizeof *o + (is_small ? WRITE_SMALL_BYTES : 0));
		if (!o)
			return write_fail(job, -ENOMEM, NULL);
		o->has_room = is_small;
		o->has_content = o->is_untagged = false;
		description_init(&o->description);
		int rc = d->describe(&like, true, &o->description);
		if (rc && rc != -ENOENT)
			return rc;
		o->description.object = like.result;
		o->change = change_of(&job->attributes, &o->description.attributes);
		if (o->description.overflows)
			return write_fail(&like, -EFBIG,
					  "the object has more metadata or grants than can be kept");
		if (o->description.hides_tags && job->writer->lacks_tags)
			return write_fail(&like, -EACCES, SOURCE_HIDDEN_TAGS);
		job->original = rc || like.result.type == SOURCE_TYPE_DIR ? NULL : o;
	}
	attributes_inherit(&job->attributes, job->key, job->original ? &job->original->description : NULL,
			   !copy_of, job->writer->defaults);
	return 0;
}

bool write_has_seen(const struct write_job *job, const struct source_original *object)
{
	const struct source_object *seen = job->original ? &job->original->description.object : NULL;

	return seen && object->validator.len && strcmp(job->attributes.like, object->key) == 0 &&
	       seen->size == object->size && validator_equal(&seen->validator, &object->validator);
}

static bool uses_parts(const struct write_job *job, uint64_t size, const struct source_reuse *reuse)
{
	if (!write_driver_of(job)->complete || job->at_once)
		return false;
	return reuse && reuse->part_bytes ? reuse->part_bytes != SOURCE_ONE_REQUEST
					  : size > SOURCE_PART_BYTES || upload_can_reuse(job, size, reuse);
}

/* A link must be a part to be recognized. If the store ignores conditions, only parts allow a check after the body was sent.
 * Other nodes do not pass that on, so this one probes. If the store does not respond to the probe, *status gets that error. */
static bool may_send_at_once(const struct write_job *job, uint64_t size, int *status)
{
	struct err why = {0};
	bool enforced;

	if (!write_driver_of(job)->put || size <= LINK_TARGET_MAX || size > WRITE_REQUEST_BYTES_MAX)
		return false;
	if (job->condition.kind == SOURCE_IF_ANY)
		return true;
	int rc = source_probe_conditions(job->writer, 0, &enforced, &why);
	if (rc != -ERR_UNREACHABLE && rc != -ECANCELED) /* a store without parts fails the probe */
		return job->writer->source->conditions != CONDITIONS_IGNORED;
	*status = err_copy(job->err, rc, &why);
	return false;
}

/* An upload in parts has failed with *status. Returns whether to try again, which may be in a plainer way. */
static bool retries_parts(struct write_job *job, uint64_t size, struct source_reuse *reuse, int *status,
			  int attempt)
{
	int rc = *status;

	if (rc == -EFBIG && reuse && MIN(reuse->part_bytes, size) > SOURCE_PART_BYTES) {
		reuse->part_bytes = 0; /* the store or a proxy limits the size of a request */
	} else if (rc == -EOPNOTSUPP || rc == -EINVAL || write_is_unexplained(job, rc)) {
		if (!may_send_at_once(job, size, status))
			return false;
		job->at_once = attempt > 1 || source_is_refusal(rc); /* one conflict may pass */
	} else {
		return false;
	}
	if (reuse)
		reuse->upload = source_upload_free(reuse->upload);
	return true;
}

static int put_with_fallbacks(struct write_job *job, const struct source_body *body,
			      struct source_reuse *reuse, struct source_object *ret)
{
	const struct write_driver *d = write_driver_of(job);
	const char *tag = job->attributes.tag;
	bool copies = upload_can_reuse(job, body->size, reuse), retries = true;
	struct err refusal = {0};
	int rc = 0;

	for (int attempt = 1; retries; attempt++) {
		bool in_parts = uses_parts(job, body->size, reuse);
		job->attributes.tag = tag;
		job->again = false;
		rc = write_finish(job,
				  in_parts || !d->put ? upload_whole(job, body, reuse) : d->put(job, body),
				  body->size, ret);
		job->original = NULL;
		if (rc)
			refusal = write_last_error(job);
		retries = (rc == -ESTALE && job->again && attempt < WRITE_ATTEMPTS_MAX) ||
			  ((in_parts || rc == -EFBIG) && retries_parts(job, body->size, reuse, &rc, attempt));
	}
	if (rc == 0 && (job->at_once || (copies && reuse && !reuse->range_count)))
		source_note_fallback(job->writer->source, job->at_once ? FALLBACK_PARTS : FALLBACK_PART_COPY,
				     body->size, &refusal);
	return rc == -EMEDIUMTYPE ? -EINVAL : rc; /* even in one request */
}

int source_put_reusing(const struct source_writer *w, const char *key, const struct source_body *body,
		       struct source_reuse *reuse, const struct source_condition *condition,
		       const struct source_attributes *attributes, struct source_object *ret, struct err *err)
{
	struct write_job job = write_job_of(w, key, condition, attributes, err);
	CLEANUP(mem_free) void *inherited = NULL;
	int rc = write_validate(&job);

	if (rc == 0)
		rc = write_resolve(&job, NULL, &inherited);
	if (rc == 0 && reuse && reuse->base.key && upload_can_reuse(&job, body->size, reuse) &&
	    !write_has_seen(&job, &reuse->base) &&
	    (rc = write_check_original(&job, &reuse->base)) == -ESTALE) {
		reuse->range_count = 0;
		rc = 0;
	}
	if (rc)
		return rc;
	/* If the store ignores conditions, only parts allow a check for another writer's object after the body was sent. */
	if (reuse && reuse->part_bytes == SOURCE_ONE_REQUEST && job.condition.kind != SOURCE_IF_ANY &&
	    atomic_load(&w->source->conditions) != CONDITIONS_ENFORCED)
		reuse->part_bytes = 0;
	return put_with_fallbacks(&job, body, reuse, ret);
}

int source_put(const struct source_writer *w, const char *key, const struct source_body *body,
	       const struct source_condition *condition, const struct source_attributes *attributes,
	       struct source_object *ret, struct err *err)
{
	return source_put_reusing(w, key, body, NULL, condition, attributes, ret, err);
}

int write_check_original(const struct write_job *job, struct source_original *from)
{
	struct source_writer writer = *job->writer;
	struct write_job original = {.writer = &writer, .key = from->key, .err = job->err};

	writer.source = from->source ? from->source : writer.source;
	int rc = write_validate(&original);
	if (from->is_version) /* it cannot change */
		return rc;
	original.condition = (struct source_condition){SOURCE_IF_MATCH, from->validator};
	if (rc == 0)
		rc = write_driver_of(job)->head(&original);
	if (rc && rc != -ENOENT)
		return rc;
	if (rc || compare(&original, &original) || original.result.size != from->size)
		return write_fail(&original, -ESTALE, "the object to copy was changed or deleted");
	from->validator = original.result.validator;
	return 0;
}

int source_symlink(const struct source_writer *w, const char *key, const char *target,
		   const struct source_condition *condition, struct source_object *ret, struct err *err)
{
	const struct write_driver *d = w->source->writes;
	struct write_job job = write_job_of(w, key, condition, NULL, err);
	int rc = write_validate(&job);

	if (rc == 0)
		rc = d->symlink ? d->symlink(&job, target)
				: write_fail(&job, -EOPNOTSUPP, "this kind of store has no symbolic links");
	if (rc == 0)
		*ret = job.result;
	return rc;
}

int source_set_tags(const struct source_writer *w, const char *key, const char *xml,
		    const struct source_condition *condition, struct err *err)
{
	struct write_job job = write_job_of(w, key, condition, NULL, err);
	int rc = write_validate(&job);

	if (rc || !w->source->writes->set_tags)
		return rc ? rc : write_fail(&job, -EOPNOTSUPP, "this kind of store cannot change tags");
	rc = write_check_condition(&job);
	return rc ? rc : w->source->writes->set_tags(&job, xml);
}

/* Whether the store itself checks the condition of a deletion. An S3 version id must first be turned into an ETag. */
static bool store_checks_deletion(const struct write_job *job)
{
	return job->condition.kind == SOURCE_IF_MATCH &&
	       (write_driver_of(job)->conditions == CONDITIONS_ENFORCED ||
		(atomic_load(&job->writer->source->delete_conditions) == CONDITIONS_ENFORCED &&
		 web_can_match(&job->condition.validator)));
}

int source_delete_batch(const struct source_writer *w, const char *const *keys, size_t count,
			bool *ret_deleted, struct err *err)
{
	struct write_job job = write_job_of(w, NULL, NULL, NULL, err);
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < count; i++) {
		job.key = keys[i];
		rc = write_validate(&job);
	}
	if (rc || !count)
		return rc;
	return w->source->writes->remove_batch
		       ? w->source->writes->remove_batch(&job, keys, count, ret_deleted)
		       : -EOPNOTSUPP;
}

int source_delete(const struct source_writer *w, const char *key, const struct source_condition *condition,
		  struct err *err)
{
	struct write_job job = write_job_of(w, key, condition, NULL, err),
			 now = write_job_of(w, key, NULL, NULL, NULL);
	int rc = write_validate(&job);

	if (rc == 0 && !store_checks_deletion(&job))
		rc = write_check_condition(&job);
	if (rc == 0 && job.condition.kind != SOURCE_IF_ABSENT)
		rc = w->source->writes->remove(&job);
	if (rc == -ERR_CONFLICT) {
		int found = w->source->writes->head(&now);
		rc = found ? write_fail(&job, found, NULL) : rc;
	}
	return rc == -ENOENT ? 0 : rc;
}

/* Deleting a version needs a permission of its own. Without it, the ordinary deletion follows. */
int source_delete_temporary(const struct source_writer *w, const char *key,
			    const struct source_condition *condition, struct err *err)
{
	struct write_job job = write_job_of(w, key, condition, NULL, NULL);

	if (write_validate(&job) == 0 && w->source->writes->head(&job) == 0 && job.version.len &&
	    compare(&job, &job) == 0) {
		job.is_probe = true;
		job.condition.kind = SOURCE_IF_ANY;
		if (w->source->writes->remove(&job) == 0)
			return 0;
	}
	return source_delete(w, key, condition, err);
}

/* ---- directories ---- */

static int record_marker(const struct write_job *head, bool exists, bool is_removal)
{
	const struct write_driver *d = write_driver_of(head);

	return d->record_marker ? d->record_marker(head, exists, is_removal) : 0;
}

/* All markers have the same ETag in S3, so only its age tells that someone has made one again. */
static int delete_marker(struct write_job *marker, int64_t asked_ns)
{
	int found = write_driver_of(marker)->head(marker);

	if (found && found != -ENOENT)
		return found;
	if (!found && marker->result.size)
		return write_fail(marker, -ERR_CONFLICT, HAS_DATA);
	if (!found && marker->age_ns && clock_boot_ns() - marker->age_ns - AGE_ERROR_NS > asked_ns)
		return write_fail(marker, -ERR_CONFLICT,
				  "the marker was written after its deletion was requested");
	int rc = record_marker(marker, !found, true);
	if (rc || found)
		return rc ? rc : found;
	if (marker->result.validator.len)
		marker->condition = (struct source_condition){SOURCE_IF_MATCH, marker->result.validator};
	rc = write_driver_of(marker)->remove(marker);
	/* SeaweedFS refuses the ETag that it shows for a directory. */
	if (rc == -ERR_CONFLICT && write_driver_of(marker)->conditions == CONDITIONS_UNKNOWN &&
	    (rc = write_check_condition(marker)) == 0) {
		marker->condition.kind = SOURCE_IF_ANY;
		rc = write_driver_of(marker)->remove(marker);
	}
	return rc == -ENOTEMPTY ? 0 : rc; /* from a server that keeps objects as files */
}

/* A marker with metadata may be for a directory that exists already. */
static int put_marker(struct write_job *marker)
{
	const struct write_driver *d = write_driver_of(marker);
	struct write_job there = write_job_for(marker, marker->key);
	bool is_kept;
	int rc = write_keeps_markers(marker, &is_kept);

	if (rc || !is_kept) /* a file of that name would keep out everything below it */
		return rc;
	bool may_record = d->may_record_markers && d->may_record_markers(marker->writer->source);
	rc = marker->attributes.metadata_count || may_record ? d->head(&there) : -ENOENT;
	if (rc == 0 && there.result.size)
		return write_fail(marker, -ERR_CONFLICT, HAS_DATA);
	if (rc && rc != -ENOENT && !source_is_refusal(rc))
		return rc;
	if (rc == 0 && (rc = record_marker(&there, true, false)) != 0)
		return rc;
	rc = d->put(marker, &(struct source_body){0});
	if (rc == 0)
		write_check_marker_mode(marker);
	return rc == -ERR_CONFLICT ? -EBUSY : rc; /* it had no condition */
}

int write_change_marker(struct write_job *job, bool create)
{
	CLEANUP(free_str) char *key = mem_printf("%s/", job->key);
	struct write_job marker = write_job_for(job, key);

	if (!key)
		return write_fail(job, -ENOMEM, NULL);
	marker.attributes.metadata = job->attributes.metadata;
	marker.attributes.metadata_count = job->attributes.metadata_count;
	attributes_inherit(&marker.attributes, key, NULL, false, create ? job->writer->defaults : NULL);
	return create ? put_marker(&marker) : delete_marker(&marker, job->asked_ns);
}

int source_mkdir(const struct source_writer *w, const char *key, const struct source_attributes *attributes,
		 struct err *err)
{
	struct write_job job = write_job_of(w, key, NULL, attributes, err);
	int rc = write_validate(&job);

	if (rc)
		return rc;
	if (w->source->writes->mark_directory)
		return w->source->writes->mark_directory(&job);
	return w->source->writes->mkdir ? w->source->writes->mkdir(&job) : write_change_marker(&job, true);
}

int source_rmdir(const struct source_writer *w, const char *key, int64_t asked_ns, struct err *err)
{
	const struct write_driver *d = w->source->writes;
	struct write_job job = write_job_of(w, key, NULL, NULL, err);
	int rc = write_validate(&job);

	if (rc)
		return rc;
	job.asked_ns = asked_ns;
	rc = d->rmdir ? d->rmdir(&job) : write_change_marker(&job, false);
	if (d->rmdir && d->mkdir && rc == -ENOTEMPTY && (rc = write_clear_directory(&job)) == 0)
		rc = d->rmdir(&job);
	return rc == -ENOENT ? 0 : rc;
}
