/*
 * LOOKUP and READDIR of a mount whose names also come from the stores (vfs/live.h).
 *
 * Every node but the root keeps its whole entry in session memory, so an open file needs neither a cache nor a store to survive the
 * worker. A request that must ask a store moves to a waiting place there, and a thread of a pool answers it without the tree lock.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/prefetch/ahead.h"
#include "cache-node/profile/profile.h"
#include "cache-node/vfs/live.h"
#include "cache-node/vfs/walk_ahead.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/fuse_kernel.h"
#include "common/source/blocking.h"
#include "common/workload.h"

enum { THREADS = 64, LISTINGS_AHEAD = 32, DOT_COOKIES = 2 };
#define KERNEL_TIMEOUT_MARGIN_NS (100 * NS_PER_MS) /* as in writable/kernel_cache.c */
#define SIGNAL_POLL_NS           (NS_PER_S / 2)
#define SIGNAL_PATIENCE_NS (30 * NS_PER_S) /* until a signal that the program handles ends its wait too */
/* The kernel is not told of change events, nor of names that were missing, so it asks the node's cache again. */
#define UNTOLD_ENTRY_NS NS_PER_S

struct live_ops {
	struct blocking_pool pool;
	struct workqueue fallback;
	struct ahead *by_name; /* for readers that sort; prefetch_ahead() follows the order of READDIR */
	struct walk_ahead *walk;
	struct live_mount mount;
	int64_t expired_ns; /* when a sync last made the kernel's names expire; guarded by session.tree */
	_Atomic int64_t missed_ns; /* when the kernel last got a negative entry */
	pthread_mutex_t lock;      /* guards the rest */
	uint16_t free[SHM_WAITING];
	uint32_t free_count;
	bool left_over[SHM_WAITING];
};

/* A LOOKUP or READDIR. */
struct call {
	struct work_item work;
	struct session *s;
	fuse_req_t req;
	uint64_t dir;
	bool is_lookup, plus;
	size_t size;
	uint64_t cookie;
	int64_t arrived_ns, queued_ns, signal_poll_ns;
	struct source_caller caller;
	bool has_given_up;
	bool follows_events;
	bool has_waited;
	struct profile_op *profile; /* owned, while it waits */
	uint64_t workload;
	uint32_t place; /* where it waits */
	char *path;
	struct live_request q;
	/* The answer. */
	struct vfs_record *record;
	int64_t expires_ns;
	struct live_cursor cursor;
	struct err err;
};

/* The path of a node, with @name below it unless that is "". Owned by the caller. */
static int path_of(struct session *s, uint64_t id, const char *name, char **ret)
{
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	int r = id == FUSE_ROOT_ID ? 0 : nodes_record(s->nodes, id, &record);

	if (r)
		return r;
	*ret = record ? mem_printf("%.*s%s%s", (int)record->path_len, record->text, *name ? "/" : "", name)
		      : mem_strdup(name);
	if (!*ret)
		return -ENOMEM;
	return strlen(name) > VFS_NAME_MAX || strlen(*ret) > VFS_PATH_MAX ? -ENAMETOOLONG : 0;
}

/* Other kernels would drop the name, which detaches what is mounted on or below it and makes getcwd fail. */
static bool can_expire_names(const struct session *s)
{
	const struct fuse_init_in *kernel = &s->shm.h->offered;

	return kernel->flags & FUSE_INIT_EXT && kernel->flags2 & FUSE_INIT2_HAS_EXPIRE_ONLY;
}

static void expire_name(struct session *s, uint64_t place)
{
	struct vfs_entry f;
	char name[VFS_NAME_MAX + 1];

	(void)pthread_rwlock_rdlock(&s->tree);
	const struct shm_node *node = nodes_at(s->nodes, (uint32_t)place);
	bool found = node && session_entry(s, node, &f) == 0 && f.e.path_len;
	uint64_t parent = found ? node->parent : 0;
	if (found) {
		const char *slash = strrchr(f.e.path, '/');
		(void)snprintf(name, sizeof name, "%s", slash ? slash + 1 : f.e.path);
	}
	(void)pthread_rwlock_unlock(&s->tree);
	if (found)
		notify_expire_now(s, parent, name);
}

