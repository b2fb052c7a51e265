/*
 * url_dataset - the Dataset that `larder up URL` stands for. A new store is one function and one row of the table of schemes.
 */
#ifndef CLI_UP_URL_DATASET_H
#define CLI_UP_URL_DATASET_H

#include <stdint.h>

#include "cli/up/overrides.h"
#include "common/base/attr.h"
#include "common/base/err.h"

/* From the command line, borrowed; NULL: not given. */
struct url_options {
	const char *url; /* or a path */
	const char *profile, *region, *endpoint;
	const char *write; /* a value of spec.write.mode; Scratch and Cache have no URL */
	int64_t at_ns;     /* 0: the present */
	bool force;        /* with at_ns */
	bool anonymous;
	bool serves_s3;
	bool lets_others_write;
	const char *
		cluster_name; /* the Dataset's name in Kubernetes, whose nodes have neither this environment nor these users */
	struct overrides overrides; /* also for the Datasets of files */
};

/* A document with the Dataset, which is named after the last component of the URL, and the Secrets it needs. @mount is the
 * absolute mount point, or "". 0 with *ret owned by the caller (text_wipe()),
 * and in *ret_expiry_ns when its keys expire, since 1970 (INT64_MAX: never); -errno with a message. */
MUST_CHECK int url_dataset_make(const struct url_options *options, const char *mount, char **ret,
				int64_t *ret_expiry_ns, struct err *err);

#endif
