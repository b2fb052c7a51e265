/*
 * Writes to S3. Query parameters are added in alphabetical order, as the signature needs them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/text.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/http_url.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"

enum { LIST_PAGES_MAX = 1000 };
#define CRC_HEADER "x-amz-checksum-crc32c"
#define MINIO_GRANTEE \
	"\"CanonicalUser\"><Type>CanonicalUser</Type></Grantee>" /* in the ACL that it makes up */
#define SINGLE_COPY_MAX (4 * SOURCE_PART_BYTES)

static int address_queue(const struct web_call *call, struct web_fetch *f)
{
	const struct hash256 hash = hash256_of(call_string(&call->text), call->text.len);

	hex_encode(hash.bytes, sizeof hash.bytes, f->body_sha256);
	f->body_sha256[2 * sizeof hash.bytes] = '\0';
	return s3_fill_request(web_op_of(f), f, "/", "");
}

static int address(const struct web_call *call, struct web_fetch *f)
{
	if (s3_of(web_op_of(f))->is_queue)
		return address_queue(call, f);
	const struct s3_place *place = &s3_of(web_op_of(f))->place;
	CLEANUP(free_str)
	char *path = call->key ? s3_place_key_path(place, call->key) : mem_strdup(place->bucket_path);

	return s3_fill_request(web_op_of(f), f, path, call_string(&call->target));
}

static void add_attributes(struct web_call *call, const struct source_attributes *a)
{
	if (a->content_type)
		call_printf(call, &call->headers, "content-type: %s\n", a->content_type);
	if (a->tag)
		call_printf(call, &call->headers, "x-amz-meta-" WRITE_TAG_NAME ": %s\n", a->tag);
	for (size_t i = 0; i < a->metadata_count; i++)
		call_printf(call, &call->headers, "x-amz-meta-%s: %s\n", a->metadata[i].name,
			    a->metadata[i].value);
	for (enum source_field f = 0; f < SOURCE_FIELDS; f++)
		if (source_field_header(f) && a->field[f] && *a->field[f])
			call_printf(call, &call->headers, "%s: %s\n", source_field_header(f), a->field[f]);
	if (a->field[SOURCE_ENCRYPTION_KEY] && !a->field[SOURCE_ENCRYPTION])
		call_printf(call, &call->headers, "%s: aws:kms\n", source_field_header(SOURCE_ENCRYPTION));
	if (a->field[SOURCE_GRANTS])
		call_printf(call, &call->headers, "%s", a->field[SOURCE_GRANTS]);
}

static void note_version(struct write_job *job, const struct web_call *call)
{
	job->version = s3_version_validator(call->head.version, strlen(call->head.version));
}

/* A store may round an object's time up, and may send the headers of a slow call @early_ns before it writes the object. */
static void note_write_time(struct write_job *job, const struct web_call *call, int64_t early_ns)
{
	job->result.written_ns = call->head.date_ns > 0 ? call->head.date_ns + early_ns + NS_PER_S : 0;
}

/* ---- conditions ---- */

static int run_with_condition(struct write_job *job, struct web_call *call, const char *quote)
{
	const struct source_condition *c = &job->condition;
	size_t len = call->headers.len;

	if (c->kind == SOURCE_IF_ABSENT)
		call_printf(call, &call->headers, "if-none-match: *\n");
	else if (web_can_match(&c->validator))
		call_printf(call, &call->headers, "if-match: %s%.*s%s\n", quote, c->validator.len,
			    (const char *)c->validator.bytes, quote);
	int rc = web_call_run(job, call);
	if (call->headers.data)
		call->headers.data[call->headers.len = len] = '\0';
	return rc;
}

/* Whether the store has refused to create an object that is absent now. Otherwise *rc may get the error of that check. */
static bool was_refused_wrongly(struct write_job *job, int *rc)
{
	return *rc == -ERR_CONFLICT && job->condition.kind == SOURCE_IF_ABSENT &&
	       (*rc = write_check_condition(job)) == 0;
}

