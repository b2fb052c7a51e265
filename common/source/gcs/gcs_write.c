/*
 * Writes to Cloud Storage. Parts are temporary objects that are composed: a resumable upload cannot take parts in parallel, and
 * the multipart uploads of the XML API have no preconditions.
 */
#include <stdio.h>

#include "common/base/mem.h"
#include "common/kube/kube.h"
#include "common/source/rest/rest.h"
#include "common/source/write/web_call.h"

enum { COMPOSE_MAX = 32, PIECE_NAME_SIZE = WRITE_NAME_SIZE + 16, REWRITES_MAX = 100000 };

static const char *setting(const struct source_writer *w, enum source_setting which)
{
	return rest_of(web_source_cast(w->source))->setting[which];
}

/* A call's target is its path and query. */
static int address(const struct web_call *call, struct web_fetch *f)
{
	int rc = web_fetch_url(
		f, f->redirect ? mem_strdup(f->redirect)
			       : mem_printf("%s%s", f->source->origin, call_string(&call->target)));

	return rc ? rc : rest_sign_bearer(f);
}

static void add_name(struct web_call *call, const struct source_writer *w, const char *key)
{
	call_escape(call, &call->target, setting(w, SOURCE_PREFIX), false);
	call_escape(call, &call->target, key, false);
}

static void add_path(struct web_call *call, const struct source_writer *w, const char *before,
		     const char *key)
{
	call_printf(call, &call->target, "%s/b/%s/o/", before, setting(w, SOURCE_CONTAINER));
	add_name(call, w, key);
}

static void add_upload_path(struct web_call *call, const struct source_writer *w, const char *type,
			    const char *key)
{
	call->method = "POST";
	call_printf(call, &call->target,
		    "/upload/storage/v1/b/%s/o?uploadType=%s&name=", setting(w, SOURCE_CONTAINER), type);
	add_name(call, w, key);
}

static void add_parameter(struct web_call *call, const char *name, const char *value)
{
	call_printf(call, &call->target, "%c%s=", strchr(call_string(&call->target), '?') ? '&' : '?', name);
	call_escape(call, &call->target, value, false);
}

static void add_generation(struct web_call *call, const char *name, const struct validator *v)
{
	char text[VALIDATOR_BYTES_MAX + 1] = "1"; /* no object has this one */
	size_t len = 0;
	const char *id = s3_version_of(v, &len);

	if (id)
		(void)snprintf(text, sizeof text, "%.*s", (int)len, id);
	add_parameter(call, name, text);
}

static int run_conditional(struct write_job *job, struct web_call *call)
{
	if (job->condition.kind == SOURCE_IF_ABSENT)
		add_parameter(call, "ifGenerationMatch", "0");
	else if (job->condition.kind == SOURCE_IF_MATCH)
		add_generation(call, "ifGenerationMatch", &job->condition.validator);
	return web_call_run(job, call);
}

/* ---- object resources ---- */

/* Appends @text, escaped for the inside of a JSON string. */
static void add_json_text(struct web_call *call, const char *text)
{
	for (const unsigned char *p = (const unsigned char *)text; *p; p++)
		call_printf(call, &call->text, *p < ' ' || *p == '"' || *p == '\\' ? "\\u%04x" : "%c", *p);
}

static void add_member(struct web_call *call, const char *before, const char *name, const char *value)
{
	call_printf(call, &call->text, "%s\"%s\":\"", before, name);
	add_json_text(call, value);
	call_printf(call, &call->text, "\"");
}

static const char *content_type(const struct source_attributes *a)
{
	return a->content_type ? a->content_type : "application/octet-stream";
}

static void add_resource(struct web_call *call, const struct source_attributes *a)
{
	add_member(call, "{", "contentType", content_type(a));
	add_member(call, ",\"metadata\":{", WRITE_TAG_NAME, a->tag ? a->tag : "");
	for (size_t i = 0; i < a->metadata_count; i++)
		add_member(call, ",", a->metadata[i].name, a->metadata[i].value);
	call_printf(call, &call->text, "}}");
}

static int take_resource(struct write_job *job, const cJSON *object)
{
	const char *generation = json_text(object, "generation");

	job->result = (struct source_object){
		.type = SOURCE_TYPE_FILE, .validator = s3_version_validator(generation, strlen(generation))};
	(void)snprintf(job->result.tag, sizeof job->result.tag, "%s",
		       json_text(object, "metadata." WRITE_TAG_NAME));
	if (!rest_json_count(object, "size", &job->result.size) || !job->result.validator.len)
		return write_fail(job, -ERR_CORRUPT, "the response has no size or generation");
	return 0;
}

static int take_reply(struct write_job *job, const struct web_call *call, int rc)
{
	CLEANUP(kube_json_free) cJSON *json = rc ? NULL : cJSON_Parse(call_string(&call->reply));

	return rc ? rc : take_resource(job, json);
}

/* ---- objects ---- */

static int head(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	add_path(&call, job->writer, "/storage/v1", job->key);
	return take_reply(job, &call, web_call_run(job, &call));
}

