#include "cache-node/cache/evict/packs.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/cache/evict/restore.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "cache-node/storage/pack_cells.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define BATCH 256 /* entries copied under one lock */

/* ---- what is known ---- */

struct known {
	struct packed *items;
	size_t count, room;
	unsigned parts, rest;
};

static int add(struct known *k, const struct hash256 *id, pack_place place, uint64_t bytes)
{
	if (pack_number(place) % k->parts != k->rest)
		return 0;
	if (k->count == k->room) {
		size_t room = MAX(2 * k->room, 256);
		struct packed *more = mem_resize(k->items, room, sizeof *more);
		if (!more)
			return -ENOMEM;
		k->items = more;
		k->room = room;
	}
	k->items[k->count++] = (struct packed){.place = place, .id = *id, .bytes = (uint32_t)bytes};
	return 0;
}

static int add_indexed(struct cache *c, size_t tier, struct known *k)
{
	struct index_entry entries[BATCH];
	struct index_cursor at = {0};
	int r = 0;
	for (bool end = false; r == 0 && !end;) {
		(void)pthread_mutex_lock(&c->table->lock);
		size_t n = index_packed(&c->table->index, (uint16_t)tier, &at, entries, BATCH);
		end = index_scan_ended(&at);
		(void)pthread_mutex_unlock(&c->table->lock);
		for (size_t i = 0; i < n && r == 0; i++)
			r = add(k, &entries[i].id, entries[i].place, entries[i].bytes);
	}
	return r;
}

static int add_live(struct cache *c, size_t tier, struct known *k)
{
	struct cache_object **all;
	size_t count;
	int r = cache_live_objects(c, &all, &count);
	if (r)
		return r;
	for (size_t i = 0; i < count; i++) {
		struct cache_object *o = all[i];
		(void)pthread_mutex_lock(&o->lock);
		const struct body *b = o->body;
		if (r == 0 && b && b->place && b->tier == &c->storage.tiers[tier])
			r = add(k, &o->id, b->place, b->record_bytes);
		(void)pthread_mutex_unlock(&o->lock);
		(void)cache_put(o);
	}
	(void)mem_free(all);
	return r;
}

static int by_place(const void *a, const void *b)
{
	const struct packed *x = a, *y = b;
	pack_place p = pack_block_of(x->place), q = pack_block_of(y->place);
	if (p != q)
		return p < q ? -1 : 1;
	return x->place < y->place ? -1 : x->place > y->place;
}

int packs_known(struct cache *c, size_t tier, unsigned parts, unsigned rest, struct packed **ret,
		size_t *ret_count)
{
	struct known k = {.parts = parts, .rest = rest};
	int r = add_indexed(c, tier, &k);
	if (r == 0)
		r = add_live(c, tier, &k);
	if (r) {
		(void)mem_free(k.items);
		return r;
	}
	if (k.count)
		qsort(k.items, k.count, sizeof *k.items, by_place);
	size_t n = 0; /* one that came to life meanwhile is there twice */
	for (size_t i = 0; i < k.count; i++)
		if (n == 0 || k.items[i].place != k.items[n - 1].place)
			k.items[n++] = k.items[i];
	*ret = k.items;
	*ret_count = n;
	return 0;
}

bool packs_has(struct cache *c, size_t tier, const struct packed *p)
{
	(void)pthread_mutex_lock(&c->table->lock);
	struct whereabouts w = cache_where(c, &p->id);
	(void)pthread_mutex_unlock(&c->table->lock);
	return w.tier == &c->storage.tiers[tier] && w.place == p->place;
}

/* ---- what is there ---- */

/* A pack that is looked through. */
struct look {
	struct cache *c;
	size_t tier;
	uint64_t number;
	int fd;
	bool fixed;           /* the tier is read-only: nothing can be changed, and everything is verified */
	struct packed *known; /* of it, in order */
	size_t count;
};

/* It is known, and not there. Who has it in use finds out by reading. */
static void forget(struct look *l, const struct packed *p)
{
	struct cache *c = l->c;
	(void)pthread_mutex_lock(&c->table->lock);
	const struct index_entry *e = index_find(&c->table->index, &p->id);
	if (e && e->tier == l->tier && e->place == p->place) {
		tier_remove(&c->storage.tiers[l->tier], &p->id, p->place, p->bytes);
		restore_unlearn(c, &p->id);
	}
	(void)pthread_mutex_unlock(&c->table->lock);
}

/* Where an object lies cannot be told while it is being looked for, or evicted. True: that was so, and is over; table.lock, which
 * is held, was let go meanwhile. */
static bool waited_for(struct cache *c, const struct hash256 *id)
{
	struct cache_object *o = cache_find(c, id);
	if (!o && table_is_evicting(c, id)) {
		(void)pthread_cond_wait(&c->table->evicted, &c->table->lock);
		return true;
	}
	if (!o || atomic_load(&o->opened))
		return false;
	(void)cache_ref(o);
	(void)pthread_mutex_unlock(&c->table->lock);
	object_lookup(o, false);
	(void)cache_put(o);
	(void)pthread_mutex_lock(&c->table->lock);
	return true;
}

