/*
 * dataset_fields - the one table of what may stand in a Dataset: the parser, the defaults, the limits, the words of errors,
 * the CRD and the reference page come from it (`make crds`).
 *
 * X(id, path, type, fallback, min, max, words, state, sentence)
 *
 * path: "[]" stands for each item of a list. type: enum field_type in common/dataset/fields.h. fallback: as one would write
 * it; NULL: none. min, max: of numbers as they are kept (nanoseconds, bytes), and of lists the items. words: the values of an
 * ENUM; the form of a TEXT (api/text_forms.h); the field by which MAPS are told apart; for a REFUSED field, what this version
 * has in its place. state: ACTED; NEEDED (as that, and has to be given); ACCEPTED (checked, listed as not acted on yet);
 * REFUSED (not in this version, nor in the CRD).
 */
#ifndef API_DATASET_FIELDS_H
#define API_DATASET_FIELDS_H

#define DATASET_API_VERSION "larder.dev/v1alpha1"

#define FIELD_S  1000000000LL
#define FIELD_MS 1000000LL
#define FIELD_H  (3600 * FIELD_S)
#define FIELD_PI (1LL << 50)

#define DATASET_FIELDS(X)                                                                                                          \
	X(API_VERSION, "apiVersion", TEXT, NULL, 0, 0, NULL, ACTED, "larder.dev/v1alpha1.")                                        \
	X(KIND, "kind", TEXT, NULL, 0, 0, NULL, ACTED, "Dataset.")                                                                 \
	X(METADATA, "metadata", MAP, NULL, 0, 0, NULL, ACTED, "Kubernetes metadata.")                                              \
	X(NAME, "metadata.name", TEXT, NULL, 0, 0, "label", ACTED, "Name of the dataset.")                                         \
	X(NAMESPACE, "metadata.namespace", TEXT, "default", 0, 0, "label", ACTED,                                                  \
	  "Namespace of the object.")                                                                                              \
	X(LABELS, "metadata.labels", FREE, NULL, 0, 0, NULL, ACTED, "Managed by Kubernetes.")                                      \
	X(ANNOTATIONS, "metadata.annotations", FREE, NULL, 0, 0, NULL, ACTED, "Managed by Kubernetes.")                            \
	X(SPEC, "spec", MAP, NULL, 0, 0, NULL, NEEDED,                                                                             \
	  "Sources, cache policy and mount options of the dataset.")                                                               \
	X(SOURCES, "spec.sources", MAPS, NULL, 1, 32, "mountPath", ACTED,                                                          \
	  "Stores that the dataset's files come from. Required unless write.mode is Scratch or Cache.")                            \
	X(MOUNT_PATH, "spec.sources[].mountPath", TEXT, "/", 0, 0, "mount_path", ACTED,                                            \
	  "Directory in the dataset where this source appears.")                                                                   \
	X(S3, "spec.sources[].s3", MAP, NULL, 0, 0, NULL, ACTED,                                                                   \
	  "A bucket in Amazon S3 or an S3-compatible store.")                                                                      \
	X(BUCKET, "spec.sources[].s3.bucket", TEXT, NULL, 0, 0, "bucket", NEEDED, "Name of the bucket.")                           \
	X(PREFIX, "spec.sources[].s3.prefix", TEXT, "", 0, 0, "prefix", ACTED,                                                     \
	  "Key prefix to mount. It is removed from paths; a trailing slash is implied.")                                           \
	X(REGION, "spec.sources[].s3.region", TEXT, NULL, 0, 0, "region", ACTED,                                                   \
	  "Region that requests are signed for. Without it and without an endpoint, the node's AWS_REGION; else us-east-1.")       \
	X(ENDPOINT, "spec.sources[].s3.endpoint", TEXT, NULL, 0, 0, "base_url", ACTED,                                             \
	  "URL of the store (default: the AWS endpoint of the region).")                                                           \
	X(REQUESTS_PER_SECOND, "spec.sources[].s3.requestsPerSecond", NUMBER, NULL, 1, 1000000, NULL, ACTED,                       \
	  "The same as sources[].requestsPerSecond. If both are set, the lower one applies.")                                      \
	X(BANDWIDTH, "spec.sources[].s3.bandwidth", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, ACTED,                               \
	  "The same as sources[].bandwidth. If both are set, the lower one applies.")                                              \
	X(PROFILE_NAME, "spec.sources[].s3.profile", TEXT, NULL, 0, 0, "profile", ACTED,                                           \
	  "Profile in the node's ~/.aws files to take credentials from.")                                                          \
	X(ROLE_ARN, "spec.sources[].s3.roleArn", TEXT, NULL, 0, 0, "aws_name", ACTED,                                              \
	  "IAM role to assume with the source's credentials.")                                                                     \
	X(EXTERNAL_ID, "spec.sources[].s3.externalId", TEXT, NULL, 0, 0, "aws_name", ACTED,                                        \
	  "External id that the role's trust policy asks for.")                                                                    \
	X(CA_SECRET, "spec.sources[].s3.caSecretRef", MAP, NULL, 0, 0, NULL, ACTED,                                                \
	  "Secret whose ca.crt is trusted in addition to the system's CA certificates.")                                           \
	X(CA_SECRET_NAME, "spec.sources[].s3.caSecretRef.name", TEXT, NULL, 0, 0, "subdomain", NEEDED,                             \
	  "Name of the Secret, in the dataset's namespace.")                                                                       \
	X(PROXY, "spec.sources[].s3.proxy", TEXT, NULL, 0, 0, "endpoint", ACTED,                                                   \
	  "URL of an HTTP proxy (default: the node's proxy environment variables).")                                               \
	X(ADDRESSING, "spec.sources[].s3.addressing", ENUM, "Auto", 0, 2, "Auto|Path|VirtualHost", ACTED,                          \
	  "Bucket addressing style. Auto uses path style when an endpoint is set.")                                                \
	X(CONNECTIONS, "spec.sources[].s3.connections", NUMBER, NULL, 1, 1024, NULL, ACTED,                                        \
	  "Maximum connections to the store. The default grows with the node's cores, from 128.")                                  \
	X(REQUESTER_PAYS, "spec.sources[].s3.requesterPays", BOOL, NULL, 0, 1, NULL, ACTED,                                        \
	  "Accept the charges for reading a Requester Pays bucket.")                                                               \
	X(SKIP_ARCHIVED, "spec.sources[].s3.skipArchived", BOOL, NULL, 0, 1, NULL, ACTED,                                          \
	  "Leave out objects in the storage classes GLACIER and DEEP_ARCHIVE.")                                                    \
	X(FILE, "spec.sources[].file", MAP, NULL, 0, 0, NULL, ACTED, "A directory on the node.")                                   \
	X(FILE_PATH, "spec.sources[].file.path", TEXT, NULL, 0, 0, "folder", NEEDED,                                               \
	  "Absolute path of the directory.")                                                                                       \
	X(SYMLINKS, "spec.sources[].file.symlinks", ENUM, "Keep", 0, 2, "Keep|Follow|Skip", ACTED,                                 \
	  "Whether symbolic links are kept as links, followed within the directory, or skipped.")                                  \
	X(HTTP, "spec.sources[].http", MAP, NULL, 0, 0, NULL, ACTED, "Files on a web server.")                                     \
	X(HTTP_URL, "spec.sources[].http.url", TEXT, NULL, 0, 0, "url", NEEDED,                                                    \
	  "URL of a directory, a file list or a single file.")                                                                     \
	X(HTTP_INDEX, "spec.sources[].http.index", ENUM, "Auto", 0, 3, "Auto|Nginx|List|Single", ACTED,                            \
	  "How files are discovered. Auto reads index pages if the URL ends in a slash, otherwise a single file.")                 \
	X(GCS, "spec.sources[].gcs", MAP, NULL, 0, 0, NULL, ACTED, "A bucket of Google Cloud Storage.")                            \
	X(GCS_BUCKET, "spec.sources[].gcs.bucket", TEXT, NULL, 0, 0, "bucket", NEEDED,                                             \
	  "Name of the bucket.")                                                                                                   \
	X(GCS_PREFIX, "spec.sources[].gcs.prefix", TEXT, NULL, 0, 0, "prefix", ACTED,                                              \
	  "Only names below this directory, shown without it.")                                                                    \
	X(GCS_ENDPOINT, "spec.sources[].gcs.endpoint", TEXT, NULL, 0, 0, "base_url", ACTED,                                        \
	  "URL of the service (default: https://storage.googleapis.com).")                                                         \
	X(AZURE, "spec.sources[].azure", MAP, NULL, 0, 0, NULL, ACTED,                                                             \
	  "A container of Azure Blob Storage or Data Lake Storage Gen2.")                                                          \
	X(AZURE_ACCOUNT, "spec.sources[].azure.account", TEXT, NULL, 0, 0, "label", NEEDED,                                        \
	  "Name of the storage account.")                                                                                          \
	X(AZURE_CONTAINER, "spec.sources[].azure.container", TEXT, NULL, 0, 0, "container", NEEDED,                                \
	  "Name of the container or file system.")                                                                                 \
	X(AZURE_PREFIX, "spec.sources[].azure.prefix", TEXT, NULL, 0, 0, "prefix", ACTED,                                          \
	  "Only names below this directory, shown without it.")                                                                    \
	X(AZURE_ENDPOINT, "spec.sources[].azure.endpoint", TEXT, NULL, 0, 0, "base_url", ACTED,                                    \
	  "URL of the Blob service (default: https://ACCOUNT.blob.core.windows.net).")                                             \
	X(AZURE_NAMESPACE, "spec.sources[].azure.namespace", ENUM, NULL, 0, 1, "Flat|Hierarchical", ACTED,                         \
	  "Hierarchical: Data Lake Gen2. Flat: use only the Blob endpoint, which keeps no ACLs (default: detected).")              \
	X(HDFS, "spec.sources[].hdfs", MAP, NULL, 0, 0, NULL, ACTED,                                                               \
	  "A directory of HDFS, read by WebHDFS.")                                                                                 \
	X(HDFS_NAME_NODES, "spec.sources[].hdfs.nameNodes", TEXTS, NULL, 1, 8, "base_url", NEEDED,                                 \
	  "HTTP addresses of the active and standby NameNodes, like http://nn1:9870.")                                             \
	X(HDFS_PATH, "spec.sources[].hdfs.path", TEXT, "/", 0, 0, "folder", ACTED, "The directory.")                               \
	X(HDFS_USER, "spec.sources[].hdfs.user", TEXT, NULL, 0, 0, "user", ACTED,                                                  \
	  "User name for simple authentication.")                                                                                  \
	X(HF, "spec.sources[].huggingFace", MAP, NULL, 0, 0, NULL, ACTED,                                                          \
	  "Repositories of the Hugging Face Hub.")                                                                                 \
	X(HF_REPO, "spec.sources[].huggingFace.repo", TEXT, NULL, 0, 0, "repo", ACTED,                                             \
	  "OWNER/NAME of one repository.")                                                                                         \
	X(HF_REPOS, "spec.sources[].huggingFace.repos", TEXTS, NULL, 1, 128, "repo_pattern", ACTED,                                \
	  "Instead of repo: patterns like org/* or datasets/org/*. The Dataset is then a Hub cache directory, filled on demand.")  \
	X(HF_TYPE, "spec.sources[].huggingFace.type", ENUM, "Model", 0, 2, "Model|Dataset|Space", ACTED,                           \
	  "Type of the repository.")                                                                                               \
	X(HF_REVISION, "spec.sources[].huggingFace.revision", TEXT, "main", 0, 0, "revision", ACTED,                               \
	  "Branch, tag or commit.")                                                                                                \
	X(HF_PREFIX, "spec.sources[].huggingFace.prefix", TEXT, NULL, 0, 0, "prefix", ACTED,                                       \
	  "Only names below this directory, shown without it.")                                                                    \
	X(HF_ENDPOINT, "spec.sources[].huggingFace.endpoint", TEXT, NULL, 0, 0, "base_url", ACTED,                                 \
	  "URL of the Hub or a mirror (default: https://huggingface.co).")                                                         \
	X(HF_SHORT, "spec.sources[].hf", MAP, NULL, 0, 0, "huggingFace", REFUSED,                                                  \
	  "The URL scheme of huggingFace.")                                                                                        \
	X(OCI, "spec.sources[].oci", MAP, NULL, 0, 0, NULL, ACTED,                                                                 \
	  "An artifact in an OCI registry, whose layers are files or uncompressed tar archives.")                                  \
	X(OCI_REFERENCE, "spec.sources[].oci.reference", TEXT, NULL, 0, 0, "reference", NEEDED,                                    \
	  "REGISTRY/REPOSITORY:TAG, or with @sha256:DIGEST.")                                                                      \
	X(OCI_ENDPOINT, "spec.sources[].oci.endpoint", TEXT, NULL, 0, 0, "endpoint", ACTED,                                        \
	  "URL of a mirror, or of the registry itself (default: https://REGISTRY, and http for localhost).")                       \
	X(PVC, "spec.sources[].pvc", MAP, NULL, 0, 0, NULL, ACTED,                                                                 \
	  "A PersistentVolumeClaim in the Dataset's namespace, read-only. Only in Kubernetes.")                                    \
	X(PVC_CLAIM, "spec.sources[].pvc.claimName", TEXT, NULL, 0, 0, "subdomain", NEEDED,                                        \
	  "Name of a ReadWriteMany or ReadOnlyMany claim.")                                                                        \
	X(PVC_PATH, "spec.sources[].pvc.path", TEXT, NULL, 0, 0, "directory", ACTED,                                               \
	  "Directory of the volume (default: its root).")                                                                          \
	X(PVC_READ_AS, "spec.sources[].pvc.readAs", TEXT, NULL, 0, 0, "identity", ACTED,                                           \
	  "UID:GID[,GID...] that reads the files, among the chart's sources.pvcIdentities (default: 65532:65532).")                \
	X(SECRET_REF, "spec.sources[].secretRef", MAP, NULL, 0, 0, NULL, ACTED,                                                    \
	  "Secret that holds the credentials.")                                                                                    \
	X(SECRET_NAME, "spec.sources[].secretRef.name", TEXT, NULL, 0, 0, "subdomain", NEEDED,                                     \
	  "Name of the Secret, in the dataset's namespace.")                                                                       \
	X(SERVICE_ACCOUNT, "spec.sources[].serviceAccountName", TEXT, NULL, 0, 0, "label", ACTED,                                  \
	  "Service account in the dataset's namespace whose AWS, Google Cloud or Azure identity is used.")                         \
	X(ANONYMOUS, "spec.sources[].anonymous", BOOL, NULL, 0, 1, NULL, ACTED,                                                    \
	  "Send requests without credentials.")                                                                                    \
	X(INCLUDE, "spec.sources[].include", TEXTS, NULL, 0, 256, "glob", ACTED,                                                   \
	  "Glob patterns of paths to include (default: all).")                                                                     \
	X(EXCLUDE, "spec.sources[].exclude", TEXTS, NULL, 0, 256, "glob", ACTED,                                                   \
	  "Glob patterns of paths to exclude; takes precedence over include.")                                                     \
	X(TIMEOUT, "spec.sources[].timeout", DURATION, NULL, FIELD_MS, FIELD_H, NULL, ACTED,                                       \
	  "How long a read may wait for the source. Without it: 10m in mounts, and 30s elsewhere, such as in the gateway.")        \
	X(SOURCE_BANDWIDTH, "spec.sources[].bandwidth", QUANTITY, NULL, 1024, 8191 * FIELD_PI, NULL, ACTED,                        \
	  "Maximum bytes per second that each node reads from this source, at least 1Ki.")                                         \
	X(SOURCE_REQUESTS, "spec.sources[].requestsPerSecond", NUMBER, NULL, 1, 1000000, NULL, ACTED,                              \
	  "Maximum requests per second that each node sends to this source, writes included.")                                     \
	X(SOURCE_SNAPSHOT, "spec.sources[].snapshot", TEXT, NULL, 0, 0, "directory", ACTED,                                        \
	  "Show this snapshot, where the source is its destination. For a read-only Dataset in the sync mode Snapshot.")           \
	X(SOURCE_AT, "spec.sources[].at", TEXT, NULL, 0, 0, "time", ACTED,                                                         \
	  "Show a versioned bucket as it was at this time. For a read-only Dataset in the sync mode Snapshot.")                    \
	X(SOURCE_INCOMPLETE, "spec.sources[].allowIncomplete", BOOL, NULL, 0, 1, NULL, ACTED,                                      \
	  "With at: show what the bucket has, also if it may have lost files of that time.")                                       \
	X(VERSION, "spec.version", VERSION, "Latest", 0, INT64_MAX, NULL, ACTED,                                                   \
	  "The version that mounts show.")                                                                                         \
	X(SYNC, "spec.sync", MAP, NULL, 0, 0, NULL, ACTED, "When the sources are listed again.")                                   \
	X(SYNC_MODE, "spec.sync.mode", ENUM, NULL, 0, 2, "Snapshot|Lookup|OnDemand", ACTED,                                        \
	  "Snapshot (default): the last listing. Lookup: also ask the store for other names. OnDemand: no full listing.")          \
	X(SYNC_INTERVAL, "spec.sync.interval", DURATION, NULL, 0, 8760 * FIELD_H, NULL, ACTED,                                     \
	  "Time between listings (default: automatic, while in use). With 0s, only on request and for new sources.")               \
	X(SYNC_PATHS, "spec.sync.paths", TEXTS, NULL, 0, 256, "glob", ACTED,                                                       \
	  "Glob patterns that limit periodic listings.")                                                                           \
	X(SYNC_EVENTS, "spec.sync.events", MAP, NULL, 0, 0, NULL, ACTED,                                                           \
	  "Follow the change events of the one s3, gcs or azure source. A listed Dataset is also synced daily by default.")        \
	X(SYNC_QUEUE, "spec.sync.events.queue", TEXT, NULL, 0, 0, "base_url", ACTED,                                               \
	  "URL of an SQS queue, Pub/Sub subscription or Azure Storage queue that only this Dataset reads.")                        \
	X(SYNC_WEBHOOK, "spec.sync.events.webhook", BOOL, NULL, 0, 1, NULL, ACTED,                                                 \
	  "Accept events at /_events/NAME of the S3 gateway, from keys that may read the Dataset.")                                \
	X(FRESHNESS, "spec.freshness", MAP, NULL, 0, 0, NULL, ACTED,                                                               \
	  "How long answers of the store are reused, in Lookup, OnDemand and writable Datasets.")                                  \
	X(FRESHNESS_PRESET, "spec.freshness.preset", ENUM, NULL, 0, 1, "Default|Tables", ACTED,                                    \
	  "Tables: every lifetime is 0s, except for the immutable files of Iceberg, Delta Lake, Hudi and Lance.")                  \
	X(LISTINGS, "spec.freshness.listings", DURATION, NULL, 0, 8760 * FIELD_H, NULL, ACTED,                                     \
	  "Lifetime of a listing (default: 1m).")                                                                                  \
	X(ATTRIBUTES, "spec.freshness.attributes", DURATION, NULL, 0, 8760 * FIELD_H, NULL, ACTED,                                 \
	  "Lifetime of a file's size and version (default: 1m).")                                                                  \
	X(MISSES, "spec.freshness.misses", DURATION, NULL, 0, 8760 * FIELD_H, NULL, ACTED,                                         \
	  "Lifetime of the answer that a name does not exist (default: 1s in mounts, otherwise 0s).")                              \
	X(RULES, "spec.freshness.rules", MAPS, NULL, 0, 32, NULL, ACTED,                                                           \
	  "Lifetimes for some paths. The first rule that matches and sets a lifetime applies.")                                    \
	X(RULE_PATHS, "spec.freshness.rules[].paths", TEXTS, NULL, 1, 256, "glob", NEEDED,                                         \
	  "Glob patterns of files or directories.")                                                                                \
	X(RULE_LISTINGS, "spec.freshness.rules[].listings", DURATION, NULL, 0, 8760 * FIELD_H, NULL, ACTED,                        \
	  "Lifetime of listings of these directories.")                                                                            \
	X(RULE_ATTRIBUTES, "spec.freshness.rules[].attributes", DURATION, NULL, 0, 8760 * FIELD_H, NULL,                           \
	  ACTED, "Lifetime of the size and version of these files.")                                                               \
	X(RULE_MISSES, "spec.freshness.rules[].misses", DURATION, NULL, 0, 8760 * FIELD_H, NULL, ACTED,                            \
	  "Lifetime of the answer that one of these names does not exist.")                                                        \
	X(GATEWAY, "spec.gateway", MAP, NULL, 0, 0, NULL, ACTED, "How the S3 gateway serves the dataset.")                         \
	X(GATEWAY_BUCKET, "spec.gateway.bucket", TEXT, NULL, 0, 0, "bucket", ACTED,                                                \
	  "A further bucket name for the dataset, usually that of its source. Datasets with different prefixes can share one.")    \
	X(GATEWAY_PREFIX, "spec.gateway.prefix", TEXT, NULL, 0, 0, "prefix", ACTED,                                                \
	  "Where the dataset appears in that bucket (default: the prefix of its only source, if that is mounted at /).")           \
	X(GATEWAY_HEADERS, "spec.gateway.headers", ENUM, NULL, 0, 1, "Store|None", ACTED,                                          \
	  "Store (default): responses carry the headers of the store's object, at one request per object. None: they do not.")     \
	X(RETENTION, "spec.retention", MAP, NULL, 0, 0, NULL, ACTED, "Retention of old versions.")                                 \
	X(RETENTION_VERSIONS, "spec.retention.versions", NUMBER, "10", 1, 10000, NULL, ACTED,                                      \
	  "Maximum versions to keep, including the latest. Versions in use are always kept.")                                      \
	X(RETENTION_AGE, "spec.retention.age", DURATION, "0s", 0, 87600 * FIELD_H, NULL, ACTED,                                    \
	  "How long a superseded version is kept; 0 means no age limit.")                                                          \
	X(AUTOMATIC_TAGS, "spec.automaticTags", MAP, NULL, 0, 0, NULL, ACTED,                                                      \
	  "Lets the first pod that names a tag create it, for the version that mounts show.")                                      \
	X(TAGS_LIMIT, "spec.automaticTags.limit", NUMBER, "32", 1, 200, NULL, ACTED,                                               \
	  "Maximum number of such tags. A pod that would create another one waits.")                                               \
	X(TAGS_TTL, "spec.automaticTags.ttl", DURATION, "7d", FIELD_H, 87600 * FIELD_H, NULL, ACTED,                               \
	  "How long such a tag stays after the last pod has used it.")                                                             \
	X(CACHE, "spec.cache", MAP, NULL, 0, 0, NULL, ACTED, "How the data is cached.")                                            \
	X(QUOTA, "spec.cache.quota", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, ACTED,                                              \
	  "Maximum bytes to cache for this dataset.")                                                                              \
	X(FLOOR, "spec.cache.floor", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, ACTED,                                              \
	  "Cached bytes that are protected from eviction by other datasets.")                                                      \
	X(WEIGHT, "spec.cache.weight", NUMBER, "1", 1, 100, NULL, ACTED,                                                           \
	  "Relative share of a node's downloads, uploads, peer reads and read-ahead memory when datasets compete.")                \
	X(TIERS, "spec.cache.tiers", ENUMS, NULL, 0, 2, "NVMe|DRAM", ACTED,                                                        \
	  "Cache tiers to use, in order of preference (default: any).")                                                            \
	X(PLACEMENT, "spec.cache.placement", ENUM, NULL, 0, 3, "Auto|Local|Replicate|Zone", ACTED,                                 \
	  "Auto: nodes share one cache. Local: each node caches for itself. Replicate: a full copy on each selected node. "        \
	  "Zone: one cache for each zone.")                                                                                        \
	X(REPLICAS, "spec.cache.replicas", NUMBER, NULL, 1, 64, NULL, ACTED,                                                       \
	  "Nodes that keep each stripe, in different zones if possible (default: 1; more than 16 count as 16).")                   \
	X(SPAN, "spec.cache.span", QUANTITY, NULL, INT64_C(16) << 20, INT64_C(64) << 30, NULL, ACTED,                              \
	  "Consecutive bytes of a file that have the same owners; a multiple of 16Mi (default: 16Mi). "                            \
	  "Use 128Mi for tables that Spark reads. It cannot be changed.")                                                          \
	X(NODE_SELECTOR, "spec.cache.nodeSelector", FREE, NULL, 0, 0, NULL, ACTED,                                                 \
	  "Labels of the nodes that cache the dataset for the cluster (default: all nodes that have a tier).")                     \
	X(SHARE_NODE_SOURCES, "spec.cache.shareNodeSources", BOOL, NULL, 0, 1, NULL, ACTED,                                        \
	  "Declares that file sources and node identities give the same data on every node, so that nodes may share it "           \
	  "(default: nodes share what they read with an identity that the chart or larder up gives to all of them).")              \
	X(BACKGROUND_LOAD, "spec.cache.backgroundLoad", ENUM, NULL, 0, 1, "Auto|Never", ACTED,                                     \
	  "Auto (default): shuffled reads of files that fit the cache start a load of the rest. Never: they do not.")              \
	X(PIN, "spec.cache.pin", BOOL, "false", 0, 1, NULL, ACTED, "Never evict this dataset to make room.")                       \
	X(TTL, "spec.cache.ttl", DURATION, NULL, FIELD_S, 87600 * FIELD_H, NULL, ACTED,                                            \
	  "Evict files that have not been used for this long.")                                                                    \
	X(PRELOAD, "spec.preload", MAP, NULL, 0, 0, NULL, ACTED,                                                                   \
	  "Load each new version into the cache automatically.")                                                                   \
	X(PRELOAD_PATHS, "spec.preload.paths", TEXTS, NULL, 0, 256, "glob", ACTED,                                                 \
	  "Glob patterns of paths to load (default: all).")                                                                        \
	X(PRELOAD_BANDWIDTH, "spec.preload.bandwidth", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, ACTED,                            \
	  "Maximum bytes per second to read from the sources.")                                                                    \
	X(WRITE, "spec.write", MAP, NULL, 0, 0, NULL, ACTED,                                                                       \
	  "Makes the dataset writable. It cannot be added or removed later.")                                                      \
	X(WRITE_MODE, "spec.write.mode", ENUM, "WriteThrough", 0, 3, "WriteThrough|WriteBack|Scratch|Cache",                       \
	  ACTED,                                                                                                                   \
	  "What close and fsync wait for. WriteThrough: the store. WriteBack: copies on nodes. Scratch: the same, with no store. " \
	  "Cache: like Scratch, but the least recently used files make room.")                                                     \
	X(WRITE_REPLICAS, "spec.write.replicas", NUMBER, NULL, 1, 5, NULL, ACTED,                                                  \
	  "Nodes that hold data until it is uploaded (default: 2 for WriteBack; in Scratch 2 where there is room; otherwise 1).")  \
	X(WRITE_CACHE, "spec.write.cache", BOOL, "true", 0, 1, NULL, ACTED,                                                        \
	  "Keep written data in the cache after its upload.")                                                                      \
	X(WRITE_EXCLUSIVE, "spec.write.exclusive", BOOL, NULL, 0, 1, NULL, ACTED,                                                  \
	  "Declares that nobody else writes to the source, so listings do not expire and Larder decides conditional writes.")      \
	X(WRITE_READ_POSIX_METADATA, "spec.write.readPosixMetadata", BOOL, NULL, 0, 1, NULL, ACTED,                                \
	  "Read the mode, owner and link type of each file in an object store, at one HEAD request (default: true). "              \
	  "If false, such files are regular files with the mode and owner of spec.access.")                                        \
	X(WRITE_BANDWIDTH, "spec.write.bandwidth", QUANTITY, NULL, 1024, 8191 * FIELD_PI, NULL, ACTED,                             \
	  "Maximum bytes per second that each node uploads, at least 1Ki. Not for Scratch or Cache.")                              \
	X(WRITE_METADATA_LIMIT, "spec.write.metadataLimit", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, ACTED,                       \
	  "Maximum bytes of metadata on the masters; a file takes up to 700. It can only lower the built-in limit.")               \
	X(WRITE_COMMIT_FILES, "spec.write.commitFiles", TEXTS, NULL, 0, 256, "glob", ACTED,                                        \
	  "Glob patterns of files that are uploaded after all earlier files (default: common checkpoint and table formats).")      \
	X(WRITE_STREAM_FILES, "spec.write.streamFiles", TEXTS, NULL, 0, 256, "glob", ACTED,                                        \
	  "Glob patterns of logs, which are uploaded while open (default: common names; the item +defaults keeps those).")         \
	X(WRITE_ATOMIC_FILES, "spec.write.atomicFiles", TEXTS, NULL, 0, 256, "glob", ACTED,                                        \
	  "Glob patterns of files that a killed rewrite leaves unchanged (default: checkpoints; the item +defaults keeps those).") \
	X(WRITE_COMMIT_DIRECTORIES, "spec.write.commitDirectories", TEXTS, NULL, 0, 16, "glob", ACTED,                             \
	  "Glob patterns of directories that a new cluster hides until their first commit file is stored.")                        \
	X(WRITE_SCOPES, "spec.write.scopes", TEXTS, NULL, 0, 16, "glob", ACTED,                                                    \
	  "Glob patterns of directories whose uploads do not wait for each other, one for each job, like runs/*.")                 \
	X(WRITE_ENCRYPTION, "spec.write.encryption", TEXT, NULL, 0, 0, "option", ACTED,                                            \
	  "Server-side encryption of new objects on S3: AES256, aws:kms or aws:kms:dsse (default: the bucket's).")                 \
	X(WRITE_ENCRYPTION_KEY, "spec.write.encryptionKey", TEXT, NULL, 0, 0, "option", ACTED,                                     \
	  "KMS key of new objects on S3 or Cloud Storage, or their encryption scope on Azure.")                                    \
	X(WRITE_STORAGE_CLASS, "spec.write.storageClass", TEXT, NULL, 0, 0, "option", ACTED,                                       \
	  "Storage class or access tier of new objects, as the store names it (default: the bucket's).")                           \
	X(WRITE_ACL, "spec.write.acl", TEXT, NULL, 0, 0, "option", ACTED,                                                          \
	  "Canned ACL of new objects on S3 or Cloud Storage, like bucket-owner-full-control.")                                     \
	X(SNAPSHOTS, "spec.snapshots", MAPS, NULL, 0, 8, NULL, ACTED,                                                              \
	  "Policies that say where snapshots go, and when they are taken.")                                                        \
	X(SNAPSHOT_NAME, "spec.snapshots[].name", TEXT, NULL, 0, 0, "label", ACTED,                                                \
	  "Name of the policy, for --policy and in the names of scheduled snapshots (default: default).")                          \
	X(SNAPSHOT_METHOD, "spec.snapshots[].method", ENUM, NULL, 0, 1, "Copy|Versions", NEEDED,                                   \
	  "Copy: every file is copied. Versions: stored files are recorded by their version ids in a versioned S3 bucket.")        \
	X(SNAPSHOT_DESTINATION, "spec.snapshots[].destination", MAP, NULL, 0, 0, NULL, NEEDED,                                     \
	  "An s3, gcs, azure, hdfs or file store with credentials, as in spec.sources. Its bandwidth limits uploads too.")         \
	X(SNAPSHOT_MAX_BYTES, "spec.snapshots[].maxBytes", QUANTITY, NULL, 1, 8191 * FIELD_PI, NULL, NEEDED,                       \
	  "Maximum size of all snapshots at the destination, including the one that is being taken.")                              \
	X(SNAPSHOT_CONSISTENCY, "spec.snapshots[].consistency", ENUM, NULL, 0, 1, "PointInTime|PerFile",                           \
	  ACTED,                                                                                                                   \
	  "PointInTime (default): all files are from one moment. PerFile: each is whole, but from its own moment.")                \
	X(SNAPSHOT_SCHEDULE, "spec.snapshots[].schedule", TEXT, NULL, 0, 0, NULL, ACTED,                                           \
	  "Cron schedule in UTC, like \"0 3 * * *\" (default: snapshots are taken only on request).")                              \
	X(SNAPSHOT_KEEP, "spec.snapshots[].keep", NUMBER, NULL, 1, 1000, NULL, ACTED,                                              \
	  "Number of this schedule's snapshots to keep (default: all).")                                                           \
	X(SNAPSHOT_PATH, "spec.snapshots[].path", TEXT, NULL, 0, 0, "directory", ACTED,                                            \
	  "Directory that the schedule saves (default: the whole Dataset).")                                                       \
	X(SNAPSHOT_ENCRYPTION_KEY, "spec.snapshots[].encryptionKey", TEXT, NULL, 0, 0, "option", ACTED,                            \
	  "KMS key, or on Azure the encryption scope, of all that does not keep the key of its original.")                         \
	X(ACCESS, "spec.access", MAP, NULL, 0, 0, NULL, ACTED, "Owner and mode of files in new mounts.")                           \
	X(UID, "spec.access.uid", NUMBER, "0", 0, UINT32_MAX - 1, NULL, ACTED,                                                     \
	  "Owner of entries that have none stored. With 0, in a writable mount, each user owns those that all may write.")         \
	X(GID, "spec.access.gid", NUMBER, "0", 0, UINT32_MAX - 1, NULL, ACTED, "Group.")                                           \
	X(MODE, "spec.access.mode", MODE, "0444", 1, 07777, NULL, ACTED,                                                           \
	  "Permissions in octal. Directories also get x wherever r is set. "                                                       \
	  "0444 also lets programs run from a read-only dataset, and every user write to a writable one or an overlay.")           \
	X(READ_POSIX_METADATA, "spec.access.readPosixMetadata", BOOL, NULL, 0, 1, NULL, ACTED,                                     \
	  "Show the modes and times that are stored with the files, at one HEAD request for each object "                          \
	  "(default: true in a writable dataset; a read-only one asks only about possible symbolic links, "                        \
	  "which false turns off too).")                                                                                           \
	X(VOLUME, "spec.volume", MAP, NULL, 0, 0, NULL, ACTED, "Volume and mount options.")                                        \
	X(CREATE, "spec.volume.create", BOOL, "true", 0, 1, NULL, ACTED,                                                           \
	  "In Kubernetes, create a PersistentVolumeClaim of the same name.")                                                       \
	X(PROFILE, "spec.volume.profile", ENUM, "Auto", 0, 2, "Auto|LargeFiles|SmallFiles", ACTED,                                 \
	  "The workload that new mounts are tuned for. Auto chooses by file sizes.")                                               \
	X(OPEN_WAIT, "spec.volume.openWait", DURATION, "0s", 0, FIELD_H, NULL, ACTED,                                              \
	  "How long open() may wait for a file to be fully cached, which makes mmap faster. Applies to new mounts.")               \
	X(PIN_VERSION, "spec.volume.pin", BOOL, NULL, 0, 1, NULL, ACTED,                                                           \
	  "Each pod keeps its first version, and the pods of a Job share one. A pod's larder.dev/pin overrides it.")               \
	X(DIRECT_READS, "spec.volume.directReads", BOOL, NULL, 0, 1, NULL, ACTED,                                                  \
	  "Read uncached files of 64 MiB and more without the page cache. Faster for large reads, slower for small ones.")         \
	X(NOEXEC, "spec.volume.noexec", BOOL, "false", 0, 1, NULL, ACTED,                                                          \
	  "Forbid executing files. Applies to new mounts.")

#endif