static int run_conditional(struct write_job *job, struct web_call *call)
{
	struct s3_source *s = s3_source_of(job->writer->source);
	bool bare = atomic_load(&s->bare_etags), is_put = call->body;

	if (job->condition.kind == SOURCE_IF_ANY || atomic_load(&s->no_conditions))
		return web_call_run(job, call);
	int rc = run_with_condition(job, call, bare ? "" : "\"");
	/* Ceph 16 takes the quotes for a part of the ETag. */
	if (rc == -ERR_CONFLICT && !bare && job->condition.kind == SOURCE_IF_MATCH &&
	    (rc = write_check_condition(job)) == 0) {
		rc = run_with_condition(job, call, "");
		if (rc == 0)
			atomic_store(&s->bare_etags, true);
	}
	/* The object may just have been deleted, and another client may be about to create it again. */
	if (was_refused_wrongly(job, &rc))
		rc = run_with_condition(job, call, "");
	if (was_refused_wrongly(job, &rc)) /* versitygw takes a delete marker for an object */
		return web_call_run(job, call);
	if (rc != -EOPNOTSUPP)
		return rc;
	rc = job->is_probe ? 0 : write_check_condition(job);
	if (rc == 0)
		rc = web_call_run(job, call);
	if (rc == 0 && is_put) {
		atomic_store(&s->web.base.conditions, CONDITIONS_IGNORED);
		atomic_store(&s->no_conditions, true);
	}
	return rc;
}

/* For a call that answers with the XML element @root. Ceph leaves its ETag empty. */
static int run_for_result(struct write_job *job, struct web_call *call, const char *root)
{
	char text[XML_FIELD_SIZE];
	int64_t began_ns = clock_mono_ns();

	call->result_root = root;
	int rc = run_conditional(job, call);
	if (rc)
		return rc;
	note_version(job, call);
	note_write_time(job, call, clock_mono_ns() - began_ns);
	if (xml_field(call_string(&call->reply), "ETag", text, sizeof text))
		job->result.validator = etag_validator(text, strlen(text));
	return 0;
}

/* ---- objects ---- */

static bool tries_crc(struct s3_source *s, atomic_int *sums)
{
	return atomic_load(sums) != S3_SUMS_MD5 && !atomic_load(&s->no_sums);
}

static int add_checksum(const struct write_job *job, struct web_call *call, bool crc)
{
	char sum[CALL_CHECKSUM_SIZE];
	int rc = call_checksum(job, call, crc ? CALL_CRC32C : CALL_MD5, sum);

	if (rc == 0)
		call_printf(call, &call->headers, "%s: %s\n", crc ? CRC_HEADER : "content-md5", sum);
	return rc;
}

static int send_object(struct write_job *job, const struct source_body *body, bool crc)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .key = job->key, .body = body, .length = body->size};
	int rc = add_checksum(job, &call, crc);

	add_attributes(&call, &job->attributes);
	if (rc == 0 && !write_store_decides(job) && !job->is_probe)
		rc = write_check_condition(job);
	if (rc == 0)
		rc = run_conditional(job, &call);
	/* A store that has verified the CRC repeats it. */
	if (rc == 0 && body->size)
		atomic_store(&s3_source_of(job->writer->source)->put_sums,
			     crc && *call_header(&call, CRC_HEADER) ? S3_SUMS_CRC32C : S3_SUMS_MD5);
	if (rc == 0 && body->size && !job->attributes.field[SOURCE_ENCRYPTION] &&
	    !job->attributes.field[SOURCE_ENCRYPTION_KEY])
		atomic_store(&s3_source_of(job->writer->source)->default_encryption,
			     text_after(call_header(&call, source_field_header(SOURCE_ENCRYPTION)), "aws:kms")
				     ? S3_DEFAULT_KMS
				     : S3_DEFAULT_OTHER);
	job->result.validator = call.head.validator;
	note_version(job, &call);
	note_write_time(job, &call, 0);
	if (rc == 0 && job->key[strlen(job->key) - 1] != '/') { /* MinIO gives a marker no version */
		s3_source_of(job->writer->source)->put_made_version = job->version.len != 0;
		s3_source_of(job->writer->source)->has_put = true;
	}
	return rc;
}

/* Tags need permissions of their own, also those that a copy takes along unasked. After a refusal with @rc, drops the original's.
 * A tag that the caller has set is never dropped. */
static bool drops_tags(struct write_job *job, int rc, bool copies)
{
	const char **tags = &job->attributes.field[SOURCE_TAGS];

	if (rc != -EACCES || !job->original ||
	    *tags != job->original->description.attributes.field[SOURCE_TAGS] || (*tags ? !**tags : !copies))
		return false;
	*tags = "";
	write_note_lacking_tags(job);
	return true;
}

