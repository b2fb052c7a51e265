/*
 * Compares a directory of the store with the namespace, and sends the differences.
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/sync/incomplete.h"
#include "cache-node/vfs/discover.h"
#include "cache-node/write/flat_listing.h"
#include "cache-node/write/mirror/private.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/freshness.h"
#include "common/dataset/stores.h"
#include "common/manifest/name.h"
#include "cache-node/vfs/live.h"

#define BATCH_MAX         512u
#define NAMES_BEFORE_LIST 2u    /* of a directory that are asked for singly, before it is listed */
#define ENTRIES_PER_NAME  2000u /* of a listing that cost as many requests as asking for one name */
#define LISTED_UNASKED_MAX \
	200000u /* a larger directory is imported only where the store cannot list a part */
#define LARGE_NS  (600 * NS_PER_S) /* until a directory that was too large is tried again */
#define UNCHANGED UINT8_MAX        /* as the source of a listed record: the namespace has it */
#define REPLACES  (UINT8_MAX - 1)  /* the namespace has another version */

/* What the caller of an import wants. */
struct import_request {
	bool finds_prefixes; /* also a directory that a mount has removed, if it has keys without a pending deletion */
	struct flat_listing *flat; /* borrowed; NULL outside a recursive listing */
	uint64_t dir;
	size_t entries_max;     /* 0: any number */
	bool required;          /* it is no refresh, which gives up soon */
	bool expects_directory; /* the one name is in the middle of a path */
	bool is_object;         /* the one name is only looked for as an object */
	bool has_fallback;      /* the caller needs only one name, and can ask for that instead */
};

struct import {
	struct list link; /* volume_mirror.imports */
	struct volume *volume;
	struct import_request q;
	int64_t began_ns, started_ns; /* by the masters' clock, and by the monotonic one */
	bool may_join;                /* the next begin() may wait for another node's import */
	bool one_name;                /* only the name at the end of `path` is looked at */
	const char *name;             /* that one, for other threads */
	bool is_by_delimiter;         /* so the listing may show directories without keys */
	bool has_new_rights;          /* the listing has modes and owners that the namespace lacks */
	bool was_empty;               /* the namespace had no entries of the directory */
	uint64_t stand_in;            /* as in the reply to LIST; `path` then lies in a previous copy */
	bool has_removals;            /* Larder has removed entries of the directory */
	char path[NS_PATH_MAX + NS_NAME_MAX + 2]; /* the directory's, with room for a name */
	size_t path_len;
	struct directory listed;
	enum { HIDING_UNKNOWN, HIDES_NOTHING, HIDES_KEYS } hiding; /* see source_hides_keys() */
	struct batch_entry {
		NsInode inode;
		NsObject object;
		uint8_t validator[VALIDATOR_BYTES_MAX + 1];
		char name[NS_NAME_MAX + 1];
	} entries[BATCH_MAX];
	NsInode *batch[BATCH_MAX];
	size_t count, bytes;
};

static int import_directory(struct volume *v, struct import_request q);

/* Whether the caller uses the expired listing if the store fails, which then gets little time and a pause.
 * spec.freshness forbids that. */
static bool is_optional(struct volume *v, bool required)
{
	return !required && !freshness_is_set(&volume_spec(v)->freshness);
}

static void clear_batch(struct import *m)
{
	while (m->count)
		(void)mem_free(m->batch[--m->count]->target);
	m->bytes = 0;
}

static int send_batch(struct import *m, bool more)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	m->path[m->path_len] = '\0';
	const NsRequest q = {NS_REQUEST(IMPORT),     .inode = m->q.dir,      .path = m->path,
			     .time_ns = m->began_ns, .entries = m->batch,    .n_entries = m->count,
			     .more = more,           .one_name = m->one_name};
	int r = m->count && !m->stand_in && volume_totals(m->volume).unanswered
			? import_date_uploads(m->volume, &q)
			: 0;

	if (!r)
		r = volume_send(m->volume, NULL, q, &reply);
	clear_batch(m);
	/* Otherwise a later listing finds such a directory soon enough. */
	bool is_urgent = m->q.finds_prefixes || freshness_is_set(&volume_spec(m->volume)->freshness);
	for (size_t i = 0; !r && is_urgent && i < reply->n_omitted_directories; i++)
		r = import_deleted_prefix(m->volume, &q, reply->omitted_directories[i]);
	return r || !reply->stale ? r : -ESTALE;
}

static uint32_t type_bits(enum vfs_type type)
{
	return type == VFS_DIR ? S_IFDIR : type == VFS_FILE ? S_IFREG : S_IFLNK;
}

enum marking { UNMARKED, MARKED, MARKED_WITH_PREVIOUS, MARKED_WITH_PREVIOUS_INSIDE };

