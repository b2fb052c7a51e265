/*
 * kubectl-larder - `kubectl larder`: the datasets of a cluster, by its objects and with the rights of the person.
 *
 * Under the name kubectl_complete-larder it completes words, as kubectl asks of its plug-ins.
 */
#include <errno.h>
#include <signal.h>
#include <string.h>

#include "cli/kubectl/plugin.h"
#include "common/base/clock.h"
#include "common/base/version.h"

static int run(int argc, char **argv)
{
	static int (*const commands[])(const struct words *) = {
#define X(name, ...) plugin_##name,
		PLUGIN_COMMANDS(X)
#undef X
	};
	static char dashed[] = "--help";
	struct words w;
	struct err err = {0};

	if (argc > 1 && strcmp(argv[1], "help") == 0)
		argv[1] = dashed;
	int r = words_read(argc, argv, clock_wall_ns(), &w, &err);
	if (r)
		return plugin_fail(EXIT_USAGE, &err, r);
	if (w.given[WORD_HELP])
		words_help(w.verb, stdout);
	else if (w.given[WORD_VERSION])
		(void)version_print("kubectl-larder", w.json);
	else
		return commands[w.verb](&w);
	return EXIT_GOOD;
}

int main(int argc, char **argv)
{
	struct err err = {0};

	(void)signal(SIGCHLD,
		     SIG_DFL); /* ignored by whoever started us, the status of kubectl would be lost */
	int status = strcmp(program_invocation_short_name, "kubectl_complete-larder") == 0
			     ? plugin_complete(argc, argv)
			     : run(argc, argv);
	if (fflush(stdout) != 0 || ferror(stdout))
		return plugin_fail(EXIT_FAILED, &err, err_set(&err, -EIO, "the output could not be written"));
	return status;
}
