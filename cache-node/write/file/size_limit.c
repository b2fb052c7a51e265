#include "cache-node/write/size_limit.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "cache-node/write/file/private.h"
#include "cache-node/write/space.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define HEADER_BYTES  "larder-size"
#define HEADER_VOLUME "larder-volume" /* the root has it, perhaps empty, if any directory has a limit */
#define SLOTS         256u
#define REMEMBER_NS   (30 * NS_PER_S) /* which directory has a limit */
#define MEASURE_NS (10 * NS_PER_S) /* between measurements, unless they take more than a twentieth of that */
#define DEPTH_MAX  (NS_PATH_MAX / 2)

struct usage {
	uint64_t dir; /* 0: the slot is free */
	uint64_t limit, measured_bytes;
	uint64_t charged_bytes;     /* since that measurement began */
	int64_t began_ns, ended_ns; /* of that measurement; 0: there is none */
	bool is_measuring;
	struct tenant_files {
		bool is_known;
		uint64_t count, limit; /* in all of the tenant's claims; a limit of 0 is none */
	} files;
};

/* Guarded by volume_files.lock. */
struct size_limits {
	struct ancestor {
		uint64_t inode, limited; /* the nearest directory with a limit; 0: none */
		int64_t until_ns;
	} ancestors[SLOTS];
	struct usage usages[SLOTS];
};

/* 0 if it has none. */
static uint64_t limit_of(const NsInode *n)
{
	const char *text = S_ISDIR(n->mode) ? ns_header_of(n, HEADER_BYTES) : NULL;
	uint64_t bytes;

	return text && number_parse(text, INT64_MAX, &bytes) == 0 ? bytes : 0;
}

static int get_inode(struct volume *v, uint64_t id, NsReply **ret)
{
	return volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = id}, ret);
}

/* ---- finding the limit ---- */

/* Whether the volume may have limits. Without any, that costs one request every REMEMBER_NS. */
bool size_limits_exist(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *root = NULL;

	if (v->files->size_limits || !v->all->config.has_tenants || client_is_cut_off(v) ||
	    clock_mono_ns() < v->files->unlimited_until_ns)
		return v->files->size_limits != NULL;
	if (get_inode(v, NS_ROOT, &root) != 0) /* the next write asks again */
		return false;
	if (!ns_header_of(root->inode, HEADER_VOLUME)) {
		v->files->unlimited_until_ns = clock_mono_ns() + REMEMBER_NS;
		return false;
	}
	LOCK_GUARD(&v->files->lock);
	if (!v->files->size_limits)
		v->files->size_limits = mem_calloc(1, sizeof(struct size_limits));
	return v->files->size_limits != NULL;
}

static bool recall(struct volume *v, uint64_t inode, uint64_t *ret)
{
	LOCK_GUARD(&v->files->lock);
	const struct ancestor *a = &v->files->size_limits->ancestors[inode % SLOTS];
	*ret = a->limited;
	return a->inode == inode && clock_mono_ns() < a->until_ns;
}

/* The nearest directory with a limit at or above @inode; 0 if there is none, or that cannot be found out. */
static uint64_t find_limited(struct volume *v, uint64_t inode)
{
	uint64_t limited = 0, at = inode;

	if (recall(v, inode, &limited))
		return limited;
	limited = 0;
	for (size_t depth = 0; at && !limited && depth < DEPTH_MAX; depth++) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		if (mirror_lookup(v, NULL, at, "", &reply) != 0)
			return 0;
		limited = limit_of(reply->inode) ? at : 0;
		at = reply->inode->parent;
	}
	LOCK_GUARD(&v->files->lock);
	v->files->size_limits->ancestors[inode % SLOTS] =
		(struct ancestor){inode, limited, clock_mono_ns() + REMEMBER_NS};
	return limited;
}

/* ---- measuring ---- */

/* Corrects the masters' sum for @dir by this node's uncommitted writes. */
static int add_open_files(struct volume *v, uint64_t dir, uint64_t *bytes)
{
	CLEANUP(mem_free) void *ids = files_list_written(v);

	for (const uint64_t *id = ids; id && *id; id++) {
		CLEANUP(file_put) struct volume_file *f = file_get(v, *id, false);
		CLEANUP(content_unref)
		struct content *c = f && f->dirty_ns && file_is_linked(f) ? file_content(f) : NULL;

		if (c && find_limited(v, c->reply->inode->parent) == dir)
			*bytes += file_size(f) - MIN(*bytes, c->reply->inode->size);
	}
	return ids ? 0 : -ENOMEM;
}

