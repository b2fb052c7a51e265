/*
 * A CreateMultipartUpload whose response is lost leaves an upload with an unknown id. It has the key and the initiator of the one
 * that the retry made, began while that request was being sent, and has no parts.
 */
#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/s3/s3_list.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/web_call.h"

#define WINDOW_MAX_NS \
	(3 * NS_PER_S) /* in a longer time, another client may well have begun to write the same key */

enum { UPLOADS_MAX = 16, ID_SIZE = 1024 };

struct listed_upload {
	char id[ID_SIZE], initiator[ID_SIZE];
	int64_t began_ns;
	bool has_key;
};

struct listing {
	const char *key;
	char last_identity[ID_SIZE];
	struct listed_upload uploads[UPLOADS_MAX];
	size_t count;
};

static int add_field(void *listing, const char *name, const char *text)
{
	struct listing *l = listing;
	struct listed_upload *u = &l->uploads[l->count];

	if (strcmp(name, "Key") == 0)
		u->has_key = strcmp(text, l->key) == 0;
	else if (strcmp(name, "UploadId") == 0)
		(void)snprintf(u->id, sizeof u->id, "%s", text);
	else if (strcmp(name, "ID") == 0)
		(void)snprintf(l->last_identity, sizeof l->last_identity, "%s", text);
	else if (strcmp(name, "Initiator") == 0)
		memcpy(u->initiator, l->last_identity, sizeof u->initiator);
	else if (strcmp(name, "Initiated") == 0)
		u->began_ns = s3_parse_time(text, strlen(text));
	else if (strcmp(name, "Upload") == 0 && u->has_key && *u->id && u->began_ns)
		l->count++;
	else if (strcmp(name, "Upload") == 0)
		*u = (struct listed_upload){0};
	return l->count == UPLOADS_MAX ? -E2BIG : 0;
}

static int list_uploads(const struct write_job *job, struct listing *l)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target, "max-uploads=%d&prefix=", UPLOADS_MAX);
	call_escape(&call, &call.target, l->key, false);
	call_printf(&call, &call.target, "&uploads=");
	int rc = web_call_run(job, &call);
	return rc ? rc : xml_fields(call_string(&call.reply), add_field, l);
}

static int call_upload(const struct write_job *job, struct web_call *call, const struct listed_upload *u)
{
	call->key = job->key;
	call_printf(call, &call->target, "uploadId=");
	call_escape(call, &call->target, u->id, false);
	return web_call_run(job, call);
}

static void abort_if_empty(const struct write_job *job, const struct listed_upload *u)
{
	WEB_CALL_CLEANUP struct web_call parts = {.method = "GET"};
	WEB_CALL_CLEANUP struct web_call removal = {.method = "DELETE"};

	if (call_upload(job, &parts, u) == 0 && strstr(call_string(&parts.reply), "</ListPartsResult>") &&
	    !strstr(call_string(&parts.reply), "<Part>"))
		(void)call_upload(job, &removal, u);
}

/* Amazon gives these times in whole seconds. */
static bool is_duplicate(const struct listed_upload *u, const struct listed_upload *own, int64_t took_ns)
{
	int64_t resolution_ns = own->began_ns % NS_PER_S ? NS_PER_MS : NS_PER_S,
		earlier_ns = own->began_ns - u->began_ns;

	return u != own && strcmp(u->initiator, own->initiator) == 0 && earlier_ns >= 0 &&
	       earlier_ns <= took_ns + resolution_ns;
}

void s3_abort_duplicates(const struct write_job *job, const char *id, unsigned tries, int64_t took_ns)
{
	const struct source_writer brief = write_cleanup_writer(job->writer);
	const struct write_job quiet = {.writer = &brief, .key = job->key};
	CLEANUP(free_str) char *key = mem_printf("%s%s", s3_source_of(brief.source)->prefix, job->key);
	CLEANUP(mem_free) void *memory = key ? mem_calloc(1, sizeof(struct listing)) : NULL;
	struct listing *l = memory;
	const struct listed_upload *own = NULL;
	unsigned count = 0;

	if (!l || took_ns > WINDOW_MAX_NS)
		return;
	l->key = key;
	if (list_uploads(&quiet, l) != 0)
		return;
	for (size_t i = 0; i < l->count; i++)
		own = strcmp(l->uploads[i].id, id) == 0 ? &l->uploads[i] : own;
	for (size_t i = 0; own && i < l->count; i++)
		count += is_duplicate(&l->uploads[i], own, took_ns);
	for (size_t i = 0; own && count <= tries && i < l->count; i++)
		if (is_duplicate(&l->uploads[i], own, took_ns))
			abort_if_empty(&quiet, &l->uploads[i]);
}
