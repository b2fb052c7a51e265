/*
 * bursts - groups the deletions and replacements of files by their times, as one command or one accident would cause them. Pure.
 */
#ifndef CACHE_NODE_JOB_BURSTS_H
#define CACHE_NODE_JOB_BURSTS_H

#include "api/larder/v1/node.pb-c.h"
#include "common/base/attr.h"

struct bursts;

/* NULL without memory. */
MUST_CHECK struct bursts *bursts_new(void);

/* Accepts NULL; returns NULL. */
struct bursts *bursts_free(struct bursts *b);
DEFINE_CLEANUP(struct bursts *, bursts_free)

enum burst_change { FILE_REPLACED, FILE_DELETED, DIRECTORY_DELETED };

/* The version from @written_ns (0: unknown) was lost at @time_ns. Changes may come in any order. A directory only extends the
 * time of a burst of files. 0 or -ENOMEM. */
MUST_CHECK int bursts_add(struct bursts *b, const char *path, int64_t written_ns, int64_t time_ns,
			  enum burst_change change);

/* A file was stored with the time @time_ns, and may have been pending from @from_ns until @until_ns. 0 or -ENOMEM. */
MUST_CHECK int bursts_add_upload(struct bursts *b, int64_t time_ns, int64_t from_ns, int64_t until_ns);

/* The directory @path was marked as incomplete from @from_ns until just before @until_ns. 0 or -ENOMEM. */
MUST_CHECK int bursts_add_marker(struct bursts *b, const char *path, int64_t from_ns, int64_t until_ns);

/* The latest time up to @at_ns at which neither @path nor a directory above it had a marker. */
int64_t bursts_unmarked_time(struct bursts *b, const char *path, int64_t at_ns);

/* Gives @reply, which owns them, the newest @max bursts. Only once. 0 or -ENOMEM. */
MUST_CHECK int bursts_report(struct bursts *b, size_t max, Larder__V1__FileVersionsReply *reply);

#endif
