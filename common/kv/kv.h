/*
 * kv - an ordered map from bytes to bytes, with transactions and with views that do not change.
 *
 * What the masters agree on lives behind this header. This one is in memory: a balanced tree whose nodes never change
 * under a view, so that a change copies those on the way to its place and a view is a second reference to an old root.
 * Snapshots and queries therefore cost the writer little. A backend on disk (metadata/store) can take its place, so keys are
 * short, and reads may fail.
 *
 * Threads: one thread owns a struct kv. A struct kv_view may be read and freed by any thread meanwhile.
 */
#ifndef COMMON_KV_KV_H
#define COMMON_KV_KV_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define KV_KEY_MAX      511u        /* bytes, at least 1 */
#define KV_VALUE_MAX    (16u << 20) /* bytes */
#define KV_RECORD_BYTES 96u         /* that a record counts beside its key and value: what its nodes take */

/* Some bytes, borrowed. */
struct slice {
	const void *p; /* may be NULL where len is 0 */
	size_t len;
};

struct kv_record {
	struct slice key, value;
};

struct kv;
struct kv_view;

/* Makes an empty map. 0 and hands *ret to the caller, who ends it with kv_free(); -ENOMEM. */
MUST_CHECK int kv_new(struct kv **ret);

/* Frees @kv (NULL is fine), returns NULL. Its views live on. */
struct kv *kv_free(struct kv *kv);
DEFINE_CLEANUP(struct kv *, kv_free)

/* What kv_count(), kv_bytes() and kv_checksum() return. */
struct kv_totals {
	uint64_t count, bytes, checksum;
};

/* Another implementation of the functions with these names. */
struct kv_backend {
	int (*put)(void *arg, struct slice key, struct slice value);
	int (*remove)(void *arg, struct slice key);
	int (*commit)(void *arg);
	void (*abort)(void *arg);
	int (*get)(void *arg, struct slice key, struct slice *ret);
	int (*next_within)(void *arg, struct slice from, size_t prefix_len, bool after,
			   struct kv_record *ret);
	struct kv_totals (*totals)(const void *arg);
	int (*error)(const void *arg);
};

/* As kv_new(), for a map that forwards to @backend; both arguments outlive it. Its only view is kv_now(), and it supports neither
 * kv_diff() nor kv_check(). */
MUST_CHECK int kv_new_with_backend(const struct kv_backend *backend, void *arg, struct kv **ret);

/* ---- writing: all changes since the last commit or abort are one transaction ---- */

/* Puts a record in the place of any that has the key. Copies both. 0; -ENOMEM: nothing changed. */
MUST_CHECK int kv_put(struct kv *kv, struct slice key, struct slice value);

/* 0; -ENOENT; -ENOMEM: nothing changed. */
MUST_CHECK int kv_delete(struct kv *kv, struct slice key);

/* The changes stay. A map in memory cannot fail here; one on disk can, and has then aborted. */
MUST_CHECK int kv_commit(struct kv *kv);

/* The changes are undone. */
void kv_abort(struct kv *kv);

/* Between transactions of a map in memory: starts a group of them, during which no view is taken. */
void kv_begin_group(struct kv *kv);

/* Aborts, and ends the group. Unless @keep, all of its transactions are undone. */
void kv_end_group(struct kv *kv, bool keep);

/* Aborts, and undoes all transactions since @v was taken of this map. */
void kv_revert(struct kv *kv, const struct kv_view *v);

/* ---- reading ---- */

/* The error of a backend's failed read, or 0. From then on all reads, changes and commits fail with it, so that a caller who
 * took it for a missing record cannot store the result. A map in memory has none. */
int kv_error(const struct kv_view *v);

/* The map as its owner sees it, with the changes of the open transaction: borrowed as long as the map lives, and for its
 * owner's thread alone, since reading it leaves hints. */
const struct kv_view *kv_now(const struct kv *kv);

/* Between two transactions: the map as it is, for as long as the view lives. O(1). 0 and hands *ret to the caller, who ends it
 * with kv_view_free(); -ENOMEM. */
MUST_CHECK int kv_view_new(struct kv *kv, struct kv_view **ret);
struct kv_view *kv_view_free(struct kv_view *v);
DEFINE_CLEANUP(struct kv_view *, kv_view_free)

/* The value at @key, or -ENOENT. What is read of kv_now() is borrowed until the transaction ends or that record changes; of a
 * view, as long as it lives. */
MUST_CHECK int kv_get(const struct kv_view *v, struct slice key, struct slice *ret);

/* The first record whose key is @from or sorts behind it (with @after: behind it alone), or -ENOENT. Keys sort as bytes, a
 * shorter one before those that it begins. Borrowed as above. O(log records), so a walk keeps no place but the last key. */
MUST_CHECK int kv_next(const struct kv_view *v, struct slice from, bool after, struct kv_record *ret);

/* As kv_next(), among the keys that begin with the first @prefix_len bytes of @from. */
MUST_CHECK int kv_next_within(const struct kv_view *v, struct slice from, size_t prefix_len, bool after,
			      struct kv_record *ret);

/* Tells, in the order of their keys, in which records behind @after (len 0: in all) two views differ: how each one is in @from
 * and in @to, NULL where it is not there. Either view may be NULL: an empty one. What the trees share is passed over, so this costs
 * what has changed, not what there is. Stops when @told answers false. */
typedef bool kv_told(void *arg, const struct kv_record *was, const struct kv_record *is);
void kv_diff(const struct kv_view *from, const struct kv_view *to, struct slice after, kv_told *told,
	     void *arg);

/* Records, and the bytes that they count: keys, values and KV_RECORD_BYTES each. */
uint64_t kv_count(const struct kv_view *v);
uint64_t kv_bytes(const struct kv_view *v);

/* The sum of the records' checksums, which does not depend on the order in which they were written. O(1). */
uint64_t kv_checksum(const struct kv_view *v);

/* All three at once. */
struct kv_totals kv_totals(const struct kv_view *v);

/* Counts one more record in @totals. */
void kv_totals_add(struct kv_totals *totals, const struct kv_record *record);

/* Aborts if an invariant of the tree is broken. O(records). */
void kv_check(const struct kv_view *v);

#endif
