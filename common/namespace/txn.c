#include "common/namespace/txn.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

#define BLOCK_BYTES     ((size_t)16 << 10)
#define TABLE_KEY_BYTES 10u
#define MERGED_ITEMS    32u /* an item is compared with so many earlier ones */

#if __has_attribute(uninitialized)
#define NOT_ZEROED __attribute__((uninitialized))
#else
#define NOT_ZEROED
#endif

struct arena_block {
	struct arena_block *next;
	size_t left;
	uint8_t bytes[];
};

int txn_run(struct txn *t, void (*step)(struct txn *t))
{
	t->failure = 0;
	t->running = true;
	if (setjmp(t->unwind) == 0)
		step(t);
	t->running = false;
	return t->failure;
}

void txn_fail(struct txn *t, int code)
{
	t->failure = code;
	longjmp(t->unwind, 1);
}

void (*namespace_defect_handler)(uint64_t dataset, const char *defect);

bool txn_expect(const struct txn *t, bool condition, const char *defect)
{
	if (!condition && namespace_defect_handler)
		namespace_defect_handler(t->dataset, defect);
	return condition;
}

void txn_done(struct txn *t)
{
	while (t->arena) {
		struct arena_block *b = t->arena;
		t->arena = b->next;
		(void)mem_free(b);
	}
	t->encoded = (struct codec_buffer){.bytes = mem_free(t->encoded.bytes)};
}

/* The bytes are not zeroed. */
static void *arena_alloc(void *txn, size_t size)
{
	struct txn *t = txn;

	size = (size + 7) & ~(size_t)7;
	if (!t->arena || t->arena->left < size) {
		struct arena_block *b = mem_alloc(sizeof *b + MAX(size, BLOCK_BYTES));
		txn_require(t, b, -ENOMEM);
		b->next = t->arena;
		b->left = MAX(size, BLOCK_BYTES);
		t->arena = b;
	}
	t->arena->left -= size;
	return t->arena->bytes + t->arena->left;
}

void *txn_alloc(struct txn *t, size_t size)
{
	return memset(arena_alloc(t, size), 0, size);
}

char *txn_printf(struct txn *t, const char *format, ...)
{
	char text[256];
	va_list args;

	va_start(args, format);
	int len = vsnprintf(text, sizeof text, format, args);
	va_end(args);
	txn_require(t, len >= 0 && (size_t)len < (size_t)2 * NS_PATH_MAX, -ENAMETOOLONG);
	char *result = txn_alloc(t, (size_t)len + 1);
	if ((size_t)len < sizeof text)
		return memcpy(result, text, (size_t)len);

	va_start(args, format);
	(void)vsnprintf(result, (size_t)len + 1, format, args);
	va_end(args);
	return result;
}

void *txn_new(struct txn *t, const ProtobufCMessageDescriptor *type)
{
	void *message = txn_alloc(t, type->sizeof_message);

	protobuf_c_message_init(type, message);
	return message;
}

NsCacheItem *txn_note(struct txn *t, Larder__Ns__CacheItem__Kind kind, uint64_t id, const char *name,
		      bool changed)
{
	if (!t->observe)
		return NULL;
	uint64_t key = ns_item_key(kind, id, name);
	struct txn_item *same = t->items;
	for (unsigned i = 0; same && same->key != key; i++)
		same = i < MERGED_ITEMS ? same->next : NULL;
	if (!same) {
		size_t len = strlen(name);
		same = txn_alloc(t, sizeof *same);
		*same = (struct txn_item){t->items, {NS_INIT(cache_item), .kind = kind, .id = id}, key};
		same->item.name = memcpy(txn_alloc(t, len + 1), name, len);
		t->items = same;
		t->item_count++;
	}
	same->item.changed |= changed;
	return &same->item;
}

static void arena_free(void *t, void *p)
{
	(void)t;
	(void)p;
}

void *txn_decode(struct txn *t, const ProtobufCMessageDescriptor *type, struct slice bytes)
{
	ProtobufCAllocator allocator = {arena_alloc, arena_free, t};
	void *message = codec_decode(type, &allocator, bytes);

	txn_require(t, message, -EBADMSG);
	return message;
}

void key_add(struct key *k, const void *bytes, size_t len)
{
	CHECK(len <= sizeof k->bytes - k->len);
	if (len)
		memcpy(k->bytes + k->len, bytes, len);
	k->len += len;
}

void key_add_number(struct key *k, uint64_t number)
{
	uint8_t bytes[8];

	put_le64(bytes, __builtin_bswap64(number));
	key_add(k, bytes, sizeof bytes);
}

uint64_t key_number(const struct key *k, size_t index)
{
	return __builtin_bswap64(get_le64(k->bytes + TABLE_KEY_BYTES + 8 * index));
}

