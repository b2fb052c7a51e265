#include "cache-node/write/client/lease_cache.h"

#include <stdatomic.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/namespace/codec.h"

#define PROCESS_BYTES_MAX ((size_t)48 << 20)
#define OWN_BYTES_MIN     ((size_t)256 << 10) /* that each cache may have beyond that */
#define LISTING_NAME      "/"                 /* in the key of a listing; no entry has it */
#define FOUND_AT_ONCE     ((size_t)32)
#define OVERHEAD_BYTES    32u /* of the allocator and the table */

struct cached_item {
	struct hash_link link;
	int64_t clock_ns;
	int64_t until_ns;  /* 0: it was revoked */
	uint64_t value;    /* of a name: its inode. Of an inode: a hash of what stat(2) shows */
	uint16_t ahead_ms; /* so long before until_ns, it expires soon */
	bool has_extents, omits_names;
	uint32_t len, extents_len;
	alignas(4) uint8_t
		bytes[]; /* extents and the encoded inode, or the hashes of names, or the ids of a listing */
};

void lease_cache_init(struct lease_cache *c, _Atomic size_t *node_bytes)
{
	*c = (struct lease_cache){.lock = PTHREAD_MUTEX_INITIALIZER, .node_bytes = node_bytes};
}

static void empty(struct lease_cache *c)
{
	hash_table_for_each (struct cached_item, e, link, &c->items)
		(void)mem_free(e);
	hash_table_done(&c->items);
	*c->node_bytes -= c->bytes;
	c->bytes = 0;
	c->session = 0;
}

void lease_cache_done(struct lease_cache *c)
{
	LOCK_GUARD(&c->lock);
	empty(c);
}

uint64_t lease_cache_session(struct lease_cache *c)
{
	LOCK_GUARD(&c->lock);
	return c->session;
}

int64_t lease_cache_session_end(struct lease_cache *c)
{
	LOCK_GUARD(&c->lock);
	return c->valid_until_ns;
}

bool lease_cache_renew(struct lease_cache *c, uint64_t named, uint64_t session, int64_t valid_until_ns)
{
	LOCK_GUARD(&c->lock);
	if (c->session != named)
		return false;
	if (session != named)
		empty(c);
	c->session = session;
	c->valid_until_ns = valid_until_ns;
	return true;
}

/* ---- adding ---- */

static struct cached_item *item_of(const struct lease_cache *c, uint64_t key)
{
	return hash_link_item(hash_table_find(&c->items, key, NULL), offsetof(struct cached_item, link));
}

static bool is_full(const struct lease_cache *c)
{
	return c->bytes > OWN_BYTES_MIN && *c->node_bytes > PROCESS_BYTES_MAX;
}

static uint64_t hash_of_attributes(const NsInode *n)
{
	const uint64_t shown[] = {n->mode,
				  n->uid,
				  n->gid,
				  n->defaults,
				  n->size,
				  n->links,
				  !n->parent,
				  n->subdirectories,
				  n->link_id,
				  (uint64_t)n->atime,
				  (uint64_t)n->mtime,
				  (uint64_t)n->ctime};

	return siphash24((const uint8_t[16]){0}, shown, sizeof shown);
}

static struct cached_item *item_new(const NsCacheItem *item, int64_t asked_ns)
{
	bool is_inode = item->lifetime_ns && item->inode;
	size_t len = is_inode ? item->extents.len + larder__ns__inode__get_packed_size(item->inode)
			      : item->n_name_hashes * sizeof(uint32_t);
	struct cached_item *e = mem_alloc(sizeof *e + len);

	if (!e)
		return NULL;
	*e = (struct cached_item){
		.clock_ns = item->clock_ns,
		.until_ns = item->lifetime_ns ? asked_ns + MIN(item->lifetime_ns, INT64_MAX - asked_ns) : 0,
		.value = is_inode ? hash_of_attributes(item->inode) : item->file,
		.ahead_ms = (uint16_t)(MIN(item->lifetime_ns / 3, LEASE_CACHE_AHEAD_NS) / NS_PER_MS),
		.has_extents = item->has_extents,
		.omits_names = item->omits_names,
		.extents_len = is_inode ? (uint32_t)item->extents.len : 0,
		.len = (uint32_t)len};
	if (e->extents_len)
		memcpy(e->bytes, item->extents.data, e->extents_len);
	if (is_inode)
		(void)larder__ns__inode__pack(item->inode, e->bytes + e->extents_len);
	else if (len)
		memcpy(e->bytes, item->name_hashes, len);
	return e;
}

static void count_item(struct lease_cache *c, const struct cached_item *e, size_t sign)
{
	size_t bytes = sign * (sizeof *e + e->len + OVERHEAD_BYTES);

	c->bytes += bytes;
	*c->node_bytes += bytes;
}

