/*
 * text_file - text as editors and shells save it, converted to UTF-8 with LF line ends.
 */
#ifndef COMMON_BASE_TEXT_FILE_H
#define COMMON_BASE_TEXT_FILE_H

#include <stddef.h>

#include "common/base/attr.h"

/* Converts UTF-16 that has a byte order mark, drops byte order marks at the start of lines, and converts CRLF (and CR, in a text
 * without LF). Other bytes stay, valid UTF-8 or not. A text with NUL bytes, such as the output of `find -print0`, keeps its CRs.
 * 0 with *ret NUL-terminated and owned by the caller; -EILSEQ for broken UTF-16; -ENOMEM. Pure. */
MUST_CHECK int text_decode(const char *bytes, size_t len, char **ret, size_t *ret_len);

/* Reads at most @bytes_max from @path ("-": standard input) and decodes them. Also -EFBIG, -errno. */
MUST_CHECK int text_file_read(const char *path, size_t bytes_max, char **ret, size_t *ret_len);

/* err_text() for a failed read of a file that may have @bytes_max; names that limit for -EFBIG. */
struct file_error {
	char text[96];
};
struct file_error file_error(int code, size_t bytes_max);

/* Wipes and frees a string that may hold credentials. NULL is fine; returns NULL. */
char *text_wipe(char *text);
DEFINE_CLEANUP(char *, text_wipe)

#endif
