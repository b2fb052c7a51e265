/*
 * payload - decodes a request body, plain or aws-chunked, and verifies its length, signatures and checksums. Pure.
 */
#ifndef CACHE_NODE_GATEWAY_PAYLOAD_H
#define CACHE_NODE_GATEWAY_PAYLOAD_H

#include "cache-node/gateway/digest.h"
#include "cache-node/gateway/signature.h"

#define PAYLOAD_BYTES_MAX (UINT64_C(5) << 30)
#define LENGTH_UNKNOWN    UINT64_MAX

struct payload {
	uint64_t length, expected_length; /* decoded */
	struct digest md5,
		checksum; /* the caller may choose a checksum before the first byte if there is none */
	char etag[33], checksum_text[DIGEST_TEXT_SIZE]; /* set by payload_finish() */

	struct digest sha256; /* of the body, or of the current chunk or the trailers */
	struct digest_value expected_md5, expected_sha256, expected_checksum;
	enum { PAYLOAD_PLAIN, PAYLOAD_CHUNK_SIZE, PAYLOAD_CHUNK_DATA, PAYLOAD_TRAILERS, PAYLOAD_END } state;
	struct signature_chain *chain; /* NULL: chunks are not signed */
	bool has_trailer;
	uint64_t chunk_left;
	char line[256], chunk_signature[65];
	size_t line_len;
};

/* Fills the zeroed @p, which borrows @chain; payload_done() follows in either case. Without @with_checksum, checksum
 * headers are not about this body. */
enum s3_code payload_init(struct payload *p, const struct request *r, struct signature_chain *chain,
			  bool with_checksum, struct err *err);
void payload_done(struct payload *p);

/* Decodes the next *@len bytes in place, and sets *@len to what is left of them. */
enum s3_code payload_decode(struct payload *p, uint8_t *bytes, size_t *len, struct err *err);

/* Nothing that was decoded may be trusted until this succeeds. */
enum s3_code payload_finish(struct payload *p, struct err *err);

#endif
