#include "metadata/sim/album.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"

#define SECTOR_BYTES 512u

void album_done(struct album *a)
{
	for (uint32_t i = 0; i < ALBUM_FILES_MAX; i++)
		(void)mem_free(a->files[i].bytes);
	memset(a, 0, sizeof *a);
}

static struct album_file *find(struct album *a, const char *name)
{
	for (struct album_file *f = a->files; f < a->files + ALBUM_FILES_MAX; f++)
		if (strcmp(f->name, name) == 0 && (name[0] || !f->durable_name[0]))
			return f;
	return NULL;
}

static bool has_ended(struct album *a)
{
	a->has_ended = a->has_ended || (a->ends_in && --a->ends_in == 0);
	return a->has_ended;
}

/* The names as they are now are durable. */
static void settle(struct album *a)
{
	for (struct album_file *f = a->files; f < a->files + ALBUM_FILES_MAX; f++)
		memcpy(f->durable_name, f->name, sizeof f->name);
}

/* ---- the table ---- */

static int op_list(void *folder, snapshot_seen *seen, void *arg)
{
	const struct album *a = folder;
	char name[SNAPSHOT_NAME_MAX];

	for (const struct album_file *f = a->files; f < a->files + ALBUM_FILES_MAX; f++)
		if (f->name[0])
			seen(arg, memcpy(name, f->name, sizeof name));
	return 0;
}

static int op_open(void *folder, const char *name, bool anew)
{
	struct album *a = folder;
	struct album_file *f = find(a, name);

	if (anew && has_ended(a))
		return -EIO;
	if (anew && !f)
		f = find(a, "");
	if (!f)
		return anew ? -EMFILE : -ENOENT;
	if (anew) {
		(void)snprintf(f->name, sizeof f->name, "%s", name);
		f->len = f->synced = 0;
	}
	return (int)(f - a->files);
}

static int op_size(void *folder, int file, uint64_t *ret)
{
	const struct album *a = folder;

	*ret = a->files[file].len;
	return 0;
}

static int op_read(void *folder, int file, void *ret, size_t len, uint64_t offset)
{
	const struct album *a = folder;

	if (offset + len > a->files[file].len)
		return -ENODATA;
	memcpy(ret, a->files[file].bytes + offset, len);
	return 0;
}

static int op_append(void *folder, int file, const void *bytes, size_t len)
{
	struct album *a = folder;
	struct album_file *f = &a->files[file];

	if (has_ended(a))
		return -EIO;
	uint8_t *more = mem_resize(f->bytes, f->len + len, 1);
	if (!more)
		return -ENOMEM;
	f->bytes = more;
	memcpy(more + f->len, bytes, len);
	f->len += a->full ? len / 2 : len;
	return a->full ? -ENOSPC : 0;
}

static int op_sync(void *folder, int file)
{
	struct album *a = folder;

	if (has_ended(a))
		return -EIO;
	a->files[file].synced = a->files[file].len;
	return 0;
}

static void op_close(void *folder, int file)
{
	(void)folder;
	(void)file;
}

static int op_rename(void *folder, const char *from, const char *to)
{
	struct album_file *f = find(folder, from), *old = find(folder, to);

	if (has_ended(folder) || !f)
		return f ? -EIO : -ENOENT;
	if (old)
		old->name[0] = 0;
	(void)snprintf(f->name, sizeof f->name, "%s", to);
	return 0;
}

static int op_remove(void *folder, const char *name)
{
	struct album_file *f = find(folder, name);

	if (has_ended(folder) || !f)
		return f ? -EIO : -ENOENT;
	f->name[0] = 0;
	return 0;
}

static int op_sync_names(void *folder)
{
	if (has_ended(folder))
		return -EIO;
	settle(folder);
	return 0;
}

const struct snapshot_ops album_ops = {op_list, op_open,  op_size,   op_read,   op_append,
				       op_sync, op_close, op_rename, op_remove, op_sync_names};

/* ---- fate ---- */

/* It may be shorter, and have holes. */
static void tear(struct album_file *f, struct rng *rng)
{
	if (rng_below(rng, 2))
		f->len = f->synced + rng_below(rng, f->len - f->synced + 1);
	for (size_t at = f->synced; at < f->len; at += SECTOR_BYTES)
		if (rng_below(rng, 3) == 0)
			memset(f->bytes + at, 0, MIN(SECTOR_BYTES, f->len - at));
	f->synced = f->len;
}

/* A rename over another file is kept or lost as a whole: a name that was durable is lost only to a removal. */
static void undo_name(struct album *a, struct album_file *f)
{
	for (struct album_file *o = a->files; f->name[0] && o < a->files + ALBUM_FILES_MAX; o++)
		if (!o->name[0] && strcmp(o->durable_name, f->name) == 0)
			memcpy(o->name, o->durable_name, sizeof o->name);
	f->name[0] = 0;
	if (f->durable_name[0] && !find(a, f->durable_name))
		memcpy(f->name, f->durable_name, sizeof f->name);
}

void album_power_cut(struct album *a, struct rng *rng)
{
	for (struct album_file *f = a->files; f < a->files + ALBUM_FILES_MAX; f++) {
		if (strcmp(f->name, f->durable_name) != 0 && rng_below(rng, 2))
			undo_name(a, f);
		if (f->synced < f->len)
			tear(f, rng);
	}
	settle(a);
}

void album_rot(struct album *a, int file, struct rng *rng)
{
	struct album_file *f = &a->files[file];
	uint64_t bit = rng_below(rng, 8 * f->len);

	f->bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
}
