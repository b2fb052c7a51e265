/*
 * table - the one table of the commands and options of kubectl-larder. Its parser, help and completion read it, and `make crds`
 * makes docs/man/kubectl-larder.1 of it.
 */
#ifndef CLI_KUBECTL_TABLE_H
#define CLI_KUBECTL_TABLE_H

#include "cli/option_table.h"

#define PLUGIN_ABOUT                                                                                                     \
	"The plugin runs kubectl, so it uses your kubeconfig and permissions. DATASET is "                               \
	"[NAMESPACE/]NAME, of a Dataset or a claim. Give a path in the dataset as the next argument, or as NAME:/PATH. " \
	"In commands that read, NAME@WHEN is an earlier version, tag, snapshot or time."

#define PLUGIN_TTL_DEFAULT       "1d"
#define PLUGIN_NAMESPACE_DEFAULT "larder"

/* X(name, operands, least of them, most, summary, description) */
#define PLUGIN_COMMANDS(X)                                                                                                         \
	X(create, "DATASET URL", 2, 2, "create a Dataset for a bucket, with your credentials",                                     \
	  "Creates the Dataset for a URL like s3://bucket/prefix, gs://, az://, hf://, oci://, webhdfs:// or https://. "           \
	  "It takes the region, endpoint and keys from where larder up takes them, "                                               \
	  "stores the keys in a Secret, which is deleted with the Dataset, and lets the operator read that. "                      \
	  "It waits until the store has been listed. --dry-run leaves the keys out. "                                              \
	  "You need the admin role in the namespace, or edit if it has the RoleBinding larder-credentials.")                       \
	X(status, "[DATASET]", 0, 1, "show datasets, running loads and cache nodes",                                               \
	  "Shows the Datasets of the namespace, or one Dataset, with their conditions and unfinished "                             \
	  "DataLoads and DataEvicts, and the CacheNodes. Anything that you may not read is reported as "                           \
	  "skipped.")                                                                                                              \
	X(ls, "DATASET [PATH|GLOB]", 1, 2, "list the files of a dataset",                                                          \
	  "Runs larder ls in a larder-node pod, preferably on a node that caches the dataset. You need "                           \
	  "the edit role in the Dataset's namespace, or permission to get and list pods and to create "                            \
	  "pods/exec in Larder's namespace. --node and --save need the latter. "                                                   \
	  "For a claim, the edit role in its namespace is enough.")                                                                \
	X(stat, "DATASET PATH", 1, 2, "show details of a file or directory",                                                       \
	  "Runs larder stat in a larder-node pod. You need the same permissions as for ls.")                                       \
	X(cat, "DATASET PATH", 1, 2, "print a file",                                                                               \
	  "Runs larder cat in a larder-node pod. You need permission to get and list pods and to create pods/exec "                \
	  "in Larder's namespace.")                                                                                                \
	X(where, "DATASET [PATH]", 1, 2, "show which nodes cache each file",                                                       \
	  "Lists a directory or file with the percentage that is cached in the whole cluster and on each "                         \
	  "node. JSON output is one page of 100 entries. You need the same permissions as for ls.")                                \
	X(du, "DATASET [PATH]", 1, 2, "show the size and the cached bytes of each directory",                                      \
	  "Adds up the files below each directory, for at most --seconds. In a writable or OnDemand Dataset it "                   \
	  "lists the store as ls -R does. You need the same permissions as for ls.")                                               \
	X(versions, "DATASET [PATH]", 1, 2,                                                                                        \
	  "list the versions of a dataset or a file, or a directory's changes",                                                    \
	  "Runs larder versions in a larder-node pod. You need the same permissions as for ls.")                                   \
	X(diff, "DATASET@WHEN [DATASET]", 1, 3,                                                                                    \
	  "show the changes between versions, tags, snapshots or times",                                                           \
	  "Runs larder diff in a larder-node pod. The second state is the present, or DATASET@WHEN; DATASET FROM [TO] works too. " \
	  "You need the same permissions as for ls.")                                                                              \
	X(tag, "DATASET [NAME [VERSION]]", 1, 3, "keep a version under a name, or list the tags",                                  \
	  "A tag retains a version of a read-only Dataset, by default the newest. Pods name it with the annotation "               \
	  "larder.dev/tag, and a Dataset with spec.version. You need the same permissions as for ls.")                             \
	X(cp, "DATASET:/FROM DATASET:/TO", 2, 2, "copy files, inside the store where possible",                                    \
	  "Runs larder cp in a larder-node pod. It creates only names that do not exist, so the same command "                     \
	  "continues an interrupted copy. You need the same permissions as for ls. "                                               \
	  "With only the edit role, both Datasets must be in one "                                                                 \
	  "namespace, and a run ends after 11 minutes.")                                                                           \
	X(undelete, "DATASET@TIME:/PATH", 1, 1, "bring files back from the versions of a bucket",                                  \
	  "Runs larder undelete in a larder-node pod. Times without a zone are in your own. "                                      \
	  "Permissions and limits are as for cp.")                                                                                 \
	X(snapshot, "ACTION DATASET [NAME [TARGET]]", 2, 4,                                                                        \
	  "create, list, verify, delete or restore snapshots",                                                                     \
	  "Runs larder snapshot in a larder-node pod, for a Dataset with spec.snapshots. ACTION is create, list, verify, "         \
	  "delete or restore. Permissions and limits are as for cp. For a claim, create a VolumeSnapshot instead.")                \
	X(load, "DATASET [PATH|GLOB...]", 1, 129, "load files into the cache",                                                     \
	  "Creates a DataLoad for all files or the given ones, and shows its progress until it completes or"                       \
	  " fails. A path selects a file or a whole directory. The load continues after Ctrl-C; delete the "                       \
	  "DataLoad to stop it. DATASET@WHEN instead runs larder load on one node, with the permissions of ls.")                   \
	X(evict, "DATASET [PATH|GLOB...]", 1, 129, "remove files from the cache",                                                  \
	  "Creates a DataEvict for all files or the given ones, and shows its progress. The sources are not"                       \
	  " changed. The file count includes each file once for each node, even if it was not cached there.")                      \
	X(sync, "DATASET", 1, 1, "list the sources again to pick up changes",                                                      \
	  "Sets the annotation larder.dev/sync-request on the Dataset and waits for the result. If the "                           \
	  "sources have changed, the sync creates a new version. You need permission to patch the Dataset.")                       \
	X(flush, "DATASET", 1, 1, "wait until all pending writes are in the store",                                                \
	  "Requests a sync, which for a writable Dataset uploads all earlier writes. It fails after a "                            \
	  "minute of errors; the uploads are still retried. You need permission to patch the Dataset. "                            \
	  "With the name of a claim, it waits for that claim's files, and needs the same permissions as ls.")                      \
	X(pending, "DATASET [PATH]", 1, 2, "list, retry, save or discard writes that are not in the store",                        \
	  "Runs larder pending in a larder-node pod. It lists pending changes and conflict copies with their "                     \
	  "reasons. You need the same permissions as for ls.")                                                                     \
	X(lost, "DATASET", 1, 1, "list the files whose written data no running node has",                                          \
	  "Reading these files of a writable Dataset fails with EIO, until their node or disk comes back. You "                    \
	  "need the same permissions as for ls.")                                                                                  \
	X(leftovers, "DATASET [PATH]", 1, 2, "list or remove temporary objects and incomplete directories",                        \
	  "Runs larder leftovers in a larder-node pod. Another cluster that is still running may need what it "                    \
	  "has left in the store. You need the same permissions as for ls.")                                                       \
	X(bench, "DATASET [PATH]", 1, 2, "measure one node and name its bottleneck",                                               \
	  "Runs larder bench in a larder-node pod: the rates of its disks, the store and other nodes, and cold "                   \
	  "and warm reads. It evicts nothing and writes nothing to the store. You need permission to get and "                     \
	  "list pods and to create pods/exec in Larder's namespace.")                                                              \
	X(profile, "POD", 1, 1, "show what a pod waits for, and the store requests",                                               \
	  "Records the calls to each of the pod's Datasets on its node, one Dataset after the other, and "                         \
	  "names the setting to change. Other pods that use the same Dataset on that node count too. You "                         \
	  "need the same permissions as for ls.")                                                                                  \
	X(top, "", 0, 0, "show live rates, hit ratios and sizing advice",                                                          \
	  "Shows the whole cluster, or with --namespace the datasets of one namespace. Without permission "                        \
	  "to create pods/exec in Larder's namespace, it shows the totals from your Datasets' status, "                            \
	  "and with the edit role your workloads.")                                                                                \
	X(ui, "", 0, 0, "serve the web console on this machine",                                                                   \
	  "Serves what top shows, with charts and a file browser, until Ctrl-C. It reads the cluster with "                        \
	  "your permissions.")                                                                                                     \
	X(bundle, "", 0, 0, "collect a support archive",                                                                           \
	  "Writes Larder's objects, pods, events, logs and node status to a tar.gz file. It reads no "                             \
	  "Secrets, and removes environment values and credentials in URLs.")                                                      \
	X(backup, "FILE", 1, 1, "save the masters' state to a file",                                                               \
	  "Saves versions, manifests and the metadata of writable Datasets, and verifies the file's checksum. "                    \
	  "File data is not included. You need permission to create pods/exec in Larder's namespace.")                             \
	X(restore, "FILE", 1, 1, "replace the masters' state with a backup",                                                       \
	  "Stops the masters, restores the file on the first one's volume, and restarts masters and nodes. "                       \
	  "Whatever was written after the backup and is not in a store is lost. If it is interrupted, run it "                     \
	  "again. You need to be an administrator of Larder's namespace.")                                                         \
	X(doctor, "[DATASET]", 0, 1, "diagnose the installation, or a dataset's store",                                            \
	  "Checks the CRDs, the CSIDriver, Larder's pods, driver registration, CacheNodes, Datasets and "                          \
	  "pods with lost mounts, and runs larder doctor in each larder-node pod. Checks that you lack "                           \
	  "permission for are reported as skipped. With DATASET, a node tests its store with its credentials "                     \
	  "instead, and writes temporary objects if it is writable. That needs the same permissions as ls.")

