/*
 * larder-operator - reads Datasets, Secrets and CacheQuotas from a folder, or all objects of Larder from Kubernetes, and keeps the
 * masters told of them.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/options.h"
#include "common/base/process.h"
#include "common/base/quantity.h"
#include "common/base/version.h"
#include "common/master/masters.h"
#include "common/rpc/rpc.h"
#include "operator-shim/backup.h"
#include "operator-shim/browser.h"
#include "operator-shim/check.h"
#include "operator-shim/cluster/controller.h"
#include "operator-shim/cluster/lease.h"
#include "operator-shim/doctor.h"
#include "operator-shim/operator.h"

static const char usage[] =
	"usage: larder-operator --files DIR --masters LIST --identity DIR [options]\n"
	"       larder-operator --kubernetes URL --lease NS/NAME --holder NAME --masters LIST --identity DIR [options]\n"
	"       larder-operator --kubernetes URL --privileged NS | --uninstall NS/NAME | --swept NS/NAME | --unlabel NS\n"
	"       larder-operator --backup JSON [--keep N] --masters LIST --identity DIR [options]\n"
	"       larder-operator --check FILE...\n"
	"       larder-operator --probe [--run-as UID:GID] [--output text|json] FILE...\n"
	"  --files DIR          watch DIR for *.yaml, *.yml and *.json files with Datasets, Secrets and CacheQuotas\n"
	"  --ready FILE         create FILE once the masters have the contents of --files\n"
	"  --nodes N            with --files or --check: the number of nodes, which limits write.replicas\n"
	"  --same-identity      all nodes have the same identity at the stores, so they share what they read with it\n"
	"  --discard-pending    with --files: delete Datasets even if they have tags, Scratch files or pending writes\n"
	"  --masters LIST       comma-separated master addresses: HOST:PORT or unix:/path\n"
	"  --identity DIR       directory with the operator's tls.crt, tls.key and ca.crt\n"
	"  --kubernetes URL     API server: https://HOST[:PORT], or pod; with --files, used for Secrets that no file has\n"
	"  --account DIR        directory with the service account's token and ca.crt (default: the pod's)\n"
	"  --log-format FORMAT  text (default) or json\n"
	"  --log-level LEVEL    debug, info (default), warn or error\n"
	"as a Kubernetes controller:\n"
	"  --lease NS/NAME      Lease for leader election; created if missing\n"
	"  --holder NAME        unique name of this operator in the Lease\n"
	"  --lease-seconds N    Lease duration, 12 to 3600 (default: 30)\n"
	"  --certify LIST       addresses at which the masters issue the certificate for --identity\n"
	"  --token FILE         with --certify: the pod's token for the audience larder\n"
	"  --trust FILE         with --certify: the CA certificates\n"
	"  --add-masters        add the n-th address of --masters to the Raft group as master n\n"
	"  --node-identity      let sources without credentials use the nodes' identity\n"
	"  --metrics ADDR:PORT  serve /metrics, /healthz and /readyz\n"
	"  --drain-guard JSON   template of the pods that make kubectl drain wait for written data\n"
	"  --source-pod JSON    template of the pods that mount the claims of pvc sources\n"
	"  --tolerate LIST      comma-separated keys of taints with which a node still gets locality labels\n"
	"  --s3-endpoint URL    issue access keys for the S3 gateway at this URL\n"
	"  --s3-namespaces LIST comma-separated namespaces that get one\n"
	"  --s3-self-service    namespaces with a RoleBinding larder-s3 get one too\n"
	"  --s3-generate-certificate  create the gateway's certificate, and give those namespaces its authority\n"
	"  --snapshots JSON     keep the Dataset larder-snapshots, with this item of spec.snapshots\n"
	"  --watch-backups      export the outcome of the CronJob larder-backup as metrics\n"
	"  --claim-pool         scale the StatefulSet larder-pool, after its members have drained\n"
	"  --no-driver          there is no CSI driver, so create no claims for Datasets\n";
static const char usage_of_jobs[] =
	"beside a node, with --kubernetes and --identity:\n"
	"  --browser PORT       run ls and similar commands for users who prove their namespace with a token\n"
	"as a backup job:\n"
	"  --backup JSON        store a backup of the masters in this source, written as in a Dataset\n"
	"  --keep N             delete all but the newest N backups of the same masters (default: 48)\n"
	"as a Helm hook:\n"
	"  --enlarge NS/SIZE    raise the masters' claims to this size\n"
	"  --privileged NS      label the namespace as privileged for Pod Security, unless it has a level\n"
	"  --unlabel NS         remove that label\n"
	"  --uninstall NS/NAME  delete all Datasets, this CA Secret and the masters' claims, unless they are in use\n"
	"  --swept NS/NAME,...  enable these clean-up DaemonSets and wait until they are ready\n"
	"  --if-uninstalling NS/RELEASE/JOB  do nothing unless Helm runs this Job to uninstall the release\n"
	"to examine files:\n"
	"  --check              validate the files\n"
	"  --standalone         with --check: a Secret that no file has is an error\n"
	"  --label NAME         what messages call the next FILE (repeatable)\n"
	"  --probe              test each source in the files, step by step\n"
	"  --run-as UID:GID     user to probe as\n";

static int misuse(const char *why, const char *what)
{
	(void)fprintf(stderr, "larder-operator: %s%s\n%s", why, what, usage);
	return 2;
}

/* Neither may be root's: that would prove nothing. */
static bool parse_run_as(const char *text, struct doctor_options *ret)
{
	unsigned uid, gid;
	char end;

	if (sscanf(text, "%u:%u%c", &uid, &gid, &end) != 2 || !uid || !gid)
		return false;
	ret->uid = (uid_t)uid;
	ret->gid = (gid_t)gid;
	return true;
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
		return misuse("--backup needs --masters and --identity", "");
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
		return misuse("--browser needs --kubernetes and --identity", "");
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
	const char *format, *hooked, *guard, *backup;
	uint64_t keep, browser_port;
	hook_fn *hook;
	enum log_level level;
	struct doctor_options probe;
	size_t label_count;
	bool check, try;
};

