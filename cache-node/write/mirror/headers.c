/*
 * Converts between the headers that S3 clients see and the attributes of objects.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/vfs/headers.h"
#include "cache-node/write/mirror/private.h"
#include "common/dataset/freshness.h"
#include "common/source/web/http_url.h"

#define CACHE_LIFE_NS (300 * NS_PER_S) /* tags change without a new version of the object */
/* A larger PUT or part is split, although that changes the ETag in the store: a retry would repeat too much, and a connection would
 * be idle for too long while the checksums of other parts are computed. */
#define ONE_REQUEST_BYTES_MAX (UINT64_C(256) << 20)

/* ---- tags ---- */

static void encode_tags(const char *lines, char *out, size_t size)
{
	size_t len = 0;

	for (; *lines && len + 4 < size; lines++) {
		if (*lines == '\t')
			out[len++] = '=';
		else if (*lines != '\n')
			len += http_url_encode(lines, 1, false, out + len);
		else if (lines[1])
			out[len++] = '&';
	}
	out[len] = '\0';
}

/* ---- to the store ---- */

void headers_to_attributes(const NsHeaders *h, struct send_attributes *a)
{
	a->attributes.content_type = h->content_type && *h->content_type ? h->content_type : NULL;
	for (size_t i = 0; i + 1 < h->n_metadata && i / 2 < SOURCE_METADATA_MAX; i += 2)
		a->metadata[a->attributes.metadata_count++] =
			(struct source_metadata){h->metadata[i], h->metadata[i + 1]};
	for (size_t i = 0; i + 1 < h->n_other; i += 2) {
		for (enum source_field f = 0; f < SOURCE_ACL; f++)
			if (source_field_header(f) && strcmp(h->other[i], source_field_header(f)) == 0)
				a->attributes.field[f] = h->other[i + 1];
		if (strcmp(h->other[i], HEADERS_TAGS) == 0) {
			encode_tags(h->other[i + 1], a->tags, sizeof a->tags);
			a->attributes.field[SOURCE_TAGS] = a->tags;
		}
	}
}

/* The size of all parts but the last, if @runs has such parts and they add up to @size. Otherwise 0. */
static uint64_t even_part_bytes(const char *runs, uint64_t size)
{
	char *at = NULL;
	uint64_t count = strtoull(runs, &at, 10), bytes = *at == '*' ? strtoull(at + 1, &at, 10) : 0;
	char rest[32] = ",";

	if (!bytes || bytes > ONE_REQUEST_BYTES_MAX || count != size / bytes)
		return 0;
	if (size % bytes)
		(void)snprintf(rest, sizeof rest, ",1*%" PRIu64 ",", size % bytes);
	return strcmp(at, rest) == 0 ? bytes : 0;
}

uint64_t headers_part_bytes(const NsHeaders *h, uint64_t size)
{
	if (!h || !h->etag || !*h->etag)
		return 0;
	for (size_t i = 0; i + 1 < h->n_other; i += 2)
		if (strcmp(h->other[i], HEADERS_PARTS) == 0)
			return even_part_bytes(h->other[i + 1], size);
	return strchr(h->etag, '-') || size > ONE_REQUEST_BYTES_MAX ? 0 : SOURCE_ONE_REQUEST;
}

bool volume_can_encrypt(struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return spec->source_count && spec->sources->kind != SOURCE_FILE && spec->sources->kind != SOURCE_HDFS;
}

/* ---- from the store ---- */

static int64_t lifetime_of(struct volume *v, const NsInode *n)
{
	const struct freshness *f = &volume_spec(v)->freshness;
	const char *path = n->object->path;
	int64_t shortest_ns = CACHE_LIFE_NS;

	if (volume_is_immutable(v, n) || volume_spec(v)->write.exclusive)
		return LIFETIME_IMMUTABLE_NS;
	for (enum lifetime_kind kind = 0; kind < LIFETIME_KINDS; kind++) {
		int64_t ns = freshness_of(f, kind, path, strlen(path));
		shortest_ns = ns == LIFETIME_UNSET ? shortest_ns : MIN(shortest_ns, ns);
	}
	return shortest_ns;
}

/* Describes the object of @n in *@object, which borrows from @file. False if it has none that can have headers. */
static bool make_request(struct volume *v, const NsInode *n, struct store_file *file, struct vfs_attr *object,
			 struct headers_request *ret)
{
	if (!n->object || !volume_can_encrypt(v) || store_file_of(v, n->object, file, NULL) != 0)
		return false;
	/* A write of the same bytes keeps the ETag, but one of these times tells every node that the headers are new. */
	*object = (struct vfs_attr){.size = file->id.size,
				    .mtime_ns = n->object->seen_ns ^ n->object->written_ns,
				    .validator = file->id.validator,
				    .config = file->id.config,
				    .key = file->key,
				    .key_len = strlen(file->key)};
	*ret = (struct headers_request){v->dataset, object, HEADERS_CURRENT, lifetime_of(v, n), false};
	return true;
}

int volume_stored_headers(struct volume *v, const NsInode *n, bool best_effort, NsHeaders **ret,
			  struct err *err)
{
	struct headers_request q;
	struct vfs_attr object;
	struct store_file file;

	*ret = NULL;
	if (!make_request(v, n, &file, &object, &q))
		return 0;
	q.effort = best_effort ? HEADERS_BEST_EFFORT : HEADERS_CURRENT;
	return vfs_headers_get(&q, ret, err);
}

int volume_store_tags(struct volume *v, const NsInode *n, const char *xml, struct err *err)
{
	struct store_file file;
	struct source_writer writer;
	struct headers_request q;
	struct vfs_attr object;
	struct err why = {0};

	if (!make_request(v, n, &file, &object, &q))
		return 0;
	const struct source_condition condition = store_condition(n->object);
	int r = store_writer(v, &writer, &why);
	if (!r)
		r = source_set_tags(&writer, file.key, xml, &condition, &why);
	if (r == -ERR_CONFLICT || r == -ENOENT)
		return -EBUSY;
	if (r && r != -EOPNOTSUPP)
		return err_set(err, r == -EACCES ? r : -EIO, "%s", err_words(&why, r));
	vfs_headers_forget(&q);
	return 0;
}
