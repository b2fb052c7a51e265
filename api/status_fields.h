/*
 * status_fields - the one table of what Larder says in the status of its objects, beside observedGeneration and conditions,
 * which all of them have.
 *
 * X(kind, path, type, words, sentence)
 *
 * path, type and words are those of api/dataset_fields.h; a TIME is written as in RFC 3339.
 */
#ifndef API_STATUS_FIELDS_H
#define API_STATUS_FIELDS_H

/* X(kind, type, what is so while its status is True) */
#define CONDITIONS(X)                                                                                        \
	X(Dataset, "Ready", "a version exists and the claim is usable")                                      \
	X(Dataset, "Warm", "the files in spec.preload are cached")                                           \
	X(Dataset, "Synced", "the last listing of the sources succeeded")                                    \
	X(Dataset, "Degraded", "something needs attention")                                                  \
	X(Dataset, "InUse",                                                                                  \
	  "it is being deleted, and pods, a claim, VolumeSnapshots or pending uploads still need it")        \
	X(Dataset, "TagLimitReached", "a namespace can create no more automatic tags; absent otherwise")     \
	X(Dataset, "Mountable", "always False, and present only in an installation without the CSI driver")  \
	X(Dataset, "Reconciling", "the current sources have not been listed yet")                            \
	X(Dataset, "Stalled", "the spec is invalid")                                                         \
	X(DataLoad, "Complete", "all selected files are cached")                                             \
	X(DataLoad, "Failed", "it failed and will not be retried")                                           \
	X(DataLoad, "Reconciling", "it is in progress")                                                      \
	X(DataLoad, "Stalled", "the same as Failed, for tools that use kstatus")                             \
	X(DataEvict, "Complete", "none of the selected files is cached")                                     \
	X(DataEvict, "Failed", "it failed and will not be retried")                                          \
	X(DataEvict, "Reconciling", "it is in progress")                                                     \
	X(DataEvict, "Stalled", "the same as Failed, for tools that use kstatus")                            \
	X(CacheNode, "Ready", "the node sends heartbeats")                                                   \
	X(CacheNode, "Drained", "it is cordoned and has no written data left; absent unless it is cordoned") \
	X(CacheNode, "Degraded", "a tier has failed or is read-only, or a removed disk has written data")    \
	X(CacheNode, "Unguarded", "its drain guard pod cannot be created; absent otherwise")                 \
	X(CacheNode, "OperatorBlocked",                                                                      \
	  "the API server refuses a write of the operator; only on one CacheNode")                           \
	X(DatasetGrant, "Ready", "the namespaces in spec.to may mount the dataset")                          \
	X(DatasetGrant, "InUse", "pods in a revoked namespace still mount the dataset")                      \
	X(DatasetGrant, "ExposesClaims", "it opens the claims of other namespaces; absent otherwise")        \
	X(DatasetGrant, "Stalled", "the spec is invalid")                                                    \
	X(CacheQuota, "Ready", "the quota is enforced on all nodes")                                         \
	X(CacheQuota, "Stalled", "the spec is invalid")

#define OPERATION_STATUS(X, kind)                                                              \
	X(kind, "status.startTime", TIME, NULL, "When the last run started.")                  \
	X(kind, "status.completionTime", TIME, NULL, "When the last run completed or failed.") \
	X(kind, "status.nextScheduleTime", TIME, NULL, "When the next run starts.")            \
	X(kind, "status.run", TEXT, NULL, "Identifier of the last run.")                       \
	X(kind, "status.attempts", NUMBER, NULL, "Number of attempts in this run.")            \
	X(kind, "status.objects", NUMBER, NULL, "Number of selected objects.")                 \
	X(kind, "status.objectsDone", NUMBER, NULL, "Number of finished objects.")             \
	X(kind, "status.objectsFailed", NUMBER, NULL, "Number of failed objects.")             \
	X(kind, "status.percent", NUMBER, NULL, "Progress in percent; never decreases.")       \
	X(kind, "status.failures", MAPS, NULL, "The first objects that failed.")               \
	X(kind, "status.failures[].node", TEXT, NULL, "The node that tried.")                  \
	X(kind, "status.failures[].path", TEXT, NULL, "Path in the dataset.")                  \
	X(kind, "status.failures[].key", TEXT, NULL, "Key in the store.")                      \
	X(kind, "status.failures[].httpStatus", NUMBER, NULL, "HTTP status from the store.")   \
	X(kind, "status.failures[].message", TEXT, NULL, "What went wrong.")

