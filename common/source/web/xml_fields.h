/*
 * xml_fields - the text of the elements of a small XML response. Pure.
 */
#ifndef COMMON_SOURCE_WEB_XML_FIELDS_H
#define COMMON_SOURCE_WEB_XML_FIELDS_H

#include <errno.h>
#include <stddef.h>

#include "common/base/attr.h"

#define XML_FIELD_SIZE 4096

/* Gets each element when it closes, with the text after its last child. A non-zero result ends the scan. */
typedef int xml_field_visitor(void *ctx, const char *name, const char *text);

/* 0; -ERR_CORRUPT, also for text beyond XML_FIELD_SIZE; -ENOMEM; the visitor's result. */
MUST_CHECK int xml_fields(const char *xml, xml_field_visitor *visit, void *ctx);

/* Copies the text of the last element called @name. False if there is none, it does not fit, or the XML is malformed. */
MUST_CHECK bool xml_field(const char *xml, const char *name, char *ret, size_t size);

#endif
