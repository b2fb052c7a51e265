#include "common/dataset/glob.h"

#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"

enum { ALTERNATIVES_MAX = 256, GROUPS_MAX = 16, RANGE_DIGITS_MAX = 18 };

struct text {
	const char *p, *end;
};

/* The end of the class that begins at @p ('['): after its ']'. NULL: it has none. A ']' that stands first is a member. */
static const char *class_end(const char *p, const char *end)
{
	p++;
	if (p < end && (*p == '!' || *p == '^'))
		p++;
	for (const char *first = p; p < end; p++) {
		if (*p == ']' && p > first)
			return p + 1;
		if (*p == '\\' && ++p == end)
			return NULL;
	}
	return NULL;
}

static unsigned char class_char(const char **p)
{
	if (**p == '\\')
		++*p;
	return (unsigned char)*(*p)++;
}

static bool class_has(const char *p, const char *end, unsigned char c)
{
	bool negated = p[1] == '!' || p[1] == '^', found = false;

	p += negated ? 2 : 1;
	while (p < end - 1) {
		unsigned char low = class_char(&p), high = low;
		if (p < end - 2 && *p == '-') {
			p++;
			high = class_char(&p);
		}
		found = found || (low <= c && c <= high);
	}
	return found != negated;
}

static size_t length(struct text t)
{
	return (size_t)(t.end - t.p);
}

static struct text digits_at(const char *p, const char *end)
{
	struct text t = {p, p};

	while (t.end < end && *t.end >= '0' && *t.end <= '9' && length(t) < RANGE_DIGITS_MAX)
		t.end++;
	return t;
}

/* Whether "{LOW..HIGH}" begins at @p. */
static bool is_range(const char *p, const char *end, struct text *low, struct text *high)
{
	if (p == end || *p != '{')
		return false;
	*low = digits_at(p + 1, end);
	if (!length(*low) || end - low->end < 2 || memcmp(low->end, "..", 2) != 0)
		return false;
	*high = digits_at(low->end + 2, end);
	return length(*high) >= length(*low) && high->end < end && *high->end == '}';
}

/* Matches a range whose bounds have equally many digits, and moves both texts past it. expand() splits other ranges. */
static bool take_range(struct text *pattern, struct text *name)
{
	struct text low, high;

	if (!is_range(pattern->p, pattern->end, &low, &high))
		return false;
	size_t width = length(low);
	if (length(high) != width || length(digits_at(name->p, name->end)) < width ||
	    memcmp(name->p, low.p, width) < 0 || memcmp(name->p, high.p, width) > 0)
		return false;
	pattern->p = high.end + 1;
	name->p += width;
	return true;
}

/* Matches one element of the pattern other than '*' against a byte; *pattern moves behind it. */
static bool one_matches(const char **pattern, const char *end, char c)
{
	const char *p = *pattern, *next = p + 1;
	bool matches;

	if (*p == '[') {
		next = class_end(p, end);
		matches = class_has(p, next, (unsigned char)c);
	} else if (*p == '?') {
		matches = true;
	} else {
		p += *p == '\\';
		next = p + 1;
		matches = *p == c;
	}
	*pattern = next;
	return matches;
}

/* One component. Only the last '*' is ever tried again: what stood before it has matched as early as it can. */
static bool component_matches(struct text pattern, struct text name)
{
	const char *star = NULL, *retry = NULL;

	while (name.p < name.end) {
		const char *next = pattern.p;
		if (take_range(&pattern, &name))
			continue;
		if (pattern.p < pattern.end && *pattern.p == '*') {
			star = ++pattern.p;
			retry = name.p;
		} else if (pattern.p < pattern.end && one_matches(&next, pattern.end, *name.p)) {
			pattern.p = next;
			name.p++;
		} else if (star) {
			pattern.p = star;
			name.p = ++retry;
		} else {
			return false;
		}
	}
	while (pattern.p < pattern.end && *pattern.p == '*')
		pattern.p++;
	return pattern.p == pattern.end;
}

