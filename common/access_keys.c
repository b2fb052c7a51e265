#include "common/access_keys.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"

#define NAME_CHARACTERS      "abcdefghijklmnopqrstuvwxyz0123456789-."
#define DIRECTORY_CHARACTERS NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZ_=+@/"

static char *trim(char *s)
{
	s += strspn(s, " \t");
	size_t len = strlen(s);
	while (len && strchr(" \t\r", s[len - 1]))
		s[--len] = 0;
	if (len < 2 || !strchr("\"'", s[0]) || s[len - 1] != s[0])
		return s;
	s[len - 1] = 0;
	return s + 1;
}

/* As in a shell, a comment starts at a # that follows a blank, outside quotes. */
static char *without_comment(char *value)
{
	char *start = value + strspn(value, " \t");
	char *end_quote = *start == '"' || *start == '\'' ? strchr(start + 1, *start) : NULL;

	for (char *p = end_quote ? end_quote : value; *p; p++)
		if ((*p == ' ' || *p == '\t') && p[1] == '#')
			p[1] = 0;
	return value;
}

/* NULL for a name that is not ours. */
static const char **slot_of(struct access_key *key, const char *name)
{
	if (strcasecmp(name, "AWS_ACCESS_KEY_ID") == 0)
		return &key->id;
	if (strcasecmp(name, "AWS_SECRET_ACCESS_KEY") == 0)
		return &key->secret;
	if (strcasecmp(name, "LARDER_NAMESPACE") == 0)
		return &key->namespace_;
	return strcasecmp(name, "LARDER_DATASETS") == 0 ? &key->datasets : NULL;
}

/* Splits NAME=VALUE in place, and returns the name; NULL without an equals sign. */
static const char *split_line(char *line, const char **ret_value)
{
	char *name = strsep(&line, "=");

	if (!line)
		return NULL;
	*ret_value = trim(without_comment(line));
	return trim(strncmp(name, "export ", 7) == 0 ? name + 7 : name);
}

/* For a name that is not ours: whether it is a setting of AWS clients. */
static bool is_ignored(const char *name)
{
	return strncasecmp(name, "AWS_", 4) == 0 || strcmp(name, "region") == 0;
}

static bool is_started(const struct access_key *key)
{
	return key->id || key->secret || key->namespace_ || key->datasets;
}

/* Without sections, restrictions between two keys could be meant for either. They belong to the first. */
struct layout {
	bool blank;    /* a blank line came after the last of our names */
	bool trailing; /* restrictions came after the key's id and secret */
	bool detached; /* a blank line came before one of those */
	unsigned
		doubt_line; /* the line of the key's id, if it may have been meant to get the restrictions above it */
};

#define AMBIGUOUS \
	"the restriction above this key could belong to it or to the previous key; start each key with a [section] line"

/* Notes that another key starts with an id in line @number. False if the restrictions above it look like its own. */
static bool note_next_key(struct layout *l, unsigned number)
{
	bool looks_own = l->trailing && l->detached && !l->blank;

	*l = (struct layout){.doubt_line = l->trailing && (l->detached || !l->blank) ? number : 0};
	return !looks_own;
}

/* Whether a key that has ended has all rights, although it may have been meant to be restricted. */
static bool is_in_doubt(const struct layout *l, const struct access_key *key)
{
	return l->doubt_line && !key->namespace_ && !key->datasets;
}

bool access_grant_is_valid(const char *text, size_t len)
{
	len -= len > 3 && memcmp(text + len - 3, ":rw", 3) == 0 ? 3 : 0;
	size_t first = strspn(text, NAME_CHARACTERS);
	if (!first || first + 1 >= len || text[first] != '/' || text[first + 1] == '/')
		return false;
	size_t end = first + 1 + strspn(text + first + 1, NAME_CHARACTERS);
	return end == len || (end + 2 < len && text[end] == '/' && text[len - 1] == '/' &&
			      end + strspn(text + end, DIRECTORY_CHARACTERS) == len);
}

/* A restriction that matches nothing would lock its user out without a word. */
static const char *check_restriction(const struct access_key *key, const char *const *slot, const char *value)
{
	if (slot == &key->namespace_ && value[strspn(value, NAME_CHARACTERS)])
		return "LARDER_NAMESPACE takes the name of one namespace";
	for (size_t len; slot == &key->datasets && *(value += strspn(value, ", ")); value += len) {
		len = strcspn(value, ", ");
		if (!access_grant_is_valid(value, len))
			return "LARDER_DATASETS takes NAMESPACE/NAME or NAMESPACE/NAME:rw, separated by commas; "
			       "/DIRECTORY/ may follow NAME";
	}
	return NULL;
}

