/*
 * DeleteObjects.
 */
#include "common/base/text.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/web_call.h"

struct results {
	const char *prefix, *const *keys;
	size_t count, current; /* count: the current element is about none of the keys */
	bool *deleted;
};

/* An XML parser may change control characters and trim spaces, and the store would then delete another object. */
static bool survives_in_xml(const char *text)
{
	for (const char *p = text; *p; p++)
		if ((uint8_t)*p < ' ' || (*p == ' ' && (p == text || !p[1])))
			return false;
	return true;
}

static void add_escaped(struct web_call *xml, const char *text)
{
	for (; *text; text++)
		call_printf(xml, &xml->text, strchr("<>&", *text) ? "&#%d;" : "%c", *text);
}

static int read_result(void *ctx, const char *name, const char *text)
{
	struct results *r = ctx;
	const char *key = strcmp(name, "Key") == 0 ? text_after(text, r->prefix) : NULL;
	bool is_deleted = strcmp(name, "Deleted") == 0;

	for (size_t i = 0; key && i < r->count; i++)
		if (strcmp(key, r->keys[i]) == 0)
			r->current = i;
	if (is_deleted && r->current < r->count)
		r->deleted[r->current] = true;
	if (is_deleted || strcmp(name, "Error") == 0)
		r->current = r->count;
	return 0;
}

int s3_remove_batch(struct write_job *job, const char *const *keys, size_t count, bool *ret_deleted)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "POST"};
	WEB_CALL_CLEANUP struct web_call xml = {0};
	struct results results = {s3_source_of(job->writer->source)->prefix, keys, count, count, NULL};
	bool has_keys = false;

	results.deleted = ret_deleted;
	call_printf(&xml, &xml.text, "<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
	for (size_t i = 0; i < count; i++) {
		if (!survives_in_xml(results.prefix) || !survives_in_xml(keys[i]))
			continue;
		has_keys = true;
		call_printf(&xml, &xml.text, "<Object><Key>");
		add_escaped(&xml, results.prefix);
		add_escaped(&xml, keys[i]);
		call_printf(&xml, &xml.text, "</Key></Object>");
	}
	call_printf(&xml, &xml.text, "</Delete>");
	if (!has_keys || xml.out_of_memory)
		return -EOPNOTSUPP;
	call_printf(&call, &call.target, "delete=");
	int rc = s3_send_document(job, &call, call_string(&xml.text));
	return rc ? rc : xml_fields(call_string(&call.reply), read_result, &results);
}
