/*
 * txn - one request's access to the records of a dataset.
 *
 * All memory comes from an arena that ends with the request, and all writes belong to one kv transaction. A refusal therefore
 * needs no clean-up: txn_fail() jumps back to txn_run(). Each read decodes a fresh copy, so save a record before reading it again.
 */
#ifndef COMMON_NAMESPACE_TXN_H
#define COMMON_NAMESPACE_TXN_H

#include <setjmp.h>

#include "common/namespace/codec.h"
#include "common/namespace/extents.h"
#include "common/namespace/messages.h"

/* docs/formats/namespace.md has the keys and values. Only the part that owns a table names it (mk/tidy.py). */
enum table {
	/* Owned by the files beside this one */
	TABLE_CLIENT = 'R',
	TABLE_POLICY = 'p',
	TABLE_SESSION = 'S',
	TABLE_TOTALS = 'T',

	/* Owned by records/ */
	TABLE_INODE = 'I',
	TABLE_ENTRY = 'D',
	TABLE_EXTENTS = 'E',
	TABLE_BASE = 'r',
	TABLE_BLOB = 'B',
	TABLE_HOLDER = 'H',
	TABLE_HELD = 'b',
	TABLE_CONTACT = 'c',
	TABLE_SPILL = 's',
	TABLE_LINKS = 'G',
	TABLE_BORROWER = 'Y',
	TABLE_USAGE = 'u',
	TABLE_ACCOUNT = 'a',
	TABLE_LEASE = 'L',
	TABLE_NEXT_WRITER = 'W',
	TABLE_READER = 'N',
	TABLE_HOLD = 'P',
	TABLE_UNLINKED = 'V',
	TABLE_CONFLICT = 'K',
	TABLE_WINNER = 'w',
	TABLE_HIDDEN = 'h',
	TABLE_CACHED = 'U',
	TABLE_REMOVAL = 'Z',
	TABLE_UNANSWERED = 'x',
	TABLE_DELEGATION = 'd',
	TABLE_ENDED_DELEGATION = 'e',
	TABLE_GRANT = 'g',
	TABLE_USE = 'l',
	TABLE_USE_ORDER = 'o',

	/* Owned by changes/ */
	TABLE_CHANGE = 'C',
	TABLE_AGE = 'A',
	TABLE_QUEUE = 'Q',
	TABLE_ORDER = 'O',
	TABLE_SCOPE = 'X',
	TABLE_MARKER = 'M',

	/* Owned by sharing/ */
	TABLE_SUSPENDED = 'J',
	TABLE_LOCKS = 'F',
	TABLE_FENCE = 'f',
};

/* A cache item that the request has read or changed. */
struct txn_item {
	struct txn_item *next;
	NsCacheItem item;
	uint64_t key;
};

/* What the request has added to a tenant's account so far. */
struct txn_charge {
	struct txn_charge *next;
	const char *tenant;
	int64_t bytes, files;
};

/* A blob that nodes need no longer keep. */
struct txn_garbage {
	struct txn_garbage *next;
	struct blob_id id;
	NsObject *emptied; /* the temporary object whose last blob it was; may be NULL */
};

struct txn {
	struct kv *kv; /* NULL in a query */
	const struct kv_view *view;
	uint64_t dataset;
	uint32_t format; /* of the data group; it selects the behavior */
	int64_t now;
	int64_t rename_ns;         /* not 0: changes are being recorded for the rename of this time */
	NsDelegation *delegation;  /* of which the request is the next record; else NULL */
	const NsChange *unordered; /* is being planned without regard to the upload order; may be NULL */
	struct slice request;
	const NsRequest *q;
	void (*own_step)(struct txn *t); /* runs in place of the request's operation */
	void (*observe)(
		struct txn *t); /* runs after the transaction, and may add to the reply; may be NULL */
	void (*observe_read)(struct txn *t,
			     uint64_t inode); /* is told of each that is looked for; may be NULL */
	void *observer;
	struct txn_item *items; /* the newest first; collected only for an observer */
	size_t item_count;
	struct txn_garbage *garbage;
	struct txn_charge *charges;
	bool replayed;    /* the reply is that to an earlier delivery */
	bool omits_blobs; /* the records are the copy of a delegation's holder, which has none for blobs */
	NsReply reply;
	NsTotals *totals;
	const NsPolicy *policy; /* NULL until policy_of() has read it */
	struct arena_block *arena;
	struct codec_buffer encoded; /* of txn_encode() */
	int failure;
	bool running; /* inside txn_run() */
	jmp_buf unwind;
};

