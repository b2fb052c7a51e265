/*
 * private - the state of the part `mirror`.
 */
#ifndef CACHE_NODE_WRITE_MIRROR_PRIVATE_H
#define CACHE_NODE_WRITE_MIRROR_PRIVATE_H

#include "cache-node/write/mirror/mirror.h"

#define DIRECTORY_RECORDS  509u
#define IMPORT_JOIN_NS     NS_PER_S       /* that a lookup waits for another thread's import */
#define REFRESH_TIMEOUT_NS (3 * NS_PER_S) /* that a caller with an expired answer waits */
#define LEASED_ENTRIES_MAX 16384u /* of a directory whose names are all leased; more could fill the cache */
#define REVALIDATED_ENTRIES_MAX 400u /* a page of keys has room for more than one such directory */

/* Events since `first_ns`. */
struct burst {
	int64_t first_ns;
	unsigned count;
};

/* How a directory was used lately. It only decides how the store is asked, so it may be forgotten at any time. */
struct directory_record {
	uint64_t dir;
	size_t names;           /* that the store was asked for singly */
	size_t listed_max;      /* the limit of the last listing */
	size_t described;       /* entries whose rights it was asked for */
	struct burst asked;     /* lookups that had to ask for those */
	bool is_describing;     /* many entries at once */
	int64_t shown_ns;       /* when a mount last listed it, or went on through its files */
	struct burst uncached;  /* lookups that the cache could not answer */
	struct burst found;     /* those of them that the masters had an entry for */
	struct burst expiring;  /* lookups that the cache will soon not answer */
	int64_t large_until_ns; /* a listing does not try to import it */
};

struct revalidation {
	bool is_running;
	struct burst expired; /* listings */
	unsigned misses;      /* attempts in a row that saved no request */
	unsigned skipped;     /* directories since the last attempt */
};

struct volume_mirror {
	atomic_bool knows_root; /* its rights */
	_Atomic int64_t failing_until_ns;
	_Atomic int64_t expired_at_failure_ns; /* Totals.expired_ns then */
	_Atomic uint64_t enforcing_store;      /* hash of the source, if that enforces conditional writes */
	_Atomic uint64_t uploads_ended;
	atomic_uint refresh_count;         /* queued or running */
	_Atomic uint64_t walked_dir;       /* the last one whose entries were asked for all at once */
	atomic_uint walked_hits;           /* lookups that the cache has answered in it since */
	_Atomic uint64_t matched_logs[64]; /* of databases.c: hashes of the pairs that have passed */

	pthread_mutex_t lock; /* a leaf; guards the rest */
	struct list imports;
	struct list selections; /* of rights.c: the entries whose rights the store is being asked for */
	struct revalidation revalidation;
	struct directory_record records[DIRECTORY_RECORDS];
};

/* ---- records.c, under volume_mirror.lock ---- */

/* It starts anew if another directory has taken its place. */
struct directory_record *record_of(struct volume *v, uint64_t dir);
/* Counts one more, and returns the count. A burst lasts for @window_ns. */
unsigned burst_add(struct burst *b, int64_t window_ns);

/* ---- store.c ---- */

/* As store_lists_empty_prefixes(), but first tests a versioned bucket that is not known yet. */
bool store_probe_empty_prefixes(struct volume *v);

/* ---- lookup.c ---- */

/* volume_call() for a LIST or LOOKUP that imports from the keys of @flat where it can. @flat may be NULL. */
MUST_CHECK int volume_call_flat(struct volume *v, struct flat_listing *flat, NsRequest q, NsReply **ret);

/* ---- import.c ---- */
/* Brings the name that @asked is about up to date, by the cheaper of asking for it and listing its directory. 1 if it was only that
 * name, else 0 or -errno. */
MUST_CHECK int volume_import_name(struct volume *v, struct flat_listing *flat, const NsRequest *q,
				  const NsReply *asked);

/* Waits briefly for another thread's import of that name or its directory. True: send the request again. */
bool volume_join_import(struct volume *v, const NsReply *asked);

/* As volume_import_entry(), but a directory that a mount has removed returns if it has keys without a pending deletion. */
MUST_CHECK int volume_import_removed(struct volume *v, uint64_t dir, const char *name);
/* The same by one request, for a name that can only be a file. It removes nothing. */
MUST_CHECK int volume_import_object(struct volume *v, uint64_t dir, const char *name);

/* Imports @dir for a walk that has yet to get there, from the keys of @flat where it can. Returns as volume_import_small(). */
MUST_CHECK int volume_import_ahead(struct volume *v, struct flat_listing *flat, const NsInode *dir,
				   size_t entries_max);
/* Whether listings bring the modes of files, where the store has them there. */
bool import_wants_rights(struct volume *v);

/* Imports a directory for the LIST that @asked answers. -EOVERFLOW if it should be merged with the store's pages instead. */
MUST_CHECK int volume_import_for_listing(struct volume *v, struct flat_listing *flat, const NsReply *asked);
/* Sets upload_ns in those entries of @import whose paths have had an upload without an answer. */
[[nodiscard]] int import_date_uploads(struct volume *v, const NsRequest *import);
/* 1 if the store lists the directory @path, but has no keys below it, as a versioned MinIO bucket does; else 0 or -EIO. */
MUST_CHECK int import_is_phantom(struct volume *v, const char *path, size_t len);

/* ---- prefixes.c ---- */
/* Imports the directory @listed, which the request @import has left out, if it has keys that Larder is not deleting. */
MUST_CHECK int import_deleted_prefix(struct volume *v, const NsRequest *import, NsInode *listed);

/* ---- listing.c ---- */
/* Writes the name from which the namespace lists what follows @last. */
void volume_list_after(const NsInode *last, char ret[NS_NAME_MAX + 3]);

/* ---- refresh.c ---- */
/* The cache has answered for @name in @dir. */
void refresh_note_lookup(struct volume *v, uint64_t dir, const char *name);

/* ---- revalidate.c ---- */
/* Before the expiring listing of @dir is imported again. True if it has been renewed instead, with those that follow it. */
bool revalidate_from(struct volume *v, uint64_t dir);
/* Renews the unchanged directories that @keys cover, which were fetched after the masters' @clock_ns. Returns whether those were
 * more than the requests to the store. */
bool revalidate_covered(struct volume *v, struct flat_listing *keys, int64_t clock_ns);

/* ---- known.c ---- */

/* Visits the entries that the namespace has of @dir, until @visit fails. */
MUST_CHECK int each_known_entry(struct volume *v, uint64_t dir, int (*visit)(void *ctx, const NsInode *n),
				void *ctx);

/* As mirror_each_file(), but imports the directories that have never been listed, and skips those without imported entries. */
[[nodiscard]] int each_imported_file(struct volume *v, const NsInode *dir, known_file_fn *visit, void *ctx);

/* ---- rights.c ---- */

/* The entry of a DESCRIBE request for @inode. */
NsInode rights_description(uint64_t inode, const struct posix_metadata *m);

/* As rights_describe_directory(), for a walk that has yet to get there, so an entry about which the store fails is left as it is.
 * @keys may be NULL. */
/* The directory that the LIST reply @dir describes. */
MUST_CHECK int rights_describe_ahead(struct volume *v, const struct flat_listing *keys, const NsReply *dir);
/* The subdirectories in the LIST reply @page that @keys cover. */
MUST_CHECK int rights_describe_covered(struct volume *v, const struct flat_listing *keys,
				       const NsReply *page);
/* Its files. */
MUST_CHECK int rights_describe_files(struct volume *v, const NsReply *page);

#endif
