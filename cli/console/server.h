/*
 * server - the web console's HTTP server: three static files and two JSON documents, all read-only.
 */
#ifndef CLI_CONSOLE_SERVER_H
#define CLI_CONSOLE_SERVER_H

#include <sys/types.h>

#include "cli/console/source.h"
#include "common/access_keys.h"

/* All of it is borrowed. */
struct console_config {
	const char *address;
	const char *keys; /* file of access keys, read for each request; NULL: no login, and loopback only */
	const char *tls_cert, *tls_key; /* files; NULL: plain HTTP */
	struct access_key scope;        /* the most that is shown, whatever the login; zeroed: all */
	/* Without keys, only root, this process's user and the one who ran sudo may connect, and those whom this accepts.
	 * May be NULL. */
	bool (*admits)(const void *ctx, uid_t user);
	const void *admits_ctx;
	struct console_source source;
};

/* Checks @c, binds its address and prints the URL. Returns the socket, which the caller owns, or -errno with a message. */
MUST_CHECK int console_listen(const struct console_config *c, struct err *err);

/* Serves on @listen_fd, which it takes. Returns only if it cannot start: -errno with a message. */
MUST_CHECK int console_serve(const struct console_config *c, int listen_fd, struct err *err);

#endif
