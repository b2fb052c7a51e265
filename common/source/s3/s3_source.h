/*
 * s3_source - what s3.c and s3_listing.c share.
 */
#ifndef COMMON_SOURCE_S3_S3_SOURCE_H
#define COMMON_SOURCE_S3_S3_SOURCE_H

#include <stdatomic.h>

#include "common/source/s3/s3_error.h"
#include "common/source/s3/s3_place.h"
#include "common/source/web/web.h"
#include "common/source/write.h"

/* Which checksum the store verifies. Uploads try CRC32C, which is far cheaper. */
enum s3_sums { S3_SUMS_UNKNOWN, S3_SUMS_CRC32C, S3_SUMS_MD5 };

/* What the bucket does with a PUT that names no encryption. */
enum s3_default_encryption { S3_DEFAULT_UNKNOWN, S3_DEFAULT_KMS, S3_DEFAULT_OTHER };

struct s3_source {
	struct web_source web;
	struct s3_place place; /* the loop's thread changes it, when the bucket is in another region */
	unsigned moves;
	int64_t moved_ns;                      /* CLOCK_MONOTONIC */
	atomic_bool no_sums;                   /* the store does not know the question for a checksum */
	atomic_bool bare_etags, no_conditions; /* it rejects quotes in If-Match; any conditional write */
	atomic_bool is_versitygw;              /* a response to HEAD has said so */
	atomic_int put_sums, part_sums;        /* enum s3_sums */
	atomic_bool no_tags, no_acls;          /* the store does not implement them */
	atomic_int default_encryption;         /* enum s3_default_encryption */
	_Atomic int64_t encryption_probe_after_ns;
	atomic_bool is_listed_by_amazon; /* the response to a listing has said so */
	atomic_bool is_listed_by_minio;  /* likewise */
	atomic_bool is_minio;            /* although a proxy may hide its Server header */
	atomic_bool may_read_tags;       /* without that permission, a HEAD counts none */
	atomic_bool counts_tags;         /* in the response to a HEAD */
	atomic_bool no_part_conditions;  /* it rejects a condition on the original of a copied part */
	atomic_int copy_replaces;        /* enum store_fact: CopyObject changes headers and drops metadata */
	atomic_bool has_found_object;    /* a HEAD has found one that Larder wrote */
	atomic_bool has_missed_object;   /* a HEAD has found none, so is_minio is known */
	atomic_bool has_put, put_made_version, took_unequal_parts;
	char *bucket, *prefix; /* those of the place, for other threads */
	enum s3_versions {
		S3_VERSIONS_UNKNOWN,
		S3_VERSIONS_UNUSED,
		S3_VERSIONS_READABLE
	} versions; /* as of the last probe; loop thread */
	bool requester_pays, skip_archived, is_queue;
	bool uses_node_keys;
	struct s3_login {
		char *profile, *region, *role_arn, *external_id, *endpoint, *proxy; /* owned; NULL: none */
	} login; /* for the refresher's thread */
};

/* The source that an operation is of. */
struct s3_source *s3_of(const struct web_op *op);

/* The URL and headers of a request for @path with @query (NULL: out of memory). 0 or a negative code. */
MUST_CHECK int s3_fill_request(struct web_op *op, struct web_fetch *f, const char *path, const char *query);

/* "versionId=..." where the validator holds one, else ""; owned by the caller, NULL when out of memory. */
MUST_CHECK char *s3_version_query(const struct validator *v);

/* As refused() of struct web_fetch_ops, for a request of a kind. */
int s3_refused_as(struct web_op *op, struct web_fetch *f, enum s3_request_kind kind, enum web_verdict *ret);

/* As list() and stop() of struct web_kind. */
void s3_list_start(struct web_op *op);
void s3_list_stop(struct web_op *op);

struct write_job;
struct web_call;

/* Sends the document @xml with its MD5 as the body of @call. */
MUST_CHECK int s3_send_document(const struct write_job *job, struct web_call *call, const char *xml);

struct call_text;

/* Appends "versionId=ID" to a text of @call. */
void s3_add_version(struct web_call *call, struct call_text *text, const struct validator *version);

/* Adds the tags of the object, or of its @version unless that is NULL, to what the response @head has said of it. @all: also if the
 * store does not announce tags. What it does not implement or refuses is left out. */
MUST_CHECK int s3_describe_tags(const struct write_job *job, const struct web_call *head,
				const struct validator *version, bool all, struct source_description *ret);

/* For struct write_driver. */
int s3_remove_batch(struct write_job *job, const char *const *keys, size_t count, bool *ret_deleted);
int s3_set_tags(struct write_job *job, const char *xml);
bool s3_may_record_markers(struct source *source);
int s3_record_marker(const struct write_job *head, bool exists, bool is_removal);
int s3_patch(struct write_job *job);
int s3_each_upload(const struct write_job *job, source_upload_fn *visit, void *ctx);

static inline struct s3_source *s3_source_of(struct source *s)
{
	return CONTAINER_OF(s, struct s3_source, web.base);
}

#endif
