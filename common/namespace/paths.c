#include <string.h>

#include "common/base/hash.h"
#include "common/namespace/paths.h"

struct key key_with_path(struct key k, const char *path)
{
	size_t len = strlen(path);

	key_add(&k, path, MIN(len, KEY_PATH_BYTES));
	if (len > KEY_PATH_BYTES) {
		const struct hash256 hash = hash256_of(path, len);
		key_add(&k, hash.bytes, sizeof hash.bytes);
	}
	return k;
}

struct scan scan_paths(struct txn *t, enum table table, const char *prefix)
{
	struct key k = key_table(t, table);

	key_add(&k, prefix, strnlen(prefix, KEY_PATH_BYTES));
	return scan_prefix(k);
}

bool names_contain(char *const *names, size_t count, const char *name)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(names[i], name) == 0)
			return true;
	return false;
}

int text_prefix_len(const char *text, size_t max)
{
	size_t len = strnlen(text, max);

	while (len && ((uint8_t)text[len] & 0xc0) == 0x80)
		len--;
	return (int)len;
}

char *text_shortened(struct txn *t, const char *text)
{
	return txn_printf(t, "%.*s", text_prefix_len(text, NS_MESSAGE_MAX), text);
}

bool path_ends_with(const char *path, const char *end)
{
	size_t len = strlen(path), end_len = strlen(end);

	return len >= end_len && strcmp(path + len - end_len, end) == 0;
}

const char *const database_log_suffixes[] = {"-journal", "-wal", ".wal", NULL};

const char *path_database_log_suffix(const char *path)
{
	const char *const *suffix = database_log_suffixes;

	while (*suffix && !path_ends_with(path, *suffix))
		suffix++;
	return *suffix;
}

char *path_parent(struct txn *t, const char *path)
{
	const char *slash = *path ? memrchr(path, '/', strlen(path) - 1) : NULL;

	return txn_printf(t, "%.*s", slash ? (int)(slash + 1 - path) : 0, path);
}

bool path_is_within(const char *path, const char *top)
{
	size_t len = strlen(top);

	return strncmp(path, top, len) == 0 &&
	       (!len || top[len - 1] == '/' || !path[len] || path[len] == '/');
}
