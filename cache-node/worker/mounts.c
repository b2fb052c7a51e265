/*
 * The list changes seldom and is walked often, so a read-write lock guards it. It is not held while a mount is made or
 * ended: such a mount is marked busy in the list meanwhile.
 *
 * A worker that ends leaves its sessions as they are: the process goes, the next one takes over.
 */
#include "cache-node/fuse/readonly/session.h"
#include "cache-node/worker/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/auto_sync.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/fresh.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/fuse/base/farewell.h"
#include "cache-node/fuse/readonly/profile.h"
#include "cache-node/fuse/writable/session.h"
#include "cache-node/fuse/writable/spool.h"
#include "cache-node/vfs/dataset.h"
#include "cache-node/vfs/live.h"
#include "cache-node/write/walks.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/task.h"

#define MAX_READ    (1u << 20)
#define UNSERVED_NS (10 * NS_PER_S) /* whoever asks there waits so long for another mount */
#define CATCH_UP_NS (2 * NS_PER_S)

struct mount_point {
	struct list link;
	struct mounts *all;
	struct node_dataset *dataset; /* a mount's reference */
	struct vfs_dataset vfs;
	struct vfs_live *live;   /* NULL: the mount shows only snapshots */
	struct session *session; /* NULL while it is being made */
	struct volume *volume;   /* of a writable dataset, which has the next in place of `session` */
	struct rw_session *rw_session;
	bool writable;
	uint8_t id[SHM_SESSION_BYTES];
	char *target;
	Larder__V1__Volume__Profile profile; /* as the publish that makes it wishes, and the next */
	uint32_t gid;
	bool force_gid;
	uint32_t overlay_mode, overlay_uid;
	bool is_pinned, is_private, admits_group;
	uint32_t private_uid;
	bool busy;   /* being made or ended */
	bool served; /* its session is told what changes, also while it is busy: an unmount may fail */
	bool ended;  /* its mount is gone */
	atomic_bool is_behind; /* session_switch() is to be tried again */
};

/* A mount that was kept and cannot be served. It stays, so that no empty folder is seen, until another is published there. */
struct unserved {
	struct list link;
	struct farewell *farewell; /* NULL: there was no memory for one */
	struct kept_session kept;  /* its descriptors are this one's own */
};

struct mounts {
	struct mounts_config config;
	struct datasets *datasets;
	const struct cache *cache; /* may be NULL */
	struct volumes *volumes;
	_Atomic uint64_t stored; /* session_config.stored */
	pthread_rwlock_t lock;   /* guards list and the marks of its members */
	struct list list;
	struct list unserved;         /* guarded by lock */
	pthread_mutex_t threads_lock; /* guards threads */
	pthread_cond_t threads_ended;
	uint32_t threads;                   /* that end a mount or wait for its last user */
	_Atomic int64_t impatient_until_ns; /* till then nobody waits for a session to end */
	struct task catch_up;               /* of the mounts that are behind */
};

static int64_t catch_up(void *ctx);

int mounts_new(const struct mounts_config *config, struct mounts **ret)
{
	struct mounts *m = mem_calloc(1, sizeof *m);

	if (!m)
		return -ENOMEM;
	const struct task_config task = {.name = "mount-catch-up", .run = catch_up, .ctx = m};
	int r = task_start(&m->catch_up, &task, TASK_NEVER);
	if (r) {
		(void)mem_free(m);
		return r;
	}
	m->config = *config;
	list_init(&m->list);
	list_init(&m->unserved);
	(void)pthread_rwlock_init(&m->lock, NULL);
	(void)pthread_mutex_init(&m->threads_lock, NULL);
	(void)pthread_cond_init(&m->threads_ended, NULL);
	*ret = m;
	return 0;
}

static void end_unserved(struct mounts *m, const char *target);

struct mounts *mounts_free(struct mounts *m)
{
	if (!m)
		return NULL;
	task_stop(&m->catch_up);
	(void)pthread_mutex_lock(&m->threads_lock);
	while (m->threads)
		(void)pthread_cond_wait(&m->threads_ended, &m->threads_lock);
	(void)pthread_mutex_unlock(&m->threads_lock);
	CHECK(list_empty(&m->list));
	end_unserved(m, NULL);
	(void)pthread_rwlock_destroy(&m->lock);
	(void)pthread_mutex_destroy(&m->threads_lock);
	(void)pthread_cond_destroy(&m->threads_ended);
	return mem_free(m);
}