/* One of those, or -errno. */
static int ask_for_marker(struct volume *v, const char *key)
{
	struct source_writer writer;
	struct source_object found;
	struct err err = {0};

	int r = store_writer(v, &writer, &err);
	if (!r && ((r = source_head(&writer, key, &found, &err)) == -ENOENT || source_is_refusal(r)))
		return UNMARKED;
	if (r)
		return volume_fail(v, "cannot look for the marker of a directory", err_words(&err, r));
	enum previous_place place = store_previous_place(&found);

	if (place == PREVIOUS_INSIDE && ns_format_has(v->format, NS_INNER_COPIES))
		return MARKED_WITH_PREVIOUS_INSIDE;
	return place == PREVIOUS_BESIDE ? MARKED_WITH_PREVIOUS : MARKED;
}

/* The same for the directory @name. */
static int marking_of(struct import *m, const char *name)
{
	CLEANUP(free_str)
	char *path = mem_printf("%.*s" NS_MARKER_PREFIX "%s", (int)m->path_len, m->path, name);
	char key[NS_PATH_MAX + 1];

	if (!path)
		return -ENOMEM;
	if (strlen(path) - m->path_len > NS_NAME_MAX || store_key_of(path, key, NULL) != 0)
		return UNMARKED;
	if (!m->one_name) {
		const struct vfs_record *marker = directory_find(&m->listed, path, strlen(path));

		if (!marker || vfs_record_attr(marker).size)
			return marker ? MARKED_WITH_PREVIOUS : UNMARKED;
		/* Only its tag tells of a copy inside. The listing has shown it, so it counts even if it is gone now. */
		int asked = ns_format_has(m->volume->format, NS_INNER_COPIES) ? ask_for_marker(m->volume, key)
									      : MARKED;
		return asked == UNMARKED ? MARKED : asked;
	}
	/* That shows the keys as the store has them, at one request for each page. */
	return flat_listing_merges(m->q.flat) ? UNMARKED : ask_for_marker(m->volume, key);
}

/* A previous copy is deleted after its marker, so what was listed of it is whole if the marker is still there. Else -ESTALE. */
static int check_previous_copy(struct import *m)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const char *name = m->stand_in ? strstr(m->path, NS_PREVIOUS_PREFIX) : NULL;
	char key[NS_PATH_MAX + 1];

	if (!name)
		return 0;
	const char *rest = name + strlen(NS_PREVIOUS_PREFIX);
	size_t parent_len = (size_t)(name - m->path);
	bool is_inside = *rest == '/' && parent_len;
	CLEANUP(free_str)
	char *path = is_inside ? incomplete_marker_of(m->path, parent_len - 1)
			       : mem_printf("%.*s" NS_MARKER_PREFIX "%.*s", (int)parent_len, m->path,
					    (int)strcspn(rest, "/"), rest);
	int r = path ? store_key_of(path, key, NULL) : -ENOMEM;

	if (r || (r = ask_for_marker(m->volume, key)) != UNMARKED)
		return MIN(r, 0);
	r = volume_send(m->volume, NULL,
			(NsRequest){NS_REQUEST(END_STAND_IN), .inode = m->stand_in, .marker_is_gone = true},
			&reply);
	return r ? r : -ESTALE;
}

/* The target of a link, and extended attributes, need a request anyway. */
static bool shows_rights(const struct vfs_attr *listed)
{
	return (listed->posix.fields & (POSIX_COMPLETE | POSIX_XATTRS)) == POSIX_COMPLETE &&
	       !S_ISLNK(listed->posix.mode);
}

/* For a file that was written again with the same bytes, they follow in a request of their own. */
static void add_rights(struct import *m, const struct vfs_attr *listed, NsInode *n)
{
	const NsInode stored = rights_description(0, &listed->posix);

	if (listed->type != VFS_FILE || listed->source == REPLACES) {
		m->has_new_rights = true;
		return;
	}
	n->described = true;
	n->mode = S_IFREG | (stored.mode & 0777);
	n->uid = stored.uid;
	n->gid = stored.gid;
	n->defaults = stored.defaults;
	n->has_mtime = stored.has_mtime;
	n->mtime = stored.has_mtime ? stored.mtime : n->mtime;
}

