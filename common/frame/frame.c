#include "common/frame/frame.h"

#include <errno.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"

#define MAGIC   0x4d52464cu /* "LFRM" */
#define VERSION 1u
#define AT_CRC  12u

static uint32_t checksum(const uint8_t *frame, uint32_t len)
{
	return crc32c(crc32c(0, frame, AT_CRC), frame + FRAME_HEADER_BYTES, len);
}

void frame_encode(uint8_t type, uint32_t len, uint8_t *out)
{
	put_le32(out, MAGIC);
	out[4] = VERSION;
	out[5] = type;
	put_le16(out + 6, 0);
	put_le32(out + 8, len);
	put_le32(out + AT_CRC, checksum(out, len));
}

size_t frame_bytes(const uint8_t *bytes, size_t size)
{
	return FRAME_HEADER_BYTES + (size < FRAME_HEADER_BYTES ? 0 : (size_t)get_le32(bytes + 8));
}

int frame_decode(const uint8_t *bytes, size_t size, uint32_t body_max, struct frame *ret)
{
	if (size < FRAME_HEADER_BYTES)
		return -EAGAIN;
	if (get_le32(bytes) != MAGIC)
		return -EBADMSG;
	if (bytes[4] != VERSION)
		return -EPROTONOSUPPORT;
	uint32_t len = get_le32(bytes + 8);
	if (get_le16(bytes + 6) != 0)
		return -EBADMSG;
	if (len > body_max)
		return -EMSGSIZE;
	if (size - FRAME_HEADER_BYTES < len)
		return -EAGAIN;
	if (get_le32(bytes + AT_CRC) != checksum(bytes, len))
		return -EBADMSG;
	*ret = (struct frame){bytes[5], len, bytes + FRAME_HEADER_BYTES};
	return 0;
}
