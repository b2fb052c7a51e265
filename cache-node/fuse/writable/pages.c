/*
 * Keeps the kernel's pages of a file in step with writes that bypass them: direct writes, and those through another node id.
 */
#include <pthread.h>
#include <string.h>

#include "cache-node/fuse/writable/internal.h"

/* A full bucket always gives up its last record, so that the others last through an epoch over more files than fit. */
struct rw_cached_version *rw_cached_version_of(struct rw_session *s, uint64_t nodeid)
{
	struct rw_cached_version *all = rw_bucket_of(s, nodeid)->versions,
				 *spare = &all[RW_BUCKET_VERSIONS - 1];

	for (size_t i = RW_BUCKET_VERSIONS; i--;) {
		if (!((all[i].nodeid ^ nodeid) & RW_INODE_MASK))
			return &all[i];
		spare = all[i].nodeid ? spare : &all[i];
	}
	return spare;
}

/* The open node of the request's file with the lowest id above @after, or 0. */
static uint64_t next_other_node(struct rw_request *r, uint64_t after, bool *ret_has_writers)
{
	uint64_t found = 0;

	LOCK_GUARD(&r->session->lock);
	for (const struct rw_node *n = rw_bucket_of(r->session, r->inode)->nodes; n; n = n->next) {
		if ((n->nodeid & RW_INODE_MASK) != r->inode || n->nodeid == r->in.nodeid ||
		    n->nodeid <= after || (found && found < n->nodeid))
			continue;
		found = n->nodeid;
		*ret_has_writers = n->cached_writers || (n->is_mapped && n->direct_writers);
	}
	return found;
}

/* Cached writes keep pages locked, so two of them must not wait for each other's node. */
void rw_drop_other_nodes(struct rw_request *r, uint64_t offset, uint64_t len)
{
	bool locks_pages = !r->open || !(rw_handle_of(r->session, r->open)->flags & RW_HANDLE_DIRECT) ||
			   r->open->node->is_mapped;
	bool has_writers = false;

	for (uint64_t nodeid = 0; (nodeid = next_other_node(r, nodeid, &has_writers));)
		kernel_cache_drop_pages(r->session->kernel_cache, nodeid, offset, len,
					!(locks_pages && has_writers));
}

static bool may_have_dirty_pages(struct rw_request *r)
{
	LOCK_GUARD(&r->session->lock);
	return r->open->node->cached_writers || r->open->node->is_mapped;
}

void rw_write_back_mappings(struct rw_request *r, uint64_t offset)
{
	if (may_have_dirty_pages(r))
		kernel_cache_drop_pages(r->session->kernel_cache, r->in.nodeid, offset, 0, true);
}

static void add_direct_write(struct rw_request *r, struct rw_write *w)
{
	LOCK_GUARD(&r->session->lock);
	w->next = r->open->node->direct_writes;
	r->open->node->direct_writes = w;
}

static void remove_direct_write(struct rw_request *r, const struct rw_write *w)
{
	struct rw_write **link = &r->open->node->direct_writes;

	LOCK_GUARD(&r->session->lock);
	while (*link != w)
		link = &(*link)->next;
	*link = w->next;
}

/* Makes the next open drop the pages, and returns whether they are in use now. */
static bool outdate_pages(struct rw_request *r)
{
	LOCK_GUARD(&r->session->lock);
	rw_cached_version_of(r->session, r->inode)->nodeid = 0;
	return r->open->node->cached_opens || r->open->node->is_mapped;
}

static int write_file(struct rw_request *r, struct rw_write *w)
{
	return volume_write(r->open->file, &r->slot->once, &w->offset, w->bytes, w->len);
}

/* Dropping a dirty page writes it back. Pages are dropped again afterwards, since a reader may have fetched them meanwhile. */
static int write_direct(struct rw_request *r, struct rw_write *w, uint64_t kernel_offset)
{
	struct kernel_cache *k = r->session->kernel_cache;
	struct rw_write asked = *w;
	bool appends = w->offset == VOLUME_APPEND;

	if (!appends)
		add_direct_write(r, &asked);
	if (!appends && may_have_dirty_pages(r))
		kernel_cache_drop_pages(k, r->in.nodeid, w->offset, w->len, true);
	int result = write_file(r, w);
	if (outdate_pages(r))
		kernel_cache_drop_pages(k, r->in.nodeid, MIN(w->offset, kernel_offset), appends ? 0 : w->len,
					true);
	if (!appends)
		remove_direct_write(r, &asked);
	return result;
}

/* A page that was dirtied during a direct write lacks the bytes of that write, and must not undo it. */
static void merge_direct_write(struct rw_request *r, struct rw_write *pages)
{
	LOCK_GUARD(&r->session->lock);
	for (const struct rw_write *direct = r->open->node->direct_writes; direct; direct = direct->next) {
		uint64_t from = MAX(direct->offset, pages->offset),
			 to = MIN(direct->offset + direct->len, pages->offset + pages->len);
		if (from < to)
			memcpy(pages->bytes + (from - pages->offset), direct->bytes + (from - direct->offset),
			       to - from);
	}
}

/* The kernel sends whole pages, and does not say which of their bytes the program has changed. */
static int write_mapped(struct rw_request *r, struct rw_write *w)
{
	merge_direct_write(r, w);
	int result = write_file(r, w);
	if (!result && volume_file_remote_changes(r->open->file) != r->open->remote_changes)
		rw_report(r, RW_MAPPING_CONFLICT);
	return result;
}

/* The kernel has put an append at the size that it knows, which another mount may have changed. */
static int write_cached(struct rw_request *r, struct rw_write *w, uint64_t kernel_offset)
{
	int result = write_file(r, w);

	if (w->offset != kernel_offset && w->offset != VOLUME_APPEND)
		kernel_cache_drop_pages(r->session->kernel_cache, r->in.nodeid, 0, 0, false);
	return result;
}

int rw_write_coherently(struct rw_request *r, struct rw_write *w)
{
	const struct fuse_write_in *in = r->arg;
	int result;

	if (in->write_flags & FUSE_WRITE_CACHE)
		result = write_mapped(r, w);
	else if (rw_handle_of(r->session, r->open)->flags & RW_HANDLE_DIRECT)
		result = write_direct(r, w, in->offset);
	else
		result = write_cached(r, w, in->offset);
	if (!result)
		rw_drop_other_nodes(r, MIN(w->offset, in->offset), w->offset == in->offset ? w->len : 0);
	return result;
}
