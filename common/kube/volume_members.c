#include "common/kube/volume_members.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"

#define SEPARATORS ", \t\r\n"
#define ENTRY_MAX  (3 * (DATASET_LABEL_MAX + 1) + 2)

static bool is_directory_name(const char *name)
{
	size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");

	return len && len <= DATASET_LABEL_MAX && !name[len] && name[0] != '.';
}

/* Destroys @entry. */
static bool parse_entry(char *entry, struct volume_member *ret)
{
	char *option = entry, *name = strsep(&option, ":");
	const char *directory = strchr(name, '=') ? strsep(&name, "=") : NULL;
	const char *namespace_ = strchr(name, '/') ? strsep(&name, "/") : NULL;

	if ((option && strcmp(option, "ro") != 0) || (directory && !is_directory_name(directory)) ||
	    (namespace_ && !dataset_label_valid(namespace_)) || !dataset_label_valid(name))
		return false;
	(void)snprintf(ret->directory, sizeof ret->directory, "%s", directory ? directory : name);
	(void)snprintf(ret->namespace_, sizeof ret->namespace_, "%s", namespace_ ? namespace_ : "");
	(void)snprintf(ret->name, sizeof ret->name, "%s", name);
	ret->read_only = option != NULL;
	return true;
}

int volume_members_parse(const char *text, struct volume_members *ret, struct err *err)
{
	char entry[ENTRY_MAX + 1];
	size_t count = 0;

	ret->count = 0;
	if (strlen(text) > VOLUME_MEMBERS_TEXT_MAX)
		return err_set(err, -EINVAL, VOLUME_DATASETS " has more than %d bytes",
			       VOLUME_MEMBERS_TEXT_MAX);
	for (size_t len; *(text += strspn(text, SEPARATORS)); text += len, count++) {
		len = strcspn(text, SEPARATORS);
		if (count == VOLUME_MEMBERS_MAX)
			return err_set(err, -EINVAL, VOLUME_DATASETS " has more than %d entries",
				       VOLUME_MEMBERS_MAX);
		(void)snprintf(entry, sizeof entry, "%.*s", (int)len, text);
		if (len > ENTRY_MAX || !parse_entry(entry, &ret->items[count]))
			return err_set(err, -EINVAL,
				       "\"%.*s\" in " VOLUME_DATASETS
				       " is not [DIRECTORY=][NAMESPACE/]NAME[:ro]",
				       (int)MIN(len, (size_t)140), text);
		for (size_t i = 0; i < count; i++)
			if (strcmp(ret->items[i].directory, ret->items[count].directory) == 0)
				return err_set(err, -EINVAL,
					       VOLUME_DATASETS
					       " has the directory %s twice; rename one with DIRECTORY=",
					       ret->items[i].directory);
	}
	ret->count = count;
	return count ? 0 : err_set(err, -EINVAL, VOLUME_DATASETS " is empty");
}

void volume_member_dataset(const struct volume_member *m, const char *home, char out[DATASET_FULL_MAX])
{
	(void)snprintf(out, DATASET_FULL_MAX, "%.63s/%s", m->namespace_[0] ? m->namespace_ : home, m->name);
}

bool volume_members_include(const char *text, const char *home, const char *dataset)
{
	struct volume_members members;
	char name[DATASET_FULL_MAX];

	if (volume_members_parse(text, &members, NULL) != 0)
		return false;
	for (size_t i = 0; i < members.count; i++) {
		volume_member_dataset(&members.items[i], home, name);
		if (strcmp(name, dataset) == 0)
			return true;
	}
	return false;
}