void live_changed(struct session *s, uint64_t id)
{
	CLEANUP(free_str) char *path = NULL;
	const struct shm_node *node = nodes_get(s->nodes, id);

	if (!node || node->flags & SHM_NODE_DETACHED || path_of(s, id, "", &path) != 0)
		return;
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	vfs_live_invalidate(s->view.live, path);
	if (can_expire_names(s))
		notify_call(s, expire_name, (uint32_t)id);
	else
		notify_entry(s, node->parent, name, strlen(name));
}

bool live_forget(struct session *s, uint64_t id)
{
	CLEANUP(free_str) char *path = NULL;
	struct vfs_entry listed;

	if (path_of(s, id, "", &path) != 0)
		return false;
	vfs_live_invalidate(s->view.live, path);
	(void)pthread_rwlock_rdlock(&s->tree);
	int r = vfs_resolve(s->trees[s->shm.h->current % SHM_VERSIONS_MAX], path, strlen(path), &listed);
	(void)pthread_rwlock_unlock(&s->tree);
	return r != 0;
}

static void visit_neighbours(void *ctx, size_t skip, size_t count, vfs_record_visit_fn *visit,
			     void *visit_ctx)
{
	struct live_cursor *c = ctx;
	const struct vfs_record *record;
	uint64_t cookie;
	int64_t expires_ns;

	c->next += skip;
	while (count-- && (record = live_cursor_next(c, &cookie, &expires_ns)) &&
	       visit(visit_ctx, record, live_cursor_config(c)))
		;
}

static struct vfs_version current_version(struct session *s)
{
	(void)pthread_rwlock_rdlock(&s->tree);
	const struct vfs_version version = s->trees[s->shm.h->current % SHM_VERSIONS_MAX]->version;

	(void)pthread_rwlock_unlock(&s->tree);
	return version;
}

void live_opened(struct session *s, uint64_t id)
{
	CLEANUP(free_str) char *path = NULL;

	if (!s->live || prefetch_is_active(s) || path_of(s, id, "", &path) != 0)
		return;
	const struct live_request q = {.version = current_version(s), .path = path};
	for (int by_name = 0; by_name < 2; by_name++) {
		struct live_cursor c = {0};
		uint64_t place;
		struct ahead *a = by_name ? s->live->by_name : prefetch_ahead(s);
		if (s->no_open)
			ahead_share_files(a);
		if (vfs_live_locate(s->view.live, &q, by_name, &c, &place))
			ahead_opened_at(a, s->view.fs, place, visit_neighbours, &c);
		live_cursor_done(&c);
	}
}

/* ---- syncs ---- */

/* Runs on the teller. A reply from before the write lock has its node in the table, and a later one sees expired_ns. */
static void expire_names(struct session *s, uint64_t round)
{
	(void)pthread_rwlock_wrlock(&s->tree);
	s->live->expired_ns = clock_mono_ns();
	int64_t fresh_ns = s->live->missed_ns + UNTOLD_ENTRY_NS + KERNEL_TIMEOUT_MARGIN_NS;
	(void)pthread_rwlock_unlock(&s->tree);
	for (uint32_t place = 0, places = nodes_places(s->nodes); place < places && can_expire_names(s);
	     place++)
		expire_name(s, place);
	vfs_live_mount_expired(&s->live->mount, round, fresh_ns);
}

static void begin_expiry(void *session, uint64_t round)
{
	notify_call(session, expire_names, round);
}

void live_follow_syncs(struct session *s)
{
	if (s->shm.h->features & SHM_PINNED)
		return;
	s->live->missed_ns = s->taken_over ? clock_mono_ns() : 0;
	s->live->mount =
		(struct live_mount){.dataset = s->view.live->dataset, .expire = begin_expiry, .ctx = s};
	vfs_live_mount_add(&s->live->mount);
}

/* ---- walks ---- */

/* Those that follow @cursor in the listing of @path. */
static struct subdirectories subdirectories_of(const char *path, struct live_cursor cursor)
{
	struct subdirectories found = {0};
	size_t skip = *path ? strlen(path) + 1 : 0;
	uint64_t cookie;
	int64_t expires_ns;

	for (const struct vfs_record *r; (r = live_cursor_next(&cursor, &cookie, &expires_ns));
	     found.entries++)
		if (r->type == VFS_DIR)
			subdirectories_add(&found, r->text + skip, r->path_len - skip, cursor.next);
	return found;
}

