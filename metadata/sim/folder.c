#include "metadata/sim/folder.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"

void folder_done(struct folder *f)
{
	(void)mem_free(f->files);
	*f = (struct folder){.files = NULL};
}

static struct folder_file *find(const struct folder *f, const char *name)
{
	for (uint32_t i = 0; i < f->count; i++)
		if (f->files[i].name[0] == name[0] && strcmp(f->files[i].name, name) == 0)
			return &f->files[i];
	return NULL;
}

static void set_name(struct folder_file *file, const char *name)
{
	(void)snprintf(file->name, sizeof file->name, "%s", name);
	file->is_safe = false;
}

/* The names as they are now are durable. */
static void settle(struct folder *f)
{
	char hex[HASH256_HEX];

	for (uint32_t i = f->count; i-- > 0;) {
		struct folder_file *file = &f->files[i];
		if (!file->name[0]) {
			*file = f->files[--f->count];
		} else if (!file->is_safe) {
			memcpy(file->durable_name, file->name, sizeof file->name);
			hash256_hex(&file->hash, hex);
			file->is_safe = file->is_synced && strcmp(hex, file->name) == 0;
		}
	}
}

/* ---- the table ---- */

static bool fails(struct folder *f)
{
	f->fails = f->fails || (f->fails_in && --f->fails_in == 0);
	return f->fails;
}

static int op_list(void *folder, shelf_seen *seen, void *arg)
{
	const struct folder *f = folder;
	char name[HASH256_HEX];
	int rc = 0;

	for (uint32_t i = f->count; i-- > 0 && rc == 0;) { /* the last one takes the place of one that goes */
		memcpy(name, f->files[i].name, sizeof name);
		rc = name[0] ? seen(arg, name, f->files[i].len) : 0;
	}
	return rc;
}

static struct folder_file *make(struct folder *f, const char *name)
{
	if (f->count == f->room) {
		uint32_t room = MAX(2 * f->room, 16);
		struct folder_file *more =
			room <= FOLDER_FILES_MAX ? mem_resize(f->files, room, sizeof *more) : NULL;
		if (!more)
			return NULL;
		f->files = more;
		f->room = room;
	}
	struct folder_file *file = &f->files[f->count++];
	*file = (struct folder_file){.len = 0};
	set_name(file, name);
	return file;
}

static int op_write(void *folder, const char *name, uint64_t offset, const void *bytes, size_t len,
		    bool is_urgent)
{
	struct folder *f = folder;
	struct folder_file *file = find(f, name);

	if (fails(f))
		return -EIO;
	if (f->full || (f->nearly_full && !is_urgent) || offset + len > FOLDER_FILE_MAX)
		return -ENOSPC;
	if (!file && !offset)
		file = make(f, name);
	if (!file)
		return offset ? -ENOENT : -ENOSPC;
	memcpy(file->bytes + offset, bytes, len);
	file->len = (uint32_t)(offset + len);
	file->is_synced = file->is_safe = false;
	return 0;
}

static int op_read(void *folder, const char *name, uint64_t offset, void *ret, size_t len)
{
	const struct folder_file *file = find(folder, name);

	if (!file)
		return -ENOENT;
	if (offset + len > file->len)
		return -ENODATA;
	memcpy(ret, file->bytes + offset, len);
	return 0;
}

static int op_sync(void *folder, const char *name)
{
	struct folder_file *file = find(folder, name);

	if (fails(folder) || !file)
		return file ? -EIO : -ENOENT;
	file->is_synced = true;
	file->hash = hash256_of(file->bytes, file->len);
	return 0;
}

static int op_rename(void *folder, const char *from, const char *to)
{
	struct folder_file *file = find(folder, from), *old = find(folder, to);

	if (fails(folder) || !file)
		return file ? -EIO : -ENOENT;
	if (old)
		set_name(old, "");
	set_name(file, to);
	return 0;
}

static int op_remove(void *folder, const char *name)
{
	struct folder *f = folder;
	struct folder_file *file = find(f, name);

	if (fails(f) || !file)
		return file ? -EIO : -ENOENT;
	set_name(file, "");
	if (!file->durable_name[0])
		*file = f->files[--f->count];
	return 0;
}

static int op_sync_names(void *folder)
{
	if (fails(folder))
		return -EIO;
	settle(folder);
	return 0;
}

const struct shelf_ops folder_ops = {op_list,   op_write,  op_read,      op_sync,
				     op_rename, op_remove, op_sync_names};

/* ---- fate ---- */

void folder_power_cut(struct folder *f, struct rng *rng)
{
	for (uint32_t i = 0; i < f->count; i++) {
		struct folder_file *file = &f->files[i];
		if (strcmp(file->name, file->durable_name) != 0 && rng_below(rng, 2))
			set_name(file, file->durable_name[0] && !find(f, file->durable_name)
					       ? file->durable_name
					       : "");
		if (!file->is_synced)
			file->len = (uint32_t)rng_below(rng, file->len + 1);
	}
	settle(f);
}

bool folder_holds(const struct folder *f, const struct hash256 *hash)
{
	for (uint32_t i = 0; i < f->count; i++)
		if (f->files[i].is_safe && memcmp(&f->files[i].hash, hash, sizeof *hash) == 0)
			return true;
	return false;
}

struct folder_file *folder_file_of(const struct folder *f, const struct hash256 *hash)
{
	char hex[HASH256_HEX];

	hash256_hex(hash, hex);
	return find(f, hex);
}

void folder_rot(struct folder_file *file, struct rng *rng)
{
	file->bytes[rng_below(rng, file->len)] ^= (uint8_t)(1u << rng_below(rng, 8));
	file->hash = hash256_of(file->bytes, file->len);
	file->is_safe = false;
}

uint32_t folder_named(const struct folder *f)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < f->count; i++)
		count += f->files[i].name[0] != 0;
	return count;
}