static void thread_begins(struct mounts *m)
{
	(void)pthread_mutex_lock(&m->threads_lock);
	m->threads++;
	(void)pthread_mutex_unlock(&m->threads_lock);
}

static void thread_ends(struct mounts *m)
{
	(void)pthread_mutex_lock(&m->threads_lock);
	if (--m->threads == 0)
		(void)pthread_cond_broadcast(&m->threads_ended);
	(void)pthread_mutex_unlock(&m->threads_lock);
}

void mounts_attach(struct mounts *m, struct datasets *datasets)
{
	m->datasets = datasets;
}

void mounts_attach_cache(struct mounts *m, const struct cache *cache)
{
	m->cache = cache;
}

void mounts_attach_volumes(struct mounts *m, struct volumes *volumes)
{
	m->volumes = volumes;
}

static void point_stats(const struct mount_point *p, struct session_stats *ret)
{
	if (p->volume)
		rw_session_stats(p->rw_session, ret);
	else
		session_stats_get(p->session, ret);
}

/* ---- what a session asks of its dataset ---- */

/* What a thread of its own needs to end a mount: the point may be gone before the thread runs, and its target lead to
 * another mount. */
struct ending {
	struct mounts *all;
	uint8_t id[SHM_SESSION_BYTES];
};

static struct mount_point *find_id(struct mounts *m, const uint8_t *id);
static int end_point(struct mounts *m, struct mount_point *p, bool lazy, struct err *err);

static void end_main(void *arg)
{
	struct ending *e = arg;
	struct err err = {0};

	(void)pthread_rwlock_wrlock(&e->all->lock);
	struct mount_point *p = find_id(e->all, e->id);
	if (p && p->busy)
		p = NULL; /* somebody else is ending it */
	if (p) {
		p->busy = true;
		p->ended = false; /* seen: should ending it fail, it is not tried again and again */
	}
	(void)pthread_rwlock_unlock(&e->all->lock);
	if (p) {
		log_write(LOG_WARN, "a mount was unmounted externally", LOG_STR("target", p->target), NULL);
		if (end_point(e->all, p, true, &err))
			log_write(LOG_WARN, "cannot clean up the mount", LOG_STR("error", err.text), NULL);
	}
	thread_ends(e->all);
	(void)mem_free(e);
}

static void end_elsewhere(struct mounts *m, const uint8_t *id)
{
	struct ending *e = mem_calloc(1, sizeof *e);

	if (!e)
		return; /* it stays listed until somebody unmounts it */
	e->all = m;
	memcpy(e->id, id, sizeof e->id);
	thread_begins(m);
	if (task_spawn("mount-cleanup", NULL, end_main, e) != 0) {
		thread_ends(m);
		(void)mem_free(e);
	}
}

/* From a thread of the session, which cannot wait for itself. Whoever holds the mount busy looks at the mark afterwards. */
static bool view_reads_directly(void *ctx)
{
	const struct mount_point *p = ctx;

	return node_dataset_current_spec(p->dataset, NULL)->volume.direct_reads;
}

static bool view_expects_version(void *ctx, uint64_t shown, int64_t until_ns)
{
	const struct mount_point *p = ctx;

	return node_dataset_expects_version(p->dataset, shown, until_ns);
}

static void view_ended(void *ctx, struct session *s)
{
	struct mount_point *p = ctx;

	(void)s;
	(void)pthread_rwlock_wrlock(&p->all->lock);
	p->ended = true;
	if (!p->busy)
		end_elsewhere(p->all, p->id);
	(void)pthread_rwlock_unlock(&p->all->lock);
}

/* The mount is made, or stays after all. */
static void not_busy(struct mounts *m, struct mount_point *p)
{
	(void)pthread_rwlock_wrlock(&m->lock);
	p->busy = false;
	p->served = true;
	if (p->ended)
		end_elsewhere(m, p->id);
	(void)pthread_rwlock_unlock(&m->lock);
}

/* ---- making ---- */

static struct mount_point *point_free(struct mount_point *p)
{
	if (!p)
		return NULL;
	(void)session_free(p->session);
	(void)rw_session_free(p->rw_session);
	(void)volume_unref(p->volume);
	(void)vfs_live_free(p->live);
	(void)node_dataset_unmount(p->dataset);
	(void)mem_free(p->target);
	return mem_free(p);
}
DEFINE_CLEANUP(struct mount_point *, point_free)

