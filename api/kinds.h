/*
 * kinds - the kinds of objects that Larder adds to Kubernetes: what they are called, what `kubectl get` shows of them, and the
 * rules that no single field can tell. Their fields stand in the tables beside this one; `make crds` joins them.
 */
#ifndef API_KINDS_H
#define API_KINDS_H

/* X(kind, plural, short name, scope, sentence) */
#define KINDS(X)                                                                                        \
	X(Dataset, "datasets", "dset", "Namespaced",                                                    \
	  "A file tree from one or more stores, cached close to the pods that read it.")                \
	X(DataLoad, "dataloads", "dload", "Namespaced", "Loads files of a dataset into the cache.")     \
	X(DataEvict, "dataevicts", "devict", "Namespaced", "Evicts files of a dataset from the cache.") \
	X(DatasetGrant, "datasetgrants", "dgrant", "Namespaced",                                        \
	  "Allows other namespaces to read or write a dataset in this namespace.")                      \
	X(CacheQuota, "cachequotas", "cquota", "Cluster",                                               \
	  "Limits and reserves cache space for the datasets of a group of namespaces.")                 \
	X(CacheNode, "cachenodes", "cnode", "Cluster", "The status of a cache node. Created by Larder.")

/* X(kind, title, type, JSONPath, priority): 1 is shown by -o wide alone. */
#define IN_CONDITION(condition, what) ".status.conditions[?(@.type==\"" condition "\")]." what
#define COLUMNS(X)                                                                \
	X(Dataset, "Ready", "string", IN_CONDITION("Ready", "status"), 0)         \
	X(Dataset, "Size", "string", ".status.size", 0)                           \
	X(Dataset, "Cached%", "integer", ".status.cachedPercent", 0)              \
	X(Dataset, "Version", "integer", ".status.version", 0)                    \
	X(Dataset, "Files", "integer", ".status.files", 1)                        \
	X(Dataset, "Pending", "integer", ".status.write.pendingBytes", 1)         \
	X(Dataset, "Reason", "string", IN_CONDITION("Ready", "reason"), 1)        \
	X(DataLoad, "Dataset", "string", ".spec.dataset", 0)                      \
	X(DataLoad, "Complete", "string", IN_CONDITION("Complete", "status"), 0)  \
	X(DataLoad, "Done%", "integer", ".status.percent", 0)                     \
	X(DataLoad, "Remaining", "string", ".status.remaining", 0)                \
	X(DataLoad, "Failed", "integer", ".status.objectsFailed", 1)              \
	X(DataLoad, "Reason", "string", IN_CONDITION("Complete", "reason"), 1)    \
	X(DataEvict, "Dataset", "string", ".spec.dataset", 0)                     \
	X(DataEvict, "Complete", "string", IN_CONDITION("Complete", "status"), 0) \
	X(DataEvict, "Freed", "string", ".status.freed", 0)                       \
	X(DataEvict, "Reason", "string", IN_CONDITION("Complete", "reason"), 1)   \
	X(DatasetGrant, "Dataset", "string", ".spec.dataset", 0)                  \
	X(DatasetGrant, "Ready", "string", IN_CONDITION("Ready", "status"), 0)    \
	X(DatasetGrant, "Reason", "string", IN_CONDITION("Ready", "reason"), 1)   \
	X(CacheQuota, "Floor", "string", ".spec.floor", 0)                        \
	X(CacheQuota, "Limit", "string", ".spec.limit", 0)                        \
	X(CacheQuota, "Used", "string", ".status.used", 0)                        \
	X(CacheQuota, "Staged", "integer", ".status.stagedBytes", 0)              \
	X(CacheQuota, "Metadata", "integer", ".status.metadataBytes", 0)          \
	X(CacheNode, "Ready", "string", IN_CONDITION("Ready", "status"), 0)       \
	X(CacheNode, "Size", "string", ".status.size", 0)                         \
	X(CacheNode, "Used%", "integer", ".status.usedPercent", 0)                \
	X(CacheNode, "Version", "string", ".status.version", 1)                   \
	X(CacheNode, "Reason", "string", IN_CONDITION("Ready", "reason"), 1)

/* X(kind, JSONPath): for --field-selector, and for watches that want only some. */
#define SELECTABLE(X)                 \
	X(DataLoad, ".spec.dataset")  \
	X(DataEvict, ".spec.dataset") \
	X(DatasetGrant, ".spec.dataset")

