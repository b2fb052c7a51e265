/*
 * Conditions are tested here, and the masters make sure that the files that passed are still the same.
 */
#include "cache-node/tree/rename.h"

#include <errno.h>

#include "cache-node/tree/backend.h"
#include "cache-node/write/direct.h"
#include "cache-node/write/key_rename.h"

/* A failed condition expects this file, so that the request is still sent: only the masters know whether it is a repetition. */
#define NO_INODE UINT64_MAX

/* Sets the id and version that @key must have. 1 if it has to be absent instead, else 0 or -errno. */
static int test_key(struct file_tree *t, const char *key, tree_test_fn *passes, void *ctx, bool may_be_absent,
		    NsInode *ret)
{
	struct tree_entry found = {0};

	int r = tree_find_object(t, key, 0, &found, NULL);
	ret->id = !r && passes(ctx, &found.a) ? found.a.inode : NO_INODE;
	ret->version = r ? 0 : found.a.record->version;
	tree_entry_done(&found);
	return r == -ENOENT ? may_be_absent && passes(ctx, NULL) : r;
}

/* The rename reports a path that cannot be a file. */
static int refresh(struct file_tree *t, const char *key, bool is_target, struct err *err)
{
	int r = volume_refresh_key(t->volume, key, is_target, err);

	return volume_lacks_path(r) ? 0 : r;
}

int tree_rename(struct file_tree *t, const struct tree_rename *q, struct err *err)
{
	char from[TREE_KEY_BYTES], to[TREE_KEY_BYTES];
	bool is_directory = volume_path_of_key(q->from, from);
	bool has_tests = q->source_passes || q->target_passes;
	NsInode source = {NS_INIT(inode)}, target = {NS_INIT(inode)};
	struct key_rename c = {.from = from,
			       .to = to,
			       .source = &source,
			       .if_absent = q->if_absent,
			       .keeps_parent = q->as_file_system,
			       .token = q->token,
			       .fingerprint = q->fingerprint};

	(void)volume_path_of_key(q->to, to);
	source.mode = is_directory ? S_IFDIR : q->as_file_system && !has_tests ? 0 : S_IFREG;
	c.store_decides = source.mode == S_IFREG && (has_tests || q->if_absent) &&
			  volume_store_decides(t->volume, true);

	int r = c.store_decides ? refresh(t, from, false, err) : 0;
	if (!r && c.store_decides)
		r = refresh(t, to, true, err);
	if (!r && q->source_passes)
		r = test_key(t, from, q->source_passes, q->ctx, false, &source);
	if (!r && q->target_passes) {
		r = test_key(t, to, q->target_passes, q->ctx, true, &target);
		c.if_absent |= r > 0;
		c.target = r ? NULL : &target;
	}
	return r < 0 ? r : volume_rename_key(t->volume, &c);
}
