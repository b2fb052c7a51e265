/*
 * Writes to Cloud Storage. Parts are temporary objects that are composed: a resumable upload cannot take parts in parallel, and
 * the multipart uploads of the XML API have no preconditions.
 */
#include <ctype.h>
#include <stdio.h>

#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/rest/rest.h"
#include "common/source/write/description.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/web_call.h"

enum { COMPOSE_MAX = 32, PIECE_NAME_SIZE = WRITE_NAME_SIZE + 16, REWRITES_MAX = 100000 };

/* The members of an object resource that are fields. */
static const char *const members[SOURCE_FIELDS] = {
	[SOURCE_CACHE_CONTROL] = "cacheControl",       [SOURCE_CONTENT_DISPOSITION] = "contentDisposition",
	[SOURCE_CONTENT_ENCODING] = "contentEncoding", [SOURCE_CONTENT_LANGUAGE] = "contentLanguage",
	[SOURCE_CUSTOM_TIME] = "customTime",           [SOURCE_STORAGE_CLASS] = "storageClass",
};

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

/* An S3 client names the classes of S3. NULL: the bucket's default. */
static const char *storage_class(const char *name)
{
	static const char *const classes[][2] = {{"STANDARD_IA", "NEARLINE"},  {"ONEZONE_IA", "NEARLINE"},
						 {"GLACIER_IR", "COLDLINE"},   {"GLACIER", "ARCHIVE"},
						 {"DEEP_ARCHIVE", "ARCHIVE"},  {"REDUCED_REDUNDANCY", NULL},
						 {"INTELLIGENT_TIERING", NULL}};

	for (size_t i = 0; name && i < LENGTH(classes); i++)
		if (strcmp(name, classes[i][0]) == 0)
			return classes[i][1];
	return name;
}

static void end_with_metadata(struct web_call *call, const struct source_attributes *a)
{
	add_member(call, "\"metadata\":{", WRITE_TAG_NAME, a->tag ? a->tag : "");
	for (size_t i = 0; i < a->metadata_count; i++) {
		call_printf(call, &call->text, ",\"");
		add_json_text(call, a->metadata[i].name);
		call_printf(call, &call->text, "\":\"");
		add_json_text(call, a->metadata[i].value);
		call_printf(call, &call->text, "\"");
	}
	call_printf(call, &call->text, "}}");
}

/* @crc may be NULL. */
static void add_resource(struct web_call *call, const struct source_attributes *a, const char *crc)
{
	add_member(call, "{", "contentType", content_type(a));
	if (crc)
		add_member(call, ",", "crc32c", crc);
	for (enum source_field f = 0; f < SOURCE_FIELDS; f++) {
		const char *value = f == SOURCE_STORAGE_CLASS ? storage_class(a->field[f]) : a->field[f];
		if (members[f] && value)
			add_member(call, ",", members[f], value);
	}
	if (a->field[SOURCE_GRANTS])
		call_printf(call, &call->text, ",\"acl\":%s", a->field[SOURCE_GRANTS]);
	call_printf(call, &call->text, ",");
	end_with_metadata(call, a);
}

/* Each method has its own names for the two parameters. "public-read" becomes "publicRead". */
static void add_key_and_acl(struct web_call *call, const struct source_attributes *a, const char *key_name,
			    const char *acl_name)
{
	if (a->field[SOURCE_ENCRYPTION_KEY])
		add_parameter(call, key_name, a->field[SOURCE_ENCRYPTION_KEY]);
	if (!a->field[SOURCE_ACL])
		return;
	add_parameter(call, acl_name, "");
	for (const char *p = a->field[SOURCE_ACL]; *p; p++)
		if (isalpha((uint8_t)*p))
			call_printf(call, &call->target, "%c",
				    p > a->field[SOURCE_ACL] && p[-1] == '-' ? toupper((uint8_t)*p) : *p);
}

/* What the temporary pieces of an object share with it. All sources of a compose must have one storage class. */
static struct source_attributes piece_attributes(const struct source_attributes *a)
{
	return (struct source_attributes){.field = {[SOURCE_STORAGE_CLASS] = a->field[SOURCE_STORAGE_CLASS],
						    [SOURCE_ENCRYPTION_KEY] = a->field[SOURCE_ENCRYPTION_KEY],
						    [SOURCE_ACL] = a->field[SOURCE_ACL],
						    [SOURCE_GRANTS] = a->field[SOURCE_GRANTS]}};
}

