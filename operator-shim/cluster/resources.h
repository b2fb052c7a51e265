/*
 * resources - the kinds of objects that the operator watches: where they are, what is kept of one, and which dataset it is about.
 * Pure.
 */
#ifndef OPERATOR_SHIM_CLUSTER_RESOURCES_H
#define OPERATOR_SHIM_CLUSTER_RESOURCES_H

#include "api/volume.h"
#include "common/kube/json.h"
#include "common/kube/objects.h"

/* On what the operator makes. */
#define LABEL_OWNER      "larder.dev/owner"         /* the uid of its Dataset or DatasetGrant */
#define ANNOTATION_OWNER "larder.dev/owner"         /* "Kind/name" of that, in the dataset's namespace */
#define ANNOTATION_GRACE "larder.dev/grace-seconds" /* of a drain guard, as in its template */
#define ANNOTATION_IMAGE "larder.dev/image"         /* likewise */
#define LABEL_ACCEPTS    "larder.dev/accept-claims" /* of a namespace: grants may make claims in it */
#define LABEL_COMPONENT  "app.kubernetes.io/name"
#define SCHEDULING_GATE  "larder.dev/warm"
#define STARTUP_TAINT    "larder.dev/not-ready"
/* Cluster Autoscaler ignores taints with this prefix when it plans a new node. */
#define AUTOSCALER_TAINT  "startup-taint.cluster-autoscaler.kubernetes.io/larder-not-ready"
#define FINALIZER         "larder.dev/volumes"
#define DRAIN_GUARD       "larder-drain-guard"
#define FIELD_MANAGER     "larder-operator"
#define RESOURCE_PATH_MAX 512

enum kind {
	KIND_DATASET,
	KIND_QUOTA,
	KIND_GRANT,
	KIND_LOAD,
	KIND_EVICT,
	KIND_CACHE_NODE,
	KIND_NODE,
	KIND_VOLUME,
	KIND_CLAIM,
	KIND_PROVISIONED_CLAIM, /* all claims are watched, but only those of Larder's StorageClasses are kept */
	KIND_CLASS,             /* Larder's StorageClasses that name a Dataset with its namespace */
	KIND_POD,               /* none is kept, and they are watched only while a deletion waits for some */
	KIND_COMPLAINT,         /* events by which a kubelet reports a missing driver or grant */
	KIND_DAEMON_SET,        /* Larder's own, watched in its namespace only */
	KIND_GATED_POD,         /* see gate.c */
	KINDS_WATCHED,
	/* Listed when needed, and never stored. */
	KIND_REVISION = KINDS_WATCHED,
	KIND_LIMIT_RANGE,
	KIND_GUARD, /* see drain.c */
	KIND_CRON_JOB,
	KIND_JOB,          /* see pins.c */
	KIND_STATEFUL_SET, /* see pool.c */
	KIND_CSI_NODE,
	KIND_S3_BINDING, /* by which a namespace asks for an S3 key */
	KIND_HOLDER,     /* see source_claims.c */
	KIND_ANY_CLAIM,  /* including those that Larder has not created */
	KIND_ANY_POD,    /* including finished ones */
	KIND_PENDING_POD,
	KIND_SNAPSHOT_CONTENT,
	KIND_S3_AUTHORITY, /* see s3_certificate.c */
	KINDS
};

struct resource {
	const char *kind, *api_version, *plural;
	const char *selector; /* of lists and watches: "&name=value", or "" */
	bool metadata_alone;
};
extern const struct resource resources[KINDS];

struct key {
	enum kind kind;
	char namespace_[DATASET_LABEL_MAX + 1], name[KUBE_NAME_MAX + 1]; /* "": it has none */
};

/* That of those names, which are cut where they are too long; of @object; of the dataset "namespace/name". */
struct key key_of(enum kind kind, const char *namespace_, const char *name);
struct key key_of_object(enum kind kind, const cJSON *object);
struct key key_of_dataset(const char *dataset);

/* The object's path at the API server; without a name that of all in the namespace, or in all. @rest follows. Returns @out. */
const char *key_path(const struct key *k, const char *rest, char out[RESOURCE_PATH_MAX]);

#define SEVERAL_DATASETS "/" /* as the dataset of a volume with the attribute `datasets` */

/* Takes out of @object what nobody here reads, and tells its dataset ("namespace/name", or ""). False: it is nothing of Larder.
 * An unbound volume that will take the namespace of its claim has "/name". */
MUST_CHECK bool resource_trim(enum kind kind, cJSON *object, char ret_dataset[DATASET_FULL_MAX]);

/* The value of a label, or "". Borrowed from @object. */
const char *resource_label(const cJSON *object, const char *name);

/* The value of an annotation, or "". Borrowed from @object. */
const char *resource_annotation(const cJSON *object, const char *name);

/* The node that a DaemonSet's pod is meant for, even if it is not scheduled yet; or "". Borrowed from @pod. */
const char *resource_daemon_node(const cJSON *pod);

/* Whether the init containers of @pod have begun, and none is stopped by a failure. */
bool resource_init_advances(const cJSON *pod);

/* Whether an item of @list has @value at @path. */
bool resource_list_has(const cJSON *list, const char *path, const char *value);

/* Whether a Node has one of Larder's startup taints. */
bool resource_has_startup_taint(const cJSON *node);

/* Whether a FailedMount event says that no DatasetGrant admits its pod. */
bool resource_reports_no_grant(const cJSON *event);

/* Whether its deletion was asked for. */
bool resource_is_leaving(const cJSON *object);

#endif
