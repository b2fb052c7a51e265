/*
 * larder-operator - reads Datasets, Secrets and CacheQuotas from a folder, or all objects of Larder from Kubernetes, and keeps the
 * masters told of them.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/daemon_options.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/process.h"
#include "common/master/masters.h"
#include "common/rpc/rpc.h"
#include "operator-shim/backup.h"
#include "operator-shim/browser.h"
#include "operator-shim/check.h"
#include "operator-shim/cluster/controller.h"
#include "operator-shim/cluster/lease.h"
#include "operator-shim/doctor.h"
#include "operator-shim/operator.h"

static const char synopsis[] =
	"usage: larder-operator --files DIR --masters LIST --identity DIR [options]\n"
	"       larder-operator --kubernetes URL --lease NS/NAME --holder NAME --masters LIST --identity DIR [options]\n"
	"       larder-operator --kubernetes URL --privileged NS | --uninstall NS/NAME | --swept NS/NAME | --unlabel NS\n"
	"       larder-operator --backup JSON [--keep N] --masters LIST --identity DIR [options]\n"
	"       larder-operator --check FILE...\n"
	"       larder-operator --probe [--run-as UID:GID] [--output text|json] FILE...\n";

static int misuse(const char *why)
{
	(void)fprintf(stderr, "larder-operator: %s; see larder-operator --help\n", why);
	return 2;
}

/* Neither may be root's: that would prove nothing. */
static const char *parse_run_as(const struct daemon_option *o, char *text)
{
	struct doctor_options *probe = o->to;
	unsigned uid, gid;
	char end;

	if (sscanf(text, "%u:%u%c", &uid, &gid, &end) != 2 || !uid || !gid)
		return "must be UID:GID, and neither may be 0";
	probe->uid = (uid_t)uid;
	probe->gid = (gid_t)gid;
	return NULL;
}

static int serve(const struct operator_config *c)
{
	struct err err = {0};
	CLEANUP(fd_close) int end = process_become_server();

	rpc_init();
	int r = c->lease ? controller_run(c, end, &err) : operator_run(c, end, &err);
	rpc_done();
	if (r != 0)
		log_write(LOG_ERROR, "exiting after a fatal error", LOG_STR("error", err_words(&err, r)),
			  NULL);
	return r != 0;
}

static int run_backup(const struct operator_config *c, const char *source, uint64_t keep)
{
	struct err err = {0};

	if (!c->masters || !c->identity)
		return misuse("--backup needs --masters and --identity");
	rpc_init();
	int r = backup_run(c, source, keep, &err);
	rpc_done();
	if (r != 0)
		log_write(LOG_ERROR, "the backup failed", LOG_STR("error", err_words(&err, r)), NULL);
	return r != 0;
}

static int run_browser(const struct operator_config *c, uint16_t port)
{
	struct err err = {0};

	if (!c->kubernetes.server || !c->identity)
		return misuse("--browser needs --kubernetes and --identity");
	CLEANUP(fd_close) int end = process_become_server();
	int r = browser_run(c, port, end, &err);
	if (r != 0)
		log_write(LOG_ERROR, "exiting after a fatal error", LOG_STR("error", err_words(&err, r)),
			  NULL);
	return r != 0;
}

/* A job of the chart, about the object of that @name. */
typedef int hook_fn(const struct kube_config *kubernetes, const char *name, struct err *err);

static int run_hook(hook_fn *hook, const struct kube_config *kubernetes, const char *name, const char *guard)
{
	struct err err = {0};
	int r = guard ? controller_is_uninstalling(kubernetes, guard, &err) : 1;

	if (!r)
		(void)puts("Helm is not uninstalling this release; nothing to do");
	if (r > 0)
		r = hook(kubernetes, name, &err);
	(void)fflush(stdout);
	if (r)
		(void)fprintf(stderr, "larder-operator: %s\n", err_words(&err, r));
	return r != 0;
}

/* NULL, or what is wrong with the words of an operator that serves. */
static const char *mistake_in(const struct operator_config *c)
{
	if (!c->dir == !c->lease || !c->masters || !c->identity)
		return "--masters, --identity and one of --files and --lease are required, without positional "
		       "arguments";
	if (c->kubernetes.account && !c->kubernetes.server)
		return "--account needs --kubernetes";
	if (c->lease && (!c->kubernetes.server || !c->holder || c->ready || !c->desks != !c->token))
		return "--lease needs --kubernetes and --holder, --certify and --token both or neither, and no --ready";
	if (c->dir && (c->holder || c->lease_s || c->desks || c->token || c->authorities || c->metrics ||
		       c->adds_masters || c->lends_identity))
		return "controller options require --lease and cannot be used with --files";
	return NULL;
}

