/*
 * mutation - what the operations that change a bucket share. All of this blocks, and runs on the bucket's threads.
 */
#ifndef CACHE_NODE_GATEWAY_MUTATION_H
#define CACHE_NODE_GATEWAY_MUTATION_H

#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/metadata.h"
#include "cache-node/gateway/payload.h"
#include "cache-node/write/direct.h"

#define PARTS_MAX              10000u
#define PART_NAME              "%05u"
#define UPLOAD_ID_SIZE         33
#define DEFAULT_OWNER_AND_MODE (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID))

struct mutation {
	const struct operation *operation;
	bool prepared;
	size_t buffered; /* bytes of exchange.buffer that are not decoded yet */
	struct payload payload;
	struct metadata metadata;
	struct volume_file *file; /* temporary until it is published */
	uint64_t inode;           /* of that file */
	int64_t mtime_s;          /* once it is published */
	const NsObject *copy_of;  /* borrowed: the store copies this, and there is no file */
	bool replaces_headers;    /* of that */
	NsReply *upload;          /* owned: the directory of the multipart upload */
	char part_name[12];       /* "": an object is written */
};

/* A step of an operation. The last one responds unless it fails, and finds an XML body as a string in exchange.buffer. */
typedef enum s3_code mutation_step(struct exchange *x);

mutation_step put_prepare, put_finish, copy_finish, delete_object, delete_objects, tagging_change;
mutation_step multipart_create, multipart_prepare_part, multipart_complete, multipart_abort;

/* put.c: creates mutation.file unless it exists. */
mutation_step put_open;

/* Decodes @len bytes of exchange.buffer and appends them to that file. */
enum s3_code put_append(struct exchange *x, size_t len);

/* Makes the file durable, and then visible with mutation.metadata if the request's conditions hold. */
mutation_step put_publish;

/* Sends @q if @key has an ETag in the list @match, atomically; -ECANCELED if it has another. A NULL @match always holds. */
MUST_CHECK int change_if_match(struct volume *v, NsRequest q, const char *key, const char *match,
			       NsReply **ret);

/* For direct_request.matches, with the list of an If-Match as @match. */
bool has_listed_etag(void *match, const NsInode *n);

/* Like exchange_error(), but passes on the store's own words, which x->err has after a refusal. */
enum s3_code store_error(struct exchange *x, int error);

/* Writes mutation.file or mutation.copy_of to the store, and then makes it visible. 0 or as volume_put_direct(). */
MUST_CHECK int put_direct(struct exchange *x);

/* Appends the ETag and checksum elements. */
void markup_digests(struct markup *out, const NsHeaders *h, bool with_type);

/* multipart.c: finds the request's upload; the caller frees *ret in either case. */
enum s3_code multipart_find(struct exchange *x, NsReply **ret);

/* Removes that upload and its parts. 0 or -errno. */
int multipart_remove(struct exchange *x);

/* Starts the document @root with the request's bucket and key. */
void multipart_begin_result(const struct exchange *x, const char *root, struct markup *out);

#endif
