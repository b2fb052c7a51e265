#include "cache-node/fuse/writable/owners.h"

#include <errno.h>
#include <string.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define UNKNOWN_ID       UINT32_MAX
#define UID_LIFETIME_NS  (200 * NS_PER_MS)
#define MOUNTER_PAUSE_NS (30 * NS_PER_S) /* after it has let a question time out */
#define IDLE_NS          (2 * NS_PER_S)  /* after which the kernel has nothing cached */

enum { THREAD_SLOTS = 1024, USER_SLOTS = 61, CACHED_SLOTS = 251, UNCACHED_REPLIES = 64 };

struct caller {
	uint32_t uid, gid;
	bool is_outsider; /* a user outside the group that may write */
};

struct known_thread {
	uint32_t id;
	struct caller caller;
	int64_t since_ns, asked_ns; /* when it was first and last seen with that uid */
};

struct known_user {
	uint32_t uid;
	int64_t seen_ns;
};

struct rw_owners {
	pthread_mutex_t lock; /* guards the rest; a leaf */
	struct known_thread threads[THREAD_SLOTS];
	struct known_user users[USER_SLOTS];
	int64_t paused_until_ns;
	int64_t changed_ns; /* when a user other than root last changed something */
	bool is_mixed;      /* the kernel may have the views of several readers */
	uint32_t user;      /* of the last request */
	unsigned replies;   /* since the kernel's cache was dropped, up to UNCACHED_REPLIES */
	int64_t replied_ns;
	bool has_seen_user; /* other than root */
	uint64_t cached
		[CACHED_SLOTS]; /* node ids that the kernel may keep with a user as owner; a displaced one just expires */
};

struct rw_owners *rw_owners_new(void)
{
	struct rw_owners *o = mem_calloc(1, sizeof *o);

	if (o)
		(void)pthread_mutex_init(&o->lock, NULL);
	return o;
}

struct rw_owners *rw_owners_free(struct rw_owners *o)
{
	if (o)
		(void)pthread_mutex_destroy(&o->lock);
	return mem_free(o);
}

/* ---- who calls ---- */

/* Whether *ret is recent enough. Programs change their uid just after they start, so an answer lasts as long as it has held. */
static bool recall_caller(struct rw_owners *o, uint32_t thread, int64_t now_ns, struct caller *ret)
{
	LOCK_GUARD(&o->lock);
	const struct known_thread *t = &o->threads[thread % THREAD_SLOTS];

	*ret = t->id == thread ? t->caller : (struct caller){.uid = UNKNOWN_ID, .gid = UNKNOWN_ID};
	return now_ns < o->paused_until_ns ||
	       (t->id == thread &&
		now_ns - t->asked_ns < MIN((t->asked_ns - t->since_ns) / 2, UID_LIFETIME_NS));
}

static bool needs_group(const struct rw_session *s)
{
	return !(s->view.mode & S_IWOTH);
}

/* A mount that allows id mapping gets the uid only with requests that create something, and no request has further groups.
 * A caller who may not write sees root as the owner. */
static struct caller caller_of(const struct rw_request *r)
{
	struct rw_session *s = r->session;
	struct rw_owners *o = s->owners;
	uint32_t thread = r->in.pid, uid = r->in.uid;
	struct caller known;
	int64_t now_ns = clock_mono_ns();
	struct mounter_user user;

	if (uid != UNKNOWN_ID && (!uid || !needs_group(s) || r->in.gid == s->view.gid))
		return (struct caller){.uid = uid, .gid = r->in.gid};
	if (!thread)
		return (struct caller){.uid = UNKNOWN_ID, .gid = UNKNOWN_ID};
	if (recall_caller(o, thread, now_ns, &known))
		return known;
	int result = mounter_thread_user(s->mounter, s->shm.h->session, thread, s->view.gid, &user);

	LOCK_GUARD(&o->lock);
	struct known_thread *t = &o->threads[thread % THREAD_SLOTS];
	if (result == -ETIMEDOUT)
		o->paused_until_ns = now_ns + MOUNTER_PAUSE_NS;
	if (!result) {
		bool is_outsider = user.uid && needs_group(s) && !user.is_member;

		known = (struct caller){is_outsider ? 0 : user.uid, user.gid, is_outsider};
	}
	bool is_same = t->id == thread && t->caller.uid == known.uid;
	*t = (struct known_thread){thread, known, is_same ? t->since_ns : now_ns, now_ns};
	return known;
}

/* Whether the kernel must forget what it has cached for others. Users who keep reading side by side share its cache. */
static bool needs_own_view(struct rw_owners *o, uint32_t user, bool changes)
{
	struct known_user *last = &o->users[user % USER_SLOTS];
	int64_t now_ns = clock_mono_ns();
	bool is_new = last->uid != user || now_ns - last->seen_ns > IDLE_NS;

	*last = (struct known_user){user, now_ns};
	o->changed_ns = changes && user ? now_ns : o->changed_ns;
	o->has_seen_user |= user != 0;
	o->is_mixed |= o->user != user;
	o->user = user;
	return o->is_mixed && (is_new || now_ns - o->changed_ns <= IDLE_NS);
}

/* Returns the owner to show to the caller. Root and unknown callers see root. */
static struct caller switch_to_caller(const struct rw_request *r, bool changes)
{
	struct rw_owners *o = r->session->owners;
	const struct caller caller = caller_of(r);
	uint32_t user = caller.uid == UNKNOWN_ID ? 0 : caller.uid;
	uint64_t stale[CACHED_SLOTS];
	size_t count = 0;

