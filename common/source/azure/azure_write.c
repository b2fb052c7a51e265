/*
 * Writes to Azure as block blobs. Uncommitted blocks cannot be deleted; Azure drops them after a week.
 */
#include <ctype.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/source/azure/azure_auth.h"
#include "common/source/rest/rest.h"
#include "common/source/web/http_url.h"
#include "common/source/write/description.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/repeats.h"
#include "common/source/write/web_call.h"

enum { COPY_POLL_MS = 100, COPY_POLLS_MAX = 36000 };
#define DATA_LAKE_CHECK_NS (5 * NS_PER_S)

/* Flags of a call. */
enum { TO_DATA_LAKE = 1, RENAMES = 2, COPIES_BLOCK = 4 };

/* @key NULL: the container. */
static char *blob_path(struct web_source *source, const char *key, const char *query)
{
	char *const *setting = rest_of(source)->setting;
	CLEANUP(free_str)
	char *name = mem_printf("/%s%s%s%s", setting[SOURCE_CONTAINER], key ? "/" : "",
				key ? setting[SOURCE_PREFIX] : "", key ? key : "");
	CLEANUP(free_str) char *path = name ? http_url_below("", name, "") : NULL;

	return path ? mem_printf("%s%s%s", path, *query ? "?" : "", query) : NULL;
}

/* The Data Lake endpoint of ACCOUNT.blob.SUFFIX is ACCOUNT.dfs.SUFFIX. NULL if the host has another form. */
static const char *service_label(const char *origin)
{
	const char *label = strstr(origin, ".blob.");

	return label && label < http_url_path(origin) ? label : NULL;
}

static char *call_url(const struct web_call *call, struct web_fetch *f)
{
	CLEANUP(free_str) char *path = blob_path(f->source, call->key, call_string(&call->target));
	const char *origin = f->source->origin,
		   *label = call->flags & TO_DATA_LAKE ? service_label(origin) : NULL;

	if (!path)
		return NULL;
	return label ? mem_printf("%.*s.dfs.%s%s", (int)(label - origin), origin, label + strlen(".blob."),
				  path)
		     : mem_printf("%s%s", origin, path);
}

/* The source of a block needs credentials of its own. */
static int add_source(const struct web_call *call, struct web_fetch *f)
{
	const struct credential *c = f->credential;
	bool authorizes = call->flags & COPIES_BLOCK && !f->redirect && !c->session_token;
	CLEANUP(free_str) char *own_sas = NULL;
	int rc = authorizes && c->secret_key ? azure_read_sas(f, call->copy_of, &own_sas) : 0;
	const char *sas = own_sas ? own_sas : c->session_token;
	CLEANUP(free_str)
	char *path = blob_path(call->copy_source ? web_source_cast(call->copy_source) : f->source,
			       call->copy_of, sas && !f->redirect ? sas : "");

	if (rc || !path)
		return rc ? rc : -ENOMEM;
	if (call->flags & RENAMES)
		return web_fetch_header(f, mem_printf("x-ms-rename-source: %s", path));
	rc = web_fetch_header(f, mem_printf("x-ms-copy-source: %s%s", f->source->origin, path));
	return rc || !authorizes || sas || !c->token
		       ? rc
		       : web_fetch_header(f,
					  mem_printf("x-ms-copy-source-authorization: Bearer %s", c->token));
}

static int address(const struct web_call *call, struct web_fetch *f)
{
	const struct credential *c = f->credential;
	int rc = web_fetch_url(f, f->redirect ? mem_strdup(f->redirect) : call_url(call, f));

	if (rc == 0 && call->copy_of)
		rc = add_source(call, f);
	/* sign() gives the token only to the Blob endpoint. */
	if (rc == 0 && call->flags & TO_DATA_LAKE && !f->redirect && c->token && !c->session_token &&
	    !c->secret_key)
		rc = web_fetch_header(f, mem_printf("Authorization: Bearer %s", c->token));
	return rc ? rc : f->source->kind->sign(f);
}

/* ---- attributes ---- */

/* An S3 client names the classes of S3. NULL: the account's default. */
static const char *access_tier(const char *name)
{
	static const char *const tiers[][2] = {
		{"STANDARD", NULL},      {"REDUCED_REDUNDANCY", NULL}, {"INTELLIGENT_TIERING", NULL},
		{"STANDARD_IA", "Cool"}, {"ONEZONE_IA", "Cool"},       {"GLACIER_IR", "Cold"},
		{"GLACIER", "Archive"},  {"DEEP_ARCHIVE", "Archive"}};

	for (size_t i = 0; name && i < LENGTH(tiers); i++)
		if (strcmp(name, tiers[i][0]) == 0)
			return tiers[i][1];
	return name;
}

