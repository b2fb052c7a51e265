/*
 * One request cannot give a directory or a link all its attributes. Until it has them, it carries a mark among its headers,
 * by which a repetition tells it from an entry that somebody else has made.
 */
#include "cache-node/tree/entry.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/tree/backend.h"
#include "cache-node/write/volume.h"
#include "common/base/mem.h"

#define RIGHTS    (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID))
#define TIMES     (NS_ATTR(MTIME) | NS_ATTR(ATIME))
#define MARK_NAME ":unfinished"

struct entry_source *entry_source_free(struct entry_source *s)
{
	if (s)
		s->ops->free(s);
	return NULL;
}

int entry_source_describe(struct entry_source *s, struct err *err)
{
	int r = s->is_described || !s->ops->describe ? 0 : s->ops->describe(s, err);

	s->is_described = !r;
	return r;
}

int entry_source_checksum(struct entry_source *s, uint32_t *ret, struct err *err)
{
	*ret = s->entry.checksum;
	return s->entry.fields & SNAPSHOT_CHECKSUM || !s->entry.size
		       ? 0
		       : s->ops->read(s, tree_add_to_checksum, ret, err);
}

bool tree_is_commit_file(struct file_tree *t, const char *path)
{
	return t->volume && volume_is_commit_file(t->volume, path);
}

/* ---- attributes ---- */

uint32_t entry_attribute_mask(const struct snapshot_entry *e)
{
	return (e->fields & SNAPSHOT_MODE ? NS_ATTR(MODE) : 0u) |
	       (e->fields & SNAPSHOT_UID ? NS_ATTR(UID) : 0u) |
	       (e->fields & SNAPSHOT_GID ? NS_ATTR(GID) : 0u) | (e->fields & SNAPSHOT_TIMES ? TIMES : 0u);
}

NsInode entry_attributes(const struct snapshot_entry *e)
{
	return (NsInode){NS_INIT(inode),
			 .mode = e->mode,
			 .uid = e->uid,
			 .gid = e->gid,
			 .device = e->device,
			 .mtime = e->mtime_ns,
			 .atime = e->atime_ns,
			 .target = ns_text(e->target ? e->target : ""),
			 .defaults = RIGHTS & ~entry_attribute_mask(e)};
}

const char *entry_name(const struct entry_target *t)
{
	const char *slash = strrchr(t->path, '/');

	return slash ? slash + 1 : t->path;
}

int entry_set_xattrs(struct file_tree *t, uint64_t inode, const struct snapshot_entry *e)
{
	int r = 0;

	for (size_t i = 0; !r && i < e->xattr_count; i++) {
		NsXattr x = {NS_INIT(xattr), .name = ns_text(e->xattrs[i].name)};

		x.value = (ProtobufCBinaryData){e->xattrs[i].len, (uint8_t *)ns_text(e->xattrs[i].value)};
		r = volume_set_xattr(t->volume, NULL, inode, &x, 0);
	}
	return r;
}

/* ---- marks ---- */

/* What an entry still lacks. */
enum lack { LACKS_NOTHING, LACKS_TIMES, LACKS_ALL };

/* It points into itself. */
struct mark {
	NsHeaders headers;
	char *pair[2], value[24];
};

/* The value depends on @e, so that a copy of something else leaves the entry alone. NULL for LACKS_NOTHING. */
static NsHeaders *mark_init(struct mark *m, const struct snapshot_entry *e, enum lack lack)
{
	static const uint8_t key[16];
	const uint64_t fields[] = {e->mode, e->uid, e->gid,
				   e->fields & SNAPSHOT_TIMES ? (uint64_t)e->mtime_ns : 0,
				   siphash24(key, e->path, strlen(e->path))};

	(void)snprintf(m->value, sizeof m->value, "%d-%" PRIx64, (int)lack,
		       siphash24(key, fields, sizeof fields));
	m->pair[0] = ns_text(MARK_NAME);
	m->pair[1] = m->value;
	m->headers = (NsHeaders){NS_INIT(headers), .n_other = LENGTH(m->pair), .other = m->pair};
	return lack ? &m->headers : NULL;
}

