#include "common/source/empty.h"

#include <errno.h>

#include "common/source/kind.h"

static int read_nothing(UNUSED struct source *s, UNUSED const struct source_read_request *r,
			UNUSED struct source_op **ret)
{
	return -ENOENT;
}

struct source *source_empty(void)
{
	static const struct source_kind_ops ops = {.read = read_nothing};
	static struct source empty = {.kind = &ops,
				      .lock = PTHREAD_MUTEX_INITIALIZER,
				      .ops = {&empty.ops, &empty.ops},
				      .primary = &empty,
				      .shard_count = 1,
				      .request_bytes = SOURCE_REQUEST_MAX};

	return &empty;
}
