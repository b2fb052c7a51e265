/*
 * Extended attributes: what is known of a file, by name. Only what a copy of the file should keep is listed: its key, where the
 * path does not tell it.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"

#define PREFIX "user.larder."

/* A file whose attribute is asked for. */
struct asked {
	struct session *session;
	struct vfs_entry entry;

	struct cache_object *object; /* NULL: it is empty */
	char number[24];
};

/* The value, borrowed from @a; NULL: the file has none. */
typedef const char *value_of(struct asked *a, size_t *ret_len);

static const char *key_of(struct asked *a, size_t *ret_len)
{
	*ret_len = a->entry.e.key_len;
	return a->entry.e.key;
}

/* As the store wrote it. What stands for it where there is none, or a longer one, has a blank or a mark, or is no text. */
static const char *etag_of(struct asked *a, size_t *ret_len)
{
	const struct validator *v = &a->entry.e.validator;

	for (size_t i = 0; i < v->len; i++)
		if (v->bytes[i] <= ' ' || v->bytes[i] > '~')
			return NULL;
	if (v->len > 7 && memcmp(v->bytes, "sha256:", 7) == 0)
		return NULL;
	*ret_len = v->len;
	return v->len ? (const char *)v->bytes : NULL;
}

static const char *number(struct asked *a, uint64_t v, size_t *ret_len)
{
	*ret_len = (size_t)snprintf(a->number, sizeof a->number, "%" PRIu64, v);
	return a->number;
}

static const char *version_of(struct asked *a, size_t *ret_len)
{
	return number(a, a->entry.e.version, ret_len);
}

static const char *source_of(struct asked *a, size_t *ret_len)
{
	return number(a, a->entry.e.source, ret_len);
}

static const char *cached_of(struct asked *a, size_t *ret_len)
{
	return number(a, a->object ? cache_file_bytes_held(a->object) : 0, ret_len);
}

static const char *tier_of(struct asked *a, size_t *ret_len)
{
	const char *tier = a->object ? cache_file_usage(a->object).tier : "";

	*ret_len = strlen(tier);
	return *tier ? tier : NULL;
}

static const struct attribute {
	const char *name; /* behind PREFIX */
	value_of *value;
	bool cached; /* the cache is asked */
} attributes[] = {
	{"key", key_of, false},       {"etag", etag_of, false},    {"version", version_of, false},
	{"source", source_of, false}, {"cached", cached_of, true}, {"tier", tier_of, true},
};

static const struct attribute *find(const char *name)
{
	if (strncmp(name, PREFIX, sizeof PREFIX - 1) != 0)
		return NULL;
	for (size_t i = 0; i < LENGTH(attributes); i++)
		if (strcmp(name + sizeof PREFIX - 1, attributes[i].name) == 0)
			return &attributes[i];
	return NULL;
}

/* A value, or a list: its length where the caller asks for that with size 0. */
static void reply_text(fuse_req_t req, const char *text, size_t len, size_t size)
{
	session_fault_in(text, len); /* it may be a constant that nothing has looked at yet */
	if (size == 0)
		(void)fuse_reply_xattr(req, len);
	else if (len > size)
		(void)fuse_reply_err(req, ERANGE);
	else
		(void)fuse_reply_buf(req, text, len);
}

/* Programs ask every file that they list for attributes (labels, POSIX ACLs): that there is none is no error of ours, and nothing
 * is looked up for it. ls(1) asks no more files of the mount when it hears that there are none at all of a kind. */
static void reply_none(fuse_req_t req, const char *name)
{
	bool user = strncmp(name, "user.", 5) == 0;

	(void)fuse_reply_err(req, !user ? EOPNOTSUPP : name[5] ? ENODATA : EINVAL);
}

void op_getxattr(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
	const struct attribute *attribute = find(name);
	struct asked a = {.session = session_of(req)};
	const struct session_view *view = &a.session->view;
	size_t len = 0;

	if (!attribute) {
		reply_none(req, name);
		return;
	}
	int r = session_entry_of(a.session, id, &a.entry);
	if (!r && a.entry.e.type != VFS_FILE)
		r = -ENODATA;
	if (!r && attribute->cached && a.entry.e.size)
		r = vfs_open(view->fs, &a.entry, VFS_INSPECT, &a.object, NULL);
	const char *value = r ? NULL : attribute->value(&a, &len);
	if (r && r != -ENODATA)
		session_reply_error(a.session, req, r);
	else if (value)
		reply_text(req, value, len, size);
	else
		(void)fuse_reply_err(req, ENODATA);
	(void)cache_put(a.object);
}

/* Whether the path, below a mount path or not, tells the key. */
static bool path_tells_key(const struct vfs_entry *f)
{
	size_t len = f->e.key_len, path_len = f->e.path_len;
	const char *key = f->e.key;

	return len <= path_len && memcmp(f->e.path + path_len - len, key, len) == 0 &&
	       (len == path_len || f->e.path[path_len - len - 1] == '/');
}

void op_listxattr(fuse_req_t req, fuse_ino_t id, size_t size)
{
	static const char list[] = PREFIX "key";
	struct session *s = session_of(req);
	struct vfs_entry f;
	int r = session_entry_of(s, id, &f);

	if (r)
		session_reply_error(s, req, r);
	else if (f.e.type == VFS_FILE && !path_tells_key(&f))
		reply_text(req, list, sizeof list, size);
	else
		reply_text(req, "", 0, size);
}