/* @listed NULL: the name is gone from the store. */
static int add_to_batch(struct import *m, const char *name, size_t len, const struct vfs_attr *listed)
{
	struct batch_entry *e = &m->entries[m->count];

	(void)snprintf(e->name, sizeof e->name, "%.*s", (int)len, name);
	bool is_directory = listed && listed->type == VFS_DIR;
	if (listed && !is_directory && ns_is_marker(e->name) &&
	    (!m->path_len || strcmp(e->name, NS_ROOT_RIGHTS) != 0))
		return 0;
	if (is_directory && ns_is_in_previous_copy(e->name))
		return 0;
	int marked = is_directory ? marking_of(m, e->name) : UNMARKED;
	if (marked < 0)
		return marked;
	e->inode = (NsInode){NS_INIT(inode), .name = e->name, .hidden = marked != UNMARKED,
			     .previous_is_inside = marked == MARKED_WITH_PREVIOUS_INSIDE,
			     .stands_in = marked >= MARKED_WITH_PREVIOUS &&
					  ns_format_has(m->volume->format, NS_PREVIOUS_COPIES)};
	if (listed) {
		e->object = (NsObject){NS_INIT(object), .size = listed->size,
				       .validator = ns_validator_encode(&listed->validator, e->validator),
				       .written_ns = volume_written_ns(m->volume, listed->mtime_ns)};
		e->inode.object = &e->object;
		e->inode.mode = type_bits(listed->type) | (listed->mode & 0111u);
		e->inode.mtime = listed->mtime_ns;
		if (shows_rights(listed))
			add_rights(m, listed, &e->inode);
		if (listed->target_len &&
		    !(e->inode.target = mem_strndup(listed->target, listed->target_len)))
			return -ENOMEM;
	}
	m->batch[m->count++] = &e->inode;
	m->bytes += larder__ns__inode__get_packed_size(&e->inode);
	return m->count == BATCH_MAX || m->bytes > NAMESPACE_REQUEST_MAX / 2 ? send_batch(m, true) : 0;
}

static bool is_unchanged(const struct volume *v, const NsInode *known, const struct vfs_attr *listed)
{
	bool is_link_object = S_ISLNK(known->mode) && known->object && listed->type == VFS_FILE;

	if ((known->mode & S_IFMT) != type_bits(listed->type) && !is_link_object)
		return false;
	/* A new file may lose its name to the listed object before this import ends. */
	if (listed->type == VFS_DIR || !known->object)
		return listed->type != VFS_FILE;
	if (listed->type == VFS_SYMLINK)
		return known->size == listed->target_len &&
		       memcmp(known->target, listed->target, listed->target_len) == 0;
	const struct validator validator = ns_validator(known->object);
	NsObject same_bytes = *known->object;
	same_bytes.written_ns = volume_written_ns(v, listed->mtime_ns);
	return known->object->size == listed->size && validator_equal(&validator, &listed->validator) &&
	       !(known->whole && ns_is_rewritten(known->object, &same_bytes));
}

/* Empties a directory that the store no longer shows. False if it is still to be uploaded. */
static bool empty_directory(struct import *m, const NsInode *dir)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (volume_send(m->volume, NULL,
			(NsRequest){NS_REQUEST(PROGRESS), .inode = dir->id, .time_ns = INT64_MAX},
			&reply) != 0 ||
	    reply->pending)
		return false;
	return !dir->entries ||
	       import_directory(m->volume, (struct import_request){.flat = m->q.flat, .dir = dir->id}) == 0;
}

/* Returns as import_is_phantom() does. */
static int is_phantom(struct import *m, const struct vfs_attr *listed)
{
	return m->is_by_delimiter && listed->type == VFS_DIR &&
			       (m->has_removals || store_probe_empty_prefixes(m->volume))
		       ? import_is_phantom(m->volume, listed->path, listed->path_len)
		       : 0;
}

/* Finds out, once, whether the listing is empty only because the store hides the directory's keys. */
static int check_hiding(struct import *m)
{
	struct volume *v = m->volume;
	char key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct err err = {0};

	m->path[m->path_len] = '\0';
	if (m->hiding != HIDING_UNKNOWN || m->one_name || m->listed.count ||
	    volume_spec(v)->sources->kind != SOURCE_S3 || store_key_of(m->path, key, NULL) != 0)
		return 0;
	int r = store_writer(v, &writer, &err);
	if (r || (r = source_hides_keys(&writer, key, &err)) < 0)
		return volume_fail(v, "cannot list a directory of the store", err_words(&err, r));
	m->hiding = r ? HIDES_KEYS : HIDES_NOTHING;
	if (r)
		log_write(LOG_WARN, HIDDEN_KEYS_ADVICE, LOG_STR("dataset", node_dataset_name(v->dataset)),
			  LOG_STR("path", m->path), NULL);
	return 0;
}

static int remove_unlisted(struct import *m, const char *name, size_t len)
{
	int r = check_hiding(m);

	if (r || m->hiding != HIDES_KEYS)
		return r ? r : add_to_batch(m, name, len, NULL);
	if (name_is_marked(m->path, m->path_len) ||
	    name_is_marked(name, len)) /* it cannot be asked for singly */
		return 0;
	r = volume_import_entry(m->volume, NULL, m->q.dir, name, m->q.required);
	return MIN(r, 0);
}

