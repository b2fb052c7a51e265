#include "cache-node/sync/incomplete.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/manifest/name.h"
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

bool incomplete_is_in_copy(const char *name, size_t len, bool is_directory)
{
	size_t prefix_len = strlen(NS_PREVIOUS_PREFIX);

	len = is_directory ? len : parent_len(name, len);
	return (len >= prefix_len && memcmp(name, NS_PREVIOUS_PREFIX, prefix_len) == 0) ||
	       memmem(name, len, "/" NS_PREVIOUS_PREFIX, prefix_len + 1);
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

void incomplete_add_late(struct incomplete *set, uint16_t source, const char *key, size_t len)
{
	struct changed_keys *late = &set->late[source];
	const char *last = late->count ? late->items[late->count - 1].key : "";
	size_t parent = parent_len(key, len);

	if (parent > 1 && (strlen(last) != parent - 1 || memcmp(last, key, parent - 1) != 0))
		changed_keys_add(late, key, parent - 1,
				 false); /* as a directory it would cover those below it */
}

char *incomplete_marker_of(const char *key, size_t len)
{
	size_t parent = parent_len(key, len);

	return mem_printf("%.*s" NS_MARKER_PREFIX "%.*s", (int)parent, key, (int)(len - parent),
			  key + parent);
}

static bool is_held(const struct incomplete *set, uint16_t source, const struct path_key *key)
{
	size_t len = key->dir ? key->len : parent_len(key->path, key->len);

	len -= len && !key->dir;
	return len && changed_keys_cover(&set->paths[source], key->path, len, true);
}

/* Whether keep_previous() adds an entry in the place of this one. */
static bool has_previous(const struct incomplete *set, uint16_t source, const struct path_key *key)
{
	char beside[MANIFEST_PATH_MAX + 1];
	size_t len;
	struct manifest_found f;

	if (!set->before || manifest_lookup(set->before, key->path, key->len, &f) != 0)
		return false;
	if (!key->dir && f.e.type == MANIFEST_DIR &&
	    (name_beside_folder(key->path, key->len, beside, &len) != 0 ||
	     manifest_lookup(set->before, beside, len, &f) != 0))
		return false;
	return f.e.source == source && key->dir == (f.e.type == MANIFEST_DIR) && !is_implied_directory(&f.e);
}

static bool is_omitted(void *set, uint16_t source, const struct path_key *key)
{
	return is_held(set, source, key) && !has_previous(set, source, key);
}

struct keeping {
	const struct incomplete *set;
	struct manifest_builder *builder;
	struct err *err;
};

/* The entry that is added last replaces the listed one. */
static int keep_previous(void *ctx, const struct manifest_found *f)
{
	const struct keeping *k = ctx;
	char alone[MANIFEST_PATH_MAX + 1];
	struct manifest_entry e = f->e;

	if (is_implied_directory(&e) || e.source >= LENGTH(k->set->paths) ||
	    !is_held(k->set, e.source, &(struct path_key){e.path, e.path_len, e.type == MANIFEST_DIR}))
		return 0;
	if (e.type != MANIFEST_DIR && name_is_beside(e.path, e.path_len) &&
	    name_without_folder(e.path, e.path_len, alone, &e.path_len) == 0)
		e.path = alone;
	return manifest_builder_add(k->builder, &e, k->err);
}

int incomplete_hold(struct incomplete *set, struct manifest_builder *builder, struct err *err)
{
	bool holds = false;

	for (size_t i = 0; i < LENGTH(set->paths); i++) {
		if (set->paths[i].all)
			return err_set(err, -ENOMEM,
				       "spec.sources[%zu] has too many objects named " NS_MARKER_PREFIX
				       "*; delete those of abandoned uploads",
				       i);
		changed_keys_sort(&set->paths[i]);
		holds |= set->paths[i].count != 0;
	}
	if (!holds)
		return 0;
	manifest_builder_omit(builder, is_omitted, set);
	int r = set->before ? manifest_scan(set->before, 0, UINT64_MAX, keep_previous,
					    &(struct keeping){set, builder, err})
			    : 0;
	return r && !err->code ? err_set(err, r, "previous version: %s", err_text(r)) : r;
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
		text = mem_printf("syncs leave directories as they were while they are being uploaded: "
				  "\"%.300s\"%s; if an upload was abandoned,"
				  " run larder leftovers on a writable dataset with the same source",
				  all.items[0].key, more);
	changed_keys_done(&all);
	return text;
}

void incomplete_done(struct incomplete *set)
{
	changed_keys_done(&set->unlisted);
	for (size_t i = 0; i < LENGTH(set->paths); i++) {
		changed_keys_done(&set->paths[i]);
		changed_keys_done(&set->late[i]);
	}
}