static int take_resource(struct write_job *job, const cJSON *object)
{
	const char *generation = json_text(object, "generation");

	job->result = (struct source_object){
		.type = SOURCE_TYPE_FILE, .validator = s3_version_validator(generation, strlen(generation))};
	job->version = job->result.validator;
	(void)snprintf(job->result.tag, sizeof job->result.tag, "%s",
		       json_text(object, "metadata." WRITE_TAG_NAME));
	if (!rest_json_count(object, "size", &job->result.size) || !job->result.validator.len)
		return write_fail(job, -ERR_CORRUPT, "the response has no size or generation");
	return 0;
}

static int take_reply(struct write_job *job, const struct web_call *call, int rc)
{
	CLEANUP(json_free) cJSON *json = rc ? NULL : cJSON_Parse(call_string(&call->reply));

	if (rc)
		return rc;
	web_call_note_age(job, call, json_time(json, "timeCreated"));
	return take_resource(job, json);
}

/* ---- objects ---- */

static int head(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	add_path(&call, job->writer, "/storage/v1", job->key);
	return take_reply(job, &call, web_call_run(job, &call));
}

static int keep_acl(const struct write_job *job, const cJSON *acl, struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call list = {0};

	json_for_each (entry, acl) {
		add_member(&list, list.text.len ? ",{" : "[{", "entity", json_text(entry, "entity"));
		add_member(&list, ",", "role", json_text(entry, "role"));
		call_printf(&list, &list.text, "}%s", entry->next ? "" : "]");
	}
	description_set(ret, SOURCE_GRANTS, list.text.data);
	return list.out_of_memory ? write_fail(job, -ENOMEM, NULL) : 0;
}

/* The full projection has the ACL, unless the bucket has uniform access. It needs a permission of its own. */
static int describe_generation(struct write_job *job, const struct validator *version, bool all,
			       struct source_description *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	char key[1024];

	add_path(&call, job->writer, "/storage/v1", job->key);
	if (version)
		add_generation(&call, "generation", version);
	size_t len = call.target.len;
	if (all)
		add_parameter(&call, "projection", "full");
	int rc = web_call_run(job, &call);
	if (all && rc == -EACCES && call.target.data) {
		call.target.data[call.target.len = len] = '\0';
		rc = web_call_run(job, &call);
	}
	if (rc)
		return rc;
	CLEANUP(json_free) cJSON *json = cJSON_Parse(call_string(&call.reply));
	description_add_header(ret, "content-type", json_text(json, "contentType"));
	for (enum source_field f = 0; f < SOURCE_FIELDS; f++)
		description_set(ret, f, members[f] ? json_text(json, members[f]) : NULL);
	json_for_each (pair, json_at(json, "metadata"))
		description_add_metadata(ret, pair->string ? pair->string : "", json_string(pair));
	(void)snprintf(key, sizeof key, "%s", json_text(json, "kmsKeyName"));
	char *suffix = strstr(key, "/cryptoKeyVersions/"); /* requests name only the key */
	if (suffix)
		*suffix = '\0';
	description_set(ret, SOURCE_ENCRYPTION_KEY, key);
	rc = keep_acl(job, json_at(json, "acl"), ret);
	return rc ? rc : take_resource(job, json);
}

static int describe(struct write_job *job, bool all, struct source_description *ret)
{
	return describe_generation(job, NULL, all, ret);
}

int gcs_describe_version(struct write_job *job, const struct validator *version,
			 struct source_description *ret)
{
	return describe_generation(job, version, false, ret);
}

/* Makes @call, which has its body, create the object @key. */
static int insert_call(const struct write_job *job, struct web_call *call, const char *key,
		       const struct source_attributes *a)
{
	char boundary[WRITE_NAME_SIZE], crc[CALL_CHECKSUM_SIZE];
	int rc = call_checksum(job, call, CALL_CRC32C, crc);

	if (rc)
		return rc;
	write_temporary_name(boundary);
	call->method = "POST";
	call_printf(call, &call->target, "/upload/storage/v1/b/%s/o?uploadType=multipart&name=",
		    setting(job->writer, SOURCE_CONTAINER));
	add_name(call, job->writer, key);
	add_key_and_acl(call, a, "kmsKeyName", "predefinedAcl");
	call_printf(call, &call->headers, "Content-Type: multipart/related; boundary=%s\n", boundary);
	call_printf(call, &call->text, "--%s\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n",
		    boundary);
	add_resource(call, a, crc);
	call_printf(call, &call->text, "\r\n--%s\r\nContent-Type: %s\r\n\r\n", boundary, content_type(a));
	call_printf(call, &call->trailer, "\r\n--%s--\r\n", boundary);
	return 0;
}

