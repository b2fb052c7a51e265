#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "common/base/daemon_options.h"

static struct config {
	const char *state;
	uint64_t days, bytes;
	bool found, json;
	enum log_level level;
	int operand_count;
} config;

static enum daemon_parsed parse(const char *line)
{
	static char text[200];
	const struct daemon_option options[] = {
		{"state", "DIR", "", .text = &config.state},
		{"found", NULL, "", .flag = &config.found},
		{.help = "a heading:"},
		{"days", "N", "", .letter = 'd', .number = &config.days, .min = 1, .max = 365, .rule = "no"},
		{"segment", "SIZE", "", .size = &config.bytes, .min = 1024, .max = UINT64_MAX, .rule = "no"},
		{"wipe", "DIR...", .help = "is handled elsewhere"},
		DAEMON_LOG_OPTIONS(&config.json, &config.level),
	};
	struct daemon_usage u = {
		.program = "test", .synopsis = "usage: test\n", .options = options, .count = LENGTH(options)};
	char *argv[20] = {text}, *rest = text;
	int argc = 1;

	config = (struct config){0};
	(void)snprintf(text, sizeof text, "%s", line);
	while (rest)
		argv[argc++] = strsep(&rest, " ");
	enum daemon_parsed result = daemon_options_parse(&u, argc, argv);
	config.operand_count = u.operand_count;
	return result;
}

static void each_type_reaches_its_destination(void **state)
{
	assert_int_equal(parse("--state=/a x --fo -d 365 --segment 4Mi --log-format json --log-level=warn y"),
			 DAEMON_PROCEED);
	assert_string_equal(config.state, "/a");
	assert_true(config.found && config.json && config.level == LOG_WARN);
	assert_true(config.days == 365 && config.bytes == 4 << 20 && config.operand_count == 2);
	assert_int_equal(parse("--log-format json --log-format text"), DAEMON_PROCEED);
	assert_false(config.json);
}

static void mistakes_are_refused(void **state)
{
	static const char *const lines[] = {"--days=0",           "--days=366",       "--days=1x",
					    "--segment=1023",     "--segment=big",    "--log-format=tex",
					    "--log-format=texts", "--log-level=loud", "--wipe=/a",
					    "--found=1",          "--state",          "--log=json"};

	for (size_t i = 0; i < LENGTH(lines); i++)
		if (parse(lines[i]) != DAEMON_MISUSED)
			fail_msg("%s was accepted", lines[i]);
	assert_int_equal(parse("--help --days=0"), DAEMON_ANSWERED);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(each_type_reaches_its_destination),
					   cmocka_unit_test(mistakes_are_refused)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
