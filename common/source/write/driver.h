/*
 * driver - what a kind of store implements to be writable. The callers in this folder validate arguments, check conditions that
 * the store may ignore, split large objects and recognize lost replies.
 */
#ifndef COMMON_SOURCE_WRITE_DRIVER_H
#define COMMON_SOURCE_WRITE_DRIVER_H

#include "common/base/clock.h"
#include "common/source/kind.h"
#include "common/source/store_profile.h"
#include "common/source/write.h"
#include "common/source/write/part_plan.h"

#define WRITE_TAG_NAME \
	"lardertag" /* Azure allows no hyphen, and some proxies drop headers with an underscore */
#define WRITE_TAG_XATTR "user.larder.tag"

#define WRITE_SMALL_BYTES          (64u << 10)
#define WRITE_REQUEST_BYTES_MAX    (UINT64_C(5000) << 20) /* of Put Blob; PutObject takes a little more */
#define PROBE_RETRY_NS             (600 * NS_PER_S) /* until a probe that the store has refused is repeated */
#define SOURCE_DATA_LAKE_IS_SILENT (1u << 16)       /* beside enum source_capability */

enum { WRITE_NAME_SIZE = 48, WRITE_ETAG_SIZE = 104, WRITE_ATTEMPTS_MAX = 4 };
enum condition_support { CONDITIONS_UNKNOWN, CONDITIONS_ENFORCED, CONDITIONS_IGNORED };

enum delete_support { DELETES_UNKNOWN, DELETES_ALLOWED, DELETES_REFUSED };

enum marker_support { MARKERS_UNKNOWN, MARKERS_KEPT, MARKERS_BECOME_FILES };

struct web_call;
struct web_fetch;

/* What the store has just said about the `like` of a write. */
struct write_original {
	struct source_description description;
	enum metadata_change {
		CHANGES_METADATA,
		CHANGES_ONLY_MTIME,
		CHANGES_NOTHING
	} change;                   /* by the write's own pairs */
	bool is_untagged;           /* the store has counted no tags */
	bool has_room, has_content; /* in the next, which then has WRITE_SMALL_BYTES */
	char content[];
};

/* The arguments and result of one call. */
struct write_job {
	const struct source_writer *writer;
	const char *key;
	struct source_condition condition;
	struct source_attributes attributes;
	struct source_object result; /* a driver that writes sets only the validator, if the store tells it */
	struct validator version;    /* the version id, which listings may give instead of result.validator */
	bool is_probe; /* leaves the condition to the store alone; remove() deletes the version for good */
	char first_tag[SOURCE_TAG_MAX + 1]; /* of an upload that is continued */
	bool again;                         /* the attempt failed in a way that a new upload may avoid */
	bool hides_keys;                    /* set by head(); see source_hides_keys() */
	bool is_refused_wrongly; /* set by write_finish(): the store has reported a conflict, but the condition holds */
	bool without_crc; /* S3: the next attempt must not use CRC32C */
	bool at_once;     /* the next attempt must not use parts */
	int64_t age_ns; /* set by head(): how long ago the object was written, by the store's clock; 0: unknown */
	int64_t asked_ns;                /* as in source_rmdir() */
	struct write_original *original; /* borrowed; NULL unless it is as new as this attempt */
	struct err *err;
};

struct upload_part {
	uint64_t offset, size;
	bool sent, copied;
	char etag[WRITE_ETAG_SIZE], checksum[12]; /* S3 */
};

struct source_upload {
	struct source_writer writer;
	char *key;
	struct source_description *kept; /* holds the attributes */
	char name[WRITE_NAME_SIZE];      /* unique, and hidden from listings */
	bool begun, completed;
	bool has_copies; /* some parts are copied inside the store */
	bool appends;    /* the only copied part is the first, and is of the object that is replaced */
	int record_fd;
	pthread_mutex_t lock; /* guards parts and part_count while parts are in flight */
	struct upload_part *parts;
	uint32_t part_count;
	char *id;          /* S3: encoded for a query */
	bool uses_crc;     /* S3: parts carry a CRC32C instead of an MD5 */
	uint32_t composed; /* GCS: the count of a completion that has begun to merge the parts */
	uint32_t levels;   /* GCS: rounds of merging that are done */
	char *base_key;    /* GCS: the object that is part 0, if it appends */
	struct validator base;
	int dir_fd, fd; /* file */
};

