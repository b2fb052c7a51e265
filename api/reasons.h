/*
 * reasons - the one table of the reasons that conditions and events give. Programs may rely on them: none is renamed. `make crds`
 * makes docs/reasons.md of it.
 *
 * X(reason, whether its event is a warning, what it means, what to do)
 */
#ifndef API_REASONS_H
#define API_REASONS_H

#define REASONS(X)                                                                                                               \
	X(Invalid, 1, "The API server accepted the spec, but Larder rejects it.",                                                \
	  "Fix what the message names. Until then the last valid spec stays in effect; an invalid grant "                        \
	  "gives no access.")                                                                                                    \
	X(Pending, 0, "The masters have not accepted the spec yet, or are unreachable.",                                         \
	  "If this persists, read the message and check the larder-master pods.")                                                \
	X(NoNodes, 1, "No cache node is running, or none matches the node selector.",                                            \
	  "Run `kubectl get cachenodes` and check the larder-node pods.")                                                        \
	X(Listing, 0, "The sources are being listed.", "")                                                                       \
	X(Listed, 0, "The last listing of the sources succeeded.", "")                                                           \
	X(Committed, 0, "A version exists and can be mounted.", "")                                                              \
	X(VersionMissing, 1, "The version in `spec.version` does not exist or is no longer retained.",                           \
	  "Use a retained version, or Latest.")                                                                                  \
	X(SecretUnavailable, 1,                                                                                                  \
	  "A source's Secret or service account is missing, is not labelled for Larder, cannot be read by "                      \
	  "the operator, or was rejected by STS.",                                                                               \
	  "Run the command in the message.")                                                                                     \
	X(SourceDenied, 1, "A store rejects the credentials, or the node's clock is wrong.",                                     \
	  "Check the Secret and its permissions. The Hub also denies a mistyped repository.")                                    \
	X(SourceNotFound, 1, "The bucket, directory or file does not exist in the store.",                                       \
	  "Check the name and the endpoint.")                                                                                    \
	X(SourceUnreachable, 1, "A store does not respond to one or all nodes.",                                                 \
	  "Check the endpoint, and that the larder-node pods can reach it.")                                                     \
	X(SourceFailed, 1, "A listing failed for another reason.",                                                               \
	  "The message contains the store's error.")                                                                             \
	X(SourceWarning, 1,                                                                                                      \
	  "Some files were skipped, cannot be read, or have no ETag or date by which to detect a change.",                       \
	  "The message says which.")                                                                                             \
	X(ReadFailed, 1, "Reads of some files fail. The message has the node, the first key and the cause.",                     \
	  "Fix the cause in the store. If the object has changed, reopen the file; a pod or Dataset that is pinned to a "        \
	  "tag or version needs a newer one.")                                                                                   \
	X(SourceMounting, 0, "A node has not mounted the claim of a `pvc` source yet.",                                          \
	  "If this persists, describe the larder-source pods in the Dataset's namespace.")                                       \
	X(SourceClaimUnavailable, 1,                                                                                             \
	  "The claim of a `pvc` source is missing or cannot be shared, or Larder may not mount it.",                             \
	  "Do what the message says.")                                                                                           \
	X(QuotaExceeded, 1,                                                                                                      \
	  "The namespace has as many Datasets as the `datasetLimit` of its CacheQuota allows, or the cluster has 10,000.",       \
	  "Delete a Dataset, or raise `datasetLimit`.")                                                                          \
	X(ClaimTaken, 1, "A PersistentVolumeClaim of the same name belongs to something else.",                                  \
	  "Delete that claim, or set `volume.create: false`.")                                                                   \
	X(ClaimTerminating, 1,                                                                                                   \
	  "The claim is being deleted, and Kubernetes keeps it while pods refer to it.",                                         \
	  "Delete the pods that the message names, including completed ones.")                                                   \
	X(ClaimRejected, 1, "The API server rejected the claim, for example because of a ResourceQuota.",                        \
	  "Change the quota or policy that the message names.")                                                                  \
	X(ClaimNotAccepted, 1, "A namespace in the grant lacks the label `larder.dev/accept-claims`.",                           \
	  "Run the command in the message, or set `volume.create: false`. The grant itself is in effect.")                       \
	X(NoDriver, 1, "Pod event: the CSI driver does not run on the pod's node.",                                              \
	  "Include the node with the chart's `node.nodeSelector` and `node.tolerations`, or schedule the "                       \
	  "pod elsewhere.")                                                                                                      \
	X(MountDelayed, 1,                                                                                                       \
	  "Pod event: other pods on the node are refused the same claim, and the kubelet has one backoff for all.",              \
	  "Delete the refused pods, or add their service account to the DatasetGrant.")                                          \
	X(DriverStarting, 0,                                                                                                     \
	  "Pod event: the CSI driver is still starting on the pod's node, as is normal after a scale-up.",                       \
	  "")                                                                                                                    \
	X(NoPassthrough, 1,                                                                                                      \
	  "Pod event: the node serves large files without FUSE passthrough, which is slower.",                                   \
	  "Use Linux 6.9 or later, and do not list `passthrough` in the chart's `node.without`.")                                \
	X(Healthy, 0, "No problem is known.", "")                                                                                \
	X(NoPreload, 0, "The spec requests no preload.", "")                                                                     \
	X(Running, 0, "A load or eviction is in progress.", "")                                                                  \
	X(Done, 0, "The load or eviction is complete.", "")                                                                      \
	X(PreloadFailed, 1, "A node could not load the files in `spec.preload`.",                                                \
	  "The message names the node and the cause.")                                                                           \
	X(UploadsPending, 1, "The Dataset is being deleted, and may have writes that are not in the store.",                     \
	  "Wait, or fix the upload error. The annotation `larder.dev/discard-pending=true` gives them up.")                      \
	X(ClaimBound, 1,                                                                                                         \
	  "The Dataset is being deleted, but holds the Scratch files of a claim that is still Bound.",                           \
	  "Delete the claim, or annotate the Dataset with `larder.dev/retain=true` and create it again.")                        \
	X(ReclaimPending, 0,                                                                                                     \
	  "The Dataset is being deleted, and first deletes the directories of deleted claims.",                                  \
	  "Wait, or set the reclaim policy of the volume in the message to Retain.")                                             \
	X(UploadFailed, 1, "Uploads to the store are failing, and are being retried.",                                           \
	  "Fix the cause in the message; see `kubectl larder pending`. Until then the data is only on cache nodes.")             \
	X(WriteConflict, 1,                                                                                                      \
	  "Someone else changed an object, so a written file has another name; or a killed write was undone.",                   \
	  "List the copies with `kubectl larder pending`, and rename or delete them.")                                           \
	X(WritesUnavailable, 1,                                                                                                  \
	  "There are fewer nodes than `write.replicas`, or the masters cannot serve the Dataset.",                               \
	  "Add nodes or lower `write.replicas`; or check the larder-master pods.")                                               \
	X(NodeAway, 1, "Written data is only on a node that does not respond, so reads of some files wait.",                     \
	  "Bring the node back. If it is gone for good, delete its Node or taint it out-of-service.")                            \
	X(DataLost, 1, "Written data is on no running node, so reading some files fails with EIO.",                              \
	  "Bring the node or disk back, or delete or rewrite the files that `kubectl larder lost` lists.")                       \
	X(UnderReplicated, 1, "Some written data has fewer copies than `write.replicas`.",                                       \
	  "Start a stopped node, add nodes or free their staging space. Larder keeps retrying.")                                 \
	X(StagingFull, 1,                                                                                                        \
	  "A node has no room for more written data of this Dataset, or a quota is used up.",                                    \
	  "Delete Scratch files, let uploads finish, or raise the disk size or the quota.")                                      \
	X(MetadataFull, 1,                                                                                                       \
	  "The Dataset has reached a limit on metadata, so creating a file fails with ENOSPC.",                                  \
	  "Delete files, or raise the `metadataLimit` of the Dataset or its CacheQuota.")                                        \
	X(Restricted, 0,                                                                                                         \
	  "Larder is installed with `podSecurity.restricted`, so pods cannot mount Datasets.",                                   \
	  "Use the S3 gateway.")                                                                                                 \
	X(DrainWaiting, 0, "The node is cordoned, and still mounts or holds data of a writable Dataset.",                        \
	  "Stop the pods that mount it, fix its uploads, or give another node room for its data.")                               \
	X(Drained, 0, "The node is cordoned, and has handed over all written data.", "")                                         \
	X(DrainGuardMissing, 1,                                                                                                  \
	  "The node's drain guard pod cannot be created, so a drain may lose written data.",                                     \
	  "Change the policy, webhook or quota in the message. Until then, cordon a node and wait for its `Drained` condition.") \
	X(WriteRefused, 1,                                                                                                       \
	  "The API server does not let the operator write an object, or a tenant's quota is not enforced.",                      \
	  "Change what the message names, or finish the upgrade. The operator's log has all refusals.")                          \
	X(DiskStranded, 1,                                                                                                       \
	  "A disk that was removed from `node.disks` has written data, so the rollout has stopped.",                             \
	  "Add it to `node.retiredDisks`, or roll back.")                                                                        \
	X(MetadataLost, 1,                                                                                                       \
	  "The masters no longer have the files and pending writes of this writable Dataset.",                                   \
	  "Run `kubectl larder restore` with a backup, or accept the loss with the command in the message.")                     \
	X(PodsRemain, 1, "Pods still have the dataset mounted; the message names them.",                                         \
	  "Delete those pods. The deletion then continues.")                                                                     \
	X(DatasetNotReady, 0, "The Dataset does not exist or is not ready; the message says which.",                             \
	  "`kubectl describe dataset`")                                                                                          \
	X(Scheduled, 0, "Waiting for `status.nextScheduleTime`.", "")                                                            \
	X(Suspended, 0, "`spec.suspend` is true.", "")                                                                           \
	X(BackOff, 1, "An attempt failed and will be retried.",                                                                  \
	  "`status.failures` lists the first objects that failed.")                                                              \
	X(BackOffLimitExceeded, 1, "All attempts failed.",                                                                       \
	  "Fix the cause, then delete and recreate the object.")                                                                 \
	X(Rejected, 1, "The nodes reject the request itself, so it is not retried.",                                             \
	  "Correct what the message names, and create it again.")                                                                \
	X(TooLarge, 1,                                                                                                           \
	  "The files of a load are larger than the whole cache or the Dataset's quota, so it is not retried.",                   \
	  "Select fewer files, or enlarge the cache or the quota.")                                                              \
	X(NothingMatches, 1, "A load's paths, or a source's prefix or pattern, match no file.",                                  \
	  "Check the spelling. A load's paths start at the root of the dataset.")                                                \
	X(DirectoryShared, 1,                                                                                                    \
	  "A claim of the same name in another namespace gets this claim's directory and files.",                                \
	  "Use a StorageClass whose `subPath` has `${pv.name}` or `${pvc.namespace}`.")                                          \
	X(DirectoryKept, 1, "The directory of a deleted volume stays, because another volume uses it.",                          \
	  "Delete the files through that volume when you no longer need them.")                                                  \
	X(ReclaimFailed, 1, "The directory of a deleted volume could not be removed. Larder tries again.",                       \
	  "Fix the cause, or set the volume's reclaim policy to Retain.")                                                        \
	X(Filling, 0, "A restored or cloned claim is getting its files. Its pods wait until then.", "")                          \
	X(Filled, 0, "A restored or cloned claim has all its files.", "")                                                        \
	X(FillFailed, 1, "A restored or cloned claim cannot get its files. Larder tries again.",                                 \
	  "Fix what the message names, or delete the claim.")                                                                    \
	X(Moved, 0, "The Dataset of a volume has followed it to the namespace of its new claim.", "")                            \
	X(MoveBlocked, 1, "A volume is bound in another namespace, and its Dataset cannot follow it.",                           \
	  "Stop the pods of the first namespace that mount it, or do what the message says.")                                    \
	X(SnapshotsRemain, 1,                                                                                                    \
	  "The deleted Dataset has the destination of VolumeSnapshots, whose deletion needs it.",                                \
	  "Delete them, or set `deletionPolicy: Retain` in their VolumeSnapshotContents.")                                       \
	X(TagsUsedUp, 1,                                                                                                         \
	  "A namespace holds all the automatic tags that it may, so a pod that names a new one waits.",                          \
	  "Delete tags, raise `automaticTags.limit` or shorten its `ttl`.")                                                      \
	X(ScopeLimited, 1,                                                                                                       \
	  "A grant without a scope has got `scope: Claims`, because its Dataset holds several namespaces' claims.",              \
	  "Set `scope: Dataset` if its namespaces are meant to see all files.")                                                  \
	X(NestedMount, 1,                                                                                                        \
	  "The pod mounts a volume inside a writable Dataset. Linux detaches it when the name below it changes.",                \
	  "Restart the pod if the mount is gone. Mount that volume outside the Dataset.")                                        \
	X(Warming, 0, "The pod's scheduling gate waits for what the message names.",                                             \
	  "`kubectl get dataloads`")                                                                                             \
	X(Warm, 0, "The pod's data is cached, and its scheduling gate is removed.", "")                                          \
	X(NotWarm, 1, "The pod's scheduling gate is removed, although its data is not cached.",                                  \
	  "The message names the timeout, the failed load, or what was not loaded.")                                             \
	X(Granted, 0, "The namespaces in the grant may mount the dataset.", "")                                                  \
	X(ClaimsExposed, 1,                                                                                                      \
	  "The grant opens the whole Dataset, including the directory claims of other namespaces.",                              \
	  "Set `scope: Claims`, unless its namespaces are meant to see all claims.")                                             \
	X(Revoked, 0, "The grant is being deleted, and new mounts are refused.", "")                                             \
	X(Enforced, 0, "Each node enforces its share of the quota.", "")                                                         \
	X(Serving, 0, "The node sends heartbeats to the masters.", "")                                                           \
	X(Lost, 1, "The node has sent no heartbeat for 20 s, or has shut down.",                                                 \
	  "Check its larder-node pod. If the node will not return, delete its CacheNode.")                                       \
	X(TierFailed, 1,                                                                                                         \
	  "A cache disk returns errors, is read-only, or was just added and waits for larder-mounter to be "                     \
	  "replaced.",                                                                                                           \
	  "`status.tiers` names the disk. Reads bypass it.")

#endif
