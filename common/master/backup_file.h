/*
 * backup_file - a backup of the masters as a file (docs/formats/backup.md), for programs that only carry it.
 */
#ifndef COMMON_MASTER_BACKUP_FILE_H
#define COMMON_MASTER_BACKUP_FILE_H

#include "common/kube/json.h"
#include "common/master/masters.h"

/* Writes a backup of the master at @address to @fd. 0 or -errno with a message; *ret_bytes is what was written in either case. */
MUST_CHECK int backup_file_fetch(const char *address, struct tls *tls, int fd, uint64_t *ret_bytes,
				 struct err *err);

/* 0 if the file at @fd is a backup and matches its checksum; else -ERR_CORRUPT or -errno, with a message. */
MUST_CHECK int backup_file_check(int fd, struct err *err);

/* If @path is a backup of another group than @own, it may be the last one of masters that lost their state. It is then renamed to
 * PATH.GROUP-N, with a warning on standard error. 0, or -errno with a message. */
MUST_CHECK int backup_file_keep_foreign(const char *path, const char *own, struct err *err);

/* Does that, and durably renames the backup @part to @path. 0, or -errno with a message. */
MUST_CHECK int backup_file_replace(const char *part, const char *path, struct err *err);

/* Adds Larder's claims, from the lists that saved_claims_make() takes, to the checked backup at @fd. 0 or -errno with a message. */
MUST_CHECK int backup_file_add_claims(int fd, const cJSON *volumes, const cJSON *claims, struct err *err);

/* Reads them from a checked backup. *ret is the caller's, and NULL if there are none. 0 or -errno with a message. */
MUST_CHECK int backup_file_claims(int fd, cJSON **ret, struct err *err);

#endif
