#include "metadata/shard/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "metadata/shard/machine.h"

#define NAME_BYTES 32
#define MARKER     ".created"

static const char *name_of(uint32_t number, const char *suffix, char out[NAME_BYTES])
{
	(void)snprintf(out, NAME_BYTES, "group-%u%s", number, suffix);
	return out;
}

bool shard_directory_exists(int dir_fd, uint32_t number)
{
	char name[NAME_BYTES];

	return faccessat(dir_fd, name_of(number, MARKER, name), F_OK, 0) == 0;
}

int shard_directory_open(int dir_fd, uint32_t number, struct err *err)
{
	char name[NAME_BYTES];
	int fd = openat(dir_fd, name_of(number, "", name), O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	return fd >= 0 ? fd : err_set(err, -errno, "directory %s: %s", name, err_text(-errno));
}

int shard_directory_create(int dir_fd, uint32_t number, const struct member *self,
			   const struct node_birth *birth, struct err *err)
{
	char name[NAME_BYTES];

	if ((mkdirat(dir_fd, name_of(number, "", name), 0700) < 0 && errno != EEXIST) || fsync(dir_fd) < 0)
		return err_set(err, -errno, "creating %s: %s", name, err_text(-errno));
	CLEANUP(fd_close) int fd = shard_directory_open(dir_fd, number, err);
	if (fd < 0)
		return fd;
	if (faccessat(fd, "log", F_OK, 0) < 0) /* it never ran */
		(void)unlinkat(fd, "member", 0);
	int r = node_format_from(fd, &shard_machine, self->id, self->cluster, birth, err);
	if (r)
		return r;
	r = fd_write_file(dir_fd, name_of(number, MARKER, name), "", 0, 0600);
	return r ? err_set(err, r, "creating %s: %s", name, err_text(r)) : 0;
}
