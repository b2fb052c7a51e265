#include "common/base/version.h"

#include <errno.h>
#include <stdio.h>

/* mk/commit.sh generates the definition. Only shipped programs link it, so a new commit relinks no test. */
extern const char larder_commit[] __attribute__((weak));

int version_print(const char *program, bool json)
{
	const char *commit = larder_commit ? larder_commit : "";
	int n = 0;

	if (json && *commit)
		n = printf("{\"version\": \"" LARDER_VERSION "\", \"commit\": \"%s\"}\n", commit);
	else if (json)
		n = puts("{\"version\": \"" LARDER_VERSION "\"}");
	else if (*commit)
		n = printf("%s " LARDER_VERSION " (commit %s)\n", program, commit);
	else
		n = printf("%s " LARDER_VERSION "\n", program);
	return n < 0 ? -EIO : 0;
}
