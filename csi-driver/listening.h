/*
 * listening - a socket for one client: the folder it lies in decides who can reach it, and the peer's uid is checked too.
 */
#ifndef CSI_DRIVER_LISTENING_H
#define CSI_DRIVER_LISTENING_H

#include <sys/types.h>

#include "common/base/attr.h"

/* Listens at @path (SEQPACKET, close-on-exec, non-blocking) in the place of whoever did before; the socket is given to @uid.
 * Returns the descriptor or -errno. */
MUST_CHECK int listen_for(const char *path, uid_t uid, gid_t gid);

/* Whether the peer of @fd is @uid, or root, who could be anyway. */
bool peer_is(int fd, uid_t uid);

#endif