/* Takes @e, and frees @old, which may be NULL. */
static void replace_item(struct lease_cache *c, uint64_t key, struct cached_item *old, struct cached_item *e)
{
	if (old) {
		hash_table_remove(&c->items, &old->link);
		count_item(c, old, SIZE_MAX);
	}
	(void)mem_free(old);
	hash_table_add(&c->items, &e->link, key);
	count_item(c, e, 1);
}

bool lease_cache_put(struct lease_cache *c, uint64_t session, const NsCacheItem *item, int64_t asked_ns)
{
	uint64_t key = ns_item_key(item->kind, item->id, item->name);
	CLEANUP(mem_free) void *unused = item_new(item, asked_ns);
	struct cached_item *e = unused;

	LOCK_GUARD(&c->lock);
	if (!session || session != c->session)
		return true;
	if (!e || is_full(c)) {
		empty(c);
		return true;
	}
	struct cached_item *old = item_of(c, key);
	/* At the same clock, a value was read after the change that a notice is about. */
	if (old && (old->clock_ns > e->clock_ns || (old->clock_ns == e->clock_ns && !e->until_ns)))
		return true;
	bool differs = !old || !old->until_ns || !e->until_ns || old->value != e->value;
	replace_item(c, key, old, TAKE(unused));
	return differs;
}

/* ---- finding ---- */

static const struct cached_item *find(const struct lease_cache *c, Larder__Ns__CacheItem__Kind kind,
				      uint64_t id, const char *name)
{
	return item_of(c, ns_item_key(kind, id, name));
}

/* 0 if @e, which may be NULL, does not hold now. */
static int64_t end_of(const struct lease_cache *c, const struct cached_item *e)
{
	int64_t end_ns = e ? MIN(e->until_ns, c->valid_until_ns) : 0;

	return end_ns > clock_boot_ns() ? end_ns : 0;
}

static bool may_have(const struct cached_item *names, const char *name)
{
	const uint32_t hash = crc32c(0, name, strlen(name)), *hashes = (const void *)names->bytes;

	for (size_t i = 0; i < names->len / sizeof hash; i++)
		if (hashes[i] == hash)
			return true;
	return names->omits_names;
}

/* The item whose lifetime applies to the name @e. A name that was not revoked lasts as long as a later listing of @dir. */
static const struct cached_item *lifetime_of(const struct lease_cache *c, uint64_t dir,
					     const struct cached_item *e)
{
	const struct cached_item *names = e && e->until_ns ? find(c, NS_ITEM(NAMES), dir, "") : NULL;

	return names && names->clock_ns >= e->clock_ns && names->until_ns > e->until_ns ? names : e;
}

bool lease_cache_has_expired(struct lease_cache *c, uint64_t dir, const char *name)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(NAME), dir, name);

	return e && e->until_ns && e->until_ns <= clock_boot_ns();
}

uint64_t lease_cache_last_name(struct lease_cache *c, uint64_t dir, const char *name)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(NAME), dir, name);

	return e && e->until_ns && c->valid_until_ns > clock_boot_ns() ? e->value : 0;
}

/* Whether names that @e shows as absent from @dir may have been created without a notice of their own. */
static bool predates_delegation(const struct lease_cache *c, uint64_t dir, const struct cached_item *e)
{
	const struct cached_item *revoked = find(c, NS_ITEM(ABSENCES), dir, "");

	return revoked && revoked->clock_ns >= e->clock_ns;
}

int64_t lease_cache_name(struct lease_cache *c, uint64_t dir, const char *name, uint64_t *ret)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(NAME), dir, name);
	int64_t end_ns =
		e && !e->value && predates_delegation(c, dir, e) ? 0 : end_of(c, lifetime_of(c, dir, e));

	*ret = end_ns ? e->value : 0;
	if (end_ns)
		return end_ns;
	const struct cached_item *names = find(c, NS_ITEM(NAMES), dir, "");
	/* What this node itself has changed since the names were read is an item of its own. */
	return names && (!e || e->clock_ns <= names->clock_ns) && !may_have(names, name) &&
			       !predates_delegation(c, dir, names)
		       ? end_of(c, names)
		       : 0;
}

bool lease_cache_expires_soon(struct lease_cache *c, uint64_t dir, const char *name)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = lifetime_of(c, dir, find(c, NS_ITEM(NAME), dir, name));
	int64_t now_ns = clock_boot_ns();

	if (!e || e->until_ns <= now_ns)
		e = find(c, NS_ITEM(NAMES), dir, "");
	return e && e->until_ns - now_ns < e->ahead_ms * NS_PER_MS;
}

bool lease_cache_has_fresh_listing(struct lease_cache *c, uint64_t dir, int64_t clock_ns)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(NAMES), dir, "");

	return end_of(c, e) && e->clock_ns >= clock_ns &&
	       e->until_ns - clock_boot_ns() >= e->ahead_ms * NS_PER_MS;
}

static NsInode *inode_of(const struct cached_item *e)
{
	return codec_unpack(NS_TYPE(inode),
			    (struct slice){e->bytes + e->extents_len, e->len - e->extents_len});
}

