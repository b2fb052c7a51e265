#include "cache-node/storage/view.h"

#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cache-node/storage/residency.h"

enum { LEAST = 128 << 10 }; /* for less, mapping costs more than copying */

/* Of maps that stay as long as their body is open: the kernel needs a 512th of that for its tables, and gives nothing back
 * before. */
#define VIEWED_MAX (UINT64_C(8) << 30)
#define FILE_LEAST (UINT64_C(4) << 20) /* bytes of a file that is worth a map */

/* Nothing is read ahead of what is asked for: beside it a direct write may be on its way, and no page may hold the bytes from
 * before it (body.c). */
static void *map_pages(int fd, uint64_t from, size_t len)
{
	void *map = mmap(NULL, len, PROT_READ, MAP_SHARED, fd, (off_t)from);

	if (map == MAP_FAILED)
		return NULL;
	if (madvise(map, len, MADV_RANDOM) == 0)
		return map;
	(void)munmap(map, len); /* our own: cannot fail */
	return NULL;
}

/* The map of the whole body, which is made at the first use; NULL: too much is mapped already. */
static uint8_t *own_map(struct body *b)
{
	(void)pthread_mutex_lock(&b->lock);
	if (!b->map && atomic_load(&b->tier->viewed) + b->size <= VIEWED_MAX) {
		b->map = map_pages(b->fd, 0, b->size);
		if (b->map)
			(void)atomic_fetch_add(&b->tier->viewed, b->size);
	}
	uint8_t *map = b->map;
	(void)pthread_mutex_unlock(&b->lock);
	return map;
}

void view_forget(struct body *b)
{
	if (!b->map)
		return;
	(void)munmap(b->map, b->size); /* our own: cannot fail */
	(void)atomic_fetch_sub(&b->tier->viewed, b->size);
	b->map = NULL;
}

int view_begin(struct body *b, uint64_t offset, size_t len, struct view *ret, struct iovec *ret_bytes)
{
	uint64_t from = offset - offset % (uint64_t)getpagesize();
	size_t map_len = (size_t)(offset + len - from);

	if (len < LEAST || b->size < FILE_LEAST || b->fd < 0 || !body_checked(b, offset, len))
		return -ENODATA;
	uint8_t *map = own_map(b);
	*ret = (struct view){.map = map ? NULL : map_pages(b->fd, from, map_len), .map_len = map_len};
	uint8_t *pages = map ? map + from : ret->map;
	/* What is in memory needs no disk to be found: a disk that fails does so where bytes are read, and is dealt with there. */
	if (!pages || !residency_whole(pages, map_len)) {
		view_end(ret);
		return -ENODATA;
	}
	*ret_bytes = (struct iovec){.iov_base = pages + (offset - from), .iov_len = len};
	return 0;
}

void view_end(struct view *v)
{
	if (v->map)
		(void)munmap(v->map, v->map_len); /* our own: cannot fail */
	v->map = NULL;
}
