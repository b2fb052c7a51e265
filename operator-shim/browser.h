/*
 * browser - runs a few larder commands for users who may not exec in Larder's namespace (docs/design/kubernetes.md).
 *
 * The plugin reaches it through the API server's proxy, which does not say who is calling. So each request has a token of a service
 * account, and may name only datasets of that account's namespace. The response is one line with the command's exit status, and
 * then its output or its error.
 */
#ifndef OPERATOR_SHIM_BROWSER_H
#define OPERATOR_SHIM_BROWSER_H

#include <stdint.h>

#include "operator-shim/operator.h"

/* Serves HTTPS on all addresses until @end_fd becomes readable. It keeps its certificate in c->identity.
 * 0, or -errno with a message. */
MUST_CHECK int browser_run(const struct operator_config *c, uint16_t port, int end_fd, struct err *err);

#endif