/* Only the first time takes more than one request. */
static int ask_masters(struct volume *v, uint64_t dir, NsReply **ret, uint64_t *ret_bytes)
{
	do {
		*ret = ns_reply_free(*ret);
		int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(MEASURE), .inode = dir}, ret);
		if (r)
			return r;
	} while ((*ret)->more);
	*ret_bytes = (*ret)->count;
	return add_open_files(v, dir, ret_bytes);
}

static int add_up(struct volume *v, uint64_t dir, uint64_t *ret_limit, uint64_t *ret_bytes,
		  struct tenant_files *ret_files)
{
	CLEANUP(ns_reply_free) NsReply *top = NULL;
	uint64_t bytes = 0;

	int r = ask_masters(v, dir, &top, &bytes);
	if (r)
		return r;
	*ret_limit = limit_of(top->inode) ? limit_of(top->inode) : INT64_MAX;
	*ret_bytes = MIN(bytes, (uint64_t)INT64_MAX);
	const NsAccount *a = top->n_accounts ? top->accounts[0] : NULL;
	if (a)
		*ret_files = (struct tenant_files){true, a->files, a->files_max};
	if (a && a->bytes_max) /* it gets what the tenant's other claims leave */
		*ret_limit = MIN(*ret_limit, a->bytes_max - MIN(a->bytes_max, a->bytes - top->count));
	return 0;
}

/* The slot of @dir, or else the one that was measured longest ago. NULL if all are being measured. */
static struct usage *usage_of(struct size_limits *all, uint64_t dir)
{
	struct usage *oldest = NULL;

	for (struct usage *u = all->usages; u < all->usages + SLOTS; u++) {
		if (u->dir == dir)
			return u;
		if (!u->is_measuring && (!oldest || u->ended_ns < oldest->ended_ns))
			oldest = u;
	}
	if (oldest)
		*oldest = (struct usage){.dir = dir};
	return oldest;
}

/* Gives up volume_files.lock meanwhile. */
static int measure(struct volume *v, struct usage *u)
{
	uint64_t dir = u->dir, charged = u->charged_bytes, limit = 0, bytes = 0;
	int64_t began_ns = clock_mono_ns();
	struct tenant_files files = {0};

	u->is_measuring = true;
	(void)pthread_mutex_unlock(&v->files->lock);
	int r = add_up(v, dir, &limit, &bytes, &files);
	(void)pthread_mutex_lock(&v->files->lock);
	u->is_measuring = false;
	if (!r)
		*u = (struct usage){dir,      limit,           bytes, u->charged_bytes - charged,
				    began_ns, clock_mono_ns(), false, files};
	return r;
}

static uint64_t room_of(const struct usage *u)
{
	return u->limit - MIN(u->limit, u->measured_bytes + u->charged_bytes);
}

/* 0, -ENOSPC, or -EAGAIN: wait and call it again. Only a measurement that began after @asked_ns refuses, because files may have
 * been deleted. Such measurements take at most half of the time. */
static int try_charge(struct volume *v, uint64_t dir, uint64_t bytes, int64_t asked_ns, struct usage *ret)
{
	LOCK_GUARD(&v->files->lock);
	struct usage *u = usage_of(v->files->size_limits, dir);
	if (!u)
		return -EAGAIN;
	int64_t age_ns = clock_mono_ns() - u->ended_ns, cost_ns = u->ended_ns - u->began_ns;
	bool is_due = !u->ended_ns || age_ns > MAX(MEASURE_NS, 20 * cost_ns) ||
		      (bytes > room_of(u) && u->began_ns < asked_ns && age_ns > cost_ns);
	int r = is_due && !u->is_measuring ? measure(v, u) : 0;
	if (r)
		return r;
	*ret = *u;
	if (!u->ended_ns || bytes > room_of(u))
		return u->began_ns < asked_ns ? -EAGAIN : -ENOSPC;
	u->charged_bytes += bytes;
	*ret = *u;
	return 0;
}

static int charge(struct volume *v, uint64_t dir, uint64_t bytes, struct usage *ret)
{
	struct wait w = wait_begin(v, EVENT_NONE, OUTAGE_TIMEOUT_NS);
	int r;

	while ((r = try_charge(v, dir, bytes, w.began_ns, ret)) == -EAGAIN && (r = wait_next(&w)) == 0)
		;
	return r == -ETIMEDOUT ? -EIO : r;
}

int size_limit_admit(struct volume *v, uint64_t file_bytes)
{
	return volume_evicts(v) && file_bytes > volume_quota(v) ? -ENOSPC : 0;
}

