#include "cache-node/sync/sync.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/sync/answer.h"
#include "cache-node/sync/listed_snapshot.h"
#include "cache-node/sync/fanout.h"
#include "cache-node/sync/filter.h"
#include "cache-node/sync/incomplete.h"
#include "cache-node/sync/listed_commit.h"
#include "cache-node/sync/listed_versions.h"
#include "cache-node/sync/look.h"
#include "cache-node/sync/publish.h"
#include "cache-node/sync/put_ahead.h"
#include "cache-node/sync/query.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/stores.h"
#include "common/manifest/key.h"
#include "common/manifest/name.h"
#include "common/source/contact.h"
#include "common/source/link_object.h"

#define PAGE_TIMEOUT_NS (30 * NS_PER_S) /* a page of a listing, with its retries */
#define AHEAD_MAX_NS    (30 * NS_PER_S) /* an object that is dated further ahead is not being uploaded */
#define KEYS_PER_PAGE   1000u
#define KEYS_LISTED_MIN 16u /* so many changed keys are listed singly even in a small dataset */

/* What the listing of a Hugging Face source has found. */
struct hub_listing {
	bool has_files, has_new_content;
	bool is_unchanged; /* the previous version has that commit in full, so no tree was requested */
};

/* A tree while it is built. */
struct build {
	const struct sync_request *request;
	struct manifest_builder *builder;
	struct sync_scope scope;   /* what is listed; all: count 0 */
	bool whole;                /* else of a part */
	struct changed_keys *keys; /* that part, if it is not the scope */
	struct manifest *before;
	struct scope_root *roots;
	size_t root_count;
	struct dataset_list *unmatched; /* of the result */
	struct hub_listing *hub;        /* one for each source */
	struct incomplete *incomplete;
	struct listing_changes *changes; /* of the result */
	int64_t began_ns;                /* by the wall clock */
};

/* One listing on its way: its pages come on the source's thread, the caller waits. */
struct listing {
	const struct build *build;
	const struct dataset_source *source;
	struct sync_filter filter;
	uint16_t index;
	uint64_t found;   /* entries that were taken */
	uint64_t listed;  /* those and the others, before the ones at hand */
	int64_t skew_ns;  /* from the node's clock to the store's */
	char *path;       /* where the entry at hand is shown: begins with the mount path */
	size_t mount_len; /* its length, with the "/" at its end unless it is the root's */
	struct link_candidates links;
	char offered[MANIFEST_PATH_MAX + 1]; /* the directory whose mode was last asked for, with its slash */
	struct answer answer;
	struct err err; /* answer.lock */
};

#define PATH_ROOM (MANIFEST_PATH_MAX + 1 + SOURCE_KEY_MAX + 1) /* also for what is too long to be shown */

/* The mount path as it is shown, without slashes at its ends: @ret has MANIFEST_PATH_MAX + 1 bytes. 0 or -ENAMETOOLONG. */
static int shown_mount(const struct dataset_source *s, char *ret, size_t *ret_len)
{
	const char *mount = s->mount_path + 1; /* "" for "/" */

	*ret_len = 0;
	ret[0] = 0;
	return *mount ? name_of_key(mount, strlen(mount), false, ret, ret_len) : 0;
}

/* The path of an entry of the listing, borrowed from @name or @l. False: it has none; then that is what the source calls it. */
static bool place(struct listing *l, const char *name, size_t name_len, const char **ret, size_t *ret_len)
{
	if (l->mount_len == 0 && name_len <= MANIFEST_PATH_MAX && name_is_plain(name, name_len)) {
		*ret = name;
		*ret_len = name_len;
		return true;
	}
	int r = name_of_key(name, name_len, false, l->path + l->mount_len, ret_len);

	*ret = l->path;
	*ret_len += r == 0 ? l->mount_len : 0;
	if (r == 0 && *ret_len <= MANIFEST_PATH_MAX)
		return true;
	memcpy(l->path + l->mount_len, name, name_len);
	*ret_len = l->mount_len + name_len;
	return false;
}

/* A marker of the folder without a name, the key "/", is the one entry without a name of its own. */
static bool has_name(const struct listing *l, const struct source_entry *e, size_t len)
{
	return len > 0 || (e->type == SOURCE_TYPE_DIR && dataset_store_of(l->source->kind)->flat);
}

/* The Hub lists every file with the time of the commit. A file keeps its mtime for as long as it keeps its content. */
static int64_t mtime_in_repository(const struct build *b, const struct manifest_entry *e)
{
	struct manifest_found old;
	bool is_known = b->before && manifest_lookup(b->before, e->path, e->path_len, &old) == 0;

	b->hub[e->source].has_files = true;
	if (is_known && validator_equal(&old.e.validator, &e->validator))
		return old.e.mtime_ns;
	b->hub[e->source].has_new_content = true;
	return is_known && e->mtime_ns == old.e.mtime_ns ? e->mtime_ns + NS_PER_S : e->mtime_ns;
}

