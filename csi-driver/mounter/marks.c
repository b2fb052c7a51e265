/*
 * The mark of a session: the source of its mount names its id and its client's socket. The mount table outlives every
 * process and only root writes it, so a mounter that was killed leaves behind whose each mount is.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csi-driver/mounter/state.h"

#define MARK_START "larder:"

int mark_format(const uint8_t *session, const char *socket, char out[MOUNTER_MARK_MAX])
{
	char hex[2 * MOUNTER_SESSION_BYTES + 1];

	for (size_t i = 0; i < MOUNTER_SESSION_BYTES; i++)
		(void)snprintf(hex + 2 * i, 3, "%02x", session[i]);
	int n = snprintf(out, MOUNTER_MARK_MAX, MARK_START "%s:%s", hex, socket);
	return n < MOUNTER_MARK_MAX ? 0 : -1;
}

static int hex_value(char c)
{
	const char *digits = "0123456789abcdef", *at = c ? strchr(digits, c) : NULL;

	return at ? (int)(at - digits) : -1;
}

static const char *parse_mark(const char *source, uint8_t *session)
{
	if (strncmp(source, MARK_START, strlen(MARK_START)) != 0)
		return NULL;
	source += strlen(MARK_START);
	for (size_t i = 0; i < MOUNTER_SESSION_BYTES; i++, source += 2) {
		int high = hex_value(source[0]), low = high < 0 ? -1 : hex_value(source[1]);
		if (low < 0)
			return NULL;
		session[i] = (uint8_t)(high << 4 | low);
	}
	return *source == ':' ? source + 1 : NULL;
}

void mountinfo_unescape(char *text)
{
	char *to = text;

	for (const char *from = text; *from; to++) {
		if (from[0] == '\\' && strspn(from + 1, "01234567") >= 3) {
			*to = (char)((from[1] - '0') << 6 | (from[2] - '0') << 3 | (from[3] - '0'));
			from += 4;
		} else {
			*to = *from++;
		}
	}
	*to = 0;
}

/* ID PARENT MAJOR:MINOR ROOT PATH OPTIONS [TAG...] - TYPE SOURCE SUPER-OPTIONS, where no field has a blank. A line that is broken
 * is nobody's. */
bool mark_read(char *line, uid_t owner, struct marked_mount *ret)
{
	static const char *const types[] = {[MARK_SESSION] = " - fuse.larder ",
					    [MARK_OVERLAY] = " - overlay ",
					    [MARK_UNFINISHED_OVERLAY] = " - tmpfs "};

	for (ret->kind = MARK_SESSION;
	     ret->kind < MARK_UNFINISHED_OVERLAY && !strstr(line, types[ret->kind]);)
		ret->kind++;
	const char *type = types[ret->kind];
	char *source = strstr(line, type), *options = source ? strchr(source + strlen(type), ' ') : NULL;
	char *fields[6], *rest = line, *end, user[32];

	(void)snprintf(user, sizeof user, ",user_id=%u,", owner);
	/* A setuid helper lets anybody mount a FUSE file system of any source, but only as what they are. */
	if (!options || (ret->kind == MARK_SESSION && !strstr(options, user)))
		return false;
	*source = *options = 0;
	source += strlen(type);
	for (size_t i = 0; i < LENGTH(fields); i++) {
		fields[i] = strsep(&rest, " ");
		if (!fields[i])
			return false;
	}
	ret->minor = (uint32_t)strtoul(fields[2] + MIN(strlen(fields[2]), 2u), &end, 10);
	if (strncmp(fields[2], "0:", 2) != 0 || *end || fields[3][0] != '/')
		return false;
	mountinfo_unescape(source);
	mountinfo_unescape(fields[3]);
	mountinfo_unescape(fields[4]);
	ret->noexec = strstr(fields[5], ",noexec") != NULL;
	ret->root = fields[3];
	ret->path = fields[4];
	ret->socket = parse_mark(source, ret->session);
	return ret->socket != NULL;
}

bool disk_mount_read(char *line, struct disk_mount *ret)
{
	const char *type = strstr(line, " - ");
	char *fields[6];

	if (!type || (strncmp(type, " - ext4 ", strlen(" - ext4 ")) != 0 &&
		      strncmp(type, " - xfs ", strlen(" - xfs ")) != 0))
		return false;
	for (size_t i = 0; i < LENGTH(fields); i++)
		if (!(fields[i] = strsep(&line, " ")))
			return false;
	mountinfo_unescape(fields[4]);
	*ret = (struct disk_mount){fields[2], fields[4], strcmp(fields[3], "/") == 0,
				   strncmp(fields[5], "rw", 2) == 0};
	return path_is_clean(ret->path, MOUNTER_PATH_MAX);
}
