#include "cache-node/job/selection.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/tree/hub.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/dataset/glob.h"
#include "common/manifest/spool.h"

/* ---- walking the tree ---- */

struct selector {
	const struct selection *selection;
	bool (*proceeds)(void *ctx);
	void *proceeds_ctx;
	int (*visit)(void *ctx, uint64_t config, const struct manifest_found *f);
	void *ctx;
};

static bool is_selected(const struct selection *s, const struct vfs_attr *e)
{
	const Larder__V1__JobSpec *spec = s->spec;

	for (size_t i = 0; i < spec->n_globs; i++)
		if ((e->type == VFS_DIR ? glob_may_select_below : glob_selects)(s->globs[i], e->path,
										e->path_len))
			return true;
	return !spec->n_globs || !e->path_len;
}

/* All nodes must select the same files for a load, whatever each has used. So what only some list must be spelled out. */
static bool is_left_out(const struct selection *s, const struct vfs_attr *e)
{
	const Larder__V1__JobSpec *spec = s->spec;

	if (e->type != VFS_DIR || spec->kind != LARDER__V1__JOB_SPEC__KIND__LOAD ||
	    !tree_hub_is_incidental(s->tree, e->path))
		return false;
	for (size_t i = 0; i < spec->n_globs; i++) {
		const char *found = strstr(s->globs[i], e->path);
		if (found && strchr("/", found[e->path_len]))
			return false;
	}
	for (size_t i = 0; i < spec->n_paths; i++)
		if (spec->paths[i].len == e->path_len &&
		    memcmp(spec->paths[i].data, e->path, e->path_len) == 0)
			return false;
	return true;
}

static int select_entry(void *ctx, const struct tree_attr *a)
{
	const struct selector *s = ctx;
	struct manifest_found object;

	if (!s->proceeds(s->proceeds_ctx))
		return -ECANCELED;
	if (!is_selected(s->selection, &a->e) || is_left_out(s->selection, &a->e))
		return 0;
	if (a->e.type != VFS_FILE || a->is_special)
		return TREE_DESCEND;
	tree_describe_object(a, &object);
	return s->visit(s->ctx, a->e.config, &object);
}

static int select_missing(const struct selector *s, const char *path)
{
	struct manifest_found missing;

	missing.e = (struct manifest_entry){.path = path, .path_len = strlen(path), .key = ""};
	return s->proceeds(s->proceeds_ctx) ? s->visit(s->ctx, 0, &missing) : -ECANCELED;
}

/* Blanks at the end of a line belong to the name if such a file exists. */
static int select_listed(struct selector *s, ProtobufCBinaryData bytes, struct err *err)
{
	CLEANUP(free_str) char *path = mem_strndup(bytes.len ? (const char *)bytes.data : "", bytes.len);
	size_t len = bytes.len;

	while (len > 1 && strchr(" \t/", bytes.data[len - 1]))
		len--;
	CLEANUP(free_str) char *trimmed = path ? mem_strndup(path, strnlen(path, len)) : NULL;
	if (!trimmed)
		return err_set(err, -ENOMEM, "out of memory");
	if (strlen(path) != bytes.len)
		return select_missing(s, path);
	int r = tree_walk(s->selection->tree, path, select_entry, s, err);
	if (r == -ENOENT && len < bytes.len)
		r = tree_walk(s->selection->tree, trimmed, select_entry, s, err);
	if (r != -ENOENT)
		return r;
	r = select_missing(s, path);
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

static int walk_tree(struct selector s, struct err *err)
{
	const struct selection *selection = s.selection;
	int r = 0;

	for (size_t i = 0; !r && i < selection->spec->n_globs; i++)
		r = tree_hub_discover(selection->tree, selection->globs[i], err);
	if (!r && !selection->spec->n_paths)
		r = tree_walk(selection->tree, "", select_entry, &s, err);

	for (size_t i = 0; !r && i < selection->spec->n_paths; i++)
		r = select_listed(&s, selection->spec->paths[i], err);
	return r;
}

/* ---- the temporary file: for each file the config, the struct, the path and the key ---- */

static int save(void *file, uint64_t config, const struct manifest_found *f)
{
	const struct manifest_entry *e = &f->e;
	bool written = fwrite(&config, sizeof config, 1, file) == 1 && fwrite(e, sizeof *e, 1, file) == 1 &&
		       fwrite(e->path, 1, e->path_len, file) == e->path_len &&
		       fwrite(e->key, 1, e->key_len, file) == e->key_len;

	return written ? 0 : -errno;
}

static bool read_string(FILE *file, size_t len, char ret[MANIFEST_PATH_MAX + 1])
{
	if (len > MANIFEST_PATH_MAX)
		return false;
	ret[len] = '\0';
	return fread(ret, 1, len, file) == len;
}

/* A stream over the temporary file with an offset of its own. */
struct reader_at {
	int fd;
	off_t offset;
};

static ssize_t read_at(void *cookie, char *buf, size_t size)
{
	struct reader_at *at = cookie;
	ssize_t n = pread(at->fd, buf, size, at->offset);

	at->offset += MAX(n, 0);
	return n;
}

static int replay(FILE *file, const struct selection_visitor *v)
{
	struct manifest_found f;
	uint64_t config;
	int r = 0;

	while (!r && fread(&config, sizeof config, 1, file) == 1) {
		if (fread(&f.e, sizeof f.e, 1, file) != 1 || !read_string(file, f.e.path_len, f.path) ||
		    !read_string(file, f.e.key_len, f.key))
			return -EIO;
		f.e.path = f.path;
		f.e.key = f.key;
		r = v->proceeds(v->ctx) ? v->visit(v->ctx, config, &f) : -ECANCELED;
	}
	return !r && ferror(file) ? -EIO : r;
}

static int cannot_save(int r, struct err *err)
{
	return err_set(err, r, "cannot save the list of files in the state directory: %s", err_text(r));
}

int selection_prepare(struct selection *s, int temp_dir_fd, bool (*proceeds)(void *ctx), void *ctx,
		      struct err *err)
{
	s->globs = mem_calloc(s->spec->n_globs + 1, sizeof *s->globs);
	for (size_t i = 0; i < s->spec->n_globs; i++)
		if (!s->globs || !(s->globs[i] = tree_hub_expand_name(s->tree, s->spec->globs[i])))
			return err_set(err, -ENOMEM, "out of memory");
	if (tree_is_immutable(s->tree))
		return 0;
	int fd = spool_file(temp_dir_fd);
	s->saved = fd < 0 ? NULL : fdopen(fd, "w+");
	if (!s->saved) {
		(void)fd_close(fd);
		return cannot_save(fd < 0 ? fd : -ENOMEM, err);
	}
	int r = walk_tree((struct selector){s, proceeds, ctx, save, s->saved}, err);
	return !r && fflush(s->saved) != 0 ? cannot_save(-errno, err) : r;
}

void selection_done(struct selection *s)
{
	for (char **glob = s->globs; glob && *glob; glob++)
		(void)mem_free(*glob);
	s->globs = mem_free(s->globs);
	if (s->saved)
		(void)fclose(TAKE(s->saved));
}

int selection_visit(const struct selection *s, const struct selection_visitor *v)
{
	if (!s->saved)
		return walk_tree((struct selector){s, v->proceeds, v->ctx, v->visit, v->ctx}, NULL);
	struct reader_at at = {.fd = fileno(s->saved)};
	FILE *file = fopencookie(&at, "r", (cookie_io_functions_t){.read = read_at});
	if (!file)
		return -ENOMEM;
	int r = replay(file, v);
	(void)fclose(file);
	return r;
}
