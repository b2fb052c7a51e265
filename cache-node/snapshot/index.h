/*
 * index - the lines of a snapshot's index (docs/formats/snapshot-index.md). An index is untrusted input. Pure.
 */
#ifndef CACHE_NODE_SNAPSHOT_INDEX_H
#define CACHE_NODE_SNAPSHOT_INDEX_H

#include <sys/stat.h>

#include "common/dataset/dataset.h"
#include "common/manifest/key.h"
#include "common/source/write.h"

#define SNAPSHOT_FORMAT        1u
#define SNAPSHOT_NAME_MAX      128u
#define SNAPSHOT_ATTEMPT_BYTES 17u /* 16 hex digits and a NUL */
#define SNAPSHOT_ORIGIN_BYTES  34u
#define SNAPSHOT_ENTRIES_MAX   2000000u
#define SNAPSHOT_HEADER_MAX    (16u << 10) /* bytes of the first line, with its line feed */
#define SNAPSHOT_LINE_MAX      (256u << 10)
#define SNAPSHOT_XATTRS_MAX    2048u
#define SNAPSHOT_METADATA_MAX  96u

/* The first line of an index, and the content of an attempt's record. */
struct snapshot_header {
	char name[SNAPSHOT_NAME_MAX + 1], attempt[SNAPSHOT_ATTEMPT_BYTES];
	char dataset[DATASET_FULL_MAX], path[MANIFEST_PATH_MAX + 1];
	char origin[SNAPSHOT_ORIGIN_BYTES];   /* the ids of the cluster and of the dataset */
	char schedule[DATASET_LABEL_MAX + 1]; /* the policy whose schedule took it, or "" */
	char bucket[256], prefix[1026];       /* with by_versions: the source that has the versions */
	bool by_versions, per_file;
	bool is_deleted; /* only in a record: the attempt is being deleted */
	int64_t created_ns;
	uint64_t entries, files, bytes, copied_bytes, expiry_days;
	uint64_t used_bytes; /* hard links count once, and holes do not */
};

enum snapshot_field {
	SNAPSHOT_MODE = 1,
	SNAPSHOT_UID = 2,
	SNAPSHOT_GID = 4,
	SNAPSHOT_TIMES = 8,
	SNAPSHOT_CHECKSUM = 16
};

struct snapshot_xattr {
	const char *name;
	const void *value;
	size_t len;
};

/* Of a directory above the one that was saved. */
struct snapshot_ancestor {
	uint32_t mode, uid, gid;
	unsigned fields;
};

/* The description of a file, directory or link, whatever it is copied from. */
struct snapshot_entry {
	const char *path;   /* "" for the top directory */
	const char *target; /* of a symbolic link; else NULL */
	const char *
		key; /* of a regular file; else NULL. Below the snapshot's directory, or with is_version below the source */
	uint32_t mode; /* the type, and with SNAPSHOT_MODE the permissions */
	uint32_t uid, gid, device, checksum;
	unsigned fields; /* bits of enum snapshot_field. The mount decides what is missing */
	bool is_version;
	bool lacks_tags; /* the store would not tell those of its object. Not in an index */
	int64_t mtime_ns, atime_ns;
	uint64_t size;
	uint64_t hole_bytes; /* of the size */
	uint64_t link;       /* the same number in all hard links of a file; 0: it has one name */
	struct validator validator;
	struct validator
		original; /* of the dataset's object that had this content, if that was a strong one */
	struct snapshot_xattr *xattrs;
	size_t xattr_count;
	struct source_attributes
		object; /* the content type, metadata and fields before SOURCE_ACL of the file's object */
	enum source_kind store; /* in which its storage class and encryption mean something; 0: unknown */
	struct snapshot_ancestor *ancestors; /* only of the top directory; from the root of its dataset on */
	size_t ancestor_count;
	void *memory; /* private */
};

/* Whether @name is 1 to 128 letters, digits, '.', '_' and '-', and starts with a letter or digit. */
bool snapshot_name_is_valid(const char *name);

/* Whether the @len bytes at @text are the id of an attempt. */
bool snapshot_attempt_is_valid(const char *text, size_t len);

/* These return a line with its line feed, which the caller frees; NULL without memory. */
MUST_CHECK char *snapshot_header_format(const struct snapshot_header *h);
MUST_CHECK char *snapshot_entry_format(const struct snapshot_entry *e);

/* These parse a line of @len bytes. 0, or with a message -ERR_CORRUPT, -ENOMEM, or -ERR_UNSUPPORTED for a newer format.
 * The caller passes an entry to snapshot_entry_done() in any case. */
MUST_CHECK int snapshot_header_parse(const char *line, size_t len, struct snapshot_header *ret,
				     struct err *err);
MUST_CHECK int snapshot_entry_parse(const char *line, size_t len, struct snapshot_entry *ret,
				    struct err *err);

/* Checks that a parsed entry refers only to objects of the snapshot @h. 0, or -ERR_CORRUPT with a message. */
MUST_CHECK int snapshot_entry_check(const struct snapshot_header *h, const struct snapshot_entry *e,
				    struct err *err);

/* Whether @object is encrypted with a key that its owner manages. */
bool snapshot_object_has_key(const struct source_attributes *object);

/* Frees what parsing has allocated, and zeroes @e. */
void snapshot_entry_done(struct snapshot_entry *e);

#endif