/* Holds the dataset from here on, so that it is not deleted while the mount is being made. 0, -ENOENT, -ENOMEM. */
static int point_new(struct mounts *m, struct node_dataset *d, const char *target, struct mount_point **ret)
{
	CLEANUP(point_free) struct mount_point *p = mem_calloc(1, sizeof *p);
	if (!p)
		return -ENOMEM;
	p->all = m;
	list_init(&p->link);
	p->target = mem_strdup(target);
	if (!p->target)
		return -ENOMEM;
	int r = node_dataset_mount(d);
	if (r)
		return r;
	p->dataset = d;
	*ret = TAKE(p);
	return 0;
}

static struct vfs_version version_of(const struct catalog_head *head)
{
	return (struct vfs_version){.number = head->version, .root = head->root, .config = head->config};
}

static const struct shm_access *access_of(struct mount_point *p, struct shm_header *h)
{
	struct node_dataset_access now;

	if (atomic_load(&h->access.is_set))
		return &h->access;
	node_dataset_access_get(p->dataset, &now);
	h->access.uid = now.uid || h->features & SHM_WRITABLE ? now.uid : p->overlay_uid;
	h->access.gid = p->gid ? p->gid : now.gid;
	h->access.mode = now.mode | (p->gid && p->writable ? S_ISGID : 0); /* new files get the gid */
	h->access.mode |= p->overlay_mode & (now.mode & 0444u) >> 1;
	if (p->overlay_mode && now.mode == 0444) /* the default, as in a writable dataset */
		h->access.mode |= 0222;
	if (p->force_gid && h->access.mode & S_ISGID)
		h->access.mode |= S_ISVTX; /* and all files show it */
	h->access.mode |= now.mode_flags & ~(p->overlay_mode ? ACCESS_OWNER_WRITES : 0);
	h->access.open_wait_ns = now.open_wait_ns;
	h->private_uid = p->private_uid;
	atomic_store(&h->access.is_set, 1);
	return &h->access;
}

/* Left to the next worker where this one dies, or the mounter cannot be asked. */
static void bind_again(struct mount_point *p, struct shm_header *h)
{
	struct err err = {0};

	if (mounter_bind_again(p->all->config.mounter, p->id, &err) == 0)
		atomic_store(&h->unbound, 0);
	else
		log_write(LOG_ERROR, "cannot restore a bind mount after remounting",
			  LOG_STR("target", p->target), LOG_STR("error", err.text), NULL);
}

/* @h: of @memory_fd. */
static int start_session(struct mount_point *p, int dev_fd, int memory_fd, struct shm_header *h,
			 const struct catalog_head *head, struct err *err)
{
	const struct shm_access *access = access_of(p, h);
	struct session_config c = {
		.dev_fd = dev_fd,
		.memory_fd = memory_fd,
		.mounter = p->all->config.mounter,
		.state_fd = p->all->config.state_fd,
		.cache = p->all->cache,
		.view = {.fs = vfs_dataset_init(&p->vfs, p->dataset),
			 .ended = view_ended,
			 .reads_directly = view_reads_directly,
			 .expects_version = view_expects_version,
			 .asks_for_large_reads = view_reads_directly(p),
			 .ctx = p,
			 .uid = access->uid,
			 .gid = access->gid,
			 .mode = (uint16_t)access->mode,
			 .open_wait_ns = access->open_wait_ns},
		.version = version_of(head),
		.stored = &p->all->stored,
	};
	if (h->features & SHM_LIVE)
		c.view.live = p->live = vfs_live_new(c.view.fs, p->dataset);
	p->writable = h->features & SHM_WRITABLE;
	p->is_pinned = h->features & SHM_PINNED;
	int r = h->features & SHM_VOLUME ? volumes_get(p->all->volumes, p->dataset, &p->volume, err)
					 : session_new(&c, &p->session, err);
	if (p->volume)
		r = rw_session_new(&c, p->volume, &p->rw_session, err);
	if (!r && atomic_load(&h->unbound))
		bind_again(p, h);
	return r;
}

static void link_point(struct mounts *m, struct mount_point *p)
{
	(void)pthread_rwlock_wrlock(&m->lock);
	list_push_back(&m->list, &p->link);
	(void)pthread_rwlock_unlock(&m->lock);
}

