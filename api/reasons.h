/*
 * reasons - the one table of the reasons that conditions and events give. Programs may rely on them: none is renamed. `make crds`
 * makes docs/reasons.md of it.
 *
 * X(reason, whether its event is a warning, what it means, what to do)
 */
#ifndef API_REASONS_H
#define API_REASONS_H

#define REASONS(X)                                                                                              \
	X(Invalid, 1, "The API server took the spec, but Larder cannot.",                                       \
	  "Mend what the message names; meanwhile the last good spec holds, but a grant gives nothing.")        \
	X(Pending, 0, "The masters have not been told yet, do not answer, or cannot take it now.",              \
	  "If it lasts, read the message and look at the pods of the masters.")                                 \
	X(NoNodes, 1, "No node of the cache runs, or none has the labels that are asked for.",                  \
	  "`kubectl get cachenodes`; look at the pods of larder-node.")                                         \
	X(Listing, 0, "The sources are being listed.", "")                                                      \
	X(Listed, 0, "The last listing of the sources went well.", "")                                          \
	X(Committed, 0, "A version is there, and can be mounted.", "")                                          \
	X(VersionMissing, 1, "The version that `spec.version` names is not kept.",                              \
	  "Name one that is, or Latest.")                                                                       \
	X(SecretUnavailable, 1,                                                                                 \
	  "A Secret or service account that a source names is not there, is not marked for Larder, may not be " \
	  "read by the operator, or gets no keys of STS.",                                                      \
	  "The message has the command.")                                                                       \
	X(SourceDenied, 1, "A store refuses the credentials, or the time of the node.",                         \
	  "Look at the Secret, and at the rights that it has there.")                                           \
	X(SourceNotFound, 1, "A store has no such bucket, folder or file.",                                     \
	  "Look at the name and the endpoint.")                                                                 \
	X(SourceUnreachable, 1, "A store does not answer, to all nodes or to one.",                             \
	  "Look at the endpoint, and whether the pods of larder-node may reach it.")                            \
	X(SourceFailed, 1, "A listing failed for another cause.", "The message has the words of the store.")    \
	X(SourceWarning, 1, "Files are left out, cannot be read, or have nothing that tells of a change.",      \
	  "The message says which.")                                                                            \
	X(ClaimTaken, 1, "Somebody else has a claim of the name that is wanted, or it cannot be made.",         \
	  "Delete that claim, or set `volume.create: false`.")                                                  \
	X(ClaimNotAccepted, 1, "A namespace that a grant names lacks the label `larder.dev/accept-claims`.",    \
	  "The message has the command; or set `volume.create: false`. The grant holds meanwhile.")             \
	X(NoDriver, 1, "Of a pod: the CSI driver does not run on its node.",                                    \
	  "Add the node by `node.nodeSelector` and `node.tolerations` of the chart, or keep the pod away.")     \
	X(NoPassthrough, 1,                                                                                     \
	  "Of a pod: its node serves large files without FUSE passthrough, which is slower.",                   \
	  "It needs Linux 6.9, and no `passthrough` in `node.without` of the chart.")                           \
	X(Healthy, 0, "Nothing is wrong.", "")                                                                  \
	X(NoPreload, 0, "The spec asks for nothing to be loaded ahead.", "")                                    \
	X(Running, 0, "A load or an eviction is under way.", "")                                                \
	X(Done, 0, "It is complete.", "")                                                                       \
	X(PreloadFailed, 1, "A node could not load what `spec.preload` asks for.",                              \
	  "The message names the node and the cause.")                                                          \
	X(PodsRemain, 1, "Pods still have the dataset mounted; the message names them.",                        \
	  "End them; the deletion then goes on by itself.")                                                     \
	X(DatasetNotReady, 0, "The dataset that is named is not there, or has no version yet.",                 \
	  "`kubectl describe dataset`")                                                                         \
	X(Scheduled, 0, "It waits for `status.nextScheduleTime`.", "")                                          \
	X(Suspended, 0, "`spec.suspend` is true.", "")                                                          \
	X(BackOff, 1, "An attempt has failed, and another follows.",                                            \
	  "`status.failures` has the first objects that failed.")                                               \
	X(BackOffLimitExceeded, 1, "All attempts have failed.",                                                 \
	  "Mend the cause, then delete the object and make it again.")                                          \
	X(NothingMatches, 1, "No file of the dataset has such a path.",                                         \
	  "Paths begin at the root of the dataset.")                                                            \
	X(Granted, 0, "The masters let those that the grant names mount the dataset.", "")                      \
	X(Revoked, 0, "The grant is being deleted, and new mounts are refused.", "")                            \
	X(Enforced, 0, "The masters have the quota, and give each node its share.", "")                         \
	X(Serving, 0, "The masters hear the node.", "")                                                         \
	X(Lost, 1, "They have not heard it for 20 s, or it has left.",                                          \
	  "Look at its pod. Delete the CacheNode of one that will not come back.")                              \
	X(TierFailed, 1, "A disk of the node gives errors, or is read-only.",                                   \
	  "`status.tiers` says which; reads pass it by.")

#endif
