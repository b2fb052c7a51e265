/*
 * volume - the words by which the operator, the CSI driver and people's own PersistentVolumes name a dataset
 * (docs/design/kubernetes.md).
 */
#ifndef API_VOLUME_H
#define API_VOLUME_H

#define VOLUME_DRIVER "csi.larder.dev" /* never to be renamed: it stands in every PersistentVolume */

#define LABEL_HOME ".home.larder.dev/" /* of nodes, between the namespace and the name of a claim */

#define ANNOTATION_SYNC "larder.dev/sync-request" /* of a Dataset: a new value asks for a sync */
#define SYNC_LISTS_ONLY \
	"/list" /* ends such a value if writes that cannot be uploaded are not to fail the sync */
#define ANNOTATION_DISCARD "larder.dev/discard-pending" /* "true": its deletion does not wait for uploads */
#define ANNOTATION_RETAINED_BY "larder.dev/retained-by" /* the volume whose policy has set the next one */
#define ANNOTATION_RETAIN      "larder.dev/retain"      /* "true": its Scratch files outlive the object */
#define ANNOTATION_ACCEPT_LOSS \
	"larder.dev/accept-loss" /* its status.metadataId: start again without that metadata */

/* Of a pod: the tag that its volumes show. The second, followed by the name of a Dataset, overrides the first. */
#define ANNOTATION_TAG    "larder.dev/tag"
#define ANNOTATION_TAG_OF "tag.larder.dev/"
/* Of a pod: "true" or "false", in place of spec.volume.pin. */
#define ANNOTATION_PIN "larder.dev/pin"
#define PIN_OF_JOB     "pin-job-" /* followed by the uid of a Job: the automatic tag that its pods share */

/* Of a claim: its Dataset as "namespace/name", and its directory there. A tenant can edit them, so they give no access. */
#define ANNOTATION_SHOWS     "larder.dev/dataset"
#define ANNOTATION_DIRECTORY "larder.dev/directory"

#define ANNOTATION_FILLED \
	"larder.dev/filled" /* "true": a restored or cloned PersistentVolume has all its files */

/* Of a PersistentVolume whose own Dataset has followed it to another namespace: that namespace. Attributes cannot change. */
#define ANNOTATION_MOVED "larder.dev/dataset-namespace"

/* Of a Dataset, "true": a StorageClass has given claims of several namespaces their own directories in it. */
#define ANNOTATION_HOLDS_CLAIMS "larder.dev/holds-claims"

/* Precedes a namespace in the masters' copy of a grant with the scope Claims. Masters that do not know it refuse such a grant. */
#define GRANTEE_CLAIMS "claims:"

/* In a pod's FailedMount event, followed by a time. `kubectl larder doctor` looks for it. */
#define VOLUME_LOST_MARKER "was lost, and was mounted again at "

/* The Service that runs commands for users who may not exec in Larder's namespace, and the audience of their tokens. */
#define BROWSER_NAME "larder-browser"

#define MASTER_CLAIM "state-larder-master-" /* followed by the number of a master of the chart */
#define MASTERS_MAX  5                      /* that the chart can run */

/* Parameters of a StorageClass, and attributes of a volume. */
#define VOLUME_DATASET        "dataset"
#define VOLUME_DATASETS       "datasets" /* instead: one for each directory (common/kube/volume_members.h) */
#define VOLUME_SUB_PATH       "subPath"
#define VOLUME_READ_ONLY      "readOnly"
#define VOLUME_PROFILE        "profile"
#define VOLUME_OVERLAY        "overlay"       /* the size of a writable layer for each pod */
#define VOLUME_OVERLAY_MEDIUM "overlayMedium" /* "Memory" or "Disk" */
#define VOLUME_PROVISIONER    "storage.kubernetes.io/csiProvisionerIdentity" /* set by external-provisioner */
#define VOLUME_ON_DELETE      "onDelete"    /* "delete": the reclaim policy Delete removes the subPath */
#define VOLUME_ENFORCE_SIZE   "enforceSize" /* "true": the capacity is a limit */
#define VOLUME_SIZE \
	"size" /* in bytes; set by the driver where that limit is on a directory, and not a Scratch quota */
#define VOLUME_SPEC "datasetSpec" /* JSON: the operator creates the Dataset, which ends with the volume */

/* Set by the driver for a claim with a dataSource (common/kube/fill.h). */
#define VOLUME_FROM_SNAPSHOT  "fromSnapshot"  /* a snapshot handle */
#define VOLUME_FROM_DIRECTORY "fromDirectory" /* NAMESPACE/NAME:/DIRECTORY */

/* Parameters of a VolumeSnapshotClass: VOLUME_DATASET, whose spec.snapshots has the destination, and the name of an item there. */
#define SNAPSHOT_CLASS_POLICY "policy"

#endif
