#include "common/base/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <unistr.h>

#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

/* @in begins with a byte order mark. @out holds 2 * @len bytes. */
static int from_utf16(const char *in, size_t len, char *out, size_t *ret_len)
{
	CLEANUP(mem_free) void *memory = mem_alloc(len);
	const uint16_t *units = memory;

	if (!memory)
		return -ENOMEM;
	memcpy(memory, in, len);
	if (len >= 2 && units[0] != 0xfeff)
		swab(in, memory, (ssize_t)len);
	*ret_len = 2 * len;
	int r = len % 2 || !u16_to_u8(units + 1, len / 2 - 1, (uint8_t *)out, ret_len) ? -EILSEQ : 0;
	explicit_bzero(memory, len);
	return r;
}

/* In place; returns the new length. */
static size_t normalize_lines(char *text, size_t len)
{
	bool has_lf = strchr(text, '\n') != NULL;
	size_t kept = 0;

	for (size_t i = 0; i < len; i++) {
		if ((!kept || text[kept - 1] == '\n') && strncmp(text + i, "\xef\xbb\xbf", 3) == 0) {
			i += 2;
			continue;
		}
		if (text[i] == '\r' && (!has_lf || i + 1 == len))
			text[i] = '\n';
		while (text[i] == '\n' && kept && text[kept - 1] == '\r')
			kept--;
		text[kept++] = text[i];
	}
	memset(text + kept, 0, len - kept);
	return kept;
}

int text_decode(const char *bytes, size_t len, char **ret, size_t *ret_len)
{
	bool utf16 = len >= 2 && (memcmp(bytes, "\xff\xfe", 2) == 0 || memcmp(bytes, "\xfe\xff", 2) == 0);
	CLEANUP(text_wipe) char *text = mem_calloc(len + 1, utf16 ? 2 : 1);

	if (!text)
		return -ENOMEM;
	int r = utf16 ? from_utf16(bytes, len, text, &len) : 0;
	if (r)
		return r;
	if (!utf16 && len)
		memcpy(text, bytes, len);
	*ret_len = strlen(text) == len ? normalize_lines(text, len) : len;
	*ret = TAKE(text);
	return 0;
}

int text_file_read(const char *path, size_t bytes_max, char **ret, size_t *ret_len)
{
	CLEANUP(free_str) char *bytes = NULL;
	size_t len;

	int r = strcmp(path, "-") == 0 ? fd_read_all(STDIN_FILENO, bytes_max, &bytes, &len)
				       : fd_read_file(AT_FDCWD, path, bytes_max, &bytes, &len);
	if (r)
		return r;
	r = text_decode(bytes, len, ret, ret_len);
	explicit_bzero(bytes, len);
	return r;
}

struct file_error file_error(int code, size_t bytes_max)
{
	struct file_error e;
	char limit[16];

	bytes_format(bytes_max, limit);
	(void)snprintf(e.text, sizeof e.text, "%s%s%s", err_text(code),
		       code == -EFBIG ? "; the limit is " : "", code == -EFBIG ? limit : "");
	return e;
}

char *text_wipe(char *text)
{
	if (text)
		explicit_bzero(text, strlen(text));
	return mem_free(text);
}
