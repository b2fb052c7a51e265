/*
 * Any text as a traceparent header, and its lines as environment variables: what is accepted is safe to put into a request.
 *
 * Decoders: common/trace/settings.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/trace/settings.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static char *lines, *lines_end;

static char *lookup(const char *name)
{
	for (char *at = lines; at < lines_end; at += strlen(at) + 1)
		if (strncmp(at, name, strlen(name)) == 0 && at[strlen(name)] == '=')
			return at + strlen(name) + 1;
	return NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct trace_settings s;

	lines = mem_strndup((const char *)data, size);
	CHECK(lines);
	lines_end = lines + strlen(lines);
	for (char *rest = lines; strsep(&rest, "\n");)
		;
	const struct trace_context parent = traceparent_parse(lines);
	CHECK(parent.state == TRACE_NONE || (size >= 55 && trace_is_sampled(&parent, 1)));
	if (trace_settings_read(lookup, &s, NULL) == 0 && s.url[0]) {
		CHECK(s.batch_size && s.batch_size <= s.queue_size && s.queue_size <= TRACE_QUEUE_MAX);
		for (size_t i = 0; i < s.headers.count; i++)
			CHECK(!strpbrk(s.headers.keys[i], "\r\n") && !strpbrk(s.headers.values[i], "\r\n"));
	}
	lines = mem_free(lines);
	return 0;
}
