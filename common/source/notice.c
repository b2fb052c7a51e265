/* Notices: what a listing skipped or found doubtful, counted by cause, with one example each. */
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/kind.h"
#include "common/source/web/response.h"

/* "COUNT <subject> of source N <predicate>" */
static const struct {
	const char *subject, *predicate;
} texts[SOURCE_NOTICE_KINDS] = {
	[SOURCE_NOTICE_SPECIAL] = {"special files or links", "were left out"},
	[SOURCE_NOTICE_TOO_LONG] = {"names", "are longer than a path may be and were left out"},
	[SOURCE_NOTICE_BAD_NAME] = {"entries", "are not files with a usable name and were left out"},
	[SOURCE_NOTICE_FOREIGN_LINK] = {"index links", "point outside their directory and were left out"},
	[SOURCE_NOTICE_BROKEN_LINK] = {"index links", "returned HTTP 404 or 410 and were left out"},
	[SOURCE_NOTICE_NOT_AN_INDEX] = {"directories",
					"are shown as empty because their page is not a directory index"},
	[SOURCE_NOTICE_VANISHED] = {"directories", "disappeared during the listing and may be incomplete"},
	[SOURCE_NOTICE_UNCHECKED_LINKS] =
		{"objects",
		 "may be symbolic links, but are shown as files because they could not be read, or a listing has too many"},
	[SOURCE_NOTICE_LINK_CHECKS] =
		{"small objects",
		 "cost a HEAD request each to rule out symbolic links; if it has none, set access.readPosixMetadata: false"},
	[SOURCE_NOTICE_HTML] = {"files", "are served as text/html and may be web pages instead of data"},
	[SOURCE_NOTICE_ARCHIVED] =
		{"objects",
		 "are in an archive storage class; restore them before reading, or set s3.skipArchived"},
	[SOURCE_NOTICE_ARCHIVED_SKIPPED] = {"archived objects", "were left out because of s3.skipArchived"},
	[SOURCE_NOTICE_ARCHIVED_READ] = {"reads",
					 "failed because the object is archived; restore it in the store"},
};

void source_notice_add(struct source *s, enum source_notice_kind kind, uint64_t count, const char *name,
		       size_t name_len)
{
	LOCK_GUARD(&s->primary->lock);
	if (!s->primary->notices &&
	    !(s->primary->notices = mem_calloc(SOURCE_NOTICE_KINDS, sizeof(struct source_notice))))
		return;
	struct source_notice *notice = &s->primary->notices[kind];

	if (notice->count == 0)
		response_copy_clean(notice->example, sizeof notice->example, name, name_len);
	s->primary->noticed[kind] += count;
	notice->count = MAX(notice->count, s->primary->noticed[kind]);
}

struct source_notice source_notice_get(struct source *s, enum source_notice_kind kind)
{
	pthread_mutex_lock(&s->lock);
	struct source_notice notice = s->notices ? s->notices[kind] : (struct source_notice){0};
	pthread_mutex_unlock(&s->lock);
	return notice;
}

char *source_notice_text(struct source *s, enum source_notice_kind kind, size_t index)
{
	const struct source_notice n = source_notice_get(s, kind);

	if (n.count == 0)
		return NULL;
	return mem_printf("%llu %s of source %zu %s%s%s%s", (unsigned long long)n.count, texts[kind].subject,
			  index, texts[kind].predicate, *n.example ? " (first: " : "", n.example,
			  *n.example ? ")" : "");
}