static int put(struct write_job *job, const struct source_body *body)
{
	struct s3_source *s = s3_source_of(job->writer->source);
	bool crc = tries_crc(s, &s->put_sums), unsure = crc && atomic_load(&s->put_sums) == S3_SUMS_UNKNOWN;
	int rc = send_object(job, body, crc);

	if (drops_tags(job, rc, false))
		rc = send_object(job, body, crc);
	return unsure && (rc == -EOPNOTSUPP || rc == -EINVAL) ? send_object(job, body, false) : rc;
}

/* @part NULL: the whole object. */
static void copy_range(struct source *source, const struct source_original *from,
		       const struct planned_part *part, struct web_call *call)
{
	const struct s3_source *s = s3_source_of(source),
			       *origin = from->source ? s3_source_of(from->source) : s;

	call->slow = true;
	call_printf(call, &call->headers, "x-amz-copy-source: %s/", origin->bucket);
	call_escape(call, &call->headers, origin->prefix, true);
	call_escape(call, &call->headers, from->key, true);
	if (from->is_version) {
		call_printf(call, &call->headers, "?");
		s3_add_version(call, &call->headers, &from->validator);
	}
	call_printf(call, &call->headers, "\n");
	if (web_can_match(&from->validator) && !(part && s->no_part_conditions))
		call_printf(call, &call->headers, "x-amz-copy-source-if-match: \"%.*s\"\n",
			    from->validator.len, (const char *)from->validator.bytes);
	if (part && part->size < from->size) /* Amazon refuses any range of an object of up to 5 MB */
		call_printf(call, &call->headers, "x-amz-copy-source-range: bytes=%" PRIu64 "-%" PRIu64 "\n",
			    part->from_offset, part->from_offset + part->size - 1);
}

static int copy_at_once(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = job->key};

	copy_range(job->writer->source, from, NULL, &call);
	call_printf(&call, &call.headers, "x-amz-metadata-directive: REPLACE\n");
	if (job->attributes.field[SOURCE_TAGS])
		call_printf(&call, &call.headers, "x-amz-tagging-directive: REPLACE\n");
	add_attributes(&call, &job->attributes);
	return run_for_result(job, &call, "CopyObjectResult");
}

static int remove_object(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = job->key};

	if (job->is_probe && job->version.len) {
		CLEANUP(free_str) char *query = s3_version_query(&job->version);
		if (!query)
			return write_fail(job, -ENOMEM, NULL);
		call_printf(&call, &call.target, "%s", query);
	}
	int rc = run_conditional(job, &call);
	note_version(job, &call);
	return rc;
}

static int has_keys(struct write_job *job, bool *ret);

/* 1 if the store lists the directory although no key is below it, 0 if not or if it refuses to tell, or -errno. */
static int is_listed_empty(struct write_job *job)
{
	bool listed, has_any = true;

	int rc = write_lists_directory(job, &listed);
	if (listed)
		rc = has_keys(job, &has_any);
	if (rc)
		return source_is_refusal(rc) || rc == -ERR_UNSUPPORTED ? 0 : rc;
	return !has_any;
}

/* Servers that keep objects as files list an empty directory for which HEAD finds no marker, and remove it only on a DELETE without
 * a condition. That can hit an object that another writer has made meanwhile, so it is sent only for such a directory.
 * On versitygw a marker also has the time of the last change below it, so its age says nothing. */
static int remove_directory(struct write_job *job)
{
	atomic_bool *is_versitygw = &s3_source_of(job->writer->source)->is_versitygw;
	bool is_rmdir = job->asked_ns == SOURCE_ANY_AGE;

	int rc = write_change_marker(job, false);
	if (rc == -ERR_CONFLICT && !is_rmdir && atomic_load(is_versitygw)) {
		job->asked_ns = SOURCE_ANY_AGE;
		rc = write_change_marker(job, false);
	}
	if (rc != -ENOENT)
		return rc;
	if (!atomic_load(is_versitygw)) {
		rc = is_rmdir ? is_listed_empty(job) : 0;
		if (rc <= 0)
			return rc;
	}
	CLEANUP(free_str) char *key = mem_printf("%s/", job->key);
	if (!key)
		return write_fail(job, -ENOMEM, NULL);
	rc = remove_object(&(struct write_job){.writer = job->writer, .key = key, .err = job->err});
	bool may_be_listed = is_rmdir && atomic_load(is_versitygw);
	return rc == -ENOTEMPTY || (source_is_refusal(rc) && !may_be_listed) ? 0 : rc;
}

