/*
 * Brings back a prefix whose last known key was deleted through Larder, if someone else has keys below it.
 *
 * Until the deletions reach the store, its listing of the parent directory shows the prefix either way.
 */
#include <string.h>

#include "cache-node/sync/incomplete.h"
#include "cache-node/vfs/discover.h"
#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"

struct comparison {
	struct directory pending, stored; /* keys below the prefix, without the slash of a marker */
	char *last;                       /* owned */
};

/* For CLEANUP(comparison). */
static void cleanup_comparison(struct comparison *c)
{
	directory_done(&c->pending);
	directory_done(&c->stored);
	(void)mem_free(c->last);
}

static int add_key(struct directory *keys, const char *path)
{
	char key[NS_PATH_MAX + 1];

	if (store_key_of(path, key, NULL) != 0)
		return 0;
	return directory_add(keys,
			     &(struct vfs_attr){.type = VFS_FILE, .path = key, .path_len = strlen(key)});
}

static int collect_pending(struct volume *v, char *path, struct directory *ret)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int r;

	do {
		CLEANUP(ns_reply_free) NsReply *before = TAKE(page);
		NsRequest q = {NS_REQUEST(PENDING), .path = path};
		if (before)
			q.cursor = before->cursor;
		r = volume_send(v, NULL, q, &page);
		for (size_t i = 0; !r && i < page->n_changes; i++)
			r = add_key(ret, page->changes[i]->path);
	} while (!r && page->more);
	directory_sort(ret);
	return r;
}

/* 1 if a key in @range is neither in @c->pending nor in a previous copy, else 0 or -errno. */
static int find_other_key(struct volume *v, const struct discovery *how, const struct discover_range *range,
			  struct comparison *c, bool *ret_has_copy)
{
	struct err err = {0};

	directory_done(&c->stored);
	c->stored = (struct directory){};
	c->last = mem_free(c->last);
	int r = discover_keys(how, range, &c->stored, &c->last, &err);

	if (r)
		return volume_fail(v, "cannot list a directory of the store", err_words(&err, r));
	for (size_t i = 0; i < c->stored.count; i++) {
		const struct vfs_attr e = vfs_record_attr(c->stored.items[i].record);

		if (incomplete_is_in_copy(e.path, e.path_len, true))
			*ret_has_copy = true;
		else if (!directory_find(&c->pending, e.path, e.path_len))
			return 1;
	}
	return 0;
}

/* 1 if the store has a key below the directory @path that has no pending change, else 0 or -errno. The changes are read first, so
 * that a deletion that ends meanwhile is in neither set or only in theirs. */
static int has_other_keys(struct volume *v, const struct discovery *how, char *path)
{
	CLEANUP(comparison) struct comparison c = {0};
	char key[NS_PATH_MAX + 1];
	bool has_copy = false;

	if (store_key_of(path, key, NULL) != 0)
		return 0;
	CLEANUP(free_str) char *prefix = mem_printf("%s/", key);
	CLEANUP(free_str) char *after_copy = mem_printf("%s/" NS_PREVIOUS_PREFIX "%c", key, '/' + 1);
	int r = prefix && after_copy ? collect_pending(v, path, &c.pending) : -ENOMEM;
	struct discover_range range = {prefix, "", false, c.pending.count + 1};

	if (r || (r = find_other_key(v, how, &range, &c, &has_copy)) != 0 || !has_copy || !c.last)
		return r;
	range.after = after_copy;
	return find_other_key(v, how, &range, &c, &has_copy);
}

int import_deleted_prefix(struct volume *v, const NsRequest *import, NsInode *listed)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	const struct discovery how = import_discovery(v, true);
	if (!discover_can_seek(how.dataset, how.config))
		return 0;
	CLEANUP(free_str) char *path = mem_printf("%s%s/", import->path, listed->name);
	int r = path ? has_other_keys(v, &how, path) : -ENOMEM;
	if (r <= 0)
		return r;
	return volume_send(v, NULL,
			   (NsRequest){NS_REQUEST(IMPORT), .inode = import->inode, .path = import->path,
				       .time_ns = import->time_ns, .entries = &listed, .n_entries = 1,
				       .one_name = true, .has_other_keys = true},
			   &reply);
}