/* The earlier commit stays while it has all of the content, so that a commit to other paths makes no new version. */
static int record_commit(const struct build *b, size_t index, struct err *err)
{
	const struct sync_request *q = b->request;
	struct hf_commit commit = {""};

	if (q->dataset->sources[index].kind != SOURCE_HF ||
	    (b->whole && !b->hub[index].has_files && !b->hub[index].is_unchanged))
		return 0;
	if (b->before && !b->hub[index].has_new_content &&
	    q->lease->newest.config == dataset_config_hash(q->dataset))
		commit = listed_commit_get(b->before, q->dataset, index);
	if (!*commit.id && b->hub[index].has_files)
		commit = hf_listed_commit(q->sources[index]);
	return listed_commit_add(b->builder, q->dataset, index, &commit, err);
}

/* The stored mode of a directory protects the files below it, also if only those match `include`. */
static bool takes_entry(struct listing *l, const struct source_entry *e, const char *name, size_t len)
{
	return dataset_source_takes(l->source, name, len) ||
	       (e->type == SOURCE_TYPE_DIR && l->build->request->dataset->access.stored_modes &&
		!sync_filter_skips_directory(&l->filter, name, len));
}

/* A marker counts even if the filters or the part leave it out. */
static void note_marker(struct listing *l, const char *name, size_t name_len)
{
	const char *path;
	size_t len;

	if (incomplete_is_marker(name, name_len) && place(l, name, name_len, &path, &len))
		incomplete_add_marked(&l->build->incomplete->paths[l->index], path, len);
}

static int add_entry(struct listing *l, const struct source_entry *e, struct err *err)
{
	static const enum manifest_type types[] = {[SOURCE_TYPE_FILE] = MANIFEST_FILE,
						   [SOURCE_TYPE_DIR] = MANIFEST_DIR,
						   [SOURCE_TYPE_SYMLINK] = MANIFEST_SYMLINK};

	const char *name = e->path ? e->path : e->key, *path;
	size_t name_len = e->path ? e->path_len : e->key_len, len;

	if (!has_name(l, e, name_len) || incomplete_is_in_copy(name, name_len, e->type == SOURCE_TYPE_DIR))
		return 0;
	if (e->type == SOURCE_TYPE_FILE)
		note_marker(l, name, name_len);
	if (e->type == SOURCE_TYPE_DIR ? !takes_entry(l, e, name, name_len)
				       : !sync_filter_takes_file(&l->filter, name, name_len))
		return 0;
	bool shown = place(l, name, name_len, &path, &len);
	if (e->type != SOURCE_TYPE_DIR && !sync_scope_has(&l->build->scope, path, len))
		return 0;
	l->found++;
	bool is_first_page = l->listed < KEYS_PER_PAGE && dataset_store_of(l->source->kind)->flat;
	if (!l->build->incomplete->before && e->type != SOURCE_TYPE_DIR)
		listing_changes_add_age(l->build->changes, e->mtime_ns, l->build->began_ns + l->skew_ns);
	if (!l->build->keys &&
	    incomplete_is_late(e->mtime_ns, l->build->began_ns + l->skew_ns, is_first_page) &&
	    e->mtime_ns - l->skew_ns <= clock_wall_ns() + AHEAD_MAX_NS)
		incomplete_add_late(l->build->incomplete, l->index, e->key, e->key_len);
	if (!shown)
		return manifest_builder_leave_out(l->build->builder, path, len, l->index, err);
	if (e->type == SOURCE_TYPE_FILE)
		atomic_fetch_add(&l->build->request->progress->bytes, e->size);
	bool own_key = len != e->key_len || (path != e->key && memcmp(path, e->key, len) != 0);
	struct manifest_entry m = {
		.type = types[e->type],
		.mode = (uint16_t)(e->mode & 07777),
		.source = l->index,
		.size = e->type == SOURCE_TYPE_FILE ? e->size : 0,
		.mtime_ns = e->mtime_ns,
		.validator = e->type == SOURCE_TYPE_FILE ? e->validator : (struct validator){0},
		.etag = e->etag,
		.path = path,
		.path_len = len,
		.key = own_key ? e->key : NULL,
		.key_len = own_key ? e->key_len : 0,
		.target = e->target,
		.target_len = e->target_len,
	};
	if (l->source->kind == SOURCE_HF || l->source->kind == SOURCE_OCI)
		m.mtime_ns = mtime_in_repository(l->build, &m);
	return manifest_builder_add(l->build->builder, &m, err);
}

/* Hadoop's S3 clients and EMR mark the directory "a" by an empty object "a_$folder$". It is shown as that directory. */
static int add_listed(struct listing *l, const struct source_entry *e, struct err *err)
{
	static const char suffix[] = HADOOP_MARKER_SUFFIX;
	const size_t n = sizeof suffix - 1;
	struct source_entry directory = {.type = SOURCE_TYPE_DIR, .key = e->path ? e->path : e->key};
	size_t len = e->path ? e->path_len : e->key_len;

	if (e->size || e->type != SOURCE_TYPE_FILE || l->source->kind == SOURCE_FILE ||
	    l->source->kind == SOURCE_PVC || len < n || memcmp(directory.key + len - n, suffix, n) != 0)
		return add_entry(l, e, err);
	len -= n;
	directory.key_len = len - (len && directory.key[len - 1] == '/');
	return directory.key_len ? add_entry(l, &directory, err) : 0;
}

