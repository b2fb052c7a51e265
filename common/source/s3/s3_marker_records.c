/*
 * MinIO keeps no versions of directory markers. So before one is replaced or removed, an empty object with its metadata is put
 * into the directory and deleted at once, which leaves only a version (docs/design/snapshots.md).
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/doctor/events.h"
#include "common/source/s3/s3_list.h"
#include "common/source/s3/s3_source.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"

#define REMOVED  "removed-"
#define REPLACED "replaced-"

/* Lists the first page of the keys that start with the job's. The entries belong to *parser, which the caller frees. */
static int list_keys(const struct write_job *job, bool only_first, struct s3_list **parser,
		     struct s3_list_page *ret)
{
	const struct s3_place place = {.prefix = s3_source_of(job->writer->source)->prefix};
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	CLEANUP(free_str)
	char *query = only_first ? s3_place_first_key_query(&place, job->key)
				 : s3_place_list_query(&place, job->key, NULL);

	if (!query || s3_list_new(place.prefix, job->key, parser) != 0)
		return write_fail(job, -ENOMEM, NULL);
	call_printf(&call, &call.target, "%s", query);
	int rc = web_call_run(job, &call);
	if (rc == 0)
		rc = s3_list_feed(*parser, call_string(&call.reply), call.reply.len, job->err);
	return rc ? rc : s3_list_finish(*parser, ret, job->err);
}

/* Only a listing has the marker's time in milliseconds. -ENOENT if the marker is gone. */
static int leave_record(const struct write_job *marker, bool is_removal)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	CLEANUP(s3_list_free) struct s3_list *parser = NULL;
	struct source_description *d = memory;
	struct write_job found = write_job_for(marker, marker->key);
	struct s3_list_page page = {0};

	if (!d)
		return write_fail(marker, -ENOMEM, NULL);
	description_init(d);
	int rc = s3_writes.describe(&found, false, d);
	if (rc || (rc = list_keys(marker, true, &parser, &page)) != 0)
		return rc;
	if (!page.count || page.entries->type != SOURCE_TYPE_DIR ||
	    page.entries->key_len + 1 != strlen(marker->key))
		return -ENOENT;
	CLEANUP(free_str)
	char *key =
		mem_printf("%s" MARKER_RECORD_PREFIX "%s%" PRId64, marker->key,
			   is_removal ? REMOVED : REPLACED, (int64_t)(page.entries->mtime_ns / NS_PER_MS));
	if (!key)
		return write_fail(marker, -ENOMEM, NULL);
	struct write_job put = write_job_for(marker, key), removal = put;
	put.attributes.metadata = d->attributes.metadata;
	put.attributes.metadata_count = d->attributes.metadata_count;
	attributes_inherit(&put.attributes, key, NULL, false, marker->writer->defaults);
	rc = s3_writes.put(&put, &(struct source_body){0});
	return rc ? rc : s3_writes.remove(&removal);
}

/* A record whose deletion was interrupted or refused would keep its directory in listings. */
static int delete_live_records(const struct write_job *marker)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s" MARKER_RECORD_PREFIX, marker->key);
	CLEANUP(s3_list_free) struct s3_list *parser = NULL;
	const struct write_job records = write_job_for(marker, prefix);
	struct s3_list_page page = {0};
	int rc = prefix ? list_keys(&records, false, &parser, &page) : write_fail(marker, -ENOMEM, NULL);

	if (source_is_refusal(rc)) /* then no record was put either */
		return 0;
	for (size_t i = 0; rc == 0 && i < page.count; i++) {
		CLEANUP(free_str) char *key = mem_strndup(page.entries[i].key, page.entries[i].key_len);
		struct write_job removal = write_job_for(marker, key);

		rc = key ? s3_writes.remove(&removal) : write_fail(marker, -ENOMEM, NULL);
	}
	return rc;
}

static bool may_have_records(struct source *source)
{
	const struct s3_source *s = s3_source_of(source);

	return (s->is_minio || !s->has_missed_object) && source->deletes != DELETES_REFUSED;
}

/* No response about a marker shows whether the bucket has versions. A worker that has put nothing yet learns it from a record. */
bool s3_may_record_markers(struct source *source)
{
	const struct s3_source *s = s3_source_of(source);

	return may_have_records(source) && (source->has_versions || s->put_made_version || !s->has_put);
}

int s3_record_marker(const struct write_job *head, bool exists, bool is_removal)
{
	struct source *source = head->writer->source;
	struct err why = {0};
	const struct write_job marker = {.writer = head->writer, .key = head->key, .err = &why};
	bool records = s3_may_record_markers(source);

	if (!(records || (is_removal && may_have_records(source))) || text_after(head->key, DOCTOR_PREFIX))
		return 0;
	int rc = source_loses_marker_versions(head->writer, &(bool){false}, &why);
	if (rc == 0 && !s3_source_of(source)->is_minio)
		return 0;
	if (rc == 0 && exists && records)
		rc = leave_record(&marker, is_removal);
	if (rc == 0 || source_is_refusal(rc))
		rc = is_removal ? delete_live_records(&marker) : 0;
	return rc ? err_copy(head->err, rc, &why) : 0;
}

bool marker_record_parse(const struct source_version *v, struct marker_record *ret)
{
	const char *slash = memrchr(v->key, '/', v->key_len);
	size_t key_len = slash ? (size_t)(slash + 1 - v->key) : 0;
	char name[64] = "";
	uint64_t since_ms;

	if (key_len < 2 || v->is_deletion || v->size || v->key_len - key_len >= sizeof name)
		return false;
	memcpy(name, slash + 1, v->key_len - key_len);
	const char *removed = text_after(name, MARKER_RECORD_PREFIX REMOVED);
	const char *number = removed ? removed : text_after(name, MARKER_RECORD_PREFIX REPLACED);
	if (!number || number_parse(number, INT64_MAX / NS_PER_MS, &since_ms) != 0)
		return false;
	*ret = (struct marker_record){key_len, (int64_t)since_ms * NS_PER_MS, removed != NULL};
	return true;
}