static int read_text(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	memcpy(buffer, *(const char **)ctx + offset, len);
	return 0;
}

int s3_send_document(const struct write_job *job, struct web_call *call, const char *xml)
{
	const struct source_body body = {strlen(xml), read_text, (void *)&xml};

	call->body = &body;
	call->length = body.size;
	int rc = add_checksum(job, call, false);
	if (rc == 0)
		rc = web_call_run(job, call);
	call->body = NULL;
	return rc;
}

/* Two requests in place of a multipart upload's five. -EAGAIN if the response does not prove that it has the original's bytes. */
static int copy_through_memory(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .key = from->key};
	const char *content = job->original && write_has_seen(job, from) && job->original->has_content
				      ? job->original->content
				      : NULL;

	if (content)
		return put(job, &(struct source_body){from->size, read_text, (void *)&content});

	if (from->source)
		return -EAGAIN;
	if (from->is_version)
		s3_add_version(&call, &call.target, &from->validator);
	int rc = web_call_run(job, &call);
	if (rc == -ERR_UNREACHABLE || rc == -ECANCELED)
		return rc;
	if (rc || call.reply.len != from->size ||
	    !(from->is_version ? response_has_version(&call.head, &from->validator)
			       : web_can_match(&from->validator) &&
					 validator_equal(&call.head.validator, &from->validator)))
		return -EAGAIN;
	return put(job, &(struct source_body){from->size, read_text, (void *)&call.reply.data});
}

/* A part copy on Ceph 16 misreads names with "%", so it could take another object. */
static int copy_in_parts(struct write_job *job, const struct source_original *from, bool enforced)
{
	if (from->size == 0)
		return put(job, &(struct source_body){0});
	int copied = from->size <= WRITE_SMALL_BYTES ? copy_through_memory(job, from) : -EAGAIN;
	if (copied != -EAGAIN)
		return copied;
	if (!enforced &&
	    (strpbrk(s3_source_of(from->source ? from->source : job->writer->source)->prefix, "%?") ||
	     strpbrk(from->key, "%?")))
		return write_fail(job, -EOPNOTSUPP,
				  "the store may not copy a large object correctly from this name");
	return upload_whole(
		job, NULL,
		&(struct source_reuse){*from, &(struct source_range){.length = from->size}, 1, NULL, 0});
}

static bool keeps_old_value(const char *wanted, const char *old, const char *now)
{
	return old && *old && now && strcmp(old, now) == 0 && strcmp(old, wanted ? wanted : "") != 0;
}

/* Whether @now has a header of the original that the job changes or drops, or metadata that it drops. */
static bool keeps_old_attributes(const struct write_job *job, const struct source_description *now)
{
	const struct source_description *original = &job->original->description;
	const struct source_attributes *a = &job->attributes, *old = &original->attributes;
	bool keeps = (a->content_type &&
		      keeps_old_value(a->content_type, old->content_type, now->attributes.content_type)) ||
		     (!a->tag && keeps_old_value(NULL, original->object.tag, now->object.tag));

	for (enum source_field f = 0; f <= SOURCE_CONTENT_LANGUAGE; f++)
		keeps |= keeps_old_value(a->field[f], old->field[f], now->attributes.field[f]);
	for (size_t i = 0; i < old->metadata_count; i++)
		keeps |= !attributes_metadata(a, old->metadata[i].name) &&
			 attributes_metadata(&now->attributes, old->metadata[i].name);
	return keeps;
}

/* 1 if the job's copy has attributes of @from that it should have lost, 0 if not or if another writer has changed it, or -errno. */
static int has_kept_attributes(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *now = memory;
	struct source *source = job->writer->source;
	struct write_job head = {.writer = job->writer, .key = job->key};
	const char *old_type = job->original->description.attributes.content_type;

	if (!now)
		return -ENOMEM;
	description_init(now);
	int rc = web_call_head(&head, &call, now);
	if (rc || !validator_equal(&head.result.validator, &job->result.validator))
		return rc == -ENOENT ? 0 : rc;
	now->object = head.result;
	if (keeps_old_attributes(job, now)) {
		s3_source_of(source)->copy_replaces = FACT_NO;
		source_note_fallback(source, FALLBACK_COPY_HEADERS, 0, NULL);
		return 1;
	}
	if (strcmp(job->key, from->key) != 0 &&
	    keeps_old_value(job->attributes.content_type, old_type, old_type))
		s3_source_of(source)->copy_replaces = FACT_YES; /* a lesser change proves nothing */
	return 0;
}

