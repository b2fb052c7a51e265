/*
 * hdfs_metadata - keeps the mode, the numeric owner and the extended attributes that a mount has given to a file or directory.
 *
 * HDFS knows owners only by name, and all of Larder's files have its own. So one attribute of the file holds what an object
 * store keeps as metadata, as lines of NAME=VALUE.
 */
#ifndef COMMON_SOURCE_HDFS_HDFS_METADATA_H
#define COMMON_SOURCE_HDFS_HDFS_METADATA_H

#include "common/base/json.h"
#include "common/source/write/driver.h"

/* The `describe_rights` of the driver. */
MUST_CHECK int hdfs_metadata_read(struct write_job *job, struct source_description *ret);

/* Stores the job's metadata at its key, together with the other names that @former has. That is a response to GETXATTRS, or
 * NULL. The file must be writable. */
MUST_CHECK int hdfs_metadata_write(const struct write_job *job, const cJSON *former);

#endif
