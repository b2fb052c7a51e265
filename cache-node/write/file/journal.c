/*
 * The log of a file's uncommitted writes, from which the next worker restores them. It is never synced: after a reboot no process
 * has the file open, and nothing was promised for them.
 *
 * Emptied journals are renamed and used again, which costs much less than a new inode for every small file.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cache-node/write/file/private.h"
#include "common/base/fd.h"
#include "common/base/text.h"

#define PREFIX       "journal-"
#define SPARE_PREFIX "copy-journal-" /* which the next worker deletes, like an incomplete replica */
#define NAME_BYTES   32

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
			openat(f->volume->records_fd, name_of(f, name), O_RDWR | O_CLOEXEC | flags, 0600);
	return f->journal_fd < 0 ? -errno : 0;
}

/* ---- spare journals ---- */

static const char *spare_name(int spare, char ret[NAME_BYTES])
{
	(void)snprintf(ret, NAME_BYTES, SPARE_PREFIX "%d", spare);
	return ret;
}

static bool take_spare(struct volume *v, int *ret)
{
	LOCK_GUARD(&v->files->lock);
	if (!v->files->spare_count)
		return false;
	*ret = v->files->spare_journals[--v->files->spare_count];
	return true;
}

static bool add_spare(struct volume *v, int spare)
{
	LOCK_GUARD(&v->files->lock);
	if (v->files->spare_count == LENGTH(v->files->spare_journals))
		return false;
	v->files->spare_journals[v->files->spare_count++] = spare;
	return true;
}

static void delete_spare(struct volume *v, int spare)
{
	char name[NAME_BYTES];

	(void)staging_delete(v->records_fd, spare_name(spare, name),
			     (struct deletion){.reason = DELETE_JOURNAL});
	(void)fd_close(spare);
}

void journals_drop_spares(struct volume *v)
{
	for (int spare; take_spare(v, &spare);)
		delete_spare(v, spare);
}

static void reuse_spare(struct volume_file *f)
{
	struct volume *v = f->volume;
	char from[NAME_BYTES], to[NAME_BYTES];
	int spare;

	if (f->journal_fd >= 0 || !take_spare(v, &spare))
		return;
	if (renameat2(v->records_fd, spare_name(spare, from), v->records_fd, name_of(f, to),
		      RENAME_NOREPLACE) == 0)
		f->journal_fd = spare;
	else
		delete_spare(v, spare);
}

/* Takes the journal from @f, unless it cannot be renamed. */
static void keep_as_spare(struct volume_file *f)
{
	struct volume *v = f->volume;
	int spare = f->journal_fd;
	char from[NAME_BYTES], to[NAME_BYTES];

	if (spare < 0 || renameat(v->records_fd, name_of(f, from), v->records_fd, spare_name(spare, to)) != 0)
		return;
	f->journal_fd = -1;
	if (ftruncate(spare, 0) != 0 || !add_spare(v, spare))
		delete_spare(v, spare);
}

/* ---- entries ---- */

int file_journal_add(struct volume_file *f, struct journal_entry *e)
{
	reuse_spare(f);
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
		if (e.checksum != checksum_of(&e) || (e.length > VOLUME_IO_MAX && e.length < JOURNAL_HOLE) ||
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

	keep_as_spare(f);
	if (f->journal_fd >= 0 || !file_is_loaded(f) || file_has_failed(f))
		(void)staging_delete(f->volume->records_fd, name_of(f, name),
				     (struct deletion){.reason = DELETE_JOURNAL});
	f->journal_fd = fd_close(f->journal_fd);
	f->journal_bytes = 0;
}
