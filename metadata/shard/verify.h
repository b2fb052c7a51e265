/*
 * verify - checks the namespaces of a data group while its saved records pass by in key order.
 */
#ifndef METADATA_SHARD_VERIFY_H
#define METADATA_SHARD_VERIFY_H

#include "common/namespace/check.h"

#define SHARD_DEFECTS_MAX 64u

struct shard_defect {
	uint64_t namespace_id;
	const char *text; /* static; NULL: none */
};

/* All zero at first. */
struct shard_verifier {
	struct namespace_checker checker;
	uint64_t current; /* the namespace that it is reading, or 0 */
	struct shard_defect defects[SHARD_DEFECTS_MAX];
	size_t defect_count;
};

/* Takes the next record. */
void shard_verifier_add(struct shard_verifier *v, const struct kv_record *record);

/* After the last record: the first defect. */
struct shard_defect shard_verifier_end(struct shard_verifier *v);

#endif
