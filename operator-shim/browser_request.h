/*
 * browser_request - checks a request to the browser: {"token": "...", "args": ["ls", "NAMESPACE/NAME:/PATH", "--long"]}. Pure.
 */
#ifndef OPERATOR_SHIM_BROWSER_REQUEST_H
#define OPERATOR_SHIM_BROWSER_REQUEST_H

#include "common/dataset/dataset.h"
#include "common/kube/kube.h"

#define BROWSER_REQUEST_MAX (32u << 10) /* bytes */
#define BROWSER_ARGS_MAX    10

struct browser_request {
	cJSON *json; /* owned, also after an error; free it with kube_json_free(). The strings below lie in it */
	const char *token;
	const char *argv[BROWSER_ARGS_MAX + 2]; /* of larder; ended by NULL */
	bool is_copy;                           /* cp, undelete or snapshot */
	char namespace_[DATASET_LABEL_MAX + 1]; /* of the one dataset that the command is about */
	char dataset[DATASET_FULL_MAX];
	const char *tenant; /* "tenant": the namespace of the token; by default that of the dataset */
	const char *volume; /* "volume": the PersistentVolume of the tenant's claim, or "" */
	bool wants_stderr;  /* "stderr": true. Older plugins do not know that form of response */
};

/* 0, or -EINVAL with a message. */
MUST_CHECK int browser_request_parse(const char *text, size_t len, struct browser_request *ret,
				     struct err *err);

/* Whether the TokenReview @review shows a service account of @namespace_. 0, or -EACCES with a message. */
MUST_CHECK int browser_check_review(const cJSON *review, const char *namespace_, struct err *err);

/* Whether a tenant from another namespace, whose token has that @review, may run @q. @grants: the items of the dataset's
 * namespace. @volume: the one that @q names, or NULL. 0, or -EACCES with a message. */
MUST_CHECK int browser_check_guest(const struct browser_request *q, const cJSON *review, const cJSON *grants,
				   const cJSON *volume, struct err *err);

#endif
