#include "cache-node/fuse/writable/owners.h"

#include <errno.h>
#include <string.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define UNKNOWN_UID      UINT32_MAX
#define UID_LIFETIME_NS  (200 * NS_PER_MS)
#define MOUNTER_PAUSE_NS (30 * NS_PER_S) /* after it has let a question time out */
#define IDLE_NS          (2 * NS_PER_S)  /* after which the kernel has nothing cached */

enum { THREAD_SLOTS = 1024, CACHED_SLOTS = 251, UNCACHED_REPLIES = 64 };

struct known_thread {
	uint32_t id, uid;
	int64_t since_ns, asked_ns; /* when it was first and last seen with that uid */
};

struct rw_owners {
	pthread_mutex_t lock; /* guards the rest; a leaf */
	struct known_thread threads[THREAD_SLOTS];
	int64_t paused_until_ns;
	uint32_t user;    /* of the last request */
	unsigned replies; /* to that user in a row, up to UNCACHED_REPLIES */
	int64_t replied_ns;
	bool has_seen_user; /* other than root */
	uint64_t cached
		[CACHED_SLOTS]; /* node ids that the kernel may keep with that user as owner; a displaced one just expires */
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
static bool recall_uid(struct rw_owners *o, uint32_t thread, int64_t now_ns, uint32_t *ret)
{
	LOCK_GUARD(&o->lock);
	const struct known_thread *t = &o->threads[thread % THREAD_SLOTS];

	*ret = t->id == thread ? t->uid : UNKNOWN_UID;
	return now_ns < o->paused_until_ns ||
	       (t->id == thread &&
		now_ns - t->asked_ns < MIN((t->asked_ns - t->since_ns) / 2, UID_LIFETIME_NS));
}

/* A mount that allows id mapping gets the uid only with requests that create something. */
static uint32_t caller_uid(const struct rw_request *r)
{
	struct rw_session *s = r->session;
	struct rw_owners *o = s->owners;
	uint32_t thread = r->in.pid, known = r->in.uid, uid;
	int64_t now_ns = clock_mono_ns();

	if (known != UNKNOWN_UID || !thread || recall_uid(o, thread, now_ns, &known))
		return known;
	int result = mounter_thread_user(s->mounter, s->shm.h->session, thread, &uid);

	LOCK_GUARD(&o->lock);
	struct known_thread *t = &o->threads[thread % THREAD_SLOTS];
	if (result == -ETIMEDOUT)
		o->paused_until_ns = now_ns + MOUNTER_PAUSE_NS;
	if (result)
		uid = known;
	*t = (struct known_thread){thread, uid, t->id == thread && t->uid == uid ? t->since_ns : now_ns,
				   now_ns};
	return uid;
}

/* Returns the owner to show to the caller. Root and unknown callers see root. */
static uint32_t switch_to_caller(const struct rw_request *r)
{
	struct rw_owners *o = r->session->owners;
	uint32_t uid = caller_uid(r), user = uid == UNKNOWN_UID ? 0 : uid;
	uint64_t stale[CACHED_SLOTS];
	size_t count = 0;

	(void)pthread_mutex_lock(&o->lock);
	if (o->user != user) {
		for (size_t i = 0; i < CACHED_SLOTS; i++)
			if (o->cached[i])
				stale[count++] = o->cached[i];
		memset(o->cached, 0, sizeof o->cached);
		o->user = user;
		o->replies = 0;
		o->has_seen_user = true;
	}
	(void)pthread_mutex_unlock(&o->lock);
	while (count)
		kernel_cache_drop_attributes(r->session->kernel_cache, stale[--count]);
	return user;
}

/* ---- which entries ---- */

/* Whether its owner could do nothing with the content that others cannot. */
static bool is_open_to_all(uint32_t mode)
{
	uint32_t needed = S_ISDIR(mode) ? 0777 : 0666;

	return (mode & (needed | S_ISUID | S_ISVTX)) == needed;
}

static bool applies_to(const struct rw_session *s)
{
	return s->writable && !s->view.uid && s->view.mode & S_IWOTH;
}

/* An entry that the store has not been asked about may have an owner there. */
static bool belongs_to_caller(const struct rw_session *s, const NsInode *n)
{
	return applies_to(s) && n->defaults & NS_ATTR(UID) && !S_ISLNK(n->mode) &&
	       is_open_to_all(rw_attr_of(s, n).mode) && !volume_may_have_stored_owner(s->volume, n);
}

void rw_owners_show(struct rw_request *r, const NsInode *n, uint64_t nodeid, struct fuse_attr *attr,
		    struct kernel_timeouts *valid)
{
	struct rw_owners *o = r->session->owners;

	if (!belongs_to_caller(r->session, n))
		return;
	attr->uid = switch_to_caller(r);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&o->lock);
	if (now_ns - o->replied_ns > IDLE_NS)
		o->replies = 0;
	o->replied_ns = now_ns;
	/* The kernel has one cache for all users, so it is used only while one of them keeps the mount busy. */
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
		(void)switch_to_caller(r);
}

int rw_owners_claim(struct rw_request *r, NsInode *wanted, uint32_t *mask)
{
	CLEANUP(ns_reply_free) NsReply *now = NULL;
	const uint32_t rights = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID);
	bool is_root = r->inode == NS_ROOT;
	bool claims = *mask & NS_ATTR(MODE) && !(*mask & NS_ATTR(UID)) && !is_open_to_all(wanted->mode);

	if (!applies_to(r->session) || !(is_root ? *mask & rights : claims))
		return 0;
	uint32_t user = switch_to_caller(r);
	if (!user)
		return 0;
	int result = volume_lookup(r->session->volume, r->inode, "", &now);
	if (result || !belongs_to_caller(r->session, now->inode))
		return result;
	/* A copy of "." must neither fail nor close the Dataset to all others. Even cp -a of an open directory sets 0700 first. */
	*mask = is_root ? *mask & ~rights : *mask | NS_ATTR(UID);
	wanted->uid = user;
	return 0;
}
