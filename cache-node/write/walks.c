/*
 * Names and modes have a predictor each, because `find` needs only the first, and a later `ls -lR` only the second.
 */
#include "cache-node/write/walks.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/vfs/walk_ahead.h"
#include "cache-node/write/mirror/mirror.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

#define RECENT_NS        NS_PER_S
#define FETCHES_MAX      8u /* each has up to a thousand keys or HEAD requests */
#define LISTED_SLOTS     61u
#define HEADS_PER_LOOKUP 4 /* that may be sent ahead */
#define HEADS_AHEAD_MAX  8192
#define LOOKUPS_MIN      3u /* of listed files, before listings come with attributes */

struct volume_walks {
	struct volume *volume;
	const uint8_t *cookie_key;
	struct walk_ahead *names, *modes;
	_Atomic uint64_t listed[LISTED_SLOTS]; /* directories that were listed lately */
	_Atomic int64_t listed_ns;
	_Atomic int64_t looked_up_ns; /* a file in one of those, */
	atomic_uint lookups;          /* and how many in quick succession */
	atomic_int heads;             /* that may still be sent ahead */
	_Atomic int64_t headed_ns;    /* when the last ones were */
};

static bool is_recent(int64_t time_ns)
{
	return clock_mono_ns() - time_ns < RECENT_NS;
}

static struct subdirectories subdirectories_of(const struct volume_walks *w, const NsReply *page)
{
	struct subdirectories s = {.entries = page ? page->inode->entries : 0};

	for (size_t i = 0; page && i < page->n_entries; i++) {
		const char *name = page->entries[i]->name;
		size_t len = strlen(name);

		if (S_ISDIR(page->entries[i]->mode) && !ns_is_invisible(page->entries[i]))
			subdirectories_add(&s, name, len,
					   w->cookie_key ? siphash24(w->cookie_key, name, len) : 0);
	}
	return s;
}

/* The namespace ends the path of a directory with a slash. */
static void strip_slash(const char *path, char ret[NS_PATH_MAX + 1])
{
	(void)snprintf(ret, NS_PATH_MAX + 1, "%.*s", (int)strlen(path) - (*path != '\0'), path);
}

/* ---- in the background ---- */

struct fetch {
	struct volume_walks *walks;
	struct walk_ahead *ahead;
};

static void report(void *fetch, const char *dir_path, const NsReply *page)
{
	const struct fetch *f = fetch;
	struct subdirectories children = subdirectories_of(f->walks, page);
	char path[NS_PATH_MAX + 1];

	strip_slash(dir_path, path);
	walk_ahead_fetched(f->ahead, path, &children);
}

static bool note_result(struct walk_ahead *ahead, int r)
{
	walk_ahead_note_need(ahead, r != -EALREADY);
	return !r || r == -EALREADY;
}

static bool fetch_names(void *walks, struct walk_ahead *ahead, const char *path)
{
	struct fetch f = {walks, ahead};

	return note_result(ahead, mirror_import_ahead(f.walks->volume, path, report, &f));
}

static bool fetch_modes(void *walks, struct walk_ahead *ahead, const char *path)
{
	struct fetch f = {walks, ahead};
	struct volume_walks *w = walks;

	walk_ahead_wait(w->names, path);
	int r = w->heads > 0 ? mirror_describe_ahead(w->volume, path, &w->heads, report, &f) : -EDQUOT;

	if (r == -EDQUOT)
		walk_ahead_postpone(ahead, path);
	if (!r)
		w->headed_ns = clock_mono_ns();
	return note_result(ahead, r);
}

static void ignore_report(UNUSED void *ctx, UNUSED const char *path, UNUSED const NsReply *page)
{
}

void volume_prefetch_names(struct volume *v, const char *path)
{
	if (volume_spec(v)->source_count)
		(void)!mirror_import_ahead(v, path, ignore_report, NULL);
}

/* ---- for the program ---- */

