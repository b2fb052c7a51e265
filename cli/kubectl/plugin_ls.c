/*
 * kubectl larder ls and its relatives run the larder command of the same name in a larder-node pod,
 * preferably on a node that caches the dataset. For users who may not exec there, larder-browser runs them.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "api/volume.h"
#include "cli/kubectl/browser.h"
#include "cli/kubectl/plugin.h"
#include "cli/kubectl/pods.h"
#include "cli/kubectl/report.h"
#include "cli/output/terminal.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define EXEC_TRIES 3 /* nodes */

static int check_listed(const cJSON *dataset, struct err *err)
{
	const cJSON *ready = condition_find(json_at(dataset, "status"), "Ready");

	if (!name_label_valid(json_text(dataset, "metadata.namespace")))
		return err_set(err, -EPROTO, "kubectl returned a Dataset without a namespace");
	if (json_number(dataset, "status.version"))
		return 0;
	return err_set(err, -EAGAIN, "the dataset has no version yet: %s",
		       ready ? json_text(ready, "message") : REPORT_UNSEEN);
}

/* NULL where they cannot be known, as for most people: then any node does. */
static cJSON *homes_of(const struct words *w, const struct target *t)
{
	char label[2 * NAME_LABEL_MAX + sizeof LABEL_HOME];
	cJSON *homes = NULL;

	(void)snprintf(label, sizeof label, "%.63s" LABEL_HOME "%.63s", t->namespace_, t->name);
	return w->given[WORD_NODE] || plugin_list(w, "nodes", NULL, "--selector", label, &homes, NULL) != 0
		       ? NULL
		       : homes;
}

static int no_pod(const struct words *w, const char *home, struct err *err)
{
	if (w->given[WORD_NODE])
		return err_set(
			err, -ENOENT,
			"no larder-node pod is ready on node \"%.253s\"; kubectl get cachenodes lists the nodes",
			w->given[WORD_NODE]);
	return err_set(err, -ENOENT,
		       "no larder-node pod is ready in namespace %s; run kubectl larder doctor, or use "
		       "--larder-namespace",
		       home);
}

/* Copies the file @what from the pod into the new local file of --save. */
static int save_from(const struct words *w, const char *home, const cJSON *pod, const char *what,
		     struct err *err)
{
	const char *file = w->given[WORD_SAVE], *args[] = {"pending", what, "--save", "-", NULL};
	CLEANUP(fd_close) int fd = open(file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	CLEANUP(free_str) char *output = NULL;
	struct kubectl_call call = plugin_exec(home, pod, args);

	if (fd < 0)
		return err_set(err, -EINVAL, "%s: %s", file, err_text(-errno));
	call.output_fd = &fd;
	int r = kubectl_text(w, &call, &output, err);
	if (!r && fsync(fd) < 0)
		r = err_set(err, -errno, "%s: %s", file, err_text(-errno));
	if (r)
		(void)unlink(file);
	return r;
}

/* The arguments of larder. */
struct command_line {
	const char *args[16];
	char *what, *later, *options[8]; /* owned */
	size_t option_count;
	char **output; /* takes what it prints; NULL: that is shown */
};

static int command_line_init(struct command_line *c, const struct words *w, const struct target *t)
{
	bool has_versions = w->verb == VERB_tag || (w->verb == VERB_diff && !*w->when);
	bool has_path = w->path_count || *t->directory;
	bool has_two_states = *w->later && !has_path; /* as FROM and TO, which larder-browser takes */
	bool is_whole = has_versions || has_two_states || w->verb == VERB_lost ||
			(w->verb == VERB_versions && !has_path);
	size_t n = 2;

	c->what = is_whole ? mem_printf("%s/%s", t->namespace_, t->name)
			   : target_path(t, w->path_count ? w->paths[0] : "");
	c->args[0] = words_verb_name(w->verb);
	c->args[1] = c->what;
	for (size_t i = 0; has_versions && i < w->path_count; i++)
		c->args[n++] = w->paths[i];
	if (has_two_states) {
		c->args[n++] = w->when;
		c->args[n++] = w->later;
	}
	if (*w->later && !has_two_states &&
	    !(c->args[n++] = c->later = mem_printf("%s/%s@%s", t->namespace_, t->name, w->later)))
		return -ENOMEM;
	int r = c->what ? words_for_larder(w, c->options, &c->option_count) : -ENOMEM;

	for (size_t i = 0; i < c->option_count; i++)
		c->args[n++] = c->options[i];
	return r;
}

static void print_line(const struct words *w, const char *line, size_t len)
{
	(w->json ? term_json : term_text)(stdout, line, len);
	(void)putchar('\n');
	if (w->verb == VERB_bench || words_is_copy(w->verb)) /* each line is the result of a step */
		(void)fflush(stdout);
}

static int run_in(const struct words *w, const char *home, const cJSON *pod, const struct command_line *c,
		  struct err *err)
{
	struct kubectl_call call = plugin_exec(home, pod, c->args);
	CLEANUP(kubectl_free) struct kubectl *k = NULL;
	const char *line;
	size_t len;

