/*
 * The supervisor against a mounter played by a thread of the test. The supervisor runs in a child, as in life.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "cache-node/supervisor/supervisor.h"
#include "common/base/fd.h"
#include "csi-driver/mounter.h"

#define NOBODY   65534
#define SESSIONS 200u /* more than one reply to LIST holds */
#define PEERS    8
#define BAD_DISK "/mnt/nvme9"

struct mounter {
	char folder[64], socket[80];
	int listener, stop[2], drop[2]; /* a byte in drop: all connections end, as when it dies */
	pthread_t thread;
	size_t count; /* sessions */
	uint8_t ids[SESSIONS][MOUNTER_SESSION_BYTES];
	uint8_t unfinished[MOUNTER_SESSION_BYTES]; /* nothing was kept for this one */
	uint8_t lost[MOUNTER_SESSION_BYTES];       /* its descriptors died with a former mounter */
	int session;                               /* the memory of each session; -1: something else is */
	_Atomic int memory;                        /* of the node, as it was kept first; -1: none yet */
	_Atomic int kept, given, aborted,
		refusals; /* KEEP, GIVE and ABORT; how many of GIVE are refused first */
	_Atomic bool tier_gone;
	_Atomic int bad_opens; /* of BAD_DISK */
};

static void remove_session(struct mounter *m, const uint8_t *id)
{
	for (size_t i = 0; i < m->count; i++)
		if (memcmp(m->ids[i], id, sizeof m->ids[i]) == 0) {
			memmove(m->ids[i], m->ids[i + 1], (--m->count - i) * sizeof m->ids[i]);
			return;
		}
}

static void answer(struct mounter *m, const struct mounter_request *q, const int *in, size_t in_count,
		   struct mounter_reply *r, int fds[2], size_t *count)
{
	static const uint8_t zero[MOUNTER_SESSION_BYTES];

	switch (q->op) {
	case MOUNTER_LIST:
		r->value = m->count;
		for (size_t i = q->arg; i < m->count && i - q->arg < MOUNTER_LIST_MAX; i++)
			memcpy(r->sessions[i - q->arg], m->ids[i], sizeof m->ids[i]);
		break;
	case MOUNTER_FETCH:
		if (memcmp(q->session, zero, sizeof zero) == 0) {
			r->status = m->memory < 0 ? -ENOENT : 0;
			if (m->memory >= 0)
				fds[(*count)++] = fcntl(m->memory, F_DUPFD_CLOEXEC, 3);
			break;
		}
		if (m->lost[0] && memcmp(q->session, m->lost, sizeof m->lost) == 0) {
			r->status = -ENODATA;
			break;
		}
		fds[(*count)++] = memfd_create("device", MFD_CLOEXEC);
		if (memcmp(q->session, m->unfinished, sizeof q->session) != 0)
			fds[(*count)++] = m->session < 0 ? memfd_create("memory", MFD_CLOEXEC)
							 : fcntl(m->session, F_DUPFD_CLOEXEC, 3);
		break;
	case MOUNTER_ABORT:
		atomic_fetch_add(&m->aborted, 1);
		remove_session(m, q->session);
		break;
	case MOUNTER_KEEP:
		if (m->memory < 0 && in_count == 1)
			m->memory = fcntl(in[0], F_DUPFD_CLOEXEC, 3);
		atomic_fetch_add(&m->kept, 1);
		break;
	case MOUNTER_TIER_OPEN:
		r->status = m->tier_gone ? -ENOENT : strcmp(q->path, BAD_DISK) == 0 ? -EIO : 0;
		atomic_fetch_add(&m->bad_opens, r->status == -EIO);
		if (!r->status)
			fds[(*count)++] = memfd_create("tier", MFD_CLOEXEC);
		break;
	case MOUNTER_DISKS: {
		static const struct mounter_disk disks[] = {{1, true, "/mnt/nvme0"},
							    {1, true, "/mnt/nvme1"},
							    {1, true, BAD_DISK},
							    {1, true, "/mnt/ssd0"}};
		fds[*count] = memfd_create("disks", MFD_CLOEXEC);
		(void)!write(fds[(*count)++], disks, sizeof disks);
		break;
	}
	case MOUNTER_GIVE:
		r->status = in_count != 2 ? -EINVAL : atomic_fetch_sub(&m->refusals, 1) > 0 ? -EBUSY : 0;
		if (!r->status)
			atomic_fetch_add(&m->given, 1);
		break;
	default:
		break;
	}
}

