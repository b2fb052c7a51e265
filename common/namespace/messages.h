/*
 * messages - short names for the types of namespace.proto, and the constants that nodes share with the state machine.
 */
#ifndef COMMON_NAMESPACE_MESSAGES_H
#define COMMON_NAMESPACE_MESSAGES_H

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "api/larder/v1/namespace.pb-c.h"
#include "common/namespace/channel.h"
#include "common/validator.h"

typedef Larder__Ns__Account NsAccount;
typedef Larder__Ns__Backoff NsBackoff;
typedef Larder__Ns__Base NsBase;
typedef Larder__Ns__Blob NsBlob;
typedef Larder__Ns__CacheItem NsCacheItem;
typedef Larder__Ns__Change NsChange;
typedef Larder__Ns__Client NsClient;
typedef Larder__Ns__Conflict NsConflict;
typedef Larder__Ns__Delegation NsDelegation;
typedef Larder__Ns__Headers NsHeaders;
typedef Larder__Ns__Eviction NsEviction;
typedef Larder__Ns__HoldReport NsHoldReport;
typedef Larder__Ns__Inode NsInode;
typedef Larder__Ns__JointClaim NsJointClaim;
typedef Larder__Ns__Lease NsLease;
typedef Larder__Ns__Lifetime NsLifetime;
typedef Larder__Ns__Lock NsLock;
typedef Larder__Ns__Locks NsLocks;
typedef Larder__Ns__LogRecord NsLogRecord;
typedef Larder__Ns__Loss NsLoss;
typedef Larder__Ns__Marker NsMarker;
typedef Larder__Ns__Object NsObject;
typedef Larder__Ns__Openers NsOpeners;
typedef Larder__Ns__Policy NsPolicy;
typedef Larder__Ns__Reader NsReader;
typedef Larder__Ns__Reason NsReason;
typedef Larder__Ns__Reply NsReply;
typedef Larder__Ns__Request NsRequest;
typedef Larder__Ns__Scope NsScope;
typedef Larder__Ns__SuspendedLease NsSuspendedLease;
typedef Larder__Ns__Totals NsTotals;
typedef Larder__Ns__Unanswered NsUnanswered;
typedef Larder__Ns__Unsynced NsUnsynced;
typedef Larder__Ns__Usage NsUsage;
typedef Larder__Ns__Version NsVersion;
typedef Larder__Ns__Wait NsWait;
typedef Larder__Ns__Xattr NsXattr;

#define NS_TYPE(type) (&larder__ns__##type##__descriptor)
#define NS_INIT(type) \
	.base.descriptor = NS_TYPE(type) /* starts an initializer; strings that stay NULL are sent as "" */
#define NS_OP(name)         LARDER__NS__REQUEST__OP__##name
#define NS_REQUEST(name)    NS_INIT(request), .op = NS_OP(name)
#define NS_OUTCOME(name)    LARDER__NS__REQUEST__OUTCOME__##name
#define NS_PREVIOUS(name)   LARDER__NS__CHANGE__PREVIOUS__##name
#define NS_ACTION(name)     LARDER__NS__CHANGE__ACTION__##name
#define NS_ITEM(name)       LARDER__NS__CACHE_ITEM__KIND__##name
#define NS_REPORT(name)     LARDER__NS__HOLD_REPORT__KIND__##name
#define NS_LOCK(name)       LARDER__NS__LOCK__TYPE__##name
#define NS_DELEGATION(name) LARDER__NS__DELEGATION__STATE__##name
#define NS_REASON(name)     LARDER__NS__REASON__##name
#define NS_WAIT(name)       LARDER__NS__WAIT__##name
#define NS_ATTR(name)       ((uint32_t)LARDER__NS__ATTRIBUTE__##name)

#define NS_ROOT        1u
#define NS_UPLOADS     2u /* a second root, for multipart uploads; nothing below it goes to the store */
#define NS_NAME_MAX    255u
#define NS_PATH_MAX    4095u
#define NS_HOLDERS_MAX 8u
#define NS_MESSAGE_MAX 255u /* bytes of an error that are stored */
#define NS_SECOND      INT64_C(1000000000)
#define NS_LEASE_NS \
	(30 * NS_SECOND) /* after this long without renewal, others may take over a lease or a claim */
#define NS_MOVES_APART_NS (2 * NS_SECOND) /* directory moves within this time belong to one series */
#define NS_SWEEP_NS       (600 * NS_SECOND)
#define NS_SESSION_NS     (5 * NS_SECOND) /* read leases last so long after a WATCH was sent */
#define NS_SPILL_PREFIX \
	".larder-moved-spill-" /* of temporary objects that have blobs; equals SOURCE_SPILL_PREFIX */
