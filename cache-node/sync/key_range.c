#include "cache-node/sync/key_range.h"

#include <string.h>

bool key_range_key_of(const struct source_entry *e, char ret[KEY_RANGE_BYTES])
{
	if (e->key_len + 2 > KEY_RANGE_BYTES)
		return false;
	*(char *)mempcpy(ret, e->key, e->key_len) = '/';
	ret[e->key_len + (e->type == SOURCE_TYPE_DIR)] = '\0';
	return true;
}

static size_t shared_bytes(const struct source_entry *a, const struct source_entry *b)
{
	size_t len = 0;

	while (len < MIN(a->key_len, b->key_len) && a->key[len] == b->key[len])
		len++;
	return len;
}

/* A page that crosses a round number, as from 0999 to 1000, shares less than others. One of its halves does not cross it. */
static size_t depth_of(const struct source_entry *entries, size_t count)
{
	const struct source_entry *middle = &entries[count / 2], *last = &entries[count - 1];
	size_t of_half = MAX(shared_bytes(entries, middle), shared_bytes(middle, last));

	return MIN(of_half, shared_bytes(entries, last) + 1);
}

size_t key_range_advance(struct key_range *r, const struct source_entry *entries, size_t count)
{
	char key[KEY_RANGE_BYTES];
	size_t within = 0;

	for (size_t i = 0; i < count; i++) {
		if (r->is_unordered || !key_range_key_of(&entries[i], key) || strcmp(key, r->last) < 0) {
			r->is_unordered = true;
			return count;
		}
		int order = *r->end ? strcmp(key, r->end) : -1;
		memcpy(r->last, key, strlen(key) + 1);
		r->is_finished = order >= 0;
		within += order <= 0;
	}
	if (count)
		r->page_depth = depth_of(entries, count);
	return within;
}

bool key_range_is_ahead(const struct key_range *r, const char *key)
{
	return !r->is_unordered && strcmp(r->last, key) < 0 && (!*r->end || strcmp(key, r->end) < 0);
}

void key_range_split(struct key_range *r, const char *key, struct key_range *ret)
{
	CHECK(key_range_is_ahead(r, key));
	*ret = *r;
	memcpy(ret->last, key, strlen(key) + 1);
	memcpy(r->end, key, strlen(key) + 1);
}

bool key_range_guess(const char *key, size_t len, char ret[KEY_RANGE_BYTES])
{
	if (!len || len > strlen(key) || (uint8_t)key[len - 1] < ' ' || (uint8_t)key[len - 1] >= '~')
		return false;
	memmove(ret, key, len);
	ret[len - 1]++;
	ret[len] = '\0';
	return true;
}