/* SeaweedFS 4.18 adds the new metadata to the original's, and ignores new headers. Unless the copy is seen to be right, writes it
 * again. */
static int verify_replacement(struct write_job *job, const struct source_original *from, bool enforced)
{
	if (has_kept_attributes(job, from) == 0)
		return 0;
	struct write_job again = *job;
	again.condition = (struct source_condition){SOURCE_IF_MATCH, job->result.validator};
	again.original = NULL;
	int rc = copy_in_parts(&again,
			       &(struct source_original){.key = job->key,
							 .size = from->size,
							 .validator = job->result.validator},
			       enforced);
	job->result = again.result;
	job->version = again.version;
	return write_after_change(job, rc);
}

/* Ceph 16 ignores x-amz-copy-source-if-match. */
static int copy(struct write_job *job, const struct source_original *from)
{
	struct s3_source *s = s3_source_of(job->writer->source);
	bool enforced = atomic_load(&s->web.base.conditions) == CONDITIONS_ENFORCED;
	bool replaces = job->original && keeps_old_attributes(job, &job->original->description);
	struct source_original original = *from;

	/* MinIO ignores conditions on a copy, but not on the completion of its parts. */
	if (from->size > SINGLE_COPY_MAX || (replaces && s->copy_replaces == FACT_NO) ||
	    (enforced && job->condition.kind != SOURCE_IF_ANY && !job->is_probe &&
	     !write_copy_is_conditional(job)))
		return copy_in_parts(job, from, enforced);
	int rc = copy_at_once(job, from);
	if (drops_tags(job, rc, true))
		rc = copy_at_once(job, from);
	if (rc)
		return rc;
	if (!enforced && !validator_equal(&job->result.validator, &from->validator) &&
	    (from->source || strcmp(job->key, from->key) != 0))
		rc = write_check_original(job, &original);
	if (!rc)
		return replaces && s->copy_replaces != FACT_YES && !s->is_minio && !s->is_listed_by_amazon
			       ? verify_replacement(job, from, enforced)
			       : 0;
	if (rc != -ESTALE)
		return write_after_change(job, rc);
	/* It carries our tag, but perhaps other content. */
	const struct source_condition ours = {job->result.validator.len ? SOURCE_IF_MATCH : SOURCE_IF_ANY,
					      job->result.validator};
	rc = source_delete(job->writer, job->key, &ours, job->err);
	return rc ? write_after_change(job, rc)
		  : write_fail(job, -ESTALE, "the original changed while it was copied");
}

/* ---- listings of one key ---- */

/* Sets @ret to the first key that starts with the job's key and @suffix, with the source's prefix; "" if there is none. */
static int first_key(const struct write_job *job, const char *suffix, char ret[XML_FIELD_SIZE])
{
	char token[XML_FIELD_SIZE] = "";

	for (int page = 0; page < LIST_PAGES_MAX; page++) {
		WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
		call_printf(&call, &call.target, "%s", *token ? "continuation-token=" : "");
		call_escape(&call, &call.target, token, false);
		call_printf(&call, &call.target,
			    "%sencoding-type=url&list-type=2&max-keys=1&prefix=", *token ? "&" : "");
		call_escape(&call, &call.target, s3_source_of(job->writer->source)->prefix, false);
		call_escape(&call, &call.target, job->key, false);
		call_escape(&call, &call.target, suffix, false);
		int rc = web_call_run(job, &call);
		const char *xml = call_string(&call.reply);
		if (rc || xml_field(xml, "Key", ret, XML_FIELD_SIZE))
			return rc;
		if (!xml_field(xml, "ListBucketResult", ret, XML_FIELD_SIZE))
			return write_fail(job, -ERR_CORRUPT, "the response is not a bucket listing");
		*ret = '\0';
		if (!xml_field(xml, "NextContinuationToken", token, sizeof token) || !*token)
			return 0;
	}
	return write_fail(job, -ERR_UNREACHABLE, "the listing has only empty pages");
}

