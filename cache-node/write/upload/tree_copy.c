/*
 * Copies a directory inside the store, or deletes it. Each write is conditional on what the listing has shown.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/vfs/discover.h"
#include "cache-node/write/upload/private.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/message.h"

#define AT_ONCE 16u

/* A pair of directories that is still to be compared, or to be removed once it is empty. */
struct level {
	struct list link;
	char *from, *to; /* owned; `from` may be NULL */
	bool is_emptied;
};

struct copying {
	const struct tree_copy *q;
	struct volume *volume;
	struct list levels; /* a stack */
	size_t entries;

	pthread_mutex_t lock; /* a leaf; guards the rest */
	pthread_cond_t done;
	unsigned running;
	int result;
	struct err *err;
};

/* One file or link. It borrows from the listings. */
struct step {
	struct work_item work;
	struct copying *copying;
	struct vfs_attr from, to; /* without a path: there is none */
	char from_path[NS_PATH_MAX + 1], to_path[NS_PATH_MAX + 1], key[NS_PATH_MAX + 1];
};

/* ---- files ---- */

static bool has_same_content(const struct step *s, const char *tag)
{
	struct source_object found;

	if (!s->to.path || s->to.size != s->from.size || s->to.type != s->from.type)
		return false;
	return (s->from.validator.len && validator_equal(&s->from.validator, &s->to.validator)) ||
	       (source_head(s->copying->q->writer, s->key, &found, NULL) == 0 && !found.incomplete &&
		strcmp(found.tag, tag) == 0);
}

/* The object as a file of its own, so that it is sent through this node if the store will not copy it. */
static struct content *content_of_object(struct step *s)
{
	uint8_t encoded[VALIDATOR_BYTES_MAX + 1];
	NsObject object = {NS_INIT(object), .path = s->from_path, .size = s->from.size,
			   .validator = ns_validator_encode(&s->from.validator, encoded)};
	NsInode n = {NS_INIT(inode),
		     .mode = S_IFREG,
		     .defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID),
		     .size = object.size,
		     .object = &object,
		     .whole = true};
	const NsReply reply = {NS_INIT(reply), .inode = &n, .path = s->from_path,
			       .totals = &(NsTotals){NS_INIT(totals)}};
	const struct extents all = {mem_calloc(1, sizeof(struct extent)), n.size != 0};
	NsReply *owned = all.items ? message_copy(&reply.base) : NULL;

	if (!owned)
		return mem_free(all.items);
	all.items->length = n.size;
	return content_new(s->copying->volume, owned, all);
}

/* 1 if the original is a log that does not match its database, which @tag then says too; else 0 or -errno. */
static int keep_mismatch(const struct step *s, char tag[SOURCE_TAG_MAX + 1], struct err *err)
{
	char key[NS_PATH_MAX + 1];
	struct tag_fields fields;
	int r = s->from.size && store_key_of(s->from_path, key, NULL) == 0
			? store_log_is_mismatched(s->copying->q->writer, key, err)
			: 0;

	if (r > 0 && tag_parse(tag, &fields)) {
		fields.outdated[fields.outdated_count++] = TAG_OUTDATES_ANY;
		tag_format(&fields, tag);
	}
	return r;
}

static int copy_file(struct step *s, const struct source_condition *condition, struct err *err)
{
	const struct tree_copy *q = s->copying->q;
	struct volume *v = s->copying->volume;
	const struct hash256 original = hash256_of(s->from.validator.bytes, s->from.validator.len);
	NsTotals totals = {NS_INIT(totals), .restored_ns = volume_totals(v).restored_ns};
	char tag[SOURCE_TAG_MAX + 1];
	struct source_object stored;
	NsInode no_inode = {NS_INIT(inode)};
	const NsReply tagged = {NS_INIT(reply), .path = s->to_path, .inode = &no_inode, .totals = &totals};

	upload_tag(v, &tagged, get_le64(original.bytes), tag);
	int is_mismatched = keep_mismatch(s, tag, err);

	if (is_mismatched < 0 || (!is_mismatched && has_same_content(s, tag)))
		return is_mismatched;
	if (s->from.type == VFS_SYMLINK) {
		CLEANUP(free_str) char *target = mem_strndup(s->from.target, s->from.target_len);

		return target ? source_symlink(q->writer, s->key, target, condition, &stored, err) : -ENOMEM;
	}
	CLEANUP(content_unref) struct content *c = content_of_object(s);

	return c ? send_content(&(struct send_request){.content = c,
						       .writer = q->writer,
						       .key = s->key,
						       .condition = condition,
						       .tag = tag,
						       .is_short_lived = ns_is_in_previous_copy(s->to_path),
						       .sent_bytes = &q->claim->sent_bytes},
				&stored, err)
		 : -ENOMEM;
}

