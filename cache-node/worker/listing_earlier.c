/*
 * A version or a tag is a tree, which listing.c shows. A time or a snapshot is opened as a copy would open it.
 */
#include "cache-node/worker/listing_earlier.h"

#include <stdio.h>

#include "cache-node/job/jobs.h"
#include "cache-node/job/state_diff.h"
#include "cache-node/job/when.h"
#include "cache-node/worker/listing.h"
#include "common/base/mem.h"
#include "common/dataset/glob.h"
#include "common/message.h"

/* One state, for one call. Zero it, and do not copy it. */
struct view {
	struct node_dataset *dataset;
	Larder__V1__JobSpec spec;
	struct cancel_token cancel;
	struct file_queue *queue;
	struct state state;
	char *path;
	bool force;
	struct copy_origin *origin;
};

/* For CLEANUP(view). */
static void cleanup_view(struct view *v)
{
	(void)copy_origin_free(v->origin);
	(void)file_queue_free(v->queue);
	(void)mem_free(v->path);
	(void)datasets_unref(v->dataset);
}

static bool is_wanted(void *call, UNUSED const Larder__V1__JobProgress *progress)
{
	return !rpc_cancelled(call);
}

static int view_resolve(struct view *v, const struct status_sources *parts, const Larder__V1__PathRequest *q,
			struct rpc_call *call, struct err *err)
{
	char name[DATASET_FULL_MAX];

	if (!q || !q->dataset)
		return err_set(err, -EINVAL, "the request names no dataset");
	(void)snprintf(name, sizeof name, "%s/%s", q->dataset->namespace_, q->dataset->name);
	if (!(v->dataset = datasets_find(parts->datasets, name)))
		return err_set(err, -ENOENT, "there is no dataset %s on this node", name);
	larder__v1__job_spec__init(&v->spec);
	v->force = q->force;
	v->path = mem_strndup(q->path.len ? (const char *)q->path.data : "", q->path.len);
	v->queue = file_queue_new(&(struct job_request){parts->datasets, parts->volumes, v->dataset, &v->spec,
							jobs_temp_dir_fd(parts->jobs), is_wanted, call,
							&v->cancel});
	if (!v->path || !v->queue)
		return err_set(err, -ENOMEM, "out of memory");
	if (q->path.len && !q->glob && !manifest_path_valid((const char *)q->path.data, q->path.len))
		return err_set(err, -EINVAL, "the path has an empty part, \".\" or \"..\"");
	return when_resolve(v->queue, q->when, &v->state, err);
}

static bool is_tree(const struct view *v)
{
	return !v->state.at_ns && !v->state.is_snapshot;
}

static int view_open(struct view *v, const char *path, struct err *err)
{
	return state_open(&v->state,
			  (struct origin_request){.queue = v->queue, .from = path, .force = v->force},
			  &v->origin, err);
}

static char *note_of(const struct view *v)
{
	return message_text(
		*v->queue->counts.note ? v->queue->counts.note
		: v->queue->counts.deletions_undated
			? "the store does not record when files were deleted, so some may have been gone at that time"
		: v->queue->counts.expiry_unknown
			? "the bucket's rule for expiring versions cannot be read, so files of that time may be missing"
			: "");
}

/* Borrows from @e. */
static Larder__V1__Entry describe(const struct view *v, const struct snapshot_entry *e)
{
	const struct validator *validator = e->original.kind ? &e->original : &e->validator;
	struct vfs_attr a = {.type = S_ISDIR(e->mode)   ? VFS_DIR
				     : S_ISLNK(e->mode) ? VFS_SYMLINK
							: VFS_FILE,
			     .size = e->target ? strlen(e->target) : e->size,
			     .mtime_ns = e->mtime_ns,
			     .validator = *validator,
			     .path = e->path,
			     .path_len = strlen(e->path),
			     .key = e->key,
			     .key_len = e->key ? strlen(e->key) : 0,
			     .target = e->target,
			     .target_len = e->target ? strlen(e->target) : 0};
	uint8_t ino_key[INO_KEY_BYTES];
	struct node_dataset_access access;
	Larder__V1__Entry entry;

	ino_key_of(node_dataset_name(v->dataset), ino_key);
	node_dataset_access_get(v->dataset, &access);
	listing_describe(&a, ino_key, &entry);
	entry.mode =
		(e->fields & SNAPSHOT_MODE ? e->mode : vfs_mode(&a, access.mode | access.mode_flags)) & 07777;
	entry.validator.data = (uint8_t *)(uintptr_t)validator->bytes; /* only read */
	entry.cache_state = message_text(a.type == VFS_FILE ? "absent" : "");
	if (a.type == VFS_FILE && !S_ISREG(e->mode))
		entry.type = LARDER__V1__ENTRY__TYPE__UNKNOWN;
	return entry;
}

