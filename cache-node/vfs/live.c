/*
 * Lookups of single names and objects. The newest answer counts, whether it came for that name or with a listing of its directory.
 */
#include "cache-node/vfs/live.h"

#include <errno.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/sync/scope.h"
#include "cache-node/vfs/hub_layout.h"
#include "cache-node/vfs/live_listing.h"
#include "cache-node/vfs/live_pages.h"
#include "common/base/mem.h"
#include "common/dataset/freshness.h"
#include "common/manifest/name.h"

/* A directory of at most so many entries is listed again for a miss or an expired name. That one request answers the next too. */
#define RELISTED_MAX 500
#define SORTED_MAX   50000 /* entries of a listing that is sorted for the sake of an open */

/* ---- lifetimes ---- */

const struct freshness *live_freshness(struct node_dataset *d)
{
	return &node_dataset_current_spec(d, NULL)->freshness;
}

static int64_t lifetime_of(const struct freshness *f, enum vfs_type type, const char *path, size_t len)
{
	return type == VFS_DIR ? freshness_of_directory(f, path, len)
			       : freshness_of(f, LIFETIME_ATTRIBUTES, path, len);
}

int64_t live_record_lifetime(const struct freshness *f, const struct vfs_record *record)
{
	int64_t ns = lifetime_of(f, record->type, record->text, record->path_len);

	return ns == LIFETIME_UNSET ? LIVE_TTL_NS : ns;
}

bool vfs_live_trusts_manifest(struct node_dataset *d, const struct vfs_attr *e)
{
	int64_t ns = lifetime_of(live_freshness(d), e->type, e->path, e->path_len);

	return ns == LIFETIME_UNSET || ns >= LIFETIME_IMMUTABLE_NS;
}

bool vfs_live_may_fall_back(struct node_dataset *d, const char *path)
{
	return freshness_of(live_freshness(d), LIFETIME_LISTING, path, strlen(path)) == LIFETIME_UNSET;
}

/* ---- the cache ---- */

/* One name while it is looked up. */
struct search {
	struct vfs_live *live;
	const struct live_request *q;
	const struct freshness *freshness;
	bool wants_object; /* a directory of that name does not matter */
	size_t len;
	struct live_key own, parent;
};

static struct search search_of(struct vfs_live *live, const struct live_request *q, bool wants_object)
{
	const char *slash = strrchr(q->path, '/');
	size_t len = strlen(q->path);

	return (struct search){
		live,
		q,
		live_freshness(live->dataset),
		wants_object,
		len,
		live_key_of(live, q, wants_object ? LIVE_OBJECT : LIVE_NAME, q->path, len),
		live_key_of(live, q, LIVE_DIRECTORY, q->path, slash ? (size_t)(slash - q->path) : 0)};
}

static int64_t miss_lifetime(const struct search *s)
{
	int64_t ns = freshness_of(s->freshness, LIFETIME_MISS, s->q->path, s->len);

	return ns != LIFETIME_UNSET ? ns : s->q->rechecks_misses ? 0 : LIVE_MISS_TTL_NS;
}

static const struct vfs_record *record_in(const struct search *s, const struct live_item *c)
{
	return directory_find(&c->entries, s->q->path, s->len);
}

static bool is_about_name(const void *ctx, const struct live_item *c)
{
	const struct search *s = ctx;

	return c->key.kind == LIVE_NAME || (c->key.kind == LIVE_OBJECT && s->wants_object);
}

static bool is_complete(const struct live_item *c)
{
	return !c->last && !*c->key.after;
}

/* Whether @c lists the directory of the name, and either has the name or is complete. */
static bool covers_name(const void *ctx, const struct live_item *c)
{
	const struct search *s = ctx;
	size_t len = s->parent.path_len;

	if (c->key.kind == LIVE_DIRECTORY)
		return !c->is_fallback && c->key.root == s->parent.root &&
		       (is_complete(c) || record_in(s, c));
	return s->wants_object && c->key.kind >= LIVE_KEYS_LEVEL && c->key.path_len == len + (len > 0) &&
	       is_complete(c) && !record_in(s, c);
}

