/*
 * versions_at - finds what a versioned bucket had at a time. Calls return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_SNAPSHOT_VERSIONS_AT_H
#define CACHE_NODE_SNAPSHOT_VERSIONS_AT_H

#include "common/source/past.h"

/* -EINVAL for a time that has not come yet. */
MUST_CHECK int versions_check_time(int64_t at_ns, struct err *err);

/* Gets the version of a key that was current. With @is_lost it gets one that may have replaced that version without a trace, or
 * that was changed in place since. A marker that is_record may come after keys below it.
 * A result other than 0 ends the listing, which returns it. */
typedef int version_at_fn(void *ctx, const struct source_version *v, bool is_lost);

/* Is fed the versions of a listing. Set the first three, and zero the rest. */
struct version_filter {
	struct past_check *check; /* has the time, and is fed too */
	version_at_fn *visit;
	void *ctx;
	char key[SOURCE_KEY_MAX + 1]; /* whose version has been found */
};

/* A source_version_fn. */
int version_filter_add(void *filter, const struct source_version *v);

/* Whether the object @key of a source is one of Larder's own, which no mount shows. */
bool versions_hide_key(const char *key, size_t len);

#endif