static bool serve(struct mounter *m, int peer)
{
	struct mounter_request q;
	struct mounter_reply r = {.version = MOUNTER_VERSION};
	int in[FD_PASS_MAX], out[2];
	size_t in_count, out_count = 0;

	if (fd_recv(peer, &q, sizeof q, in, &in_count) != (ssize_t)sizeof q)
		return false;
	r.sequence = q.sequence;
	answer(m, &q, in, in_count, &r, out, &out_count);
	bool sent = fd_send(peer, &r, sizeof r, out, out_count) == 0;
	for (size_t i = 0; i < in_count; i++)
		fd_close(in[i]);
	for (size_t i = 0; i < out_count; i++)
		fd_close(out[i]);
	return sent;
}

static void serve_peers(struct mounter *m, int peers[PEERS], size_t *count, const struct pollfd *polls)
{
	size_t polled = *count;

	*count = 0;
	for (size_t i = 0; i < polled; i++) {
		int peer = peers[i];
		if (polls[i].revents && !serve(m, peer))
			fd_close(peer);
		else
			peers[(*count)++] = peer;
	}
}

static void *mounter_main(void *arg)
{
	struct mounter *m = arg;
	int peers[PEERS] = {0};
	size_t count = 0;
	char byte;

	for (;;) {
		struct pollfd p[3 + PEERS] = {{.fd = m->stop[0], .events = POLLIN},
					      {.fd = m->drop[0], .events = POLLIN},
					      {.fd = m->listener, .events = POLLIN}};
		for (size_t i = 0; i < count; i++)
			p[3 + i] = (struct pollfd){.fd = peers[i], .events = POLLIN};
		(void)poll(p, 3 + count, -1);
		if (p[0].revents)
			break;
		serve_peers(m, peers, &count, p + 3);
		while (p[1].revents && count)
			fd_close(peers[--count]);
		if (p[1].revents)
			(void)!read(m->drop[0], &byte, 1);
		else if (p[2].revents && count < PEERS)
			peers[count++] = accept4(m->listener, NULL, NULL, SOCK_CLOEXEC);
	}
	while (count)
		fd_close(peers[--count]);
	return NULL;
}

static int setup(void **state)
{
	struct mounter *m = calloc(1, sizeof *m);
	struct sockaddr_un a = {.sun_family = AF_UNIX};

	m->memory = m->session = -1;
	snprintf(m->folder, sizeof m->folder, "/tmp/supervisor-test.XXXXXX");
	assert_non_null(mkdtemp(m->folder));
	snprintf(m->socket, sizeof m->socket, "%s/s", m->folder);
	memcpy(a.sun_path, m->socket, strlen(m->socket) + 1);
	m->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(m->listener, (struct sockaddr *)&a, sizeof a), 0);
	assert_int_equal(listen(m->listener, 4), 0);
	assert_int_equal(chmod(m->folder, 0755), 0); /* the child is nobody when root tests */
	assert_int_equal(chmod(m->socket, 0777), 0);
	assert_int_equal(pipe2(m->stop, O_CLOEXEC), 0);
	assert_int_equal(pipe2(m->drop, O_CLOEXEC), 0);
	*state = m;
	return 0;
}

static int teardown(void **state)
{
	struct mounter *m = *state;

	fd_close(m->stop[1]);
	pthread_join(m->thread, NULL);
	fd_close(m->stop[0]);
	fd_close(m->drop[0]);
	fd_close(m->drop[1]);
	fd_close(m->listener);
	fd_close(m->memory);
	unlink(m->socket);
	rmdir(m->folder);
	free(m);
	return 0;
}

static int told; /* where the worker says that it runs; it has no other way to know */