static void unlink_point(struct mounts *m, struct mount_point *p)
{
	(void)pthread_rwlock_wrlock(&m->lock);
	list_remove(&p->link);
	(void)pthread_rwlock_unlock(&m->lock);
}

/* The lock is held. */
static struct mount_point *find_target(struct mounts *m, const char *target)
{
	list_for_each (l, &m->list)
		if (strcmp(LIST_ENTRY(l, struct mount_point, link)->target, target) == 0)
			return LIST_ENTRY(l, struct mount_point, link);
	return NULL;
}

/* The lock is held. */
static struct mount_point *find_id(struct mounts *m, const uint8_t *id)
{
	list_for_each (l, &m->list)
		if (memcmp(LIST_ENTRY(l, struct mount_point, link)->id, id, SHM_SESSION_BYTES) == 0)
			return LIST_ENTRY(l, struct mount_point, link);
	return NULL;
}

static int adopt_mapped(struct mounts *m, const struct kept_session *k, struct shm_header *h, struct err *err)
{
	struct catalog_head head = {0};
	CLEANUP(point_free) struct mount_point *p = NULL;
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(m->datasets, h->dataset);

	int r = d ? point_new(m, d, h->target, &p) : -ENOENT;
	if (r)
		(void)err_set(err, r, "dataset %s is not known", h->dataset);
	/* A session that never got its version (its maker died first) shows the head. */
	if (!r && atomic_load(&h->current) >= SHM_VERSIONS_MAX)
		r = node_dataset_head(p->dataset, &head, err);
	if (r)
		return r;
	memcpy(p->id, k->id, sizeof p->id);
	p->busy = true;
	link_point(m, p);
	r = start_session(p, k->dev_fd, k->memory_fd, h, &head, err);
	if (r) {
		unlink_point(m, p);
		return r;
	}
	not_busy(m, TAKE(p));
	/* The head may have moved just before the former worker died, and its change of version be half done. */
	(void)mounts_follow(m, d, NULL);
	return 0;
}

static int adopt_one(struct mounts *m, const struct kept_session *k, struct err *err)
{
	struct shm shm;

	int r = shm_map(k->memory_fd, &shm, err);
	if (r)
		return r;
	r = adopt_mapped(m, k, shm.h, err);
	shm_unmap(&shm);
	return r;
}

static void list_unserved(struct mounts *m, struct unserved *u)
{
	(void)pthread_rwlock_wrlock(&m->lock);
	list_push_back(&m->unserved, &u->link);
	(void)pthread_rwlock_unlock(&m->lock);
}

static void leave_unserved(struct mounts *m, const struct kept_session *k)
{
	struct unserved *u = mem_calloc(1, sizeof *u);

	if (!u)
		return; /* it hangs until another mount comes */
	u->kept = *k;
	u->kept.dev_fd = fcntl(k->dev_fd, F_DUPFD_CLOEXEC, 3);
	u->kept.memory_fd = fcntl(k->memory_fd, F_DUPFD_CLOEXEC, 3);
	if (farewell_new(k->dev_fd, UNSERVED_NS, &u->farewell))
		u->farewell = NULL;
	list_unserved(m, u);
}

static void unserved_free(struct unserved *u)
{
	(void)fd_close(u->kept.dev_fd);
	(void)fd_close(u->kept.memory_fd);
	(void)mem_free(u);
}

/* Takes one at @target (NULL: anywhere) off the list. NULL: there is none. */
static struct unserved *take_unserved(struct mounts *m, const char *target)
{
	struct unserved *found = NULL;

	(void)pthread_rwlock_wrlock(&m->lock);
	list_for_each_safe (l, next, &m->unserved) {
		struct unserved *u = LIST_ENTRY(l, struct unserved, link);
		if (found || (target && strcmp(u->kept.target, target) != 0))
			continue;
		found = u;
		list_remove(&u->link);
	}
	(void)pthread_rwlock_unlock(&m->lock);
	return found;
}

/* A mount has come to @target, or, where it is NULL, none will. */
static void end_unserved(struct mounts *m, const char *target)
{
	for (struct unserved *u; (u = take_unserved(m, target));) {
		farewell_end(u->farewell);
		unserved_free(u);
	}
}

