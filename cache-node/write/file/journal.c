/*
 * The log of a file's uncommitted writes, from which the next worker restores them. It is never synced: after a reboot no process
 * has the file open, and nothing was promised for them.
 *
 * A journal starts as a page of a file that all share, and moves to a file of its own if it outgrows that.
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
#define SHARED_NAME  "journals"
#define SLOT_ENTRIES 63u
#define NAME_BYTES   32

static_assert(sizeof(struct journal_entry) == 64, "an entry never crosses a page, so kill -9 cannot tear it");

static const char *name_of(uint64_t inode, char ret[NAME_BYTES])
{
	(void)snprintf(ret, NAME_BYTES, PREFIX "%" PRIx64, inode);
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
			openat(f->volume->records_fd, name_of(f->id, name), O_RDWR | O_CLOEXEC | flags, 0600);
	return f->journal_fd < 0 ? -errno : 0;
}

/* ---- the shared journal ---- */

/* It is free if `inode` is 0. */
struct slot {
	uint64_t inode, unused[7];
	struct journal_entry entries[SLOT_ENTRIES];
};

static uint64_t offset_of_slot(const struct volume_file *f)
{
	return (f->journal_slot - 1) * sizeof(struct slot);
}

/* As volume_file.journal_slot. */
static unsigned find_slot(const struct shared_journal *j, uint64_t inode)
{
	for (unsigned i = 0; j->fd >= 0 && i < JOURNAL_SLOTS; i++)
		if (j->inodes[i] == inode)
			return i + 1;
	return 0;
}

static void take_slot(struct volume_file *f)
{
	struct shared_journal *j = &f->volume->files->shared_journal;

	LOCK_GUARD(&j->lock);
	if (j->fd < 0)
		j->fd = openat(f->volume->records_fd, SHARED_NAME, O_RDWR | O_CLOEXEC | O_CREAT | O_TRUNC,
			       0600);
	f->journal_slot = find_slot(j, 0);
	if (f->journal_slot)
		j->inodes[f->journal_slot - 1] = f->id;
}

static void adopt_slot(struct volume_file *f)
{
	LOCK_GUARD(&f->volume->files->shared_journal.lock);
	f->journal_slot = find_slot(&f->volume->files->shared_journal, f->id);
}

static int add_to_slot(struct volume_file *f, const struct journal_entry *e)
{
	int fd = f->volume->files->shared_journal.fd;

	if (!f->journal_bytes)
		return fd_pwrite_full(fd, &(struct slot){.inode = f->id, .entries = {*e}},
				      sizeof(struct slot), offset_of_slot(f));
	return fd_pwrite_full(fd, e, sizeof *e,
			      offset_of_slot(f) + offsetof(struct slot, entries) + f->journal_bytes);
}

static int clear_slot(const struct volume_file *f)
{
	return fd_pwrite_full(f->volume->files->shared_journal.fd, &(uint64_t){0}, sizeof(uint64_t),
			      offset_of_slot(f));
}

static void free_slot(struct volume_file *f)
{
	struct shared_journal *j = &f->volume->files->shared_journal;

	LOCK_GUARD(&j->lock);
	j->inodes[f->journal_slot - 1] = 0;
	f->journal_slot = 0;
}

/* The slot takes precedence until it is cleared. */
static int leave_slot(struct volume_file *f)
{
	struct slot s;
	int r = fd_pread_full(f->volume->files->shared_journal.fd, &s, sizeof s, offset_of_slot(f));

	if (!r)
		r = open_journal(f, O_CREAT);
	if (!r)
		r = fd_pwrite_full(f->journal_fd, s.entries, sizeof s.entries, 0);
	if (!r)
		r = clear_slot(f);
	if (!r)
		free_slot(f);
	return r;
}

int journals_open(struct volume *v)
{
	struct shared_journal *j = &v->files->shared_journal;
	struct slot s;

	(void)pthread_mutex_init(&j->lock, NULL);
	j->fd = openat(v->records_fd, SHARED_NAME, O_RDWR | O_CLOEXEC);
	int r = j->fd < 0 ? -errno : 0;
	for (size_t i = 0;
	     !r && i < JOURNAL_SLOTS && (r = fd_pread_full(j->fd, &s, sizeof s, i * sizeof s)) == 0; i++)
		j->inodes[i] = s.entries->boot == v->all->boot ? s.inode : 0;
	if (!r || r == -ENOENT || r == -ENODATA)
		return 0;
	j->fd = fd_close(j->fd);
	return r;
}

uint64_t journals_slot_inode(struct volume *v, unsigned index)
{
	LOCK_GUARD(&v->files->shared_journal.lock);
	return v->files->shared_journal.inodes[index];
}

void journals_close_shared(struct volume *v)
{
	struct shared_journal *j = &v->files->shared_journal;

	LOCK_GUARD(&j->lock);
	for (size_t i = 0; i < JOURNAL_SLOTS; i++)
		if (j->fd < 0 || j->inodes[i])
			return;
	(void)staging_delete_record(v->records_fd, SHARED_NAME);
	j->fd = fd_close(j->fd);
}

/* ---- entries ---- */

