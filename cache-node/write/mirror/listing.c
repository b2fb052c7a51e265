/*
 * Lists directories. One that is too large to import is shown page by page instead: the namespace's entries are merged with a
 * window of the store's listing, and nothing is imported. A recursive listing whose imports would expire at once does the same
 * with every directory, and takes the windows from its page of keys.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/vfs/discover.h"
#include "cache-node/write/flat_listing.h"
#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/manifest/name.h"
#include "common/message.h"

#define WINDOW_KEYS        ((size_t)1000)
#define IMPORT_ENTRIES_MAX ((size_t)128)
#define FLAT_PAGE_ENTRIES  32u /* of the namespace, where a recursive listing asks for few */

/* An entry of the merged page. */
struct row {
	NsInode *shown; /* &stored, or one of the namespace's page; NULL: it is left out */
	NsInode stored;
	NsObject object;
	uint8_t validator[VALIDATOR_BYTES_MAX + 1];
	char *path;                     /* owned; of a stored entry */
	char position[NS_NAME_MAX + 2]; /* what the store sorts it by */
	bool is_only_stored;
	bool is_only_known; /* the window lacks it */
};

struct merge {
	struct volume *volume;
	struct flat_listing *flat; /* gives the window; NULL: the store is asked for it */
	const char *from;
	const char *name_prefix; /* the window has no names that start otherwise */
	NsReply *known;          /* owned: the namespace's page */
	int64_t began_ns;        /* the masters' clock from before the store gave the window */
	struct directory window;
	char *window_end; /* owned; NULL: the store has no more */
	struct row *rows; /* owned */
	size_t row_count;
	struct row **sorted; /* owned */
	size_t count;
	NsInode **
		contradicted; /* owned: what the window says of immutable files that the namespace has otherwise */
	size_t contradicted_count;
	char end[VOLUME_CURSOR_BYTES]; /* the last position that the page covers; "": it is the last page */
};

/* For CLEANUP(merge). */
static void cleanup_merge(struct merge *m)
{
	for (size_t i = 0; i < m->row_count; i++)
		(void)mem_free(m->rows[i].path);
	(void)mem_free(m->rows);
	(void)mem_free((void *)m->sorted);
	(void)mem_free((void *)m->contradicted);
	(void)mem_free(m->window_end);
	directory_done(&m->window);
	(void)ns_reply_free(m->known);
}

/* ---- positions ---- */

static void position_of(const NsInode *n, char ret[NS_NAME_MAX + 2])
{
	size_t len = strnlen(n->name, NS_NAME_MAX);
	bool has_slash = S_ISDIR(n->mode) && !name_is_piece(n->name, len);

	(void)snprintf(ret, NS_NAME_MAX + 2, "%.*s%s",
		       (int)(len - (name_is_marked(n->name, len) ? NAME_MARK : 0)), n->name,
		       has_slash ? "/" : "");
}

/* Stores list from after a key, which must be valid UTF-8. This one is just before @from. */
static void key_before(const char *from, char ret[VOLUME_CURSOR_BYTES])
{
	size_t len = strnlen(from, VOLUME_CURSOR_BYTES - sizeof LAST_CHARACTER);
	uint8_t last = len ? (uint8_t)from[len - 1] : 0;

	*(char *)mempcpy(ret, from, len) = '\0';
	if (last > 1 && last != 0x80) {
		ret[len - 1] = (char)(last - 1);
		memcpy(ret + len, LAST_CHARACTER, sizeof LAST_CHARACTER);
		return;
	}
	while (len && ((uint8_t)ret[--len] & 0xc0) == 0x80)
		;
	ret[len] = '\0';
}

static int compare_rows(const void *left, const void *right)
{
	const struct row *a = *(struct row *const *)left, *b = *(struct row *const *)right;
	int order = strcmp(a->position, b->position);

	return order ? order : (int)a->is_only_stored - (int)b->is_only_stored;
}

/* ---- merging ---- */

/* A recursive listing shows escaped names as they are, and so needs them in the namespace's order. */
static bool has_escaped_name(const struct merge *m)
{
	for (size_t i = 0; i < m->known->n_entries; i++)
		if (name_is_marked(m->known->entries[i]->name, strlen(m->known->entries[i]->name)))
			return true;
	for (size_t i = 0; i < m->window.count; i++) {
		const struct vfs_attr e = vfs_record_attr(m->window.items[i].record);
		if (name_is_marked(e.path, e.path_len))
			return true;
	}
	return false;
}

