#include "cache-node/sync/incomplete.h"
#include "cache-node/write/leftovers.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/write/control.h"
#include "cache-node/write/volumes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/kind.h"

#define FOUND_MAX         100000u
#define CLUSTER_ID_DIGITS 8u

/* What Larder has made for itself: a temporary object, the marker of an incomplete directory, or the previous copy of one. */
struct found {
	char *key; /* owned */
	uint64_t size;
	int64_t mtime_ns;
};

struct search {
	struct volume *volume;
	struct source_writer writer;
	struct found *found; /* owned */
	size_t count;
	struct err *err;
};

static const char *name_of(const char *key)
{
	const char *slash = strrchr(key, '/');

	return slash ? slash + 1 : key;
}

/* The name of the directory whose marker is @key, or NULL. */
static const char *marked_name(const char *key)
{
	const char *name = text_after(name_of(key), NS_MARKER_PREFIX);

	return name && *name && strcmp(name, ".") != 0 && strcmp(name, "..") != 0 ? name : NULL;
}

/* Whether @key is the previous copy of a directory beside it, or of the one around it. */
static bool is_previous(const char *key)
{
	const char *name = text_after(name_of(key), NS_PREVIOUS_PREFIX);

	return name && (*name || name_of(key) != key);
}

static enum previous_place place_of(const char *previous)
{
	return strcmp(name_of(previous), NS_PREVIOUS_PREFIX) == 0 ? PREVIOUS_INSIDE : PREVIOUS_BESIDE;
}

/* The key of that directory's marker, or NULL. */
static char *marker_of_previous(const char *key)
{
	const char *name = name_of(key);

	if (place_of(key) == PREVIOUS_INSIDE)
		return incomplete_marker_of(key, (size_t)(name - key) - 1);
	return mem_printf("%.*s" NS_MARKER_PREFIX "%s", (int)(name - key), key,
			  name + strlen(NS_PREVIOUS_PREFIX));
}

static bool is_kept(const char *key)
{
	return text_after(name_of(key), NS_KEPT_PREFIX) != NULL;
}

/* A mount can create other names that start with NS_TEMPORARY_PREFIX. */
static bool is_temporary(const char *key)
{
	const char *spill = text_after(name_of(key), NS_SPILL_PREFIX);
	const char *numbers = spill ? spill : text_after(name_of(key), NS_TEMPORARY_PREFIX);

	if (!numbers)
		return source_is_hidden(key, strlen(key));
	return strchr(numbers, '-') && !numbers[strspn(numbers, "0123456789abcdef-")];
}

/* ---- finding ---- */

/* Cuts a key that lies in a previous copy off after the name of that. */
static bool cut_at_previous(char *key)
{
	char *name = text_after(key, NS_PREVIOUS_PREFIX) ? key : strstr(key, "/" NS_PREVIOUS_PREFIX);
	char *end = name ? strchr(name + 1, '/') : NULL;

	if (end)
		*end = '\0';
	return end && is_previous(key);
}

static int add_found(void *search, const struct source_entry *e)
{
	struct search *s = search;

	if (e->type != SOURCE_TYPE_FILE || !memmem(e->key, e->key_len, ".larder-", strlen(".larder-")))
		return 0;
	CLEANUP(free_str) char *key = mem_strndup(e->key, e->key_len);
	if (key && (cut_at_previous(key) ? s->count && strcmp(s->found[s->count - 1].key, key) == 0
					 : !is_temporary(key) && !marked_name(key)))
		return 0;
	if (s->count == FOUND_MAX)
		return -E2BIG;
	struct found *found = key ? mem_resize(s->found, s->count + 1, sizeof *found) : NULL;
	if (!found)
		return -ENOMEM;
	s->found = found;
	found[s->count++] = (struct found){TAKE(key), e->size, e->mtime_ns};
	return 0;
}