static bool send_entries(void *call, const Larder__V1__EntryBatch *batch)
{
	return rpc_send(call, &batch->base) == 0;
}

static bool send_changes(void *call, const Larder__V1__ChangeBatch *batch)
{
	return rpc_send(call, &batch->base) == 0;
}

static bool send_chunk(void *call, const Larder__V1__DataChunk *chunk)
{
	return rpc_send(call, &chunk->base) == 0;
}

/* ---- ls ---- */

struct lister {
	struct view view;
	const Larder__V1__PathRequest *request;
	struct rpc_call *call;
	Larder__V1__Entry *entries[LISTING_BATCH];
	size_t count;
	bool has_match;
	struct err *err;
};

static int flush_entries(struct lister *l, char *note)
{
	Larder__V1__EntryBatch batch = LARDER__V1__ENTRY_BATCH__INIT;

	batch.entries = l->entries;
	batch.n_entries = l->count;
	batch.note = note;
	bool is_sent = send_entries(l->call, &batch);
	while (l->count)
		(void)message_free(&l->entries[--l->count]->base);
	return is_sent ? 0 : -ECANCELED;
}

/* A file is its own listing. */
static bool is_listed(const struct lister *l, const struct snapshot_entry *e)
{
	const char *path = l->view.path;

	if (l->request->glob)
		return *e->path && glob_match(path, e->path, strlen(e->path));
	const char *rest = e->path + strlen(path);
	return *rest ? l->request->recursive || !strchr(rest + 1, '/') : !S_ISDIR(e->mode);
}

static int list_item(void *lister, const struct copy_item *item)
{
	struct lister *l = lister;
	struct copy_origin *o = l->view.origin;
	CLEANUP(entry_source_free) struct entry_source *opened = NULL;

	if (!is_listed(l, item->entry))
		return 0;
	bool is_link = item->may_be_link && item->entry->fields & SNAPSHOT_MODE;
	bool lacks_marker = item->needs_describing && S_ISDIR(item->entry->mode) && !item->entry->key;
	int r = is_link || lacks_marker ? o->open(o, item->entry->path, item->position, &opened, l->err) : 0;
	if (r || (is_link && (r = entry_source_describe(opened, l->err)) != 0))
		return r;
	const Larder__V1__Entry entry = describe(&l->view, opened ? &opened->entry : item->entry);
	if (!(l->entries[l->count] = message_copy(&entry.base)))
		return -ENOMEM;
	l->has_match = true;
	return ++l->count == LISTING_BATCH ? flush_entries(l, message_text("")) : 0;
}

/* A glob needs only what lies below the directories that it names in full. */
static int list_origin(struct lister *l)
{
	struct view *v = &l->view;
	const char *wrong = l->request->glob ? glob_error(v->path) : NULL;
	const char *slash = memrchr(v->path, '/', strcspn(v->path, GLOB_SPECIAL));
	CLEANUP(free_str)
	char *top = mem_strndup(v->path, !l->request->glob ? strlen(v->path)
					 : slash           ? (size_t)(slash - v->path)
							   : 0);

	if (wrong || !top)
		return wrong ? err_set(l->err, -EINVAL, "glob \"%s\": %s", v->path, wrong) : -ENOMEM;
	int r = view_open(v, top, l->err);
	if (!r)
		r = v->origin->walk(v->origin, list_item, l, l->err);
	int sent = flush_entries(l, note_of(v));
	if (!r && l->request->glob && !l->has_match)
		return err_set(l->err, -ENOENT, "nothing in %s matched \"%s\" then",
			       node_dataset_name(v->dataset), v->path);
	return r ? r : sent;
}