/* A store on a file system lists only empty directories, although the others have metadata too. */
static int offer_parents(struct listing *l, const struct source_entry *e)
{
	size_t len = MIN(e->key_len, sizeof l->offered - 2);
	int r = 0;

	for (size_t i = 1; r >= 0 && i <= len; i++) {
		bool ends_directory = i < len ? e->key[i] == '/' : e->type == SOURCE_TYPE_DIR;
		if (!ends_directory || (strncmp(l->offered, e->key, i) == 0 && l->offered[i] == '/'))
			continue;
		memcpy(mempcpy(l->offered, e->key, i), "/", 2);
		if (i < len)
			r = link_candidates_offer(
				&l->links, l->build->request->sources[l->index],
				&(struct source_entry){.type = SOURCE_TYPE_DIR, .key = e->key, .key_len = i});
	}
	return MIN(r, 0);
}

/* What may be a link, or have a stored mode, is added once the store has been asked about it. */
static int add_or_defer(struct listing *l, const struct source_entry *e, struct err *err)
{
	bool may_defer = !l->build->request->dataset->access.skips_links &&
			 (e->size <= LINK_TARGET_MAX || l->links.wants_modes) &&
			 takes_entry(l, e, e->key, e->key_len);
	int r = may_defer && l->links.wants_modes ? offer_parents(l, e) : 0;

	if (!r && may_defer)
		r = link_candidates_offer(&l->links, l->build->request->sources[l->index], e);
	if (r == -E2BIG)
		return err_set(err, r, TOO_MANY_MODES);
	return r ? MIN(r, 0) : add_listed(l, e, err);
}

static int add_resolved(void *listing, const struct source_entry *e)
{
	struct listing *l = listing;

	if (e->type == SOURCE_TYPE_DIR && !e->mode &&
	    !e->mtime_ns) /* a parent without a marker stays implied */
		return 0;
	return add_listed(l, e, &l->err);
}

static int add_earlier(void *listing, const struct source_entry *e)
{
	struct listing *l = listing;
	struct manifest_entry old = {.source = l->index};

	atomic_fetch_add(&l->build->request->progress->objects, 1);
	if (listed_versions_is_final(l->build->request, l->build->before, l->index) &&
	    !(place(l, e->key, e->key_len, &old.path, &old.path_len) &&
	      listed_versions_repins(l->build->before, &old, e)))
		return 0;
	if (!e->path || e->path_len)
		return l->source->at ? add_listed(l, e, &l->err) : add_entry(l, e, &l->err);
	const struct manifest_entry top = {.type = MANIFEST_DIR,
					   .mode = (uint16_t)e->mode,
					   .source = l->index,
					   .path = l->path,
					   .path_len = l->mount_len - (l->mount_len > 0)};
	return manifest_builder_add(l->build->builder, &top, &l->err);
}

static bool is_skipped(void *ctx, const char *path, size_t len)
{
	struct listing *l = ctx;

	return sync_filter_skips_directory(&l->filter, path, len);
}

static bool is_wanted(void *ctx, const char *path, size_t len)
{
	struct listing *l = ctx;

	if (incomplete_is_marker(path, len))
		return true;
	if (!sync_filter_takes_file(&l->filter, path, len))
		return false;
	const char *shown;
	size_t shown_len;
	(void)place(l, path, len, &shown, &shown_len);
	return sync_scope_has(&l->build->scope, shown, shown_len);
}

static bool had_files(void *ctx, const char *name, size_t len)
{
	struct listing *l = ctx;
	struct manifest *before = l->build->incomplete->before;
	const char *path = l->path;
	size_t path_len = l->mount_len - (l->mount_len > 0);

	return before && (!len || place(l, name, len, &path, &path_len)) &&
	       changes_had_files(before, l->index, path, path_len);
}

/* A commit never changes. */
static bool has_listed_commit(void *ctx)
{
	const struct listing *l = ctx;
	const struct sync_request *q = l->build->request;

	return l->build->hub[l->index].is_unchanged =
		       l->build->whole && l->build->incomplete->before && q->conflicts &&
		       hash256_compare(&q->commits->root, &q->lease->newest.root) == 0 &&
		       q->commits->config == q->lease->newest.config &&
		       q->commits->hashes[l->index] == listed_commit_hash(q->sources[l->index]);
}

static int on_entries(void *ctx, const struct source_entry *entries, size_t count)
{
	struct listing *l = ctx;
	struct err err = {0};

	if (cancel_is_requested(l->build->request->cancel))
		return -ECANCELED;
	l->skew_ns = source_skew_ns(l->build->request->sources[l->index]);
	for (size_t i = 0; i < count; i++) {
		int r = add_or_defer(l, &entries[i], &err);
		if (r) {
			(void)pthread_mutex_lock(&l->answer.lock);
			l->err = err;
			(void)pthread_mutex_unlock(&l->answer.lock);
			return r;
		}
	}
	l->listed += count;
	atomic_fetch_add(&l->build->request->progress->objects, count);
	return 0;
}

static void on_done(void *ctx, int status, const struct err *err)
{
	struct listing *l = ctx;

	(void)pthread_mutex_lock(&l->answer.lock);
	if (status && !l->err.code && err)
		l->err = *err;
	answer_came(&l->answer, status);
	(void)pthread_mutex_unlock(&l->answer.lock);
}

