/*
 * resolve - the socket address of "HOST:PORT" or "unix:/path". HOST is a numeric address ("[::1]:7069" for IPv6) or a name, which a
 * thread of its own looks up, since a name server may take seconds to say nothing.
 */
#ifndef COMMON_FRAME_RESOLVE_H
#define COMMON_FRAME_RESOLVE_H

#include <stdint.h>
#include <sys/socket.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/list.h"
#include "common/frame/loop.h"

#define RESOLVE_ADDRESS_MAX 272 /* with its NUL: a name of 253 characters, a port */

struct resolver;

/* One question, in its asker's memory, which stays until done() or resolve_cancel(). */
struct resolve {
	/* On the loop's thread, never from inside resolve_start(). 0 and .to; or a negative code with words. */
	void (*done)(struct resolve *r, int status, const struct err *err);
	uint32_t turn; /* a name may have several addresses: the one of this number, counted round */
	struct sockaddr_storage to;
	socklen_t to_len;
	/* Private from here. */
	struct list node;
	char address[RESOLVE_ADDRESS_MAX];
	int status;
	struct err err;
};

/* Starts the thread. 0 and hands *ret to the caller; -ENOMEM, -EAGAIN. */
MUST_CHECK int resolver_new(struct loop *l, struct resolver **ret);

/* Waits for a look-up that is under way, frees @r (NULL is fine), returns NULL. No question may be open. */
struct resolver *resolver_free(struct resolver *r);
DEFINE_CLEANUP(struct resolver *, resolver_free)

/* Asks for @address; @q must have .done, and must not be asked already. */
void resolve_start(struct resolver *r, struct resolve *q, const char *address);

/* Makes @q ready for its first start; lets go of it, whether it is asked or not. */
void resolve_init(struct resolve *q, void (*done)(struct resolve *r, int status, const struct err *err));
void resolve_cancel(struct resolver *r, struct resolve *q);

/* The path of "unix:/path", borrowed from @address; NULL: it is another kind of address. */
const char *resolve_socket_path(const char *address);

/* At once, for numeric addresses and sockets alone. 0; -EINVAL with words. */
MUST_CHECK int resolve_numeric(const char *address, struct sockaddr_storage *ret, socklen_t *ret_len,
			       struct err *err);

#endif