static void add_header(struct web_call *call, const char *name, const char *value)
{
	if (value && *value)
		call_printf(call, &call->headers, "%s: %s\n", name, value);
}

/* Metadata names must be C# identifiers, so other characters become underscores. Copy Blob takes the headers of its source. */
static void add_attributes(struct web_call *call, const struct source_attributes *a)
{
	if (!call->copy_of) {
		add_header(call, "x-ms-blob-content-type", a->content_type);
		add_header(call, "x-ms-blob-cache-control", a->field[SOURCE_CACHE_CONTROL]);
		add_header(call, "x-ms-blob-content-disposition", a->field[SOURCE_CONTENT_DISPOSITION]);
		add_header(call, "x-ms-blob-content-encoding", a->field[SOURCE_CONTENT_ENCODING]);
		add_header(call, "x-ms-blob-content-language", a->field[SOURCE_CONTENT_LANGUAGE]);
		add_header(call, "x-ms-encryption-scope", a->field[SOURCE_ENCRYPTION_KEY]);
	}
	add_header(call, "x-ms-access-tier", access_tier(a->field[SOURCE_STORAGE_CLASS]));
	add_header(call, "x-ms-tags", a->field[SOURCE_TAGS]);
	add_header(call, "x-ms-meta-" WRITE_TAG_NAME, a->tag);
	for (size_t i = 0; i < a->metadata_count; i++) {
		const char *name = a->metadata[i].name;
		call_printf(call, &call->headers, "x-ms-meta-%s", isdigit((unsigned char)*name) ? "_" : "");
		for (; *name; name++)
			call_printf(call, &call->headers, "%c", isalnum((unsigned char)*name) ? *name : '_');
		call_printf(call, &call->headers, ": %s\n", a->metadata[i].value);
	}
}

static int head_blob(struct write_job *job, struct web_call *call, struct source_description *ret)
{
	int rc = web_call_head(job, call, ret);
	const char *copy = call_header(call, "x-ms-copy-status");

	if (rc)
		return rc;
	/* The target of a copy has its tag from the start, and keeps it if the copy fails. */
	if (strcmp(copy, "pending") == 0)
		return write_fail(job, -ERR_UNREACHABLE, "the store is still copying to this object");
	job->result.incomplete = *copy && strcmp(copy, "success") != 0;
	if (!job->result.size && strcasecmp(call_header(call, "x-ms-meta-hdi_isfolder"), "true") == 0)
		job->result.type = SOURCE_TYPE_DIR;
	return 0;
}

static int head(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {0};

	return head_blob(job, &call, NULL);
}

/* @version may be NULL, or an ETag, which names the current version. */
static void add_version(struct web_call *call, const struct validator *version)
{
	char text[VALIDATOR_BYTES_MAX + 1];
	size_t len = 0;
	const char *id = version ? s3_version_of(version, &len) : NULL;

	if (!id)
		return;
	(void)snprintf(text, sizeof text, "%.*s", (int)len, id);
	call_printf(call, &call->target, "%sversionid=", call->target.len ? "&" : "");
	call_escape(call, &call->target, text, false);
}

static int read_tags(const struct write_job *job, const struct validator *version,
		     struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .key = job->key};

	call_printf(&call, &call.target, "comp=tags");
	add_version(&call, version);
	int rc = web_call_run(job, &call);
	return rc || description_add_tags(ret, call_string(&call.reply))
		       ? rc
		       : write_fail(job, -ERR_CORRUPT, "the response is not a set of tags");
}

static int read_access(const struct write_job *job, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "HEAD", .key = job->key, .flags = TO_DATA_LAKE};
	struct source *s = job->writer->source;

	if (s->discovered & SOURCE_DATA_LAKE_IS_SILENT)
		s->discover_after_ns = 0;
	int rc = source_check_acl_endpoint(job->writer, job->err);
	if (rc || !(source_capabilities(job->writer->source) & SOURCE_CAN_RENAME))
		return rc;
	call_printf(&call, &call.target, "action=getAccessControl");
	rc = web_call_run(job, &call);
	description_set(ret, SOURCE_GRANTS, call_header(&call, "x-ms-acl"));
	description_set(ret, SOURCE_GROUP, call_header(&call, "x-ms-group"));
	return rc == -EACCES ? 0 : rc;
}

