#include "common/access_keys.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789-."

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
	return first && first + 1 < len && text[first] == '/' &&
	       first + 1 + strspn(text + first + 1, NAME_CHARACTERS) == len;
}

/* A restriction that matches nothing would lock its user out without a word. */
static const char *check_restriction(const struct access_key *key, const char *const *slot, const char *value)
{
	if (slot == &key->namespace_ && value[strspn(value, NAME_CHARACTERS)])
		return "LARDER_NAMESPACE takes the name of one namespace";
	for (size_t len; slot == &key->datasets && *(value += strspn(value, ", ")); value += len) {
		len = strcspn(value, ", ");
		if (!access_grant_is_valid(value, len))
			return "LARDER_DATASETS takes NAMESPACE/NAME or NAMESPACE/NAME:rw, separated by commas";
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
	char *name = strsep(&line, "=");
	if (!line)
		return "expected NAME=VALUE";
	name = trim(strncmp(name, "export ", 7) == 0 ? name + 7 : name);
	const char *value = trim(without_comment(line)), **slot = slot_of(*key, name);
	if (!slot) /* a misspelt restriction must not give access to everything */
		return strncasecmp(name, "AWS_", 4) == 0 || strcmp(name, "region") == 0 ? NULL
											: "unknown name";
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