/* Lists what lies below @prefix of a source ("" or with a slash at its end). What was taken in *ret_found. */
static int list_prefix(const struct build *b, size_t index, const char *prefix, uint64_t *ret_found,
		       struct err *err)
{
	const struct sync_request *q = b->request;
	struct listing l = {.build = b, .source = &q->dataset->sources[index], .index = (uint16_t)index};
	struct source_list_request request = {.prefix = prefix,
					      .deadline_ns = MAX(PAGE_TIMEOUT_NS, l.source->timeout_ns),
					      .patient = true,
					      .wanted = is_wanted,
					      .skips = is_skipped,
					      .had_files = had_files,
					      .has_enough =
						      l.source->kind == SOURCE_HF ? has_listed_commit : NULL,
					      .entries = on_entries,
					      .done = on_done,
					      .ctx = &l};
	CLEANUP(free_str) char *path = mem_alloc(PATH_ROOM);
	struct source_op *op;

	if (!path)
		return err_set(err, -ENOMEM, "out of memory");
	l.path = path;
	l.filter.source = l.source;
	int r = shown_mount(l.source, path, &l.mount_len);
	if (r)
		return err_set(err, r, "the mount path is too long");
	if (l.mount_len)
		path[l.mount_len++] = '/';
	answer_init(&l.answer);
	const struct dataset_store *store = dataset_store_of(l.source->kind);
	struct err why = {0};
	l.links.wants_modes = store->flat && q->dataset->access.stored_modes;
	if (l.source->snapshot)
		r = listed_snapshot_each(q, index, (struct source_visitor){add_earlier, &l}, &why);
	else if (l.source->at)
		r = listed_versions_each(q, index, listed_versions_is_final(q, b->before, index),
					 (struct source_visitor){add_earlier, &l}, b->unmatched, &why);
	else if (store->flat)
		r = fanout_list(&(struct fanout_request){q->sources[index], &request, b->keys,
							 store->seekable, q->cancel},
				&why);
	else if ((r = source_list(q->sources[index], &request, &op)) == 0)
		r = answer_wait(&l.answer, op, q->cancel, INT64_MAX);
	if (!r)
		r = link_candidates_resolve(&l.links,
					    &(struct source_writer){.source = q->sources[index],
								    .cancel = &q->cancel->is_cancelled},
					    add_resolved, &l, &why);
	link_candidates_done(&l.links);
	if (r)
		(void)err_set(err, r, "%s", err_words(l.err.code ? &l.err : &why, r));
	answer_over(&l.answer);
	if (!r && b->whole && !b->hub[index].is_unchanged && !listed_versions_is_final(q, b->before, index))
		sync_filter_report(&l.filter, index, b->unmatched);
	*ret_found = l.found;
	return r;
}

/* ---- parts ---- */

/* The prefix under which a source has the folder @path below its root, "" for that, into @ret. 0, or -ENOENT: it can have
 * nothing there. */
static int prefix_of(const struct dataset_source *s, const char *path, size_t len,
		     char ret[MANIFEST_PATH_MAX + 2])
{
	size_t key_len = 0;
	bool beside = false;
	int r = len ? name_to_key(path, len, ret, &key_len, &beside) : 0;

	/* What is a file system itself, or is read like one, has no other names than those. */
	if (r || beside || (!dataset_store_of(s->kind)->flat && !manifest_path_valid(ret, key_len)))
		return -ENOENT;
	if (len)
		ret[key_len++] = '/';
	ret[key_len] = 0;
	return 0;
}

/* A root of the part, as it was listed of one source. */
struct listed_root {
	char *path;   /* of the tree; NULL: nothing was listed */
	bool with_it; /* what has the root's own name is known too: a file that was not listed is not there */
};

/* The file that the version before has of a source at @path, or beside the folder there. 0, -ENOENT, as manifest_lookup(). */
static int file_before(const struct build *b, size_t index, const char *path, size_t len,
		       struct manifest_found *ret)
{
	char beside[MANIFEST_PATH_MAX + 1];
	size_t beside_len;
	int r = manifest_lookup(b->before, path, len, ret);

	if (r == 0 && ret->e.type == MANIFEST_DIR)
		r = name_beside_folder(path, len, beside, &beside_len) == 0
			    ? manifest_lookup(b->before, beside, beside_len, ret)
			    : -ENOENT;
	return r == 0 && (ret->e.source != index || ret->e.type == MANIFEST_DIR) ? -ENOENT : r;
}

enum beside {
	BESIDE_NONE,  /* there is none */
	BESIDE_KEPT,  /* as in the version before */
	BESIDE_LISTED /* only a listing of the folder above tells */
};

/* What there is of the name of a folder that was found, which a listing of the folder does not show. @path is the folder, as it is
 * in the tree; @skip bytes of it are the source's mount path. */
static enum beside look_beside(const struct build *b, size_t index, const char *path, size_t len, size_t skip)
{
	const struct dataset_source *source = &b->request->dataset->sources[index];
	char key[MANIFEST_PATH_MAX + 2];
	struct manifest_found f = {0};
	int had = file_before(b, index, path, len, &f);

	/* One name is one thing in a file system. A web server answers for a folder with a page, and a list file is read whole for
	 * any part of it. */