static int has_keys(struct write_job *job, bool *ret)
{
	char key[XML_FIELD_SIZE];
	int rc = first_key(job, "/", key);

	*ret = rc == 0 && *key;
	return rc;
}

/* ---- attributes ---- */

/* If s3:ListBucket is limited to a prefix, Ceph answers 403 for a missing key. MinIO answers 400 for a name that it cannot store.
 * A listing tells, and has a body with the reason. */
static int head_object(struct write_job *job, struct web_call *call, struct source_description *ret)
{
	char first[XML_FIELD_SIZE];
	int rc = web_call_head(job, call, ret);

	if (strcasecmp(call_header(call, "server"), "versitygw") == 0)
		atomic_store(&s3_source_of(job->writer->source)->is_versitygw, true);
	job->hides_keys = strcmp(call_header(call, "x-amz-delete-marker"), "true") == 0 &&
			  s3_source_of(job->writer->source)->is_minio;
	if (rc != -EACCES && rc != -EINVAL)
		return rc;
	const struct err denied = job->err ? *job->err : (struct err){0};
	int listed = first_key(job, "", first);
	if (listed)
		return listed == -EACCES ? listed : err_copy(job->err, rc, &denied);
	for (char *plus; (plus = strchr(first, '+'));)
		*plus = ' ';
	first[percent_decode(first, strlen(first))] = '\0';
	const char *key = text_after(first, s3_source_of(job->writer->source)->prefix);
	return key && strcmp(key, job->key) == 0 ? rc : write_fail(job, -ENOENT, NULL);
}

static int head(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {0};

	return head_object(job, &call, NULL);
}

/* What the store does not implement or lets us not read is left out. */
static int read_grants(const struct write_job *job, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .key = job->key};
	struct s3_source *s = s3_source_of(job->writer->source);

	if (s->no_acls)
		return 0;
	call_printf(&call, &call.target, "acl=");
	int rc = web_call_run(job, &call);
	if (rc == -EOPNOTSUPP || rc == -ERR_CORRUPT ||
	    (rc == 0 && !description_add_grants(ret, call_string(&call.reply))))
		s->no_acls = true;
	if (strstr(call_string(&call.reply), MINIO_GRANTEE))
		s->is_minio = true;
	return source_is_refusal(rc) || rc == -ERR_CORRUPT ? 0 : rc;
}

/* Repeating an old object's AES256 would override the bucket's default KMS key. Any PUT shows that default, while reading the
 * bucket's configuration needs a permission of its own. */
static int yield_to_bucket_key(const struct write_job *job, struct source_description *original)
{
	atomic_int *known = &s3_source_of(job->writer->source)->default_encryption;
	const struct source_defaults *defaults = job->writer->defaults;
	const char **encryption = &original->attributes.field[SOURCE_ENCRYPTION];

	if (!*encryption || strcmp(*encryption, "AES256") != 0 ||
	    (defaults && (defaults->encryption || defaults->encryption_key)))
		return 0;
	_Atomic int64_t *after_ns = &s3_source_of(job->writer->source)->encryption_probe_after_ns;
	bool probes = atomic_load(known) == S3_DEFAULT_UNKNOWN && clock_mono_ns() >= *after_ns;
	int rc = probes ? source_check_writable(job->writer, 0, job->err) : 0;
	if (source_is_refusal(rc))
		*after_ns = clock_mono_ns() + PROBE_RETRY_NS;
	if (atomic_load(known) == S3_DEFAULT_KMS)
		*encryption = NULL;
	return source_is_refusal(rc) ? 0 : rc; /* a policy may demand the header */
}

/* Where a small object is copied through memory, one GET brings its attributes too. -EAGAIN: a HEAD is needed. */
static int get_original(struct write_job *job, struct web_call *call, struct source_description *ret)
{
	struct write_original *o = job->original;

	if (!o || !o->has_room || atomic_load(&job->writer->source->copy_conditions) != CONDITIONS_IGNORED)
		return -EAGAIN;
	*call = (struct web_call){.method = "GET", .key = job->key};
	int rc = web_call_run(job, call);
	if (rc == -ERR_UNREACHABLE || rc == -ECANCELED)
		return rc;
	if (rc || call->reply.len > WRITE_SMALL_BYTES || !call->head.has_length ||
	    call->head.length != call->reply.len || !web_can_match(&call->head.validator)) {
		web_call_done(call);
		return -EAGAIN;
	}
	memcpy(o->content, call_string(&call->reply), call->reply.len);
	o->has_content = true;
	return web_call_describe(job, call, ret);
}

