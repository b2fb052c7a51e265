/*
 * A writable dataset seen as keys. A directory is the key "name/" if it was created explicitly or is empty.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/internal.h"
#include "common/base/bytes.h"

#define FIRST_PAGE 32 /* entries; a recursive listing leaves at the first subdirectory */

void inode_facts_of(const NsInode *n, struct object_facts *ret)
{
	const uint64_t identity[] = {n->id, n->version};
	struct vfs_attr e = {.type = S_ISREG(n->mode) && n->size ? VFS_FILE : VFS_DIR,
			     .size = n->size,
			     .mtime_ns = n->mtime,
			     .key = (const char *)identity,
			     .key_len = sizeof identity};

	if (n->object && !n->version) { /* imported, and not written since */
		e.validator = ns_validator(n->object);
		e.key = n->object->path;
		e.key_len = strlen(e.key);
	}
	object_facts_of(&e, ret);
	if (n->headers && *n->headers->etag)
		(void)snprintf(ret->etag, sizeof ret->etag, "%s", n->headers->etag);
}

bool key_to_path(const char *key, char ret[KEY_BYTES])
{
	size_t len = strnlen(key, KEY_BYTES - 1);
	bool marker = len > 1 && key[len - 1] == '/';

	*(char *)mempcpy(ret, key, len - marker) = 0;
	return marker;
}

bool key_is_absent(int error)
{
	return error == -ENOENT || error == -ENOTDIR || error == -EISDIR || error == -EINVAL ||
	       error == -ENAMETOOLONG;
}

static int find_inode(struct volume *v, const char *key, NsReply **ret)
{
	char path[KEY_BYTES];
	uint32_t type = key_to_path(key, path) ? S_IFDIR : S_IFREG;

	int r = volume_lookup(v, NS_ROOT, path, ret);
	if (key_is_absent(r) || (!r && ((*ret)->inode->mode & S_IFMT) != type))
		return -ENOENT;
	if (r || type == S_IFREG || (*ret)->inode->listed_ns)
		return r;
	uint64_t id = (*ret)->inode->id;
	*ret = ns_reply_free(*ret);
	return volume_list(v, id, "", 1, ret); /* tells whether it is empty */
}

static bool is_marker(const NsInode *dir)
{
	return !dir->implicit || !dir->entries;
}

int volume_keys_find(struct volume *v, const char *key, NsReply **ret)
{
	int r = find_inode(v, key, ret);

	return r || S_ISREG((*ret)->inode->mode) || is_marker((*ret)->inode) ? r : -ENOENT;
}

int volume_each(struct volume *v, uint64_t dir, const char *from, inode_visitor *visit, void *ctx)
{
	char next[NS_NAME_MAX + 3];

	for (uint32_t count = FIRST_PAGE;; count = 0, from = next) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;
		int r = volume_list(v, dir, from, count, &page);
		for (size_t i = 0; !r && i < page->n_entries; i++)
			r = visit(ctx, page->entries[i]);
		if (r || !page->more)
			return r;
		volume_list_after(page->entries[page->n_entries - 1], next);
	}
}

struct walk {
	struct key_page *page;
	const char *dir;
};

static int add_entry(void *ctx, const NsInode *n)
{
	const struct walk *w = ctx;
	struct object_facts facts;
	char key[KEY_BYTES];

	if (snprintf(key, sizeof key, "%s%s%s", w->dir, n->name, S_ISDIR(n->mode) ? "/" : "") >=
	    (int)sizeof key)
		return -ENAMETOOLONG;
	if (!S_ISREG(n->mode))
		return S_ISDIR(n->mode) ? key_page_add(w->page, key, NULL) : 0;
	inode_facts_of(n, &facts);
	return key_page_add(w->page, key, &facts);
}

int volume_keys_list(void *volume, const char *dir, const char *from, struct key_page *page, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	struct object_facts facts;

	(void)err;
	int r = *dir ? find_inode(volume, dir, &found) : 0;
	if (!r && found && !*from && is_marker(found->inode)) {
		inode_facts_of(found->inode, &facts);
		r = key_page_add(page, dir, &facts);
	}
	if (!r)
		r = volume_each(volume, found ? found->inode->id : NS_ROOT, from, add_entry,
				&(struct walk){page, dir});
	return r == -ENOENT ? 0 : r;
}
