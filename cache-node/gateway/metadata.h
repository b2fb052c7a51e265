/*
 * metadata - the headers that are stored with an object, a part or a multipart upload. Pure.
 *
 * Headers.other has response headers under their lower-case names, and the fields below.
 */
#ifndef CACHE_NODE_GATEWAY_METADATA_H
#define CACHE_NODE_GATEWAY_METADATA_H

#include "cache-node/gateway/digest.h"
#include "cache-node/gateway/request.h"
#include "cache-node/gateway/tags.h"
#include "common/namespace/messages.h"
#include "common/source/write.h"

#define META_PREFIX         "x-amz-meta-"
#define REDIRECT_HEADER     "x-amz-website-redirect-location"
#define FIELD_KEY           ":key"    /* of an upload */
#define FIELD_UPLOAD        ":upload" /* the id of the upload that made an object */
#define FIELD_PARTS         ":parts"  /* as HEADERS_PARTS */
#define FIELD_ALGORITHM     ":algorithm"
#define FIELD_CHECKSUM      ":checksum"
#define FIELD_CHECKSUM_TYPE ":type"
#define FIELD_PART_SUMS     ":sums" /* "CHECKSUM," for each part */
#define FIELD_TAGS          ":tags"

/* It points into itself. */
struct metadata {
	NsHeaders headers;
	char *user[2 * SOURCE_METADATA_MAX], *other[48];
	char text[6144], tags[TAGS_SIZE];
	size_t text_len;
};

/* Starts with the client's headers and tags in @from, which it borrows, without ETag and other fields. Accepts NULL. */
void metadata_init(struct metadata *m, const NsHeaders *from);

/* The same with those. */
void metadata_init_all(struct metadata *m, const NsHeaders *from);

/* Starts with the headers of a request. Refuses what a store would reject after the write was acknowledged. */
enum s3_code metadata_parse(struct metadata *m, const struct request *r, bool can_encrypt, struct err *err);

/* For a copy: takes the client's headers and tags of @from, except for the redirect, storage class and encryption. Accepts NULL. */
void metadata_inherit(struct metadata *m, const NsHeaders *from);

/* Takes the storage class and the encryption of @from, unless @m has its own. Accepts NULL. */
void metadata_inherit_storage(struct metadata *m, const NsHeaders *from);

/* The value of the user metadata @name in @h, or NULL. Accepts NULL. */
const char *metadata_get_user(const NsHeaders *h, const char *name);

/* Sets user metadata, borrowing the strings. False if there is no room for another name. */
MUST_CHECK bool metadata_set_user(struct metadata *m, const char *name, const char *value);

/* Add to Headers.other, borrowing the strings. They do nothing for a NULL value or DIGEST_NONE. */
void metadata_set(struct metadata *m, const char *name, const char *value);
void metadata_set_checksum(struct metadata *m, enum digest_kind kind, const char *value, bool composite);

/* Replaces an entry of Headers.other, borrowing the strings. NULL and "" remove it. */
void metadata_replace(struct metadata *m, const char *name, const char *value);

/* These accept NULL. The first returns NULL for what is missing. */
const char *metadata_get(const NsHeaders *h, const char *name);
enum digest_kind metadata_algorithm(const NsHeaders *h);
bool metadata_is_composite(const NsHeaders *h);

/* Returns the number of parts, or 0 if none are recorded. Sets the range if there is a part @number. */
uint64_t metadata_part(const NsHeaders *h, uint64_t number, uint64_t *ret_from, uint64_t *ret_to);

/* Copies the checksum of part @number. False if it is not recorded. */
bool metadata_part_checksum(const NsHeaders *h, uint64_t number, char ret[DIGEST_TEXT_SIZE]);

#endif