static int describe(struct write_job *job, bool all, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	struct s3_source *s = s3_source_of(job->writer->source);

	int rc = get_original(job, &call, ret);
	if (rc == -EAGAIN)
		rc = head_object(job, &call, ret);
	if (rc || (all && (rc = yield_to_bucket_key(job, ret)) != 0))
		return rc;
	bool is_minio = s->is_minio; /* which has no ACLs */
	rc = s3_describe_tags(job, &call, NULL, all, ret);
	return rc || !all || is_minio ? rc : read_grants(job, ret);
}

/* R2 and Garage give each write a version id, but keep no versions. Knowing MinIO only saves the probes for what it does. */
static void observe(struct source *source, const struct web_call *call)
{
	struct s3_source *s = s3_source_of(source);
	bool has_version = *call->head.version && strcmp(call->head.version, "null") != 0,
	     is_head = strcmp(call->method, "HEAD") == 0;

	if (*call_header(call, "x-minio-error-code") || strcasecmp(call_header(call, "server"), "MinIO") == 0)
		s->is_minio = source->knows_marker_modes = true;
	if (is_head && call->head.status == 200 && *call_header(call, "x-amz-meta-" WRITE_TAG_NAME))
		s->has_found_object = true;
	if (is_head && call->head.status == 404 && !*call_header(call, "x-amz-delete-marker"))
		s->has_missed_object = true;
	if ((*call->head.version && s->is_minio) ||
	    (has_version && (is_head || strcmp(call->method, "DELETE") == 0)))
		source->has_versions = true;
	if (source->has_versions && s->is_minio)
		atomic_fetch_or(&source->discovered, SOURCE_LISTS_EMPTY_PREFIXES);
}

static void profile(struct source *source, struct store_profile *p)
{
	const struct s3_source *s = s3_source_of(source);

	p->versions = store_fact_of(s->has_put && (!s->put_made_version || s->has_found_object),
				    s->put_made_version && source->has_versions);
	p->default_kms_key = store_fact_of(s->default_encryption != S3_DEFAULT_UNKNOWN,
					   s->default_encryption == S3_DEFAULT_KMS);
	p->crc32c = store_fact_of(s->put_sums != S3_SUMS_UNKNOWN, s->put_sums == S3_SUMS_CRC32C);
	p->unequal_parts = source->needs_equal_parts ? FACT_NO : store_fact_of(false, s->took_unequal_parts);
}

/* ---- multipart uploads ---- */

static int begin(struct write_job *job, struct source_upload *u)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "POST", .key = job->key};
	char id[XML_FIELD_SIZE];
	struct s3_source *s = s3_source_of(job->writer->source);

	/* MinIO gives copied parts no CRC, and then misses it. */
	u->uses_crc = !u->has_copies && !job->without_crc && tries_crc(s, &s->part_sums) &&
		      tries_crc(s, &s->put_sums);
	call_printf(&call, &call.target, "uploads=");
	if (u->uses_crc)
		call_printf(&call, &call.headers, "x-amz-checksum-algorithm: CRC32C\n");
	add_attributes(&call, &job->attributes);
	int rc = web_call_run(job, &call);
	if (rc)
		return rc;
	if (!xml_field(call_string(&call.reply), "UploadId", id, sizeof id) || !*id)
		return write_fail(job, -ERR_CORRUPT, "the response has no UploadId");
	u->id = http_url_escape(id);
	return u->id ? 0 : write_fail(job, -ENOMEM, NULL);
}

static int part_call(struct write_job *job, struct source_upload *u, uint32_t index, struct web_call *call)
{
	call->method = "PUT";
	call->key = u->key;
	call->result_root = call->body ? NULL : "CopyPartResult";
	call_printf(call, &call->target, "partNumber=%u&uploadId=%s", index + 1, u->id);
	return call->body ? add_checksum(job, call, u->uses_crc) : 0;
}