/* A record that nobody noted becomes an object of the tier, unless that is known to lie elsewhere. False: the record is of no use.
 * Under table.lock. */
static bool take_over(struct look *l, const struct sidecar_header *h, pack_place place, uint64_t bytes)
{
	struct cache *c = l->c;
	struct tier *t = &c->storage.tiers[l->tier];
	struct stat st;
	const struct cache_object *o = cache_find(c, &h->id);
	const struct whereabouts w = cache_where(c, &h->id);
	if (o || w.tier) /* elsewhere it was fetched anew by now */
		return w.tier == t && w.place == place;
	struct index_entry e = {.id = h->id,
				.bytes = bytes,
				.used_ns = fstat(l->fd, &st) == 0 ? tier_time(&st) : 0,
				.place = place,
				.share = share_of_owners(&c->storage.shares, &h->owners),
				.tier = (uint16_t)l->tier,
				.sealed = true};
	if (index_put(&c->table->index, &e) != 0)
		return false;
	tier_add(t, e.share, e.bytes);
	tier_came(t, e.share, true);
	ledger_restore_indexed(c, &e);
	struct journal_record r = table_journal_record(c, &e);
	tier_note(t, &r);
	return true;
}

/* A record may have been cut by the end of its process: its bytes are to be verified before they are used. */
static int distrust(const struct look *l, struct sidecar_header *h, pack_place place)
{
	uint8_t bytes[SIDECAR_HEADER_BYTES];
	memset(h->boot, 0, sizeof h->boot);
	sidecar_encode(h, bytes);
	return fd_pwrite_full(l->fd, bytes, sizeof bytes, pack_offset(place));
}

/* Keeps a record that nobody noted, if it is of use. Returns whether it stays. */
static bool adopt(struct look *l, struct sidecar_header *h, pack_place place, uint64_t bytes)
{
	struct cache *c = l->c;

	if (!l->fixed && distrust(l, h, place) != 0)
		return false;
	(void)pthread_mutex_lock(&c->table->lock);
	while (waited_for(c, &h->id))
		;
	bool stays = take_over(l, h, place, bytes);
	(void)pthread_mutex_unlock(&c->table->lock);
	return stays;
}

static uint64_t first_block(const struct packed *p)
{
	return pack_offset(pack_block_of(p->place));
}

/* Goes over the block of cells at @at, whose known records begin with number @next. Returns the first one behind it. */
static size_t look_at_cells(struct look *l, uint64_t at, size_t next)
{
	struct tier *t = &l->c->storage.tiers[l->tier];
	struct pack_cells_record found[PACK_CELLS_RECORDS_MAX];
	pack_place block = pack_place_of(l->number, at);
	int count = pack_cells_find(t, l->fd, block, found);
	bool used = count < 0; /* the device does not say what is there */

	for (; next < l->count && first_block(&l->known[next]) == at; next++) {
		struct sidecar_header h;
		used = true;
		if (pack_header(l->fd, l->known[next].place, &h) == -ERR_CORRUPT)
			forget(l, &l->known[next]);
	}
	for (int i = 0; i < count; i++) {
		struct pack_cells_record *f = &found[i];
		if (packs_has(l->c, l->tier, &(struct packed){.place = f->place, .id = f->header.id}) ||
		    adopt(l, &f->header, f->place, f->bytes))
			used = true;
		else if (!l->fixed)
			pack_release(t, f->place, f->bytes);
	}
	if (!used && !l->fixed)
		pack_release(t, block, PACK_BLOCK);
	pack_cells_count(t, l->fd, block);
	return next;
}

static bool has_cells(const struct look *l, uint64_t at)
{
	struct pack_cells_record found[PACK_CELLS_RECORDS_MAX];

	return pack_cells_find(&l->c->storage.tiers[l->tier], l->fd, pack_place_of(l->number, at), found) > 0;
}

/* How many bytes from @at on, at most @bytes, begin no record. Objects are other people's bytes, but nobody knows the mark. */
static uint64_t without_record(const struct look *l, uint64_t at, uint64_t bytes)
{
	struct sidecar_header h;
	uint64_t n = PACK_BLOCK;
	while (n < bytes && !has_cells(l, at + n) &&
	       pack_find(&l->c->storage.tiers[l->tier], l->fd, pack_place_of(l->number, at + n), &h) != 0)
		n += PACK_BLOCK;
	return MIN(n, bytes);
}

/* @bytes from @at on that nobody knows of. How many of them were dealt with. */
static uint64_t look_at_stretch(struct look *l, uint64_t at, uint64_t bytes)
{
	struct cache *c = l->c;
	pack_place place = pack_place_of(l->number, at);
	struct sidecar_header h;
	int r = pack_find(&c->storage.tiers[l->tier], l->fd, place, &h);
	if (r && r != -ERR_CORRUPT && r != -ENODATA)
		return bytes; /* the device does not say what is there */
	if (r && has_cells(l, at)) {
		(void)look_at_cells(l, at, l->count);
		return PACK_BLOCK;
	}
	uint64_t record = r ? without_record(l, at, bytes) : pack_record_bytes(h.size);
	bool stays = r == 0 && (packs_has(c, l->tier, &(struct packed){.place = place, .id = h.id}) ||
				(record <= bytes && adopt(l, &h, place, record)));
	record = MIN(record, bytes);
	if (!stays && !l->fixed)
		pack_release(&c->storage.tiers[l->tier], place, record);
	return record;
}

