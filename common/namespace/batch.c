#include "common/namespace/batch.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

#define HEAD_BYTES 5u /* of each part: a zero and its length */

bool batch_is(struct slice message)
{
	return message.len >= HEAD_BYTES && *(const uint8_t *)message.p == 0;
}

int batch_add(struct namespace_reply *batch, struct slice part)
{
	uint8_t *bytes = mem_resize(batch->bytes, batch->len + HEAD_BYTES + part.len, 1);

	if (!bytes)
		return -ENOMEM;
	bytes[batch->len] = 0;
	put_le32(bytes + batch->len + 1, (uint32_t)part.len);
	if (part.len)
		memcpy(bytes + batch->len + HEAD_BYTES, part.p, part.len);
	*batch = (struct namespace_reply){bytes, batch->len + HEAD_BYTES + part.len};
	return 0;
}

bool batch_next(struct slice *rest, struct slice *ret)
{
	const uint8_t *head = rest->p;

	if (!batch_is(*rest) || get_le32(head + 1) > rest->len - HEAD_BYTES)
		return false;
	*ret = (struct slice){head + HEAD_BYTES, get_le32(head + 1)};
	*rest = (struct slice){head + HEAD_BYTES + ret->len, rest->len - HEAD_BYTES - ret->len};
	return true;
}
