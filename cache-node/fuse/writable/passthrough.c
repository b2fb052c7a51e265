/*
 * Passthrough for large files that are uploaded and cached, and for Scratch files that have a copy in the cache.
 *
 * The kernel would open the shared cache file with a writer's flags. So such a file gets a second node id, which is only opened
 * for reading with passthrough. Any other open of it gets ESTALE, on which the kernel looks again and finds the ordinary node id.
 */
#include <errno.h>
#include <pthread.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/fd.h"

#define BAR_SECONDS 5u

static uint64_t nodeid_of(const struct rw_session *s, uint64_t inode, uint64_t version)
{
	return inode | (siphash24(s->shm.h->session, &version, sizeof version) & ~RW_INODE_MASK) |
	       RW_PASSTHROUGH_BIT;
}

static _Atomic uint32_t *bar_of(struct rw_session *s, uint64_t inode)
{
	return &s->memory->barred_until[inode % RW_BARS];
}

uint64_t rw_file_nodeid(struct rw_session *s, const NsInode *n, uint32_t asked_at)
{
	bool passes = s->passthrough && volume_suits_passthrough(n) && asked_at >= *bar_of(s, n->id) &&
		      !rw_has_cached_opens(s, n->id) && volume_is_cached(s->volume, n);

	return passes ? nodeid_of(s, n->id, n->version) : ns_file_id(n);
}

/* All opens of a node id must share one backing file. */
static int find_backing(struct rw_request *r, struct volume_file *file, struct rw_backing *ret)
{
	struct rw_session *s = r->session;
	struct rw_backing shared;
	CLEANUP(fd_close) int fd = volume_cache_file(file, &ret->version, &ret->size);

	ret->nodeid = r->in.nodeid;
	if (fd < 0 || nodeid_of(s, r->inode, ret->version) != ret->nodeid)
		return -ESTALE;
	if (!rw_find_backing(s, ret->nodeid, &shared))
		return mounter_backing_open(s->mounter, s->shm.h->session, fd, &ret->id, NULL) ? -ESTALE : 0;
	ret->id = shared.id;
	return shared.version == ret->version ? 0 : -ESTALE;
}

void rw_backing_release(struct rw_session *s, const struct rw_backing *b)
{
	struct rw_backing shared;

	ASSERT_LOCKED(&s->backing_lock);
	if (!rw_find_backing(s, b->nodeid, &shared))
		(void)!mounter_backing_close(s->mounter, s->shm.h->session, b->id,
					     NULL); /* else it ends with the mount */
}

static int open_for_reading(struct rw_request *r)
{
	struct volume_file *file = NULL;

	int result = volume_open(r->session->volume, r->inode, false, &file);
	if (result)
		return result;
	rw_handle_drop_unanswered(r);
	LOCK_GUARD(&r->session->backing_lock);
	result = find_backing(r, file, &r->backing);
	if (result)
		volume_close(file, false);
	else if ((result = rw_handle_open(r, r->inode, file, false, 0)) != 0)
		rw_backing_release(r->session, &r->backing);
	return result;
}

int rw_open_passthrough(struct rw_request *r, bool write)
{
	int result = write ? -ESTALE : open_for_reading(r);

	if (result == -ESTALE)
		*bar_of(r->session, r->inode) = shm_now_s() + BAR_SECONDS;
	/* Without passthrough the cache object is opened only at the first read. The window holds it until then, or the release. */
	if (!result)
		order_window_note(&r->session->prefetch, r->inode, 0, 0);
	return result;
}