/* It may be of another dataset than the one that is published. 1: it may be served again; 0: it cannot; else what @permit says. */
static int check_kept(struct mounts *m, const struct kept_session *k, uint64_t version,
		      const struct mounts_permit *permit, struct err *err)
{
	struct shm shm;

	if (shm_map(k->memory_fd, &shm, NULL))
		return 0;
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(m->datasets, shm.h->dataset);
	shm_unmap(&shm);
	int r = d ? permit->allows(permit->ctx, node_dataset_name(d), version, err) : 0;
	return r ? r : d != NULL;
}

/* What was in the way may be gone: a dataset that nobody had told of yet. Then not even open files notice. 0, also where it stays
 * unserved; what @permit says. */
static int serve_again(struct mounts *m, const char *target, uint64_t version,
		       const struct mounts_permit *permit, struct err *err)
{
	struct unserved *u = take_unserved(m, target);
	struct err said = {0};

	if (!u)
		return 0;
	int may = check_kept(m, &u->kept, version, permit, err);
	if (may <= 0) {
		list_unserved(m, u);
		return may;
	}
	farewell_stop(u->farewell); /* two must never answer for one mount */
	int r = adopt_one(m, &u->kept, &said);
	log_write(LOG_INFO, r ? "cannot recover an existing mount" : "recovered an existing mount",
		  LOG_STR("target", target), LOG_STR("error", said.text), NULL);
	if (r)
		leave_unserved(m, &u->kept);
	unserved_free(u);
	return 0;
}

void mounts_adopt(struct mounts *m, const struct kept_session *sessions, size_t count)
{
	if (!count)
		spool_clear(m->config.state_fd);
	for (size_t i = 0; i < count; i++) {
		struct err err = {0};
		int r = adopt_one(m, &sessions[i], &err);
		if (!r)
			continue;
		log_write(LOG_ERROR, "an existing mount cannot be served until it is published again",
			  LOG_STR("target", sessions[i].target), LOG_STR("error", err_words(&err, r)), NULL);
		leave_unserved(m, &sessions[i]);
	}
}

/* Whether new mounts of a dataset are for small files, where its tree is, or is not, one of those (profile.h). */
static bool wants_small_files(const struct mount_point *p, bool tree_is_small)
{
	struct node_dataset_access access;

	node_dataset_access_get(p->dataset, &access);
	Larder__V1__Volume__Profile profile = p->profile ? p->profile : access.profile;
	bool wants = profile ? profile == LARDER__V1__VOLUME__PROFILE__SMALL_FILES : tree_is_small;
	return wants && p->all->config.features & SHM_NO_OPEN;
}

/* A reader with passthrough misses later writes, so a read-write mount has it only if its profile is set to LargeFiles. */
static uint32_t volume_features(const struct mount_point *p, const struct node_dataset_access *access)
{
	uint32_t features = SHM_SHARED | (p->all->config.features &
					  (SHM_PASSTHROUGH | SHM_WITHOUT_MASK | SHM_READDIRPLUS));

	if (!p->writable)
		return features;
	if ((p->profile ? p->profile : access->profile) == LARDER__V1__VOLUME__PROFILE__LARGE_FILES)
		return features | SHM_WRITABLE | SHM_WRITABLE_PASSTHROUGH;
	return (features & ~(uint32_t)SHM_PASSTHROUGH) | SHM_WRITABLE;
}

static uint32_t features_of(const struct mounts *m, const struct mount_point *p,
			    const struct catalog_head *head)
{
	struct node_dataset *d = p->dataset;
	CLEANUP(vfs_tree_close) struct vfs_tree *shown = NULL;
	struct node_dataset_access access;
	struct vfs_stats tree = {0};

	if (vfs_dataset_tree(d, head->version, &shown, NULL) == 0) /* else the session says why not */
		vfs_statfs(shown, &tree);
	bool live = !p->is_pinned && node_dataset_sync_mode(d, head->config) != SYNC_SNAPSHOT;
	bool small = wants_small_files(p, profile_is_small(&tree));
	node_dataset_access_get(d, &access);
	if (node_dataset_channel(d))
		return SHM_VOLUME | volume_features(p, &access) | (access.noexec ? SHM_NOEXEC : 0u);
	return (m->config.features & ~(uint32_t)(small ? SHM_PASSTHROUGH : SHM_NO_OPEN)) |
	       (access.noexec ? SHM_NOEXEC : 0u) | (live ? SHM_LIVE : 0u) | (p->is_pinned ? SHM_PINNED : 0u);
}

/* With id mapping, requests would not name their user. An overlay uses its lower layer as root, and copies
 * the root directory's mode. */
