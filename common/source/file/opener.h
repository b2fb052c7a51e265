/*
 * opener - opens the files of a source as another user, over a pool of sockets that speak common/base/open_as.h.
 *
 * config->file.connect() makes such a socket, or returns -errno. Threads: any.
 */
#ifndef COMMON_SOURCE_FILE_OPENER_H
#define COMMON_SOURCE_FILE_OPENER_H

#include "common/source/source.h"

struct file_opener;

/* Connects at the first open. NULL: out of memory. */
MUST_CHECK struct file_opener *file_opener_new(const struct source_config *config);

/* As file_open() below the source's prefix, without following a link. */
MUST_CHECK int file_opener_open(struct file_opener *o, const char *path, int flags);

/* Accepts NULL; returns NULL. */
struct file_opener *file_opener_free(struct file_opener *o);

#endif