static bool list_ahead(void *session, struct walk_ahead *walk, const char *path)
{
	struct session *s = session;
	const struct live_request q = {
		.version = current_version(s), .path = path, .asked_ns = clock_mono_ns()};
	struct live_cursor cursor = {0};
	struct err ignored = {0}; /* the program gets its own error */

	int r = vfs_live_listing_lasts(s->view.live, &q)
			? vfs_live_readdir(s->view.live, &q, 0, &cursor, &ignored)
			: -EAGAIN;
	if (!r) {
		struct subdirectories children = subdirectories_of(path, cursor);

		walk_ahead_fetched(walk, path, &children);
	}
	live_cursor_done(&cursor);
	return r == 0;
}

static void note_listing(const struct call *c)
{
	struct subdirectories children = subdirectories_of(c->path, c->cursor);

	walk_ahead_listed(c->s->live->walk, c->path, &children);
	if (c->has_waited)
		walk_ahead_stalled(c->s->live->walk);
}

/* ---- replies; session.tree is held ---- */

/* A request from before a sync may have an answer from before it. */
static double entry_seconds(const struct call *c, bool exists)
{
	int64_t ns = c->arrived_ns <= c->s->live->expired_ns
			     ? 0
			     : MAX(c->expires_ns - clock_mono_ns(), (int64_t)0);

	return (double)(c->follows_events || !exists ? MIN(ns, UNTOLD_ENTRY_NS) : ns) / (double)NS_PER_S;
}

/* The node of a covered name, unless it is @key already (NULL: there is no such file); else NULL. */
static struct shm_node *find_covered(struct session *s, uint64_t ino, const struct nodes_key *key)
{
	struct shm_node *node = nodes_find(s->nodes, ino);

	if (!node || (key && node->ordinal == key->ordinal && node->version == key->version))
		return NULL;
	(void)!covers_refresh(s, NS_PER_S, NULL); /* names are answered without a mounter too */
	return covers_has(s, ino) ? node : NULL;
}

/* The entry of a covered node as it is. */
static struct fuse_entry_param describe_kept(const struct call *c, const struct shm_node *node,
					     struct lookups *lookups)
{
	struct vfs_entry f;
	struct fuse_entry_param p = {.attr_timeout = SESSION_TIMEOUT_S, .entry_timeout = 1};
	uint64_t id = atomic_load(&node->id);

	if (session_entry(c->s, node, &f) == 0 && nodes_hold(c->s->nodes, id)) {
		p.ino = id;
		lookups_note(lookups, id);
		session_attributes(c->s, node->version, &f.e, node->ino, &p.attr);
	}
	return p;
}

/* With @lookups the entry also gets a node, if the table has room. */
static struct fuse_entry_param describe(const struct call *c, const struct vfs_record *record,
					struct lookups *lookups)
{
	struct session *s = c->s;
	struct vfs_entry old;
	const struct vfs_attr e = vfs_record_attr(record);
	/* A node keeps its first record, so a directory needs a new one to show another mode. */
	uint64_t mode = e.type == VFS_DIR && s->view.mode & ACCESS_STORED_MODES ? e.mode : 0;
	const struct nodes_key key = {.ino = nodes_ino(s->nodes, e.path, e.path_len),
				      .parent = c->dir,
				      .ordinal = SHM_HAS_RECORD | (vfs_record_identity(record) ^ mode),
				      .version = (uint16_t)s->shm.h->current,
				      .record = record,
				      .attached = true};
	struct shm_node *covered = lookups ? find_covered(s, key.ino, &key) : NULL;
	if (covered && (session_entry(s, covered, &old) != 0 || old.e.type != e.type ||
			!covers_replace(s, covered, e.type, &key)))
		return describe_kept(c, covered, lookups);
	const struct shm_node *node = lookups ? nodes_intern(s->nodes, &key) : NULL;
	struct fuse_entry_param p = {.ino = node ? node->id : 0,
				     .attr_timeout = SESSION_TIMEOUT_S,
				     .entry_timeout = entry_seconds(c, true)};

	if (node)
		lookups_note(lookups, p.ino);
	session_attributes(s, key.version, &e, key.ino, &p.attr);
	return p;
}

