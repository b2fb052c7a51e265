/*
 * operator - the loop of larder-operator: watches a folder and keeps the masters told.
 */
#ifndef OPERATOR_SHIM_OPERATOR_H
#define OPERATOR_SHIM_OPERATOR_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/kube/kube.h"

struct operator_config {
	const char *dir;               /* of the files */
	const char *const *masters;    /* addresses, ended by NULL */
	const char *identity;          /* folder with tls.crt, tls.key and ca.crt */
	const char *ready;             /* a file to make when the masters have been told; NULL: none */
	struct kube_config kubernetes; /* has the Secrets that no file has; .server NULL: nobody */
	uint64_t nodes;                /* in the cluster; 0: not known */
	bool discards_pending;
	/* In the place of files, for cluster/controller.h: */
	const char *lease;  /* "NAMESPACE/NAME" */
	const char *holder; /* this operator's name in it */
	uint64_t lease_s;   /* as lease_new() takes it */
	const char *const *
		desks; /* with the next two as in struct certify_config; NULL: somebody else sees to the identity */
	const char *token, *authorities;
	const char *metrics;       /* ADDR:PORT, or NULL */
	const char *s3_endpoint;   /* URL of the S3 gateway; NULL: no keys are issued */
	const char *s3_namespaces; /* that get a key, by commas; NULL: none */
	const char *
		snapshots; /* JSON: the item of spec.snapshots of the Dataset larder-snapshots; NULL: there is none */
	const char *drain_guard; /* JSON: metadata and spec of the pods that delay a drain; NULL: none */
	const char *source_pod;  /* the same of the pods that mount the claims of pvc sources */
	const char *
		tolerated_taints; /* keys, by commas, of the taints that do not keep locality labels away; may be NULL */
	bool s3_self_service;          /* namespaces with a RoleBinding larder-s3 get a key too */
	bool s3_generates_certificate; /* the gateway has no certificate of the administrator */
	bool watches_backups;          /* the CronJob larder-backup exists */
	bool has_pool;                 /* the StatefulSet larder-pool exists */
	bool lacks_driver;             /* there is no CSI driver, so Datasets get no claims */
	bool adds_masters;             /* the n-th of .masters is made master n of the group */
	bool lends_identity;           /* sources may go without a credential, and so by that of the nodes */
	bool same_identity;            /* all nodes have the same one at the stores */
};

/* Until @end_fd becomes readable: 0; -errno with words. rpc_init() was called. */
MUST_CHECK int operator_run(const struct operator_config *c, int end_fd, struct err *err);

#endif
