/*
 * browser - runs a larder command through the Service larder-browser, for users who may not exec in Larder's namespace.
 */
#ifndef CLI_KUBECTL_BROWSER_H
#define CLI_KUBECTL_BROWSER_H

#include "cli/kubectl/kubectl.h"
#include "cli/kubectl/target.h"

/* Runs @args (NULL-ended), which are about @t, as its tenant. @home is Larder's namespace. 0 with the output in *ret, which
 * the caller frees; -EREMOTE with the command's error; errors of kubectl_text(). */
MUST_CHECK int browser_ask(const struct words *w, const char *home, const struct target *t,
			   const char *const *args, char **ret, struct err *err);

#endif