static int copy_record(const struct vfs_record *record, struct vfs_record **ret)
{
	*ret = record ? mem_dup(record, MAX(vfs_record_size(record), sizeof *record)) : NULL;
	return record && !*ret ? -ENOMEM : 0;
}

struct news {
	const struct search *search;
	const struct vfs_record *record; /* NULL: the name is absent */
};

static bool page_differs(const struct news *n, const struct live_item *page)
{
	struct vfs_attr known;

	if (!packed_names_find(page->packed, n->search->q->path, n->search->len, &known) ||
	    (n->search->wants_object && known.type == VFS_DIR))
		return false;
	const struct vfs_attr now = n->record ? vfs_record_attr(n->record) : (struct vfs_attr){0};
	return now.type != known.type || !validator_equal(&now.validator, &known.validator);
}

static bool contradicts(const void *ctx, const struct live_item *c)
{
	const struct news *n = ctx;
	const struct vfs_record *known = record_in(n->search, c);

	if (c->key.kind == LIVE_PAGE)
		return page_differs(n, c);
	if (c->key.kind < LIVE_DIRECTORY || (n->search->wants_object && known && known->type == VFS_DIR))
		return false;
	if (!known)
		return n->record && is_complete(c) && c->key.kind != LIVE_KEYS_BELOW;
	return !n->record || vfs_record_identity(known) != vfs_record_identity(n->record);
}

static struct page_lookup page_lookup_of(const struct search *s)
{
	return (struct page_lookup){s->live, s->q, &s->parent};
}

/* -EWOULDBLOCK unless a page has the name, is newer than the other answers, which may be NULL, and has not expired. */
static int from_page(const struct search *s, const struct live_item *own, struct live_item *listing,
		     struct vfs_record **ret, int64_t *ret_expires_ns)
{
	const struct page_lookup l = page_lookup_of(s);
	struct vfs_attr e;
	CLEANUP(live_item_unref) struct live_item *page = s->wants_object ? NULL : live_pages_find(&l, &e);

	if (!page || (own && own->began_ns >= page->began_ns) ||
	    (listing && listing->began_ns >= page->began_ns))
		return -EWOULDBLOCK;
	CLEANUP(vfs_record_free) struct vfs_record *record = vfs_record_new(&e);
	if (!record)
		return -ENOMEM;
	*ret_expires_ns = page->began_ns + live_record_lifetime(s->freshness, record);
	if (*ret_expires_ns < s->q->asked_ns)
		return -EWOULDBLOCK;
	if (listing && contradicts(&(struct news){s, record}, listing))
		listing->began_ns = LIVE_EXPIRED;
	live_pages_note_hit(page);
	*ret = TAKE(record);
	return 0;
}

static int from_cache(const struct search *s, struct vfs_record **ret, int64_t *ret_expires_ns)
{
	CLEANUP(live_item_unref) struct live_item *own = live_cache_find(&s->own, is_about_name, s);
	CLEANUP(live_item_unref) struct live_item *listing = live_cache_find(&s->parent, covers_name, s);
	const struct vfs_record *listed = listing ? record_in(s, listing) : NULL;
	bool by_listing = listing && !(s->wants_object && listed && listed->type == VFS_DIR) &&
			  (!own || listing->began_ns > own->began_ns);

	int r = from_page(s, own, listing, ret, ret_expires_ns);
	if (r != -EWOULDBLOCK || (!by_listing && !own))
		return r;
	const struct vfs_record *record = by_listing ? listed : record_in(s, own);
	int64_t expires_ns = (by_listing ? listing : own)->began_ns +
			     (record ? live_record_lifetime(s->freshness, record) : miss_lifetime(s));
	if (expires_ns < s->q->asked_ns || (s->wants_object && record && record->type == VFS_DIR))
		return -EWOULDBLOCK;
	*ret_expires_ns = expires_ns;
	return copy_record(record, ret);
}

static void remember(const struct search *s, const struct vfs_record *record, int64_t began_ns)
{
	live_cache_put(&s->own, record, began_ns);
	live_cache_expire(&s->parent, contradicts, &(struct news){s, record});
}

static bool is_name(const void *ctx, const struct live_item *c)
{
	(void)ctx;
	return c->key.kind < LIVE_DIRECTORY;
}

static bool is_listing(const void *ctx, const struct live_item *c)
{
	return !is_name(ctx, c);
}