/* -EOPNOTSUPP if the keys of m->flat do not give the window. */
static int fetch(struct merge *m, const NsRequest *q, const char *cursor)
{
	struct volume *v = m->volume;
	const struct discovery how = import_discovery(v, true);
	char after[VOLUME_CURSOR_BYTES];
	struct err err = {0};

	int r = volume_send(v, NULL,
			    (NsRequest){NS_REQUEST(LIST), .inode = q->inode, .path = ns_text(cursor),
					.count = m->flat && q->count ? FLAT_PAGE_ENTRIES : 0,
					.importing = true},
			    &m->known);
	if (r)
		return r;
	if (m->flat && m->known->stand_in) /* its keys are not where the listing is */
		return -EOPNOTSUPP;
	key_before(cursor, after);
	m->began_ns = m->known->totals->clock_ns;
	m->name_prefix = flat_listing_name_prefix(m->flat, m->known->path);
	if (m->flat)
		return flat_listing_window(m->flat, m->known, after, &m->window, &m->window_end,
					   &m->began_ns) &&
				       !has_escaped_name(m)
			       ? 0
			       : -EOPNOTSUPP;
	size_t len = strlen(m->known->path);
	CLEANUP(free_str) char *path = mem_strndup(m->known->path, len ? len - 1 : 0);
	r = path ? discover_window(&how, path, after, WINDOW_KEYS, &m->window, &m->window_end, &err)
		 : -ENOMEM;
	return r ? volume_fail(v, "cannot list a directory of the store", err_words(&err, r)) : 0;
}

/* The page ends where the first of its two sources does. */
static void find_end(struct merge *m)
{
	const NsReply *known = m->known;

	if (known->more && text_after(known->entries[known->n_entries - 1]->name, m->name_prefix)) {
		volume_list_after(known->entries[known->n_entries - 1], m->end);
		m->end[strlen(m->end) - 1] = '\0';
	}
	if (m->window_end && (!*m->end || strcmp(m->window_end, m->end) < 0))
		(void)snprintf(m->end, sizeof m->end - 1, "%s", m->window_end);
}

static void add_if_in_range(struct merge *m, struct row *row)
{
	position_of(row->shown, row->position);
	if (text_after(row->position, m->name_prefix) && strcmp(row->position, m->from) >= 0 &&
	    (!*m->end || strcmp(row->position, m->end) <= 0))
		m->sorted[m->count++] = row;
}

static bool describe_stored(struct merge *m, const struct vfs_attr *e, struct row *row)
{
	row->path = mem_strndup(e->path, e->path_len);
	if (!row->path)
		return false;
	row->object = (NsObject){NS_INIT(object), .path = row->path, .size = e->size,
				 .validator = ns_validator_encode(&e->validator, row->validator),
				 .written_ns = volume_written_ns(m->volume, e->mtime_ns)};
	bool is_file = e->type != VFS_DIR;
	int64_t mtime = e->mtime_ns ? e->mtime_ns : m->known->inode->mtime;
	row->stored = (NsInode){NS_INIT(inode),
				.parent = m->known->inode->id,
				.name = row->path + strlen(m->known->path),
				.mode = is_file ? S_IFREG : S_IFDIR,
				.defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID),
				.size = e->size,
				.atime = mtime,
				.mtime = mtime,
				.object = is_file ? &row->object : NULL,
				.whole = is_file,
				.rights_unknown = volume_stores_rights(m->volume),
				.implicit = !is_file};
	row->shown = &row->stored;
	row->is_only_stored = true;
	return true;
}

