#include "cache-node/write/flat_listing.h"

#include <stdlib.h>
#include <string.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/freshness.h"
#include "common/manifest/name.h"

#define PAGE_KEYS                1000u
#define KEYS_MAX                 20000u /* of a store that lists out of order, and so cannot stop early */
#define AGE_NS                   (30 * NS_PER_S)
#define DEPTH_MAX                64u
#define IMPORTED_LIFETIME_MIN_NS (10 * NS_PER_S) /* of listings, for their directories to be imported */

struct flat_listing {
	struct volume *volume;
	char *prefix; /* owned */
	struct directory keys;
	char *after, *last;           /* owned: the range of `keys`. NULL: there are none; no more follow */
	int64_t began_ns, fetched_ns; /* by the masters' clock, and by the monotonic one */
	bool is_off;                  /* a request has failed */
	bool merges;
	bool has_rights;              /* the keys are asked for with their metadata */
	uint64_t imported[DEPTH_MAX]; /* the last directory at each depth */
};

void flat_listing_expire(struct flat_listing *l)
{
	if (!l)
		return;
	directory_done(&l->keys);
	l->after = mem_free(l->after);
	l->last = mem_free(l->last);
}

struct flat_listing *flat_listing_free(struct flat_listing *l)
{
	if (!l)
		return NULL;
	flat_listing_expire(l);
	(void)mem_free(l->prefix);
	return mem_free(l);
}

bool listings_expire_soon(const struct freshness *f, const char *prefix)
{
	const char *slash = strrchr(prefix, '/');
	int64_t ns = freshness_of_writable(f, NULL);

	return (ns != LIFETIME_UNSET && ns < IMPORTED_LIFETIME_MIN_NS) ||
	       freshness_of_subtree(f, prefix, slash ? (size_t)(slash - prefix) : 0, INT64_MAX) <
		       IMPORTED_LIFETIME_MIN_NS;
}

/* Only S3, since the empty folders of other stores have no keys. */
int flat_listing_prepare(struct flat_listing **l, struct volume *v, const char *prefix)
{
	const struct dataset *spec = volume_spec(v);

	if (*l && strcmp((*l)->prefix, prefix) != 0)
		*l = flat_listing_free(*l);
	if (*l || !spec->source_count || spec->sources->kind != SOURCE_S3 || spec->sources->exclude.count)
		return 0;
	*l = mem_alloc(sizeof **l);
	if (!*l)
		return -ENOMEM;
	**l = (struct flat_listing){.volume = v,
				    .prefix = mem_strdup(prefix),
				    .merges = !spec->write.exclusive &&
					      listings_expire_soon(&spec->freshness, prefix)};
	if (!(*l)->prefix)
		*l = flat_listing_free(*l);
	return *l ? 0 : -ENOMEM;
}

void flat_listing_note_import(struct flat_listing *l, uint64_t id, const char *path)
{
	size_t depth = 0;

	for (; *path; path++)
		depth += *path == '/';
	if (l && depth < DEPTH_MAX)
		l->imported[depth] = id;
}

bool flat_listing_has_imported(const struct flat_listing *l, uint64_t id)
{
	for (size_t depth = 0; l && depth < DEPTH_MAX; depth++)
		if (l->imported[depth] == id)
			return true;
	return false;
}

bool flat_listing_merges(const struct flat_listing *l)
{
	return l && l->merges && !l->is_off;
}

bool flat_listing_ends_at(const struct flat_listing *l, const char *key)
{
	return flat_listing_merges(l) && l->last && strcmp(l->last, key) == 0;
}

bool flat_listing_has_marker(const struct flat_listing *l, const char *path)
{
	const struct vfs_record *found = l ? directory_find(&l->keys, path, strlen(path)) : NULL;

	return found && found->type == VFS_DIR;
}

const char *flat_listing_name_prefix(const struct flat_listing *l, const char *path)
{
	const char *rest = l ? text_after(l->prefix, path) : NULL;

	return rest ? rest : "";
}

/* Whether the keys at hand include all that start with @key. */
static bool covers(const struct flat_listing *l, const char *key)
{
	return l->after && (*key ? strcmp(l->after, key) < 0 : !*l->after) &&
	       (!l->last || strncmp(l->last, key, strlen(key)) > 0);
}

/* Keys that are older than a removal in @dir could bring a deleted file back. */
static bool is_recent(const struct flat_listing *l, const NsInode *dir)
{
	return l->after && dir->removed_ns <= l->began_ns && clock_mono_ns() - l->fetched_ns < AGE_NS;
}