/* Takes the component at the start of @t off it. */
static struct text take_component(struct text *t)
{
	const char *slash = memchr(t->p, '/', (size_t)(t->end - t->p));
	struct text c = {t->p, slash ? slash : t->end};

	t->p = slash ? slash + 1 : t->end;
	return c;
}

static bool is_any_depth(struct text c)
{
	return c.end - c.p == 2 && c.p[0] == '*' && c.p[1] == '*';
}

enum reach { PATH_ITSELF = 1, PATH_ANCESTOR = 2 };

/* Whether a pattern without alternatives matches the path @t, or a directory above it, as @reach allows. */
static bool path_matches(struct text p, struct text t, unsigned reach)
{
	struct text after_any = {NULL, NULL}, retry = t;

	while (t.p < t.end) {
		struct text rest = p, left = t;
		if (p.p == p.end && (reach & PATH_ANCESTOR))
			return true;
		if (p.p < p.end) {
			struct text c = take_component(&rest);
			if (is_any_depth(c)) {
				if (rest.p == rest.end)
					return true;
				p = after_any = rest;
				retry = t;
				continue;
			}
			if (component_matches(c, take_component(&left))) {
				p = rest;
				t = left;
				continue;
			}
		}
		if (!after_any.p)
			return false;
		(void)take_component(&retry); /* '**' takes one component more */
		p = after_any;
		t = retry;
	}
	return p.p == p.end && (reach & PATH_ITSELF);
}

const char *glob_trim(const char *path, size_t *len)
{
	while (*len && (path[0] == '/' || (path[0] == '.' && (*len == 1 || path[1] == '/')))) {
		path++;
		--*len;
	}
	while (*len && path[*len - 1] == '/')
		--*len;
	return path;
}

static struct text trimmed(const char *pattern)
{
	size_t len = strlen(pattern);
	const char *p = glob_trim(pattern, &len);

	return (struct text){p, p + len};
}

/* ---- alternatives ---- */

struct expansion {
	bool (*visit)(struct expansion *x, const char *pattern); /* true ends the expansion */
	struct text path;
	unsigned depth, count;
	const char *error;
};

/* The element after the one at @p; an escaped character and a class are one element each. */
static const char *next_element(const char *p, const char *end)
{
	const char *close = *p == '[' ? class_end(p, end) : NULL;

	return close ? close : p + (*p == '\\' && p + 1 < end ? 2 : 1);
}

/* The ',' or '}' that ends the alternative starting at @p, or @end. */
static const char *alternative_end(const char *p, const char *end)
{
	for (int depth = 0; p < end && (depth || (*p != ',' && *p != '}')); p = next_element(p, end))
		depth += (*p == '{') - (*p == '}');
	return p;
}

static bool expand(struct expansion *x, const char *pattern);

/* Expands @pattern with its @group replaced by @choice. */
static bool expand_choice(struct expansion *x, const char *pattern, struct text group, struct text choice)
{
	char text[GLOB_MAX + 1];
	size_t before = (size_t)(group.p - pattern), after = strlen(group.end) + 1;

	if (x->depth == GROUPS_MAX || before + length(choice) + after > sizeof text) {
		x->error = "has too many braces";
		return true;
	}
	memcpy(mempcpy(mempcpy(text, pattern, before), choice.p, length(choice)), group.end, after);
	x->depth++;
	bool ended = expand(x, text);
	x->depth--;
	return ended;
}

/* {8..120} is {8..9}, {10..99} or {100..120}; as in the shell, {08..120} is {008..120}. */
static bool expand_range(struct expansion *x, const char *pattern, struct text low, struct text high)
{
	static const char least[] = "100000000000000000", most[] = "999999999999999999";
	int first = (int)length(low), last = (int)length(high);
	bool padded = first > 1 && *low.p == '0';
	char range[4 * RANGE_DIGITS_MAX];

	for (int width = padded ? last : first; width <= last; width++) {
		int zeros = padded ? last - first : 0;
		int n = snprintf(range, sizeof range, "{%.*s%.*s..%.*s}", zeros, &least[1], width - zeros,
				 width - zeros == first ? low.p : least, width,
				 width == last ? high.p : most);
		if (expand_choice(x, pattern, (struct text){low.p - 1, high.end + 1},
				  (struct text){range, range + n}))
			return true;
	}
	return false;
}

