/*
 * The log of a file's uncommitted writes, from which the next worker restores them. It is never synced: after a reboot no process
 * has the file open, and nothing was promised for them.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cache-node/write/file.h"
#include "common/base/fd.h"
#include "common/base/text.h"

#define PREFIX     "journal-"
#define NAME_BYTES 32

_Static_assert(sizeof(struct journal_entry) == 64,
	       "an entry never crosses a page, so kill -9 cannot tear it");

static const char *name_of(const struct volume_file *f, char ret[NAME_BYTES])
{
	(void)snprintf(ret, NAME_BYTES, PREFIX "%" PRIx64, f->id);
	return ret;
}

uint64_t file_journal_inode(const char *name)
{
	const char *number = text_after(name, PREFIX);

	return number ? strtoull(number, NULL, 16) : 0;
}

static uint32_t checksum_of(const struct journal_entry *e)
{
	return crc32c(0, (const uint8_t *)e + sizeof e->checksum, sizeof *e - sizeof e->checksum);
}

static int open_journal(struct volume_file *f, int flags)
{
	char name[NAME_BYTES];

	if (f->journal_fd < 0)
		f->journal_fd =
			openat(f->volume->staging.dir_fd, name_of(f, name), O_RDWR | O_CLOEXEC | flags, 0600);
	return f->journal_fd < 0 ? -errno : 0;
}

int file_journal_add(struct volume_file *f, struct journal_entry *e)
{
	int r = open_journal(f, O_CREAT | O_EXCL);

	e->boot = f->volume->all->boot;
	e->checksum = checksum_of(e);
	if (!r)
		r = fd_pwrite_full(f->journal_fd, e, sizeof *e, f->journal_bytes);
	if (!r)
		f->journal_bytes += sizeof *e;
	return r;
}

int file_journal_replay(struct volume_file *f)
{
	struct journal_entry e;
	int r = open_journal(f, 0);

	if (r)
		return r == -ENOENT ? 0 : r;
	for (; (r = fd_pread_full(f->journal_fd, &e, sizeof e, f->journal_bytes)) == 0;
	     f->journal_bytes += sizeof e) {
		if (!f->journal_bytes && e.boot != f->volume->all->boot)
			break;
		if (e.checksum != checksum_of(&e) ||
		    (e.length > VOLUME_IO_MAX && e.length != JOURNAL_ATTRIBUTES) ||
		    e.blob_offset >= BLOB_BYTES_MAX)
			return -ERR_CORRUPT;
		f->last_call = e.call ? e.call : f->last_call;
		r = e.lease != f->lease ? -ESTALE : e.sequence > f->committed ? file_replay(f, &e) : 0;
		if (r)
			return r;
	}
	if (r && r != -ENODATA)
		return r;
	if (!f->dirty_ns)
		file_journal_delete(f);
	return 0;
}

void file_journal_delete(struct volume_file *f)
{
	char name[NAME_BYTES];

	if (f->journal_fd >= 0 || !f->loaded || f->failed)
		(void)unlinkat(f->volume->staging.dir_fd, name_of(f, name), 0);
	f->journal_fd = fd_close(f->journal_fd);
	f->journal_bytes = 0;
}