#define NS_TEMPORARY_PREFIX ".larder-moved-"        /* of the objects that a change with `parks` makes */
#define NS_REPORTED_MAX     4096u                   /* files in one HoldReport */
#define NS_EVICTED_MAX      256u                    /* files by one request, since each revokes read leases */
#define NS_OPENERS_MAX      32u                     /* nodes that a survey can name */
#define NS_MARKER_PREFIX    ".larder-incomplete-"   /* followed by the name of a directory beside it */
#define NS_PREVIOUS_PREFIX  ".larder-previous-"     /* likewise, or by itself inside that directory */
#define NS_KEPT_PREFIX      ".larder-kept-"         /* of a file with is_kept; equals SOURCE_KEPT_PREFIX */
#define NS_KEPT_NS          (7 * 86400 * NS_SECOND) /* for so long such a copy, or a notice, lasts */
#define NS_ROOT_RIGHTS      ".larder-root"          /* the object with the mode and owner of a private root */
#define NS_SCOPE_BITS       0xffffffu
#define NS_LINKS_MAX        1000u
#define NS_XATTR_BYTES      (16u << 10) /* of all names and values of a file */

#define NS_DELEGATION_NS (4 * NS_SECOND) /* its holder uses a delegation for at most so long after asking */
#define LISTING_STALE    1 /* as Inode.listed_ns: complete, but to be refreshed at the next use */
#define NS_TAKE_OVER_NS \
	(NS_DELEGATION_NS * 3 / 2) /* clocks differ, and the holder needs a moment to return it */
#define NS_DELEGATION_BITS ((UINT64_C(1) << 48) - 1)
#define NS_UNRETURNED_KEPT_NS \
	(7 * 86400 * NS_SECOND)       /* the masters remember one that its holder has not returned */
#define NS_DELEGATED_NAMES_MAX 65536u /* a larger directory is not delegated */

/* Flags of an XATTR request, as those of setxattr(2). */
/* With NS_XATTR_STORABLE, format 6 refuses what an object's metadata cannot hold. */
enum { NS_XATTR_CREATE = 1, NS_XATTR_REPLACE = 2, NS_XATTR_STORABLE = 4 };

/* protobuf-c has no const strings; packing only reads them. */
static inline char *ns_text(const char *text)
{
	return (char *)(uintptr_t)text;
}

#define NS_FILLED UINT64_C(1) /* as Inode.filler */
#define NS_FENCED EKEYREVOKED /* the error for an attempt that is not the Inode.filler */

static inline bool ns_is_mutation(const NsRequest *q)
{
	return q->op >= NS_OP(CREATE);
}

/* Whether @q has only operations and fields that the masters of @format know. */
bool ns_format_accepts(uint32_t format, const NsRequest *q);

/* The id that a mount shows for @n, which all its hard links share. */
static inline uint64_t ns_file_id(const NsInode *n)
{
	return n->link_id ? n->link_id : n->id;
}

/* The metadata names of an object's mode, owner and group, and their bits in masks and in Inode.defaults. */
#define NS_RIGHTS 3u
extern const char *const ns_right_names[NS_RIGHTS];
extern const uint32_t ns_right_bits[NS_RIGHTS];

/* Whether two inodes have the same mode and owner. */
static inline bool ns_same_rights(const NsInode *a, const NsInode *b)
{
	return a->mode == b->mode && a->uid == b->uid && a->gid == b->gid && a->defaults == b->defaults;
}

/* Whether the store decides the mode and owner of @n: it has an object or marker for @n, and no change to them is pending.
 * The names of a file with hard links have several objects, which may disagree. */
static inline bool ns_follows_stored_rights(const NsInode *n)
{
	if (n->rights_pending || !n->parent)
		return false;
	return S_ISDIR(n->mode) ||
	       (S_ISREG(n->mode) && n->object && !n->object->spilled && !n->link_id && !*n->borrowed_from);
}

#define NS_HEADER_TENANT "larder-tenant" /* of a claim's directory: the Account that it counts for */
#define NS_ACCOUNTS_MAX  4096u           /* with limits, in one dataset */

/* Borrowed from @n; NULL if it lacks that header. */
static inline char *ns_header_of(const NsInode *n, const char *name)
{
	for (size_t i = 0; n->headers && i + 1 < n->headers->n_other; i += 2)
		if (strcmp(n->headers->other[i], name) == 0)
			return n->headers->other[i + 1];
	return NULL;
}

/* Whether the content of @n is exactly the object at @path. */
static inline bool ns_is_stored_at(const NsInode *n, const char *path)
{
	return n->whole && strcmp(n->object->path, path) == 0;
}

/* Whether @n is nothing but an object: nobody writes it, and it has no other name. */
static inline bool ns_is_plain_object(const NsInode *n)
{
	return n->whole && !n->lease && !n->link_id;
}

/* The inode without a name that has what the claim @c is to send; 0: it sends the file's present content. */
static inline uint64_t ns_claimed_content(const NsChange *c)
{
	return c->claimed_version || !c->joint ? c->claimed_version : c->joint->content;
}

/* Whether @k says that only the masters have some attributes of a file. */
static inline bool ns_conflict_is_of_attributes(const NsConflict *k)
{
	return k->reason == NS_REASON(METADATA_DROPPED) || k->reason == NS_REASON(XATTRS_UNSTORED);
}