/* Returns what is wrong with line *@number, which it may set back; or NULL. *@key moves on when another key starts. */
static const char *parse_line(char *line, unsigned *number, struct access_key **key, struct layout *l)
{
	l->blank |= !line[0];
	/* A section ends a key, or a restriction above its id would go to the previous key. */
	if (line[0] == '[' && is_started(*key)) {
		if (!(*key)->id)
			return "the lines before this section have no AWS_ACCESS_KEY_ID";
		if (is_in_doubt(l, *key)) {
			*number = l->doubt_line;
			return AMBIGUOUS;
		}
		++*key;
		*l = (struct layout){0};
	}
	if (!line[0] || strchr("#;[", line[0]))
		return NULL;
	const char *value = NULL, *name = split_line(line, &value);
	if (!name)
		return "expected NAME=VALUE";
	const char **slot = slot_of(*key, name);
	if (!slot) /* a misspelt restriction must not give access to everything */
		return is_ignored(name) ? NULL : "unknown name";
	bool is_id = slot == &(*key)->id;
	if ((is_id || slot == &(*key)->secret) && (!value[0] || strlen(value) > ACCESS_KEY_MAX))
		return "the value must have 1 to 128 characters";
	if (is_id && strpbrk(value, "/, \t"))
		return "an access key id has no slash, comma or blank";
	if (is_id && *slot) {
		*number = is_in_doubt(l, *key) ? l->doubt_line : *number;
		if (is_in_doubt(l, *key) || !note_next_key(l, *number))
			return AMBIGUOUS;
		slot = &(++*key)->id;
	}
	l->trailing = !is_id && slot != &(*key)->secret && (*key)->id && (*key)->secret;
	l->detached = l->trailing && (l->detached || l->blank);
	l->blank = false;
	if (*slot)
		return "this name is given twice for one key";
	*slot = value;
	return check_restriction(*key, slot, value);
}

int access_key_compare(const void *a, const void *b)
{
	return strcmp(((const struct access_key *)a)->id, ((const struct access_key *)b)->id);
}

int access_keys_parse(char *text, struct access_key **ret, size_t *ret_count, struct err *err)
{
	CLEANUP(mem_free)
	void *memory = mem_calloc(strlen(text) / sizeof "AWS_ACCESS_KEY_ID" + 1, sizeof **ret);
	struct access_key *keys = memory, *last = keys;
	struct layout layout = {0};
	const struct access_key *incomplete = keys; /* the first key that may be so */
	unsigned its_line = 0;

	if (!keys)
		return err_set(err, -ENOMEM, "out of memory");
	for (unsigned number = 1; text; number++) {
		const char *wrong = parse_line(trim(strsep(&text, "\n")), &number, &last, &layout);
		if (wrong)
			return err_set(err, -EINVAL, "line %u: %s", number, wrong);
		if (incomplete < last && incomplete->id && incomplete->secret) {
			incomplete = last;
			its_line = 0;
		}
		if (!its_line && is_started(incomplete))
			its_line = number;
	}
	if (is_in_doubt(&layout, last))
		return err_set(err, -EINVAL, "line %u: " AMBIGUOUS, layout.doubt_line);
	*ret_count = (size_t)(last - keys) + is_started(last);
	if (is_started(incomplete) && (!incomplete->id || !incomplete->secret))
		return err_set(err, -EINVAL,
			       "line %u: key %td needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
			       its_line, incomplete - keys + 1);
	qsort(keys, *ret_count, sizeof *keys, access_key_compare);
	for (size_t i = 1; i < *ret_count; i++)
		if (access_key_compare(&keys[i - 1], &keys[i]) == 0)
			return err_set(err, -EINVAL, "two keys have the id %s", keys[i].id);
	*ret = TAKE(memory);
	return 0;
}

/* As strsep(), at the line break before the next [section]. */
static char *next_section(char **text)
{
	char *start = *text, *end = strchr(start, '\n');

	while (end && end[1 + strspn(end + 1, " \t")] != '[')
		end = strchr(end + 1, '\n');
	if (end)
		*end++ = 0;
	*text = end;
	return start;
}

