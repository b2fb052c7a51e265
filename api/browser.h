/*
 * browser - what the kubectl plugin and larder-browser agree on.
 */
#ifndef API_BROWSER_H
#define API_BROWSER_H

#include <string.h>

#define BROWSER_RUN_S      60
#define BROWSER_LONG_RUN_S 660

/* How long the browser lets `larder COMMAND` run. Copies, and commands that end by themselves, get longer. */
static inline int browser_run_seconds(const char *command)
{
	static const char *const lasting[] = {"cp",      "doctor",   "flush",   "load",
					      "profile", "snapshot", "undelete"};

	for (size_t i = 0; i < sizeof lasting / sizeof *lasting; i++)
		if (strcmp(command, lasting[i]) == 0)
			return BROWSER_LONG_RUN_S;
	return BROWSER_RUN_S;
}

#endif
