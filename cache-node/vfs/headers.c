/*
 * Most objects of a bucket have the same headers, so the cache has two tables: one from objects to the hash of their headers, and
 * one from that hash to the packed headers. Either may lose an entry at any time, which costs a request.
 */
#include "cache-node/vfs/headers.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "cache-node/datasets/placement.h"
#include "cache-node/datasets/sync_mode.h"
#include "cache-node/profile/profile.h"
#include "cache-node/vfs/dataset.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/dataset/stores.h"
#include "common/message.h"
#include "common/source/web/response.h"

enum { WAYS = 8, OBJECT_SLOTS = 1 << 20, VALUE_SLOTS = 1 << 18, VALUE_BYTES_MAX = 16 << 20 };
#define BEST_EFFORT_NS (2 * NS_PER_S)
#define OUTAGE_NS      (10 * NS_PER_S)
#define CLOCK_SKEW_NS  (900 * NS_PER_S) /* the most that stores accept in signatures */
#define SETTLING_S     3u         /* after which no overwrite can have the same mtime in whole seconds */
#define SETTLED        UINT32_MAX /* as asked_s: the headers cannot change without the mtime */

struct object_slot {
	uint64_t id;    /* 0: free */
	uint32_t value; /* the upper half of its hash */
	uint32_t asked_s;
};

struct value {
	uint64_t hash;
	size_t len;
	uint8_t packed[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next four; a leaf */
static struct object_slot objects[OBJECT_SLOTS];
static struct value *values[VALUE_SLOTS];
static size_t value_bytes;
static unsigned victim; /* of a full set */

/* By dataset number: before this time, its store is not asked to renew expired headers. */
static _Atomic int64_t outage_until_ns[CACHE_DATASETS_MAX];

/* ---- the cache; the lock is held ---- */

static uint32_t second_of(int64_t ns)
{
	return (uint32_t)(MAX(ns, 0) / NS_PER_S);
}

/* The slot of @id, else a free one or any one of its set. */
static struct object_slot *object_slot(uint64_t id)
{
	struct object_slot *set = &objects[id % (OBJECT_SLOTS / WAYS) * WAYS], *found = &set[victim++ % WAYS];

	for (struct object_slot *s = set + WAYS; s-- > set;) {
		if (s->id == id)
			return s;
		found = s->id ? found : s;
	}
	return found;
}

static struct value **value_slot(uint64_t short_hash)
{
	struct value **set = &values[short_hash % (VALUE_SLOTS / WAYS) * WAYS],
		     **found = &set[victim++ % WAYS];

	for (struct value **s = set + WAYS; s-- > set;) {
		if (*s && (*s)->hash >> 32 == short_hash)
			return s;
		found = *s ? found : s;
	}
	return found;
}

static void drop_value(struct value **slot)
{
	value_bytes -= *slot ? sizeof **slot + (*slot)->len : 0;
	*slot = mem_free(*slot);
}

/* ---- the cache ---- */

/* Whether they are known. An object without headers has an empty value. */
static bool find_cached(uint64_t id, int64_t since_ns, NsHeaders **ret)
{
	LOCK_GUARD(&lock);
	const struct object_slot *o = object_slot(id);
	const struct value *v =
		o->id == id && o->asked_s * NS_PER_S > since_ns ? *value_slot(o->value) : NULL;

	if (!v || v->hash >> 32 != o->value)
		return false;
	*ret = v->len ? message_unpack(&larder__ns__headers__descriptor, v->packed, v->len, 1 << 20) : NULL;
	return !v->len || *ret;
}

/* Whether they are known, however old. */
static bool is_cached(uint64_t id)
{
	NsHeaders *h = NULL;
	bool found = find_cached(id, -1, &h);

	(void)message_free(h ? &h->base : NULL);
	return found;
}

/* The hash has a secret key, so that nobody can make one object show the headers of another. */
static uint64_t hash_of(const struct value *v)
{
	static uint8_t key[16];
	static bool has_key;

	ASSERT_LOCKED(&lock);
	has_key = has_key || getrandom(key, sizeof key, 0) == sizeof key;
	return siphash24(key, v->packed, v->len);
}

/* What the slot @o of the object @id records for headers that were asked for at @asked_ns. It keeps the time of the first request
 * until the headers have settled. */
static uint32_t time_to_record(const struct headers_request *q, const struct object_slot *o, uint64_t id,
			       int64_t asked_ns)
{
	uint32_t asked_s = second_of(asked_ns), first_s = o->id == id ? o->asked_s : asked_s;

	if (!q->has_store_mtime)
		return asked_s;
	bool is_old = q->object->mtime_ns < clock_wall_ns() - CLOCK_SKEW_NS;
	return is_old || asked_s >= (uint64_t)first_s + SETTLING_S ? SETTLED : first_s;
}

static void add_cached(const struct headers_request *q, uint64_t id, int64_t asked_ns, const NsHeaders *h)
{
	size_t len = h ? protobuf_c_message_get_packed_size(&h->base) : 0;
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct value) + len);
	struct value *v = memory;

