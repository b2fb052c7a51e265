/*
 * Writes to Azure as block blobs. Uncommitted blocks cannot be deleted; Azure drops them after a week.
 */
#include <ctype.h>
#include <poll.h>
#include <stdio.h>

#include "common/base/mem.h"
#include "common/source/rest/rest.h"
#include "common/source/web/http_url.h"
#include "common/source/write/web_call.h"

enum { COPY_POLL_MS = 100, COPY_POLLS_MAX = 36000 };

static char *blob_url(struct web_fetch *f, const char *key, const char *query)
{
	char *const *setting = rest_of(f->source)->setting;
	CLEANUP(free_str)
	char *name = mem_printf("/%s/%s%s", setting[SOURCE_CONTAINER], setting[SOURCE_PREFIX], key);
	CLEANUP(free_str) char *path = name ? http_url_below("", name, "") : NULL;

	return path ? mem_printf("%s%s%s%s", f->source->origin, path, *query ? "?" : "", query) : NULL;
}

static int address(const struct web_call *call, struct web_fetch *f)
{
	const char *sas = f->credential->session_token;
	int rc = web_fetch_url(f, f->redirect ? mem_strdup(f->redirect)
					      : blob_url(f, call->key, call_string(&call->target)));

	if (rc == 0 && call->copy_of) {
		CLEANUP(free_str) char *url = blob_url(f, call->copy_of, sas && !f->redirect ? sas : "");
		rc = web_fetch_header(f, url ? mem_printf("x-ms-copy-source: %s", url) : NULL);
	}
	return rc ? rc : f->source->kind->sign(f);
}

/* Metadata names must be C# identifiers, so other characters become underscores. */
static void add_attributes(struct web_call *call, const struct source_attributes *a)
{
	if (a->content_type && !call->copy_of)
		call_printf(call, &call->headers, "x-ms-blob-content-type: %s\n", a->content_type);
	if (a->tag)
		call_printf(call, &call->headers, "x-ms-meta-" WRITE_TAG_NAME ": %s\n", a->tag);
	for (size_t i = 0; i < a->metadata_count; i++) {
		const char *name = a->metadata[i].name;
		call_printf(call, &call->headers, "x-ms-meta-%s", isdigit((unsigned char)*name) ? "_" : "");
		for (; *name; name++)
			call_printf(call, &call->headers, "%c", isalnum((unsigned char)*name) ? *name : '_');
		call_printf(call, &call->headers, ": %s\n", a->metadata[i].value);
	}
}

static int add_etag(struct write_job *job, struct web_call *call, const char *header,
		    const struct validator *v)
{
	if (!web_can_match(v))
		return write_fail(job, -ERR_CONFLICT, "the expected version is not an ETag");
	call_printf(call, &call->headers, "%s: \"%.*s\"\n", header, v->len, (const char *)v->bytes);
	return 0;
}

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

static int put(struct write_job *job, const struct source_body *body)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .key = job->key, .body = body, .length = body->size};

	call_printf(&call, &call.headers, "x-ms-blob-type: BlockBlob\n");
	if (job->key[strlen(job->key) - 1] == '/')
		call_printf(&call, &call.headers, "x-ms-meta-hdi_isfolder: true\n");
	return run_conditional(job, &call);
}

/* Within one account Copy Blob usually ends before it responds, but it may go on in the background. */
static int copy(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = job->key, .copy_of = from->key};
	int rc = add_etag(job, &call, "x-ms-source-if-match", &from->validator);

	if (!job->attributes.tag) /* a copy without metadata would inherit the original's */
		call_printf(&call, &call.headers, "x-ms-meta-lardercopy: true\n");
	if (rc == 0)
		rc = run_conditional(job, &call);
	for (int i = 0; rc == 0 && strcmp(call.copy_status, "pending") == 0 && i < COPY_POLLS_MAX; i++) {
		(void)poll(NULL, 0, COPY_POLL_MS);
		web_call_done(&call);
		call = (struct web_call){.method = "HEAD", .key = job->key};
		rc = web_call_run(job, &call);
		job->result.validator = (struct validator){0};
	}
	return rc || strcmp(call.copy_status, "success") == 0
		       ? rc
		       : write_fail(job, -ERR_UNREACHABLE, "the store did not finish the copy");
}

static int remove_blob(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = job->key};

	return run_conditional(job, &call);
}

/* 32 hexadecimal digits, which are valid base64 as they are. */
static void add_block_id(struct web_call *call, struct call_text *text, const struct source_upload *u,
			 uint32_t index)
{
	call_printf(call, text, "%s%08x", u->name + strlen(SOURCE_TEMPORARY_PREFIX), index);
}

static void part_call(struct source_upload *u, uint32_t index, struct web_call *call)
{
	call->method = "PUT";
	call->key = u->key;
	call_printf(call, &call->target, "blockid=");
	add_block_id(call, &call->target, u, index);
	call_printf(call, &call->target, "&comp=block");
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
	return run_conditional(job, &call);
}

const struct write_driver azure_writes = {
	.conditions = CONDITIONS_ENFORCED,
	.head = web_call_head,
	.put = put,
	.copy = copy,
	.remove = remove_blob,
	.part_call = part_call,
	.omits_empty_parts = true,
	.complete = complete,
	.address = address,
};
