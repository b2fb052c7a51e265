#include "cache-node/sync/settling.h"

#include <string.h>

#define SKEW_MAX_NS (900 * NS_PER_S) /* a later time was not given by a store's clock */

void settling_begin(struct settling *s, int64_t now_ns)
{
	changed_keys_done(&s->found);
	s->found_in_root = false;
	s->began_ns = now_ns;
}

static bool is_unchanged(struct manifest *before, const struct manifest_entry *e)
{
	struct manifest_found old;

	return manifest_lookup(before, e->path, e->path_len, &old) == 0 && old.e.size == e->size &&
	       old.e.mtime_ns == e->mtime_ns && validator_equal(&old.e.validator, &e->validator);
}

/* The length of the directory that waits for @e. */
static size_t waiting_len(struct manifest *before, const struct manifest_entry *e)
{
	struct manifest_found old;
	size_t len = 0;

	for (const char *slash = e->path;
	     (slash = memchr(slash + 1, '/', (size_t)(e->path + e->path_len - slash) - 1));) {
		len = (size_t)(slash - e->path);
		if (manifest_lookup(before, e->path, len, &old) != 0)
			break;
	}
	return len;
}

void settling_note(struct settling *s, struct manifest *before, const struct manifest_entry *e,
		   int64_t skew_ns)
{
	int64_t began_ns = s->began_ns + skew_ns;

	if (e->mtime_ns <= began_ns - SETTLE_NS || e->mtime_ns > began_ns + SKEW_MAX_NS ||
	    is_unchanged(before, e))
		return;
	size_t len = waiting_len(before, e);
	const char *last = s->found.count ? s->found.items[s->found.count - 1].key : "";

	s->found_in_root |= !len;
	if (len && (strlen(last) != len || memcmp(last, e->path, len) != 0))
		changed_keys_add(&s->found, e->path, len, true);
}

/* The index of the first of @c that does not sort before the first @len bytes of @key, followed by @end. */
static size_t lower_bound(const struct changed_keys *c, const char *key, size_t len, char end)
{
	size_t low = 0, high = c->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		const char *other = c->items[middle].key;
		int order = strncmp(other, key, len);
		if (order < 0 || (!order && (uint8_t)other[len] < (uint8_t)end))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool matches(const struct changed_keys *c, size_t at, const char *key, size_t len, char end)
{
	return at < c->count && strncmp(c->items[at].key, key, len) == 0 && c->items[at].key[len] == end;
}

/* Since when anything in @path has waited: by itself, or with a directory above it. */
static int64_t waiting_since(const struct settling *s, const char *path)
{
	const struct changed_keys *c = &s->waiting;
	int64_t since_ns = s->began_ns;
	size_t len = strlen(path);

	for (size_t end = 1; end <= len; end++) {
		size_t at = end == len || path[end] == '/' ? lower_bound(c, path, end, 0) : c->count;
		if (matches(c, at, path, end, 0))
			since_ns = MIN(since_ns, c->items[at].time_ns);
	}
	for (size_t at = lower_bound(c, path, len, '/'); matches(c, at, path, len, '/'); at++)
		since_ns = MIN(since_ns, c->items[at].time_ns);
	return since_ns;
}

bool settling_decide(struct settling *s)
{
	struct changed_keys now = {0};

	for (size_t i = 0; i < s->found.count; i++) {
		int64_t since_ns = waiting_since(s, s->found.items[i].key);
		if (s->began_ns - since_ns >= SETTLE_MAX_NS)
			continue;
		changed_keys_copy(&now, &s->found.items[i]);
		changed_keys_note_event(&now, 0, since_ns);
	}
	changed_keys_done(&s->found);
	changed_keys_done(&s->waiting);
	changed_keys_sort(&now);
	if (!now.all)
		s->waiting = now;
	int64_t since_ns = s->root_since_ns ? s->root_since_ns : s->began_ns;
	s->root_since_ns = s->found_in_root && s->began_ns - since_ns < SETTLE_MAX_NS ? since_ns : 0;
	return s->waiting.count || s->root_since_ns;
}

bool settling_holds(const struct settling *s, const char *path, size_t len, bool is_parent)
{
	return len ? changed_keys_cover(&s->waiting, path, len, true) : is_parent && s->root_since_ns;
}

void settling_done(struct settling *s)
{
	changed_keys_done(&s->waiting);
	changed_keys_done(&s->found);
	*s = (struct settling){0};
}
