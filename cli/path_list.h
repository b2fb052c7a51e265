/*
 * path_list - a list of paths of a dataset, one a line, as `--list` takes it.
 */
#ifndef CLI_PATH_LIST_H
#define CLI_PATH_LIST_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define PATH_LIST_BYTES_MAX (512u << 20)
#define PATH_LIST_LINES_MAX 10000000u

struct path_list {
	char *text;                 /* owned */
	ProtobufCBinaryData *paths; /* owned; they point into the text, without slashes at their ends */
	size_t count;
};

/* Reads @file; "-": standard input. Empty and repeated lines are passed over. 0 with *ret the caller's (path_list_done()); -EINVAL
 * with the number of the first line that is no path, -EFBIG, -errno; with words. */
MUST_CHECK int path_list_read(const char *file, struct path_list *ret, struct err *err);
void path_list_done(struct path_list *l);

/* As many paths from number @first on as fit one message to the node. Borrows from @l. */
struct path_list path_list_part(const struct path_list *l, size_t first);

#endif
