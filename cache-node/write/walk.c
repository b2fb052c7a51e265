#include "cache-node/write/walk.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/volumes.h"
#include "cache-node/write/walks.h"
#include "common/base/mem.h"

static_assert(NS_PATH_MAX == MANIFEST_PATH_MAX, "an entry holds any path");

/* A directory that is being listed. */
struct level {
	struct level *parent;
	uint64_t dir;
	size_t path_len, next;
	NsReply *page; /* owned; NULL before the first */
};

struct walker {
	struct volume *volume;
	struct volume_walks *walks;
	bool reads_modes;
	walk_visit_fn *visit;
	void *ctx;
	struct level *top;
	char path[NS_PATH_MAX + 1];
};

static int enter(struct walker *w, const NsInode *n)
{
	int r = w->visit(w->ctx, w->path, n);

	if (r >= 0 && w->reads_modes && w->top && (r == WALK_DESCEND || !S_ISDIR(n->mode))) {
		CLEANUP(ns_reply_free) NsReply *found = NULL;
		int result = volume_walks_lookup(w->walks, w->top->dir, n->name, &found);

		if (result && result != -ENOENT && result != -ESTALE)
			return result;
	}
	if (r != WALK_DESCEND || !S_ISDIR(n->mode))
		return MIN(r, 0);
	uint64_t dir;
	r = volume_entry_id(w->volume, n, &dir);
	if (r)
		return r == -ENOENT ? 0 : r;
	struct level *l = mem_alloc(sizeof *l);
	if (!l)
		return -ENOMEM;
	*l = (struct level){.parent = w->top, .dir = dir, .path_len = strlen(w->path)};
	w->top = l;
	return 0;
}

static void leave(struct walker *w)
{
	struct level *l = w->top;

	w->top = l->parent;
	(void)ns_reply_free(l->page);
	(void)mem_free(l);
}

/* -ENOENT after the last page, or if the directory was removed. */
static int next_page(struct walker *w, struct level *l)
{
	char from[VOLUME_CURSOR_BYTES] = "";

	if (l->page && !volume_list_next(l->page, from))
		return -ENOENT;
	l->page = ns_reply_free(l->page);
	l->next = 0;
	int r = volume_walks_list(w->walks, l->dir, from, &l->page);

	return r ? r : volume_list_require_whole(w->volume, l->page);
}

static int step(struct walker *w)
{
	struct level *l = w->top;
	size_t room = sizeof w->path - l->path_len;

	if (l->page && l->next < l->page->n_entries) {
		const NsInode *n = l->page->entries[l->next++];
		int len = snprintf(w->path + l->path_len, room, "%s%s", l->path_len ? "/" : "", n->name);
		return (size_t)len < room ? enter(w, n) : -ENAMETOOLONG;
	}
	w->path[l->path_len] = '\0';
	int r = next_page(w, l);
	if (r != -ENOENT)
		return r;
	leave(w);
	return 0;
}

int volume_walk(struct volume *v, ProtobufCBinaryData path, bool reads_modes, walk_visit_fn *visit, void *ctx,
		struct err *err)
{
	static const uint8_t any_key[16]; /* it then gets leases for its lookups, as a mount does */
	CLEANUP(volume_walks_free)
	struct volume_walks *walks = volume_walks_new(v, reads_modes ? any_key : NULL);
	struct walker w = {
		.volume = v, .walks = walks, .reads_modes = reads_modes, .visit = visit, .ctx = ctx};
	const char *dataset = node_dataset_name(v->dataset);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (path.len)
		memcpy(w.path, path.data, MIN(path.len, sizeof w.path - 1));
	int r = strlen(w.path) == path.len ? volume_lookup(v, NS_ROOT, w.path, &found) : -ENOENT;
	if (r == -ENOENT || r == -ENOTDIR || r == -EINVAL || r == -ENAMETOOLONG)
		return err_set(err, -ENOENT, "there is no \"%.200s\" in %s", w.path, dataset);
	if (!r)
		r = walks ? enter(&w, found->inode) : -ENOMEM;
	while (!r && w.top)
		r = step(&w);
	while (w.top)
		leave(&w);
	return r ? err_set(err, r, "%s:/%.200s: %s%s", dataset, w.path, err_text(r),
			   r == -EIO ? "; see the node's log" : "")
		 : 0;
}

struct node_dataset *volume_dataset(const struct volume *v)
{
	return v->dataset;
}

int walk_object_entry(const char *path, const NsInode *n, struct manifest_found *ret)
{
	(void)snprintf(ret->path, sizeof ret->path, "%s", path);
	ret->key[0] = '\0';
	ret->e = (struct manifest_entry){
		.type = MANIFEST_FILE, .path = ret->path, .path_len = strlen(ret->path), .key = ret->key};
	if (!n->object || !S_ISREG(n->mode))
		return 0;
	int r = store_key_of(n->object->path, ret->key, NULL);
	ret->e.key_len = r ? 0 : strlen(ret->key);
	ret->e.size = n->object->size;
	ret->e.validator = ns_validator(n->object);
	return r;
}

bool walk_is_staged(const NsInode *n)
{
	return S_ISREG(n->mode) && (!n->whole || n->size != (n->object ? n->object->size : 0));
}

bool walk_visit_object(struct volume *v, uint64_t inode, vfs_record_visit_fn *visit, void *ctx)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	struct manifest_found object = {0};
	uint64_t config;

	if (!node_dataset_current_spec(v->dataset, &config)->source_count ||
	    volume_lookup(v, inode, "", &found) != 0)
		return false;
	const NsInode *n = found->inode;
	if (walk_object_entry(n->object ? n->object->path : n->name, n, &object) != 0)
		return false;
	CLEANUP(vfs_record_free)
	struct vfs_record *record = vfs_record_new(&(struct vfs_attr){.type = VFS_FILE,
								      .size = n->whole ? object.e.size : 0,
								      .validator = object.e.validator,
								      .path = object.path,
								      .path_len = object.e.path_len,
								      .key = object.key,
								      .key_len = object.e.key_len});
	return record && visit(ctx, record, config);
}
