/*
 * kubectl larder top and ui. They ask a larder-node pod; users who may not exec there get what the objects of their namespace say.
 */
#include <errno.h>
#include <string.h>

#include "cli/console/server.h"
#include "cli/console/top.h"
#include "cli/kubectl/browser.h"
#include "cli/kubectl/plugin.h"
#include "cli/kubectl/pods.h"
#include "cli/kubectl/tenant_view.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

struct cluster {
	const struct words *words;
	cJSON *pods; /* of larder-node; NULL: list them again */
	size_t turn; /* which of them to ask; it moves on after a failure */
	char home[NAME_LABEL_MAX + 1];
	cJSON *claims; /* of a tenant, as of the last overview; may be NULL */
	bool forbidden, hides_workloads;
};

static int list_pods(struct cluster *c, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *driver = NULL;
	int r = c->words->given[WORD_LARDER_NAMESPACE] ? 0 : plugin_driver(c->words, &driver, err);

	if (r && r != -EACCES && r != -ENOENT)
		return r;
	(void)snprintf(c->home, sizeof c->home, "%s", plugin_home(c->words, driver));
	r = plugin_list(c->words, "pods", c->home, "--selector", PODS_OF_NODES, &c->pods, err);
	if (r)
		return r;
	CLEANUP(cJSON_Delete) cJSON *leases = plugin_node_leases(c->words, c->pods);
	cJSON *first = (cJSON *)(uintptr_t)pods_choose(c->pods, NULL, leases, NULL);
	if (first) /* the others have their turns after a failure */
		(void)cJSON_InsertItemInArray(c->pods, 0, cJSON_DetachItemViaPointer(c->pods, first));
	return 0;
}

static const cJSON *choose_pod(struct cluster *c)
{
	const char *node = c->words->given[WORD_NODE];
	size_t seen = 0;

	json_for_each (pod, c->pods)
		if (pod_can_run(pod, node) && seen++ == c->turn)
			return pod;
	c->turn = 0;
	return pods_choose(c->pods, NULL, NULL, node);
}

static int run_in_pod(struct cluster *c, const char *const *args, cJSON **ret, struct err *err)
{
	CLEANUP(free_str) char *text = NULL;
	int r = c->pods ? 0 : list_pods(c, err);
	const cJSON *pod = r ? NULL : choose_pod(c);

	if (pod) {
		struct kubectl_call call = plugin_exec(c->home, pod, args);
		call.timeout_ns = 30 * NS_PER_S;
		r = kubectl_text(c->words, &call, &text, err);
	} else if (!r) {
		r = err_set(err, -ENOENT,
			    "no larder-node pod is ready%s in namespace %s; run kubectl larder doctor",
			    c->words->given[WORD_NODE] ? " on that node" : "", c->home);
	}
	if (r) {
		cJSON_Delete(TAKE(c->pods));
		c->turn++;
		c->forbidden = r == -EACCES;
		return r;
	}
	*ret = cJSON_Parse(text);
	return *ret ? 0 : err_set(err, -EPROTO, "larder in the pod did not print JSON");
}

/* Only the nodes know them, so they are shown to those who may ask larder-browser. */
static void add_workloads_and_tags(struct cluster *c, const char *namespace_, cJSON *view)
{
	CLEANUP(free_str) char *option = mem_printf("--namespace=%s", namespace_);
	CLEANUP(free_str) char *text = NULL;
	const char *const args[] = {"top", option, NULL};
	struct target t;

	if (!option || c->hides_workloads || !target_of_name(namespace_, namespace_, &t))
		return;
	c->hides_workloads = browser_ask(c->words, c->home, &t, args, &text, &(struct err){0}) == -EACCES;
	CLEANUP(cJSON_Delete) cJSON *overview = cJSON_Parse(text);
	if (json_at(overview, "workloads"))
		(void)!json_put(view, "workloads", cJSON_DetachItemFromObject(overview, "workloads"));
	(void)!tenant_view_add_tags(view, overview);
}