static int compare_known(void *import, const NsInode *known)
{
	struct import *m = import;
	size_t len = strnlen(known->name, NS_NAME_MAX);

	memcpy(m->path + m->path_len, known->name, len);
	struct vfs_record *record = (void *)(uintptr_t)directory_find(&m->listed, m->path, m->path_len + len);
	const struct vfs_attr listed = record ? vfs_record_attr(record) : (struct vfs_attr){0};
	/* It may have been imported before the store was known to list such directories. */
	int phantom = record && m->one_name && known->rights_unknown ? is_phantom(m, &listed) : 0;
	if (phantom < 0)
		return phantom;
	if (phantom)
		record = NULL;
	if (record && known->hidden && listed.type == VFS_DIR &&
	    !flat_listing_merges(m->q.flat)) /* its marker may be gone */
		return 0;
	if (record && is_unchanged(m->volume, known, &listed)) {
		m->has_new_rights |= known->rights_unknown && shows_rights(&listed);
		record->source = UNCHANGED;
		return 0;
	}
	if (record)
		record->source = REPLACES;
	bool removable = S_ISDIR(known->mode) ? empty_directory(m, known) : known->object != NULL;
	return removable && !record ? remove_unlisted(m, known->name, len) : 0;
}

static bool refuses_listing(struct volume *v, const char *prefix)
{
	const struct discovery how = import_discovery(v, false);
	CLEANUP(free_str) char *last = NULL;
	struct directory keys = {0};
	int r = discover_keys(&how, &(struct discover_range){prefix, "", true, 1}, &keys, &last,
			      &(struct err){0});

	directory_done(&keys);
	return source_is_refusal(r);
}

/* A directory that the credentials may not list is shown, so that it does not fail the listing of its parent. */
int import_is_phantom(struct volume *v, const char *path, size_t len)
{
	char directory[NS_PATH_MAX + 1], key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct err err = {0};
	bool has_keys = true;

	if (volume_spec(v)->sources[0].kind != SOURCE_S3)
		return 0;
	(void)snprintf(directory, sizeof directory, "%.*s/", (int)len, path);
	if (store_key_of(directory, key, &err) != 0 || store_writer(v, &writer, &err) != 0)
		return 0;
	int r = source_has_keys(&writer, key, &has_keys, &err);
	if (!r)
		return !has_keys;
	(void)snprintf(directory, sizeof directory, "%s/", key);
	return r != -ERR_UNREACHABLE && r != -ECANCELED &&
			       (!source_is_refusal(r) || refuses_listing(v, directory))
		       ? 0
		       : volume_fail(v, "cannot list a directory of the store", err_words(&err, r));
}

static int send_descriptions(struct import *m)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const NsRequest q = {NS_REQUEST(DESCRIBE), .entries = m->batch, .n_entries = m->count,
			     .time_ns = m->began_ns};

	m->count = 0;
	return q.n_entries ? volume_send(m->volume, NULL, q, &reply) : 0;
}

static int describe_known(void *import, const NsInode *known)
{
	struct import *m = import;
	size_t len = strnlen(known->name, NS_NAME_MAX);

	*(char *)mempcpy(m->path + m->path_len, known->name, len) = '\0';
	if (!known->rights_unknown || !S_ISREG(known->mode) || !ns_is_stored_at(known, m->path))
		return 0;
	const struct vfs_record *record = directory_find(&m->listed, m->path, m->path_len + len);
	const struct vfs_attr listed = record ? vfs_record_attr(record) : (struct vfs_attr){0};
	if (!shows_rights(&listed) || !is_unchanged(m->volume, known, &listed))
		return 0;
	m->entries[m->count].inode = rights_description(known->id, &listed.posix);
	m->batch[m->count] = &m->entries[m->count].inode;
	return ++m->count == BATCH_MAX ? send_descriptions(m) : 0;
}

/* Passes on the modes, owners and times that the listing has brought. After a failure, lookups ask the store for them. */
static void describe_listed(struct import *m)
{
	if (m->has_new_rights && each_known_entry(m->volume, m->q.dir, describe_known, m) == 0)
		(void)send_descriptions(m);
	m->count = 0;
	m->path[m->path_len] = '\0';
}

static int send_differences(struct import *m)
{
	int r = m->was_empty ? 0 : each_known_entry(m->volume, m->q.dir, compare_known, m);

	for (size_t i = 0; !r && i < m->listed.count; i++) {
		const struct vfs_attr e = vfs_record_attr(m->listed.items[i].record);
		if (e.source == UNCHANGED || e.path_len <= m->path_len)
			continue;
		r = is_phantom(m, &e);
		r = r ? MIN(r, 0) : add_to_batch(m, e.path + m->path_len, e.path_len - m->path_len, &e);
	}
	if (!r && (r = send_batch(m, false)) == 0)
		describe_listed(m);
	return r;
}