static int worker(const struct worker_start *start)
{
	uint32_t sessions = (uint32_t)start->session_count;
	sigset_t signals;
	int number;

	(void)!write(told, &sessions, sizeof sessions);
	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigwait(&signals, &number);
	return 0;
}

#define NO_FORK_MS 400

static void allow_fork(int number)
{
	struct rlimit limit;

	/* Both are system calls and nothing else on Linux. */
	(void)getrlimit(RLIMIT_NPROC, &limit); /* NOLINT(bugprone-signal-handler,cert-sig30-c) */
	limit.rlim_cur = limit.rlim_max;
	(void)setrlimit(RLIMIT_NPROC, &limit); /* NOLINT(bugprone-signal-handler,cert-sig30-c) */
}

/* No more processes for this one, for a while. */
static void forbid_fork(void)
{
	struct itimerval later = {.it_value = {.tv_usec = NO_FORK_MS * 1000}};
	struct rlimit limit;

	(void)getrlimit(RLIMIT_NPROC, &limit);
	limit.rlim_cur = 0;
	(void)setrlimit(RLIMIT_NPROC, &limit);
	(void)signal(SIGALRM, allow_fork);
	(void)setitimer(ITIMER_REAL, &later, NULL);
}

/* Starts a supervisor as an ordinary user: a limit on processes does not count for root. */
static pid_t start_one(struct mounter *m, bool may_fork, pid_t former, int *ret_told)
{
	struct node_config c = {.mounter = m->socket, .dram_bytes = 1, .level = LOG_ERROR, .former = former};
	int pipe_fds[2];

	assert_int_equal(pipe2(pipe_fds, O_CLOEXEC), 0);
	pid_t pid = fork();
	if (pid == 0) {
		told = pipe_fds[1];
		fd_close(m->stop[1]);
		if (geteuid() == 0 && setresuid(NOBODY, NOBODY, NOBODY) < 0)
			_exit(9);
		(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
		if (!may_fork)
			forbid_fork();
		_exit(supervisor_run(&c, worker));
	}
	assert_true(pid > 0);
	fd_close(pipe_fds[1]);
	*ret_told = pipe_fds[0];
	return pid;
}

static pid_t start(struct mounter *m, bool may_fork, int *ret_told)
{
	pid_t pid = start_one(m, may_fork, 0, ret_told);

	assert_int_equal(pthread_create(&m->thread, NULL, mounter_main, m),
			 0); /* after the fork: no thread is copied */
	return pid;
}

static bool readable(int fd, int timeout_ms)
{
	struct pollfd p = {.fd = fd, .events = POLLIN};

	return poll(&p, 1, timeout_ms) == 1 && p.revents & POLLIN;
}

static void stop(pid_t pid)
{
	int status;

	assert_int_equal(kill(pid, SIGTERM), 0);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

static void a_supervisor_that_may_not_fork_tries_again_until_it_may(void **state)
{
	uint32_t sessions;
	int fd;
	pid_t pid = start(*state, false, &fd);

	assert_false(readable(fd, NO_FORK_MS / 2));
	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	stop(pid);
	fd_close(fd);
}

static void an_unfinished_mount_that_is_taken_away_costs_no_other_mount(void **state)
{
	struct mounter *m = *state;
	uint32_t sessions = 0;
	int fd;

	m->count = SESSIONS;
	for (size_t i = 0; i < SESSIONS; i++)
		m->ids[i][0] = (uint8_t)(i + 1);
	memcpy(m->unfinished, m->ids[3], sizeof m->unfinished);
	pid_t pid = start(m, true, &fd);
	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	assert_int_equal(sessions, SESSIONS - 1);
	stop(pid);
	fd_close(fd);
}

static void a_new_mounter_is_given_what_the_former_one_held(void **state)
{
	struct mounter *m = *state;
	uint32_t sessions = 0;
	int fd;

	m->count = 3;
	for (size_t i = 0; i < m->count; i++)
		m->ids[i][0] = (uint8_t)(i + 1);
	m->refusals = 1; /* and tries again when that fails */
	pid_t pid = start(m, true, &fd);
	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	assert_int_equal(sessions, 3);
	assert_int_equal(atomic_load(&m->given), 0);
	int kept = atomic_load(&m->kept);
	assert_int_equal(write(m->drop[1], "", 1), 1);
	for (int tries = 0; atomic_load(&m->given) < 3 && tries < 20000; tries++)
		(void)usleep(1000);
	assert_int_equal(atomic_load(&m->given), 3);
	assert_true(atomic_load(&m->kept) > kept); /* the node memory too */
	assert_false(readable(fd, 0));             /* no worker was started for that */
	stop(pid);
	fd_close(fd);
}

static void a_new_mounter_is_given_the_mounts_though_a_tier_has_gone(void **state)
{
	struct mounter *m = *state;
	int fd;

	m->count = m->ids[0][0] = 1;
	pid_t pid = start(m, true, &fd);
	assert_true(readable(fd, 20000));
	atomic_store(&m->tier_gone, true);
	assert_int_equal(write(m->drop[1], "", 1), 1);
	for (int tries = 0; !atomic_load(&m->given) && tries < 20000; tries++)
		(void)usleep(1000);
	assert_true(atomic_load(&m->given));
	stop(pid);
	fd_close(fd);
}

static void a_mount_whose_descriptors_are_all_lost_is_not_replaced_by_an_empty_folder(void **state)
{
	struct mounter *m = *state;
	uint32_t sessions = 0;
	int fd;

	m->count = 2;
	m->ids[0][0] = 1;
	m->ids[1][0] = m->lost[0] = 2;
	pid_t pid = start(m, true, &fd);
	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	assert_int_equal(sessions, 1);
	assert_int_equal(atomic_load(&m->aborted), 0);
	stop(pid);
	fd_close(fd);
}

static void a_successor_serves_when_the_former_one_has_ended(void **state)
{
	uint32_t sessions;
	int fd, next_fd, status;
	pid_t pid = start(*state, true, &fd);

	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	pid_t next = start_one(*state, true, pid, &next_fd);
	assert_true(readable(next_fd, 20000));
	/* No worker of the former one holds the pipe any more, and it has gone in good order. */
	assert_int_equal(read(fd, &sessions, sizeof sessions), 0);
	assert_int_equal(waitpid(pid, &status, WNOHANG), pid);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
	stop(next);
	fd_close(fd);
	fd_close(next_fd);
}

struct disks_seen {
	uint64_t count, fallback_bytes;
};

static int worker_that_tells_disks(const struct worker_start *start)
{
	const struct node_config *c = start->config;
	const struct disks_seen seen = {c->disk_count, node_config_disk_bytes(c, c->disk_count - 1, -1)};
	sigset_t signals;
	int number;

	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	(void)!write(told, &seen, sizeof seen);
	sigwait(&signals, &number);
	return 0;
}

static void expect_disks(int fd, uint64_t count, uint64_t fallback_bytes)
{
	struct disks_seen seen;

	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &seen, sizeof seen), sizeof seen);
	assert_int_equal(seen.count, count);
	assert_int_equal(seen.fallback_bytes, fallback_bytes);
}

