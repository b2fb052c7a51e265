/*
 * loopback - the second address of a server in a pod, by which kubectl port-forward reaches it.
 */
#ifndef COMMON_MONITOR_LOOPBACK_H
#define COMMON_MONITOR_LOOPBACK_H

#include <netinet/in.h>

/* Whether @address is that of the variable POD_IP, which the chart sets. If so, @ret is 127.0.0.1 with its port. */
bool loopback_of_pod(const struct sockaddr_storage *address, struct sockaddr_in *ret);

#endif
