/*
 * A dataset of the sync mode Lookup or OnDemand seen as keys.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/internal.h"

#define BATCH 128

static int find_path(struct open_version *v, const char *path, struct vfs_entry *ret, struct err *err)
{
	struct live_request q = {.version = v->keys.tree->version, .path = path, .tree = v->keys.tree};
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	int64_t expires_ns;

	int r = vfs_live_lookup(v->live, &q, &record, &expires_ns, err);
	q.tree = NULL;
	if (r == -EWOULDBLOCK)
		r = vfs_live_lookup(v->live, &q, &record, &expires_ns, err);
	if (r)
		return r == -ENOENT ? -EIO : r;
	return record ? vfs_record_entry(record, q.version.config, ret) : -ENOENT;
}

static int list_path(struct open_version *v, const char *path, struct live_listing **ret, struct err *err)
{
	int r = vfs_live_list(v->live, &(struct live_request){.version = v->keys.tree->version, .path = path},
			      ret, err);

	return r == -ENOENT ? -EIO : r;
}

int live_keys_find(struct open_version *v, const char *key, struct vfs_entry *ret, struct err *err)
{
	size_t len = strlen(key);
	bool marker = key[len - 1] == '/';
	struct live_listing *listing;
	char path[KEY_BYTES];

	int r = vfs_key_to_path(key, len - marker, false, path) ? -ENOENT : find_path(v, path, ret, err);
	if (!r && !marker && ret->e.type == VFS_DIR)
		r = vfs_key_to_path(key, len, true, path) ? -ENOENT : find_path(v, path, ret, err);
	if (!r && ret->e.type != (marker ? VFS_DIR : VFS_FILE))
		return -ENOENT;
	if (r || !marker || (r = list_path(v, path, &listing, err)) != 0)
		return r;
	r = listing->entries.count ? -ENOENT : 0;
	vfs_live_release(v->live, listing);
	return r;
}

void live_keys_invalidate(struct open_version *v, const char *key)
{
	char path[KEY_BYTES];

	if (v->live && vfs_key_to_path(key, strlen(key), false, path) == 0)
		vfs_live_invalidate(v->live, path);
}

struct child {
	const struct vfs_record *record;
	char name[VFS_NAME_MAX + 3]; /* as in its key, with the slash of a directory */
};

static void child_init(struct child *c, const struct vfs_record *record)
{
	const char *slash = memrchr(record->text, '/', record->path_len),
		   *name = slash ? slash + 1 : record->text;
	size_t len = MIN((size_t)(record->text + record->path_len - name), (size_t)VFS_NAME_MAX);

	c->record = record;
	len = vfs_key_component(name, len, c->name);
	c->name[len] = '/';
	c->name[len + (record->type == VFS_DIR)] = 0;
}

/* Selects the first children from @from on. A directory is in hash order, so few of its entries displace another. */
static size_t select_batch(const struct directory *d, const char *from, struct child ret[BATCH + 1])
{
	size_t count = 0;
	struct child c;

	for (size_t i = 0; i < d->count; i++) {
		child_init(&c, d->items[i].record);
		if (c.record->type == VFS_SYMLINK || strcmp(c.name, from) < 0)
			continue;
		size_t at = count;
		for (; at && strcmp(ret[at - 1].name, c.name) > 0; at--)
			ret[at] = ret[at - 1];
		ret[at] = c;
		count += count < BATCH;
	}
	return count;
}

static int add_children(const struct directory *d, const char *dir, const char *from, struct key_page *page)
{
	struct child batch[BATCH + 1];
	char key[KEY_BYTES], next[sizeof batch->name + 1];
	struct object_facts facts;

	for (int r = 0;; from = next) {
		size_t count = select_batch(d, from, batch);
		for (size_t i = 0; !r && i < count; i++) {
			const struct vfs_attr e = vfs_record_attr(batch[i].record);
			object_facts_of(&e, &facts);
			if (snprintf(key, sizeof key, "%s%s", dir, batch[i].name) >= (int)sizeof key)
				return -ENAMETOOLONG;
			r = key_page_add(page, key, e.type == VFS_DIR ? NULL : &facts);
		}
		if (r || count < BATCH)
			return r;
		(void)snprintf(next, sizeof next, "%s\1", batch[BATCH - 1].name);
	}
}

int live_keys_list(void *version, const char *dir, const char *from, struct key_page *page, struct err *err)
{
	struct open_version *v = version;
	struct live_listing *listing;
	struct object_facts facts;
	struct vfs_entry entry;
	char path[KEY_BYTES] = "";

	if (*dir && vfs_key_to_path(dir, strlen(dir) - 1, false, path))
		return 0;
	int r = list_path(v, path, &listing, err);
	if (r)
		return r;
	if (listing->entries.count || !*dir || *from) {
		r = add_children(&listing->entries, dir, from, page);
	} else if ((r = live_keys_find(v, dir, &entry, err)) == 0) {
		object_facts_of(&entry.e, &facts);
		r = key_page_add(page, dir, &facts);
	}
	vfs_live_release(v->live, listing);
	return r == -ENOENT ? 0 : r;
}