static uint32_t privacy_features(const struct mount_point *p)
{
	if (!p->is_private)
		return 0;
	if (p->admits_group)
		return SHM_PRIVATE | SHM_PRIVATE_GROUP | SHM_WITHOUT_IDMAP;
	return p->private_uid || p->overlay_mode ? SHM_PRIVATE | SHM_WITHOUT_IDMAP : SHM_ROOT_ONLY;
}

static int make_mount(struct mounts *m, struct mount_point *p, const struct catalog_head *head,
		      struct err *err)
{
	struct control_mounted made;
	struct control_mount c = {.dataset = node_dataset_name(p->dataset),
				  .target = p->target,
				  .max_read = MAX_READ,
				  .features = features_of(m, p, head) | privacy_features(p)};
	struct shm shm;

	int r = control_mount(m->config.control, &c, &made, err);
	if (r)
		return r;
	CLEANUP(fd_close) int dev_fd = made.dev_fd;
	CLEANUP(fd_close) int memory_fd = made.memory_fd;
	r = shm_map(memory_fd, &shm, err);
	if (!r) {
		(void)pthread_rwlock_wrlock(&m->lock);
		memcpy(p->id, shm.h->session, sizeof p->id);
		(void)pthread_rwlock_unlock(&m->lock);
		r = start_session(p, dev_fd, memory_fd, shm.h, head, err);
		shm_unmap(&shm);
	}
	if (!r && p->writable)
		volume_probe_store(p->volume);
	if (r)
		(void)!control_unmount(m->config.control, p->id, true,
				       NULL); /* the first error is the one to report */
	return r;
}

/* Reserves the target. 0; 1: mounted already, the same dataset, at *ret_version; -EBUSY. */
static int reserve(struct mounts *m, struct mount_point *p, uint64_t *ret_version, struct err *err)
{
	struct session_stats stats;
	int r = 0;

	(void)pthread_rwlock_wrlock(&m->lock);
	const struct mount_point *there = find_target(m, p->target);
	if (!there) {
		p->busy = true;
		list_push_back(&m->list, &p->link);
	} else if (there->busy || there->dataset != p->dataset) {
		r = err_set(err, -EBUSY, "%s is mounted already, with %s", p->target,
			    node_dataset_name(there->dataset));
	} else if (there->volume && there->writable != p->writable) {
		r = err_set(err, -EBUSY, "%s is mounted already, %s", p->target,
			    there->writable ? "read-write" : "read-only");
	} else {
		point_stats(there, &stats);
		*ret_version = stats.version;
		r = 1;
	}
	(void)pthread_rwlock_unlock(&m->lock);
	return r;
}

int mounts_publish(struct mounts *m, struct node_dataset *d, const char *target,
		   const struct catalog_head *head, const struct mounts_permit *permit, struct err *err)
{
	CLEANUP(point_free) struct mount_point *p = NULL;
	uint64_t version = head->version;
	int r = serve_again(m, target, version, permit, err);

	if (r)
		return r;
	r = point_new(m, d, target, &p);
	if (r)
		return err_set(err, r, "mounting %s: %s", node_dataset_name(d),
			       r == -ENOENT ? "it was deleted" : err_text(r));
	p->profile = permit->profile;
	p->gid = permit->gid;
	p->force_gid = permit->force_gid;
	p->overlay_mode = permit->overlay_mode;
	p->overlay_uid = permit->overlay_uid;
	p->is_pinned = permit->overlay_mode || permit->keeps_version;
	p->writable = permit->writable;
	p->is_private = permit->is_private;
	p->admits_group = permit->admits_group;
	struct node_dataset_access access;
	node_dataset_access_get(d, &access);
	p->private_uid =
		p->is_private && access.uid && !permit->ignores_owner ? access.uid : permit->private_uid;
	(void)mounts_follow(m, d, NULL); /* a pod that joins a mount must not begin with the version before */
	r = reserve(m, p, &version, err);
	if (r)
		return r < 0 ? r : permit->allows(permit->ctx, node_dataset_name(d), version, err);
	r = permit->allows(permit->ctx, node_dataset_name(d), version, err);
	if (!r)
		r = make_mount(m, p, head, err);
	if (r) {
		unlink_point(m, p);
		return r;
	}
	end_unserved(m, target);
	not_busy(m, TAKE(p));
	log_write(LOG_INFO, "mounted", LOG_STR("dataset", node_dataset_name(d)), LOG_STR("target", target),
		  LOG_INT("version", head->version), NULL);
	/* The head may have moved between its choice and the list: follow what is the head now. */
	(void)mounts_follow(m, d, NULL);
	return 0;
}

