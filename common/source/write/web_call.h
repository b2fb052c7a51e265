/*
 * web_call - blocking requests with streamed bodies. They run as fetches on the source's loops, and so share connections,
 * credentials, retries and throttling with reads. The calling thread reads the bodies and passes them on through ring buffers.
 */
#ifndef COMMON_SOURCE_WRITE_WEB_CALL_H
#define COMMON_SOURCE_WRITE_WEB_CALL_H

#include "common/source/web/web.h"
#include "common/source/write/driver.h"

/* A growing, NUL-terminated string. */
struct call_text {
	char *data;
	size_t len, capacity;
};

/* Starts zeroed. */
struct web_call {
	const char *method;
	const char *key;            /* NULL: the bucket */
	struct call_text target;    /* the query, or whatever else the driver's address() takes */
	struct call_text headers;   /* "name: value\n" each */
	const char *copy_of;        /* a key, for address() */
	struct source *copy_source; /* that has it; NULL: the call's own */
	unsigned flags;             /* for address() */
	const char *result_root;    /* the XML element without which a success is a failed try; may be NULL */
	/* The request body is text, then length bytes of body from offset, then trailer. */
	struct call_text text, trailer;
	const struct source_body *body;
	uint64_t offset, length;
	bool body_after_redirect;
	bool slow;       /* the store may work for minutes, and then report an error under status 200 */
	bool missing_ok; /* status 404 is a success */
	bool completes;  /* a conflict with another write ends the multipart upload */
	bool accepts_gzip;
	bool out_of_memory;

	struct response head;
	struct call_text reply;
	struct call_text
		received;    /* response headers: lower-case names and values in turn, each with its NUL */
	char store_code[64]; /* of a refusal */
};

/* Frees what the call holds. */
void web_call_done(struct web_call *call);
#define WEB_CALL_CLEANUP __attribute__((cleanup(web_call_done)))

/* Append to a text of @call, the second with percent-encoding. If memory runs out, running the call fails. */
void call_printf(struct web_call *call, struct call_text *text, const char *format, ...) PRINTF(3, 4);
void call_escape(struct web_call *call, struct call_text *text, const char *value, bool keep_slashes);

static inline const char *call_string(const struct call_text *text)
{
	return text->data ? text->data : "";
}

/* The value of a response header, or "". @name is in lower case. */
const char *call_header(const struct web_call *call, const char *name);

enum { CALL_CHECKSUM_SIZE = 25 };
enum call_checksum { CALL_CRC32C, CALL_MD5 };

/* Reads the call's range of its body, and gives the checksum of that in base64. */
MUST_CHECK int call_checksum(const struct write_job *job, const struct web_call *call,
			     enum call_checksum kind, char ret[CALL_CHECKSUM_SIZE]);

/* Sends the call, with retries. 0 for a status of 2xx, else an error of write.h. */
MUST_CHECK int web_call_run(const struct write_job *job, struct web_call *call);

/* Sets job->age_ns from the Date of the response and the object's time in the store. */
void web_call_note_age(struct write_job *job, const struct web_call *call, int64_t written_ns);

/* A driver's head() for stores that answer HEAD. The empty @call keeps the response. @ret gets the attributes; it may be NULL. */
MUST_CHECK int web_call_head(struct write_job *job, struct web_call *call, struct source_description *ret);

/* The same from the response to a HEAD or to a GET of the whole object. */
MUST_CHECK int web_call_describe(struct write_job *job, const struct web_call *call,
				 struct source_description *ret);

/* Calls that run side by side. The callbacks run on the calling thread. */
struct web_batch {
	uint32_t count;
	int (*prepare)(void *ctx, uint32_t index, struct web_call *call);
	int (*succeeded)(void *ctx, uint32_t index, struct web_call *call); /* may be NULL */
	void *ctx;
	bool sends_data; /* its calls have large bodies */
};

/* The first failure cancels the other calls, and is returned. */
MUST_CHECK int web_batch_run(const struct write_job *job, const struct web_batch *batch);

/* What the threads that run one batch together have in common. Zeroed at first. */
struct web_batch_progress {
	atomic_uint next, running;
	atomic_bool has_failed;
};

/* As web_batch_run(), for one of those threads, each with its own @job. Only the thread that fails first returns an error. */
MUST_CHECK int web_batch_join(const struct write_job *job, const struct web_batch *batch,
			      struct web_batch_progress *shared);

#endif
