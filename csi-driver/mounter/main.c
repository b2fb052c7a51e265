/*
 * larder-mounter - the only privileged program. See csi-driver/mounter.h for what it does for whom.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/base/daemon_options.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "csi-driver/handover.h"
#include "common/base/staged_data.h"
#include "csi-driver/mounter/state.h"

#define RETIRE_POLL_S 5u
#define CSI_EXIT_S    3 /* if larder-csi terminates too, it needs the mounter to remove its sockets */

static const char synopsis[] =
	"usage: larder-mounter --client SOCKET:UID[:GID] --mount-root DIR [options]\n"
	"       larder-mounter --wipe UID DIR... | --retire UID DIR... | --handover OWN OTHER | --idle | --hold\n";

#define BAD_PATH "must be an absolute path without . or .., and there is a limit on their number"

enum { IS_SHAPE = 1, IS_DRAM };

static const char *add_client(const struct daemon_option *o, char *text)
{
	struct mounter *m = o->to;
	char *end = text + strcspn(text, ":");
	unsigned long ids[2] = {0}, count = 0;

	for (; *end == ':' && count < 2; count++) {
		*end = 0;
		ids[count] = strtoul(end + 1, &end, 10);
	}
	if (!count || *end || end[-1] == 0 || ids[0] > UINT32_MAX || ids[1] > UINT32_MAX ||
	    m->client_count == MOUNTER_CLIENTS_MAX)
		return "must be SOCKET:UID[:GID], and there is a limit on their number";
	m->clients[m->client_count++] = (struct client){.socket = text,
							.uid = (uid_t)ids[0],
							.gid = (gid_t)ids[count - 1],
							.listener = -1,
							.state_fd = -1};
	return NULL;
}

static const char *add_root(const struct daemon_option *o, char *path)
{
	struct roots *roots = o->to;
	bool is_shape = o->id == IS_SHAPE;
	static char tops[MOUNTER_ROOTS_MAX][MOUNTER_PATH_MAX]; /* of shapes: what stands before the first * */

	if (roots->count == MOUNTER_ROOTS_MAX || !path_is_clean(path, MOUNTER_PATH_MAX))
		return BAD_PATH;
	const char *any = is_shape ? strstr(path, "/*") : NULL;
	if (any)
		memcpy(tops[roots->count], path, (size_t)(any - path));
	roots->shapes[roots->count] = is_shape ? path : NULL;
	roots->paths[roots->count] = any ? tops[roots->count] : path;
	roots->count++;
	return NULL;
}

static const char *add_tier(const struct daemon_option *o, char *path)
{
	struct mounter *m = o->to;

	if (!path_is_clean(path, MOUNTER_PATH_MAX))
		return BAD_PATH;
	m->tiers[m->tier_count++] = (struct tier){.path = path, .dram = o->id == IS_DRAM};
	return NULL;
}

/* The folders that a kubelet makes for a pod are root's. */
static const char *make_folder(const struct daemon_option *o, char *path)
{
	const struct mounter *m = o->to;
	const struct client *c = m->client_count ? &m->clients[m->client_count - 1] : &(struct client){0};

	if ((mkdir(path, 0700) == 0 || errno == EEXIST) && lchown(path, c->uid, c->gid) == 0)
		return NULL;
	return strerrordesc_np(errno);
}

/* 0 after an error message. */
static uid_t parse_wipe_uid(const char *text)
{
	char *end;
	unsigned long uid = strtoul(text, &end, 10);

	if (!*end && uid && uid < UINT32_MAX)
		return (uid_t)uid;
	(void)fprintf(stderr, "larder-mounter: --wipe needs a non-root uid, not \"%s\"\n", text);
	return 0;
}

static int wipe_all(const char *uid, char **folders, bool force)
{
	uid_t client = parse_wipe_uid(uid);
	bool failed = false;

	if (!client)
		return 2;
	for (; *folders; folders++) {
		bool is_good = path_is_clean(*folders, MOUNTER_PATH_MAX) && (*folders)[1];
		if (!is_good)
			(void)fprintf(
				stderr,
				"larder-mounter: --wipe takes clean, absolute paths below /, not \"%s\"\n",
				*folders);
		failed = !is_good || wipe(*folders, client, force) != 0 || failed;
	}
	return failed;
}

/* Nobody named these directories, so one that a node could not have used is left alone, with the mounts in it. */
static int wipe_disks(const char *uid, const char *pattern)
{
	struct mounter_disk disks[MOUNTER_DISKS_MAX];
	uid_t client = parse_wipe_uid(uid);
	bool failed = false;

	if (!client)
		return 2;
	for (size_t i = 0, count = disks_matching(pattern, disks); i < count; i++) {
		char folder[sizeof disks->path + sizeof "/larder"];
		struct stat st;

		(void)snprintf(folder, sizeof folder, "%.255s/larder", disks[i].path);
		if (lstat(folder, &st) == 0 && (!S_ISDIR(st.st_mode) || st.st_uid != client))
			continue;
		failed = wipe(folder, client, false) != 0 || failed;
	}
	return failed;
}

