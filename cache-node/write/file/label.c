/*
 * Makes the labels of blobs, and keeps track of the path of a file that is being written for them.
 * The masters send no paths for Scratch, nor with a read lease, so the path is then put together from the directories that
 * this node has in memory.
 */
#include <stdio.h>
#include <string.h>

#include "cache-node/write/file/private.h"
#include "common/base/mem.h"

#define UNKNOWN "..." /* the directories that are not in memory, or do not fit */

static NsReply *find_in_memory(struct volume *v, uint64_t dir)
{
	NsReply *found = lease_cache_inode(volume_cache(v), dir, false);

	if (!found)
		found = delegation_inode(v, dir);
	return found ? found : lease_cache_last_inode(volume_cache(v), dir);
}

/* Returns the path of @n, which lies at the end of @buffer. */
static const char *guess_path(struct volume *v, const NsInode *n, char buffer[NS_PATH_MAX + 1])
{
	CLEANUP(ns_reply_free) NsReply *dir = NULL;
	char *start = buffer + NS_PATH_MAX;

	*start = '\0';
	while (n && n->parent && strlen(n->name) + sizeof UNKNOWN <= (size_t)(start - buffer)) {
		size_t len = strlen(n->name);
		uint64_t parent = n->parent;

		start = memcpy(start - len, n->name, len);
		if (parent == NS_ROOT)
			return start;
		*--start = '/';
		(void)ns_reply_free(dir);
		dir = find_in_memory(v, parent);
		n = dir ? dir->inode : NULL;
	}
	return memcpy(start - (sizeof UNKNOWN - 1), UNKNOWN, sizeof UNKNOWN - 1);
}

void volume_file_note_path(struct volume_file *f, const char *path)
{
	LOCK_GUARD(&f->lock);
	(void)mem_free(f->path);
	f->path = mem_strdup(path);
}

void file_note_rename(struct volume *v, const NsReply *reply)
{
	CLEANUP(file_put)
	struct volume_file *f = reply->inode ? file_get(v, ns_file_id(reply->inode), false) : NULL;
	char buffer[NS_PATH_MAX + 1];

	if (f && f->users)
		volume_file_note_path(f,
				      *reply->to_path ? reply->to_path : guess_path(v, reply->inode, buffer));
}

/* A reference to the content of @f if its path is not known; else NULL. */
static struct content *content_without_path(struct volume_file *f)
{
	LOCK_GUARD(&f->lock);
	return f->path || !f->content ? NULL : content_ref(f->content);
}

void file_label(struct volume_file *f, struct blob_id id, struct blob_label *ret)
{
	CLEANUP(content_unref) struct content *c = content_without_path(f);
	char buffer[NS_PATH_MAX + 1], text[LABEL_PATH_MAX + 1];
	const char *guess = c ? guess_path(f->volume, c->reply->inode, buffer) : UNKNOWN;
	const char *dataset = node_dataset_name(f->volume->dataset);

	LOCK_GUARD(&f->lock);
	if (!f->path && strncmp(guess, UNKNOWN, strlen(UNKNOWN)) != 0)
		f->path = mem_strdup(guess); /* the directories may leave the cache while it is written */
	const char *path = f->path ? f->path : guess;
	size_t len = strlen(path), room = LABEL_PATH_MAX - strlen(dataset) - strlen(":/");
	size_t cut = len > room ? len - room + strlen(UNKNOWN) : 0;

	(void)snprintf(text, sizeof text, "%s:/%s%s", dataset, cut ? UNKNOWN : "", path + cut);
	const struct extents e = f->content ? file_merged_extents(f, f->content) : (struct extents){0};

	label_encode(&(struct labeled_file){text, f->size, f->sequence, e.items ? &e : NULL}, id, ret);
	(void)mem_free(e.items);
}
