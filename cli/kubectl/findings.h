/*
 * findings - what `kubectl larder doctor` makes of the objects of a cluster. Pure.
 *
 * A finding is {"finding": "ok", "warning", "failed" or "skipped", "check", "of": [names], "detail", "remedy"}. Those that differ
 * only in whom they are of are one, so that a thousand nodes with the same kernel take one line.
 */
#ifndef CLI_KUBECTL_FINDINGS_H
#define CLI_KUBECTL_FINDINGS_H

#include <stdio.h>

#include "common/base/err.h"
#include "common/kube/json.h"

struct findings {
	cJSON *list;          /* they are added to it; borrowed */
	bool lacks_memory;    /* then some are missing */
	bool uses_rdma;       /* set by findings_pods() */
	bool has_provisioner; /* likewise */
	bool is_restricted;   /* installed without the DaemonSets */
	const char *home;     /* the namespace of Larder; borrowed */
};

/* A check that could not be made: skipped for want of a right or of a kind, else failed. @of: NULL, or a name. */
void findings_not_made(struct findings *f, const char *check, const char *of, int code,
		       const struct err *err);

/* @served: the lines of `kubectl api-resources -o name`. */
void findings_kinds(struct findings *f, const char *served);

/* @driver: the CSIDriver; NULL: there is none. */
void findings_driver(struct findings *f, const cJSON *driver);

/* Each of a list of those objects. */
void findings_pods(struct findings *f, const cJSON *pods);
void findings_csi_nodes(struct findings *f, const cJSON *csi_nodes);
void findings_cache_nodes(struct findings *f, const cJSON *cache_nodes);
void findings_grants(struct findings *f, const cJSON *grants);
void findings_datasets(struct findings *f, const cJSON *datasets);

/* Of a list of StorageClasses, after findings_pods(): those of Larder whose claims nothing would provision. */
void findings_storage_classes(struct findings *f, const cJSON *classes);

/* Whether @event reports a lost mount; and a finding if a container of its @pod has not been restarted since. */
bool findings_is_lost_mount(const cJSON *event);
void findings_lost_mount(struct findings *f, const cJSON *event, const cJSON *pod);

/* Of a list of Larder's DaemonSets: those with outdated pods. */
void findings_daemon_sets(struct findings *f, const cJSON *sets);

/* @rows: what `larder doctor --output json` says in the pod of larder-node on @node. */
void findings_machine(struct findings *f, const char *node, const cJSON *rows);

/* @overview: what `larder top --raw` prints in a pod of larder-node. */
void findings_masters(struct findings *f, const cJSON *overview);

/* There is no pod to run that in: on the @node that was asked for, or with NULL anywhere. */
void findings_no_machine(struct findings *f, const char *node);

/* Whether one has failed. */
bool findings_failed(const struct findings *f);

/* For people. */
void findings_print(FILE *out, const struct findings *f);

#endif
