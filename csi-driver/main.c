/*
 * larder-csi - the CSI driver: on each node, and as the controller beside Kubernetes' provisioner.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/daemon_options.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/process.h"
#include "common/rpc/rpc.h"
#include "csi-driver/csi/driver.h"
#include "csi-driver/handover.h"

static const char synopsis[] =
	"usage: larder-csi --endpoint PATH [options]\n"
	"       larder-csi --endpoint PATH --node-name NAME --mounter SOCKET --node ADDRESS --state DIR --mounts DIR [options]\n"
	"       larder-csi --handover OWN OTHER\n";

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
	enum log_level level = LOG_INFO;
	bool json = false;
	const struct daemon_option options[] = {
		{"endpoint", "PATH", "CSI socket; without the node options, only the controller service runs",
		 .text = &c.endpoint},
		{"node-name", "NAME", "name of this Kubernetes node", .text = &c.node_name},
		{"mounter", "SOCKET", "socket of larder-mounter, the same that larder-node uses",
		 .text = &c.mounter},
		{"node", "ADDRESS", "address of larder-node: unix:/path", .text = &c.node},
		{"state", "DIR", "directory for volume records; a reboot should clear it", .text = &c.state},
		{"mounts", "DIR", "directory of the FUSE mounts that are bind-mounted into pods",
		 .text = &c.mounts},
		{"registration", "PATH", "socket to create in the kubelet's plugins_registry",
		 .text = &c.registration},
		{"keeper", "SOCKET", "also hold the mounts' file descriptors, like larder-keeper",
		 .text = &c.keeper},
		{"inline", "allow|refuse", "whether pods may have inline volumes (default: allow)",
		 .is_second = &c.refuses_inline},
		{"snapshots", "ADDRESS", "serve snapshots and clones through the larder-node at unix:/path",
		 .text = &c.snapshots},
		{"kubernetes", "URL", "API server that has their volumes: https://HOST[:PORT], or pod",
		 .text = &c.kubernetes.server},
		{"account", "DIR", "directory with its token and ca.crt (default: the pod's service account)",
		 .text = &c.kubernetes.account},
		{"handover", "OWN OTHER",
		 .help = "preStop hook: wait until the process at socket OTHER holds all mounts of OWN"},
		{"metrics", "ADDR:PORT", "serve /metrics, /healthz and /readyz", .text = &c.metrics},
		DAEMON_LOG_OPTIONS(&json, &level),
	};
	struct daemon_usage usage = {
		.program = "larder-csi", .synopsis = synopsis, .options = options, .count = LENGTH(options)};

	if (argc == 4 && strcmp(argv[1], "--handover") == 0)
		return handover_main(argv[2], argv[3]);
	enum daemon_parsed parsed = daemon_options_parse(&usage, argc, argv);
	if (parsed)
		return parsed == DAEMON_ANSWERED ? 0 : 2;
	if (usage.operand_count || !is_whole(&c))
		return daemon_misuse(&usage);
	log_setup("larder-csi", level, json);
	return serve(&c);
}