/* Nor may keys be imported over a newer import. */
static bool can_import(const struct flat_listing *l, const NsInode *dir)
{
	return is_recent(l, dir) && dir->listed_ns <= l->began_ns;
}

static bool is_own_key(const char *path, size_t len)
{
	char key[VFS_PATH_MAX + 2];
	size_t key_len = 0;
	bool beside = false;

	return len < VFS_PATH_MAX && name_to_key(path, len, key, &key_len, &beside) == 0 && key_len == len &&
	       memcmp(key, path, len) == 0;
}

static bool can_serve(const struct flat_listing *l, const char *path)
{
	return l && !l->is_off && (!*path || is_own_key(path, strlen(path) - 1));
}

/* The key after which the window of the directory @path from after the name @after begins. NULL without memory. */
static char *window_start(const char *path, const char *after)
{
	if (*after)
		return mem_printf("%s%s%s", path, after,
				  after[strlen(after) - 1] == '/' ? LAST_CHARACTER : "");
	return *path ? mem_printf("%.*s." LAST_CHARACTER, (int)strlen(path) - 1, path) : mem_strdup("");
}

/* Ends the range at its last file but one. The key after that shows whether the file's name is also a directory's, which would
 * otherwise take a request for each page. */
static void keep_last_key_as_lookahead(struct flat_listing *l)
{
	char *end = NULL;

	for (size_t i = 0; i < l->keys.count; i++) {
		const struct vfs_attr e = vfs_record_attr(l->keys.items[i].record);
		char *key = e.type == VFS_DIR ? NULL : mem_strndup(e.key, e.key_len);
		bool is_later = key && strcmp(key, l->last) < 0 && (!end || strcmp(key, end) > 0);
		(void)mem_free(is_later ? end : key);
		end = is_later ? key : end;
	}
	if (end) {
		(void)mem_free(l->last);
		l->last = end;
	}
}

static void fetch(struct flat_listing *l, const struct discovery *how, const NsReply *dir, const char *after)
{
	struct discovery limited = *how;
	struct err ignored = {0};

	flat_listing_expire(l);
	limited.entries_max = KEYS_MAX;
	limited.keeps_posix_metadata = l->has_rights;
	l->began_ns = dir->totals->clock_ns;
	l->fetched_ns = clock_mono_ns();
	l->after = window_start(dir->path, after);
	l->is_off = !l->after ||
		    discover_keys(&limited, &(struct discover_range){l->prefix, l->after, false, PAGE_KEYS},
				  &l->keys, &l->last, &ignored) != 0;
	if (l->is_off)
		flat_listing_expire(l);
	else if (l->merges && l->last)
		keep_last_key_as_lookahead(l);
}

bool flat_listing_children(struct flat_listing *l, const NsReply *dir, bool required, struct directory *ret,
			   int64_t *ret_began_ns)
{
	struct err ignored = {0};

	if (!can_serve(l, dir->path) || !text_after(dir->path, l->prefix))
		return false;
	struct discovery how = import_discovery(l->volume, required);

	how.keeps_posix_metadata = l->has_rights;
	if (!covers(l, dir->path) || !can_import(l, dir->inode))
		fetch(l, &how, dir, "");
	if (!covers(l, dir->path))
		return false;
	if (discover_children_in(&how, &l->keys, dir->path, ret, &ignored) != 0) {
		directory_done(ret);
		return false;
	}
	*ret_began_ns = l->began_ns;
	return true;
}

bool flat_listing_fetch(struct flat_listing *l, const NsReply *dir, bool with_rights)
{
	const struct discovery how = import_discovery(l->volume, false);

	if (!can_serve(l, dir->path))
		return false;
	l->has_rights = with_rights && import_wants_rights(l->volume);
	fetch(l, &how, dir, "");
	return !l->is_off;
}

bool flat_listing_covers(const struct flat_listing *l, const char *path)
{
	return can_serve(l, path) && covers(l, path);
}

bool flat_listing_is_leaf(const struct flat_listing *l, const char *path)
{
	size_t len = strlen(path);

	for (size_t i = 0; i < l->keys.count; i++) {
		const struct vfs_record *r = l->keys.items[i].record;

		if (r->path_len > len && memcmp(r->text, path, len) == 0 &&
		    (r->type == VFS_DIR || memchr(r->text + len, '/', r->path_len - len)))
			return false;
	}
	return true;
}

