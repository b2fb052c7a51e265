/*
 * operator - the loop of larder-operator: watches a folder, keeps the masters told, ends on SIGTERM or SIGINT.
 */
#ifndef OPERATOR_SHIM_OPERATOR_H
#define OPERATOR_SHIM_OPERATOR_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/kube.h"

struct operator_config {
	const char *dir;               /* of the files */
	const char *const *masters;    /* addresses, ended by NULL */
	const char *identity;          /* folder with tls.crt, tls.key and ca.crt */
	const char *ready;             /* a file to make when the masters have been told; NULL: none */
	struct kube_config kubernetes; /* has the Secrets that no file has; .server NULL: nobody */
};

/* SIGTERM and SIGINT are blocked and rpc_init() was called. 0 after a signal, -errno with words. */
MUST_CHECK int operator_run(const struct operator_config *c, struct err *err);

#endif
