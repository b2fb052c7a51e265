/*
 * A thread's files in /proc, which contain a name that the thread chooses.
 *
 * Decoders: csi-driver/mounter/thread_status.c
 */
#include <stdlib.h>
#include <string.h>

#include "csi-driver/mounter/thread_status.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char *text = calloc(size + 2, 1);
	struct thread_status status = {0};

	if (!text)
		return 0;
	memcpy(text, data, size);
	thread_status_add(&status, text);
	(void)thread_status_is_fatal(&status);
	(void)thread_stat_is_killed(text);
	(void)thread_descriptor_parse(text);
	(void)thread_map_id(text, (uint32_t)size, size % 2);
	(void)thread_cgroup_owner(text, (char[CGROUP_NAME_BYTES]){0});
	(void)thread_is_interpreter(text);
	(void)thread_script(text, size);
	text[strlen(text)] = ')';
	if (!memchr(data, 0, size) &&
	    thread_stat_is_killed(text)) /* a name is never taken for an exit code */
		abort();
	free(text);
	return 0;
}