struct words {
	struct operator_config config;
	const char *masters[MASTERS_KNOWN_MAX + 1];
	const char *desks[MASTERS_KNOWN_MAX + 1];
	const char *hooked, *guard, *backup;
	uint64_t keep, browser_port;
	hook_fn *hook;
	enum log_level level;
	struct doctor_options probe;
	size_t label_count;
	bool check, try, json;
};

enum { HOOK_ENLARGE, HOOK_PRIVILEGED, HOOK_UNLABEL, HOOK_UNINSTALL, HOOK_SWEPT };

static const char *parse_hook(const struct daemon_option *o, char *name)
{
	static hook_fn *const hooks[] = {[HOOK_ENLARGE] = controller_enlarge_claims,
					 [HOOK_PRIVILEGED] = controller_allow_privilege,
					 [HOOK_UNLABEL] = controller_end_privilege,
					 [HOOK_UNINSTALL] = controller_uninstall,
					 [HOOK_SWEPT] = controller_await_sweep};
	struct words *w = o->to;

	w->hook = hooks[o->id];
	w->hooked = name;
	return NULL;
}

static const char *parse_masters(const struct daemon_option *o, char *list)
{
	return masters_split(list, o->to) ? "must be 1 to 32 comma-separated addresses" : NULL;
}

static const char *parse_label(const struct daemon_option *o, char *label)
{
	struct words *w = o->to;

	if (w->label_count < CHECK_LABELS_MAX)
		w->probe.input.labels[w->label_count++] = label;
	return NULL;
}

static struct words words = {.level = LOG_INFO, .keep = 48};

static const struct daemon_option options[] = {
	{"files", "DIR",
	 "watch DIR for *.yaml, *.yml and *.json files with Datasets, Secrets and CacheQuotas",
	 .text = &words.config.dir},
	{"ready", "FILE", "create FILE once the masters have the contents of --files",
	 .text = &words.config.ready},
	{"nodes", "N", "with --files or --check: the number of nodes, which limits write.replicas",
	 .number = &words.config.nodes, .min = 0, .max = UINT32_MAX, .rule = "must be a number"},
	{"same-identity", NULL,
	 "all nodes have the same identity at the stores, so they share what they read with it",
	 .flag = &words.config.same_identity},
	{"discard-pending", NULL,
	 "with --files: delete Datasets even if they have tags, Scratch files or pending writes",
	 .flag = &words.config.discards_pending},
	{"masters", "LIST", "comma-separated master addresses: HOST:PORT or unix:/path",
	 .parse = parse_masters, .to = words.masters},
	{"identity", "DIR", "directory with the operator's tls.crt, tls.key and ca.crt",
	 .text = &words.config.identity},
	{"kubernetes", "URL",
	 "API server: https://HOST[:PORT], or pod; with --files, used for Secrets that no file has",
	 .text = &words.config.kubernetes.server},
	{"account", "DIR", "directory with the service account's token and ca.crt (default: the pod's)",
	 .text = &words.config.kubernetes.account},
	DAEMON_LOG_OPTIONS(&words.json, &words.level),
	{.help = "as a Kubernetes controller:"},
	{"lease", "NS/NAME", "Lease for leader election; created if missing", .text = &words.config.lease},
	{"holder", "NAME", "unique name of this operator in the Lease", .text = &words.config.holder},
	{"lease-seconds", "N", "Lease duration, 12 to 3600 (default: 30)", .number = &words.config.lease_s,
	 .min = LEASE_MIN_S, .max = LEASE_MAX_S, .rule = "must be 12 to 3600"},
	{"certify", "LIST", "addresses at which the masters issue the certificate for --identity",
	 .parse = parse_masters, .to = words.desks},
	{"token", "FILE", "with --certify: the pod's token for the audience larder",
	 .text = &words.config.token},
	{"trust", "FILE", "with --certify: the CA certificates", .text = &words.config.authorities},
	{"add-masters", NULL, "add the n-th address of --masters to the Raft group as master n",
	 .flag = &words.config.adds_masters},
	{"node-identity", NULL, "let sources without credentials use the nodes' identity",
	 .flag = &words.config.lends_identity},
	{"metrics", "ADDR:PORT", "serve /metrics, /healthz and /readyz", .text = &words.config.metrics},
	{"drain-guard", "JSON", "template of the pods that make kubectl drain wait for written data",
	 .text = &words.config.drain_guard},
	{"source-pod", "JSON", "template of the pods that mount the claims of pvc sources",
	 .text = &words.config.source_pod},
	{"tolerate", "LIST", "comma-separated keys of taints with which a node still gets locality labels",
	 .text = &words.config.tolerated_taints},
	{"s3-endpoint", "URL", "issue access keys for the S3 gateway at this URL",
	 .text = &words.config.s3_endpoint},
	{"s3-namespaces", "LIST", "comma-separated namespaces that get one",
	 .text = &words.config.s3_namespaces},
	{"s3-self-service", NULL, "namespaces with a RoleBinding larder-s3 get one too",
	 .flag = &words.config.s3_self_service},
	{"s3-generate-certificate", NULL,
	 "create the gateway's certificate, and give those namespaces its authority",
	 .flag = &words.config.s3_generates_certificate},
	{"snapshots", "JSON", "keep the Dataset larder-snapshots, with this item of spec.snapshots",
	 .text = &words.config.snapshots},
	{"watch-backups", NULL, "export the outcome of the CronJob larder-backup as metrics",
	 .flag = &words.config.watches_backups},
	{"claim-pool", NULL, "scale the StatefulSet larder-pool, after its members have drained",
	 .flag = &words.config.has_pool},
	{"no-driver", NULL, "there is no CSI driver, so create no claims for Datasets",
	 .flag = &words.config.lacks_driver},
	{.help = "beside a node, with --kubernetes and --identity:"},
	{"browser", "PORT", "run ls and similar commands for users who prove their namespace with a token",
	 .number = &words.browser_port, .min = 1, .max = UINT16_MAX, .rule = "must be a port"},
	{.help = "as a backup job:"},
	{"backup", "JSON", "store a backup of the masters in this source, written as in a Dataset",
	 .text = &words.backup},
	{"keep", "N", "delete all but the newest N backups of the same masters (default: 48)",
	 .number = &words.keep, .min = 1, .max = UINT32_MAX, .rule = "must be a positive number"},
	{.help = "as a Helm hook:"},
	{"enlarge", "NS/SIZE", "raise the masters' claims to this size", .parse = parse_hook, .to = &words,
	 .id = HOOK_ENLARGE},
	{"privileged", "NS", "label the namespace as privileged for Pod Security, unless it has a level",
	 .parse = parse_hook, .to = &words, .id = HOOK_PRIVILEGED},
	{"unlabel", "NS", "remove that label", .parse = parse_hook, .to = &words, .id = HOOK_UNLABEL},
	{"uninstall", "NS/NAME",
	 "delete all Datasets, this CA Secret and the masters' claims, unless they are in use",
	 .parse = parse_hook, .to = &words, .id = HOOK_UNINSTALL},
	{"swept", "NS/NAME,...", "enable these clean-up DaemonSets and wait until they are ready",
	 .parse = parse_hook, .to = &words, .id = HOOK_SWEPT},
	{"if-uninstalling", "NS/RELEASE/JOB", "do nothing unless Helm runs this Job to uninstall the release",
	 .text = &words.guard},
	{.help = "to examine files:"},
	{"check", NULL, "validate the files", .flag = &words.check},
	{"standalone", NULL, "with --check: a Secret that no file has is an error",
	 .flag = &words.probe.input.standalone},
	{"label", "NAME", "what messages call the next FILE (repeatable)", .parse = parse_label,
	 .to = &words},
	{"probe", NULL, "test each source in the files, step by step", .flag = &words.try},
	{"list", "NS/NAME", "with --probe: only list the sources of this Dataset, and print only failures",
	 .text = &words.probe.listed},
	{"run-as", "UID:GID", "user to probe as", .parse = parse_run_as, .to = &words.probe},
	{"output", "text|json", "with --probe: output format (default: text)",
	 .is_second = &words.probe.json},
};