/* X(id, letter or 0, name, how help names its value or NULL, the commands that take it ("": all), what completion offers, help).
 * The rows of larder's table have further columns. */
#define PLUGIN_OPTIONS(X)                                                                                    \
	X(WRITE, 0, "write", "MODE", "create", "", "make it writable: WriteBack or WriteThrough")            \
	X(ANONYMOUS, 0, "anonymous", NULL, "create", "", "read a public store without credentials")          \
	X(SERVICE_ACCOUNT, 0, "service-account", "NAME", "create", "serviceaccounts",                        \
	  "use its cloud identity in place of keys")                                                         \
	X(REPLACE_KEYS, 0, "replace-keys", NULL, "create", "", "give an existing Dataset your present keys") \
	X(PROFILE, 0, "profile", "NAME", "create", "", "AWS profile (default: $AWS_PROFILE)")                \
	X(REGION, 0, "region", "NAME", "create", "", "AWS region (default: $AWS_REGION, or the profile's)")  \
	X(ENDPOINT, 0, "endpoint-url", "URL", "create", "",                                                  \
	  "server, as the nodes reach it (default: $AWS_ENDPOINT_URL, or the profile's)")                    \
	COMMAND_OPTIONS(X)                                                                                   \
	X(NODE_SELECTOR, 0, "node-selector", "KEY=VALUE,...", "load evict", "",                              \
	  "run in full on every node with these labels")                                                     \
	X(BACKOFF_LIMIT, 0, "backoff-limit", "N", "load evict", "", "number of retries (default: 6)")        \
	X(TTL, 0, "ttl", "DURATION", "load evict", "",                                                       \
	  "keep the finished object this long, or none to keep it (default: " PLUGIN_TTL_DEFAULT ")")        \
	X(FILE, 0, "file", "FILE", "bundle", "files",                                                        \
	  "archive to create (default: larder-bundle-TIME.tar.gz)")                                          \
	X(DISCARD_NEWER, 0, "discard-newer", NULL, "restore", "",                                            \
	  "required: give up what was written after the backup")                                             \
	X(NODE, 0, "node", "NAME", "ls stat cat where du bench top ui bundle doctor",                        \
	  "cachenodes.larder.dev", "ask only this node")                                                     \
	X(LARDER_NAMESPACE, 0, "larder-namespace", "NAME",                                                   \
	  "create ls stat cat load where du versions diff tag cp undelete snapshot pending lost "            \
	  "leftovers bench profile top ui bundle backup restore doctor",                                     \
	  "namespaces", "namespace of Larder's pods (default: detected, or " PLUGIN_NAMESPACE_DEFAULT ")")   \
	X(ALL_NAMESPACES, 'A', "all-namespaces", NULL, "status top ui doctor", "", "include all namespaces") \
	X(NAMESPACE, 'n', "namespace", "NAME", "", "namespaces",                                             \
	  "namespace of the datasets (default: the context's)")                                              \
	X(CONTEXT, 0, "context", "NAME", "", "contexts", "kubeconfig context to use")                        \
	X(KUBECONFIG, 0, "kubeconfig", "FILE", "", "files", "kubeconfig file to use")                        \
	X(AS, 0, "as", "USER", "", "", "user to impersonate")                                                \
	X(AS_GROUP, 0, "as-group", "GROUP", "", "", "group to impersonate (repeatable)")                     \
	X(REQUEST_TIMEOUT, 0, "request-timeout", "DURATION", "", "", "timeout of each API request")          \
	X(VERSION, 0, "version", NULL, "", "", "show the version")

/* X(exit status, meaning): those of cli/commands.h. */
#define PLUGIN_EXITS(X)                                                                            \
	X(0, "Success. For doctor: no check failed, though some may have warned or been skipped.") \
	X(1, "The command, a load, an eviction, a sync or a doctor check failed.")                 \
	X(2, "Invalid command line.")                                                              \
	X(3,                                                                                       \
	  "A load or eviction failed for some files and succeeded for others, or a bundle or profile is incomplete.")

#endif
