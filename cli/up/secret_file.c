/*
 * The document has each key on the line where the user's file has it, so that the operator's errors name the right line.
 */
#include "cli/up/secret_file.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"

enum { SECRET_MAX = 4 << 20, VALUE_MAX = 1 << 20, KEYS_MAX = 1000 };

struct conversion {
	const char *file;
	size_t line;
	const char *keys[KEYS_MAX];
	size_t key_count;
	const char *first_directory; /* NULL at the first reading */
	char *document;              /* SECRET_MAX bytes, so that no reallocation leaves a copy behind */
	size_t len;                  /* may exceed that: the rest was dropped */
};

static void put_bytes(void *ctx, const char *bytes, size_t len)
{
	struct conversion *c = ctx;

	if (c->len + len < SECRET_MAX)
		memcpy(c->document + c->len, bytes, len);
	c->len += len;
}

/* Appends @syntax, then @text as a JSON string unless it is NULL. */
static void put(struct conversion *c, const char *syntax, const char *text)
{
	put_bytes(c, syntax, strlen(syntax));
	if (text)
		escape_json(text, strlen(text), ESCAPE_EXACT, put_bytes, c);
}

static char *strip(char *text)
{
	text += strspn(text, " \t");
	for (size_t len = strlen(text); len && strchr(" \t\r", text[len - 1]);)
		text[--len] = 0;
	return text;
}

static bool cannot_have_blanks(const char *key)
{
	return text_after(key, "AWS_") || text_after(key, "AZURE_") || text_after(key, "GOOGLE_") ||
	       text_after(key, "HF_");
}

/* Removes quotes, and a comment after the value. Passwords may contain " #", so only quoted values and cloud keys have comments. */
static char *unquote(const char *key, char *value)
{
	size_t len = strlen(value);
	char *close = *value == '"' || *value == '\'' ? strchr(value + 1, *value) : NULL;
	size_t gap = close ? strspn(close + 1, " \t") : 0;
	bool commented = gap && close[1 + gap] == '#';

	if (close && !commented && value[len - 1] == *value)
		close = value + len - 1;
	if (close && (!close[1] || close[1 + strspn(close + 1, " \t")] == '#')) {
		*close = 0;
		return value + 1;
	}
	char *blank = value + strcspn(value, " \t");
	if (cannot_have_blanks(key) && blank[strspn(blank, " \t")] == '#')
		*blank = 0;
	return value;
}

static int read_text(const char *path, const char *first_directory, size_t max, char **ret, size_t *ret_len)
{
	struct stat st;

	if (!first_directory)
		return text_file_read(path, max, ret, ret_len);
	CLEANUP(free_str)
	char *full = *path == '/' ? mem_strdup(path) : mem_printf("%s/%s", first_directory, path);
	if (!full)
		return -ENOMEM;
	if (text_after(full, "/dev/std") || text_after(full, "/dev/fd/") ||
	    (stat(full, &st) == 0 && !S_ISREG(st.st_mode)))
		return -ESPIPE;
	return text_file_read(full, max, ret, ret_len);
}

static int add_line(struct conversion *c, char *line, struct err *err)
{
	CLEANUP(text_wipe) char *content = NULL;
	size_t len = 0;

	line = strip(line);
	if (!line[0] || line[0] == '#' ||
	    (line[0] == '[' && !c->key_count)) /* a section of ~/.aws/credentials */
		return 0;
	if (text_after(line, "export "))
		line += strlen("export ");
	char *value = strchr(line, '=');
	if (!value || value == line)
		return err_set(err, -EINVAL, "%s:%zu: must be KEY=VALUE or KEY=@FILE", c->file, c->line);
	*value++ = 0;
	char *key = strip(line);
	for (char *p = text_after(key, "aws_") ? key : NULL; p && *p; p++)
		*p = (char)toupper((unsigned char)*p);
	value = unquote(key, strip(value));
	for (size_t i = 0; i < c->key_count; i++)
		if (strcmp(c->keys[i], key) == 0)
			return err_set(err, -EINVAL, "%s:%zu: %.60s is given twice", c->file, c->line, key);
	if (c->key_count == KEYS_MAX)
		return err_set(err, -EFBIG, "%s: has more than %d keys", c->file, KEYS_MAX);
	int r = value[0] == '@' ? read_text(value + 1, c->first_directory, VALUE_MAX, &content, &len) : 0;
	if (r)
		return err_set(err, r, "%s:%zu: the file of %.60s: %s", c->file, c->line, key,
			       file_error(r, VALUE_MAX).text);
	if (content && strlen(content) != len)
		return err_set(err, -EINVAL, "%s:%zu: the file of %.60s is not text", c->file, c->line, key);
	put(c, c->key_count ? "," : "", key);
	put(c, ": ", content ? content : value);
	c->keys[c->key_count++] = key;
	return 0;
}

static int convert(const struct dataset_ref *name, const char *file, const char *first_directory,
		   const char *text, char **ret, struct err *err)
{
	CLEANUP(text_wipe) char *document = mem_calloc(1, SECRET_MAX);
	CLEANUP(free_str) char *copy = mem_strdup(text);
	struct conversion c = {
		.file = file, .line = 1, .first_directory = first_directory, .document = document};
	int r = 0;

	if (!document || !copy)
		return err_set(err, -ENOMEM, "out of memory");
	put(&c, "{\"stringData\": {", NULL);
	for (char *rest = copy; !r && rest; c.line++) {
		r = add_line(&c, strsep(&rest, "\n"), err);
		put(&c, "\n", NULL);
	}
	explicit_bzero(copy, strlen(text));
	put(&c, "}, \"apiVersion\": \"v1\", \"kind\": \"Secret\", \"metadata\": {\"name\": ", name->name);
	put(&c, ", \"namespace\": ", name->namespace_);
	put(&c, "}}\n", NULL);
	if (!r && !c.key_count)
		r = err_set(err, -EINVAL, "%s contains no KEY=VALUE line", file);
	if (!r && c.len >= SECRET_MAX)
		r = err_set(err, -EFBIG, "%s: the Secret is larger than %d MiB", file, SECRET_MAX >> 20);
	if (!r)
		*ret = TAKE(document);
	return r;
}

static int read_and_convert(const struct dataset_ref *name, const char *file, const char *first_directory,
			    char **ret, struct err *err)
{
	CLEANUP(text_wipe) char *text = NULL;
	size_t len = 0;
	int r = read_text(file, first_directory, SECRET_MAX, &text, &len);

	if (r)
		return err_set(err, r, "--secret %s: %s: %s", name->name, file,
			       file_error(r, SECRET_MAX).text);
	if (strlen(text) != len)
		return err_set(err, -EINVAL, "%s: is not a text file; save it as UTF-8", file);
	return convert(name, file, first_directory, text, ret, err);
}

int secret_file_convert(const struct dataset_ref *name, const char *file, const char *text, char **ret,
			struct err *err)
{
	return convert(name, file, NULL, text, ret, err);
}

int secret_file_read(const struct dataset_ref *name, const char *file, char **ret, struct err *err)
{
	return read_and_convert(name, file, NULL, ret, err);
}

int secret_file_reread(const struct dataset_ref *name, const char *file, const char *first_directory,
		       char **ret, struct err *err)
{
	return read_and_convert(name, file, first_directory, ret, err);
}