static enum lack lack_of(const NsInode *n, const struct snapshot_entry *e)
{
	const NsHeaders *h = n->headers;
	struct mark m = {0};

	if (!h || h->n_other != LENGTH(m.pair) || strcmp(h->other[0], MARK_NAME) != 0)
		return LACKS_NOTHING;
	return strcmp(h->other[1], mark_init(&m, e, LACKS_ALL)->other[1]) == 0     ? LACKS_ALL
	       : strcmp(h->other[1], mark_init(&m, e, LACKS_TIMES)->other[1]) == 0 ? LACKS_TIMES
										   : LACKS_NOTHING;
}

/* ---- comparing ---- */

/* Only an ETag that is a digest says something about objects with different keys. Other validators may be times. */
static bool is_digest(const struct validator *v)
{
	enum { MD5_DIGITS = 32 };

	for (size_t i = 0; i < MD5_DIGITS; i++)
		if (i >= v->len || !isxdigit(v->bytes[i]))
			return false;
	return v->kind == VALIDATOR_STRONG;
}

static bool is_original_object(const struct entry_target *t, const struct snapshot_entry *e,
			       const struct tree_attr *a)
{
	return t->is_same_dataset && e->original.kind && tree_is_stored(a) && !a->record->lease &&
	       a->stored_size == e->size && validator_equal(&a->e.validator, &e->original) &&
	       (is_digest(&e->original) || strcmp(a->record->object->path, e->path) == 0);
}

struct comparison {
	struct tree_file existing;
	uint8_t *buffer;
	int status; /* of the comparison itself, which a source may report as its own failure */
};

static int compare_chunk(void *comparison, uint64_t offset, const uint8_t *bytes, uint32_t len,
			 struct err *err)
{
	struct comparison *c = comparison;
	uint32_t found = len;
	int r = tree_file_read(&c->existing, offset, c->buffer, &found, err);

	return c->status = r ? r : found == len && memcmp(c->buffer, bytes, len) == 0 ? 0 : -EEXIST;
}

/* The files have the same size. An equal time would not show that they have the same content. */
static int compare_content(const struct entry_target *t, struct entry_source *s,
			   const struct tree_attr *existing, struct err *err)
{
	if (s->entry.fields & SNAPSHOT_CHECKSUM) {
		uint32_t checksum = 0;
		int r = tree_read_chunks(t->tree, existing, t->cancel, tree_add_to_checksum, &checksum, err);

		return r || checksum == s->entry.checksum ? r : -EEXIST;
	}
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(existing->e.size, (uint64_t)VFS_READ_MAX));
	struct comparison c = {.buffer = buffer};
	int r = buffer ? tree_file_open(t->tree, existing, TREE_EXACT, &c.existing, err) : -ENOMEM;

	if (!r)
		r = s->ops->read(s, compare_chunk, &c, err);
	tree_file_close(&c.existing);
	return c.status ? c.status : r;
}

static int compare_found(const struct entry_target *t, struct entry_source *s, const struct tree_attr *a,
			 struct err *err)
{
	const struct snapshot_entry *e = &s->entry;
	const NsInode *n = a->record;

	if (S_ISREG(e->mode) && S_ISREG(n->mode) && is_original_object(t, e, a))
		return 0;
	int r = s->may_be_link ? entry_source_describe(s, err) : 0;
	if (r)
		return r;
	if ((n->mode & S_IFMT) != (e->mode & S_IFMT) ||
	    (S_ISLNK(e->mode) && strcmp(n->target, e->target) != 0) ||
	    (S_ISREG(e->mode) && n->size != e->size))
		return -EEXIST;
	return S_ISREG(e->mode) && e->size ? compare_content(t, s, a, err) : 0;
}

/* As tree_compare_entry(), without ENTRY_UNFINISHED. The caller passes *ret to tree_entry_done() in any case. */
static int find_and_compare(const struct entry_target *t, struct entry_source *s, struct tree_entry *ret,
			    struct err *err)
{
	struct err why = {0};
	int r = tree_stat(t->tree, t->path, ret, &why);