	if (source->kind == SOURCE_HTTP)
		return had == -ENOENT && source->http.index != SOURCE_INDEX_LIST ? BESIDE_NONE
										 : BESIDE_LISTED;
	if (!dataset_store_of(source->kind)->flat)
		return BESIDE_NONE;
	if ((had && had != -ENOENT) || prefix_of(source, path + skip, len - skip, key))
		return BESIDE_LISTED;
	key[strlen(key) - 1] = 0; /* the slash */
	bool same = false;
	int r = look_same(b->request->sources[index], key, had ? NULL : &f.e, b->request->cancel, &same);
	if (r == -ENOENT && had)
		return BESIDE_NONE;
	return r == 0 && same ? BESIDE_KEPT : BESIDE_LISTED;
}

/* Asks for the markers of the directory with the first @len bytes of @key, and of those above it from the byte @from on. A
 * listing of the directory shows none of them. A store that refuses to tell, as to credentials for one prefix, has none. */
static int look_for_markers(const struct build *b, size_t index, const char *key, size_t from, size_t len,
			    struct err *err)
{
	const struct sync_request *q = b->request;
	CLEANUP(free_str) char *path = mem_alloc(PATH_ROOM);
	struct listing l = {.build = b, .index = (uint16_t)index, .path = path};
	const enum source_kind kind = q->dataset->sources[index].kind;
	bool same, asks = dataset_store_of(kind)->flat || kind == SOURCE_FILE || kind == SOURCE_PVC;

	if (!path || shown_mount(&q->dataset->sources[index], path, &l.mount_len) != 0)
		return err_set(err, -ENOMEM, "out of memory");
	if (l.mount_len)
		path[l.mount_len++] = '/';
	for (size_t end = from + 1; end <= len && asks; end++) {
		if (end < len && key[end] != '/')
			continue;
		CLEANUP(free_str) char *marker = incomplete_marker_of(key, end);
		int r = marker ? look_same(q->sources[index], marker, NULL, q->cancel, &same) : -ENOMEM;
		if (!r)
			note_marker(&l, marker, strlen(marker));
		else if (r != -ENOENT && r != -EACCES && r != -EINVAL && r != -ENAMETOOLONG &&
			 r != -ERR_CORRUPT)
			return err_set(err, r, "looking for the marker of %.*s: %s",
				       (int)MIN(end, (size_t)300), key, err_text(r));
	}
	return 0;
}

/* Lists a part of a source. @root lies below the source's mount path, which is @skip bytes of it. A folder that is not there may be
 * one of the store's that went, or no folder: then the one above it tells, and so it does where the store may have an object of the
 * folder's name. @ret_len: the root that was listed, as that much of @root; @ret_with_it: as in struct listed_root. */
static int list_below(const struct build *b, size_t index, const struct scope_root *root, size_t skip,
		      size_t *ret_len, bool *ret_with_it, struct err *err)
{
	const char *rel = root->path + skip;
	size_t len = root->len - skip;
	bool literal = root->literal;
	char prefix[MANIFEST_PATH_MAX + 2];
	uint64_t found;
	int r;

	*ret_with_it = false;
	for (;; len = scope_parent(rel, len)) {
		r = prefix_of(&b->request->dataset->sources[index], rel, len, prefix);
		if (!r)
			r = list_prefix(b, index, prefix, &found, err);
		bool absent = r == -ENOENT || r == -ENOTDIR || (r == 0 && !found && literal);
		if (len == 0 || (r && !absent))
			break;
		if (!absent && literal) {
			enum beside beside = look_beside(b, index, root->path, skip + len, skip);
			*ret_with_it = beside == BESIDE_NONE;
			absent = beside == BESIDE_LISTED;
		}
		if (!absent)
			break;
		literal = false; /* once: the object itself stands beside, not further up */
	}
	*ret_len = len;
	return r || !len ? r : look_for_markers(b, index, prefix, 0, strlen(prefix) - 1, err);
}

/* Whether a root of the part is one that the source can have something at. */
static bool can_have(const struct dataset_source *s, const char *rel, size_t len)
{
	char prefix[MANIFEST_PATH_MAX + 2];

	return prefix_of(s, rel, len, prefix) == 0;
}

/* One root of the part, as far as it concerns the source. */
static int list_root(const struct build *b, size_t index, const struct scope_root *root,
		     struct listed_root *ret, struct err *err)
{
	const struct dataset_source *source = &b->request->dataset->sources[index];
	char mount[MANIFEST_PATH_MAX + 1];
	size_t at, below;
	uint64_t found;
	int r = shown_mount(source, mount, &at);

	if (r || root->len > MANIFEST_PATH_MAX)
		return err_set(err, -ENAMETOOLONG, "a path of %zu bytes", root->len);
	size_t skip = at ? at + 1 : 0;
	if (scope_is_below(mount, at, root->path, root->len, true)) {
		r = list_prefix(b, index, "", &found, err);
		ret->path = mem_strdup(mount);
	} else if (scope_is_below(root->path, root->len, mount, at, false) &&
		   can_have(source, root->path + skip, root->len - skip)) {
		r = list_below(b, index, root, skip, &below, &ret->with_it, err);
		ret->path = r ? NULL : mem_strndup(root->path, below ? skip + below : at);
	} else {
		return 0;
	}
	return r || ret->path ? r : err_set(err, -ENOMEM, "out of memory");
}

/* What the version before has that this sync does not list. */
struct keeping {
	const struct build *build;
	uint16_t source;
	const struct listed_root *roots; /* of this source */
	struct err *err;
};

