/*
 * Keeps the promise of a Cache volume that a file is whole or absent: one that cannot be read is unlinked before it is opened.
 */
#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/write/file/private.h"
#include "common/base/mem.h"

#define ATTEMPTS          8            /* each fails only if the file is rewritten meanwhile */
#define FETCHED_FILE_MAX  (512u << 10) /* beside the transfer of a larger file, a probe costs little */
#define FETCHED_BYTES_MAX (16u << 20)  /* of all open files */

static bool writer_is_lost(struct volume *v, const NsLease *lease)
{
	return strcmp(lease->node, volume_node(v)) == 0 ? lease->boot != v->all->boot
							: losses_node_is_lost(v, lease->node);
}

/* Probes a small file of another node by reading it, which saves its reader the second request. */
static int fetch(struct content *c)
{
	const struct extent *x = c->extents.items;
	_Atomic size_t *total = &c->volume->all->fetched_bytes;
	CLEANUP(mem_free)
	void *bytes = (*total += x->length) <= FETCHED_BYTES_MAX ? mem_alloc(x->length) : NULL;
	int r = replicas_probe_evictable(c->volume, &c->holder, x, bytes);

	if (!r && bytes && atomic_compare_exchange_strong(&c->fetched, &(uint8_t *){NULL}, bytes))
		bytes = NULL;
	else
		*total -= x->length;
	return r;
}

void content_free_fetched(struct content *c)
{
	if (c->fetched)
		c->volume->all->fetched_bytes -= c->extents.items->length;
	(void)mem_free(c->fetched);
}

/* Returns as replicas_probe() does. */
static int probe(struct content *c, bool will_read)
{
	int r = c->reply->lease && writer_is_lost(c->volume, c->reply->lease) ? -ENODATA : 0;

	if (!c->holder)
		c->holder = replicas_find_maker(c->volume, c->reply->inode);
	if (!r && will_read && c->holder && !c->fetched && c->extents.count == 1 &&
	    c->extents.items->blob.lease && c->extents.items->length <= FETCHED_FILE_MAX)
		return fetch(c);
	for (size_t i = 0; !r && i < c->extents.count; i++) {
		const struct extent *x = &c->extents.items[i];

		if (x->blob.lease && (!i || blob_id_compare(&x->blob, &x[-1].blob) != 0))
			r = replicas_probe_evictable(c->volume, &c->holder, x, NULL);
	}
	return r;
}

bool content_drop_if_lost(const struct content *c, int *result)
{
	if (!volume_evicts(c->volume) || !replicas_lack_data(*result))
		return false;
	*result = losses_drop_file(c->volume, c->reply->inode);
	return true;
}

int file_require_finished(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	CLEANUP(ns_reply_free) NsReply *now = NULL;

	if (!c->reply->inode->unfinished)
		return 0;
	(void)pthread_mutex_lock(&f->lock);
	bool is_written_here = f->writers != 0;
	(void)pthread_mutex_unlock(&f->lock);
	if (is_written_here)
		return 0;
	int r = volume_send(f->volume, NULL, (NsRequest){NS_REQUEST(CONTENT), .inode = f->id}, &now);

	if (r || !now->inode->unfinished)
		return r ? r : file_refresh(f);
	/* The file of a lost writer is unlinked by the next check. */
	return now->lease && strcmp(now->lease->node, volume_node(f->volume)) != 0 &&
			       !writer_is_lost(f->volume, now->lease)
		       ? -ENOENT
		       : 0;
}

int file_require_whole(struct volume_file *f, bool will_read)
{
	for (int attempt = 0; attempt < ATTEMPTS; attempt++) {
		CLEANUP(content_unref) struct content *c = file_content(f);
		int r = probe(c, will_read);
		bool is_lost = content_drop_if_lost(c, &r);

		if (is_lost ? r != 0 : r != -ESTALE)
			return r;
		if ((r = file_refresh(f)) != 0)
			return r;
		CLEANUP(content_unref) struct content *now = file_content(f);
		if (!now->reply->inode->parent)
			return -ESTALE;
		if (!now->reply->inode->size) /* a lock file stays */
			return 0;
	}
	return -ESTALE;
}

bool volume_file_is_evictable(struct volume_file *f)
{
	return volume_evicts(f->volume);
}

bool volume_has_cache_mode(const struct volume *v)
{
	return volume_evicts(v);
}
