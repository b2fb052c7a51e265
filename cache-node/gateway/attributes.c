/*
 * GetObjectAttributes.
 */
#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/quantity.h"

#define PART_PAGE_MAX 1000u

enum { ETAG, CHECKSUM, PARTS, STORAGE_CLASS, SIZE, ATTRIBUTES };

static bool add_names(const char *list, bool wanted[ATTRIBUTES])
{
	static const char *const names[ATTRIBUTES] = {"ETag", "Checksum", "ObjectParts", "StorageClass",
						      "ObjectSize"};

	for (size_t len; *(list += strspn(list, ", ")); list += len) {
		size_t i = 0;
		len = strcspn(list, ", ");
		while (i < ATTRIBUTES && (strlen(names[i]) != len || strncmp(list, names[i], len) != 0))
			i++;
		if (i == ATTRIBUTES)
			return false;
		wanted[i] = true;
	}
	return true;
}

static enum s3_code read_names(struct exchange *x, bool wanted[ATTRIBUTES])
{
	const struct request *r = &x->request;

	for (const struct request_field *h = r->headers; h < r->headers + r->header_count; h++)
		if (strcasecmp(h->name, "x-amz-object-attributes") == 0 && !add_names(h->value, wanted))
			return S3_FAIL(&x->err, S3_InvalidArgument,
				       "x-amz-object-attributes has an unknown name.");
	for (size_t i = 0; i < ATTRIBUTES; i++)
		if (wanted[i])
			return S3_OK;
	return S3_FAIL(&x->err, S3_InvalidRequest, "x-amz-object-attributes is missing or empty.");
}

/* Unlike the header, the element has no part count. */
static void add_checksum(const NsHeaders *h, struct markup *out)
{
	const char *value = metadata_get(h, FIELD_CHECKSUM);
	char text[DIGEST_TEXT_SIZE];

	if (!value || !metadata_algorithm(h))
		return;
	(void)snprintf(text, sizeof text, "%.*s", (int)strcspn(value, "-"), value);
	markup_text(out, "<Checksum>");
	markup_element(out, digest_types[metadata_algorithm(h)].element, text);
	markup_element(out, "ChecksumType", metadata_get(h, FIELD_CHECKSUM_TYPE));
	markup_text(out, "</Checksum>");
}

static void add_parts(const NsHeaders *h, uint64_t last, uint64_t room, struct markup *out)
{
	uint64_t from = 0, to = 0, count = metadata_part(h, 0, &from, &to);
	char sum[DIGEST_TEXT_SIZE];

	if (!count)
		return;
	markup_text(out, "<ObjectParts>");
	markup_number(out, "PartsCount", count);
	markup_number(out, "PartNumberMarker", last);
	markup_number(out, "MaxParts", room);
	for (; room && last < count; room--) {
		(void)metadata_part(h, ++last, &from, &to);
		markup_text(out, "<Part>");
		markup_number(out, "PartNumber", last);
		markup_number(out, "Size", to - from);
		if (metadata_part_checksum(h, last, sum))
			markup_element(out, digest_types[metadata_algorithm(h)].element, sum);
		markup_text(out, "</Part>");
	}
	markup_number(out, "NextPartNumberMarker", last);
	markup_element(out, "IsTruncated", last < count ? "true" : "false");
	markup_text(out, "</ObjectParts>");
}

enum s3_code attributes_get(struct exchange *x, const struct object *o)
{
	const NsHeaders *h = o->headers && *o->headers->etag
				     ? o->headers
				     : NULL; /* no ETag: a mount is changing the file */
	const char *max_text = request_header(&x->request, "x-amz-max-parts");
	const char *marker_text = request_header(&x->request, "x-amz-part-number-marker");
	const char *class = metadata_get(o->headers, source_field_header(SOURCE_STORAGE_CLASS));
	uint64_t max = PART_PAGE_MAX, marker = 0;
	bool wanted[ATTRIBUTES] = {0};
	struct markup out = {0};

	enum s3_code code = read_names(x, wanted);
	if (code)
		return code;
	if ((max_text && number_parse(max_text, INT32_MAX, &max)) ||
	    (marker_text && number_parse(marker_text, INT32_MAX, &marker)))
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       "x-amz-max-parts and x-amz-part-number-marker must be numbers.");
	unsigned status = request_conditions(&x->request, o->facts.etag, o->facts.mtime_s);
	if (status == 412)
		return exchange_error(x, -ECANCELED);
	markup_text(&out, XML_HEAD "<GetObjectAttributesResponse" XML_NAMESPACE ">");
	markup_element(&out, "ETag", wanted[ETAG] ? o->facts.etag : NULL);
	if (wanted[CHECKSUM])
		add_checksum(h, &out);
	if (wanted[PARTS])
		add_parts(h, marker, MIN(max, PART_PAGE_MAX), &out);
	markup_element(&out, "StorageClass", wanted[STORAGE_CLASS] ? class ? class : "STANDARD" : NULL);
	if (wanted[SIZE])
		markup_number(&out, "ObjectSize", o->facts.size);
	markup_text(&out, "</GetObjectAttributesResponse>");
	if (respond_xml(x, status, &out))
		response_add_mtime(x->response, o->facts.mtime_s);
	return S3_OK;
}
