#include "cache-node/storage/trust.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/hash.h"

#define TRUST_BYTES 4096 /* a sector of any device, so that it can be read and written past the page cache */
#define MNT_ID      0x4000u /* STATX_MNT_ID_UNIQUE, Linux 6.8 */

static const char file_name[] = "trust";

/* The number of the mount, which no other one gets in this boot; 0: the kernel does not tell. */
static uint64_t mount_of(int dir_fd)
{
	struct statx st;
	return statx(dir_fd, "", AT_EMPTY_PATH, MNT_ID, &st) == 0 && st.stx_mask & MNT_ID ? st.stx_mnt_id : 0;
}

int trust_renew(int dir_fd)
{
	uint8_t file[TRUST_BYTES] = "LDRTRST\1";
	if (getrandom(file + 8, 16, 0) != 16)
		return -errno;
	put_le32(file + sizeof file - 4, crc32c(0, file, sizeof file - 4));
	CLEANUP(fd_close)
	int fd = openat(dir_fd, file_name, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	return fd < 0 ? -errno : fd_pwrite_full(fd, file, sizeof file, 0);
}

static int read_file(int dir_fd, uint8_t file[TRUST_BYTES])
{
	CLEANUP(fd_close) int fd = openat(dir_fd, file_name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 ? -errno : fd_pread_full(fd, file, TRUST_BYTES, 0);
}

int trust_mark(int dir_fd, const uint8_t boot[SIDECAR_BOOT_BYTES], uint8_t ret[SIDECAR_BOOT_BYTES])
{
	uint8_t file[TRUST_BYTES] = {0}, mount[8];
	int r = read_file(dir_fd, file);
	if (r == -ENOENT && trust_renew(dir_fd) == 0)
		r = read_file(dir_fd, file);
	if (r && r != -ENOENT && r != -ENODATA)
		return r;
	put_le64(mount, mount_of(dir_fd));
	const struct hash_part parts[] = {
		{boot, SIDECAR_BOOT_BYTES}, {mount, sizeof mount}, {file, sizeof file}};
	struct hash256 mark = hash256_of_parts(parts, LENGTH(parts));
	memcpy(ret, mark.bytes, SIDECAR_BOOT_BYTES);
	return 0;
}

int trust_try(int dir_fd, bool write)
{
	alignas(TRUST_BYTES) uint8_t file[TRUST_BYTES];
	int flags = (write ? O_RDWR | O_DSYNC : O_RDONLY) | O_CLOEXEC | O_NOFOLLOW;
	CLEANUP(fd_close) int fd = openat(dir_fd, file_name, flags | O_DIRECT);
	if (fd < 0 && errno == EINVAL)
		fd = openat(dir_fd, file_name, flags);
	if (fd < 0)
		return -errno;
	int r = fd_pread_full(fd, file, sizeof file, 0);
	if (r == 0 && write)
		r = fd_pwrite_full(fd, file, sizeof file, 0);
	return r;
}
