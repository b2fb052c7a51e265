/*
 * Answers questions about the callers of FUSE requests, whose ids belong to the mounter's PID namespace. A read of /proc can wait
 * for the process in question, so each has a thread to itself.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/lock.h"
#include "csi-driver/mounter/state.h"
#include "csi-driver/mounter/thread_status.h"

#define ANCESTORS_MAX 64u
#define ID_MAP_SIZE   (340 * 33 + 1) /* the most lines that Linux allows */
#define QUERIES_MAX   64             /* of one client at once */

struct query {
	struct client *client;
	int peer;
	uint32_t thread, group; /* no thread: the question is which names are covered */
	bool wants_user, wants_workload;
	const char *pod_logs; /* may be NULL */
	uint64_t inode;       /* not 0: the question is whether the thread holds this file, */
	uint32_t minor;       /* on this device */
	struct mounter_reply reply;
};

static FILE *open_proc(uint32_t thread, const char *name)
{
	char path[64];

	(void)snprintf(path, sizeof path, "/proc/%u/task/%u/%s", thread, thread, name);
	return fopen(path, "re");
}

static int read_status_for_group(uint32_t thread, uint32_t group, struct thread_status *ret)
{
	FILE *file = open_proc(thread, "status");
	char *line = NULL;
	size_t size = 0;

	*ret = (struct thread_status){.group = group};
	if (!file)
		return errno == ENOENT ? -ESRCH : -errno;
	while (getline(&line, &size, file) > 0)
		thread_status_add(ret, line);
	free(line);
	(void)fclose(file);
	return ret->process ? 0 : -ESRCH;
}

static int read_status(uint32_t thread, struct thread_status *ret)
{
	return read_status_for_group(thread, 0, ret);
}

/* 1, 0 or -errno. Only for a thread without memory: another may be in execve(2), under a lock that reading stat needs. */
static int was_killed(uint32_t thread)
{
	char text[2048];
	FILE *file = open_proc(thread, "stat");

	if (!file)
		return errno == ENOENT ? -ESRCH : -errno;
	text[fread(text, 1, sizeof text - 1, file)] = '\0';
	(void)fclose(file);
	return thread_stat_is_killed(text);
}

/* The flags of an exiting thread. Once the first process of a container has ended, the kernel kills all others, but drops that
 * signal for one that is exiting already. A zombie may be a main thread that has left the others running. Nothing shows
 * a kill to the first process itself, or to one that was started from outside. */
static uint64_t flags_from_container(struct thread_status s)
{
	if (!s.is_nested)
		return 0;
	for (unsigned i = 0; i < ANCESTORS_MAX && s.is_nested && !s.is_init; i++) {
		if (read_status(s.parent, &s) != 0)
			return 0; /* it is getting another parent */
		if (s.is_nested && s.is_init)
			return !s.has_memory && (!s.is_zombie || was_killed(s.process) == 1)
				       ? MOUNTER_THREAD_FATAL_SIGNAL
				       : 0;
	}
	return MOUNTER_THREAD_UNKILLABLE;
}

static int describe(uint32_t thread, uint64_t *ret)
{
	struct thread_status status;
	int r = read_status(thread, &status);

	if (r)
		return r;
	int killed = status.has_memory ? 0 : was_killed(thread);
	*ret = status.process | (thread_status_is_fatal(&status) ? MOUNTER_THREAD_FATAL_SIGNAL : 0) |
	       (status.has_memory ? 0 : MOUNTER_THREAD_EXITING | flags_from_container(status)) |
	       (killed > 0 ? MOUNTER_THREAD_KILLED : 0);
	return MIN(killed, 0);
}

/* Closes @file. NULL, as for the id maps of a kernel without user namespaces, leaves @ret as it is. */
static void read_whole(FILE *file, char *ret, size_t size)
{
	if (!file)
		return;
	ret[fread(ret, 1, size - 1, file)] = '\0';
	(void)fclose(file);
}

static bool sees_idmapped_mount(uint32_t thread)
{
	FILE *file = open_proc(thread, "mountinfo");
	char line[8192];
	bool found = false;

	if (!file)
		return false;
	while (!found && fgets(line, sizeof line, file))
		found = strstr(line, ",idmapped ") && strstr(line, " - fuse.larder ");
	(void)fclose(file);
	return found;
}

/* On an id-mapped mount, a thread's uid stands for another one, and nobody may write to a file whose owner is not mapped.
 * A container's mounts are mapped by its own user namespace. Outside of one, the mapping is unknown. */
