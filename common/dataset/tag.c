#include "common/dataset/tag.h"

#include <errno.h>
#include <string.h>

#define DIGITS       "0123456789"
#define ALPHANUMERIC DIGITS "abcdefghijklmnopqrstuvwxyz"

static bool consists_of(const char *text, const char *characters)
{
	return *text && !text[strspn(text, characters)];
}

static bool is_well_formed(const char *name)
{
	for (size_t len; (len = strspn(name, ALPHANUMERIC)) != 0; name += len + 1)
		if (name[len] != '-' && name[len] != '.')
			return !name[len];
	return false;
}

int tag_name_check(const char *name, struct err *err)
{
	if (strlen(name) > TAG_NAME_MAX || !is_well_formed(name))
		return err_set(
			err, -EINVAL,
			"\"%.80s\" is not a valid tag; use at most %d lower-case letters and digits, with a single "
			"\"-\" or \".\" between them",
			name, TAG_NAME_MAX);
	if (consists_of(name, DIGITS ".") || (name[0] == 'v' && consists_of(name + 1, DIGITS)) ||
	    strcmp(name, "latest") == 0)
		return err_set(err, -EINVAL,
			       "\"%s\" cannot be a tag, because numbers, vN and latest stand for versions",
			       name);
	return 0;
}

bool when_has_form(const char *word)
{
	return *word && *word != '-' &&
	       !word[strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-+=: ")];
}