/* Escaped names come only from the store, since the namespace sorts them elsewhere. */
static int collect_rows(struct merge *m, const char *cursor)
{
	size_t most = m->known->n_entries + m->window.count + 1;

	m->rows = mem_calloc(most, sizeof *m->rows);
	m->sorted = mem_calloc(most, sizeof *m->sorted);
	m->contradicted = mem_calloc(most, sizeof *m->contradicted);
	if (!m->rows || !m->sorted || !m->contradicted)
		return -ENOMEM;
	m->from = strcmp(cursor, m->from) > 0 ? cursor : m->from;
	for (size_t i = 0; i < m->known->n_entries; i++) {
		struct row *row = &m->rows[m->row_count++];
		row->shown = m->known->entries[i];
		if (!name_is_marked(row->shown->name, strlen(row->shown->name)))
			add_if_in_range(m, row);
	}
	for (size_t i = 0; i < m->window.count; i++) {
		const struct vfs_attr e = vfs_record_attr(m->window.items[i].record);
		if (e.path_len <= strlen(m->known->path))
			continue;
		struct row *row = &m->rows[m->row_count++];
		if (!describe_stored(m, &e, row))
			return -ENOMEM;
		if (!ns_is_marker(row->path) && !ns_is_in_previous_copy(row->stored.name))
			add_if_in_range(m, row);
	}
	qsort((void *)m->sorted, m->count, sizeof *m->sorted, compare_rows);
	return 0;
}

/* Whether the namespace has only a copy of what the store said about @n before the window, so that the window decides. */
static bool mirrors_store(const struct merge *m, const NsInode *n)
{
	size_t len = strlen(m->known->path);

	if (S_ISDIR(n->mode))
		return !m->flat && n->implicit && !n->entries;
	return n->whole && !n->lease && n->object->seen_ns <= m->began_ns &&
	       strncmp(n->object->path, m->known->path, len) == 0 &&
	       strcmp(n->object->path + len, n->name) == 0;
}

static void choose_between_sources(struct merge *m)
{
	for (size_t i = 0; i < m->count; i++) {
		struct row *own = m->sorted[i], *next = i + 1 < m->count ? m->sorted[i + 1] : NULL;
		CHECK(own);
		if (own->is_only_stored || !own->shown || own->shown == &own->stored)
			continue;
		bool is_mirror = mirrors_store(m, own->shown);
		bool is_trusted = is_mirror && volume_is_immutable(m->volume, own->shown);
		if (!next || strcmp(next->position, own->position) != 0) {
			own->stored = (NsInode){NS_INIT(inode), .name = own->shown->name}; /* gone */
			if (is_trusted)
				m->contradicted[m->contradicted_count++] = &own->stored;
			own->shown = is_mirror ? NULL : own->shown;
			own->is_only_known = true;
			continue;
		}
		bool is_outdated = is_mirror && next->stored.object &&
				   !ns_same_validator(own->shown->object, next->stored.object);
		bool is_rewritten = is_mirror && next->stored.object && own->shown->object &&
				    ns_is_rewritten(own->shown->object, next->stored.object);
		/* Only a lookup tells what has replaced a link. */
		if (S_ISLNK(own->shown->mode) && own->shown->object && next->stored.object &&
		    !ns_same_validator(own->shown->object, next->stored.object))
			own->shown->rights_unknown = true;
		if (is_rewritten)
			own->shown->mtime = next->stored.mtime;
		if ((is_outdated || is_rewritten) && is_trusted)
			m->contradicted[m->contradicted_count++] = &next->stored;
		(is_outdated ? own : next)->shown = NULL;
		next->is_only_stored = false;
	}
}

/* Lookups do not ask the store about immutable files, so the namespace must learn of those that the window lacks or shows in
 * another version. */
static int import_contradicted(struct merge *m)
{
	int r = 0;

	for (size_t i = 0; !r && i < m->contradicted_count; i += IMPORT_ENTRIES_MAX) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		r = volume_send(m->volume, NULL,
				(NsRequest){NS_REQUEST(IMPORT), .inode = m->known->inode->id,
					    .path = m->known->path, .time_ns = m->began_ns,
					    .entries = m->contradicted + i,
					    .n_entries = MIN(m->contradicted_count - i, IMPORT_ENTRIES_MAX),
					    .one_name = true},
				&reply);
	}
	return r == -ESTALE ? 0 : r; /* the directory was renamed or removed */
}

