/*
 * namespace - the state machine that holds the files and directories of writable datasets.
 *
 * This is the interface for its hosts: a data group of the masters, or a node that runs without masters. Requests and replies are
 * opaque to them (api/larder/v1/namespace.proto). All state is in one kv, which several datasets can share: each key starts with
 * 'N' and the dataset's id. A snapshot is therefore the list of records, and a host may keep records of its own under other keys.
 *
 * The functions are deterministic and make no system calls. A malformed or refused request gets a reply with an error code.
 * Mutations carry a request id, and a repeated one gets the first reply. A failed read of the kv never becomes a reply: the
 * function returns kv_error().
 */
#ifndef COMMON_NAMESPACE_NAMESPACE_H
#define COMMON_NAMESPACE_NAMESPACE_H

#include "common/kv/kv.h"
#include "common/namespace/format.h"

#define NAMESPACE_REQUEST_MAX        (512u << 10)
#define NAMESPACE_REPLY_MAX          (3u << 20)
#define NAMESPACE_BYTES_MAX          (UINT64_C(8) << 30) /* the default of namespace_limit() */
#define NAMESPACE_FORMAT_1_BYTES_MAX (UINT64_C(1) << 30) /* of all datasets of a kv together */
#define NAMESPACE_FILE_BYTES         600u                /* about what the records of a file take */

struct namespace_reply {
	uint8_t *bytes; /* the caller frees it with mem_free() */
	size_t len;
};

/* Applies a mutation as one transaction. @now_ns is the wall clock of whoever logged it. A dataset needs no creation: the first
 * mutation makes its root directory. 0, or -ENOMEM with nothing changed. */
MUST_CHECK int namespace_apply(struct kv *kv, uint32_t format, uint64_t dataset, int64_t now_ns,
			       struct slice request, struct namespace_reply *ret);

/* Is told when a request breaks an invariant. A host may set it before its first request; it does not change any result. */
extern void (*namespace_defect_handler)(uint64_t dataset, const char *defect);

/* Answers a query in bounded time. 0 or -ENOMEM. */
MUST_CHECK int namespace_query(const struct kv_view *view, uint32_t format, uint64_t dataset, int64_t now_ns,
			       struct slice request, struct namespace_reply *ret);

/* Converts the records of the format @from to the format @to, in several transactions. Repeating it is harmless. 0 or -errno. */
MUST_CHECK int namespace_upgrade(struct kv *kv, uint64_t dataset, uint32_t from, uint32_t to);

/* Prepares records of the newest format that come from a backup: the store may have changed since, and takes
 * precedence. Ends all leases,
 * and cancels the pending changes except uploads of acknowledged data. Takes several transactions. 0 or -errno. */
MUST_CHECK int namespace_restore(struct kv *kv, uint64_t dataset, int64_t now_ns);

/* Keeps the time of the last restore, or @least_ns if that is later, under the key 'R' and the id. From format 3 on, that comes
 * before the first namespace_drop(), and at each restore of a sealed namespace. 0 or -errno. */
MUST_CHECK int namespace_keep_last_restore(struct kv *kv, uint64_t dataset, int64_t least_ns);
/* Whether @request is the query that asks for that time, which the host answers also for a deleted dataset. */
bool namespace_asks_last_restore(struct slice request);

/* Whether @request sets or reads the accounts of tenants. */
bool namespace_is_about_accounts(struct slice request);

/* Deletes up to @limit records of a dataset, as one transaction. 1 if some remain, 0 if none, or -ENOMEM. */
MUST_CHECK int namespace_drop(struct kv *kv, uint64_t dataset, unsigned limit);

/* How many bytes of records one dataset of format 2 may write; then creating a file fails with ENOSPC. All datasets of the kv
 * together get a quarter more. The caller checks kv_error(). */
uint64_t namespace_limit(const struct kv_view *view);

/* Changes that limit, as one transaction. It is kept under the key 'L'. 0 or -errno. */
MUST_CHECK int namespace_set_limit(struct kv *kv, uint64_t bytes);

/* Whether @path matches one of the @patterns or, if there are none, one of the default names. */
bool namespace_is_commit_file(char *const *patterns, size_t count, const char *path);

struct namespace_usage {
	uint64_t files, bytes; /* of the files that were written or looked up */
	uint64_t
		pending_changes; /* uploads, renames and deletions that the store still lacks; always 0 for Scratch */
	uint64_t pending_bytes;
	uint64_t temporary_objects; /* that the store has for deleted files which are still open */
	int64_t oldest_pending_ns;  /* time of the oldest such change; 0: none */
	uint64_t conflicts;         /* files that were renamed because someone else changed their object */
	uint64_t open_conflicts;    /* their copies that still exist under that name */
	uint64_t failed_changes;    /* pending ones whose last attempt failed */
	bool refuses_writes;        /* the store refuses all uploads, so new writes fail */
	uint64_t metadata_bytes;    /* of the records of what was written; 0 in format 1 */
	uint64_t metadata_limit;    /* the least of its quota and its share of what other datasets leave */
	uint64_t metadata_share;    /* that share */
	uint64_t staged_bytes;
	uint64_t hidden_directories, marked_directories, quiet_conflicts; /* as in WriteStatus */
	struct cache_usage {
		uint64_t stored_files, opens, evicted_files, evicted_bytes, expired_files, lost_files;
		int64_t evicted_age_ns;
	} cache; /* as in WriteStatus */
	char last_conflict[256];
	char last_error[256]; /* why uploads fail; "" if they do not */
};

/* As namespace_get_usage(), for the host, which checks kv_error() afterwards. */
void namespace_usage(const struct kv_view *view, uint64_t dataset, struct namespace_usage *ret);

#endif
