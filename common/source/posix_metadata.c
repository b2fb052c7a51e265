#include "common/source/posix_metadata.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "common/base/clock.h"

/* rclone writes modes in octal. Read so, they are files or directories, which the decimal ones of s3fs never are. */
static bool parse_value(bool is_mode, const char *text, uint32_t *ret)
{
	size_t len = strspn(text, "0123456789");

	if (!len || len > 10 || text[len])
		return false;
	unsigned long long value = strtoull(text, NULL, 10), octal = strtoull(text, NULL, 8);
	bool is_octal = *text == '0' || (len == 6 && S_ISREG(octal)) || (value < S_IFLNK && S_ISDIR(octal));
	*ret = (uint32_t)(is_mode && is_octal ? octal : value);
	return value < UINT32_MAX;
}

/* Seconds since 1970, with an optional sign and fraction. */
static bool parse_time(const char *text, int64_t *ret)
{
	const char *digits = text + (*text == '-'), *end = digits + strspn(digits, "0123456789");
	long long seconds = strtoll(digits, NULL, 10);

	if (end == digits || seconds >= INT64_MAX / NS_PER_S)
		return false;
	int64_t ns = seconds * NS_PER_S;

	end += *end == '.';
	for (int64_t unit = NS_PER_S / 10; *end >= '0' && *end <= '9'; unit /= 10)
		ns += (*end++ - '0') * unit;
	if (!*end)
		*ret = *text == '-' ? -ns : ns;
	return !*end;
}

void posix_metadata_add(struct posix_metadata *m, const char *name, const char *value)
{
	if (strcasecmp(name, "mode") == 0 && parse_value(true, value, &m->mode))
		m->fields |= POSIX_MODE;
	else if (strcasecmp(name, "uid") == 0 && parse_value(false, value, &m->uid))
		m->fields |= POSIX_UID;
	else if (strcasecmp(name, "gid") == 0 && parse_value(false, value, &m->gid))
		m->fields |= POSIX_GID;
	else if (strcasecmp(name, "mtime") == 0 && parse_time(value, &m->mtime_ns))
		m->fields |= POSIX_MTIME;
	else if (strcasecmp(name, POSIX_XATTRS_NAME) == 0)
		m->fields |= POSIX_XATTRS;
}