static int describe_user(uint32_t thread, uint32_t group, struct mounter_reply *ret)
{
	char ours[ID_MAP_SIZE] = "", uids[ID_MAP_SIZE] = "", gids[ID_MAP_SIZE] = "";
	struct thread_status status;
	int r = read_status_for_group(thread, group, &status);

	ret->value = 0;
	if (!r && status.fsuid && sees_idmapped_mount(thread)) {
		read_whole(fopen("/proc/self/uid_map", "re"), ours, sizeof ours);
		read_whole(open_proc(thread, "uid_map"), uids, sizeof uids);
		read_whole(open_proc(thread, "gid_map"), gids, sizeof gids);
		if (strcmp(ours, uids) == 0)
			return 0;
		r = read_status_for_group(thread, thread_map_id(gids, group, false), &status);
		status.fsuid = thread_map_id(uids, status.fsuid, true);
		status.fsgid = thread_map_id(gids, status.fsgid, true);
	}
	if (r)
		return r;
	ret->value = MOUNTER_THREAD_USER | status.fsuid | (status.is_member ? MOUNTER_THREAD_MEMBER : 0);
	ret->gid = status.fsgid;
	return 0;
}

static struct thread_descriptor read_descriptor(int fdinfo_fd, const char *number)
{
	char text[256]; /* the fields come first */
	CLEANUP(fd_close) int fd = openat(fdinfo_fd, number, O_RDONLY | O_CLOEXEC);
	ssize_t len = fd < 0 ? -1 : read(fd, text, sizeof text - 1);

	text[MAX(len, 0)] = '\0';
	return thread_descriptor_parse(text);
}

/* Without AT_STATX_DONT_SYNC, the kernel would ask the mount that is waiting for this answer. */
static bool is_on_device(uint32_t thread, const char *number, uint32_t minor)
{
	char path[64 + NAME_MAX];
	struct statx st;

	(void)snprintf(path, sizeof path, "/proc/%u/task/%u/fd/%s", thread, thread, number);
	return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, 0, &st) == 0 && !st.stx_dev_major &&
	       st.stx_dev_minor == minor;
}

/* The list of descriptors in fdinfo touches no file system, of which one may hang. */
static int describe_descriptors(const struct query *q, uint64_t *ret)
{
	char path[64];
	unsigned seen = 0, held = 0, inheritable = 0;

	(void)snprintf(path, sizeof path, "/proc/%u/task/%u/fdinfo", q->thread, q->thread);
	DIR *dir = opendir(path);
	if (!dir)
		return errno == ENOENT ? -ESRCH : -errno;
	for (const struct dirent *e; seen <= MOUNTER_DESCRIPTORS_MAX && (e = readdir(dir));) {
		if (e->d_name[0] == '.')
			continue;
		const struct thread_descriptor d = read_descriptor(dirfd(dir), e->d_name);
		seen++;
		if (d.inode != q->inode || (d.flags & O_ACCMODE) != O_WRONLY ||
		    !is_on_device(q->thread, e->d_name, q->minor))
			continue;
		held++;
		inheritable += !(d.flags & O_CLOEXEC);
	}
	(void)closedir(dir);
	*ret = held && !inheritable;
	return seen > MOUNTER_DESCRIPTORS_MAX ? -E2BIG : 0;
}

/* The kubelet names a pod's log directory NAMESPACE_POD_UID. */
static bool name_pod(const char *pod_logs, const char *uid, char ret[MOUNTER_PATH_MAX])
{
	DIR *logs = pod_logs ? opendir(pod_logs) : NULL;

	for (const struct dirent *e; logs && !ret[0] && (e = readdir(logs));) {
		const char *pod = strchr(e->d_name, '_'), *end = strrchr(e->d_name, '_');
		if (pod != end && strcmp(end + 1, uid) == 0)
			(void)snprintf(ret, MOUNTER_PATH_MAX, "%.*s/%.*s", (int)(pod - e->d_name), e->d_name,
				       (int)(end - pod - 1), pod + 1);
	}
	if (logs)
		(void)closedir(logs);
	return ret[0];
}

/* Appends the script that @process runs to the name of its program. */
static void add_script(uint32_t process, char ret[MOUNTER_PATH_MAX])
{
	char cmdline[1024];
	FILE *file = thread_is_interpreter(ret + 1) ? open_proc(process, "cmdline") : NULL;

	if (!file)
		return;
	size_t len = fread(cmdline, 1, sizeof cmdline - 1, file);
	cmdline[len] = '\0';
	(void)fclose(file);
	const char *script = thread_script(cmdline, len);
	if (script)
		(void)snprintf(ret + strlen(ret), MOUNTER_PATH_MAX - strlen(ret), " %.36s", script);
}