static int cluster_overview(void *ctx, cJSON **ret, struct err *err)
{
	static const char *const args[] = {"top", "--raw", NULL};
	CLEANUP(cJSON_Delete) cJSON *datasets = NULL;
	CLEANUP(cJSON_Delete) cJSON *jobs = NULL;
	struct cluster *c = ctx;

	int r = c->forbidden ? -EACCES : run_in_pod(c, args, ret, err);
	if (r != -EACCES)
		return r;
	r = plugin_list(c->words, "datasets.larder.dev", plugin_scope(c->words), NULL, NULL, &datasets, err);
	if (r)
		return r;
	r = plugin_list(c->words, "dataloads.larder.dev,dataevicts.larder.dev", plugin_scope(c->words), NULL,
			NULL, &jobs, err);
	if (r && r != -EACCES)
		return r;
	cJSON_Delete(TAKE(c->claims));
	r = plugin_list(c->words, "persistentvolumeclaims", plugin_scope(c->words), NULL, NULL, &c->claims,
			err);
	if (r && r != -EACCES)
		return r;
	*ret = tenant_view(datasets, jobs, c->claims, clock_wall_ns());
	const cJSON *any = json_first(datasets) ? json_first(datasets) : json_first(c->claims);
	if (*ret && !c->words->given[WORD_ALL_NAMESPACES])
		add_workloads_and_tags(c,
				       c->words->namespace_[0] ? c->words->namespace_
							       : json_text(any, "metadata.namespace"),
				       *ret);
	return *ret ? 0 : err_set(err, -ENOMEM, "out of memory");
}

static struct target target_of(const struct cluster *c, const struct dataset_ref *where)
{
	struct target t;

	json_for_each (claim, c->claims)
		if (json_is(claim, "metadata.namespace", where->namespace_) &&
		    json_is(claim, "metadata.name", where->name) && target_of_claim(claim, &t))
			return t;
	(void)target_of_name(where->namespace_, where->name, &t);
	return t;
}

/* In a pod, or else through larder-browser. */
static int ask_about(struct cluster *c, const struct target *t, const char *const *args, cJSON **ret,
		     struct err *err)
{
	CLEANUP(free_str) char *text = NULL;
	int r = c->forbidden ? -EACCES : run_in_pod(c, args, ret, err);

	if (r != -EACCES)
		return r;
	r = browser_ask(c->words, c->home, t, args, &text, err);
	if (r)
		return r == -EACCES
			       ? err_wrap(
					 err, r,
					 "browsing needs pods/exec in Larder's namespace, or the edit role in the Dataset's")
			       : r;
	*ret = cJSON_Parse(text);
	return *ret ? 0 : err_set(err, -EPROTO, "larder in the pod did not print JSON");
}

static int cluster_browse(void *ctx, const struct dataset_ref *where, const char *after, uint32_t seconds,
			  cJSON **ret, struct err *err)
{
	char limit[32];
	const struct target t = target_of(ctx, where);
	CLEANUP(free_str) char *path = target_path(&t, where->path);
	CLEANUP(free_str) char *start = mem_printf("--after=%s", after);
	const char *const args[] = {"where", path, start, "--output=json", seconds ? limit : NULL, NULL};

	(void)snprintf(limit, sizeof limit, "--seconds=%u", seconds);
	return path && start ? ask_about(ctx, &t, args, ret, err) : -ENOMEM;
}

/* A cluster may lack that kind, and a user the right to list it. */
static int add_volume_snapshots(const struct cluster *c, const struct dataset_ref *of, cJSON *list,
				struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *snapshots = NULL;
	CLEANUP(cJSON_Delete) cJSON *claims = NULL;
	const char *scope = c->forbidden || c->words->namespace_[0] ? plugin_scope(c->words) : KUBECTL_ALL;
	int r = plugin_list(c->words, "volumesnapshots.snapshot.storage.k8s.io", scope, NULL, NULL,
			    &snapshots, err);

	if (!r && json_first(snapshots))
		r = plugin_list(c->words, "persistentvolumeclaims", scope, NULL, NULL, &claims, err);
	if (r)
		return r == -ENOPKG || r == -EACCES ? 0 : r;
	return tenant_view_add_snapshots(list, snapshots, claims, of) ? 0 : -ENOMEM;
}

