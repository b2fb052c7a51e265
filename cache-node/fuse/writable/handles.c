/*
 * Open files and directories, and how the kernel may cache each.
 *
 * Only a direct write arrives in one piece and names the descriptor table of its process. So a write-only handle always bypasses
 * the page cache. Other handles can be mapped, which with direct I/O needs Linux 6.6.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/resource.h>

#include "cache-node/fuse/writable/internal.h"
#include "cache-node/prefetch/order_window.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define DESCRIPTORS_RESERVED 64u /* for sockets, threads and directories */

static atomic_int write_handles; /* of all mounts of this process */

/* A written file holds two descriptors, and writers may have half of them all. Past that, their writes would fail. */
int rw_admit_writer(const struct rw_request *r)
{
	struct rlimit files;

	if (r->slot->once.repeated || getrlimit(RLIMIT_NOFILE, &files) != 0 ||
	    4 * (rlim_t)atomic_load(&write_handles) + DESCRIPTORS_RESERVED <= files.rlim_max)
		return 0;
	log_write(LOG_WARN,
		  "too many files are open for writing; raise the worker's limit on open files (ulimit -Hn)",
		  NULL);
	return -ENFILE;
}

static struct rw_node **link_to_node(struct rw_session *s, uint64_t nodeid)
{
	struct rw_node **link = &rw_bucket_of(s, nodeid)->nodes;

	while (*link && (*link)->nodeid != nodeid)
		link = &(*link)->next;
	return link;
}

/* Finds or makes a node, for a handle that is counted next. NULL: out of memory. */
static struct rw_node *node_for(struct rw_session *s, uint64_t nodeid)
{
	struct rw_node **link = link_to_node(s, nodeid);

	if (!*link && (*link = mem_calloc(1, sizeof **link)))
		(*link)->nodeid = nodeid;
	return *link;
}

static uint64_t fh_of(const struct rw_session *s, uint32_t index)
{
	return s->memory->handles[index].unique * RW_HANDLES + index;
}

/* A logger that empties its own file still writes a log. */
static void count_as_rewriter(struct rw_session *s, struct rw_open *o)
{
	if (o->is_rewriter ||
	    (rw_handle_of(s, o)->flags & (RW_HANDLE_WRITE | RW_HANDLE_APPENDS)) != RW_HANDLE_WRITE)
		return;
	o->is_rewriter = true;
	volume_file_count_rewriter(o->file, 1);
}

void rw_handle_note_rewrite(struct rw_session *s, struct rw_open *o)
{
	LOCK_GUARD(&s->lock);
	rw_extension_of(s, o)->rewrites = true;
	count_as_rewriter(s, o);
}

static void count_handle(struct rw_session *s, struct rw_open *o, int delta)
{
	bool direct = rw_handle_of(s, o)->flags & RW_HANDLE_DIRECT,
	     write = rw_handle_of(s, o)->flags & RW_HANDLE_WRITE;
	struct rw_node *n = o->node;

	s->open_count += (uint32_t)delta;
	s->write_handles += write ? delta : 0;
	(void)atomic_fetch_add(&write_handles, write ? delta : 0);
	if (delta > 0 && rw_extension_of(s, o)->rewrites)
		count_as_rewriter(s, o);
	else if (delta < 0 && o->is_rewriter)
		volume_file_count_rewriter(o->file, -1);
	if (!n)
		return;
	n->opens += (uint32_t)delta;
	n->cached_opens += direct ? 0 : (uint32_t)delta;
	n->cached_writers += write && !direct ? (uint32_t)delta : 0;
	n->direct_writers += write && direct ? (uint32_t)delta : 0;
	if (n->opens)
		return;
	*link_to_node(s, n->nodeid) = n->next;
	o->node = mem_free(n);
}

static int adopt_node(struct rw_session *s, struct rw_open *o)
{
	const struct rw_handle *h = rw_handle_of(s, o);
	struct rw_handle_extension *x = rw_extension_of(s, o);

	if (x->unique != h->unique)
		*x = (struct rw_handle_extension){.nodeid = h->inode};
	if (!o->file || h->backing.id)
		return 0;
	o->node = node_for(s, x->nodeid);
	if (!o->node)
		return -ENOMEM;
	if (x->is_mapped)
		o->node->is_mapped = true;
	return 0;
}