/* Hides @row, on which the window and the namespace disagree, unless a lookup finds an entry of its type. */
static int hide_unless_found(struct merge *m, struct row *row)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	uint64_t dir = m->known->inode->id;
	bool is_directory = S_ISDIR(row->shown->mode);

	int r = mirror_lookup(m->volume, NULL, dir, row->shown->name, &found);
	/* A known directory never expires, so only an import finds that the store has lost it. */
	if (!r && m->flat && S_ISDIR(found->inode->mode) && (row->is_only_known || !is_directory)) {
		r = volume_import_entry(m->volume, m->flat, dir, row->shown->name, false);
		if (r < 0)
			return r;
		found = ns_reply_free(found);
		r = volume_send(m->volume, NULL,
				(NsRequest){NS_REQUEST(LOOKUP), .inode = dir, .path = row->shown->name},
				&found);
	}
	if (r && r != -ENOENT && r != -EAGAIN)
		return r;
	if (r || S_ISDIR(found->inode->mode) != is_directory)
		row->shown = NULL;
	return 0;
}

/* A recursive listing leaves the page at its first directory. */
static int end_at_directory(struct merge *m)
{
	for (size_t i = 0; i < m->count; i++) {
		struct row *row = m->sorted[i];
		if (!row->shown || !S_ISDIR(row->shown->mode))
			continue;
		m->count = i + 1;
		(void)snprintf(m->end, sizeof m->end, "%s", row->position);
		return row->is_only_known ? hide_unless_found(m, row) : 0;
	}
	return 0;
}

/* ---- deletions that the window does not show yet ---- */

static int hide_deleted_among(struct merge *m, struct row **rows, size_t count)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode *names[WINDOW_KEYS];
	NsRequest q = {NS_REQUEST(DELETED), .inode = m->known->inode->id, .entries = names,
		       .time_ns = m->began_ns};

	for (size_t i = 0; i < count; i++)
		if (rows[i]->is_only_stored)
			names[q.n_entries++] = &rows[i]->stored;
	if (!q.n_entries)
		return 0;
	int r = volume_send(m->volume, NULL, q, &reply);
	for (size_t i = 0, k = 0; !r && i < count; i++) {
		struct row *row = rows[i];
		if (!row->is_only_stored)
			continue;
		const NsInode *verdict =
			k < reply->n_entries && strcmp(reply->entries[k]->name, row->stored.name) == 0
				? reply->entries[k++]
				: NULL;
		if (verdict && verdict->mode)
			r = hide_unless_found(m, row);
		else if (verdict || (!m->flat && S_ISDIR(row->stored.mode) && m->known->inode->removed_ns &&
				     (r = import_is_phantom(m->volume, row->path, strlen(row->path))) > 0))
			row->shown = NULL;
		r = MIN(r, 0);
	}
	return r;
}

/* ---- pages ---- */

static int make_reply(struct merge *m, NsReply **ret)
{
	CLEANUP(mem_free) void *memory = mem_calloc(m->count + 1, sizeof(NsInode *));
	CLEANUP(free_str) char *cursor = mem_printf("%s\1", m->end);
	NsReply page = *m->known;

	if (!memory || !cursor)
		return -ENOMEM;
	page.entries = memory;
	page.n_entries = page.n_items = 0;
	page.more = *m->end != '\0';
	page.to_path = page.more ? cursor : NULL;
	for (size_t i = 0; i < m->count; i++)
		if (m->sorted[i]->shown && !ns_is_invisible(m->sorted[i]->shown))
			page.entries[page.n_entries++] = m->sorted[i]->shown;
	*ret = message_copy(&page.base);
	return *ret ? 0 : -ENOMEM;
}

/* The page may be empty although more follow. */
static int merge_page(struct volume *v, struct flat_listing *flat, const NsRequest *q, const char *cursor,
		      NsReply **ret)
{
	CLEANUP(merge) struct merge m = {.volume = v, .flat = flat, .from = q->path};

	int r = fetch(&m, q, cursor);
	if (r)
		return r;
	find_end(&m);
	r = collect_rows(&m, cursor);
	if (r)
		return r;
	choose_between_sources(&m);
	if (q->count && m.count > q->count) {
		m.count = q->count +
			  (strcmp(m.sorted[q->count - 1]->position, m.sorted[q->count]->position) == 0);
		(void)snprintf(m.end, sizeof m.end, "%s", m.sorted[m.count - 1]->position);
	}
	r = import_contradicted(&m);
	if (!r && flat)
		r = end_at_directory(&m);
	for (size_t i = 0; !r && i < m.count; i += WINDOW_KEYS)
		r = hide_deleted_among(&m, m.sorted + i, MIN(m.count - i, WINDOW_KEYS));
	return r ? r : make_reply(&m, ret);
}

