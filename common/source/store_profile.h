/*
 * store_profile - what a source has found out about its store. A probe that fails leaves its fact unknown.
 */
#ifndef COMMON_SOURCE_STORE_PROFILE_H
#define COMMON_SOURCE_STORE_PROFILE_H

#include "common/source/source.h"

enum store_fact { FACT_NOT_APPLICABLE, FACT_UNKNOWN, FACT_YES, FACT_NO };

/* X(name, what the store has if it is FACT_YES) */
#define STORE_FACTS(X)                                \
	X(conditional_writes, "conditional writes")   \
	X(conditional_copies, "conditional copies")   \
	X(conditional_deletes, "conditional deletes") \
	X(deletes, "deletes")                         \
	X(directories, "real directories")            \
	X(renames, "atomic renames")                  \
	X(versions, "versioning")                     \
	X(default_kms_key, "a default KMS key")       \
	X(crc32c, "CRC32C checksums")                 \
	X(unequal_parts, "unequal parts")

struct store_profile {
#define X(name, text) enum store_fact name;
	STORE_FACTS(X)
#undef X
};

static inline enum store_fact store_fact_of(bool is_known, bool holds)
{
	return holds ? FACT_YES : is_known ? FACT_NO : FACT_UNKNOWN;
}

/* "", "unknown", "yes" or "no". */
const char *store_fact_text(enum store_fact fact);

struct source_writer;

/* Finds out, once, whether a versioned bucket has SOURCE_LISTS_EMPTY_PREFIXES, by writing and deleting a hidden object. */
void source_probe_prefixes(const struct source_writer *w);

/* -ERR_UNREACHABLE with advice if edits must wait, because the store's ACLs are behind an endpoint that does not respond. */
MUST_CHECK int source_check_acl_endpoint(const struct source_writer *w, struct err *err);

/* Sends nothing. Any thread. */
struct store_profile store_profile_of(struct source *s);

#endif
