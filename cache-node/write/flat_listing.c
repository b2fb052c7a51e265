#include "cache-node/write/flat_listing.h"

#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/manifest/name.h"

#define PAGE_KEYS 1000u
#define KEYS_MAX  20000u /* of a store that lists out of order, and so cannot stop early */
#define AGE_NS    (5 * NS_PER_S)
#define DEPTH_MAX 64u

struct flat_listing {
	char *prefix; /* owned */
	struct directory keys;
	char *after, *last;           /* owned: the range of `keys`. NULL: there are none; no more follow */
	int64_t began_ns, fetched_ns; /* by the masters' clock, and by the monotonic one */
	bool is_off;
	uint64_t imported[DEPTH_MAX]; /* the last directory at each depth */
};

static void drop_keys(struct flat_listing *l)
{
	directory_done(&l->keys);
	l->after = mem_free(l->after);
	l->last = mem_free(l->last);
}

struct flat_listing *flat_listing_free(struct flat_listing *l)
{
	if (!l)
		return NULL;
	drop_keys(l);
	(void)mem_free(l->prefix);
	return mem_free(l);
}

int flat_listing_prepare(struct flat_listing **l, const char *prefix)
{
	if (*l && strcmp((*l)->prefix, prefix) != 0)
		*l = flat_listing_free(*l);
	if (!*l && (*l = mem_calloc(1, sizeof **l)) && !((*l)->prefix = mem_strdup(prefix)))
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

static bool covers(const struct flat_listing *l, const char *key)
{
	return l->after && (*key ? strcmp(l->after, key) < 0 : !*l->after) &&
	       (!l->last || strncmp(l->last, key, strlen(key)) > 0);
}

/* Keys that are older than a removal or another import of @dir could bring a deleted file back. */
static bool is_recent(const struct flat_listing *l, const NsInode *dir)
{
	return MAX(dir->removed_ns, dir->listed_ns) <= l->began_ns &&
	       clock_mono_ns() - l->fetched_ns < AGE_NS;
}

static void fetch(struct flat_listing *l, const struct discovery *how, const char *key, int64_t began_ns)
{
	struct discovery limited = *how;
	struct err ignored = {0};

	drop_keys(l);
	limited.entries_max = KEYS_MAX;
	l->began_ns = began_ns;
	l->fetched_ns = clock_mono_ns();
	l->after = mem_strndup(key, strlen(key) - (*key != '\0'));
	l->is_off = !l->after ||
		    discover_keys(&limited, &(struct discover_range){l->prefix, l->after, false, PAGE_KEYS},
				  &l->keys, &l->last, &ignored) != 0;
}

bool flat_listing_get(struct flat_listing *l, const struct discovery *how, const NsInode *dir,
		      const char *path, int64_t *began_ns, struct directory *ret)
{
	char key[VFS_PATH_MAX + 2];
	size_t len = strlen(path), key_len = 0;
	struct err ignored = {0};
	bool beside = false;

	/* Only paths that are their own keys. */
	if (!l || l->is_off || !text_after(path, l->prefix) || len > VFS_PATH_MAX ||
	    (len && (name_to_key(path, len - 1, key, &key_len, &beside) != 0 || key_len != len - 1 ||
		     memcmp(key, path, key_len) != 0)))
		return false;
	if (!covers(l, path) || !is_recent(l, dir))
		fetch(l, how, path, *began_ns);
	if (l->is_off || !covers(l, path))
		return false;
	if (discover_children_in(how, &l->keys, path, ret, &ignored) != 0) {
		directory_done(ret);
		return false;
	}
	*began_ns = l->began_ns;
	return true;
}
