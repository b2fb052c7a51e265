/*
 * option_table - the options of the commands of larder, some of which kubectl-larder has too. Parsers, help, completion and the
 * reference all read this table. Only up, apply and doctor, which describe Datasets, have tables of their own.
 */
#ifndef CLI_OPTION_TABLE_H
#define CLI_OPTION_TABLE_H

#define CONSOLE_ADDRESS_DEFAULT "127.0.0.1:7080"
#define MASTERS_DEFAULT         "127.0.0.1:7070"
#define IDENTITY_DEFAULT        "/etc/larder/identity"

/* X(id, letter or 0, name, how help names its value or NULL, the plugin's commands that take it, what its completion offers, help,
 * larder's commands that take it, type, field of struct common_options). For commands, "" means all and "-" none. */
#define COMMAND_OPTIONS(X)                                                                                   \
	X(LONG, 'l', "long", NULL, "ls", "", "show mode, size, time and percent cached", "ls", flag,         \
	  long_form)                                                                                         \
	X(RECURSIVE, 'R', "recursive", NULL, "ls", "", "list subdirectories recursively", "ls", flag,        \
	  recursive)                                                                                         \
	X(TREE, 'r', "recursive", NULL, "cp", "", "copy a directory with all that is in it", "cp", flag,     \
	  recursive)                                                                                         \
	X(CONSISTENT, 0, "consistent", NULL, "cp", "",                                                       \
	  "copy a state that the directory had at one moment, while programs write to it", "cp", flag,       \
	  consistent)                                                                                        \
	X(AT, 0, "at", "TIME", "undelete", "",                                                               \
	  "when the files were there, like \"10m ago\" or \"2027-01-04 15:04\"", "undelete", text, at)       \
	X(TO, 0, "to", "DATASET:/PATH", "undelete snapshot", "",                                             \
	  "where to put the files (default: where they were)", "undelete snapshot", text, to)                \
	X(POLICY, 0, "policy", "NAME", "snapshot", "",                                                       \
	  "the item of spec.snapshots to use (default: the first for create, otherwise any)", "snapshot",    \
	  text, policy)                                                                                      \
	X(PATH, 0, "path", "PATH", "snapshot", "", "restore only this file or directory of the snapshot",    \
	  "snapshot", text, path)                                                                            \
	X(MERGE, 0, "merge", NULL, "cp undelete snapshot", "",                                               \
	  "add the missing files even if the target has other or different ones", "cp undelete snapshot",    \
	  flag, merge)                                                                                       \
	X(FORCE_PAST, 0, "force", NULL, "ls stat cat du cp undelete versions diff", "",                      \
	  "for a time: take what the bucket has, even if it may have lost files",                            \
	  "ls stat cat du cp undelete versions diff", flag, force)                                           \
	X(DRY_RUN, 0, "dry-run", NULL, "create cp undelete snapshot", "",                                    \
	  "print what would be done, and change nothing", "cp undelete snapshot", flag, dry_run)             \
	X(YES, 0, "yes", NULL, "cp undelete snapshot", "", "allow more than 10 GiB or 10,000 files",         \
	  "cp undelete snapshot", flag, yes)                                                                 \
	X(COPIES, 0, "concurrency", "N", "-", "", "files to copy at once (default: 32)",                     \
	  "cp undelete snapshot", concurrency, concurrency)                                                  \
	X(PIN, 0, "pin", NULL, "-", "", "keep the newest version, whatever later syncs find", "mount", flag, \
	  pin)                                                                                               \
	X(MOVE, 0, "force", NULL, "tag", "", "move the tag if it names another version", "tag", flag, force) \
	X(DELETE, 0, "delete", NULL, "tag", "", "delete the tag", "tag", flag, discard)                      \
	X(REMOVE_LOST, 0, "remove", NULL, "lost", "",                                                        \
	  "delete them from a Scratch dataset, unless their node or disk may come back", "lost", flag,       \
	  discard)                                                                                           \
	X(FORCE_LOST, 0, "force", NULL, "lost", "",                                                          \
	  "with --remove: also those that a missing disk may still have", "lost", flag, force)               \
	X(FROM, 0, "from", "CLUSTER", "leftovers", "", "only those of the cluster with this id",             \
	  "leftovers", text, from)                                                                           \
	X(REMOVE, 0, "remove", NULL, "leftovers", "",                                                        \
	  "delete the one at PATH, or with --from all below it, even if their writer is still running",      \
	  "leftovers", flag, force)                                                                          \
	X(RETRY, 0, "retry", NULL, "pending", "", "try the change at PATH again now", "pending", flag,       \
	  retry)                                                                                             \
	X(RESTORE, 0, "restore", NULL, "pending", "",                                                        \
	  "replace the file at PATH by the copy that a killed writer has left", "pending", flag, restore)    \
	X(FORCE, 0, "force", NULL, "pending", "",                                                            \
	  "with --retry: do not wait for earlier files; with --discard: release what waits for it",          \
	  "pending", flag, force)                                                                            \
	X(SAVE, 0, "save", "FILE", "pending", "",                                                            \
	  "copy the data to the new local FILE (for larder, - is standard output)", "pending", text, save)   \
	X(DISCARD, 0, "discard", NULL, "pending", "",                                                        \
	  "give the change up and lose its data, after --save if that is given", "pending", flag, discard)   \
	X(ORPHAN, 0, "orphan", "ID", "-", "",                                                                \
	  "act on staged data that has no owner: one ID, a dataset's NAMESPACE/NAME, or \"all\"", "pending", \
	  text, orphan)                                                                                      \
	X(AFTER, 0, "after", "NAME", "where", "", "start after this entry; JSON output has one page of 100", \
	  "where", text, after)                                                                              \
	X(WHERE_SECONDS, 0, "seconds", "N", "-", "",                                                         \
	  "add up directories for so long, also if that lists the store", "where", long_seconds, seconds)    \
	X(DU_SECONDS, 0, "seconds", "N", "du", "",                                                           \
	  "stop after so long, and show what was counted (default: 20)", "du", long_seconds, seconds)        \
	X(LIST, 0, "list", "FILE", "load evict", "files",                                                    \
	  "read paths from FILE, one per line (- for standard input)", "load evict", text, list)             \
	X(BANDWIDTH, 0, "bandwidth", "SIZE", "load", "",                                                     \
	  "maximum bytes per second, like 200Mi (default: unlimited)", "load scrub", bandwidth, bandwidth)   \
	X(CONCURRENCY, 0, "concurrency", "N", "-", "",                                                       \
	  "files to process in parallel (default: 8 to 256, by size)", "load", concurrency, concurrency)     \
	X(NAMES_ONLY, 0, "names-only", NULL, "-", "",                                                        \
	  "import names and modes from the store, and fetch no data", "load", flag, names_only)              \
	X(DETACH, 0, "detach", NULL, "create load evict sync flush", "",                                     \
	  "run in the background, and print the id of the job", "load evict", flag, detach)                  \
	X(CLUSTER, 0, "cluster", NULL, "-", "", "run on all nodes of the cluster", "load evict sync", flag,  \
	  cluster)                                                                                           \
	X(CANCEL, 0, "cancel", "ID", "-", "", "cancel this job; data that it cached is kept", "jobs", text,  \
	  cancel)                                                                                            \
	X(BYTES, 0, "bytes", "SIZE", "bench", "", "the most that each step reads or writes (default: 1Gi)",  \
	  "bench", bytes, bytes)                                                                             \
	X(STEP_SECONDS, 0, "seconds", "N", "bench", "", "the longest that each step takes (default: 5)",     \
	  "bench", seconds, seconds)                                                                         \
	X(SECONDS, 0, "seconds", "N", "profile", "", "how long to record (default: 10)", "profile", seconds, \
	  seconds)                                                                                           \
	X(RECORDED_NODE, 0, "node", "NAME", "-", "",                                                         \
	  "record on this node of the cluster (default: this one)", "profile", text, node)                   \
	X(INTERVAL, 0, "interval", "SECONDS", "top", "", "time between updates (default: 2)", "top", text,   \
	  interval)                                                                                          \
	X(UPDATES, 0, "count", "N", "top", "",                                                               \
	  "number of updates; 0: no limit (default: 0 on a terminal, otherwise 1)", "top", text, updates)    \
	X(RAW, 0, "raw", NULL, "-", "", "print the counters at once, as JSON, without rates or ratios",      \
	  "top", flag, raw)                                                                                  \
	X(SHOWN_NAMESPACE, 0, "namespace", "NAME", "-", "",                                                  \
	  "show only the datasets and workloads of this namespace", "top", text, namespace_)                 \
	X(LISTEN, 0, "listen", "ADDR:PORT", "ui", "",                                                        \
	  "address to serve on (default: " CONSOLE_ADDRESS_DEFAULT ")", "ui", text, listen)                  \
	X(KEYS, 0, "keys", "FILE", "ui", "files", "access keys to log in with; required beyond loopback",    \
	  "ui", text, keys)                                                                                  \
	X(TLS_CERT, 0, "tls-cert", "FILE", "ui", "files", "serve HTTPS with this certificate", "ui", text,   \
	  tls_cert)                                                                                          \
	X(TLS_KEY, 0, "tls-key", "FILE", "ui", "files", "private key of that certificate", "ui", text,       \
	  tls_key)                                                                                           \
	X(LISTEN_FD, 0, "listen-fd", "N", "-", "",                                                           \
	  "for larder up: serve on this socket, and exit with the parent process", "ui", text, listen_fd)    \
	X(OBJECTS, 0, "objects", NULL, "-", "", "also show recent evictions and the next candidates",        \
	  "status", flag, objects)                                                                           \
	X(CONFLICTS, 0, "conflicts", NULL, "-", "",                                                          \
	  "also list renamed, hidden and skipped keys (100 of each kind)", "status", flag, conflicts)        \
	X(TASKS, 0, "tasks", NULL, "-", "",                                                                  \
	  "instead show the background tasks, and how long each has been running", "status", flag, tasks)    \
	X(FORCE_DOWN, 0, "force", NULL, "-", "",                                                             \
	  "detach mounts even if they are in use, and do not wait for uploads", "down", flag, force)         \
	X(FORCE_UPGRADE, 0, "force", NULL, "-", "",                                                          \
	  "if a remount is needed, do not wait for open files to be closed", "upgrade", flag, force)         \
	X(MASTERS, 0, "masters", "HOST:PORT,...", "-", "",                                                   \
	  "master addresses (default: " MASTERS_DEFAULT ")", "master", text, masters)                        \
	X(IDENTITY, 0, "identity", "DIR", "-", "",                                                           \
	  "directory with tls.crt, tls.key and ca.crt (default: " IDENTITY_DEFAULT ")", "master", text,      \
	  identity)                                                                                          \
	X(STATE, 0, "state", "DIR", "-", "",                                                                 \
	  "state directory of a stopped master to back up, or to restore into", "master", text, state)       \
	X(INSTANCE, 0, "instance", "NAME", "-", "",                                                          \
	  "instance to use (default: the only running one, or \"default\")", "", text, instance)             \
	X(OUTPUT, 'o', "output", "text|json", "", "forms", "output format (default: text)",                  \
	  "ls stat cat cp du where load evict sync scrub flush pending lost leftovers "                      \
	  "versions diff tag snapshot undelete upgrade version status top jobs profile bench master",        \
	  output, json)                                                                                      \
	X(HELP, 'h', "help", NULL, "", "", "show this help", "", flag, help)

#endif
