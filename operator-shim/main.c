/*
 * larder-operator - reads Datasets, Secrets and CacheQuotas from a folder and keeps the masters told of them.
 */
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/master/masters.h"
#include "common/rpc.h"
#include "operator-shim/check.h"
#include "operator-shim/doctor.h"
#include "operator-shim/operator.h"

static const char usage[] =
	"usage: larder-operator --files DIR --masters LIST --identity DIR [options]\n"
	"       larder-operator --check FILE...\n"
	"       larder-operator --probe [--run-as UID:GID] [--output text|json] FILE...\n"
	"  --files DIR      folder of *.yaml, *.yml and *.json with Datasets, Secrets and CacheQuotas; watched\n"
	"  --masters LIST   one or more of them, by commas: HOST:PORT or unix:/path\n"
	"  --identity DIR   tls.crt, tls.key and ca.crt of an operator\n"
	"  --kubernetes URL the API server, https://HOST[:PORT]: has the Secrets that no file has\n"
	"  --account DIR    with it: token and ca.crt of the operator's service account (those of its pod)\n"
	"  --ready FILE     is made when the masters have been told what the files say\n"
	"  --check          only say whether the files are right\n"
	"  --probe          try each source of the files, step by step\n"
	"  --run-as UID:GID whom to be meanwhile\n"
	"  --log-format     text (default) or json\n"
	"  --log-level      debug, info (default), warn or error\n";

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
	sigset_t set;

	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGTERM);
	(void)sigaddset(&set, SIGINT);
	(void)sigprocmask(SIG_BLOCK, &set, NULL); /* before any thread is made */
	rpc_init();
	int r = operator_run(c, &err);
	rpc_done();
	if (r != 0)
		log_write(LOG_ERROR, "cannot go on", LOG_STR("error", err_words(&err, r)), NULL);
	return r != 0;
}

struct words {
	struct operator_config config;
	const char *masters[MASTERS_KNOWN_MAX + 1];
	const char *format;
	enum log_level level;
	struct doctor_options probe;
	bool check, try;
};

/* Takes option @c. -1: go on; else the exit status. */
static int take(struct words *w, int c)
{
	switch (c) {
	case 'f':
		w->config.dir = optarg;
		break;
	case 'm':
		if (masters_split(optarg, w->masters) != 0)
			return misuse("--masters takes 1 to 32 addresses, by commas", "");
		w->config.masters = w->masters;
		break;
	case 'i':
		w->config.identity = optarg;
		break;
	case 'r':
		w->config.ready = optarg;
		break;
	case 'k':
		w->config.kubernetes.server = optarg;
		break;
	case 'a':
		w->config.kubernetes.account = optarg;
		break;
	case 'F':
		w->format = optarg;
		break;
	case 'L':
		if (log_level_parse(optarg, &w->level) != 0)
			return misuse("--log-level takes debug, info, warn or error, not ", optarg);
		break;
	case 'c':
		w->check = true;
		break;
	case 'p':
		w->try = true;
		break;
	case 'u':
		if (!parse_run_as(optarg, &w->probe))
			return misuse("--run-as takes UID:GID, not ", optarg);
		break;
	case 'o':
		w->probe.json = strcmp(optarg, "json") == 0;
		if (!w->probe.json && strcmp(optarg, "text") != 0)
			return misuse("--output takes text or json, not ", optarg);
		break;
	case 'h':
		(void)fputs(usage, stdout);
		return 0;
	case 'V':
		(void)puts("larder-operator " LARDER_VERSION);
		return 0;
	default:
		(void)fputs(usage, stderr);
		return 2;
	}
	return -1;
}

int main(int argc, char **argv)
{
	static const struct option options[] = {
		{"files", required_argument, NULL, 'f'},
		{"masters", required_argument, NULL, 'm'},
		{"identity", required_argument, NULL, 'i'},
		{"kubernetes", required_argument, NULL, 'k'},
		{"account", required_argument, NULL, 'a'},
		{"ready", required_argument, NULL, 'r'},
		{"log-format", required_argument, NULL, 'F'},
		{"log-level", required_argument, NULL, 'L'},
		{"check", no_argument, NULL, 'c'},
		{"probe", no_argument, NULL, 'p'},
		{"run-as", required_argument, NULL, 'u'},
		{"output", required_argument, NULL, 'o'},
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0},
	};
	struct words w = {.format = "text", .level = LOG_INFO};

	for (int c; (c = getopt_long(argc, argv, "", options, NULL)) != -1;) {
		int status = take(&w, c);
		if (status >= 0)
			return status;
	}
	if (strcmp(w.format, "text") != 0 && strcmp(w.format, "json") != 0)
		return misuse("--log-format takes text or json, not ", w.format);
	log_setup("larder-operator", w.level, strcmp(w.format, "json") == 0);
	w.probe.paths = (const char *const *)&argv[optind];
	w.probe.path_count = (size_t)(argc - optind);
	if (w.try && w.probe.path_count)
		return doctor_run(&w.probe, stdout, stderr);
	if (w.check && optind < argc)
		return check_files(w.probe.paths, w.probe.path_count, stdout, stderr);
	if (w.check || w.try || !w.config.dir || !w.config.masters || !w.config.identity || optind < argc)
		return misuse(w.check || w.try
				      ? "--check and --probe need files"
				      : "--files, --masters and --identity are needed, and nothing else",
			      "");
	if (w.config.kubernetes.account && !w.config.kubernetes.server)
		return misuse("--account needs --kubernetes", "");
	return serve(&w.config);
}
