#include "metadata/chunk/ledger.h"

#include <errno.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

void ledger_init(struct ledger *l, uint64_t seed)
{
	*l = (struct ledger){0};
	put_le64(l->key, seed);
	for (uint32_t i = 0; i < PLACES; i++)
		list_init(&l->places[i]);
}

void ledger_done(struct ledger *l)
{
	hash_table_for_each (struct chunk, c, by_hash, &l->chunks) {
		(void)mem_free(c->names);
		(void)mem_free(c);
	}
	hash_table_done(&l->chunks);
}

/* ---- the table ---- */

static uint64_t hash_of(const struct ledger *l, const struct hash256 *hash)
{
	return siphash24(l->key, hash->bytes, HASH256_BYTES);
}

struct chunk *ledger_find(const struct ledger *l, const struct hash256 *hash)
{
	hash_table_for_each_with (struct chunk, c, by_hash, &l->chunks, hash_of(l, hash))
		if (hash256_compare(&c->hash, hash) == 0)
			return c;
	return NULL;
}

struct chunk *ledger_get(struct ledger *l, const struct hash256 *hash)
{
	struct chunk *c = ledger_find(l, hash);

	if (!c && (c = mem_calloc(1, sizeof *c))) {
		list_init(&c->node);
		c->hash = *hash;
		hash_table_add(&l->chunks, &c->by_hash, hash_of(l, hash));
	}
	return c;
}

/* ---- places ---- */

static enum chunk_place place_of(const struct chunk *c)
{
	if (c->state == CHUNK_LACKING)
		return c->is_fetched ? PLACE_NONE : c->is_resting ? PLACE_RESTING : PLACE_WANTED;
	if (!c->uses)
		return PLACE_LOOSE;
	return c->root_uses && !c->is_read ? PLACE_UNREAD : PLACE_KEPT;
}

static void count(uint64_t *sum, bool *counts, bool shall)
{
	*sum = *sum + shall - *counts;
	*counts = shall;
}

void ledger_move(struct ledger *l, struct chunk *c, bool to_front)
{
	list_remove(&c->node);
	if (to_front)
		list_push_front(&l->places[c->place], &c->node);
	else
		list_push_back(&l->places[c->place], &c->node);
}

void ledger_settle(struct ledger *l, struct chunk *c)
{
	enum chunk_place place = place_of(c);

	count(&l->lacking, &c->counts_lacking, c->uses && c->state != CHUNK_HELD);
	count(&l->unread, &c->counts_unread, c->root_uses && !c->is_read);
	if (c->state == CHUNK_LACKING && !c->uses && !c->is_fetched) {
		hash_table_remove(&l->chunks, &c->by_hash);
		list_remove(&c->node);
		(void)mem_free(c);
	} else if (c->place != place) {
		c->place = (uint8_t)place;
		ledger_move(l, c, place == PLACE_KEPT && !c->checked_ns);
	}
}

struct chunk *ledger_first(const struct ledger *l, enum chunk_place place)
{
	return list_empty(&l->places[place]) ? NULL : LIST_ENTRY(l->places[place].next, struct chunk, node);
}

/* ---- uses ---- */

struct chunk *ledger_use(struct ledger *l, const struct hash256 *hash, bool as_root)
{
	struct chunk *c = ledger_get(l, hash);

	if (!c)
		return NULL;
	c->uses++;
	c->root_uses += as_root;
	ledger_settle(l, c);
	return c;
}

static void forget_names(struct ledger *l, struct chunk *root)
{
	while (root->name_count) {
		struct chunk *c = root->names[--root->name_count];
		c->uses--;
		ledger_settle(l, c);
	}
	root->names = mem_free(root->names);
	root->is_read = false;
}

void ledger_release(struct ledger *l, struct chunk *c, bool as_root)
{
	CHECK(c->uses > 0 && c->root_uses >= as_root);
	if (as_root && --c->root_uses == 0)
		forget_names(l, c);
	c->uses--;
	ledger_settle(l, c);
}

int ledger_read(struct ledger *l, struct chunk *c, const struct hash256 *names, size_t count_)
{
	CHECK(c->root_uses && !c->is_read);
	c->names = mem_calloc(count_ + 1, sizeof(struct chunk *));
	if (!c->names)
		return -ENOMEM;
	for (size_t i = 0; i < count_; i++) {
		struct chunk *named = ledger_use(l, &names[i], false);
		if (!named) {
			forget_names(l, c);
			return -ENOMEM;
		}
		c->names[c->name_count++] = named;
	}
	c->is_read = true;
	ledger_settle(l, c);
	return 0;
}
