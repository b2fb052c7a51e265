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

enum { RECORD_BYTES_MAX = 32 << 10, UNWRITTEN_S = 3600 };

static const char *file_name(const char *name, char ret[WRITE_NAME_SIZE])
{
	(void)snprintf(ret, WRITE_NAME_SIZE, RECORD_PREFIX "%s", name + strlen(SOURCE_TEMPORARY_PREFIX));
	return ret;
}

int record_open(const struct write_job *job, const char *name, const char *id)
{
	const int *dir_fd = job->writer->records_fd;
	char file[WRITE_NAME_SIZE];
	int fd =
		dir_fd ? openat(*dir_fd, file_name(name, file), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600)
		       : -1;

	if (fd < 0 || (flock(fd, LOCK_EX) == 0 && dprintf(fd, "%s\n%s", id ? id : "", job->key) > 0))
		return fd;
	record_close(job->writer, name, fd, true);
	return -1;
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

static int clean_record(const struct source_writer *w, const char *file, uint64_t *count, struct err *err)
{
	CLEANUP(fd_close) int fd = openat(*w->records_fd, file, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	CLEANUP(free_str) char *text = NULL;
	char name[WRITE_NAME_SIZE];
	struct stat st;
	size_t len;

	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0 || fstat(fd, &st) < 0 || !st.st_nlink ||
	    fd_read_all(fd, RECORD_BYTES_MAX, &text, &len) != 0)
		return 0;
	char *key = strchr(text, '\n');
	if (!key && clock_wall_ns() / NS_PER_S - st.st_mtime < UNWRITTEN_S)
		return 0; /* its upload may be about to lock it */
	if (key && key[1] && w->source->writes->discard) {
		*key++ = '\0';
		(void)snprintf(name, sizeof name, SOURCE_TEMPORARY_PREFIX "%.24s",
			       file + strlen(RECORD_PREFIX));
		struct write_job job = {.writer = w, .key = key, .err = err};
		bool is_of_probe = strcmp(key, name) == 0; /* the temporary object itself */
		int rc = (is_of_probe ? write_discard_beside : w->source->writes->discard)(&job, name, text);
		if (rc)
			return rc;
		++*count;
	}
	(void)unlinkat(*w->records_fd, file, 0);
	return 0;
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
