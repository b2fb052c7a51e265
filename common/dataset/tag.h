/*
 * tag - the names that versions of a dataset can be given (docs/jobs/train.md). Pure.
 */
#ifndef COMMON_DATASET_TAG_H
#define COMMON_DATASET_TAG_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define TAG_NAME_MAX 63   /* bytes */
#define TAGS_MAX     256u /* of one dataset */

/* How many automatic tags all other namespaces may have together, if each may have @limit. The rest is kept for the owner. */
static inline uint64_t tag_limit_of_guests(uint64_t limit)
{
	return limit + 2 < TAGS_MAX ? (TAGS_MAX - limit) / 2 : 1;
}

/* Returns 0 if @name can be a tag, or -EINVAL with a message. A tag fits into a bucket name, and cannot be taken for a number. */
MUST_CHECK int tag_name_check(const char *name, struct err *err);

/* Whether @word has the characters of a version number, a tag, a snapshot or a time. It then names no option, path or dataset. */
bool when_has_form(const char *word);

#endif