	if (w->verb == VERB_cat) { /* its bytes pass unchanged */
		CLEANUP(free_str) char *nothing = NULL;

		call.output_fd = &(const int){STDOUT_FILENO};
		return kubectl_text(w, &call, &nothing, err);
	}
	if (c->output)
		return kubectl_text(w, &call, c->output, err);
	int r = w->given[WORD_SAVE] ? save_from(w, home, pod, c->what, err) : 0;
	if (r || (w->given[WORD_SAVE] && !w->given[WORD_RETRY] && !w->given[WORD_DISCARD]))
		return r;
	r = kubectl_start(w, &call, &k, err);
	if (r)
		return r;
	while ((r = kubectl_line(k, KUBECTL_NEVER, &line, &len, err)) > 0)
		print_line(w, line, len);
	return r;
}

static int run_by_exec(const struct words *w, const char *home, const struct target *t,
		       const struct command_line *c, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *pods = NULL;

	int r = plugin_list(w, "pods", home, "--selector", PODS_OF_NODES, &pods, err);
	if (r)
		return r;
	CLEANUP(cJSON_Delete) cJSON *homes = homes_of(w, t);
	CLEANUP(cJSON_Delete) cJSON *leases = plugin_node_leases(w, pods);
	for (unsigned tries = 0; tries < EXEC_TRIES; tries++) {
		const cJSON *pod = pods_choose(pods, homes, leases, w->given[WORD_NODE]);

		if (!pod)
			return tries ? r : no_pod(w, home, err);
		if (c->output)
			*c->output = mem_free(*c->output);
		r = run_in(w, home, pod, c, err);
		if (r != -EHOSTUNREACH)
			break;
		cJSON_Delete(cJSON_DetachItemViaPointer(pods, (cJSON *)(uintptr_t)pod));
	}
	return r;
}

static int run_by_browser(const struct words *w, const char *home, const struct target *t,
			  const struct command_line *c, struct err *err)
{
	CLEANUP(free_str) char *output = NULL;

	if (c->output) {
		*c->output = mem_free(*c->output);
		return browser_ask(w, home, t, c->args, c->output, err);
	}
	int r = browser_ask(w, home, t, c->args, &output, err);
	for (size_t at = 0, len; output && output[at]; at += len + (output[at + len] != 0)) {
		len = strcspn(output + at, "\n");
		print_line(w, output + at, len);
	}
	return r;
}

static int run(const struct words *w, const struct target *t, const struct command_line *c, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *driver = NULL;
	bool needs_exec =
		w->given[WORD_SAVE] || w->given[WORD_NODE] || w->verb == VERB_bench || w->verb == VERB_cat;

	int r = w->given[WORD_LARDER_NAMESPACE] ? 0 : plugin_driver(w, &driver, err);
	if (r && r != -EACCES && r != -ENOENT)
		return r;
	const char *home = plugin_home(w, driver);
	r = run_by_exec(w, home, t, c, err);
	if (r == -EACCES && !needs_exec)
		r = run_by_browser(w, home, t, c, err);
	return r == -EACCES
		       ? err_wrap(
				 err, r,
				 "%s needs %spermission to get and list pods and to create pods/exec in Larder's namespace",
				 c->args[0],
				 needs_exec ? "" : "the edit role in the Dataset's namespace, or ")
		       : r;
}

static int list(const struct words *w, const struct target *t, struct err *err)
{
	struct command_line c = {0};

	int r = command_line_init(&c, w, t);
	if (!r)
		r = run(w, t, &c, err);
	(void)mem_free(c.what);
	(void)mem_free(c.later);
	for (size_t i = 0; i < c.option_count; i++)
		(void)mem_free(c.options[i]);
	return r;
}

int plugin_run_on_node(const struct words *w, const struct target *t, const char *const *args,
		       struct err *err)
{
	struct command_line c = {0};

