/*
 * names - datasets and paths as people write them: [NAMESPACE/]NAME[@WHEN][:/PATH].
 */
#ifndef CLI_NAMES_H
#define CLI_NAMES_H

#include <limits.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define WHEN_TEXT_MAX  140
#define NAME_LABEL_MAX 63 /* bytes of a DNS label (RFC 1123) */

/* Lower-case letters, digits and "-", not at the ends, 1 to 63 bytes. */
bool name_label_valid(const char *text);

struct dataset_ref {
	char namespace_[NAME_LABEL_MAX + 1]; /* "default" where none was given */
	char name[NAME_LABEL_MAX + 1];
	const char *
		path; /* after ":", without its leading slashes; "" where none was given; points into the text */
	bool has_path;                /* there was a colon */
	char when[WHEN_TEXT_MAX + 1]; /* after "@"; "" where none was given */
	bool force;                   /* the command has --force; parsing clears it */
};

/* 0; -EINVAL with words. */
MUST_CHECK int dataset_ref_parse(const char *text, struct dataset_ref *ret, struct err *err);

/* The same, for a command that reads and so takes "@WHEN" too. */
MUST_CHECK int dataset_ref_parse_at(const char *text, struct dataset_ref *ret, struct err *err);

/* "[NAMESPACE/]NAME" of a Secret or the like, in the same form; colons are refused. 0; -EINVAL with words. */
MUST_CHECK int dataset_ref_parse_name(const char *text, struct dataset_ref *ret, struct err *err);

/* Whether @path holds a glob's special characters. */
bool path_is_glob(const char *path);

/* The globs that @path stands for, and how many: none for "", which is all; without special characters it means that file, or all
 * below that folder. They are @path itself and @below. */
size_t path_globs(const char *path, char below[PATH_MAX + 8], char *globs[2]);

#endif
