#include "common/base/disk_size.h"

#include <string.h>
#include <sys/statvfs.h>

#include "common/base/quantity.h"

#define BYTES_LEAST (UINT64_C(1) << 20)

int disk_size_parse(const char *text, uint64_t *ret_bytes, uint32_t *ret_percent)
{
	size_t len = strcspn(text, "%");
	char digits[4] = "";
	uint64_t percent = 0;

	*ret_bytes = *ret_percent = 0;
	if (!text[len])
		return bytes_parse(text, ret_bytes);
	if (len >= sizeof digits || text[len + 1])
		return -EINVAL;
	memcpy(digits, text, len);
	if (number_parse(digits, 100, &percent) != 0 || !percent)
		return -EINVAL;
	*ret_percent = (uint32_t)percent;
	return 0;
}

uint64_t disk_size_resolve(uint64_t bytes, uint32_t percent, int dir_fd)
{
	struct statvfs fs;

	if (!percent)
		return bytes;
	if (dir_fd < 0 || fstatvfs(dir_fd, &fs) != 0)
		return BYTES_LEAST;
	return MAX((uint64_t)fs.f_blocks * fs.f_frsize / 100 * percent, BYTES_LEAST);
}
