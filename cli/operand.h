/*
 * operand - finds the Dataset that a command's argument means: a path in a mount, a source's URL, a model's name, or nothing.
 */
#ifndef CLI_OPERAND_H
#define CLI_OPERAND_H

#include "common/base/attr.h"

enum operand_flags {
	OPERAND_NEEDED = 1 << 0, /* without an argument, it is the only Dataset */
	OPERAND_WHOLE = 1 << 1,  /* the command takes no path, so one only selects its Dataset */
	OPERAND_WRITABLE =
		1 << 2, /* without an argument, read-only Datasets do not count beside writable ones */
	OPERAND_COMMIT = 1 << 3, /* a model's name means the directory of its current commit */
	OPERAND_PAST = 1 << 4,   /* a relative path in a mount need not exist any more */
	OPERAND_WHEN = 1 << 5,   /* a path or URL may end in @WHEN, unless a file has that name */
};

/* Rewrites *@operand as NAMESPACE/NAME[@WHEN][:/PATH], and sets *@instance if a mount tells it. Both may be NULL, and then point
 * to static memory. What is none of those forms stays. Returns -1: go on; otherwise the exit status, after a message. */
MUST_CHECK int operand_resolve(const char **instance, const char **operand, unsigned flags);

/* The instance whose mount has @path, in static memory; NULL if there is none. No daemon has to answer. */
const char *operand_instance_of(const char *path);

#endif
