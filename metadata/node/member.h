/* member - the file that says whose disk a folder is on: docs/formats/member.md. */
#ifndef METADATA_NODE_MEMBER_H
#define METADATA_NODE_MEMBER_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

struct member {
	uint64_t id, cluster;
};

/* A number by chance, not 0: for a new group. */
uint64_t member_draw(void);

/* Writes it, durably. 0 or -errno with words. */
MUST_CHECK int member_write(int dir_fd, const struct member *m, struct err *err);

/* 0; with words: -ENOENT (there is none), -ERR_CORRUPT, -ERR_UNSUPPORTED, or an error of the disk. */
MUST_CHECK int member_read(int dir_fd, struct member *ret, struct err *err);

#endif
