/*
 * markup - a growing text with URL and XML escaping. After a failed allocation, it only remembers that. Pure.
 */
#ifndef CACHE_NODE_GATEWAY_MARKUP_H
#define CACHE_NODE_GATEWAY_MARKUP_H

#include <stddef.h>
#include <stdint.h>

#define XML_HEAD      "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
#define XML_NAMESPACE " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\""

#define STS_NAMESPACE " xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\""

/* Zero is empty. The owner frees `text`, which is NUL-terminated once something was added. */
struct markup {
	char *text;
	size_t len, room;
	bool failed;
};

/* Append as it is. */
void markup_bytes(struct markup *o, const char *bytes, size_t len);
void markup_text(struct markup *o, const char *text);

/* Appends with everything percent-encoded but unreserved characters and, if @keep_slash, "/". */
void markup_url(struct markup *o, const char *text, bool keep_slash);

/* Append <name>value</name>; nothing for a NULL value. A byte that is not UTF-8 becomes U+FFFD. */
void markup_element(struct markup *o, const char *name, const char *value);
void markup_url_element(struct markup *o, const char *name, const char *value);
void markup_number(struct markup *o, const char *name, uint64_t value);
void markup_time(struct markup *o, const char *name, int64_t seconds);

#endif