/* Adds what the response @head only announces. */
static int complete_description(const struct write_job *job, const struct web_call *head,
				const struct validator *version, struct source_description *ret)
{
	if (strcmp(call_header(head, "x-ms-access-tier-inferred"), "true") == 0)
		ret->attributes.field[SOURCE_STORAGE_CLASS] = NULL;
	int rc = strtoul(call_header(head, "x-ms-tag-count"), NULL, 10) ? read_tags(job, version, ret) : 0;
	/* Only owners may read tags, and Microsoft Defender tags the blobs it scans. Azure's own copies leave them out too. */
	if (rc == -EACCES)
		write_note_lacking_tags(job);
	return rc == -EACCES ? 0 : rc;
}

static int describe(struct write_job *job, bool all, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	int rc = head_blob(job, &call, ret);

	if (rc == 0)
		rc = complete_description(job, &call, NULL, ret);
	return rc || !all ? rc : read_access(job, ret);
}

int azure_describe_version(struct write_job *job, const struct validator *version,
			   struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "HEAD", .key = job->key};

	add_version(&call, version);
	int rc = web_call_run(job, &call);
	if (rc == 0 && !response_has_version(&call.head, version) &&
	    !validator_equal(&call.head.validator, version))
		return write_fail(job, -ENOENT, "the store no longer has that version");
	return rc || (rc = web_call_describe(job, &call, ret)) != 0
		       ? rc
		       : complete_description(job, &call, version, ret);
}

static int add_etag(struct write_job *job, struct web_call *call, const char *header,
		    const struct validator *v)
{
	if (!web_can_match(v))
		return write_fail(job, -ERR_CONFLICT, "the expected version is not an ETag");
	call_printf(call, &call->headers, "%s: \"%.*s\"\n", header, v->len, (const char *)v->bytes);
	return 0;
}

/* @written is the version to change. @group NULL: it stays. */
static int set_access(struct write_job *job, const struct validator *written, const char *acl,
		      const char *group)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PATCH", .key = job->key, .flags = TO_DATA_LAKE};
	int rc = add_etag(job, &call, "If-Match", written);

	call_printf(&call, &call.target, "action=setAccessControl");
	add_header(&call, "Content-Length", "0");
	add_header(&call, "x-ms-acl", acl);
	add_header(&call, "x-ms-group", group);
	return rc ? rc : web_call_run(job, &call);
}

/* Leaves the owning group of a file's @acl only the rights that everyone has. */
static void restrict_group(char *acl)
{
	char *group = strstr(acl, "group::");
	const char *other = strstr(acl, "other::");

	for (size_t i = strlen("group::"); group && other && group[i] && group[i] != ',' && other[i]; i++)
		if (other[i] == '-')
			group[i] = '-';
}

/* The rights of the old group must not go to another. */
static int set_access_without_group(struct write_job *job, const struct validator *written)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "HEAD", .key = job->key, .flags = TO_DATA_LAKE};
	CLEANUP(free_str) char *acl = mem_strdup(job->attributes.field[SOURCE_GRANTS]);
	const char *group = job->attributes.field[SOURCE_GROUP];

	if (!acl)
		return write_fail(job, -ENOMEM, NULL);
	call_printf(&call, &call.target, "action=getAccessControl");
	int rc = web_call_run(job, &call);
	if (group && strcmp(group, call_header(&call, "x-ms-group")) != 0)
		restrict_group(acl);
	return rc ? rc : set_access(job, written, acl, NULL);
}

/* The Blob API cannot set the ACL of a Data Lake file, so it follows the write that ended with @status. That may change the ETag.
 * The tag tells whether the file is ours: a conflict may be the answer to a repeated request, and another client may have
 * replaced the file since. */
