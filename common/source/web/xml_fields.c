#include "common/source/web/xml_fields.h"

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/source/web/xml_scan.h"

struct reader {
	xml_field_visitor *visit;
	void *ctx;
	char names[XML_DEPTH_MAX + 1][64], text[XML_FIELD_SIZE];
	size_t depth, len;
};

static int on_open(void *ctx, const char *name, size_t len)
{
	struct reader *r = ctx;

	(void)snprintf(r->names[r->depth++], sizeof r->names[0], "%.*s", (int)len, name);
	r->len = 0;
	return 0;
}

static int on_text(void *ctx, const char *bytes, size_t len)
{
	struct reader *r = ctx;

	if (len >= sizeof r->text - r->len)
		return -ERR_CORRUPT;
	memcpy(r->text + r->len, bytes, len);
	r->len += len;
	return 0;
}

static int on_close(void *ctx)
{
	struct reader *r = ctx;

	r->text[r->len] = '\0';
	r->len = 0;
	return r->visit(r->ctx, r->names[--r->depth], r->text);
}

int xml_fields(const char *xml, xml_field_visitor *visit, void *ctx)
{
	static const struct xml_handler handler = {on_open, on_text, on_close};
	struct reader r = {.visit = visit, .ctx = ctx};
	struct xml_scan scan;

	xml += strspn(xml, " \r\n"); /* sent to keep the connection alive */
	xml_scan_init(&scan, &handler, &r);
	int rc = xml_scan_feed(&scan, xml, strlen(xml));
	if (rc == 0)
		rc = xml_scan_finish(&scan);
	xml_scan_done(&scan);
	return rc;
}

struct wanted {
	const char *name;
	char *text;
	size_t size;
	bool found;
};

static int keep_wanted(void *ctx, const char *name, const char *text)
{
	struct wanted *w = ctx;

	if (strcmp(name, w->name) == 0)
		w->found = (size_t)snprintf(w->text, w->size, "%s", text) < w->size;
	return 0;
}

bool xml_field(const char *xml, const char *name, char *ret, size_t size)
{
	struct wanted w = {name, ret, size, false};

	*ret = '\0';
	return xml_fields(xml, keep_wanted, &w) == 0 && w.found;
}
