#include "common/base/overlay_disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/loop.h>
#include <linux/major.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "common/base/ext4_format.h"
#include "common/base/fd.h"
#include "common/base/text.h"

enum { NAME_BYTES = 80, LOOP_CONTROL_MINOR = 237, ATTACH_ATTEMPTS = 16, SECTOR_BYTES = 512 };

/* Paths differ between mount namespaces, so the file's name identifies the tier. */
static void name_image(const struct stat *tier, char out[NAME_BYTES])
{
	(void)snprintf(out, NAME_BYTES, "larder-overlay-%jx-%jx.img", (uintmax_t)tier->st_dev,
		       (uintmax_t)tier->st_ino);
}

/* Returns @out, which is empty if the attribute cannot be read. */
static const char *read_attribute(const char *device, const char *name, char out[PATH_MAX])
{
	(void)snprintf(out, PATH_MAX, "/sys/block/%s/%s", device, name);
	CLEANUP(fd_close) int fd = open(out, O_RDONLY | O_CLOEXEC);
	ssize_t len = fd < 0 ? 0 : read(fd, out, PATH_MAX - 1);

	out[MAX(len, 0)] = 0;
	return out;
}

static uint64_t sum_images(const char *name)
{
	DIR *devices = opendir("/sys/block");
	char text[PATH_MAX];
	uint64_t bytes = 0;

	if (!devices)
		return 0;
	for (const struct dirent *e;
	     (e = readdir(devices));) /* NOLINT(concurrency-mt-unsafe): its own stream */
		if (text_after(e->d_name, "loop") &&
		    strstr(read_attribute(e->d_name, "loop/backing_file", text), name))
			bytes += strtoull(read_attribute(e->d_name, "size", text), NULL, 10) * SECTOR_BYTES;
	(void)closedir(devices);
	return bytes;
}

uint64_t overlay_disk_bytes(int tier_fd)
{
	char name[NAME_BYTES];
	struct stat tier;

	if (fstat(tier_fd, &tier) < 0)
		return 0;
	name_image(&tier, name);
	return sum_images(name);
}

/* A container's /dev lacks the devices that were added after its start. */
static int open_device(int nodes_fd, const char *name, mode_t type, dev_t number)
{
	if (mknodat(nodes_fd, name, type | 0600, number) < 0 && errno != EEXIST)
		return -errno;
	int fd = openat(nodes_fd, name, O_RDWR | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* -EBUSY if another process took the free device first. */
static int attach_once(int control, int image, int nodes_fd)
{
	const struct loop_config config = {.fd = (uint32_t)image,
					   .block_size = EXT4_BLOCK_BYTES,
					   .info.lo_flags = LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO};
	char name[NAME_BYTES], text[PATH_MAX];
	int index = ioctl(control, LOOP_CTL_GET_FREE);

	(void)snprintf(name, sizeof name, "loop%d", index);
	const char *colon = strchr(read_attribute(name, "dev", text), ':');
	if (!colon)
		return -ENODEV;
	CLEANUP(fd_close)
	int device = open_device(nodes_fd, name, S_IFBLK,
				 makedev(LOOP_MAJOR, (unsigned)strtoul(colon + 1, NULL, 10)));
	if (device < 0)
		return device;
	return ioctl(device, LOOP_CONFIGURE, &config) < 0 ? -errno : fd_take(&device);
}

/* Only root can ever open it, so the kernel mounts nothing that an unprivileged process has written. */
static int create_image(int disk, const char *name, uint64_t bytes)
{
	(void)unlinkat(disk, name, 0); /* an empty one, after a crash */
	CLEANUP(fd_close) int image = openat(disk, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (image < 0 || unlinkat(disk, name, 0) < 0 || fallocate(image, 0, 0, (off_t)bytes) < 0)
		return -errno;
	int r = ext4_format(image, bytes);
	return r ? r : fd_take(&image);
}

int overlay_disk_create(const struct overlay_layer *layer, int nodes_fd)
{
	CLEANUP(fd_close) int disk = open(layer->disk, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	uint64_t bytes = layer->bytes / EXT4_BLOCK_BYTES * EXT4_BLOCK_BYTES;
	char name[NAME_BYTES];
	struct stat tier;

	/* The lock lasts until the new device counts in the sum. */
	if (disk < 0 || flock(disk, LOCK_EX) < 0 || fstatat(disk, "larder", &tier, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	name_image(&tier, name);
	if (bytes > EXT4_BYTES_MAX || sum_images(name) + bytes > layer->disk_limit)
		return -EDQUOT;
	CLEANUP(fd_close)
	int control = open_device(nodes_fd, "control", S_IFCHR, makedev(MISC_MAJOR, LOOP_CONTROL_MINOR));
	CLEANUP(fd_close) int image = control < 0 ? control : create_image(disk, name, bytes);
	int r = image < 0 ? image : -EBUSY;
	for (int i = 0; image >= 0 && r == -EBUSY && i < ATTACH_ATTEMPTS; i++)
		r = attach_once(control, image, nodes_fd);
	return r;
}
