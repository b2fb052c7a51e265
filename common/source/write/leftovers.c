/*
 * Lists and deletes whole directories of a store, when a user asks for it.
 */
#include <stdio.h>
#include <stdlib.h>

#include "common/base/mem.h"
#include "common/source/web/http_url.h"
#include "common/source/write/driver.h"

enum { TREE_GROWTH = 1024, TREE_ENTRIES_MAX = 1000000 };

static int visit_entries(void *visitor, const struct source_entry *entries, size_t count)
{
	const struct source_visitor *v = visitor;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < count; i++)
		rc = v->visit(v->ctx, &entries[i]);
	return rc;
}

int source_each_entry(const struct source_writer *w, const char *prefix, struct source_visitor visitor,
		      struct err *err)
{
	const struct write_job job = {.writer = w, .key = prefix, .err = err};
	int rc = write_list(&job, &(struct source_list_request){.prefix = prefix,
								.temporaries = true,
								.continues = true,
								.entries = visit_entries,
								.ctx = &visitor});

	return *prefix && (rc == -ENOENT || rc == -ENOTDIR) ? 0 : rc;
}

int source_each_upload(const struct source_writer *w, const char *prefix, source_upload_fn *visit, void *ctx,
		       struct err *err)
{
	const struct write_job job = {.writer = w, .key = prefix, .err = err};

	return write_driver_of(&job)->each_upload ? write_driver_of(&job)->each_upload(&job, visit, ctx) : 0;
}

int source_abort_upload(const struct source_writer *w, const struct source_open_upload *upload,
			struct err *err)
{
	struct write_job job = {.writer = w, .key = upload->key, .err = err};
	CLEANUP(free_str) char *id = http_url_escape(upload->id);

	return id ? write_driver_of(&job)->discard(&job, "", id) : write_fail(&job, -ENOMEM, NULL);
}

static bool skips_all(UNUSED void *ctx, UNUSED const char *path, UNUSED size_t len)
{
	return true;
}

struct level {
	struct source_visitor visitor;
	size_t prefix_len;
};

/* A store may ignore the delimiter. A directory is then visited once for each key below it. */
static int visit_children(void *level, const struct source_entry *entries, size_t count)
{
	const struct level *l = level;
	int rc = 0;

	for (const struct source_entry *e = entries; rc == 0 && e < entries + count; e++) {
		if (e->key_len <= l->prefix_len)
			continue;
		const char *slash = memchr(e->key + l->prefix_len, '/', e->key_len - l->prefix_len);
		const struct source_entry directory = {.type = SOURCE_TYPE_DIR,
						       .key = e->key,
						       .key_len = slash ? (size_t)(slash - e->key) : 0};
		rc = l->visitor.visit(l->visitor.ctx, slash ? &directory : e);
	}
	return rc;
}

int source_each_child(const struct source_writer *w, const char *prefix, struct source_visitor visitor,
		      struct err *err)
{
	const struct write_job job = {.writer = w, .key = prefix, .err = err};
	int rc = write_list(&job,
			    &(struct source_list_request){.prefix = prefix,
							  .shallow = true,
							  .continues = true,
							  .skips = skips_all,
							  .entries = visit_children,
							  .ctx = &(struct level){visitor, strlen(prefix)}});

	return *prefix && (rc == -ENOENT || rc == -ENOTDIR) ? 0 : rc;
}

struct directory_scan {
	struct level level;
	char last[SOURCE_KEY_MAX +
		  2]; /* the greatest key so far, or what follows all keys of its directory */
	bool has_more;
};

static int visit_used(void *scan, const struct source_entry *entries, size_t count)
{
	struct directory_scan *s = scan;
	size_t skip = s->level.prefix_len;
	int rc = 0;

	for (const struct source_entry *e = entries; rc == 0 && e < entries + count; e++) {
		const char *slash = e->key_len > skip ? memchr(e->key + skip, '/', e->key_len - skip) : NULL;
		int len = (int)(slash ? (size_t)(slash - e->key) : e->key_len);
		char next[sizeof s->last];

		/* The largest character of UTF-8 sorts after the names in the directory. */
		(void)snprintf(next, sizeof next, "%.*s%s", len, e->key, slash ? "/\xf4\x8f\xbf\xbf" : "");
		if (slash && strcmp(next, s->last) != 0)
			rc = visit_children(&s->level, e, 1);
		if (strcmp(next, s->last) > 0)
			memcpy(s->last, next, sizeof next);
	}
	return rc;
}

static bool ends_after_page(void *scan)
{
	return ((struct directory_scan *)scan)->has_more = true;
}

