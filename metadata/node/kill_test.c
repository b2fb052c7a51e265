/*
 * A group that dies at each failpoint, all members at once, and starts again: nothing that was acknowledged is lost,
 * and all members are equal. The process that dies is this program again (run), and so is the one that looks afterwards
 * (check).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/failpoint.h"
#include "common/base/rng.h"
#include "metadata/node/test_group.h"

#define BATCH   32u
#define TELL_FD 3
#define KILL_MS 120000 /* that a process may live without coming by its failpoint */

/* ---- the group, in a process of its own ---- */

static void start_all(char **dirs)
{
	members_begin();
	for (uint64_t id = 1; id <= 3; id++)
		settle(id, dirs[id - 1]);
	for (uint64_t id = 1; id <= 3; id++)
		start(id);
	AFTER_A_WHILE(leader());
}

/* Sets number 7 to rising values behind @from, some at a time, and tells the highest that was acknowledged. */
static uint64_t write_some(uint64_t from)
{
	static struct ask asks[BATCH];
	uint64_t acked = 0;

	AFTER_A_WHILE(leader());
	struct node *n = places[leader()].node;
	for (uint32_t i = 0; i < BATCH; i++)
		propose(n, &asks[i], 7, from + i + 1);
	for (uint32_t i = 0; i < BATCH; i++) {
		AFTER_A_WHILE(asks[i].done);
		if (asks[i].status == 0)
			acked = from + i + 1;
	}
	if (acked)
		CHECK(write(TELL_FD, &acked, sizeof acked) == (ssize_t)sizeof acked);
	return from + BATCH;
}

/* Until it is killed. Every second round a member is away for so long that it needs a snapshot. */
static NORETURN void run(char **dirs, enum failpoint p, uint32_t times)
{
	start_all(dirs);
	uint64_t value = numbers(leader())->n[7] + BATCH;

	failpoint_arm(p, times);
	for (uint32_t round = 0;; round++) {
		AFTER_A_WHILE(leader());
		uint64_t away = round % 2 ? leader() % 3 + 1 : 0;
		if (away)
			stop(away);
		for (uint32_t i = 0; i < 3 * ENTRIES / BATCH; i++)
			value = write_some(value);
		if (away)
			start(away);
		AFTER_A_WHILE(leader() && all_are_equal());
	}
}

static int check(char **dirs, uint64_t acked)
{
	start_all(dirs);
	AFTER_A_WHILE(leader() && all_are_equal());
	(void)set(1, acked);
	AFTER_A_WHILE(all_are_equal() && numbers(1)->n[1] == acked);
	if (numbers(1)->n[7] < acked)
		(void)fprintf(stderr, "%llu was acknowledged, %llu is there\n", (unsigned long long)acked,
			      (unsigned long long)numbers(1)->n[7]);
	return numbers(1)->n[7] < acked;
}

/* ---- the test ---- */

extern char **environ;

/* Starts this program again with @words behind the folders; *ret_hear gets what it tells. */
static pid_t again(char **dirs, const char *what, uint64_t a, uint64_t b, int *ret_hear)
{
	char first[32], second[32], mode[8];
	char self[] = "/proc/self/exe";
	posix_spawn_file_actions_t actions;
	int ends[2];
	pid_t pid;

	(void)snprintf(mode, sizeof mode, "%s", what);
	(void)snprintf(first, sizeof first, "%llu", (unsigned long long)a);
	(void)snprintf(second, sizeof second, "%llu", (unsigned long long)b);
	char *const argv[] = {self, mode, first, second, dirs[0], dirs[1], dirs[2], NULL};
	assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
	assert_int_equal(posix_spawn_file_actions_init(&actions), 0);
	assert_int_equal(posix_spawn_file_actions_adddup2(&actions, ends[1], TELL_FD), 0);
	assert_int_equal(posix_spawn(&pid, self, &actions, NULL, argv, environ), 0);
	(void)posix_spawn_file_actions_destroy(&actions);
	(void)close(ends[1]);
	*ret_hear = ends[0];
	return pid;
}

/* What it told last, when it has ended or lived too long. */
static uint64_t hear(pid_t pid, int fd, int *ret_status)
{
	struct pollfd p = {.fd = fd, .events = POLLIN};
	uint64_t told = 0;

	while (poll(&p, 1, KILL_MS) == 1 && read(fd, &told, sizeof told) == (ssize_t)sizeof told)
		;
	if (p.revents == 0)
		(void)kill(pid, SIGTERM);
	assert_int_equal(waitpid(pid, ret_status, 0), pid);
	(void)close(fd);
	return told;
}

static void nothing_acknowledged_is_lost_wherever_all_members_die(void **state)
{
	const char *wanted = getenv("LARDER_FAILPOINT_ROUNDS");
	uint64_t seed = 20261220, acked = 0, rounds = wanted ? strtoull(wanted, NULL, 10) : 1;
	struct rng rng = rng_seeded(seed);
	char *dirs[3];
	int fd, status;

	for (uint64_t id = 1; id <= 3; id++) {
		dirs[id - 1] = folder_new();
		int dir_fd = folder_open(dirs[id - 1]);
		assert_int_equal(node_format(dir_fd, &test_machine, id, CLUSTER, &three, NULL), 0);
		(void)fd_close(dir_fd);
	}
	print_message("seed %llu\n", (unsigned long long)seed);
	for (uint64_t turn = 0; turn < rounds * FAILPOINTS; turn++) {
		enum failpoint p = (enum failpoint)(turn % FAILPOINTS);
		bool is_often = p <= FAILPOINT_APPLIED, is_rare = p >= FAILPOINT_STATE_SWAP;
		uint64_t times = 1 + rng_below(&rng, is_often ? 200 : is_rare ? 1 : 3);
		pid_t pid = again(dirs, "run", p, times, &fd);
		uint64_t told = hear(pid, fd, &status);
		acked = MAX(acked, told);
		if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGKILL)
			fail_msg("it did not die %s", failpoint_words(p));
		pid = again(dirs, "check", acked, 0, &fd);
		(void)hear(pid, fd, &status);
		if (!WIFEXITED(status) || WEXITSTATUS(status) != 0)
			fail_msg("killed %s, pass %u: see above", failpoint_words(p), (unsigned)times);
		print_message("killed %s, pass %u: %llu are there\n", failpoint_words(p), (unsigned)times,
			      (unsigned long long)acked);
	}
	print_message("masters: killed %u times at each of %d points\n", (unsigned)rounds, FAILPOINTS);
	for (int i = 0; i < 3; i++)
		folder_of_member_free(dirs[i]);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(nothing_acknowledged_is_lost_wherever_all_members_die),
	};

	if (argc == 7 && strcmp(argv[1], "run") == 0)
		run(argv + 4, (enum failpoint)strtoul(argv[2], NULL, 10),
		    (uint32_t)strtoul(argv[3], NULL, 10));
	if (argc == 7 && strcmp(argv[1], "check") == 0)
		_exit(check(argv + 4, strtoull(argv[2], NULL, 10)));
	return cmocka_run_group_tests(tests, NULL, NULL);
}