int file_journal_add(struct volume_file *f, struct journal_entry *e)
{
	if (f->journal_fd < 0 && !f->journal_slot)
		take_slot(f);
	int r = !f->journal_slot                               ? open_journal(f, O_CREAT | O_EXCL)
		: f->journal_bytes == SLOT_ENTRIES * sizeof *e ? leave_slot(f)
							       : 0;

	e->boot = f->volume->all->boot;
	e->checksum = checksum_of(e);
	if (!r)
		r = f->journal_slot ? add_to_slot(f, e)
				    : fd_pwrite_full(f->journal_fd, e, sizeof *e, f->journal_bytes);
	if (!r)
		f->journal_bytes += sizeof *e;
	return r;
}

/* -ENODATA at the end. */
static int read_next_entry(const struct volume_file *f, struct journal_entry *ret)
{
	if (!f->journal_slot)
		return fd_pread_full(f->journal_fd, ret, sizeof *ret, f->journal_bytes);
	if (f->journal_bytes == SLOT_ENTRIES * sizeof *ret)
		return -ENODATA;
	int r = fd_pread_full(f->volume->files->shared_journal.fd, ret, sizeof *ret,
			      offset_of_slot(f) + offsetof(struct slot, entries) + f->journal_bytes);
	return r || ret->sequence ? r : -ENODATA;
}

/* ---- replay ---- */

/* What the replayed entries tell about the file on which they were made. */
struct replay {
	bool is_suspended;  /* the file no longer has their lease */
	bool has_calls;     /* others only stage old bytes again */
	bool is_sequential; /* all calls are writes, which cover start to end in order */
	uint64_t start, end;
	uint64_t size, keep_bytes; /* as far as the entries show them */
};

static void note_entry(struct replay *p, const struct journal_entry *e)
{
	bool is_write = e->length && e->length < JOURNAL_HOLE;

	if (!e->length) {
		p->size = e->offset;
		p->keep_bytes = MIN(p->keep_bytes, e->offset);
	} else if (e->length != JOURNAL_ATTRIBUTES) {
		p->size = MAX(p->size, e->offset + (is_write ? e->length : e->blob));
	}
	if (e->length == JOURNAL_ATTRIBUTES || (is_write && !e->call))
		return;
	if (!p->has_calls)
		p->start = p->end = e->offset;
	p->has_calls = true;
	p->is_sequential &= is_write && e->offset == p->end;
	p->end += e->length;
}

/* A writer that has outlived the former worker goes on under that worker's lease. If another node has taken the file meanwhile,
 * the masters have only suspended the lease, and the next commit decides what becomes of the writes. */
static int replay_entry(struct volume_file *f, struct replay *p, const struct journal_entry *e)
{
	if (!f->lease && (f->has_appender || f->has_other_writes)) {
		p->is_suspended = true;
		f->lease = e->lease;
		f->sequence = f->committed = e->sequence - 1;
		file_apply(f, FILE_LEASE_UNUSABLE);
	}
	if (e->lease != f->lease)
		return -ESTALE;
	if (e->sequence <= f->committed)
		return 0;
	note_entry(p, e);
	return file_replay(f, e);
}

static void finish_replay(struct volume_file *f, const struct replay *p)
{
	f->only_appends = p->has_calls && p->is_sequential && file_has_only_appenders(f) &&
			  (p->is_suspended ? p->end == p->size : p->start == f->keep_bytes);
	if (p->is_suspended && !p->has_calls) {
		file_reset(f);
		f->lease = 0;
		file_apply(f, FILE_LEASE_RELEASED);
	} else if (p->is_suspended) { /* the file's present size is the work of another node */
		LOCK_GUARD(&f->lock);
		f->size = p->size;
		f->keep_bytes = f->only_appends ? p->start : MIN(p->keep_bytes, p->size);
	}
	if (!f->dirty_ns)
		file_journal_delete(f);
}

int file_journal_replay(struct volume_file *f)
{
	struct replay replay = {.is_sequential = true, .keep_bytes = UINT64_MAX};
	struct journal_entry e;

	if (f->volume->files->has_no_former_journals)
		return 0;
	adopt_slot(f);
	int r = open_journal(f, 0);
	if (r && (r != -ENOENT || !f->journal_slot))
		return r == -ENOENT ? 0 : r;
	for (; (r = read_next_entry(f, &e)) == 0; f->journal_bytes += sizeof e) {
		if (!f->journal_bytes && e.boot != f->volume->all->boot)
			break;
		if (e.checksum != checksum_of(&e) || (e.length > VOLUME_IO_MAX && e.length < JOURNAL_HOLE) ||
		    e.blob_offset >= BLOB_BYTES_MAX)
			return -ERR_CORRUPT;
		f->last_call = e.call ? e.call : f->last_call;
		r = replay_entry(f, &replay, &e);
		if (r)
			return r;
	}
	if (r && r != -ENODATA)
		return r;
	finish_replay(f, &replay);
	return 0;
}

void file_journal_delete(struct volume_file *f)
{
	char name[NAME_BYTES];

	if (!file_is_loaded(f))
		adopt_slot(f);
	if (f->journal_slot) {
		(void)clear_slot(f); /* its next user overwrites it */
		free_slot(f);
	}
	if (f->journal_fd >= 0 || !file_is_loaded(f) || file_has_failed(f))
		(void)staging_delete_record(f->volume->records_fd, name_of(f->id, name));
	f->journal_fd = fd_close(f->journal_fd);
	f->journal_bytes = 0;
}