static hook_fn *hook_of(int option)
{
	switch (option) {
	case 'P':
		return controller_allow_privilege;
	case 'N':
		return controller_end_privilege;
	case 'U':
		return controller_uninstall;
	case 'X':
		return controller_enlarge_claims;
	default:
		return controller_await_sweep;
	}
}

/* As take(), for the options that it does not know. */
static int take_more(struct words *w, int c, char *value)
{
	switch (c) {
	case 'B':
		w->backup = value;
		return -1;
	case 'K':
		return number_parse(value, UINT32_MAX, &w->keep) != 0 || !w->keep
			       ? misuse("--keep takes a positive number, not ", value)
			       : -1;
	case 'w':
		w->config.watches_backups = true;
		return -1;
	case '1':
		w->config.has_pool = true;
		return -1;
	case '2':
		w->config.lacks_driver = true;
		return -1;
	case 'J':
		w->config.source_pod = value;
		return -1;
	case 'Q':
		w->config.tolerated_taints = value;
		return -1;
	case 'b':
		return number_parse(value, UINT16_MAX, &w->browser_port) != 0 || !w->browser_port
			       ? misuse("--browser takes a port, not ", value)
			       : -1;
	case '3':
		w->config.s3_generates_certificate = true;
		return -1;
	case '4':
		w->config.snapshots = value;
		return -1;
	case 'Y':
		w->config.s3_self_service = true;
		return -1;
	default:
		(void)fputs(usage, stderr);
		return 2;
	}
}

/* Takes option @c. -1: go on; else the exit status. */
static int take(struct words *w, int c, char *value)
{
	switch (c) {
	case 'f':
		w->config.dir = value;
		break;
	case 'm':
		if (masters_split(value, w->masters) != 0)
			return misuse("--masters takes 1 to 32 comma-separated addresses", "");
		w->config.masters = w->masters;
		break;
	case 'i':
		w->config.identity = value;
		break;
	case 'C':
		if (masters_split(value, w->desks) != 0)
			return misuse("--certify takes 1 to 32 comma-separated addresses", "");
		w->config.desks = w->desks;
		break;
	case 'l':
		w->config.lease = value;
		break;
	case 'H':
		w->config.holder = value;
		break;
	case 's':
		if (number_parse(value, LEASE_MAX_S, &w->config.lease_s) != 0 ||
		    w->config.lease_s < LEASE_MIN_S)
			return misuse("--lease-seconds takes 12 to 3600, not ", value);
		break;
	case 'O':
		if (number_parse(value, UINT32_MAX, &w->config.nodes) != 0)
			return misuse("--nodes takes a number, not ", value);
		w->probe.input.nodes = w->config.nodes;
		break;
	case 'D':
		w->config.discards_pending = true;
		break;
	case 'g':
		w->config.drain_guard = value;
		break;
	case 't':
		w->config.token = value;
		break;
	case 'T':
		w->config.authorities = value;
		break;
	case 'M':
		w->config.metrics = value;
		break;
	case 'E':
		w->config.s3_endpoint = value;
		break;
	case 'W':
		w->config.s3_namespaces = value;
		break;
	case 'Z':
		w->config.same_identity = true;
		break;
	case 'I':
		w->config.lends_identity = true;
		break;
	case 'A':
		w->config.adds_masters = true;
		break;
	case 'P':
	case 'N':
	case 'U':
	case 'S':
	case 'X':
		w->hook = hook_of(c);
		w->hooked = value;
		break;
	case 'G':
		w->guard = value;
		break;
	case 'r':
		w->config.ready = value;
		break;
	case 'k':
		w->config.kubernetes.server = value;
		break;
	case 'a':
		w->config.kubernetes.account = value;
		break;
	case 'F':
		w->format = value;
		break;
	case 'L':
		if (log_level_parse(value, &w->level) != 0)
			return misuse("--log-level takes debug, info, warn or error, not ", value);
		break;
	case 'n':
		if (w->label_count < CHECK_LABELS_MAX)
			w->probe.input.labels[w->label_count++] = value;
		break;
	case 'e':
		w->probe.input.standalone = true;
		break;
	case 'c':
		w->check = true;
		break;
	case 'p':
		w->try = true;
		break;
	case 'u':
		if (!parse_run_as(value, &w->probe))
			return misuse("--run-as takes UID:GID, not ", value);
		break;
	case 'o':
		w->probe.json = strcmp(value, "json") == 0;
		if (!w->probe.json && strcmp(value, "text") != 0)
			return misuse("--output takes text or json, not ", value);
		break;
	case 'h':
		(void)printf("%s%s", usage, usage_of_jobs);
		return 0;
	case 'V':
		(void)version_print("larder-operator", false);
		return 0;
	default:
		return take_more(w, c, value);
	}
	return -1;
}

