/*
 * larder-keeper - holds what mounts need to live on (csi-driver/keeper.h).
 */
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/base/daemon_options.h"
#include "common/base/log.h"
#include "csi-driver/keeper.h"

static const char synopsis[] = "usage: larder-keeper --socket PATH [options]\n";

int main(int argc, char **argv)
{
	const char *socket = NULL;
	enum log_level level = LOG_INFO;
	bool json = false;
	const struct daemon_option options[] = {
		{"socket", "PATH", "socket to listen on, for a client with the same uid", .text = &socket},
		DAEMON_LOG_OPTIONS(&json, &level),
	};
	struct daemon_usage usage = {.program = "larder-keeper",
				     .synopsis = synopsis,
				     .options = options,
				     .count = LENGTH(options)};
	struct rlimit files;

	enum daemon_parsed parsed = daemon_options_parse(&usage, argc, argv);
	if (parsed)
		return parsed == DAEMON_ANSWERED ? 0 : 2;
	if (!socket || usage.operand_count)
		return daemon_misuse(&usage);
	log_setup("larder-keeper", level, json);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files); /* it keeps fewer mounts without it */
	}
	(void)prctl(PR_SET_DUMPABLE, 0); /* another process of this uid cannot take it over */
	return keeper_run(socket, getuid(), getgid()) ? 1 : 0;
}