void earlier_list(const struct status_sources *parts, const Larder__V1__PathRequest *q, struct rpc_call *call)
{
	struct err err = {0};
	struct lister l = {.request = q, .call = call, .err = &err};
	int r = view_resolve(&l.view, parts, q, call, &err);

	if (!r)
		r = is_tree(&l.view) ? listing_run(parts->volumes, l.view.dataset, l.view.state.version, q,
						   send_entries, call, &err)
				     : list_origin(&l);
	cleanup_view(&l.view);
	rpc_finish(call, r, &err);
}

/* ---- stat and cat ---- */

static int open_entry(struct view *v, struct entry_source **ret, struct err *err)
{
	int r = view_open(v, v->path, err);

	if (!r)
		r = v->origin->open(v->origin, v->path, POSITION_UNKNOWN, ret, err);
	return r ? r : entry_source_describe(*ret, err);
}

static int stat_entry(const struct status_sources *parts, const Larder__V1__PathRequest *q,
		      struct rpc_call *call, Larder__V1__Entry **ret, struct err *err)
{
	CLEANUP(view) struct view v = {0};
	CLEANUP(entry_source_free) struct entry_source *s = NULL;
	int r = view_resolve(&v, parts, q, call, err);

	if (r || is_tree(&v))
		return r ? r : listing_stat(parts->volumes, v.dataset, v.state.version, q, ret, err);
	if ((r = open_entry(&v, &s, err)) != 0)
		return r;
	const Larder__V1__Entry entry = describe(&v, &s->entry);
	return (*ret = message_copy(&entry.base)) ? 0 : -ENOMEM;
}

void earlier_stat(const struct status_sources *parts, const Larder__V1__PathRequest *q, struct rpc_call *call)
{
	Larder__V1__Entry *entry = NULL;
	struct err err = {0};
	int r = stat_entry(parts, q, call, &entry, &err);

	if (r)
		rpc_finish(call, r, &err);
	else
		rpc_reply(call, &entry->base);
	(void)message_free((ProtobufCMessage *)entry);
}

struct sender {
	struct rpc_call *call;
	uint64_t next, end; /* of the bytes that are still to be sent */
};

static int send_bytes(void *sender, uint64_t offset, const uint8_t *bytes, uint32_t len,
		      UNUSED struct err *err)
{
	Larder__V1__DataChunk chunk = LARDER__V1__DATA_CHUNK__INIT;
	struct sender *s = sender;
	uint64_t end = MIN(offset + len, s->end);

	if (s->next >= end)
		return 0;
	chunk.data = (ProtobufCBinaryData){end - s->next, (uint8_t *)(uintptr_t)bytes + (s->next - offset)};
	s->next = end;
	return send_chunk(s->call, &chunk) ? 0 : -ECANCELED;
}

static int cat_entry(const struct status_sources *parts, const Larder__V1__CatRequest *q,
		     struct rpc_call *call, struct err *err)
{
	Larder__V1__PathRequest where = LARDER__V1__PATH_REQUEST__INIT;
	CLEANUP(view) struct view v = {0};
	CLEANUP(entry_source_free) struct entry_source *s = NULL;

	where.dataset = q->dataset;
	where.path = q->path;
	where.when = q->when;
	int r = view_resolve(&v, parts, &where, call, err);
	if (r || is_tree(&v))
		return r ? r
			 : listing_cat(parts->volumes, v.dataset, v.state.version, q, send_chunk, call, err);
	if ((r = open_entry(&v, &s, err)) != 0 || !S_ISREG(s->entry.mode))
		return r ? r : err_set(err, -EISDIR, "\"%.200s\" is not a file", v.path);
	struct sender sender = {call, q->offset, q->length ? q->offset + q->length : UINT64_MAX};
	return s->entry.size ? s->ops->read(s, send_bytes, &sender, err) : 0;
}

void earlier_cat(const struct status_sources *parts, const Larder__V1__CatRequest *q, struct rpc_call *call)
{
	struct err err = {0};

	rpc_finish(call, cat_entry(parts, q, call, &err), &err);
}

/* ---- diff ---- */