static int merge_pages(struct volume *v, struct flat_listing *flat, const NsRequest *q, NsReply **ret)
{
	char cursor[VOLUME_CURSOR_BYTES];
	int r;

	(void)snprintf(cursor, sizeof cursor, "%s", q->path);
	do {
		*ret = ns_reply_free(*ret);
		r = merge_page(v, flat, q, cursor, ret);
	} while (!r && !(*ret)->n_entries && volume_list_next(*ret, cursor));
	return r;
}

static int list(struct volume *v, struct flat_listing *flat, NsRequest q, NsReply **ret)
{
	*ret = NULL;
	int r = flat_listing_merges(flat) ? merge_pages(v, flat, &q, ret) : -EOPNOTSUPP;
	if (r == -EOPNOTSUPP)
		r = volume_call_flat(v, flat, q, ret);
	return r == -EOVERFLOW ? merge_pages(v, NULL, &q, ret) : r;
}

/* The whole directory, if the read leases have it; else NULL. */
static NsReply *list_cached(struct volume *v, uint64_t dir)
{
	if (volume_evicts(v)) /* a lease does not show how many entries its directory has now */
		return NULL;
	CLEANUP(ns_reply_free) NsReply *page = lease_cache_listing(volume_cache(v), dir);
	char path[NS_PATH_MAX + 1];

	watch_use(v);
	if (!page || dir == NS_ROOT || !volume_spec(v)->source_count)
		return TAKE(page);
	if (volume_path(v, dir, path) != 0)
		return NULL;
	page->path = mem_printf("%s/", path);
	return page->path ? TAKE(page) : NULL;
}

int volume_list_for_lookups(struct volume *v, uint64_t dir, const char *from, NsReply **ret)
{
	CLEANUP(ns_reply_free) NsReply *known = *from ? lease_cache_last_inode(volume_cache(v), dir) : NULL;
	const NsRequest q = {NS_REQUEST(LIST), .inode = dir, .path = ns_text(from),
			     .with_items = !*from || (known && known->inode->entries <= LEASED_ENTRIES_MAX)};
	int r = !*from && (*ret = list_cached(v, dir)) ? 0 : list(v, NULL, q, ret);

	if (!r && !*from && (*ret)->n_items)
		lease_cache_note_listing(volume_cache(v), *ret);
	LOCK_GUARD(&v->mirror->lock);
	record_of(v, dir)->shown_ns = clock_mono_ns();
	return r;
}

int volume_list(struct volume *v, uint64_t dir, const char *from, uint32_t count, NsReply **ret)
{
	return volume_list_flat(v, NULL, dir, from, count, ret);
}

int volume_list_flat(struct volume *v, struct flat_listing *flat, uint64_t dir, const char *from,
		     uint32_t count, NsReply **ret)
{
	return list(v, flat,
		    (NsRequest){NS_REQUEST(LIST), .inode = dir, .path = ns_text(from), .count = count}, ret);
}

void volume_list_after(const NsInode *last, char ret[NS_NAME_MAX + 3])
{
	(void)snprintf(ret, NS_NAME_MAX + 3, "%s%s\1", last->name, S_ISDIR(last->mode) ? "/" : "");
}

bool volume_list_next(const NsReply *page, char ret[VOLUME_CURSOR_BYTES])
{
	if (*page->to_path)
		(void)snprintf(ret, VOLUME_CURSOR_BYTES, "%s", page->to_path);
	else if (page->n_entries)
		volume_list_after(page->entries[page->n_entries - 1], ret);
	return page->more && (*page->to_path || page->n_entries);
}

int volume_list_require_whole(struct volume *v, const NsReply *page)
{
	return page->lost ? volume_fail(v, "a directory is incomplete",
					"its newest changes were lost with their nodes; see larder lost")
			  : 0;
}

bool volume_list_is_long(const NsReply *page)
{
	return page->more && (*page->to_path || page->inode->entries > VOLUME_IMPORTED_MAX);
}

int volume_entry_id(struct volume *v, const NsInode *entry, uint64_t *ret)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = entry->id ? 0 : mirror_lookup(v, NULL, entry->parent, entry->name, &found);

	*ret = r ? 0 : found ? found->inode->id : entry->id;
	return r;
}
