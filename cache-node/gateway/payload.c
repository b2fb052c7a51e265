#include "cache-node/gateway/payload.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/quantity.h"
#include "common/source/s3/s3_sign.h"

#define SIGNED_CHUNKS   "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
#define CHUNK_SIGNATURE ";chunk-signature="

static enum s3_code read_encoding(struct payload *p, const char *hash, struct signature_chain *chain,
				  struct err *err)
{
	if (strcmp(hash, SIGNED_CHUNKS) == 0 || strcmp(hash, SIGNED_CHUNKS "-TRAILER") == 0) {
		p->state = PAYLOAD_CHUNK_SIZE;
		p->sha256.kind = DIGEST_SHA256;
		p->chain = chain;
	} else if (strcmp(hash, "STREAMING-UNSIGNED-PAYLOAD-TRAILER") == 0) {
		p->state = PAYLOAD_CHUNK_SIZE;
	} else if (strlen(hash) == 64 && hex_decode(hash, p->expected_sha256.bytes, 32) == 0) {
		p->expected_sha256.len = 32;
		p->sha256.kind = DIGEST_SHA256;
	} else if (strcmp(hash, S3_UNSIGNED_PAYLOAD) != 0) {
		return S3_FAIL(err, S3_InvalidArgument,
			       "x-amz-content-sha256 is neither a SHA-256 nor a supported encoding.");
	}
	return S3_OK;
}

static enum s3_code read_checksum(struct payload *p, const struct request *r, struct err *err)
{
	const char *trailer = request_header(r, "x-amz-trailer");
	const char *name = trailer ? trailer : request_header(r, "x-amz-sdk-checksum-algorithm");

	p->has_trailer = trailer;
	p->checksum.kind = digest_find(name);
	if (name && !p->checksum.kind)
		return S3_FAIL(err, S3_InvalidRequest, "The checksum algorithm is not supported.");
	for (enum digest_kind kind = DIGEST_CRC32; kind < DIGEST_KINDS; kind++) {
		const char *value = request_header(r, digest_types[kind].header);
		if (!value)
			continue;
		if (trailer || (p->checksum.kind && p->checksum.kind != kind))
			return S3_FAIL(err, S3_InvalidRequest, "A request can have only one checksum.");
		p->checksum.kind = kind;
		p->expected_checksum = digest_parse(kind, value);
		if (!p->expected_checksum.len)
			return S3_FAIL(err, S3_InvalidRequest, "The value of %s is invalid.",
				       digest_types[kind].header);
	}
	return S3_OK;
}

static enum s3_code check_size(uint64_t length, struct err *err)
{
	return length > PAYLOAD_BYTES_MAX ? S3_FAIL(err, S3_EntityTooLarge,
						    "One request can write 5 GiB; use a multipart upload.")
					  : S3_OK;
}

enum s3_code payload_init(struct payload *p, const struct request *r, struct signature_chain *chain,
			  bool with_checksum, struct err *err)
{
	const char *md5 = request_header(r, "content-md5");

	p->md5.kind = DIGEST_MD5;
	p->expected_md5 = digest_parse(DIGEST_MD5, md5);
	if (md5 && !p->expected_md5.len)
		return S3_FAIL(err, S3_InvalidDigest, "Content-MD5 is not an MD5 in base64.");
	enum s3_code code = read_encoding(p, signature_payload_hash(r), chain, err);
	if (!code && with_checksum)
		code = read_checksum(p, r, err);
	const char *length = request_header(r, p->state ? "x-amz-decoded-content-length" : "content-length");
	p->expected_length = LENGTH_UNKNOWN;
	if (code || !length)
		return code;
	if (number_parse(length, INT64_MAX, &p->expected_length))
		return S3_FAIL(err, S3_InvalidArgument, "The content length is not a number.");
	return check_size(p->expected_length, err);
}

void payload_done(struct payload *p)
{
	(void)digest_finish(&p->md5);
	(void)digest_finish(&p->sha256);
	(void)digest_finish(&p->checksum);
}

static enum s3_code malformed(struct err *err)
{
	return S3_FAIL(err, S3_IncompleteBody, "The aws-chunked body is malformed or incomplete.");
}

static enum s3_code verify_chunk(struct payload *p, bool trailer, const char *signature, struct err *err)
{
	const struct digest_value hash = digest_finish(&p->sha256);

	return !p->chain || signature_chain_next(p->chain, trailer, hash.bytes, signature)
		       ? S3_OK
		       : S3_FAIL(err, S3_SignatureDoesNotMatch, "The signature of a chunk does not match.");
}

static enum s3_code begin_chunk(struct payload *p, struct err *err)
{
	size_t digits = strspn(p->line, "0123456789abcdefABCDEF");
	const char *signature = strstr(p->line, CHUNK_SIGNATURE);