	/* The rights would tell only whether it is a link, and may cost a request. */
	if (!r && !S_ISDIR(ret->a.record->mode) && volume_needs_rights(t->tree->volume, ret->a.record) &&
	    !is_original_object(t, &s->entry, &ret->a)) {
		tree_entry_done(ret);
		r = tree_stat_with_rights(t->tree, t->path, ret, &why);
	}
	if (r)
		return r == -ENOENT ? r : err_copy(err, r, &why);
	r = compare_found(t, s, &ret->a, &why);
	if (r == -EEXIST)
		return err_set(err, r, "/%.300s exists and differs, and was not replaced", t->path);
	return r == -ENOENT ? err_set(err, -ESTALE, "it was deleted while it was being compared")
	       : r          ? err_copy(err, r, &why)
			    : 0;
}

int tree_compare_entry(const struct entry_target *t, struct entry_source *s, struct err *err)
{
	struct tree_entry found = {0};
	int r = find_and_compare(t, s, &found, err);

	if (!r && lack_of(found.a.record, &s->entry))
		r = ENTRY_UNFINISHED;
	tree_entry_done(&found);
	return r;
}

/* ---- entries without content ---- */

/* What is left for tree_finish_directory(). */
static enum lack final_lack(const struct snapshot_entry *e)
{
	return S_ISDIR(e->mode) && e->fields & SNAPSHOT_TIMES ? LACKS_TIMES : LACKS_NOTHING;
}

/* A setgid parent has given @n its group, and a directory its setgid bit. */
static int complete_node(const struct entry_target *t, const struct snapshot_entry *e, const NsInode *n)
{
	NsInode wanted = entry_attributes(e);
	uint32_t mask = entry_attribute_mask(e) & (S_ISDIR(e->mode) ? RIGHTS : RIGHTS | TIMES);
	struct mark m = {0};

	if (S_ISLNK(e->mode))
		mask &= ~(uint32_t)NS_ATTR(MODE);
	if (e->fields & SNAPSHOT_MODE && !(e->fields & SNAPSHOT_GID) && !(n->defaults & NS_ATTR(GID))) {
		wanted.gid = node_dataset_current_spec(t->tree->dataset, NULL)->access.gid;
		mask |= NS_ATTR(GID);
	}
	wanted.headers = mark_init(&m, e, final_lack(e));
	int r = entry_set_xattrs(t->tree, n->id, e);
	return r ? r : volume_set_attributes(t->tree->volume, NULL, n->id, &wanted, mask | NS_ATTR(HEADERS));
}

static int create_node(const struct entry_target *t, const struct snapshot_entry *e, struct entry_result *ret)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode attributes = entry_attributes(e);
	bool has_rights = e->fields & (SNAPSHOT_MODE | SNAPSHOT_GID),
	     inherits = t->parent.is_setgid && has_rights;
	bool lacks_all = inherits || e->xattr_count || (!S_ISDIR(e->mode) && e->fields & SNAPSHOT_TIMES);
	struct mark m = {0};

	if (inherits && !S_ISLNK(e->mode))
		attributes.mode &= ~(uint32_t)(S_IRWXG | S_IRWXO);
	attributes.headers = mark_init(&m, e, lacks_all ? LACKS_ALL : final_lack(e));
	int r = volume_make_node(t->tree->volume, NULL, (struct volume_name){t->parent.inode, entry_name(t)},
				 &attributes, &reply);
	if (r)
		return r;
	const NsInode *n = reply->inode;
	ret->directory =
		(struct entry_parent){n->id, true, (e->fields & SNAPSHOT_MODE ? e->mode : n->mode) & S_ISGID};
	lacks_all |= has_rights && (n->gid != attributes.gid || (n->mode ^ attributes.mode) & S_ISGID);
	return lacks_all ? complete_node(t, e, n) : 0;
}