struct differ {
	struct view from, to;
	struct rpc_call *call;
	Larder__V1__Change *changes[LISTING_BATCH];
	size_t count;
};

static int flush_changes(struct differ *d, char *note)
{
	Larder__V1__ChangeBatch batch = LARDER__V1__CHANGE_BATCH__INIT;

	batch.changes = d->changes;
	batch.n_changes = d->count;
	batch.note = note;
	bool is_sent = send_changes(d->call, &batch);
	while (d->count)
		(void)message_free(&d->changes[--d->count]->base);
	return is_sent ? 0 : -ECANCELED;
}

static int add_change(void *differ, const struct snapshot_entry *from, const struct snapshot_entry *to)
{
	struct differ *d = differ;
	Larder__V1__Change change = LARDER__V1__CHANGE__INIT;
	Larder__V1__Entry older, newer;

	change.kind = !from ? LARDER__V1__CHANGE__KIND__ADDED
		      : to  ? LARDER__V1__CHANGE__KIND__CHANGED
			    : LARDER__V1__CHANGE__KIND__REMOVED;
	if (from) {
		older = describe(&d->from, from);
		change.from = &older;
	}
	if (to) {
		newer = describe(&d->to, to);
		change.to = &newer;
	}
	if (!(d->changes[d->count] = message_copy(&change.base)))
		return -ENOMEM;
	return ++d->count == LISTING_BATCH ? flush_changes(d, message_text("")) : 0;
}

/* The number of the version that @v shows whole, or 0. */
static uint64_t whole_version(const struct status_sources *parts, const struct view *v)
{
	CLEANUP(tree_close) struct file_tree *t = NULL;

	return is_tree(v) && !*v->path &&
			       tree_open(parts->volumes, v->dataset, v->state.version, 0, &t, NULL) == 0 &&
			       tree_is_immutable(t)
		       ? tree_version(t)
		       : 0;
}

/* A time shows the bucket itself, whereas the present of a read-only Dataset may lag behind it. */
static char *note_of_diff(const struct status_sources *parts, const struct differ *d)
{
	char *note = note_of(*note_of(&d->from) ? &d->from : &d->to);
	CLEANUP(tree_close) struct file_tree *t = NULL;

	if (*note || !d->from.state.at_ns || !is_tree(&d->to) || d->to.state.version ||
	    tree_open(parts->volumes, d->to.dataset, 0, 0, &t, NULL) != 0 || !tree_is_immutable(t))
		return note;
	return message_text(
		"compared with the dataset as of its last sync; run larder sync to see later changes too");
}

/* What the present lacks was removed. In any other state, a missing path is a mistake. */
static int diff_views(const struct status_sources *parts, struct differ *d, struct err *err)
{
	Larder__V1__DiffRequest versions = LARDER__V1__DIFF_REQUEST__INIT;
	struct view *const views[] = {&d->from, &d->to};
	int r = 0;

	if (d->from.dataset == d->to.dataset && (versions.from = whole_version(parts, &d->from)) != 0 &&
	    (versions.to = whole_version(parts, &d->to)) != 0)
		return listing_diff(d->from.dataset, &versions, send_changes, d->call, err);
	for (size_t i = 0; !r && i < LENGTH(views); i++) {
		r = view_open(views[i], views[i]->path, err);
		if (r == -ENOENT && is_tree(views[i]) && !views[i]->state.version && (!i || d->from.origin)) {
			views[i]->origin = copy_origin_free(views[i]->origin);
			r = 0;
		}
	}
	if (r)
		return r;
	*err = (struct err){0};
	r = state_diff(d->from.origin, d->to.origin, add_change, d, err);
	int sent = flush_changes(d, note_of_diff(parts, d));
	return r ? r : sent;
}

void earlier_diff(const struct status_sources *parts, const Larder__V1__DiffAtRequest *q,
		  struct rpc_call *call)
{
	struct differ d = {.call = call};
	struct err err = {0};
	int r = view_resolve(&d.from, parts, q->from, call, &err);

	if (!r && (r = view_resolve(&d.to, parts, q->to, call, &err)) == 0)
		r = diff_views(parts, &d, &err);
	cleanup_view(&d.from);
	cleanup_view(&d.to);
	rpc_finish(call, r, &err);
}
