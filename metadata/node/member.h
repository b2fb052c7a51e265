/* member - the file that says whose disk a folder is on: docs/formats/member.md. */
#ifndef METADATA_NODE_MEMBER_H
#define METADATA_NODE_MEMBER_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "metadata/raft/raft.h"

struct member {
	uint64_t id, cluster;
};

/* A number by chance, not 0: for a new group. */
uint64_t member_draw(void);

/* Writes it, durably. 0 or -errno with words. */
MUST_CHECK int member_write(int dir_fd, const struct member *m, struct err *err);

/* 0; with words: -ENOENT (there is none), -ERR_CORRUPT, -ERR_UNSUPPORTED, or an error of the disk. */
MUST_CHECK int member_read(int dir_fd, struct member *ret, struct err *err);

/* Whether an empty disk may become that of member @id of @group. A number belongs to one disk: who had a vote and comes back
 * without his log could help to undo what he once acknowledged. */
bool member_may_join(const struct raft_members *group, uint64_t id);

#endif