static uint32_t handles_used(const struct rw_session *s)
{
	return MIN(s->memory->handles_high, RW_HANDLES);
}

int rw_handles_adopt(struct rw_session *s)
{
	for (uint32_t i = 0; i < handles_used(s); i++) {
		const struct rw_handle *h = &s->memory->handles[i];
		if (!h->unique)
			continue;
		if (!(h->flags & RW_HANDLE_DIRECTORY) &&
		    !(s->opens[i].file = volume_adopt(s->volume, h->inode, h->flags & RW_HANDLE_WRITE)))
			return -ENOMEM;
		s->opens[i].refs = 1;
		s->opens[i].may_be_closed = true;
		s->opens[i].lock_handle = fh_of(s, i) ^ s->mount_id;
		if (adopt_node(s, &s->opens[i]) != 0)
			return -ENOMEM;
		count_handle(s, &s->opens[i], 1);
		if (h->flags & RW_HANDLE_APPENDS)
			volume_file_note_appender(s->opens[i].file);
		else if (h->flags & RW_HANDLE_WRITE)
			volume_file_note_other_writes(s->opens[i].file);
		if (h->flags & RW_HANDLE_WRITE)
			volume_file_share(s->opens[i].file);
		if (h->flags & RW_HANDLE_LOCKS &&
		    volume_adopt_locks(s->opens[i].file, s->opens[i].lock_handle) != 0)
			return -ENOMEM;
	}
	return 0;
}

void rw_handles_uncount(const struct rw_session *s)
{
	(void)atomic_fetch_sub(&write_handles, s->write_handles);
}

void rw_handles_close(struct rw_session *s)
{
	for (uint32_t i = 0; i < handles_used(s); i++) {
		if (!s->opens[i].refs)
			continue;
		if (rw_handle_of(s, &s->opens[i])->flags & RW_HANDLE_WRITE &&
		    !volume_file_is_stream(s->opens[i].file)) /* its writer was cut off */
			volume_note_write(s->opens[i].file, 0, 0, -ECONNABORTED);
		rw_unlock_handle(s, &s->opens[i]);
		rw_handle_put(s, &s->opens[i]);
	}
}

struct rw_open *rw_handle_get(struct rw_session *s, uint64_t fh)
{
	uint32_t index = fh % RW_HANDLES;
	struct rw_open *o = &s->opens[index];
	const struct rw_handle *h = rw_handle_of(s, o);

	LOCK_GUARD(&s->lock);
	if (!o->refs || !h->unique || fh_of(s, index) != fh)
		return NULL;
	if (o->knows_version) { /* the open has returned, so the kernel has dropped older pages */
		*rw_cached_version_of(s, h->inode) = (struct rw_cached_version){o->node->nodeid, o->version};
		o->knows_version = false;
	}
	o->refs++;
	return o;
}

bool rw_has_cached_opens(struct rw_session *s, uint64_t inode)
{
	LOCK_GUARD(&s->lock);
	for (const struct rw_node *n = rw_bucket_of(s, inode)->nodes; n; n = n->next)
		if ((n->nodeid & RW_INODE_MASK) == inode && n->cached_opens)
			return true;
	return false;
}

bool rw_find_backing(struct rw_session *s, uint64_t nodeid, struct rw_backing *ret)
{
	LOCK_GUARD(&s->lock);
	for (uint32_t i = 0; i < handles_used(s); i++) {
		*ret = s->memory->handles[i].backing;
		if (s->opens[i].refs && ret->nodeid == nodeid)
			return true;
	}
	return false;
}