	if (!v)
		return;
	v->len = h ? protobuf_c_message_pack(&h->base, v->packed) : 0;
	LOCK_GUARD(&lock);
	v->hash = hash_of(v);
	struct value **slot = value_slot(v->hash >> 32);
	if (*slot && (*slot)->hash >> 32 == v->hash >> 32 && (*slot)->hash != v->hash)
		return;
	drop_value(slot);
	for (size_t i = (size_t)(slot - values); value_bytes + len > VALUE_BYTES_MAX; i++)
		drop_value(&values[i % VALUE_SLOTS]);
	*slot = TAKE(memory);
	value_bytes += sizeof *v + len;
	struct object_slot *o = object_slot(id);
	*o = (struct object_slot){id, (uint32_t)(v->hash >> 32), time_to_record(q, o, id, asked_ns)};
}

/* ---- the store ---- */

/* Owned by the caller. NULL: out of memory. */
static char *decode_tags(const char *query)
{
	char *lines = mem_printf("%s&", query);

	if (!lines)
		return NULL;
	for (char *p = lines; (p = strpbrk(p, "=&"));)
		*p = *p == '=' ? '\t' : '\n';
	lines[percent_decode(lines, strlen(lines))] = '\0';
	return lines;
}

/* Only S3 has names of storage classes and keys that its clients understand. */
NsHeaders *vfs_headers_of(const struct source_description *d, bool is_s3, bool with_version)
{
	const struct source_attributes *a = &d->attributes;
	char *metadata[2 * LENGTH(d->metadata)], *other[2 * SOURCE_FIELDS + 2];
	CLEANUP(free_str) char *tags = a->field[SOURCE_TAGS] ? decode_tags(a->field[SOURCE_TAGS]) : NULL;
	NsHeaders h = {NS_INIT(headers), .content_type = ns_text(a->content_type), .metadata = metadata,
		       .other = other};

	for (size_t i = 0; i < a->metadata_count; i++) {
		metadata[h.n_metadata++] = ns_text(a->metadata[i].name);
		metadata[h.n_metadata++] = ns_text(a->metadata[i].value);
	}
	for (enum source_field f = 0; f < (is_s3 ? SOURCE_ACL : SOURCE_STORAGE_CLASS); f++) {
		if (!a->field[f] || !*a->field[f] || !source_field_header(f))
			continue;
		other[h.n_other++] = ns_text(f == SOURCE_TAGS ? HEADERS_TAGS : source_field_header(f));
		other[h.n_other++] = f == SOURCE_TAGS ? tags : ns_text(a->field[f]);
	}
	if (with_version && d->version_id) {
		other[h.n_other++] = ns_text(HEADERS_VERSION);
		other[h.n_other++] = ns_text(d->version_id);
	}
	return a->field[SOURCE_TAGS] && !tags ? NULL : message_copy(&h.base);
}

