/*
 * Local records of unfinished uploads, so that Larder removes what it has started and nothing else.
 *
 * A record is the file "upload-SUFFIX" with the text "ID\nKEY". Its upload holds a lock on it, which ends with the process.
 */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/write/driver.h"

#define RECORD_PREFIX "upload-"

enum { RECORD_BYTES_MAX = 32 << 10, UNWRITTEN_S = 3600, REFUSED_PROBE_S = 7 * 24 * 3600 };

static const char *file_name(const char *name, char ret[WRITE_NAME_SIZE])
{
	(void)snprintf(ret, WRITE_NAME_SIZE, RECORD_PREFIX "%s", name + strlen(SOURCE_TEMPORARY_PREFIX));
	return ret;
}

int record_open(const struct write_job *job, const char *name, const char *id)
{
	const int *dir_fd = job->writer->records_fd;
	char file[WRITE_NAME_SIZE];

	if (!dir_fd)
		return -EBADF;
	int fd = openat(*dir_fd, file_name(name, file), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return -errno;
	if (flock(fd, LOCK_EX) == 0 && dprintf(fd, "%s\n%s", id ? id : "", job->key) > 0)
		return fd;
	record_close(job->writer, name, fd, true);
	return -EIO;
}

static int lock_record(int dir_fd, const char *file, struct stat *ret)
{
	int fd = openat(dir_fd, file, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0)
		return -errno;
	if (flock(fd, LOCK_EX | LOCK_NB) == 0 && fstat(fd, ret) == 0 && ret->st_nlink)
		return fd;
	(void)fd_close(fd);
	return -EBUSY;
}

int record_reopen(const struct source_writer *w, const char *name)
{
	char file[WRITE_NAME_SIZE];
	struct stat st = {0};
	int fd = lock_record(*w->records_fd, file_name(name, file), &st);

	if (fd < 0 || st.st_size)
		return fd;
	(void)fd_close(fd); /* an empty record names no object, and its upload may be about to lock it */
	return -EBUSY;
}

void record_close(const struct source_writer *w, const char *name, int fd, bool clean)
{
	char file[WRITE_NAME_SIZE];

	if (fd >= 0 && clean)
		(void)unlinkat(*w->records_fd, file_name(name, file), 0);
	(void)fd_close(fd);
}

int write_discard_beside(struct write_job *job, const char *name, const char *id)
{
	const char *slash = strrchr(job->key, '/');
	CLEANUP(free_str)
	char *key = mem_printf("%.*s%s", slash ? (int)(slash + 1 - job->key) : 0, job->key, name);
	struct write_job temporary = write_job_for(job, key);
	int rc = key ? write_driver_of(job)->remove(&temporary) : write_fail(job, -ENOMEM, NULL);

	(void)id;
	return rc == -ENOENT ? 0 : rc;
}

/* Deletes the object version by version, because a versioned bucket bills for each. If the store refuses that or has no
 * versions, it sends a plain deletion. */
static int remove_versions(struct write_job *job)
{
	const struct write_driver *d = write_driver_of(job);
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < PROBE_VERSIONS_MAX; i++) {
		struct write_job latest = {.writer = job->writer, .key = job->key, .is_probe = true};

		rc = d->head(&latest);
		if (rc == -ENOENT)
			return 0;
		if (rc == 0)
			rc = latest.version.len ? d->remove(&latest) : -EOPNOTSUPP;
	}
	if (rc && !source_is_refusal(rc)) /* a delete marker would hide the versions from the next attempt */
		return err_set(job->err, rc, "cannot delete the temporary object %s", job->key);
	rc = d->remove(job);
	return rc == -ENOENT ? 0 : rc;
}

/* The job's key is the temporary name @name, or is below it. */
static int discard_probe(struct write_job *job, const char *name)
{
	struct write_job file = write_job_for(job, name);
	bool is_marker = strcmp(job->key + strlen(name), "/") == 0; /* which some stores turn into a file */
	int rc = is_marker ? remove_versions(&file) : 0;

	return rc ? rc : remove_versions(job);
}

static int clean_record(const struct source_writer *w, const char *file, uint64_t *count, struct err *err)
{
	struct stat st = {0};
	CLEANUP(fd_close) int fd = lock_record(*w->records_fd, file, &st);
	CLEANUP(free_str) char *text = NULL;
	char name[WRITE_NAME_SIZE];
	size_t len;

	if (fd < 0 || fd_read_all(fd, RECORD_BYTES_MAX, &text, &len) != 0)
		return 0;
	char *key = strchr(text, '\n');
	int64_t age_s = clock_wall_ns() / NS_PER_S - st.st_mtime;
	if (!key && age_s < UNWRITTEN_S)
		return 0; /* its upload may be about to lock it */
	(void)snprintf(name, sizeof name, SOURCE_TEMPORARY_PREFIX "%.24s", file + strlen(RECORD_PREFIX));
	const char *suffix = key ? text_after(key + 1, name) : NULL;
	bool is_of_probe = suffix && (!*suffix || *suffix == '/');
	if (is_of_probe || (key && key[1] && w->source->writes->discard)) {
		*key++ = '\0';
		struct write_job job = {.writer = w, .key = key, .err = err};
		int rc = is_of_probe ? discard_probe(&job, name)
				     : w->source->writes->discard(&job, name, text);
		/* The credentials may never allow the deletion, so an old record of a probe is dropped. */
		if (rc && !(is_of_probe && source_is_refusal(rc) && age_s > REFUSED_PROBE_S))
			return rc;
		*count += rc == 0;
	}
	(void)unlinkat(*w->records_fd, file, 0);
	return 0;
}

int record_clean(const struct source_writer *w, const char *name, struct err *err)
{
	char file[WRITE_NAME_SIZE];
	uint64_t count = 0;

	return w->records_fd ? clean_record(w, file_name(name, file), &count, err) : 0;
}

int source_clean_recorded(const struct source_writer *w, uint64_t *ret_count, struct err *err)
{
	int rc = 0, fd = w->records_fd && w->source->writes
				 ? openat(*w->records_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
				 : -1;
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);

	*ret_count = 0;
	if (!dir) {
		(void)fd_close(fd);
		return 0;
	}
	/* One refusal says nothing about the other records, but an outage does. */
	for (const struct dirent *e; (!rc || source_is_refusal(rc)) && (e = readdir(dir));) {
		int cleaned =
			text_after(e->d_name, RECORD_PREFIX) ? clean_record(w, e->d_name, ret_count, err) : 0;
		rc = cleaned ? cleaned : rc;
	}
	(void)closedir(dir);
	return rc;
}
