/*
 * Writes over WebHDFS: one stream into a temporary file beside the target, synced on the DataNodes, then an atomic rename.
 */
#include <inttypes.h>

#include "common/base/bytes.h"
#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/hdfs/hdfs.h"
#include "common/source/hdfs/hdfs_access.h"
#include "common/source/hdfs/hdfs_metadata.h"
#include "common/source/write/web_call.h"

#define MKDIRS_MODE 0755u /* the default of WebHDFS */

/* A call's target is the operation and its parameters. */
static int address(const struct web_call *call, struct web_fetch *f)
{
	CLEANUP(free_str) char *path = rest_object_name(web_op_of(f), true);
	int rc = web_fetch_url(f, f->redirect ? mem_strdup(f->redirect)
					      : hdfs_url(f->source, path, call_string(&call->target)));

	return rc ? rc : f->source->kind->sign(f);
}

static int get_status(struct write_job *job)
{
	CLEANUP(json_free) cJSON *json = NULL;
	struct source_entry e;
	int rc = hdfs_request(job, "GET", "GETFILESTATUS", &json);

	if (rc)
		return rc == -ENOTDIR ? write_fail(job, -ENOENT, NULL) : rc;
	if (!hdfs_parse_status(json_at(json, "FileStatus"), &e))
		return write_fail(job, -ERR_CORRUPT, "the response is not a WebHDFS file status");
	job->result = (struct source_object){.type = e.type, .size = e.size, .validator = e.validator};
	return 0;
}

/* The tag is read after the status, so a file that someone replaces in between is never taken for ours. */
static int head(struct write_job *job)
{
	CLEANUP(json_free) cJSON *json = NULL;
	int rc = get_status(job);

	if (rc == 0)
		rc = hdfs_request(job, "GET", "GETXATTRS&encoding=hex", &json);
	json_for_each (item, json_at(json, "XAttrs")) {
		const char *hex = text_after(json_text(item, "value"), "0x");
		if (hex && json_is(item, "name", WRITE_TAG_XATTR) && strlen(hex) / 2 <= SOURCE_TAG_MAX &&
		    hex_decode(hex, (uint8_t *)job->result.tag, strlen(hex) / 2) != 0)
			job->result.tag[0] = '\0';
	}
	return rc == -EOPNOTSUPP ? 0 : rc;
}

/* Until a writer closes a file, the NameNode's length and mtime lag behind what it has synced. -EBUSY if there is such data. */
static int check_closed(const struct write_job *job, uint64_t size)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	uint64_t last = size > 0; /* an offset at the end is an error */

	call_printf(&call, &call.target, "OPEN&offset=%" PRIu64 "&length=%" PRIu64, size - last, last + 1);
	int rc = web_call_run(job, &call);
	if (rc == 0 && call.reply.len > last)
		return write_fail(job, -EBUSY,
				  "another client has the file open for writing; waiting until it is closed");
	return rc == -ENOENT || rc == -EACCES ? 0 : rc;
}

/* The check for a file that is about to be replaced or deleted under a condition. */
static int check_expected_closed(const struct write_job *job)
{
	struct write_job now = write_job_for(job, job->key);

	if (job->condition.kind != SOURCE_IF_MATCH)
		return 0;
	int rc = get_status(&now);
	return rc ? (rc == -ENOENT ? 0 : rc) : check_closed(job, now.result.size);
}

/* DELETE and RENAME do not tell files from directories. 0, -ENOENT, -EISDIR or -ENOTDIR. */
static int expect_type(const struct write_job *job, bool directory)
{
	struct write_job now = write_job_for(job, job->key);
	int rc = get_status(&now);

	if (rc == 0 && (now.result.type == SOURCE_TYPE_DIR) != directory)
		return write_fail(job, directory ? -ENOTDIR : -EISDIR, NULL);
	return rc;
}

/* Setting an attribute takes the right to write. */
static uint32_t first_mode(const struct hdfs_access *access)
{
	return !access->mode ? 0 : access->status ? 0600 : access->mode | 0200;
}

static int create(struct write_job *temporary, const struct source_body *body,
		  const struct hdfs_access *access)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .body = body, .length = body->size, .body_after_redirect = true};

	call_printf(&call, &call.target, "CREATE&overwrite=true&createflag=CREATE,OVERWRITE,SYNC_BLOCK");
	if (access->mode)
		call_printf(&call, &call.target, "&permission=%o", first_mode(access));
	call_printf(&call, &call.headers, "Content-Type: application/octet-stream\n");
	int rc = web_call_run(temporary, &call);
	if (rc == 0)
		rc = get_status(temporary);
	return rc == 0 && temporary->result.size != body->size
		       ? write_fail(temporary, -ERR_CORRUPT, "the stored file has the wrong size")
		       : rc;
}

static int set_tag(const struct write_job *temporary, const char *tag)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT"};
	char hex[2 * SOURCE_TAG_MAX + 1];

	hex_encode((const uint8_t *)tag, strlen(tag), hex);
	call_printf(&call, &call.target,
		    "SETXATTR&flag=CREATE,REPLACE&xattr.name=" WRITE_TAG_XATTR "&xattr.value=0x%s", hex);
	int rc = web_call_run(temporary, &call);
	return rc == -EOPNOTSUPP ? 0 : rc;
}