static int restore_access(struct write_job *job, int status)
{
	const struct source_attributes *a = &job->attributes;
	const char *tag = a->tag ? a->tag : "";
	struct write_job now = write_job_for(job, job->key);

	if (!a->field[SOURCE_GRANTS] || (status && (status != -ERR_CONFLICT || !*tag)))
		return status;
	job->result.validator = (struct validator){0};
	int rc = head(&now);
	if (rc == -ENOENT || (rc == 0 && !tag_is_of_call(now.result.tag, tag)))
		return status;
	if (rc == 0)
		rc = set_access(job, &now.result.validator, a->field[SOURCE_GRANTS], a->field[SOURCE_GROUP]);
	if (rc == -EACCES && now.result.validator.len)
		rc = set_access_without_group(job, &now.result.validator);
	return rc ? err_wrap(job->err, -EIO, "the file was written, but its ACL could not be restored")
		  : status;
}

/* ---- blobs ---- */

static int run_conditional(struct write_job *job, struct web_call *call)
{
	int rc = job->condition.kind == SOURCE_IF_MATCH
			 ? add_etag(job, call, "If-Match", &job->condition.validator)
			 : 0;

	if (job->condition.kind == SOURCE_IF_ABSENT)
		call_printf(call, &call->headers, "If-None-Match: *\n");
	add_attributes(call, &job->attributes);
	if (rc == 0)
		rc = web_call_run(job, call);
	job->result.validator = call->head.validator;
	return rc;
}

static int add_checksum(const struct write_job *job, struct web_call *call)
{
	char sum[CALL_CHECKSUM_SIZE];
	int rc = call_checksum(job, call, CALL_MD5, sum);

	if (rc == 0)
		add_header(call, "Content-MD5", sum);
	return rc;
}

static int put_blob(struct write_job *job, const struct source_body *body)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .key = job->key, .body = body, .length = body->size};

	call_printf(&call, &call.headers, "x-ms-blob-type: BlockBlob\n");
	if (job->key[strlen(job->key) - 1] == '/')
		call_printf(&call, &call.headers, "x-ms-meta-hdi_isfolder: true\n");
	int rc = add_checksum(job, &call);
	return rc ? rc : restore_access(job, run_conditional(job, &call));
}

/* A copy that fails leaves an empty blob, which would keep its name from being used. @head is the response that describes it. */
static void remove_failed_copy(const struct write_job *job, const struct web_call *head)
{
	const struct source_writer writer = write_cleanup_writer(job->writer);
	const char *tag = job->attributes.tag;

	if (tag && tag_is_of_call(call_header(head, "x-ms-meta-" WRITE_TAG_NAME), tag))
		(void)!source_delete(&writer, job->key,
				     &(struct source_condition){SOURCE_IF_MATCH, head->head.validator}, NULL);
}

/* Within one account Copy Blob usually ends before it responds, but it may go on in the background. */
static int copy_blob(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .key = job->key, .copy_of = from->key, .copy_source = from->source};
	int rc = add_etag(job, &call, "x-ms-source-if-match", &from->validator);

	if (!job->attributes.tag) /* a copy without metadata would inherit the original's */
		call_printf(&call, &call.headers, "x-ms-meta-lardercopy: true\n");
	if (rc == 0)
		rc = run_conditional(job, &call);
	for (int i = 0;
	     rc == 0 && strcmp(call_header(&call, "x-ms-copy-status"), "pending") == 0 && i < COPY_POLLS_MAX;
	     i++) {
		(void)poll(NULL, 0, COPY_POLL_MS);
		web_call_done(&call);
		call = (struct web_call){.method = "HEAD", .key = job->key};
		rc = write_after_change(job, web_call_run(job, &call));
		job->result.validator = (struct validator){0};
	}
	const char *status = call_header(&call, "x-ms-copy-status");
	if (rc || strcmp(status, "success") == 0)
		return rc;
	if (job->condition.kind == SOURCE_IF_ABSENT && strcmp(status, "pending") != 0)
		remove_failed_copy(job, &call);
	return write_fail(job, -ERR_UNREACHABLE, "the store did not finish the copy");
}

/* Copy Blob can set neither an encryption scope nor headers. */
static int copy(struct write_job *job, const struct source_original *from)
{
	const struct source_attributes *a = &job->attributes;
	bool retyped = a->guesses_type && content_type_of(job->key) && !content_type_of(from->key);

	if (from->is_version)
		return write_fail(job, -EOPNOTSUPP, "a version is not copied inside the store");
	if (!a->field[SOURCE_ENCRYPTION_KEY] && !a->replaces_headers && !retyped)
		return restore_access(job, copy_blob(job, from));
	if (from->source)
		return write_fail(job, -EOPNOTSUPP, "blocks cannot be copied from another container");
	if (from->size == 0)
		return put_blob(job, &(struct source_body){0});
	int rc = upload_whole(
		job, NULL,
		&(struct source_reuse){*from, &(struct source_range){.length = from->size}, 1, NULL, 0});
	return job->at_once || (source_is_refusal(rc) && rc != -ENOSPC) ? -EOPNOTSUPP : rc;
}