/* Adds the temporary object @key, or the marker of the directory @key. A listing of the parent could be huge. */
static int find_named(struct search *s, const char *key)
{
	const char *name = name_of(key);
	CLEANUP(free_str)
	char *own = mem_printf("%.*s%s%s", (int)(name - key), key, is_temporary(key) ? "" : NS_MARKER_PREFIX,
			       name);
	struct source_object object;

	int r = own ? source_head_hidden(&s->writer, own, &object, s->err) : -ENOMEM;
	if (r)
		return r == -ENOENT || r == -ENOTDIR || r == -ENAMETOOLONG ? 0 : r;
	return add_found(s, &(struct source_entry){.type = object.type,
						   .key = own,
						   .key_len = strlen(own),
						   .size = object.size,
						   .mtime_ns = object.written_ns});
}

static int compare_found(const void *left, const void *right)
{
	return strcmp(((const struct found *)left)->key, ((const struct found *)right)->key);
}

static int find_all(struct search *s, const char *key, bool only_named)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", key, *key ? "/" : "");
	int r = !prefix ? -ENOMEM : *key ? find_named(s, key) : 0;

	if (!r && (!only_named || is_previous(key)) && !is_temporary(key))
		r = source_each_entry(&s->writer, prefix, (struct source_visitor){add_found, s}, s->err);
	if (r == -E2BIG)
		return err_set(s->err, r, "there are more than %u leftovers; name a directory", FOUND_MAX);
	if (s->count)
		qsort(s->found, s->count, sizeof *s->found, compare_found);
	return r;
}

static int add_to_sum(void *leftover, const struct source_entry *e)
{
	Larder__V1__Leftover *l = leftover;

	l->objects += e->type != SOURCE_TYPE_DIR;
	l->bytes += e->type != SOURCE_TYPE_DIR ? e->size : 0;
	l->modified_ns = MAX(l->modified_ns, e->mtime_ns);
	return 0;
}

/* ---- what this cluster needs ---- */

/* 1 if @v has a change at or below @path, else 0 or -errno. */
static int has_changes(struct volume *v, const char *path)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(PENDING), .path = ns_text(path)}, &reply);

	return r ? r : reply->n_changes || reply->more;
}

/* 1 if the mounts of @v show @path, else 0 or -errno. What they show is theirs to delete. */
static int is_shown(struct volume *v, const char *path)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = volume_call(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = ns_text(path)},
			    &found);

	return r == -ENOENT || r == -ENOTDIR ? 0 : r ? r : 1;
}

/* The directory whose marker is @key, with a final slash; or NULL. */
static char *marked_directory(const char *key)
{
	return mem_printf("%.*s%s/", (int)(name_of(key) - key), key, marked_name(key));
}

static int directory_is_needed(struct volume *v, const char *marker)
{
	CLEANUP(free_str) char *path = marked_directory(marker);

	if (!path)
		return -ENOMEM;
	path[strlen(path) - 1] = '\0';
	int r = is_shown(v, path);
	r = r ? r : has_changes(v, marker);
	return r ? r : has_changes(v, path);
}

/* The address of @key in @source, or NULL. Stores with equal names count as one. */
static char *address_of(const struct dataset_source *source, const char *key)
{
	char text[NS_PATH_MAX + 1];

	size_t len = MIN(dataset_source_text(source, text, sizeof text), sizeof text - 1);
	return mem_printf("%s%s%s", text, len && text[len - 1] == '/' ? "" : "/", key);
}

/* The names of the node's datasets. */
struct names {
	char (*items)[DATASET_FULL_MAX]; /* owned */
	size_t count;
	int error;
};

static void add_name(void *names, struct node_dataset *d)
{
	struct names *n = names;
	void *items = mem_resize(n->items, n->count + 1, sizeof *n->items);

	if (!items) {
		n->error = -ENOMEM;
		return;
	}
	n->items = items;
	(void)snprintf(n->items[n->count++], sizeof *n->items, "%s", node_dataset_name(d));
}

/* 1 if @v needs what is at @key, else 0 or -errno. */
typedef int need_fn(struct volume *v, const char *key);

static int object_is_needed_by(struct volume *v, const char *key)
{
	if (marked_name(key))
		return directory_is_needed(v, key);
	if (is_previous(key)) {
		CLEANUP(free_str) char *marker = marker_of_previous(key);

		return marker ? has_changes(v, marker) : -ENOMEM;
	}
	int r = source_is_hidden(key, strlen(key)) && !is_kept(key) ? 0 : is_shown(v, key);
	return r ? r : temporary_is_needed(v, key);
}

