#include "cache-node/cache/evict/restore.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/cache/evict/by_age.h"
#include "cache-node/cache/evict/evictor.h"
#include "cache-node/cache/evict/packs.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "cache-node/storage/holes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define DROPS_AT_ONCE 32  /* objects whose files go under one lock */
#define BATCH         256 /* objects told of under one lock */
#define RETRY_NS      (60 * NS_PER_S)

/* ---- what the files show ---- */

/* What the scan found of a tier, to be told to its policy in order. */
struct found_list {
	struct aged *items;
	size_t count, room;
};

/* Without memory it comes to the policy when it is used. */
static void found_add(struct found_list *l, uint64_t key, int64_t used_ns)
{
	if (l->count == l->room) {
		size_t room = MAX(2 * l->room, 1024);
		struct aged *more = mem_resize(l->items, room, sizeof *more);
		if (!more)
			return;
		l->items = more;
		l->room = room;
	}
	l->items[l->count++] = (struct aged){.key = key, .used_ns = used_ns};
}

static bool stat_file(struct tier *t, const struct hash256 *id, enum tier_file file, struct stat *ret)
{
	char path[TIER_PATH_BYTES];
	tier_path(id, file, path);
	return fstatat(t->objects_fd, path, ret, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(ret->st_mode);
}

/* One file of the scan, and what was read of it before table.lock was taken. */
struct sighting {
	struct hash256 id;
	enum tier_file file;
	const struct sidecar_header *header; /* NULL: there is none, or the object is known */
	uint64_t filled;                     /* bytes of the file that are no hole, at most */
};

static uint64_t filled_of(struct tier *t, const struct hash256 *id, enum tier_file file)
{
	CLEANUP(fd_close) int fd = file == TIER_PART ? tier_open(t, id, file, O_RDONLY | O_NONBLOCK) : -1;
	return fd < 0 ? SIDECAR_SIZE_MAX : holes_data_bytes(fd, 0, SIDECAR_SIZE_MAX);
}

/* Bytes of the file and the sidecar of an object, above 0: what they were charged with when they were written. */
static uint64_t charge_of(const struct tier *t, const struct sighting *s, const struct stat *data,
			  const struct stat *side)
{
	return MAX(tier_round(t, MIN((uint64_t)data->st_size, s->filled)) +
			   tier_round(t, (uint64_t)side->st_size),
		   1);
}

void restore_unlearn(struct cache *c, const struct hash256 *id)
{
	struct index_entry e;
	if (!index_take(&c->table->index, id, &e))
		return;
	ledger_remove_indexed(c, &e);
	tier_give(&c->storage.tiers[e.tier], e.share, e.bytes);
	tier_left(&c->storage.tiers[e.tier], e.share, e.sealed);
}

/* A claim whose files are there, with so many bytes. */
static void confirm(struct cache *c, const struct index_entry *e, uint64_t bytes)
{
	struct tier *t = &c->storage.tiers[e->tier];
	struct index_entry now = *e;
	now.bytes = bytes;
	index_confirm(&c->table->index, &now.id, bytes);
	if (bytes == e->bytes)
		return;
	tier_give(t, e->share, e->bytes);
	tier_add(t, e->share, bytes);
	ledger_restore_indexed(c, &now);
	struct journal_record r = table_journal_record(c, &now);
	tier_note(t, &r);
}

/* Whether the object is known; what is claimed is held against its files. */
static bool settle_known(struct cache *c, size_t tier, const struct sighting *s)
{
	const struct hash256 *id = &s->id;
	const enum tier_file file = s->file;
	const struct index_entry *found = index_find(&c->table->index, id);
	struct stat data, side;
	if (!found || !found->claimed || found->tier != tier || file == TIER_SIDE)
		return found != NULL;
	struct index_entry e = *found;
	if (e.sealed != (file == TIER_DATA)) {
		restore_unlearn(c, id); /* it is measured as if nobody had claimed it */
		return false;
	}
	if (stat_file(&c->storage.tiers[tier], id, file, &data) &&
	    stat_file(&c->storage.tiers[tier], id, TIER_SIDE, &side))
		confirm(c, &e, charge_of(&c->storage.tiers[tier], s, &data, &side));
	return true;
}

/* A file of an object that is not live. Under table.lock, so that it does not come to life meanwhile. */
static void scan_file(struct cache *c, size_t tier, const struct sighting *s, struct found_list *found)
{
	const struct hash256 *id = &s->id;
	const struct sidecar_header *h = s->header;
	const enum tier_file file = s->file;
	struct tier *t = &c->storage.tiers[tier];
	struct stat data, side;
	uint8_t mark[SIDECAR_BOOT_BYTES];
	tier_trust(t, mark);
	if (tier_state(t) == TIER_FAILED)
		return;
	const struct whereabouts w = cache_where(c, id);
	if (w.tier == t && w.place) { /* the files are left over from a time when packs failed */
		tier_unlink_files(t, id);
		return;
	}
	if (w.tier && w.tier != t) { /* it was fetched again while this tier could not be used */
		tier_unlink(t, id);
		return;
	}
	if (settle_known(c, tier, s))
		return;
	bool has_data = stat_file(t, id, file == TIER_PART ? TIER_PART : TIER_DATA, &data);
	bool has_part = file == TIER_SIDE && !has_data && stat_file(t, id, TIER_PART, &data);
	bool has_side = stat_file(t, id, TIER_SIDE, &side);
	if (file == TIER_SIDE && (has_data || has_part))
		return; /* comes, or came, by the name of its data */
	/* What is partial is of use in the boot that wrote it. A damaged sidecar of a sealed object is told when that is used. */
	bool usable = has_data && has_side &&
		      (file == TIER_DATA || (h && memcmp(h->boot, mark, SIDECAR_BOOT_BYTES) == 0));
	struct index_entry e = {.id = *id, .tier = (uint16_t)tier, .sealed = file == TIER_DATA};
	if (usable) {
		e.bytes = charge_of(t, s, &data, &side);
		e.share = h ? share_of_owners(&c->storage.shares, &h->owners) : SHARE_NOBODYS;
		e.used_ns = tier_time(&data);
		usable = index_put(&c->table->index, &e) == 0;
	}
	if (!usable) {
		tier_unlink(t, id);
		return;
	}
	found_add(found, index_key(id), e.used_ns);
	tier_add(t, e.share, e.bytes);
	tier_came(t, e.share, e.sealed);
	struct journal_record r = table_journal_record(c, &e);
	tier_note(t, &r);
}

static bool is_known(struct cache *c, const struct hash256 *id)
{
	(void)pthread_mutex_lock(&c->table->lock);
	bool known = cache_find(c, id) || index_find(&c->table->index, id);
	(void)pthread_mutex_unlock(&c->table->lock);
	return known;
}

/* One file that is there. Under no lock. */
static void look_at(struct cache *c, size_t tier, const struct hash256 *id, enum tier_file file,
		    struct found_list *found)
{
	struct sidecar_header h;
	bool read = file != TIER_SIDE && !is_known(c, id) && tier_header(&c->storage.tiers[tier], id, 0, &h);
	const struct sighting s = {.id = *id,
				   .file = file,
				   .header = read ? &h : NULL,
				   .filled = filled_of(&c->storage.tiers[tier], id, file)};
	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_object *o = cache_find_settled(c, id);
	if (o)
		(void)cache_ref(o);
	else
		scan_file(c, tier, &s, found);
	(void)pthread_mutex_unlock(&c->table->lock);
	if (o)
		object_drop_strays(o, &c->storage.tiers[tier]);
	(void)cache_put(o);
}

/* False: it could not be read. */
static bool scan_folder(struct cache *c, size_t tier, const char *folder, struct found_list *found)
{
	struct tier *t = &c->storage.tiers[tier];
	int fd = openat(t->objects_fd, folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	bool none = fd < 0 && errno == ENOENT;
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	if (!d) {
		(void)fd_close(fd);
		return none;
	}
	errno = 0;
	for (struct dirent *de; !atomic_load(&c->quit) && (de = readdir(d)); errno = 0) {
		struct hash256 id;
		enum tier_file file;
		if (de->d_name[0] == '.')
			continue;
		if (tier_parse(folder, de->d_name, &id, &file) != 0) {
			(void)unlinkat(fd, de->d_name,
				       0); /* the folder is ours alone; what is no file stays */
			continue;
		}
		look_at(c, tier, &id, file, found);
	}
	bool whole = errno == 0;
	(void)closedir(d);
	return whole;
}

/* The old objects of a tier enter its policy, the youngest first; many are told of under one lock. */
static void restore(struct cache *c, size_t tier, struct found_list *found)
{
	by_age_sort(found->items, found->count);
	for (size_t i = 0; i < found->count && !atomic_load(&c->quit);) {
		(void)pthread_mutex_lock(&c->table->lock);
		for (size_t end = MIN(i + BATCH, found->count); i < end; i++) {
			uint64_t key = found->items[i].key;
			const struct index_entry *e = index_find_key(&c->table->index, key);
			if (e && e->tier == tier)
				ledger_restore_indexed(c, e);
		}
		(void)pthread_mutex_unlock(&c->table->lock);
	}
}

/* What the log claims and no file shows is not there. How many were dropped; others may have changed their slots meanwhile,
 * and been missed. */
static uint64_t drop_claims(struct cache *c, size_t tier)
{
	struct tier *t = &c->storage.tiers[tier];
	struct hash256 ids[DROPS_AT_ONCE];
	uint64_t count = 0;
	struct index_cursor at = {0};
	for (bool end = false; !end && !atomic_load(&c->quit);) {
		(void)pthread_mutex_lock(&c->table->lock);
		size_t n = index_ids(&c->table->index, (uint16_t)tier, true, &at, ids, DROPS_AT_ONCE);
		for (size_t i = 0; i < n; i++) {
			const struct index_entry *e = index_find(&c->table->index, &ids[i]);
			if (e && e->place) { /* what is not there of those is forgotten by now */
				index_confirm(&c->table->index, &e->id, e->bytes);
				continue;
			}
			restore_unlearn(c, &ids[i]);
			tier_unlink(t, &ids[i]); /* a half of it may be there */
			count++;
		}
		end = index_scan_ended(&at);
		(void)pthread_mutex_unlock(&c->table->lock);
	}
	if (count)
		log_write(LOG_WARN, "some objects in a tier's index are missing on disk",
			  LOG_STR("tier", t->name), LOG_INT("objects", count), NULL);
	return count;
}

/* Looks at all files of a tier: what is there and not known comes to be known, what is known and not there does not. */
static void scan_tier(struct cache *c, size_t tier)
{
	struct found_list found = {.items = NULL};
	bool whole = true;
	for (unsigned i = 0; i < 256 && !atomic_load(&c->quit); i++) {
		char folder[3];
		(void)snprintf(folder, sizeof folder, "%02x", i);
		whole = scan_folder(c, tier, folder, &found) && whole;
		evictor_make_room(c); /* who fills does not wait for the end of this */
	}
	restore(c, tier, &found);
	(void)mem_free(found.items);
	whole = packs_look(c, tier) && whole;
	if (!whole || atomic_load(&c->quit))
		return;
	while (drop_claims(c, tier) > 0)
		;
	atomic_store(&c->storage.tiers[tier].known, tier_state(&c->storage.tiers[tier]) == TIER_WORKS &&
							    !atomic_load(&c->storage.tiers[tier].look));
}

void restore_look(struct cache *c)
{
	for (size_t i = 0; i < c->storage.tier_count && !atomic_load(&c->quit); i++)
		if (atomic_exchange(&c->storage.tiers[i].look, false))
			scan_tier(c, i);
}

void restore_forget(struct cache *c, size_t tier)
{
	struct hash256 ids[DROPS_AT_ONCE];
	struct index_cursor at = {0};
	bool some = false;
	atomic_store(&c->storage.tiers[tier].known, false);
	pack_disown(&c->storage.tiers[tier]);
	/* Entries change their slots when others go: until a whole round finds none. */
	for (bool end = false; !end;) {
		(void)pthread_mutex_lock(&c->table->lock);
		size_t n = index_ids(&c->table->index, (uint16_t)tier, false, &at, ids, DROPS_AT_ONCE);
		for (size_t i = 0; i < n; i++)
			restore_unlearn(c, &ids[i]);
		some |= n > 0;
		end = index_scan_ended(&at) && !some;
		if (index_scan_ended(&at)) {
			at = (struct index_cursor){0};
			some = false;
		}
		(void)pthread_mutex_unlock(&c->table->lock);
	}
}

/* ---- what the log claims ---- */

struct claims {
	struct cache *c;
	size_t tier;
	bool past; /* they are of another boot */
	/* By the last record of each; their shares are places in `names`. What is not `claimed` was open when the process ended, or
	 * partial when the machine did: only its files say what there is. */
	struct index entries;
	struct owners *names; /* of shares; SHARES_MAX of them */
	size_t name_count;
};

/* The place of a share's owners. Numbers of shares are not taken before there are bytes for them. */
static uint16_t place_of(struct claims *l, const struct owners *owners)
{
	for (size_t i = l->name_count; i-- > 0;)
		if (memcmp(&l->names[i], owners, sizeof *owners) == 0)
			return (uint16_t)i;
	if (l->name_count == SHARES_MAX)
		return 0; /* nobody's */
	l->names[l->name_count] = *owners;
	return (uint16_t)l->name_count++;
}

static int take_claim(struct claims *l, const struct journal_record *r)
{
	struct index_entry e = {.id = r->id,
				.bytes = r->bytes,
				.used_ns = r->used_ns,
				.place = r->place,
				.tier = (uint16_t)l->tier,
				.sealed = r->kind == JOURNAL_SEALED,
				.claimed = r->kind == JOURNAL_SEALED ||
					   (r->kind == JOURNAL_PARTIAL && !l->past)};
	if (r->kind == JOURNAL_GONE) {
		(void)index_take(&l->entries, &r->id, NULL);
		return 0;
	}
	if (!e.claimed)
		e.bytes = 1; /* free slots have none */
	else
		e.share = place_of(l, &r->owners);
	return index_put(&l->entries, &e);
}

static int take_claims(void *ctx, const struct journal_record *records, size_t count)
{
	struct claims *l = ctx;
	int r = atomic_load(&l->c->quit) ? -ECANCELED : 0;
	for (size_t i = 0; i < count; i++)
		index_prefetch(&l->entries, &records[i].id);
	for (size_t i = 0; i < count && r == 0; i++)
		r = take_claim(l, &records[i]);
	return r;
}

/* One claim comes to be known unless something is by now. Under table.lock. */
static void believe(struct claims *l, const struct index_entry *claim)
{
	struct index_entry now = *claim, *e = &now;
	struct cache *c = l->c;
	struct tier *t = &c->storage.tiers[e->tier];
	if (cache_find_settled(c, &e->id) || tier_state(t) == TIER_FAILED ||
	    index_find(&c->table->index, &e->id))
		return;
	e->share = share_of_owners(&c->storage.shares, &l->names[e->share]);
	if (index_put(&c->table->index, e) != 0)
		return;
	tier_add(t, e->share, e->bytes);
	tier_came(t, e->share, e->sealed);
	ledger_restore_indexed(c, e);
	(void)atomic_fetch_add(&t->claimed, 1);
}

/* Up to BATCH of them, by address. Each lies anywhere in three large tables: all are asked of memory before one is needed. */
static void believe_some(struct claims *l, const struct aged *slots, size_t count)
{
	struct cache *c = l->c;
	struct index_entry claims[BATCH];
	uint64_t keys[BATCH] = {0};
	for (size_t i = 0; i < count; i++)
		claims[i] = *(const struct index_entry *)(uintptr_t)slots[i].key;
	(void)pthread_mutex_lock(&c->table->lock);
	for (size_t i = 0; i < count; i++) {
		index_prefetch(&c->table->index, &claims[i].id);
		keys[i] = index_key(&claims[i].id);
	}
	ledger_prefetch(c, l->tier, keys, count);
	for (size_t i = 0; i < count; i++)
		believe(l, &claims[i]);
	(void)pthread_mutex_unlock(&c->table->lock);
}

/* The claims come to be known, the youngest first. */
static int believe_all(struct claims *l)
{
	struct cache *c = l->c;
	struct index_cursor at = {0};
	struct found_list order = {.items = mem_resize(NULL, l->entries.count, sizeof *order.items)};
	if (!order.items)
		return -ENOMEM;
	for (const struct index_entry *e; (e = index_next(&l->entries, &at));)
		if (e->claimed)
			order.items[order.count++] =
				(struct aged){.key = (uintptr_t)e, .used_ns = e->used_ns};
	by_age_sort(order.items, order.count);
	for (size_t i = 0; i < INDEX_SEGMENTS; i++) { /* else they grow as the entries come */
		(void)pthread_mutex_lock(&c->table->lock);
		(void)!index_reserve(&c->table->index, i, c->table->index.count + order.count);
		(void)pthread_mutex_unlock(&c->table->lock);
	}
	for (size_t i = 0; i < order.count && !atomic_load(&c->quit); i += BATCH)
		believe_some(l, order.items + i, MIN(order.count - i, (size_t)BATCH));
	(void)mem_free(order.items);
	return 0;
}

/* What was open is few: its files are looked at before anything new is written, so that limits hold from the first byte on. */
static void look_at_open(struct claims *l)
{
	struct tier *t = &l->c->storage.tiers[l->tier];
	struct found_list found = {.items = NULL};
	struct index_cursor at = {0};
	struct stat st;

	for (const struct index_entry *e; !atomic_load(&l->c->quit) && (e = index_next(&l->entries, &at));) {
		if (e->claimed)
			continue;
		if (stat_file(t, &e->id, TIER_DATA, &st))
			look_at(l->c, l->tier, &e->id, TIER_DATA, &found);
		else if (stat_file(t, &e->id, TIER_PART, &st))
			look_at(l->c, l->tier, &e->id, TIER_PART, &found);
	}
	restore(l->c, l->tier, &found);
	(void)mem_free(found.items);
}

/* All that the log of the process before says, without a look at the files but for a few. */
static void load_tier(struct cache *c, size_t tier)
{
	struct tier *t = &c->storage.tiers[tier];
	struct claims l = {
		.c = c, .tier = tier, .names = mem_calloc(SHARES_MAX, sizeof *l.names), .name_count = 1};
	int64_t start_ns = clock_mono_ns();
	int r = !t->journal ? -ENOENT : l.names ? 0 : -ENOMEM;
	uint64_t records = r ? 0 : journal_found(t->journal, &l.past);
	l.entries.count_max = c->table->index.count_max;
	for (size_t i = 0; r == 0 && i < INDEX_SEGMENTS; i++) /* most logs hold two records of each object */
		r = index_reserve(&l.entries, i, records / 2);
	if (r == 0)
		r = journal_read(t->journal, take_claims, &l);
	if (r == 0)
		r = believe_all(&l);
	if (r == 0) {
		look_at_open(&l);
		log_write(LOG_INFO, "restored the contents of a cache tier", LOG_STR("tier", t->name),
			  LOG_INT("objects", atomic_load(&t->claimed)),
			  LOG_INT("ms", (clock_mono_ns() - start_ns) / NS_PER_MS), NULL);
	} else if (r != -ENOENT && r != -ECANCELED) {
		log_write(LOG_WARN, "a tier's index is unusable; rebuilding it from the cache files",
			  LOG_STR("tier", t->name), LOG_STR("error", err_text(r)), NULL);
	}
	index_done(&l.entries);
	(void)mem_free(l.names);
}

/* ---- the next log ---- */

/* What is indexed, once at least; what is put meanwhile is noted by who puts it. False: the log cannot be written. */
static bool fill_indexed(struct cache *c, size_t tier, uint8_t mark)
{
	struct index_entry entries[BATCH];
	struct journal_record records[BATCH];
	struct index_cursor at = {0};
	size_t round = 0;
	bool good = true;
	while (good && !atomic_load(&c->quit)) {
		(void)pthread_mutex_lock(&c->table->lock);
		size_t n = index_marked(&c->table->index, (uint16_t)tier, mark, &at, entries, BATCH);
		for (size_t i = 0; i < n; i++)
			records[i] = table_journal_record(c, &entries[i]);
		/* Under the lock: what happens next is noted behind it. */
		good = journal_fill(c->storage.tiers[tier].journal, records, n);
		bool end = index_scan_ended(&at);
		(void)pthread_mutex_unlock(&c->table->lock);
		round += n;
		if (end && round == 0)
			return good;
		if (end) { /* again, until there are none: some may have moved before @at */
			at = (struct index_cursor){0};
			round = 0;
		}
	}
	return false;
}

static struct journal_record record_of_live(struct cache_object *o)
{
	struct body *b = o->body;
	bool sealed = atomic_load(&b->sealed);
	return (struct journal_record){
		.id = o->id,
		.bytes = sealed ? MAX(body_charged(b), 1) : 0,
		.used_ns = sealed ? atomic_load(&o->used_ns) : 0,
		.owners = share_owners(&o->cache->storage.shares, atomic_load(&b->share)),
		.place = sealed ? b->place : 0,
		.kind = sealed ? JOURNAL_SEALED : JOURNAL_OPEN};
}

/* Live objects of some buckets. Under table.lock. */
static bool fill_buckets(struct cache *c, size_t tier, size_t from, size_t to)
{
	struct tier *t = &c->storage.tiers[tier];
	struct journal_record records[BATCH];
	size_t n = 0;
	bool good = true;
	for (size_t i = from; i < to; i++)
		for (struct hash_link *l = hash_table_bucket(&c->table->live, i); l; l = l->next) {
			struct cache_object *o = CONTAINER_OF(l, struct cache_object, by_key);
			(void)pthread_mutex_lock(&o->lock);
			if (o->body && o->body->tier == t)
				records[n++] = record_of_live(o);
			(void)pthread_mutex_unlock(&o->lock);
			o->noted_ns = 0; /* it may be sealed at this moment: its put notes the truth */
			if (n < BATCH)
				continue;
			good = journal_fill(t->journal, records, n) && good;
			n = 0;
		}
	return journal_fill(t->journal, records, n) && good;
}

static bool fill_live(struct cache *c, size_t tier)
{
	size_t seen = 0;
	bool good = true, end = false;
	for (size_t at = 0; good && !end && !atomic_load(&c->quit);) {
		(void)pthread_mutex_lock(&c->table->lock);
		const size_t buckets = (size_t)1 << c->table->live.bits;
		if (seen != buckets) { /* the table grew: all of it again */
			seen = buckets;
			at = 0;
		}
		size_t to = MIN(at + BATCH, buckets);
		good = fill_buckets(c, tier, at, to);
		at = to;
		end = at == buckets;
		(void)pthread_mutex_unlock(&c->table->lock);
	}
	return good && end;
}

/* The log of a tier anew, without what is past. Who stops to be live meanwhile is noted, so each object is met in one state or the
 * other. */
static void renew(struct cache *c, size_t tier)
{
	struct tier *t = &c->storage.tiers[tier];
	tier_noted(t);
	if (journal_begin(t->journal) != 0)
		return; /* no room, or the device fails: it is tried again */
	(void)pthread_mutex_lock(&c->table->lock);
	t->mark = t->mark % 2 + 1;
	atomic_store(&t->noting_all, true);
	(void)pthread_mutex_unlock(&c->table->lock);
	if (fill_indexed(c, tier, t->mark) && fill_live(c, tier))
		journal_commit(t->journal);
	else
		journal_abandon(t->journal);
	(void)pthread_mutex_lock(&c->table->lock);
	atomic_store(&t->noting_all, false);
	(void)pthread_mutex_unlock(&c->table->lock);
}

/* ---- */

void restore_run(struct cache *c)
{
	for (size_t i = 0; i < c->storage.tier_count; i++)
		load_tier(c, i);
	evictor_restored(c);
	for (size_t i = 0; i < c->storage.tier_count && !atomic_load(&c->quit); i++)
		scan_tier(c, i);
	restore_renew(c);
}

void restore_renew(struct cache *c)
{
	for (size_t i = 0; i < c->storage.tier_count && !atomic_load(&c->quit); i++) {
		struct tier *t = &c->storage.tiers[i];
		if (!tier_journal_is_due(t))
			continue;
		renew(c, i);
		if (tier_journal_is_due(t)) /* it could not be */
			atomic_store(&t->retry_ns, clock_mono_ns() + RETRY_NS);
	}
}

int64_t restore_next_ns(struct cache *c)
{
	int64_t next = INT64_MAX;
	for (size_t i = 0; i < c->storage.tier_count; i++) {
		struct tier *t = &c->storage.tiers[i];
		if (t->journal && tier_state(t) == TIER_WORKS && !journal_counts(t->journal))
			next = MIN(next, atomic_load(&t->retry_ns));
	}
	return next;
}
