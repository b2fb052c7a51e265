#include "cache-node/gateway/hub_json.h"

#include <string.h>

#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/text.h"
#include "common/kube/json.h"
#include "common/kube/kube.h"

/* Appends @item, which it takes, with a comma if it follows another. */
static void append(struct markup *out, cJSON *item)
{
	char *text = item ? cJSON_PrintUnformatted(item) : NULL;

	out->failed |= !text;
	markup_text(out, out->len && out->text[out->len - 1] == '}' ? "," : "");
	markup_text(out, text ? text : "");
	cJSON_free(text);
	cJSON_Delete(item);
}

static void append_file(struct markup *out, cJSON *item, const struct hub_file *f, const char *hash_name)
{
	if (*f->lfs)
		out->failed |= !json_put(item, "lfs",
					 json_make("{$s: $s, 'size': $u, 'pointerSize': $u}", hash_name,
						   f->lfs, f->size, f->pointer_size));
	append(out, item);
}

/* The arguments are those of a hub_visit_fn. */
static void append_entry(struct markup *out, const struct hub_file *f, size_t len)
{
	CLEANUP(free_str) char *path = mem_strndup(f->path, len);

	if (!path)
		out->failed = true;
	else if (f->path[len])
		append(out, json_make("{'type': 'directory', 'oid': $s, 'size': $u, 'path': $s}",
				      f->path[len + 1] ? "" : f->oid, UINT64_C(0), path));
	else
		append_file(out,
			    json_make("{'type': 'file', 'oid': $s, 'size': $u, 'path': $s}", f->oid, f->size,
				      path),
			    f, "oid");
}

void hub_json_info(struct markup *out, const struct hub_commit *c, bool with_blobs)
{
	markup_bytes(out, c->info, strlen(c->info) - 1);
	markup_text(out, ",\"siblings\":[");
	for (const struct hub_file *f = c->files; f < c->files + c->count; f++) {
		if (f->path[strlen(f->path) - 1] == '/')
			continue;
		if (with_blobs)
			append_file(out,
				    json_make("{'rfilename': $s, 'blobId': $s, 'size': $u}", f->path, f->oid,
					      f->size),
				    f, "sha256");
		else
			append(out, json_make("{'rfilename': $s}", f->path));
	}
	markup_text(out, "]}");
}

struct tree_page {
	struct markup *out;
	uint64_t skip, seen;
};

static int add_to_page(void *ctx, const struct hub_file *f, size_t len)
{
	struct tree_page *page = ctx;

	if (page->seen == page->skip + HUB_PAGE_ENTRIES)
		return 1;
	if (page->seen++ >= page->skip)
		append_entry(page->out, f, len);
	return 0;
}

bool hub_json_tree(struct markup *out, const struct hub_commit *c, const char *directory, bool recursive,
		   uint64_t skip)
{
	markup_text(out, "[");
	bool has_more =
		hub_commit_list(c, directory, recursive, add_to_page, &(struct tree_page){out, skip, 0});
	markup_text(out, "]");
	return has_more;
}

void hub_json_paths(struct markup *out, const struct hub_commit *c, char *form)
{
	markup_text(out, "[");
	for (char *field; (field = strsep(&form, "&"));) {
		for (char *plus = field; (plus = strchr(plus, '+'));)
			*plus = ' ';
		field[percent_decode(field, strlen(field))] = '\0';
		const char *path = text_after(field, "paths=");
		const struct hub_file *f = path ? hub_commit_find(c, path) : NULL;
		if (f)
			append_entry(out, f, strlen(path));
	}
	markup_text(out, "]");
}

void hub_json_error(struct markup *out, const char *message)
{
	append(out, json_make("{'error': $s}", message));
}