void vfs_live_invalidate(struct vfs_live *live, const char *path)
{
	const struct live_request q = {.path = path};
	const struct search s = search_of(live, &q, false);

	live_cache_expire(&s.own, is_name, NULL);
	live_cache_expire(&s.parent, is_listing, NULL);
}

static bool lists_name(const void *ctx, const struct live_item *c)
{
	return c->key.kind == LIVE_DIRECTORY && record_in(ctx, c);
}

bool vfs_live_locate(struct vfs_live *live, const struct live_request *q, bool by_name,
		     struct live_cursor *ret, uint64_t *ret_place)
{
	const struct search s = search_of(live, q, false);
	struct live_item *item = ret->item = live_cache_find(&s.parent, lists_name, &s);
	char name[LIVE_NAME_BYTES];

	if (!item || (by_name && (item->entries.count > SORTED_MAX || !live_item_order(item))))
		return false;
	live_item_name(item, record_in(&s, item), name);
	ret->streams = by_name;
	ret->next = by_name ? live_item_seek(item, name) + 1
			    : directory_after(&item->entries, directory_cookie(q->path, s.len));
	*ret_place = directory_cookie(q->path, s.parent.path_len) + ret->next;
	return true;
}

uint64_t live_cursor_config(const struct live_cursor *c)
{
	return c->item->key.config;
}

/* ---- the stores ---- */

static bool is_small_listing(UNUSED const void *ctx, const struct live_item *c)
{
	return c->key.kind == LIVE_DIRECTORY && !c->is_fallback && is_complete(c) &&
	       c->entries.count <= RELISTED_MAX;
}

static int from_new_listing(const struct search *s, struct vfs_record **ret, int64_t *ret_expires_ns,
			    struct err *err)
{
	CLEANUP(live_item_unref) struct live_item *old = live_cache_find(&s->parent, is_small_listing, s);
	const struct vfs_record *listed = old ? record_in(s, old) : NULL;
	int64_t lifetime_ns = listed ? live_record_lifetime(s->freshness, listed) : miss_lifetime(s);
	struct live_request q = *s->q;

	if (!old || !lifetime_ns)
		return -EWOULDBLOCK;
	q.path = old->key.path;
	int r = live_list_anew(s->live, &q, q.asked_ns - lifetime_ns, err);
	return r ? r : from_cache(s, ret, ret_expires_ns);
}

/* What an escaped name stands for shows only in a listing. */
static int from_stores(const struct search *s, struct vfs_record **ret, int64_t *ret_expires_ns,
		       struct err *err)
{
	const struct discovery how = live_discovery(s->live, s->q);
	const char *path = s->q->path;
	size_t start = scope_parent(path, s->len);
	CLEANUP(free_str) char *parent = mem_strndup(path, s->parent.path_len);
	int64_t began_ns = clock_mono_ns();
	struct directory found = {0};

	if (!parent)
		return -ENOMEM;
	start += start > 0;
	int r = name_is_marked(path + start, s->len - start) ? discover_children(&how, parent, &found, err)
							     : discover_entry(&how, path, &found, err);
	if (!r)
		r = copy_record(directory_find(&found, path, s->len), ret);
	directory_done(&found);
	if (r)
		return r == -EWOULDBLOCK ? -EIO : r;
	remember(s, *ret, began_ns);
	*ret_expires_ns = began_ns + (*ret ? live_record_lifetime(s->freshness, *ret) : miss_lifetime(s));
	return 0;
}

/* Misses do not make a directory busy: a page cannot answer them. A name that was listed counts before its request, so that
 * parallel readers do not all ask alone. */
static int from_page_or_stores(const struct search *s, struct vfs_record **ret, int64_t *ret_expires_ns,
			       struct err *err)
{
	const struct page_lookup l = page_lookup_of(s);
	int64_t ns = lifetime_of(s->freshness, VFS_FILE, s->q->path, s->len),
		lifetime_ns = ns == LIFETIME_UNSET ? LIVE_TTL_NS : ns;
	struct live_item *listing = live_cache_find(&s->parent, lists_name, s);
	bool was_listed = listing != NULL;

