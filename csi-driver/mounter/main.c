/*
 * larder-mounter - the only privileged program (design 5). See csi-driver/mounter.h for what it does for whom.
 */
#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "common/base/log.h"
#include "common/base/mem.h"
#include "csi-driver/mounter/state.h"

static const char usage[] =
	"usage: larder-mounter --client SOCKET:UID[:GID] --mount-root DIR [options]\n"
	"  --client SOCKET:UID[:GID]  serve that uid on a socket in a directory that only it can enter (repeatable)\n"
	"  --mount-root DIR           mounts are made at or below DIR only (repeatable)\n"
	"  --tier DIR                 DIR may be opened as a disk tier (repeatable)\n"
	"  --dram DIR                 DIR is where the tmpfs of the DRAM tier is mounted\n"
	"  --file-root DIR            roots of file sources lie at or below DIR (repeatable)\n"
	"  --log-format text|json     form of the log on standard error (text)\n"
	"  --log-level LEVEL          debug, info, warn, error (info)\n"
	"  --version, --help\n";

/* 0 or -EINVAL, as of the next two. */
static int add_client(struct mounter *m, char *text)
{
	char *end = text + strcspn(text, ":");
	unsigned long ids[2] = {0}, count = 0;

	for (; *end == ':' && count < 2; count++) {
		*end = 0;
		ids[count] = strtoul(end + 1, &end, 10);
	}
	if (!count || *end || end[-1] == 0 || ids[0] > UINT32_MAX || ids[1] > UINT32_MAX ||
	    m->client_count == MOUNTER_CLIENTS_MAX)
		return -EINVAL;
	m->clients[m->client_count++] = (struct client){.socket = text,
							.uid = (uid_t)ids[0],
							.gid = (gid_t)ids[count - 1],
							.listener = -1,
							.state_fd = -1};
	return 0;
}

static int add_root(struct roots *roots, const char *path)
{
	if (roots->count == MOUNTER_ROOTS_MAX || !path_is_clean(path, MOUNTER_PATH_MAX))
		return -EINVAL;
	roots->paths[roots->count++] = path;
	return 0;
}

static int add_tier(struct mounter *m, const char *path, bool dram)
{
	if (!path_is_clean(path, MOUNTER_PATH_MAX))
		return -EINVAL;
	m->tiers[m->tier_count++] = (struct tier){.path = path, .dram = dram};
	return 0;
}

/* 0 go on, 1 done (help), -EINVAL. */
static int parse(struct mounter *m, int argc, char **argv, bool *json, enum log_level *level)
{
	static const struct option options[] = {
		{"client", required_argument, NULL, 'c'},    {"mount-root", required_argument, NULL, 'm'},
		{"tier", required_argument, NULL, 't'},      {"dram", required_argument, NULL, 'd'},
		{"file-root", required_argument, NULL, 'f'}, {"log-format", required_argument, NULL, 'l'},
		{"log-level", required_argument, NULL, 'L'}, {"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'v'},         {0}};
	int r = 0;

	for (int c; !r && (c = getopt_long(argc, argv, "", options, NULL)) != -1;) {
		if (c == 'c')
			r = add_client(m, optarg);
		else if (c == 'm')
			r = add_root(&m->mounts, optarg);
		else if (c == 'f')
			r = add_root(&m->files, optarg);
		else if (c == 't' || c == 'd')
			r = add_tier(m, optarg, c == 'd');
		else if (c == 'l')
			*json = strcmp(optarg, "json") == 0;
		else if (c == 'L')
			r = log_level_parse(optarg, level);
		else if (c == 'h')
			r = fputs(usage, stdout) < 0 ? -EIO : 1;
		else if (c == 'v')
			r = puts("larder-mounter " LARDER_VERSION) < 0 ? -EIO : 1;
		else
			return -EINVAL;
		if (r == -EINVAL)
			(void)fprintf(
				stderr,
				"larder-mounter: \"%s\" is not a good value here; paths are absolute and clean\n",
				optarg);
	}
	return r;
}

int main(int argc, char **argv)
{
	static struct session sessions[MOUNTER_SESSIONS_MAX];
	CLEANUP(mem_free) void *tiers = mem_calloc((size_t)argc, sizeof(struct tier));
	struct mounter m = {.sessions = sessions, .tiers = tiers};
	enum log_level level = LOG_INFO;
	struct rlimit files;
	bool json = false;

	if (!tiers) {
		(void)fputs("larder-mounter: out of memory\n", stderr);
		return 1;
	}
	int r = parse(&m, argc, argv, &json, &level);
	if (r > 0)
		return 0;
	if (r < 0 || optind != argc || !m.client_count || !m.mounts.count) {
		(void)fputs(usage, stderr);
		return 2;
	}
	log_setup("larder-mounter", level, json);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files); /* fewer sessions fit without it, no harm else */
	}
	return server_run(&m) ? 1 : 0;
}