/* Goes over the bytes [@at, @end) that the file has, with the first known record that is not behind them. The next one. */
static size_t look_at_bytes(struct look *l, uint64_t at, uint64_t end, size_t next)
{
	for (; next < l->count && first_block(&l->known[next]) < at; next++)
		forget(l, &l->known[next]);
	while (at < end) {
		const struct packed *p = next < l->count ? &l->known[next] : NULL;
		uint64_t from = p ? MIN(first_block(p), end) : end;
		if (at < from) {
			at += look_at_stretch(l, at, from - at);
			continue;
		}
		if (pack_in_cells(p->place)) {
			next = look_at_cells(l, at, next);
			at += PACK_BLOCK;
			continue;
		}
		if (p->bytes > end - at) /* the rest of it was lost */
			forget(l, p);
		at += p->bytes;
		next++;
	}
	return next;
}

/* The next bytes that the file has, from *at on: 1 and [*at, *end), whole blocks, for a power cut may leave a file that ends within
 * one. 0: there are none; -errno. */
static int next_bytes(int fd, off_t *at, off_t *end)
{
	off_t from = lseek(fd, *at, SEEK_DATA), to = from < 0 ? -1 : lseek(fd, from, SEEK_HOLE);
	if (to < 0)
		return errno == ENXIO ? 0 : -errno;
	*at = from;
	*end = (to + PACK_BLOCK - 1) / PACK_BLOCK * PACK_BLOCK;
	return 1;
}

/* 0, -errno. */
static int look_through(struct look *l)
{
	size_t next = 0;
	int r;
	for (off_t at = 0, end = 0; (r = next_bytes(l->fd, &at, &end)) > 0; at = end)
		next = look_at_bytes(l, (uint64_t)at, (uint64_t)end, next);
	for (; r == 0 && next < l->count; next++)
		forget(l, &l->known[next]);
	return r;
}

static bool look_at_pack(struct look *l)
{
	struct tier *t = &l->c->storage.tiers[l->tier];
	if (pack_is_own(t, l->number))
		return true;
	CLEANUP(fd_close) int fd = pack_open(t, l->number, O_RDWR);
	l->fixed = fd == -EROFS;
	if (l->fixed)
		fd = pack_open(t, l->number, O_RDONLY);
	if (fd == -ENOENT)
		for (size_t i = 0; i < l->count; i++)
			forget(l, &l->known[i]);
	if (fd < 0)
		return tier_judge(t, fd) == -ENOENT;
	l->fd = fd;
	int r = look_through(l);
	if (r == 0 && !l->fixed && pack_is_empty(fd)) /* whose process ended before it was removed */
		pack_release(t, pack_place_of(l->number, 0), PACK_BLOCK);
	return tier_judge(t, r) == 0;
}

static int by_number(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;
	return *x < *y ? -1 : *x > *y;
}

/* Numbers of the packs that there are, in order; NULL with 0: none, or not to be had. */
static uint64_t *list(const struct tier *t, size_t *ret_count, bool *ret_good)
{
	uint64_t *numbers = NULL;
	size_t count = 0, room = 0;
	int fd = openat(t->objects_fd, PACK_FOLDER, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	*ret_good = fd >= 0 || errno == ENOENT;
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	for (struct dirent *e; d && (e = readdir(d));) {
		uint64_t number = pack_parse(e->d_name);
		if (!number)
			continue;
		if (count == room) {
			room = MAX(2 * room, 64);
			uint64_t *more = mem_resize(numbers, room, sizeof *more);
			if (!more) {
				*ret_good = false;
				break;
			}
			numbers = more;
		}
		numbers[count++] = number;
	}
	if (d)
		(void)closedir(d);
	else
		(void)fd_close(fd);
	if (count)
		qsort(numbers, count, sizeof *numbers, by_number);
	*ret_count = count;
	return numbers;
}

bool packs_look(struct cache *c, size_t tier)
{
	struct packed *known;
	size_t known_count, count, next = 0;
	bool good;
	if (packs_known(c, tier, 1, 0, &known, &known_count) != 0)
		return false;
	uint64_t *numbers = list(&c->storage.tiers[tier], &count, &good);
	/* Those that are there, and those that are only known. */
	for (size_t i = 0; good && (i < count || next < known_count) && !atomic_load(&c->quit);) {
		struct look l = {.c = c, .tier = tier, .known = known + next, .number = UINT64_MAX};
		if (i < count)
			l.number = numbers[i];
		if (next < known_count)
			l.number = MIN(l.number, pack_number(known[next].place));
		i += i < count && numbers[i] == l.number;
		for (; next < known_count && pack_number(known[next].place) == l.number; next++)
			l.count++;
		good = look_at_pack(&l);
	}
	(void)mem_free(numbers);
	(void)mem_free(known);
	return good;
}