static int parse_with(const struct mounter *m, const char *size, struct node_config *ret)
{
	static char line[400]; /* the result borrows from it */
	char *argv[16] = {};
	int argc = 0;

	snprintf(
		line, sizeof line,
		"larder-node --mounter=%s --state=/none --listen=unix:/none --masters=unix:/none --identity=/none "
		"--fallback-disk=/cache:1Gi --local-disks=/mnt/nvme* --retired-disk=/mnt/nvme1 --local-disk-size=%s",
		m->socket, size);
	for (char *rest = line; rest;)
		argv[argc++] = strsep(&rest, " ");
	return node_config_parse(argc, argv, ret);
}

static void local_disks_follow_the_nodes_own_options_and_the_fallback_returns(void **state)
{
	struct mounter *m = *state;
	struct node_config c;
	int ends[2], log_fd = memfd_create("log", MFD_CLOEXEC);
	char log[4096] = "";

	assert_int_equal(parse_with(m, "0Mi", &c), 2);
	node_config_done(&c);
	assert_int_equal(parse_with(m, "1Gi", &c), 0);
	assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
	pid_t pid = fork();
	if (pid == 0) {
		told = ends[1];
		fd_close(m->stop[1]);
		(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
		(void)dup2(log_fd, STDERR_FILENO);
		_exit(supervisor_run(&c, worker_that_tells_disks));
	}
	assert_int_equal(pthread_create(&m->thread, NULL, mounter_main, m), 0);
	expect_disks(ends[0], 2, 64 << 20);

	int opens = atomic_load(&m->bad_opens);
	assert_int_equal(kill(pid, SUPERVISOR_NEW_DISK), 0);
	for (int tries = 0; atomic_load(&m->bad_opens) == opens && tries < 20000; tries++)
		(void)usleep(1000);
	assert_true(atomic_load(&m->bad_opens) > opens);
	assert_int_equal(kill(pid, SUPERVISOR_DISKS_FAILED), 0);
	expect_disks(ends[0], 2, 1 << 30);
	stop(pid);

	assert_true(pread(log_fd, log, sizeof log - 1, 0) > 0);
	const char *first = strstr(log, "cannot use a local disk");
	assert_true(first && !strstr(first + 1, "cannot use a local disk"));
	node_config_done(&c);
	fd_close(log_fd);
	fd_close(ends[0]);
	fd_close(ends[1]);
}

/* What a version that lays it out differently would find; the number is where both memories have it. */
static void lay_out_as(int fd, uint32_t number)
{
	assert_int_equal(pwrite(fd, &number, sizeof number, sizeof(uint64_t)), sizeof number);
}

static void a_successor_that_cannot_read_the_memory_of_a_mount_leaves_the_former_one_alone(void **state)
{
	static const struct fuse_init_in offered = {.major = 7, .minor = 38};
	struct mounter *m = *state;
	const struct shm_config c = {
		.session = m->ids[0], .dataset = "a", .target = "/a", .offered = &offered, .max_read = 4096};
	uint32_t sessions;
	int fd, next_fd, status;

	m->count = 1;
	m->ids[0][0] = 1;
	assert_int_equal(shm_create(&c, &m->session), 0);
	pid_t pid = start(m, true, &fd);
	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	lay_out_as(m->session, 99);
	pid_t next = start_one(m, true, pid, &next_fd);
	assert_int_equal(waitpid(next, &status, 0), next);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == SUPERVISOR_OTHER_LAYOUT);
	assert_int_equal(waitpid(pid, &status, WNOHANG), 0);
	stop(pid);
	fd_close(fd);
	fd_close(next_fd);
	fd_close(m->session);
}

