/*
 * test_schedules - runs a scenario in the simulated world once for each seed, each time in a process of its own.
 */
#ifndef CACHE_NODE_WRITE_TEST_SCHEDULES_H
#define CACHE_NODE_WRITE_TEST_SCHEDULES_H

#include <ftw.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <cmocka.h>

#include "cache-node/write/test_world.h"
#if NODES == 2
#include "cache-node/write/test_pair.h"
#else
#include "cache-node/write/test_network.h"
#endif

PRINTF(2, 3) static void require(bool holds, const char *format, ...)
{
	va_list args;

	if (holds)
		return;
	va_start(args, format);
	(void)vfprintf(stderr, format, args);
	va_end(args);
	(void)fputs("; the store has:\n", stderr);
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (*o->key)
			(void)fprintf(stderr, "  %s = %s\n", o->key, o->text);
	(void)fflush(stdout);
	_exit(1);
}

struct text {
	char s[TEXT_BYTES];
};

PRINTF(1, 2) static struct text text_of(const char *format, ...)
{
	struct text t;
	va_list args;

	va_start(args, format);
	(void)vsnprintf(t.s, sizeof t.s, format, args);
	va_end(args);
	return t;
}

/* ---- running schedules ---- */

struct schedule {
	void (*scenario)(void);
	uint64_t seed;
	char directory[64];
};

static void *run_scenario(void *schedule)
{
	const struct schedule *s = schedule;

	world.seed = s->seed;
	world_start(s->directory, s->seed % 3 ? WRITE_BACK : WRITE_THROUGH);
	if (s->seed % 2) /* so that tiny files, too, are copied inside the store for their readers */
		world.policy.staged_reader_bytes = 0;
	if (world.mixes_in_delegations && s->seed % 4 == 0)
		world_use_delegations();
	s->scenario();
	(void)fflush(stdout);
	_exit(0);
}

static int remove_entry(const char *path, UNUSED const struct stat *st, UNUSED int type,
			UNUSED struct FTW *position)
{
	return remove(path);
}

static bool passes(struct schedule *s)
{
	int status;

	(void)snprintf(s->directory, sizeof s->directory, "%s/larder-simulation-XXXXXX",
		       access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
	assert_non_null(mkdtemp(s->directory));
	(void)fflush(NULL);
	pid_t child = fork();
	if (!child) {
		(void)signal(SIGSEGV, SIG_DFL); /* cmocka would go on in the child */
		log_setup("simulation", world.verbose ? LOG_INFO : LOG_ERROR, false);
		fibers_run(s->seed, run_scenario, s);
	}
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(nftw(s->directory, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
	return status == 0;
}

/* A seed that has failed once runs every time, unless SEED asks for another. */
UNUSED static void run_regression_seed(void (*scenario)(void), uint64_t seed)
{
	if (!getenv("SEED") && !passes(&(struct schedule){.scenario = scenario, .seed = seed}))
		fail_msg("SEED=%" PRIu64, seed);
}

UNUSED static void run_some_schedules(void (*scenario)(void), unsigned usual_count)
{
	const char *given = getenv("SEED"), *count = getenv("LARDER_HISTORIES");
	const char *start = given ? given : getenv("LARDER_FIRST_SEED");
	uint64_t first = start ? strtoull(start, NULL, 10) : 1;
	unsigned usual = getenv("LARDER_FEW_SEEDS") ? (usual_count + 3) / 4 : usual_count;
	uint64_t end = first + (count ? strtoull(count, NULL, 10) : given ? 1 : usual);

	world.verbose = given && !count;
	print_message("seeds %" PRIu64 " to %" PRIu64 "\n", first, end - 1);
	for (struct schedule s = {.scenario = scenario, .seed = first}; s.seed < end; s.seed++)
		if (!passes(&s))
			fail_msg("SEED=%" PRIu64, s.seed);
}

#define SCENARIO(name, scenario, count)              \
	static void name(UNUSED void **state)        \
	{                                            \
		run_some_schedules(scenario, count); \
	}

#endif