static int put(struct write_job *job, const struct source_body *body)
{
	WEB_CALL_CLEANUP struct web_call call = {.body = body, .length = body->size};
	int rc = body->size > SOURCE_PART_BYTES ? write_check_condition(job) : 0;

	if (rc == 0)
		rc = insert_call(job, &call, job->key, &job->attributes);
	return rc ? rc : take_reply(job, &call, run_conditional(job, &call));
}

static int copy(struct write_job *job, const struct source_original *from)
{
	CLEANUP(json_free) cJSON *reply = NULL;

	for (int i = 0; i < REWRITES_MAX && (i == 0 || *json_text(reply, "rewriteToken")); i++) {
		WEB_CALL_CLEANUP struct web_call call = {.method = "POST", .slow = true};
		const struct source_writer other = {.source = from->source};
		add_path(&call, from->source ? &other : job->writer, "/storage/v1", from->key);
		add_path(&call, job->writer, "/rewriteTo", job->key);
		add_generation(&call, "sourceGeneration", &from->validator);
		if (reply)
			add_parameter(&call, "rewriteToken", json_text(reply, "rewriteToken"));
		add_key_and_acl(&call, &job->attributes, "destinationKmsKeyName", "destinationPredefinedAcl");
		call_printf(&call, &call.headers, "Content-Type: application/json\n");
		add_resource(&call, &job->attributes, NULL);
		int rc = run_conditional(job, &call);
		if (rc)
			return rc;
		cJSON_Delete(reply);
		reply = cJSON_Parse(call_string(&call.reply));
	}
	return take_resource(job, json_at(reply, "resource"));
}

/* The default projection would need the permission to read the ACL. */
static int patch(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PATCH"};

	add_path(&call, job->writer, "/storage/v1", job->key);
	add_parameter(&call, "projection", "noAcl");
	call_printf(&call, &call.headers, "Content-Type: application/json\n");
	call_printf(&call, &call.text, "{");
	end_with_metadata(&call, &job->attributes);
	return take_reply(job, &call, run_conditional(job, &call));
}

static int move(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "POST"};

	add_path(&call, job->writer, "/storage/v1", from->key);
	call_printf(&call, &call.target, "/moveTo/o/");
	add_name(&call, job->writer, job->key);
	add_generation(&call, "ifSourceGenerationMatch", &from->validator);
	return take_reply(job, &call, run_conditional(job, &call));
}

static int remove_object(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE"};

	add_path(&call, job->writer, "/storage/v1", job->key);
	if (job->is_probe && job->version.len)
		add_generation(&call, "generation", &job->version);
	/* Emulators ignore the condition. A marker has just been checked. */
	bool is_checked = job->is_probe || job->result.validator.len ||
			  strstr(web_source_cast(job->writer->source)->origin, ".googleapis.com");
	int rc = is_checked ? 0 : write_check_condition(job);
	return rc ? rc : run_conditional(job, &call);
}

/* ---- the folders of a hierarchical namespace ---- */

static int discover(struct write_job *job, unsigned *ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target, "/storage/v1/b/%s/storageLayout",
		    setting(job->writer, SOURCE_CONTAINER));
	if (*setting(job->writer, SOURCE_PREFIX)) /* the permission to list may be limited to it */
		add_parameter(&call, "prefix", setting(job->writer, SOURCE_PREFIX));
	int rc = web_call_run(job, &call);
	CLEANUP(json_free) cJSON *json = rc ? NULL : cJSON_Parse(call_string(&call.reply));
	*ret = cJSON_IsTrue(json_at(json, "hierarchicalNamespace.enabled")) ? SOURCE_HAS_DIRECTORIES : 0;
	return source_is_refusal(rc) ? rc == -EACCES : rc; /* a server without this method has no folders */
}

/* -ENOENT also if the bucket has no folders. */
static int folder_request(const struct write_job *job, const char *method)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = method};
	int rc = source_discover(job->writer, job->err);

	if (rc || !(source_capabilities(job->writer->source) & SOURCE_HAS_DIRECTORIES))
		return rc ? rc : -ENOENT;
	call_printf(&call, &call.target, "/storage/v1/b/%s/folders/", setting(job->writer, SOURCE_CONTAINER));
	add_name(&call, job->writer, job->key);
	call_printf(&call, &call.target, "%%2F");
	return web_call_run(job, &call);
}

static int remove_directory(struct write_job *job)
{
	int rc = write_change_marker(job, false);

	if (rc == 0 || rc == -ENOENT)
		rc = folder_request(job, "DELETE");
	return rc == -EBUSY ? write_fail(job, -ENOTEMPTY, NULL) : rc;
}

