/*
 * larder-csi - the CSI driver: on each node, and as the controller beside Kubernetes' provisioner.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/options.h"
#include "common/base/process.h"
#include "common/base/version.h"
#include "common/rpc/rpc.h"
#include "csi-driver/csi/driver.h"
#include "csi-driver/handover.h"

static const char usage[] =
	"usage: larder-csi --endpoint PATH [options]\n"
	"       larder-csi --endpoint PATH --node-name NAME --mounter SOCKET --node ADDRESS --state DIR --mounts DIR [options]\n"
	"       larder-csi --handover OWN OTHER\n"
	"  --endpoint PATH         CSI socket; without the node options, only the controller service runs\n"
	"  --node-name NAME        name of this Kubernetes node\n"
	"  --mounter SOCKET        socket of larder-mounter, the same that larder-node uses\n"
	"  --node ADDRESS          address of larder-node: unix:/path\n"
	"  --state DIR             directory for volume records; a reboot should clear it\n"
	"  --mounts DIR            directory of the FUSE mounts that are bind-mounted into pods\n"
	"  --registration PATH     socket to create in the kubelet's plugins_registry\n"
	"  --keeper SOCKET         also hold the mounts' file descriptors, like larder-keeper\n"
	"  --inline allow|refuse   whether pods may have inline volumes (default: allow)\n"
	"  --snapshots ADDRESS     serve snapshots and clones through the larder-node at unix:/path\n"
	"  --kubernetes URL        API server that has their volumes: https://HOST[:PORT], or pod\n"
	"  --account DIR           directory with its token and ca.crt (default: the pod's service account)\n"
	"  --handover OWN OTHER    preStop hook: wait until the process at socket OTHER holds all mounts of OWN\n"
	"  --metrics ADDR:PORT     serve /metrics, /healthz and /readyz\n"
	"  --log-format text|json  log format (default: text)\n"
	"  --log-level LEVEL       debug, info, warn or error (default: info)\n"
	"  --version, --help\n";

static bool is_whole(const struct driver_config *c)
{
	int given = !!c->node_name + !!c->mounter + !!c->node + !!c->state + !!c->mounts;

	return c->endpoint && (given == 5 || (!given && !c->registration && !c->keeper));
}

static int serve(const struct driver_config *c)
{
	CLEANUP(fd_close) int end = process_become_server();
	struct err err = {0};

	rpc_init();
	int r = driver_run(c, end, &err);
	rpc_done();
	if (r)
		log_write(LOG_ERROR, "exiting after a fatal error", LOG_STR("error", err_words(&err, r)),
			  NULL);
	return r != 0;
}

int main(int argc, char **argv)
{
	struct driver_config c = {0};
	const char *format = "text", *level_name = "info", *inline_volumes = "allow";
	const char **const values[] = {&c.endpoint,
				       &c.node_name,
				       &c.mounter,
				       &c.node,
				       &c.state,
				       &c.mounts,
				       &c.registration,
				       &c.keeper,
				       &c.metrics,
				       &format,
				       &level_name,
				       &inline_volumes,
				       &c.snapshots,
				       &c.kubernetes.server,
				       &c.kubernetes.account};
	static const struct option_spec options[] = {
		{1, 0, "endpoint", "PATH", NULL},      {2, 0, "node-name", "NAME", NULL},
		{3, 0, "mounter", "SOCKET", NULL},     {4, 0, "node", "ADDRESS", NULL},
		{5, 0, "state", "DIR", NULL},          {6, 0, "mounts", "DIR", NULL},
		{7, 0, "registration", "PATH", NULL},  {8, 0, "keeper", "SOCKET", NULL},
		{9, 0, "metrics", "ADDR:PORT", NULL},  {10, 0, "log-format", "text|json", NULL},
		{11, 0, "log-level", "LEVEL", NULL},   {12, 0, "inline", "allow|refuse", NULL},
		{13, 0, "snapshots", "ADDRESS", NULL}, {14, 0, "kubernetes", "URL", NULL},
		{15, 0, "account", "DIR", NULL},       {'h', 0, "help", NULL, NULL},
		{'v', 0, "version", NULL, NULL},
	};
	struct options args = options_over(options, LENGTH(options), argc, argv);
	enum log_level level = LOG_INFO;
	int o;

	if (argc == 4 && strcmp(argv[1], "--handover") == 0)
		return handover_main(argv[2], argv[3]);
	while ((o = options_scan(&args, "larder-csi")) != OPTIONS_END && o <= (int)LENGTH(values))
		*values[o - 1] = args.value;
	if (o == 'h' || o == 'v')
		return (o == 'h' ? fputs(usage, stdout) : version_print("larder-csi", false)) < 0;
	bool json = strcmp(format, "json") == 0;
	c.refuses_inline = strcmp(inline_volumes, "refuse") == 0;
	if (o != OPTIONS_END || (!c.refuses_inline && strcmp(inline_volumes, "allow") != 0) ||
	    args.operand_count || !is_whole(&c) || log_level_parse(level_name, &level) != 0 ||
	    (!json && strcmp(format, "text") != 0)) {
		(void)fputs(usage, stderr);
		return 2;
	}
	log_setup("larder-csi", level, json);
	return serve(&c);
}
