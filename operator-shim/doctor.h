/*
 * doctor - `larder-operator --probe FILE...`, the part of `larder doctor -f` that knows what a Dataset is: tries each source of
 * the files step by step, as the node's worker would use it, and says which step fails and what to do.
 */
#ifndef OPERATOR_SHIM_DOCTOR_H
#define OPERATOR_SHIM_DOCTOR_H

#include <stdio.h>
#include <sys/types.h>

#include "common/base/attr.h"
#include "operator-shim/check.h"

struct doctor_options {
	struct check_input input; /* files of Datasets and Secrets */
	bool json;
	const char *
		listed; /* NAMESPACE/NAME: only lists the sources of that Dataset, and prints only failures. May be NULL */
	uid_t uid; /* whom to be before a source is tried; 0: who we are */
	gid_t gid;
};

/* Writes what it finds to @out, what is wrong with the files to @errors. 0 when every source can be listed and read; 1
 * otherwise. */
MUST_CHECK int doctor_run(const struct doctor_options *o, FILE *out, FILE *errors);

#endif
