/*
 * Requests that first need names from the store, and lookups that the read leases answer.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/mirror/private.h"
#include "common/dataset/freshness.h"

#define IMPORT_ROUNDS_MAX  4096u
#define JOINING_ROUNDS_MAX 8u
#define CHECKED_MAX        4u     /* names of one request that are remembered as checked */
#define RENAME_LISTED_MAX  30000u /* entries; a larger directory is renamed in steps */
#define REMOVE_LISTED_MAX  2000u
#define WALK_LOOKUPS       3u
#define WALK_NS            NS_PER_S
#define WALKED_ENTRIES_MAX 256u
#define ENTRIES_PER_LOOKUP 16u /* of a listing that cost as much as one LOOKUP */

/* Lists the directories that @reply asks for. Sets q->importing if the request can do without one that has failed. */
static int import_directories(struct volume *v, NsRequest *q, const NsReply *reply)
{
	bool required = reply->error == EAGAIN && !reply->stale;
	size_t limit = q->op == NS_OP(REMOVE)                       ? REMOVE_LISTED_MAX
		       : q->to_path && q->op != NS_OP(PREPARE_MOVE) ? RENAME_LISTED_MAX
								    : 0;

	if (reply->stale && !q->time_ns)
		q->time_ns = reply->now_ns;
	for (size_t i = 0; i < reply->n_imports; i++) {
		int r = volume_import_small(v, reply->imports[i], required, limit);
		if (r == -EOVERFLOW)
			return q->op == NS_OP(REMOVE) ? -ENOTEMPTY : -EXDEV;
		q->importing |= r && reply->stale;
		if (r && r != -ENOTDIR && !reply->stale) /* of a file, only the description is wanted */
			return r;
		if (ns_is_mutation(q) && q->op != NS_OP(REMOVE) && reply->imports[i] != NS_ROOT &&
		    (r = rights_describe_directory(v, reply->imports[i])) != 0)
			return r;
	}
	return 0;
}

static bool is_pending_file(const NsInode *n)
{
	return S_ISREG(n->mode) && !n->whole;
}

/* A notice counts only if it is later than the value. */
static void forget_cached_name(struct volume *v, uint64_t dir, const char *path)
{
	const char *slash = strrchr(path, '/');
	const NsCacheItem notice = {NS_INIT(cache_item), .kind = NS_ITEM(NAME), .id = dir,
				    .name = ns_text(slash ? slash + 1 : path),
				    .clock_ns = volume_totals(v).clock_ns + 1};

	(void)lease_cache_put(volume_cache(v), lease_cache_session(volume_cache(v)), &notice,
			      clock_boot_ns());
}

static int call_importing(struct volume *v, struct flat_listing *flat, const struct volume_once *once,
			  NsRequest q, NsReply **ret)
{
	uint64_t refreshed = 0, checked[CHECKED_MAX];
	bool was_pending = false;

	watch_use(v);
	q.checked = checked;
	q.checks_markers = ns_is_mutation(&q);
	for (unsigned round = 0, checks = 0; round < IMPORT_ROUNDS_MAX; round++) {
		int r = volume_send(v, once, q, ret);
		const NsReply *reply = *ret;
		if (r == -EAGAIN && reply && reply->stand_in && ns_is_mutation(&q)) {
			if ((r = volume_end_stand_in(v, reply->stand_in)) != 0)
				return r;
			*ret = ns_reply_free(*ret);
			continue;
		}
		bool has_found = !r && q.op == NS_OP(LOOKUP);
		/* An import skips a pending file. If that has lost its name in a conflict since, the store has another. */
		if (was_pending && r == -ENOENT) {
			was_pending = false;
			forget_cached_name(v, refreshed, q.path); /* that reply has leased its absence */
			refreshed = q.n_checked = checks = 0;
			*ret = ns_reply_free(*ret);
			continue;
		}
		was_pending = has_found && is_pending_file(reply->inode);
		if (has_found && round)
			volume_note_confirmed(v, reply);
		if (has_found && *reply->import_name && volume_trusts_lookup(v, reply))
			return 0;
		if (!reply || !reply->n_imports ||
		    (r != -EAGAIN && (ns_is_mutation(&q) || refreshed == reply->imports[0])))
			return r;
		if (r == -EAGAIN && *reply->import_name && !reply->check_marker &&
		    round < JOINING_ROUNDS_MAX && volume_join_import(v, reply)) {
			*ret = ns_reply_free(*ret);
			continue;
		}
		refreshed = reply->imports[0];
		int result = reply->check_marker
				     ? volume_import_entry(v, NULL, refreshed, reply->import_name, true)
			     : *reply->import_name ? volume_import_name(v, flat, &q, reply)
			     : q.op == NS_OP(LIST) ? volume_import_for_listing(v, flat, reply)
						   : import_directories(v, &q, reply);
		if (result == -EINTR || (result == -EIO && freshness_is_set(&volume_spec(v)->freshness)))
			return result; /* the expired answer could deny a file that others have committed */
		if (result < 0)
			return r == -EAGAIN || (result == -EOVERFLOW && q.op == NS_OP(LIST)) ? result : r;
		if (result || reply->check_marker)
			checked[checks++ % CHECKED_MAX] =
				ns_item_key(NS_ITEM(NAME), refreshed, reply->import_name);
		q.n_checked = MIN(checks, CHECKED_MAX);
		*ret = ns_reply_free(*ret);
	}
	return -EIO;
}