/* -EXDEV if the first name is not this file. */
static int create_link(const struct entry_target *t, struct entry_source *s)
{
	CLEANUP(ns_reply_free) NsReply *linked = NULL;
	struct entry_target first = *t;
	struct tree_entry found = {0};

	first.path = t->first_link;
	int r = t->is_first_link_checked ? tree_stat(t->tree, first.path, &found, NULL)
					 : find_and_compare(&first, s, &found, NULL);
	if (!r && (!S_ISREG(found.a.record->mode) || found.a.e.size != s->entry.size))
		r = -EEXIST;
	if (!r)
		r = volume_link(t->tree->volume, NULL, ns_file_id(found.a.record), t->parent.inode,
				entry_name(t), &linked);
	else if (r == -ENOENT || r == -EEXIST)
		r = -EXDEV;
	tree_entry_done(&found);
	return r;
}

/* ---- applying ---- */

static int create(const struct entry_target *t, struct entry_source *s, struct entry_result *ret,
		  struct err *err)
{
	int r = s->copy_inherits ? 0 : entry_source_describe(s, err);

	*ret = (struct entry_result){.method = COPY_NO_CONTENT};
	if (r || !S_ISREG(s->entry.mode))
		return r ? r : create_node(t, &s->entry, ret);
	r = t->first_link ? create_link(t, s) : -EXDEV;
	return r == -EXDEV ? entry_create_file(t, s, ret, err) : r;
}

/* A directory that was only read from the store can be forgotten, and be read again with another inode. */
static int create_in_parent(const struct entry_target *t, struct entry_source *s, struct entry_result *ret,
			    struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	CLEANUP(free_str) char *parent = mem_strndup(t->path, (size_t)MAX(entry_name(t) - t->path - 1, 0));
	struct entry_target again = *t;
	int r = parent ? create(t, s, ret, err) : -ENOMEM;

	if (r == -ENOENT && !err->code && !t->parent.is_own &&
	    volume_lookup(t->tree->volume, NS_ROOT, parent, &found) == 0 && found->inode->imported_bytes &&
	    found->inode->id != t->parent.inode) {
		again.parent.inode = found->inode->id;
		r = create(&again, s, ret, err);
	}
	return r == -ENOENT && !err->code
		       ? err_set(err, r, "its directory /%.300s was removed meanwhile", parent)
		       : r;
}

static int adopt(const struct entry_target *t, struct entry_source *s, struct entry_result *ret,
		 struct err *err)
{
	struct tree_entry found = {0};
	int r = find_and_compare(t, s, &found, err);
	const NsInode *n = found.a.record;

	if (!r && !S_ISREG(n->mode) && n->headers)
		r = entry_source_describe(s, err);
	if (!r) {
		enum lack lack = lack_of(n, &s->entry);

		*ret = (struct entry_result){.method = COPY_EXISTED,
					     .directory = {n->id, lack != LACKS_NOTHING, n->mode & S_ISGID}};
		r = lack == LACKS_ALL ? complete_node(t, &s->entry, n) : 0;
	}
	tree_entry_done(&found);
	return r;
}

int tree_apply_entry(const struct entry_target *t, struct entry_source *s, struct entry_result *ret,
		     struct err *err)
{
	struct err why = {0};
	int r = t->expects_absent && *t->path ? -ENOENT : adopt(t, s, ret, &why);

	if (r == -ENOENT &&
	    (r = create_in_parent(t, s, ret, &why)) == -EEXIST) { /* another writer was faster */
		why = (struct err){0};
		r = adopt(t, s, ret, &why);
		if (r == -ENOENT)
			r = err_set(&why, -EEXIST, "/%.300s exists and differs, and was not replaced",
				    t->path);
	}
	return r ? err_copy(err, tree_name_cause(t->tree, r, &why), &why) : 0;
}

/* The headers of a claim's directory are not a mark, and stay. */
int tree_finish_directory(struct file_tree *t, const char *path, const struct snapshot_entry *e,
			  struct err *err)
{
	struct tree_entry found = {0};
	NsInode wanted = entry_attributes(e);
	int r = tree_stat(t, path, &found, err);

	if (!r && S_ISDIR(found.a.record->mode))
		r = volume_set_attributes(t->volume, NULL, found.a.inode, &wanted,
					  TIMES | (lack_of(found.a.record, e) ? NS_ATTR(HEADERS) : 0u));
	tree_entry_done(&found);
	return tree_name_cause(t, r, err);
}
