/*
 * The keeper in a process of its own, as in life. What it does with the devices of real mounts is tested by
 * e2e/recovery/test_survival_table.py.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/base/fd.h"
#include "csi-driver/keeper.h"
#include "csi-driver/mounter.h"

struct fixture {
	char folder[64], socket[80];
	pid_t pid;
	int fd; /* a connection */
	struct mounter_request request;
	struct mounter_reply reply;
	int fds[FD_PASS_MAX]; /* that came with the reply */
	size_t fd_count;
};

static int connect_to(const char *path)
{
	struct sockaddr_un a = {.sun_family = AF_UNIX};
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);

	snprintf(a.sun_path, sizeof a.sun_path, "%s", path);
	for (int tries = 0; connect(fd, (struct sockaddr *)&a, sizeof a) < 0; tries++) {
		assert_true(tries < 20000);
		(void)usleep(1000);
	}
	return fd;
}

static int setup(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);

	snprintf(f->folder, sizeof f->folder, "/tmp/keeper-test.XXXXXX");
	assert_non_null(mkdtemp(f->folder));
	snprintf(f->socket, sizeof f->socket, "%s/s", f->folder);
	f->pid = fork();
	if (f->pid == 0) {
		(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
		_exit(keeper_run(f->socket, getuid(), getgid()) ? 1 : 0);
	}
	f->fd = connect_to(f->socket);
	*state = f;
	return 0;
}

static void fixture_free(struct fixture *f)
{
	unlink(f->socket);
	rmdir(f->folder);
	free(f);
}

static int teardown(void **state)
{
	struct fixture *f = *state;
	int status;

	fd_close(f->fd);
	assert_int_equal(waitpid(f->pid, &status, WNOHANG), 0); /* whatever was asked, it lives */
	assert_int_equal(kill(f->pid, SIGKILL), 0);
	assert_int_equal(waitpid(f->pid, &status, 0), f->pid);
	fixture_free(f);
	return 0;
}

static int ask(struct fixture *f, uint32_t op, uint8_t session, const int *fds, size_t count)
{
	f->request.version = MOUNTER_VERSION;
	f->request.op = op;
	f->request.sequence++;
	memset(f->request.session, 0, sizeof f->request.session);
	f->request.session[0] = session;
	assert_int_equal(fd_send(f->fd, &f->request, sizeof f->request, fds, count), 0);
	assert_int_equal(fd_recv(f->fd, &f->reply, sizeof f->reply, f->fds, &f->fd_count), sizeof f->reply);
	assert_int_equal(f->reply.sequence, f->request.sequence);
	return f->reply.status;
}

static ino_t inode(int fd)
{
	struct stat st;

	assert_int_equal(fstat(fd, &st), 0);
	return st.st_ino;
}

