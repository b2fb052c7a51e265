/*
 * deletion - deletes a dataset from the masters without losing writes. Datasets are named "namespace/name".
 *
 * The calls return 0 also if the dataset does not exist, and otherwise -errno with a message: -ENOTEMPTY while changes are not
 * uploaded, -EBUSY while it is mounted or its data group does not respond. They take at most about @timeout_ns.
 */
#ifndef OPERATOR_SHIM_DELETION_H
#define OPERATOR_SHIM_DELETION_H

#include "common/master/masters.h"

/* What the masters have of a dataset. All zero if it is missing, and all but the first if it is read-only. */
struct written_dataset {
	size_t tags; /* that do not expire */
	uint64_t namespace_id;
	bool is_scratch;
	char uid[40]; /* of its Kubernetes object; "": it has none */
};

/* Asks the masters for that. */
MUST_CHECK int deletion_look_up(struct masters *m, char *dataset, int64_t timeout_ns,
				struct written_dataset *ret, struct err *err);

/* Ends all access to a writable dataset for good, if nothing is pending. */
MUST_CHECK int deletion_seal(struct masters *m, char *dataset, int64_t timeout_ns, struct err *err);

/* Seals it, unless pending writes are to be discarded, and deletes it. */
MUST_CHECK int deletion_run(struct masters *m, char *dataset, bool discard, int64_t timeout_ns,
			    struct err *err);

/* Seals and deletes a Scratch dataset that is not mounted, if it has no files; else -ENOTEMPTY. */
[[nodiscard]] int deletion_run_if_empty(struct masters *m, char *dataset, int64_t timeout_ns,
					struct err *err);

/* Seals and deletes a writable dataset that has never held a file, or from format 7 on has none now; else -ENOTEMPTY. */
MUST_CHECK int deletion_run_if_unused(struct masters *m, char *dataset, int64_t timeout_ns, struct err *err);

#endif