static int take_step(struct step *s, struct err *err)
{
	const struct tree_copy *q = s->copying->q;
	const struct source_condition condition = {!s->to.path           ? SOURCE_IF_ABSENT
						   : s->to.validator.len ? SOURCE_IF_MATCH
									 : SOURCE_IF_ANY,
						   s->to.validator};
	int r = store_key_of(s->to_path, s->key, err);

	if (!r)
		r = s->from.path
			    ? copy_file(s, &condition, err)
			    : (ns_is_in_previous_copy(s->to_path) ? source_delete_temporary : source_delete)(
				      q->writer, s->key, &condition, err);
	q->claim->sent_bytes += !r; /* those who wait for it see progress */
	return r == -ERR_CONFLICT || r == -ESTALE || r == -ENOENT
		       ? err_set(err, -EAGAIN, "%.300s has changed while its directory was being copied",
				 s->from.path && r != -ERR_CONFLICT ? s->from_path : s->to_path)
		       : r;
}

static void run_step(struct work_item *work)
{
	struct step *s = CONTAINER_OF(work, struct step, work);
	struct copying *c = s->copying;
	struct err err = {0};
	int r = take_step(s, &err);

	(void)mem_free(s);
	LOCK_GUARD(&c->lock);
	if (r && !c->result)
		c->result = err_set(c->err, r, "%s", err_words(&err, r));
	c->running--;
	(void)pthread_cond_signal(&c->done);
}

/* Returns the first error of any step. */
static int await_steps(struct copying *c, unsigned at_most)
{
	LOCK_GUARD(&c->lock);
	while (c->running > at_most)
		(void)pthread_cond_wait(&c->done, &c->lock);
	return c->result;
}

static int start_step(struct copying *c, const struct vfs_attr *from, const struct vfs_attr *to,
		      const char *to_path)
{
	int r = await_steps(c, AT_ONCE - 1);
	struct step *s = r ? NULL : mem_alloc(sizeof *s);

	if (!s)
		return r ? r : -ENOMEM;
	*s = (struct step){.work.run = run_step, .copying = c, .from = *from, .to = *to};
	(void)snprintf(s->from_path, sizeof s->from_path, "%.*s", (int)from->path_len,
		       from->path ? from->path : "");
	(void)snprintf(s->to_path, sizeof s->to_path, "%s", to_path);
	(void)pthread_mutex_lock(&c->lock);
	c->running++;
	(void)pthread_mutex_unlock(&c->lock);
	blocking_pool_add(&c->volume->heads, &s->work);
	return 0;
}

/* ---- directories ---- */

static struct level *level_free(struct level *l)
{
	if (l) {
		(void)mem_free(l->from);
		(void)mem_free(l->to);
	}
	return mem_free(l);
}

static int push_level(struct copying *c, const char *from, size_t from_len, const char *to, bool is_emptied)
{
	struct level *l = mem_calloc(1, sizeof *l);

	if (!l || !(l->to = mem_strdup(to)) || (from && !(l->from = mem_strndup(from, from_len)))) {
		(void)level_free(l);
		return -ENOMEM;
	}
	l->is_emptied = is_emptied;
	list_push_front(&c->levels, &l->link);
	return 0;
}

static int list_level(struct copying *c, const char *path, size_t entries_max, struct directory *ret)
{
	struct discovery how = import_discovery(c->volume, true);
	struct err err = {0};

	how.entries_max = entries_max;
	int r = path ? discover_children(&how, path, ret, &err) : 0;

	/* Only a write that the store refuses is a refusal. */
	return r ? err_set(c->err, r == -EOVERFLOW ? r : -EIO, "%s", err_words(&err, r)) : 0;
}

/* The entry @name of @directory, whose listing is @d. It has no path if there is none. */
static struct vfs_attr entry_of(const struct directory *d, const char *directory, const char *prefix,
				const char *name)
{
	char path[NS_PATH_MAX + 1];
	int len = directory ? snprintf(path, sizeof path, "%s/%s%s", directory, prefix, name) : 0;
	const struct vfs_record *found =
		len && (size_t)len < sizeof path ? directory_find(d, path, (size_t)len) : NULL;

	return found ? vfs_record_attr(found) : (struct vfs_attr){0};
}

static bool is_left_out(const struct directory *d, const char *directory, const char *name)
{
	return text_after(name, NS_MARKER_PREFIX) || text_after(name, NS_PREVIOUS_PREFIX) ||
	       entry_of(d, directory, NS_MARKER_PREFIX, name).path;
}

/* It comes before the files, with the mode of its original. */
static int make_directory(struct copying *c, const struct level *l, bool has_entries)
{
	const struct source_writer *w = c->q->writer;
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *d = memory;
	char like[NS_PATH_MAX + 1], key[NS_PATH_MAX + 1];

	if (store_key_of(l->from, like, NULL) != 0 || store_key_of(l->to, key, NULL) != 0)
		return 0; /* a piece of a long name */
	int r = d ? source_describe_marker(w, like, d, NULL) : -ENOMEM;

	if (r && r != -ENOENT && r != -EOPNOTSUPP)
		return err_set(c->err, r, "cannot read the mode of %.300s: %s", like, err_text(r));
	if (r && has_entries && !(source_capabilities(w->source) & SOURCE_HAS_DIRECTORIES))
		return 0;
	r = source_mkdir(w, key,
			 &(struct source_attributes){.like = like,
						     .metadata = d->metadata,
						     .metadata_count = r ? 0 : d->attributes.metadata_count},
			 c->err);
	return r == -ERR_CONFLICT ? 0 : r;
}

