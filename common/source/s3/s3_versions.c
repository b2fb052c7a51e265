/*
 * The versions of S3.
 */
#include <stdlib.h>

#include "common/base/mem.h"
#include "common/source/s3/s3_lifecycle.h"
#include "common/source/s3/s3_list.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/description.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/web_call.h"

/* For any page, MinIO reads all versions of 1,000 keys. It returns as many of those as were asked for. */
enum { EMPTY_PAGES_MAX = 1000, PAGE_ENTRIES = 1000, MINIO_PAGE_ENTRIES = 5000 };

void s3_add_version(struct web_call *call, struct call_text *text, const struct validator *version)
{
	CLEANUP(free_str) char *query = s3_version_query(version);

	call->out_of_memory |= !query;
	call_printf(call, text, "%s", query ? query : "");
}

/* Some servers send the delete markers of a page after its versions. */
static int compare_versions(const void *first, const void *second)
{
	const struct source_version *a = first, *b = second;
	int order = memcmp(a->key, b->key, MIN(a->key_len, b->key_len));

	if (order || a->key_len != b->key_len)
		return order ? order : a->key_len < b->key_len ? -1 : 1;
	if (a->is_latest != b->is_latest)
		return a->is_latest ? -1 : 1;
	if (a->mtime_ns != b->mtime_ns)
		return a->mtime_ns > b->mtime_ns ? -1 : 1;
	return (a->position > b->position) - (a->position < b->position);
}

static int read_page(const struct write_job *job, const char *token, int entries, bool with_metadata,
		     struct s3_list *parser, struct s3_list_page *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	const struct s3_place place = {.prefix = s3_source_of(job->writer->source)->prefix};
	CLEANUP(free_str) char *query = s3_place_versions_query(&place, job->key, token, entries);

	if (with_metadata)
		query = s3_place_with_metadata(query);
	if (!query)
		return write_fail(job, -ENOMEM, NULL);
	call_printf(&call, &call.target, "%s", query);
	s3_list_reset(parser);
	int rc = web_call_run(job, &call);
	if (rc == 0)
		rc = s3_list_feed(parser, call_string(&call.reply), call.reply.len, job->err);
	return rc ? rc : s3_list_finish(parser, ret, job->err);
}

static int describe(struct write_job *job, const struct validator *version, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "HEAD", .key = job->key};

	s3_add_version(&call, &call.target, version);
	int rc = web_call_run(job, &call);
	if (rc == 0 && !response_has_version(&call.head, version))
		return write_fail(job, -EOPNOTSUPP,
				  "the store answered with another version than was asked for");
	if (rc == 0)
		rc = web_call_describe(job, &call, ret);
	return rc ? rc : s3_describe_tags(job, &call, version, false, ret);
}

/* A record is all that is left of its directory's attributes, so it is asked for those that the listing lacks. */
static int visit_version(const struct write_job *listing, const struct source_version *v,
			 source_version_fn *visit, void *ctx)
{
	if ((v->posix.fields & (POSIX_COMPLETE | POSIX_XATTRS)) == POSIX_COMPLETE ||
	    !marker_record_parse(v, &(struct marker_record){0}))
		return visit(ctx, v);
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	CLEANUP(free_str) char *key = mem_strndup(v->key, v->key_len);
	struct source_description *d = memory;
	struct write_job job = write_job_for(listing, key);

	if (!d || !key)
		return write_fail(listing, -ENOMEM, NULL);
	description_init(d);
	int rc = describe(&job, &v->validator, d);
	if (rc)
		return rc;
	struct source_version whole = *v;
	for (size_t i = 0; i < d->attributes.metadata_count; i++)
		posix_metadata_add(&whole.posix, d->attributes.metadata[i].name,
				   d->attributes.metadata[i].value);
	whole.posix.fields |= POSIX_COMPLETE;
	whole.xattrs = attributes_metadata(&d->attributes, POSIX_XATTRS_NAME);
	return visit(ctx, &whole);
}

