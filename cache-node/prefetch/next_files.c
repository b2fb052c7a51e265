#include "cache-node/prefetch/next_files.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/prefetch/ahead.h"
#include "cache-node/prefetch/order.h"
#include "cache-node/write/walk.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

enum { DIRECTORIES = 4, ENTRIES_MAX = 50000 };
enum sequence { AS_LISTED, BY_NAME, SEQUENCES };

/* The regular files of a directory. The inode ids say nothing about their order. */
struct known_directory {
	uint64_t dir;
	size_t count;
	struct known_file {
		uint64_t inode;
		uint32_t place[SEQUENCES];
		uint32_t at_place[SEQUENCES]; /* the index of the file whose place is this one's index */
	} files[];                            /* sorted by inode */
};

struct next_files {
	struct volume *volume;
	struct vfs *fs;
	struct ahead *ahead[SEQUENCES];
	pthread_mutex_t lock;                       /* guards the rest */
	struct known_directory *known[DIRECTORIES]; /* the last one that was listed first */
};

int next_files_new(struct volume *volume, struct vfs *fs, struct next_files **ret)
{
	struct next_files *n = mem_alloc(sizeof *n);

	if (!n)
		return -ENOMEM;
	*n = (struct next_files){.volume = volume, .fs = fs, .lock = PTHREAD_MUTEX_INITIALIZER};
	if (ahead_new(&n->ahead[AS_LISTED]) != 0 || ahead_new(&n->ahead[BY_NAME]) != 0) {
		(void)next_files_free(n);
		return -ENOMEM;
	}
	*ret = n;
	return 0;
}

struct next_files *next_files_free(struct next_files *n)
{
	for (size_t i = 0; n && i < SEQUENCES; i++)
		(void)ahead_unref(n->ahead[i]);
	for (size_t i = 0; n && i < DIRECTORIES; i++)
		(void)mem_free(n->known[i]);
	return mem_free(n);
}

static int compare_inodes(const void *left, const void *right)
{
	uint64_t a = ((const struct known_file *)left)->inode, b = ((const struct known_file *)right)->inode;

	return (a > b) - (a < b);
}

/* Meanwhile place[BY_NAME] is the file's index in @entries. */
static int compare_names(const void *left, const void *right, void *entries)
{
	struct fuse_dirent *const *all = *(struct fuse_dirent *const **)entries;
	const struct fuse_dirent *a = all[((const struct known_file *)left)->place[BY_NAME]],
				 *b = all[((const struct known_file *)right)->place[BY_NAME]];
	int order = memcmp(a->name, b->name, MIN(a->namelen, b->namelen));

	return order ? order : (int)a->namelen - (int)b->namelen;
}

/* NULL if it has too few or too many files, or memory is short. */
static struct known_directory *known_directory_new(uint64_t dir, struct fuse_dirent *const *entries,
						   size_t count)
{
	struct known_directory *d =
		count > ENTRIES_MAX ? NULL : mem_calloc(1, sizeof *d + count * sizeof *d->files);
	uint32_t files = 0;

	for (uint32_t i = 0; d && i < count; i++)
		if (entries[i]->type == DT_REG || entries[i]->type == DT_UNKNOWN) {
			d->files[files] = (struct known_file){.inode = entries[i]->ino, .place = {files, i}};
			files++;
		}
	if (files <= ORDER_SURE)
		return mem_free(d);
	d->dir = dir;
	d->count = files;
	qsort_r(d->files, files, sizeof *d->files, compare_names, (void *)&entries);
	for (uint32_t i = 0; i < files; i++)
		d->files[i].place[BY_NAME] = i;
	qsort(d->files, files, sizeof *d->files, compare_inodes);
	for (uint32_t i = 0; i < files; i++)
		for (size_t s = 0; s < SEQUENCES; s++)
			d->files[d->files[i].place[s]].at_place[s] = i;
	return d;
}

void next_files_listed(struct next_files *n, uint64_t dir, struct fuse_dirent *const *entries, size_t count)
{
	struct known_directory *d = known_directory_new(dir, entries, count);

	LOCK_GUARD(&n->lock);
	for (size_t i = 0; d && i < DIRECTORIES; i++) {
		struct known_directory *older = n->known[i];
		n->known[i] = d;
		d = older && older->dir == dir ? mem_free(older) : older;
	}
	(void)mem_free(d);
}

struct opened {
	struct next_files *next;
	uint64_t inode;
	enum sequence sequence;
};

/* Gives the file's place, and up to *@count inodes that follow it. False if it is in no known directory. */
static bool locate(const struct opened *o, uint64_t *ret_place, uint64_t *ret_inodes, size_t *count)
{
	LOCK_GUARD(&o->next->lock);
	for (size_t i = 0; i < DIRECTORIES && o->next->known[i]; i++) {
		const struct known_directory *d = o->next->known[i];
		const struct known_file *f = bsearch(&(struct known_file){.inode = o->inode}, d->files,
						     d->count, sizeof *f, compare_inodes);
		if (!f)
			continue;
		size_t place = f->place[o->sequence];
		*ret_place = ((uint64_t)(uint32_t)d->dir << 24) + place;
		*count = MIN(*count, d->count - place - 1);
		for (size_t k = 0; k < *count; k++)
			ret_inodes[k] = d->files[d->files[place + 1 + k].at_place[o->sequence]].inode;
		return true;
	}
	return false;
}

static void visit_following(void *ctx, size_t skip, size_t count, vfs_record_visit_fn *visit, void *visit_ctx)
{
	const struct opened *o = ctx;
	uint64_t place, inodes[ORDER_AHEAD_MAX];

	count = MIN(skip + count, LENGTH(inodes));
	bool more = locate(o, &place, inodes, &count);
	for (size_t i = skip; more && i < count; i++)
		more = walk_visit_object(o->next->volume, inodes[i], visit, visit_ctx);
}

void next_files_opened(struct next_files *n, uint64_t inode)
{
	uint64_t place;

	for (struct opened o = {n, inode, 0};
	     o.sequence < SEQUENCES && locate(&o, &place, NULL, &(size_t){0}); o.sequence++)
		ahead_opened_at(n->ahead[o.sequence], n->fs, place, visit_following, &o);
}
