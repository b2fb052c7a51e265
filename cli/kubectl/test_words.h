/*
 * test_words - what the tests of kubectl-larder share: command lines of one string, and output that is caught.
 */
#ifndef CLI_KUBECTL_TEST_WORDS_H
#define CLI_KUBECTL_TEST_WORDS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cli/kubectl/words.h"
#include "common/base/clock.h"

struct test_line {
	char text[4096], *argv[300];
	int argc;
};

/* Cut at each blank: two in a row, or one at the end, make an empty word. It holds until the next call. */
static inline struct test_line *test_line(const char *text)
{
	static struct test_line l;

	(void)snprintf(l.text, sizeof l.text, "kubectl-larder %s", text);
	l.argc = 0;
	for (char *rest = l.text; rest;)
		l.argv[l.argc++] = strsep(&rest, " ");
	return &l;
}

/* words_read() of that. */
static inline int test_words(const char *text, struct words *ret, struct err *err)
{
	struct test_line *l = test_line(text);

	return words_read(l->argc, l->argv, clock_wall_ns(), ret, err);
}

static char test_caught[16384];

/* A stream into test_caught, which holds all of it once it is closed. */
static inline FILE *test_catch(void)
{
	memset(test_caught, 0, sizeof test_caught);
	return fmemopen(test_caught, sizeof test_caught - 1, "w");
}

/* Closes @f, and returns what was written to it. */
static inline const char *test_close(FILE *f)
{
	assert_int_equal(fclose(f), 0);
	return test_caught;
}

#endif
