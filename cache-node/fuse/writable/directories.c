/*
 * Directory listings. The readdir cookie of a name is its hash.
 *
 * A handle keeps a copy of the names in the order of those hashes. So a listing continues in a newer copy, or in another worker,
 * without losing or repeating a name. A long directory is streamed in the order of names instead, and the handle keeps one page.
 * Another worker then has to search for the cookie from the start.
 */
#include <dirent.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/mem.h"

#define FIRST_HASHED   UINT64_C(3) /* after "." and ".." */
#define FIRST_STREAMED (FIRST_HASHED + (UINT64_C(1) << 62))

struct rw_listing {
	struct fuse_dirent **entries; /* owned */
	size_t count;
	bool streams, more;
	uint64_t previous;                /* while it streams: the last cookie before `entries` */
	char cursor[VOLUME_CURSOR_BYTES]; /* of the next page */
};

static void drop_entries(struct rw_listing *l)
{
	while (l->count)
		(void)mem_free(l->entries[--l->count]);
}

struct rw_listing *rw_listing_free(struct rw_listing *l)
{
	if (!l)
		return NULL;
	drop_entries(l);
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

/* A small object may turn out to be a symbolic link at its lookup. Programs trust a type, and call lstat if there is none. */
static uint32_t listed_mode(const struct volume *v, const NsInode *n)
{
	return volume_needs_rights(v, n) && !S_ISDIR(n->mode) && n->size && n->size <= NS_PATH_MAX ? 0
												   : n->mode;
}

static int add_page(struct rw_session *s, struct rw_listing *l, const NsReply *page)
{
	struct fuse_dirent **entries =
		mem_resize(l->entries, l->count + page->n_entries + 2, sizeof *entries);

	if (!entries)
		return -ENOMEM;
	l->entries = entries;
	bool ok = *l->cursor || (add_entry(l, ".", page->inode->id, S_IFDIR, 1) &&
				 add_entry(l, "..", MAX(page->inode->parent, NS_ROOT), S_IFDIR, 2));
	for (size_t i = 0; ok && i < page->n_entries; i++) {
		const NsInode *n = page->entries[i];
		uint64_t hash = siphash24(s->shm.h->session, n->name, strlen(n->name));
		ok = add_entry(l, n->name,
			       n->id ? ns_file_id(n) : ns_derived_id(n->parent, n->name, n->object),
			       listed_mode(s->volume, n),
			       l->streams ? FIRST_STREAMED + (hash >> 3) : FIRST_HASHED + (hash >> 2));
	}
	l->more = volume_list_next(page, l->cursor);
	return ok ? 0 : -ENOMEM;
}

static int add_next_page(struct rw_request *r, struct rw_listing *l)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int result = volume_walks_list(r->session->walks, r->inode, l->cursor, &page);

	return result ? result : add_page(r->session, l, page);
}

static int by_cookie(const void *a, const void *b)
{
	uint64_t x = (*(struct fuse_dirent *const *)a)->off, y = (*(struct fuse_dirent *const *)b)->off;

	return (x > y) - (x < y);
}

/* A listing that is resumed at @cookie keeps its kind. */
static int begin_listing(struct rw_request *r, struct rw_listing *l, uint64_t cookie)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	int result = volume_walks_list(r->session->walks, r->inode, "", &page);
	if (result)
		return result;
	l->streams = cookie < FIRST_HASHED ? volume_list_is_long(page) : cookie >= FIRST_STREAMED;
	result = add_page(r->session, l, page);
	while (!result && !l->streams && l->more)
		result = add_next_page(r, l);
	if (result || l->streams)
		return result;
	qsort(l->entries, l->count, sizeof *l->entries, by_cookie);
	next_files_listed(r->session->next_files, r->inode, l->entries, l->count);
	return 0;
}

/* The index of the entry that follows @cookie; SIZE_MAX if that is on another page. */
static size_t first_after(const struct rw_listing *l, uint64_t cookie)
{
	size_t first = 0;

	if (l->streams) {
		while (first < l->count && l->entries[first]->off != cookie)
			first++;
		return first < l->count ? first + 1 : cookie == l->previous ? 0 : SIZE_MAX;
	}
	for (size_t step = l->count; step; step /= 2)
		while (first + step <= l->count && l->entries[first + step - 1]->off <= cookie)
			first += step;
	return first;
}

/* Goes on to the page with the entry that follows @cookie. -ESTALE if the name of @cookie is gone. */
static int seek(struct rw_request *r, struct rw_listing *l, uint64_t cookie, size_t *ret)
{
	while ((*ret = first_after(l, cookie)) >= l->count && l->more) {
		if (l->count)
			l->previous = l->entries[l->count - 1]->off;
		drop_entries(l);
		int result = add_next_page(r, l);
		if (result)
			return result;
	}
	return *ret == SIZE_MAX ? -ESTALE : 0;
}

int rw_opendir(struct rw_request *r)
{
	return rw_handle_open(r, r->inode, NULL, false, 0);
}

/* What a lookup of @e would give now, if that needs no request. Else the node id is 0, and the kernel looks it up. */
static struct fuse_entry_out entry_of(struct rw_request *r, const struct fuse_dirent *e)
{
	struct volume *v = r->session->volume;
	char name[NS_NAME_MAX + 1];

	*(char *)mempcpy(name, e->name, MIN(e->namelen, NS_NAME_MAX)) = '\0';
	rw_node_id_prefetch(r->session, e->ino);
	kernel_cache_prefetch(r->session->kernel_cache, &(struct kernel_entry){.dir = r->inode, .name = name},
			      e->ino);
	CLEANUP(ns_reply_free)
	NsReply *found = e->off < FIRST_HASHED ? NULL : volume_lookup_cached(v, r->inode, name);
	if (!found || volume_needs_rights(v, found->inode) || ns_file_id(found->inode) != e->ino)
		return (struct fuse_entry_out){0};
	return rw_entry_of(r, name, found);
}

/* The listing is taken out of the handle meanwhile, because a repeated request may run beside the next one. */
int rw_readdir(struct rw_request *r)
{
	const struct fuse_read_in *in = r->arg;
	CLEANUP(rw_listing_free) struct rw_listing *l = atomic_exchange(&r->open->listing, NULL);
	size_t first;

	if (!l || !in->offset || first_after(l, in->offset) == SIZE_MAX) {
		(void)rw_listing_free(l);
		l = mem_calloc(1, sizeof *l);
		int result = l ? begin_listing(r, l, in->offset) : -ENOMEM;
		if (result)
			return result;
	}
	int result = seek(r, l, in->offset, &first);
	if (result || !rw_reply_large(r))
		return result ? result : -ENOMEM;
	size_t plus_len = r->in.opcode == FUSE_READDIRPLUS ? sizeof(struct fuse_entry_out) : 0;
	bool wants_attributes = plus_len && volume_walks_want_attributes(r->session->walks);
	for (size_t i = first; i < l->count; i++) {
		size_t len = FUSE_DIRENT_SIZE(l->entries[i]);
		if (r->reply_len + plus_len + len > MIN(in->size, VOLUME_IO_MAX))
			break;
		const struct fuse_entry_out entry =
			wants_attributes ? entry_of(r, l->entries[i]) : (struct fuse_entry_out){0};
		memcpy(r->large_reply + r->reply_len, &entry, plus_len);
		r->reply_len += plus_len;
		memcpy(r->large_reply + r->reply_len, l->entries[i], len);
		r->reply_len += len;
	}
	(void)rw_listing_free(atomic_exchange(&r->open->listing, TAKE(l)));
	return 0;
}