/* Functions return as those of write.h do. */
struct write_driver {
	enum condition_support conditions; /* UNKNOWN: it depends on the server */
	int (*head)(struct write_job *job);
	/* As head(), and fills the empty @ret. @all: also what costs further requests. NULL: the driver handles `like` itself. */
	int (*describe)(struct write_job *job, bool all, struct source_description *ret);
	/* For a store without that: adds what it knows of posix_metadata.h about a file or directory. May be NULL. */
	int (*describe_rights)(struct write_job *job, struct source_description *ret);
	int (*put)(struct write_job *job,
		   const struct source_body *body); /* NULL: as an upload of one part */
	int (*copy)(struct write_job *job, const struct source_original *from); /* may be NULL */
	int (*symlink)(struct write_job *job, const char *target); /* may be NULL; sets all of the result */
	int (*remove)(struct write_job *job);
	int (*remove_batch)(struct write_job *job, const char *const *keys, size_t count,
			    bool *ret_deleted); /* may be NULL */
	/* Changes the metadata without writing the data again. May be NULL. After a refusal the object is copied instead. */
	int (*patch)(struct write_job *job);
	bool merges_patches; /* patch() needs only the new pairs, and no original */
	int (*move)(struct write_job *job,
		    const struct source_original *from); /* may be NULL; needs merges_patches */
	void (*profile)(struct source *s,
			struct store_profile *p); /* adds what only the driver knows; may be NULL */
	int (*set_tags)(struct write_job *job, const char *xml); /* may be NULL */
	/* May be NULL. Both names were checked just before. -ENOENT: @from or the parent of the key is missing. */
	int (*rename)(struct write_job *job, const struct source_original *from);
	uint8_t renamed_validator_len; /* if a rename changes a validator: how many of its first bytes stay */
	int (*discover)(struct write_job *job,
			unsigned *ret_capabilities);       /* may be NULL. 1: there may be more */
	int (*has_keys)(struct write_job *job, bool *ret); /* may be NULL; the key has no final slash */
	int (*mkdir)(struct write_job *job);               /* NULL: directories are marker objects */
	int (*mark_directory)(
		struct write_job *job);      /* replaces write_change_marker() for a mkdir; may be NULL */
	int (*rmdir)(struct write_job *job); /* NULL: deletes the marker */
	/* For a store that forgets markers; both may be NULL. The second runs after a head() of one that is about to change. */
	bool (*may_record_markers)(struct source *s);
	int (*record_marker)(const struct write_job *head, bool exists, bool is_removal);

	/* Multipart uploads need complete(), and part_call() or write_part(). */
	int (*begin)(struct write_job *job, struct source_upload *u);
	/* Fills @call, which has its body already unless the part is copied. */
	int (*part_call)(struct write_job *job, struct source_upload *u, uint32_t index,
			 struct web_call *call);
	/* Notes the response in @part. May be NULL. */
	int (*part_done)(struct write_job *job, struct upload_part *part, const struct web_call *call);
	int (*write_part)(struct write_job *job, struct source_upload *u, uint64_t offset,
			  const struct source_body *body);
	/* Makes a part_call() copy a range of @from. */
	void (*copy_range)(struct source *s, const struct source_original *from,
			   const struct planned_part *part, struct web_call *call);
	/* The alternative to copy_range(): takes the range without such a call. */
	int (*copy_part)(struct write_job *job, struct source_upload *u, const struct source_original *from,
			 const struct planned_part *part);
	bool copies_whole_objects; /* only all of an object can be a part, and only before those that are sent */
	bool omits_empty_parts;    /* complete() skips them, so they are not sent */
	int (*complete)(struct write_job *job, struct source_upload *u, uint32_t count);
	/* A step of @u has failed with @rc. Returns true if the driver will do a new upload differently. May be NULL. */
	bool (*adapt)(struct write_job *job, const struct source_upload *u, int rc);
	/* Removes what the upload @name to the job's key has left in the store. NULL: the store does that itself. */
	int (*discard)(struct write_job *job, const char *name, const char *id);
	/* As source_each_upload(), with the job's key as the prefix. May be NULL. */
	int (*each_upload)(const struct write_job *job, source_upload_fn *visit, void *ctx);
	bool discards_completed; /* even a completed upload may leave something */

	void (*observe)(struct source *s,
			const struct web_call *call); /* learns from a response; may be NULL */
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
	return (w->cancel && atomic_load(w->cancel)) ||
	       (w->deadline_ns && clock_boot_ns() > *w->deadline_ns) ||
	       (w->caller && w->caller->has_given_up(w->caller->ctx));
}

/* An unconditional job for @key with the writer and error of @job. */
static inline struct write_job write_job_for(const struct write_job *job, const char *key)
{
	return (struct write_job){.writer = job->writer, .key = key, .err = job->err};
}

/* The job goes on without tags that its object has or may have. */
static inline void write_note_lacking_tags(const struct write_job *job)
{
	if (job->writer->lacks_tags)
		*job->writer->lacks_tags = true;
}

/* The key of the file whose access rights a file system gives to the job's file, or NULL. */
static inline const char *write_model_key(const struct write_job *job)
{
	return job->attributes.like || job->attributes.is_new ? job->attributes.like : job->key;
}

/* The job of a call of write.h. @condition and @attributes may be NULL. */
struct write_job write_job_of(const struct source_writer *w, const char *key,
			      const struct source_condition *condition,
			      const struct source_attributes *attributes, struct err *err);