/* Visits each pattern that the braces of @pattern stand for. True if a visit, or an error, ended it. */
static bool expand(struct expansion *x, const char *pattern)
{
	const char *end = pattern + strlen(pattern);
	struct text low, high;
	unsigned plain = 0;

	/* Each brace that opens no group costs a scan of the rest, so only the first few are tried. */
	for (const char *p = pattern; p < end && plain < GROUPS_MAX; p = next_element(p, end)) {
		if (*p != '{')
			continue;
		if (is_range(p, end, &low, &high) && length(low) != length(high))
			return expand_range(x, pattern, low, high);
		const char *comma = alternative_end(p + 1, end), *close = comma;
		while (*close == ',')
			close = alternative_end(close + 1, end);
		if (*comma != ',' || close == end) {
			plain++;
			continue;
		}
		for (const char *from = p + 1; from <= close; from = comma + 1) {
			comma = alternative_end(from, end);
			if (expand_choice(x, pattern, (struct text){p, close + 1},
					  (struct text){from, comma}))
				return true;
		}
		return false;
	}
	return x->visit(x, pattern);
}

/* ---- matching ---- */

/* Whether @path is @directory or lies below it. */
static bool is_within(struct text path, struct text directory)
{
	size_t len = length(directory);

	return length(path) >= len && memcmp(path.p, directory.p, len) == 0 &&
	       (length(path) == len || path.p[len] == '/');
}

static struct text last_component(struct text t)
{
	const char *slash = memrchr(t.p, '/', length(t));

	return (struct text){slash ? slash + 1 : t.p, t.end};
}

/* @pattern is trimmed, so a slash that ended it is at its end pointer. */
static bool names_directories(struct text pattern)
{
	const char *p = last_component(pattern).p;

	while (p < pattern.end && *p != '*')
		p = next_element(p, pattern.end);
	return p == pattern.end || *pattern.end == '/';
}

static bool visit_match(struct expansion *x, const char *pattern)
{
	return path_matches(trimmed(pattern), x->path, PATH_ITSELF);
}

static bool visit_selects(struct expansion *x, const char *pattern)
{
	struct text p = trimmed(pattern);
	unsigned itself = *p.end == '/' ? 0 : PATH_ITSELF;

	return path_matches(p, x->path, names_directories(p) ? itself | PATH_ANCESTOR : itself);
}

static bool visit_all_below(struct expansion *x, const char *pattern)
{
	struct text p = trimmed(pattern), last = last_component(p);

	if (is_any_depth(last))
		p.end = last.p;
	else if (!names_directories(p))
		return false;
	return path_matches(p, x->path, PATH_ITSELF | PATH_ANCESTOR);
}

static bool visit_may_below(struct expansion *x, const char *pattern)
{
	struct text p = trimmed(pattern), t = x->path;

	while (p.p < p.end && t.p < t.end) {
		struct text c = take_component(&p);
		if (is_any_depth(c))
			return true;
		if (!component_matches(c, take_component(&t)))
			return false;
	}
	return p.p < p.end || names_directories(trimmed(pattern));
}

/* Braces are tried as ordinary characters too: names may contain them. */
static bool any_alternative(bool (*visit)(struct expansion *, const char *), const char *pattern,
			    const char *path, size_t len)
{
	struct expansion x = {.visit = visit, .path = {path, path + len}};

	return len > 0 && (visit(&x, pattern) || (strchr(pattern, '{') && expand(&x, pattern)));
}

bool glob_match(const char *pattern, const char *path, size_t len)
{
	struct text p = trimmed(pattern);

	return (len && length(p) == len && memcmp(p.p, path, len) == 0) ||
	       any_alternative(visit_match, pattern, path, len);
}