static int serve(int argc, char **argv)
{
	static struct session sessions[MOUNTER_SESSIONS_MAX];
	CLEANUP(mem_free) void *tiers = mem_calloc((size_t)argc + MOUNTER_DISKS_MAX, sizeof(struct tier));
	struct mounter m = {
		.sessions = sessions, .tiers = tiers, .mounts.list = getenv(MOUNTER_POINTS_VARIABLE)};
	enum log_level level = LOG_INFO;
	struct rlimit files;
	bool json = false;
	const struct daemon_option options[] = {
		{"client", "SOCKET:UID[:GID]",
		 "serve this user on a socket in a directory that only it can enter (repeatable)",
		 .parse = add_client, .to = &m},
		{"mount-root", "DIR", "allow mounts at or below DIR (repeatable)", .parse = add_root,
		 .to = &m.mounts},
		{"place", "PATH",
		 "allow a bind mount or socket at exactly PATH; * matches one name (repeatable)",
		 .parse = add_root, .to = &m.mounts, .id = IS_SHAPE},
		{"folder", "DIR", "create DIR, owned by the preceding --client or else by root (repeatable)",
		 .parse = make_folder, .to = &m},
		{"tier", "DIR", "allow DIR as a disk tier (repeatable)", .parse = add_tier, .to = &m},
		{"local-disks", "PATTERN",
		 "list the machine's disks, and allow those mounted at PATTERN as tiers",
		 .text = &m.local_disks},
		{"dram", "DIR", "mount point for the tmpfs of the DRAM tier", .parse = add_tier, .to = &m,
		 .id = IS_DRAM},
		{"file-root", "DIR", "allow file sources at or below DIR (repeatable)", .parse = add_root,
		 .to = &m.files},
		{"pods", "DIR", "the kubelet's directory of pods; with --pod-logs, allows pvc sources",
		 .text = &m.pods},
		{"pod-logs", "DIR", "the kubelet's directory of pod logs", .text = &m.pod_logs},
		{"claim-users", "LIST", "users that pvc.readAs may name: NAMESPACE=FIRST[-LAST],...",
		 .text = &m.claim_users},
		{"claim-groups", "LIST", "the same for groups", .text = &m.claim_groups},
		{"wipe", "UID DIR...",
		 .help = "unmount Larder's mounts in each DIR, and empty it if UID owns it"},
		{"wipe-disks", "UID PATTERN",
		 .help = "--wipe the subdirectory larder of each disk of --local-disks"},
		{"force-wipe", "UID DIR...", .help = "--wipe, even if DIR has writes that are not uploaded"},
		{"idle", NULL, .help = "wait for SIGTERM, because a DaemonSet's containers must not exit"},
		{"hold", NULL, .help = "wait for a second SIGTERM, so that a drain waits for this pod"},
		{"retire", "UID DIR...", .help = "--wipe each DIR once it has no written data, then --idle"},
		{"handover", "OWN OTHER",
		 .help = "preStop hook: wait until the process at socket OTHER holds all mounts of OWN"},
		DAEMON_LOG_OPTIONS(&json, &level),
	};
	struct daemon_usage usage = {.program = "larder-mounter",
				     .synopsis = synopsis,
				     .options = options,
				     .count = LENGTH(options)};

	if (!tiers) {
		(void)fputs("larder-mounter: out of memory\n", stderr);
		return 1;
	}
	enum daemon_parsed parsed = daemon_options_parse(&usage, argc, argv);
	if (parsed == DAEMON_ANSWERED)
		return 0;
	if (parsed || usage.operand_count || !m.client_count || !m.mounts.count)
		return daemon_misuse(&usage);
	log_setup("larder-mounter", level, json);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files); /* fewer sessions fit without it, no harm else */
	}
	return server_run(&m) ? 1 : 0;
}

/* An exit status, or -1 if @folder is still needed. */
static int retire(const char *uid, char *folder)
{
	CLEANUP(fd_close) int fd = open(folder, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	/* A node locks the directory that it stages new data in. */
	if ((fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) || has_staged_data(folder))
		return -1;
	return wipe_all(uid, (char *[]){folder, NULL}, false);
}

static void exit_now(UNUSED int number)
{
	_exit(0);
}

/* Wipes each of @folders, if any, once the node has moved its written data away, and waits. A failed wipe is only
 * logged, or the pod would never be ready. */
static int idle(const char *uid, char **folders)
{
	(void)signal(SIGTERM, exit_now); /* process 1 has no default handler */
	for (bool waits = uid != NULL; waits; (void)sleep(waits ? RETIRE_POLL_S : 0)) {
		waits = false;
		for (char **at = folders; *at; at++) {
			int status = **at ? retire(uid, *at) : 0;
			if (status == 2)
				return status;
			waits = waits || status < 0;
			if (status >= 0)
				**at = 0;
		}
	}
	return pause() < 0;
}

/* The first SIGTERM is the eviction. The container runtime sends no other, but a machine that shuts down does. */
static int hold(void)
{
	sigset_t set;
	int number;

	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGTERM);
	int r = sigprocmask(SIG_BLOCK, &set, NULL);
	for (int count = 0; !r && count < 2; count++)
		r = sigwait(&set, &number);
	return r != 0;
}

int main(int argc, char **argv)
{
	if (argc > 3 && strcmp(argv[1], "--wipe") == 0)
		return wipe_all(argv[2], argv + 3, false);
	if (argc == 4 && strcmp(argv[1], "--wipe-disks") == 0)
		return wipe_disks(argv[2], argv[3]);
	if (argc > 3 && strcmp(argv[1], "--force-wipe") == 0)
		return wipe_all(argv[2], argv + 3, true);
	if (argc == 2 && strcmp(argv[1], "--idle") == 0)
		return idle(NULL, NULL);
	if (argc == 2 && strcmp(argv[1], "--hold") == 0)
		return hold();
	if (argc > 3 && strcmp(argv[1], "--retire") == 0)
		return idle(argv[2], argv + 3);
	if (argc == 4 && strcmp(argv[1], "--handover") == 0) {
		(void)sleep(CSI_EXIT_S);
		return handover_main(argv[2], argv[3]);
	}
	return serve(argc, argv);
}