/* The writer for cleaning up after a failure: brief, and not canceled. */
struct source_writer write_cleanup_writer(const struct source_writer *w);

/* Sets a message with the source and key; @why NULL is the text of @code. Returns @code. */
int write_fail(const struct write_job *job, int code, const char *why);

/* For a step that fails with @rc after the store was changed: turns a refusal, which means that nothing happened, into -EIO. */
MUST_CHECK int write_after_change(const struct write_job *job, int rc);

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

/* Whether the store has answered with a conflict that no other writer explains. @rc is from write_finish(). */
static inline bool write_is_unexplained(const struct write_job *job, int rc)
{
	return rc == -EBUSY || (rc == -ERR_CONFLICT && job->is_refused_wrongly);
}

/* A copy of the job's error, which later steps overwrite. */
static inline struct err write_last_error(const struct write_job *job)
{
	return job->err ? *job->err : (struct err){0};
}

/* Makes an empty file through the Data Lake endpoint of Azure, as Spark does. */
MUST_CHECK int azure_create_path(struct write_job *job);

/* After the put of a @marker: reads its mode back, until it is known whether the store keeps that. */
void write_check_marker_mode(const struct write_job *marker);

/* Puts or deletes the marker object of the job's directory. */
MUST_CHECK int write_change_marker(struct write_job *job, bool create);

/* Completes the job's attributes from their `like` and the writer's defaults. They may then point into *ret, which the caller
 * frees with mem_free(). @copy_of is NULL unless the content is that of `like`. */
MUST_CHECK int write_resolve(struct write_job *job, const struct source_original *copy_of, void **ret);

/* Whether a stat before the write would add nothing: a probe has shown that the store checks the condition, and a stat has just
 * found the object that is to be replaced. MinIO ignores If-Match if the object is gone. */
bool write_store_decides(const struct write_job *job);

/* Whether job->original is that version of @object. */
bool write_has_seen(const struct write_job *job, const struct source_original *object);

/* Reads a range that is not empty. Errors are those of source.h. */
MUST_CHECK int write_read(const struct source_writer *w, const struct source_original *object,
			  struct source_range range, void *buffer, struct err *err);

/* True for one caller, and then again after PROBE_RETRY_NS. */
bool probe_is_due(_Atomic int64_t *after_ns);

/* As source_upload_begin(), with validated and resolved attributes. */
MUST_CHECK int upload_begin(struct write_job *job, bool has_copies, struct source_upload **ret);

/* Writes @body as a multipart upload. @reuse may be NULL. Without @body, it copies reuse->base. */
MUST_CHECK int upload_whole(struct write_job *job, const struct source_body *body,
			    struct source_reuse *reuse);

/* Whether upload_whole() would copy any bytes of a body of @size. */
bool upload_can_reuse(const struct write_job *job, uint64_t size, const struct source_reuse *reuse);

/* Records that the upload @name to the job's key may leave something in the store. @id may be NULL. Returns a descriptor that
 * marks it as running, or -errno: -EEXIST if that name has a record. */
int record_open(const struct write_job *job, const char *name, const char *id);

/* Marks the existing record of @name as running again. Returns a descriptor, or -errno: -EBUSY if someone else uses it. */
int record_reopen(const struct source_writer *w, const char *name);

/* Closes @fd, and removes the record if the store is @clean. */
void record_close(const struct source_writer *w, const char *name, int fd, bool clean);

/* Removes what an interrupted upload or probe called @name has left, and then its record. A running one is not touched. */
MUST_CHECK int record_clean(const struct source_writer *w, const char *name, struct err *err);

enum { PROBE_VERSIONS_MAX = 8 }; /* of its object that one probe writes */

/* A discard() for drivers whose upload is a file called @name beside its target. */
MUST_CHECK int write_discard_beside(struct write_job *job, const char *name, const char *id);

/* Whether the store is known to enforce conditions on the target of a copy. The first call probes it. */
bool write_copy_is_conditional(const struct write_job *job);

/* Whether the store lets us delete what we create. Until it is known, it sends a put and a delete. */
MUST_CHECK int write_allows_deletes(const struct write_job *job, bool *ret);

/* Whether the store keeps the key "d/" apart from the file "d". Until it is known, it may send a put, a head and a delete. */
MUST_CHECK int write_keeps_markers(const struct write_job *job, bool *ret);

/* Runs a listing with the prefix, hints and entries() of @request, and waits for its end. */
MUST_CHECK int write_list(const struct write_job *job, const struct source_list_request *request);

/* Whether a listing by delimiter shows the job's directory. One request, for stores that list by any prefix. */
MUST_CHECK int write_lists_directory(const struct write_job *job, bool *ret);

/* Whether a recursive listing of the job's directory has an entry. */
MUST_CHECK int write_lists_keys(const struct write_job *job, bool *ret);

/* Removes the temporary files in the job's directory; -ENOTEMPTY if it has other entries. */
MUST_CHECK int write_clear_directory(struct write_job *job);

#endif
