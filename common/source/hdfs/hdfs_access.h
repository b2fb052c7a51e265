/*
 * hdfs_access - gives a new file or directory in HDFS its mode, or the owner, group, ACL and attributes of another.
 */
#ifndef COMMON_SOURCE_HDFS_HDFS_ACCESS_H
#define COMMON_SOURCE_HDFS_HDFS_ACCESS_H

#include "common/base/json.h"
#include "common/source/write/driver.h"

/* Starts zeroed. */
struct hdfs_access {
	uint32_t mode;                /* 0: the server's default */
	cJSON *status, *acl, *xattrs; /* owned responses about the model; NULL: it has none */
};

/* One operation on the job's key. The caller frees *ret; @ret may be NULL. */
int hdfs_request(const struct write_job *job, const char *method, const char *operation, cJSON **ret);

/* Combines the job's mode with what the file or directory @model has. @model may be NULL or missing. */
MUST_CHECK int hdfs_access_read(const struct write_job *job, const char *model, bool directory,
				struct hdfs_access *ret);

/* Sets @a and the job's metadata on its key, which is new and writable. It was created with @present_mode. */
MUST_CHECK int hdfs_access_apply(const struct write_job *job, const struct hdfs_access *a,
				 uint32_t present_mode);

/* Sets the job's mode and metadata on its key, which is the model of @a. */
MUST_CHECK int hdfs_access_change(const struct write_job *job, const struct hdfs_access *a);

/* Frees what @a holds. */
void hdfs_access_done(struct hdfs_access *a);
#define HDFS_ACCESS_CLEANUP __attribute__((cleanup(hdfs_access_done)))

#endif
