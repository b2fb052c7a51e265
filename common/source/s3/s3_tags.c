/*
 * Reads and changes the tags of S3 objects.
 */
#include <stdio.h>
#include <stdlib.h>

#include "common/source/s3/s3_source.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"

/* Amazon counts no tags for a caller who may not read them, so only a request for them shows whether a count of none is true. */
int s3_describe_tags(const struct write_job *job, const struct web_call *head,
		     const struct validator *version, bool all, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .key = job->key};
	struct s3_source *s = s3_source_of(job->writer->source);
	bool has_tags = strtoul(call_header(head, "x-amz-tagging-count"), NULL, 10) != 0,
	     is_amazon = strcmp(call_header(head, "server"), "AmazonS3") == 0;
	bool doubts_count = is_amazon && job->writer->lacks_tags && !s->may_read_tags;

	if (has_tags || s->is_minio || is_amazon)
		s->counts_tags = true;
	if (job->original)
		job->original->is_untagged = !has_tags && s->counts_tags && s->may_read_tags;
	if (!has_tags && (s->no_tags || !(doubts_count || (all && !s->counts_tags))))
		return 0;
	call_printf(&call, &call.target, version ? "tagging=&" : "tagging=");
	if (version)
		s3_add_version(&call, &call.target, version);
	int rc = web_call_run(job, &call);
	if (rc == 0 && !description_add_tags(ret, call_string(&call.reply)))
		rc = write_fail(job, -ERR_CORRUPT, "the response is not a set of tags");
	if (rc == -ERR_CORRUPT && has_tags && job->writer->lacks_tags)
		return rc;
	if (!version && (rc == -EOPNOTSUPP || rc == -ERR_CORRUPT))
		s->no_tags = true;
	if (!version && rc == 0 && doubts_count)
		s->may_read_tags = true;
	ret->hides_tags = has_tags && rc != -ENOENT && source_is_refusal(rc);
	if (ret->hides_tags || (rc == -EACCES && doubts_count))
		write_note_lacking_tags(job);
	return source_is_refusal(rc) || rc == -ERR_CORRUPT ? 0 : rc;
}

/* A store that does not know ?tagging would replace or delete the object, so it must first answer a GET with a tag set. */
static int get_tags(const struct write_job *job, struct web_call *call)
{
	int rc = web_call_run(job, call);

	if (rc == -ERR_CORRUPT || (rc == 0 && !xml_field(call_string(&call->reply), "Tagging",
							 (char[XML_FIELD_SIZE]){0}, XML_FIELD_SIZE)))
		return write_fail(job, -EOPNOTSUPP, "the store has no tags");
	return rc;
}

int s3_set_tags(struct write_job *job, const char *xml)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .key = job->key};

	call_printf(&call, &call.target, "tagging=");
	int rc = get_tags(job, &call);
	if (rc)
		return rc;
	call.method = xml ? "PUT" : "DELETE";
	return xml ? s3_send_document(job, &call, xml) : web_call_run(job, &call);
}

static int refuse_other_tags(UNUSED void *ctx, const char *name, const char *text)
{
	return strcmp(name, "Key") == 0 && strcmp(text, MTIME_TAG) != 0 ? -EOPNOTSUPP : 0;
}

/* The request has no condition, but names the version. */
static int tag_with_mtime(const struct write_job *job, const char *version_id)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .key = job->key};
	char xml[256];

	call_printf(&call, &call.target, "tagging=&versionId=");
	call_escape(&call, &call.target, version_id, false);
	if (!job->original->is_untagged) {
		int rc = get_tags(job, &call);
		if (rc || (rc = xml_fields(call_string(&call.reply), refuse_other_tags, NULL)) != 0)
			return rc;
		/* Amazon has one permission for the tags of a version, and another for the count. */
		struct s3_source *s = s3_source_of(job->writer->source);
		s->may_read_tags = s->is_minio;
	}
	(void)snprintf(xml, sizeof xml,
		       "<Tagging><TagSet><Tag><Key>" MTIME_TAG
		       "</Key><Value>%.31s</Value></Tag></TagSet></Tagging>",
		       attributes_metadata(&job->attributes, "mtime"));
	call.method = "PUT";
	return s3_send_document(job, &call, xml);
}

/* Modes and owners never go into tags: a reader that may not read those would show a private file as open. */
int s3_patch(struct write_job *job)
{
	const struct write_original *o = job->original;
	const char *version_id = o->description.version_id;
	int rc = o->change == CHANGES_NOTHING ? 0 : -EOPNOTSUPP;

	if (o->change == CHANGES_ONLY_MTIME && o->description.object.size > WRITE_SMALL_BYTES && version_id &&
	    strcmp(version_id, "null") != 0 && s3_source_of(job->writer->source)->counts_tags)
		rc = tag_with_mtime(job, version_id);
	if (rc == 0)
		job->result = o->description.object;
	return rc;
}
