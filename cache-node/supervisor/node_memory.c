#include "cache-node/supervisor/node_memory.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/base/hash.h"

/* So much is always mapped. The file grows only when it must, since older releases refuse it then. */
#define GROWN_BYTES (sizeof(struct node_memory) + 2 * (size_t)NODE_MEMORY_LARGE_MAX)

int node_memory_create(int *ret_fd)
{
	CLEANUP(fd_close) int fd = memfd_create("larder-node", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (fd < 0 || ftruncate(fd, (off_t)sizeof(struct node_memory)) < 0)
		return -errno;
	uint64_t incarnation;
	if (getrandom(&incarnation, sizeof incarnation, 0) != (ssize_t)sizeof incarnation)
		return -EIO;
	const struct {
		uint64_t magic;
		uint32_t version, bytes;
		uint64_t incarnation;
	} head = {NODE_MEMORY_MAGIC, NODE_MEMORY_VERSION, sizeof(struct node_memory), incarnation | 1};
	int r = fd_pwrite_full(fd, &head, sizeof head, 0);
	if (r)
		return r;
	/* A worker gone wrong that made it shorter would end the supervisor with SIGBUS. */
	if (fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_SEAL) < 0)
		return -errno;
	*ret_fd = fd_take(&fd);
	return 0;
}

int node_memory_map(int fd, struct node_memory **ret, struct err *err)
{
	struct stat st;

	if (fstat(fd, &st) < 0)
		return err_set(err, -errno, "node memory: %s", err_text(errno));
	if ((size_t)st.st_size != sizeof(struct node_memory) && (size_t)st.st_size != GROWN_BYTES)
		return err_set(err, -EPROTO, "node memory: unexpected size");
	int seals = fcntl(fd, F_GET_SEALS);
	if (seals < 0 || !(seals & F_SEAL_SHRINK))
		return err_set(err, -ERR_CORRUPT, "node memory: bad magic number");
	struct node_memory *m = mmap(NULL, GROWN_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (m == MAP_FAILED)
		return err_set(err, -errno, "node memory: %s", err_text(errno));
	if (m->magic != NODE_MEMORY_MAGIC || m->bytes != sizeof *m || m->version != NODE_MEMORY_VERSION) {
		int r = m->magic == NODE_MEMORY_MAGIC ? -EPROTO : -ERR_CORRUPT;
		(void)munmap(m, GROWN_BYTES);
		return err_set(err, r, "node memory: unsupported version");
	}
	*ret = m;
	return 0;
}

struct node_memory *node_memory_unmap(struct node_memory *m)
{
	if (m)
		(void)munmap(m, GROWN_BYTES);
	return NULL;
}

static int newer_place(const struct node_memory *m)
{
	return atomic_load(&m->place[1].sequence) > atomic_load(&m->place[0].sequence);
}

/* Where a blob of @len bytes lies; NULL if the file has no room for it. */
static uint8_t *blob_of(struct node_memory *m, int fd, int place, size_t len)
{
	struct stat st;

	if (len <= NODE_MEMORY_BLOB_MAX)
		return m->blob[place];
	if (len > NODE_MEMORY_LARGE_MAX || fstat(fd, &st) < 0 || (size_t)st.st_size != GROWN_BYTES)
		return NULL;
	return (uint8_t *)(m + 1) + (size_t)place * NODE_MEMORY_LARGE_MAX;
}

int node_memory_save(struct node_memory *m, int fd, const void *bytes, size_t len)
{
	int newer = newer_place(m), place = !newer;
	uint64_t next = atomic_load(&m->place[newer].sequence) + 1;
	uint8_t *blob = blob_of(m, fd, place, len), *old = blob_of(m, fd, place, m->place[place].len);

	if (!blob && len <= NODE_MEMORY_LARGE_MAX && ftruncate(fd, (off_t)GROWN_BYTES) == 0)
		blob = blob_of(m, fd, place, len);
	if (!blob)
		return -EFBIG;
	atomic_store(&m->place[place].sequence, 0);
	if (old)
		explicit_bzero(old, m->place[place].len); /* old credentials do not linger */
	if (len)
		memcpy(blob, bytes, len);
	m->place[place].len = (uint32_t)len;
	m->place[place].crc = crc32c(0, blob, len);
	atomic_store(&m->place[place].sequence, next);
	return 0;
}

/* NULL unless it is whole. */
static const uint8_t *whole_blob(struct node_memory *m, int fd, int place, size_t *ret_len)
{
	const uint8_t *blob = blob_of(m, fd, place, m->place[place].len);

	if (!blob || !atomic_load(&m->place[place].sequence) ||
	    crc32c(0, blob, m->place[place].len) != m->place[place].crc)
		return NULL;
	*ret_len = m->place[place].len;
	return blob;
}

const uint8_t *node_memory_load(struct node_memory *m, int fd, size_t *ret_len)
{
	*ret_len = 0;
	const uint8_t *blob = whole_blob(m, fd, newer_place(m), ret_len);
	if (!blob)
		blob = whole_blob(m, fd, !newer_place(m), ret_len);
	return blob ? blob : m->blob[0];
}
