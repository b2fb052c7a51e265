/*
 * larder-keeper - holds what mounts need to live on (csi-driver/keeper.h).
 */
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/options.h"
#include "common/base/version.h"
#include "csi-driver/keeper.h"

static const char usage[] = "usage: larder-keeper --socket PATH [options]\n"
			    "  --socket PATH           socket to listen on, for a client with the same uid\n"
			    "  --log-format text|json  log format (default: text)\n"
			    "  --log-level LEVEL       debug, info, warn or error (default: info)\n"
			    "  --version, --help\n";

int main(int argc, char **argv)
{
	static const struct option_spec options[] = {
		{'s', 0, "socket", "PATH", NULL},     {'f', 0, "log-format", "text|json", NULL},
		{'L', 0, "log-level", "LEVEL", NULL}, {'h', 0, "help", NULL, NULL},
		{'v', 0, "version", NULL, NULL},
	};
	struct options args = options_over(options, LENGTH(options), argc, argv);
	const char *socket = NULL;
	enum log_level level = LOG_INFO;
	struct rlimit files;
	bool json = false, good = true;

	for (int c; (c = options_scan(&args, "larder-keeper")) != OPTIONS_END;) {
		if (c == 'h' || c == 'v')
			return (c == 'h' ? fputs(usage, stdout) : version_print("larder-keeper", false)) < 0;
		if (c == 's')
			socket = args.value;
		else if (c == 'f')
			json = strcmp(args.value, "json") == 0;
		else
			good = good && c == 'L' && log_level_parse(args.value, &level) == 0;
	}
	if (!good || !socket || args.operand_count) {
		(void)fputs(usage, stderr);
		return 2;
	}
	log_setup("larder-keeper", level, json);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files); /* it keeps fewer mounts without it */
	}
	(void)prctl(PR_SET_DUMPABLE, 0); /* another process of this uid cannot take it over */
	return keeper_run(socket, getuid(), getgid()) ? 1 : 0;
}
