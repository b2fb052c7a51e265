/*
 * file_queue - runs the steps of a copy or a snapshot as parallel tasks, and reports their progress.
 *
 * Threads: the job's own starts and awaits steps. The calls that note a result may come from any.
 */
#ifndef CACHE_NODE_JOB_FILE_QUEUE_H
#define CACHE_NODE_JOB_FILE_QUEUE_H

#include <pthread.h>

#include "cache-node/job/job.h"
#include "cache-node/tree/entry.h"

/* More than this needs the user's confirmation. */
#define UNCONFIRMED_FILES 10000u
#define UNCONFIRMED_BYTES (UINT64_C(10) << 30)

struct job_request {
	struct datasets *datasets;
	struct volumes *volumes;
	struct node_dataset *dataset; /* that the spec names */
	const Larder__V1__JobSpec *spec;
	int temp_dir_fd;
	job_progress_fn progress;
	void *ctx;
	struct cancel_token *cancel;
};

struct file_queue {
	struct job_request request;
	_Atomic uint64_t bytes_read; /* that went through the node */
	_Atomic uint64_t keys_replaced, keys_dropped, tags_dropped, without_checksum; /* as in CopyCounts */

	/* The job's thread sets these. */
	uint64_t files, bytes;         /* that are planned */
	Larder__V1__CopyCounts counts; /* its planned fields */
	bool is_counted, is_captured;
	const char *awaited;                  /* static; what the job is waiting for, or NULL */
	char target[VFS_PATH_MAX + 1];        /* for counts.target */
	Larder__V1__SnapshotInfo **snapshots; /* owned, as each is */
	size_t snapshot_count;
	struct queue_watcher {
		int (*check)(void *ctx,
			     struct err *err); /* with each report; an error ends the job. May be NULL */
		void *ctx;
	} watchers[2];

	/* Private */
	int64_t started_ns, reported_ns;
	bool is_cancelled;
	struct err abort;     /* of a watcher, which has cancelled the steps */
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t step_ended;
	uint32_t running;
	uint64_t done[COPY_METHODS], failed, bytes_not_read, bytes_done;
	struct err error; /* of the first step that failed */
	Larder__V1__Failure failures[JOB_FAILURES_MAX];
	size_t failure_count;
};

/* NULL without memory. */
MUST_CHECK struct file_queue *file_queue_new(const struct job_request *request);

/* It must be idle. Accepts NULL; returns NULL. */
struct file_queue *file_queue_free(struct file_queue *q);

/* Runs @run with a new queue, which must be idle afterwards. After a success it reports the end. */
MUST_CHECK int file_queue_run(const struct job_request *q,
			      int (*run)(struct file_queue *queue, struct err *err), struct err *err);

/* Reports if that is due. Returns 0, or with a message -ECANCELED or the error of a step. */
MUST_CHECK int file_queue_poll(struct file_queue *q, struct err *err);

/* Waits for a free place, and runs @step on a task. Returns as file_queue_poll(), and after an error @step does not run. */
typedef int file_step_fn(void *item, struct err *err);
MUST_CHECK int file_queue_start(struct file_queue *q, const char *subject, file_step_fn *step, void *item,
				struct err *err);

/* Waits for all steps, and forgets their errors. Returns @status unless that is 0; else as file_queue_poll(). */
MUST_CHECK int file_queue_drain(struct file_queue *q, int status, struct err *err);

/* Counts a file that is done, or one that has failed without ending the job. */
void file_queue_note_done(struct file_queue *q, enum copy_method method, uint64_t size);
void file_queue_note_failure(struct file_queue *q, const char *path, int code, const struct err *why);

/* Forgets the files that are done, so that they can be counted again. */
void file_queue_reset_counts(struct file_queue *q);

/* Whether a file has failed. */
bool file_queue_has_failures(struct file_queue *q);

/* The totals are known: reports them, or fails with -E2BIG if they need a confirmation. @bytes is what would be copied; the files
 * in counts.planned_existing are not. */
MUST_CHECK int file_queue_confirm(struct file_queue *q, uint64_t bytes, bool is_confirmed, struct err *err);

/* Reports now. */
void file_queue_report(struct file_queue *q);

#endif