static const struct option_spec options[] = {
	{'f', 0, "files", "DIR", NULL},
	{'m', 0, "masters", "LIST", NULL},
	{'i', 0, "identity", "DIR", NULL},
	{'k', 0, "kubernetes", "URL", NULL},
	{'a', 0, "account", "DIR", NULL},
	{'l', 0, "lease", "NS/NAME", NULL},
	{'H', 0, "holder", "NAME", NULL},
	{'s', 0, "lease-seconds", "N", NULL},
	{'C', 0, "certify", "LIST", NULL},
	{'t', 0, "token", "FILE", NULL},
	{'T', 0, "trust", "FILE", NULL},
	{'M', 0, "metrics", "ADDR:PORT", NULL},
	{'A', 0, "add-masters", NULL, NULL},
	{'P', 0, "privileged", "NS", NULL},
	{'U', 0, "uninstall", "NS/NAME", NULL},
	{'S', 0, "swept", "NS/NAME", NULL},
	{'r', 0, "ready", "FILE", NULL},
	{'F', 0, "log-format", "FORMAT", NULL},
	{'L', 0, "log-level", "LEVEL", NULL},
	{'c', 0, "check", NULL, NULL},
	{'p', 0, "probe", NULL, NULL},
	{'u', 0, "run-as", "UID:GID", NULL},
	{'o', 0, "output", "text|json", NULL},
	{'h', 0, "help", NULL, NULL},
	{'V', 0, "version", NULL, NULL},
	{'I', 0, "node-identity", NULL, NULL},
	{'Z', 0, "same-identity", NULL, NULL},
	{'N', 0, "unlabel", "NS", NULL},
	{'G', 0, "if-uninstalling", "NS/RELEASE/JOB", NULL},
	{'n', 0, "label", "NAME", NULL},
	{'e', 0, "standalone", NULL, NULL},
	{'E', 0, "s3-endpoint", "URL", NULL},
	{'W', 0, "s3-namespaces", "LIST", NULL},
	{'O', 0, "nodes", "N", NULL},
	{'D', 0, "discard-pending", NULL, NULL},
	{'g', 0, "drain-guard", "JSON", NULL},
	{'B', 0, "backup", "JSON", NULL},
	{'K', 0, "keep", "N", NULL},
	{'w', 0, "watch-backups", NULL, NULL},
	{'1', 0, "claim-pool", NULL, NULL},
	{'2', 0, "no-driver", NULL, NULL},
	{'X', 0, "enlarge", "NS/SIZE", NULL},
	{'J', 0, "source-pod", "JSON", NULL},
	{'Q', 0, "tolerate", "LIST", NULL},
	{'b', 0, "browser", "PORT", NULL},
	{'Y', 0, "s3-self-service", NULL, NULL},
	{'3', 0, "s3-generate-certificate", NULL, NULL},
	{'4', 0, "snapshots", "JSON", NULL},
};

int main(int argc, char **argv)
{
	struct options args = options_over(options, LENGTH(options), argc, argv);
	struct words w = {.format = "text", .level = LOG_INFO, .keep = 48};

	for (int c; (c = options_scan(&args, "larder-operator")) != OPTIONS_END;) {
		int status = take(&w, c, args.value);
		if (status >= 0)
			return status;
	}
	if (strcmp(w.format, "text") != 0 && strcmp(w.format, "json") != 0)
		return misuse("--log-format takes text or json, not ", w.format);
	log_setup("larder-operator", w.level, strcmp(w.format, "json") == 0);
	w.probe.input.paths = (const char *const *)args.operands;
	w.probe.input.count = (size_t)args.operand_count;
	if (w.try && w.probe.input.count)
		return doctor_run(&w.probe, stdout, stderr);
	if (w.check && args.operand_count)
		return check_files(&w.probe.input, stdout, stderr);
	if (w.check || w.try)
		return misuse("--check and --probe need files", "");
	if (w.backup && !args.operand_count)
		return run_backup(&w.config, w.backup, w.keep);
	if (w.browser_port && !args.operand_count)
		return run_browser(&w.config, (uint16_t)w.browser_port);
	if (w.hook && w.config.kubernetes.server && !args.operand_count)
		return run_hook(w.hook, &w.config.kubernetes, w.hooked, w.guard);
	static const struct operator_config none;
	const char *wrong = mistake_in(args.operand_count ? &none : &w.config);
	return wrong ? misuse(wrong, "") : serve(&w.config);
}
