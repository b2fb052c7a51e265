/*
 * Lists the multipart uploads that are open in an S3 bucket.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/timestamp.h"
#include "common/source/web/http_url.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/driver.h"
#include "common/source/write/web_call.h"

struct listing {
	const struct write_job *job;
	source_upload_fn *visit;
	void *ctx;
	int visit_result;
	char key[XML_FIELD_SIZE],
		id[XML_FIELD_SIZE]; /* of the last upload, after which the next page begins */
	int64_t begun_ns;
	size_t count;
	bool is_truncated;
};

static int take_field(void *listing, const char *name, const char *text)
{
	struct listing *l = listing;

	if (strcmp(name, "Key") == 0)
		(void)snprintf(l->key, sizeof l->key, "%s", text);
	if (strcmp(name, "UploadId") == 0)
		(void)snprintf(l->id, sizeof l->id, "%s", text);
	if (strcmp(name, "Initiated") == 0)
		l->begun_ns = timestamp_parse(text, strlen(text));
	if (strcmp(name, "IsTruncated") == 0)
		l->is_truncated = strcmp(text, "true") == 0;
	if (strcmp(name, "Upload") != 0)
		return 0;
	const char *key = text_after(l->key, s3_source_of(l->job->writer->source)->prefix);

	l->count++;
	if (key && *key && *l->id && text_after(key, l->job->key))
		l->visit_result = l->visit(l->ctx, &(struct source_open_upload){key, l->id, l->begun_ns});
	return l->visit_result;
}

static int read_page(struct listing *l, const char *prefix)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	CLEANUP(free_str) char *escaped = http_url_escape(prefix);
	CLEANUP(free_str) char *key = http_url_escape(l->key);
	CLEANUP(free_str) char *id = http_url_escape(l->id);

	if (!escaped || !key || !id)
		return write_fail(l->job, -ENOMEM, NULL);
	if (*key)
		call_printf(&call, &call.target, "key-marker=%s&prefix=%s&upload-id-marker=%s&uploads=", key,
			    escaped, id);
	else
		call_printf(&call, &call.target, "prefix=%s&uploads=", escaped);
	l->is_truncated = false;
	int rc = web_call_run(l->job, &call);
	if (rc || (rc = xml_fields(call_string(&call.reply), take_field, l)) == 0 || l->visit_result)
		return rc;
	return write_fail(l->job, rc, "the list of multipart uploads is malformed");
}

static int read_pages(struct listing *l, const char *prefix)
{
	int rc;

	do {
		char last_id[XML_FIELD_SIZE];

		memcpy(last_id, l->id, sizeof last_id);
		rc = read_page(l, prefix);
		if (rc == 0 && l->is_truncated && strcmp(last_id, l->id) == 0)
			rc = write_fail(l->job, -ERR_CORRUPT,
					"the list of multipart uploads does not advance");
	} while (rc == 0 && l->is_truncated);
	return rc;
}

int s3_each_upload(const struct write_job *job, source_upload_fn *visit, void *ctx)
{
	const struct s3_source *s = s3_source_of(job->writer->source);
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", s->prefix, job->key);
	struct listing l = {.job = job, .visit = visit, .ctx = ctx};

	if (!prefix)
		return write_fail(job, -ENOMEM, NULL);
	int rc = read_pages(&l, prefix);
	/* MinIO takes a prefix for a whole key. */
	return rc || l.count || !s->is_minio || !*prefix ? rc : read_pages(&l, "");
}