/* The headers of a newer object, such as its Content-Encoding, would be wrong for the bytes that are served. */
static bool describes(const struct source_description *d, const struct vfs_attr *e)
{
	const struct validator version = d->version_id
						 ? s3_version_validator(d->version_id, strlen(d->version_id))
						 : (struct validator){0};

	return d->object.size == e->size &&
	       (!e->validator.kind || validator_equal(&d->object.validator, &e->validator) ||
		validator_equal(&version, &e->validator));
}

static int ask_store(const struct headers_request *q, const struct dataset_source *from, bool briefly,
		     NsHeaders **ret, struct err *err)
{
	CLEANUP(mem_free) void *description = mem_alloc(sizeof(struct source_description));
	struct source_writer writer = {.timeout_ns = briefly ? MIN(from->timeout_ns, BEST_EFFORT_NS)
							     : from->timeout_ns};
	const struct vfs_attr *e = q->object;
	size_t len;

	PROFILE_WAIT(WAIT_NAMES);
	int r = description ? node_dataset_source(q->dataset, e->config, e->source, &writer.source, err)
			    : -ENOMEM;
	if (!r)
		r = source_describe(&writer, e->key, description, err);
	if (r || !describes(description, e))
		return r == -ENOENT || r == -EINVAL ? 0 : r;
	*ret = vfs_headers_of(description, from->kind == SOURCE_S3, !s3_version_of(&e->validator, &len));
	return *ret ? 0 : -ENOMEM;
}

/* 0 if the object cannot have headers. Replacing the metadata of an object changes its time, but not its ETag. */
static uint64_t id_of(const struct headers_request *q, const struct dataset_source **ret_source)
{
	const struct dataset *spec = node_dataset_spec_of(q->dataset, q->object->config);
	struct manifest_found object;
	struct hash256 id;
	bool shared;

	if (!spec || q->object->source >= spec->source_count)
		return 0;
	*ret_source = &spec->sources[q->object->source];
	vfs_describe_object(q->object, &object);
	if (!dataset_store_of((*ret_source)->kind)->flat ||
	    node_dataset_file_id(q->dataset, q->object->config, &object, &id, &shared) != 0)
		return 0;
	int64_t mtime = q->has_store_mtime ? q->object->mtime_ns / NS_PER_S : q->object->mtime_ns;
	return MAX(get_le64(id.bytes) + (uint64_t)mtime, UINT64_C(1));
}

int vfs_headers_get(const struct headers_request *q, NsHeaders **ret, struct err *err)
{
	_Atomic int64_t *outage = &outage_until_ns[node_dataset_number(q->dataset)];
	const struct dataset_source *source = NULL;
	uint64_t id = id_of(q, &source);
	int64_t now_ns = clock_mono_ns();
	bool best_effort = q->effort != HEADERS_CURRENT;
	struct err why = {0};

	*ret = NULL;
	if (!id || (best_effort && find_cached(id, now_ns - q->lifetime_ns, ret)))
		return 0;
	bool may_use_expired = best_effort && is_cached(id), skips = may_use_expired && now_ns < *outage;
	if (q->effort == HEADERS_CACHED && !skips)
		return -EWOULDBLOCK;
	int r = skips ? -ERR_UNREACHABLE : ask_store(q, source, may_use_expired, ret, &why);
	if (!r && !*ret) /* the object was replaced or deleted, but its bytes are still served */
		(void)find_cached(id, -1, ret);
	if (!r)
		add_cached(q, id, now_ns, *ret);
	else if (!skips && (r == -ERR_UNREACHABLE || r == -EACCES))
		*outage = clock_mono_ns() + OUTAGE_NS;
	return !r || find_cached(id, -1, ret) ? 0 : err_set(err, r, "%s", err_words(&why, r));
}

void vfs_headers_forget(const struct headers_request *q)
{
	const struct dataset_source *source;
	uint64_t id = id_of(q, &source);

	LOCK_GUARD(&lock);
	struct object_slot *o = object_slot(id);
	if (o->id == id)
		o->id = 0;
}