static void a_successor_that_cannot_read_the_memory_of_the_node_makes_another(void **state)
{
	struct mounter *m = *state;
	uint32_t sessions;
	int fd, next_fd, status;
	pid_t pid = start(m, true, &fd);

	assert_true(readable(fd, 20000));
	assert_int_equal(read(fd, &sessions, sizeof sessions), sizeof sessions);
	int kept = atomic_load(&m->kept);
	lay_out_as(m->memory, 99);
	pid_t next = start_one(m, true, pid, &next_fd);
	assert_true(readable(next_fd, 20000));
	assert_int_equal(atomic_load(&m->kept), kept + 1);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	stop(next);
	fd_close(fd);
	fd_close(next_fd);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(a_supervisor_that_may_not_fork_tries_again_until_it_may),
		T(an_unfinished_mount_that_is_taken_away_costs_no_other_mount),
		T(a_new_mounter_is_given_what_the_former_one_held),
		T(a_new_mounter_is_given_the_mounts_though_a_tier_has_gone),
		T(a_mount_whose_descriptors_are_all_lost_is_not_replaced_by_an_empty_folder),
		T(a_successor_serves_when_the_former_one_has_ended),
		T(a_successor_that_cannot_read_the_memory_of_a_mount_leaves_the_former_one_alone),
		T(a_successor_that_cannot_read_the_memory_of_the_node_makes_another),
		T(local_disks_follow_the_nodes_own_options_and_the_fallback_returns),
#undef T
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