/* ---- ending ---- */

/* A mount that was detached while in use is served until its last user lets go of it: only then do its threads end. */
static void *drain_main(void *arg)
{
	struct mount_point *p = arg;
	struct mounts *m = p->all;

	(void)point_free(p);
	thread_ends(m);
	return NULL;
}

static int mark_busy(struct mounts *m, const char *target, struct mount_point **ret, struct err *err)
{
	(void)pthread_rwlock_wrlock(&m->lock);
	struct mount_point *p = find_target(m, target);
	int r = !p        ? err_set(err, -ENOENT, "there is no Larder mount at %s", target)
		: p->busy ? err_set(err, -EBUSY, "%s is being mounted or unmounted", target)
			  : 0;
	if (!r)
		p->busy = true;
	(void)pthread_rwlock_unlock(&m->lock);
	*ret = p;
	return r;
}

#define DRAIN_WAIT_S 2
#define IMPATIENT_NS (10 * NS_PER_S)

/* Whether @thread has ended, and is joined. A copy of its mount in another mount namespace keeps a session alive: nobody waits
 * for that. Such a namespace has copies of all mounts, so after one wait in vain those that follow are spared. */
static bool has_drained(struct mounts *m, pthread_t thread)
{
	struct timespec until;

	if (clock_mono_ns() < m->impatient_until_ns)
		return false;
	(void)clock_gettime(CLOCK_REALTIME, &until);
	until.tv_sec += DRAIN_WAIT_S;
	if (pthread_timedjoin_np(thread, NULL, &until) == 0)
		return true;
	m->impatient_until_ns = clock_mono_ns() + IMPATIENT_NS;
	return false;
}

/* Takes @p, which is marked busy, off the list and lets its session go. -errno: it stays, and is not busy any more. */
static int end_point(struct mounts *m, struct mount_point *p, bool lazy, struct err *err)
{
	pthread_t thread;

	int r = control_unmount(m->config.control, p->id, lazy, err);
	if (r) {
		not_busy(m, p);
		return r;
	}
	unlink_point(m, p);
	log_write(LOG_INFO, "unmounted", LOG_STR("target", p->target), NULL);
	thread_begins(m);
	if (pthread_create(&thread, NULL, drain_main, p)) {
		(void)drain_main(p);
		return 0;
	}
	if (lazy || !has_drained(m, thread))
		(void)pthread_detach(thread);
	return 0;
}

static bool find_unserved(struct mounts *m, const char *target, uint8_t ret_id[SHM_SESSION_BYTES])
{
	bool found = false;

	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->unserved) {
		const struct unserved *u = LIST_ENTRY(l, struct unserved, link);
		if (strcmp(u->kept.target, target) != 0)
			continue;
		memcpy(ret_id, u->kept.id, sizeof u->kept.id);
		found = true;
	}
	(void)pthread_rwlock_unlock(&m->lock);
	return found;
}

int mounts_unpublish(struct mounts *m, const char *target, bool lazy, struct err *err)
{
	uint8_t id[SHM_SESSION_BYTES];
	struct mount_point *p;
	int r = mark_busy(m, target, &p, err);

	if (!r)
		return end_point(m, p, lazy, err);
	if (r != -ENOENT || !find_unserved(m, target, id))
		return r;
	r = control_unmount(m->config.control, id, lazy, err);
	if (!r)
		end_unserved(m, target);
	return r;
}

/* ---- telling them ---- */

static int switch_point(struct mount_point *p, const struct catalog_head *head, struct err *err)
{
	const struct vfs_version version = version_of(head);
	int r = p->live ? 0 : node_dataset_need_listing(p->dataset, head->config, err);

	return r ? r : session_switch(p->session, &version, err);
}

static void note_switch(struct mount_point *p, int r, const struct err *why)
{
	bool is_behind = r == -EBUSY || r == -ETIMEDOUT;
	bool was_behind = atomic_exchange(&p->is_behind, is_behind);

	if (is_behind)
		task_wake_at(&p->all->catch_up, clock_mono_ns() + CATCH_UP_NS);
	if (r && !(is_behind && was_behind))
		log_write(LOG_ERROR, "cannot switch a mount to the new version", LOG_STR("target", p->target),
			  LOG_STR("error", err_words(why, r)), NULL);
}