/* Whether @k is about a rename, link or copy that has lost all its data, so that there is no conflict copy. */
static inline bool ns_conflict_is_notice(const NsConflict *k)
{
	return ns_conflict_is_of_attributes(k) || k->reason == NS_REASON(RENAME_VANISHED) ||
	       k->reason == NS_REASON(COPY_VANISHED) || k->reason == NS_REASON(DIRECTORY_MOVED) ||
	       k->reason == NS_REASON(REWRITE_UNDONE);
}

/* Whether @path is the previous copy of a directory, or lies in one. */
bool ns_is_in_previous_copy(const char *path);

/* Whether @n is left out of lookups and listings. */
static inline bool ns_is_invisible(const NsInode *n)
{
	return n->hidden && !n->stands_in;
}

/* Whether @n is left out of listings. A kept copy can be looked up by its name. */
static inline bool ns_is_unlisted(const NsInode *n)
{
	return ns_is_invisible(n) || n->is_kept;
}

/* The bit of Conflict.reported_depths for a flush of @path, which has no final slash. */
static inline uint64_t ns_depth_bit(const char *path)
{
	unsigned depth = *path != '\0';

	for (; *path; path++)
		depth += *path == '/';
	return UINT64_C(1) << MIN(depth, 63u);
}

/* Whether a flush of @path, which covers @k, has failed for it. Before format 7, any flush counts. */
static inline bool ns_conflict_was_reported(const NsConflict *k, const char *path)
{
	return k->reported_depths ? (k->reported_depths & ns_depth_bit(path)) != 0 : k->reported_ns != 0;
}

/* Whether a conflict copy for this reason is only kept in case somebody wants it. */
static inline bool ns_reason_is_quiet(NsReason why)
{
	return why == NS_REASON(WRITER_KILLED) || why == NS_REASON(REPLACED_BY_KILLED) ||
	       why == NS_REASON(WINNER_REPLACED) || why == NS_REASON(XATTRS_UNSTORED);
}

/* Whether @k fails a flush that began at @time_ns. */
static inline bool ns_conflict_fails_flush(const NsConflict *k, int64_t time_ns)
{
	return !ns_reason_is_quiet(k->reason) && (!k->reported_ns || k->reported_ns > time_ns);
}

/* Identifies a cache item; not 0. @name is "" unless it is a NAME. */
uint64_t ns_item_key(Larder__Ns__CacheItem__Kind kind, uint64_t id, const char *name);

/* The id that @name in the directory @dir gets when it is imported with @object. Without one, it is only some number. */
uint64_t ns_derived_id(uint64_t dir, const char *name, const NsObject *object);

/* The Inode.maker of the directories that @node makes. */
uint32_t ns_maker(const char *node);

/* Tells the scopes of changes apart, within NS_SCOPE_BITS; 0 for the root's. */
uint32_t ns_scope_bits(const NsChange *c);

/* Whether @path is that of an object that Larder keeps for itself. */
bool ns_is_marker(const char *path);

/* Convert between a validator and its field, which borrows @buffer. */
ProtobufCBinaryData ns_validator_encode(const struct validator *v, uint8_t buffer[VALIDATOR_BYTES_MAX + 1]);
struct validator ns_validator(const NsObject *object);

/* False also if they have none. */
bool ns_same_validator(const NsObject *a, const NsObject *b);

/* Whether @listed has the bytes of @known, but was written later. Times count in whole seconds, as Last-Modified has them. */
bool ns_is_rewritten(const NsObject *known, const NsObject *listed);

/* Accepts NULL; returns NULL. */
NsReply *ns_reply_free(NsReply *reply);
DEFINE_CLEANUP(NsReply *, ns_reply_free)

/* A deep copy, which the caller frees; NULL: out of memory. */
MUST_CHECK NsReply *ns_reply_copy(const NsReply *reply);

/* Sends a request. Returns the channel's error, or the reply's; in the second case too the caller frees *ret. */
MUST_CHECK int ns_call(struct namespace_channel *channel, const NsRequest *q, unsigned timeout_ms,
		       NsReply **ret, struct err *err);

/* Sends a FLUSH request page by page, and counts the changes. It sets q->time_ns. */
MUST_CHECK int ns_flush(struct namespace_channel *channel, NsRequest *q, unsigned timeout_ms,
			uint64_t *ret_count, struct err *err);

/* The bytes of metadata that the other datasets of its group leave to that of @reply. */
uint64_t ns_metadata_share(const NsReply *reply);

/* Converts for namespace_usage(). */
void ns_usage_of(const NsReply *poll, struct namespace_usage *ret);

/* When the last survey of either kind began. */
static inline int64_t ns_last_survey_ns(const NsTotals *totals)
{
	return MAX(totals->survey_ns, totals->named_survey_ns);
}

/* Whether the store refuses all uploads, but for so short a time that writers are to wait as in an outage. */
static inline bool ns_refusal_is_outage(const NsTotals *totals, int64_t now_ns)
{
	return totals->refusal && now_ns < totals->outage_until_ns;
}

#endif