bool import_wants_rights(struct volume *v)
{
	return !volume_spec(v)->write.skips_posix_metadata;
}

struct discovery import_discovery(struct volume *v, bool is_patient)
{
	struct discovery how = {.dataset = v->dataset, .cancel = &v->cancel};
	const struct dataset *spec = node_dataset_current_spec(v->dataset, &how.config);

	if (!is_patient && spec->source_count)
		how.waited_ns = MAX(spec->sources[0].timeout_ns - REFRESH_TIMEOUT_NS, 0);
	return how;
}

/* A caller that has no other way to an answer outlasts an outage. */
static int ask_store(struct import *m, struct discovery how, const char *path, struct err *err)
{
	struct outage outage;
	int r;

	outage_begin(&outage, m->volume);
	how.caller = outage.caller;
	if (is_optional(m->volume, m->q.required) || m->q.has_fallback)
		outage.wait.deadline_ns = 0;
	do {
		directory_done(&m->listed);
		r = (m->q.is_object ? discover_object
		     : m->one_name  ? discover_entry
				    : discover_children)(&how, path, &m->listed, err);
		if ((r == -ERR_UNREACHABLE || r == -ETIMEDOUT) && outage.wait.deadline_ns)
			store_note_failure(m->volume);
	} while (outage_retries(&outage, &r));
	return r;
}

static int list_store(struct import *m)
{
	struct volume *v = m->volume;
	struct discovery how = import_discovery(v, !is_optional(v, m->q.required) && !m->q.has_fallback);
	CLEANUP(free_str)
	char *path =
		m->one_name ? mem_strdup(m->path) : mem_strndup(m->path, m->path_len ? m->path_len - 1 : 0);
	struct err err = {0};

	int64_t began_ns = clock_mono_ns();
	how.entries_max = m->q.entries_max;
	how.keeps_posix_metadata = import_wants_rights(v);
	how.expects_directory = m->q.expects_directory;
	int r = path ? ask_store(m, how, path, &err) : -ENOMEM;
	if (r == -EINTR)
		return r;
	/* MinIO reads a whole directory before it sends the first page, so a large one shows as a timeout. */
	if (r && m->q.has_fallback &&
	    (r == -ERR_UNREACHABLE || clock_mono_ns() - began_ns > REFRESH_TIMEOUT_NS / 4 * 3))
		return -EOVERFLOW;
	for (struct wait w = wait_begin(v, EVENT_NONE, STALL_TIMEOUT_NS);
	     r == -ENOBUFS && m->q.required && wait_next(&w) == 0;) {
		directory_done(&m->listed);
		vfs_live_reclaim();
		if (directory_budget_used() == 0) /* large directories take turns */
			r = discover_children(&how, path, &m->listed, &err);
	}
	int checked = !r || r == -ENOENT ? check_previous_copy(m) : 0;
	if (checked || !r || (r == -EOVERFLOW && m->q.entries_max))
		return checked ? checked : r;
	store_note_failure(v);
	return volume_fail(v, "cannot list a directory of the store", err_words(&err, r));
}

/* Gets the directory, and its first entry from the name @from on. */
static int begin(struct import *m, const char *from, NsReply **ret)
{
	int r = volume_send(m->volume, NULL,
			    (NsRequest){NS_REQUEST(LIST), .inode = m->q.dir, .path = ns_text(from),
					.count = 1, .importing = true, .will_import = m->may_join},
			    ret);

	if (r)
		return r;
	m->began_ns = (*ret)->totals->clock_ns;
	m->is_by_delimiter = true;
	m->stand_in = (*ret)->stand_in;
	m->was_empty = !(*ret)->inode->entries;
	m->has_removals = (*ret)->inode->removed_ns != 0;
	m->path_len = strnlen((*ret)->path, NS_PATH_MAX);
	memcpy(m->path, (*ret)->path, m->path_len);
	return 0;
}

/* A directory whose keys are hidden must not pass for an empty one. Its files can still be opened by name. */
static int check_first_listing(struct import *m)
{
	int r = store_lists_empty_prefixes(m->volume) ? check_hiding(m) : 0;

	if (r || m->hiding != HIDES_KEYS)
		return r;
	return m->q.has_fallback
		       ? -EOVERFLOW
		       : volume_fail(m->volume, "cannot list a directory of the store", HIDDEN_KEYS_ADVICE);
}

/* As begin(), or 1 if another node has imported the directory meanwhile. The masters hold the first reply back until then. */
static int begin_or_join(struct import *m, NsReply **ret)
{
	/* A listing that is under way may be older than spec.freshness allows. */
	m->may_join = !m->q.flat && !freshness_is_set(&volume_spec(m->volume)->freshness);
	int r = begin(m, "", ret);

	m->may_join = false;
	if (r || !(*ret)->other_importer)
		return r;
	int64_t outdated_ns =
		MAX((*ret)->inode->listed_ns, MAX((*ret)->inode->changed_ns, (*ret)->totals->expired_ns));

	*ret = ns_reply_free(*ret);
	r = begin(m, "", ret);
	return r ? r : (*ret)->inode->listed_ns > outdated_ns;
}