static bool was_listed(const struct keeping *k, const char *path, size_t len, bool is_dir)
{
	/* The marker of a folder is among what has its prefix. */
	bool marker = is_dir && dataset_store_of(k->build->request->dataset->sources[k->source].kind)->flat;

	for (size_t i = 0; i < k->build->root_count; i++) {
		const struct listed_root *root = &k->roots[i];
		if (root->path && scope_is_below(path, len, root->path, strlen(root->path),
						 is_dir ? marker : root->with_it))
			return true;
	}
	return false;
}

/* Of files only those of the part were taken, wherever the listing went. */
static bool is_file_listed(const struct keeping *k, const char *path, size_t len)
{
	return sync_scope_has(&k->build->scope, path, len) && was_listed(k, path, len, false);
}

static bool has_changed(const struct build *b, const struct manifest_found *f)
{
	size_t len;
	const char *key = manifest_key(f, &len);

	return changed_keys_cover(b->keys, key, len, f->e.type == MANIFEST_DIR);
}

static int keep_entry(void *ctx, const struct manifest_found *f)
{
	const struct keeping *k = ctx;
	char alone[MANIFEST_PATH_MAX + 1];
	struct manifest_entry e = f->e;

	if (e.ordinal % 65536 == 0 && cancel_is_requested(k->build->request->cancel))
		return -ECANCELED;
	if (e.source != k->source || is_implied_directory(&e)) /* those are made anew */
		return 0;
	/* Whether its name is a folder's too is seen again at the end. */
	if (e.type != MANIFEST_DIR && name_is_beside(e.path, e.path_len) &&
	    name_without_folder(e.path, e.path_len, alone, &e.path_len) == 0)
		e.path = alone;
	if (k->build->keys           ? has_changed(k->build, f)
	    : e.type == MANIFEST_DIR ? was_listed(k, e.path, e.path_len, true)
				     : is_file_listed(k, e.path, e.path_len))
		return 0;
	/* Events name the files of a directory while its marker stays. */
	struct incomplete *set = k->build->incomplete;
	if (e.type == MANIFEST_FILE)
		incomplete_add_marked(k->build->keys ? &set->paths[e.source] : &set->unlisted, e.path,
				      e.path_len);
	return manifest_builder_add(k->build->builder, &e, k->err);
}

/* Conflicts that only a listing shows. */
static const enum conflict_kind listed_kinds[] = {CONFLICT_COVERED, CONFLICT_LEFT_OUT};

/* Where all of a kind of the version before are named, those of the source that were not listed are known. */
static int keep_conflicts(const struct keeping *k)
{
	struct conflicts *c = manifest_builder_conflicts(k->build->builder);
	const struct conflicts *before = k->build->request->conflicts;
	int r = 0;

	for (size_t i = 0; before && i < LENGTH(listed_kinds); i++) {
		enum conflict_kind kind = listed_kinds[i];
		const struct conflicts_of_kind *of = &before->of[kind];
		for (size_t j = 0; j < of->named && !r; j++) {
			const struct conflict *one = &of->first[j];
			if (one->source == k->source && !is_file_listed(k, one->path, one->len))
				r = conflicts_add(c, kind, one->path, one->len, one->source);
		}
	}
	return r;
}

/* Lists the part's roots of one source, then takes over what the version before has of its rest. */
static int list_part(const struct build *b, size_t index, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(b->root_count + 1, sizeof(struct listed_root));
	struct listed_root *roots = memory;
	struct keeping k = {.build = b, .source = (uint16_t)index, .roots = roots, .err = err};
	int r = memory ? 0 : err_set(err, -ENOMEM, "out of memory");

	for (size_t i = 0; i < b->root_count && !r; i++)
		r = list_root(b, index, &b->roots[i], &roots[i], err);
	if (!r)
		r = manifest_scan(b->before, 0, UINT64_MAX, keep_entry, &k);
	if (!r)
		r = keep_conflicts(&k);
	for (size_t i = 0; roots && i < b->root_count; i++)
		(void)mem_free(roots[i].path);
	return r && !err->code ? err_set(err, r, "previous version: %s", err_text(r)) : r;
}

/* ---- keys that events have named ---- */

/* Finds what the version before has at the path of @key. */
static bool find_key(const struct build *b, const char *key, size_t key_len, struct manifest_found *ret)
{
	char path[2 * (MANIFEST_PATH_MAX + 1)];
	size_t at, len;

	if (shown_mount(b->request->dataset->sources, path, &at) != 0)
		return false;
	path[at] = '/';
	at += at > 0;
	return name_of_key(key, key_len, false, path + at, &len) == 0 && at + len <= MANIFEST_PATH_MAX &&
	       manifest_lookup(b->before, path, at + len, ret) == 0;
}

/* Adds the directories of the version before that the deletion of @key and its like may leave empty. An empty object of such a
 * name was hidden, and a directory of Azure's hierarchical namespace stays. @removed_max bounds the entries that can go. */
static void add_emptied(const struct build *b, const char *key, uint64_t removed_max, struct changed_keys *to)
{
	struct manifest_found f;

	for (const char *slash = key; *slash && (slash = strchr(slash + 1, '/'));) {
		if (!find_key(b, key, (size_t)(slash - key), &f) || f.e.type != MANIFEST_DIR)
			return;
		if (f.e.end - f.e.ordinal - 1 <= removed_max) {
			changed_keys_add(to, key, (size_t)(slash - key) + 1, true);
			return;
		}
	}
}

