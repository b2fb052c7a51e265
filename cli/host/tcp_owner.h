/*
 * tcp_owner - which user made a TCP connection over loopback.
 */
#ifndef CLI_HOST_TCP_OWNER_H
#define CLI_HOST_TCP_OWNER_H

#include <stdbool.h>
#include <sys/types.h>

/* Whether the other end of the connected socket @fd belongs to @uid, which is not root. False also if the kernel does not say. */
bool tcp_peer_is(int fd, uid_t uid);

#endif
