/*
 * check - `larder-operator --check FILE...`: whether files are right, for people and for `larder up`.
 */
#ifndef OPERATOR_SHIM_CHECK_H
#define OPERATOR_SHIM_CHECK_H

#include <stdio.h>

#include "common/base/attr.h"
#include "common/dataset/dataset.h"

#define CHECK_LABELS_MAX 256

/* The files to read; everything is borrowed. */
struct check_input {
	const char *const *paths;
	size_t count;
	const char *labels
		[CHECK_LABELS_MAX]; /* what messages call the first files, if those are copies; NULL: the path */
	uint64_t nodes;             /* in the cluster; 0: not known */
	bool standalone;            /* there is no Kubernetes, so a Secret that no file has is an error */
};

/* Reads each file and writes to @out "ok NAMESPACE/NAME" for each dataset, "note ..." for what nothing acts on yet and for
 * Secrets that no file has; errors to @errors. 0 when all are right, 1 otherwise. */
MUST_CHECK int check_files(const struct check_input *in, FILE *out, FILE *errors);

/* Reads and parses file number @i. Owned by the caller; NULL: what is wrong was written to @errors. */
MUST_CHECK struct dataset_file *check_read(const struct check_input *in, size_t i, FILE *errors);

#endif