/* How many entries of the version before can go with @k: its own, and a directory for each slash. */
static uint64_t removable_with(const struct build *b, const struct changed_key *k)
{
	struct manifest_found f;

	if (!find_key(b, k->key, strlen(k->key), &f))
		return 0;
	uint64_t count = k->is_directory ? f.e.end - f.e.ordinal + 1 : 1;
	for (size_t i = 0; i < f.e.path_len; i++)
		count += f.e.path[i] == '/';
	return count;
}

/* A directory that was left out has to be listed when its marker goes. */
static void add_marked_directories(struct changed_keys *keys)
{
	struct changed_keys marked = {0};

	for (size_t i = 0; i < keys->count; i++)
		incomplete_add_marked(&marked, keys->items[i].key, strlen(keys->items[i].key));
	changed_keys_merge(keys, &marked);
}

/* False if the whole source has to be listed, or if that costs no more requests. */
static bool prepare_keys(struct build *b)
{
	const struct sync_request *q = b->request;
	struct changed_keys emptied = {0};
	struct manifest_found root;
	uint64_t removed_max = 0;

	add_marked_directories(q->keys);
	changed_keys_sort(q->keys);
	if (q->conflicts->of[CONFLICT_LEFT_OUT].count || manifest_lookup(b->before, "", 0, &root) != 0 ||
	    q->keys->count > KEYS_LISTED_MIN + root.e.end / KEYS_PER_PAGE)
		return false;
	for (size_t i = 0; i < q->keys->count; i++)
		removed_max += removable_with(b, &q->keys->items[i]);
	for (size_t i = 0; removed_max && i < q->keys->count; i++)
		add_emptied(b, q->keys->items[i].key, removed_max, &emptied);
	changed_keys_merge(q->keys, &emptied);
	changed_keys_sort(q->keys);
	b->keys = q->keys->all ? NULL : q->keys;
	return b->keys != NULL;
}

/* The length of the deepest directory that has both keys. */
static size_t shared_directory(const char *a, const char *b)
{
	size_t len = 0;

	for (size_t i = 0; a[i] && a[i] == b[i]; i++)
		len = a[i] == '/' ? i : len;
	return len;
}

static int list_keys(const struct build *b, struct err *err)
{
	struct keeping k = {.build = b, .err = err};
	uint64_t found;

	int r = manifest_scan(b->before, 0, UINT64_MAX, keep_entry, &k);
	if (r)
		return err->code ? r : err_set(err, r, "previous version: %s", err_text(r));
	r = list_prefix(b, 0, "", &found, err);
	/* The previous version has the markers, unless a filter has left them out. */
	const struct dataset_source *source = b->request->dataset->sources;
	for (size_t i = 0; !r && (source->include.count || source->exclude.count) && i < b->keys->count;
	     i++) {
		const struct changed_key *key = &b->keys->items[i];
		const char *slash = strrchr(key->key, '/');
		size_t len = key->is_directory ? strlen(key->key) : slash ? (size_t)(slash - key->key) : 0;

		r = look_for_markers(b, 0, key->key, i ? shared_directory(key[-1].key, key->key) : 0, len,
				     err);
	}
	return r;
}

static int look_for_late_markers(const struct build *b, size_t index, struct err *err)
{
	struct changed_keys *late = &b->incomplete->late[index];
	int r = 0;

	changed_keys_sort(late);
	for (size_t i = 0; !r && i < late->count; i++) {
		const struct changed_key *dir = &late->items[i];

		r = look_for_markers(b, index, dir->key, i ? shared_directory(dir[-1].key, dir->key) : 0,
				     strlen(dir->key), err);
	}
	return r;
}

/* ---- building ---- */

/* Opens the version before, if there is one that can be read: little that changed is written as a delta over it, and it has what
 * a sync of a part does not list. Versions of before notes of conflicts have paths by another rule. */
static int open_before(struct build *b, struct err *err)
{
	const struct sync_request *q = b->request;
	const struct catalog_lease *l = q->lease;
	int r = l->is_held ? catalog_open(q->catalog, l->dataset, &l->newest.root, &b->before, NULL)
			   : -ENOENT;

	b->whole = r || !q->conflicts || l->newest.config != dataset_config_hash(q->dataset) ||
		   (q->keys ? !prepare_keys(b) : !q->scope.count);
	for (size_t i = 0; i < q->dataset->source_count; i++)
		b->whole |= q->dataset->sources[i].snapshot || q->dataset->sources[i].at ||
			    q->dataset->sources[i].kind == SOURCE_OCI;
	if (b->whole || b->keys)
		return 0;
	b->roots = mem_calloc(q->scope.count, sizeof *b->roots);
	if (!b->roots)
		return err_set(err, -ENOMEM, "out of memory");
	b->root_count = sync_scope_roots(&q->scope, b->roots);
	b->scope = q->scope;
	return 0;
}

/* OnDemand lists nothing, but one request shows whether a source can be read. */
static int probe_all(const struct sync_request *q, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < q->dataset->source_count && r >= 0; i++) {
		const struct query_request probe = {
			.kind = QUERY_ANY,
			.source = q->sources[i],
			.key = "",
			.timeout_ns = MAX(PAGE_TIMEOUT_NS, q->dataset->sources[i].timeout_ns)};
		r = query_finish(query_start(&probe), q->cancel, err);
	}
	return MIN(r, 0);
}