static int has_keys(struct write_job *job, bool *ret)
{
	int rc = write_lists_keys(job, ret);

	if (rc || *ret)
		return rc;
	rc = folder_request(job, "GET");
	*ret = rc == 0;
	return rc == -ENOENT ? 0 : rc;
}

/* ---- multipart uploads ---- */

/* Level 0 has the parts. Each piece of a higher level is composed of up to 32 of the level below, which deletes those for good. */
static const char *piece_name(const struct source_upload *u, uint32_t level, uint32_t number,
			      char ret[PIECE_NAME_SIZE])
{
	(void)snprintf(ret, PIECE_NAME_SIZE, "%s-%u-%u", u->name, level, number);
	return ret;
}

/* Under a retention policy, or without the permission to delete, the parts would stay and be billed. */
static int begin(struct write_job *job, struct source_upload *u)
{
	bool deletes;
	int rc = write_allows_deletes(job, &deletes);

	(void)u;
	if (rc || deletes)
		return rc;
	job->again = job->at_once = true;
	return write_fail(job, -ESTALE, "the bucket does not allow temporary parts to be deleted");
}

static int part_call(struct write_job *job, struct source_upload *u, uint32_t index, struct web_call *call)
{
	const struct source_attributes attributes = piece_attributes(&u->kept->attributes);
	char name[PIECE_NAME_SIZE];

	return insert_call(job, call, piece_name(u, 0, index - u->appends, name), &attributes);
}

/* One round of composing. */
struct round {
	struct write_job *job;
	const struct source_upload *upload;
	uint32_t count; /* of the pieces at upload->levels */
	const char *base_key;
	const struct validator *base;
};

static void add_source(struct web_call *call, const struct source_writer *w, const char *key)
{
	call_printf(call, &call->text, "%s{\"name\":\"", call->text.len ? "," : "{\"sourceObjects\":[");
	add_json_text(call, setting(w, SOURCE_PREFIX));
	add_json_text(call, key);
	call_printf(call, &call->text, "\"");
}

/* Makes @call compose the object @key of up to 32 pieces from @first on, after the base if @with_base. */
static void compose_call(struct web_call *call, const struct round *r, const char *key, uint32_t first,
			 bool with_base, const struct source_attributes *a)
{
	const struct source_writer *w = r->job->writer;
	char name[PIECE_NAME_SIZE];
	size_t len = 0;

	*call = (struct web_call){.method = "POST", .slow = true};
	add_path(call, w, "/storage/v1", key);
	call_printf(call, &call->target, "/compose");
	add_key_and_acl(call, a, "kmsKeyName", "destinationPredefinedAcl");
	call_printf(call, &call->headers, "Content-Type: application/json\n");
	if (with_base) {
		const char *generation = s3_version_of(r->base, &len);
		add_source(call, w, r->base_key);
		call_printf(call, &call->text, ",\"generation\":\"%.*s\"}", (int)len,
			    generation ? generation : "");
	}
	for (uint32_t i = first; i < MIN(r->count, first + COMPOSE_MAX); i++) {
		add_source(call, w, piece_name(r->upload, r->upload->levels, i, name));
		call_printf(call, &call->text, "}");
	}
	call_printf(call, &call->text,
		    "],%s\"destination\":", with_base ? "" : "\"deleteSourceObjects\":true,");
	add_resource(call, a, NULL);
	call_printf(call, &call->text, "}");
}

/* An append composes with the object as its base. Otherwise each object is copied to a piece, so that the last compose can delete
 * all its sources for good. A spill needs a rewrite if it has another class than the file, since a compose keeps the class. */
static int copy_part(struct write_job *job, struct source_upload *u, const struct source_original *from,
		     const struct planned_part *part)
{
	if (u->appends) {
		mem_free(u->base_key);
		u->base = from->validator;
		return (u->base_key = mem_strdup(from->key)) ? 0 : write_fail(job, -ENOMEM, NULL);
	}
	WEB_CALL_CLEANUP struct web_call call = {0};
	const struct source_attributes attributes = piece_attributes(&u->kept->attributes);
	char name[PIECE_NAME_SIZE];
	struct write_job piece = write_job_for(job, piece_name(u, 0, part->index, name));
	int rc;

	if (part->from && storage_class_has_minimum_duration(attributes.field[SOURCE_STORAGE_CLASS])) {
		piece.attributes = attributes;
		rc = copy(&piece, from);
	} else {
		compose_call(&call, &(struct round){job, u, 0, from->key, &from->validator}, name, 0, true,
			     &attributes);
		rc = web_call_run(job, &call);
	}
	return rc == -ENOENT ? write_fail(job, -ESTALE, "the object to copy was changed or deleted") : rc;
}

