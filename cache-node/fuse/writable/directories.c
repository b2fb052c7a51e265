/*
 * Directory listings. A handle keeps a copy of the names in the order of their hashes, which are the readdir cookies. So a listing
 * continues in a newer copy, or in another worker, without losing or repeating a name.
 */
#include <dirent.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/mem.h"

struct rw_listing {
	struct fuse_dirent **entries; /* owned */
	size_t count;
};

struct rw_listing *rw_listing_free(struct rw_listing *l)
{
	if (!l)
		return NULL;
	while (l->count)
		(void)mem_free(l->entries[--l->count]);
	(void)mem_free(l->entries);
	return mem_free(l);
}
DEFINE_CLEANUP(struct rw_listing *, rw_listing_free)

static bool add_entry(struct rw_listing *l, const char *name, uint64_t inode, uint32_t mode, uint64_t cookie)
{
	size_t len = strlen(name);
	struct fuse_dirent *e = mem_calloc(1, FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET + len));

	if (!e)
		return false;
	*e = (struct fuse_dirent){
		.ino = inode, .off = cookie, .namelen = (uint32_t)len, .type = IFTODT(mode)};
	memcpy(e->name, name, len);
	l->entries[l->count++] = e;
	return true;
}

static int add_page(struct rw_session *s, struct rw_listing *l, const NsReply *page)
{
	struct fuse_dirent **entries =
		mem_resize(l->entries, l->count + page->n_entries + 2, sizeof *entries);

	if (!entries)
		return -ENOMEM;
	l->entries = entries;
	bool ok = l->count || (add_entry(l, ".", page->inode->id, S_IFDIR, 1) &&
			       add_entry(l, "..", MAX(page->inode->parent, NS_ROOT), S_IFDIR, 2));
	for (size_t i = 0; ok && i < page->n_entries; i++) {
		const NsInode *n = page->entries[i];
		ok = add_entry(l, n->name, ns_file_id(n), n->mode,
			       3 + (siphash24(s->shm.h->session, n->name, strlen(n->name)) >> 2));
	}
	return ok ? 0 : -ENOMEM;
}

static int by_cookie(const void *a, const void *b)
{
	uint64_t x = (*(struct fuse_dirent *const *)a)->off, y = (*(struct fuse_dirent *const *)b)->off;

	return (x > y) - (x < y);
}

static int fill_listing(struct rw_session *s, uint64_t dir, struct rw_listing *l)
{
	char from[NS_NAME_MAX + 3] = "";

	for (bool more = true; more;) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;
		int r = volume_list_for_lookups(s->volume, dir, from, &page);
		if (!r)
			r = add_page(s, l, page);
		if (r)
			return r;
		more = page->more;
		if (more)
			volume_list_after(page->entries[page->n_entries - 1], from);
	}
	qsort(l->entries, l->count, sizeof *l->entries, by_cookie);
	next_files_listed(s->next_files, dir, l->entries, l->count);
	return 0;
}

static size_t first_after(const struct rw_listing *l, uint64_t cookie)
{
	size_t first = 0;

	for (size_t step = l->count; step; step /= 2)
		while (first + step <= l->count && l->entries[first + step - 1]->off <= cookie)
			first += step;
	return first;
}

int rw_opendir(struct rw_request *r)
{
	return rw_handle_open(r, r->inode, NULL, false, 0);
}

/* The listing is taken out of the handle meanwhile, because a repeated request may run beside the next one. */
int rw_readdir(struct rw_request *r)
{
	const struct fuse_read_in *in = r->arg;
	CLEANUP(rw_listing_free) struct rw_listing *l = atomic_exchange(&r->open->listing, NULL);

	if (!l || !in->offset) {
		(void)rw_listing_free(l);
		l = mem_calloc(1, sizeof *l);
		int result = l ? fill_listing(r->session, r->inode, l) : -ENOMEM;
		if (result)
			return result;
	}
	if (!rw_reply_large(r))
		return -ENOMEM;
	for (size_t i = first_after(l, in->offset); i < l->count; i++) {
		size_t len = FUSE_DIRENT_SIZE(l->entries[i]);
		if (r->reply_len + len > MIN(in->size, VOLUME_IO_MAX))
			break;
		memcpy(r->large_reply + r->reply_len, l->entries[i], len);
		r->reply_len += len;
	}
	(void)rw_listing_free(atomic_exchange(&r->open->listing, TAKE(l)));
	return 0;
}
