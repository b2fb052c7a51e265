#include "common/dataset/freshness.h"

#include <string.h>

#include "common/dataset/glob.h"
#include "common/dataset/table_roots.h"

#define WRITABLE_DEFAULT_NS (10 * NS_PER_S)

static bool ends_with(const char *path, size_t len, const char *suffix)
{
	size_t n = strlen(suffix);

	return len >= n && memcmp(path + len - n, suffix, n) == 0;
}

bool freshness_is_set(const struct freshness *f)
{
	for (size_t i = 0; i < LIFETIME_KINDS; i++)
		if (f->lifetimes_ns[i] != LIFETIME_UNSET)
			return true;
	return f->for_tables || f->rule_count;
}

static bool any_pattern(const struct freshness_rule *rule, bool (*test)(const char *, const char *, size_t),
			const char *path, size_t len)
{
	for (size_t i = 0; i < rule->paths.count; i++)
		if (test(rule->paths.items[i], path, len))
			return true;
	return false;
}

static int64_t by_rules(const struct freshness *f, enum lifetime_kind kind, const char *path, size_t len)
{
	for (size_t i = 0; i < f->rule_count; i++) {
		const struct freshness_rule *rule = &f->rules[i];
		if (rule->lifetimes_ns[kind] != LIFETIME_UNSET &&
		    (any_pattern(rule, glob_selects, path, len) ||
		     (kind == LIFETIME_LISTING && any_pattern(rule, glob_selects_all_below, path, len))))
			return rule->lifetimes_ns[kind];
	}
	return LIFETIME_UNSET;
}

static int64_t without_rules(const struct freshness *f, enum lifetime_kind kind)
{
	return f->lifetimes_ns[kind] == LIFETIME_UNSET && f->for_tables ? 0 : f->lifetimes_ns[kind];
}

int64_t freshness_of(const struct freshness *f, enum lifetime_kind kind, const char *path, size_t len)
{
	int64_t ns = by_rules(f, kind, path, len);

	if (ns != LIFETIME_UNSET)
		return ns;
	if (kind == LIFETIME_ATTRIBUTES && table_roots_is_immutable(f->tables, path, len))
		return MAX(LIFETIME_IMMUTABLE_NS, f->lifetimes_ns[kind]);
	return without_rules(f, kind);
}

bool freshness_is_immutable(const struct freshness *f, const char *path, size_t len)
{
	return f->for_tables && freshness_of(f, LIFETIME_ATTRIBUTES, path, len) >= LIFETIME_IMMUTABLE_NS;
}

int64_t freshness_of_directory(const struct freshness *f, const char *path, size_t len)
{
	int64_t ns = by_rules(f, LIFETIME_ATTRIBUTES, path, len);

	return ns == LIFETIME_UNSET ? f->lifetimes_ns[LIFETIME_ATTRIBUTES] : ns;
}

int64_t freshness_of_subtree(const struct freshness *f, const char *path, size_t len, int64_t default_ns)
{
	int64_t shortest_ns = INT64_MAX, rest_ns = without_rules(f, LIFETIME_LISTING);

	for (size_t i = 0; i < f->rule_count; i++) {
		const struct freshness_rule *rule = &f->rules[i];
		int64_t ns = rule->lifetimes_ns[LIFETIME_LISTING];
		if (ns == LIFETIME_UNSET)
			continue;
		if (any_pattern(rule, glob_selects_all_below, path, len))
			return MIN(shortest_ns, ns);
		if (!len || any_pattern(rule, glob_selects, path, len) ||
		    any_pattern(rule, glob_may_select_below, path, len))
			shortest_ns = MIN(shortest_ns, ns);
	}
	return MIN(shortest_ns, rest_ns == LIFETIME_UNSET ? default_ns : rest_ns);
}

int64_t freshness_of_writable(const struct freshness *f, const struct freshness_rule *rule)
{
	int64_t shortest_ns = INT64_MAX;
	bool has_listings = false;

	for (enum lifetime_kind kind = 0; kind < LIFETIME_KINDS; kind++) {
		int64_t ns = rule && rule->lifetimes_ns[kind] != LIFETIME_UNSET ? rule->lifetimes_ns[kind]
										: without_rules(f, kind);
		has_listings |= kind == LIFETIME_LISTING && ns != LIFETIME_UNSET;
		shortest_ns = ns == LIFETIME_UNSET ? shortest_ns : MIN(shortest_ns, ns);
	}
	return has_listings || shortest_ns < WRITABLE_DEFAULT_NS ? shortest_ns : LIFETIME_UNSET;
}

const char *freshness_directories(const char *pattern, size_t *ret_len)
{
	size_t len = strlen(pattern);
	bool has_slash = ends_with(pattern, len, "/");
	const char *start = glob_trim(pattern, &len), *slash = memrchr(start, '/', len);
	const char *last = slash ? slash + 1 : start;
	size_t last_len = len - (size_t)(last - start);

	if (last_len == 2 && memcmp(last, "**", 2) == 0)
		len = slash ? (size_t)(slash - start) : 0;
	else if (!has_slash && memchr(last, '*', last_len))
		return NULL;
	*ret_len = len;
	return start;
}