/* Set Blob Metadata leaves the data, headers, tags and ACL as they are. */
static int patch(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = job->key};
	const struct source_attributes *a = &job->attributes,
				       *stored = &job->original->description.attributes;
	const struct source_attributes metadata = {.tag = a->tag,
						   .metadata = a->metadata,
						   .metadata_count = a->metadata_count,
						   .field[SOURCE_ENCRYPTION_KEY] =
							   stored->field[SOURCE_ENCRYPTION_KEY]};
	struct write_job own = write_job_of(job->writer, job->key, &job->condition, &metadata, job->err);

	call_printf(&call, &call.target, "comp=metadata");
	int rc = run_conditional(&own, &call);
	job->result = own.result;
	return rc;
}

static int remove_blob(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = job->key};

	return run_conditional(job, &call);
}

/* ---- directories ---- */

/* Sets the job's pairs in the metadata of a real directory. -ENOENT if there is none. */
static int patch_directory(const struct write_job *job)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct write_original));
	struct write_job own = write_job_for(job, job->key);
	size_t count = 0;

	if (!memory)
		return write_fail(job, -ENOMEM, NULL);
	own.original = memory;
	struct source_description *d = &own.original->description;
	description_init(d);
	int rc = describe(&own, false, d);
	if (rc || own.result.type != SOURCE_TYPE_DIR)
		return rc ? rc : write_fail(job, -ERR_CONFLICT, "a file has the name of the directory");
	if (!job->attributes.metadata_count)
		return 0;
	if (d->overflows)
		return write_fail(job, -EFBIG, "the directory has more metadata than can be kept");
	for (size_t i = 0; i < d->attributes.metadata_count; i++)
		if (strcmp(d->metadata[i].name, "hdi_isfolder") != 0) /* only the service may set it */
			d->metadata[count++] = d->metadata[i];
	d->attributes.metadata_count = count;
	own.condition = (struct source_condition){SOURCE_IF_MATCH, own.result.validator};
	own.attributes = (struct source_attributes){.metadata = job->attributes.metadata,
						    .metadata_count = job->attributes.metadata_count,
						    .adds_metadata = true,
						    .lacks_metadata = job->attributes.lacks_metadata};
	attributes_inherit(&own.attributes, own.key, d, false, NULL);
	rc = patch(&own);
	return rc == -ERR_CONFLICT ? -EBUSY : rc;
}

static int create_directory(const struct write_job *job)
{
	CLEANUP(free_str) char *key = mem_printf("%s/", job->key);
	struct write_job marker = write_job_for(job, key);

	if (!key)
		return write_fail(job, -ENOMEM, NULL);
	marker.condition.kind = SOURCE_IF_ABSENT;
	marker.attributes.metadata = job->attributes.metadata;
	marker.attributes.metadata_count = job->attributes.metadata_count;
	attributes_inherit(&marker.attributes, key, NULL, false, job->writer->defaults);
	return put_blob(&marker, &(struct source_body){0});
}

/* Put Blob cannot replace a real directory that has content, and would reset the ACL of an empty one. */
static int mark_directory(struct write_job *job)
{
	int rc = source_discover(job->writer, job->err);

	if (rc)
		return rc;
	bool is_real = source_capabilities(job->writer->source) & SOURCE_HAS_DIRECTORIES;
	rc = is_real ? create_directory(job) : write_change_marker(job, true);
	if (rc != -ENOTEMPTY && !(is_real && (rc == -ERR_CONFLICT || rc == -EBUSY || rc == -EMEDIUMTYPE ||
					      source_is_refusal(rc))))
		return rc;
	const struct err refusal = write_last_error(job);
	int patched = patch_directory(job);
	return patched == -ENOENT ? err_copy(job->err, source_is_refusal(rc) ? rc : -EBUSY, &refusal)
				  : patched;
}

