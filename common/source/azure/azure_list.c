/*
 * The response to List Blobs. Parsed by expat, since xml_scan drops the attribute that marks an encoded name. Pure.
 */
#include <errno.h>
#include <expat.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/base/timestamp.h"
#include "common/source/link_object.h"
#include "common/source/rest/version_page.h"
#include "common/source/web/response.h"

#define ROOT "/EnumerationResults"
#define BLOB ROOT "/Blobs/Blob"

enum { TEXT_MAX = 16 << 10 }; /* a name has 1,024 characters, and metadata 8 KiB */

struct parser {
	XML_Parser xml;
	struct rest_page *page;
	struct err *err;
	int status;
	char path[TEXT_MAX], text[TEXT_MAX], name[TEXT_MAX];
	size_t text_len;
	bool encoded, has_size, has_blobs, is_archived;
	struct source_entry blob;
	source_version_fn *visit; /* not NULL: the blobs are versions, and go to this in place of the page */
	void *ctx;
	char version[VALIDATOR_BYTES_MAX];
	bool is_current, is_mutable;
};

static void fail(struct parser *p, const char *why)
{
	if (p->status == 0)
		p->status = err_set(p->err, -ERR_CORRUPT, "%s", why);
	(void)XML_StopParser(p->xml, XML_FALSE);
}

static void on_start(void *arg, const XML_Char *name, const XML_Char **attributes)
{
	struct parser *p = arg;
	size_t used = strlen(p->path);

	if ((size_t)snprintf(p->path + used, sizeof p->path - used, "/%s", name) >= sizeof p->path - used)
		fail(p, "the XML is nested too deeply");
	if (!attributes[0] && strcmp(p->path, BLOB "/Metadata") == 0) /* else it is encrypted */
		p->blob.posix.fields |= POSIX_COMPLETE;
	p->text_len = 0;
	p->encoded =
		attributes[0] && strcmp(attributes[0], "Encoded") == 0 && strcmp(attributes[1], "true") == 0;
}

static void on_text(void *arg, const XML_Char *text, int len)
{
	struct parser *p = arg;

	if ((size_t)len >= sizeof p->text - p->text_len) {
		fail(p, "an XML element is longer than 16 KiB");
		return;
	}
	memcpy(p->text + p->text_len, text, (size_t)len);
	p->text_len += (size_t)len;
}

static void end_field(struct parser *p, const char *field)
{
	const char *metadata = text_after(field, "Metadata/");

	if (metadata)
		posix_metadata_add(&p->blob.posix, metadata, p->text);
	p->is_archived |= strcmp(field, "Properties/AccessTier") == 0 && strcmp(p->text, "Archive") == 0;
	p->is_mutable |= strcmp(field, "Properties/BlobType") == 0 && strcmp(p->text, "BlockBlob") != 0;
	if (strcmp(field, "Name") == 0) {
		size_t len = p->encoded ? percent_decode(p->text, p->text_len) : p->text_len;
		memcpy(p->name, p->text, len);
		p->name[len] = '\0';
		if (strlen(p->name) != len)
			fail(p, "a name contains a NUL byte");
	} else if (strcmp(field, "VersionId") == 0) {
		(void)snprintf(p->version, sizeof p->version, "%.40s", p->text);
	} else if (strcmp(field, "IsCurrentVersion") == 0) {
		p->is_current = strcmp(p->text, "true") == 0;
	} else if (strcmp(field, "Properties/Content-Length") == 0) {
		p->has_size = number_parse(p->text, INT64_MAX, &p->blob.size) == 0;
	} else if (strcasecmp(field, "Metadata/mode") == 0) {
		p->blob.has_link_mode = strcmp(p->text, LINK_OBJECT_MODE) == 0;
	} else if (strcmp(field, "Properties/Etag") == 0) {
		p->blob.validator = etag_validator(p->text, p->text_len);
	} else if (strcmp(field, "Properties/Last-Modified") == 0) {
		p->blob.mtime_ns = response_date_ns(p->text, p->text_len);
	} else if ((strcmp(field, "Properties/ResourceType") == 0 && strcmp(p->text, "directory") == 0) ||
		   (strcasecmp(field, "Metadata/hdi_isfolder") == 0 && strcasecmp(p->text, "true") == 0)) {
		p->blob.type = SOURCE_TYPE_DIR;
	}
}

