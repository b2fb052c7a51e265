#include "cache-node/sync/changed_keys.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"

void changed_keys_done(struct changed_keys *c)
{
	while (c->count)
		(void)mem_free(c->items[--c->count].key);
	(void)mem_free(c->items);
	*c = (struct changed_keys){0};
}

static bool make_room(struct changed_keys *c)
{
	size_t capacity = 2 * c->count + 16;
	struct changed_key *items =
		c->count < c->capacity ? c->items : mem_resize(c->items, capacity, sizeof *items);

	if (items && c->count == c->capacity) {
		c->items = items;
		c->capacity = capacity;
	}
	return items != NULL;
}

void changed_keys_add(struct changed_keys *c, const char *key, size_t len, bool is_directory)
{
	const size_t suffix = strlen(HADOOP_MARKER_SUFFIX), whole = len;

	if (len >= suffix && memcmp(&key[len - suffix], HADOOP_MARKER_SUFFIX, suffix) == 0)
		len -= suffix;
	len -= len && key[len - 1] == '/';
	c->bytes += len + sizeof *c->items;
	char *copy = !c->all && len && c->bytes <= CHANGED_BYTES_MAX && make_room(c) ? mem_strndup(key, len)
										     : NULL;
	if (copy) {
		c->items[c->count++] =
			(struct changed_key){.key = copy, .is_directory = is_directory || len < whole};
		return;
	}
	changed_keys_done(c);
	c->all = true;
}

void changed_keys_note_event(struct changed_keys *c, uint64_t state, int64_t time_ns)
{
	if (c->count) {
		c->items[c->count - 1].state = state;
		c->items[c->count - 1].time_ns = time_ns;
	}
}

/* Its marker's suffix is gone, so a further one must stay. */
void changed_keys_copy(struct changed_keys *to, const struct changed_key *k)
{
	CLEANUP(free_str) char *key = mem_printf("%s%s", k->key, k->is_directory ? "/" : "");

	changed_keys_add(to, key ? key : "", key ? strlen(key) : 0, k->is_directory);
	changed_keys_note_event(to, k->state, k->time_ns);
}

void changed_keys_merge(struct changed_keys *to, struct changed_keys *from)
{
	if (from->all)
		changed_keys_add(to, "", 0, true);
	for (size_t i = 0; i < from->count; i++)
		changed_keys_copy(to, &from->items[i]);
	changed_keys_done(from);
}

/* The first item with that key, which is a directory if any is. */
static const struct changed_key *find(const struct changed_keys *c, size_t count, const char *key, size_t len)
{
	size_t low = 0;

	for (size_t high = count; low < high;) {
		size_t middle = low + (high - low) / 2;
		if (strncmp(c->items[middle].key, key, len) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low < count && strncmp(c->items[low].key, key, len) == 0 && !c->items[low].key[len]
		       ? &c->items[low]
		       : NULL;
}

static bool first_cover(const struct changed_keys *c, size_t count, const char *key, size_t len,
			bool is_directory)
{
	const size_t suffix = strlen(HADOOP_MARKER_SUFFIX);
	const struct changed_key *found = find(c, count, key, len);

	if (found && (found->is_directory || !is_directory))
		return true;
	for (size_t end = 1; end < len; end++) {
		bool is_marker = !is_directory && len - end == suffix &&
				 memcmp(key + end, HADOOP_MARKER_SUFFIX, suffix) == 0;
		if ((key[end] == '/' || is_marker) && (found = find(c, count, key, end)) &&
		    found->is_directory)
			return true;
	}
	return false;
}

bool changed_keys_cover(const struct changed_keys *c, const char *key, size_t len, bool is_directory)
{
	return first_cover(c, c->count, key, len, is_directory);
}

static int compare(const void *left, const void *right)
{
	const struct changed_key *a = left, *b = right;
	int order = strcmp(a->key, b->key);

	return order ? order : (int)b->is_directory - (int)a->is_directory;
}

void changed_keys_sort(struct changed_keys *c)
{
	size_t kept = 0;

	if (c->count)
		qsort(c->items, c->count, sizeof *c->items, compare);
	for (size_t i = 0; i < c->count; i++) {
		const struct changed_key k = c->items[i];
		if (first_cover(c, kept, k.key, strlen(k.key), k.is_directory))
			(void)mem_free(k.key);
		else
			c->items[kept++] = k;
	}
	c->count = kept;
}