static int upload_is_needed_by(struct volume *v, const char *key)
{
	return is_temporary(key) ? object_is_needed_by(v, key) : has_changes(v, key);
}

/* 1 if a source of @spec lies within the directory whose marker has the address @marker; else 0 or -ENOMEM. */
static int has_source_within(const struct dataset *spec, const char *marker)
{
	CLEANUP(free_str) char *directory = marked_directory(marker);
	int r = 0;

	for (size_t i = 0; !r && i < spec->source_count; i++) {
		CLEANUP(free_str) char *prefix = address_of(&spec->sources[i], "");
		r = directory && prefix ? text_after(prefix, directory) != NULL : -ENOMEM;
	}
	return r;
}

/* Another dataset of this cluster may have the same prefix, or one above or below it. */
static int is_needed_by_other(struct search *s, const char *dataset, const char *address, need_fn *needs)
{
	CLEANUP(datasets_unref)
	struct node_dataset *d = datasets_find(s->volume->all->config.datasets, dataset);
	const struct dataset *spec = d && d != s->volume->dataset ? node_dataset_current_spec(d, NULL) : NULL;
	CLEANUP(volume_unref) struct volume *v = NULL;

	int r = spec && marked_name(address) ? has_source_within(spec, address) : 0;
	if (r || !spec || !spec->write.enabled || !spec->source_count)
		return r;
	CLEANUP(free_str) char *prefix = address_of(spec->sources, "");
	const char *key = prefix ? text_after(address, prefix) : NULL;
	r = !prefix ? -ENOMEM : key ? volumes_get(s->volume->all, d, &v, s->err) : 0;
	return r || !key ? r : needs(v, key);
}

/* 1 if any dataset of this cluster may need what is at @key, else 0 or -errno. */
static int is_needed(struct search *s, const char *key, need_fn *needs)
{
	CLEANUP(free_str) char *address = address_of(volume_spec(s->volume)->sources, key);
	struct names all = {0};

	datasets_each(s->volume->all->config.datasets, add_name, &all);
	int r = all.error || !address ? -ENOMEM : needs(s->volume, key);
	for (size_t i = 0; !r && i < all.count; i++)
		r = is_needed_by_other(s, all.items[i], address, needs);
	(void)mem_free(all.items);
	return r;
}

/* ---- the command ---- */

struct removal {
	struct search *search;
	const char *marker, *tag, *path;
};

/* While a directory is removed, its writer may finish it, or a job may begin to write it again. */
static int check_still_abandoned(void *removal)
{
	const struct removal *m = removal;
	struct search *s = m->search;
	struct source_object marker;

	int r = source_head(&s->writer, m->marker, &marker, s->err);
	r = r == -ENOENT                      ? 1
	    : r                               ? r
	    : strcmp(marker.tag, m->tag) != 0 ? 1
					      : is_needed(s, m->marker, object_is_needed_by);
	return r > 0 ? err_set(s->err, -EBUSY, "someone is writing %s, so only a part of it was removed",
			       m->path)
		     : r;
}

/* The marker goes last, so that no cluster ever shows a part of the directory. */
static int remove_leftover(struct search *s, const char *key, const char *tag, const char *path)
{
	struct removal removal = {s, key, tag, path};

	if (!marked_name(key))
		return source_delete_hidden(&s->writer, key, s->err);
	int r = source_delete_tree(&s->writer, path, check_still_abandoned, &removal, s->err);
	if (r || (r = check_still_abandoned(&removal)) != 0 ||
	    (r = source_delete(&s->writer, key, NULL, s->err)) != 0)
		return r;
	return mirror_import_path(s->volume, path);
}

