#include "cli/host/tcp_owner.h"

#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

union address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

/* As /proc/net/tcp and tcp6 print it. */
static void format(const union address *a, char out[48])
{
	const uint32_t *words = a->v6.sin6_addr.s6_addr32;

	if (a->any.sa_family == AF_INET)
		(void)snprintf(out, 48, "%08X:%04X", a->v4.sin_addr.s_addr, (unsigned)ntohs(a->v4.sin_port));
	else
		(void)snprintf(out, 48, "%08X%08X%08X%08X:%04X", words[0], words[1], words[2], words[3],
			       (unsigned)ntohs(a->v6.sin6_port));
}

bool tcp_peer_is(int fd, uid_t uid)
{
	union address own = {.v6 = {0}}, peer = {.v6 = {0}};
	char server[48], client[48], local[48], remote[48], line[256];
	bool found = false;
	unsigned owner = 0;

	if (getsockname(fd, &own.any, &(socklen_t){sizeof own}) < 0 ||
	    getpeername(fd, &peer.any, &(socklen_t){sizeof peer}) < 0)
		return false;
	format(&own, server);
	format(&peer, client);
	FILE *table = fopen(own.any.sa_family == AF_INET ? "/proc/net/tcp" : "/proc/net/tcp6", "re");
	if (!table)
		return false;
	while (!found && fgets(line, sizeof line, table))
		found = sscanf(line, "%*s %47s %47s %*s %*s %*s %*s %u", local, remote, &owner) == 3 &&
			strcmp(local, client) == 0 && strcmp(remote, server) == 0;
	(void)fclose(table);
	return found && owner == uid;
}
