/*
 * tag - the names that versions of a dataset can be given (docs/guides/tags.md). Pure.
 */
#ifndef COMMON_DATASET_TAG_H
#define COMMON_DATASET_TAG_H

#include "common/base/attr.h"
#include "common/base/err.h"

#define TAG_NAME_MAX 63   /* bytes */
#define TAGS_MAX     256u /* of one dataset */

/* Returns 0 if @name can be a tag, or -EINVAL with a message. A tag fits into a bucket name, and cannot be taken for a number. */
MUST_CHECK int tag_name_check(const char *name, struct err *err);

#endif