static int reply_entry(const struct call *c, struct lookups *lookups)
{
	struct fuse_entry_param p = {.entry_timeout = entry_seconds(c, false)};
	const struct shm_node *covered =
		c->record ? NULL : find_covered(c->s, nodes_ino(c->s->nodes, c->path, strlen(c->path)), NULL);

	if (c->record)
		p = describe(c, c->record, lookups);
	else if (covered)
		p = describe_kept(c, covered, lookups);
	else if (p.entry_timeout > 0)
		c->s->live->missed_ns = clock_mono_ns();
	if (nodes_eighths(c->s->nodes) >= NODES_CROWDED)
		notify_crowded(c->s);
	if (c->record && !p.ino)
		return -ENOMEM;
	lookups_end(c->s, lookups, fuse_reply_entry(c->req, &p) == 0);
	return 0;
}

/* Returns the bytes that the entry needs, and writes it only if they are at most @room. */
static size_t put_name(const struct call *c, char *at, size_t room, const char *name,
		       const struct fuse_entry_param *p, uint64_t cookie)
{
	return c->plus ? fuse_add_direntry_plus(c->req, at, room, name, p, (off_t)cookie)
		       : fuse_add_direntry(c->req, at, room, name, &p->attr, (off_t)cookie);
}

static size_t put_dots(const struct call *c, char *buf)
{
	const char *slash = strrchr(c->path, '/');
	const size_t lengths[DOT_COOKIES] = {strlen(c->path), slash ? (size_t)(slash - c->path) : 0};
	size_t used = 0;

	for (uint64_t i = c->cookie; i < DOT_COOKIES; i++) {
		const struct fuse_entry_param p = {
			.attr = {.st_ino = nodes_ino(c->s->nodes, c->path, lengths[i]), .st_mode = S_IFDIR}};
		size_t need = put_name(c, buf + used, c->size - used, i ? ".." : ".", &p, i + 1);
		used += need <= c->size - used ? need : 0;
	}
	return used;
}

static int reply_listing(struct call *c, struct lookups *lookups)
{
	CLEANUP(free_str) char *buf = mem_alloc(c->size);

	if (!buf)
		return -ENOMEM;
	if (!c->cookie)
		note_listing(c);
	size_t used = put_dots(c, buf), skip = *c->path ? strlen(c->path) + 1 : 0;
	bool with_nodes = c->plus && nodes_eighths(c->s->nodes) < NODES_CROWDED;
	int64_t now_ns = clock_mono_ns();
	uint64_t cookie;
	for (const struct vfs_record *record;
	     (record = live_cursor_next(&c->cursor, &cookie, &c->expires_ns));) {
		struct fuse_entry_param p = {0};
		char name[VFS_NAME_MAX + 1];
		(void)snprintf(name, sizeof name, "%.*s", (int)(record->path_len - skip),
			       record->text + skip);
		if (put_name(c, NULL, 0, name, &p, 0) > c->size - used)
			break;
		p = describe(c, record,
			     with_nodes && c->expires_ns > now_ns && lookups_have_room(lookups) ? lookups
												: NULL);
		used += put_name(c, buf + used, c->size - used, name, &p, cookie);
	}
	lookups_end(c->s, lookups, fuse_reply_buf(c->req, buf, used) == 0);
	return 0;
}

/* ---- calls ---- */

static void drop_answer(struct call *c)
{
	c->record = vfs_record_free(c->record);
	live_cursor_done(&c->cursor);
}

static int ask(struct call *c, struct vfs_tree *tree)
{
	struct vfs_live *live = c->s->view.live;

	drop_answer(c);
	c->q.tree = tree;
	return c->is_lookup ? vfs_live_lookup(live, &c->q, &c->record, &c->expires_ns, &c->err)
			    : vfs_live_readdir(live, &c->q, c->cookie > DOT_COOKIES ? c->cookie : 0,
					       &c->cursor, &c->err);
}

/* Replies with the answer at hand if that is for the current version, else with what is known without a store. */
static int try_reply(struct call *c, struct lookups *lookups)
{
	struct session *s = c->s;
	int r = 0;

	(void)pthread_rwlock_rdlock(&s->tree);
	struct vfs_tree *tree = s->trees[s->shm.h->current % SHM_VERSIONS_MAX];
	if (memcmp(&c->q.version, &tree->version, sizeof tree->version) != 0) {
		c->q.version = tree->version;
		r = ask(c, tree);
	}
	if (!r)
		r = c->is_lookup ? reply_entry(c, lookups) : reply_listing(c, lookups);
	(void)pthread_rwlock_unlock(&s->tree);
	return r;
}

