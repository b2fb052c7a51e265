/* The kubectl of these tests is a shell that runs its last word. */
#include "cli/kubectl/kubectl.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "cli/kubectl/refusal.h"
#include "cli/kubectl/test_words.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

static char folder[] = "/tmp/larder-kubectl-XXXXXX", program[sizeof folder + 8];
static const struct words none;

static int set_up(void **state)
{
	static const char script[] = "#!/bin/sh\nPATH=/usr/bin:/bin\nfor last; do :; done\neval \"$last\"\n";

	assert_non_null(mkdtemp(folder));
	(void)snprintf(program, sizeof program, "%s/kubectl", folder);
	assert_int_equal(fd_write_file(AT_FDCWD, program, script, strlen(script), 0700), 0);
	return setenv("PATH", folder, 1);
}

static int tear_down(void **state)
{
	return unlink(program) || rmdir(folder);
}

static struct kubectl *started(const char *script)
{
	struct kubectl *k = NULL;

	assert_int_equal(kubectl_start(&none, &(struct kubectl_call){.args = {"get", script}}, &k, NULL), 0);
	return k;
}

static void words_and_input_reach_it_as_they_are(void **state)
{
	struct kubectl_call call = {.namespace_ = "v",
				    .args = {"get", "printf '%s|' \"$@\" | cut -d'|' -f1-7; cat"},
				    .input = "42"};
	struct words w;
	char *text;

	assert_int_equal(test_words("status --as $(id);* --request-timeout 3s", &w, NULL), 0);
	assert_int_equal(kubectl_text(&w, &call, &text, NULL), 0);
	assert_string_equal(text, "get|--as|$(id);*|--request-timeout|3s|--namespace|v\n42");
	(void)mem_free(text);
}

static void lines_of_any_length_come_whole_and_then_its_failure(void **state)
{
	struct kubectl *k = started(
		"seq 30000 >&2; echo; head -c 300000 /dev/zero; printf '\\nend'; echo 'error: no' >&2; exit 1");
	static const size_t lengths[] = {0, 300000, 3};
	struct err err = {0};
	const char *line;
	size_t len;

	k->quiet = true;
	for (size_t i = 0; i < LENGTH(lengths); i++) {
		assert_int_equal(kubectl_line(k, KUBECTL_NEVER, &line, &len, &err), 1);
		assert_int_equal(len, lengths[i]);
	}
	assert_int_equal(kubectl_line(k, KUBECTL_NEVER, &line, &len, &err), -EIO);
	assert_string_equal(err.text, "kubectl: no");
	(void)kubectl_free(k);
}

static void one_that_waits_for_the_person_is_heard_and_can_be_ended(void **state)
{
	struct kubectl *k = started("printf 'Open \\033the page\\n' >&2; exec sleep 600");
	int before = dup(STDERR_FILENO), fds[2];
	char shown[64] = "";
	const char *text;
	pid_t pid = k->pid;

	assert_int_equal(pipe2(fds, O_NONBLOCK), 0);
	assert_int_equal(dup2(fds[1], STDERR_FILENO), STDERR_FILENO);
	for (int i = 0; i < 600 && read(fds[0], shown, sizeof shown - 1) <= 0; i++)
		assert_int_equal(kubectl_finish(k, clock_mono_ns() + 100 * NS_PER_MS, &text, NULL),
				 -ETIMEDOUT);
	assert_int_equal(dup2(before, STDERR_FILENO), STDERR_FILENO);
	assert_string_equal(shown, "Open ?the page\n");
	(void)kubectl_free(k);
	assert_int_equal(kill(pid, 0), -1);
	assert_int_equal(close(before) | close(fds[0]) | close(fds[1]), 0);
}

/* What the plugin would print for @script, with both streams in one. */
static const char *transcript(const char *script, int expected, struct err *err)
{
	static char text[8192];
	struct kubectl *k = started(script);
	int before = dup(STDERR_FILENO), fds[2], r;
	const char *line;
	size_t len;

	assert_int_equal(pipe2(fds, O_NONBLOCK), 0);
	assert_int_equal(dup2(fds[1], STDERR_FILENO), STDERR_FILENO);
	while ((r = kubectl_line(k, KUBECTL_NEVER, &line, &len, err)) > 0)
		(void)fprintf(stderr, "%.*s\n", (int)len, line);
	assert_int_equal(dup2(before, STDERR_FILENO), STDERR_FILENO);
	ssize_t n = read(fds[0], text, sizeof text - 1);
	text[MAX(n, 0)] = 0;
	(void)kubectl_free(k);
	assert_int_equal(close(before) | close(fds[0]) | close(fds[1]), 0);
	assert_int_equal(r, expected);
	return text;
}

#define FAILS(status) "echo 'command terminated with exit code " #status "' >&2; exit " #status

static void the_lines_of_a_command_in_a_pod_keep_their_order(void **state)
{
	struct err err = {0};

	assert_string_equal(transcript("echo plan >&2; echo result", 0, &err), "plan\nresult\n");
	const char *text = transcript(
		"printf 'larder: /%02000d: differs\\nlarder: try:\\n  larder cp\\n' 0 >&2; " FAILS(1),
		REFUSAL_SHOWN, &err);
	assert_non_null(strstr(text, "0: differs\nkubectl larder: try:\n  kubectl larder cp\n"));
	assert_null(strstr(text, "terminated"));
	assert_string_equal(transcript("echo 'larder: no' >&2; echo result; " FAILS(3), REFUSAL_SHOWN, &err),
			    "kubectl larder: no\nresult\n");
	assert_string_equal(transcript("echo 'larder: note' >&2; " FAILS(137), -EREMOTE, &err),
			    "kubectl larder: note\n");
	assert_string_equal(err.text, "larder has failed with exit status 137");
}

static void a_missing_kubectl_is_told(void **state)
{
	cJSON *json = NULL;

	assert_int_equal(setenv("PATH", "/nonexistent", 1), 0);
	assert_int_equal(kubectl_json(&none, &(struct kubectl_call){.args = {"get"}}, &json, NULL), -ENOEXEC);
	assert_int_equal(setenv("PATH", folder, 1), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(words_and_input_reach_it_as_they_are),
		cmocka_unit_test(lines_of_any_length_come_whole_and_then_its_failure),
		cmocka_unit_test(one_that_waits_for_the_person_is_heard_and_can_be_ended),
		cmocka_unit_test(the_lines_of_a_command_in_a_pod_keep_their_order),
		cmocka_unit_test(a_missing_kubectl_is_told),
	};
	return cmocka_run_group_tests(tests, set_up, tear_down);
}
