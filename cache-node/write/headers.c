/*
 * Converts between the headers that S3 clients see and the attributes of objects, and caches those of stored objects.
 */
#include <stdio.h>
#include <string.h>

#include "cache-node/write/internal.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/message.h"
#include "common/source/web/http_url.h"

#define TAGS_NAME       ":tags" /* in Headers.other: "KEY\tVALUE\n" for each */
#define CACHE_SLOTS     (1u << 17)
#define CACHE_BYTES_MAX (16u << 20)
#define CACHE_LIFE_NS   (300 * NS_PER_S)
#define BEST_EFFORT_NS  (2 * NS_PER_S)
#define OUTAGE_NS       (10 * NS_PER_S)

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

/* Owned by the caller. NULL: out of memory. */
static char *decode_tags(const char *query)
{
	char *lines = mem_printf("%s&", query);

	if (!lines)
		return NULL;
	for (char *p = lines; (p = strpbrk(p, "=&"));)
		*p = *p == '=' ? '\t' : '\n';
	lines[http_url_decode(lines, strlen(lines))] = '\0';
	return lines;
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
		if (strcmp(h->other[i], TAGS_NAME) == 0) {
			encode_tags(h->other[i + 1], a->tags, sizeof a->tags);
			a->attributes.field[SOURCE_TAGS] = a->tags;
		}
	}
}

bool volume_can_encrypt(struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return spec->source_count && spec->sources->kind != SOURCE_FILE && spec->sources->kind != SOURCE_HDFS;
}

/* ---- from the store ---- */

/* Only S3 has names of storage classes and keys that its clients understand. */
static NsHeaders *headers_of(const struct source_description *d, bool is_s3)
{
	const struct source_attributes *a = &d->attributes;
	char *metadata[2 * LENGTH(d->metadata)], *other[2 * SOURCE_FIELDS];
	CLEANUP(free_str) char *tags = a->field[SOURCE_TAGS] ? decode_tags(a->field[SOURCE_TAGS]) : NULL;
	NsHeaders h = {NS_INIT(headers), .content_type = ns_text(a->content_type), .metadata = metadata,
		       .other = other};

	for (size_t i = 0; i < a->metadata_count; i++) {
		metadata[h.n_metadata++] = ns_text(a->metadata[i].name);
		metadata[h.n_metadata++] = ns_text(a->metadata[i].value);
	}
	for (enum source_field f = 0; f < (is_s3 ? SOURCE_ACL : SOURCE_STORAGE_CLASS); f++) {
		if (!a->field[f] || !source_field_header(f))
			continue;
		other[h.n_other++] = ns_text(f == SOURCE_TAGS ? TAGS_NAME : source_field_header(f));
		other[h.n_other++] = f == SOURCE_TAGS ? tags : ns_text(a->field[f]);
	}
	return a->field[SOURCE_TAGS] && !tags ? NULL : message_copy(&h.base);
}

/* Packed headers by the id of the object's version. Without it, each GET of a cached object would wait for the store. */
static struct {
	pthread_mutex_t lock; /* a leaf */
	size_t bytes;
	struct cached_headers {
		struct hash256 id;
		int64_t asked_ns;
		size_t len;
		uint8_t packed[];
	} * slots[CACHE_SLOTS];
} cache = {.lock = PTHREAD_MUTEX_INITIALIZER};

static NsHeaders *cache_find(const struct hash256 *id, int64_t since_ns)
{
	LOCK_GUARD(&cache.lock);
	const struct cached_headers *c = cache.slots[get_le64(id->bytes) % CACHE_SLOTS];

	if (!c || hash256_compare(&c->id, id) != 0 || c->asked_ns < since_ns)
		return NULL;
	return message_unpack(&larder__ns__headers__descriptor, c->packed, c->len, 1 << 20);
}

static void cache_drop(size_t slot)
{
	cache.bytes -= cache.slots[slot] ? sizeof(struct cached_headers) + cache.slots[slot]->len : 0;
	cache.slots[slot] = mem_free(cache.slots[slot]);
}

static void cache_add(const struct hash256 *id, const NsHeaders *h)
{
	size_t len = protobuf_c_message_get_packed_size(&h->base), slot = get_le64(id->bytes) % CACHE_SLOTS;
	struct cached_headers *c = mem_alloc(sizeof *c + len);

	if (!c)
		return;
	*c = (struct cached_headers){.id = *id, .asked_ns = clock_mono_ns(), .len = len};
	(void)protobuf_c_message_pack(&h->base, c->packed);
	LOCK_GUARD(&cache.lock);
	for (size_t i = 0; i == 0 || cache.bytes + len > CACHE_BYTES_MAX; i++)
		cache_drop((slot + i) % CACHE_SLOTS);
	cache.slots[slot] = c;
	cache.bytes += sizeof *c + len;
}

static int ask_store(struct volume *v, const struct store_file *file, bool best_effort, NsHeaders **ret,
		     struct err *err)
{
	CLEANUP(mem_free) void *description = mem_alloc(sizeof(struct source_description));
	struct source_writer writer;

	int r = description ? upload_writer(v, &writer, err) : -ENOMEM;
	if (r)
		return r;
	if (best_effort)
		writer.timeout_ns = MIN(writer.timeout_ns, BEST_EFFORT_NS);
	r = source_describe(&writer, file->key, description, err);
	if (r == -ERR_UNREACHABLE)
		v->describe_after_ns = clock_mono_ns() + OUTAGE_NS;
	if (r)
		return r;
	*ret = headers_of(description, volume_spec(v)->sources->kind == SOURCE_S3);
	if (*ret)
		cache_add(&file->id.file, *ret);
	return *ret ? 0 : -ENOMEM;
}

int volume_stored_headers(struct volume *v, const NsInode *n, bool best_effort, NsHeaders **ret,
			  struct err *err)
{
	struct store_file file;
	struct err why = {0};
	int64_t now_ns = clock_mono_ns();

	*ret = NULL;
	if (!n->object || !volume_can_encrypt(v) || store_file_of(v, n->object, &file, NULL) != 0)
		return 0;
	if (best_effort && (*ret = cache_find(&file.id.file, now_ns - CACHE_LIFE_NS)))
		return 0;
	int r = best_effort && now_ns < v->describe_after_ns ? -ERR_UNREACHABLE
							     : ask_store(v, &file, best_effort, ret, &why);
	if (r)
		*ret = cache_find(&file.id.file, INT64_MIN);
	return !r || *ret || best_effort || r == -ENOENT || r == -EINVAL
		       ? 0
		       : err_set(err, r, "%s", err_words(&why, r));
}

int volume_store_tags(struct volume *v, const NsInode *n, const char *xml, struct err *err)
{
	struct store_file file;
	struct source_writer writer;
	struct err why = {0};

	if (!n->object || !volume_can_encrypt(v) || store_file_of(v, n->object, &file, NULL) != 0)
		return 0;
	const struct source_condition condition = upload_condition(n->object);
	int r = upload_writer(v, &writer, &why);
	if (!r)
		r = source_set_tags(&writer, file.key, xml, &condition, &why);
	if (r == -ERR_CONFLICT || r == -ENOENT)
		return -EBUSY;
	if (r && r != -EOPNOTSUPP)
		return err_set(err, r == -EACCES ? r : -EIO, "%s", err_words(&why, r));
	LOCK_GUARD(&cache.lock);
	cache_drop(get_le64(file.id.file.bytes) % CACHE_SLOTS);
	return 0;
}