static int list_all(const struct build *b, struct err *err)
{
	uint64_t found;
	int r = 0;

	if (b->request->dataset->sync.mode == SYNC_ON_DEMAND)
		return probe_all(b->request, err);
	if (b->keys)
		return list_keys(b, err);

	for (size_t i = 0; i < b->request->dataset->source_count && !r; i++) {
		bool is_final = listed_versions_is_final(b->request, b->before, i);

		r = b->whole && !is_final ? list_prefix(b, i, "", &found, err) : list_part(b, i, err);
		if (!r && is_final && listed_versions_has_unpinned(b->before, i))
			r = list_prefix(b, i, "", &found, err);
		if (!r && b->hub[i].is_unchanged)
			r = list_part(b, i, err);
		if (!r)
			r = record_commit(b, i, err);
	}
	return r;
}

/* Where not all of a kind are named, what was known stays, marked: those outside the part cannot be told from the others. */
static int keep_unnamed_conflicts(const struct build *b, struct err *err)
{
	struct conflicts *c = manifest_builder_conflicts(b->builder);
	const struct conflicts *before = b->request->conflicts;
	int r = 0;

	for (size_t i = 0; i < LENGTH(listed_kinds) && !r; i++)
		if (!conflicts_all_named(before, listed_kinds[i]))
			r = conflicts_keep(c, listed_kinds[i], before);
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

/* The manifest of what was listed: stored whole when this returns. */
static int finish(struct build *b, struct sync_result *ret, struct hash256 *root, struct err *err)
{
	const struct manifest_sink store = catalog_chunk_sink(b->request->catalog);
	CLEANUP(put_ahead_free) struct put_ahead *ahead = NULL;
	int r = put_ahead_new(&store, &ahead);

	if (r)
		return err_set(err, r, "storing a manifest: %s", err_text(r));
	const struct manifest_sink sink = put_ahead_sink(ahead);
	r = manifest_builder_finish(b->builder, &sink, root, &ret->stats, err);
	if (!r)
		r = put_ahead_wait(ahead, err);
	if (!r)
		ret->conflicts = manifest_builder_take_conflicts(b->builder);
	return r;
}

static int run_build(struct build *b, struct sync_result *ret, struct hash256 *root, struct err *err)
{
	const struct sync_request *q = b->request;
	/* The same tree must give the same root, so directories that nobody listed have no time of their own. */
	struct manifest_builder_config config = {
		.temp_dir_fd = q->temp_dir_fd, .memory_max = q->memory_max, .hides_markers = true};
	int r = open_before(b, err);

	if (r)
		return r;
	config.before = b->before;
	b->incomplete->before = q->lease->newest.config == dataset_config_hash(q->dataset) ? b->before : NULL;
	r = manifest_builder_new(&config, &b->builder);
	if (r)
		return err_set(err, r, "manifest builder: %s", err_text(r));
	if (!b->whole)
		r = keep_unnamed_conflicts(b, err);
	if (!r)
		r = list_all(b, err);
	for (size_t i = 0; !r && i < q->dataset->source_count; i++)
		r = look_for_late_markers(b, i, err);
	if (!r)
		r = incomplete_hold(b->incomplete, b->builder, err);
	if (!r)
		r = finish(b, ret, root, err);
	return r || !b->incomplete->before ? r : sync_review(q, b->before, root, b->began_ns, ret, err);
}

static int build(const struct sync_request *q, struct sync_result *ret, struct hash256 *root, struct err *err)
{
	struct hub_listing hub[DATASET_SOURCES_MAX] = {0};
	struct incomplete incomplete = {0};
	struct build b = {.request = q,
			  .unmatched = &ret->unmatched,
			  .hub = hub,
			  .incomplete = &incomplete,
			  .changes = &ret->changes,
			  .began_ns = clock_wall_ns()};

	atomic_store(&q->progress->objects, 0);
	atomic_store(&q->progress->bytes, 0);
	int r = run_build(&b, ret, root, err);

	ret->whole = b.whole;
	for (size_t i = 0; i < q->dataset->source_count; i++)
		ret->whole &= !hub[i].is_unchanged;
	if (!r && b.whole && !ret->is_held)
		listed_commits_note(q, root);
	if (r)
		dataset_list_done(&ret->unmatched);
	else
		ret->incomplete = incomplete_warning(&incomplete);
	(void)manifest_builder_free(b.builder);
	(void)manifest_free(b.before);
	(void)mem_free(b.roots);
	incomplete_done(&incomplete);
	return r;
}

int sync_run(const struct sync_request *request, struct sync_result *ret, struct err *err)
{
	struct hash256 root;

	*ret = (struct sync_result){.changes = LISTING_UNCHANGED};
	int r = build(request, ret, &root, err);
	if (!r && !ret->is_held)
		r = sync_publish(request, &root, ret, err);
	if (r || ret->is_held) {
		ret->conflicts = conflicts_free(ret->conflicts);
		dataset_list_done(&ret->unmatched);
		ret->incomplete = mem_free(ret->incomplete);
	}
	return r;
}
