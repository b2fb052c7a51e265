/* member - the file that says whose disk a folder is on: docs/formats/member.md. */
#ifndef METADATA_NODE_MEMBER_H
#define METADATA_NODE_MEMBER_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "metadata/raft/raft.h"

/* People and certificates know a master by its number. The consensus knows a disk: who comes back without his log under the same id
 * could help to undo what he once acknowledged. So an id is both (docs/design/raft.md). */
#define MEMBER_NUMBER_MAX UINT64_C(0xffff)
#define MEMBER_HEIR \
	UINT64_C(0x10000) /* it took the place of a voter, and gets the vote without being asked for */
#define MEMBER_DISK_SHIFT 17
#define MEMBER_DISK_MAX   ((UINT64_C(1) << 46) - 1)

static inline uint64_t member_number(uint64_t id)
{
	return id & MEMBER_NUMBER_MAX;
}

static inline uint64_t member_disk(uint64_t id)
{
	return id >> MEMBER_DISK_SHIFT;
}

struct member {
	uint64_t id, cluster;
};

/* A number by chance, not 0: for a new group. */
uint64_t member_draw(void);

/* Writes it, durably. 0 or -errno with words. */
MUST_CHECK int member_write(int dir_fd, const struct member *m, struct err *err);

/* 0; with words: -ENOENT (there is none), -ERR_CORRUPT, -ERR_UNSUPPORTED, or an error of the disk. */
MUST_CHECK int member_read(int dir_fd, struct member *ret, struct err *err);

/* The member that stands for master @number: while a disk takes the place of another, one with a vote goes first. NULL: none. */
const struct raft_member *member_find(const struct raft_members *group, uint64_t number);

/* What gives the empty @disk the place of master @number in @group, one change at a time. 1: *ret is the next one; 0: it is the
 * only one of that number, and may start as ret->member; -ENOENT: the number has no place. Pure. */
MUST_CHECK int member_succeed(const struct raft_members *group, uint64_t number, uint64_t disk,
			      struct raft_change *ret);

#endif
