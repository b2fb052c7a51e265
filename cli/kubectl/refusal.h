/*
 * refusal - what kubectl has written when it failed, as a code and one sentence; and the errors of larder in a pod.
 *
 * It has no other way to tell why than its words. Those that are not known here are passed on as they are.
 */
#ifndef CLI_KUBECTL_REFUSAL_H
#define CLI_KUBECTL_REFUSAL_H

#include <errno.h>
#include <stdio.h>

#include "common/base/err.h"

#define REFUSAL_SHOWN (-EREMOTEIO) /* the command in a pod has failed, and its error was shown already */

/* Of its standard error @said and its @exit_status, which is not 0; the sentence may have control characters. Returns -EACCES: a
 * right is missing; -ENOENT: no such object; -ENOPKG: no such kind; -EREMOTE: the command that it ran in a pod has failed;
 * -ENOEXEC: there is no kubectl; -EIO. */
MUST_CHECK int refusal_read(const char *said, int exit_status, struct err *err);

/* Whether @said shows that kubectl has run a command in a pod, and that command has failed. */
bool refusal_is_remote(const char *said);

/* Shows @len bytes of the standard error of kubectl or of larder in a pod. larder's messages and commands become the plugin's. */
void refusal_show(FILE *out, const char *said, size_t len);

/* Shows the standard error @said of a larder that has failed, except for its first @shown bytes. Returns -EREMOTE if the caller is
 * left to print the error, which is then one line, or else REFUSAL_SHOWN. @err has the error's first line in both cases. */
MUST_CHECK int refusal_relay(FILE *out, const char *said, size_t shown, struct err *err);

#endif