static int run_import(struct import *m)
{
	CLEANUP(ns_reply_free) NsReply *start = NULL;

	int r = begin_or_join(m, &start);
	if (r || (m->q.required && start->inode->listed_ns))
		return MIN(r, 0);
	bool is_flat = !m->stand_in &&
		       flat_listing_children(m->q.flat, start, !is_optional(m->volume, m->q.required),
					     &m->listed, &m->began_ns);
	m->is_by_delimiter = !is_flat;
	r = is_flat ? 0 : list_store(m);
	if (!r && !start->inode->listed_ns)
		r = check_first_listing(m);
	if (!r && (r = send_differences(m)) == 0)
		flat_listing_note_import(m->q.flat, m->q.dir, m->path);
	return r;
}

/* Whether an import of @dir is running that started no later than @time_ns. */
static bool is_running(struct volume *v, uint64_t dir, int64_t time_ns)
{
	list_for_each (l, &v->mirror->imports) {
		const struct import *m = LIST_ENTRY(l, struct import, link);
		if (!m->name && m->q.dir == dir && m->started_ns <= time_ns)
			return true;
	}
	return false;
}

/* Starts @m unless another import is running that is recent enough. 1 if it has started; 0 if that one has ended; else -EAGAIN. */
static int try_turn(struct import *m, int64_t outdated_ns)
{
	struct volume *v = m->volume;

	LOCK_GUARD(&v->mirror->lock);
	if (is_running(v, m->q.dir, MAX(outdated_ns, m->started_ns)))
		return -EAGAIN;
	if (m->started_ns)
		return 0;
	m->started_ns = clock_mono_ns();
	if (is_running(v, m->q.dir, m->started_ns))
		return -EAGAIN;
	list_push_back(&v->mirror->imports, &m->link);
	return 1;
}

static void end_turn(struct import *m)
{
	(void)pthread_mutex_lock(&m->volume->mirror->lock);
	list_remove(&m->link);
	(void)pthread_mutex_unlock(&m->volume->mirror->lock);
	wait_signal(m->volume, EVENT_IMPORT);
}

/* 1 if it is the turn of @m; 0 if another thread has imported the directory meanwhile; else -errno. */
static int take_turn(struct import *m)
{
	struct volume *v = m->volume;
	struct wait w = wait_begin(v, EVENT_IMPORT, OUTAGE_TIMEOUT_NS);
	/* A listing that is under way may be older than spec.freshness allows. */
	int64_t outdated_ns = freshness_is_set(&volume_spec(v)->freshness) ? w.began_ns : 0;
	int64_t failed_before = v->mirror->failing_until_ns;
	int r;

	bool outlasts = volume_current_waiter() && dataset_outage_ns(volume_spec(v)) &&
			!is_optional(v, m->q.required);

	for (;;) {
		if ((r = try_turn(m, outdated_ns)) > 0)
			return r;
		if (v->mirror->failing_until_ns != failed_before) {
			if (!outlasts || clock_mono_ns() - w.began_ns >= DATASET_OUTAGE_NS)
				return -EIO;
			if (!r) { /* it asks the store itself */
				m->started_ns = 0;
				continue;
			}
		}
		if (!r || (r = wait_next(&w)) != 0)
			return r == -ETIMEDOUT ? -EIO : r;
	}
}

static int import_directory(struct volume *v, struct import_request q)
{
	if (is_optional(v, q.required) && store_is_failing(v))
		return -EIO;
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct import));
	struct import *m = memory;
	if (!m)
		return -ENOMEM;
	m->volume = v;
	m->q = q;
	int r = take_turn(m);

	if (r <= 0)
		return r;
	r = run_import(m);
	if (r == -EINTR) /* those who have joined it must not take it for done */
		store_note_failure(v);
	clear_batch(m);
	directory_done(&m->listed);
	end_turn(m);
	return r == -ESTALE || r == -ENOENT ? 0 : r; /* it was renamed or removed; the caller asks again */
}

int volume_import_small(struct volume *v, uint64_t dir, bool required, size_t entries_max)
{
	return import_directory(
		v, (struct import_request){.dir = dir, .entries_max = entries_max, .required = required});
}

int volume_import(struct volume *v, uint64_t dir, bool required)
{
	return volume_import_small(v, dir, required, 0);
}

static bool was_too_large(struct volume *v, uint64_t dir)
{
	LOCK_GUARD(&v->mirror->lock);
	return clock_mono_ns() < record_of(v, dir)->large_until_ns;
}

