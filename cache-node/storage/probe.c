#include "cache-node/storage/probe.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

void probe_done(struct probe *p)
{
	(void)mem_free(p->side);
	(void)fd_close(p->fd);
	(void)fd_close(p->side_fd);
}

static int open_data(struct tier *t, const struct hash256 *id, enum tier_file file, struct probe *p)
{
	p->direct = true;
	p->fd = tier_open(t, id, file, O_RDONLY | O_DIRECT);
	if (p->fd == -EINVAL) {
		p->direct = false;
		p->fd = tier_open(t, id, file, O_RDONLY);
	}
	int r = MIN(p->fd, 0);
	p->fd = MAX(p->fd, -1);
	return r;
}

static int open_side(struct tier *t, const struct hash256 *id, struct probe *p)
{
	struct stat data, side;
	int fd = tier_open(t, id, TIER_SIDE, O_RDONLY);
	if (fd < 0)
		return fd;
	p->side_fd = fd;
	if (fstat(p->fd, &data) != 0 || fstat(p->side_fd, &side) != 0)
		return -errno;
	if ((uint64_t)data.st_size > SIDECAR_SIZE_MAX ||
	    (uint64_t)side.st_size < sidecar_bytes((uint64_t)data.st_size) ||
	    (uint64_t)side.st_size > sidecar_bytes((uint64_t)data.st_size) + SIDECAR_ORIGIN_MAX)
		return -ERR_CORRUPT;
	p->side_len = (size_t)side.st_size;
	p->side = mem_alloc(p->side_len);
	return p->side ? fd_pread_full(p->side_fd, p->side, p->side_len, 0) : -ENOMEM;
}

static int judge(const struct probe *p, const struct hash256 *id, enum tier_file file)
{
	if (hash256_compare(&p->h.id, id) != 0)
		return -ERR_CORRUPT;
	bool whole = p->h.sealed && sidecar_count(p->side, p->h.size) == sidecar_blocks(p->h.size);
	return file == TIER_DATA && !whole ? -ERR_CORRUPT : 0;
}

int probe_open(struct tier *t, const struct hash256 *id, enum tier_file file, struct probe *ret)
{
	*ret = (struct probe){.fd = -1, .side_fd = -1};
	int r = open_data(t, id, file, ret);
	if (r == 0)
		r = open_side(t, id, ret);
	if (r == 0)
		r = sidecar_decode(ret->side, ret->side_len, &ret->h);
	return r ? r : judge(ret, id, file);
}

int probe_block(const struct probe *p, uint64_t block, uint8_t *buf)
{
	uint64_t from = block * SIDECAR_BLOCK_BYTES;
	size_t len = (size_t)MIN(p->h.size - from, SIDECAR_BLOCK_BYTES);
	/* A direct read wants whole sectors; at the end of the file it comes back short. */
	ssize_t n = pread(p->fd, buf, p->direct ? SIDECAR_BLOCK_BYTES : len, (off_t)from);
	if (n < 0)
		return -errno;
	if ((size_t)n < len)
		return -ENODATA;
	return crc32c(0, buf, len) == sidecar_crc(p->side, p->h.size, block) ? 0 : -ERR_CORRUPT;
}