/* The Dataset's own snapshots, and the VolumeSnapshots of its claims. A claim in another Dataset has only the latter. */
static int cluster_snapshots(void *ctx, const struct dataset_ref *of, UNUSED uint32_t seconds, cJSON **ret,
			     struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *view = json_make("{'snapshots':[]}");
	CLEANUP(cJSON_Delete) cJSON *own = NULL;
	cJSON *list = cJSON_GetObjectItem(view, "snapshots");
	const struct target t = target_of(ctx, of);
	char name[2 * (NAME_LABEL_MAX + 1)];
	struct err why = {0};
	int r = list ? add_volume_snapshots(ctx, of, list, err) : -ENOMEM;

	if (r)
		return r;
	(void)snprintf(name, sizeof name, "%s/%s", t.namespace_, t.name);
	if (strcmp(t.namespace_, of->namespace_) == 0)
		r = ask_about(ctx, &t, (const char *const[]){"snapshot", "list", name, "--output=json", NULL},
			      &own, &why);
	if (r && !json_first(list))
		return err_copy(err, r, &why);
	bool is_listed = !r || strstr(why.text, "has no destination for snapshots"); /* claims need none */
	bool good = is_listed || json_put(view, "note", json_make("$s", err_words(&why, r)));
	json_for_each (one, json_at(own, "snapshots"))
		good = good && json_put(list, NULL, cJSON_Duplicate(one, true));
	*ret = good ? TAKE(view) : NULL;
	return good ? 0 : -ENOMEM;
}

static void cluster_done(struct cluster *c)
{
	cJSON_Delete(c->pods);
	cJSON_Delete(c->claims);
}

/* The console's calls run at once, so each works on a copy of what the last overview has learned. */
struct shared_cluster {
	pthread_mutex_t lock;
	struct cluster last;
};

/* cluster_done() follows. */
static struct cluster copy_cluster(struct shared_cluster *shared)
{
	LOCK_GUARD(&shared->lock);
	struct cluster c = shared->last;

	c.pods = cJSON_Duplicate(c.pods, true);
	c.claims = cJSON_Duplicate(c.claims, true);
	return c;
}

static int shared_overview(void *ctx, cJSON **ret, struct err *err)
{
	struct shared_cluster *shared = ctx;
	struct cluster c = copy_cluster(shared);
	int r = cluster_overview(&c, ret, err);

	LOCK_GUARD(&shared->lock);
	cluster_done(&shared->last);
	shared->last = c;
	return r;
}

static int shared_browse(void *shared, const struct dataset_ref *where, const char *after, uint32_t seconds,
			 cJSON **ret, struct err *err)
{
	struct cluster c = copy_cluster(shared);
	int r = cluster_browse(&c, where, after, seconds, ret, err);

	cluster_done(&c);
	return r;
}

static int shared_snapshots(void *shared, const struct dataset_ref *of, uint32_t seconds, cJSON **ret,
			    struct err *err)
{
	struct cluster c = copy_cluster(shared);
	int r = cluster_snapshots(&c, of, seconds, ret, err);

	cluster_done(&c);
	return r;
}

static struct access_key scope_of(const struct words *w)
{
	return (struct access_key){
		.namespace_ = w->namespace_[0] && !w->given[WORD_ALL_NAMESPACES] ? w->namespace_ : NULL};
}

int plugin_top(const struct words *w)
{
	struct top_options options = {.json = w->json, .scope = scope_of(w)};
	struct cluster c = {.words = w};
	struct err err = {0};

	int r = top_options_parse(w->given[WORD_INTERVAL], w->given[WORD_UPDATES], &options, &err);
	if (r)
		return plugin_fail(EXIT_USAGE, &err, r);
	r = top_run(&(struct console_source){cluster_overview, cluster_browse, &c, NULL}, &options, &err);
	cluster_done(&c);
	return r ? plugin_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

int plugin_ui(const struct words *w)
{
	struct shared_cluster c = {.lock = PTHREAD_MUTEX_INITIALIZER, .last.words = w};
	const struct console_config config = {
		.address = w->given[WORD_LISTEN] ? w->given[WORD_LISTEN] : CONSOLE_ADDRESS_DEFAULT,
		.keys = w->given[WORD_KEYS],
		.tls_cert = w->given[WORD_TLS_CERT],
		.tls_key = w->given[WORD_TLS_KEY],
		.scope = scope_of(w),
		.source = {shared_overview, shared_browse, &c, shared_snapshots}};
	struct err err = {0};
	cJSON *first = NULL;

	int r = shared_overview(&c, &first,
				&err); /* a wrong context or a login prompt belongs in the terminal */
	cJSON_Delete(first);
	int fd = r ? r : console_listen(&config, &err);
	r = fd < 0 ? fd : console_serve(&config, fd, &err);
	cluster_done(&c.last);
	return plugin_fail(EXIT_FAILED, &err, r);
}