int volume_call(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret)
{
	return call_importing(v, NULL, once, q, ret);
}

int volume_call_flat(struct volume *v, struct flat_listing *flat, NsRequest q, NsReply **ret)
{
	return call_importing(v, flat, NULL, q, ret);
}

enum { UNCACHED = 1, EXPIRED };

/* One of those if the cache cannot answer. If it lacks only the last name, @ret_dir gets the directory of that. */
static int lookup_cached(struct volume *v, uint64_t inode, const char *path, NsReply **ret, uint64_t *ret_dir)
{
	char name[NS_NAME_MAX + 1];

	watch_use(v);
	for (bool more = *path; more; path += more) {
		size_t len = strcspn(path, "/");
		if (!len || len > NS_NAME_MAX)
			return UNCACHED;
		*(char *)mempcpy(name, path, len) = '\0';
		path += len;
		more = *path;
		uint64_t dir = inode;
		if (more && (inode = lease_cache_last_name(volume_cache(v), dir, name)))
			continue; /* the last name confirms the directories above it */
		if (!lease_cache_name(volume_cache(v), dir, name, &inode)) {
			*ret_dir = more ? 0 : dir;
			return lease_cache_has_expired(volume_cache(v), dir, name) ? EXPIRED : UNCACHED;
		}
		if (dir == v->mirror->walked_dir && inode && !more)
			v->mirror->walked_hits++;
		refresh_note_lookup(v, dir, name);
		if (!inode)
			return -ENOENT;
	}
	*ret = lease_cache_inode(volume_cache(v), inode, false);
	return *ret ? 0 : UNCACHED;
}

NsReply *mirror_lookup_cached(struct volume *v, uint64_t dir, const char *name)
{
	NsReply *reply = NULL;

	return lookup_cached(v, dir, name, &reply, &(uint64_t){0}) == 0 ? reply : NULL;
}

/* Whether the other names of @dir are likely to be looked up too: several just were, or were in the directory before it. */
static bool is_being_walked(struct volume *v, uint64_t dir, unsigned lookups)
{
	struct volume_mirror *m = v->mirror;

	LOCK_GUARD(&m->lock);
	if (lookups != WALK_LOOKUPS && (dir == m->walked_dir || m->walked_hits < WALK_LOOKUPS))
		return false;
	m->walked_dir = dir;
	m->walked_hits = 0;
	return true;
}

/* Leases all entries of a directory that is too large for one LOOKUP, once its lookups have cost about as much as that does. */
static void lease_if_walked(struct volume *v, uint64_t dir, unsigned lookups)
{
	CLEANUP(ns_reply_free) NsReply *known = lease_cache_inode(volume_cache(v), dir, false);
	uint64_t entries = known ? known->inode->entries : 0;
	char from[VOLUME_CURSOR_BYTES] = "";

	if (entries <= WALKED_ENTRIES_MAX || entries > LEASED_ENTRIES_MAX ||
	    lookups != entries / ENTRIES_PER_LOOKUP)
		return;
	for (bool more = true; more;) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;

		more = volume_send(v, NULL,
				   (NsRequest){NS_REQUEST(LIST), .inode = dir, .path = from,
					       .importing = true, .with_items = true,
					       .ignores_delegations = true},
				   &page) == 0 &&
		       volume_list_next(page, from);
	}
}

static unsigned count_found(struct volume *v, uint64_t dir)
{
	LOCK_GUARD(&v->mirror->lock);
	return burst_add(&record_of(v, dir)->found, WALK_NS);
}

static unsigned count_uncached(struct volume *v, uint64_t dir)
{
	LOCK_GUARD(&v->mirror->lock);
	return burst_add(&record_of(v, dir)->uncached, WALK_NS);
}

int mirror_lookup(struct volume *v, struct flat_listing *flat, uint64_t inode, const char *path,
		  NsReply **ret)
{
	uint64_t dir = 0;
	int r = lookup_cached(v, inode, path, ret, &dir);

	if (r <= 0)
		return r;
	unsigned lookups = dir && r == UNCACHED ? count_uncached(v, dir) : 0;
	bool wants_siblings = lookups && is_being_walked(v, dir, lookups);

	r = volume_call_flat(v, flat,
			     (NsRequest){NS_REQUEST(LOOKUP), .inode = inode, .path = ns_text(path),
					 .with_items = r == EXPIRED,
					 .count = wants_siblings ? WALKED_ENTRIES_MAX : 0},
			     ret);
	if (!r && lookups && !(*ret)->answered_by)
		lease_if_walked(v, dir, count_found(v, dir));
	return r;
}

int volume_path(struct volume *v, uint64_t inode, char ret[NS_PATH_MAX + 1])
{
	size_t at = NS_PATH_MAX + 1;

	*ret = '\0';
	while (inode && inode != NS_ROOT) {
		CLEANUP(ns_reply_free) NsReply *found = NULL;
		int r = mirror_lookup(v, NULL, inode, "", &found);
		size_t len = r ? 0 : strlen(found->inode->name);

		if (r || len >= at)
			return r ? r : -ENAMETOOLONG;
		ret[at - 1] = at > NS_PATH_MAX ? '\0' : '/';
		at -= len + 1;
		memcpy(ret + at, found->inode->name, len);
		inode = found->inode->parent;
	}
	memmove(ret, ret + at, NS_PATH_MAX + 1 - at);
	return 0;
}