int main(int argc, char **argv)
{
	struct daemon_usage usage = {.program = "larder-operator",
				     .synopsis = synopsis,
				     .options = options,
				     .count = LENGTH(options)};
	struct words *w = &words;

	enum daemon_parsed parsed = daemon_options_parse(&usage, argc, argv);
	if (parsed)
		return parsed == DAEMON_ANSWERED ? 0 : 2;
	log_setup("larder-operator", w->level, w->json);
	w->config.masters = w->masters[0] ? w->masters : NULL;
	w->config.desks = w->desks[0] ? w->desks : NULL;
	w->probe.input.nodes = w->config.nodes;
	w->probe.input.paths = (const char *const *)usage.operands;
	w->probe.input.count = (size_t)usage.operand_count;
	if (w->try && w->probe.input.count)
		return doctor_run(&w->probe, stdout, stderr);
	if (w->check && usage.operand_count)
		return check_files(&w->probe.input, stdout, stderr);
	if (w->check || w->try)
		return misuse("--check and --probe need files");
	if (w->backup && !usage.operand_count)
		return run_backup(&w->config, w->backup, w->keep);
	if (w->browser_port && !usage.operand_count)
		return run_browser(&w->config, (uint16_t)w->browser_port);
	if (w->hook && w->config.kubernetes.server && !usage.operand_count)
		return run_hook(w->hook, &w->config.kubernetes, w->hooked, w->guard);
	static const struct operator_config none;
	const char *wrong = mistake_in(usage.operand_count ? &none : &w->config);
	return wrong ? misuse(wrong) : serve(&w->config);
}