/*
 * X(kind, path, rule, message): CEL. The parser has the same rules; e2e/k8s/test_crds.py holds them against each
 * other, and reads only the forms that stand here. Lists are bounded and no rule walks one, so what they cost is, too.
 */
#define NOT_ABOVE(floor, limit)                                                          \
	"!has(self." floor ") || !has(self." limit ") || "                               \
	"!isQuantity(string(self." floor ")) || !isQuantity(string(self." limit ")) || " \
	"quantity(string(self." floor ")).compareTo(quantity(string(self." limit "))) <= 0"
#define RULES(X)                                                                                                       \
	X(Dataset, "spec.sources[]",                                                                                   \
	  "[has(self.s3), has(self.http), has(self.file), has(self.gcs), has(self.azure), has(self.hdfs), "            \
	  "has(self.huggingFace), has(self.oci), has(self.pvc)].filter(x, x == true).size() == 1",                     \
	  "a source has exactly one store: s3, http, file, gcs, azure, hdfs, huggingFace, oci or pvc")                 \
	X(Dataset, "spec.sources[]", "!has(self.secretRef) || !has(self.anonymous) || !self.anonymous",                \
	  "a source has secretRef or anonymous: true, not both")                                                       \
	X(Dataset, "spec.sources[]",                                                                                   \
	  "!has(self.s3) || !has(self.s3.profile) || !(has(self.secretRef) || has(self.anonymous) && self.anonymous)", \
	  "a source has s3.profile or one of secretRef and anonymous: true, not both")                                 \
	X(Dataset, "spec.sources[]",                                                                                   \
	  "!has(self.serviceAccountName) || (has(self.s3) && !has(self.s3.profile) || has(self.gcs) || "               \
	  "has(self.azure)) && !has(self.secretRef) && "                                                               \
	  "!(has(self.anonymous) && self.anonymous)",                                                                  \
	  "serviceAccountName requires s3, gcs or azure, and cannot be "                                               \
	  "combined with secretRef, s3.profile or anonymous: true")                                                    \
	X(Dataset, "spec.sources[]",                                                                                   \
	  "!has(self.s3) || !has(self.s3.roleArn) || !(has(self.anonymous) && self.anonymous)",                        \
	  "s3.roleArn cannot be combined with anonymous: true")                                                        \
	X(Dataset, "spec.sources[].s3", "!has(self.externalId) || has(self.roleArn)",                                  \
	  "externalId requires roleArn")                                                                               \
	X(Dataset, "spec.sources[].http", "self.index != 'Nginx' || self.url.endsWith('/')",                           \
	  "index: Nginx requires a url that ends in a slash")                                                          \
	X(Dataset, "spec.sources[].http", "self.index != 'Single' || !self.url.endsWith('/')",                         \
	  "index: Single requires a url that does not end in a slash")                                                 \
	X(Dataset, "spec",                                                                                             \
	  "has(self.sources) != (has(self.write) && self.write.mode in ['Scratch', 'Cache'])",                         \
	  "write.mode Scratch and Cache cannot have sources, and any other Dataset needs them")                        \
	X(Dataset, "spec",                                                                                             \
	  "has(self.write) == has(oldSelf.write) && has(self.sources) == has(oldSelf.sources)",                        \
	  "write cannot be added, removed, or changed to or from Scratch; create another Dataset")                     \
	X(Dataset, "spec",                                                                                             \
	  "has(self.cache) && has(self.cache.span) ? has(oldSelf.cache) && has(oldSelf.cache.span) && "                \
	  "self.cache.span == oldSelf.cache.span : !has(oldSelf.cache) || !has(oldSelf.cache.span)",                   \
	  "cache.span cannot be added, removed or changed; create another Dataset")                                    \
	X(Dataset, "spec.write", "(self.mode == 'Cache') == (oldSelf.mode == 'Cache')",                                \
	  "write.mode cannot be changed to or from Cache; create another Dataset")                                     \
	X(Dataset, "spec.write",                                                                                       \
	  "self.mode != 'Cache' || !has(self.bandwidth) && (!has(self.replicas) || self.replicas == 1)",               \
	  "write.mode: Cache keeps one copy and uploads nothing, so it cannot have write.replicas or write.bandwidth") \
	X(Dataset, "spec", "!has(self.write) || self.write.mode != 'Cache' || !has(self.snapshots)",                   \
	  "write.mode: Cache cannot have snapshots")                                                                   \
	X(Dataset, "spec.write", "!has(self.bandwidth) || self.mode != 'Scratch'",                                     \
	  "write.mode: Scratch uploads nothing, so it cannot have write.bandwidth")                                    \
	X(Dataset, "spec", "!has(self.write) || !has(self.sources) || size(self.sources) == 1",                        \
	  "a writable Dataset has one source")                                                                         \
	X(Dataset, "spec",                                                                                             \
	  "!has(self.write) || !has(self.cache) || !has(self.cache.placement) || self.cache.placement != 'Zone'",      \
	  "cache.placement Zone is for read-only Datasets")                                                            \
	X(Dataset, "spec", "!has(self.write) || !has(self.sources) || !has(self.sources[0].pvc)",                      \
	  "pvc sources are read-only")                                                                                 \
	X(Dataset, "spec",                                                                                             \
	  "!has(self.sync) || !has(self.sync.events) || has(self.sources) && size(self.sources) == 1 && "              \
	  "(has(self.sources[0].s3) || has(self.sources[0].gcs) || has(self.sources[0].azure))",                       \
	  "sync.events needs exactly one source, of the kind s3, gcs or azure")                                        \
	X(Dataset, "spec.sources[]", "!has(self.pvc) || !has(self.secretRef)",                                         \
	  "a pvc source takes no secretRef")                                                                           \
	X(Dataset, "spec.sources[].huggingFace", "has(self.repo) != has(self.repos)",                                  \
	  "give exactly one of repo and repos")                                                                        \
	X(Dataset, "spec.sources[]",                                                                                   \
	  "!has(self.huggingFace) || !has(self.huggingFace.repos) || self.huggingFace.type == 'Model' && "             \
	  "self.huggingFace.revision == 'main' && !has(self.huggingFace.prefix) && self.mountPath == '/' && "          \
	  "!has(self.include) && !has(self.exclude)",                                                                  \
	  "repos cannot be combined with type, revision, prefix, mountPath, include or exclude")                       \
	X(Dataset, "spec",                                                                                             \
	  "!has(self.sources) || !has(self.sources[0].huggingFace) || !has(self.sources[0].huggingFace.repos) || "     \
	  "size(self.sources) == 1 && !has(self.write)",                                                               \
	  "huggingFace.repos must be the only source of a read-only Dataset")                                          \
	X(Dataset, "spec.write.encryption",                                                                            \
	  "self == 'AES256' || self == 'aws:kms' || self == 'aws:kms:dsse'",                                           \
	  "encryption must be AES256, aws:kms or aws:kms:dsse")                                                        \
	X(Dataset, "spec.write.acl",                                                                                   \
	  "self == 'private' || self == 'public-read' || self == 'authenticated-read' || "                             \
	  "self == 'bucket-owner-read' || self == 'bucket-owner-full-control'",                                        \
	  "acl must be private, public-read, authenticated-read, bucket-owner-read or bucket-owner-full-control")      \
	X(Dataset, "spec.cache", NOT_ABOVE("floor", "quota"), "the floor must not exceed the quota")                   \
	X(CacheQuota, "spec",                                                                                          \
	  "has(self.floor) || has(self.limit) || has(self.metadataLimit) || has(self.datasetLimit)",                   \
	  "a CacheQuota needs a floor or a limit")                                                                     \
	X(CacheQuota, "spec", NOT_ABOVE("floor", "limit"), "the floor must not exceed the limit")                      \
	X(DataLoad, "spec", "!has(self.paths) || !has(self.list)", "give paths or list, not both")                     \
	X(DataEvict, "spec", "!has(self.paths) || !has(self.list)", "give paths or list, not both")                    \
	X(DataLoad, "spec.dataset", "self == oldSelf",                                                                 \
	  "the dataset cannot be changed; create another DataLoad")                                                    \
	X(DataEvict, "spec.dataset", "self == oldSelf",                                                                \
	  "the dataset cannot be changed; create another DataEvict")                                                   \
	X(DatasetGrant, "spec.dataset", "self == oldSelf",                                                             \
	  "the dataset cannot be changed; create another DatasetGrant")

#endif