int source_each_used_directory(const struct source_writer *w, const char *prefix,
			       struct source_visitor visitor, struct err *err)
{
	const struct write_job job = {.writer = w, .key = prefix, .err = err};
	struct directory_scan s = {{visitor, strlen(prefix)}, "", true};
	char after[sizeof s.last];
	int rc = 0;

	while (rc == 0 && s.has_more) {
		memcpy(after, s.last, sizeof after);
		s.has_more = false;
		rc = write_list(&job, &(struct source_list_request){.prefix = prefix,
								    .start_after = *after ? after : NULL,
								    .has_enough = ends_after_page,
								    .continues = true,
								    .entries = visit_used,
								    .ctx = &s});
		if (rc == 0 && s.has_more &&
		    strcmp(after, s.last) == 0) /* a page can be empty, and have no key to go on from */
			return source_each_child(w, prefix, visitor, err);
	}
	return rc;
}

/* write_validate() refuses the name of a temporary file, so it gets another name in the same directory. */
static int validate_temporary(const struct write_job *job)
{
	const char *slash = strrchr(job->key, '/');
	CLEANUP(free_str)
	char *sibling = mem_printf("%.*sx", slash ? (int)(slash + 1 - job->key) : 0, job->key);
	struct write_job other = write_job_for(job, sibling);

	return sibling ? write_validate(&other) : write_fail(job, -ENOMEM, NULL);
}

int source_head_hidden(const struct source_writer *w, const char *key, struct source_object *ret,
		       struct err *err)
{
	struct write_job job = {.writer = w, .key = key, .err = err};

	if (!source_is_temporary(key, strlen(key)))
		return source_head(w, key, ret, err);
	int rc = validate_temporary(&job);
	if (rc == 0)
		rc = write_driver_of(&job)->head(&job);
	*ret = job.result;
	return rc;
}

int source_delete_hidden(const struct source_writer *w, const char *key, struct err *err)
{
	struct write_job job = {.writer = w, .key = key, .err = err};

	if (!source_is_temporary(key, strlen(key)))
		return source_delete_temporary(w, key, NULL, err);
	int rc = validate_temporary(&job);
	if (rc == 0)
		rc = write_driver_of(&job)->remove(&job);
	return rc == -ENOENT ? 0 : rc;
}

/* The keys below a directory. That of a directory has a final slash. */
struct tree {
	const char *prefix;
	char **keys; /* owned, as each is */
	size_t count;
};

static int add_to_tree(void *tree, const struct source_entry *e)
{
	struct tree *t = tree;
	size_t len = strlen(t->prefix);

	if (e->key_len <= len || memcmp(e->key, t->prefix, len) != 0)
		return 0;
	if (t->count == TREE_ENTRIES_MAX)
		return -E2BIG;
	char **keys =
		t->count % TREE_GROWTH ? t->keys : mem_resize(t->keys, t->count + TREE_GROWTH, sizeof *keys);
	if (!keys)
		return -ENOMEM;
	t->keys = keys;
	keys[t->count] = mem_printf("%.*s%s", (int)e->key_len, e->key, e->type == SOURCE_TYPE_DIR ? "/" : "");
	if (!keys[t->count])
		return -ENOMEM;
	t->count++;
	return 0;
}

static int compare_keys(const void *left, const void *right)
{
	return strcmp(*(char *const *)left, *(char *const *)right);
}

static int delete_entry(const struct source_writer *w, char *key, struct err *err)
{
	size_t len = strlen(key);

	if (key[len - 1] != '/')
		return source_is_hidden(key, len) ? source_delete_hidden(w, key, err)
						  : source_delete(w, key, NULL, err);
	key[len - 1] = '\0';
	return source_rmdir(w, key, SOURCE_ANY_AGE, err);
}

int source_delete_tree(const struct source_writer *w, const char *key, int (*check)(void *ctx), void *ctx,
		       struct err *err)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s/", key);
	struct write_job job = {.writer = w, .key = key, .err = err};
	struct tree t = {.prefix = prefix};

	if (!prefix)
		return write_fail(&job, -ENOMEM, NULL);
	int rc = write_validate(&job);
	if (rc == 0)
		rc = source_each_entry(w, prefix, (struct source_visitor){add_to_tree, &t}, err);
	if (rc == -E2BIG)
		rc = write_fail(&job, rc,
				"it has over a million objects; delete them with the store's own tools");
	if (t.count)
		qsort(t.keys, t.count, sizeof *t.keys, compare_keys);
	while (t.count) { /* backwards, so that a directory comes after its entries */
		CLEANUP(free_str) char *entry = t.keys[--t.count];
		rc = rc ? rc : check(ctx);
		rc = rc ? rc : delete_entry(w, entry, err);
	}
	(void)mem_free(t.keys);
	rc = rc ? rc : check(ctx);
	return rc ? rc : source_rmdir(w, key, SOURCE_ANY_AGE, err);
}