static int put(struct write_job *job, const struct source_body *body)
{
	WEB_CALL_CLEANUP struct web_call call = {.body = body, .length = body->size};
	char boundary[WRITE_NAME_SIZE];

	write_temporary_name(boundary);
	add_upload_path(&call, job->writer, "multipart", job->key);
	call_printf(&call, &call.headers, "Content-Type: multipart/related; boundary=%s\n", boundary);
	call_printf(&call, &call.text, "--%s\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n",
		    boundary);
	add_resource(&call, &job->attributes);
	call_printf(&call, &call.text, "\r\n--%s\r\nContent-Type: %s\r\n\r\n", boundary,
		    content_type(&job->attributes));
	call_printf(&call, &call.trailer, "\r\n--%s--\r\n", boundary);
	return take_reply(job, &call, run_conditional(job, &call));
}

static int copy(struct write_job *job, const struct source_original *from)
{
	CLEANUP(kube_json_free) cJSON *reply = NULL;

	for (int i = 0; i < REWRITES_MAX && (i == 0 || *json_text(reply, "rewriteToken")); i++) {
		WEB_CALL_CLEANUP struct web_call call = {.method = "POST", .slow = true};
		add_path(&call, job->writer, "/storage/v1", from->key);
		add_path(&call, job->writer, "/rewriteTo", job->key);
		add_generation(&call, "sourceGeneration", &from->validator);
		if (reply)
			add_parameter(&call, "rewriteToken", json_text(reply, "rewriteToken"));
		call_printf(&call, &call.headers, "Content-Type: application/json\n");
		add_resource(&call, &job->attributes);
		int rc = run_conditional(job, &call);
		if (rc)
			return rc;
		cJSON_Delete(reply);
		reply = cJSON_Parse(call_string(&call.reply));
	}
	return take_resource(job, json_at(reply, "resource"));
}

static int remove_object(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE"};

	add_path(&call, job->writer, "/storage/v1", job->key);
	return run_conditional(job, &call);
}

/* ---- multipart uploads ---- */

/* Parts are numbered from 0, intermediate composites from SOURCE_PARTS_MAX. */
static const char *piece_name(const struct source_upload *u, uint32_t number, char ret[PIECE_NAME_SIZE])
{
	(void)snprintf(ret, PIECE_NAME_SIZE, "%s-%u", u->name, number);
	return ret;
}

static void part_call(struct source_upload *u, uint32_t index, struct web_call *call)
{
	char name[PIECE_NAME_SIZE];

	add_upload_path(call, &u->writer, "media", piece_name(u, index, name));
	call_printf(call, &call->headers, "Content-Type: application/octet-stream\n");
}

/* Makes the job's object of the piece @first and the parts from @next to before @end. */
static int compose(struct write_job *job, const struct source_upload *u, uint32_t first, uint32_t next,
		   uint32_t end)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "POST", .slow = true};
	char name[PIECE_NAME_SIZE];

	add_path(&call, job->writer, "/storage/v1", job->key);
	call_printf(&call, &call.target, "/compose");
	call_printf(&call, &call.headers, "Content-Type: application/json\n");
	for (uint32_t i = next - 1; i < end; i++) {
		call_printf(&call, &call.text, "%s{\"name\":\"", i < next ? "{\"sourceObjects\":[" : ",");
		add_json_text(&call, setting(job->writer, SOURCE_PREFIX));
		call_printf(&call, &call.text, "%s\"}", piece_name(u, i < next ? first : i, name));
	}
	call_printf(&call, &call.text, "],\"destination\":");
	add_resource(&call, &job->attributes);
	call_printf(&call, &call.text, "}");
	int rc = take_reply(job, &call, run_conditional(job, &call));
	return rc == -ENOENT ? write_fail(job, -ESTALE, "a part of the upload was deleted") : rc;
}

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	uint32_t first = 0, next = 1;

	for (; count - next >= COMPOSE_MAX; next += COMPOSE_MAX - 1) {
		char name[PIECE_NAME_SIZE];
		uint32_t number = SOURCE_PARTS_MAX + u->composites++;
		struct write_job step = write_job_for(job, piece_name(u, number, name));
		int rc = compose(&step, u, first, next, next + COMPOSE_MAX - 1);
		if (rc)
			return rc;
		first = number;
	}
	return compose(job, u, first, next, count);
}

static int prepare_delete(void *ctx, uint32_t i, struct web_call *call)
{
	const struct source_upload *u = ctx;
	char name[PIECE_NAME_SIZE];

	call->method = "DELETE";
	call->missing_ok = true;
	add_path(call, &u->writer, "/storage/v1",
		 piece_name(u, i < u->part_count ? i : SOURCE_PARTS_MAX + i - u->part_count, name));
	return 0;
}

/* What stays is left to source_clean_uploads(). */
static void release(struct write_job *job, struct source_upload *u)
{
	(void)!web_batch_run(job, &(struct web_batch){.count = u->part_count + u->composites,
						      .prepare = prepare_delete,
						      .ctx = u});
}

const struct write_driver gcs_writes = {
	.conditions = CONDITIONS_ENFORCED,
	.head = head,
	.put = put,
	.copy = copy,
	.remove = remove_object,
	.part_call = part_call,
	.complete = complete,
	.release = release,
	.address = address,
};
