/*
 * browser - runs a larder command through the Service larder-browser, for users who may not exec in Larder's namespace.
 */
#ifndef CLI_KUBECTL_BROWSER_H
#define CLI_KUBECTL_BROWSER_H

#include "cli/kubectl/kubectl.h"
#include "cli/kubectl/target.h"

/* Runs @args (NULL-ended), which are about @t, as its tenant. @home is Larder's namespace. Shows the command's standard
 * error. 0; errors of refusal_relay() and kubectl_text(). The caller frees the output in *ret, which a command that
 * has failed may have too. */
MUST_CHECK int browser_ask(const struct words *w, const char *home, const struct target *t,
			   const char *const *args, char **ret, struct err *err);

/* The part of browser_ask() that reads the @response. The command's standard error goes to @errors. */
MUST_CHECK int browser_read_response(const char *response, FILE *errors, char **ret, struct err *err);

#endif
