/*
 * format - what each format of a data group does (docs/formats/namespace.md).
 *
 * Every replica executes each logged request, so a released format must give the same records and replies for ever. A change to
 * either needs a new behavior in the unreleased format. Code asks for a behavior, and never compares a format's number.
 */
#ifndef COMMON_NAMESPACE_FORMAT_H
#define COMMON_NAMESPACE_FORMAT_H

#include <stdint.h>

#define NAMESPACE_FORMAT 7u /* the newest; the host says which one applies */
/* The oldest format that answers calls. A data group below it only applies its log, until its leader has raised it. So the
 * behaviors up to this format matter only to the state machine, and nodes take them for granted. */
#define NAMESPACE_FORMAT_SERVED 6u

#define FIRST_OF_FORMAT(format) ((format) << 8)

enum ns_behavior {
	/* Format 2 */
	NS_FORMAT_FIELD = FIRST_OF_FORMAT(2), /* Requests and replies carry a format number */
	NS_BATCHES,                           /* A log entry can hold several requests */
	NS_RECORD_CHECKSUMS,                  /* The state hash covers the content of the records */
	NS_UPLOAD_ORDER,     /* Overwrites, commit files and deletions wait for earlier files */
	NS_UNFINISHED_FILES, /* A file replaces no object until it is synced or closed */
	NS_FLUSH_PROGRESS,   /* A flush can name a path, and includes open files */
	NS_REFUSALS,         /* A refusal by the store differs from a failure, and claims can be canceled */
	NS_CONFLICT_RECORDS, /* Conflict copies are hidden and listed */
	NS_RESERVATIONS,     /* A node can reserve a path and change the store directly */
	NS_PARKING,          /* Temporary objects hold data that is in the way or too large for staging */
	NS_STAGING_DISKS,    /* Nodes stage data on all of their disks */
	NS_SHARED_FILES,     /* Read leases, locks, hard links, and write leases that pass between nodes */
	NS_OBJECT_METADATA,  /* Objects keep modes, owners and headers */
	NS_PREFIX_MARKERS,   /* S3 clients see prefixes and directory markers as S3 has them */
	NS_NAME_IMPORTS,     /* Single names can be imported, and removals are remembered by path */
	NS_METADATA_LIMITS,  /* Each dataset has a limit, and imported files are evicted */

	/* Format 3 */
	NS_SCOPES = FIRST_OF_FORMAT(3), /* Changes are ordered and queued by scope */
	NS_CUTS,                        /* Closed versions are kept for upload when their path changes */
	NS_INCOMPLETE_MARKERS,          /* A directory is hidden from other clusters until it is stored */
	NS_UPLOAD_COSTS,   /* Expensive uploads are delayed, and a writer without room waits for the others */
	NS_CLAIM_CONTENTS, /* A claim includes the extents of small files */
	NS_STORE_MOVES,    /* The store may move an object in place of a copy */
	NS_INDEX_DELTAS,   /* Only the index entries that differ are rewritten */
	NS_HOLDS,          /* An unlinked file lives while any node has it open */
	NS_ABSENT_NODES,   /* A silent node is away, and only a removed one is gone */
	NS_FENCES,         /* A node that has lost a volume cannot modify it */
	NS_PLACEMENT,      /* Blobs may be on other nodes only, or have too few copies */
	NS_BORROWING,      /* A link or copy reads the object of its original */
	NS_FAILED_WRITES,  /* Failed writes, kills and open logs are told apart */
	NS_LINKED_ROLLBACK,   /* All names of a file are rolled back and uploaded together */
	NS_BACKGROUND_COPIES, /* Conflict copies get unique names, and their length fails no request */
	NS_HOLES,             /* A commit can punch holes */
	NS_LARGE_RENAMES,     /* A large directory is renamed in pages */
	NS_DELEGATIONS,       /* A node can answer requests from its write-ahead log */
	NS_STORED_ATTRIBUTES, /* Times and the modes of directories are stored, and follow the store */
	NS_SELF_COPY,         /* An object that is copied onto itself keeps its inode */
	NS_LISTING_RENEWAL,   /* Listings expire by path, and are renewed by digest */
	NS_USAGE,             /* The masters sum up the bytes below a claim */
	NS_GARBAGE_LOG,       /* The leader lists dead blobs */
	NS_RESTORE_CHECKS,    /* Files from a backup are checked against later uploads */