/* A compose that is repeated finds its sources deleted. If they were lost instead, the next round misses its result. */
static int prepare_compose(void *ctx, uint32_t i, struct web_call *call)
{
	const struct round *r = ctx;
	const struct source_attributes attributes = piece_attributes(&r->upload->kept->attributes);
	char name[PIECE_NAME_SIZE];

	compose_call(call, r, piece_name(r->upload, r->upload->levels + 1, i, name), i * COMPOSE_MAX, false,
		     &attributes);
	call->missing_ok = true;
	return 0;
}

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	struct round r = {job, u, count - u->appends, u->base_key, &u->base};

	if (u->composed && u->composed != count)
		return write_fail(job, -ESTALE, "the parts of the upload were merged already");
	for (uint32_t level = 0; r.count + u->appends > COMPOSE_MAX; level++) {
		uint32_t next = (r.count + COMPOSE_MAX - 1) / COMPOSE_MAX;
		u->composed = count;
		int rc = level < u->levels ? 0
					   : web_batch_run(job, &(struct web_batch){next, prepare_compose,
										    NULL, &r, false});
		if (rc)
			return rc;
		u->levels = MAX(u->levels, level + 1);
		r.count = next;
	}
	compose_call(&call, &r, job->key, 0, u->appends, &job->attributes);
	int rc = take_reply(job, &call, run_conditional(job, &call));
	return rc == -ENOENT ? write_fail(job, -ESTALE, "a part of the upload was deleted") : rc;
}

struct leftovers {
	const struct source_writer *writer;
	const cJSON *next;
};

/* Without its generation, a versioned bucket would keep the piece. */
static int prepare_delete(void *ctx, uint32_t i, struct web_call *call)
{
	struct leftovers *l = ctx;

	(void)i;
	call->method = "DELETE";
	call->missing_ok = true;
	call_printf(call, &call->target, "/storage/v1/b/%s/o/", setting(l->writer, SOURCE_CONTAINER));
	call_escape(call, &call->target, json_text(l->next, "name"), false);
	add_parameter(call, "generation", json_text(l->next, "generation"));
	l->next = l->next->next;
	return 0;
}

/* Whether all listed @items are pieces of the upload @name. */
static bool are_pieces(const struct write_job *job, const cJSON *items, const char *name)
{
	json_for_each (item, items) {
		const char *key = text_after(json_text(item, "name"), setting(job->writer, SOURCE_PREFIX));
		if (!key || !text_after(key, name))
			return false;
	}
	return true;
}

static int discard(struct write_job *job, const char *name, const char *id)
{
	CLEANUP(json_free) cJSON *page = NULL;

	(void)id;
	for (int i = 0; i < SOURCE_PARTS_MAX && (i == 0 || *json_text(page, "nextPageToken")); i++) {
		WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
		call_printf(&call, &call.target,
			    "/storage/v1/b/%s/o?fields=nextPageToken,items(name,generation)&prefix=",
			    setting(job->writer, SOURCE_CONTAINER));
		add_name(&call, job->writer, name);
		if (page)
			add_parameter(&call, "pageToken", json_text(page, "nextPageToken"));
		int rc = web_call_run(job, &call);
		if (rc)
			return rc;
		cJSON_Delete(page);
		page = cJSON_Parse(call_string(&call.reply));
		const cJSON *items = json_at(page, "items");
		if (!are_pieces(job, items, name))
			return write_fail(job, -ERR_CORRUPT, "the listing has a name outside its prefix");
		rc = web_batch_run(
			job, &(struct web_batch){.count = (uint32_t)cJSON_GetArraySize(items),
						 .prepare = prepare_delete,
						 .ctx = &(struct leftovers){job->writer, json_first(items)}});
		if (rc)
			return rc;
	}
	return 0;
}

const struct write_driver gcs_writes = {
	.conditions = CONDITIONS_ENFORCED,
	.head = head,
	.describe = describe,
	.put = put,
	.copy = copy,
	.patch = patch,
	.merges_patches = true,
	.move = move,
	.remove = remove_object,
	.discover = discover,
	.has_keys = has_keys,
	.rmdir = remove_directory,
	.begin = begin,
	.part_call = part_call,
	.copy_part = copy_part,
	.copies_whole_objects = true,
	.complete = complete,
	.discard = discard,
	.discards_completed = true,
	.address = address,
};