	(void)live_item_unref(listing);
	if (was_listed)
		live_pages_note_request(&l, lifetime_ns);
	int r = live_pages_load(&l, lifetime_ns) ? from_cache(s, ret, ret_expires_ns) : -EWOULDBLOCK;
	if (r != -EWOULDBLOCK)
		return r;
	r = from_stores(s, ret, ret_expires_ns, err);
	if (!r && *ret && !was_listed)
		live_pages_note_request(&l, lifetime_ns);
	return r;
}

static int from_hub(const struct search *s, struct vfs_record **ret, int64_t *ret_expires_ns, struct err *err)
{
	const struct discovery how = live_discovery(s->live, s->q);
	struct directory found = {0};
	int r = hub_layout_entry(&how, s->q->path, &found, err);

	if (!r)
		r = copy_record(found.count ? found.items->record : NULL, ret);
	directory_done(&found);
	*ret_expires_ns = clock_mono_ns() + (!*ret                     ? miss_lifetime(s)
					     : hub_layout_is_ref(*ret) ? 0
								       : LIVE_TTL_NS);
	return r == -EWOULDBLOCK ? -EIO : r;
}

/* -ENOENT if the manifest does not decide. */
static int from_manifest(const struct search *s, bool is_frozen, struct vfs_record **ret)
{
	struct vfs_entry f;

	int r = vfs_resolve(s->q->tree, s->q->path, s->len, &f);
	if (r || (s->len && !is_frozen && !vfs_live_trusts_manifest(s->live->dataset, &f.e)))
		return r && r != -ENOTDIR ? r : -ENOENT;
	if (f.e.type == VFS_DIR)
		f.e.mtime_ns = vfs_mtime(s->q->tree, &f.e);
	*ret = vfs_record_new(&f.e);
	return *ret ? 0 : -ENOMEM;
}

int vfs_live_lookup(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
		    int64_t *ret_expires_ns, struct err *err)
{
	const struct search s = search_of(live, q, false);
	bool is_frozen = node_dataset_sync_mode(live->dataset, q->version.config) == SYNC_SNAPSHOT;

	*ret = NULL;
	int r = q->tree ? from_manifest(&s, is_frozen, ret) : -ENOENT;
	*ret_expires_ns = q->asked_ns + (*ret ? LIVE_TTL_NS : LIVE_MISS_TTL_NS);
	if (r != -ENOENT || is_frozen)
		return r == -ENOENT ? 0 : r;
	if (hub_layout_applies(live->dataset, q->version.config))
		return q->tree ? -EWOULDBLOCK : from_hub(&s, ret, ret_expires_ns, err);
	r = from_cache(&s, ret, ret_expires_ns);
	if (r != -EWOULDBLOCK || q->tree)
		return r;
	r = from_new_listing(&s, ret, ret_expires_ns, err);
	return r == -EWOULDBLOCK ? from_page_or_stores(&s, ret, ret_expires_ns, err) : r;
}

int vfs_live_find_object(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
			 struct err *err)
{
	const struct search s = search_of(live, q, true);
	const struct discovery how = live_discovery(live, q);
	bool cacheable = name_is_plain(
		q->path, s.len); /* other keys could be taken for the paths of directories or escaped names */
	int64_t expires_ns, began_ns = clock_mono_ns();
	struct directory found = {0};

	*ret = NULL;
	int r = cacheable ? from_cache(&s, ret, &expires_ns) : -EWOULDBLOCK;
	if (r != -EWOULDBLOCK || q->tree)
		return r;
	r = discover_object(&how, q->path, &found, err);
	if (!r)
		r = copy_record(found.count ? found.items->record : NULL, ret);
	if (!r && cacheable)
		remember(&s, *ret, began_ns);
	directory_done(&found);
	return r == -EWOULDBLOCK ? -EIO : r;
}

/* ---- users ---- */

struct vfs_live *vfs_live_new(struct vfs *fs, struct node_dataset *d)
{
	struct vfs_live *live = mem_alloc(sizeof *live);

	if (live)
		*live = (struct vfs_live){.fs = fs, .dataset = d};
	return live;
}

void vfs_live_stop(struct vfs_live *live)
{
	cancel_request(&live->cancel);
}

struct vfs_live *vfs_live_free(struct vfs_live *live)
{
	return mem_free(live);
}