static int remove_directory(struct copying *c, const struct level *l)
{
	char key[NS_PATH_MAX + 1];
	int r = store_key_of(l->to, key, NULL) != 0 ? 0
						    : source_rmdir(c->q->writer, key, SOURCE_ANY_AGE, c->err);

	return r == -ERR_CONFLICT || r == -ENOTEMPTY ? 0 : r;
}

/* Brings one name of the target in line. If it has the wrong type, it is only deleted, and *@ret_again is set. */
static int compare_name(struct copying *c, const struct level *l, struct vfs_attr from, struct vfs_attr to,
			const char *name, bool *ret_again)
{
	char path[NS_PATH_MAX + 1];

	if ((size_t)snprintf(path, sizeof path, "%s/%s", l->to, name) >= sizeof path)
		return -ENAMETOOLONG;
	bool differ = from.path && to.path && (from.type == VFS_DIR) != (to.type == VFS_DIR);

	if (c->q->only_adds && to.path && (differ || !from.path || to.type != VFS_DIR))
		return 0;
	if (differ)
		from = (struct vfs_attr){0};
	*ret_again |= differ;
	return (from.path ? from.type : to.type) == VFS_DIR
		       ? push_level(c, from.path, from.path_len, path, false)
		       : start_step(c, &from, &to, path);
}

/* Goes through the originals, or with @others through the names that only the target has. */
static int compare_names(struct copying *c, const struct level *l, const struct directory *from,
			 const struct directory *to, bool others, bool *ret_again)
{
	const struct directory *d = others ? to : from;
	const char *directory = others ? l->to : l->from;
	int r = 0;

	for (size_t i = 0; !r && i < d->count; i++) {
		const struct vfs_attr e = vfs_record_attr(d->items[i].record);
		size_t skipped = strlen(directory) + 1;
		char name[NS_NAME_MAX + 1];

		if (e.path_len <= skipped)
			continue;
		(void)snprintf(name, sizeof name, "%.*s", (int)(e.path_len - skipped), e.path + skipped);
		const struct vfs_attr none = {0};
		const struct vfs_attr original =
			is_left_out(from, l->from, name) ? none : entry_of(from, l->from, "", name);
		if ((original.path != NULL) != others && !is_left_out(to, l->to, name))
			r = compare_name(c, l, original, entry_of(to, l->to, "", name), name, ret_again);
	}
	int ended = await_steps(c, 0);
	return r ? r : ended;
}

/* A previous copy is deleted after its marker, so what was listed of it is whole if the marker is still there. Else 1. */
static int check_marker(struct copying *c)
{
	struct source_object found;
	int r = source_head(c->q->writer, c->q->marker, &found, NULL);

	if (r && r != -ENOENT)
		return err_set(c->err, r, "cannot look for the marker: %s", err_text(r));
	return r || store_previous_place(&found) == PREVIOUS_NOWHERE;
}

static int compare_level(struct copying *c, struct level *l, bool *ret_again)
{
	struct directory from = {0}, to = {0};
	int r = list_level(c, l->from, TREE_COPY_ENTRIES_MAX + 1 - c->entries, &from);

	c->entries += from.count;
	if (!r && c->entries > TREE_COPY_ENTRIES_MAX)
		r = -EOVERFLOW;
	if (!r)
		r = list_level(c, l->to, 0, &to);
	if (!r && c->q->marker)
		r = check_marker(c);
	if (!r)
		r = l->from ? make_directory(c, l, from.count != 0) : push_level(c, NULL, 0, l->to, true);
	if (!r)
		r = compare_names(c, l, &from, &to, false, ret_again);
	if (!r)
		r = compare_names(c, l, &from, &to, true, ret_again);
	directory_done(&from);
	directory_done(&to);
	return r;
}

int tree_copy(const struct tree_copy *q, struct err *err)
{
	struct copying c = {.q = q,
			    .volume = q->claim->volume,
			    .lock = PTHREAD_MUTEX_INITIALIZER,
			    .done = PTHREAD_COND_INITIALIZER,
			    .err = err};
	bool again = true;
	int r = 0;

	list_init(&c.levels);
	for (unsigned pass = 0; !r && again && pass < 2; pass++) {
		again = false;
		c.entries = 0;
		r = push_level(&c, q->from, q->from ? strlen(q->from) : 0, q->to, false);
		while (!list_empty(&c.levels)) {
			struct level *l = LIST_ENTRY(c.levels.next, struct level, link);

			list_remove(&l->link);
			if (!r)
				r = l->is_emptied ? remove_directory(&c, l) : compare_level(&c, l, &again);
			(void)level_free(l);
		}
	}
	return r || !again ? r : err_set(err, -EAGAIN, "%.300s keeps changing", q->to);
}
