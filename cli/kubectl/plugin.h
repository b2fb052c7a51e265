/*
 * plugin - the commands of kubectl-larder, and what several of them ask of the cluster.
 */
#ifndef CLI_KUBECTL_PLUGIN_H
#define CLI_KUBECTL_PLUGIN_H

#include "cli/commands.h"
#include "cli/kubectl/kubectl.h"
#include "cli/kubectl/target.h"

/* One for each row of table.h. The value is the exit status. */
int plugin_create(const struct words *w);
int plugin_status(const struct words *w);
int plugin_ls(const struct words *w);
int plugin_stat(const struct words *w);
int plugin_cat(const struct words *w);
int plugin_where(const struct words *w);
int plugin_du(const struct words *w);
int plugin_versions(const struct words *w);
int plugin_diff(const struct words *w);
int plugin_tag(const struct words *w);
int plugin_cp(const struct words *w);
int plugin_undelete(const struct words *w);
int plugin_snapshot(const struct words *w);
int plugin_pending(const struct words *w);
int plugin_lost(const struct words *w);
int plugin_leftovers(const struct words *w);
int plugin_bench(const struct words *w);
int plugin_profile(const struct words *w);
int plugin_load(const struct words *w);
int plugin_evict(const struct words *w);
int plugin_sync(const struct words *w);
int plugin_top(const struct words *w);
int plugin_ui(const struct words *w);
int plugin_bundle(const struct words *w);
int plugin_flush(const struct words *w);
int plugin_backup(const struct words *w);
int plugin_restore(const struct words *w);
int plugin_doctor(const struct words *w);

/* Writes how the last of @argv may go on, in the form that kubectl wants of its plug-ins: a line each, then ":" and a number. */
int plugin_complete(int argc, char **argv);

/* Prints "kubectl larder: words" on standard error and returns @status. */
int plugin_fail(int status, const struct err *err, int code);

/* Prints @json on a line; NULL stands for a lack of memory. Returns @status, or EXIT_FAILED after saying why. */
int plugin_print_json(int status, const cJSON *json);

/* The objects of @resource, as a list that is the caller's. @option and @value: a selector, or NULL. Errors of kubectl_json(). */
MUST_CHECK int plugin_list(const struct words *w, const char *resource, const char *namespace_,
			   const char *option, const char *value, cJSON **ret, struct err *err);

/* The nodes' leases for pods_choose(); the caller frees them. NULL if @pods offer no choice, or the user may not list leases. */
cJSON *plugin_node_leases(const struct words *w, const cJSON *pods);

/* Where @w looks for datasets, as a struct kubectl_call has it. */
const char *plugin_scope(const struct words *w);

/* The Dataset that @w names, the caller's. Errors of kubectl_json(); the words of -ENOENT have the nearest name. */
MUST_CHECK int plugin_dataset(const struct words *w, cJSON **ret, struct err *err);

/* Whether @name is a claim of Larder in @namespace_ ("": that of the context). */
bool plugin_claim(const struct words *w, const char *namespace_, const char *name, struct target *ret);

/* The Dataset or claim @name in @namespace_ ("": that of the context), for a command that writes. A tenant can edit a claim's
 * annotations, so they count only within its namespace, or if its PersistentVolume agrees. Errors as for plugin_dataset(). */
MUST_CHECK int plugin_find_target(const struct words *w, const char *namespace_, const char *name,
				  struct target *ret, struct err *err);

/* As plugin_dataset(), but a claim stands for its Dataset, as in plugin_find_target(). *ret_named is @w for that Dataset, and
 * @ret_target has the claim's directory. */
MUST_CHECK int plugin_dataset_or_claim(const struct words *w, struct words *ret_named,
				       struct target *ret_target, cJSON **ret, struct err *err);

/* kubectl larder load DATASET@WHEN. Returns the exit status. */
int plugin_load_earlier(const struct words *w);

/* Waits until the writes to a claim are in the store. Returns the exit status. */
int plugin_flush_claim(const struct words *w, const struct target *t);

/* The CSIDriver, the caller's. Errors of kubectl_json(). */
MUST_CHECK int plugin_driver(const struct words *w, cJSON **ret, struct err *err);

/* The namespace of Larder's pods, by @w or by its @driver, which may be NULL; borrowed from them. It is never searched for by the
 * labels of pods: anybody can give those to one of their own. */
const char *plugin_home(const struct words *w, const cJSON *driver);

/* The call that runs `larder` with @args (NULL-ended, borrowed) in @pod, of which pod_can_run() holds. */
struct kubectl_call plugin_exec(const char *home, const cJSON *pod, const char *const *args);

/* Runs `larder` with @args about @t where ls would run, and shows what it prints. 0, or -errno with a message. */
MUST_CHECK int plugin_run_on_node(const struct words *w, const struct target *t, const char *const *args,
				  struct err *err);

/* Runs `larder` with @args about @t where ls would run. 0 with the JSON that it printed, which the caller owns, even if
 * its exit status is 1; or -errno with a message. */
MUST_CHECK int plugin_ask_node(const struct words *w, const struct target *t, const char *const *args,
			       cJSON **ret, struct err *err);

#endif
