#include "cache-node/write/file/lock_table.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/write/staging/staging.h"
#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/namespace/lock_ranges.h"

#define PREFIX       "locks-"
#define FILE_BYTES   4096u
#define HEADER_BYTES 8u /* the length, including these, and the CRC32C of the rest */

struct table_name {
	char text[48];
};

static struct table_name name_of(uint64_t inode, uint64_t delegation)
{
	struct table_name n;

	(void)snprintf(n.text, sizeof n.text, PREFIX "%" PRIx64 "-%" PRIx64, inode, delegation);
	return n;
}

bool lock_table_parse_name(const char *name, uint64_t *ret_inode, uint64_t *ret_delegation)
{
	const char *numbers = text_after(name, PREFIX);
	char *end;

	if (!numbers)
		return false;
	*ret_inode = strtoull(numbers, &end, 16);
	*ret_delegation = *end == '-' ? strtoull(end + 1, NULL, 16) : 0;
	return *ret_delegation != 0;
}

/* Writes those of @locks that are held to the file, and then to the table. */
static int replace_locks(struct lock_table *t, NsLock *locks, size_t count)
{
	NsLock *held[LOCK_TABLE_MAX];
	NsLocks message = {NS_INIT(locks), .locks = held};
	uint8_t bytes[FILE_BYTES];

	for (size_t i = 0; i < count; i++) {
		if (!ns_lock_is_held(&locks[i]))
			continue;
		if (message.n_locks == LOCK_TABLE_MAX)
			return -ENOLCK;
		held[message.n_locks++] = &locks[i];
	}
	CHECK(HEADER_BYTES + larder__ns__locks__get_packed_size(&message) <= sizeof bytes);
	size_t len = HEADER_BYTES + larder__ns__locks__pack(&message, bytes + HEADER_BYTES);

	put_le32(bytes, (uint32_t)len);
	put_le32(bytes + 4, crc32c(0, bytes + HEADER_BYTES, len - HEADER_BYTES));
	int r = fd_pwrite_full(t->fd, bytes, len, 0);
	if (r)
		return r;
	for (t->count = 0; t->count < message.n_locks; t->count++)
		t->locks[t->count] = *held[t->count];
	return 0;
}

/* It refers to no other memory, and has a bounded encoding. */
static NsLock plain_copy(const NsLock *l)
{
	return (NsLock){NS_INIT(lock),       .type = l->type,   .flock = l->flock, .owner = l->owner,
			.handle = l->handle, .first = l->first, .last = l->last,   .pid = l->pid};
}

int lock_table_new(int dir_fd, uint64_t inode, uint64_t delegation, NsLock *const *locks, size_t count,
		   struct lock_table **ret)
{
	if (count > LOCK_TABLE_MAX)
		return -ENOLCK;
	struct lock_table *t = mem_calloc(1, sizeof *t);
	if (!t)
		return -ENOMEM;
	t->fd = openat(dir_fd, name_of(inode, delegation).text, O_WRONLY | O_CLOEXEC | O_CREAT | O_EXCL,
		       0600);
	if (t->fd < 0) {
		int r = -errno;

		(void)mem_free(t);
		return r;
	}
	for (; t->count < count; t->count++)
		t->locks[t->count] = plain_copy(locks[t->count]);
	*ret = t;
	return 0;
}

struct lock_table *lock_table_free(struct lock_table *t)
{
	if (t)
		(void)fd_close(t->fd);
	return mem_free(t);
}

const NsLock *lock_table_conflict(const struct lock_table *t, const NsLock *wanted)
{
	const NsLock *found = NULL;

	for (const NsLock *l = t->locks; l < t->locks + t->count; l++)
		if (ns_locks_conflict(l, wanted) && (!found || l->first < found->first))
			found = l;
	return found;
}

int lock_table_set(struct lock_table *t, NsLock wanted)
{
	NsLock next[LOCK_TABLE_MAX + 2]; /* an owner's locks do not overlap, so at most one is split */
	size_t count = t->count;

	memcpy(next, t->locks, count * sizeof *next);
	for (size_t i = 0; i < t->count; i++)
		count += ns_lock_make_way(&next[i], &wanted, &next[count]);
	next[count++] = plain_copy(&wanted);
	return replace_locks(t, next, count);
}

int lock_table_close(struct lock_table *t, uint64_t handle)
{
	NsLock next[LOCK_TABLE_MAX];
	size_t count = 0;

	for (size_t i = 0; i < t->count; i++)
		if (t->locks[i].handle != handle)
			next[count++] = t->locks[i];
	return replace_locks(t, next, count);
}

int lock_table_read(int dir_fd, uint64_t inode, uint64_t delegation, NsLocks **ret)
{
	CLEANUP(free_str) char *text = NULL;
	size_t size = 0;

	*ret = NULL;
	int r = fd_read_file(dir_fd, name_of(inode, delegation).text, FILE_BYTES, &text, &size);
	if (r)
		return r == -ENOENT ? 0 : r;
	const uint8_t *bytes = (const uint8_t *)text;
	size_t len = size >= HEADER_BYTES ? get_le32(bytes) : 0;

	if (len < HEADER_BYTES || len > size ||
	    get_le32(bytes + 4) != crc32c(0, bytes + HEADER_BYTES, len - HEADER_BYTES))
		return 0;
	*ret = larder__ns__locks__unpack(NULL, len - HEADER_BYTES, bytes + HEADER_BYTES);
	return *ret ? 0 : -ENOMEM;
}

void lock_table_delete(int dir_fd, uint64_t inode, uint64_t delegation)
{
	(void)staging_delete_record(dir_fd, name_of(inode, delegation).text);
}
