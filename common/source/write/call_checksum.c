/*
 * The checksum of a request body. Headers precede the body, so it is read once for this and again to be sent.
 */
#include <endian.h>
#include <openssl/evp.h>

#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/source/write/web_call.h"

enum { CHUNK_BYTES = 256 << 10 };

/* Adds the body to @md5 if that is given, else to *crc. */
static int add_body(const struct write_job *job, const struct web_call *call, EVP_MD_CTX *md5, uint32_t *crc)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(call->length + 1, (uint64_t)CHUNK_BYTES));
	int rc = buffer ? 0 : -ENOMEM;

	for (uint64_t at = 0; rc == 0 && at < call->length; at += CHUNK_BYTES) {
		size_t len = MIN(call->length - at, (uint64_t)CHUNK_BYTES);
		rc = write_canceled(job->writer)
			     ? -ECANCELED
			     : call->body->read(call->body->ctx, buffer, len, call->offset + at);
		if (rc == 0 && md5)
			rc = EVP_DigestUpdate(md5, buffer, len) ? 0 : -ENOMEM;
		else if (rc == 0)
			*crc = crc32c(*crc, buffer, len);
	}
	return rc;
}

int call_checksum(const struct write_job *job, const struct web_call *call, enum call_checksum kind,
		  char ret[CALL_CHECKSUM_SIZE])
{
	EVP_MD_CTX *md5 = kind == CALL_MD5 ? EVP_MD_CTX_new() : NULL;
	uint8_t sum[EVP_MAX_MD_SIZE];
	unsigned len = sizeof(uint32_t);
	uint32_t crc = 0;
	int rc = kind == CALL_MD5 && (!md5 || !EVP_DigestInit_ex(md5, EVP_md5(), NULL))
			 ? -ENOMEM
			 : add_body(job, call, md5, &crc);

	crc = htobe32(crc);
	memcpy(sum, &crc, sizeof crc);
	if (rc == 0 && md5 && !EVP_DigestFinal_ex(md5, sum, &len))
		rc = -ENOMEM;
	EVP_MD_CTX_free(md5);
	if (rc)
		return write_fail(job, rc, rc == -ECANCELED ? NULL : "cannot read the data to upload");
	(void)EVP_EncodeBlock((uint8_t *)ret, sum, (int)len);
	return 0;
}
