/*
 * tcp_owner - which user made a TCP connection over loopback.
 */
#ifndef CLI_HOST_TCP_OWNER_H
#define CLI_HOST_TCP_OWNER_H

#include <sys/types.h>

/* Finds the owner of the other end of the connected socket @fd. False if the kernel does not say. */
bool tcp_peer_owner(int fd, uid_t *ret);

#endif