	for (size_t i = 0; args[i] && i + 1 < LENGTH(c.args); i++)
		c.args[i] = args[i];
	return run(w, t, &c, err);
}

int plugin_ask_node(const struct words *w, const struct target *t, const char *const *args, cJSON **ret,
		    struct err *err)
{
	CLEANUP(free_str) char *output = NULL;
	struct command_line c = {.output = &output};

	for (size_t i = 0; args[i] && i + 1 < LENGTH(c.args); i++)
		c.args[i] = args[i];
	int r = run(w, t, &c, err);
	if ((*ret = cJSON_Parse(output)))
		return 0;
	return r ? r : err_set(err, -EPROTO, "larder %s did not print JSON", *args);
}

int plugin_flush_claim(const struct words *w, const struct target *t)
{
	CLEANUP(free_str) char *what = target_path(t, "");
	CLEANUP(free_str) char *output = NULL;
	struct err err = {0};

	if (w->given[WORD_DETACH])
		return plugin_fail(
			EXIT_USAGE, &err,
			err_set(&err, -EINVAL, "--detach needs a Dataset, and %s is a claim", w->dataset));
	int r = what ? run(w, t, &(struct command_line){.args = {"flush", what}, .output = &output}, &err)
		     : -ENOMEM;
	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	CLEANUP(cJSON_Delete) cJSON *result = json_make("{'claim': $s, 'finished': true}", w->dataset);
	if (w->json)
		return plugin_print_json(EXIT_GOOD, result);
	term_line(stdout, "claim %s has nothing left to upload", w->dataset);
	return EXIT_GOOD;
}

static bool reads_paths(const struct words *w)
{
	return w->verb == VERB_ls || w->verb == VERB_stat || w->verb == VERB_where || w->verb == VERB_du ||
	       (w->verb == VERB_diff && *w->when);
}

static int find_and_list(const struct words *w, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
	struct words named;
	struct target t;
	int r = plugin_dataset_or_claim(w, &named, &t, &dataset, err);

	if (!r) /* a Dataset may be waiting for the tag that its spec names */
		r = w->verb == VERB_tag || w->verb == VERB_versions ? 0 : check_listed(dataset, err);
	/* A guest may read neither that Dataset nor the volume, and larder-browser checks its claim. A tenant can edit a claim's
	 * annotations, so unchecked they must not steer an administrator's command that deletes. */
	else if (r == -EACCES && *t.volume && (reads_paths(w) || w->verb == VERB_versions))
		r = 0;
	if (r)
		return r;
	if (*t.directory && w->verb == VERB_lost && w->given[WORD_REMOVE_LOST])
		return err_set(
			err, -EINVAL,
			"lost --remove acts on all of Dataset %s/%s, of which claim %s is one directory; name the Dataset",
			t.namespace_, t.name, w->dataset);
	if (w->verb == VERB_versions && *t.volume && !w->path_count && json_at(dataset, "spec.write"))
		named.paths[named.path_count++] = ""; /* it has only those of its bucket */
	t.when = w->when;
	return list(&named, &t, err);
}

int plugin_ls(const struct words *w)
{
	struct err err = {0};
	int r = find_and_list(w, &err);

	return r ? plugin_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

int plugin_load_earlier(const struct words *w)
{
	struct words one = *w;
	int status = EXIT_GOOD;

	one.path_count = MIN(w->path_count, 1u);
	for (size_t i = 0; status == EXIT_GOOD && i < MAX(w->path_count, 1u); i++) {
		one.paths[0] = w->paths[i];
		status = plugin_ls(&one);
	}
	return status;
}

int plugin_stat(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_cat(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_where(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_du(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_versions(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_diff(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_tag(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_pending(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_bench(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_lost(const struct words *w)
{
	return plugin_ls(w);
}

int plugin_leftovers(const struct words *w)
{
	return plugin_ls(w);
}
