/*
 * How a word may go on: words.c knows those of the table, and the names of objects are asked of the cluster.
 */
#include <string.h>

#include "cli/kubectl/plugin.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define PATIENCE_NS (3 * NS_PER_S) /* of somebody who has pressed Tab */

/* The last line, as in Cobra, the library of kubectl. */
enum { THEN_FILES = 0, THEN_NOTHING = 4 };

/* Whatever goes wrong, nothing is offered and nothing is asked: the terminal is the shell's. */
static void offer_names(const struct words *w, const char *what, const char *begun)
{
	bool of_config = strcmp(what, "contexts") == 0;
	const struct kubectl_call call = {
		.namespace_ = w->namespace_,
		.args = {of_config ? "config" : "get", of_config ? "get-contexts" : what, "--output=name"},
		.input = "",
		.quiet = true,
		.timeout_ns = PATIENCE_NS};
	CLEANUP(free_str) char *names = NULL;

	if (kubectl_text(w, &call, &names, NULL) != 0)
		return;
	for (char *rest = names, *name; (name = strsep(&rest, "\n")) != NULL;) {
		const char *slash = of_config ? NULL : strchr(name, '/');
		if (name[0] && (of_config || slash))
			words_offer(stdout, begun, slash ? slash + 1 : name, NULL);
	}
}

int plugin_complete(int argc, char **argv)
{
	struct words w;
	const char *begun, *what = words_complete(argc, argv, stdout, &w, &begun);
	bool files = strcmp(what, "files") == 0;

	if (what[0] && !files)
		offer_names(&w, what, begun);
	(void)printf(":%d\n", files ? THEN_FILES : THEN_NOTHING);
	return EXIT_GOOD;
}