/* A directory is a blob with hdi_isfolder, or the marker "dir/". A hierarchical namespace refuses a final slash. */
static int remove_directory(struct write_job *job)
{
	struct write_job blob = write_job_for(job, job->key);
	int rc = head(&blob);

	if (rc == 0 && blob.result.type == SOURCE_TYPE_DIR) {
		blob.condition = (struct source_condition){SOURCE_IF_MATCH, blob.result.validator};
		rc = remove_blob(&blob);
	}
	if (rc && rc != -ENOENT)
		return rc == -ERR_CONFLICT ? write_fail(job, -EBUSY, "the directory has just changed") : rc;
	rc = write_change_marker(job, false);
	return rc == -EINVAL ? 0 : rc;
}

/* The Storage Blob Data roles may not read the account's properties. The container's tell too, and for an identity that is limited
 * to the source's directory, the fact that it has an ACL. 1, 0, or the error that has left it unknown. */
static int data_lake_has_directories(const struct write_job *job, bool account_has_them)
{
	WEB_CALL_CLEANUP struct web_call container = {.method = "HEAD", .flags = TO_DATA_LAKE};
	WEB_CALL_CLEANUP struct web_call root = {.method = "HEAD", .key = "", .flags = TO_DATA_LAKE};
	struct source_writer brief = *job->writer;
	struct err why = {0};
	const struct write_job asking = {.writer = &brief, .key = job->key, .err = &why};

	brief.timeout_ns = DATA_LAKE_CHECK_NS;
	brief.caller = NULL;
	call_printf(&container, &container.target, "resource=filesystem");
	int rc = web_call_run(&asking, &container);
	const char *enabled = call_header(&container, "x-ms-namespace-enabled");
	if (account_has_them && (rc == 0 || source_is_refusal(rc)))
		return 1;
	if (rc == 0 && *enabled)
		return strcasecmp(enabled, "true") == 0;
	call_printf(&root, &root.target, "action=getAccessControl");
	if (rc != -ERR_UNREACHABLE)
		rc = web_call_run(&asking, &root);
	if (rc == 0 || strcmp(root.store_code, "PathNotFound") == 0)
		return 1;
	if (rc == -EBUSY || (rc != -EACCES && source_is_refusal(rc))) /* it has no ACLs */
		return 0;
	log_write(LOG_WARN,
		  "cannot tell whether the account has a hierarchical namespace; set azure.namespace",
		  LOG_STR("error", err_words(&why, rc)), NULL);
	return rc;
}

static int discover(struct write_job *job, unsigned *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	struct web_source *web = web_source_cast(job->writer->source);
	const char *given = rest_of(web)->setting[SOURCE_NAMESPACE];
	unsigned hierarchical =
		SOURCE_HAS_DIRECTORIES | (service_label(web->origin) ? SOURCE_CAN_RENAME : 0u);

	if (*given) {
		*ret = strcmp(given, "Flat") == 0 ? 0 : hierarchical;
		return 0;
	}
	call_printf(&call, &call.target, "comp=properties&restype=account");
	int rc = web_call_run(job, &call);
	if (rc == 0 && strcasecmp(call_header(&call, "x-ms-is-hns-enabled"), "true") == 0)
		*ret = SOURCE_HAS_DIRECTORIES;
	else if (!source_is_refusal(rc))
		return rc;
	if (!service_label(web->origin))
		return rc == -EACCES;
	rc = data_lake_has_directories(job, *ret != 0);
	*ret |= rc > 0 ? hierarchical : rc == 0 || rc == -EACCES ? 0 : SOURCE_DATA_LAKE_IS_SILENT;
	return write_canceled(job->writer) ? write_fail(job, -ECANCELED, NULL) : rc < 0;
}

static int rename_path(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .key = job->key, .copy_of = from->key, .flags = TO_DATA_LAKE | RENAMES};
	int rc = from->is_directory ? 0 : add_etag(job, &call, "x-ms-source-if-match", &from->validator);

	call_printf(&call, &call.target, "mode=legacy");
	return rc ? rc : run_conditional(job, &call);
}

int azure_create_path(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = job->key, .flags = TO_DATA_LAKE};

	call_printf(&call, &call.target, "resource=file");
	return run_conditional(job, &call);
}