/* 1 if a marker names the previous copy @key, or this cluster is making it; else 0 or -errno. */
static int previous_is_needed(struct search *s, const char *key)
{
	CLEANUP(free_str) char *marker = marker_of_previous(key);
	struct source_object found;
	int r = marker ? is_needed(s, key, object_is_needed_by) : -ENOMEM;

	if (r)
		return r;
	r = source_head(&s->writer, marker, &found, s->err);
	return r == -ENOENT ? 0 : r ? r : store_previous_place(&found) == place_of(key);
}

static int check_still_unneeded(void *removal)
{
	const struct removal *m = removal;
	int r = previous_is_needed(m->search, m->path);

	return r > 0 ? err_set(m->search->err, -EBUSY, "someone has begun to use %s again", m->path) : r;
}

/* Its objects may be of several clusters, so only its name selects it. */
static int handle_previous(struct search *s, const Larder__V1__LeftoversRequest *q, char *key,
			   leftover_fn *visit, void *ctx)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s/", key);
	Larder__V1__Leftover l = LARDER__V1__LEFTOVER__INIT;

	if (*q->cluster)
		return 0;
	int r = prefix ? source_each_entry(&s->writer, prefix, (struct source_visitor){add_to_sum, &l},
					   s->err)
		       : -ENOMEM;
	if (r || !l.objects || (r = previous_is_needed(s, key)) < 0) /* it may have gone with its directory */
		return r;
	l.kind = ns_text("previous");
	l.in_use = r;
	l.removed = q->remove && !l.in_use;
	l.path = (ProtobufCBinaryData){strlen(key), (uint8_t *)key};
	r = l.removed ? source_delete_tree(&s->writer, key, check_still_unneeded,
					   &(struct removal){.search = s, .path = key}, s->err)
		      : 0;
	return r ? r : visit(ctx, &l);
}

static int handle(struct search *s, const Larder__V1__LeftoversRequest *q, const struct found *f,
		  leftover_fn *visit, void *ctx)
{
	const char *directory = marked_name(f->key);
	CLEANUP(free_str) char *path = directory ? marked_directory(f->key) : mem_strdup(f->key);
	Larder__V1__Leftover l = LARDER__V1__LEFTOVER__INIT;
	char cluster[CLUSTER_ID_DIGITS + 1] = "";
	uint32_t id;
	struct source_object object;

	l.kind = ns_text(directory ? "incomplete" : is_kept(f->key) ? "kept" : "temporary");
	l.modified_ns = f->mtime_ns;
	l.objects = !directory;
	l.bytes = f->size;
	if (!path)
		return -ENOMEM;
	int r = directory
			? source_each_entry(&s->writer, path, (struct source_visitor){add_to_sum, &l}, s->err)
			: 0;
	if (directory)
		path[strlen(path) - 1] = '\0';
	if (r || (r = is_needed(s, f->key, object_is_needed_by)) < 0)
		return r;
	l.in_use = r;
	/* This comes last: its writer may have finished meanwhile, or it was in a directory that is removed now. */
	r = source_head_hidden(&s->writer, f->key, &object, s->err);
	if (r)
		return r == -ENOENT || r == -ENOTDIR ? 0 : r;
	if (upload_tag_cluster(object.tag, &id))
		(void)snprintf(cluster, sizeof cluster, "%08" PRIx32, id);
	if (*q->cluster && strcmp(cluster, q->cluster) != 0)
		return 0;
	l.cluster = cluster;
	/* Removing the directory would delete the previous copy inside it, which a cluster at format 6 does not show. */
	l.in_use |= directory && store_previous_place(&object) == PREVIOUS_INSIDE;
	l.removed = q->remove && !l.in_use;
	l.path = (ProtobufCBinaryData){strlen(path), (uint8_t *)path};
	r = l.removed ? remove_leftover(s, f->key, object.tag, path) : 0;
	return r ? r : visit(ctx, &l);
}

struct upload_search {
	struct search *search;
	const Larder__V1__LeftoversRequest *request;
	const char *path;
	leftover_fn *visit;
	void *ctx;
	size_t count;
};

