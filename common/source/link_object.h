/*
 * link_object - symbolic links in object stores: an object with the target as its content, and a link's mode as metadata.
 *
 * Cloud Storage and Azure list metadata. S3 does not, so there a link is uploaded as one part, and its ETag ends in "-1". Only
 * small objects with such an ETag are asked for their mode, unless a more detailed listing rules them out.
 * Answers are remembered for the whole process.
 */
#ifndef COMMON_SOURCE_LINK_OBJECT_H
#define COMMON_SOURCE_LINK_OBJECT_H

#include "common/source/posix_metadata.h"
#include "common/source/write.h"

#define LINK_OBJECT_MODE "41471" /* S_IFLNK | 0777 */
#define LINK_TARGET_MAX  4095

/* As source_put(), for the link to @target. @attributes must have its mode. */
MUST_CHECK int link_object_put(const struct source_writer *w, const char *key, const char *target,
			       const struct source_condition *condition,
			       const struct source_attributes *attributes, struct source_object *ret,
			       struct err *err);

#define SOURCE_NO_ACCESS 01000u /* as source_entry.mode: 0000, since 0 means that there is none */

/* Gives @e the mode and the time in @m. */
void source_entry_take_metadata(struct source_entry *e, const struct posix_metadata *m);

/* Listed objects that may be links. Starts zeroed; one thread at a time. */
struct link_candidates {
	struct link_candidate *first;
	size_t count; /* that the store must be asked about */
	size_t bytes;
	bool wants_modes; /* set by the owner: each entry is a candidate, and gets the mode and time in its metadata */
	bool are_versions; /* set by the owner, with wants_modes: each validator names a version that need not be current */
	size_t mode_count; /* such candidates, which `count` leaves out */
};

#define TOO_MANY_MODES \
	"too many objects for access.readPosixMetadata in one listing; narrow the source, or set sync.mode: OnDemand"

/* Keeps a copy of the entry @e of @s, and returns 1, if it may be a link. Else 0, -ENOMEM or -E2BIG. It does not block. */
MUST_CHECK int link_candidates_offer(struct link_candidates *c, struct source *s,
				     const struct source_entry *e);

/* Asks the store about all, several at once, and visits each as the link or file that it is. It leaves out those that are gone.
 * 0, the error of a request, or what @visit returned. */
MUST_CHECK int link_candidates_resolve(struct link_candidates *c, const struct source_writer *w,
				       int (*visit)(void *ctx, const struct source_entry *e), void *ctx,
				       struct err *err);

/* Frees them, and leaves @c empty. */
void link_candidates_done(struct link_candidates *c);

#endif