/* Uploads blocks under a hidden name beside the target, and renames that on the job's condition. */
static int put_by_rename(struct write_job *job, const struct source_body *body)
{
	const struct source_writer brief = write_cleanup_writer(job->writer);
	const char *slash = strrchr(job->key, '/');
	char name[WRITE_NAME_SIZE];

	write_temporary_name(name);
	CLEANUP(free_str)
	char *key = mem_printf("%.*s%s", slash ? (int)(slash + 1 - job->key) : 0, job->key, name);
	struct write_job temporary = write_job_of(job->writer, key, NULL, &job->attributes, job->err);
	struct write_job target = write_job_of(job->writer, job->key, &job->condition, NULL, job->err);
	if (!key)
		return write_fail(job, -ENOMEM, NULL);
	job->result.validator = (struct validator){0};
	int rc = upload_whole(&temporary, body, NULL);
	if (rc == 0)
		rc = head(&temporary);
	if (rc == 0)
		rc = rename_path(&target, &(struct source_original){.key = key,
								    .size = body->size,
								    .validator = temporary.result.validator});
	if (rc)
		(void)remove_blob(&(struct write_job){.writer = &brief, .key = key});
	return rc;
}

/* A file that was made through the Data Lake endpoint takes no blocks, however large its new content is. */
static int put(struct write_job *job, const struct source_body *body)
{
	int rc = body->size > WRITE_REQUEST_BYTES_MAX
			 ? write_fail(job, -EFBIG,
				      "the blob takes no blocks, and the file is too large for one request")
			 : put_blob(job, body);

	if (!job->at_once || (rc != -EFBIG && rc != -EMEDIUMTYPE))
		return rc;
	return source_discover(job->writer, NULL) == 0 &&
			       source_capabilities(job->writer->source) & SOURCE_CAN_RENAME
		       ? put_by_rename(job, body)
		       : rc;
}

/* ---- blocks ---- */

/* 32 hexadecimal digits, which are valid base64 as they are. */
static void add_block_id(struct web_call *call, struct call_text *text, const struct source_upload *u,
			 uint32_t index)
{
	call_printf(call, text, "%s%08x", u->name + strlen(SOURCE_TEMPORARY_PREFIX), index);
}

static int part_call(struct write_job *job, struct source_upload *u, uint32_t index, struct web_call *call)
{
	call->method = "PUT";
	call->key = u->key;
	call_printf(call, &call->target, "blockid=");
	add_block_id(call, &call->target, u, index);
	call_printf(call, &call->target, "&comp=block");
	add_header(call, "x-ms-encryption-scope", u->kept->attributes.field[SOURCE_ENCRYPTION_KEY]);
	return call->body ? add_checksum(job, call) : 0;
}

static void copy_range(struct source *s, const struct source_original *from, const struct planned_part *part,
		       struct web_call *call)
{
	(void)s;
	call->slow = true;
	call->copy_of = from->key;
	call->flags = COPIES_BLOCK;
	call_printf(call, &call->headers, "x-ms-source-range: bytes=%" PRIu64 "-%" PRIu64 "\n",
		    part->from_offset, part->from_offset + part->size - 1);
	if (web_can_match(&from->validator))
		call_printf(call, &call->headers, "x-ms-source-if-match: \"%.*s\"\n", from->validator.len,
			    (const char *)from->validator.bytes);
}

/* Put Blob also replaces another type of blob, and another tool's blocks, whose ids have another length. */
static bool adapt(struct write_job *job, const struct source_upload *u, int rc)
{
	(void)u;
	job->at_once |= rc == -EMEDIUMTYPE;
	return rc == -EMEDIUMTYPE;
}

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = job->key, .slow = true};

	call_printf(&call, &call.target, "comp=blocklist");
	call_printf(&call, &call.text, "<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>");
	for (uint32_t i = 0; i < count; i++) {
		if (u->parts[i].size == 0)
			continue;
		call_printf(&call, &call.text, "<Latest>");
		add_block_id(&call, &call.text, u, i);
		call_printf(&call, &call.text, "</Latest>");
	}
	call_printf(&call, &call.text, "</BlockList>");
	return restore_access(job, run_conditional(job, &call));
}

const struct write_driver azure_writes = {
	.conditions = CONDITIONS_ENFORCED,
	.head = head,
	.describe = describe,
	.put = put,
	.copy = copy,
	.patch = patch,
	.remove = remove_blob,
	.rename = rename_path,
	.discover = discover,
	.mark_directory = mark_directory,
	.rmdir = remove_directory,
	.part_call = part_call,
	.copy_range = copy_range,
	.adapt = adapt,
	.omits_empty_parts = true,
	.complete = complete,
	.address = address,
};