int size_limit_charge(struct volume_file *f, uint64_t offset, uint64_t len)
{
	struct usage usage = {0};

	if (size_limit_admit(f->volume, (offset == VOLUME_APPEND ? 0 : offset) + len) != 0)
		return -ENOSPC;
	if (!size_limits_exist(f->volume) || file_load(f) != 0)
		return 0;
	CLEANUP(content_unref) struct content *c = file_content(f);
	if (!c)
		return 0;
	uint64_t size = file_size(f), end = (offset == VOLUME_APPEND ? size : offset) + len;
	uint64_t dir = end > size ? find_limited(f->volume, c->reply->inode->parent) : 0;
	int r = dir ? charge(f->volume, dir, end - size, &usage) : 0;
	while (r == -ENOSPC && volume_evicts(f->volume) && end <= usage.limit &&
	       (r = evictor_free_below(f->volume, dir, end - size + usage.limit / 16)) == 0)
		r = charge(f->volume, dir, end - size, &usage);
	return r == -ESTALE ? 0 : r; /* the directory was deleted */
}

/* Of the nearest directory with a limit at or above @inode. False if there is none, or it cannot be measured. */
static bool find_usage(struct volume *v, uint64_t inode, struct usage *ret)
{
	uint64_t dir = size_limits_exist(v) ? find_limited(v, inode) : 0;

	return dir && charge(v, dir, 0, ret) == 0;
}

void size_limit_apply(struct volume *v, uint64_t inode, uint64_t *used_bytes, uint64_t *free_bytes)
{
	struct usage usage = {0};

	if (!find_usage(v, inode, &usage))
		return;
	*used_bytes = usage.measured_bytes + usage.charged_bytes;
	/* With a store, the room in the staging area limits only what is not uploaded yet. */
	*free_bytes = volume_spec(v)->source_count ? room_of(&usage) : MIN(*free_bytes, room_of(&usage));
}

void size_limit_apply_files(struct volume *v, uint64_t inode, uint64_t *used_files, uint64_t *free_files)
{
	struct usage usage = {0};

	if (!find_usage(v, inode, &usage) || !usage.files.is_known)
		return;
	*used_files = usage.files.count;
	if (usage.files.limit)
		*free_files = MIN(*free_files, usage.files.limit - MIN(usage.files.limit, usage.files.count));
}

/* ---- setting ---- */

static int set_headers(struct volume *v, const NsInode *dir, const char *id, uint64_t bytes,
		       const char *tenant)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsHeaders headers = dir->headers ? *dir->headers : (NsHeaders){NS_INIT(headers)};
	char number[24];
	char *pairs[] = {ns_text(HEADER_VOLUME),    ns_text(id),    ns_text(HEADER_BYTES), number,
			 ns_text(NS_HEADER_TENANT), ns_text(tenant)};

	(void)snprintf(number, sizeof number, "%" PRIu64, bytes);
	headers.other = pairs;
	headers.n_other = LENGTH(pairs);
	return volume_send(v, NULL,
			   (NsRequest){NS_REQUEST(SETATTR), .inode = dir->id, .mask = NS_ATTR(HEADERS),
				       .attributes = &(NsInode){NS_INIT(inode), .headers = &headers}},
			   &reply);
}

/* Makes the next write look for its limit, and measure @dir. */
static void forget(struct volume *v, uint64_t dir)
{
	LOCK_GUARD(&v->files->lock);
	v->files->unlimited_until_ns = 0;
	if (!v->files->size_limits)
		v->files->size_limits = mem_calloc(1, sizeof(struct size_limits));
	for (size_t i = 0; v->files->size_limits && i < SLOTS; i++) {
		struct usage *u = &v->files->size_limits->usages[i];
		v->files->size_limits->ancestors[i].until_ns = 0;
		if (u->dir == dir)
			u->began_ns = u->ended_ns = 0;
	}
}

int size_limit_set(struct volume *v, const NsInode *dir, const char *id, uint64_t bytes, const char *tenant)
{
	CLEANUP(ns_reply_free) NsReply *root = NULL;
	const char *owner = ns_header_of(dir, HEADER_VOLUME), *account = ns_header_of(dir, NS_HEADER_TENANT);
	uint64_t kept = owner && strcmp(owner, id) == 0 ? limit_of(dir) : 0;
	struct usage usage;

	if (!S_ISDIR(dir->mode))
		return -ENOTDIR;
	v->files->unlimited_until_ns = 0;
	if (kept >= bytes && strcmp(account ? account : "", tenant) == 0)
		return 0;
	int r = get_inode(v, NS_ROOT, &root);
	if (!r && !ns_header_of(root->inode, HEADER_VOLUME))
		r = set_headers(v, root->inode, "", 0, "");
	if (!r)
		r = set_headers(v, dir, id, MAX(kept, bytes), tenant);
	forget(v, dir->id);
	/* A directory joins its account when it is measured, which empty files would never cause. */
	return r || !*tenant || !size_limits_exist(v) ? r : charge(v, dir->id, 0, &usage);
}
