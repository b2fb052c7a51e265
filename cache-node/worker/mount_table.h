/*
 * mount_table - the mount points of this process's mount namespace.
 */
#ifndef CACHE_NODE_WORKER_MOUNT_TABLE_H
#define CACHE_NODE_WORKER_MOUNT_TABLE_H

#include <stdio.h>

/* Starts zeroed. */
struct mount_table {
	FILE *file;
	char **points; /* sorted */
	size_t count;
};

/* Reads the table if it has changed. What cannot be read is missing from it. */
void mount_table_refresh(struct mount_table *t);

/* Whether something is mounted inside @directory. */
bool mount_table_has_below(const struct mount_table *t, const char *directory);

/* Frees the table, and zeroes @t. */
void mount_table_done(struct mount_table *t);

#endif
