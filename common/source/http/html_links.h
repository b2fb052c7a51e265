/* html_links - finds the targets of <a> and <base> tags in untrusted HTML, in linear time. Pure. */
#ifndef COMMON_SOURCE_HTTP_HTML_LINKS_H
#define COMMON_SOURCE_HTTP_HTML_LINKS_H

#include <stddef.h>

#include "common/base/attr.h"

struct html_link {
	const char *href; /* as written; borrowed from the page */
	size_t len;
	bool is_base;
	bool is_next; /* rel="next"; such a <link> tag is found too */
};

/* Finds the next link from *@cursor on and moves the cursor past it. False: there is none before @end. */
bool html_next_link(const char **cursor, const char *end, struct html_link *ret);

/* The link as a URL reference: character references decoded, spaces and non-ASCII bytes percent-encoded. Owned by the caller;
 * NULL: out of memory. */
MUST_CHECK char *html_link_reference(const struct html_link *link);

#endif
