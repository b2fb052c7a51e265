/*
 * when - the WHEN of DATASET@WHEN: a version number, "latest", a time, a name, "tag=NAME" or "snapshot=NAME".
 *
 * A word like 2027-01-04 or yesterday is the tag or snapshot of that name if there is one, and otherwise a time.
 */
#ifndef CLI_WHEN_H
#define CLI_WHEN_H

#include "api/larder/v1/node.pb-c.h"
#include "cli/moment.h"
#include "cli/names.h"

/* *ret borrows from @text. "" and "latest" give the present. 0, or -EINVAL with a message. */
MUST_CHECK int when_parse(const char *text, int64_t now_ns, Larder__V1__When *ret, struct err *err);

/* The same for now. It prints what a relative time means, so that the user can repeat the command. */
MUST_CHECK int when_read(const char *text, Larder__V1__When *ret, struct err *err);

/* The same for an option that takes only a time. */
MUST_CHECK int when_read_time(const char *text, int64_t *ret, struct err *err);

/* A request for the path of a reference, as it was at its time. It points into itself and into the reference. */
struct path_at {
	Larder__V1__PathRequest request; /* its `when` is NULL if none was given */
	Larder__V1__DatasetName name;
	Larder__V1__When when;
};

/* Returns as when_read(). */
MUST_CHECK int path_at_init(struct path_at *p, struct dataset_ref *ref, struct err *err);

#endif
