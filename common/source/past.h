/*
 * past - what a store keeps of deleted and replaced objects, and whether a listing of its versions shows a time completely.
 *
 * A driver says what the store tells about itself. What it does not tell is unknown, and only the listing can settle it.
 * The calls that take a writer block, and fail as those of write.h. The others are pure.
 */
#ifndef COMMON_SOURCE_PAST_H
#define COMMON_SOURCE_PAST_H

#include "common/source/versions.h"

#define ONLY_SNAPSHOTS "only a snapshot can bring files back: see larder snapshot list"

enum bucket_versioning : uint8_t {
	VERSIONING_UNKNOWN,
	VERSIONING_NEVER,
	VERSIONING_OFF,       /* earlier versions may remain, but a deletion leaves no trace */
	VERSIONING_SUSPENDED, /* the same, but a deletion leaves a marker */
	VERSIONING_ENABLED
};

/* A lifecycle rule that removes versions which are no longer current. */
struct expiry_rule {
	char prefix[128]; /* of the keys, below the source's own; cut if it is longer */
	uint32_t days;    /* that a version stays at least */
	uint32_t newer;   /* versions and delete markers that must have followed it */
	bool is_selective; /* it also has a condition that a lost version cannot be checked against, such as a tag */
	bool erases_keys; /* nothing of a key may be left */
};

/* Zeroed, it has no rule. */
struct source_expiry {
	/* The fewest days after which a rule may do each of these. 0: no rule does. */
	uint32_t version_days; /* remove a version that is no longer current */
	uint32_t object_days;  /* delete a current object */
	uint32_t archive_days; /* move either into a class that cannot be read */
	struct expiry_rule rules[16];
	size_t rule_count;
};

/* The smaller of two such numbers of days. */
static inline uint32_t expiry_days_min(uint32_t a, uint32_t b)
{
	return a && (!b || a < b) ? a : b;
}

/* Adds @rule for the names in the bucket that start with @prefix, unless none of them starts with @listed, whose first @source_len
 * bytes are the source's prefix. If there is no room, the last rule is widened to cover it. */
void expiry_add_rule(struct source_expiry *e, struct expiry_rule rule, const char *prefix, const char *listed,
		     size_t source_len);

/* Reads the rules that may apply to keys that start with @prefix. -EACCES also for Azure, whose Blob API lacks them. */
[[nodiscard]] int source_get_expiry(const struct source_writer *w, const char *prefix,
				    struct source_expiry *ret, struct err *err);

struct source_past {
	enum bucket_versioning versioning;
	const char *why_unknown; /* static */
	/* Every object has an id, and every version the time of its end, as in Cloud Storage. Otherwise an id shows versioning. */
	bool has_generations;
	bool loses_markers;     /* it keeps no earlier versions of directory markers */
	int64_t soft_delete_ns; /* how long it keeps deleted objects out of sight; 0: not, or unknown */
	char recovery[240];     /* how the store's own tools may bring the key back; may be "" */
	bool is_expiry_unknown;
	struct source_expiry expiry;
};

/* Only the members up to `recovery`, without loses_markers. @key is a file or a directory, or "" for the source's root. */
[[nodiscard]] int source_get_versioning(const struct source_writer *w, const char *key,
					struct source_past *ret, struct err *err);

/* All of them. -ERR_UNSUPPORTED with advice if the store has never kept versions. */
[[nodiscard]] int source_get_past(const struct source_writer *w, const char *key, struct source_past *ret,
				  struct err *err);

/* Is fed a listing of versions. Set the first three, and zero the rest. */
struct past_check {
	const struct source_past *past;
	int64_t at_ns; /* 0: it asks only whether the store keeps versions */
	int64_t now_ns;
	const char *note; /* static; what the user should know about a time that was accepted, or NULL */
	/* Private */
	int64_t versioned_ns,
		unversioned_ns; /* the latest times at which versioning is seen to be on, and off */
	const struct expiry_rule *expired_by;
	char expired_key[120];
	char key[SOURCE_KEY_MAX + 1]; /* the last one */
	int64_t newer_ns;             /* of its last entry */
	uint32_t later;               /* its entries after at_ns */
	bool is_settled;
};

/* The versions of a key come together, the newest first. */
void past_check_add(struct past_check *c, const struct source_version *v);

/* After the listing of one file that has a version at that time. -ERR_UNSUPPORTED with a message: it may be the wrong one. */
[[nodiscard]] int past_check_file(struct past_check *c, struct err *err);

/* Whether objects of that time are among the soft-deleted ones. */
enum soft_deleted : uint8_t { SOFT_DELETED_UNKNOWN, SOFT_DELETED_NONE, SOFT_DELETED_SOME };

/* After the listing of the directory @key, which may have been empty. -ERR_UNSUPPORTED with a message: files may be missing. */
[[nodiscard]] int past_check_directory(struct past_check *c, const char *key, enum soft_deleted found,
				       struct err *err);

/* One of the two for @key, after asking the store what else it needs. With @force, a doubt only sets c->note. */
[[nodiscard]] int source_confirm_past(const struct source_writer *w, struct past_check *c, const char *key,
				      bool is_file, bool force, struct err *err);

#endif