	/* Format 4 */
	NS_POLICY = FIRST_OF_FORMAT(4), /* Names, patterns and delays come from the nodes */
	NS_REASON_CODES,                /* Records have codes in place of messages */
	NS_RELEASE_EVIDENCE,            /* A request fails rather than release data without evidence */
	NS_STREAMS, /* A log keeps what was written, and a new writer does not build on a silent node's unsynced data */
	NS_QUIET_CONFLICTS, /* A killed writer's fragment fails no flush, and a vanished original only one */
	NS_BLOCKED_CHANGES, /* Changes made long after a loss are held back, and not rolled back */
	NS_ORDERED_SYNCS,   /* The first fsync of a file gives it its place in the order */
	NS_PARKING_FOR_OPEN_FILES, /* An object that only an open file needs is copied aside inside the store */
	NS_VERSIONS_FOLLOW_RENAMES, /* A rewrite keeps the last closed version also of a renamed file */
	NS_DELETIONS_NEVER_FIRST,   /* Deletions keep their place in the order also when the store is full */
	NS_EMPTIED_PARENTS,         /* A directory stays when its last subdirectory goes */
	NS_HIDDEN_REPORTS,          /* Directories that other clusters cannot see are reported */
	NS_RETRIES_ELSEWHERE,       /* Another node repeats a failed upload, and confirms a refusal */
	NS_SHORT_REFUSALS, /* A store that begins to refuse all uploads counts as unavailable at first */
	NS_RECLAIM,        /* A writer without room has the open files of other nodes spilled */
	NS_BLOB_SPILLS,    /* A spill moves only blobs, and leaves the file as it is */
	NS_LINK_RETRIES, /* A repeated link replaces the import of the copy that its first attempt has stored */
	NS_ACCOUNTS,     /* The claims of a tenant are summed up, and limited together */
	NS_HOLDER_INDEX,   /* Blobs are indexed by holder */
	NS_SURPLUS_COPIES, /* A node can give up a copy that is not recorded */
	NS_EARLY_NOTICES,  /* A series of deletions revokes the leases on the names that follow */
	NS_ONE_IMPORTER,   /* A node waits for another that is listing the same directory */
	NS_LAZY_RELEASES,  /* A report looks at the unlinked files only if it may have freed one */
	NS_OWN_CHANGES,    /* A poll says whether the sender's queues have a change */
	NS_NAMED_SURVEYS,  /* A survey asks only the readers that may have the file open */
	NS_ORDER_DELTAS,   /* A change that keeps its place in the order leaves that index alone */
	NS_UNUSED_SEALS,   /* A namespace can be sealed on the condition that it has never had a file */
	NS_JOINT_WAITS, /* All deletions in the way of a file go first, but only ahead of what depends on them */
	NS_DELAYED_ROUNDS, /* A replaced directory is not marked for a version that is being deleted */
	NS_DATED_UPLOADS,  /* An upload of an earlier version does not count for the round in which it ends */

	/* Format 5 */
	NS_BASES = FIRST_OF_FORMAT(5), /* A rewrite holds the version that its file returns to */
	NS_MARKER_CHECKS, /* A hidden directory is checked before it is moved; files missing under a marker are reported */
	NS_CANCELED_DELETIONS, /* A DISCARD can be limited to a deletion */
	NS_BLOB_COUNTS,        /* Queries count the blobs of absent holders */
	NS_IMPORTED_ATTRIBUTES, /* An import brings the modes of files, and directories and their times follow the store */
	NS_SYNCHRONOUS_DELEGATIONS, /* Any directory can be delegated to a node that acknowledges only what the masters have */
	NS_KEY_RENAMES, /* S3 clients rename keys, with conditions on the source and a token for repetitions */
	NS_ROOM_WANTED, /* The totals say when a writer last waited for staging space */
	NS_FILLS,       /* Only the latest attempt to fill a new volume can change it */

	/* Format 6 */
	NS_KILL_REPORTS = FIRST_OF_FORMAT(6), /* A kill keeps line records, and any undo fails a flush */
	NS_DELEGATED_LOCKS, /* A node may arbitrate the locks of a file until another asks for one */
	NS_OPEN_LOGS,       /* WriteThrough uploads a stream that stays open */
	NS_KEPT_WINNERS,    /* An object that has won a conflict can be copied aside */
	NS_WHOLE_COPIES, /* The conflict copy of an edit has the original's bytes, or only what was written */
	NS_STORED_XATTRS,   /* Extended attributes, and tags that are set during an upload, reach the store */
	NS_SECOND_COPIES,   /* Scratch has a second copy by default, and the totals count those */
	NS_PREVIOUS_COPIES, /* A replaced directory is copied aside first, and other clusters show that copy */
	NS_REPLACED_MODES,  /* The mode of a directory is not stored over the objects of its predecessor */
	NS_SPENT_URGENCY,   /* A file is not hurried because the deletion of its predecessor was */
	NS_IDLE_FILES,      /* A file that is open and empty does not count as the oldest pending work */
	NS_DIRECTORY_RIGHTS, /* A file source and HDFS keep modes and owners */
	NS_PRIVATE_FIRST, /* Files wait for the mode of their private directory even if the store refuses that */
	NS_EVICTION,      /* The files of a Cache volume are indexed by their last use, and can be evicted */
	NS_CLONES,        /* The clones of a snapshot do not count as files */
	NS_ADOPTIONS,     /* A delegation can cover what its holder has not made under it */
	NS_CREATED_STREAMS, /* A file can be a stream before its first commit */

	/* Format 7, which is not released yet */
	NS_KEPT_COPIES =
		FIRST_OF_FORMAT(7), /* What a kill sets aside is unlisted, follows its file, and expires */
	NS_NOTICE_DEPTHS,           /* A notice fails one flush of each directory above it */
	NS_LATE_UPLOADS,     /* Unanswered uploads are remembered, and deleted if they arrive after all */
	NS_IDLE_DIRECTORIES, /* A Cache volume keeps its empty directories until metadata is short */
	NS_EMPTY_SEALS,      /* A namespace that has become empty can be sealed as an unused one is */
	NS_JOINT_CLAIMS,     /* A database and its logs are uploaded as of one moment */
	NS_INNER_COPIES,     /* In an object store, the previous copy of a directory lies inside it */
};

/* The first format that has @behavior. */
static inline uint32_t ns_format_of(enum ns_behavior behavior)
{
	return (uint32_t)behavior / FIRST_OF_FORMAT(1);
}

/* The unknown format, 0, has none. */
static inline bool ns_format_has(uint32_t format, enum ns_behavior behavior)
{
	return format >= ns_format_of(behavior);
}

#endif
