/*
 * driver - what a kind of store implements to be writable. The callers in this folder validate arguments, check conditions that
 * the store may ignore, split large objects and recognize lost replies.
 */
#ifndef COMMON_SOURCE_WRITE_DRIVER_H
#define COMMON_SOURCE_WRITE_DRIVER_H

#include "common/source/kind.h"
#include "common/source/write.h"

#define WRITE_TAG_NAME \
	"lardertag" /* Azure allows no hyphen, and some proxies drop headers with an underscore */
#define WRITE_TAG_XATTR "user.larder.tag"

enum { WRITE_NAME_SIZE = 48, WRITE_ETAG_SIZE = 104 };
enum condition_support { CONDITIONS_UNKNOWN, CONDITIONS_ENFORCED, CONDITIONS_IGNORED };

struct web_call;
struct web_fetch;

/* The arguments and result of one call. */
struct write_job {
	const struct source_writer *writer;
	const char *key;
	struct source_condition condition;
	struct source_attributes attributes;
	struct source_object result; /* a driver that writes sets only the validator, if the store tells it */
	struct validator version;    /* set by head() if listings may give this instead of result.validator */
	bool is_probe;               /* leaves the condition to the store alone */
	struct err *err;
};

struct upload_part {
	uint64_t offset, size;
	bool sent;
	char etag[WRITE_ETAG_SIZE];
};

struct source_upload {
	struct source_writer writer;
	char *key, *strings; /* strings: those of attributes */
	struct source_attributes attributes;
	struct source_metadata metadata[SOURCE_METADATA_MAX];
	char name[WRITE_NAME_SIZE]; /* unique, and hidden from listings */
	bool begun, completed;
	pthread_mutex_t lock; /* guards parts and part_count while parts are in flight */
	struct upload_part *parts;
	uint32_t part_count;
	char *id;            /* S3: encoded for a query */
	uint32_t composites; /* GCS: intermediate objects */
	int dir_fd, fd;      /* file */
};

/* Functions return as those of write.h do. */
struct write_driver {
	enum condition_support conditions; /* UNKNOWN: it depends on the server */
	int (*head)(struct write_job *job);
	int (*put)(struct write_job *job,
		   const struct source_body *body); /* NULL: as an upload of one part */
	int (*copy)(struct write_job *job, const struct source_original *from); /* may be NULL */
	int (*symlink)(struct write_job *job, const char *target); /* may be NULL; sets all of the result */
	int (*remove)(struct write_job *job);
	/* May be NULL. Both names were checked just before. -ENOENT: @from or the parent of the key is missing. */
	int (*rename)(struct write_job *job, const struct source_original *from);
	uint8_t renamed_validator_len; /* if a rename changes a validator: how many of its first bytes stay */
	int (*discover)(struct write_job *job, unsigned *ret_capabilities); /* may be NULL */
	int (*has_keys)(struct write_job *job, bool *ret); /* may be NULL; the key has no final slash */
	int (*mkdir)(struct write_job *job); /* NULL with rmdir: directories are marker objects */
	int (*rmdir)(struct write_job *job);

	/* Multipart uploads need complete(), and part_call() or write_part(). part_call() sets all of @call but its body. */
	int (*begin)(struct write_job *job, struct source_upload *u);
	void (*part_call)(struct source_upload *u, uint32_t index, struct web_call *call);
	int (*write_part)(struct write_job *job, struct source_upload *u, uint64_t offset,
			  const struct source_body *body);
	/* Makes such a call copy a range of @from. Only for upload_whole(). */
	void (*copy_range)(struct source *s, const struct source_original *from,
			   const struct upload_part *part, struct web_call *call);
	bool omits_empty_parts; /* complete() skips them, so they are not sent */
	int (*complete)(struct write_job *job, struct source_upload *u, uint32_t count);
	void (*release)(struct write_job *job,
			struct source_upload *u); /* removes what is left in the store */
	int (*abort_older)(struct write_job *job, int64_t before_ns, uint64_t *count);

	/* Sets the URL and credentials of one try of a call. Loop thread. */
	int (*address)(const struct web_call *call, struct web_fetch *f);
};

extern const struct write_driver s3_writes, gcs_writes, azure_writes, hdfs_writes, file_writes;

static inline const struct write_driver *write_driver_of(const struct write_job *job)
{
	return job->writer->source->writes;
}

static inline bool write_canceled(const struct source_writer *w)
{
	return w->cancel && atomic_load(w->cancel);
}

/* An unconditional job for @key with the writer and error of @job. */
static inline struct write_job write_job_for(const struct write_job *job, const char *key)
{
	return (struct write_job){.writer = job->writer, .key = key, .err = job->err};
}

/* The job of a call of write.h. @condition and @attributes may be NULL. */
struct write_job write_job_of(const struct source_writer *w, const char *key,
			      const struct source_condition *condition,
			      const struct source_attributes *attributes, struct err *err);

/* The writer for cleaning up after a failure: brief, and not canceled. */
struct source_writer write_cleanup_writer(const struct source_writer *w);

/* Sets a message with the source and key; @why NULL is the text of @code. Returns @code. */
int write_fail(const struct write_job *job, int code, const char *why);

/* A random name that listings hide. */
void write_temporary_name(char ret[WRITE_NAME_SIZE]);

/* Checks the key and attributes, and that the source is writable and the call not canceled. */
MUST_CHECK int write_validate(const struct write_job *job);

/* Checks the job's condition by a stat. 0, -ERR_CONFLICT, or the error of the stat. */
MUST_CHECK int write_check_condition(struct write_job *job);

/* 0, or -ESTALE unless @from is still in the store. Replaces a version id in it by the validator that conditions take. */
MUST_CHECK int write_check_original(const struct write_job *job, struct source_original *from);

/* Turns the status @rc of writing @size bytes into the result of the call. */
MUST_CHECK int write_finish(struct write_job *job, int rc, uint64_t size, struct source_object *ret);

/* As source_upload_begin(), without validation. */
MUST_CHECK int upload_begin(struct write_job *job, struct source_upload **ret);

/* Writes @body, or if that is NULL copies @from, as a multipart upload. */
MUST_CHECK int upload_whole(struct write_job *job, const struct source_body *body,
			    const struct source_original *from);

/* Runs a listing with the prefix, hints and entries() of @request, and waits for its end. */
MUST_CHECK int write_list(const struct write_job *job, const struct source_list_request *request);

/* Whether a recursive listing of the job's directory has an entry. */
MUST_CHECK int write_lists_keys(const struct write_job *job, bool *ret);

/* Removes the temporary files in the job's directory; -ENOTEMPTY if it has other entries. */
MUST_CHECK int write_clear_directory(struct write_job *job);

#endif
