/*
 * refusal - what kubectl has written when it failed, as a code and one sentence. Pure.
 *
 * It has no other way to tell why than its words. Those that are not known here are passed on as they are.
 */
#ifndef CLI_KUBECTL_REFUSAL_H
#define CLI_KUBECTL_REFUSAL_H

#include "common/base/err.h"

/* Of its standard error @said and its @exit_status, which is not 0; the sentence may have control characters. Returns -EACCES: a
 * right is missing; -ENOENT: no such object; -ENOPKG: no such kind; -EREMOTE: the command that it ran in a pod has failed;
 * -ENOEXEC: there is no kubectl; -EIO. */
MUST_CHECK int refusal_read(const char *said, int exit_status, struct err *err);

#endif
