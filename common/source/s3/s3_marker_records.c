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
#include "common/source/s3/s3_list.h"
#include "common/source/s3/s3_source.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"

#define REMOVED  "removed-"
#define REPLACED "replaced-"

/* Only a listing has milliseconds. -ENOENT if the marker is gone. */
static int find_time(const struct write_job *marker, int64_t *ret_ns)
{
	const struct s3_place place = {.prefix = s3_source_of(marker->writer->source)->prefix};
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	CLEANUP(free_str) char *query = s3_place_first_key_query(&place, marker->key);
	CLEANUP(s3_list_free) struct s3_list *parser = NULL;
	struct s3_list_page page = {0};

	if (!query || s3_list_new(place.prefix, marker->key, &parser) != 0)
		return write_fail(marker, -ENOMEM, NULL);
	call_printf(&call, &call.target, "%s", query);
	int rc = web_call_run(marker, &call);
	if (rc || (rc = s3_list_feed(parser, call_string(&call.reply), call.reply.len, marker->err)) != 0 ||
	    (rc = s3_list_finish(parser, &page, marker->err)) != 0)
		return rc;
	if (!page.count || page.entries->type != SOURCE_TYPE_DIR ||
	    page.entries->key_len + 1 != strlen(marker->key))
		return -ENOENT;
	*ret_ns = page.entries->mtime_ns;
	return 0;
}

/* A repetition has the same key, so it also deletes what an interrupted call has put. */
static int leave_record(const struct write_job *marker, const struct source_attributes *attributes,
			bool is_removal)
{
	int64_t since_ns = 0;
	int rc = find_time(marker, &since_ns);

	if (rc)
		return rc;
	CLEANUP(free_str)
	char *key = mem_printf("%s" MARKER_RECORD_PREFIX "%s%" PRId64, marker->key,
			       is_removal ? REMOVED : REPLACED, (int64_t)(since_ns / NS_PER_MS));
	if (!key)
		return write_fail(marker, -ENOMEM, NULL);
	struct write_job put = write_job_for(marker, key), removal = put;
	put.attributes.metadata = attributes->metadata;
	put.attributes.metadata_count = attributes->metadata_count;
	attributes_inherit(&put.attributes, key, NULL, false, marker->writer->defaults);
	rc = s3_writes.put(&put, &(struct source_body){0});
	return rc ? rc : s3_writes.remove(&removal);
}

int source_record_marker(const struct source_writer *w, const char *key, bool is_removal, struct err *err)
{
	if (w->source->writes != &s3_writes || !s3_source_of(w->source)->is_minio ||
	    !w->source->has_versions || w->source->deletes == DELETES_REFUSED)
		return 0;
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	CLEANUP(free_str) char *marker = mem_printf("%s/", key);
	struct source_description *d = memory;
	struct err why = {0};
	int rc = d && marker ? source_describe_marker(w, key, d, &why) : -ENOMEM;

	if (rc == 0)
		rc = leave_record(&(struct write_job){.writer = w, .key = marker, .err = &why},
				  &d->attributes, is_removal);
	return rc && rc != -ENOENT && !source_is_refusal(rc) ? err_copy(err, rc, &why) : 0;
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