int volume_import_ahead(struct volume *v, struct flat_listing *flat, const NsInode *dir, size_t entries_max)
{
	if (was_too_large(v, dir->id) || dir->entries > entries_max)
		return -EOVERFLOW;
	return import_directory(v, (struct import_request){.flat = flat,
							   .dir = dir->id,
							   .entries_max = entries_max,
							   .required = !dir->listed_ns,
							   .has_fallback = true});
}

int volume_import_for_listing(struct volume *v, struct flat_listing *flat, const NsReply *asked)
{
	uint64_t dir = asked->imports[0];
	bool required = asked->error == EAGAIN;
	size_t limit = required ? VOLUME_IMPORTED_MAX : LISTED_UNASKED_MAX;

	if (!required && flat_listing_has_imported(flat, dir))
		return 0;
	if (!dataset_store_of(volume_spec(v)->sources[0].kind)->seekable)
		return volume_import(v, dir, required);
	if (was_too_large(v, dir) || (asked->inode && asked->inode->entries > limit))
		return -EOVERFLOW;
	int r = import_directory(
		v, (struct import_request){
			   .flat = flat, .dir = dir, .entries_max = limit, .required = required});
	LOCK_GUARD(&v->mirror->lock);
	if (r == -EOVERFLOW)
		record_of(v, dir)->large_until_ns = clock_mono_ns() + LARGE_NS;
	return r;
}

/* ---- single names ---- */

/* In Cloud Storage with a hierarchical namespace, an empty folder is neither an object nor a prefix of one. */
static int add_empty_folder(struct import *m)
{
	char key[NS_PATH_MAX + 1];
	struct source_writer writer;
	struct err err = {0};
	bool exists = false;

	if (volume_spec(m->volume)->sources[0].kind != SOURCE_GCS || store_key_of(m->path, key, &err) != 0)
		return 0;
	int r = store_writer(m->volume, &writer, &err);
	if (!r && (r = source_discover(&writer, &err)) == 0 &&
	    source_capabilities(writer.source) & SOURCE_HAS_DIRECTORIES)
		r = source_has_keys(&writer, key, &exists, &err);
	if (r)
		return volume_fail(m->volume, "cannot look for a folder in the store", err_words(&err, r));
	if (!exists)
		return 0;
	r = directory_add(&m->listed,
			  &(struct vfs_attr){.type = VFS_DIR, .path = m->path, .path_len = strlen(m->path)});
	return r ? r : directory_merge(&m->listed);
}

/* As begin(), with the entry @name first if there is one. A directory sorts as "name/", behind a sibling such as "name-1". */
static int begin_at_name(struct import *m, const char *name, NsReply **ret)
{
	char as_directory[NS_NAME_MAX + 2];
	int r = begin(m, name, ret);
	const char *rest = !r && (*ret)->n_entries ? text_after((*ret)->entries[0]->name, name) : NULL;

	if (!rest || !*rest || (uint8_t)*rest > '/')
		return r;
	*ret = ns_reply_free(*ret);
	(void)snprintf(as_directory, sizeof as_directory, "%.*s/", (int)NS_NAME_MAX, name);
	return begin(m, as_directory, ret);
}

/* -EOPNOTSUPP for a name that stands for another in the store. */
static int run_name_import(struct import *m, const char *name)
{
	CLEANUP(ns_reply_free) NsReply *start = NULL;
	size_t len = strnlen(name, NS_NAME_MAX);

	int r = begin_at_name(m, name, &start);
	if (r)
		return r;
	memcpy(m->path + m->path_len, name, len);
	if (name_is_marked(m->path, m->path_len + len))
		return -EOPNOTSUPP;
	const NsInode *known =
		start->n_entries && strcmp(start->entries[0]->name, name) == 0 ? start->entries[0] : NULL;
	if (m->path_len + len >= NS_PATH_MAX || (m->q.is_object && known && S_ISDIR(known->mode)))
		return 0;
	if (!m->stand_in && flat_listing_entry(m->q.flat, start, m->path, &m->listed, &m->began_ns))
		m->is_by_delimiter = false;
	else if ((r = list_store(m)) != 0 ||
		 (!m->listed.count && (m->q.is_object || (r = add_empty_folder(m)) != 0)))
		return r;
	if (known)
		r = compare_known(m, known);
	const struct vfs_record *record = r ? NULL : directory_find(&m->listed, m->path, m->path_len + len);
	const struct vfs_attr found = record ? vfs_record_attr(record) : (struct vfs_attr){0};
	if (record && found.source != UNCHANGED) {
		r = is_phantom(m, &found);
		r = r ? MIN(r, 0) : add_to_batch(m, name, len, &found);
	}
	return r || !m->count ? r : send_batch(m, false);
}