static int each(const struct write_job *job, source_version_fn *visit, void *ctx)
{
	const struct s3_source *s = s3_source_of(job->writer->source);
	CLEANUP(s3_list_free) struct s3_list *parser = NULL;
	CLEANUP(free_str) char *token = NULL;
	int rc = s3_list_new(s->prefix, job->key, &parser);

	if (rc)
		return write_fail(job, rc, NULL);
	s3_list_take_history(parser);
	int entries = PAGE_ENTRIES;
	for (unsigned empty_pages = 0;;) {
		struct s3_list_page page = {0};
		bool with_metadata = s->is_minio;

		rc = read_page(job, token, entries, with_metadata, parser, &page);
		if (entries > PAGE_ENTRIES && (rc == -ERR_CORRUPT || source_is_refusal(rc))) /* too large */
			rc = read_page(job, token, entries = PAGE_ENTRIES, with_metadata, parser, &page);
		/* MinIO puts the names of metadata into the XML as they are, which can make it malformed. */
		if (with_metadata && (rc == -ERR_CORRUPT || source_is_refusal(rc)))
			rc = read_page(job, token, entries, false, parser, &page);
		if (rc)
			return rc;
		if (page.version_count)
			qsort(page.versions, page.version_count, sizeof *page.versions, compare_versions);
		for (size_t i = 0; rc == 0 && i < page.version_count; i++)
			rc = visit_version(job, &page.versions[i], visit, ctx);
		if (rc || !page.token)
			return rc;
		empty_pages = page.keys ? 0 : empty_pages + 1;
		if (empty_pages > EMPTY_PAGES_MAX || (token && strcmp(token, page.token) == 0))
			return write_fail(job, -ERR_CORRUPT, "the listing of versions does not advance");
		if (!token && s->is_minio) /* many callers want only the start of the first page */
			entries = MINIO_PAGE_ENTRIES;
		(void)mem_free(token);
		if (!(token = mem_strdup(page.token)))
			return write_fail(job, -ENOMEM, NULL);
	}
}

static int get_versioning(const struct write_job *of_key, struct source_past *ret)
{
	const struct write_job job = write_job_for(of_key, "versioning");
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	char status[XML_FIELD_SIZE];

	call_printf(&call, &call.target, "versioning=");
	int rc = web_call_run(&job, &call);
	ret->why_unknown = "allow s3:GetBucketVersioning";
	if (rc == -EACCES)
		return 0;
	ret->versioning =
		rc || !xml_field(call_string(&call.reply), "Status", status, sizeof status) || !*status
			? VERSIONING_NEVER
		: strcmp(status, "Enabled") == 0 ? VERSIONING_ENABLED
						 : VERSIONING_SUSPENDED;
	return rc == -EOPNOTSUPP ? 0 : rc;
}

/* Behind a proxy that replaces the Server header, only an error shows that the store is MinIO. */
int source_loses_marker_versions(const struct source_writer *w, bool *ret, struct err *err)
{
	*ret = false;
	if (w->source->writes != &s3_writes)
		return 0;
	struct s3_source *s = s3_source_of(w->source);
	struct err why = {0};
	int rc = s->is_minio || s->has_missed_object
			 ? 0
			 : source_head(w, "larder-absent-object", &(struct source_object){0}, &why);

	*ret = s->is_minio || s->is_versitygw;
	return rc && !source_is_refusal(rc) ? err_copy(err, rc, &why) : 0;
}

static int get_expiry(const struct write_job *rules_of, struct source_expiry *ret)
{
	const struct write_job job = write_job_for(rules_of, "lifecycle rules");
	CLEANUP(free_str)
	char *prefix = mem_printf("%s%s", s3_source_of(job.writer->source)->prefix, rules_of->key);
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	if (!prefix)
		return write_fail(&job, -ENOMEM, NULL);
	call_printf(&call, &call.target, "lifecycle=");
	int rc = web_call_run(&job, &call);
	if (rc)
		return strcmp(call.store_code, "NoSuchLifecycleConfiguration") == 0 ? 0 : rc;
	rc = s3_lifecycle_expiry(call_string(&call.reply), prefix, strlen(prefix) - strlen(rules_of->key),
				 ret);
	return rc ? write_fail(&job, rc, "the response is not a lifecycle configuration") : 0;
}

const struct version_driver s3_versions = {each, describe, get_versioning, get_expiry, NULL};