#define STATUS_FIELDS(X)                                                                                      \
	X(Dataset, "status.version", NUMBER, NULL, "The version that new mounts show.")                       \
	X(Dataset, "status.files", NUMBER, NULL, "Number of files in that version, if known.")                \
	X(Dataset, "status.bytes", NUMBER, NULL, "Size of that version in bytes, if known.")                  \
	X(Dataset, "status.size", TEXT, NULL, "Human-readable size, like 137Gi, if known.")                   \
	X(Dataset, "status.cachedBytes", NUMBER, NULL,                                                        \
	  "Bytes of the current version that can be read without the store. For writable and OnDemand "       \
	  "Datasets, the cache space used on all nodes.")                                                     \
	X(Dataset, "status.cachedPercent", NUMBER, NULL,                                                      \
	  "Percentage of the dataset that is cached. Absent for writable and OnDemand Datasets.")             \
	X(Dataset, "status.holders", MAPS, "node",                                                            \
	  "Nodes that cache part of the current version; at most 32.")                                        \
	X(Dataset, "status.holders[].node", TEXT, NULL, "Name of the node.")                                  \
	X(Dataset, "status.holders[].bytes", NUMBER, NULL, "Bytes cached there, in stripes or copies.")       \
	X(Dataset, "status.bytesRead", NUMBER, NULL,                                                          \
	  "Bytes that applications read; a passthrough open counts the whole file.")                          \
	X(Dataset, "status.bytesLoaded", NUMBER, NULL, "The part of bytesFrom.source that loads fetched.")    \
	X(Dataset, "status.bytesFrom", MAP, NULL, "Bytes read, by origin.")                                   \
	X(Dataset, "status.bytesFrom.source", NUMBER, NULL, "From the dataset's sources.")                    \
	X(Dataset, "status.bytesFrom.peer", NUMBER, NULL, "From the caches of other nodes.")                  \
	X(Dataset, "status.bytesFrom.local", NUMBER, NULL,                                                    \
	  "From the node's own cache; a file that is passed through counts whole at each open.")              \
	X(Dataset, "status.metadataId", TEXT, NULL,                                                           \
	  "Identifies the metadata of a writable dataset on the masters, so that its loss is noticed.")       \
	X(Dataset, "status.sourceClaims", TEXTS, NULL,                                                        \
	  "Claims that Larder has mounted for its pvc sources.")                                              \
	X(Dataset, "status.write", MAP, NULL, "Uploads of a writable dataset.")                               \
	X(Dataset, "status.write.pendingBytes", NUMBER, NULL, "Written bytes that are not uploaded yet.")     \
	X(Dataset, "status.write.stagedBytes", NUMBER, NULL,                                                  \
	  "Bytes that are on cache nodes and in no store, counted once.")                                     \
	X(Dataset, "status.write.metadataBytes", NUMBER, NULL, "Bytes of metadata on the masters.")           \
	X(Dataset, "status.write.metadataLimitBytes", NUMBER, NULL,                                           \
	  "Most that it can have now, given its own limit and its CacheQuota.")                               \
	X(Dataset, "status.write.pendingChanges", NUMBER, NULL,                                               \
	  "Uploads, renames and deletions that the store still lacks.")                                       \
	X(Dataset, "status.write.oldestPendingTime", TIME, NULL,                                              \
	  "When the oldest of those changes was made.")                                                       \
	X(Dataset, "status.write.conflicts", NUMBER, NULL,                                                    \
	  "Files that were renamed because someone else changed their object.")                               \
	X(Dataset, "status.write.lastConflict", TEXT, NULL, "The last of those files.")                       \
	X(Dataset, "status.write.lastError", TEXT, NULL, "Why uploads are failing.")                          \
	X(Dataset, "status.write.cache", MAP, NULL, "Totals of a Cache volume.")                              \
	X(Dataset, "status.write.cache.opens", NUMBER, NULL, "Opens that found their file.")                  \
	X(Dataset, "status.write.cache.storedFiles", NUMBER, NULL,                                            \
	  "Files that were stored, each after a miss.")                                                       \
	X(Dataset, "status.write.cache.evictedFiles", NUMBER, NULL, "Files that were evicted to make room.")  \
	X(Dataset, "status.write.cache.evictedBytes", NUMBER, NULL, "Size of those files.")                   \
	X(Dataset, "status.write.cache.evictedAgeSeconds", NUMBER, NULL,                                      \
	  "How long the last of them had been unused.")                                                       \
	X(Dataset, "status.write.cache.expiredFiles", NUMBER, NULL,                                           \
	  "Files that were unused for longer than cache.ttl.")                                                \
	X(Dataset, "status.write.cache.lostFiles", NUMBER, NULL,                                              \
	  "Files that were lost with their node, data or writer.")                                            \
	X(Dataset, "status.nextSync", MAP, NULL,                                                              \
	  "When the sources are listed next. An automatic sync runs only while the Dataset is in use.")       \
	X(Dataset, "status.nextSync.reason", ENUM,                                                            \
	  "Scheduled|StoreChanging|RequestBudget|Unchanged|ListingFailed|OnRequest",                          \
	  "Why it is not sooner.")                                                                            \
	X(Dataset, "status.nextSync.time", TIME, NULL,                                                        \
	  "When it is due. A sync that changes nothing else in the status leaves this in the past.")          \
	X(Dataset, "status.nextSync.withinSeconds", NUMBER, NULL,                                             \
	  "The next sync is always due within this time.")                                                    \
	X(Dataset, "status.sync", MAP, NULL,                                                                  \
	  "Outcome of the last sync requested with the annotation larder.dev/sync-request.")                  \
	X(Dataset, "status.sync.request", TEXT, NULL, "The annotation value that this outcome belongs to.")   \
	X(Dataset, "status.sync.result", ENUM, "Complete|Failed", "Whether the sync succeeded.")              \
	X(Dataset, "status.sync.version", NUMBER, NULL, "The latest version after a successful sync.")        \
	X(Dataset, "status.sync.message", TEXT, NULL, "What the sync found, or why it failed.")               \
	X(Dataset, "status.sync.completionTime", TIME, NULL, "When the sync finished.")                       \
	OPERATION_STATUS(X, DataLoad)                                                                         \
	X(DataLoad, "status.bytes", NUMBER, NULL, "Size of the selected files in bytes.")                     \
	X(DataLoad, "status.bytesDone", NUMBER, NULL, "Bytes cached so far.")                                 \
	X(DataLoad, "status.bytesPerSecond", NUMBER, NULL, "Current download rate.")                          \
	X(DataLoad, "status.remaining", TEXT, NULL, "Estimated time remaining, like 3m20s.")                  \
	OPERATION_STATUS(X, DataEvict)                                                                        \
	X(DataEvict, "status.bytesFreed", NUMBER, NULL,                                                       \
	  "Bytes of cached data that were removed, over all nodes.")                                          \
	X(DataEvict, "status.freed", TEXT, NULL, "Human-readable size, like 137Gi.")                          \
	X(CacheNode, "status.version", TEXT, NULL, "Version of larder-node.")                                 \
	X(CacheNode, "status.without", TEXTS, NULL, "Optimizations that are disabled or unavailable.")        \
	X(CacheNode, "status.bytes", NUMBER, NULL, "Total cache capacity in bytes.")                          \
	X(CacheNode, "status.size", TEXT, NULL, "Human-readable size, like 7Ti.")                             \
	X(CacheNode, "status.usedBytes", NUMBER, NULL, "Bytes in use.")                                       \
	X(CacheNode, "status.usedPercent", NUMBER, NULL, "Percentage of the capacity in use.")                \
	X(CacheNode, "status.stagedBytes", NUMBER, NULL,                                                      \
	  "Written data on the node, in addition to usedBytes.")                                              \
	X(CacheNode, "status.stagingLimitBytes", NUMBER, NULL,                                                \
	  "Most written data that it takes; 0 if unlimited.")                                                 \
	X(CacheNode, "status.orphanedBytes", NUMBER, NULL,                                                    \
	  "Written data on the node that the masters do not know, after a restore or their loss.")            \
	X(CacheNode, "status.retainedDatasets", TEXTS, NULL,                                                  \
	  "Writable datasets of the cluster whose data is kept although their Dataset is gone; at most 100.") \
	X(CacheNode, "status.advice", MAPS, NULL,                                                             \
	  "Large local disks that are unused, and limits that keep the node from its speed.")                 \
	X(CacheNode, "status.advice[].message", TEXT, NULL, "What the node has found.")                       \
	X(CacheNode, "status.advice[].remedy", TEXT, NULL, "The chart value to set.")                         \
	X(CacheNode, "status.tiers", MAPS, "name", "The node's cache tiers.")                                 \
	X(CacheNode, "status.tiers[].name", TEXT, NULL,                                                       \
	  "The directory of a disk, or the name of the DRAM tier.")                                           \
	X(CacheNode, "status.tiers[].kind", ENUM, "NVMe|DRAM", "Type of the tier.")                           \
	X(CacheNode, "status.tiers[].bytes", NUMBER, NULL, "Capacity in bytes.")                              \
	X(CacheNode, "status.tiers[].usedBytes", NUMBER, NULL, "Bytes in use.")                               \
	X(CacheNode, "status.tiers[].state", ENUM, "Good|ReadOnly|Failed",                                    \
	  "Whether it takes new data, only serves, or is not used.")                                          \
	X(CacheNode, "status.tiers[].message", TEXT, NULL, "Why the tier is read-only or failed.")            \
	X(CacheQuota, "status.usedBytes", NUMBER, NULL, "Cached bytes that count against this quota.")        \
	X(CacheQuota, "status.stagedBytes", NUMBER, NULL,                                                     \
	  "Written bytes of these namespaces that are in no store.")                                          \
	X(CacheQuota, "status.metadataBytes", NUMBER, NULL, "Bytes of metadata of their writable Datasets.")  \
	X(CacheQuota, "status.datasets", NUMBER, NULL, "Number of their Datasets, without those that wait.")  \
	X(CacheQuota, "status.used", TEXT, NULL, "Human-readable size, like 137Gi.")

#endif
