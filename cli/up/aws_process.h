/*
 * aws_process - gets keys from a program that an AWS profile needs. It runs as the user who called sudo, never on a node.
 */
#ifndef CLI_UP_AWS_PROCESS_H
#define CLI_UP_AWS_PROCESS_H

#include "common/source/s3/aws_text.h"

/* Runs the shell command @command, with @profile as $1, for at most a minute. 0 with *ret owned by the caller, or -errno with a
 * message. */
MUST_CHECK int aws_process_run(const char *command, const char *profile, struct aws_keys *ret,
			       struct err *err);

#endif
