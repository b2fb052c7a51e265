/*
 * directory - where a master keeps its replica of a data group: group-N/ in its state directory, @dir_fd.
 */
#ifndef METADATA_SHARD_DIRECTORY_H
#define METADATA_SHARD_DIRECTORY_H

#include "metadata/node/member.h"
#include "metadata/node/node.h"

/* Whether the replica was ever created. It must not be created twice under one member id: it would forget its votes. */
bool shard_directory_exists(int dir_fd, uint32_t number);

/* Returns a descriptor that the caller closes, or -errno with a message. */
MUST_CHECK int shard_directory_open(int dir_fd, uint32_t number, struct err *err);

/* Creates the replica durably, over what an interrupted attempt left. 0, or -errno with a message. */
MUST_CHECK int shard_directory_create(int dir_fd, uint32_t number, const struct member *self,
				      const struct node_birth *birth, struct err *err);

#endif