bool glob_selects(const char *pattern, const char *path, size_t len)
{
	return is_within((struct text){path, path + len}, trimmed(pattern)) ||
	       any_alternative(visit_selects, pattern, path, len);
}

bool glob_selects_all_below(const char *pattern, const char *path, size_t len)
{
	return is_within((struct text){path, path + len}, trimmed(pattern)) ||
	       any_alternative(visit_all_below, pattern, path, len);
}

bool glob_may_select_below(const char *pattern, const char *path, size_t len)
{
	struct text p = trimmed(pattern), t = {path, path + len};

	return is_within(t, p) || is_within(p, t) || any_alternative(visit_may_below, pattern, path, len);
}

char *glob_escape(const char *path)
{
	char *pattern = mem_calloc(strlen(path) + 1, 2);

	for (char *out = pattern; out && *path; *out++ = *path++)
		if (strchr(GLOB_SPECIAL, *path))
			*out++ = '\\';
	return pattern;
}

/* ---- single alternatives ---- */

struct visitor {
	struct expansion expansion;
	bool (*visit)(void *ctx, const char *alternative);
	void *ctx;
};

static bool visit_for_caller(struct expansion *x, const char *pattern)
{
	const struct visitor *v = CONTAINER_OF(x, struct visitor, expansion);

	return v->visit(v->ctx, pattern);
}

bool glob_each_alternative(const char *pattern, bool (*visit)(void *ctx, const char *alternative), void *ctx)
{
	struct visitor v = {{.visit = visit_for_caller}, visit, ctx};

	return expand(&v.expansion, pattern);
}

/* Most paths differ in their last component, and testing that first saves the retries of "**". */
bool glob_match_alternative(const char *alternative, const char *path, size_t len)
{
	const struct text p = trimmed(alternative), last = last_component(p);
	const struct text name = last_component((struct text){path, path + len - (path[len - 1] == '/')});

	return (is_any_depth(last) || component_matches(last, name)) &&
	       path_matches(p, (struct text){path, path + len}, PATH_ITSELF);
}

struct glob_filter glob_filter_of(const char *alternative)
{
	struct text p = trimmed(alternative), low, high;
	struct glob_filter f = {.literal = p.p, .suffix = p.p};

	while (p.p < p.end) {
		bool has_range = is_range(p.p, p.end, &low, &high);
		bool is_literal = !has_range && !strchr("*?[\\/", *p.p);

		p.p = has_range ? high.end + 1 : next_element(p.p, p.end);
		f.suffix_len = is_literal ? f.suffix_len + 1 : 0;
		f.suffix = p.p - f.suffix_len;
		if (f.suffix_len > f.literal_len) {
			f.literal = f.suffix;
			f.literal_len = f.suffix_len;
		}
	}
	return f;
}

/* ---- errors ---- */

static const char *syntax_error(const char *pattern)
{
	const char *end = pattern + strlen(pattern);

	if (pattern == end)
		return "is empty";
	if (end - pattern > GLOB_MAX)
		return "is over 4095 bytes";
	for (const char *p = pattern; p < end; p++) {
		if (*p == '/' && p[1] == '/')
			return "has an empty component";
		if (*p == '\\') {
			if (++p == end)
				return "ends in a backslash";
			if (*p == '/')
				return "has a backslash before a slash";
			continue; /* an escaped '[' begins no class */
		}
		if (*p != '[')
			continue;
		const char *close = class_end(p, end);
		if (!close || memchr(p, '/', (size_t)(close - p)))
			return "has a '[' without its ']'";
		p = close - 1;
	}
	return NULL;
}

static bool visit_check(struct expansion *x, const char *pattern)
{
	x->error = ++x->count > ALTERNATIVES_MAX ? "has more than 256 alternatives" : syntax_error(pattern);
	return x->error != NULL;
}

const char *glob_error(const char *pattern)
{
	struct expansion x = {.visit = visit_check, .error = syntax_error(pattern)};

	if (!x.error)
		(void)expand(&x, pattern);
	return x.error;
}