	(void)pthread_mutex_lock(&o->lock);
	if (needs_own_view(o, user, changes)) {
		for (size_t i = 0; i < CACHED_SLOTS; i++)
			if (o->cached[i])
				stale[count++] = o->cached[i];
		memset(o->cached, 0, sizeof o->cached);
		o->replies = 0;
		o->is_mixed = false;
	}
	(void)pthread_mutex_unlock(&o->lock);
	while (count)
		kernel_cache_drop_attributes(r->session->kernel_cache, stale[--count]);
	return (struct caller){user, user && caller.gid != UNKNOWN_ID ? caller.gid : 0, caller.is_outsider};
}

/* ---- which entries ---- */

/* Whether its owner could do nothing with the content that the mount's other writers cannot. */
static bool is_open_to_writers(const struct rw_session *s, uint32_t mode, uint32_t gid)
{
	uint32_t needed = (S_ISDIR(mode) ? 0777u : 0666u) & (needs_group(s) ? 0770u : 0777u);

	return (mode & (needed | S_ISUID | S_ISVTX)) == needed && (!needs_group(s) || gid == s->view.gid);
}

static bool applies_to(const struct rw_session *s)
{
	return s->writable && !s->view.uid && s->view.mode & (S_IWOTH | S_IWGRP);
}

/* An entry that the store has not been asked about may have an owner there. */
static bool belongs_to_caller(const struct rw_session *s, const NsInode *n)
{
	if (!applies_to(s) || !(n->defaults & NS_ATTR(UID)) || S_ISLNK(n->mode))
		return false;
	/* No user has made the mount of a pod, and the one who wrote the file must not be locked out. */
	if (rw_lacks_only_owner(s, n) && volume_serves_tenants(s->volume))
		return true;
	const struct fuse_attr attr = rw_attr_of(s, n);
	return is_open_to_writers(s, attr.mode, attr.gid) && !volume_may_have_stored_owner(s->volume, n);
}

/* Programs that find a file to be their user's give its group to a copy, which they could not do with root's group. */
static bool shows_callers_group(const struct rw_session *s, const NsInode *n)
{
	return !needs_group(s) && !s->view.gid && n->defaults & NS_ATTR(GID);
}

void rw_owners_show(struct rw_request *r, const NsInode *n, uint64_t nodeid, struct fuse_attr *attr,
		    struct kernel_timeouts *valid)
{
	struct rw_owners *o = r->session->owners;

	if (!belongs_to_caller(r->session, n))
		return;
	const struct caller caller = switch_to_caller(r, false);
	int64_t now_ns = clock_mono_ns();

	attr->uid = caller.uid;
	if (shows_callers_group(r->session, n))
		attr->gid = caller.gid;

	/* From the kernel's cache, a process with this uid would pass as the owner even outside the group. */
	if (caller.uid && needs_group(r->session))
		valid->entry_ns = valid->attributes_ns = 0;

	LOCK_GUARD(&o->lock);
	if (now_ns - o->replied_ns > IDLE_NS)
		o->replies = 0;
	o->replied_ns = now_ns;
	/* The kernel has one cache for all users, so it is used only while the mount is busy. */
	if (o->replies < UNCACHED_REPLIES) {
		o->replies++;
		valid->entry_ns = 0;
		if (o->has_seen_user &&
		    S_ISDIR(n->mode)) /* the root and a working directory are not looked up */
			valid->attributes_ns = 0;
	}
	if (valid->attributes_ns)
		o->cached[nodeid == FUSE_ROOT_ID ? 0 : 1 + nodeid % (CACHED_SLOTS - 1)] = nodeid;
}

void rw_owners_note_writer(struct rw_request *r)
{
	if (applies_to(r->session))
		(void)switch_to_caller(r, true);
}

int rw_owners_claim(struct rw_request *r, NsInode *wanted, uint32_t *mask)
{
	CLEANUP(ns_reply_free) NsReply *now = NULL;
	const uint32_t rights = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID);
	bool is_root = r->inode == NS_ROOT;
	bool claims = !(*mask & NS_ATTR(UID)) &&
		      !is_open_to_writers(r->session, *mask & NS_ATTR(MODE) ? wanted->mode : 0777,
					  *mask & NS_ATTR(GID) ? wanted->gid : r->session->view.gid);
	bool sets_setgid = *mask & NS_ATTR(MODE) && wanted->mode & S_ISGID;

	if (!applies_to(r->session))
		return 0;
	const struct caller caller = switch_to_caller(r, true);
	if (caller.is_outsider ? !(*mask & rights)
			       : !caller.uid || !(is_root ? *mask & rights : claims || sets_setgid))
		return 0;
	int result = volume_lookup(r->session->volume, r->inode, "", &now);
	if (result || !belongs_to_caller(r->session, now->inode))
		return result;
	if (caller.is_outsider) /* the kernel has judged by what a member with the same uid was shown */
		return -EPERM;
	/* A copy of "." must neither fail nor close the Dataset to all others. Even cp -a of an open directory sets 0700 first. */
	if (is_root) {
		*mask &= ~rights;
		return 0;
	}
	if (claims) {
		*mask |= NS_ATTR(UID);
		wanted->uid = caller.uid;
	}
	/* The kernel has allowed the mode for the group that it was shown. */
	if (!(*mask & NS_ATTR(GID)) && shows_callers_group(r->session, now->inode)) {
		*mask |= NS_ATTR(GID);
		wanted->gid = caller.gid;
	}
	return 0;
}