/* The store does not say who has begun an upload, so one is removed only by its own path. */
static int handle_upload(void *search, const struct source_open_upload *upload)
{
	struct upload_search *u = search;
	const char *below = text_after(upload->key, u->path);
	Larder__V1__Leftover l = LARDER__V1__LEFTOVER__INIT;

	if (!below || (*below && (u->request->remove || (*u->path && *below != '/'))))
		return 0;
	int r = is_needed(u->search, upload->key, upload_is_needed_by);
	if (r < 0)
		return r;
	u->count++;
	l.kind = ns_text("upload");
	l.modified_ns = upload->begun_ns;
	l.in_use = r;
	l.removed = u->request->remove && !l.in_use;
	l.path = (ProtobufCBinaryData){strlen(upload->key), (uint8_t *)ns_text(upload->key)};
	r = l.removed ? source_abort_upload(&u->search->writer, upload, u->search->err) : 0;
	return r ? r : u->visit(u->ctx, &l);
}

/* Listing uploads needs a permission of its own, without which the other leftovers are still shown: a refusal goes to @refusal. */
static int handle_uploads(struct upload_search *u, struct err *refusal)
{
	struct search *s = u->search;
	int r = *u->request->cluster ? 0 : source_each_upload(&s->writer, u->path, handle_upload, u, s->err);

	if (u->count || !source_is_refusal(r))
		return r;
	if (r != -EOPNOTSUPP)
		(void)err_set(
			refusal, r,
			"cannot list the unfinished uploads, which needs s3:ListBucketMultipartUploads: %s",
			err_words(s->err, r));
	return 0;
}

static int check_request(struct volume *v, const Larder__V1__LeftoversRequest *q, const char *path,
			 struct err *err)
{
	if (!volume_spec(v)->source_count)
		return err_set(err, -EINVAL, "a Scratch dataset has no store");
	if (*q->cluster &&
	    (strlen(q->cluster) != CLUSTER_ID_DIGITS || q->cluster[strspn(q->cluster, "0123456789abcdef")]))
		return err_set(err, -EINVAL,
			       "a cluster has an id of %u hexadecimal digits, as larder leftovers shows it",
			       CLUSTER_ID_DIGITS);
	if (q->remove && !*q->cluster && !*path)
		return err_set(err, -EINVAL,
			       "name the path of one leftover to remove, or a cluster with --from");
	return 0;
}

int volume_each_leftover(struct volume *v, const Larder__V1__LeftoversRequest *q, leftover_fn *visit,
			 void *ctx, struct err *err)
{
	struct search s = {.volume = v, .err = err};
	bool only_named = q->remove && !*q->cluster;
	char path[NS_PATH_MAX + 1];
	struct upload_search uploads = {&s, q, path, visit, ctx, 0};
	struct err refusal = {0};

	int r = volumes_parse_path(q->path, path, err);
	if (!r && (r = check_request(v, q, path, err)) == 0 && (r = store_writer(v, &s.writer, err)) == 0)
		r = find_all(&s, path, only_named);
	if (!r)
		r = handle_uploads(&uploads, &refusal);
	if (!r && only_named && !s.count && !uploads.count && !refusal.code)
		r = err_set(err, -ENOENT, "%s is no temporary object, incomplete directory or open upload",
			    path);
	for (size_t i = 0; i < s.count; i++) {
		char *key = s.found[i].key;

		if (!r && (!i || strcmp(key, s.found[i - 1].key) != 0))
			r = is_previous(key) ? handle_previous(&s, q, key, visit, ctx)
					     : handle(&s, q, &s.found[i], visit, ctx);
	}
	for (size_t i = 0; i < s.count; i++)
		(void)mem_free(s.found[i].key);
	(void)mem_free(s.found);
	if (!r && (q->remove || !*path))
		(void)!temporaries_look_again(v, &s.writer);
	if (!r && refusal.code && !(only_named && s.count))
		return err_copy(err, refusal.code, &refusal);
	return r && err->code != r ? err_set(err, r, "cannot look for leftovers: %s", err_text(r)) : r;
}

char *volume_leftovers_warning(struct volume *v)
{
	return volume_totals(v).hidden
		       ? mem_strdup(
				 "the store has incomplete directories of another cluster, which are hidden and keep "
				 "their parents from being removed; see larder leftovers")
		       : temporaries_warning(v);
}