static void drop_reference(struct rw_session *s, struct rw_open *o)
{
	(void)pthread_mutex_lock(&s->lock);
	bool last = --o->refs == 0,
	     write = rw_handle_of(s, o)->flags & RW_HANDLE_WRITE && !o->has_stopped_writing;
	struct volume_file *file = o->file;
	struct rw_listing *listing = o->listing;
	if (last) {
		count_handle(s, o, -1);
		s->first_free = MIN(s->first_free, (uint32_t)(o - s->opens));
	}
	(void)pthread_mutex_unlock(&s->lock);
	if (last && file)
		volume_close(file, write);
	if (last)
		(void)rw_listing_free(listing);
}

void rw_handle_put(struct rw_session *s, struct rw_open *o)
{
	const struct rw_backing backing = rw_handle_of(s, o)->backing;

	if (!backing.id) {
		drop_reference(s, o);
		return;
	}
	LOCK_GUARD(&s->backing_lock);
	drop_reference(s, o);
	rw_backing_release(s, &backing);
}

bool rw_has_other_writers(struct rw_session *s, const struct rw_open *o)
{
	LOCK_GUARD(&s->lock);
	return o->node && o->node->cached_writers + o->node->direct_writers > 1;
}

/* Ends a rewrite that no FLUSH has ended. Nobody is left to get an error, but the change stays pending. */
static void end_rewrite(struct rw_session *s, struct rw_open *o)
{
	const struct rw_handle_extension *handle = rw_extension_of(s, o);

	if ((handle->opener_state == RW_OPENER_DECIDES || o->is_abandoned) && handle->rewrites) {
		volume_note_write(o->file, 0, 0, -EOWNERDEAD);
		(void)!volume_sync_closed(o->file); /* keeps the fragment */
	} else if (handle->was_closed_empty && rw_has_other_writers(s, o) &&
		   volume_file_awaits_content(o->file)) {
		/* Otherwise the file would stay unfinished until the other writers have closed it. */
		(void)!volume_sync_closed(o->file);
	}
}

/* The next worker takes an evictable file with a lease but without a handle for incomplete, so the lease has to end first. */
static void stop_writing(struct rw_session *s, struct rw_open *o)
{
	const struct rw_handle *h = rw_handle_of(s, o);

	if (!(h->flags & RW_HANDLE_WRITE) || !volume_file_is_evictable(o->file) ||
	    !volume_adopt(s->volume, h->inode, false))
		return;
	o->has_stopped_writing = true;
	volume_close(o->file, true);
}

/* The file is closed after the reply, when the request drops its own reference. */
int rw_release(struct rw_request *r)
{
	if (r->open->node) /* see rw_open_passthrough() */
		order_window_note(&r->session->prefetch, r->inode, 0, 0);
	end_rewrite(r->session, r->open);
	rw_unlock_handle(r->session, r->open);
	stop_writing(r->session, r->open);
	rw_handle_of(r->session, r->open)->unique = 0;
	rw_handle_put(r->session, r->open);
	return 0;
}

static bool wants_direct_io(const struct rw_request *r, const struct rw_node *n, uint32_t open_flags,
			    bool replaces)
{
	const struct fuse_init_in *kernel = &r->session->shm.h->offered;

	if ((open_flags & O_ACCMODE) == O_WRONLY)
		return true;
	if (!(kernel->flags & FUSE_INIT_EXT) || !(kernel->flags2 & FUSE_INIT2_DIRECT_IO_ALLOW_MMAP))
		return false;
	if ((open_flags & O_ACCMODE) == O_RDWR &&
	    (replaces || open_flags & (O_APPEND | O_DIRECT) || !r->in.pid))
		return true;
	return n->direct_writers != 0; /* whose writes then have no pages to drop */
}

/* Closing any descriptor of a file ends the record locks of its process. Until there are such locks, readers save that request. */
static bool wants_flush(const struct rw_session *s, struct volume_file *file, bool write)
{
	return write || s->shm.h->features & SHM_WITHOUT_NO_FLUSH ||
	       s->extension->flags & RW_MOUNT_RECORD_LOCKS || (file && volume_has_locks(file));
}