/* The mounts share one mounter, so after a timeout the others do not wait for it. */
static int show(struct mounts *m, const struct node_dataset *d, const struct catalog_head *head,
		struct err *err)
{
	struct err why = {0};
	int first = 0, r = 0;

	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		if (!p->served || p->dataset != d || p->volume || p->is_pinned)
			continue;
		if (r != -ETIMEDOUT) {
			why = (struct err){0};
			r = switch_point(p, head, &why);
		}
		note_switch(p, r, &why);
		if (p->is_behind && r && !first && !p->busy && !p->ended)
			first = err_set(err, -EBUSY,
					"version %llu exists, but %s cannot show it yet and keeps trying: %s",
					(unsigned long long)head->version, p->target, err_words(&why, r));
	}
	(void)pthread_rwlock_unlock(&m->lock);
	return first;
}

/* Returns a mount's reference to the dataset of the mount number @index among those that are behind, or NULL. */
static struct node_dataset *hold_behind(struct mounts *m, size_t index)
{
	struct node_dataset *d = NULL;

	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		if (p->is_behind && index-- == 0 && node_dataset_mount(p->dataset) == 0)
			d = p->dataset;
	}
	(void)pthread_rwlock_unlock(&m->lock);
	return d;
}

/* A mount that catches up makes this skip the next one, so only a round that finds none is the last. */
static int64_t catch_up(void *ctx)
{
	struct mounts *m = ctx;
	size_t count = 0;

	for (struct node_dataset *d; (d = hold_behind(m, count)); count++) {
		(void)mounts_follow(m, d, NULL);
		(void)node_dataset_unmount(d);
	}
	return count ? clock_mono_ns() + CATCH_UP_NS : TASK_NEVER;
}

int mounts_follow(struct mounts *m, struct node_dataset *d, struct err *err)
{
	struct catalog_head head, then = {0};
	int r = 0;

	/* Two that follow at once may end in either order: the one that sees an older version than now shows again. */
	while (node_dataset_head(d, &head, NULL) == 0 && head.version != then.version) {
		r = show(m, d, &head, err);
		then = head;
	}
	return r;
}

static void tell_all(struct mounts *m, const struct hash256 *object,
		     void (*tell)(struct session *s, const struct hash256 *object))
{
	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		if (p->served && !p->volume)
			tell(p->session, object);
	}
	(void)pthread_rwlock_unlock(&m->lock);
}

void mounts_sealed(struct mounts *m, const struct hash256 *object)
{
	tell_all(m, object, session_object_sealed);
}

void mounts_wanted(struct mounts *m, const struct hash256 *object)
{
	tell_all(m, object, session_object_wanted);
}

void mounts_spoiled(struct mounts *m, const struct hash256 *object)
{
	tell_all(m, object, session_object_spoiled);
}

void mounts_note_uses(struct mounts *m)
{
	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		if (!p->busy && !p->volume && !p->is_pinned)
			node_dataset_note_use(p->dataset, USE_MOUNT);
	}
	(void)pthread_rwlock_unlock(&m->lock);
}

void mounts_each(struct mounts *m, void (*visit)(void *ctx, const struct session_stats *stats), void *ctx)
{
	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		struct session_stats stats;
		if (p->busy)
			continue;
		point_stats(p, &stats);
		stats.small_files_anew = !p->volume && wants_small_files(p, stats.small_files_anew);
		visit(ctx, &stats);
	}
	(void)pthread_rwlock_unlock(&m->lock);
}

void mounts_add_warnings(struct mounts *m, Larder__V1__DatasetStatus *status)
{
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", status->namespace_, status->name);
	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		if (!p->busy && p->volume && strcmp(node_dataset_name(p->dataset), name) == 0)
			rw_session_add_warnings(p->rw_session, status);
	}
	(void)pthread_rwlock_unlock(&m->lock);
}

void mounts_prepare_exit(struct mounts *m, int64_t until_ns)
{
	(void)pthread_rwlock_rdlock(&m->lock);
	list_for_each (l, &m->list) {
		struct mount_point *p = LIST_ENTRY(l, struct mount_point, link);
		if (p->served && p->volume)
			rw_session_prepare_exit(p->rw_session, until_ns);
	}
	(void)pthread_rwlock_unlock(&m->lock);
}
