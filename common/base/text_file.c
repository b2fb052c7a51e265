#include "common/base/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

/* The byte order mark at in[0] gives the byte order. */
static uint32_t code_unit(const uint8_t *in, size_t at)
{
	return in[0] == 0xff ? in[at] + 256u * in[at + 1] : 256u * in[at] + in[at + 1];
}

static int from_utf16(const uint8_t *in, size_t len, char *out, size_t *ret_len)
{
	*ret_len = 0;
	for (size_t i = 2; i + 1 < len; i += 2) {
		uint32_t c = code_unit(in, i);
		if (c >= 0xd800 && c < 0xe000) {
			i += 2;
			uint32_t low = i + 1 < len ? code_unit(in, i) : 0;
			if (c >= 0xdc00 || low < 0xdc00 || low >= 0xe000)
				return -EILSEQ;
			c = 0x10000 + ((c - 0xd800) << 10) + (low - 0xdc00);
		}
		*ret_len += put_utf8(c, out + *ret_len);
	}
	return len % 2 ? -EILSEQ : 0;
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
	if (utf16 && from_utf16((const uint8_t *)bytes, len, text, &len))
		return -EILSEQ;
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