static int add_handle(struct rw_request *r, uint64_t nodeid, struct volume_file *file, bool write,
		      uint32_t open_flags)
{
	struct rw_session *s = r->session;
	uint64_t version = file ? volume_file_version(file) : 0;
	/* The size says nothing here: another handle may have appended since the truncation. */
	bool rewrites = write && open_flags & O_TRUNC && volume_file_can_undo_rewrite(file);
	bool replaces = rewrites || (write && volume_file_awaits_content(file));
	bool flushes = wants_flush(s, file, write);
	bool served = file && !r->backing.id;
	bool appends = write && open_flags & O_APPEND;

	if (appends)
		volume_file_note_appender(file);
	if (write && !r->in.pid)
		s->extension->flags |= RW_MOUNT_HIDDEN_WRITERS;
	LOCK_GUARD(&s->lock);
	while (s->first_free < RW_HANDLES && s->opens[s->first_free].refs)
		s->first_free++;
	uint32_t index = s->first_free;
	if (index == RW_HANDLES)
		return -ENFILE;
	struct rw_node *node = served ? node_for(s, nodeid) : NULL;
	if (served && !node)
		return -ENOMEM;
	bool direct = served && wants_direct_io(r, node, open_flags, replaces);
	struct rw_cached_version *cached = rw_cached_version_of(s, nodeid);
	bool unchanged = served && cached->nodeid == nodeid && cached->version == version;
	struct rw_handle *h = &s->memory->handles[index];
	s->opens[index] = (struct rw_open){.refs = 1,
					   .file = file,
					   .node = node,
					   .version = version,
					   .pages_version = version,
					   .remote_changes = file ? volume_file_remote_changes(file) : 0,
					   .may_be_closed = !flushes,
					   .knows_version = served && !write};
	s->extension->handles[index] = (struct rw_handle_extension){
		.unique = r->in.unique,
		.nodeid = nodeid,
		.writers = {.opener = r->in.pid, .complete = true},
		.rewrites = rewrites || r->creates_commit_file || (write && volume_file_is_evictable(file))};
	if (write) /* its pages may hold writes that are never committed */
		cached->nodeid = 0;
	s->memory->handles_high = MAX(s->memory->handles_high, index + 1);
	h->inode = nodeid & RW_INODE_MASK;
	h->backing = r->backing;
	h->flags = (file ? 0u : RW_HANDLE_DIRECTORY) | (write ? RW_HANDLE_WRITE : 0u) |
		   (direct ? RW_HANDLE_DIRECT : 0u) | (appends ? RW_HANDLE_APPENDS : 0u);
	h->unique = r->in.unique;
	s->opens[index].lock_handle = fh_of(s, index) ^ s->mount_id;
	count_handle(s, &s->opens[index], 1);
	if (served)
		s->opened++;
	s->opened_passthrough += r->backing.id != 0;
	const struct fuse_open_reply out = {
		.fh = fh_of(s, index),
		.backing_id = r->backing.id,
		.open_flags = (r->backing.id ? FOPEN_PASSTHROUGH : 0u) | (direct ? FOPEN_DIRECT_IO : 0u) |
			      (unchanged ? FOPEN_KEEP_CACHE : 0u) | (flushes ? 0u : FOPEN_NOFLUSH)};
	rw_reply_add(r, &out, sizeof out);
	return 0;
}

static struct rw_open *take_unanswered(struct rw_session *s, uint64_t unique)
{
	LOCK_GUARD(&s->lock);
	for (uint32_t i = 0; i < handles_used(s); i++) {
		if (s->memory->handles[i].unique == unique) {
			s->memory->handles[i].unique = 0;
			return &s->opens[i];
		}
	}
	return NULL;
}

void rw_handle_drop_unanswered(struct rw_request *r)
{
	struct rw_open *o = r->slot->once.repeated ? take_unanswered(r->session, r->in.unique) : NULL;

	if (o)
		rw_handle_put(r->session, o);
}

int rw_handle_open(struct rw_request *r, uint64_t nodeid, struct volume_file *file, bool write,
		   uint32_t open_flags)
{
	rw_handle_drop_unanswered(r);
	int result = add_handle(r, nodeid, file, write, open_flags);
	if (r->is_rewriter)
		volume_file_count_rewriter(file, -1);
	r->is_rewriter = false;
	if (result && file)
		volume_close(file, write);
	return result;
}