/* Waits for the imports that would otherwise be repeated for @name in @dir, or with "" for @dir itself. */
static void await_imports(struct volume_walks *w, uint64_t dir, const char *name)
{
	char path[NS_PATH_MAX + NS_NAME_MAX + 2];

	if ((!walk_ahead_is_busy(w->names) && !walk_ahead_is_busy(w->modes)) ||
	    volume_path(w->volume, dir, path) != 0)
		return;
	PROFILE_WAIT(WAIT_NAMES);
	size_t len = strlen(path);

	(void)snprintf(path + len, sizeof path - len, "%s%s", len && *name ? "/" : "", name);
	walk_ahead_wait(w->names, path);
	if (!*name)
		walk_ahead_wait(w->modes, path);
}

static void note_page(struct volume_walks *w, const NsReply *page)
{
	struct walk_ahead *const both[] = {w->names, w->modes};
	char path[NS_PATH_MAX + 1];

	strip_slash(page->path, path);
	for (size_t i = 0; i < LENGTH(both); i++) {
		struct subdirectories children = subdirectories_of(w, page);

		walk_ahead_listed(both[i], path, &children);
	}
}

int volume_walks_list(struct volume_walks *w, uint64_t dir, const char *from, NsReply **ret)
{
	struct volume *v = w->volume;

	if (!*from)
		await_imports(w, dir, "");
	int64_t asked_ns = volume_totals(v).clock_ns;
	int r = w->cookie_key ? volume_list_for_lookups(v, dir, from, ret)
			      : volume_list(v, dir, from, 0, ret);

	if (r)
		return r;
	w->listed[dir % LISTED_SLOTS] = dir;
	w->listed_ns = clock_mono_ns();
	if (!volume_spec(v)->source_count || (dir != NS_ROOT && !*(*ret)->path))
		return 0;
	note_page(w, *ret);
	if (!*from && (*ret)->inode->listed_ns > asked_ns)
		walk_ahead_stalled(w->names);
	return 0;
}

static void note_listed_lookup(struct volume_walks *w)
{
	w->lookups = is_recent(w->looked_up_ns) ? MIN(w->lookups + 1, LOOKUPS_MIN) : 1;
	w->looked_up_ns = clock_mono_ns();
	if (w->heads < HEADS_AHEAD_MAX)
		w->heads += HEADS_PER_LOOKUP;
}

int volume_walks_lookup(struct volume_walks *w, uint64_t dir, const char *name, NsReply **ret)
{
	struct volume *v = w->volume;
	CLEANUP(ns_reply_free) NsReply *known = volume_lookup_cached(v, dir, name);
	bool is_listed_file = known && !S_ISDIR(known->inode->mode) && w->listed[dir % LISTED_SLOTS] == dir &&
			      (is_recent(w->listed_ns) || is_recent(w->looked_up_ns));

	if (is_listed_file)
		note_listed_lookup(w);
	if (known && !volume_needs_rights(v, known->inode)) {
		*ret = TAKE(known);
		return 0;
	}
	if (is_listed_file)
		walk_ahead_stalled(w->modes);
	else
		await_imports(w, dir, name);
	return volume_lookup_with_rights(v, dir, name, ret);
}

/* While modes are fetched ahead, the lookups have to show that the program still wants them. */
bool volume_walks_want_attributes(const struct volume_walks *w)
{
	return w->lookups >= LOOKUPS_MIN && is_recent(w->looked_up_ns) && !is_recent(w->headed_ns);
}

struct volume_walks *volume_walks_new(struct volume *v, const uint8_t *cookie_key)
{
	struct volume_walks *w = mem_alloc(sizeof *w);

	if (!w)
		return NULL;
	*w = (struct volume_walks){.volume = v,
				   .cookie_key = cookie_key,
				   .names = walk_ahead_new(fetch_names, w, FETCHES_MAX),
				   .modes = walk_ahead_new(fetch_modes, w, FETCHES_MAX)};
	return w->names && w->modes ? w : volume_walks_free(w);
}

struct volume_walks *volume_walks_free(struct volume_walks *w)
{
	if (!w)
		return NULL;
	(void)walk_ahead_free(w->modes); /* its fetches wait for the other's */
	(void)walk_ahead_free(w->names);
	return mem_free(w);
}
