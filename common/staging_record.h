/*
 * staging_record - the file in a node's state directory that lists the disks that may have staged data, one path on each line.
 */
#ifndef COMMON_STAGING_RECORD_H
#define COMMON_STAGING_RECORD_H

#define STAGING_DISKS       "staging-disks"
#define STAGING_DISKS_BYTES (16u << 10)

#endif