/* No failure of a store may look like a missing name or the end of a directory, as ENOENT would. */
static void finish(struct call *c, int r)
{
	bool passes = r == -ENAMETOOLONG || r == -EACCES || r == -ENOMEM || r == -EOVERFLOW || r == -ESTALE;

	if (r && c->err.code)
		log_write(LOG_WARN, c->is_lookup ? "lookup failed" : "listing failed",
			  LOG_STR("dataset", c->s->shm.h->dataset), LOG_STR("path", c->path),
			  LOG_STR("error", c->err.text), NULL);
	if (r)
		session_reply_error(c->s, c->req, passes ? r : c->has_given_up ? -EINTR : -EIO);
	profile_end(TAKE(c->profile));
	drop_answer(c);
	(void)mem_free(c->path);
}

static void free_place(struct session *s, uint32_t place)
{
	atomic_store(&s->shm.waiting[place].state, SHM_SLOT_FREE);
	LOCK_GUARD(&s->live->lock);
	s->live->free[s->live->free_count++] = (uint16_t)place;
}

/* The INTERRUPT may have gone to a former worker, so the mounter is asked in any case. */
static bool has_given_up(void *call)
{
	struct call *c = call;
	struct mounter_thread state = {0};
	int64_t now_ns = clock_mono_ns();
	pid_t thread = fuse_req_ctx(c->req)->pid;

	if (c->has_given_up || now_ns < c->signal_poll_ns)
		return c->has_given_up;
	c->signal_poll_ns = now_ns + SIGNAL_POLL_NS;
	bool is_killed = thread > 0 && c->s->mounter &&
			 mounter_thread(c->s->mounter, c->s->shm.h->session, (uint32_t)thread, &state) == 0 &&
			 state.has_fatal_signal;
	return c->has_given_up = is_killed || (now_ns - c->arrived_ns >= SIGNAL_PATIENCE_NS &&
					       fuse_req_interrupted(c->req));
}

/* Some failures come at once, so the attempts are spaced. */
static bool tries_again(struct call *c, int r)
{
	if ((r != -ERR_UNREACHABLE && r != -ETIMEDOUT) || clock_mono_ns() >= c->caller.until_ns)
		return false;
	if (clock_mono_ns() - c->queued_ns < NS_PER_S)
		(void)sleep(1);
	return !cancel_is_requested(&c->s->view.live->cancel) && !has_given_up(c);
}

/* Its references are noted in private memory: a kill before the reply leaks them, which costs only their nodes. */
static void run_waiting(struct work_item *work)
{
	struct call *c = CONTAINER_OF(work, struct call, work);
	struct shm_slot notes = {0};
	struct lookups lookups = {.slot = &notes};
	int r;

	WORKLOAD_SCOPE(c->workload);
	c->caller.ctx = c;
	c->q.caller = &c->caller;
	c->q.waited_ns = clock_mono_ns() - c->queued_ns;
	do {
		r = ask(c, NULL);
		if (!r)
			r = try_reply(c, &lookups);
	} while (r == -EWOULDBLOCK);
	if (tries_again(c, r)) { /* behind the others, so that each gets to notice a signal */
		c->queued_ns = clock_mono_ns();
		blocking_pool_add(&c->s->live->pool, work);
		return;
	}
	finish(c, r);
	free_place(c->s, c->place);
	(void)mem_free(c);
}

/* Copies the request to a waiting place and hands the call to the pool. The slot is freed afterwards. */
static int defer(struct call *c)
{
	struct live_ops *live = c->s->live;
	const struct fuse_in_header *in = shm_slot_request(session_current_slot(c->s));

	LOCK_GUARD(&live->lock);
	if (!live->free_count || !in || in->len > sizeof c->s->shm.waiting->request)
		return err_set(&c->err, -EIO, "%u requests for names are waiting already", SHM_WAITING);
	struct call *copy = mem_dup(c, sizeof *c);
	if (!copy)
		return -ENOMEM;
	c->path = NULL;
	copy->place = live->free[--live->free_count];
	copy->work.run = run_waiting;
	copy->has_waited = true;
	copy->workload = workload_claim();
	copy->profile = profile_wait(TAKE(profile_current), WAIT_NAMES);
	memcpy(c->s->shm.waiting[copy->place].request, in, in->len);
	atomic_store(&c->s->shm.waiting[copy->place].state, SHM_SLOT_READING);
	blocking_pool_add(&live->pool, &copy->work);
	return 0;
}