/* The bytes after the id stay undefined: zeroing them would take longer than a lookup. */
static inline struct key make_key(uint64_t dataset, enum table table, uint64_t id, size_t len)
{
	struct key k NOT_ZEROED;

	k.len = len;
	k.bytes[0] = 'N';
	put_le64(k.bytes + 1, __builtin_bswap64(dataset));
	k.bytes[TABLE_KEY_BYTES - 1] = (uint8_t)table;
	put_le64(k.bytes + TABLE_KEY_BYTES, __builtin_bswap64(id));
	return k;
}

struct key key_table(const struct txn *t, enum table table)
{
	return make_key(t->dataset, table, 0, TABLE_KEY_BYTES);
}

struct key key_id(const struct txn *t, enum table table, uint64_t id)
{
	return make_key(t->dataset, table, id, TABLE_KEY_BYTES + sizeof id);
}

uint64_t key_hash(const char *text)
{
	static const uint8_t key[16];

	return siphash24(key, text, strlen(text));
}

static struct slice get_bytes(struct txn *t, const struct key *k)
{
	struct slice value;
	int r = kv_get(t->view, (struct slice){k->bytes, k->len}, &value);

	txn_require(t, !r || r == -ENOENT, r);
	if (r)
		return (struct slice){0};
	return value;
}

struct slice txn_get_bytes(struct txn *t, struct key k)
{
	return get_bytes(t, &k);
}

static void put_bytes(struct txn *t, const struct key *k, struct slice value)
{
	const struct slice key = {k->bytes, k->len};
	uint8_t table = k->bytes[TABLE_KEY_BYTES - 1];
	uint64_t before = kv_bytes(t->view);
	int r = value.len ? kv_put(t->kv, key, value) : kv_delete(t->kv, key);

	txn_require(t, !r || r == -ENOENT, r);
	if (txn_has(t, NS_METADATA_LIMITS) && table != TABLE_CLIENT && table != TABLE_TOTALS) {
		uint64_t sum = t->totals->metadata_bytes + kv_bytes(t->view);
		t->totals->metadata_bytes = sum - MIN(sum, before);
	}
}

void txn_put_bytes(struct txn *t, struct key k, struct slice value)
{
	put_bytes(t, &k, value);
}

void txn_delete(struct txn *t, struct key k)
{
	put_bytes(t, &k, (struct slice){0});
}

void *txn_get(struct txn *t, struct key k, const ProtobufCMessageDescriptor *type)
{
	struct slice value = get_bytes(t, &k);

	return value.len ? txn_decode(t, type, value) : NULL;
}

struct slice txn_encode(struct txn *t, const ProtobufCMessage *message)
{
	t->encoded.len = 0;
	txn_require(t, codec_encode(&t->encoded, message) == 0, -ENOMEM);
	return (struct slice){t->encoded.bytes, t->encoded.len};
}

void txn_put(struct txn *t, struct key k, const ProtobufCMessage *message)
{
	put_bytes(t, &k, txn_encode(t, message));
}

uint64_t txn_get_number(struct txn *t, struct key k)
{
	struct slice value = get_bytes(t, &k);

	return value.len == 8 ? get_le64(value.p) : 0;
}

void txn_put_number(struct txn *t, struct key k, uint64_t number)
{
	uint8_t bytes[8];

	put_le64(bytes, number);
	put_bytes(t, &k, (struct slice){bytes, number ? sizeof bytes : 0});
}

struct scan scan_prefix(struct key prefix)
{
	return (struct scan){.at = prefix, .prefix_len = prefix.len};
}

bool scan_next(struct txn *t, struct scan *s)
{
	struct kv_record next;
	int r = kv_next_within(t->view, (struct slice){s->at.bytes, s->at.len}, s->prefix_len, s->after,
			       &next);

	txn_require(t, !r || r == -ENOENT || !t->running, r);
	if (r)
		return false;
	s->at.len = 0;
	key_add(&s->at, next.key.p, next.key.len);
	s->value = next.value;
	s->after = true;
	return true;
}

struct scan scan_table(const struct txn *t, enum table table)
{
	return scan_prefix(key_table(t, table));
}

struct scan scan_resume(struct txn *t, struct scan s)
{
	txn_require(t, t->q->cursor.len <= KV_KEY_MAX - s.prefix_len, -EINVAL);
	key_add(&s.at, t->q->cursor.data, t->q->cursor.len);
	s.after = true;
	return s;
}

void scan_suspend(struct txn *t, const struct scan *s)
{
	size_t len = s->at.len - s->prefix_len;

	t->reply.cursor =
		(ProtobufCBinaryData){len, memcpy(txn_alloc(t, len), s->at.bytes + s->prefix_len, len)};
	t->reply.more = true;
}
