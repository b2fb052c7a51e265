#include "cache-node/sync/incomplete.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/messages.h"

#define PREFIX_LEN (sizeof NS_MARKER_PREFIX - 1)

/* With its slash. */
static size_t parent_len(const char *name, size_t len)
{
	const char *slash = memrchr(name, '/', len);

	return slash ? (size_t)(slash - name) + 1 : 0;
}

bool incomplete_is_marker(const char *name, size_t len)
{
	size_t parent = parent_len(name, len);

	return len - parent > PREFIX_LEN && memcmp(name + parent, NS_MARKER_PREFIX, PREFIX_LEN) == 0;
}

void incomplete_add_marked(struct changed_keys *to, const char *name, size_t len)
{
	if (!incomplete_is_marker(name, len))
		return;
	size_t parent = parent_len(name, len);
	CLEANUP(free_str)
	char *directory = mem_printf("%.*s%.*s/", (int)parent, name, (int)(len - parent - PREFIX_LEN),
				     name + parent + PREFIX_LEN);
	changed_keys_add(to, directory ? directory : "", directory ? strlen(directory) : 0, true);
}

static bool is_incomplete(void *ctx, uint16_t source, const struct path_key *key)
{
	const struct incomplete *set = ctx;
	size_t len = key->dir ? key->len : parent_len(key->path, key->len);
	struct manifest_found found;

	if (!len || !changed_keys_cover(&set->paths[source], key->path, len - !key->dir, true))
		return false;
	/* A listing for a part also brings directories outside it. */
	return sync_scope_has(set->scope, key->path, key->len) ||
	       (key->dir && manifest_lookup(set->before, key->path, key->len, &found) != 0);
}

int incomplete_omit(struct incomplete *set, struct manifest_builder *builder, struct err *err)
{
	for (size_t i = 0; i < LENGTH(set->paths); i++) {
		if (set->paths[i].all)
			return err_set(err, -ENOMEM,
				       "spec.sources[%zu] has too many objects named " NS_MARKER_PREFIX
				       "*; delete those of abandoned uploads",
				       i);
		changed_keys_sort(&set->paths[i]);
		if (set->paths[i].count)
			manifest_builder_omit(builder, is_incomplete, set);
	}
	return 0;
}

static void copy_all(struct changed_keys *to, const struct changed_keys *from)
{
	for (size_t i = 0; i < from->count; i++)
		changed_keys_copy(to, &from->items[i]);
}

char *incomplete_warning(const struct incomplete *set)
{
	struct changed_keys all = {0};
	char more[48] = "", *text = NULL;

	copy_all(&all, &set->unlisted);
	for (size_t i = 0; i < LENGTH(set->paths); i++)
		copy_all(&all, &set->paths[i]);
	changed_keys_sort(&all);
	if (all.count > 1)
		(void)snprintf(more, sizeof more, " and %zu more", all.count - 1);
	if (all.count)
		text = mem_printf(
			"syncs leave out directories that are still being uploaded: \"%.300s\"%s; if an upload was abandoned,"
			" delete the object " NS_MARKER_PREFIX "NAME beside its directory",
			all.items[0].key, more);
	changed_keys_done(&all);
	return text;
}

void incomplete_done(struct incomplete *set)
{
	changed_keys_done(&set->unlisted);
	for (size_t i = 0; i < LENGTH(set->paths); i++)
		changed_keys_done(&set->paths[i]);
}