bool flat_listing_summarize(const struct flat_listing *l, const char *path, struct key_summary *ret)
{
	size_t len = strlen(path), count = 0;

	if (!can_serve(l, path) || !l->after ||
	    !(covers(l, path) || (strcmp(l->prefix, path) == 0 && strcmp(l->after, path) < 0)))
		return false;
	*ret = (struct key_summary){.began_ns = l->began_ns};
	for (size_t i = 0; i < l->keys.count; i++) {
		const struct vfs_record *r = l->keys.items[i].record;
		size_t key_len =
			(size_t)r->path_len + (r->type == VFS_DIR); /* a marker lacks its slash here */

		if (key_len < len || memcmp(r->text, path, MIN(len, r->path_len)) != 0)
			continue;
		ret->has_marker |= key_len == len;
		ret->newest_ns = MAX(ret->newest_ns, r->mtime_ns);
		count++;
	}
	return count > 0;
}

static int compare_paths(const void *left, const void *right)
{
	const struct slice *a = left, *b = right;
	int order = memcmp(a->p, b->p, MIN(a->len, b->len));

	return order ? order : (a->len > b->len) - (a->len < b->len);
}

/* The directory of each key, with its slash, sorted. The caller frees the array. NULL: out of memory. */
static struct slice *parents_of(const struct directory *keys)
{
	struct slice *parents = mem_calloc(keys->count, sizeof *parents);

	if (!parents)
		return NULL;
	for (size_t i = 0; i < keys->count; i++) {
		const struct vfs_record *r = keys->items[i].record;
		const char *slash = memrchr(r->text, '/', r->path_len);

		parents[i] = (struct slice){r->text, slash ? (size_t)(slash + 1 - r->text) : 0};
	}
	qsort(parents, keys->count, sizeof *parents, compare_paths);
	return parents;
}

size_t flat_listing_each_directory(struct flat_listing *l, flat_directory_fn *visit, void *ctx)
{
	const struct discovery how = import_discovery(l->volume, false);
	struct err ignored = {0};
	struct slice *parents = parents_of(&l->keys);
	bool goes_on = parents != NULL;

	for (size_t i = 0; goes_on && i < l->keys.count; i++) {
		if (i && compare_paths(&parents[i - 1], &parents[i]) == 0)
			continue;
		CLEANUP(free_str) char *path = mem_strndup(parents[i].p, parents[i].len);
		struct directory children = {0};

		if (path && covers(l, path) && can_serve(l, path) &&
		    discover_children_in(&how, &l->keys, path, &children, &ignored) == 0)
			goes_on = visit(ctx, path, &children);
		directory_done(&children);
	}
	(void)mem_free(parents);
	return (l->keys.count + PAGE_KEYS - 1) / PAGE_KEYS;
}

/* Whether the keys at hand begin no later than @start, and reach beyond it and the marker of the directory @path. */
static bool reaches(const struct flat_listing *l, const char *path, const char *start)
{
	return l->after && strcmp(l->after, start) <= 0 &&
	       (!l->last || (strcmp(l->last, start) > 0 && strcmp(l->last, path) > 0));
}

bool flat_listing_window(struct flat_listing *l, const NsReply *dir, const char *after, struct directory *ret,
			 char **ret_last, int64_t *ret_began_ns)
{
	CLEANUP(free_str) char *start = window_start(dir->path, after);
	CLEANUP(free_str) char *path = mem_strndup(dir->path, strlen(dir->path) - (*dir->path != '\0'));
	struct err ignored = {0};

	if (!start || !path || !can_serve(l, dir->path) || store_is_failing(l->volume))
		return false;
	const struct discovery how = import_discovery(l->volume, false);
	if (!reaches(l, dir->path, start) || !is_recent(l, dir->inode))
		fetch(l, &how, dir, after);
	*ret_began_ns = l->began_ns;
	return reaches(l, dir->path, start) &&
	       discover_window_in(&how, &l->keys, l->last, path, after, ret, ret_last, &ignored) == 0;
}

bool flat_listing_entry(const struct flat_listing *l, const NsReply *dir, const char *path,
			struct directory *ret, int64_t *ret_began_ns)
{
	CLEANUP(free_str) char *below = mem_printf("%s/", path);
	size_t len = strlen(path);

	if (!below || !can_serve(l, below) || !can_import(l, dir->inode))
		return false;
	unsigned evidence = discover_evidence(&l->keys, path, len);
	bool is_directory = evidence & KEYS_HAVE_DIRECTORY, is_file = evidence & KEYS_HAVE_FILE;
	bool is_absent =
		!is_file && text_after(path, l->prefix) && strcmp(l->after, path) < 0 && covers(l, below);
	const struct vfs_attr found = {.type = VFS_DIR, .path = path, .path_len = len};
	if (is_directory ? directory_add(ret, &found) != 0 || directory_merge(ret) != 0 : !is_absent) {
		directory_done(ret);
		return false;
	}
	*ret_began_ns = l->began_ns;
	return true;
}