static bool is_same(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

int access_keys_parse_unchanged(char *text, const struct access_key *known, size_t known_count,
				struct access_key **ret, size_t *ret_count)
{
	struct access_key *kept = mem_calloc(known_count + 1, sizeof *kept); /* in the order of @known */

	if (!kept)
		return -ENOMEM;
	while (text) {
		struct access_key *keys = NULL;
		size_t count = 0;
		if (access_keys_parse(next_section(&text), &keys, &count, NULL) != 0)
			continue;
		for (size_t i = 0; keys && i < count; i++) {
			const struct access_key *old =
				bsearch(&keys[i], known, known_count, sizeof *known, access_key_compare);
			if (old && is_same(old->secret, keys[i].secret) &&
			    is_same(old->namespace_, keys[i].namespace_) &&
			    is_same(old->datasets, keys[i].datasets))
				kept[old - known] = keys[i];
		}
		(void)mem_free(keys);
	}
	*ret_count = 0;
	for (size_t i = 0; i < known_count; i++)
		if (kept[i].id)
			kept[(*ret_count)++] = kept[i];
	*ret = kept;
	return 0;
}

/* The keys of an invalid file. An entry without a secret is an id that a skipped section mentions. */
struct salvage {
	struct access_key *keys;
	size_t count;
	bool has_stray_line; /* that may have been meant to restrict a key of another section */
};

/* Notes the ids of a skipped section, also under a misspelt name. Returns whether it has a possible restriction above its
 * id, or more of them than one key needs. */
static bool survey_section(struct salvage *s, char *section)
{
	unsigned namespaces = 0, datasets = 0, unknown = 0;
	bool has_id = false, is_above_id = false;
	struct access_key key = {0};

	while (section) {
		char *line = trim(strsep(&section, "\n"));
		if (!line[0] || strchr("#;[", line[0]))
			continue;
		const char *value = NULL, *name = split_line(line, &value);
		const char **slot = name ? slot_of(&key, name) : NULL;
		if (name && (!slot || slot == &key.id))
			s->keys[s->count++] = (struct access_key){.id = value};
		has_id |= slot == &key.id;
		namespaces += slot == &key.namespace_;
		datasets += slot == &key.datasets;
		unknown += !slot && !(name && is_ignored(name));
		is_above_id |= !has_id && namespaces + datasets + unknown;
	}
	return is_above_id || MAX(namespaces, datasets) + unknown > 1;
}

/* @scratch has room for a copy of @section, since parsing destroys it. */
static int salvage_section(struct salvage *s, char *section, char *scratch)
{
	struct access_key *keys = NULL;
	size_t count = 0, size = strlen(section) + 1;

	memcpy(scratch, section, size);
	int r = access_keys_parse(section, &keys, &count, NULL);
	if (r == -EINVAL) {
		memcpy(section, scratch, size);
		s->has_stray_line |= survey_section(s, section);
		return 0;
	}
	/* If a [section] line was lost, the upper key may have got a grant of the lower one. */
	for (size_t i = 0; keys && i < count; i++)
		s->keys[s->count++] = count == 1 ? keys[i] : (struct access_key){.id = keys[i].id};
	(void)mem_free(keys);
	return r;
}

int access_keys_parse_intact(char *text, struct access_key **ret, size_t *ret_count)
{
	size_t size = strlen(text) + 1, assignments = 0;

	for (const char *p = text; *p; p++)
		assignments += *p == '=';
	CLEANUP(mem_free) void *memory = mem_calloc(assignments + 1, sizeof **ret);
	CLEANUP(free_str) char *scratch = mem_alloc(size);
	struct salvage s = {.keys = memory};
	int r = 0;

	if (!memory || !scratch)
		return -ENOMEM;
	while (!r && text)
		r = salvage_section(&s, next_section(&text), scratch);
	explicit_bzero(scratch, size);
	if (r)
		return r;
	qsort(s.keys, s.count, sizeof *s.keys, access_key_compare);
	*ret_count = 0;
	for (size_t i = 0, end; i < s.count; i = end) {
		const struct access_key key = s.keys[i];
		for (end = i + 1; end < s.count && access_key_compare(&key, &s.keys[end]) == 0;)
			end++;
		/* A key with one restriction only loses rights if it misses the other. */
		if (end == i + 1 && key.secret && (key.namespace_ || key.datasets || !s.has_stray_line))
			s.keys[(*ret_count)++] = key;
	}
	*ret = TAKE(memory);
	return 0;
}

static bool allows(const struct access_key *key, const char *dataset, bool write)
{
	size_t len = strcspn(dataset, "/");

	if (key->namespace_ && strlen(key->namespace_) == len && memcmp(key->namespace_, dataset, len) == 0)
		return true;
	for (const char *p = key->datasets; p && *p; p += len + (p[len] != 0)) {
		len = strcspn(p, ", ");
		size_t suffix = len > 3 && memcmp(p + len - 3, ":rw", 3) == 0 ? 3 : 0;
		if ((suffix || !write) && len - suffix == strlen(dataset) &&
		    memcmp(p, dataset, len - suffix) == 0)
			return true;
	}
	return !key->namespace_ && !key->datasets;
}

bool access_key_allows(const struct access_key *key, const char *dataset)
{
	return allows(key, dataset, false);
}

bool access_key_allows_write(const struct access_key *key, const char *dataset)
{
	return allows(key, dataset, true);
}

bool access_path_is_plain(const char *path)
{
	for (size_t len; *path; path += len + (path[len] != 0)) {
		len = strcspn(path, "/\\");
		if (len <= 2 && strncmp(path, "..", len) == 0)
			return false;
	}
	return true;
}

bool access_key_allows_path(const struct access_key *key, const char *dataset, const char *path, bool write)
{
	size_t len;

	if (allows(key, dataset, write))
		return true;
	for (const char *p = key->datasets; p && *p; p += len + (p[len] != 0)) {
		len = strcspn(p, ", ");
		const char *rest = text_after(p, dataset);
		if (!rest || rest >= p + len || *rest++ != '/')
			continue;
		size_t directory_len = strcspn(rest, ":, ");
		if (write && rest[directory_len] != ':')
			continue;
		/* The directory's own marker holds the size limit of its claim. */
		if (!path || (strncmp(path, rest, directory_len) == 0 && access_path_is_plain(path) &&
			      (!write || path[directory_len])))
			return true;
	}
	return false;
}
