#include "metadata/backup/volume.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/fd.h"
#include "metadata/backup/command.h"

#define STATE "master"

static const char usage[] =
	"usage: larder-master volume wait           do nothing until SIGTERM\n"
	"       larder-master volume clear DIR      rename DIR/master to DIR/master.replaced-TIME\n"
	"       larder-master volume restore DIR    the same, once the backup on standard input is restored as master 1\n";

static int fail(const char *what, int r)
{
	(void)fprintf(stderr, "larder-master: %s: %s\n", what, err_text(r));
	return 1;
}

/* Process 1 gets only the signals that it handles or blocks. */
static int await_sigterm(void)
{
	sigset_t set;
	int number;

	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGTERM);
	return sigprocmask(SIG_BLOCK, &set, NULL) != 0 || sigwait(&set, &number) != 0;
}

static int sync_directory(void)
{
	CLEANUP(fd_close) int fd = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	return fd < 0 || fsync(fd) != 0 ? -errno : 0;
}

/* The former state is never deleted: it may have what the backup lacks. */
static int set_aside(void)
{
	char name[64];

	(void)snprintf(name, sizeof name, STATE ".replaced-%lld", (long long)time(NULL));
	return rename(STATE, name) != 0 && errno != ENOENT ? -errno : sync_directory();
}

/* A descriptor of a file without a name that holds all of standard input, or -errno. */
static int spool_input(void)
{
	CLEANUP(fd_close) int fd = open("restoring.backup", O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	int r = fd < 0 || unlink("restoring.backup") != 0 ? -errno : 0;
	char block[64u << 10];

	for (ssize_t n; !r && (n = read(STDIN_FILENO, block, sizeof block)) != 0;)
		r = n < 0 ? -errno : fd_write_full(fd, block, (size_t)n);
	return r ? r : fd_take(&fd);
}

static int restore(void)
{
	char action[] = "restore", number[] = "1", option[] = "--state", file[32], next[64];
	CLEANUP(fd_close) int fd = spool_input();

	if (fd < 0)
		return fail("receiving the backup", fd);
	(void)snprintf(file, sizeof file, "/proc/self/fd/%d", fd);
	(void)snprintf(next, sizeof next, STATE ".restoring-%lld", (long long)time(NULL));
	int status = backup_command(5, (char *[]){action, file, number, option, next, NULL});
	if (status != 0 && status != 3) /* 3: some versions lack chunks, as it has said */
		return status;
	int r = set_aside();
	if (!r)
		r = rename(next, STATE) != 0 ? -errno : sync_directory();
	return r ? fail("replacing the state", r) : 0;
}

int volume_command(int argc, char **argv)
{
	if (argc == 2 && strcmp(argv[1], "wait") == 0)
		return await_sigterm();
	if (argc != 3 || (strcmp(argv[1], "clear") != 0 && strcmp(argv[1], "restore") != 0)) {
		(void)fputs(usage, stderr);
		return 2;
	}
	if (chdir(argv[2]) != 0)
		return fail(argv[2], -errno);
	if (strcmp(argv[1], "restore") == 0)
		return restore();
	int r = set_aside();
	return r ? fail("renaming the state", r) : 0;
}
