/*
 * larder-master - one of the masters, which agree on what a cluster serves.
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>

#include "common/base/fd.h"
#include "common/rpc.h"
#include "metadata/backup/command.h"
#include "metadata/ca/command.h"
#include "metadata/master/master.h"

/* A descriptor that tells SIGTERM and SIGINT; they are blocked before any thread is made. */
static int end_signals(void)
{
	sigset_t set;

	(void)signal(SIGPIPE, SIG_IGN); /* a master that goes away while it is written to */
	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGTERM);
	(void)sigaddset(&set, SIGINT);
	(void)sigprocmask(SIG_BLOCK, &set, NULL);
	return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

static void limit(void)
{
	struct rlimit files, no_core = {0, 0};

	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files); /* fewer nodes fit without it, no harm else */
	}
	(void)setrlimit(RLIMIT_CORE, &no_core); /* keys must not land on a disk */
	(void)prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
}

int main(int argc, char **argv)
{
	struct master_config config;
	struct err err = {0};

	if (argc > 1 && strcmp(argv[1], "ca") == 0) {
		limit();
		return ca_command(argc - 1, argv + 1);
	}
	if (argc > 1 && backup_is_command(argv[1]))
		return backup_command(argc - 1, argv + 1);
	int r = master_config_parse(argc, argv, &config);
	if (r)
		return r == 1 ? 0 : 2;
	log_setup("larder-master", config.level, config.json);
	limit();
	CLEANUP(fd_close) int end = end_signals();
	rpc_init_serving();
	r = master_run(&config, end, &err);
	rpc_done();
	if (r)
		log_write(LOG_ERROR, "cannot go on", LOG_STR("error", err_words(&err, r)), NULL);
	return r != 0;
}