static void the_nodes_memory_is_kept_and_handed_out_to_whoever_comes_next(void **state)
{
	struct fixture *f = *state;
	int memory = memfd_create("a", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	int other = memfd_create("b", MFD_CLOEXEC | MFD_ALLOW_SEALING);

	assert_int_equal(ask(f, MOUNTER_FETCH, 0, NULL, 0), -ENOENT);
	assert_int_equal(ask(f, MOUNTER_KEEP, 0, &other, 1), 0);
	assert_int_equal(ask(f, MOUNTER_KEEP, 0, &memory, 1), 0); /* replaces */
	fd_close(f->fd);
	f->fd = connect_to(f->socket);
	assert_int_equal(ask(f, MOUNTER_FETCH, 0, NULL, 0), 0);
	assert_int_equal(f->fd_count, 1);
	assert_int_equal(inode(f->fds[0]), inode(memory));
	fd_close(f->fds[0]);
	fd_close(memory);
	fd_close(other);
}

static void what_is_no_mount_is_not_kept(void **state)
{
	struct fixture *f = *state;
	int memory = memfd_create("a", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	int null = open("/dev/null", O_RDWR | O_CLOEXEC), fuse = open("/dev/fuse", O_RDWR | O_CLOEXEC);
	const int wrong_device[] = {null, memory}, wrong_memory[] = {memory, null},
		  unmounted[] = {fuse, memory};

	assert_int_equal(ask(f, MOUNTER_GIVE, 7, wrong_device, 2), -EACCES);
	assert_int_equal(ask(f, MOUNTER_GIVE, 7, wrong_memory, 2), -EACCES);
	if (fuse >= 0)
		assert_int_equal(ask(f, MOUNTER_GIVE, 7, unmounted, 2), -EACCES);
	assert_int_equal(ask(f, MOUNTER_GIVE, 7, &memory, 1), -EINVAL);
	assert_int_equal(ask(f, MOUNTER_GIVE, 0, wrong_device, 2), -EINVAL);
	assert_int_equal(ask(f, MOUNTER_KEEP, 7, &memory, 1), -EINVAL);
	assert_int_equal(ask(f, MOUNTER_KEEP, 0, &null, 1), -EACCES);
	assert_int_equal(ask(f, MOUNTER_FETCH, 7, NULL, 0), -ENOENT);
	assert_int_equal(ask(f, MOUNTER_DROP, 7, NULL, 0), -ENOENT);
	assert_int_equal(ask(f, MOUNTER_DROP, 0, NULL, 0), -ENOENT);
	assert_int_equal(ask(f, MOUNTER_LIST, 0, NULL, 0), 0);
	assert_int_equal(f->reply.value, 0);
	fd_close(memory);
	fd_close(null);
	fd_close(fuse);
}

static void what_is_the_mounters_is_refused_and_nonsense_ends_the_connection(void **state)
{
	struct fixture *f = *state;
	char byte;

	assert_int_equal(ask(f, MOUNTER_HELLO, 0, NULL, 0), 0);
	assert_int_equal(f->reply.value, MOUNTER_VERSION);
	assert_int_equal(ask(f, MOUNTER_MOUNT, 7, NULL, 0), -EOPNOTSUPP);
	memset(f->request.path, 'a', sizeof f->request.path);
	assert_int_equal(ask(f, MOUNTER_GIVE, 7, (const int[]){0, 1}, 2), -EINVAL);
	assert_int_equal(send(f->fd, "?", 1, 0), 1);
	assert_int_equal(recv(f->fd, &byte, 1, 0), 0);
	fd_close(f->fd);
	f->fd = connect_to(f->socket);
	assert_int_equal(ask(f, MOUNTER_HELLO, 0, NULL, 0), 0);
}

/* What a thread does when it releases a lock that another one waits for. */
static void wake_a_waiter(int signal_number)
{
	static uint32_t lock;

	/* NOLINTNEXTLINE(bugprone-signal-handler,cert-sig30-c): a bare system call, and the process ends */
	_exit(syscall(SYS_futex, &lock, FUTEX_WAKE_PRIVATE, 1) < 0 ? errno : 0);
}

/* In the CSI driver, both the keeper and the main thread log at startup. A refused wake-up would hang the driver. */
static void the_seccomp_filter_lets_the_keeper_wake_other_threads(void **state)
{
	int status;

	assert_true(signal(SIGUSR1, wake_a_waiter) != SIG_ERR); /* inherited by the keeper */
	assert_int_equal(setup(state), 0);
	struct fixture *f = *state;
	assert_int_equal(ask(f, MOUNTER_HELLO, 0, NULL, 0), 0); /* the filter is in place */
	assert_int_equal(kill(f->pid, SIGUSR1), 0);
	assert_int_equal(waitpid(f->pid, &status, 0), f->pid);
	fd_close(f->fd);
	fixture_free(f);
	assert_int_equal(status, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(the_nodes_memory_is_kept_and_handed_out_to_whoever_comes_next),
		T(what_is_no_mount_is_not_kept),
		T(what_is_the_mounters_is_refused_and_nonsense_ends_the_connection),
#undef T
		cmocka_unit_test(the_seccomp_filter_lets_the_keeper_wake_other_threads),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
