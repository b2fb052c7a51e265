#include "cli/up/aws_process.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "cli/up/child.h"
#include "common/base/quantity.h"
#include "common/base/text_file.h"

#define RUN_SECONDS_MAX 60

/* 0 without sudo. */
static uint32_t caller_id(const char *variable)
{
	const char *text = getenv(variable);
	uint64_t id;

	return text && number_parse(text, UINT32_MAX - 1, &id) == 0 ? (uint32_t)id : 0;
}

int aws_process_run(const char *command, const char *profile, struct aws_keys *ret, struct err *err)
{
	const char *const args[] = {"/bin/sh", "-c", command, "sh", profile, NULL};
	CLEANUP(text_wipe) char *output = NULL;
	int status = 0;

	int r = child_output_as((char *const *)(uintptr_t)args, caller_id("SUDO_UID"), caller_id("SUDO_GID"),
				RUN_SECONDS_MAX, &output, &status);
	if (r)
		return err_set(err, r, "%s", err_text(r));
	if (!WIFEXITED(status))
		return err_set(err, -EACCES, "the program was killed, or took over %d s", RUN_SECONDS_MAX);
	if (WEXITSTATUS(status))
		return err_set(err, -EACCES, "the program exited with status %d", WEXITSTATUS(status));
	return aws_process_parse(output, strlen(output), ret, err);
}
