#include "common/base/hash_table.h"

#include "common/base/mem.h"

#define ONLY_BUCKET_ITEMS 8u /* so that a small table needs no memory */
#define FIRST_BITS        5u

/* Fibonacci hashing, which spreads consecutive ids too. */
static size_t index_of(const struct hash_table *t, uint64_t hash)
{
	return t->bits ? (size_t)(hash * UINT64_C(0x9e3779b97f4a7c15) >> (64 - t->bits)) : 0;
}

static struct hash_link **head_of(struct hash_table *t, uint64_t hash)
{
	return t->buckets ? &t->buckets[index_of(t, hash)] : &t->only_bucket;
}

struct hash_link *hash_table_bucket(const struct hash_table *t, size_t index)
{
	return t->buckets ? t->buckets[index] : t->only_bucket;
}

static void push(struct hash_table *t, struct hash_link *link)
{
	struct hash_link **head = head_of(t, link->hash);

	link->next = *head;
	*head = link;
	t->count++;
}

static void grow(struct hash_table *t)
{
	struct hash_table larger = {.bits = MAX(t->bits + 1, FIRST_BITS)};

	larger.buckets = mem_calloc((size_t)1 << larger.bits, sizeof(struct hash_link *));
	if (!larger.buckets)
		return;
	for (struct hash_link *link = hash_table_next(t, NULL), *next; link; link = next) {
		next = hash_table_next(t, link);
		push(&larger, link);
	}
	hash_table_done(t);
	*t = larger;
}

void hash_table_add(struct hash_table *t, struct hash_link *link, uint64_t hash)
{
	if (t->count >= MAX((size_t)1 << t->bits, ONLY_BUCKET_ITEMS))
		grow(t);
	link->hash = hash;
	push(t, link);
}

void hash_table_remove(struct hash_table *t, const struct hash_link *link)
{
	struct hash_link **at = head_of(t, link->hash);

	while (*at && *at != link)
		at = &(*at)->next;
	if (!*at)
		return;
	*at = link->next;
	t->count--;
}

void hash_table_done(struct hash_table *t)
{
	(void)mem_free(t->buckets);
	*t = (struct hash_table){0};
}

struct hash_link *hash_table_find(const struct hash_table *t, uint64_t hash, const struct hash_link *after)
{
	struct hash_link *link = after ? after->next : hash_table_bucket(t, index_of(t, hash));

	while (link && link->hash != hash)
		link = link->next;
	return link;
}

struct hash_link *hash_table_next(const struct hash_table *t, const struct hash_link *after)
{
	struct hash_link *link = after ? after->next : NULL;

	for (size_t i = after ? index_of(t, after->hash) + 1 : 0; !link && i < (size_t)1 << t->bits; i++)
		link = hash_table_bucket(t, i);
	return link;
}