static NsReply *reply_of(const struct cached_item *e)
{
	NsReply *reply =
		ns_reply_copy(&(NsReply){NS_INIT(reply), .now_ns = e->clock_ns,
					 .extents = {e->extents_len, (uint8_t *)(uintptr_t)e->bytes},
					 .totals = &(NsTotals){NS_INIT(totals), .clock_ns = e->clock_ns}});

	if (!reply)
		return NULL;
	reply->inode = inode_of(e);
	return reply->inode ? reply : ns_reply_free(reply);
}

NsReply *lease_cache_inode(struct lease_cache *c, uint64_t id, bool with_extents)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(INODE), id, "");

	return end_of(c, e) && (e->has_extents || !with_extents) ? reply_of(e) : NULL;
}

NsReply *lease_cache_last_inode(struct lease_cache *c, uint64_t id)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(INODE), id, "");

	return e && e->until_ns ? reply_of(e) : NULL;
}

int64_t lease_cache_inode_end(struct lease_cache *c, uint64_t id, int64_t clock_ns)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *e = find(c, NS_ITEM(INODE), id, "");

	return e && e->clock_ns <= clock_ns ? end_of(c, e) : 0;
}

/* ---- listings ---- */

void lease_cache_note_listing(struct lease_cache *c, const NsReply *page)
{
	size_t len = page->n_entries * sizeof(uint64_t);
	CLEANUP(mem_free) void *unused = page->more ? NULL : mem_alloc(sizeof(struct cached_item) + len);
	struct cached_item *e = unused;

	if (!e)
		return;
	*e = (struct cached_item){.len = (uint32_t)len};
	for (size_t i = 0; i < page->n_entries; i++)
		put_le64(e->bytes + i * sizeof(uint64_t), page->entries[i]->id);
	LOCK_GUARD(&c->lock);
	const uint64_t key = ns_item_key(NS_ITEM(NAMES), page->inode->id, LISTING_NAME);
	if (c->session && !is_full(c))
		replace_item(c, key, item_of(c, key), TAKE(unused));
}

/* Looking up many keys in a row lets the processor wait for their memory at once. */
static void find_all(const struct lease_cache *c, const uint64_t *keys, size_t count,
		     const struct cached_item **ret)
{
	for (size_t i = 0; i < count; i++)
		ret[i] = item_of(c, keys[i]);
}

/* Adds @count of the inodes at @ids to @page, which has room. False unless they are leased, and so are their names there. */
static bool add_leased_entries(const struct lease_cache *c, NsReply *page, const uint8_t *ids, size_t count,
			       int64_t now_ns)
{
	NsInode **entries = page->entries + page->n_entries;
	const struct cached_item *found[FOUND_AT_ONCE];
	uint64_t keys[FOUND_AT_ONCE];

	for (size_t i = 0; i < count; i++)
		keys[i] = ns_item_key(NS_ITEM(INODE), get_le64(ids + i * sizeof(uint64_t)), "");
	find_all(c, keys, count, found);
	for (size_t i = 0; i < count; i++) {
		if (!found[i] || found[i]->until_ns <= now_ns || !(entries[i] = inode_of(found[i])))
			return false;
		page->n_entries++;
		keys[i] = ns_item_key(NS_ITEM(NAME), page->inode->id, entries[i]->name);
	}
	find_all(c, keys, count, found);
	for (size_t i = 0; i < count; i++)
		if (!found[i] || !found[i]->until_ns ||
		    found[i]->value != get_le64(ids + i * sizeof(uint64_t)) || ns_is_unlisted(entries[i]))
			return false;
	return true;
}

/* Nothing revokes the list of ids. It is complete as long as each of them still has a name there, and the directory has no more. */
NsReply *lease_cache_listing(struct lease_cache *c, uint64_t dir)
{
	LOCK_GUARD(&c->lock);
	const struct cached_item *ids = find(c, NS_ITEM(NAMES), dir, LISTING_NAME),
				 *own = find(c, NS_ITEM(INODE), dir, "");
	CLEANUP(ns_reply_free)
	NsReply *page =
		ids && end_of(c, own) && end_of(c, find(c, NS_ITEM(NAMES), dir, "")) ? reply_of(own) : NULL;
	size_t count = page ? ids->len / sizeof(uint64_t) : 0;
	int64_t now_ns = clock_boot_ns();

	if (!page || page->inode->entries != count ||
	    page->inode->listed_ns <= MAX(page->inode->changed_ns, LISTING_STALE))
		return NULL;
	page->entries = count ? mem_calloc(count, sizeof(NsInode *)) : NULL;
	for (size_t i = 0; i < count; i += FOUND_AT_ONCE)
		if (!page->entries || !add_leased_entries(c, page, ids->bytes + i * sizeof(uint64_t),
							  MIN(count - i, FOUND_AT_ONCE), now_ns))
			return NULL;
	return TAKE(page);
}
