/*
 * table - the one table of the commands and options of kubectl-larder. Its parser, help and completion read it, and `make crds`
 * makes docs/man/kubectl-larder.1 of it.
 */
#ifndef CLI_KUBECTL_TABLE_H
#define CLI_KUBECTL_TABLE_H

#define PLUGIN_ABOUT                                                                                                     \
	"It reads and writes objects of Kubernetes and nothing else, by running kubectl: with your kubeconfig and your " \
	"rights. A DATASET is [NAMESPACE/]NAME; a path in it is the next word, or NAME:/PATH as for larder."

#define PLUGIN_TTL_DEFAULT       "1d"
#define PLUGIN_NAMESPACE_DEFAULT "larder"

/* X(name, operands, least of them, most, summary, description) */
#define PLUGIN_COMMANDS(X)                                                                                                    \
	X(status, "[DATASET]", 0, 1, "datasets and their conditions, loads under way, nodes",                                 \
	  "Shows the Datasets of the namespace, or one, with their conditions; their DataLoads and DataEvicts that are not "  \
	  "complete; and the CacheNodes. What you may not read is left out, and said to be.")                                 \
	X(ls, "DATASET [PATH|GLOB]", 1, 2, "what is in a dataset",                                                            \
	  "Runs larder ls in a pod of larder-node, if it can on a home of the dataset. For that you need the rights to get "  \
	  "and list pods, and to create pods/exec, in the namespace of Larder.")                                              \
	X(load, "DATASET [PATH|GLOB...]", 1, 129, "have files cached, and follow that to its end",                            \
	  "Makes a DataLoad, of all files or of those named, and watches it until it is complete or has failed. A path "      \
	  "means that file, or all below that folder. Ctrl-C ends the watching only; deleting the object ends the load.")     \
	X(evict, "DATASET [PATH|GLOB...]", 1, 129, "have files leave the cache, and follow that to its end",                  \
	  "Makes a DataEvict, of all files or of those named, and watches it as load does. The sources are not touched.")     \
	X(doctor, "", 0, 0, "what is wrong with Larder in this cluster, and the remedies",                                    \
	  "Looks at the kinds of objects, the CSIDriver, the pods of Larder, the nodes that lack the driver, the CacheNodes " \
	  "and the Datasets, and runs larder doctor in the pods of larder-node. What your rights do not reach is skipped, "   \
	  "and said to be.")

/* X(id, letter or 0, name, how help names its value or NULL, the commands that take it ("": all), what completion offers, help) */
#define PLUGIN_OPTIONS(X)                                                                                 \
	X(LONG, 'l', "long", NULL, "ls", "", "mode, size, time, and the share that this node has cached") \
	X(RECURSIVE, 'R', "recursive", NULL, "ls", "", "folders below, too")                              \
	X(LIST, 0, "list", "FILE", "load evict", "files",                                                 \
	  "the files and folders that FILE names, a line each; -: standard input")                        \
	X(BANDWIDTH, 0, "bandwidth", "SIZE", "load", "", "bytes a second at most, like 200Mi (no limit)") \
	X(NODE_SELECTOR, 0, "node-selector", "KEY=VALUE,...", "load evict", "",                           \
	  "each node with these labels does all of it (load: the homes; evict: all)")                     \
	X(BACKOFF_LIMIT, 0, "backoff-limit", "N", "load evict", "",                                       \
	  "how often what failed is tried again (6)")                                                     \
	X(TTL, 0, "ttl", "DURATION", "load evict", "",                                                    \
	  "how long the object is kept after its end; none: for good (" PLUGIN_TTL_DEFAULT ")")           \
	X(DETACH, 0, "detach", NULL, "load evict", "", "do not wait; prints the name of the object")      \
	X(NODE, 0, "node", "NAME", "ls doctor", "cachenodes.larder.dev",                                  \
	  "run larder on this node and no other")                                                         \
	X(LARDER_NAMESPACE, 0, "larder-namespace", "NAME", "ls doctor", "namespaces",                     \
	  "where Larder's pods are (where Helm put them, or " PLUGIN_NAMESPACE_DEFAULT ")")               \
	X(ALL_NAMESPACES, 'A', "all-namespaces", NULL, "status doctor", "",                               \
	  "the datasets of all namespaces")                                                               \
	X(NAMESPACE, 'n', "namespace", "NAME", "", "namespaces", "of the datasets (that of the context)") \
	X(CONTEXT, 0, "context", "NAME", "", "contexts", "for kubectl: which one of the kubeconfig")      \
	X(KUBECONFIG, 0, "kubeconfig", "FILE", "", "files", "for kubectl: where its settings are")        \
	X(AS, 0, "as", "USER", "", "", "for kubectl: act as this user")                                   \
	X(AS_GROUP, 0, "as-group", "GROUP", "", "", "for kubectl: and as one of this group; repeatable")  \
	X(REQUEST_TIMEOUT, 0, "request-timeout", "DURATION", "", "",                                      \
	  "for kubectl: how long an answer may take")                                                     \
	X(OUTPUT, 'o', "output", "text|json", "", "forms", "form of the output (text)")                   \
	X(HELP, 'h', "help", NULL, "", "", "the words that it takes")                                     \
	X(VERSION, 0, "version", NULL, "", "", "the version of this program")

/* X(exit status, meaning): those of cli/commands.h. */
#define PLUGIN_EXITS(X)                                                                                  \
	X(0, "It is done; doctor found nothing that has failed, though it may have warned or skipped.")  \
	X(1, "It could not be done, a load or eviction has failed, or doctor found something that has.") \
	X(2, "The command line is wrong.")                                                               \
	X(3, "A load or eviction is given up, but some of its files are done.")

#endif