static int rename_into_place(struct write_job *job, const char *from)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = from};
	int rc = check_expected_closed(job);

	call_printf(&call, &call.target, "RENAME&renameoptions=%s&destination=",
		    job->condition.kind == SOURCE_IF_ABSENT ? "NONE" : "OVERWRITE");
	call_escape(&call, &call.target,
		    rest_of(web_source_cast(job->writer->source))->setting[SOURCE_PREFIX], true);
	call_escape(&call, &call.target, job->key, true);
	if (rc == 0)
		rc = web_call_run(job, &call);
	/* HttpFS ignores the options, and reports in the body that it did nothing. */
	if (rc == 0 && strstr(call_string(&call.reply), "false"))
		return write_fail(job, -EOPNOTSUPP,
				  "the server cannot replace a file atomically; use a NameNode, not HttpFS");
	return rc;
}

/* A copy or an edit of a file that is still being written would lack its synced data. */
static int read_original(const struct write_job *job, struct hdfs_access *ret)
{
	const char *like = job->attributes.like;
	const struct write_job original = write_job_for(job, like);
	uint64_t size;
	int rc = hdfs_access_read(job, write_model_key(job), false, ret);

	if (rc || !like || !rest_json_count(ret->status, "FileStatus.length", &size))
		return rc ? rc : check_expected_closed(job);
	return check_closed(&original, size);
}

static int put(struct write_job *job, const struct source_body *body)
{
	const char *slash = strrchr(job->key, '/'), *tag = job->attributes.tag;
	const struct source_writer brief = write_cleanup_writer(job->writer);
	char name[WRITE_NAME_SIZE];

	write_temporary_name(name);
	CLEANUP(free_str)
	char *key = mem_printf("%.*s%s", slash ? (int)(slash + 1 - job->key) : 0, job->key, name);
	if (!key)
		return write_fail(job, -ENOMEM, NULL);
	int rc = job->condition.kind == SOURCE_IF_ANY ? expect_type(job, false) : write_check_condition(job);
	if (rc && rc != -ENOENT)
		return rc;
	struct write_job temporary = write_job_for(job, key);
	HDFS_ACCESS_CLEANUP struct hdfs_access access = {0};
	rc = read_original(job, &access);
	if (rc)
		return rc;
	int record_fd = record_open(job, name, NULL);
	rc = create(&temporary, body, &access);
	bool settled = rc == 0 || source_is_refusal(rc); /* else a DataNode may yet create the file */
	if (rc == 0 && tag && *tag)
		rc = set_tag(&temporary, tag);
	temporary.attributes = job->attributes;
	if (rc == 0)
		rc = hdfs_access_apply(&temporary, &access, first_mode(&access));
	if (rc == 0)
		rc = write_check_condition(job);
	if (rc == 0)
		rc = rename_into_place(job, key);
	int removed =
		rc ? write_discard_beside(&(struct write_job){.writer = &brief, .key = job->key}, name, NULL)
		   : 0;
	record_close(job->writer, name, record_fd, settled && removed == 0);
	job->result = temporary.result; /* a rename keeps inode and mtime */
	return rc;
}

static int patch(struct write_job *job)
{
	HDFS_ACCESS_CLEANUP struct hdfs_access access = {0};
	struct source_entry e;
	int rc = hdfs_access_read(job, job->key, false, &access);

	if (rc)
		return rc;
	if (!hdfs_parse_status(json_at(access.status, "FileStatus"), &e) ||
	    !validator_equal(&e.validator, &job->condition.validator))
		return write_fail(job, -ERR_CONFLICT, NULL);
	job->result.validator = e.validator;
	return hdfs_access_change(job, &access);
}

static int remove_file(struct write_job *job)
{
	int rc = expect_type(job, false);

	if (rc == 0)
		rc = check_expected_closed(job);
	return rc ? rc : hdfs_request(job, "DELETE", "DELETE&recursive=false", NULL);
}

static int rename_key(struct write_job *job, const struct source_original *from)
{
	return rename_into_place(job, from->key);
}

static int remove_directory(struct write_job *job)
{
	int rc = expect_type(job, true);

	return rc ? rc : hdfs_request(job, "DELETE", "DELETE&recursive=false", NULL);
}

static int make_directory(struct write_job *job)
{
	HDFS_ACCESS_CLEANUP struct hdfs_access access = {0};
	int rc = hdfs_access_read(job, job->attributes.like, true, &access);

	if (rc == 0 && !access.status && access.mode) { /* it may exist, and be someone else's */
		rc = hdfs_access_read(job, job->key, true, &access);
		if (rc == 0 && access.status)
			return hdfs_access_change(job, &access);
	}
	if (rc == 0) /* its permission parameter would also apply to missing parents */
		rc = hdfs_request(job, "PUT", "MKDIRS", NULL);
	if (rc == 0)
		rc = hdfs_access_apply(job, &access, MKDIRS_MODE);
	return rc == -ERR_CONFLICT ? write_fail(job, -ENOTDIR, NULL) : rc;
}

const struct write_driver hdfs_writes = {
	.conditions = CONDITIONS_IGNORED,
	.head = head,
	.describe_rights = hdfs_metadata_read,
	.put = put,
	.patch = patch,
	.merges_patches = true,
	.remove = remove_file,
	.rename = rename_key,
	.mkdir = make_directory,
	.rmdir = remove_directory,
	.discard = write_discard_beside,
	.address = address,
};
