#include "cache-node/vfs/keys.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"

#define PIECE     "%~c/" /* a component of over 255 bytes is listed in its pieces, as mounts show it */
#define KEY_BYTES (VFS_PATH_MAX + 2)

struct escaped_key {
	char *key;
	uint64_t ref;
};

static bool is_object(const struct vfs_attr *e)
{
	return e->type != VFS_DIR || (e->ref != VFS_ROOT && e->end == e->ref + 1);
}

/* The text by which a tree is sorted: the path, with a slash after a directory's. */
static const char *sort_key(const struct vfs_attr *e, char buf[KEY_BYTES])
{
	if (e->type != VFS_DIR)
		return e->path;
	(void)snprintf(buf, KEY_BYTES, "%s/", e->path);
	return buf;
}

void vfs_keys_init(struct vfs_keys *k, struct vfs_tree *tree)
{
	*k = (struct vfs_keys){.tree = tree};
	(void)pthread_mutex_init(&k->lock, NULL);
}

static void drop_index(struct vfs_keys *k)
{
	while (k->escaped_count)
		(void)mem_free(k->escaped[--k->escaped_count].key);
	k->escaped = mem_free(k->escaped);
}

void vfs_keys_done(struct vfs_keys *k)
{
	drop_index(k);
	k->tree = vfs_tree_close(k->tree);
	(void)pthread_mutex_destroy(&k->lock);
}

static int resolve(struct vfs_keys *k, const char *key, size_t len, bool beside, struct vfs_entry *ret)
{
	char path[VFS_PATH_MAX + 1];

	int r = name_of_key(key, len, beside, path, &len) ? -ENOENT : vfs_resolve(k->tree, path, len, ret);
	return r == -ENOTDIR ? -ENOENT : r;
}

int vfs_keys_find(struct vfs_keys *k, const char *key, struct vfs_entry *ret)
{
	size_t len = strlen(key);

	int r = resolve(k, key, len, false, ret);
	if (!r && ret->e.type == VFS_DIR)
		r = resolve(k, key, len, true, ret);
	if (r != -ENOENT || !len || key[len - 1] != '/')
		return r || ret->e.type != VFS_DIR ? r : -ENOENT;
	r = resolve(k, key, len - 1, false, ret);
	return r || (ret->e.type == VFS_DIR && is_object(&ret->e)) ? r : -ENOENT;
}

static int index_entry(void *ctx, const struct vfs_attr *e)
{
	struct vfs_keys *k = ctx;
	char key[KEY_BYTES];
	size_t len, n = k->escaped_count;
	bool beside;

	if (!is_object(e) || !name_is_marked(e->path, e->path_len))
		return 0;
	bool decoded = name_to_key(e->path, e->path_len, key, &len, &beside) == 0;
	struct escaped_key *all = n & (n - 1) ? k->escaped : mem_resize(k->escaped, 2 * n + 1, sizeof *all);
	if (!all)
		return -ENOMEM;
	k->escaped = all;
	all[k->escaped_count++] = (struct escaped_key){
		mem_printf("%s%s", decoded ? key : e->path, e->type == VFS_DIR ? "/" : ""), e->ref};
	return all[n].key ? 0 : -ENOMEM;
}

static int compare_escaped(const void *a, const void *b)
{
	return strcmp(((const struct escaped_key *)a)->key, ((const struct escaped_key *)b)->key);
}

static int build_index(struct vfs_keys *k)
{
	LOCK_GUARD(&k->lock);
	if (k->indexed)
		return 0;
	int r = vfs_walk(k->tree, VFS_ROOT, UINT64_MAX, index_entry, k);
	if (r)
		drop_index(k);
	if (k->escaped_count)
		qsort(k->escaped, k->escaped_count, sizeof *k->escaped, compare_escaped);
	k->indexed = !r;
	return r;
}

struct scan {
	struct vfs_keys *keys;
	vfs_key_fn *visit;
	void *ctx;
	size_t next; /* in the index */
	struct vfs_entry *entry;
};

/* Visits the escaped keys before @key; with NULL, all that are left. */
static int merge_escaped(struct scan *s, const char *key)
{
	int r = 0;

	for (; !r && s->next < s->keys->escaped_count; s->next++) {
		const struct escaped_key *x = &s->keys->escaped[s->next];
		if (key && strcmp(x->key, key) > 0)
			break;
		r = vfs_getattr(s->keys->tree, x->ref, s->entry);
		if (!r)
			r = s->visit(s->ctx, x->key, &s->entry->e);
	}
	return r;
}

static int scan_entry(void *ctx, const struct vfs_attr *e)
{
	struct scan *s = ctx;
	char buf[KEY_BYTES];

	if (!is_object(e) || (s->keys->escaped_count && name_is_marked(e->path, e->path_len)))
		return 0;
	const char *key = sort_key(e, buf);
	int r = merge_escaped(s, key);
	return r ? r : s->visit(s->ctx, key, e);
}

int vfs_keys_scan(struct vfs_keys *k, const char *from, vfs_key_fn *visit, void *ctx)
{
	struct vfs_entry entry;
	struct scan s = {k, visit, ctx, 0, &entry};
	struct vfs_stats stats;
	uint64_t first = VFS_ROOT + 1;
	char buf[KEY_BYTES];

	int r = build_index(k);
	vfs_statfs(k->tree, &stats);
	for (uint64_t end = stats.entries; !r && first < end;) {
		uint64_t middle = first + (end - first) / 2;
		r = vfs_getattr(k->tree, middle, &entry);
		if (!r && strcmp(sort_key(&entry.e, buf), from) < 0)
			first = middle + 1;
		else
			end = middle;
	}
	for (size_t end = r ? 0 : k->escaped_count; s.next < end;) {
		size_t middle = s.next + (end - s.next) / 2;
		if (strcmp(k->escaped[middle].key, from) < 0)
			s.next = middle + 1;
		else
			end = middle;
	}
	if (!r)
		r = vfs_walk(k->tree, first, UINT64_MAX, scan_entry, &s);
	return r ? r : merge_escaped(&s, NULL);
}

int vfs_key_to_path(const char *key, size_t len, bool beside, char ret[VFS_PATH_MAX + 1])
{
	if (len > VFS_PATH_MAX)
		return -ENOENT;
	if (!strstr(key, PIECE))
		return name_of_key(key, len, beside, ret, &len) ? -ENOENT : 0;
	*(char *)mempcpy(ret, key, len) = 0;
	for (size_t at = 0, n; at <= len; at += n + 1) {
		n = strcspn(ret + at, "/");
		if (n > VFS_NAME_MAX || (n <= 2 && strspn(ret + at, ".") == n))
			return -ENOENT;
	}
	return 0;
}

bool vfs_key_is_path(const char *key, size_t len)
{
	return name_is_plain(key, len);
}

size_t vfs_key_component(const char *name, size_t len, char ret[VFS_NAME_MAX + 1])
{
	size_t decoded;
	bool beside;

	if (name_is_marked(name, len) && name_to_key(name, len, ret, &decoded, &beside) == 0)
		return decoded;
	memcpy(ret, name, len);
	return len;
}
