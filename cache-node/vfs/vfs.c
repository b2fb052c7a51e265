#include "cache-node/datasets/datasets.h"
#include "cache-node/profile/profile.h"
#include "cache-node/vfs/vfs.h"
#include "common/base/clock.h"

#include <semaphore.h>
#include <string.h>
#include <sys/stat.h>

#define CALLER_POLL_NS (200 * NS_PER_MS)
#define US_PER_S       1000000u

struct blocking_read {
	sem_t finished;
	uint8_t *buf;
	const struct cache_read *asked;
	int status;
	struct err *err;
};

static void on_read(struct cache_read *read, int status, const struct iovec *iov, int iov_count,
		    const struct err *err)
{
	struct blocking_read *b = read->ctx;

	if (!status && b->asked->done)
		b->asked->done(&(struct cache_read){.ctx = b->asked->ctx}, 0, iov, iov_count, nullptr);
	for (int i = 0; !status && !b->asked->done && i < iov_count; i++) {
		memcpy(b->buf, iov[i].iov_base, iov[i].iov_len);
		b->buf += iov[i].iov_len;
	}
	b->status = status ? err_set(b->err, status, "%s", err_words(err, status)) : 0;
	(void)sem_post(&b->finished);
}

int vfs_read_for(const struct source_caller *caller, struct cache_object *file, struct cache_read read,
		 void *buf, struct err *err)
{
	const struct cache_read asked = read;
	struct blocking_read b = {.buf = buf, .asked = &asked, .err = err};

	read.done = on_read;
	read.ctx = &b;
	read.patient = caller != NULL;
	if (read.length >= CACHE_PASSTHROUGH_MIN) /* the read-ahead of a mount that caches it */
		read.pages = CACHE_PAGES_BYPASS;
	(void)sem_init(&b.finished, 0, 0);
	cache_read_start(file, &read);
	for (bool is_done = sem_trywait(&b.finished) == 0; !is_done;) {
		PROFILE_WAIT(WAIT_DATA);
		is_done = clock_sem_wait_until(&b.finished, clock_mono_ns() + CALLER_POLL_NS);
		if (!is_done && caller && caller->has_given_up(caller->ctx))
			cache_read_cancel(&read);
	}
	(void)sem_destroy(&b.finished);
	return b.status;
}

int vfs_read(struct cache_object *file, uint64_t stream, uint64_t offset, void *buf, uint32_t length,
	     struct err *err)
{
	return vfs_read_for(NULL, file,
			    (struct cache_read){.offset = offset, .length = length, .stream = stream}, buf,
			    err);
}

uint32_t vfs_mode(const struct vfs_attr *e, uint32_t access_mode)
{
	mode_t bits = access_mode;
	mode_t readers = (bits & 0444) >> 2; /* as x bits */

	/* The root keeps the mode of the spec, which thus limits access to all below it. An overlay's readers may write. */
	if (bits & ACCESS_STORED_MODES && e->mode && e->path_len && e->type != VFS_SYMLINK)
		return (e->type == VFS_DIR ? S_IFDIR : S_IFREG) | (e->mode & 0777u) |
		       (bits & (e->mode & 0444u) >> 1);
	if (bits & ACCESS_OWNER_WRITES)
		bits |= S_IWUSR;
	if (bits & ACCESS_EXECUTABLE && !e->mode)
		bits |= readers;
	switch (e->type) {
	case VFS_DIR: /* who may read a folder may enter it. The top of a snapshot may admit fewer */
		return S_IFDIR | (((bits & 0777) | readers) &
				  (bits & ACCESS_STORED_MODES && e->mode ? S_IRWXU | e->mode : 0777));
	case VFS_SYMLINK:
		return S_IFLNK | 0777;
	case VFS_FILE:
		break;
	}
	return S_IFREG | (bits & 0777) | (e->mode & 0111 & readers); /* a program stays one for its readers */
}

static int keep_newest(void *ctx, const struct vfs_attr *e)
{
	int64_t *newest_ns = ctx;

	*newest_ns = MAX(*newest_ns, e->mtime_ns);
	return 0;
}

/* A fraction of a second that changes with the names in the directory @dir. It would take too long to read all of many
 * names, so a large directory counts as changed in each version. */
static int64_t fingerprint_ns(struct vfs_tree *t, const struct vfs_attr *dir)
{
	static const uint8_t key[16] = "larder listings";
	const int names_max = 256;
	struct vfs_entry child = {.e.end = dir->ref + 1};
	uint64_t sum = 0;

	for (int i = 0; i < names_max && vfs_readdir(t, dir->ref, child.e.end, &child) == 0; i++)
		sum += siphash24(key, child.e.path, child.e.path_len) % US_PER_S;
	if (child.e.end < dir->end)
		sum += siphash24(key, &t->version.root, sizeof t->version.root) % US_PER_S;
	return (int64_t)(sum % US_PER_S) * 1000; /* a time in a double has no finer steps */
}

int64_t vfs_mtime(struct vfs_tree *t, const struct vfs_attr *e)
{
	const uint64_t sample = 64;
	const int64_t year_2000_ns = 946684800 * NS_PER_S;
	bool has_children = e->type == VFS_DIR && e->end > e->ref + 1;
	int64_t ns = e->mtime_ns;

	if (e->mode) /* a file system's 0 is a real time */
		return ns;
	if (!ns && has_children)
		(void)!vfs_walk(t, e->end - MIN(e->end - e->ref, sample), e->end, keep_newest, &ns);
	ns = ns ? ns : year_2000_ns;
	return has_children ? ns - ns % NS_PER_S + fingerprint_ns(t, e) : ns;
}