	if (!digits || digits > 16 || (p->line[digits] && p->line[digits] != ';'))
		return malformed(err);
	signature = signature ? signature + strlen(CHUNK_SIGNATURE) : "";
	if (snprintf(p->chunk_signature, sizeof p->chunk_signature, "%s", signature) >=
	    (int)sizeof p->chunk_signature)
		return malformed(err);
	p->chunk_left = strtoull(p->line, NULL, 16);
	p->state = p->chunk_left ? PAYLOAD_CHUNK_DATA : PAYLOAD_TRAILERS;
	return p->chunk_left ? S3_OK : verify_chunk(p, false, p->chunk_signature, err);
}

static enum s3_code read_trailer(struct payload *p, struct err *err)
{
	char *value = p->line;
	const char *name = strsep(&value, ":");

	if (!value || p->state == PAYLOAD_END)
		return malformed(err);
	value += strspn(value, " ");
	if (strcasecmp(name, "x-amz-trailer-signature") == 0) {
		p->state = PAYLOAD_END;
		return verify_chunk(p, true, value, err);
	}
	if (!p->has_trailer || p->expected_checksum.len || digest_find(name) != p->checksum.kind)
		return S3_FAIL(err, S3_MalformedTrailerError,
			       "A trailer was not announced in x-amz-trailer.");
	const char *const canonical[] = {digest_types[p->checksum.kind].header, ":", value, "\n"};
	for (size_t i = 0; i < LENGTH(canonical); i++)
		digest_add(&p->sha256, canonical[i], strlen(canonical[i]));
	p->expected_checksum = digest_parse(p->checksum.kind, value);
	return p->expected_checksum.len
		       ? S3_OK
		       : S3_FAIL(err, S3_InvalidRequest, "The trailing checksum is invalid.");
}

/* SDKs differ in the line ends and empty lines around trailers. */
static enum s3_code add_to_line(struct payload *p, char c, struct err *err)
{
	if (!c || p->line_len == sizeof p->line - 1)
		return malformed(err);
	if (c != '\n') {
		p->line[p->line_len++] = c;
		return S3_OK;
	}
	p->line[p->line_len - (p->line_len && p->line[p->line_len - 1] == '\r')] = 0;
	p->line_len = 0;
	if (p->state == PAYLOAD_CHUNK_SIZE)
		return begin_chunk(p, err);
	if (p->state != PAYLOAD_CHUNK_DATA)
		return p->line[0] ? read_trailer(p, err) : S3_OK;
	p->state = PAYLOAD_CHUNK_SIZE;
	return p->line[0] ? malformed(err) : verify_chunk(p, false, p->chunk_signature, err);
}

enum s3_code payload_decode(struct payload *p, uint8_t *bytes, size_t *len, struct err *err)
{
	enum s3_code code = S3_OK;
	size_t kept = 0;

	for (size_t at = 0; !code && at < *len;) {
		size_t n = p->state ? MIN(*len - at, p->chunk_left) : *len;
		if (!n) {
			code = add_to_line(p, (char)bytes[at++], err);
			continue;
		}
		digest_add(&p->sha256, bytes + at, n);
		if (kept != at)
			memmove(bytes + kept, bytes + at, n);
		p->chunk_left -= p->state ? n : 0;
		kept += n;
		at += n;
	}
	digest_add(&p->md5, bytes, kept);
	digest_add(&p->checksum, bytes, kept);
	p->length += *len = kept;
	return code ? code : check_size(p->length, err);
}

enum s3_code payload_finish(struct payload *p, struct err *err)
{
	const struct digest_value md5 = digest_finish(&p->md5), sha256 = digest_finish(&p->sha256),
				  checksum = digest_finish(&p->checksum);

	if (p->line_len || p->state == PAYLOAD_CHUNK_SIZE || p->state == PAYLOAD_CHUNK_DATA)
		return malformed(err);
	if (p->has_trailer && (!p->expected_checksum.len || (p->chain && p->state != PAYLOAD_END)))
		return S3_FAIL(err, S3_MalformedTrailerError,
			       "The trailing checksum or its signature is missing.");
	if (p->expected_length != LENGTH_UNKNOWN && p->length != p->expected_length)
		return S3_FAIL(err, S3_IncompleteBody, "The body does not have the announced length.");
	if (!md5.len || (p->checksum.kind && !digest_format(&checksum, p->checksum_text)))
		return S3_FAIL(err, S3_InternalError, "Cannot compute a checksum.");
	if (p->expected_sha256.len && !digest_equal(&sha256, &p->expected_sha256))
		return S3_FAIL(err, S3_XAmzContentSHA256Mismatch,
			       "The body does not match x-amz-content-sha256.");
	if (p->expected_md5.len && !digest_equal(&md5, &p->expected_md5))
		return S3_FAIL(err, S3_BadDigest, "The body does not match Content-MD5.");
	if (p->expected_checksum.len && !digest_equal(&checksum, &p->expected_checksum))
		return S3_FAIL(err, S3_BadDigest, "The body does not match its %s.",
			       digest_types[p->checksum.kind].name);
	hex_encode(md5.bytes, md5.len, p->etag);
	return S3_OK;
}