/* A directory service could hang, so only local users have names. */
static void add_user(uint32_t uid, char ret[MOUNTER_PATH_MAX])
{
	FILE *file = fopen("/etc/passwd", "re");
	struct passwd entry, *found = NULL;
	char line[1024];
	size_t len = strlen(ret);

	while (file && fgetpwent_r(file, &entry, line, sizeof line, &found) == 0 && found->pw_uid != uid)
		found = NULL;
	if (found)
		(void)snprintf(ret + len, MOUNTER_PATH_MAX - len, " (%.24s)", found->pw_name);
	else
		(void)snprintf(ret + len, MOUNTER_PATH_MAX - len, " (uid %u)", uid);
	if (file)
		(void)fclose(file);
}

static int describe_workload(const struct query *q, char ret[MOUNTER_PATH_MAX])
{
	char text[8192] = "", name[CGROUP_NAME_BYTES] = "";
	struct thread_status status;

	ret[0] = 0;
	read_whole(open_proc(q->thread, "cgroup"), text, sizeof text);
	enum cgroup_owner owner = thread_cgroup_owner(text, name);
	if (owner == CGROUP_POD && name_pod(q->pod_logs, name, ret))
		return 0;
	if (owner == CGROUP_SERVICE) {
		(void)snprintf(ret, MOUNTER_PATH_MAX, "/%s", name);
		return 0;
	}
	int r = read_status(q->thread, &status);
	if (r)
		return r;
	read_whole(open_proc(status.process, "comm"), name, sizeof name);
	(void)snprintf(ret, MOUNTER_PATH_MAX, "/%.*s", (int)strcspn(name, "\n"), name);
	add_script(status.process, ret);
	if (status.fsuid != geteuid())
		add_user(status.fsuid, ret);
	return 0;
}

static void query_free(struct query *q)
{
	q->client->queries--;
	(void)fd_close(q->peer);
	free(q);
}

static void answer(struct query *q)
{
	CLEANUP(fd_close) int fd = -1;

	q->reply.status = !q->thread          ? covered_find(q->minor, &fd)
			  : q->inode          ? describe_descriptors(q, &q->reply.value)
			  : q->wants_workload ? describe_workload(q, q->reply.path)
			  : q->wants_user     ? describe_user(q->thread, q->group, &q->reply)
					      : describe(q->thread, &q->reply.value);
	(void)!fd_send(q->peer, &q->reply, sizeof q->reply, &fd, fd >= 0); /* the client may have given up */
	query_free(q);
}

/* One thread stays for the next query, since starting one takes longer than most answers. */
static struct {
	pthread_mutex_t lock;
	pthread_cond_t has_query;
	bool is_waiting;
	struct query *query;
} spare = {.lock = PTHREAD_MUTEX_INITIALIZER, .has_query = PTHREAD_COND_INITIALIZER};

/* NULL at once if another thread is the spare one. */
static struct query *await_query(void)
{
	LOCK_GUARD(&spare.lock);
	if (spare.is_waiting)
		return NULL;
	spare.is_waiting = true;
	while (!spare.query)
		(void)pthread_cond_wait(&spare.has_query, &spare.lock);
	spare.is_waiting = false;
	return TAKE(spare.query);
}

static void *answer_queries(void *first)
{
	for (struct query *q = first; q; q = await_query())
		answer(q);
	return NULL;
}

static int start_answer(struct query *q)
{
	(void)pthread_mutex_lock(&spare.lock);
	bool is_taken = spare.is_waiting && !spare.query;
	if (is_taken)
		spare.query = q;
	(void)pthread_mutex_unlock(&spare.lock);
	return is_taken ? -pthread_cond_signal(&spare.has_query) : thread_start(answer_queries, q);
}

int describe_thread(struct mounter *m, struct exchange *x)
{
	struct client *client = &m->clients[x->client];

	if (!x->request->arg != (x->request->op == MOUNTER_COVERED) || x->request->arg > INT32_MAX)
		return refuse(x, -EINVAL, "not a thread id");
	if (x->request->op == MOUNTER_HOLDS_FILE && !x->request->arg2)
		return refuse(x, -EINVAL, "not an inode number");
	if (client->queries >= QUERIES_MAX)
		return refuse(x, -EBUSY, "too many reads of /proc are in progress");
	struct query *q = malloc(sizeof *q);
	if (!q)
		return -ENOMEM;
	*q = (struct query){client,
			    fcntl(x->peer, F_DUPFD_CLOEXEC, 3),
			    (uint32_t)x->request->arg,
			    (uint32_t)x->request->arg2,
			    x->request->arg2 & MOUNTER_THREAD_USER,
			    x->request->arg2 & MOUNTER_THREAD_WORKLOAD,
			    m->pod_logs,
			    x->request->op == MOUNTER_HOLDS_FILE ? x->request->arg2 : 0,
			    x->session->minor,
			    x->reply};
	client->queries++;
	int r = q->peer < 0 ? -EMFILE : start_answer(q);
	if (r)
		query_free(q);
	x->replied_elsewhere = !r;
	return r;
}
