#include "common/dataset/glob_set.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"

#define SET_BYTES_MAX ((size_t)128 << 10)

enum entry_kind {
	ENTRY_SPELLING, /* a pattern as it was given; a path that equals its literal matches */
	ENTRY_ALTERNATIVE,
	ENTRY_PATTERN, /* with its braces */
};

/* The text follows, with its NUL. The other fields are two ranges in it. docs/formats/namespace.md has the layout. */
struct entry {
	uint16_t kind, size;
	uint16_t literal_at, literal_len, suffix_at, suffix_len;
};

struct builder {
	uint8_t *bytes; /* NULL while the set is being measured */
	size_t len;
};

static void add_entry(struct builder *b, enum entry_kind kind, const char *text, struct glob_filter f)
{
	size_t len = strnlen(text, GLOB_MAX + 1);
	const struct entry e = {(uint16_t)kind,
				(uint16_t)(len + 1),
				(uint16_t)(f.literal_len ? f.literal - text : 0),
				(uint16_t)f.literal_len,
				(uint16_t)(f.suffix_len ? f.suffix - text : 0),
				(uint16_t)f.suffix_len};

	if (b->bytes)
		memcpy(mempcpy(b->bytes + b->len, &e, sizeof e), text, len);
	b->len += sizeof e + e.size;
}

static bool add_alternative(void *builder, const char *pattern)
{
	if (!glob_error(pattern))
		add_entry(builder, ENTRY_ALTERNATIVE, pattern, glob_filter_of(pattern));
	return false;
}

static void add_pattern(struct builder *b, const char *pattern, bool expands)
{
	bool is_valid = !glob_error(pattern);
	size_t len = is_valid ? strlen(pattern) : 0;
	const char *trimmed = glob_trim(pattern, &len);

	add_entry(b, is_valid && !expands ? ENTRY_PATTERN : ENTRY_SPELLING, pattern,
		  (struct glob_filter){.literal = trimmed, .literal_len = (unsigned)len});
	if (!is_valid || !expands)
		return;
	(void)add_alternative(b, pattern); /* braces may also be ordinary characters */
	if (strchr(pattern, '{'))
		(void)glob_each_alternative(pattern, add_alternative, b);
}

static size_t build(uint8_t *bytes, char *const *patterns, size_t count, bool expands)
{
	struct builder b = {bytes, 0};

	for (size_t i = 0; i < count && (!expands || b.len <= SET_BYTES_MAX); i++)
		add_pattern(&b, patterns[i], expands);
	return b.len;
}

int glob_set_new(char *const *patterns, size_t count, struct glob_set **ret)
{
	bool expands = build(NULL, patterns, count, true) <= SET_BYTES_MAX;
	struct glob_set *set = mem_calloc(1, sizeof *set + build(NULL, patterns, count, expands));

	if (!set)
		return -ENOMEM;
	set->bytes = (uint8_t *)(set + 1);
	set->len = build(set->bytes, patterns, count, expands);
	*ret = set;
	return 0;
}

struct glob_set *glob_set_free(struct glob_set *set)
{
	return mem_free(set);
}

/* Reads the entry at *@at, and moves on. Returns its text, or NULL at the end. */
static const char *next_entry(const struct glob_set *set, size_t *at, struct entry *ret)
{
	if (*at + sizeof *ret > set->len)
		return NULL;
	memcpy(ret, set->bytes + *at, sizeof *ret);
	*at += sizeof *ret + ret->size;
	return (const char *)set->bytes + (*at - ret->size);
}

bool glob_set_is_valid(const struct glob_set *set)
{
	struct entry e;
	size_t at = 0;

	for (const char *text; (text = next_entry(set, &at, &e));)
		if (at > set->len || e.kind > ENTRY_PATTERN || e.literal_at + e.literal_len >= e.size ||
		    e.suffix_at + e.suffix_len >= e.size || text[e.size - 1] ||
		    (e.kind != ENTRY_SPELLING && glob_error(text)))
			return false;
	return at == set->len;
}

static bool entry_matches(const struct entry *e, const char *text, const char *path, size_t len)
{
	size_t end = len - (path[len - 1] == '/');

	if (e->kind == ENTRY_SPELLING)
		return len == e->literal_len && memcmp(text + e->literal_at, path, len) == 0;
	if (e->kind == ENTRY_PATTERN)
		return glob_match(text, path, len);
	return end >= e->suffix_len &&
	       memcmp(path + end - e->suffix_len, text + e->suffix_at, e->suffix_len) == 0 &&
	       memmem(path, end, text + e->literal_at, e->literal_len) &&
	       glob_match_alternative(text, path, len);
}

bool glob_set_match(const struct glob_set *set, const char *path, size_t len)
{
	struct entry e;
	size_t at = 0;

	for (const char *text; len && (text = next_entry(set, &at, &e));)
		if (entry_matches(&e, text, path, len))
			return true;
	return false;
}

/* ---- the sets of recent lists ---- */

static bool was_made_of(const struct glob_set *set, char *const *patterns, size_t count)
{
	struct entry e;
	size_t at = 0, found = 0;

	for (const char *text; set && (text = next_entry(set, &at, &e));)
		if (e.kind != ENTRY_ALTERNATIVE && (found == count || strcmp(text, patterns[found++]) != 0))
			return false;
	return set && found == count;
}

static const struct glob_set *find_or_compile(struct glob_cache *cache, char *const *patterns, size_t count)
{
	size_t at = 0;

	while (at < GLOB_CACHE_SETS && !was_made_of(cache->sets[at], patterns, count))
		at++;
	struct glob_set *set = at < GLOB_CACHE_SETS ? cache->sets[at] : NULL;
	if (!set) {
		if (glob_set_new(patterns, count, &set) != 0)
			return NULL;
		at = GLOB_CACHE_SETS - 1;
		(void)glob_set_free(cache->sets[at]);
	}
	for (; at; at--)
		cache->sets[at] = cache->sets[at - 1];
	cache->sets[0] = set;
	return set;
}

bool glob_cache_match(struct glob_cache *cache, char *const *patterns, size_t count, const char *path,
		      size_t len)
{
	const struct glob_set *set = cache && count ? find_or_compile(cache, patterns, count) : NULL;

	if (set)
		return glob_set_match(set, path, len);
	for (size_t i = 0; i < count; i++)
		if (!glob_error(patterns[i]) && glob_match(patterns[i], path, len))
			return true;
	return false;
}

void glob_cache_done(struct glob_cache *cache)
{
	for (size_t i = 0; i < GLOB_CACHE_SETS; i++)
		cache->sets[i] = glob_set_free(cache->sets[i]);
}
