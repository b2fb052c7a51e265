/*
 * staged_data - where a node keeps written data (docs/formats/staging.md), for the programs that must not delete or hide it.
 */
#ifndef COMMON_BASE_STAGED_DATA_H
#define COMMON_BASE_STAGED_DATA_H

#define STAGING_ORPHANS "orphans" /* the directory beside "staging" for data that the masters do not know */

/* The file in a node's state directory that lists the disks that may have such data, one path on each line. */
#define STAGING_DISKS       "staging-disks"
#define STAGING_DISKS_BYTES (16u << 10)

/* Whether the tier or state directory @folder has written data, orphans included, or may have. */
bool has_staged_data(const char *folder);

#endif
