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

/* A socket that has been closed has no inode, and is listed as root's. */
static bool find_owner(const char *path, const char *prefix, const char *client, const char *server,
		       uid_t *ret)
{
	char local[48], remote[48], line[256];
	size_t skip = strlen(prefix);
	unsigned long long inode = 0;
	bool found = false;

	FILE *table = fopen(path, "re");
	if (!table)
		return false;
	while (!found && fgets(line, sizeof line, table))
		found = sscanf(line, "%*s %47s %47s %*s %*s %*s %*s %u %*s %llu", local, remote, ret,
			       &inode) == 4 &&
			inode && strncmp(local, prefix, skip) == 0 && strcmp(local + skip, client) == 0 &&
			strncmp(remote, prefix, skip) == 0 && strcmp(remote + skip, server) == 0;
	(void)fclose(table);
	return found;
}

bool tcp_peer_owner(int fd, uid_t *ret)
{
	union address own = {.v6 = {0}}, peer = {.v6 = {0}};
	char server[48], client[48], mapped[32];

	if (getsockname(fd, &own.any, &(socklen_t){sizeof own}) < 0 ||
	    getpeername(fd, &peer.any, &(socklen_t){sizeof peer}) < 0)
		return false;
	format(&own, server);
	format(&peer, client);
	if (own.any.sa_family != AF_INET)
		return find_owner("/proc/net/tcp6", "", client, server, ret);
	/* Java connects from an IPv6 socket even then. */
	(void)snprintf(mapped, sizeof mapped, "%016X%08X", 0u, htonl(0xffff));
	return find_owner("/proc/net/tcp", "", client, server, ret) ||
	       find_owner("/proc/net/tcp6", mapped, client, server, ret);
}
