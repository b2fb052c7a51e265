#include "common/dataset/glob_set.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"

#define SET_BYTES_MAX ((size_t)128 << 10)

struct alternative {
	const char *pattern;
	struct glob_filter filter;
};

struct original {
	const char *pattern;
	const char *trimmed; /* a path that is spelled like this matches */
	size_t trimmed_len;  /* 0 if the pattern has an error */
};

/* One allocation: this, the two arrays, and the strings. */
struct glob_set {
	struct original *originals;
	struct alternative *alternatives;
	char *strings; /* NULL while the set is being measured */
	size_t original_count, alternative_count, string_bytes;
};

static size_t size_of(const struct glob_set *set)
{
	return sizeof *set + set->original_count * sizeof *set->originals +
	       set->alternative_count * sizeof *set->alternatives + set->string_bytes;
}

static const char *add_string(struct glob_set *set, const char *text)
{
	size_t at = set->string_bytes, size = strlen(text) + 1;

	set->string_bytes += size;
	return set->strings ? memcpy(set->strings + at, text, size) : NULL;
}

static bool add_alternative(void *ctx, const char *pattern)
{
	struct glob_set *set = ctx;
	const char *copy = add_string(set, pattern);

	if (copy)
		set->alternatives[set->alternative_count] = (struct alternative){copy, glob_filter_of(copy)};
	set->alternative_count++;
	return false;
}

static void add_pattern(struct glob_set *set, const char *pattern)
{
	bool is_valid = !glob_error(pattern);
	struct original o = {.pattern = add_string(set, pattern),
			     .trimmed_len = is_valid ? strlen(pattern) : 0};

	if (o.pattern) {
		o.trimmed = glob_trim(o.pattern, &o.trimmed_len);
		set->originals[set->original_count] = o;
	}
	set->original_count++;
	if (!is_valid)
		return;
	(void)add_alternative(set, pattern); /* braces may also be ordinary characters */
	if (strchr(pattern, '{'))
		(void)glob_each_alternative(pattern, add_alternative, set);
}

int glob_set_new(char *const *patterns, size_t count, struct glob_set **ret)
{
	struct glob_set measured = {0};

	for (size_t i = 0; i < count; i++) {
		add_pattern(&measured, patterns[i]);
		if (size_of(&measured) > SET_BYTES_MAX)
			return -E2BIG;
	}
	struct glob_set *set = mem_calloc(1, size_of(&measured));
	if (!set)
		return -ENOMEM;
	set->originals = (void *)(set + 1);
	set->alternatives = (void *)(set->originals + count);
	set->strings = (void *)(set->alternatives + measured.alternative_count);
	for (size_t i = 0; i < count; i++)
		add_pattern(set, patterns[i]);
	*ret = set;
	return 0;
}

struct glob_set *glob_set_free(struct glob_set *set)
{
	return mem_free(set);
}

static bool may_match(const struct glob_filter *f, const char *path, size_t len)
{
	len -= path[len - 1] == '/';
	return len >= f->suffix_len && memcmp(path + len - f->suffix_len, f->suffix, f->suffix_len) == 0 &&
	       memmem(path, len, f->literal, f->literal_len);
}

bool glob_set_match(const struct glob_set *set, const char *path, size_t len)
{
	if (!len)
		return false;
	for (size_t i = 0; i < set->original_count; i++)
		if (set->originals[i].trimmed_len == len && memcmp(set->originals[i].trimmed, path, len) == 0)
			return true;
	for (size_t i = 0; i < set->alternative_count; i++) {
		const struct alternative *a = &set->alternatives[i];
		if (may_match(&a->filter, path, len) && glob_match_alternative(a->pattern, path, len))
			return true;
	}
	return false;
}

/* ---- the sets of recent lists ---- */

static bool was_made_of(const struct glob_set *set, char *const *patterns, size_t count)
{
	if (!set || set->original_count != count)
		return false;
	for (size_t i = 0; i < count; i++)
		if (strcmp(set->originals[i].pattern, patterns[i]) != 0)
			return false;
	return true;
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
