/*
 * mutation - what the operations that change a bucket share. All of this blocks, and runs on the bucket's threads.
 */
#ifndef CACHE_NODE_GATEWAY_MUTATION_H
#define CACHE_NODE_GATEWAY_MUTATION_H

#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/metadata.h"
#include "cache-node/gateway/payload.h"

#define PARTS_MAX      10000u
#define PART_NAME      "%05u"
#define UPLOAD_ID_SIZE 33

struct mutation {
	const struct operation *operation;
	bool prepared;
	size_t buffered; /* bytes of exchange.buffer that are not decoded yet */
	struct payload payload;
	struct metadata metadata;
	struct tree_draft draft;
	int64_t mtime_s;          /* once it is published */
	struct tree_entry upload; /* the multipart upload, if one was found */
	char part_name[12];       /* "": an object is written */
	bool is_onto_itself;      /* a copy that changes only the headers of a file */
};

/* A step of an operation. The last one responds unless it fails, and finds an XML body as a string in exchange.buffer. */
typedef enum s3_code mutation_step(struct exchange *x);

mutation_step put_prepare, put_finish, copy_finish, delete_object, delete_objects, tagging_change,
	rename_object;
mutation_step multipart_create, multipart_prepare_part, multipart_complete, multipart_abort;

/* put.c: creates mutation.draft unless it exists. */
mutation_step put_open;

/* Decodes @len bytes of exchange.buffer and appends them to that file. */
enum s3_code put_append(struct exchange *x, size_t len);

/* Makes the file durable, and then visible with mutation.metadata if the request's conditions hold. */
mutation_step put_publish;

/* For tree_change.matches, with the list of an If-Match as @match. */
tree_test_fn has_listed_etag;

/* Like exchange_error(), but passes on the store's own words, which x->err has after a refusal. */
enum s3_code store_error(struct exchange *x, int error);

/* Writes the object from mutation.draft, or has the store copy @copy_of if that is not NULL. 0 or as tree_put(). */
MUST_CHECK int put_object(struct exchange *x, const struct tree_attr *copy_of, bool replaces_headers);

/* Whether the request writes a part of a multipart upload. */
bool put_is_part(const struct mutation *m);

/* Appends the ETag and checksum elements. */
void markup_digests(struct markup *out, const NsHeaders *h, bool with_type);

/* multipart.c: finds the request's upload; the caller passes *ret to tree_entry_done() in either case. */
enum s3_code multipart_find(struct exchange *x, struct tree_entry *ret);

/* Removes that upload and its parts. 0 or -errno. */
int multipart_remove(struct exchange *x);

/* Starts the document @root with the request's bucket and key. */
void multipart_begin_result(const struct exchange *x, const char *root, struct markup *out);

#endif