static int import_entry(struct volume *v, struct import_request q, const char *name)
{
	if (is_optional(v, q.required) && store_is_failing(v))
		return -EIO;
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct import));
	struct import *m = memory;
	if (!m)
		return -ENOMEM;
	m->volume = v;
	m->q = q;
	m->one_name = true;
	m->name = name;
	m->started_ns = clock_mono_ns();
	(void)pthread_mutex_lock(&v->mirror->lock);
	list_push_back(&v->mirror->imports, &m->link);
	(void)pthread_mutex_unlock(&v->mirror->lock);
	int r = run_name_import(m, name);
	end_turn(m);
	if (r == -ESTALE)
		flat_listing_expire(q.flat);
	clear_batch(m);
	directory_done(&m->listed);
	return r == -EOPNOTSUPP               ? volume_import(v, q.dir, q.required)
	       : r == -ESTALE || r == -ENOENT ? 0
	       : r                            ? r
					      : 1;
}

int volume_import_entry(struct volume *v, struct flat_listing *flat, uint64_t dir, const char *name,
			bool required)
{
	return import_entry(v, (struct import_request){.flat = flat, .dir = dir, .required = required}, name);
}

int volume_import_removed(struct volume *v, uint64_t dir, const char *name)
{
	return import_entry(v, (struct import_request){.dir = dir, .required = true, .finds_prefixes = true},
			    name);
}

int volume_import_object(struct volume *v, uint64_t dir, const char *name)
{
	return import_entry(v, (struct import_request){.dir = dir, .is_object = true, .has_fallback = true},
			    name);
}

/* An import that is slow holds up nobody else. */
static bool is_about_to_come(struct volume *v, const NsReply *asked, int64_t asked_ns)
{
	LOCK_GUARD(&v->mirror->lock);
	list_for_each (l, &v->mirror->imports) {
		const struct import *m = LIST_ENTRY(l, struct import, link);
		if (m->q.dir == asked->imports[0] && m->started_ns <= asked_ns &&
		    m->started_ns > asked_ns - IMPORT_JOIN_NS &&
		    (!m->name || strcmp(m->name, asked->import_name) == 0))
			return true;
	}
	return false;
}

bool volume_join_import(struct volume *v, const NsReply *asked)
{
	struct wait w = wait_begin(v, EVENT_IMPORT, IMPORT_JOIN_NS);
	bool has_waited = false;

	while (is_about_to_come(v, asked, w.began_ns) && wait_next(&w) == 0)
		has_waited = true;
	return has_waited;
}

/* How large a listing of the directory may be now, or 0. Listings then never cost much more than the single names before them.
 * A writer does not wait for its third name, since a listed directory takes new files also while the store is away. */
static size_t affordable_entries(struct volume *v, const NsReply *asked, bool writes)
{
	bool was_listed = asked->import_entries != UINT64_MAX;

	LOCK_GUARD(&v->mirror->lock);
	struct directory_record *m = record_of(v, asked->imports[0]);

	m->names = MAX(m->names + 1, writes || was_listed ? NAMES_BEFORE_LIST + 1 : 0);
	size_t limit = MIN(m->names * ENTRIES_PER_NAME, LISTED_UNASKED_MAX);
	if (m->names <= NAMES_BEFORE_LIST || limit < 4 * m->listed_max ||
	    (was_listed && asked->import_entries >= limit))
		return 0;
	return m->listed_max = limit;
}

int volume_import_name(struct volume *v, struct flat_listing *flat, const NsRequest *q, const NsReply *asked)
{
	uint64_t dir = asked->imports[0], found;
	bool required = asked->error == EAGAIN;

	if (!required && !flat && asked->import_entries <= REVALIDATED_ENTRIES_MAX && revalidate_from(v, dir))
		return 0;
	size_t limit = flat_listing_merges(flat) ? 0 : affordable_entries(v, asked, ns_is_mutation(q));
	const struct import_request whole = {.flat = flat,
					     .dir = dir,
					     .entries_max = limit,
					     .required = required,
					     .has_fallback = required};
	int r = limit ? import_directory(v, whole) : -EOVERFLOW;

	if (r != -EOVERFLOW) {
		LOCK_GUARD(&v->mirror->lock);
		struct directory_record *d = record_of(v, dir);

		d->names = d->listed_max = 0;
		return r;
	}
	if (required && lease_cache_name(volume_cache(v), dir, asked->import_name, &found) &&
	    (!found || ns_is_mutation(q)))
		return 1;
	const char *last = q->op == NS_OP(LOOKUP) && q->path ? strrchr(q->path, '/') : NULL;
	return import_entry(v,
			    (struct import_request){
				    .flat = flat,
				    .dir = dir,
				    .required = required,
				    .expects_directory = last && strcmp(last + 1, asked->import_name) != 0},
			    asked->import_name);
}