/* A blob that was last written while versioning was off has no id. Writes to an append blob or a page blob make no version. */
static int visit_version(const struct parser *p)
{
	struct source_version v = {
		.key = p->name,
		.key_len = strlen(p->name),
		.id = p->version,
		.id_len = strlen(p->version),
		.size = p->blob.size,
		.mtime_ns = *p->version ? timestamp_parse(p->version, strlen(p->version)) : p->blob.mtime_ns,
		.validator = *p->version ? s3_version_validator(p->version, strlen(p->version))
					 : p->blob.validator,
		.etag = p->blob.validator,
		.posix = p->blob.posix,
		.is_archived = p->is_archived,
		.is_unversioned = !*p->version,
		.was_deleted = *p->version && !p->is_current};

	if (v.mtime_ns <= 0)
		return err_set(p->err, -ERR_CORRUPT, "a version of a blob has no time");
	if (p->is_mutable) /* Last-Modified has whole seconds */
		v.changed_ns = MAX(MIN(p->blob.mtime_ns, INT64_MAX - NS_PER_S) + NS_PER_S, v.mtime_ns);
	/* Only an account without versions has real directories. */
	return p->blob.type == SOURCE_TYPE_DIR && v.key_len && v.key[v.key_len - 1] != '/'
		       ? 0
		       : p->visit(p->ctx, &v);
}

static void end_blob(struct parser *p)
{
	if (p->is_archived) /* a lookup has to find out whether it can be read */
		p->blob.posix.fields &= ~(uint32_t)POSIX_COMPLETE;
	if (p->blob.type != SOURCE_TYPE_DIR || p->blob.size)
		p->blob.type = SOURCE_TYPE_FILE;
	if (p->blob.type == SOURCE_TYPE_FILE && (!p->has_size || p->blob.validator.kind == VALIDATOR_NONE))
		fail(p, "a blob has no Content-Length or Etag");
	else
		p->status =
			p->visit ? visit_version(p) : rest_page_add(p->page, "", p->name, &p->blob, p->err);
	p->blob = (struct source_entry){0};
	p->has_size = p->is_archived = p->is_current = p->is_mutable = false;
	p->name[0] = p->version[0] = '\0';
}

static void end_prefix(struct parser *p)
{
	p->blob.type = SOURCE_TYPE_DIR;
	if (p->page->shallow)
		end_blob(p);
	else
		fail(p,
		     "the store answered a recursive listing with a BlobPrefix, so files would be missing");
}

static void on_end(void *arg, const XML_Char *name)
{
	struct parser *p = arg;
	const char *field = text_after(p->path, BLOB "/");

	if (p->status)
		return;
	p->text[p->text_len] = '\0';
	if (field)
		end_field(p, field);
	else if (strcmp(p->path, BLOB) == 0)
		end_blob(p);
	else if (strcmp(p->path, ROOT "/Blobs/BlobPrefix/Name") == 0)
		end_field(p, "Name");
	else if (strcmp(p->path, ROOT "/Blobs/BlobPrefix") == 0)
		end_prefix(p);
	else if (strcmp(p->path, ROOT "/NextMarker") == 0)
		p->status = rest_page_continue(p->page, p->text);
	p->has_blobs |= strcmp(p->path, ROOT "/Blobs") == 0;
	p->path[strlen(p->path) - strlen(name) - 1] = '\0';
	p->text_len = 0;
}

static void on_doctype(void *arg, const XML_Char *name, const XML_Char *system, const XML_Char *id,
		       int internal)
{
	(void)name;
	(void)system;
	(void)id;
	(void)internal;
	fail(arg, "the response is not an Azure blob listing");
}

int azure_versions_parse(struct rest_page *page, source_version_fn *visit, void *ctx, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct parser));
	struct parser *p = memory;

	if (!p || !(p->xml = XML_ParserCreate(NULL)))
		return -ENOMEM;
	p->page = page;
	p->err = err;
	p->visit = visit;
	p->ctx = ctx;
	XML_SetUserData(p->xml, p);
	XML_SetElementHandler(p->xml, on_start, on_end);
	XML_SetCharacterDataHandler(p->xml, on_text);
	XML_SetStartDoctypeDeclHandler(p->xml, on_doctype);
	if (XML_Parse(p->xml, page->text, (int)page->len, XML_TRUE) != XML_STATUS_OK || !p->has_blobs)
		fail(p, "the response is not an Azure blob listing");
	XML_ParserFree(p->xml);
	return p->status;
}

int azure_page_parse(struct rest_page *page, struct err *err)
{
	return azure_versions_parse(page, NULL, NULL, err);
}
