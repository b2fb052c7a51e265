/*
 * folder - a real one for the shelf. It leaves room on its disk: the log of the group lives there too, and cannot do without.
 */
#ifndef METADATA_CHUNK_FOLDER_H
#define METADATA_CHUNK_FOLDER_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "metadata/chunk/shelf.h"

/* Opens "chunks" below @dir_fd, made durably if it is not there. The descriptor, or -errno with words. */
MUST_CHECK int chunk_folder_open(int dir_fd, struct err *err);

/* `folder` points to that descriptor. */
extern const struct shelf_ops chunk_folder_ops;

#endif
