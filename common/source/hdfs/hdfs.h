/*
 * hdfs - what reads and writes over WebHDFS share.
 */
#ifndef COMMON_SOURCE_HDFS_HDFS_H
#define COMMON_SOURCE_HDFS_HDFS_H

#include "common/source/rest/rest.h"

/* The URL of an operation on the active NameNode, owned by the caller. NULL if an argument is, or memory is out. Loop thread. */
MUST_CHECK char *hdfs_url(struct web_source *web, const char *path, const char *query);

/* Fills @e from a FileStatus. False if it is malformed. */
MUST_CHECK bool hdfs_parse_status(const cJSON *status, struct source_entry *e);

#endif