static void begin(struct call *c, const char *name)
{
	struct lookups lookups = lookups_begin(c->s);
	int r = path_of(c->s, c->dir, name, &c->path);

	const struct dataset *spec = node_dataset_current_spec(c->s->view.live->dataset, NULL);
	int64_t outage_ns = dataset_outage_ns(spec);

	c->arrived_ns = c->queued_ns = clock_mono_ns();
	c->signal_poll_ns = c->arrived_ns + NS_PER_S;
	c->caller = (struct source_caller){has_given_up, NULL, outage_ns ? c->arrived_ns + outage_ns : 0};
	c->follows_events = spec->sync.mode == SYNC_ON_DEMAND && dataset_follows_events(spec);
	c->q = (struct live_request){.path = c->path, .asked_ns = c->arrived_ns, .resumes = c->cookie > 0};
	if (!r)
		r = try_reply(c, &lookups);
	finish(c, r == -EWOULDBLOCK ? defer(c) : r);
}

void live_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	begin(&(struct call){.s = session_of(req), .req = req, .dir = parent, .is_lookup = true}, name);
}

void live_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, bool plus)
{
	begin(&(struct call){.s = session_of(req),
			     .req = req,
			     .dir = id,
			     .plus = plus,
			     .size = size,
			     .cookie = (uint64_t)off},
	      "");
}

/* ---- life ---- */

/* Each moves to a slot before its place is freed, so that one of the two always holds it. */
void live_answer_leftovers(struct session *s)
{
	for (uint32_t i = 0; i < SHM_WAITING; i++) {
		if (!s->live->left_over[i])
			continue;
		uint32_t at = slots_get(s);
		struct shm_slot *slot = &s->shm.slots[at];
		memcpy(slot->request, s->shm.waiting[i].request, sizeof s->shm.waiting[i].request);
		atomic_store(&slot->noted, 0);
		atomic_store(&slot->state, SHM_SLOT_READING);
		free_place(s, i);
		s->recovered++;
		if (shm_slot_request(slot))
			slots_process(s, at);
		else
			slots_free(s, at);
	}
}

int live_ops_new(struct session *s)
{
	if (!s->shm.waiting)
		return 0;
	struct live_ops *live = s->view.live ? mem_calloc(1, sizeof *live) : NULL;
	if (!live)
		return -ENOMEM;
	live->walk = walk_ahead_new(list_ahead, s, LISTINGS_AHEAD);
	int r = live->walk ? ahead_new(&live->by_name) : -ENOMEM;
	if (!r)
		r = workqueue_init(&live->fallback, 1, "fuse-names");
	if (r) {
		(void)walk_ahead_free(live->walk);
		(void)ahead_unref(live->by_name);
		(void)mem_free(live);
		return r;
	}
	blocking_pool_init(&live->pool, THREADS, &live->fallback);
	(void)pthread_mutex_init(&live->lock, NULL);
	for (uint32_t i = SHM_WAITING; i-- > 0;) {
		live->left_over[i] = atomic_load(&s->shm.waiting[i].state) != SHM_SLOT_FREE;
		if (!live->left_over[i])
			live->free[live->free_count++] = (uint16_t)i;
	}
	s->live = live;
	return 0;
}

void live_ops_stop(struct session *s)
{
	vfs_live_mount_remove(&s->live->mount);
	vfs_live_stop(s->view.live);
	blocking_pool_done(&s->live->pool);
	workqueue_done(&s->live->fallback);
	s->live->walk = walk_ahead_free(s->live->walk);
}

void live_ops_free(struct session *s)
{
	if (!s->live)
		return;
	(void)walk_ahead_free(s->live->walk);
	(void)ahead_unref(s->live->by_name);
	(void)pthread_mutex_destroy(&s->live->lock);
	s->live = mem_free(s->live);
}
