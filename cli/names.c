#include "cli/names.h"
#include "common/dataset/glob.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

bool name_label_valid(const char *text)
{
	size_t len = strlen(text);

	if (!len || len > NAME_LABEL_MAX || text[0] == '-' || text[len - 1] == '-')
		return false;
	return strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-") == len;
}

bool path_is_glob(const char *path)
{
	return strpbrk(path, GLOB_SPECIAL) != NULL;
}

size_t path_globs(const char *path, char below[PATH_MAX + 8], char *globs[2])
{
	if (!path[0])
		return 0;
	globs[0] = (char *)(uintptr_t)path; /* only read */
	if (path_is_glob(path))
		return 1;
	size_t len = strlen(path);
	while (len && path[len - 1] == '/')
		len--;
	if (snprintf(below, PATH_MAX + 8, "%.*s/**", (int)MIN(len, (size_t)PATH_MAX), path) < 0)
		return 1;
	globs[1] = below;
	return 2;
}

static bool copy_label(const char *text, size_t len, char out[NAME_LABEL_MAX + 1])
{
	if (len > NAME_LABEL_MAX)
		return false;
	memcpy(out, text, len);
	out[len] = 0;
	return name_label_valid(out);
}

/* The colons of a time come after a date or a word, and stand between digits, with two behind them. */
static size_t when_length(const char *when)
{
	size_t len = strcspn(when, ":");
	bool is_time = memchr(when, ' ', len) || (strspn(when, "0123456789") == 4 && when[4] == '-' &&
						  strpbrk(when, "Tt") == when + strlen("2027-01-04"));

	while (is_time && when[len] && strchr("0123456789", when[len - 1]) &&
	       strspn(when + len + 1, "0123456789") == 2)
		len += 1 + strcspn(when + len + 1, ":");
	return len;
}

int dataset_ref_parse_at(const char *text, struct dataset_ref *ret, struct err *err)
{
	struct dataset_ref ref = {.namespace_ = "default", .path = ""};
	size_t len = strcspn(text, "@:");
	const char *slash = memchr(text, '/', len), *name = text;

	if (slash) {
		if (!copy_label(text, (size_t)(slash - text), ref.namespace_))
			return err_set(err, -EINVAL,
				       "\"%.150s\": the namespace before \"/\" must be lower-case letters, "
				       "digits and \"-\"",
				       text);
		name = slash + 1;
	}
	if (!copy_label(name, len - (size_t)(name - text), ref.name)) {
		bool glob = strcspn(text, "*?[{") < len;
		return err_set(
			err, -EINVAL,
			glob ? "\"%.150s\": a glob is allowed only after the colon, as in NAME:/dir/*.jpg"
			     : "\"%.150s\" is not a valid dataset name; write [NAMESPACE/]NAME[:/PATH], names in "
			       "lower-case letters, digits and \"-\"",
			text);
	}
	if (text[len] == '@') {
		size_t when_len = when_length(text + len + 1);

		if (!when_len || when_len > WHEN_TEXT_MAX)
			return err_set(err, -EINVAL,
				       "\"%.150s\": a version, tag, snapshot or time must follow \"@\"",
				       text);
		memcpy(ref.when, text + len + 1, when_len);
		len += 1 + when_len;
	}
	ref.has_path = text[len] == ':';
	if (ref.has_path) {
		size_t path_len = strlen(text + len + 1);
		ref.path = glob_trim(text + len + 1, &path_len);
	}
	*ret = ref;
	return 0;
}

int dataset_ref_parse(const char *text, struct dataset_ref *ret, struct err *err)
{
	struct dataset_ref ref;
	int r = dataset_ref_parse_at(text, &ref, err);

	if (r || *ref.when)
		return r ? r
			 : err_set(err, -EINVAL,
				   "\"%.150s\": only ls, stat, cat, du, diff, load, undelete, snapshot "
				   "and the source of cp take @WHEN",
				   text);
	*ret = ref;
	return 0;
}

int dataset_ref_parse_name(const char *text, struct dataset_ref *ret, struct err *err)
{
	if (strchr(text, ':'))
		return err_set(err, -EINVAL, "\"%.150s\" must be a name alone, without a path", text);
	return dataset_ref_parse(text, ret, err);
}
