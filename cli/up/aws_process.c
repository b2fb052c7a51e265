#include "cli/up/aws_process.h"

#include <errno.h>
#include <string.h>
#include <sys/wait.h>

#include "cli/up/child.h"
#include "common/base/text_file.h"

#define RUN_SECONDS_MAX 60

int aws_process_run(const char *command, const char *profile, struct aws_keys *ret, struct err *err)
{
	const char *const args[] = {"/bin/sh", "-c", command, "sh", profile, NULL};
	CLEANUP(text_wipe) char *output = NULL;
	int status = 0;

	int r = child_output_as((char *const *)(uintptr_t)args, sudo_caller_uid(), sudo_caller_gid(),
				RUN_SECONDS_MAX, &output, &status);
	if (r)
		return err_set(err, r, "%s", err_text(r));
	if (!WIFEXITED(status))
		return err_set(err, -EACCES, "the program was killed, or took over %d s", RUN_SECONDS_MAX);
	if (WEXITSTATUS(status))
		return err_set(err, -EACCES, "the program exited with status %d", WEXITSTATUS(status));
	return aws_process_parse(output, strlen(output), ret, err);
}
