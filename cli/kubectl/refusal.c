#include "cli/kubectl/refusal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cli/output/terminal.h"
#include "common/base/text.h"

#define REMOTE_END "command terminated with exit code "

/* "E1228 04:35:47.000000 ...": its log, which says several times over what the last line says once. */
static bool is_of_log(const char *line)
{
	return line[0] && strchr("IWEF", line[0]) && strspn(line + 1, "0123456789") == 4 && line[5] == ' ';
}

/* Whether @line says nothing about the cause. */
static bool is_noise(const char *line)
{
	return !*line || *line == '\n' || is_of_log(line) || text_after(line, "Warning: ") ||
	       text_after(line, REMOTE_END);
}

static const char *next_line(const char *line)
{
	size_t len = strcspn(line, "\n");

	return line + len + (line[len] != 0);
}

/* The lines that tell why, as one. */
static void join(const char *said, char *out, size_t size)
{
	size_t used = 0;

	out[0] = 0;
	for (size_t len; *said; said += len + (said[len] != 0)) {
		len = strcspn(said, "\n");
		if (is_noise(said))
			continue;
		if (text_after(said, "error: ") || text_after(said, "Error from server"))
			used = 0; /* what came before is of a login */
		if (used < size)
			used += (size_t)snprintf(out + used, size - used, "%s%.*s", used ? " " : "",
						 (int)MIN(len, size), said);
	}
}

bool refusal_is_remote(const char *said)
{
	return strstr(said, REMOTE_END) != NULL;
}

void refusal_show(FILE *out, const char *said, size_t len)
{
	for (const char *line = said; line < said + len; line = next_line(line)) {
		size_t indent = text_after(line, "  larder ") ? 2 : 0, line_len = strcspn(line, "\n");
		if (text_after(line, REMOTE_END))
			continue;
		if (indent || text_after(line, "larder: "))
			(void)fputs(indent ? "  kubectl " : "kubectl ", out);
		term_text(out, line + indent, line_len - indent);
		if (line[line_len])
			(void)fputc('\n', out);
	}
}

int refusal_relay(FILE *out, const char *said, size_t shown, struct err *err)
{
	const char *error = NULL, *last = NULL, *rest = said + shown;

	for (const char *line = said; *line; line = next_line(line)) {
		last = is_noise(line) ? last : line;
		error = text_after(line, "larder: ") ? line : error;
	}
	if (!error && (!last || last < rest))
		return err_set(err, -EREMOTE, "larder has failed");
	const char *words = error ? text_after(error, "larder: ") : last;
	size_t len = strcspn(words, "\n");
	error = error ? error : last;
	bool is_left = error == last && error >= rest && len < sizeof err->text;
	refusal_show(out, rest, is_left ? (size_t)(error - rest) : strlen(rest));
	return err_set(err, is_left ? -EREMOTE : REFUSAL_SHOWN, "%.*s", (int)len, words);
}

int refusal_read(const char *said, int exit_status, struct err *err)
{
	char all[1024];

	join(said, all, sizeof all);
	const char *words = text_after(all, "error: ") ? text_after(all, "error: ") : all;
	const char *forbidden = strstr(words, " is forbidden: User "), *rest;

	if (refusal_is_remote(said))
		return err_set(err, -EREMOTE, "%s",
			       text_after(all, "larder: ") ? text_after(all, "larder: ")
			       : all[0]                    ? all
							   : "larder has failed");
	if (!all[0] && exit_status == 127)
		return err_set(err, -ENOEXEC, "cannot run kubectl; install it in a directory on PATH");
	if (!all[0])
		return err_set(err, -EIO, "kubectl exited with status %d and no message", exit_status);
	if (strstr(words, "error dialing backend")) /* so the command has not started */
		return err_set(err, -EHOSTUNREACH, "the API server cannot reach the pod's node: %s", words);
	if (forbidden)
		return err_set(err, -EACCES, "user %.400s; ask an administrator for this permission",
			       text_after(forbidden, " is forbidden: User "));
	if ((rest = text_after(words, "Error from server (NotFound): ")) != NULL)
		return err_set(err, -ENOENT, "%s", rest);
	if ((rest = text_after(words, "the server doesn't have a resource type ")) != NULL)
		return err_set(
			err, -ENOPKG,
			"this cluster has no %.80s; install Larder's chart, or choose another --context",
			rest);
	return err_set(err, -EIO, "kubectl: %s", words);
}
