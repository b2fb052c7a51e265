/*
 * gateway - serves the node's datasets by the S3 API (docs/design/s3-gateway.md).
 *
 * Threads: a pool of event loops. A request that waits for the store suspends its connection and holds no thread.
 * Calls that block run on threads of their bucket.
 */
#ifndef CACHE_NODE_GATEWAY_GATEWAY_H
#define CACHE_NODE_GATEWAY_GATEWAY_H

#include <errno.h>

#include "cache-node/datasets/datasets.h"
#include "common/monitor/monitor.h"

/* The strings are borrowed for good. */
struct gateway_config {
	const char *address; /* numeric ADDR:PORT */
	const char *keys; /* path of the key file (common/access_keys.h), which is read again every second */
	const char *domain;             /* for virtual-host addressing; NULL: "localhost" */
	const char *tls_cert, *tls_key; /* paths, read again likewise; NULL: plain HTTP */
	const char *ldap;               /* path of the LDAP settings, likewise; NULL: no logins */
	const char *cors;               /* origins of web pages, separated by commas, or "*"; NULL: none */
	bool audit;
	/* Blocks until it is known whose a pod's token is. 0 with "namespace/account uid-of-namespace" in *ret, which the
	 * caller frees; -EKEYREJECTED or another -errno with a message. NULL: pods cannot log in. */
	int (*identify)(void *ctx, const char *token, char **ret, struct err *err);
	void *identify_ctx;
	struct datasets *datasets;
	struct volumes *volumes;
};

/* Starts a gateway that lives as long as the process. 0; -EADDRINUSE or another -errno with a message. */
MUST_CHECK int gateway_start(const struct gateway_config *config, struct err *err);

/* Appends the gateway's counters; all are zero without a gateway. */
void gateway_metrics(struct page *p);

/* Fills in report->gateway, which is freed with @report. 0 or -ENOMEM. */
MUST_CHECK int gateway_report(Larder__V1__PeerReport *report);

/* What is wrong with the key file, the certificate or the LDAP settings; its text is empty if nothing is. */
struct err gateway_file_error(void);

/* A sentence on the requests that have failed, if one did in the last minute, or on a stalled read; else it is empty. */
struct err gateway_recent_failures(void);

#endif