static int part_done(struct write_job *job, struct upload_part *part, const struct web_call *call)
{
	if (part->copied)
		return xml_field(call_string(&call->reply), "ETag", part->etag, sizeof part->etag)
			       ? 0
			       : write_fail(job, -ERR_CORRUPT, "the response to a part copy has no ETag");
	(void)snprintf(part->etag, sizeof part->etag, "%s", call_header(call, "etag"));
	if (!strstr(call_string(&call->headers), CRC_HEADER))
		return 0;
	(void)snprintf(part->checksum, sizeof part->checksum, "%s", call_header(call, CRC_HEADER));
	if (!*part->checksum && part->size)
		atomic_store(&s3_source_of(job->writer->source)->part_sums, S3_SUMS_MD5);
	return 0;
}

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "POST", .key = job->key, .slow = true, .completes = true};

	call_printf(&call, &call.target, "uploadId=%s", u->id);
	call_printf(&call, &call.text,
		    "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
	for (const struct upload_part *p = u->parts; p < u->parts + count; p++) {
		if (!*p->etag || strpbrk(p->etag, "<>&") || strpbrk(p->checksum, "<>&"))
			return write_fail(job, -ERR_CORRUPT, "the store gave a part no valid ETag");
		call_printf(&call, &call.text, "<Part><PartNumber>%td</PartNumber><ETag>%s</ETag>",
			    p - u->parts + 1, p->etag);
		if (*p->checksum)
			call_printf(&call, &call.text, "<ChecksumCRC32C>%s</ChecksumCRC32C>", p->checksum);
		call_printf(&call, &call.text, "</Part>");
	}
	call_printf(&call, &call.text, "</CompleteMultipartUpload>");
	int rc = run_for_result(job, &call, "CompleteMultipartUploadResult");
	if (rc == 0 && *u->parts->checksum)
		atomic_store(&s3_source_of(job->writer->source)->part_sums, S3_SUMS_CRC32C);
	if (rc == 0 && job->without_crc) /* only now is it certain that the checksum was the reason */
		atomic_store(&s3_source_of(job->writer->source)->part_sums, S3_SUMS_MD5);
	if (rc == 0 && count > 2 && u->parts[0].size != u->parts[1].size)
		s3_source_of(job->writer->source)->took_unequal_parts = true;
	if (rc && u->has_copies && strcmp(call.store_code, "InvalidPart") == 0)
		atomic_store(&job->writer->source->needs_equal_parts, true);
	/* After this conflict, Amazon wants a new upload. */
	job->again |= rc && strcmp(call.store_code, "ConditionalRequestConflict") == 0;
	return rc;
}

static bool adapt(struct write_job *job, const struct source_upload *u, int rc)
{
	atomic_int *sums = &s3_source_of(job->writer->source)->part_sums;

	if (!u->begun && drops_tags(job, rc, false))
		return true;
	/* R2 lacks that condition. The original is checked anyway before the upload is completed. */
	if (u->begun && u->has_copies && rc == -EOPNOTSUPP)
		return !atomic_exchange(&s3_source_of(job->writer->source)->no_part_conditions, true);
	if (!u->uses_crc || (rc != -EINVAL && rc != -EOPNOTSUPP) || atomic_load(sums) == S3_SUMS_CRC32C)
		return false;
	job->without_crc = true;
	return true;
}

static int abort_upload(struct write_job *job, const char *name, const char *id)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = job->key, .missing_ok = true};

	(void)name;
	if (!id || !*id) /* the request would delete the object */
		return 0;
	call_printf(&call, &call.target, "uploadId=%s", id);
	int rc = web_call_run(job, &call);
	return rc == -ESTALE ? 0 : rc;
}

const struct write_driver s3_writes = {
	.head = head,
	.describe = describe,
	.put = put,
	.copy = copy,
	.remove = remove_object,
	.rmdir = remove_directory,
	.may_record_markers = s3_may_record_markers,
	.record_marker = s3_record_marker,
	.set_tags = s3_set_tags,
	.remove_batch = s3_remove_batch,
	.patch = s3_patch,
	.profile = profile,
	.observe = observe,
	.has_keys = has_keys,
	.begin = begin,
	.part_call = part_call,
	.part_done = part_done,
	.copy_range = copy_range,
	.complete = complete,
	.adapt = adapt,
	.discard = abort_upload,
	.each_upload = s3_each_upload,
	.address = address,
};