struct key {
	size_t len;
	uint8_t bytes[KV_KEY_MAX];
};

/* Iterates over the keys that share the first prefix_len bytes of `at`, from `at` on. Records may change meanwhile. */
struct scan {
	struct key at;
	size_t prefix_len;
	bool after;
	struct slice value;
};

/* Whether the data group has @behavior; whether the sender of the request knows that. */
static inline bool txn_has(const struct txn *t, enum ns_behavior behavior)
{
	return ns_format_has(t->format, behavior);
}

static inline bool sender_has(const struct txn *t, enum ns_behavior behavior)
{
	return ns_format_has(t->q->format, behavior);
}

/* A step of a transaction. There is one for each Request.Op. */
typedef void ns_op(struct txn *t);

/* Runs @step. 0, or the code that it passed to txn_fail(). */
MUST_CHECK int txn_run(struct txn *t, void (*step)(struct txn *t));
NORETURN void txn_fail(struct txn *t, int code);

static inline void txn_require(struct txn *t, bool condition, int code)
{
	if (!condition)
		txn_fail(t, code);
}

/* States what only a bug can break. An abort would stop every replica at the same entry, so it only tells the host's
 * namespace_defect_handler. Returns @condition. */
bool txn_expect(const struct txn *t, bool condition, const char *defect);

/* Tells the observer of a cache item. Returns it, or NULL if there is no observer. */
NsCacheItem *txn_note(struct txn *t, Larder__Ns__CacheItem__Kind kind, uint64_t id, const char *name,
		      bool changed);

/* Frees the arena. */
void txn_done(struct txn *t);

/* Arena memory: zeroed bytes, formatted text, an empty message, a decoded message. */
void *txn_alloc(struct txn *t, size_t size);
char *txn_printf(struct txn *t, const char *format, ...) PRINTF(2, 3);
void *txn_new(struct txn *t, const ProtobufCMessageDescriptor *type);
void *txn_decode(struct txn *t, const ProtobufCMessageDescriptor *type, struct slice bytes);

/* The bytes of @message, until the next call or write. */
struct slice txn_encode(struct txn *t, const ProtobufCMessage *message);

/* Keys. Numbers are big-endian, so that they sort. */
struct key key_table(const struct txn *t, enum table table);
struct key key_id(const struct txn *t, enum table table, uint64_t id);
void key_add(struct key *k, const void *bytes, size_t len);
void key_add_number(struct key *k, uint64_t number);
uint64_t key_number(const struct key *k, size_t index); /* counted from the table's letter on */
uint64_t key_hash(const char *text);

/* Records as bytes, messages or numbers. A missing one reads as empty, NULL or 0, and writing empty or 0 deletes. */
struct slice txn_get_bytes(struct txn *t, struct key k);
void txn_put_bytes(struct txn *t, struct key k, struct slice value);
void *txn_get(struct txn *t, struct key k, const ProtobufCMessageDescriptor *type);
void txn_put(struct txn *t, struct key k, const ProtobufCMessage *message);
uint64_t txn_get_number(struct txn *t, struct key k);
void txn_put_number(struct txn *t, struct key k, uint64_t number);
void txn_delete(struct txn *t, struct key k);

/* scan_next() returns false at the end. A read error fails the step; outside txn_run(), the caller checks kv_error(). */
struct scan scan_prefix(struct key prefix);
struct scan scan_table(const struct txn *t, enum table table);
bool scan_next(struct txn *t, struct scan *s);

/* Paging: start after the request's cursor; put the position into the reply. */
struct scan scan_resume(struct txn *t, struct scan s);
void scan_suspend(struct txn *t, const struct scan *s);

#endif
